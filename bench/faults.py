"""Makes one member slow, and measures what etcd's unchanged Go client notices, for Coracle and the current etcd.

  ./dev bench faults                                        all rows of bench/faults.txt; each takes 40 s for each store
  ./dev bench faults --store=coracle 'leader delay' stall   the rows with "leader" and "delay", and those with "stall"
  ./dev bench faults --row='good follower loss=5,disk=50ms --members=5' --logs=logs
  ./dev bench faults --chart                                redraws docs/images/slow-leader.svg

Twelve clients send puts and linearizable gets at a fixed rate. Each also holds a lease of 10 s, and a watch. A request is good if it
succeeds within 100 ms, and fails after 5 s. The faults last for two phases, `early` and `late`. The phase `healed` begins 3 s after
them. A watch is stale if it has ended, or lags by more than 2 s when the faults end.

A row is GOAL VICTIM FAULTS [OPTION]... The victim is leader, follower or all. Commas separate faults:

  disk=200ms   each flush of the disk takes that long     delay=100ms  on the links to the other members, in each direction
  stall        the disk completes no I/O                  loss=20      these links lose that percentage of the packets
  cpu=10       it runs for that percentage of 500 ms      mbit=5       each of them carries that many Mbit/s
  kill, stop   it gets SIGKILL or SIGTERM                 mtu=1400     they drop larger packets
  failover     the leader gets SIGKILL after 1 s          deaf         it receives nothing from the other members
  none                                                    link         only one link is cut, between the leader and a follower
  vanish       all its packets are lost, also to clients

The goals:

  good     99 % of the late and healed requests are good; no lease is lost, no watch is stale, at most two terms are new
  served   no late request fails, no lease is lost, and 99 % of the healed requests are good
  stable   as served; also, no watch is stale, and at most two terms are new
  quiet    as served; also, no early request fails, no watch is stale, and no term is new

The exit code is 0 if the first store reaches all goals. Other work on the machine spoils the results.

It needs root, /dev/net/tun, /dev/fuse and loop devices. Members, disks and packets exist only in namespaces of their own.
"""

import argparse
import contextlib
import datetime
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

from bench import charts, draw, kubernetes

ROWS = draw.ROOT / "bench/faults.txt"
CHART_ROW = "good leader delay=100ms"
GOOD_PERCENT, WATCH_LAG_MAX_S, NEW_TERMS_MAX = 99, 2, 2
TIMEOUT_S = 5
EXIT_UNSUPPORTED = 77

# If `unshare` dies, faultbench gets a signal that lets it unmount its disks.
ISOLATED = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child=SIGTERM"]
ENVIRONMENT = {**os.environ, "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}


# ---- Rows and goals ----


def stale_watches(result):
    return max(result["watches_lost"], sum(lag_s > WATCH_LAG_MAX_S for lag_s in result["watch_lags_s"]))


def recovers(result):
    return result["leases_lost"] == 0 and result["healed"]["good_percent"] >= GOOD_PERCENT


def is_steady(result):
    return stale_watches(result) == 0 and result["new_terms"] <= NEW_TERMS_MAX


GOALS = {
    "good": lambda result: recovers(result) and is_steady(result) and result["late"]["good_percent"] >= GOOD_PERCENT,
    "served": lambda result: recovers(result) and result["late"]["failed"] == 0,
    "stable": lambda result: GOALS["served"](result) and is_steady(result),
    "quiet": lambda result: GOALS["stable"](result) and result["early"]["failed"] == result["new_terms"] == 0,
}


def positive(text):
    if int(text) <= 0:
        raise ValueError(text)
    return int(text)


def add_row_options(parser):
    group = parser.add_argument_group("options of a row; on the command line, they apply to all rows that don't set them")
    group.add_argument("--members", type=int, choices=(3, 5, 7), default=3, help="the size of the cluster [3]")
    group.add_argument("--clients", choices=("all", "pinned", "mixed", "healthy"), default="all",
                       help="each client knows all members; only one; half of the clients only one; all but the victim [all]")
    group.add_argument("--shared-address", action="store_true", help="all clients have the same source address, as behind NAT")
    group.add_argument("--on", type=positive, default=0, metavar="SECONDS", help="the faults come and go: they last this long,")
    group.add_argument("--off", type=positive, default=3, metavar="SECONDS", help="and pause this long [3]")
    group.add_argument("--ttl", type=positive, default=10, metavar="SECONDS", help="of the clients' leases [10]")
    group.add_argument("--keepalive", type=positive, default=30, metavar="SECONDS", help="the clients' DialKeepAliveTime [30]")
    group.add_argument("--keepalive-timeout", type=positive, default=10, metavar="SECONDS", help="their DialKeepAliveTimeout [10]")
    group.add_argument("--rate", type=positive, default=150, metavar="N", help="puts per second, and as many gets [150]")
    group.add_argument("--size", type=positive, default=8192, metavar="BYTES", help="the size of a value [8192]")
    group.add_argument("--settle", type=positive, default=10, metavar="SECONDS", help="the length of the early phase [10]")
    group.add_argument("--length", type=positive, default=15, metavar="SECONDS", help="the length of the late phase [15]")


def parse_row(text, defaults=None):
    parser = argparse.ArgumentParser(prog=f"the row '{text}'", usage=argparse.SUPPRESS, add_help=False)
    parser.add_argument("goal", choices=GOALS)
    parser.add_argument("victim", choices=("leader", "follower", "all"))
    parser.add_argument("fault")
    add_row_options(parser)
    return parser.parse_args(text.split(), argparse.Namespace(**vars(defaults or argparse.Namespace()), text=" ".join(text.split())))


def select_rows(patterns):
    lines = [line for line in ROWS.read_text().splitlines() if line and not line.startswith("#")]
    return [line for line in lines if not patterns or any(all(word in line for word in pattern.split()) for pattern in patterns)]


# ---- Running test/compat/etcd/faultbench. Tests use these functions, too ----


def build():
    return kubernetes.go_build("faultbench", "./faultbench")


def why_not():
    """Returns the reason why the benchmark can't run here, or None."""
    if os.geteuid() != 0:
        return "namespaces and mounts need root"
    for device in ("/dev/net/tun", "/dev/fuse", "/dev/loop-control"):
        if not os.path.exists(device):
            return f"there is no {device}"
    for program in ("go", "ip", "mkfs.ext4", "mount", "unshare"):
        if not shutil.which(program, path=ENVIRONMENT["PATH"]):
            return f"the command {program} is missing"
    done = subprocess.run([*ISOLATED, build(), "check"], env=ENVIRONMENT, capture_output=True, text=True)
    return f"can't set up a network and a disk: {done.stderr.strip()}" if done.returncode else None


def command(mode, row, store, logs):
    flags = [f"-{name}={getattr(row, name)}" for name in ("victim", "fault", "members", "clients", "rate", "size")]
    flags += [f"-{name.replace('_', '-')}={getattr(row, name)}s" for name in ("on", "off", "ttl", "keepalive", "keepalive_timeout", "settle", "length")]
    if logs:
        os.makedirs(logs, exist_ok=True)
    return [*ISOLATED, draw.ROOT / "build/etcd-programs/faultbench", *flags, f"-shared-address={row.shared_address}", f"-logs={logs or ''}", mode, *store]


class Broken(Exception):
    """A run has no result."""


def measure(row, store, logs=None):
    """Returns the result that faultbench/result.go describes. `store` is a command that takes etcd's flags."""
    done = subprocess.run(command("load", row, store, logs), env=ENVIRONMENT, capture_output=True, text=True)
    if done.returncode:
        raise Broken(done.stderr.strip())
    return json.loads(done.stdout)


class FaultyCluster:
    """A cluster without a load, for other clients. They must run in the network namespace `namespace`. Members are indexes."""

    def __init__(self, victim, fault, store, logs=None):
        row = parse_row(f"good {victim} {fault}")
        self.process = subprocess.Popen(command("serve", row, store, logs), env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.namespace = f"/proc/{self.process.pid}/ns/net"
        state = self.read_state()
        self.endpoints, self.ids, self.victim = state["endpoints"], state["ids"], state["victim"]

    def read_state(self):
        if line := self.process.stdout.readline():
            return json.loads(line)
        raise Broken(f"faultbench exited with code {self.process.wait()}")

    def request(self, line):
        print(line, file=self.process.stdin, flush=True)
        return self.read_state()

    def inject(self):
        self.request("inject")

    def leader(self):
        """Returns -1 if there is none."""
        return self.request("state")["leader"]

    def close(self):
        self.process.communicate()


class SlowDisks:
    """Three disks for members that the caller starts, and stops before close(). build() must have been called."""

    def __init__(self):
        program = [*ISOLATED, draw.ROOT / "build/etcd-programs/faultbench", "disks"]
        self.process = subprocess.Popen(program, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.directories = [pathlib.Path(f"/proc/{self.process.pid}/root{path}") for path in json.loads(self.process.stdout.readline())]

    def delay_flushes(self, seconds):
        print(f"{seconds}s", file=self.process.stdin, flush=True)
        if not self.process.stdout.readline():
            raise Broken(f"faultbench exited with code {self.process.wait()}")

    def close(self):
        self.process.communicate()


# ---- The benchmark ----


def store_commands(options):
    commands = {}
    for name in options.store or draw.STORES:
        if name == "coracle":
            commands[name] = [os.path.abspath(options.binary), "etcd", *shlex.split(options.coracle_flags)]
        else:
            commands[name] = [os.environ.get("ETCD_BINARY") or kubernetes.build_etcd()]
    return commands


def describe(result):
    early, late = result["early"], result["late"]
    return (f"{'ok' if result['reached'] else 'MISS':4} {early['good_percent']:6.1f} {late['good_percent']:6.1f} {result['healed']['good_percent']:6.1f} "
            f"{early['failed']:6} {late['failed']:5} {late['p50_ms']:7.1f} {late['p99_ms']:6.0f} "
            f"{result['leases_lost']:6} {stale_watches(result):7} {result['new_terms']:5}")


def run_rows(rows, stores, logs):
    """Prints a line for each row and store. Returns the results."""
    width = max(len(row.text) for row in rows)
    print(f"{'':{width}}                     good, %            failed       late, ms    leases watches   new")
    print(f"{'row':{width}}  store   goal  early   late healed  early  late     p50    p99   lost   stale terms")
    results = []
    for row in rows:
        results.append({"row": row.text})
        for name, store in stores.items():
            try:
                result = measure(row, store, logs and pathlib.Path(logs, re.sub(r"[ -]+", "-", row.text), name))
                result["reached"] = GOALS[row.goal](result)
                line = describe(result)
            except Broken as error:
                result, line = {"reached": False, "broken": str(error)}, f"BROKEN: {error}"
            results[-1][name] = result
            print(f"{row.text:{width}}  {name:7} {line}", flush=True)
    return results


def draw_chart(results, row):
    """The chart omits the last requests of the late phase, which the end of the fault may have sped up."""
    (measured,) = results.pop("rows")
    results["load"] = {name: getattr(row, name) for name in ("members", "rate", "size")}
    for store in draw.STORES:
        if "broken" in measured[store]:
            sys.exit("the chart needs a result of both stores")
        steps = [step for step in measured[store]["timeline"] if step["begin_s"] < row.settle + row.length - TIMEOUT_S]
        results[store] = {field: [step[field] for step in steps] for field in ("begin_s", "p50_ms", "p99_ms", "failed")}
    draw.FAULT_RESULTS.write_text(re.sub(r"\[[-\d\s.,]+\]", lambda numbers: json.dumps(json.loads(numbers[0])), json.dumps(results, indent=1)) + "\n")
    draw.draw_slow_leader()


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev bench faults", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", metavar="WORDS", help="run the rows that contain all of these words")
    parser.add_argument("--row", action="append", default=[], help="run this row; may be repeated")
    parser.add_argument("--list", action="store_true", help="only print the selected rows")
    parser.add_argument("--chart", action="store_true", help=f"run '{CHART_ROW}' on both stores, and draw it")
    parser.add_argument("--store", action="append", choices=draw.STORES, help="measure only this store; ETCD_BINARY may name another etcd")
    parser.add_argument("--binary", default=os.environ.get("CORACLE_BINARY", draw.ROOT / "build/release/coracle"), help="Coracle's binary")
    parser.add_argument("--coracle-flags", default="", metavar="FLAGS", help="more flags for `coracle etcd`")
    parser.add_argument("--logs", metavar="DIR", help="keep the members' logs in DIR/ROW/STORE")
    parser.add_argument("--json", metavar="FILE", help="also write all results to FILE, with errors and latencies over time")
    add_row_options(parser)
    options = parser.parse_intermixed_args()

    if options.chart and (options.patterns or options.row or options.store):
        parser.error("--chart has its own row, and needs both stores")
    texts = [CHART_ROW] if options.chart else options.row + (select_rows(options.patterns) if options.patterns or not options.row else [])
    if not texts:
        parser.error("no row has these words; --list prints all rows")
    return options, [parse_row(text, options) for text in texts]


def main():
    options, rows = parse_options()
    if options.list:
        print(*(row.text for row in rows), sep="\n")
        return 0
    if reason := why_not():
        print(f"./dev bench faults can't run here: {reason}", file=sys.stderr)
        return EXIT_UNSUPPORTED

    stores = store_commands(options)
    results = {
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "commit": charts.commit_of(options.binary),
        "versions": {name: charts.version_of(store[0]) for name, store in stores.items()},
        "machine": {**charts.describe_machine(), "busy_percent": charts.busy_percent()},
    }
    with contextlib.suppress(PermissionError):
        os.nice(-15)  # other programs then disturb less
    results["rows"] = run_rows(rows, stores, options.logs)
    reached = {name: sum(row[name]["reached"] for row in results["rows"]) for name in stores}
    print("; ".join(f"{name} {results['versions'][name]} reaches {count} of {len(rows)} goals" for name, count in reached.items()))

    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(results, indent=1) + "\n")
    if options.chart:
        draw_chart(results, rows[0])
    return int(next(iter(reached.values())) < len(rows))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
