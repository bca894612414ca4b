"""Tests that the backups and archives of all releases restore, and that their data directories start.
Each directory test/e2e/data/RELEASE gets these cases. test/e2e/data/make.py describes the fixtures."""

# suite: ci

import ctypes
import json
import pathlib
import shutil
import tempfile
import unittest

from support import cluster as e2e
from support.archiver import Archiver
from support.members import Machines, peer_address, use_listed_ports
from support.upgrades import THIS_RELEASE

CLONE_NEWNET = 0x40000000
DATA = e2e.REPOSITORY / "test/e2e/data"
RELEASES = sorted(path.name for path in DATA.glob("[0-9]*.[0-9]*"))


def setUpModule():
    """Other tests may have the listed ports, so this one takes its own network namespace if it may. Its other ports are below their range."""
    e2e.PORT_FIRST, e2e.PORT_END = 15000, 19000
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0:
        e2e.run_ip("link", "set", "lo", "up")


class Fixture:
    """One fixture, of which each case gets a copy. Subclasses set RELEASE and NAME."""

    @classmethod
    def unpack(cls, archive):
        """Unpacking takes more CPU time than most cases, because of the preallocated logs."""
        directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coracle-fixture-")))
        e2e.run("tar", "--no-same-owner", "-xmf", archive, "-C", directory)
        return directory

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.unpacked = cls.unpack(DATA / cls.RELEASE / f"{cls.NAME}.tar.xz")

    def setUp(self):
        super().setUp()
        self.files = self.directory()
        e2e.run("cp", "-r", *(path for path in self.unpacked.iterdir() if not path.name.startswith("node-")), self.files)
        self.contents = json.loads((self.files / "contents.json").read_text())
        self.user = "root:root-password" if self.NAME == "protected" else None
        self.login = [f"--user={self.user}"] if self.user else []
        self.encryption = [f"--key-file={self.files}/archive.key"] if self.user else []

    def new_cluster(self, size):
        members = self.cluster(size, {"cluster-secret-file": self.files / "secret"} if self.user else {})
        for node in members.nodes:
            node.user = self.user
        return members

    def with_data_directories(self, *sources):
        """Each node gets its directory from the first source that has one."""
        members = self.new_cluster(3)
        for node in members.nodes:
            e2e.run("cp", "-r", next(source / node.name for source in (*sources, self.unpacked) if (source / node.name).exists()), node.data_dir)
        use_listed_ports(members)
        return members

    def restored(self, name, *flags, size=1):
        members = self.new_cluster(size)
        for node in members.nodes:
            done = e2e.coracle("restore", self.files / name, "--keep-revisions", *flags, *node.command()[2:])
            self.assertEqual(done.returncode, 0, done)
        return members.start()

    def restored_archive(self, *flags):
        return self.restored("archive", *flags, *self.encryption)

    def output(self, node, *arguments):
        """Runs a command, again while the node is unavailable."""

        def attempt():
            node.assert_alive()
            done = e2e.coracle(*arguments, f"--endpoints={node.endpoint()}", *self.login)
            return done if done.returncode != 4 else None

        done = e2e.wait_until(attempt, f"{node.name} responds to {arguments}")
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def response(self, node, user, *request):
        def attempt():
            with e2e.Client(node.api_host, node.api_port, user=user) as client:
                response = client.request(*request)
            return response if response.status not in (503, 504) else None

        return e2e.wait_until(attempt, f"{node.name} responds to {request}")

    def keys(self, node, *flags):
        return json.loads(self.output(node, "get", "", "--prefix", "-w", "json", *flags))["kvs"]

    def assert_has_state(self, members, name):
        """Each node must have the keys with their revisions, the leases with their TTLs, the quotas and the users."""
        state = self.contents[name]
        for node in members.nodes:
            self.assertEqual(self.keys(node), state["kvs"])
            self.assertEqual(len(json.loads(self.output(node, "lease", "list", "-w", "json"))["leases"]), len(state["leases"]))
            for lease, ttl_s in state["leases"].items():
                found = json.loads(self.output(node, "lease", "ttl", lease, "--keys", "-w", "json"))
                self.assertEqual((int(found["grantedTTL"]), len(found["keys"])), (ttl_s, 1))
                self.assertGreater(int(found["TTL"]), ttl_s - 86400)  # the years since then don't count
            self.assertEqual(json.loads(self.output(node, "quota", "list", "--json"))["quotas"], state["quotas"])
            if state["quotas"]:
                self.assert_json_error(self.response(node, self.user, "POST", "/v1/data", {"k": "first/sixth", "v": ""}), 507, "prefix_quota_exceeded")
            if self.user:
                self.assert_checks_permissions(node)

    def assert_checks_permissions(self, node):
        reader = "reader:reader-password"
        for user, key, status in (None, "early/0", 401), ("reader:wrong", "early/0", 401), (reader, "early/2", 404), (reader, "changing", 403):
            self.assertEqual(self.response(node, user, "GET", f"/v1/data/{key}").status, status, (user, key))
        self.assertEqual(self.response(node, reader, "POST", "/v1/data", {"k": "early/0", "v": ""}).status, 403)

    def assert_has_history(self, members):
        """Each node must have every change since the compaction, with its time."""
        earlier, expected = self.contents["earlier"], self.contents["history"]
        for node in members.nodes:
            self.assertEqual(self.keys(node, f"--rev={earlier['revision']}"), earlier["kvs"])
            self.assertEqual(self.keys(node, f"--at={earlier['time']}"), earlier["kvs"])
            changes = [json.loads(line) for line in self.output(node, "history", "", "--prefix", "--limit=0", "--json").splitlines()]
            self.assertEqual(len(changes), len(expected))
            self.assertEqual([{field: change.get(field) for field in old} for change, old in zip(changes, expected)], expected)


class Backups(Fixture):
    """For every release."""

    def test_a_backup_restores(self):
        members = self.restored("backup", size=3)
        self.assert_has_state(members, "now")
        self.assert_has_history(members)
        members.wait_until_writable()

    def test_a_backup_restores_without_its_history(self):
        members = self.new_cluster(1)
        e2e.run(e2e.BINARY, "restore", self.files / "backup", *members.nodes[0].command()[2:])
        self.assert_has_state(members.start(), "now")


class Archives(Fixture):
    """For every release."""

    def restored_earlier_revision(self):
        """If the archive has two timelines, both have that revision."""
        timeline = 2 if isinstance(self, Timelines) else 1
        return self.restored_archive(f"--revision={self.contents['earlier']['revision']}", f"--timeline={timeline}")

    def test_an_archive_restores(self):
        members = self.restored_archive()
        self.assert_has_state(members, "now")
        members.wait_until_writable()

    def test_an_archive_restores_a_revision(self):
        self.assert_has_state(self.restored_earlier_revision(), "earlier")

    def test_an_archive_restores_a_time(self):
        self.assert_has_state(self.restored_archive(f"--at={self.contents['earlier']['time']}"), "earlier")

    def test_an_archive_is_intact_and_needs_its_key_if_it_has_one(self):
        done = e2e.coracle("archive", "check", self.files / "archive", "--json", *self.encryption)
        self.assertEqual((done.returncode, json.loads(done.stdout)["corruption"]), (0, []), done)
        self.assertEqual(e2e.coracle("archive", "check", self.files / "archive").returncode, 1 if self.encryption else 0)

    def test_an_archive_is_continued_from_the_data_directories(self):
        members = self.with_data_directories().start()
        archiver = Archiver(self, self.files / "archive", members.endpoints(), *self.encryption, *self.login)
        self.output(members.nodes[0], "put", "new", "value")
        archiver.wait_until_safe().stop()
        self.assertEqual(e2e.coracle("get", "new", f"--archive={self.files}/archive", *self.encryption).stdout, "value\n")
        self.assert_has_state(self.restored_earlier_revision(), "earlier")


class Timelines(Fixture):
    """From 0.5 on."""

    def test_an_archive_restores_its_first_timeline(self):
        self.assert_has_state(self.restored_archive("--timeline=1"), "abandoned")


class DataDirectories(Fixture):
    """For every release."""

    def finish_upgrade(self, node):
        e2e.wait_until(lambda: self.response(node, self.user, "POST", "/v1/cluster/upgrade").status == 200, "the upgrade is finished")

    def restart(self, members):
        for node in members.nodes:
            node.kill()
        members.start()

    def test_data_directories_start_with_everything_and_take_writes(self):
        members = self.with_data_directories().start()
        first = members.nodes[0]
        self.assert_has_state(members, "now")
        self.assert_has_history(members)

        # The files that this release has written must start, too: beside the old snapshot, and with a new one.
        self.output(first, "put", "new", "before the upgrade is finished")
        self.restart(members)
        self.assertEqual(self.output(first, "get", "new"), "before the upgrade is finished\n")
        self.finish_upgrade(first)
        self.output(first, "del", "new")
        for node in members.nodes:
            self.assertEqual(self.response(node, self.user, "POST", "/v1/snapshot").status, 200)
        self.restart(members)
        self.assert_has_state(members, "now")
        for node in members.nodes:
            self.assertEqual(self.keys(node, f"--at={self.contents['earlier']['time']}"), self.contents["earlier"]["kvs"])
            self.assertEqual(node.cluster()["cluster_release"], THIS_RELEASE)

    def test_finishing_the_upgrade_keeps_auth_tokens(self):
        if not self.user:
            return
        issuer, other, _ = nodes = self.with_data_directories().start().nodes
        for node in nodes:
            e2e.wait_until_writable(node)

        token = self.response(issuer, None, "POST", "/v3/auth/authenticate", {"name": "root", "password": "root-password"}).json()["token"]
        request = "POST", "/v3/auth/user/list", {}, {"Authorization": token}
        self.assertEqual(self.response(other, None, *request).status, 200)
        self.finish_upgrade(other)
        self.assertEqual(self.response(other, None, *request).status, 200)


class UpgradedBefore(DataDirectories):
    """The directories of 0.5, after 0.6 to 0.8 have run on them (data/make_upgraded.py). Their snapshots and logs still have configurations of 0.5."""

    RELEASE = "0.5"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.upgraded = cls.unpack(DATA / f"upgraded/{cls.NAME}.tar.xz")

    def with_data_directories(self, *sources):
        return super().with_data_directories(*sources, self.upgraded / "finished")

    def test_a_member_from_before_the_upgrade_was_finished_starts(self):
        self.assert_has_state(self.with_data_directories(self.upgraded / "unfinished").start(), "now")

    def test_a_new_member_and_a_wiped_one_receive_the_old_snapshot_and_entries(self):
        first, _, wiped = nodes = self.with_data_directories().start().nodes
        machines = Machines(self, 1)
        new, expected = machines.nodes[0], self.contents["now"]["kvs"]

        def add():
            return e2e.coracle("member", "add", peer_address(new), f"--endpoints={first.endpoint()}", *self.login).stdout

        machines.join(new, "node-4", nodes, e2e.wait_until(add, "the member is added").split()[-1])
        e2e.wait_until(lambda: "installed a snapshot" in new.log(), "the new member has the snapshot")
        wiped.kill()
        shutil.rmtree(wiped.data_dir)
        wiped.start()
        for node in wiped, new:
            self.assertEqual(self.keys(node), expected)
            node.kill()
            node.start()
            self.assertEqual(self.keys(node), expected)


class UpgradedBeforeOpen(UpgradedBefore, e2e.TestCase):
    NAME = "open"


class UpgradedBeforeProtected(UpgradedBefore, e2e.TestCase):
    NAME = "protected"


def define_cases(release, name):
    applies = {
        Backups: True,
        Archives: True,
        Timelines: release != "0.4",
        DataDirectories: True,
    }
    title = f"Release_{release.replace('.', '_')}_{name}"
    globals()[title] = type(title, (*filter(applies.get, applies), e2e.TestCase), {"RELEASE": release, "NAME": name})


for each in RELEASES:
    define_cases(each, "open")
    define_cases(each, "protected")


class Inventory(unittest.TestCase):
    def test_every_release_since_0_4_has_fixtures(self):
        headings = [line.split()[1].strip("[]") for line in (e2e.REPOSITORY / "CHANGELOG.md").read_text().splitlines() if line.startswith("## ")]
        published = {heading.rpartition(".")[0] for heading in headings if heading != "Unreleased"}
        expected = {"0.4", "0.5", "0.6", "0.7", "0.8", *published, THIS_RELEASE}  # the changelog begins with 0.9
        self.assertEqual(set(RELEASES), expected, "run test/e2e/data/make.py")


if __name__ == "__main__":
    e2e.main()
