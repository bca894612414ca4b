#!/usr/bin/env python3
"""Runs seeds of all kinds, and some with three replicas, each twice. test_scenarios.py has more.

A long run has a thousand wide seeds, which must reach every probe.
"""

# suite: ci

import unittest

import simulator
from simulator import CLEAN, sim


class Seeds(unittest.TestCase):
    def assert_clean(self, outcome):
        self.assertEqual(outcome.code, CLEAN, outcome)
        print(outcome.out)

    def test_narrow_seeds(self):
        self.assert_clean(sim(f"--seeds={40 if simulator.QUICK else 2000}", "--first=2001", "--draw=narrow"))

    def test_wide_seeds(self):
        """Each seed runs for sixty simulated seconds, with a load between 0 and 200 operations a second."""
        probes = [] if simulator.QUICK else ["--probes", "--require-probes"]
        self.assert_clean(sim(f"--seeds={25 if simulator.QUICK else 1000}", "--draw=wide", "--seconds=60", *probes))

    def test_three_replicas_and_ten_thousand_writes_twice(self):
        """The time limit only ends a run without progress: one of the seeds has so much leader churn that hardly any leader lasts."""
        seeds = 3 if simulator.QUICK else 100
        outcome = sim(
            *[f"--seeds={seeds}", "--first=500001", "--draw=wide", "--nodes=3", "--writes=10000", "--load=600", "--seconds=3600"],
            *["--twice", "--json"],
        )
        self.assert_clean(outcome)
        self.assertGreaterEqual(outcome.json()["writes"], seeds * 10000)


if __name__ == "__main__":
    unittest.main()
