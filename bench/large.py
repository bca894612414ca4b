"""Measures what lists, watch events and puts of large values cost one member over TLS, above all on Coracle's core thread.

The floor is what it costs to only encrypt the same bytes with OpenSSL, and to send them in large pieces. Stores and floor take turns, so that a
change of the machine's speed affects all alike.
"""

import base64
import json
import os
import pathlib
import random
import socket
import ssl
import statistics
import subprocess
import time

from bench.clusters import Certificates, Coracle, Etcd, cpu_nanoseconds, wait_until_idle
from bench.load import coracle_bench
from support.real_etcd import build_programs

MB = 1_000_000
LARGE_VALUE_BYTES, SMALL_VALUE_BYTES, PUT_VALUE_BYTES = 10_000, 256, 256 * 1024
PUTS_PER_TXN = 100
GROUP_VALUES, WORD_BYTES, CHANGED_SHARE = 30, 10, 0.05
FLOOR_PIECE_BYTES = 250_000
WATCHERS = 10


def similar_values(count, source):
    """Like the pods of a Deployment, each group of values differs in only a few words."""
    vocabulary = [source.randbytes(WORD_BYTES // 2).hex().encode() for _ in range(400)]
    for _ in range(count // GROUP_VALUES):
        common = source.choices(vocabulary, k=LARGE_VALUE_BYTES // WORD_BYTES)
        for _ in range(GROUP_VALUES):
            yield b"".join(source.randbytes(WORD_BYTES // 2).hex().encode() if source.random() < CHANGED_SHARE else word for word in common)


def make_lists(megabytes):
    """Returns the values of each list, by its name."""
    source, count = random.Random(1), megabytes * MB // LARGE_VALUE_BYTES
    return {
        "random values of 10 kB": [source.randbytes(LARGE_VALUE_BYTES) for _ in range(count)],
        "similar values of 10 kB": list(similar_values(count, source)),
        "values of 256 B": [source.randbytes(SMALL_VALUE_BYTES) for _ in range(20 * count)],
    }


def store_list(cluster, name, values):
    def encoded(data):
        return base64.b64encode(data).decode()

    puts = [{"request_put": {"key": encoded(f"{name}/{number:07}".encode()), "value": encoded(value)}} for number, value in enumerate(values)]
    for first in range(0, len(puts), PUTS_PER_TXN):
        status, body = cluster.request(0, "POST", "/v3/kv/txn", json.dumps({"success": puts[first : first + PUTS_PER_TXN]}), 60)
        if status != 200:
            raise SystemExit(f"bench/run.py: {cluster.name} has rejected a transaction: {body}")


def cpu_ms(cluster):
    """Returns the CPU time of the process, and that of its first thread, which is Coracle's core thread."""
    (pid,) = cluster.pids()
    return cpu_nanoseconds(pid) / 1e6, int(pathlib.Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e6


def cost_per_mb(cluster, load):
    """`load` returns how many bytes it has transferred."""
    before = cpu_ms(cluster)
    megabytes = load(cluster) / MB
    return [(end - start) / megabytes for start, end in zip(before, cpu_ms(cluster))]


def floor_per_mb(certificates, megabytes):
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(f"{certificates.directory}/n0.crt", f"{certificates.directory}/n0.key")
    requests, responses = ssl.MemoryBIO(), ssl.MemoryBIO()
    sender = server.wrap_bio(requests, responses, server_side=True)
    receiver = certificates.context().wrap_bio(responses, requests, server_hostname="127.0.0.1")
    while sender.version() is None:
        for side in receiver, sender:
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as connection:
        with listener.accept()[0] as accepted:
            sink = subprocess.Popen("cat", stdin=accepted, stdout=subprocess.DEVNULL)
        piece, began = os.urandom(FLOOR_PIECE_BYTES), time.thread_time()
        for _ in range(megabytes * MB // FLOOR_PIECE_BYTES):
            sender.write(piece)
            connection.sendall(responses.read())
        seconds = time.thread_time() - began
    sink.wait()
    return 1000 * seconds / megabytes


def make_loads(bench, names, megabytes):
    """Returns the functions for cost_per_mb, by their names."""
    etcdctl = build_programs() / "etcdctl"

    def lists(name):
        def load(cluster):
            flags = f"--endpoints={cluster.url(0)}", *cluster.client_flags(), "--command-timeout=60s", "--write-out=protobuf"
            return len(subprocess.run([etcdctl, "get", "--prefix", f"{name}/", *flags], capture_output=True, check=True).stdout)

        return load

    def sends(value_bytes, copies, *arguments):
        count = megabytes * MB // value_bytes // copies
        shape = f"--value-size={value_bytes}", f"--count={count}", "--connections=4", *arguments

        def load(cluster):
            coracle_bench(bench.binary, cluster.url(0), 1, *cluster.client_flags(), *shape)
            return count * copies * value_bytes

        return load

    watch = "--op=watch", "--keys=1", f"--watchers={WATCHERS}"
    return {
        **{f"list, {name}": lists(name) for name in names},
        f"watch events of 10 kB, with their puts, to {WATCHERS} watchers": sends(LARGE_VALUE_BYTES, WATCHERS, *watch),
        "puts of 256 KiB": sends(PUT_VALUE_BYTES, 1, "--op=put", "--keys=16"),
    }


def large(bench):
    megabytes, rounds = (15, 3) if bench.options.quick else (51, 7)
    certificates, lists = Certificates(os.path.join(bench.directory, "large-certs"), bench.binary), make_lists(megabytes)
    clusters = [bench.cluster(kind, 1, f"large-{kind.name}", certificates=certificates) for kind in [Coracle] + [Etcd] * bool(bench.etcd_binary)]
    for cluster in clusters:
        cluster.start_all()
        for name, values in lists.items():
            store_list(cluster, name, values)

    bench.say("\n| CPU ms for each MB over TLS | floor | Coracle | its core thread | times the floor | MB/s of one core thread | etcd |")
    bench.say("| --- | --- | --- | --- | --- | --- | --- |")
    for name, load in make_loads(bench, lists, megabytes).items():
        wait_until_idle([pid for cluster in clusters for pid in cluster.pids()])
        samples = [[floor_per_mb(certificates, megabytes), *(ms for cluster in clusters for ms in cost_per_mb(cluster, load))] for _ in range(rounds)]
        floor, process, core, *etcd = map(statistics.median, zip(*samples))
        bench.results[f"large, {name}"] = {"floor_ms": floor, "process_ms": process, "core_thread_ms": core, "etcd_ms": etcd[:1]}
        peer = f"{etcd[0]:.2f}" if etcd else ""
        bench.say(f"| {name} | {floor:.2f} | {process:.2f} | {core:.2f} | {core / floor:.2f} | {1000 / core:,.0f} | {peer} |")
    for cluster in clusters:
        cluster.stop()
