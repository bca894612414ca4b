"""Tests how `coracle top` shows the load: in a pipe, and in a terminal."""

# suite: ci

import json
import os
import signal

from support import cluster as e2e
from support import witnesses
from support.calls import cause_load
from support.command_line import CommandLine
from support.terminal import FullScreen

DOWN, RIGHT, ESCAPE, CTRL_C, CTRL_Z = "\x1b[B", "\x1b[C", "\x1b", "\x03", "\x1a"


class TopTest(CommandLine):
    def open(self, *arguments):
        top = FullScreen(self, "top", f"--endpoints={self.nodes.endpoints()}", *arguments)
        top.wait_for("q quit")
        return top

    def test_a_pipe_gets_one_report(self):
        self.begin(1)
        cause_load(self.nodes.nodes[0])
        summary, *tables = self.run_ok("top", "--since=15m").split("\n\n")
        self.assertRegex(summary, r"^Last \d+ s: .* out\nBusy: node-1 \d+%; \d+% of that is counted for clients$")
        self.assertEqual([table.splitlines()[0].split()[-1] for table in tables], ["MOSTLY", "PREFIX", "REQUEST", "REQUEST"])
        self.assertRegex(tables[0].splitlines()[1], "127.0.0.1 reports/1 +list of shop/orders/")

        cart = json.loads(self.run_ok("top", "--since=15m", "--json"))["clients"][1]
        summary, table = self.run_ok("top", "prefixes", "--since=15m", f"--client={cart['id']}").split("\n\n")
        (row,) = (line.split() for line in table.splitlines()[1:])
        self.assertEqual(row[-1], "shop/carts/")
        self.assertAlmostEqual(float(row[1]), 5 / int(summary.split()[1]), delta=0.051)
        self.assertRegex(self.run_ok("top", "clients", "--until=14m"), "(?s)until 14 min ago.*none in this period")

    def test_wrong_arguments(self):
        self.environment = {}
        self.run_failing(2, "use clients, prefixes, requests or slowest", "top", "users")
        for flag in ("--since=16m", "--since=5", "--until=soon"):
            self.run_failing(2, "isn't a duration of up to 15m", "top", flag)
        self.run_failing(2, "longer ago than --until", "top", "--since=1m", "--until=2m")

    def test_only_root_sees_the_load(self):
        self.begin(1, **{"bcrypt-cost": 4})
        self.nodes.nodes[0].request("POST", "/v3/auth/user/add", {"name": "alice", "password": "secret"})
        witnesses.enable_authentication(self.nodes.nodes[0])
        self.run_failing(1, "root", "top", "--user=alice:secret")
        self.assertIn("Busy: node-1", witnesses.command(self.nodes.nodes, "top", f"--user={witnesses.ROOT}").stdout)

    def test_keys_and_resizing(self):
        self.begin(1)
        cause_load(self.nodes.nodes[0])
        top = self.open("--since=5m")
        narrow = top.wait_for("reports/1 *\n +mostly list of shop/orders/.*cart/2.*q quit")
        self.assertEqual(max(map(len, narrow.splitlines())), 80)
        top.type(DOWN + "\r")
        self.assertNotIn("orders", top.wait_for("cart/2.*PREFIX.*shop/carts/.*REQUEST.*Esc all clients"))
        top.type(ESCAPE)
        top.wait_for("reports/1")
        top.resize(200)
        top.wait_for("LEASE/s.*reports/1 +list of shop/orders/")
        top.resize(1, 1)
        top.type("t")
        top.wait_for(r"\Aq quit")
        top.resize(80)
        for keys, pattern in ((RIGHT, "period 15m.*PREFIX"), ("3", "REQUEST"), ("4", "TOTAL")):
            top.type(keys)
            top.wait_for(pattern)

    def test_the_terminal_is_restored(self):
        self.begin(1)
        for keys, code in (("q", 0), (CTRL_C, 128 + signal.SIGINT), (None, 128 + signal.SIGTERM)):
            top = self.open()
            top.type(CTRL_Z)
            e2e.wait_until(top.is_restored, "the suspension")
            os.waitpid(top.process.pid, os.WUNTRACED)
            top.process.send_signal(signal.SIGCONT)
            e2e.wait_until(lambda top=top: top.output().count(top.ENTER) == 2, "the resumption")
            if keys:
                top.type(keys)
            else:
                top.process.terminate()
            e2e.wait_until(top.is_restored, "the exit")
            self.assertEqual(top.process.wait(e2e.WAIT_S), code, top.output())

    def test_it_outlives_its_member(self):
        self.begin(1)
        top = self.open()
        self.nodes.nodes[0].kill()
        top.type("t")
        top.wait_for("Not current: no node could be reached")
        self.nodes.nodes[0].start()
        self.assertNotIn("Not current", top.wait_for("SHARE"))


class FailoverTest(witnesses.TwoAndOne):
    def test_a_witness_and_a_hung_member_are_skipped(self):
        self.bootstrap()
        nodes = [self.witness, self.other, self.leader]
        top = FullScreen(self, "top", "--endpoints=" + ",".join(node.endpoint() for node in nodes))
        top.wait_for("Busy: node")
        self.other.pause()
        self.addCleanup(self.other.resume)
        missing = f"No response, so not counted: {self.other.name}\n"
        self.assertIn(missing, witnesses.command(nodes, "top", "--timeout=60000").stdout)
        top.wait_for(missing)


if __name__ == "__main__":
    e2e.main()
