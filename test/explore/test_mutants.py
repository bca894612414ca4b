#!/usr/bin/env python3
"""For each of its rules, the explorer must find a planted bug, and print a script that shows it."""

# suite: nightly

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
EXPLORER = ROOT / "build/sim/test/explore/coracle-explore"
SCRIPTS = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", ROOT / "build/debug")) / "test/unit/test_replog_scripts"
GAVE_UP, USAGE, BROKEN = 1, 2, 3

# The rule, the bug, the bounds, and the number of steps of the shortest counterexample.
BUGS = [
    ("election-safety", "VOTES_TWICE", "--terms=1 --messages=2", 10),
    ("leader-append-only", "LEADER_TRUNCATES_ITS_LOG", "--terms=2", 11),
    ("log-matching", "VOTES_TWICE", "--terms=2 --proposals=1 --messages=2 --prompt", 11),
    ("leader-completeness", "COMMIT_EARLIER_TERM", "--terms=4 --single-entries", 29),  # the paper's figure 8
    ("leader-completeness", "INDEX_BEFORE_TERM", "--terms=3 --proposals=1", 21),
    ("leader-completeness", "WITNESS_VOTES_FOR_SHORTER_LOG", "--witness --terms=2", 13),
    ("leader-completeness", "TWO_CHANGES_AT_ONCE", "--terms=2 --changes=2", 14),
    ("state-machine-safety", "COMMIT_BEYOND_VERIFIED", "--terms=2", 14),
    ("durable-vote", "VOTE_BEFORE_SAVE", "--terms=1", 4),
    ("durable-vote", "CAMPAIGN_BEFORE_SAVE", "--terms=1", 3),
    ("durable-ack", "ACKNOWLEDGE_BEFORE_SYNC", "--terms=1 --slow-disks=1", 8),
    ("durable-ack", "LATE_COMPLETION_COUNTS", "--terms=2 --slow-disks=1", 15),
    ("durable-commit", "LEADER_COUNTS_ITSELF_EARLY", "--terms=1 --slow-disks=1", 9),
    ("durable-commit", "LEARNERS_COUNT", "--learners=1 --terms=1", 7),
    ("recovering", "RECOVERING_COUNTS", "--terms=1 --crashes=1 --corruptions=1", 9),
    ("recovering", "WIPED_VOTES", "--terms=1 --crashes=1 --corruptions=1", 6),
    ("recovering", "RESOLVED_WITHOUT_BARRIER", "--terms=1 --proposals=1 --crashes=1 --corruptions=1 --single-entries", 14),
    ("fresh-read", "READ_BEFORE_OWN_COMMIT", "--terms=2 --reads=1", 15),
    ("no-error", "VOTES_TWICE", "--terms=1 --messages=2", 7),
]
# The harness has no such rule. It would report a violation only later, when an entry is lost.
UNSEEN_BY_THE_HARNESS = {"LEADER_TRUNCATES_ITS_LOG", "WIPED_VOTES"}


def explore(flags):
    return subprocess.run([EXPLORER, *flags.split()], stdin=subprocess.DEVNULL, capture_output=True, text=True)


class Mutants(unittest.TestCase):
    def test_each_rule_has_a_bug(self):
        rules = [line.split()[0] for line in explore("--rule=list").stdout.splitlines()]
        self.assertEqual(rules, list(dict.fromkeys(bug[0] for bug in BUGS)))

    def test_each_bug_is_found_by_a_shortest_way(self):
        for rule, mutant, bounds, steps in BUGS:
            with self.subTest(mutant):
                done = explore(f"--rule={rule} --mutant={mutant} {bounds}")
                self.assertEqual(done.returncode, BROKEN, done.stdout + done.stderr)
                self.assertIn(f"\n# {rule}: ", done.stdout)
                self.assertIn(f" states, {steps} steps deep", done.stdout)
                verdict = "sees no violation" if mutant in UNSEEN_BY_THE_HARNESS else "agrees"
                self.assertIn(f"\n# The harness {verdict}", done.stdout)

    def test_the_output_is_a_script_that_only_the_bug_breaks(self):
        printed = explore("--mutant=COMMIT_BEYOND_VERIFIED --terms=2").stdout
        self.assertIn("\nBREACH: ", printed)
        with tempfile.TemporaryDirectory() as directory:
            script = pathlib.Path(directory, "test/unit/replog/scripts/found.txt")
            script.parent.mkdir(parents=True)
            script.write_text(printed)
            done = subprocess.run([SCRIPTS], cwd=directory, env={**os.environ, "CORACLE_REWRITE": "1"}, capture_output=True, text=True)
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            traced = script.read_text()
        self.assertNotIn("\nBREACH: ", traced)
        self.assertEqual(re.findall("^> .*", traced, re.MULTILINE), re.findall("^> .*", printed, re.MULTILINE))

    def test_an_aborted_search_is_reported(self):
        done = explore("--terms=3 --states=1000")
        self.assertEqual(done.returncode, GAVE_UP)
        self.assertIn("# Given up: ", done.stdout)

    def test_wrong_flags_are_explained(self):
        for flags, text in [
            ("--crashes=1", "need --terms"),
            ("--terms=1 --corruptions=1", "raise --crashes"),
            ("--terms=1 --nodes=2 --learners=1 --witness", "no voter with data"),
            ("--terms=1 --rule=x", "unknown rule"),
            ("--terms=1 --mutant=X", "unknown planted bug"),
            ("--terms=7", "--terms"),
        ]:
            done = explore(flags)
            self.assertEqual((done.returncode, done.stdout), (USAGE, ""), flags)
            self.assertIn(text, done.stderr)


if __name__ == "__main__":
    unittest.main()
