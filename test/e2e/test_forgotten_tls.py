"""A user forgets https:// for a port that speaks only TLS. No command may send it credentials."""

# suite: ci

import contextlib
import socket
import struct
import threading

from support import cluster as e2e
from support import header_blocks

DATA, HEADERS, PREFACE_BYTES = 0, 1, 24
TLS_ALERT = bytes([21, 3, 3, 0, 2, 2, 70])


class SlowTlsPort:
    """Records what clients send. Its alert comes late and in two pieces, so they have every chance to send more."""

    def __init__(self, case):
        self.listener, self.received, self.threads = case.enterContext(socket.create_server(("127.0.0.1", 0))), [], []
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                self.received.append(bytearray())
                threading.Thread(target=self.record, args=(self.listener.accept()[0], self.received[-1]), daemon=True).start()

    def record(self, connection, received):
        connection.settimeout(0.1)
        with connection, contextlib.suppress(OSError):
            for piece in TLS_ALERT[:2], TLS_ALERT[2:], b"":
                with contextlib.suppress(TimeoutError):
                    while data := connection.recv(65536):
                        received += data
                connection.sendall(piece)

    def requests(self):
        """Returns the headers and bodies of all requests since the last call."""
        found = set()
        for received in self.received:
            rest, received[:] = bytes(received[PREFACE_BYTES:]), b""
            while len(rest) >= 9:
                size, kind = divmod(struct.unpack(">I", rest[:4])[0], 256)
                if kind in (DATA, HEADERS) and size > 0:
                    found.add(header_blocks.decoded(rest[9 : 9 + size]) if kind == HEADERS else rest[9 : 9 + size])
                rest = rest[9 + size :]
        return found


class ForgottenTlsTest(e2e.TestCase):
    def test_only_the_request_for_the_version_is_sent(self):
        port, directory, woken = SlowTlsPort(self), self.directory(), set()
        for command in "status", "doctor", "history k", "usage", "member list", "get k", "put k v", "backup a.snap", "etcdctl endpoint health":
            with self.subTest(command):
                timeout = "--command-timeout=500ms" if "etcdctl" in command else "--timeout=500"
                done = e2e.coracle(*command.split(), f"--endpoints={port.endpoint}", "--user=root:secret", timeout, cwd=directory)
                self.assertNotEqual(done.returncode, 0, done)
                self.assertTrue(any(port.received), done)
                for request in port.requests():
                    woken.add(command)
                    self.assertIn(b":path: /version\n", request)
                    self.assertNotIn(b"authorization", request)
        self.assertIn("status", woken)


if __name__ == "__main__":
    e2e.main()
