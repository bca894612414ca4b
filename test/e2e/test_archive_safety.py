#!/usr/bin/env python3
"""Tests that `coracle archive` reports data as safe only if it can be restored, despite other clusters, other archives and wrong clocks. The simulator
(test/sim/archive) covers many variants; these are the same scenarios with real processes and files."""
# suite: nightly
# needs: libfaketime

import shutil
import time
import unittest

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, Clock, contents, next_second, put

DAY_S = 86400


class SafetyTest(archiver.TestCase):
    def setUp(self):
        self.target = self.directory() / "archive"
        self.node = self.new_node()

    def new_node(self):
        nodes = self.cluster(1).start()
        nodes.wait_until_writable()
        return nodes.nodes[0]

    def archiver(self, *flags, node=None, target=None, **more):
        return Archiver(self, target or self.target, (node or self.node).endpoint(), *flags, **more)

    def save(self, writer, key, value="value", node=None):
        revision = put(node or self.node, key, value)
        writer.wait_until(lambda: writer.metric("safe_revision") >= revision, f"{key} is safe")
        return revision

    def read(self, key, *flags):
        return e2e.coracle("get", key, f"--archive={self.target}", *flags)

    def assert_restores_the_cluster(self):
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_a_second_live_cluster_is_rejected(self):
        first, other = self.archiver(), self.new_node()
        self.save(first, "production")
        self.assertIn("its own target", self.archiver(node=other).wait_for_failure())
        self.assertEqual(e2e.coracle("doctor", f"--endpoints={other.endpoint()}").returncode, 1)

        forced = self.archiver("--new-timeline=2", node=other)
        forced.wait_until(lambda: put(self.node, "busy") and forced.process.poll() is not None, "it exits")
        self.assertIn("is being written", forced.wait_for_failure())
        self.save(first, "later")
        self.assert_restores_the_cluster()

    def test_a_restored_cluster_continues_as_a_new_timeline(self):
        writer = self.archiver().wait_for_base_backups(1)
        self.save(writer, "app/key", "good")
        good = self.save(writer, "other")
        self.save(writer, "app/key", "mistake")
        writer.stop()
        original, self.node = self.node, self.restored(self.target, f"--revision={good}")
        self.assertIn("--new-timeline=2", self.archiver().wait_for_failure())
        self.assertIn("has ended", self.archiver("--expire-timeline=1").wait_for_failure())

        quickly = ("--new-timeline=2", "--keep=1s", "--copy-every=1s")
        writer = self.archiver(*quickly)
        writer.wait_until(lambda: "removed expired files" in writer.log(), "the new timeline's files expire").wait_until_safe().stop()
        self.assert_restores_the_cluster()
        self.assertEqual(contents(self.restored(self.target, "--timeline=1")), contents(original))
        self.assertIn("--expire-timeline=1", self.succeeds("archive", "check", self.target))
        self.assertEqual(len(self.succeeds("history", "app/key", f"--archive={self.target}", "--timeline=1", "--json").splitlines()), 2)

        # The flag names a timeline that now exists, so it admits no other cluster.
        self.assertIn("--new-timeline=3", self.archiver("--new-timeline=2", node=original).wait_for_failure())

        undo = ("undo", "app/", f"--rev={good + 1}", "--yes", f"--archive={self.target}", f"--endpoints={self.node.endpoint()}")
        self.assertIn("nothing was changed", e2e.coracle(*undo).stderr)
        self.assertIn("1 overwritten", self.succeeds(*undo, "--timeline=1"))

        writer = self.archiver(*quickly, "--expire-timeline=1")
        writer.wait_until(lambda: not (self.target / "changes-000000000002").exists(), "the old timeline expires").stop()
        self.assertEqual({span["timeline"] for span in self.check(self.target)["spans"]}, {2})

    def test_files_of_another_archive_with_the_same_key_are_noticed(self):
        key, theirs, other = self.directory() / "key", self.directory() / "theirs", self.new_node()
        key.touch(0o600)
        key.write_text("5a" * 32)
        flag = f"--key-file={key}"
        ours, writer = self.archiver(flag), self.archiver(flag, node=other, target=theirs)
        revision = self.save(ours, "whose", "ours")
        ours.stop()
        while len(list(theirs.glob("changes-*"))) <= len(list(self.target.glob("changes-*"))):
            self.save(writer, "whose", "theirs", node=other)
        writer.stop()

        for file in (max(theirs.glob("changes-*")), theirs / "changes-000000000002", theirs / "archive-id"):
            with self.subTest(file=file.name):
                mixed = shutil.copytree(self.target, self.directory() / "mixed")
                shutil.copy(file, mixed)
                self.assertIn("another archive", self.failed_restore(mixed, flag))
        done = e2e.coracle("undo", "whose", f"--rev={revision}", "--yes", f"--archive={self.target}", flag, f"--endpoints={other.endpoint()}")
        self.assertIn("contains the keys of cluster", done.stderr)

    def test_stray_files_hide_nothing(self):
        self.archiver().wait_for_base_backups(1).stop()
        for name in ("end-999999999999", "changes-000000777777", "merged-000000000900-000000000901", f"copy-000000888888-{'0' * 16}"):
            (self.target / name).touch()
        self.save(self.archiver(), "key")
        self.assert_restores_the_cluster()
        self.assertIn("doesn't belong to this archive", self.read("key").stderr)
        self.assertEqual(len(self.check(self.target)["spans"]), 1)

    def test_a_share_that_is_mounted_late_gets_the_changes(self):
        share, below = self.directory(), self.directory()

        def mount(directory):
            self.target.with_name("new").symlink_to(directory)
            self.target.with_name("new").rename(self.target)

        mount(share)
        writer = self.archiver()
        first = self.save(writer, "before the reboot")
        writer.wait_until(lambda: "safe" in self.succeeds("archive", "list", f"--endpoints={self.node.endpoint()}"), "the cluster has a record")
        writer.stop()
        mount(below)
        writer = self.archiver()
        put(self.node, "booted")
        writer.wait_until(lambda: writer.metric("target_empty"), "it waits")
        mount(share)
        last = self.save(writer, "mounted")
        writer.stop()
        self.assert_restores_the_cluster()
        self.assertEqual(list(below.iterdir()), [])
        (span,) = self.check(self.target)["spans"]
        self.assertTrue(span["first_revision"] <= first and span["last_revision"] == last, span)

    def test_a_corrupt_file_is_found_by_reading_back(self):
        writer = self.archiver().wait_for_base_backups(1)
        self.save(writer, "first")
        corrupted = max(self.target.glob("changes-*"))
        self.save(writer, "second")
        corrupted.write_bytes(bytes(corrupted.stat().st_size))
        writer.wait_for_base_backups(2).wait_until_safe().stop()
        self.assertIn(corrupted.name, writer.log())
        self.assert_restores_the_cluster()

    def test_nothing_is_safe_while_a_restore_cant_open_the_archive(self):
        writer = self.archiver()
        self.save(writer, "key")
        blocker = self.target / "merged-000000900000-000000900001"
        blocker.write_bytes(b"CORAENC1" + bytes(100))
        self.assertIn(blocker.name, self.failed_restore(self.target))
        writer.wait_until(lambda: put(self.node, "busy") and writer.metric("safe_revision") == 0, "nothing is safe")
        blocker.unlink()
        self.save(writer, "again")

    def test_old_change_files_are_merged(self):
        writer = self.archiver()
        early = self.save(writer, "key", "early")
        writer.stop()
        archiver.append_idle_files(self.target, 1000)
        writer = self.archiver()
        self.save(writer, "key", "late")
        writer.wait_until(lambda: len(list(self.target.glob("changes-*"))) < 150, "the files are merged").stop()
        self.assertGreater(self.check(self.target)["files"], 1000)
        self.assertEqual(self.read("key", f"--rev={early}").stdout, "early\n")
        self.assert_restores_the_cluster()

        merged = sorted(self.target.glob("merged-*"))[1]
        merged.write_bytes(merged.read_bytes()[:-1])
        self.assertEqual([merged.name in line for line in self.check(self.target, 1)["corruption"]], [True])

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_wrong_clocks_remove_nothing_and_give_no_wrong_state(self):
        clock = Clock(self)
        writer = self.archiver(environment=clock.environment).wait_for_base_backups(1)
        first = self.save(writer, "key", "first")
        right = next_second()
        time.sleep(1)
        self.save(writer, "other")
        files = list(self.target.glob("c*"))

        clock.set(-400 * DAY_S)
        writer.wait_for_base_backups(2)
        time.sleep(archiver.UNOBSERVED_S_MAX)
        writer.wait_until(lambda: "clock was stepped" in e2e.coracle("doctor", "--json", f"--endpoints={self.node.endpoint()}").stdout, "the doctor warns")
        before_the_mistake = next_second()
        mistake = self.save(writer, "key", "mistake")
        for copies, offset_s in enumerate((400 * DAY_S, 0), start=3):
            clock.set(offset_s)
            writer.wait_for_base_backups(copies)
        writer.wait_until_safe().stop()

        self.assertEqual([file for file in files if not file.exists()], [])
        self.assertRegex(self.failed_restore(self.target, f"--at={right}"), rf"(?s)ambiguous.*clock was stepped.* --revision={first}\n")
        self.assertIn("has a gap", self.read("key", f"--at={before_the_mistake}").stderr)
        self.assertEqual(self.read("key", f"--rev={mistake - 1}").stdout, "first\n")
        self.assertIn("clock was stepped", self.check(self.target)["spans"][1]["gap_before"])

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_a_time_that_the_clock_showed_twice_is_ambiguous(self):
        clock = Clock(self)
        writer = self.archiver(environment=clock.environment).wait_for_base_backups(1)
        started = time.time()
        time.sleep(3)
        twice = next_second()
        time.sleep(1)
        revision = self.save(writer, "key")
        clock.set(int(started - time.time()) - 3)
        writer.wait_for_base_backups(2)
        writer.wait_until(lambda: "more than once" in self.read("key", f"--at={twice}").stderr, "the time has come again")
        self.assertRegex(self.failed_restore(self.target, f"--at={twice}"), rf"(?s)more than once.* --revision={revision - 1}\n.* --revision={revision}\n")

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_an_archiver_with_a_wrong_clock_doesnt_displace_a_working_one(self):
        writer, clock = self.archiver(), Clock(self)
        self.save(writer, "key")
        clock.set(-3 * DAY_S)
        standby = self.archiver(environment=clock.environment)
        self.save(standby, "seen by both")
        self.assertEqual((standby.metric("writing"), len(self.check(self.target)["spans"])), (0, 1))
        writer.end()
        self.save(standby, "taken over")

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_the_revisions_just_before_the_base_backup_after_a_downtime_are_listed(self):
        self.archiver().wait_for_base_backups(1).wait_until_safe().stop()
        for _ in range(2):
            put(self.node, "key")
        clock = Clock(self)
        clock.set(DAY_S)
        writer = self.archiver(environment=clock.environment)
        e2e.wait_until(lambda: put(self.node, "key") and "base backup completed" in writer.log(), "a base backup amid changes", interval=0)
        writer.stop()

        checked = self.check(self.target)
        (before, after), untimed = checked["spans"], checked["untimed"][0]
        self.assertEqual((untimed["first_revision"], untimed["last_revision"]), (before["last_revision"] + 1, after["first_revision"] - 1))
        self.assertEqual(self.read("key", f"--rev={untimed['last_revision']}").stdout, "value\n")

    def test_nothing_is_written_with_a_key_that_was_overwritten(self):
        key = self.directory() / "key"
        key.touch(0o600)
        key.write_text("5a" * 32)
        writer = self.archiver(f"--key-file={key}")
        self.save(writer, "before")
        key.write_text("77" * 32)
        revision = put(self.node, "meanwhile")
        writer.wait_until(lambda: "has changed; restore the old key" in writer.log(), "a warning")
        self.assertLess(writer.metric("safe_revision"), revision)
        key.write_text("5a" * 32)
        self.save(writer, "again")

    def test_an_error_that_retrying_cant_fix_stops_the_archiver(self):
        blocked = self.directory()
        (blocked / "changes-000000000002").mkdir()
        stuck = self.archiver(node=self.new_node(), target=blocked)
        writer = self.archiver().wait_for_base_backups(1)
        for command in (("user", "add", "root:secret"), ("user", "grant-role", "root", "root"), ("auth", "enable")):
            self.succeeds(*command, f"--endpoints={self.node.endpoint()}")
        self.assertIn("check the archiver's user", writer.wait_for_failure())
        self.assertIn("changes-000000000002, but doesn't have that file", stuck.wait_for_failure())


if __name__ == "__main__":
    e2e.main()
