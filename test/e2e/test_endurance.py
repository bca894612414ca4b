"""Runs a cluster for hours with a constant amount of data, while clients, members, backups and an upgrade come and go. Memory,
open files, threads and disk usage must stop growing, the members' contents must agree, and no acknowledged write may be missing.

CORACLE_TEST_HOURS      duration in hours (3)
CORACLE_TEST_SEED       repeats the choices of a run, but not their timing; each run prints its seed

After each cycle, a line goes to stdout and to build/endurance.txt. The line contains the remaining minutes and the resources of
the members: memory, data (the part for keys and their history) and disk in MiB.

A restart frees leaked memory. So the first member never restarts after its upgrade. The others show what grows on the disk and in
the state.
"""

# suite: nightly, optimized

import collections
import json
import os
import pathlib
import random
import signal
import statistics
import subprocess
import threading
import time

from support import cluster as e2e
from support.command_line import CommandLine
from support.members import Machines, wait_for_members
from support.memory_limits import MIB
from support.stress import Clients, Replacer
from support.upgrades import NEXT_RELEASE

SECONDS = 20 if e2e.QUICK else float(os.environ.get("CORACLE_TEST_HOURS", 3)) * 3600
UPGRADE_SHARE = 0.2  # share of the time; until then, other members sometimes go back to the older release
TABLE = os.devnull if e2e.QUICK else e2e.REPOSITORY / "build" / "endurance.txt"
PASSWORD = "secret"
ROOT_USER = f"root:{PASSWORD}"

SETTINGS = {
    "api-timeout": 1500,
    "api-fwd-timeout": 1000,
    "strict-reconfig-check": "false",  # new members count at once, and not only after they have been connected for 5 s
    # Small limits, so that everything happens many times.
    "snapshot-log-bytes": "2MiB",
    "log-tail-bytes": "1MiB",
    "log-cache-bytes": "256KiB",
    "log-segment-bytes": "4MiB",
    "scrub-interval": 60000,
}

BURST = ["--grpc", "--connections=200", "--target=all", "--keys=10000", "--value-size=200", "--keep", "--verify", "--timeout=30000"]
BURST_KINDS = ("put", "txn", "lease", "watch", "mixed")
SLOW_READERS = 4
LAST_CHUNK = b"\r\n0\r\n\r\n"
LEASES = 50
LEASE_SECONDS = 2  # longer than a request can stay in flight after its client has disconnected
CYCLES_KEPT = 5  # the keys of a cycle must stay unchanged for this number of cycles
RESTORE_EVERY = 1 if e2e.QUICK else 5

# The growth allowed for each resource, in addition to 10%. The cycles after the upgrade are split into two halves, whose medians are compared. Load and data
# are the same in each cycle, so only a leak can grow by more. The speed of the host doesn't matter, because cycles are compared and not minutes. The headroom
# covers usage that is bounded, but varies below its bound. Memory: the log's tail, the history of one cycle, and what malloc retains. Disk: one snapshot more
# or less, and a partly filled segment. Threads: those for password hashing and DNS start on first use. A quick run finishes before each kind of burst has run
# once, so its heap still grows.
HEADROOM = {"memory": 16 if e2e.QUICK else 4, "data": 1, "files": 4, "threads": 6, "disk": 8}


def bytes_in(directory):
    """Returns the disk space that is allocated for the files in a directory."""
    total = 0
    for path in pathlib.Path(directory).rglob("*"):
        try:
            total += path.stat().st_blocks * 512
        except FileNotFoundError:
            pass  # removed meanwhile
    return total


def resource_usage(node):
    process = f"/proc/{node.process.pid}"
    metrics = node.metrics()
    return {
        "memory": node.resident_bytes() / MIB,
        "data": metrics["etcd_mvcc_db_total_size_in_bytes"] / MIB,
        "files": len(os.listdir(f"{process}/fd")),
        "threads": len(os.listdir(f"{process}/task")),
        # The node would take a directory listing for the start of a copy, and keep its old files.
        "disk": (metrics["coracle_log_bytes"] + metrics["coracle_snapshot_bytes"]) / MIB,
    }


class Watcher(threading.Thread):
    """Runs `coracle watch`, which must not miss or repeat a change while members come and go."""

    def __init__(self, prefix, revision):
        super().__init__(daemon=True)
        command = [e2e.BINARY, "watch", prefix, "--prefix", "--json", f"--rev={revision}"]
        self.process = subprocess.Popen(command, env=os.environ, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        e2e.kill_at_exit(self.process)
        self.seen = []
        self.start()

    def run(self):
        for line in self.process.stdout:
            event = json.loads(line)
            self.seen.append((event["revision"], event["k"]))

    def check(self, writes):
        """The watcher must have seen all these writes, each once and in order."""

        def has_seen_last_write():
            assert self.process.poll() is None, f"`coracle watch` exited with code {self.process.returncode}"
            return self.seen and self.seen[-1][0] >= max(writes)[0]

        e2e.wait_until(has_seen_last_write, "the watcher sees the last write")
        seen, self.seen = self.seen, []
        revisions = [revision for revision, _ in seen]
        assert revisions == sorted(revisions), "changes came out of order"
        assert len(set(seen)) == len(seen), f"changes came twice: {[one for one, count in collections.Counter(seen).items() if count > 1]}"
        assert writes <= set(seen), f"the watcher missed {sorted(writes - set(seen))}"

    def end(self):
        self.process.send_signal(signal.SIGINT)
        self.process.wait()
        self.join()
        self.process.stdout.close()


class SlowReader(threading.Thread):
    """Watches all keys, but reads so slowly that the node keeps closing the watch for lagging. Reconnects each time."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node = node
        self.stopping = False
        self.streams = 0
        self.start()

    def run(self):
        while not self.stopping:
            with self.node.client() as client:
                self.streams += client.request("GET", "/v1/watch?prefix=").status == 200
                try:
                    self.read(client.socket)
                except OSError:
                    pass  # the node closed the connection because it read too little

    def read(self, stream):
        more, end = b" ", b""
        while more and end != LAST_CHUNK and not self.stopping:
            time.sleep(0.1)
            more = stream.recv(2000)
            end = (end + more)[-len(LAST_CHUNK) :]


class FaultlessReplacer(Replacer):
    """Replaces members without any other faults."""

    def disturb(self):
        pass


class EnduranceTest(CommandLine):
    def setUp(self):
        self.seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(2**32)))
        self.rng = random.Random(self.seed)
        self.rows = []
        self.kept = collections.deque()  # (prefix, contents) of the latest cycles
        self.last_revision = 0
        self.finished = False  # set after the upgrade, when there are users
        print(f"seed {self.seed}, {SECONDS / 3600:.2f} hours")

        self.machines = Machines(self, 4, SETTINGS, secret=True)
        self.environment = {}
        # All commands may use any machine. Each command logs in, which has no effect as long as there are no users.
        os.environ["ETCDCTL_ENDPOINTS"] = ",".join(node.endpoint() for node in self.machines.nodes)
        os.environ["ETCDCTL_USER"] = ROOT_USER
        for node in self.machines.nodes:
            node.user = ROOT_USER
        copy_ports = e2e.free_ports(2)
        self.copy = e2e.Node("copy", self.directory() / "copy", *(("127.0.0.1", port) for port in copy_ports), binary=e2e.BINARY_NEXT)
        self.copy.flags = [f"--api-port={copy_ports[0]}", f"--rpc-port={copy_ports[1]}"]
        self.copy.user = ROOT_USER
        self.addCleanup(self.copy.end)

    def retry(self, *command, done=None, stdin=None):
        """Retries a command until a node responds in time. If an attempt timed out but took effect, the next one fails with the text `done`."""

        def responded():
            result = e2e.coracle(*command, stdin=stdin)
            assert result.returncode in (0, 4) or (done is not None and done in result.stderr), result
            return result if result.returncode != 4 else None

        return e2e.wait_until(responded, f"coracle {command}").stdout

    # ---- workload and faults ----

    def begin_with_an_upgrade(self):
        for node in self.machines.nodes[3:]:
            node.binary = e2e.BINARY_NEXT
        initial_members = self.machines.bootstrap(3)
        self.replacer = FaultlessReplacer(self.machines, initial_members, self.rng)
        self.long_lived = initial_members[0]
        with Clients(self.machines, self.seed) as clients:
            for node in initial_members:
                clients.wait_for_more(100)
                self.restart(node, e2e.BINARY_NEXT)
            clients.wait_for_more(100)
        clients.check_history(initial_members)

    def restart(self, node, program):
        self.assertEqual(node.stop(), 0)
        node.binary = program
        node.start()
        e2e.wait_until_writable(node)

    def endpoints(self):
        return ",".join(node.endpoint() for node in self.replacer.there)

    def revision(self):
        return e2e.wait_until(self.long_lived.cluster, "the member responds")["revision"]

    def others(self):
        return [node for node in self.replacer.there if node is not self.long_lived]

    def finish_upgrade(self):
        """From now on, every client must log in."""
        e2e.wait_until(lambda: e2e.coracle("upgrade", "finish", binary=e2e.BINARY_NEXT).returncode == 0, "the upgrade is finished")
        for node in self.replacer.there:
            e2e.wait_until(lambda: (status := node.cluster()) and status["cluster_release"] == NEXT_RELEASE, f"{node.name} has the new release")
        self.retry("user", "add", "root", "--new-user-password-file=-", stdin=PASSWORD, done="already exists")
        self.retry("auth", "enable")
        self.finished = True

    def cycle(self, number):
        """Runs one cycle. Returns the prefix of its keys, and the revision and key of each acknowledged write."""
        prefix = f"cycle-{number}-"
        with Clients(self.machines, self.rng.randrange(2**32), prefix) as clients:
            clients.wait_for_more()
            leader = self.rng.choice(self.replacer.there).name
            e2e.wait_until(lambda: e2e.coracle("move-leader", leader).returncode == 0, f"{leader} leads")
            one, other = self.rng.sample(self.others(), 2)
            if not self.finished:
                self.restart(one, e2e.BINARY)
                clients.wait_for_more(100)
            self.restart(one, e2e.BINARY_NEXT)
            clients.wait_for_more(100)
            other.kill()
            clients.wait_for_more(100)
            other.start()
            e2e.wait_until_writable(other)
            self.replace_one()
            clients.wait_for_more(100)
            self.run_client_burst(number)
        self.put_leased_keys(number)
        clients.check_history(self.replacer.there)
        operations = (operation for worker in clients.workers for operation in worker.operations)
        return prefix, {(one.revision, one.key) for one in operations if one.revision > 0 and one.existed is not False}

    def replace_one(self):
        replacer = self.replacer
        methods = [replacer.by_command]  # if there are users, an operator has to add new members
        if not self.finished:
            methods += [replacer.by_name, replacer.in_place, replacer.by_adding_first, replacer.by_removing_first]
        replacer.replace(self.rng.choice(self.others()), self.rng.choice(methods))

    def run_client_burst(self, number):
        """Runs hundreds of clients at once, for some seconds. The clients overwrite the same keys each time, and check all of
        them."""
        kind = BURST_KINDS[number % len(BURST_KINDS)]
        self.run_ok("bench", "--quiet", f"--op={kind}", "--count=1000", "--rate=300", *BURST, f"--endpoints={self.endpoints()}")

    def put_leased_keys(self, number):
        for i in range(LEASES):
            node = self.rng.choice(self.replacer.there)
            e2e.wait_until(lambda: node.request("PUT", f"/v1/data/leased-{i}?ttl={LEASE_SECONDS}", b"%d" % number).status == 200, "a key with a lease")

    # ---- consistency checks ----

    def contents(self, prefix, node):
        return self.retry("get", prefix, "--prefix", f"--endpoints={node.endpoint()}")

    def check_contents(self, prefix, writes):
        """No write may be lost, now or later, and all members must have the same data."""
        self.assertGreater(min(writes)[0], self.last_revision, "revisions went back")
        self.last_revision = max(writes)[0]
        self.watcher.check(writes)
        e2e.wait_until(lambda: self.contents("leased-", self.long_lived) == "", "the leases expire")
        for kept, contents in self.kept:
            self.assertEqual(self.contents(kept, self.rng.choice(self.replacer.there)), contents, f"what {kept} left")
        self.kept.append((prefix, self.contents(prefix, self.long_lived)))
        if len(self.kept) > CYCLES_KEPT:
            self.retry("del", self.kept.popleft()[0], "--prefix")
        self.retry("hashkv", f"--endpoints={self.endpoints()}")

    def check_backup(self, number):
        source = self.rng.choice(self.replacer.there)
        backup = self.copy.directory / "backup"
        restorable = number % 2 == 0
        self.retry("backup", backup, *([] if restorable else ["--format=etcd"]), f"--endpoints={source.endpoint()}")
        if restorable:
            self.run_ok("backup", backup, "--check")
        if number % RESTORE_EVERY == 0:
            self.run_ok("restore", backup, *([] if restorable else ["--keep-revisions"]), *self.copy.command()[2:])
            self.copy.start()
            e2e.wait_until(lambda: (status := self.copy.cluster()) and status["leader"], "the copy serves")
            if restorable:
                self.assertEqual(self.contents("", self.copy), self.contents("", source))
            else:
                self.retry("compare", self.copy.endpoint(), f"--endpoints={source.endpoint()}")
            self.assertEqual(self.copy.stop(), 0)
            self.copy.wipe()
        backup.unlink()

    # ---- resource usage ----

    def record_usage(self, number, began, table):
        long_lived = resource_usage(self.long_lived)
        others = [resource_usage(node) for node in self.others()]
        row = {"lasting": long_lived, "others": {name: statistics.mean(one[name] for one in others) for name in HEADROOM}}
        passed = time.monotonic() - began
        if self.finished:
            self.rows.append(row)
        numbers = (" " + "".join(f"{one[name]:9.1f}" for name in HEADROOM) for one in row.values())
        self.print_row(table, f"{number:6}{passed / 60:7.0f}{max(0, SECONDS - passed) / 60:7.0f}" + "".join(numbers))

    def print_row(self, table, line):
        print(line, flush=True)
        print(line, file=table, flush=True)

    def check_usage(self):
        half = len(self.rows) // 2
        self.assertGreater(half, 0, "too few cycles")
        grown = []
        for who in self.rows[0]:
            for name, headroom in HEADROOM.items():
                first, second = (statistics.median(row[who][name] for row in rows) for rows in (self.rows[:half], self.rows[half:]))
                print(f"{who}: {name} {first:.1f}, then {second:.1f}")
                if second > first * 1.1 + headroom and not (name == "memory" and e2e.SANITIZED):
                    grown.append(f"{who}: {name} grew from {first:.1f} to {second:.1f}")
        self.assertEqual(grown, [])

    def test_resource_usage_levels_off(self):
        self.begin_with_an_upgrade()
        self.run_ok("bench", "--quiet", "--op=fill", *BURST, f"--endpoints={self.endpoints()}")
        self.watcher = Watcher("cycle-", self.revision() + 1)
        self.addCleanup(self.watcher.end)
        readers = [SlowReader(self.long_lived) for _ in range(SLOW_READERS)]
        began = time.monotonic()
        number = compacted = 0
        with open(TABLE, "w") as table:
            self.print_row(table, f"{'member that lasts':>67}{'the others':>46}")
            self.print_row(table, " cycle minute   left" + 2 * (" " + "".join(f"{name:>9}" for name in HEADROOM)))
            while time.monotonic() < began + SECONDS or len(self.rows) < 2:
                if not self.finished and time.monotonic() > began + UPGRADE_SHARE * SECONDS:
                    self.finish_upgrade()
                number += 1
                revision = self.revision()
                self.check_contents(*self.cycle(number))
                self.check_backup(number)
                if compacted > 0:
                    self.retry("compact", compacted, "--physical", done="compacted")
                compacted = revision
                self.record_usage(number, began, table)
        for reader in readers:
            reader.stopping = True
        for reader in readers:
            reader.join(e2e.WAIT_S)
        print(f"{number} cycles, {dict(self.replacer.done)}, slow readers had {sum(reader.streams for reader in readers)} streams")
        wait_for_members(self.replacer.there)
        self.check_usage()
        counted = resource_usage(self.long_lived)["disk"]
        self.assertEqual(self.long_lived.stop(), 0)
        spare = 3 * HEADROOM["disk"]  # segments that aren't used yet, and the ballast
        self.assertLess(bytes_in(self.long_lived.data_dir) / MIB, counted + spare, "obsolete files are left")


if __name__ == "__main__":
    e2e.main()
