"""A test case for nodes that can't take part, and for the commands that they recommend."""

import json
import shlex
import shutil

from support import cluster as e2e
from support.members import Machines, change_members, is_ready, join_flags, peer_address, wait_for_members, wait_until_durable

FORKED = "continuing as a cluster of one"


def follow(command, **options):
    program, *arguments = shlex.split(command)
    assert program == "coracle", command
    return e2e.coracle(*arguments, **options)


def put(node, key, value="value"):
    e2e.wait_until_writable(node)
    e2e.wait_until(lambda: node.request("POST", "/v1/data", {"k": key, "v": value}).status == 200, "a write is acknowledged")


def has(node, key):
    return e2e.wait_until(lambda: (status := node.request("GET", f"/v1/data/{key}").status) in (200, 404) and status, "a read") == 200


class ObstacleTest(e2e.TestCase):
    def begin(self, size=3, **options):
        self.machines = Machines(self, size + 1, **options)
        nodes = self.machines.bootstrap(size)
        e2e.wait_until(lambda: all(map(is_ready, nodes)), "all vote")
        put(nodes[0], "first")
        e2e.wait_until_equal(nodes)
        for node in nodes:
            wait_until_durable(node)
        return nodes

    def recover(self, node, gone, code=0):
        """Returns the verdict and the text."""
        done = e2e.coracle("recover", "--run", "--json", f"--gone={','.join(one.name for one in gone)}", f"--data-dir={node.data_dir}")
        self.assertEqual(done.returncode, code, done)
        result = json.loads(done.stdout)
        return result["verdict"], " ".join(result["sentences"])

    def join_again(self, nodes, fork):
        """Adds the nodes to the fork, with empty directories."""
        there = [fork]
        for node in nodes:
            node.end()
        for node in nodes:
            shutil.rmtree(node.data, ignore_errors=True)
            e2e.wait_until_writable(fork)
            there.append(self.machines.start(node, node.name, *join_flags(change_members("add", peer_address(node), "--force", nodes=[fork]))))
            wait_for_members(there)

    def assert_said_everywhere(self, node, command):
        e2e.wait_until(lambda: f'command="{command}"' in node.log(), "the log names the command")
        doctor = e2e.coracle("doctor", f"--endpoints={node.endpoint()}")
        self.assertEqual(doctor.returncode, 1, doctor)
        self.assertIn(f"$ {command}\n", doctor.stdout)
        self.assertEqual(node.request("GET", "/v1/findings").json()["obstacle"]["command"], command)
