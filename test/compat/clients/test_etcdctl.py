#!/usr/bin/env python3
"""Tests three programs named etcdctl: Debian's, the newest one, and our own."""

# suite: nightly
# needs: go etcd-client

import pathlib
import unittest

from support import cluster as e2e
from support import tour


class Etcdctl(tour.TestCase):
    settings = tour.coracle.STEADY_SETTINGS

    def test_debian(self):
        self.tour("python3", "-u", "-B", "etcdctl/tour.py", environment={"ETCDCTL": "/usr/bin/etcdctl"})

    def newest(self, **options):
        etcdctl = e2e.REPOSITORY / "build/etcd-programs/etcdctl"
        self.program(["go", "build", "-o", etcdctl, "go.etcd.io/etcd/etcdctl/v3"], tour.coracle.GO_MODULE, {})
        self.tour("python3", "-u", "-B", "etcdctl/tour.py", environment={"ETCDCTL": str(etcdctl)}, **options)

    def ours(self, **options):
        link = self.directory() / "etcdctl"
        link.symlink_to(pathlib.Path(e2e.BINARY).resolve())
        self.tour("python3", "-u", "-B", "etcdctl/tour.py", environment={"ETCDCTL": str(link)}, **options)

    def test_ours(self):
        self.ours()

    def test_ours_with_users(self):
        self.ours(users=True)

    def test_newest(self):
        self.newest()

    def test_newest_with_users(self):
        self.newest(users=True)


if __name__ == "__main__":
    unittest.main(verbosity=2)
