"""Tests `coracle usage`, GET /v1/usage, and the metrics of the largest prefixes."""

# suite: ci
# needs: python3-jsonschema python3-yaml

import base64
import json
import socket

from support import cluster as e2e
from support import openapi
from support.command_line import CommandLine

KEYS = 100_000 if e2e.QUICK else 1_000_000


def setUpModule():
    openapi.check_responses()


class UsageTest(CommandLine):
    def begin(self, size, **settings):
        """Starts a node that has neither keys nor history."""
        self.nodes = self.cluster(size, settings).start()
        self.nodes.wait_for_leader()
        self.environment = {"CORACLE_ENDPOINTS": self.nodes.endpoints()}

    def fill(self, **settings):
        self.begin(1, **settings)
        self.node = self.nodes.nodes[0]
        for key, size in (("app/a", 95), ("app/a", 195), ("app/b/c", 993), ("gone/x", 4994), ("motto", 5)):
            self.node.request("PUT", f"/v1/data/{key}", b"x" * size)
        self.node.request("DELETE", "/v1/data?prefix=gone/")

    def rows(self, *arguments):
        return [" ".join(line.split()) for line in self.run_ok("usage", *arguments).splitlines()[1:-2]]

    def test_the_largest_come_first(self):
        self.fill()
        self.assertEqual(self.rows(), ["0 0 B 5.0 kB 2 gone/", "2 1.2 kB 1.3 kB 3 app/", "1 10 B 10 B 1 motto", "3 1.2 kB 6.3 kB 6 (total)"])
        self.assertEqual(self.rows("app/", "--limit=1"), ["1 1.0 kB 1.0 kB 1 app/b/", "1 200 B 300 B 2 (1 more)", "2 1.2 kB 1.3 kB 3 (total)"])
        self.assertEqual(self.rows("app/", "--separator=")[0], "1 1.0 kB 1.0 kB 1 app/b/c")
        self.assertEqual(self.rows("no such & folder"), ["0 0 B 0 B 0 (total)"])
        response = json.loads(self.run_ok("usage", "--json", "--separator=t"))
        self.assertEqual(response["largest"][-1], {"k": "mot", "folder": True, "keys": 1, "bytes": 10, "bytes_with_history": 10, "changes": 1})
        self.run_ok("compact", str(self.node.cluster()["revision"]))
        self.assertEqual(self.rows("--limit=1")[0], "2 1.2 kB 1.2 kB 0 app/")
        for query in ("limit=0", "limit=1001", "prefix=%zz", "depth=2"):
            self.assert_json_error(self.node.request("GET", f"/v1/usage?{query}"), 400)

    def test_hostile_names(self):
        self.begin(1)
        node = self.nodes.nodes[0]
        for key in ("a%0A%22%7D/x", "%FF%1B/x", "%00/x"):
            node.request("PUT", f"/v1/data/{key}", b"")
        self.assertEqual([row.split()[-1] for row in self.rows()[:3]], [r'"a\n\"}/"', r'"\xff\x1b/"', r'"\x00/"'])
        self.assertEqual(node.metrics()['coracle_prefix_keys{prefix="a%0A%22%7D/"}'], 1)

    def test_names_are_only_for_those_who_may_read_them(self):
        port = e2e.free_ports(1)[0]
        self.fill(**{"listen-metrics-urls": f"http://127.0.0.1:{port}"})

        def metrics(path="/metrics", port=self.node.api_port, user=None):
            """Returns the status and the per-prefix metrics. An earlier request on the connection has the user's credentials, too."""
            with e2e.Client("127.0.0.1", port) as client:
                headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:sesame".encode()).decode()} if user else {}
                client.request("GET", "/v1/data/motto", headers=headers)
                response = client.request("GET", path, headers=headers if "?" in path else {})
            return response.status, [line for line in response.body.decode().splitlines() if "prefix=" in line]

        status, shown = metrics()
        for line in ('bytes{prefix="app/"} 1200', 'history_bytes{prefix="gone/"} 5006', 'recent_changes{prefix="app/"} 3'):
            self.assertIn(f"coracle_prefix_{line}", shown)
        self.assertEqual((status, len(shown)), (200, 8))
        self.assertEqual(metrics(port=port), (200, []))
        self.assertEqual(metrics("/metrics?prefixes", port), (403, []))
        password = self.directory() / "password"
        password.write_text("sesame")
        for name in ("root", "alice"):
            self.run_ok("user", "add", name, f"--new-user-password-file={password}")
        self.run_ok("role", "add", "app")
        self.run_ok("role", "grant-permission", "app", "read", "app/", "--prefix")
        self.run_ok("user", "grant-role", "alice", "app")
        self.run_ok("auth", "enable")
        self.assertEqual(metrics("/metrics?prefixes=true", user="root"), (200, shown))
        self.assertEqual(metrics("/metrics?prefixes", user="alice"), (403, []))
        self.assertEqual(metrics("/metrics?prefixes"), (401, []))
        self.assertEqual(metrics(user="root"), (200, []))
        alice = ("--user=alice", f"--password-file={password}")
        self.assertEqual(self.rows("app/", *alice)[-1], "2 1.2 kB 1.3 kB 3 (total)")
        self.run_failing(1, "permission", "usage", "app", *alice)
        self.assert_json_error(self.node.request("GET", "/v1/usage?prefix=app/"), 401)

    def test_the_metrics_descend_into_a_prefix_that_holds_nearly_everything(self):
        self.begin(1)
        node = self.nodes.nodes[0]
        for key in ("compact_rev_key", *(f"/registry/kind-{i}/x" for i in range(30))):
            self.run_ok("put", key, "x" * 100)
        names = [name for name in node.metrics() if name.startswith("coracle_prefix_keys")]
        self.assertEqual(names, [f'coracle_prefix_keys{{prefix="/registry/kind-{i}/"}}' for i in range(10, 20)])

    def test_many_keys(self):
        """A scan takes many loop iterations. Its client may disconnect meanwhile, and the scan for the metrics continues in the background."""
        self.begin(1)
        node = self.nodes.nodes[0]
        node.request("PUT", "/v1/data/last/x", b"x")
        self.run_ok("bench", "--grpc", "--quiet", "--keep", "--op=fill", "--outstanding=16", f"--keys={KEYS}", "--value-size=16", seconds=600)
        for _ in range(10):
            with socket.create_connection((node.api_host, node.api_port)) as leaving:
                leaving.sendall(b"GET /v1/usage HTTP/1.1\r\nHost: localhost\r\n\r\n")
        response = json.loads(self.run_ok("usage", "--json"))
        self.assertEqual((response["keys"], response["items"], response["bytes"], len(response["largest"])), (KEYS + 1, KEYS + 1, KEYS * 32 + 7, 20))
        e2e.wait_until(lambda: node.metrics().get('coracle_prefix_keys{prefix="last/"}') == 1, "the metrics of a prefix")
        self.assertEqual(node.stop(), 0)


if __name__ == "__main__":
    e2e.main()
