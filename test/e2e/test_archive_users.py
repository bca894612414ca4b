#!/usr/bin/env python3
"""Tests that a restore from an archive brings back no user, password or permission that had been removed by its target."""

# suite: ci

import json
import time

from support import archiver
from support import cluster as e2e
from support.archiver import Archiver, next_second

ROOT = "--user=root:secret"


class UsersTest(archiver.TestCase):
    def setUp(self):
        self.target = self.directory() / "archive"
        nodes = self.cluster(1, {"bcrypt-cost": 4}).start()
        nodes.wait_until_writable()
        self.node = nodes.nodes[0]
        self.command("user", "add", "root:secret")
        self.command("user", "grant-role", "root", "root")
        for name in "ann", "bob", "eve", "kim":
            self.command("user", "add", f"{name}:old")
            self.command("role", "add", name)
            self.command("role", "grant-permission", name, "read", "", "--prefix")
            self.command("user", "grant-role", name, name)

    def command(self, *arguments):
        return self.succeeds(*arguments, f"--endpoints={self.node.endpoint()}", ROOT)

    def archiver(self, login=ROOT, **more):
        return Archiver(self, self.target, self.node.endpoint(), login, **more)

    def rotate_secret(self):
        """Returns the flag that restores this change."""
        return f"--revision={json.loads(self.command('put', 'secret', 'rotated', '--json'))['revision']}"

    def lock_out_all_but_kim(self):
        self.command("user", "delete", "ann")
        password = self.directory() / "password"
        password.write_text("new")
        self.command("user", "passwd", "bob", f"--new-user-password-file={password}")
        self.command("role", "revoke-permission", "eve", "", "--prefix")

    def readers(self, source, *flags):
        """Returns who can read a node that is restored from the source."""
        endpoints = f"--endpoints={self.restored(source, *flags).endpoint()}"
        logins = {login: [f"--user={login}"] for login in ("ann:old", "bob:old", "bob:new", "eve:old", "kim:old")} | {"anyone": []}
        return {login for login, flag in logins.items() if e2e.coracle("get", "secret", endpoints, *flag).returncode in (0, 3)}

    def save(self, *flags):
        """Returns the file and the result of `coracle backup --archive`."""
        file = self.directory() / "point"
        return file, e2e.coracle("backup", file, f"--archive={self.target}", *flags)

    def test_each_reader_has_the_users_of_a_revision_or_time_between_two_base_backups(self):
        self.command("auth", "enable")
        writer = self.archiver().wait_for_base_backups(1)
        early = self.rotate_secret()
        before = f"--at={next_second()}"
        writer.wait_until_safe().stop()

        self.lock_out_all_but_kim()
        at_once = self.rotate_secret()

        # Without a temporary directory, this archiver sees that the users have changed, but can't take a base backup yet.
        temporary = self.directory() / "later"
        writer = self.archiver(environment={"TMPDIR": str(temporary)})
        writer.wait_until(lambda: "writing the archive" in writer.log(), "it writes")
        after = f"--at={next_second()}"
        time.sleep(1)
        self.rotate_secret()
        self.assertEqual(writer.metric("safe_revision"), 0)
        temporary.mkdir()
        writer.wait_until_safe().stop()

        for point in early, before:
            self.assertEqual(self.readers(self.target, point), {"ann:old", "bob:old", "eve:old", "kim:old"}, point)
        for point in at_once, after:
            self.assertEqual(self.readers(self.target, point), {"bob:new", "kim:old"}, point)
        for form in "coracle", "etcd":
            self.assertEqual(self.readers(self.save(at_once, f"--format={form}")[0]), {"bob:new", "kim:old"}, form)

        self.assertIn("Only the users and permissions that both backups have", self.save(at_once)[1].stderr)
        self.assertEqual([self.save(point)[1].stderr for point in (early, before, after)], [""] * 3)
        self.assertIn("ann:old", self.readers(self.target, at_once, "--allow-old-users"))

    def test_a_restore_fails_if_no_base_backup_has_a_known_change(self):
        self.command("auth", "enable")
        writer = self.archiver().wait_for_base_backups(1)
        self.lock_out_all_but_kim()
        point = self.rotate_secret()
        self.rotate_secret()
        writer.wait_until_safe().stop()
        self.assertEqual(self.readers(self.target), {"bob:new", "kim:old"})

        for file in sorted(self.target.glob("copy-*"))[1:]:
            file.unlink()
        for flags in [], [point]:
            self.assertRegex(self.failed_restore(self.target, *flags), r"could come back.*pass --allow-old-users.*--revision=\d+ has the old users")
            for form in "coracle", "etcd":
                file, done = self.save(*flags, f"--format={form}")
                self.assertEqual((done.returncode, file.exists()), (1, False), done)
        self.assertIn("ann:old", self.readers(self.save("--allow-old-users")[0]))
        self.assertIn("anyone", self.readers(self.target, "--without-users"))
        self.assertEqual(self.succeeds("get", "secret", f"--archive={self.target}"), "rotated\n")

    def test_old_users_do_not_turn_authentication_off(self):
        self.archiver().wait_for_base_backups(1).wait_until_safe().stop()
        self.command("auth", "enable")
        point = self.rotate_secret()
        self.rotate_secret()
        self.archiver().wait_for_base_backups(1).wait_until_safe().stop()
        directory = self.directory()
        done = e2e.coracle("restore", self.target, point, "--allow-old-users", "--id=one", f"--data-dir={directory}")
        self.assertEqual((done.returncode, list(directory.rglob("*.snap"))), (1, []), done)
        self.assertIn("--root-password-file", done.stderr)
        self.assertIn("anyone", self.readers(self.target, point, "--without-users"))

    def test_the_change_file_of_a_secret_shows_that_a_user_was_deleted_just_before(self):
        self.command("auth", "enable")
        writer = self.archiver().wait_for_base_backups(1)
        self.command("user", "delete", "ann")
        self.rotate_secret()
        writer.wait_until(lambda: e2e.coracle("get", "secret", f"--archive={self.target}").returncode == 0, "the secret is archived").end()

        file, done = self.save()
        self.assertTrue("could come back" in done.stderr or "ann:old" not in self.readers(file), done)

    def test_authentication_that_was_turned_on_is_not_undone(self):
        writer = self.archiver().wait_for_base_backups(1)
        self.command("auth", "enable")
        point = self.rotate_secret()
        self.rotate_secret()
        writer.wait_until_safe().stop()
        self.assertEqual(self.readers(self.target, point), {"ann:old", "bob:old", "eve:old", "kim:old"})

    def test_an_archiver_that_may_not_read_the_users_leaves_none_once_authentication_is_on(self):
        writer = self.archiver("--user=kim:old").wait_for_base_backups(1)
        self.command("auth", "enable")
        point = self.rotate_secret()
        self.rotate_secret()
        writer.wait_until_safe().stop()
        self.assertRegex(self.save(point, "--format=etcd")[1].stderr, "root role|lacks.* users")


if __name__ == "__main__":
    e2e.main()
