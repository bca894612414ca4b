"""Tests the REST interface through any node, with all kinds of bad requests. Each must get the right status and a JSON error, or
a clean close.

After each test, the cluster must still be healthy, with the same processes, and within its memory limit.
"""

# suite: quick
# needs: python3-jsonschema python3-yaml

import base64
import contextlib
import gzip
import json
import random
import re
import resource
import socket
import threading

from support import cluster as e2e
from support import openapi, peer_tls

VALUE_BYTES_MAX = 1536 * 1024
KEY_BYTES_MAX = 64 * 1024
IDLE_CONNECTIONS = 10000
# The most memory that a node may need in all of these tests, whose data has a few MiB.
RESIDENT_BYTES_MAX = 256 * 1024 * 1024

POST = "POST /v1/data HTTP/1.1\r\nHost: localhost\r\n"
GET = "GET /v1/data/a HTTP/1.1\r\nHost: localhost\r\n\r\n"


def setUpModule():
    openapi.check_responses()


def put_request(key, value, extra=""):
    body = json.dumps({"k": key, "v": value})
    return f"{POST}Content-Length: {len(body)}\r\n{extra}\r\n{body}".encode()


def exchange(node, data, heads=(), finish=False):
    """Sends raw bytes, and returns the responses until the node closes the connection. With `finish`, half-closes the connection after sending. Fails if
    neither a response nor a close arrives within WAIT_S."""
    responses = []
    with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream:
        try:
            stream.sendall(data)
            if finish:
                stream.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # the node closed early; its earlier responses are read below
        rest = b""
        try:
            while True:
                head = bool(heads and heads[len(responses)])
                response, rest = read_one(stream, rest, head)
                responses.append(response)
        except (ConnectionError, OSError) as error:
            if isinstance(error, socket.timeout):
                raise AssertionError(f"neither a response nor a close after {data[:200]!r}") from error
    return responses


def read_one(stream, rest, head=False):
    pending = [rest] if rest else []
    return e2e.read_response(lambda: pending.pop() if pending else stream.recv(65536), head)


class RestTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        settings = {"election-timeout": 5000, "heartbeat": 200, "rpc-timeout": 10000}  # a stall must cost no election or connection
        if e2e.SANITIZED:  # a value of 1 MB takes seconds
            settings = {"election-timeout": 10000, "heartbeat": 500, "rpc-timeout": 20000, "api-timeout": 20000, "api-fwd-timeout": 15000}
        cls.shared = e2e.Cluster(settings=settings).start()
        cls.shared.wait_for_leader()
        cls.shared.wait_until_writable()
        cls.nodes = cls.shared.nodes
        cls.pids = [node.process.pid for node in cls.nodes]

    @classmethod
    def tearDownClass(cls):
        cls.shared.close()

    def setUp(self):
        self.addCleanup(self._show_logs, self.shared)

    def tearDown(self):
        self.shared.assert_alive()
        self.assertEqual([node.process.pid for node in self.nodes], self.pids)
        self.shared.wait_until_writable()
        for node in self.nodes:
            self.assert_memory(node.peak_bytes(), RESIDENT_BYTES_MAX)

    def request(self, *arguments, **named):
        return self.nodes[0].request(*arguments, **named)

    def assert_rejected(self, data, status, code, node=None):
        """Expects one JSON error, after which the connection is closed."""
        responses = exchange(node or self.nodes[0], data)
        self.assertEqual(len(responses), 1, responses)
        self.assert_json_error(responses[0], status, code)
        self.assertEqual(responses[0].headers["connection"], "close")

    # ---- valid requests ----

    def test_put_get_delete_through_any_node(self):
        for writer in self.nodes:
            key = f"any-{writer.name}"
            response = writer.request("POST", "/v1/data", {"k": key, "v": "1"})
            self.assertEqual(response.status, 200)
            self.assertGreater(response.json()["revision"], 0)
            for reader in self.nodes:
                response = reader.request("GET", f"/v1/data/{key}")
                self.assertEqual((response.status, response.json()), (200, {"k": key, "v": "1"}))
            response = writer.request("DELETE", f"/v1/data/{key}")
            self.assertEqual((response.status, response.json()["deleted"]), (200, True))
            for reader in self.nodes:
                self.assert_json_error(reader.request("GET", f"/v1/data/{key}"), 404, "not_found")
                response = reader.request("DELETE", f"/v1/data/{key}")
                self.assertEqual((response.status, response.json()["deleted"]), (200, False))

    def test_values_round_trip(self):
        values = ["", "x", "ü€😀", '"\\/\b\f\n\r\t', "\u0000", "\x7f\u2028", "v" * 100000, "1", "null", " "]
        for number, value in enumerate(values):
            key = f"value-{number}"
            for ascii_only in (True, False):
                body = json.dumps({"k": key, "v": value}, ensure_ascii=ascii_only).encode()
                self.assertEqual(self.request("POST", "/v1/data", body).status, 200, value)
                response = self.nodes[1].request("GET", f"/v1/data/{key}")
                self.assertEqual(response.json(), {"k": key, "v": value})

    def test_values_that_are_not_utf8(self):
        for raw in (b"\xff", b"\x00\x01\xfe", b"\xc0\x80", b"\xed\xa0\x80", bytes(range(256)) * 40):
            encoded = base64.b64encode(raw).decode()
            response = self.request("POST", "/v1/data", {"k": "raw", "v_base64": encoded})
            self.assertEqual(response.status, 200)
            response = self.nodes[2].request("GET", "/v1/data/raw")
            self.assertEqual(response.json(), {"k": "raw", "v_base64": encoded})
        # text may also be sent as base64
        self.assertEqual(self.request("POST", "/v1/data", {"k": "raw", "v_base64": "aGVsbG8="}).status, 200)
        self.assertEqual(self.request("GET", "/v1/data/raw").json(), {"k": "raw", "v": "hello"})

    def test_keys_of_all_kinds(self):
        keys = {
            "a/b/c": ["a/b/c", "a%2Fb%2fc", "a/b%2Fc"],
            "/leading": ["/leading", "%2Fleading"],
            "trailing/": ["trailing/", "trailing%2F"],
            "a//b": ["a//b"],
            "..": ["..", "%2e%2E"],
            "x/../y": ["x/../y"],
            "a b": ["a%20b"],
            "a+b": ["a+b", "a%2Bb"],
            "100%": ["100%25"],
            "what?": ["what%3F", "what%3f?"],
            "ключ": ["%D0%BA%D0%BB%D1%8E%D1%87"],
            "nul\u0000l": ["nul%00l"],
        }
        for number, (key, paths) in enumerate(keys.items()):
            self.assertEqual(self.request("POST", "/v1/data", {"k": key, "v": str(number)}).status, 200, key)
            for path in paths:
                response = self.nodes[1].request("GET", f"/v1/data/{path}")
                self.assertEqual((response.status, response.json()), (200, {"k": key, "v": str(number)}), path)
            self.assertEqual(self.request("DELETE", f"/v1/data/{paths[-1]}").json()["deleted"], True, key)

    def test_keys_that_are_not_utf8(self):
        encoded = base64.b64encode(b"\xffkey").decode()
        self.assertEqual(self.request("POST", "/v1/data", {"k_base64": encoded, "v": "1"}).status, 200)
        self.assertEqual(self.request("GET", "/v1/data/%FFkey").json(), {"k_base64": encoded, "v": "1"})
        self.assertTrue(self.request("DELETE", "/v1/data/%FFkey").json()["deleted"])

    def test_largest_key_and_value(self):
        key, value = "k" * KEY_BYTES_MAX, "v" * VALUE_BYTES_MAX
        for node in self.nodes:
            self.assertEqual(node.request("POST", "/v1/data", {"k": key, "v": "1"}).status, 200)
            response = node.request("GET", f"/v1/data/{key}")
            self.assertEqual((response.status, response.json()), (200, {"k": key, "v": "1"}))
            self.assertTrue(node.request("DELETE", f"/v1/data/{key}").json()["deleted"])
            self.assertEqual(node.request("POST", "/v1/data", {"k": "largest", "v": value}).status, 200)
            self.assertEqual(node.request("GET", "/v1/data/largest").json(), {"k": "largest", "v": value})
        escaped = "%6B" * KEY_BYTES_MAX
        self.assertEqual(self.request("GET", f"/v1/data/{escaped}").status, 404)

    def test_head(self):
        self.request("POST", "/v1/data", {"k": "head", "v": "value"})
        response = self.request("HEAD", "/v1/data/head")
        length = len(self.request("GET", "/v1/data/head").body)
        self.assertEqual((response.status, int(response.headers["content-length"]), response.body), (200, length, b""))
        self.assertEqual(self.request("HEAD", "/v1/data/no-such-key").status, 404)
        self.assertEqual(self.request("HEAD", "/health").status, 200)

    def test_pipelined_requests_get_responses_in_order(self):
        for node in self.nodes:
            data = b"".join(
                put_request(f"pipe-{i}", str(i)) + f"GET /v1/data/pipe-{i} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode() for i in range(200)
            )
            responses = exchange(node, data + b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            self.assertEqual(len(responses), 401)
            self.assertEqual({response.status for response in responses}, {200})
            self.assertEqual([r.json()["v"] for r in responses[1:400:2]], [str(i) for i in range(200)])
            revisions = [r.json()["revision"] for r in responses[0:400:2]]
            self.assertEqual(revisions, sorted(revisions))

    def test_chunked_bodies(self):
        body = b'{"k":"chunked","v":"in pieces"}'
        for size in (1, 7, len(body)):
            chunks = b"".join(b"%x;ext=1\r\n%s\r\n" % (len(body[i : i + size]), body[i : i + size]) for i in range(0, len(body), size))
            data = POST.encode() + b"Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n" + chunks
            responses = exchange(self.nodes[0], data + b"0\r\nTrailer: yes\r\n\r\n")
            self.assertEqual([response.status for response in responses], [200])
        self.assertEqual(self.request("GET", "/v1/data/chunked").json()["v"], "in pieces")

    def test_byte_by_byte(self):
        data = put_request("slowly", "but surely") + GET.encode()
        with socket.create_connection((self.nodes[0].api_host, self.nodes[0].api_port), e2e.WAIT_S) as stream:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for i in range(len(data)):
                stream.sendall(data[i : i + 1])
            first, rest = read_one(stream, b"")
            second, rest = read_one(stream, rest)
        self.assertEqual((first.status, second.status, rest), (200, 404, b""))

    def test_expect_continue(self):
        body = b'{"k":"expected","v":"1"}'
        with socket.create_connection((self.nodes[0].api_host, self.nodes[0].api_port), e2e.WAIT_S) as stream:
            stream.sendall(f"{POST}Expect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n".encode())
            response, rest = read_one(stream, b"")
            self.assertEqual((response.status, rest), (100, b""))
            stream.sendall(body)
            response, rest = read_one(stream, b"")
            self.assertEqual((response.status, rest), (200, b""))

    def test_http_1_0_and_connection_close(self):
        for data in (b"GET /version HTTP/1.0\r\n\r\n", b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"):
            responses = exchange(self.nodes[0], data)
            self.assertEqual([response.status for response in responses], [200])
            self.assertEqual(responses[0].headers["connection"], "close")

    # ---- status of the node ----

    def test_cluster(self):
        statuses = [node.request("GET", "/v1/cluster").json() for node in self.nodes]
        self.assertEqual(len({status["cluster_id"] for status in statuses}), 1)
        self.assertEqual(len({status["leader"] for status in statuses}), 1)
        self.assertEqual(len({status["term"] for status in statuses}), 1)
        self.assertEqual(sorted(status["role"] for status in statuses), ["follower", "follower", "leader"])
        for node, status in zip(self.nodes, statuses):
            self.assertEqual(status["node_id"], node.name)
            self.assertLessEqual(status["applied_index"], status["commit_index"])
            self.assertLessEqual(status["commit_index"], status["last_index"])
            self.assertFalse(status["diverged"] or status["recovering"] or status["disk_full"])
            self.assertEqual([member["node_id"] for member in status["members"]], [one.name for one in self.nodes])
            self.assertEqual({member["reachable"] for member in status["members"]}, {True})
            for member, other in zip(status["members"], self.nodes):
                self.assertEqual(member["api_address"], other.endpoint())
                self.assertEqual(member["is_leader"], member["node_id"] == status["leader"])
                self.assertEqual(member["is_leader"], member["member_id"] == status["leader_id"])
        self.shared.wait_until_equal()

    def test_health(self):
        for node in self.nodes:
            before = node.metrics()
            response = node.request("GET", "/health")
            self.assertEqual((response.status, response.json()["health"]), (200, "true"))
            counted = [node.metrics()[name] - before[name] for name in ("etcd_server_health_success", "etcd_server_health_failures")]
            self.assertEqual(counted, [1, 0])
            for path in ("/livez", "/readyz", "/livez?verbose", "/readyz?verbose", "/health?serializable=true"):
                response = node.request("GET", path)
                self.assertEqual(response.status, 200, path)
            self.assertIn("ok", node.request("GET", "/readyz?verbose").body.decode())

    def test_linearizable_reads_do_not_write_to_the_log(self):
        """The leader may append a few entries of its own meanwhile."""
        for node in self.nodes:
            before = node.cluster()["last_index"]
            with node.client() as client:
                self.assertEqual({client.get("no/such/key").status for _ in range(100)}, {404})
            self.assertLess(node.cluster()["last_index"] - before, 20)

    def test_newlines(self):
        """JSON ends with a newline, so that a terminal's prompt appears on a line of its own. Like etcd, the gateway under /v3 adds none."""
        for path in ("/v1/cluster", "/v1/data/no/such/key", "/health", "/version", "/nothing"):
            self.assertEqual(self.request("GET", path).body[-2:], b"}\n", path)
        for body in (b'{"key":"YQ=="}', b"{"):
            self.assertEqual(self.request("POST", "/v3/kv/range", body).body[-1:], b"}")

    def test_embedded_files_are_compressed_only_on_request(self):
        for path, source in ("/openapi.yaml", "docs/openapi.yaml"), ("/console/", "src/console/index.html"):
            for accepted, coding in (None, None), ("identity", None), ("gzip;q=0, *", None), ("br, gzip;q=0.5", "gzip"), ("*", "gzip"):
                headers = {"Accept-Encoding": accepted} if accepted else {}
                response, head = (self.nodes[0].request(method, path, None, headers) for method in ("GET", "HEAD"))
                self.assertEqual((response.headers.get("content-encoding"), response.headers["vary"]), (coding, "Accept-Encoding"))
                self.assertEqual(gzip.decompress(response.body) if coding else response.body, (e2e.REPOSITORY / source).read_bytes())
                self.assertEqual(head.headers, response.headers)

    def test_version(self):
        response = self.request("GET", "/version").json()
        self.assertRegex(response["coracle"], r"^\d+\.\d+")
        self.assertEqual(e2e.coracle("--version").stdout.split()[-1], response["coracle"])

    def test_metrics(self):
        sample = re.compile(
            r'^[a-zA-Z_:][a-zA-Z0-9_:]*(\{[a-zA-Z_][a-zA-Z0-9_]*="[^"\\\n]*"(,[a-zA-Z_][a-zA-Z0-9_]*="[^"\\\n]*")*,?\})? '
            r"(-?[0-9.]+([eE][-+]?[0-9]+)?|[-+]?Inf|NaN)$"
        )
        for node in self.nodes:
            response = node.request("GET", "/metrics")
            self.assertTrue(response.headers["content-type"].startswith("text/plain; version=0.0.4"), response.headers)
            types, helps, seen = {}, set(), set()
            for line in response.body.decode().splitlines():
                if line.startswith("# TYPE "):
                    name, kind = line[7:].split(" ")
                    self.assertNotIn(name, types, "described twice")
                    self.assertIn(kind, ("counter", "gauge", "histogram"))
                    types[name] = kind
                elif line.startswith("# HELP "):
                    helps.add(line[7:].split(" ", 1)[0])
                else:
                    self.assertRegex(line, sample)
                    series = line.rpartition(" ")[0]
                    self.assertNotIn(series, seen, "given twice")
                    seen.add(series)
                    name = series.partition("{")[0]
                    family = name if name in types else re.sub("_(bucket|sum|count)$", "", name)
                    self.assertIn(family, types, line)
            self.assertEqual(helps, set(types))
            for name in ("etcd_server_has_leader", "etcd_server_is_leader", "etcd_disk_wal_fsync_duration_seconds"):
                self.assertIn(name, types)
        metrics = [node.metrics() for node in self.nodes]
        self.assertEqual([one["etcd_server_has_leader"] for one in metrics], [1, 1, 1])
        self.assertEqual(sum(one["etcd_server_is_leader"] for one in metrics), 1)
        for one in metrics:
            buckets = [(name, value) for name, value in one.items() if name.startswith("etcd_disk_wal_fsync_duration_seconds_bucket")]
            self.assertEqual([value for _, value in buckets], sorted(value for _, value in buckets))
            counts = {name: value for name, value in one.items() if name.endswith("_seconds_count")}
            self.assertEqual(counts.pop("etcd_debugging_snap_save_total_duration_seconds_count"), one["coracle_snapshots_made_total"])
            # These stay empty until a snapshot or a hash is needed. compat/etcd/test_metrics.py causes those events.
            counts = {name: value for name, value in counts.items() if not name.startswith(("etcd_snap_", "etcd_disk_backend_snapshot_", "etcd_mvcc_hash_"))}
            self.assertGreater(len(counts), 1)
            self.assertNotIn(0, counts.values(), counts)
            self.assertEqual(buckets[-1][1], one["etcd_disk_wal_fsync_duration_seconds_count"])

    # ---- invalid requests ----

    def test_bad_bodies(self):
        bad = {
            "bad_json": [b"", b"{", b"[1", b'{"k":"a","v":"1"', b"{k:1}", b'{"k":"a","v":"1"}x', b"nonsense", b"\xff\xfe", b'"text"']
            + [b"[]", b"1", b"null", b'{"k":"a","k":"b","v":"1"}', b'{"k":"\xff","v":"1"}', b'{"k":"\\ud800","v":"1"}']
            + [b"[" * 100000, b'{"a":' * 50000, b"{" + b",".join(b'"%d":1' % i for i in range(20000)) + b"}"]
            + [b'{"k":"a","v":[' + b"0," * 140000 + b"0]}"],
            "bad_request": [b'{"k":1,"v":"1"}', b'{"k":"a","v":1}', b'{"k":"a","v":null}', b'{"k":["a"],"v":"1"}', b'{"k":"a","v":{}}']
            + [b'{"k":"a"}', b'{"k":"a","v":"1","ttl":"5"}', b'{"k":"a","v":"1","v_base64":"MQ=="}', b'{"k":"a","v_base64":"*"}']
            + [b'{"k":"a","v_base64":"MQ="}', b'{"k":"a","v_base64":"M Q="}', b'{"K":"a","v":"1"}', b'{"k":true,"v":"1"}'],
            "empty_key": [b"{}", b'{"v":"1"}', b'{"k":"","v":"1"}', b'{"k_base64":"","v":"1"}'],
        }
        for node in self.nodes:
            with node.client() as client:
                for code, bodies in bad.items():
                    for body in bodies:
                        with self.subTest(body=body[:60], node=node.name):
                            self.assert_json_error(client.request("POST", "/v1/data", body), 400, code)
        self.assertEqual(self.request("GET", "/v1/data/a").status, 404, "none of them did anything")

    def test_keys_and_values_that_are_too_large(self):
        long_key = "k" * (KEY_BYTES_MAX + 1)
        for node in self.nodes:
            with node.client() as client:
                self.assert_json_error(client.request("POST", "/v1/data", {"k": long_key, "v": "1"}), 400, "key_too_large")
                response = client.request("POST", "/v1/data", {"k": "large", "v": "v" * (VALUE_BYTES_MAX + 1)})
                self.assert_json_error(response, 413, "request_too_large")
            for method in ("GET", "DELETE"):
                self.assert_json_error(node.request(method, f"/v1/data/{long_key}"), 400, "key_too_large")
        self.assertEqual(self.request("GET", "/v1/data/large").status, 404)

    def test_a_body_above_every_limit_is_not_even_read(self):
        self.assert_rejected(f"{POST}Content-Length: 99999999999\r\n\r\n".encode() + b"x" * 1000, 413, "request_too_large")
        self.assert_rejected(f"{POST}Content-Length: 184467440737095516160\r\n\r\n".encode(), 413, "request_too_large")
        chunk = b"100000\r\n" + b"x" * 0x100000 + b"\r\n"
        self.assert_rejected(f"{POST}Transfer-Encoding: chunked\r\n\r\n".encode() + chunk * 8, 413, "request_too_large")

    def test_wrong_methods(self):
        allowed = {
            "/v1/data": "GET, HEAD, POST, DELETE",
            "/v1/data/a": "GET, HEAD, PUT, DELETE",
            "/v1/cluster": "GET, HEAD",
            "/v1/cluster/members": "GET, HEAD, POST",
            "/v1/cluster/members/node-1": "PUT, DELETE",
            "/health": "GET, HEAD",
        }
        for path, allow in allowed.items():
            for method in ("GET", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "BREW"):
                if method in allow:
                    continue
                response = self.request(method, path, b"" if method in ("POST", "PUT") else None)
                self.assert_json_error(response, 405, "method_not_allowed")
                self.assertEqual(response.headers["allow"], allow)
        response = self.request("CONNECT", "/v1/data/a")
        self.assertIn(response.status, (400, 405))

    def test_pages_of_other_origins_change_nothing(self):
        pair = b'{"k":"page","v":"1"}'
        etcd_pair = b'{"key":"cGFnZQ==","value":"MQ=="}'
        for node in self.nodes:
            own = f"http://{node.api_host}:{node.api_port}"
            for origin, site in (("http://evil.example", None), ("null", None), ("http://evil.example", "cross-site"), (own, "same-site")):
                page = {"Content-Type": "text/plain", "Origin": origin, **({"Sec-Fetch-Site": site} if site else {})}
                with self.subTest(node=node.name, page=page):
                    self.assert_json_error(node.request("POST", "/v1/data", pair, page), 403, "cross_origin")
                    self.assert_json_error(node.request("DELETE", "/v1/data/page", None, page), 403, "cross_origin")
                    response = node.request("POST", "/v3/kv/put", etcd_pair, page)
                    self.assertEqual((response.status, response.json()["code"]), (403, 7))
                    self.assert_json_error(node.request("GET", "/v1/data/page", None, page), 403, "cross_origin")
                    self.assertEqual(node.request("GET", "/v1/data/page").status, 404)
            for page in ({"Origin": own}, {"Origin": own, "Sec-Fetch-Site": "same-origin"}, {"Sec-Fetch-Site": "none"}):
                with self.subTest(node=node.name, page=page):
                    self.assertEqual(node.request("POST", "/v1/data", pair, page).status, 200)
                    self.assertTrue(node.request("DELETE", "/v1/data/page", None, page).json()["deleted"])

    def test_a_rebound_domain_reaches_nothing(self):
        def status(host, method="GET", path="/v1/cluster"):
            head = f"{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            return exchange(self.nodes[0], head.encode())[0].status

        for host in ("evil.test", "evil.test:7777", "evil", "localhost.evil.test", "notlocalhost", "127.0.0.1.evil.test", "[evil.test]:1"):
            for method, path in (("GET", "/v1/cluster"), ("PUT", "/v1/data/a"), ("POST", "/v3/kv/range"), ("GET", "/console/"), ("GET", "/metrics")):
                self.assertEqual(status(host, method, path), 421, (host, path))
        for host in ("localhost", "LocalHost.:80", "db.localhost:7777", "127.0.0.1:1", "10.1.2.3", "[::1]:7777"):
            self.assertEqual(status(host), 200, host)
        response = exchange(self.nodes[0], b"GET / HTTP/1.1\r\nHost: evil.test\r\nConnection: close\r\n\r\n")[0]
        self.assert_json_error(response, 421, "host_not_allowed")
        self.assertIn(b"--host-whitelist=", response.body)

    def test_unknown_paths(self):
        for path in ("/", "/v1", "/v1/", "/v2/data", "/v1/datax", "/v1/dat", "//v1/data", "/v1/cluster/x", "/healthz", "/index.html"):
            self.assert_json_error(self.request("GET", path), 404, "no_route")
        self.assert_json_error(self.request("GET", "/v1/data/"), 400, "empty_key")

    def test_bad_percent_encoding(self):
        for path in ("%", "%2", "%zz", "a%", "a%2", "%%41", "%-1", "a%g0", "%0"):
            for method in ("GET", "DELETE"):
                self.assert_json_error(self.request(method, f"/v1/data/{path}"), 400, "bad_request")

    def test_malformed_requests(self):
        lines = ["GET", "GET /", "GET  / HTTP/1.1", "/ HTTP/1.1", "GET / HTTP/9.9", "GET / http/1.1", "GET / HTTP/1.1 x", "GET\t/ HTTP/1.1"]
        lines += ["G\x01T / HTTP/1.1", "GET /\x00 HTTP/1.1", "GET / HTTP/1.", "\x16\x03\x01\x02\x00\x01", " GET / HTTP/1.1", "GET * HTTP/1.1"]
        headers = ["Host : x", "No colon", ": empty", " Folded: x", "A: b\r\n c: folded", "A: b\x00c", "A: b\rc", "A\x7f: b", "Ä: b"]
        for line in lines:
            self.assert_bad(f"{line}\r\nHost: localhost\r\n\r\n")
        for header in headers:
            self.assert_bad(f"GET /version HTTP/1.1\r\nHost: localhost\r\n{header}\r\n\r\n")
        for hosts in ("", "Host: localhost\r\nHost: b\r\n"):
            self.assert_bad(f"GET /version HTTP/1.1\r\n{hosts}\r\n")
        self.assert_bad("GET /version HTTP/1.1\nHost: x\n\n")
        # This looks like the preface of HTTP/2 at first, but isn't one.
        self.assert_bad("PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n")

    def assert_bad(self, text):
        with self.subTest(request=text[:80]):
            responses = exchange(self.nodes[0], text.encode("latin-1"))
            self.assertEqual(len(responses), 1, responses)
            self.assertIn(responses[0].status, (400, 501, 505), responses)
            self.assert_json_error(responses[0], responses[0].status)
            self.assertEqual(responses[0].headers["connection"], "close")

    def test_smuggling(self):
        """A request with two conflicting lengths must be rejected. Otherwise part of its body could be treated as the next request."""
        hidden = put_request("smuggled", "1").decode()
        ambiguous = [
            f"Content-Length: {len(hidden)}\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n{hidden}",
            f"Content-Length: 0\r\nContent-Length: {len(hidden)}\r\n\r\n{hidden}",
            f"Content-Length: 0, 0\r\n\r\n{hidden}",
            f"Content-Length: +0\r\n\r\n{hidden}",
            f"Content-Length: 0x0\r\n\r\n{hidden}",
            f"Content-Length: -1\r\n\r\n{hidden}",
            f"Content-Length:\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding:\x0bchunked\r\n\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\n\r\n0x0\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\n\r\n-1\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\n\r\n10000000000000000\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\n\r\n1\r\nxx\r\n0\r\n\r\n{hidden}",
            f"Transfer-Encoding: chunked\r\n\r\n0\n\n{hidden}",
        ]
        for text in ambiguous:
            with self.subTest(request=text[:80]):
                responses = exchange(self.nodes[0], (POST + text).encode("latin-1"))
                self.assertEqual(len(responses), 1, responses)
                self.assertIn(responses[0].status, (400, 501))
                self.assert_json_error(responses[0], responses[0].status)
        self.assertEqual(self.request("GET", "/v1/data/smuggled").status, 404)

    def test_no_length_is_an_empty_body(self):
        def post(path):
            return f"POST {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()

        data = post("/v1/data") + post("/health") + post("/v1/snapshot") + b"GET /version HTTP/1.0\r\n\r\n"
        bad_json, bad_method, snapshot, version = exchange(self.nodes[0], data)
        self.assert_json_error(bad_json, 400, "bad_json")
        self.assert_json_error(bad_method, 405, "method_not_allowed")
        self.assertEqual((snapshot.status, version.status), (200, 200))

    def test_request_line_and_version(self):
        self.assert_rejected(b"GET /version HTTP/2.0\r\nHost: localhost\r\n\r\n", 505, "bad_http_version")
        self.assert_rejected(b"GET /" + b"y" * 300000, 414, "uri_too_long")
        self.assert_rejected(b"GET /version HTTP/1.1\r\nX: " + b"y" * 70000, 431, "headers_too_large")
        responses = exchange(self.nodes[0], b"\r\n\r\n\r\nGET /version HTTP/1.0\r\n\r\n")
        self.assertEqual([response.status for response in responses], [200])

    def test_bodies_that_lie_about_their_length(self):
        body = b'{"k":"lie","v":"1"}'
        # If the body is shorter than announced and then ends, nothing may be done.
        self.assertEqual(exchange(self.nodes[0], f"{POST}Content-Length: 100\r\n\r\n".encode() + body, finish=True), [])
        self.assertEqual(self.request("GET", "/v1/data/lie").status, 404)
        # If the body is longer than announced, the rest is a malformed next request.
        responses = exchange(self.nodes[0], f"{POST}Content-Length: 5\r\n\r\n".encode() + body)
        self.assertEqual([response.status for response in responses], [400, 400])
        self.assertEqual(self.request("GET", "/v1/data/lie").status, 404)

    def test_headers_without_end(self):
        endless = [
            lambda i: b"GET /version HTTP/1.1\r\nHost: localhost\r\n" if i == 0 else b"X-%d: %s\r\n" % (i, b"y" * 1000),
            lambda i: b"GET /version HTTP/1.1\r\nHost: localhost\r\nX: " if i == 0 else b"y" * 65536,
            lambda i: b"GET /version HTTP/1.1\r\n" if i == 0 else b"a: b\r\n" * 100,
            lambda i: b"GET /" if i == 0 else b"y" * 65536,
            lambda i: b"y" * 65536,
            lambda i: f"{POST}Transfer-Encoding: chunked\r\n\r\n1;".encode() if i == 0 else b"y" * 65536,
            lambda i: f"{POST}Transfer-Encoding: chunked\r\n\r\n0\r\n".encode() if i == 0 else b"t: t\r\n" * 1000,
        ]
        for number, part in enumerate(endless):
            with self.subTest(number=number):
                status = self.send_until_rejected(part)
                self.assertIn(status, (400, 414, 431), "the first response")

    def send_until_rejected(self, part):
        """Sends part(0), part(1), … until the node closes the connection. Returns the response's status, or 0 if there is none."""
        with socket.create_connection((self.nodes[0].api_host, self.nodes[0].api_port), e2e.WAIT_S) as stream:
            stream.settimeout(0.02)
            received, closed = b"", False
            for i in range(4000):
                try:
                    stream.sendall(part(i))
                except socket.timeout:
                    pass
                except OSError:
                    closed = True
                try:
                    data = stream.recv(65536)
                    received += data
                    closed = closed or not data
                except socket.timeout:
                    pass
                except OSError:
                    closed = True
                if closed or received:
                    break
            self.assertTrue(closed or received, "the node accepted everything")
        return int(received.split(b" ")[1]) if received else 0

    def test_slow_senders(self):
        """A client whose headers arrive slowly must get 408 or the end of the connection. Meanwhile, other clients must be served."""
        beginnings = [b"", b"P", b"GET /version HTTP/1.1\r\nHo", POST.encode() + b"Content-Length: 100\r\nX: ", POST.encode()]
        streams = []
        for i in range(200):
            stream = socket.create_connection((self.nodes[0].api_host, self.nodes[0].api_port), e2e.WAIT_S)
            self.addCleanup(stream.close)
            if beginnings[i % 5]:
                stream.sendall(beginnings[i % 5])
                streams.append(stream)
        # Some continue with one byte at a time, which must not help them.
        endless = [stream for i, stream in enumerate(streams[:40]) if i % 4 < 3]
        stopping = threading.Event()

        def dribble():
            while not stopping.wait(0.5):
                for stream in endless:
                    try:
                        stream.sendall(b"x")
                    except OSError:
                        pass

        dribbler = threading.Thread(target=dribble, daemon=True)
        dribbler.start()
        try:
            self.assertEqual(self.request("POST", "/v1/data", {"k": "swift", "v": "1"}).status, 200)
            for stream in streams:
                try:
                    response, rest = read_one(stream, b"")
                    self.assert_json_error(response, 408, "request_timeout")
                    self.assertEqual(rest, b"")
                    self.assertEqual(stream.recv(1), b"")
                except ConnectionError:  # a reset, because the client continued to send
                    self.assertIn(stream, endless, "closed without a response")
        finally:
            stopping.set()
            dribbler.join()

    def test_slow_readers(self):
        """If a client sends many requests but never reads, the node must apply backpressure, so that responses don't pile up."""
        value = "v" * (1024 * 1024)
        self.assertEqual(self.request("POST", "/v1/data", {"k": "big", "v": value}).status, 200)
        node = self.nodes[0]
        before = node.resident_bytes()
        streams = []
        for _ in range(20):
            stream = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
            self.addCleanup(stream.close)
            stream.sendall(b"GET /v1/data/big HTTP/1.1\r\nHost: localhost\r\n\r\n" * 200)
            streams.append(stream)
        self.assertEqual(node.request("GET", "/v1/data/big").json()["v"], value)
        self.assert_memory(node.resident_bytes() - before, 20 * 4 * len(value))
        # A client that resumes reading must get all responses intact.
        rest = b""
        for _ in range(200):
            response, rest = read_one(streams[0], rest)
            self.assertEqual(response.status, 200, response.body[:200])
            self.assertEqual(len(response.json()["v"]), len(value))

    def test_a_watch_continues_after_large_changes(self):
        """Each change exceeds the limit of a client's output queue, but the kernel accepts it at once."""
        value = "x" * 350_000
        for node in self.nodes:
            with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream:
                stream.sendall(b"GET /v1/watch?prefix=large-change HTTP/1.1\r\nHost: localhost\r\n\r\n")
                while b": watching" not in stream.recv(65536):
                    pass
                for i in range(6):
                    self.assertEqual(node.request("POST", "/v1/data", {"k": f"large-change/{i}", "v": value}).status, 200)
                    left = len(value)
                    while left > 0:
                        more = stream.recv(1 << 20)
                        self.assertTrue(more, "the watch ended")
                        left -= more.count(b"x")

    def test_idle_connections(self):
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        count = min(IDLE_CONNECTIONS, hard - 200)
        if count < IDLE_CONNECTIONS:
            print(f"only {count} idle connections: the limit of open files is {hard}")
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, count + 200), hard))
        node = self.nodes[0]
        before = node.resident_bytes()
        streams = []
        try:
            for i in range(count):
                stream = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
                streams.append(stream)
                if i % 2:
                    stream.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            for stream in streams[1::2]:
                self.assertEqual(read_one(stream, b"")[0].status, 200)
            e2e.wait_until(lambda: node.metrics()["coracle_client_connections"] >= count, "all are accepted")
            self.assert_memory(node.resident_bytes() - before, count * 4096)
            self.assertEqual(node.request("POST", "/v1/data", {"k": "crowd", "v": "1"}).status, 200)
            for stream in (streams[0], streams[1], streams[-1]):
                stream.sendall(put_request("crowd", "2"))
                self.assertEqual(read_one(stream, b"")[0].status, 200)
        finally:
            for stream in streams:
                stream.close()
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        e2e.wait_until(lambda: node.metrics()["coracle_client_connections"] < 10, "all are gone")

    def test_half_closed_clients_get_their_responses(self):
        for node in self.nodes:
            self.assertEqual([r.status for r in exchange(node, put_request("ended", "1"), finish=True)], [200])
            get = b"GET /v1/data/ended HTTP/1.1\r\nHost: localhost\r\n\r\n"
            several = exchange(node, put_request("ended", "2") + get + put_request("ended", "3") + get, finish=True)
            self.assertEqual([r.status for r in several], [200, 200, 200, 200])
            self.assertEqual([several[1].json()["v"], several[3].json()["v"]], ["2", "3"])
            metrics = exchange(node, b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n" * 400, finish=True)
            self.assertEqual([r.status for r in metrics], [200] * 400)
            self.assertEqual(exchange(node, b"", finish=True), [])
            self.assertEqual(exchange(node, get[:20], finish=True), [])
        e2e.wait_until(lambda: self.nodes[0].metrics()["coracle_client_connections"] < 10, "all are gone")

    def test_clients_disconnect_mid_request(self):
        rng = random.Random(7)
        complete = put_request("half", "x" * 3000)
        node = self.nodes[0]
        for _ in range(500):
            with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream:
                stream.sendall(complete[: rng.randrange(len(complete) + 1)])
                if rng.random() < 0.5:  # a reset instead of an orderly close
                    stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\0\0\0\0\0\0\0")
        e2e.wait_until(lambda: node.metrics()["coracle_client_connections"] < 10, "all are gone")

    def test_random_bytes(self):
        """Sends random bytes, and valid requests with a few changed bytes. Each must get responses with a known status, or a close."""
        rng = random.Random(11)
        good = [put_request("fuzz", "value"), GET.encode(), f"{POST}Transfer-Encoding: chunked\r\n\r\n2\r\n{{}}\r\n0\r\n\r\n".encode()]
        for _ in range(400):
            if rng.random() < 0.3:
                data = rng.randbytes(rng.randrange(1, 3000))
            else:
                data = bytearray(rng.choice(good) * rng.randrange(1, 4))
                for _ in range(rng.randrange(1, 6)):
                    data[rng.randrange(len(data))] = rng.choice((rng.randrange(256), 10, 13, 32, 58, 48))
            for response in exchange(self.nodes[rng.randrange(3)], bytes(data), finish=True):
                self.assertIn(response.status, (100, 200, 400, 404, 405, 413, 414, 421, 431, 501, 505))
                if response.status >= 400:
                    self.assert_json_error(response, response.status)


class WithoutQuorumTest(e2e.TestCase):
    def test_a_node_that_knows_no_leader_says_so(self):
        cluster = self.cluster(settings={"election-timeout": 300, "heartbeat": 50, "api-timeout": 700, "api-fwd-timeout": 500}).start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        lonely = next(node for node in cluster.nodes if node is not leader)
        for node in cluster.nodes:
            if node is not lonely:
                node.kill()
        e2e.wait_until(lambda: lonely.cluster()["leader"] is None, "the last node notices")

        for method, path, body in (("POST", "/v1/data", {"k": "a", "v": "1"}), ("GET", "/v1/data/a", None), ("DELETE", "/v1/data/a", None)):
            response = lonely.request(method, path, body)
            self.assert_json_error(response, 503, "no_leader")
            self.assertGreaterEqual(int(response.headers["retry-after"]), 1)
        status = lonely.cluster()
        self.assertEqual([m["node_id"] for m in status["members"] if m["reachable"]], [lonely.name])
        # The node must be alive but not ready, because a restart wouldn't help.
        self.assertEqual(lonely.request("GET", "/livez").status, 200)
        self.assertEqual(lonely.request("GET", "/readyz").status, 503)
        self.assertEqual(lonely.request("GET", "/health").json()["health"], "false")
        self.assertEqual(lonely.request("GET", "/health").status, 503)
        self.assertEqual(lonely.metrics()["etcd_server_has_leader"], 0)

        leader.start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: lonely.request("GET", "/readyz").status == 200, "it is ready again")

    def test_a_request_that_outlasts_the_timeouts_gets_a_response(self):
        settings = {"election-timeout": 20000, "heartbeat": 500, "rpc-timeout": 30000, "api-timeout": 600, "api-fwd-timeout": 300}
        cluster = self.cluster(settings=settings)
        # The first election would take 20 to 40 s, which isn't tested here.
        for node in cluster.nodes:
            node.flags = [flag.replace("=20000", "=1500") for flag in node.flags]
        cluster.start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        followers = [node for node in cluster.nodes if node is not leader]
        for node in followers:
            node.pause()
        # The leader can't commit, and can't know yet that it is alone.
        response = leader.request("POST", "/v1/data", {"k": "late", "v": "1"})
        self.assertIn(response.status, (503, 504))
        self.assert_json_error(response, response.status)
        for node in followers:
            node.resume()
        cluster.wait_until_writable()

        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        leader.pause()
        response = follower.request("POST", "/v1/data", {"k": "late", "v": "2"})
        self.assertIn(response.status, (200, 503, 504))
        if response.status != 200:
            self.assert_json_error(response, response.status)
        leader.resume()
        cluster.wait_until_writable()


class BrowserTest(e2e.TestCase):
    def test_an_event_source_continues_after_a_compaction_it_missed(self):
        """An EventSource sends the last ID that it saw. After any status except 200, it never reconnects."""
        cluster = self.cluster(1, {}).start()
        (node,) = cluster.nodes
        cluster.wait_until_writable()
        first = node.request("POST", "/v1/data", {"k": "es/1", "v": "1"}).json()["revision"]
        last = [node.request("POST", "/v1/data", {"k": "es/1", "v": str(i)}).json()["revision"] for i in range(5)][-1]
        self.assertEqual(node.request("POST", "/v3/kv/compaction", {"revision": str(last)}).status, 200)
        text = self.connect(node, first, b"\nid: ")
        self.assertIn(b"HTTP/1.1 200 ", text)
        self.assertIn(b"\r\nX-Accel-Buffering: no\r\n", text)
        self.assertIn(b"event: compacted\n", text)
        self.assertIn(b"\nid: %d\n" % last, text)
        node.request("POST", "/v1/data", {"k": "es/1", "v": "next"})
        self.assertIn(b'"v":"next"', self.connect(node, last, b"event: put"))

    def test_an_event_id_of_another_history_gets_compacted(self):
        cluster = self.cluster(1, {}).start()
        (node,) = cluster.nodes
        cluster.wait_until_writable()
        last = node.request("PUT", "/v1/data/es/1", b"1").json()["revision"]
        for future in (last + 1, 1 << 50):
            response = node.request("GET", "/v1/watch?prefix=es/", headers={"Last-Event-ID": future}, timeout_s=10)
            self.assertEqual((response.status, response.body), (200, b'event: compacted\ndata: {"revision":%d}\nid: %d\n\n' % (last, last)))
        self.assertNotIn(b"compacted", self.connect(node, last, b": watching"))

        with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream, stream.makefile("rb") as lines:
            stream.sendall(b"GET /v1/watch?prefix=es/&from_revision=%d HTTP/1.0\r\n\r\n" % (last + 2))
            self.assertEqual(next(line for line in lines if line.startswith((b":", b"event"))), b": watching\n")
            for value in (b"early", b"awaited"):
                node.request("PUT", "/v1/data/es/1", value)
            self.assertIn(b'"awaited"', next(line for line in lines if line.startswith(b"data")))

    def test_a_member_that_lags_does_not_take_an_event_id_for_the_future(self):
        cluster = self.cluster(3, {"election-timeout": 3000}).start()
        cluster.wait_until_writable()
        leader, behind = cluster.wait_for_leader(), cluster.followers()[0]
        with socket.create_connection((behind.api_host, behind.api_port), e2e.WAIT_S) as stream, stream.makefile("rb") as lines:
            behind.pause()
            last = [leader.request("PUT", "/v1/data/other", b"x" * 500_000).json()["revision"] for _ in range(20)][-1]
            leader.request("PUT", "/v1/data/es/1", b"missed")
            stream.sendall(b"GET /v1/watch?prefix=es/ HTTP/1.0\r\nLast-Event-ID: %d\r\n\r\n" % last)
            behind.resume()
            self.assertEqual(next(line for line in lines if line.startswith(b"event")), b"event: put\n")

    def connect(self, node, last_id, until):
        with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as stream:
            stream.sendall(b"GET /v1/watch?prefix=es/ HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\nLast-Event-ID: %d\r\n\r\n" % last_id)
            text = b""
            while until not in text or not text.endswith(b"\n\r\n"):
                more = stream.recv(65536)
                self.assertTrue(more, text)
                text += more
            return text

    def test_a_file_that_is_too_large(self):
        cluster = self.cluster(1, {}).start()
        cluster.wait_until_writable()
        response = cluster.nodes[0].request("PUT", "/v1/data/file", b"x" * 3_000_000)
        self.assertEqual(response.status, 413)
        self.assertIn("--max-request-bytes", response.json()["error"]["message"])


class OpenFilesTest(e2e.TestCase):
    def start(self, files_max, settings):
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 4096), hard))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        cluster = self.cluster(1, {"log-segment-bytes": 4 << 20} | settings)
        (node,) = cluster.nodes
        node.prefix = ["sh", "-c", f'ulimit -n {files_max}; exec "$@"', "sh"]
        cluster.start()
        cluster.wait_until_writable()
        return node

    def test_unauthenticated_peers_leave_files_to_the_log(self):
        """They complete the TLS handshake, for which any certificate suffices, and then stay silent."""
        node = self.start(128, {"rpc-timeout": 60_000})
        with node.client() as client, contextlib.ExitStack() as streams:
            self.assertEqual(client.put("first", "1").status, 200)
            with self.assertRaises(OSError):
                for _ in range(128):
                    streams.enter_context(peer_tls.connect(node))
            for i in range(15):
                self.assertEqual(client.put(f"large-{i}", e2e.incompressible(400_000)).status, 200, node.tail())
        self.assertIn("too many open files, rejecting connections", node.log())
        self.assertNotIn("writes are blocked", node.log())

    def test_clients_leave_files_to_the_log(self):
        """Clients keep more sockets open than the node has descriptors, although it has closed them. The log and new clients need some, too."""
        node = self.start(300, {})
        with node.client() as client, contextlib.ExitStack() as streams:
            for i in range(60):
                for _ in range(30):
                    with contextlib.suppress(ConnectionResetError, BrokenPipeError):
                        stream = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
                        streams.enter_context(stream)
                        stream.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                self.assertEqual(client.put(f"large-{i}", e2e.incompressible(400_000)).status, 200, node.tail())
                self.assertEqual(node.request("GET", "/livez").status, 200, "on a new connection")
        node.assert_alive()
        e2e.wait_until_writable(node)


if __name__ == "__main__":
    e2e.main()
