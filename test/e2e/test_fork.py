"""Tests --force-new-cluster: it forks without asking anybody, and only once, even if nobody removes it (src/replog/recovery/fork.h)."""

# suite: ci

import shutil

from support import cluster as e2e
from support.members import FAST, Machines, members, wait_for_members, wait_for_obstacle, wait_until_durable

IGNORED = "this node doesn't fork"
ALONE = "removed all other members"


class ForkTest(e2e.TestCase):
    def begin(self):
        """Returns the three initial members. Two more machines are left for nodes that join."""
        self.machines = Machines(self, 5, secret=True)
        nodes = self.machines.bootstrap(3)
        self.put(nodes[0], "first")
        e2e.wait_until_equal(nodes)
        wait_until_durable(nodes[0])
        return nodes

    def put(self, node, value):
        e2e.wait_until_writable(node)
        with node.client() as client:
            e2e.wait_until(lambda: client.put("key", value).status == 200, "a write is acknowledged")

    def assert_value(self, node, value):
        e2e.wait_until_writable(node)
        with node.client() as client:
            self.assertIn(value.encode(), client.get("key").body)

    def start_until(self, node, message):
        node.log_file.unlink()
        node.start()
        e2e.wait_until(lambda: message in node.log(), f"it logs '{message}'")

    def lose_quorum(self):
        """Returns the survivor, which is stopped, and has force_new_cluster in its flags."""
        survivor, *lost = self.begin()
        for node in lost:
            node.kill()
        survivor.stop()
        survivor.flags.append("--force-new-cluster")
        return survivor

    def recover_and_grow(self, survivor):
        self.start_until(survivor, ALONE)
        nodes = [survivor]
        for node, name in zip(self.machines.nodes[3:], ("node-4", "node-5")):
            nodes.append(self.machines.join(node, name, [survivor]))
            wait_for_members(nodes)
        return nodes

    def test_a_forgotten_force_new_cluster_removes_nobody(self):
        survivor, second, third = nodes = self.recover_and_grow(self.lose_quorum())
        survivor.stop()
        self.put(second, "meanwhile")

        # After a power failure, the survivor is the first to start, and has lost its raft state as well.
        second.kill()
        third.kill()
        self.start_until(survivor, IGNORED)
        survivor.kill()
        (survivor.data / "state").unlink()
        self.start_until(survivor, IGNORED)
        second.start()
        third.start()
        wait_for_members(nodes)
        self.assert_value(survivor, "meanwhile")

    def test_a_second_loss_of_quorum_is_recoverable(self):
        survivor, *_ = nodes = self.recover_and_grow(self.lose_quorum())
        self.put(survivor, "second")
        wait_until_durable(survivor)
        for node in nodes:
            node.kill()
        self.start_until(survivor, IGNORED)
        self.assertIn("start it once without the flag, stop it, and start it again with the flag", survivor.log())
        survivor.stop()

        survivor.flags.remove("--force-new-cluster")
        survivor.start()
        e2e.wait_until(survivor.cluster, "it has started without the flag")
        survivor.kill()
        survivor.flags.append("--force-new-cluster")
        self.start_until(survivor, ALONE)
        self.assert_value(survivor, "second")

    def fork_a_member_that_is_behind_its_configuration(self):
        """Returns the fork. Its snapshot has a configuration of the old cluster, with a higher index than those of the fork."""
        self.machines = Machines(self, 5, {**FAST, "log-tail-bytes": 0, "compression": "off"}, secret=True)
        behind, second, third = self.machines.bootstrap(3)
        for value in ["v" * 200_000] * 10 + ["kept"]:  # more than one segment, so that a snapshot replaces the log's beginning
            self.put(behind, value)
        wait_until_durable(behind)
        behind.stop()

        for _ in range(100):
            self.put(second, "missed")
        added = self.machines.join(self.machines.nodes[3], "node-4", [second])
        e2e.wait_until_writable(added)
        for node in second, third, added:
            node.kill()

        # Without a quorum, the second member passes on its configuration, but no entries.
        second.start()
        behind.start()
        e2e.wait_until(lambda: len(members(behind)) == 4, "it has learned of the new member")
        second.kill()
        behind.stop()
        behind.flags.append("--snapshot-log-bytes=1MiB")
        self.start_until(behind, "created a snapshot")
        behind.stop()

        behind.flags[-1] = "--force-new-cluster"  # with the default size, the fork makes no snapshot of its own
        self.start_until(behind, ALONE)
        self.assert_value(behind, "kept")
        return behind

    def test_a_snapshot_from_before_the_fork_does_not_undo_it_at_a_restart(self):
        fork = self.fork_a_member_that_is_behind_its_configuration()
        fork.stop()
        self.start_until(fork, IGNORED)
        wait_for_members([fork])
        self.assert_value(fork, "kept")

    def test_a_snapshot_from_before_the_fork_does_not_remove_a_new_member(self):
        fork = self.fork_a_member_that_is_behind_its_configuration()
        added = self.machines.join(self.machines.nodes[4], "node-5", [fork])
        wait_for_members([fork, added])
        self.assertIn("installed a snapshot", added.log())
        self.assert_value(added, "kept")

    def test_a_node_that_joins_does_not_load_a_snapshot_of_the_other_side(self):
        survivor, old, other = self.begin()
        survivor.stop()
        for _ in range(60):
            self.put(old, "abandoned")
        self.assertEqual(old.request("POST", "/v1/snapshot").status, 200)
        old.kill()
        other.kill()
        survivor.flags.append("--force-new-cluster")
        self.start_until(survivor, ALONE)
        self.put(survivor, "fork")

        # The snapshots outlive the data directory if they are on another disk, with --snapshot-path.
        snapshots = (old.data / "snapshot").rename(old.directory / "snapshots")
        old.wipe()
        self.machines.join(old, old.name, [survivor], f"--snapshot-path={snapshots}")
        wait_for_members([survivor, old])
        self.assert_value(old, "fork")
        self.assertTrue(list(snapshots.glob("*.snap.incomplete-1")))

    def test_a_wiped_node_with_the_flag_joins_and_does_not_fork_later(self):
        wiped, *_ = nodes = self.begin()
        wiped.kill()
        wiped.wipe()
        wiped.flags.append("--force-new-cluster")
        for reason in "it has no data", "the previous start also had":
            self.start_until(wiped, reason)
            self.assert_value(wiped, "first")
            wait_for_members(nodes)
            wiped.stop()

    def test_the_flag_stops_a_healthy_majority(self):
        forked, *others = self.begin()
        forked.stop()
        forked.flags.append("--force-new-cluster")
        self.start_until(forked, ALONE)
        for node in others:
            wait_for_obstacle(node, "forked")
            self.assertFalse(e2e.accepts_write(node))
        self.assert_value(forked, "first")

    def test_a_copy_at_another_address_becomes_a_cluster_of_its_own(self):
        """Tools inspect or migrate data this way, while the cluster runs."""
        nodes = self.begin()
        copy = self.machines.nodes[3]
        nodes[0].stop()
        shutil.copytree(nodes[0].data, copy.data)
        nodes[0].start()
        self.machines.start(copy, nodes[0].name, "--force-new-cluster", "--listen-host=127.0.0.1")
        self.assert_value(copy, "first")
        self.put(copy, "only in the copy")
        wait_for_members(nodes)
        self.assert_value(nodes[0], "first")


if __name__ == "__main__":
    e2e.main()
