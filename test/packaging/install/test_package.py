#!/usr/bin/env python3
"""Installs the Debian packages on minimal systems: on one, and on a cluster that goes through the manual's guides."""

# suite: nightly, optimized
# needs: ca-certificates debhelper go lintian mmdebstrap

import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import unittest

from support import booted, guide, machine_guides
from support import cluster as e2e

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]


def field(package, name):
    return e2e.run("dpkg-deb", "--field", package, name).strip()


@unittest.skipUnless(os.getuid() == 0, "only root can install packages")
class PackageTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        """Builds the packages, and a minimal Debian with their dependencies."""
        super().setUpClass()
        directory = REPOSITORY / "build/package"
        shutil.rmtree(directory, ignore_errors=True)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            # The packages are complete once there is a .changes file. Then the script runs lintian, which must accept them.
            script = pool.submit(e2e.run, "bash", REPOSITORY / "tools/package.sh")
            e2e.wait_until(lambda: script.done() or any(directory.glob("*.changes")), "the packages", seconds=1000, interval=0.25)
            cls.packages = sorted(directory.glob("*.deb"))
            relations = [field(package, name) for package in cls.packages for name in ("Depends", "Recommends")]
            needed = {re.split(r"[ |:]", name)[0] for names in relations if names for name in names.split(", ")}
            needed -= {field(package, "Package") for package in cls.packages}
            cls.system = booted.make_root(cls, "bookworm", needed | {"curl", "systemd"})
            script.result()

    @unittest.skipUnless(booted.can_boot() and e2e.namespaces_work(), "needs namespaces and a control group for systemd")
    def test_under_systemd(self):
        """Each part has its own machines and spends much of its time waiting, so they run at the same time."""
        parts = self.follow_the_guides_for_machines, self.live_through_the_lifecycle, self.follow_the_ways_to_install
        with concurrent.futures.ThreadPoolExecutor() as pool:
            futures = {part.__name__: pool.submit(part) for part in parts}
        for name, future in futures.items():
            with self.subTest(name):
                future.result()

    def follow_the_guides_for_machines(self):
        (package,) = (package for package in self.packages if package.name.startswith("coracle_"))
        machine_guides.follow_all_guides(self, self.system, package, REPOSITORY / "build/release/coracle-next")

    def live_through_the_lifecycle(self):
        booted.live_through_debs(self, self.system, self.packages)

    def follow_the_ways_to_install(self):
        """Follows docs/start/install.md. What needs a clone runs in this one, and installs into the machine."""
        page = guide.Page(self, "start/install")
        machine = booted.Booted(self, self.system, self.packages)

        def paste(containing):
            return machine.run(f"PATH=/usr/local/bin:$PATH\n{page.block(containing)}")

        def paste_in_clone(containing):
            return e2e.run("env", "-C", REPOSITORY, f"DESTDIR={machine.root}", "sh", "-ec", page.block(containing))

        version = e2e.coracle("version").stdout.strip()
        self.assertRegex(version, r"^coracle \d")
        self.assertEqual(paste("apt-get install")[-len(version) :], version)
        self.assertRegex(paste("node_id"), r"^created an empty store in /var/lib/coracle;.*\nok$")
        paste("ReadWritePaths")
        machine.run(f"echo '{page.block('data_dir', 'json')}' >/etc/coracle/coracle.json")
        self.assertEqual(paste("mv /var/lib"), "hello")

        # This tar file has the layout that test/packaging/release expects of the real one.
        machine.run("n=coracle-1-linux-amd64; mkdir $n; cp -r /usr/bin/coracle /usr/share/doc/coracle/docs $n; tar -c $n | gzip -1 >$n.tar.gz; rm -r $n")
        machine.run("dpkg --purge coracle; userdel coracle; rm -r /etc/coracle /etc/systemd/system/coracle.service.d /var/lib/coracle")
        self.assertEqual(paste("tar -xzf"), version)
        machine.run("rm /usr/local/bin/coracle /usr/local/share/doc/coracle/docs/guides/lost-quorum.md")

        paste_in_clone("meson install")
        machine.run("test -f /usr/local/share/doc/coracle/docs/guides/lost-quorum.md")
        paste("systemd-sysusers")
        self.assertRegex(paste("node_id"), r"^created an empty store in /var/lib/coracle;.*\nok$")
        self.assertFalse((machine.root / "usr/local/bin/etcd").is_symlink())
        self.assertIn("build/image/coracle.tar", paste_in_clone("./dev image"))

    def test_install_without_systemd(self):
        self.assertEqual([field(package, "Package") for package in self.packages], ["coracle-etcd", "coracle"])
        root = self.directory() / "root"
        booted.copy_root(self.system, root)
        (root / "usr/bin/systemctl").unlink()
        inside = ["chroot", root, "env", "-i", "PATH=/usr/bin"]
        e2e.run("dpkg", f"--root={root}", "--install", *self.packages)
        self.assertRegex(e2e.run(*inside, "etcd", "--version"), r"^etcd Version: 3\.")

        # The recommended packages are enough for S3: the command gets as far as the network.
        nobody = f"http://127.0.0.1:{e2e.free_ports(1)[0]}"
        s3 = ["AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", f"AWS_ENDPOINT_URL={nobody}"]
        done = subprocess.run([*inside, *s3, "coracle", "archive", "check", "s3://bucket"], capture_output=True, text=True)
        self.assertIn("check the server and the network", done.stderr)

        e2e.run("dpkg", f"--root={root}", "--remove", "coracle-etcd", "coracle")
        self.assertFalse((root / "usr/bin/etcd").is_symlink())


if __name__ == "__main__":
    e2e.main()
