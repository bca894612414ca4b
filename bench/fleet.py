"""Serves thousands of clients with Coracle and with the current etcd, and prints each result beside its goal.

  ./dev bench fleet                                          all rows, in about 20 minutes
  ./dev bench fleet --scale=0.1 --no-etcd fanout reconnect   two rows, with a tenth of the clients

The exit code is 0 if Coracle reaches all goals. The clients share the machine with the members, so times only compare the two stores.
Memory limits need root, and the full size needs 20,000 file descriptors for each process. ETCD_BINARY may name another etcd.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import re
import select
import socket
import ssl
import subprocess
import sys
import tempfile
import time

from bench import clusters, kubernetes


class Failed(Exception):
    """A member or the clients have exited."""


def make_certificates(directory):
    """Each file has a certificate and its key."""
    for name in ("ca", "server", "root", "user0"):
        issuer = [] if name == "ca" else ["-CA", directory / "ca.pem", "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", "-"]
        pem = subprocess.run(["openssl", "req", "-x509", "-subj", f"/CN={name}", *key, *issuer], check=True, capture_output=True).stdout
        (directory / f"{name}.pem").write_bytes(pem)
    pem = (directory / "ca.pem").read_text()
    (directory / "ca.pem").write_text(pem[pem.index("-----BEGIN CERTIFICATE") :])


class Members(clusters.Etcd):
    """Unlike in the other benchmarks, the stores keep their default quota and log level."""

    def start(self, i):
        self.launch(i, [*self.bootstrap_flags(i), *self.listen_flags(i), *self.flags], cwd=self.directory, start_new_session=True)


class Run:
    """The members and the clients of one row. `stack` ends them."""

    def __init__(self, stack, row, store, options):
        self.stack, self.row, self.options = stack, row, options
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="coracle-fleet-")), "cluster")
        self.members = members = Members(self.directory, row.members, store, free_ports=options.free_ports)
        members.flags = ["--bcrypt-cost=6"]
        if row.tls:
            make_certificates(self.directory)
            members.scheme = "https"
            members.flags += ["--client-cert-auth", "--trusted-ca-file=ca.pem", "--cert-file=server.pem", "--key-file=server.pem"]
        if row.limit_mib and not options.no_limits:
            members.prefixes = [stack.enter_context(kubernetes.memory_cgroup("fleet", row.limit_mib << 20))] * row.members
        stack.callback(members.kill_all)
        self.ports, self.urls = members.api, [members.url(i) for i in range(row.members)]
        self.start_members()
        self.clients = self.start_clients()
        self.step("connect")

    def check_alive(self, process, log):
        if process is not None and process.poll() is not None:
            last_line = (self.directory / f"{log}.log").read_text().strip().rpartition("\n")[2]
            raise Failed(f"{log}: killed, probably for its memory" if process.returncode == -9 else f"{log}: {last_line}")

    def start_members(self):
        for i in range(self.row.members):
            self.members.start(i)
        for i, port in enumerate(self.ports):
            while True:
                self.check_alive(self.members.processes[i], f"n{i}")
                with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)):
                    break
                time.sleep(0.02)

    def start_clients(self):
        row, options = self.row, self.options
        count = row.client_count(options)
        flags = {"protocol": row.protocol, "clients": count, "watches": row.watches, "prefixes": row.prefixes,
                 "users": count if row.protocol == "go" else int(row.one_user), "hosts": 1 if options.shared_address else count,
                 "certificates": "." if row.tls else "", "write-time": f"{options.seconds}s", "patience": f"{options.patience}s"}
        command = [options.generator, *(f"-{name}={value}" for name, value in flags.items()), *self.urls]
        with open(self.directory / "clients.log", "a") as log:
            clients = self.stack.enter_context(subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                                                                text=True, start_new_session=True))
        self.stack.callback(clients.kill)
        self.step("open", clients)
        return clients

    def step(self, name, clients=None):
        """Runs a step of test/compat/etcd/fleetbench, and returns its result."""
        clients = clients or self.clients
        print(name, file=clients.stdin, flush=True)
        while not (select.select([clients.stdout], [], [], 0.5)[0] and (line := clients.stdout.readline())):
            for i, member in enumerate(self.members.processes):
                self.check_alive(member, f"n{i}")
            self.check_alive(clients, "clients")
        return json.loads(line)

    def closed_handshakes(self):
        """Returns None for etcd, which doesn't count them."""
        context = ssl.create_default_context(cafile=self.directory / "ca.pem")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(self.directory / "root.pem")
        _, metrics = clusters.request(self.ports[0], "GET", "/metrics", timeout=self.options.patience, tls=context)
        found = re.search(rb'coracle_tls_handshakes_closed_total{port="api_port"} (\d+)', metrics)
        return found and int(found[1])

    # ---- What happens once all clients watch ----

    def write(self):
        """The writer has its own process, so that its latency doesn't include the watchers' backlog."""
        writer, pid = self.start_clients(), self.members.processes[0].pid
        began_s = clusters.cpu_seconds(pid)
        written, seen = self.step("write", writer), self.step("sync")
        return {**seen, "errors": seen["errors"] + written["errors"], "p99_ms": written["p99_ms"],
                "event_us": 1e6 * (clusters.cpu_seconds(pid) - began_s) / max(seen["events"], 1), "peak_mb": kubernetes.peak_mb(pid)}

    def restart(self):
        self.step("hold")
        self.members.kill(0)
        self.start_members()
        self.step("open")
        return {**self.step("sync"), "closed": self.closed_handshakes() if self.row.tls else None}

    def kill_leader(self):
        self.members.kill(self.step("leader")["index"])
        return {**self.step("sync"), **self.step("renew")}


# ---- Rows and goals ----

# Each has a label, and the largest fraction of etcd's result that is good. 0 needs no etcd.
GOALS = {
    "lost": ("watches behind, and wrong events", 0),
    "errors": ("ended watches and failed requests", 0),
    "closed": ("closed handshakes", 0),
    "leases_lost": ("lost leases", 0),
    "peak_mb": ("peak resident memory, MB", 1),
    "event_us": ("CPU time for a delivered event, µs", 1 / 3),
    "p99_ms": ("a bystander's p99, ms", 1),
    "current_s": ("all are current after, s", 1),
}
GOAL_TEXTS = {0: "0", 1: "at most etcd's", 1 / 3: "a third of etcd's"}


@dataclasses.dataclass
class Row:
    clients: int
    text: str
    action: object
    goals: str
    protocol: str = "grpc"
    tls: bool = False
    one_user: bool = False
    watches: int = 1
    prefixes: int = 100
    members: int = 1
    limit_mib: int = 0

    def client_count(self, options):
        return max(round(self.clients * options.scale), 1)


ROWS = {
    "connections": Row(15000, "gRPC connections with a watch each", Run.write, "lost errors peak_mb", limit_mib=1024),
    "tls": Row(10000, "TLS connections with a watch each", Run.write, "lost errors peak_mb", tls=True, limit_mib=1024),
    "watches": Row(1000, "connections of one user with 1,000 watches each", Run.write, "lost errors", tls=True, one_user=True, watches=1000, prefixes=1000,
                   limit_mib=512),
    "fanout": Row(10000, "watchers of one prefix, 20 writes a second", Run.write, "lost errors event_us p99_ms", prefixes=1),
    "reconnect": Row(10000, "TLS clients reconnect after a restart", Run.restart, "lost closed current_s", tls=True),
    "logins": Row(2000, "users of etcd's Go client log in after a restart", Run.restart, "lost errors", protocol="go"),
    "leases": Row(9000, "JSON clients with leases of 30 s; the leader of three is killed", Run.kill_leader, "lost leases_lost", protocol="json", tls=True,
                  members=3),
}


def measure(row, store, options):
    """`store` is a command that takes etcd's flags. If the run fails, the result has only the key `failure`."""
    try:
        with contextlib.ExitStack() as stack:
            return row.action(Run(stack, row, store, options))
    except Failed as failure:
        return {"failure": str(failure)}


def report(row, ours, theirs):
    """Returns True unless a goal was missed. A comparison is left open if etcd has no result."""
    is_good = "failure" not in ours
    for key in row.goals.split():
        label, fraction = GOALS[key]
        verdict = ""
        if key in ours and (fraction == 0 or key in theirs):
            verdict = "ok" if ours[key] <= (fraction and fraction * theirs[key]) else "MISSED"
        is_good &= verdict != "MISSED"
        cells = ("-" if result.get(key) is None else f"{round(result[key], 1):,}" for result in (ours, theirs))
        print(f"  {label:38}{''.join(f'{cell:>10}' for cell in cells)}   {GOAL_TEXTS[fraction]:19}{verdict}")
    for name, result in (("Coracle", ours), ("etcd", theirs)):
        if "failure" in result:
            print(f"  {name} failed; {result['failure']}")
    return is_good


def prepare(arguments, free_ports=clusters.free_ports):
    """Parses the command line, and builds the clients."""
    parser = argparse.ArgumentParser(prog="./dev bench fleet", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", choices=[[], *ROWS], metavar="ROW", help=f"{', '.join(ROWS)} [all]")
    parser.add_argument("--scale", type=float, default=1, metavar="FACTOR", help="multiplies the clients, but not the memory limits [1]")
    parser.add_argument("--seconds", type=int, default=10, metavar="N", help="how long the writer runs [10]")
    parser.add_argument("--patience", type=int, default=120, metavar="SECONDS", help="the most time to connect, or to catch up [120]")
    parser.add_argument("--shared-address", action="store_true", help="all clients have the same source address, as behind NAT")
    parser.add_argument("--no-etcd", action="store_true", help="measure only Coracle")
    parser.add_argument("--no-limits", action="store_true", help="use no cgroups")
    options = parser.parse_args(arguments)
    options.free_ports = free_ports
    options.generator = kubernetes.go_build("fleetbench", "./fleetbench")
    return options


def main():
    clusters.clean_up_on_sigterm()
    options = prepare(sys.argv[1:])
    etcd = None if options.no_etcd else os.path.abspath(os.environ.get("ETCD_BINARY") or kubernetes.build_etcd())
    print(f"{'Coracle':>50}{'etcd':>10}   goal")
    is_good = True
    for name in options.rows or ROWS:
        row = ROWS[name]
        limit = f", in {row.limit_mib:,} MiB" if row.limit_mib and not options.no_limits else ""
        print(f"{name}: {row.client_count(options):,} {row.text}{limit}", flush=True)
        ours = measure(row, [os.path.abspath(os.environ["CORACLE_BINARY"]), "etcd"], options)
        is_good &= report(row, ours, measure(row, [etcd], options) if etcd else {})
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
