#!/usr/bin/env python3
"""Searches for bugs for a given time, and ends with a command that replays each failure.

The parts run one after another, and share the time equally. A failure doesn't stop the search. Each part runs other commands of ./dev,
and never interrupts one, so a build or a long test can overrun the time.

  sim     fresh seeds of the simulator, with all faults and with a few related ones
  fuzz    all fuzz targets; their corpus in build/fuzz/corpus is minimized, and kept for the next run
  chaos   real processes, in clusters of each size (needs root)
  apps    the applications' long tests, each at most once, in random order (needs root and micromamba)

A seed of the simulator and an input of a fuzzer replay exactly, at the same commit. Real processes may need several tries.
The output of each failed command is kept in build/soak/.
"""

import argparse
import itertools
import math
import os
import pathlib
import random
import re
import shlex
import signal
import subprocess
import sys
import time

CORES = len(os.sched_getaffinity(0))
LOGS = pathlib.Path("build/soak")

SEED_CPU_S = 4  # too high on purpose: batches shrink toward the deadline, and rarely pass it
BATCH_SEEDS_MAX = 1000
# Short seeds with few kinds of faults meet rare combinations of those much sooner.
FOCUSED_FAULTS = (
    "crashes,disk,snapshot-race",
    "kill,absence,majority,isolate,dns,wipe,copy,copy-all,leader-churn,move,move-all,swap,list,members,panic",
    "crashes,stop,pause,wipe,stale-disk,copy,copy-all,version,members,rename,clock,partition,state-lost",
    "network,scenario,members,kill,majority,pause",
)
CHAOS_RUN_S = 300
CHAOS_CLUSTERS = ("--nodes=1", "--nodes=3", "--nodes=5", "--nodes=3 --witness", "--nodes=5 --witness")

# How the simulator, ./dev fuzz and ./dev chaos report a bug.
REPLAY = re.compile(r"^(?:replay|the same faults again): (\./dev .*)$", re.MULTILINE)


class Part:
    """Runs the commands of one part, and collects their failures."""

    def __init__(self, name, duration_s, flags):
        self.name, self.duration_s, self.flags = name, duration_s, flags
        self.deadline = time.monotonic() + duration_s
        self.run_count = 0
        self.failures = []  # the log of each, and the command that replays it

    def time_left(self):
        """Yields the seconds that are left, until none are. Yields at least once."""
        yield self.duration_s
        while (left_s := self.deadline - time.monotonic()) > 0:
            yield left_s

    def run(self, *arguments):
        """Returns false if ./dev failed without reporting a bug, as it does if it can't build. Another seed wouldn't help then."""
        command = ["./dev", *arguments, *self.flags]
        log = LOGS / f"{time.strftime('%Y%m%d-%H%M%S')}-{self.name}-{self.run_count}.log"
        print(f"soak: {shlex.join(command)}", flush=True)
        passed = run_logged(command, log)
        self.run_count += 1
        if passed:
            log.unlink()
            return True

        replays = REPLAY.findall(log.read_text())
        self.failures += [(log, replay) for replay in replays or [shlex.join(command)]]
        return bool(replays)

    def report(self):
        print(f"{self.name}: runs: {self.run_count}, failures: {len(self.failures)}")
        for log, replay in self.failures:
            print(f"  output: {log}\n  replay: {replay}")


def run_logged(command, log):
    """Shows the command's output, and copies it to the log. Returns true if the command succeeded."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    with process, open(log, "w", buffering=1) as file:
        try:
            for line in process.stdout:
                print(line, end="", flush=True)
                file.write(line)
        except KeyboardInterrupt:  # Ctrl-C reaches the command too, which cleans up, and reports what it has found
            print(process.stdout.read(), end="")
            raise
    return process.returncode == 0


def shuffled(items):
    return random.sample(list(items), len(items))


def soak_sim(part):
    mixes = [[]] + [["--seconds=15", "--load=20", f"--faults={faults}"] for faults in FOCUSED_FAULTS]
    for left_s, mix in zip(part.time_left(), itertools.cycle(mixes)):
        seeds = min(BATCH_SEEDS_MAX, CORES * math.ceil(left_s / SEED_CPU_S))
        if not part.run("sim", "--fresh", "--keep-going", f"--seeds={seeds}", *mix):
            return


def soak_fuzz(part):
    targets_per_core = math.ceil(len(list(pathlib.Path("test/fuzz").glob("fuzz_*.c"))) / CORES)
    part.run("fuzz", "--minimize", f"--seconds={math.ceil(part.duration_s / targets_per_core)}")


def soak_chaos(part):
    for left_s, cluster in zip(part.time_left(), itertools.cycle(shuffled(CHAOS_CLUSTERS))):
        if not part.run("chaos", *cluster.split(), f"--minutes={min(left_s, CHAOS_RUN_S) / 60:.2g}"):
            return


def soak_apps(part):
    names = shuffled({path.parent.name for path in pathlib.Path("test/compat/apps").glob("*/test_*.py")})
    for _ in part.time_left():
        part.run("test", "--long", f"apps/{names.pop()}/")
        if not names:
            return
    print(f"soak: no time was left for {', '.join(sorted(names))}")


PARTS = {"sim": soak_sim, "fuzz": soak_fuzz, "chaos": soak_chaos, "apps": soak_apps}


def parse_arguments():
    parser = argparse.ArgumentParser(prog="./dev soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="by default, all")
    parser.add_argument("--minutes", type=float, default=60, metavar="N", help="for all parts together (60)")
    parser.add_argument("--mutant", metavar="NAME", help="plant this bug, to see a failure; only for sim and chaos")
    options = parser.parse_intermixed_args()
    options.parts = options.parts or list(PARTS)

    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    if not 0 < options.minutes < math.inf:
        parser.error("--minutes must be above 0")
    if options.mutant and not set(options.parts) <= {"sim", "chaos"}:
        parser.error("--mutant works only with the parts sim and chaos")
    return options


def main():
    options, parts = parse_arguments(), []
    flags = [f"--mutant={options.mutant}"] if options.mutant else []
    LOGS.mkdir(parents=True, exist_ok=True)

    try:
        for name in options.parts:
            parts.append(Part(name, options.minutes * 60 / len(options.parts), flags))
            PARTS[name](parts[-1])
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    finally:
        print("\nResults:")
        for part in parts:
            part.report()
    return 1 if any(part.failures for part in parts) else 0


if __name__ == "__main__":
    sys.exit(main())
