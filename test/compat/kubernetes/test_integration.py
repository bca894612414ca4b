#!/usr/bin/env python3
"""Runs ten packages of Kubernetes' test/integration that depend on storage. They start `etcd` from the PATH, which is a link to Coracle.

They need an idle core: an API server must start within 10 s, and TestPatchConflicts times out on a busy machine, also on etcd.
To see whether a failure is Coracle's, repeat it on etcd: CORACLE_TEST_ON_ETCD=1 ./dev test kubernetes/integration --only=CASE"""

# suite: named
# needs: go iproute2 util-linux

import os

import upstream
from support import cluster as e2e


class Integration(upstream.TestCase):
    @classmethod
    def setUpClass(cls):
        # Both kinds of API server keep certificates beside their sources. After -trimpath, they look for these below TEST_SRCDIR.
        cls.root = cls.directory_on_disk()
        cls.sources = upstream.copy_module("k8s.io/kubernetes", cls.root / "k8s.io")
        (cls.root / "k8s.io/apiextensions-apiserver@v0.0.0/pkg/cmd/server/testing/testdata").mkdir(parents=True)

        # TestEtcdStoragePath reads fixtures from a part of Kubernetes' repository that is published as a separate module.
        staging = cls.sources / "staging/src/k8s.io"
        staging.mkdir(parents=True)
        (staging / "api").symlink_to(upstream.download("k8s.io/api"))

    def run_package(self, package, passed, skipped=0):
        binary = self.build(f"k8s.io/kubernetes/test/integration/{package}")
        environment = {"TEST_SRCDIR": self.root, "TEST_WORKSPACE": ".", "PATH": f"{self.install_store()}:{os.environ['PATH']}"}
        self.assert_suite_passes(binary, self.sources / "test/integration" / package, environment, passed, skipped)

    def test_apimachinery(self):
        self.run_package("apimachinery", passed=6)

    def test_apiserver(self):
        self.run_package("apiserver", passed=62)

    def test_dry_run(self):
        self.run_package("dryrun", passed=1)

    def test_etcd(self):
        self.run_package("etcd", passed=5)

    def test_events(self):
        self.run_package("events", passed=2)

    def test_metrics(self):
        self.run_package("metrics", passed=8)

    def test_namespace(self):
        self.run_package("namespace", passed=3)

    def test_staleness(self):
        self.run_package("staleness", passed=1)

    def test_storage_version(self):
        self.run_package("storageversion", passed=2)

    def test_storage_migration(self):
        self.run_package("storageversionmigrator", passed=5)


if __name__ == "__main__":
    e2e.main()
