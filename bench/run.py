"""Measures Coracle and etcd in the same run. `./dev bench` builds what is needed and runs this program.

    ./dev bench [--quick] [--json FILE] [SECTION ...]

Sections: grpc, memory, resident, restart, failover, replace, cables, far, first, witness, steady, archive, flood.
Without names, all of these run. The sections quotas, archive-etcd, archive-large, large, charts, kubernetes, kubernetes-30g, kubernetes-join and
kubernetes-reads run only if they are named. The last six need Go. The section charts rewrites the charts in docs/images, and charts.json beside them.
Environment: CORACLE_BINARY, BENCH_FLOOR (programs), ETCD_BINARY (etcd; without it, grpc, resident, replace and flood measure only
Coracle, and charts, large, kubernetes and kubernetes-reads build the etcd of test/compat/etcd/go.mod), CORACLE_KUBERNETES_BIN (a directory with
kube-apiserver; without it, kubernetes-reads builds one). Everything runs on loopback, in a directory that is removed at the end.
The sections cables, far and kubernetes-reads need root, for network namespaces, and so does a memory limit, for cgroups.
"""

import argparse
import json
import os
import platform
import re
import subprocess
import sys

from bench import charts, clusters, kubernetes, kubernetes_reads
from bench.archive_etcd import archive_etcd
from bench.archive_large import archive_large
from bench.large import large
from bench.sections import Bench

SECTIONS = {
    "grpc": Bench.grpc,
    "memory": Bench.memory_and_restart,
    "resident": Bench.resident,
    "restart": Bench.restart,
    "failover": Bench.failover,
    "replace": Bench.replace,
    "cables": Bench.cables,
    "far": Bench.far,
    "first": Bench.first,
    "witness": Bench.witness,
    "steady": Bench.steady,
    "archive": Bench.archive,
    "flood": Bench.flood,
}
NAMED_ONLY = {
    "quotas": Bench.quotas,
    "archive-etcd": archive_etcd,
    "archive-large": archive_large,
    "charts": charts.charts,
    "large": large,
    "kubernetes": kubernetes.mix,
    "kubernetes-30g": kubernetes.large,
    "kubernetes-join": kubernetes.join,
    "kubernetes-reads": kubernetes_reads.reads,
}


def machine():
    with open("/proc/cpuinfo") as f:
        model = re.search(r"model name\s*:\s*(.*)", f.read()).group(1)
    return f"{os.cpu_count()} cores, {model}, Linux {platform.release().split('-')[0]}"


def main():
    parser = argparse.ArgumentParser(description="Measures Coracle, and etcd beside it. For the cost of each feature, see ./dev bench survey --help. "
                                     "For slow members, see ./dev bench faults --help.")
    parser.add_argument("sections", nargs="*", choices=[[], *SECTIONS, *NAMED_ONLY], metavar="SECTION",
                        help="sections to run; all by default: " + ", ".join(SECTIONS) + "; only by name: " + ", ".join(NAMED_ONLY))
    parser.add_argument("--quick", action="store_true", help="shorter runs, for a rough result")
    parser.add_argument("--json", metavar="FILE", help="also write all results to FILE")
    parser.add_argument("--no-etcd", action="store_true", help="measure only Coracle")
    parser.add_argument("--current-etcd", action="store_true", help="build the current etcd, and measure it instead of Debian's; needs Go")
    group = parser.add_argument_group("kubernetes, kubernetes-30g and kubernetes-join")
    group.add_argument("--memory-limit", type=int, metavar="MIB", help="run each member in a cgroup with this limit; 0 is none [none; 8 GB for the long runs]")
    group.add_argument("--opaque", action="store_true", help="encrypt the values, so that they don't compress")
    group.add_argument("--compressed", action="store_true", help="compress the values, as the API server can since Kubernetes 1.38")
    group.add_argument("--replicas", type=int, default=30, metavar="N", help="pods of a deployment [30]")
    group.add_argument("--coracle-flag", action="append", default=[], metavar="FLAG", help="a flag for Coracle's members: --coracle-flag=--compression=off")
    group = parser.add_argument_group("kubernetes")
    group.add_argument("--members", type=int, metavar="N", help="the size of the cluster [1, then 3]")
    group.add_argument("--pods", type=int, metavar="N", help="pods [30,000; 3,000 with --quick]")
    group.add_argument("--versions", type=int, default=4, metavar="N", help="puts of each pod; at least 2 [4]")
    group.add_argument("--watchers", type=int, default=3, metavar="N", help="watchers of all pods [3]")
    group.add_argument("--no-prev-kv", action="store_true", help="watch without previous values, as the API server does since Kubernetes 1.38")
    group.add_argument("--nodes", type=int, metavar="N", help="nodes, each with a heartbeat every ten seconds [one for 30 pods]")
    group.add_argument("--events", type=int, default=1, metavar="N", help="events of each pod [1]")
    group.add_argument("--compact-every", type=float, default=300, metavar="SECONDS", help="the interval between compactions [300]")
    group = parser.add_argument_group("kubernetes-30g and kubernetes-join")
    group.add_argument("--scale", type=float, default=1, metavar="FACTOR", help="multiplies the data and the default memory limit [1]")
    options = parser.parse_args()
    sections = options.sections or SECTIONS
    clusters.clean_up_on_sigterm()
    bench = Bench(options)
    if options.no_etcd:
        bench.etcd_binary = None
    elif options.current_etcd or ({"charts", "kubernetes", "kubernetes-reads", "large"} & set(sections) and not os.environ.get("ETCD_BINARY")):
        bench.etcd_binary = kubernetes.build_etcd()  # Debian's is old, and has no RangeStream
    bench.say(f"machine: {machine()}")
    if bench.etcd_binary:
        bench.say(subprocess.run([bench.etcd_binary, "--version"], capture_output=True, text=True, check=True).stdout.splitlines()[0])
    try:
        if any(name in SECTIONS for name in sections):
            sync, trip, sync_p99 = bench.floor()
            bench.say(f"floor: sync of 4 KiB with three writers {sync:.0f} µs (99th percentile {sync_p99:.0f}), loopback round trip {trip:.0f} µs")
        for name in sections:
            (SECTIONS | NAMED_ONLY)[name](bench)
    finally:
        bench.cleanup()
    if options.json:
        with open(options.json, "w") as f:
            json.dump(bench.results, f, indent=1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
