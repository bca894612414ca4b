"""Tests that a small request can't cause much memory or work, and that whatever is written can be watched, archived and listed in little memory."""

# suite: nightly, optimized

import contextlib
import http.client
import json
import subprocess
import sys

from support import archiver, calls, http2
from support import cluster as e2e
from support.archiver import call, encoded
from support.protobuf import field

MIB = 1 << 20
STREAM_WINDOW_BYTES = 16384  # what the node grants to a new stream
SMALL = {"memory-limit-bytes": "128MiB", "bcrypt-cost": 4}


def nested_transactions(levels):
    """Returns a TxnRequest in which each level has 25 empty transactions."""
    txn = b""
    for _ in range(levels):
        txn = field(2, field(4, txn)) * 25
    return txn


def copy(keys):
    return {"success": [{"request_put": {"key": encoded(key), "ignore_value": True}} for key in keys]}


class TestCase(archiver.TestCase):
    def start(self, **settings):
        self.node = self.cluster(1, SMALL | settings).start().nodes[0]
        e2e.wait_until_writable(self.node)

    def fill(self, keys, value):
        with self.node.client() as client:
            for key in keys:
                self.assertEqual(client.request("PUT", f"/v1/data/{key}", value).status, 200)

    @contextlib.contextmanager
    def assert_grows_less(self, limit):
        with open(f"/proc/{self.node.process.pid}/clear_refs", "w") as file:
            file.write("5")  # resets the peak
        before = self.node.resident_bytes()
        yield
        self.assert_memory(self.node.peak_bytes() - before, limit)


class ParsingTest(TestCase):
    OBJECTS = ('{"x":[' + ",".join(['{"":' * 400 + '""' + "}" * 400] * 320) + "]}").encode()

    def grpc(self, method, message):
        """Returns the size of the response, which is 0 if the call fails."""
        body, credits, received = http2.grpc_message(message), [http2.DEFAULT_WINDOW_BYTES, STREAM_WINDOW_BYTES], 0
        with calls.connect_http2(self.node, http2.WINDOW_BYTES_MAX) as connection:
            connection.send(connection.request(f"/etcdserverpb.{method}", headers=http2.GRPC))
            while True:
                while (size := min(len(body), http2.PAYLOAD_BYTES_MAX, *credits)) > 0:
                    connection.send(http2.frame(http2.DATA, http2.END_STREAM if size == len(body) else 0, 1, body[:size]))
                    body, credits = body[size:], [credit - size for credit in credits]
                frame = connection.next_frame()
                if frame.kind == http2.SETTINGS:
                    connection.acknowledge(frame)
                if frame.kind == http2.WINDOW_UPDATE:
                    credits[frame.stream] += int.from_bytes(frame.payload, "big")
                received += len(frame.payload) if frame.kind == http2.DATA else 0
                if frame.kind == http2.HEADERS and frame.ends_stream():
                    return received

    def test_nothing_large_is_parsed_for_an_anonymous_client(self):
        self.start()
        call(self.node, "auth/user/add", {"name": "root", "password": "secret"})
        call(self.node, "auth/user/grant", {"user": "root", "role": "root"})
        call(self.node, "auth/enable", {})

        with self.assert_grows_less(8 * MIB):
            for path in ("/v3/kv/txn", "/v3/auth/authenticate", "/v3/watch", "/v3/lock/lock"):
                self.assertIn("user name is empty", self.node.request("POST", path, self.OBJECTS).json()["message"], path)
            for path in ("/v1/data", "/v1/txn", "/v1/cluster/members", "/v1/cluster/upgrade"):
                self.assertEqual(self.node.request("POST", path, self.OBJECTS).status, 401, path)
            self.assertEqual(self.grpc("KV/Txn", nested_transactions(3)), 0)
            for method in ("Auth/Authenticate", "Watch/Watch", "Lease/LeaseKeepAlive"):
                self.assertEqual(self.grpc(method, b"\x78\0" * 500_000), 0, method)

        # A client whose auth token is no longer valid is told so, and logs in again.
        large = {"key": encoded("k"), "value": encoded("v" * MIB)}
        self.assertIn("invalid auth token", self.node.request("POST", "/v3/kv/put", large, {"Authorization": "old"}).json()["message"])
        token = call(self.node, "auth/authenticate", {"name": "root", "password": "secret"})["token"]
        self.assertEqual(self.node.request("POST", "/v3/kv/put", large, {"Authorization": token}).status, 200)

    def test_limits_follow_the_memory(self):
        self.start()
        with self.assert_grows_less(12 * MIB):
            for path in ("/v3/kv/txn", "/v1/txn"):
                self.assertIn(b"too many values", self.node.request("POST", path, self.OBJECTS).body, path)
            self.assertEqual(self.node.request("POST", "/v3/watch", self.OBJECTS).status, 429)
            self.assertGreater(self.grpc("KV/Txn", nested_transactions(3)), 0)
            self.assertEqual(self.grpc("KV/Txn", nested_transactions(4)), 0)
            self.assertEqual(self.grpc("KV/Txn", nested_transactions(3) * 2), 0)

        self.start(**{"memory-limit-bytes": "1GiB"})
        self.assertGreater(self.grpc("KV/Txn", nested_transactions(3) * 2), 0)


class WorkTest(TestCase):
    def test_copies_are_limited_and_lead_to_a_snapshot(self):
        self.start()
        keys = [f"{number:02}" for number in range(20)]
        self.fill(keys, b"v" * MIB)
        self.assertIn("copy or compare too much", self.node.request("POST", "/v3/kv/txn", copy(keys)).json()["message"])

        self.assertEqual(self.node.metrics()["coracle_snapshots_made_total"], 0)
        for _ in range(150):  # 60 kB of log, which copy over 2 GiB
            revision = call(self.node, "kv/txn", copy(keys[:15]))["header"]["revision"]
            call(self.node, "kv/compaction", {"revision": revision})
        e2e.wait_until(lambda: self.node.metrics()["coracle_snapshots_made_total"] > 0, "a snapshot is made")
        self.node.kill()
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.assertEqual(self.node.request("GET", "/v1/data/00").json()["v"], "v" * MIB)


class LargeRevisionTest(TestCase):
    """Each revision is larger than the memory of all connections together."""

    def open_stream(self, method, path, body=None):
        connection = http.client.HTTPConnection(self.node.api_host, self.node.api_port, timeout=e2e.WAIT_S)
        self.addCleanup(connection.close)
        connection.request(method, path, body and json.dumps(body))
        return connection.getresponse()

    def test_watchers_get_a_large_deletion(self):
        self.start()
        keys = [f"big/{number:03}" for number in range(200)]
        self.fill(keys, b"v" * 300_000)
        create = {"key": encoded("big/"), "range_end": encoded("big0"), "prev_kv": True}
        whole, fragments = (self.open_stream("POST", "/v3/watch", {"create_request": create | {"fragment": flag}}) for flag in (False, True))
        for stream in (whole, fragments):
            self.assertTrue(json.loads(stream.readline())["result"]["created"])

        with self.assert_grows_less(20 * MIB):
            self.node.request("DELETE", "/v1/data?prefix=big/")
            self.fill(["big/later"], b"v")
            for stream, is_fragmented in ((whole, False), (fragments, True)):
                responses = [json.loads(stream.readline())["result"]]
                while responses[-1].get("fragment"):
                    responses.append(json.loads(stream.readline())["result"])
                self.assertEqual(len(responses) > 1, is_fragmented)
                previous = [event["prev_kv"] for response in responses for event in response["events"]]
                self.assertEqual([(kv["key"], len(kv["value"])) for kv in previous], [(encoded(key), 400_000) for key in keys])
                self.assertEqual(json.loads(stream.readline())["result"]["events"][0]["kv"]["key"], encoded("big/later"))

    def test_an_event_stream_has_one_id_after_each_revision(self):
        self.start()
        keys = [f"big/{number:02}" for number in range(15)]
        self.fill(keys, b"v" * 900_000)
        last = int(call(self.node, "kv/txn", copy(keys))["header"]["revision"])

        lines, stream = [], self.open_stream("GET", f"/v1/watch?prefix=big/&from_revision={last - len(keys)}")
        while f"id: {last}" not in lines:
            line = stream.readline().decode().strip()
            self.assertNotIn("compacted", line)
            if line.startswith(("id:", "event:")):
                lines.append(line)
        singles = [line for revision in range(last - len(keys), last) for line in ("event: put", f"id: {revision}")]
        self.assertEqual(lines, singles + ["event: put"] * len(keys) + [f"id: {last}"])

    def test_the_archive_has_no_gap(self):
        self.start()
        keys = [f"big/{number:03}" + "k" * 50_000 for number in range(200)]
        for key in keys:
            archiver.put(self.node, key, "v" * 50_000)
        target = self.directory() / "archive"
        running = archiver.Archiver(self, target, self.node.endpoint()).wait_for_base_backups(1)

        call(self.node, "kv/txn", copy(keys[:25]))
        call(self.node, "kv/deleterange", {"key": encoded("big/"), "range_end": encoded("big0")})
        revision = archiver.put(self.node, "important")
        expected = archiver.contents(self.node)
        archiver.put(self.node, "important", "overwritten")
        running.wait_until_safe().stop()
        self.assertEqual(running.log().count("base backup completed"), 1, running.log())
        restored = archiver.contents(self.restored(target, f"--revision={revision}"))
        self.assertEqual([(kv["key"], kv["value"]) for kv in restored], [(kv["key"], kv["value"]) for kv in expected])


class ListingTest(TestCase):
    def peak_bytes_of(self, *arguments):
        """A child's peak includes that of its parent before the exec, so a new, small parent measures it."""
        script = "import resource as r, subprocess as s, sys; s.run(sys.argv[1:], stdout=s.DEVNULL, check=True); "
        script += "print(r.getrusage(r.RUSAGE_CHILDREN).ru_maxrss)"
        command = [sys.executable, "-c", script, e2e.BINARY, *arguments, f"--endpoints={self.node.endpoint()}"]
        return 1024 * int(subprocess.check_output(command, env=e2e.clean_environment(), timeout=e2e.WAIT_S))

    def test_get_needs_little_memory_if_large_values_follow_small_ones(self):
        self.start()
        self.fill([f"big/a{number:03}" for number in range(100)], b"v")
        self.fill([f"big/b{number:03}" for number in range(80)], b"v" * MIB)
        for command in ("get", "get --json", "etcdctl get", "etcdctl get -w json", "etcdctl get -w protobuf"):
            self.assert_memory(self.peak_bytes_of(*command.split(), "big/", "--prefix"), 40 * MIB, command)

    def test_pages_look_like_one_response(self):
        self.start()
        self.fill([f"big/{number:02}" for number in range(30)], b'[]\n"More"' * 20_000)
        for form in ("simple", "json", "fields", "protobuf"):
            for limit in (0, 17):
                command = [e2e.BINARY, "etcdctl", "get", "big/", "--prefix", "-w", form, f"--limit={limit}", f"--endpoints={self.node.endpoint()}"]
                # The second order is the same, but takes a single request.
                paged, single = (subprocess.check_output(command + more, env=e2e.clean_environment()) for more in ([], ["--sort-by=CREATE"]))
                self.assertTrue(paged == single, (form, limit))


if __name__ == "__main__":
    e2e.main()
