"""Measures the load generator's operations, and commands, together with the members that serve them."""

import contextlib
import json
import os
import re
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from bench.clusters import wait_for
from bench.kubernetes import peak_mb
from bench.survey.rows import Measurement
from bench.survey.stores import Store

COMMAND_TIMEOUT_S = 600
ETCD_COMMIT_S = 0.11  # etcd commits its database every 100 ms
SETTLED_SHARE = 0.1  # of a core
SETTLE_STEP_S = 0.02
SETTLE_STEPS_MAX = 100
PERF_RECORD = ["perf", "record", "--quiet", "-g", "--freq=5000", "--output"]
WRITING_OPERATIONS = ("fill", "delete", "compact", "users")


class Failed(SystemExit):
    """A request or a command has failed, or has returned a wrong result."""


@contextlib.contextmanager
def running(words: Sequence[object], stdin: int | None = None, stdout: int | None = None, stderr: int | None = None) -> Iterator[subprocess.Popen[str]]:
    """Runs a program without the variables that could configure it. The program is killed when the block ends, or times out."""
    environment = {name: value for name, value in os.environ.items() if not re.match("ETCD|CORACLE|AWS|.*_PROXY$", name, re.IGNORECASE)}
    with subprocess.Popen([str(word) for word in words], stdin=stdin, stdout=stdout, stderr=stderr, env=environment, text=True) as process:
        timeout = threading.Timer(COMMAND_TIMEOUT_S, process.kill)
        timeout.start()
        try:
            yield process
        finally:
            timeout.cancel()
            process.kill()


class Meter:
    """Measures the members of some stores from now on, including the work that they finish in the background soon afterward.

    With `profile`, perf writes a profile of Coracle's members to that path, plus `.perf`."""

    def __init__(self, stores: Sequence[Store], profile: str | None = None) -> None:
        self.stores = stores
        self.perf = None
        profiled = [str(pid) for store in stores if store.is_coracle for pid in store.pids()]
        if profile and profiled:
            self.perf = subprocess.Popen([*PERF_RECORD, f"{profile}.perf", f"--pid={','.join(profiled)}"])
            time.sleep(0.5)
        for pid in self.pids():
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak memory
        self.before_s = self.cpu_seconds()

    def pids(self) -> list[int]:
        return [pid for store in self.stores for pid in store.pids()]

    def cpu_seconds(self) -> float:
        return sum(store.cpu_seconds() for store in self.stores)

    def background_seconds(self, writes: bool) -> float:
        """Waits until the members are idle, and returns the CPU time that they used meanwhile, beyond that of idle members."""
        began, first = time.monotonic(), self.cpu_seconds()
        last = first
        for step in range(SETTLE_STEPS_MAX if self.stores else 0):
            time.sleep(ETCD_COMMIT_S if writes and step == 0 else SETTLE_STEP_S)
            previous, last = last, self.cpu_seconds()
            if last - previous < SETTLED_SHARE * SETTLE_STEP_S:
                break
        return max(0, last - first - sum(store.idle_share for store in self.stores) * (time.monotonic() - began))

    def finish(self, n: int, wall: float, own: float = 0, writes: bool = False) -> Measurement:
        """Returns the cost of one of n units of work. `own` is the CPU time of a command, which is added to the members'."""
        members = self.cpu_seconds() - self.before_s + self.background_seconds(writes)
        if self.perf:
            self.perf.send_signal(signal.SIGINT)
            self.perf.wait()
        return {"cpu": (members + own) / n, "own": own / n, "wall": wall / n, "mb": max(map(peak_mb, self.pids()), default=0)}


def measure_load(generator: str, store: Store | None, operation: str, arguments: dict[str, object], profile: str | None) -> dict[str, Measurement]:
    """Runs an operation of test/compat/etcd/surveybench, and returns its timed parts by name. `profile` has {} for that name."""
    stores = [store] if store else []
    if store:
        arguments = {"url": store.address, "pids": " ".join(map(str, store.pids())), **arguments}
    words = [generator, operation, *(f"{name}={value}" for name, value in arguments.items())]

    parts = {}
    with running(words, subprocess.PIPE, subprocess.PIPE, subprocess.PIPE) as process:
        assert process.stdin and process.stdout and process.stderr
        for line in process.stdout:
            word, _, rest = line.rstrip("\n").partition(" ")
            if word == "begin":
                part = rest
                meter = Meter(stores, profile and profile.replace("{}", part))
            else:
                report = json.loads(rest)
                writes = operation in WRITING_OPERATIONS or part == "revoke-with-keys"
                parts[part] = meter.finish(report.pop("n"), report.pop("wall"), report.pop("own", 0), writes) | report
            print(file=process.stdin, flush=True)
        problem = process.stderr.read().strip()
        if process.wait() != 0:
            raise Failed(f"{operation} on {store.name if store else 'a file'}: {problem}")
    return parts


def run_once(words: Sequence[object], stdin: Path | None, stdout: Path | None, until: Callable[[], bool] | None) -> Measurement:
    with open(stdin or os.devnull) as source, open(stdout or os.devnull, "w") as sink, tempfile.TemporaryFile("w+") as errors:
        began = time.monotonic()
        with running(words, source.fileno(), sink.fileno(), errors.fileno()) as process:
            if until:
                # Popen's methods would reap the process, and its resource usage would be lost.
                wait_for(lambda: until() or os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT), COMMAND_TIMEOUT_S, words[1])
                os.kill(process.pid, signal.SIGTERM)
            _, status, usage = os.wait4(process.pid, 0)
            wall = time.monotonic() - began
            process.returncode = os.waitstatus_to_exitcode(status)
        if not (until() if until else process.returncode == 0):
            errors.seek(0)
            raise Failed(f"{' '.join(map(str, words[:3]))} exited with {process.returncode}: {errors.read()[-300:].strip()}")
    return {"own": usage.ru_utime + usage.ru_stime, "wall": wall, "mb": usage.ru_maxrss / 1000}


def measure_command(
    stores: Sequence[Store],
    words: Sequence[object],
    profile: str | None = None,
    times: int = 1,
    stdin: Path | None = None,
    stdout: Path | None = None,
    until: Callable[[], bool] | None = None,
    writes: bool = False,
) -> Measurement:
    """Runs a command to its end, or until a condition holds. `mb` is the command's peak memory, but Linux reports at least that of
    this program."""
    if profile:
        words = [*PERF_RECORD, f"{profile}.cli.perf", "--", *words]
    meter = Meter(stores, profile)
    runs = [run_once(words, stdin, stdout, until) for _ in range(times)]
    wall, own = (sum(run[field] for run in runs) for field in ("wall", "own"))
    return meter.finish(times, wall, own, writes) | {"mb": runs[-1]["mb"]}
