#!/usr/bin/env python3
"""Rebuilds the release from the same commit and the same downloads, in a different environment. All files must be identical."""

# suite: named
# needs: faketime

import os
import shutil

import dist
from support import cluster as e2e


class ReproducibleTest(e2e.TestCase):
    def test_another_directory_and_another_day(self):
        clone = self.directory() / "in/another/folder"
        e2e.run("git", "clone", "--quiet", dist.REPOSITORY, clone)
        e2e.run("chmod", "-R", "g+w", clone)
        shutil.copytree(dist.REPOSITORY / "build/static/downloads", clone / "build/static/downloads")
        # The times of files stay real, for ninja. With that, faketime breaks a call of dpkg-source, which only unpacks sources.
        stand_in = self.directory() / "dpkg-source"
        stand_in.write_text('#!/bin/sh\nexec env -u LD_PRELOAD /usr/bin/dpkg-source "$@"\n')
        stand_in.chmod(0o755)
        another_day = [f"PATH={stand_in.parent}:{os.environ['PATH']}", "NO_FAKE_STAT=1", "faketime", "-f", "+400d"]
        circumstances = ["env", "CCACHE_DISABLE=1", "TZ=Pacific/Kiritimati", "LC_ALL=C", *another_day]
        self.assertNotEqual(e2e.run(*circumstances, "date", "-u", "+%Y"), e2e.run("date", "-u", "+%Y"))
        e2e.run(*circumstances, "sh", "-c", 'umask 002; exec "$0" release --keep', clone / "dev")

        names = sorted(os.listdir(dist.DIRECTORY))
        self.assertEqual(sorted(os.listdir(clone / "build/dist")), names)
        self.assertEqual([name for name in names if (clone / "build/dist" / name).read_bytes() != dist.file(name).read_bytes()], [])
        print(f"{len(names)} files are equal")


if __name__ == "__main__":
    e2e.main()
