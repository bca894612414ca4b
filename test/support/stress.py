"""Replaces machines under faults, while clients record what they see."""

import collections
import itertools
import random
import re
import time

from support import cluster as e2e
from support import history
from support.members import FAST, member_command, peer_address, stop_once_it_says, wait_for_members
from support.workload import VALUE_BYTES, Keys, Worker, read_everything

CLIENTS = 8

STRESS_SETTINGS = {
    **FAST,
    "api-timeout": 900,
    "api-fwd-timeout": 700,
    # Small limits, so that new members get snapshots as well as log.
    "snapshot-log-bytes": "256KiB",
    "log-tail-bytes": "256KiB",
    "log-cache-bytes": "64KiB",
}


class Clients:
    """Clients that write and read through all machines, with or without a member, and record the responses."""

    def __init__(self, machines, seed, prefix="key-", value_bytes=VALUE_BYTES):
        self.keys = Keys(prefix)
        self.seed = seed
        rng = random.Random(seed)
        self.workers = [Worker(i, machines.nodes, self.keys, rng.random(), value_bytes) for i in range(CLIENTS)]

    def __enter__(self):
        for worker in self.workers:
            worker.start()
        return self

    def __exit__(self, *_):
        for worker in self.workers:
            worker.stopping = True
        for worker in self.workers:
            worker.join(e2e.WAIT_S)

    def succeeded(self):
        for worker in self.workers:
            if worker.error is not None:
                raise AssertionError(f"{worker.name} failed") from worker.error
        return sum(worker.succeeded for worker in self.workers)

    def wait_for_more(self, count=20):
        """Waits until `count` more requests have succeeded."""
        before = self.succeeded()
        e2e.wait_until(lambda: self.succeeded() >= before + count, "clients are served")

    def check_history(self, nodes):
        """Checks that the history is linearizable, including a final read of all keys through each of these nodes. Call it after the clients have stopped."""
        self.succeeded()
        operations = [operation for worker in self.workers for operation in worker.operations]
        operations += read_everything(nodes, self.keys)
        e2e.wait_until_equal(nodes)
        failures = sum((worker.failures for worker in self.workers), collections.Counter())
        print(f"{len(operations)} operations, failures {dict(failures)}")
        found = history.problems(operations)
        assert not found, f"{len(found)} problems, seed {self.seed}\n" + "\n".join(found[:5])


class Replacer:
    """Replaces one machine after the other, while members are killed and partitioned."""

    def __init__(self, machines, there, rng):
        self.machines = machines
        self.there = there  # machines that have a member
        self.rng = rng
        self.numbers = itertools.count(len(there) + 1)
        self.done = collections.Counter()

    def fresh_name(self):
        return f"node-{next(self.numbers)}"

    def spare(self):
        """Returns a free machine with an empty disk."""
        node = self.rng.choice([node for node in self.machines.nodes if node not in self.there])
        self.wait_for_end(node)
        if node.data.exists():
            node.wipe()
        return node

    def wait_for_end(self, node):
        """If a node was removed while it ran, it must notice this."""
        if node.running():
            stop_once_it_says(node, "removed")

    def command(self, *arguments, nodes, done=None):
        """Retries a command until it succeeds. If an attempt timed out but took effect, the next one fails with the text `done`. Returns the command's
        stdout."""

        def taken():
            nonlocal printed
            self.start_all(nodes)
            result = member_command(*arguments, "--timeout=2000", nodes=nodes)
            printed = result.stdout
            return result.returncode == 0 or (done is not None and done in result.stderr)

        printed = ""
        e2e.wait_until(taken, f"member {arguments}")
        return printed

    def start_all(self, nodes):
        for node in nodes:
            node.assert_alive()
            if not node.running():
                node.start()

    # ---- faults during the changes ----

    def disturb(self):
        """Sometimes kills a member, which is restarted soon, or partitions one."""
        kind = self.rng.choice(("nothing", "kill", "kill", "kill all", "unplug", "cut"))
        a, b = (self.machines.nodes.index(node) for node in self.rng.sample(self.there, 2))
        self.heal()
        if kind == "kill":
            self.kill(self.rng.choice(self.there))
        elif kind == "kill all" and self.rng.random() < 0.3:
            for node in self.there:
                self.kill(node)
        elif kind == "unplug" and self.machines.network is not None:
            self.machines.network.unplug(a)
        elif kind == "cut" and self.machines.network is not None:
            self.machines.network.cut(a, b)
        else:
            return
        self.done[kind] += 1
        time.sleep(self.rng.random() * 0.2)

    def kill(self, node):
        if node.running():
            node.kill()

    def heal(self):
        if self.machines.network is not None:
            self.machines.network.heal()

    # ---- ways to replace a machine ----

    def by_command(self, old, new):
        """Uses `member replace`, then starts a new node at the given address. Its name doesn't matter."""
        if self.rng.random() < 0.5:
            self.kill(old)  # it never comes back
        rest = [node for node in self.there if node is not old]
        printed = self.command("replace", old.name, f"--with={peer_address(new)}", "--detach", nodes=rest)
        self.disturb_rest(old)
        token = re.findall(r"--join-token=\S+", printed)
        self.machines.join(new, self.rng.choice((old.name, self.fresh_name())), rest, *token)

    def by_name(self, old, new):
        """The machine is dead, and a new node starts with its name."""
        self.kill(old)
        self.disturb_rest(old)
        self.machines.join(new, old.name, [node for node in self.there if node is not old])

    def in_place(self, old, _):
        """Restarts the same machine with an empty disk."""
        self.kill(old)
        old.wipe()
        self.disturb_rest(old)
        self.machines.join(old, old.name, [node for node in self.there if node is not old])
        return old

    def by_adding_first(self, old, new):
        self.machines.join(new, self.fresh_name(), self.there)
        self.disturb_rest(old)
        self.finish([*self.there, new])
        self.command("remove", old.name, nodes=[*self.there, new], done="member_not_found")

    def by_removing_first(self, old, new):
        self.kill(old)
        rest = [node for node in self.there if node is not old]
        self.command("remove", old.name, nodes=rest, done="member_not_found")
        self.disturb_rest(old)
        self.machines.join(new, self.rng.choice((old.name, self.fresh_name())), rest)

    def disturb_rest(self, old):
        there = self.there
        self.there = [node for node in there if node is not old]
        self.disturb()
        self.there = there

    def finish(self, nodes):
        self.heal()
        self.start_all(nodes)
        wait_for_members(nodes)

    def replace_one(self):
        how = self.rng.choice((self.by_command, self.by_name, self.in_place, self.by_adding_first, self.by_removing_first))
        self.replace(self.rng.choice(self.there), how)

    def replace(self, old, how):
        new = self.spare()
        self.done[how.__name__] += 1
        new = how(old, new) or new
        self.there = [new if node is old else node for node in self.there]
        self.disturb()
        self.finish(self.there)

    def grow(self):
        new = self.spare()
        self.machines.join(new, self.fresh_name(), self.there)
        self.there.append(new)
        self.finish(self.there)
