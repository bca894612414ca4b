"""Judges `coracle doctor` by the faults that this test has injected, while a client keeps writing.

Each fault is held for HOLD_S, alone and together with each other one. The doctor runs again and again meanwhile, with the endpoints in
random order. CORACLE_TEST_SEED repeats the choice of members.
"""

# suite: nightly

import dataclasses
import itertools
import os
import random
import re
import threading
import time
import unittest

from command import REASON
from support import cluster as e2e
from support import nemesis as chaos

HOLD_S = 15
# Such a disk stays full, whatever files the node deletes. But it has some blocks, or its size would count as unknown.
FULL_DISK_BYTES = 64 * 1024
ROOT = "root:secret"
FAULTS = ("stopped member", "isolated member", "lost quorum", "full disk")
SUGGESTS_RECOVERY = re.compile(r"\brecover\b|\brecovery\b|lost-quorum")


@dataclasses.dataclass
class Truth:
    """What the test has done to the members."""

    cut_off: list = dataclasses.field(default_factory=list)  # stopped or isolated
    full: list = dataclasses.field(default_factory=list)


class Writer(threading.Thread):
    """Writes through any member. A node may notice a full disk only when it writes."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.stopping = nodes, threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(0.05):
            try:
                random.choice(self.nodes).request("PUT", f"/v1/data/{random.randrange(20)}", os.urandom(20_000), timeout_s=0.5)
            except e2e.Unavailable:
                pass


@unittest.skipIf(REASON, REASON)
class DoctorTest(e2e.TestCase):
    def begin(self, size):
        seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(1 << 32)))
        print(f"CORACLE_TEST_SEED={seed}", flush=True)
        self.rng = random.Random(seed)
        network = self.network(size)
        self.members = chaos.ChaosCluster(size, network, seed, e2e.BINARY)
        self.addCleanup(self.members.close)
        self.nemesis = chaos.Nemesis(self.members, network, self.rng, faults=())
        self.nodes = self.members.nodes

        # The doctor would rightly warn about a cluster that anybody may use or join.
        secret = e2e.write_secret(self.members.directory / "secret")
        for node in self.nodes:
            node.flags.append(f"--cluster-secret-file={secret}")
        self.members.start().wait_until_writable()
        self.nodes[0].request("POST", "/v3/auth/user/add", dict(zip(("name", "password"), ROOT.split(":"))))
        e2e.wait_until(lambda: e2e.coracle("auth", "enable", f"--user={ROOT}", f"--endpoints={self.members.endpoints()}").returncode == 0, "auth is on")
        for node in self.nodes:
            node.user = ROOT
        self.addCleanup(Writer(self.nodes).stopping.set)

    # ---- faults ----

    def stop(self, node):
        """A paused process still accepts connections, unlike a killed one."""
        self.rng.choice((node.kill, node.pause))()

    def isolate(self, node):
        self.nemesis.network.unplug(self.nodes.index(node))

    def inject(self, fault, truth):
        """Chooses among the members that are still connected, and often the leader. One member always keeps running."""
        connected = [node for node in self.nodes if node not in truth.cut_off]
        self.rng.shuffle(connected)
        if self.rng.random() < 0.5:
            connected.sort(key=lambda node: node is not self.leader)

        if fault == "full disk":
            node = next(node for node in connected if node not in truth.full)
            node.disk.command("limit", FULL_DISK_BYTES)
            truth.full.append(node)
            return
        count = len(connected) - len(self.nodes) // 2 if fault == "lost quorum" else 1
        for node in connected[:count]:
            acts = {"stopped member": [self.stop], "isolated member": [self.isolate], "lost quorum": [self.stop, self.isolate]}
            self.rng.choice(acts[fault])(node)
            truth.cut_off.append(node)

    # ---- the judge ----

    def doctor(self):
        """Returns the exit code, and the output in one line. Of reports that are equally severe, the doctor shows that of the first endpoint."""
        self.members.assert_alive()
        nodes = random.sample(self.nodes, len(self.nodes))
        endpoints = ",".join(node.endpoint() for node in nodes)
        done = e2e.coracle("doctor", f"--endpoints={endpoints}", "--timeout=3000", environment={"CORACLE_USER": ROOT})
        self.last_output = f"--endpoints={endpoints}\n{done.stdout}{done.stderr}"
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    def judge(self, truth, knows_full_disks):
        """Runs the doctor once. Returns True if it names each full disk that the majority can know of, and says if these stop the writes."""
        code, text = self.doctor()
        has_majority = len(self.nodes) - len(truth.cut_off) > len(self.nodes) // 2
        full = [node for node in truth.full if has_majority and node not in truth.cut_off]
        names_full_disks = all(re.search(rf"The disks? of [^.]*{node.name}[^.]* (full|free)\b", text) for node in full)
        stops_writes = has_majority and len(self.nodes) - len(truth.cut_off) - len(full) <= len(self.nodes) // 2

        if truth.cut_off or knows_full_disks:
            self.assertEqual(code, 1, self.last_output)
        for node in truth.cut_off:
            self.assertIn(node.endpoint(), text, self.last_output)
        if has_majority:
            self.assertNotRegex(text, SUGGESTS_RECOVERY, self.last_output)
        else:
            self.assertNotRegex(text, r"members serve\b", self.last_output)
        if not stops_writes:
            self.assertNotIn("Writes are rejected.", text, self.last_output)
        # A node on a full disk can store writes for a while in files that it already has, so the rejection need only show once.
        return names_full_disks and (knows_full_disks or not stops_writes or "Writes are rejected." in text)

    def wait_for_doctor(self, condition, what):
        try:
            e2e.wait_until(condition, what, interval=0.5)
        except e2e.TimedOut as error:
            self.fail(f"{error}\n{self.last_output}\n{self.members.tails()}")

    def wait_for_health(self):
        self.wait_for_doctor(lambda: self.doctor()[0] == 0, "the doctor reports health")

    def wait_for_measurements(self, truth):
        """A node measures its free space every two seconds, and tells the others. Until then, it knows of a full disk only while a file doesn't fit."""
        connected = [node for node in self.nodes if node not in truth.cut_off]
        full = {node.name for node in truth.full if node in connected}

        def knows(node):
            return full <= {member["node_id"] for member in (node.cluster() or {}).get("members", []) if member.get("disk_free_bytes") == 0}

        e2e.wait_until(lambda: all(map(knows, connected)), "each member knows that the full disks have no space", seconds=10)

    def hold(self, faults):
        self.leader, truth = self.members.wait_for_leader(), Truth()
        for fault in faults:
            self.inject(fault, truth)
        print(f"{' and '.join(faults)}: {[node.name for node in truth.cut_off]} cut off, {[node.name for node in truth.full]} full", flush=True)

        # A member that is cut off must show at once. A full disk shows once its node has looked at it.
        self.wait_for_doctor(lambda: self.judge(truth, knows_full_disks=False), "the doctor names the full disks")
        self.wait_for_measurements(truth)
        deadline = time.monotonic() + HOLD_S
        while time.monotonic() < deadline:
            self.assertTrue(self.judge(truth, knows_full_disks=True), self.last_output)
            time.sleep(0.3)

    def run_all_faults(self, size):
        self.begin(size)
        self.wait_for_health()
        pairs = [pair for pair in itertools.combinations_with_replacement(FAULTS, 2) if pair != ("lost quorum", "lost quorum")]
        for faults in [(fault,) for fault in FAULTS] + pairs:
            self.hold(faults)
            self.nemesis.clear_faults()
            self.wait_for_health()

    def test_three_members(self):
        self.run_all_faults(3)

    def test_five_members(self):
        """Here, a majority remains when two members are cut off."""
        self.run_all_faults(5)


if __name__ == "__main__":
    e2e.main()
