#!/usr/bin/env python3
"""Generates clients in Python, TypeScript and Go from the OpenAPI description that a node serves, and uses them on that node."""

# suite: nightly
# needs: go openapi-generators

import os
import pathlib
import shutil
import subprocess
import unittest

from support import cluster as e2e

HERE = pathlib.Path(__file__).resolve().parent
PYTHON_TOOLS = e2e.REPOSITORY / "build/openapi-python-client/bin"
GENERATOR = e2e.REPOSITORY / "build/openapi-generator/bin/openapi-generator-cli"
NODE_MODULES = e2e.REPOSITORY / "build/openapi-clients/node_modules"


class GeneratedClients(e2e.TestCase):
    def setUp(self):
        self.nodes = self.cluster(1, {"console": "false", "memory-limit-bytes": "4GiB"}).start()
        self.nodes.wait_until_writable()
        self.node, self.work = self.nodes.nodes[0], self.directory()
        self.url = f"http://{self.node.endpoint()}"

    def run_tool(self, *command):
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment["PATH"] = f"{PYTHON_TOOLS}:{environment['PATH']}"  # the generator runs ruff
        done = subprocess.run(command, cwd=self.work, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, 0, done.stdout)

    def assert_client_has_finished(self):
        self.assertEqual([item["k"] for item in self.node.request("GET", "/v1/data?prefix=app/").json()["data"]], ["app/done"])

    def test_openapi_python_client(self):
        # The generator only warns about a request that it leaves out.
        options = "--fail-on-warning", "--meta=none", "--output-path=coracle_client"
        self.run_tool(PYTHON_TOOLS / "openapi-python-client", "generate", f"--url={self.url}/openapi.yaml", *options)
        self.run_tool(PYTHON_TOOLS / "python", shutil.copy(HERE / "use_client.py", self.work), self.url)
        self.assert_client_has_finished()

    def test_openapi_typescript(self):
        (self.work / "node_modules").symlink_to(NODE_MODULES)
        shutil.copy(HERE / "use_client.mts", self.work)
        self.run_tool(NODE_MODULES / ".bin/openapi-typescript", f"{self.url}/openapi.yaml", "--output", "coracle.d.mts")
        self.run_tool(NODE_MODULES / ".bin/tsc", "--strict", "--module", "nodenext", "--target", "es2022", "use_client.mts")
        self.run_tool("node", "use_client.mjs", self.url)
        self.assert_client_has_finished()

    def test_openapi_generator_for_go(self):
        # A restore makes the revision jump far beyond 32 bits.
        self.run_tool(e2e.BINARY, "backup", f"--endpoints={self.node.endpoint()}", "backup")
        self.assertEqual(self.node.stop(), 0)
        shutil.rmtree(self.node.data_dir)
        self.run_tool(e2e.BINARY, "restore", "backup", *self.node.command()[2:])
        self.node.start()
        self.nodes.wait_until_writable()

        self.run_tool(GENERATOR, "generate", "--generator-name=go", f"--input-spec={self.url}/openapi.yaml", "--git-user-id=test", "--git-repo-id=client")
        (self.work / "use").mkdir()
        shutil.copy(HERE / "use_client.go", self.work / "use")
        self.run_tool("env", "GOPROXY=off", "go", "run", "./use", self.url)
        self.assert_client_has_finished()


if __name__ == "__main__":
    unittest.main(verbosity=2)
