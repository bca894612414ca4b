#!/usr/bin/env python3
"""Tests the rolling upgrade from the baseline commit to this binary, with a rollback, under checked writes and with kills."""

# needs: git

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "e2e"))

import baseline
import cluster as e2e
import test_upgrade
from test_members import Machines, members, peer_address


class BaselineTest(test_upgrade.TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.upgrade_downgrade_and_upgrade(baseline.binary(), e2e.BINARY)

    def test_a_cluster_whose_addresses_were_shuffled(self):
        """With etcd's flags, 0.5 served after that, but kept the wrong addresses in its configuration."""
        nodes = Machines(self, 3).nodes

        def start(node, binary):
            url = f"http://{peer_address(node)}"
            flags = [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}", f"--listen-client-urls=http://{node.endpoint()}"]
            flags.append("--initial-cluster=" + ",".join(f"m{i}=http://{peer_address(other)}" for i, other in enumerate(nodes)))
            node.command = lambda: [binary, "etcd", f"--name=m{nodes.index(node)}", f"--data-dir={node.data_dir}", *flags]
            node.start()

        def restart_all(binary):
            for node in nodes:
                node.end()
            for node in nodes:
                start(node, binary)
            for node in nodes:
                e2e.wait_until_writable(node)

        restart_all(baseline.binary())
        e2e.wait_until(lambda: all(row.get("api_address") for row in members(nodes[0])), "the members are in the log")
        for node, port in zip(nodes, [node.rpc_port for node in nodes[1:] + nodes[:1]]):
            node.rpc_port = port
        restart_all(baseline.binary())

        for node in nodes:
            self.assertEqual(node.stop(), 0)
            start(node, e2e.BINARY)
            for other in nodes:
                e2e.wait_until_writable(other)
        e2e.wait_until(lambda: self.finish(nodes, e2e.BINARY).returncode == 0, "the upgrade is finished")
        self.assertEqual([row["rpc_address"] for row in members(nodes[0])], [peer_address(node) for node in nodes])
        restart_all(e2e.BINARY)


if __name__ == "__main__":
    e2e.main()
