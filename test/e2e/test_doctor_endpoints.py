"""Tests that `coracle doctor` and `coracle status` judge all their endpoints, in whatever order they are given."""

# suite: ci

import contextlib
import itertools
import json
import socket
import subprocess
import unittest

from support import cluster as e2e
from support.members import Machines, is_ready
from support.pods import HOOK_ENVIRONMENT, ID, NAMESPACE, Release

COMMANDS = ("doctor", "status")
RECOVERY = r'recover(?!ing":)|lost-quorum'  # "recovering" is a field of the status


def ask(command, endpoints, *flags):
    """`endpoints` are nodes or addresses."""
    addresses = [one if isinstance(one, str) else one.endpoint() for one in endpoints]
    return e2e.coracle(command, f"--endpoints={','.join(addresses)}", *flags)


def unwrapped(text):
    return " ".join(text.split())


def obstacle_of(node):
    """Returns None if there is no response, because a node closes its connections when it leaves its cluster."""
    with contextlib.suppress(e2e.Unavailable):
        return node.request("GET", "/v1/findings").json().get("obstacle", {}).get("reason")


class EndpointsTest(e2e.TestCase):
    def started(self, *arguments, **options):
        cluster = self.cluster(*arguments, **options).start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: all(map(is_ready, cluster.nodes)), "all vote")
        return cluster

    def wait_for_health(self, nodes):
        """Writes meanwhile, because a single slow fsync would dominate the mean of a new cluster."""
        e2e.wait_until(lambda: e2e.accepts_write(nodes[0]) and ask("doctor", nodes).returncode == 0, "the doctor reports health")

    def assert_divided(self, nodes, what):
        """Returns the text that lists the sides."""
        for command, order in itertools.product(COMMANDS, (nodes, nodes[::-1])):
            text, as_json = ask(command, order), ask(command, order, "--json")
            self.assertEqual((text.returncode, as_json.returncode), (1, 1), (text, as_json))
            self.assertEqual(text.stdout.splitlines()[0], f"{what}.")
            self.assertNotRegex(text.stdout + as_json.stdout, RECOVERY)
            first = json.loads(as_json.stdout)["findings"][0]
            self.assertEqual((first["level"], first["what"]), ("bad", what))
            self.assertIn(first["why"], unwrapped(text.stdout))
        return first["why"]

    def test_two_clusters(self):
        (one,), (other,) = self.started(1).nodes, self.started(1).nodes
        sides = self.assert_divided([one, other], "The endpoints belong to different clusters")
        for node in one, other:
            self.assertIn(f"Cluster {node.cluster()['cluster_id']}, fork 0: {node.endpoint()} (node-1, serves).", sides)

    def test_two_restores_of_one_backup(self):
        (original,), backup = self.started(1).nodes, self.directory() / "saved.snap"
        self.assertEqual(e2e.coracle("backup", backup, f"--endpoints={original.endpoint()}").returncode, 0)
        original.stop()
        copies = [self.cluster(1).nodes[0] for _ in range(2)]
        for node in copies:
            self.assertEqual(e2e.coracle("restore", backup, *node.command()[2:]).returncode, 0)
            node.start()
            e2e.wait_until_writable(node)
        self.assertEqual(copies[0].cluster()["cluster_id"], copies[1].cluster()["cluster_id"])

        sides = self.assert_divided(copies, "The endpoints belong to different forks of a cluster")
        for node in copies:
            self.assertIn(f"fork {node.cluster()['fork_id']}: {node.endpoint()} (node-1, serves).", sides)

    def test_endpoints_beside_a_healthy_cluster(self):
        (node,) = self.started(1).nodes
        self.wait_for_health([node, node])

        empty = self.cluster(3).nodes[0]
        empty.start()
        e2e.wait_until(lambda: "waiting_for_bootstrap" in ask("doctor", [empty], "--json").stdout, "the empty node responds")
        (guarded,) = self.started(1).nodes
        guarded.request("POST", "/v3/auth/user/add", {"name": "root", "password": "secret"})
        self.assertEqual(e2e.coracle("auth", "enable", f"--endpoints={guarded.endpoint()}").returncode, 0)
        problems = {
            f"127.0.0.1:{e2e.free_ports(1)[0]}": "doesn't respond",
            empty.endpoint(): "reports waiting_for_bootstrap",
            guarded.endpoint(): "responds with an error",
        }
        for address, problem in problems.items():
            for order in ([node, address], [address, node]):
                doctor, status = ask("doctor", order), ask("status", order)
                self.assertEqual((doctor.returncode, status.returncode), (1, 0), (doctor, status))
                self.assertEqual(doctor.stdout.splitlines()[0], "The only member serves. But an endpoint needs attention.")
                for done in doctor, status:
                    self.assertRegex(done.stdout, f"warning +The endpoint {address} {problem}")

    def test_a_learner_that_joins_a_fork_is_on_its_side(self):
        machines = Machines(self, 3, secret=True)
        fork, lost = machines.bootstrap(2)
        e2e.wait_until(lambda: is_ready(fork), "it votes")
        lost.kill()
        e2e.wait_until(lambda: obstacle_of(fork) == "no_quorum", "the quorum is lost")
        self.assertEqual(e2e.coracle("recover", "--run", f"--gone={lost.name}", f"--data-dir={fork.data_dir}").returncode, 0)
        learner = machines.join(machines.nodes[2], "learner", [fork], "--learner")

        def is_healthy():
            done = ask("doctor", [learner, fork])
            self.assertNotIn("different", done.stdout)
            return e2e.accepts_write(fork) and done.returncode == 0

        e2e.wait_until(is_healthy, "the doctor reports health")

    @unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
    def test_pods_beyond_the_size_of_the_cluster(self):
        """One stands by, and the others don't exist."""
        release = Release(self, 1, 2)
        release.publish(0)
        release.create(0)
        release.check(1)
        release.publish(0, 1)
        release.create(1)
        environment = {**HOOK_ENVIRONMENT, "CORACLE_STATEFULSET": f"{NAMESPACE}/{ID}"}

        def doctor():
            output = e2e.coracle("doctor", "--json", "--timeout=2000", environment=environment, prefix=release.network.prefix(0)).stdout
            return "standing_by" in output and "The only member serves" in output and json.loads(output)["findings"]

        levels = [one["level"] for one in e2e.wait_until(doctor, "both pods respond") if one["what"].startswith("The endpoint")]
        self.assertEqual(levels, ["note"] * 6)

    @unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
    def test_only_a_witness_knows_of_the_quorum(self):
        network = self.network(3)
        cluster = self.cluster(3, network=network)
        members = json.loads(cluster.config_file.read_text())
        members[-1]["witness"] = True
        cluster.config_file.write_text(json.dumps(members))
        isolated, leader, witness = cluster.start().nodes
        e2e.wait_until(lambda: isolated.cluster() and leader.cluster() and all(map(is_ready, cluster.nodes)), "all vote")
        self.assertNotIn("The endpoint", ask("doctor", cluster.nodes).stdout)

        network.unplug(0)
        e2e.wait_until(lambda: obstacle_of(isolated) == "no_quorum" and e2e.accepts_write(leader), "the others serve alone")
        for order in [isolated, witness], [witness, isolated]:
            done = ask("doctor", order)
            self.assertEqual((done.returncode, done.stdout.split(",")[0]), (1, "A leader has a quorum"), done)
            self.assertNotRegex(done.stdout, RECOVERY)

    def test_silent_endpoints_are_asked_at_the_same_time(self):
        """Each listener must get its connection while all others still have theirs."""
        (node,) = self.started(1).nodes
        for command in ("doctor", "status", f"doctor --bundle={self.directory()}/report.tar --log=/dev/null"):
            listeners = [self.enterContext(socket.create_server(("127.0.0.1", 0))) for _ in range(4)]
            addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
            words = [e2e.BINARY, *command.split(), f"--endpoints={','.join(addresses)},{node.endpoint()}", f"--timeout={e2e.WAIT_S}000"]
            with subprocess.Popen(words, env=e2e.clean_environment(), stdout=subprocess.PIPE, text=True) as process:
                e2e.kill_at_exit(process)
                for listener in listeners:
                    listener.settimeout(e2e.WAIT_S)
                connections = [listener.accept()[0] for listener in listeners]
                for connection in connections:
                    connection.setblocking(False)
                    with connection, self.assertRaises(BlockingIOError):
                        while connection.recv(65536):
                            pass
                output = process.communicate(timeout=e2e.WAIT_S)[0]
            self.assertEqual(output.count("doesn't respond"), 0 if "--bundle" in command else len(listeners), output)
            for listener in listeners:  # nor is any asked again
                listener.setblocking(False)
                self.assertRaises(BlockingIOError, listener.accept)

    def test_a_leader_that_has_not_noticed_the_loss_of_its_quorum(self):
        cluster = self.started(3, {"election-timeout": 5000, "rpc-timeout": 30000})
        leader, followers = cluster.wait_for_leader(), cluster.followers()
        self.wait_for_health(cluster.nodes)
        for node in followers:
            node.pause()
        doctor, status = (ask(command, [leader], "--timeout=1000") for command in COMMANDS)
        self.assertEqual((doctor.returncode, status.returncode), (1, 4), (doctor, status))
        self.assertNotIn("All 3 members serve", doctor.stdout)
        self.assertNotIn(": ok", status.stdout)

    @unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
    def test_a_partition_and_then_a_recovery_by_mistake(self):
        network = self.network(3)
        cluster = self.started(3, {"quota-bytes": 1 << 20}, network)
        isolated, *majority = cluster.nodes
        network.unplug(0)
        e2e.wait_until(lambda: obstacle_of(isolated) == "no_quorum", "the isolated member has noticed")
        keys = itertools.count()
        e2e.wait_until(
            lambda: majority[0].request("PUT", f"/v1/data/{next(keys)}", b"x" * 300_000) and all(node.cluster()["alarms"] for node in majority),
            "the majority has an alarm",
        )

        for order, command, flags in itertools.product(itertools.permutations(cluster.nodes), COMMANDS, ([], ["--json"])):
            done = ask(command, order, *flags)
            self.assertEqual(done.returncode, 1 if command == "doctor" else 0, done)
            self.assertNotRegex(done.stdout + done.stderr, RECOVERY)
            self.assertIn(f"The endpoint {isolated.endpoint()} (node-1) reports no_quorum", done.stdout)

        done = e2e.coracle("recover", "--run", "--gone=node-2,node-3", f"--data-dir={isolated.data_dir}")
        self.assertEqual(done.returncode, 0, done)
        e2e.wait_until(lambda: is_ready(isolated), "the fork serves")
        forks = "The endpoints belong to different forks of a cluster"
        sides = self.assert_divided(cluster.nodes, forks)
        self.assertIn(f"fork {isolated.cluster()['fork_id']}: {isolated.endpoint()} (node-1, serves).", sides)
        self.assertIn(f"fork 0: {majority[1].endpoint()} (node-3, serves), {majority[0].endpoint()} (node-2, serves).", sides)

        network.heal()
        e2e.wait_until(lambda: all(obstacle_of(node) == "forked" for node in majority), "the old members have stopped")
        self.assertIn("(node-2, doesn't serve)", self.assert_divided(cluster.nodes, forks))


if __name__ == "__main__":
    e2e.main()
