"""Runs the unchanged Go tests of an application on one member. The long form repeats them on etcd. test/compat/apps/go.mod has the versions."""

import os
import re
import subprocess

from support import application
from support import cluster as e2e

GO_MODULE = e2e.REPOSITORY / "test/compat/apps"
BUILD = e2e.REPOSITORY / "build/apps"
# The build takes minutes, and the tests mostly wait. So only the standard library is optimized.
FAST_BUILD = ["-ldflags=-s -w", "-gcflags=all=-N -l -dwarf=false", "-gcflags=std="]
# A test that panics leaves its store running. The PID namespace ends it.
OWN_PROCESSES = ["unshare", "--pid", "--mount-proc", "--kill-child"]


def go(*arguments, module=GO_MODULE):
    environment = os.environ | {"GOTOOLCHAIN": "auto"}  # Vitess requires a newer Go than ./dev does
    command = ["flock", GO_MODULE, "go", *arguments]  # tests that run at the same time would compile the same packages
    return subprocess.run(command, cwd=module, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def build_program(package):
    """The tests find the program in their PATH."""
    go("build", *FAST_BUILD, "-o", f"{BUILD}/", package)


class TestCase(application.TestCase):
    store = "coracle"

    def install_store(self):
        """Returns a directory in which the store is named `etcd`."""
        if self.store == "etcd":
            directory = e2e.REPOSITORY / "build/etcd-programs"
            go("build", "-o", directory / "etcd", "go.etcd.io/etcd/server/v3", module=GO_MODULE.parent / "etcd")
            return directory

        directory = self.directory()
        (directory / "etcd").symlink_to(e2e.BINARY)
        return directory

    def run_suite(self, package, *flags, port=None):
        """Returns the CompletedProcess. The tests expect a store at `port`; without one, they start `etcd` themselves."""
        program = BUILD / f"{package.rpartition('/')[2]}.test"
        go("test", "-c", "-vet=off", *FAST_BUILD, "-o", program, package)
        sources, store = go("list", "-f", "{{.Dir}}", package), self.install_store()

        self.enter_private_network()
        if port is not None:
            url = f"http://127.0.0.1:{port}"
            self.start_process(store / "etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--log-level=error")
            application.retry(lambda: application.http("GET", f"{url}/health"), "the store")

        command = [*OWN_PROCESSES, program, "-test.v", "-test.timeout=10m", *flags]
        environment = {"PATH": f"{store}:{BUILD}:{os.environ['PATH']}", "TMPDIR": self.directory(), "INTEGRATION_TESTS": "1"}
        done = subprocess.run(command, cwd=sources, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        print(done.stdout, flush=True)
        return done

    def assert_passed(self, done, count):
        """`count` includes subtests."""
        self.assertEqual(re.findall(r"--- (?:FAIL|SKIP): \S+", done.stdout), [])
        self.assertEqual(done.returncode, 0)
        self.assertEqual(done.stdout.count("--- PASS: "), count)


def load_tests(loader, suites, _):
    """For a test module to import. Only the long form has the cases that run on etcd."""
    return loader.suiteClass(test for suite in suites for test in suite if test.store == "coracle" or not e2e.QUICK)
