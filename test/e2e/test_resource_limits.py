#!/usr/bin/env python3
"""Tests nodes on systems that run out of threads or file descriptors, or that deny system calls."""

# suite: ci

import errno
import os
import pathlib
import platform
import resource
import shutil
import subprocess
import sys
import unittest

from support import cluster as e2e

DENY_SYSCALLS = pathlib.Path(__file__).with_name("deny_syscalls.py")
ANOTHER_USER = 54321  # has no other processes that would count toward the limit

# A node must serve in all of these environments.
ENVIRONMENTS = {
    "a container without io_uring": ["io_uring_setup=EPERM"],
    "an old Docker": ["clone3=EPERM", "pwritev2=EPERM"],
    "an old kernel": ["io_uring_setup=ENOSYS", "clone3=ENOSYS", "pwritev2=ENOSYS", "getrandom=ENOSYS"],
    "NFS": ["fallocate=EOPNOTSUPP", "flock=ENOLCK"],
    "a machine without inotify instances": ["inotify_init1=EMFILE"],
    "a strict profile": ["prlimit64=EPERM", "getrandom=EPERM", "io_getevents=EPERM", "fallocate=EPERM"],
    "a file system without statistics": ["statfs=ENOSYS", "fstatfs=ENOSYS"],
}


class ResourceLimitsTest(e2e.TestCase):
    def node(self, work_dir, prefix=(), flags=()):
        api, rpc = e2e.free_ports(2)
        flags = ["--single-node", f"--api-port={api}", f"--rpc-port={rpc}", *flags]
        node = e2e.Node("one", work_dir, ("127.0.0.1", api), ("127.0.0.1", rpc), flags, prefix)
        self.addCleanup(node.end)
        return node

    def denying(self, work_dir, denials):
        return self.node(work_dir, [sys.executable, DENY_SYSCALLS, *denials, "--"])

    def build_broken_features(self):
        library = self.directory() / "broken_features.so"
        e2e.run("cc", "-shared", "-fPIC", "-o", library, e2e.REPOSITORY / "test/e2e/broken_features.c", "-ldl")
        return library

    def assert_keeps_data(self, node):
        for i in range(2):
            node.start()
            e2e.wait_until_writable(node)
            self.assertEqual(node.request("PUT", f"/v1/data/{i}", e2e.incompressible(1_000_000).encode()).status, 200)
            node.kill()
        node.start()
        e2e.wait_until_writable(node)
        self.assertEqual(len(node.request("GET", "/v1/data/0").json()["v"]), 1_000_000)

    def assert_exits(self, node, text):
        self.assertIn(node.wait(), (1, 2))
        self.assertIn(text, node.log())

    @unittest.skipUnless(platform.machine() == "x86_64" and not e2e.SANITIZED, "sanitizers need some of these calls")
    def test_denied_system_calls(self):
        for name, denials in ENVIRONMENTS.items():
            with self.subTest(name):
                self.assert_keeps_data(self.denying(self.directory(), denials))

    @unittest.skipUnless(platform.machine() == "x86_64" and not e2e.SANITIZED, "sanitizers must be loaded first")
    def test_features_that_fail_late(self):
        library = self.build_broken_features()
        for feature, number in ("ring", errno.EPERM), ("open", errno.EOPNOTSUPP), ("open", errno.EPERM), ("transfer", errno.EOPNOTSUPP):
            with self.subTest(f"{feature}: {errno.errorcode[number]}"):
                broken = ["env", f"LD_PRELOAD={library}", f"BROKEN_FEATURE={feature}", f"BROKEN_ERRNO={number}"]
                node = self.node(self.directory(), [sys.executable, DENY_SYSCALLS, "fadvise64=ENOSYS", "--", *broken])
                self.assert_keeps_data(node)
                if f"broken: {feature}" not in node.log():
                    self.skipTest("this system lacks the feature anyway")

    @unittest.skipUnless(not e2e.SANITIZED, "sanitizers must be loaded first")
    def test_a_backup_is_complete_or_fails_if_a_sector_of_the_snapshot_wears_out_at_any_read(self):
        node = self.node(self.directory(), flags=["--compression=off"])
        node.start()
        e2e.wait_until_writable(node)
        for i in range(30):
            revision = node.request("PUT", f"/v1/data/{i}", b"v" * 120_000).json()["revision"]
        self.assertEqual(node.request("POST", "/v3/kv/compaction", {"revision": revision}).status, 200)
        self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        node.stop()

        broken = {"LD_PRELOAD": str(self.build_broken_features()), "BROKEN_FEATURE": "sector", "BROKEN_ERRNO": str(errno.EIO)}
        without_aio = [sys.executable, DENY_SYSCALLS, "io_setup=ENOSYS", "--"]  # reads ahead would bypass the library
        outcomes = []
        for reads in range(10):
            environment, path = broken | {"BROKEN_READS": str(reads)}, self.directory() / "saved.snap"
            done = e2e.coracle("backup", path, f"--data-dir={node.data_dir}", environment=environment, prefix=without_aio)
            outcomes.append((done.returncode, done.stdout.replace(str(path), ""), path.exists()))
            if "broken: sector" not in done.stderr:
                break

        # The log still has all entries, so it can stand in for a snapshot that fails before it is used.
        *faulty, intact = outcomes
        self.assertEqual((intact[0], len(faulty) > 0), (0, True), done)
        self.assertLessEqual(set(faulty), {intact, (1, "", False)})

    @unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
    def test_a_file_system_without_a_size_is_not_full(self):
        work_dir, data = self.directory(), self.directory()
        mount = ["unshare", "--mount", "sh", "-c", f'mount -t ramfs none "{data}" && exec "$@"', "sh"]
        node = self.node(work_dir, mount, [f"--data-dir={data}"])
        node.start()
        e2e.wait_until_writable(node)
        for i in range(8):  # more than the first two segments hold
            self.assertEqual(node.request("PUT", f"/v1/data/{i}", e2e.incompressible(1_000_000).encode()).status, 200)
        self.assertNotIn("coracle_disk_free_bytes", node.metrics())
        self.assertIn("won't survive a reboot", node.log())

    @unittest.skipUnless(platform.machine() == "x86_64", "other processors have other numbers of calls")
    def test_data_without_locks_still_have_one_owner(self):
        work_dir = self.directory()
        first, second = (self.denying(work_dir, ["flock=ENOLCK"]) for _ in range(2))
        first.start()
        e2e.wait_until_writable(first)
        self.assertIn("the file system doesn't support locks", first.log())
        second.start()
        self.assert_exits(second, f"held by process {first.process.pid}")

    @unittest.skipUnless(platform.machine() == "x86_64", "other processors have other numbers of calls")
    def test_commands_know_without_locks_whether_the_node_runs(self):
        node, saved = self.denying(self.directory(), ["flock=ENOLCK"]), self.directory() / "saved.snap"

        def run_without_locks(*words):
            command = sys.executable, DENY_SYSCALLS, "flock=ENOLCK", "--", e2e.BINARY, *words
            return subprocess.run(command, capture_output=True, text=True)

        node.start()
        e2e.wait_until_writable(node)
        self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        self.assertEqual(node.request("PUT", "/v1/data/late", b"after the snapshot").status, 200)
        self.assertIn("is in use by a node", run_without_locks("debug", "log", node.data_dir).stderr)

        node.kill()
        self.assertEqual(run_without_locks("backup", saved, f"--data-dir={node.data_dir}").returncode, 0)
        self.assertIn("after the snapshot", e2e.coracle("get", "late", f"--archive={saved}").stdout)

    @unittest.skipUnless(platform.machine() == "x86_64" and not e2e.SANITIZED, "sanitizers need threads of their own")
    def test_a_start_without_threads(self):
        node = self.denying(self.directory(), ["clone=EAGAIN", "clone3=EAGAIN"])
        node.start()
        self.assert_exits(node, "create a thread; raise TasksMax=")

    def test_a_node_that_serves_needs_no_further_threads(self):
        """The first login hashes a password, and the kernel may want a thread of its own for a write."""
        work_dir = self.directory()
        prefix = []
        if os.geteuid() == 0:  # root is exempt from the thread limit
            if shutil.which("setpriv") is None:
                self.skipTest("root has no limit of threads")
            prefix = ["setpriv", f"--reuid={ANOTHER_USER}", f"--regid={ANOTHER_USER}", "--clear-groups"]
            work_dir.chmod(0o777)
            if subprocess.run([*prefix, e2e.BINARY, "--version"], capture_output=True).returncode != 0:
                self.skipTest("another user can't run the binary here")
        node = self.node(work_dir, prefix)
        node.start()
        e2e.wait_until_writable(node)
        for path, body in (
            ("user/add", {"name": "root", "password": "secret"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            self.assertEqual(node.request("POST", f"/v3/auth/{path}", body).status, 200)
        node.stop()
        node.start()
        e2e.wait_until(lambda: "ready to serve" in node.log().split("stopping")[-1], "the node has started again")
        subprocess.run([*prefix, "prlimit", f"--pid={node.process.pid}", "--nproc=1"], check=True)
        node.user = "root:secret"
        for i in range(3):
            self.assertEqual(node.request("PUT", f"/v1/data/{i}", b"x").status, 200, node.tail())

    def test_a_start_with_too_few_files(self):
        node = self.node(self.directory(), ["sh", "-c", 'ulimit -n 100; exec "$@"', "sh"])
        node.start()
        self.assert_exits(node, "the open files limit must be at least 128, but is 100; raise LimitNOFILE=")

    def test_writes_wait_for_open_files(self):
        node = self.node(self.directory(), flags=["--log-segment-bytes=4MiB"])
        node.start()
        e2e.wait_until_writable(node)
        with node.client() as client:
            self.assertEqual(client.put("first", "1").status, 200)
            soft, hard = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, hard))
            status = 200
            for i in range(100):  # until the log needs another file
                if "too many open files, writes are blocked" in node.log():
                    break
                status = client.put(f"large-{i}", e2e.incompressible(400_000)).status
            self.assertIn("too many open files, writes are blocked", node.log())
            self.assertIn(status, (200, 504))
            resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (soft, hard))
            e2e.wait_until(lambda: client.put("last", "1").status == 200, "writes continue")


if __name__ == "__main__":
    e2e.main()
