"""A test case for `coracle mirror`, and the cases that run with both Coracle and etcd as the destination."""

import base64
import contextlib
import json
import subprocess
import urllib.request

from support import cluster as e2e
from support.archiver import encoded


def call(node, path, **body):
    """Large ranges come in chunks, which node.request doesn't read."""
    headers = {"Authorization": "Basic " + encoded(node.user)} if node.user else {}
    request = urllib.request.Request(f"http{'s' * bool(node.tls)}://{node.endpoint()}/v3/{path}", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=e2e.WAIT_S, context=node.tls) as response:
        return json.load(response)


def put(node, key, value="1", **more):
    return int(call(node, "kv/put", key=encoded(key), value=encoded(value), **more)["header"]["revision"])


def put_all(node, keys, value="1", **more):
    for first in range(0, len(keys), 128):
        requests = [{"key": encoded(key), "value": encoded(value), **more} for key in keys[first : first + 128]]
        call(node, "kv/txn", success=[{"request_put": request} for request in requests])


def delete(node, key, end=""):
    return int(call(node, "kv/deleterange", key=encoded(key), range_end=encoded(end))["header"]["revision"])


def everything(node):
    return call(node, "kv/range", key=encoded("\0"), range_end=encoded("\0"))


def contents(node):
    pairs = {base64.b64decode(kv["key"]).decode(): kv.get("value") for kv in everything(node).get("kvs", [])}
    return {key: value for key, value in pairs.items() if key != "coracle-mirror"}


def wait_until_serving(node):
    def serves():
        node.assert_alive()
        with contextlib.suppress(e2e.Unavailable):
            return node.request("POST", "/v3/kv/range", {"key": encoded("any")}).status == 200

    e2e.wait_until(serves, f"{node.name} serves")
    return node


class MirrorTest(e2e.TestCase):
    def node(self, **settings):
        return wait_until_serving(self.cluster(1, settings).start().nodes[0])

    def begin(self, **settings):
        self.source, self.destination = self.node(**settings), self.node(**settings)

    def launch(self, *arguments):
        log = self.directory() / "log"
        with open(log, "w") as file:
            process = subprocess.Popen([e2e.BINARY, *arguments], env=e2e.clean_environment(), stdout=file, stderr=file)
        e2e.kill_at_exit(process)
        process.output = log.read_text
        process.end = lambda: (process.kill(), process.wait())
        self.addCleanup(process.end)
        return process

    def mirror(self, *flags, source=None):
        return self.launch("mirror", self.destination.endpoint(), f"--endpoints={(source or self.source).endpoint()}", *flags)

    def caught_up(self, mirror):
        def is_equal():
            self.assertIsNone(mirror.poll(), mirror.output())
            return "mirroring changes" in mirror.output() and contents(self.destination) == contents(self.source)

        e2e.wait_until(is_equal, "the mirror has caught up")
        return mirror


class RaceTest(MirrorTest):
    """A client writes to the destination after the mirror has checked it, while the mirror's transaction is in flight."""

    def setUp(self):
        self.begin()

    def overtaken_mirror(self, write):
        """Returns a mirror that has caught up. `write` is called before the destination gets the value "overtaken"."""
        pending = [write]

        def act(_client, _server, data):
            if b"overtaken" in data and pending:
                pending.pop()()
            return True

        proxy = e2e.Interceptor(self.destination, "KV/Txn", act)
        put_all(self.source, ["old", "other"])
        return self.caught_up(self.launch("mirror", proxy.endpoint, f"--endpoints={self.source.endpoint()}"))

    def assert_spares(self, mirror, key, value):
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
        self.assertIn(f'other clients have written to the destination, and the key "{key}"', mirror.output())
        self.assertEqual(contents(self.destination).get(key), value and encoded(value))

    def test_an_update(self):
        mirror = self.overtaken_mirror(lambda: put(self.destination, "old", "theirs"))
        put_all(self.source, ["other", "old"], "overtaken")
        self.assert_spares(mirror, "old", "theirs")
        self.assertEqual(contents(self.destination)["other"], encoded("1"))

    def test_a_new_key(self):
        mirror = self.overtaken_mirror(lambda: put(self.destination, "new", "theirs"))
        put(self.source, "new", "overtaken")
        self.assert_spares(mirror, "new", "theirs")

    def test_a_deletion_by_the_client(self):
        mirror = self.overtaken_mirror(lambda: delete(self.destination, "old"))
        put(self.source, "old", "overtaken")
        self.assert_spares(mirror, "old", None)

    def test_a_deletion_by_the_mirror(self):
        mirror = self.overtaken_mirror(lambda: put(self.destination, "old", "theirs"))
        changes = [{"request_delete_range": {"key": encoded("old")}}, {"request_put": {"key": encoded("new"), "value": encoded("overtaken")}}]
        call(self.source, "kv/txn", success=changes)
        self.assert_spares(mirror, "old", "theirs")

    def test_a_key_that_only_the_next_mirror_would_change(self):
        mirror = self.overtaken_mirror(lambda: put(self.destination, "old", "theirs"))
        put(self.source, "new", "overtaken")
        e2e.wait_until(lambda: "new" in contents(self.destination), "the transaction has succeeded")
        mirror.end()
        put(self.source, "old", "2")
        self.assert_spares(self.mirror(), "old", "theirs")
