#!/usr/bin/env python3
"""Builds everything in a bare Debian 13, whose compiler and libraries are newer. ./dev installs the packages there."""

# needs: git mmdebstrap

import os
import pathlib
import re
import shutil
import sys
import unittest

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(REPOSITORY / "test/e2e"))

import booted  # noqa: E402
import cluster as e2e  # noqa: E402

ENTER = 'mount -t proc none "$0/proc" && exec chroot "$0" env -i -C /source PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 "$@"'


def packages_of_the_tests():
    """Returns the Debian packages that `./dev test --all` may install."""
    lists = re.findall(r"^readonly (?:BUILD|TEST|FUZZ|CHAOS)_PACKAGES=\(([^)]*)\)", (REPOSITORY / "dev").read_text(), re.MULTILINE)
    tool = sys.executable, "-B", REPOSITORY / "tools/tests.py"
    names = e2e.run(*tool, "select", os.environ.get("CORACLE_BUILD_DIR", REPOSITORY / "build/debug")).split()
    words = " ".join([*lists, e2e.run(*tool, "needs", *names)]).split()
    return {{"go": "golang-go", "promtool": "prometheus"}.get(word, word.rpartition(":")[2]) for word in words}


@unittest.skipUnless(os.getuid() == 0 and e2e.mounts_work(), "only root can make a root directory, and mount /proc there")
class Debian13Test(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        os.nice(10)  # other tests run meanwhile, and have deadlines
        cls.root = booted.make_root(cls, "trixie", {"apt"})
        for name in e2e.run("git", "-C", REPOSITORY, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"):
            source, copy = REPOSITORY / name, cls.root / "source" / name
            if source.is_file():
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(source, copy)

    def inside(self, *command):
        return e2e.run("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", ENTER, self.root, *command)

    def test_everything_builds(self):
        self.inside("./dev", "build", "--all")
        self.assertEqual(self.inside("build/all/coracle", "version"), e2e.coracle("version").stdout)

    def test_the_packages_of_all_tests_exist(self):
        self.inside("apt-get", "update")
        self.inside("apt-get", "install", "--simulate", "--no-install-recommends", *packages_of_the_tests())


if __name__ == "__main__":
    e2e.main()
