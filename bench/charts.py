"""The section `charts`: measures what the manual's charts show, writes the results to docs/images/charts.json, and has draw.py draw them."""

import datetime
import json
import os
import pathlib
import platform
import re
import statistics
import subprocess
import time

from bench import draw
from bench.clusters import Coracle, Etcd, wait_until_idle
from bench.load import KEYS, OUTSTANDING_64, OUTSTANDING_1000, VALUE_BYTES, fill_over_grpc

KEY_BYTES = 16
REQUEST_KEYS = 10_000  # few enough to put them all before each round, so that every get finds its key

# The operation, and the requests in flight.
LOADS = [("put", 1), ("put", 64), ("put", 1000), ("get", 1), ("get", 64)]
IN_FLIGHT_FLAGS = {1: ["--connections=1"], 64: OUTSTANDING_64, 1000: OUTSTANDING_1000}


def first_match(pattern, path):
    found = re.search(pattern, pathlib.Path(path).read_text(), re.MULTILINE)
    return found and found[1]


def busy_percent():
    """Returns how busy the cores are in the next second. The load average can't tell, since it remembers the build."""
    def ticks():
        counts = [int(count) for count in first_match(r"^cpu +(.*)", "/proc/stat").split()[:8]]
        return sum(counts), counts[3] + counts[4]  # all; idle and iowait

    before = ticks()
    time.sleep(1)
    total, idle = (new - old for new, old in zip(ticks(), before))
    return round(100 * (1 - idle / total))


def describe_machine():
    return {
        "cpu": first_match(r"^model name\s*: (.*)", "/proc/cpuinfo") or platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": round(int(first_match(r"^MemTotal: +(\d+)", "/proc/meminfo")) / 2**20),
        "linux": re.match(r"\d+\.\d+", platform.release())[0],
    }


def version_of(binary):
    return subprocess.check_output([binary, "--version"], text=True).splitlines()[0].split()[-1]


def commit_of(binary):
    """Returns the commit of the checkout that the binary is in."""
    def git(*arguments):
        return subprocess.run(["git", *arguments], cwd=pathlib.Path(binary).resolve().parent, capture_output=True, text=True).stdout.strip()

    changed = git("status", "--porcelain", "--", ":/src", ":/include", ":/proto")
    return (git("rev-parse", "--short=8", "HEAD") or "unknown") + ("-dirty" if changed else "")


def measure_round(bench, load, rows):
    """Sends all loads to a new cluster of Coracle, and then to one of etcd. Appends the results to the lists in `rows`."""
    for kind in (Coracle, Etcd):
        cluster = bench.cluster(kind, 3, f"charts-{kind.name}")
        cluster.start_all()
        fill_over_grpc(bench.binary, cluster.api[cluster.leader()], load["keys"])
        for row in rows:
            flags = [f"--op={row['operation']}", f"--keys={load['keys']}", *IN_FLIGHT_FLAGS[row["in_flight"]]]
            result = bench.measure_grpc(cluster, load["seconds"], flags)
            bench.show(f"{row['operation']}, {row['in_flight']:,}", kind.name, result)
            result["cpu_us"] = result["leader_us"] + sum(result["followers_us"])
            for field, digits in (("per_second", None), ("cpu_us", 1), ("p50_ms", 3), ("p99_ms", 3)):
                row[kind.name].setdefault(field, []).append(round(result[field], digits))
        cluster.remove()


def measure_memory(bench, keys):
    row = {"keys": keys, "data_mb": keys * (KEY_BYTES + VALUE_BYTES) / 1e6}
    for kind in (Coracle, Etcd):
        cluster = bench.cluster(kind, 1, f"charts-{kind.name}")
        cluster.start_all()
        if keys:
            fill_over_grpc(bench.binary, cluster.api[0], keys)
        wait_until_idle(cluster.pids())
        row[kind.name] = {field: round(int(first_match(rf"^{line}:\s+(\d+)", f"/proc/{cluster.pids()[0]}/status")) * 1024 / 1e6, 1)
                          for field, line in (("resident_mb", "VmRSS"), ("anonymous_mb", "RssAnon"))}
        bench.say(f"{keys:,} keys, {kind.name}: {row[kind.name]['resident_mb']} MB resident, {row[kind.name]['anonymous_mb']} MB anonymous")
        cluster.remove()
    return row


def charts(bench):
    if not bench.etcd_binary:
        raise SystemExit("bench/run.py: the charts compare with etcd; leave out --no-etcd")
    quick = bench.options.quick
    load = {"keys": REQUEST_KEYS, "value_bytes": VALUE_BYTES, "rounds": 1 if quick else 3, "seconds": 1 if quick else 3}
    results = bench.results["charts"] = {
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "commit": commit_of(bench.binary),
        "static": "INTERP" not in subprocess.check_output(["readelf", "--program-headers", bench.binary], text=True),
        "versions": {"coracle": version_of(bench.binary), "etcd": version_of(bench.etcd_binary)},
        "machine": describe_machine(),
        "quick": quick,
        "load": load,
        "requests": [{"operation": operation, "in_flight": in_flight, "coracle": {}, "etcd": {}} for operation, in_flight in LOADS],
    }

    bench.say("\n| gRPC, in flight | store | requests/s | p50, p99 ms | CPU µs a request: all = leader + followers |")
    bench.say("| --- | --- | --- | --- | --- |")
    busy = [busy_percent()]  # only other programs run before, between and after the rounds
    for _ in range(load["rounds"]):
        measure_round(bench, load, results["requests"])
        busy.append(busy_percent())
    results["machine"]["busy_percent"] = round(statistics.mean(busy))
    bench.say("")
    results["memory"] = [measure_memory(bench, keys) for keys in ((0, KEYS // 100) if quick else (0, KEYS // 10, KEYS))]

    # A list of numbers stays on one line.
    text = re.sub(r"\[[\d\s.,]+\]", lambda numbers: json.dumps(json.loads(numbers[0])), json.dumps(results, indent=1))
    draw.RESULTS.write_text(text + "\n")
    draw.main()
    if results["machine"]["busy_percent"] > draw.BUSY_PERCENT_MAX:
        raise SystemExit(f"bench/run.py: other programs used {results['machine']['busy_percent']} % of the cores; repeat this on an idle machine")
