"""Crowds of clients, and their accidents, for a node with 128 MiB. test/e2e/test_backstop.py runs them on the host, and
test/machines/test_memory.py under cgroup v2."""

import contextlib
import json
import os
import resource
import select
import threading

from support import cluster as e2e
from support.archiver import call, encoded
from support.calls import Streams
from support.http2 import DATA, frame, grpc_message
from support.memory_limits import MIB
from support.protobuf import field

LIMIT = 128 * MIB
CROWD = 500
LIST_KEYS, LIST_VALUE_BYTES = 100, 200_000
LEAKING_STREAMS = 8
LEAK_STEP_BYTES = 6000  # for each stream; its flow-control window always has that much left


def is_reset(stream):
    """Returns True once the node has reset the connection, even if data is still unread."""
    poll = select.poll()
    poll.register(stream, select.POLLRDHUP)
    return bool(poll.poll(0))


class TestCase(e2e.TestCase):
    """A subclass starts self.node, and checks afterward that it has stayed within its memory."""

    def setUp(self):
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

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

    def leak_watches(self, key_bytes):
        """Creates watches, and reads their confirmations, until the node closes the connection."""
        leaker = self.streams()
        leaker.send("/etcdserverpb.Watch/Watch", kind="application/grpc", count=LEAKING_STREAMS)
        count = LEAK_STEP_BYTES // key_bytes

        def create_requests():
            return b"".join(grpc_message(field(1, field(1, os.urandom(key_bytes)))) for _ in range(count))

        with contextlib.suppress(OSError):
            while True:
                leaker.socket.sendall(b"".join(frame(DATA, 0, 2 * number + 1, create_requests()) for number in range(LEAKING_STREAMS)))
                confirmed_count = 0
                while confirmed_count < count * LEAKING_STREAMS:
                    confirmed_count += leaker.read_responses(1)[0].count(b"\x18\x01")

    def list_without_reading(self):
        """Asks for large values on many connections, and never reads them."""
        sockets = []
        for _ in range(60):
            stalled = self.streams()
            stalled.send("/v3/kv/range", json.dumps({"key": encoded("list/000")}).encode(), count=10)
            sockets.append(stalled.socket)
        return sockets

    def assert_honest_clients_finish_beside_accidents(self, leaked_key_bytes=200, list_interval_s=1):
        with self.node.client() as client:
            for number in range(LIST_KEYS):
                self.assertEqual(client.request("PUT", f"/v1/data/list/{number:03}", os.urandom(LIST_VALUE_BYTES)).status, 200)

        # The budget follows the store once a second. Clients that take their memory before then may keep it, and the store overflows instead.
        budget_max = 3 / 4 * LIMIT - LIST_KEYS * LIST_VALUE_BYTES
        e2e.wait_until(lambda: self.node.metrics()["coracle_client_memory_budget_bytes"] <= budget_max + MIB, "the budget to make space for the store")
        crowd = [self.watch("config") for _ in range(CROWD)]

        leak = threading.Thread(target=self.leak_watches, args=(leaked_key_bytes,), daemon=True)
        leak.start()
        stalled = self.list_without_reading()
        everything = {"key": encoded("list/"), "range_end": encoded("list0")}
        while True:
            self.assertEqual(len(call(self.node, "kv/range", everything)["kvs"]), LIST_KEYS)
            crowd.append(self.watch("config"))
            leak.join(list_interval_s)
            if not leak.is_alive():
                break

        call(self.node, "kv/put", {"key": encoded("config"), "value": encoded("new")})
        for watch in crowd:
            self.assertIn(encoded("new").encode(), watch.read_responses(1)[0])
        self.assertTrue(any(map(is_reset, stalled)))
        self.assertGreater(self.rejections("watches"), 0)
        own_host, _ = crowd[0].socket.getsockname()
        self.assertRegex(self.node.log(), rf"budget=memory count=\d+ .*host={own_host}")

    def assert_flood_of_guests_disturbs_no_user(self):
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
