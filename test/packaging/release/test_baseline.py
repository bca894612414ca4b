#!/usr/bin/env python3
"""Tests the rolling upgrade from the baseline commit to the static binary, whose OpenSSL is newer, with a rollback, under checked writes and with kills."""

# suite: named
# needs: git iproute2

import dist
from support import baseline, upgrades
from support import cluster as e2e
from support.members import Machines
from support.stress import STRESS_SETTINGS, Clients


class BaselineTest(upgrades.TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.upgrade_downgrade_and_upgrade(baseline.binary(), str(dist.unpack(self)))

    def test_a_cluster_that_is_open_on_a_network(self):
        """Follows the changelog's step for such a cluster, after first forgetting it."""
        old, new = baseline.binary(), e2e.BINARY
        machines = Machines(self, 3, STRESS_SETTINGS, self.network(3))
        for node in machines.nodes:
            node.binary = old
        nodes = machines.bootstrap(3)
        with Clients(machines, self.seed) as clients:
            clients.wait_for_more(200)
            for node in nodes:
                node.environment.clear()
                self.set_binary(node, old)
                e2e.wait_until_writable(node)

            self.assert_rejects(nodes[0], new, "cert_file: is required", "CORACLE_TRUSTED_NETWORK=true")
            self.assertEqual(nodes[0].process.returncode, 2)
            clients.wait_for_more(200)

            for node in nodes:
                node.environment.update(e2e.TRUSTED_NETWORK)
            nodes[0].start()
            e2e.wait_until_writable(nodes[0])
            for binary in new, old, new:  # the variable stays during the rollback
                self.roll(nodes, binary, clients)
                clients.wait_for_more(200)
        clients.check_history(nodes)


if __name__ == "__main__":
    e2e.main()
