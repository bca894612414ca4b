"""Coracle deletes and overwrites only its own files. Other files with similar names stay as they are, and keep nothing from starting.

test_k8s.py has the volume of a pod, and test_archive_s3.py has a bucket."""

# suite: ci

import socket

from support import archiver
from support import cluster as e2e
from support.foreign_files import ARCHIVE_NAMES, ForeignFiles
from support.mirrors import wait_until_serving

NUMBER = "0000000000000001"
NODE_NAMES = [
    *("report.tmp", ".tmp", "metadata.old", "old-metadata.tmp", "state.old", "ballast.1", "unfinished.txt", "lost+found", "backup-friday.wal", "1-2.wal"),
    *(f"snapshot-{NUMBER}.snap.tmp", f"snapshot-{NUMBER}.snap.bak", "snapshot-1.snap", "snapshot-000000000000000A.snap", f"snapshot-0{NUMBER}.snap"),
    *(f"log-{NUMBER}.seg.tmp", f"log-{NUMBER}.seg.bak", "log-1.seg", "log-000000000000000A.seg", f"log-{NUMBER}-copy.seg", f"old-log-{NUMBER}.seg"),
]


class NodeTest(archiver.TestCase):
    def plant(self, kind, node):
        places = [node.data_dir, node.data, *(node.data / name for name in ("log", "snapshot", "wal"))]
        return ForeignFiles(self, kind, [place / name for place in places for name in NODE_NAMES])

    def test_a_node_starts_takes_snapshots_and_restarts(self):
        for kind in ForeignFiles.KINDS:
            with self.subTest(kind):
                (node,) = self.cluster(1, {"snapshot-log-bytes": 65536}).nodes
                foreign = self.plant(kind, node)
                node.start()
                wait_until_serving(node)
                e2e.wait_until(lambda: archiver.put(node, "key", e2e.incompressible(100_000)) and "snapshot saved epoch=2" in node.log(), "two snapshots")
                self.assertEqual(node.stop(), 0)
                node.start()
                wait_until_serving(node)
                self.assertFalse((node.data / f"snapshot/snapshot-{NUMBER}.snap").exists())
                foreign.assert_untouched()

    def test_a_restore_fails_and_then_succeeds(self):
        source, backup = wait_until_serving(self.cluster(1).start().nodes[0]), self.directory() / "backup"
        archiver.put(source, "key")
        neighbors = ForeignFiles(self, "file", [backup.with_name(name) for name in ("backup.tmp", "backup.part", "backup.1", ".unfinished-notes")])
        self.succeeds("backup", backup, f"--endpoints={source.endpoint()}")
        neighbors.assert_untouched()

        for kind in ForeignFiles.KINDS:
            with self.subTest(kind):
                (node,) = self.cluster(1).nodes
                foreign = self.plant(kind, node)
                (node.data / "state.tmp").mkdir()  # makes the last step fail
                self.assertIn("state.tmp", e2e.coracle("restore", backup, *node.command()[2:]).stderr)
                (node.data / "state.tmp").rmdir()
                self.succeeds("restore", backup, *node.command()[2:])
                node.start()
                self.assertEqual(archiver.contents(wait_until_serving(node)), archiver.contents(source))
                foreign.assert_untouched()

    def test_a_directory_is_no_marker_of_a_failed_restore(self):
        (node,) = self.cluster(1).nodes
        foreign = ForeignFiles(self, "directory", [node.data / "snapshot/unfinished"])
        node.start()
        wait_until_serving(node)
        foreign.assert_untouched()

    def test_nothing_is_written_through_a_link_with_one_of_our_names(self):
        (node,) = self.cluster(1).nodes
        foreign = ForeignFiles(self, "link", [node.data / "snapshot/ballast"])
        node.start()
        e2e.wait_until_writable(node)
        self.assertEqual(node.stop(), 0)
        foreign.assert_untouched()

        (node,) = self.cluster(1).nodes
        foreign = ForeignFiles(self, "link", [node.data / "state.tmp"])
        node.start()
        self.assertNotEqual(node.wait(), 0)
        self.assertIn("state.tmp", node.log())
        foreign.assert_untouched()

    def test_the_audit_log_is_rotated(self):
        log = self.directory() / "audit.log"
        foreign = ForeignFiles(self, "file", [log.with_name(f"audit.log.{suffix}") for suffix in ("0", "01", "1.gz", "3", "old", "tmp")])
        node = wait_until_serving(self.cluster(1, {"audit-log": log, "audit-log-bytes": 4096, "audit-log-keep": 2}).start().nodes[0])
        e2e.wait_until(lambda: archiver.put(node, "k" * 4000) and log.with_name("audit.log.2").exists(), "two rotations", interval=0)
        foreign.assert_untouched()

    def test_a_socket_of_a_running_process_is_not_replaced(self):
        directory = self.directory()
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(directory / "socket"))
            listener.listen()
            before = (directory / "socket").stat().st_ino
            urls = [f"--listen-client-urls=unix://{directory}/socket", f"--listen-peer-urls=http://127.0.0.1:{e2e.free_ports(1)[0]}"]
            done = e2e.coracle("etcd", f"--data-dir={directory}/data", *urls, f"--advertise-client-urls=unix://{directory}/socket")
            self.assertNotEqual(done.returncode, 0, done)
            self.assertIn("in use", done.stderr)
            self.assertEqual((directory / "socket").stat().st_ino, before)


class ArchiveTest(archiver.TestCase):
    def test_an_archiver_starts_and_expires_files(self):
        node = wait_until_serving(self.cluster(1).start().nodes[0])
        targets = {kind: self.directory() for kind in ForeignFiles.KINDS}
        planted = [ForeignFiles(self, kind, [target / name for name in ARCHIVE_NAMES]) for kind, target in targets.items()]
        writers = [archiver.Archiver(self, target, node.endpoint(), "--keep=2s", "--copy-every=1s") for target in targets.values()]
        for writer in writers:
            writer.wait_until(lambda: archiver.put(node, "key") and "removed expired files" in writer.log(), "files expire")
        for writer, target, foreign in zip(writers, targets.values(), planted):
            writer.wait_until_safe().stop()
            self.check(target)
            self.assertNotIn("WARN", writer.log())
            foreign.assert_untouched()

    def test_a_drill_removes_only_abandoned_drills(self):
        node, target, scratch = wait_until_serving(self.cluster(1).start().nodes[0]), self.directory(), self.directory()
        archiver.Archiver(self, target, node.endpoint()).wait_for_base_backups(1).wait_until_safe().stop()
        names = [".coracle-drill-my.bak", ".coracle-drill-notes", ".coracle-drill-aB3dE5x", "coracle-drill-aB3dE5"]
        planted = [ForeignFiles(self, "directory", [scratch / name for name in names]), ForeignFiles(self, "link", [scratch / ".coracle-drill-aB3dE6"])]
        (scratch / ".coracle-drill-aB3dE5").mkdir()
        self.succeeds("archive", "check", target, "--restore", f"--endpoints={node.endpoint()}", environment={"TMPDIR": str(scratch)})
        self.assertFalse((scratch / ".coracle-drill-aB3dE5").exists())
        for foreign in planted:
            foreign.assert_untouched()

    def test_the_metrics_file_replaces_no_link(self):
        node = wait_until_serving(self.cluster(1).start().nodes[0])
        link = self.directory() / "stdout"
        foreign = ForeignFiles(self, "link", [link])
        writer = archiver.Archiver(self, self.directory(), node.endpoint(), f"--metrics-file={link}")
        writer.wait_until(lambda: "isn't a regular file" in writer.log(), "the archiver says why it writes no metrics").stop()
        foreign.assert_untouched()


class SetupTest(e2e.TestCase):
    def test_a_new_local_cluster_overwrites_nothing(self):
        for name in "cluster.json", "cluster.secret", "node-2/config.json", "certs/ca.key", "certs/node-1.crt", "certs/root.context":
            with self.subTest(name):
                directory = self.directory()
                foreign = ForeignFiles(self, "file", [directory / name])
                self.assertNotEqual(e2e.coracle("cluster", "init", "--secure", f"--cluster-dir={directory}").returncode, 0)
                foreign.assert_untouched()


if __name__ == "__main__":
    e2e.main()
