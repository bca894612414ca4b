#!/usr/bin/env python3
"""Checks the files of a release against each other, and tests the lifecycle of its packages under systemd, on Debian 11."""

# suite: named
# needs: mmdebstrap rpm

import hashlib
import json
import subprocess
import unittest

import dist
from support import booted
from support import cluster as e2e


class FilesTest(e2e.TestCase):
    def test_checksums(self):
        listed = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=dist.DIRECTORY, capture_output=True, text=True).stdout
        others = {path.name for path in dist.DIRECTORY.iterdir()} - {"SHA256SUMS"}
        self.assertEqual(set(listed.splitlines()), {f"{name}: OK" for name in others})

    def test_notes(self):
        _, _, origin, changes = dist.file("NOTES.md").read_text().split("\n", 3)
        self.assertIn(e2e.run("git", "-C", dist.REPOSITORY, "rev-parse", "HEAD").strip(), origin)
        self.assertIn("\n- ", changes)
        self.assertIn(changes, (dist.REPOSITORY / "CHANGELOG.md").read_text())

    def test_each_package_has_the_script_of_the_move(self):
        copies = [dist.file("move.sh").read_text()]
        for architecture, cpu in dist.CPUS.items():
            copies.append((dist.unpack(self, architecture).parent / "move.sh").read_text())
            for unpack, package in ("dpkg-deb --fsys-tarfile -", f"coracle_*_{architecture}.deb"), ("rpm2archive -n -", f"coracle-[0-9]*.{cpu}.rpm"):
                copies.append(e2e.run("sh", "-c", f'{unpack} <"$0" | tar -xO ./usr/share/coracle/move.sh', dist.file(package)))
        self.assertEqual(set(copies), {(dist.REPOSITORY / "deploy/move.sh").read_text()})

    def test_the_sbom_describes_the_binary_of_each_package(self):
        for architecture, cpu in dist.CPUS.items():
            program, place = dist.unpack(self, architecture), self.directory()
            sbom = json.loads(dist.file(f"*-{architecture}.cdx.json").read_text())
            e2e.run("dpkg-deb", "--extract", dist.file(f"coracle_*_{architecture}.deb"), place)
            e2e.run("sh", "-c", 'rpm2archive -n - <"$0" | tar -xO ./usr/bin/coracle >"$1"', dist.file(f"coracle-[0-9]*.{cpu}.rpm"), place / "of-rpm")
            for copy in (program, place / "usr/bin/coracle", place / "of-rpm"):
                self.assertEqual(hashlib.sha256(copy.read_bytes()).hexdigest(), sbom["metadata"]["component"]["hashes"][0]["content"])
            self.assertNotRegex(e2e.run("readelf", "--dynamic", "--segments", program), "NEEDED|INTERP")

            versions = {each["name"]: each["version"].partition("-")[0] for each in sbom["components"]}
            self.assertIn(f"OpenSSL {versions['openssl']} ".encode(), program.read_bytes())
            notices = (program.parent / "NOTICES").read_text()
            for name in [*versions, "expat", "lz4", "libzstd", "glibc", "jansson", "libisal", "libseccomp", "nghttp2", "node-diff", "LGPL-2.1", "GPL-3"]:
                self.assertIn(f"== {name} ==", notices)


@unittest.skipUnless(booted.can_boot(), "needs namespaces and a control group for systemd")
class LifeTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.system = booted.make_root(cls, "bullseye", ["systemd", "rpm"])

    def test_debs(self):
        booted.live_through_debs(self, self.system, [dist.file(f"coracle_*_{dist.NATIVE}.deb"), dist.file("*_all.deb")])

    def test_rpms(self):
        # Debian's rpm doesn't know that /bin/sh and useradd are there. A reinstall runs the scripts of an upgrade.
        machine = booted.Booted(self, self.system, dist.DIRECTORY.glob(f"*.{dist.CPUS[dist.NATIVE]}.rpm"))
        rpm = "rpm --force-debian --nodeps"
        booted.live_through(self, machine, f"{rpm} --install *.rpm", f"{rpm} --reinstall *.rpm", f"{rpm} --erase coracle coracle-etcd")


if __name__ == "__main__":
    e2e.main()
