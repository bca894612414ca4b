#!/usr/bin/env python3
"""`coracle env`, `coracle edit` and --if-revision need only the etcd API, so they work with a real etcd."""

# suite: ci
# needs: go

from support import cluster as e2e
from support import real_etcd
from support.command_line import CommandLine
from support.edit_and_env_cases import ConditionCases, EditCases, EnvCases


class WithEtcd(ConditionCases, EditCases, EnvCases, CommandLine):
    def setUp(self):
        etcd = real_etcd.Etcd(real_etcd.build_programs(), self.directory() / "etcd")
        self.addCleanup(etcd.end)
        self.environment = {"CORACLE_ENDPOINTS": etcd.start().endpoint}
        self.begin_editing()


if __name__ == "__main__":
    e2e.main()
