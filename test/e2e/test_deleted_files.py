#!/usr/bin/env python3
"""Somebody deletes files of a running node, whose memory then has the only copy of the data."""

import shutil

import cluster as e2e

VALUE = e2e.incompressible(300_000).encode()


class DeletedFilesTest(e2e.TestCase):
    def start(self, size=1):
        """Some keys are in a snapshot, and the others in several segments."""
        cluster = self.cluster(size, {"log-segment-bytes": 4 << 20})
        cluster.start().wait_until_writable()
        self.count = 0
        self.put_keys(cluster.nodes[0])
        self.assertEqual(cluster.nodes[0].request("POST", "/v1/snapshot").status, 200)
        self.put_keys(cluster.nodes[0])
        cluster.wait_until_equal()
        return cluster

    def put_keys(self, node):
        for _ in range(15):
            self.assertEqual(node.request("PUT", f"/v1/data/key-{self.count}", VALUE).status, 200)
            self.count += 1

    def delete(self, node, pattern):
        node.pause()
        paths = list(node.data_dir.glob(pattern))
        self.assertTrue(paths)
        for path in paths:
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        node.resume()

    def assert_starts_with_all_keys(self, cluster):
        cluster.start().wait_until_writable()
        for number in range(self.count):
            self.assertEqual(cluster.nodes[0].request("GET", f"/v1/data/key-{number}").status, 200)

    def test_a_stop_saves_the_data(self):
        cluster = self.start()
        for pattern in "member/log/*.seg", "member/snapshot/*.snap", "member/*/metadata", "member/state", "member/log", "member/snapshot", "*":
            self.delete(cluster.nodes[0], pattern)
            self.assertEqual(cluster.nodes[0].stop(), 0, pattern)
            self.assert_starts_with_all_keys(cluster)

    def test_all_members_lose_everything_while_writes_continue(self):
        cluster = self.start(3)
        for node in cluster.nodes:
            self.delete(node, "*")
        self.put_keys(cluster.wait_for_leader())
        cluster.wait_until_equal()
        for node in [*cluster.followers(), cluster.wait_for_leader()]:
            self.assertEqual(node.stop(), 0)
        self.assert_starts_with_all_keys(cluster)

    def test_an_idle_node_notices_and_then_survives_a_crash(self):
        cluster = self.start()
        node = cluster.nodes[0]
        self.delete(node, "*")
        e2e.wait_until(lambda: "repaired corruption what=WAL\n" in node.log(), "the log is replaced")
        self.assertIn("the file is missing", node.log())
        self.put_keys(node)  # needs a new segment, which comes after the metadata is saved
        node.kill()
        self.assert_starts_with_all_keys(cluster)

    def test_a_backup_is_possible_if_the_data_directory_itself_is_gone(self):
        node = self.start().nodes[0]
        self.delete(node, "member/state")
        e2e.wait_until(lambda: "repaired corruption" in node.log(), "the disk is idle")  # any write would end the node
        node.pause()
        shutil.rmtree(node.data_dir)
        node.resume()
        advice = "the file is missing" if "running without Landlock" in node.log() else "run `coracle backup FILE` now"
        e2e.wait_until(lambda: advice in node.log(), "the node notices")
        done = e2e.coracle("backup", self.directory() / "last.snap", f"--endpoints={node.endpoint()}")
        self.assertEqual(done.returncode, 0, done)
        node.kill()

    def test_writes_survive_if_a_copy_replaces_the_directory(self):
        cluster = self.start()
        node = cluster.nodes[0]
        node.pause()
        shutil.copytree(node.data.rename(node.directory / "old"), node.data)
        node.resume()
        self.assertEqual(node.request("PUT", "/v1/data/late", b"goes to the open file").status, 200)
        self.assertEqual(node.stop(), 0)
        self.assert_starts_with_all_keys(cluster)
        self.assertEqual(node.request("GET", "/v1/data/late").status, 200)

    def test_a_rewritten_state_is_not_taken_for_a_copy_after_a_crash(self):
        cluster = self.start(3)
        node = cluster.followers()[0]
        saves = "coracle_state_sync_duration_seconds_count"  # the repair itself isn't counted
        before = node.metrics()[saves]
        self.delete(node, "member/state")
        e2e.wait_until(lambda: node.metrics()[saves] > before, "the new file's identity is saved", interval=0.2)
        node.kill()
        node.start()
        cluster.wait_until_writable()
        self.assertNotIn("was copied", node.log())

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
