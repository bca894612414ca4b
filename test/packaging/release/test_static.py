#!/usr/bin/env python3
"""Runs the static binary on other systems, and on a system whose settings name modules to load.

CORACLE_TEST_ROOTS=DIRECTORY:…  more root directories for the tour, such as an unpacked "mini root filesystem" of Alpine
"""

# suite: named
# needs: curl go mmdebstrap

import os
import re
import shutil
import signal
import subprocess
import unittest

import dist
from support import booted, name_server, s3_servers
from support import cluster as e2e

OPENSSL_SETTINGS = """openssl_conf = start
[start]
providers = providers
[providers]
trap = trap
[trap]
module = {module}
activate = 1
"""


class NameServer(name_server.NameServer):
    ADDRESS = "127.53.0.2"


@unittest.skipUnless(e2e.mounts_work(), "needs namespaces")
class StaticTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.program = dist.unpack(self)

    def with_busybox(self, *packages):
        root = booted.make_root(type(self), "bookworm", ["busybox-static", *packages], variant="extract")
        e2e.run("chroot", root, "/bin/busybox", "--install", "-s", "/bin")
        return root

    def take_tour(self, root):
        """A root without curl gets this machine's, with its libraries in a directory where no other program looks."""
        for directory in ("usr/local/bin", "opt/curl", "dev", "proc", "tmp", "etc"):
            (root / directory).mkdir(parents=True, exist_ok=True)
        shutil.copy(self.program, root / "usr/local/bin")
        if not (root / "usr/bin/curl").exists():
            for path in ["/usr/bin/curl", *re.findall(r"/\S+", e2e.run("ldd", "/usr/bin/curl"))]:
                shutil.copy(path, root / "opt/curl")
            (root / "usr/local/bin/curl").write_text('#!/bin/sh\nexec /opt/curl/ld-* --library-path /opt/curl /opt/curl/curl "$@"\n')
            (root / "usr/local/bin/curl").chmod(0o755)
        if not any(os.path.lexists(root / directory / "printenv") for directory in ("bin", "usr/bin")):  # Debian's BusyBox lacks it
            (root / "usr/local/bin/printenv").write_text('#!/bin/sh\nenv | sed -n "s/^$1=//p"\n')
            (root / "usr/local/bin/printenv").chmod(0o755)
        if not os.path.lexists(root / "etc/os-release"):
            (root / "etc/os-release").write_text("NAME=test\n")  # the tour stores this file
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        mounts = f"mount --rbind /dev {root}/dev; mount --rbind /proc {root}/proc"
        dist.take_tour(self, mounts, f"chroot {root} env -i PATH=/usr/local/bin:/usr/bin:/bin sh")

    def test_tour_on_debian_11(self):
        root = booted.make_root(type(self), "bullseye", ["curl"], variant="essential")
        self.assertIn("2.31", e2e.run("chroot", root, "getconf", "GNU_LIBC_VERSION"))
        self.take_tour(root)

    def test_tour_with_only_musl_and_busybox(self):
        root = self.with_busybox("musl")
        self.assertEqual((list(root.rglob("libc.so.6")), len(list(root.glob("lib/ld-musl-*")))), ([], 1))
        self.take_tour(root)

    @unittest.skipUnless(shutil.which("micromamba") and dist.NATIVE == "amd64", "micromamba fetches that glibc, for amd64")
    def test_tour_with_the_glibc_of_centos_6(self):
        root, fetched = self.with_busybox(), self.directory() / "fetched"
        e2e.run("micromamba", "create", "--yes", f"--prefix={fetched}", "--channel=conda-forge", "sysroot_linux-64=2.12")
        for directory in ("lib64", "etc"):
            shutil.copytree(fetched / "x86_64-conda-linux-gnu/sysroot" / directory, root / directory, dirs_exist_ok=True)
        self.assertIn("version 2.12", e2e.run("chroot", root, "/lib64/libc.so.6"))
        self.take_tour(root)

    @unittest.skipUnless(os.environ.get("CORACLE_TEST_ROOTS"), "no other systems are given")
    def test_tour_on_given_systems(self):
        for given in os.environ["CORACLE_TEST_ROOTS"].split(":"):
            root = self.directory() / "root"
            e2e.run("cp", "--archive", f"{given}/.", root)
            self.take_tour(root)

    def start_with_tls(self):
        """Returns a node's port, and its CA certificate."""
        certificates, (api, rpc) = self.make_certificates(), e2e.free_ports(2)
        flags = [f"--api-port={api}", f"--rpc-port={rpc}", f"--cert-file={certificates}/node-1.crt", f"--key-file={certificates}/node-1.key"]
        node = e2e.Node("node-1", self.directory(), ("127.0.0.1", api), ("127.0.0.1", rpc), flags, binary=self.program)
        node.tls, self.rpc_port = self.context(certificates / "ca.crt"), rpc
        node.init()
        node.start()
        self.addCleanup(node.end)
        e2e.wait_until_writable(node)
        return api, certificates / "ca.crt"

    def test_both_ports_accept_a_post_quantum_key_exchange(self):
        """Debian 12's OpenSSL lacks it, so the client is Go's."""
        api, _ = self.start_with_tls()
        groups = e2e.run("go", "run", dist.REPOSITORY / "test/packaging/release/key_exchange.go", f"127.0.0.1:{api}", f"127.0.0.1:{self.rpc_port}")
        self.assertEqual(groups.split(), ["X25519MLKEM768"] * 2)

    def test_loads_no_modules(self):
        """The module aborts any process that loads it. The binary in build/release is the control: it shows that the settings have
        this effect."""
        port, _ = self.start_with_tls()
        place = self.directory()
        module = place / "libnss_trap.so.2"
        (place / "trap.c").write_text("__attribute__((constructor)) static void trap(void) { __builtin_trap(); }")
        e2e.run("cc", "-shared", "-nostdlib", "-o", module, place / "trap.c")
        (place / "openssl.cnf").write_text(OPENSSL_SETTINGS.format(module=module))
        (place / "nsswitch.conf").write_text("hosts: trap\n")
        (place / "hosts").write_text("127.0.0.1 in-the-file\n")
        (place / "resolv.conf").write_text(f"nameserver {NameServer.ADDRESS}\n")
        mounts = 'for name in nsswitch.conf hosts resolv.conf; do mount --bind "$0/$name" /etc/$name; done; exec "$@"'

        def put(program, host, flag="--insecure-skip-verify", **variables):
            command = ["unshare", "--mount", "sh", "-ec", mounts, place, program, "put", "a", "b", f"--endpoints=https://{host}:{port}", flag]
            return subprocess.run(command, env={**e2e.clean_environment(), "LD_LIBRARY_PATH": place, **variables}).returncode

        trapped = (-signal.SIGILL, -signal.SIGTRAP)
        for host, variables in (("in-the-file", {}), ("127.0.0.1", {"OPENSSL_CONF": place / "openssl.cnf"})):
            self.assertIn(put(e2e.BINARY, host, **variables), trapped)
            self.assertEqual(put(self.program, host, **variables), 0)
        self.assertEqual(put(self.program, "only-in-dns.test", "--timeout=300"), 4)
        self.addCleanup(NameServer("none", []).socket.close)
        self.assertEqual(put(self.program, "only-in-dns.test"), 0)

    def test_finds_the_system_ca_bundle(self):
        """Covers both nodes and S3. The node stands in for the S3 server, so its response is invalid, but it proves that TLS
        succeeded."""
        port, ca = self.start_with_tls()
        s3 = s3_servers.environment(f"https://127.0.0.1:{port}")

        def is_trusted(path, **variables):
            root = self.directory()
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ca, root / path)
            shutil.copy(self.program, root)
            inside = {"env": {"PATH": os.environ["PATH"], **s3, **variables}, "capture_output": True, "text": True}
            put = subprocess.run(["chroot", root, "/coracle", "put", "a", "b", f"--endpoints=https://127.0.0.1:{port}"], **inside)
            check = subprocess.run(["chroot", root, "/coracle", "archive", "check", "s3://bucket"], **inside)
            self.assertIn("responded with 404" if put.returncode == 0 else "AWS_CA_BUNDLE", check.stderr)
            return put.returncode == 0

        for path in ("ssl/certs/ca-certificates.crt", "pki/tls/certs/ca-bundle.crt", "ssl/ca-bundle.pem", "ssl/cert.pem"):
            self.assertTrue(is_trusted(f"etc/{path}"), path)
        self.assertFalse(is_trusted("elsewhere.pem"))
        self.assertTrue(is_trusted("elsewhere.pem", SSL_CERT_FILE="/elsewhere.pem"))

    def test_archive_in_s3(self):
        cluster, server = self.cluster(1, binary=self.program), s3_servers.Server(self)
        cluster.start()
        cluster.wait_until_writable()
        environment = {**e2e.clean_environment(), **server.environment}
        archiver = subprocess.Popen([self.program, "archive", "s3://backups/prod", "--no-encryption", f"--endpoints={cluster.endpoints()}"], env=environment)
        self.addCleanup(archiver.wait)
        self.addCleanup(archiver.kill)
        check = [self.program, "archive", "check", "s3://backups/prod"]
        e2e.wait_until(lambda: subprocess.run(check, env=environment, capture_output=True).returncode == 0, "a base backup", interval=0.2)


if __name__ == "__main__":
    e2e.main()
