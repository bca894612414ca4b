#!/usr/bin/env python3
"""Compares what Coracle and a real etcd give to clients that are honest but odd: slow, silent, or behind a proxy.

oddclients/cases_test.go lists the clients. They all wait at the same time, for about three minutes.
"""

# suite: nightly
# needs: go

from support import cluster as e2e
from support import etcd_interface as coracle
from support.etcd_interface import PATIENCE
from support.real_etcd import GO_MODULE


class OddClients(coracle.TestCase):
    def test_same_results(self):
        without_users, with_users = clusters = [self.cluster(1, {**PATIENCE, "bcrypt-cost": 4}).start() for _ in range(2)]
        for cluster in clusters:
            cluster.wait_until_writable()

        endpoints = f"{without_users.nodes[0].endpoint()},{with_users.nodes[0].endpoint()}"
        output = self.program(["go", "test", "-count=1", "-v", "./oddclients"], GO_MODULE, {"CORACLE_ETCD_ENDPOINTS": endpoints})
        self.assertIn("--- PASS: TestOddClients ", output)
        for cluster in clusters:
            cluster.assert_alive()


if __name__ == "__main__":
    e2e.main()
