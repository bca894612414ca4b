"""A test case for nodes that can't take part, and for the guides that they name."""

import json
import re
import shlex
import shutil

from support import cluster as e2e
from support.members import Machines, change_members, is_ready, join_flags, peer_address, readyz_fields, wait_for_members, wait_until_durable

FORKED = "continuing as a cluster of one"
FORK_OR_RESTORE = r"recover --run|--gone=|--force-new-cluster|coracle restore"


def follow(command, **options):
    program, *arguments = shlex.split(command)
    assert program == "coracle", command
    return e2e.coracle(*arguments, **options)


def survivor_and_gone(text):
    """Returns the survivor that `coracle recover` has named in its output, and the members that it has listed for --gone."""
    return re.search(r"The survivor to use is ([^,]+),", text)[1], re.findall(r"^  - ([^:]+): ", text, re.M)


def fork_as_listed(node, **options):
    """Does what docs/guides/lost-quorum.md says: runs `coracle recover`, and types the names that it lists into --gone."""
    command = "recover", f"--data-dir={node.data_dir}"
    compared = e2e.coracle(*command, **options)
    assert compared.returncode == 0, compared
    return e2e.coracle(*command, "--run", f"--gone={','.join(survivor_and_gone(compared.stdout)[1])}", **options)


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

    def assert_said_everywhere(self, node, section):
        """The log, /readyz, the doctor and the console's route name the section of a guide, and the same command, which only reads."""
        said = e2e.wait_until(lambda: f"See '{section}' in" in (fields := readyz_fields(node)).get("advice", "") and fields, section)
        self.assertRegex(said["command"], r"^coracle (status|recover --data-dir=\S+)$")
        e2e.wait_until(lambda: f'advice="{said["advice"]}" command="{said["command"]}"' in node.log(), "the log says the same")
        doctor = e2e.coracle("doctor", f"--endpoints={node.endpoint()}")
        self.assertEqual(doctor.returncode, 1, doctor)
        self.assertIn(f"{said['advice']} $ {said['command']}", " ".join(doctor.stdout.split()))
        found = node.request("GET", "/v1/findings")
        self.assertEqual(found.json()["obstacle"]["advice"], said["advice"])
        self.assertNotRegex(node.log() + doctor.stdout + found.body.decode(), FORK_OR_RESTORE)
