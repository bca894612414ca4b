"""Tests that code which is injected into a node can do little, and that confinement never keeps a node from serving."""

# suite: ci

import ctypes
import pathlib
import platform
import signal
import sys
import unittest

from support import cluster as e2e
from support import intruder

LANDLOCK_CREATE_RULESET = 444
HAS_LANDLOCK = ctypes.CDLL(None).syscall(LANDLOCK_CREATE_RULESET, None, ctypes.c_size_t(0), 1) > 0


@unittest.skipIf(e2e.SANITIZED, "sanitizers must be loaded first")
class IntruderTest(e2e.TestCase):
    def setUp(self):
        (self.node,) = self.cluster(1).nodes
        library = intruder.build(self.directory())
        self.node.environment = {"LD_PRELOAD": str(library), "INTRUDER_DIRECTORY": str(self.node.directory)}

    def assert_serves(self, denies_calls, denies_writes):
        """The intruder's files are beside the data directory."""
        for name in "ab":
            (self.node.directory / name).touch()
        self.node.start()
        e2e.wait_until_writable(self.node)
        log = self.node.log()
        calls = "call/" if denies_calls else "call/exec"  # a container may deny the others
        for attempts, is_denied in (calls, denies_calls), ("file/", denies_writes and HAS_LANDLOCK):
            self.assertEqual(set(intruder.outcomes(log, attempts).values()), {"denied" if is_denied else "allowed"}, log)

    def test_all_threads_are_confined(self):
        self.node.flags.append("--audit-log=/dev/null")
        self.assert_serves(denies_calls=True, denies_writes=True)
        threads = [path.read_text() for path in pathlib.Path(f"/proc/{self.node.process.pid}/task").glob("*/status")]
        self.assertIn("Name:\tdisk\n", "".join(threads))
        for status in threads:
            self.assertIn("NoNewPrivs:\t1\nSeccomp:\t2\n", status)

    def test_a_stand_in_for_etcd_is_confined_and_has_its_socket(self):
        node, socket = self.node, self.directory() / "etcd.sock"
        client, peer = f"http://{node.endpoint()}", f"http://127.0.0.1:{node.rpc_port}"
        urls = f"--listen-client-urls={client},unix://{socket}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"
        node.command = lambda: [e2e.BINARY, "etcd", f"--data-dir={node.data_dir}", f"--wal-dir={self.directory()}/new/wal", *urls]
        self.assert_serves(denies_calls=True, denies_writes=True)
        self.assertTrue(socket.is_socket())

    def test_one_setting_turns_it_off(self):
        self.node.flags.append("--confine=false")
        self.assert_serves(denies_calls=False, denies_writes=False)

    def test_a_core_file_can_be_written(self):
        self.node.flags.append("--core-dumps")
        self.assert_serves(denies_calls=True, denies_writes=False)

    def deny(self, *denials):
        if platform.machine() != "x86_64":
            self.skipTest("deny_syscalls.py needs x86-64")
        self.node.prefix = [sys.executable, e2e.REPOSITORY / "test/e2e/deny_syscalls.py", *denials, "--"]

    def test_a_kernel_without_landlock(self):
        self.deny("landlock_create_ruleset=ENOSYS")
        self.assert_serves(denies_calls=True, denies_writes=False)
        self.assertIn("running without Landlock", self.node.log())

    def test_a_kernel_whose_landlock_ignores_truncation(self):
        self.node.environment["INTRUDER_LANDLOCK_VERSION"] = "2"
        self.assert_serves(denies_calls=True, denies_writes=True)

    def test_a_file_system_on_which_rules_have_no_effect(self):
        self.deny("landlock_add_rule=EBADFD")
        self.assert_serves(denies_calls=True, denies_writes=False)

    def test_a_sandbox_that_kills_for_unknown_calls(self):
        self.deny("landlock_create_ruleset=KILL", "seccomp=KILL")
        self.assert_serves(denies_calls=False, denies_writes=False)
        self.assertIn("running without seccomp", self.node.log())


class OwnFilesTest(e2e.TestCase):
    def test_each_path_is_in_another_place(self):
        paths = {name: self.directory() / "new/path" for name in ("log-entry-path", "log-metadata-path", "raft-state-path", "snapshot-path")}
        link, audit = self.directory() / "link", self.directory() / "audit.log"
        link.symlink_to(audit)
        (node,) = self.cluster(1, paths | {"audit-log": link}).start().nodes
        e2e.wait_until_writable(node)

        audit.rename(audit.with_suffix(".1"))
        node.process.send_signal(signal.SIGUSR1)
        e2e.wait_until(lambda: e2e.accepts_write(node) and audit.exists(), "a new audit log")
        self.assertEqual(node.stop(), 0)


if __name__ == "__main__":
    e2e.main()
