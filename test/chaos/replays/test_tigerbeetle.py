"""Replays what Jepsen found in TigerBeetle 0.16.11 to 0.16.30. README.md has the story of each test."""

# suite: nightly

import random
import signal
import socket
import struct
import subprocess

from replay import (
    PATIENT, UNSUSPECTING, Replay, call, configure, decoded, drop_log, e2e, encoded, fill, find, flip, get, kill, put, send,
    status, succeed, wait_for_log, wait_until_certain,
)  # fmt: skip

SLOT_BYTES = 8192  # src/replog/files/slots.h


class Clients(Replay):
    def test_requests_time_out(self):
        leader, *followers = self.begin_with_fixed_leader()
        kill(followers)
        unknown = e2e.coracle("put", "key", "x", f"--endpoints={leader.endpoint()}", "--timeout=3000")
        self.assertEqual(unknown.returncode, 4, unknown)
        self.assertIn("its outcome is unknown", unknown.stderr)
        unsent = e2e.coracle("put", "key", "x", f"--endpoints={followers[0].endpoint()}", "--timeout=500")
        self.assertEqual(unsent.returncode, 4, unsent)
        self.assertNotIn("unknown", unsent.stderr)

    def test_clients_leave_while_they_wait(self):
        leader, *followers = nodes = self.begin_with_fixed_leader(PATIENT)
        for node in followers:
            node.pause()
        waiting = [self.enterContext(send(leader, f"{method} /v1/data/key-{i}")) for i in range(20) for method in ("PUT", "GET")]
        command = [e2e.BINARY, "put", "key", "x", f"--endpoints={leader.endpoint()}", "--timeout=60000"]
        program = subprocess.Popen(["env", "--default-signal=INT", *command], env=e2e.clean_environment())
        e2e.kill_at_exit(program)
        e2e.wait_until(lambda: leader.metrics()["etcd_server_proposals_pending"] > 20, "all writes wait")
        program.send_signal(signal.SIGINT)
        self.assertIn(program.wait(e2e.WAIT_S), (-signal.SIGINT, 128 + signal.SIGINT))
        for connection in waiting:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # a reset
            connection.close()
        for node in followers:
            node.resume()
        self.assert_hold(nodes, fill(leader, "afterwards", 3))

    def test_empty_responses(self):
        nodes = self.begin(3, PATIENT)
        for node in nodes * 5:
            revision = put(nodes[0], "key", "x")
            response = call(node, "kv/range", key=encoded("nothing"))
            self.assertEqual((response.get("kvs"), int(response["header"]["revision"])), (None, revision))

    def test_several_filters(self):
        (node,) = self.begin(1, PATIENT)
        rng, created, changed = random.Random(1), {}, {}
        for _ in range(20):
            keys = [f"k/{number:04}" for number in rng.sample(range(1500), 120)]
            revision = succeed(node, "POST", "/v1/txn", {"then": [{"op": "put", "k": key, "v": "x"} for key in keys]})["revision"]
            for key in keys:
                created.setdefault(key, revision)
                changed[key] = revision
        found = 0
        for _ in range(100):
            first, end = sorted(f"k/{number:04}" for number in rng.sample(range(1500), 2))
            bounds = [sorted(rng.choices(range(1, revision + 1), k=2)) for _ in range(2)]
            names = ("min_create_revision", "max_create_revision", "min_mod_revision", "max_mod_revision")
            limit, order = rng.choice((3, 50, 2000)), rng.choice(("ASCEND", "DESCEND"))
            filters = dict(zip(names, bounds[0] + bounds[1]))
            response = call(node, "kv/range", key=encoded(first), range_end=encoded(end), limit=limit, sort_order=order, **filters)
            expected = [
                key
                for key in sorted(created, reverse=order == "DESCEND")
                if first <= key < end and all(low <= at[key] <= high for at, (low, high) in zip((created, changed), bounds))
            ]
            self.assertEqual([decoded(item["key"]) for item in response.get("kvs", [])], expected[:limit])
            found += bool(expected)
        self.assertGreater(found, 30)


class Servers(Replay):
    def test_one_follower_fails(self):
        """None of the leader's timers fires during this test, so a write that waited for one would never complete."""
        leader, *followers = self.begin_with_fixed_leader(PATIENT, {**UNSUSPECTING, "heartbeat": 200000})
        term, written = status(leader)["term"], {}
        for fail in (followers[0].pause, followers[0].kill):
            fail()
            written |= fill(leader, fail.__name__, 100)
        self.assertEqual(status(leader)["term"], term)
        self.assert_hold([leader], written)

    def test_bits_in_padding(self):
        one, _, corrupt = nodes = self.begin(3)
        written = fill(one, "key")
        wait_until_certain(nodes)
        corrupt.kill()
        segment, offset = find(corrupt, "log/*.seg", "<key 010>")
        data = segment.read_bytes()
        unused = data.index(bytes(16), offset + 9) + 8
        self.assertEqual(flip(segment, unused), 0)
        for name in ("state", "log/metadata"):
            self.assertEqual(flip(corrupt.data / name, SLOT_BYTES - 2), 0)  # the last byte has flags
        corrupt.start()
        self.assert_hold(nodes, written)
        slots = [f"two slots is corrupt file={corrupt.data / name} " for name in ("state", "log/metadata")]
        for found in ("WAL segment is corrupt", *slots, "repaired corruption"):
            wait_for_log(corrupt, found)

    def test_all_disks_corrupt_while_serving(self):
        nodes = self.begin(3, {**PATIENT, "scrub-interval": 500, "scrub-bytes-per-second": "64MiB"})
        written = fill(nodes[0], "key")
        wait_until_certain(nodes)
        for i, node in enumerate(nodes):
            flip(*find(node, "log/*.seg", f"<key {5 + 5 * i:03}>"))
        for node in nodes:
            e2e.wait_until(lambda: node.metrics()["coracle_corruptions_repaired_total"] > 0, f"{node.name} has repaired its log")
        kill(nodes)
        self.start(nodes)
        self.assert_hold(nodes, written)

    def test_end_of_the_log_corrupt_on_a_majority(self):
        self.recover_from_a_corrupt_majority(later_writes=0)
        self.recover_from_a_corrupt_majority(later_writes=1)

    def recover_from_a_corrupt_majority(self, later_writes):
        """After a later write, the corrupt nodes know how far their logs reached. They elect the intact one, which can't commit."""
        good, *corrupt = nodes = self.begin(3)
        fill(good, "key", 3)
        written = fill(good, "last", 1) | fill(good, "further", later_writes)
        for node in nodes:
            get(node, "key")
            e2e.wait_until(lambda: node.metrics()["coracle_raft_durable_index"] == status(good)["last_index"], "the log is synced")
        kill(nodes)
        for node in corrupt:
            flip(*find(node, "log/*.seg", "<last 000>"))
        self.start(nodes)
        self.assert_serve_nothing(nodes)
        self.assertEqual([status(node)["recovering"] for node in nodes], [False, True, True])
        if later_writes:
            e2e.wait_until(lambda: status(good)["leader"], "the intact node leads briefly")
        self.assertIn(f"The survivor to use is {good.name},", e2e.coracle("recover", f"--data-dir={good.data_dir}").stdout)
        kill(nodes)
        configure(good, {"force-new-cluster": "true"})
        good.start()
        self.assert_hold([good], written)

    def test_lost_disk(self):
        """Two nodes have a write. One of them loses its disk, and could form a majority with the third one."""
        knowing, wiped, behind = nodes = self.begin(3)
        behind.kill()
        written = fill(knowing, "key", 5)
        kill([knowing, wiped])
        wiped.wipe()
        self.start([wiped, behind])
        self.assert_serve_nothing([wiped, behind])
        knowing.start()
        wait_for_log(wiped, "wiped")
        self.assert_hold(nodes, written)
        wait_until_certain(nodes)
        knowing.kill()
        self.assert_hold([wiped, behind], written)

    def test_snapshot_from_a_newer_release(self):
        *upgraded, late = nodes = self.begin(3, start=False)
        for node in upgraded:
            node.binary = e2e.BINARY_NEXT
        self.start(nodes)
        written = fill(upgraded[0], "before")
        self.members.wait_until_writable()
        late.kill()
        written |= fill(upgraded[0], "meanwhile")
        drop_log(upgraded, status(upgraded[0])["last_index"])
        late.start()
        self.assert_hold(nodes, written)
        wait_for_log(late, "installed a snapshot from the leader")
        late.kill()
        late.binary = e2e.BINARY_NEXT
        late.start()
        self.assert_hold(nodes, written | fill(late, "afterwards"))


if __name__ == "__main__":
    e2e.main()
