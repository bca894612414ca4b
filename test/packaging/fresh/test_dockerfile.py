#!/usr/bin/env python3
"""Builds all stages of deploy/Dockerfile with buildah, and compares the result with the image of ./dev image.

A bare Debian from mmdebstrap stands in for debian:12, so no registry is needed. This machine must run Debian 12, too.
"""

# suite: named
# needs: buildah ca-certificates mmdebstrap runc skopeo umoci

import pathlib
import re

from support import cluster as e2e
from support import images

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]


def without_contents(files):
    """This machine may lack some of Debian's updates, and its compiler has seen other paths."""
    return {path: entry[:3] for path, entry in files.items()}


class DockerfileTest(e2e.TestCase):
    maxDiff = None

    def test_same_image(self):
        storage = self.directory()
        e2e.run("mmdebstrap", "--mode=root", "--variant=minbase", "--dpkgopt=force-unsafe-io", "bookworm", storage / "debian.tar")
        base = images.buildah(storage, "from", "scratch")
        images.buildah(storage, "add", base, storage / "debian.tar", "/")
        images.buildah(storage, "commit", "--rm", base, "docker.io/library/debian:12")
        built = images.Image(images.build_dockerfile(storage, "--network=host"), self.directory())

        archive, _ = images.pack(self.directory(), images.RELEASE_BINARY)
        packed = images.Image(f"oci-archive:{archive}", self.directory())
        self.assertEqual(built.config, packed.config)
        self.assertEqual(without_contents(built.files()), without_contents(packed.files()))

        # An error about the connection shows that libcurl has been loaded.
        (port,) = e2e.free_ports(1)
        s3 = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}", "no_proxy": "*"}
        inside = {"prefix": ["chroot", "--userspec=10001:10001", built.root], "binary": "/usr/local/bin/coracle"}
        self.assertRegex(e2e.coracle("archive", "check", "s3://backups/prod", environment=s3, **inside).stderr, re.compile("connect", re.I))


if __name__ == "__main__":
    e2e.main()
