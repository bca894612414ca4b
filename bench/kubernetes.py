"""The sections with Kubernetes' load. test/compat/etcd/kubebench generates it, and verifies everything that it reads."""

import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import time

from bench.clusters import Coracle, Etcd, cpu_seconds, quietly, wait_for, wait_until_idle
from bench.load import ROOT

LARGE_LIVE_BYTES = 15e9
LARGE_MEMORY_BYTES = 8e9
LARGE_MEMORY_BYTES_MIN = 256 << 20  # what a member needs besides its data doesn't shrink with --scale
PODS_PER_NODE = 30
STEP_TIMEOUT_S = 3600


class LoadFailed(SystemExit):
    """The store rejected a request, or returned wrong data."""


def go_build(name, package):
    path = os.path.join(ROOT, "build/etcd-programs", name)
    subprocess.run(["go", "build", "-o", path, package], cwd=os.path.join(ROOT, "test/compat/etcd"), check=True)
    return path


def build_etcd():
    return go_build("etcd", "go.etcd.io/etcd/server/v3")


def process_stat(pid, file, name):
    lines = pathlib.Path(f"/proc/{pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


def peak_mb(pid):
    return process_stat(pid, "status", "VmHWM") * 1024 / 1e6


def written_mb(pid):
    return process_stat(pid, "io", "write_bytes") / 1e6


def stored_mb(path):
    # du complains about files that the member removes meanwhile, but still prints the sum.
    return int(subprocess.run(["du", "-sk", path], capture_output=True).stdout.split()[0]) * 1024 / 1e6


@contextlib.contextmanager
def memory_cgroup(name, limit_bytes):
    """Yields the prefix of a command that runs with this memory limit, and without swap."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        parent, limit, swap = f"/sys/fs/cgroup/memory{own['memory']}", "memory.limit_in_bytes", "memory.swappiness"
    else:  # In cgroup v2, the children of a cgroup with processes have no controllers.
        parent, limit, swap = f"/sys/fs/cgroup{os.path.dirname(own[''])}", "memory.max", "memory.swap.max"
    group = pathlib.Path(parent, f"coracle-bench-{os.getpid()}-{name}")
    with contextlib.ExitStack() as stack:
        try:
            group.mkdir()
            stack.callback(group.rmdir)
            (group / limit).write_text(str(int(limit_bytes)))
            if (group / swap).exists():
                (group / swap).write_text("0")
        except OSError as error:
            raise SystemExit(f"bench/run.py: can't create a memory cgroup: {error}. Run as root, or use --memory-limit=0") from error
        yield ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)]


class Run:
    """A cluster and its load. Each member has its own cgroup, unless the limit is 0. On exit, the members and their data are removed."""

    def __init__(self, bench, kind, size, limit_bytes, flags=()):
        self.bench, self.limit_bytes = bench, limit_bytes
        self.generator = go_build("kubebench", "./kubebench")
        self.cluster = bench.cluster(kind, size, f"kubernetes-{kind.name}-{size}")
        self.cluster.flags = [*flags, *bench.options.coracle_flag] if kind is Coracle else []
        self.stack = contextlib.ExitStack()
        self.steps = {}

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            if self.limit_bytes:
                self.cluster.prefixes = [stack.enter_context(memory_cgroup(i, self.limit_bytes)) for i in range(self.cluster.size)]
            self.stack = stack.pop_all()
        return self

    def __exit__(self, failure, *_):
        with self.stack:
            for i, process in enumerate(self.cluster.processes):
                if failure and process:
                    state = "is running" if process.poll() is None else f"has exited with code {process.returncode}"
                    log = pathlib.Path(f"{self.cluster.directory}/n{i}.log").read_text(errors="replace").splitlines()
                    self.bench.say("\n".join([f"n{i} {state}; the end of its log:", *log[-10:]]))
            self.cluster.remove()

    def command(self, member, name, *flags):
        options = self.bench.options
        values = [f"-replicas={options.replicas}", f"-compressed={options.compressed}", f"-opaque={options.opaque}"]
        return [self.generator, f"-endpoint=127.0.0.1:{self.cluster.api[member]}", *values, *flags, name]

    def result(self, process):
        output = process.communicate()[0]
        if process.returncode != 0:
            raise LoadFailed(f"bench/run.py: the load failed on {self.cluster.name}")
        return json.loads(output)

    def load(self, member, name, *flags):
        return self.result(subprocess.Popen(self.command(member, name, *flags), stdout=subprocess.PIPE))

    def list(self, member, state, *flags):
        return self.load(member, "list", f"-state={json.dumps(state)}", *flags)

    def wait_for_read(self, members):
        """Waits until one of these members serves a linearizable read."""
        def serves():
            if any(process and process.poll() is not None for process in self.cluster.processes):
                raise LoadFailed(f"bench/run.py: a member of {self.cluster.name} has exited")
            responses = (quietly(self.cluster.request, i, "POST", "/v3/kv/range", '{"key":"eA=="}', 2) for i in members)
            return any(response and response[0] == 200 for response in responses)
        wait_for(serves, STEP_TIMEOUT_S, "a read")

    def start_all(self):
        """Returns the seconds until the first linearizable read."""
        began = time.monotonic()
        for i in range(self.cluster.size):
            self.cluster.start(i)
        self.wait_for_read(range(self.cluster.size))
        return time.monotonic() - began

    @contextlib.contextmanager
    def step(self, name, member=0):
        """Measures a member during one step, and prints a row. The step may override results in the dictionary that it gets."""
        before, written_before, cpu_before = self.cluster.processes[member], 0, 0
        if before:
            pathlib.Path(f"/proc/{before.pid}/clear_refs").write_text("5")  # resets the peak; see proc(5)
            written_before, cpu_before = written_mb(before.pid), cpu_seconds(before.pid)
        result, began = {}, time.monotonic()
        yield result
        result["seconds"] = time.monotonic() - began
        if process := self.cluster.processes[member]:
            result.update(cpu_s=cpu_seconds(process.pid) - cpu_before, peak_mb=peak_mb(process.pid), written_mb=written_mb(process.pid) - written_before)
        result["stored_mb"] = stored_mb(f"{self.cluster.directory}/n{member}")
        self.steps[name] = result
        self.bench.say(f"| {name} | {result['seconds']:.1f} | {result['cpu_s']:.1f} | {result['peak_mb']:,.0f} | {result['written_mb']:,.0f} | "
                       f"{result['stored_mb']:,.0f} | {result.get('note', '')} |")


# ---- the mix, beside etcd ----

STEADY_RATE = 500  # writes of pods a second, which both stores can take

MIX_ROWS = {
    "peak_mb": "peak resident memory of a member, MB",
    "written_mb": "written to disk by a member, MB",
    "stored_mb": "files of a member, MB",
    "cpu_us": "CPU of all members for a write, µs",
    "per_second": "writes/s",
    "p99_ms": "p99 of a pod's write, ms",
    "heartbeat_p99_ms": "p99 of a heartbeat, ms",
    "paged_s": "paged list under load, s",
    "streamed_s": "streamed list under load, s",
    "steady_s": f"streamed list at {STEADY_RATE:,} writes/s, s",
    "restart_s": "restart, s",
    "restart_peak_mb": "peak resident memory after the restart, MB",
}


def measure_mix(bench, kind, size, pods):
    options = bench.options
    with Run(bench, kind, size, (options.memory_limit or 0) << 20) as run:
        cluster = run.cluster
        run.start_all()
        for i in range(size):
            run.wait_for_read([i])
        leader, pids = cluster.leader(), cluster.pids()
        cpu_before = sum(map(cpu_seconds, pids))
        nodes = max(1, pods // PODS_PER_NODE) if options.nodes is None else options.nodes
        mix = run.load(leader, "mix", f"-pods={pods}", f"-versions={options.versions}", f"-watchers={options.watchers}", f"-nodes={nodes}",
                       f"-events={options.events}", f"-compact-every={options.compact_every}s", f"-no-prev-kv={options.no_prev_kv}",
                       *(["-lists-first"] if options.memory_limit and options.opaque else []))
        wait_until_idle(pids)  # a snapshot that is still being written is part of the cost

        counts = {name: mix[name]["writes"] for name in ("pods", "events", "heartbeats")}
        writes = sum(counts.values())
        result = {
            "peak_mb": max(map(peak_mb, pids)),
            "written_mb": max(map(written_mb, pids)),
            "stored_mb": max(stored_mb(f"{cluster.directory}/n{i}") for i in range(size)),
            "cpu_us": (sum(map(cpu_seconds, pids)) - cpu_before) * 1e6 / writes,
            "per_second": writes / mix["seconds"],
            "p99_ms": mix["pods"]["p99_ms"],
            "heartbeat_p99_ms": mix["heartbeats"]["p99_ms"],
            "paged_s": mix["paged_list"]["seconds"],
            "streamed_s": mix["streamed_list"]["seconds"],
            "load": mix,
        }

        # In the mix, the store that takes more writes has less time left for its lists.
        steady = run.command(leader, "mix", "-root=/load", "-pods=300", "-versions=2", f"-rate={STEADY_RATE}", "-compact-every=24h", "-until-eof")
        with subprocess.Popen(steady, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            load.stdout.readline()
            result["steady_s"] = statistics.median(run.list(leader, mix["state"])["seconds"] for _ in range(3))
            run.result(load)

        cluster.kill_all()
        result["restart_s"] = run.start_all()
        for i in range(size):
            run.wait_for_read([i])
        result["restart_peak_mb"] = max(map(peak_mb, cluster.pids()))
        run.list(leader, mix["state"])
    bench.say(f"{kind.name}: {counts['pods']:,} writes of pods, {counts['events']:,} events, {counts['heartbeats']:,} heartbeats and "
              f"{mix['compactions']} compactions in {mix['seconds']:.1f} s; verified")
    return result


def mix(bench):
    """Compares Coracle with etcd under Kubernetes' mix of requests."""
    options = bench.options
    pods = options.pods or (3_000 if options.quick else 30_000)
    for size in [options.members] if options.members else [1, 3]:
        bench.say(f"\nKubernetes on a cluster of {size}" + (f", each member in a cgroup of {options.memory_limit} MiB" if options.memory_limit else ""))
        ours = bench.results[f"kubernetes coracle {size}"] = measure_mix(bench, Coracle, size, pods)
        theirs = {}
        if bench.etcd_binary:
            try:
                theirs = bench.results[f"kubernetes etcd {size}"] = measure_mix(bench, Etcd, size, pods)
            except LoadFailed:
                bench.say("etcd: failed, so there is nothing to compare with")

        adjectives = "".join(f"{name} " for name in ("compressed", "opaque") if getattr(options, name))
        bench.say(f"\n| {pods:,} {adjectives}pods, cluster of {size} | Coracle | etcd | Coracle / etcd |")
        bench.say("| --- | --- | --- | --- |")
        for name, title in MIX_ROWS.items():
            digits = 2 if name.endswith(("_s", "_ms")) else 0
            other = f"{theirs[name]:,.{digits}f} | {ours[name] / theirs[name]:.2f}" if theirs.get(name) else "|"
            bench.say(f"| {title} | {ours[name]:,.{digits}f} | {other} |")


# ---- the long runs ----


def large_run(bench, size, live_bytes):
    """Returns a Run whose members keep all history, and prints the head of its table."""
    options = bench.options
    limit_bytes = max(LARGE_MEMORY_BYTES * options.scale, LARGE_MEMORY_BYTES_MIN) if options.memory_limit is None else options.memory_limit << 20
    run = Run(bench, Coracle, size, limit_bytes, ["--auto-compaction-retention=24", f"--history-bytes={max(int(2 * live_bytes), 1 << 30)}"])
    where = f"in a cgroup of {limit_bytes / 1e6:,.0f} MB" if limit_bytes else "without a memory limit"
    bench.say(f"\n| {live_bytes / 1e6:,.0f} MB live and as much history, {where} | s | CPU s | peak resident MB | written MB | files MB | |")
    bench.say("| --- | --- | --- | --- | --- | --- | --- |")
    return run


def fill(run, live_bytes):
    """Fills member 0. Returns the states after each round of writes, which together contain every version."""
    with run.step("fill") as result:
        began = time.monotonic()
        filled = run.load(0, "fill", f"-live-bytes={int(live_bytes)}")
        live_mb, history_mb = filled["live_bytes"] / 1e6, filled["history_bytes"] / 1e6
        result["note"] = (f"{filled['states'][-1]['objects']:,} pods, {live_mb:,.0f} MB live, {history_mb:,.0f} MB of history, "
                          f"{(live_mb + history_mb) / (time.monotonic() - began):.0f} MB/s")
    return filled["states"]


def verify_all_versions(run, name, member, states, *flags):
    with run.step(name, member) as result:
        listed_mb = sum(run.list(member, state, *flags)["bytes"] for state in states) / 1e6
        result["note"] = f"{listed_mb:,.0f} MB at {len(states)} revisions"


def run_measured(command):
    """Runs a command, which must succeed. Returns its resource usage."""
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    try:
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    finally:
        process.kill()
        process.wait()
    if process.returncode != 0:
        raise SystemExit(f"bench/run.py: exit code {process.returncode} from {' '.join(command)}")
    return {"cpu_s": usage.ru_utime + usage.ru_stime, "peak_mb": usage.ru_maxrss * 1024 / 1e6, "written_mb": usage.ru_oublock * 512 / 1e6}


def large(bench):
    """One member holds much more data than it has memory. It is filled, listed, restarted, backed up and restored."""
    live_bytes = LARGE_LIVE_BYTES * bench.options.scale
    with large_run(bench, 1, live_bytes) as run:
        cluster, bench.results["kubernetes-30g"] = run.cluster, run.steps
        backup, data = f"{cluster.directory}/backup.snap", f"{cluster.directory}/n0"
        run.start_all()
        states = fill(run, live_bytes)
        with run.step("paged list"):
            run.list(0, states[-1], "-paged")
        with run.step("streamed list"):
            run.list(0, states[-1])

        cluster.kill_all()
        with run.step("restart after SIGKILL"):
            run.start_all()
        with run.step("backup") as result:
            client = run_measured([bench.binary, "backup", backup, f"--endpoints=127.0.0.1:{cluster.api[0]}", f"--timeout={STEP_TIMEOUT_S * 1000}"])
            result["note"] = f"a file of {stored_mb(backup):,.0f} MB; the command's peak is {client['peak_mb']:,.0f} MB"

        cluster.kill_all()
        shutil.rmtree(data)
        with run.step("restore") as result:
            result.update(run_measured([*cluster.prefixes[0], bench.binary, "restore", backup, "--keep-revisions", *cluster.member_flags(0)]))
        with run.step("start of the restored member"):
            run.start_all()
        verify_all_versions(run, "verification of every version", 0, states)
    join(bench)


def join(bench):
    """One member is filled with a third of the data. Then two more join it under load, one after the other."""
    live_bytes = LARGE_LIVE_BYTES * bench.options.scale / 3
    with large_run(bench, 3, live_bytes) as run:
        cluster, bench.results["kubernetes-join"] = run.cluster, run.steps
        cluster.launch(0, ["serve", "--single-node", *cluster.member_flags(0)])
        run.wait_for_read([0])
        states = fill(run, live_bytes)

        def voter_count():
            members = json.loads(cluster.request(0, "GET", "/v1/cluster")[1])["members"]
            return sum(not member["learner"] and "joining" not in member for member in members)

        # The load doesn't compact, because that would remove the history that the new members are to receive.
        command = run.command(0, "mix", "-root=/load", "-pods=300", "-versions=2", "-rate=500", "-compact-every=24h", "-until-eof")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            load.stdout.readline()
            for i in (1, 2):
                with run.step(f"member {i + 1} joins, until it votes and serves a read", i):
                    cluster.join(i, 0)
                    run.wait_for_read([i])
                    wait_for(lambda: voter_count() == i + 1, STEP_TIMEOUT_S, "a vote")
            pods = run.result(load)["pods"]
        run.steps["load"] = {**pods, "first_member_peak_mb": peak_mb(cluster.processes[0].pid)}
        verify_all_versions(run, "verification of every version on member 3", 2, states, "-serializable")
        bench.say(f"during the joins: {pods['writes']:,} writes of pods, p99 {pods['p99_ms']:.1f} ms, worst {pods['worst_ms']:.0f} ms; "
                  f"the peak of member 1 is {run.steps['load']['first_member_peak_mb']:,.0f} MB")
