"""Tests that a restored cluster never uses a revision again that a client may have seen, whatever was restored or recovered before."""

# suite: ci
# needs: libfaketime

import base64
import glob
import random
import unittest

from support import cluster as e2e
from support.members import is_ready, wait_for_obstacle


def put(node, key="key", value="value"):
    """Returns the revision."""
    e2e.wait_until_writable(node)
    return e2e.wait_until(lambda: node.request("POST", "/v1/data", {"k": key, "v": value}).json().get("revision"), "a write")


class RevisionsTest(e2e.TestCase):
    def setUp(self):
        (self.original,) = self.cluster(1).start().nodes
        self.first = self.save(self.original)

    def save(self, node):
        self.saved_revision, file = put(node, value="saved"), self.directory() / "backup"
        e2e.run(e2e.BINARY, "backup", file, f"--endpoints={node.endpoint()}")
        return file

    def restore(self, file, *flags, size=1):
        """Returns the nodes, which aren't started."""
        nodes = self.cluster(size).nodes
        for node in nodes:
            e2e.run(e2e.BINARY, "restore", file, *flags, *node.command()[2:])
        return nodes

    def restore_with_etcdutl(self, file, *flags):
        """Returns a single node, which isn't started."""
        (node,) = self.cluster(1).nodes
        url = f"http://127.0.0.1:{node.rpc_port}"
        member = f"--name={node.name}", f"--initial-cluster={node.name}={url}", f"--initial-advertise-peer-urls={url}"
        e2e.run(e2e.BINARY, "etcdutl", "snapshot", "restore", file, f"--data-dir={node.data_dir}", *member, *flags)
        return node

    def assert_starts_above(self, seen, nodes):
        """The very first response must be above `seen`, and a watch must learn that it has missed something. Returns a later revision."""

        def first_revision():
            try:
                response = nodes[-1].request("POST", "/v3/kv/range", {"key": "a2V5", "serializable": True})
            except e2e.Unavailable:
                return None
            return response.status == 200 and int(response.json()["header"]["revision"])

        for node in nodes:
            node.start()
        self.assertGreater(e2e.wait_until(first_revision, "a response"), seen)
        watch = e2e.coracle("watch", "key", f"--rev={seen + 1}", f"--endpoints={nodes[-1].endpoint()}")
        self.assertIn("compacted", watch.stderr)
        revision = put(nodes[0])
        self.assertLess(revision, 2**53)
        return revision

    def test_any_backup_starts_above_all_earlier_restores(self):
        (node,) = self.restore(self.first)
        seen = self.assert_starts_above(put(self.original), [node])
        of_a_restored_cluster = self.save(node)
        seen = put(node)
        for file in (of_a_restored_cluster, of_a_restored_cluster, self.first, self.save(self.original)):
            seen = self.assert_starts_above(seen, self.restore(file))

    def test_etcdutl_jumps_by_default(self):
        seen = put(self.original)
        for flags in [], ["--mark-compacted"], ["--bump-revision=1"]:
            seen = self.assert_starts_above(seen, [self.restore_with_etcdutl(self.first, *flags)])

    def test_etcdutl_keeps_the_revisions_with_a_bump_of_0(self):
        old_revision = put(self.original, value="old")
        node = self.restore_with_etcdutl(self.save(self.original), "--bump-revision=0")
        node.start()
        self.assertLess(put(node), self.saved_revision + 1000)
        self.assertEqual(node.request("GET", f"/v1/data/key?revision={old_revision}").json()["v"], "old")

    def test_a_forgotten_force_new_cluster_does_not_split_the_restored_cluster(self):
        nodes = self.restore(self.first, size=3)
        nodes[0].environment = {"CORACLE_FORCE_NEW_CLUSTER": "true"}
        for node in nodes:
            node.start()
        put(nodes[1], value="shared")
        put(nodes[0], key="other")
        self.assertEqual(nodes[0].request("GET", "/v1/data/key").json()["v"], "shared")
        self.assertIn("this node doesn't fork", nodes[0].log())

    def test_members_agree_and_jump_once_and_a_recovery_does_not_get_ahead_of_the_next_restore(self):
        nodes = self.restore(self.first, size=3)
        seen = self.assert_starts_above(self.saved_revision, nodes[:2])
        nodes[2].start()
        e2e.wait_until(lambda: all(map(is_ready, nodes)), "all vote")
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start()
        e2e.wait_until_writable(nodes[0])
        e2e.wait_until_equal(nodes)
        self.assertEqual(nodes[2].request("GET", f"/v1/data/key?revision={seen}").status, 200)

        for node in nodes[1:]:
            node.kill()
        # A member that restarted before its key was recorded counts as unknown. The command then says to retry in a minute.
        command = wait_for_obstacle(nodes[0], "no_quorum").split()[1:] + ["--run", f"--gone={nodes[1].name},{nodes[2].name}"]
        e2e.wait_until(lambda: e2e.coracle(*command).returncode == 0, "the recovery")
        self.assert_starts_above(put(nodes[0]), self.restore(self.first))

    def test_a_machine_that_has_missed_a_second_restore_stays_out(self):
        cluster = self.cluster(3, {"cluster-secret-file": e2e.write_secret(self.directory() / "secret")})
        first, second, missed = cluster.nodes

        def restore_and_start(*nodes):
            for node in nodes:
                e2e.run(e2e.BINARY, "restore", self.first, *node.command()[2:])
                node.start()

        # A member that is restored later than the first election still joins.
        restore_and_start(first, second)
        put(first, value="first attempt")
        restore_and_start(missed)
        for _ in range(20):
            put(missed, value="first attempt")
        cluster.wait_until_equal()

        for node in cluster.nodes:
            node.stop()
        first.wipe()
        second.wipe()
        restore_and_start(first, second)
        put(first, value="second attempt")
        missed.start()
        e2e.wait_until(lambda: "reject" in missed.log().rpartition("starting")[2] or "split" in missed.log(), "they have met")

        put(second, "other")
        self.assertEqual([node.request("GET", "/v1/data/key").json()["v"] for node in (first, second)], ["second attempt"] * 2)
        self.assertFalse(is_ready(missed))

        missed.stop()
        missed.wipe()
        restore_and_start(missed)
        put(missed, "third")
        self.assertEqual(missed.request("GET", "/v1/data/key").json()["v"], "second attempt")

    def test_each_restore_onto_one_node_is_a_fork_of_its_own(self):
        """Otherwise the members that have joined an earlier attempt would stop it."""
        (node,) = self.restore(self.first)
        node.start()
        e2e.wait_until(lambda: (node.cluster() or {}).get("fork_id"), "the node has drawn a fork ID")

    def test_the_jump_is_kept_in_a_backup_of_a_node_that_never_ran(self):
        (node,), file = self.restore(self.first), self.directory() / "backup"
        e2e.run(e2e.BINARY, "backup", file, f"--data-dir={node.data_dir}")
        self.assert_starts_above(put(self.original) + 1000, self.restore(file, "--keep-revisions"))

    def test_a_bump_beyond_the_clock_is_honored_up_to_what_json_can_hold(self):
        (node,) = self.restore(self.first, f"--bump-revision={5 * 10**15}")
        seen = self.assert_starts_above(self.saved_revision + 5 * 10**15 - 1, [node])
        self.assertIn("ahead of the clock", node.log())
        file = self.save(node)
        self.assert_starts_above(seen + 10**11, self.restore(file))

        for command in (["restore", file, "--id=one"], ["etcdutl", "snapshot", "restore", file, "--skip-hash-check"]):
            rejected = e2e.coracle(*command, f"--bump-revision={5 * 10**15}", f"--data-dir={self.directory()}")
            self.assertEqual(rejected.returncode, 1, rejected)
            self.assertIn("use at most 39999", rejected.stderr)

    def test_members_with_different_bumps_are_different_clusters(self):
        def cluster_id(*flags):
            return e2e.run(e2e.BINARY, "restore", self.first, "--id=one", f"--data-dir={self.directory()}", *flags).splitlines()[-1]

        self.assertEqual(len({cluster_id(), cluster_id(), cluster_id("--bump-revision=1"), cluster_id("--bump-revision=2")}), 3)

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_a_clock_that_was_never_set_still_jumps(self):
        (node,) = self.restore(self.first)
        library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0]
        node.environment |= {"LD_PRELOAD": library, "FAKETIME": "@2000-01-01 00:00:00", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.assert_starts_above(self.saved_revision + 10**11, [node])
        self.assertIn("ahead of the clock", node.log())


class FileSizeTest(e2e.TestCase):
    def test_a_backup_whose_size_suggests_a_checksum(self):
        """A downloaded backup ends with a SHA-256, 32 bytes past a multiple of 512. One that is made from files has none, and any size."""
        file, value = self.directory() / "backup", random.Random(1).randbytes(10000)
        length = 600
        for _ in range(15):
            (node,) = self.cluster(1).start().nodes
            e2e.wait_until_writable(node)
            node.request("POST", "/v3/kv/put", {"key": "a2V5", "value": base64.b64encode(value[:length]).decode()})
            node.stop()
            e2e.run(e2e.BINARY, "backup", file, f"--data-dir={node.data.parent}", "--format=coracle")
            length += (32 - file.stat().st_size) % 512
            if file.stat().st_size % 512 == 32:
                break
        self.assertEqual(file.stat().st_size % 512, 32)

        def restore():
            return e2e.coracle("etcdutl", "snapshot", "restore", file, f"--data-dir={self.directory()}/new")

        self.assertEqual((done := restore()).returncode, 0, done)
        intact = file.read_bytes()
        for at in 0, 16, len(intact) // 2, len(intact) - 1:
            file.write_bytes(intact[:at] + bytes([intact[at] ^ 1]) + intact[at + 1 :])
            self.assertEqual((done := restore()).returncode, 1, done)


if __name__ == "__main__":
    e2e.main()
