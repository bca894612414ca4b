#!/usr/bin/env python3
"""Observes what the clients for Python, Node and Java do when the member that they use is slow, or cut off from the others. It prints
the observations for the manual, and asserts only that the clients worked before the fault.

The cluster and its faults are those of ./dev bench faults, so this needs root. Each program in probes/ gets all endpoints, and uses its
client's default settings. It sends puts and gets with a timeout of 2 s, watches a key that changes, and renews a lease of 10 s. For each
outcome, it prints `WHAT ok [MEMBER_ID [MILLISECONDS]]` or `WHAT error TEXT`.

The victim is the first endpoint. The clients for Node and Java spread their calls, so their probes have three watches and three leases.
The phase `before` shows whether some of these were on the victim."""

# suite: named
# needs: go e2fsprogs mount util-linux python3-venv npm:nodejs npm:npm javac:default-jdk-headless mvn:maven

import collections
import concurrent.futures
import contextlib
import pathlib
import re
import statistics
import subprocess
import threading
import time
import unittest

from bench import faults
from support import cluster as e2e
from support import tour

HERE = pathlib.Path(__file__).resolve().parent
REASON = faults.why_not()
FAULTS = {"slow": "delay=100ms", "cut off": "loss=100"}
KINDS = ("put", "get", "watch", "lease")
PHASES_S = {"early": 10, "late": 15}


def observe(command, fault):
    """Returns the outcomes by phase and kind, and the victim's id."""
    outcomes, phase = collections.defaultdict(list), "before"

    def record(lines):
        for line in lines:
            kind, _, outcome = line.strip().partition(" ")
            outcomes[phase, kind].append(outcome)

    with contextlib.closing(faults.FaultyCluster("follower", fault, [e2e.BINARY, "etcd"])) as cluster:
        endpoints = cluster.endpoints[cluster.victim :] + cluster.endpoints[: cluster.victim]
        with subprocess.Popen(["nsenter", f"--net={cluster.namespace}", *command, ",".join(endpoints)], stdout=subprocess.PIPE, text=True) as probe:
            reader = threading.Thread(target=record, args=[probe.stdout])
            reader.start()
            try:
                e2e.wait_until(lambda: all(any(line.startswith("ok") for line in outcomes["before", kind]) for kind in KINDS), "a success of each kind")
                time.sleep(2)
                cluster.inject()
                for phase in PHASES_S:
                    time.sleep(PHASES_S[phase])
                assert probe.poll() is None, "the probe exited"
            finally:
                probe.kill()
                reader.join()
    return outcomes, cluster.ids[cluster.victim]


def describe(outcomes, victim_id):
    successes = [outcome.split()[1:] for outcome in outcomes if outcome.startswith("ok")]
    parts = [f"{len(successes)} ok"]
    if members := [fields[0] for fields in successes if fields]:
        parts.append(f"{members.count(victim_id)} from the victim")
    if latencies_ms := [int(fields[1]) for fields in successes if len(fields) > 1]:
        parts.append(f"median {statistics.median(latencies_ms):.0f} ms")
    errors = collections.Counter(re.sub(r"\d+\.\d+s", "…s", outcome[len("error ") :])[:140] for outcome in outcomes if outcome.startswith("error"))
    return "; ".join([", ".join(parts), *(f"{count} × {text}" for text, count in errors.most_common())])


@unittest.skipIf(REASON, REASON)
class SlowMembers(tour.TestCase):
    def report(self, client, *command):
        with concurrent.futures.ThreadPoolExecutor(len(FAULTS)) as pool:
            for name, (outcomes, victim_id) in zip(FAULTS, pool.map(lambda fault: observe(command, fault), FAULTS.values())):
                print(f"\n{client}, while a follower is {name}:")
                for kind in KINDS:
                    for phase in ("before", *PHASES_S):
                        print(f"  {kind:5} {phase:6} {describe(outcomes[phase, kind], victim_id)}", flush=True)

    def test_python(self):
        self.report("aetcd", self.python_client() / "bin/python", "-B", HERE / "probes/probe.py")

    def test_node(self):
        self.report("etcd3", "env", f"NODE_PATH={self.node_client()}/node_modules", "node", HERE / "probes/probe.js")

    def test_java(self):
        self.report("jetcd", "java", "-classpath", self.java_client() / "jars/*", HERE / "probes/Probe.java")


if __name__ == "__main__":
    unittest.main(verbosity=2)
