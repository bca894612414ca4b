"""Tests GET /v1/load and the log of slow requests: the counts are what the clients sent, and the first row is the culprit."""

# suite: ci
# needs: python3-jsonschema python3-yaml

import base64
import json
import socket
import ssl
import urllib.request

from support import cluster as e2e
from support import openapi
from support.command_line import CommandLine

STEADY = {"election-timeout": 5000, "rpc-timeout": 10000}  # a request that failed or was repeated would change the counts


def setUpModule():
    openapi.check_responses()


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def below(prefix):
    return {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0")}


class LoadTest(CommandLine):
    def load(self, query="since=900", user=None):
        node = self.nodes.nodes[0]
        with e2e.Client("127.0.0.1", node.api_port, tls=node.tls, user=user or node.user) as client:
            response = client.request("GET", f"/v1/load?{query}")
        self.assertEqual(response.status, 200, response.body)
        return response.json()

    def counted(self, view, query="since=900", login=None, **expected):
        """Waits until a row of the view has these fields. Returns the response."""

        def found():
            self.last = self.load(query, login)
            return any(expected.items() <= row.items() for row in self.last[view])

        try:
            e2e.wait_until(found, expected, interval=0.2)
        except e2e.TimedOut:
            self.fail(f"{expected} isn't in {self.last[view]}")
        return self.last

    def watch(self, node, program, *prefixes):
        body = "".join(json.dumps({"create_request": below(prefix)}) for prefix in prefixes)
        stream = socket.create_connection(("127.0.0.1", node.api_port), e2e.WAIT_S)
        stream.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nUser-Agent: {program}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        self.assertIn(b"created", stream.recv(4096))
        return stream

    def test_counts_of_all_members_and_protocols(self):
        self.begin(3, **STEADY)
        self.enterContext(self.watch(self.nodes.nodes[2], "watcher", "/shop/carts/", "/shop/idle/", "/shop/idle/"))
        self.enterContext(self.watch(self.nodes.nodes[1], "many", *(f"/many/{i}/" for i in range(16))))
        sent = 0
        for node in self.nodes.nodes:
            with node.client() as client:
                for i in range(10):
                    sent += len(client.request("PUT", f"/v1/data/shop/x/{i}?ttl=600", b"v" * 100, {"User-Agent": "rest"}).body)
                for path in ("/shop/x/1", "/shop/x/missing", "?prefix=shop/x/", "/shop/x/1?revision=999"):
                    sent += len(client.request("GET", f"/v1/data{path}").body)
        for i in range(7):
            self.run_ok("put", f"/shop/carts/{i}", "secret")
        self.run_ok("bench", "--grpc", "--op=fill", "--keys=5000", "--keep", "--quiet", "--target=all")
        self.assertEqual(self.nodes.nodes[0].request("PUT", "/v1/data/huge", headers={"Content-Length": 10**9}).status, 413)
        everything = json.dumps({"key": encoded("0"), "range_end": encoded("g\0")}).encode()
        with urllib.request.urlopen(f"http://{self.nodes.nodes[1].endpoint()}/v3/kv/range", everything) as response:
            large = response.read()
        count = len(json.loads(large)["kvs"])

        self.counted("clients", program="rest", host="127.0.0.1", requests=42, bytes_received=3000, bytes_sent=sent, estimated=False)
        self.counted("clients", program="rest", leases=30, errors=3, keys_returned=33, keys_visited=36)
        self.counted("requests", request="put in /shop/carts/", requests=7, bytes_received=7 * len("../shop/carts/0..secret"))
        self.counted("requests", request="list of (top level) without a limit", keys_visited=count, keys_returned=count, bytes_sent=len(large))
        self.counted("requests", request="watch in /shop/carts/", requests=1, events=7)
        self.counted("prefixes", "since=2", prefix="/shop/idle/", watches=2)
        self.counted("prefixes", "since=2", prefix="/many/", watches=16)
        self.counted("requests", request="(rejected at a limit)", errors=1)
        (watcher,) = [row for row in self.counted("clients", program="watcher", requests=3)["clients"] if row["program"] == "watcher"]
        opened = self.counted("clients", f"since=900&client={watcher['id']}", program="watcher")
        self.assertCountEqual([row["request"] for row in opened["requests"]], ["watch in /shop/carts/", "watch in /shop/idle/"])
        self.assertNotIn("secret", json.dumps(self.load()))
        self.assertNotIn("shop", json.dumps(self.load("since=900&hide_prefixes=true")))

        self.nodes.nodes[1].pause()
        self.nodes.nodes[2].kill()
        alone = self.counted("clients", program="rest", requests=14)
        self.assertEqual([member["node_id"] for member in alone["members"] if member["responded"]], [self.nodes.nodes[0].name])
        self.assertEqual(len(alone["members"]), 3)
        self.nodes.nodes[1].resume()

    def test_the_first_row_is_the_culprit(self):
        """Each culprit has a store of its own, which a bystander reads more often than the culprit sends anything."""
        culprits = {
            "list of /tenants/b/ without a limit": (200, lambda node, client: client.request("POST", "/v3/kv/range", below("/tenants/b/"))),
            "put in /tenants/b/": (450, lambda node, client: client.put("/tenants/b/x", "1")),
            "watch in /tenants/b/": (450, lambda node, client: self.watch(node, "", "/tenants/b/").close()),
        }
        clusters = {}
        for request, (count, send) in culprits.items():
            self.begin(1)
            clusters[request], (node,) = self.nodes, self.nodes.nodes
            with node.client() as culprit, node.client() as bystander:
                for i in range(10):
                    bystander.request("PUT", f"/v1/data//tenants/b/{i}", b"v" * 20000, {"User-Agent": "bystander"})
                for _ in range(500):
                    bystander.get("/tenants/a/x")
                for _ in range(count):
                    send(node, culprit)
            node.request("GET", "/version")
        for request, self.nodes in clusters.items():
            load = self.counted("requests", request="/version")
            self.assertEqual(load["requests"][0]["request"], request)
            self.assertEqual(load["prefixes"][0]["prefix"], "/tenants/b/")
            self.assertEqual((load["clients"][0]["program"], load["clients"][0]["mostly"]), ("", request))

    def test_a_writer_counts_for_all_members(self):
        """The reader has more modeled work than the writer, but each write is replicated and synced by itself."""
        self.begin(3, **STEADY)
        a, b, _ = self.nodes.nodes
        a.request("PUT", "/v1/data/large/1", b"v" * 1_000_000)
        e2e.wait_until(lambda: all(member["seconds"] >= 4 for member in self.load()["members"]), "CPU times", interval=0.2)
        with a.client() as writer, b.client() as reader:
            for i in range(500):
                writer.request("PUT", f"/v1/data/small/{i}", b"v", {"User-Agent": "writer"})
                if i % 100 == 0:
                    reader.request("GET", "/v1/data?prefix=large/", None, {"User-Agent": "reader"})
        self.counted("clients", program="reader", requests=5)
        load = self.counted("clients", program="writer", requests=500)
        self.assertEqual((load["clients"][0]["program"], load["prefixes"][0]["prefix"]), ("writer", "small/"))
        self.assertEqual(load["timeline"]["clients"][0]["id"], load["clients"][0]["id"])

    def test_passwords_handshakes_and_signatures_count_for_their_clients(self):
        certificates = self.make_certificates()
        key = certificates / "token.key"
        e2e.run("openssl", "genrsa", "-out", key, "2048")
        files = {"cert-file": certificates / "node-1.crt", "key-file": certificates / "node-1.key", "auth-token": f"jwt,priv-key={key},sign-method=RS256"}
        self.nodes = self.cluster(1, {"bcrypt-cost": 11, **{name: str(value) for name, value in files.items()}})
        (node,) = self.nodes.nodes
        node.tls = self.context(certificates / "ca.crt")
        self.nodes.start().wait_until_writable()
        root = {"name": "root", "password": "sesame"}
        for method, body in (("user/add", root), ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
            self.assertEqual(node.request("POST", f"/v3/auth/{method}", body).status, 200)
        node.user = "root:sesame"
        self.assertEqual(node.request("POST", "/v3/auth/authenticate", root).status, 200)  # now the password is cached

        def connect(host):
            return socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S, (host, 0))

        node.request("GET", "/v1/data/x", headers={"User-Agent": "reader"})
        with node.client() as client:
            for _ in range(40):
                client.request("POST", "/v3/auth/authenticate", root, {"User-Agent": "signed"})
        node.request("POST", "/v3/auth/authenticate", {**root, "password": "old"}, {"User-Agent": "wrong"})
        with self.assertRaises(ssl.SSLError):  # it doesn't know the CA
            ssl.create_default_context().wrap_socket(connect("127.0.0.2"), server_hostname=node.api_host)
        node.tls.wrap_socket(connect("127.0.0.3"), server_hostname=node.api_host).close()

        self.counted("clients", host="127.0.0.2", mostly="TLS handshakes", requests=0)
        self.counted("clients", host="127.0.0.3", mostly="TLS handshakes", requests=0)
        self.counted("clients", program="wrong", mostly="password hashing", requests=1)
        self.counted("requests", "since=900&client=reader", request="TLS handshakes")
        self.counted("clients", program="signed", mostly="Auth/Authenticate", requests=40)

    def test_users_behind_a_proxy_and_only_root_sees_them(self):
        password = self.directory() / "password"
        password.write_text("sesame")
        self.begin(1, **{"trusted-proxies": "127.0.0.1", "trusted-network": "true", "bcrypt-cost": 4, "slow-request": 1})
        (node,) = self.nodes.nodes
        for name in ("root", "ann"):
            self.run_ok("user", "add", name, f"--new-user-password-file={password}")
        self.run_ok("auth", "enable")
        with node.client() as proxy:
            self.assert_json_error(proxy.request("GET", "/v1/load"), 401)
            proxy.user = "ann:sesame"
            self.assert_json_error(proxy.request("GET", "/v1/load", headers={"X-Forwarded-For": "127.0.0.7", "User-Agent": "a"}), 403)
            proxy.user = "root:sesame"
            for query in ("since=0", "since=901", "since=5&until=5", "client=%zz", "client=%5Cx%ff"):
                self.assert_json_error(proxy.request("GET", f"/v1/load?{query}"), 400)

            def logged():
                headers = {"X-Forwarded-For": "127.0.0.8", "User-Agent": '\x9b2J" user="x'}
                proxy.request("POST", "/v3/kv/deleterange", below("\x1b\n/"), headers)
                return [line for line in node.log().splitlines() if "request stats" in line and "DeleteRange" in line]

            line = e2e.wait_until(logged, "a slow request in the log", interval=0.1)[0]
        self.assertRegex(line, r"queue_ms=\S+ consensus_ms=\S+ work_ms=\S+ sending_ms=\S+ status=OK ")
        self.assertIn(r'user=root address=127.0.0.8 program="\\x9b2J\\x22 user\\x3d\\x22x" keys_visited=0 keys_returned=0 request_bytes=', line)
        self.assertTrue(line.endswith(r" key=\x1b\x0a/ range_end=\x1b\x0a0"), line)
        load = self.counted("clients", "since=900&client=ann", "root:sesame", user="ann", host="127.0.0.7", program="a", errors=1)
        self.assertEqual(len(load["clients"]), 1)
        self.assertNotIn("sesame", json.dumps(self.load(user="root:sesame")) + node.log())


if __name__ == "__main__":
    e2e.main()
