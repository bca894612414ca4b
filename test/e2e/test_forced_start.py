"""Tests the one-time settings force_new_cluster and force_start: they take effect once, even if nobody removes them."""

import secrets
import shutil

import cluster as e2e
from test_members import FAST, Machines, wait_for_members, wait_until_durable

IGNORED = "ignoring a one-time setting"
ALONE = "removed all other members"


def is_ready(node):
    status = node.cluster()
    return status is not None and not status["recovering"] and all(member["reachable"] for member in status["members"])


def set_rpc_timeout(node, millis):
    """force_new_cluster waits five times this long for a leader."""
    node.flags = [f"--rpc-timeout={millis}" if flag.startswith("--rpc-timeout=") else flag for flag in node.flags]


class ForcedStartTest(e2e.TestCase):
    def begin(self):
        """Returns the three initial members. Two more machines are left for nodes that join."""
        secret = self.directory() / "secret"
        secret.write_text(secrets.token_hex(32))
        secret.chmod(0o600)
        self.machines = Machines(self, 5, {**FAST, "cluster-secret-file": secret})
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
        survivor.stop()

        survivor.flags.remove("--force-new-cluster")
        self.start_until(survivor, "WAL recovery finished")
        survivor.kill()
        survivor.flags.append("--force-new-cluster")
        self.start_until(survivor, ALONE)
        self.assert_value(survivor, "second")

    def test_a_forgotten_force_new_cluster_meets_a_rolled_back_disk(self):
        survivor = self.lose_quorum()
        copy = self.directory() / "copy"
        shutil.copytree(survivor.data, copy)
        nodes = self.recover_and_grow(survivor)
        self.put(survivor, "after the copy")

        survivor.kill()
        shutil.rmtree(survivor.data)
        shutil.copytree(copy, survivor.data)
        set_rpc_timeout(survivor, 5000)
        self.start_until(survivor, IGNORED)
        wait_for_members(nodes)
        self.assert_value(survivor, "after the copy")

    def test_force_new_cluster_leaves_a_healthy_cluster_alone(self):
        nodes = self.begin()
        nodes[0].stop()
        set_rpc_timeout(nodes[0], 5000)
        nodes[0].flags.append("--force-new-cluster")
        self.start_until(nodes[0], "the cluster has a leader")
        wait_for_members(nodes)

    def test_a_copy_at_another_address_becomes_a_cluster_of_its_own(self):
        """Tools inspect or migrate data this way, while the cluster runs."""
        nodes = self.begin()
        copy = self.machines.nodes[3]
        nodes[0].stop()
        shutil.copytree(nodes[0].data, copy.data)
        nodes[0].start()
        self.machines.start(copy, nodes[0].name, "--force-new-cluster")
        self.assert_value(copy, "first")
        self.put(copy, "only in the copy")
        wait_for_members(nodes)
        self.assert_value(nodes[0], "first")

    def test_a_crash_does_not_spend_a_pending_setting(self):
        survivor = self.lose_quorum()
        set_rpc_timeout(survivor, 60000)
        self.start_until(survivor, "unless a leader appears")
        survivor.kill()
        set_rpc_timeout(survivor, FAST["rpc-timeout"])
        self.start_until(survivor, ALONE)
        self.assert_value(survivor, "first")

    def test_a_forgotten_force_start_loses_no_write(self):
        forced, up_to_date, behind = nodes = self.begin()
        forced.stop()
        copy = self.directory() / "copy"
        shutil.copytree(forced.data, copy)
        forced.flags.append("--force-start")
        forced.start()
        behind.flags.append("--api-timeout=2000")  # how long a write waits for a leader: several election timeouts

        def roll_back():
            shutil.rmtree(forced.data)
            shutil.copytree(copy, forced.data)

        for number, lose_data in enumerate(((forced.data / "state").unlink, forced.wipe, roll_back)):
            e2e.wait_until(lambda: all(is_ready(node) for node in nodes), "all have caught up and are connected")
            # `forced` and `behind` would be a quorum that lacks the write.
            behind.kill()
            self.put(up_to_date, f"write {number}")
            up_to_date.kill()
            forced.kill()
            lose_data()
            behind.start()
            self.start_until(forced, IGNORED)
            e2e.wait_until(behind.cluster, "it responds")
            self.assertEqual(behind.request("PUT", "/v1/data/key", b"lost").status, 503)
            up_to_date.start()
            self.assert_value(up_to_date, f"write {number}")

    def test_force_start_works_again_on_an_empty_disk(self):
        forced, survivor, lost = nodes = self.begin()
        forced.stop()
        forced.flags.append("--force-start")
        forced.start()
        self.put(forced, "second")
        e2e.wait_until_equal(nodes)
        lost.kill()
        self.put(forced, "third")  # the survivor has now recorded the forced start
        forced.kill()
        forced.wipe()
        self.start_until(forced, IGNORED)
        forced.stop()

        forced.flags.remove("--force-start")
        self.start_until(forced, "waiting for the other initial members")
        forced.stop()
        forced.flags.append("--force-start")
        forced.start()
        self.assert_value(forced, "third")


if __name__ == "__main__":
    e2e.main()
