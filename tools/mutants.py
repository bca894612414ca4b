#!/usr/bin/env python3
"""Checks that the simulator finds the planted bugs (test/sim/mutant.h), and counts how many seeds this takes.

For each mutant, runs the recorded seed that catches it, and then new seeds until one catches it. A seed catches a mutant if it is
clean without the mutant, but ends with a violation, gets stuck or crashes with it. Exit code: 0 if all mutants are caught, 1 if
one isn't or if a seed isn't clean.

With --compare-draws, it instead measures which way of drawing seeds catches more mutants in the same CPU time.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import random
import re
import subprocess
import sys
import time
import zlib

ROOT = pathlib.Path(__file__).resolve().parents[1]
SEEDS_FILE = ROOT / "test" / "sim" / "seeds" / "mutants.seeds"
HEAD = """coracle-seeds 1
# For each mutant of test/sim/mutant.h a seed that catches it. `./dev mutants --record` writes this file: a change to the random draws
# invalidates most of these seeds, and they must then be searched for again.
"""
CAUGHT = {3: "violated", 4: "stuck", 5: "crashed"}
DRAWS = ("wide", "either")  # the values of `./dev sim --draw` that --compare-draws compares
COMPARE_CPU_S = 30  # for each mutant and draw
COMPARE_FIRST = 5_000_000  # far from the recorded seeds


@dataclasses.dataclass
class Run:
    code: int
    report: dict

    @property
    def caught(self):
        return self.code in CAUGHT

    @property
    def seed(self):
        return self.report["failures"][0]["seed"]

    @property
    def draw(self):
        return re.search(r"--draw=(\w+)", self.report["failures"][0]["replay"])[1]

    @property
    def check(self):
        """Describes what caught the mutant: the outcome, and the first line of the failure."""
        text = self.report["failures"][0]["text"].splitlines()[0]
        if self.code == 5:
            failed = re.search(r"check failed at (?:\.\./)*(\S+?:\d+: .*)", text)
            text = failed[1] if failed else text
        return f"{CAUGHT[self.code]}: {text}"


def simulate(simulator, mutant, *options):
    process = subprocess.run(
        [simulator, *([f"--mutant={mutant}"] if mutant else []), "--json", "--quiet", *map(str, options)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        cwd=ROOT,
    )
    if process.returncode not in (0, *CAUGHT):
        sys.exit(f"mutants: {' '.join(process.args)} exited with {process.returncode}:\n{process.stderr}")
    return Run(process.returncode, json.loads(process.stdout))


def settings_of(line):
    """Returns the fields of a recorded line that steer seeds toward its mutant, such as "faults=stale-disk"."""
    fields = [field for field in line.split("#")[0].split() if field.split("=")[0] not in ("mutant", "seed", "commit")]
    return fields if any(field.startswith("draw=") for field in fields) else ["draw=wide", *fields]  # the default in a file


def catch(simulator, mutant, first, count, broken, settings):
    """Returns the first seed that fails only with the mutant, or None. Adds seeds that fail without it to `broken`."""
    end = first + count
    flags = ["--defaults" if field == "defaults=yes" else f"--{field}" for field in settings]
    while first < end:
        run = simulate(simulator, mutant, f"--first={first}", f"--seeds={end - first}", *flags)
        if not run.caught:
            return None
        if run.seed not in broken:
            if not simulate(simulator, None, f"--seed={run.seed}", *flags).caught:
                return run
            broken.add(run.seed)
        first = run.seed + 1
    return None


def time_to_catch(simulator, mutant, draw, first):
    """Runs default seeds one by one, until one catches the mutant or COMPARE_CPU_S are used up. Returns the result."""
    result = {"mutant": mutant, "draw": draw, "caught": False, "seeds": 0, "cpu_s": 0, "broken": []}
    while not result["caught"] and result["cpu_s"] < COMPARE_CPU_S:
        flags = [f"--seed={first + result['seeds']}", f"--draw={draw}", "--once"]
        run = simulate(simulator, mutant, *flags)
        result["seeds"] += 1
        result["cpu_s"] = round(result["cpu_s"] + run.report["cpu_seconds"], 2)
        if run.caught and simulate(simulator, None, *flags).caught:
            result["broken"].append(run.seed)
        elif run.caught:
            result["caught"] = result["cpu_s"] <= COMPARE_CPU_S
    return result


def compare_draws(simulator, names, first, log):
    """Tries each mutant with each draw, and appends the results to the log. Skips what the log already has."""
    lines = log.read_text().splitlines() if log.exists() else []
    results = {(result["mutant"], result["draw"]): result for result in map(json.loads, lines)}
    print(f"{'CPU seconds to catch':<34}" + "".join(f"{draw:>8}" for draw in DRAWS))
    for name in names:
        # With the same seeds for all mutants, one lucky seed would count many times.
        own_first = first + zlib.crc32(name.encode()) % 1_000_000 * 1000
        for draw in DRAWS:
            if (name, draw) not in results:
                results[name, draw] = time_to_catch(simulator, name, draw, own_first)
                with log.open("a") as file:
                    file.write(json.dumps(results[name, draw]) + "\n")
        cells = [f"{results[name, draw]['cpu_s']:.1f}" if results[name, draw]["caught"] else "-" for draw in DRAWS]
        print(f"{name:<34}" + "".join(f"{cell:>8}" for cell in cells), flush=True)

    counts = [sum(results[name, draw]["caught"] for name in names) for draw in DRAWS]
    print(f"{f'caught, of {len(names)}':<34}" + "".join(f"{count:>8}" for count in counts))
    broken = [f"--seed={seed} --draw={result['draw']}" for result in results.values() for seed in result["broken"]]
    if broken:
        print("seeds that fail without a mutant, too: " + ", ".join(broken))
    return 1 if broken else 0


def mutants_of(simulator):
    listing = subprocess.run([simulator, "--mutant=list"], check=True, capture_output=True, text=True).stdout
    return dict(line.split(maxsplit=1) for line in listing.splitlines())


def recorded():
    """Returns the line of each mutant in the file of seeds."""
    lines = SEEDS_FILE.read_text().splitlines() if SEEDS_FILE.exists() else []
    return {match[1]: line for line in lines if (match := re.search(r"\bmutant=(\S+)", line.split("#")[0]))}


def truncate(text, width):
    return text if len(text) <= width else text[: width - 1] + "…"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="MUTANT", help="only the mutants whose names contain this text")
    parser.add_argument("--simulator", default=os.environ.get("CORACLE_SIMULATOR", "build/sim/coracle-sim"))
    parser.add_argument("--seeds", type=int, default=1000, help="the maximum number of new seeds per mutant (%(default)s)")
    parser.add_argument("--first", type=int, help="the first new seed; random by default")
    parser.add_argument(
        "--bounded", type=int, metavar="N", help="only N new seeds for a mutant that its recorded seed still catches"
    )
    parser.add_argument("--record", action="store_true", help="write the seeds that caught a mutant to test/sim/seeds/mutants.seeds")
    parser.add_argument(
        "--compare-draws",
        type=pathlib.Path,
        metavar="LOG",
        help=f"give each mutant whose recorded seed has a mix of faults {COMPARE_CPU_S} CPU seconds without it, with each draw; "
        "resumes from LOG",
    )
    options = parser.parse_args()
    simulator = str((ROOT / options.simulator).resolve())

    texts = mutants_of(simulator)
    names = [name for name in texts if not options.names or any(part in name for part in options.names)]
    if not names:
        parser.error("no mutant has such a name")
    kept = recorded()
    if options.compare_draws:
        names = [name for name in names if " faults=" in kept.get(name, "")]
        return compare_draws(simulator, names, options.first or COMPARE_FIRST, options.compare_draws)

    first = options.first if options.first is not None else random.randrange(1_000_000, 2**32)
    print(f"fresh seeds from {first} on\n")
    print(f"{'mutant':<34} {'recorded':>9} {'seeds':>6} {'seconds':>8}  caught by")
    missed, broken = [], set()
    for name in names:
        began = time.monotonic()
        old = None
        if name in kept:
            old = simulate(simulator, name, f"--seed-file={SEEDS_FILE}")
        limit = options.seeds
        if old is not None and old.caught and options.bounded is not None:
            limit = options.bounded
        settings = settings_of(kept[name]) if old is not None and not old.caught else []
        fresh = catch(simulator, name, first, limit, broken, settings)
        found = fresh or (old if old is not None and old.caught else None)
        if found is None:
            missed.append(name)
        if fresh and (old is None or not old.caught):
            settings = settings or [f"draw={fresh.draw}"]
            kept[name] = " ".join([f"mutant={name}", f"seed={fresh.seed}", *settings, f"commit={fresh.report['commit']}"])
        print(
            f"{name:<34} {'-' if old is None else 'yes' if old.caught else 'no':>9} "
            f"{fresh.seed - first + 1 if fresh else f'>{limit}':>6} "
            f"{time.monotonic() - began:8.1f}  {truncate(found.check, 120) if found else 'NOTHING: ' + texts[name]}",
            flush=True,
        )
    print(f"\n{len(names) - len(missed)} of {len(names)} mutants are caught")
    if options.record:
        SEEDS_FILE.write_text(HEAD + "".join(kept[name] + "\n" for name in texts if name in kept))
    if missed:
        print("not caught: " + ", ".join(missed))
    if broken:
        print("seeds that fail without a mutant, too: " + ", ".join(map(str, sorted(broken))))
    return 1 if missed or broken else 0


if __name__ == "__main__":
    sys.exit(main())
