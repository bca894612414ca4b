#!/usr/bin/env python3
"""Somebody deletes files of a running node, whose memory then has the only copy of the data."""

import shutil

from support import cluster as e2e
from support.members import wait_until_durable

VALUE = e2e.incompressible(300_000).encode()
SEGMENT_BYTES = 4 << 20


def wait_until_idle(node):
    """Waits until the node has prepared its next segment. If a file vanishes in the middle of a disk job, the node exits."""

    def has_spare():
        content = max(node.data.glob("log/*.seg")).read_bytes()
        return content == bytes(SEGMENT_BYTES)

    wait_until_durable(node)
    e2e.wait_until(has_spare, f"{node.name} has a spare segment", interval=0.1)
    e2e.wait_until_writable(node)  # this write queues behind the job that finishes the spare
    wait_until_durable(node)


def identity_of(path):
    """Returns posix_identity of src/os/disk.c, as the Raft state stores it."""

    def mix(value):
        for shift, factor in (30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1):
            value = (value ^ value >> shift) * factor % 2**64
        return value

    inode, born_ns = map(int, e2e.run("env", "LC_ALL=C", "stat", "--format=%i %.9W", path).replace(".", "").split())
    return (mix(inode ^ mix(born_ns)) | 1).to_bytes(8, "little")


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
            wait_until_idle(cluster.nodes[0])

    def test_all_members_lose_everything_while_writes_continue(self):
        cluster = self.start(3)
        for node in cluster.nodes:
            self.delete(node, "*")
        self.put_keys(cluster.wait_for_leader())
        cluster.wait_until_equal()
        leader = cluster.wait_for_leader()
        for node in sorted(cluster.nodes, key=lambda node: node is leader):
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
        state = node.data / "state"
        self.delete(node, "member/state")
        e2e.wait_until(lambda: state.exists() and identity_of(state) in state.read_bytes(), "the new file's identity is saved", interval=0.2)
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
