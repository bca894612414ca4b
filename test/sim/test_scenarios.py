#!/usr/bin/env python3
"""Runs seeds whose only faults are slow members, or a first member that is wiped or rolled back."""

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

    def test_first_member(self):
        """No second cluster lasts. Only the long run's binary has probes, which show that some seeds get as far as a stop."""
        flags = ["--seeds=40"] if simulator.QUICK else ["--seeds=2000", "--probes"]
        outcome = sim(*flags, "--faults=first-member", "--seconds=1")
        self.assert_clean(outcome)
        if not simulator.QUICK:
            self.assertRegex(outcome.out, r"(?m)^ *[1-9].*ran alone met its real cluster")


if __name__ == "__main__":
    unittest.main()
