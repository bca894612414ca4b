"""Tests who counts as a member: after renames and moves, beside clones, after missed changes, and on copied directories
(src/replog/join/address_rule.h). Clones must never disturb the original, and an intact majority must serve without an operator."""

# suite: ci

import shutil

from support import cluster as e2e
from support.members import Machines, members, peer_address, wait_for_members, wait_for_obstacle

KEPT_OUT = "code=wrong_address"


class IdentityCase(e2e.TestCase):
    def begin(self, size=3, **options):
        self.machines = Machines(self, size + 3, **options)
        self.spares = self.machines.nodes[size:]
        nodes = self.machines.bootstrap(size)
        self.put(nodes[0], "owner", "original")
        e2e.wait_until_equal(nodes)
        return nodes

    def put(self, node, key, value):
        e2e.wait_until_writable(node)
        with node.client() as client:
            e2e.wait_until(lambda: client.put(key, value).status == 200, f"{node.name} accepts a write")

    def assert_owner(self, nodes, owner):
        for node in nodes:
            e2e.wait_until_writable(node)
            self.assertIn(f'"{owner}"', node.request("GET", "/v1/data/owner").body.decode())

    def start_with(self, nodes, listed):
        """Starts the nodes with a cluster.json that lists `listed`."""
        path = self.machines.write_configuration({node.name: node for node in listed})
        for node in nodes:
            self.machines.start(node, node.name, f"--cluster-config-path={path}")

    def clone(self, nodes, spares):
        """Copies the nodes' directories to spare machines, while these nodes are stopped."""
        for node, spare in zip(nodes, spares):
            self.assertEqual(node.stop(), 0)
            shutil.copytree(node.data_dir, spare.data_dir)
            spare.name = node.name
        for node in nodes:
            node.start()
        self.assert_owner(nodes, "original")
        return spares[: len(nodes)]

    def command(self, node, *arguments):
        """Retries the command, since membership changes are rejected until the cluster is stable."""

        def attempt():
            done = e2e.coracle(*arguments, f"--endpoints={node.endpoint()}")
            return done if done.returncode == 0 else None

        return e2e.wait_until(attempt, " ".join(arguments), interval=0.2).stdout

    def wait_for_log(self, node, text):
        e2e.wait_until(lambda: text in node.log(), f"{node.name} logs '{text}'")

    def wait_for_addresses(self, nodes):
        def ports(node):
            return {row["node_id"]: int(row["rpc_address"].rpartition(":")[2]) for row in members(node)}

        for node in nodes:
            e2e.wait_until(lambda: ports(node) == {one.name: one.rpc_port for one in nodes}, f"{node.name} lists the true addresses")

    def assert_undisturbed(self, originals):
        """Each original restarts, and is back at once. None has taken a clone's start for one of its own."""
        for node in originals:
            node.kill()
            node.start()
            self.assert_owner(originals, "original")
        self.wait_for_addresses(originals)
        for node in originals:
            self.assertNotIn("stale disk", node.log())


class CloneTest(IdentityCase):
    def test_a_clone_does_not_take_the_place_of_a_stopped_member(self):
        *others, original = nodes = self.begin()
        (clone,) = self.clone([original], self.spares)
        original.stop()
        self.start_with([clone], [*others, clone])
        self.wait_for_log(clone, KEPT_OUT)
        self.assertFalse(e2e.accepts_write(clone))
        original.start()
        self.assert_undisturbed(nodes)
        self.assertFalse(e2e.accepts_write(clone))

    def test_clones_of_all_members_serve_only_as_a_fork(self):
        nodes = self.begin()
        clones = self.clone(nodes, self.spares)
        self.start_with(clones, clones)
        for clone in clones:
            wait_for_obstacle(clone, "addresses_changed")
        e2e.run(e2e.BINARY, "recover", "--run", "--gone=node-2,node-3", f"--data-dir={clones[0].data_dir}")
        self.put(clones[0], "owner", "clone")
        self.assert_undisturbed(nodes)
        self.assert_owner(clones[:1], "clone")

    def test_clones_of_a_majority_do_not_capture_the_third_member(self):
        *cloned, third = nodes = self.begin()
        clones = self.clone(cloned, self.spares)
        for node in cloned:
            node.stop()
        self.start_with(clones, [*clones, third])
        for clone in clones:
            self.wait_for_log(clone, KEPT_OUT)
        self.assertFalse(e2e.accepts_write(third))
        for node in cloned:
            node.start()
        self.assert_undisturbed(nodes)

    def test_a_machine_from_the_image_of_a_single_node_does_not_start(self):
        image, *machines = Machines(self, 3).nodes

        def start(node, name, listed):
            url = f"http://{peer_address(node)}"
            flags = [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}", f"--listen-client-urls=http://{node.endpoint()}"]
            flags.append("--initial-cluster=" + ",".join(f"{other}=http://{peer_address(at)}" for other, at in listed.items()))
            node.command = lambda: [e2e.BINARY, "etcd", f"--name={name}", f"--data-dir={node.data_dir}", *flags]
            node.start()

        start(image, "one", {"one": image})
        e2e.wait_until_writable(image)
        image.stop()
        for node, name in zip(machines, ("one", "two")):
            shutil.copytree(image.data_dir, node.data_dir)
            start(node, name, dict(zip(("one", "two"), machines)))
            self.assertNotEqual(node.wait(), 0)
        self.assertIn("is from the single-node cluster", machines[0].log())

        start(machines[0], "one", {"one": machines[0]})
        e2e.wait_until_writable(machines[0])


class MoveTest(IdentityCase):
    def test_a_rolling_restart_with_new_names(self):
        nodes = self.begin()
        for node in nodes:
            node.name += ".example.org"
        for node in nodes:
            node.stop()
            self.start_with([node], nodes)
            self.assert_owner(nodes, "original")
        wait_for_members(nodes)

    def test_two_members_that_swap_their_addresses_are_down_until_they_swap_back(self):
        one, two, _ = nodes = self.begin()

        def swap():
            one.kill()
            two.kill()
            one.rpc_port, two.rpc_port = two.rpc_port, one.rpc_port
            self.start_with([one, two], nodes)

        swap()
        for node in one, two:
            wait_for_obstacle(node, "addresses_changed")
        swap()
        self.assert_owner(nodes, "original")
        self.wait_for_addresses(nodes)

    def test_a_member_that_missed_an_update_accepts_the_new_address(self):
        moved, other, away, *rest = nodes = self.begin(5)
        away.stop()
        moved.stop()
        (moved.rpc_port,) = e2e.free_ports(1)
        self.command(other, "member", "update", moved.name, peer_address(moved))
        self.start_with([moved], nodes)
        self.put(moved, "owner", "moved")
        other.kill()
        rest[0].kill()
        away.start()
        self.assert_owner([away, moved], "moved")


class MissedChangeTest(IdentityCase):
    """No node has the cluster secret, so only a voucher can admit the new member."""

    def add(self, node, name, running):
        token = self.command(running[0], "member", "add", peer_address(node), "--force").split()[-1]
        self.machines.join(node, name, running, token)
        e2e.wait_until(lambda: any(row["node_id"] == name and not row.get("joining") for row in members(running[0])), f"{name} votes")
        self.put(node, "owner", name)

    def test_a_member_that_missed_a_replacement_serves_with_the_new_member(self):
        one, two, away = self.begin()
        new = self.spares[0]
        away.stop()
        self.add(new, "new", [one, two])
        self.command(one, "member", "remove", two.name, "--force")
        self.put(new, "owner", "without two")
        one.kill()
        two.end()
        away.start()
        self.assert_owner([away, new], "without two")

    def test_vouchers_work_after_a_fork(self):
        one, two, away = nodes = self.begin()
        for node in nodes:
            node.stop()
        one.flags.append("--force-new-cluster")
        one.start()
        for node in two, away:
            node.wipe()
            self.add(node, node.name, [one])
        away.stop()
        new = self.spares[0]
        self.add(new, "new", [one, two])
        self.command(one, "member", "remove", two.name, "--force")
        self.put(new, "owner", "without two")
        one.kill()
        two.end()
        away.start()
        self.assert_owner([away, new], "without two")

    def test_a_successor_that_loses_its_state_does_not_wait_for_its_predecessor(self):
        one, two, dead = self.begin()
        new = self.spares[0]
        dead.kill()
        token = self.command(one, "member", "replace", dead.name, f"--with={peer_address(new)}", "--detach").split()[-1]
        two.pause()  # without a quorum, the successor can't be promoted
        self.machines.join(new, dead.name, [one, two], token)
        e2e.wait_until(lambda: "WAL recovery finished" in new.log(), "it has joined")
        new.kill()
        (new.data / "state").unlink()
        new.start()
        two.resume()
        wait_for_members([one, two, new])
        self.assertIn("recovery finished: the log has caught up", new.log())
        one.kill()
        self.put(new, "owner", "successor")

    def test_a_member_that_missed_two_replacements_follows_the_chain(self):
        """The second new member was promoted under the first one, which is gone again."""
        one, two, away = self.begin()
        first, second, _ = self.spares
        away.stop()
        self.add(first, "first", [one, two])
        self.command(one, "member", "remove", two.name, "--force")
        # Only the leader can transfer leadership, and either of the two may have won the election.
        e2e.wait_until(
            lambda: any(e2e.coracle("move-leader", "first", f"--endpoints={node.endpoint()}").returncode == 0 for node in (one, first)),
            "first leads",
            interval=0.2,
        )
        self.add(second, "second", [first, one])
        self.command(one, "member", "remove", "first", "--force")
        self.put(second, "owner", "without first")
        for node in (one, two, first):
            node.end()
        away.start()
        self.assert_owner([away, second], "without first")


if __name__ == "__main__":
    e2e.main()
