#!/usr/bin/env python3
"""Makes the fixtures of a release for test/e2e/test_old_releases.py, with that release's binary. It needs libfaketime, and three minutes:

    CORACLE_BINARY=PATH ./dev python test/e2e/data/make.py

Run it once for each release, and add to the story whatever the release stores in a new way. Never change the fixtures of a published release.
Those of older releases were made by this script as it was in commit 6dbbdd9c; those of 0.4 with the binary of commit 359bd893.

RELEASE/open.tar.xz is from a cluster without protection, and RELEASE/protected.tar.xz from one with users and a cluster secret. Each has:

    node-1 … node-3   the data directories, after all nodes were stopped; each has a snapshot, and entries after it
    backup, archive   a backup and an archive of the same state; the protected cluster's archive is encrypted with archive.key
    contents.json     what the release itself returned: the history, and the states `now` and `earlier`

From 0.5 on, there are also quotas and compressed values, and the cluster was restored from the archive of another one. So the archive has two
timelines. The first ends with the state `abandoned`; in the open cluster, it is long enough to have merged files. From 0.9 on, the cluster has
also compacted its history by itself, which its log and its snapshots tell apart from a client's compaction. From 0.12 on, the restored
cluster has a fork ID, and root has revoked all auth tokens after the protected cluster's last snapshot.

The processes run in the year 2020, so that the fixtures are from the past on every machine.
"""

import calendar
import glob
import hashlib
import json
import os
import pathlib
import shutil
import socket
import tarfile
import tempfile
import time

from support import cluster as e2e
from support.archiver import Archiver, next_second
from support.upgrades import THIS_RELEASE

HERE = pathlib.Path(__file__).resolve().parent
HISTORY_BYTES = 1 << 20
CLOCK_OFFSET_S = calendar.timegm((2020, 2, 2, 12, 0, 0)) - int(time.time())
# The cluster records the archive's absolute path and, outside of containers, its host. Neither belongs in the repository.
TARGET = "/proc/self/cwd/archive"
ENVIRONMENT = {
    "KUBERNETES_SERVICE_HOST": "127.0.0.1",
    "LD_PRELOAD": glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0],
    "FAKETIME": f"{CLOCK_OFFSET_S:+d}",
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
}


def large_value(version):
    """Returns 4 kB. One half compresses by itself, and the other only against another version."""
    return hashlib.shake_128(b"large").hexdigest(1000) + f"version {version}" + "padding " * 250


def without_owner_and_time(info):
    info.uid, info.gid, info.uname, info.gname, info.mtime = 0, 0, "", "", 0
    return info


class Maker(e2e.TestCase):
    def coracle(self, *arguments, stdin=None):
        done = e2e.coracle(*arguments, *self.login, f"--endpoints={self.members.endpoints()}", stdin=stdin)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def json(self, *arguments):
        return json.loads(self.coracle(*arguments))

    def add_users(self):
        for user in "root", "reader":
            self.coracle("user", "add", user, "--new-user-password-file=-", stdin=f"{user}-password")
        self.coracle("role", "add", "readers")
        self.coracle("role", "grant-permission", "readers", "read", "early/", "--prefix")
        self.coracle("user", "grant-role", "reader", "readers")
        self.coracle("auth", "enable")
        self.login = ["--user=root:root-password"]

    def start(self):
        for node in self.members.nodes:
            node.user = "root:root-password" if self.login else None
        self.members.start().wait_until_writable()

    def write(self, prefix, ttl_s):
        for i in range(5):
            self.coracle("put", f"{prefix}/{i}", f"value {i}")
            self.coracle("put", "changing", f"{prefix} {i}")
        for i in range(3):
            self.coracle("put", f"large/{i % 2}", large_value(f"{prefix} {i}"))
        self.coracle("del", f"{prefix}/2")
        lease = self.coracle("lease", "grant", ttl_s).strip()
        self.coracle("put", f"{prefix}/leased", "value", f"--lease={lease}")
        self.leases[lease] = ttl_s

    def revision(self):
        return int(self.json("get", "changing", "-w", "json")["header"]["revision"])

    def exceed_history_limit(self):
        for _ in range(2):
            self.coracle("put", "oversized", stdin="x" * HISTORY_BYTES)
        revision = self.revision()
        self.coracle("del", "oversized")
        get = "get", "oversized", f"--rev={revision}", *self.login, f"--endpoints={self.members.endpoints()}"
        e2e.wait_until(lambda: "compacted" in e2e.coracle(*get).stderr, "the cluster has compacted by itself")

    def wait_until_archived(self, archiver, base_backup_count):
        def is_archived():
            done = e2e.coracle("archive", "check", TARGET, "--json", *self.encryption)
            report = json.loads(done.stdout) if done.returncode == 0 else {"base_backups": 0}
            return report["base_backups"] == base_backup_count and report["spans"][-1]["last_revision"] == self.revision()

        archiver.wait_until(is_archived, "the archive has everything")

    def state(self):
        """Returns the current state, with a time at which it is valid. Call it once the archive has the state."""
        next_second()
        second = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(int(time.time()) + CLOCK_OFFSET_S))
        return {
            "revision": self.revision(),
            "time": second,
            "kvs": self.json("get", "", "--prefix", "-w", "json")["kvs"],
            "leases": dict(self.leases),
            "quotas": self.json("quota", "list", "--json")["quotas"],
        }

    def archiver(self, *flags):
        return Archiver(self, TARGET, self.members.endpoints(), *self.login, *self.encryption, *flags)

    def write_first_timeline(self):
        """Archives the cluster, and replaces it with one that lacks the last changes. Returns the last state of the first cluster."""
        self.coracle("quota", "set", "first/", "--keys=5")
        archiver = self.archiver()
        self.wait_until_archived(archiver, 1)
        self.coracle("put", "changing", "before the restore")
        restored_revision, restored_leases = self.revision(), dict(self.leases)
        self.write("abandoned", 2 * 10**8)
        while not self.encryption and not glob.glob(f"{TARGET}/merged-*"):
            self.coracle("put", "changing", next_second())
        self.wait_until_archived(archiver, 1)
        abandoned = self.state()
        archiver.stop()

        self.members.close()
        self.members, self.leases = self.cluster(3, self.settings), restored_leases
        for node in self.members.nodes:
            done = e2e.coracle("restore", TARGET, f"--revision={restored_revision}", "--keep-revisions", *self.encryption, *node.command()[2:])
            self.assertEqual(done.returncode, 0, done)
        self.start()
        return abandoned

    def make(self, name, is_protected):
        out = self.directory()
        os.chdir(out)
        self.settings, self.login, self.encryption, self.leases, contents = {"bcrypt-cost": 4}, [], [], {}, {}
        self.settings["history-bytes"] = HISTORY_BYTES
        if is_protected:
            self.settings["cluster-secret-file"] = e2e.write_secret(out / "secret")
            self.encryption = [f"--key-file={e2e.write_secret(out / 'archive.key')}"]
        self.members = self.cluster(3, self.settings)
        self.start()
        if is_protected:
            self.add_users()
            for node in self.members.nodes:
                node.user = "root:root-password"

        self.write("first", 10**8)
        self.coracle("compact", self.revision() - 3)
        contents["abandoned"] = self.write_first_timeline()
        base_backup_count = 2
        archiver = self.archiver("--new-timeline=2")
        self.wait_until_archived(archiver, base_backup_count)
        self.exceed_history_limit()
        self.write("early", 3 * 10**8)
        self.wait_until_archived(archiver, base_backup_count)
        contents["earlier"] = self.state()

        for node in self.members.nodes:
            self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        self.coracle("put", "changing", "before the quota")  # a quota has no revision, and would count as part of the state `earlier`
        self.coracle("quota", "set", "late/*/", "--bytes=1MiB")
        base_backup_count += 1
        self.wait_until_archived(archiver, base_backup_count)
        self.assertEqual([archive["target"] for archive in self.json("archive", "list", "--json")["archives"]], [TARGET])
        if is_protected:
            self.coracle("auth", "revoke-tokens")
            base_backup_count += 1  # as after any change of the users
            self.wait_until_archived(archiver, base_backup_count)
        self.write("late", 4 * 10**8)
        self.wait_until_archived(archiver, base_backup_count)
        contents["now"] = self.state()
        archiver.stop()
        contents["history"] = [json.loads(line) for line in self.coracle("history", "", "--prefix", "--limit=0", "--json").splitlines()]
        (out / "contents.json").write_text(json.dumps(contents))
        self.coracle("backup", out / "backup")

        for node in self.members.nodes:
            self.assertEqual(node.stop(), 0)
            shutil.copytree(node.data_dir, out / node.name)
        self.pack(out, HERE / THIS_RELEASE / f"{name}.tar.xz")

    def pack(self, directory, file):
        for path in filter(pathlib.Path.is_file, directory.rglob("*")):
            for private in f"{tempfile.gettempdir()}/", str(e2e.REPOSITORY), f"{socket.gethostname()}:/":
                self.assertFalse(private.encode() in path.read_bytes(), f"{path} contains {private}")
        file.parent.mkdir(exist_ok=True)
        with tarfile.open(file, "w:xz") as tar:
            for path in sorted(directory.iterdir()):
                tar.add(path, path.name, filter=without_owner_and_time)

    def test_make(self):
        self.assertFalse((HERE / THIS_RELEASE).exists(), f"{THIS_RELEASE} has fixtures; if it isn't published yet, remove them first")
        os.environ.update(ENVIRONMENT)
        self.make("protected", True)
        self.make("open", False)


if __name__ == "__main__":
    e2e.main()
