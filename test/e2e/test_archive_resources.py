#!/usr/bin/env python3
"""The archiver shares its machine with the cluster: it never fills a disk, and its memory doesn't grow with the data.
`./dev bench archive-large` measures the same with 2 GB."""

# suite: nightly, optimized

import json
import os
import pathlib
import re
import shutil
import subprocess
import types
import unittest

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, call, contents, encoded, put
from support.memory_limits import MIB
from support.slow_disks import SlowDisks


class ResourcesTest(archiver.TestCase):
    def setUp(self):
        self.target = self.directory() / "archive"
        self.node = self.cluster(1).start().nodes[0]
        e2e.wait_until(self.node.cluster, "the node serves")

    def put_mib(self, count):
        """Returns the last revision."""
        return max(put(self.node, f"key/{number:03}", e2e.incompressible(MIB)) for number in range(count))

    def archiver(self, **named):
        return Archiver(self, self.target, self.node.endpoint(), **named)


@unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
class DiskTest(ResourcesTest):
    def setUp(self):
        """Mounts a disk of 64 MiB, whose reserve is 8 MiB."""
        super().setUp()
        directory = self.directory()
        mount = f'mount -t tmpfs -o size=64m none "{directory}" && echo && exec cat'
        holder = self.enterContext(subprocess.Popen(["unshare", "--mount", "sh", "-c", mount], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.assertTrue(holder.stdout.readline())
        self.disk = pathlib.Path(f"/proc/{holder.pid}/root{directory}")
        self.environment = {"TMPDIR": str(self.disk)}

    def free_mib(self):
        status = os.statvfs(self.disk)
        return status.f_bavail * status.f_frsize / MIB

    def leave_free(self, mib):
        (self.disk / "filler").write_bytes(b"")
        (self.disk / "filler").write_bytes(bytes(int((self.free_mib() - mib) * MIB)))

    def begin_archive_on_the_small_disk(self):
        """That disk is a tmpfs, where no archive may begin. So one begins elsewhere, and is moved before it has a base backup."""
        writer = self.archiver(environment={"TMPDIR": str(self.disk / "missing")})
        writer.wait_until(lambda: list(self.target.glob("changes-*")), "the first change file").stop()
        self.target = shutil.move(self.target, self.disk)

    def test_a_base_backup_waits_until_one_snapshot_fits_beside_the_reserve(self):
        self.put_mib(20)
        self.leave_free(25)
        writer = self.archiver(environment=self.environment)
        writer.wait_until(lambda: writer.log().count("base backup failed") >= 2, "two attempts are rejected")
        self.assertRegex(writer.log(), r"retry_in_seconds=\d+ .*needs 2\d MB, and 9 MB must stay free.*set TMPDIR")
        self.assertEqual(self.free_mib(), 25)

        self.leave_free(30)
        writer.wait_until_safe().stop()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_a_reader_leaves_the_reserve_and_doesnt_blame_the_archive(self):
        revision = self.put_mib(20)
        self.archiver().wait_until_safe().stop()
        self.leave_free(25)
        undo = "undo", "key/", f"--rev={revision}", f"--archive={self.target}", "--yes", f"--endpoints={self.node.endpoint()}"
        for command in undo, ("archive", "check", self.target):
            done = e2e.coracle(*command, environment=self.environment)
            self.assertEqual(done.returncode, 1, done)
            self.assertRegex(done.stderr, "must stay free.*set TMPDIR")
            self.assertNotIn("corrupt", done.stdout + done.stderr)

    def test_two_archivers_on_a_slow_target_complete_a_base_backup(self):
        """A write takes longer than a standby normally waits. If they kept displacing each other, each would download snapshots in vain."""
        both = [types.SimpleNamespace(), types.SimpleNamespace()]
        SlowDisks(self.directory(), both).set_sync_ms(1800)
        self.put_mib(1)
        writers = [self.archiver(environment=one.environment) for one in both]

        def has_base_backup():
            put(self.node, "changing")
            return any("base backup completed" in writer.log() for writer in writers)

        e2e.wait_until(has_base_backup, "a base backup is complete", seconds=2 * e2e.WAIT_S, interval=0.2)

    def test_a_target_on_the_scratch_disk_keeps_the_download_until_it_fits(self):
        self.put_mib(20)
        self.leave_free(32)
        self.begin_archive_on_the_small_disk()
        writer = self.archiver(environment=self.environment)
        writer.wait_until(lambda: writer.log().count("retrying with the same snapshot") >= 2, "two uploads are rejected")
        self.assertGreater(self.free_mib(), 8)

        self.leave_free(30)
        writer.wait_until_safe().stop()
        self.assertNotIn("can't write a change file", writer.log())

    def test_change_files_dont_fill_the_disk(self):
        self.begin_archive_on_the_small_disk()
        writer = self.archiver().wait_until_safe()
        self.leave_free(10)
        self.put_mib(20)
        writer.wait_until(lambda: "must stay free" in writer.log(), "the target is full")
        self.assertGreaterEqual(self.free_mib(), 4)

        (self.disk / "filler").unlink()
        writer.wait_until_safe().stop()
        self.assertEqual(len(self.check(self.target)["spans"]), 1)


class MemoryTest(ResourcesTest):
    def test_the_data_and_the_backlog_may_be_larger_than_the_cgroup(self):
        prefix = self.cgroup_prefix(64 * MIB)
        self.put_mib(100)
        self.archiver(prefix=prefix).wait_until_safe().stop()
        last = self.put_mib(100)
        writer = self.archiver(prefix=prefix).wait_until_safe()
        writer.stop()
        self.assertNotIn("WARN", writer.log().upper())
        self.assertEqual([span["last_revision"] for span in self.check(self.target)["spans"]], [last])

    def test_a_snapshot_in_a_tmpfs_must_fit_into_the_cgroup(self):
        self.put_mib(70)
        writer = self.archiver(prefix=self.cgroup_prefix(64 * MIB), environment={"TMPDIR": "/dev/shm"})
        writer.wait_until(lambda: re.search("it is on a tmpfs|the disk has only", writer.log()), "the base backup is rejected")
        writer.stop()

    def test_a_revision_that_doesnt_fit_leaves_a_gap(self):
        writer = self.archiver(prefix=self.cgroup_prefix(64 * MIB)).wait_until_safe()
        before = max(put(self.node, f"large/{number}" + "k" * 50_000) for number in range(100))
        expected = contents(self.node)
        call(self.node, "kv/deleterange", {"key": encoded("large/"), "range_end": encoded("large0")})
        writer.wait_for_base_backups(2)
        last = put(self.node, "later")
        writer.wait_until_safe().stop()

        self.assertRegex(writer.log(), "the archive has a gap.*too large")
        report = self.check(self.target)
        self.assertEqual([span["last_revision"] for span in report["spans"]], [before, last])
        self.assertIn("too large", json.dumps(report))
        self.assertEqual(contents(self.restored(self.target, f"--revision={before}")), expected)


if __name__ == "__main__":
    e2e.main()
