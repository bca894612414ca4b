"""Measures what the archiver costs an etcd.

Two equal clusters get the same load at the same time, so that other work on the machine disturbs both alike. Only the second is archived. The
first row has no archiver, and shows how much the two differ anyway.
"""

import concurrent.futures
import contextlib
import pathlib
import statistics
import subprocess
import tempfile
import time

from bench.clusters import Certificates, Etcd, cpu_nanoseconds, wait_for
from bench.kubernetes import peak_mb, process_stat
from bench.load import coracle_bench

KEYS, VALUE_BYTES, PUTS_PER_S, ROUND_S = 5000, 4000, 40, 5
COLUMNS = "CPU for a put, µs", "median latency, ms", "99th percentile, ms", "memory of all members, MB"


def cpu_us(cluster):
    return sum(map(cpu_nanoseconds, cluster.pids())) / 1000


def memory_mb(cluster):
    """Without the mapped database, whose pages the kernel may evict at any time."""
    return sum(process_stat(pid, "status", "RssAnon") for pid in cluster.pids()) * 1024 / 1e6


def run_load(bench, cluster, seconds, *arguments):
    shape = f"--keys={KEYS}", f"--value-size={VALUE_BYTES}", "--connections=1", "--outstanding=64"
    return coracle_bench(bench.binary, cluster.url(cluster.leader()), seconds, *shape, *cluster.client_flags(), *arguments)


def measure_round(bench, clusters):
    """Returns the values of COLUMNS for each cluster."""

    def measure(cluster):
        before_us = cpu_us(cluster)
        result = run_load(bench, cluster, ROUND_S, "--op=put", f"--rate={PUTS_PER_S}")
        return (cpu_us(cluster) - before_us) / result["count"], result["p50_ms"], result["p99_ms"], memory_mb(cluster)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(measure, clusters))


@contextlib.contextmanager
def new_archive(bench, cluster):
    """Yields the archiver's pid, and a function that waits for its base backup."""
    with tempfile.TemporaryDirectory(dir=bench.directory) as directory:
        log, endpoints = pathlib.Path(directory, "log"), ",".join(map(cluster.url, range(cluster.size)))
        command = [bench.binary, "archive", f"{directory}/archive", f"--endpoints={endpoints}", *cluster.client_flags()]
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as archiver:
            try:
                yield archiver.pid, lambda: wait_for(lambda: "base backup completed" in log.read_text(), 120, "the base backup")
            finally:
                archiver.kill()


def report(bench, name, rounds):
    bench.results[f"archive-etcd, {name}"] = rounds
    cells = []
    for column in range(len(COLUMNS)):
        ratios = [archived[column] / plain[column] for plain, archived in rounds]
        base = statistics.median(plain[column] for plain, _ in rounds)
        cells.append(f"{base:.1f} × {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
    bench.say(f"| {name} | {' | '.join(cells)} |")


def archive_etcd(bench):
    rounds = range(3 if bench.options.quick else 7)
    certificates = Certificates(f"{bench.directory}/archive-certs", bench.binary)
    clusters = [bench.cluster(Etcd, 3, name, certificates=certificates) for name in ("plain", "archived")]
    for cluster in clusters:
        cluster.start_all()
        run_load(bench, cluster, 1, "--op=get", "--fill")

    bench.say(f"{KEYS:,} keys of {VALUE_BYTES:,} bytes, {PUTS_PER_S} puts/s, TLS. Each cell: the plain etcd × the archived one's ratio (its range)")
    bench.say(f"| the archiver | {' | '.join(COLUMNS)} |")
    report(bench, "doesn't run", [measure_round(bench, clusters) for _ in rounds])
    with new_archive(bench, clusters[1]) as (pid, wait_for_base_backup):
        wait_for_base_backup()
        before_ns, began = cpu_nanoseconds(pid), time.monotonic()
        report(bench, "follows the changes", [measure_round(bench, clusters) for _ in rounds])
        core_share, archiver_mb = (cpu_nanoseconds(pid) - before_ns) / 1e9 / (time.monotonic() - began), peak_mb(pid)

    with_backup = []
    for _ in rounds:
        with new_archive(bench, clusters[1]) as (_, wait_for_base_backup):
            with_backup.append(measure_round(bench, clusters))
            wait_for_base_backup()
    report(bench, "takes a base backup", with_backup)
    bench.say(f"the archiver itself: {core_share:.1%} of a core while it follows, and at most {archiver_mb:.0f} MB")
    for cluster in clusters:
        cluster.stop()
