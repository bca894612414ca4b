#!/usr/bin/env python3
"""Runs the commands of test/RUNS.md, and writes their results into that page, with date and commit.

Name the rows to run. Some need root, and measurements need an otherwise idle machine. Each row's full output is kept in build/evidence/NAME.log.

With --all, runs the rows that a release needs, unless they have passed with the current code and command. That takes many hours, and leaves out the
page's occasional runs. Other changes of the docs don't count as changes of the code. After any interruption, the same command continues with the
row that was running, and the long simulations repeat at most 500 seeds. No other row takes more than 100 minutes on two cores. After a small change,
name the rows that it can affect: each row has its own commit.

A command that fails is written as a failure. If the code has changes that aren't committed, the commit is marked as dirty.
After Ctrl-C, the page has the results of the rows that were finished. After a crash, the next run writes them. Commit the page
before you continue, since a release is only built from a clean tree.

A clone can run one row at a time. To run two at once, or to keep the tree clean, collect the results outside of it:
  one/dev evidence --results=/var/tmp/evidence chaos-long &
  two/dev evidence --results=/var/tmp/evidence sweeps-odd
  one/dev evidence --results=/var/tmp/evidence --write

$FIRST_SEED in a command is a number that follows from the sources of the simulator and the product. So changed code gets fresh seeds.
$STATE is a file for the progress of this row with this seed.

Exit codes: 0 all passed; 1 a row failed; 2 wrong arguments; 130 interrupted.
"""

import argparse
import collections
import fcntl
import hashlib
import json
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[1]
PAGE = "test/RUNS.md"
OCCASIONAL_HEADING = "\n## Occasional runs\n"  # --all runs only the rows above it
OWN_DIRECTORY = ROOT / "build/evidence"  # its NAME.json files are the results that aren't in the page yet
CODE = [":!*.md", ":!docs/images", ":!mkdocs.yml"]  # pathspecs
SIMULATED = ["meson.build", "include", "proto", "src", "test/sim"]
PROGRESS_EVERY_S = 20
RESULT_CHARACTERS_MAX = 400

Row = collections.namedtuple("Row", "name command result when")
ROW = re.compile(r"^\| ([a-z0-9-]+) \| `([^`]+)` \| (.*?) \| (.*?) ?\|$", re.MULTILINE)

# For each command of ./dev, or section of the benchmarks: patterns of the lines that are its result, and how to write each line.
# All patterns must be found, except those in OPTIONAL.
LEFT_OUT = (r"^\S+ left out \d+$", r"\g<0>")
OPTIONAL = [LEFT_OUT]
ETCD = (r"^etcd Version: (\S+)", r"with etcd \1")
MEASURED = "measured"  # the figures belong on docs/design/performance.md
RESULTS = {
    "test": [(r"^\d+ passed, \d+ failed$(?![\s\S]*^\d+ passed, )", r"\g<0>"), LEFT_OUT],
    "sim": [(r"^(\d+ seeds?, \d+ simulated s) in \S+ s \((\d+) times as fast", r"clean: \1, \2 times as fast as real time")],
    "explore": [(r"^# (No rule is broken in any of \d+ states)", r"\1")],
    "sweeps": [(r"^(\d+) passed, (\d+) failed$", r"\1 sweeps passed, \2 failed")],
    "fuzz": [(r"^Ok: +(\d+)", r"nothing found in \1 targets")],
    "mutants": [(r"^\d+ of \d+ mutants are caught$", r"\g<0>")],
    "chaos": [(r"^clean: .*", r"\g<0>"), (r"^\d+ operations", r"\g<0>")],
    "grpc": [(r"^\| (put|linearizable range), (1|64|1,000) \| \S+ × \| \S+ \| (1/\S+) \|$", MEASURED), ETCD],
    "charts": [(r"^drew \d+ charts.*", r"\g<0>"), ETCD],
    "faults": [(r"^coracle .* reaches (\d+ of \d+) goals", r"\1 goals are reached")],
    "fleet": [(r"^([\w-]+): [\d,]+ ", r"\1: no goal missed")],
    "instructions": [(r"^current: +(.*)", MEASURED)],
    "resident": [(r"^resident with \S+ keys: (.*etcd.*)", MEASURED), ETCD],
    "restart": [(r"^\| (all members|one follower) \| ([^|]+) \|", MEASURED)],
    "failover": [(r"^(SIG\w+) of the leader, (\d+ times).*(median \d+ ms).*(worst \d+ ms)", MEASURED)],
    "kubernetes": [(r"^\| ((?:peak resident memory of|written|CPU|restart)[^|]*) \| (\S+) \| (\S+) \| \S+ \|$", MEASURED), ETCD],
    "kubernetes-reads": [(r"^\| (list|get) \| 3 \| (\w+) \| (\S+) \|", MEASURED), ETCD],
    "kubernetes-30g": [(r"^\| (\w+)[^|]* \| ([\d.]+) \| [\d.]+ \| ([\d,]+) \|", MEASURED)],
    "witness": [(r"^the witness of \S+ keys, (.*): resident at most (\S+ MB)", MEASURED)],
}
FAILURE = (
    r"^(?:seed \d+ (?:violated|stuck|crashed)|FAILED \(\w+\) in round|# A rule is broken|# Given up|not caught: |chaos can't run"
    r"|.*no seed reached |FAIL [a-z-]+: |dev: |bench/run.py: ).*"
)
FAILED_TEST = r"^ *\d+/\d+ (?:.* )?(\S+/\S+) +(?:FAIL|TIMEOUT|ERROR) "


def rows_of(page):
    return [Row(*cells) for cells in ROW.findall(page)]


def words_of(command):
    """Returns the words after ./dev."""
    return command.partition("./dev ")[2].split()


def patterns_of(command):
    words = [word for word in words_of(command) if not word.startswith("--")]
    return RESULTS[words[1] if words[0] == "bench" else words[0]]


def result_of(command, code, output):
    """Returns whether the command has passed, and the text for the page."""
    found = {
        (pattern, form): [line.expand(form) for line in re.finditer(pattern, output, re.MULTILINE)]
        for pattern, form in patterns_of(command)
    }
    parts = list(dict.fromkeys(part for lines in found.values() for part in lines))
    passed = code == 0 and all(lines or pattern in OPTIONAL for pattern, lines in found.items())
    if not passed:
        reasons = re.findall(FAILURE, output, re.MULTILINE) + re.findall(FAILED_TEST, output, re.MULTILINE)
        counts = parts if words_of(command)[0] in ("test", "sweeps") else []  # other lines may report a success
        parts = [f"**FAILED**, exit code {code}" if code else "**FAILED**, the output has no result", *counts, *dict.fromkeys(reasons)]
    return passed, "; ".join(parts).replace("|", "/").replace(f"{ROOT}/", "")[:RESULT_CHARACTERS_MAX]


def git(*arguments):
    return subprocess.run(["git", *arguments], cwd=ROOT, check=True, capture_output=True, text=True).stdout.strip()


def commit():
    return git("rev-parse", "--short=8", "HEAD") + ("-dirty" if git("status", "--porcelain", "--", *CODE) else "")


def has_code_of(revision):
    """Returns whether the working tree has the code of this commit, which may be unknown."""
    differs = subprocess.run(["git", "diff", "--quiet", revision, "HEAD", "--", *CODE], cwd=ROOT, capture_output=True).returncode
    return not differs and not commit().endswith("-dirty")


def is_current(row, saved):
    """Returns whether the row has passed with the current code and command. `saved` is its result outside the page, or None."""
    last = saved or row
    recorded = re.fullmatch(r"\S+ ([0-9a-f]+)", last.when)
    if not recorded or last.result.startswith("**") or not has_code_of(recorded[1]):
        return False
    candidates = [saved] if saved else rows_of(git("show", f"{recorded[1]}:{PAGE}"))
    return any((one.name, one.command) == (row.name, row.command) for one in candidates)


def first_seed():
    """Returns a seed far above those that tests and people choose."""
    sources = git("ls-tree", "HEAD", "--", *SIMULATED) + git("diff", "HEAD", "--", *SIMULATED)
    return 2**32 + int(hashlib.sha256(sources.encode()).hexdigest()[:10], 16)


def minutes_since(began):
    return "%d:%02d" % divmod(time.monotonic() - began, 60)


def run(row, directory):
    """Returns whether the row has passed, and the row with its new result."""
    log, began, before = directory / f"{row.name}.log", time.monotonic(), commit()
    seed = str(first_seed())
    state = shlex.quote(str(directory / f"{row.name}-{seed}.state"))
    with open(log, "w") as out:
        command = ["bash", "-c", row.command.replace("$FIRST_SEED", seed).replace("$STATE", state)]
        process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=out, stderr=out, start_new_session=True)
    try:
        while process.poll() is None:
            try:
                process.wait(PROGRESS_EVERY_S)
            except subprocess.TimeoutExpired:
                last_line = log.read_text(errors="replace").strip().rpartition("\n")[2]
                print(f"    {minutes_since(began)} {' '.join(last_line.split())[:110]}", flush=True)
    except KeyboardInterrupt:
        os.killpg(process.pid, signal.SIGINT)
        process.wait()
        raise
    passed, result = result_of(row.command, process.returncode, log.read_text(errors="replace"))
    if "--first=$FIRST_SEED" in row.command:
        result += f"; from seed {seed}"
    row = row._replace(result=result, when=f"{time.strftime('%Y-%m-%d', time.gmtime())} {before}")
    if not before.endswith("-dirty") and not has_code_of(before):
        row = row._replace(when=f"{row.when}-dirty")
    print(f"    {minutes_since(began)} {result}" + ("" if passed else f"\n    see {log}"), flush=True)
    return passed, row


def save(row, directory):
    new = directory / f"{row.name}.new"
    new.write_text(json.dumps(row))
    new.replace(new.with_suffix(".json"))


def load(directory):
    return {path.stem: Row(*json.loads(path.read_text())) for path in directory.glob("*.json")}


def write(directory):
    """Writes the saved results into the page. Only the clone's own directory forgets them then: others may be in use elsewhere."""
    results = load(directory)

    def renew(line):
        row = results.get(line[1])
        return line[0] if row is None or row.command != line[2] else f"{line.string[line.start() : line.start(3)]}{row.result} | {row.when} |"

    (ROOT / PAGE).write_text(ROW.sub(renew, (ROOT / PAGE).read_text()))
    if directory == OWN_DIRECTORY:
        for name in results:
            (directory / f"{name}.json").unlink()
    print(f"wrote {len(results)} results into {PAGE}")


def lock_clone():
    """Returns whether this is the only run in this clone. Two would share their builds and the logs of their tests."""
    OWN_DIRECTORY.mkdir(parents=True, exist_ok=True)
    try:
        fcntl.flock(os.open(OWN_DIRECTORY / "lock", os.O_CREAT | os.O_WRONLY, 0o666), fcntl.LOCK_EX | fcntl.LOCK_NB)  # until the process exits
    except BlockingIOError:
        return False
    return True


def main():
    page = (ROOT / PAGE).read_text()
    rows = {row.name: row for row in rows_of(page)}
    listing = "rows:\n" + "\n".join(f"  {row.name:<24} {row.command}" for row in rows.values())
    parser = argparse.ArgumentParser("./dev evidence", description=__doc__, epilog=listing, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="run these rows")
    parser.add_argument("--all", action="store_true", help="run the rows of a release, or the named ones, unless they have passed with the current code")
    parser.add_argument("--dry-run", action="store_true", help="only list the rows that would run")
    parser.add_argument("--results", metavar="DIR", type=pathlib.Path, help="keep results, logs and progress in DIR, and don't change the page")
    parser.add_argument("--write", action="store_true", help="run nothing, and write the results that are kept into the page")
    options = parser.parse_args()
    directory = options.results.resolve() if options.results else OWN_DIRECTORY
    if options.write:
        if options.names or options.all or options.dry_run:
            parser.error("--write only goes with --results")
        write(directory)
        return 0
    if not options.names and not options.all:
        parser.error("name some rows, or pass --all for those of a release; --help lists them")
    names = options.names or [row.name for row in rows_of(page.partition(OCCASIONAL_HEADING)[0])]
    for name in names:
        if name not in rows:
            parser.error(f"there is no row {name}; --help lists them")
    if options.all:
        results = load(directory)
        names = [name for name in names if not is_current(rows[name], results.get(name))]
    names.sort(key=lambda name: name == "charts")  # last, since it changes docs/images, and other rows need a clean tree
    if options.dry_run:
        print("".join(f"{name}\n" for name in names), end="")
        return 0
    if not lock_clone():
        parser.error("another run is using this clone; use a second clone, and give both runs the same --results")
    if commit().endswith("-dirty"):
        print("There are changes that aren't committed, so the results will be marked as dirty.")
    directory.mkdir(parents=True, exist_ok=True)
    for ending in (signal.SIGINT, signal.SIGTERM):  # a shell's background job would ignore SIGINT, and so would the rows
        signal.signal(ending, signal.default_int_handler)
    failed, began = [], time.monotonic()
    try:
        for number, name in enumerate(names, 1):
            print(f"[{number}/{len(names)}, after {minutes_since(began)}] {name}: {rows[name].command}", flush=True)
            passed, row = run(rows[name], directory)
            save(row, directory)
            failed += [] if passed else [name]
    except KeyboardInterrupt:
        return 130
    finally:
        if not options.results:
            write(directory)  # not earlier: the simulator embeds its commit, and would be rebuilt as dirty
        if failed:
            print("failed:", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
