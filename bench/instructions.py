#!/usr/bin/env python3
"""Counts the instructions that three members together execute for one request, with Valgrind. Unlike times, counts repeat on a busy machine.

  ./dev bench instructions                 the working tree
  ./dev bench instructions b121f661 HEAD   also these commits. The first build of each takes some minutes

The profiles stay in build/instructions, for `callgrind_annotate --threshold=100`. docs/design/performance.md says what is counted.
"""

import argparse
import itertools
import random
import re
import shutil
import signal
import socket

from support import baseline, http2
from support import cluster as e2e
from support.calls import connect_http2
from support.protobuf import field, fields

DIRECTORY = e2e.REPOSITORY / "build/instructions"
STOPPED_CLOCK = DIRECTORY / "stopped_clock.so"
RELEASE_OPTIONS = ["--buildtype=release", "-Doptimization=2", "-Db_lto=true"]  # as in tools/build.sh

# The settings are variables, because an older release would reject a flag that it doesn't know.
ENVIRONMENT = {
    "CORACLE_CONFINE": "false",  # Valgrind writes outside the data directory
    "CORACLE_ELECTION_TIMEOUT": "5000",  # the members are very slow until their clocks stop
    "CORACLE_RPC_TIMEOUT": "30000",
    "CORACLE_AVOID_SLOW_MEMBERS": "false",
    "LD_PRELOAD": str(STOPPED_CLOCK),
    # Valgrind would count each byte of a large memcpy or memset as an instruction. Also, without this variable a node executes itself again.
    "GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff",
}

KEYS = [b"key-%012d" % number for number in range(1000)]
VALUE = random.Random(0).randbytes(256)
BATCH_CALLS = 100  # they fit into one TCP segment on loopback, so the leader reads them at once
WARM_UP_BATCHES = 2
FILL_ROUNDS = 4  # they fill the log's first segment, so that no count includes the preallocation of another
# With more than 2 MiB of output for one batch, the work would depend on how fast this program reads.
LIST_KEYS, LIST_CALLS, LIST_BATCH_CALLS = 100, 200, 20
WATCHERS = 40

GO_CLIENT_HEADERS = {**http2.GRPC, "user-agent": "grpc-go/1.71.0", "te": "trailers", "grpc-timeout": "60000000u", "client-api-version": "3.7"}
HPACK_INDEXED, HPACK_ADD_TO_TABLE, HPACK_NEWEST_INDEX = 0x80, b"\x40", 62  # RFC 7541 §6.1, §6.2.1, §2.3.3
GRPC_PREFIX_BYTES = 5


class Caller:
    """A connection that calls one method. As with etcd's Go client, later calls only refer to the header fields of the first."""

    def __init__(self, node, method):
        self.connection = connect_http2(node, http2.WINDOW_BYTES_MAX)
        self.connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.streams = itertools.count(1, 2)
        self.responses = self._receive()

        headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{method}", ":authority": "localhost", **GO_CLIENT_HEADERS}
        first = b"".join(HPACK_ADD_TO_TABLE + http2.header_field(name, value)[1:] for name, value in headers.items())
        later = bytes(HPACK_INDEXED | (HPACK_NEWEST_INDEX + age) for age in reversed(range(len(headers))))
        self.header_blocks = itertools.chain([first], itertools.repeat(later))

    def call(self, requests, flags=http2.END_STREAM):
        """Starts a call for each request, in one write. Returns as many responses."""
        frames = b""
        for request, stream, block in zip(requests, self.streams, self.header_blocks):
            frames += http2.frame(http2.HEADERS, http2.END_HEADERS, stream, block) + http2.frame(http2.DATA, flags, stream, http2.grpc_message(request))
        self.connection.send(frames)
        return [next(self.responses) for _ in requests]

    def _receive(self):
        unparsed = {}  # by stream
        while True:
            frame = self.connection.next_frame()
            has_failed = frame.kind in (http2.RST_STREAM, http2.GOAWAY) or (frame.ends_stream() and frame.stream not in unparsed)
            assert not has_failed, f"a call has failed: {frame}"
            if frame.kind == http2.DATA:
                data = unparsed.get(frame.stream, b"") + frame.payload
                while len(data) >= (end := GRPC_PREFIX_BYTES + int.from_bytes(data[1:GRPC_PREFIX_BYTES], "big")):
                    yield data[GRPC_PREFIX_BYTES:end]
                    data = data[end:]
                unparsed[frame.stream] = data


class CountedCluster:
    """Runs the members of `cluster` under Callgrind, and keeps their profiles in the directory `profiles`."""

    def __init__(self, cluster, profiles):
        for node in cluster.nodes:
            files = [f"--callgrind-out-file={node.directory}/profile", f"--vgdb-prefix={node.directory}/vgdb"]
            node.prefix, node.environment = ["valgrind", "--tool=callgrind", "--instr-atstart=no", *files], ENVIRONMENT
        cluster.start().wait_until_writable()
        self.leader = cluster.wait_for_leader()
        self.members = dict(zip(["leader", "follower-1", "follower-2"], [self.leader, *cluster.followers()]))
        self.profiles = profiles
        profiles.mkdir(parents=True, exist_ok=True)
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGUSR2)  # see stopped_clock.c

    def tell_callgrind(self, command):
        for node in self.members.values():  # a linearizable read waits until the member has applied all writes
            assert node.request("GET", "/v1/data/absent").status == 404
        for node in self.members.values():
            e2e.run("vgdb", f"--vgdb-prefix={node.directory}/vgdb", command)

    def count(self, name, method, requests, is_right, batch_calls=BATCH_CALLS, after_batch=lambda: None):
        """Returns each member's instructions for one request, by role."""
        caller, counts = Caller(self.leader, method), {}
        batches = in_batches(requests, batch_calls)
        for part, command in (batches[:WARM_UP_BATCHES], "zero"), (batches, "dump"):
            for batch in part:
                assert all(map(is_right, caller.call(batch))), f"a wrong response to a {name}"
                after_batch()
            self.tell_callgrind(command)
        caller.connection.socket.close()

        for role, node in self.members.items():
            [dump] = node.directory.glob("profile.*")
            counts[role] = int(re.search(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)[1]) / len(requests)
            shutil.move(dump, self.profiles / f"{name}.{role}")
        return counts


def in_batches(requests, size):
    return [requests[first : first + size] for first in range(0, len(requests), size)]


def put_request(key):
    return field(1, key) + field(2, VALUE)


def update_request(key):
    """Returns a transaction of the shape of Kubernetes' updates: if the key's mod_revision is greater than 0, put it, else get it."""
    greater, mod_revision = 1, 2
    compare = field(1, greater) + field(2, mod_revision) + field(3, key) + field(6, 0)
    return field(1, compare) + field(2, field(2, put_request(key))) + field(3, field(1, field(1, key)))


def has_header(response):
    return 1 in fields(response)


def has_succeeded(response):
    return fields(response).get(2) == 1


def count_watched_puts(cluster, puts):
    watchers = Caller(cluster.leader, "Watch/Watch")
    watchers.call([field(1, field(1, KEYS[0]) + field(2, KEYS[-1] + b"\0"))] * WATCHERS, flags=0)

    def receive_events():
        missing = WATCHERS * BATCH_CALLS
        while missing > 0:
            missing -= next(watchers.responses).count(VALUE)

    return cluster.count("watched-put", "KV/Put", puts, has_header, after_batch=receive_events)


def measure(cluster):
    """Returns the instructions for each kind of request."""
    keys = random.Random(0).sample(KEYS, len(KEYS))
    puts = [put_request(key) for key in keys]
    lists = [field(1, KEYS[first]) + field(2, KEYS[first + LIST_KEYS]) for first in range(LIST_CALLS)]
    filler = Caller(cluster.leader, "KV/Put")
    for batch in in_batches(puts * FILL_ROUNDS, BATCH_CALLS):
        filler.call(batch)
    cluster.tell_callgrind("instrumentation on")

    counts = {
        "put": cluster.count("put", "KV/Put", puts, has_header),
        "get": cluster.count("get", "KV/Range", [field(1, key) for key in keys], lambda response: VALUE in response),
        "transaction": cluster.count("transaction", "KV/Txn", [update_request(key) for key in keys], has_succeeded),
        "list": cluster.count("list", "KV/Range", lists, lambda response: response.count(VALUE) == LIST_KEYS, LIST_BATCH_CALLS),
    }
    event = (count_watched_puts(cluster, puts)["leader"] - counts["put"]["leader"]) / WATCHERS
    return {name: sum(by_role.values()) for name, by_role in counts.items()} | {"watch event": event}


def main():
    parser = argparse.ArgumentParser("./dev bench instructions", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("commits", nargs="*", metavar="COMMIT", help="build and count this commit, too")
    binaries = {}
    for name in parser.parse_args().commits:
        commit = baseline.git("rev-parse", "--verify", "--short=8", f"{name}^{{commit}}").stdout.strip()
        if not commit:
            parser.error(f"this clone has no commit {name}")
        binaries[commit] = baseline.build(commit, DIRECTORY / commit, RELEASE_OPTIONS)
    binaries["current"] = e2e.BINARY

    DIRECTORY.mkdir(parents=True, exist_ok=True)
    e2e.run("cc", "-O2", "-shared", "-fPIC", "-o", STOPPED_CLOCK, e2e.REPOSITORY / "bench/stopped_clock.c")
    for name, binary in binaries.items():
        with e2e.Cluster(binary=binary) as cluster:
            counts = measure(CountedCluster(cluster, DIRECTORY / name))
        print(f"{name + ':':<9}", "; ".join(f"{request} {count:,.0f}" for request, count in counts.items()), flush=True)


if __name__ == "__main__":
    main()
