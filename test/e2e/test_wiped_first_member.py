#!/usr/bin/env python3
"""Tests that a wiped first member under `coracle etcd` doesn't stay a second cluster, nor does one that is rolled back. As under kubeadm,
it began alone, the others were added, and it starts with its original flags.
Its peer address must be beyond loopback, so the test takes a network namespace of its own."""

# suite: ci

import ctypes
import shutil
import unittest

from support import cluster as e2e
from support.members import wait_for_members, wait_for_obstacle, wait_until_durable

CLONE_NEWNET = 0x40000000
HOSTS = {"cp-1": "192.0.2.1", "cp-2": "192.0.2.2", "cp-3": "192.0.2.3"}
SILENT_HOST = "192.0.2.9"  # routed to the namespace's loopback, which drops its packets
LISTENS, BOOTSTRAPS = "listening for an existing cluster", "bootstrapped the cluster"


def setUpModule():
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise unittest.SkipTest("needs the permission to create a network namespace")
    e2e.run_ip("link", "set", "lo", "up")
    for host in HOSTS.values():
        e2e.run_ip("addr", "add", f"{host}/32", "dev", "lo")
    e2e.run_ip("route", "add", f"{SILENT_HOST}/32", "dev", "lo")


class Member(e2e.Node):
    """A member with the flags of kubeadm's manifest. `certificates` is a directory of `coracle cert`, or None for no peer TLS."""

    def __init__(self, name, directory, host, certificates):
        api_port, rpc_port = e2e.free_ports(2)
        environment = {"CORACLE_BCRYPT_COST": "4", "CORACLE_STRICT_RECONFIG_CHECK": "false"}
        super().__init__(name, directory, ("127.0.0.1", api_port), (host, rpc_port), environment=environment)
        self.certificates = certificates
        self.peer_url = f"{'https' if certificates else 'http'}://{host}:{rpc_port}"
        self.initial_cluster = None
        self.state = "new"
        self.unreachable_urls = []

    def tails(self):
        return self.tail()

    def command(self):
        advertised = [self.peer_url, *self.unreachable_urls]
        flags = {
            "name": self.name,
            "data-dir": self.data_dir,
            "listen-client-urls": f"http://{self.endpoint()}",
            "advertise-client-urls": f"http://{self.endpoint()}",
            "listen-peer-urls": self.peer_url,
            "initial-advertise-peer-urls": ",".join(advertised),
            "initial-cluster": self.initial_cluster or ",".join(f"{self.name}={url}" for url in advertised),
            "initial-cluster-state": "existing" if self.initial_cluster else self.state,
        }
        if self.certificates:
            flags["peer-cert-file"], flags["peer-key-file"] = (self.certificates / f"{self.name}.{kind}" for kind in ("crt", "key"))
            flags["peer-trusted-ca-file"], flags["peer-client-cert-auth"] = self.certificates / "ca.crt", "true"
        return [self.binary, "etcd", *(f"--{name}={value}" for name, value in flags.items()), *self.flags]


class WipedFirstMemberTest(e2e.TestCase):
    binary_of_cluster = e2e.BINARY

    def new_ca(self):
        """As with kubeadm, each machine's certificate has its name and its address."""
        directory = self.directory() / "certs"
        e2e.run(e2e.BINARY, "cert", "init", "unused", f"--cert-dir={directory}")
        for name, host in HOSTS.items():
            e2e.run(e2e.BINARY, "cert", "node", name, f"--host={host}", f"--cert-dir={directory}")
        return directory

    def member(self, name, host, certificates=None):
        member = Member(name, self.directory(), host, certificates)
        self.addCleanup(member.end)
        self.addCleanup(self._show_logs, member)
        return member

    def ctl(self, member, *arguments, stdin=None):
        """Runs a command until it succeeds, and returns its output."""
        login = [f"--user={member.user}"] if member.user else []

        def attempt():
            member.assert_alive()
            done = e2e.coracle(*arguments, *login, f"--endpoints=http://{member.endpoint()}", stdin=stdin)
            return done.returncode == 0 and done

        return e2e.wait_until(attempt, f"{member.name} runs {arguments}").stdout

    def add(self, new, member):
        printed = self.ctl(member, "etcdctl", "member", "add", new.name, f"--peer-urls={new.peer_url}")
        new.initial_cluster = printed.split('ETCD_INITIAL_CLUSTER="')[1].split('"')[0]
        new.start()
        e2e.wait_until_writable(new)
        e2e.wait_until(lambda: "catching up" not in self.ctl(member, "member", "list"), f"{new.name} votes")

    def grow_and_wipe(self, certificates=None, has_users=False, unreachable_urls=()):
        """Returns the first member, which is down and wiped, and another one."""
        first, second, third = members = [self.member(name, host, certificates) for name, host in HOSTS.items()]
        for member in members:
            member.binary = self.binary_of_cluster
        first.unreachable_urls = unreachable_urls
        first.start()
        self.ctl(first, "put", "registry/shop", "running")
        self.files_when_alone = shutil.copytree(first.data_dir, self.directory() / "copy")
        self.others = second, third
        self.add(second, first)
        self.add(third, first)
        wait_for_members(members)
        if has_users:
            self.ctl(first, "user", "add", "root", "--new-user-password-file=-", stdin="password")
            self.ctl(first, "auth", "enable")
            for member in members:
                member.user = "root:password"

        first.kill()
        shutil.rmtree(first.data_dir)
        first.log_file.unlink()
        first.binary = e2e.BINARY
        e2e.wait_until_writable(second)
        return first, second

    def assert_is_in_cluster(self, first, second):
        self.assertEqual(self.ctl(first, "get", "registry/shop"), "running\n")
        self.ctl(first, "put", "registry/new", "1")
        self.assertEqual(self.ctl(second, "get", "registry/new"), "1\n")

    def assert_rejoins(self, first, second):
        first.start()
        self.assert_is_in_cluster(first, second)
        self.assertNotIn(BOOTSTRAPS, first.log())

        # It counts toward a quorum again, also after a restart.
        e2e.wait_until(lambda: "recovery finished: the log has caught up" in first.log(), "the first member has caught up")
        first.stop()
        first.start()
        self.ctl(first, "put", "registry/new", "2")
        second.kill()
        self.ctl(first, "put", "registry/new", "3")

    def assert_creates_a_cluster(self, member):
        member.start()
        e2e.wait_until_writable(member)
        self.assertEqual([listed["name"] for listed in member.request("POST", "/v3/cluster/member/list", {}).json()["members"]], [member.name])

    def test_it_rejoins_without_peer_tls(self):
        self.assert_rejoins(*self.grow_and_wipe())

    def test_it_rejoins_with_kubeadms_certificates_although_there_are_users(self):
        self.assert_rejoins(*self.grow_and_wipe(self.new_ca(), has_users=True))

    def test_the_others_find_it_in_time_although_some_of_its_addresses_are_silent(self):
        first, second = self.grow_and_wipe(unreachable_urls=[f"http://{SILENT_HOST}:1", f"http://{SILENT_HOST}:2"])
        e2e.wait_until(lambda: "a member is unreachable" in second.log(), "the others dial it only now and then")
        first.start()
        self.assert_is_in_cluster(first, second)
        self.assertNotIn(BOOTSTRAPS, first.log())

    def start_while_the_others_are_down(self, first):
        """The first member acknowledges a write of its own. Then the others return, and it stops."""
        for other in self.others:
            other.kill()
        first.start()
        self.ctl(first, "put", "registry/alone", "acknowledged")
        first.kill()
        for member in first, *self.others:
            member.start()
        wait_for_obstacle(first, "second_cluster")

        response = first.request("PUT", "/v1/data/registry/late", b"1")
        self.assertIn("a cluster with other data lists it", self.assert_json_error(response, 503))
        self.assertIn("`coracle doctor`", e2e.coracle("get", "registry/late", "--timeout=1000", f"--endpoints=http://{first.endpoint()}").stderr)
        e2e.wait_until(lambda: "--force-new-cluster" in first.log(), "the log names the way on")
        self.assertIn("coracle backup FILE --data-dir=DIR", first.log())
        self.assertEqual(self.ctl(self.others[0], "get", "registry/shop"), "running\n")

    def test_it_stops_if_its_peers_return_later_and_can_rejoin(self):
        first, second = self.grow_and_wipe()
        self.start_while_the_others_are_down(first)

        self.assertEqual(first.stop(), 0)
        first.data_dir.rename(first.directory / "aside")
        first.start()
        self.assert_is_in_cluster(first, second)

    def test_on_a_copy_from_when_it_was_alone_it_catches_up(self):
        first, second = self.grow_and_wipe()
        self.ctl(second, "put", "registry/shop", "running")
        shutil.copytree(self.files_when_alone, first.data_dir)
        first.start()
        self.assert_is_in_cluster(first, second)

    def test_on_such_a_copy_it_stops_if_it_has_served_and_can_keep_its_data(self):
        first, _ = self.grow_and_wipe(has_users=True)
        first.user = None
        shutil.copytree(self.files_when_alone, first.data_dir)
        self.start_while_the_others_are_down(first)

        for member in first, *self.others:
            member.kill()
        first.start()
        wait_for_obstacle(first, "second_cluster")
        first.kill()
        first.flags = ["--force-new-cluster"]
        first.start()
        self.assertEqual(self.ctl(first, "get", "registry/alone"), "acknowledged\n")

    def test_the_data_of_its_only_learner_can_be_kept(self):
        first, learner = (self.member(name, HOSTS[name]) for name in ("cp-1", "cp-2"))
        first.start()
        self.ctl(first, "put", "registry/shop", "old")
        files_when_alone = shutil.copytree(first.data_dir, self.directory() / "copy")
        printed = self.ctl(first, "etcdctl", "member", "add", learner.name, "--learner", f"--peer-urls={learner.peer_url}")
        learner.initial_cluster = printed.split('ETCD_INITIAL_CLUSTER="')[1].split('"')[0]
        learner.start()
        self.ctl(first, "put", "registry/shop", "running")
        e2e.wait_until_equal([first, learner])
        wait_until_durable(learner)

        first.kill()
        shutil.rmtree(first.data_dir)
        shutil.copytree(files_when_alone, first.data_dir)
        first.start()
        wait_for_obstacle(first, "second_cluster")

        # The steps of 'A node became a second cluster' in docs/guides/troubleshooting.md.
        first.stop()
        e2e.run(e2e.BINARY, "recover", f"--data-dir={learner.data_dir}", f"--gone={first.name}", "--run")
        self.assertEqual(self.ctl(learner, "get", "registry/shop"), "running\n")
        shutil.rmtree(first.data_dir)
        self.add(first, learner)
        wait_for_members([first, learner])
        self.assertEqual(self.ctl(first, "get", "registry/shop"), "running\n")

    def test_a_restore_onto_its_machine_is_not_undone_by_the_old_members(self):
        first, second = self.grow_and_wipe()
        backup = self.directory() / "backup"
        self.ctl(second, "backup", backup)
        cluster = f"--name={first.name}", f"--initial-cluster={first.name}={first.peer_url}", f"--initial-advertise-peer-urls={first.peer_url}"
        e2e.run(e2e.BINARY, "etcdutl", "snapshot", "restore", backup, f"--data-dir={first.data_dir}", *cluster)
        first.start()
        e2e.wait_until(lambda: "rejected a peer" in first.log(), "the old members have called")
        self.ctl(first, "put", "registry/shop", "restored")
        self.assertEqual(self.ctl(second, "get", "registry/shop"), "running\n")

    def test_an_interrupted_wait_leaves_no_existing_cluster(self):
        member = self.member("cp-1", HOSTS["cp-1"])
        member.start()
        e2e.wait_until(lambda: LISTENS in member.log(), "it listens")
        member.kill()
        member.state = "existing"
        self.assertIn("requires existing data", e2e.coracle(*member.command()[1:]).stderr)

    def test_it_waits_for_a_credential_until_it_is_added_again(self):
        first, second = self.grow_and_wipe(has_users=True)
        first.start()
        wait_for_obstacle(first, "no_credential")
        first.kill()
        first.start()
        wait_for_obstacle(first, "no_credential")
        self.assertNotIn(BOOTSTRAPS, first.log())

        self.assertEqual(first.stop(), 0)
        shutil.rmtree(first.data_dir)
        self.ctl(second, "member", "remove", first.name)
        self.add(first, second)
        self.assert_is_in_cluster(first, second)

    def test_callers_of_another_ca_do_not_count(self):
        """`kubeadm reset` and `kubeadm init` on one machine, while the others still run."""
        first, _ = self.grow_and_wipe(self.new_ca())
        first.certificates = self.new_ca()
        self.assert_creates_a_cluster(first)

    def test_callers_that_list_another_name_do_not_count(self):
        first, _ = self.grow_and_wipe()
        first.name = "other"
        self.assert_creates_a_cluster(first)
        self.assertIn(LISTENS, first.log())

    def test_a_member_that_no_other_host_can_list_does_not_listen(self):
        for host in "127.0.0.1", "localhost", "0.0.0.0":
            with self.subTest(host):
                member = self.member("cp-1", host)
                self.assert_creates_a_cluster(member)
                self.assertNotIn(LISTENS, member.log())

    def test_a_store_from_init_does_not_listen(self):
        api_port, rpc_port = e2e.free_ports(2)
        host = HOSTS["cp-1"]
        flags = [f"--listen-host={host}", f"--api-port={api_port}", f"--rpc-port={rpc_port}", "--trusted-network"]
        node = e2e.Node("cp-1", self.directory(), (host, api_port), (host, rpc_port), flags)
        self.addCleanup(node.end)
        e2e.run(*node.command(), "--init")
        node.start()
        e2e.wait_until_writable(node)
        self.assertNotIn(LISTENS, node.log())


if __name__ == "__main__":
    e2e.main()
