"""Real nodes for the end-to-end tests. Tests start, kill, pause and disconnect the nodes, which are always cleaned up.

CORACLE_BINARY          the binary under test; builds.py has the default
CORACLE_BINARY_CHECKED  the same binary with sanitizers, for tests that ask for it; the default is CORACLE_BINARY
CORACLE_TEST_QUICK=1    shorter rounds
CORACLE_TEST_KEEP=1     keeps the directories with data and logs, and prints their names
CORACLE_TEST_WAIT_S=N   times out after N seconds; for tests of something that must not happen

No test measures time. A wait returns when its condition holds, and times out only after WAIT_S, which is far longer than any working
machine needs.
"""

import atexit
import base64
import collections
import contextlib
import dataclasses
import fcntl
import json
import multiprocessing
import os
import pathlib
import random
import re
import select
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import tempfile
import threading
import time
import unittest

from support import builds, header_blocks

REPOSITORY, BINARY = builds.REPOSITORY, builds.BINARY
BINARY_NEXT = f"{BINARY}-next"  # the same objects, linked with the next release number
BINARY_CHECKED = os.environ.get("CORACLE_BINARY_CHECKED", BINARY)
BINARY_CHECKED_NEXT = f"{BINARY_CHECKED}-next"  # without LTO, it links in seconds instead of minutes
QUICK = os.environ.get("CORACLE_TEST_QUICK", "") not in ("", "0")
KEEP = os.environ.get("CORACLE_TEST_KEEP", "") not in ("", "0")
COVERAGE = bool(os.environ.get("CORACLE_TEST_COVERAGE"))  # a process writes its coverage counters only if it exits normally

# Sanitizers keep shadow memory and quarantine freed memory, so memory limits aren't checked under them.
SANITIZED = any(marker in pathlib.Path(BINARY).read_bytes() for marker in (b"__asan_init", b"__tsan_init"))

WAIT_S = int(os.environ.get("CORACLE_TEST_WAIT_S", "90"))
LOG_TAIL_LINES = 25
TEMPORARY_ON_DISK = tempfile.gettempdir()  # ./dev sees to that; some modules later point tempfile to /dev/shm
TRUSTED_NETWORK = {"CORACLE_TRUSTED_NETWORK": "true"}  # unlike the flag, the variable doesn't stop an older release

# Below the ephemeral port range, and far from the ports of ./dev run and of etcd's own tests.
PORT_FIRST, PORT_END = 21000, 32000
PORTS_CLAIMED = 250


class TimedOut(AssertionError):
    """A wait timed out."""


class UnexpectedExit(AssertionError):
    """A node exited although the test didn't stop it."""


def wait_until(condition, what, seconds=WAIT_S, interval=None):
    """Waits until condition() returns a true value, and returns this value. Without `interval`, a long wait polls less often, to spare the CPU."""
    began = time.monotonic()
    while True:
        value = condition()
        if value:
            return value
        waited = time.monotonic() - began
        if waited > seconds:
            raise TimedOut(f"timed out after {seconds} s waiting for: {what}")
        time.sleep(min(max(waited / 10, 0.02), 0.1) if interval is None else interval)


def is_free(host, port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
        return True


_ports, _claims = [], []


def _claim_ports():
    """Reserves ports for this process by keeping the first of them bound. Returns them."""
    starts = range(PORT_FIRST, PORT_END, PORTS_CLAIMED)
    for start in random.sample(starts, len(starts)):
        claim = socket.socket()
        try:
            claim.bind(("127.0.0.1", start))
        except OSError:
            claim.close()
            continue
        _claims.append(claim)
        return list(range(start + 1, start + PORTS_CLAIMED))
    raise AssertionError(f"other tests have all ports from {PORT_FIRST} to {PORT_END}")


def incompressible(size):
    """Returns text that takes its full size on disk, for tests that have to fill the log."""
    return base64.b64encode(os.urandom(size))[:size].decode()


def write_secret(path):
    """Writes a new cluster secret to this file, and returns its path."""
    path.touch(0o600)
    path.write_text(os.urandom(32).hex() + "\n")
    return path


def free_ports(count):
    """Returns consecutive free ports that this process hasn't returned before."""
    global _ports
    while True:
        if len(_ports) < count:
            _ports = _claim_ports()
        found, _ports = _ports[:count], _ports[count:]
        if all(is_free("127.0.0.1", port) for port in found):
            return found


# ---- a small HTTP client ----


class Unavailable(Exception):
    """There was no response. If `sent` is set, the request may have reached the node."""

    def __init__(self, text, sent):
        super().__init__(text)
        self.sent = sent


@dataclasses.dataclass
class Response:
    status: int
    headers: dict
    body: bytes

    def json(self):
        return json.loads(self.body)


def read_response(read, head_request=False):
    """Reads one response. `read` returns more bytes, or b"" at the end. Returns the response and the bytes after it."""
    data = b""
    while (end := data.find(b"\r\n\r\n")) < 0:
        more = read()
        if not more:
            raise ConnectionError(f"the connection closed after {data!r}")
        data += more
    lines = data[:end].decode("latin-1").split("\r\n")
    headers = {}
    for line in lines[1:]:
        name, _, value = line.partition(":")
        headers[name.strip().lower()] = value.strip()
    data = data[end + 4 :]
    status = int(lines[0].split(" ")[1])
    length = 0 if head_request or status == 100 else int(headers.get("content-length", 0))
    parts, size = [data], len(data)
    while size < length:
        more = read()
        if not more:
            raise ConnectionError("the connection closed within a body")
        parts.append(more)
        size += len(more)
    data = b"".join(parts)
    return Response(status, headers, data[:length]), data[length:]


class Client:
    """A kept-alive connection to one node. Threads must not share it."""

    def __init__(self, host, port, timeout_s=WAIT_S, tls=None, user=None):
        self.host, self.port, self.timeout_s = host, port, timeout_s
        self.tls = tls  # an ssl.SSLContext, or None
        self.user = user  # "NAME:PASSWORD", or None
        self.socket = None

    def close(self):
        if self.socket is not None:
            self.socket.close()
        self.socket = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def request(self, method, path, body=None, headers=None):
        fresh = self.socket is None
        head = [f"{method} {path} HTTP/1.1", f"Host: {self.host}:{self.port}"]
        if isinstance(body, dict):
            body = json.dumps(body).encode()
        if body is not None:
            head.append(f"Content-Length: {len(body)}")
        if self.user is not None:
            head.append(f"Authorization: Basic {base64.b64encode(self.user.encode()).decode()}")
        head += [f"{name}: {value}" for name, value in (headers or {}).items()]
        data = "\r\n".join([*head, "", ""]).encode("latin-1") + (body or b"")
        try:
            if fresh:
                self.socket = socket.create_connection((self.host, self.port), self.timeout_s)
                self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self.tls is not None:
                    self.socket = self.tls.wrap_socket(self.socket, server_hostname=self.host)
        except OSError as error:
            self.close()
            raise Unavailable(f"{self.host}:{self.port}: {error}", sent=False) from error
        try:
            self.socket.sendall(data)
            response, _ = read_response(lambda: self.socket.recv(65536), method == "HEAD")
        except (OSError, ValueError) as error:
            self.close()
            raise Unavailable(f"{self.host}:{self.port}: {error}", sent=True) from error
        if response.headers.get("connection", "").lower() == "close":
            self.close()
        return response

    def put(self, key, value):
        return self.request("POST", "/v1/data", {"k": key, "v": value})

    def get(self, key):
        return self.request("GET", f"/v1/data/{key}")

    def delete(self, key):
        return self.request("DELETE", f"/v1/data/{key}")


# ---- processes ----

_everything = []  # clusters and networks to close at exit, in case a test doesn't
_processes = []


def _clean_up():
    for fixture in reversed(list(_everything)):
        fixture.close()
    for process in _processes:
        if process.poll() is None:
            process.kill()


def kill_at_exit(process):
    """Kills the process when the test exits, even if it is interrupted and unittest runs no cleanups."""
    _processes[:] = [one for one in _processes if one.poll() is None] + [process]


atexit.register(_clean_up)
signal.signal(signal.SIGTERM, lambda *_: os._exit((_clean_up(), 143)[1]))


class Node:
    """A process with its data and its log."""

    def __init__(self, name, directory, api, rpc, flags=(), prefix=(), binary=BINARY, environment=None):
        self.name = name
        self.directory = pathlib.Path(directory)
        self.data_dir = self.directory / "data"
        self.data = self.data_dir / "member"
        self.log_file = self.directory / "server.log"
        self.api_host, self.api_port = api
        self.rpc_host, self.rpc_port = rpc
        self.flags = list(flags)
        self.prefix = list(prefix)
        self.binary = binary
        self.environment = environment or {}
        self.is_experiment = False  # like a node of `coracle cluster`, it needs no --init
        self.tls = None  # for clients: an ssl.SSLContext, or None
        self.user = None  # the clients' user: "NAME:PASSWORD", or None
        self.process = None
        self.paused = self.exit_expected = False
        self.directory.mkdir(parents=True, exist_ok=True)

    def command(self):
        return [*self.prefix, self.binary, "serve", f"--id={self.name}", f"--data-dir={self.data_dir}", *self.flags]

    def init(self):
        """Creates the store, which a node needs if its flags name no other member."""
        done = subprocess.run([*self.command(), "--init"], env={**clean_environment(), **self.environment}, capture_output=True, text=True)
        assert done.returncode == 0, done
        return self

    def start(self):
        assert not self.running(), f"{self.name} is already running"
        self.paused = self.exit_expected = False
        local = {"CORACLE_CUT_FILE": ""} if self.is_experiment else {}
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen(
                self.command(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**clean_environment(), **local, **self.environment},
            )
        kill_at_exit(self.process)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def assert_alive(self):
        """Fails if the node has exited unexpectedly."""
        if self.process is not None and self.process.poll() is not None and not self.exit_expected:
            raise UnexpectedExit(f"{self.name} exited unexpectedly with code {self.process.returncode}\n{self.tail()}")

    def kill(self):
        self.assert_alive()
        self.exit_expected = True
        self.process.kill()
        self.process.wait()

    def pause(self):
        """Returns when all threads have stopped. Each first finishes its system call."""
        if self.running():
            self.process.send_signal(signal.SIGSTOP)
            with contextlib.suppress(ChildProcessError):  # it has just exited
                os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            self.paused = True

    def resume(self):
        if self.running():
            self.process.send_signal(signal.SIGCONT)
        self.paused = False

    def stop(self, seconds=WAIT_S):
        """Sends SIGTERM. Returns the exit code."""
        self.resume()
        self.exit_expected = True
        self.process.terminate()
        return self.process.wait(timeout=seconds)

    def wait(self, seconds=WAIT_S):
        return self.process.wait(timeout=seconds)

    def end(self):
        self.exit_expected = True
        if COVERAGE and self.running():
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.stop(seconds=5)
        if self.running():
            self.process.kill()
            self.process.wait()

    def assert_clean(self):
        """Fails if a sanitizer reported something. Most sanitizers only log it, and a killed node has no exit code of its own."""
        markers = ("Sanitizer:", "runtime error:")
        found = [line for line in self.log().splitlines() if any(marker in line for marker in markers)]
        assert not found, f"{self.name}: {found[:5]}\n{self.log()[-20000:]}"

    def wipe(self):
        assert not self.running()
        shutil.rmtree(self.data)

    def client(self, timeout_s=WAIT_S):
        return Client(self.api_host, self.api_port, timeout_s, self.tls, self.user)

    def endpoint(self):
        return f"{self.api_host}:{self.api_port}"

    def request(self, method, path, body=None, headers=None, timeout_s=WAIT_S):
        with self.client(timeout_s) as client:
            return client.request(method, path, body, headers)

    def cluster(self, timeout_s=WAIT_S):
        """Returns the node's GET /v1/cluster response, or None if the node is down, paused or not ready. A slow node is waited for."""
        if self.paused:
            return None
        try:
            response = self.request("GET", "/v1/cluster", timeout_s=timeout_s)
        except Unavailable:
            return None
        return response.json() if response.status == 200 else None

    def metrics(self):
        response = self.request("GET", "/metrics")
        assert response.status == 200, response
        values = {}
        for line in response.body.decode().splitlines():
            if line and not line.startswith("#"):
                name, _, value = line.rpartition(" ")
                values[name] = float(value)
        return values

    def log(self):
        return self.log_file.read_text(errors="replace") if self.log_file.exists() else ""

    def tail(self):
        lines = self.log().splitlines()[-LOG_TAIL_LINES:]
        return "\n".join([f"--- the end of {self.name}'s log ---", *lines])

    def resident_bytes(self):
        for line in pathlib.Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
        raise AssertionError("no VmRSS")

    def peak_bytes(self):
        for line in pathlib.Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                return int(line.split()[1]) * 1024
        raise AssertionError("no VmHWM")


def clean_environment():
    """Returns an environment without the caller's settings for nodes and for S3."""
    names = ("NODE_ID", "CLUSTER_CONFIG_PATH", "RUNNING_IN_K8S_ENV", "NOTIFY_SOCKET")
    return {
        name: value
        for name, value in os.environ.items()
        if name not in names and not (name.startswith(("CORACLE_", "AWS_")) and not name.startswith("CORACLE_TEST"))
    }


def coracle(*arguments, environment=None, prefix=(), seconds=WAIT_S, stdin=None, cwd=None, binary=BINARY):
    """Runs a coracle command to completion. Returns the CompletedProcess, with stdout and stderr as text."""
    return subprocess.run(
        [*prefix, binary, *map(str, arguments)],
        env={**clean_environment(), **(environment or {})},
        input=stdin,
        stdin=subprocess.DEVNULL if stdin is None else None,
        capture_output=True,
        text=True,
        timeout=seconds,
        cwd=cwd,
    )


def without_manual_line(stderr):
    """Removes the last line, which says where the manual is, if a message has named one of its pages."""
    return re.sub(r"(?m)^\(docs/ is in .*\)\n\Z", "", stderr)


def run(*command):
    """Runs any command, which must succeed. Returns its stdout."""
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout


def accepts_write(node):
    node.assert_alive()
    try:
        return node.request("POST", "/v1/data", {"k": "are-you-there", "v": "yes"}).status == 200
    except Unavailable:
        return False


def wait_until_writable(node):
    """Waits until a write through `node` succeeds."""
    wait_until(lambda: accepts_write(node), f"a write through {node.name}")


def wait_until_equal(nodes):
    """Waits until all nodes have applied the same index. Then their hashes must be equal. Returns their statuses."""

    def equal():
        for node in nodes:
            node.assert_alive()
        statuses = [node.cluster() for node in nodes]
        if None in statuses:
            return None
        return statuses if len({status["applied_index"] for status in statuses}) == 1 else None

    statuses = wait_until(equal, "the same applied index everywhere")
    hashes = {status["apply_hash"] for status in statuses}
    assert len(hashes) == 1, f"apply hashes differ at index {statuses[0]['applied_index']}: {statuses}"
    for status in statuses:
        assert not status["diverged"], status
    return statuses


class Interceptor(threading.Thread):
    """Proxies a number of client connections to a node, one after another. When the client calls the gRPC `method`,
    `act(client, server, data)` is called with both sockets. `data` contains the request, and is forwarded to the node only if `act` returns True."""

    def __init__(self, node, method, act, connections=1):
        super().__init__(daemon=True)
        self.connections = connections
        self.node, self.method, self.act = node, header_blocks.encoded_path(f"/etcdserverpb.{method}"), act
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.start()

    def run(self):
        with self.listener:
            for _ in range(self.connections):
                self.proxy_one_connection()

    def proxy_one_connection(self):
        with contextlib.suppress(ConnectionError), self.listener.accept()[0] as client:
            with socket.create_connection((self.node.api_host, self.node.api_port), WAIT_S) as server:
                while True:
                    for end in select.select([client, server], [], [])[0]:
                        data = end.recv(65536)
                        if not data:
                            return
                        if end is server:
                            client.sendall(data)
                        elif self.method not in data or self.act(client, server, data):
                            server.sendall(data)


class Cluster:
    """Nodes node-1 … node-N in a temporary directory. A context manager. `settings` are flags without dashes."""

    def __init__(self, size=3, settings=None, network=None, binary=BINARY):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="coracle-e2e-"))
        self.network = network
        self.flags = [f"--{name}={value}" for name, value in (settings or {}).items()]
        self.nodes = []
        self.closed = False
        _everything.append(self)
        if network is None:
            ports = free_ports(2 * size)
            addresses = [(("127.0.0.1", ports[2 * i]), ("127.0.0.1", ports[2 * i + 1])) for i in range(size)]
        else:
            addresses = [((network.client_address(i), 7777), (network.peer_address(i), 6666)) for i in range(size)]
            self.flags.append("--listen-host=0.0.0.0")
        members = [
            {"node_id": f"node-{i + 1}", "rpc_url": "%s:%d" % rpc, "api_url": "%s:%d" % api}
            for i, (api, rpc) in enumerate(addresses)
        ]
        self.config_file = self.directory / "cluster.json"
        self.config_file.write_text(json.dumps(members))
        self.flags.append(f"--cluster-config-path={self.config_file}")
        for i, (api, rpc) in enumerate(addresses):
            prefix = () if network is None else network.prefix(i)
            environment = None if network is None else dict(TRUSTED_NETWORK)
            name = members[i]["node_id"]
            self.nodes.append(Node(name, self.directory / name, api, rpc, self.flags, prefix, binary, environment))
        self.nodes[0].is_experiment = size == 1

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            print(self.tails(), flush=True)
        self.close()

    def start(self):
        for node in self.nodes:
            node.start()
        return self

    def close(self):
        if self.closed:
            return
        self.closed = True
        _everything.remove(self)
        for node in self.nodes:
            node.end()
        try:
            for node in self.nodes:
                node.assert_clean()
        finally:
            if KEEP:
                print(f"data and logs are in {self.directory}", flush=True)
            else:
                shutil.rmtree(self.directory, ignore_errors=True)

    def tails(self):
        return "\n".join(node.tail() for node in self.nodes)

    def running(self):
        return [node for node in self.nodes if node.running() and not node.paused]

    def assert_alive(self):
        for node in self.nodes:
            node.assert_alive()

    def endpoints(self):
        return ",".join(node.endpoint() for node in self.nodes)

    def leader(self):
        """Returns the node that is the leader according to a majority of the running nodes, or None."""
        names = {}
        for node in self.running():
            status = node.cluster(timeout_s=5)  # the others are enough
            if status is None or status["leader"] is None:
                continue
            names.setdefault((status["term"], status["leader"]), []).append(node)
        for (_, name), voters in names.items():
            if len(voters) > len(self.nodes) // 2 or len(voters) == len(self.running()) > 0:
                return next(node for node in self.nodes if node.name == name)
        return None

    def wait_for_leader(self, among=None):
        def found():
            self.assert_alive()
            leader = self.leader()
            return leader if leader is not None and (among is None or leader in among) else None

        return wait_until(found, "a leader")

    def followers(self):
        leader = self.wait_for_leader()
        return [node for node in self.nodes if node is not leader]

    def wait_until_writable(self, node=None):
        """Waits until a write through `node` succeeds, or through each running node."""
        for one in [node] if node else self.running():
            wait_until_writable(one)

    def wait_until_equal(self, nodes=None):
        return wait_until_equal(nodes or self.nodes)


# ---- networks that can be partitioned ----


def run_ip(*arguments, check=True):
    return subprocess.run(["ip", *arguments], check=check, capture_output=True, text=True)


def mounts_work():
    """Returns True if this process may mount file systems that only its children see."""
    if shutil.which("unshare") is None:
        return False
    mount = ["unshare", "--mount", "mount", "-t", "tmpfs", "none", tempfile.gettempdir()]
    return subprocess.run(mount, capture_output=True).returncode == 0


def namespaces_work():
    """Returns True if this process may create network namespaces and bridges."""
    if os.geteuid() != 0 or shutil.which("ip") is None:
        return False
    name = f"cor{os.getpid()}t"
    try:
        run_ip("netns", "add", name)
        run_ip("link", "add", name, "type", "bridge")
        return True
    except subprocess.CalledProcessError:
        return False
    finally:
        run_ip("link", "del", name, check=False)
        run_ip("netns", "del", name, check=False)


def _open_tap(name):
    """Creates a TAP device and returns its file descriptor. The device exists until the descriptor is closed."""
    set_interface, tap_without_header = 0x400454CA, 0x1002  # TUNSETIFF; IFF_TAP | IFF_NO_PI
    file = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(file, set_interface, struct.pack("16sH22x", name.encode(), tap_without_header))
    return file


def _forward_delayed(one, other, delay_s):
    """Forwards frames between two TAP devices, each after `delay_s`. Exits when the parent process does."""
    parent, in_flight = os.getppid(), collections.deque()
    while os.getppid() == parent:
        wait_s = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 1
        for source in select.select([one, other], [], [], wait_s)[0]:
            in_flight.append((time.monotonic() + delay_s, other if source == one else one, os.read(source, 65536)))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, target, frame = in_flight.popleft()
            with contextlib.suppress(OSError):  # the link is down
                os.write(target, frame)


def link_delay_works():
    """Returns True if Network.add_link_delay can be used."""
    return namespaces_work() and os.access("/dev/net/tun", os.R_OK | os.W_OK)


class Network:
    """A network namespace for each node, with two links: one to the other nodes, and one to the clients, which run in this process's namespace.

    A test can take the peer link down, or drop the packets in one direction between two nodes. As in a real partition, no node is notified.
    """

    def __init__(self, size=3):
        self.size = size
        pid = os.getpid()
        self.names = [f"cor{pid}n{i}" for i in range(size)]
        self.bridges = {"p": f"cor{pid}pb", "c": f"cor{pid}cb"}
        self.cut_links, self.cut_directions = set(), set()
        self.forwarders = []
        self.lock = threading.Lock()
        self.closed = False
        self._remove_left_overs()
        _everything.append(self)
        used = run_ip("-o", "-4", "addr").stdout
        self.octet = next(n for n in random.sample(range(1, 255), 254) if f"198.19.{n}." not in used)
        try:
            self._create()
        except subprocess.CalledProcessError as error:
            self.close()
            raise AssertionError(f"{error.cmd}: {error.stderr}") from error

    @staticmethod
    def _remove_left_overs():
        """Removes namespaces that killed processes left behind."""
        for line in run_ip("netns", "list").stdout.splitlines():
            name = line.split()[0]
            pid, _, _ = name.removeprefix("cor").partition("n")
            if name.startswith("cor") and pid.isdigit() and not os.path.exists(f"/proc/{pid}"):
                for kind in "pc":
                    run_ip("link", "del", f"{name}{kind}", check=False)
                    run_ip("link", "del", f"cor{pid}{kind}b", check=False)
                run_ip("netns", "del", name, check=False)

    def _create(self):
        for kind, bridge in self.bridges.items():
            run_ip("link", "add", bridge, "type", "bridge")
            run_ip("link", "set", bridge, "up")
        run_ip("addr", "add", f"198.19.{self.octet}.254/24", "dev", self.bridges["c"])
        for i, name in enumerate(self.names):
            run_ip("netns", "add", name)
            run_ip("-n", name, "link", "set", "lo", "up")
            for kind, address in (("p", self.peer_address(i)), ("c", self.client_address(i))):
                port = self._port(kind, i)
                run_ip("link", "add", port, "type", "veth", "peer", "name", f"eth{kind}", "netns", name)
                run_ip("link", "set", port, "master", self.bridges[kind], "up")
                run_ip("-n", name, "addr", "add", f"{address}/24", "dev", f"eth{kind}")
                run_ip("-n", name, "link", "set", f"eth{kind}", "up")

    def _port(self, kind, i):
        return f"{self.names[i]}{kind}"

    def peer_address(self, i):
        return f"198.18.{self.octet}.{i + 1}"

    def client_address(self, i):
        return f"198.19.{self.octet}.{i + 1}"

    def prefix(self, i):
        return ["ip", "netns", "exec", self.names[i]]

    def add_link_delay(self, i, round_trip_s):
        """Adds latency to the peer link of node i, but not to its client link. Not every kernel has netem, so a helper process delays the frames."""
        port, name, inner = self._port("p", i), self.names[i], self._port("f", i)
        run_ip("link", "del", port)
        ends = _open_tap(port), _open_tap(inner)
        run_ip("link", "set", port, "master", self.bridges["p"], "up")
        run_ip("link", "set", inner, "netns", name, "name", "ethp")
        run_ip("-n", name, "addr", "add", f"{self.peer_address(i)}/24", "dev", "ethp")
        run_ip("-n", name, "link", "set", "ethp", "up")
        forwarder = multiprocessing.get_context("fork").Process(target=_forward_delayed, args=(*ends, round_trip_s / 2), daemon=True)
        forwarder.start()
        self.forwarders.append(forwarder)
        for end in ends:
            os.close(end)

    def unplug(self, i):
        """Blocks everything between node i and the others."""
        self.cut_links.add(i)
        run_ip("link", "set", self._port("p", i), "down")

    def cut(self, i, j):
        """Blocks everything from node i to node j, but not the other direction."""
        self.cut_directions.add((i, j))
        unused_mac = "02:00:00:00:00:99"
        run_ip("-n", self.names[i], "neigh", "replace", self.peer_address(j), "lladdr", unused_mac, "dev", "ethp")

    def heal(self):
        for i in self.cut_links:
            run_ip("link", "set", self._port("p", i), "up")
        for i, j in self.cut_directions:
            run_ip("-n", self.names[i], "neigh", "del", self.peer_address(j), "dev", "ethp", check=False)
        self.cut_links.clear()
        self.cut_directions.clear()

    def close(self):
        if self.closed:
            return
        self.closed = True
        _everything.remove(self)
        for forwarder in self.forwarders:
            forwarder.kill()
            forwarder.join()
        for i, name in enumerate(self.names):
            # The kernel removes a deleted namespace's links asynchronously, and their names stay in use until then.
            for kind in self.bridges:
                run_ip("link", "del", self._port(kind, i), check=False)
            run_ip("netns", "del", name, check=False)
        for bridge in self.bridges.values():
            run_ip("link", "del", bridge, check=False)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


class TestCase(unittest.TestCase):
    """A test case that cleans up its clusters, and prints their logs if it fails."""

    def assert_memory(self, used, limit, whose=""):
        if not SANITIZED:
            self.assertLess(used, limit, whose)

    def cluster(self, *arguments, **named):
        cluster = Cluster(*arguments, **named)
        self.addCleanup(cluster.close)
        self.addCleanup(self._show_logs, cluster)
        return cluster

    def network(self, size=3):
        network = Network(size)
        self.addCleanup(network.close)
        return network

    def directory(self, parent=None):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="coracle-e2e-", dir=parent))
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        return directory

    def disk_directory(self):
        """For a new archive or `--init`, in a test whose other directories are in memory."""
        return self.directory(TEMPORARY_ON_DISK)

    def make_certificates(self, name="certs", client="bob"):
        """Creates a CA with certificates for three nodes, the user root, and a client."""
        directory = self.directory() / name
        for command in (("init", "node-1", "node-2", "node-3"), ("client", client)):
            done = coracle("cert", *command, f"--cert-dir={directory}")
            self.assertEqual(done.returncode, 0, done.stderr)
        return directory

    def context(self, ca, directory=None, name="root"):
        context = ssl.create_default_context(cafile=ca)
        if directory is not None:
            context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
        return context

    def _show_logs(self, cluster):
        result = self._outcome.result
        failed = any(test is self for test, _ in [*result.failures, *result.errors])
        if failed or not self._outcome.success:
            print(cluster.tails(), flush=True)

    def assert_json_error(self, response, status, code=None):
        self.assertEqual(response.status, status, response)
        self.assertTrue(response.headers["content-type"].startswith("application/json"), response)
        error = response.json()["error"]
        self.assertEqual(set(error), {"code", "message"})
        self.assertTrue(error["code"] and error["message"], error)
        if code is not None:
            self.assertEqual(error["code"], code, error)
        return error["message"]


def main():
    unittest.main(verbosity=2)
