"""Helpers for tests of `coracle export`, and the cases that run with both Coracle and etcd."""

import base64
import json
import os
import stat

from support import cluster as e2e
from support.command_line import CommandLine
from support.mirrors import call

ODD_KEYS = {
    b"app/.hidden": b"",
    b"app/a.txt": b"one\r\ntwo\n",
    b"app/a/b/c": bytes(range(256)),
    b"app/a/d": b"\0",
    b"app/new\nline \x1b[2J": 'é "quoted" \\'.encode(),
    b"app/\xff\xfe": b"not UTF-8: \xff",
}


def encoded(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def field(item, name):
    return item[name].encode() if name in item else base64.b64decode(item[name + "_base64"])


def files_in(directory):
    """Returns the content of each file, by its relative path."""
    paths = (path for path in directory.rglob("*") if not path.is_dir())
    return {os.fsencode(path.relative_to(directory)): path.read_bytes() for path in paths}


def modes_in(directory):
    return {stat.filemode(path.stat().st_mode) for path in (directory, *directory.rglob("*"))}


class ExportTest(CommandLine):
    """`self.node` is the server that gets the test's requests."""

    def setUp(self):
        self.begin(1)
        self.node = self.nodes.nodes[0]
        self.home = self.directory()
        self.out = self.home / "out"

    def put(self, pairs, **more):
        """Writes up to 128 keys in one revision. Returns the last revision."""
        puts = [{"request_put": {"key": encoded(key), "value": encoded(value), **more}} for key, value in pairs.items()]
        for first in range(0, len(puts), 128):
            response = call(self.node, "kv/txn", success=puts[first : first + 128])
        return int(response["header"]["revision"])

    def put_leased(self, pairs):
        return self.put(pairs, lease=call(self.node, "lease/grant", TTL=600)["ID"])

    def exported(self, *arguments):
        document = json.loads(self.run_ok("export", *arguments))
        self.assertEqual(document["count"], len(document["keys"]))
        return {field(item, "k"): field(item, "v") for item in document["keys"]}

    def assert_writes_nothing(self, code, expected, *arguments, **named):
        """Tries a missing directory, and an empty one."""
        self.run_failing(code, expected, "export", "app/", self.out, *arguments, **named)
        self.assertEqual(list(self.home.iterdir()), [])
        self.run_failing(code, expected, "export", "app/", self.home, *arguments, **named)
        self.assertEqual(list(self.home.iterdir()), [])


class Once(ExportTest):
    def test_json_has_one_key_on_each_line(self):
        revision = self.put({"app/a": "text", "app/b": b"\0\xff", "app0": "outside", "app": "outside"})
        expected = (
            f'{{"prefix":"app/","revision":{revision},"keys":[\n'
            '{"k":"app/a","v":"text"},\n'
            '{"k":"app/b","v_base64":"AP8="}\n'
            '],"count":2,"leased":0}\n'
        )
        self.assertEqual(self.run_ok("export", "app/"), expected)
        self.assertEqual(self.run_ok("export", "app/", "-"), expected)
        self.assertEqual(len(self.exported("app")), 4)

    def test_both_forms_have_the_same_keys_and_bytes(self):
        pairs = ODD_KEYS | {b"app/many/%d/%d" % (i % 7, i): b"%d" % i for i in range(1500)}
        self.put(pairs)
        for i in range(5):
            self.put(large := {b"app/z%d" % i: os.urandom(1_000_000)})
            pairs |= large

        self.assertEqual(self.exported("app/"), pairs)
        self.assertRegex(self.run_ok("export", "app/", self.out), rf"^exported 1511 keys at revision \d+ to {self.out}\n$")
        self.assertEqual({b"app/" + path: value for path, value in files_in(self.out).items()}, pairs)
        self.assertEqual(modes_in(self.out), {"drwx------", "-rw-------"})
        self.assertEqual(list(self.home.iterdir()), [self.out])

    def test_keys_with_a_lease_are_left_out_and_counted(self):
        self.put({"app/a": "1"})
        revision = self.put_leased({"app/a/lock": "", "app/../odd": ""})

        result = e2e.coracle("export", "app/", environment=self.environment)
        self.assertEqual(result.stderr, "left out 2 keys with a lease\n")
        summary = {"prefix": "app/", "revision": revision, "count": 1, "leased": 2}
        self.assertEqual(json.loads(result.stdout), summary | {"keys": [{"k": "app/a", "v": "1"}]})
        self.assertEqual(json.loads(self.run_ok("export", "app/", self.out, "--json")), summary)
        self.assertEqual(files_in(self.out), {b"a": b"1"})

    def test_an_empty_result_is_an_error(self):
        result = e2e.coracle("export", "app/", environment=self.environment)
        self.assertEqual((result.returncode, result.stdout), (3, ""))
        self.assert_writes_nothing(3, 'there is no key below "app/"')
        self.put_leased({"app/lock": ""})
        self.assert_writes_nothing(3, 'every key below "app/" has a lease')

    def test_an_earlier_revision(self):
        old = self.put({"app/a": "old", "app/b": "old"})
        new = self.put({"app/a": "new", "app/c": "new"})
        self.assertEqual(self.exported("app/", f"--rev={old}"), {b"app/a": b"old", b"app/b": b"old"})
        self.assert_writes_nothing(1, "future", f"--rev={new + 1}")
        call(self.node, "kv/compaction", revision=new, physical=True)
        self.assert_writes_nothing(1, "compacted", f"--rev={old}")
