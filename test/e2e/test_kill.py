"""Tests the main guarantee: nodes are killed, paused and disconnected for fifty rounds, and no acknowledged write may be lost.

This is `./dev chaos --plain`, which needs no root. In a third of the rounds, all three nodes are killed at once.

CORACLE_TEST_SEED repeats the order of faults, but not their timing; each run prints its seed. CORACLE_TEST_ROUNDS makes the test longer.
"""

# suite: quick

import json
import os
import subprocess
import sys

from support import cluster as e2e

ROUNDS = int(os.environ.get("CORACLE_TEST_ROUNDS", 20 if e2e.QUICK else 50))
SEED = os.environ.get("CORACLE_TEST_SEED")


class KillTest(e2e.TestCase):
    def test_no_acknowledged_write_is_lost(self):
        command = [sys.executable, "-B", e2e.REPOSITORY / "test/chaos/run.py", "--plain", "--json", f"--rounds={ROUNDS}"]
        done = subprocess.run(command + [f"--seed={SEED}"] * bool(SEED), stdout=subprocess.PIPE, text=True)
        self.assertEqual(done.returncode, 0, done.stdout)
        self.assertGreater(json.loads(done.stdout)["puts"], ROUNDS * 10)


if __name__ == "__main__":
    e2e.main()
