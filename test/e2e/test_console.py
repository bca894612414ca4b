#!/usr/bin/env python3
"""Uses the console's pages Cluster and Load, and its login, in a real browser against real nodes."""

# suite: nightly
# needs: chromium chromium-driver libnss3-tools openssl

import json
import pathlib
import tempfile
import unittest

from support import cluster as e2e
from support.browser import ESCAPE, Browser, isolate_network
from support.calls import cause_load
from support.console import PASSWORD, TOP_DIALOG, Console, WithAuthentication, WithCertificate, WithPassword, encode
from support.witnesses import enable_authentication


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


class Layout(Console):
    def test_long_names_and_commands_fit(self):
        cluster = self.cluster(3)
        members = json.loads(cluster.config_file.read_text())
        for node, member in zip(cluster.nodes, members, strict=True):
            node.name = member["node_id"] = f"coracle_production_eu_west_{node.name[-1]}"
        cluster.config_file.write_text(json.dumps(members))
        cluster.start().wait_until_writable()
        cluster.nodes[2].kill()
        with Browser() as browser:
            browser.open(f"http://localhost:{cluster.nodes[0].api_port}/console/")
            browser.wait_for("is unreachable", ".advice")
            for width in (390, 721, 800, 961):
                with self.subTest(width=width):
                    browser.set_viewport(width, 900)
                    too_wide = "return [...document.querySelectorAll('html, .frame')].filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.className)"
                    self.assertEqual(browser.run(too_wide), [])
                    self.assertGreater(browser.run("return document.querySelector('.diagnostic > p').offsetWidth"), 0.7 * width)

    def test_time_on_another_page_keeps_its_width_in_the_charts(self):
        self.open(self.begin(1).nodes[0])
        self.browser.wait_for("requests/s")
        self.browser.click("Live")
        self.browser.wait_for("so far")
        self.browser.run("const { now } = Date; window.Date.now = () => now() + 450000")  # half of a chart
        self.browser.click("Cluster")
        self.browser.wait_until("document.querySelector('.curve path')?.getBBox().width >= 50")


class Jobs(Console):
    """The pages Cluster and Load, with each kind of login."""

    def test_watching_a_member_fail(self):
        a, _, c = self.begin().nodes
        self.open(a)
        self.browser.wait_for("All 3 members serve.", "h1")
        self.expire_token()
        self.sign_in_again()
        c.kill()
        self.browser.wait_for("node-3 is unreachable")

    def test_finding_the_cause_of_the_load(self):
        a, b, _ = self.begin().nodes
        self.open(a, "load/900")
        self.browser.wait_for("busy: node-1")
        self.expire_token()
        self.sign_in_again()
        cause_load(b)
        self.browser.wait_for("mostly list of shop/orders/", "[aria-label=Clients]")

    def test_the_diagnosis_without_a_quorum(self):
        cluster = self.begin()
        cluster.wait_until_equal()
        a, b, c = cluster.nodes
        b.kill()
        c.kill()
        self.open(a)
        self.browser.wait_for("This node sees only 1 of 3 members up", "h1")
        self.browser.wait_for("Try another member: node-2, node-3. This node can't tell which of them are up.", "#outage")
        self.assertNotIn(PASSWORD, self.browser.run("return JSON.stringify([sessionStorage, localStorage])"))
        b.start()
        self.browser.wait_for("2 of 3 members serve.", "h1")
        self.check_account()

    def check_account(self):
        self.browser.wait_until("document.querySelector('#who').innerText === 'node-1'")


class JobsWithPassword(WithPassword, Jobs):
    def check_account(self):
        """The page has exchanged the password for a token, which outlasts a reload."""
        self.browser.wait_until("sessionStorage.length === 1")
        self.browser.open(self.browser.run("return location.href"))
        self.browser.wait_for("root · node-1\nSign out", "#who")
        self.browser.wait_for("2 of 3 members serve.", "h1")


class JobsWithCertificate(WithCertificate, Jobs):
    def check_account(self):
        self.browser.wait_for("client certificate · node-1\nUse a password", "#who")


class Sessions(WithAuthentication):
    def begin_signed_in(self, size):
        nodes = self.begin(size).nodes
        self.open(nodes[0])
        self.sign_in("root", PASSWORD)
        self.browser.wait_for("root · node-1", "#who")
        return nodes

    def test_a_first_login_is_no_failure(self):
        node = self.begin(1).nodes[0]
        for page in ("cluster", "keys", "live", "load"):
            with self.subTest(page=page):
                self.open(node, page)
                self.browser.wait_for("Password", "dialog")
                self.browser.wait_for("Sign in to continue.", "#outage")
                alarms = "return [...document.querySelectorAll('.old, #outage strong, .outage, .problem')].map((e) => e.innerText).join('')"
                self.assertEqual(self.browser.run(alarms), "")

    def test_a_cancelled_login_after_an_expired_one(self):
        (node,) = self.begin_signed_in(1)
        self.call(node, "auth/user/changepw", {"name": "root", "password": "new"})
        self.browser.wait_for("Your login is no longer valid.", "dialog")
        self.browser.click("Cancel")
        self.wait_for_dialogs(0)
        self.browser.wait_for("root (expired)", "#who")
        self.browser.click("Sign in")
        self.sign_in("root", "new")
        self.browser.wait_for("The only member serves.", "h1")
        self.browser.wait_for("root · node-1\nSign out", "#who")

    def test_a_cancelled_login_does_not_complete(self):
        node = self.begin(1).nodes[0]
        self.open(node)
        self.browser.wait_for("Password", "dialog")
        node.pause()
        self.sign_in("root", PASSWORD)
        self.browser.click("Cancel")
        self.wait_for_dialogs(0)
        self.browser.wait_for("isn't responding.", "#outage")
        node.resume()
        self.browser.wait_until("!document.body.matches('.old')")
        self.assertEqual((self.browser.run("return sessionStorage.length"), self.browser.text("#who")), (0, "Sign in"))

    def test_a_wrong_password_without_a_quorum(self):
        cluster = self.begin(2)
        cluster.wait_until_equal()
        cluster.nodes[1].kill()
        self.open(cluster.nodes[0])
        self.sign_in("root", "wrong")
        self.browser.wait_for("doesn't know this user and password", "dialog .problem")
        self.assertNotIn("root", self.browser.text("#who"))

    def test_signing_out_says_what_it_covers(self):
        self.begin_signed_in(2)
        self.browser.click("Sign out")
        self.browser.wait_for("This signs you out of node-1, in this tab.", "dialog")
        self.browser.wait_for("That applies to other tabs, and to the other members: node-2.", "dialog")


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

    def test_live_opens_a_prefix_that_the_user_may_read(self):
        self.node.user = "root:sesame"
        self.open(self.node, "live")
        self.sign_in("alice", "sesame")
        self.browser.wait_until("location.hash === '#/live/app/'")
        self.browser.wait_for("The list begins")
        self.put(self.node, "app/color", "green")
        self.browser.wait_for("green", "table")
        self.assertNotIn("denied", self.node.log())

        self.browser.run("location.hash = '#/live/secret'")
        self.browser.wait_for("alice may watch:\napp/")
        self.browser.wait_for("Not receiving changes")
        self.assertEqual(self.browser.text("#outage"), "")
        self.assertIn("denied", self.node.log())
        self.call(self.node, "auth/user/grant", {"user": "alice", "role": "root"})
        self.put(self.node, "secret", "meanwhile")
        self.browser.click("Try again")
        self.browser.wait_for("meanwhile", "table")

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


if __name__ == "__main__":
    unittest.main()
