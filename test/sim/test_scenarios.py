#!/usr/bin/env python3
"""Runs seeds whose only faults are slow members."""

# suite: ci

import unittest

import simulator
from simulator import CLEAN, sim


class Scenarios(unittest.TestCase):
    def assert_clean(self, outcome):
        self.assertEqual(outcome.code, CLEAN, outcome)
        print(outcome.out)

    def test_slow_members(self):
        """Runs with slowness and no other fault check latency, leases, watches and leadership."""
        for cluster in (["--nodes=3", "--witness=no"], ["--nodes=5", "--witness=no"], ["--nodes=3", "--witness=yes"]):
            with self.subTest(cluster):
                self.assert_clean(sim(f"--seeds={4 if simulator.QUICK else 100}", "--faults=slow-only", *cluster))


if __name__ == "__main__":
    unittest.main()
