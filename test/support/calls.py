"""Calls a node as different clients do: over gRPC, through the JSON gateway, or with one of our commands."""

import http.client
import json
import socket
import struct

from support import cluster as e2e
from support.http2 import DATA, END_HEADERS, END_STREAM, HEADERS, SETTINGS, WINDOW_UPDATE, field, frame

GO_CLIENT, JETCD, NODE = {"client-api-version": "3.7"}, {"user-agent": "grpc-java-netty/1.70.0"}, {"user-agent": "grpc-node-js/1.14.7"}
UNKNOWN, APISIX = {"user-agent": "grpc-c++/1.51.1"}, "lua-resty-http/0.16.1 (Lua)"


def json_call(node, path, body, user_agent, headers=None):
    """Returns the connection, without waiting for the response."""
    connection = http.client.HTTPConnection(node.api_host, node.api_port, e2e.WAIT_S)
    connection.request("POST", f"/v3/{path}", json.dumps(body), {"User-Agent": user_agent, "Connection": "close", **(headers or {})})
    return connection


def command(node, *arguments, **named):
    """Runs one of our commands, most of which speak gRPC, against this node alone."""
    return e2e.coracle(arguments[0], f"--endpoints={node.endpoint()}", *arguments[1:], **named)


def open_stream(node, method, path, body=None):
    """Returns a streaming response, as a file."""
    connection = http.client.HTTPConnection(node.api_host, node.api_port)
    connection.request(method, path, body, {"Connection": "close"})
    return connection.getresponse()


def cause_load(node, light="cart/2"):
    """The program reports/1 is the heaviest client, and `light` the second. Returns when the node reports all their requests."""
    with node.client() as client:
        client.request("PUT", "/v1/data/shop/orders/1", b"x" * 500_000, {"User-Agent": "reports/1"})
        for _ in range(100):
            client.request("GET", "/v1/data?prefix=shop/orders/", None, {"User-Agent": "reports/1"})
    with node.client() as client:
        for _ in range(5):
            client.request("PUT", "/v1/data/shop/carts/1", b"x" * 500_000, {"User-Agent": light})

    def is_reported():
        return any(row["program"] == light and row["requests"] == 5 for row in node.request("GET", "/v1/load?since=900").json()["clients"])

    e2e.wait_until(is_reported, "the report of the load", interval=0.25)


class Streams:
    """An HTTP/2 connection with any number of requests in flight. Only the bodies of responses are kept."""

    def __init__(self, node, token=None):
        self.socket = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
        windows = frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.begin = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + windows
        self.token = token
        self.next = 1
        self.received = b""

    def send(self, path, body=None, kind="application/json", count=1, headers=None):
        """Sends the same request `count` times. Without a body, the streams stay open."""
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost", "content-type": kind, **(headers or {})}
        if self.token is not None:
            fields["authorization"] = self.token
        head = b"".join(field(name, value) for name, value in fields.items())
        frames, self.begin = [self.begin], b""
        for _ in range(count):
            frames.append(frame(HEADERS, END_HEADERS, self.next, head))
            if body is not None:
                frames.append(frame(DATA, END_STREAM, self.next, body))
            self.next += 2
        try:
            self.socket.sendall(b"".join(frames))
        except OSError:
            pass  # the node has closed the connection to admit other clients

    def read_responses(self, count):
        """Returns the bodies of the next `count` responses."""
        bodies = []
        while len(bodies) < count:
            while len(self.received) < 9 or len(self.received) < 9 + int.from_bytes(self.received[:3], "big"):
                more = self.socket.recv(1 << 20)
                if not more:
                    raise ConnectionError("the node closed the connection")
                self.received += more
            size, kind, flags = int.from_bytes(self.received[:3], "big"), self.received[3], self.received[4]
            payload, self.received = self.received[9 : 9 + size], self.received[9 + size :]
            if kind == SETTINGS and not flags:
                self.socket.sendall(frame(SETTINGS, 1, 0, b""))
            if kind == DATA and payload:
                bodies.append(payload)
        return bodies
