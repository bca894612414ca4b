"""A short run of ./dev chaos.

CORACLE_TEST_QUICK=1 makes it even shorter. For long runs, use ./dev chaos --minutes N.
"""

# suite: ci

import collections
import subprocess
import sys
import unittest

from command import REASON, RUN, report
from support import cluster as e2e

RUNS_MAX = 5


@unittest.skipIf(REASON, REASON)
class RunTest(unittest.TestCase):
    def run_until_exercised(self, arguments, goals):
        """Every run must be clean. Its faults are random, so a short run may lack one. Then further runs follow, until the counts
        of their reports add up to `goals`."""
        totals = collections.Counter()
        for _ in range(RUNS_MAX):
            code, found = report(*arguments)
            self.assertEqual((code, found["result"]), (0, "clean"), found)
            totals.update({"operations": found["operations"], **found["faults"], **found["disks"], **found["logs"]})
            if all(totals[name] >= goal for name, goal in goals.items()):
                return
        self.fail(f"{RUNS_MAX} runs didn't reach {goals}: {totals}")

    def test_everything_at_once(self):
        rounds = 8 if e2e.QUICK else 64
        goals = {"operations": 20 * rounds + 1, "kills": rounds // 2 + 1, "drops": 1, "dropped_sectors": 1, "snapshots created": 1}
        self.run_until_exercised(["--rounds", rounds], goals)

    def test_two_data_members_and_a_witness(self):
        self.run_until_exercised(["--witness", "--rounds", 4 if e2e.QUICK else 64], {"wiped while another was down": 1, "witness led": 1})


class UsageTest(unittest.TestCase):
    def test_invalid_options_are_rejected(self):
        for arguments in (
            ["--nodes", "2"],
            ["--nodes", "1", "--witness"],
            ["--faults", "meteor"],
            ["--plain", "--faults", "loss"],
            ["--minutes", "-1"],
            ["--minutes", "soon"],
            ["--seed", "-1"],
            ["--what"],
        ):
            done = subprocess.run([sys.executable, "-B", str(RUN), *arguments], capture_output=True, text=True)
            self.assertEqual(done.returncode, 2, done)
            self.assertTrue(done.stderr.strip(), arguments)

    def test_help_and_the_list_of_faults(self):
        for arguments in (["--help"], ["--list-faults"]):
            done = subprocess.run([sys.executable, "-B", str(RUN), *arguments], capture_output=True, text=True)
            self.assertEqual(done.returncode, 0, done)
            self.assertIn("loss", done.stdout)


if __name__ == "__main__":
    unittest.main(verbosity=2)
