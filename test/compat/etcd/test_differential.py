#!/usr/bin/env python3
"""Sends the same random requests to Coracle and a real etcd, and compares the responses.

The requests go to all members in turn. A follower must forward changes to the leader, and must show them to later readers.
CORACLE_ETCD_SEED and CORACLE_ETCD_OPERATIONS choose the sequence; by default it is always the same.
"""

# suite: ci
# needs: go

import os
import unittest

from support import cluster as e2e
from support import etcd_interface as coracle
from support.etcd_interface import PATIENCE

# Enough operations to exercise every rule, unless methods are left out.
OPERATIONS = "5000" if e2e.QUICK else "100000"


SCENARIOS = [
    *["sequence", "sizes", "calls", "fragments", "half-closed", "lease-expires", "kept-alive"],
    *["lock-queue", "lock-without-lease", "election", "snapshots", "maintenance", "gateway-texts", "gateway-watch"],
]


class Differential(coracle.TestCase):
    def test_same_responses(self):
        self.go_test(
            "differential",
            *("TestDifferential/" + scenario for scenario in SCENARIOS),
            run="^TestDifferential$",
            environment={
                "CORACLE_ETCD_SEED": os.environ.get("CORACLE_ETCD_SEED", "1"),
                "CORACLE_ETCD_OPERATIONS": os.environ.get("CORACLE_ETCD_OPERATIONS", OPERATIONS),
                "GOGC": "400",  # the process that sends all calls also contains a whole etcd, and memory costs less than time
            },
            flags=PATIENCE,
            leader_last=True,
        )


if __name__ == "__main__":
    unittest.main(verbosity=2)
