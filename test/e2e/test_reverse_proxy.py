#!/usr/bin/env python3
"""Tests both forms of the nginx in docs/guides/reverse-proxy.md, and the curl recipes behind it. test_guides_data.py follows the guide's steps."""

# suite: ci
# needs: nginx curl jq

import base64
import socket
import subprocess
import threading
import urllib.parse

from support import cluster as e2e
from support import nginx
from support.guide import Page
from support.loopback_hosts import Hosts

PAGE = Page(None, "guides/reverse-proxy")
KEYS = ("/app/color", "app/color", "app//color", "//", "app/", "app/./color", "app/../color", "../../../up", ".", "..", "a%2Fb", "a b?c#d+é", "a\nb", "x.php")
OTHER_APPLICATIONS = r"location / { return 418; } location ~ \.php$ { return 418; }"


class Proxied(e2e.TestCase):
    def start_nginx(self, host, server):
        nginx.start(host, "server { listen localhost:80; %s }" % server)
        self.port = host.hosts.port("localhost:80")

    def plain_node(self):
        cluster = self.cluster(1, {}).start()
        cluster.wait_until_writable()
        return cluster.nodes[0]


class KeysTest(Proxied):
    headers = None

    def send(self, method, path, body=None):
        with e2e.Client("127.0.0.1", self.port) as client:
            return client.request(method, path, body, self.headers)

    def ok(self, method, path, body=None):
        response = self.send(method, path, body)
        self.assertEqual(response.status, 200, (path, response))
        return response.json()

    def follow(self, path, field):
        """Returns the keys of all pages. A link is resolved as a browser would."""
        keys = []
        while True:
            page = self.ok("GET", path)
            keys += [item["k"] for item in page[field]]
            if "next" not in page:
                return keys
            path = urllib.parse.urljoin(path, page["next"])

    def check_keys_and_links(self):
        self.ok("POST", "/coracle/v3/kv/deleterange", {"key": "AA==", "range_end": "AA=="})  # the fixture's keys
        holder, other = (self.ok("POST", "/coracle/v1/leases?ttl=600")["lease"] for _ in range(2))
        for key in KEYS:
            escaped, literal = urllib.parse.quote(key, safe=""), urllib.parse.quote(key)
            with self.subTest(key):
                for writes, reads in ((escaped, literal), (literal, escaped)):
                    self.ok("PUT", f"/coracle/v1/data/{writes}", writes.encode())
                    self.assertEqual(self.ok("GET", f"/coracle/v1/data/{reads}"), {"k": key, "v": writes})
                self.assertEqual(self.ok("POST", f"/coracle/v1/locks/{escaped}?lease={holder}")["k"], f"{key}/{int(holder):x}")
                self.assertEqual(self.send("POST", f"/coracle/v1/locks/{literal}?lease={other}&wait=0").status, 409)
        self.ok("DELETE", f"/coracle/v1/leases/{holder}")

        self.assertEqual(self.follow("/coracle/v1/data?limit=2", "data"), sorted(KEYS))
        self.assertEqual(self.follow("/coracle/v1/history?key=/app/color&limit=1", "changes"), ["/app/color"] * 2)
        self.assertEqual(self.send("GET", "/coracle//version").headers["location"], "/coracle/version")

        # What nginx can't pass on unchanged reaches no key.
        for path in ("/coracle/v1/data/../../../../up", "//coracle/v1/data/a", "/other/../coracle/v1/data/a", "/%63oracle/v1/data/a"):
            self.assertEqual(self.send("PUT", path, b"1").status, 400, path)
        for key in KEYS:
            self.assertTrue(self.ok("DELETE", f"/coracle/v1/data/{urllib.parse.quote(key)}")["deleted"], key)
        self.assertEqual(self.follow("/coracle/v1/data", "data"), [])
        self.assertEqual(self.send("GET", "/index.php").status, 418)
        self.assertEqual(self.send("GET", "/coracle").status, 301)

    def test_without_tls(self):
        block = nginx.without_tls(PAGE.block("location", "nginx"), self.plain_node())
        self.start_nginx(Hosts(self).add("10.0.0.7"), OTHER_APPLICATIONS + block)
        self.check_keys_and_links()

    def test_with_tls(self):
        hosts = Hosts(self)
        computer, _ = hosts.three_machines()
        proxy = hosts.add("10.0.0.7")
        computer.paste(PAGE.block("cert client proxy"))
        computer.paste("coracle user add bob --new-user-password-file=-; coracle user grant-role bob root", stdin="secret\n")
        self.headers = {"Authorization": "Basic " + base64.b64encode(b"bob:secret").decode()}
        self.start_nginx(proxy, OTHER_APPLICATIONS + PAGE.block("location", "nginx"))
        self.check_keys_and_links()


class RecipeTest(Proxied):
    def lock_recipe(self, *endpoints):
        """Runs examples/curl/lock.sh with a password, which is added as its common.sh says."""
        directory = self.directory()
        for name in ("common.sh", "lock.sh"):
            text = (e2e.REPOSITORY / "examples/curl" / name).read_text()
            (directory / name).write_text(text.replace("curl=(curl --silent", "curl=(curl --silent --user bob:secret"))
        environment = {**e2e.clean_environment(), "CORACLE_ENDPOINTS": ",".join(endpoints), "TTL": "60", "no_proxy": "*"}
        return subprocess.run(["bash", directory / "lock.sh"], env=environment, input="\n", capture_output=True, text=True, timeout=e2e.WAIT_S)

    def test_a_recipe_continues_after_a_502(self):
        block = nginx.without_tls(PAGE.block("location", "nginx"), self.plain_node())
        self.start_nginx(Hosts(self).add("10.0.0.7"), block + "location /down/ { proxy_pass http://localhost:81; }")
        done = self.lock_recipe(f"127.0.0.1:{self.port}/down", f"127.0.0.1:{self.port}/coracle")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("token", done.stdout)

    def test_a_recipe_sends_no_password_in_clear_text_to_a_tls_port(self):
        hosts = Hosts(self)
        _, machines = hosts.three_machines()
        received = []

        def relay(listener):
            with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", machines[0].node.api_port)) as node:
                received.append(client.recv(65536))
                node.sendall(received[-1])
                client.sendall(node.recv(65536))

        for form in ("127.0.0.1:{}", "http://127.0.0.1:{}", "http://bob:secret@127.0.0.1:{}"):
            with self.subTest(form), socket.create_server(("127.0.0.1", 0)) as listener:
                threading.Thread(target=relay, args=(listener,), daemon=True).start()
                done = self.lock_recipe(form.format(listener.getsockname()[1]))
                self.assertNotIn(b"authorization", received[-1].lower())
                self.assertEqual(done.returncode, 1)
                self.assertIn("https", done.stderr.lower())


if __name__ == "__main__":
    e2e.main()
