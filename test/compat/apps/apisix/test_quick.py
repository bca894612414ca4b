#!/usr/bin/env python3
"""Tests that an imitation of APISIX's watch loop leaves a failing member without an exception or a reload."""

# suite: ci
# needs: python3-yaml

import imitation
from support import cluster as e2e
from support.guide import Page


class ImitatedApisix(imitation.TestCase):
    def setUp(self):
        self.begin(Page(self, "clients/applications", "APISIX"))

    def test_its_member_is_cut_off(self):
        victim = self.watched_node()
        self.store.cut_off(victim)
        self.add_route([node for node in self.store.nodes if node is not victim])
        self.assert_undisturbed()
        self.assertEqual([worker.timeout_count for worker in self.workers], [0, 0], "the member left its watches open")

    def test_its_members_restart(self):
        for _ in self.store.nodes:
            self.assertEqual(self.watched_node().stop(), 0)
            self.add_route()
            self.store.heal()
        self.assert_undisturbed()


if __name__ == "__main__":
    e2e.main()
