#!/usr/bin/env python3
"""Every planted bug must be found: by its recorded seed, or if this seed now draws something else, by one of a thousand others. A
long run always tries a few new seeds too. `./dev mutants` tries a thousand seeds for each bug."""

# suite: nightly

import subprocess
import sys
import unittest

import simulator

FRESH = 0 if simulator.QUICK else 5
SEEDS = 1000
FIRST = ["--first=1000000"] if simulator.QUICK else []  # a quick run always has the same outcome


class Mutants(unittest.TestCase):
    def test_every_mutant_is_caught(self):
        process = subprocess.run(
            [sys.executable, "-B", "tools/mutants.py", "--simulator", simulator.SIMULATOR]
            + [f"--bounded={FRESH}", f"--seeds={SEEDS}", *FIRST],
            cwd=simulator.ROOT,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        print(process.stdout)
        self.assertEqual(process.returncode, 0, process.stdout + process.stderr)


if __name__ == "__main__":
    unittest.main()
