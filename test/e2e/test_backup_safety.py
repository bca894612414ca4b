"""Tests that a backup destroys no better one, that it has all writes and nothing else, and that its restore opens no door."""

# suite: ci

import os
import shutil

from support import cluster as e2e
from support.archiver import Archiver

FORMATS = {"coracle": ["backup"], "etcd": ["backup", "--format=etcd"], "etcdctl": ["etcdctl", "snapshot", "save"]}


class BackupCase(e2e.TestCase):
    def setUp(self):
        self.node, self.work_dir = self.started(), self.directory()

    def started(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        return node

    def run_ok(self, *arguments, node=None):
        done = e2e.coracle(*arguments, *([f"--endpoints={node.endpoint()}"] if node else []))
        self.assertEqual(done.returncode, 0, done)
        return done

    def run_failing(self, text, *arguments, code=1):
        done = e2e.coracle(*arguments, cwd=self.work_dir)
        self.assertEqual(done.returncode, code, done)
        self.assertIn(text, done.stderr)

    def restored(self, source, *flags):
        cluster = self.cluster(1)
        for node in cluster.nodes:
            self.run_ok("restore", source, *flags, *node.command()[2:])
        return cluster.start().nodes

    def archive(self, *flags):
        """Returns an archiver that has stored its base backup."""
        archiver = Archiver(self, self.work_dir / "archive", self.node.endpoint(), *flags)
        command = "backup", self.directory() / "probe", f"--archive={self.work_dir}/archive"
        archiver.wait_until(lambda: e2e.coracle(*command).returncode == 0, "a base backup")
        return archiver


class KeptFilesTest(BackupCase):
    def assert_keeps(self, reason, file, *command, node=None):
        before, names = file.read_bytes(), set(file.parent.iterdir())
        done = self.run_ok(*command, file, node=node)
        (kept,) = set(file.parent.iterdir()) - names
        self.assertIn(f"is kept as {kept}, because {reason}", done.stderr)
        self.assertEqual(kept.read_bytes(), before)
        self.assertEqual(kept.suffix, ".snap")
        self.assertNotEqual(file.read_bytes(), before)

    def test_only_a_later_backup_of_the_same_cluster_replaces_one(self):
        other = self.started()
        for name, command in FORMATS.items():
            with self.subTest(name):
                file = self.directory() / "Monday.snap"
                file.touch()
                for _ in range(2):
                    self.run_ok(*command, file, node=self.node)
                    self.run_ok("put", "key", "value", node=self.node)
                self.assertEqual(list(file.parent.iterdir()), [file])

                for _ in range(3):  # a higher revision is no proof
                    self.run_ok("put", "key", "value", node=other)
                self.assert_keeps("it is from another cluster", file, *command, node=other)

    def test_older_files_of_the_same_cluster(self):
        copy = self.directory() / "copy"
        self.node.stop()
        shutil.copytree(self.node.data_dir, copy)
        self.node.start()
        e2e.wait_until_writable(self.node)
        for name in "coracle", "etcd":
            file = self.directory() / "Monday.snap"
            self.run_ok(*FORMATS[name], file, node=self.node)
            self.assert_keeps("it has a higher revision", file, *FORMATS[name], f"--data-dir={copy}")

    def test_a_node_that_has_started_from_a_copy_of_its_running_self(self):
        copy = self.directory() / "copy"
        shutil.copytree(self.node.data_dir, copy)
        self.run_ok("put", "lost", "value", node=self.node)
        files = {name: self.directory() / "Monday.snap" for name in FORMATS}
        for name, file in files.items():
            self.run_ok(*FORMATS[name], file, node=self.node)
        self.node.stop()
        shutil.rmtree(self.node.data_dir)
        shutil.move(copy, self.node.data_dir)
        self.node.start()
        e2e.wait_until_writable(self.node)
        for _ in range(20):  # until its Raft index is the higher one, too
            self.run_ok("put", "key", "value", node=self.node)

        for name, file in files.items():
            self.assert_keeps("the cluster has started from older files", file, *FORMATS[name], node=self.node)
            self.run_ok("put", "key", "value", node=self.node)
            self.assertNotIn("is kept", self.run_ok(*FORMATS[name], file, node=self.node).stderr)

    def test_a_second_restore_of_the_same_backup(self):
        source, file = self.work_dir / "source", self.directory() / "Monday.snap"
        self.run_ok("backup", source, node=self.node)
        (node,) = self.restored(source)
        e2e.wait_until_writable(node)
        self.run_ok("backup", file, node=node)
        node.stop()
        shutil.rmtree(node.data_dir)
        self.run_ok("restore", source, *node.command()[2:])
        node.start()
        e2e.wait_until_writable(node)
        self.assert_keeps("it is from another cluster", file, "backup", node=node)

    def test_etcds_format_supersedes_no_quotas(self):
        file = self.work_dir / "Monday.snap"
        self.run_ok("quota", "set", "a/", "--keys=5", node=self.node)
        self.run_ok("backup", file, node=self.node)
        self.assert_keeps("etcd's format has no prefix quotas", file, *FORMATS["etcd"], node=self.node)
        self.assertNotIn("is kept", self.run_ok(*FORMATS["etcd"], file, node=self.node).stderr)

    def test_later_points_of_an_archive_replace_each_other(self):
        archiver, file = self.archive(), self.directory() / "Monday.snap"
        for value in "1", "2":
            self.run_ok("put", "key", value, node=self.node)
            read = "get", "key", f"--archive={self.work_dir}/archive"
            archiver.wait_until(lambda read=read, value=value: value in e2e.coracle(*read).stdout, "the write is archived")
            self.run_ok("backup", file, f"--archive={self.work_dir}/archive")
        self.assertEqual(list(file.parent.iterdir()), [file])

    def test_a_salvage_with_losses_supersedes_nothing(self):
        file = self.work_dir / "Monday.snap"
        self.run_ok("backup", file, node=self.node)
        for value in "corrupt me", "later":
            self.run_ok("put", "key", value, node=self.node)
        self.node.stop()
        (segment,) = (path for path in self.node.data.glob("log/*.seg") if b"corrupt me" in path.read_bytes())
        segment.write_bytes(segment.read_bytes().replace(b"corrupt me", b"corrupted!"))
        self.assert_keeps("the new backup lacks data", file, "backup", f"--data-dir={self.node.data_dir}", "--allow-corrupt")

    def test_an_earlier_point_of_an_archive(self):
        self.archive().end()
        file = self.directory() / "Monday.snap"
        self.run_ok("put", "key", "value", node=self.node)
        self.run_ok("backup", file, node=self.node)
        self.assert_keeps("it has a higher revision", file, "backup", f"--archive={self.work_dir}/archive")
        self.assert_keeps("the new backup may be of an earlier time", file, "backup", f"--archive={self.work_dir}/archive", "--format=etcd")


class SourcesTest(BackupCase):
    def test_a_running_node_is_rejected_however_its_files_are_named(self):
        self.node.request("POST", "/v1/snapshot")
        member = self.node.data
        log, snapshots = f"--log-entry-path={member}/log", f"--snapshot-path={member}/snapshot"
        (self.work_dir / "link").symlink_to(self.node.data_dir)
        namings = [
            [f"--data-dir={self.node.data_dir}"],
            ["--data-dir=link", "--format=etcd"],
            [log, snapshots, f"--log-metadata-path={member}/log/metadata"],
            [log, "--allow-corrupt"],
            [snapshots, "--allow-corrupt"],
        ]
        for flags in namings:
            with self.subTest(flags):
                self.run_failing("a node is running on this data directory", "backup", "saved", *flags)
        self.assertEqual(os.listdir(self.work_dir), ["link"])

        self.node.kill()
        self.run_ok("backup", self.work_dir / "saved", *namings[2])

    def test_no_node_starts_in_place_of_a_failed_restore_from_an_archive(self):
        self.archive().end()
        settings = "--id=one", f"--data-dir={self.directory()}/new"
        self.run_failing("nothing was restored", "restore", "archive", "--revision=1000", *settings)
        self.run_failing("did not complete", "serve", "--init", *settings)
        self.run_ok("restore", self.work_dir / "archive", *settings)

    def test_a_url_is_no_file(self):
        (self.work_dir / "s3:/bucket").mkdir(parents=True)
        url, there = "s3://bucket/saved", f"--endpoints={self.node.endpoint()}"
        self.run_failing("is a URL", "backup", url, there, code=2)
        self.run_failing("is a URL", "etcdctl", "snapshot", "save", url, there, code=5)
        self.assertEqual(os.listdir(self.work_dir / "s3:/bucket"), [])
        self.run_failing("is a URL", "backup", url, "--check", code=2)
        self.run_failing("is a URL", "etcdutl", "snapshot", "status", url)
        self.run_failing("is a URL", "etcdutl", "snapshot", "restore", url)
        self.run_failing("is a URL", "restore", "gs://bucket/saved", "--id=one", "--data-dir=new")

    def test_a_database_without_a_checksum_needs_a_flag(self):
        file = self.work_dir / "db"
        self.run_ok("backup", file, "--format=etcd", node=self.node)
        os.truncate(file, file.stat().st_size - 32)
        self.run_failing("has no checksum", "backup", file, "--check")
        for command in ["restore", file, "--id=one"], ["etcdutl", "snapshot", "restore", file]:
            command.append(f"--data-dir={self.directory()}/new")
            self.run_failing("--skip-hash-check", *command)
            self.run_ok(*command, "--skip-hash-check")

    def test_etcdutl_rejects_a_wrong_checksum_and_then_restores_a_good_file(self):
        good, bad, data_dir = self.work_dir / "good", self.work_dir / "bad", f"--data-dir={self.directory()}/new"
        self.run_ok("backup", good, "--format=etcd", node=self.node)
        intact = good.read_bytes()
        for corrupt in intact[:-32] + bytes(32), bytes(512) + intact[512:]:
            bad.write_bytes(corrupt)
            self.run_failing("expected sha256", "etcdutl", "snapshot", "restore", bad, data_dir)
        self.run_ok("etcdutl", "snapshot", "restore", good, data_dir)


class MissingUsersTest(BackupCase):
    def setUp(self):
        super().setUp()
        for name in "old", "new", "other":
            (self.work_dir / name).write_text(f"{name} password\n")
        for command in (
            "put key value",
            "role add read-all",
            f"user add root --new-user-password-file={self.work_dir}/old",
            f"user add backup --new-user-password-file={self.work_dir}/old",
            "user grant-role backup read-all",
        ):
            self.run_ok(*command.split(), node=self.node)
        self.run_ok("role", "grant-permission", "read-all", "read", "", "--prefix", node=self.node)
        self.open_file = self.work_dir / "open.snap"
        self.run_ok("backup", self.open_file, node=self.node)
        self.run_ok("auth", "enable", node=self.node)
        self.file, self.password = self.work_dir / "saved.snap", f"--root-password-file={self.work_dir}/new"
        self.run_ok("backup", self.file, *self.login("backup"), node=self.node)

    def login(self, user, password="old"):
        return f"--user={user}", f"--password-file={self.work_dir / password}"

    def assert_needs(self, password, nodes):
        for node in nodes:
            self.assertEqual(self.run_ok("get", "key", "--timeout=60000", *self.login("root", password), node=node).stdout, "value\n")
            self.assertEqual(node.request("GET", "/v1/data/key").status, 401)

    def cluster_id(self, file, *flags):
        return self.run_ok("restore", file, "--id=one", f"--data-dir={self.directory()}", *flags).stdout.splitlines()[-1]

    def test_a_restore_needs_a_choice(self):
        for command in ["restore", self.file, "--id=one"], ["etcdutl", "snapshot", "restore", self.file]:
            directory = self.directory() / "new"
            self.run_failing("--root-password-file=PATH", *command, f"--data-dir={directory}")
            self.assertFalse((directory / "member/state").exists())
            self.assertIn("authentication is on", self.run_ok(*command, f"--data-dir={directory}", self.password).stdout)
            self.run_ok(*command, f"--data-dir={self.directory()}/new", "--without-users")

        (node,) = self.restored(self.file, "--without-users")
        self.assertEqual(self.run_ok("get", "key", "--timeout=60000", node=node).stdout, "value\n")

    def test_members_with_the_same_password_have_the_same_data(self):
        cluster = self.cluster(3)
        for cost, node in enumerate(cluster.nodes, 4):
            self.run_ok("restore", self.file, self.password, f"--bcrypt-cost={cost}", *node.command()[2:])
        self.assertEqual(len({file.read_bytes() for node in cluster.nodes for file in node.data.glob("snapshot/*.snap")}), 1)
        self.assert_needs("new", cluster.start().nodes)

        # Two passwords have the same ID with a probability of 2^-16.
        ids = {self.cluster_id(self.file, f"--root-password-file={self.work_dir / name}") for name in ("old", "new", "other")}
        self.assertGreater(len(ids), 1)

    def test_the_password_applies_only_if_authentication_would_be_off(self):
        complete = self.work_dir / "complete.snap"
        self.run_ok("backup", complete, *self.login("root"), node=self.node)
        self.assertEqual(self.cluster_id(complete), self.cluster_id(complete, self.password))
        self.assert_needs("old", self.restored(complete, self.password))
        self.assert_needs("new", self.restored(complete, self.password, "--without-users"))
        (node,) = self.restored(self.open_file, self.password)
        self.assert_needs("new", [node])
        self.run_ok("get", "key", *self.login("backup"), node=node)

        done = self.run_ok("backup", complete, *self.login("backup"), node=self.node)
        self.assertIn("because the new backup has no users", done.stderr)

    def test_etcds_format_requires_root(self):
        there = f"--endpoints={self.node.endpoint()}"
        self.run_failing("requires the root role", "backup", "etcd.db", "--format=etcd", there, *self.login("backup"))
        self.run_failing("requires the root role", "etcdctl", "snapshot", "save", "etcd.db", there, "--user=backup:old password", code=5)
        self.assertFalse((self.work_dir / "etcd.db").exists())
        self.run_ok("backup", self.work_dir / "etcd.db", "--format=etcd", there, *self.login("root"))

    def test_an_archive_without_users(self):
        self.archive(*self.login("backup")).end()
        archive, point = self.work_dir / "archive", self.work_dir / "point.snap"
        self.run_failing("lacks the cluster's users", "backup", "etcd.db", f"--archive={archive}", "--format=etcd")
        self.run_ok("backup", point, f"--archive={archive}")
        for source in archive, point:
            self.run_failing("--without-users", "restore", source, "--id=one", f"--data-dir={self.directory()}")
            self.assert_needs("new", self.restored(source, self.password))
        drill = self.run_ok("archive", "check", archive, "--restore", *self.login("backup"), node=self.node)
        self.assertIn("a restore will need", drill.stderr)


class CompactedValuesTest(BackupCase):
    SECRET = "5e1c7a90b3d24f68"
    SETTINGS = "".join(f"limit.{i} = {i * i}\n" for i in range(200))

    def has_secret(self, *files):
        return any(self.SECRET.encode() in file.read_bytes() for file in files)

    def put(self, password):
        self.run_ok("put", "app/settings", f"{self.SETTINGS}password = {password}", node=self.node)

    def assert_clean(self, *flags, node=None):
        file = self.directory() / "saved"
        self.run_ok("backup", file, *flags, node=node)
        self.assertFalse(self.has_secret(file))
        self.assertEqual(self.run_ok("get", "app/settings", f"--archive={file}").stdout, f"{self.SETTINGS}password = none\n")

    def test_no_backup_has_a_compacted_value(self):
        self.put(self.SECRET)
        self.put("none")
        self.run_ok("compact", self.node.cluster()["revision"], node=self.node)
        self.node.request("POST", "/v1/snapshot")
        (snapshot,) = self.node.data.glob("snapshot/*.snap")
        self.assertTrue(self.has_secret(snapshot), "the old value is the base of the new one")

        self.assert_clean(node=self.node)
        self.assert_clean("--format=etcd", node=self.node)
        self.archive().end()
        self.assert_clean(f"--archive={self.work_dir}/archive")
        self.node.stop()
        self.assert_clean(f"--data-dir={self.node.data_dir}")

        # A backup of release 0.10 has the same bases as a snapshot.
        for flags in [], ["--keep-revisions"]:
            (node,) = self.restored(snapshot, *flags)
            e2e.wait_until_writable(node)
            self.assertFalse(self.has_secret(*node.data.glob("snapshot/*.snap")))
            self.assert_clean(node=node)

    def test_a_point_of_an_archive_has_no_value_that_was_overwritten_before_it(self):
        self.put(self.SECRET)
        archiver = self.archive()
        self.put("none")
        point = f"--archive={self.work_dir}/archive", f"--revision={self.node.cluster()['revision']}"
        archiver.wait_until(lambda: e2e.coracle("backup", self.work_dir / "point", *point).returncode == 0, "the change is archived")
        self.assert_clean(*point)


if __name__ == "__main__":
    e2e.main()
