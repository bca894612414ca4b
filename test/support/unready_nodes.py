"""Requests for a node that must not serve data yet, and those that it may respond to."""

import socket
import struct

from support import cluster as e2e
from support import header_blocks
from support.calls import JETCD
from support.http2 import frame

KEY, VALUE = "classified/key", "confidential"
LOCAL_READ = f"/v1/data/{KEY}?serializable=true"

# Everything else must be rejected, also routes and methods that are added later.
OPEN_ROUTES = {"/v1/cluster", "/v1/findings", "/health", "/livez", "/livez/", "/readyz", "/readyz/", "/version", "/metrics", "/",
               "/console", "/console/"}
OPEN_METHODS = {"Maintenance/Status", "Health/Check", "Health/List", "Health/Watch"}


def send(node, user, method, path, body=None, headers=None):
    with e2e.Client(node.api_host, node.api_port, user=user) as client:
        return client.request(method, path, body, headers)


def call(node, path):
    """Sends an empty message over gRPC, as jetcd. Returns the first message of the response, or None, and the trailers."""
    fields = {":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": path, "content-type": "application/grpc", **JETCD}
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items()).encode("ascii")
    request = frame(4, 0, 0, b"") + frame(1, 4, 1, block) + frame(0, 1, 1, bytes(5))
    with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as connection, connection.makefile("rb") as frames:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + request)
        while True:
            size, kind, flags, stream = struct.unpack(">IBBI", b"\0" + frames.read(9))
            payload = frames.read(size)
            if stream == 1 and kind == 0:
                return payload, b""
            if stream == 1 and flags & 1:
                return None, header_blocks.decoded(payload)


def is_live(node):
    try:
        return send(node, None, "GET", "/livez").status == 200
    except e2e.Unavailable:
        return False
