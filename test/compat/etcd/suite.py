"""Runs the functions of etcd's own Go tests, each alone, with our binary under the name `etcd`."""

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import time
import unittest

from support.builds import BINARY

HERE = pathlib.Path(__file__).resolve().parent
MODULE = "go.etcd.io/etcd/tests/v3"


# The complete output of each function, also while it runs.
LOGS = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", HERE.parents[2] / "build")) / "etcd-suite"
MINUTES_MAX = 15  # a function that takes longer is aborted, and reports where it hung
# The lowest cost for hashing passwords, as in etcd's integration tests. With the default, tests miss deadlines on a busy
# machine.
ENVIRONMENT = {**os.environ, "ETCD_BCRYPT_COST": "4"}
ATTEMPTS = 3
BUSY = 0.5  # fraction of the time in which a process waited for a core
TOO_LATE = re.compile(r"deadline exceeded|timed? ?out|took too long", re.IGNORECASE)
# This function deletes the data directory without waiting for its node to exit, and a new node creates its next log file in the background.
CLEANUP_RACE = re.compile(r"=== RUN +TestEtcdUnixPeers\n.*TempDir RemoveAll cleanup: .*directory not empty\n--- FAIL")


def own_network():
    """Returns a command prefix that creates network and PID namespaces, if this user is allowed to.

    etcd's tests use fixed ports, and leave processes behind when they fail.
    """
    prefix = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    prefix += ["sh", "-c", 'ip link set lo up && "$@"', "sh"]
    works = shutil.which("unshare") and subprocess.run([*prefix, "true"], capture_output=True).returncode == 0
    return prefix if works else []


OWN_NETWORK = own_network()


def cores_waited_for():
    """Returns the total time since boot, in seconds, during which some process waited for a core."""
    try:
        pressure = pathlib.Path("/proc/pressure/cpu").read_text()
    except OSError:  # unknown: then the machine counts as busy
        return time.monotonic()
    return int(re.search(r"^some .*total=(\d+)", pressure)[1]) / 1e6


def go(*words):
    return subprocess.run(["go", *words], cwd=HERE, check=True, stdout=subprocess.PIPE, text=True).stdout


class Suite(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if hasattr(Suite, "programs"):  # both classes share it
            return
        directory = tempfile.TemporaryDirectory()
        unittest.addModuleCleanup(directory.cleanup)
        Suite.directory = pathlib.Path(directory.name)
        Suite.programs = Suite.directory / "bin"
        cls.programs.mkdir()
        (cls.programs / "etcd").symlink_to(pathlib.Path(BINARY).resolve())
        # creates the data from which `etcd` starts
        (cls.programs / "etcdutl").symlink_to(pathlib.Path(BINARY).resolve())
        go("build", "-o", str(cls.programs / "etcdctl"), "go.etcd.io/etcd/etcdctl/v3")
        cls.copy_folders()

    @classmethod
    def copy_folders(cls):
        """Copies the folders as they are in etcd's repository, because the tests write to them, and one reads a file in
        the root."""
        Suite.tests = cls.directory / "tests"
        module = json.loads(go("mod", "download", "-json", MODULE))
        root = json.loads(go("mod", "download", "-json", f"go.etcd.io/etcd/v3@{module['Version']}"))["Dir"]
        shutil.copytree(pathlib.Path(module["Dir"]) / "fixtures", cls.tests / "fixtures", copy_function=shutil.copyfile)
        shutil.copyfile(pathlib.Path(root) / "etcd.conf.yml.sample", cls.tests.parent / "etcd.conf.yml.sample")

    def run_package(self, package, names, *options, programs=None, attempts=ATTEMPTS):
        program = self.programs / f"{package}.test"
        if not program.exists():
            target = "./robustness" if package == "robustness" else f"{MODULE}/{package}"
            go("test", "-c", "-tags=e2e,suite", "-o", str(program), target)
        options = [f"-bin-dir={programs or self.programs}", "-test.v", f"-test.timeout={MINUTES_MAX}m", *options]
        logs = LOGS / self._testMethodName
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)

        def run(name):
            """Runs one function. Returns whether it passed, and whether it should run again. Its output goes to a file."""
            start, waited = time.monotonic(), cores_waited_for()
            # Some functions leave data in the folder in which they run.
            with tempfile.TemporaryDirectory(dir=self.tests) as folder, open(logs / name, "w") as log:
                command = [*OWN_NETWORK, program, f"-test.run=^{name}$", *options]
                done = subprocess.run(command, cwd=folder, env=ENVIRONMENT, stdout=log, stderr=subprocess.STDOUT)
            seconds = time.monotonic() - start
            output = (logs / name).read_text(errors="replace")
            skipped = "    --- SKIP: " in output and "    --- PASS: " not in output
            # Two functions stop a node without waiting for it. Each function runs alone here, so this final check also
            # fails with a real etcd.
            ended = done.returncode == 0 or "Unexpected goroutines running after all test" in output
            passed = ended and re.search(rf"^--- PASS: {name} ", output, re.MULTILINE) and not skipped
            busy = cores_waited_for() - waited > BUSY * seconds
            print(f"{'passed' if passed else 'FAILED'} {name} {seconds:.0f} s", flush=True)
            return passed, (busy and TOO_LATE.search(output)) or CLEANUP_RACE.search(output)

        names = names.split()
        with concurrent.futures.ThreadPoolExecutor(os.cpu_count() if OWN_NETWORK else 1) as pool:
            outcomes = dict(zip(names, pool.map(run, names)))
        # etcd's tests have deadlines. If a function missed one on a busy machine, or lost the race of its cleanup, it is repeated alone.
        for attempt in range(1, attempts):
            for name, (passed, again) in outcomes.items():
                if not passed and again:
                    (logs / name).rename(logs / f"{name}.{attempt}")
                    outcomes[name] = run(name)
        failed = [name for name, (passed, _) in outcomes.items() if not passed]
        ends = [(logs / name).read_text(errors="replace")[-20000:] for name in failed]
        self.assertEqual(failed, [], f"see {logs}\n" + "\n".join(ends))
