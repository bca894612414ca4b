#!/usr/bin/env python3
"""Checks that the simulator runs the code that ships: both link the same objects of the pure directories and of server.

Compares the linker's maps of the server and of each program of the simulator, in the build in CORACLE_BUILD_DIR, which must not
use LTO.
"""

# suite: quick

import os
import pathlib
import re
import unittest

import layers

ROOT = pathlib.Path(__file__).resolve().parents[3]
BUILD_DIR = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", ROOT / "build" / "debug"))
SHARED = layers.PURE + ["server", *layers.GENERATED_LIBRARIES]

# "src/libcoracle_replog.a(replog_raft_raft.c.o)", or for a thin archive "src/libcoracle_raft.a.p/raft_raft.c.o".
MEMBER = re.compile(r"libcoracle_(\w+)\.a(?:\.p/|\()([\w.-]+\.o)\)?")


def linked_objects(text):
    """Returns {(directory, object)} for all objects that a link map lists as linked."""
    return {match.groups() for match in MEMBER.finditer(text)}


# Objects of shared directories that no member uses: a pod probes the other pods before it has a log (node/pod.h). Only `coracle undo`
# reads Kubernetes' objects, and only commands read YAML.
OUTSIDE_MEMBERS = {("replog", "replog_peers_peer_query.c.o")}
OUTSIDE_MEMBERS |= {("proto", "meson-generated_.._kubernetes.pb-c.c.o"), ("codec", "codec_yaml_tree.c.o")}


def shared_objects(text):
    return {(directory, name) for directory, name in linked_objects(text) if directory in SHARED} - OUTSIDE_MEMBERS


def runs_replicas(path):
    """Returns True if the program runs replicas. A program that only tests the simulated disk, for example, has nothing in
    common with the server. A build also keeps the maps of removed programs."""
    if not (ROOT / "test" / "sim" / "program" / f"{path.stem.removeprefix('sim_')}.c").exists():
        return False
    return ("server", "server_server.c.o") in linked_objects(path.read_text())


class LinkMaps(unittest.TestCase):
    def test_simulator_and_server_link_the_same_objects(self):
        server_map = BUILD_DIR / "coracle.map"
        simulator_maps = [path for path in sorted(BUILD_DIR.glob("sim_*.map")) if runs_replicas(path)]
        if not (ROOT / "src" / "cli" / "main.c").exists() or not simulator_maps:
            self.skipTest("this tree has no server, or no program of the simulator")
        server = shared_objects(server_map.read_text())
        self.assertIn(("server", "server_server.c.o"), server)
        for path in simulator_maps:
            with self.subTest(map=path.name):
                simulator = shared_objects(path.read_text())
                self.assertEqual(sorted(server - simulator), [], "the simulator leaves these out")
                self.assertEqual(sorted(simulator - server), [], "the server does not have these")

    def test_real_ports_are_not_in_the_simulator(self):
        for path in BUILD_DIR.glob("sim_*.map"):
            linked = {directory for directory, _ in linked_objects(path.read_text())}
            self.assertEqual(linked & {"os", "node", "cli"}, set(), path.name)

    def test_both_notations_are_understood(self):
        text = (
            "src/libcoracle_replog.a(replog_raft_raft.c.o)\n"
            " .text 0x1 0x2 src/libcoracle_server.a.p/server_server.c.o\n"
            "LOAD src/libcoracle_store.a\n"
        )
        self.assertEqual(linked_objects(text), {("replog", "replog_raft_raft.c.o"), ("server", "server_server.c.o")})


if __name__ == "__main__":
    unittest.main()
