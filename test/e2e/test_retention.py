"""Tests how long history is kept, and that the memory is sufficient for it, even while a follower holds its old state and the
leader's snapshot of the new one."""

# suite: nightly, optimized

import subprocess

from support import cluster as e2e

MIB = 1024 * 1024


class RetentionTest(e2e.TestCase):
    def test_what_was_listed_can_be_watched_from(self):
        """Much data is written after the list, but the listed revision must still be readable."""
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until(lambda: node.cluster() and node.request("PUT", "/v1/data/listed", b"1").status == 200, "it serves")
        revision = node.request("GET", "/v1/data?prefix=listed").json()["revision"]
        with node.client() as client:
            for _ in range(80):
                self.assertEqual(client.request("PUT", "/v1/data/busy", e2e.incompressible(MIB).encode()).status, 200)
        self.assertEqual(node.request("GET", f"/v1/data/listed?revision={revision}").body, b'{"k":"listed","v":"1"}\n')
        self.assertEqual(node.metrics()["coracle_history_early_compactions_total"], 0)

    def test_periodic_compaction(self):
        cluster = self.cluster(3, {"auto-compaction-mode": "periodic", "auto-compaction-retention": "2s"}).start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        first = leader.request("PUT", "/v1/data/a", b"1").json()["revision"]
        last = leader.request("PUT", "/v1/data/a", b"2").json()["revision"]
        for node in cluster.nodes:
            e2e.wait_until(lambda: node.request("GET", f"/v1/data/a?revision={first}").status == 410, "the first is compacted")
            self.assertEqual(node.request("GET", f"/v1/data/a?revision={last}").status, 200)

    def test_two_states_fit_into_memory(self):
        """The quota is full, mostly with history, when a follower comes back that needs a snapshot."""
        quota = 64 * MIB
        settings = {"quota-bytes": quota, "snapshot-log-bytes": "4MiB", "log-tail-bytes": "1MiB", "log-segment-bytes": "4MiB"}
        settings |= {"api-timeout": 30000}  # a stall must not fail the load
        cluster = self.cluster(3, settings).start()
        cluster.wait_until_writable()
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)

        def write(count):
            load = [e2e.BINARY, "bench", "--quiet", f"--endpoints={leader.endpoint()}", "--connections=16", "--op=put", "--timeout=30000"]
            load += ["--keys=1000", f"--count={count}", "--value-size=4000"]
            subprocess.run(load, check=True, env=e2e.clean_environment(), stdout=subprocess.DEVNULL)

        write(20000)
        self.assertGreater(leader.metrics()["etcd_mvcc_db_total_size_in_use_in_bytes"], quota * 3 / 4)
        cluster.wait_until_equal()
        last_index = follower.cluster()["last_index"]
        follower.kill()
        e2e.wait_until(lambda: write(20000) or leader.cluster()["first_index"] > last_index + 1, "the log is truncated", 20 * e2e.WAIT_S)
        follower.start()
        e2e.wait_until(lambda: follower.cluster() and follower.metrics()["coracle_snapshots_installed_total"] > 0, "it is installed", 20 * e2e.WAIT_S)
        cluster.wait_until_equal()
        for node in cluster.nodes:
            print(f"{node.name}: at most {node.peak_bytes() // MIB} MiB of {3 * quota // MIB}")
            self.assert_memory(node.peak_bytes(), 3 * quota, node.name)
            self.assertNotIn("storage quota exceeded", node.log())


if __name__ == "__main__":
    e2e.main()
