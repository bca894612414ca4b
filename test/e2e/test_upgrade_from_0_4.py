"""Tests that data directories of release 0.4 start, and that its backups and archives restore. test/e2e/data/0.4/make.py describes the
fixtures."""

import json
import shutil

import cluster as e2e
from archiver import Archiver


class Fixture:
    """The cases for one fixture. Subclasses set NAME and USER."""

    def setUp(self):
        super().setUp()
        self.files = self.directory()
        e2e.run("tar", "--no-same-owner", "-xf", e2e.REPOSITORY / f"test/e2e/data/0.4/{self.NAME}.tar.xz", "-C", self.files)
        self.contents = json.loads((self.files / "contents.json").read_text())
        self.members = self.cluster(3, {"cluster-secret-file": self.files / "secret"} if self.USER else {})
        for node in self.members.nodes:
            node.user = self.USER

    def use_data_directories(self):
        for node in self.members.nodes:
            shutil.move(self.files / node.name, node.data_dir)

    def restore(self, name, *flags):
        for node in self.members.nodes:
            done = e2e.coracle("restore", self.files / name, "--keep-revisions", *flags, *node.command()[2:])
            self.assertEqual(done.returncode, 0, done)

    def restore_archive(self, *flags):
        self.restore("archive", *flags, *([f"--key-file={self.files}/archive.key"] if self.USER else []))

    def read(self, node, *flags):
        def attempt():
            login = [f"--user={self.USER}"] if self.USER else []
            done = e2e.coracle("get", "", "--prefix", "-w", "json", f"--endpoints={node.endpoint()}", *login, *flags)
            return done.stdout if done.returncode == 0 else None

        return json.loads(e2e.wait_until(attempt, f"{node.name} serves reads"))["kvs"]

    def assert_serves(self, state):
        """Starts all nodes. Each must have the keys with their revisions and leases, and accept writes."""
        self.members.start()
        for node in self.members.nodes:
            self.assertEqual(self.read(node), self.contents[state]["kvs"])
            if self.USER:
                self.assert_checks_permissions(node)
        self.members.wait_until_writable()

    def assert_has_history(self):
        earlier = self.contents["earlier"]
        for node in self.members.nodes:
            self.assertEqual(self.read(node, f"--rev={earlier['header']['revision']}"), earlier["kvs"])

    def assert_checks_permissions(self, node):
        reader = "reader:reader-password"
        for user, key, status in (None, "early/1", 401), (reader, "early/1", 200), (reader, "changing", 403):
            node.user = user
            self.assertEqual(node.request("GET", f"/v1/data/{key}").status, status)
        node.user = self.USER

    def test_data_directories_start(self):
        self.use_data_directories()
        self.assert_serves("now")
        self.assert_has_history()

        # The files that this release has written must start, too.
        expected = self.read(self.members.nodes[0])
        for node in self.members.nodes:
            node.kill()
        self.members.start()
        for node in self.members.nodes:
            self.assertEqual(self.read(node), expected)

    def test_a_backup_restores(self):
        self.restore("backup")
        self.assert_serves("now")
        self.assert_has_history()

    def test_an_archive_restores(self):
        self.restore_archive()
        self.assert_serves("now")

    def test_an_archive_is_continued(self):
        self.use_data_directories()
        self.assert_serves("now")
        flags = [f"--key-file={self.files}/archive.key"] if self.USER else []
        login = [f"--user={self.USER}"] if self.USER else []
        endpoints = ",".join(node.endpoint() for node in self.members.nodes)
        writer = Archiver(self, self.files / "archive", endpoints, *flags, *login)
        self.assertEqual(e2e.coracle("put", "new", "in 0.5", f"--endpoints={endpoints}", *login).returncode, 0)
        writer.wait_until_safe().stop()

        done = e2e.coracle("archive", "check", self.files / "archive", "--json", *flags)
        self.assertEqual(done.returncode, 0, done)
        self.assertLessEqual(json.loads(done.stdout)["spans"][0]["first_revision"], int(self.contents["earlier"]["header"]["revision"]))
        self.assertEqual(e2e.coracle("get", "new", f"--archive={self.files}/archive", *flags).stdout, "in 0.5\n")

    def test_an_archive_restores_an_earlier_revision(self):
        self.restore_archive(f"--revision={self.contents['earlier']['header']['revision']}")
        self.assert_serves("earlier")


class OpenCluster(Fixture, e2e.TestCase):
    NAME, USER = "open", None

    def test_a_release_cannot_be_skipped(self):
        """The node says what to do, and changes no file, so that the release in between can still use them."""
        self.use_data_directories()
        node = self.members.nodes[0]

        def files():
            return {path: path.read_bytes() for path in node.data.rglob("*") if path.is_file() and path.suffix != ".lock"}

        before = files()
        node.binary = e2e.BINARY_NEXT
        node.start()
        node.exit_expected = True
        self.assertEqual(node.wait(), 1)
        self.assertRegex(node.log(), "the cluster is at release 0.4, .* first run release 0.5 on all nodes")
        self.assertTrue(files() == before)


class ProtectedCluster(Fixture, e2e.TestCase):
    NAME, USER = "protected", "root:root-password"


if __name__ == "__main__":
    e2e.main()
