"""./dev test and ./dev fuzz: selects tests, builds what they need, and lets Meson run them.

Meson knows each test's command, timeout, priority and targets, and whether it must run alone (test/meson.build). The test's file names
its suite and its packages (test_headers.py). This script adds what Meson can't do: a test may need several builds, and tests that only
compute run at a lower priority beside those that wait.
"""

import argparse
import collections
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from tools import test_headers, test_report

ROOT = pathlib.Path(__file__).resolve().parents[1]
CORES = len(os.sched_getaffinity(0))

# The tests that never wait for a clock, a disk or a socket.
COMPUTING_TESTS = re.compile(r"(?!unit/(backup|cli|node|os)/)(unit|sim|explore)/")
COMPUTING_NICENESS = 7
FUZZ_SECONDS = 3  # for each target, after its saved inputs
# Finds reads of uninitialized memory, which the sanitizers don't. ASan already finds the leaks.
VALGRIND = ("valgrind", "--quiet", "--error-exitcode=1", "--leak-check=no", "--fair-sched=yes")
# Valgrind only emulates the resource limits that growth_limit and net_connect test. It is too slow for the others.
NOT_UNDER_VALGRIND = re.compile(r"unit/(os/(growth_limit|net|net_connect|net_random|tls)|(explore|sim)/.*)")
# The directories in build/ that a test can depend on, but that aren't Meson's.
PACKAGING_COMMANDS = {"dist": ["./dev", "release", "--keep"], "package": ["./dev", "package"]}

# Fills Go's cache with etcd. Tests that run at the same time would each compile the same packages.
# With its default GOGC, the compiler spends much of its time on collecting garbage.
COMPILE_GO_PEERS = "GOGC=400 go -C test/compat/etcd build go.etcd.io/etcd/{server,etcdctl,etcdutl}/v3 ./..."
# Vet would analyze all of etcd from its sources, and no test needs DWARF. Without that and inlining, compiling takes a third less time.
GO_FLAGS = "-vet=off -ldflags=-w '-gcflags=all=-l -dwarf=false'"


# ---- What Meson knows ----


def introspect(build_dir, what):
    return json.loads(pathlib.Path(build_dir, "meson-info", f"intro-{what}.json").read_text())


def names_in(build_dir):
    names = [test["name"] for test in introspect(build_dir, "tests")]
    if build_dir.endswith("tsan"):  # TSan finds nothing in single-threaded programs
        names = [name for name in names if name.startswith(("unit/", "e2e/", "compat/clients/"))]
    if build_dir.endswith("valgrind"):  # real processes would miss their deadlines
        names = [name for name in names if name.startswith(("unit/", "fuzz/")) and not NOT_UNDER_VALGRIND.fullmatch(name)]
    if build_dir.endswith(("tsan", "coverage", "valgrind")):  # the layering checks inspect object files, and run none of their code
        names = [name for name in names if not name.startswith("unit/layers/")]
    return names


def has_words(name, part):
    """`e2e/rest` is in e2e/rest and e2e/rest_locks, but not in e2e/restore."""
    return re.search(r"(?<![a-z0-9])" * part[:1].isalnum() + re.escape(part) + r"(?![a-z0-9])" * part[-1:].isalnum(), name)


def select(build_dir, parts, suites):
    """Returns the tests of the suites, and those whose names contain one of the parts."""
    names = names_in(build_dir)
    for part in parts:
        if not any(has_words(name, part) for name in names):
            similar = [name for name in names if part in name][:5]
            sys.exit(f"dev: no test has the words {part} in its name" + f"; try {', '.join(similar)}" * bool(similar))
    return [name for name in names if test_headers.of(name).suite in suites or any(has_words(name, part) for part in parts)]


def packages_of(names):
    lines = [" ".join(test_headers.of(name).needs) for name in names]
    if os.environ.get("CORACLE_TEST_BROWSER") == "firefox":
        return [line.replace("chromium chromium-driver", "firefox-esr geckodriver") for line in lines]
    return lines


def targets_of(build_dir, names):
    """Returns the targets that the tests depend on, by build. `checked` is build_dir itself; test/meson.build explains the others."""
    files = {target["id"]: target["filename"][0] for target in introspect(build_dir, "targets")}
    targets = {}
    for test in introspect(build_dir, "tests"):
        if test["name"] in names:
            own = [f"checked:{pathlib.Path(files[target]).resolve().relative_to(pathlib.Path(build_dir).resolve())}" for target in test["depends"]]
            declared = test["env"].get("CORACLE_TEST_DEPENDS", "").split()
            if "binary:coracle" in declared:  # plain Meson runs the binary of its own build instead
                own = [entry for entry in own if entry != "checked:coracle"]
            for entry in own + declared:
                build, target = entry.split(":")
                targets.setdefault(build, set()).add(target)
    return {build: sorted(found) for build, found in targets.items()}


# ---- Phases: child processes whose times are reported ----


def idle_s():
    """Returns for how long the machine's cores have been idle."""
    fields = pathlib.Path("/proc/stat").read_text().split()
    return (int(fields[4]) + int(fields[5])) / os.sysconf("SC_CLK_TCK")


def with_niceness(niceness):
    """Returns the words to put before a command that has a session of its own."""
    python = shutil.which("python3", path=f"/usr/bin:{os.environ['PATH']}")  # not a version manager's slow shim
    return [python, "-IS", str(ROOT / "tools/run_test.py"), str(niceness)]


class Phases:
    def __init__(self):
        self.running = {}  # by process ID: the process, its phase, and the clocks at its start
        self.times = collections.defaultdict(lambda: (0, 0, 0))  # by phase: wall time, CPU time, and idle time

    def start(self, name, command, **options):
        sys.stdout.flush()
        process = subprocess.Popen(command, **options)
        self.running[process.pid] = process, name, time.monotonic(), idle_s()
        return process

    def start_in_idle_time(self, name, command, output=subprocess.DEVNULL):
        """Without `output`, the phase is silent. If it fails, the step that needs its results repeats it, and shows why."""
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        return self.start(name, [*with_niceness(19), *command], start_new_session=True, **streams)

    def wait(self, *processes):
        """Returns true if all succeeded."""
        while any(process.returncode is None for process in processes):
            pid, status, usage = os.wait4(-1, 0)
            if pid not in self.running:
                continue
            process, name, began, idle = self.running.pop(pid)
            process.returncode = os.waitstatus_to_exitcode(status)
            spent = time.monotonic() - began, usage.ru_utime + usage.ru_stime, idle_s() - idle
            self.times[name] = tuple(map(sum, zip(self.times[name], spent, strict=True)))
        return all(process.returncode == 0 for process in processes)

    def require(self, name, command):
        """Exits if the command fails. It has said why."""
        if not self.wait(self.start(name, command)):
            sys.exit(1)

    def stop(self):
        for process, *_ in self.running.values():
            with contextlib.suppress(ProcessLookupError):
                (os.killpg if os.getpgid(process.pid) == process.pid else os.kill)(process.pid, signal.SIGTERM)
        self.wait(*(process for process, *_ in self.running.values()))

    def show(self):
        print("Wall time, CPU time, and idle time of the machine's cores, by phase. Some phases overlap.")
        for name, (wall, cpu, idle) in self.times.items():
            print(f"{wall:6.0f} s {cpu:6.0f} s {idle:6.0f} s  {name}")


# ---- Building ----


def shell(script, testing=True):
    """Returns a command that runs the script with the functions of build.sh and setup.sh."""
    return ["bash", "-euo", "pipefail", "-c", f"source tools/build.sh; testing={str(testing).lower()}; {script}"]


def need(phases, words):
    """Installs packages, and adopts the variables that lead to them."""
    with tempfile.NamedTemporaryFile("r") as file:
        phases.require("set-up", shell(f'need {words}; printf "%s\\n" "$PATH" "${{GOTOOLCHAIN:-}}" >{shlex.quote(file.name)}'))
        os.environ["PATH"], toolchain = file.read().splitlines()
    if toolchain:
        os.environ["GOTOOLCHAIN"] = toolchain


def meson_test(build_dir, niceness, *arguments):
    """Meson appends "-python3", the wrapper's name, to the names of its logs."""
    wrapper = shlex.join([*with_niceness(niceness), *(VALGRIND if build_dir.endswith("valgrind") else ())])
    return ["meson", "test", "-C", build_dir, "--no-rebuild", "--print-errorlogs", f"--wrapper={wrapper}", *arguments]


def log_of(build_dir, base="testlog"):
    return f"{build_dir}/meson-logs/{base}-python3.json"


# ---- ./dev fuzz ----


def build_fuzzers(phases, parts):
    """Returns the names of their tests."""
    phases.require("build/fuzz", shell("need_llhttp; build fuzz build.ninja", testing=False))
    names = [name for name in names_in("build/fuzz") if any(part in name for part in parts or [""])]
    if not names:
        sys.exit(f"dev: no fuzz target has {' '.join(parts)} in its name; they are in test/fuzz/")
    phases.require("build/fuzz", shell(shlex.join(["build", "fuzz", *targets_of("build/fuzz", names)["checked"]]), testing=False))
    return names


def call_fuzzer(phases, name, *arguments, **options):
    """Runs a fuzzer with the flags and the environment of its test, but on other inputs. Returns true if it succeeded."""
    (test,) = (test for test in introspect("build/fuzz", "tests") if test["name"] == name)
    flags = [word for word in test["cmd"] if word.startswith("-")]
    return phases.wait(phases.start("fuzzing", [test["cmd"][0], *flags, *arguments], env=os.environ | test["env"], **options))


def merge_inputs(phases, name, merged, *arguments):
    """Fills the new directory `merged` with the inputs that add coverage. Returns true if that succeeded."""
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        if call_fuzzer(phases, name, merged, *arguments, stdout=log, stderr=log):
            return True
        log.seek(0)
        print(f"{log.read()}dev: could not minimize the corpus of {name}")
    return False


def minimize_corpus(phases, name):
    """Keeps only the inputs that add coverage. Returns false, and keeps all, if that fails."""
    corpus = pathlib.Path("build/fuzz/corpus", name.removeprefix("libfuzzer/"))
    with tempfile.TemporaryDirectory(dir="build/fuzz") as scratch:
        merged = pathlib.Path(scratch, "merged")
        if not merge_inputs(phases, name, merged, "-merge=1", corpus):
            return False

        print(f"{corpus}: kept {len(os.listdir(merged))} of {len(os.listdir(corpus))} inputs")
        corpus.rename(pathlib.Path(scratch, "old"))
        merged.rename(corpus)
    return True


def keep_corpus(phases, name):
    """Archives few inputs that together reach all branches that were ever reached. Each test run replays them."""
    target = name.removeprefix("libfuzzer/")
    sources = filter(os.path.isdir, [f"build/fuzz/corpus/{target}", f"build/fuzz/test/fuzz/{target}.kept"])
    archive = f"test/fuzz/corpus/{target}.tar.xz"
    with tempfile.TemporaryDirectory(dir="build/fuzz") as merged:
        if not merge_inputs(phases, name, merged, "-set_cover_merge=1", "-use_counters=0", *sources):
            return False

        inputs = sorted(os.listdir(merged))
        phases.require("fuzzing", ["tar", "-cJf", archive, "-C", merged, "--mtime=@0", "--owner=0", "--group=0", *inputs])
    pathlib.Path("test/fuzz/meson.build").touch()  # so that Meson notices a new archive
    print(f"{archive}: {len(inputs)} inputs")
    return True


def replay_input(phases, path):
    name = f"libfuzzer/{path.name.partition('-')[0]}"
    if not path.is_file() or name not in build_fuzzers(phases, [name]):
        sys.exit("dev: --replay takes a file that a fuzzer wrote, such as build/fuzz/test/fuzz/http1-crash-HASH")
    return call_fuzzer(phases, name, path)


def fuzz(phases, options):
    if options.replay:
        return replay_input(phases, options.replay)

    names = build_fuzzers(phases, options.parts)
    command = meson_test("build/fuzz", 0, "--timeout-multiplier=0", f"--test-args=-max_total_time={options.seconds}", *names)
    passed = phases.wait(phases.start("fuzzing", command))
    replays = []
    for name, result in test_report.results([log_of("build/fuzz")]):
        if result["result"] != "OK":
            written = re.search(r"Test unit written to (.*)", result.get("stderr", ""))
            replays.append(f"--replay={os.path.relpath(written[1])}" if written else f"--seconds={options.seconds} {name}")
            continue  # merging would drop the inputs that crash
        if options.minimize:
            passed &= minimize_corpus(phases, name)
        if options.keep:
            passed &= keep_corpus(phases, name)

    for replay in replays:
        print(f"replay: ./dev fuzz {replay}")
    return passed


# ---- ./dev test ----


def choose_builds(options, names):
    """Returns the builds behind the names in test/meson.build."""
    is_optimized = options.all or options.nightly or options.long or options.release or any(test_headers.of(name).is_optimized for name in names)
    binary = options.checked or ("release" if is_optimized else "edit")
    simulator = "sim" if options.parts or options.nightly else "release"  # CI's tests need neither probes nor planted bugs, which saves a build
    return {"checked": options.checked or "debug", "binary": binary, "simulator": simulator}


def build_targets(phases, builds, names):
    for name, targets in targets_of(f"build/{builds['checked']}", names).items():
        build = builds.get(name, name)
        phases.require(f"build/{build}", PACKAGING_COMMANDS.get(name) or shell(shlex.join(["build", build, *targets])))


def run_tests(phases, options, builds, names):
    """Returns whether all passed, and Meson's logs."""
    build_dir, here = f"build/{builds['checked']}", os.environ.get("PWD", os.getcwd())
    environment = os.environ | {
        "CORACLE_BINARY": f"{here}/build/{builds['binary']}/coracle",
        "CORACLE_BINARY_CHECKED": f"{here}/{build_dir}/coracle",
        "CORACLE_SIMULATOR": f"{here}/build/{builds['simulator']}/coracle-sim",
    }
    is_slow = options.long or options.checked == "valgrind"
    common = [f"--timeout-multiplier={10 if is_slow else 1}"]  # the timeouts are meant for samples, at full speed
    common += [f"--test-args=-k {options.only}"] if options.only else []

    def start(phase, log, jobs, niceness, group, **more):
        command = meson_test(build_dir, niceness, f"--logbase={log}", f"--num-processes={jobs}", *common, *group)
        return phases.start(phase, command, env=environment, **more)

    jobs = options.jobs or 2 * CORES + 1  # real processes mostly wait
    computing = [name for name in names if COMPUTING_TESTS.match(name)]
    waiting = [name for name in names if name not in computing]
    if options.jobs or not computing or not waiting:
        return phases.wait(start("tests", "testlog", jobs, 0, names)), [log_of(build_dir)]

    # So no core idles while real processes wait. Behind a pipe, the two don't draw progress bars over each other.
    output = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
    with output.stdin:
        first = start("computing-tests", "computing", CORES, COMPUTING_NICENESS, computing, stdout=output.stdin)
        second = start("other-tests", "testlog", jobs, 0, waiting, stdout=output.stdin)
    passed = phases.wait(first, second)
    output.wait()
    return passed, [log_of(build_dir, "computing"), log_of(build_dir)]


def test(phases, options):
    began = time.monotonic()
    options.long |= options.etcd
    options.parts += ["etcd/suite", "etcd/robustness"] * options.etcd
    suites = test_headers.IN_CI if options.all else ["nightly"] if options.nightly else [] if options.parts else ["quick"]
    checked = options.checked or "debug"

    # All tests read this variable to decide how much to do.
    os.environ.pop("CORACLE_TEST_QUICK", None)
    if not options.long:
        os.environ["CORACLE_TEST_QUICK"] = "1"
    os.environ["CORACLE_FUZZ_SECONDS"] = str(FUZZ_SECONDS if options.all or options.long else 0)
    if options.checked == "coverage":  # a process of another user can't write its counters
        os.environ |= {"CORACLE_TEST_COVERAGE": "1", "GCOV_ERROR_FILE": "/dev/null"}

    if options.all or options.nightly:
        need(phases, "go")
        os.environ["GOFLAGS"] = f"{GO_FLAGS} {subprocess.check_output(['go', 'env', 'GOFLAGS'], text=True).strip()}"
        need(phases, '"${CHAOS_PACKAGES[@]}"')
    go_peers = [phases.start_in_idle_time("go-peers", shell(COMPILE_GO_PEERS))] if options.all or options.nightly else []
    phases.require("set-up", shell(f"need_llhttp; build {checked} build.ninja"))  # after this, Meson knows the tests
    names = select(f"build/{checked}", options.parts, suites)
    builds = choose_builds(options, names)
    need(phases, " ".join(packages_of(names)))

    if options.all:
        linters = phases.start("set-up", shell("source tools/lint.sh; need_linters", testing=False))
        phases.require(f"build/{checked}", shell(f"build {checked}"))  # also the targets that no test runs, so that they keep compiling
        if not phases.wait(linters):
            return False

    with open("build/lint.log" if options.all else os.devnull, "w+") as lint_log:
        lint = [phases.start_in_idle_time("lint", ["./dev", "lint"], lint_log)] if options.all else []
        build_targets(phases, builds, names)
        phases.wait(*go_peers)
        passed, logs = run_tests(phases, options, builds, names) if names else (True, [])
        passed &= phases.wait(*lint)
        phases.show()
        test_report.slowest(*logs)
        test_report.failures(*logs)
        lint_log.seek(0)
        print(lint_log.read(), end="")
    print("In all: {} min {} s".format(*divmod(int(time.monotonic() - began), 60)))
    return test_report.count(*logs) and passed


def parse_arguments():
    of_test = argparse.ArgumentParser(prog="./dev test", allow_abbrev=False, epilog="./dev help explains these.")
    of_test.set_defaults(run=test)
    of_test.add_argument("parts", nargs="*", metavar="NAME")
    groups = of_test.add_mutually_exclusive_group()
    for flag in "--all", "--nightly":
        groups.add_argument(flag, action="store_true")
    for flag in "--long", "--etcd", "--release":
        of_test.add_argument(flag, action="store_true")
    of_test.add_argument("--only", metavar="CASE")
    of_test.add_argument("--jobs", type=int, metavar="N")
    for flag, build in ("--asan", "debug"), ("--tsan", "tsan"), ("--valgrind", "valgrind"), ("--coverage", "coverage"):
        of_test.add_argument(flag, dest="checked", action="store_const", const=build)

    of_fuzz = argparse.ArgumentParser(prog="./dev fuzz", allow_abbrev=False)
    of_fuzz.set_defaults(run=fuzz)
    of_fuzz.add_argument("parts", nargs="*", metavar="NAME")
    of_fuzz.add_argument("--seconds", type=int, default=60, metavar="N")
    of_fuzz.add_argument("--minimize", action="store_true")
    of_fuzz.add_argument("--keep", action="store_true")
    of_fuzz.add_argument("--replay", type=pathlib.Path, metavar="FILE")

    return {"test": of_test, "fuzz": of_fuzz}[sys.argv[1]].parse_intermixed_args(sys.argv[2:])


def main():
    options, phases = parse_arguments(), Phases()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        return 0 if options.run(phases, options) else 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    finally:
        phases.stop()


if __name__ == "__main__":
    sys.exit(main())
