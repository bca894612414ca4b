"""Tests that no accident of a client gets a node with 128 MiB killed, and that honest clients finish beside it."""

# suite: ci

import collections
import contextlib
import itertools
import os
import socket
import threading

from support import cluster as e2e
from support import crowds, memory_limits
from support.archiver import call
from support.crowds import LIMIT
from support.memory_limits import MIB


class BackstopTest(crowds.TestCase, memory_limits.TestCase):
    def setUp(self):
        super().setUp()
        (self.node,) = self.started([LIMIT], {"bcrypt-cost": 4}).nodes

    def assert_stayed_in_memory(self):
        self.node.assert_alive()
        self.assert_memory(self.node.peak_bytes(), LIMIT)
        self.assertEqual(self.node.metrics()["coracle_memory_overflow_bytes"], 0)

    def test_honest_clients_finish_beside_a_leak_and_a_client_that_does_not_read(self):
        self.assert_honest_clients_finish_beside_accidents()
        self.assert_stayed_in_memory()

    def test_guests_stay_within_the_budget_and_disturb_no_user(self):
        self.assert_flood_of_guests_disturbs_no_user()
        self.assert_stayed_in_memory()

    def test_idle_guests_leave_before_a_growing_store_overflows(self):
        call(self.node, "auth/user/add", {"name": "root", "password": "secret"})
        call(self.node, "auth/user/grant", {"user": "root", "role": "root"})
        call(self.node, "auth/enable", {})
        token = call(self.node, "auth/authenticate", {"name": "root", "password": "secret"})["token"]
        for _ in range(600):
            self.streams().send("/etcdserverpb.Watch/Watch", kind="application/grpc", count=30)

        with self.node.client() as client:
            for number in range(750):
                response = client.request("PUT", f"/v1/data/{number}", os.urandom(100_000), {"Authorization": f"Bearer {token}"})
                self.assertEqual(response.status, 200)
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


def unfinished_client_hello(size):
    """Returns TLS records with a ClientHello of this size, without its last bytes."""
    message = b"\x01" + size.to_bytes(3, "big") + bytes(size)
    fragments = [message[at : at + 16384] for at in range(0, len(message), 16384)]
    return b"".join(b"\x16\x03\x01" + len(fragment).to_bytes(2, "big") + fragment for fragment in fragments)[:-5]


class PeerPortTest(memory_limits.TestCase):
    @contextlib.contextmanager
    def flooded(self, node, hello):
        """Hosts with many addresses keep opening connections. The block begins once they are more than the port holds."""
        stop, is_full = threading.Event(), threading.Event()

        def flood():
            held = collections.deque()
            for number in itertools.count():
                if stop.wait(0.002):
                    break
                with contextlib.suppress(OSError):
                    held.append(socket.create_connection((node.rpc_host, node.rpc_port), 1, (f"127.1.0.{1 + number % 250}", 0)))
                    held[-1].sendall(hello)
                if len(held) > 600:
                    is_full.set()
                    held.popleft().close()
            for connection in held:
                connection.close()

        thread = threading.Thread(target=flood)
        thread.start()
        try:
            self.assertTrue(is_full.wait(e2e.WAIT_S))
            yield
        finally:
            stop.set()
            thread.join()

    def test_unfinished_handshakes_take_little_memory_and_keep_no_member_out(self):
        first, second = self.started([LIMIT, LIMIT]).nodes
        before_bytes = first.peak_bytes()
        for hello_bytes in (128 * 1024, 16000):
            with self.subTest(hello_bytes=hello_bytes):
                second.stop()
                with self.flooded(first, unfinished_client_hello(hello_bytes)):
                    second.start()
                    e2e.wait_until_writable(second)
                self.assert_memory(first.peak_bytes() - before_bytes, 16 * MIB)


if __name__ == "__main__":
    e2e.main()
