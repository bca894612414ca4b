#!/usr/bin/env python3
"""The packaged service under the memory limits of cgroup v2.

Unlike v1, it charges socket buffers to the node. At MemoryMax, the kernel kills the node. Above MemoryHigh, it kills nothing, but
slows the node down until it hardly runs.
"""

# suite: named
# needs: debhelper e2fsprogs lintian mmdebstrap openssh-client qemu-system-x86 qemu-utils

import concurrent.futures
import contextlib
import json
import os
import socket
import threading

os.environ.setdefault("CORACLE_TEST_WAIT_S", "900")  # the crowds wait as long as guest.py does

import guest
from support import cluster as e2e
from support import crowds
from support.crowds import LIMIT, MIB

GUEST_MIB = 4096  # Linux gives all TCP buffers at most a tenth of this, which must not be what saves the node
SERVICE, PARENT = "coracle.service", "store.slice"
API_PORT, PEER_PORT = 7777, 6666
SETTINGS = {"node_id": "node-1", "data_dir": "/var/lib/coracle", "listen_host": "0.0.0.0", "single_node": True, "trusted_network": True,
            "bcrypt_cost": 4, "api_timeout_in_millis": 60000}

VALUE_BYTES = 500_000
WRITERS = 300
WAITING_UPLOADS, RECEIVE_BUFFER_BYTES = 1200, 128 * 1024
STALLED_WATCHERS, EVENTS, EVENT_BYTES = 1000, 10, 50_000
NEIGHBOR_BYTES = 64 * MIB
BYSTANDER_INTERVAL_S = 2


class Service(e2e.Node):
    """The node in a guest. systemd restarts it if it is killed."""

    def __init__(self, machine):
        super().__init__(machine.name, machine.directory.name, (machine.address, API_PORT), (machine.address, PEER_PORT))
        self.guest = machine

    def log(self):
        return self.guest.run(f"journalctl --unit={SERVICE} --invocation=0 --output=cat")

    def restart_count(self):
        return int(self.guest.run(f"systemctl show -P NRestarts {SERVICE}"))

    def socket_bytes(self):
        return int(self.guest.run(f"sed -n 's/^sock //p' /sys/fs/cgroup/{PARENT}/memory.stat"))

    def remove(self):
        """Also removes the data, the limits, and the cgroups with their counters."""
        self.guest.run(f"systemctl stop {PARENT}; systemctl set-property --runtime {PARENT} MemoryMax=")
        self.guest.run(f"systemctl set-property --runtime {SERVICE} MemoryMax= MemoryHigh=; rm -r /var/lib/coracle")


class MemoryTest(crowds.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.guest = cls.enterClassContext(guest.Guest(memory_mib=GUEST_MIB))
        cls.guest.boot()
        cls.guest.install_package()
        cls.guest.run(f"echo '{json.dumps(SETTINGS)}' >/etc/coracle/coracle.json")
        cls.guest.run(f"printf '[Service]\\nSlice={PARENT}\\n' | systemctl edit --stdin {SERVICE}")

    # ---- The node and its limit ----

    def set_limit(self, setting, limit_bytes, unit=SERVICE):
        self.guest.run(f"systemctl set-property --runtime {unit} {setting}={limit_bytes}")

    def wait_for_limit(self, limit_bytes):
        def has_read_limit():
            with contextlib.suppress(e2e.Unavailable):
                return self.node.cluster() and self.node.metrics()["coracle_memory_limit_bytes"] == limit_bytes

        guest.wait_until(has_read_limit, "the node to read its limit")

    def wait_for_overflow(self):
        guest.wait_until(lambda: self.node.metrics()["coracle_memory_overflow_bytes"] > 0, "an overflow")

    def start(self, setting, limit_bytes=LIMIT, unit=SERVICE):
        self.node = Service(self.guest)
        self.addCleanup(self.node.remove)
        self.set_limit(setting, limit_bytes, unit)
        self.guest.run(f"systemctl start {SERVICE}")
        self.wait_for_limit(limit_bytes)

    def assert_survived(self):
        self.assertEqual(self.node.restart_count(), 0, self.guest.run("dmesg | tail -n 100"))
        self.assertEqual(self.node.request("GET", "/readyz").status, 200)

    # ---- Clients ----

    def put(self, key, value):
        return self.node.request("PUT", f"/v1/data/{key}", value)

    def fill(self, size_bytes):
        """Writes data that doesn't compress, and returns it."""
        values = {f"fill/{number}": os.urandom(VALUE_BYTES) for number in range(size_bytes // VALUE_BYTES)}
        for key, value in values.items():
            self.assertEqual(self.put(key, value).status, 200)
        return values

    @contextlib.contextmanager
    def bystander(self):
        """Meanwhile, another client updates a small key and scrapes the metrics. None of its requests may fail."""
        is_done = threading.Event()

        def send_requests():
            while not is_done.is_set():
                self.assertEqual(self.put("bystander", b"small").status, 200)
                self.node.metrics()
                is_done.wait(BYSTANDER_INTERVAL_S)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            requests = pool.submit(send_requests)
            try:
                yield
            finally:
                is_done.set()
            requests.result()

    def assert_has(self, values):
        for key, value in values.items():
            response = self.node.request("GET", f"/v1/data/{key}", headers={"Accept": "application/octet-stream"})
            self.assertTrue(response.body == value, f"{key}: status {response.status}")

    # ---- Crowds and accidents ----

    def test_a_leak_and_a_client_that_does_not_read(self):
        self.start("MemoryMax")
        self.assert_honest_clients_finish_beside_accidents(leaked_key_bytes=3000, list_interval_s=15)
        self.assert_survived()

    def test_a_flood_without_credentials(self):
        self.start("MemoryMax")
        self.assert_flood_of_guests_disturbs_no_user()
        self.assert_survived()

    def test_stalled_watchers(self):
        self.start("MemoryHigh")
        stalled = [self.watch("config").socket for _ in range(STALLED_WATCHERS)]
        with self.bystander():
            for _ in range(EVENTS):
                self.assertEqual(self.put("config", os.urandom(EVENT_BYTES)).status, 200)
            guest.wait_until(lambda: self.rejections("memory") > 0 and any(map(crowds.is_reset, stalled)), "the node to close a watcher")
        self.assert_survived()

    def test_writers_with_grpc_finish_until_the_store_is_full(self):
        self.start("MemoryHigh")
        load = [f"--connections={WRITERS}", f"--count={WRITERS}", f"--keys={WRITERS}", f"--value-size={VALUE_BYTES}"]
        with self.bystander():
            report = e2e.run(e2e.BINARY, "bench", "--grpc", *load, "--keep", "--target=first", f"--endpoints={self.node.endpoint()}")
        self.assertIn("broken 0", report)
        self.assert_json_error(self.put("new", b""), 507, "no_memory")
        self.assert_survived()

    def test_writers_with_rest_all_finish(self):
        self.start("MemoryMax")
        value = bytes(VALUE_BYTES)  # it compresses, so the store stays small
        with self.bystander(), concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
            statuses = set(pool.map(lambda key: self.put(key, value).status, range(WRITERS)))
        self.assertEqual(statuses, {200})
        self.assert_survived()

    def test_more_waiting_uploads_than_their_socket_buffers_fit(self):
        self.start("MemoryMax")
        uploads = [self.enterContext(socket.create_connection((self.guest.address, API_PORT), guest.WAIT_S)) for _ in range(WAITING_UPLOADS)]
        for upload in uploads:
            upload.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, RECEIVE_BUFFER_BYTES)
            upload.sendall(f"PUT /v1/data/key HTTP/1.1\r\nHost: {self.guest.address}\r\nContent-Length: {MIB}\r\n\r\n".encode())
        self.assertEqual(self.put("before", b"small").status, 200)

        # A real network can deliver the bodies between two of the node's measurements. An emulated one needs this pause for that.
        self.guest.run(f"systemctl kill --signal=STOP {SERVICE}")
        for upload in uploads:
            with contextlib.suppress(ConnectionError):
                upload.sendall(bytes(RECEIVE_BUFFER_BYTES))
        guest.wait_until(lambda: LIMIT / 2 < self.node.socket_bytes() == self.node.socket_bytes(), "the socket buffers to level off")
        self.assertLess(self.node.socket_bytes(), LIMIT)
        self.guest.run(f"systemctl kill --signal=CONT {SERVICE}")

        self.assertEqual(self.put("after", b"small").status, 200)
        self.assertGreater(self.rejections("memory"), 0)
        self.assert_survived()

    # ---- Other limits ----

    def test_a_limit_on_the_parent_that_a_neighbor_shares(self):
        self.start("MemoryMax", unit=PARENT)
        self.addCleanup(self.guest.run, "rm -f /dev/shm/neighbor")
        self.guest.run(f"systemd-run --scope --slice={PARENT} fallocate --length={NEIGHBOR_BYTES} /dev/shm/neighbor")

        values = self.fill(LIMIT - NEIGHBOR_BYTES)
        self.wait_for_overflow()
        self.assert_has(values)
        self.assert_survived()

    def test_a_lowered_limit_kills_the_node_only_if_it_is_below_its_use_and_only_once(self):
        self.start("MemoryMax")
        values = self.fill(54 * MIB)

        self.set_limit("MemoryMax", 70 * MIB)
        self.wait_for_limit(70 * MIB)
        self.assert_json_error(self.put("new", b""), 507, "no_memory")
        self.assert_survived()

        self.set_limit("MemoryMax", 48 * MIB)
        self.wait_for_limit(48 * MIB)
        self.wait_for_overflow()
        self.assert_has(values)
        self.assertEqual(self.node.restart_count(), 1)


if __name__ == "__main__":
    e2e.main()
