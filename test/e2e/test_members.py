"""Tests members that join, leave, move and are replaced. Clients write meanwhile, and no acknowledged write may be lost. An invalid membership change must
be rejected with a reason, and must have no partial effect.

CORACLE_TEST_SEED repeats the choices of the long test, but not their timing; each run prints its seed. CORACLE_TEST_ROUNDS makes the test longer.
"""

# suite: nightly

import base64
import concurrent.futures
import json
import os
import random
import struct
import subprocess

from support import cluster as e2e
from support import peer
from support.members import (
    FAST,
    Machines,
    change_members,
    is_ready,
    join_flags,
    member_command,
    members,
    peer_address,
    stop_once_it_says,
    wait_for_members,
    wait_until_durable,
)
from support.stress import STRESS_SETTINGS, Clients, Replacer

ROUNDS = int(os.environ.get("CORACLE_TEST_ROUNDS", 12 if e2e.QUICK else 50))


class GrowTest(e2e.TestCase):
    def test_from_one_to_five_and_back(self):
        # A removal must not time out if it meets an election.
        machines = Machines(self, 5, {**STRESS_SETTINGS, "api-timeout": 7000, "api-fwd-timeout": 7000}, secret=True)
        one, *others = machines.nodes
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        with Clients(machines, 1) as clients:
            clients.wait_for_more(200)
            there = [one]
            for i, node in enumerate(others):
                machines.join(node, f"node-{i + 2}", there[-1:])  # any member can be named, even the newest one
                there.append(node)
                wait_for_members(there)
                clients.wait_for_more()
            # The oldest members leave first, including the leader. Each must notice it.
            while len(there) > 1:
                leaves = there.pop(0)
                change_members("remove", leaves.name, nodes=there)
                stop_once_it_says(leaves, "removed")
                wait_for_members(there)
                clients.wait_for_more()
        clients.check_history(there)


class ReplaceTest(e2e.TestCase):
    def test_every_machine_is_replaced_again_and_again(self):
        seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(1 << 32)))
        network = self.network(7) if e2e.namespaces_work() else None
        print(f"seed {seed}, {ROUNDS} rounds, {'with partitions' if network else 'no network namespaces: no partitions'}")
        rng = random.Random(seed)
        # Without the strict check, members count at once, and not only after they have been connected for 5 s.
        machines = Machines(self, 7, {**STRESS_SETTINGS, "strict-reconfig-check": "false"}, network, secret=True)
        replacer = Replacer(machines, machines.bootstrap(3), rng)
        with Clients(machines, seed) as clients:
            for number in range(ROUNDS):
                if number in (ROUNDS * 2 // 3, ROUNDS * 2 // 3 + 1):
                    replacer.grow()
                replacer.replace_one()
                clients.wait_for_more(5)
            clients.wait_for_more()
        print(f"done {dict(replacer.done)}")
        for node in machines.nodes:
            if node not in replacer.there:
                replacer.wait_for_end(node)
        clients.check_history(replacer.there)
        wait_for_members(replacer.there)

    def replace_in_a_row(self, count, rounds, replace):
        """Each machine is killed as soon as the previous replacement is ready. Orchestrators do this: they ignore voter status, and wait only for /readyz."""
        machines = Machines(self, count + rounds, {**FAST, "snapshot-log-bytes": "256KiB"}, secret=True)
        there = machines.bootstrap(count)
        with Clients(machines, random.randrange(1 << 32)) as clients:
            for number in range(rounds):
                old = there.pop(0)
                old.kill()
                new = replace(machines, old, machines.nodes[count + number], there)
                there.append(new)
                e2e.wait_until(lambda node=new: is_ready(node), f"{new.name} is ready")
            clients.wait_for_more()
        clients.check_history(there)
        wait_for_members(there)

    def test_machines_are_replaced_in_a_row(self):
        for count in (3, 5):
            self.replace_in_a_row(count, 2 * count, lambda machines, old, new, others: machines.join(new, old.name, others))

    def test_disks_are_replaced_in_a_row(self):
        def with_an_empty_disk(_machines, old, _new, _others):
            old.wipe()
            old.start()
            return old

        self.replace_in_a_row(3, 6, with_an_empty_disk)


class RemovedLeaderTest(e2e.TestCase):
    """The election timeout is longer than a request may take, so a write fails if the members wait for it."""

    def setUp(self):
        settings = {"election-timeout": 50000, "api-timeout": 30000, "api-fwd-timeout": 30000, "strict-reconfig-check": "false"}
        self.machines = Machines(self, 5, settings, secret=True)

    def without_leader(self, nodes):
        leader = next(node for node in nodes if node.cluster()["role"] == "leader")
        return leader, [node for node in nodes if node is not leader]

    def assert_writable(self, nodes):
        for node in nodes:
            self.assertEqual(node.request("PUT", "/v1/data/k", b"v").status, 200)

    def test_a_removed_leader_has_a_successor_at_once(self):
        nodes = self.machines.bootstrap(5)
        while len(nodes) > 1:
            leader, nodes = self.without_leader(nodes)
            done = member_command("remove", leader.name, "--timeout=30000", nodes=[leader] if len(nodes) == 3 else nodes)
            self.assertEqual(done.returncode, 0, done)
            self.assert_writable(nodes)

    def test_a_replaced_leader_has_a_successor_at_once(self):
        leader, others = self.without_leader(self.machines.bootstrap(3))
        new = self.machines.nodes[3]
        self.machines.start(new, "node-4", *join_flags(change_members("replace", leader.name, f"--with={peer_address(new)}", "--detach", nodes=others)))
        e2e.wait_until(lambda: "this member was removed" in leader.log(), "the leader has left")
        self.assert_writable(others)
        wait_for_members([*others, new])


class LearnerTest(e2e.TestCase):
    def test_a_learner_votes_once_it_is_promoted(self):
        machines = Machines(self, 3, secret=True)
        one, learner, another = machines.nodes
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        machines.join(learner, "node-2", [one], "--learner")
        e2e.wait_until(lambda: [row["learner"] for row in members(one)] == [False, True], "it learns")
        machines.join(another, "node-3", [one], "--learner")
        e2e.wait_until(lambda: "waiting to be added to the cluster" in another.log(), "it has to wait")
        self.assertEqual(len(members(one)), 2)  # --max-learners is 1
        e2e.wait_until(lambda: e2e.coracle("etcdctl", "defrag", "--cluster", f"--endpoints={one.endpoint()}").stdout.count("Finished") == 2, "both defragment")
        # The learner has no vote, so the cluster continues without it.
        learner.kill()
        e2e.wait_until_writable(one)
        learner.start()
        e2e.wait_until(lambda: member_command("promote", "node-2", nodes=[one]).returncode == 0, "it has caught up")
        wait_for_learner = {"node-1": False, "node-2": False, "node-3": True}
        e2e.wait_until(
            lambda: {row["node_id"]: row["learner"] for row in members(one)} == wait_for_learner, "the next one learns"
        )
        learner.kill()
        e2e.wait_until(lambda: one.request("GET", "/v1/data/a").status in (503, 504), "one vote of two isn't enough")


class LostMajorityTest(e2e.TestCase):
    def test_one_of_three_is_left(self):
        machines = Machines(self, 5, secret=True)
        initial_members = machines.bootstrap(3)
        survivor, *lost = initial_members
        with Clients(machines, 1) as clients:
            clients.wait_for_more(300)
        e2e.wait_until_equal(initial_members)
        wait_until_durable(survivor)
        for node in initial_members:
            node.kill()

        survivor.start()
        e2e.wait_until(survivor.cluster, "it responds")
        result = member_command("remove", "node-2", "--timeout=2000", nodes=[survivor])
        self.assertEqual(result.returncode, 4, result)  # a majority would have to agree
        self.assertEqual(survivor.stop(), 0)

        flags = survivor.flags
        survivor.flags = [*flags, "--force-new-cluster"]
        survivor.start()
        wait_for_members([survivor])
        e2e.wait_until_writable(survivor)
        survivor.stop()
        survivor.flags = flags
        survivor.start()
        there = [survivor]
        for node, name in zip(machines.nodes[3:], ("node-4", "node-5")):
            machines.join(node, name, [survivor])
            there.append(node)
            wait_for_members(there)
        clients.check_history(there)

        # The lost members could elect a leader by themselves. When they come back, they must notice that they were removed.
        for node in lost:
            node.start()
        for node in lost:
            stop_once_it_says(node, "forked", "The cluster has split")
        wait_for_members(there)
        clients.check_history(there)


class AddressTest(e2e.TestCase):
    """A member moves with `member update`. test_identity.py and test_recover.py have more cases."""

    def move(self, node):
        """Stops the machine, and gives it other ports."""
        self.assertEqual(node.stop(), 0)
        node.api_port, node.rpc_port = e2e.free_ports(2)

    def update(self, node, other):
        arguments = ("member", "update", node.name, peer_address(node), f"--endpoints={other.endpoint()}")
        e2e.wait_until(lambda: e2e.coracle(*arguments).returncode == 0, "the address is updated")

    def test_initial_members_move_one_after_the_other(self):
        machines = Machines(self, 3)
        nodes = machines.bootstrap(3)
        for node in nodes:
            self.move(node)
            self.update(node, nodes[nodes.index(node) - 1])
            # Only the node's own file has the new address. The others' files don't change.
            path = machines.write_configuration({other.name: other for other in nodes})
            machines.start(node, node.name, f"--cluster-config-path={path}")
            e2e.wait_until_writable(node)
            self.wait_for_addresses(nodes)
        # All members have moved, so the first one's file has outdated addresses of the others.
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start()
        for node in nodes:
            e2e.wait_until_writable(node)

    def test_members_that_joined_move(self):
        machines = Machines(self, 3, secret=True)
        one, *others = machines.nodes
        machines.start(one, "node-1", "--single-node")
        for i, node in enumerate(others):
            machines.join(node, f"node-{i + 2}", [one])
        wait_for_members(machines.nodes)
        for node in others:
            self.move(node)
            machines.join(node, node.name, [one])
            e2e.wait_until(lambda: "code=wrong_address" in node.log(), "it is kept out")
            self.update(node, one)
            e2e.wait_until_writable(node)
            self.wait_for_addresses(machines.nodes)
        one.kill()  # the others know each other's new addresses
        for node in others:
            e2e.wait_until_writable(node)

    def wait_for_addresses(self, nodes):
        expected = {node.name: (node.rpc_port, node.api_port) for node in nodes}

        def ports(row):
            return tuple(int(row[name].rpartition(":")[2]) for name in ("rpc_address", "api_address"))

        for node in nodes:
            e2e.wait_until(
                lambda: {row["node_id"]: ports(row) for row in members(node)} == expected, f"{node.name} says {expected}"
            )


class OperatorTest(e2e.TestCase):
    """Tests operator mistakes, and the errors that they cause."""

    def assert_rejected(self, result, exit_code, *words):
        self.assertEqual(result.returncode, exit_code, result)
        self.assertEqual(result.stdout, "", result)
        for word in words:
            self.assertIn(word, result.stderr)

    def enable_authentication(self, node):
        for call, body in (
            ("user/add", {"name": "root", "password": "secret"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            self.assertEqual(node.request("POST", f"/v3/auth/{call}", body).status, 200)

    def wait_until_rejected(self, node):
        """Waits until the node logs that the cluster rejected it, then stops and wipes it."""
        e2e.wait_until(lambda: "the cluster rejected this node" in node.log(), f"{node.name} is rejected")
        node.end()
        node.wipe()

    def test_a_token_lets_one_node_in(self):
        machines = Machines(self, 4, {**FAST, "strict-reconfig-check": "false"})
        one, two, three, four = machines.nodes
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        self.enable_authentication(one)
        one.user = "root:secret"

        def add(node, *arguments):
            result = member_command(*arguments, "--json", "--user=root:secret", nodes=[one])
            self.assertEqual(result.returncode, 0, result)
            return "--join-token=" + json.loads(result.stdout)["join_token"]

        token = add(two, "add", peer_address(two))
        machines.join(two, "node-2", [one])  # at the right address, but without the token
        stop_once_it_says(two, "no_credential", "it has no join token")
        machines.join(two, "node-2", [one], token)
        two.user = one.user
        e2e.wait_until_writable(two)
        wait_for_members([one, two])
        machines.join(three, "node-3", [one], token)  # the join token has been used
        self.wait_until_rejected(three)
        wait_for_members([one, two])

    def test_a_wiped_initial_member_proves_that_it_belongs(self):
        """With the cluster secret, the member rejoins automatically. Without one, root must authorize it."""
        for secret in (True, False):
            machines = Machines(self, 3, {**FAST, "strict-reconfig-check": "false"}, secret=secret)
            *rest, wiped = machines.bootstrap(3)
            self.enable_authentication(rest[0])
            for node in machines.nodes:
                node.user = "root:secret"
            e2e.wait_until_equal(machines.nodes)  # a member that lags would still admit nodes by address
            wiped.kill()
            wiped.wipe()
            wiped.start()
            if not secret:
                self.wait_until_rejected(wiped)
                result = member_command("replace", "node-3", "--detach", "--user=root:secret", nodes=rest)
                self.assertEqual(result.returncode, 0, result)
                wiped.flags.append(result.stdout.split()[-1])  # --join-token=…
                wiped.start()
            e2e.wait_until_writable(wiped)
            wait_for_members(machines.nodes)

    def test_a_token_is_checked_at_the_start_and_may_stay(self):
        machines = Machines(self, 2)
        one, two = machines.nodes
        machines.bootstrap(1)
        join, token = join_flags(change_members("add", peer_address(two), "--force", nodes=[one]))
        machines.start(two, "node-2", join, token[:-1])
        two.exit_expected = True
        self.assertEqual(two.wait(), 2)
        self.assertIn("join_token: is truncated", two.tail())

        machines.start(two, "node-2", join, token + "\n")
        wait_for_members([one, two])
        two.kill()
        two.start()
        e2e.wait_until_writable(two)
        self.assertNotIn(token[len("--join-token=") :][:32], one.log() + two.log())

    def test_an_expired_token_is_called_expired(self):
        machines = Machines(self, 2)
        one, two = machines.nodes
        # Without a secret in the cluster, the added address would be enough.
        machines.start(one, "node-1", "--single-node", f"--cluster-secret-file={e2e.write_secret(machines.directory / 'secret')}")
        e2e.wait_until_writable(one)
        key = os.urandom(32)
        token_key = base64.b64encode(peer.Key(key).public).decode()
        body = {"peer_urls": [peer_address(two)], "force": True, "token_key": token_key, "token_ends": 1}
        self.assertEqual(one.request("POST", "/v1/cluster/members", body).status, 200)
        self.assertNotIn("key_id", members(one)[1])

        content = key + bytes.fromhex(members(one)[0]["key_id"])  # src/replog/join/join_token.h
        machines.join(two, "node-2", [one], "--join-token=cjt1" + (content + struct.pack("<I", peer.crc32c(content))).hex())
        stop_once_it_says(two, "no_credential", "The join token has expired")

    def test_auth_enable_warns_if_wiped_members_will_need_a_token(self):
        for program, secret in ((), False), (("etcdctl",), False), ((), True):
            one, _ = Machines(self, 2, secret=secret).bootstrap(2)
            admission = {"policy": "credentials" if secret else "addresses", "secret": secret}
            e2e.wait_until(lambda: one.cluster()["admission"] == admission, "the first leader sets the policy")
            self.assertEqual(one.request("POST", "/v3/auth/user/add", {"name": "root", "password": "secret"}).status, 200)
            done = e2e.coracle(*program, "auth", "enable", f"--endpoints={one.endpoint()}")
            self.assertEqual((done.returncode, "needs a join token" in done.stderr), (0, not secret), done)
            one.user = "root:secret"
            e2e.wait_until(lambda: one.cluster()["admission"] == {"policy": "credentials", "secret": secret}, "the policy changes")

    def test_initial_members_share_a_secret(self):
        machines = Machines(self, 3)
        path = machines.write_configuration({f"node-{i + 1}": node for i, node in enumerate(machines.nodes)})
        for i, node in enumerate(machines.nodes):
            file = machines.directory / f"secret-{i}"
            file.write_text("s" * 32 if i < 2 else "x" * 32)
            machines.start(node, f"node-{i + 1}", f"--cluster-config-path={path}", f"--cluster-secret-file={file}")
        *rest, last = machines.nodes
        e2e.wait_until(lambda: "code=peer_unauthenticated" in last.log() and "missing=" in last.log(), "node-3 says what is wrong")
        self.assertIsNone(last.cluster())
        last.kill()
        file.write_text("s" * 32)
        last.start()
        for node in machines.nodes:
            e2e.wait_until_writable(node)

    def test_with_authentication_only_root_admits_nodes(self):
        machines = Machines(self, 2)
        one, two = machines.nodes
        root = {"Authorization": "Basic " + base64.b64encode(b"root:secret").decode()}
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        self.enable_authentication(one)
        machines.join(two, "node-2", [one])
        stop_once_it_says(two, "no_credential", "See 'A node isn't admitted'")
        response = one.request("GET", "/v1/cluster", headers=root)
        self.assertEqual(response.status, 200)
        self.assertNotIn("node-2", response.body.decode())
        added = one.request("POST", "/v1/cluster/members", {"peer_urls": [peer_address(two)], "force": True}, headers=root)
        self.assertEqual(added.status, 200, added)
        two.start()  # without a join token, the node is admitted by its address

        def writes():
            two.assert_alive()
            try:
                return two.request("POST", "/v1/data", {"k": "a", "v": "b"}, headers=root).status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(writes, "a write through node-2")

    def test_a_removed_member(self):
        machines = Machines(self, 3, {**FAST, "strict-reconfig-check": "false"})
        nodes = machines.bootstrap(3)
        *rest, leaves = nodes
        self.assertEqual(member_command("remove", "node-3", nodes=rest).returncode, 0)
        stop_once_it_says(leaves, "removed", "WARN this member was removed from the cluster; it serves no more requests node=node-3")
        wait_for_members(rest)

        leaves.start()
        stop_once_it_says(leaves, "removed", "See 'A node isn't admitted'")
        # A new name doesn't make it another node.
        machines.join(leaves, "node-4", rest)
        stop_once_it_says(leaves, "removed")
        wait_for_members(rest)
        # The remedy in the message must work.
        leaves.wipe()
        machines.start(leaves, "node-3", *join_flags(change_members("add", peer_address(leaves), nodes=rest)))
        wait_for_members(nodes)

    def test_an_interrupted_join_continues(self):
        machines = Machines(self, 3, secret=True)
        one, away, new = machines.nodes
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        machines.join(new, "node-2", [away])
        e2e.wait_until(lambda: "waiting to connect to a member" in new.log(), "node-2 tries to join")
        new.kill()
        machines.start(new, "node-2")
        new.exit_expected = True
        self.assertEqual(new.wait(), 2)
        self.assertIn("stopped before it finished joining its cluster", new.tail())
        # The remedy in the message must work.
        machines.join(new, "node-2", [one])
        wait_for_members([one, new])

    def test_a_node_that_nobody_added(self):
        """The node logs what to do. It must back off between connection attempts, and not flood its log."""
        machines = Machines(self, 2)
        one, new = machines.nodes
        machines.start(one, "node-1", "--single-node")
        e2e.wait_until_writable(one)
        path = machines.write_configuration({"node-1": one, "node-2": new})
        machines.start(new, "node-2", f"--cluster-config-path={path}")
        e2e.wait_until(lambda: "the cluster rejected this node" in new.log(), "the node says why")
        self.assertNotIn("lost the connection", new.log())
        # The remedy in the message must work.
        new.stop()
        new.wipe()
        machines.start(new, "node-2", *join_flags(change_members("add", peer_address(new), "--force", nodes=[one])))
        wait_for_members([one, new])

    def test_a_replacement_joins_another_member_than_the_one_whose_address_it_takes(self):
        nodes = Machines(self, 3).bootstrap(3)
        for node in nodes:
            printed = change_members("replace", node.name, "--detach", nodes=nodes)
            self.assertIn(join_flags(printed)[0], [f"--join={peer_address(other)}" for other in nodes if other is not node])
            change_members("remove", printed.split()[1].rstrip(";"), nodes=nodes)

    def test_a_lost_token(self):
        machines = Machines(self, 4, {**FAST, "strict-reconfig-check": "false"})
        nodes = machines.bootstrap(3)
        address = peer_address(machines.nodes[3])
        change_members("add", address, nodes=nodes)

        def remove_new():
            """Returns the command that the error of a repeated `member add` or `member replace` suggests."""
            return "coracle member remove " + next(row["member_id"] for row in members(nodes[0]) if not row["node_id"])

        self.assert_rejected(member_command("add", address, nodes=nodes), 1, "in use by another member", remove_new())
        change_members(*remove_new().split()[2:], nodes=nodes)

        replace = ["replace", "node-3", f"--with={address}"]
        output = self.directory() / "output"
        with output.open("wb") as file:
            endpoints = "--endpoints=" + ",".join(node.endpoint() for node in nodes)
            waiting = subprocess.Popen([e2e.BINARY, "member", *replace, endpoints], stdout=file)
        self.addCleanup(waiting.wait)
        self.addCleanup(waiting.kill)
        e2e.wait_until(lambda: "--join-token=" in output.read_text(), "the token is in the file")
        waiting.kill()
        again = member_command(*replace, "--detach", nodes=nodes)
        self.assertEqual((again.returncode, again.stdout), (0, ""), again)
        self.assertIn(remove_new(), again.stderr)
        change_members(*remove_new().split()[2:], nodes=nodes)
        self.assertIn("--join-token=", member_command(*replace, "--detach", nodes=nodes).stdout)

    def test_invalid_requests(self):
        # A member that stalls for one of these timeouts counts as down, and a new node with its name would replace it.
        machines = Machines(self, 4, {"election-timeout": 5000, "rpc-timeout": 2000}, secret=True)
        nodes = machines.bootstrap(3)
        spare = machines.nodes[3]
        before = members(nodes[0])
        taken = peer_address(nodes[1])
        for command in (("remove",), ("replace",), ("promote",), ("update", "h:1")):
            self.assert_rejected(member_command(command[0], "node-9", *command[1:], nodes=nodes), 3, "node-9")
        self.assert_rejected(member_command("add", taken, nodes=nodes), 1, "the peer URL is in use by another member")
        self.assert_rejected(member_command("update", "node-1", taken, nodes=nodes), 1, "the peer URL is in use by another member")
        self.assert_rejected(member_command("replace", "node-1", f"--with={taken}", nodes=nodes), 1, "in use by another member")
        self.assert_rejected(member_command("promote", "node-1", nodes=nodes), 1, "already a voter")
        for url in ("nonsense", "h:port", "h:1/path", "", ",", "h:99999"):
            self.assert_rejected(member_command("add", url, nodes=nodes), 2, "HOST:PORT")
            self.assert_rejected(member_command("update", "node-1", url, nodes=nodes), 2, "HOST:PORT")

        # A new node has the name or the address of a running node.
        machines.join(spare, "node-2", nodes)
        stop_once_it_says(spare, "in_use", "the name is in use by a running member")
        self.assertEqual([row["member_id"] for row in members(nodes[0])], [row["member_id"] for row in before])
        wait_for_members(nodes)

    def test_a_machine_with_another_name_at_a_dead_members_address(self):
        machines = Machines(self, 3, secret=True)
        *rest, dead = machines.bootstrap(3)
        dead.kill()
        dead.wipe()
        machines.join(dead, "node-9", rest)
        stop_once_it_says(dead, "in_use", "the peer URL is in use by another member")
        # The new node may replace the dead one if an operator allows it. The same command again reports the progress.
        change_members("replace", "node-3", "--detach", nodes=rest)
        output, errors = (self.directory() / name for name in ("output", "errors"))
        command = [e2e.BINARY, "member", "replace", "node-3", "--endpoints=" + ",".join(node.endpoint() for node in rest)]
        with output.open("wb") as stdout, errors.open("wb") as stderr:
            following = subprocess.Popen(command, env=e2e.clean_environment(), stdout=stdout, stderr=stderr)
        self.addCleanup(following.wait)
        self.addCleanup(following.kill)
        e2e.wait_until(lambda: "waiting for the new node" in errors.read_text(), "the command follows the progress")
        machines.join(dead, "node-9", rest)
        self.assertEqual((following.wait(e2e.WAIT_S), output.read_text()), (0, ""), errors.read_text())
        lines = e2e.without_manual_line(errors.read_text()).splitlines()
        self.assertIn("hasn't started; if its join token is lost, run `coracle member remove", lines[0])
        self.assertEqual(lines[-1], "done: the old member has left")
        wait_for_members([*rest, dead])

    def test_a_removal_that_would_stop_the_cluster(self):
        machines = Machines(self, 3)
        *rest, dead = machines.bootstrap(3)
        dead.kill()
        before = members(rest[0])
        e2e.wait_until(lambda: not members(rest[0])[2]["reachable"], "it is missed")
        self.assert_rejected(member_command("remove", "node-1", nodes=rest), 4, "unhealthy_cluster", "start the members that are down")
        self.assertEqual([row["node_id"] for row in members(rest[0])], [row["node_id"] for row in before])
        e2e.wait_until_writable(rest[0])

    def test_the_last_member_stays(self):
        machines = Machines(self, 1)
        (one,) = machines.bootstrap(1)
        self.assert_rejected(member_command("remove", "node-1", nodes=[one]), 1, "would remove the last voter that stores data")
        self.assert_rejected(member_command("remove", "node-1", "--force", nodes=[one]), 1, "would remove the last voter that stores data")
        e2e.wait_until_writable(one)

    def test_two_operators_at_once(self):
        machines = Machines(self, 6, {**FAST, "strict-reconfig-check": "false"}, secret=True)
        nodes = machines.bootstrap(3)
        spares = machines.nodes[3:]

        def at_once(*commands):
            with concurrent.futures.ThreadPoolExecutor() as pool:
                tasks = [pool.submit(member_command, *command, nodes=[node]) for command, node in zip(commands, nodes)]
                return [task.result() for task in tasks]

        # Both commands add a member. Each new member is identified by its address, so there are two more.
        results = at_once(("add", peer_address(spares[0])), ("add", peer_address(spares[1])))
        self.assertEqual([result.returncode for result in results], [0, 0], results)
        for i, node in enumerate(spares[:2]):
            machines.join(node, f"node-{i + 4}", nodes)
        wait_for_members([*nodes, *spares[:2]])
        # Both commands remove the same member. One removes it, and the other one reports that there is no such member.
        results = at_once(("remove", "node-5"), ("remove", "node-5"))
        self.assertIn(0, [result.returncode for result in results], results)
        self.assertLessEqual({result.returncode for result in results}, {0, 3}, results)
        stop_once_it_says(spares[1], "removed")
        wait_for_members([*nodes, spares[0]])
        # Both commands replace the same member by different nodes. One succeeds, and the other one reports this.
        results = at_once(
            ("replace", "node-4", f"--with={peer_address(spares[1])}", "--detach"),
            ("replace", "node-4", f"--with={peer_address(spares[2])}", "--detach"),
        )
        self.assertEqual(sorted(result.returncode for result in results), [0, 1], results)
        winner = results[0].returncode
        self.assert_rejected(results[1 - winner], 1, "a replacement for this member is already pending")
        spares[1].wipe()
        machines.join(spares[1 + winner], "node-6", nodes)
        stop_once_it_says(spares[0], "removed")
        wait_for_members([*nodes, spares[1 + winner]])


class EtcdWorkflowTest(e2e.TestCase):
    def test_a_member_that_never_starts(self):
        """A wiped member must contact all other members before it votes, except those that have never started."""
        machines = Machines(self, 4)
        nodes = machines.bootstrap(3)
        change_members("add", peer_address(machines.nodes[3]), "--force", nodes=nodes)
        wiped = nodes[1]
        wiped.kill()
        wiped.wipe()
        wiped.start()
        e2e.wait_until(lambda: "recovery finished: the log has caught up" in wiped.log(), "the wiped member votes again")

    def test_member_add_first(self):
        """Follows etcd's manual: `member add`, then a start with the settings that etcdctl prints."""
        machines = Machines(self, 4)
        nodes = machines.bootstrap(3)
        new = machines.nodes[3]
        add = ("etcdctl", "member", "add", "node-4", f"--peer-urls=http://{peer_address(new)}", f"--endpoints={nodes[0].endpoint()}")
        e2e.wait_until(lambda: e2e.coracle(*add).returncode == 0, "the member is added", interval=0.2)
        e2e.wait_until(lambda: len(members(nodes[0])) == 4, "node-1 has applied the change")
        rows = members(nodes[0])
        self.assertEqual([row["node_id"] for row in rows], ["node-1", "node-2", "node-3", ""])
        listed = member_command("list", nodes=nodes)
        self.assertRegex(listed.stdout, rf"\n{rows[3]['member_id']} +- +not started +no +{peer_address(new)} ")
        cluster = ",".join(f"{row['node_id'] or 'node-4'}=http://{row['rpc_address']}" for row in rows)
        new.name = "node-4"
        new.command = lambda: [
            e2e.BINARY,
            "etcd",
            "--name=node-4",
            f"--data-dir={new.data}",
            f"--initial-cluster={cluster}",
            "--initial-cluster-state=existing",
            f"--initial-advertise-peer-urls=http://{peer_address(new)}",
            f"--listen-peer-urls=http://{peer_address(new)}",
            f"--listen-client-urls=http://{new.endpoint()}",
            f"--advertise-client-urls=http://{new.endpoint()}",
            "--election-timeout=300",
            "--heartbeat-interval=50",
        ]
        new.start()
        wait_for_members([*nodes, new])
        self.assertEqual(members(new)[3]["member_id"], rows[3]["member_id"])
        new.kill()
        new.start()  # with the same settings, like a service manager
        e2e.wait_until_writable(new)


if __name__ == "__main__":
    e2e.main()
