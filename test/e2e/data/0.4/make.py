#!/usr/bin/env python3
"""Generates the fixtures of test/e2e/test_upgrade_from_0_4.py with a binary of release 0.4 (commit 359bd893):

    CORACLE_BINARY=PATH python3 -B test/e2e/data/0.4/make.py

open.tar.xz is from a cluster without protection, and protected.tar.xz from one with users and a cluster secret. Each has:

    node-1 … node-3   the data directories, after all nodes were stopped; each has a snapshot, and entries after it
    backup, archive   a backup and an archive of the same state; the protected cluster's archive is encrypted with archive.key
    contents.json     all keys as 0.4 returned them, now and at an earlier revision
"""

import json
import pathlib
import secrets
import shutil
import sys
import tarfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))

import cluster as e2e  # noqa: E402
from archiver import Archiver  # noqa: E402


class Maker(e2e.TestCase):
    def make(self, name, is_protected):
        out = self.directory()
        settings, login, encryption = {}, [], []
        if is_protected:
            for file in out / "secret", out / "archive.key":
                file.write_text(secrets.token_hex(32) + "\n")
                file.chmod(0o600)
            settings, encryption = {"cluster-secret-file": out / "secret"}, [f"--key-file={out}/archive.key"]
        cluster = self.cluster(3, settings).start()
        cluster.wait_until_writable()

        def run(*arguments, stdin=None):
            done = e2e.coracle(*arguments, *login, f"--endpoints={cluster.endpoints()}", stdin=stdin)
            self.assertEqual(done.returncode, 0, done)
            return done.stdout

        def write(prefix):
            for i in range(5):
                run("put", f"{prefix}/{i}", f"value {i}")
                run("put", "changing", f"{prefix} {i}")
            run("del", f"{prefix}/2")
            lease = run("lease", "grant", 10**9).strip()
            run("put", f"{prefix}/leased", "value", f"--lease={lease}")

        def read(*flags):
            return json.loads(run("get", "", "--prefix", "-w", "json", *flags))

        if is_protected:
            for user in "root", "reader":
                run("user", "add", user, "--new-user-password-file=-", stdin=f"{user}-password")
            run("role", "add", "readers")
            run("role", "grant-permission", "readers", "read", "early/", "--prefix")
            run("user", "grant-role", "reader", "readers")
            run("auth", "enable")
            login.append("--user=root:root-password")
            for node in cluster.nodes:
                node.user = "root:root-password"

        write("early")
        earlier = read()
        archiver = Archiver(self, out / "archive", cluster.endpoints(), *login, *encryption)
        archiver.wait_until(lambda: "made a full copy" in archiver.log(), "a base backup")  # the log line of release 0.4
        for node in cluster.nodes:
            self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        write("late")
        archiver.wait_until_safe().stop()
        run("backup", out / "backup")
        (out / "contents.json").write_text(json.dumps({"earlier": earlier, "now": read()}))

        for node in cluster.nodes:
            self.assertEqual(node.stop(), 0)
            shutil.copytree(node.data_dir, out / node.name)
        with tarfile.open(HERE / f"{name}.tar.xz", "w:xz") as tar:
            for path in sorted(out.iterdir()):
                tar.add(path, path.name)

    def test_make(self):
        self.assertIn("coracle 0.4.", e2e.coracle("version").stdout)
        self.make("open", False)
        self.make("protected", True)


if __name__ == "__main__":
    e2e.main()
