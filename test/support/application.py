"""Runs an unchanged application on three members, which are restarted and killed while it works."""

import concurrent.futures
import contextlib
import ctypes
import itertools
import os
import shutil
import subprocess
import threading
import urllib.request

from support import cluster as e2e
from support import tour

CLONE_NEWNET = 0x40000000
SUCCESSES_PER_STEP = 10
PAUSE_BETWEEN_JOBS_S = 0.01


def http(method, url, body=None, headers=None):
    """Returns the response's body. Raises OSError if there is no response, or its status is an error."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, body, headers or {}, method=method), timeout=e2e.WAIT_S) as response:
        return response.read()


def retry(request, what):
    """Repeats the request until it raises no OSError and returns a true value. Returns that value."""

    def attempt():
        with contextlib.suppress(OSError):
            return request()

    return e2e.wait_until(attempt, what, interval=0.05)


def restart_and_kill(cluster):
    """Does a rolling restart, and then kills the leader. Yields a description after each step."""
    yield "all members run"
    for node in cluster.nodes:
        assert node.stop() == 0, node.tail()
        yield f"{node.name} is stopped"
        node.start()
        cluster.wait_until_writable(node)
        yield f"{node.name} is back"

    leader = cluster.wait_for_leader()
    leader.kill()
    yield "the leader is killed"
    leader.start()
    cluster.wait_until_writable(leader)
    yield "the old leader is back"


class TestCase(tour.TestCase):
    def from_conda(self, package, version):
        """Returns the directory with the package's programs."""
        self.assertTrue(shutil.which("micromamba"), f"install micromamba, which fetches {package}")
        install = ["micromamba", "create", "--quiet", "--yes", "--prefix=./env", "--channel=conda-forge", f"{package}=={version}"]
        return self.prepared(f"{package}-{version}", [], install) / "env/bin"

    def enter_private_network(self):
        """Until the test ends, it and its children have only a loopback device of their own. So all ports are free, and no telemetry leaves."""
        libc = ctypes.CDLL(None)
        outside = self.enterContext(open("/proc/thread-self/ns/net"))
        self.assertEqual(libc.unshare(CLONE_NEWNET), 0, "this test needs root, for a network namespace")
        self.addCleanup(libc.setns, outside.fileno(), CLONE_NEWNET)
        e2e.run_ip("link", "set", "lo", "up")

    def start_members(self):
        cluster = self.cluster(3).start()
        cluster.wait_until_writable()
        return cluster

    def start_process(self, *command, environment=None):
        """The process runs in an empty directory, logs to the test's output, and is killed when the test ends."""
        home = self.directory()
        variables = {"PATH": os.environ["PATH"], "HOME": home, **(environment or {})}
        process = subprocess.Popen(command, cwd=home, env=variables, stdin=subprocess.DEVNULL)
        e2e.kill_at_exit(process)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def work_through_faults(self, cluster, job, errors=OSError):
        """Calls job(0), job(1) and so on during restart_and_kill(). Returns the numbers of the jobs that succeeded.

        A job may raise one of `errors`, since its request may be in flight at a member that dies. But jobs must succeed after each step.
        """
        succeeded, done = [], threading.Event()

        def work():
            for number in itertools.count():
                if done.wait(PAUSE_BETWEEN_JOBS_S):
                    return
                try:
                    job(number)
                    succeeded.append(number)
                except errors as error:
                    print(f"job {number} failed: {error!r}", flush=True)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            worker = pool.submit(work)
            try:
                for step in restart_and_kill(cluster):
                    print(f"after {len(succeeded)} jobs, {step}", flush=True)
                    goal = len(succeeded) + SUCCESSES_PER_STEP
                    e2e.wait_until(lambda: worker.done() or len(succeeded) >= goal, f"jobs that succeed while {step}")
            finally:
                done.set()
            worker.result()

        cluster.assert_alive()
        return succeeded
