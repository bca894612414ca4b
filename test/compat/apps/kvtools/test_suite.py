"""The tests that come with kvtools/etcdv3, which is Traefik's client."""

# needs: go util-linux

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import go_suite
from go_suite import e2e, load_tests  # noqa: F401


class Kvtools(go_suite.TestCase):
    def test_store(self):
        self.assert_passed(self.run_suite("github.com/kvtools/etcdv3", port=4001), 3)


class KvtoolsOnEtcd(Kvtools):
    store = "etcd"


if __name__ == "__main__":
    e2e.main()
