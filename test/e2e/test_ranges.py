"""Tests range responses that are larger than a node builds at once: as JSON, to a client that reads slowly while others write."""

# suite: ci

import base64
import http.client
import json

from support import cluster as e2e

KEYS = 6000
VALUE = "v" * 2000
KEYS_IN_TRANSACTION = 500
# The most memory that a node may use for a client that doesn't read, whatever it asked for.
MEMORY_BYTES_MAX = 8 << 20


def encode(text):
    return base64.b64encode(text.encode()).decode()


def put_all(client, value):
    """Uses few transactions, each just below the size limit."""
    for first in range(0, KEYS, KEYS_IN_TRANSACTION):
        puts = [
            {"requestPut": {"key": encode("ranges/%06d" % key), "value": encode(value)}}
            for key in range(first, first + KEYS_IN_TRANSACTION)
        ]
        for half in (puts[::4], puts[1::4], puts[2::4], puts[3::4]):
            response = client.request("POST", "/v3/kv/txn", {"success": half})
            assert response.status == 200, response


class Ranges(e2e.TestCase):
    def test_slow_reader_sees_one_revision(self):
        cluster = self.cluster(1).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        everything = {"key": encode("ranges/"), "range_end": encode("ranges0")}
        with node.client() as writer:
            put_all(writer, VALUE)
            before = node.resident_bytes()
            reader = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
            reader.request("POST", "/v3/kv/range", json.dumps(everything))
            response = reader.getresponse()
            beginning = response.read(1000)
            put_all(writer, "new")
            self.assertLess(node.resident_bytes() - before, MEMORY_BYTES_MAX)
            reply = json.loads(beginning + response.read())
            reader.close()
            counted = writer.request("POST", "/v3/kv/range", {**everything, "count_only": True}).json()
            self.assertEqual(int(counted["count"]), KEYS)
        self.assertEqual(int(reply["count"]), KEYS)
        keys = [base64.b64decode(kv["key"]).decode() for kv in reply["kvs"]]
        self.assertEqual(keys, ["ranges/%06d" % key for key in range(KEYS)])
        self.assertEqual({base64.b64decode(kv["value"]).decode() for kv in reply["kvs"]}, {VALUE})
        self.assertTrue(all(int(kv["mod_revision"]) <= int(reply["header"]["revision"]) for kv in reply["kvs"]))

    def test_a_client_that_does_not_read_is_dropped(self):
        cluster = self.cluster(1, {"idle-timeout": 1000}).start()
        cluster.wait_until_writable()
        node = cluster.nodes[0]
        put_all(node, VALUE)  # a kept-alive connection could be idle for too long
        reader = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
        reader.request("POST", "/v3/kv/range", json.dumps({"key": encode("ranges/"), "range_end": encode("ranges0")}))
        response = reader.getresponse()
        e2e.wait_until(lambda: node.metrics()["coracle_client_connections"] == 1, "the connection's end")
        with self.assertRaises((http.client.IncompleteRead, ConnectionError)):
            response.read()
        reader.close()


if __name__ == "__main__":
    e2e.main()
