#!/usr/bin/env python3
"""Tests snapshots as --archive. test/compat/etcd-releases runs the same cases with other releases of etcd."""

# suite: nightly
# needs: go

from support import cluster as e2e
from support import etcd_snapshot_cases


class OfEtcd(etcd_snapshot_cases.SnapshotTest):
    """With the etcd of go.mod."""


class OfCoracle(etcd_snapshot_cases.SnapshotTest):
    def start_store(self):
        node = self.cluster(1).start().nodes[0]
        e2e.wait_until(node.cluster, "the node serves")
        return node

    def stop_store(self):
        self.store.kill()

    def test_a_backup_in_coracles_own_format_is_read_too(self):
        path = self.directory() / "backup"
        self.succeeds("backup", path, self.endpoints)
        self.assertEqual(self.succeeds("get", "app/color", "--rev=8", f"--archive={path}"), "blue\n")

        path.write_bytes(path.read_bytes()[:-1] + bytes([path.read_bytes()[-1] ^ 1]))
        self.assert_fails("the SHA-256 doesn't match", "get", "other", f"--archive={path}")


if __name__ == "__main__":
    e2e.main()
