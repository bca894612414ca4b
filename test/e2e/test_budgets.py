"""Tests each row of the table 'Budgets' in docs/reference/limits.md: a greedy client exhausts the budget, and other clients must still be served.
A row without a greedy client in this file fails the test."""

# suite: nightly, optimized

import base64
import json
import re
import socket
import struct

from support import cluster as e2e
from support.calls import Streams

CONNECTIONS = 100
MIB = 1 << 20


def encode(text):
    return base64.b64encode(text.encode()).decode()


class BudgetsTest(e2e.TestCase):
    def setUp(self):
        settings = {
            "max-connections": CONNECTIONS,
            "connection-memory-bytes": 16 * MIB,
            "quota-bytes": 32 * MIB,
        }
        self.node = self.cluster(1, settings).start().nodes[0]
        e2e.wait_until_writable(self.node)
        self.kept = []  # connections of greedy clients
        self.addCleanup(lambda: [stream.close() for stream in self.kept])
        for name in ("root", "alice", "bob"):
            self.call("auth/user/add", {"name": name, "password": name})
            self.call("auth/role/add", {"name": name})
            keys = {"key": encode(name + "/"), "range_end": encode(name + "0"), "permType": "READWRITE"}
            self.call("auth/role/grant", {"name": name, "perm": keys})
            self.call("auth/user/grant", {"user": name, "role": name})
        self.call("auth/enable", {})
        self.tokens = {name: self.login(name) for name in ("root", "alice", "bob")}

    def call(self, path, body, user=None):
        """Makes a request over a new connection, which must succeed."""
        headers = {"Authorization": self.tokens[user]} if user else {}
        response = self.node.request("POST", f"/v3/{path}", body, headers)
        self.assertEqual(response.status, 200, response)
        return response.json()

    def login(self, name):
        return self.call("auth/authenticate", {"name": name, "password": name})["token"]

    def assert_served(self, *users):
        """Everything works for these users, each time over new connections."""
        for _ in range(5):
            for user in users:
                self.call("kv/put", {"key": encode(f"{user}/k"), "value": encode("v")}, user)
                self.call("kv/range", {"key": encode(f"{user}/k")}, user)
                lease = self.call("lease/grant", {"TTL": 60}, user)["ID"]
                self.call("lease/revoke", {"ID": lease}, user)
                watch = Streams(self.node, self.tokens[user])
                watch.send("/v3/watch", json.dumps({"create_request": {"key": encode(f"{user}/k")}}).encode())
                self.assertNotIn(b"canceled", watch.read_responses(1)[0])
                watch.socket.close()

    def connect(self, data=b"", buffer_bytes=None):
        stream = socket.socket()
        if buffer_bytes is not None:
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer_bytes)
        stream.settimeout(e2e.WAIT_S)
        stream.connect((self.node.api_host, self.node.api_port))
        self.kept.append(stream)
        try:
            stream.sendall(data)
        except OSError:
            pass  # the node has closed the connection to admit other clients
        return stream

    # ---- a greedy client for each row of the table; each returns the users who must still be served ----

    def connections(self):
        """Unauthenticated clients hold idle connections and endless streams. alice holds as many with valid credentials."""
        for i in range(2 * CONNECTIONS):
            self.connect()
            anonymous = Streams(self.node)
            self.kept.append(anonymous.socket)
            anonymous.send("/etcdserverpb.Watch/Watch", kind="application/grpc")
            anonymous.send("/grpc.health.v1.Health/Watch", b"\0\0\0\0\0", kind="application/grpc")
            greedy = Streams(self.node, self.tokens["alice"])
            self.kept.append(greedy.socket)
            greedy.send("/v3/watch", json.dumps({"create_request": {"key": encode("alice/k")}}).encode())
        return "root", "bob"

    def memory(self):
        """Unauthenticated clients don't read their responses, and alice opens far more watches than fit."""
        watch = json.dumps({"create_request": {"key": encode("alice/k")}}).encode()
        for _ in range(CONNECTIONS // 4):
            self.connect(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n" * 40, buffer_bytes=2048)
            greedy = Streams(self.node, self.tokens["alice"])
            self.kept.append(greedy.socket)
            greedy.send("/v3/watch", watch, count=1000)
        value = encode("v" * MIB)
        for _ in range(5):
            self.call("kv/put", {"key": encode("bob/large"), "value": value}, "bob")
        return "root", "bob"

    def requests(self):
        """Each of alice's transactions visits many keys. She sends far more than the log admits at once."""
        filler = Streams(self.node, self.tokens["alice"])
        for first in range(0, 20000, 100):
            puts = [{"request_put": {"key": encode(f"alice/{i:05}")}} for i in range(first, first + 100)]
            filler.send("/v3/kv/txn", json.dumps({"success": puts}).encode())
            filler.read_responses(1)
        keys = {"key": encode("alice/"), "range_end": encode("alice0"), "target": "VERSION", "result": "GREATER"}
        put = {"request_put": {"key": encode("alice/k")}}
        txn = json.dumps({"compare": [{**keys, "version": "0"}] * 8, "success": [put]}).encode()
        rejected = 0
        for _ in range(10):
            greedy = Streams(self.node, self.tokens["alice"])
            self.kept.append(greedy.socket)
            greedy.send("/v3/kv/txn", txn, count=100)
            rejected += sum(b"too many requests" in response for response in greedy.read_responses(100))
            self.call("kv/put", {"key": encode("bob/k"), "value": encode("v")}, "bob")
        self.assertGreater(rejected, 0)
        return "root", "bob"

    def watches(self):
        """alice creates watches, and never cancels one. They have to wait, and then her connection is closed."""
        create = json.dumps({"create_request": {"key": encode("alice/k")}}).encode()
        greedy = Streams(self.node, self.tokens["alice"])
        self.kept.append(greedy.socket)
        with self.assertRaises(ConnectionError):
            while True:
                greedy.send("/v3/watch", create * 300)
                received = b""
                while received.count(b'"created"') < 300:
                    received += greedy.read_responses(1)[0]
        return "root", "alice", "bob"

    def leases(self):
        """alice requests leases until she is rejected."""
        greedy = Streams(self.node, self.tokens["alice"])
        self.kept.append(greedy.socket)
        rejected = False
        while not rejected:
            greedy.send("/v3/lease/grant", b'{"TTL": "9000000000"}', count=100)
            rejected = any(b"reached its limit of leases" in response for response in greedy.read_responses(100))
        return "root", "bob"

    def quota(self):
        """alice writes until she is rejected. The rest of the quota is reserved for root."""
        value, status, i = encode("v" * MIB), 200, 0
        while status == 200:
            body = {"key": encode(f"alice/{i}"), "value": value}
            status = self.node.request("POST", "/v3/kv/put", body, {"Authorization": self.tokens["alice"]}).status
            i += 1
        self.assertGreater(i, 20)
        metrics = self.node.metrics()  # etcd's alert for the quota fires above 95 %
        self.assertGreater(metrics["etcd_mvcc_db_total_size_in_bytes"] / metrics["etcd_server_quota_backend_bytes"], 0.95)
        return ("root",)

    def logins(self):
        """Unauthenticated clients guess alice's password over many connections."""
        guess = json.dumps({"name": "alice", "password": "guess"}).encode()
        for _ in range(CONNECTIONS // 4):
            anonymous = Streams(self.node)
            self.kept.append(anonymous.socket)
            anonymous.send("/v3/auth/authenticate", guess, count=50)
        self.tokens["bob"] = self.login("bob")
        self.kept.pop(len(self.kept) // 2).close()
        e2e.wait_until(lambda: self.node.metrics()['coracle_over_budget_total{budget="logins"}'] > 0, "its guesses are dropped")
        return "root", "bob"

    def test_each_row_of_the_table(self):
        text = (e2e.REPOSITORY / "docs/reference/limits.md").read_text()
        table = text[text.index("\n## Budgets\n") :].split("\n## ")[1]
        budgets = re.findall(r"^\|.*\| `(\w+)` \|$", table, re.MULTILINE)
        metric = 'coracle_over_budget_total{budget="%s"}'
        names = [name for name in self.node.metrics() if name.startswith("coracle_over_budget_total")]
        others = re.findall(r"`(\w+)`", table.split("For these, the label `budget` is")[1])
        self.assertEqual(names, [metric % budget for budget in budgets + others])
        for budget in budgets:
            with self.subTest(budget):
                served = getattr(self, budget)()
                self.assert_served(*served)
                self.assertGreater(self.node.metrics()[metric % budget], 0)
                while self.kept:
                    self.kept.pop().close()
                e2e.wait_until(lambda: self.node.metrics()["coracle_client_connections"] < 5, "all are gone")


class RejectionsTest(e2e.TestCase):
    def test_each_rejection_is_counted_once_for_its_limit(self):
        (node,) = self.cluster(1, {"max-concurrent-streams": 10}).start().nodes
        e2e.wait_until_writable(node)
        node.request("PUT", "/v1/quotas?prefix=full/&keys=1")
        node.request("PUT", "/v1/data/full/large", b"x" * MIB)
        read = {"request_range": {"key": encode("full/large")}}

        def send(path, body, **named):
            streams = Streams(node)
            self.addCleanup(streams.socket.close)
            streams.send(path, body, "application/grpc", **named)

        def announce_large_body():
            with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream:
                stream.sendall(b"PUT /v1/data/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000000\r\n\r\n")
                self.assertIn(b" 413 ", stream.recv(100))

        def counts():
            return {name.split('"')[1]: count for name, count in node.metrics().items() if name.startswith("coracle_over_budget")}

        expected = counts()
        for limit, provoke in (
            ("txn_ops", lambda: node.request("POST", "/v1/txn", {"then": [{}] * 129}, {"User-Agent": "greedy"})),
            ("txn_ops", lambda: node.request("POST", "/v3/kv/txn", {"success": [read] * 129})),
            ("cost", lambda: node.request("POST", "/v1/txn", {"then": [{"op": "get", "k": "full/large"}] * 20})),
            ("cost", lambda: node.request("POST", "/v3/kv/txn", {"success": [read] * 20})),
            ("request_size", lambda: node.request("PUT", "/v1/data/k", b"x" * 1_600_000)),
            ("request_size", announce_large_body),
            ("request_size", lambda: node.request("POST", "/v1/txn", {"then": [0] * 200_000})),
            ("request_size", lambda: node.request("POST", "/v3/kv/put", {"key": "aaaa", "value": encode("x" * 1_600_000)})),
            ("request_size", lambda: send("/etcdserverpb.KV/Put", struct.pack(">BI", 0, 100 * MIB))),
            ("streams", lambda: send("/etcdserverpb.Watch/Watch", None, count=11)),
            ("prefix_quota", lambda: node.request("PUT", "/v1/data/full/more", b"")),
        ):
            provoke()
            expected[limit] += 1
            e2e.wait_until(lambda: sum(counts().values()) >= sum(expected.values()), f"rejection {expected[limit]} for {limit}")
            self.assertEqual(counts(), expected)
        self.assertRegex(node.log(), r"budget=txn_ops count=1 .*host=127\S+ program=greedy .*--max-txn-ops")

    def test_the_settings_in_remedies_exist(self):
        """test_hints.py checks those that have another name under `coracle etcd`."""
        source = (e2e.REPOSITORY / "src/api/status/rejections.c").read_text()
        settings = (e2e.REPOSITORY / "test/e2e/data/interface/settings.txt").read_text()
        etcd_flags = e2e.coracle("etcd", "--explain-flags").stdout
        flags = re.findall(r"--[a-z-]+", source)
        self.assertIn("--max-txn-ops", flags)
        for flag in flags:
            self.assertIn(f"\n{flag} ", settings)
            self.assertIn(flag, etcd_flags.split())

    def test_a_response_in_parts_is_one_message(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        for number in range(8):
            node.request("PUT", f"/v1/data/k{number}", b"x" * MIB)
        streams = Streams(node)
        self.addCleanup(streams.socket.close)
        streams.send("/etcdserverpb.KV/Range", struct.pack(">BI", 0, 6) + b"\x0a\x01k\x12\x01l", "application/grpc")
        (first,) = streams.read_responses(1)
        missing = 5 + int.from_bytes(first[1:5], "big") - len(first)
        self.assertGreater(missing, 7 * MIB)
        while missing > 0:
            missing -= len(streams.read_responses(1)[0])
        ranges = {name.split("{")[0]: count for name, count in node.metrics().items() if 'grpc_method="Range"' in name}
        self.assertEqual(ranges["grpc_server_msg_sent_total"], 1)


if __name__ == "__main__":
    e2e.main()
