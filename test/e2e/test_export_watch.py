#!/usr/bin/env python3
"""`coracle export --watch`. test/compat/etcd/test_export.py runs some of the cases against an etcd."""

# suite: ci
# needs: mount strace

import contextlib
import itertools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import unittest

from support import cluster as e2e
from support import export_cases
from support.export_cases import WatchTest, encoded, files_in, modes_in


class Watch(export_cases.Watch):
    """With a Coracle."""


class Command(WatchTest):
    def setUp(self):
        super().setUp()
        self.put({"app/a": "1"})

    def test_a_failure_is_retried_with_backoff_and_a_new_state_resets_that(self):
        process = self.watch(script="test -e works && touch succeeded")
        self.wait_for_log(process, "sh exited with code 1; retrying in 2 s")
        self.put({"app/a": "2"})
        self.wait_for_log(process, "retrying in 1 s", count=2)
        (self.work / "works").touch()
        self.wait_for(process, (self.work / "succeeded").exists, "the command has run again")
        self.assertEqual(self.runs()[-1], "2")

    def test_a_version_that_fails_its_check_never_becomes_current(self):
        check = f'--check-command=cd {self.work}; cat "$CORACLE_EXPORT_DIRECTORY/a" >>checks; grep -qv broken "$CORACLE_EXPORT_DIRECTORY/a" && ! test -e off'
        process = self.watch(check, script='cat "$CORACLE_EXPORT_DIRECTORY/a" >loaded')
        self.wait_for_runs(process, "1")
        for value in "broken", "broken again":
            revision = self.put({"app/a": value})
            self.wait_for_log(process, f"the keys of revision {revision} failed the check, which exited with code 1")
            self.assertEqual(files_in(self.current), {b"a": b"1"})

        # A check may also fail for another reason than the files.
        (self.work / "off").touch()
        self.wait_for_log(process, f"revision {self.put({'app/a': '2'})} failed the check")
        (self.work / "off").unlink()
        self.wait_for(process, lambda: (self.work / "loaded").read_text() == "2", "the command has got the new directory")
        self.assertEqual((self.runs(), self.entries()), (["1", "2"], [".coracle-export", "current", "version-1", "version-2"]))

    def test_a_failing_check_that_leaves_a_file_is_not_repeated(self):
        process = self.watch('--check-command=touch "$CORACLE_EXPORT_DIRECTORY/log"; false')
        self.wait_for_log(process, "current doesn't exist yet; waiting for a change")
        self.assertEqual(self.entries(), [".coracle-export", "version-1"])

    def test_the_last_version_that_was_reloaded_stays(self):
        for values in ("1", "2", "bad-3"), ("bad-4", "bad-5"):
            self.put({"app/a": values[0]})
            process = self.watch(script=f"grep -qv bad {self.current}/a")
            for value in values:
                self.put({"app/a": value})
                self.wait_for(process, lambda value=value: self.runs()[-1:] == [value], f"the command has seen {value}")
            if value == "bad-5":
                self.wait_until_pruned(process, "version-2", "version-4", "version-5")
            self.end(process)

    def test_a_failing_log_stops_no_reload(self):
        process = self.watch(prefix=["sh", "-c", 'exec "$@" >/dev/full 2>&1', "sh"])
        self.wait_for_runs(process, "1")
        self.put({"app/a": "2"})
        self.wait_for_runs(process, "1", "2")

    def test_a_misspelled_command_is_an_error(self):
        self.run_failing(1, "can't run no-such-command: command not found", "export", "app/", self.out, "--watch", "--", "no-such-command")

    def test_a_signal_reaches_the_command_and_the_export_waits_for_it(self):
        process = self.watch(script="trap 'sleep 0.2; touch stopped; exit 1' TERM; touch ready; while :; do sleep 0.02; done 2>/dev/null")
        self.wait_for(process, (self.work / "ready").exists, "the command runs")
        self.assertEqual(self.end(process, signal.SIGTERM), 0)
        self.assertTrue((self.work / "stopped").exists())
        self.assertNotIn("retrying", process.log())

    def test_it_gets_no_credentials_and_wrong_ones_are_an_error(self):
        self.run_ok("user", "add", "root", "--new-user-password-file=-", stdin="secret-word\n")
        self.run_ok("user", "grant-role", "root", "root")
        self.assertEqual(e2e.coracle("auth", "enable", environment=self.environment).returncode, 0)
        self.environment |= {"CORACLE_USER": "root", "CORACLE_PASSWORD": "wrong", "OTHER": "inherited"}
        self.run_failing(1, "password", "export", "other/", self.out, "--watch")

        self.environment |= {"CORACLE_PASSWORD": "secret-word", "ETCDCTL_PASSWORD": "secret-word"}
        process = self.watch(script="env > new; mv new variables")
        self.wait_for(process, (self.work / "variables").exists, "the command has run")
        variables = (self.work / "variables").read_text()
        self.assertIn("OTHER=inherited", variables)
        self.assertNotRegex(variables, "secret-word|CORACLE_USER")

        self.stop_server()  # which invalidates the auth token
        self.node.start()
        e2e.wait_until(lambda: e2e.coracle("put", "app/a", "2", environment=self.environment).returncode == 0, "a write succeeds")
        self.wait_for_runs(process, "1", "2")

    def test_an_unused_password_file_may_name_a_descriptor_that_was_not_inherited(self):
        for count, fd in enumerate((3, 4, 6, 7), 1):
            self.environment["CORACLE_PASSWORD_FILE"] = f"/dev/fd/{fd}"
            process = self.watch()
            self.wait_for_runs(process, *["1"] * count)
            self.assertEqual(self.end(process, signal.SIGTERM), 0)

    def test_it_cant_read_the_password_from_an_inherited_descriptor(self):
        (self.work / "password").write_text("secret-word\n")
        self.run_ok("user", "add", "root", f"--new-user-password-file={self.work}/password")
        self.run_ok("user", "grant-role", "root", "root")
        self.assertEqual(e2e.coracle("auth", "enable", environment=self.environment).returncode, 0)
        for path, fd in ("/dev/fd/7", 7), ("-", 0):
            opener = ["sh", "-c", f'exec "$@" {fd}<{self.work}/password', "sh"]
            process = self.watch("--user=root", f"--password-file={path}", prefix=opener, script=f"cat /dev/fd/{fd} > new; mv new seen{fd}")
            self.wait_for(process, (self.work / f"seen{fd}").exists, "the command has run")
            self.assertEqual((self.work / f"seen{fd}").read_text(), "")

            self.stop_server()  # so that it has to log in again
            self.node.start()
            put = ["put", "app/a", f"after-{fd}", "--user=root:secret-word"]
            e2e.wait_until(lambda put=put: e2e.coracle(*put, environment=self.environment).returncode == 0, "a write succeeds")
            self.wait_for(process, lambda fd=fd: self.runs()[-1] == f"after-{fd}", "the command has seen the write")
            self.end(process)


class Directory(WatchTest):
    def setUp(self):
        super().setUp()
        self.put({"app/a": "1", "app/d/b": "1"})

    def advance(self, process, *values):
        for value in values:
            self.put({"app/a": value})
            self.wait_for(process, lambda value=value: self.runs()[-1:] == [value], f"the command has seen {value}")

    def test_it_belongs_to_one_export_of_one_prefix(self):
        (self.work / "mine").touch()
        self.run_failing(1, "isn't empty", "export", "app/", self.work, "--watch")
        self.assertEqual(os.listdir(self.work), ["mine"])

        process = self.watch("--json")
        self.wait_for_runs(process, "1")
        self.assertEqual(json.loads(process.output())["count"], 2)
        self.run_failing(1, "in use by another export", "export", "app/", self.out, "--watch")
        self.run_failing(1, "in use by another export", "export", "app/", self.out)
        self.end(process)
        self.run_failing(1, 'has the export of another prefix, "app/"', "export", "app/d/", self.out, "--watch")
        self.run_failing(1, "isn't empty", "export", "app/", self.out)
        self.assertEqual(files_in(self.current), {b"a": b"1", b"d/b": b"1"})

    def test_only_its_own_files_are_deleted(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        (self.current / "d/mine").write_text("inside")
        (self.out / "version-2").mkdir()
        (self.out / "version-2/a").write_text("same name")
        self.advance(process, "2")

        # Through this link, the path d/b leads to somebody else's file.
        (self.work / "b").write_text("elsewhere")
        shutil.rmtree(self.current / "d")
        (self.current / "d").symlink_to(self.work)
        self.advance(process, "3", "4")
        self.age_versions()
        self.wait_for_log(process, "stays, because it has files", count=2)

        self.assertEqual(files_in(self.out / "version-1"), {b"d/mine": b"inside"})
        self.assertEqual(files_in(self.out / "version-2"), {b"a": b"same name"})
        self.assertEqual(os.listdir(self.out / "version-3"), ["d"])
        self.assertEqual((self.work / "b").read_text(), "elsewhere")
        self.assertIn("version-1 stays, because it has files that the export didn't write", process.log())

        self.current.unlink()
        self.current.write_text("mine")
        self.put({"app/a": "5"})
        self.wait_for_log(process, "current isn't the export's link")
        self.assertEqual(self.current.read_text(), "mine")
        self.current.unlink()
        self.wait_for_runs(process, "1", "2", "3", "4", "5")

    def test_a_corrupt_manifest_deletes_nothing_outside_its_version(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        (self.out / "mine").touch()
        with (self.out / ".coracle-export/1").open("a") as manifest:
            manifest.write(f"../mine\0../../mine\0{self.out}/mine\0\0/\0{'n/' * 3000}\0cut off")
        self.advance(process, "2", "3")
        self.wait_until_pruned(process, "mine", "version-2", "version-3")

    def test_a_restart_repairs_the_files_and_applies_a_new_mode(self):
        def restart(*flags):
            count = len(self.runs())
            process = self.watch(*flags)
            self.wait_for_runs(process, *["1"] * (count + 1))
            self.end(process)
            return os.readlink(self.current)

        self.assertEqual((restart(), restart()), ("version-1", "version-1"))
        (self.current / "a").write_text("edited")
        self.assertEqual(restart(), "version-2")
        self.assertEqual(restart("--mode=644"), "version-3")
        self.assertEqual(modes_in(self.current), {"drwxr-xr-x", "-rw-r--r--"})
        self.assertEqual(self.out.stat().st_mode & 0o777, 0o755)

        self.assertEqual(restart("--mode=640"), "version-4")
        self.assertEqual((self.out / "version-3").stat().st_mode & 0o777, 0o750)

    def test_a_directory_of_the_operator_keeps_its_mode(self):
        self.out.mkdir(0o700)
        self.wait_for_runs(self.watch("--mode=644"), "1")
        self.assertEqual(self.out.stat().st_mode & 0o777, 0o700)

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_the_owner_gets_the_files_but_not_the_directory(self):
        def restart(*flags):
            count = len(self.runs())
            process = self.watch(*flags)
            self.wait_for_runs(process, *["1"] * (count + 1))
            self.end(process)
            return {(path.stat().st_uid, path.stat().st_gid) for path in (self.current, *self.current.rglob("*"))}

        def can_read(uid, path):
            command = "setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "cat", path
            return subprocess.run(command, cwd=self.out, capture_output=True).returncode == 0

        self.assertEqual(restart(), {(0, 0)})
        self.assertEqual(restart("--owner=nobody:4321"), {(65534, 4321)})
        self.assertEqual((can_read(65534, "current/d/b"), can_read(1234, "current/d/b"), self.out.stat().st_uid), (True, False, 0))
        self.assertEqual(restart("--owner=1234"), {(1234, 0)})
        self.assertEqual((can_read(1234, "current/a"), can_read(65534, "current/a"), can_read(65534, "version-2/a")), (True, False, False))
        self.assertEqual(restart("--owner=:4321"), {(0, 4321)})
        self.assertEqual((can_read(4321, "current/d/b"), can_read(1234, "current/d/b")), (True, False))
        self.assertEqual(restart(), {(0, 0)})
        self.run_failing(2, '"no-such-user" isn\'t in /etc/passwd', "export", "app/", self.out, "--watch", "--owner=no-such-user:root")

    @unittest.skipUnless(os.geteuid() == 0, "only root can drop a capability")
    def test_an_owner_needs_the_privilege(self):
        process = self.launch("export", "app/", self.out, "--watch", "--owner=4321", stderr=subprocess.STDOUT, prefix=("setpriv", "--bounding-set=-chown"))
        e2e.wait_until(lambda: "--owner needs root or CAP_CHOWN" in process.output(), "the export names what it lacks")

    def test_an_owner_who_couldnt_read_the_files_is_rejected(self):
        self.out.mkdir()
        command = "export", "app/", self.out, "--watch"
        for mode, owner in (0o700, "4321"), (0o750, "4321"), (0o750, ":4321"), (0o700, f":{self.out.stat().st_gid}"):
            self.out.chmod(mode)
            self.run_failing(1, "chmod go+x", *command, f"--owner={owner}")
        self.run_failing(2, "use 0640", *command, "--owner=:4321", "--mode=0600")

    def test_an_unchanged_file_is_not_written_again(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        self.advance(process, "2")
        self.assertTrue((self.current / "d/b").samefile(self.out / "version-1/d/b"))
        self.assertEqual(files_in(self.out / "version-1"), {b"a": b"1", b"d/b": b"1"})

    def test_a_removed_link_or_file_returns_without_a_change(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        for remove in self.current.unlink, (self.current / "d/b").unlink, lambda: shutil.rmtree(self.current.resolve()):
            remove()
            self.wait_for(process, (self.current / "d/b").exists, "the file is back")
        self.stop_server()
        self.current.unlink()
        self.wait_for(process, (self.current / "d/b").exists, "the link is back without the cluster")

    def test_a_replaced_directory_ends_the_export(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        temporary = shutil.ignore_patterns(".unfinished-*")  # the export may still be recording that its command has run
        shutil.copytree(self.out.rename(self.home / "old"), self.out, symlinks=True, ignore=temporary)
        self.assertEqual(process.wait(e2e.WAIT_S), 1)
        self.assertIn("was deleted or replaced", process.log())

    def test_a_restart_keeps_the_versions_if_somebody_has_changed_the_link(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        self.advance(process, "2")
        self.end(process)
        self.current.unlink()
        self.current.symlink_to(self.out / "version-1")
        self.run_failing(1, "has the export of another prefix", "export", "app/d/", self.out, "--watch")

        process = self.watch()
        self.wait_for_log(process, "current isn't the export's link")
        self.assertEqual(files_in(self.current), {b"a": b"1", b"d/b": b"1"})
        self.current.unlink()
        self.wait_for_runs(process, "1", "2", "2")
        self.assertEqual(self.entries(), [".coracle-export", "current", "version-1", "version-2", "version-3"])
        self.advance(process, "3")
        self.wait_until_pruned(process, "version-3", "version-4")

    def test_a_deleted_directory_ends_the_export(self):
        process = self.watch()
        self.wait_for_runs(process, "1")
        shutil.rmtree(self.out)
        self.put({"app/a": "2"})
        self.assertEqual(process.wait(e2e.WAIT_S), 1)
        self.assertIn("was deleted", process.log())

    @unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
    def test_a_mount_point_that_fills_up(self):
        self.out.mkdir()
        mount = f'mount -t tmpfs -o size=1m none "{self.out}" && exec "$@"'
        process = self.watch(prefix=["unshare", "--mount", "sh", "-c", mount, "sh"])
        self.wait_for_runs(process, "1")
        inside = pathlib.Path(f"/proc/{process.pid}/root{self.out}")
        (inside / "filler").write_bytes(bytes(700_000))
        self.put({"app/a": "2", "app/large": "x" * 500_000})
        self.wait_for_log(process, "No space left on device")
        self.assertEqual(files_in(inside / "current"), {b"a": b"1", b"d/b": b"1"})
        (inside / "filler").unlink()
        self.wait_for_runs(process, "1", "2")

    def test_a_kill_at_each_change_of_the_directory(self):
        """strace kills the export before its nth system call of a kind. `kill` ends an export that has got further."""
        numbers = itertools.count(2)

        def run(*prefix):
            command = ["--", "sh", "-c", "kill -TERM $(cat pid); exec sleep 60"]
            self.age_versions()
            starter = [*prefix, "sh", "-c", 'echo $$ > pid; exec "$@"', "sh"]
            environment = self.environment | {"ASAN_OPTIONS": "detect_leaks=0"}  # the leak check doesn't work under strace
            return e2e.coracle("export", "app/", self.out, "--watch", *command, prefix=starter, cwd=self.work, environment=environment)

        def change():
            value = b"%d" % next(numbers)
            self.put({"app/a": value, "app/d/b": value})
            return {b"a": value, b"d/b": value}

        for is_first, name in itertools.product((True, False), ("mkdirat", "fchmod", "fsync", "symlinkat", "?renameat,?renameat2", "unlinkat")):
            for nth in itertools.count(1):
                if is_first:
                    shutil.rmtree(self.out, ignore_errors=True)
                old, new = files_in(self.current), change()
                result = run("strace", "-o/dev/null", f"--trace={name}", f"--inject={name}:signal=KILL:when={nth}")
                self.assertIn(files_in(self.current), (old, new), (name, nth))

                # The next run finishes, and the one after it leaves nothing but two versions.
                for expected in (new, None):
                    expected = expected or change()
                    restarted = run()
                    self.assertEqual((restarted.returncode, restarted.stderr, files_in(self.current)), (0, "", expected), (name, nth))
                self.assertEqual((len(self.entries()), len({*os.listdir(self.out / ".coracle-export")} - {"created"})), (4, 3), (name, nth))
                if result.returncode == 0:
                    self.assertGreater(nth, 1, name)
                    break
                self.assertEqual(result.returncode, -signal.SIGKILL, result)


class Cluster(WatchTest):
    SIZE = 3

    def put_anywhere(self, pairs, among):
        def succeeds():
            self.node = self.nodes.wait_for_leader(among)
            with contextlib.suppress(OSError):
                return self.put(pairs)

        e2e.wait_until(succeeds, "a write succeeds")

    def test_a_reader_sees_one_version_while_the_leader_is_killed(self):
        def state(number):
            return {b"a": b"%d" % number} | {b"%d/%d" % (number % 3, i): b"%d" % number for i in range(40)}

        def write(number):
            before = f"app/{(number - 1) % 3}"
            old = {"request_delete_range": {"key": encoded(before + "/"), "range_end": encoded(before + "0")}}
            puts = [{"request_put": {"key": encoded(b"app/" + path), "value": encoded(value)}} for path, value in state(number).items()]
            self.node = self.nodes.wait_for_leader(self.nodes.running())
            with contextlib.suppress(OSError):
                return self.call("kv/txn", success=[old, *puts])

        def read():
            while not done.is_set():
                version = self.current.resolve()
                with contextlib.suppress(FileNotFoundError):
                    files = files_in(version)
                    if version.exists():
                        seen.append(files)

        def write_until(run_count):
            def is_enough():
                number = next(numbers)
                e2e.wait_until(lambda: write(number), "a write succeeds")
                return number if len(self.runs()) >= run_count else None

            return e2e.wait_until(is_enough, f"{run_count} runs")

        numbers, done, seen = itertools.count(1), threading.Event(), []
        leader = self.nodes.wait_for_leader()
        process = self.watch(f"--endpoints={leader.endpoint()},{self.nodes.endpoints()}")
        write_until(1)
        reader = threading.Thread(target=read)
        reader.start()
        try:
            write_until(3)
            leader.kill()
            last = write_until(6)
            self.wait_for(process, lambda: self.runs()[-1] == str(last), "the export has caught up")
        finally:
            done.set()
            reader.join()
        self.assertGreater(len({files[b"a"] for files in seen}), 3)
        for files in seen:
            self.assertEqual(files, state(int(files[b"a"])))

    def test_a_member_that_hangs(self):
        self.put({"app/a": "1"})
        member, *others = self.nodes.nodes
        process = self.watch()
        self.wait_for_runs(process, "1")
        member.pause()
        self.addCleanup(member.resume)
        self.put_anywhere({"app/a": "2"}, others)
        self.wait_for_runs(process, "1", "2")

    def test_a_member_that_is_cut_off(self):
        self.put({"app/a": "1"})
        member, *others = self.nodes.nodes
        process = self.watch(f"--endpoints={member.endpoint()}", "--timeout=1000")
        self.wait_for_runs(process, "1")
        for node in others:
            node.pause()
        self.wait_for_log(process, "current keeps its last state")
        for node in others:
            node.resume()
        self.put_anywhere({"app/a": "2"}, self.nodes.nodes)
        self.wait_for_runs(process, "1", "2")


if __name__ == "__main__":
    e2e.main()
