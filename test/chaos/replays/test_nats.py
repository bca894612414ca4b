"""Replays what Jepsen found in NATS 2.12.1. README.md has the story of each test."""

# suite: ci

import os

from replay import HASTY, Replay, drop_log, fill, find, flip, kill, lose_power, put, status, wait_until_certain
from support import cluster as e2e
from support.stress import Clients


class Nats(Replay):
    def test_crash_after_creation(self):
        nodes = self.begin(3, start=False)
        written = {}
        for life in range(4):
            self.start(nodes)
            put(nodes[life % 3], f"life/{life}", "x")  # in the first incarnation, this is the cluster's first write
            kill(nodes)
            written[f"life/{life}"] = "x"
        self.start(nodes)
        self.assert_hold(nodes, written)

    def corrupt_two_of_five(self, pattern, in_snapshot):
        """Three of five nodes have the latest writes. Two of the three are corrupt, and the third is down. So the four running
        nodes could outvote the only intact copy."""
        # A snapshot that a node creates by itself would make the corrupt part of its log obsolete.
        good, flipped, shortened, *behind = nodes = self.begin(5, {**HASTY, "snapshot-log-bytes": "64MiB"})
        written = fill(good, "early")
        kill(behind)
        written |= fill(good, "late")
        if in_snapshot:
            drop_log([good, flipped, shortened], status(good)["last_index"])
        wait_until_certain([good, flipped, shortened])
        kill([good, flipped, shortened])
        flip(*find(flipped, pattern, "<late 010>"))
        os.truncate(*find(shortened, pattern, "<late 010>"))
        self.start(nodes[1:])
        self.assert_serve_nothing(behind)
        for node in (flipped, shortened):
            self.assertTrue(status(node)["recovering"], f"{node.name} hasn't detected the corruption")
        good.start()
        self.assert_hold(nodes, written)
        wait_until_certain(nodes)
        good.kill()
        self.assert_hold(nodes[1:], written)

    def test_corrupt_logs(self):
        self.corrupt_two_of_five("log/*.seg", in_snapshot=False)

    def test_corrupt_snapshots(self):
        self.corrupt_two_of_five("snapshot/*.snap", in_snapshot=True)

    def test_power_fails_everywhere(self):
        nodes = self.begin(3, disks=True)
        written = {}
        with Clients(self.members, 1) as clients:
            for number, victims in enumerate((nodes, *([node] for node in nodes), nodes)):
                clients.wait_for_more(100)
                written |= fill(nodes[0], f"just before {number}", 3)
                lose_power(victims)
                self.start(victims)
                self.members.wait_until_writable()
                self.assert_hold(nodes[:1], written)
        clients.check_history(nodes)

    def test_one_power_failure(self):
        nodes = self.begin(5, cables=True, disks=True)
        behind, crashing, knowing = nodes[:2], nodes[2], nodes[3:]
        self.cut_off(behind)
        written = fill(crashing, "bare majority")
        self.assertLess(max(status(node)["last_index"] for node in behind), status(crashing)["commit_index"] - 10)
        lose_power([crashing])
        for node in knowing:
            node.pause()
        self.heal()
        crashing.start()
        written |= fill(behind[0], "other majority")
        self.assert_hold([*behind, crashing], written)
        for node in knowing:
            node.resume()
        self.assert_hold(nodes, written)


if __name__ == "__main__":
    e2e.main()
