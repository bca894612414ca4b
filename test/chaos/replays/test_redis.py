"""Replays what Jepsen found in Redis-Raft 1b3fbf6. README.md has the story of each test.

CORACLE_TEST_SEED repeats the order of the mixed faults, but not their timing; each run prints its seed.
"""

# suite: nightly

import concurrent.futures
import itertools
import os
import random

from replay import (
    HASTY,
    PATIENT,
    Replay,
    call,
    configure,
    drop_log,
    e2e,
    encoded,
    fill,
    get,
    kill,
    lose_power,
    put,
    send,
    status,
)  # fmt: skip
from support.members import Machines, stop_once_it_says, wait_for_members
from support.stress import Clients

LARGE_VALUES = (0, 2000, 20000)  # so that snapshots come often


def leader_and_term(nodes):
    """Waits for a node that leads. Returns it, and the term in which it does."""

    def leading():
        return next(((node, view["term"]) for node in nodes if (view := status(node))["role"] == "leader"), None)

    return e2e.wait_until(leading, "a leader")


class Redis(Replay):
    def test_forwarded_write_happens_once(self):
        nodes = self.begin(3, PATIENT)
        revision = put(nodes[0], "before", "x")
        for count, node in enumerate(nodes * 3, start=1):
            self.assertEqual(put(node, "key", "x"), revision + count)
        for node in nodes:
            response = call(node, "kv/range", key=encoded("key"))
            self.assertEqual((response["kvs"][0]["version"], int(response["header"]["revision"])), ("9", revision + 9))

    def test_failover(self):
        nodes = self.begin(3)
        written = {}
        for number in range(3):
            leader, term = leader_and_term(nodes)
            written |= fill(leader, f"leader {number}", 5)
            leader.kill()
            others = [node for node in nodes if node is not leader]
            self.assert_hold(others, written)
            self.assertGreater(status(others[0])["term"], term)
            leader.start()
            self.members.wait_until_writable()

    def test_leader_alone_removes_the_others(self):
        old, *others = nodes = self.begin_with_unsuspecting_leader(5, {**HASTY, "strict-reconfig-check": "false"}, cables=True)
        written = fill(old, "before", 5)
        self.cut_off_leader()
        index = status(old)["last_index"]
        for node in others:
            self.assertNotEqual(old.request("DELETE", f"/v1/cluster/members/{node.name}?force=true").status, 200, "it has removed one")
        self.assertGreater(status(old)["last_index"], index)  # it has tried
        self.assert_serve_nothing([old])
        written |= fill(others[0], "meanwhile", 5)
        self.heal()
        self.assert_hold(nodes, written)
        wait_for_members(nodes)

    def test_reads_after_a_restart(self):
        """A read must reach the new leader before that has committed an entry, which doesn't happen in each round."""
        nodes = self.begin(3)
        for value in "123456":
            put(nodes[0], "key", value)
            kill(nodes)
            nodes[0].start()
            if value == "1":
                self.assert_serve_nothing(nodes[:1])
            self.start(nodes[1:])
            with concurrent.futures.ThreadPoolExecutor() as pool:
                reads = [pool.submit(get, node, "key") for node in nodes]  # each returns its node's first response
            self.assertEqual([read.result() for read in reads], [value] * 3, "a stale read")

    def test_no_fault_at_all(self):
        nodes = self.begin(5, {**PATIENT, "election-timeout": 10000, "rpc-timeout": 60000, "snapshot-log-bytes": "256KiB"})
        term = status(nodes[0])["term"]

        def write(node):
            with node.client() as client:
                return {client.put(f"{node.name}/{i % 5}", e2e.incompressible(10_000)).status for i in range(60)}

        with concurrent.futures.ThreadPoolExecutor() as pool:
            self.assertEqual(list(pool.map(write, nodes)), [{200}] * 5)
        for node in nodes:
            e2e.wait_until(lambda: node.metrics()["coracle_snapshots_made_total"] > 0, f"{node.name} has created a snapshot")
        self.assertEqual({one["term"] for one in self.members.wait_until_equal()}, {term})

    def test_errors_tell_the_truth(self):
        leader, *followers = self.begin_with_fixed_leader()
        kill(followers)
        index = status(leader)["last_index"]
        with leader.client() as client:
            self.assert_json_error(client.put("unknown", "x"), 504, "timeout")
        # With the write in its log, it will win the next election.
        e2e.wait_until(lambda: leader.metrics()["coracle_raft_durable_index"] > index, "the write is durable")
        leader.kill()
        for node in self.nodes:
            configure(node, HASTY)
        leader.start()
        status(leader)
        with leader.client() as client:
            self.assert_json_error(client.put("rejected", "x"), 503, "no_leader")
            transaction = {"then": [{"op": "put", "k": "rejected too", "v": "x"}]}
            self.assert_json_error(client.request("POST", "/v1/txn", transaction), 503, "no_leader")
            connection = client.socket
            followers[0].start()
            e2e.wait_until(lambda: client.put("later", "x").status == 200, "a write")
            self.assertIs(client.socket, connection)
        self.assertEqual([get(leader, key) for key in ("unknown", "rejected", "rejected%20too")], ["x", None, None])

    def test_late_responses(self):
        """The leader responds to forwarded requests after they have timed out, when their connections are already waiting for the
        next responses."""
        leader, follower, _ = self.begin_with_fixed_leader({**HASTY, "api-timeout": 2000, "api-fwd-timeout": 2000})
        clients = [self.enterContext(follower.client()) for _ in range(8)]

        def ask(client, token):
            response = client.request("POST", "/v1/txn", {"then": [{"op": "put", "k": token, "v": token}, {"op": "get", "k": token}]})
            if response.status == 200:
                self.assertEqual(response.json()["results"][1]["v"], token)
            return response.status

        def retry_until_success(client, token):
            e2e.wait_until(lambda: ask(client, token) == 200, "a response")

        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            leader.pause()
            self.assertEqual(set(pool.map(ask, clients, (f"early-{i}" for i in itertools.count()))), {504})
            pending = follower.metrics()["etcd_server_proposals_pending"]
            later = pool.map(retry_until_success, clients, (f"later-{i}" for i in itertools.count()))
            e2e.wait_until(lambda: follower.metrics()["etcd_server_proposals_pending"] > pending, "the next requests wait")
            leader.resume()
            list(later)
        self.assertEqual([get(follower, f"early-{i}") for i in range(8)], [f"early-{i}" for i in range(8)])  # they were late

    def lose_power_during(self, node, begin, begun, ended):
        """Calls begin(), and cuts the power after each successive sync that follows the line `begun` in the node's log, until the
        line `ended` appears before the cut. Yields after each restart."""
        hits = 0
        for syncs in itertools.count():
            node.disk.command("slow", 40)
            known = len(node.log())
            begin()
            e2e.wait_until(lambda: begun in node.log()[known:], begun, interval=0.005)
            goal = node.disk.stats()["syncs"] + (syncs if hits else 0)
            e2e.wait_until(lambda: node.disk.stats()["syncs"] >= goal or ended in node.log()[known:], "a sync", interval=0.005)
            lose_power([node])
            too_late = ended in node.log()[known:]
            node.disk.command("slow", 0)
            node.start()
            yield
            if too_late and hits:
                return
            hits += not too_late
            self.assertLess(syncs, 50, "the power never failed in time")

    def test_crash_while_making_a_snapshot(self):
        (node,) = self.begin(1, PATIENT, disks=True)
        written, revision = {}, status(node)["revision"]

        def begin():
            written.update(fill(node, f"round {len(written)}", 1))
            self.enterContext(send(node, "POST /v1/snapshot"))

        for _ in self.lose_power_during(node, begin, "creating snapshot", "created a snapshot"):
            self.assert_hold([node], written)
        self.assertEqual(status(node)["revision"], revision + len(written))  # no entry was skipped, or applied twice

    def test_crash_while_installing_a_snapshot(self):
        one, other, behind = nodes = self.begin(3, PATIENT, disks=True)
        written = {}

        def begin():
            behind.kill()
            written.update(fill(one, f"round {len(written)}", 1))
            drop_log([one, other], status(one)["last_index"])
            behind.start()

        for _ in self.lose_power_during(behind, begin, "receiving snapshot from the leader", "installed a snapshot"):
            self.assert_hold(nodes, written)

    def test_mixed_faults(self):
        seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(2**32)))
        print("seed", seed)
        rng = random.Random(seed)
        machines = self.members = Machines(self, 5, {**HASTY, "strict-reconfig-check": "false"}, self.cables(5), secret=True)
        nodes = self.nodes = machines.bootstrap(5)

        def served(some):
            e2e.wait_until_writable(rng.choice(some))
            clients.wait_for_more()

        def remove(node, through):
            def removed():
                return through.request("DELETE", f"/v1/cluster/members/{node.name}?force=true").status in (200, 404)

            e2e.wait_until(removed, f"{node.name} is removed")

        with Clients(machines, seed, value_bytes=LARGE_VALUES) as clients:
            for number in range(2 if e2e.QUICK else 30):
                served(nodes)
                drop_log(nodes, 1)  # a new member will need a snapshot
                # The leader is partitioned together with a member that the others remove meanwhile.
                leader, term = leader_and_term(nodes)
                leaving, *majority = rng.sample([node for node in nodes if node is not leader], 4)
                self.cut_off([leader, leaving])
                served(majority)
                self.assertGreater(max(status(node)["term"] for node in majority), term)
                remove(leaving, majority[0])
                # All nodes crash, and restart while the network is still partitioned.
                kill(nodes)
                self.start(nodes)
                served(majority)
                paused = rng.choice(majority)
                paused.pause()
                self.heal()
                served([node for node in (leader, *majority) if node is not paused])
                stop_once_it_says(leaving, "removed")
                # The host returns with an empty disk, and another member crashes while it joins.
                leaving.wipe()
                machines.join(leaving, f"node-{6 + number}", majority)
                paused.resume()
                victim = rng.choice((leader, *majority))
                victim.kill()
                victim.start()
                wait_for_members(nodes)
        clients.check_history(nodes)
        self.assertTrue(any("installed a snapshot from the leader" in node.log() for node in nodes))


if __name__ == "__main__":
    e2e.main()
