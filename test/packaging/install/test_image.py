#!/usr/bin/env python3
"""Tests the unpacked image in isolation, as root and as the user `nobody`."""

# needs: ca-certificates skopeo umoci

import os
import pathlib
import re
import subprocess
import sys
import unittest

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(REPOSITORY / "test/e2e"))

import cluster as e2e  # noqa: E402


@unittest.skipUnless(os.getuid() == 0, "only root can run it without an engine")
class ImageTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        e2e.run("bash", REPOSITORY / "tools/image.sh")
        (cls.archive,) = (REPOSITORY / "build/image").glob("*.tar")

    def setUp(self):
        super().setUp()
        place = self.directory()
        # umoci wrote the image, and skopeo reads it like a container engine.
        e2e.run("skopeo", "copy", f"oci-archive:{self.archive}", f"oci:{place}/layout:image")
        e2e.run("umoci", "unpack", "--image", f"{place}/layout:image", place / "bundle")
        self.root = place / "bundle/rootfs"

    def inside(self, user, *command):
        return ["chroot", f"--userspec={user}:{user}", self.root, *command]

    def test_tag(self):
        """The tag must be a semantic version that isn't older than 3.7.0-0, because kubeadm compares it. In a semantic
        version, a word counts as newer than a number."""
        tag = self.archive.stem.removeprefix("coracle-")
        version, name = re.fullmatch(r"(\d+\.\d+\.\d+)-([a-z]+)(?:\.(?:0|[1-9]\d*))+", tag).groups()
        self.assertGreaterEqual([int(number) for number in version.split(".")], [3, 7, 0])
        self.assertEqual(name, "coracle")

    def test_small(self):
        self.assertLess(self.archive.stat().st_size, 20 << 20)
        self.assertFalse((self.root / "bin/sh").exists())

    def test_serves(self):
        for user in (0, 65534):
            with self.subTest(user=user):
                self.serve(user)

    def serve(self, user):
        """Uses kubeadm's command line, but without TLS."""
        self.assertRegex(e2e.run(*self.inside(user, "etcd", "--version")), r"^etcd Version: 3\.")
        client, peer = (f"http://127.0.0.1:{port}" for port in e2e.free_ports(2))
        flags = [
            "--name=node",
            f"--data-dir=/var/lib/coracle/{user}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=node={peer}",
            "--snapshot-count=10000",
        ]
        node = subprocess.Popen(
            self.inside(user, "etcd", *flags), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        )
        self.addCleanup(node.stderr.close)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        for line in node.stderr:
            if "ready to serve client requests" in line:
                break
        endpoints = f"--endpoints={client}"
        e2e.run(*self.inside(user, "etcdctl", "put", "boat", "coracle", endpoints))
        self.assertIn("coracle", e2e.run(*self.inside(user, "etcdctl", "get", "boat", endpoints)))
        node.terminate()
        self.assertEqual(node.wait(e2e.WAIT_S), 0)


if __name__ == "__main__":
    e2e.main()
