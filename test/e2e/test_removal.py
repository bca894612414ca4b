"""Tests that the files of a former member give no access. The tests forge root's auth token from these files, as whoever finds the disk could."""

# suite: nightly

import json
import re
import subprocess

from support import cluster as e2e
from support.members import FAST, Machines, member_command, wait_for_members, wait_until_durable
from support.tokens import forge_tokens, is_root, log_in

AS_ROOT = {"CORACLE_USER": "root:secret"}


class RemovalTest(e2e.TestCase):
    def setUp(self):
        self.machines = Machines(self, 4, {**FAST, "compression": "off"}, secret=True)
        self.nodes = self.machines.bootstrap(3)
        for path, body in ("user/add", {"name": "root", "password": "secret"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {}):
            response = self.nodes[0].request("POST", f"/v3/auth/{path}", body)
            self.assertEqual(response.status, 200, response)
        self.cluster_id = int(response.json()["header"]["cluster_id"])
        for node in self.machines.nodes:
            node.user = "root:secret"
        self.old_token = log_in(self.nodes[0])

    def tokens_from(self, node):
        """Returns the tokens that the files of a running member yield. All members accept them, and so have them in their caches."""
        self.assertTrue(is_root(node, self.old_token))
        wait_until_durable(node)
        tokens = forge_tokens(node, self.cluster_id)
        self.assertTrue(tokens and all(is_root(member, token) for member in self.nodes for token in tokens))
        return tokens

    def assert_revoked(self, tokens, nodes):
        """The tokens are rejected both before and after a login has renewed the secret. Returns the new token."""
        for _ in range(2):
            self.assertFalse([node.name for node in nodes for token in tokens if is_root(node, token)])
            self.assertFalse([node.name for node in nodes if node is not self.nodes[0] and is_root(node, self.old_token)])
            new_token = log_in(nodes[-1])
        self.assertTrue(all(is_root(node, new_token) for node in nodes))
        return new_token

    def test_a_removed_member(self):
        *others, lost = self.nodes
        tokens = self.tokens_from(lost)
        lost.kill()
        done = member_command("remove", lost.name, "--force", nodes=others, environment=AS_ROOT)
        self.assertRegex(done.stdout, r"^removed \w+\n$", done)
        self.assertEqual(re.findall(r"- ([^,]*)", done.stderr), ["the cluster secret", "the password hashes"])
        for node in others:
            node.kill()
            node.start()
            e2e.wait_until_writable(node)
        new_token = self.assert_revoked(tokens, others)

        # The new secret is in snapshots, too.
        for node in others:
            self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
            node.kill()
            node.start()
            e2e.wait_until_writable(node)
            self.assertTrue(is_root(node, new_token))

    def test_a_leader_that_is_removed_while_it_runs(self):
        leader = next(node for node in self.nodes if node.cluster()["role"] == "leader")
        others = [node for node in self.nodes if node is not leader]
        self.tokens_from(leader)
        done = member_command("remove", leader.name, "--force", "--json", nodes=others, environment=AS_ROOT)
        self.assertEqual(json.loads(done.stdout)["survives_removal"], ["cluster_secret", "password_hashes"], done)
        log_in(others[0])
        e2e.wait_until(lambda: "this member was removed" in leader.log(), "the leader learns of its removal")
        leader.kill()
        self.assert_revoked(forge_tokens(leader, self.cluster_id), others)

    def test_a_replaced_member(self):
        *others, lost = self.nodes
        tokens = self.tokens_from(lost)
        lost.kill()
        nodes = [*others, self.machines.join(self.machines.nodes[3], lost.name, others)]
        wait_for_members(nodes)
        e2e.wait_until_equal(nodes)
        self.assert_revoked(tokens, nodes)

    def test_a_member_whose_disk_was_replaced(self):
        lost = self.nodes[2]
        tokens = self.tokens_from(lost)
        lost.kill()
        lost.wipe()
        lost.start()
        e2e.wait_until(lambda: not is_root(self.nodes[1], self.old_token), "the new key is pinned")
        e2e.wait_until_writable(lost)
        e2e.wait_until_equal(self.nodes)
        self.assert_revoked(tokens, self.nodes)

    def test_a_forced_new_cluster(self):
        survivor, _, lost = self.nodes
        tokens = self.tokens_from(lost)
        wait_until_durable(survivor)
        for node in self.nodes:
            node.kill()
        survivor.flags.append("--force-new-cluster")
        survivor.start()
        e2e.wait_until_writable(survivor)
        self.assert_revoked(tokens, [survivor])

    def test_a_recovery_from_a_lost_quorum(self):
        survivor, *lost = reversed(self.nodes)
        tokens = self.tokens_from(lost[0])
        wait_until_durable(survivor)
        for node in lost:
            node.kill()
        command = "recover", "--run", "--gone=" + ",".join(node.name for node in lost), f"--data-dir={survivor.data_dir}"
        e2e.wait_until(lambda: e2e.coracle(*command).returncode == 0, "the survivor is recovered")
        e2e.wait_until_writable(survivor)
        self.assert_revoked(tokens, [survivor])

    def test_the_issuer_accepts_its_token_until_users_change(self):
        issuer, other, lost = self.nodes
        lost.kill()
        self.assertEqual(member_command("remove", lost.name, "--force", nodes=[issuer], environment=AS_ROOT).returncode, 0)
        self.assertEqual([is_root(node, self.old_token) for node in (issuer, other)], [True, False])
        self.assertEqual(issuer.request("POST", "/v3/auth/role/add", {"name": "another"}).status, 200)
        self.assertFalse(is_root(issuer, self.old_token))

    def test_an_added_member_revokes_nothing(self):
        nodes = [*self.nodes, self.machines.join(self.machines.nodes[3], "node-4", self.nodes)]
        wait_for_members(nodes)
        self.assertTrue(all(is_root(node, self.old_token) for node in nodes))

    def test_clients_continue(self):
        *others, lost = self.nodes
        environment = {**e2e.clean_environment(), **AS_ROOT, "CORACLE_ENDPOINTS": others[0].endpoint()}
        lease = others[0].request("POST", "/v3/lease/grant", {"TTL": 60}).json()["ID"]
        clients = [
            self.enterContext(subprocess.Popen([e2e.BINARY, *command], env=environment, stdout=subprocess.PIPE, text=True))
            for command in (("etcdctl", "watch", "k", "--rev=1", "--user=root:secret", f"--endpoints={others[0].endpoint()}"), ("lease", "keep-alive", lease))
        ]
        for client in clients:
            self.addCleanup(client.kill)
        watch, keep_alive = clients
        others[0].request("PUT", "/v1/data/k", b"before")
        self.assertIn("before\n", watch.stdout)

        lost.kill()
        self.assertEqual(member_command("remove", lost.name, "--force", nodes=others, environment=AS_ROOT).returncode, 0)
        self.assert_revoked([], others)
        others[0].request("PUT", "/v1/data/k", b"after")
        self.assertIn("after\n", watch.stdout)

        # After a restart, the node rejects the token with which the watch reconnects, so the client must log in again.
        self.assertIsNone(keep_alive.poll())
        others[0].kill()
        others[0].start()
        e2e.wait_until_writable(others[0])
        others[0].request("PUT", "/v1/data/k", b"restarted")
        self.assertIn("restarted\n", watch.stdout)
        self.assertIsNone(keep_alive.poll())


if __name__ == "__main__":
    e2e.main()
