#!/usr/bin/env python3
"""Uses the console's pages Cluster, Live and Load, and its login, in a real browser against real nodes."""

# suite: nightly
# needs: chromium chromium-driver libnss3-tools openssl

import pathlib
import tempfile
import threading
import unittest

from support import cluster as e2e
from support.browser import ESCAPE, Browser, isolate_network
from support.calls import cause_load
from support.console import TOP_DIALOG, Console, encode
from support.witnesses import enable_authentication

CHANGES_A_SECOND = 5000


def setUpModule():
    isolate_network()


def add_alice(test, node, permissions):
    """Turns authentication on. `permissions` maps prefixes that end with "/" to their types."""
    for name in ("root", "alice"):
        test.call(node, "auth/user/add", {"name": name, "password": "sesame"})
    test.call(node, "auth/role/add", {"name": "app"})
    for prefix, kind in permissions.items():
        test.call(node, "auth/role/grant", {"name": "app", "perm": {"permType": kind, "key": encode(prefix), "range_end": encode(prefix[:-1] + b"0")}})
    test.call(node, "auth/user/grant", {"user": "alice", "role": "app"})
    test.call(node, "auth/user/grant", {"user": "root", "role": "root"})
    test.call(node, "auth/enable", {})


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
        self.browser.wait_until("document.querySelector('tr.down')?.cells[3].innerText === '–'")  # its round trip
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

    def test_a_login_with_a_client_certificate(self):
        """The browser has the certificate of alice, who may use app/. She never types a password."""
        directory = self.directory()
        certs = directory / "certs"
        node = self.begin_with_tls(directory, **{"client-cert-auth": "true", "trusted-ca-file": certs / "ca.crt"})
        e2e.run(e2e.BINARY, "cert", "client", "alice", f"--cert-dir={certs}")
        node.tls = self.context(certs / "ca.crt", certs)
        e2e.wait_until_writable(node)
        self.put(node, "app/color", "blue")
        self.put_many(node, 300, b"app/old/")
        add_alice(self, node, {b"app/": "READWRITE"})
        with Browser(certificate=certs / "alice") as browser:
            console = f"https://localhost:{node.api_port}/console/"
            browser.open(console)
            browser.wait_for("The only member serves.", "h1")
            browser.open(console + "#/keys")
            browser.wait_for("permission")
            browser.open(console + "#/keys/app/color")
            browser.click("Edit")
            browser.type("textarea", "green")
            browser.click("Review the change")
            browser.click("Save")
            browser.wait_for("green", ".pane pre")
            browser.wait_for("blue", ".history")
            browser.open(console + "#/keys/app/")
            browser.wait_for("300 keys", ".items")
            browser.click("old/")
            browser.wait_for("00000", ".items")
            browser.click("Delete folder")
            browser.type("dialog input", "app/old/")
            browser.click("Delete 300 keys")
            browser.wait_until("!document.querySelector('dialog')")
            self.assertEqual(self.count(node, "app/"), 1)
            browser.click("Undo…")
            browser.click("Show what would change")
            browser.wait_for("app/old/00299", TOP_DIALOG + " pre")
            browser.open(console + "#/live/app/")
            e2e.wait_until(lambda: self.put(node, "app/live", "red") and "red" in browser.text("table"), "a change")
            self.assertEqual(browser.text("dialog"), "")
            browser.wait_until("document.querySelector('#outage').innerText === ''")
            node.pause()
            browser.wait_for("node-1 isn't responding.", "#outage")
            node.resume()

    def test_a_redraw_keeps_focus_and_selection(self):
        node = self.begin(2).nodes[0]
        self.open(node)
        self.browser.wait_until("document.querySelector('table a')")
        self.browser.run("document.querySelector('table a').focus(); getSelection().selectAllChildren(document.querySelector('td.name'))")
        revision = node.request("PUT", "/v1/data/a", b"1").json()["revision"]
        self.browser.wait_for(f"revision {revision} ", ".under")
        self.assertEqual(self.browser.run("return [document.activeElement.tagName, String(getSelection()).trim()]"), ["A", "node-1"])

    def test_the_focus_stays_with_its_row(self):
        self.open(self.begin(1).nodes[0])
        kept = self.browser.run("""
            return Promise.all([import("./redraw.js"), import("./dom.js")]).then(([{ redraw }, { h }]) => {
              const list = document.body.appendChild(h("p", {}));
              const draw = (ids) => redraw(list, [...ids].map((id) => h("button", { "data-id": id }, id)));
              draw("abc");
              list.children[1].focus();
              return ["bca", "cab", "xbyca", "ac"].map((ids) => (draw(ids), `${list.textContent} ${document.activeElement.dataset.id ?? "list"}`));
            })""")
        self.assertEqual(kept, ["bca b", "cab b", "xbyca b", "ac list"])

    def test_the_leader_dies(self):
        cluster = self.begin(**{"election-timeout": 5000})  # the leader must stay while the page loads
        leader = cluster.wait_for_leader()
        self.open(cluster.followers()[0])
        self.browser.wait_for(f"{leader.name} leads")
        leader.kill()
        next_leader = cluster.wait_for_leader(among=cluster.running())
        self.browser.wait_for(f"{next_leader.name} leads")


class Proxied(Console):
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


class Login(Console):
    def setUp(self):
        super().setUp()
        self.node = self.begin(1).nodes[0]
        for key, value in (("app/color", "red"), ("app/color", "blue"), ("app/own/size", "9"), ("secret", "x")):
            self.put(self.node, key, value)
        add_alice(self, self.node, {b"app/": "READ", b"app/own/": "WRITE"})

    def buttons(self):
        return self.browser.run("return [...document.querySelectorAll('main button')].map((button) => button.innerText)")

    def test_a_user_is_offered_what_she_may_do(self):
        self.open(self.node, "keys")
        self.sign_in("alice", "wrong")
        self.browser.wait_for("authentication failed", "dialog .problem")
        self.assertNotIn("etcdserver", self.browser.text("dialog"))
        self.sign_in("alice", "sesame")
        self.browser.wait_for("alice may read:")
        self.assertEqual(self.browser.text("header nav").split(), ["Cluster", "Keys", "Live"])
        self.browser.click("app/")
        self.browser.click("color")
        self.browser.wait_for("You may read this key, but not change it.")
        self.assertEqual(self.buttons(), ["New key", "Copy", "To the list", "Compare"])
        self.browser.click("own/")
        self.browser.click("size")
        self.browser.wait_for("app/own/size", ".pane")
        self.assertEqual(self.buttons(), ["New key", "Delete folder", "Undo…", "Edit", "Copy", "Delete", "To the list"])

    def test_a_user_who_may_read_only_one_key(self):
        self.node.user = "root:sesame"
        self.put(self.node, "secret", "newer")
        self.call(self.node, "auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": encode(b"secret")}})
        self.open(self.node, "keys")
        self.sign_in("alice", "sesame")
        self.browser.click("secret")
        self.browser.click("Compare")
        self.browser.wait_for("− x\n+ newer", "dialog")

    def test_signing_in_later_and_out_again(self):
        self.open(self.node)
        self.browser.wait_for("Sign in to see the cluster.", "h1")
        self.browser.press(ESCAPE)
        self.wait_for_dialogs(0)
        self.browser.click("Sign in")
        self.sign_in("alice", "sesame")
        self.browser.wait_for("The only member serves.", "h1")
        self.browser.click("Sign out")
        self.browser.wait_for("A copy of it would work until it expires", "dialog")
        self.browser.click("Sign out")
        self.browser.wait_for("Sign in to see the cluster.", "h1")

    def test_a_draft_survives_a_new_login(self):
        self.open(self.node, "keys/app/own/size")
        self.sign_in("alice", "sesame")
        self.browser.click("Edit")
        self.browser.type("textarea", "10")
        self.node.user = "root:sesame"
        self.call(self.node, "auth/user/changepw", {"name": "alice", "password": "new"})
        self.browser.wait_for("Password", TOP_DIALOG)
        self.sign_in("alice", "new")
        self.wait_for_dialogs(1)
        self.browser.click("Review the change")
        self.browser.click("Save")
        self.browser.wait_for("10", ".pane pre")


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
        self.sign_in("root", "secret")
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

    def test_a_prefix_and_a_filter(self):
        node = self.begin(1).nodes[0]
        self.open(node, "live/100%")
        self.browser.wait_until("document.querySelector('input')?.value === '100%'")
        self.browser.type("[aria-label=Prefix]", "app/")
        self.browser.click_on("[aria-label=Filter]")
        self.browser.wait_until("location.hash === '#/live/app/'")
        self.browser.press("needle")
        self.assertEqual(self.browser.run("return document.activeElement.value"), "needle")

        def is_found():
            for key, value in (("other", "needle"), ("app/short", "hay"), ("app/long", "hay " * 100 + "needle")):
                self.put(node, key, value)
            return "needle" in self.browser.text("table")

        e2e.wait_until(is_found, "text at the end of a long value")
        self.assertNotRegex(self.browser.text("table"), "other|short")

    def test_one_change_is_singular(self):
        node = self.begin(1).nodes[0]
        self.open(node, "live")
        e2e.wait_until(lambda: "1 change per second" in self.browser.text() or not self.put(node, "a", "1"), "a rate of 1", interval=0.8)


if __name__ == "__main__":
    unittest.main()
