#!/usr/bin/env python3
"""Tests Python's client for etcd, aetcd, which has no elections."""

# suite: ci
# needs: python3-venv

import unittest

from support import tour


class Python(tour.TestCase):
    settings = tour.coracle.STEADY_SETTINGS

    def test_tour(self):
        self.python()

    def test_tour_with_users(self):
        self.python(users=True)

    def python(self, **options):
        directory = self.python_client()
        parts = [part for part in tour.PARTS if part != "elections"]
        self.tour(directory / "bin/python", "-u", "-B", "python/tour.py", parts=parts, **options)


if __name__ == "__main__":
    unittest.main(verbosity=2)
