"""Cases of `coracle env`, `coracle edit` and --if-revision that run against Coracle and against etcd. Each is mixed into a CommandLine."""

import json
import os
import shlex
import subprocess

from support import cluster as e2e


class ConditionCases:
    def revision_of(self, key):
        return json.loads(self.run_ok("get", key, "--json"))["revision"]

    def test_a_write_needs_the_revision_of_its_key(self):
        self.run_failing(5, "the key doesn't exist, but was expected at revision 7", "put", "a", "1", "--if-revision=7")
        self.assertEqual(self.run_ok("del", "a", "--if-revision=0"), "no such key\n")
        first = json.loads(self.run_ok("put", "a", "1", "--if-revision=0", "--json"))["revision"]
        self.run_ok("put", "other", "x")
        self.assertEqual(self.revision_of("a"), first)
        self.run_failing(5, f"the key already exists, at revision {first}", "put", "a", "2", "--if-revision=0")
        self.run_failing(5, "already exists", "del", "a", "--if-revision=0")

        self.assertEqual(self.run_ok("put", "a", "2", f"--if-revision={first}", "--prev-kv"), "ok\na\n1\n")
        second = self.revision_of("a")
        self.run_failing(5, f"the key is at revision {second}, not {first}", "put", "a", "3", f"--if-revision={first}")
        self.run_failing(5, '{"error": {"code": "precondition_failed"', "del", "a", f"--if-revision={first}", "--json")
        self.assertEqual(self.run_ok("del", "a", f"--if-revision={second}", "--prev-kv"), "deleted\na\n2\n")
        self.run_failing(5, "doesn't exist", "del", "a", f"--if-revision={second}")

        plain, conditional = (json.loads(self.run_ok("put", "b", "1", "-w", "json", *flags)) for flags in (["--if-revision=0"], []))
        self.assertEqual(set(plain["header"]), set(conditional["header"]))

    def test_a_failed_condition_leaves_no_lease_behind(self):
        self.run_ok("put", "owner", "alice", "--ttl=1h", "--if-revision=0")
        leases = json.loads(self.run_ok("lease", "list", "--json"))["leases"]
        self.run_failing(5, "already exists", "put", "owner", "bob", "--ttl=1h", "--if-revision=0")
        self.assertEqual(json.loads(self.run_ok("lease", "list", "--json"))["leases"], leases)

        lease = f"{int(leases[0]['ID']):x}"
        self.run_ok("put", "second", "alice", f"--lease={lease}", "--if-revision=0")
        self.run_ok("lease", "revoke", lease)
        for key in "owner", "second":
            self.run_failing(3, "not found", "get", key)


class EnvCases:
    def put(self, values):
        for key, value in values.items():
            self.run_ok("put", key, value)

    def variables(self, *flags, prefix="app/"):
        return dict(entry.split("=", 1) for entry in self.run_ok("env", prefix, *flags, "--", "env", "-0").split("\0")[:-1])

    def test_the_keys_below_the_prefix_become_variables(self):
        self.put({"app/db/host": "db.example.org", "app/log-level.v2": "a=b\n$c 'd'", "app/größe": "", "app2/other": "x"})
        self.run_ok("put", "app/leader", "alice", "--ttl=1h")
        inherited = {**e2e.clean_environment(), **self.environment}
        added = {"DB_HOST": "db.example.org", "LOG_LEVEL_V2": "a=b\n$c 'd'", "GR__E": "", "LEADER": "alice"}
        self.assertEqual(self.variables(), inherited | added)

    def test_no_keys_start_no_program(self):
        self.put({"app2/a": "x"})
        self.run_failing(3, "there are no keys below app/", "env", "app/", "--", "true")


class EditCases:
    def begin_editing(self):
        self.home = self.directory()
        self.drafts = self.home / "it's temporary"
        self.drafts.mkdir()
        (self.home / "coracle").symlink_to(e2e.BINARY)
        self.environment |= {"TMPDIR": str(self.drafts), "PATH": f"{self.home}:{os.environ['PATH']}", "VISUAL": ""}

    def use_editor(self, script):
        """The script has the file in $1."""
        self.environment["EDITOR"] = f"sh {shlex.quote(str(self.home / 'an editor'))}"
        (self.home / "an editor").write_text(script)

    def edit(self, key, script, *flags, code=0):
        self.use_editor(script)
        done = e2e.coracle("edit", *flags, "--", key, environment=self.environment)
        self.assertEqual(done.returncode, code, done)
        if code == 0:
            self.assertEqual(list(self.drafts.iterdir()), [])
        return done

    def value(self, key):
        return json.loads(self.run_ok("get", "--json", "--", key))["v"]

    def paste_recovery(self, stderr, code=0):
        self.assertIn("your text is in", stderr)
        command = stderr.partition(", run:\n")[2]
        done = subprocess.run(["sh", "-c", command], env={**e2e.clean_environment(), **self.environment}, capture_output=True)
        self.assertEqual(done.returncode, code, done)

    def test_an_edit_shows_its_diff_and_keeps_the_lease(self):
        lease = self.run_ok("lease", "grant", "1h").strip()
        self.run_ok("put", "app/a.conf", "one\ntwo\nthree\n", f"--lease={lease}")
        done = self.edit("app/a.conf", 'sed -i s/two/2/ "$1"')
        revision = json.loads(self.run_ok("get", "app/a.conf", "--json"))["revision"]
        self.assertEqual(done.stdout, f"@@ -1,3 +1,3 @@\n one\n-two\n+2\n three\nsaved at revision {revision}\n")
        self.assertEqual(self.value("app/a.conf"), "one\n2\nthree\n")
        self.run_ok("lease", "revoke", lease)
        self.run_failing(3, "not found", "get", "app/a.conf")

    def test_a_conflict_keeps_both_texts(self):
        for key, exists in (("-it's $a\nkey", True), ("new", False)):
            if exists:
                self.run_ok("put", "--", key, "old")
            done = self.edit(key, f'echo mine >"$1"; coracle put -- {shlex.quote(key)} theirs', code=5)
            self.assertEqual(self.value(key), "theirs")
            self.assertIn("to overwrite the other change", done.stderr)
            self.paste_recovery(done.stderr)
            self.assertEqual(self.value(key), "mine")
            self.paste_recovery(done.stderr, code=5)

    def test_a_key_that_has_expired_is_not_revived(self):
        lease = self.run_ok("lease", "grant", "1h").strip()
        self.run_ok("put", "a", "old", f"--lease={lease}")
        done = self.edit("a", f'echo mine >"$1"; coracle lease revoke {lease}', code=5)
        self.run_failing(3, "not found", "get", "a")
        self.assertIn("to create the key again, without a lease", done.stderr)
        self.paste_recovery(done.stderr)
        self.assertEqual(self.value("a"), "mine")
