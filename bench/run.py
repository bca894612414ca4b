#!/usr/bin/env python3
"""Measures Coracle and etcd in the same run. `./dev bench` builds what is needed and runs this program.

    bench/run.py [--quick] [--json FILE] [SECTION ...]

Sections: throughput, grpc, watch, latency, memory, resident, restart, ranges, failover, replace, cables, far, idle, first, witness, steady, archive, tls.
Without names, all sections run. Environment: CORACLE_BINARY, BENCH_FLOOR (programs), ETCD_BINARY (etcd; without it, puts, gets,
watches and latency measure only Coracle). Everything runs on loopback, in a directory that is removed at the end. The sections
cables and far need root, for network namespaces.
"""

import argparse
import json
import os
import platform
import re
import subprocess
import sys

from sections import Bench

SECTIONS = {
    "throughput": Bench.throughput,
    "grpc": Bench.grpc,
    "watch": Bench.watch,
    "latency": Bench.latency,
    "memory": Bench.memory_and_restart,
    "resident": Bench.resident,
    "restart": Bench.restart,
    "ranges": Bench.ranges,
    "failover": Bench.failover,
    "replace": Bench.replace,
    "cables": Bench.cables,
    "far": Bench.far,
    "idle": Bench.idle,
    "first": Bench.first,
    "witness": Bench.witness,
    "steady": Bench.steady,
    "archive": Bench.archive,
    "tls": Bench.tls,
}


def machine():
    with open("/proc/cpuinfo") as f:
        model = re.search(r"model name\s*:\s*(.*)", f.read()).group(1)
    return f"{os.cpu_count()} cores, {model}, Linux {platform.release().split('-')[0]}"


def main():
    parser = argparse.ArgumentParser(description="Measures Coracle, and etcd beside it.")
    parser.add_argument("sections", nargs="*", choices=[[], *SECTIONS], metavar="SECTION",
                        help="sections to run; all by default: " + ", ".join(SECTIONS))
    parser.add_argument("--quick", action="store_true", help="shorter runs, for a rough result")
    parser.add_argument("--json", metavar="FILE", help="also write all results to FILE")
    options = parser.parse_args()
    bench = Bench(options)
    bench.say(f"machine: {machine()}")
    if bench.etcd_binary:
        bench.say(subprocess.run([bench.etcd_binary, "--version"], capture_output=True, text=True, check=True).stdout.splitlines()[0])
    try:
        sync, trip, sync_p99 = bench.floor()
        bench.say(f"floor: sync of 4 KiB with three writers {sync:.0f} µs (99th percentile {sync_p99:.0f}), loopback round trip {trip:.0f} µs")
        for name in options.sections or SECTIONS:
            SECTIONS[name](bench)
    finally:
        bench.cleanup()
    if options.json:
        with open(options.json, "w") as f:
            json.dump(bench.results, f, indent=1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
