#!/usr/bin/env python3
"""Tests the console's page Live in a real browser, above all that its list has no unmarked gap."""

# suite: nightly
# needs: chromium chromium-driver libnss3-tools openssl

import datetime
import threading
import time
import unittest

from support import cluster as e2e
from support.browser import isolate_network
from support.console import PASSWORD, Console, WithAuthentication, WithCertificate, WithPassword

CHANGES_A_SECOND = 5000


def setUpModule():
    isolate_network()


class Watching(Console):
    def watch(self, node, prefix="app/"):
        self.open(node, f"live/{prefix}")
        self.browser.wait_for("The list begins after revision")

    def write(self, node, *names):
        """Writes each key once, and returns the last revision."""
        e2e.wait_until_writable(node)
        return [node.request("PUT", f"/v1/data/app/{name}", b"1").json()["revision"] for name in names][-1]

    def expect(self, *names):
        """Waits for the last key, and checks the entire list, the oldest row first. "GAP" stands for a remark."""
        self.browser.wait_for(f"app/{names[-1]}", "tr")
        rows = self.browser.run("return [...document.querySelectorAll('tr')].map((row) => row.cells[2]?.innerText.slice(4) ?? 'GAP')")
        self.assertEqual(rows[::-1], list(names))


class Live(Watching):
    def test_many_changes(self):
        cluster = self.begin(1)
        node = cluster.nodes[0]
        self.watch(node, "")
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


class Gaps(Watching):
    def test_missed_changes_have_their_own_time(self):
        a, b, _ = self.begin().nodes
        self.watch(a)
        self.write(b, "first")
        self.expect("first")
        a.kill()
        self.browser.wait_for("isn't responding.", "#outage")
        self.write(b, "missed")
        written = datetime.datetime.fromisoformat(b.request("GET", "/v1/history?key=app/missed").json()["changes"][0]["time"])
        e2e.wait_until(lambda: time.time() > written.timestamp() + 2, "a later second")
        self.expire_token()
        a.start()
        self.sign_in_again()
        self.expect("first", "missed")
        self.assertRegex(self.browser.text("td"), written.astimezone().strftime("%H:%M:%S[+-]"))

    def test_a_partial_compaction(self):
        node = self.begin(1).nodes[0]
        self.watch(node)
        self.write(node, "first")
        self.expect("first")
        back = self.browser.new_window("tab")  # a hidden tab gives up its connection
        e2e.wait_until(lambda: node.metrics()["etcd_debugging_mvcc_watcher_total"] == 0, "the end of the watch")
        third = self.write(node, *"012")
        self.write(node, *"3456789")
        self.call(node, "kv/compaction", {"revision": third})
        self.expire_token()
        back()
        self.sign_in_again()
        self.expect("first", "GAP", *"23456789")
        self.browser.wait_for("Changes may be missing here")

    def test_another_member_continues_the_list(self):
        a, b, _ = self.begin().nodes
        self.watch(a)
        self.write(b, "first")
        self.expect("first")
        a.kill()
        self.browser.wait_for("Try another member", "#outage")
        self.write(b, "second", "third")
        self.visit(self.browser.run("return document.querySelector('#outage a').href").replace("127.0.0.1", "localhost"))
        self.expect("second", "third")


class GapsWithPassword(WithPassword, Gaps):
    pass


class GapsWithCertificate(WithCertificate, Gaps):
    pass


class Beginnings(Watching):
    @unittest.skipUnless(e2e.namespaces_work(), "needs network namespaces")
    def test_the_page_is_opened_during_a_cut(self):
        network = self.network()
        cluster = self.cluster(3, network=network).start()
        a, b, _ = cluster.nodes
        self.write(a, "before")
        e2e.wait_until(lambda: not e2e.run_ip("-6", "addr", "show", "tentative").stdout, "the addresses, whose changes abort Chromium's requests")
        for other in (1, 2):
            network.cut(0, other)
            network.cut(other, 0)
        self.write(b, "first")
        self.visit(f"http://{a.endpoint()}/console/#/live/app/")
        self.browser.wait_for("Try another member", "#outage")
        self.write(b, "second")
        link = e2e.wait_until(lambda: self.browser.run("return document.querySelector('#outage a[href*=after]')?.href"), "the link has the list's position")
        network.heal()
        self.expect("first", "second")
        self.visit(link)
        self.expect("first", "second")

    def test_a_recreated_cluster(self):
        """The new cluster has fewer revisions than the page has seen, and the next one has more."""
        for size in (1, 3):
            with self.subTest(size=size):
                cluster = self.begin(size)
                node = cluster.nodes[0]
                self.watch(node)
                self.write(node, *"abc")
                rows = [*"abc"]
                self.expect(*rows)
                for names in ("d", "efghijkl"):
                    back = self.browser.new_window("tab")
                    for member in cluster.nodes:
                        member.kill()
                    for member in cluster.nodes:
                        member.wipe()
                    cluster.start()
                    self.write(node, *names)
                    back()
                    rows += ["GAP", *names]
                    self.expect(*rows)
                self.browser.wait_for("The cluster was recreated or restored.")


class Tokens(WithAuthentication, Watching):
    def test_a_quiet_page_keeps_its_token_alive(self):
        ttl_s = 5
        cluster = self.begin(1, **{"auth-token-ttl": ttl_s})
        node = cluster.nodes[0]
        self.open(node, "live/app/")
        self.sign_in("root", PASSWORD)
        self.browser.wait_for("The list begins")
        time.sleep(ttl_s + 3)
        self.browser.click("Cluster")
        self.browser.wait_for("The only member serves.", "h1")

    def test_a_restart_voids_an_old_token(self):
        ttl_s = 3
        a, b, _ = self.begin(**{"auth-token-ttl": ttl_s}).nodes
        self.open(a, "live/app/")
        self.sign_in("root", PASSWORD)
        self.browser.wait_for("The list begins")
        self.write(b, "first")
        self.expect("first")
        a.kill()
        self.write(b, "missed")
        time.sleep(ttl_s + 1)
        a.start()
        e2e.wait_until_writable(a)
        self.sign_in("root", PASSWORD)
        self.expect("first", "missed")


if __name__ == "__main__":
    unittest.main()
