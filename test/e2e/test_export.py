#!/usr/bin/env python3
"""`coracle export` to JSON and to a directory. test/compat/etcd/test_export.py runs some of the cases against an etcd."""

# suite: ci

import json
import signal
import subprocess

from support import cluster as e2e
from support import export_cases
from support.archiver import Archiver, next_second
from support.export_cases import ExportTest, files_in, modes_in
from support.terminal import run_until_bar


class Once(export_cases.Once):
    """With a Coracle."""


class Arguments(ExportTest):
    def test_wrong_arguments(self):
        self.put({"app/a": "1"})
        for mode in ("644x", "888", "4755", "200", "-644", "u+r", "7" * 30):
            self.assert_writes_nothing(2, "invalid mode", f"--mode={mode}")
        self.assert_writes_nothing(2, "mutually exclusive", "--rev=2", "--at=-1m")
        self.assert_writes_nothing(2, "omit --write-out", "-w", "json")
        self.assert_writes_nothing(2, "a COMMAND needs --watch", "--", "true")
        for flag in ("--rev=2", "--at=-1m", "--archive=file"):
            self.assert_writes_nothing(2, "--watch follows the cluster", "--watch", flag)
        self.run_failing(2, "--watch needs a DIRECTORY", "export", "app/", "--watch", "--", "true")
        self.run_failing(2, 'must end in "/"', "export", "app", self.out)
        self.run_failing(2, "needs a DIRECTORY", "export", "app/", "--mode=644")
        self.run_failing(2, "redirect the output", "export", "app/", self.home / "app.json")
        self.run_failing(2, "empty", "export", "")
        self.run_failing(2, "empty", "export", "app/", "")
        self.run_failing(1, "No such file or directory", "export", "app/", self.out / "below")
        self.assertEqual(list(self.home.iterdir()), [])

    def test_a_time_an_archive_and_a_snapshot(self):
        target, snapshot = self.directory() / "archive", self.directory() / "snapshot"
        archiver = Archiver(self, target, self.node.endpoint()).wait_for_base_backups(1)
        old = self.put({"app/a": "old"})
        next_second()
        then = f"--at={next_second()}"
        next_second()
        self.put({"app/a": "new"})
        self.put_leased({"app/lock": ""})
        archiver.wait_until_safe().stop()
        self.assertEqual(e2e.coracle("backup", snapshot, environment=self.environment).returncode, 0)
        self.assertEqual(self.exported("app/", then), {b"app/a": b"old"})

        self.node.stop()
        self.assertEqual(self.exported("app/", then, f"--archive={target}"), {b"app/a": b"old"})
        for source in (target, snapshot):
            self.assertEqual(json.loads(self.run_ok("export", "app/", f"--rev={old}", f"--archive={source}"))["revision"], old)
            out = self.directory()
            self.assertIn("left out 1 key with a lease", self.run_ok("export", "app/", out, f"--archive={source}"))
            self.assertEqual(files_in(out), {b"a": b"new"})


class Directory(ExportTest):
    def test_the_mode_ignores_the_umask(self):
        self.put({"app/a/b": "1"})
        for umask, mode, expected in (("077", "644", {"drwxr-xr-x", "-rw-r--r--"}), ("0", "0440", {"drwxr-x---", "-r--r-----"})):
            out = self.directory() / "out"
            self.run_ok("export", "app/", f"{out}/", f"--mode={mode}", prefix=["sh", "-c", f'umask {umask}; exec "$@"', "sh"])
            self.assertEqual(modes_in(out), expected)

    def test_an_existing_directory_stays_the_same_one_and_passes_on_its_group(self):
        self.put({"app/a/b": "1", "app/c": "2"})
        self.home.chmod(0o2750)
        (self.home / "lost+found").mkdir()
        before = self.home.stat()
        self.run_ok("export", "app/", ".", cwd=self.home)
        self.assertEqual((self.home.stat().st_ino, self.home.stat().st_mode), (before.st_ino, before.st_mode))
        self.assertEqual(sorted(path.name for path in self.home.iterdir()), ["a", "c", "lost+found"])
        self.assertEqual(modes_in(self.home / "a"), {"drwx--S---", "-rw-------"})

    def test_what_is_in_the_way_stays(self):
        self.put({"app/a": "1", "app/lost+found/b": "2"})
        (self.home / ".mine").write_text("mine")
        self.run_failing(1, 'isn\'t empty: it has ".mine"', "export", "app/", self.home)
        self.run_failing(1, "Not a directory", "export", "app/", self.home / ".mine")
        self.assertEqual(files_in(self.home), {b".mine": b"mine"})

        (self.out / "lost+found").mkdir(parents=True)
        self.run_failing(1, "File exists", "export", "app/", self.out)
        self.assertEqual([path.name for path in self.out.rglob("*")], ["lost+found"])

    def test_each_key_that_cannot_be_a_path_is_named(self):
        self.put({"app/!first": "", "app/a": "", "app/a.txt": "", "app/z": ""})
        for key, expected in {
            "app/../x": '"app/../x" has the name ".."',
            "app/.": '"app/." has the name "."',
            "app//etc/x": '"app//etc/x" has two slashes',
            "app/": '"app/" ends in a slash',
            "app/db/": '"app/db/" ends in a slash',
            "app/b/.git/config": '"app/b/.git/config" has the name ".git"',
            "app/b\0c": r'"app/b\x00c" has a zero byte',
            "app/" + "n" * 256: "has a name of more than 255 bytes",
            "app/" + "n/" * 1024 + "n": "has more than 2048 bytes",
            "app/a/b": '"app/a/b" needs a directory where the key "app/a" needs a file',
        }.items():
            with self.subTest(key=key[:20]):
                self.put({key: ""})
                self.assert_writes_nothing(1, expected)
                self.assertIn(key.encode(), self.exported("app/"))
                self.call("kv/deleterange", key=export_cases.encoded(key))

        self.put({f"app/folder{i}/": "" for i in range(30)})
        lines = e2e.coracle("export", "app/", self.out, environment=self.environment).stderr.splitlines()
        self.assertEqual(len(lines), 21)
        self.assertRegex(lines[-1], "30 keys can't be files, so nothing was written.*JSON works for all keys")

    def test_the_deepest_path_is_written_and_removed_with_few_descriptors(self):
        few = ["sh", "-c", 'ulimit -n 64; exec "$@"', "sh"]
        deep = "n/" * 1023 + "nn"
        revision = self.put({f"app/{deep}": "1"})
        self.put({"app/z/": ""})
        self.assert_writes_nothing(1, "ends in a slash", prefix=few)
        self.addCleanup(e2e.run, "rm", "-rf", self.out)  # too deep for Python
        self.run_ok("export", "app/", self.out, f"--rev={revision}", prefix=few)
        self.assertEqual((self.out / deep).read_text(), "1")


class Midway(ExportTest):
    """The export has written its first page when something happens."""

    def setUp(self):
        super().setUp()
        self.pairs = {b"app/%d/%d" % (i % 10, i): b"x" * 200 for i in range(1000)}
        self.put(self.pairs)

    def interrupted(self, act, *arguments):
        """Calls `act(process)` before the second page is read, and drops the connection if that returns False."""
        pages, processes = [], []

        def before_page(*_):
            pages.append(None)
            return len(pages) != 2 or act(e2e.wait_until(lambda: processes, "the process is known")[0]) is not False

        proxy = e2e.Interceptor(self.node, "KV/Range", before_page)
        processes.append(self.launch("export", "app/", *arguments, f"--endpoints={proxy.endpoint}", "--timeout=2000", stderr=subprocess.STDOUT))
        processes[0].wait(e2e.WAIT_S)
        self.assertGreater(len(pages), 1)
        return processes[0]

    def test_a_write_is_not_exported(self):
        process = self.interrupted(lambda _: self.put({"app/9/999": "new", "app/z": "new"}), self.out)
        self.assertEqual(process.returncode, 0, process.output())
        self.assertEqual({b"app/" + path: value for path, value in files_in(self.out).items()}, self.pairs)

    def compact(self, _):
        self.call("kv/compaction", revision=self.put({"other": ""}), physical=True)

    def test_a_compaction_a_signal_and_a_lost_cluster_leave_nothing(self):
        def stop(process):
            self.assertTrue(files_in(self.home))
            process.send_signal(signal.SIGTERM)
            return False

        for act, code in ((self.compact, 1), (stop, 128 + signal.SIGTERM), (lambda _: False, 4)):
            for directory in (self.out, self.home):
                process = self.interrupted(act, directory)
                self.assertEqual((process.returncode, list(self.home.iterdir())), (code, []), process.output())

    def test_a_file_that_cannot_be_written_leaves_nothing(self):
        self.put({"app/z": "x" * 100_000})
        self.assert_writes_nothing(1, 'can\'t write "z"', prefix=["sh", "-c", 'ulimit -f 10; exec "$@"', "sh"])

    def test_a_killed_export_does_not_look_complete(self):
        self.interrupted(lambda process: process.kill(), self.out)
        self.assertFalse(self.out.exists())

    def test_a_part_of_the_json_is_invalid(self):
        process = self.interrupted(self.compact)
        self.assertEqual(process.returncode, 1)
        self.assertIn('{"k":"app/0/0"', process.output())
        self.assertNotIn('"count"', process.output())

    def test_a_long_export_shows_its_progress(self):
        self.put({f"app/many/{i}": "" for i in range(20000)})
        run = run_until_bar(
            lambda: ["export", "app/", self.directory(), f"--endpoints={self.node.endpoint()}"],
            lambda bar: bar.startswith("exporting"),
            "a bar",
            until="exporting",
        )
        self.assertRegex(run.screen(), r"\Aexported 21000 keys")


if __name__ == "__main__":
    e2e.main()
