"""Calls a node as different clients do: over gRPC, through the JSON gateway, or with one of our commands."""

import contextlib
import http.client
import json
import socket

from support import cluster as e2e
from support import header_blocks, http2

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


def connect_http2(node, window_bytes=None):
    return http2.Connection(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S), window_bytes)


def first_grpc_response(node, path, message=b"", metadata=None):
    """Returns the first message of the response, with its length prefix, and b"". If the call ends without one, returns None and the trailers."""
    with connect_http2(node) as connection:
        connection.send_call(path, message, metadata)
        while True:
            frame = connection.next_frame()
            if frame.kind == http2.DATA:
                return frame.payload, b""
            if frame.ends_stream():
                return None, header_blocks.decoded(frame.payload)


class Streams:
    """An HTTP/2 connection with any number of requests in flight. Only the bodies of responses are kept."""

    def __init__(self, node, token=None):
        self.connection = connect_http2(node, http2.WINDOW_BYTES_MAX)
        self.socket = self.connection.socket
        self.token = token

    def send(self, path, body=None, kind="application/json", count=1, headers=None):
        """Sends the same request `count` times. Without a body, the streams stay open."""
        fields = {"content-type": kind, **(headers or {})}
        if self.token is not None:
            fields["authorization"] = self.token
        with contextlib.suppress(OSError):  # the node has closed the connection to admit other clients
            self.connection.send(b"".join(self.connection.request(path, body, fields) for _ in range(count)))

    def read_responses(self, count):
        """Returns the bodies of the next `count` responses."""
        bodies = []
        while len(bodies) < count:
            frame = self.connection.next_frame()
            if frame.kind == http2.SETTINGS:
                self.connection.acknowledge(frame)
            if frame.kind == http2.DATA and frame.payload:
                bodies.append(frame.payload)
        return bodies
