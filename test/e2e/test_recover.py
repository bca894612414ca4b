"""Tests `coracle recover` where the choice is hard: a wrong member, new addresses, corrupt files and witnesses.
test_obstacles.py has the plain loss of a quorum, and test_fork.py has --force-new-cluster."""

# suite: ci

import contextlib
import json
import re
import shutil
import socket

from support import cluster as e2e
from support.members import FAST, Machines, is_ready, members, peer_address, wait_for_members, wait_for_obstacle, wait_until_durable
from support.obstacles import FORKED, ObstacleTest, follow, fork_as_listed, has, put


def restore(backup, nodes, *flags):
    for node in nodes:
        node.end()
        node.wipe()
        e2e.run(e2e.BINARY, "restore", backup, *flags, *node.command()[2:])


class WrongMemberTest(ObstacleTest):
    def test_the_majority_stops_and_the_mistake_is_undone(self):
        wrong, *majority = nodes = self.begin(secret=True)
        wrong.kill()
        put(majority[0], "only-in-the-majority")
        for node in majority:
            node.kill()
        wrong.start()
        self.recover(wrong, majority)
        put(wrong, "only-in-the-fork")

        # The majority serves until it hears of the fork.
        wrong.stop()
        for node in majority:
            node.start()
        for node in majority:
            e2e.wait_until_writable(node)
        watches = [self.open_watch(node) for node in majority]
        wrong.start()
        for node, watch in zip(majority, watches):
            wait_for_obstacle(node, "forked")
            self.assert_said_everywhere(node, "The cluster has split")
            self.assert_serves_nothing(node)
            with contextlib.suppress(ConnectionResetError):
                self.assertNotIn(b"events", watch.read())  # returns once the watch has ended
        self.assertFalse(has(wrong, "only-in-the-majority"))
        self.assertEqual([node.metrics()["coracle_split"] for node in nodes], [0, 1, 1])

        for node in nodes:
            self.assertEqual(node.stop(), 0)
        for node in majority:
            node.start()
        put(majority[0], "later")
        wrong.wipe()
        wrong.start()
        wait_for_members(nodes)
        for node in nodes:
            self.assertEqual((has(node, "only-in-the-majority"), has(node, "only-in-the-fork")), (True, False))

    def open_watch(self, node):
        connection = self.enterContext(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S))
        body = json.dumps({"create_request": {"key": "aw=="}})
        connection.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: {node.endpoint()}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        lines = self.enterContext(connection.makefile("rb"))
        self.assertTrue(any(b"created" in line for line in lines))
        return lines

    def assert_serves_nothing(self, node):
        self.assertEqual(node.request("GET", "/livez").status, 200)
        self.assertIn(b"REMOVED", node.request("GET", "/health").body)
        self.assert_json_error(node.request("GET", "/v1/data/first?serializable=true"), 503)
        self.assertEqual(node.request("POST", "/v3/kv/range", {"key": "aw==", "serializable": True}).status, 503)
        self.assertFalse(e2e.accepts_write(node))

    def test_a_cluster_with_a_quorum_is_left_alone(self):
        first, *others = nodes = self.begin(settings={"election-timeout": 5000})
        self.assertEqual(self.recover(first, others, code=1)[0], "has_quorum")
        wait_for_members(nodes)


class RenumberingTest(ObstacleTest):
    def test_all_machines_get_new_addresses(self):
        behind, *others = nodes = self.begin()
        behind.kill()
        put(others[0], "missed")
        for node in nodes:
            node.end()
            node.api_port, node.rpc_port = e2e.free_ports(2)
        path = self.machines.write_configuration({node.name: node for node in nodes})
        for node in nodes:
            self.machines.start(node, node.name, f"--cluster-config-path={path}")

        printed = {}
        for node in nodes:
            command = wait_for_obstacle(node, "addresses_changed")
            self.assertEqual(command, f"coracle recover --data-dir={node.data_dir}")
            self.assert_said_everywhere(node, "If the addresses of a majority have changed")
            printed[node] = follow(command).stdout
            self.assertNotIn(FORKED, node.log())

        def last_term_and_index(node):
            return tuple(map(int, re.search(r"(\d+) +(\d+)  intact \(this node\)", printed[node]).groups()))

        newest = max(nodes, key=last_term_and_index)
        self.assertEqual(fork_as_listed(newest).returncode, 0)
        self.join_again([node for node in nodes if node is not newest], newest)
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start()
        for node in nodes:
            e2e.wait_until_writable(node)
            self.assertTrue(has(node, "missed"))

    def test_outdated_settings_hide_a_lost_quorum_until_they_are_corrected(self):
        survivor, one, two = nodes = self.begin()
        for node in nodes:
            node.kill()

        def restart_with(members):
            survivor.end()
            self.machines.start(survivor, survivor.name, f"--cluster-config-path={self.machines.write_configuration(members)}")

        restart_with({survivor.name: survivor, one.name: two, two.name: one})
        wait_for_obstacle(survivor, "addresses_changed")
        restart_with({node.name: node for node in nodes})
        wait_for_obstacle(survivor, "no_quorum")

    def test_a_single_node_moves_without_a_command(self):
        (node,) = self.begin(1)
        node.stop()
        node.api_port, node.rpc_port = e2e.free_ports(2)
        self.machines.start(node, node.name, f"--cluster-config-path={self.machines.write_configuration({node.name: node})}")
        put(node, "later")
        e2e.wait_until(lambda: node.cluster()["members"][0]["rpc_address"].endswith(f":{node.rpc_port}"), "it lists its new address")
        new = self.machines.nodes[1]
        new.name = "node-2"
        self.join_again([new], node)
        self.assertTrue(has(new, "first"))

    def test_a_single_node_with_a_new_listen_host_can_grow(self):
        machines = Machines(self, 2, secret=True)
        moved, new = machines.nodes
        put(machines.start(moved, "node-1", "--listen-host=127.0.0.1", "--single-node"), "first")
        moved.stop()
        moved.api_host = moved.rpc_host = "127.0.0.5"
        machines.start(moved, "node-1", "--listen-host=127.0.0.5")
        e2e.wait_until(lambda: [row["rpc_address"] for row in members(moved)] == [peer_address(moved)], "it lists its new address")
        wait_for_members([moved, machines.join(new, "node-2", [moved])])
        self.assertTrue(has(new, "first"))


class LogsTest(ObstacleTest):
    def test_a_longer_log_of_an_older_term_is_not_the_newest(self):
        nodes = self.begin(5)
        old = e2e.wait_until(lambda: next((node for node in nodes if node.cluster()["role"] == "leader"), None), "a leader")
        newest, *lost = others = [node for node in nodes if node is not old]
        for node in others:
            node.kill()
        for _ in range(20):  # these get into its log until it notices that it is alone
            with old.client(timeout_s=0.005) as writer, contextlib.suppress(e2e.Unavailable):
                writer.put("never", "acknowledged")
        old.kill()
        for node in others:
            node.start()
        put(newest, "acknowledged")
        for node in lost:
            node.kill()
        wait_for_obstacle(newest, "no_quorum")
        old.start()
        wait_for_obstacle(old, "no_quorum", ",".join(node.name for node in lost))
        verdict, text = self.recover(old, lost, code=1)
        self.assertEqual((verdict, f"The survivor to use is {newest.name}," in text), ("newer_data", True), text)

    def test_all_run_with_corrupt_logs(self):
        """Each WAL is corrupt at a different entry. No node can fork, but what one can read is restored."""
        nodes = self.begin()
        for number in range(5):
            put(nodes[0], f"key-{number}", f"<value {number}>")
            e2e.wait_until_equal(nodes)
            for node in nodes:
                wait_until_durable(node)  # so the next value is in another block
        for node in nodes:
            node.stop()
        for node, value in zip(nodes, (b"<value 3>", b"<value 2>", b"<value 1>")):
            segment = min(node.data.glob("log/log-*.seg"))
            segment.write_bytes(segment.read_bytes().replace(value, value.replace(b"v", b"w")))
        nodes[0].start()
        nodes[1].start()
        wait_for_obstacle(nodes[0], "data_lost", "node-3")
        doctor = e2e.coracle("doctor", f"--endpoints={nodes[0].endpoint()}").stdout
        self.assertRegex(doctor, r"(?s)First start the missing members: node-3\..*First start the missing members,.*coracle recover")
        self.assertNotIn("won't help", doctor)
        nodes[2].start()
        self.assertIn("Restoring instead", follow(wait_for_obstacle(nodes[0], "data_lost", "")).stdout)
        self.assertEqual(self.recover(nodes[0], nodes, code=1)[0], "needs_backup")

        nodes[0].stop()
        backup = self.directory() / "rescued.snap"
        e2e.run(e2e.BINARY, "backup", backup, "--allow-corrupt", f"--data-dir={nodes[0].data_dir}")
        restore(backup, nodes, "--without-users")
        for node in nodes:
            node.start()
        e2e.wait_until_writable(nodes[1])
        self.assertEqual([has(nodes[1], f"key-{number}") for number in range(5)], [True, True, True, False, True])


class WitnessTest(ObstacleTest):
    def begin_with_witness(self, size):
        """The last node is the witness."""
        cluster = self.cluster(size, FAST)
        self.config_file = cluster.config_file
        rows = json.loads(self.config_file.read_text())
        rows[-1]["witness"] = True
        self.config_file.write_text(json.dumps(rows))
        nodes = cluster.start().nodes
        e2e.wait_until(lambda: all(map(is_ready, nodes)), "all vote")
        put(nodes[0], "first")
        wait_until_durable(nodes[0])
        return nodes

    def test_a_witness_cannot_fork_so_a_backup_is_restored(self):
        one, two, witness = nodes = self.begin_with_witness(3)
        backup = self.directory() / "monday.snap"
        e2e.run(e2e.BINARY, "backup", backup, f"--endpoints={one.endpoint()}")
        one.kill()
        two.kill()
        self.assertIn("Restoring instead", follow(wait_for_obstacle(witness, "no_quorum")).stdout)
        self.assertEqual(self.recover(witness, [one, two], code=1)[0], "needs_backup")
        done = e2e.coracle("backup", backup.with_name("no.snap"), f"--data-dir={witness.data_dir}")
        self.assertIn("a node is running on this data directory", done.stderr)

        restore(backup, nodes)
        one.start()
        witness.start()
        put(one, "second")  # this needs the witness's vote
        self.assertTrue(has(one, "first"))

    def test_the_files_of_a_witness_yield_a_backup_until_it_drops_its_log(self):
        one, _, witness = self.begin_with_witness(3)

        def rescue():
            witness.stop()
            return e2e.coracle("backup", self.directory() / "rescued.snap", "--allow-corrupt", f"--data-dir={witness.data_dir}")

        def has_dropped():
            put(one, "filler", e2e.incompressible(500_000))
            return not (witness.data / "log/log-0000000000000001.seg").exists()

        self.assertEqual(rescue().returncode, 0)
        witness.start()
        e2e.wait_until(has_dropped, "the witness drops a segment")
        done = rescue()
        self.assertEqual((done.returncode, "don't contain the data" in done.stderr), (1, True), done)

    def test_the_newer_log_of_a_witness_is_given_up_only_by_name(self):
        survivor, *lost, witness = self.begin_with_witness(5)
        survivor.kill()
        lost[0].kill()
        put(lost[1], "missed")
        for node in lost:
            node.end()
        wait_for_obstacle(witness, "no_quorum")
        survivor.start()
        self.assertEqual(self.recover(survivor, lost, code=1)[0], "not_all_seen")
        self.recover(survivor, [*lost, witness])
        self.assertEqual((has(survivor, "first"), has(survivor, "missed")), (True, False))
        wait_for_obstacle(witness, "forked")

    def test_the_old_addresses_save_a_write_that_only_the_witness_has(self):
        lost, behind, witness = self.begin_with_witness(3)
        behind.kill()
        put(lost, "missed")
        lost.end()
        witness.kill()

        def restart_with(members):
            self.config_file.write_text(json.dumps(members))
            for node in (behind, witness):
                node.end()
                node.start()

        old = json.loads(self.config_file.read_text())
        restart_with([{**row, "rpc_url": f"127.0.0.1:{port}"} for row, port in zip(old, e2e.free_ports(3))])
        rows = {}
        for node in (behind, witness):
            printed = follow(wait_for_obstacle(node, "addresses_changed")).stdout
            term, index, state = re.search(r"(\d+) +(\d+)  (\S.*) \(this node\)", printed).groups()
            rows[state] = int(term), int(index)
        self.assertGreater(rows["witness; can't fork"], rows["intact"])

        restart_with(old)
        e2e.wait_until_writable(behind)
        self.assertTrue(has(behind, "missed"))


class LocalClusterTest(e2e.TestCase):
    def test_the_survivor_keeps_its_users_and_certificates(self):
        directory, ports = self.directory() / "a cluster", e2e.free_ports(6)

        def local(*arguments):
            done = e2e.coracle(*arguments, environment={"CORACLE_CLUSTER_DIR": str(directory)})
            self.assertEqual(done.returncode, 0, done)
            return done.stdout

        local("cluster", "init", "--secure", f"--api-port-start={ports[0]}", f"--rpc-port-start={ports[3]}")
        self.addCleanup(local, "cluster", "down")
        local("cluster", "up", "--detach")
        anonymous = [f"--endpoints=127.0.0.1:{ports[1]}", f"--cacert={directory}/certs/ca.crt"]
        root = [*anonymous, f"--cert={directory}/certs/root.crt", f"--key={directory}/certs/root.key"]
        for command in "user add root --no-password", "auth enable", "put color blue":
            local(*command.split(), *root)
        for name in "node-1", "node-3":
            local("cluster", "kill", name)
            shutil.rmtree(directory / name / "data")

        compare = "recover", f"--data-dir={directory}/node-2/data"
        e2e.wait_until(lambda: "The survivor to use is node-2" in local(*compare), "node-2 has no leader")
        local(*compare, "--run", "--gone=node-1,node-3")
        self.assertEqual(local("get", "color", *root), "blue\n")
        self.assertEqual(e2e.coracle("get", "color", *anonymous).stdout, "")


class UsageTest(e2e.TestCase):
    def test_a_directory_without_a_node(self):
        done = e2e.coracle("recover", f"--data-dir={self.directory()}")
        self.assertEqual((done.returncode, "No such file" in done.stderr), (1, True), done)


if __name__ == "__main__":
    e2e.main()
