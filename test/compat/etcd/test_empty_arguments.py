#!/usr/bin/env python3
"""Given an empty or missing argument, our etcdctl changes and prints the same keys, permissions, users and leases as the real one.

ETCD_BIN may name a directory with etcd and etcdctl, which are otherwise built."""

# suite: nightly
# needs: go

import os
import pathlib
import subprocess

from support import arguments, real_etcd
from support import cluster as e2e


class EmptyArguments(e2e.TestCase):
    def setUp(self):
        programs = pathlib.Path(os.environ.get("ETCD_BIN") or real_etcd.build_programs())
        etcd = real_etcd.Etcd(programs, self.directory() / "etcd")
        etcd.command += ["--bcrypt-cost=4", "--strict-reconfig-check=false", "--unsafe-no-fsync"]
        self.addCleanup(etcd.end)
        etcd.start()
        nodes = self.cluster(1, {"bcrypt-cost": 4, "strict-reconfig-check": "false"}).start()
        nodes.wait_until_writable()
        self.theirs, self.ours = [programs / "etcdctl"], [e2e.BINARY, "etcdctl"]
        self.etcd, self.coracle = (arguments.Store(self, node.api_host, node.api_port) for node in (etcd, nodes.nodes[0]))

    def assert_same_effect(self, words, stdin=None):
        with self.subTest(words=words, stdin=stdin):
            effects = self.coracle.effect(self.ours, words, stdin), self.etcd.effect(self.theirs, words, stdin)
            # The members' own addresses differ, so only the subjects of the changes are compared.
            ours, theirs = ((set(effect.changed), effect.revealed) for effect in effects)
            self.assertEqual(ours, theirs)

    def test_commands(self):
        for line in arguments.shuffled(arguments.ETCDCTL_LINES):
            words = line.split()
            for variant in [words, *arguments.without_one_value(words)]:
                # Within one second, etcd gives the same address the ID of the member that was just removed.
                peer = f"127.0.0.1:{e2e.free_ports(1)[0]}" if "{peer}" in line else None
                self.assert_same_effect([word.format(peer=peer) for word in variant])

    def test_an_empty_end_beside_a_range_flag(self):
        for command in "get", "del", "role grant-permission reader write", "role revoke-permission reader":
            for keys in ["a/", ""], ["", ""]:
                for flags in [], ["--prefix"], ["--from-key"]:
                    # After an empty key, etcdctl drops END like a surplus argument, and grants all keys. That is an error here.
                    if "grant" in command and keys[0] == "" and flags:
                        self.assertEqual(self.coracle.effect(self.ours, [*command.split(), *keys, *flags]), (False, {}, set()))
                    else:
                        self.assert_same_effect([*command.split(), *keys, *flags])

    def test_transactions(self):
        for operation in 'del a/1 ""', 'get a/1 ""', 'del ""', 'del "" a/3', 'del "" --prefix', 'put a/1 ""', 'put "" new', "put a/1", "del":
            self.assert_same_effect(["txn"], f"\n{operation}\n\n\n")

    def test_an_empty_password_flag_leaves_the_password_after_the_name(self):
        self.etcd.call("auth/user/add", name="root", password="secret")
        self.etcd.call("auth/user/grant", user="root", role="root")
        self.etcd.call("auth/enable")
        for program in self.theirs, self.ours:
            self.assertEqual(self.etcd.run(program, ["get", "z", "--user=root:secret", "--password="]).stdout, "z\nold\n", program)

    def test_an_empty_destination_prefix_keeps_the_names_of_keys(self):
        def copied():
            return [subject[1] for subject in self.coracle.facts() if subject[0] == "key"]

        flags = [f"--endpoints={self.etcd.endpoint}", "--prefix=b/", "--dest-prefix=", "--dest-cacert=", "--dest-cert=", "--dest-key="]
        for program in self.theirs, self.ours:
            self.coracle.clear()
            with subprocess.Popen([*program, "make-mirror", self.coracle.endpoint, *flags], env={}) as mirror:
                try:
                    e2e.wait_until(lambda: copied() or mirror.poll() is not None, "the key is copied")
                finally:
                    mirror.kill()
            self.assertEqual(copied(), ["b/1"], program)


if __name__ == "__main__":
    e2e.main()
