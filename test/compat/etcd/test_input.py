#!/usr/bin/env python3
"""Gives odd flags, configuration files and paths to etcd 3.7 and its tools, and to the imitations. etcd is the judge: what it accepts must be
accepted, with the same meaning."""

# suite: ci
# needs: go

import base64
import http.client
import json
import pathlib
import subprocess

from support import cluster as e2e
from support import real_etcd

# Each file also gets the addresses. The tests observe max-txn-ops, for which 8 is the value that must count.
FILES = {
    "keys that etcd ignores": """max-txn-ops: 8
cert-file: [[missing]]
peer-client-cert-auth: maybe
debug: maybe
log-package-levels: {a: b}
discovery-config: {}
socket-options: {reuse-address: true, linger: 1}
client-transport-security: {ca-file: missing, crl-file: missing, name: other, allowed-cn: [], skip-client-san-verification: true}
peer-transport-security:
  peer-client-cert-auth: true
  ca-file:
""",
    "an anchor that is defined twice": "a: &limit 3\nb: &limit 8\nmax-txn-ops: *limit\n",
    "a key after a merge": "<<: {max-txn-ops: 3}\nmax-txn-ops: 8\n",
    "a merge after a key": "max-txn-ops: 3\n<<: {max-txn-ops: 8}\n",
    "a list of merges": "a: &a {max-txn-ops: 8}\nb: &b {<<: *a}\n<<: [*b, {max-txn-ops: 3}]\n",
    "a key twice, in capitals": "Max-Txn-Ops: 3\nMax-Txn-Ops: 8\nlog-format: NULL\n",
    "numbers as Helm writes them": "max-txn-ops: 0.8e+01\nquota-backend-bytes: 8.589934592e+09\nwatch-progress-notify-interval: -5\n",
    "a second document": "max-txn-ops: 010\n---\nmax-txn-ops: 3\n",
}
FLAGS = [
    "--max-txn-ops=0x8 --max-concurrent-streams=0 --auth-token-ttl=0 --bcrypt-cost=0 --self-signed-cert-validity=0 --quota-backend-bytes -1"
    " --watch-progress-notify-interval=-1s --warning-unary-request-duration=-1s --grpc-keepalive-interval=-1s --grpc-keepalive-timeout=-1s",
    "--max-txn-ops=010 --bcrypt-cost=99 --max-learners=+1 --watch-progress-notify-interval=1ms --max-request-bytes=1_000_000_000"
    " --initial-cluster-token= --auth-token=",
]
GET_FLAGS = """--limit=-1 --limit=0x1 --limit=+1 --limit= --rev=-1 --rev=02 --min-mod-rev=-1 --max-mod-rev=-1 --min-create-rev=-1 --max-create-rev=-1
--order= --sort-by= --consistency= --keys-only=T --keys-only=False --keys-only= --discovery-srv= --user= --dial-timeout=-1s""".split()
COMMANDS = [f"get a --from-key {flag}" for flag in GET_FLAGS] + ["lock l --ttl=0 true", "lock l --ttl=-1 true", "watch a --rev=-1"]
PATHS = "//v3/kv/range /v3//kv/range?pretty /v3/./kv/range /v3/kv/range// //health?serializable=true //version /x/../metrics /readyz//x".split()


class Member:
    """A member that is run by `program`: etcd, or its imitation."""

    def __init__(self, test, program, flags="", file=None):
        self.directory = test.directory()
        self.port, peer_port = e2e.free_ports(2)
        client, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{peer_port}"
        settings = {"listen-client-urls": client, "advertise-client-urls": client, "listen-peer-urls": peer}
        settings |= {"initial-advertise-peer-urls": peer, "initial-cluster": f"default={peer}"}
        arguments = [f"--{name}={value}" for name, value in settings.items()] + flags.split()
        if file is not None:
            (self.directory / "config").write_bytes(file("".join(f"{name}: {value}\n" for name, value in settings.items())).encode())
            arguments = ["--config-file=config"]

        self.log = self.directory / "log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen([program, *arguments], cwd=self.directory, env=e2e.clean_environment(), stderr=log)
        test.addCleanup(self.end)
        e2e.wait_until(self.serves, f"{program} to serve")

    def serves(self):
        assert self.process.poll() is None, self.log.read_text()
        return "ready to serve client requests" in self.log.read_text()

    def end(self):
        self.process.kill()
        self.process.wait()

    def request(self, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=e2e.WAIT_S)
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
        response = connection.getresponse()
        connection.close()
        return response.status, response.getheader("Location")

    def accepts_txn_of(self, count):
        read = {"request_range": {"key": base64.b64encode(b"a").decode()}}
        return self.request("/v3/kv/txn", {"success": [read] * count})[0] == 200


class Input(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.theirs, self.ours = real_etcd.build_programs(), self.directory()
        for name in "etcd", "etcdctl", "etcdutl":
            (self.ours / name).symlink_to(pathlib.Path(e2e.BINARY).resolve())

    def both(self, **options):
        return [Member(self, programs / "etcd", **options) for programs in (self.theirs, self.ours)]

    def assert_both_allow_eight_operations(self, **options):
        """Returns the imitation's log."""
        for member in self.both(**options):
            self.assertEqual((member.accepts_txn_of(8), member.accepts_txn_of(9)), (True, False), member.process.args)
            member.end()
        return member.log.read_text()

    def run_tool(self, *command, cwd=None):
        done = subprocess.run(command, env=e2e.clean_environment(), capture_output=True, text=True, timeout=e2e.WAIT_S, cwd=cwd)
        return done.returncode, done.stdout

    def test_files(self):
        logs = {}
        for name, text in FILES.items():
            with self.subTest(name):
                logs[name] = self.assert_both_allow_eight_operations(file=lambda addresses, text=text: addresses + text)

        for key in "cert-file", "debug", "linger", "client-transport-security.crl-file", "peer-transport-security.peer-client-cert-auth":
            self.assertIn(f"{key} has no effect", logs["keys that etcd ignores"])
        self.assertIn("only the first YAML document", logs["a second document"])

    def test_a_file_from_windows(self):
        self.assert_both_allow_eight_operations(file=lambda addresses: f"\ufeff{addresses}max-txn-ops: 8\n".replace("\n", "\r\n"))

    def test_flags_of_the_server(self):
        for flags in FLAGS:
            with self.subTest(flags):
                self.assert_both_allow_eight_operations(flags=flags)

    def test_a_negative_retention_is_accepted(self):
        """etcd accepts it, too, but then compacts at once, and sometimes crashes because its server hasn't started."""
        done = e2e.coracle("etcd", "--explain-flags", "--auto-compaction-retention=-1h")
        self.assertEqual(done.returncode, 0, done)
        self.assertNotEqual(e2e.coracle("etcd", "--explain-flags", "--auto-compaction-retention=-soon").returncode, 0)

    def test_flags_of_the_tools(self):
        tools = [[programs / "etcdctl", f"--endpoints=127.0.0.1:{member.port}"] for programs, member in zip((self.theirs, self.ours), self.both())]
        for command in ["put a 1", "put b 2", *COMMANDS]:
            with self.subTest(command):
                self.assertEqual(*(self.run_tool(*tool, *command.split()) for tool in tools))
        for command in "lease grant -- -1", "endpoint hashkv --rev=-1":
            self.assertEqual([self.run_tool(*tool, *command.split())[0] for tool in tools], [0, 0], command)

        snapshot = self.directory() / "snapshot"
        self.run_tool(*tools[0], "snapshot", "save", snapshot)
        flags = "--data-dir= --wal-dir= --initial-cluster-token= --skip-hash-check=T --write-out= --bump-revision=0x0".split()
        for programs in self.theirs, self.ours:
            self.assertEqual(self.run_tool(programs / "etcdutl", "snapshot", "restore", snapshot, *flags, cwd=self.directory())[0], 0)

    def test_paths_that_are_not_clean(self):
        theirs, ours = self.both()
        for path in PATHS:
            body = {"key": "YQ=="} if "v3" in path else None
            self.assertEqual(ours.request(path, body), theirs.request(path, body), path)

        # A path of the REST API contains a key, which must not change. And no redirect leads to another host.
        for path in "//v1/data/a//b", "/v1/data/a/../../../health", "//example.com/", "//":
            self.assertEqual(ours.request(path), (404, None), path)


if __name__ == "__main__":
    e2e.main()
