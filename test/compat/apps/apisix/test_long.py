#!/usr/bin/env python3
"""Tests an imitation of APISIX's watch loop in a store that others write to, for 16 minutes, and during a move from etcd."""

# suite: named
# needs: go python3-yaml

import time

import imitation
from bench import kubernetes
from support import cluster as e2e
from support.guide import Page

CHURN_S = 16 * 60  # a member keeps at least twelve minutes of history
CHURN_BYTES_PER_S = 160_000


class ImitatedApisix(imitation.TestCase):
    def test_others_write_while_no_route_changes(self):
        self.begin(Page(self, "clients/applications", "APISIX"))
        began = time.monotonic()
        for second in range(1, CHURN_S + 1):
            self.put("/other", e2e.incompressible(CHURN_BYTES_PER_S))
            time.sleep(max(0, began + second - time.monotonic()))

        self.add_route()
        self.assert_undisturbed()
        self.assertTrue(all(worker.timeout_count for worker in self.workers), "no watch was resumed at an old revision")

    def test_etcd_is_replaced(self):
        self.begin(Page(self, "clients/applications", "APISIX"), etcd=[kubernetes.build_etcd()])
        self.store.replace_etcd()
        self.add_route()
        self.assertEqual([worker.reloads for worker in self.workers], [[], []])  # etcd 3.7 causes an exception when it stops


if __name__ == "__main__":
    e2e.main()
