"""Tests nodes whose memory is too small for the data: the policy, what operators see, and the commands that load a store."""

# suite: nightly, optimized

import base64
import itertools
import os
import pathlib
import re
import socket
import unittest

from support import cluster as e2e
from support import memory_limits
from support.memory_limits import MIB

LIMIT = 128 * MIB
VALUE_BYTES = 100_000  # of random data, which doesn't compress


class MemoryTest(memory_limits.TestCase):
    def put(self, client, key):
        return client.request("PUT", f"/v1/data/{key}", os.urandom(VALUE_BYTES))

    def fill(self, node):
        """Puts new keys until one is rejected. Returns their number."""
        with node.client() as client:
            for count in range(LIMIT // VALUE_BYTES):
                response = self.put(client, f"fill/{count:05}")
                if response.status != 200:
                    self.assertIn("delete keys, or give the members more memory", self.assert_json_error(response, 507, "no_memory"))
                    return count
        self.fail("no write was rejected")

    def run_command(self, node, *arguments):
        return e2e.coracle(*arguments, f"--endpoints={node.endpoint()}")

    def fullness(self, node):
        metrics, status = node.metrics(), node.request("POST", "/v3/maintenance/status", {}).json()
        share = metrics["etcd_mvcc_db_total_size_in_bytes"] / metrics["etcd_server_quota_backend_bytes"]
        self.assertAlmostEqual(int(status["dbSize"]) / int(status["dbSizeQuota"]), share, delta=0.05)
        return share

    def test_full_and_back(self):
        (node,) = self.started([LIMIT]).nodes
        self.assertEqual(node.request("POST", "/v3/lease/grant", {"ID": 1, "TTL": 3600}).status, 200)
        count = self.fill(node)
        self.assertGreater(count * VALUE_BYTES, LIMIT * 2 / 3)
        self.assertIn("memory is full; delete keys", self.run_command(node, "put", "new", "1").stderr)
        self.assertIn("3600", self.run_command(node, "etcdctl", "lease", "keep-alive", "--once", "1").stdout)
        self.assertIn("memory full", self.run_command(node, "status").stdout)
        self.assertRegex(self.run_command(node, "doctor").stdout, r"The memory of node-1 is full\W+node-1 uses \d+ of 128 MiB")
        metrics = node.metrics()
        self.assertEqual((metrics["coracle_memory_full"], metrics["coracle_memory_limit_bytes"]), (1, LIMIT))
        self.assertEqual(metrics["coracle_memory_used_bytes"] % MIB, 0)

        # etcd's monitoring sees it, but no alarm is replicated.
        self.assertAlmostEqual(self.fullness(node), 1, delta=0.04)
        self.assertIn("NOSPACE", self.run_command(node, "etcdctl", "alarm", "list").stdout)
        self.assertIn("NOSPACE", self.run_command(node, "etcdctl", "endpoint", "status").stdout)
        self.assertEqual(node.request("GET", "/health").json()["reason"], "ALARM NOSPACE")
        self.assertEqual((node.request("GET", "/readyz").status, node.cluster()["alarms"]), (200, []))

        # A transaction's response is built at once. This one has 10 MB, and would take four times as much.
        hundred_keys = {"key": base64.b64encode(b"fill/001").decode(), "range_end": base64.b64encode(b"fill/002").decode()}
        read, delete = {"request_range": hundred_keys}, {"request_delete_range": hundred_keys}
        for path, body, status in (
            ("/v3/kv/txn", {"success": [read]}, 429),
            ("/v3/kv/txn", {"success": [read, delete]}, 429),
            ("/v3/kv/deleterange", {**hundred_keys, "prev_kv": True}, 429),
            ("/v1/txn", {"then": [{"op": "get", "k": f"fill/001{number:02}"} for number in range(100)]}, 413),
        ):
            response = node.request("POST", path, body)
            self.assertEqual(response.status, status, response.body)
            self.assertIn(b"the response is too large for this member's memory limit", response.body)
        self.assertEqual(node.metrics()["etcd_debugging_mvcc_keys_total"], metrics["etcd_debugging_mvcc_keys_total"])

        # Updates continue while a snapshot is written, and while a list and a watch are stalled.
        for path, body in (("kv/range", '{"key":"AA==","range_end":"AA=="}'), ("watch", '{"create_request":{"key":"AA==","range_end":"AA=="}}')):
            stalled = socket.create_connection((node.api_host, node.api_port))
            self.addCleanup(stalled.close)
            stalled.sendall(f"POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        snapshots = metrics["coracle_snapshots_made_total"]
        with node.client() as client:
            for number in range(count):
                self.assertEqual(self.put(client, f"fill/{number:05}").status, 200)
        e2e.wait_until(lambda: node.metrics()["coracle_snapshots_made_total"] > snapshots, "a snapshot is complete")
        self.assertIn("compacting history early because memory is short", node.log())
        self.assertLess(memory_limits.anonymous_bytes(node), LIMIT)

        self.assertEqual(self.run_command(node, "del", "fill/", "--prefix").returncode, 0)
        e2e.wait_until(lambda: memory_limits.anonymous_bytes(node) < LIMIT / 3, "the memory returns to the system")
        if pathlib.Path("/sys/kernel/mm/transparent_hugepage").exists():  # khugepaged must not take it back
            smaps = pathlib.Path(f"/proc/{node.process.pid}/smaps").read_text()
            self.assertIn("nh", re.search(r"\[heap\].*?VmFlags:([^\n]*)", smaps, re.DOTALL)[1].split())
        e2e.wait_until_writable(node)
        self.assertEqual(node.request("GET", "/health").status, 200)
        self.assertGreater(self.fill(node) * VALUE_BYTES, LIMIT * 2 / 3)

        self.limit(node, 2 * LIMIT)
        e2e.wait_until(lambda: self.retried(node, "PUT", "/v1/data/new", b"").status == 200, "the new limit counts")
        self.assertAlmostEqual(self.fullness(node), 0.5, delta=0.04)

    def test_data_that_stops_compressing(self):
        (node,) = self.started([LIMIT]).nodes
        keys, plain = range(LIMIT * 5 // 4 // 50_000), os.urandom(25_000).hex().encode()
        with node.client() as client:
            for key in keys:
                self.assertEqual(client.request("PUT", f"/v1/data/a/{key}", plain).status, 200)
            self.assertLess(self.fullness(node), 0.1)
            self.assertIn("only because it compresses", self.run_command(node, "doctor").stdout)
            self.assertEqual(node.metrics()["coracle_memory_overflow_bytes"], 0)
            statuses = [client.request("PUT", f"/v1/data/a/{key}", os.urandom(len(plain))).status for key in keys]
            self.assertEqual(set(statuses), {200, 507})
            self.assertGreater(statuses.index(507) * len(plain), LIMIT * 9 / 10, "updates pass while memory is only full")
            self.assertEqual(client.request("PUT", "/v1/data/new", b"").status, 507)
        e2e.wait_until(lambda: "new data overflows to the disk" in node.log(), "the log says so")
        self.assertEqual(list(node.data.rglob("*overflow*")), [])
        self.assertIn("the data exceeds this member's memory limit", node.log())
        self.assertEqual(self.run_command(node, "del", "a/", "--prefix").returncode, 0)
        e2e.wait_until_writable(node)

    def test_random_history_beside_compressed_data_is_not_compacted_too_far(self):
        (node,) = self.started([LIMIT]).nodes
        with node.client() as client:
            for key in range(600):
                self.assertEqual(client.request("PUT", f"/v1/data/{key}", bytes(MIB)).status, 200)
            for count in range(1200):
                self.assertEqual(self.put(client, "key").status, 200)
                if count > 900:
                    self.assertAlmostEqual(node.metrics()["coracle_memory_used_bytes"] / LIMIT, 0.58, delta=0.08)

    def test_nothing_overflows_below_three_fifths(self):
        (node,) = self.started([LIMIT]).nodes
        with node.client() as client:
            for key in range(LIMIT * 59 // 100 // 8300):
                self.assertEqual(client.request("PUT", f"/v1/data/{key}", os.urandom(8192)).status, 200)
        for _ in range(2):
            self.assertEqual(self.retried(node, "POST", "/v1/snapshot").status, 200)
            self.assertNotIn("(deleted)", pathlib.Path(f"/proc/{node.process.pid}/maps").read_text().replace("[aio] (deleted)", ""))
            node.kill()
            node.start()

    @unittest.skipUnless(e2e.mounts_work(), "needs a mount namespace")
    def test_neighbors_in_cgroup_v2_and_on_the_host_cause_only_an_overflow(self):
        """The kernel's files are imitated."""
        files = self.directory()

        def imitate(limit_mib, used_mib, available_mib):
            stat = f"active_file {10 * MIB}\ninactive_file 0"
            meminfo = f"MemAvailable: {available_mib * 1024} kB"
            for name, text in (("memory.max", limit_mib * MIB), ("memory.current", used_mib * MIB), ("memory.stat", stat), ("meminfo", meminfo)):
                with open(files / name, "r+" if (files / name).exists() else "w") as file:
                    file.write(f"{text}\n".ljust(80))

        (files / "cgroup").write_text("0::/\n")
        imitate(1024, 100, 8000)
        cluster = self.cluster(1, {"auto-compaction-retention": "24h"})
        (node,) = cluster.nodes
        mounts = 'mount --bind "$0" /sys/fs/cgroup && mount --bind "$0/cgroup" /proc/$$/cgroup && mount --bind "$0/meminfo" /proc/meminfo && exec "$@"'
        node.prefix = ["unshare", "--mount", "sh", "-c", mounts, str(files)]
        cluster.start().wait_until_writable()

        def overflow_of_writes(limit_mib, used_mib, available_mib):
            imitate(limit_mib, used_mib, available_mib)
            e2e.wait_until(lambda: node.metrics()["coracle_memory_limit_bytes"] == limit_mib * MIB, "the node reads the limit")
            before = node.metrics()["coracle_memory_overflow_bytes"]
            with node.client() as client:
                for _ in range(100):
                    self.assertEqual(self.put(client, "key").status, 200)
            imitate(limit_mib + 1, used_mib, available_mib)
            e2e.wait_until(lambda: node.metrics()["coracle_memory_limit_bytes"] > limit_mib * MIB, "the node measures again")
            return node.metrics()["coracle_memory_overflow_bytes"] - before

        self.assertEqual(overflow_of_writes(512, 100, 8000), 0)
        self.assertGreater(overflow_of_writes(256, 246, 8000), 8 * MIB)
        self.assertGreater(overflow_of_writes(2048, 100, 20), 8 * MIB)
        self.assertEqual(overflow_of_writes(4096, 100, 8000), 0)
        self.assertEqual(node.metrics()["etcd_debugging_mvcc_compact_revision"], 0)

    def test_a_low_limit_disables_huge_pages(self):
        """One huge page could take all the memory that is left to the page cache."""

        def setting(pid):
            return re.search(r"THP_enabled:\s*(\d)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]

        nodes = self.started([511 * MIB, 512 * MIB, None]).nodes
        self.assertEqual([setting(node.process.pid) for node in nodes], ["0", setting("self"), setting("self")])

    def test_an_export_to_etcd_and_its_restore_fit(self):
        """Both need memory for each version."""
        (node,) = self.started([LIMIT * 3 // 8], {"max-txn-ops": 2000}).nodes
        with node.client() as client:
            for batch in itertools.count():
                puts = [{"op": "put", "k": f"{batch:04}/{number:04}", "v": ""} for number in range(2000)]
                if client.request("POST", "/v1/txn", {"then": puts}).status == 507:
                    break
        directory = self.directory()
        self.assertEqual(self.run_command(node, "backup", directory / "backup", "--format=etcd").returncode, 0)
        node.kill()
        self.limit(node, LIMIT // 4)
        flags = "--bump-revision=0", f"--data-dir={directory / 'new'}"
        restored = e2e.coracle("etcdutl", "snapshot", "restore", directory / "backup", *flags, prefix=node.prefix)
        self.assertIn(f"{2000 * batch + 1} keys", restored.stdout, restored.stderr)

    def test_deleted_data_does_not_overflow_after_a_restart(self):
        (node,) = self.started([None]).nodes
        with node.client() as client:
            for number in range(LIMIT * 5 // 4 // VALUE_BYTES):
                self.assertEqual(self.put(client, f"old/{number}" if number % 20 else f"kept/{number}").status, 200)
        self.assertEqual(self.retried(node, "POST", "/v1/snapshot").status, 200)
        node.kill()
        self.limit(node, LIMIT)
        node.start()
        self.assertEqual(self.retried(node, "DELETE", "/v1/data?prefix=old/").status, 200)
        e2e.wait_until(lambda: node.metrics()["coracle_snapshot_bytes"] < LIMIT / 2, "a smaller snapshot")
        node.kill()
        node.start()
        self.assertEqual(self.retried(node, "GET", "/v1/data/kept/0").status, 200)
        self.assertNotIn("overflow", self.run_command(node, "doctor").stdout)

    def test_every_member_names_the_full_ones_that_block_writes(self):
        cluster = self.started([None, LIMIT, LIMIT])
        large, *small = cluster.nodes
        self.fill(large)
        e2e.wait_until(lambda: self.run_command(large, "alarm", "list").stdout.count("NOSPACE") == 2, "both alarms")
        self.assertEqual(large.request("GET", "/health").json()["reason"], "ALARM NOSPACE")
        self.assertIn("clears by itself", self.run_command(large, "alarm", "disarm").stderr)

        self.limit(small[0], 2 * LIMIT)
        e2e.wait_until(lambda: self.run_command(large, "alarm", "list").stdout == "", "a minority is no alarm for the others")
        e2e.wait_until_writable(large)

    def test_a_minority_overflows(self):
        """The data doesn't fit while it applies entries, while it replays its log, and while it loads the leader's snapshot."""
        cluster = self.started([None, None, LIMIT], {"log-tail-bytes": "1MiB", "log-segment-bytes": "4MiB"})
        first, _, small = cluster.nodes
        with first.client() as client:
            for number in range(LIMIT * 5 // 4 // VALUE_BYTES):
                e2e.wait_until(lambda number=number: self.put(client, number).status == 200, "the write succeeds")
        cluster.wait_until_equal()
        self.assertEqual(small.metrics()["coracle_memory_full"], 1)

        for wipes in (False, True):
            small.kill()
            if wipes:
                small.wipe()
            small.start()
            self.assertEqual(self.retried(small, "GET", "/v1/data/0").status, 200)
            cluster.wait_until_equal()
        e2e.wait_until(lambda: small.metrics()["coracle_memory_overflow_bytes"] > 0, "an overflow")


if __name__ == "__main__":
    e2e.main()
