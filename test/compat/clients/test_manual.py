#!/usr/bin/env python3
"""Runs the programs of docs/clients. The one in Java is in clients-built/java."""

# suite: nightly
# needs: go jq npm:nodejs npm:npm python3-venv

import subprocess
import unittest

from support import client_pages as manual
from support import cluster as e2e
from support.client_pages import Page


class Programs(manual.TestCase):
    def test_go(self):
        self.follow(Page(self, "clients/index", "Go"))

    def test_python(self):
        page, client = Page(self, "clients/index", "Python"), self.python_client()
        self.assertIn(page.block("pip install").split()[-1], (client / "requirements.txt").read_text().split())
        self.watch_with_python(page.block("watch.py"), client)
        self.follow(page, f"PATH={client}/bin:$PATH")

    def watch_with_python(self, command, client):
        """Only the port differs from the example."""
        (node,) = self.cluster(1).start().nodes
        _, path = command.split()
        program = (self.here / path).read_text().replace("7777", str(node.api_port))
        output = self.directory() / "output"
        e2e.wait_until_writable(node)
        with output.open("w") as file:
            watcher = subprocess.Popen([client / "bin/python3", "-c", program], env=e2e.clean_environment(), stdout=file)
        self.addCleanup(watcher.wait)
        self.addCleanup(watcher.kill)
        put = ("put", "message", "hello", f"--endpoints={node.endpoint()}")
        e2e.wait_until(lambda: e2e.coracle(*put).returncode == 0 and "PUT hello\n" in output.read_text(), "the watch prints the change")

    def test_javascript(self):
        self.follow(Page(self, "clients/index", "JavaScript"), f"export NODE_PATH={self.node_client()}/node_modules")

    def test_curl(self):
        self.follow(Page(self, "clients/index", "curl"))


if __name__ == "__main__":
    unittest.main(verbosity=2)
