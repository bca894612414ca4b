#!/usr/bin/env python3
"""No rule is broken within the predefined bounds, and the state counts match test/explore/README.md.

A change to Raft may change these counts. Check that this is intended, and then update the document. A quick run uses the predefined bounds that have few
states, and smaller versions of the others. A long run uses all predefined bounds.
"""

# suite: ci

import os
import pathlib
import re
import subprocess
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
EXPLORER = ROOT / "build/release/test/explore/coracle-explore"
QUICK_STATES_MAX = 7_000_000
SMALLER = [
    "--terms=1 --messages=3",
    "--terms=1 --changes=2 --messages=1",
    "--learners=1 --terms=1 --changes=2 --messages=1",
    "--terms=3 --messages=1 --single-entries",
    "--terms=2 --reads=1 --transfers --messages=1",
    "--terms=1 --proposals=1 --reads=1 --transfers --messages=1 --repeats",
    "--terms=1 --proposals=1 --crashes=1 --slow-disks=3 --messages=1",
    "--witness --terms=1 --crashes=1 --corruptions=1 --messages=1",
]


def documented():
    """Returns {bounds: (states, depth)}."""
    rows = re.findall(r"^\| `(--.*)` \| ([\d,]+) \| (\d+) \|", (ROOT / "test/explore/README.md").read_text(), re.MULTILINE)
    return {bounds: (int(states.replace(",", "")), int(depth)) for bounds, states, depth in rows}


class Bounds(unittest.TestCase):
    def explore(self, flags):
        """Returns {bounds: (states, depth)}."""
        done = subprocess.run([EXPLORER, *flags.split()], stdin=subprocess.DEVNULL, capture_output=True, text=True)
        print(done.stdout)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        results = re.findall(r"^# ./dev explore (.*)\n# Complete: (\d+) states, (\d+) steps deep", done.stdout, re.MULTILINE)
        return {bounds: (int(states), int(depth)) for bounds, states, depth in results}

    def test_no_rule_is_broken_within_the_prepared_bounds(self):
        expected, runs = documented(), ["", "--long"]
        self.assertGreater(len(expected), 15)
        if "CORACLE_TEST_QUICK" in os.environ:
            expected = {bounds: size for bounds, size in expected.items() if size[0] <= QUICK_STATES_MAX}
            runs = list(expected)
        self.assertGreater(len(expected), 3)
        self.assertEqual({bounds: size for flags in runs for bounds, size in self.explore(flags).items()}, expected)

    def test_no_rule_is_broken_within_smaller_bounds(self):
        for bounds in SMALLER:
            self.assertEqual(list(self.explore(bounds)), [bounds])


if __name__ == "__main__":
    unittest.main()
