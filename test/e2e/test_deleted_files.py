#!/usr/bin/env python3
"""Somebody deletes files of a running node, whose memory then has the only copy of the data. Or only the spare of its log, which has none."""

# suite: ci

import contextlib
import os
import re
import shlex
import shutil

from support import cluster as e2e
from support.members import is_ready, wait_for_obstacle, wait_until_durable

VALUE = e2e.incompressible(300_000).encode()
SEGMENT_BYTES = 4 << 20


def wait_until_idle(node):
    """Waits until the node has prepared its next segment. A node exits if it writes to a missing directory before it has noticed that."""

    def has_spare():
        content = max(node.data.glob("log/*.seg")).read_bytes()
        return content == bytes(SEGMENT_BYTES)

    wait_until_durable(node)
    e2e.wait_until(has_spare, f"{node.name} has a spare segment", interval=0.1)
    e2e.wait_until_writable(node)  # this write queues behind the job that finishes the spare
    wait_until_durable(node)


class DeletedFilesTest(e2e.TestCase):
    def start(self, size=1):
        """Some keys are in a snapshot, and the others in several segments."""
        cluster = self.cluster(size, {"log-segment-bytes": SEGMENT_BYTES, "api-timeout": e2e.WAIT_S * 1000})
        cluster.start().wait_until_writable()
        self.count = 0
        self.put_keys(cluster.nodes[0])
        self.assertEqual(cluster.nodes[0].request("POST", "/v1/snapshot").status, 200)
        self.put_keys(cluster.nodes[0])
        cluster.wait_until_equal()
        for node in cluster.nodes:
            wait_until_idle(node)
        return cluster

    def put_keys(self, node):
        for _ in range(15):
            e2e.wait_until(lambda: node.request("PUT", f"/v1/data/key-{self.count}", VALUE).status == 200, "a write is acknowledged")
            self.count += 1

    def delete(self, node, pattern):
        node.pause()
        paths = list(node.data_dir.glob(pattern))
        self.assertTrue(paths)
        for path in paths:
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        node.resume()

    def assert_recovers(self, node):
        node.start()
        self.assert_has_keys(node)

    def assert_has_keys(self, node):
        e2e.wait_until_writable(node)
        e2e.wait_until(lambda: node.metrics()["coracle_raft_recovering"] == 0, f"{node.name} has caught up")
        for number in range(self.count):
            self.assertEqual(node.request("GET", f"/v1/data/key-{number}").status, 200)

    def assert_only_reads(self, node):
        wait_for_obstacle(node, "files_deleted")
        self.assert_json_error(node.request("PUT", "/v1/data/later", b"x"), 503, "files_deleted")
        self.assert_json_error(node.request("POST", "/v1/snapshot"), 503, "files_deleted")
        self.assertIn("files were deleted", e2e.coracle("put", "later", "x", f"--endpoints={node.endpoint()}", "--timeout=1000").stderr)
        self.assertEqual(node.request("GET", f"/v1/data/key-{self.count - 1}").status, 200)

        # A failed liveness probe would kill the process, and the data with it.
        probes = {"/readyz": 503, "/health": 503, "/livez": 200, "/health?serializable=true": 200}
        self.assertEqual({path: node.request("GET", path).status for path in probes}, probes)

    def test_all_members_wait_for_directories_that_were_moved_away(self):
        cluster = self.start(3)
        for node in cluster.nodes:
            node.data.rename(node.directory / "away")
        for node in cluster.nodes:
            self.assert_only_reads(node)
            done = e2e.coracle("backup", self.directory() / "last.snap", f"--endpoints={node.endpoint()}")
            self.assertEqual(done.returncode, 0, done)

        for node in cluster.nodes:
            (node.directory / "away").rename(node.data)
        e2e.wait_until(lambda: all(map(is_ready, cluster.nodes)), "all continue by themselves")
        self.put_keys(cluster.nodes[0])
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        self.assert_has_keys(cluster.nodes[0])

    def test_a_busy_node_waits_for_a_directory_that_was_moved_away(self):
        node = self.start().nodes[0]
        node.data.rename(node.directory / "away")
        while node.request("PUT", f"/v1/data/key-{self.count}", VALUE).status == 200:  # until the log needs a segment, or the node checks
            self.count += 1
        self.assert_only_reads(node)
        done = e2e.coracle("backup", self.directory() / "last.snap", f"--endpoints={node.endpoint()}")
        self.assertEqual(done.returncode, 0, done)

        (node.directory / "away").rename(node.data)
        self.put_keys(node)
        node.kill()
        self.assert_recovers(node)

    def test_the_others_go_on_without_their_leader(self):
        cluster = self.start(3)
        node, others = cluster.wait_for_leader(), cluster.followers()
        self.delete(node, "member")
        wait_for_obstacle(node, "files_deleted")
        self.put_keys(cluster.wait_for_leader(others))
        self.assert_only_reads(node)

        # Its copy doesn't count, so one more failure stops the writes.
        leader = cluster.wait_for_leader(others)
        next(other for other in others if other is not leader).kill()

        # The leader says why only until it steps down, a second later. A new process for each attempt could miss that second.
        def is_rejected():
            with contextlib.suppress(e2e.Unavailable), leader.client(timeout_s=0.2) as client:
                response = client.request("PUT", "/v1/data/later", b"x")
                self.assertGreaterEqual(response.status, 500)
                return response.json()["error"]["code"] == "files_deleted"

        e2e.wait_until(is_rejected, "the leader says why")
        node.kill()

    def test_a_single_node_asks_for_a_backup_that_has_everything(self):
        cluster = self.start()
        node, backup = cluster.nodes[0], self.directory() / "last.snap"
        shutil.rmtree(node.data_dir)
        e2e.wait_until(lambda: "keep this node running" in node.log(), "the node notices")
        self.assert_only_reads(node)
        self.assertEqual(node.metrics()["coracle_files_missing"], 1)
        self.assertIn("were deleted or replaced", e2e.coracle("doctor", f"--endpoints={node.endpoint()}").stdout)

        done = e2e.coracle("backup", backup, f"--endpoints={node.endpoint()}")
        self.assertEqual(done.returncode, 0, done)
        self.assertEqual(node.stop(), 1)
        keys = int(re.search(r"keys (\d+) ", e2e.coracle("backup", "--check", backup).stdout)[1])
        self.assertGreaterEqual(keys, self.count)

    def test_an_emptied_log_file_is_reported(self):
        node = self.start().nodes[0]
        current = sorted(node.data.glob("log/*.seg"))[-2]
        current.write_bytes(b"")
        self.assertEqual(node.stop(), 1)
        self.assertIn(f"{current.name} was deleted or replaced", node.log())

    def test_whatever_happens_to_all_spares_costs_nothing(self):
        cluster = self.start(3)
        harms = (os.remove, lambda path: os.truncate(path, 0), lambda path: path.write_bytes(os.urandom(SEGMENT_BYTES)))
        for is_running in False, True:
            for node in cluster.nodes:
                wait_until_idle(node)
            if not is_running:
                self.assertEqual([node.stop() for node in cluster.nodes], [0, 0, 0])
            for node, harm in zip(cluster.nodes, harms):
                harm(max(node.data.glob("log/*.seg")))
            if not is_running:
                cluster.start().wait_until_writable()
            self.put_keys(cluster.nodes[0])  # they need another segment
            cluster.wait_until_equal()

        self.assertEqual([node.stop() for node in cluster.nodes], [0, 0, 0])
        cluster.start()
        for node in cluster.nodes:
            self.assert_has_keys(node)
            self.assertNotRegex(node.log(), "is corrupt|were deleted")

    def test_a_single_node_needs_its_last_segment_but_not_its_spare(self):
        node, backup = self.start().nodes[0], self.directory() / "last.snap"
        self.assertEqual(node.stop(), 0)
        *_, current, spare = sorted(node.data.glob("log/*.seg"))
        content = current.read_bytes()

        current.write_bytes(bytes(len(content)))
        spare.unlink()
        node.start()
        self.assertEqual(node.wait(), 1)
        self.assertIn(f"{current.name} at offset 0: the segment was emptied or erased", node.log())
        done = e2e.coracle("backup", backup, "--allow-corrupt", f"--data-dir={node.data_dir}")
        self.assertIn("if there were any", done.stdout + done.stderr)

        current.write_bytes(content)
        spare.write_bytes(os.urandom(SEGMENT_BYTES))
        done = e2e.coracle("backup", backup, f"--data-dir={node.data_dir}")
        self.assertEqual(done.returncode, 0, done)
        self.assert_recovers(node)

    def test_a_restart_repairs_one_member_of_three(self):
        cluster = self.start(3)
        node = cluster.nodes[0]
        for pattern in "member/snapshot/*.snap", "member/*/metadata", "member/state", "member/log/*.seg", "*":
            self.delete(node, pattern)
            self.assertEqual(node.stop(), 1, pattern)
            self.assert_recovers(node)

    def test_nothing_stops_a_survivor_that_has_the_last_copy_in_memory(self):
        node, *others = self.start(3).nodes
        self.delete(node, "member/snapshot/*.snap")
        for other in others:
            other.kill()
        e2e.wait_until(lambda: "keep this node running" in node.log(), "the node notices")
        e2e.wait_until(lambda: "reason=no_quorum" in node.log(), "the node has no leader")

        gone = ",".join(other.name for other in others)
        done = e2e.coracle("recover", "--run", f"--gone={gone}", f"--data-dir={node.data_dir}")
        self.assertIn("corrupt; can't fork (this node)", done.stdout + done.stderr)
        self.assertNotIn("restarting as a fork", node.log())

        backup, there = self.directory() / "last.snap", f"--endpoints={node.endpoint()}"
        said = [done.stdout, node.request("GET", "/readyz").body.decode(), e2e.coracle("doctor", there).stdout]
        for text in said:
            self.assertIn("Keep it running", " ".join(text.split()))
        said += [node.log(), e2e.coracle("backup", backup, there, "--timeout=500").stderr]
        said += [e2e.coracle("backup", backup, "--allow-corrupt", f"--data-dir={node.data_dir}").stderr]
        self.assertNotRegex(" ".join(said), r"(?i)\bstop (it|this|the)\b|stopped node")

        hint = re.search(r"`coracle (etcdctl snapshot save FILE[^`]*)`", said[-2])[1]
        e2e.run(e2e.BINARY, *shlex.split(hint.replace("FILE", str(backup))))
        self.assertEqual(e2e.coracle("backup", backup, "--check").returncode, 0)
        node.kill()

    def test_a_copy_that_replaces_the_directory_is_not_trusted(self):
        cluster = self.start(3)
        node = cluster.followers()[0]
        node.pause()
        shutil.copytree(node.data.rename(node.directory / "old"), node.data)
        node.resume()
        self.assertEqual(node.stop(), 1)
        self.assert_recovers(node)
        self.assertIn("the data directory was copied while the member was running", node.log())

    def test_a_restored_node_does_not_start_without_its_snapshot(self):
        node, backup = self.start().nodes[0], self.directory() / "last.snap"
        e2e.run(e2e.BINARY, "backup", backup, f"--endpoints={node.endpoint()}")
        node.kill()
        shutil.rmtree(node.data_dir)
        e2e.run(e2e.BINARY, "restore", backup, *node.command()[2:])

        away = (node.data / "snapshot").rename(node.directory / "away")
        for _ in range(2):
            node.start()
            self.assertNotEqual(node.wait(), 0)
            self.assertIn("has no snapshot", node.tail())
        away.rename(node.data / "snapshot")
        self.assert_recovers(node)

    def test_files_that_replace_the_directory_are_not_overwritten(self):
        node, other = self.start().nodes[0], self.start().nodes[0]
        other.stop()
        state = (other.data / "state").read_bytes()
        node.pause()
        node.data.rename(node.directory / "old")
        other.data.rename(node.data)
        self.assertEqual(node.stop(), 1)
        self.assertIn("the data directory was replaced", node.log())
        self.assertEqual((node.data / "state").read_bytes(), state)


if __name__ == "__main__":
    e2e.main()
