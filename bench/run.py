#!/usr/bin/env python3
"""Measures Coracle and etcd in the same run. `./dev bench` builds what is needed and runs this program.

    bench/run.py [--quick] [--json FILE] [SECTION ...]

Sections: throughput, grpc, watch, latency, memory, resident, restart, ranges, failover, replace, cables, far, idle, first, witness, steady, archive, tls.
Without names, all sections run. Environment: CORACLE_BINARY, BENCH_FLOOR (programs), ETCD_BINARY (etcd; without it, puts, gets,
watches and latency measure only Coracle). Everything runs on loopback, in a directory that is removed at the end. The sections
cables and far need root, for network namespaces.
"""

import argparse
import base64
import http.client
import json
import multiprocessing
import os
import platform
import random
import re
import shutil
import signal
import socket
import ssl
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time

KEYS = 1_000_000
VALUE_BYTES = 256
OUTSTANDING_64 = ["--connections=16", "--outstanding=4"]  # arguments of `coracle bench`
OUTSTANDING_1000 = ["--connections=100", "--outstanding=10"]
TICKS = os.sysconf("SC_CLK_TCK")
HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(HERE)


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    for s in sockets:
        s.bind(("127.0.0.1", 0))
    ports = [s.getsockname()[1] for s in sockets]
    for s in sockets:
        s.close()
    return ports


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat") as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def thread_nanoseconds(pid):
    """Returns the CPU time of the process's threads by name. The core thread is named after the binary."""
    kinds = {}
    for task in os.listdir(f"/proc/{pid}/task"):
        with open(f"/proc/{pid}/task/{task}/comm") as f:
            kind = f.read().strip().split("-")[0]
        with open(f"/proc/{pid}/task/{task}/schedstat") as f:
            kinds[kind] = kinds.get(kind, 0) + int(f.read().split()[0])
    return kinds


def cpu_nanoseconds(pid):
    return sum(thread_nanoseconds(pid).values())


def wait_until_idle(pids):
    """A member that was stopped during a snapshot restarts that snapshot. This work must not be attributed to the next load."""
    def is_idle():
        before = sum(map(cpu_seconds, pids))
        time.sleep(0.5)
        return sum(map(cpu_seconds, pids)) - before < 0.05
    wait_for(is_idle, 120, "idle members")


def resident_bytes(pid):
    with open(f"/proc/{pid}/status") as f:
        return int(re.search(r"VmRSS:\s+(\d+) kB", f.read()).group(1)) * 1024


def bytes_read(pid):
    """Returns the number of bytes that the process has read from the disk."""
    with open(f"/proc/{pid}/io") as f:
        return int(re.search(r"^read_bytes: (\d+)", f.read(), re.MULTILINE).group(1))


def connect(port, timeout, tls=None):
    """Connects with TLS if an ssl.SSLContext is given."""
    if tls is None:
        return http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    return http.client.HTTPSConnection("127.0.0.1", port, timeout=timeout, context=tls)


def request(port, method, path, body=None, timeout=5, tls=None):
    connection = connect(port, timeout, tls)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def wait_for(condition, timeout, what):
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        try:
            value = condition()
            if value:
                return value
        except (OSError, http.client.HTTPException, ValueError):
            pass
        time.sleep(0.02)
    raise SystemExit(f"bench/run.py: timed out waiting for {what}")


class Certificates:
    """A CA, with certificates for the members n0, n1 and n2 and for the client `root`."""

    def __init__(self, directory, binary):
        self.directory = directory
        subprocess.run([binary, "cert", "init", "n0", "n1", "n2", f"--cert-dir={directory}"], check=True, capture_output=True)

    def member_flags(self, name):
        """Returns flags that both stores accept, for clients and for the other members."""
        return [f"--{side}{flag}" for side in ("", "peer-") for flag in (
            f"cert-file={self.directory}/{name}.crt", f"key-file={self.directory}/{name}.key",
            f"trusted-ca-file={self.directory}/ca.crt", "client-cert-auth")]

    def client_flags(self):
        return [f"--cacert={self.directory}/ca.crt", f"--cert={self.directory}/root.crt", f"--key={self.directory}/root.key"]

    def context(self, protocol="http/1.1"):
        context = ssl.create_default_context(cafile=f"{self.directory}/ca.crt")
        context.set_alpn_protocols([protocol])
        context.load_cert_chain(f"{self.directory}/root.crt", f"{self.directory}/root.key")
        return context


class Coracle:
    name = "coracle"
    put_script = "coracle_put.lua"
    get_script = "coracle_get.lua"

    def __init__(self, directory, size, binary, certificates=None):
        self.directory, self.size, self.binary = directory, size, binary
        self.certificates = certificates  # None if there is no TLS
        self.tls = certificates and certificates.context()
        self.scheme = "https" if certificates else "http"
        self.flags = []
        self.api, self.rpc = free_ports(2 * size)[:size], None
        ports = free_ports(2 * size)
        self.api, self.rpc = ports[:size], ports[size:]
        self.processes = [None] * size
        os.makedirs(directory)
        members = [{"node_id": f"n{i}", "rpc_url": f"127.0.0.1:{self.rpc[i]}", "api_url": f"127.0.0.1:{self.api[i]}"}
                   for i in range(size)]
        self.members = os.path.join(directory, "cluster.json")
        with open(self.members, "w") as f:
            json.dump(members, f)
        self.secret = os.path.join(directory, "secret")
        with open(os.open(self.secret, os.O_CREAT | os.O_WRONLY, 0o600), "w") as f:
            f.write(os.urandom(32).hex())

    def start(self, i):
        command = [self.binary, "serve", f"--id=n{i}", f"--api-port={self.api[i]}", f"--rpc-port={self.rpc[i]}",
                   f"--data-dir={self.directory}/n{i}", f"--cluster-secret-file={self.secret}", *self.flags, *self.tls_flags(i)]
        if self.size > 1:
            command.append(f"--cluster-config-path={self.members}")
        log = open(f"{self.directory}/n{i}.log", "a")
        self.processes[i] = subprocess.Popen(command, stderr=log, stdout=log)
        log.close()

    def tls_flags(self, i):
        return self.certificates.member_flags(f"n{i}") if self.certificates else []

    def client_flags(self):
        return self.certificates.client_flags() if self.certificates else []

    def request(self, i, method, path, body=None, timeout=5):
        return request(self.api[i], method, path, body, timeout, self.tls)

    def start_all(self):
        for i in range(self.size):
            self.start(i)
        self.wait_ready()

    def wait_ready(self):
        wait_for(lambda: self.request(0, "POST", "/v1/data", '{"k":"ready","v":"1"}')[0] == 200, 30, "a leader")
        for i in range(self.size):  # a member that still reads its snapshot would distort the measured time
            wait_for(lambda: self.request(i, "GET", "/readyz")[0] == 200, 30, "all members")

    def leader(self):
        def find_leader():
            for i in range(self.size):
                if self.processes[i] is None:
                    continue
                try:
                    status = json.loads(self.request(i, "GET", "/v1/cluster", timeout=1)[1])
                except (OSError, http.client.HTTPException):
                    continue
                if status["role"] == "leader":
                    return i + 1
            return None
        return wait_for(find_leader, 30, "a leader") - 1

    def url(self, i):
        return f"{self.scheme}://127.0.0.1:{self.api[i]}"

    def pids(self):
        return [p.pid for p in self.processes if p is not None]

    def kill(self, i):
        self.processes[i].kill()
        self.processes[i].wait()
        self.processes[i] = None

    def stop(self):
        for p in self.processes:
            if p is not None:
                p.terminate()
        for p in self.processes:
            if p is not None:
                p.wait()

    def put_request(self, key, value):
        return "/v1/data", json.dumps({"k": key, "v": value})

    def try_put(self, i, key, value, timeout=1):
        return self.request(i, "POST", *self.put_request(key, value), timeout)[0] == 200

    def set_aside(self, dead):
        """Moves the dead member's data away, as if it were on another machine. Removing that much data would delay the syncs of
        the other members."""
        os.rename(f"{self.directory}/n{dead}", f"{self.directory}/n{dead}-before")

    def replace(self, dead, by):
        """Replaces a dead member by an empty node. Returns when the new member votes."""
        def members():
            return json.loads(self.request(by, "GET", "/v1/cluster")[1])["members"]
        old = {member["member_id"] for member in members()}
        self.set_aside(dead)
        log = open(f"{self.directory}/n{dead}.log", "a")
        self.processes[dead] = subprocess.Popen(
            [self.binary, "serve", f"--id=n{dead}", f"--api-port={self.api[dead]}", f"--rpc-port={self.rpc[dead]}",
             f"--data-dir={self.directory}/n{dead}", f"--join=127.0.0.1:{self.rpc[by]}", f"--cluster-secret-file={self.secret}",
             *self.flags], stderr=log, stdout=log)
        log.close()
        wait_for(lambda: any(m["member_id"] not in old and not m["learner"] and "joining" not in m for m in members()), 300, "a vote")

    def get(self, i, key):
        status, body = self.request(i, "GET", f"/v1/data/{key}")
        return json.loads(body)["v"] if status == 200 else None


class Etcd(Coracle):
    name = "etcd"
    put_script = "etcd_put.lua"
    get_script = "etcd_get.lua"

    def start(self, i, state="new"):
        cluster = ",".join(f"n{j}={self.scheme}://127.0.0.1:{self.rpc[j]}" for j in range(self.size))
        log = open(f"{self.directory}/n{i}.log", "a")
        self.processes[i] = subprocess.Popen(
            [self.binary, "--name", f"n{i}", "--data-dir", f"{self.directory}/n{i}",
             "--listen-client-urls", self.url(i),
             "--advertise-client-urls", self.url(i),
             "--listen-peer-urls", f"{self.scheme}://127.0.0.1:{self.rpc[i]}",
             "--initial-advertise-peer-urls", f"{self.scheme}://127.0.0.1:{self.rpc[i]}",
             "--initial-cluster", cluster, "--initial-cluster-state", state, "--quota-backend-bytes", "8589934592", "--log-level", "error",
             *self.tls_flags(i)],
            stderr=log, stdout=log)
        log.close()

    def wait_ready(self):
        wait_for(lambda: self.try_put(0, "ready", "1"), 30, "etcd's leader")

    def leader(self):
        for i in range(self.size):
            status = json.loads(self.request(i, "POST", "/v3/maintenance/status", "{}")[1])
            if status["header"]["member_id"] == status["leader"]:
                return i
        raise SystemExit("bench/run.py: etcd has no leader")

    def put_request(self, key, value):
        return "/v3/kv/put", json.dumps({"key": base64.b64encode(key.encode()).decode(),
                                         "value": base64.b64encode(value.encode()).decode()})

    def replace(self, dead, by):
        """Follows etcd's manual: remove the dead member, add a learner, start it, promote it."""
        def call(what, body):
            status, reply = self.request(by, "POST", f"/v3/cluster/member/{what}", json.dumps(body), 30)
            return json.loads(reply) if status == 200 else None
        old = next(member["ID"] for member in call("list", {})["members"] if member["name"] == f"n{dead}")
        wait_for(lambda: call("remove", {"ID": old}), 30, "the removal")
        peers = [f"http://127.0.0.1:{self.rpc[dead]}"]
        new = wait_for(lambda: call("add", {"peerURLs": peers, "isLearner": True}), 30, "the learner")["member"]["ID"]
        self.set_aside(dead)
        self.start(dead, "existing")
        wait_for(lambda: call("promote", {"ID": new}), 300, "a vote")

    def get(self, i, key):
        body = json.dumps({"key": base64.b64encode(key.encode()).decode()})
        reply = json.loads(self.request(i, "POST", "/v3/kv/range", body)[1])
        return base64.b64decode(reply["kvs"][0]["value"]).decode() if "kvs" in reply else None


def wrk(url, script, connections, seconds, threads):
    out = subprocess.run(["wrk", f"-t{threads}", f"-c{connections}", f"-d{seconds}s", "--latency",
                          "-s", f"bench/wrk/{script}", url], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    if "Non-2xx" in out and script.endswith("put.lua"):
        raise SystemExit(f"bench/run.py: requests failed\n{out}")
    scale = {"us": 1e-3, "ms": 1, "s": 1e3}

    def latency(percent):
        number, unit = re.search(rf"{percent}%\s+([\d.]+)(us|ms|s)", out).groups()
        return float(number) * scale[unit]
    return {"per_second": float(re.search(r"Requests/sec:\s+([\d.]+)", out).group(1)),
            "count": int(re.search(r"(\d+) requests in", out).group(1)),
            "p50_ms": latency(50), "p99_ms": latency(99)}


def bench_command(binary, endpoints, seconds, *arguments):
    """Returns a `coracle bench` command that uses gRPC and sends everything to the first endpoint."""
    return [binary, "bench", "--grpc", "--target=first", "--json", "--quiet", "--keep", "--timeout=30000", f"--duration={seconds}",
            f"--keys={KEYS}", f"--value-size={VALUE_BYTES}", f"--endpoints={endpoints}", *arguments]


def coracle_bench(binary, endpoints, seconds, *arguments):
    out = subprocess.run(bench_command(binary, endpoints, seconds, *arguments), capture_output=True, text=True)
    if out.returncode != 0:
        raise SystemExit(f"bench/run.py: coracle bench failed\n{out.stdout}{out.stderr}")
    results = [json.loads(line) for line in out.stdout.splitlines()]
    result = next(r for r in results if r["operation"] not in ("fill", "verify"))
    return {"per_second": result["per_second"], "count": result["count"], "client_us": result["client_cpu_us"],
            "nodes_us": list(result["node_cpu_us"].values()), "watchers": result.get("watchers"),
            "p50_ms": result["latency_us"]["p50"] / 1000, "p99_ms": result["latency_us"]["p99"] / 1000}


def protobuf_field(number, value):
    """Encodes a field of a short message: bytes, or a number below 128."""
    return bytes([number << 3 | 2, len(value)]) + value if isinstance(value, bytes) else bytes([number << 3, value])


def grpc_call(s, path, message):
    """Sends the first call on a new connection, and returns the size of the response. The response is discarded as fast as
    possible, so the client costs little compared with the server."""
    def frame(kind, flags, stream, payload):
        return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload

    def header(name, value):
        return b"\0" + bytes([len(name)]) + name + bytes([len(value)]) + value

    window = struct.pack(">HI", 4, 2**31 - 1)
    headers = b"".join(header(*field) for field in [
        (b":method", b"POST"), (b":scheme", b"http"), (b":path", path), (b":authority", b"bench"),
        (b"content-type", b"application/grpc"), (b"te", b"trailers")])
    s.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, window) + frame(8, 0, 0, struct.pack(">I", 2**31 - 65536)) +
              frame(1, 4, 1, headers) + frame(0, 1, 1, b"\0" + struct.pack(">I", len(message)) + message))
    reader, total = s.makefile("rb", buffering=1 << 20), 0
    while True:
        head = reader.read(9)
        size, kind, flags = int.from_bytes(head[:3], "big"), head[3], head[4]
        reader.read(size)
        total += size if kind == 0 else 0
        if kind in (0, 1) and flags & 1:
            return total
        if kind in (3, 7):
            raise SystemExit(f"bench/run.py: {path.decode()} was ended by the server")


def make_text():
    alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
    state, out = 12345, []
    for _ in range(65536):
        # Computes the numbers like bench/wrk/common.lua, in double precision.
        state = int(float(state) * 1103515245.0 + 12345.0) % 2147483648
        out.append(alphabet[state // 65536 % 64])
    return "".join(out)


TEXT = make_text()


def value_is_right(number, value):
    if len(value) != VALUE_BYTES or int(value[:12]) != number:
        return False
    offset = int(value[12:18])
    return value[18:] == TEXT[offset - 1:offset - 1 + VALUE_BYTES - 18]


def verify(cluster, samples=2000):
    """Reads random keys through every member. Each value must belong to its key, and all members must agree."""
    found = 0
    for _ in range(samples):
        number = random.randrange(KEYS)
        key = f"key-{number:012d}"
        values = {cluster.get(i, key) for i in range(cluster.size)}
        if len(values) != 1:
            raise SystemExit(f"bench/run.py: {cluster.name}: members differ on {key}")
        value = values.pop()
        if value is None:
            continue
        if not value_is_right(number, value):
            raise SystemExit(f"bench/run.py: {cluster.name}: wrong value of {key}: {value!r}")
        found += 1
    return found


def fill(port, keys=KEYS, connections=32, batch=32):
    """Writes each key once, pipelined, with the same contents as the wrk scripts."""
    def worker(which):
        generator = random.Random(which)
        s = socket.create_connection(("127.0.0.1", port))
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reader = s.makefile("rb")
        mine = range(which, keys, connections)
        for begin in range(0, len(mine), batch):
            part = []
            for number in mine[begin:begin + batch]:
                offset = generator.randrange(1, 65536 - VALUE_BYTES)
                value = f"{number:012d}{offset:06d}" + TEXT[offset - 1:offset - 1 + VALUE_BYTES - 18]
                body = '{"k":"key-%012d","v":"%s"}' % (number, value)
                part.append("POST /v1/data HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            s.sendall("".join(part).encode())
            for _ in part:
                status = reader.readline()
                if b" 200 " not in status:
                    failures.append(status)
                    return
                length = 0
                while True:
                    line = reader.readline()
                    if line == b"\r\n":
                        break
                    if line.lower().startswith(b"content-length:"):
                        length = int(line.split(b":")[1])
                reader.read(length)
        s.close()
    failures = []
    threads = [threading.Thread(target=worker, args=(i,)) for i in range(connections)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    if failures:
        raise SystemExit(f"bench/run.py: filling failed: {failures[0]!r}")


class Bench:
    def __init__(self, options):
        self.options = options
        self.binary = os.environ.get("CORACLE_BINARY", os.path.join(ROOT, "build/release/coracle"))
        self.floor_binary = os.environ.get("BENCH_FLOOR", os.path.join(ROOT, "build/release/bench/bench_floor"))
        self.etcd_binary = os.environ.get("ETCD_BINARY") or shutil.which("etcd")
        # On the repository's disk and not on a tmpfs, because syncs are part of the measurement.
        os.makedirs(os.path.join(ROOT, "build"), exist_ok=True)
        self.directory = tempfile.mkdtemp(prefix="bench-", dir=os.path.join(ROOT, "build"))
        self.results = {}
        self.clusters = []

    def cluster(self, kind, size, name, directory=None, certificates=None):
        binary = self.binary if kind is Coracle else self.etcd_binary
        cluster = kind(os.path.join(directory or self.directory, name), size, binary, certificates)
        self.clusters.append(cluster)
        return cluster

    def say(self, text):
        print(text, flush=True)

    def cleanup(self):
        for cluster in self.clusters:
            for p in cluster.processes:
                if p is not None and p.poll() is None:
                    p.kill()
                    p.wait()
            shutil.rmtree(cluster.directory, ignore_errors=True)
        shutil.rmtree(self.directory, ignore_errors=True)

    def floor(self):
        out = subprocess.run([self.floor_binary, self.directory], capture_output=True, text=True, check=True).stdout
        return tuple(float(x) for x in out.split())

    def measure(self, cluster, script, connections, seconds, threads):
        return self.measure_load(cluster, lambda leader: wrk(cluster.url(leader), script, connections, seconds, threads))

    def measure_load(self, cluster, load):
        leader = cluster.leader()
        pids = [p.pid for p in cluster.processes]
        wait_until_idle(pids)
        before = [cpu_seconds(p) for p in pids]
        result = load(leader)
        used = [(cpu_seconds(p) - b) * 1e6 / result["count"] for p, b in zip(pids, before)]
        result["leader_us"] = used.pop(leader)
        result["followers_us"] = used
        return result

    def measure_grpc(self, cluster, seconds, arguments, offset=0):
        """Sends the load to the leader, or to the member `offset` positions after it."""
        first = cluster.leader() + offset
        endpoints = ",".join(f"127.0.0.1:{cluster.api[(first + i) % cluster.size]}" for i in range(cluster.size))
        return self.measure_load(cluster, lambda _: coracle_bench(self.binary, endpoints, seconds, *cluster.client_flags(), *arguments))

    def show(self, what, name, result):
        followers = ", ".join(f"{x:.1f}" for x in result["followers_us"])
        total = result["leader_us"] + sum(result["followers_us"])
        self.say(f"| {what} | {name} | {result['per_second']:,.0f} | {result['p50_ms']:.2f}, {result['p99_ms']:.2f} | "
                 f"{total:.1f} = {result['leader_us']:.1f} + {followers} |")

    def throughput(self):
        """Measures puts and gets, in rounds that alternate between Coracle and etcd."""
        seconds = 3 if self.options.quick else 10
        rounds = 1 if self.options.quick else 3
        kinds = [Coracle] + ([Etcd] if self.etcd_binary else [])
        clusters = [self.cluster(kind, 3, "throughput-" + kind.name) for kind in kinds]
        self.say("\n| load, 64 connections | store | requests/s | p50, p99 ms | CPU µs a request: all = leader + followers |")
        self.say("| --- | --- | --- | --- | --- |")
        for what, field in (("put", "put_script"), ("linearizable get", "get_script")):
            samples = {kind.name: [] for kind in kinds}
            for _ in range(rounds):
                for cluster in clusters:
                    # Only one store runs at a time. The other one is stopped and keeps its data.
                    cluster.start_all()
                    if what != "put" and not getattr(cluster, "filled", False):
                        cluster.filled = True
                        if cluster.name == "coracle":
                            fill(cluster.api[cluster.leader()])
                    result = self.measure(cluster, getattr(cluster, field), 64, seconds, 2)
                    samples[cluster.name].append(result)
                    self.show(what, cluster.name, result)
                    if what == "put":
                        result["verified"] = verify(cluster, 200)
                    cluster.stop()
            medians = {n: statistics.median(r["per_second"] for r in rs) for n, rs in samples.items()}
            line = f"{what}: median {medians['coracle']:,.0f}/s"
            if "etcd" in medians:
                line += f", etcd {medians['etcd']:,.0f}/s: {medians['coracle'] / medians['etcd']:.1f} times"
            self.results[what] = {"samples": samples, "medians": medians}
            self.say(f"\n{line}\n")

    def grpc(self):
        """Measures the etcd API, with the same load generator for both stores, in alternating rounds."""
        seconds, rounds = (2, 1) if self.options.quick else (6, 3)
        kinds = [Coracle] + ([Etcd] if self.etcd_binary else [])
        clusters = [self.cluster(kind, 3, "grpc-" + kind.name) for kind in kinds]
        loads = [
            ("put, 1", 0, ["--op=put", "--connections=1"]),
            ("put, 64", 0, ["--op=put", *OUTSTANDING_64]),
            ("put, 1,000", 0, ["--op=put", *OUTSTANDING_1000]),
            ("put through a follower, 64", 1, ["--op=put", *OUTSTANDING_64]),
            ("linearizable range, 64", 0, ["--op=get", *OUTSTANDING_64]),
            ("linearizable range, 1,000", 0, ["--op=get", *OUTSTANDING_1000]),
            ("serializable range, 64", 0, ["--op=get", "--serializable", *OUTSTANDING_64]),
            ("serializable range, 1,000", 0, ["--op=get", "--serializable", *OUTSTANDING_1000]),
            ("compare and put, 64", 0, ["--op=txn", *OUTSTANDING_64]),
            ("lease renewal, 64", 0, ["--op=lease", *OUTSTANDING_64]),
        ]
        self.say("\n| gRPC, outstanding | store | requests/s | p50, p99 ms | CPU µs a request: all = leader + followers |")
        self.say("| --- | --- | --- | --- | --- |")
        summary = ["\n| gRPC, outstanding | throughput | p99 | CPU of all members |", "| --- | --- | --- | --- |"]
        for what, offset, arguments in loads:
            samples = {kind.name: [] for kind in kinds}
            for _ in range(rounds):
                for cluster in clusters:
                    cluster.start_all()
                    result = self.measure_grpc(cluster, seconds, arguments, offset)
                    samples[cluster.name].append(result)
                    self.show(what, cluster.name, result)
                    cluster.stop()
            self.results["grpc: " + what] = samples
            if len(samples) == 2:
                def median(name, value):
                    return statistics.median(value(r) for r in samples[name])

                def ratio(value, over, under):
                    return median(over, value) / max(median(under, value), 1e-9)
                summary.append(
                    f"| {what} | {ratio(lambda r: r['per_second'], 'coracle', 'etcd'):.1f} × | "
                    f"1/{ratio(lambda r: r['p99_ms'], 'etcd', 'coracle'):.1f} | "
                    f"1/{ratio(lambda r: r['leader_us'] + sum(r['followers_us']), 'etcd', 'coracle'):.1f} |")
        self.say("\n".join(summary) + "\n")
        cluster = clusters[0]
        cluster.start_all()
        endpoints = f"127.0.0.1:{cluster.api[cluster.leader()]}"
        coracle_bench(self.binary, endpoints, 1 if self.options.quick else 5, "--op=put", *OUTSTANDING_1000, "--verify")
        self.say(f"{KEYS:,} keys read and checked after a run of puts: all as written\n")
        cluster.stop()

    def watch(self):
        """Measures watchers on a one-member cluster of each store, in alternating rounds."""
        seconds, rounds, many = (2, 1, 10_000) if self.options.quick else (5, 3, 100_000)
        kinds = [Coracle] + ([Etcd] if self.etcd_binary else [])
        one = ["--watchers=1", "--connections=1", "--outstanding=64", "--rate=500"]
        crowd = [f"--watchers={many}", "--connections=10", "--outstanding=6"]
        loads = [
            ("1 watcher, 500 puts/s", one, None),
            ("1,000 watchers that all see each put, 60 puts in flight",
             ["--watchers=1000", "--keys=1", "--connections=10", "--outstanding=6"], None),
            (f"{many:,} watchers of a key each, 500 puts/s", [*crowd, "--rate=500"], None),
            (f"1 watcher, 500 puts/s, while {many:,} others come and catch up with an event each", one, [*crowd, "--fill", "--rate=1"]),
        ]
        self.say("\n| watchers | store | events/s | p50, p99 ms | CPU µs an event | s until all are created, caught up | MB more |")
        self.say("| --- | --- | --- | --- | --- | --- | --- |")
        for n, (what, arguments, others) in enumerate(loads):
            samples = {kind.name: [] for kind in kinds}
            for round_number in range(rounds):
                for kind in kinds:
                    cluster = self.cluster(kind, 1, f"watch-{kind.name}-{n}-{round_number}")
                    cluster.start_all()
                    result = self.measure_watchers(cluster, seconds, arguments, others)
                    samples[kind.name].append(result)
                    watchers = result["watchers"]
                    self.say(f"| {what} | {kind.name} | {result['per_second']:,.0f} | {result['p50_ms']:.2f}, {result['p99_ms']:.2f} | "
                             f"{result['nodes_us'][0]:.2f} | {watchers['made_seconds']:.1f}, {watchers['past_seconds']:.1f} | "
                             f"{sum(watchers['node_bytes'].values()) / 1e6:.1f} |")
                    cluster.stop()
            self.results["watch: " + what] = samples

    def measure_watchers(self, cluster, seconds, arguments, others):
        """Measures watchers. `others` are the arguments for additional watchers that run concurrently. If given, the result reports
        the number, timing and memory of those."""
        endpoints = f"127.0.0.1:{cluster.api[0]}"
        arguments = ["--op=watch", "--value-size=16", *arguments]
        if others is None:
            return coracle_bench(self.binary, endpoints, seconds, *arguments)
        command = bench_command(self.binary, endpoints, 1, "--op=watch", "--value-size=16", *others)
        with subprocess.Popen(command, text=True, stdout=subprocess.PIPE) as process:
            process.stdout.readline()  # now the keys of the watchers exist
            result = coracle_bench(self.binary, endpoints, seconds, *arguments)
            result["watchers"] = json.loads(process.stdout.readline())["watchers"]
        return result

    def latency(self):
        cluster = self.cluster(Coracle, 3, "latency")
        cluster.start_all()
        seconds = 3 if self.options.quick else 8
        rows = []
        for _ in range(1 if self.options.quick else 3):
            sync, trip, _ = self.floor()
            result = self.measure(cluster, cluster.put_script, 1, seconds, 1)
            bound = sync + 2 * trip
            rows.append(result["p50_ms"] * 1000 / bound)
            self.say(f"one connection: put p50 {result['p50_ms'] * 1000:.0f} µs, p99 {result['p99_ms'] * 1000:.0f} µs; sync with "
                     f"three writers {sync:.0f} µs + 2 round trips of {trip:.0f} µs = {bound:.0f} µs: {rows[-1]:.2f} times")
        cluster.stop()
        self.results["latency"] = {"times_the_floor": rows}

    def memory_and_restart(self):
        cluster = self.cluster(Coracle, 1, "one")
        cluster.start_all()
        keys = 100_000 if self.options.quick else KEYS
        payload = keys * (16 + VALUE_BYTES)
        fill(cluster.api[0], keys)
        filled = resident_bytes(cluster.pids()[0])
        self.read_all(cluster, keys)
        read = resident_bytes(cluster.pids()[0])
        bound = payload + 100 * keys + 32 * 1024 * 1024
        self.say(f"{keys:,} keys, one member: resident {filled / 1e6:.0f} MB, after every key was read {read / 1e6:.0f} MB; "
                 f"bound {bound / 1e6:.0f} MB (payload {payload / 1e6:.0f})")
        self.results["memory"] = {"filled": filled, "read": read, "bound": bound}
        times = []
        for _ in range(3):
            self.to_just_before_a_snapshot(cluster, keys)
            cluster.kill(0)
            began = time.monotonic()
            cluster.start(0)
            wait_for_fast(lambda: cluster.get(0, "key-000000000007") is not None, 60)
            times.append(time.monotonic() - began)
            after = resident_bytes(cluster.pids()[0])
            self.say(f"killed before the next snapshot; start to the first linearizable read: {times[-1]:.2f} s; "
                     f"resident {after / 1e6:.0f} MB")
        cluster.stop()
        self.results["restart"] = {"seconds": times}

    def resident(self):
        """Compares the memory of one member of each store, after the same keys were put through gRPC."""
        keys = 100_000 if self.options.quick else KEYS
        samples = self.results["resident"] = {}
        for kind in [Coracle] + ([Etcd] if self.etcd_binary else []):
            cluster = self.cluster(kind, 1, "resident-" + kind.name)
            cluster.start_all()
            subprocess.run([self.binary, "bench", "--grpc", "--op=fill", *OUTSTANDING_1000, "--quiet", "--keep", "--target=first",
                            f"--keys={keys}", f"--value-size={VALUE_BYTES}", f"--endpoints=127.0.0.1:{cluster.api[0]}"],
                           check=True, capture_output=True)
            samples[kind.name] = resident_bytes(cluster.pids()[0])
            cluster.stop()
        self.say(f"resident with {keys:,} keys: " + ", ".join(f"{name} {size / 1e6:.0f} MB" for name, size in samples.items()))

    def witness(self):
        """Measures a witness's peak memory and disk usage in each of its situations."""
        cluster = self.cluster(Coracle, 3, "witness")
        with open(cluster.members) as f:
            members = json.load(f)
        with open(cluster.members, "w") as f:
            json.dump([*members[:2], members[2] | {"witness": True}], f)
        cluster.start_all()
        keys = 300_000 if self.options.quick else KEYS
        samples = self.results["witness"] = {}

        def record(situation):
            with open(f"/proc/{cluster.processes[2].pid}/status") as f:
                peak = int(re.search(r"VmHWM:\s+(\d+) kB", f.read()).group(1)) * 1024
            with open(f"/proc/{cluster.processes[2].pid}/clear_refs", "w") as f:
                f.write("5")  # resets the peak
            disk = int(subprocess.run(["du", "-sB1", f"{cluster.directory}/n2"], capture_output=True).stdout.split()[0])
            samples[situation] = {"peak": peak, "disk": disk}
            self.say(f"the witness of {keys:,} keys, {situation}: resident at most {peak / 1e6:.1f} MB; {disk / 1e6:.0f} MB on its disk")

        leader = cluster.leader()
        other = 1 - leader
        load = [self.binary, "bench", f"--endpoints=127.0.0.1:{cluster.api[leader]}", "--grpc", "--op=fill", f"--keys={keys}", "--keep", *OUTSTANDING_1000]
        subprocess.run(load, check=True, capture_output=True)
        record("while all is well")
        cluster.kill(other)
        subprocess.run(load, check=True, capture_output=True)
        record("while a data member is away")
        cluster.kill(leader)
        cluster.kill(2)
        cluster.start(2)
        wait_for(lambda: cluster.request(2, "GET", "/v1/cluster")[0] == 200, 60, "the witness")
        record("when it starts")
        cluster.start(other)
        wait_for(lambda: cluster.try_put(other, "back", "1"), 300, "the member that was away")
        record("while it leads")
        cluster.stop()

    def restart(self):
        """Measures a restart of three members with all keys: the time from the kill to the first linearizable read, and the CPU
        time of the core thread."""
        cluster = self.cluster(Coracle, 3, "restart")
        cluster.start_all()
        keys = 100_000 if self.options.quick else KEYS
        fill(cluster.api[cluster.leader()], keys)
        filled = [resident_bytes(pid) / 1e6 for pid in cluster.pids()]
        self.say(f"{keys:,} keys, {keys * (16 + VALUE_BYTES) / 1e6:.0f} MB, are there: resident {', '.join(f'{x:.0f}' for x in filled)} MB")
        samples = {"all members": [], "one follower": []}
        for _ in range(1 if self.options.quick else 3):
            samples["all members"].append(self.kill_and_read(cluster, range(3)))
            follower = (cluster.leader() + 1) % 3
            time.sleep(2)  # let the other members finish their startup work
            samples["one follower"].append(self.kill_and_read(cluster, [follower]))
        self.say(f"\n| {keys:,} keys, killed and started | first linearizable read after s | CPU s of its core thread | MB that it read | resident MB |")
        self.say("| --- | --- | --- | --- | --- |")
        for what, rows in samples.items():
            columns = ([f"{row[name]:{form}}" for row in rows] for name, form in (("seconds", ".2f"), ("cpu_seconds", ".2f"), ("read_mb", ".0f"), ("resident_mb", ".0f")))
            self.say(f"| {what} | {' | '.join(', '.join(column) for column in columns)} |")
        cluster.stop()
        self.results["restart of three"] = samples

    def kill_and_read(self, cluster, members):
        for i in members:
            cluster.kill(i)
        began = time.monotonic()
        for i in members:
            cluster.start(i)
        reader = members[0]
        wait_for_fast(lambda: cluster.get(reader, "key-000000000007") is not None, 120)
        pid = cluster.processes[reader].pid
        return {"seconds": time.monotonic() - began, "cpu_seconds": thread_nanoseconds(pid)["coracle"] / 1e9,
                "read_mb": bytes_read(pid) / 1e6, "resident_mb": resident_bytes(pid) / 1e6}

    def ranges(self):
        """Measures ranges over all keys (the best of several), and how long a put waits meanwhile."""
        cluster = self.cluster(Coracle, 1, "ranges")
        cluster.start_all()
        keys = 100_000 if self.options.quick else KEYS
        fill(cluster.api[0], keys)
        self.measure_ranges(cluster.api[0], cluster.pids()[0], keys)
        cluster.stop()

    def measure_ranges(self, port, pid, keys):
        everything = protobuf_field(1, b"\0") + protobuf_field(2, b"\0")
        variants = {"their count": protobuf_field(9, 1), "100 of them": protobuf_field(3, 100), "all without values": protobuf_field(8, 1),
                "all with values": b"", "all, the newest first": protobuf_field(5, 2) + protobuf_field(6, 3)}
        self.say(f"\n| of {keys:,} keys | MB | ms | the server's CPU, ms | resident MB more | puts beside it: median, longest, ms |")
        self.say("| --- | --- | --- | --- | --- | --- |")
        rows = []
        for what, more in {"nothing": None, **variants}.items():
            before, times, cpu, size = resident_bytes(pid), [], [], 0
            puts = subprocess.Popen([self.binary, "bench", "--op=put", "--connections=1", "--keys=1000", "--duration=4", "--quiet", "--json", "--keep",
                                     f"--endpoints=127.0.0.1:{port}"], stdout=subprocess.PIPE)
            time.sleep(0.5)
            if more is None:
                puts.wait()
            while puts.poll() is None or len(times) < 3 and more is not None:
                began, used = time.monotonic(), cpu_nanoseconds(pid)
                with socket.create_connection(("127.0.0.1", port)) as s:
                    size = grpc_call(s, b"/etcdserverpb.KV/Range", everything + more)
                times.append(time.monotonic() - began)
                cpu.append(cpu_nanoseconds(pid) - used)
            put = {name: microseconds / 1000 for name, microseconds in json.loads(puts.stdout.read())["latency_us"].items()}
            rows.append({"what": what, "bytes": size, "seconds": times, "cpu_ns": cpu, "put_ms": put,
                         "resident_more": resident_bytes(pid) - before})
            self.say(f"| {what} | {size / 1e6:.1f} | {min(times, default=0) * 1000:.1f} | {min(cpu, default=0) / 1e6:.1f} | "
                     f"{rows[-1]['resident_more'] / 1e6:.1f} | {put['p50']:.1f}, {put['max']:.0f} |")
        self.results["ranges"] = rows

    def read_all(self, cluster, keys):
        s = socket.create_connection(("127.0.0.1", cluster.api[0]))
        reader = s.makefile("rb")
        for begin in range(0, keys, 64):
            numbers = range(begin, min(begin + 64, keys))
            s.sendall(b"".join(b"GET /v1/data/key-%012d HTTP/1.1\r\nHost: localhost\r\n\r\n" % n for n in numbers))
            for n in numbers:
                if b" 200 " not in reader.readline():
                    raise SystemExit(f"bench/run.py: key {n} is missing")
                while True:
                    line = reader.readline()
                    if line == b"\r\n":
                        break
                    if line.lower().startswith(b"content-length:"):
                        length = int(line.split(b":")[1])
                body = json.loads(reader.read(length))
                if not value_is_right(n, body["v"]):
                    raise SystemExit(f"bench/run.py: wrong value of key {n}")
        s.close()

    def to_just_before_a_snapshot(self, cluster, keys):
        """Overwrites keys until a snapshot is made, then writes nearly as much log as the next snapshot needs."""
        def made():
            metrics = request(cluster.api[0], "GET", "/metrics")[1].decode()
            return int(float(re.search(r"^coracle_snapshots_made_total (\S+)", metrics, re.M).group(1)))
        begin, count = made(), 0
        while made() == begin and count < 3 * keys:
            fill(cluster.api[0], keys // 20)
            count += keys // 20
        # The next snapshot is due when the log reaches half of the state's size. Stop at 45 %.
        for _ in range(9 if count >= keys // 10 else 0):
            fill(cluster.api[0], keys // 20)

    def failover(self):
        rounds = 5 if self.options.quick else 30
        for how in ("SIGKILL", "SIGSTOP"):
            cluster = self.cluster(Coracle, 3, "failover-" + how)
            cluster.start_all()
            times = []
            for n in range(rounds if how == "SIGKILL" else rounds // 3 + 1):
                leader = cluster.leader()
                others = [i for i in range(3) if i != leader]
                time.sleep(0.3)
                victim = cluster.processes[leader]
                victim.send_signal(signal.SIGKILL if how == "SIGKILL" else signal.SIGSTOP)
                began = time.monotonic()
                wait_for_fast(lambda: any(quietly(cluster.try_put, i, f"failover-{n}", "x", 0.2) for i in others), 30)
                times.append((time.monotonic() - began) * 1000)
                if how == "SIGKILL":
                    victim.wait()
                    cluster.processes[leader] = None
                    cluster.start(leader)
                else:
                    victim.send_signal(signal.SIGCONT)
                wait_for(lambda: all(json.loads(request(p, "GET", "/v1/cluster")[1])["leader"] for p in cluster.api), 30,
                         "all members to know the leader")
            cluster.stop()
            times.sort()
            p99 = times[min(len(times) - 1, int(len(times) * 0.99))]
            self.results["failover " + how] = times
            self.say(f"{how} of the leader, {len(times)} times: until a write succeeds again: median "
                     f"{statistics.median(times):.0f} ms, p99 {p99:.0f} ms, worst {times[-1]:.0f} ms (election timeout 1000 ms)")

    def replace(self):
        """Measures how a new node replaces a lost member while puts continue, with the usual number of keys.

        The data is in memory. On one shared disk, the new member would delay the syncs of the others, which normally have their
        own disks."""
        keys = KEYS // 50 if self.options.quick else KEYS
        self.say(f"\n| {keys:,} keys, a member replaced | new one votes after | longest pause of puts | p99 before, during, after |")
        self.say("| --- | --- | --- | --- |")
        for kind in [Coracle] + ([Etcd] if self.etcd_binary else []):
            memory = tempfile.mkdtemp(prefix="bench-", dir="/dev/shm")
            cluster = self.cluster(kind, 3, "replace-" + kind.name, memory)
            cluster.start_all()
            leader = cluster.leader()
            subprocess.run([self.binary, "bench", "--grpc", "--op=fill", "--connections=16", "--outstanding=32", "--quiet", "--keep", "--target=first",
                            f"--keys={keys}", f"--value-size={VALUE_BYTES}", f"--endpoints=127.0.0.1:{cluster.api[leader]}"],
                           check=True, capture_output=True)
            time.sleep(15)  # wait for the snapshots and compactions that the fill triggered
            victim = next(i for i in range(3) if i != leader)
            with SteadyPuts(cluster, leader) as load:
                time.sleep(10)
                cluster.kill(victim)
                began = time.monotonic()
                cluster.replace(victim, leader)
                ended = time.monotonic()
                time.sleep(10)
            before, during, after = (load.percentile(99, *span) for span in ((0, began), (began, ended), (ended, time.monotonic())))
            pause = load.longest_pause(began)
            self.results["replace " + kind.name] = {"votes_s": ended - began, "pause_ms": pause, "p99_ms": [before, during, after]}
            self.say(f"| {kind.name} | {ended - began:.1f} s | {pause:.0f} ms | {before:.1f}, {during:.1f}, {after:.1f} ms |")
            cluster.stop()
            shutil.rmtree(memory)

    def cables(self):
        """Partitions the leader from the other members by silently dropping its packets."""
        sys.path.insert(0, os.path.join(ROOT, "test", "e2e"))
        import cluster as e2e  # provides networks that can be partitioned

        if not e2e.namespaces_work():
            self.say("cables: network namespaces aren't available, skipped")
            return
        times = []
        with e2e.Network(3) as network, e2e.Cluster(3, network=network) as cluster:
            cluster.start()
            cluster.wait_until_writable()
            for n in range(3 if self.options.quick else 11):
                leader = cluster.wait_for_leader()
                others = [node for node in cluster.nodes if node is not leader]
                time.sleep(0.3)
                network.unplug(cluster.nodes.index(leader))
                began = time.monotonic()

                def writes(node, body={"k": f"cables-{n}", "v": "x"}):
                    try:
                        return node.request("POST", "/v1/data", body, timeout_s=0.2).status == 200
                    except e2e.Unavailable:
                        return False

                wait_for_fast(lambda: any(writes(node) for node in others), 30)
                times.append((time.monotonic() - began) * 1000)
                network.heal()
                cluster.wait_until_writable()
        times.sort()
        self.results["cables"] = times
        self.say(f"leader partitioned, {len(times)} times: until a write succeeds again: median "
                 f"{statistics.median(times):.0f} ms, worst {times[-1]:.0f} ms (election timeout 1000 ms)")

    def far(self):
        """Measures a learner that serves clients, with a round trip of 100 ms between it and three voters."""
        sys.path.insert(0, os.path.join(ROOT, "test", "e2e"))
        import cluster as e2e

        if not e2e.link_delay_works():
            self.say("far: network namespaces aren't available, skipped")
            return
        count = 20 if self.options.quick else 100
        self.results["far"] = {}

        def measure(what, act, times=count):
            took = []
            for _ in range(times):
                began = time.monotonic()
                act()
                took.append((time.monotonic() - began) * 1000)
            took.sort()
            self.results["far"][what] = took
            self.say(f"far, {what}: median {statistics.median(took):.2f} ms, 99th percentile {took[len(took) * 99 // 100]:.2f} ms")

        def send(client, method, query=""):
            response = client.request(method, f"/v1/data/far{query}", b"x" * VALUE_BYTES if method == "PUT" else None)
            if response.status != 200:
                raise SystemExit(f"bench/run.py: {response}")

        with e2e.Network(4) as network, e2e.Cluster(3, network=network) as cluster:
            network.add_link_delay(3, 0.1)
            cluster.start().wait_until_writable()
            leader = cluster.wait_for_leader()
            with leader.client() as near:
                measure("write at the leader, without the learner", lambda: send(near, "PUT"), 10 * count)
            added = e2e.coracle("member", "add", f"{network.peer_address(3)}:6666", "--learner", "--force", f"--endpoints={leader.endpoint()}")
            learner = e2e.Node("far", cluster.directory / "far", (network.client_address(3), 7777), (network.peer_address(3), 6666),
                               [*added.stdout.split()[-2:], "--listen-host=0.0.0.0", "--learner", "--serve-clients"],
                               network.prefix(3))
            cluster.nodes.append(learner)
            learner.start()
            e2e.wait_until_writable(learner)
            with leader.client() as near, learner.client() as far:
                measure("write at the leader", lambda: send(near, "PUT"), 10 * count)
                measure("write through the learner", lambda: send(far, "PUT"))
                measure("serializable read at the learner", lambda: send(far, "GET", "?serializable=true"), 100 * count)
                measure("linearizable read at the learner", lambda: send(far, "GET"))
                watch = http.client.HTTPConnection(learner.api_host, learner.api_port, timeout=10)
                watch.request("GET", "/v1/watch?key=far")
                events = watch.getresponse()

                def write_and_watch():
                    send(near, "PUT")
                    while b'"far"' not in events.readline():
                        pass

                measure("write at the leader until a watcher at the learner has it", write_and_watch)
                watch.close()

    def idle(self):
        cluster = self.cluster(Coracle, 3, "idle")
        cluster.start_all()
        time.sleep(3)
        seconds = 10 if self.options.quick else 40
        before = [cpu_nanoseconds(p) for p in cluster.pids()]
        time.sleep(seconds)
        shares = [(cpu_nanoseconds(p) - b) / seconds / 1e9 * 100 for p, b in zip(cluster.pids(), before)]
        resident = [resident_bytes(p) / 1e6 for p in cluster.pids()]
        leader = cluster.leader()
        self.say(f"idle, heartbeat 100 ms: leader {shares[leader]:.3f} % of a core, followers "
                 + ", ".join(f"{s:.3f} %" for i, s in enumerate(shares) if i != leader)
                 + "; resident " + ", ".join(f"{r:.1f}" for r in resident) + " MB")
        self.results["idle"] = {"percent": shares, "resident_mb": resident}
        cluster.stop()

    def first(self):
        times = []
        for n in range(3 if self.options.quick else 10):
            cluster = self.cluster(Coracle, 1, f"first-{n}")
            began = time.monotonic()
            cluster.start(0)
            wait_for_fast(lambda: quietly(cluster.try_put, 0, "first", "x"), 10)
            times.append((time.monotonic() - began) * 1000)
            cluster.stop()
        self.results["first"] = times
        self.say(f"a one-member cluster in an empty directory, start until the first write completes: median "
                 f"{statistics.median(times):.1f} ms (best {min(times):.1f}, worst {max(times):.1f})")


    def steady(self):
        """Compares the time of a put at the start of a load and after ten minutes: medians of three times ten seconds."""
        cluster = self.cluster(Coracle, 3, "steady")
        cluster.start_all()
        load = ["--op=put", "--keys=100000", "--rate=10000", *OUTSTANDING_64]

        def syncs():
            metrics = [cluster.request(i, "GET", "/metrics")[1] for i in range(cluster.size)]
            return sum(int(re.search(rb"^etcd_disk_wal_fsync_duration_seconds_count (\d+)", text, re.M).group(1)) for text in metrics)

        def measure():
            before = syncs()
            result = self.measure_grpc(cluster, 10, load)
            return {"cpu_us": result["leader_us"] + sum(result["followers_us"]), "syncs": (syncs() - before) / result["count"],
                    "p50_ms": result["p50_ms"], "p99_ms": result["p99_ms"], "memory_mb": max(map(resident_bytes, cluster.pids())) / 1e6}
        coracle_bench(self.binary, cluster.url(cluster.leader())[7:], 1, "--op=get", "--keys=100000", "--fill")
        samples = {"at the beginning": [measure() for _ in range(3)]}
        self.measure_grpc(cluster, 60 if self.options.quick else 570, load)
        samples["after a minute" if self.options.quick else "after ten minutes"] = [measure() for _ in range(3)]
        self.results["steady"] = samples
        self.say("\n| 10,000 puts/s on 100,000 keys | CPU µs a put, all members | syncs a put, all members | p50, p99 ms | memory of a member |")
        self.say("| --- | --- | --- | --- | --- |")
        for when, rows in samples.items():
            cpu, writes, p50, p99, memory = (statistics.median(row[what] for row in rows) for what in rows[0])
            self.say(f"| {when} | {cpu:.1f} | {writes:.3f} | {p50:.1f}, {p99:.1f} | {memory:.0f} MB |")

    def archive(self):
        """Compares the leader's CPU time for a put without an archiver and with one, in alternating rounds."""
        cluster = self.cluster(Coracle, 3, "archive")
        cluster.start_all()
        leader = cluster.leader()
        endpoints = [cluster.url(i % 3)[7:] for i in range(leader, leader + 3)]
        coracle_bench(self.binary, endpoints[0], 1, "--op=get", "--fill", *OUTSTANDING_1000)
        log = f"{cluster.directory}/archive.log"

        def start_archiver(sources, awaited="writing the archive"):
            command = [self.binary, "archive", f"{cluster.directory}/target", f"--endpoints={sources}"]
            with open(log, "w") as written, open(log) as read:
                cluster.processes.append(subprocess.Popen(command, stderr=written))
                wait_for(lambda: awaited in read.read(), 120, "the archiver")

        def stop_archiver():
            cluster.processes[-1].terminate()
            cluster.processes.pop().wait()

        def revision():
            return json.loads(cluster.request(leader, "GET", "/v1/cluster")[1])["revision"]

        def measure(sources):
            if sources:
                start_archiver(sources)
                time.sleep(0.3)  # it catches up, and moves from the leader to a follower
            before, first = cpu_nanoseconds(cluster.pids()[leader]), revision()
            time.sleep(0.7)
            used, count = cpu_nanoseconds(cluster.pids()[leader]) - before, revision() - first
            if sources:
                stop_archiver()
            return used / count / 1000

        before = cpu_nanoseconds(cluster.pids()[leader])
        start_archiver(endpoints[0], "made a full copy")
        copy_s = (cpu_nanoseconds(cluster.pids()[leader]) - before) / 1e9
        stop_archiver()
        kinds = {"no archiver": None, "an archiver with all endpoints": ",".join(endpoints), "one that only knows the leader": endpoints[0]}
        load = subprocess.Popen(bench_command(self.binary, endpoints[0], 3600, "--op=put", "--rate=5000", *OUTSTANDING_64), stdout=subprocess.DEVNULL)
        cluster.processes.append(load)
        time.sleep(1)
        rounds = [{name: measure(sources) for name, sources in kinds.items()} for _ in range(30 if self.options.quick else 100)]
        load.kill()
        self.results["archive"] = {"rounds": rounds, "copy_cpu_s": copy_s}
        self.say(f"1,000,000 keys, 5,000 puts/s: a base backup costs a member {copy_s:.1f} s of CPU time. The leader's CPU time for a put:")
        for name in kinds:
            low, more, high = statistics.quantiles(100 * (row[name] / row["no archiver"] - 1) for row in rounds)
            self.say(f"  {name}: {statistics.median(row[name] for row in rounds):.1f} µs, {more:+.1f} % "
                     f"(half of the rounds from {low:+.1f} to {high:+.1f})")
        cluster.stop()

    def tls(self):
        """Measures the cost of encryption for both stores, with the same certificates. All clusters run, but only one has load at
        a time."""
        rounds = 1 if self.options.quick else 5
        certificates = Certificates(os.path.join(self.directory, "certs"), self.binary)
        costs, floods = {}, {}

        def record(cluster, measured):
            for what, cost in measured.items():
                costs.setdefault(what, {}).setdefault(f"{cluster.name} {cluster.scheme}", []).append(cost)
        clusters = self.start_with_and_without(certificates, 3)
        for _ in range(rounds):
            for operation, name in (("put", "put"), ("get", "linearizable range")):
                for outstanding, arguments in (("64", OUTSTANDING_64), ("1,000", OUTSTANDING_1000)):
                    for cluster in clusters:
                        # Uses few keys, so that each key exists when it is read.
                        result = self.measure_grpc(cluster, 1 if self.options.quick else 2, [f"--op={operation}", "--keys=1000", *arguments])
                        record(cluster, {f"{name}, {outstanding} outstanding: CPU µs": result["leader_us"] + sum(result["followers_us"])})
        for cluster in clusters:
            cluster.stop()
        clusters = self.start_with_and_without(certificates, 1)
        for cluster in clusters:
            record(cluster, self.connection_costs(cluster))
        for cluster in rounds * [cluster for cluster in clusters if cluster.tls]:
            floods.setdefault(cluster.name, []).append(self.flood(cluster))
        for cluster in clusters:
            cluster.stop()
        self.results["tls"] = {"costs": costs, "floods": floods}
        self.show_tls(costs, floods)

    def start_with_and_without(self, certificates, size):
        clusters = [self.cluster(kind, size, f"tls-{kind.name}-{size}-{'with' if used else 'without'}", certificates=used)
                    for kind in [Coracle] + ([Etcd] if self.etcd_binary else []) for used in (None, certificates)]
        for cluster in clusters:
            cluster.start_all()
        return clusters

    def connection_costs(self, cluster):
        """Measures gRPC clients that connect one after another, send one request, and stay connected. The first ones aren't
        counted, because they include the node's one-time costs."""
        pid, warm, count = cluster.pids()[0], 50, 100 if self.options.quick else 400
        tls = cluster.tls and cluster.certificates.context("h2")
        connections = []
        for number in range(warm + count):
            if number == warm:
                cpu, memory = cpu_nanoseconds(pid), resident_bytes(pid)
            s = socket.create_connection(("127.0.0.1", cluster.api[0]))
            s = tls.wrap_socket(s, server_hostname="127.0.0.1") if tls else s
            connections.append(s)
            grpc_call(s, b"/etcdserverpb.KV/Range", protobuf_field(1, b"ready"))
        costs = {"new connection: CPU µs": (cpu_nanoseconds(pid) - cpu) / 1000 / count,
                 "idle connection: KiB": (resident_bytes(pid) - memory) / 1024 / count}
        for s in connections:
            s.close()
        return costs

    def flood(self, cluster):
        """Measures puts on existing connections, before and during a flood of handshakes: median and p99 in ms, then handshakes a
        second."""
        seconds, flood = 1 if self.options.quick else 3, HandshakeFlood(cluster)
        with SteadyPuts(cluster, 0, 0.05) as load:
            time.sleep(seconds)
            with flood:
                began = time.monotonic()
                time.sleep(seconds)
                ended = time.monotonic()
        latencies = [load.percentile(percent, *span) for span in ((0, began), (began, ended)) for percent in (50, 99)]
        return [*latencies, flood.count.value / (ended - began)]

    def show_tls(self, costs, floods):
        """Prints the medians of all rounds."""
        self.say("\n| without TLS, with it | " + " | ".join(floods) + (" | etcd to coracle, both with it |" if "etcd" in floods else " |"))
        self.say("| --- |" + " --- |" * (2 * len(floods) - 1))
        for what, samples in costs.items():
            medians = {variant: statistics.median(rounds) for variant, rounds in samples.items()}
            cells = []
            for name in floods:
                plain, secured = medians[f"{name} http"], medians[f"{name} https"]
                ratio = f": {secured / plain:.2f} ×" if plain > 0 else ""  # 0 if no new pages were needed
                cells.append(f"{plain:,.1f}, {secured:,.1f}{ratio}")
            if "etcd" in floods:
                ours = medians["coracle https"]
                cells.append(f"{medians['etcd https'] / ours:.1f} ×" if ours > 0 else "")
            self.say(f"| {what} | {' | '.join(cells)} |")
        self.say("\n| 80 puts/s with TLS | p50, p99 ms before | during a flood of handshakes | handshakes/s |")
        self.say("| --- | --- | --- | --- |")
        for name, rounds in floods.items():
            p50, p99, flood_p50, flood_p99, handshakes = map(statistics.median, zip(*rounds))
            self.say(f"| {name} | {p50:.1f}, {p99:.1f} | {flood_p50:.1f}, {flood_p99:.1f} | {handshakes:,.0f} |")


class SteadyPuts:
    """Four connections that each put a key every `interval` seconds until the block ends."""

    def __init__(self, cluster, member, interval=0.01):
        self.interval = interval
        self.done = []  # time and latency in ms of each put
        self.ended = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(cluster, member, which)) for which in range(4)]

    def run(self, cluster, member, which):
        connection = connect(cluster.api[member], 30, cluster.tls)
        connection.connect()
        due = time.monotonic()
        while not self.ended.is_set():
            path, body = cluster.put_request(f"steady-{which}", "x" * VALUE_BYTES)
            connection.request("POST", path, body)
            response = connection.getresponse()
            response.read()
            if response.status == 200:
                self.done.append((time.monotonic(), (time.monotonic() - due) * 1000))
            due += self.interval
            time.sleep(max(0, due - time.monotonic()))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *unused):
        self.ended.set()
        for thread in self.threads:
            thread.join()

    def percentile(self, percent, begin, end):
        times = sorted(milliseconds for at, milliseconds in self.done if begin <= at < end)
        return times[len(times) * percent // 100] if times else float("nan")

    def longest_pause(self, begin):
        times = sorted(at for at, _ in self.done if at >= begin)
        return max(b - a for a, b in zip([begin, *times], times)) * 1000


class HandshakeFlood:
    """A process with 32 clients that start handshakes and disconnect on the server's first byte, until the block exits.

    All clients send the same precomputed ClientHello. So a handshake costs them almost nothing, but costs the server as much as
    a real one."""

    def __init__(self, cluster):
        outgoing = ssl.MemoryBIO()
        try:
            cluster.tls.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
        except ssl.SSLWantReadError:
            pass
        self.port, self.hello = cluster.api[0], outgoing.read()
        self.begun, self.ended = multiprocessing.Event(), multiprocessing.Event()
        self.count = multiprocessing.Value("L", 0)
        self.process = multiprocessing.Process(target=self.run, daemon=True)
        self.process.start()

    def run(self):
        self.begun.wait()
        threads = [threading.Thread(target=self.run_client) for _ in range(32)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def run_client(self):
        while not self.ended.is_set():
            try:
                with socket.create_connection(("127.0.0.1", self.port), timeout=1) as s:
                    s.sendall(self.hello)
                    received = len(s.recv(1))
            except OSError:
                continue  # the server may close connections that wait too long
            with self.count.get_lock():
                self.count.value += received

    def __enter__(self):
        self.begun.set()
        return self

    def __exit__(self, *unused):
        self.ended.set()
        self.process.join()


def quietly(function, *arguments):
    try:
        return function(*arguments)
    except (OSError, http.client.HTTPException):
        return False


def wait_for_fast(condition, timeout):
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.001)
    raise SystemExit("bench/run.py: timed out waiting")


SECTIONS = {"throughput": Bench.throughput, "grpc": Bench.grpc, "watch": Bench.watch, "latency": Bench.latency, "memory": Bench.memory_and_restart, "resident": Bench.resident, "restart": Bench.restart, "ranges": Bench.ranges,
            "failover": Bench.failover, "replace": Bench.replace, "cables": Bench.cables, "far": Bench.far, "idle": Bench.idle, "first": Bench.first,
            "witness": Bench.witness, "steady": Bench.steady, "archive": Bench.archive, "tls": Bench.tls}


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
