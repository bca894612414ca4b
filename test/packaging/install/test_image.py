#!/usr/bin/env python3
"""Runs the image under runc, with a read-only root and no capabilities, and compares it with the image of deploy/Dockerfile.

The containers use only loopback, or network namespaces of their own.
"""

# suite: nightly, optimized
# needs: buildah ca-certificates go python3-yaml runc skopeo umoci

import json
import os
import pathlib
import re
import shlex
import shutil
import tempfile
import unittest

from engine import Container, Engine
from support import booted, images, s3_servers
from support import cluster as e2e
from support.guide import Page

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


@unittest.skipUnless(os.getuid() == 0 and booted.can_boot(), "runc needs root, namespaces and a control group")
class ImageTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        place = pathlib.Path(tempfile.mkdtemp(prefix="coracle-image-"))
        cls.addClassCleanup(shutil.rmtree, place)
        cls.archive, cls.etcd_archive = images.pack(place, images.RELEASE_BINARY)
        cls.image = images.Image(f"oci-archive:{cls.archive}", place)
        cls.files = cls.image.files()  # before runc adds mount points

    def volume(self, path):
        """Returns a new volume for this path. A container engine copies the mode from the image."""
        volume = self.directory()
        shutil.copymode(self.image.root / path.lstrip("/"), volume)
        return volume

    def wait_for_output(self, server, text, *command, **options):
        """Repeats the command in new containers until it succeeds and prints the text."""

        def prints():
            server.assert_running()
            client = Container(self, *command, **options)
            return client.succeeds() and text in client.log()

        e2e.wait_until(prints, f"{text!r} from {command}", interval=0.2)

    def test_contents(self):
        programs = {path for path in self.files if "bin/" in path}
        self.assertEqual(programs, {f"usr/local/bin/{name}" for name in ("coracle", "etcd", "etcdctl", "etcdutl")})
        self.assertGreater((self.image.root / CA_BUNDLE[1:]).read_text().count("BEGIN CERTIFICATE"), 100)
        for package in "libc6", "libssl3", "ca-certificates":
            self.assertTrue(any(path.startswith(f"var/lib/dpkg/status.d/{package}") for path in self.files), package)
        self.assertLess(self.archive.stat().st_size, 20 << 20)

    def test_default_command(self):
        self.assertIn("Usage: coracle COMMAND", Container(self).output())

    def test_a_node_isn_t_open_unasked(self):
        """This is the page's `docker run`, without the word about the network."""
        words = shlex.split(Page(None, "start/first-cluster", "Start in containers").block("docker run"))
        command = [word for word in words[words.index("serve") :] if word != "--trusted-network"]
        mounts = {"/var/lib/coracle": self.volume("/var/lib/coracle")}
        node = Container(self, "coracle", *command, mounts=mounts, namespace=self.network(1).names[0])
        self.assertEqual(node.process.wait(e2e.WAIT_S), 2, node.log())
        self.assertRegex(node.log(), "--trusted-network|CORACLE_TRUSTED_NETWORK")

    def test_the_archives_are_also_in_dockers_format(self):
        """For docker-archive, skopeo reads manifest.json, as `docker load` does. A copy verifies the layer."""
        for archive in self.archive, self.etcd_archive:
            loaded = f"dir:{self.directory()}"
            e2e.run("skopeo", "copy", f"docker-archive:{archive}:{images.name_of(archive)}", loaded)
            self.assertEqual(images.config_of(loaded), images.config_of(f"oci-archive:{archive}"))

    def test_the_dockerfile_gives_the_same_image(self):
        """A directory replaces the stage that compiles. ./dev test fresh/dockerfile runs that stage, too."""
        stage, storage = self.directory(), self.directory()
        e2e.run(REPOSITORY / "tools/image_root.sh", images.RELEASE_BINARY, stage / "image")
        built = images.Image(images.build_dockerfile(storage, f"--build-context=build={stage}"), self.directory())
        self.assertEqual(built.config, self.image.config)
        self.assertEqual(built.files(), self.files)
        for_etcd = images.build_dockerfile(storage, f"--build-context=build={stage}", "--target=etcd")
        self.assertEqual(images.config_of(for_etcd), images.config_of(f"oci-archive:{self.etcd_archive}"))

    def test_the_page_on_containers(self):
        page, name = Page(self, "start/first-cluster", "Start in containers"), images.name_of(self.archive)
        self.assertEqual(page.block("docker build"), f"docker build -f deploy/Dockerfile -t {name} .\n")  # the case above builds it

        docker = Engine(self, name)
        docker.paste(page.block("docker run"))
        self.assertIn("<html", docker.run_line(["curl", "--compressed", re.search(r"<(http:.*?)>", page.text)[1]]))
        self.assertIn("host", docker.run_line(["curl", "-H", "Host: rebound.example", "http://127.0.0.1:7777/v1/data/message"]))
        put, get, _ = docker.paste(page.block("docker exec"))
        self.assertEqual((put, json.loads(get)["v"]), ("ok\n", "hello"))

        # A new container finds the data in the volume.
        docker.paste(page.block("docker run"))
        self.assertEqual(docker.paste("docker exec coracle coracle get message\ndocker stop coracle")[0], "hello\n")

        _, put, _, get, _ = docker.paste(page.block("docker compose"))
        self.assertEqual((put, json.loads(get)["v"]), ("ok\n", "hello"))

    def test_serves_and_archives_to_s3(self):
        api, rpc = e2e.free_ports(2)
        data, endpoints = self.volume("/var/lib/coracle"), f"--endpoints=127.0.0.1:{api}"
        flags = ["--id=node", "--data-dir=/var/lib/coracle/data", "--listen-host=127.0.0.1", f"--api-port={api}", f"--rpc-port={rpc}"]
        Container(self, "coracle", "serve", "--init", *flags, mounts={"/var/lib/coracle": data}).output()
        node = Container(self, "coracle", "serve", *flags, mounts={"/var/lib/coracle": data})
        self.wait_for_output(node, "", "coracle", "put", "boat", "wicker", endpoints)
        self.assertEqual((data / "data").stat().st_uid, 10001)

        # The server's CA replaces the image's bundle, so libcurl must read the file at that path.
        certificates = self.make_certificates()
        (certificates / "ca.crt").chmod(0o644)
        server = s3_servers.Server(self, [f"--cert={certificates}/node-1.crt", f"--key={certificates}/node-1.key"], "https")
        s3 = {"environment": server.environment, "mounts": {CA_BUNDLE: certificates / "ca.crt", "/var/tmp": self.volume("/var/tmp")}}
        archiver = Container(self, "coracle", "archive", "s3://backups/prod", "--no-encryption", endpoints, **s3)
        self.wait_for_output(archiver, "wicker", "coracle", "get", "boat", "--archive=s3://backups/prod", **s3)
        node.stop()

    def test_in_place_of_etcd(self):
        """kubeadm and etcd-operator choose no user, and mount a directory of root at /var/lib/etcd. The operator starts etcd by its
        path, and kubeadm by its name."""
        config = images.config_of(f"oci-archive:{self.etcd_archive}")
        self.assertEqual(config, {**self.image.config, "User": "0:0"})
        as_etcd = {"user": config["User"], "mounts": {"/var/lib/etcd": self.directory()}}

        # kubeadm replaces a version that is older than its own 3.7.0-0. In a semantic version, a word is newer than a number.
        version, release = re.fullmatch(r"etcd Version: (\S+)\nServed by: coracle (\S+)\n", Container(self, "etcd", "--version").output()).groups()
        self.assertGreaterEqual([int(number) for number in version.split(".")], [3, 7, 0])
        self.assertEqual(images.name_of(self.etcd_archive), f"localhost/etcd:{version}-coracle.{release}")
        self.assertEqual(images.name_of(self.archive), f"localhost/coracle:{release}")

        client, peer = (f"http://127.0.0.1:{port}" for port in e2e.free_ports(2))
        flags = ["--name=node", f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        environment = {"ETCD_DATA_DIR": "/var/lib/etcd", "ETCD_INITIAL_CLUSTER": f"node={peer}", "ETCD_INITIAL_CLUSTER_STATE": "new"}
        node = Container(self, "/usr/local/bin/etcd", *flags, environment=environment, **as_etcd)
        self.wait_for_output(node, "OK", "etcdctl", f"--endpoints={client}", "put", "boat", "wicker")
        self.wait_for_output(node, "saved", "etcdctl", f"--endpoints={client}", "snapshot", "save", "/var/lib/etcd/last.db", **as_etcd)
        self.assertIn('"totalKey"', Container(self, "etcdutl", "snapshot", "status", "-w=json", "/var/lib/etcd/last.db", **as_etcd).output())
        node.stop()


if __name__ == "__main__":
    e2e.main()
