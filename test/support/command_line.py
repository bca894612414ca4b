"""A test case that runs our commands against a cluster."""

import pathlib
import signal
import subprocess

from support import cluster as e2e


class CommandLine(e2e.TestCase):
    SETTINGS = {"election-timeout": 500, "heartbeat": 100}

    def begin(self, size, **settings):
        self.nodes = self.cluster(size, {**self.SETTINGS, **settings}).start()
        self.nodes.wait_until_writable()
        self.environment = {"CORACLE_ENDPOINTS": self.nodes.endpoints()}

    def add_user_and_enable_authentication(self, *keys):
        """Later commands run as the user alice, who may read and write exactly these keys."""
        for user in "root", "alice":
            self.run_ok("user", "add", user, "--new-user-password-file=-", stdin=f"password-of-{user}")
            self.run_ok("role", "add", user)
            self.run_ok("user", "grant-role", user, user)
        for key in keys:
            self.run_ok("role", "grant-permission", "alice", "readwrite", key, *["--prefix"] * key.endswith("/"))
        self.run_ok("auth", "enable")
        self.environment |= {"CORACLE_USER": "alice", "CORACLE_PASSWORD": "password-of-alice"}

    def run_ok(self, *arguments, **named):
        result = e2e.coracle(*arguments, environment=self.environment, **named)
        self.assertEqual((result.returncode, e2e.without_manual_line(result.stderr)), (0, ""), result)
        return result.stdout

    def run_failing(self, code, expected, *arguments, **named):
        result = e2e.coracle(*arguments, environment=self.environment, **named)
        self.assertEqual(result.returncode, code, result)
        self.assertIn(expected, result.stdout + result.stderr)

    def launch(self, *arguments, stderr=None, prefix=()):
        """Starts a long-running command. Its output goes to a file, so that it can't block on a full pipe."""
        output = self.directory() / "output"
        with output.open("wb") as file:
            process = subprocess.Popen(
                [*prefix, e2e.BINARY, *map(str, arguments)],
                env={**e2e.clean_environment(), **self.environment},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=stderr,
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        process.output = output.read_text
        return process

    def has_exited(self, pid):
        try:
            return "State:\tZ" in pathlib.Path(f"/proc/{pid}/status").read_text()
        except OSError:
            return True

    def end(self, process, number=signal.SIGINT):
        process.send_signal(number)
        return process.wait(e2e.WAIT_S)
