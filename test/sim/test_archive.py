#!/usr/bin/env python3
"""The archiver under simulation: its seeds are clean and reproducible, and each planted bug is found."""

# suite: nightly, optimized

import os
import pathlib
import re
import subprocess
import unittest

import simulator
from archive import plant_bugs

PROGRAM = "test/sim/archive/coracle-archive-sim"
RELEASE = pathlib.Path(simulator.RELEASE).parent / PROGRAM
CHECKED = pathlib.Path(simulator.CHECKED).parent / PROGRAM
PLANTED = f"{RELEASE}-planted"
BUG_SEEDS_MAX = 2000


def run(program, *flags, bug=""):
    environment = {**os.environ, **simulator.SANITIZERS, "PLANTED_BUG": bug}
    return simulator.Outcome(subprocess.run([program, *flags], capture_output=True, text=True, env=environment))


class Archiver(unittest.TestCase):
    def test_seeds_are_clean(self):
        flags = ["--seeds=150"] if simulator.QUICK else ["--seeds=10000", "--require-probes"]
        outcome = run(RELEASE, *flags)
        self.assertEqual(outcome.code, 0, outcome)

    def test_seeds_are_reproducible_under_sanitizers(self):
        outcome = run(CHECKED, "--first=1000000", f"--seeds={5 if simulator.QUICK else 200}", "--twice")
        self.assertEqual(outcome.code, 0, outcome)

    def test_each_planted_bug_is_found(self):
        for bug in plant_bugs.BUGS:
            with self.subTest(bug.name):
                seed, line = self.find_violation(bug)
                print(f"{bug.name}: {line}")
                without_bug = run(PLANTED, f"--first={seed}", "--seeds=1")
                self.assertEqual(without_bug.code, 0, without_bug)

    def find_violation(self, bug):
        """Returns the first seed that violates one of the invariants that the bug is aimed at, and its message."""
        seed = 0
        while seed < BUG_SEEDS_MAX:
            outcome = run(PLANTED, f"--first={seed + 1}", f"--seeds={BUG_SEEDS_MAX - seed}", bug=bug.name)
            found = re.search(r'^seed (\d+) violated "([^"]+)".*', outcome.out, re.MULTILINE)
            self.assertIsNotNone(found, outcome)
            seed = int(found[1])
            if found[2] in bug.invariants:
                return seed, found[0]
        self.fail(f"no seed violates {bug.invariants}")


if __name__ == "__main__":
    unittest.main()
