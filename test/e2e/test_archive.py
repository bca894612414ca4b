#!/usr/bin/env python3
"""Tests `coracle archive` with a directory as its target, and the commands that read an archive."""

# suite: ci

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, call, contents, encoded, next_second, put


class ArchiveTest(archiver.TestCase):
    def setUp(self):
        self.target = self.directory() / "archive"

    def start(self, size=1):
        self.nodes = self.cluster(size).start()
        self.nodes.wait_until_writable()
        self.node = self.nodes.nodes[0]
        self.endpoints = ",".join(node.endpoint() for node in self.nodes.nodes)

    def archiver(self, *flags):
        return Archiver(self, self.target, self.endpoints, *flags)

    def command(self, *arguments):
        return self.succeeds(*arguments, f"--endpoints={self.endpoints}")

    def files(self, kind):
        return sorted(self.target.glob(f"{kind}-*"))

    def restore_stderr(self, *flags):
        done = e2e.coracle("restore", self.target, *flags, "--id=one", f"--data-dir={self.directory()}/data")
        self.assertEqual(done.returncode, 0, done)
        return done.stderr

    def test_older_versions_stay_in_the_archive_as_the_help_says(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        old, new = put(self.node, "key", "old"), put(self.node, "key", "new")
        writer.wait_until_safe().stop()

        restored = self.restored(self.target, "--keep-revisions")
        self.assertEqual(contents(restored, new), contents(self.node))
        self.assertIn("compacted", e2e.coracle("get", "key", f"--rev={old}", f"--endpoints={restored.endpoint()}").stderr)
        self.assertEqual(self.command("get", "key", f"--rev={old}", f"--archive={self.target}"), "old\n")
        self.assertIn("An archive's older versions aren't restored", " ".join(self.succeeds("restore", "--help").split()))

    def test_tmpfs_gets_no_new_archive_but_an_existing_one_continues(self):
        self.start()
        on_disk, memory = self.target, self.directory("/dev/shm")
        for target in memory, memory / "not/yet":
            self.target = target
            self.assertRegex(self.archiver().wait_for_failure(), "is on tmpfs.*a directory on a disk.*/var/tmp")
        self.assertEqual(os.listdir(memory), [])

        self.target = on_disk
        self.archiver().wait_until_safe().stop()
        self.target = shutil.move(on_disk, memory)
        put(self.node, "later")
        self.archiver().wait_until_safe().stop()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_a_mistake_is_read_undone_and_restored(self):
        self.start()
        put(self.node, "app/old", "from the base backup")
        writer = self.archiver().wait_for_base_backups(1)
        lease = call(self.node, "lease/grant", {"TTL": 777})["ID"]
        put(self.node, "app/leased", lease=lease)
        puts = [{"request_put": {"key": encoded(f"app/many/{i:03}"), "value": encoded("x" * i)}} for i in range(100)]
        call(self.node, "kv/txn", {"success": puts})
        revision = put(self.node, "app/old", "changed")
        writer.wait_until_safe()
        before, timestamp = contents(self.node), next_second()
        self.command("del", "app/", "--prefix")
        self.command("compact", put(self.node, "other"))
        writer.wait_until_safe()
        writer.wait_until(lambda: "The archive has all changes" in e2e.coracle("doctor", f"--endpoints={self.endpoints}").stdout, "the doctor knows")
        writer.wait_until(lambda: writer.metric("size_bytes") > 1000, "the size is known")
        self.assertEqual(writer.metric("size_bytes"), 1 << 20)  # rounded up, because the files are compressed
        writer.stop()

        self.assertEqual(contents(self.restored(self.target)), contents(self.node))
        self.assertEqual(contents(self.restored(self.target, f"--revision={revision}", "--keep-revisions")), before)
        then = self.restored(self.target, f"--at={timestamp}")
        self.assertEqual(contents(then), before)
        self.assertEqual(call(then, "lease/timetolive", {"ID": lease})["grantedTTL"], "777")
        self.assertIn("ends before the recovery target", self.failed_restore(self.target, f"--revision={revision + 3}"))
        self.assertRegex(self.failed_restore(self.target, "--at=-1h"), r"begins after the recovery target, at \d{4}-.* with revision \d+;")

        self.assertIn("add --archive=TARGET", e2e.coracle("get", "app/old", "--at=-1h", f"--endpoints={self.endpoints}").stderr)
        archive = f"--archive={self.target}"
        self.assertEqual(self.command("get", "app/old", f"--at={timestamp}", archive), "changed\n")
        self.assertEqual(self.command("get", "app/old", f"--rev={revision - 1}", archive), "from the base backup\n")
        self.assertEqual(self.command("get", "app/", "--separator=/", f"--at={timestamp}", archive), "app/leased\napp/many/\napp/old\n")
        self.assertEqual(e2e.coracle("get", "app/old", archive).returncode, 3)
        changes = [json.loads(line) for line in self.command("history", "app/old", "--json", archive).splitlines()]
        self.assertEqual([(c["revision"], c["op"]) for c in changes], [(revision + 1, "delete"), (revision, "change")])
        self.assertEqual(len(self.command("history", "app/", "--prefix", f"--at={timestamp}", "--limit=0", archive).splitlines()), 1 + 102)
        self.assertIn("Done: 102 recreated", self.command("undo", "app/", f"--to={timestamp}", "--include-leased", "--yes", archive))
        values = [[(kv["key"], kv.get("value"), kv.get("lease")) for kv in kvs] for kvs in (contents(self.node)[:-1], before)]
        self.assertEqual(*values)

    def test_members_that_are_restored_one_by_one_form_a_cluster(self):
        self.start(3)
        writer = self.archiver("--copy-every=1s").wait_for_base_backups(1)
        self.nodes.wait_for_leader().kill()
        self.nodes.wait_until_writable()
        node = self.nodes.wait_for_leader()
        put(node, "before")
        writer.wait_until_safe()
        before, timestamp = contents(node), next_second()
        new = self.cluster(3)
        for i, member in enumerate(new.nodes):
            put(node, f"after/{i}")
            writer.wait_until_safe()
            self.succeeds("restore", self.target, f"--at={timestamp}", *member.command()[2:])
        new.start().wait_for_leader()
        for member in new.nodes:
            self.assertEqual(contents(member), before)

    def test_the_archiver_leaves_a_node_that_hangs(self):
        self.start(3)
        writer = self.archiver().wait_for_base_backups(1)
        for node in self.nodes.nodes:
            node.pause()
            other = self.nodes.wait_for_leader([n for n in self.nodes.nodes if n is not node])
            self.nodes.wait_until_writable(other)
            writer.wait_until_safe()
            node.resume()
        writer.stop()
        self.assertEqual(len(self.check(self.target)["spans"]), 1)

    def test_changes_that_were_archived_late_have_no_timestamp(self):
        self.start()
        self.archiver().wait_for_base_backups(1).wait_until_safe().end()
        revision = put(self.node, "unseen")
        time.sleep(10)
        timestamp = next_second()
        self.archiver().wait_until_safe().stop()
        stderr = self.failed_restore(self.target, f"--at={timestamp}")
        self.assertRegex(stderr, rf"(?s)no archiver was connected to the cluster from .* revision {revision - 1}\n")
        self.assertEqual(contents(self.restored(self.target, f"--revision={revision}")), contents(self.node))
        self.assertIn("made_after", self.command("history", "unseen", "--json", f"--archive={self.target}"))
        self.assertEqual(len(self.files("copy")), 1)
        (untimed,) = self.check(self.target)["untimed"]
        self.assertTrue(untimed["from"] < timestamp <= untimed["to"], untimed)

    def test_a_backup_never_ignores_the_point_in_time_that_it_is_given(self):
        self.start()
        self.archiver().wait_for_base_backups(1).stop()
        file, archive = self.directory() / "point.snap", f"--archive={self.target}"
        for flags, exit_code, reason in (
            (["--at=-1m"], 2, "require --archive"),
            ([archive, "--at=-1m", "--revision=1"], 2, "mutually exclusive"),
            ([archive, "--at=noon"], 2, "--at: "),
            ([archive, "--check"], 2, "excludes --check"),
            ([archive, "--keep-revisions"], 2, "--format=etcd"),
            ([archive, "--at=2020-01-01T00:00:00Z"], 1, "begins after the recovery target"),
        ):
            done = e2e.coracle("backup", file, *flags, f"--endpoints={self.endpoints}")
            self.assertEqual((done.returncode, reason in done.stderr, file.exists()), (exit_code, True, False), done)
        self.succeeds("backup", file, archive)
        self.assertEqual(contents(self.restored(file)), contents(self.node))

    def test_a_compaction_leaves_a_gap(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        seen = put(self.node, "seen")
        writer.wait_until_safe().stop()
        lost = put(self.node, "lost")
        self.command("compact", put(self.node, "last"))
        self.archiver().wait_for_base_backups(1).stop()
        first, second = self.check(self.target)["spans"]
        self.assertEqual((first["last_revision"], second["first_revision"]), (seen, lost + 1))
        self.assertIn("compacted", second["gap_before"])
        self.assertRegex(self.failed_restore(self.target, f"--revision={lost}"), rf"(?s)has a gap.* revision {seen}\n")
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

        # Without a base backup after the gap, the newest state that can be restored isn't the newest one.
        for file in self.files("changes")[::-1]:
            if archiver.base_backup_count(file) == 1:
                break
            file.unlink()
        for file in self.files("end"):
            file.unlink()
        self.assertRegex(self.failed_restore(self.target), rf"(?s)no intact base backup.* revision {seen}\n")

    def test_a_cluster_with_the_same_id_and_another_history(self):
        self.start()
        self.node.stop()
        shutil.copytree(self.node.data_dir, self.node.directory / "old")
        self.node.start()
        self.nodes.wait_until_writable()
        writer = self.archiver().wait_for_base_backups(1)
        revision = put(self.node, "first past")
        writer.wait_until_safe().stop()
        self.node.stop()
        shutil.rmtree(self.node.data_dir)
        (self.node.directory / "old").rename(self.node.data_dir)
        self.node.start()
        self.nodes.wait_until_writable()
        for i in range(10):
            put(self.node, f"second past {i}")
        self.assertRegex(self.archiver().wait_for_failure(), "was restored or wiped since.*--new-timeline=2")
        self.archiver("--new-timeline=2").wait_for_base_backups(1).stop()
        self.assertIn("was restored", self.check(self.target)["spans"][1]["gap_before"])
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))
        self.assertIn("state of timeline 1", self.restore_stderr(f"--revision={revision}"))

    def test_a_revision_of_two_timelines_is_ambiguous_for_each_reader(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        fork = put(self.node, "key", "common")
        revision = put(self.node, "key", "first")
        writer.wait_until_safe().stop()
        self.node = self.restored(self.target, f"--revision={fork}", "--keep-revisions")
        self.endpoints = self.node.endpoint()
        writer = self.archiver("--new-timeline=2").wait_for_base_backups(1)
        self.assertEqual(put(self.node, "key", "second"), revision)
        writer.wait_until_safe().stop()

        archive, place = f"--archive={self.target}", self.directory()
        ambiguous = "(?s)is ambiguous.*--timeline=2.*--timeline=1"
        self.assertRegex(self.failed_restore(self.target, f"--revision={revision}"), ambiguous)
        for command in (
            ("backup", place / "point", archive, f"--revision={revision}"),
            ("get", "key", archive, f"--rev={revision}"),
            ("undo", "key", archive, f"--rev={revision}", "--yes", f"--endpoints={self.endpoints}"),
        ):
            done = e2e.coracle(*command)
            self.assertEqual((done.returncode, list(place.iterdir())), (1, []), done)
            self.assertRegex(done.stderr, ambiguous)
        values = [self.succeeds("get", "key", archive, f"--rev={revision}", f"--timeline={timeline}") for timeline in (1, 2)]
        self.assertEqual(values, ["first\n", "second\n"])

    def test_a_change_of_users_causes_a_base_backup(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        timestamp = next_second()
        self.command("role", "add", "reader")
        writer.wait_for_base_backups(2)

        # Each check of the users also reports the archive's status. The one that detected the change may predate the first base backup's end.
        def report_with_backup():
            text = e2e.coracle("doctor", f"--endpoints={self.endpoints}").stdout
            return text if "no base backup yet" not in text else None

        output = e2e.wait_until(report_with_backup, "the node knows of a base backup", interval=0.5)
        writer.stop()
        self.assertIn("The archive has", output)
        self.assertNotIn("has never been backed up", output)
        self.assertEqual(call(self.restored(self.target), "auth/role/list", {})["roles"], ["reader"])
        self.assertNotIn("roles", call(self.restored(self.target, f"--at={timestamp}"), "auth/role/list", {}))

    def test_with_authentication(self):
        self.start()
        self.succeeds("user", "add", "root:secret", f"--endpoints={self.endpoints}")
        self.command("user", "grant-role", "root", "root")
        self.command("auth", "enable")
        anonymous = self.archiver()
        anonymous.wait_until(lambda: anonymous.metric("errors_total") > 0, "an archiver without a user fails").stop()
        self.assertEqual(self.files("changes"), [])
        self.assertNotIn("archive", e2e.coracle("doctor", f"--endpoints={self.endpoints}", "--user=root:secret").stdout)
        writer = self.archiver("--user=root:secret").wait_for_base_backups(1)
        self.command("put", "key", "value", "--user=root:secret")
        writer.wait_until_safe().stop()
        get = ("get", "key", f"--endpoints={self.restored(self.target).endpoint()}")
        self.assertEqual(e2e.coracle(*get).returncode, 1)
        self.assertEqual(self.succeeds(*get, "--user=root:secret"), "value\n")

    def test_changes_wait_in_the_cluster_while_the_target_is_unavailable(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        away = self.target.rename(self.target.with_name("away"))
        self.target.write_text("no directory")
        put(self.node, "first")
        writer.wait_until(lambda: "can't write a change file" in writer.log(), "the target fails")
        self.command("bench", "--op=fill", "--grpc", "--connections=4", "--keys=400", "--value-size=500000", "--keep", "--quiet")
        last = put(self.node, "last")
        with open(f"/proc/{writer.process.pid}/statm") as file:
            self.assert_memory(int(file.read().split()[1]) * 4096, 120e6, "the archiver")
        self.assertLess(writer.metric("safe_revision"), last - 400)
        self.target.unlink()
        away.rename(self.target)
        writer.wait_until_safe()
        self.assertEqual(writer.metric("safe_revision"), last)

        # Each write first reads the newest change file again. Under the sanitizers, a huge one can take longer than a stop may.
        last = put(self.node, "small")
        writer.wait_until_safe().stop()
        self.assertEqual([span["last_revision"] for span in self.check(self.target)["spans"]], [last])

    def test_a_paused_archiver_is_replaced_and_does_no_harm(self):
        self.start()
        first = self.archiver().wait_for_base_backups(1).wait_until_safe()
        first.process.send_signal(signal.SIGSTOP)
        # The second archiver also expires the file number that the first one will write next.
        paused_at = self.files("changes")[-1]
        second = self.archiver("--keep=1s", "--copy-every=1s")

        def is_removed():
            put(self.node, "key", str(time.time()))
            return int(self.files("changes")[0].name[8:]) > int(paused_at.name[8:]) + 2

        second.wait_until(is_removed, "old files are removed")
        first.process.send_signal(signal.SIGCONT)
        first.wait_until(lambda: "standing by" in first.log(), "the first one stands by")
        writer, other = (first, second) if first.metric("writing") > second.metric("writing") else (second, first)
        writer.end()
        put(self.node, "after the kill")
        other.wait_until_safe().stop()
        self.assertEqual(self.check(self.target)["corruption"], [])
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_corruption_is_reported_with_the_newest_restorable_revision(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        intact = put(self.node, "whole")
        writer.wait_until_safe()
        put(self.node, "in the corrupt file")
        writer.wait_until_safe()
        last = put(self.node, "last")
        writer.wait_until_safe().stop()
        middle = next(file for file in self.files("changes") if b"in the corrupt file" in archiver.unpack(file.read_bytes())[0])
        corruptions = {
            "cut": lambda file, content: file.write_bytes(content[:-1]),
            "changed": lambda file, content: file.write_bytes(content[:99] + bytes([content[99] ^ 1]) + content[100:]),
            "replaced": lambda file, content: file.write_bytes(self.files("changes")[0].read_bytes()),
            "removed": lambda file, content: file.unlink(),
            "endless": lambda file, content: (file.unlink(), file.symlink_to("/dev/zero")),
        }
        for file, offered in ((middle, intact), (self.files("changes")[-1], last), (self.files("copy")[0], None)):
            for name, corrupt in corruptions.items():
                with self.subTest(file=file.name, corrupt=name):
                    content = file.read_bytes()
                    corrupt(file, content)
                    found, output = self.check(self.target, 1), self.failed_restore(self.target)
                    file.unlink(missing_ok=True)
                    file.write_bytes(content)
                    self.assertEqual([file.name in line for line in found["corruption"]], [True])
                    self.assertEqual([span["last_revision"] for span in found["spans"]], [offered] if offered else [])
                    self.assertIn(file.name, output)
                    self.assertIn(f"which is revision {offered}\n" if offered else "no intact base backup", output)
        middle.unlink()
        self.assertEqual(contents(self.restored(self.target, f"--revision={intact}")), contents(self.node, intact))
        self.files("changes")[-1].unlink()
        self.archiver().wait_for_base_backups(1).stop()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_an_older_base_backup_replaces_a_corrupt_one(self):
        self.start()
        writer = self.archiver("--copy-every=1s").wait_for_base_backups(1)
        put(self.node, "key")
        writer.wait_for_base_backups(2).wait_until_safe().stop()
        for file in self.files("copy")[1:]:
            file.unlink()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_files_that_expire_during_a_check_are_not_reported_as_corrupt(self):
        self.start()
        for i in range(4):
            put(self.node, f"slow to read {i}", e2e.incompressible(1000000))
        self.archiver().wait_for_base_backups(1).stop()
        old = self.files("changes")[-1]

        def pause_while_it_reads():
            """Returns an `archive check` process that is paused with the base backup open, or None if it finished first."""
            command = [e2e.BINARY, "archive", "check", self.target, "--json"]
            check = subprocess.Popen(command, stdout=subprocess.PIPE, env=e2e.clean_environment())
            while True:
                os.kill(check.pid, signal.SIGSTOP)
                if os.waitid(os.P_PID, check.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT).si_code != os.CLD_STOPPED:
                    check.communicate()
                    return None
                if any("coracle-copy-" in os.readlink(fd) for fd in pathlib.Path(f"/proc/{check.pid}/fd").iterdir()):
                    self.addCleanup(check.kill)
                    return check
                os.kill(check.pid, signal.SIGCONT)
                time.sleep(0.0001)

        check = e2e.wait_until(pause_while_it_reads, "a check is paused")
        writer = self.archiver("--keep=1s", "--copy-every=1s")
        writer.wait_until(lambda: not old.exists(), "old files are removed").stop()
        check.send_signal(signal.SIGCONT)
        found = json.loads(check.communicate(timeout=e2e.WAIT_S)[0])
        self.assertEqual((found["corruption"], check.returncode), ([], 0))

    def test_a_lost_base_backup_is_recreated(self):
        self.start()
        self.archiver().wait_for_base_backups(1).stop()
        self.files("copy")[0].unlink()
        self.archiver().wait_for_base_backups(1).wait_until_safe().stop()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def wait_at_empty_target(self, writer):
        """Returns the arguments of the command with which the archiver offers to start a new archive."""
        writer.wait_until(lambda: put(self.node, "busy") and writer.metric("target_empty"), "it notices that the archive is gone")
        writer.wait_until(lambda: "is empty or missing" in self.command("archive", "list"), "the cluster knows")
        self.assertEqual((writer.metric("safe_revision"), writer.metric("writing"), list(self.target.glob("*"))), (0, 0, []))
        return re.search(r"`coracle (archive forget \S+)`", writer.log())[1].split()

    def test_an_archiver_waits_for_a_directory_that_is_missing_or_empty(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        writer.wait_until(lambda: "safe" in self.command("archive", "list"), "the cluster has a record").stop()
        share = self.target.rename(self.target.with_name("share"))

        writer = self.archiver()
        self.wait_at_empty_target(writer)
        self.assertFalse(self.target.exists())
        share.rename(self.target)
        writer.wait_until_safe()

        self.target.rename(share)
        self.target.mkdir()
        self.wait_at_empty_target(writer)
        share.rename(self.target)
        last = put(self.node, "last")
        writer.wait_until_safe()
        self.assertEqual(writer.metric("target_empty"), 0)
        self.assertEqual([span["last_revision"] for span in self.check(self.target)["spans"]], [last])

    def test_a_new_archive_begins_once_the_lost_one_is_forgotten(self):
        self.start()
        writer = self.archiver().wait_for_base_backups(1)
        writer.wait_until(lambda: "safe" in self.command("archive", "list"), "the cluster has a record")
        self.target.rename(self.target.with_name("lost"))
        forget = self.wait_at_empty_target(writer)
        writer.wait_until(lambda: "unrestorable" in self.command("archive", "list"), "the cluster no longer calls it safe")

        self.command(*forget)
        writer.wait_for_base_backups(2).wait_until_safe().stop()
        self.assertEqual(contents(self.restored(self.target)), contents(self.node))

    def test_an_archiver_that_found_the_target_empty_long_ago_stands_by(self):
        self.start()

        def await_archive(*_):
            return e2e.wait_until(lambda: self.files("copy"), "the other archiver has begun")

        proxies = [e2e.Interceptor(self.node, "Watch/Watch", await_archive).endpoint for _ in range(4)]
        late = Archiver(self, self.target, ",".join([*proxies, self.endpoints]))
        late.wait_until(lambda: "starting a new chain, which needs a base backup" in late.log(), "it has listed the target").process.send_signal(signal.SIGSTOP)
        writer = self.archiver("--keep=1s", "--copy-every=1s")
        writer.wait_until(lambda: "removed expired files" in writer.log(), "the first file is removed")
        late.process.send_signal(signal.SIGCONT)
        late.wait_until(lambda: "standing by" in late.log(), "it stands by")
        self.assertNotIn("writing the archive", late.log().split("standing by")[0])

    def test_a_restore_names_the_leases_that_it_lacks(self):
        self.start()
        self.archiver().wait_for_base_backups(1).stop()
        self.assertEqual(self.restore_stderr(), "")
        lease = call(self.node, "lease/grant", {"TTL": 777})["ID"]
        revision = put(self.node, "leased", lease=lease)
        call(self.node, "lease/revoke", {"ID": lease})
        self.archiver().wait_until_safe().stop()
        self.assertEqual(self.restore_stderr(), "")
        self.assertIn("lacks the TTL of 1 lease", self.restore_stderr(f"--revision={revision}"))

    def test_a_lease_of_the_base_backup_outlives_its_keys(self):
        """As that of a session which has taken a lock, and released it."""
        self.start()
        lease = call(self.node, "lease/grant", {"TTL": 777})["ID"]
        writer = self.archiver().wait_for_base_backups(1)
        put(self.node, "lock", lease=lease)
        writer.wait_until_safe()
        self.command("del", "lock")
        writer.wait_until_safe().stop()

        self.node.stop()
        self.node.wipe()
        self.assertEqual(e2e.coracle("restore", self.target, *self.node.command()[2:]).returncode, 0)
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.assertEqual(call(self.node, "lease/leases", {}).get("leases"), [{"ID": lease}])

    def test_restores_that_differ_in_a_ttl_do_not_form_one_cluster(self):
        self.start()
        self.archiver().wait_for_base_backups(1).stop()
        proxy = e2e.Interceptor(self.node, "Lease/LeaseTimeToLive", lambda *_: time.sleep(2) or True)
        writer = Archiver(self, self.target, proxy.endpoint)
        writer.wait_until(lambda: "writing the archive" in writer.log(), "it writes")
        revision = put(self.node, "leased", lease=call(self.node, "lease/grant", {"TTL": 777})["ID"])

        def restore(*flags):
            done = e2e.coracle("restore", self.target, *flags, "--id=one", f"--data-dir={self.directory()}/data", "--keep-revisions")
            return re.search(r"the new cluster is \w+", done.stdout)[0], f"at revision {revision}\n" in done.stdout, "lacks the TTL" in done.stderr

        e2e.wait_until(lambda: restore()[1:] == (True, False), "the TTL is archived", interval=0.3)
        writer.stop()
        newest, by_revision = restore(), restore(f"--revision={revision}")
        self.assertEqual(by_revision[1:], (True, True))
        self.assertNotEqual(newest[0], by_revision[0])

    def test_wrong_flags(self):
        for flag in ("--keep=7", "--keep=0d", "--keep=7d,", "--keep=4w,7d", "--keep=6m", "--copy-every=1d,2d", "--interval=2h"):
            self.assertEqual(e2e.coracle("archive", self.target, flag).returncode, 2)
        self.assertIn("mutually exclusive", e2e.coracle("archive", self.target, "--key-file=key", "--no-encryption").stderr)
        self.assertIn("has no archive", e2e.coracle("archive", "check", self.directory()).stderr)


if __name__ == "__main__":
    e2e.main()
