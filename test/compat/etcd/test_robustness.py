#!/usr/bin/env python3
"""Runs etcd's robustness tests: its own checkers examine clusters whose nodes are killed, replaced or partitioned (robustness/).

Each test runs with and without compaction. Only without it does a watcher have to catch up on all that it missed during a fault."""

# suite: named
# needs: go iproute2 util-linux

import unittest

from suite import Suite

THREE_MEMBERS = """
    TestCutOffPuts TestDelayKubernetes TestDropKubernetes TestKillDeletes TestKillKubernetes TestKillKubernetesDeletes TestKillPuts
    TestReplaceKubernetes TestReplacePuts
"""
# Two data members and a witness.
WITNESS = """
    TestWitnessCutOffPuts TestWitnessDelayKubernetes TestWitnessDropKubernetes TestWitnessKillKubernetes
    TestWitnessKillPuts TestWitnessLostDiskKubernetes TestWitnessLostDiskPuts TestWitnessReplacePuts
"""


class Robustness(Suite):
    def run_once(self, names, *options):
        """Faults cause timeouts in every run. So repeating the runs that have timeouts could hide a rare violation."""
        self.run_package("robustness", names, *options, attempts=1)

    def test_three_members(self):
        self.run_once(THREE_MEMBERS)

    def test_three_members_with_compaction(self):
        self.run_once(THREE_MEMBERS, "-compact")

    def test_witness(self):
        self.run_once(WITNESS)

    def test_witness_with_compaction(self):
        self.run_once(WITNESS, "-compact")


if __name__ == "__main__":
    unittest.main()
