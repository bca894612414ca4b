#!/usr/bin/env python3
"""Tests `coracle import` with an etcd."""

# suite: nightly
# needs: go

from support import cluster as e2e
from support import import_cases, real_etcd


class IntoEtcd(import_cases.ImportCases):
    def setUp(self):
        self.store = real_etcd.Etcd(real_etcd.build_programs(), self.directory())
        self.addCleanup(self.store.end)
        self.store.start()


if __name__ == "__main__":
    e2e.main()
