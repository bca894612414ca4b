"""Replays what Jepsen found in Consul and etcd in 2014. README.md has the story of each test."""

# suite: ci

from replay import Replay, fill, get, put, status, wait_for_log
from support import cluster as e2e
from support.members import Machines, wait_for_members


class Consul(Replay):
    def test_deposed_leader_reads(self):
        old, other, _ = self.begin_with_unsuspecting_leader(3, cables=True)
        put(old, "color", "old")
        self.cut_off_leader()
        put(other, "color", "new")
        self.assertIn(old.request("GET", "/v1/data/color").status, (503, 504), "a stale read")
        self.assertEqual(get(old, "color", "?serializable=true"), "old")
        self.assertEqual(status(old)["role"], "leader")  # it considered itself leader throughout
        self.heal()
        self.assertEqual(get(old, "color"), "new")

    def test_all_join_at_once(self):
        machines = Machines(self, 5, secret=True)
        first, *others = machines.nodes
        machines.start(first, "node-1", "--single-node")
        written = fill(first, "before")
        first.pause()  # so that all requests to join arrive together
        for i, node in enumerate(others):
            machines.join(node, f"node-{i + 2}", [one for one in machines.nodes if one is not node])
        for node in others:
            wait_for_log(node, "waiting to connect to a member of the cluster to join")
        first.resume()
        wait_for_members(machines.nodes)
        self.assertEqual(len({status(node)["cluster_id"] for node in machines.nodes}), 1)
        self.assert_hold(machines.nodes, written)


if __name__ == "__main__":
    e2e.main()
