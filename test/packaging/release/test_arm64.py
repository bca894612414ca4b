#!/usr/bin/env python3
"""Runs the unit tests and the tour for arm64, under qemu-user. This doesn't test arm64's weak memory ordering."""

# suite: named
# needs: ca-certificates skopeo umoci

import json
import os
import re
import subprocess
import unittest

import dist
from support import cluster as e2e
from support import images

BUILD, TESTS = (dist.REPOSITORY / "build/static/arm64" / name for name in ("out", "tests"))
os.environ["QEMU_CPU"] = "neoverse-n1"  # qemu's default has pointer authentication, which it emulates very slowly

# Lets the kernel start programs for arm64 through qemu, only in this namespace: the program starts copies of itself.
EMULATION = r"""mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
printf %s ':arm64:M:18:\xb7\x00::/usr/bin/qemu-aarch64:' >/proc/sys/fs/binfmt_misc/register"""


class Arm64Test(e2e.TestCase):
    def test_units(self):
        tests = {each["name"]: each for each in json.loads(e2e.run("meson", "introspect", "--tests", BUILD)) if "coracle:unit" in each["suite"]}
        del tests["unit/os/process"]  # qemu-user doesn't support PR_SET_CHILD_SUBREAPER, which this test needs to reap orphans
        del tests["unit/os/growth_limit"]  # qemu-user reports success for setrlimit(RLIMIT_DATA), but ignores it
        e2e.run(dist.REPOSITORY / "tools/static.sh", "arm64", *(os.path.relpath(each["cmd"][0], BUILD) for each in tests.values()))
        done = subprocess.run(["meson", "test", "-C", TESTS, "--no-rebuild", "--print-errorlogs", *tests], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout)
        self.assertEqual(re.findall(r"^Ok: +(\d+)", done.stdout, re.MULTILINE), [str(len(tests))])
        print(f"{len(tests)} programs with unit tests pass")

    def test_image_with_both_platforms(self):
        archive, _ = images.pack(self.directory(), e2e.BINARY, BUILD / "coracle")
        native, emulated = (images.Image(f"oci-archive:{archive}", self.directory(), each) for each in ("amd64", "arm64"))
        self.assertEqual(native.config, emulated.config)
        self.assertIn("X86-64", e2e.run("readelf", "--file-header", native.root / "usr/local/bin/coracle"))
        self.assertIn("curl", (emulated.root / "usr/share/doc/coracle/NOTICES").read_text())

        programs = emulated.root / "usr/local/bin"
        cluster = self.cluster(1, binary=programs / "coracle")
        (node,) = cluster.nodes
        node.prefix = ["qemu-aarch64"]
        cluster.start()
        cluster.wait_until_writable()
        etcdctl = ["qemu-aarch64", programs / "etcdctl", f"--endpoints={cluster.endpoints()}", f"--command-timeout={e2e.WAIT_S}s"]
        e2e.run(*etcdctl, "put", "boat", "coracle" * 1000)
        self.assertEqual(e2e.run(*etcdctl, "get", "boat").split(), ["boat", "coracle" * 1000])

    @unittest.skipUnless(tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 7), "needs binfmt_misc in a namespace")
    def test_tour(self):
        dist.take_tour(self, EMULATION, f"env PATH={dist.unpack(self, 'arm64').parent}:/usr/bin:/bin bash")


if __name__ == "__main__":
    e2e.main()
