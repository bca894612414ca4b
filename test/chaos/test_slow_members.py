"""A few rows of ./dev bench faults, with a light load. Only outcomes that don't depend on the machine's speed are asserted."""

# suite: nightly, optimized
# needs: go e2fsprogs mount util-linux

import concurrent.futures
import json
import pathlib
import tempfile
import unittest

from bench import faults
from support import cluster as e2e

REASON = faults.why_not()

# The members get twice the promised time to react. The late phase is longer than a request's timeout, so a request that hangs fails.
SETTLE_S, LENGTH_S = 20, 10
LOAD = f"--rate=30 --size=1024 --settle={SETTLE_S} --length={LENGTH_S}"
ROWS = {
    "slow leader": "good leader delay=100ms",
    "slow follower": "served follower delay=100ms --clients=mixed",
    "isolated follower": "good follower loss=100",
    "all slow": "quiet all delay=10ms",
}


@unittest.skipIf(REASON, REASON)
class SlowMembersTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """The rows mostly wait, so they run at the same time."""
        cls.logs = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coracle-faults-")))
        pool = cls.enterClassContext(concurrent.futures.ThreadPoolExecutor(len(ROWS)))
        cls.runs = {name: pool.submit(faults.measure, faults.parse_row(f"{row} {LOAD}"), [e2e.BINARY, "etcd"], cls.logs / name) for name, row in ROWS.items()}

    def result_of(self, name):
        """Also prints it, with the end of each member's log."""
        result = self.runs[name].result()
        print(f"---- {name}", json.dumps({**result, "timeline": None}), sep="\n")
        for log in sorted((self.logs / name).iterdir()):
            print(f"---- {name}: {log.name}", *log.read_text().splitlines()[-e2e.LOG_TAIL_LINES :], sep="\n")
        return result

    def assert_all_clients_are_served(self, result):
        self.assertEqual(result["late"]["failed"], 0, result["errors"])
        self.assertEqual((result["leases_lost"], result["watches_lost"]), (0, 0))
        self.assertLess(max(result["watch_lags_s"]), LENGTH_S, "a watch got no event of the late phase")

    def test_a_leader_with_slow_links_hands_over_and_sheds_its_clients(self):
        result = self.result_of("slow leader")
        self.assertNotIn(result["late_leader"], ["", *result["victims"]])
        self.assertLessEqual(result["new_terms"], faults.NEW_TERMS_MAX)
        self.assertEqual(result["late"]["victim_served"], 0)
        self.assert_all_clients_are_served(result)

    def test_a_slow_follower_serves_only_clients_without_an_alternative(self):
        result = self.result_of("slow follower")
        self.assertEqual(result["new_terms"], 0)
        self.assertEqual(result["late"]["victim_served"], 0)
        self.assertGreater(result["late"]["victim_served_pinned"], 0)
        self.assert_all_clients_are_served(result)

    def test_clients_leave_an_isolated_follower(self):
        result = self.result_of("isolated follower")
        self.assertEqual(result["late_leader"], result["first_leader"])
        self.assert_all_clients_are_served(result)

    def test_nothing_moves_if_all_members_are_slow_alike(self):
        result = self.result_of("all slow")
        self.assertEqual((result["new_terms"], result["errors"]), (0, {}))
        self.assert_all_clients_are_served(result)


if __name__ == "__main__":
    e2e.main()
