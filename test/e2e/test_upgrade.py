"""Tests rolling upgrades from this binary to the same source with the next release number. The nodes are upgraded one by one,
downgraded, and upgraded for good, under load and with kills. Clients must not notice, and no acknowledged write may be lost.
"""

# suite: ci

import time

from support import cluster as e2e
from support.members import FAST, Machines, peer_address, wait_until_durable
from support.tokens import forge_tokens, is_root, log_in
from support.upgrades import NEXT_RELEASE, THIS_RELEASE, TestCase, release_of


class UpgradeTest(TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.assertEqual(release_of(e2e.BINARY_CHECKED_NEXT), NEXT_RELEASE)
        self.upgrade_downgrade_and_upgrade(e2e.BINARY, e2e.BINARY_CHECKED_NEXT)

    def test_a_node_of_the_old_release_comes_too_late(self):
        machines = Machines(self, 2)
        machines.nodes[0].binary = e2e.BINARY_CHECKED_NEXT
        (member,), late = machines.bootstrap(1), machines.nodes[1]
        token = e2e.coracle("member", "add", peer_address(late), "--force", f"--endpoints={member.endpoint()}").stdout.split()[-1]
        machines.join(late, "late", [member], token)
        late.exit_expected = True
        self.assertNotEqual(late.wait(), 0)
        self.assertIn(f"upgraded to release {NEXT_RELEASE}", late.log())
        e2e.wait_until(lambda: f"late runs release {THIS_RELEASE}" in member.log(), "the member names the release, too")

    def test_the_files_of_the_next_release_are_not_backed_up(self):
        machines = Machines(self, 1)
        machines.nodes[0].binary = e2e.BINARY_CHECKED_NEXT
        (member,) = machines.bootstrap(1)
        member.stop()
        done = e2e.coracle("backup", self.directory() / "saved.snap", f"--data-dir={member.data_dir}")
        self.assertEqual(done.returncode, 1, done)
        self.assertIn(f"these files are of release {NEXT_RELEASE}", done.stderr)

    def test_a_new_node_has_the_newest_format(self):
        machines = Machines(self, 1)
        node = machines.start(machines.nodes[0], "node-1", "--single-node")
        e2e.wait_until_writable(node)
        self.assertEqual(node.cluster()["cluster_release"], THIS_RELEASE)

    def test_a_new_cluster_has_the_newest_format(self):
        for node in Machines(self, 3).bootstrap(3):
            self.assertEqual(node.cluster()["cluster_release"], THIS_RELEASE)

    def test_a_new_cluster_of_two_releases(self):
        """The cluster begins with the old format. Once the last node is upgraded, it switches to the new one automatically."""
        old, new = e2e.BINARY, e2e.BINARY_CHECKED_NEXT
        machines = Machines(self, 3)
        for node in machines.nodes:
            node.environment["CORACLE_UPGRADE_WAIT"] = "1000"
            node.binary = new
        last = machines.nodes[0]
        last.binary = old
        nodes = machines.bootstrap(3)
        self.assertEqual(nodes[1].cluster()["cluster_release"], THIS_RELEASE)
        self.set_binary(last, new)
        e2e.wait_until_writable(last)
        e2e.wait_until(lambda: all(node.cluster()["cluster_release"] == NEXT_RELEASE for node in nodes), "the upgrade is finished")

    def test_root_revokes_all_tokens_once_all_members_know_how(self):
        machines = Machines(self, 3, {**FAST, "compression": "off", "bcrypt-cost": 4})
        for node in machines.nodes[1:]:
            node.binary = e2e.BINARY_CHECKED_NEXT
        nodes = machines.bootstrap(3)
        users = [("user/add", {"name": name, "password": "secret"}) for name in ("root", "bob")]
        for path, body in *users, ("user/grant", {"user": "root", "role": "root"}), ("enable", {}):
            cluster_id = int(nodes[0].request("POST", f"/v3/auth/{path}", body).json()["header"]["cluster_id"])
        for node in nodes:
            node.user = "root:secret"

        def run(*command, user="root"):
            environment = {"CORACLE_USER": f"{user}:secret", "CORACLE_ENDPOINTS": nodes[1].endpoint()}
            return e2e.coracle(*command, environment=environment, binary=e2e.BINARY_CHECKED_NEXT)

        self.set_binary(nodes[0], e2e.BINARY_CHECKED_NEXT)
        e2e.wait_until(lambda: run("upgrade", "finish").returncode == 0, "the upgrade is finished")
        e2e.wait_until(lambda: all((node.cluster() or {}).get("cluster_release") == NEXT_RELEASE for node in nodes), "all members know it")

        issued = log_in(nodes[0])
        wait_until_durable(nodes[0])
        forged = forge_tokens(nodes[0], cluster_id)
        self.assertIn("permission_denied", run("auth", "revoke-tokens", user="bob").stderr)
        self.assertTrue(forged and all(is_root(node, token) for node in nodes for token in (issued, *forged)))

        self.assertEqual(run("auth", "revoke-tokens").returncode, 0)
        for _ in range(2):  # before and after a login has proposed the new secret
            for node in nodes:
                self.assertEqual(node.request("GET", "/v1/data/a").status, 404)  # a read barrier
                self.assertFalse([token for token in (issued, *forged) if is_root(node, token)])
            new_token = log_in(nodes[2])
        self.assertTrue(all(is_root(node, new_token) for node in nodes))
        self.assertIn("authentication is on", run("auth", "status").stdout)

    def test_the_wait_outlasts_restarts(self):
        """Every process is killed before the wait has elapsed."""
        machines = Machines(self, 3)
        nodes = machines.bootstrap(3)
        for node in nodes:
            node.environment["CORACLE_UPGRADE_WAIT"] = "4000"
            self.set_binary(node, e2e.BINARY_CHECKED_NEXT)

        def is_finished_before_the_next_kill():
            time.sleep(2.5)
            for node in nodes:
                node.kill()
            for node in nodes:
                node.start()
            e2e.wait_until_writable(nodes[0])
            return nodes[0].cluster()["cluster_release"] == NEXT_RELEASE

        e2e.wait_until(is_finished_before_the_next_kill, "the upgrade is finished")


if __name__ == "__main__":
    e2e.main()
