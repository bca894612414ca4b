"""Tests that clients, backups and other members see the same values, whether or not a member compresses them."""

# suite: ci

import base64
import hashlib
import json

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, call, encoded

PODS, VERSIONS, REPLICAS = 200, 3, 50
POD_BYTES = 10_000
WRITTEN_BYTES = PODS * VERSIONS * POD_BYTES


def pod_key(number):
    return f"/registry/pods/default/{number:04}"


def pod(number, version):
    """Returns text that compresses only against the other pods of its deployment."""
    template = hashlib.shake_128(b"%d" % (number // REPLICAS)).hexdigest(POD_BYTES // 2)
    return f"{template[:3000]}{number:04}{template[3004:7000]}{version}{template[7001:]}"


def put_pods(node, versions):
    for version in versions:
        for first in range(0, PODS, REPLICAS):
            pairs = [{"key": encoded(pod_key(i)), "value": encoded(pod(i, version))} for i in range(first, first + REPLICAS)]
            call(node, "kv/txn", {"success": [{"request_put": pair} for pair in pairs]})


class CompressionTest(archiver.TestCase):
    ALL_PODS = {"key": encoded("/registry/pods/"), "range_end": encoded("/registry/pods0")}

    def assert_has_pods(self, node, version, revision=0):
        found = call(node, "kv/range", {**self.ALL_PODS, "revision": revision})["kvs"]
        self.assertTrue([base64.b64decode(pair["value"]).decode() for pair in found] == [pod(i, version) for i in range(PODS)], node.name)

    def command(self, *arguments):
        done = e2e.coracle(*arguments)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def restored(self, source, *flags):
        (node,) = self.cluster(1).nodes
        self.command("restore", source, *flags, *node.command()[2:])
        node.start()
        e2e.wait_until_writable(node)
        return node

    def test_members_with_different_settings_agree(self):
        cluster = self.cluster(3)
        cluster.nodes[0].flags.append("--compression=off")
        cluster.start().wait_until_writable()
        put_pods(cluster.nodes[0], range(VERSIONS))
        revision = cluster.wait_until_equal()[0]["revision"]

        seen = []
        for node in cluster.nodes:
            self.assert_has_pods(node, VERSIONS - 1)
            self.assert_has_pods(node, VERSIONS - 2, revision - PODS // REPLICAS)
            self.assertEqual(node.request("GET", f"/v1/data/{pod_key(7)}").json()["v"], pod(7, VERSIONS - 1))
            by_value = call(node, "kv/range", {**self.ALL_PODS, "sort_target": "VALUE", "sort_order": "DESCEND", "keys_only": True})
            is_unchanged = {"key": encoded(pod_key(7)), "target": "VALUE", "value": encoded(pod(7, VERSIONS - 1))}
            self.assertTrue(call(node, "kv/txn", {"compare": [is_unchanged]})["succeeded"])
            usage = node.request("GET", "/v1/usage").json()["bytes_with_history"]
            seen.append((call(node, "maintenance/hashkv", {"revision": revision})["hash"], by_value["kvs"], usage))
        self.assertEqual(seen, [seen[0]] * 3)

        # Each member loads its own snapshot with the opposite setting.
        for node in cluster.nodes:
            self.command("backup", self.directory() / "backup", f"--endpoints={node.endpoint()}")
            node.stop()
            node.flags = cluster.flags + ([] if node is cluster.nodes[0] else ["--compression=off"])
            node.start()
            e2e.wait_until_writable(node)
            self.assert_has_pods(node, VERSIONS - 1)
            self.assertEqual(call(node, "maintenance/hashkv", {"revision": revision})["hash"], seen[0][0])

    def test_backups_are_compressed_and_restore(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        put_pods(node, range(VERSIONS))
        ours, etcds = self.directory() / "backup", self.directory() / "etcd.db"
        self.command("backup", ours, f"--endpoints={node.endpoint()}")
        self.command("backup", etcds, "--format=etcd", f"--endpoints={node.endpoint()}")
        self.assertLess(ours.stat().st_size, WRITTEN_BYTES / 10)
        self.assertIn(pod(PODS - 1, VERSIONS - 1).encode(), etcds.read_bytes())

        for source, flags in ((ours, []), (ours, ["--keep-revisions"]), (etcds, ["--keep-revisions"])):
            with self.subTest(source=source.name, flags=flags):
                self.assert_has_pods(self.restored(source, *flags), VERSIONS - 1)

    def test_an_archive_restores_compressed_values(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        put_pods(node, [0, 1])
        target = self.directory() / "archive"
        writer = Archiver(self, target, node.endpoint()).wait_until_safe()
        put_pods(node, [2])
        writer.wait_until_safe().stop()

        drill = json.loads(self.command("archive", "check", target, "--restore", "--json", f"--endpoints={node.endpoint()}"))
        self.assertEqual(drill["result"], "passed")
        self.assert_has_pods(self.restored(target), 2)


class OpaqueValuesTest(e2e.TestCase):
    def test_a_snapshot_waits_until_it_frees_something(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        value = e2e.incompressible(1_000_000).encode()

        def put(number):
            return node.request("PUT", f"/v1/data/{number}", value).json()["revision"]

        def snapshots():
            return node.log().count("creating snapshot")

        for number in range(280):
            put(number)
        self.assertLessEqual(snapshots(), 1, "by the size of the log alone, there would be three")
        before = snapshots()
        for number in range(200):
            call(node, "kv/compaction", {"revision": put(number)})
        self.assertGreater(snapshots(), before)


if __name__ == "__main__":
    e2e.main()
