#!/usr/bin/env python3
"""Tests that commands without --endpoints use the local cluster, and that they don't use one that somebody else has planted."""

# suite: ci

import json
import os
import re
import socket
import subprocess
import unittest

from support import cluster as e2e

PATIENT = f"--timeout={e2e.WAIT_S * 1000}"
IMPATIENT = "--timeout=200"


class Case(e2e.TestCase):
    def setUp(self):
        self.here = self.directory()
        self.cluster_dir = self.here / "local-cluster"
        self.api, rpc = e2e.free_ports(6)[::3]
        self.ports = [f"--api-port-start={self.api}", f"--rpc-port-start={rpc}"]
        self.addCleanup(e2e.coracle, "cluster", "down", f"--cluster-dir={self.cluster_dir}")

    def coracle(self, *arguments, code=0, cwd=None, **variables):
        done = e2e.coracle(*arguments, cwd=cwd or self.here, environment=variables)
        self.assertEqual(done.returncode, code, done)
        return done.stdout + done.stderr


class Selection(Case):
    def test_the_quick_start_of_the_help(self):
        commands = self.coracle("help").partition("Quick start:\n")[2]
        self.assertIn("coracle cluster kill leader\n  coracle get", commands)
        commands = commands.replace("cluster init", f"cluster init {' '.join(self.ports)}")
        script = f'umask 0; coracle() {{ "{e2e.BINARY}" "$@"; }}\n{commands}'
        done = subprocess.run(["bash", "-ec", script], cwd=self.here, env=e2e.clean_environment(), capture_output=True, text=True, timeout=e2e.WAIT_S)
        self.assertEqual(done.returncode, 0, done)
        self.assertRegex(done.stdout, r"\nok\nkilled node-\d, which was the leader\n.*\nhello\nstopped 2\n$")

    def test_all_kinds_of_commands_reach_a_secure_cluster_without_its_first_node(self):
        self.coracle("cluster", "init", "--secure", *self.ports)
        self.assertNotIn("export", self.coracle("cluster", "up", "--detach"))
        self.coracle("put", "boat", "coracle", PATIENT)
        self.coracle("cluster", "kill", "node-1")
        self.assertEqual(self.coracle("get", "boat", PATIENT), "coracle\n")
        self.assertIn("node-3", self.coracle("member", "list", PATIENT))
        self.coracle("backup", "first.snap", PATIENT)
        self.assertIn(" s ago", self.coracle("archive", "list", PATIENT))
        self.assertNotIn(" s ago", self.coracle("archive", "forget", "--last-backup", PATIENT))
        archiver = subprocess.Popen([e2e.BINARY, "archive", "archive"], cwd=self.here, env=e2e.clean_environment(), stderr=subprocess.DEVNULL)
        self.addCleanup(archiver.wait)
        self.addCleanup(archiver.kill)
        e2e.wait_until(lambda: e2e.coracle("archive", "check", "archive", "--restore", cwd=self.here).returncode == 0, "a drill", interval=0.2)

        # The variable selects the cluster in any directory, and a TLS flag replaces the cluster's file.
        self.assertEqual(self.coracle("get", "boat", PATIENT, cwd="/", CORACLE_CLUSTER_DIR=str(self.cluster_dir)), "coracle\n")
        self.assertIn("absent.crt", self.coracle("get", "boat", "--cacert=absent.crt", code=2))
        self.assertRegex(self.coracle("get", "boat", code=2, CORACLE_CERT="absent.crt"), "absent.crt .*\n.*the path absent.crt is from CORACLE_CERT")

        # Another cluster gets none of these files: it is reached without TLS.
        other = self.cluster(1).start()
        other.wait_until_writable()
        self.coracle("get", "boat", f"--endpoints={other.endpoints()}", PATIENT, code=3)
        self.assertIn("boat", self.coracle("compare", other.endpoints(), PATIENT, code=1))

    def test_an_error_says_where_the_endpoints_come_from(self):
        self.coracle("cluster", "init", "--witness", *self.ports)
        for command in ["get", "a"], ["status"], ["bench"], ["archive", "list"]:
            said = self.coracle(*command, IMPATIENT, code=4)
            self.assertIn(f"the endpoints come from the local cluster in {self.cluster_dir.resolve()}; start it", said)
            self.assertIn(f"127.0.0.1:{self.api}", said)
            self.assertNotIn(f"127.0.0.1:{self.api + 2}", said)  # the witness has no data

        nobody = f"127.0.0.1:{e2e.free_ports(1)[0]}"
        for variable in "CORACLE_ENDPOINTS", "ETCDCTL_ENDPOINTS":
            said = self.coracle("get", "a", IMPATIENT, code=4, CORACLE_CLUSTER_DIR=str(self.cluster_dir), **{variable: nobody})
            self.assertRegex(said, f"(?s){nobody}.*the endpoints come from {variable}\n$")
        self.assertNotIn("come from", self.coracle("get", "a", IMPATIENT, f"--endpoints={nobody}", code=4))
        self.assertIn("no cluster found in absent", self.coracle("get", "a", code=2, CORACLE_CLUSTER_DIR="absent"))

    @unittest.skipUnless(e2e.namespaces_work(), "the default ports need a network namespace")
    def test_the_default_ports(self):
        def said(*arguments):
            return e2e.coracle(*arguments, cwd=self.here, prefix=["unshare", "--net"]).stderr

        self.assertIn("127.0.0.1:7777 is the default, since this directory has no local cluster", said("get", "a", IMPATIENT))
        self.coracle("cluster", "init", *self.ports)
        self.assertEqual(re.findall(r"1:(\d+)", said("get", "a", IMPATIENT, "--endpoints=127.0.0.1:7777")), ["7777"])
        self.assertEqual(re.findall(r"1:(\d+)", said("etcdctl", "get", "a", "--command-timeout=200ms")), ["2379"])


class Planted(Case):
    """The test listens at the cluster's first address, as an attacker would."""

    def setUp(self):
        super().setUp()
        self.coracle("cluster", "init", *self.ports)
        self.file = self.cluster_dir / "cluster.json"
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", self.api)))
        self.listener.setblocking(False)

    def assert_rejected(self, why):
        login = {"CORACLE_USER": "root", "CORACLE_PASSWORD": "secret"}
        for command in ["put", "a", "b"], ["doctor"], ["hashkv"], ["bench", "--target=first"], ["archive", "archive"], ["compare", "127.0.0.1:1"]:
            self.assertIn(why, self.coracle(*command, code=2, **login))
        for command in ["cluster", "status"], ["cluster", "kill", "leader"], ["cluster", "up"]:
            self.assertIn(why, self.coracle(*command, code=1, **login))
        self.assertRaises(BlockingIOError, self.listener.accept)

    @unittest.skipUnless(os.getuid() == 0, "only root can give files away")
    def test_files_of_another_user(self):
        for path in self.file, self.cluster_dir:
            os.chown(path, 12345, -1)
            self.assert_rejected(f"{path.name} belongs to another user")
            os.chown(path, 0, -1)

        # A link could send the commands to a different cluster of the user.
        self.cluster_dir.rename(self.here / "own")
        self.cluster_dir.symlink_to("own")
        os.lchown(self.cluster_dir, 12345, -1)
        self.assert_rejected("local-cluster belongs to another user")

    def test_files_that_others_may_change(self):
        for path, mode in (self.file, 0o664), (self.cluster_dir, 0o757):
            path.chmod(mode)
            self.assert_rejected(f"{path.name} is writable by other users")
            path.chmod(0o755)

    def test_a_directory_that_the_user_names_is_trusted(self):
        self.file.chmod(0o666)
        self.coracle("get", "a", "--timeout=1000", code=4, CORACLE_CLUSTER_DIR="local-cluster")
        self.listener.settimeout(e2e.WAIT_S)
        self.listener.accept()[0].close()

    def test_an_address_of_another_machine(self):
        members = json.loads(self.file.read_text())
        members[2]["api_url"] = "192.0.2.1:7777"
        self.file.write_text(json.dumps(members))
        self.assert_rejected("isn't a loopback address")

    def test_a_corrupt_file(self):
        self.file.write_text(self.file.read_text()[:50])
        self.assert_rejected(f'is not valid JSON ("{self.file.resolve()}"')
        self.assertIn("absent.snap", self.coracle("backup", "--check", "absent.snap", code=1))  # this needs no node
        self.file.write_text(" " * 100_000)
        self.assertIn("File too large", self.coracle("get", "a", code=2))
        self.file.unlink()
        os.mkfifo(self.file, 0o600)
        self.addCleanup(self.file.unlink)
        self.assertIn("cluster.json", self.coracle("get", "a", code=2))


if __name__ == "__main__":
    e2e.main()
