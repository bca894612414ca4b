#!/usr/bin/env python3
"""Tests that the console never shows old state as current, whatever happens to the node that has served it."""

# suite: nightly
# needs: chromium chromium-driver nginx

import time
import unittest

from support import cluster as e2e
from support import nginx
from support.guide import Page
from support.browser import isolate_network
from support.console import Console
from support.loopback_hosts import Hosts

# Each page, with a text that shows that it has loaded.
PAGES = {"cluster": "Log entries behind", "keys/app/?key=app/color": "blue", "live/app/": "per second", "load": "busy: "}


def setUpModule():
    isolate_network()


class Outages(Console):
    def wait_for_outage(self, text):
        self.browser.wait_for(text, "#outage")
        self.browser.wait_for("What you see is old", "#outage")
        self.assertLess(float(self.browser.run("return getComputedStyle(document.querySelector('main > div:last-child')).opacity")), 1)
        self.assertNotRegex(self.browser.text(), "members serve| leads ")
        e2e.wait_until(lambda: "per second" not in self.browser.text(), "no rate of changes")

    def wait_for_recovery(self):
        self.browser.wait_until("document.querySelector('#outage').innerText === '' && !document.body.matches('.old')")

    def links(self):
        return self.browser.run("return [...document.querySelectorAll('#outage a')].map((link) => link.href.split('?after=')[0])")

    def check_each_page(self, cluster, fail, recover, text):
        node, *others = cluster.nodes
        self.put(node, "app/color", "blue")
        for page, loaded in PAGES.items():
            with self.subTest(page=page):
                self.browser.open(f"http://{node.endpoint()}/console/#/{page}")
                self.browser.wait_for(loaded)
                self.browser.wait_for("node-1", "#who")
                self.wait_for_recovery()
                fail()
                try:
                    self.wait_for_outage(text)
                    self.assertCountEqual(self.links(), [f"http://{other.endpoint()}/console/#/{page}" for other in others])
                finally:
                    recover()
                self.wait_for_recovery()
                self.browser.wait_for(loaded)

    def test_the_node_is_killed(self):
        cluster = self.begin()
        self.check_each_page(cluster, cluster.nodes[0].kill, cluster.nodes[0].start, "node-1 isn't responding.")

    def test_the_node_hangs(self):
        cluster = self.begin()
        self.check_each_page(cluster, cluster.nodes[0].pause, cluster.nodes[0].resume, "node-1 isn't responding.")

    @unittest.skipUnless(e2e.namespaces_work(), "needs network namespaces")
    def test_the_node_is_cut_off(self):
        network = self.network()
        cluster = self.cluster(3, network=network).start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: not e2e.run_ip("-6", "addr", "show", "tentative").stdout, "the addresses, whose changes abort Chromium's requests")

        def cut_off():
            for other in (1, 2):
                network.cut(0, other)
                network.cut(other, 0)

        self.check_each_page(cluster, cut_off, network.heal, "node-1 can't reach a quorum.")

    def test_a_node_that_has_not_noticed_the_loss_of_its_quorum(self):
        """The node believes that it leads for much longer than the page may wait."""
        node, other = self.begin(2, **{"election-timeout": 5000}).nodes
        self.open(node)
        self.browser.wait_for("node-1", "#who")
        self.browser.wait_for("leads")
        other.pause()
        self.wait_for_outage("node-1 can't reach a quorum.")
        other.resume()

    def test_a_member_that_was_down_is_offered_last(self):
        a, b, _ = self.begin().nodes
        self.open(a, "load")
        self.browser.wait_for("node-1", "#who")
        b.kill()
        e2e.wait_until(lambda: [member["node_id"] for member in a.cluster()["members"] if not member["reachable"]] == [b.name], "node-1 to notice")
        reads = "performance.getEntriesByType('resource').filter((entry) => entry.name.endsWith('/v1/cluster')).length"
        self.browser.wait_until(f"{reads} > {self.browser.run(f'return {reads}') + 1}")
        a.kill()
        self.browser.wait_for("Try another member: node-3, node-2 (was unreachable).", "#outage")

    def test_a_removed_member_says_so(self):
        cluster = self.begin()
        leader, removed = cluster.wait_for_leader(), cluster.followers()[0]
        self.open(removed)
        self.browser.wait_for("All 3 members serve.", "h1")
        e2e.wait_until(lambda: leader.request("DELETE", f"/v1/cluster/members/{removed.name}").status == 200, "the removal", interval=0.5)
        self.browser.wait_for(f"{removed.name} doesn't take part in the cluster. It reports: this member was removed", "#outage")
        self.assertEqual(len(self.links()), 2)
        self.assertNotIn("retry", self.browser.text("body"))

    def test_behind_nginx(self):
        node, *others = self.begin().nodes
        for version in range(12):  # more than a page of history
            self.put(node, "app/color", f"blue {version}")
        hosts = Hosts(self)
        location = nginx.without_tls(Page(None, "guides/reverse-proxy").block("location", "nginx"), node)
        nginx.start(hosts.add("10.0.0.7"), "server { listen localhost:80; %s }" % location)
        self.browser.open(f"http://localhost:{hosts.port('localhost:80')}/coracle/console/#/keys/app/color")
        self.browser.click("Older versions")
        e2e.wait_until(lambda: "Older versions" not in self.browser.text(), "the link to the last page has worked")
        self.browser.click("Edit")
        self.browser.type("textarea", "green")
        self.browser.click("Review the change")
        self.browser.click("Save")
        self.browser.wait_for("green", ".pane pre")
        self.browser.click("Live")
        e2e.wait_until(lambda: self.put(node, "app/live", "1") and "app/live" in self.browser.text(), "a change")

        for fail, recover in ((node.pause, node.resume), (node.kill, node.start)):
            fail()
            self.wait_for_outage("node-1 isn't responding.")
            self.browser.wait_for("only through a proxy", "#outage")
            self.assertCountEqual(self.links(), [f"http://{other.endpoint()}/console/#/live/" for other in others])
            recover()
            self.wait_for_recovery()

    def test_a_slow_node_is_called_slow_and_still_works(self):
        node = self.begin(1).nodes[0]
        proxy = self.proxy(node)
        self.browser.open(proxy.url + "console/#/live")
        proxy.intercept = lambda _, forward: time.sleep(3.5) or forward()
        self.browser.wait_for("responds slowly.", "#outage")
        e2e.wait_until(lambda: self.put(node, "late", "1") and "late" in self.browser.text(), "a change", interval=0.5)
        del proxy.intercept
        self.wait_for_recovery()

    def test_only_the_requests_of_the_page_fail(self):
        proxy = self.proxy(self.begin(1).nodes[0])
        self.browser.open(proxy.url + "console/")
        self.browser.wait_for("The only member serves.")
        proxy.intercept = lambda request, forward: b"/v1/" not in request and forward()
        self.wait_for_outage("This page isn't being updated.")
        del proxy.intercept
        self.wait_for_recovery()

    def test_streams_leave_a_connection_for_the_probe(self):
        """Six windows have a watch each, which is all the connections that the browser allows."""
        node = self.begin(1).nodes[0]
        for count in range(1, 7):
            self.addCleanup(self.browser.new_window("window"))
            self.open(node, "live")
            e2e.wait_until(lambda n=count: node.metrics()["etcd_debugging_mvcc_watcher_total"] == n, f"{count} watches")
        probes = "performance.getEntriesByType('resource').filter((entry) => entry.name.includes('readyz') && entry.responseStatus === 200).length"
        self.browser.wait_until(f"{probes} > {self.browser.run(f'return {probes}') + 2}")
        self.put(node, "app/color", "blue")
        self.browser.wait_for("app/color")
        self.wait_for_recovery()


if __name__ == "__main__":
    unittest.main()
