"""Tests invalid configurations, corrupt files and faulty peers. Each must be rejected with a reason, and without side effects."""

# suite: nightly

import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import time
import unittest

from support import cluster as e2e
from support import peer
from support import peer_tls, protobuf

# The command line of the original specification. D is a directory, and three such nodes share one host.
LAUNCH_LINE = (
    "--id=node-1 --api-port=7777 --rpc-port=6666 --log-entry-path=D/log --log-metadata-path=D/log/metadata.json "
    "--raft-state-path=D/state/state.json --election-timeout=3000 --heartbeat=500 --rpc-timeout=1000 --api-timeout=2000 "
    "--api-fwd-timeout=1500 --max-conn-retry-attempts=5 --snapshot-path=D/snapshot --join-mode=cluster-file "
    "--cluster-config-path=D/cluster/config.json"
)

# The size of each of the two copies in a small file (src/replog/files/slots.h).
SLOT_BYTES = 8192

OK_WITHOUT_STORE = "the settings are ok, but the node won't start until it has a store\n"


class ProblemsTest(e2e.TestCase):
    """A wrong configuration must give exit code 2 and one line for each problem, which begins with its field. Nothing may be
    written to the disk."""

    def setUp(self):
        self.work_dir = self.directory()

    def problems(self, *flags, environment=None, exit_code=2):
        before = sorted(self.work_dir.rglob("*"))
        result = e2e.coracle("serve", *flags, environment=environment, cwd=self.work_dir)
        self.assertEqual(result.returncode, exit_code, result)
        self.assertEqual(result.stdout, "", result)
        self.assertEqual(sorted(self.work_dir.rglob("*")), before, "nothing is created")
        lines = e2e.without_manual_line(result.stderr).splitlines()
        for line in lines:
            self.assertRegex(line, r"^coracle: [-a-z0-9_]+: .+; .+$")
        return [line.split(": ", 2)[1] for line in lines], result.stderr

    def cluster_file(self, content):
        path = self.work_dir / "cluster.json"
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return f"--cluster-config-path={path}"

    def members(self, *rows):
        return self.cluster_file([dict(zip(("node_id", "rpc_url", "api_url"), row)) for row in rows])

    def test_all_at_once(self):
        fields, _ = self.problems(
            "--id=-bad-",
            "--api-port=0",
            "--rpc-port=65536",
            "--election-timeout=soon",
            "--heartbeat=-5",
            "--rpc-timeout=1sec",
            "--api-timeout=",
            "--max-conn-retry-attempts=0",
            "--join-mode=carrier-pigeon",
            "--log-entry-path=/dev/null/log",
            "--snapshot-path=/proc/nowhere/at/all",
            "--log-level=chatty",
            "--max-request-bytes=1PiB",
            "--no-such-flag=1",
            "stray",
        )
        expected = {"node_id", "api_port", "rpc_port", "election_timeout_in_millis", "heartbeat_interval_in_millis"}
        expected |= {"rpc_timeout_in_millis", "api_timeout_in_millis", "max_conn_retry_attempts", "cluster_mode"}
        expected |= {"write_ahead_log_entry_path", "snapshot_path", "log_level", "max_request_bytes", "--no-such-flag", "arguments"}
        self.assertEqual(set(fields), expected)
        self.assertEqual(len(fields), len(expected))

    def test_equal_ports(self):
        fields, _ = self.problems("--id=a", "--api-port=7001", "--rpc-port=7001", "--data-dir=d")
        self.assertEqual(fields, ["rpc_port"])

    def test_paths_that_can_not_be_used(self):
        (self.work_dir / "file").write_text("")
        flags = ["--log-entry-path=file", "--raft-state-path=file/state", "--snapshot-path=/dev/null/x", "--log-metadata-path=/dev/zero"]
        fields, _ = self.problems("--id=a", *flags)
        paths = ["write_ahead_log_entry_path", "write_ahead_log_metadata_path", "raft_state_path", "snapshot_path"]
        self.assertEqual(sorted(fields), sorted(paths))
        fields, _ = self.problems("--id=a", "--raft-state-path=d/one", "--log-metadata-path=d/one")
        self.assertEqual(len(fields), 1)

    @unittest.skipIf(os.geteuid() == 0 and shutil.which("setpriv") is None, "root may write everywhere")
    def test_paths_without_permission(self):
        locked = self.work_dir / "locked"
        locked.mkdir(mode=0o500)
        self.work_dir.chmod(0o755)
        prefix = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups") if os.geteuid() == 0 else ()
        result = e2e.coracle("serve", "--id=a", f"--data-dir={locked}/d", prefix=prefix, cwd="/")
        if result.returncode in (126, 127) or "exec" in result.stderr.split(":")[0]:
            self.skipTest("another user can't run the binary here")
        self.assertEqual(result.returncode, 2, result)
        if e2e.COVERAGE:  # that user can't write the counters either
            result.stderr = re.sub(r"(?m)^profiling:.*\n", "", result.stderr)
        self.assertRegex(result.stderr, r"^coracle: data_dir: can't be used: .*: Permission denied .*; give this user write permission[^\n]*\n$")

    def test_cluster_files(self):
        good = ("a", "localhost:1001", "localhost:1002")
        bad = {
            "no JSON": self.cluster_file,
            "": self.cluster_file,
            '[{"node_id":"a"': self.cluster_file,
            "{}": self.cluster_file,
            "[]": self.cluster_file,
            "[1]": self.cluster_file,
            '[{"node_id":"a","rpc_url":"h:1","api_url":"h:2","color":"red"}]': self.cluster_file,
            '[{"node_id":"a","rpc_url":"h:1","rpc_url":"h:1","api_url":"h:2"}]': self.cluster_file,
            '[{"node_id":1,"rpc_url":"h:1","api_url":"h:2"}]': self.cluster_file,
        }
        for content in bad:
            fields, _ = self.problems("--id=a", self.cluster_file(content))
            self.assertIn("cluster_config_path", fields, content)
        for rows in (
            [good, ("a", "localhost:1003", "localhost:1004")],
            [good, ("b", "localhost:1001", "localhost:1004")],
            [good, ("b", "localhost:1003", "localhost:1002")],
            [good, ("b", "localhost:1003", "localhost:1001")],
            [("a", "localhost:1001", "localhost:1001")],
            [good, ("b", "localhost", "localhost:1004")],
            [good, ("b", "localhost:0", "localhost:1004")],
            [good, ("b", "localhost:99999", "localhost:1004")],
            [good, ("", "localhost:1003", "localhost:1004")],
            [good, ("b b", "localhost:1003", "localhost:1004")],
            [(f"n{i}", f"localhost:{2000 + i}", f"localhost:{3000 + i}") for i in range(100)],
        ):
            fields, text = self.problems("--id=a", self.members(*rows))
            self.assertEqual(set(fields), {"cluster_config_path"}, text)
        fields, text = self.problems("--id=other", self.members(good))
        self.assertEqual(fields, ["node_id"], text)
        self.assertIn("other", text)

    def test_cluster_files_that_can_not_be_read(self):
        for path in ("missing.json", ".", "/dev/null/x"):
            fields, text = self.problems("--id=a", f"--cluster-config-path={path}")
            self.assertEqual(fields, ["cluster_config_path"], text)
            self.assertIn(path, text)

    def test_all_problems_of_a_cluster_file_at_once(self):
        rows = [("a", "localhost:1", "localhost:2"), ("a", "nowhere", "localhost:2"), ("c!", "localhost:5", "")]
        fields, text = self.problems("--id=a", "--heartbeat=5000", self.members(*rows))
        self.assertGreaterEqual(fields.count("cluster_config_path"), 5, text)
        self.assertIn("heartbeat_interval_in_millis", fields)
        for member in ("member 2", "member 3"):
            self.assertIn(member, text)

    def test_config_files(self):
        path = self.work_dir / "config.json"
        path.write_text(json.dumps({"node_id": 5, "api_port": "7777", "color": "red", "election_timeout_in_millis": 1.5}))
        fields, _ = self.problems(f"--config-file={path}")
        self.assertEqual(set(fields), {"node_id", "api_port", "color", "election_timeout_in_millis"})
        for content in ("", "{", "[]", '{"node_id":"a","node_id":"b"}', "\xff"):
            path.write_text(content, encoding="latin-1")
            fields, text = self.problems(f"--config-file={path}")
            self.assertIn("config_file", fields, text)
        fields, _ = self.problems("--config-file=missing.json")
        self.assertIn("config_file", fields)

    def test_check_finds_what_would_keep_a_node_from_starting(self):
        for flags, message in (
            (["--cipher-suites=XX"], "cipher_suites: unknown cipher suite XX"),
            (["--cipher-suites=XX", "--auto-tls"], "cipher_suites: unknown cipher suite XX"),
            (["--listen-host=no.such.host.invalid"], "listen_host: can't be listened on: "),
            (["--listen-host=192.0.2.1"], "listen_host: can't be listened on: "),  # an address for examples (RFC 5737)
            (["--max-request-bytes=1"], "max_request_bytes: is out of range"),
        ):
            fields, text = self.problems("--id=a", "--check", "--trusted-network", *flags)
            self.assertEqual(len(fields), 1, text)
            self.assertIn(message, text)
        for host in ("localhost", "0.0.0.0", "127.0.0.1"):
            result = e2e.coracle("--id=a", "--check", "--trusted-network", f"--listen-host={host}", cwd=self.work_dir)
            self.assertEqual((result.returncode, result.stdout), (0, OK_WITHOUT_STORE), result)

    def test_commands(self):
        for command in ("frobnicate", "put", "put k v w", "get", "get a b c", "get k --nonsense", "cluster fly", "member fly", "member add"):
            result = e2e.coracle(*command.split())
            self.assertEqual(result.returncode, 2, result)
            self.assertNotEqual(result.stderr, "")
        for arguments in (["help"], ["--help"], ["serve", "--help"], ["put", "--help"], ["cluster", "--help"], ["version"], ["--version"]):
            result = e2e.coracle(*arguments)
            self.assertEqual((result.returncode, result.stderr), (0, ""), result)
            self.assertNotEqual(result.stdout, "")
            self.assertLessEqual(max(map(len, result.stdout.splitlines())), 100, arguments)


class SettingsTest(e2e.TestCase):
    def setUp(self):
        self.work_dir = self.directory()

    def settings(self, *flags, environment=None):
        result = e2e.coracle("serve", *flags, "--print-config", environment=environment, cwd=self.work_dir)
        self.assertEqual(result.returncode, 0, result)
        return json.loads(result.stdout)

    def test_a_join_token_is_not_printed(self):
        self.assertIsNone(self.settings("--id=a")["join_token"]["value"])
        content = bytes.fromhex("abcdef") * 16  # a key, and one member's key ID (src/replog/join/join_token.h)
        token = "cjt1" + (content + peer.crc32c(content).to_bytes(4, "little")).hex()
        shown = self.settings("--id=a", "--join=127.0.0.1:1", environment={"CORACLE_JOIN_TOKEN": token})
        self.assertEqual(shown["join_token"]["value"], "(secret)")
        self.assertNotIn("abcdef", json.dumps(shown))

    def test_precedence(self):
        path = self.work_dir / "config.json"
        path.write_text(json.dumps({"node_id": "from-file", "api_port": 1001, "rpc_port": 1002, "heartbeat_interval_in_millis": 51}))
        got = self.settings(f"--config-file={path}", environment={"CORACLE_RPC_PORT": "2002", "CORACLE_HEARTBEAT": "52"})
        self.assertEqual(got["node_id"], {"value": "from-file", "from": "config.json"} | {"from": got["node_id"]["from"]})
        self.assertIn("config.json", got["node_id"]["from"])
        self.assertEqual(got["rpc_port"], {"value": 2002, "from": "CORACLE_RPC_PORT"})
        got = self.settings(f"--config-file={path}", "--heartbeat-interval=53", environment={"CORACLE_HEARTBEAT": "52"})
        self.assertEqual(got["heartbeat_interval_in_millis"]["value"], 53)
        self.assertEqual(got["api_port"]["value"], 1001)
        self.assertEqual(got["election_timeout_in_millis"], {"value": 1000, "from": "default"})

    def test_the_container_variables(self):
        members = self.work_dir / "members.json"
        members.write_text(json.dumps([{"node_id": "envy", "rpc_url": "localhost:1001", "api_url": "localhost:1002"}]))
        got = self.settings(environment={"NODE_ID": "envy", "CLUSTER_CONFIG_PATH": str(members)})
        self.assertEqual(got["node_id"], {"value": "envy", "from": "NODE_ID"})
        self.assertEqual(got["cluster_config_path"]["value"], str(members))
        self.assertEqual((got["rpc_port"]["value"], got["api_port"]["value"]), (1001, 1002), "its ports come from the file")
        got = self.settings(environment={"NODE_ID": "envy", "CORACLE_ID": "own"})
        self.assertEqual(got["node_id"]["value"], "own", "our own name for it wins")

    def test_paths(self):
        got = self.settings("--id=a", "--data-dir=d")
        names = ("write_ahead_log_entry_path", "write_ahead_log_metadata_path", "raft_state_path", "snapshot_path")
        self.assertEqual([got[name]["value"] for name in names], [f"d/member/{name}" for name in ("log", "log/metadata", "state", "snapshot")])
        (self.work_dir / "volume").mkdir()
        got = self.settings("--id=a", "--raft-state-path=volume", "--log-metadata-path=other/")
        self.assertEqual(got["raft_state_path"]["value"], "volume/state")
        self.assertEqual(got["write_ahead_log_metadata_path"]["value"], "other/metadata")
        self.assertEqual(got["data_dir"]["value"], "a.coracle")
        service = {"STATE_DIRECTORY": "/var/lib/a"}
        got = self.settings("--id=a", environment=service)
        self.assertEqual(got["data_dir"], {"value": "/var/lib/a", "from": "STATE_DIRECTORY"})
        self.assertEqual(got["raft_state_path"]["value"], "/var/lib/a/member/state")
        self.assertEqual(self.settings("--id=a", "--data-dir=d", environment=service)["data_dir"]["value"], "d")
        (self.work_dir / "a.coracle").mkdir()
        self.assertEqual(self.settings("--id=a", environment=service)["data_dir"]["value"], "a.coracle", "it may have data")

    def test_check(self):
        result = e2e.coracle("serve", "--id=a", "--check", cwd=self.work_dir)
        self.assertEqual((result.returncode, result.stdout), (0, OK_WITHOUT_STORE), result)
        self.assertEqual(list(self.work_dir.iterdir()), [])
        self.assertEqual(e2e.coracle("--id=a", "--check", "--api-port=x", cwd=self.work_dir).returncode, 2)
        result = e2e.coracle("--id=a", "--check", "--auth-token=jwt,sign-method=XX", cwd=self.work_dir)
        self.assertEqual(result.returncode, 2)
        self.assertIn('unknown sign-method "XX"', result.stderr)


class SingleNodeTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.work_dir = self.directory()
        self.api, rpc = e2e.free_ports(2)
        self.command = ["serve", "--single-node", f"--api-port={self.api}", f"--rpc-port={rpc}"]

    def start(self):
        """Returns the process, and the commands that it suggests."""
        output = self.directory() / "output"
        with open(output, "w") as file:
            node = subprocess.Popen([os.path.abspath(e2e.BINARY), *self.command], cwd=self.work_dir, env=e2e.clean_environment(), stdout=file)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        e2e.wait_until(lambda: f"Web console: http://127.0.0.1:{self.api}/console/\n" in output.read_text(), "the next steps")
        return node, [line.split() for line in output.read_text().splitlines() if line.startswith("  ")]

    def test_the_suggested_commands_work_and_the_data_stays(self):
        node, (put, get, curl) = self.start()
        self.assertEqual(e2e.run(e2e.BINARY, *put[1:]), "ok\n")
        self.assertEqual(e2e.run(e2e.BINARY, *get[1:]), "hello\n")
        self.assertRaises(ConnectionRefusedError, socket.create_connection, ("127.0.0.2", self.api))
        node.terminate()
        self.assertEqual(node.wait(e2e.WAIT_S), 0)
        self.assertEqual(os.listdir(self.work_dir), ["one.coracle"])

        self.start()
        self.assertIn('"v":"hello"', e2e.run(*curl))

    def test_a_node_that_can_not_listen_suggests_nothing(self):
        with socket.create_server(("127.0.0.1", self.api)):
            result = e2e.coracle(*self.command, cwd=self.work_dir)
        self.assertEqual((result.returncode, result.stdout), (1, ""), result)

    def test_a_bare_serve_fails_and_suggests_the_flag(self):
        result = e2e.coracle("serve", cwd=self.work_dir)
        self.assertEqual((result.returncode, os.listdir(self.work_dir)), (2, []))
        self.assertIn("--single-node", result.stderr)

    def test_it_excludes_other_members(self):
        for flag in "--join=127.0.0.1:1", f"--cluster-config-path={e2e.REPOSITORY}/deploy/cluster.json":
            result = e2e.coracle(*self.command, "--id=node-1", flag, cwd=self.work_dir)
            self.assertEqual((result.returncode, os.listdir(self.work_dir)), (2, []))
            self.assertIn("single_node: can't be combined", result.stderr)


class LaunchLineTest(e2e.TestCase):
    def test_the_launch_line_works_unchanged(self):
        if not e2e.namespaces_work():
            self.skipTest("its ports may be in use, and there are no network namespaces")
        network = self.network(1)
        work_dir = self.directory()
        (work_dir / "cluster").mkdir()
        members = [
            {"node_id": f"node-{i + 1}", "rpc_url": f"localhost:{6666 + i}", "api_url": f"localhost:{7777 + i}"} for i in range(3)
        ]
        (work_dir / "cluster/config.json").write_text(json.dumps(members))
        processes = []
        for i in range(3):
            line = LAUNCH_LINE.replace("D/", f"{work_dir}/{i + 1}/").replace("--id=node-1", f"--id=node-{i + 1}")
            line = line.replace("7777", str(7777 + i)).replace("6666", str(6666 + i)).replace(f"{work_dir}/{i + 1}/cluster", f"{work_dir}/cluster")
            log = open(work_dir / f"{i + 1}.log", "wb")
            self.addCleanup(log.close)
            process = subprocess.Popen(
                [*network.prefix(0), e2e.BINARY, *line.split()], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=e2e.clean_environment()
            )
            processes.append(process)
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)

        def command(*arguments):
            return e2e.coracle(*arguments, prefix=network.prefix(0))

        e2e.wait_until(lambda: command("put", "k", "v", "--endpoints=localhost:7779").returncode == 0, "a write")
        self.assertEqual(command("get", "k").stdout, "v\n")
        for i in range(3):
            for path in ("log/metadata.json", "state/state.json", "snapshot"):
                self.assertTrue((work_dir / str(i + 1) / path).exists(), path)
        for process in processes:
            process.terminate()
        self.assertEqual([process.wait(e2e.WAIT_S) for process in processes], [0, 0, 0])


class OneAtATimeTest(e2e.TestCase):
    def test_a_second_instance_on_the_same_data_is_rejected(self):
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        api, rpc = e2e.free_ports(2)
        result = e2e.coracle("serve", "--id=node-1", f"--data-dir={node.data_dir}", f"--api-port={api}", f"--rpc-port={rpc}")
        self.assertEqual(result.returncode, 1, result)
        self.assertIn(f"held by process {node.process.pid}", result.stderr)
        self.assertIn(str(node.data), result.stderr)
        cluster.wait_until_writable()

    def test_a_port_in_use_is_named(self):
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        (free,) = e2e.free_ports(1)
        for flags, port in (
            ([f"--api-port={node.api_port}", f"--rpc-port={free}"], node.api_port),
            ([f"--api-port={free}", f"--rpc-port={node.rpc_port}"], node.rpc_port),
        ):
            result = e2e.coracle("serve", "--single-node", f"--data-dir={self.directory()}/d", *flags)
            self.assertEqual(result.returncode, 1, result)
            self.assertIn("in use", result.stderr)
            self.assertIn(str(port), result.stderr)
        cluster.wait_until_writable()

    def test_another_nodes_data_are_rejected(self):
        """A node may be renamed, but not to another member's name, which means that data directories were mixed up."""
        cluster = self.cluster(2).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        self.assertEqual([other.stop() for other in cluster.nodes], [0, 0])
        api, rpc = e2e.free_ports(2)
        result = e2e.coracle("serve", "--id=node-2", f"--data-dir={node.data_dir}", f"--api-port={api}", f"--rpc-port={rpc}")
        self.assertEqual(result.returncode, 2, result)
        self.assertRegex(result.stderr, r'belongs to node \\?"node-1\\?", not to \\?"node-2\\?"')

    def test_what_keeps_a_node_from_starting_is_one_log_line(self):
        data = f"{self.directory()}/d"
        os.makedirs(f"{data}/member/log")
        for name in ("state", "log/metadata"):
            pathlib.Path(data, "member", name).write_bytes(b"x" * 8192)
        api, rpc = e2e.free_ports(2)
        result = e2e.coracle("serve", "--id=a", f"--data-dir={data}", f"--api-port={api}", f"--rpc-port={rpc}", "--log-format=json")
        self.assertEqual((result.returncode, result.stdout), (1, ""), result)
        lines = [json.loads(line) for line in result.stderr.splitlines()]
        events = [(line["level"], line["event"]) for line in lines]
        self.assertEqual(events, [("info", "starting"), ("info", "non-default settings"), ("error", "could not start node")])
        self.assertEqual((lines[1]["node_id"], lines[1]["data_dir"], lines[1]["api_port"]), ("a", data, api))
        self.assertIn(f"{data}/member/state", lines[2]["cause"])
        self.assertFalse(any(value.startswith('"') for value in lines[0].values()), lines)


def flip(path, offset, size=1):
    with open(path, "r+b") as file:
        file.seek(offset)
        data = file.read(size)
        file.seek(offset)
        file.write(bytes(byte ^ 0x5A for byte in data))


def find(path, data):
    """Returns the position of the last occurrence of these bytes."""
    offset = path.read_bytes().rfind(data)
    assert offset >= 0, f"{data} isn't in {path}"
    return offset


class CorruptionTest(e2e.TestCase):
    SETTINGS = {"election-timeout": 500, "heartbeat": 100, "snapshot-log-bytes": "1MiB", "log-tail-bytes": 0}

    def filled(self, size, writes=300):
        """Starts a cluster with a snapshot and entries after it. Returns it with the data that it must have. Each put takes 4 KiB
        of log, or less if the disk is slow."""
        cluster = self.cluster(size, self.SETTINGS).start()
        cluster.wait_until_writable()
        expected = {}
        with cluster.wait_for_leader().client() as client:

            def put(i):
                expected[f"key-{i % 100}"] = f"value-{i}-" + "x" * 600
                self.assertEqual(client.put(f"key-{i % 100}", expected[f"key-{i % 100}"]).status, 200)

            def have_snapshots():
                put(len(expected))
                return all(node.cluster()["snapshot_index"] > 0 for node in cluster.nodes)

            for i in range(writes):
                put(i)
            e2e.wait_until(have_snapshots, "snapshots")
            for i in range(20):
                expected[f"last-{i}"] = f"after the snapshot {i}"
                self.assertEqual(client.put(f"last-{i}", expected[f"last-{i}"]).status, 200)
        cluster.wait_until_equal()
        return cluster, expected

    def segment_with(self, node, data):
        for path in sorted((node.data / "log").glob("*.seg"), reverse=True):
            if data in path.read_bytes():
                return path
        raise AssertionError(f"{data} is in no segment of {node.name}")

    def assert_has_data(self, cluster, expected, nodes=None):
        for node in nodes or cluster.nodes:
            with node.client() as client:
                for key, value in expected.items():
                    response = client.get(key)
                    self.assertEqual((response.status, response.json().get("v")), (200, value), (node.name, key))

    def assert_rejects(self, node, path, offset=None):
        """The node must exit with code 1, and log the file and the offset."""
        node.start()
        self.assertEqual(node.wait(), 1)
        text = node.log().splitlines()[-1]
        self.assertIn(str(path), node.log())
        self.assertRegex(node.log(), rf"{re.escape(path.name)}.*\boffset\b")
        if offset is not None:
            offsets = [int(match) for match in re.findall(r"offset (\d+)", node.log())]
            self.assertTrue(any(found <= offset < found + 8192 for found in offsets), (offset, node.log()))
        return text

    # ---- a single node: no other node has the data ----

    def test_a_single_node_with_a_corrupt_log(self):
        cluster, expected = self.filled(1)
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        path = self.segment_with(node, b"after the snapshot 5")
        offset = find(path, b"after the snapshot 5")
        flip(path, offset)
        self.assert_rejects(node, path, offset)
        flip(path, offset)  # with the corruption undone, the node must start with all data, because the failed start changed nothing
        node.start()
        cluster.wait_until_writable()
        self.assert_has_data(cluster, expected)

    def test_a_single_node_with_a_lost_segment(self):
        cluster, expected = self.filled(1)
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        path = self.segment_with(node, b"after the snapshot 5")
        aside = node.directory / path.name
        path.rename(aside)
        node.start()
        self.assertEqual(node.wait(), 1)
        self.assertIn("log", node.log())
        aside.rename(path)
        node.start()
        cluster.wait_until_writable()
        self.assert_has_data(cluster, expected)

    def test_a_single_node_with_a_corrupt_state(self):
        cluster, expected = self.filled(1)
        node = cluster.nodes[0]
        path = node.data / "state"
        for offset in (0, 30, SLOT_BYTES, SLOT_BYTES + 4):
            self.assertEqual(node.stop(), 0)
            flip(path, offset)  # one of the two slots is corrupt, and the other one is enough
            node.start()
            cluster.wait_until_writable()
            self.assertRegex(node.log(), r"state.*offset")
        self.assertEqual(node.stop(), 0)
        # Both slots are corrupt. A single node has never exchanged votes, so it continues with its WAL, and keeps a copy of the corrupt file.
        flip(path, 20)
        flip(path, SLOT_BYTES + 20)
        corrupted = path.read_bytes()
        node.start()
        cluster.wait_until_writable()
        self.assertRegex(node.log(), r"the raft state is missing or corrupt.*state.*offset")
        self.assertEqual((node.data / "state.damaged-1").read_bytes(), corrupted)
        self.assert_has_data(cluster, expected)

    def test_a_single_node_with_a_missing_state(self):
        cluster, expected = self.filled(1)
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        (node.data / "state").rename(node.data / "aside")
        # If the WAL metadata is missing too, the WAL's owner is unknown. The node must fail to start, and must not change anything.
        (node.data / "log/metadata").rename(node.data / "aside-metadata")
        before = sorted(path.name for path in node.data.glob("**/*"))
        node.start()
        self.assertEqual(node.wait(), 1)
        self.assertIn(str(node.data / "state"), node.log())
        self.assertIn(str(node.data / "log/metadata"), node.log())
        self.assertEqual(sorted(path.name for path in node.data.glob("**/*")), before)
        (node.data / "aside-metadata").rename(node.data / "log/metadata")
        node.start()
        cluster.wait_until_writable()
        self.assert_has_data(cluster, expected)

    def test_a_single_node_with_a_corrupt_snapshot(self):
        cluster, expected = self.filled(1)
        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        (path,) = (node.data / "snapshot").glob("*.snap")
        size = path.stat().st_size
        intact = path.read_bytes()
        for offset in (3, size // 3, size - 3, None):
            if offset is None:
                os.truncate(path, size - 1)
            else:
                flip(path, offset)
            corrupted = path.read_bytes()
            self.assert_rejects(node, path)
            # A node that can't start changes no file. Without the snapshot, it must still not treat itself as empty.
            self.assertEqual(path.read_bytes(), corrupted)
            path.unlink()
            node.start()
            self.assertEqual(node.wait(), 1)
            path.write_bytes(intact)
        node.start()
        cluster.wait_until_writable()
        self.assert_has_data(cluster, expected)

    # ---- with peers: they have what is missing ----

    def test_with_peers_a_corrupt_log_is_repaired(self):
        cluster, expected = self.filled(3)
        for node in cluster.nodes:
            self.assertEqual(node.stop(), 0)
            path = self.segment_with(node, b"after the snapshot 5")
            flip(path, find(path, b"after the snapshot 5"))
            node.start()
            cluster.wait_until_writable()
            self.assertRegex(node.log(), rf"{re.escape(path.name)}.*offset")
            self.assert_recovers(cluster, expected, node)

    def test_with_peers_a_corrupt_snapshot_is_replaced(self):
        cluster, expected = self.filled(3)
        node = cluster.followers()[0]
        self.assertEqual(node.stop(), 0)
        (path,) = (node.data / "snapshot").glob("*.snap")
        flip(path, path.stat().st_size // 2)
        node.start()
        cluster.wait_until_writable()
        self.assertRegex(node.log(), rf"{re.escape(path.name)}.*offset")
        self.assert_recovers(cluster, expected, node)

    def test_with_peers_a_corrupt_state_costs_term_and_vote_only(self):
        """Without its term and vote, the node could vote twice. So it must catch up first, but keeps its log."""
        cluster, expected = self.filled(3)
        node = cluster.followers()[0]
        self.assertEqual(node.stop(), 0)
        path = node.data / "state"
        flip(path, 100)
        flip(path, SLOT_BYTES + 100)
        installed = sum("installed a snapshot from the leader" in one.log() for one in cluster.nodes)
        node.start()
        cluster.wait_until_writable()
        self.assertRegex(node.log(), r"the raft state is missing or corrupt.*state.*offset")
        self.assert_recovers(cluster, expected, node)
        self.assertIn("recovery finished: the log has caught up", node.log())
        self.assertEqual(sum("installed a snapshot from the leader" in one.log() for one in cluster.nodes), installed)

    def assert_recovers(self, cluster, expected, node):
        """The node must have all data again, and count toward the quorum: the cluster must work with another member down."""
        e2e.wait_until(lambda: (status := node.cluster()) and not status["recovering"], f"{node.name} has recovered")
        cluster.wait_until_equal()
        self.assert_has_data(cluster, expected, [node])
        third = next(one for one in cluster.nodes if one is not node)
        third.kill()
        cluster.wait_until_writable()
        third.start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()
        self.assert_has_data(cluster, expected)


class WrongPeersTest(e2e.TestCase):
    """Peers that are faulty or misconfigured, with and without the cluster secret. test_admission.py has the attacks."""

    # The term must not change, even if the host stalls. The first election doesn't wait for the timeout.
    SETTINGS = {"election-timeout": 5000, "heartbeat": 100, "rpc-timeout": 2000}
    FRAME_BYTES_MAX = 16 * 1024 * 1024
    RAFT_FRAME = 2

    def setUp(self):
        secret = e2e.write_secret(self.directory() / "secret")
        self.settings = {**self.SETTINGS, "cluster-secret-file": secret}
        self.secret = peer.Key.of_secret(secret.read_text().strip())
        self.attacker = peer.Attacker(self.directory() / "certificates")
        self.members = self.cluster(3, self.settings).start()
        self.members.wait_until_writable()
        self.target = self.members.wait_for_leader()
        self.follower = next(node for node in self.members.nodes if node is not self.target)
        status = self.follower.cluster()
        self.cluster_id, self.follower_id = int(status["cluster_id"], 16), int(status["member_id"], 16)
        self.term = self.target.cluster()["term"]

    def tearDown(self):
        """The bad data must have had no effect: the leader and the term are the same, and all members are reachable and agree."""
        self.members.assert_alive()
        status = self.target.cluster()
        self.assertEqual((status["role"], status["term"]), ("leader", self.term))
        e2e.wait_until(lambda: all(member["reachable"] for member in self.target.cluster()["members"]), "all are reachable")
        self.members.wait_until_writable()
        self.members.wait_until_equal()

    def connect(self):
        return peer_tls.connect(self.target)

    def assert_closed(self, stream):
        try:
            while stream.recv(65536):
                pass
        except ConnectionError:
            pass
        except socket.timeout:
            raise AssertionError("the node keeps the connection") from None

    def send(self, data):
        """Sends the data, and waits until the node closes the connection."""
        with self.connect() as stream:
            try:
                stream.sendall(data)
            except OSError:
                return
            self.assert_closed(stream)

    def send_with_secret(self, *frames):
        """Proves the secret, sends the frames, and returns the kinds of those that the node sends until it disconnects."""
        with self.attacker.dial(self.target) as link:
            link.send(link.authenticate(self.attacker.key, self.secret), *frames)
            return link.receive_until()

    def dial_often(self, frames_of):
        """Sends frames_of(link) on 20 connections. Returns the kinds of the frames that each receives until the node closes it. The node
        keeps a rejected connection for rpc-timeout, so these waits overlap."""
        with contextlib.ExitStack() as stack:
            links = []
            for _ in range(20):
                link = stack.enter_context(self.attacker.dial(self.target))
                link.send(*frames_of(link))
                link.receive_until("reject")
                links.append(link)
            return [link.receive_until() for link in links]

    def send_often_with_secret(self, frame):
        return self.dial_often(lambda link: (link.authenticate(self.attacker.key, self.secret), frame))

    def rejections(self):
        return [line for line in self.target.log().splitlines() if "rejected a peer" in line]

    def assert_logged_once(self, code):
        self.assertEqual(len(self.rejections()), 1, self.rejections())
        self.assertIn(code, self.rejections()[0])

    def hello(self, **changes):
        """Returns the follower's Hello with these changes."""
        own = {"member": self.follower_id, "name": self.follower.name, "port": self.follower.rpc_port, "cluster_id": self.cluster_id}
        return peer.hello(**own | changes)

    def bootstrap_hello(self, cluster_token, port=1):
        url = protobuf.field(1, b"127.0.0.1") + protobuf.field(2, port)
        identity = protobuf.fixed(1, 12345) + protobuf.field(2, b"node-7") + protobuf.field(3, 1) + protobuf.field(4, peer.VERSION) + protobuf.field(5, url)
        return peer.handshake("hello", identity + protobuf.field(7, protobuf.fixed(1, 1) + protobuf.fixed(2, cluster_token)))

    def first_frame(self):
        """Returns a well-formed Authenticate. Its proofs are for another connection."""
        with self.attacker.dial(self.target) as link:
            return link.authenticate(self.attacker.key, self.secret)

    def test_a_forged_member_list_is_rejected(self):
        """The forged member list is newer than the node's own, and replaces the first member's ID."""
        with socket.create_server(("127.0.0.1", 0)) as listener, self.attacker.dial(self.target) as link:
            hello = self.bootstrap_hello(cluster_token=0, port=listener.getsockname()[1])
            link.send(link.authenticate(self.attacker.key, self.secret), hello, peer.handshake("located", b""))
            with self.attacker.accept(listener) as dialed_back:
                dialed_back.send(dialed_back.authenticate(self.attacker.key, self.secret), hello)
                self.assertEqual(link.receive_until("members")[-1], "members")
        members = bytearray(protobuf.fields(link.received[-1][1])[1])
        struct.pack_into("<Q", members, 0, 1000)  # src/replog/configuration/configuration.h
        struct.pack_into("<Q", members, 13, 0x77)
        forged = peer.handshake("members", protobuf.field(1, bytes(members)))

        for frames in [forged], [self.hello(), forged], [self.hello(member=0x77, name="mallory"), forged]:
            self.send(b"".join(frames))
            with self.attacker.dial(self.target) as link:
                link.send(link.authenticate(self.attacker.key), *frames)
                self.assertLessEqual(set(link.receive_until()), {"authenticate", "reject"})

    def test_random_bytes(self):
        rng = random.Random(3)
        for _ in range(100):
            self.send(rng.randbytes(rng.randrange(1, 5000)))
        self.send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        self.assertLessEqual(len(self.rejections()), 3, self.rejections())

    def test_another_clusters_member(self):
        for kinds in self.send_often_with_secret(self.hello(member=12345, cluster_id=self.cluster_id ^ 1)):
            self.assertNotIn("members", kinds)
        self.assert_logged_once("wrong_cluster")

    def test_a_wrong_name_or_id(self):
        own_id = int(self.target.cluster()["member_id"], 16)
        self.send_often_with_secret(self.hello(name="node-7"))
        self.send_often_with_secret(self.hello(member=own_id, name=self.target.name))
        self.assert_logged_once("unknown_member")

    def test_another_cluster_token(self):
        """The log contains the members, so a member's configuration doesn't matter. But a member without data needs the right cluster token."""
        self.send_often_with_secret(self.bootstrap_hello(cluster_token=7))
        self.assert_logged_once("wrong_cluster")

    def test_other_versions(self):
        for oldest, newest in (99, 100), (1, 1):

            def frames_of(link):
                good = protobuf.fields(link.authenticate(self.attacker.key, self.secret)[16:])[1]
                return [peer.handshake("authenticate", good + protobuf.field(1, oldest) + protobuf.field(2, newest))]

            for kinds in self.dial_often(frames_of):
                self.assertNotIn("hello", kinds)
        self.assert_logged_once("bad_protocol")

    def test_a_second_process_of_a_connected_member(self):
        """It has the secret, but not the member's key. So it doesn't replace the member's own connection."""
        for kinds in self.send_often_with_secret(self.hello()):
            self.assertEqual(kinds[-1], "reject")
        self.assert_logged_once("wrong_address")

    def test_garbled_frames(self):
        good = self.first_frame()
        for at in range(len(good)):
            garbled = bytearray(good)
            garbled[at] ^= 0x10
            self.send(bytes(garbled))
        for bad in (
            peer.frame(b"\x08\x01", self.RAFT_FRAME),
            peer.frame(b"\xff" * 100),
            peer.frame(b"", 3),
            struct.pack("<IIII", 0xFFFFFFFF, 0, 0, 1),
            struct.pack("<IIII", 10, 0, 0xFFFFFFFF, 1),
        ):
            self.send(bad)
            self.send_with_secret(bad)

    def test_truncated_frames(self):
        good = self.first_frame()
        for size in range(len(good)):
            with self.connect() as stream, contextlib.suppress(ConnectionError):
                stream.sendall(good[:size])
        # Connections that never send a complete frame must be closed.
        silent = [self.connect() for _ in range(5)]
        for i, stream in enumerate(silent):
            self.addCleanup(stream.close)
            stream.sendall(good[: i * 10])
        for stream in silent:
            self.assert_closed(stream)

    def test_slow_unauthenticated_peers_are_disconnected(self):
        """A returning member must be accepted even if many connections send very slowly."""
        frame = self.first_frame()
        streams = [self.connect() for _ in range(40)]
        for stream in streams:
            self.addCleanup(stream.close)
        ended = set()
        for at in range(len(frame) - 1):
            for stream in streams:
                if stream in ended:
                    continue
                try:
                    stream.sendall(frame[at : at + 1])
                except OSError:
                    ended.add(stream)
            if len(ended) == len(streams):
                break
            time.sleep(0.1)
        self.assertEqual(len(ended), len(streams), "bytes that trickle in keep no connection open")

    def test_large_frames_before_authentication_cost_no_memory(self):
        before = self.target.resident_bytes()
        streams = []
        for _ in range(20):
            stream = self.connect()
            self.addCleanup(stream.close)
            streams.append(stream)
            try:
                stream.sendall(struct.pack("<IIII", self.FRAME_BYTES_MAX, 0, 0, self.RAFT_FRAME))
                stream.sendall(bytes(self.FRAME_BYTES_MAX - 1))
            except OSError:
                pass
        self.assert_memory(self.target.resident_bytes() - before, 16 * 1024 * 1024)

    def test_two_processes_of_one_name(self):
        """Starts nodes with the same flags but another directory, as if a command line was copied. The members that were there
        first must stay."""
        doubles = []
        for node in self.members.nodes:
            api, rpc = e2e.free_ports(2)
            flags = [*node.flags, f"--api-port={api}", f"--rpc-port={rpc}"]
            double = e2e.Node(node.name, self.directory(), ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
            double.start()
            self.addCleanup(double.end)
            doubles.append(double)
        before = [node.log().count("\n") for node in self.members.nodes]
        for i in range(30):
            self.assertEqual(self.members.nodes[i % 3].request("POST", "/v1/data", {"k": "d", "v": str(i)}).status, 200)
            time.sleep(0.1)
        e2e.wait_until(lambda: any("code=wrong_address" in node.log() for node in self.members.nodes), "a warning")
        for node, lines in zip(self.members.nodes, before):
            self.assertLess(node.log().count("\n") - lines, 20, node.tail())
        for double in doubles:
            double.end()

    def test_a_member_of_another_cluster_at_a_members_address(self):
        """Starts a member with the same name and the data of another cluster, in this cluster's network."""
        foreign = self.cluster(3, self.settings).start()
        foreign.wait_until_writable()
        for node in foreign.nodes:
            self.assertEqual(node.stop(), 0)
        follower = self.members.followers()[0]
        number = self.members.nodes.index(follower)
        intruder = foreign.nodes[number]
        follower.kill()
        intruder.flags = follower.flags
        intruder.start()
        e2e.wait_until(lambda: "code=wrong_cluster" in self.target.log(), "one of the two rejects the other")
        self.assertRegex(self.target.log(), r'code=wrong_cluster what="the peer belongs to another cluster.*A peer is rejected')
        self.members.wait_until_writable(self.target)
        time.sleep(2)  # the foreign member keeps trying
        self.assertLessEqual(sum("wrong_cluster" in line for line in self.rejections()), 1, self.rejections())
        rejected = re.findall(r"rejected a peer node=(\S+)", intruder.log())
        self.assertEqual(len(rejected), len(set(rejected)), "once for each dialed member, and once for the unknown nodes that dial it")
        intruder.process.send_signal(signal.SIGTERM)
        self.assertEqual(intruder.wait(), 0)
        follower.start()
        self.members.wait_until_writable()
        e2e.wait_until(lambda: all(m["reachable"] for m in self.target.cluster()["members"]), "all are there again")


if __name__ == "__main__":
    e2e.main()
