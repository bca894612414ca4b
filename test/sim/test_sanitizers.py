"""Runs a few seeds under ASan and UBSan."""

# suite: quick

import unittest

import simulator


class Sanitizers(unittest.TestCase):
    def test_seeds_are_clean(self):
        seeds = 2 if simulator.QUICK else 12
        outcome = simulator.sim(f"--seeds={seeds}", "--first=700001", "--draw=wide", "--seconds=15", binary=simulator.CHECKED)
        self.assertEqual(outcome.code, simulator.CLEAN, outcome)
        print(outcome.out)


if __name__ == "__main__":
    unittest.main()
