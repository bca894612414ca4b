"""Tests that a node which can't take part names its reason and a guide, and that `coracle recover --run` gets out of a lost quorum."""

# suite: nightly

import os
import shlex
import shutil
import signal
import subprocess
import unittest

from support import cluster as e2e
from support.archiver import Archiver
from support.members import change_members, is_ready, peer_address, wait_for_members, wait_for_obstacle, wait_until_durable
from support.obstacles import FORK_OR_RESTORE, FORKED, ObstacleTest, follow, fork_as_listed, has, put, survivor_and_gone
from support.pods import NAMESPACE, Release

JUMP = 10**10


class EtcdNode(e2e.Node):
    def command(self):
        return [self.binary, "etcd", f"--name={self.name}", f"--data-dir={self.data_dir}", *self.flags]


class LostQuorumTest(ObstacleTest):
    def test_the_survivor_forks_once_the_lost_members_are_named(self):
        survivor, *lost = self.begin()
        survivor.kill()
        put(lost[0], "lost")
        seen = lost[0].cluster()["revision"]
        for node in lost:
            node.kill()
        survivor.start()
        compared = follow(wait_for_obstacle(survivor, "no_quorum", "node-2,node-3")).stdout
        self.assert_said_everywhere(survivor, "A quorum is lost")
        self.assertEqual(survivor_and_gone(compared), ("node-1", ["node-2", "node-3"]))
        self.assertIn("  - node-2: it isn't connected", compared)
        self.assertNotRegex(compared, FORK_OR_RESTORE)

        done = fork_as_listed(survivor)
        self.assertEqual(done.returncode, 0, done)
        self.assertIn("Writes that never reached it are lost", done.stdout)
        self.assertEqual((has(survivor, "first"), has(survivor, "lost")), (True, False))

        # A client that saw the lost write must not take later revisions for ones that it knows.
        put(survivor, "later")
        jumped = survivor.cluster()["revision"]
        self.assertGreater(jumped, JUMP)
        watch = e2e.coracle("watch", "--prefix", "", f"--rev={seen + 1}", f"--endpoints={survivor.endpoint()}")
        self.assertIn("compacted", watch.stderr)

        # The state after the jump can be saved and replayed, and the request isn't repeated.
        self.assertEqual(e2e.coracle("backup", self.directory() / "new.snap", f"--endpoints={survivor.endpoint()}").returncode, 0)
        survivor.kill()
        survivor.start()
        put(survivor, "after-restart")
        self.assertIn(survivor.cluster()["revision"] - jumped, range(1000))

        # A lost member that returns learns that it is out, and can't start a second cluster while it reaches the first.
        lost[0].start()
        wait_for_obstacle(lost[0], "forked")
        self.assertEqual(self.recover(lost[0], [survivor, lost[1]], code=1)[0], "recovered_elsewhere")
        self.assertFalse(has(survivor, "lost"))

    def test_every_other_member_must_be_accounted_for(self):
        behind, newest, *lost = self.begin(5)
        behind.kill()
        put(newest, "missed")
        wait_until_durable(newest)
        for node in lost:
            node.kill()
        wait_for_obstacle(newest, "no_quorum")
        behind.start()
        compare = wait_for_obstacle(behind, "no_quorum", "node-3,node-4,node-5")
        self.assertEqual(survivor_and_gone(follow(compare).stdout), ("node-2", ["node-3", "node-4", "node-5"]))

        self.assertEqual(self.recover(behind, [newest, *lost], code=1)[0], "newer_data")
        verdict, text = self.recover(newest, lost[:2], code=1)
        self.assertEqual((verdict, "- node-5: " in text), ("not_all_seen", True))
        self.assertNotRegex(text, FORK_OR_RESTORE)

        self.assertEqual(fork_as_listed(newest).returncode, 0)
        self.assertTrue(has(newest, "missed"))
        wait_for_obstacle(behind, "forked")

    def test_two_disks_are_rolled_back(self):
        *stale, intact = nodes = self.begin()
        old = self.directory()
        for node in stale:
            node.stop()
            shutil.copytree(node.data, old / node.name)
            node.start()
            e2e.wait_until_writable(node)
        put(intact, "kept")
        wait_until_durable(intact)
        for node in stale:
            node.kill()
        wait_for_obstacle(intact, "no_quorum")  # a leader would send them its log, and any of the three might have to fork
        for node in stale:
            node.wipe()
            shutil.copytree(old / node.name, node.data)
            node.start()
        compared = follow(wait_for_obstacle(intact, "data_lost", "")).stdout
        self.assertEqual(survivor_and_gone(compared), (intact.name, []))
        self.assertNotRegex(compared, FORK_OR_RESTORE)

        # No member has to be named, but an example that is pasted with its placeholders doesn't fork.
        pasted = e2e.coracle("recover", "--run", "--gone=NAME,NAME", f"--data-dir={intact.data_dir}")
        self.assertEqual((pasted.returncode, "knows no such member" in pasted.stdout), (1, True), pasted)
        self.assertEqual(fork_as_listed(intact).returncode, 0)
        self.join_again(stale, intact)
        self.assertEqual([has(node, "kept") for node in nodes], [True] * 3)

    def test_of_two_simultaneous_requests_one_acts(self):
        first, second, *lost = self.begin(5)
        for node in lost:
            node.kill()
        commands = [wait_for_obstacle(node, "no_quorum", "node-3,node-4,node-5") for node in (first, second)]
        runs = [
            subprocess.Popen([e2e.BINARY, "recover", "--run", "--gone=node-3,node-4,node-5", f"--data-dir={node.data_dir}"], stdout=subprocess.DEVNULL)
            for node in (first, second)
        ]
        codes = sorted(run.wait(e2e.WAIT_S) for run in runs)
        self.assertEqual(codes, [0, 1], commands)
        self.assertEqual(sum(FORKED in node.log() for node in (first, second)), 1)

    def test_a_request_lives_only_as_long_as_its_command(self):
        survivor, *lost = self.begin()
        for node in (survivor, *lost):
            node.kill()
        stopped = e2e.coracle("recover", "--run", f"--data-dir={survivor.data_dir}")
        self.assertEqual((stopped.returncode, "isn't running" in stopped.stderr), (4, True), stopped)
        survivor.flags.append("--rpc-timeout=60000")  # so the check lasts until the command is stopped
        survivor.start()
        command = [e2e.BINARY, *shlex.split(wait_for_obstacle(survivor, "no_quorum"))[1:], "--run", "--gone=node-2,node-3"]

        mailbox = survivor.data / "state.mailbox"
        for number in signal.SIGINT, signal.SIGKILL:
            with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
                self.assertIn("is checking", run.stderr.readline())
                second, copied = e2e.coracle(*command[1:]), mailbox.read_bytes()
                run.send_signal(number)
                self.assertEqual("withdrawn. Nothing was changed" in run.stderr.read(), number == signal.SIGINT)
            self.assertNotEqual(run.returncode, 0)
            self.assertIn("another `coracle recover`", second.stderr)
            e2e.wait_until(lambda: b"node-2,node-3" not in mailbox.read_bytes(), "the node drops the request")

        survivor.kill()
        survivor.flags.pop()
        survivor.start()
        wait_for_obstacle(survivor, "no_quorum")
        self.assertIn(b"node-2,node-3", copied)
        mailbox.write_bytes(copied)
        e2e.wait_until(lambda: b"node-2,node-3" not in mailbox.read_bytes(), "the node drops a copied request")
        self.assertNotIn(FORKED, survivor.log())

    def test_the_archive_continues_in_a_new_timeline(self):
        survivor, *lost = self.begin()
        target = self.directory() / "archive"
        archiver = Archiver(self, target, survivor.endpoint())
        archiver.wait_for_base_backups(1)
        for node in lost:
            node.kill()
        wait_for_obstacle(survivor, "no_quorum")
        self.recover(survivor, lost)
        put(survivor, "later")
        e2e.wait_until(lambda: "--new-timeline=2" in archiver.log(), "the archiver notices the recovery")
        archiver = Archiver(self, target, survivor.endpoint(), "--new-timeline=2")
        archiver.wait_for_base_backups(1)
        archiver.wait_until_safe()
        restored = e2e.coracle("restore", target, "--id=restored", f"--data-dir={self.directory()}")
        self.assertEqual(restored.returncode, 0, restored)

    def test_a_member_that_was_added_but_never_started_is_named_by_its_id(self):
        survivor, lost, removed = self.begin()
        for arguments in (("remove", "node-3"), ("add", peer_address(self.machines.nodes[3]))):
            e2e.wait_until(lambda: e2e.coracle("member", *arguments, "--force", f"--endpoints={survivor.endpoint()}").returncode == 0, arguments)
        lost.kill()
        unstarted = next(member["member_id"] for member in survivor.cluster()["members"] if member["rpc_address"] == peer_address(self.machines.nodes[3]))
        wait_for_obstacle(survivor, "no_quorum", f"node-2,{unstarted}")
        done = fork_as_listed(survivor)
        self.assertEqual(done.returncode, 0, done)
        put(survivor, "later")

    @unittest.skipUnless(os.geteuid() == 0, "only root can run a node as another user")
    def test_root_recovers_a_node_of_another_user(self):
        survivor, *lost = self.begin()
        for node in (survivor, *lost):
            node.stop()
        program = shutil.copy(e2e.BINARY, self.machines.directory)
        e2e.run("chown", "-R", "65534:65534", self.machines.directory)
        survivor.binary, survivor.prefix = program, ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        survivor.start()
        command = wait_for_obstacle(survivor, "no_quorum") + " --run --gone=node-2,node-3"

        # In a directory like /tmp, a third user could have created the mailbox.
        mailbox = survivor.data / "state.mailbox"
        survivor.data.chmod(0o1777)
        mailbox.chmod(0o666)
        os.chown(mailbox, 1234, 1234)
        self.assertEqual(follow(command).returncode, 1)
        self.assertNotIn(FORKED, survivor.log())
        mailbox.unlink()

        self.assertEqual(follow(command).returncode, 0)
        self.assertEqual({path.stat().st_uid for path in survivor.data.rglob("*")}, {65534})


class AddressTest(ObstacleTest):
    def move(self, node, others):
        (node.rpc_port,) = e2e.free_ports(1)
        path = self.machines.write_configuration({one.name: one for one in (node, *others)})
        self.machines.start(node, node.name, f"--cluster-config-path={path}")

    def test_a_moved_member_says_so_and_the_others_warn(self):
        moved, *others = nodes = self.begin()
        moved.stop()
        self.move(moved, others)
        wait_for_obstacle(moved, "wrong_address")
        self.assert_said_everywhere(moved, "A node has moved")
        self.assertIn("A copy of node-1 was kept out; it connects from 127.0.0.1\n", e2e.coracle("doctor", f"--endpoints={others[0].endpoint()}").stdout)

        change_members("update", moved.name, peer_address(moved), nodes=others)
        e2e.wait_until_writable(moved)
        wait_for_members(nodes)

    def test_a_recovered_copy_never_disturbs_the_original(self):
        original, *others = nodes = self.begin()
        copy = self.machines.nodes[3]
        original.stop()
        shutil.copytree(original.data_dir, copy.data_dir)
        copy.name = original.name
        self.move(copy, others)
        wait_for_obstacle(copy, "wrong_address")
        self.recover(copy, others)
        put(copy, "only-in-the-copy")
        self.assertEqual([row["rpc_address"] for row in copy.cluster()["members"]], [peer_address(copy)])
        original.start()
        copy.kill()
        copy.start()
        put(copy, "only-in-the-copy")
        put(original, "later")
        wait_for_members(nodes)
        self.assertFalse(has(original, "only-in-the-copy"))


class RemovalTest(ObstacleTest):
    def test_a_removed_member_stays_up_and_serves_no_data(self):
        first, second, removed = self.begin()
        e2e.wait_until(lambda: e2e.coracle("member", "remove", "node-3", "--force", f"--endpoints={first.endpoint()}").returncode == 0, "the removal")
        for restarts in (True, False):
            wait_for_obstacle(removed, "removed")
            self.assert_said_everywhere(removed, "A node isn't admitted")
            self.assertEqual(removed.request("GET", "/livez").status, 200)
            self.assertEqual(removed.request("GET", "/health?serializable=true").status, 503)
            self.assertIn("was removed", self.assert_json_error(removed.request("GET", "/v1/data/first?serializable=true"), 503))
            self.assertEqual(removed.stop(), 0)
            if restarts:
                removed.start()
        wait_for_members([first, second])

    def test_a_removed_member_can_continue_if_it_has_the_last_copy(self):
        *lost, removed = self.begin()
        e2e.wait_until(lambda: e2e.coracle("member", "remove", "node-3", "--force", f"--endpoints={lost[0].endpoint()}").returncode == 0, "the removal")
        wait_for_obstacle(removed, "removed")
        self.assertEqual(self.recover(removed, lost, code=1)[0], "recovered_elsewhere")
        for node in lost:
            node.kill()
        e2e.wait_until(lambda: e2e.coracle("recover", f"--data-dir={removed.data_dir}").returncode == 0, "it no longer hears of the others")
        self.recover(removed, lost)
        for _ in range(2):
            self.assertTrue(e2e.wait_until_writable(removed) or has(removed, "first"))
            removed.kill()
            removed.start()


class JoiningTest(ObstacleTest):
    def test_a_node_without_a_credential_stays_up_and_a_join_token_admits_it(self):
        (member,) = self.begin(1)
        new = self.machines.join(self.machines.nodes[1], "node-2", [member])
        wait_for_obstacle(new, "no_credential")
        self.assert_said_everywhere(new, "A node isn't admitted")

        added = e2e.coracle("member", "add", peer_address(new), f"--endpoints={member.endpoint()}")
        token = next(word for word in added.stdout.split() if word.startswith("--join-token="))
        new.stop()
        new.wipe()
        self.machines.join(new, "node-2", [member], token)
        wait_for_members([member, new])


class EtcdTest(ObstacleTest):
    def begin_as_etcd(self):
        ports, directory = e2e.free_ports(6), self.directory()
        nodes = [EtcdNode(f"m{i}", directory / f"m{i}", ("127.0.0.1", ports[i]), ("127.0.0.1", ports[3 + i])) for i in range(3)]
        for node in nodes:
            node.flags = [f"--{flag}-client-urls=http://{node.endpoint()}" for flag in ("listen", "advertise")]
            node.flags += [f"--{flag}-peer-urls=http://{peer_address(node)}" for flag in ("listen", "initial-advertise")]
            node.flags.append("--initial-cluster=" + ",".join(f"{one.name}=http://{peer_address(one)}" for one in nodes))
            self.addCleanup(node.end)
            node.start()
        e2e.wait_until(lambda: all(map(is_ready, nodes)), "all vote")
        put(nodes[0], "first")
        e2e.wait_until_equal(nodes)
        return nodes

    def test_one_is_dead_one_is_wiped_and_one_is_intact(self):
        intact, wiped, dead = nodes = self.begin_as_etcd()
        wait_until_durable(intact)
        wait_until_durable(dead)
        for node in nodes:
            node.kill()
        wiped.wipe()
        intact.start()
        wiped.start()

        compare = wait_for_obstacle(intact, "no_quorum")
        self.assertEqual(survivor_and_gone(follow(compare).stdout), ("m0", ["m1", "m2"]))
        self.assertEqual(fork_as_listed(intact).returncode, 0)
        self.assertTrue(has(intact, "first"))
        self.assertGreater(intact.cluster()["revision"], JUMP)

        # Unlike a member that its own cluster has removed, this one doesn't exit.
        dead.start()
        wait_for_obstacle(dead, "forked")

    def test_a_removed_member_exits_and_so_needs_the_flag(self):
        *lost, removed = self.begin_as_etcd()
        change_members("remove", removed.name, "--force", nodes=lost)
        self.assertEqual(removed.wait(), 0)
        for node in lost:
            node.kill()
        self.assertIn("it was removed, see", e2e.coracle("recover", "--run", f"--data-dir={removed.data_dir}").stderr)
        removed.flags.append("--force-new-cluster")
        removed.start()
        put(removed, "later")
        self.assertTrue(has(removed, "first"))


@unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
class PodTest(ObstacleTest):
    def test_two_of_three_volumes_are_lost_and_the_waiting_pods_join_the_fork(self):
        release = Release(self, 3, 3)
        release.publish(0, 1, 2)
        release.create(0, 1, 2)
        cluster_id = release.check(3)
        survivor = release.nodes[2]
        wait_until_durable(survivor)
        release.delete(0, 1, volumes=True)
        release.create(0, 1)

        command = wait_for_obstacle(survivor, "no_quorum")
        wait_for_obstacle(release.nodes[1], "waiting_to_be_added")
        in_pod = {"KUBERNETES_SERVICE_HOST": "10.0.0.1", "CORACLE_ENDPOINTS": survivor.endpoint(), "CORACLE_USER": survivor.user}
        in_pod["CORACLE_STATEFULSET"] = f"{NAMESPACE}/coracle"
        doctor = e2e.coracle("doctor", environment=in_pod).stdout
        self.assertIn(f"$ kubectl -n {NAMESPACE} exec coracle-2 -- {command}\n", doctor)
        plan = e2e.coracle("recover", environment={"CORACLE_DATA_DIR": str(survivor.data_dir)}).stdout
        # If the survivor still led when a new pod came, it has begun to add that pod. Two members then share a name, and are listed by their IDs.
        self.assertRegex(",".join(survivor_and_gone(plan)[1]), r"^(coracle-0,coracle-1|coracle-0,\w{16},\w{16}|\w{16},coracle-1,\w{16})$")
        self.assertNotRegex(doctor + plan, FORK_OR_RESTORE)

        done = fork_as_listed(survivor, prefix=release.network.prefix(2))
        self.assertEqual(done.returncode, 0, done)
        self.assertEqual(release.check(3), cluster_id)
        self.assertNotIn("systemctl", doctor + plan + done.stdout + "".join(node.log() for node in release.nodes))

    def test_a_removed_pod_that_stands_by_has_the_last_copy(self):
        release = Release(self, 3, 3)
        release.publish(0, 1, 2)
        release.create(0, 1, 2)
        cluster_id = release.check(3)
        *lost, removed = release.nodes
        release.succeeds("member", "remove", removed.name, "--force")
        wait_for_obstacle(removed, "standing_by")
        self.assertEqual(self.recover(removed, lost, code=1)[0], "recovered_elsewhere")
        wait_for_obstacle(removed, "standing_by")

        release.delete(0, 1, volumes=True)
        release.create(0, 1)
        self.recover(removed, lost)
        self.assertEqual(release.check(3), cluster_id)


if __name__ == "__main__":
    e2e.main()
