"""Builds and runs packages of Kubernetes' own tests, unchanged. go.mod has the version. The output of each package is in LOGS."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from support import cluster as e2e
from support import go_suite
from support.kubernetes_module import BUILD_FLAGS, GO

HERE = pathlib.Path(__file__).resolve().parent
LOGS = e2e.REPOSITORY / "build/kubernetes-suites"
STORE = "etcd" if os.environ.get("CORACLE_TEST_ON_ETCD") else "coracle"
MINUTES_MAX = 45  # a package that takes longer is aborted, and reports where it hung


def download(module):
    """Returns the module's directory in Go's cache."""
    return pathlib.Path(json.loads(e2e.run(*GO, "-C", HERE, "mod", "download", "-json", module))["Dir"])


def copy_module(module, directory):
    """Returns a copy of the module below `directory`. In Go's cache, files are neither writable nor executable."""
    source = download(module)
    copy = shutil.copytree(source, directory / source.name)
    e2e.run("chmod", "-R", "u+wx", copy)
    return copy


class TestCase(go_suite.TestCase):
    store = STORE

    @classmethod
    def directory_on_disk(cls):
        """directory() is in /dev/shm, from which containers execute nothing."""
        LOGS.mkdir(parents=True, exist_ok=True)
        return pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(dir=LOGS)))

    def build(self, package, module=HERE):
        """Returns the test binary."""
        binary = self.directory_on_disk() / "suite.test"
        subprocess.run([*GO, "test", "-c", "-vet=off", *BUILD_FLAGS, "-o", binary, package], cwd=module, check=True)
        return binary

    def assert_suite_passes(self, binary, sources, environment, passed, skipped):
        """`passed` counts test functions. `skipped` counts the functions and subtests that skip themselves, as they do on etcd."""
        self.enter_private_network()
        # An API server advertises the address of its default route. This one leads nowhere.
        e2e.run_ip("address", "add", "192.0.2.1/32", "dev", "lo")
        e2e.run_ip("route", "add", "default", "via", "192.0.2.1")

        log = LOGS / self.store / f"{self._testMethodName}.log"
        log.parent.mkdir(exist_ok=True)
        command = [*go_suite.OWN_PROCESSES, binary, "-test.v", f"-test.timeout={MINUTES_MAX}m"]
        environment = {"PATH": os.environ["PATH"], "TMPDIR": self.directory(), **environment}
        with open(log, "w") as file:
            done = subprocess.run(command, cwd=sources, env=environment, stdout=file, stderr=file)

        output = log.read_text(errors="replace")
        passes, failures, skips = (re.findall(rf"--- {result}: (\S+)", output) for result in ("PASS", "FAIL", "SKIP"))
        functions = [name for name in passes if "/" not in name]
        print(f"{len(functions)} functions and {len(passes) - len(functions)} subtests passed, {len(skips)} skipped", flush=True)
        self.assertEqual((failures, done.returncode), ([], 0), f"see {log}")
        self.assertEqual((len(functions), len(skips)), (passed, skipped), f"skipped: {skips}")
