"""A test case with two data members and a witness."""

import json

from support import archiver
from support import cluster as e2e
from support.members import is_ready

SMALL = {"log-segment-bytes": 4 << 20, "snapshot-log-bytes": 8 << 20, "log-tail-bytes": 0}


ROOT = "root:secret"


def enable_authentication(node):
    archiver.call(node, "auth/user/add", {"name": "root", "password": "secret"})
    archiver.call(node, "auth/user/grant", {"user": "root", "role": "root"})
    archiver.call(node, "auth/enable", {})


def command(nodes, *arguments, **named):
    return e2e.coracle(arguments[0], "--endpoints=" + ",".join(node.endpoint() for node in nodes), *arguments[1:], **named)


class TwoAndOne(e2e.TestCase):
    def bootstrap(self, witness_prefix=(), **settings):
        """Sets self.leader, self.other and self.witness."""
        self.all = self.cluster(3, SMALL | settings)
        members = json.loads(self.all.config_file.read_text())
        members[2]["witness"] = True
        self.all.config_file.write_text(json.dumps(members))
        self.all.nodes[2].prefix = list(witness_prefix)
        self.all.start()
        e2e.wait_until(lambda: all(map(is_ready, self.all.nodes)), "all have bootstrapped")
        self.witness = self.all.nodes[2]
        self.leader = self.all.wait_for_leader(self.all.nodes[:2])
        self.other = next(node for node in self.all.nodes[:2] if node is not self.leader)
        self.written = {}

    def write(self, node, count, size=40_000):
        with node.client() as client:
            for _ in range(count):
                key = f"key-{len(self.written):06}"
                self.written[key] = key + e2e.incompressible(size)
                e2e.wait_until(lambda: client.request("PUT", f"/v1/data/{key}", self.written[key].encode()).status == 200, "a put")

    def assert_complete(self, node):
        e2e.wait_until_writable(node)
        found, path = {}, "/v1/data?prefix=key-"
        while path:
            page = node.request("GET", path).json()
            found, path = found | {item["k"]: item["v"] for item in page["data"]}, page.get("next")
        self.assertTrue(found == self.written, f"{len(found)} of {len(self.written)} keys")

    def files(self, pattern):
        return list(self.witness.data.rglob(pattern))

    def wait_until_all_have_the_log(self):
        index = self.leader.metrics()["coracle_raft_last_index"]
        e2e.wait_until(lambda: all(node.metrics()["coracle_raft_durable_index"] >= index for node in self.all.nodes), "all have the log")

    def wait_until_log_is_short(self, bytes_max):
        e2e.wait_until(lambda: self.witness.metrics()["coracle_log_bytes"] <= bytes_max, "the witness has dropped its log")
