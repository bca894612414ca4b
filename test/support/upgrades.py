"""The numbers of this release and the next, and rolling upgrades under checked writes."""

import os
import random
import re

from support import cluster as e2e
from support.members import Machines
from support.stress import STRESS_SETTINGS, Clients


def release_of(binary):
    """Returns a release such as "0.5"."""
    return re.search(r"\d+\.\d+", e2e.coracle("--version", binary=binary).stdout)[0]


THIS_RELEASE = release_of(e2e.BINARY)
MAJOR, MINOR = map(int, THIS_RELEASE.split("."))
NEXT_RELEASE = f"{MAJOR}.{MINOR + 1}"


class TestCase(e2e.TestCase):
    def setUp(self):
        self.seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(2**32)))
        print("seed", self.seed)
        self.rng = random.Random(self.seed)

    def set_binary(self, node, binary):
        """Stops or kills the node, and restarts it with this binary."""
        if self.rng.random() < 0.5:
            node.kill()
        else:
            self.assertEqual(node.stop(), 0)
        node.binary = binary
        node.start()

    def roll(self, nodes, binary, clients):
        """Switches all nodes to this binary, in random order. The other nodes are sometimes killed."""
        for node in self.rng.sample(nodes, len(nodes)):
            self.set_binary(node, binary)
            e2e.wait_until_writable(node)
            clients.wait_for_more()
            victim = self.rng.choice(nodes)
            victim.kill()
            clients.wait_for_more()
            victim.start()
            e2e.wait_until_writable(victim)

    def finish(self, nodes, binary):
        return e2e.coracle("upgrade", "finish", f"--endpoints={nodes[0].endpoint()}", "--timeout=5000", binary=binary)

    def assert_rejects(self, node, binary, *texts):
        """The binary must fail to start, and must log what to do."""
        self.assertEqual(node.stop(), 0)
        node.binary = binary
        node.start()
        node.exit_expected = True
        self.assertNotEqual(node.wait(), 0)
        for text in texts:
            self.assertIn(text, node.log())

    def upgrade_downgrade_and_upgrade(self, old, new):
        """Two binaries of the same release write the same formats, so nothing keeps the old one from coming back."""
        release = release_of(new)
        is_another_release = release_of(old) != release
        machines = Machines(self, 3, STRESS_SETTINGS)
        for node in machines.nodes:
            node.binary = old
        nodes = machines.bootstrap(3)
        with Clients(machines, self.seed) as clients:
            clients.wait_for_more(200)
            self.roll(nodes, new, clients)
            clients.wait_for_more(200)  # long enough for snapshots, and for new segments of the log
            self.roll(nodes, old, clients)
            clients.wait_for_more(200)
            self.set_binary(nodes[0], new)
            e2e.wait_until_writable(nodes[0])
            # A node asks its peers for their load, which an older release may not understand.
            top = e2e.coracle("top", "--json", f"--endpoints={nodes[0].endpoint()}", binary=new)
            self.assertEqual(top.returncode, 0, top)

            def is_rejected():
                done = self.finish(nodes, new)
                self.assertNotEqual(done.returncode, 0)
                return "old_members" in done.stderr  # or else the request has timed out

            if is_another_release:
                e2e.wait_until(is_rejected, "the upgrade is rejected")
            self.roll(nodes, new, clients)
            clients.wait_for_more(200)
        clients.check_history(nodes)
        e2e.wait_until(lambda: self.finish(nodes, new).returncode == 0, "the upgrade is finished")
        e2e.wait_until(lambda: all(node.cluster()["cluster_release"] == release for node in nodes), "all nodes know it")
        if is_another_release:
            self.assert_rejects(nodes[1], old, f"upgraded to release {release}")
            nodes[1].binary = new
            nodes[1].start()
            e2e.wait_until_writable(nodes[1])
