#!/usr/bin/env python3
"""Tests Node's client for etcd, etcd3."""

# suite: nightly
# needs: npm:nodejs npm:npm

import unittest

from support import tour


class Node(tour.TestCase):
    settings = tour.coracle.STEADY_SETTINGS

    def test_tour(self):
        self.node()

    def test_tour_with_users(self):
        self.node(users=True)

    def node(self, **options):
        directory = self.node_client()
        self.tour("node", "node/tour.js", environment={"NODE_PATH": str(directory / "node_modules")}, **options)


if __name__ == "__main__":
    unittest.main(verbosity=2)
