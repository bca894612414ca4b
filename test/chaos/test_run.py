"""A short run of ./dev chaos, and a test that its checks find a server that doesn't sync.

CORACLE_TEST_QUICK=1 makes it even shorter. For long runs, use ./dev chaos --minutes N.
"""

import collections
import json
import os
import shutil
import subprocess
import sys
import unittest

from support import cluster as e2e
from support import lossy

RUN = e2e.REPOSITORY / "test/chaos/run.py"
REASON = lossy.why_not() or (None if e2e.namespaces_work() else "no network namespaces here")
RUNS_MAX = 5


def chaos(*arguments, environment=None):
    done = subprocess.run(
        [sys.executable, "-B", str(RUN), *map(str, arguments)],
        env={**os.environ, **(environment or {})},
        stdout=subprocess.PIPE,
        stderr=None,  # progress goes to the test's log
        text=True,
    )
    return done.returncode, done.stdout


def report(*arguments, **named):
    code, text = chaos(*arguments, "--json", **named)
    return code, json.loads(text)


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

    def test_a_server_that_does_not_sync_is_caught(self):
        """With the same faults, a server that syncs must pass."""
        arguments = ("--seed", 1, "--faults", "kill,loss")
        code, found = report(*arguments, "--rounds", 8)
        self.assertEqual(code, 0, found)
        # The first checkpoint nearly always fails, which ends the run. But timing decides what a power loss hits.
        code, found = report(*arguments, "--rounds", 24, "--mutant", "LOG_WITHOUT_SYNC", environment={"CORACLE_TEST_WAIT_S": "30"})
        # Either acknowledged writes are lost, or all members detect that some may be lost, and then they must not serve.
        self.assertIn((code, found["result"]), ((3, "correctness"), (4, "liveness")), found)
        self.assertIn("--seed 1", found["failure"]["command"])
        where = found["failure"]["where"]
        self.addCleanup(shutil.rmtree, where)
        for name in ("what", "story", "history.json", "node-1/server.log", "node-1/disk.trace"):
            self.assertTrue(os.path.exists(f"{where}/{name}"), name)


class UsageTest(unittest.TestCase):
    def test_invalid_options_are_rejected(self):
        for arguments in (
            ["--nodes", "2"],
            ["--nodes", "1", "--witness"],
            ["--faults", "meteor"],
            ["--minutes", "-1"],
            ["--minutes", "soon"],
            ["--seed", "-1"],
            ["--mutant", "NOBODY"],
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
