"""Injects faults into real nodes on disks that lose unsynced writes, round by round, from one seed."""

import collections
import json
import pathlib
import shutil
import subprocess
import time

from support import cluster as e2e
from support import lossy

FAULTS = {
    "kill": "kill -9 for one node, for the leader, or for all at once",
    "loss": "killed nodes lose their unsynced data: all of it, or a random part, with torn sectors",
    "pause": "SIGSTOP, SIGCONT",
    "partition": "network partitions: of one node, of one pair, in one direction only, or of all traffic to a node",
    "slow": "syncs take up to 200 ms; some unsynced sectors become durable early; short writes",
    "full": "a disk is full for a while",
    "error": "a write, a sync or a rename fails: the node must exit, name the file, and rejoin",
    "flip": "bits of log, snapshot or raft state of one node flip while it is down, or can't be read when it starts",
    "wipe": "one node's disk is empty",
    "away": "with --witness: a data member is down, another one's disk is lost, and the first one returns",
}
PLAIN_FAULTS = ("kill", "pause", "partition", "wipe")  # those that work on ordinary disks

SETTINGS = {
    "election-timeout": 300,
    "heartbeat": 50,
    "rpc-timeout": 500,
    "api-timeout": 900,
    "api-fwd-timeout": 700,
    # The lowest possible limits, so that segments roll over, snapshots are created, sent and installed, and the log is compacted
    # constantly.
    "snapshot-log-bytes": "256KiB",
    "snapshot-state-percent": 50,
    "log-segment-bytes": "4MiB",
    "log-tail-bytes": "128KiB",
    "log-cache-bytes": "64KiB",
    "history-bytes": "8MiB",  # the default grows with the machine, and would hardly ever be reached
}

ROUND_S = 0.8
# How long a sync takes normally. Writes are unsynced only during a sync, so without this delay a kill would rarely lose any.
SYNC_MS = (1, 3, 8, 20)
AIM_S = 0.3  # limit for waiting until something is unsynced
ERROR_WAIT_S = 3  # timeout for the node to make the failing call; it may never make it
# How many requests a data member misses. The largest count makes the witness fetch a snapshot, as long as the store is small.
MISSED_REQUESTS = (20, 200, 2500)


class Broken(AssertionError):
    """A node did something forbidden, or didn't do something required."""


class PlainDisk:
    """An ordinary directory in the place of a lossy.Disk. It ignores commands."""

    def __init__(self, directory):
        self.mount = self.backing = directory

    def command(self, *words):
        pass

    def stats(self):
        return {}

    def close(self):
        pass


class ChaosCluster(e2e.Cluster):
    """A cluster in which each node has its own disk. The nodes die with this process, even if it is killed. With `witness`, the
    last node is a witness. With `plain`, the disks are ordinary directories."""

    def __init__(self, size, network, seed, binary, mutant=None, witness=False, plain=False):
        super().__init__(size, SETTINGS, network, binary)
        self.plain = plain
        self.witness = self.nodes[-1] if witness else None
        self.data_nodes = [node for node in self.nodes if node is not self.witness]
        try:
            if witness:
                members = json.loads(self.config_file.read_text())
                members[-1]["witness"] = True
                self.config_file.write_text(json.dumps(members))
            for i, node in enumerate(self.nodes):
                node.disk = PlainDisk(node.directory) if plain else lossy.Disk(node.directory, seed + i, trace=True)
                node.data_dir = node.disk.mount / "data"
                node.data = node.data_dir / "member"
                node.prefix = ["setpriv", "--pdeathsig", "KILL", *node.prefix]
                if mutant:
                    node.environment["CORACLE_MUTANT"] = mutant
        except BaseException:
            self.close()
            raise

    def wait_until_writable(self, node=None):
        for one in [node] if node else self.running():
            if one is not self.witness:
                e2e.wait_until_writable(one)

    def close(self):
        if self.closed:
            return
        for node in self.nodes:
            node.end()
        for node in self.nodes:
            if hasattr(node, "disk"):
                node.disk.close()
        super().close()


def is_listening(node):
    try:
        return bool(node.request("GET", "/livez"))
    except e2e.Unavailable:
        return False


def flippable(node):
    """Returns the node's files in which a bit may flip, with their sizes. In the raft state, two flips could corrupt both
    slots."""
    files = {}
    for path in sorted(node.data.rglob("*")):
        if path.is_file() and path.name not in ("lock", "ballast") and path.stat().st_size > 0:
            files[path] = path.stat().st_size
    return files


class Nemesis:
    def __init__(self, cluster, network, rng, faults):
        self.cluster = cluster
        self.network = network
        self.rng = rng
        self.faults = faults
        self.done = collections.Counter()
        self.story = collections.deque(maxlen=200)  # the latest actions, for the report of a failure
        for node in cluster.nodes:
            node.sync_ms = rng.choice(SYNC_MS)
            node.disk.command("slow", node.sync_ms)

    def tell(self, text):
        self.story.append(f"{time.monotonic():.6f} {text}")

    def count(self, what, text=""):
        self.done[what] += 1
        self.tell(f"{what} {text}")

    def may(self, fault, chance=1.0):
        # The number is drawn even if the fault is off, so that other faults change as little as possible.
        return self.rng.random() < chance and fault in self.faults

    # ---- processes ----

    def start_all(self):
        down = [node for node in self.cluster.nodes if not node.running()]
        self.rng.shuffle(down)
        for node in down:
            node.assert_alive()
            node.start()
            self.tell(f"start {node.name}")
            time.sleep(self.rng.choice((0, 0, 0.05, 0.2)))

    def aim(self, node):
        """Waits until the node has unsynced data, which usually means that a sync is in progress."""
        wanted = 0 if self.rng.random() < 0.7 else 1  # number of sectors, or of names
        deadline = time.monotonic() + AIM_S
        while node.running() and not node.paused and time.monotonic() < deadline:
            if node.disk.pending()[wanted] > 0:
                return

    def kill(self, nodes, what):
        """Kills the nodes, with or without a power loss. For a power loss, the process is killed first, so that it can't send
        anything afterwards."""
        loss = self.rng.choice(("all", "random")) if self.may("loss", 0.75) else None
        if loss and self.rng.random() < 0.7:
            self.aim(self.rng.choice(nodes))
        for node in nodes:
            node.assert_alive()
            node.exit_expected = True
            node.process.kill()
        if loss:
            for node in nodes:
                node.disk.command("cut")
        for node in nodes:
            node.wait()
            node.paused = False
        names = " ".join(node.name for node in nodes)
        self.count(what, names)
        self.done["kills"] += len(nodes)
        if loss:
            for node in nodes:
                seed = self.rng.randrange(1 << 32)
                response = node.disk.drop(seed if loss == "random" else None)
                self.tell(f"  {node.name}: {response}")
            self.count(f"{what}, unsynced writes lost" if loss == "all" else f"{what}, a random part of them kept")

    def running(self):
        return [node for node in self.cluster.nodes if node.running()]

    def kill_all(self):
        running = self.running()
        if running:
            self.kill(running, "all killed")

    def kill_one(self):
        running = self.running()
        if not running:
            return
        node, what = self.rng.choice(running), "one killed"
        if self.rng.random() < 0.5:
            leader = self.cluster.leader()
            if leader is not None:
                node, what = leader, "leader killed"
        self.kill([node], what)

    def pause(self):
        running = [node for node in self.running() if not node.paused]
        if running:
            node = self.rng.choice(running)
            node.pause()
            self.count("paused", node.name)

    def resume(self):
        for node in self.cluster.nodes:
            if node.paused:
                self.tell(f"resume {node.name}")
                node.resume()

    # ---- network ----

    def partition(self):
        size = len(self.cluster.nodes)
        if size < 2:
            return
        a, b = self.rng.sample(range(size), 2)
        kind = self.rng.choice(("unplugged", "unplugged", "pair cut", "one way cut", "deaf", "halved"))
        if kind == "unplugged":
            self.network.unplug(a)
        elif kind == "pair cut":
            self.network.cut(a, b)
            self.network.cut(b, a)
        elif kind == "one way cut":
            self.network.cut(a, b)
        elif kind == "deaf":
            for other in range(size):
                if other != a:
                    self.network.cut(other, a)
        else:
            side = set(self.rng.sample(range(size), size // 2))
            for i in side:
                for j in set(range(size)) - side:
                    self.network.cut(i, j)
                    self.network.cut(j, i)
        self.count(kind, f"node-{a + 1} node-{b + 1}")

    # ---- disks ----

    def disk_weather(self):
        """Applies a behavior that a healthy disk may show."""
        node = self.rng.choice(self.cluster.nodes)
        kind = self.rng.choice(("slow syncs", "early write-back", "short writes"))
        if kind == "slow syncs":
            node.disk.command("slow", self.rng.choice((20, 60, 200)))
        elif kind == "early write-back":
            node.disk.command("writeback", self.rng.choice((50, 300)))
        else:
            node.disk.command("fail", "short", self.rng.randint(1, 20))
        self.count(kind, node.name)

    def fill(self):
        """Fills the disk of one node or of all, leaving little or no free space."""
        nodes = self.cluster.nodes if self.rng.random() < 0.3 else [self.rng.choice(self.cluster.nodes)]
        for node in nodes:
            free_bytes = self.rng.choice((0, 100_000, 2_000_000))
            node.disk.command("limit", max(1, node.disk.used_bytes() + free_bytes))
        self.count("disk full" if len(nodes) == 1 else "all disks full", " ".join(node.name for node in nodes))

    def break_disk(self):
        """Makes a call fail. If the node makes this call, it must exit and name the file."""
        running = [node for node in self.running() if not node.paused]
        if not running:
            return
        node = self.rng.choice(running)
        call = self.rng.choice(("sync", "sync", "sync", "write", "syncdir", "name"))
        part = self.rng.choice(("", "/log/", "/snapshot/", "/state"))
        before, log_bytes = node.disk.stats()[f"failed_{call}"], len(node.log())
        node.assert_alive()
        node.exit_expected = True
        node.disk.command("fail", call, 1, *([part] if part else []))
        self.tell(f"{call} of {node.name}{part} shall fail")
        deadline = time.monotonic() + ERROR_WAIT_S
        while node.running() and time.monotonic() < deadline:
            time.sleep(0.01)
        if node.disk.stats()[f"failed_{call}"] == before:
            node.disk.command("fail", call, 0)
            if node.disk.stats()[f"failed_{call}"] == before:
                node.exit_expected = False
                node.assert_alive()
                self.done["errors never hit"] += 1
                return
        self.count(f"failed {call}", f"{node.name}{part}")
        self.assert_ended_over_error(node, call, log_bytes)
        if self.may("loss", 0.5):
            node.disk.drop()

    def assert_ended_over_error(self, node, call, log_bytes):
        try:
            code = node.wait()
        except subprocess.TimeoutExpired:
            raise Broken(f"{node.name} keeps running after a failed {call}\n{node.tail()}") from None
        said = node.log().encode()[log_bytes:].decode(errors="replace")
        if code != 1:
            raise e2e.UnexpectedExit(f"{node.name} exited with code {code}, not 1, after a failed {call}\n{node.tail()}")
        if "Input/output error" not in said or str(node.disk.mount) not in said:
            raise Broken(f"{node.name} doesn't report which file's {call} failed\n{node.tail()}")

    def heal(self):
        self.tell("heal")
        if self.network is not None:
            self.network.heal()
        for node in self.cluster.nodes:
            for command in (("heal",), ("slow", node.sync_ms), ("writeback", 0), ("limit", 0)):
                node.disk.command(*command)

    # ---- one at a time, while the other nodes are healthy, so that an intact copy remains ----

    def wait_until_certain(self):
        for node in self.cluster.nodes:
            e2e.wait_until(
                lambda: node.assert_alive() or ((status := node.cluster()) and not status["recovering"]), f"{node.name} is certain"
            )

    def flip_bits(self):
        self.wait_until_certain()
        node = self.rng.choice(self.cluster.nodes)
        self.kill([node], "killed for bit flips")
        files = flippable(node)
        if not files:
            return
        # Usually corrupts the used part of a log segment, which is its beginning. In the raft state, flips only one bit.
        chosen = [self.rng.choice(sorted(files)) for _ in range(self.rng.choice((1, 1, 3)))]
        for path in chosen:
            if path.name == "state" and chosen.count(path) > 1:
                continue
            end = self.rng.choice((files[path], min(files[path], 256 * 1024), min(files[path], 8192)))
            offset, bit = self.rng.randrange(end), self.rng.randrange(8)
            node.disk.command("flip", f"/{path.relative_to(node.disk.mount)}", offset, bit)
            self.count("bits flipped", f"{node.name}/{path.relative_to(node.disk.mount)} byte {offset} bit {bit}")
        node.start()
        self.wait_until_certain()

    def hide_sectors(self):
        """Makes some reads fail while a node starts. The node must treat what it can't read as corrupt."""
        self.wait_until_certain()
        node = self.rng.choice(self.cluster.nodes)
        self.kill([node], "killed for unreadable files")
        part, count = self.rng.choice(("", "/log/", "/snapshot/", "/state")), self.rng.choice((1, 1, 5))
        node.disk.command("fail", "read", count, *([part] if part else []))
        self.count("unreadable at the start", f"{node.name}{part} {count} times")
        node.start()
        self.wait_until_certain()
        node.disk.command("heal")

    def start_one_wiped(self):
        self.wait_until_certain()
        node = self.rng.choice(self.cluster.nodes)
        self.lose_disk(node)
        node.start()

    def wipe(self):
        self.start_one_wiped()
        self.wait_until_certain()

    def lose_disk(self, node):
        self.kill([node], "killed for wiping")
        shutil.rmtree(node.data)
        node.disk.command("sync")
        self.count("wiped", node.name)

    def lose_disk_while_one_is_away(self, serve):
        """With two data members, only the witness has the newest writes afterwards. `serve(N)` returns when clients have received N
        more responses."""
        self.wait_until_certain()
        away, lost = self.rng.sample(self.cluster.data_nodes, 2)
        self.kill([away], "killed and kept down")
        serve(self.rng.choice(MISSED_REQUESTS))
        self.lose_disk(lost)
        self.count("wiped while another was down", f"{lost.name}, without {away.name}")
        if self.rng.random() < 0.5:
            self.kill([self.cluster.witness], "witness killed with the only copy")
            self.cluster.witness.start()
        if self.rng.random() < 0.4:
            lost.start()
            self.count("wiped one back first", lost.name)
            if len(self.cluster.data_nodes) == 2:
                self.assert_waits(lost)
        self.tell(f"start {away.name}")
        away.start()
        self.cluster.wait_until_writable(away)
        serve(MISSED_REQUESTS[0])
        self.start_all()
        self.wait_until_certain()
        self.cluster.wait_until_writable()

    def assert_waits(self, wiped):
        """A wiped member and the witness don't form a quorum, because the wiped member has lost its votes."""
        e2e.wait_until(lambda: wiped.assert_alive() or is_listening(wiped), f"{wiped.name} listens")
        deadline = time.monotonic() + 2 * ROUND_S
        while time.monotonic() < deadline:
            if e2e.accepts_write(wiped):
                raise Broken(f"{wiped.name} is wiped, and took a write with only the witness beside it\n{wiped.tail()}")
            time.sleep(0.1)

    # ---- rounds ----

    def clear_faults(self):
        """Removes all faults. The cluster must then serve through every node."""
        self.heal()
        self.resume()
        self.start_all()
        self.cluster.wait_until_writable()

    def careful_fault(self):
        """Injects a fault into a healthy cluster, and waits until the cluster is healthy again."""
        size = len(self.cluster.nodes)
        acts = {"flip": (self.flip_bits, self.flip_bits, self.hide_sectors), "wipe": (self.wipe,)}
        acts = [act for fault in acts if fault in self.faults and size > 1 for act in acts[fault]]
        if acts:
            self.rng.choice(acts)()
            self.cluster.wait_until_writable()

    def round(self, number, linger):
        """`linger` returns when the clients have completed enough requests, or after a timeout."""
        self.tell(f"round {number}")
        for node in self.cluster.nodes:
            node.assert_alive()
        if self.rng.random() < 0.5:
            self.heal()
            self.resume()
        faults_before = self.done.total()
        if self.may("partition", 0.3) and self.network is not None:
            self.partition()
        if self.may("pause", 0.15):
            self.pause()
        if self.may("slow", 0.25):
            self.disk_weather()
        if self.may("full", 0.1):
            self.fill()
        if not self.cluster.plain or self.done.total() > faults_before:  # lossy disks may still be slow or full from an earlier round
            time.sleep(self.rng.random() * 0.4)
        if self.may("error", 0.2):
            self.break_disk()
        elif "kill" in self.faults:
            (self.kill_all if number % 3 == 0 else self.kill_one)()
        if self.rng.random() < 0.3:
            time.sleep(self.rng.random() * 0.4)  # fewer nodes run for a while, or none
        if number % 3 == 0 or self.rng.random() < 0.8:
            self.start_all()
        linger()


def disk_totals(cluster):
    total = collections.Counter()
    for node in cluster.nodes:
        total.update(node.disk.stats())
    return dict(total)


def log_counts(cluster):
    """Counts these events in the nodes' logs."""
    marks = {
        "snapshots created": "created a snapshot",
        "snapshots installed": "installed a snapshot from the leader",
    }
    text = "\n".join(node.log() for node in cluster.nodes)
    counts = {name: text.count(mark) for name, mark in marks.items()}
    if cluster.witness is not None:
        marks = {"witness led": "became leader", "witness kept a snapshot": "snapshot saved", "witness sent one": "sending snapshot"}
        text = cluster.witness.log()
        counts |= {name: text.count(mark) for name, mark in marks.items()}
    return counts


def copy_evidence(cluster, target):
    """Copies logs, traces and durable data to a directory that is kept after the run."""
    target = pathlib.Path(target)
    for node in cluster.nodes:
        place = target / node.name
        place.mkdir(parents=True, exist_ok=True)
        for path in node.directory.iterdir():
            if path.is_file():
                shutil.copy2(path, place / path.name)
        if (node.disk.backing / "durable").exists():
            shutil.copytree(node.disk.backing / "durable", place / "durable", dirs_exist_ok=True)
