#!/usr/bin/env python3
"""Tests Go's client for etcd, with its concurrency package and its recipes, and the way Kubernetes
uses it."""

# suite: ci
# needs: go

import unittest

from support import cluster as e2e
from support import tour


class Go(tour.TestCase):
    settings = tour.coracle.STEADY_SETTINGS

    def test_tour(self):
        self.go_test("tour", "TestTour", run="^TestTour$")

    def test_tour_with_users(self):
        self.go_test("tour", "TestTourWithUsers", run="^TestTourWithUsers$", flags=tour.CHEAP_PASSWORDS, root=tour.ROOT)

    def test_kubernetes(self):
        objects = "2000" if e2e.QUICK else "5000"
        self.go_test("tour", "TestKubernetes", run="^TestKubernetes$", environment={"CORACLE_KUBERNETES_OBJECTS": objects})


if __name__ == "__main__":
    unittest.main(verbosity=2)
