"""Tests `coracle doctor`: its diagnostics, and that a bug report contains no keys, values or secrets."""

# suite: ci
# needs: python3-jsonschema python3-yaml

import contextlib
import http.client
import json
import pathlib
import tarfile
import unittest

from support import cluster as e2e
from support import openapi
from support.command_line import CommandLine

# A stall of the host causes no election. If the leader is killed, the others notice it at once.
STEADY = {"election-timeout": 5000}


def setUpModule():
    openapi.check_responses()


class DoctorTest(CommandLine):
    def wait_for_level(self, level, node, *flags):
        """Waits until the worst diagnostic has this level, and returns the response. Writes through `node` meanwhile: a single slow fsync
        would otherwise dominate the mean of a new cluster, and cause a warning."""

        def has_level():
            e2e.accepts_write(node)
            response = json.loads(e2e.coracle("doctor", "--json", *flags, environment=self.environment).stdout)
            return response if response.get("level") == level else None

        return e2e.wait_until(has_level, f"the level {level}")

    def test_diagnostics(self):
        self.begin(3, **STEADY)
        self.wait_for_level("note", self.nodes.nodes[0])
        healthy = self.run_ok("doctor")
        self.assertEqual(healthy.splitlines()[0], "All 3 members serve.")
        self.assertIn("$ coracle backup", healthy)
        leader = self.nodes.wait_for_leader()
        leader.kill()
        response = self.wait_for_level("warning", self.nodes.wait_for_leader(among=self.nodes.running()))
        self.assertEqual(response["findings"][0]["level"], "warning")
        self.run_failing(1, f"warning  {leader.name} is unreachable", "doctor")

        alone = self.nodes.running()[0]
        for node in self.nodes.running()[1:]:
            node.kill()
        e2e.wait_until(lambda: "sees only 1 of 3" in e2e.coracle("doctor", environment=self.environment).stdout, "a bad cluster")
        # A partitioned node reports the same.
        self.assertIn("check them too", e2e.coracle("doctor", environment=self.environment).stdout)
        alone.kill()
        for flags in [], ["--user=root:secret"]:
            done = e2e.coracle("doctor", "--timeout=200", *flags, environment=self.environment)
            self.assertEqual(done.returncode, 4, done.stderr)
            self.assertIn("Start the nodes that are down, or try others with --endpoints.", done.stderr)
            self.assertEqual("If the password was changed" in done.stderr, bool(flags), done.stderr)
        self.run_failing(2, "require --bundle", "doctor", "--log=/dev/null")

    def test_a_client_that_another_member_rejects(self):
        self.begin(2, **STEADY, **{"cluster-secret-file": e2e.write_secret(self.directory() / "secret")})
        rejecting, other = self.nodes.nodes
        for name in "root", "alice":
            other.request("POST", "/v3/auth/user/add", {"name": name, "password": name})
        self.run_ok("auth", "enable")
        token = rejecting.request("POST", "/v3/auth/authenticate", {"name": "alice", "password": "alice"}).json()["token"]

        def reject():
            rejecting.request("POST", "/v3/kv/txn", {"success": [{}] * 129}, {"Authorization": token, "User-Agent": "greedy"})

        def doctor(user, node):
            return e2e.coracle("doctor", f"--user={user}:{user}", f"--endpoints={node.endpoint()}").stdout

        reject()
        self.assertNotIn("being rejected", doctor("root", rejecting))
        for _ in range(9):
            reject()
        e2e.wait_until(lambda: "being rejected" in doctor("root", other), "the report has arrived")
        expected = rf"(?s)warning  User alice at \S+ \(greedy\) is being rejected by {rejecting.name} .*--max-txn-ops.*top --client=alice"
        self.assertRegex(doctor("root", other), expected)
        self.assertIn("A client (only root sees which) is being rejected", doctor("alice", other))
        self.assertNotRegex(doctor("alice", other), "(?<!--user=)alice|greedy")  # a suggested command repeats her own flag

    def test_commands_fit_the_platform(self):
        """Two of three members are down. The other one is started in several ways."""
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        for each in cluster.nodes:
            each.kill()

        def unreachable():
            result = e2e.coracle("doctor", "--json", f"--endpoints={node.endpoint()}")
            return [item for item in json.loads(result.stdout or "{}").get("findings", []) if "unreachable" in item["what"]]

        for environment, command in (
            ({"NOTIFY_SOCKET": str(self.directory() / "notify")}, "systemctl status coracle"),
            ({"CORACLE_CUT_FILE": str(self.directory() / "cut")}, "coracle cluster start"),
            ({"INVOCATION_ID": "inherited", "SYSTEMD_EXEC_PID": "1"}, "coracle status"),
        ):
            node.environment = environment
            node.start()
            (found,) = e2e.wait_until(unreachable, "a diagnostic")
            self.assertEqual((sorted(found["members"]), found["command"]), (["node-2", "node-3"], command))
            node.kill()

    def test_commands_in_a_pod(self):
        directory = self.directory()
        (directory / "labels").write_text('raft-cluster/id="db"\nraft-cluster/size="1"\nraft-cluster/svcName="localhost"\n')
        (directory / "k8s-ns").write_text("shop")
        api, rpc = e2e.free_ports(2)
        flags = ["--join-mode=k8s", f"--cluster-config-path={directory}", f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("db-0", directory / "node", ("127.0.0.1", api), ("127.0.0.1", rpc), flags, environment=dict(e2e.TRUSTED_NETWORK))
        self.addCleanup(node.end)
        node.start()
        e2e.wait_until_writable(node)
        output = e2e.coracle("doctor", f"--endpoints={node.endpoint()}").stdout
        self.assertIn("$ kubectl -n shop exec db-0 -- coracle auth enable\n", output)
        # `kubectl port-forward` connects to the pod's loopback address, and the browser names its own port.
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", api, timeout=e2e.WAIT_S)) as forwarded:
            forwarded.request("GET", "/console/", headers={"Host": "localhost:8080"})
            self.assertEqual(forwarded.getresponse().status, 200)

    def test_admission_by_address(self):
        """Admission by address is a warning only if other hosts can reach the peer port."""
        secret = f"--cluster-secret-file={e2e.write_secret(self.directory() / 'secret')}"
        on_network = ["--listen-host=0.0.0.0", "--trusted-network"]
        for flags, levels in (([], ["note"]), (on_network, ["warning"]), ([*on_network, secret], [])):
            cluster = self.cluster(1)
            (node,) = cluster.nodes
            node.flags = [*node.flags, *flags]
            cluster.start().wait_until_writable()
            diagnostics = json.loads(e2e.coracle("doctor", "--json", f"--endpoints={node.endpoint()}").stdout)["findings"]
            self.assertEqual([diagnostic["level"] for diagnostic in diagnostics if "by address alone" in diagnostic["what"]], levels)

    def test_a_node_with_another_secret(self):
        cluster = self.cluster(2, {"cluster-secret-file": e2e.write_secret(self.directory() / "secret")}).start()
        cluster.wait_until_writable()
        first, second = cluster.nodes
        second.stop()
        second.flags = [flag for flag in second.flags if not flag.startswith("--cluster-secret-file")]
        second.flags.append(f"--cluster-secret-file={e2e.write_secret(self.directory() / 'other')}")
        second.start()

        def doctor():
            return e2e.coracle("doctor", f"--endpoints={first.endpoint()}").stdout

        e2e.wait_until(lambda: f"The cluster secret configured on {second.name} differs from the cluster's" in doctor(), "a warning")
        self.assertNotIn(f"secret configured on {first.name}", doctor())

    def test_a_follower_has_the_view_of_the_leader(self):
        self.begin(3, **STEADY)
        leader = self.nodes.wait_for_leader()
        follower, away = self.nodes.followers()

        def seen(field):
            return {member["node_id"]: member.get(field) for member in follower.cluster()["members"]}

        e2e.wait_until(lambda: set(seen("entries_behind").values()) == {0}, "nobody is behind")
        e2e.wait_until(lambda: sum(map(bool, seen("round_trip_us").values())) == 2, "the round trips of both followers")
        away.kill()
        for i in range(20):
            leader.request("PUT", f"/v1/data/{i}", b"x")
        e2e.wait_until(lambda: (seen("entries_behind")[away.name] or 0) >= 20, "the lost member is behind")
        e2e.wait_until(lambda: seen("entries_behind")[follower.name] == 0, "the follower isn't")

    @unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
    def test_a_disk_that_fills_while_the_node_is_idle(self):
        cluster = self.cluster(2)
        small, other = cluster.nodes
        small.data.mkdir(parents=True)
        small.prefix = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size=200m none "{small.data}" && exec "$@"', "sh"]
        cluster.start().wait_until_writable()

        def warns():
            return f"warning  The disk of {small.name} has" in e2e.coracle("doctor", f"--endpoints={other.endpoint()}").stdout

        e2e.wait_until(lambda: all("disk_free_bytes" in member for member in other.cluster()["members"]), "all have measured")
        self.assertFalse(warns())
        filler = pathlib.Path(f"/proc/{small.process.pid}/root{small.data}/filler")
        filler.write_bytes(bytes(80 << 20))
        e2e.wait_until(warns, "a warning")
        metrics = small.metrics()
        self.assertLess(metrics["coracle_disk_free_bytes"], min(120 << 20, metrics["coracle_disk_needed_bytes"]))
        filler.unlink()
        e2e.wait_until(lambda: not warns(), "no warning")

    def test_a_member_on_tmpfs(self):
        memory, cluster = self.directory("/dev/shm"), self.cluster(3, STEADY)
        entirely, partly, on_disk = cluster.nodes
        entirely.data_dir = memory / "data"
        partly.flags = [*partly.flags, f"--log-entry-path={memory}/log"]
        cluster.start().wait_until_writable()

        def warning():
            done = e2e.coracle("doctor", "--json", f"--endpoints={on_disk.endpoint()}")
            return [(done.returncode, found["level"], found["what"]) for found in json.loads(done.stdout)["findings"] if "tmpfs" in found["what"]]

        expected = [(1, "warning", f"The data of {entirely.name} and {partly.name} is on tmpfs or ramfs")]
        e2e.wait_until(lambda: warning() == expected, "a warning about both")

    def test_a_bug_report_has_no_keys_of_slow_or_audited_requests(self):
        for log_format in "text", "json":
            audit = self.directory() / "audit"
            self.begin(1, **{"log-format": log_format, "slow-request": 1, "audit-log": audit})
            (node,) = self.nodes.nodes
            e2e.wait_until(lambda node=node: self.run_ok("put", "hidden/a", "1") is not None and "hidden/a" in node.log(), "a slow request")
            e2e.wait_until(lambda audit=audit: "hidden/a" in audit.read_text(), "an audit line")
            journal, report = audit.with_name("journal"), audit.with_name("report.tar")
            journal.write_text(node.log() + audit.read_text())
            self.run_ok("doctor", f"--bundle={report}", f"--log={journal}")
            self.assertIn(b"keys_returned", report.read_bytes())
            self.assertNotIn(b"hidden/", report.read_bytes())

    def test_a_bug_report_keeps_the_files_of_long_endpoints_apart(self):
        report = self.directory() / "report.tar"
        host = "0" * 80 + "177.0.0.1"  # 127.0.0.1 in octal, which needs no DNS
        endpoints = ",".join(f"{host}:{port}" for port in e2e.free_ports(2))
        done = e2e.coracle("doctor", f"--bundle={report}", "--log=/dev/null", f"--endpoints={endpoints}", "--timeout=100")
        self.assertEqual(done.returncode, 0, done)
        with tarfile.open(report) as tar:
            names = tar.getnames()
        self.assertCountEqual(names, set(names))
        self.assertEqual(sum(name.endswith("/findings.json") for name in names), 2)

    def test_a_bug_report_has_a_member_whose_address_is_part_of_an_endpoint(self):
        self.begin(3, **STEADY)
        first, second, third = self.nodes.nodes
        e2e.wait_until(lambda: all(node.endpoint() in first.request("GET", "/v1/cluster").body.decode() for node in (second, third)), "it knows both")
        report = self.directory() / "report.tar"
        endpoints = f"{first.endpoint()},unix://absent/{second.endpoint()}.old,http://{third.endpoint()}/"
        done = e2e.coracle("doctor", f"--bundle={report}", "--log=/dev/null", f"--endpoints={endpoints}")
        self.assertEqual(done.returncode, 0, done)
        with tarfile.open(report) as tar:
            views = [tar.extractfile(name).read() for name in tar.getnames() if name.endswith("/cluster.json")]
        self.assertCountEqual([json.loads(view)["node_id"] for view in views if view.startswith(b"{")], [node.name for node in self.nodes.nodes])

    def test_a_bug_report_has_no_secrets(self):
        self.begin(2, **STEADY, **{"cluster-secret-file": e2e.write_secret(self.directory() / "secret")})
        node = self.nodes.nodes[0]
        secrets = {name: f"{name}-{'x' * 20}" for name in ("key", "value", "denied", "root", "alice", "token")}
        passwords = {name: self.directory() / name for name in ("root", "alice")}
        self.run_ok("put", secrets["key"] + "/in-a-folder", secrets["value"])
        # Without authentication, the metrics contain key prefixes.
        self.nodes.wait_until_equal()
        self.assertIn(secrets["key"], "".join(node.metrics()))
        self.run_ok("doctor", f"--bundle={passwords['root']}.tar")
        self.assertNotIn(secrets["key"].encode(), pathlib.Path(f"{passwords['root']}.tar").read_bytes())
        for name, path in passwords.items():
            path.write_text(secrets[name])
            self.run_ok("user", "add", name, f"--new-user-password-file={path}")
        self.run_ok("auth", "enable")
        self.run_failing(1, "", "get", secrets["denied"], "--user=alice", f"--password-file={passwords['alice']}")
        e2e.wait_until(lambda: secrets["denied"] in self.nodes.tails(), "a denial in a log")
        log = next(one.log_file for one in self.nodes.nodes if secrets["denied"] in one.log())

        settings = self.directory() / "config.json"
        settings.write_text(json.dumps({"node_id": "some-node", "join": "10.0.0.1:6666", "join_token": secrets["token"]}))
        report = self.directory() / "report.tar"
        user = ("--user=root", f"--password-file={passwords['root']}", f"--endpoints={node.endpoint()}")
        self.run_ok("doctor", f"--bundle={report}", f"--config-file={settings}", f"--log={log}", *user)
        content = report.read_bytes()
        for secret in secrets.values():
            self.assertNotIn(secret.encode(), content)
        with tarfile.open(report) as tar:
            files = {name.removeprefix("coracle-report/"): tar.extractfile(name).read().decode() for name in tar.getnames()}
        for number, one in enumerate(self.nodes.nodes, 1):
            self.assertEqual(json.loads(files[f"{number}-{one.endpoint()}/cluster.json"])["node_id"], one.name)
            self.assertIn("All 2 members serve.", files[f"{number}-{one.endpoint()}/findings.json"])
            self.assertIn("coracle_", files[f"{number}-{one.endpoint()}/metrics.txt"])
            self.assertIn("clients", json.loads(files[f"{number}-{one.endpoint()}/load.json"]))
        self.assertIn("some-node", files["settings.txt"])
        self.assertIn("permission denied", files["server.log"])
        self.assertIn("key=(removed)", files["server.log"])


if __name__ == "__main__":
    e2e.main()
