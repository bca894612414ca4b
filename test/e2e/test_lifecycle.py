"""Tests a node's lifecycle: start, leadership transfer, shutdown, and restart with or without its data. Also tests the commands for these."""

# suite: ci

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest

from support import cluster as e2e


class Writer(threading.Thread):
    """Writes keys sequentially through one node, and records the outcome of each write."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node = node
        self.acknowledged = []
        self.failures = []
        self.stopping = False
        self.error = None

    def run(self):
        try:
            with self.node.client() as client:
                number = 0
                while not self.stopping:
                    number += 1
                    response = client.put(f"written-{number}", str(number))
                    if response.status == 200:
                        self.acknowledged.append(number)
                    else:
                        self.failures.append(response.json()["error"]["code"])
                        time.sleep(0.01)
        except BaseException as error:
            self.error = error

    def finish(self):
        self.stopping = True
        self.join(e2e.WAIT_S)
        if self.error is not None:
            raise AssertionError("the writer failed") from self.error


class WaitingTest(e2e.TestCase):
    """A request that arrives while there is no leader must wait, and then succeed."""

    # A stall of the machine must neither cause another election, nor use up a request's time.
    SETTINGS = {"election-timeout": 5000, "heartbeat": 100, "rpc-timeout": 5000, "api-timeout": 60000}

    def first_statuses(self, cluster):
        """Returns the statuses of each node's first requests after its port has opened."""
        statuses = []

        def send_requests(node):
            e2e.wait_until(lambda: self.listens(node), "it listens")
            statuses.append(node.request("PUT", f"/v1/data/{node.name}", b"1").status)
            statuses.append(node.request("GET", f"/v1/data/{node.name}").status)
            statuses.append(node.request("POST", "/v3/lease/grant", {"TTL": 60}).status)

        threads = [threading.Thread(target=send_requests, args=(node,)) for node in cluster.nodes]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return statuses

    def listens(self, node):
        try:
            node.request("GET", "/livez")
            return True
        except e2e.Unavailable:
            return False

    def test_requests_succeed_as_soon_as_the_port_opens(self):
        cluster = self.cluster(3, self.SETTINGS)
        for _ in range(2):
            for node in cluster.nodes:
                node.start()
            self.assertEqual(self.first_statuses(cluster), [200] * 9)
            for node in cluster.nodes:
                node.kill()

    def test_no_write_fails_when_the_leader_dies(self):
        cluster = self.cluster(3, self.SETTINGS).start()
        leader = cluster.wait_for_leader()
        cluster.wait_until_writable()
        writers = [Writer(node) for node in cluster.nodes if node is not leader]
        for writer in writers:
            writer.start()
        e2e.wait_until(lambda: all(len(writer.acknowledged) > 50 for writer in writers), "writes")
        leader.kill()
        before = [len(writer.acknowledged) for writer in writers]
        e2e.wait_until(lambda: all(len(w.acknowledged) > n + 50 for w, n in zip(writers, before)), "writes continue")
        for writer in writers:
            writer.finish()
            self.assertEqual(writer.failures, [])


class StoppingTest(e2e.TestCase):
    # The timeout is long, so that hundreds of writes would fail if a leader stopped without notice.
    SETTINGS = {"election-timeout": 4000, "heartbeat": 200, "rpc-timeout": 8000, "api-timeout": 3000, "api-fwd-timeout": 3000}

    def test_a_leader_transfers_leadership_and_exits_with_0(self):
        cluster = self.cluster(3, self.SETTINGS).start()
        cluster.wait_for_leader()
        cluster.wait_until_writable()
        for _ in range(2):
            leader = cluster.wait_for_leader()
            term = leader.cluster()["term"]
            others = [node for node in cluster.nodes if node is not leader]
            writer = Writer(others[0])
            writer.start()
            e2e.wait_until(lambda: len(writer.acknowledged) > 50, "writes")
            self.assertEqual(leader.stop(), 0)
            before = len(writer.acknowledged)
            e2e.wait_until(lambda: len(writer.acknowledged) > before + 50, "writes continue")
            writer.finish()
            self.assertLess(len(writer.failures), 25, "a short gap, not an election timeout")
            self.assertNotIn("timeout", writer.failures)
            successor = cluster.wait_for_leader(among=others)
            self.assertEqual(successor.cluster()["term"], term + 1, "one election, with a single candidate")
            for node in others:
                with node.client() as client:
                    for number in writer.acknowledged:
                        self.assertEqual(client.get(f"written-{number}").status, 200, number)
            leader.start()
            cluster.wait_until_writable()
            cluster.wait_until_equal()

    def test_a_follower_and_a_waiting_node_stop_too(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100, "api-timeout": 1000})
        alone = cluster.nodes[0]
        alone.start()
        e2e.wait_until(lambda: alone.data.joinpath("state").exists(), "it has started")
        e2e.wait_until(lambda: self.responds(alone, "/livez"), "it is live")
        self.assert_json_error(alone.request("GET", "/v1/data/a"), 503, "not_ready")
        ready = alone.request("GET", "/readyz")
        self.assertEqual(ready.status, 503)
        self.assertIn("waiting for the other members", ready.body.decode())
        status = e2e.coracle("status", f"--endpoints={alone.endpoint()}")
        self.assertIn("waiting for the other members; see the node's log for details", status.stderr)
        self.assertEqual(alone.metrics()["etcd_server_has_leader"], 0)
        e2e.wait_until(lambda: "node-2" in alone.log() and "node-3" in alone.log(), "it says whom it waits for")
        self.assertEqual(alone.stop(), 0)
        cluster.start()
        cluster.wait_until_writable()
        for node in cluster.followers():
            self.assertEqual(node.stop(), 0)
            self.assertIn("stopping", node.log())
            node.start()
            cluster.wait_until_writable()

    def responds(self, node, path):
        try:
            return node.request("GET", path).status == 200
        except e2e.Unavailable:
            return False

    def test_all_at_once_and_by_ctrl_c(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100}).start()
        cluster.wait_until_writable()
        for number in (signal.SIGTERM, signal.SIGINT):
            for node in cluster.nodes:
                node.process.send_signal(number)
            self.assertEqual([node.wait() for node in cluster.nodes], [0, 0, 0])
            cluster.start()
            cluster.wait_until_writable()

    def test_a_second_signal_stops_at_once(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100}).start()
        leader = cluster.wait_for_leader()
        for node in cluster.nodes:
            if node is not leader:
                node.pause()
        leader.process.terminate()  # there is no member to transfer the leadership to
        leader.process.terminate()
        self.assertIn(leader.wait(), (0, 1))

    def start_in_session(self, node, terminal):
        """Starts the node as the leader of a new session, whose controlling terminal is this file, if it is a terminal."""
        script = "import os, sys; os.setsid(); os.set_inheritable(os.open(sys.argv[1], os.O_RDWR), True); os.execv(sys.argv[2], sys.argv[2:])"
        node.prefix = [sys.executable, "-c", script, terminal]
        node.start()
        e2e.wait_until_writable(node)

    def test_a_terminal_that_closes(self):
        node = self.cluster(1).nodes[0]
        self.addCleanup(signal.signal, signal.SIGHUP, signal.getsignal(signal.SIGHUP))
        for action, reasons in ((signal.SIG_IGN, {"15"}), (signal.SIG_DFL, {"15", "1"})):  # with nohup, and without
            signal.signal(signal.SIGHUP, action)
            master, terminal = os.openpty()
            self.addCleanup(os.close, terminal)
            self.start_in_session(node, os.ttyname(terminal))
            node.process.send_signal(signal.SIGHUP)  # as the shell does, besides the kernel
            os.close(master)
            self.assertEqual(node.stop() if action == signal.SIG_IGN else node.wait(), 0)
            self.assertEqual(set(re.findall("stopping signal=([0-9]+)", node.log())), reasons)

    def test_a_service_ignores_sighup(self):
        node = self.cluster(1).nodes[0]
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_DFL))
        master, terminal = os.openpty()
        self.addCleanup(os.close, master)
        self.addCleanup(os.close, terminal)
        for path, environment in ((os.devnull, {}), (os.ttyname(terminal), {"NOTIFY_SOCKET": str(self.directory() / "notify")})):
            node.environment = environment
            self.start_in_session(node, path)
            node.process.send_signal(signal.SIGHUP)
            e2e.wait_until_writable(node)
            self.assertEqual(node.stop(), 0)
            self.assertEqual(set(re.findall("stopping signal=([0-9]+)", node.log())), {"15"})

    def test_requests_in_flight_get_responses(self):
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        writers = [Writer(node) for _ in range(8)]
        for writer in writers:
            writer.start()
        e2e.wait_until(lambda: all(len(writer.acknowledged) > 20 for writer in writers), "writes")
        self.assertEqual(node.stop(), 0)
        for writer in writers:
            writer.join(e2e.WAIT_S)  # the node closed its connection
            self.assertIsInstance(writer.error, e2e.Unavailable)
        node.start()
        cluster.wait_until_writable()
        with node.client() as client:
            for number in max((writer.acknowledged for writer in writers), key=len):
                self.assertEqual(client.get(f"written-{number}").status, 200)


class LogTest(e2e.TestCase):
    def test_quiet_in_steady_state(self):
        # With shorter timeouts, a stall of the host would cause an election, a reconnection or a slow request, and these are logged.
        cluster = self.cluster(3, {"election-timeout": 5000, "heartbeat": 100, "rpc-timeout": 5000, "slow-request": 5000}).start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: all("serving client traffic" in node.log() for node in cluster.nodes), "all have logged their start")
        logs = [node.log() for node in cluster.nodes]
        with cluster.nodes[0].client() as client:
            for i in range(1000):
                self.assertEqual(client.put(f"key-{i % 10}", str(i)).status, 200)
                self.assertEqual(client.get(f"key-{i % 10}").status, 200)
        time.sleep(4)  # also while idle
        for node, before in zip(cluster.nodes, logs):
            new = [line for line in node.log()[len(before) :].splitlines() if "started a new WAL segment" not in line]
            # On a slow host, warnings about slowness are allowed, but nothing else.
            new = [line for line in new if "is slow" not in line]
            self.assertEqual(new, [], node.name)

    def test_json_lines(self):
        cluster = self.cluster(1, {"log-format": "json", "log-level": "debug"}).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        lines = node.log().splitlines()
        self.assertGreater(len(lines), 2)
        for line in lines:
            record = json.loads(line)
            self.assertIsInstance(record, dict)
            self.assertIn(record["level"].lower(), ("debug", "info", "warn", "error"))

    def test_an_unreachable_peer_is_named(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100, "max-conn-retry-attempts": 2}).start()
        leader = cluster.wait_for_leader()
        gone = next(node for node in cluster.nodes if node is not leader)
        gone.kill()
        others = [node for node in cluster.nodes if node is not gone]
        e2e.wait_until(lambda: any(f"lost the connection to a member node={gone.name}" in node.log() for node in others), "a line")
        member = lambda: next(m for m in leader.cluster()["members"] if m["node_id"] == gone.name)
        e2e.wait_until(lambda: not member()["reachable"], "its status")
        gone.start()
        e2e.wait_until(lambda: member()["reachable"], "its status")


class RestartTest(e2e.TestCase):
    SETTINGS = {"election-timeout": 500, "heartbeat": 100}

    def fill(self, cluster, count=300):
        expected = {f"key-{i}": f"value {i}" for i in range(count)}
        with cluster.nodes[0].client() as client:
            for key, value in expected.items():
                self.assertEqual(client.put(key, value).status, 200)
            for i in range(0, count, 10):
                self.assertEqual(client.delete(f"key-{i}").json()["deleted"], True)
                expected[f"key-{i}"] = None
        return expected

    def assert_has_data(self, nodes, expected):
        for node in nodes:
            with node.client() as client:
                for key, value in expected.items():
                    response = client.get(key)
                    found = response.json()["v"] if response.status == 200 else None
                    self.assertIn(response.status, (200, 404))
                    self.assertEqual(found, value, (node.name, key))

    def wait_until_durable(self, cluster):
        """A member may apply an entry that two others have persisted before it has persisted the entry itself."""

        def durable():
            status = cluster.wait_for_leader().cluster()
            return all(member.get("match_index", 0) >= status["last_index"] for member in status["members"])

        e2e.wait_until(durable, "all have everything on their disks")

    def test_all_keep_their_data(self):
        cluster = self.cluster(3, self.SETTINGS).start()
        cluster.wait_until_writable()
        expected = self.fill(cluster)
        before = cluster.wait_until_equal()[0]
        for kill in (True, False, True):
            for node in cluster.nodes:
                node.kill() if kill else self.assertEqual(node.stop(), 0)
            cluster.start()
            cluster.wait_until_writable()
            self.assert_has_data(cluster.nodes, expected)
            after = cluster.wait_until_equal()[0]
            self.assertEqual(after["cluster_id"], before["cluster_id"])
            self.assertGreater(after["revision"], before["revision"])
            before = after

    def test_a_rolling_restart(self):
        """Tests a rolling restart under load. No write may be lost."""
        cluster = self.cluster(3, self.SETTINGS).start()
        cluster.wait_until_writable()
        for node in cluster.nodes:
            others = [other for other in cluster.nodes if other is not node]
            writer = Writer(others[0])
            writer.start()
            self.assertEqual(node.stop(), 0)
            node.start()
            cluster.wait_until_writable()
            writer.finish()
            with node.client() as client:
                for number in writer.acknowledged:
                    self.assertEqual(client.get(f"written-{number}").status, 200)
        cluster.wait_until_equal()

    def test_a_single_node(self):
        cluster = self.cluster(1)
        cluster.config_file.unlink()  # there is no cluster configuration any more
        node = cluster.nodes[0]
        node.flags = [f"--api-port={node.api_port}", f"--rpc-port={node.rpc_port}"]
        node.init().start()
        cluster.wait_until_writable()
        expected = self.fill(cluster)
        status = node.cluster()
        self.assertEqual([member["node_id"] for member in status["members"]], ["node-1"])
        for kill in (True, False):
            node.kill() if kill else self.assertEqual(node.stop(), 0)
            node.start()
            cluster.wait_until_writable()
            self.assert_has_data([node], expected)
        self.assertEqual(node.cluster()["cluster_id"], status["cluster_id"])

        # Members on other machines couldn't reach it.
        self.assertNotIn("listens only on loopback", node.log())
        added = e2e.coracle("member", "add", "192.0.2.1:6666", "--learner", f"--endpoints=127.0.0.1:{node.api_port}")
        self.assertEqual(added.returncode, 0, added.stderr)
        self.assertEqual(node.stop(), 0)
        node.start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: "this node listens only on loopback" in node.log(), "the warning")

    def test_a_wiped_disk_catches_up_and_votes_again(self):
        cluster = self.cluster(3, self.SETTINGS).start()
        cluster.wait_until_writable()
        expected = self.fill(cluster)
        for node in cluster.nodes:  # each node in turn, whichever leads
            node.kill()
            node.wipe()
            node.start()
            cluster.wait_until_writable()
            self.assertIn("wiped", node.log())
            e2e.wait_until(lambda: (status := node.cluster()) and not status["recovering"], "it has recovered")
            # The cluster now needs this node's vote.
            other = next(one for one in cluster.nodes if one is not node)
            other.kill()
            cluster.wait_until_writable()
            self.assert_has_data(cluster.running(), expected)
            other.start()
            cluster.wait_until_writable()
        cluster.wait_until_equal()
        self.assert_has_data(cluster.nodes, expected)

    def test_a_wiped_majority_waits_for_the_operator(self):
        """Two of three nodes lose their disks. The third one can't know what they had acknowledged, so nothing is served until an
        operator decides. Then the data of the third node is kept."""
        cluster = self.cluster(3, self.SETTINGS).start()
        cluster.wait_until_writable()
        expected = self.fill(cluster)
        cluster.wait_until_equal()
        self.wait_until_durable(cluster)
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes[1:]:
            node.wipe()
        cluster.start()
        for node in cluster.nodes[1:]:
            e2e.wait_until(lambda: "reason=no_credential" in node.log(), "it is kept out")
        requests = (("GET", "/v1/data/key-1"), ("POST", "/v1/data", {"k": "key-1", "v": "lost?"}))
        with concurrent.futures.ThreadPoolExecutor(6) as pool:  # each request waits for a leader until it times out
            responses = [pool.submit(node.request, *request) for node in cluster.nodes for request in requests]
        for response in responses:
            self.assert_json_error(response.result(), 503)
        survivor = cluster.nodes[0]
        e2e.run(e2e.BINARY, "recover", "--run", "--gone=node-2,node-3", f"--data-dir={survivor.data_dir}")
        cluster.wait_until_writable(survivor)
        self.assert_has_data([survivor], expected)


class FullDiskTest(e2e.TestCase):
    @unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
    def test_leadership_leaves_a_full_disk(self):
        """Each node has its data on its own small file system. The leader's fills up, and the others must continue."""
        cluster = self.cluster(3, {"log-segment-bytes": 4 << 20})
        for node in cluster.nodes:
            node.data.mkdir(parents=True)
            mount = f'mount -t tmpfs -o size=100m none "{node.data}" && exec "$@"'
            node.prefix = ["unshare", "--mount", "sh", "-c", mount, "sh"]
        cluster.start()
        cluster.wait_until_writable()
        full = cluster.wait_for_leader()
        other = cluster.followers()[0]
        filler = pathlib.Path(f"/proc/{full.process.pid}/root{full.data}/filler")
        with open(filler, "wb", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(bytes(1 << 16)):
                pass

        def fills():
            other.request("POST", "/v1/data", {"k": "large", "v": e2e.incompressible(300000)})
            return full.cluster()["disk_full"]

        e2e.wait_until(fills, "the disk is full")
        e2e.wait_until(lambda: cluster.leader() not in (None, full), "another one leads")
        cluster.wait_until_writable()
        self.assertTrue(full.cluster()["disk_full"])
        filler.unlink()
        e2e.wait_until(lambda: not full.cluster()["disk_full"], "there is free space again")
        cluster.wait_until_equal()


class MembershipTest(e2e.TestCase):
    """The file defines the members only at the first start. Later, other members in it are reported, but have no effect."""

    def test_an_absent_member_is_reported_by_all(self):
        cluster = self.cluster(settings={"rpc-timeout": 300}).start()
        cluster.wait_until_writable()
        for away in cluster.nodes:
            away.kill()
            there = [node for node in cluster.nodes if node is not away]
            pattern = re.compile(rf"WARN a member is unreachable node={away.name} ")
            e2e.wait_until(lambda: all(pattern.search(node.log()) for node in there), "both warn")
            away.start()
            cluster.wait_until_writable()
            e2e.wait_until(
                lambda: all(f"a member is reachable again node={away.name}" in node.log() for node in there), "and say when it is back"
            )

    def write(self, cluster, node, members):
        path = node.directory / "cluster.json"
        path.write_text(json.dumps(members))
        node.flags = [flag for flag in node.flags if "cluster-config-path" not in flag] + [f"--cluster-config-path={path}"]

    def test_a_file_with_fewer_members(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100, "api-timeout": 1000}).start()
        cluster.wait_until_writable()
        members = json.loads(cluster.config_file.read_text())
        for node in cluster.nodes:
            self.assertEqual(node.stop(), 0)
        node = cluster.nodes[0]
        self.write(cluster, node, members[:1])
        node.start()
        e2e.wait_until(lambda: node.cluster(), "it responds")
        time.sleep(2)  # long enough for it to become leader
        status = node.cluster()
        self.assertEqual([member["node_id"] for member in status["members"]], ["node-1", "node-2", "node-3"])
        self.assert_json_error(node.request("POST", "/v1/data", {"k": "a", "v": "alone?"}), 503, "no_leader")
        self.assertRegex(node.log(), r"WARN.*node-2")
        for other in cluster.nodes[1:]:
            other.start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()

    def test_a_file_with_more_members(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100}).start()
        cluster.wait_until_writable()
        members = json.loads(cluster.config_file.read_text())
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        self.write(cluster, node, [*members, {"node_id": "node-9", "rpc_url": "localhost:1", "api_url": "localhost:2"}])
        node.start()
        cluster.wait_until_writable()
        self.assertRegex(node.log(), r"WARN.*node-9")
        self.assertEqual([member["node_id"] for member in node.cluster()["members"]], ["node-1", "node-2", "node-3"])
        # The member still votes: with one of the others, there is a quorum.
        cluster.nodes[1].kill()
        cluster.wait_until_writable()
        cluster.nodes[1].start()
        cluster.wait_until_equal()


class CommandsTest(e2e.TestCase):
    def run_ok(self, *arguments, **named):
        result = e2e.coracle(*arguments, **named)
        self.assertEqual((result.returncode, result.stderr), (0, ""), result)
        return result.stdout

    def run_failing(self, code, *arguments, **named):
        result = e2e.coracle(*arguments, **named)
        self.assertEqual(result.returncode, code, result)
        return result

    def test_put_get_del_status(self):
        cluster = self.cluster(3, {"election-timeout": 5000, "heartbeat": 100}).start()  # the leader must stay the same
        cluster.wait_until_writable()
        environment = {"CORACLE_ENDPOINTS": cluster.endpoints()}
        run = lambda *arguments, **named: self.run_ok(*arguments, environment=environment, **named)
        self.assertEqual(run("put", "message", "hello"), "ok\n")
        self.assertEqual(run("get", "message"), "hello\n")
        self.assertEqual(run("get", "message", "--raw"), "hello")
        found = json.loads(run("get", "message", "--json"))
        written = json.loads(run("put", "--json", "message", "again"))
        self.assertEqual(found, {"k": "message", "v": "hello", "revision": written["revision"] - 1})
        for key, value in (("a/b c", "ü"), ("empty", ""), ("--", "--dashes"), ("100%", "%41"), ("k" * 65536, "long")):
            self.assertEqual(run("put", "--", key, value), "ok\n")
            self.assertEqual(run("get", "--raw", "--", key), value)
        self.assertEqual(run("put", "from stdin", "--file=-", stdin="line\n"), "ok\n")
        self.assertEqual(run("get", "--raw", "from stdin"), "line\n")
        raw = self.directory() / "raw"
        raw.write_bytes(b"\xff\x00\xfe")
        run("put", "bytes", f"--file={raw}")
        result = subprocess.run(
            [e2e.BINARY, "get", "--raw", "bytes"], env={**os.environ, **environment}, capture_output=True, timeout=e2e.WAIT_S
        )
        self.assertEqual(result.stdout, b"\xff\x00\xfe")
        self.assertEqual(json.loads(run("del", "message", "--json"))["deleted"], True)
        self.assertEqual(json.loads(run("del", "message", "--json"))["deleted"], False)

        result = self.run_failing(3, "get", "message", environment=environment)
        self.assertEqual(result.stdout, "")
        self.assertIn("key not found", result.stderr)
        result = self.run_failing(3, "get", "message", "--json", environment=environment)
        self.assertEqual(json.loads(result.stdout or result.stderr)["error"]["code"], "not_found")
        self.run_failing(1, "put", "k", f"--file={raw}-missing", environment=environment)
        large = self.directory() / "large"
        large.write_bytes(b"x" * (1536 * 1024 + 1))
        self.assertIn("request_too_large", self.run_failing(1, "put", "k", f"--file={large}", environment=environment).stderr)

        status = json.loads(run("status", "--json"))
        self.assertEqual(status["leader"], cluster.wait_for_leader().name)
        text = run("status")
        for node in cluster.nodes:
            self.assertIn(node.name, text)
        # Columns must be aligned with their headings, however long names and addresses are.
        heading, *rows = text.split("\n\n")[1].splitlines()
        for row in rows:
            self.assertIn(row[heading.index("REACHABLE") :].split()[0], ("yes", "no"))

    def test_endpoints(self):
        cluster = self.cluster(3, {"election-timeout": 500, "heartbeat": 100}).start()
        cluster.wait_until_writable()
        (nobody,) = e2e.free_ports(1)
        dead = f"127.0.0.1:{nobody}"
        self.assertEqual(self.run_ok("put", "k", "v", f"--endpoints={dead},{cluster.nodes[2].endpoint()}"), "ok\n")
        self.assertEqual(self.run_ok("get", "k", f"--endpoints={dead},{cluster.nodes[1].endpoint()}"), "v\n")
        cluster.nodes[0].kill()
        cluster.wait_until_writable()
        self.assertEqual(self.run_ok("put", "k", "v2", f"--endpoints={cluster.endpoints()}", "--timeout=30000"), "ok\n")
        flag_wins = self.run_ok("get", "k", f"--endpoints={cluster.nodes[1].endpoint()}", environment={"CORACLE_ENDPOINTS": dead})
        self.assertEqual(flag_wins, "v2\n")
        result = self.run_failing(4, "get", "k", f"--endpoints={dead}", "--timeout=500")
        self.assertIn(dead, result.stderr)
        for bad in ("", "host:", ":1", "host:0", "a:1,:2", f"https://{dead},http://{dead}"):
            self.run_failing(2, "get", "k", f"--endpoints={bad}")

    def test_what_is_wrong_with_an_endpoint(self):
        """Each problem needs another remedy, so the message must name the problem and the address, over both interfaces."""
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        silent, hangs_up, smtp = (socket.create_server(("127.0.0.1", 0)) for _ in range(3))

        def serve(server, response):
            while True:
                try:
                    connection, _ = server.accept()
                except OSError:
                    return
                # A client resets the connection if its timeout expires during an attempt.
                with connection, contextlib.suppress(ConnectionError):
                    connection.recv(4096)
                    connection.sendall(response)

        for server, response in ((hangs_up, b""), (smtp, b"220 mail.example ESMTP\r\n")):
            threading.Thread(target=serve, args=(server, response), daemon=True).start()
        for server in (silent, hangs_up, smtp):
            self.addCleanup(server.close)
        address = lambda server: f"127.0.0.1:{server.getsockname()[1]}"
        cases = {
            f"127.0.0.1:{e2e.free_ports(1)[0]}": "connection refused",
            "no-such-host.invalid:7777": "cannot resolve the host name",
            f"127.0.0.1:{node.rpc_port}": "this is the peer port",
            address(silent): "connected, but no response",
            address(hangs_up): "closed without a response",
            address(smtp): "another service",
        }
        with concurrent.futures.ThreadPoolExecutor(2 * len(cases)) as pool:  # each command retries until it times out
            runs = {
                (endpoint, command): pool.submit(self.run_failing, 4, *command.split(), f"--endpoints={endpoint}", "--timeout=4000")
                for endpoint in cases
                for command in ("get k", "status")
            }
        for (endpoint, command), run in runs.items():
            with self.subTest(endpoint=endpoint, command=command):
                self.assertIn(f"{endpoint}: ", run.result().stderr)
                self.assertIn(cases[endpoint], run.result().stderr)
        # With all of them together, the message must name each. One good endpoint must be enough.
        all_bad = ",".join(cases)
        result = self.run_failing(4, "get", "k", f"--endpoints={all_bad}", "--timeout=6000")
        for endpoint, expected in cases.items():
            self.assertIn(f"{endpoint}: ", result.stderr)
            self.assertIn(expected, result.stderr)
        self.run_ok("put", "k", "v", f"--endpoints={all_bad},{node.endpoint()}", "--timeout=30000")

    def local_cluster(self, *more):
        work_dir = self.directory()
        api, rpc = e2e.free_ports(6)[::3]  # three consecutive ports each
        flags = [f"--cluster-dir={work_dir}/c", "--cluster-size=3", f"--api-port-start={api}", f"--rpc-port-start={rpc}", "--node-prefix=n"]
        self.assertIn("n-3", self.run_ok("cluster", "init", *flags, *more))
        for path in work_dir.glob("c/n-*/config.json"):  # a stall of the machine must cause no election
            path.write_text(json.dumps({**json.loads(path.read_text()), "election_timeout_in_millis": 4000, "rpc_timeout_in_millis": 4000}))
        directory = f"--cluster-dir={work_dir}/c"
        self.addCleanup(e2e.coracle, "cluster", "down", directory)
        return work_dir / "c", directory, f"127.0.0.1:{api},127.0.0.1:{api + 1},127.0.0.1:{api + 2}"

    def test_cluster_commands(self):
        work_dir, directory, endpoints = self.local_cluster()
        again = self.run_failing(1, "cluster", "init", directory)
        self.assertIn("already", again.stderr)
        self.assertIn("already", self.run_failing(1, "cluster", "init", directory, "--dry-run").stderr)
        # A dry run must print exactly what the real one writes.
        lines = self.run_ok("cluster", "init", f"--cluster-dir={work_dir}-dry", "--cluster-size=2", "--dry-run").splitlines()
        self.assertFalse(pathlib.Path(f"{work_dir}-dry").exists())
        self.run_ok("cluster", "init", f"--cluster-dir={work_dir}-dry", "--cluster-size=2")
        for name in ("cluster.json", "node-1/config.json", "node-2/config.json"):
            written = pathlib.Path(f"{work_dir}-dry", name)
            at = lines.index(str(written)) + 1
            text = written.read_text().splitlines()
            self.assertEqual(lines[at : at + len(text)], text)
        commands = self.run_ok("cluster", "up", directory, "--dry-run").splitlines()
        self.assertEqual(len(commands), 3)
        for i, command in enumerate(commands):
            self.assertIn(f"n-{i + 1}", command)
        self.assertEqual(self.run_ok("cluster", "down", directory), "no node was running\n")
        self.run_failing(1, "cluster", "status", directory)

        self.assertIn("is the leader", self.run_ok("cluster", "up", directory, "--detach"))
        self.run_failing(1, "cluster", "up", directory, "--detach")
        self.assertEqual(self.run_ok("put", "k", "v", f"--endpoints={endpoints}"), "ok\n")
        statuses = json.loads(self.run_ok("cluster", "status", directory, "--json"))
        self.assertEqual([row["node_id"] for row in statuses], ["n-1", "n-2", "n-3"])
        self.assertEqual(len({row["status"]["leader"] for row in statuses}), 1)
        self.assertIn("n-2", self.run_ok("cluster", "status", directory))
        os.kill(statuses[0]["pid"], signal.SIGKILL)
        e2e.wait_until(lambda: e2e.coracle("cluster", "status", directory).returncode == 1, "one is missing")
        self.assertIn("is the leader", self.run_ok("cluster", "up", directory, "--detach"))  # only starts the missing nodes
        self.run_ok("cluster", "status", directory)
        self.assertEqual(self.run_ok("cluster", "down", directory), "stopped 3\n")
        self.assertIn("is the leader", self.run_ok("cluster", "up", directory, "--detach"))
        self.assertEqual(self.run_ok("get", "k", f"--endpoints={endpoints}", "--timeout=30000"), "v\n")
        self.assertEqual(self.run_ok("cluster", "down", directory), "stopped 3\n")
        self.run_failing(1, "cluster", "up", f"--cluster-dir={work_dir}/nowhere")

    def test_a_killed_node_comes_back(self):
        _, directory, endpoints = self.local_cluster()
        self.assertIn("/console/", self.run_ok("cluster", "up", directory, "--detach").splitlines()[-1])
        killed, leads = self.run_ok("cluster", "kill", "leader", directory).splitlines()
        name = re.fullmatch("killed (n-.), which was the leader", killed)[1]
        self.assertRegex(leads, r"^n-\d is the new leader, after \d+ ms$")
        self.run_ok("put", "k", "v", f"--endpoints={endpoints}")
        self.run_failing(1, "cluster", "kill", name, directory)
        self.assertIn(f"started {name}", self.run_ok("cluster", "start", name, directory))
        self.run_ok("cluster", "status", directory)
        self.run_failing(1, "cluster", "start", name, directory)
        self.run_failing(3, "cluster", "kill", "nobody", directory)
        self.run_ok("cluster", "kill", "n-1", directory)
        self.assertIn("writes fail until you start another node", self.run_ok("cluster", "kill", "n-2", directory))
        e2e.wait_until(lambda: ": no leader\n" in e2e.coracle("status", f"--endpoints={endpoints}").stdout, "the last leader steps down")
        self.run_failing(4, "status", f"--endpoints={endpoints}")
        self.run_failing(4, "cluster", "kill", "leader", directory)
        self.assertEqual(self.run_ok("cluster", "start", directory), "started n-1\nstarted n-2\n")
        self.run_ok("cluster", "status", directory)

    def test_a_node_is_partitioned_and_reconnected(self):
        work_dir, directory, endpoints = self.local_cluster()
        rows = lambda: {row["node_id"]: row for row in json.loads(self.run_ok("cluster", "status", directory, "--json"))}
        self.run_ok("cluster", "up", directory, "--detach")
        self.run_ok("put", "k", "before", f"--endpoints={endpoints}")
        before = rows()
        cut, leads = self.run_ok("cluster", "cut", "leader", directory).splitlines()
        name = re.fullmatch("partitioned (n-.), which was the leader", cut)[1]
        self.assertNotEqual(re.fullmatch(r"(n-\d) is the new leader, after \d+ ms", leads)[1], name)
        alone = endpoints.split(",")[int(name[-1]) - 1]
        self.run_ok("put", "k", "after", f"--endpoints={alone},{endpoints}")  # the client finds the majority

        # The same process still responds, but can't reach its peers. It neither accepts writes nor serves a stale value.
        self.assertNotEqual(rows()[name]["status"]["role"], "leader")
        self.run_failing(4, "put", "lost", "v", f"--endpoints={alone}", "--timeout=1000")
        self.run_failing(4, "get", "k", f"--endpoints={alone}", "--timeout=1000")
        now = rows()
        self.assertEqual({n: (row["pid"], row["cut_off"]) for n, row in now.items()}, {n: (row["pid"], n == name) for n, row in before.items()})
        for n, row in now.items():
            reached = {member["node_id"] for member in row["status"]["members"] if member["reachable"]} | {n}
            self.assertEqual(reached, {name} if n == name else set(now) - {name})
        self.assertRegex(self.run_ok("cluster", "status", directory), f"(?m)^{name} .* partitioned ")
        self.assertIn("already", self.run_failing(1, "cluster", "cut", name, directory).stderr)

        self.assertEqual(self.run_ok("cluster", "start", name, directory), f"reconnected {name}\n")
        self.assertEqual(self.run_ok("get", "k", f"--endpoints={alone}"), "after\n")
        self.assertEqual((rows()[name]["pid"], rows()[name]["cut_off"]), (before[name]["pid"], False))
        log = lambda: (work_dir / name / "server.log").read_text()
        e2e.wait_until(lambda: log().count("partitioned from the other members") == 2, "both changes are logged")

    def test_partitions_in_an_encrypted_cluster(self):
        _, directory, _ = self.local_cluster("--secure")
        self.run_ok("cluster", "up", directory, "--detach")
        self.assertIn("is the new leader", self.run_ok("cluster", "cut", "leader", directory))
        self.assertIn("reconnected", self.run_ok("cluster", "start", directory))
        self.run_ok("cluster", "cut", "n-1", directory)
        self.assertIn("writes fail until you start another node", self.run_ok("cluster", "cut", "n-2", directory))
        self.run_ok("cluster", "kill", "n-1", directory)  # a partition ends when its process exits
        self.run_failing(1, "cluster", "cut", "n-1", directory)
        self.assertEqual(self.run_ok("cluster", "start", directory), "started n-1\nreconnected n-2\n")
        self.assertNotIn("partitioned", self.run_ok("cluster", "status", directory))
        self.run_ok("cluster", "cut", "n-3", directory)
        self.assertEqual(self.run_ok("cluster", "down", directory), "stopped 3\n")

    def test_other_nodes_can_not_be_partitioned(self):
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGURG)
        self.run_ok("put", "k", "v", f"--endpoints={cluster.endpoints()}")

    def test_cluster_up_with_a_node_that_fails(self):
        work_dir, directory, endpoints = self.local_cluster()
        status = ("cluster", "status", directory, "--json", "--timeout=200")
        running = lambda: [row["pid"] for row in json.loads(e2e.coracle(*status).stdout)]
        self.run_ok("cluster", "up", directory, "--detach")
        one, *others = running()
        for pid in others:
            os.kill(pid, signal.SIGKILL)
        e2e.wait_until(lambda: running() == [one, None, None], "one is left")
        good, bad = endpoints.rsplit(",", 1)
        with socket.create_server(("127.0.0.1", int(bad.split(":")[1]))):
            # A port that is in use is noticed before the start, so no node may be started.
            self.assertIn(f"n-3 can't listen on port {bad.split(':')[1]}", self.run_failing(1, "cluster", "up", directory, "--detach").stderr)
            self.assertEqual(running(), [one, None, None])
        # If a node's data can't be used, the message must name the node, and the others must keep running. The two others form a
        # quorum, but the command must still fail.
        data = work_dir / "n-3" / "data"
        data.rename(work_dir / "aside")
        data.write_text("")
        for _ in range(2):
            result = self.run_failing(1, "cluster", "up", directory, "--detach")
            self.assertIn("n-3 has exited", result.stderr)
            self.assertIn("2 of 3 nodes are running", result.stderr)
            self.assertEqual(self.run_ok("put", "k", "v", f"--endpoints={good}", "--timeout=30000"), "ok\n")
            two = running()
            self.assertEqual((two[0], two[2]), (one, None))
        self.assertIn("n-3 has exited", self.run_failing(1, "cluster", "up", directory).stderr)
        self.assertEqual(running(), two)
        data.unlink()
        (work_dir / "aside").rename(data)
        # Now the node starts. When the command exits, it must stop this node, but not the others.
        process = subprocess.Popen([e2e.BINARY, "cluster", "up", directory], stdout=subprocess.PIPE, env=e2e.clean_environment(), text=True)
        self.addCleanup(process.stdout.close)
        self.addCleanup(process.kill)
        while "Ctrl-C" not in (line := process.stdout.readline()):
            self.assertNotEqual(line, "", "it exited")
        self.run_ok("cluster", "status", directory)
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(e2e.WAIT_S), 0)
        self.assertEqual(running(), two)

    def test_another_cluster_has_the_ports(self):
        """Both clusters were created with the defaults, so names and ports are the same. Only one of them may get writes."""
        work_dir, directory, endpoints = self.local_cluster()
        other = f"--cluster-dir={work_dir}-other"
        first, *_ = endpoints.split(",")
        config = json.loads((work_dir / "cluster.json").read_text())
        api, rpc = (int(config[0][url].rsplit(":")[1]) for url in ("api_url", "rpc_url"))
        self.run_ok("cluster", "init", other, "--node-prefix=n", f"--api-port-start={api}", f"--rpc-port-start={rpc}")
        self.addCleanup(e2e.coracle, "cluster", "down", other)
        self.run_ok("cluster", "up", directory, "--detach")
        self.run_ok("put", "whose", "the first one's", f"--endpoints={first}")
        for flags in ([], ["--detach"]):
            self.assertIn(f"can't listen on port {api}", self.run_failing(1, "cluster", "up", other, *flags).stderr)
        self.assertEqual(self.run_ok("cluster", "down", other), "no node was running\n")
        self.assertIn("another process is using its port", e2e.coracle("cluster", "status", other).stdout)
        self.assertEqual([row["status"] for row in json.loads(self.run_failing(1, "cluster", "status", other, "--json").stdout)], [None] * 3)

        # With other ports, both run, and each keeps its ports.
        free = e2e.free_ports(6)[::3]
        moved = f"--endpoints=127.0.0.1:{free[0]}"
        self.run_failing(1, "cluster", "up", directory, f"--api-port-start={free[0]}")  # the cluster is running
        self.run_ok("cluster", "up", other, "--detach", f"--api-port-start={free[0]}", f"--rpc-port-start={free[1]}")
        self.run_failing(3, "get", "whose", moved)
        self.run_ok("put", "whose", "the second one's", moved)
        self.assertEqual(self.run_ok("cluster", "down", other), "stopped 3\n")
        self.run_ok("cluster", "up", other, "--detach")
        self.assertEqual(self.run_ok("get", "whose", moved), "the second one's\n")
        self.assertEqual(self.run_ok("get", "whose", f"--endpoints={first}"), "the first one's\n")

    def test_cluster_up_in_the_foreground(self):
        work_dir, directory, endpoints = self.local_cluster()
        for number in (signal.SIGINT, signal.SIGTERM):
            process = subprocess.Popen(
                [e2e.BINARY, "cluster", "up", directory], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=e2e.clean_environment(), text=True
            )
            self.addCleanup(process.stdout.close)
            self.addCleanup(process.kill)
            line = ""
            while "Ctrl-C" not in line:
                line = process.stdout.readline()
                self.assertNotEqual(line, "", "it exited")
            self.assertEqual(self.run_ok("put", "k", "v", f"--endpoints={endpoints}", "--timeout=30000"), "ok\n")
            process.send_signal(number)
            self.assertIn("stopped", process.stdout.read())
            self.assertEqual(process.wait(e2e.WAIT_S), 0)
            self.assertEqual(self.run_ok("cluster", "down", directory), "no node was running\n")
        # If the command is killed, its nodes must exit too.
        process = subprocess.Popen([e2e.BINARY, "cluster", "up", directory], stdout=subprocess.PIPE, env=e2e.clean_environment(), text=True)
        self.addCleanup(process.stdout.close)
        line = ""
        while "Ctrl-C" not in line:
            line = process.stdout.readline()
            self.assertNotEqual(line, "", "it exited")
        process.kill()
        process.wait()
        e2e.wait_until(lambda: e2e.coracle("cluster", "down", directory).stdout == "no node was running\n", "they exit too")

    def test_backup_restore_debug(self):
        cluster = self.cluster(1, {"snapshot-log-bytes": "64KiB"}).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        with node.client() as client:
            for i in range(400):
                self.assertEqual(client.put(f"key-{i % 50}", f"{i} " + "x" * 500).status, 200)
        e2e.wait_until(lambda: node.cluster()["snapshot_index"] > 0, "a snapshot")
        work_dir = self.directory()
        backup = work_dir / "backup.snap"
        # A new backup is created on request, and contains all acknowledged writes.
        endpoint = f"--endpoints=127.0.0.1:{node.api_port}"
        for i in range(2):
            with node.client() as client:
                self.assertEqual(client.put(f"late-{i}", "x").status, 200)
            response = self.run_ok("backup", backup, endpoint, "--json")
            self.assertEqual(json.loads(response)["keys"], 52 + i)  # one key comes from wait_until_writable
            self.assertEqual(json.loads(response)["revision"], node.cluster()["revision"])
        self.run_failing(4, "backup", backup, "--endpoints=127.0.0.1:1", "--timeout=300")
        other = self.cluster(1).start()
        other.wait_until_writable()
        elsewhere = work_dir / "elsewhere.snap"
        result = self.run_failing(1, "backup", elsewhere, f"--data-dir={other.nodes[0].data_dir}")
        self.assertIn("omit --data-dir", result.stderr)
        self.assertFalse(elsewhere.exists())
        self.assertGreater(json.loads(self.run_ok("backup", backup, "--check", "--json"))["index"], 0)
        for kind, pattern in (("log", "log/*.seg"), ("snapshot", "snapshot/*.snap"), ("state", "state")):
            for path in node.data.glob(pattern):
                self.assertNotEqual(self.run_ok("debug", kind, path), "")

        # A restored node is another cluster with the same contents. New members must be able to join it, also if it has its old
        # name.
        for name in ("restored", "node-1"):
            self.restore(node, backup, name, work_dir / f"as-{name}")

        garbled = bytearray(backup.read_bytes())
        garbled[len(garbled) // 2] ^= 1
        backup.write_bytes(garbled)
        result = self.run_failing(1, "backup", backup, "--check")
        self.assertIn(str(backup), result.stderr)
        self.run_failing(1, "restore", backup, "--id=another", f"--data-dir={work_dir}/another")
        self.assertFalse((work_dir / "another" / "state").exists())

    def test_version(self):
        text = self.run_ok("version")
        fields = json.loads(self.run_ok("version", "--json"))
        self.assertEqual(self.run_ok("--version"), f"coracle {fields['coracle']}\n")
        lines = "coracle {coracle}\nrolling upgrade from: {oldest_rolling_upgrade} or later\nupgrade with all nodes stopped from: {oldest_upgrade} or later\n"
        self.assertEqual(text, lines.format(**fields))
        for asked in (("version", "--help"), ("help", "version")):
            self.assertIn("Usage: coracle version", self.run_ok(*asked))
        for wrong in ("extra", "--jsno"):
            result = self.run_failing(2, "version", wrong)
            self.assertEqual(result.stdout, "")
            self.assertIn(wrong, result.stderr)

    def test_failing_backups_say_why(self):
        work_dir = self.directory()
        backup = work_dir / "backup.snap"
        result = self.run_failing(1, "backup", backup, f"--data-dir={work_dir}/nowhere")
        self.assertIn(f"neither a snapshot in {work_dir}/nowhere/member/snapshot nor a log", result.stderr)
        backup.write_bytes(b"nonsense" * 10)
        for arguments, code in ((("--check",), "corrupt_file"), ((f"--data-dir={work_dir}/nowhere",), "no_file")):
            result = self.run_failing(1, "backup", backup, "--json", *arguments)
            self.assertEqual((json.loads(result.stdout)["error"]["code"], result.stderr), (code, ""))
            self.assertTrue(json.loads(result.stdout)["error"]["message"])
        for kind in ("log", "snapshot", "state"):
            self.assertRegex(self.run_failing(1, "debug", kind, backup).stdout, "not a (WAL segment|snapshot|Raft state)")

    def restore(self, node, backup, name, data):
        ports = e2e.free_ports(2)
        flags = [f"--id={name}", f"--data-dir={data}", f"--api-port={ports[0]}", f"--rpc-port={ports[1]}"]
        self.run_ok("restore", backup, *flags)
        self.run_failing(1, "restore", backup, *flags)
        other = self.cluster(1)
        restored = other.nodes[0]
        restored.command = lambda: [e2e.BINARY, *flags]
        restored.api_port, restored.rpc_port = ports
        other.start()
        other.wait_until_writable()
        self.assertNotEqual(restored.cluster()["cluster_id"], node.cluster()["cluster_id"])
        with restored.client() as client:
            for i in range(50):
                self.assertEqual(client.get(f"key-{i}").status, 200)


if __name__ == "__main__":
    e2e.main()
