"""Tests that members start and serve with far more data than memory, and that the kernel kills none of them.

A quick run has one small case of each kind. A long one has 512 MiB of each shape in a limit of 128 MiB, and prints times and rates.

CORACLE_TEST_MINUTES    the duration of the randomized test in a long run (30)
CORACLE_TEST_SEED       repeats its choices, but not their timing; each run prints its seed
"""

# suite: nightly, optimized

import base64
import hashlib
import os
import random
import subprocess
import sys
import time

from support import cluster as e2e
from support import memory_limits
from support.memory_limits import MIB

LIMIT = 128 * MIB
SETTINGS = {"max-txn-ops": 2000}
POD = random.Random(0).randbytes(3000).hex().encode()


class Shape:
    """Keys and values that follow from their numbers."""

    def __init__(self, name, random_bytes, common=b"", key_padding=0):
        self.name, self.random_bytes, self.common, self.padding = name, random_bytes, common, bytes(key_padding)
        self.stored_bytes = random_bytes + key_padding + 80
        self.batch_count = min(2000, MIB // (self.stored_bytes + len(common)))

    def key(self, number):
        return f"{self.name}/{number:08}".encode() + self.padding

    def value(self, number, version):
        return self.common + hashlib.shake_128(b"%d.%d" % (number, version)).digest(self.random_bytes)


SHAPES = {shape.name: shape for shape in (Shape("pods", 1500, POD), Shape("random", 8192), Shape("small", 256), Shape("keys", 8, key_padding=60000))}


def text(data):
    return base64.b64encode(data).decode()


def puts(shape, numbers, version):
    """Returns the JSON of a transaction. Base64 needs no escaping, and json.dumps would spend seconds on finding that out."""
    put = b'{"request_put":{"key":"%s","value":"%s"}}'
    operations = (put % (base64.b64encode(shape.key(number)), base64.b64encode(shape.value(number, version))) for number in numbers)
    return b'{"success":[%s]}' % b",".join(operations)


class OverflowTest(memory_limits.TestCase):
    def call(self, node, method, body):
        response = self.retried(node, "POST", f"/v3/kv/{method}", body)
        self.assertEqual(response.status, 200, response.body)
        return response.json()

    def read(self, node, shape, number):
        found = self.call(node, "range", {"key": text(shape.key(number))}).get("kvs")
        return found and base64.b64decode(found[0]["value"])

    def delete(self, node, shape):
        """Deletes all keys of the shape. Returns the revision."""
        return self.call(node, "deleterange", {"key": text(shape.name.encode() + b"/"), "range_end": text(shape.name.encode() + b"0")})["header"]["revision"]

    def compact(self, node, revision):
        response = self.retried(node, "POST", "/v3/kv/compaction", {"revision": revision})
        self.assertTrue(response.status == 200 or b"has been compacted" in response.body, response.body)

    def rate(self, operation):
        began, count = time.monotonic(), 0
        while time.monotonic() < began + (1 if e2e.QUICK else 10):
            operation()
            count += 1
        return count / (time.monotonic() - began)

    def check_shape(self, shape):
        cluster = self.started([None] if e2e.QUICK else [None] * 3, SETTINGS)
        node = cluster.nodes[0]
        count = 0
        while node.metrics()["coracle_memory_used_bytes"] < (160 if e2e.QUICK else 512) * MIB:
            self.call(node, "txn", puts(shape, range(count, count + shape.batch_count), 0))
            count += shape.batch_count
        for one in cluster.nodes:
            one.kill()
            self.limit(one, LIMIT)

        began = time.monotonic()
        cluster.start()
        self.assertEqual(self.read(node, shape, count - 1), shape.value(count - 1, 0))
        start_s = time.monotonic() - began
        self.assertGreater(e2e.wait_until(lambda: node.metrics()["coracle_memory_overflow_bytes"], "an overflow"), 32 * MIB)
        self.assertRegex(e2e.coracle("doctor", f"--endpoints={node.endpoint()}").stdout, r"overflow(s|ed)\s+to\s+the\s+disk")
        self.assertEqual(self.retried(node, "PUT", "/v1/data/new", b"").status, 507)

        # Only root may still update keys.
        for method, body in (("user/add", {"name": "root", "password": "sesame"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
            self.assertEqual(self.retried(node, "POST", f"/v3/auth/{method}", body).status, 200)
        for one in cluster.nodes:
            one.user = "root:sesame"
        updated = set()

        def update():
            updated.add(number := random.randrange(count))
            self.call(node, "txn", puts(shape, [number], 1))

        def read():
            number = random.randrange(count)
            self.assertEqual(self.read(node, shape, number), shape.value(number, number in updated))

        updates, reads = self.rate(update), self.rate(read)

        began = time.monotonic()
        self.assertEqual(self.retried(node, "POST", "/v1/snapshot").status, 200)
        snapshot_s = time.monotonic() - began

        began = time.monotonic()
        self.delete(node, shape)
        self.assertEqual(self.retried(node, "POST", "/v3/auth/disable", {}).status, 200)
        e2e.wait_until(lambda: self.retried(node, "PUT", "/v1/data/new", b"").status == 200, "a new key is accepted", 600)
        self.compact(node, node.cluster()["revision"])
        for one in cluster.nodes:
            e2e.wait_until(lambda one=one: one.metrics()["etcd_mvcc_db_total_size_in_bytes"] < 8 * MIB, "the data is freed", 600)
            e2e.wait_until(lambda one=one: one.metrics()["coracle_memory_overflow_bytes"] < 16 * MIB, "the overflow is freed")
        cluster.assert_alive()
        print(
            f"\n{shape.name}: {count} keys; first read after {start_s:.1f} s; one client gets {updates:.0f} updates/s, {reads:.0f} reads/s; "
            f"a snapshot takes {snapshot_s:.1f} s; deleted and freed in {time.monotonic() - began:.1f} s; term {node.cluster()['term']}"
        )

    def test_pods(self):
        self.check_shape(SHAPES["pods"])

    def test_random_values(self):
        self.check_shape(SHAPES["random"])

    def test_small_values(self):
        self.check_shape(SHAPES["small"])

    def test_long_keys(self):
        self.check_shape(SHAPES["keys"])

    def test_changing_limits_shapes_and_restarts(self):
        seed = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(1 << 30)))
        print(f"seed {seed}")
        chance = random.Random(seed)
        cluster = self.started([LIMIT] * 3, SETTINGS)
        versions = {shape: [] for shape in SHAPES.values()}  # for each batch of keys
        counts = dict.fromkeys(("writes", "rejections", "starts", "limits", "neighbors", "deletes", "overflow_mib"), 0)

        def write(node, shape):
            grows = chance.random() < 0.6 and sum(len(batches) * one.batch_count * one.stored_bytes for one, batches in versions.items()) < 512 * MIB
            for _ in range(chance.choice([5, 30, 100]) if grows or versions[shape] else 0):
                batch, version = len(versions[shape]) if grows else chance.randrange(len(versions[shape])), chance.randrange(1 << 20)
                numbers = range(batch * shape.batch_count, (batch + 1) * shape.batch_count)
                response = self.retried(node, "POST", "/v3/kv/txn", puts(shape, numbers, version))
                if b"memory is full" in response.body:
                    counts["rejections"] += 1
                    return
                self.assertEqual(response.status, 200, response.body)
                versions[shape][batch : batch + 1] = [version]
                counts["writes"] += 1

        def restart(nodes):
            for node in nodes:
                node.kill()
                self.limit(node, chance.choice([128, 128, 128, 160, 256, 1024]) * MIB)
            for node in nodes:
                node.start()
            counts["starts"] += len(nodes)

        def change_limits(limit_bytes):
            """The kernel can't lower a limit below the memory that a process has."""
            for node in cluster.nodes:
                self.retried(node, "GET", "/v1/data/ready")
                self.limit(node, max(limit_bytes, memory_limits.anonymous_bytes(node) * 5 // 4 + 16 * MIB))
            counts["limits"] += 1

        def write_beside_neighbor(node, shape):
            self.retried(node, "GET", "/v1/data/ready")
            size_bytes = max(0, int(node.metrics()["coracle_memory_limit_bytes"]) - memory_limits.anonymous_bytes(node) - 48 * MIB) // 2
            command = [*node.prefix, sys.executable, "-c", f"memory = b'x' * {size_bytes}; print(flush=True); input()"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as neighbor:
                neighbor.stdout.readline()
                write(node, shape)
                neighbor.communicate(b"\n")
            self.assertEqual(neighbor.returncode, 0)
            counts["neighbors"] += 1

        end = time.monotonic() + (20 if e2e.QUICK else 60 * float(os.environ.get("CORACLE_TEST_MINUTES", "30")))
        while time.monotonic() < end:
            node, shape, dice = chance.choice(cluster.nodes), chance.choice(list(versions)), chance.random()
            if dice < 0.5:
                write(node, shape)
            elif dice < 0.65:
                restart(chance.choice([[node], cluster.nodes]))
            elif dice < 0.8:
                change_limits(chance.choice([128, 192, 1024, 1024]) * MIB)
                time.sleep(1)  # until the nodes have read them
            elif dice < 0.9:
                write_beside_neighbor(node, shape)
            elif dice < 0.95:
                self.compact(node, self.call(node, "range", {"key": "AA=="})["header"]["revision"])
            else:
                self.delete(node, shape)
                versions[shape].clear()
                counts["deletes"] += 1

            for one in cluster.nodes:
                batch = chance.randrange(len(versions[shape]) + 1)
                number = batch * shape.batch_count + chance.randrange(shape.batch_count)
                if batch < len(versions[shape]):
                    self.assertEqual(self.read(one, shape, number), shape.value(number, versions[shape][batch]))
                self.retried(one, "GET", "/v1/data/ready")
                counts["overflow_mib"] = max(counts["overflow_mib"], int(one.metrics()["coracle_memory_overflow_bytes"]) // MIB)
        cluster.wait_until_equal()
        print(counts)


if __name__ == "__main__":
    e2e.main()
