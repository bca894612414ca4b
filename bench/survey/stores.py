"""The clusters that the survey compares: etcd, and Coracle as `coracle etcd` with the same flags."""

import base64
import http.client
import json
import ssl
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from bench.clusters import Etcd, cpu_seconds, free_ports, wait_for

IDLE_SAMPLE_S = 0.3
IDLE_SHARE_MAX = 0.01  # of a core, for each member; more than this is left over from the start


def to_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Store(Etcd):
    """With `tls`, clients use TLS, and `flags` must name the certificates. The members never use TLS with each other."""

    def __init__(self, directory: Path, size: int, program: Sequence[str], flags: Sequence[str] = (), tls: ssl.SSLContext | None = None) -> None:
        super().__init__(directory, size, program)  # type: ignore[no-untyped-call]
        self.flags, self.tls = list(flags), tls
        self.is_coracle = len(program) > 1
        self.name = "Coracle" if self.is_coracle else "etcd"
        self.scheme = "https" if tls else "http"
        self.serving = 0  # the member that gets the load
        self.idle_share = 0.0  # of a core, for all members together

    def wait_until_healthy(self, i: int) -> None:
        """Writes nothing, so that a new store's first change has revision 2."""
        wait_for(lambda: b'"true"' in self.request(i, "GET", "/health")[1], 120, f"a member of {self.name}")

    def add_ports(self) -> int:
        """Makes space for a further member, and returns its index."""
        api, rpc = free_ports(2)
        self.api.append(api)
        self.rpc.append(rpc)
        self.processes.append(None)
        self.prefixes.append([])
        self.size += 1
        return len(self.api) - 1

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids()), 0.0)

    def call(self, method: str, body: dict[str, Any], member: int | None = None, timeout_s: float = 10) -> Any:
        """Calls a method of the JSON gateway, such as kv/put."""
        status, response = self.request(self.serving if member is None else member, "POST", f"/v3/{method}", json.dumps(body), timeout_s)
        if status != 200:
            raise http.client.HTTPException(f"{method} on {self.name}: {status} {response!r}")
        return json.loads(response)

    def status(self, member: int | None = None) -> Any:
        return self.call("maintenance/status", {}, member)

    def revision(self, member: int | None = None) -> int:
        return int(self.status(member)["header"]["revision"])

    def has(self, key: str) -> bool:
        return "kvs" in self.call("kv/range", {"key": to_base64(key)})

    def first_key(self) -> str:
        """Returns the first key that begins with a slash."""
        found = self.call("kv/range", {"key": to_base64("/"), "range_end": to_base64("0"), "limit": 1})
        return base64.b64decode(found["kvs"][0]["key"]).decode()

    @property
    def address(self) -> str:
        return str(self.url(self.serving))

    @property
    def endpoints(self) -> str:
        return f"--endpoints={self.address}"


def start_together(stores: Sequence[Store]) -> None:
    """Starts the stores, directs their load to the leaders, and measures their CPU time while they are idle."""
    for store in stores:
        for i in range(store.size):
            store.start(i)
    for store in stores:
        for i in range(store.size):
            store.wait_until_healthy(i)
        store.serving = store.leader() if store.size > 1 else 0

    before = [store.cpu_seconds() for store in stores]
    time.sleep(IDLE_SAMPLE_S)
    for store, used in zip(stores, before):
        store.idle_share = min((store.cpu_seconds() - used) / IDLE_SAMPLE_S, IDLE_SHARE_MAX * store.size)
