"""Helpers for tests of `coracle export`, and the cases that run with both Coracle and etcd."""

import base64
import contextlib
import json
import os
import shutil
import signal
import stat
import time

from support import cluster as e2e
from support.command_line import CommandLine
from support.mirrors import call, wait_until_serving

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
    if directory.is_symlink():  # a running export may switch it between the listing and the reads; resolve() would leave /proc/PID/root
        directory = directory.parent / directory.readlink()
    paths = (path for path in directory.rglob("*") if not path.is_dir())
    return {os.fsencode(path.relative_to(directory)): path.read_bytes() for path in paths}


def modes_in(directory):
    return {stat.filemode(path.stat().st_mode) for path in (directory, *directory.rglob("*"))}


class ExportTest(CommandLine):
    """`self.node` is the server that gets the test's requests."""

    SIZE = 1

    def setUp(self):
        self.begin_server()
        self.home = self.directory()
        self.out = self.home / "out"

    def begin_server(self):
        self.begin(self.SIZE)
        self.node = self.nodes.nodes[0]

    def call(self, path, **body):
        return call(self.node, path, **body)

    def put(self, pairs, **more):
        """Writes up to 128 keys in one revision. Returns the last revision."""
        puts = [{"request_put": {"key": encoded(key), "value": encoded(value), **more}} for key, value in pairs.items()]
        for first in range(0, len(puts), 128):
            response = self.call("kv/txn", success=puts[first : first + 128])
        return int(response["header"]["revision"])

    def put_leased(self, pairs):
        return self.put(pairs, lease=self.call("lease/grant", TTL=600)["ID"])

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
        self.assert_writes_nothing(3, 'every key below "app/" has a lease (--watch --leased')

    def test_an_earlier_revision(self):
        old = self.put({"app/a": "old", "app/b": "old"})
        new = self.put({"app/a": "new", "app/c": "new"})
        self.assertEqual(self.exported("app/", f"--rev={old}"), {b"app/a": b"old", b"app/b": b"old"})
        self.assert_writes_nothing(1, "future", f"--rev={new + 1}")
        self.call("kv/compaction", revision=new, physical=True)
        self.assert_writes_nothing(1, "compacted", f"--rev={old}")


class WatchTest(ExportTest):
    def setUp(self):
        super().setUp()
        self.current = self.out / "current"
        self.work = self.directory()

    def stop_server(self):
        self.node.stop()

    def start_server(self):
        self.node.start()
        wait_until_serving(self.node)

    def data_directory(self):
        return self.node.data_dir

    def watch(self, *flags, script="", prefix=()):
        """The command appends the content of "a" to the file "runs", and then runs `script` in `self.work`."""
        command = ["--", "sh", "-c", f'cd {self.work}; echo "$(cat {self.current}/a)" >> runs; {script}']
        log = self.directory() / "log"
        with log.open("w") as file:
            process = self.launch("export", "app/", self.out, "--watch", *flags, *command, stderr=file, prefix=prefix)
        process.log = log.read_text
        return process

    def runs(self):
        return (self.work / "runs").read_text().split() if (self.work / "runs").exists() else []

    def wait_for(self, process, condition, what):
        def holds():
            self.assertIsNone(process.poll(), process.log())
            return condition()

        try:
            e2e.wait_until(holds, what)
        except e2e.TimedOut as error:
            raise e2e.TimedOut(f"{error}; runs: {self.runs()}; log:\n{process.log()}") from None

    def wait_for_runs(self, process, *expected):
        self.wait_for(process, lambda: self.runs() == list(expected), f"the command has seen {expected}")

    def wait_for_log(self, process, text, count=1):
        self.wait_for(process, lambda: process.log().count(text) >= count, f"the export says {text!r}")

    def entries(self):
        return sorted(path.name for path in self.out.iterdir())

    def age_versions(self):
        """Makes it seem that the link has left the old versions more than a minute ago."""
        for manifest in (self.out / ".coracle-export").glob("[0-9]*"):
            with contextlib.suppress(FileNotFoundError):
                os.utime(manifest, (time.time() - 70,) * 2)

    def wait_until_pruned(self, process, *entries):
        self.age_versions()
        self.wait_for(process, lambda: self.entries() == [".coracle-export", "current", *entries], f"only {entries} are left")


class Watch(WatchTest):
    def test_one_run_at_the_start_and_one_for_each_new_state(self):
        self.put({"app/a": "1", "app/old": ""})
        process = self.watch()
        self.wait_for_runs(process, "1")
        pairs = {f"app/many/{i}": "" for i in range(50)}
        self.put({"app/a": "2"} | pairs)
        self.wait_for_runs(process, "1", "2")
        self.call("kv/deleterange", key=encoded("app/many/"), range_end=encoded("app/p"))
        self.wait_for_runs(process, "1", "2", "2")

        self.assertEqual(files_in(self.current), {b"a": b"2"})
        self.assertEqual(files_in(self.out / "version-1"), {b"a": b"1", b"old": b""})
        self.wait_until_pruned(process, "version-2", "version-3")
        self.wait_for(process, lambda: not (self.out / ".coracle-export/1").exists(), "the manifest has followed its version")
        self.assertEqual(len(files_in(self.out / "version-2")), 52)
        self.assertEqual(modes_in(self.out), {"drwx------", "-rw-------"})
        self.assertEqual((self.end(process), process.log()), (0, ""))
        self.assertRegex(process.output(), rf"\A(exported \d+ keys? at revision \d+ to {self.current}\n){{3}}\Z")

    def test_leased_keys_are_followed_but_the_last_ones_stay(self):
        self.put({"app/a": "static"})
        process = self.watch("--leased")
        self.wait_for_runs(process, "static")
        for name in "b", "c":
            self.put_leased({f"app/{name}": name})
        self.wait_for(process, lambda: sorted(files_in(self.current)) == [b"a", b"b", b"c"], "both instances are there")
        self.call("kv/deleterange", key=encoded("app/b"))
        self.wait_for(process, lambda: sorted(files_in(self.current)) == [b"a", b"c"], "one instance is left")

        self.call("kv/deleterange", key=encoded("app/c"))
        self.wait_for_log(process, 'no key with a lease is left below "app/"')
        self.end(process)
        process = self.watch("--leased")  # a restart doesn't forget that
        self.wait_for_log(process, "If they are gone for good, restart the export without --leased")
        self.assertEqual(sorted(files_in(self.current)), [b"a", b"c"])
        self.end(process)

        for flags, value in ([], "two"), (["--leased"], "three"):
            self.put({"app/a": value})
            process = self.watch(*flags)
            self.wait_for(process, lambda value=value: files_in(self.current) == {b"a": value.encode()}, "the instances are gone")
            self.end(process)

    def test_a_change_that_leaves_the_files_equal_is_no_new_state(self):
        self.put({"app/a": "1", "app/b": ""})
        process = self.watch()
        self.wait_for_runs(process, "1")
        self.put_leased({"app/heartbeat": "1"})
        self.put_leased({"app/heartbeat": "2"})
        self.put({"app/a": "1", "app0": "outside"})
        self.put_leased({"app/b": ""})  # this one does remove a file
        self.wait_for_runs(process, "1", "1")
        self.assertEqual(files_in(self.current), {b"a": b"1"})

        # A change and its reversal. The key that can't be a file shows when the export has read them.
        self.put({"app/a": "2", "app/bad/": ""})
        self.wait_for_log(process, "ends in a slash")
        self.put({"app/a": "1"})
        self.call("kv/deleterange", key=encoded("app/bad/"))
        self.wait_for_log(process, "is up to date")
        self.put({"app/a": "3"})
        self.wait_for_runs(process, "1", "1", "3")

    def test_changes_are_merged_while_the_command_runs_even_if_they_are_compacted(self):
        self.put({"app/a": "0"})
        (self.work / "hold").touch()
        process = self.watch(script="while [ -e hold ]; do sleep 0.02; done")
        self.wait_for_runs(process, "0")
        for number in range(1, 21):
            revision = self.put({"app/a": str(number), "app/large": os.urandom(600_000)})
        self.call("kv/compaction", revision=revision, physical=True)
        self.assertEqual(files_in(self.current), {b"a": b"0"})
        (self.work / "hold").unlink()
        self.wait_for_runs(process, "0", "20")

    def test_an_empty_state_does_not_replace_the_last_one(self):
        process = self.watch()
        self.wait_for_log(process, "current doesn't exist yet; waiting for a change")
        self.put({"app/a": "1"})
        self.wait_for_runs(process, "1")
        self.call("kv/deleterange", key=encoded("app/a"))
        self.wait_for_log(process, "current keeps its last state")
        self.assertEqual(files_in(self.current), {b"a": b"1"})
        self.put({"app/a": "2"})
        self.wait_for_runs(process, "1", "2")

    def test_a_restart_while_the_cluster_is_down(self):
        self.put({"app/a": "1"})
        process = self.watch("--timeout=1000")
        self.wait_for_runs(process, "1")
        self.stop_server()
        self.wait_for_log(process, "current keeps its last state; retrying")
        self.end(process, signal.SIGKILL)

        process = self.watch("--timeout=1000")
        self.wait_for_runs(process, "1", "1")
        self.assertIn("current keeps its last state; retrying", process.log())
        self.start_server()
        self.wait_for_log(process, "is up to date")
        self.assertEqual(self.entries(), [".coracle-export", "current", "version-1"])
        self.put({"app/a": "2"})
        self.wait_for_runs(process, "1", "1", "2")

    def test_a_cluster_that_is_set_back_and_keeps_its_id(self):
        def set_back():
            self.stop_server()
            shutil.rmtree(self.data_directory())
            shutil.copytree(self.work / "saved", self.data_directory())
            self.start_server()

        self.put({"app/a": "saved"})
        self.stop_server()
        shutil.copytree(self.data_directory(), self.work / "saved")
        self.start_server()
        self.put({"app/a": "lost"})
        process = self.watch()
        self.wait_for_runs(process, "lost")
        set_back()
        self.wait_for_runs(process, "lost", "saved")
        self.assertIn("the cluster was restored or replaced: it is at revision", process.log())

        # Now the cluster passes the export's revision before the export can notice.
        revision = self.put({"app/a": "lost"})
        self.wait_for_runs(process, "lost", "saved", "lost")
        process.send_signal(signal.SIGSTOP)
        set_back()
        self.assertEqual(self.put({"app/a": "other"}), revision)
        self.put({"outside": ""})
        process.send_signal(signal.SIGCONT)
        self.wait_for_runs(process, "lost", "saved", "lost", "other")
