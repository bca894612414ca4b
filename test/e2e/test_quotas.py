#!/usr/bin/env python3
"""Tests quotas by prefix: the commands, both interfaces, the reports, and that restarts, backups and archives keep them."""

# suite: ci
# needs: python3-jsonschema python3-yaml

import json
import subprocess
import tarfile

from support import archiver
from support import cluster as e2e
from support import openapi
from support.command_line import CommandLine

FULL = 'prefix quota exceeded: "app/a/" is limited to 2 keys and has 2; '


def setUpModule():
    openapi.check_responses()


class QuotaTest(CommandLine, archiver.TestCase):
    def fill(self, size=1, **settings):
        """Starts a cluster in which app/a/ is at its limit."""
        self.begin(size, **settings)
        self.node = self.nodes.nodes[0]
        self.run_ok("quota", "set", "app/*/", "--keys=2", "--bytes=1MiB")
        for key in ("app/a/1", "app/a/2", "app/b/1"):
            self.assertEqual(self.node.request("PUT", f"/v1/data/{key}", b"xxx").status, 200)

    def assert_full(self, node, path="/v1/data/app/a/3", method="PUT", body=b"x"):
        response = node.request(method, path, body)
        self.assert_json_error(response, 507, "prefix_quota_exceeded")
        self.assertIn(FULL, response.json()["error"]["message"])

    def rows(self, *arguments):
        return [" ".join(line.split()) for line in self.run_ok(*arguments).splitlines()[1:]]

    def test_every_kind_of_write_is_rejected_by_every_member(self):
        self.fill(3)
        puts = [{"op": "put", "k": key, "v": ""} for key in ("other", "app/a/3")]
        for node in self.nodes.nodes:
            self.assert_full(node)
            self.assert_full(node, "/v1/data/app/a/3?ttl=600")
            self.assert_full(node, "/v1/txn", "POST", {"then": puts})
        self.assertEqual(self.run_ok("lease", "list"), "")
        self.run_failing(3, "not found", "get", "other")
        self.run_failing(1, FULL, "put", "app/a/3", "x")
        self.run_failing(1, "prefix_quota_exceeded", "put", "app/a/3", "x", "--json")
        self.run_failing(1, FULL, "lock", "app/a", "true")
        self.assertEqual(self.node.request("POST", "/v3/kv/put", {"key": archiver.encoded("app/a/3")}).json()["code"], 8)

        self.assertEqual(self.run_ok("alarm", "list"), "")
        for command in ("put app/a/1 changed", "put app/new/1 x", "del app/a/2", "put app/a/3 x", "quota remove app/*/", "put app/a/4 x"):
            self.run_ok(*command.split())
        self.assertEqual(self.run_ok("quota", "list"), "")
        self.nodes.wait_until_equal()

    def test_wrong_requests(self):
        self.begin(1)
        self.run_failing(2, "--bytes, --keys or both", "quota", "set", "a/")
        self.run_failing(2, "needs --cert", "quota", "set", "a/", "--bytes=1GiB", "--key=5")  # a typo for --keys
        self.run_failing(3, "no quota has exactly this prefix", "quota", "remove", "a/")
        for query in ("prefix=a", "keys=1", "prefix=a*&keys=1", "prefix=a&keys=0", f"prefix={'a' * 257}&keys=1", f"prefix=a&bytes={2**53 + 1}"):
            self.assert_json_error(self.nodes.nodes[0].request("PUT", f"/v1/quotas?{query}"), 400)

    def test_a_limit_is_listed_as_it_was_set(self):
        self.begin(1)
        self.run_ok("put", "a/1", "x" * 1533)
        for typed, listed in {"1GiB": "1 GiB", "1500MiB": "1500 MiB", "4096GiB": "4096 GiB", "300KiB": "300 KiB",
                              "2000000000": "2000000000 B", "1048577": "1048577 B"}.items():
            self.run_ok("quota", "set", "a/", f"--bytes={typed}")
            self.assertEqual(self.rows("quota", "list"), [f"0 % 1 - 1.5 KiB {listed} a/"])

    def test_reports(self):
        self.fill()
        self.run_ok("quota", "set", "app/", "--bytes=100")
        listed = ["30 % 3 - 30 B 100 B app/", "2 1 MiB app/*/", "100 % 2 2 20 B 1 MiB app/a/", "50 % 1 2 10 B 1 MiB app/b/"]
        self.assertEqual(self.rows("quota", "list"), listed)
        usage = self.rows("usage", "app/")
        self.assertEqual(usage[0], "2 20 B 20 B 2 app/a/ (100 % of its quota: 2 keys, 1 MiB)")
        self.assertEqual(usage[2], "3 30 B 30 B 3 (total) (30 % of its quota: 100 B)")

        self.assert_full(self.node)
        metrics = self.node.metrics()
        self.assertEqual((metrics["coracle_prefix_quota_fullest_ratio"], metrics["coracle_prefix_quota_rejections_total"]), (1, 1))
        self.assertEqual([metrics[f'coracle_prefix_quota_{name}{{prefix="app/b/"}}'] for name in ("used_keys", "keys")], [1, 2])
        self.assertNotIn('coracle_prefix_quota_keys{prefix="app/"}', metrics)

        self.run_ok("quota", "set", "app/", "--bytes=38")
        self.assertEqual([what for what in self.diagnostics() if "quota" in what], ["app/a/ has used 100 % of its quota of keys"])
        self.run_ok("put", "app/a/1", "xxxx")
        self.run_failing(1, "app/ has used 81 % of its quota of bytes", "doctor")
        bundle = self.directory() / "report.tar"
        self.run_ok("doctor", f"--bundle={bundle}")
        with tarfile.open(bundle) as tar:
            contents = b"".join(tar.extractfile(member).read() for member in tar if member.name.endswith(("findings.json", "metrics.txt")))
        self.assertIn(b"A prefix has used 100 %", contents)
        self.assertIn(b"\ncoracle_prefix_quota_fullest_ratio 1\n", contents)
        self.assertNotIn(b"app/", contents)

    def diagnostics(self, *flags):
        output = e2e.coracle("doctor", "--json", *flags, environment=self.environment).stdout
        return {item["what"]: item.get("command") for item in json.loads(output)["findings"]}

    def test_the_doctor_suggests_a_quota(self):
        self.begin(1, **{"quota-bytes": 4 << 20})
        for key, size in [*((f"r/pods/{i}", 1) for i in range(10)), *((f"r/events/{i}", 400_000) for i in range(3))]:
            self.nodes.nodes[0].request("PUT", f"/v1/data/{key}", b"x" * size)
        command = self.diagnostics()["r/events/ holds 99 % of the data, and has no quota"]
        self.assertEqual(command, "coracle quota set r/events/ --bytes=2MiB")
        self.run_ok(*command.split()[1:])
        self.assertEqual([what for what in self.diagnostics() if "quota" in what], [])

    def test_a_user_who_may_only_write_learns_no_use(self):
        self.fill(**{"bcrypt-cost": 4})
        for command in ("user add root:x", "user add alice:x", "role add app", "role grant-permission app write app/ --prefix",
                        "user grant-role alice app", "auth enable"):
            self.assertEqual(e2e.coracle(*command.split(), environment=self.environment).returncode, 0)
        self.run_failing(1, '"app/a/" is limited to 2 keys; ', "put", "app/a/3", "x", "--user=alice:x")
        self.run_failing(1, FULL, "put", "app/a/3", "x", "--user=root:x")
        self.assertIn("A prefix has used 100 % of its quota of keys", self.diagnostics("--user=alice:x"))
        self.run_failing(1, "it requires the root role", "quota", "remove", "app/*/", "--user=alice:x")

        reads = {"quota list": "all keys, which listing the quotas requires", "usage app/": "all keys with this prefix",
                 "history app/a/1": "the requested keys"}
        for command, keys in reads.items():
            self.run_failing(1, f'user "alice" may not read {keys}; `coracle user get alice', *command.split(), "--user=alice:x")
        self.assertEqual(e2e.coracle("role", "grant-permission", "app", "read", "", "--prefix", "--user=root:x", environment=self.environment).returncode, 0)
        for command in reads:
            self.assertEqual(e2e.coracle(*command.split(), "--user=alice:x", environment=self.environment).returncode, 0)

    def test_restarts_and_backups_keep_quotas(self):
        self.fill()
        backup = self.directory() / "today.snap"
        self.run_ok("backup", backup)  # creates a snapshot, from which the node restarts
        self.node.stop()
        self.node.start()
        self.nodes.wait_until_writable()
        self.assert_full(self.node)
        self.assert_full(self.restored(backup))

    def test_an_export_to_etcd_warns_that_it_omits_quotas(self):
        self.fill()
        file = self.directory() / "etcd.db"
        etcdctl = file.with_name("etcdctl")
        etcdctl.symlink_to(e2e.BINARY)

        def assert_warns(*command):
            done = subprocess.run(command, env=e2e.clean_environment(), capture_output=True, text=True, check=True)
            self.assertIn("warning: etcd's format can't hold prefix quotas, so this file omits 1 quota;", done.stderr)

        assert_warns(e2e.BINARY, "backup", file, "--format=etcd", f"--endpoints={self.node.endpoint()}")
        self.node.stop()
        assert_warns(e2e.BINARY, "backup", file, "--format=etcd", f"--data-dir={self.node.data_dir}")
        self.node.start()
        e2e.wait_until_writable(self.node)
        assert_warns(etcdctl, "snapshot", "save", file, f"--endpoints={self.node.endpoint()}")

        self.run_ok("quota", "remove", "app/*/")
        self.run_ok("backup", file, "--format=etcd")
        self.node.stop()
        self.run_ok("backup", file, "--format=etcd", f"--data-dir={self.node.data_dir}")
        self.assertEqual(self.node.log().count("which omits prefix quotas"), 2)

    def test_an_export_to_etcd_warns_although_the_quorum_is_lost(self):
        self.fill(3)
        self.assertEqual(self.node.request("PUT", "/v1/data/large", bytes(200_000)).status, 200)  # more than a pipe holds
        command = [e2e.BINARY, "backup", "-", "--format=etcd", f"--endpoints={self.node.endpoint()}"]
        with subprocess.Popen(command, env=e2e.clean_environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as backup:
            backup.stdout.read(1)
            for node in self.nodes.nodes[1:]:
                node.kill()
            warned = any(b"this file omits 1 quota;" in line for line in backup.stdout)
            backup.kill()  # it waits to report the backup
        self.assertTrue(warned)

    def test_an_archive_keeps_a_quota_that_is_set_after_its_base_backup(self):
        self.fill()
        self.run_ok("quota", "remove", "app/*/")
        target = self.directory() / "archive"
        writer = archiver.Archiver(self, target, self.nodes.endpoints()).wait_for_base_backups(1)
        self.run_ok("quota", "set", "app/*/", "--keys=2")
        writer.wait_for_base_backups(2).stop()
        self.assert_full(self.restored(target))
        self.assertEqual(archiver.call(self.node, "auth/status", {}).keys(), {"header", "authRevision"})


if __name__ == "__main__":
    e2e.main()
