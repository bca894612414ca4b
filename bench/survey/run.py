"""Times every feature of Coracle through each interface, at up to three sizes, beside the current etcd or a floor.

  ./dev bench survey --runs=3                                all rows, three times, and a summary of their medians
  ./dev bench survey kv data.desc --steps=1,10               one group and a few rows, without the largest size
  ./dev bench survey --summarize a.jsonl b.jsonl             the summary of earlier runs
  ./dev bench survey lock --runs=3 --json=a.jsonl --last=3   repeat one group, and summarize the file with its new results

A ROW is a group, or the beginning of a row's name. A row shows the CPU time that all members and the command need for one unit of
work, and the ratio of the reference to Coracle: above 1, Coracle is faster. See docs/design/performance.md for the goals.
A complete run with the default sizes writes its summary to bench/survey/RESULTS.md.
The exit code is 1 if a row couldn't be measured. A missed goal doesn't count.
"""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from bench.clusters import clean_up_on_sigterm
from bench.kubernetes import build_etcd, go_build
from bench.load import ROOT
from bench.survey import rows
from bench.survey.groups import backups, commands, coordination, data, keys, members, security
from bench.survey.session import Programs, Survey
from bench.survey.summary import summarize

BUILD = Path(ROOT) / "build"
PAGE = Path(ROOT) / "bench/survey/RESULTS.md"
GROUPS = {group.__name__: group for group in (
    keys.kv, keys.txn, coordination.lease, coordination.lock, keys.watch, data.data, data.history, security.auth, security.users,
    security.tls, commands.cli, commands.config, commands.mirror, backups.backup, members.cluster,
)}


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    def steps(text: str) -> list[int]:
        return [int(step) for step in text.split(",")]

    groups = "groups:\n" + "\n".join(f"  {name:8} {group.__doc__}" for name, group in GROUPS.items())
    parser = argparse.ArgumentParser("./dev bench survey", description=__doc__, epilog=groups, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="the rows to measure [all]")
    parser.add_argument("--binary", default=os.environ.get("CORACLE_BINARY"), metavar="FILE", help="the binary to measure [the static one]")
    parser.add_argument("--runs", type=int, default=1, metavar="N", help="measure each row N times, and take the median [1]")
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="chooses the keys and values [1]")
    parser.add_argument("--scale", type=float, default=1, metavar="FACTOR", help="multiplies the sizes [1]")
    parser.add_argument("--steps", type=steps, default="1,10,100", metavar="N,...", help="the sizes of a row, relative to its smallest [1,10,100]")
    parser.add_argument("--prefix-bytes", type=int, default=100, metavar="N", help="the length of the prefix that keys share [100]")
    parser.add_argument("--value-bytes", type=int, default=8000, metavar="N", help="the size of the large values in backups [8000]")
    parser.add_argument("--json", type=Path, metavar="FILE", help="append the rows to FILE, and summarize all of it [a new file in build/survey]")
    parser.add_argument("--summarize", type=Path, nargs="+", metavar="FILE", help="measure nothing, and summarize these files together")
    parser.add_argument("--last", type=int, default=0, metavar="N", help="summarize only the last N results of each row [all]")
    parser.add_argument("--profile", type=Path, metavar="DIRECTORY", help="write perf's profiles of Coracle there; this distorts the rows")
    options = parser.parse_intermixed_args(arguments)
    if not options.summarize and not os.access(options.binary or "", os.X_OK):
        parser.error(f"the binary {options.binary} doesn't exist, or isn't executable")
    if min(options.runs, options.scale, options.value_bytes, *options.steps) <= 0 or min(options.seed, options.prefix_bytes, options.last) < 0:
        parser.error("--runs, --scale, --steps and --value-bytes must be positive, and no number may be negative")
    for row in options.rows:
        if row.partition(".")[0] not in GROUPS:
            parser.error(f"{row} doesn't begin with a group: {', '.join(GROUPS)}")
    return options


def build_programs(coracle: str) -> Programs:
    etcdctl, etcdutl = (go_build(name, f"go.etcd.io/etcd/{name}/v3") for name in ("etcdctl", "etcdutl"))
    return Programs(os.path.abspath(coracle), build_etcd(), etcdctl, etcdutl, go_build("surveybench", "./surveybench"))


def measure(options: argparse.Namespace, programs: Programs, results: Path) -> list[str]:
    """Runs the survey once, and returns the names of the rows that failed."""
    prefix = "/" + ("tenants.example/" * options.prefix_bytes)[:options.prefix_bytes] + "/"
    # On the repository's disk and not on a tmpfs, because fsyncs are part of the measurement.
    with tempfile.TemporaryDirectory(prefix="survey-", dir=BUILD) as directory:
        survey = Survey(programs, Path(directory), results, options.rows, options.seed, options.scale, options.steps, prefix,
                        options.value_bytes, options.profile)
        for name, group in GROUPS.items():
            if survey.wants(f"{name}."):
                print(f"\n# {name}: {group.__doc__}", flush=True)
                began = time.monotonic()
                with survey.attempt(name):
                    group(survey)
                print(f"# {name} took {time.monotonic() - began:.0f} s", flush=True)
    return survey.failures


def is_standard(options: argparse.Namespace) -> bool:
    standard = parse([f"--binary={options.binary}"])
    return all(getattr(options, name) == getattr(standard, name) for name in ("rows", "seed", "scale", "steps", "prefix_bytes", "value_bytes", "profile"))


def write_page(summary: str, programs: Programs) -> None:
    def first_line(*words: str) -> str:
        return subprocess.run(words, check=True, capture_output=True, text=True, cwd=ROOT).stdout.partition("\n")[0]

    processor = next(line.partition(": ")[2] for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith(("model name", "CPU part")))
    PAGE.write_text(
        "# Results of the survey\n\n"
        "`./dev bench survey` writes this file. [Performance](../../docs/design/performance.md#every-feature) explains the rows and their goals.\n\n"
        f"This run is from {time.strftime('%Y-%m-%d')}, at commit {first_line('git', 'rev-parse', '--short=8', 'HEAD')}, "
        f"beside etcd {first_line(programs.etcd, '--version').rpartition(' ')[2]}, on {os.cpu_count()} cores ({processor}).\n\n{summary}\n"
    )


def main() -> int:
    options = parse(sys.argv[1:])
    if options.summarize:
        try:
            print(summarize([row for path in options.summarize for row in rows.read(path)], options.last))
        except (OSError, ValueError, TypeError) as error:
            sys.exit(f"./dev bench survey: can't read the results: {error}")
        return 0

    clean_up_on_sigterm()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    programs = build_programs(options.binary)
    os.environ["TMPDIR"] = str(BUILD)  # the archive's commands stage their files there
    results = options.json or BUILD / time.strftime("survey/%Y%m%d-%H%M%S.jsonl")
    for directory in filter(None, (results.parent, options.profile)):
        directory.mkdir(parents=True, exist_ok=True)
    results.touch()

    failures = [name for _ in range(options.runs) for name in measure(options, programs, results)]
    summary = summarize(rows.read(results), options.last)
    print(f"\n{summary}\n\nThe rows are in {results}.")
    if is_standard(options) and not failures:
        write_page(summary, programs)
    if failures:
        print(f"These failed, so rows are missing: {', '.join(failures)}", file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
