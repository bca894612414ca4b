"""Tests that a lone node gets a store only on purpose, from `coracle serve --init`."""

# suite: ci

import json
import os
import socket
import tempfile
import unittest

from support import cluster as e2e

NOBODY = 65534


def contents(directory):
    return {path: (path.stat().st_uid, path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in directory.rglob("*")}


class LoneStoreTest(e2e.TestCase):
    def setUp(self):
        api, rpc = e2e.free_ports(2)
        self.node = e2e.Node("one", self.directory(), ("127.0.0.1", api), ("127.0.0.1", rpc), [f"--api-port={api}", f"--rpc-port={rpc}"])
        self.addCleanup(self.node.end)

    def serve(self, *flags):
        return e2e.coracle(*self.node.command()[1:], *flags)

    def write_and_stop(self):
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.assertEqual(self.node.request("PUT", "/v1/data/mode", b"live").status, 200)
        self.assertEqual(self.node.stop(), 0)

    def assert_kept(self):
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.assertEqual(self.node.request("GET", "/v1/data/mode").json()["v"], "live")

    def test_a_missing_volume_stops_the_node_and_leaves_no_trace(self):
        self.node.init()
        self.write_and_stop()
        volume = self.node.data_dir.rename(self.node.directory / "volume")
        for mount_point in lambda: None, self.node.data_dir.mkdir, (self.node.data_dir / "lost+found").mkdir:
            mount_point()
            before = set(self.node.directory.rglob("*"))
            done = self.serve()
            self.assertEqual(done.returncode, 2)
            for text in str(self.node.data_dir), "volume may be missing", "--init", "coracle restore", "--join":
                self.assertIn(text, done.stderr)
            self.assertEqual(set(self.node.directory.rglob("*")), before)
        self.node.data_dir = volume
        self.assert_kept()

    def test_a_list_with_one_member_is_a_lone_node(self):
        path = self.node.directory / "cluster.json"
        path.write_text(json.dumps([{"node_id": "one", "rpc_url": f"127.0.0.1:{self.node.rpc_port}", "api_url": self.node.endpoint()}]))
        self.node.flags = [f"--cluster-config-path={path}"]
        done = self.serve()
        self.assertEqual((done.returncode, "has no store" in done.stderr, self.node.data_dir.exists()), (2, True, False), done)
        self.assertIn("--join, and remove the setting cluster_config_path", done.stderr)
        self.node.init()
        self.write_and_stop()
        self.assert_kept()

    def test_init_rejects_tmpfs(self):
        with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
            for flag in f"--data-dir={memory}/not/yet", f"--log-entry-path={memory}/log":
                done = e2e.coracle("serve", "--init", "--id=one", flag, cwd=self.node.directory)
                self.assertEqual((done.returncode, "tmpfs" in done.stderr, "--single-node" in done.stderr), (1, True, True), done)
            self.assertEqual((os.listdir(memory), os.listdir(self.node.directory)), ([], []))

    def test_another_working_directory_gets_no_store(self):
        done = e2e.coracle("serve", "--id=one", *self.node.flags, cwd=self.node.directory)
        self.assertEqual((done.returncode, f"{self.node.directory}/one.coracle has no store" in done.stderr), (2, True), done)

    def test_a_node_that_never_got_into_its_cluster_has_no_store(self):
        self.node.flags += [f"--join=127.0.0.1:{e2e.free_ports(1)[0]}"]
        self.node.start()
        e2e.wait_until((self.node.data / "state").exists, "the node's first file")
        self.node.kill()
        self.node.flags.pop()
        done = self.serve()
        self.assertEqual((done.returncode, "before it finished joining" in done.stderr), (2, True), done)

    def test_check_mentions_the_missing_store(self):
        done = self.serve("--check")
        self.assertEqual((done.returncode, "has no store" in done.stderr), (0, True), done)
        self.assertIn("won't start until it has a store", done.stdout)
        self.node.init()
        done = self.serve("--check")
        self.assertEqual((done.stdout, done.stderr), ("ok\n", ""))

    def test_init_opens_no_port(self):
        with socket.create_server(("127.0.0.1", self.node.api_port)), socket.create_server(("127.0.0.1", self.node.rpc_port)):
            done = self.serve("--init")
        self.assertEqual((done.returncode, done.stderr, "created an empty store" in done.stdout), (0, "", True), done)

    def test_init_never_touches_existing_data(self):
        self.node.init()
        self.write_and_stop()
        for lost in (), ("state",), ("log/metadata",):
            for name in lost:
                (self.node.data / name).unlink()
            before = contents(self.node.data_dir)
            done = self.serve("--init")
            self.assertEqual((done.returncode, "nothing was changed" in done.stderr), (1, True), done)
            self.assertEqual(contents(self.node.data_dir), before)

    def test_init_is_not_for_a_node_with_other_members(self):
        path = self.node.directory / "cluster.json"
        rows = [{"node_id": name, "rpc_url": f"127.0.0.1:{i + 1}", "api_url": f"127.0.0.1:{i + 5}"} for i, name in enumerate(("one", "b", "c"))]
        path.write_text(json.dumps(rows))
        for flag in f"--cluster-config-path={path}", f"--join=127.0.0.1:{self.node.rpc_port}":
            done = self.serve("--init", flag)
            self.assertEqual((done.returncode, "start it without --init" in done.stderr), (2, True), done)
        self.assertFalse(self.node.data_dir.exists())

    @unittest.skipUnless(os.geteuid() == 0, "only root can create files for another user")
    def test_root_creates_the_files_for_the_owner_of_the_directory(self):
        self.node.directory.chmod(0o755)
        self.node.data_dir.mkdir(0o700)
        os.chown(self.node.data_dir, NOBODY, NOBODY)
        foreign = self.node.data_dir / "lost+found"
        foreign.mkdir()
        log = self.node.directory / "other-disk" / "log"
        self.node.flags += [f"--log-entry-path={log}", "--auto-tls", f"--audit-log={self.node.data_dir}/audit.log"]
        self.node.init()

        created = {*self.node.data_dir.rglob("*"), log.parent, *log.parent.rglob("*")} - {foreign}
        self.assertEqual({(path.stat().st_uid, path.stat().st_gid) for path in created}, {(NOBODY, NOBODY)})
        self.assertEqual(foreign.stat().st_uid, 0)

        self.node.flags.remove("--auto-tls")
        self.node.prefix = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
        self.node.binary = self.node.directory / "coracle"  # the build may be in a private directory
        e2e.run("install", e2e.BINARY, self.node.binary)
        self.write_and_stop()
        self.assert_kept()


if __name__ == "__main__":
    e2e.main()
