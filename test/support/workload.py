"""Clients for fault injection tests. Each records its requests and their responses, which history.py checks."""

import collections
import itertools
import math
import random
import threading
import time

from support import cluster as e2e
from support.history import ABSENT, DELETE, GET, PUT, Operation

KEYS_IN_USE = 24
# A key is retired after this many operations, or writes of unknown outcome. This bounds the linearizability search.
KEY_OPERATIONS_MAX = 150
KEY_UNKNOWN_MAX = 6
VALUE_BYTES = (0, 0, 100, 2000)
PAUSE_S = 0.012  # pause between a client's requests, so that the nodes and not the test limit the throughput
CLIENT_TIMEOUT_S = 1.0
# Errors that guarantee that nothing was done. After any other error, the write may have happened.
DEFINITE_FAILURES = ("no_leader", "too_many_requests", "not_ready", "shutting_down", "no_space")


class Keys:
    """The keys in use. Keys with many operations are replaced by new ones."""

    def __init__(self, prefix="key-"):
        self.prefix = prefix
        self.lock = threading.Lock()
        self.numbers = itertools.count()
        self.used = [self.fresh() for _ in range(KEYS_IN_USE)]
        self.operations = collections.Counter()
        self.unknown = collections.Counter()
        self.retired = []

    def fresh(self):
        return f"{self.prefix}{next(self.numbers)}"

    def choose(self, rng):
        with self.lock:
            index = rng.randrange(KEYS_IN_USE)
            key = self.used[index]
            if self.operations[key] >= KEY_OPERATIONS_MAX or self.unknown[key] >= KEY_UNKNOWN_MAX:
                self.retired.append(key)
                key = self.used[index] = self.fresh()
            self.operations[key] += 1
            return key

    def record_unknown(self, key):
        with self.lock:
            self.unknown[key] += 1

    def all(self):
        return self.retired + self.used


class Worker(threading.Thread):
    """A client that sends one request at a time, each through some node."""

    def __init__(self, number, nodes, keys, seed, value_bytes=VALUE_BYTES):
        super().__init__(name=f"client {number}", daemon=True)
        self.number = number
        self.nodes = nodes
        self.keys = keys
        self.rng = random.Random(seed)
        self.value_bytes = value_bytes
        self.clients = [node.client(CLIENT_TIMEOUT_S) for node in nodes]
        self.operations = []
        self.succeeded = 0
        self.failures = collections.Counter()
        self.stopping = False
        self.error = None
        self.writes = itertools.count()

    def run(self):
        try:
            while not self.stopping:
                self.step()
                time.sleep(PAUSE_S)
        except BaseException as error:  # the thread that started the client reports it
            self.error = error
        finally:
            for client in self.clients:
                client.close()

    def step(self):
        key = self.keys.choose(self.rng)
        kind = self.rng.choices((PUT, GET, DELETE), (45, 40, 15))[0]
        value = None
        if kind == PUT:
            size = self.rng.choice(self.value_bytes)
            value = f"{self.number}.{next(self.writes)}." + ("x" * size if self.rng.random() < 0.5 else e2e.incompressible(size))
        index = self.rng.randrange(len(self.nodes))
        self.attempt(index, kind, key, value)

    def attempt(self, index, kind, key, value):
        client = self.clients[index]
        where = f"{self.name}, {self.nodes[index].name}"
        begin = time.monotonic()
        try:
            if kind == PUT:
                response = client.put(key, value)
            else:
                response = client.get(key) if kind == GET else client.delete(key)
        except e2e.Unavailable as error:
            self.failures["no response" if error.sent else "no connection"] += 1
            if error.sent:
                self.unknown(kind, key, value, begin, where)
            return
        end = time.monotonic()
        body = response.json()
        if response.status == 200:
            self.succeeded += 1
            operation = Operation(kind, key, value, begin, end, where=where)
            if kind == GET:
                assert body["k"] == key, body
                operation.value = body["v"]
            else:
                operation.revision = body["revision"]
                operation.existed = body.get("deleted")
            self.operations.append(operation)
        elif response.status == 404 and kind == GET:
            assert body["error"]["code"] == "not_found", body
            self.succeeded += 1
            self.operations.append(Operation(GET, key, ABSENT, begin, end, where=where))
        else:
            code = body["error"]["code"]
            self.failures[code] += 1
            assert response.status >= 500 or response.status == 429, response
            if code not in DEFINITE_FAILURES:
                self.unknown(kind, key, value, begin, where)

    def unknown(self, kind, key, value, begin, where):
        if kind == GET:
            return
        self.operations.append(Operation(kind, key, value, begin, math.inf, where=where))
        self.keys.record_unknown(key)


def read_everything(nodes, keys):
    """Reads every key that was ever used, through every node."""
    operations = []
    for node in nodes:
        with node.client() as client:
            for key in keys.all():
                begin = time.monotonic()
                response = e2e.wait_until(
                    lambda: (reply := client.get(key)).status in (200, 404) and reply, f"{key} through {node.name}"
                )
                value = response.json()["v"] if response.status == 200 else ABSENT
                operations.append(Operation(GET, key, value, begin, time.monotonic(), where=f"at the end, {node.name}"))
    return operations
