"""Replays the inconsistencies of etcd 3.5, and the other bugs that etcd's robustness tests list. README.md has the story of
each test."""

# suite: nightly

import collections
import concurrent.futures
import contextlib
import itertools
import json
import re

from replay import (
    PATIENT,
    Replay,
    Watch,
    call,
    drop_log,
    e2e,
    encoded,
    fill,
    get,
    lose_power,
    put,
    send,
    snapshot,
    status,
    succeed,
    wait_for_log,
    wait_until_certain,
)  # fmt: skip
from support.stress import Clients


def wait_until_given_up(node, others):
    """Waits until the others have closed their connections to the node. Otherwise the kernel would deliver their entries later."""
    for other in others:
        e2e.wait_until(
            lambda: not any(row["reachable"] for row in status(other)["members"] if row["node_id"] == node.name), "it is unreachable"
        )


def put_two(node, first, second, value):
    """Writes two keys in one revision. Returns their events."""
    revision = succeed(node, "POST", "/v1/txn", {"then": [{"op": "put", "k": key, "v": value} for key in (first, second)]})["revision"]
    return [(revision, "PUT", first), (revision, "PUT", second)]


class Crashes(Replay):
    def assert_same_history(self, nodes):
        """Compares revisions and hashes, as an operator of etcd would."""
        e2e.wait_until_equal(nodes)
        user = [f"--user={nodes[0].user}"] if nodes[0].user else []
        done = e2e.coracle("etcdctl", "endpoint", "hashkv", "-w", "json", f"--endpoints={self.members.endpoints()}", *user)
        responses = [(one["HashKV"]["header"]["revision"], one["HashKV"]["hash"]) for one in json.loads(done.stdout)]
        self.assertEqual(responses, responses[:1] * len(nodes))

    def test_killed_under_load(self):
        nodes = self.begin(3)
        with Clients(self.members, 1, value_bytes=(0, 2000, 20000)) as clients:
            for node in nodes * (2 if e2e.QUICK else 20):
                clients.wait_for_more(100)
                node.kill()
                node.start()
                e2e.wait_until_writable(node)
        clients.check_history(nodes)
        self.assert_same_history(nodes)
        for node in nodes:
            e2e.wait_until(lambda: status(node)["snapshot_index"] > 0, f"{node.name} has a snapshot")

    def test_member_with_other_data(self):
        self.begin(3, PATIENT)
        right, wrong = self.members.followers()
        put(right, "key", "the right value A")
        self.assertEqual(get(wrong, "key"), "the right value A")
        wrong.pause()
        with open(f"/proc/{wrong.process.pid}/maps") as maps, open(f"/proc/{wrong.process.pid}/mem", "r+b", 0) as memory:
            for start, end in re.findall(r"^(\w+)-(\w+) rw-p", maps.read(), re.M):
                start, end = int(start, 16), int(end, 16)
                if end - start <= 256 << 20:  # larger areas are the shadow memory of sanitizers
                    memory.seek(start)
                    for found in re.finditer(b"the right value A", memory.read(end - start)):
                        memory.seek(start + found.end() - 1)
                        memory.write(b"C")
        wrong.resume()
        value = wrong.request("GET", "/v1/data/key")
        if value.status == 200:  # unless the members have just compared their data
            self.assertEqual(value.json()["v"], "the right value C")
        fill(right, "more", 256)
        e2e.wait_until(lambda: status(wrong)["diverged"], "the member notices")
        for query in ("", "?serializable=true"):
            self.assertGreaterEqual(wrong.request("GET", f"/v1/data/key{query}").status, 500)
        self.assertEqual(get(right, "key"), "the right value A")

    def test_single_node_loses_power(self):
        (node,) = self.begin(1, disks=True)
        written = {}

        def write(prefix):
            with contextlib.suppress(e2e.Unavailable), node.client() as client:
                for key in (f"{prefix}/{number}" for number in itertools.count()):
                    if client.put(key, "x").status == 200:
                        written[key] = "x"

        for life in range(3):
            node.disk.command("slow", 100)  # a response that didn't wait for the sync would arrive first
            goal = len(written) + 12
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                writers = [pool.submit(write, f"{life}/{number}") for number in range(8)]
                try:
                    e2e.wait_until(lambda: len(written) >= goal, "writes are acknowledged", interval=0.005)
                finally:
                    lose_power([node])
            for writer in writers:
                writer.result()
            node.disk.command("slow", 0)
            node.start()
            self.assert_hold([node], written)

    def test_users_in_a_snapshot(self):
        one, other, away = nodes = self.begin(3, {**PATIENT, "bcrypt-cost": 4})
        index = status(away)["last_index"]
        away.kill()
        call(one, "auth/role/add", name="app")
        call(one, "auth/role/grant", name="app", perm={"permType": "READWRITE", "key": encoded("app/"), "range_end": encoded("app0")})
        for name in ("root", "app"):
            call(one, "auth/user/add", name=name, password="secret")
            call(one, "auth/user/grant", user=name, role=name)
        call(one, "auth/enable")
        for node in nodes:
            node.user = "root:secret"
        drop_log([one, other], index + 20)
        away.start()
        for life in ("installed", "loaded"):
            for node in nodes:
                node.user = "app:secret"
                put(node, f"app/{life}/{node.name}", "x")
                succeed(node, "PUT", "/v1/data/forbidden", b"x", statuses=(403,))
                node.user = "root:secret"
            self.assert_hold(nodes, {f"app/{life}/{node.name}": "x" for node in nodes})
            self.assert_same_history(nodes)
            if life == "installed":
                wait_for_log(away, "installed a snapshot from the leader")
                away.kill()
                away.start()

    def test_killed_after_compaction(self):
        """The newest revision is a delete, so the compaction leaves no key that has this revision."""
        (node,) = self.begin(1, PATIENT, disks=True)
        for from_snapshot in (False, True):
            put(node, "key", "x")
            revision = succeed(node, "DELETE", "/v1/data/key")["revision"]
            call(node, "kv/compaction", revision=revision)
            if from_snapshot:
                snapshot(node)
            lose_power([node])
            node.start()
            self.assertEqual(put(node, "next", "x"), revision + 1)
            self.assertEqual(node.metrics()["etcd_debugging_mvcc_compact_revision"], revision)

    def test_compacted_read_in_a_transaction(self):
        nodes = self.begin(3, PATIENT)
        old = put(nodes[0], "key", "old")
        call(nodes[0], "kv/compaction", revision=put(nodes[0], "key", "new"))
        operations = [{"request_range": {"key": encoded("key"), "revision": old}}, {"request_put": {"key": encoded("other")}}]
        for node in nodes:
            rejection = succeed(node, "POST", "/v3/kv/txn", {"success": operations}, statuses=(400,))
            self.assertIn("compacted", rejection["message"])
        self.assertEqual([get(node, "other") for node in nodes], [None] * 3)
        self.assert_same_history(nodes)

    def test_snapshots_in_a_row(self):
        """The slow member needs the next snapshot while it is busy with the first one, and is defragmented meanwhile."""
        one, other, slow = nodes = self.begin(3, PATIENT, disks=True)
        self.make_leader(one)
        slow.kill()
        slow.disk.command("slow", 100)
        written = fill(one, "first", 3)
        drop_log([one, other], status(one)["last_index"])
        slow.start()
        wait_for_log(slow, "resetting the WAL after a snapshot")
        slow.pause()
        wait_until_given_up(slow, [one, other])
        written |= fill(one, "second", 3)
        drop_log([one, other], status(one)["last_index"] + 10)
        slow.resume()

        def has_both():
            call(slow, "maintenance/defragment")
            return slow.metrics()["coracle_snapshots_installed_total"] >= 2

        e2e.wait_until(has_both, "two snapshots are installed")
        slow.disk.command("slow", 0)
        written |= fill(slow, "afterwards")
        wait_until_certain(nodes)
        lose_power([slow])
        slow.start()
        self.assert_hold(nodes, written)
        self.assert_same_history(nodes)

    def test_paused_members_read(self):
        old, other, _ = self.begin_with_unsuspecting_leader(3)
        for _ in ("as the leader", "as a follower"):
            put(other, "color", "old")
            self.assertEqual(get(old, "color"), "old")
            old.pause()
            for _ in range(16):  # so it learns the read index long before it has the last write
                put(other, "ballast", e2e.incompressible(1_000_000))
            put(other, "color", "new")
            with send(old, "GET /v1/data/color") as waiting:
                old.resume()
                response, _ = e2e.read_response(lambda: waiting.recv(65536))
            if response.status < 500:
                self.assertEqual(response.json()["v"], "new", "a stale read")
            self.assertEqual(get(old, "color"), "new")


class Watches(Replay):
    def test_progress_behind_events(self):
        """The watcher starts far in the past, requests progress at once, and reads late. Each revision changes two keys."""
        (node,) = self.begin(1, {**PATIENT, "watch-progress-notify-interval": 100})
        expected = [event for i in range(60) for event in put_two(node, f"w/a{i}", f"w/b{i}", "x" * 100_000)]
        watch = Watch(self, node, Watch.of("w", start_revision=1, progress_notify=True), {"progress_request": {}})
        e2e.wait_until(lambda: node.metrics()["etcd_debugging_mvcc_slow_watcher_total"] == 1, "the watcher is behind")
        expected += [event for i in range(10) for event in put_two(node, f"w/a{i}", f"w/b{i}", "y")]
        events, progress = [], 0
        while progress < expected[-1][0]:
            message = watch.next()
            events += Watch.events(message)
            if "events" not in message:
                progress = int(message["header"]["revision"])
                self.assertEqual(events, [event for event in expected if event[0] <= progress], "progress overtook events")
        self.assertEqual(events, expected)

    def test_starved_watchers(self):
        """Many watchers share a stream that is hardly read, and the history that they need is compacted."""
        (node,) = self.begin(1, PATIENT)
        watchers = range(1, 21)
        watch = Watch(self, node, *(Watch.of("w", watch_id=number, prev_kv=True) for number in watchers))
        for _ in watchers[1:]:
            self.assertTrue(watch.next()["created"])
        revisions = [put(node, "w/key", "x" * 20_000) for _ in range(100)]
        self.assertGreater(node.metrics()["etcd_debugging_mvcc_slow_watcher_total"], 0)
        seen, canceled, is_compacted = collections.defaultdict(list), set(), False
        while len(canceled) < len(watchers):
            if not is_compacted and sum(map(len, seen.values())) > 200:  # so watchers have been parked and resumed
                call(node, "kv/compaction", revision=revisions[-1])
                is_compacted = True
            message = watch.next()
            number = int(message["watch_id"])
            seen[number] += [revision for revision, _, _ in Watch.events(message)]
            self.assertEqual(seen[number], revisions[: len(seen[number])], "events are missing or repeated")
            if message.get("canceled"):
                self.assertEqual(int(message["compact_revision"]), revisions[-1])
                canceled.add(number)

    def test_compaction_at_a_delete(self):
        (node,) = self.begin(1, PATIENT)
        put(node, "w/key", "x")
        deleted = succeed(node, "DELETE", "/v1/data/w/key")["revision"]
        last = put(node, "w/last", "x")
        call(node, "kv/compaction", revision=deleted, physical=True)
        for _ in ("running", "loaded from a snapshot"):
            self.assertEqual(Watch(self, node, Watch.of("w", start_revision=deleted - 1)).next()["compact_revision"], str(deleted))
            events = Watch(self, node, Watch.of("w", start_revision=deleted)).until(last)
            self.assertEqual(events, [(deleted, "DELETE", "w/key"), (last, "PUT", "w/last")])
            snapshot(node)
            node.kill()
            node.start()
            get(node, "w/last")

    def test_member_returns_by_snapshot(self):
        """The member has two watchers: one from before it was partitioned, and one from a revision that it doesn't have yet."""
        one, other, behind = self.begin(3, {**PATIENT, "watch-progress-notify-interval": 100}, cables=True)
        self.make_leader(one)
        behind.kill()  # with a long timeout, it keeps its watches while it is partitioned
        behind.flags = [flag for flag in behind.flags if "election-timeout" not in flag] + ["--election-timeout=60000"]
        behind.start()
        e2e.wait_until_writable(behind)
        present = Watch(self, behind, Watch.of("w"))
        expected = put_two(one, "w/a", "w/b", "before")
        self.assertEqual(present.until(expected[-1][0]), expected)
        self.cut_off([behind])
        wait_until_given_up(behind, [one, other])
        expected = [event for i in range(10) for event in put_two(one, "w/a", "w/b", str(i))]
        start = expected[10][0]
        future = Watch(self, behind, Watch.of("w", start_revision=start, progress_notify=True), {"progress_request": {}})
        self.assertLess(status(behind)["revision"], expected[0][0])
        drop_log([one, other], status(one)["last_index"])
        self.heal()
        get(behind, "w/a")
        wait_for_log(behind, "installed a snapshot from the leader")
        expected += put_two(one, "w/a", "w/b", "after")
        self.assertEqual(present.until(expected[-1][0]), expected)
        events = []
        while len(events) < len(expected[10:]):
            message = future.next()
            self.assertGreaterEqual(int(message["header"]["revision"]), start, "a message about the past")
            events += Watch.events(message)
        self.assertEqual(events, expected[10:])


if __name__ == "__main__":
    e2e.main()
