"""Both checkers of histories must agree, about correct histories and about wrong ones."""

# suite: ci

import collections
import os
import random
import unittest

import judges
from support import cluster as e2e
from support.history import DELETE, GET, PUT, Operation, random_history

HISTORIES = 300 if e2e.QUICK else 1500


@unittest.skipIf(not os.access(judges.JUDGE, os.X_OK), f"there is no {judges.JUDGE}: ./dev chaos builds it")
class JudgesTest(unittest.TestCase):
    def test_agree_on_random_histories(self):
        rng = random.Random(2)
        verdicts = collections.Counter()
        for _ in range(HISTORIES):
            operations = random_history(rng)
            for operation in operations:
                operation.revision *= 10  # leaves gaps for writes of unknown outcome
            verdict, text = judges.simulators_verdict(operations)
            found = judges.history.problems(operations)
            self.assertEqual(verdict == judges.RIGHT, not found, "\n".join([text, *found, *map(str, operations)]))
            verdicts[verdict] += 1
        self.assertGreater(min(verdicts[judges.RIGHT], verdicts[judges.VIOLATED]), HISTORIES // 10, verdicts)

    def test_reports_the_violation(self):
        good = [Operation(PUT, "k", "a", 0, 1, 2), Operation(GET, "k", "a", 2, 3)]
        self.assertIsNone(judges.problem(good))
        lost = [*good, Operation(GET, "k", None, 4, 5)]
        self.assertIn("the simulator's checker: ", judges.problem(lost))
        twice = [*good, Operation(DELETE, "j", None, 4, 5, 2, True)]
        self.assertIn("two writes have revision 2", judges.problem(twice))
        self.assertIsNone(judges.problem([]))


if __name__ == "__main__":
    unittest.main(verbosity=2)
