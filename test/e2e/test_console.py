#!/usr/bin/env python3
"""Uses the console in a real browser, against real nodes."""

# needs: chromium chromium-driver libnss3-tools openssl

import base64
import contextlib
import json
import pathlib
import select
import socket
import socketserver
import tempfile
import threading
import time
import unittest

from support import cluster as e2e
from support.browser import Browser, isolate_network
from support.calls import cause_load
from support.witnesses import enable_authentication

KEYS = 20_000 if e2e.QUICK else 1_000_000
CHANGES_A_SECOND = 5000


def setUpModule():
    isolate_network()


def encode(data):
    return base64.b64encode(data).decode()


class SubPathProxy(socketserver.ThreadingTCPServer):
    """Serves a node below `prefix`, on a port of its own. `outside` has the requests for other paths."""

    daemon_threads = True

    def __init__(self, node, prefix):
        self.node, self.prefix, self.outside = node, prefix.encode(), []
        self.port = e2e.free_ports(1)[0]
        super().__init__(("127.0.0.1", self.port), None)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def finish_request(self, browser, _):
        with contextlib.suppress(OSError), socket.create_connection((self.node.api_host, self.node.api_port)) as node:
            head = b""
            while b"\r\n" not in head and (data := browser.recv(65536)):
                head += data
            method, _, rest = head.partition(b" ")
            if not rest.startswith(self.prefix):
                self.outside += rest.split()[:1]
                return
            node.sendall(method + b" /" + rest.removeprefix(self.prefix).replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
            while data := (source := select.select([browser, node], [], [])[0][0]).recv(65536):
                (node if source is browser else browser).sendall(data)


class Console(e2e.TestCase):
    browser = None  # shared, because it takes seconds to start; each test has its own ports, and so its own origin

    def setUp(self):
        if Console.browser is None:
            Console.browser = Browser()
            unittest.addModuleCleanup(Console.browser.close)
        self.browser.errors()  # discards what the previous test's page logged while it was closed
        self.addCleanup(self.browser.open, "about:blank")

    def begin(self, size=3, **settings):
        cluster = e2e.Cluster(size, settings)
        self.addCleanup(cluster.close)
        cluster.start().wait_until_writable()
        return cluster

    def open(self, node, page="cluster", scheme="http"):
        self.browser.open(f"{scheme}://localhost:{node.api_port}/console/#/{page}")

    def put(self, node, key, value):
        return node.request("PUT", f"/v1/data/{key}", value.encode()).status

    def value(self, node, key):
        return node.request("GET", f"/v1/data/{key}").json()["v"]

    def call(self, node, method, request):
        response = node.request("POST", f"/v3/{method}", json.dumps(request).encode())
        self.assertEqual(response.status, 200, response.body)
        return response.json()

    def tearDown(self):
        self.assertEqual(self.browser.errors(), [])


class Cluster(Console):
    def test_the_health_summary(self):
        """A healthy cluster loses a member, then its quorum, and then recovers."""
        cluster = self.begin()
        a, b, c = cluster.nodes
        self.open(a)
        self.browser.wait_for("All 3 members serve.", "h1")
        self.browser.wait_for("Log entries behind", "table")
        self.browser.wait_for("Other machines can connect without TLS\nno", "dl")
        c.kill()
        self.browser.wait_for("2 of 3 members serve. The cluster can't lose another one.", "h1")
        self.browser.wait_for("node-3 is unreachable")
        self.browser.wait_for("An unreachable node is down, or cut off")
        e2e.wait_until(lambda: a.request("PUT", "/v1/quotas?prefix=app/&keys=1").status == 200, "the quota is set")
        self.put(a, "app/full", "1")
        self.browser.wait_for("coracle quota list")
        b.kill()
        self.browser.wait_for("This node sees only 1 of 3 members up", "h1")
        self.browser.wait_for("docs/guides/lost-quorum.md")
        b.start()
        c.start()
        self.browser.wait_for("All 3 members serve.", "h1")

    def test_a_node_without_a_cluster_says_why(self):
        node = self.cluster(3).nodes[0]
        node.start()
        e2e.wait_until(lambda: not e2e.is_free(node.api_host, node.api_port), "the node")
        self.open(node)
        self.browser.wait_for("node-1 doesn't take part in a cluster, and is waiting for node-2,node-3.", "h1")
        self.browser.wait_for("Waiting for the other initial members to bootstrap the cluster")

    def test_an_alarm(self):
        cluster = self.begin(1, **{"quota-bytes": "1MiB"})
        node = cluster.nodes[0]
        self.open(node)
        self.browser.wait_for("The only member serves.", "h1")
        for i in range(40):
            self.put(node, f"large/{i}", "x" * 60_000)
        self.browser.wait_for("Writes are rejected.", "h1")
        self.browser.wait_for("coracle alarm disarm")

    def begin_with_tls(self, directory, **settings):
        """Starts a node whose certificates expire in nine days."""
        certs = directory / "certs"
        e2e.run(e2e.BINARY, "cert", "init", "node-1=127.0.0.1", f"--cert-dir={certs}", "--days=9")
        files = {"cert-file": certs / "node-1.crt", "key-file": certs / "node-1.key"}
        cluster = e2e.Cluster(1, {**files, **settings})
        self.addCleanup(cluster.close)
        node = cluster.start().nodes[0]
        e2e.wait_until(lambda: not e2e.is_free(node.api_host, node.api_port), "the node")
        return node

    def test_an_expiring_certificate(self):
        with tempfile.TemporaryDirectory() as directory:
            node = self.begin_with_tls(pathlib.Path(directory))
            self.open(node, scheme="https")
            self.browser.wait_for("The only member serves.", "h1")
            self.browser.wait_for("A certificate of node-1 expires in 8 days")
            self.browser.wait_for("coracle cert node node-1 --renew")

    def test_client_certificates(self):
        """The browser has root's certificate. A policy chooses it, as a person would in the browser's dialog."""
        policy = pathlib.Path("/etc/chromium/policies/managed/coracle-test.json")
        with tempfile.TemporaryDirectory() as directory:
            directory = pathlib.Path(directory)
            node = self.begin_with_tls(directory, **{"client-cert-auth": "true", "trusted-ca-file": directory / "certs/ca.crt"})
            store, pack = directory / ".pki" / "nssdb", directory / "root.p12"
            store.mkdir(parents=True)
            pair = ("-in", str(directory / "certs/root.crt"), "-inkey", str(directory / "certs/root.key"))
            e2e.run("openssl", "pkcs12", "-export", *pair, "-out", str(pack), "-passout", "pass:")
            e2e.run("certutil", "-N", "-d", f"sql:{store}", "--empty-password")
            e2e.run("pk12util", "-i", str(pack), "-d", f"sql:{store}", "-W", "")
            policy.parent.mkdir(parents=True, exist_ok=True)
            policy.write_text(json.dumps({"AutoSelectCertificateForUrls": [json.dumps({"pattern": "https://localhost", "filter": {}})]}))
            self.addCleanup(policy.unlink)
            with Browser(home=directory) as browser:
                browser.open(f"https://localhost:{node.api_port}/console/")
                browser.wait_for("The only member serves.", "h1")
                browser.open(f"https://localhost:{node.api_port}/console/#/live")
                browser.wait_for("0 so far")

    def test_the_leader_dies(self):
        cluster = self.begin(**{"election-timeout": 5000})  # the leader must stay while the page loads
        leader = cluster.wait_for_leader()
        self.open(cluster.followers()[0])
        self.browser.wait_for(f"{leader.name} leads")
        leader.kill()
        next_leader = cluster.wait_for_leader(among=cluster.running())
        self.browser.wait_for(f"{next_leader.name} leads")


class Proxied(Console):
    def proxy(self, node, prefix):
        proxy = SubPathProxy(node, prefix)
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return proxy

    def test_below_a_sub_path(self):
        node = self.begin(1).nodes[0]
        self.put(node, "app/color", "blue")
        prefix = "/admin/coracle/"
        proxy = self.proxy(node, prefix)
        root = f"http://localhost:{proxy.port}{prefix}"
        for path in ("", "console"):
            self.browser.open(root + path)
            self.browser.wait_for("The only member serves.", "h1")
            self.assertEqual(self.browser.run("return location.pathname"), prefix + "console/")
        self.browser.open(root + "console/#/keys/app/?key=app/color")
        self.browser.wait_for("blue")
        self.browser.open(root + "console/#/live")
        e2e.wait_until(lambda: self.put(node, "app/live", "green") and "green" in self.browser.text(), "a change")
        self.assertEqual(set(proxy.outside) - {b"/favicon.ico"}, set())

    def test_a_forwarded_port_leads_to_no_other_member(self):
        node = self.begin(2).nodes[0]
        for port, links in ((node.api_port, 1), (self.proxy(node, "/").port, 0)):
            self.browser.open(f"http://localhost:{port}/console/")
            self.browser.wait_for("node-2", "table")
            e2e.wait_until(lambda n=links: self.browser.run("return document.querySelectorAll('table a').length") == n, f"{links} links")


class Keys(Console):
    def test_two_people_edit_one_key(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        self.put(node, "app/color", "blue")
        self.open(node, "keys/app/?key=app/color")
        self.browser.click("Edit")
        self.browser.type("textarea", "green")
        self.browser.click("Review the change")
        self.browser.wait_for("− blue", "dialog:last-of-type")
        self.put(node, "app/color", "red")
        self.browser.click("Save")
        self.browser.wait_for("Another client has modified this key.", "dialog:last-of-type")
        self.assertEqual(self.value(node, "app/color"), "red")

        self.open(node, "keys/app/?key=app/color")
        self.browser.wait_for("red")
        self.browser.click("Revert")
        self.browser.wait_for("blue", "dialog")
        self.browser.click("Revert")
        e2e.wait_until(lambda: self.value(node, "app/color") == "blue", "the old value")

    def test_the_sizes_in_a_folder_add_up(self):
        node = self.begin(1).nodes[0]
        self.put(node, "app/color", "blue")
        self.put(node, "app/db/host", "example")
        self.open(node, "keys/app/")
        self.browser.wait_for("2 keys · 31 B of names and values")
        self.assertRegex(self.browser.text(".keys ul"), r"(?s)color\s*13 B.*db/.*18 B")

    def test_a_folder_is_deleted(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        for key in ("app/tmp/1", "app/tmp/2", "app/keep"):
            self.put(node, key, "x")
        self.open(node, "keys/app/tmp/")
        self.browser.click("Delete folder")
        self.browser.wait_for("Delete 2 keys?", "dialog")
        self.browser.type("dialog input", "app/")
        self.browser.click("Delete 2 keys")
        self.browser.wait_for("The prefix doesn't match.", "dialog")
        self.browser.type("dialog input", "app/tmp/")
        self.browser.click("Delete 2 keys")
        self.browser.wait_for("This folder is empty.")
        self.assertEqual(self.value(node, "app/keep"), "x")

    def test_hostile_texts(self):
        """Keys and values with markup, control characters, no UTF-8, and a megabyte."""
        cluster = self.begin(1)
        node = cluster.nodes[0]
        markup = "<img src=x onerror=alert(1)><script>document.title='broken'</script>"
        values = {
            markup.encode().replace(b"/", b""): markup.encode(),
            b"controls \x01\x1b[31m \xe2\x80\xae": b"\x00\x07\x1b[2J",
            b"\xff\xfe": bytes(range(256)),
            b"large": b"x" * (1 << 20),
        }
        for key, value in values.items():
            self.call(node, "kv/put", {"key": encode(key), "value": encode(value)})
        self.open(node, "keys")
        self.browser.wait_for("<img src=x onerror=alert(1)>")
        self.browser.wait_for("controls ␁␛[31m ⟨U+202E⟩")
        shown = {"<img": markup, "controls": "␀␇␛[2J", "0xfffe": "000000  00 01 02", "large": "Show all 1.0 MB"}
        for name, text in shown.items():
            self.browser.click(name)
            self.browser.wait_for(text)
        self.browser.click("Show all")
        e2e.wait_until(lambda: len(self.browser.text("pre")) == 1 << 20, "the whole value")
        self.assertEqual(self.browser.run("return document.title"), "Coracle")

    def test_a_user_who_may_see_one_prefix(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        self.put(node, "app/color", "blue")
        self.put(node, "secret", "x")
        for name in ("root", "alice"):
            self.call(node, "auth/user/add", {"name": name, "password": "sesame"})
        self.call(node, "auth/role/add", {"name": "app"})
        permission = {"permType": "READ", "key": encode(b"app/"), "range_end": encode(b"app0")}
        self.call(node, "auth/role/grant", {"name": "app", "perm": permission})
        self.call(node, "auth/user/grant", {"user": "alice", "role": "app"})
        self.call(node, "auth/user/grant", {"user": "root", "role": "root"})
        self.call(node, "auth/enable", {})
        self.open(node)
        self.browser.wait_for("Sign in to see the cluster.", "h1")
        self.open(node, "keys")
        self.browser.type("dialog input[name=username]", "alice")
        self.browser.type("dialog input[name=password]", "wrong")
        self.browser.click("Sign in")
        self.browser.wait_for("authentication failed", "dialog .problem")
        self.browser.type("dialog input[name=password]", "sesame")
        self.browser.click("Sign in")
        self.browser.wait_for("alice may read:")
        self.browser.click("app/")
        self.browser.click("color")
        self.browser.wait_for("blue")
        self.browser.click("Edit")
        self.browser.type("textarea", "green")
        self.browser.click("Review the change")
        self.browser.click("Save")
        self.browser.wait_for("permission", "dialog:last-of-type")
        self.browser.run("document.querySelectorAll('dialog').forEach((dialog) => dialog.close())")
        self.browser.click("Sign out")
        self.browser.wait_for("Sign in", "dialog")

    def test_many_keys(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        e2e.coracle("bench", "--grpc", "--quiet", "--keep", "--op=fill", f"--keys={KEYS}", f"--endpoints={node.endpoint()}", seconds=600)
        self.open(node, "keys")
        self.browser.wait_for("Next page")
        self.assertLessEqual(self.browser.run("return document.querySelectorAll('.keys li').length"), 100)
        before = self.browser.run("return performance.memory.usedJSHeapSize")
        for _ in range(10):
            first = self.browser.text(".keys li")
            self.browser.click("Next page")
            e2e.wait_until(lambda: self.browser.text(".keys li") not in ("", first), "the next page")
        self.assertLess(self.browser.run("return performance.memory.usedJSHeapSize"), before + (20 << 20))


class History(Console):
    def setUp(self):
        super().setUp()
        self.node = self.begin(1).nodes[0]

    def contents(self, prefix):
        return {item["k"]: item["v"] for item in self.node.request("GET", f"/v1/data?prefix={prefix}&limit=10000").json()["data"]}

    def put_many(self, count):
        for first in range(0, count, 125):
            puts = [{"request_put": {"key": encode(b"app/%05d" % i), "value": encode(b"old")}} for i in range(first, min(first + 125, count))]
            self.call(self.node, "kv/txn", {"success": puts})

    def test_the_history_of_a_key_goes_across_a_deletion(self):
        self.put(self.node, "app/color", "first")
        self.node.request("DELETE", "/v1/data/app/color")
        for i in range(10):
            self.put(self.node, "app/color", f"shade {i}")
        self.node.request("DELETE", "/v1/data/app/color")
        self.open(self.node, "keys/app/")
        self.browser.wait_for("deleted", ".keys ul")
        self.browser.click("color")
        self.browser.wait_for("Key app/color not found.")
        self.browser.click("Older versions")
        self.browser.wait_for("first", ".history")
        changes = self.node.request("GET", "/v1/history?key=app/color").json()["changes"]
        shown = self.browser.run("return [...document.querySelectorAll('.history time')].map((time) => [time.dateTime, time.innerText.slice(-8, -6)])")
        self.assertEqual(shown, [[change["time"], change["time"][-3:-1]] for change in changes])
        self.assertEqual(self.browser.text(".history").count("deleted"), 2)
        self.browser.click("Recreate")
        self.browser.wait_for("first", "dialog")
        self.browser.click("Recreate")
        self.browser.wait_for("Changed")
        self.assertEqual(self.value(self.node, "app/color"), "first")

    def test_a_deleted_folder_comes_back_without_a_loss_for_others(self):
        self.put_many(300)
        markup = "<img src=x onerror=alert(1)>"
        for lease, key in ((1, markup), (2, "held"), (3, "released")):
            self.call(self.node, "lease/grant", {"ID": lease, "TTL": 3600})
            self.call(self.node, "kv/put", {"key": encode(f"app/{key}".encode()), "value": encode(b"old"), "lease": lease})
        before = self.contents("app/")
        self.node.request("DELETE", "/v1/data?prefix=app/")
        self.call(self.node, "lease/revoke", {"ID": 1})
        self.open(self.node, "keys")
        self.browser.wait_for("deleted", ".keys ul")
        self.browser.click("app/")
        self.browser.wait_for("This folder is empty.")
        self.browser.click("Undo…")
        self.browser.wait_for("100 keys or more deleted", "dialog")
        self.call(self.node, "kv/put", {"key": encode(b"app/held"), "value": encode(b"new"), "lease": 2})
        self.browser.click("Show what would change")
        self.browser.wait_for(f"lease expired  app/{markup}", "dialog:last-of-type")
        self.browser.wait_for("has a lease    app/held", "dialog:last-of-type")
        self.run_command()
        del before[f"app/{markup}"], before["app/released"]
        self.assertEqual(self.contents("app/"), {**before, "app/held": "new"})

    def test_the_command_of_an_undo_is_quoted_for_the_shell(self):
        for folder in (b"it's $(echo a) \\ \"*\"!/", b"--all/", b"~/", "é\n'a/".encode(), b"\xffab/"):
            with self.subTest(folder=folder):
                deleted, newer = ({"key": encode(folder + name)} for name in (b"deleted", b"newer"))
                self.call(self.node, "kv/put", deleted)
                revision = int(self.call(self.node, "kv/deleterange", deleted)["header"]["revision"]) - 1
                self.browser.open("about:blank")
                self.open(self.node, "keys/" + "".join(f"%{byte:02x}" for byte in folder))
                self.browser.click("Undo…")
                self.browser.wait_for("deleted (revision", "dialog")
                self.call(self.node, "kv/put", newer)
                self.browser.run("document.querySelector('dialog [type=checkbox]').click()")
                self.browser.click("Show what would change")
                self.browser.wait_for(f"coracle undo --rev={revision} --only-deleted ", "dialog:last-of-type .command")
                self.run_command()
                self.assertEqual([self.call(self.node, "kv/range", key).get("count") for key in (deleted, newer)], ["1", "1"])

    def test_an_undo_shows_no_command_that_would_revert_a_shorter_prefix(self):
        self.call(self.node, "kv/put", {"key": encode(b"a\0b/new")})
        self.open(self.node, "keys/a%00b/")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("contains a zero byte", "dialog:last-of-type")
        self.assertNotIn("--rev", self.browser.text("dialog:last-of-type"))

    def test_a_folder_goes_back_to_a_time(self):
        for key in ("app/changed", "app/deleted", "app/same"):
            self.put(self.node, key, "old")
        before, second = self.contents("app/"), int(time.time()) + 1
        e2e.wait_until(lambda: time.time() > second + 1, "a later second")
        for key in ("app/changed", "app/new", "apple"):
            self.put(self.node, key, "new")
        self.node.request("DELETE", "/v1/data/app/deleted")
        self.open(self.node, "keys/app/")
        self.browser.click("Undo…")
        self.browser.wait_for("app/deleted deleted", "dialog")
        choose = "const field = document.querySelector('[type=datetime-local]'); field.value = arguments[0]; field.dispatchEvent(new Event('input'))"
        self.browser.run(choose, time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(second + 86400)))
        self.browser.click("Show what would change")
        self.browser.wait_for("the requested time is in the future", "dialog .problem")
        self.browser.run(choose, time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(second)))
        self.browser.click("Show what would change")
        self.browser.wait_for("Unchanged", "dialog:last-of-type")
        plan = "Recreate 1 Overwrite 1 Delete 1 Lease expired 0 Unchanged 1 delete app/new overwrite app/changed recreate app/deleted"
        self.assertIn(plan, " ".join(self.browser.text("dialog:last-of-type").split()))
        self.run_command()
        self.assertEqual(self.contents("app"), {**before, "apple": "new"})

    def run_command(self):
        """Checks that the dialog can only be left, and runs the command that it shows in a shell."""
        self.assertEqual(self.browser.text("dialog:last-of-type .buttons"), "Back")
        command = self.browser.text("dialog:last-of-type .command")
        program = f'coracle() {{ "$0" "$1" --yes --endpoints={self.node.endpoint()} "${{@:2}}" >/dev/null; }}'
        e2e.run("bash", "-c", f"{program}; {command}", e2e.BINARY)

    def test_a_large_folder_is_left_to_the_command(self):
        self.put_many(10_001)
        self.node.request("PUT", "/v1/quotas?prefix=*/&keys=20000&bytes=1073741824")
        self.open(self.node, "keys")
        self.browser.wait_for("Total", ".usage")
        self.assertIn("app/ 50 % of its quota: 20,000 keys, 1 GiB 10,001 120 KB 120 KB 10,001", " ".join(self.browser.text(".usage").split()))
        self.node.request("DELETE", "/v1/data?prefix=app/")
        self.browser.click("app/")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("too large for a preview", "dialog:last-of-type")
        self.run_command()
        self.assertEqual(self.node.request("GET", "/v1/usage?prefix=app/").json()["keys"], 10_001)


class Load(Console):
    def test_the_clients_of_another_member(self):
        a, b, c = self.begin().nodes
        markup = "<b>cart</b>"
        cause_load(b, light=markup)
        self.open(a, "load/900")
        self.browser.wait_for("127.0.0.1 reports/1\nmostly list of shop/orders/", "[aria-label=Clients] td")
        self.browser.wait_for(markup, ".legend")
        tallest = "return Math.max(...[...document.querySelectorAll(arguments[0])].map((bar) => bar.getBoundingClientRect().height))"
        self.assertGreater(self.browser.run(tallest, "rect.color-0"), self.browser.run(tallest, "rect.color-1"))

        self.browser.click(f"127.0.0.1 {markup}")
        self.browser.wait_for("shop/carts/", "[aria-label=Prefixes] td")
        self.assertNotIn("orders", self.browser.text())
        c.kill()
        self.browser.click("Show all clients")
        self.browser.wait_for("No response, so not counted: node-3")
        self.browser.wait_for("reports/1")

    def test_root_has_to_sign_in(self):
        node = self.begin(1).nodes[0]
        enable_authentication(node)
        self.open(node, "load")
        self.browser.wait_for("Sign in with the role root")
        self.browser.type("dialog input[name=username]", "root")
        self.browser.type("dialog input[name=password]", "secret")
        self.browser.click("Sign in")
        self.browser.wait_for("busy: node-1")


class Live(Console):
    def test_many_changes(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        self.open(node, "live")
        self.browser.wait_for("0 so far")
        before = node.cluster()["revision"]
        seconds = 5 if e2e.QUICK else 30
        load = threading.Thread(
            target=e2e.coracle,
            args=("bench", "--grpc", "--quiet", "--keep", "--op=put", f"--rate={CHANGES_A_SECOND}", f"--duration={seconds}", f"--endpoints={node.endpoint()}"),
        )
        load.start()
        self.browser.wait_for("changes per second")
        load.join()
        total = node.cluster()["revision"] - before
        self.browser.wait_for(f"{total:,} so far")
        self.assertLessEqual(self.browser.run("return document.querySelectorAll('.live tr').length"), 500)
        self.browser.click("Pause")
        self.put(node, "app/color", "blue")
        self.browser.wait_for(f"{total + 1:,} so far · paused")
        self.assertNotIn("app/color", self.browser.text())
        self.browser.click("Resume")
        self.browser.wait_for("app/color")


if __name__ == "__main__":
    unittest.main()
