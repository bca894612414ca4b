#!/usr/bin/env python3
"""Checks docs/openapi.yaml against a node: Schemathesis derives good and bad requests from it, and compares the responses."""

# suite: nightly
# needs: python3-venv python3-yaml

import json
import os
import pathlib
import subprocess
import sys
import unittest

from support import cluster as e2e
from support import openapi

ROOT = pathlib.Path(__file__).resolve().parents[3]
SCHEMATHESIS = "schemathesis==4.32.5"
# Every run sends the same requests by default. CORACLE_OPENAPI_SEED selects others, and CORACLE_OPENAPI_EXAMPLES sets their
# number.
SEED = os.environ.get("CORACLE_OPENAPI_SEED", "1")
EXAMPLES = os.environ.get("CORACLE_OPENAPI_EXAMPLES", "5" if e2e.QUICK else "10")


def schemathesis():
    """Returns the program, which is installed in its own environment and kept after the test."""
    folder = ROOT / "build" / "openapi" / SCHEMATHESIS
    program = folder / "bin" / "schemathesis"
    if not program.exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", folder], check=True)
        subprocess.run([folder / "bin" / "pip", "install", "--quiet", "--no-compile", SCHEMATHESIS], check=True)
    return program


class OpenApi(e2e.TestCase):
    def test_a_node_conforms_to_the_specification(self):
        cluster = self.cluster(1, {}).start()
        cluster.wait_until_writable()
        self.assertEqual(cluster.nodes[0].request("POST", "/v3/lease/grant", {"ID": 7, "TTL": 3600}).status, 200)
        description = self.directory() / "openapi.json"
        description.write_text(json.dumps(openapi.strict_document()))
        done = subprocess.run(
            [
                *[schemathesis(), "--no-color", "--config-file", pathlib.Path(__file__).with_name("schemathesis.toml")],
                *["run", description, "--url", f"http://{cluster.nodes[0].endpoint()}"],
                *["--exclude-operation-id", "watch"],  # the response never ends
                *["--phases", "examples,coverage,fuzzing", "--max-examples", EXAMPLES, "--continue-on-failure"],
                *["--generation-database", "none", "--seed", SEED],
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={**os.environ, "SCHEMATHESIS_HOOKS": str(pathlib.Path(__file__).with_name("hooks.py"))},
        )
        print(done.stdout)
        self.assertEqual(done.returncode, 0)
        cluster.assert_alive()


if __name__ == "__main__":
    unittest.main(verbosity=2)
