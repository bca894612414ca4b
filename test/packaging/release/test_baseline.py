#!/usr/bin/env python3
"""Tests the rolling upgrade from the baseline commit to the static binary, whose OpenSSL is newer, with a rollback, under checked writes and with kills."""

# suite: named
# needs: git iproute2

import dist
from support import baseline, upgrades
from support import cluster as e2e
from support.members import Machines


class BaselineTest(upgrades.TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.upgrade_downgrade_and_upgrade(baseline.binary(), str(dist.unpack(self)))

    def test_tokens_are_revoked_only_once_the_upgrade_is_finished(self):
        """A member of 0.11 would skip that entry, and keep the old secret."""
        machines = Machines(self, 3)
        for node in machines.nodes:
            node.binary = baseline.binary()
        nodes = machines.bootstrap(3)

        def run(*command):
            return e2e.coracle(*command, environment={"CORACLE_ENDPOINTS": nodes[0].endpoint()})

        for node in nodes:
            self.set_binary(node, e2e.BINARY)
            e2e.wait_until_writable(node)
            self.assertIn("`coracle upgrade finish`", run("auth", "revoke-tokens").stderr)
        e2e.wait_until(lambda: run("upgrade", "finish").returncode == 0, "the upgrade is finished")
        e2e.wait_until(lambda: run("auth", "revoke-tokens").returncode == 0, "the tokens are revoked")


if __name__ == "__main__":
    e2e.main()
