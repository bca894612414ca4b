"""Tests that a cluster with the default timeouts makes progress if all its disks are slow, while clients keep writing.

CORACLE_TEST_SYNC_MS is the time of a sync. With 5000, also set CORACLE_TEST_WAIT_S=600.
"""

# suite: nightly, optimized

import contextlib
import os
import subprocess
import threading

from support import cluster as e2e
from support.members import Machines, wait_for_members
from support.slow_disks import SlowDisks

SYNC_MS = int(os.environ.get("CORACLE_TEST_SYNC_MS", "200"))


def leader_of(nodes):
    return e2e.wait_until(lambda: next((node for node in nodes if (node.cluster() or {}).get("role") == "leader"), None), "a leader")


def granted_ttl_s(node, lease):
    """Returns 0 if the lease doesn't exist. Retries after an error, which says nothing about the lease."""

    def attempt():
        response = node.request("POST", "/v3/lease/timetolive", {"ID": lease})
        return response if response.status == 200 else None

    return int(e2e.wait_until(attempt, "the lease's time to live").json().get("grantedTTL", 0))


class SlowDisksTest(e2e.TestCase):
    def setUp(self):
        self.machines = Machines(self, 4, {"log-tail-bytes": 0, "snapshot-log-bytes": "256KiB"}, secret=True)
        self.disks = SlowDisks(self.machines.directory, self.machines.nodes)

    def keep_writing(self, node):
        """Starts a write every 50 ms, so that the log always has entries that aren't durable yet."""
        done = threading.Event()
        self.addCleanup(done.set)

        def write():
            while not done.is_set():
                with contextlib.suppress(e2e.Unavailable):
                    node.request("PUT", "/v1/data/load", b"x", timeout_s=0.05)

        threading.Thread(target=write, daemon=True).start()

    def test_bootstrap_and_failover(self):
        self.disks.set_sync_ms(SYNC_MS)
        nodes = self.machines.bootstrap(3)
        leader = leader_of(nodes)
        others = [node for node in nodes if node is not leader]
        ttl_s = max(10, 30 * SYNC_MS // 1000)
        lease = e2e.wait_until(lambda: others[0].request("POST", "/v3/lease/grant", {"TTL": ttl_s}).json().get("ID"), "a lease")
        command = [e2e.BINARY, "lease", "keep-alive", lease, "--timeout=60000", "--endpoints=" + ",".join(node.endpoint() for node in others)]
        keep_alive = self.enterContext(subprocess.Popen(command, env=e2e.clean_environment(), stdout=subprocess.DEVNULL))
        self.addCleanup(keep_alive.kill)
        term = leader.cluster()["term"]

        leader.kill()
        e2e.wait_until_writable(others[0])
        new_term = others[0].cluster()["term"]
        self.assertLessEqual(new_term, term + 4)  # votes may be split

        for _ in range(10):
            e2e.wait_until_writable(others[1])
        self.assertEqual(granted_ttl_s(others[1], lease), ttl_s, "the lease has expired")
        self.assertEqual([node.cluster()["term"] for node in others], [new_term] * 2)
        print("terms for the failover:", new_term - term)

    def test_a_member_joins_and_the_leader_leaves(self):
        nodes = self.machines.bootstrap(3)
        leader = leader_of(nodes)
        others = [node for node in nodes if node is not leader]

        def truncated():
            leader.request("PUT", "/v1/data/large", e2e.incompressible(300_000).encode())
            return leader.cluster()["first_index"] > 1

        e2e.wait_until(truncated, "the log is truncated")
        term = leader.cluster()["term"]
        self.disks.set_sync_ms(SYNC_MS)
        self.keep_writing(others[0])

        new = self.machines.join(self.machines.nodes[3], "node-4", nodes)
        e2e.wait_until(lambda: "WAL recovery finished" in new.log(), "the new member has created its files")
        self.disks.set_sync_ms(max(SYNC_MS, 1100))  # from here on, it always lags by more than an election timeout
        e2e.wait_until(lambda: "installed a snapshot" in new.log(), "the new member has the leader's snapshot")
        wait_for_members([*nodes, new])
        self.assertEqual(leader.cluster()["term"], term)

        e2e.coracle("member", "remove", leader.name, "--force", f"--endpoints={others[0].endpoint()}")  # may time out, but takes effect
        wait_for_members([*others, new])
        leader_of([*others, new])


if __name__ == "__main__":
    e2e.main()
