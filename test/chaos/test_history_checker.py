"""Tests that the linearizability checker, test/support/history.py, accepts valid histories and rejects invalid ones."""

# suite: quick

import collections
import itertools
import math
import random
import unittest

from support import history
from support.history import ABSENT, DELETE, GET, PUT, Operation, random_history


class CheckerTest(unittest.TestCase):
    def check(self, *operations):
        return history.problems([Operation(*operation) for operation in operations])

    def test_accepts_what_one_order_explains(self):
        inf = math.inf
        good = [
            # one after the other
            [(PUT, "k", "a", 0, 1, 1), (GET, "k", "a", 2, 3), (DELETE, "k", None, 4, 5, 2, True), (GET, "k", None, 6, 7)],
            # two writes at once, seen in both orders by readers that overlap them
            [(PUT, "k", "a", 0, 9, 1), (PUT, "k", "b", 0, 9, 2), (GET, "k", "a", 1, 2), (GET, "k", "b", 3, 4)],
            # unknown outcome: it happened late, or not at all
            [(PUT, "k", "a", 0, inf), (GET, "k", None, 1, 2), (GET, "k", "a", 3, 4)],
            [(PUT, "k", "a", 0, inf), (GET, "k", None, 1, 2)],
            # an unknown delete explains why a value is gone, and an unknown put explains why a delete found something
            [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, inf), (GET, "k", "a", 3, 4), (GET, "k", None, 5, 6)],
            [(PUT, "k", "a", 0, inf), (DELETE, "k", None, 2, 3, 2, True), (GET, "k", None, 4, 5)],
            [(DELETE, "k", None, 0, 1, 0, False), (PUT, "k", "a", 2, 3, 1)],
        ]
        for operations in good:
            self.assertEqual(self.check(*operations), [], operations)

    def test_rejects_what_none_explains(self):
        inf = math.inf
        bad = {
            "a lost write": [(PUT, "k", "a", 0, 1, 1), (GET, "k", None, 2, 3)],
            "a lost overwrite": [(PUT, "k", "a", 0, 1, 1), (PUT, "k", "b", 2, 3, 2), (GET, "k", "a", 4, 5)],
            "a stale read": [(PUT, "k", "a", 0, 1, 1), (PUT, "k", "b", 2, inf), (GET, "k", "b", 3, 4), (GET, "k", "a", 5, 6)],
            "a deleted value again": [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, 3, 2, True), (GET, "k", "a", 4, 5)],
            "a value from nowhere": [(PUT, "k", "a", 0, 1, 1), (GET, "k", "z", 2, 3)],
            "another key's value": [(PUT, "k", "a", 0, 1, 1), (PUT, "j", "b", 0, 1, 2), (GET, "k", "b", 2, 3)],
            "a read before its write": [(GET, "k", "a", 0, 1), (PUT, "k", "a", 2, 3, 1)],
            "applied twice": [
                (PUT, "k", "a", 0, inf),
                (GET, "k", "a", 1, 2),
                (PUT, "k", "b", 3, 4, 2),
                (GET, "k", "b", 5, 6),
                (GET, "k", "a", 7, 8),
            ],
            "a delete of nothing": [(DELETE, "k", None, 0, 1, 1, True)],
            "a delete that missed": [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, 3, 0, False)],
            "one revision twice": [(PUT, "k", "a", 0, 1, 1), (PUT, "j", "b", 0, 1, 1)],
            "revisions back in time": [(PUT, "k", "a", 0, 1, 2), (PUT, "j", "b", 2, 3, 1)],
        }
        for name, operations in bad.items():
            self.assertNotEqual(self.check(*operations), [], name)

    def test_agrees_with_brute_force(self):
        """Compares small random histories with the plain definition, which tries every order."""
        rng = random.Random(1)
        verdicts = collections.Counter()
        for _ in range(1500):
            operations = random_history(rng)
            expected = explains_by_brute_force(operations)
            self.assertEqual(history._explains(operations), expected, "\n".join(map(str, operations)))
            verdicts[expected] += 1
        self.assertGreater(min(verdicts[True], verdicts[False]), 200, verdicts)


def explains_by_brute_force(operations):
    known = [o for o in operations if not math.isinf(o.end)]
    unknown = [o for o in operations if math.isinf(o.end)]
    return any(
        order_is_good(order)
        for count in range(len(unknown) + 1)
        for some in itertools.combinations(unknown, count)
        for order in itertools.permutations([*known, *some])
    )


def order_is_good(order):
    value, revision = ABSENT, 0
    for i, operation in enumerate(order):
        if any(later.end < operation.begin for later in order[i + 1 :]):
            return False
        if operation.revision:
            if operation.revision < revision:
                return False
            revision = operation.revision
        if operation.kind == GET and operation.value != value:
            return False
        if operation.kind == DELETE and operation.existed is not None and operation.existed != (value is not ABSENT):
            return False
        if operation.kind != GET:
            value = operation.value
    return True


if __name__ == "__main__":
    unittest.main(verbosity=2)
