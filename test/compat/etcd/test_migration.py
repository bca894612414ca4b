#!/usr/bin/env python3
"""Tests the migration from a real etcd and back, as described in docs/guides/from-etcd.md ('From etcd, and back'), and with random
contents. etcd's own tools check the result: `bbolt check`, `etcdutl`, and an etcd that starts from it."""

# needs: go

import base64
import json
import pathlib
import random
import re
import subprocess

import coracle
from coracle import e2e

OPERATIONS = 300 if e2e.QUICK else 3000
# The names that the runbook uses.
PROGRAMS = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
    "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
    "bbolt": "go.etcd.io/bbolt/cmd/bbolt",
}


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Etcd:
    """One member of a real etcd. The member rarely writes to its database, so its log contains data that the database
    lacks."""

    def __init__(self, programs, directory):
        self.programs, self.directory = programs, pathlib.Path(directory)
        client, peer = e2e.free_ports(2)
        self.api_host, self.api_port = "127.0.0.1", client
        self.endpoint = f"127.0.0.1:{client}"
        urls = {"client": f"http://{self.endpoint}", "peer": f"http://127.0.0.1:{peer}"}
        self.command = [programs / "etcd", f"--data-dir={directory}", "--backend-batch-interval=1h", "--backend-batch-limit=1000000"]
        self.command += [f"--listen-{kind}-urls={url}" for kind, url in urls.items()]
        self.command += [f"--advertise-client-urls={urls['client']}", "--log-level=panic"]
        self.command += [f"--initial-advertise-peer-urls={urls['peer']}", f"--initial-cluster=default={urls['peer']}"]
        self.process = None

    def start(self):
        self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL)
        e2e.wait_until(self.serves, "the etcd serves")
        return self

    def serves(self):
        assert self.process.poll() is None, "the etcd exited unexpectedly"
        try:
            with e2e.Client(self.api_host, self.api_port) as client:
                return client.request("GET", "/health").status == 200
        except e2e.Unavailable:
            return False

    def end(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()


class Migration(coracle.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.programs = coracle.HERE.parents[2] / "build" / "etcd-programs"
        for name, package in PROGRAMS.items():
            subprocess.run(["go", "build", "-o", cls.programs / name, package], cwd=coracle.HERE, check=True)

    def setUp(self):
        super().setUp()
        self.place = self.directory()

    def etcd(self, name="old.etcd"):
        etcd = Etcd(self.programs, self.place / name)
        self.addCleanup(etcd.end)
        return etcd

    def run_text(self, text):
        """Runs the text in a shell that finds this program and etcd's programs."""
        links = self.place / "bin"
        links.mkdir(exist_ok=True)
        if not (links / "coracle").exists():
            (links / "coracle").symlink_to(e2e.BINARY)
        environment = {**e2e.clean_environment(), "PATH": f"{links}:{self.programs}:/usr/bin:/bin"}
        done = subprocess.run(
            ["bash", "-ec", text], cwd=self.place, env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S
        )
        self.assertEqual(done.returncode, 0, f"{text}\n{done.stdout}{done.stderr}")
        return done.stdout

    def node(self, directory):
        api, rpc = e2e.free_ports(2)
        flags = [f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("node-1", self.place, ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        node.data_dir = self.place / directory
        self.addCleanup(node.end)
        return node

    def fill(self, target, seed, operations=OPERATIONS):
        """Sends random puts, deletes, transactions, leases and compactions over etcd's JSON gateway."""
        chance = random.Random(seed)
        keys = [f"/registry/{chance.choice(['pods', 'nodes', 'leases'])}/{i}" for i in range(60)]
        revision = compacted = 1
        with e2e.Client(target.api_host, target.api_port) as client:

            def call(path, **body):
                response = client.request("POST", f"/v3/{path}", body)
                self.assertEqual(response.status, 200, response)
                return response.json()

            leases = [call("lease/grant", TTL=chance.randint(1000, 9000))["ID"] for _ in range(5)]
            for _ in range(operations):
                key, value = encoded(chance.choice(keys)), encoded("x" * chance.choice([0, 1, 50, 50, 3000, 20000]))
                kind = chance.random()
                if kind < 0.6:
                    reply = call("kv/put", key=key, value=value, lease=chance.choice([0, 0, *leases]))
                elif kind < 0.8:
                    reply = call("kv/deleterange", key=key, range_end=encoded(chance.choice(keys)))
                elif kind < 0.99:
                    other = encoded(chance.choice(keys) + "/other")
                    put = {"request_put": {"key": key, "value": value}}
                    compare = {"key": key, "target": "VERSION", "result": "GREATER", "version": chance.randint(0, 3)}
                    failure = [put, {"request_delete_range": {"key": other}}]
                    success = [put, {"request_put": {"key": other, "value": value}}]
                    reply = call("kv/txn", compare=[compare], success=success, failure=failure)
                elif revision > compacted + 10:
                    compacted = revision - chance.randint(1, 9)
                    call("kv/compaction", revision=compacted)
                    continue
                revision = int(reply["header"]["revision"])

    def test_the_runbook(self):
        text = (e2e.REPOSITORY / "docs/guides/from-etcd.md").read_text()
        section = text.split("\n### From etcd, and back\n")[1].split("\n### ")[0]
        blocks = re.findall(r"^```sh\n(.*?)^```$", section, re.M | re.S)
        self.assertEqual(len(blocks), 3)
        old, node = self.etcd().start(), self.node("new.coracle")
        places = {
            "10.0.0.1:2379": old.endpoint,
            "10.0.0.4:7777": node.endpoint(),
            "/var/lib/coracle": str(node.data_dir),
            "/var/lib/etcd": str(self.place / "again.etcd"),
        }
        member = {"node_id": "node-1", "rpc_url": f"{node.rpc_host}:{node.rpc_port}", "api_url": node.endpoint()}
        (self.place / "cluster.json").write_text(json.dumps([member]))
        for name, place in places.items():
            self.assertIn(name, section)
            blocks = [block.replace(name, place) for block in blocks]
        self.fill(old, 1)
        self.run_text(f"etcdctl --endpoints={old.endpoint} user add root --new-user-password=secret")
        self.run_text(f"etcdctl --endpoints={old.endpoint} user grant-role root root")
        self.run_text(blocks[0])
        self.serve(node)
        self.assertRegex(self.run_text(blocks[1]), r"^equal: \d+ keys, \d+ changes since the last compaction, 5 leases")

        old.end()
        self.fill(node, 2)
        self.run_text(blocks[2])
        self.run_text("bbolt check last.db")
        for form in ("simple", "fields", "json", "table"):
            status = f"snapshot status last.db -w {form}"
            self.assertEqual(self.run_text(f"coracle etcdutl {status}"), self.run_text(f"etcdutl {status}"))
        again = self.etcd("again.etcd").start()
        self.assert_equal(again, node)
        # The password was converted in both directions.
        self.run_text(f"etcdctl --endpoints={again.endpoint} auth enable")
        self.run_text(f"etcdctl --endpoints={again.endpoint} --user=root:secret get /")

    def test_what_a_killed_member_left(self):
        """The database contains none of the data yet, so all of it comes from the log."""
        old, node = self.etcd().start(), self.node("new.coracle")
        self.fill(old, 3)
        self.run_text(f"etcdctl --endpoints={old.endpoint} role add reader")
        self.run_text(f"etcdctl --endpoints={old.endpoint} role grant-permission reader read a b")
        self.run_text(f"etcdctl --endpoints={old.endpoint} user add ann --new-user-password=secret")
        self.run_text(f"etcdctl --endpoints={old.endpoint} user grant-role ann reader")
        rejected = e2e.coracle("restore", old.directory, "--keep-revisions", "--id=node-1", f"--data-dir={node.data_dir}")
        self.assertEqual(rejected.returncode, 1, rejected)
        self.assertIn("is in use by an etcd", rejected.stderr)
        old.end()
        self.run_text(f"coracle restore {old.directory} --keep-revisions --id=node-1 --data-dir={node.data_dir}")
        self.serve(node)
        old.start()
        self.assert_equal(old, node)
        self.run_text(f"etcdctl --endpoints={node.endpoint()} user add root --new-user-password=r")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} user grant-role root root")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} auth enable")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} --user=ann:secret get a")

    def serve(self, node):
        node.start()

        def is_ready():
            try:
                return node.request("GET", "/readyz").status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(is_ready, "the node serves")

    def assert_equal(self, etcd, node):
        self.assertIn("equal: ", self.run_text(f"coracle compare {node.endpoint()} --endpoints={etcd.endpoint}"))


if __name__ == "__main__":
    e2e.main()
