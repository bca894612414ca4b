"""Tests leases over REST: their routes, and the puts, reads and transactions that name them."""

# suite: quick
# needs: python3-jsonschema python3-yaml

import json

from support import cluster as e2e
from support import openapi

# The leader logs these when they are due, whatever the clients request.
LEADERS_OWN_COMMANDS = ("clock", "history_budget")


def setUpModule():
    openapi.check_responses()


class LeaseCase(e2e.TestCase):
    def begin(self, size, settings=None):
        self.nodes = self.cluster(size, settings or {"election-timeout": 3000, "heartbeat": 200}).start()
        self.nodes.wait_until_writable()
        self.node = self.nodes.wait_for_leader()
        self.ok("DELETE", "/v1/data/are-you-there")

    def ok(self, method, path, body=None, node=None):
        response = (node or self.node).request(method, path, body)
        self.assertEqual(response.status, 200, response)
        return response.json()

    def rejected(self, method, path, body=None, status=400, node=None):
        """Returns the error's message."""
        response = (node or self.node).request(method, path, body)
        self.assert_json_error(response, status, "lease_not_found" if status == 404 else None)
        return response.json()["error"]["message"]

    def grant(self, ttl=3600, node=None):
        return self.ok("POST", f"/v1/leases?ttl={ttl}", node=node)["lease"]

    def keys(self):
        return {item["k"]: item.get("lease") for item in self.ok("GET", "/v1/data")["data"]}

    def logged_commands(self):
        """Returns the commands in the leader's log, in order, without its own."""
        dumps = (e2e.coracle("debug", "log", path, "--entries", "--json").stdout for path in sorted(self.node.data.glob("log/log-*.seg")))
        lines = [json.loads(line) for dump in dumps for line in dump.splitlines()]
        return [line["command"] for line in lines if "command" in line and line["command"] not in LEADERS_OWN_COMMANDS]


class LeaseTest(LeaseCase):
    def test_keys_share_a_lease_through_any_member(self):
        self.begin(3)
        first, second, third = self.nodes.nodes
        lease = self.grant(node=first)
        self.ok("PUT", f"/v1/data/a?lease={lease}", b"1", second)
        self.ok("POST", f"/v1/data?lease={lease}", {"k": "b", "v": "2"}, third)
        revision = self.ok("PUT", "/v1/data/c", b"3")["revision"]

        self.assertEqual(self.keys(), {"a": lease, "b": lease, "c": None})
        self.assertEqual(self.ok("GET", "/v1/data?keys_only=true")["data"][0]["lease"], lease)
        self.assertEqual(third.request("GET", "/v1/data/c").body, b'{"k":"c","v":"3"}\n')
        results = self.ok("POST", "/v1/txn", {"then": [{"op": "get", "k": "a"}, {"op": "get", "k": "c"}]})["results"]
        self.assertEqual([result.get("lease") for result in results], [lease, None])
        logged = self.logged_commands()
        self.assertIn("lease_grant", logged)
        for node in self.nodes.nodes:
            self.assertEqual(self.ok("GET", "/v1/data/a", node=node), {"k": "a", "v": "1", "lease": lease})
            self.assertEqual(self.ok("POST", f"/v1/leases/{lease}/keepalive", node=node), {"lease": lease, "ttl": 3600})
            shown = self.ok("GET", f"/v1/leases/{lease}", node=node)
            self.assertIn(shown.pop("remaining"), range(1, 3601))
            self.assertEqual(shown, {"lease": lease, "ttl": 3600})
        self.assertEqual(self.logged_commands(), logged, "a renewal was written to the log")

        self.assertEqual(self.ok("DELETE", f"/v1/leases/{lease}", node=second), {"revision": revision + 1})
        self.assertEqual(self.keys(), {"c": None})
        for node in self.nodes.nodes:
            for method, path in ("GET", "leases/{}"), ("DELETE", "leases/{}"), ("POST", "leases/{}/keepalive"), ("PUT", "data/a?lease={}"):
                self.rejected(method, f"/v1/{path.format(lease)}", status=404, node=node)

    def test_a_renewed_lease_outlasts_its_leader_and_a_forgotten_one_expires(self):
        self.begin(3, {"election-timeout": 1000})
        kept, forgotten = self.grant(6), self.grant(7)
        self.ok("PUT", f"/v1/data/kept?lease={kept}", b"")
        self.ok("PUT", f"/v1/data/forgotten?lease={forgotten}", b"")
        survivor = self.nodes.followers()[0]
        self.nodes.wait_for_leader().kill()
        self.node = survivor

        def renew_until_the_other_is_gone():
            self.assertNotEqual(survivor.request("POST", f"/v1/leases/{kept}/keepalive").status, 404)
            return survivor.request("GET", "/v1/data/forgotten").status == 404

        e2e.wait_until(renew_until_the_other_is_gone, "a lease expires", interval=0.2)
        self.assertEqual(self.keys(), {"kept": kept})

    def test_a_put_that_fails_leaves_the_lease_and_the_key_alone(self):
        self.begin(1)
        lease, own = self.grant(), self.ok("PUT", "/v1/data/own?ttl=3600", b"")["lease"]
        for status in 200, 412:
            self.assertEqual(self.node.request("PUT", f"/v1/data/a?lease={lease}", b"", {"If-None-Match": "*"}).status, status)
        self.assertIn("can't be shared", self.rejected("PUT", f"/v1/data/b?lease={own}"))
        self.assertIn("can't be shared", self.rejected("POST", f"/v1/data?lease={own}", {"k": "b", "v": ""}))
        self.assertIn("mutually exclusive", self.rejected("PUT", f"/v1/data/b?lease={lease}&ttl=5"))
        self.assertEqual(self.keys(), {"a": lease, "own": own})

        self.ok("POST", f"/v1/leases/{own}/keepalive")
        self.ok("DELETE", "/v1/data/a")
        self.ok("POST", f"/v1/leases/{lease}/keepalive")  # unlike that of a TTL, it outlasts its last key

    def test_ids(self):
        self.begin(1)
        for lease in map(str, (1, -1, 10**15, 2**63 - 1, -(2**63))):  # as etcd's clients may choose them
            self.ok("POST", "/v3/lease/grant", {"ID": lease, "TTL": 3600})
            self.ok("PUT", f"/v1/data/a?lease={lease}", b"")
            self.assertEqual(self.ok("GET", "/v1/data/a")["lease"], lease)
            self.assertEqual(self.ok("POST", f"/v1/leases/{lease}/keepalive")["lease"], lease)
        for text in "", "0", "-0", "-", "01", "+1", "1.0", "null", 2**63, -(2**63) - 1, 2**64 + 1:
            self.assertIn("must be a decimal number", self.rejected("GET", f"/v1/leases/{text}"))
            self.assertIn("must be a decimal number", self.rejected("PUT", f"/v1/data/a?lease={text}"))
        self.rejected("PUT", "/v1/data/a?lease")
        for text in "694d8a1c0b2e3f47", "0000000000000010":  # as `coracle lease` prints them
            self.assertIn(f"is {int(text, 16)}", self.rejected("DELETE", f"/v1/leases/{text}"))

        for query in "", "?ttl=0", "?ttl=9000000001":
            self.assertIn('"ttl"', self.rejected("POST", f"/v1/leases{query}"))
        self.assertGreater(self.ok("POST", "/v1/leases?ttl=1")["ttl"], 1)
        self.assert_json_error(self.node.request("POST", "/v1/leases/1/renew"), 404, "no_route")


class TransactionTest(LeaseCase):
    def command(self, body):
        return e2e.coracle("txn", f"--endpoints={self.node.endpoint()}", stdin=json.dumps(body))

    def test_a_lease_and_a_prefix_at_the_node_and_in_the_command(self):
        self.begin(1)
        lease = self.grant()
        ops = [{"op": "put", "k": "new", "v": "", "lease": lease}, {"op": "delete", "prefix": "a/"}, {"op": "delete", "prefix_base64": "/w=="}]
        body = {"if": [{"k": "a", "revision": 0}], "then": [{"op": "delete", "k": "a0"}], "else": [*ops, {"op": "delete", "k": "b"}]}
        for runs_command in False, True:
            for key in "a", "a/", "a/1", "a/%ff", "a0", "b", "new", "%ff%ff":
                self.ok("PUT", f"/v1/data/{key}", b"")
            if runs_command:
                self.assertEqual(self.command(body).stdout.split()[0], "FAILURE")
            else:
                results = self.ok("POST", "/v1/txn", body)["results"]
                self.assertEqual(results[1:], [{"deleted": True, "count": 3}, {"deleted": True, "count": 1}, {"deleted": True}])
            self.assertEqual(self.keys(), {"a": None, "a0": None, "new": lease})

    def test_bad_operations_change_nothing(self):
        self.begin(1)
        own = self.ok("PUT", "/v1/data/own?ttl=3600", b"")["lease"]
        put, delete = {"op": "put", "k": "a", "v": ""}, {"op": "delete"}
        for ops in (
            [delete | {"prefix": ""}],
            [delete | {"prefix_base64": ""}],
            [delete | {"prefix_base64": "*"}],
            [delete | {"prefix": True}],
            [delete | {"prefix": "o", "k": "own"}],
            [delete | {"prefix": "o", "prefix_base64": "bw=="}],
            [delete | {"k": "own", "lease": "7"}],
            [{"op": "get", "prefix": "o"}],
            [put | {"prefix": "o"}],
            [put | {"lease": 7}],
            [put | {"lease": "0"}],
            [put | {"lease": "694d8a1c0b2e3f47"}],
            [put, delete | {"prefix": "a"}],
        ):
            with self.subTest(ops):
                self.rejected("POST", "/v1/txn", {"then": ops})
                self.assertNotEqual(self.command({"then": ops}).returncode, 0)
        self.assertIn("can't be shared", self.rejected("POST", "/v1/txn", {"then": [put | {"lease": own}]}))
        self.rejected("POST", "/v1/txn", {"then": [delete | {"prefix": "o"}, put | {"lease": "7"}]}, 404)
        self.assertTrue(self.ok("POST", "/v1/txn", {"else": [put | {"lease": "7"}]})["succeeded"])
        self.assertEqual(self.keys(), {"own": own})

    def test_a_transaction_that_only_reads_sees_the_last_write_and_adds_no_entry(self):
        self.begin(3)
        follower, logged = self.nodes.followers()[0], self.logged_commands()
        for value in map(str, range(20)):
            follower.pause()
            revision = self.ok("PUT", "/v1/data/a", value.encode())["revision"]
            follower.resume()
            read = self.ok("POST", "/v1/txn", {"if": [{"k": "a", "v": value}], "then": [{"op": "get", "k": "a"}]}, follower)
            self.assertEqual(read, {"succeeded": True, "revision": revision, "results": [{"k": "a", "v": value, "revision": revision}]})
        self.assertEqual(self.logged_commands(), logged + ["put"] * 20)


if __name__ == "__main__":
    e2e.main()
