#!/usr/bin/env python3
"""A real API server with three endpoints keeps serving while the leader's network is slow, and while a follower is cut off.

The cluster and its faults are those of ./dev bench faults, so this needs root. The API server comes from conda-forge, unless
CORACLE_KUBERNETES_BIN names a directory that has one. Latencies are printed, but not asserted."""

# suite: named
# needs: go python3-venv ca-certificates e2fsprogs mount util-linux

import collections
import ctypes
import os
import statistics
import time
import unittest
from pathlib import Path

from bench import faults
from control_plane import CORE, Follower, Programs, named
from real_cluster import CLONE_NEWNET, fetch_programs
from support import cluster as e2e

REASON = faults.why_not()
OBJECTS = f"{CORE}/namespaces/slow/configmaps"
SETTLE_S, LENGTH_S = 15, 15
TIMEOUT = "timeout=5s"  # instead of the API server's 60 s


def enter_network(namespace):
    """Moves this thread, and the threads and processes that it starts later."""
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns")


@unittest.skipIf(REASON, REASON)
class SlowMembers(Programs):
    def start_with(self, victim, fault):
        """Starts the members and the API server. Returns the cluster, whose fault hasn't begun."""
        programs = Path(os.environ.get("CORACLE_KUBERNETES_BIN") or fetch_programs())
        home = self.directory()
        self.addCleanup(self.print_logs, home)
        cluster = faults.FaultyCluster(victim, fault, [e2e.BINARY, "etcd"], home)
        self.addCleanup(cluster.close)
        self.addCleanup(enter_network, self.enterContext(open("/proc/thread-self/ns/net")))
        enter_network(self.enterContext(open(cluster.namespace)))

        self.start(home, programs, [f"--etcd-servers={','.join(cluster.endpoints)}"], machines=1, has_managers=False)
        self.client, self.count = self.api(), 0
        self.addCleanup(self.client.connection(self.servers[0]).close)
        self.client.create(f"{CORE}/namespaces", named("slow"))
        return cluster

    def print_logs(self, directory):
        for log in sorted(directory.glob("*.log")):
            print(f"---- {log.name}", *log.read_text().splitlines()[-e2e.LOG_TAIL_LINES :], sep="\n")

    def work(self, phase, seconds):
        """Creates, reads, changes and lists objects, without retries. Returns the number of failures by request and status."""
        failures, latencies_ms, end = collections.Counter(), [], time.monotonic() + seconds
        while time.monotonic() < end:
            self.count += 1
            name = f"object-{self.count}"
            for what, method, path, body, kind in (
                ("create", "POST", f"{OBJECTS}?", named(name), "json"),
                ("get", "GET", f"{OBJECTS}/{name}?", None, "json"),
                ("patch", "PATCH", f"{OBJECTS}/{name}?", {"data": {"phase": phase}}, "merge-patch+json"),
                ("list", "GET", f"{OBJECTS}?limit=10&", None, "json"),
                ("readyz", "GET", "/readyz?", None, "json"),
            ):
                begin = time.monotonic()
                status, _ = self.client.send(self.servers[0], method, path + TIMEOUT, body, f"application/{kind}")
                latencies_ms.append(1000 * (time.monotonic() - begin))
                if status not in (200, 201):
                    failures[f"{what}: {status}"] += 1
            time.sleep(0.05)
        print(f"\n  {phase}: {len(latencies_ms)} requests, median {statistics.median(latencies_ms):.0f} ms, "
              f"longest {max(latencies_ms):.0f} ms, failures {dict(failures)}", end=" ", flush=True)
        return dict(failures)

    def assert_keeps_serving(self, cluster):
        watcher = Follower(self.api(), OBJECTS)
        watcher.start()
        self.addCleanup(setattr, watcher, "stopped", True)
        self.assertEqual(self.work("before", 2), {})

        cluster.inject()
        self.work("early", SETTLE_S)
        self.assertEqual(self.work("late", LENGTH_S), {})

        expected = {name: item["metadata"]["resourceVersion"] for (_, name), item in self.client.listed(OBJECTS).items()}
        e2e.wait_until(lambda: watcher.failure or watcher.copy == expected, "the watch to deliver all changes")
        self.assertIsNone(watcher.failure)
        self.assertEqual(watcher.lists, 1, "the watch was lost")
        self.assertEqual(self.servers[0].starts, 1, "the API server exited")

    def test_the_leaders_network_is_slow(self):
        cluster = self.start_with("leader", "delay=100ms")
        self.assert_keeps_serving(cluster)
        self.assertNotIn(cluster.leader(), (cluster.victim, -1), "the slow member still leads, or nobody does")

    def test_a_follower_is_cut_off(self):
        self.assert_keeps_serving(self.start_with("follower", "loss=100"))


if __name__ == "__main__":
    unittest.main(verbosity=2)
