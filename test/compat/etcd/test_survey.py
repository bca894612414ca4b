"""Runs ./dev bench survey at tiny sizes, and checks the rules of its summary on invented results. No measured time is asserted."""

# suite: nightly, optimized
# needs: go openssl zstd

import subprocess
import sys
import unittest

from bench.survey import rows, run
from bench.survey.rows import ETCD, REST, Row
from bench.survey.summary import summarize
from support import cluster as e2e


def result(name: str, ours_s: float, theirs_s: float, size: int = 1, reference: str = ETCD) -> Row:
    return Row.of(name, size, {"cpu": ours_s}, {"cpu": theirs_s}, reference, "cpu")


def tables(*results: Row, last: int = 0) -> list[list[str]]:
    """Returns the names in the summary's last three tables: the rows that miss their goal, are exempt, and grow too fast."""
    found = summarize(results, last).split("\n\n")[-5::2]
    return [[line.split("`")[1] for line in table.splitlines()[2:]] for table in found]


class SummaryTest(unittest.TestCase):
    def test_a_row_is_judged_by_the_median_of_its_runs(self) -> None:
        runs = [result("kv.a", 1, 1.5), result("kv.a", 1, 1.9), result("kv.a", 1, 9)]
        self.assertEqual(tables(*runs), [["kv.a"], [], []])
        self.assertEqual(tables(*runs, last=1), [[], [], []])

    def test_an_exempt_row_is_listed_apart(self) -> None:
        results = result("lease.keepalive", 2, 1), result("lease.list", 2, 1), result("tls.rsa.handshake.grpc", 1, 2)
        self.assertEqual(tables(*results), [["lease.list"], ["lease.keepalive"], []])

    def test_a_floor_counts_only_at_the_largest_size(self) -> None:
        results = [result("data.undo", 4, 1, 10, "floor"), result("data.undo", 25, 10, 100, "floor"), result("data.compare", 4, 1, 100, "floor")]
        self.assertEqual(tables(*results), [["data.compare"], [], []])

    def test_a_command_is_compared_with_rest_at_each_size(self) -> None:
        results = result("data.usage.cli-to-rest", 4, 1, 10, REST), result("data.usage.cli-to-rest", 20, 10, 100, REST)
        self.assertEqual(tables(*results), [["data.usage.cli-to-rest"], [], []])

    def test_growth_is_compared_with_the_work(self) -> None:
        costs = {"data.all.grpc": 12, "data.old-pages.grpc": 100, "watch.create": 2}  # for ten times the size
        results = [row for name, cost in costs.items() for row in (result(name, 1, 1000, 10), result(name, cost, 1000, 100))]
        self.assertEqual(tables(*results), [[], [], ["data.old-pages.grpc", "watch.create"]])

    def test_the_geometric_mean_is_that_of_the_fixed_set(self) -> None:
        summary = summarize([result("kv.a", 2, 1), result("kv.b", 1, 1), result("kv.c", 1, 54), result("lock.rest", 1, 100)])
        self.assertIn("| the fixed set | 3 | 3.00 | 1 (0 exempt) | 1 (0 exempt) |", summary)


class SurveyTest(e2e.TestCase):
    def test_each_group_can_be_measured(self) -> None:
        results = self.directory() / "results.jsonl"
        command = [sys.executable, "-B", run.__file__, f"--binary={e2e.BINARY}", f"--json={results}", "--steps=2", "--seed=2", "--prefix-bytes=7"]
        subprocess.run(command, check=True)
        self.assertEqual({row.name.partition(".")[0] for row in rows.read(results)}, set(run.GROUPS))


if __name__ == "__main__":
    e2e.main()
