#!/usr/bin/env python3
"""Repeats the tests of import, export, archive, mirror and etcdctl with the newest release of each etcd that people run. The first run builds
them, which takes some minutes."""

# needs: go openssl

from support import cluster as e2e
from support import etcd_archive_cases, etcd_beside_cases, etcd_migration_cases, etcd_snapshot_cases, mirrors, tour
from support.real_etcd import Etcd, build_programs

RELEASES = "3.5.37, 3.6.18, 3.7.5"


class Etcdctl(tour.TestCase):
    settings = tour.coracle.STEADY_SETTINGS

    def test_the_tour(self):
        etcdctl = build_programs(self.release) / "etcdctl"
        self.tour("python3", "-u", "-B", "etcdctl/tour.py", environment={"ETCDCTL": str(etcdctl)}, users=True)


class MirrorIntoEtcd(mirrors.RaceTest):
    def begin(self):
        etcd = Etcd(build_programs(self.release), self.directory() / "etcd")
        self.addCleanup(etcd.end)
        etcd.start()
        self.source = self.node()
        self.destination = e2e.Node("etcd", self.directory(), (etcd.api_host, etcd.api_port), (None, None))


def load_tests(loader, *_):
    cases = [etcd_migration_cases.Migration, etcd_archive_cases.ArchiveTest, etcd_snapshot_cases.SnapshotTest]
    cases += [etcd_beside_cases.Beside, MirrorIntoEtcd, Etcdctl]
    return loader.suiteClass(
        loader.loadTestsFromTestCase(type(f"{case.__name__}_{release.replace('.', '_')}", (case,), {"release": release}))
        for release in RELEASES.split(", ")
        for case in cases
    )


if __name__ == "__main__":
    build_programs()
    e2e.main()
