#!/usr/bin/env python3
"""Repeats the tests of import, export, archive, mirror and etcdctl with the newest release of each etcd that people run. The first run builds
them, which takes some minutes."""

# suite: named
# needs: go openssl

from support import cluster as e2e
from support import etcd_archive_cases, etcd_beside_cases, etcd_migration_cases, etcd_snapshot_cases, mirrors, tour
from support.archiver import Archiver, call, put
from support.real_etcd import Etcd, build_programs, fetch_programs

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


class ArchiveDuringUpgrade(e2e.TestCase):
    def test_a_member_of_3_4_is_spared_the_query_about_users(self):
        """It would panic when it applies that entry of the Raft log."""
        members = [Etcd(programs, self.directory() / "etcd") for programs in (fetch_programs("3.4.16"), build_programs(self.release))]
        peers = [member.command.pop().split("=")[-1] for member in members]
        for name, member in zip(("old", "new"), members):
            member.command += [f"--name={name}", f"--initial-cluster=old={peers[0]},new={peers[1]}"]
            self.addCleanup(member.end)
            member.launch()
        old, new = members
        e2e.wait_until(lambda: old.serves() and new.serves(), "the cluster serves")
        e2e.wait_until(lambda: b'"etcdcluster":"3.4' in e2e.Client(new.api_host, new.api_port).request("GET", "/version").body, "its version is known")

        before = call(new, "maintenance/status", {})["raftIndex"]
        for member in members:
            Archiver(self, self.disk_directory(), member.endpoint).wait_until_safe().stop()
        self.assertEqual(call(new, "maintenance/status", {})["raftIndex"], before)
        put(old, "alive")


def load_tests(loader, *_):
    cases = [etcd_migration_cases.Migration, etcd_archive_cases.ArchiveTest, etcd_snapshot_cases.SnapshotTest]
    cases += [etcd_beside_cases.Beside, MirrorIntoEtcd, Etcdctl]
    return loader.suiteClass(
        loader.loadTestsFromTestCase(type(f"{case.__name__}_{release.replace('.', '_')}", (case,), {"release": release}))
        for release in RELEASES.split(", ")
        for case in cases + [ArchiveDuringUpgrade] * release.startswith("3.5.")
    )


if __name__ == "__main__":
    build_programs()
    e2e.main()
