"""Cilium's own tests of its etcd client, its shared store, and its allocator of identities. Some of them use no store."""

# suite: named
# needs: go util-linux

from support import cluster as e2e
from support import go_suite
from support.go_suite import load_tests  # noqa: F401

PACKAGE = "github.com/cilium/cilium/pkg/kvstore"
PORT = 4002


class Cilium(go_suite.TestCase):
    def test_client(self):
        self.assert_passed(self.run_suite(PACKAGE, port=PORT), 75)

    def test_store(self):
        self.assert_passed(self.run_suite(f"{PACKAGE}/store", port=PORT), 31)

    def test_allocator(self):
        self.assert_passed(self.run_suite(f"{PACKAGE}/allocator", port=PORT), 6)


class CiliumOnEtcd(Cilium):
    store = "etcd"


if __name__ == "__main__":
    e2e.main()
