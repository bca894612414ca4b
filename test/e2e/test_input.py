#!/usr/bin/env python3
"""Tests that commands read transactions, text files and names as they are meant, or reject them with the reason."""

# suite: ci

import base64
import json
import os
import pathlib
import re
import subprocess

from support import archiver
from support import cluster as e2e


class InputCase(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.node = self.cluster(1, {"bcrypt-cost": 4}).start().wait_for_leader()
        self.files = self.directory()
        self.environment = {"CORACLE_ENDPOINTS": self.node.endpoint(), "ETCDCTL_ENDPOINTS": self.node.endpoint()}

    def coracle(self, *arguments, code=0, stdin=None, **variables):
        """Returns stdout, or stderr if the command is expected to fail."""
        done = e2e.coracle(*arguments, environment=self.environment | variables, stdin=stdin, cwd=self.files)
        self.assertEqual(done.returncode, code, done)
        return done.stderr if code else done.stdout

    def put(self, key, value):
        body = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
        return int(archiver.call(self.node, "kv/put", body)["header"]["revision"])

    def stored(self):
        items = archiver.call(self.node, "kv/range", {"key": "AA==", "range_end": "AA=="}).get("kvs", [])
        return {base64.b64decode(item["key"]): base64.b64decode(item.get("value", "")) for item in items}

    def write(self, content):
        (self.files / "file").write_bytes(content)
        return self.files / "file"


def as_editors_save(text):
    return [mark + text.replace("\n", end).encode() for mark in (b"", b"\xef\xbb\xbf") for end in ("\n", "\r\n")]


class TransactionTest(InputCase):
    def test_rests_format_does_the_same_as_at_the_node(self):
        writes = [{"op": "put", "k": "é\0", "v_base64": "AP8="}, {"op": "delete", "k_base64": "Yg=="}]
        for condition, succeeds in ({"v": "1"}, True), ({"v": ""}, False), ({"revision": 0}, False), ({"revision": None}, True):
            results = []
            for runs_command in False, True:
                self.coracle("del", "--all")
                self.put(b"b", b"2")
                revision = self.put(b"a", b"1")
                condition_now = {name: revision if value is None else value for name, value in condition.items()}
                body = {"else": [{"op": "put", "k": "c", "v": ""}, {"op": "get", "k": "a"}], "if": [{"k": "a", **condition_now}], "then": writes}
                if runs_command:
                    self.assertEqual(self.coracle("txn", stdin=json.dumps(body)).split()[0], "SUCCESS" if succeeds else "FAILURE")
                else:
                    self.assertEqual(self.node.request("POST", "/v1/txn", body).json()["succeeded"], succeeds)
                results.append(self.stored())
            self.assertEqual(*results)

    def test_nothing_is_ignored(self):
        put, rest_put = {"request_put": {"key": "YQ=="}}, {"op": "put", "k": "a", "v": ""}
        for body, reason in (
            ({"compares": [{"key": "YQ==", "version": 1}], "success": [put]}, 'no field "compares"'),
            ({"compare": [{"key": "YQ==", "target": "mod"}], "success": [put]}, "target has an unknown value"),
            ({"success": [{"request_put": {"key": "YQ==", "val": "YQ=="}}]}, 'no field "val"'),
            ({"compare": [], "then": [rest_put]}, '"compare" can.t be used beside'),
            ({"if": [{"k": "a", "revison": 1}], "then": [rest_put]}, 'a condition has.*item 1 of "if"'),
            ({"if": [{"k": "a", "revision": 1, "v": ""}], "then": [rest_put]}, "a condition has"),
            ({"then": [rest_put, rest_put | {"ttl": 5}]}, 'no other field .item 2 of "then"'),
            ({"then": [{"op": "put", "k": "a"}]}, 'either "v" or "v_base64"'),
            ({"then": rest_put}, "must be a list"),
            ({"compare": [{"key": "YQ==", "value": "YQ=="}], "success": [put]}, '"target" must name'),
            ({"success": [{"request_txn": {"compare": [{"key": "YQ==", "mod_revision": 9}], "success": [put]}}]}, '"target" must name'),
            ({"success": [put, {}]}, "an operation is empty"),
            ({}, "neither a condition nor an operation"),
        ):
            self.assertRegex(self.coracle("txn", stdin=json.dumps(body), code=2), reason)
        for text in "", "\n\n\n", "# put a 1\n":
            self.assertIn("neither a condition", self.coracle("txn", stdin=text, code=2))
        self.assertIn("a space must follow", self.coracle("txn", stdin='\nput "my"key\n', code=2))
        self.assertIn("zero byte", self.coracle("etcdctl", "txn", stdin="\nput a\0b 1\n\n\n", code=3))
        self.assertEqual(self.stored(), {})

    def test_an_empty_key_deletes_nothing(self):
        self.put(b"a", b"1")
        for rest in "--prefix", "--from-key", "z":
            message = self.coracle("txn", stdin=f'\ndel "" {rest}\n', code=2)
            self.assertIn("the key is empty", message)
        self.assertEqual(self.stored(), {b"a": b"1"})
        self.coracle("txn", stdin="\n" + re.search("write (del .*? --from-key)", message)[1])
        self.assertEqual(self.stored(), {})

    def test_json_on_the_stdin_of_etcdctl_is_named(self):
        self.assertIn("must be passed as a file", self.coracle("etcdctl", "txn", stdin='{"success":[]}\n', code=3))

    def test_a_flag_in_quotes_is_part_of_the_key(self):
        for key in b"a --range b", b"a         b", b"x", b"y":
            self.put(key, b"")
        self.coracle("etcdctl", "txn", stdin='\ndel "a --range b"\ndel --range x ""\n\n\n')
        self.assertEqual(self.stored().keys(), {b"a         b", b"y"})

    def test_etcdctl_takes_backquotes_and_the_lease_zero(self):
        self.put(b"a", b"1")
        self.coracle("etcdctl", "txn", stdin='value("a") = `1`\n\nput a `2` --lease=0000000000000000\n\n\n')
        self.assertEqual(self.stored(), {b"a": b"`2`"})

    def test_too_much_input_is_rejected_with_the_limit(self):
        text = "\n" + "get a\n" * 100_001 + "\n\n"
        self.assertIn("more than 100000 conditions", self.coracle("txn", stdin=text, code=2))
        self.assertIn("more than 100000 conditions", self.coracle("etcdctl", "txn", "-i", stdin=text, code=3))
        with open("/dev/zero") as endless:
            done = subprocess.run([e2e.BINARY, "etcdctl", "txn", f"--endpoints={self.node.endpoint()}"], stdin=endless, capture_output=True, text=True)
        self.assertIn("larger than 67108864 bytes", done.stderr)

        os.truncate(self.write(b""), 20 << 30)
        for kind in "state", "log":
            self.assertIn("is larger than", self.coracle("debug", kind, "file", code=1))


class TextFileTest(InputCase):
    def test_a_mark_and_line_ends_make_no_difference(self):
        for text in "\nput a 1\n", '{"then": [\n{"op": "put", "k": "a", "v": "1"}]}\n':
            for content in as_editors_save(text):
                self.put(b"a", b"0")
                self.coracle("txn", self.write(content))
                self.assertEqual(self.stored(), {b"a": b"1"})
        for content in as_editors_save('{\n"quotas": []}\n'):
            self.coracle("provision", self.write(content))
        for content in as_editors_save('[\n{"node_id": "one", "rpc_url": "127.0.0.1:1", "api_url": "127.0.0.1:2"}]\n'):
            self.coracle("serve", "--id=one", f"--cluster-config-path={self.write(content)}", "--check")

        self.coracle("user", "add", "root:secret")
        self.coracle("user", "grant-role", "root", "root")
        self.coracle("auth", "enable")
        for content in as_editors_save("secret\n"):
            self.coracle("user", "passwd", "root", "--new-user-password-file=file", "--user=root", f"--password-file={self.write(content)}")
            self.coracle("user", "list", "--user=root:secret")

    def test_an_archives_key_may_have_a_mark(self):
        key = self.write(b"7a" * 32)
        archiver.Archiver(self, self.files / "archive", self.node.endpoint(), f"--key-file={key}").wait_for_base_backups(1).stop()
        for content in as_editors_save("7a" * 32 + "\n"):
            self.coracle("archive", "check", "archive", f"--key-file={self.write(content)}")

    def test_a_value_stays_byte_for_byte(self):
        for content in *as_editors_save("text \n"), b"":
            self.coracle("put", "a", f"--file={self.write(content)}")
            self.assertEqual(self.stored(), {b"a": content})

    def test_an_ambiguous_password_is_not_stored(self):
        for content, reason in (b"secret \n", "ends with a space"), (b"secret\t\r\n", "or a tab"), ("secret\n".encode("utf-16"), "UTF-16"):
            self.assertIn(reason, self.coracle("user", "add", "ann", f"--new-user-password-file={self.write(content)}", code=2))
        self.assertEqual(self.coracle("user", "list"), "")

    def test_a_check_of_the_settings_names_an_ambiguous_root_password(self):
        for password, is_named in (b"secret \n", True), (b"secret\n", False):
            done = e2e.coracle("serve", "--single-node", "--check", f"--root-password-file={self.write(password)}", cwd=self.files)
            self.assertEqual((done.returncode, "ends with a space" in done.stderr), (0, is_named), done)

    def test_settings_that_cannot_be_parsed_get_one_message(self):
        for content, reason in ('{"node_id": "a"}'.encode("utf-16"), "UTF-16"), (b'{"node_id": "a",}', "not valid JSON"):
            (line,) = self.coracle("serve", f"--config-file={self.write(content)}", "--check", code=2).splitlines()
            self.assertIn(reason, line)


class MistakeTest(InputCase):
    def test_an_empty_pipe_is_no_value(self):
        self.put(b"a", b"1")
        self.assertIn("the value is missing", self.coracle("put", "a", "--file=-", stdin="", code=2))
        self.assertEqual(self.stored(), {b"a": b"1"})
        self.coracle("put", "a", f"--file={self.write(b'')}")
        self.assertEqual(self.stored(), {b"a": b""})

    def test_no_user_gets_an_empty_or_unintended_password(self):
        for words in ["root:"], ["root", "--interactive=false"]:
            self.assertRegex(self.coracle("etcdctl", "user", "add", *words, stdin="\n", code=128), "password is empty.*--no-password")
        self.assertIn("exclusive", self.coracle("user", "add", "root:one", f"--new-user-password-file={self.write(b'two')}", code=2))
        self.assertEqual(self.coracle("user", "list"), "")

    def test_an_undo_of_a_misspelled_prefix_fails(self):
        then = self.put(b"web/a", b"1")
        self.coracle("del", "web/", "--prefix")
        self.assertIn("Either it is misspelled, or", self.coracle("undo", "/web/", f"--rev={then}", "--yes", code=3))
        for _ in range(2):
            self.coracle("undo", "web/", f"--rev={then}", "--yes")
        self.assertEqual(self.stored(), {b"web/a": b"1"})

    def test_an_undo_rejects_the_backup_of_another_cluster(self):
        other = self.cluster(1).start().wait_for_leader()
        self.coracle("put", "app/db", "staging", f"--endpoints={other.endpoint()}")
        self.coracle("backup", "staging.snap", f"--endpoints={other.endpoint()}")
        self.coracle("backup", "staging.db", "--format=etcd", f"--endpoints={other.endpoint()}")
        self.put(b"app/db", b"production")  # at the same revision
        self.assertIn("another history", self.coracle("undo", "app/", "--archive=staging.db", "--yes", code=1))

        self.coracle("backup", "own.snap")
        self.put(b"app/db", b"changed")
        self.assertIn("the endpoints belong to cluster", self.coracle("undo", "app/", "--archive=staging.snap", "--yes", code=1))
        self.assertEqual(self.stored(), {b"app/db": b"changed"})
        self.coracle("undo", "app/", "--archive=own.snap", "--yes")
        self.assertEqual(self.stored(), {b"app/db": b"production"})
        self.coracle("undo", "app/", "--archive=staging.snap", "--timeline=1", "--yes")
        self.assertEqual(self.stored(), {b"app/db": b"staging"})

    def test_no_store_is_created_inside_another(self):
        self.coracle("serve", "--init", "--id=one", "--data-dir=data")
        self.coracle("backup", "saved.snap")
        for words in ["restore", "saved.snap", "--id=one"], ["serve", "--init", "--id=one"]:
            for directory in "data/member", "data/member/":
                self.assertIn("name the directory that contains it", self.coracle(*words, f"--data-dir={directory}", code=2))
        self.assertFalse((self.files / "data/member/member").exists())
        self.coracle("serve", "--init", "--id=one", "--data-dir=other/member")


class CommandTest(InputCase):
    SAVE = "--", "sh", "-c", 'printf %s "${CORACLE_WATCH_VALUE-unset}" >value; printf %s "${ETCD_WATCH_VALUE-unset}" >quoted; exit 7'

    def watch(self, key, value, *program, code):
        for name in "value", "quoted":
            (self.files / name).write_text("not run")
        inherited = {"CORACLE_WATCH_VALUE": "inherited", "ETCD_WATCH_VALUE": "inherited"}
        said = self.coracle(*program, "watch", "k", "--prefix", f"--rev={self.put(key, value)}", *self.SAVE, code=code, **inherited)
        return said, (self.files / "value").read_bytes(), (self.files / "quoted").read_text()

    def test_a_watchs_command_gets_the_real_value_or_does_not_run(self):
        self.assertEqual(self.watch(b"k", b"\xff" * 100_000, code=7)[1:], (b"\xff" * 100_000, "unset"))
        self.assertEqual(self.watch(b"k", b"a\0b", "etcdctl", code=7)[1:], (b"unset", '"a\\x00b"'))
        for key, value, name in (b"k\0more", b"", "KEY"), (b"k", b"a\0b", "VALUE"), (b"k", b"x" * 140_000, "VALUE"):
            said, *saved = self.watch(key, value, code=1)
            self.assertEqual(saved, [b"not run", "not run"])
            self.assertIn(f"CORACLE_WATCH_{name} would have a zero byte or exceed 127 KiB", said)

    def paste(self, command):
        path = f"{pathlib.Path(e2e.BINARY).parent}:{os.environ['PATH']}"
        return subprocess.run(["sh", "-c", command], env=e2e.clean_environment() | self.environment | {"PATH": path}, cwd=self.files, capture_output=True)

    def test_the_way_back_from_an_undo_works_for_any_prefix(self):
        for prefix in "a\rb/", "a\n", "it's \\ $HOME/", "-x/", "\x1b[0m\x85é", "\udcff/":
            with self.subTest(prefix):
                key = os.fsencode(prefix) + b"key"
                revision = self.put(key, b"old")
                self.put(key, b"new")
                command = [e2e.BINARY, "undo", f"--rev={revision}", "--yes", f"--endpoints={self.node.endpoint()}", "--", prefix]
                way_back = subprocess.run(command, capture_output=True, check=True).stdout.rpartition(b"To revert this undo: ")[2].decode()
                self.assertTrue(way_back.replace("\n", "").isprintable(), way_back)
                self.assertEqual(self.paste(way_back.replace("undo", "undo --yes", 1)).returncode, 0)
                self.assertEqual(self.stored()[key], b"new")

    def test_a_suggested_command_works_for_any_name(self):
        for role in "-ops", "two words":
            self.coracle("role", "add", "--", role)
            self.coracle("role", "grant-permission", "--", role, "read", "granted")
            said = self.coracle("role", "revoke-permission", "--", role, "key", code=3)
            self.assertIn(b"granted", self.paste(re.search("`(coracle .*)`", said)[1]).stdout)

        said = e2e.coracle("cert", "node", "one", "--cert-dir=my certs", cwd=self.files).stderr
        self.assertEqual(self.paste(re.search("`(coracle .*)`", said)[1]).returncode, 0)
        said = self.coracle("cert", "node", "one", "--host=localhost", "--cert-dir=my certs")
        self.assertEqual(self.paste("cat " + re.search("--cert-file=(.*) --key-file", said)[1]).returncode, 0)


if __name__ == "__main__":
    e2e.main()
