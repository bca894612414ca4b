"""Runs the client commands against a malicious server: a real node behind a proxy that rewrites the body of each response."""

# suite: nightly

import concurrent.futures
import contextlib
import itertools
import json
import re
import signal
import socket
import subprocess
import threading

from support import cluster as e2e
from support import http2

EVIL = "x\x1b[8m\x9b\n$ ;`touch RAN`;$(touch RAN)'\";touch RAN;#"
INT64_MAX = 2**63 - 1
CONTENT_LENGTH_LITERAL, AGE_LITERAL = b"\x1f\x0d", b"\x1f\x06"  # never-indexed fields with these names (RFC 7541 §6.2.3)
HISTORY_PAGE_START = b"\x08"  # the tag of its revision
# Commands that follow a stream never exit. This is how long they are observed for crashes.
FRAME_BYTES_MAX = 16384  # RFC 9113 §4.2
FOLLOW_S = 1


def varint(number):
    number %= 2**64
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(data, at):
    number = 0
    for shift in itertools.count(0, 7):
        number, at = number | (data[at] & 127) << shift, at + 1
        if data[at - 1] < 128:
            return number, at


def fields_of(data):
    """Returns the (number, value) pairs of a protobuf message, or None if the bytes aren't one."""
    fields, at = [], 0
    with contextlib.suppress(IndexError):
        while at < len(data):
            tag, at = read_varint(data, at)
            value, at = read_varint(data, at)
            if tag & 7 == 2:
                value, at = data[at : at + value], at + value
            if tag & 7 not in (0, 2) or not 0 < tag >> 3 < 16 or at > len(data):
                return None
            fields.append((tag >> 3, value))
        return fields


def rewrite_protobuf(data, change, path=()):
    """`change` gets the path of field numbers and the value of each field, and returns a new value, or None to drop it."""
    out = b""
    for number, value in fields_of(data):
        if isinstance(value, bytes) and fields_of(value):
            value = rewrite_protobuf(value, change, (*path, number))
        value = change((*path, number), value)
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        elif value is not None:
            out += varint(number << 3 | 2) + varint(len(value)) + value
    return out


def rewrite_json(value, change, name=None):
    if isinstance(value, dict):
        value = {key: rewrite_json(inside, change, key) for key, inside in value.items()}
    elif isinstance(value, list):
        value = [rewrite_json(inside, change) for inside in value]
    return change(name, value)


class Proxy:
    """Forwards HTTP/2, and rewrites the DATA frames that hold complete gRPC messages, a page of history, or a complete JSON text."""

    def __init__(self, node, protobuf=lambda path, value: value, rest=lambda name, value: value):
        self.node, self.protobuf, self.rest = node, protobuf, rest
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection((self.node.api_host, self.node.api_port)) as server:
            threading.Thread(target=self.forward, args=(client, server), daemon=True).start()
            for kind, flags, stream, payload in http2.Connection(server).frames():
                if kind == http2.DATA:
                    payload = self.rewrite(payload)
                    while len(payload) > FRAME_BYTES_MAX:  # a lie can be longer than the truth
                        client.sendall(http2.frame(kind, 0, stream, payload[:FRAME_BYTES_MAX]))
                        payload = payload[FRAME_BYTES_MAX:]
                elif kind == http2.HEADERS:  # the client would reject a body whose length has changed
                    payload = payload.replace(CONTENT_LENGTH_LITERAL, AGE_LITERAL)
                client.sendall(http2.frame(kind, flags, stream, payload))

    def forward(self, client, server):
        with contextlib.suppress(OSError):
            while data := client.recv(65536):
                server.sendall(data)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)

    def rewrite(self, payload):
        if payload.startswith(HISTORY_PAGE_START) and fields_of(payload):
            return rewrite_protobuf(payload, self.protobuf)
        with contextlib.suppress(ValueError):
            return json.dumps(rewrite_json(json.loads(payload), self.rest)).encode()
        out, rest = b"", payload
        while rest:
            end = 5 + int.from_bytes(rest[1:5], "big")
            if rest[0] != 0 or end > len(rest) or fields_of(rest[5:end]) is None:
                return payload
            message = rewrite_protobuf(rest[5:end], self.protobuf)
            out, rest = out + http2.grpc_message(message), rest[end:]
        return out


class WrappingLengthProxy(Proxy):
    """Responds to HTTP/1.1 by itself. It announces a body whose size overflows when the head's size is added, and sends none."""

    has_lied = False

    def serve(self, client):
        with contextlib.suppress(OSError), client:
            if client.recv(3, socket.MSG_PEEK | socket.MSG_WAITALL) != b"GET":
                super().serve(client)
                return
            while client.recv(65536):
                self.has_lied = True
                client.sendall(f"HTTP/1.1 200 OK\r\nContent-Length: {2**64 - 1}\r\n\r\n".encode())


def without(*dropped):
    return lambda path, value: None if path == dropped else value


def numbers(number, depth):
    return lambda path, value: number if isinstance(value, int) and len(path) == depth else value


def texts(text):
    return lambda path, value: text if isinstance(value, bytes) and fields_of(value) is None else value


def json_values(kind, new):
    return lambda name, value: new if type(value) is kind else value


PROTOBUF_LIES = {
    "no header": without(1),
    "no second field": without(2),
    "an event without its key": without(11, 2),
    "short keys": texts(b"z"),
    "empty texts": texts(b""),
    "hostile texts": texts(EVIL.encode()),
    "texts as numbers": texts(7),
    **{f"{number} at depth {depth}": numbers(number, depth) for number in (INT64_MAX, -INT64_MAX - 1) for depth in (1, 2, 3)},
}
REST_LIES = {
    "hostile texts": json_values(str, EVIL),
    "lists of addresses": lambda name, value: ",".join([value] * 12) if name == "api_address" else value,
    "null for texts": json_values(str, None),
    "numbers for lists": json_values(list, 1),
    "long lists": lambda name, value: value * 12 if name == "members" else value,
    "lists for objects": json_values(dict, []),
    **{f"{number}": json_values(int, number) for number in (INT64_MAX, -INT64_MAX, -INT64_MAX - 1)},
}
GRPC_COMMANDS = [
    *("get app/ --prefix", "get app/ --separator=/", "put b 1 --json", "del c --json", "hashkv", "lease grant 600", "alarm disarm"),
    *("lock {unique} true", "elect {unique} v true", "undo app/ --rev=2 --dry-run", "compare {twin}", "move-leader node-1", "backup {unique}"),
    *("put {unique} 1 --if-revision=0", "del b --if-revision=1 --prev-kv", "env app/ -- true", "export app/", "import {source} app/ --yes"),
    *("etcdctl endpoint status", "etcdctl endpoint status -w fields", "etcdctl endpoint health --cluster", "etcdctl member list -w table"),
]
FOLLOWING_COMMANDS = [
    *("watch app/ --prefix --rev=2", "lease keepalive 7", "mirror {other}", "archive {unique}"),
    *("etcdctl watch app/ --prefix --rev=2", "etcdctl make-mirror {other} --prefix=app/ --rev=2"),
]
REST_COMMANDS = ["status", "doctor", "member list", "usage", "member remove nobody"]


class HostileServerTest(e2e.TestCase):
    def setUp(self):
        self.work_dir = self.directory()
        self.names = itertools.count()
        self.source = self.directory()
        (self.source / "imported").write_text("value")
        self.node, self.twin = self.start_node(), self.start_node()
        for node in (self.node, self.twin):
            for key in ("app/a", "app/b/c", "app/d"):
                self.assertEqual(node.request("PUT", f"/v1/data/{key}", b"value").status, 200)
            self.assertEqual(node.request("POST", "/v3/lease/grant", {"ID": 7, "TTL": 3600}).status, 200)

    def start_node(self):
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        return cluster.nodes[0]

    def run_through(self, command, follows=False, other=None, **lies):
        """Returns the exit code, and stdout and stderr together. Fails if the command crashes or hangs."""
        words = command.format(twin=self.twin.endpoint(), source=self.source, other=other, unique=f"name-{next(self.names)}").split()
        with contextlib.closing(Proxy(self.node, **lies)) as proxy:
            environment = {**e2e.clean_environment(), "CORACLE_ENDPOINTS": proxy.endpoint, "ETCDCTL_ENDPOINTS": proxy.endpoint}
            output = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
            with subprocess.Popen([e2e.BINARY_CHECKED, *words], env=environment, cwd=self.work_dir, **output) as process:
                try:
                    text = process.communicate(timeout=FOLLOW_S if follows else e2e.WAIT_S)[0]
                except subprocess.TimeoutExpired:
                    process.kill()
                    text = process.communicate()[0]
        text = text.decode(errors="replace")
        self.assertTrue(0 <= process.returncode <= 128 or (follows and process.returncode == -signal.SIGKILL), (process.returncode, text))
        self.assertNotRegex(text, "Sanitizer|runtime error|check failed")
        return process.returncode, text

    def assert_harmless(self, text):
        self.assertNotRegex(text, "[\x00-\x09\x0b-\x1f\x7f-\x9f]")
        for command in re.findall(r"(?m)^ *\$ (.*)$", text) + re.findall(r"(?m)(?:--gone=|^ETCD_).*$", text):
            subprocess.run(["sh", "-c", f"coracle() {{ :; }}\n{command}"], cwd=self.work_dir, capture_output=True)
            self.assertFalse((self.work_dir / "RAN").exists(), command)

    def test_no_grpc_response_crashes_a_command(self):
        other = self.start_node().endpoint()
        with concurrent.futures.ThreadPoolExecutor(len(FOLLOWING_COMMANDS)) as pool:
            for name, lie in PROTOBUF_LIES.items():
                commands = [(command, True) for command in FOLLOWING_COMMANDS] + [(command, False) for command in GRPC_COMMANDS]
                runs = {command: pool.submit(self.run_through, command, follows, other, protobuf=lie) for command, follows in commands}
                for command, run in runs.items():
                    with self.subTest(lie=name, command=command):
                        run.result()

    def test_no_rest_response_crashes_a_command_or_reaches_the_terminal(self):
        for (name, lie), command in itertools.product(REST_LIES.items(), REST_COMMANDS):
            with self.subTest(lie=name, command=command):
                self.assert_harmless(self.run_through(command, rest=lie)[1])

    def test_no_page_of_history_crashes_the_command_or_reaches_the_terminal(self):
        for (name, lie), flags in itertools.product(PROTOBUF_LIES.items(), ("", "--json")):
            with self.subTest(lie=name, flags=flags):
                text = self.run_through(f"history app/ --prefix {flags}", protobuf=lie)[1]
                self.assert_harmless(text)
                self.assertEqual("touch RAN" in text, name == "hostile texts", text)

    def test_history_prints_the_changes_that_rest_lists(self):
        for key in "app/%00", "app/%FF", "app/%0A%7F%C2%9B", "app/%C3%A9?lease=7", "app/a":
            self.assertEqual(self.node.request("PUT", f"/v1/data/{key}", b"other").status, 200)
        self.assertEqual(self.node.request("DELETE", "/v1/data/app/d").status, 200)
        for command in "history app/ --prefix", "history app/ --prefix --json":
            code, text = self.run_through(command)
            self.assertEqual(code, 0, text)
            self.assert_harmless(text)
        changes = self.node.request("GET", "/v1/history?prefix=app/").json()["changes"]
        self.assertEqual(([json.loads(line) for line in text.splitlines()], len(changes)), (changes, 9))

    def test_no_rest_response_reaches_the_terminal_through_a_comparison_of_endpoints(self):
        for (name, lie), command in itertools.product(REST_LIES.items(), ("status", "doctor", "status --json", "doctor --json")):
            with self.subTest(lie=name, command=command), contextlib.closing(Proxy(self.node, rest=lie)) as proxy:
                done = e2e.coracle(*command.split(), f"--endpoints={proxy.endpoint},{self.node.endpoint()}", binary=e2e.BINARY_CHECKED)
                self.assertIn(done.returncode, (0, 1), done)
                self.assertEqual(e2e.without_manual_line(done.stderr), "")
                self.assert_harmless(done.stdout)
                if "--json" in command:
                    self.assertIn("findings", json.loads(done.stdout))

    def test_no_report_of_the_load_crashes_top_or_reaches_the_terminal(self):
        e2e.wait_until(lambda: self.node.request("GET", "/v1/load?since=900").json()["prefixes"], "the report of the load")
        lies = {**REST_LIES, "long texts": json_values(str, "%n" * 70), "huge fractions": json_values(float, 1e308), "zeros": json_values(int, 0)}
        for name, lie in lies.items():
            with self.subTest(lie=name):
                text = self.run_through("top --since=15m", rest=lie)[1]
                self.assert_harmless(text)
                self.assertEqual("SHARE" in text, name != "lists for objects", text)
                self.assertEqual("touch RAN" in text, name == "hostile texts", text)

    def test_an_invalid_event_aborts_the_command(self):
        other = self.start_node().endpoint()
        for command in ("watch app/ --prefix --rev=2", "compare {twin}", "etcdctl make-mirror {other} --prefix=app/ --rev=2"):
            for lie, problem in (
                (without(11, 2), "an event has no key"),
                (lambda path, value: b"" if path == (11, 2, 1) else value, "a key that wasn't requested"),
                (lambda path, value: 7 if path == (11, 2, 1) else value, "it can't be decoded"),
            ):
                with self.subTest(command=command, problem=problem):
                    code, text = self.run_through(command, other=other, protobuf=lie)
                    self.assertEqual(code, 1, text)
                    self.assertIn(problem, text)

    def test_names_of_members_are_harmless_in_etcdctl(self):
        for command in ("member list", "endpoint status", "member add b --learner --peer-urls=http://127.0.0.1:1"):
            code, text = self.run_through(f"etcdctl {command}", protobuf=texts(EVIL.encode()))
            self.assertEqual(code, 0, text)
            self.assertIn("touch RAN", text)
            self.assert_harmless(text)

    def test_bench_counts_no_response_whose_body_is_missing(self):
        with contextlib.closing(WrappingLengthProxy(self.node)) as proxy:
            flags = ["--op=get", "--duration=1", "--connections=1", "--target=first", "--quiet", "--json", f"--endpoints={proxy.endpoint}"]
            while not proxy.has_lied:  # on a busy machine, a run may end before its first request
                done = e2e.coracle("bench", *flags, binary=e2e.BINARY_CHECKED)
                self.assertEqual(json.loads(done.stdout)["count"], 0, done)


if __name__ == "__main__":
    e2e.main()
