#!/usr/bin/env python3
"""`coracle export` and `coracle register` with a real etcd."""

# suite: nightly
# needs: go

import types

from support import cluster as e2e
from support import export_cases, mirrors, register_cases
from support.real_etcd import Etcd, build_programs


class WithEtcd:
    def begin_server(self):
        self.node = Etcd(build_programs(), self.directory() / "etcd")
        self.addCleanup(self.node.end)
        self.node.start()
        self.environment = {"CORACLE_ENDPOINTS": self.node.endpoint}

    def call(self, path, **body):
        return mirrors.call(types.SimpleNamespace(endpoint=lambda: self.node.endpoint, user=None, tls=None), path, **body)

    def stop_server(self):
        self.node.end()

    def start_server(self):
        self.node.start()

    def data_directory(self):
        return self.node.directory


class Once(WithEtcd, export_cases.Once):
    pass


class Watch(WithEtcd, export_cases.Watch):
    pass


class Register(WithEtcd, register_cases.KeyCases):
    pass


if __name__ == "__main__":
    e2e.main()
