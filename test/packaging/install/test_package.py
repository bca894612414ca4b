#!/usr/bin/env python3
"""Installs the Debian packages on minimal systems: on one, and on three as docs/guides/three-machines.md says."""

# needs: ca-certificates debhelper lintian mmdebstrap

import concurrent.futures
import os
import pathlib
import re
import select
import shlex
import shutil
import socket
import subprocess
import sys
import unittest

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(REPOSITORY / "test/e2e"))

import booted  # noqa: E402
import cluster as e2e  # noqa: E402
import guide  # noqa: E402

# A stub for systemctl and scp: it passes the request to the test, and waits until the test has carried it out.
STAND_IN = r"""#!/bin/sh
printf '%s\0' "${0##*/}" "$PWD" "$@" >/run/asked
read -r _ </run/replies
"""


def field(package, name):
    return e2e.run("dpkg-deb", "--field", package, name).strip()


class Machine:
    """A Debian in a directory of its own. With a network, it is also a host with a name and an address there."""

    def __init__(self, test, system, name=None, prefix=()):
        self.test, self.name = test, name
        self.root = test.directory() / "root"
        booted.copy_root(system, self.root)
        self.prefix = [*prefix, "unshare", "--uts", "sh", "-c", f'hostname {name}; exec "$@"', "sh"] if name else []
        self.others = {}
        (self.root / "usr/bin/systemctl").unlink()
        for program in ("systemctl", "scp"):
            (self.root / "usr/local/bin" / program).write_text(STAND_IN)
            (self.root / "usr/local/bin" / program).chmod(0o755)
        self.asked, self.replies = (self.make_pipe(name) for name in ("asked", "replies"))

    def make_pipe(self, name):
        """Both ends stay open, so that neither side blocks in open() or reads EOF."""
        os.mkfifo(self.root / "run" / name)
        pipe = os.open(self.root / "run" / name, os.O_RDWR)
        self.test.addCleanup(os.close, pipe)
        return pipe

    def inside(self, *command, user="root", **environment):
        environment = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8", **environment}
        variables = [f"{name}={value}" for name, value in environment.items()]
        return [*self.prefix, "chroot", f"--userspec={user}:{user}", self.root, "env", "-i", *variables, *command]

    def settings(self, path):
        return dict(re.findall(r"^(\w+)=(.*)$", (self.root / path.lstrip("/")).read_text(), re.MULTILINE))

    def start_service(self):
        """Starts the service as systemd would, and waits for its readiness notification. Returns its process."""
        settings = self.settings("/lib/systemd/system/coracle.service")
        self.test.assertEqual(settings["Type"], "notify")
        self.test.assertTrue((self.root / settings["ConditionPathExists"].lstrip("/")).exists())
        state, user = pathlib.Path("/var/lib", settings["StateDirectory"]), settings["User"]
        e2e.run(*self.inside("install", "-d", "-o", user, "-m", settings["StateDirectoryMode"], state))
        manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.test.addCleanup(manager.close)
        manager.bind(str(self.root / "run/notify"))
        os.chmod(self.root / "run/notify", 0o666)
        manager.settimeout(e2e.WAIT_S)
        command = shlex.split(settings["ExecStart"])
        with open(self.root / "run/log", "wb") as log:
            node = subprocess.Popen(
                self.inside(*command, user=user, NOTIFY_SOCKET="/run/notify", STATE_DIRECTORY=state), stderr=log
            )
        self.test.addCleanup(node.wait)
        self.test.addCleanup(node.kill)
        try:
            self.test.assertIn(b"READY=1", manager.recv(100))
        except TimeoutError:
            self.test.fail(f"{self.name} doesn't get ready:\n{(self.root / 'run/log').read_text()}")
        return node

    def copy(self, directory, *sources, target):
        """Emulates scp, as root."""
        address, _, path = target.removeprefix("root@").partition(":")
        place = self.others[address].root / "root" / path
        for source in sources:
            for file in (self.root / directory.lstrip("/")).glob(source):
                shutil.copy(file, place)

    def response(self, program, directory, *arguments):
        if program == "scp":
            self.copy(directory, *arguments[:-1], target=arguments[-1])
        else:
            self.test.assertEqual(arguments, ("start", "coracle"))
            self.start_service()

    def paste(self, commands):
        """Runs the commands in a root shell, and serves the requests of the systemctl and scp stubs."""
        with open(self.root / "run/commands.log", "w+b") as log:
            shell = subprocess.Popen(
                self.inside("bash", "-exc", f"cd; {commands}", HOME="/root", DEBIAN_FRONTEND="noninteractive"),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )
            self.test.addCleanup(shell.wait)
            self.test.addCleanup(shell.kill)
            while shell.poll() is None:
                if select.select([self.asked], [], [], 0.05)[0]:
                    self.response(*os.read(self.asked, 65536).decode().split("\0")[:-1])
                    os.write(self.replies, b"done\n")
            log.seek(0)
            said = log.read().decode()
        self.test.assertEqual(shell.returncode, 0, f"{self.name}:\n{said}")
        return said


@unittest.skipUnless(os.getuid() == 0, "only root can install packages")
class PackageTest(e2e.TestCase):
    @classmethod
    def setUpClass(cls):
        """Builds the packages, and a minimal Debian with their dependencies."""
        super().setUpClass()
        e2e.run("bash", REPOSITORY / "tools/package.sh")  # runs lintian, which must accept the packages
        cls.packages = sorted((REPOSITORY / "build/package").glob("*.deb"))
        relations = [field(package, name) for package in cls.packages for name in ("Depends", "Recommends")]
        needed = {re.split(r"[ |:]", name)[0] for names in relations if names for name in names.split(", ")}
        needed -= {field(package, "Package") for package in cls.packages}
        cls.system = booted.make_root(cls, "bookworm", needed | {"systemd"})

    @unittest.skipUnless(booted.can_boot(), "needs namespaces and a control group for systemd")
    def test_lifecycle_under_systemd(self):
        booted.live_through_debs(self, self.system, self.packages)

    @unittest.skipUnless(booted.can_boot(), "needs namespaces and a control group for systemd")
    def test_the_ways_to_install(self):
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
        self.assertEqual(paste("node_id"), "ok")
        paste("ReadWritePaths")
        self.assertEqual(paste("data_dir"), "hello")

        # This tar file has the layout that test/packaging/release expects of the real one.
        machine.run("n=coracle-1-linux-amd64; mkdir $n; cp /usr/bin/coracle $n; tar -c $n | gzip -1 >$n.tar.gz; rm -r $n")
        machine.run("dpkg --purge coracle; userdel coracle; rm -r /etc/coracle /etc/systemd/system/coracle.service.d /var/lib/coracle")
        self.assertEqual(paste("tar -xzf"), version)
        machine.run("rm /usr/local/bin/coracle")

        paste_in_clone("meson install")
        paste("systemd-sysusers")
        self.assertEqual(paste("node_id"), "ok")
        self.assertFalse((machine.root / "usr/local/bin/etcd").is_symlink())
        self.assertIn("build/image/coracle.tar", paste_in_clone("./dev image"))

    def test_install_without_systemd(self):
        self.assertEqual([field(package, "Package") for package in self.packages], ["coracle-etcd", "coracle"])
        machine = Machine(self, self.system)
        e2e.run("dpkg", f"--root={machine.root}", "--install", *self.packages)
        self.assertRegex(e2e.run(*machine.inside("etcd", "--version")), r"^etcd Version: 3\.")

        # The recommended packages are enough for S3: the command gets as far as the network.
        nobody = f"http://127.0.0.1:{e2e.free_ports(1)[0]}"
        s3 = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": nobody}
        done = subprocess.run(machine.inside("coracle", "archive", "check", "s3://bucket", **s3), capture_output=True, text=True)
        self.assertIn("check the server and the network", done.stderr)

        e2e.run("dpkg", f"--root={machine.root}", "--remove", "coracle-etcd", "coracle")
        self.assertFalse((machine.root / "usr/bin/etcd").is_symlink())

    @unittest.skipUnless(e2e.namespaces_work(), "needs network namespaces")
    def test_three_machines(self):
        """Pastes the commands of docs/guides/three-machines.md, 'Three machines', on three machines and a fourth one beside them."""
        text = (REPOSITORY / "docs/guides/three-machines.md").read_text().partition("\n### Three machines\n")[2].partition("\n### ")[0]
        steps = re.findall(r"^\*\*On (your own computer|each machine)\*\*.*?^```\n(.*?)^```$", text, re.M | re.S)
        self.assertEqual([where for where, _ in steps], ["your own computer", "each machine", "your own computer"])

        network = self.network(4)
        machines = {}
        for i, name in enumerate(("node-1", "node-2", "node-3", "computer")):
            address = f"10.0.0.{i + 1}"
            e2e.run_ip("-n", network.names[i], "addr", "add", f"{address}/24", "dev", "ethp")
            machines[address] = Machine(self, self.system, name, network.prefix(i))
        *nodes, computer = machines.values()
        computer.others = machines
        (package,) = (REPOSITORY / "build/package").glob("coracle_*.deb")
        shutil.copy(package, computer.root / "root")

        computer.paste(steps[0][1])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: node.paste(steps[1][1]), nodes))
        said = computer.paste(steps[2][1])
        self.assertRegex(said, r"node-[123] \(10\.0\.0\.[123]:7777\): ok")
        self.assertNotIn("warning", said)

        # Other clients are denied: those without a certificate, and those whose user lacks the permission.
        anybody = computer.inside("coracle", "get", "app/color", "--endpoints=https://10.0.0.1:7777", "--cacert=/root/certs/ca.crt")
        self.assertNotEqual(subprocess.run(anybody, capture_output=True).returncode, 0)
        alice = [*anybody, "--cert=/root/certs/alice.crt", "--key=/root/certs/alice.key"]
        self.assertEqual(e2e.run(*alice), "blue\n")
        alice[alice.index("app/color")] = "other"
        denied = subprocess.run(alice, capture_output=True, text=True)
        self.assertIn("permission_denied", denied.stderr)


if __name__ == "__main__":
    e2e.main()
