"""Tests stale disks, which lack state that their member has acknowledged: restored, copied, or in use twice."""

# suite: ci

import contextlib
import http.client
import json
import re
import shutil
import unittest

from support import cluster as e2e
from support.archiver import encoded, put
from support.members import is_ready
from support.witnesses import TwoAndOne

KEYS = 20


class StaleDiskTest(e2e.TestCase):
    def write(self, node, prefix):
        with node.client() as client:
            for number in range(KEYS):
                e2e.wait_until(lambda: client.put(f"{prefix}-{number}", "x").status == 200, "a write succeeds")

    def assert_all_have(self, cluster, prefix):
        def has_keys(node):
            response = node.request("GET", f"/v1/data?prefix={prefix}-&keys_only=true")
            return response.status == 200 and len(response.json()["data"]) == KEYS

        for node in cluster.nodes:
            e2e.wait_until(lambda: has_keys(node), f"{node.name} has all of {prefix}")

    def assert_unavailable(self, node, method, path):
        e2e.wait_until(lambda: node.cluster() is not None, "it responds")
        self.assertEqual(node.request(method, path, b"x" if method == "PUT" else None, timeout_s=60).status, 503)

    def put_back(self, node, copy):
        shutil.rmtree(node.data)
        shutil.copytree(copy, node.data)

    def test_a_stale_disk_does_not_outvote_a_newer_log(self):
        """Only one member has the latest writes. The others form a quorum, but must wait for it."""
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        stale, up_to_date, third = cluster.nodes
        for stopped in (True, False):  # copies a member that stopped, and one that runs
            with self.subTest(stopped=stopped):
                prefix = f"since-{stopped}"
                copy = cluster.directory / f"copy-{stopped}"
                if stopped:
                    self.assertEqual(stale.stop(), 0)
                shutil.copytree(stale.data, copy)
                if stopped:
                    stale.start()
                    cluster.wait_until_writable()
                e2e.wait_until(lambda: all(m["reachable"] for m in third.cluster()["members"]), "all are connected")
                e2e.wait_until(lambda: stale.request("GET", "/readyz").status == 200, "it votes")
                third.kill()
                self.write(up_to_date, prefix)
                stale.kill()
                up_to_date.kill()
                self.put_back(stale, copy)
                stale.start()
                third.start()
                e2e.wait_until(lambda: re.search("will not vote until it has caught up|copied while the member was running", stale.log()), "it knows")
                self.assert_unavailable(stale, "PUT", "/v1/data/between")
                up_to_date.start()
                cluster.wait_until_writable()
                self.assert_all_have(cluster, prefix)
                stale.log_file.unlink()

    def test_a_copy_beside_the_original_stays_out(self):
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        original = cluster.nodes[2]
        copy = cluster.directory / "copy"
        shutil.copytree(original.data_dir, copy / "data")
        (copy / "data" / "member" / "state.lock").unlink(missing_ok=True)
        api, rpc = e2e.free_ports(2)
        second = e2e.Node(original.name, copy, ("127.0.0.1", api), ("127.0.0.1", rpc), original.flags)
        members = json.loads(cluster.config_file.read_text())
        members[2] = {**members[2], "rpc_url": f"127.0.0.1:{rpc}", "api_url": f"127.0.0.1:{api}"}
        config = copy / "cluster.json"
        config.write_text(json.dumps(members))
        second.flags = [f"--cluster-config-path={config}"]
        second.start()
        try:
            e2e.wait_until(lambda: "code=wrong_address" in second.log(), "the copy says why")
            self.write(original, "beside")
        finally:
            second.end()
        self.write(original, "after")
        self.assert_all_have(cluster, "after")

    def test_all_run_on_copies(self):
        """A copy may lack the last writes, so a majority isn't enough. All voters together are."""
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        self.write(cluster.nodes[0], "before")
        cluster.wait_until_equal()
        for node in cluster.nodes:
            shutil.copytree(node.data, cluster.directory / "copies" / node.name)
        for node in cluster.nodes:
            node.kill()
            self.put_back(node, cluster.directory / "copies" / node.name)
        *first, last = cluster.nodes
        for node in first:
            node.start()
        for node in first:
            e2e.wait_until(lambda: "copied while the member was running" in node.log(), "it says so")
            self.assert_unavailable(node, "PUT", "/v1/data/between")
        first[0].stop()  # the suspicion outlasts a clean restart
        first[0].start()
        self.assert_unavailable(first[0], "PUT", "/v1/data/between")
        last.start()
        cluster.wait_until_writable()
        self.assert_all_have(cluster, "before")


class RevisionsTest(TwoAndOne):
    """A watcher has seen writes that the copies lack. It must not take the next writes for those."""

    def restart(self, cluster, copied):
        """Returns the last revision before the restart."""
        e2e.wait_until(lambda: all(map(is_ready, cluster.nodes)), "all take part")
        cluster.wait_until_equal(cluster.nodes[:2])
        copies = self.directory()
        for node in copied:
            node.pause()
            shutil.copytree(node.data, copies / node.name)
            node.resume()
        e2e.wait_until_writable(cluster.nodes[0])
        seen = [put(cluster.nodes[0], "key") for _ in range(5)][-1]

        for node in cluster.nodes:
            node.kill()
        for node in copied:
            shutil.rmtree(node.data)
            shutil.copytree(copies / node.name, node.data)
        cluster.start()
        e2e.wait_until(lambda: all(map(is_ready, cluster.nodes)), "all have recovered")
        return seen

    def resume_watch(self, node, seen):
        """Makes one more change. Returns what a watch from after `seen` gets first."""
        self.assertGreater(put(node, "key", "next"), seen)
        connection = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
        with contextlib.closing(connection):
            connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encoded("key"), "start_revision": seen + 1}}))
            results = (json.loads(line)["result"] for line in connection.getresponse())
            return next(result for result in results if "events" in result or "canceled" in result)

    def assert_only_copies_of_all_jump(self, cluster):
        node = cluster.nodes[0]
        self.assertIn("compact_revision", self.resume_watch(node, self.restart(cluster, cluster.nodes)))

        for copied in [[], cluster.nodes[1:2]] if len(cluster.nodes) > 1 else [[]]:
            result = self.resume_watch(node, self.restart(cluster, copied))
            self.assertEqual(result["events"][-1]["kv"]["value"], encoded("next"))

    def test_one_member(self):
        self.assert_only_copies_of_all_jump(self.cluster(1).start())

    def test_three_members(self):
        self.assert_only_copies_of_all_jump(self.cluster(3).start())

    def test_two_members_and_a_witness(self):
        self.bootstrap()
        self.assert_only_copies_of_all_jump(self.all)


class WipedTest(e2e.TestCase):
    def test_an_emptied_member_with_another_token(self):
        cluster = self.cluster(3, {"initial-cluster-token": "one"}).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        node.kill()
        node.wipe()
        given = list(node.flags)
        node.flags.append("--initial-cluster-token=two")
        node.start()
        others = cluster.nodes[1:]
        e2e.wait_until(lambda: any("a different cluster token" in other.log() for other in others), "it is rejected")
        self.assertNotIn("disk was wiped", node.log())
        node.kill()
        node.flags = given
        node.start()
        e2e.wait_until(lambda: "recovery finished: the log has caught up" in node.log(), "with the right one it joins")


if __name__ == "__main__":
    unittest.main()
