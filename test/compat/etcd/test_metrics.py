#!/usr/bin/env python3
"""Compares Coracle's metrics with those of a real etcd. Each `etcd_` metric must be either exported, with etcd's type and labels, or listed in
MISSING. Metrics for debugging and for etcd's proxy needn't be listed.

etcd shows a metric with labels only after its first event. So both clusters go through the same events, and the test also reads the names in
etcd's source.
"""

# suite: nightly
# needs: go

import contextlib
import http.client
import json
import pathlib
import re
import subprocess
import unittest

from support import cluster as e2e
from support.calls import first_grpc_response
from support.members import Machines, member_command, wait_for_members
from support.real_etcd import GO_MODULE, Etcd, build_programs
from tools.interface import parse_metrics

MISSING = {
    "etcd_disk_backend_defrag_duration_seconds": "there is nothing to defragment",
    "etcd_disk_defrag_inflight": "there is nothing to defragment",
    "etcd_disk_wal_write_duration_seconds": "a write and its fsync are one operation, which etcd_disk_wal_fsync_duration_seconds times",
    "etcd_mvcc_db_open_read_transactions": "it counts the transactions of bbolt, and there is no database file",
    "etcd_network_server_stream_failures_total": "a send or a receive can't fail by itself; grpc_server_handled_total says how streams end",
    "etcd_server_apply_duration_seconds": "it would read the clock twice for each write, in the core, which has no clock",
    "etcd_server_feature_enabled": "there are no feature gates",
    "etcd_server_go_version": "Coracle isn't written in Go",
    "etcd_server_range_duration_seconds": "it would read the clock twice for each read, in the core, which has no clock",
}
OPTIONAL = ("etcd_debugging_", "etcd_grpc_proxy_")
VALUE = e2e.incompressible(100_000)
WRITE_COUNT = 120  # they fill several WAL segments


def names_in_source():
    """Returns the names of all metrics that etcd's server defines."""
    directory = e2e.run("go", "-C", GO_MODULE, "list", "-m", "-f", "{{.Dir}}", "go.etcd.io/etcd/server/v3").strip()
    names = set()
    for path in pathlib.Path(directory).rglob("*.go"):
        if path.name.endswith("_test.go"):
            continue
        for options in re.findall(r"prometheus\.\w+Opts\{(.*?)\n\s*\}", path.read_text(), re.DOTALL):
            names.add("_".join(re.findall(r'\b(?:Namespace|Subsystem|Name): +"(\w+)"', options)))
    return names


def required(names):
    return {name for name in names if name.startswith("etcd_") and not name.startswith(OPTIONAL)}


def etcdctl(node, *arguments):
    command = [build_programs() / "etcdctl", f"--endpoints={node.api_host}:{node.api_port}", f"--command-timeout={e2e.WAIT_S}s", *arguments]
    return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)


def get(node, path):
    """etcd sends its metrics in chunks, which e2e.Client can't read."""
    with contextlib.closing(http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def total(node, name, *labels):
    """Returns the sum of the samples that have all these labels, such as 'type="Put"'."""
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", get(node, "/metrics"), re.MULTILINE)
    return sum(float(value) for text, value in samples if all(label in text for label in labels))


def member_id(node):
    return re.search(r'^etcd_server_id\{server_id="(\w+)"', get(node, "/metrics"), re.MULTILINE)[1]


class Metrics(e2e.TestCase):
    def succeed(self, node, *arguments):
        result = etcdctl(node, *arguments)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def add_learner(self, node, port):
        """Returns its ID. A cluster accepts a new member only once its members have been connected for some seconds."""
        arguments = ["member", "add", "learner", "--learner", f"--peer-urls=http://127.0.0.1:{port}", "--write-out=json"]
        added = e2e.wait_until(lambda: etcdctl(node, *arguments).stdout, "the learner is added", interval=0.5)
        return f"{json.loads(added)['member']['ID']:x}"

    def cause_events(self, leader, follower, kill, drops_log=lambda: True):
        """The follower fails, and needs a snapshot when it returns. Clients make all kinds of requests that have a metric."""
        kill(follower)
        for _ in range(WRITE_COUNT):
            self.succeed(leader, "put", "key", VALUE)
        e2e.wait_until(drops_log, "the leader has dropped the entries that the follower lacks", interval=0.5)
        follower.start()
        e2e.wait_until(lambda: total(leader, "etcd_network_snapshot_send_success"), "the leader has sent a snapshot")

        self.succeed(leader, "get", "key")
        self.assertIn("future revision", etcdctl(leader, "get", "key", "--rev=99999").stderr)
        self.succeed(leader, "endpoint", "hashkv")
        self.succeed(leader, "snapshot", "save", self.directory() / "backup.db")
        first_grpc_response(leader, "/etcdserverpb.Maintenance/Hash")
        first_grpc_response(leader, "/etcdserverpb.KV/Txn")  # it is empty, and so it only reads
        get(leader, "/readyz")
        learner = self.add_learner(leader, *e2e.free_ports(1))
        self.assertIn("in sync with leader", etcdctl(leader, "member", "promote", learner).stderr)

    def etcd_after_events(self):
        """Returns the leader, and the follower that has received a snapshot."""
        ports = [e2e.free_ports(2) for _ in range(3)]
        members = [Etcd(build_programs(), self.directory() / "etcd", pair) for pair in ports]
        peers = ",".join(f"etcd-{i}=http://127.0.0.1:{peer}" for i, (_, peer) in enumerate(ports))
        for i, member in enumerate(members):
            member.command += [f"--name=etcd-{i}", f"--initial-cluster={peers}", "--election-timeout=3000", "--backend-batch-interval=100ms"]
            member.command += ["--snapshot-count=10", "--snapshot-catchup-entries=10"]
            self.addCleanup(member.end)
            member.launch()
        e2e.wait_until(lambda: all(member.serves() for member in members), "etcd serves")
        follower, _, leader = sorted(members, key=lambda member: total(member, "etcd_server_is_leader"))
        self.cause_events(leader, follower, Etcd.end)
        return leader, follower

    def coracle_after_events(self):
        small_log = {"log-segment-bytes": 4 << 20, "snapshot-log-bytes": 4 << 20, "log-tail-bytes": 0, "log-cache-bytes": 1 << 20}
        cluster = self.cluster(3, {"election-timeout": 3000, **small_log}).start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()
        leader, follower = cluster.wait_for_leader(), cluster.followers()[0]
        follower_end = total(leader, "coracle_raft_last_index")

        def drops_log():
            """A leader keeps more of its log until the follower has been silent for an election timeout."""
            leader.request("PUT", "/v1/data/small", b"1")
            leader.request("POST", "/v1/snapshot")
            return total(leader, "coracle_raft_first_index") > follower_end + 10

        self.cause_events(leader, follower, e2e.Node.kill, drops_log)
        return leader, follower

    def test_each_metric_is_exported_or_listed(self):
        theirs, ours = {}, {}
        for found, nodes in ((theirs, self.etcd_after_events()), (ours, self.coracle_after_events())):
            for node in nodes:
                found.update(parse_metrics(get(node, "/metrics")))

        names = required(names_in_source())
        self.assertEqual(required(theirs) - names, set(), "the test overlooks these in etcd's source")
        self.assertEqual(names - set(ours) - set(MISSING), set(), "export these, or list them in MISSING")
        self.assertEqual(set(ours) & set(MISSING), set(), "these are exported, so remove them from MISSING")
        self.assertEqual((required(ours) | set(MISSING)) - names, set(), "etcd doesn't have these")
        for name in sorted(set(ours) & set(theirs)):
            with self.subTest(name):
                self.assertEqual((ours[name].type, ours[name].labels), (theirs[name].type, theirs[name].labels))

    def assert_events_are_counted(self, leader, follower):
        to, sender = f'To="{member_id(follower)}"', f'From="{member_id(leader)}"'
        for node, name, *labels in (
            (leader, "etcd_network_disconnected_peers_total", f'Remote="{member_id(follower)}"'),
            (leader, "etcd_network_snapshot_send_success", to),
            (leader, "etcd_network_snapshot_send_total_duration_seconds_sum", to),
            (follower, "etcd_network_snapshot_receive_success", sender),
            (follower, "etcd_network_snapshot_receive_total_duration_seconds_sum", sender),
            (follower, "etcd_snap_db_fsync_duration_seconds_count"),
            (follower, "etcd_snap_db_save_total_duration_seconds_sum"),
            (leader, "etcd_snap_fsync_duration_seconds_count"),
            (leader, "etcd_mvcc_hash_duration_seconds_count"),
            (leader, "etcd_mvcc_hash_rev_duration_seconds_count"),
            (leader, "etcd_server_healthcheck", 'name="linearizable_read"', 'type="readyz"'),
            (leader, "etcd_server_healthchecks_total", 'name="linearizable_read"', 'type="readyz"', 'status="success"'),
            (leader, "etcd_server_learner_promote_failures", "can only promote a learner member which is in sync with leader"),
            (leader, "etcd_server_client_requests_total", 'client_api_version="3.7"', 'type="stream"'),
            (leader, "etcd_server_client_requests_total", 'client_api_version="unknown"', 'type="unary"'),
            (leader, "etcd_server_request_duration_seconds_count", 'type="Range"', 'success="false"'),
            (leader, "etcd_server_request_duration_seconds_count", 'type="ReadonlyTxn"', 'success="true"'),
        ):
            with self.subTest(name, labels=labels):
                self.assertGreater(total(node, name, *labels), 0)
        self.assertEqual(total(leader, "etcd_server_request_duration_seconds_count", 'type="Put"', 'success="true"'), WRITE_COUNT)
        self.assertEqual(total(leader, "etcd_server_request_duration_seconds_count", 'type="Txn"'), 0)
        self.assertGreater(total(leader, "etcd_server_client_requests_total", 'client_api_version="3.7"', 'type="unary"'), WRITE_COUNT)
        self.assertGreaterEqual(total(leader, "etcd_disk_backend_snapshot_duration_seconds_count"), 2)  # to the follower and to etcdctl
        self.assertAlmostEqual(total(leader, "etcd_disk_wal_write_bytes_total") / (WRITE_COUNT * len(VALUE)), 1, delta=0.3)
        self.assertEqual(total(follower, "etcd_network_snapshot_send_success") + total(leader, "etcd_network_snapshot_receive_success"), 0)

    def test_etcd_counts_the_events(self):
        """This shows that the next test expects what etcd does."""
        self.assert_events_are_counted(*self.etcd_after_events())

    def test_coracle_counts_the_events(self):
        self.assert_events_are_counted(*self.coracle_after_events())

    def test_a_leader_without_a_quorum_counts_reads_and_checks_that_fail(self):
        cluster = self.cluster(2, {"election-timeout": 5000, "api-timeout": 500}).start()
        cluster.wait_until_writable()
        leader, [follower] = cluster.wait_for_leader(), cluster.followers()
        check = ['name="linearizable_read"', 'type="readyz"']
        e2e.wait_until(lambda: get(leader, "/readyz") == "ok\n", "the leader is ready")
        self.assertEqual(total(leader, "etcd_server_healthcheck", *check), 1)
        counters = [["etcd_server_slow_read_indexes_total"], ["etcd_server_read_indexes_failed_total"]]
        counters += [["etcd_server_healthchecks_total", *check, 'status="error"']]
        before = [total(leader, *counter) for counter in counters]

        follower.pause()
        self.assertIn("linearizable_read failed", get(leader, "/readyz"))
        self.assertEqual(total(leader, "etcd_server_healthcheck", *check), 0)
        for counter, value in zip(counters, before):
            e2e.wait_until(lambda: total(leader, *counter) > value, f"{counter[0]} rises")

    def test_only_a_promotion_on_request_is_counted(self):
        machines = Machines(self, 3, {"election-timeout": 5000}, secret=True)
        leader, voter, learner = machines.nodes
        machines.bootstrap(1)
        machines.join(voter, "node-2", [leader])
        wait_for_members([leader, voter])
        self.assertEqual(total(leader, "etcd_server_learner_promote_successes"), 0)

        machines.join(learner, "node-3", [leader], "--learner")
        e2e.wait_until(lambda: member_command("promote", "node-3", nodes=[leader]).returncode == 0, "the learner is promoted")
        self.assertEqual(total(leader, "etcd_server_learner_promote_successes"), 1)


if __name__ == "__main__":
    unittest.main(verbosity=2)
