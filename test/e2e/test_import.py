#!/usr/bin/env python3
"""Tests `coracle import`. test/compat/etcd/test_import.py runs the shared cases with an etcd."""

# suite: ci
# needs: strace

import itertools
import json
import os
import select
import shlex
import signal
import socket
import subprocess

from support import cluster as e2e
from support import import_cases
from support.import_cases import OneNode, encode, export_of


class SharedCases(OneNode, import_cases.ImportCases):
    pass


class Sources(OneNode):
    def test_a_dump_of_consul(self):
        entries = [{"key": "app/", "flags": 0, "value": ""}, {"key": "app/a", "flags": 2**64 - 1, "value": encode(b"\0\xff")}]
        output = self.run_import(self.file(json.dumps(entries, indent="\t")), "app", "--yes")
        self.assertIn("Keys with Consul's flags: 1. Only their values are copied.", output)
        self.assertIn("Consul's folders: 1.", output)
        self.assertEqual(self.keys(), {b"app/a": b"\0\xff"})

    def test_consuls_locks_are_not_copied(self):
        flags = {"app/job/.lock": 0x2DDCCBC058A50C18, "app/pool/.lock": 0xE0F69A2BAA414DE0, "app/pool/5f": 0xE0F69A2BAA414DE0, "app/.lock": 0}
        dump = json.dumps([{"key": key, "flags": number, "value": ""} for key, number in flags.items()])
        self.assertIn("Consul's locks: 3. They aren't copied.", self.run_import("-", "app/", "--yes", stdin=dump))
        self.assertEqual(self.keys(), {b"app/.lock": b""})

    def test_plain_text_isnt_taken_for_base64(self):
        for text in ("20", "yes", "db-primary", "group_1", "a-b_", "MQ", "MR==", "MQ==\n", "MTIz\nMTIz", "===="):
            consul, etcd = [{"key": "app/a", "value": text}], {"kvs": [{"key": encode("app/a"), "value": text}], "count": 1}
            for dump in (consul, etcd, {"prefix": "app/", "keys": [{"k": "app/a", "v_base64": text}], "count": 1}):
                self.assert_rejected(2, "isn't base64", "-", "app/", stdin=json.dumps(dump))
        path = self.tree({"consul.json": json.dumps(consul)}) / "consul.json"
        self.assertNotIn("--expand", self.assert_rejected(2, "isn't base64", path, "app/"))

    def test_a_dump_that_was_saved_on_windows(self):
        text = '{"prefix":"app/","keys":[\n{"k":"app/ü","v":"a\\r\\n\\u0000"}\n],"count":1}\n'.replace("\n", "\r\n")
        self.assert_rejected(2, "UTF-16", self.file(text.encode("utf-16")), "app/")
        self.run_import(self.file(text.encode("utf-8-sig")), "app/", "--yes")
        self.assertEqual(self.keys(), {"app/ü".encode(): b"a\r\n\0"})

    def test_no_part_of_a_dump_is_taken_for_all_of_it(self):
        self.put("app/a", "hunter2")
        self.put("app/b", "2")
        etcd = e2e.coracle("get", "app/", "--prefix", "-w", "json", self.endpoint_flag()).stdout.strip()
        consul = json.dumps([{"key": key, "flags": 0, "value": "MQ=="} for key in ("app/a", "app/b")])
        for dump in (etcd, consul, export_of({"app/a": "1", "app/b": "2"})):
            for size in sorted({0, 1, *(at + 1 for at, character in enumerate(dump[:-1]) if character in "}],")}):
                self.assert_rejected(2, "stdin: ", "-", "app/", "--delete", stdin=dump[:size])
        lines = e2e.coracle("get", "app/", "--prefix", "--json", self.endpoint_flag()).stdout
        for text in (lines, lines.splitlines()[0]):
            self.assert_rejected(2, "the lines of `get --json`", "-", "app/", stdin=text)

    def test_a_wrong_dump_is_named_without_its_values(self):
        def export(*entries, **members):
            return json.dumps({"prefix": "app/", "keys": entries, "count": len(entries)} | members)

        good = {"k": "app/a", "v": "hunter2"}
        for dump, message in (
            (export(good, count=2), 'it lists 1 keys, but its "count" is 2'),
            (export(good, more=True), 'unknown member "more"'),
            (export(good, good), 'the key "app/a" occurs twice'),
            (export(good, {"k": "app/b", "value": "hunter2"}), 'unknown member "value" (entry 2)'),
            (export({"k": "app/b"}), '"v" is missing'),
            (export({"k": "app/b", "v": 5432}), '"v" isn\'t a string'),
            (export(good | {"v_base64": ""}), 'both "v" and "v_base64"'),
            (export({"k": "app2/b", "v": ""}), '"app2/b" doesn\'t begin with "app/"'),
            (export(good) * 2, "more text follows"),
            ('[{"key": "app/a", "value": "hunter2!"}]', '"value" isn\'t base64'),
            ('{"db": {"password": "hunter2"}}', "coracle put KEY --file"),
            ("hunter2 = 1", "line 1"),
            ("7", "isn't from"),
        ):
            self.assertNotIn("hunter2", self.assert_rejected(2, message, "-", "app/", stdin=dump))

    def test_delete_needs_a_source_for_all_of_the_prefix(self):
        self.put("app/a", "1")
        for source in (self.tree({}), self.tree({".git/config": "x"}), self.file("[]"), self.file('{"header":{}}')):
            self.assert_rejected(2, "it has no keys", source, "app/", "--delete", "--all-files")
            self.assertIn("Keys that the source lacks: 1.", self.run_import(source, "app/", "--all-files"))
        self.assert_rejected(2, 'an export of only "app/db/"', self.file(export_of({"app/db/a": "1"}, "app/db/")), "app/", "--delete")

    def test_arguments(self):
        root, dump = self.tree({"a": "1"}), self.file(export_of({"app/a": "1"}))
        self.assert_rejected(2, "must end in /", root, "app")
        self.assert_rejected(2, "must end in /", dump, "app", "--delete")
        self.assert_rejected(2, "must end in /, or neither", dump, "new/", "--from=app")
        self.assert_rejected(2, "--from is for", root, "new/", "--from=app/")
        self.assert_rejected(2, "empty", dump, "")
        self.assert_rejected(2, "empty", dump, "new/", "--from=")
        self.assert_rejected(2, "No such file", root / "missing", "app/")

    def test_links_are_followed_only_within_the_directory(self):
        root = self.tree({"config/common/a": "1", "config/.git/config": "token", "config/module/.git": "gitdir", "config2/a": "secret"})
        source = root / "config"
        (source / "alias").symlink_to("common/a")
        (source / "site").symlink_to(source / "common")
        (root / "current").symlink_to("config")
        self.run_import(root / "current", "app/", "--yes", "--all-files")
        self.assertEqual(self.keys(), {b"app/alias": b"1", b"app/common/a": b"1", b"app/site/a": b"1"})

        link = source / "common/link"
        for target, message in (
            ("../../config2/a", "out of the directory"),
            ("../..", "out of the directory"),
            ("../.git/config", "into .git"),
            ("../.git", "into .git"),
            ("..", "a directory that contains it"),
            ("link", "symbolic links"),
            ("missing", "target is missing"),
        ):
            link.symlink_to(target)
            self.assertIn('/link": ', self.assert_rejected(2, message, source, "new/", "--all-files"))
            link.unlink()

    def test_what_an_export_has_left_is_not_taken_for_keys(self):
        self.assert_rejected(2, "interrupted", self.tree({"a": "1", ".coracle-incomplete-1/b": "2"}), "app/")
        self.assert_rejected(2, "its link current", self.tree({"version-1/a": "1", ".coracle-export/prefix": "app/"}), "app/")

    def test_a_directory_that_is_moved_away_meanwhile_is_not_taken_for_complete(self):
        """That is how `export --watch` begins to remove a version. strace pauses the import at its first listing."""
        root, trace, before = self.tree({"d/a": "1"}), self.directory() / "trace", self.revision()
        strace = ["strace", "--follow-forks", f"-o{trace}", "--trace=getdents64", "--inject=getdents64:signal=STOP:when=1"]
        environment = e2e.clean_environment() | {"ASAN_OPTIONS": "detect_leaks=0"}  # the leak check doesn't work under strace
        command = [*strace, e2e.BINARY, "import", self.endpoint_flag(), root, "app/", "--yes"]
        with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as process:
            e2e.wait_until(lambda: trace.exists() and "stopped by SIGSTOP" in trace.read_text(), "the import is paused")
            root.rename(self.directory() / "moved")
            os.kill(int(trace.read_text().split()[0]), signal.SIGCONT)
            self.assertIn("moved or removed while it was being read", process.stderr.read())
        self.assertEqual((process.returncode, self.revision()), (2, before))

    def test_too_much_input_is_rejected(self):
        huge = self.file("")
        os.truncate(huge, 20 << 30)
        self.assert_rejected(2, "less than 2048 MiB", huge, "app/")
        self.assert_rejected(2, "zero byte", "/dev/zero", "app/")
        self.assert_rejected(2, "isn't from", self.file("[" + "{}," * 1_000_000 + "{}]"), "app/")

    def test_files_that_cant_be_values(self):
        root = self.tree({"a": "1"})
        os.mkfifo(root / "pipe")
        self.assert_rejected(2, '"pipe": it is neither a file nor a directory', root, "app/")
        root = self.tree({"huge": ""})
        os.truncate(root / "huge", 1 << 40)
        self.assert_rejected(2, '"huge": the file is larger than 64 MiB', root, "app/")


class Settings(OneNode):
    def test_a_files_settings_go_directly_below_the_prefix(self):
        files = {".env": "db/port=007", "a.json": '{"db": {"port": "007"}}', "a.yml": "db: {port: 007}", "a.properties": "db.port 007"}
        for name, text in files.items():
            path = self.tree({name: f"\ufeff{text}\r\n"}) / name
            self.assert_rejected(2, "add --expand", path, "app/")
            self.run_import(path, f"{name}/", "--expand", "--yes")
            self.assertEqual(self.keys(f"{name}/"), {f"{name}/db/port".encode(): b"007"})
        self.assert_rejected(2, "must end in /", path, "app", "--expand")
        self.assert_rejected(2, "a.toml: --expand takes the format", self.tree({"a.toml": "A=1"}) / "a.toml", "app/", "--expand")
        self.assert_rejected(2, "stdin: --expand takes the format", "-", "app/", "--expand", stdin="A=1")

    def test_a_lone_equals_sign_is_told_its_spelling(self):
        for name, spelling in (".env", 'NAME="="'), ("a.properties", "NAME=\\="):
            self.assert_rejected(2, spelling, self.tree({name: "NAME=="}) / name, f"{name}/", "--expand")
            self.run_import(self.tree({name: spelling}) / name, f"{name}/", "--expand", "--yes")
            self.assertEqual(self.keys(f"{name}/"), {f"{name}/NAME".encode(): b"="})

    def test_a_source_may_be_a_variant_of_dotenv(self):
        files = {".env": "A=1\nB=1\nC=1", ".env.production": "B=2", ".env.production.local": "C=3", ".env.json": '{"D": 4}'}
        root = self.tree(files)
        self.assert_rejected(2, "add --expand", root / ".env.production", "app/")
        self.run_import(*(root / name for name in files), "app/", "--expand", "--yes")
        self.assertEqual(self.keys(), {b"app/A": b"1", b"app/B": b"2", b"app/C": b"3", b"app/D": b"4"})

    def test_in_a_directory_they_go_below_the_files_path(self):
        files = {".env": "A=1", "d/.env": "B=2", "d/web.v2.yaml": "c: 3", "hosts.json": "[4]", ".env.example": "A=\r\n", "e.json/f": "{"}
        self.run_import(self.tree(files), self.tree({"prod.env": "d/B=5"}) / "prod.env", "app/", "--expand", "--yes")
        expected = {"A": "1", "d/B": "5", "d/web.v2/c": "3", "hosts": "[4]", ".env.example": "A=\r\n", "e.json/f": "{"}
        self.assertEqual(self.keys(), {f"app/{name}".encode(): value.encode() for name, value in expected.items()})

    def test_a_dump_is_not_expanded(self):
        self.put("app/color", "red")
        for command in ["export", "app/"], ["etcdctl", "get", "app/", "--prefix", "-w", "json"], ["etcdctl", "get", "none", "-w", "json"]:
            dump = self.file(e2e.coracle(*command, self.endpoint_flag()).stdout)
            self.assert_rejected(2, "omit --expand", dump, "app/", "--expand", "--delete")
        self.run_import(self.file('{"prefix": "a", "keys": [1], "count": 1, "header": {"revision": 2}}'), "app/", "--expand", "--yes")

    def test_an_error_names_the_file_and_the_line(self):
        self.assert_rejected(2, '"d/.env": line 2: ', self.tree({"a": "1", "d/.env": "A=1\nB"}), "app/", "--expand")
        output = self.assert_rejected(2, '"app/db/host" occurs twice', self.tree({"db.yaml": "\nhost: a", "db/host": "b"}), "app/", "--expand")
        self.assertIn('in "db.yaml" at line 2', output)
        self.assertIn('in "db/host"', output)
        self.assert_rejected(2, "it has no keys", self.tree({".env": "# nothing"}) / ".env", "app/", "--expand", "--delete")


class Layers(OneNode):
    def test_the_later_source_wins_in_one_revision(self):
        self.put("app/stale", "1")
        defaults, prod = self.tree({"a": "default", "b": "default", "c": "default"}), self.tree({"b": "prod", "c": "prod", "d": "prod"})
        for _ in range(2):
            self.run_import(defaults, prod, "-", "app/", "--delete", "--yes", "--from=old/", stdin=export_of({"old/c": "dump"}, "old/c"))
            self.assertEqual(self.keys(), {b"app/a": b"default", b"app/b": b"prod", b"app/c": b"dump", b"app/d": b"prod"})
            self.assertEqual(self.revision(), 3)

    def test_a_setting_never_stays_beside_one_that_it_may_be_meant_to_replace(self):
        files = {"base.yml": "server.port: 80\ntls: {cert: a}\nexample.com: 1", "port.properties": "server.port=81", "off.yml": "tls: null"}
        root = self.tree(files | {"good.yml": "server.port: 82\nexample: 2", "good.properties": "tls=on"})
        base = root / "base.yml"
        self.assert_rejected(2, '"L/server/port" at line 1 wouldn\'t replace "L/server.port"', base, root / "port.properties", "L/", "--expand")
        self.assert_rejected(2, "nest the names", root / "port.properties", base, "L/", "--expand")
        self.assert_rejected(2, '"L/tls" at line 1 wouldn\'t replace "L/tls/cert"', base, root / "off.yml", "L/", "--expand")
        self.run_import(base, root / "good.yml", root / "good.properties", "L/", "--expand", "--yes")
        self.assertEqual(self.keys(), {b"L/server.port": b"82", b"L/tls": b"on", b"L/tls/cert": b"a", b"L/example": b"2", b"L/example.com": b"1"})

    def test_a_layer_adds_no_keys_below_an_earlier_value(self):
        root = self.tree({"null.yml": "db:", "value.yml": "db: none", "empty.yml": "db: {}\na: 1", "prod.yml": "db: {host: x}"})
        for base in "null.yml", "value.yml":
            output = self.assert_rejected(2, '"L/db/host" at line 1 wouldn\'t replace "L/db"', root / base, root / "prod.yml", "L/", "--expand")
            self.assertIn("`db: {}`", output)
        self.run_import(root / "empty.yml", root / "prod.yml", "L/", "--expand", "--yes")
        self.assertEqual(self.keys(), {b"L/a": b"1", b"L/db/host": b"x"})

    def test_each_source_must_give_a_key(self):
        full = self.tree({"a": "1"})
        for empty in (self.tree({}), self.tree({".gitkeep": ""}), self.file("[]")):
            for sources in ((full, empty), (empty, full)):
                self.assert_rejected(2, f"{empty}: it has no keys", *sources, "app/")
        self.assert_rejected(2, "No such file", full, full / "missing", "app/")
        self.assert_rejected(2, "SOURCE is empty", full, "", "app/")
        self.assert_rejected(2, "PREFIX is empty", full, full, "")
        self.assert_rejected(2, "only one SOURCE", "-", "-", "app/")

    def test_delete_needs_one_source_for_all_of_the_prefix(self):
        parts = [self.file(export_of({f"app/{name}/a": "1"}, f"app/{name}/")) for name in ("db", "web")]
        self.assert_rejected(2, "an export of only", *parts, "app/", "--delete")


class Plans(OneNode):
    def setUp(self):
        super().setUp()
        for key, value in {"app/conf": "a\nold-secret\nc\n", "app/gone": "gone-secret", "app/same": "1"}.items():
            self.put(key, value)
        self.root = self.tree({"conf": "a\nnew-secret\nc\n", "logo": b"\0secret", "same": "1"})

    def test_a_log_gets_only_keys(self):
        expected = "overwrite app/conf\ndelete    app/gone\ncreate    app/logo\n\nPlan: 1 to create, 1 to overwrite, 1 to delete, 1 unchanged.\n"
        expected += f"Compared with revision 4.\nCluster: {self.endpoint_flag().partition('=')[2]}\n"
        self.assertEqual(self.run_import(self.root, "app/", "--delete", "--dry-run"), expected)
        self.assertIn("add --yes", self.run_import(self.root, "app/", "--delete", code=2, stdin="y\n"))
        self.assertEqual(self.revision(), 4)
        self.assertEqual(self.run_import(self.root, "app/", "--delete", "--yes"), expected + "Done: 1 created, 1 overwritten, 1 deleted, as revision 5.\n")

    def test_a_terminal_gets_the_diff_and_is_asked(self):
        prompt = self.prompt(self.root, "app/", "--delete")
        self.assertIn("--- app/conf\n+++ app/conf\n@@ -1,3 +1,3 @@\n a\n-old-secret\n+new-secret\n c\n", prompt.shown)
        self.assertIn("+++ /dev/null\n@@ -1 +0,0 @@\n-gone-secret\n", prompt.shown)
        self.assertIn("create    app/logo  (binary; 0 bytes now, 7 afterward)\n", prompt.shown)
        self.assertIn(self.run_import(self.root, "app/", "--delete", "--dry-run", "--diff"), prompt.shown)
        self.assertEqual((prompt.respond(""), self.revision()), (1, 4))

    def test_the_terminal_is_asked_when_the_dump_comes_from_a_pipe(self):
        command = shlex.join([str(e2e.BINARY), "import", "-", "app/", self.endpoint_flag()])
        prompt = import_cases.Prompt(self, "sh", "-c", f"cat {self.file(export_of({'app/same': '2'}))} | {command}")
        self.assertEqual((prompt.respond("yes"), self.keys()[b"app/same"]), (0, b"2"))

    def test_without_diff_the_plan_lists_the_keys(self):
        output = self.run_import(self.root, "app/", "--delete", "--dry-run", "--diff", environment={"PATH": str(self.directory())})
        self.assertIn("overwrite app/conf\ndelete    app/gone\n", output)

    def test_a_name_stays_one_line_of_the_plan(self):
        names = {
            "a\nPlan: 0 to delete\n::warning::\x1b[8m": r'"new/a\nPlan: 0 to delete\n::warning::\033[8m"',
            'b"\\\r\t\x7f': r'"new/b\"\\\r\t\177"',
            b"c\xff": r'"new/c\377"',
            "d\x85\u2028\u202e": r'"new/d\302\205\342\200\250\342\200\256"',
            "grüße 日本": "new/grüße 日本",
        }
        lines = self.run_import(self.tree(dict.fromkeys(names, "1\n") | {"x\nPlan: ~": ""}), "new/", "--dry-run", "--diff").splitlines()
        for marker in ("create    ", "+++ "):
            self.assertEqual([line.removeprefix(marker) for line in lines if line.startswith(marker)], list(names.values()))
        self.assertEqual(sum(line.startswith("Plan: ") for line in lines), 1)

    def test_json(self):
        preview = json.loads(self.run_import(self.root, "app/", "--dry-run", "--json", "--diff"))
        self.assertEqual((preview["done"], preview["kept"]), (False, 1))
        self.assertIn("+new-secret\n", preview["keys"][0]["diff"])
        result = json.loads(self.run_import(self.root, "app/", "--yes", "--json"))
        self.assertEqual(result["keys"], [{"k": "app/conf", "action": "overwrite", "revision": 2}, {"k": "app/logo", "action": "create"}])
        self.assertEqual([result[name] for name in ("from_revision", "revision", "done", "unchanged")], [4, 5, True, 1])
        error = json.loads(self.run_import("-", "app/", "--json", code=2, stdin="{"))
        self.assertEqual(error["error"]["code"], "bad_request")

    def test_a_reader_may_preview_and_a_quota_is_found_early(self):
        def run(*words):
            self.assertEqual(e2e.coracle(*words, self.endpoint_flag()).returncode, 0, words)

        run("quota", "set", "app/", "--keys=3")
        for flags in ([], ["--dry-run"], ["--in-batches"]):
            self.assert_rejected(1, "quota", self.root, "app/", *flags)
        for words in ("user add root:r", "user grant-role root root", "user add ci:c", "role add ci", "user grant-role ci ci"):
            run("etcdctl", *words.split())
        run("etcdctl", "role", "grant-permission", "ci", "read", "app/", "--prefix")
        run("etcdctl", "auth", "enable")

        self.assertNotIn("Warning", self.run_import(self.root, "app/", "--delete", "--dry-run", "--user=ci:c"))
        self.assertIn('nothing was changed: user "ci" may not', self.run_import(self.root, "app/", "--delete", "--yes", "--user=ci:c", code=1))


class DryRuns(import_cases.ImportTestCase):
    def assert_all_reject(self, message, dump, *flags):
        """The import fails, and so does a dry run, also for a user who may only read."""
        for words in ("user add root:r", "user grant-role root root", "user add ci:c", "role add ci", "user grant-role ci ci"):
            e2e.coracle("etcdctl", *words.split(), self.endpoint_flag()).check_returncode()
        for words in ("role grant-permission ci read app/ --prefix", "auth enable"):
            e2e.coracle("etcdctl", *words.split(), self.endpoint_flag()).check_returncode()
        for more in (["--user=root:r", "--yes"], ["--user=root:r", "--dry-run"], ["--user=ci:c", "--dry-run"]):
            self.assertIn(message, self.run_import("-", "app/", *flags, *more, code=1, stdin=dump)[-600:])

    def start(self, settings=None):
        self.store = self.cluster(1, settings).start().nodes[0]
        e2e.wait_until(lambda: e2e.coracle("get", "", "--prefix", self.endpoint_flag()).returncode == 0, "the node serves")

    def test_a_long_key(self):
        self.start()
        self.assert_all_reject("is longer than 64 KiB", export_of({"app/" + "k" * 70_000: "1", "app/large": "v" * 200_000}))

    def test_a_long_key_in_batches(self):
        self.start()
        self.assert_all_reject("is longer than 64 KiB", export_of({"app/a": "1", "app/" + "k" * 70_000: "1"}), "--in-batches")

    def test_a_server_with_a_low_limit(self):
        self.start({"max-request-bytes": 100_000})
        self.assert_all_reject("--in-batches", export_of({f"app/{i}": "v" * 50_000 for i in range(4)}))

    def test_a_prefix_with_too_many_keys(self):
        self.start()
        for part in range(5):
            keys = {f"app/{part}/{i}": "" for i in range(40_100)}
            self.run_import("-", f"app/{part}/", "--yes", "--in-batches", stdin=export_of(keys, f"app/{part}/"))
        self.assert_all_reject("--in-batches", export_of({"app/a": "1"}))


class Interruptions(OneNode):
    def through(self, act):
        """Returns the flag for endpoints whose first one calls `act` when it gets a transaction."""
        return f"--endpoints={e2e.Interceptor(self.store, 'KV/Txn', act).endpoint},{self.store.endpoint()}"

    def lose_response(self, then=lambda: None):
        def act(client, server, data):
            before = self.revision()
            server.sendall(data)
            while self.revision() == before:
                if select.select([client], [], [], 0.01)[0]:
                    server.sendall(client.recv(65536))
            then()
            client.shutdown(socket.SHUT_RDWR)

        return self.through(act)

    def test_a_lost_response_is_neither_a_conflict_nor_a_second_write(self):
        self.put("app/stale", "old")
        for files in ({"a": "1", "b": "2"}, {"a": "1"}):
            before = self.revision()
            self.assertIn("Done: ", self.run_import(self.tree(files), "app/", "--delete", "--yes", self.lose_response()))
            self.assertEqual((len(self.keys()), self.revision()), (len(files), before + 1))

    def test_a_later_write_survives_a_lost_response(self):
        output = self.run_import(self.tree({"a": "1"}), "app/", "--yes", self.lose_response(lambda: self.put("app/a", "theirs")), code=4)
        self.assertIn("either completely or not at all", output)
        self.assertEqual(self.keys(), {b"app/a": b"theirs"})

    def before_each_request(self, act):
        """Returns the flag for an endpoint that calls `act` before it forwards any data."""
        interceptor = e2e.Interceptor(self.store, "KV/Txn", lambda *_: act() or True)
        interceptor.method = b""  # all data, since later calls abbreviate their path
        return f"--endpoints={interceptor.endpoint}"

    def services(self, count):
        """Gives each service a setting and a key with a lease. Returns the files, and the lease."""
        files, lease = {f"{i}/setting": "old" for i in range(count)}, self.grant()
        self.run_import(self.tree(files), "app/", "--yes")
        for i in range(count):
            self.put(f"app/{i}/alive", "up", lease)
        return files, lease

    def test_heartbeats_and_newcomers_before_each_request_dont_block_an_import(self):
        numbers = itertools.count()
        for count, changed_count in ((3, 1), (120, 1), (120, 120)):
            files, lease = self.services(count)

            def beat(lease=lease, count=count):
                number = next(numbers)
                for key in (f"app/{number % count}/alive", "app/0/alive", f"app/0/worker{number:06}"):
                    self.put(key, "up", lease)

            files |= {f"{i}/setting": "new" for i in range(changed_count)}
            self.run_import(self.tree(files), "app/", "--yes", "--delete", self.before_each_request(beat))
            self.assertEqual(list(self.keys().values()).count(b"new"), changed_count)

    def test_a_change_at_the_last_moment_stops_the_import_or_is_reported(self):
        def put(key):
            return self.through(lambda *_: self.put(key, "theirs") or True)

        def delete(key):
            return self.through(lambda *_: self.call("kv/deleterange", {"key": encode(key)}) and True)

        for count, endpoints, key, message, value in (
            (3, delete, "app/1/setting", 'nothing was changed: another client has deleted "app/1/setting"', b"old"),
            (60, put, "app/0/setting", 'nothing was changed: another client has written "app/0/setting"', b"theirs"),
            (60, put, "app/1/setting", 'was written, but another client had just written "app/1/setting"', b"new"),
            (60, delete, "app/1/setting", 'was written, but another client had just deleted "app/1/setting"', b"new"),
        ):
            root = self.tree(self.services(count)[0] | {"0/setting": "new"})
            self.assertIn(message, self.run_import(root, "app/", "--yes", endpoints(key), code=5))
            self.assertEqual(self.keys()[b"app/0/setting"], value)

    def test_batches_can_be_run_again(self):
        keys = {f"app/{i}".encode(): b"v" * 100 for i in range(30_000)}
        dump = self.file(export_of(keys))
        self.run_import("-", "app/", "--yes", stdin=export_of(dict(list(keys.items())[:1000])))
        self.assertIn("29000 to create, 0 to overwrite, 0 to delete, 1000 unchanged", self.run_import(dump, "app/", "--yes", "--in-batches"))
        self.assertEqual(self.keys(), keys)

    def test_batches_begin_only_if_the_plan_is_current(self):
        prompt = self.prompt(self.tree({name: b"\0" * 900_000 for name in "abc"}), "app/", "--in-batches")
        self.put("app/other", "theirs")
        self.assertEqual((prompt.respond("y"), self.keys()), (5, {b"app/other": b"theirs"}))

    def test_batches_skip_a_key_that_another_client_writes_meanwhile(self):
        root = self.tree({name: b"\0" * 900_000 for name in "abc"})

        def write_after_the_first_batch(client, server, data):
            if self.keys().keys() == {b"app/a"}:
                self.put("app/c", "theirs")
            return True

        interceptor = e2e.Interceptor(self.store, "KV/Txn", write_after_the_first_batch)
        interceptor.method = b""  # all data, since later calls abbreviate their path
        output = self.run_import(root, "app/", "--in-batches", "--yes", f"--endpoints={interceptor.endpoint}", code=5)
        self.assertIn("app/c  (modified by another client after planning)\nDone: 2 created, 0 overwritten, 0 deleted, 1 skipped.", output)
        self.assertEqual(self.keys()[b"app/c"], b"theirs")


if __name__ == "__main__":
    e2e.main()
