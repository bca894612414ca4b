"""Sends the reports of an archiver or a restore drill (src/api/status/backup_status.h) to a node."""

import socket
import struct

from support import cluster as e2e

VERIFYING, SAFE, UNRESTORABLE, DRILL_PASSED, DRILL_FAILED = range(1, 6)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def frame(kind, flags, stream, payload):
    return struct.pack(">IBBI", len(payload), kind, flags, stream)[1:] + payload


def auth_status(node, message, token=None):
    """Returns True if the call has succeeded."""
    path = "/etcdserverpb.Auth/AuthStatus"
    headers = {":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": path, "content-type": "application/grpc"}
    headers |= {"token": token} if token else {}
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items()).encode("ascii")
    request = frame(4, 0, 0, b"") + frame(1, 4, 1, block) + frame(0, 1, 1, struct.pack(">BI", 0, len(message)) + message)
    with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as connection, connection.makefile("rb") as frames:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + request)
        while True:
            size, kind, flags, stream = struct.unpack(">IBBI", b"\0" + frames.read(9))
            frames.read(size)
            if stream == 1 and (kind == 0 or flags & 1):
                return kind == 0


def report(node, kind, target, problem="", age_s=0, token=None):
    fields = field(1, kind) + field(2, target.encode()) + field(3, problem.encode()) + field(4, 1) + field(5, age_s * 1000)
    return auth_status(node, field(1003, fields), token)
