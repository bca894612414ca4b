"""Vitess's own tests of its topology in etcd, also with TLS."""

# suite: named
# needs: go util-linux

from support import cluster as e2e
from support import go_suite
from support.go_suite import load_tests  # noqa: F401

PACKAGE = "vitess.io/vitess/go/vt/topo/etcd2topo"


def setUpModule():
    go_suite.build_program("vitess.io/vitess/go/cmd/vtctldclient")


class Vitess(go_suite.TestCase):
    def test_topology(self):
        self.assert_passed(self.run_suite(PACKAGE), 5)


class VitessOnEtcd(go_suite.TestCase):
    store = "etcd"

    def test_one_fails(self):
        """Vitess recognizes a lock by the lease in a keys-only range, where etcd 3.7 returns none."""
        output = self.run_suite(PACKAGE, "-test.run=^TestEtcd2Topo$").stdout
        self.assertIn("--- FAIL: TestEtcd2Topo ", output)
        self.assertIn("Unlock(test_keyspace) timed out", output)

    def test_the_others_pass(self):
        self.assert_passed(self.run_suite(PACKAGE, "-test.skip=^TestEtcd2Topo$"), 4)


if __name__ == "__main__":
    e2e.main()
