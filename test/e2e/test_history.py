"""Tests the times of changes, `coracle history`, reads by time, and `coracle undo`."""

# suite: ci
# needs: python3-jsonschema python3-yaml libfaketime

import datetime
import glob
import json
import os
import pty
import re
import subprocess
import threading
import time
import unittest

from support import cluster as e2e
from support import openapi
from support.archiver import Archiver


def setUpModule():
    openapi.check_responses()


def rfc_3339(second):
    return datetime.datetime.fromtimestamp(second, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


def next_second():
    """Waits until 0.2 s into a new second, and returns that second. Everything before the call has an earlier timestamp."""
    second = int(time.time() + 0.2) + 1
    time.sleep(second + 0.2 - time.time())
    return second


class HistoryCase(e2e.TestCase):
    def begin(self, size=1, **settings):
        self.all = self.cluster(size, settings).start()
        self.node = self.all.wait_for_leader()
        self.flags = []

    def run_command(self, *words, code=0, **named):
        done = e2e.coracle(*words, f"--endpoints={self.all.endpoints()}", *self.flags, **named)
        self.assertEqual(done.returncode, code, done)
        return done

    def out(self, *words, **named):
        return self.run_command(*words, **named).stdout

    def changes(self, *words):
        return [json.loads(line) for line in self.out("history", *words, "--json").splitlines()]

    def contents(self, prefix):
        return {item["k"]: item["v"] for item in map(json.loads, self.out("get", prefix, "--prefix", "--json").splitlines())}

    def fill(self, prefix, count, keys_per_txn=20):
        with self.node.client() as client:
            for first in range(0, count, keys_per_txn):
                puts = [{"op": "put", "k": f"{prefix}{i:06}", "v": str(i)} for i in range(first, min(first + keys_per_txn, count))]
                self.assertEqual(client.request("POST", "/v1/txn", {"then": puts}).status, 200)


class HistoryTest(HistoryCase):
    def test_times_stay_through_a_new_leader_snapshots_and_restarts(self):
        self.begin(3)
        first = next_second()
        self.out("put", "color", "blue")
        second = next_second()
        self.node.kill()
        self.all.wait_until_writable()
        self.out("put", "color", "green")
        self.node.start()
        third = next_second()
        self.out("del", "color")
        changes = self.changes("color")
        self.assertEqual([(c["op"], c.get("size")) for c in changes], [("delete", None), ("change", 5), ("create", 4)])
        for change, low, high in zip(changes, [third, second, first], [int(time.time()) + 1, third, second]):
            self.assertTrue(rfc_3339(low) <= change["time"] < rfc_3339(high), (change, low, high))
        e2e.wait_until(lambda: self.node.cluster(), "the old leader is back")
        for node in self.all.nodes[:2]:  # the third one reads the times from its log
            e2e.wait_until(lambda: node.request("POST", "/v1/snapshot").status == 200, "a snapshot")
        for node in self.all.nodes:
            node.kill()
        self.all.start().wait_until_writable()
        for node in self.all.nodes:
            self.assertEqual(node.request("GET", "/v1/history?key=color").json()["changes"], changes)
            responses = [node.request("GET", f"/v1/data/color?at={rfc_3339(at)}") for at in (first, second, third)]
            self.assertEqual([reply.json().get("v") for reply in responses], [None, "blue", "green"])
            listed = node.request("GET", f"/v1/data?prefix=col&at={rfc_3339(second)}").json()
            self.assertEqual([item["v"] for item in listed["data"]], ["blue"])
        local = datetime.datetime.fromtimestamp(third, datetime.timezone(datetime.timedelta(hours=9))).strftime("%H:%M:%S")
        self.assertEqual(self.out("get", "color", f"--at={local}", environment={"TZ": "JST-9"}), "green\n")
        self.run_command("get", "color", "--at=-1h", code=3)

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_times_are_rejected_only_where_the_clock_was_behind(self):
        self.all, self.flags = self.cluster(1), []
        (node,), clock = self.all.nodes, self.directory() / "clock"

        def set_clock(error_s):
            clock.with_suffix(".new").write_text(f"{error_s:+}\n")
            clock.with_suffix(".new").rename(clock)

        set_clock(0)
        node.environment |= {
            "LD_PRELOAD": glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0],
            "FAKETIME_TIMESTAMP_FILE": str(clock),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
        self.all.start().wait_for_leader()
        self.out("put", "a", "first")
        early = rfc_3339(next_second())
        self.out("put", "a", "second")
        node.kill()
        set_clock(-3600)
        self.all.start().wait_for_leader()
        self.out("put", "a", "good")
        doubtful = rfc_3339(next_second())
        self.out("put", "a", "mistake")
        set_clock(0)
        e2e.wait_until(lambda: self.out("put", "b", "1") is not None and "time" in self.changes("b")[0], "a change has a time")
        late = rfc_3339(next_second())
        self.out("put", "a", "last")

        for restart in (True, False):
            for words in (["get", "a", f"--at={doubtful}"], ["undo", "a", f"--to={doubtful}", "--yes"]):
                self.assertRegex(self.run_command(*words, code=1).stderr, "ambiguous.* any revision from [34] to .*--rev=N")
            self.assertEqual(["time" in change for change in self.changes("a")], [True, False, False, True, True])
            self.assertEqual([self.out("get", "a", f"--at={at}") for at in (early, late)], ["first\n", "mistake\n"])
            if restart:
                self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
                node.kill()
                self.all.start().wait_for_leader()
        printed = self.out("history", "a", environment={"TZ": "NPT-5:45"}).splitlines()[1].split()[1]
        self.assertEqual((printed[-6:], self.out("get", "a", f"--at={printed}")), ("+05:45", "mistake\n"))

    def test_pages_have_each_change_once_also_within_one_revision(self):
        self.begin()
        self.fill("app/", 2500)
        self.fill("other/", 300)
        self.out("del", "app/", "--prefix")
        for i in range(7):
            self.out("put", "app/000001", i)
        changes = self.changes("app/", "--prefix", "--limit=0")
        keys = [f"app/{i:06}" for i in reversed(range(2500))]
        self.assertEqual([change["k"] for change in changes], ["app/000001"] * 7 + keys + keys)
        versions, path = [], "/v1/history?key=app/000001&limit=2"
        while path:
            page = self.node.request("GET", path).json()
            versions, path = versions + page["changes"], page.get("next")
        self.assertEqual(versions, [change for change in changes if change["k"] == "app/000001"])
        done = self.run_command("history", "app/", "--prefix", "--limit=3")
        self.assertRegex(done.stdout, r"^ REVISION +TIME .*KEY\n( +\d+  [\d-]{10}T[\d:]{8}[+-]\d\d:\d\d  change +1 .*app/000001\n){3}$")
        self.assertIn("There are older changes", done.stderr)

    def test_the_end_of_the_history_is_named(self):
        self.begin()
        before = next_second()
        self.out("put", "a", "1")
        self.out("put", "a", "2")
        after = next_second()
        self.out("put", "a", "3")
        self.out("compact", 3)
        self.assertEqual([change["revision"] for change in self.changes("a")], [4, 3])
        self.assertRegex(self.run_command("history", "a").stderr, "back to revision 3, with timestamps since .*--auto-compaction-retention")
        self.assertEqual(self.out("get", "a", f"--at={rfc_3339(after)}"), "2\n")
        for words in (["get", "a", f"--at={rfc_3339(before)}"], ["undo", "a", "--to=-1h"], ["undo", "a", "--rev=2"]):
            self.assertRegex(self.run_command(*words, code=1).stderr, "(?s)(reaches|how far) back.*--auto-compaction-retention")
        self.assertIn("in the future", self.run_command("get", "a", f"--at={rfc_3339(after + 3600)}", code=1).stderr)
        self.assertIn("isn't a valid time", self.run_command("get", "a", "--at=noon", code=2).stderr)
        for query in ("key=", "key=a&prefix=a", "key=a&at=14:02", "key=a&at=-1s&revision=3"):
            self.assertEqual(self.node.request("GET", f"/v1/history?{query}").status, 400, query)

    def test_keys_that_are_too_long_for_a_path(self):
        self.begin()
        key = "é" * 30000
        self.out("put", key, "old")
        second = next_second()
        self.out("put", key, "new")
        self.assertEqual(self.out("get", key, f"--at={rfc_3339(second)}"), "old\n")
        self.out("undo", key, f"--to={rfc_3339(second)}", "--yes")
        self.assertEqual(self.out("get", key), "old\n")
        self.assertIn("use a prefix of it", self.run_command("history", key, code=2).stderr)
        self.assertEqual([change["k"] for change in self.changes(key[:100], "--prefix")], [key] * 3)

    def test_times_stay_through_a_backup_of_the_files_and_a_restore_that_keeps_revisions(self):
        self.begin()
        self.out("put", "a", "1")
        self.assertEqual(self.node.request("POST", "/v1/snapshot").status, 200)
        next_second()
        self.out("put", "a", "2")
        changes = self.changes("a")
        self.node.stop()
        log = "".join(e2e.coracle("debug", "log", path, "--entries").stdout for path in self.node.data.glob("log/log-*.seg"))
        self.assertRegex(log, f"clock.*{changes[0]['time']}")
        saved = self.directory() / "saved.snap"
        e2e.coracle("backup", saved, f"--data-dir={self.node.data_dir}").check_returncode()
        self.node.wipe()
        e2e.coracle("restore", saved, "--keep-revisions", *self.node.command()[2:]).check_returncode()
        self.all.start().wait_until_writable()
        self.assertEqual(self.changes("a"), changes)

    def test_the_history_says_that_a_restore_has_discarded_the_older_versions(self):
        self.begin()
        self.out("put", "a", "1")
        self.out("put", "a", "2")
        saved = self.directory() / "saved.snap"
        self.out("backup", saved)
        self.node.stop()
        self.node.wipe()
        e2e.coracle("restore", saved, *self.node.command()[2:]).check_returncode()
        self.all.start().wait_until_writable()

        def assert_names_the_restore(*flags, code=0):
            note = self.run_command("history", "a", *flags, code=code).stderr
            self.assertRegex(note, "A restore has discarded the older versions.*--keep-revisions.*--bump-revision=0`")
            self.assertNotIn("--auto-compaction-retention", note)

        self.assertEqual(len(self.changes("a")), 1)
        assert_names_the_restore()
        assert_names_the_restore("--at=-1h", code=1)

        self.assertEqual(self.node.request("POST", "/v1/snapshot").status, 200)
        self.node.stop()
        self.all.start().wait_until_writable()
        assert_names_the_restore("--prefix")

        # After a later compaction, the restore is no longer what limits the history.
        self.out("del", "a")
        self.out("compact", str(self.changes("a")[0]["revision"]))
        self.out("put", "a", "3")
        note = self.run_command("history", "a").stderr
        self.assertEqual(("restore" in note, "--auto-compaction-retention" in note), (False, True), note)

    def test_each_key_takes_one_line(self):
        self.begin()
        for key in ("a%00b", "a%0Ab", "a%FF"):
            self.node.request("PUT", f"/v1/data/{key}", b"")
        keys = [line.split("  ")[-1] for line in self.out("history", "a", "--prefix").splitlines()[1:]]
        self.assertEqual(keys, ["Yf8= (base64)", '"a\\nb"', "YQBi (base64)"])

    def test_an_archive_and_a_snapshot_list_the_same_changes_as_the_cluster(self):
        self.begin()
        target, snapshot = self.directory() / "archive", self.directory() / "saved.snap"
        archiver = Archiver(self, target, self.all.endpoints()).wait_for_base_backups(1)
        for key in ("a%00b", "a%0Ab", "a%FF", "a", "a"):
            self.node.request("PUT", f"/v1/data/{key}", b"value")
        self.out("del", "a")
        self.out("put", "a", "leased", "--lease=" + self.out("lease", "grant", "600").strip())
        archiver.wait_until_safe()
        self.out("backup", snapshot)

        def without_times(*flags):
            times = "time", "made_after", "made_before"
            return [{name: value for name, value in change.items() if name not in times} for change in self.changes("a", "--prefix", *flags)]

        self.assertEqual(len(without_times()), 7)
        self.assertEqual(without_times(f"--archive={target}"), without_times())
        self.assertEqual(without_times(f"--archive={snapshot}"), without_times())

    def test_any_range_of_an_archive_or_a_snapshot_has_the_values_of_the_cluster(self):
        self.begin()
        target, own, etcd = (self.directory() / name for name in ("archive", "saved.snap", "saved.db"))
        for key in "a", "app.", "app/a", "app/b":
            self.out("put", key, f"{'similar ' * 200}{key}")
        archiver = Archiver(self, target, self.all.endpoints()).wait_for_base_backups(1)
        for key in "app/c", "app0", "app0/a", "b":
            self.out("put", key, f"{'similar ' * 200}{key}")
        archiver.wait_until_safe()
        self.out("backup", own)
        self.out("backup", etcd, "--format=etcd")

        for keys in ["app/b"], ["app/", "--prefix"], ["app/b", "app0"], ["app.", "app0"], ["app/", "app00"], ["app0", "--from-key"], ["", "--prefix"]:
            expected = self.out("get", *keys)
            for source in target, own, etcd:
                self.assertEqual(self.out("get", *keys, f"--archive={source}"), expected, (keys, source))

    def test_since_selects_the_same_changes_in_the_cluster_and_in_an_archive(self):
        self.begin()
        target, snapshot = self.directory() / "archive", self.directory() / "saved.snap"
        archiver = Archiver(self, target, self.all.endpoints()).wait_for_base_backups(1)
        times = []
        for keys in ("a/old", "a/both"), ("a/both", "b"), ("a/new",):
            times.append(rfc_3339(next_second()))
            for key in keys:
                self.out("put", key, "x")
            archiver.wait_until_safe()
        end = rfc_3339(next_second())

        for source in [], [f"--archive={target}"]:

            def keys(*words, source=source):
                return [change["k"] for change in self.changes(*words, *source)]

            self.assertEqual(keys("a/", "--prefix", f"--since={times[1]}"), ["a/new", "a/both"])
            self.assertEqual(keys("a/", "--prefix", f"--since={times[1]}", f"--at={times[2]}"), ["a/both"])
            self.assertEqual(keys("a/both", f"--since={times[1]}"), ["a/both"])
            self.assertEqual(keys("a/", "--prefix", "--since=1h"), keys("a/", "--prefix"))
            self.assertEqual(keys("a/", "--prefix", "--since=-1h", "--limit=1"), ["a/new"])
            self.assertNotIn("older changes", self.run_command("history", "a/", "--prefix", f"--since={times[2]}", "--limit=1", *source).stderr)
            self.run_command("history", "a/old", f"--since={times[1]}", *source, code=3)
            self.run_command("history", "a/", "--prefix", f"--since={end}", *source, code=3)

        self.out("backup", snapshot)
        for flags in ["--since=soon"], ["--since=1h", "--at=-2h"], ["--since=1h", f"--archive={snapshot}"]:
            self.run_command("history", "b", *flags, code=2)

    def test_since_lifts_the_default_limit(self):
        self.begin()
        for value in range(60):
            self.out("put", "a", value)
        counts = [len(self.out("history", "a", "--json", *flags).splitlines()) for flags in ([], ["--since=1h"], ["--since=1h", "--limit=7"])]
        self.assertEqual(counts, [50, 60, 7])

    def test_since_fails_if_changes_may_be_missing(self):
        self.begin()
        for value in range(3):
            revision = json.loads(self.out("put", "a", value, "--json"))["revision"]
        self.out("compact", revision)
        target = self.directory() / "archive"
        archiver = Archiver(self, target, self.all.endpoints()).wait_for_base_backups(1)
        self.out("put", "b", "x")
        archiver.wait_until_safe()
        for source in [], [f"--archive={target}"]:
            done = self.run_command("history", "", "--prefix", "--since=1h", "--json", *source, code=1)
            self.assertIn("changes may be missing", done.stderr)
            self.assertEqual(json.loads(done.stdout.splitlines()[0])["k"], "b")

    def test_history_needs_read_permission(self):
        self.begin()
        self.out("put", "app/a", "1")
        self.out("put", "secret", "1")
        for words in ("user add root:r", "user grant-role root root", "user add ann:a", "role add app",
                      "role grant-permission app readwrite app/ --prefix", "user grant-role ann app", "auth enable"):  # fmt: skip
            flags = f"--endpoints={self.node.endpoint()}", f"--command-timeout={e2e.WAIT_S:.0f}s"  # passwords take long
            e2e.coracle("etcdctl", *words.split(), *flags).check_returncode()
        self.assertEqual(self.node.request("GET", "/v1/history?key=app/a").status, 401)
        self.flags = ["--user=ann:a"]
        second = next_second()
        self.out("del", "app/a")
        self.assertEqual(len(self.changes("app/", "--prefix")), 2)
        for words in (["history", "secret"], ["history", "", "--prefix"], ["undo", "--all", "--rev=2", "--yes"]):
            self.assertEqual(self.run_command(*words, code=1).stdout, "")
        self.out("undo", "app/", f"--to={rfc_3339(second)}", "--yes")
        self.assertEqual(self.contents("app/"), {"app/a": "1"})


class UndoTest(HistoryCase):
    def start_undo(self, *words, endpoints=None):
        """Starts `coracle undo` on a terminal, and waits for its prompt. Returns a function that types the reply."""
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        command = [e2e.BINARY, "undo", *words, f"--endpoints={endpoints or self.all.endpoints()}"]
        process = subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        os.close(terminal)
        prompt = ""
        while not prompt.endswith("? [y/N] ") and (character := process.stderr.read(1)):
            prompt += character
        self.assertRegex(prompt, r"^Change the cluster at 127\.0\.0\.1:[\d.:,]+\? \[y/N\] $")

        def reply(text):
            os.write(keyboard, text)
            return process.communicate(timeout=e2e.WAIT_S)[0], process.returncode

        return reply

    def test_the_plan_names_what_is_lost_and_can_be_undone(self):
        self.begin()
        ended, alive = (self.out("lease", "grant", "1000").split()[0] for _ in range(2))
        for key in ("same", "changed", "deleted"):
            self.out("put", f"app/{key}", "old")
        self.out("put", "app/session", "old", f"--lease={ended}")
        self.out("put", "app/leased", "old", f"--lease={alive}")
        to = f"--to={rfc_3339(next_second())}"
        self.out("lease", "revoke", ended)
        for words in ("put app/changed new", "put app/new new", "del app/deleted", "del app/leased", "put apple new"):
            self.out(*words.split())
        present = self.contents("app")
        plan = self.out("undo", "app/", to, "--dry-run", "--include-leased")
        self.assertRegex(plan, r"overwrite app/changed .*\nrecreate  app/deleted\nrecreate  app/leased\ndelete    app/new .*\n")
        self.assertIn(f"app/session  (its lease {ended} has expired or was revoked)", plan)
        self.assertIn("2 to recreate, 1 to overwrite, 1 to delete, 1 unchanged", plan)
        self.assertIn("--yes", self.run_command("undo", "app/", to, code=2).stderr)
        self.assertEqual(self.start_undo("app/", to)(b"\n")[1], 1)
        self.assertEqual(self.contents("app"), present)

        back = self.out("undo", "app/", to, "--yes", "--include-leased").splitlines()[-1]
        self.assertEqual(self.contents("app"), {"apple": "new"} | {f"app/{k}": "old" for k in ("same", "changed", "deleted", "leased")})
        self.assertIn("app/leased", self.out("lease", "ttl", alive, "--keys"))
        self.assertRegex(back, r"^To revert this undo: coracle undo --rev=12 --endpoints=\S+ --include-leased app/$")
        self.out("undo", "--rev=12", "--include-leased", "app/", "--yes")
        self.assertEqual(self.contents("app"), present)

        report = json.loads(self.out("undo", "app/", to, "--only-deleted", "--drop-leases", "--include-leased", "--yes", "--json"))
        self.assertEqual([(key["k"], key["action"]) for key in report["keys"]], [(f"app/{k}", "recreate") for k in ("deleted", "leased", "session")])
        self.assertEqual(self.contents("app"), present | {f"app/{k}": "old" for k in ("deleted", "leased", "session")})

    def test_locks_are_neither_revived_nor_taken_away(self):
        self.begin()
        alive, ended, holder = (self.out("lease", "grant", "1000").split()[0] for _ in range(3))

        def lock(name, lease):
            key = f"{name}/{int(lease, 16):x}"  # as etcd's locks and elections name it
            self.out("put", key, "", f"--lease={lease}")
            return key

        released, expired = lock("app/a", alive), lock("app/b", ended)
        self.out("put", "app/leader", "old", f"--lease={ended}")
        self.out("put", "app/color", "blue")
        then = f"--rev={self.changes('app/color')[0]['revision']}"
        self.out("del", "app/", "--prefix")
        self.out("lease", "revoke", ended)
        held = lock("app/a", holder)
        self.out("put", "app/leader", "new", f"--lease={holder}")

        plan = self.out("undo", "app/", then, "--drop-leases", "--yes")
        for key, state in ((released, "was released"), (expired, "was released"), (held, "is held"), ("app/leader", "is held")):
            self.assertRegex(plan, f"leave +{key} .*{state}")
        self.assertRegex(plan, "(?s)Skipped keys with a lease: 4.*--include-leased.*Done: 1 recreated, .* 4 skipped")
        self.assertEqual(self.contents("app/"), {"app/color": "blue", "app/leader": "new", held: ""})
        self.out("undo", "app/", then, "--include-leased", "--yes")
        self.assertEqual(self.contents("app/"), {"app/color": "blue", "app/leader": "new", released: ""})

    def test_what_happens_after_the_plan_is_kept_and_named(self):
        self.begin(**{"max-txn-ops": 20})
        lease = self.out("lease", "grant", "1000").split()[0]
        self.fill("app/", 300)
        self.out("put", "app/000200", "leased", f"--lease={lease}")
        before = self.contents("app/")
        self.out("del", "app/", "--prefix")
        reply = self.start_undo("app/", "--include-leased", f"--rev={self.changes('app/000200')[1]['revision']}")
        self.out("put", "app/000100", "newer")
        self.out("put", "app/000101", "101")  # the same as the plan wants
        self.out("lease", "revoke", lease)
        out, code = reply(b"y\n")
        self.assertEqual(code, 1)
        self.assertRegex(out, r"leave +app/000100 .*modified by another client.*\nleave +app/000200 .*revoked.\nDone: 298 recreated, .* 2 skipped")
        del before["app/000200"]
        self.assertEqual(self.contents("app/"), before | {"app/000100": "newer"})

    def assert_changes_nothing(self, reason, *words):
        before = self.node.cluster()["revision"]
        self.assertRegex(self.run_command("undo", *words, "--yes", code=1).stderr, f"nothing was changed: .*{reason}")
        self.assertEqual(self.node.cluster()["revision"], before)

    def test_it_does_not_fail_over_to_another_cluster(self):
        self.begin()
        (other,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(other)
        self.out("put", "app/secret", "of the first cluster")
        then = f"--rev={self.node.cluster()['revision']}"
        self.out("del", "app/secret")

        reply = self.start_undo("app/", then, endpoints=f"{self.node.endpoint()},{other.endpoint()}")
        self.node.stop()
        self.assertEqual(reply(b"y\n")[1], 1)
        self.assertEqual(other.request("GET", "/v1/data/app/secret").status, 404)

    def test_it_suggests_no_command_for_endpoints_of_two_clusters(self):
        self.begin()
        (other,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(other)
        self.out("put", "app/a", "1")
        then = f"--rev={self.node.cluster()['revision']}"
        self.out("del", "app/a")
        transactions = []

        def fail_after_the_rehearsal(client, server, data):
            transactions.append(data)
            if len(transactions) > 1:
                raise ConnectionError
            return True

        failing = e2e.Interceptor(self.node, "KV/Txn", fail_after_the_rehearsal)
        undo = e2e.coracle("undo", "app/", then, "--yes", f"--endpoints={failing.endpoint},{other.endpoint()}")
        self.assertIn("belongs to another cluster, which may now have some of the keys", undo.stderr)
        self.assertIn("So far: 0 recreated", undo.stdout)
        self.assertNotIn("--rev=", undo.stdout)

    def test_with_json_a_failure_prints_only_the_error(self):
        self.begin()
        self.fill("app/a", 3)
        then = f"--rev={self.node.cluster()['revision']}"
        self.out("del", "app/", "--prefix")
        self.out("quota", "set", "app/", "--keys=1")
        self.assertEqual(json.loads(self.out("undo", "app/", then, "--yes", "--json", code=1))["error"]["code"], "prefix_quota_exceeded")

    def test_it_fits_a_full_quota_or_does_not_begin(self):
        self.begin()
        self.fill("app/a", 300)
        before, then = self.contents("app/"), f"--rev={self.node.cluster()['revision']}"
        self.out("del", "app/", "--prefix")
        self.fill("app/z", 300)
        for pattern, limit, reason in (("*/", "--keys=299", "299 keys"), ("app/", "--bytes=4000", "4000 bytes")):
            self.out("quota", "set", pattern, limit)
            self.assert_changes_nothing(f'"app/" would exceed its quota of {reason}', "app", then)

        # In the order of the keys, the first transaction would exceed both limits.
        self.out("quota", "set", "app/", "--keys=300", f"--bytes={sum(len(key + value) for key, value in before.items())}")
        self.assert_changes_nothing("300 keys", "app/a", then)
        self.assertIn("300 keys", self.run_command("undo", "app/a", then, "--dry-run", code=1).stderr)
        report = json.loads(self.out("undo", "app/", then, "--yes", "--json"))
        self.assertEqual([key["action"] for key in report["keys"]], ["recreate"] * 300 + ["delete"] * 300)
        self.assertEqual(self.contents("app/"), before)

    def test_it_does_not_begin_without_space_in_the_cluster(self):
        self.begin(**{"quota-backend-bytes": 4 << 20})
        self.node.request("PUT", "/v1/data/app/a", b"x" * 1_000_000)
        then = f"--rev={self.node.cluster()['revision']}"
        target = self.directory() / "archive"
        Archiver(self, target, self.node.endpoint()).wait_for_base_backups(1).wait_until_safe().stop()
        self.out("del", "app/a")
        self.fill("app/z", 300)
        for number in range(7):
            self.node.request("PUT", f"/v1/data/other/{number}", b"x" * 460_000)
        self.assert_changes_nothing("capacity", "app/", then, f"--archive={target}")

    def test_it_warns_if_it_may_push_its_own_target_out_of_the_history(self):
        self.begin(**{"quota-backend-bytes": 4 << 20})
        for count, warns in ((2, False), (3, True)):
            for number in range(count):
                self.node.request("PUT", f"/v1/data/app/{count}/{number}", b"x" * 400_000)
            then = self.node.cluster()["revision"]
            self.out("del", f"app/{count}/", "--prefix")
            said = self.run_command("undo", f"app/{count}/", f"--rev={then}", "--dry-run").stderr
            self.assertEqual(f"may cause revision {then} to be compacted" in said, warns)

    def test_it_names_the_ways_out_before_the_first_change(self):
        self.begin()
        self.fill("app/", 300)
        then = self.node.cluster()["revision"]
        self.out("del", "app/", "--prefix")
        said = self.out("undo", "app/", f"--rev={then}", "--yes")
        self.assertRegex(said, f"interruption, .* --rev={then} .*\nTo revert this undo: coracle undo --rev={then + 1} --endpoints=[^ ]+ app/\nDone: 300")

    def test_it_does_not_begin_without_permissions_or_under_an_alarm(self):
        self.begin(**{"bcrypt-cost": 4})
        self.fill("app/b/", 200)
        then = f"--rev={self.node.cluster()['revision']}"
        self.out("del", "app/", "--prefix")
        self.fill("app/a/", 200)
        for action in ("ACTIVATE", "DEACTIVATE"):
            self.node.request("POST", "/v3/maintenance/alarm", {"action": action, "memberID": 1, "alarm": "NOSPACE"})
            if action == "ACTIVATE":
                self.assert_changes_nothing("storage quota", "app/", then)

        self.out("quota", "set", "app/", "--keys=199")
        setup = "user add root:r, user grant-role root root, user add ann:a, role add app, user grant-role ann app, auth enable"
        for words in (*setup.split(", "), "role grant-permission app read app/ --prefix", "role grant-permission app write app/a/ --prefix"):
            self.out("etcdctl", *words.split(), "--user=root:r")
        self.node.user, self.flags = "root:r", ["--user=ann:a"]
        self.assert_changes_nothing("199 keys", "app/", then)
        self.node.request("DELETE", "/v1/quotas?prefix=app/")
        self.assert_changes_nothing("permission", "app/", then)
        self.out("undo", "app/a/", then, "--yes")

    def test_it_says_how_to_finish_before_it_is_killed(self):
        self.begin()
        self.fill("app/", 300)
        before, to = self.contents("app/"), f"--to={rfc_3339(next_second())}"
        self.out("del", "app/", "--prefix")

        def kill_halfway(*_):
            if self.node.request("GET", "/v1/data/app/000000").status != 200:
                return True
            process.kill()
            return False

        proxy = e2e.Interceptor(self.node, "KV/Txn", kill_halfway)
        command = [e2e.BINARY, "undo", "app/", to, "--yes", f"--endpoints={proxy.endpoint}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            (flag,) = re.findall(r"To finish .* with (--rev=\d+)", process.stdout.read())
        self.assertEqual(len(self.contents("app/")), 127)
        self.out("undo", "app/", flag, "--yes")
        self.assertEqual(self.contents("app/"), before)

    def test_one_key_is_reverted_without_those_that_begin_with_it(self):
        self.begin()
        for value in "old", "new":
            then = self.node.cluster()["revision"]
            for key in "app/a", "app/a2":
                self.out("put", key, value)
        back = self.out("undo", "app/a", "--exact", f"--rev={then}", "--yes").splitlines()[-1]
        self.assertEqual(self.contents("app/"), {"app/a": "old", "app/a2": "new"})
        self.assertRegex(back, "--exact app/a$")
        self.assertIn("Either it is misspelled, or", self.run_command("undo", "app/", "--exact", f"--rev={then}", code=3).stderr)

    def test_many_keys_come_back_under_load_while_the_leader_is_killed(self):
        self.begin(3)
        self.fill("app/", 100_000, keys_per_txn=125)
        backup, copy = self.all.directory / "copy.snap", self.cluster(1).nodes[0]
        self.out("backup", backup)
        e2e.coracle("restore", backup, "--keep-revisions", *copy.command()[2:]).check_returncode()
        copy.start()
        to, written, stop = rfc_3339(next_second()), [], threading.Event()

        def write(node):
            while not stop.is_set():
                key = f"{('app/new', 'load/')[len(written) % 2]}{len(written)}"
                if node.request("PUT", f"/v1/data/{key}", b"load").status == 200:
                    written.append(key)

        def kill_leader(follower):
            e2e.wait_until(lambda: stop.is_set() or follower.request("GET", "/v1/data/app/000500").status == 200, "the undo has begun")
            leader.kill()

        leader = self.all.wait_for_leader()
        follower = next(node for node in self.all.nodes if node is not leader)
        threads = [threading.Thread(target=target, args=[follower]) for target in (write, kill_leader)]
        try:
            threads[0].start()
            self.out("del", "app/0", "--prefix")
            threads[1].start()
            self.assertIn("Done: 100000 recreated", self.out("undo", "app/", f"--to={to}", "--only-deleted", "--yes", "--timeout=30000"))
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        self.assertGreater(len(written), 0)
        self.assertLessEqual(set(written), set(self.contents("app/new") | self.contents("load/")))
        self.out("del", "app/new", "--prefix")
        self.out("del", "load/", "--prefix")
        self.assertRegex(self.out("compare", copy.endpoint(), "--values-only"), "^equal: 100000 keys")


if __name__ == "__main__":
    e2e.main()
