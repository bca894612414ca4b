"""Each command that runs for long meets each pair of the events of support/long_commands.py, in both orders."""

# suite: nightly

import itertools

from support import cluster as e2e
from support import long_commands


class PairTest(e2e.TestCase):
    pass


long_commands.add_scenarios(PairTest, itertools.permutations(long_commands.EVENTS, 2))

if __name__ == "__main__":
    e2e.main()
