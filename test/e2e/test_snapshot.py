"""Writes many keys and overwrites them ten times. Memory and disk usage must stay limited, because snapshots, compaction and
the removal of old log run meanwhile. A follower that was away for longer than the log reaches back must catch up from a
snapshot while writes continue.

CORACLE_TEST_KEYS changes the number of keys. A run with 1,000,000 keys takes eight minutes on two cores.
"""

# suite: nightly, optimized

import base64
import contextlib
import http.client
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time

from support import cluster as e2e

KEYS = int(os.environ.get("CORACLE_TEST_KEYS", 30_000 if e2e.QUICK or e2e.SANITIZED else 100_000))
OVERWRITES = 10
KEY_BYTES, VALUE_BYTES = 16, 64
MIB = 1024 * 1024
# In the same proportion to the state as the defaults, which are made for a larger state.
LOG_MIB = max(1, KEYS * (KEY_BYTES + VALUE_BYTES) // (2 * MIB))
SETTINGS = {
    # None of this may cause an election. With sanitizers, or beside other tests, a step may take seconds.
    "election-timeout": 10000 if e2e.SANITIZED else 5000 if e2e.QUICK else 2000,
    "heartbeat": 200,
    "snapshot-log-bytes": f"{LOG_MIB}MiB",
    "log-tail-bytes": f"{LOG_MIB}MiB",
    "log-segment-bytes": f"{max(4, LOG_MIB // 2)}MiB",
    "history-bytes": "32MiB",
}
# The memory for a key beyond its own bytes, and the memory that a node needs besides its keys: history, log and snapshot
# buffers, connections.
KEY_OVERHEAD_BYTES = 100
STATE_BYTES_MAX = KEYS * (KEY_BYTES + VALUE_BYTES + KEY_OVERHEAD_BYTES)
RESIDENT_BYTES_MAX = STATE_BYTES_MAX + 160 * MIB


def wait_until_given_up():
    """The leader retains its log for a silent follower for one election timeout. Writes during that time would be wasted."""
    time.sleep(SETTINGS["election-timeout"] / 1000)


class Monitor(threading.Thread):
    """Records each node's peak memory and peak WAL size."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes = nodes
        self.resident = {node.name: 0 for node in nodes}
        self.log = {node.name: 0 for node in nodes}
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.25):
            for node in self.nodes:
                try:
                    self.resident[node.name] = max(self.resident[node.name], node.resident_bytes())
                    # The node would take a directory listing for the start of a copy, and keep its old files.
                    self.log[node.name] = max(self.log[node.name], node.metrics()["coracle_log_bytes"])
                except (OSError, AssertionError, KeyError, e2e.Unavailable):
                    pass  # the node is down


class SnapshotTest(e2e.TestCase):
    def test_all_keys_ten_times_over(self):
        began = time.monotonic()
        cluster = self.cluster(3, SETTINGS).start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        watch = Monitor(cluster.nodes)
        watch.start()
        self.addCleanup(watch.stopping.set)

        load = subprocess.Popen(
            [e2e.BINARY, "bench", "--quiet", "--json", f"--endpoints={leader.endpoint()}", "--connections=64", "--fill", "--op=put", "--keep"]
            + [f"--keys={KEYS}", f"--count={KEYS * OVERWRITES}", f"--value-size={VALUE_BYTES}", "--verify", "--timeout=30000"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=e2e.clean_environment(),
            text=True,
        )
        self.addCleanup(load.stdout.close)
        self.addCleanup(load.stderr.close)
        self.addCleanup(load.kill)

        def assert_running():
            cluster.assert_alive()
            self.assertIsNone(load.poll(), "the load ended too early" if load.poll() == 0 else load.stderr.read() if load.poll() else "")

        def revision(node):
            assert_running()
            return node.cluster()["revision"]

        patience = 20 * e2e.WAIT_S
        e2e.wait_until(lambda: revision(leader) > 2 * KEYS, "two rounds", patience, 0.1)
        e2e.wait_until(lambda: follower.metrics()["coracle_snapshots_made_total"] > 0, "the follower has created a snapshot")
        metrics = follower.metrics()
        self.assertEqual(metrics["etcd_debugging_snap_save_total_duration_seconds_count"], metrics["coracle_snapshots_made_total"])
        self.assertGreater(metrics["etcd_debugging_snap_save_total_duration_seconds_sum"], 0)
        last_index = follower.cluster()["last_index"]
        load.send_signal(signal.SIGSTOP)
        follower.kill()
        wait_until_given_up()
        load.send_signal(signal.SIGCONT)
        e2e.wait_until(lambda: assert_running() or leader.cluster()["first_index"] > last_index + 1, "the log is truncated", patience, 0.1)
        away = leader.cluster()["last_index"]
        follower.start()

        def caught_up():
            assert_running()
            status = follower.cluster()
            return status is not None and status["applied_index"] > away

        e2e.wait_until(caught_up, "it caught up, while writes continued", patience, 0.1)
        self.assertGreaterEqual(follower.metrics()["coracle_snapshots_installed_total"], 1)
        self.assertIn("installed a snapshot from the leader", follower.log())
        index = follower.cluster()["applied_index"]
        e2e.wait_until(lambda: assert_running() or follower.cluster()["applied_index"] > index + 1000, "and keeps up", patience, 0.1)

        output, errors = load.communicate(timeout=patience)
        self.assertEqual(load.returncode, 0, errors)
        watch.stopping.set()
        watch.join()
        self.show(output, cluster, watch, time.monotonic() - began)

        cluster.wait_until_equal()
        for node in cluster.nodes:
            metrics = node.metrics()
            self.assertEqual(metrics["etcd_debugging_mvcc_keys_total"], KEYS + 1)
            e2e.wait_until(lambda: node.metrics()["coracle_snapshots_made_total"] > 0, f"{node.name} has created a snapshot")
            self.assertGreater(metrics["etcd_debugging_mvcc_compact_revision"], 0)
            self.assertGreater(metrics["coracle_raft_first_index"], KEYS)
            self.assertLess(metrics["coracle_store_history_bytes"], 64 * MIB)
            self.assert_memory(watch.resident[node.name], RESIDENT_BYTES_MAX, node.name)
            # The tail, the log since the last snapshot, the log written while the next one is made, and spare segments.
            self.assertLess(watch.log[node.name], 8 * LOG_MIB * MIB + 64 * MIB, node.name)
            self.assertLessEqual(len(list((node.data / "snapshot").glob("*.snap"))), 2)
        self.assertIs(cluster.wait_for_leader(), leader, "nothing of this costs an election")

        # The data on the disks must be complete.
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()
        for node in cluster.nodes:
            self.assertEqual(node.metrics()["etcd_debugging_mvcc_keys_total"], KEYS + 1)

    def test_a_follower_never_holds_two_states(self):
        keys, value_bytes = 40 if e2e.SANITIZED else 256, 256 * 1024
        state_bytes = keys * value_bytes
        settings = {**SETTINGS, "snapshot-log-bytes": "4MiB", "log-tail-bytes": "1MiB", "log-segment-bytes": "4MiB", "history-bytes": "4MiB"}
        cluster = self.cluster(3, settings).start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        client = leader.client()
        self.addCleanup(client.close)

        def write(key):
            value = base64.b64encode(os.urandom(value_bytes * 3 // 4)).decode()  # doesn't compress
            self.assertEqual(client.put(f"large/{key % keys}", value).status, 200)

        for key in range(keys):
            write(key)
        cluster.wait_until_equal()
        watch = socket.create_connection((follower.api_host, follower.api_port), 20 * e2e.WAIT_S)
        self.addCleanup(watch.close)
        watch.sendall(b"GET /v1/watch?prefix=watched HTTP/1.1\r\nHost: localhost\r\n\r\n")
        while b": watching" not in watch.recv(65536):
            pass
        one_state = follower.peak_bytes()

        # The follower's socket buffers take some more entries, so the log must begin well after its last one.
        needed_index = follower.cluster()["last_index"] + 100
        follower.pause()
        wait_until_given_up()
        while leader.cluster()["first_index"] <= needed_index:
            for key in range(20):
                write(key)
        self.assertEqual(client.put("watched", "missed").status, 200)
        revision = leader.cluster()["revision"]
        # A long log after the snapshot would take memory, too.
        self.assertEqual(leader.request("POST", "/v1/snapshot").status, 200)
        follower.resume()

        def caught_up():
            response = follower.request("GET", f"/v1/data/large/{keys - 1}?serializable=true")
            self.assertIn(response.status, (200, 503), "a key must not be missing while the snapshot is loaded")
            return follower.cluster()["revision"] >= revision

        e2e.wait_until(caught_up, "it caught up", 20 * e2e.WAIT_S, 0.01)
        self.assertIn("installed a snapshot from the leader", follower.log())
        print(f"{state_bytes // MIB} MiB of data: at most {one_state // MIB} MiB before, {follower.peak_bytes() // MIB} MiB after the snapshot")
        self.assert_memory(follower.peak_bytes(), one_state + state_bytes // 2, follower.name)
        events = b""
        while not re.search(b"missed|compacted", events):
            more = watch.recv(65536)
            self.assertTrue(more, events)
            events += more

    def show(self, result, cluster, watch, seconds):
        print(f"{KEYS} keys, {OVERWRITES} times over: {seconds:.0f} s in all")
        for line in result.splitlines():
            row = json.loads(line)
            print({name: value for name, value in row.items() if not isinstance(value, (list, dict))})
        for node in cluster.nodes:
            metrics = node.metrics()
            print(
                f"{node.name}: at most {watch.resident[node.name] // MIB} MiB resident (allowed {RESIDENT_BYTES_MAX // MIB}), "
                f"log {watch.log[node.name] // MIB:.0f} MiB, snapshots made {metrics['coracle_snapshots_made_total']:.0f}, "
                f"installed {metrics['coracle_snapshots_installed_total']:.0f}, history {metrics['coracle_store_history_bytes'] / MIB:.0f} MiB"
            )

    def test_a_survivor_without_a_quorum_sends_what_it_has(self):
        cluster = self.cluster(3, {"election-timeout": 300, "heartbeat": 50, "api-timeout": 2000}).start()
        cluster.wait_until_writable()
        survivor, *lost = cluster.nodes
        self.assertEqual(survivor.request("PUT", "/v1/data/last", b"write").status, 200)
        for node in lost:
            node.kill()
        path, endpoints = cluster.directory / "saved.db", f"--endpoints={survivor.endpoint()}"

        # etcd's clients send an empty request. This one may arrive before the survivor has noticed the loss.
        with contextlib.closing(http.client.HTTPConnection(survivor.api_host, survivor.api_port, timeout=e2e.WAIT_S)) as connection:
            connection.request("POST", "/v3/maintenance/snapshot", "{}")
            self.assertIn(b"last", b"".join(base64.b64decode(json.loads(line)["result"]["blob"]) for line in connection.getresponse()))

        done = e2e.coracle("backup", path, endpoints, "--timeout=1000")
        self.assertEqual(done.returncode, 4, done)
        self.assertIn("`coracle etcdctl snapshot save FILE --endpoints=", done.stderr)

        self.assertIn("node-3", e2e.coracle("etcdctl", "member", "list", "--consistency=s", endpoints).stdout)
        done = e2e.coracle("etcdctl", "snapshot", "save", path, endpoints)
        self.assertEqual(done.returncode, 0, done)
        self.assertIn("the node has no quorum", done.stderr)
        self.assertEqual(json.loads(e2e.coracle("backup", path, "--check", "--json").stdout)["keys"], 2)


if __name__ == "__main__":
    e2e.main()
