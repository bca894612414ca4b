#!/usr/bin/env python3
"""Full disks. Each node has its data on a small file system of its own, which outlasts the node's restarts."""

# suite: nightly, optimized
# needs: btrfs-progs mount

import base64
import contextlib
import os
import pathlib
import subprocess
import tempfile
import unittest

from support import cluster as e2e
from support.members import change_members, member_command, wait_for_obstacle

MIB = 1 << 20
VALUE = base64.b64encode(os.urandom(500_000)).decode()


def b64(text):
    return base64.b64encode(text.encode()).decode()


def call(node, method, **body):
    return node.request("POST", f"/v3/{method}", body)


def put(node, key):
    return call(node, "kv/put", key=b64(key), value=VALUE)


def is_rejected(response):
    return b"database space exceeded" in response.body


def btrfs_mount_command(image, directory, size_mib):
    return f'truncate -s {size_mib}M "{image}" && mkfs.btrfs -q -m single "{image}" >/dev/null && mount -o loop "{image}" "{directory}"'


def btrfs_works():
    with tempfile.TemporaryDirectory() as directory:
        command = ["unshare", "--mount", "sh", "-c", btrfs_mount_command(f"{directory}/image", directory, 128)]
        return e2e.mounts_work() and subprocess.run(command, capture_output=True).returncode == 0


class Disk:
    """A tmpfs, or a btrfs, in a mount namespace that a sleeping process holds."""

    def __init__(self, test, node, size_mib, btrfs=False):
        node.data.mkdir(parents=True)
        mount = f'mount -t tmpfs -o size={size_mib}m none "{node.data}" && echo && exec cat'
        if btrfs:
            mount = f'{btrfs_mount_command(node.directory / "image", node.data, size_mib)} && echo && exec cat'
        holder = test.enterContext(subprocess.Popen(["unshare", "--mount", "sh", "-c", mount], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        test.assertTrue(holder.stdout.readline())
        node.prefix = ["nsenter", f"--target={holder.pid}", "--mount", f"--wd={node.data.parent}"]
        self.path = pathlib.Path(f"/proc/{holder.pid}/root{node.data}")

    def free_bytes(self):
        status = os.statvfs(self.path)
        return status.f_bavail * status.f_frsize

    def fill(self):
        """Takes all free space, as another process would."""
        with open(self.path / "filler", "ab", buffering=0) as file:
            for size in 1 << 16, 4096, 4096:  # btrfs finds more space after a sync
                with contextlib.suppress(OSError):
                    while file.write(bytes(size)):
                        pass
                os.fsync(file.fileno())


@unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
class FullDiskTest(e2e.TestCase):
    def start(self, *sizes_mib, btrfs=False):
        cluster = self.cluster(len(sizes_mib), {"log-segment-bytes": 4 * MIB})
        self.disks = [Disk(self, node, size, btrfs) for node, size in zip(cluster.nodes, sizes_mib)]
        cluster.start().wait_until_writable()
        return cluster

    def put_until_rejected(self, cluster, first=0):
        """Returns the number of the first key that wasn't stored."""
        for number in range(first, 1000):
            response = put(cluster.wait_for_leader(), f"key-{number:03}")
            if response.status != 200 and not is_rejected(response):  # the leader has changed
                response = put(cluster.wait_for_leader(), f"key-{number:03}")
            if is_rejected(response):
                return number
            self.assertEqual(response.status, 200, response.body)
        raise AssertionError("the disks never became full")

    def restart(self, cluster):
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        e2e.wait_until(lambda: all(node.cluster() and call(node, "kv/range", key=b64("x")).status == 200 for node in cluster.nodes), "reads")
        cluster.wait_for_leader()

    def delete_and_compact(self, node, count):
        deleted = call(node, "kv/deleterange", key=b64("key-"), range_end=b64(f"key-{count:03}"))
        self.assertEqual(deleted.status, 200, deleted.body)
        compacted = call(node, "kv/compaction", revision=deleted.json()["header"]["revision"])
        self.assertTrue(compacted.status == 200 or b"has been compacted" in compacted.body, compacted.body)  # by the members
        self.assertEqual(call(node, "maintenance/defragment").status, 200)

    def assert_recovers(self, cluster, kept_count):
        e2e.wait_until(lambda: not any(node.cluster()["disk_full"] for node in cluster.nodes), "all disks have space")
        e2e.wait_until(lambda: put(cluster.nodes[0], "afterward").status == 200, "puts pass again")
        self.restart(cluster)
        cluster.wait_until_equal()
        found = call(cluster.nodes[-1], "kv/range", key=b64("key-"), range_end=b64("key."), count_only=True).json()
        self.assertEqual(int(found.get("count", 0)), kept_count)

    def test_a_cluster_that_filled_its_disks_shrinks(self):
        cluster = self.start(100, 100, 100)
        count = self.put_until_rejected(cluster)
        self.assertGreater(count * 500_000, 35 * MIB)
        self.restart(cluster)
        self.delete_and_compact(cluster.followers()[0], count // 3)
        self.assert_recovers(cluster, count - count // 3)

    def test_another_process_fills_all_disks(self):
        """The rest of the data must fit into the ballast."""
        cluster = self.start(100, 100, 100)
        for number in range(40):
            self.assertEqual(put(cluster.nodes[0], f"key-{number:03}").status, 200)
        cluster.wait_until_equal()
        for disk in self.disks:
            disk.fill()
        count = self.put_until_rejected(cluster, 40)
        for disk in self.disks:
            disk.fill()
        self.restart(cluster)

        self.delete_and_compact(cluster.followers()[0], count - 4)
        self.assert_recovers(cluster, 4)
        for disk in self.disks:
            self.assertGreater(disk.free_bytes(), 4 * MIB)

    def test_backups_need_no_space(self):
        cluster = self.start(60)
        node, directory = cluster.nodes[0], pathlib.Path(self.directory())
        for number in range(20):  # too much for the ballast
            self.assertEqual(put(node, f"key-{number:03}").status, 200)
        self.disks[0].fill()
        self.put_until_rejected(cluster, 20)
        self.assert_json_error(node.request("POST", "/v1/snapshot"), 507, "no_space")

        count = call(node, "kv/range", key=b64("\0"), range_end=b64("\0"), count_only=True).json()["count"]
        for command in ["backup"], ["etcdctl", "snapshot", "save"]:
            saved = e2e.coracle(*command, directory / command[0], f"--endpoints={node.endpoint()}")
            self.assertEqual(saved.returncode, 0, saved.stderr)
            self.assertIn(f"keys {count} ", e2e.coracle("backup", "--check", directory / command[0]).stdout)
        self.assertEqual(node.stop(), 0)

    @unittest.skipUnless(btrfs_works(), "btrfs can't be mounted")
    def test_a_file_system_that_needs_space_to_overwrite(self):
        cluster = self.start(128, btrfs=True)
        node = cluster.nodes[0]
        for number in range(20):
            self.assertEqual(put(node, f"key-{number:03}").status, 200)
        self.disks[0].fill()
        count = self.put_until_rejected(cluster, 20)
        self.assertEqual(node.stop(), 0)
        self.disks[0].fill()
        cluster.start().wait_for_leader()
        self.delete_and_compact(node, count - 1)
        self.assert_recovers(cluster, 1)

    def recover_on_a_full_disk(self, btrfs):
        cluster = self.start(200, 200, 200, btrfs=btrfs)
        survivor, *lost = cluster.nodes
        e2e.wait_until(lambda: put(survivor, "kept").status == 200, "a write")
        self.disks[0].fill()
        for node in lost:
            node.kill()
        wait_for_obstacle(survivor, "no_quorum")
        gone = ",".join(node.name for node in lost)
        done = e2e.coracle("recover", "--run", f"--gone={gone}", f"--data-dir={survivor.data_dir}", prefix=survivor.prefix)
        self.assertEqual(done.returncode, 0, done)
        e2e.wait_until(lambda: call(survivor, "kv/range", key=b64("kept"), count_only=True).json().get("count") == "1", "a read")

    def test_a_lack_of_inodes_is_not_called_a_full_disk(self):
        cluster = self.start(200)
        node, disk = cluster.nodes[0], self.disks[0]
        e2e.run(*node.prefix, "mount", "-o", "remount,nr_inodes=64", node.data)
        with contextlib.suppress(OSError):
            for number in range(64):
                (disk.path / f"other-{number}").touch()
        count = self.put_until_rejected(cluster)

        there = f"--endpoints={node.endpoint()}"
        e2e.wait_until(lambda: "has run out of inodes" in e2e.coracle("doctor", there).stdout, "the doctor names the cause")
        said = [node.log(), e2e.coracle("doctor", there).stdout, e2e.coracle("status", there).stdout, node.request("PUT", "/v1/data/k", b"v").body.decode()]
        for text in said:
            self.assertIn("inodes", text)
            self.assertNotRegex(text, r"\bfull\b")

        for other in disk.path.glob("other-*"):
            other.unlink()
        self.assert_recovers(cluster, count)

    def test_a_fork_needs_no_space(self):
        self.recover_on_a_full_disk(btrfs=False)

    @unittest.skipUnless(btrfs_works(), "btrfs can't be mounted")
    def test_a_fork_takes_the_ballast_if_overwriting_needs_space(self):
        self.recover_on_a_full_disk(btrfs=True)

    def test_small_disks_of_followers_keep_their_reserve(self):
        cluster = self.start(400, 60, 80)
        count = self.put_until_rejected(cluster)
        # At first, only a full leader may reject a put. A full follower may also make space again, by a snapshot.
        while not (all(node.cluster()["disk_full"] for node in cluster.nodes[1:]) and is_rejected(put(cluster.nodes[0], "more"))):
            count = self.put_until_rejected(cluster, count)
        self.assertFalse(cluster.nodes[0].cluster()["disk_full"])
        self.delete_and_compact(cluster.nodes[0], count)
        self.assert_recovers(cluster, 0)

    def test_a_member_is_not_removed_if_the_rest_would_need_a_full_disk(self):
        cluster = self.start(400, 400, 60)
        first, second, full = cluster.nodes
        self.disks[2].fill()
        e2e.wait_until(lambda: put(first, "more").status == 200 and full.cluster()["disk_full"], "the third disk is full")
        # This succeeds once all members have been connected long enough to count as healthy.
        change_members("remove", change_members("add", "127.0.0.1:1", "--learner", nodes=[first]).split()[1].rstrip(";"), nodes=[first])

        self.assertIn("unhealthy_cluster", member_command("remove", second.name, nodes=[first]).stderr)
        self.assertEqual(put(first, "still").status, 200)
        change_members("remove", full.name, nodes=[first])

    def test_history_never_fills_the_small_disk_of_a_follower(self):
        """Nobody compacts, and the disk is smaller than the usual log."""
        cluster = self.start(400, 400, 50)
        large, _, small = cluster.nodes
        if cluster.wait_for_leader() is small:
            self.assertEqual(e2e.coracle("move-leader", large.name, f"--endpoints={small.endpoint()}").returncode, 0)
        for _ in range(140):
            self.assertEqual(put(large, "key").status, 200)
        cluster.wait_until_equal()
        self.assertLess(small.metrics()["coracle_store_history_bytes"], 12 * MIB)
        self.assertIn("compacting history early because disk space is short", small.log())
        self.assertRegex(e2e.coracle("doctor", f"--endpoints={large.endpoint()}").stdout, r"disk\s+can't\s+hold\s+more\s+history")

    def test_updates_never_fill_a_disk_that_is_smaller_than_the_usual_log(self):
        cluster = self.start(40)
        node = cluster.nodes[0]
        for _ in range(200):
            if is_rejected(put(node, "key")):  # a snapshot is still being written
                e2e.wait_until(lambda: put(node, "key").status == 200, "the put passes")

    def test_leases_and_alarms_end_on_a_full_disk(self):
        cluster = self.start(60)
        node = cluster.nodes[0]
        for lease in 1, 2:
            self.assertEqual(call(node, "lease/grant", ID=lease, TTL=3600).status, 200)
        self.disks[0].fill()
        self.put_until_rejected(cluster)
        self.assertTrue(is_rejected(call(node, "lease/grant", TTL=5)))
        self.assertEqual(call(node, "lease/keepalive", ID=2).status, 200)
        self.assertEqual(call(node, "lease/revoke", ID=1).status, 200)
        self.assertEqual(call(node, "maintenance/alarm", action="DEACTIVATE", memberID=1, alarm="NOSPACE").status, 200)

    def test_useless_deletes_leave_the_way_out(self):
        cluster = self.start(60)
        node = cluster.nodes[0]
        for number in range(30):  # too much for the ballast
            self.assertEqual(put(node, f"key-{number:03}").status, 200)
        self.disks[0].fill()
        count = self.put_until_rejected(cluster, 30)

        for _ in range(300):  # more than the segment and the ballast hold
            self.assertTrue(is_rejected(call(node, "kv/deleterange", key=b64(os.urandom(25_000).hex()))))
        self.delete_and_compact(node, count - 1)
        self.assert_recovers(cluster, 1)

    def test_reads_survive_deletes_that_use_up_every_reserve(self):
        cluster = self.start(60)
        node = cluster.nodes[0]
        keys = [b64(os.urandom(20_000).hex()) for _ in range(400)]  # a delete takes as much log as the key took
        for key in keys:
            self.assertEqual(call(node, "kv/put", key=key).status, 200)
        self.disks[0].fill()
        self.put_until_rejected(cluster)

        count = 0
        while not is_rejected(response := call(node, "kv/deleterange", key=keys[count])):
            self.assertEqual(response.status, 200)
            count += 1
        self.assertGreater(count * 40_000, 4 * MIB, "the deletes got more than one segment")
        self.restart(cluster)
        (self.disks[0].path / "filler").unlink()
        e2e.wait_until(lambda: put(node, "afterward").status == 200, "puts pass again")


if __name__ == "__main__":
    e2e.main()
