"""Tests that `coracle archive check --restore` passes only if the archive restores the cluster's data, and has no side effects."""

# suite: nightly
# needs: libfaketime

import contextlib
import glob
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import subprocess
import unittest

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, call, encoded, put
from support.terminal import run_until_bar


def process_status(pid):
    """Returns the fields of /proc/PID/stat after the name: the state, the parent, and so on."""
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return ["X", "0"]


class DrillCase(archiver.TestCase):
    def setUp(self):
        self.node = self.cluster(1).start().nodes[0]
        e2e.wait_until_writable(self.node)
        self.target, self.temporary = self.directory() / "archive", self.directory()

    def archive(self, *flags):
        writer = Archiver(self, self.target, self.node.endpoint(), *flags).wait_until_safe()
        writer.stop()

    def arguments(self, *flags):
        return ["archive", "check", str(self.target), "--restore", f"--endpoints={self.node.endpoint()}", *flags]

    def drill(self, *flags, environment=None, **named):
        done = e2e.coracle(*self.arguments(*flags), environment={"TMPDIR": str(self.temporary), **(environment or {})}, **named)
        self.assertEqual(list(self.temporary.iterdir()), [])
        return done

    def result(self, outcome, code=None, *flags, **named):
        done = self.drill("--json", *flags, **named)
        result = json.loads(done.stdout)
        self.assertEqual((result["result"], result.get("error", {}).get("code")), (outcome, code), done)
        self.assertEqual(done.returncode, 0 if outcome == "passed" else 1, done)
        return result

    def compact(self):
        call(self.node, "kv/compaction", {"revision": put(self.node, "newest")})


class ComparisonTest(DrillCase):
    def test_an_encrypted_archive_passes_while_the_cluster_moves_on(self):
        key = self.directory() / "key"
        key.touch(0o600)
        key.write_text(os.urandom(32).hex())
        for i in range(30):
            put(self.node, f"copied/{i}")
        writer = Archiver(self, self.target, self.node.endpoint(), f"--key-file={key}").wait_until_safe()
        call(self.node, "lease/grant", {"ID": 7, "TTL": 1000})
        put(self.node, "leased", lease=7)
        call(self.node, "kv/deleterange", {"key": encoded("copied/3")})
        revision = put(self.node, "copied/4", "changed")
        writer.wait_until_safe().stop()
        newest = put(self.node, "copied/5", "not archived")

        result = self.result("passed", None, f"--key-file={key}")
        expected = {"revision": revision, "cluster_revision": newest, "keys": 31, "skipped_keys": 0, "leases": 1, "reported": True}
        self.assertEqual({name: result[name] for name in expected}, expected)
        done = self.drill(f"--key-file={key}")
        self.assertRegex(done.stdout, rf"^restore drill passed: revision {revision},.*\n.*31 keys, 1 lease\n.*1 newer revision\n")
        self.assertEqual(done.stderr, "")
        self.assertEqual(put(self.node, "next"), newest + 1, "the drill wrote no key")
        self.assertIn("key", self.result("failed", "io")["error"]["message"])

    def test_each_kind_of_difference_is_found(self):
        """The node's disk is rolled back, and the node then writes a different history under the same cluster ID."""

        def write(is_first):
            for lease, ttl in (1, 1000), (2, 1000), (3, 1000 if is_first else 2000):
                call(self.node, "lease/grant", {"ID": lease, "TTL": ttl})
            put(self.node, "a value", "one" if is_first else "two")
            put(self.node, "b first only" if is_first else "z second only")
            put(self.node, "c lease", lease=1 if is_first else 2)
            put(self.node, "d ttl", lease=3)
            for key in "e version", "e version" if is_first else "f version", "f version":
                put(self.node, key)
            put(self.node, "g equal")

        stale_disk = self.directory() / "old"
        self.node.stop()
        shutil.copytree(self.node.data, stale_disk)
        self.node.start()
        e2e.wait_until_writable(self.node)
        write(True)
        self.archive()
        self.result("passed")

        self.node.stop()
        shutil.rmtree(self.node.data)
        shutil.copytree(stale_disk, self.node.data)
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.result("failed", "future_revision")
        write(False)
        differences = [
            '"a value": the values differ',
            '"b first only": only in the archive',
            '"c lease": the leases differ',
            '"d ttl": its lease has a different TTL',
            '"e version": the revisions or versions differ',
            '"f version": the revisions or versions differ',
            '"z second only": missing from the archive',
        ]
        self.assertEqual(self.result("failed", "corrupt")["examples"], differences)
        done = self.drill()
        self.assertEqual(done.stdout.splitlines(), [f"key {line}" for line in differences])
        self.assertRegex(done.stderr, "the restore drill failed: .* in 7 keys")

        # Without the history, a key that only the archive has may have been deleted since.
        self.compact()
        self.assertEqual(self.result("failed", "corrupt")["examples"], differences[:1] + differences[2:])

    def test_after_a_compaction_it_compares_what_it_can_and_says_so(self):
        for i in range(9):
            put(self.node, f"key/{i}")
        self.archive()
        put(self.node, "key/0", "changed")
        call(self.node, "kv/deleterange", {"key": encoded("key/1")})
        self.compact()
        result = self.result("passed")
        self.assertEqual((result["keys"], result["skipped_keys"]), (10, 2))
        self.assertRegex(self.drill().stdout, "matching the cluster: 8 keys.*\n  not compared: 2 keys")

        call(self.node, "kv/deleterange", {"key": encoded("key/"), "range_end": encoded("key0")})
        self.result("incomplete", "compacted")

    def test_a_missing_archive_a_corrupt_one_and_that_of_another_cluster_fail(self):
        self.result("failed", "io")
        self.archive()
        own, self.node = self.node, self.cluster(1).start().nodes[0]
        e2e.wait_until_writable(self.node)
        self.result("failed", "wrong_cluster")

        self.node = own
        self.result("passed")
        for file in self.target.rglob("*"):
            if file.is_file() and file.stat().st_size > 0:
                file.write_bytes(file.read_bytes()[:-1])
        self.assertEqual(json.loads(self.drill("--json").stdout)["result"], "failed")

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_an_old_archive_fails_only_if_it_lacks_changes(self):
        (library,) = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")
        later = {"LD_PRELOAD": library, "FAKETIME": "+20m", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.archive()
        self.result("passed", environment=later)
        put(self.node, "not archived")
        self.assertIn("minutes behind", self.result("failed", "precondition_failed", environment=later)["error"]["message"])

        self.archive("--interval=30m")
        put(self.node, "not due yet")
        self.result("passed", environment=later)

    def test_doctor_and_the_metrics_get_each_result(self):
        def has_passed():
            text = self.node.request("GET", "/metrics").body.decode()
            (value,) = re.findall(rf'^coracle_archive_drill_passed{{target="[^"]*{self.target}"}} (\S+)$', text, re.M)
            return float(value) == 1

        def doctor():
            return " ".join(e2e.coracle("doctor", f"--endpoints={self.node.endpoint()}").stdout.split())

        self.archive()
        self.result("incomplete", "no_space", environment={"TMPDIR": str(self.temporary / "missing")})
        self.assertFalse(has_passed())
        self.assertRegex(doctor(), "restore drill of the archive failed .*it couldn't run: .*TMPDIR")
        self.result("passed")
        self.assertTrue(has_passed())
        self.assertNotIn("drill of the archive failed", doctor())

    def test_without_the_cluster_nothing_passes(self):
        self.archive()
        self.node.stop()
        done = self.drill("--timeout=200")
        self.assertEqual((done.returncode, done.stdout), (4, ""), done)
        self.assertRegex(done.stderr, "the restore drill couldn't run: .*\n(.*\n)*warning: .*`coracle doctor` won't show it")

    def test_a_useless_temporary_directory_is_not_the_fault_of_the_archive(self):
        self.archive()
        for directory, code in (self.temporary / "missing", "no_space"), ("/proc", "io"):
            self.assertIn("TMPDIR", self.result("incomplete", code, environment={"TMPDIR": str(directory)})["error"]["message"])

    def test_the_flags_of_the_archiver_are_accepted(self):
        """Both services of the package get ARCHIVE_FLAGS."""
        self.archive()
        flags = re.findall(r"^  (--[\w-]+)(=?)", self.succeeds("archive", "--help"), re.M)
        self.assertIn(("--keep", "="), flags)
        self.result("passed", None, *[name + (equals and "=2") for name, equals in flags if name != "--key-file"])


class SafetyTest(DrillCase):
    def archive_large_data(self):
        for batch in range(20):
            values = (encoded("secret" + e2e.incompressible(12_000)) for _ in range(50))
            puts = [{"request_put": {"key": encoded(f"{batch}/{i}"), "value": value}} for i, value in enumerate(values)]
            call(self.node, "kv/txn", {"success": puts})
        self.archive()

    def paused_while_restoring(self):
        """Returns the drill, and the pid of its worker, which is paused while it has a temporary directory."""

        def has_snapshot():
            with contextlib.suppress(FileNotFoundError):
                return any(self.temporary.glob("*/member/snapshot/*.snap"))

        def attempt():
            environment = {**e2e.clean_environment(), "TMPDIR": str(self.temporary)}
            drill = subprocess.Popen([e2e.BINARY, *self.arguments()], env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
            self.addCleanup(drill.communicate)
            self.addCleanup(drill.kill)
            worker = None
            while drill.poll() is None and not (worker and has_snapshot()):
                worker = worker or next((int(p) for p in os.listdir("/proc") if process_status(p)[1] == str(drill.pid)), None)
            with contextlib.suppress(ProcessLookupError):
                if drill.poll() is None:
                    os.kill(worker, signal.SIGSTOP)
                    e2e.wait_until(lambda: process_status(worker)[0] in "TZX", "the worker is paused")
                    if has_snapshot():
                        return drill, worker
                    os.kill(worker, signal.SIGCONT)
            self.assertEqual(drill.wait(e2e.WAIT_S), 0)

        return e2e.wait_until(attempt, "the worker is caught restoring")

    def test_it_yields_to_a_node_and_no_kill_leaves_data_behind(self):
        self.archive_large_data()
        drill, worker = self.paused_while_restoring()
        self.assertEqual(pathlib.Path(f"/proc/{worker}/oom_score_adj").read_text(), "1000\n")
        self.assertGreaterEqual(os.getpriority(os.PRIO_PROCESS, worker), 10)
        self.assertEqual(resource.prlimit(worker, resource.RLIMIT_CORE)[0], 1)  # not even to a pipe
        self.assertNotEqual(resource.prlimit(worker, resource.RLIMIT_DATA)[0], resource.RLIM_INFINITY)
        (directory,) = self.temporary.iterdir()
        self.assertEqual(directory.stat().st_mode & 0o777, 0o700)
        self.succeeds(*self.arguments(), environment={"TMPDIR": str(self.temporary)})
        self.assertTrue(directory.exists(), "a second drill leaves the directory of the first alone")

        os.kill(worker, signal.SIGKILL)
        self.assertEqual(drill.wait(e2e.WAIT_S), 1)
        self.assertRegex(drill.stderr.read(), b"couldn't run: .* ran out of memory")
        self.assertEqual(list(self.temporary.iterdir()), [])

        drill, worker = self.paused_while_restoring()
        drill.terminate()
        self.assertEqual(drill.wait(e2e.WAIT_S), -signal.SIGTERM)
        self.assertEqual((list(self.temporary.iterdir()), process_status(worker)[0]), ([], "X"))

        drill, worker = self.paused_while_restoring()
        drill.kill()
        e2e.wait_until(lambda: process_status(worker)[0] in "ZX", "the worker exits with the drill")
        for file in self.temporary.rglob("*"):
            self.assertTrue(file.is_symlink() or file.is_dir() or b"secret" not in file.read_bytes(), file)
        self.result("passed")  # which removes the abandoned directory

    def test_it_shows_progress_on_a_terminal(self):
        self.archive_large_data()
        run = run_until_bar(self.arguments, bool, "a bar", until="\x1b[K")
        self.assertRegex(run.screen(), r"\Arestore drill passed")

    @unittest.skipIf(e2e.SANITIZED, "sanitizers don't start under a memory limit")
    def test_it_does_not_start_without_the_memory(self):
        self.archive_large_data()
        result = self.result("passed")
        self.assertLess(result["memory_peak_bytes"], result["memory_estimate_bytes"])
        result = self.result("incomplete", "no_space", prefix=["prlimit", f"--data={result['memory_estimate_bytes'] - 1}"])
        self.assertRegex(result["error"]["message"], r"^not enough memory: the drill needs about \d+ MB")
        self.assertEqual(result["revision"], 0, "nothing was loaded")


if __name__ == "__main__":
    e2e.main()
