"""Follows docs/clients/index.md: prepares the secured cluster of its first section, and runs the program of another one."""

import os
import re
import subprocess

from support import cluster as e2e
from support import tour
from support.guide import Page


class TestCase(tour.TestCase):
    def setUp(self):
        """Only the ports and the timeouts differ from the page."""
        super().setUp()
        self.here = self.directory()
        (self.here / "examples").symlink_to(e2e.REPOSITORY / "examples")
        (self.here / "coracle").symlink_to(e2e.BINARY)

        page = Page(self, "clients/index", "Prepare a cluster")
        api, rpc = e2e.free_ports(6)[::3]
        self.output, self.exports = page.block("got blue", "text"), page.block("export")
        self.removal = page.block("cluster down")
        for i in range(3):
            self.exports = self.exports.replace(f"localhost:{7777 + i}", f"localhost:{api + i}")
        self.addCleanup(e2e.coracle, "cluster", "down", cwd=self.here)
        self.paste(page.block("cluster init").replace("--secure", f"--secure --api-port-start={api} --rpc-port-start={rpc}"))

    def paste(self, commands):
        commands = re.sub(r"(?m)^coracle (role|user|auth|history) .*", rf"\g<0> --timeout={e2e.WAIT_S * 1000}", commands)  # for a busy machine
        environment = {**e2e.clean_environment(), "PATH": f"{self.here}:{os.environ['PATH']}"}
        done = subprocess.run(["bash", "-ec", commands], cwd=self.here, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=10 * e2e.WAIT_S)  # Go may have to compile its client
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def follow(self, page, before=""):
        """`before` stands for the installation of the client library."""
        (command,) = page.remaining()
        self.assertEqual(self.paste(f"{self.exports}{before}\n{command}"), self.output)

        # The newest changes show that the program has really taken the lock, and released it.
        changes = self.paste(f"{self.exports}coracle history app/ --prefix --limit=3")
        self.assertRegex(changes, r"(?m)^.*delete.* app/lock.*\n.* app/lock.*\n.* app/color")

        self.assertNotIn("CORACLE_", self.paste(f"{self.exports}{self.removal}env | grep -v ^CORACLE_TEST"))
        self.assertFalse((self.here / "local-cluster").exists())
