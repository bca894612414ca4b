#!/usr/bin/env python3
"""Tests copies of a data directory that are made file by file while the node runs, as kubeadm does before an upgrade."""

# suite: ci

import re
import shutil
import socket
import subprocess
import threading
import time

from support import cluster as e2e
from support.guide import Page

ROUNDS = 10 if e2e.QUICK else 100
WRITERS = 4

# With these settings, the node starts new segments and snapshots all the time. Compressed, the values would fill no segment.
SETTINGS = ["--snapshot-log-bytes=1MiB", "--log-segment-bytes=4MiB", "--log-tail-bytes=0", "--compression=off"]

READ_WRITES = 100


class Load:
    """Clients that write all the time. Each writes an increasing number to its own key."""

    def __init__(self, node):
        self.node, self.stopped = node, False
        self.taken = [0] * WRITERS
        self.threads = [threading.Thread(target=self.write, args=(i,)) for i in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def write(self, i):
        with self.node.client() as client:
            number = 0
            while not self.stopped:
                number += 1
                if client.put(f"key-{i}", f"{number} ".ljust(20000)).status == 200:
                    self.taken[i] = number
                time.sleep(0.002)

    def stop(self):
        self.stopped = True
        for thread in self.threads:
            thread.join()


class LiveCopyTest(e2e.TestCase):
    def node(self, directory):
        api, rpc = e2e.free_ports(2)
        flags = [*SETTINGS, f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("one", directory, ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        self.addCleanup(node.end)
        if not node.data_dir.exists():
            node.init()
        node.start()
        e2e.wait_until_writable(node)
        return node

    def test_a_copy_of_a_busy_node_starts(self):
        work_dir = self.directory()
        node = self.node(work_dir / "original")
        load = Load(node)
        self.addCleanup(load.stop)
        incomplete = 0
        for _ in range(ROUNDS):
            before = list(load.taken)
            e2e.wait_until(lambda: all(a > b for a, b in zip(load.taken, before)), "all write again")
            taken = list(load.taken)
            (work_dir / "copy").mkdir()
            result = subprocess.run(["cp", "-r", node.data_dir, work_dir / "copy"], stderr=subprocess.PIPE, text=True)
            # The node may remove an obsolete file during the copy. The copy must start without it.
            incomplete += result.returncode != 0
            for line in result.stderr.splitlines():
                self.assertIn("No such file", line)
            copy = self.node(work_dir / "copy")
            for i, number in enumerate(taken):
                self.assertGreaterEqual(int(copy.request("GET", f"/v1/data/key-{i}").json()["v"]), number)
            copy.end()
            shutil.rmtree(work_dir / "copy")
        self.assertLessEqual(incomplete, 1)

    def test_a_start_that_fails_keeps_the_record_of_a_clean_stop(self):
        node = self.node(self.directory())
        revision = node.request("PUT", "/v1/data/key", b"old").json()["revision"]
        self.assertEqual(node.stop(), 0)
        for port in node.api_port, node.rpc_port:
            with socket.create_server(("127.0.0.1", port)):
                node.start()
                node.exit_expected = True
                self.assertEqual(node.wait(), 1)

        moved = self.node(shutil.copytree(node.directory, self.directory() / "moved"))
        self.assertEqual(moved.request("GET", f"/v1/data/key?revision={revision}").json()["v"], "old")

    def test_files_that_are_marked_as_rolled_back_reuse_no_revision(self):
        for size in 1, 3:
            with self.subTest(nodes=size):
                self.roll_back_in_place(self.cluster(size).start())

    def roll_back_in_place(self, cluster):
        def put_and_stop():
            cluster.wait_until_writable()
            revision = cluster.nodes[0].request("PUT", "/v1/data/key", b"value").json()["revision"]
            cluster.wait_until_equal()
            for node in cluster.nodes:
                self.assertEqual(node.stop(), 0)
            return revision

        put_and_stop()
        for node in cluster.nodes:
            shutil.copytree(node.data, node.directory / "copy")
        cluster.start()
        newest = put_and_stop()

        # The state keeps its inode, so nothing but the marker shows the rollback.
        for node in cluster.nodes:
            for name in "log", "snapshot":
                shutil.rmtree(node.data / name)
            shutil.copytree(node.directory / "copy", node.data, dirs_exist_ok=True)
            (node.data / "rolled-back").touch(0)
        cluster.start()
        jumped = put_and_stop()
        self.assertGreater(jumped, newest + 1000)

        self.assertEqual([node for node in cluster.nodes if (node.data / "rolled-back").exists()], [])
        cluster.start()
        self.assertLess(put_and_stop(), jumped + 1000)

    def test_a_marker_that_would_not_work_stops_the_start(self):
        node = self.cluster(1).start().nodes[0]
        e2e.wait_until_writable(node)
        self.assertEqual(node.stop(), 0)
        (node.data_dir / "rolled-back").mkdir()
        for remedy in "mv", "rmdir":
            done = e2e.coracle(*node.command()[1:])
            self.assertEqual(done.returncode, 2, done)
            subprocess.run(["sh", "-c", re.search(f"`({remedy} .*)`", done.stderr)[1]], check=True)
        node.start()
        e2e.wait_until(lambda: "marked as rolled back" in node.log(), "the marker acts")

    def test_one_node_that_is_marked_as_the_manual_says_catches_up_without_a_jump(self):
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        marked, other, _ = cluster.nodes
        self.assertEqual(marked.stop(), 0)
        copy = shutil.copytree(marked.data, marked.directory / "copy")
        marked.start()
        cluster.wait_until_writable()
        revision = other.request("PUT", "/v1/data/key", b"old").json()["revision"]
        self.assertEqual(marked.stop(), 0)

        shutil.rmtree(marked.data)
        copy.rename(marked.data)
        (command,) = re.findall(r"`(touch .*?)`", Page(None, "guides/troubleshooting", "A node's disk was rolled back").text)
        e2e.run("sh", "-c", command.replace("/var/lib/coracle", str(marked.data_dir)))
        marked.start()
        cluster.wait_until_writable()
        self.assertIn("the data directory is marked as rolled back", marked.log())
        self.assertEqual(marked.request("GET", f"/v1/data/key?revision={revision}").json()["v"], "old")

    def test_a_cluster_that_was_shrunk_to_one_member_can_be_moved(self):
        cluster = self.cluster(3).start()
        kept, *others = cluster.nodes
        cluster.wait_until_writable()
        for node in others:
            node.exit_expected = True
            e2e.wait_until(lambda: e2e.coracle("member", "remove", node.name, f"--endpoints={kept.endpoint()}").returncode == 0, "the removal")
        e2e.wait_until_writable(kept)
        revision = kept.request("PUT", "/v1/data/key", b"old").json()["revision"]
        self.assertEqual(kept.stop(), 0)

        kept.data_dir = shutil.copytree(kept.data_dir, kept.directory / "moved")
        kept.start()
        e2e.wait_until_writable(kept)
        self.assertEqual(kept.request("GET", f"/v1/data/key?revision={revision}").json()["v"], "old")

    def test_readers_delay_no_write(self):
        """A virus scanner, a search or a backup reads the files all the time. It never stops, so a write that waited for it would time out."""
        for size in (1, 3):
            with self.subTest(nodes=size):
                self.write_while_files_are_read(self.cluster(size).start())

    def write_while_files_are_read(self, cluster):
        cluster.wait_until_writable()
        written = threading.Event()

        def read(node):
            with open(node.data / "log" / "metadata", "rb") as file:  # stays open
                while not written.is_set():
                    file.seek(0)
                    file.read()
                    subprocess.run(["grep", "-r", "needle", node.data], stdout=subprocess.DEVNULL)

        threads = [threading.Thread(target=read, args=(node,)) for node in cluster.nodes]
        for thread in threads:
            thread.start()
        try:
            with cluster.nodes[0].client() as client:
                for i in range(READ_WRITES):
                    self.assertEqual(client.put("during", str(i)).status, 200)
        finally:
            written.set()
            for thread in threads:
                thread.join()


if __name__ == "__main__":
    e2e.main()
