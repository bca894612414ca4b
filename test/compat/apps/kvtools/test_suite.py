"""The tests that come with kvtools/etcdv3, which is Traefik's client."""

# suite: named
# needs: go util-linux

from support import cluster as e2e
from support import go_suite
from support.go_suite import load_tests  # noqa: F401


class Kvtools(go_suite.TestCase):
    def test_store(self):
        self.assert_passed(self.run_suite("github.com/kvtools/etcdv3", port=4001), 3)


class KvtoolsOnEtcd(Kvtools):
    store = "etcd"


if __name__ == "__main__":
    e2e.main()
