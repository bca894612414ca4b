"""How long consistent reads take through a real API server of Kubernetes, while other objects are written.

An API server serves such a read from its cache, once its watch of that kind has reached the store's revision. If the kind is quiet, only a
progress notification tells it so. The store has three members. The API server gets the endpoint of one follower, as under kubeadm, or all three.

A writer replaces a Lease 50 times a second, as 500 kubelets do. The rows are:

    list  lists the ConfigMaps of a namespace 200 times, with random pauses of 30 ms on average
    get   reads one ConfigMap in the same way
    busy  lists each of 20 kinds five times a second, while another client of the store makes 1,000 puts a second
"""

import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import random
import ssl
import statistics
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from bench.clusters import Coracle, Etcd, connect, cpu_seconds, wait_for
from support import kubernetes_module

CLONE_NEWNET = 0x40000000
API_SERVER_PORT = 6443
TOKEN = "a-token-for-the-benchmark"

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
BUSY_KINDS = {
    "/api/v1": ["configmaps", "secrets", "pods", "services", "serviceaccounts", "endpoints", "limitranges", "resourcequotas",
                "persistentvolumeclaims", "podtemplates", "replicationcontrollers"],
    "/apis/apps/v1": ["deployments", "replicasets", "statefulsets", "daemonsets", "controllerrevisions"],
    "/apis/batch/v1": ["jobs", "cronjobs"],
    "/apis/networking.k8s.io/v1": ["ingresses", "networkpolicies"],
}

LEASE_PAUSE_S = 0.018  # with the write itself, about a fiftieth of a second
READ_PAUSE_S = 0.03
BUSY_LISTS_PER_SECOND = 5
BUSY_PUTS_PER_SECOND = 1000
BUSY_WRITER_COUNT = 4
WARM_UP_S = 3


# ---- The API server ----


@contextlib.contextmanager
def private_network():
    """Meanwhile this thread, and the threads and processes that it starts, have only a loopback device of their own."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as outside:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise SystemExit("bench/run.py: kubernetes-reads needs root, for a network namespace")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            libc.setns(outside.fileno(), CLONE_NEWNET)


class Client:
    """One connection to the API server."""

    def __init__(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # the server signs its own certificate
        self.connection = connect(API_SERVER_PORT, 30, tls)

    def call(self, method, path, body=None):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        self.connection.request(method, path, body and json.dumps(body), headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise http.client.HTTPException(f"{method} {path}: {response.status} {text[:200]}")
        return text

    def read_ms(self, path):
        began = time.monotonic()
        self.call("GET", path)
        return (time.monotonic() - began) * 1e3


@contextlib.contextmanager
def api_server(program, directory, endpoints):
    """Yields the process once it is ready, and has the ConfigMap `quiet`."""
    subprocess.run(["openssl", "genrsa", "-out", directory / "accounts.key", "2048"], check=True, capture_output=True)
    (directory / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    command = [program, f"--etcd-servers={','.join(endpoints)}", "--bind-address=127.0.0.1", f"--secure-port={API_SERVER_PORT}",
               "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
               "--cert-dir=certificates", "--token-auth-file=tokens", "--service-account-issuer=https://kubernetes.default.svc",
               "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"]
    log_file = directory / "kube-apiserver.log"

    def is_ready():
        if process.poll() is not None:
            raise SystemExit(f"bench/run.py: the API server has exited:\n{log_file.read_text()[-2000:]}")
        return Client().call("GET", "/readyz")

    with open(log_file, "w") as log, subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as process:
        try:
            wait_for(is_ready, 300, "the API server")
            wait_for(lambda: Client().call("POST", CONFIG_MAPS, {"metadata": {"name": "quiet"}}), 60, "the namespace `default`")
            yield process
        finally:
            process.kill()


# ---- The load ----


@contextlib.contextmanager
def heartbeats():
    def renew():
        client = Client()
        lease = json.loads(client.call("POST", LEASES, {"metadata": {"name": "node"}}))
        while not stopping.wait(LEASE_PAUSE_S):
            lease["spec"] = {"holderIdentity": str(time.time())}
            lease = json.loads(client.call("PUT", f"{LEASES}/node", lease))

    stopping = threading.Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(renew)
        try:
            yield
        finally:
            stopping.set()
        writer.result()  # without its writes, all reads would be fast


def read_with_pauses(path, count):
    client, times_ms = Client(), []
    for _ in range(count):
        time.sleep(random.expovariate(1 / READ_PAUSE_S))
        times_ms.append(client.read_ms(path))
    return times_ms


def at_rate(per_second, seconds):
    """Yields once in each period, at a random time, so that the clients don't fall into step with a timer of the API server."""
    began = time.monotonic()
    for period in range(per_second * seconds):
        time.sleep(max(0, began + (period + random.random()) / per_second - time.monotonic()))
        yield


def read_while_busy(store_port, seconds):
    def put():
        connection = connect(store_port, 30)
        for _ in at_rate(BUSY_PUTS_PER_SECOND // BUSY_WRITER_COUNT, seconds):
            if reads_are_done.is_set():  # the store is too slow for this rate; more puts would only dilute the API server's CPU time
                return
            connection.request("POST", "/v3/kv/put", b'{"key": "eA==", "value": "eA=="}')
            response = connection.getresponse()
            text = response.read()
            if response.status != 200:
                raise http.client.HTTPException(f"a put failed: {response.status} {text[:200]}")

    def read(path):
        client = Client()
        return [client.read_ms(path) for _ in at_rate(BUSY_LISTS_PER_SECOND, seconds)]

    paths = [f"{group}/namespaces/default/{kind}" for group, kinds in BUSY_KINDS.items() for kind in kinds]
    reads_are_done = threading.Event()
    with ThreadPoolExecutor(BUSY_WRITER_COUNT + len(paths)) as pool:
        writers = [pool.submit(put) for _ in range(BUSY_WRITER_COUNT)]
        times_ms = [time_ms for times_of_kind in pool.map(read, paths) for time_ms in times_of_kind]
        reads_are_done.set()
        for writer in writers:
            writer.result()
    return times_ms


# ---- The measurement ----


def measure_row(load, server_pid, member_pids):
    def cpu_s():
        return cpu_seconds(server_pid), sum(map(cpu_seconds, member_pids))

    before, began = cpu_s(), time.monotonic()
    times_ms = load()
    after, seconds = cpu_s(), time.monotonic() - began
    return {
        "median_ms": statistics.median(times_ms),
        "p90_ms": statistics.quantiles(times_ms, n=10)[-1],
        "api_server_cpu_percent": 100 * (after[0] - before[0]) / seconds,
        "store_cpu_percent": 100 * (after[1] - before[1]) / seconds,
        "seconds": seconds,
    }


def measure_store(bench, program, kind, endpoint_count):
    """Returns the results by row."""
    read_count, busy_s = (40, 2) if bench.options.quick else (200, 10)
    cluster = bench.cluster(kind, 3, f"kubernetes-reads-{kind.name}-{endpoint_count}")
    cluster.start_all()
    leader = cluster.leader()
    endpoints = [cluster.url((leader + 1 + i) % cluster.size) for i in range(endpoint_count)]
    loads = {
        "list": lambda: read_with_pauses(CONFIG_MAPS, read_count),
        "get": lambda: read_with_pauses(f"{CONFIG_MAPS}/quiet", read_count),
        "busy": lambda: read_while_busy(cluster.api[leader], busy_s),
    }

    with api_server(program, pathlib.Path(cluster.directory), endpoints) as server, heartbeats():
        time.sleep(WARM_UP_S)
        results = {row: measure_row(load, server.pid, cluster.pids()) for row, load in loads.items()}
    cluster.kill_all()
    return results


def reads(bench):
    """Compares Coracle with etcd, with one endpoint and with three."""
    given = os.environ.get("CORACLE_KUBERNETES_BIN")
    program = (pathlib.Path(given).resolve() if given else kubernetes_module.build_programs("kube-apiserver")) / "kube-apiserver"

    bench.say("\n| consistent reads | endpoints | store | median, ms | p90, ms | CPU of the API server | CPU of all members |")
    bench.say("| --- | --- | --- | --- | --- | --- | --- |")
    with private_network():
        for endpoint_count in 1, 3:
            for kind in [Coracle, Etcd] if bench.etcd_binary else [Coracle]:
                results = bench.results[f"kubernetes-reads {kind.name} {endpoint_count}"] = measure_store(bench, program, kind, endpoint_count)
                for row, result in results.items():
                    bench.say(f"| {row} | {endpoint_count} | {kind.name} | {result['median_ms']:.1f} | {result['p90_ms']:.1f} | "
                              f"{result['api_server_cpu_percent']:.0f} % | {result['store_cpu_percent']:.0f} % |")
