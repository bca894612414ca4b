"""Tests that no accident of a client gets a node with 128 MiB killed, and that honest clients finish beside it."""

import contextlib
import json
import os
import resource
import select
import struct
import threading

import cluster as e2e
import memory_limits
from archiver import call, encoded
from memory_limits import MIB
from test_budgets import DATA, Streams, frame
from test_request_cost import submessage

LIMIT = 128 * MIB
CROWD = 500
LIST_KEYS, LIST_VALUE_BYTES = 100, 200_000


def grpc_message(content):
    return struct.pack(">BI", 0, len(content)) + content


def is_reset(stream):
    """Returns True once the node has reset the connection, even if data is still unread."""
    poll = select.poll()
    poll.register(stream, select.POLLRDHUP)
    return bool(poll.poll(0))


class BackstopTest(memory_limits.TestCase):
    def setUp(self):
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
        (self.node,) = self.started([LIMIT], {"bcrypt-cost": 4}).nodes

    def streams(self, token=None):
        streams = Streams(self.node, token)
        self.addCleanup(streams.socket.close)
        return streams

    def watch(self, key, token=None):
        watch = self.streams(token)
        watch.send("/v3/watch", json.dumps({"create_request": {"key": encoded(key)}}).encode())
        self.assertIn(b'"created"', watch.read_responses(1)[0])
        return watch

    def rejections(self, budget):
        return self.node.metrics()[f'coracle_over_budget_total{{budget="{budget}"}}']

    def assert_stayed_in_memory(self):
        self.node.assert_alive()
        self.assert_memory(self.node.peak_bytes(), LIMIT)
        self.assertEqual(self.node.metrics()["coracle_memory_overflow_bytes"], 0)

    def leak_watches(self):
        """Creates watches, and reads their confirmations, until the node closes the connection."""
        leaker = self.streams()
        leaker.send("/etcdserverpb.Watch/Watch", kind="application/grpc")
        create = grpc_message(submessage(1, submessage(1, b"leaked/" + b"k" * 200)))
        with contextlib.suppress(OSError):
            while True:
                leaker.socket.sendall(frame(DATA, 0, 1, create * 30))
                confirmed_count = 0
                while confirmed_count < 30:
                    confirmed_count += leaker.read_responses(1)[0].count(b"\x18\x01")

    def list_without_reading(self):
        """Asks for large values on many connections, and never reads them."""
        sockets = []
        for _ in range(60):
            stalled = self.streams()
            stalled.send("/v3/kv/range", json.dumps({"key": encoded("list/000")}).encode(), count=10)
            sockets.append(stalled.socket)
        return sockets

    def test_honest_clients_finish_beside_a_leak_and_a_client_that_does_not_read(self):
        with self.node.client() as client:
            for number in range(LIST_KEYS):
                self.assertEqual(client.request("PUT", f"/v1/data/list/{number:03}", os.urandom(LIST_VALUE_BYTES)).status, 200)
        crowd = [self.watch("config") for _ in range(CROWD)]

        leak = threading.Thread(target=self.leak_watches, daemon=True)
        leak.start()
        stalled = self.list_without_reading()
        everything = {"key": encoded("list/"), "range_end": encoded("list0")}
        while True:
            self.assertEqual(len(call(self.node, "kv/range", everything)["kvs"]), LIST_KEYS)
            crowd.append(self.watch("config"))
            leak.join(1)
            if not leak.is_alive():
                break

        call(self.node, "kv/put", {"key": encoded("config"), "value": encoded("new")})
        for watch in crowd:
            self.assertIn(encoded("new").encode(), watch.read_responses(1)[0])
        self.assertTrue(any(map(is_reset, stalled)))
        self.assertGreater(self.rejections("watches"), 0)
        self.assertRegex(self.node.log(), r"budget=memory count=\d+ .*host=127")
        self.assert_stayed_in_memory()

    def test_guests_stay_within_the_budget_and_disturb_no_user(self):
        call(self.node, "auth/user/add", {"name": "root", "password": "secret"})
        call(self.node, "auth/user/grant", {"user": "root", "role": "root"})
        call(self.node, "auth/enable", {})
        token = call(self.node, "auth/authenticate", {"name": "root", "password": "secret"})["token"]
        watches = [self.watch("config", token) for _ in range(CROWD)]

        for _ in range(1500):
            self.streams().send("/etcdserverpb.Watch/Watch", kind="application/grpc", count=30)
        self.assertGreater(self.rejections("memory"), 0)

        watches.append(self.watch("config", token))
        put = {"key": encoded("config"), "value": encoded("new")}
        self.assertEqual(self.node.request("POST", "/v3/kv/put", put, {"Authorization": token}).status, 200)
        for watch in watches:
            self.assertIn(encoded("new").encode(), watch.read_responses(1)[0])
        self.assert_stayed_in_memory()

    def test_large_uploads_wait_at_the_client(self):
        """Together, the requests are twice as large as the writes that may wait in the log."""
        load = ["--connections=300", "--keys=300", "--count=300", "--value-size=200000"]
        for protocol in ([], ["--grpc"]):
            with self.subTest(protocol):
                done = e2e.coracle("bench", *protocol, *load, f"--endpoints={self.node.endpoint()}")
                self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
                self.assertEqual((self.rejections("memory"), self.rejections("requests")), (0, 0))
        self.node.assert_alive()


if __name__ == "__main__":
    e2e.main()
