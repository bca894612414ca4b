"""The sections of the benchmark. Each is a method of Bench, and is listed in SECTIONS in run.py."""

import http.client
import json
import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
import tempfile
import time

from bench.clusters import (
    Certificates,
    Coracle,
    Etcd,
    bytes_read,
    cpu_nanoseconds,
    cpu_seconds,
    quietly,
    request,
    resident_bytes,
    thread_nanoseconds,
    wait_for,
    wait_for_fast,
    wait_until_idle,
)
from bench.load import (
    KEYS,
    OUTSTANDING_64,
    OUTSTANDING_1000,
    ROOT,
    VALUE_BYTES,
    HandshakeFlood,
    SteadyPuts,
    bench_command,
    coracle_bench,
    fill,
    fill_over_grpc,
    value_is_right,
)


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
        cluster = kind(os.path.join(directory or self.directory, name), size, [binary], certificates)
        self.clusters.append(cluster)
        return cluster

    def say(self, text):
        print(text, flush=True)

    def cleanup(self):
        for cluster in self.clusters:
            cluster.remove()
        shutil.rmtree(self.directory, ignore_errors=True)

    def floor(self):
        out = subprocess.run([self.floor_binary, self.directory], capture_output=True, text=True, check=True).stdout
        return tuple(float(x) for x in out.split())

    def measure_grpc(self, cluster, seconds, arguments, offset=0):
        """Sends the load to the leader, or to the member `offset` positions after it."""
        leader = cluster.leader()
        endpoints = ",".join(f"127.0.0.1:{cluster.api[(leader + offset + i) % cluster.size]}" for i in range(cluster.size))
        pids = [p.pid for p in cluster.processes]
        wait_until_idle(pids)
        before = [cpu_seconds(p) for p in pids]
        result = coracle_bench(self.binary, endpoints, seconds, *cluster.client_flags(), *arguments)
        used = [(cpu_seconds(p) - b) * 1e6 / result["count"] for p, b in zip(pids, before)]
        result["leader_us"] = used.pop(leader)
        result["followers_us"] = used
        return result

    def show(self, what, name, result):
        followers = ", ".join(f"{x:.1f}" for x in result["followers_us"])
        total = result["leader_us"] + sum(result["followers_us"])
        self.say(f"| {what} | {name} | {result['per_second']:,.0f} | {result['p50_ms']:.2f}, {result['p99_ms']:.2f} | "
                 f"{total:.1f} = {result['leader_us']:.1f} + {followers} |")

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
            fill_over_grpc(self.binary, cluster.api[0], keys)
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
            formats = {"seconds": ".2f", "cpu_seconds": ".2f", "read_mb": ".0f", "resident_mb": ".0f"}
            columns = ([f"{row[name]:{form}}" for row in rows] for name, form in formats.items())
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

    def quotas(self):
        """Measures how long the requests of other clients take while quotas are set on ten million keys."""
        prefixes, keys_each = 100 if self.options.quick else 2000, 5000
        cluster = self.cluster(Coracle, 1, "quotas")
        cluster.flags = [f"--max-txn-ops={keys_each}"]
        cluster.start_all()

        def call(expected, method, path, body=None):
            status, response = cluster.request(0, method, path, body, 60)
            if status != expected:
                raise SystemExit(f"bench/run.py: {method} {path}: {status} {response!r}")

        transaction = json.dumps({"then": [{"op": "put", "k": f"/x/PREFIX/{i:04}", "v": "x"} for i in range(keys_each)]})
        for prefix in range(prefixes):
            call(200, "POST", "/v1/txn", transaction.replace("PREFIX", f"{prefix:04}"))
        wait_until_idle(cluster.pids())

        self.say(f"\n| 30 times, on {prefixes * keys_each:,} keys | the server's CPU for each, ms | gets beside it: median, longest, ms | puts |")
        self.say("| --- | --- | --- | --- |")
        rows = self.results["quotas"] = {}

        def measure(what, action):
            clients = [subprocess.Popen([self.binary, "bench", f"--op={op}", "--connections=1", "--rate=50", "--keys=10", "--duration=5", "--fill",
                                         "--keep", "--quiet", "--json", f"--endpoints=127.0.0.1:{cluster.api[0]}"], stdout=subprocess.PIPE)
                       for op in ("get", "put")]
            time.sleep(0.5)
            cpu_ns = []
            for i in range(30):
                used = cpu_nanoseconds(cluster.pids()[0])
                action(i)
                cpu_ns.append(cpu_nanoseconds(cluster.pids()[0]) - used)
                time.sleep(0.1)
            gets, puts = (json.loads(client.communicate()[0].splitlines()[-1])["latency_us"] for client in clients)
            rows[what] = {"cpu_ns": cpu_ns, "get_us": gets, "put_us": puts}
            waits = " | ".join(f"{latency['p50'] / 1000:.1f}, {latency['max'] / 1000:.1f}" for latency in (gets, puts))
            self.say(f"| {what} | {statistics.median(cpu_ns) / 1e6:.1f} | {waits} |")

        def set_quota(pattern, keys, i):
            """Sets a new quota, and checks that it has counted all keys."""
            if i > 0:
                call(200, "DELETE", f"/v1/quotas?prefix={pattern}")
            call(200, "PUT", f"/v1/quotas?prefix={pattern}&keys={keys}")
            call(507, "POST", *cluster.put_request("/x/0000/new", "x"))

        measure("nothing", lambda _: None)
        measure("set /x/", lambda i: set_quota("/x/", prefixes * keys_each, i))
        call(200, "DELETE", "/v1/quotas?prefix=/x/")
        measure("set /x/*/", lambda i: set_quota("/x/*/", keys_each, i))
        measure("list", lambda _: call(200, "GET", "/v1/quotas"))
        cluster.stop()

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
        from support import cluster as e2e  # provides networks that can be partitioned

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
        from support import cluster as e2e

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
                               [*added.stdout.split()[-2:], "--listen-host=0.0.0.0", "--trusted-network", "--learner", "--serve-clients"],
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
        start_archiver(endpoints[0], "base backup completed")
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

    def flood(self):
        """Measures puts on existing TLS connections, before and during a flood of handshakes. Prints the medians of all rounds."""
        certificates = Certificates(os.path.join(self.directory, "certs"), self.binary)
        self.say("\n| 80 puts/s with TLS | p50, p99 ms before | during a flood of handshakes | handshakes/s |")
        self.say("| --- | --- | --- | --- |")
        for kind in [Coracle] + ([Etcd] if self.etcd_binary else []):
            cluster = self.cluster(kind, 1, "flood-" + kind.name, certificates=certificates)
            cluster.start_all()
            rounds = self.results["flood " + kind.name] = [self.flood_round(cluster) for _ in range(1 if self.options.quick else 5)]
            cluster.stop()
            p50, p99, flood_p50, flood_p99, handshakes = map(statistics.median, zip(*rounds))
            self.say(f"| {kind.name} | {p50:.1f}, {p99:.1f} | {flood_p50:.1f}, {flood_p99:.1f} | {handshakes:,.0f} |")

    def flood_round(self, cluster):
        """Returns the median and p99 in ms before the flood, the same during it, and the handshakes a second."""
        seconds, flood = 1 if self.options.quick else 3, HandshakeFlood(cluster)
        with SteadyPuts(cluster, 0, 0.05) as load:
            time.sleep(seconds)
            with flood:
                began = time.monotonic()
                time.sleep(seconds)
                ended = time.monotonic()
        latencies = [load.percentile(percent, *span) for span in ((0, began), (began, ended)) for percent in (50, 99)]
        return [*latencies, flood.count.value / (ended - began)]
