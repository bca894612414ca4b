#!/usr/bin/env python3
"""Publishes the release to a real OCI registry on loopback, with TLS and a password. Then pulls the images and the chart from there."""

# suite: named
# needs: docker-registry helm skopeo umoci

import base64
import json
import os
import re
import shutil
import socket
import subprocess
import unittest.mock

import dist
from support import cluster as e2e
from support import images

REGISTRY = shutil.which("docker-registry") or dist.REPOSITORY / "build/docker-registry/usr/bin/docker-registry"
LOGIN, PASSWORD_HASH = "publisher:wicker", "$2b$04$CrHa4OH9PLlgNzWH7hbiB.ba2TCHFAPqLRr0msTDbBLn9ajtCjbWK"


class PublishTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.home, certificates = self.directory(), self.make_certificates()
        self.host = self.start_registry(certificates)
        self.repository = f"{self.host}/some-owner/boat"

        # This is the file that `docker login` writes.
        (self.home / ".docker").mkdir()
        (self.home / ".docker/config.json").write_text(json.dumps({"auths": {self.host: {"auth": base64.b64encode(LOGIN.encode()).decode()}}}))
        self.enterContext(unittest.mock.patch.dict(os.environ, HOME=str(self.home), SSL_CERT_FILE=str(certificates / "ca.crt")))

        # A checkout with its own build directory.
        self.checkout = self.directory()
        for name in "dev", "meson.build", "src", "tools":
            (self.checkout / name).symlink_to(dist.REPOSITORY / name)
        self.dist = shutil.copytree(dist.DIRECTORY, self.checkout / "build/dist")
        self.version = e2e.coracle("--version").stdout.split()[1]

    def start_registry(self, certificates):
        """Returns its HOST:PORT."""
        (port,), place = e2e.free_ports(1), self.directory()
        (place / "users").write_text(f"publisher:{PASSWORD_HASH}\n")
        config = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": f"{place}/storage"}},
            "auth": {"htpasswd": {"realm": "test", "path": f"{place}/users"}},
            "http": {"addr": f"127.0.0.1:{port}", "tls": {"certificate": f"{certificates}/node-1.crt", "key": f"{certificates}/node-1.key"}},
        }
        (place / "config.json").write_text(json.dumps(config))
        with open(place / "log", "w") as log:
            registry = subprocess.Popen([REGISTRY, "serve", place / "config.json"], stdout=log, stderr=log)
        self.addCleanup(registry.wait)
        self.addCleanup(registry.kill)

        def listens():
            assert registry.poll() is None, (place / "log").read_text()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        e2e.wait_until(listens, "the registry")
        return f"127.0.0.1:{port}"

    def publish(self):
        """Runs the workflow's own command, for a repository whose name has capitals."""
        (command,) = re.findall(r"run: (\./dev publish .*)", (dist.REPOSITORY / ".github/workflows/release.yaml").read_text())
        command = ["bash", "-c", command.replace("ghcr.io", self.host)]
        environment = os.environ | {"GITHUB_REPOSITORY": "Some-Owner/Boat", "GITHUB_SERVER_URL": "https://localhost"}
        return subprocess.run(command, cwd=self.checkout, env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S)

    def assert_rejected(self, reason):
        done = self.publish()
        self.assertEqual(done.returncode, 1, done)
        self.assertIn(reason, done.stderr)
        self.assertFalse((self.checkout / "build/published").exists())
        chart = subprocess.run(["skopeo", "list-tags", f"docker://{self.repository}/charts/coracle"], capture_output=True)
        self.assertNotEqual(chart.returncode, 0)

    def test_what_was_published_can_be_pulled(self):
        for _ in range(2):  # a job that failed later is run again
            done = self.publish()
            self.assertEqual(done.returncode, 0, done.stderr)
        published = self.checkout / "build/published"
        notes = (published / "NOTES.md").read_text()
        image, etcd_image, install = re.findall(r"(?m)^- .*: `(.*)`$", notes.partition("### Changes")[0])

        # Links lead to the files of this version, since the reader has no clone.
        readme = e2e.run("helm", "show", "readme", *install.split()[3:])
        for text in notes, readme:
            self.assertIn(f"replace\n`deploy/helm/coracle` with `{' '.join(install.split()[3:])}`", text)
            for link in re.findall(r"]\(([^)#]*)", text):
                start, _, path = link.partition(f"/blob/v{self.version}/")
                self.assertEqual(start, "https://localhost/Some-Owner/Boat")
                self.assertTrue((dist.REPOSITORY / path).is_file(), link)

        # Without a value for the image, the chart of the notes names the image of the notes.
        manifests = e2e.run(*install.replace("helm install", "helm template").split(), "--set=trustedNetwork=true")
        self.assertEqual(set(re.findall(r'image: "(.*)"', manifests)), {image})
        self.assertEqual(image, f"{self.repository}:{self.version}")

        for architecture, machine in ("amd64", "X86-64"), ("arm64", "AArch64"):
            program = images.Image(f"docker://{image}", self.directory(), architecture).root / "usr/local/bin/coracle"
            self.assertIn(machine, e2e.run("readelf", "--file-header", program))
            if architecture == dist.NATIVE:
                cluster = self.cluster(1, binary=program)
                cluster.start()
                cluster.wait_until_writable()
        self.assertEqual(images.config_of(f"docker://{etcd_image}")["User"], "0:0")

        # The provenance is signed for the lines of DIGESTS and SHA256SUMS.
        subjects = [line.split() for line in (published / "DIGESTS").read_text().splitlines()]
        self.assertEqual([name for _, name in subjects], [self.repository + suffix for suffix in ("", "/etcd", "/charts/coracle")])
        for digest, name in subjects:
            e2e.run("skopeo", "inspect", "--raw", f"docker://{name}@sha256:{digest}")
        checked = e2e.run("env", "-C", published, "sha256sum", "--check", "SHA256SUMS")
        self.assertEqual(set(re.findall(r"(.*): OK", checked)), set(os.listdir(published)) - {"SHA256SUMS"})

        chart = f"coracle-{self.version}.tgz"
        files = {name for name in os.listdir(self.dist) if not name.endswith("-image.tar")}
        self.assertEqual(set(os.listdir(published)), files | {chart, "DIGESTS"})
        e2e.run("helm", "pull", f"oci://{self.repository}/charts/coracle", f"--version={self.version}", f"--destination={self.home}")
        self.assertEqual((self.home / chart).read_bytes(), (published / chart).read_bytes())

    def test_a_published_version_is_never_replaced(self):
        other = f"oci-archive:{dist.file('*-etcd-image.tar')}"
        e2e.run("skopeo", "copy", "--all", other, f"docker://{self.repository}:{self.version}")
        self.assert_rejected("is already published with other content")

    def test_changed_files_are_not_published(self):
        (self.dist / "NOTES.md").write_text("changed")
        self.assert_rejected("have changed")

    def test_without_a_login(self):
        (self.home / ".docker/config.json").unlink()
        self.assert_rejected("authentication required")


if __name__ == "__main__":
    e2e.main()
