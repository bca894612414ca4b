"""Measures the memory and the temporary space that it takes to archive a large etcd, and to read that archive.

The archiver runs in a memory cgroup of 256 MiB, if one can be created. The values are random text, and the archive is encrypted.
"""

import contextlib
import os
import pathlib
import re
import subprocess
import time

from bench.clusters import Etcd, cpu_seconds, wait_until_idle
from bench.kubernetes import process_stat
from support.memory_limits import MIB, create_cgroup

VALUE_BYTES, KEYS, QUICK_KEYS = 8000, 250_000, 25_000
CGROUP_BYTES = 256 * MIB
SAMPLE_S, TIMEOUT_S = 0.02, 900


def family(pid):
    """A drill does its work in a child process."""
    return [pid, *pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def anonymous_mb(pid):
    """Without mapped files, whose pages the kernel may evict at any time."""
    kibibytes = [process_stat(member, "status", "RssAnon") for member in family(pid)]  # a list, which passes StopIteration on
    return sum(kibibytes) * 1024 / 1e6


def scratch_mb(pid):
    files = (file for member in family(pid) for file in pathlib.Path(f"/proc/{member}/fd").iterdir())
    unlinked = {status.st_ino: status.st_blocks for status in map(os.stat, files) if status.st_nlink == 0}
    return sum(unlinked.values()) * 512 / 1e6


class Large:
    def __init__(self, bench):
        self.bench, self.directory = bench, pathlib.Path(bench.directory)
        self.etcd = bench.cluster(Etcd, 1, "large")
        self.etcd.start_all()
        self.target, self.metrics, key = (self.directory / name for name in ("archive", "metrics", "key"))
        key.write_text(os.urandom(32).hex())
        self.endpoints, self.key = f"--endpoints={self.etcd.url(0)}", f"--key-file={key}"

    def coracle(self, *arguments):
        subprocess.run([self.bench.binary, *arguments, self.endpoints], stdout=subprocess.DEVNULL, check=True)

    def put_keys(self, count):
        shape = f"--keys={count}", f"--value-size={VALUE_BYTES}", "--connections=4", "--outstanding=16"
        self.coracle("bench", "--op=fill", "--grpc", "--target=first", "--keep", "--quiet", *shape)

    def safe_revision(self):
        found = self.metrics.exists() and re.search(r"^coracle_archive_safe_revision (\d+)", self.metrics.read_text(), re.MULTILINE)
        return int(found[1]) if found else 0

    def measure(self, name, arguments, is_done=lambda: False, prefix=()):
        """Runs a command until it exits or is done, and prints a row. Returns etcd's peak memory meanwhile."""
        began, peaks = time.monotonic(), [0, 0, 0]
        environment = {**os.environ, "TMPDIR": str(self.directory)}
        with subprocess.Popen([*prefix, self.bench.binary, *arguments, self.key], stdout=subprocess.DEVNULL, env=environment) as process:
            while process.poll() is None and not is_done() and time.monotonic() < began + TIMEOUT_S:
                with contextlib.suppress(OSError, StopIteration):  # a file was closed, or a process has exited
                    sample = anonymous_mb(process.pid), scratch_mb(process.pid), anonymous_mb(self.etcd.pids()[0])
                    peaks = list(map(max, peaks, sample))
                time.sleep(SAMPLE_S)
            seconds, has_succeeded = time.monotonic() - began, process.poll() == 0 or is_done()
            process.terminate()
        if not has_succeeded:
            raise SystemExit(f"bench/run.py: {name} failed with {process.returncode}")
        self.bench.results[f"archive-large, {name}"] = {"seconds": seconds, "memory_mb": peaks[0], "scratch_mb": peaks[1]}
        self.bench.say(f"| {name} | {peaks[0]:,.0f} | {peaks[1]:,.0f} | {seconds:.0f} |")
        return peaks[2]

    def archive(self, name, revision):
        """Runs an archiver until the revision is safe. Returns a line about what that has cost etcd."""
        limit_file, prefix, (pid,) = create_cgroup(), (), self.etcd.pids()
        if limit_file is not None:
            limit_file.write_text(str(CGROUP_BYTES))
            prefix = "sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', limit_file.parent
        before_mb, before_s = anonymous_mb(pid), cpu_seconds(pid)
        arguments = "archive", self.target, self.endpoints, f"--metrics-file={self.metrics}"
        try:
            peak_mb = self.measure(name + ("" if limit_file else ", without a cgroup"), arguments, lambda: self.safe_revision() >= revision, prefix)
        finally:
            if limit_file is not None:
                limit_file.parent.rmdir()
        return f"while {name}: etcd's memory went from {before_mb:,.0f} to at most {peak_mb:,.0f} MB, with {cpu_seconds(pid) - before_s:.0f} s of CPU time"

    def restart_etcd(self):
        """Frees the memory that the puts have left behind."""
        self.etcd.kill(0)
        self.etcd.start(0)
        self.etcd.wait_ready()
        wait_until_idle(self.etcd.pids())


def archive_large(bench):
    keys, large = QUICK_KEYS if bench.options.quick else KEYS, Large(bench)
    backlog = keys // 10
    large.put_keys(keys)
    large.restart_etcd()
    database_mb = os.path.getsize(f"{large.etcd.directory}/n0/member/snap/db") / 1e6
    bench.say(f"{keys:,} keys of {VALUE_BYTES:,} bytes, in a database file of {database_mb:,.0f} MB")
    bench.say("| | memory, MB | temporary files, MB | seconds |")
    costs = [large.archive("the archiver takes a base backup", 1 + keys)]

    large.put_keys(backlog)
    large.restart_etcd()
    costs.append(large.archive(f"the archiver catches up on {backlog * VALUE_BYTES / 1e6:.0f} MB", 1 + keys + backlog))

    large.measure("archive check", ["archive", "check", large.target])
    large.measure("a drill", ["archive", "check", large.target, "--restore", large.endpoints])
    large.measure("a restore", ["restore", large.target, "--id=one", f"--data-dir={large.directory}/restored"])
    large.measure("a snapshot for etcd", ["backup", large.directory / "restored.db", f"--archive={large.target}", "--format=etcd"])
    large.coracle("del", "00", "--prefix")
    large.measure("an undo", ["undo", "00", f"--rev={1 + keys + backlog}", f"--archive={large.target}", "--only-deleted", "--yes", large.endpoints])
    for line in costs:
        bench.say(line)
    large.etcd.stop()
