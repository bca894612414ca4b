"""Tests that a cluster remembers its archives and its last backup until they are forgotten. The rules themselves are tested
in test/unit/api/test_backup_status.c."""

# suite: ci
# needs: python3-jsonschema python3-yaml

import json
import subprocess

from support import calls
from support import cluster as e2e
from support import openapi
from support.archiver import Archiver, call
from support.backup_reports import DRILL_FAILED, DRILL_PASSED, SAFE, UNRESTORABLE, report, send
from support.protobuf import field


def setUpModule():
    openapi.check_responses()


def warnings(node):
    diagnostics = node.request("GET", "/v1/findings").json().get("findings", [])
    about_backups = [diagnostic for diagnostic in diagnostics if "archive" in diagnostic["what"] or "backup" in diagnostic["what"]]
    return [diagnostic["what"].split()[-1] for diagnostic in about_backups if diagnostic["level"] == "warning"]


class BackupAlarmsTest(e2e.TestCase):
    def command(self, node, *arguments, code=0):
        done = e2e.coracle(*arguments, f"--endpoints={node.endpoint()}")
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout

    def listed(self, node):
        return json.loads(self.command(node, "archive", "list", "--json"))

    def started(self, size, settings=None):
        cluster = self.cluster(size, settings).start()
        cluster.wait_until_writable()
        return cluster

    def test_alarms_outlast_kills_snapshots_and_wiped_members(self):
        cluster = self.started(3)
        first, second, third = cluster.nodes
        cluster.wait_until_equal()  # a member hashes what it has applied
        before = call(first, "maintenance/hashkv", {})
        self.assertTrue(report(first, SAFE, "s3://dead", age_s=600))
        self.assertTrue(report(second, UNRESTORABLE, "s3://taken", "it belongs to another cluster"))
        self.assertTrue(report(third, SAFE, "s3://good", age_s=0))
        self.command(first, "backup", str(self.directory() / "first.snap"))
        e2e.wait_until(lambda: "last_backup" in self.listed(first), "the backup is recorded")
        after = call(first, "maintenance/hashkv", {})
        self.assertEqual((after["hash"], after["header"]["revision"]), (before["hash"], before["header"]["revision"]))
        self.assertTrue(report(third, DRILL_FAILED, "s3://drilled", "3 keys differ"))

        def assert_remembered():
            cluster.wait_until_writable()
            for node in cluster.nodes:
                e2e.wait_until_writable(node)
                self.assertIn("last_backup", self.listed(node))
                in_trouble = [name for name in warnings(node) if "good" not in name]
                self.assertEqual(in_trouble, ["(s3://dead)", "(s3://taken)", "(s3://drilled)"])

        for _ in ("from the log", "from snapshots"):
            for node in cluster.nodes:
                node.kill()
            cluster.start()
            assert_remembered()
            for node in cluster.nodes:
                self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        third.kill()
        third.wipe()
        third.start()
        assert_remembered()
        self.assertIn("it belongs to another cluster", self.command(third, "doctor", code=1))

        self.command(first, "archive", "forget", "s3://dead")
        self.command(first, "archive", "forget", "s3://dead", code=3)
        self.command(first, "archive", "forget", "s3://good")
        self.assertIn("last backup: none", self.command(second, "archive", "forget", "--last-backup"))
        self.assertTrue(report(third, DRILL_PASSED, "s3://drilled"))
        self.assertEqual(warnings(third), ["(s3://taken)"])

    def test_a_real_archiver(self):
        """Its base backup isn't the last backup, and a restored cluster doesn't inherit either."""
        (node,) = self.started(1).nodes
        target, backup = self.directory() / "archive", self.directory() / "today.snap"
        archiver = Archiver(self, target, node.endpoint())
        archiver.wait_until(lambda: [item["state"] for item in self.listed(node)["archives"]] == ["safe"], "it is safe")
        archiver.end()
        self.assertNotIn("last_backup", self.listed(node))
        self.command(node, "backup", str(self.directory() / "yesterday.snap"))
        e2e.wait_until(lambda: "last_backup" in self.listed(node), "the backup is recorded")
        self.command(node, "backup", str(backup))

        clone = self.cluster(1)
        done = e2e.coracle("restore", str(backup), *clone.nodes[0].command()[2:])
        self.assertEqual(done.returncode, 0, done.stderr)
        clone.start().wait_until_writable()
        self.assertEqual(self.listed(clone.nodes[0]), {"archives": []})
        self.assertIn("archives: none", self.command(node, "archive", "forget", str(target)))

    def test_a_backup_that_was_not_stored_does_not_count(self):
        (node,) = self.started(1).nodes
        with open("/dev/full", "wb") as full:
            command = [e2e.BINARY, "backup", "-", f"--endpoints={node.endpoint()}"]
            done = subprocess.run(command, env=e2e.clean_environment(), stdout=full, stderr=subprocess.PIPE, text=True)
        self.assertIn("No space left", done.stderr)
        call(node, "kv/put", {"key": "YQ=="})  # follows whatever the backup has proposed
        self.assertNotIn("last_backup", self.listed(node))

    def test_one_bucket_name_on_two_servers_is_two_archives(self):
        (node,) = self.started(1).nodes
        for server in ("127.0.0.1:1", "127.0.0.1:2"):
            environment = {"AWS_ENDPOINT_URL": f"http://{server}"}  # without credentials, the drill fails at once
            e2e.coracle("archive", "check", "--restore", "s3://b/p", f"--endpoints={node.endpoint()}", environment=environment)
        self.assertEqual(warnings(node), ["(s3://b/p@127.0.0.1:1)", "(s3://b/p@127.0.0.1:2)"])
        self.command(node, "archive", "forget", "s3://b/p", code=3)
        self.command(node, "archive", "forget", "s3://b/p@127.0.0.1:1")
        self.assertIn("archives: none", self.command(node, "archive", "forget", "s3://b/p"))

    def test_other_members_know_reports_that_are_not_logged(self):
        first, second, _ = self.started(3).nodes
        self.assertTrue(report(first, SAFE, "s3://a", age_s=1000))
        self.assertTrue(report(first, SAFE, "s3://a", age_s=980))
        e2e.wait_until(lambda: self.listed(second)["archives"][0]["safe_age_seconds"] < 1000, "the newer report is known")

    def test_auth_status_records_no_report(self):
        (node,) = self.started(1).nodes
        response, _ = calls.first_grpc_response(node, "/etcdserverpb.Auth/AuthStatus", field(1003, field(1, SAFE) + field(2, b"s3://a") + field(4, 1)), {})
        self.assertIsNotNone(response)
        self.assertEqual(self.listed(node)["archives"], [])

    def test_who_may_report(self):
        (node,) = self.started(1, {"bcrypt-cost": 4}).nodes
        self.assertFalse(send(node, field(1003, b"\x08\x02")))
        for name in ("root", "bob"):
            call(node, "auth/user/add", {"name": name, "password": "secret"})
        call(node, "auth/user/grant", {"user": "root", "role": "root"})
        call(node, "auth/enable", {})
        root, bob = (call(node, "auth/authenticate", {"name": name, "password": "secret"})["token"] for name in ("root", "bob"))
        self.assertTrue(report(node, DRILL_FAILED, "s3://a", token=root))
        for token in (None, bob):
            self.assertTrue(report(node, SAFE, "s3://b", token=token))
            self.assertFalse(report(node, DRILL_PASSED, "s3://a", token=token))
        archives = node.request("GET", "/v1/backups", headers={"Authorization": root}).json()["archives"]
        self.assertEqual([(item["target"], item["drill"]["passed"]) for item in archives], [("s3://a", False)])


if __name__ == "__main__":
    e2e.main()
