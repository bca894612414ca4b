"""Tests nodes whose memory is too small for the data. Each runs in a memory cgroup of its own, where the kernel would kill it. If the test
may not create cgroups, it sets --memory-limit-bytes instead. In both cases, it checks the peak of the resident memory."""

import base64
import itertools
import os
import pathlib
import re
import socket
import unittest

import cluster as e2e

MIB = 1024 * 1024
LIMIT = 128 * MIB
VALUE_BYTES = 100_000  # of random data, which doesn't compress
STOP_TEXT = "not enough memory for the cluster's data; nothing on disk is lost"


def create_cgroup(name, limit_bytes):
    """Returns the directory of a new cgroup below that of this process, or None if it can't be created."""
    membership = pathlib.Path("/proc/self/cgroup").read_text()
    version_1 = re.search(r"^\d+:memory:/(.*)", membership, re.MULTILINE)
    own = version_1 or re.search(r"^0::/(.*)", membership, re.MULTILINE)
    if own is None:
        return None
    group = pathlib.Path("/sys/fs/cgroup", "memory" if version_1 else "", own[1], name)
    try:
        group.mkdir()
    except OSError:
        return None
    limit_file = group / ("memory.limit_in_bytes" if version_1 else "memory.max")
    if not limit_file.exists():
        group.rmdir()
        return None
    limit_file.write_text(str(limit_bytes))
    return group


@unittest.skipIf(e2e.SANITIZED, "sanitizers multiply the resident memory")
class MemoryTest(e2e.TestCase):
    def limit(self, node, limit_bytes):
        """Sets the limit for the node's next start. None removes it."""
        node.prefix, node.flags = [], [flag for flag in node.flags if not flag.startswith("--memory-limit-bytes")]
        if limit_bytes is None:
            return
        group = create_cgroup(f"coracle-{os.urandom(8).hex()}", limit_bytes)
        if group is None:
            node.flags.append(f"--memory-limit-bytes={limit_bytes}")
            return
        node.prefix = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)]
        self.addCleanup(group.rmdir)
        self.addCleanup(node.end)

    def started(self, limits, settings=None):
        cluster = self.cluster(len(limits), {"api-timeout": 60000, **(settings or {})})
        for node, limit_bytes in zip(cluster.nodes, limits):
            self.limit(node, limit_bytes)
        cluster.start().wait_until_writable()
        return cluster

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

    def assert_stops(self, node, starts):
        node.exit_expected = True
        self.assertEqual(node.wait(), 1, node.tail())
        self.assertEqual(node.log().count(STOP_TEXT), starts, node.tail())
        self.assertNotIn("corrupt", node.log())

    def assert_peak_fits(self, node):
        """The pages of the binary and its libraries don't count, because the kernel can reclaim them."""
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        peak_bytes = node.peak_bytes() - int(re.search(r"RssFile:\s*(\d+)", status)[1]) * 1024
        print(f"a peak of {peak_bytes // MIB} MiB, with a limit of {LIMIT // MIB} MiB")
        self.assertLess(peak_bytes, LIMIT)

    def test_full_and_back(self):
        (node,) = self.started([LIMIT]).nodes
        self.assertEqual(node.request("POST", "/v3/lease/grant", {"ID": 1, "TTL": 3600}).status, 200)
        count = self.fill(node)
        self.assertGreater(count * VALUE_BYTES, LIMIT * 2 / 3)
        self.assertIn("memory is full; delete keys", self.run_command(node, "put", "new", "1").stderr)
        self.assertIn("3600", self.run_command(node, "etcdctl", "lease", "keep-alive", "--once", "1").stdout)
        self.assertIn("memory full", self.run_command(node, "status").stdout)
        self.assertRegex(self.run_command(node, "doctor").stdout, r"The memory of node-1 is full\W+It uses \d+ of 128 MiB")
        metrics = node.metrics()
        self.assertEqual((metrics["coracle_memory_full"], metrics["coracle_memory_limit_bytes"]), (1, LIMIT))
        self.assertEqual(metrics["coracle_memory_used_bytes"] % MIB, 0)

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
                e2e.wait_until(lambda number=number: self.put(client, f"fill/{number:05}").status == 200, "the update passes")
        e2e.wait_until(lambda: node.metrics()["coracle_snapshots_made_total"] > snapshots, "a snapshot is complete")
        self.assertIn("compacting history early because memory is short", node.log())
        self.assert_peak_fits(node)

        # It can't start with half the memory, and that does no harm.
        node.kill()
        self.limit(node, LIMIT // 2)
        node.start()
        self.assert_stops(node, 1)
        self.limit(node, LIMIT)
        node.start()
        e2e.wait_until(lambda: "ready to serve" in node.log().split(STOP_TEXT)[-1], "it serves")
        self.assertEqual(node.metrics()["etcd_debugging_mvcc_keys_total"], count + 1)

        self.assertEqual(self.run_command(node, "del", "fill/", "--prefix").returncode, 0)
        e2e.wait_until(lambda: node.resident_bytes() < LIMIT / 3, "the memory returns to the system")
        if pathlib.Path("/sys/kernel/mm/transparent_hugepage").exists():  # khugepaged must not take it back
            smaps = pathlib.Path(f"/proc/{node.process.pid}/smaps").read_text()
            self.assertIn("nh", re.search(r"\[heap\].*?VmFlags:([^\n]*)", smaps, re.DOTALL)[1].split())
        e2e.wait_until_writable(node)
        self.assertGreater(self.fill(node) * VALUE_BYTES, LIMIT * 2 / 3)
        self.assert_peak_fits(node)

    def test_a_low_limit_disables_huge_pages(self):
        """One huge page could take all the memory that is left when a node must stop."""

        def setting(pid):
            return re.search(r"THP_enabled:\s*(\d)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]

        nodes = self.started([511 * MIB, 512 * MIB, None]).nodes
        self.assertEqual([setting(node.process.pid) for node in nodes], ["0", setting("self"), setting("self")])

    def test_an_export_to_etcd_needs_memory(self):
        (node,) = self.started([LIMIT * 3 // 8], {"max-txn-ops": 2000}).nodes
        with node.client() as client:
            for batch in itertools.count():
                puts = [{"op": "put", "k": f"{batch:04}/{number:04}", "v": ""} for number in range(2000)]
                if client.request("POST", "/v1/txn", {"then": puts}).status == 507:
                    break
        file = self.directory() / "backup"
        self.assertIn("too little free memory to convert", self.run_command(node, "backup", file, "--format=etcd").stderr)
        self.assertEqual(self.run_command(node, "backup", file).returncode, 0)

    def test_a_minority_stops_before_it_copies_values(self):
        """One small entry would double the data."""
        cluster = self.started([None, None, LIMIT * 3 // 8])
        first, _, small = cluster.nodes
        keys = [f"{number:03}" for number in range(64)]
        for key in keys:
            e2e.wait_until(lambda key=key: first.request("PUT", f"/v1/data/{key}", os.urandom(400_000)).status == 200, "the write succeeds")
        cluster.wait_until_equal()
        small.kill()  # as the leader, it would reject the transaction
        puts = [{"request_put": {"key": base64.b64encode(key.encode()).decode(), "ignore_value": True}} for key in keys]
        e2e.wait_until(lambda: first.request("POST", "/v3/kv/txn", {"success": puts}).status == 200, "the transaction succeeds")
        small.start()
        self.assert_stops(small, 1)

    def test_replay_stops_before_a_large_batch(self):
        """The node had more memory when it wrote its WAL. The last batches are much larger than the others."""
        (node,) = self.started([None], {"max-request-bytes": "5MiB"}).nodes
        sizes = [VALUE_BYTES] * 300 + [4 * MIB] * 5
        with node.client() as client:
            for key, size in enumerate(sizes):
                self.assertEqual(client.request("PUT", f"/v1/data/{key}", os.urandom(size)).status, 200)
        node.kill()

        for starts, limit_mib in enumerate(range(30, 48, 2), 1):
            self.limit(node, limit_mib * MIB)
            node.start()
            self.assert_stops(node, starts)

        self.limit(node, None)
        node.start()
        e2e.wait_until_writable(node)
        self.assertEqual(node.metrics()["etcd_debugging_mvcc_keys_total"], len(sizes) + 1)

    def test_a_minority_stops(self):
        """It runs out of memory while it applies entries, while it replays its log, and while it loads the leader's snapshot."""
        limit_bytes = LIMIT // 2
        cluster = self.started([None, None, limit_bytes], {"log-tail-bytes": "1MiB", "log-segment-bytes": "4MiB"})
        first, _, small = cluster.nodes
        with first.client() as client:
            for number in range(limit_bytes * 5 // 4 // VALUE_BYTES):
                e2e.wait_until(lambda number=number: self.put(client, number).status == 200, "the write succeeds")
        self.assert_stops(small, 1)

        self.limit(small, limit_bytes * 3 // 4)
        small.start()
        self.assert_stops(small, 2)

        leader = cluster.wait_for_leader()

        def is_truncated():
            """The leader keeps its log if the small member was active at the time of the last snapshot."""
            if leader.cluster()["first_index"] > 10:
                return True
            leader.request("PUT", "/v1/data/change", b"")
            leader.request("POST", "/v1/snapshot")
            return False

        e2e.wait_until(is_truncated, "the leader's log is truncated")
        small.wipe()
        small.start()
        self.assert_stops(small, 3)
        self.assertIn("cannot load the received snapshot", small.log())

        self.limit(small, None)
        small.start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()


if __name__ == "__main__":
    e2e.main()
