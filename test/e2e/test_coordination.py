"""Tests coordination with plain HTTP requests, as with curl: keys that expire, compare-and-set through any node, and locks that
skip clients that have disconnected."""

# suite: ci

import base64
import json
import socket
import urllib.request

from support import cluster as e2e


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def lock(node, lease):
    """Returns the lock holder's key. The response is chunked, because it may take long, and e2e.Client doesn't support that."""
    body = json.dumps({"name": encoded("door"), "lease": lease}).encode()
    with urllib.request.urlopen(f"http://{node.endpoint()}/v3/lock/lock", body, e2e.WAIT_S) as response:
        return base64.b64decode(json.load(response)["key"]).decode()


class CoordinationTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.members = self.cluster(3).start()
        self.members.wait_for_leader()
        self.nodes = self.members.nodes

    def keys(self, prefix):
        page = self.nodes[0].request("GET", f"/v1/data?prefix={prefix}&keys_only=true").json()
        return [item["k"] for item in page["data"]]

    def test_a_key_expires_on_every_node(self):
        response = self.nodes[0].request("PUT", "/v1/data/brief?ttl=2", b"1").json()
        self.assertGreaterEqual(response["ttl"], 2)
        self.assertEqual(self.nodes[1].request("PUT", "/v1/data/long?ttl=1000", b"1").status, 200)
        for node in self.nodes:
            e2e.wait_until(lambda node=node: node.request("GET", "/v1/data/brief").status == 404, "it expires")
            self.assertEqual(node.request("GET", "/v1/data/long").status, 200)

    def test_counting_by_compare_and_set(self):
        self.assertEqual(self.nodes[0].request("PUT", "/v1/data/count", b"0", {"If-None-Match": "*"}).status, 200)
        rejected = 0
        for i in range(30):
            one, other = self.nodes[i % 3], self.nodes[(i + 1) % 3]
            got = one.request("GET", "/v1/data/count")
            condition, value = {"If-Match": got.headers["etag"]}, str(int(got.json()["v"]) + 1).encode()
            self.assertEqual(other.request("PUT", "/v1/data/count", value, condition).status, 200)
            rejected += one.request("PUT", "/v1/data/count", value, condition).status == 412
        self.assertEqual((self.nodes[0].request("GET", "/v1/data/count").json()["v"], rejected), ("30", 30))

    def test_a_lease_with_very_many_keys(self):
        """Revoking the lease deletes the keys in batches. The request must return after the last batch, and all members must reach the same state."""
        for lease, node in enumerate((self.members.followers()[0], self.members.wait_for_leader()), start=1):
            self.assertEqual(node.request("POST", "/v3/lease/grant", {"ID": lease, "TTL": 1000}).status, 200)
            for batch in range(134):
                puts = [
                    {"requestPut": {"key": encoded(f"many/{batch}/{i}"), "value": "", "lease": lease}} for i in range(128)
                ]
                self.assertEqual(node.request("POST", "/v3/kv/txn", {"success": puts}).status, 200)
            self.assertEqual(node.request("POST", "/v3/lease/revoke", {"ID": lease}).status, 200)
            for one in self.nodes:
                page = one.request("GET", "/v1/data?prefix=many/&limit=1").json()
                self.assertEqual(page["data"], [])
            self.assertEqual(node.request("POST", "/v3/lease/revoke", {"ID": lease}).status, 404)
            self.members.wait_until_equal()
        self.assertFalse(any(node.cluster()["diverged"] for node in self.nodes))

    def test_a_disconnected_waiter_leaves_the_queue(self):
        for lease in (1, 2, 3):
            self.assertEqual(self.nodes[0].request("POST", "/v3/lease/grant", {"ID": lease, "TTL": 1000}).status, 200)
        self.assertEqual(lock(self.nodes[0], 1), "door/1")
        with socket.create_connection((self.nodes[1].api_host, self.nodes[1].api_port), e2e.WAIT_S) as gone:
            body = f'{{"name":"{encoded("door")}","lease":2}}'
            gone.sendall(f"POST /v3/lock/lock HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            e2e.wait_until(lambda: self.keys("door/") == ["door/1", "door/2"], "the second waits")
        e2e.wait_until(lambda: self.keys("door/") == ["door/1"], "the second has given up")
        self.assertEqual(self.nodes[2].request("POST", "/v3/lock/unlock", {"key": encoded("door/1")}).status, 200)
        self.assertEqual(lock(self.nodes[2], 3), "door/3")


if __name__ == "__main__":
    e2e.main()
