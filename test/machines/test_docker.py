#!/usr/bin/env python3
"""Runs the commands of the README and the manual on Debian 13's Docker and Compose, with their default profiles.

The guest reaches no registry, and would compile for hours. So BusyBox stands in for debian:12 and debian:12-slim. The commands of the
Dockerfile's first stage do nothing in it, and it already has their result, from the host. ./dev test fresh/dockerfile runs the real ones.
"""

# suite: named
# needs: debhelper e2fsprogs lintian mmdebstrap openssh-client qemu-system-x86 qemu-utils binutils-aarch64-linux-gnu busybox-static ca-certificates

import json
import pathlib
import re
import shutil
import tempfile

import guest
from support import cluster as e2e
from support import images, intruder
from support.guide import Page

CLONE = ".dockerignore", "deploy/Dockerfile", "deploy/cluster.json", "deploy/compose.yaml", "tools/image_root.sh"


def make_base_image(directory):
    root, archive = directory / "base", directory / "base.tar"
    (root / "usr/bin").mkdir(parents=True)
    (root / "bin").symlink_to("usr/bin")
    shutil.copy("/bin/busybox", root / "bin")
    for name in "base64", "chown", "env", "head", "mv", "rm", "sh":
        (root / "bin" / name).symlink_to("busybox")
    for name in "apt-get", "bash", "meson", "ninja":
        (root / "bin" / name).write_text("#!/bin/sh\n")
        (root / "bin" / name).chmod(0o755)
    e2e.run(e2e.REPOSITORY / "tools/image_root.sh", images.RELEASE_BINARY, root / "image")
    e2e.run("tar", "-C", root, "-cf", archive, ".")
    return archive


def command_in(path, beginning):
    """Returns the one command with this beginning that the file has inside a sentence."""
    (command,) = re.findall(rf"`({beginning} [^`]*)`", (e2e.REPOSITORY / path).read_text())
    return command


class DockerTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        clone = directory / "clone"
        (clone / "build/image").mkdir(parents=True)
        e2e.run("env", "-C", e2e.REPOSITORY, "cp", "--parents", *CLONE, clone)
        cls.name, cls.etcd_name = map(images.name_of, images.pack(clone / "build/image", images.RELEASE_BINARY))

        cls.machine = cls.enterClassContext(guest.Guest(memory_mib=2048))
        cls.machine.boot()
        cls.machine.copy(clone, make_base_image(directory), intruder.build(directory))
        cls.machine.run("systemctl start docker; docker import base.tar debian:12; docker tag debian:12 debian:12-slim")
        print(cls.machine.run("docker --version; docker compose version"), flush=True)

    def tearDown(self):
        self.machine.run("docker ps --all --quiet | xargs -r docker rm --force")
        self.machine.run("docker images --quiet 'localhost/*' | sort -u | xargs -r docker rmi --force")

    def paste(self, commands):
        return self.machine.run(f"cd clone; {commands}")

    def paste_until(self, command, text):
        """Repeats a client's command, which may time out while the nodes start or elect a leader."""
        guest.wait_until(lambda: text in self.machine.attempt(f"cd clone; {command}").stdout, f"{text!r} from {command}")

    def inspect(self, name):
        return json.loads(self.paste(f"docker inspect {name}"))[0]

    def test_the_page_on_containers(self):
        """test/e2e/test_readme.py checks that the README's commands are among these."""
        page = Page(self, "start/first-cluster", "Start in containers")
        self.paste(page.block("docker build"))
        self.follow_one_node(page)
        self.follow_three_nodes(page)

    def follow_one_node(self, page):
        put, get, stop = page.block("docker exec").splitlines()
        self.paste(page.block("docker run"))
        self.paste_until(put, "ok\n")
        self.paste_until(get, '"hello"')
        self.assertIn("<html", self.paste(f"curl --compressed {re.search('<(http:.*?)>', page.text)[1]}"))
        self.paste(stop)

        # A new container finds the data in the volume.
        guest.wait_until(lambda: not self.paste("docker ps --all --quiet"), "the removal of the container")
        self.paste(page.block("docker run"))
        self.paste_until(get, '"hello"')
        self.paste(stop)

    def follow_three_nodes(self, page):
        up, put, stop, get, down = page.block("docker compose").splitlines()
        self.paste(up)
        self.paste_until(put, "ok\n")
        self.paste(stop)
        self.assertEqual(self.inspect("coracle-node-1-1")["State"]["ExitCode"], 0)
        self.paste_until(get, '"hello"')
        self.paste(down)

        # A reader of the README has no image yet, so Compose must build it. The volumes still have the data.
        self.paste(f"docker rmi {self.name}")
        self.paste(command_in("README.md", "docker compose"))
        self.paste_until(get, '"hello"')
        self.paste(f"{down} -v")
        self.assertEqual(self.paste("docker volume ls --quiet --filter=label=com.docker.compose.project"), "")

    def test_a_loaded_image_serves_and_is_confined(self):
        self.assertEqual(self.paste(command_in("docs/start/install.md", "docker load")), f"Loaded image: {self.name}")
        self.machine.run("mkdir victims; echo intact | tee victims/{a,b}; chown -R 10001 victims")
        injection = "-v ~/intruder.so:/intruder.so -e LD_PRELOAD=/intruder.so -v ~/victims:/victims -e INTRUDER_DIRECTORY=/victims"
        self.paste(f"docker run -d --name intruded {injection} {self.name} serve --single-node")
        self.paste_until("docker exec -e LD_PRELOAD= intruded coracle put boat wicker", "ok\n")

        pid = self.inspect("intruded")["State"]["Pid"]
        self.assertEqual(self.paste(f"cat /proc/{pid}/attr/current"), "docker-default (enforce)")
        self.assertIn("Seccomp_filters:\t2\n", self.paste(f"cat /proc/{pid}/status"))  # Docker's, and the node's own
        log = self.paste("docker logs intruded 2>&1")
        self.assertEqual(set(intruder.outcomes(log).values()), {"denied"}, log)
        self.assertEqual(self.machine.run("cat victims/*"), "intact\nintact")

    def test_loads_the_image_for_etcd(self):
        self.paste("docker load -i build/image/etcd.tar")
        self.assertEqual(self.inspect(self.etcd_name)["Config"]["User"], "0:0")
        self.assertIn("Served by: coracle", self.paste(f"docker run --rm --entrypoint=etcd {self.etcd_name} --version"))

    def test_loads_an_image_with_two_platforms(self):
        """An empty object file stands in for the arm64 binary, which isn't run."""
        directory = self.directory()
        e2e.run("aarch64-linux-gnu-as", "-o", directory / "arm64", "/dev/null")
        archive, _ = images.pack(directory, images.RELEASE_BINARY, directory / "arm64")
        self.machine.copy(archive)
        self.machine.run(f"docker load -i {archive.name}")
        self.assertEqual(self.inspect(self.name)["Architecture"], "amd64")
        self.assertEqual(self.inspect(f"{self.name}-arm64")["Architecture"], "arm64")


if __name__ == "__main__":
    e2e.main()
