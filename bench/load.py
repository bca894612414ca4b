"""Load generators for the benchmarks, and checks of the data that they wrote."""

import json
import multiprocessing
import os
import random
import socket
import ssl
import string
import subprocess
import threading
import time

from bench.clusters import connect

KEYS = 1_000_000
VALUE_BYTES = 256
OUTSTANDING_64 = ["--connections=16", "--outstanding=4"]  # arguments of `coracle bench`
OUTSTANDING_1000 = ["--connections=100", "--outstanding=10"]
ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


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
    return {"per_second": result["per_second"], "count": result["count"],
            "p50_ms": result["latency_us"]["p50"] / 1000, "p99_ms": result["latency_us"]["p99"] / 1000}


def fill_over_grpc(binary, port, keys):
    """Puts each key of `coracle bench` once."""
    subprocess.run([binary, "bench", "--grpc", "--op=fill", *OUTSTANDING_1000, "--quiet", "--keep", "--target=first", "--timeout=30000",
                    f"--keys={keys}", f"--value-size={VALUE_BYTES}", f"--endpoints=127.0.0.1:{port}"], check=True, capture_output=True)


TEXT = "".join(random.Random(0).choices(string.ascii_letters + string.digits + "-_", k=65536))  # `fill` cuts its values from it


def value_is_right(number, value):
    if len(value) != VALUE_BYTES or int(value[:12]) != number:
        return False
    offset = int(value[12:18])
    return value[18:] == TEXT[offset - 1:offset - 1 + VALUE_BYTES - 18]


def fill(port, keys=KEYS, connections=32, batch=32):
    """Writes each key once, with pipelined REST requests."""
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
