"""Tests the comparison of two clusters with the same data. One is made from the other, and then they change
independently."""

# suite: ci

import shutil

from support import cluster as e2e


class CompareTest(e2e.TestCase):
    def setUp(self):
        self.old, self.new = self.cluster(1).start().nodes[0], self.cluster(1).nodes[0]
        self.wait_until_ready(self.old)
        for i in range(3):
            self.run_old("put", f"key{i}", "value")
        self.lease = self.run_old("lease", "grant", "1000").split()[0]
        self.run_old("put", "leased", "value", f"--lease={self.lease}")
        self.run_old("del", "key0")
        file = self.old.data.parent / "last.db"
        self.run_old("backup", file, "--format=etcd")
        restored = e2e.coracle("restore", file, "--keep-revisions", *self.new.command()[2:])
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.new.start()
        self.wait_until_ready(self.new)

    def wait_until_ready(self, node):
        def ready():
            try:
                return node.request("GET", "/readyz").status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(ready, "the node is ready")

    def run_old(self, *command):
        done = e2e.coracle(*command, f"--endpoints={self.old.endpoint()}")
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def compare(self, exit_code, *flags):
        done = e2e.coracle("compare", self.new.endpoint(), f"--endpoints={self.old.endpoint()}", *flags)
        self.assertEqual(done.returncode, exit_code, done)
        return done.stdout

    def test_a_revoked_lease_is_no_difference_and_a_write_is_one(self):
        self.assertRegex(self.compare(0), r"^equal: 3 keys, 5 changes since the last compaction, 1 lease, users.* at revision 6\n$")
        self.run_old("lease", "revoke", self.lease)
        output = self.compare(0)
        self.assertRegex(output, r"^equal: 3 keys, 5 changes .* at revision 6\n")
        self.assertIn("leases in one cluster only: 1; keys deleted with them: 1; these don't count", output)
        self.run_old("put", "late", "value")
        self.run_old("del", "key1")
        output = self.compare(1)
        self.assertIn('key "late": changed in the first only\nkey "key1": changed in the first only\n2 differences', output)

    def test_a_key_that_is_deleted_while_its_lease_lives_is_a_difference(self):
        self.run_old("del", "leased")
        self.assertIn('key "leased": changed in the first only\n1 difference', self.compare(1))

    def test_a_cluster_is_not_compared_with_itself(self):
        cluster = self.cluster(2).start()
        cluster.wait_until_writable()
        first, second = (node.endpoint() for node in cluster.nodes)
        for other, *flags in [first], [second], [second, "--values-only"]:
            done = e2e.coracle("compare", other, f"--endpoints={first}", *flags)
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertIn(f"{first} and {other} belong to the same cluster", done.stderr)
        self.assertEqual(cluster.nodes[0].request("POST", "/v3/lease/leases", {}).json().get("leases", []), [])

    def test_a_copy_with_the_same_ids_is_compared(self):
        self.new.stop()
        self.old.stop()
        shutil.rmtree(self.new.data)
        shutil.copytree(self.old.data, self.new.data)
        for node in self.old, self.new:
            node.start()
            self.wait_until_ready(node)
        headers = [node.request("POST", "/v3/maintenance/status", {}).json()["header"] for node in (self.old, self.new)]
        self.assertEqual(*((header["cluster_id"], header["member_id"]) for header in headers))
        self.assertRegex(self.compare(0), r"^equal: 3 keys, .* 1 lease, users.* at revision 6\n$")

    def test_authentication_is_a_difference(self):
        for node in self.old, self.new:
            for command in ["user", "add", "root:secret"], ["user", "grant-role", "root", "root"]:
                e2e.run(e2e.BINARY, "etcdctl", *command, f"--endpoints={node.endpoint()}")
        self.run_old("auth", "enable")
        self.assertRegex(self.compare(1, "--user=root:secret"), r"^authentication: enabled in the first only\n1 difference")
        self.assertRegex(self.compare(0, "--user=root:secret", "--values-only"), "^equal")
        e2e.run(e2e.BINARY, "auth", "enable", f"--endpoints={self.new.endpoint()}")
        self.assertRegex(self.compare(0, "--user=root:secret"), "^equal")

    def test_a_compaction_that_leaves_nothing_in_common(self):
        self.run_old("put", "late", "value")
        self.run_old("compact", "7")
        self.assertEqual(self.compare(1), "")

    def test_a_compaction_during_the_comparison(self):
        def compact(*_):
            body = {"revision": self.new.cluster()["revision"]}
            return self.new.request("POST", "/v3/kv/compaction", body).status == 200

        interceptor = e2e.Interceptor(self.new, "Watch/Watch", compact)
        done = e2e.coracle("compare", interceptor.endpoint, f"--endpoints={self.old.endpoint()}")
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertIn("its history was compacted during the comparison; retry", done.stderr)


if __name__ == "__main__":
    e2e.main()
