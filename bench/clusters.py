"""Clusters of Coracle and of etcd on loopback, and the resource usage of their processes."""

import base64
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time

_ports_returned = set()


def free_ports(count):
    """Returns no port twice, because a cluster may get its ports before an earlier one listens."""
    ports = []
    while len(ports) < count:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        if port not in _ports_returned:
            _ports_returned.add(port)
            ports.append(port)
    return ports


def clean_up_on_sigterm():
    """Makes SIGTERM unwind the program like Ctrl-C, so that it stops its members."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def cpu_nanoseconds(pid):
    """Returns the user and system time of all threads of the process, including those that have exited."""
    return time.clock_gettime_ns(~pid << 3 | 2)  # the ID that clock_getcpuclockid(3) returns


def cpu_seconds(pid):
    return cpu_nanoseconds(pid) / 1e9


def thread_nanoseconds(pid):
    """Returns the CPU time of the process's threads by name. The core thread is named after the binary."""
    kinds = {}
    for task in os.listdir(f"/proc/{pid}/task"):
        with open(f"/proc/{pid}/task/{task}/comm") as f:
            kind = f.read().strip().split("-")[0]
        with open(f"/proc/{pid}/task/{task}/schedstat") as f:
            kinds[kind] = kinds.get(kind, 0) + int(f.read().split()[0])
    return kinds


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

    def context(self):
        context = ssl.create_default_context(cafile=f"{self.directory}/ca.crt")
        context.set_alpn_protocols(["http/1.1"])
        context.load_cert_chain(f"{self.directory}/root.crt", f"{self.directory}/root.key")
        return context


class Cluster:
    """Starts and stops the members of a store, whose command begins with the words `program`. A subclass adds the store's flags and requests."""

    def __init__(self, directory, size, program, certificates=None, free_ports=free_ports):
        self.directory, self.size, self.program = directory, size, program
        self.certificates = certificates  # None if there is no TLS
        self.tls = certificates and certificates.context()
        self.scheme = "https" if certificates else "http"
        self.flags = []
        ports = free_ports(2 * size)
        self.api, self.rpc = ports[:size], ports[size:]
        self.processes = [None] * size
        self.prefixes = [[]] * size  # for each member, a command that runs its command
        os.makedirs(directory)

    def launch(self, i, arguments, **options):
        with open(f"{self.directory}/n{i}.log", "a") as log:
            self.processes[i] = subprocess.Popen([*self.prefixes[i], *self.program, *arguments], stderr=log, stdout=log, **options)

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

    def url(self, i):
        return f"{self.scheme}://127.0.0.1:{self.api[i]}"

    def pids(self):
        return [p.pid for p in self.processes if p is not None]

    def kill(self, i):
        self.processes[i].kill()
        self.processes[i].wait()
        self.processes[i] = None

    def kill_all(self):
        """A graceful stop would wait for etcd's leader, which tries to transfer its leadership to members that are gone."""
        for i, process in enumerate(self.processes):
            if process is not None:
                self.kill(i)

    def remove(self):
        self.kill_all()
        shutil.rmtree(self.directory, ignore_errors=True)

    def stop(self):
        for p in self.processes:
            if p is not None:
                p.terminate()
        for p in self.processes:
            if p is not None:
                p.wait()

    def try_put(self, i, key, value, timeout=1):
        return self.request(i, "POST", *self.put_request(key, value), timeout)[0] == 200

    def set_aside(self, dead):
        """Moves the dead member's data away, as if it were on another machine. Removing that much data would delay the syncs of
        the other members."""
        os.rename(f"{self.directory}/n{dead}", f"{self.directory}/n{dead}-before")


class Coracle(Cluster):
    name = "coracle"

    def __init__(self, directory, size, program, certificates=None):
        super().__init__(directory, size, program, certificates)
        members = [{"node_id": f"n{i}", "rpc_url": f"127.0.0.1:{self.rpc[i]}", "api_url": f"127.0.0.1:{self.api[i]}"}
                   for i in range(size)]
        self.members = os.path.join(directory, "cluster.json")
        with open(self.members, "w") as f:
            json.dump(members, f)
        self.secret = os.path.join(directory, "secret")
        with open(os.open(self.secret, os.O_CREAT | os.O_WRONLY, 0o600), "w") as f:
            f.write(os.urandom(32).hex())

    def member_flags(self, i):
        return [f"--id=n{i}", f"--api-port={self.api[i]}", f"--rpc-port={self.rpc[i]}", f"--data-dir={self.directory}/n{i}",
                f"--cluster-secret-file={self.secret}", *self.flags, *self.tls_flags(i)]

    def start(self, i):
        members = [f"--cluster-config-path={self.members}"] if self.size > 1 else ["--single-node"]
        self.launch(i, ["serve", *self.member_flags(i), *members])

    def join(self, i, by):
        self.launch(i, ["serve", *self.member_flags(i), f"--join=127.0.0.1:{self.rpc[by]}"])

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

    def put_request(self, key, value):
        return "/v1/data", json.dumps({"k": key, "v": value})

    def replace(self, dead, by):
        """Replaces a dead member by an empty node. Returns when the new member votes."""
        def members():
            return json.loads(self.request(by, "GET", "/v1/cluster")[1])["members"]
        old = {member["member_id"] for member in members()}
        self.set_aside(dead)
        self.join(dead, by)
        wait_for(lambda: any(m["member_id"] not in old and not m["learner"] and "joining" not in m for m in members()), 300, "a vote")

    def get(self, i, key):
        status, body = self.request(i, "GET", f"/v1/data/{key}")
        return json.loads(body)["v"] if status == 200 else None


class Etcd(Cluster):
    """etcd, or `coracle etcd`."""

    name = "etcd"

    def peer_url(self, i):
        return f"{'https' if self.certificates else 'http'}://127.0.0.1:{self.rpc[i]}"

    def bootstrap_flags(self, i):
        cluster = ",".join(f"n{j}={self.peer_url(j)}" for j in range(self.size))
        return [f"--name=n{i}", f"--initial-advertise-peer-urls={self.peer_url(i)}", f"--initial-cluster={cluster}"]

    def identity_flags(self, i):
        """Returns the flags that etcd shares with `etcdutl snapshot restore`."""
        return [*self.bootstrap_flags(i), f"--data-dir={self.directory}/n{i}"]

    def listen_flags(self, i):
        return [f"--listen-client-urls={self.url(i)}", f"--advertise-client-urls={self.url(i)}", f"--listen-peer-urls={self.peer_url(i)}"]

    def member_flags(self, i):
        return [*self.identity_flags(i), *self.listen_flags(i), "--quota-backend-bytes=8589934592", "--log-level=error", *self.tls_flags(i)]

    def start(self, i, state="new"):
        self.launch(i, [*self.member_flags(i), f"--initial-cluster-state={state}", *self.flags])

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
