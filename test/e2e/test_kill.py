"""Tests the main guarantee: nodes are killed, paused and disconnected for fifty rounds, and no acknowledged write may be lost.

Clients put, get and delete through all nodes the whole time. In a third of the rounds, all three nodes are killed at once.
Sometimes a node loses its disk. At the end, there must be one explanation for everything that clients saw (history.py), each node
must return this state, and all three must have the same apply hash. As root, each node has its own network, whose cables are cut.
Otherwise, nodes are only killed and paused.

CORACLE_TEST_SEED repeats the order of faults, but not their timing; each run prints its seed. CORACLE_TEST_ROUNDS makes the test
longer. ./dev chaos does the same with disks that lose unsynced data.
"""

# suite: quick

import collections
import itertools
import json
import math
import os
import random
import time
import unittest

from support import cluster as e2e
from support import history
from support.history import ABSENT, DELETE, GET, PUT, Operation, random_history
from support.workload import Keys, Worker, read_everything

ROUNDS = int(os.environ.get("CORACLE_TEST_ROUNDS", 20 if e2e.QUICK else 50))
CLIENTS = 16
ROUND_S = 0.8

SETTINGS = {
    "election-timeout": 300,
    "heartbeat": 50,
    "rpc-timeout": 500,
    "api-timeout": 900,
    "api-fwd-timeout": 700,
    # Small limits, so that snapshots are created and installed, and segments roll over, during the faults.
    "snapshot-log-bytes": "256KiB",
    "log-tail-bytes": "256KiB",
    "log-cache-bytes": "64KiB",
}


class Nemesis:
    """Injects faults into the nodes, round by round."""

    def __init__(self, cluster, network, workers, rng):
        self.cluster = cluster
        self.network = network
        self.workers = workers
        self.rng = rng
        self.done = collections.Counter()

    def succeeded(self):
        for worker in self.workers:
            if worker.error is not None:
                raise AssertionError(f"{worker.name} failed") from worker.error
        return sum(worker.succeeded for worker in self.workers)

    def start_all(self):
        down = [node for node in self.cluster.nodes if not node.running()]
        self.rng.shuffle(down)
        for node in down:
            node.start()
            time.sleep(self.rng.choice((0, 0, 0.05, 0.2)))

    def kill_all(self):
        for node in self.cluster.nodes:
            if node.running():
                node.exit_expected = True
                node.process.kill()
        for node in self.cluster.nodes:
            node.wait()
            node.paused = False
        self.done["all killed"] += 1

    def kill_one(self):
        running = [node for node in self.cluster.nodes if node.running()]
        if not running:
            return
        node = self.rng.choice(running)
        if self.rng.random() < 0.5:  # faults of the leader matter most
            node = self.cluster.leader() or node
        node.kill()
        node.paused = False
        self.done["one killed"] += 1

    def partition(self):
        if self.network is None:
            return
        size = len(self.cluster.nodes)
        a, b = self.rng.sample(range(size), 2)
        kind = self.rng.choice(("unplugged", "unplugged", "pair cut", "one way cut", "deaf"))
        if kind == "unplugged":
            self.network.unplug(a)
        elif kind == "pair cut":
            self.network.cut(a, b)
            self.network.cut(b, a)
        elif kind == "one way cut":
            self.network.cut(a, b)
        else:
            for other in range(size):
                if other != a:
                    self.network.cut(other, a)
        self.done[kind] += 1

    def heal(self):
        if self.network is not None:
            self.network.heal()

    def pause(self):
        running = [node for node in self.cluster.nodes if node.running() and not node.paused]
        if running:
            self.rng.choice(running).pause()
            self.done["paused"] += 1

    def resume(self):
        for node in self.cluster.nodes:
            if node.paused:
                node.resume()

    def clear_faults(self):
        """Clears all faults. The cluster must then serve through every node."""
        self.heal()
        self.resume()
        self.start_all()
        self.cluster.wait_until_writable()

    def wipe_one(self):
        """Wipes a node's disk, but only after all nodes have recovered. Otherwise a quorum of disks could be lost."""
        for node in self.cluster.nodes:
            e2e.wait_until(lambda: (status := node.cluster()) and not status["recovering"], f"{node.name} has recovered")
        node = self.rng.choice(self.cluster.nodes)
        node.kill()
        node.wipe()
        node.start()
        self.done["wiped"] += 1

    def linger(self):
        """Waits for the length of a round, or until the clients have done enough."""
        before = self.succeeded()
        deadline = time.monotonic() + ROUND_S
        while time.monotonic() < deadline:
            time.sleep(0.02)
            if self.succeeded() - before > 200:
                break

    def round(self, number):
        for node in self.cluster.nodes:
            node.assert_alive()
        if self.rng.random() < 0.5:
            self.heal()
            self.resume()
        if self.rng.random() < 0.45:
            self.rng.choice((self.partition, self.partition, self.pause))()
            time.sleep(self.rng.random() * 0.4)
        if number % 3 == 0:
            self.kill_all()
        else:
            self.kill_one()
        if self.rng.random() < 0.3:
            time.sleep(self.rng.random() * 0.4)  # two nodes or none run for a while
        if number % 3 == 0 or self.rng.random() < 0.8:
            self.start_all()
        self.linger()
        if number % 10 == 9:
            self.clear_faults()
        if number % 20 == 19:
            self.wipe_one()


class KillTest(e2e.TestCase):
    def test_no_acknowledged_write_is_lost(self):
        seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(1 << 32)))
        network = self.network() if e2e.namespaces_work() else None
        print(f"seed {seed}, {ROUNDS} rounds, {'with partitions' if network else 'no network namespaces: no partitions'}")
        rng = random.Random(seed)
        cluster = self.cluster(settings=SETTINGS, network=network).start()
        cluster.wait_until_writable()

        keys = Keys()
        workers = [Worker(i, cluster.nodes, keys, rng.random()) for i in range(CLIENTS)]
        nemesis = Nemesis(cluster, network, workers, rng)
        for worker in workers:
            worker.start()
        try:
            for number in range(ROUNDS):
                nemesis.round(number)
            nemesis.clear_faults()
            before = nemesis.succeeded()
            e2e.wait_until(lambda: nemesis.succeeded() >= before + 200, "clients are served again")
        finally:
            for worker in workers:
                worker.stopping = True
            for worker in workers:
                worker.join(e2e.WAIT_S)
        nemesis.succeeded()

        operations = [operation for worker in workers for operation in worker.operations]
        operations += read_everything(cluster.nodes, keys)
        statuses = cluster.wait_until_equal()
        cluster.assert_alive()
        self.show(workers, nemesis, operations, statuses, cluster)

        found = history.problems(operations)
        if found:
            self.fail(f"{len(found)} problems, seed {seed}\n" + "\n".join(found[:5]) + self.keep(operations))
        self.assertGreater(sum(operation.kind == PUT for operation in operations), ROUNDS * 10)

    def show(self, workers, nemesis, operations, statuses, cluster):
        failures = collections.Counter()
        for worker in workers:
            failures += worker.failures
        unknown = sum(math.isinf(operation.end) for operation in operations)
        print(f"{len(operations)} operations, {unknown} of unknown outcome, failures {dict(failures)}")
        print(f"faults {dict(nemesis.done)}")
        installed = sum("installed a snapshot from the leader" in line for node in cluster.nodes for line in node.log().splitlines())
        made = sum("created a snapshot" in line for node in cluster.nodes for line in node.log().splitlines())
        print(f"{made} snapshots made, {installed} installed; term {statuses[0]['term']}, index {statuses[0]['applied_index']}")

    def keep(self, operations):
        """Writes the history next to the test's log, for the analysis of a failure."""
        path = e2e.REPOSITORY / "build" / f"kill-history-{os.getpid()}.json"
        path.parent.mkdir(exist_ok=True)
        fields = [name for name in Operation.__slots__]
        path.write_text(json.dumps([{name: getattr(operation, name) for name in fields} for operation in operations]))
        return f"\nall operations: {path}"


class CheckerTest(unittest.TestCase):
    """Tests that the linearizability checker accepts valid histories and rejects invalid ones."""

    def check(self, *operations):
        return history.problems([Operation(*operation) for operation in operations])

    def test_accepts_what_one_order_explains(self):
        inf = math.inf
        good = [
            # one after the other
            [(PUT, "k", "a", 0, 1, 1), (GET, "k", "a", 2, 3), (DELETE, "k", None, 4, 5, 2, True), (GET, "k", None, 6, 7)],
            # two writes at once, seen in both orders by readers that overlap them
            [(PUT, "k", "a", 0, 9, 1), (PUT, "k", "b", 0, 9, 2), (GET, "k", "a", 1, 2), (GET, "k", "b", 3, 4)],
            # unknown outcome: it happened late, or not at all
            [(PUT, "k", "a", 0, inf), (GET, "k", None, 1, 2), (GET, "k", "a", 3, 4)],
            [(PUT, "k", "a", 0, inf), (GET, "k", None, 1, 2)],
            # an unknown delete explains why a value is gone, and an unknown put explains why a delete found something
            [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, inf), (GET, "k", "a", 3, 4), (GET, "k", None, 5, 6)],
            [(PUT, "k", "a", 0, inf), (DELETE, "k", None, 2, 3, 2, True), (GET, "k", None, 4, 5)],
            [(DELETE, "k", None, 0, 1, 0, False), (PUT, "k", "a", 2, 3, 1)],
        ]
        for operations in good:
            self.assertEqual(self.check(*operations), [], operations)

    def test_rejects_what_none_explains(self):
        inf = math.inf
        bad = {
            "a lost write": [(PUT, "k", "a", 0, 1, 1), (GET, "k", None, 2, 3)],
            "a lost overwrite": [(PUT, "k", "a", 0, 1, 1), (PUT, "k", "b", 2, 3, 2), (GET, "k", "a", 4, 5)],
            "a stale read": [(PUT, "k", "a", 0, 1, 1), (PUT, "k", "b", 2, inf), (GET, "k", "b", 3, 4), (GET, "k", "a", 5, 6)],
            "a deleted value again": [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, 3, 2, True), (GET, "k", "a", 4, 5)],
            "a value from nowhere": [(PUT, "k", "a", 0, 1, 1), (GET, "k", "z", 2, 3)],
            "another key's value": [(PUT, "k", "a", 0, 1, 1), (PUT, "j", "b", 0, 1, 2), (GET, "k", "b", 2, 3)],
            "a read before its write": [(GET, "k", "a", 0, 1), (PUT, "k", "a", 2, 3, 1)],
            "applied twice": [
                (PUT, "k", "a", 0, inf),
                (GET, "k", "a", 1, 2),
                (PUT, "k", "b", 3, 4, 2),
                (GET, "k", "b", 5, 6),
                (GET, "k", "a", 7, 8),
            ],
            "a delete of nothing": [(DELETE, "k", None, 0, 1, 1, True)],
            "a delete that missed": [(PUT, "k", "a", 0, 1, 1), (DELETE, "k", None, 2, 3, 0, False)],
            "one revision twice": [(PUT, "k", "a", 0, 1, 1), (PUT, "j", "b", 0, 1, 1)],
            "revisions back in time": [(PUT, "k", "a", 0, 1, 2), (PUT, "j", "b", 2, 3, 1)],
        }
        for name, operations in bad.items():
            self.assertNotEqual(self.check(*operations), [], name)

    def test_agrees_with_brute_force(self):
        """Compares small random histories with the plain definition, which tries every order."""
        rng = random.Random(1)
        verdicts = collections.Counter()
        for _ in range(1500):
            operations = random_history(rng)
            expected = explains_by_brute_force(operations)
            self.assertEqual(history._explains(operations), expected, "\n".join(map(str, operations)))
            verdicts[expected] += 1
        self.assertGreater(min(verdicts[True], verdicts[False]), 200, verdicts)


def explains_by_brute_force(operations):
    known = [o for o in operations if not math.isinf(o.end)]
    unknown = [o for o in operations if math.isinf(o.end)]
    return any(
        order_is_good(order)
        for count in range(len(unknown) + 1)
        for some in itertools.combinations(unknown, count)
        for order in itertools.permutations([*known, *some])
    )


def order_is_good(order):
    value, revision = ABSENT, 0
    for i, operation in enumerate(order):
        if any(later.end < operation.begin for later in order[i + 1 :]):
            return False
        if operation.revision:
            if operation.revision < revision:
                return False
            revision = operation.revision
        if operation.kind == GET and operation.value != value:
            return False
        if operation.kind == DELETE and operation.existed is not None and operation.existed != (value is not ABSENT):
            return False
        if operation.kind != GET:
            value = operation.value
    return True


if __name__ == "__main__":
    e2e.main()
