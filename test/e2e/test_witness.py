"""Tests two members with data and a witness, as real processes."""

import json

import cluster as e2e

SMALL = {"log-segment-bytes": 4 << 20, "snapshot-log-bytes": 8 << 20, "log-tail-bytes": 0}


class TwoAndOne(e2e.TestCase):
    def found(self, **settings):
        """Sets self.leader, self.other and self.witness."""
        self.all = self.cluster(3, SMALL | settings)
        members = json.loads(self.all.config_file.read_text())
        members[2]["witness"] = True
        self.all.config_file.write_text(json.dumps(members))
        self.all.start()
        self.witness = self.all.nodes[2]
        self.leader = self.all.wait_for_leader(self.all.nodes[:2])
        self.other = next(node for node in self.all.nodes[:2] if node is not self.leader)
        self.written = {}

    def write(self, node, count, size=40_000):
        with node.client() as client:
            for _ in range(count):
                key = f"key-{len(self.written):06}"
                self.written[key] = key + "x" * size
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

    def wait_until_log_is_short(self, bytes_max):
        e2e.wait_until(lambda: self.witness.metrics()["coracle_log_bytes"] <= bytes_max, "the witness has dropped its log")


class FailuresTest(TwoAndOne):
    def test_the_log_stays_short_without_a_snapshot_also_after_a_crash(self):
        self.found()
        for _ in range(2):
            self.write(self.leader, 400)
            self.wait_until_log_is_short(2 * SMALL["log-segment-bytes"])
            self.witness.kill()
            self.witness.start()
            e2e.wait_until(lambda: (self.witness.cluster() or {}).get("leader"), "the witness is back")
        self.assertNotIn("catch", self.witness.log())
        self.assertEqual(self.files("*.snap"), [])
        self.leader.kill()
        self.assert_complete(self.other)

    def write_without_the_other_member(self, count):
        self.write(self.leader, 100)
        self.other.kill()
        self.write(self.leader, count)

    def lose_the_leaders_disk(self):
        self.leader.kill()
        self.leader.wipe()
        self.witness.kill()
        self.witness.start()
        self.other.start()
        self.assert_complete(self.other)
        self.assertIn("became leader", self.witness.log())
        self.leader.start()
        e2e.wait_until(lambda: "log is complete again" in self.leader.log(), "the wiped member votes again")
        self.other.kill()
        self.assert_complete(self.leader)

    def test_a_member_gets_what_it_missed_from_the_log_of_the_witness(self):
        self.found()
        self.write_without_the_other_member(20)
        self.assertEqual(self.files("*.snap"), [])
        self.lose_the_leaders_disk()

    def test_a_member_gets_what_it_missed_from_a_snapshot_that_the_witness_keeps(self):
        self.found(**{"snapshot-state-percent": 10})
        self.write_without_the_other_member(1000)
        e2e.wait_until(lambda: "snapshot counts" in self.witness.log(), "the witness has a snapshot")
        self.wait_until_log_is_short(36 << 20)
        self.lose_the_leaders_disk()
        self.assertIn("snapshot is sent", self.witness.log())
        self.assertNotIn("snapshot begins", self.witness.log())

    def test_a_wiped_member_and_the_witness_wait_for_the_other_one(self):
        self.found()
        self.write(self.leader, 100)
        self.other.kill()
        self.leader.kill()
        self.leader.wipe()
        self.leader.start()
        e2e.wait_until(lambda: f"missing={self.other.name}" in self.leader.log().replace('"', ""), "the node says for whom it waits")
        self.assertNotEqual(self.leader.request("GET", "/readyz").status, 200)
        self.other.start()
        self.assert_complete(self.leader)

    def test_a_wiped_witness_votes_again(self):
        self.found()
        self.write(self.leader, 300)
        self.witness.kill()
        self.witness.wipe()
        self.witness.start()
        e2e.wait_until(lambda: "log is complete again" in self.witness.log(), "the witness votes again")
        self.leader.kill()
        self.assert_complete(self.other)


if __name__ == "__main__":
    e2e.main()
