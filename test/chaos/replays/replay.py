"""Shared code for the replays of README.md: clusters that can be partitioned and can lose power, and assertions.

A replay injects the fault that made another system fail. It checks that the fault has really happened, and then what Coracle does.

CORACLE_TEST_MUTANT   a planted bug for all nodes; it needs build/sim/coracle (test_planted.py)
"""

import base64
import http.client
import json
import os
import pathlib
import socket
import unittest

from support import cluster as e2e
from support import lossy, nemesis

ROOT = pathlib.Path(__file__).resolve().parents[3]

# Requests complete or fail within a second. Snapshots are frequent, and little log is retained.
HASTY = nemesis.SETTINGS
# Requests wait until they succeed, so that each write happens exactly once.
PATIENT = {**HASTY, "api-timeout": 60000, "api-fwd-timeout": 60000, "snapshot-log-bytes": "64MiB", "history-bytes": "256MiB"}
# With these settings, a node doesn't detect an unresponsive peer for the duration of a test.
UNSUSPECTING = {"election-timeout": 600000, "rpc-timeout": 600000}

MUTANT = os.environ.get("CORACLE_TEST_MUTANT")


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def decoded(text):
    return base64.b64decode(text).decode()


def configure(node, settings):
    """Changes settings for the node's next start."""
    kept = [flag for flag in node.flags if flag[2:].partition("=")[0] not in settings]
    node.flags = kept + [f"--{name}={value}" for name, value in settings.items()]


def status(node):
    return e2e.wait_until(lambda: node.assert_alive() or node.cluster(), f"{node.name} responds")


def wait_for_log(node, text, count=1):
    e2e.wait_until(lambda: node.assert_alive() or node.log().count(text) >= count, f"{node.name} logs '{text}'")


def succeed(node, method, path, body=None, statuses=(200,)):
    """Repeats a request while the node can't serve it. Returns the response, which must have one of these statuses."""

    def attempt():
        node.assert_alive()
        try:
            response = node.request(method, path, body)
        except e2e.Unavailable:
            return None
        return response if response.status < 500 else None

    response = e2e.wait_until(attempt, f"{method} {path} through {node.name}")
    assert response.status in statuses, f"{method} {path} through {node.name}: {response}"
    return response.json()


def call(node, method, **request):
    """Calls a method of the etcd interface, such as kv/range."""
    return succeed(node, "POST", f"/v3/{method}", request)


def put(node, key, value):
    return succeed(node, "POST", "/v1/data", {"k": key, "v": value})["revision"]


def get(node, key, query=""):
    return succeed(node, "GET", f"/v1/data/{key}{query}", statuses=(200, 404)).get("v")


def fill(node, prefix, count=20):
    """Writes keys whose values are easy to find in a file. Returns them."""
    written = {f"{prefix}/{i:03}": f"<{prefix} {i:03}>" * 20 for i in range(count)}
    for key, value in written.items():
        put(node, key, value)
    return written


def snapshot(node):
    return succeed(node, "POST", "/v1/snapshot")["index"]


def drop_log(nodes, after_index):
    """Writes until all of these nodes have compacted the entry after this index. A node that lacks that entry then needs a
    snapshot."""

    def dropped():
        # The condition is false, so this fills the log but not the store.
        ballast = {"if": [{"k": "ballast", "v": "never"}], "then": [{"op": "put", "k": "ballast", "v": e2e.incompressible(1_000_000)}]}
        succeed(nodes[0], "POST", "/v1/txn", ballast)
        for node in nodes:
            snapshot(node)
        return all(status(node)["first_index"] > after_index + 1 for node in nodes)

    e2e.wait_until(dropped, "old log is removed")


def wait_until_certain(nodes):
    """Waits until no node is recovering, and until a write has recorded that on all disks (docs/design/recovery.md, 'Limits')."""
    for node in nodes:
        e2e.wait_until(lambda: not status(node)["recovering"], f"{node.name} has recovered")
    put(nodes[0], "certain", "yes")
    index = status(nodes[0])["commit_index"]
    for node in nodes:
        e2e.wait_until(lambda: node.metrics()["coracle_raft_durable_index"] >= index, f"{node.name} has synced its log")


def find(node, pattern, text):
    """Returns the node's last file with this pattern that contains the text, and the text's last offset in it."""
    for path in sorted(node.data.glob(pattern), reverse=True):
        if (offset := path.read_bytes().rfind(text.encode())) >= 0:
            return path, offset
    raise AssertionError(f"no {pattern} of {node.name} contains {text}")


def flip(path, offset):
    """Flips one bit. Returns the original byte."""
    with open(path, "r+b") as file:
        byte = os.pread(file.fileno(), 1, offset)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 1]), offset)
        os.fsync(file.fileno())
    return byte


def kill(nodes):
    """Kills the nodes simultaneously."""
    for node in nodes:
        node.assert_alive()
        node.exit_expected = True
        node.process.kill()
    for node in nodes:
        node.wait()


def lose_power(nodes):
    """Kills the nodes, and drops all unsynced data from their disks. An unsynced canary file verifies that the disks really drop
    it."""
    for node in nodes:
        (node.disk.mount / "unsynced").write_text("lost")
    for node in nodes:
        node.assert_alive()
        node.exit_expected = True
        node.process.kill()
        node.disk.command("cut")
    for node in nodes:
        node.wait()
        node.disk.drop()
        canary = node.disk.mount / "unsynced"
        assert not canary.exists() or canary.read_text() != "lost", f"the disk of {node.name} lost nothing"


def send(node, request):
    """Opens a connection and sends this HTTP request. The kernel accepts both, even if the node is paused."""
    connection = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
    connection.sendall(f"{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".encode())
    return connection


class Watch:
    """A watch stream of the etcd API, with one watcher per request. Nothing is read from it until the test does so."""

    def __init__(self, test, node, *requests):
        self.connection = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
        test.addCleanup(self.connection.close)
        self.connection.request("POST", "/v3/watch", "".join(map(json.dumps, requests)))
        self.response = self.connection.getresponse()
        test.addCleanup(self.response.close)
        test.assertTrue(self.next().get("created"))

    @staticmethod
    def of(prefix, **fields):
        """Returns the request for a watcher of all keys below `prefix`/."""
        return {"create_request": {"key": encoded(prefix + "/"), "range_end": encoded(prefix + "0"), **fields}}

    def next(self):
        return json.loads(self.response.readline())["result"]

    @staticmethod
    def events(message):
        """Returns (revision, PUT or DELETE, key) for each event."""
        return [(int(e["kv"]["mod_revision"]), e.get("type", "PUT"), decoded(e["kv"]["key"])) for e in message.get("events", [])]

    def until(self, revision):
        """Returns all events up to this revision, which must have at least one event."""
        events = []
        while not events or events[-1][0] < revision:
            message = self.next()
            assert not message.get("canceled"), message
            events += self.events(message)
        return events


class Replay(e2e.TestCase):
    def cables(self, size):
        if not e2e.namespaces_work():
            raise unittest.SkipTest("no network namespaces here")
        return self.network(size)

    def begin(self, size=3, settings=HASTY, cables=False, disks=False, start=True):
        """Starts a cluster, and returns its nodes. With `cables`, they can be partitioned. With `disks`, they can lose power."""
        network = self.cables(size) if cables else None
        if disks:
            if reason := lossy.why_not():
                raise unittest.SkipTest(reason)
            self.members = nemesis.ChaosCluster(size, network, 1, e2e.BINARY)
            self.addCleanup(self.members.close)
            self.addCleanup(self._show_logs, self.members)
        else:
            self.members = self.cluster(size, network=network)
        self.nodes = self.members.nodes
        for node in self.nodes:
            configure(node, settings)
            node.environment.update({"CORACLE_MUTANT": MUTANT} if MUTANT else {})
        if start:
            self.start(self.nodes)
            self.members.wait_until_writable()
            wait_until_certain(self.nodes)
        return self.nodes

    def begin_with_unsuspecting_leader(self, size, settings=HASTY, **named):
        """The first node becomes leader, and doesn't step down until it learns of a higher term."""
        nodes = self.begin(size, settings, **named)
        self.restart_with(nodes[:1], UNSUSPECTING)
        return nodes

    def begin_with_fixed_leader(self, settings=HASTY, timers=UNSUSPECTING):
        """The first of three nodes leads, and there are no elections."""
        nodes = self.begin(3, settings)
        self.restart_with(nodes, timers)
        return nodes

    def restart_with(self, nodes, settings):
        for node in nodes:
            node.kill()
            configure(node, settings)
            node.start()
            self.make_leader(self.nodes[0])
            e2e.wait_until_writable(node)

    def start(self, nodes):
        for node in nodes:
            node.start()

    def make_leader(self, node):
        def leads():
            leader = self.members.wait_for_leader()
            if leader is not node:
                leader.request("POST", "/v3/maintenance/transfer-leadership", {"targetID": int(status(node)["member_id"], 16)})
            return leader is node and e2e.accepts_write(node)

        e2e.wait_until(leads, f"{node.name} leads")

    def cut_off(self, minority):
        """Drops all packets between these nodes and the others, in both directions."""
        for i, one in enumerate(self.nodes):
            for j, other in enumerate(self.nodes):
                if (one in minority) != (other in minority):
                    self.members.network.cut(i, j)

    def heal(self):
        self.members.network.heal()

    def cut_off_leader(self):
        """Partitions the first node while it is leader. On a busy machine, the others may have deposed it earlier."""

        def alone():
            self.heal()
            self.make_leader(self.nodes[0])
            self.cut_off(self.nodes[:1])
            put(self.nodes[1], "the others", "continue")
            return status(self.nodes[0])["role"] == "leader"

        e2e.wait_until(alone, "two nodes lead")

    def assert_hold(self, nodes, written):
        """Each node must return all that was written, and the nodes must be equal."""
        for node in nodes:
            found = {item["k"]: item["v"] for item in succeed(node, "GET", "/v1/data?prefix=&limit=10000")["data"]}
            lost = [key for key, value in written.items() if found.get(key) != value]
            self.assertFalse(lost, f"acknowledged writes are lost on {node.name}")
        e2e.wait_until_equal(nodes)

    def assert_serve_nothing(self, nodes):
        """Each node must fail a read and a write. This takes several election timeouts."""
        for node in nodes:
            e2e.wait_until(lambda: node.assert_alive() or nemesis.is_listening(node), f"{node.name} responds")
        for node in nodes:
            for method, body in (("GET", None), ("PUT", b"x")):
                response = node.request(method, "/v1/data/rejected", body)
                self.assertIn(response.status, (503, 504), f"{node.name} serves although it must not")
