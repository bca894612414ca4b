"""Tests `coracle backup --allow-corrupt` on nodes with corrupt files: everything readable is saved, and the files don't change."""

# suite: ci

import base64
import contextlib
import json
import os
import pathlib
import re
import shutil

from support import cluster as e2e

VALUE_BYTES = 4000
NO_USERS = "snapshot: users and roles, if there were any; without them, authentication is off"


def contents(directory):
    return {path: path.read_bytes() for path in pathlib.Path(directory).rglob("*") if path.is_file()}


def text(value):
    return base64.b64encode(value.encode()).decode()


class SalvageTest(e2e.TestCase):
    def setUp(self):
        self.begin("off")  # most tests look for values in the files

    def begin(self, compression):
        self.node = self.cluster(1, {"log-tail-bytes": 0, "compression": compression}).start().nodes[0]
        self.wait_until_ready()

    def wait_until_ready(self):
        def ready():
            try:
                return self.node.request("GET", "/readyz").status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(ready, "the node is ready")

    def put(self, names, prefix="value"):
        with self.node.client() as client:
            for name in names:
                value = f"{prefix}-{name}-"
                self.assertEqual(client.put(name, value * (VALUE_BYTES // len(value))).status, 200)

    def post(self, path, body):
        result = self.node.request("POST", path, body)
        self.assertEqual(result.status, 200, result)
        return result.json()

    def enable_authentication(self):
        self.post("/v3/auth/user/add", {"name": "root", "password": "secret"})
        self.post("/v3/auth/user/grant", {"user": "root", "role": "root"})
        self.post("/v3/auth/enable", {})
        self.node.user = "root:secret"

    def snapshot(self):
        self.assertEqual(self.node.request("POST", "/v1/snapshot").status, 200)
        return next((self.node.data / "snapshot").glob("*.snap"))

    def corrupt(self, path, marker, first=False):
        """Overwrites some bytes at the last or the first occurrence of the marker."""
        data = bytearray(path.read_bytes())
        at = data.index(marker.encode()) if first else data.rindex(marker.encode())
        data[at : at + 5] = b"XXXXX"
        path.write_bytes(data)

    def segment(self, marker):
        return next(path for path in (self.node.data / "log").glob("*.seg") if marker.encode() in path.read_bytes())

    def salvage(self, *restore_flags):
        """Salvages the stopped node's data and restarts the node from it. Returns the report of what is missing."""
        corrupt = [contents(self.node.data / name) for name in ("log", "snapshot")]
        self.node.start()
        self.node.wait()
        self.assertRegex(self.node.log(), "could not start node.*coracle backup FILE --allow-corrupt --data-dir=DIR")
        self.assertEqual([contents(self.node.data / name) for name in ("log", "snapshot")], corrupt)
        before = contents(self.node.data)
        saved = self.node.data.parent / "saved.snap"
        rejected = e2e.coracle("backup", saved, f"--data-dir={self.node.data_dir}")
        self.assertEqual(rejected.returncode, 1)
        self.assertIn("add --allow-corrupt to save the rest", rejected.stderr)
        self.assertFalse(saved.exists())
        result = e2e.coracle("backup", saved, "--allow-corrupt", f"--data-dir={self.node.data_dir}", "--json")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(contents(self.node.data), before)
        self.node.wipe()
        if "--without-users" in restore_flags:
            self.assertIn("lacks the cluster's users", e2e.coracle("restore", saved, *self.node.command()[2:]).stderr)
        restored = e2e.coracle("restore", saved, *restore_flags, *self.node.command()[2:])
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.node.start()
        self.wait_until_ready()
        return json.loads(result.stdout)

    def lost(self, names):
        with self.node.client() as client:
            return [name for name in names if client.get(name).status != 200]

    def test_a_running_node_is_rejected(self):
        saved = self.node.data.parent / "saved.snap"
        result = e2e.coracle("backup", saved, "--allow-corrupt", f"--data-dir={self.node.data_dir}")
        self.assertEqual(result.returncode, 1)
        self.assertIn("a node is running on this data directory", result.stderr)
        self.assertFalse(saved.exists())

    def test_data_without_a_log(self):
        """A data directory restored from a backup has no WAL yet, so nothing is missing."""
        saved, restored = (self.node.data.parent / name for name in ("saved.snap", "restored"))
        self.put(["k"])
        self.snapshot()
        self.node.stop()
        for command in (["backup", saved, f"--data-dir={self.node.data_dir}"], ["restore", saved, "--id=one", f"--data-dir={restored}"]):
            self.assertEqual(e2e.coracle(*command).returncode, 0)
        result = e2e.coracle("backup", self.node.data.parent / "again.snap", "--allow-corrupt", f"--data-dir={restored}")
        self.assertIn("nothing is known to be missing", result.stdout)

    def test_the_last_segment_is_truncated(self):
        for size in 0, 1, 4096:
            self.begin("off")
            self.put(["early"])
            self.snapshot()
            self.put(["late"])
            self.node.stop()
            os.truncate(self.segment("value-late"), size)
            self.assertRegex(str(self.salvage("--without-users")["missing"]), r"log: entries after \d+, if there were any")
            self.assertEqual(self.lost(["early", "late"]), ["late"])

    def test_the_only_used_segment_is_deleted(self):
        self.put(["early"])
        self.snapshot()
        self.put(["late"])
        self.node.stop()
        self.segment("value-late").unlink()
        self.assertRegex(str(self.salvage("--without-users")["missing"]), r"log: entries after \d+, if there were any")
        self.assertEqual(self.lost(["early", "late"]), ["late"])

    def test_one_record_of_the_log(self):
        names = [f"k{i:02}" for i in range(60)]
        self.put(names)
        revision = int(self.node.request("GET", "/v1/data/k59").headers["etag"].strip('"'))
        # This transaction follows the entry that will be corrupted. When the salvage replays it, its condition holds only if no revision has changed.
        compare = {"key": text("k59"), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
        put = {"requestPut": {"key": text("later"), "value": text("yes")}}
        result = self.node.request("POST", "/v3/kv/txn", {"compare": [compare], "success": [put]})
        self.assertTrue(result.json()["succeeded"])
        self.node.stop()
        self.corrupt(self.segment("value-k41"), "value-k41")
        report = self.salvage("--without-users")
        self.assertEqual(self.lost(names + ["later"]), ["k41"])
        self.assertEqual(report["keys"], 60)
        self.assertEqual(report["entries_lost"], 1)
        self.assertEqual(len(report["missing"]), 1)
        self.assertRegex(report["missing"][0], r'^log: entry \d+ \(revision \d+\); it seems to have put "k41"$')

    def test_one_compressed_record_of_the_log(self):
        self.node.stop()
        self.begin("lz4")
        self.put(["k00"])
        self.assertIn(" compressed=", e2e.coracle("debug", "log", self.segment("value-k00")).stdout)
        self.test_one_record_of_the_log()

    def test_one_record_while_users_and_an_alarm_reject_changes(self):
        """The lost change must still consume a revision."""

        self.put(["doomed", "counter"])
        self.enable_authentication()
        self.post("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})
        self.assertEqual(self.node.request("DELETE", "/v1/data/doomed").status, 200)
        self.post("/v3/maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"})
        for _ in range(3):  # increments of a client that compares and swaps
            revision = self.post("/v3/kv/range", {"key": text("counter")})["kvs"][0]["mod_revision"]
            compare = {"key": text("counter"), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
            put = {"requestPut": {"key": text("counter"), "value": text(revision)}}
            self.assertTrue(self.post("/v3/kv/txn", {"compare": [compare], "success": [put]})["succeeded"])
        self.node.stop()
        self.corrupt(self.segment("doomed"), "doomed")
        self.assertEqual(self.salvage()["entries_lost"], 1)
        self.assertEqual(self.node.request("GET", "/v1/data/counter").json()["v"], revision)

    def test_a_segment_of_the_log(self):
        names = [f"k{i:03}" for i in range(400)]
        self.put(names)
        self.node.stop()
        self.segment("value-k399").unlink()
        report = self.salvage("--without-users")
        lost = self.lost(names)
        self.assertEqual(lost, names[-len(lost) :])
        self.assertRegex("\n".join(report["missing"]), r"^log: entries after \d+, if there were any$")

    def test_a_part_of_the_snapshot(self):
        names = [f"k{i:03}" for i in range(400)]
        self.put(names)
        snapshot = self.snapshot()
        self.put(names[:5], "newer")
        self.put(["later"])
        self.node.stop()
        self.node.start()  # this removes the files that were kept for later segments
        e2e.wait_until_writable(self.node)
        self.node.stop()
        for path in (self.node.data / "log").glob("*.seg"):
            self.assertNotIn(b"value-k100", path.read_bytes())  # the log no longer contains it
        self.corrupt(snapshot, "value-k100")
        report = self.salvage()
        lost = self.lost(names + ["later"])
        self.assertIn("k100", lost)
        self.assertLess(len(lost), 100)  # at most one chunk's keys
        first, last = names.index(lost[0]), names.index(lost[-1])
        self.assertEqual(lost, names[first : last + 1])
        self.assertEqual(report["missing"], [f'snapshot: keys after "{names[first - 1]}" and before "{names[last + 1]}"'])
        self.assertTrue(self.node.request("GET", "/v1/data/k004").json()["v"].startswith("newer"), "the log was applied")

    def test_the_times_of_a_corrupt_snapshot_are_unknown_rather_than_wrong(self):
        self.put([f"k{i:03}" for i in range(400)])
        snapshot = self.snapshot()
        self.assertIn("time", self.node.request("GET", "/v1/history?key=k000").json()["changes"][0])
        self.node.stop()
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.node.stop()
        self.corrupt(snapshot, "value-k200")
        self.salvage("--keep-revisions")
        self.assertNotIn("time", self.node.request("GET", "/v1/history?key=k000").json()["changes"][0])

    def test_the_leases_of_the_snapshot(self):
        """The key stays, without its lease. Otherwise a later lease with the same id could delete it."""
        lease = str(int.from_bytes(b"lease-id", "little"))
        put = {"key": text("leased"), "value": text("value"), "lease": lease}
        for path, body in ("/v3/lease/grant", {"ID": lease, "TTL": "1000"}), ("/v3/kv/put", put):
            self.assertEqual(self.node.request("POST", path, body).status, 200)
        self.put([f"k{i:03}" for i in range(400)])  # the log no longer contains the lease
        snapshot = self.snapshot()
        self.node.stop()
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.node.stop()
        self.corrupt(snapshot, "lease-id", first=True)
        self.assertEqual(self.salvage("--without-users")["missing"], ['snapshot: leases, or keys before "k000"', NO_USERS])
        found = self.node.request("POST", "/v3/kv/range", {"key": text("leased")}).json()["kvs"][0]
        self.assertEqual(found["value"], text("value"))
        self.assertNotIn("lease", found)

    def test_some_users_of_the_snapshot(self):
        """The keys stay, but they are restored without authentication only on request."""
        self.post("/v3/auth/role/add", {"name": "reader"})
        for name in "one", "two", "three":  # they take several chunks
            self.post("/v3/auth/role/grant", {"name": "reader", "perm": {"key": text(f"{name}-" + 200_000 * "k")}})
        self.enable_authentication()
        names = [f"k{i:03}" for i in range(400)]
        self.put(names)  # the log no longer contains the users
        snapshot = self.snapshot()
        self.node.stop()
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.node.stop()
        self.corrupt(snapshot, "two-kkk")
        self.node.user = None
        self.assertEqual(self.salvage("--without-users")["missing"], ['snapshot: leases, or keys before "k000"', NO_USERS])
        self.assertEqual(self.lost(names), [])

    def test_nothing_is_left(self):
        self.node.stop()
        result = e2e.coracle("backup", self.node.data.parent / "saved.snap", "--allow-corrupt", f"--data-dir={self.node.data_dir}-of-nobody")
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stderr, "neither a snapshot in .* nor a log in .* can be read")
        self.assertFalse((self.node.data.parent / "saved.snap").exists())


class MemberTest(e2e.TestCase):
    """A move and a backup take the files of the member with the newest log, and must not take a loss for the end of that log."""

    def start(self, settings=None):
        self.nodes = self.cluster(3, {"compression": "off", **(settings or {})}).start()
        self.nodes.wait_until_writable()
        self.saved = self.directory() / "saved.snap"
        return self.nodes.wait_for_leader(), *self.nodes.followers()

    def put(self, node, prefix, count, size=10):
        with node.client() as client:
            for i in range(count):
                self.assertEqual(client.put(f"{prefix}{i}", "v" * size).status, 200)

    def wait_until_logged(self, node, text):
        """Returns the segment that contains `text`. Two other members can commit an entry before this one has written it, even if it leads."""
        return e2e.wait_until(lambda: [path for path in node.data.glob("log/*.seg") if text in path.read_bytes()], f"its log has {text}")[0]

    def backup(self, node, *flags):
        return e2e.coracle("backup", self.saved, f"--data-dir={node.data_dir}", *flags)

    def saved_keys(self):
        keys = e2e.coracle("get", "", "--prefix", "--keys-only", f"--archive={self.saved}").stdout.split()
        return [key for key in keys if key.startswith(("key", "own", "foreign"))]

    def assert_intact(self, node):
        for done in e2e.coracle("debug", "log", node.data_dir), self.backup(node):
            self.assertEqual(done.returncode, 0, done)

    def assert_reports_loss(self, node, loss):
        self.assertEqual(self.backup(node).returncode, 1)
        self.assertRegex(self.backup(node, "--allow-corrupt").stdout, f"missing:\n(.*\n)*{loss}")

    def test_a_member_that_has_started_since_it_lost_its_log(self):
        leader, member, other = self.start()
        self.assertEqual(member.request("POST", "/v1/snapshot").status, 200)
        self.put(leader, "key", 5)
        self.nodes.wait_until_equal()
        for node in leader, member, other:
            node.kill()
        shutil.rmtree(member.data / "log")
        member.start()
        e2e.wait_until(lambda: "WAL recovery finished" in member.log().partition("WAL recovery finished")[2], "the member has started")
        member.stop()
        self.assertIn("its end is unknown", e2e.coracle("debug", "log", member.data_dir).stderr)
        self.assert_reports_loss(member, "log: entries that this member had lost")

        for node in leader, member, other:
            node.start()
        e2e.wait_until(lambda: "repaired corruption" in member.log(), "the member has caught up")
        member.stop()
        self.assert_intact(member)

    def depose_leader(self, doomed_count):
        """The leader dies with uncommitted entries, and gets fewer acknowledged ones instead. Returns it, and its successor."""
        deposed, *others = self.start()
        self.nodes.wait_until_equal()
        for node in others:
            node.pause()
        for i in range(doomed_count):
            with contextlib.suppress(e2e.Unavailable), deposed.client(0.05) as client:
                client.put(f"doomed{i}", "v")
        for node in deposed, *others:
            node.kill()
        for node in others:
            node.start()
        leader = self.nodes.wait_for_leader(others)
        self.put(leader, "acknowledged", 2)
        deposed.start()
        self.nodes.wait_until_equal()
        return deposed, leader

    def test_a_snapshot_covers_the_entries_that_replaced_a_deposed_leaders(self):
        deposed, leader = self.depose_leader(15)
        self.assertEqual(deposed.request("POST", "/v1/snapshot").status, 200)
        for node in self.nodes.nodes:
            node.kill()
        self.assertEqual(*(e2e.coracle("debug", "log", node.data_dir).stdout for node in (deposed, leader)))
        for flags in [], ["--allow-corrupt"]:
            self.assertEqual(self.backup(deposed, *flags).returncode, 0)
            keys = e2e.coracle("get", "", "--prefix", "--keys-only", f"--archive={self.saved}").stdout
            self.assertIn("acknowledged1", keys)
            self.assertNotIn("doomed", keys)
            (deposed.data / "log/metadata").unlink(missing_ok=True)  # so that the next backup has to salvage the log

    def test_the_end_of_a_log_is_unknown_without_its_snapshot_or_on_a_copy(self):
        leader, copied, other = self.start({"log-tail-bytes": 0})
        self.put(leader, "key", 30, 120_000)
        self.nodes.wait_until_equal()  # or the leader keeps its log for a member that lags
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        self.put(leader, "later", 1)
        leader.stop()
        leader.start()  # this removes the segments that the snapshot covers
        e2e.wait_until_writable(leader)
        for node in leader, copied, other:
            node.kill()
        shutil.rmtree(leader.data / "snapshot")
        shutil.copytree(copied.data.rename(copied.directory / "old"), copied.data)
        copied.start()
        e2e.wait_until(lambda: "copied while the member was running" in copied.log(), "the member has noticed the copy")
        e2e.wait_until(lambda: copied.log().count("WAL recovery finished") == 2, "the member has started")
        copied.stop()
        for node in leader, copied:
            self.assertIn("its end is unknown", e2e.coracle("debug", "log", node.data_dir).stderr)
        self.assertEqual(self.backup(copied).returncode, 0)

    def test_a_snapshot_that_is_newer_than_the_log_is_missing(self):
        leader, behind, _ = self.start()
        self.put(leader, "early", 3)
        self.nodes.wait_until_equal()
        behind.stop()
        old_log = shutil.copytree(behind.data / "log", behind.directory / "old-log")
        behind.start()
        self.put(leader, "later", 3)
        self.nodes.wait_until_equal()
        self.assertEqual(behind.request("POST", "/v1/snapshot").status, 200)
        behind.stop()

        # Such files are left by a crash right after the member has received a snapshot from the leader.
        shutil.rmtree(behind.data / "log")
        old_log.rename(behind.data / "log")
        self.assert_intact(behind)
        for path in (behind.data / "snapshot").iterdir():
            if path.name != "metadata":
                path.unlink()
        self.assertIn("its end is unknown", e2e.coracle("debug", "log", behind.data_dir).stderr)
        self.assertNotEqual(self.backup(behind).returncode, 0)

        (behind.data / "snapshot/metadata").write_bytes(b"x" * 16384)
        self.assert_reports_loss(behind, "log: entries after")

    def test_a_start_without_an_identity_leaves_the_log_readable(self):
        leader, member, _ = self.start()
        self.assertEqual(member.request("POST", "/v1/snapshot").status, 200)
        self.put(leader, "late", 5)
        self.wait_until_logged(member, b"late4")
        for node in self.nodes.nodes:
            node.kill()
        for name in "state", "log/metadata":
            (member.data / name).unlink()
        member.start()
        e2e.wait_until((member.data / "state").exists, "it has saved a new state")
        member.kill()

        self.assert_reports_loss(member, "log: entries after")
        self.assertIn("late3", e2e.coracle("get", "", "--prefix", "--keys-only", f"--archive={self.saved}").stdout)

    def test_an_unfinished_first_snapshot_is_no_loss(self):
        leader, behind, _ = self.start()
        self.put(leader, "early", 3)
        self.wait_until_logged(behind, b"early2")
        behind.kill()
        self.put(leader, "later", 30, 120_000)
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        (snapshot,) = leader.data.glob("snapshot/*.snap")
        (behind.data / "snapshot" / snapshot.name).write_bytes(snapshot.read_bytes()[: 1 << 20])
        self.assert_intact(behind)
        self.assertIn("early2", e2e.coracle("get", "", "--prefix", "--keys-only", f"--archive={self.saved}").stdout)

    def test_only_the_snapshot_that_the_node_would_load_is_saved(self):
        other, *_ = self.start()
        self.put(other, "foreign", 30)
        self.assertEqual(other.request("POST", "/v1/snapshot").status, 200)
        member, *_ = self.start()
        self.put(member, "own", 3)
        self.assertEqual(member.request("POST", "/v1/snapshot").status, 200)
        member.kill()
        for name in "snapshot-0000000000000001.snap.damaged-1", "snapshot-0000000000000002.snap":
            shutil.copy(*other.data.glob("snapshot/*.snap"), member.data / "snapshot" / name)
        self.assert_intact(member)
        self.assertEqual(self.saved_keys(), ["own0", "own1", "own2"])

        # Without the metadata, the node tries the newest file, and doesn't start.
        (member.data / "snapshot/metadata").unlink()
        self.assertIn("0002.snap", e2e.coracle("debug", "log", member.data_dir).stderr)
        self.assert_reports_loss(member, "log: entries after .*0002.snap")
        self.assertEqual(self.saved_keys(), ["own0", "own1", "own2"])
        member.start()
        self.assertEqual(member.wait(), 1)

    def stopped_member(self):
        leader, member, _ = self.start()
        self.put(leader, "key", 2)
        self.wait_until_logged(member, b"key1")
        for node in self.nodes.nodes:
            node.kill()
        return member

    def test_a_member_without_its_raft_state_cannot_remember_a_loss(self):
        member = self.stopped_member()
        (member.data / "state").write_bytes(b"x" * 16384)
        self.assertIn("its end is unknown", e2e.coracle("debug", "log", member.data_dir).stderr)
        self.assert_reports_loss(member, "log: entries that this member had lost, if any")
        self.assertEqual(self.saved_keys(), ["key0", "key1"])

    def test_files_without_an_identity_are_not_taken_for_a_single_member(self):
        member = self.stopped_member()
        for name in "state", "log/metadata":
            (member.data / name).unlink()
        self.assertIn("possibly uncommitted", self.backup(member, "--allow-corrupt").stdout)

    def test_a_live_copy_is_noticed_before_its_first_start(self):
        member = self.stopped_member()
        self.assert_intact(member)
        shutil.copytree(member.data.rename(member.directory / "old"), member.data)
        self.assertIn("its end is unknown", e2e.coracle("debug", "log", member.data_dir).stderr)
        self.assertIn("from a copy of a running or crashed node", self.backup(member).stdout)
        self.assertEqual(self.saved_keys(), ["key0", "key1"])

    def test_a_copy_that_lacks_the_newest_segment_is_a_loss(self):
        member, *_ = self.start()
        with member.client() as client:
            for number in range(4):
                self.assertEqual(client.put(f"key{number}", e2e.incompressible(500_000)).status, 200)
        self.put(member, "newest", 1)
        segment = self.wait_until_logged(member, b"newest0")
        member.kill()
        shutil.copytree(member.data.rename(member.directory / "old"), member.data)
        self.assertEqual(self.backup(member).returncode, 0)
        for file in member.data.glob("log/*.seg"):
            if file >= segment:
                file.unlink()
        self.assertTrue(any(member.data.glob("log/*.seg")))
        self.assert_reports_loss(member, "log: ")

    def test_a_snapshot_that_the_node_has_quarantined_is_read(self):
        leader, *_ = self.start({"log-tail-bytes": 0})
        self.put(leader, "key", 30, 120_000)
        self.nodes.wait_until_equal()
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        leader.stop()
        leader.start()  # this removes the segments that the snapshot covers
        e2e.wait_until_writable(leader)
        for node in self.nodes.nodes:
            node.kill()
        (snapshot,) = leader.data.glob("snapshot/*.snap")
        with open(snapshot, "r+b") as file:
            file.seek(2_000_000)
            file.write(b"x" * 4)
        leader.start()
        e2e.wait_until(lambda: "the snapshot is corrupt; recovering" in leader.log(), "the member has started")
        leader.kill()
        self.assertFalse(snapshot.exists())
        self.assert_reports_loss(leader, "snapshot: keys after")
        self.assertIn("key0", self.saved_keys())

    def test_an_interrupted_fork_is_not_moved_and_its_backup_jumps(self):
        member = self.stopped_member()
        old_log = shutil.copytree(member.data / "log", member.directory / "old-log")
        member.flags.append("--force-new-cluster")
        member.start()
        e2e.wait_until_writable(member)
        member.kill()
        shutil.rmtree(member.data / "log")
        old_log.rename(member.data / "log")  # as if the fork's entry hadn't been written

        self.assertIn("in the middle of a fork", e2e.coracle("debug", "log", member.data_dir).stderr)
        self.assertIn("revisions haven't jumped ahead yet", self.backup(member, "--format=etcd").stderr)
        self.assertEqual(self.backup(member).returncode, 0)
        restored = self.cluster(1).nodes[0]
        self.assertEqual(e2e.coracle("restore", self.saved, "--keep-revisions", *restored.command()[2:]).returncode, 0)
        restored.start()
        e2e.wait_until_writable(restored)
        self.assertGreater(int(restored.request("POST", "/v3/kv/range", {"key": text("key1")}).json()["header"]["revision"]), 10**9)

        member.start()
        e2e.wait_until_writable(member)
        member.stop()
        self.assert_intact(member)
        self.assertGreater(json.loads(self.backup(member, "--format=etcd", "--json").stdout)["revision"], 10**9)

    def test_later_writes_that_fail_without_a_lost_entry_are_reported(self):
        member, *_ = self.start()
        lease = int.from_bytes(b"lease-id", "little")
        self.assertEqual(member.request("POST", "/v3/lease/grant", {"ID": lease, "TTL": 1000}).status, 200)
        segment = self.wait_until_logged(member, b"lease-id")
        for _ in range(5):
            self.assertEqual(member.request("POST", "/v3/kv/put", {"key": "a2V5", "lease": lease}).status, 200)
        self.put(member, "last", 1)
        self.wait_until_logged(member, b"last0")
        member.kill()
        segment.write_bytes(segment.read_bytes().replace(b"lease-id", b"xxxxxxxx", 1))
        self.assert_reports_loss(member, r"log: later changes .* aren't saved: 5 \(the first is entry \d+: lease not found\)")

    def test_no_loss_in_the_log_silently_leaves_authentication_off(self):
        member, *_ = self.start()
        self.put(member, "key", 1)
        for path, body in ("user/add", {"name": "root", "password": "secret"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {}):
            self.assertEqual(member.request("POST", f"/v3/auth/{path}", body).status, 200)
        segment = self.wait_until_logged(member, b"$2")  # the password's hash
        e2e.run(e2e.BINARY, "put", "later", "value", "--user=root:secret", f"--endpoints={member.endpoint()}")
        self.wait_until_logged(member, b"later")
        member.kill()

        intact = segment.read_bytes()
        for content in intact.replace(b"root", b"xxxx", 1), intact[: intact.index(b"root")]:
            segment.write_bytes(content)
            self.assert_reports_loss(member, "log: ")
            done = e2e.coracle("restore", self.saved, "--id=one", f"--data-dir={self.directory()}")
            self.assertRegex(done.stderr, "--root-password-file.*--without-users")

    def test_a_corrupt_header_of_the_snapshot_costs_the_history(self):
        leader, *_ = self.start({"log-tail-bytes": 0})
        self.put(leader, "key", 30, 120_000)
        self.nodes.wait_until_equal()
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        leader.stop()
        leader.start()  # this removes the segments that the snapshot covers
        e2e.wait_until_writable(leader)
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        e2e.wait_until(lambda: len(list(leader.data.glob("snapshot/*.snap"))) == 1, "the previous snapshot is deleted")
        leader.kill()
        (snapshot,) = leader.data.glob("snapshot/*.snap")
        with open(snapshot, "r+b") as file:
            file.seek(40)
            file.write(b"x" * 4)
        self.assert_reports_loss(leader, "snapshot: the older versions of keys")

    def test_a_restored_member_is_not_converted_before_its_revisions_have_jumped(self):
        leader, *_ = self.start()
        self.put(leader, "key", 3)
        self.assertEqual(e2e.coracle("backup", self.saved, f"--endpoints={leader.endpoint()}").returncode, 0)
        leader.kill()
        leader.wipe()
        self.assertEqual(e2e.coracle("restore", self.saved, *leader.command()[2:]).returncode, 0)
        self.saved.write_text("an older backup")
        done = self.backup(leader, "--format=etcd")
        self.assertEqual([path.read_text() for path in self.saved.parent.iterdir()], ["an older backup"])
        self.assertEqual(done.returncode, 1, done)
        self.assertIn("revisions haven't jumped ahead yet", done.stderr)

    def test_the_batch_that_replaced_a_deposed_leaders_entries_is_corrupt(self):
        deposed, leader = self.depose_leader(6)
        self.put(leader, "later", 6)
        self.nodes.wait_until_equal()
        deposed.stop()
        self.assert_intact(deposed)

        segment = min(deposed.data.glob("log/*.seg"))
        before = e2e.coracle("debug", "log", segment, "--entries").stdout.partition("acknowledged0")[0]
        with open(segment, "r+b") as file:
            file.seek(int(re.findall(r"^batch .*offset=(\d+)", before, re.MULTILINE)[-1]) + 100)
            file.write(b"\xff")
        self.assert_reports_loss(deposed, r"log: entr(y|ies) ")

    def test_a_file_that_was_quarantined_long_ago_is_no_loss(self):
        leader, member, _ = self.start({"log-segment-bytes": 4 << 20, "snapshot-log-bytes": 8 << 20, "log-tail-bytes": 0})
        self.put(leader, "old", 40, 120_000)
        self.nodes.wait_until_equal()
        member.stop()
        with open(sorted(member.data.glob("log/*.seg"))[1], "r+b") as file:
            file.seek(100_000)
            file.write(b"x" * 100)
        member.start()
        e2e.wait_until(lambda: "repaired corruption" in member.log(), "the member is repaired")
        self.put(leader, "new", 200, 120_000)
        self.nodes.wait_until_equal()
        self.assertEqual(member.request("POST", "/v1/snapshot").status, 200)
        member.stop()
        member.start()  # this removes the files that were kept for later segments
        e2e.wait_until_writable(member)
        member.stop()

        quarantined, oldest = (int(min(member.data.glob(f"log/{name}")).name[4:20], 16) for name in ("*.damaged-*", "*.seg"))
        self.assertGreater(oldest, quarantined + 1)
        self.assert_intact(member)

    def test_a_deleted_segment_is_a_loss_until_it_is_repaired(self):
        leader, member, _ = self.start({"log-segment-bytes": 4 << 20})
        for position in -1, -2:
            self.put(leader, f"key{position}-", 60, 120_000)
            self.put(leader, f"last{position}-", 1)
            self.nodes.wait_until_equal()
            member.stop()
            [path for path in sorted(member.data.glob("log/*.seg")) if b"key" in path.read_bytes()][position].unlink()
            self.assert_reports_loss(member, "log: (entries|segment) ")

            repair_count = member.log().count("repaired corruption")
            member.start()
            e2e.wait_until(lambda count=repair_count: member.log().count("repaired corruption") > count, "the member is repaired")
            member.stop()
            self.assert_intact(member)
            member.start()

    def test_the_log_of_a_fork_can_be_told_from_the_old_ones(self):
        survivor, old, _ = self.start()
        self.nodes.wait_until_equal()
        for node in self.nodes.nodes:
            node.kill()
        survivor.flags.append("--force-new-cluster")
        survivor.start()
        e2e.wait_until_writable(survivor)
        survivor.stop()
        self.assertRegex(e2e.coracle("debug", "log", survivor.data_dir).stdout, r"^last_entry cluster_id=\w+ fork_id=\d+ term=")
        self.assertRegex(e2e.coracle("debug", "log", old.data_dir).stdout, r"^last_entry cluster_id=\w+ term=")


if __name__ == "__main__":
    e2e.main()
