"""Tests that the checks of ./dev chaos find a server that doesn't sync."""

# suite: nightly

import os
import shutil
import subprocess
import sys
import unittest

from command import REASON, RUN, report


class MutantTest(unittest.TestCase):
    @unittest.skipIf(REASON, REASON)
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

    def test_an_unknown_mutant_is_rejected(self):
        done = subprocess.run([sys.executable, "-B", str(RUN), "--mutant", "NOBODY"], capture_output=True, text=True)
        self.assertEqual(done.returncode, 2, done)
        self.assertIn("there is no mutant NOBODY", done.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
