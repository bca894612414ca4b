"""Tests the commands that use the etcd interface, as people and scripts use them."""

# suite: quick

import base64
import datetime
import json
import os
import pathlib
import pty
import re
import select
import shlex
import signal
import socket
import struct
import subprocess
import unicodedata

from support import cluster as e2e
from support.command_line import CommandLine
from support.edit_and_env_cases import ConditionCases


class OutputTest(CommandLine):
    def test_what_cant_be_written_is_a_failure(self):
        self.begin(1)
        for command in ("version", "help", "status --json", "lease grant 60", "lease list", "get a --count-only"):
            with self.subTest(command), open("/dev/full", "wb") as full:
                result = subprocess.run(
                    [e2e.BINARY, *command.split()],
                    env={**e2e.clean_environment(), **self.environment},
                    stdout=full,
                    stderr=subprocess.PIPE,
                    text=True,
                )
                self.assertEqual(result.returncode, 1)
                self.assertEqual(result.stderr, "coracle: can't write to stdout: No space left on device\n")


class TerminalTest(CommandLine):
    def run_on_terminal(self, *arguments, typed=b""):
        """Returns what the terminal gets, and the exit code."""
        command, terminal = pty.fork()
        if command == 0:
            os.execve(e2e.BINARY, [e2e.BINARY, *arguments], {**e2e.clean_environment(), **self.environment})
        output = b""
        try:
            os.write(terminal, typed)
            while True:
                self.assertTrue(select.select([terminal], [], [], e2e.WAIT_S)[0], output)
                output += os.read(terminal, 65536)
        except OSError:  # the command has exited
            return output, os.waitstatus_to_exitcode(os.waitpid(command, 0)[1])
        finally:
            os.close(terminal)

    def test_a_terminal_gets_no_control_characters_of_others(self):
        self.begin(1)
        (node,) = self.nodes.nodes
        controls = bytes({*range(1, 32), 127} - {9}) + "\x9b\x85".encode()
        shown = b"".join(b"\\x%02x" % byte if byte != 0xC2 else b"\xc2" for byte in controls)
        evil = (b"a" + controls + "ä€😀".encode() + b"\xe2\x9b\xc0\x9b\xe0\x80\x9b").decode("latin-1")
        key = "k" + controls.decode()
        encode = lambda text, code: base64.b64encode(text.encode(code)).decode()  # noqa: E731
        body = {"key": encode(key, "utf8"), "value": encode(evil, "latin-1")}
        self.assertEqual(node.request("POST", "/v3/kv/put", body).status, 200)
        self.assertEqual(node.request("POST", "/v3/auth/user/add", {"name": key, "password": "x"}).status, 200)

        for words in (
            "get k --prefix",
            "get k --prefix --json",
            "get k --prefix --raw",
            "get k --prefix -w json",
            "watch k --prefix --rev=1 true",
            "etcdctl get k --prefix",
            "etcdctl get k --prefix -w fields",
            "user list",
            "etcdctl user list",
            f"user get {key[:20]}",
            "del k --prefix --prev-kv",
        ):
            output, _ = self.run_on_terminal(*words.split(" "))
            text = output.replace(b"\r\n", b"\n").decode("utf8", "replace")
            self.assertEqual([c for c in text if unicodedata.category(c) == "Cc" and c not in "\n\t"], [], output)
            if words == "get k --prefix":
                name, value = output.split(b"\r\n", 1)
                self.assertEqual(name, b"k" + shown)
                self.assertIn("ä€😀".encode(), value)
            if words == "user list":
                self.assertEqual(output, b"k" + shown + b"\r\n")
        # A pipe gets the raw bytes.
        node.request("POST", "/v3/kv/put", body)
        done = subprocess.run(
            [e2e.BINARY, "get", "k", "--prefix"], env={**e2e.clean_environment(), **self.environment}, capture_output=True
        )
        self.assertEqual(done.stdout, f"{key}\n".encode() + evil.encode("latin-1") + b"\n")

    def test_a_large_binary_value_reaches_a_file_but_no_terminal(self):
        self.begin(1)
        values = {"b/large": b"\xff\0" * 50_000, "b/small": b"\xff\0", "b/text": "ü".encode() * 5000}
        for key, value in values.items():
            self.nodes.nodes[0].request("PUT", f"/v1/data/{key}", value)
        for arguments in (["b/large"], ["b/large", "--raw"], ["b/", "--prefix"]):
            shown, code = self.run_on_terminal("get", *arguments)
            self.assertEqual(code, 0)
            self.assertIn(b"(100 kB of binary data; to get it, use --raw and redirect the output)", shown)
            self.assertLess(len(shown), 11_000)
        self.assertIn(b"\\xff\\x00", shown)
        self.assertIn(values["b/text"], shown)
        piped = subprocess.check_output([e2e.BINARY, "get", "b/large", "--raw"], env={**e2e.clean_environment(), **self.environment})
        self.assertEqual(piped, values["b/large"])

    def test_a_typed_value_ends_with_one_ctrl_d(self):
        self.begin(1)
        output, code = self.run_on_terminal("put", "typed", typed=b"hello\n\x04")
        self.assertEqual((output.splitlines()[-1], code), (b"ok", 0))
        self.assertEqual(self.run_ok("get", "typed", "--raw"), "hello\n")


class KeysTest(CommandLine):
    def test_a_large_value_has_more_time(self):
        self.begin(1, **{"max-request-bytes": "64MiB"})
        value = self.directory() / "value"
        value.write_bytes(b"x" * 60 * 1024 * 1024)
        self.run_ok("put", "large", f"--file={value}", "--timeout=1")
        self.assertEqual(self.run_ok("get", "large", "--count-only").strip(), "1")

    def test_ranges(self):
        self.begin(1)
        for key, value in (("a/1", "one"), ("a/2", "two"), ("a/2", "zwei"), ("b", "other")):
            self.assertEqual(self.run_ok("put", key, value), "ok\n")
        self.assertEqual(self.run_ok("get", "a/", "--prefix"), "a/1\none\na/2\nzwei\n")
        self.assertEqual(self.run_ok("get", "a/", "--prefix", "--keys-only", "--order=descend"), "a/2\na/1\n")
        self.assertEqual(self.run_ok("get", "a/2", "c", "--print-value-only", "--limit=1"), "zwei\n")
        self.assertEqual(self.run_ok("get", "a/2", "--range=c", "--count-only"), "3\n")
        response = json.loads(self.run_ok("get", "a/2", "-w", "json"))
        self.assertEqual(response["kvs"][0]["value"], "endlaQ==")
        self.assertEqual(self.run_ok("get", "a/2", f"--rev={int(response['kvs'][0]['mod_revision']) - 1}"), "two\n")
        lines = self.run_ok("get", "", "--prefix", "--json", "--consistency=s").splitlines()
        self.assertIn({"k": "b", "v": "other", "revision": 6}, [json.loads(line) for line in lines])
        self.assertEqual(self.run_ok("put", "b", "new", "--prev-kv"), "ok\nb\nother\n")
        self.assertEqual(self.run_ok("put", "lines", stdin="one\ntwo\n"), "ok\n")
        self.assertEqual(self.run_ok("get", "lines", "--raw"), "one\ntwo\n")
        self.run_ok("put", "lines", "--ignore-value", stdin="three")
        self.assertEqual(self.run_ok("get", "lines", "--raw"), "one\ntwo\n")
        self.run_failing(2, "the value is missing", "put", "lines", stdin="")
        self.run_ok("put", "lines", "")
        self.assertEqual(self.run_ok("get", "lines", "--raw"), "")
        self.assertEqual(self.run_ok("del", "a/", "--prefix"), "deleted 2 keys\n")
        self.assertEqual(self.run_ok("get", "a/", "--prefix"), "")
        self.run_failing(2, "--prefix", "get", "")
        self.run_failing(2, "--yes: unknown flag; see --help", "del", "a/", "--prefix", "--yes")
        self.run_failing(2, "did you mean --prefix?", "get", "a/", "-prefix")
        self.run_failing(1, "future_revision", "get", "b", "--rev=1000000")
        self.environment = {"ETCDCTL_ENDPOINTS": "http://" + self.nodes.endpoints()}
        self.assertEqual(self.run_ok("get", "b"), "new\n")

    def test_one_level_of_a_tree(self):
        self.begin(1)
        for key in ("a", "r/0", "r/b/1", "r/b/2/3", "r/c", "r/d/", "s"):
            self.run_ok("put", key, "x")
        for number in range(70):  # more keys than one request returns
            self.run_ok("txn", stdin="\n" + "".join(f"put r/e/{number}/{i} x\n" for i in range(100)))
        level = ["r/0", "r/b/", "r/c", "r/d/", "r/e/"]
        self.assertEqual(self.run_ok("get", "r/", "--separator=/").splitlines(), level)
        self.assertEqual(self.run_ok("get", "r/", "--separator=/", "--limit=2").splitlines(), level[:2])
        self.assertEqual(len(self.run_ok("get", "r/e/", "--separator=/").splitlines()), 70)
        self.assertIn("r/", self.run_ok("get", "", "--separator=/").splitlines())
        # A node sends one key for each common prefix, so the command doesn't need a request for each.
        requests = lambda: sum(count for name, count in self.nodes.nodes[0].metrics().items() if re.match('grpc_server_started.*"Range"', name))  # noqa: E731
        before = requests()
        self.assertEqual(self.run_ok("get", "r/e/", "--separator=/").splitlines(), sorted(f"r/e/{number}/" for number in range(70)))
        self.assertIn(requests() - before, (1, 2))
        rows = [json.loads(line) for line in self.run_ok("get", "r/", "--separator=/", "--json").splitlines()]
        self.assertEqual(rows[:3], [{"k": "r/0", "revision": 4}, {"k": "r/b/", "folder": True}, {"k": "r/c", "revision": 7}])
        self.run_failing(2, "--separator", "get", "r/", "--separator=/", "--count-only")
        # REST must return the same.
        response = self.nodes.nodes[0].request("GET", "/v1/data?prefix=r/&separator=/").json()
        self.assertEqual([row["k"] for row in response["data"]], level)

    def test_keys_that_expire(self):
        self.begin(1)
        self.run_ok("put", "session", "alice", "--ttl=600")
        (lease,) = self.run_ok("lease", "list").split()
        self.assertRegex(self.run_ok("lease", "ttl", lease, "--keys"), r"of 600 s\nsession\n$")
        self.run_failing(2, "mutually exclusive", "put", "session", "x", "--ttl=60", f"--lease={lease}")
        self.run_failing(2, "the key is empty", "put", "", "x", "--ttl=60")
        # If the put fails, no lease may be left.
        self.run_failing(1, "key_missing", "put", "none", "--ignore-value", "--ttl=60")
        self.assertEqual(self.run_ok("lease", "list").split(), [lease])
        self.run_ok("put", "session", "bob", "--ttl=1")
        e2e.wait_until(lambda: e2e.coracle("get", "session", environment=self.environment).returncode == 3, "it is gone")

    def test_a_key_whose_put_has_no_response_keeps_its_lease(self):
        self.begin(1)
        (node,) = self.nodes.nodes

        def reset_after_the_put(client, server, data):
            server.sendall(data)
            e2e.wait_until(lambda: node.request("GET", "/v1/data/session").status == 200, "the key is there")
            client.sendall(b"\0\0\4\3\0" + struct.pack(">II", 3, 2))  # RST_STREAM, since the lease was stream 1
            return False

        interceptor = e2e.Interceptor(node, "KV/Put", reset_after_the_put)
        self.run_failing(1, "internal", "put", "session", "alice", "--ttl=600", f"--endpoints={interceptor.endpoint}")
        self.assertEqual(self.run_ok("get", "session"), "alice\n")

    def test_a_duration_may_have_a_unit_except_for_etcdctl(self):
        self.begin(1, heartbeat="100ms", **{"election-timeout": "1s"})
        for text, seconds in (("90", 90), ("1h30m", 5400)):
            self.assertEqual(int(json.loads(self.run_ok("lease", "grant", text, "--json"))["TTL"]), seconds)
        self.run_ok("put", "session", "alice", "--ttl=5m", "--timeout=30s")
        lease = json.loads(self.run_ok("get", "session", "-w", "json"))["kvs"][0]["lease"]
        self.assertEqual(int(json.loads(self.run_ok("lease", "ttl", f"{int(lease):x}", "--json"))["grantedTTL"]), 300)
        self.run_ok("lock", "job", "--ttl=1m", "--wait=1h", "--", "true")

        self.run_failing(2, "expected whole seconds", "put", "a", "b", "--ttl=1500ms")
        self.run_failing(2, "2h is out of range; expected 1 to 3600000 milliseconds", "get", "a", "--timeout=2h")
        self.run_failing(128, "invalid TTL", "etcdctl", "lease", "grant", "5m")
        self.run_failing(1, "invalid number", "etcdctl", "lock", "job", "--ttl=5m")

    def test_a_missing_key_with_keys_below_it_gets_a_hint(self):
        self.begin(1)
        for key in "it's/a", "it's/b", "it's2/a":
            self.run_ok("put", key, "x")

        def run(*arguments):
            return e2e.coracle(*arguments, environment=self.environment)

        for key in "it's", "it's/":
            done = run("get", key)
            self.assertEqual((done.returncode, done.stdout), (3, ""))
            self.assertIn("there are 2 keys below it; `coracle get 'it'\\''s/' --prefix` prints them", done.stderr)
        for arguments in ("get", "it"), ("del", "it"), ("get", "it's", "--json"), ("del", "it's", "--json"), ("get", "it's", "--rev=1"):
            self.assertNotIn("below", run(*arguments).stderr)

        done = run("del", "it's")
        self.assertEqual((done.returncode, done.stdout), (0, "no such key\n"))
        self.assertEqual(self.run_ok(*shlex.split(done.stderr.split("`")[1])[1:]), "deleted 2 keys\n")
        self.assertEqual(self.run_ok("get", "it's2/a"), "x\n")

    def test_a_hint_tells_nothing_about_keys_that_the_user_may_not_read(self):
        self.begin(1, **{"bcrypt-cost": 4})
        self.run_ok("put", "app/secret", "x")
        self.add_user_and_enable_authentication("app", "other")
        for command in "get", "del":
            above_keys, above_none = (e2e.coracle(command, key, environment=self.environment) for key in ("app", "other"))
            self.assertEqual(above_keys.returncode, 3 if command == "get" else 0)
            self.assertEqual((above_keys.stdout, above_keys.stderr), (above_none.stdout, above_none.stderr))

    def test_a_mistake_deletes_nothing(self):
        self.begin(1)
        for key in "x1", "x2", "x3":
            self.run_ok("put", key, "x")
        self.run_failing(2, 'to delete the range from "x1" up to "x3", use --range=x3', "del", "x1", "x3")
        self.run_failing(2, "is a shell variable unset?", "del", "", "--prefix")
        self.run_failing(2, "is a shell variable unset?", "del", "", "--from-key")
        self.run_failing(2, "is a shell variable unset?", "del", "x1", "--range=")
        self.run_failing(2, "KEY is missing", "del")
        self.run_failing(2, "can't be combined with KEY", "del", "x1", "--all")
        self.assertEqual(self.run_ok("del", "x1", "--range=x3"), "deleted 2 keys\n")
        self.assertRegex(self.run_ok("del", "--all"), r"^deleted \d keys\n$")
        self.assertEqual(self.run_ok("get", "", "--prefix"), "")

    def test_status_shows_versions(self):
        self.begin(3)
        version = self.run_ok("version").split()[1]

        def versions():
            """A member that doesn't respond within a second has none."""
            heading, *rows = self.run_ok("status").split("\n\n")[1].splitlines()
            return sorted(row[heading.index("VERSION") :].split()[0] for row in rows)

        e2e.wait_until(lambda: versions() == [version] * 3, "all versions")
        self.nodes.followers()[0].kill()
        e2e.wait_until(lambda: versions() == ["-", version, version], "the versions of the running members")
        self.assertEqual(json.loads(self.run_ok("status", "--json"))["version"], version)

    def test_transactions(self):
        self.begin(1)
        text = 'version("owner") = "0"\n\nput owner me\nget owner\n\nget owner\n'
        self.assertEqual(self.run_ok("txn", stdin=text), "SUCCESS\n\nok\n\nowner\nme\n")
        file = self.directory() / "txn"
        file.write_text(text)
        self.assertEqual(self.run_ok("txn", file), "FAILURE\n\nowner\nme\n")
        counts = "\nget owner --count-only\nget x --count-only\nget x\n"
        self.assertEqual(self.run_ok("txn", stdin=counts), "SUCCESS\n\n1\n\n0\n\n")
        response = self.run_ok("txn", "--json", stdin='{"success": [{"request_delete_range": {"key": "b3duZXI="}}]}')
        self.assertEqual(json.loads(response)["responses"][0]["response_delete_range"]["deleted"], "1")
        self.run_failing(2, "line 2", "txn", stdin="\nputt a b\n")
        self.run_failing(1, "duplicate key", "txn", stdin="\nput a b\nput a c\n")

    def test_leases_and_maintenance(self):
        self.begin(1)
        lease = self.run_ok("lease", "grant", 60).strip()
        self.run_ok("put", "session", "x", f"--lease={lease}")
        self.assertEqual(self.run_ok("lease", "list"), f"{lease}\n")
        self.assertRegex(self.run_ok("lease", "ttl", lease, "--keys"), r"^\d+ of 60 s\nsession\n$")
        self.assertEqual(self.run_ok("lease", "keepalive", lease, "--once"), "renewed: 60 s\n")
        self.assertEqual(self.run_ok("lease", "revoke", lease), "revoked\n")
        self.run_failing(3, "key not found", "get", "session")
        self.run_failing(3, "lease not found", "lease", "keepalive", lease)
        two_mistakes = e2e.coracle("lease", "grant", "x", "--id=zz")
        self.assertEqual(two_mistakes.stderr, 'coracle: invalid TTL "x"; use a number of seconds from 1 to 9000000000, or a duration such as 5m\n')
        self.run_failing(3, "lease not found", "put", "session", "x", f"--lease={lease}")
        revision = json.loads(self.run_ok("put", "a", "b", "--json"))["revision"]
        self.assertEqual(self.run_ok("compact", revision), f"compacted at {revision}\n")
        self.run_failing(1, "compacted", "get", "a", f"--rev={revision - 1}")
        self.run_ok("put", "a", "c")
        self.assertEqual(self.run_ok("compact", revision + 1, "--physical"), f"compacted at {revision + 1}\n")
        self.assertEqual(self.run_ok("alarm", "list"), "")

    def test_an_exceeded_quota(self):
        """Tests what happens at an exceeded quota, and the remedy in docs/guides/troubleshooting.md."""
        self.begin(1, **{"quota-bytes": "1MiB"})
        (node,) = self.nodes.nodes
        responses = (node.request("PUT", f"/v1/data/old/{i}", b"x" * 100000) for i in range(20))
        rejected = next(response for response in responses if response.status != 200)
        self.assertEqual((rejected.status, rejected.json()["error"]["code"]), (507, "quota_exceeded"))
        remedy = "delete keys, or raise the storage quota on all nodes; then run `coracle alarm disarm`"
        self.assertIn(remedy, rejected.json()["error"]["message"])
        self.assertEqual(node.request("GET", "/health").json()["reason"], "ALARM NOSPACE")
        self.assertEqual(node.metrics()["coracle_disk_full"], 0)
        self.assertIn("over quota", self.run_ok("status").splitlines()[0])
        self.run_failing(1, "quota", "put", "a", "b")

        self.run_ok("del", "old/", "--prefix")
        self.assertIn("NOSPACE", self.run_ok("alarm", "disarm"))
        self.assertEqual(self.run_ok("put", "a", "b"), "ok\n")
        self.assertIn(": ok", self.run_ok("status").splitlines()[0])

    def test_any_node_reports_replication_lag(self):
        self.begin(3)
        for node in self.nodes.nodes:

            def all_are_known():
                _, *rows = self.run_ok("status", f"--endpoints={node.endpoint()}").split("\n\n")[1].splitlines()
                return [row.split()[-1].isdigit() for row in rows] == 3 * [True]

            e2e.wait_until(all_are_known, "the leader responds in time")

    def test_leadership_transfer(self):
        self.begin(3, **{"election-timeout": 10000})  # also the deadline of a transfer
        for _ in range(3):
            transferee = self.nodes.followers()[0]
            self.assertEqual(self.run_ok("move-leader", transferee.name), f"{transferee.name} is the leader\n")
            self.assertEqual(transferee.cluster()["leader"], transferee.name)
        identity = next(member["member_id"] for member in transferee.cluster()["members"] if not member["is_leader"])
        self.assertEqual(self.run_ok("move-leader", identity), f"{identity} is the leader\n")
        self.run_failing(3, "the members are node-1, node-2, node-3", "move-leader", "node-4")
        follower = self.nodes.followers()[0]
        self.environment = {"CORACLE_ENDPOINTS": follower.endpoint()}
        self.run_failing(4, "only the leader", "move-leader", follower.name, "--timeout=2000")

    def test_decimal_lease_ids_from_json_are_accepted(self):
        self.begin(1)
        for _ in range(5):
            lease = json.loads(self.run_ok("lease", "grant", "60", "--json"))["ID"]
            self.run_ok("put", "a", "b", "--lease", lease)
            self.assertEqual(self.run_ok("lease", "ttl", lease, "--keys").splitlines()[1:], ["a"])
            self.assertEqual(self.run_ok("lease", "list"), f"{int(lease):016x}\n")
            self.run_ok("lease", "revoke", lease)
        lease = self.nodes.nodes[0].request("PUT", "/v1/data/a?ttl=60", b"b").json()["lease"]
        self.assertEqual(self.run_ok("lease", "ttl", lease, "--keys").splitlines()[1:], ["a"])

    def test_hashkv_succeeds_only_if_it_has_compared_all_nodes(self):
        def node_with(value):
            """Separate clusters at the same revision stand in for members."""
            endpoint = self.cluster(1).start().endpoints()
            done = e2e.coracle("put", "key", value, f"--endpoints={endpoint}", f"--timeout={e2e.WAIT_S * 1000}")
            self.assertEqual(done.returncode, 0, done)
            return endpoint

        def check(exit_code, message, *endpoints):
            done = e2e.coracle("hashkv", f"--endpoints={','.join(endpoints)}")
            self.assertEqual(done.returncode, exit_code, done)
            self.assertRegex(done.stderr, message)

        first, equal, diverged = node_with("a"), node_with("a"), node_with("b")
        check(0, "^$", first, equal)
        check(1, "not compared; list at least two", first)

        self.assertEqual(e2e.coracle("compact", "2", f"--endpoints={first}").returncode, 0)
        check(1, "not compared, because their compaction revisions differ", first, equal)
        check(1, f"the hashes of {equal} and {diverged} differ", first, equal, diverged)

    def test_a_saved_snapshot_becomes_a_cluster(self):
        self.begin(3)
        # Deleted and overwritten values must not count. The lowest possible keys must.
        for key in ("AA==", "AAA="):
            self.assertEqual(self.nodes.nodes[0].request("POST", "/v1/data", {"k_base64": key, "v": "zeros"}).status, 200)
        for key, value in (("gone", "x"), ("kept", "no"), ("kept", "yes")):
            self.run_ok("put", key, value)
        self.run_ok("del", "gone")
        keys = int(self.run_ok("get", "", "--prefix", "--count-only"))
        self.assertEqual(len({line.split()[1] for line in self.run_ok("hashkv").splitlines()}), 1)
        work_dir = self.directory()
        saved = json.loads(self.run_ok("backup", work_dir / "a.snap", "--json"))
        self.assertEqual(saved["keys"], keys)
        self.assertEqual(json.loads(self.run_ok("backup", work_dir / "a.snap", "--check", "--json")), saved)
        printed = re.search(r"its last write was at (\S+)", self.run_ok("backup", work_dir / "a.snap", "--check"))[1]
        self.assertEqual(datetime.datetime.fromisoformat(printed), datetime.datetime.fromisoformat(saved["last_write"]))
        for _ in range(3):
            last = json.loads(self.run_ok("put", "kept", "after the snapshot", "--json"))["revision"]

        alone = self.cluster(1, self.SETTINGS)
        node = alone.nodes[0]
        flags = [f"--id={node.name}", f"--data-dir={node.data_dir}", *node.flags]
        self.assertIn(f"{keys} keys", self.run_ok("restore", work_dir / "a.snap", *flags))
        alone.start()
        alone.wait_until_writable()
        self.environment = {"CORACLE_ENDPOINTS": alone.endpoints()}
        self.assertEqual(self.run_ok("get", "kept"), "yes\n")
        self.assertEqual(int(self.run_ok("get", "", "--prefix", "--count-only")), keys)
        # Watchers may have received changes that the file doesn't contain. Such watches must not continue as if nothing had
        # happened, and no revision may be used twice.
        self.run_failing(1, "the history before", "watch", "kept", f"--rev={last + 1}")
        self.assertGreater(json.loads(self.run_ok("put", "kept", "new", "--json"))["revision"], last)

        # Its snapshots must be valid: its own one, and one of a cluster that was restored twice.
        again = json.loads(self.run_ok("backup", work_dir / "b.snap", "--json"))
        self.assertEqual((again["keys"], again["revision"]), (keys, node.cluster()["revision"]))
        self.assertEqual(node.stop(), 0)
        node.start()
        alone.wait_until_writable()
        self.assertEqual(self.run_ok("get", "kept"), "new\n")
        self.assertEqual(node.stop(), 0)
        node.wipe()
        restored = self.run_ok("restore", work_dir / "b.snap", *flags)
        node.wipe()
        # Another cluster token gives another cluster, which doesn't accept nodes of the first attempt.
        self.assertNotEqual(self.run_ok("restore", work_dir / "b.snap", "--initial-cluster-token=2", *flags), restored)
        node.start()
        alone.wait_until_writable()
        self.assertEqual(self.run_ok("get", "kept"), "new\n")

    def test_backups_of_files(self):
        """The files of a stopped node have everything, in both formats."""
        self.begin(1)
        node, work_dir = self.nodes.nodes[0], self.directory()
        data = f"--data-dir={node.data_dir}"
        node.request("POST", "/v1/snapshot")
        self.run_ok("put", "late", "v")
        saved = self.run_ok("backup", work_dir / "saved", "--format=etcd")
        self.assertEqual(node.stop(), 0)
        self.run_ok("backup", work_dir / "saved", data)
        for _ in range(2):
            found = json.loads(self.run_ok("backup", work_dir / "saved", "--check", "--json"))
            self.assertIn(f"keys {found['keys']}   revision {found['revision']} ", saved)
            self.run_ok("backup", work_dir / "saved", data, "--format=etcd")

    def test_backups_to_stdout(self):
        self.begin(1)
        work_dir = self.directory()
        node = self.nodes.nodes[0]
        for command in (("backup", "-"), ("backup", "-", f"--data-dir={node.data_dir}", "--json")):
            with open(work_dir / "piped.snap", "wb") as file:
                environment = {**e2e.clean_environment(), **self.environment}
                subprocess.run([e2e.BINARY, *command], env=environment, stdout=file, cwd=work_dir, timeout=e2e.WAIT_S, check=True)
            self.assertIn("good", self.run_ok("backup", work_dir / "piped.snap", "--check"))
            self.assertEqual([path.name for path in work_dir.iterdir()], ["piped.snap"])
            node.stop()

    def test_every_command_times_out(self):
        self.begin(3)
        lease = self.run_ok("lease", "grant", 600).strip()
        work_dir = self.directory() / "a.snap"

        def assert_all_fail(*flags):
            self.run_failing(4, "nothing was saved", "backup", work_dir, "--timeout=500", *flags)
            self.run_failing(4, "", "lease", "keepalive", lease, "--once", "--timeout=500", *flags)
            self.run_failing(4, "", "lease", "keepalive", lease, "--timeout=500", *flags)
            self.run_failing(4, "", "watch", "k", "--timeout=500", *flags)
            self.run_failing(4, "", "elect", "e", "--listen", "--timeout=500", *flags)
            self.run_failing(4, "can't grant a lease", "lock", "l", "--wait=1", "--timeout=3600000", *flags, "true")
            self.assertFalse(work_dir.exists())

        one, *others = self.nodes.nodes
        for node in others:
            node.kill()
        assert_all_fail()  # no quorum
        one.pause()
        assert_all_fail(f"--endpoints={one.endpoint()}")
        assert_all_fail(f"--endpoints={others[0].endpoint()}")  # nothing is listening

    def test_a_command_closes_its_connection_without_a_reset(self):
        """`kubectl port-forward` would log a reset as an error."""
        self.begin(1)
        node = self.nodes.nodes[0]
        proxy = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        proxy.settimeout(e2e.WAIT_S)
        command = self.launch("put", "k", "v", f"--endpoints=127.0.0.1:{proxy.getsockname()[1]}", f"--timeout={e2e.WAIT_S * 1000}")
        with proxy.accept()[0] as client, socket.create_connection((node.api_host, node.api_port)) as server:
            while data := (source := select.select([client, server], [], [], e2e.WAIT_S)[0][0]).recv(65536):  # a reset raises an exception
                (server if source is client else client).sendall(data)
        self.assertIs(source, client)
        self.assertEqual(command.wait(e2e.WAIT_S), 0)

    def test_a_node_restarts_under_load(self):
        self.begin(1)
        (node,) = self.nodes.nodes
        load = self.launch("bench", "--grpc", "--json", "--duration=3600", "--connections=2", "--outstanding=8")
        puts = 'grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
        e2e.wait_until(lambda: node.metrics().get(puts, 0) > 100, "the load has begun")
        node.stop()
        node.start()
        e2e.wait_until_writable(node)
        # Whether requests break is a matter of timing: a stopping node may respond to all that are in flight.
        e2e.wait_until(lambda: node.metrics().get(puts, 0) > 100, "the load has reconnected")
        self.assertEqual(self.end(load), 1)  # the exit code of an interrupted run
        self.assertGreater(json.loads(load.output().splitlines()[0])["count"], 100)

    def test_load(self):
        self.begin(1)
        before = self.run_ok("get", "", "--prefix", "--keys-only").splitlines()
        load = ("bench", "--grpc", "--quiet", "--json", "--keys=200", "--count=200", "--connections=2", "--outstanding=8")
        for operation in ("mixed", "txn", "lease"):
            measured, *verified = map(json.loads, self.run_ok(*load, f"--op={operation}", "--verify").splitlines())
            self.assertEqual((measured["operation"], measured["failed"], measured["broken"]), (operation, 0, 0))
            self.assertGreaterEqual(measured["count"], 200)
            self.assertEqual([(run["count"], run["bad"]) for run in verified], [(200, 0)])
        # There are 200 puts, and two watchers see each. The last put is due after 199 ms. Before that, each watcher sees the
        # first value of its key.
        watch = ("--op=watch", "--watchers=400", "--rate=1000", "--fill", "--verify")
        filled, watched, verified = map(json.loads, self.run_ok(*load, *watch).splitlines())
        self.assertEqual((filled["count"], watched["count"], verified["count"], verified["bad"]), (200, 400, 200, 0))
        self.assertGreaterEqual(watched["seconds"], 0.199)
        self.assertGreater(watched["watchers"]["past_seconds"], 0)
        # The value is larger than what a connection sends at a time.
        self.run_ok("bench", "--grpc", "--quiet", "--op=put", "--connections=1", "--keys=1", "--count=5", "--value-size=1200000")
        # The runs must have deleted their own keys.
        self.assertEqual(self.run_ok("get", "", "--prefix", "--keys-only").splitlines(), before)
        self.assertEqual(self.run_ok("lease", "list"), "")
        # There is more than one page of keys.
        self.run_ok("bench", "--grpc", "--quiet", "--keep", "--op=fill", "--keys=4100", "--outstanding=64", "--connections=1")
        keys = self.run_ok("get", "", "--prefix", "--keys-only").splitlines()
        self.assertEqual((len(keys), keys), (4101, sorted(set(keys))))  # one key comes from wait_until_writable
        self.assertEqual(self.run_ok("get", "", "--prefix", "--keys-only", "--limit=2001").splitlines(), keys[:2001])


class ConditionTest(ConditionCases, CommandLine):
    def setUp(self):
        self.begin(1, **{"bcrypt-cost": 4})

    def test_what_has_no_clear_meaning_is_rejected(self):
        for flags in ("--prefix", "--from-key", "--range=z"):
            self.run_failing(2, "applies to one key", "del", "a", flags, "--if-revision=2")
        self.run_failing(2, "applies to one key", "del", "--all", "--if-revision=2")
        self.run_failing(2, "no value or lease to keep", "put", "a", "b", "--ignore-lease", "--if-revision=0")
        for revision in "-1", "null", str(2**63):
            self.run_failing(2, "invalid revision", "put", "a", "b", f"--if-revision={revision}")

    def test_a_lost_response_is_not_reported_as_a_failed_condition(self):
        (node,) = self.nodes.nodes

        def hang_up_after_the_write(client, server, data):
            server.sendall(data)
            e2e.wait_until(lambda: node.request("GET", "/v1/data/owner").status == 200, "the key is there")
            client.shutdown(socket.SHUT_RDWR)
            return False

        endpoints = f"--endpoints={e2e.Interceptor(node, 'KV/Txn', hang_up_after_the_write).endpoint},{node.endpoint()}"
        self.run_failing(4, "unknown", "put", "owner", "alice", "--if-revision=0", "--ttl=1h", endpoints)
        self.assertEqual(self.run_ok("get", "owner"), "alice\n")

    def test_a_denial_names_the_permissions(self):
        self.add_user_and_enable_authentication("mine")
        self.run_ok("put", "mine", "a", "--if-revision=0")
        self.run_failing(1, "read and write the key", "put", "theirs", "a", "--if-revision=0")


class EtcdctlTest(CommandLine):
    """Tests the binary under the name `etcdctl`. test/compat/etcd/test_etcdctl.py compares all of its commands with the real one."""

    def setUp(self):
        super().setUp()
        self.begin(3)
        self.tool = self.directory() / "etcdctl"
        self.tool.symlink_to(pathlib.Path(e2e.BINARY).resolve())

    def ctl(self, *words, stdin="", **variables):
        environment = {**e2e.clean_environment(), "ETCDCTL_ENDPOINTS": self.nodes.endpoints(), **variables}
        done = subprocess.run([self.tool, *words], env=environment, input=stdin, capture_output=True, text=True, timeout=e2e.WAIT_S)
        return done.stdout, done.returncode

    def test_existing_scripts_work(self):
        self.assertEqual(self.ctl("put", "a", "1"), ("OK\n", 0))
        self.assertEqual(self.ctl("put", "ab", stdin="two"), ("OK\n", 0))
        self.assertEqual(self.ctl("get", "--prefix", "a", "--rev=0", "--limit=1", "--hex"), ("\\x61\n\\x31\n", 0))
        self.assertEqual(self.ctl("get", "nothing"), ("", 0))
        self.assertEqual(self.ctl("get", "a", CORACLE_ENDPOINTS="127.0.0.1:1"), ("a\n1\n", 0))
        self.assertEqual(json.loads(self.ctl("get", "a", ETCDCTL_WRITE_OUT="json")[0])["count"], 1)
        self.assertEqual(self.ctl("txn", stdin='mod("a") > "0"\n\nget a\n\n\n'), ("SUCCESS\n\na\n1\n", 0))
        listed, code = self.ctl("member", "list")
        self.assertEqual((len(listed.splitlines()), code), (3, 0))
        for words in ("endpoint health --cluster", "endpoint --cluster health"):
            healthy, code = self.ctl(*words.split())
            self.assertEqual((healthy.count("is healthy: successfully committed proposal"), code), (3, 0))
        table, code = self.ctl("endpoint", "status", "-w", "table")
        widths = {len(line) for line in table.splitlines()}
        self.assertEqual((len(table.splitlines()), len(widths), code), (7, 1, 0))

    def test_failures_have_the_codes_of_etcdctl(self):
        for words, code in (("get", 128), ("get a --nosuch", 1), ("get a -w nosuch", 4), ("get a -w table", 4), ("nosuch", 1), ("txn", 3)):
            self.assertEqual(self.ctl(*words.split()), ("", code), words)
        for words in (
            "get a --nosuch",
            "get a --endpoints=a:b",
            "get a --cacert=nosuch",
            "get a --user=:a",
            "lock a --endpoints=127.0.0.1:1 --command-timeout=100ms",
        ):
            self.assertRegex(e2e.coracle("etcdctl", *words.split()).stderr, "^Error: [^\n]+\n$")
        nobody = self.ctl("endpoint", "health", "--endpoints=127.0.0.1:1", "--command-timeout=200ms", "-w", "json")
        self.assertIn('"health":false', nobody[0])
        self.assertEqual(nobody[1], 1)

    def test_help_has_no_empty_parts(self):
        for words, usage, has_flags in (
            ("lease list", "lease list [flags]", False),
            ("lease grant", "lease grant SECONDS [flags]", False),
            ("member list", "member list [flags]", True),
        ):
            text, code = self.ctl(*words.split(), "--help")
            self.assertEqual((text.splitlines()[0], code), (f"Usage: etcdctl {usage}", 0))
            self.assertEqual("\nFlags:\n" in text, has_flags, text)

    def test_a_mirror_follows(self):
        destination = self.cluster(1).start()
        destination.wait_until_writable()
        self.ctl("put", "from/a", "1")
        with self.nodes.wait_for_leader().client() as client:  # more than fits into a request
            for number in range(120):
                self.assertEqual(client.put(f"from/large/{number}", "x" * 20000).status, 200)
        command = [self.tool, "make-mirror", "--prefix=from/", "--dest-prefix=to/", destination.nodes[0].endpoint()]
        with subprocess.Popen(command, env={**e2e.clean_environment(), "ETCDCTL_ENDPOINTS": self.nodes.endpoints()}) as mirror:
            there = {"ETCDCTL_ENDPOINTS": destination.nodes[0].endpoint()}
            e2e.wait_until(lambda: self.ctl("get", "to/a", **there) == ("to/a\n1\n", 0), "the first copy")
            self.ctl("put", "from/b", "2")
            self.ctl("del", "from/a")
            e2e.wait_until(lambda: self.ctl("get", "--prefix", "--keys-only", "to/large/", **there)[0].count("to/large/") == 120, "the large ones")
            self.ctl("del", "--prefix", "from/large/")
            e2e.wait_until(lambda: self.ctl("get", "--prefix", "to/", **there) == ("to/b\n2\n", 0), "the changes")
            mirror.terminate()


class CoordinationTest(CommandLine):
    def test_a_watch_prints_json_or_runs_a_command(self):
        self.begin(1)
        self.run_ok("put", "job", "begin")
        self.run_ok("del", "job")
        watch = self.launch("watch", "job", "--rev=1", "--json")
        command = self.launch("watch", "job", "--rev=1", "--", "sh", "-c", 'echo "$CORACLE_WATCH_TYPE $CORACLE_WATCH_KEY $CORACLE_WATCH_VALUE"')
        e2e.wait_until(lambda: "DELETE" in watch.output() and "DELETE" in command.output(), "the last event")
        events = [json.loads(line) for line in watch.output().splitlines()]
        self.assertEqual([(event["type"], event["k"], event.get("v")) for event in events], [("PUT", "job", "begin"), ("DELETE", "job", None)])
        self.assertEqual(command.output(), "PUT job begin\nDELETE job \n")
        self.assertEqual((self.end(watch), self.end(command)), (0, 0))

    def test_a_lock_has_one_holder(self):
        self.begin(3)
        log = self.directory() / "log"
        script = f"echo in $CORACLE_LOCK_REVISION >> {log}; sleep 0.05; echo out >> {log}; exit 3"
        processes = [self.launch("lock", "l", "sh", "-c", script) for _ in range(4)]
        self.assertEqual([process.wait(e2e.WAIT_S) for process in processes], [3] * 4)
        lines = log.read_text().split()
        revisions = [int(word) for word in lines[1::3]]
        self.assertEqual((lines[0::3], lines[2::3]), (["in"] * 4, ["out"] * 4))
        self.assertEqual(revisions, sorted(set(revisions)))

        # Another lock whose name begins with this lock's name is independent.
        below = self.launch("lock", "l/below")
        e2e.wait_until(below.output, "it holds the lock")
        self.run_ok("lock", "l", "--wait=10", "true")

        def contends():
            """The second may pass before the lease is granted, and the lock isn't requested then."""
            done = e2e.coracle("lock", "l/below", "--wait=1", "true", environment=self.environment)
            return "can't grant a lease" not in done.stderr and done

        rejected = e2e.wait_until(contends, "the lock is requested")
        self.assertEqual(rejected.returncode, 1, rejected)
        self.assertRegex(rejected.stderr, rf'another client holds it .*value "process \d+ on {os.uname().nodename}"')
        self.assertEqual(self.end(below), 0)

        # A signal terminates the command and releases the lock. The next waiter must get it at once.
        holder = self.launch("lock", "l", "--ttl=600")
        e2e.wait_until(holder.output, "it holds the lock")
        waiting = self.launch("lock", "l", "--ttl=600", "--", "sh", "-c", "echo mine; exec sleep 600")
        self.assertEqual(self.end(holder, signal.SIGTERM), 0)
        e2e.wait_until(waiting.output, "the next one holds it")
        self.assertEqual(self.end(waiting, signal.SIGTERM), 128 + signal.SIGTERM)
        self.assertEqual(self.run_ok("get", "l", "--prefix"), "")

    def hold(self):
        """Runs a command under a lock, which starts a child. Returns the lock holder, and the PIDs of the child and the command."""
        script = "sleep 600 & echo $! $$; wait"
        holder = self.launch("lock", "l", "--ttl=3", "--", "sh", "-c", script)
        return holder, [int(word) for word in e2e.wait_until(holder.output, "it holds the lock").split()]

    def have_exited(self, programs):
        return all(map(self.has_exited, programs))

    def test_a_lost_lock_terminates_the_process_group(self):
        self.begin(3)
        for lose in (lambda: self.run_ok("del", "l", "--prefix"), lambda: [node.pause() for node in self.nodes.nodes]):
            holder, programs = self.hold()
            lose()
            self.assertEqual(holder.wait(e2e.WAIT_S), 128 + signal.SIGTERM)
            self.assertTrue(self.have_exited(programs))

    def test_no_child_outlives_the_lock_holder(self):
        self.begin(1)
        for number in (signal.SIGKILL, signal.SIGSTOP):
            holder, programs = self.hold()
            holder.send_signal(number)
            self.run_ok("lock", "l", "true")
            self.assertTrue(self.have_exited(programs))

    def is_pending(self, process, number):
        pending = re.search(r"^ShdPnd:\s*(\w+)$", pathlib.Path(f"/proc/{process}/status").read_text(), re.MULTILINE)
        return int(pending[1], 16) & 1 << (number - 1) != 0

    def test_signals_and_a_terminal(self):
        self.begin(1)
        script = "trap 'echo told' INT; echo begun; while :; do sleep 0.1; done"
        arguments = [e2e.BINARY, "lock", "l", "sh", "-c", script]
        holder, terminal = pty.fork()
        if holder == 0:
            signal.signal(signal.SIGHUP, signal.SIG_DFL)
            os.execve(e2e.BINARY, arguments, {**e2e.clean_environment(), **self.environment})
        output = b""

        def read_until(text):
            nonlocal output
            while text not in output:
                self.assertTrue(select.select([terminal], [], [], e2e.WAIT_S)[0], output)
                output += os.read(terminal, 4096)

        try:
            read_until(b"begun")
            os.write(terminal, b"\x03")
            read_until(b"told")  # exactly once: the terminal sends the signal
            e2e.wait_until(lambda: not self.is_pending(holder, signal.SIGINT), "the first signal is delivered, so that the second isn't merged with it")
            os.kill(holder, signal.SIGINT)
            read_until(b"told\r\ntold")
            os.kill(holder, signal.SIGHUP)
            self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(holder, 0)[1]), 128 + signal.SIGHUP)
            self.assertEqual(output.count(b"told"), 2)
            self.assertEqual(self.run_ok("get", "l", "--prefix"), "")
        finally:
            os.close(terminal)

    def test_signals_that_arrive_together_are_all_forwarded(self):
        self.begin(1)
        script = "trap a=1 INT; trap b=1 TERM; echo begun; until [ x$a$b = x11 ]; do sleep 0.1; done; exit 0"
        holder = self.launch("lock", "l", "sh", "-c", script)
        e2e.wait_until(lambda: "begun" in holder.output(), "the child runs")
        holder.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, holder.pid, os.WSTOPPED | os.WNOWAIT)
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGCONT:
            holder.send_signal(number)
        self.assertEqual(holder.wait(e2e.WAIT_S), 0)

    def test_elections(self):
        self.begin(1)
        listener = self.launch("elect", "e", "--listen")
        one = self.launch("elect", "e", "one")
        e2e.wait_until(lambda: one.output() and "one" in listener.output(), "one leads, and the listener knows")
        two = self.launch("elect", "e", "two", "sh", "-c", "echo leading")
        self.assertEqual(self.end(one), 0)
        self.assertEqual(two.wait(e2e.WAIT_S), 0)
        self.assertEqual(two.output(), "leading\n")
        self.assertEqual(self.end(listener), 0)


if __name__ == "__main__":
    e2e.main()
