#!/usr/bin/env python3
"""Runs the tests of Kubernetes' storage layer and of its watch cache, from k8s.io/apiserver, on three members.

These tests embed an etcd. testdata/test_server.go replaces the one file that starts it, unless CORACLE_TEST_ON_ETCD=1 is set."""

# suite: named
# needs: go iproute2 util-linux

import shutil

import upstream
from support import cluster as e2e


class Storage(upstream.TestCase):
    def run_package(self, package, passed, skipped=0):
        module = upstream.copy_module("k8s.io/apiserver", self.directory())
        if self.store == "coracle":
            shutil.copy(upstream.HERE / "testdata/test_server.go", module / "pkg/storage/etcd3/testserver")
        binary = self.build(f"./{package}", module)
        self.assert_suite_passes(binary, module / package, {"CORACLE_BINARY": e2e.BINARY}, passed, skipped)

    def test_etcd3(self):
        # The skipped subtests are scenarios of TestWatch/WatchResync that Kubernetes defines only for the watch cache.
        self.run_package("pkg/storage/etcd3", passed=78, skipped=3)

    def test_watch_cache(self):
        self.run_package("pkg/storage/cacher", passed=112)


if __name__ == "__main__":
    e2e.main()
