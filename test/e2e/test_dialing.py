"""Names with addresses that drop packets, dead endpoints, and wildcard listeners. The test has a network and an /etc/hosts of its own."""

# suite: ci
# needs: mount

import ctypes
import json
import pathlib
import platform
import socket
import subprocess
import sys
import tempfile
import unittest

from support import cluster as e2e

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
# If they were tried in turn, these would take far longer than TIMEOUT.
SILENT = [f"2001:db8::9:{i}" for i in range(1, 15)]
TIMEOUT = "--timeout=20000"
IPV4, IPV6 = "192.0.2.1", "2001:db8::1"
NAMES = {"dual.test": [*SILENT, IPV4], "down.test": [SILENT[0], IPV4], "six.test": [IPV6]}


def setUpModule():
    if ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise unittest.SkipTest("needs the permission to create namespaces")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    files = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
    for name, text in {
        "hosts": "".join(f"{address} {name}\n" for name, addresses in NAMES.items() for address in addresses),
        "nsswitch.conf": "hosts: files dns\n",
        "resolv.conf": f"nameserver {SILENT[0]}\noptions timeout:30\n",
    }.items():
        (files / name).write_text(text)
        subprocess.run(["mount", "--bind", files / name, f"/etc/{name}"], check=True)

    e2e.run_ip("link", "add", "near", "type", "veth", "peer", "name", "far")
    for link in "lo", "near", "far":
        e2e.run_ip("link", "set", link, "up")
    e2e.run_ip("addr", "add", f"{IPV4}/24", "dev", "near")
    e2e.run_ip("addr", "add", f"{IPV6}/64", "dev", "near", "nodad")
    for address in SILENT:  # nobody has that hardware address
        e2e.run_ip("neighbor", "add", address, "lladdr", "02:00:00:00:00:01", "dev", "near")


class SilentAddressTest(e2e.TestCase):
    def start_members(self, *flags):
        ports, directory = e2e.free_ports(6), self.directory()
        members = [{"node_id": f"node-{i + 1}", "api_url": f"dual.test:{ports[i]}", "rpc_url": f"dual.test:{ports[3 + i]}"} for i in range(3)]
        (directory / "cluster.json").write_text(json.dumps(members))
        flags = f"--cluster-config-path={directory / 'cluster.json'}", f"--listen-host={IPV4}", "--trusted-network", *flags
        nodes = [e2e.Node(f"node-{i + 1}", directory / str(i), (IPV4, ports[i]), (IPV4, ports[3 + i]), flags) for i in range(3)]
        for node in nodes:
            self.addCleanup(node.end)
            node.start()
        return nodes, "--endpoints=" + ",".join(member["api_url"] for member in members)

    def succeed(self, *arguments):
        done = e2e.coracle(*arguments, TIMEOUT)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def test_the_silent_addresses_come_first(self):
        self.assertEqual([found[4][0] for found in socket.getaddrinfo("dual.test", 1, type=socket.SOCK_STREAM)][-1], IPV4)

    def test_members_and_clients_use_the_address_that_works(self):
        nodes, endpoints = self.start_members()
        self.succeed("put", "k", "v", endpoints)
        self.assertEqual(self.succeed("get", "k", endpoints.partition(",")[0]), "v\n")
        self.succeed("backup", self.directory() / "a.snap", endpoints)
        self.succeed("member", "list", endpoints)

        nodes[0].pause()
        self.assertEqual(self.succeed("get", "k", endpoints), "v\n")

    def test_tls_checks_the_name_whichever_address_wins(self):
        certificates = self.directory()
        self.assertEqual(e2e.coracle("cert", "init", "node-1=dual.test", f"--cert-dir={certificates}").returncode, 0)
        _, endpoints = self.start_members(f"--cert-file={certificates}/node-1.crt", f"--key-file={certificates}/node-1.key")
        trust = f"--cacert={certificates}/ca.crt"
        self.succeed("put", "k", "v", endpoints, trust)

        done = e2e.coracle("get", "k", endpoints.replace("dual", "down"), trust, TIMEOUT)
        self.assertRegex(done.stderr, rf"down\.test:\d+: .*certificate.* \(tried \[{SILENT[0]}\]: no response, {IPV4}: TLS failed\)")

    def test_an_error_names_each_address(self):
        (port,) = e2e.free_ports(1)
        done = e2e.coracle("get", "k", f"--endpoints=down.test:{port}")
        self.assertRegex(done.stderr, rf"connection refused; .* \(tried \[{SILENT[0]}\]: no response, {IPV4}: connection refused\)")

    def test_a_silent_name_server_is_not_a_host_that_is_down(self):
        self.assertIn("cannot resolve the host name", e2e.coracle("get", "k", "--endpoints=unlisted.test:1", "--timeout=1500").stderr)


class EtcdNode(e2e.Node):
    def command(self):
        return [*self.prefix, self.binary, "etcd", f"--name={self.name}", f"--data-dir={self.data_dir}", *self.flags]


class WildcardTest(e2e.TestCase):
    def start_members(self, wildcard, host, prefix=()):
        ports = e2e.free_ports(4)
        cluster = ",".join(f"m{i}=http://{host}:{ports[2 + i]}" for i in range(2))
        for i in range(2):
            flags = {
                "listen-client-urls": f"http://{wildcard}:{ports[i]}",
                "advertise-client-urls": f"http://{host}:{ports[i]}",
                "listen-peer-urls": f"http://{wildcard}:{ports[2 + i]}",
                "initial-advertise-peer-urls": f"http://{host}:{ports[2 + i]}",
                "initial-cluster": cluster,
            }
            node = EtcdNode(f"m{i}", self.directory(), (host, ports[i]), (host, ports[2 + i]), [f"--{k}={v}" for k, v in flags.items()], prefix)
            self.addCleanup(node.end)
            node.start()
        e2e.wait_until_writable(node)
        return node.api_port

    def test_either_wildcard_covers_both_families(self):
        for wildcard in "0.0.0.0", "[::]":
            port = self.start_members(wildcard, "six.test")
            with e2e.Client(IPV4, port) as client:
                self.assertEqual(client.put("k", "v").status, 200)

    def test_a_wildcard_leaves_its_port_to_a_listed_ipv6_address(self):
        ports = api, rpc, _ = e2e.free_ports(3)
        flags = [f"--listen-{kind}-urls=http://0.0.0.0:{port},http://[::1]:{port}" for kind, port in zip(("client", "peer", "metrics"), ports)]
        node = EtcdNode("m", self.directory(), (IPV4, api), (IPV4, rpc), [*flags, f"--advertise-client-urls=http://{IPV4}:{api}"])
        self.addCleanup(node.end)
        node.start()
        e2e.wait_until_writable(node)
        with e2e.Client("::1", api) as client:
            self.assertEqual(client.put("k", "v").status, 200)

    @unittest.skipUnless(platform.machine() == "x86_64", "deny_syscalls.py knows only the numbers of x86-64")
    def test_without_ipv6_either_wildcard_covers_ipv4(self):
        deny = sys.executable, str(pathlib.Path(__file__).with_name("deny_syscalls.py")), "socket_inet6=EAFNOSUPPORT", "--"
        for wildcard in "0.0.0.0", "[::]":
            self.start_members(wildcard, IPV4, deny)


if __name__ == "__main__":
    e2e.main()
