"""Calls each operation of docs/openapi.yaml, and compares the responses with it. The tests of the routes do that for their rarer responses."""

# suite: quick
# needs: python3-jsonschema python3-yaml

import json
import unittest

import jsonschema
from support import cluster as e2e
from support import openapi
from tools import interface


def json_response(value):
    return e2e.Response(200, {"content-type": "application/json"}, json.dumps(value).encode())


class DescriptionTest(unittest.TestCase):
    def test_the_published_responses_allow_new_fields(self):
        for operation in interface.operations(interface.openapi()):
            with self.subTest(operation.path):
                self.assertNotIn('"additionalProperties": false', json.dumps(operation.definition["responses"]))

    def test_each_integer_has_64_bits(self):
        """Without the format, generators declare 32 bits."""

        def integers(node):
            if isinstance(node, dict) and node.get("type") in ("integer", ["integer", "null"]):
                yield node
            for child in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
                yield from integers(child)

        self.assertEqual({schema.get("format") for schema in integers(interface.openapi())}, {"int64"})

    def test_an_undocumented_field_fails_the_check(self):
        usage = {"keys": 1, "bytes": 1, "bytes_with_history": 1, "changes": 0}
        for path, documented, with_new_field in (
            ("/v1/leases/7", {"lease": "7", "ttl": 9, "remaining": 8}, {"key_count": 1}),
            ("/v1/data", {"revision": 2, "data": []}, {"data": [{"k": "a", "revision": 2, "key_count": 1}]}),
            ("/v1/usage", {**usage, "changes_seconds": 1, "items": 1, "largest": [usage]}, {"largest": [{**usage, "key_count": 1}]}),
        ):
            with self.subTest(path):
                checker = openapi.Checker()
                checker.check("GET", path, json_response(documented))
                checker.assert_no_problems()
                checker.check("GET", path, json_response(documented | with_new_field))
                self.assertRaises(AssertionError, checker.assert_no_problems)

                published = interface.openapi()["paths"][path.replace("7", "{id}")]["get"]["responses"]["200"]
                jsonschema.validate(documented | with_new_field, interface.json_schema(published))


class ResponsesTest(e2e.TestCase):
    def call(self, method, path, body=None, status=200):
        response = self.node.request(method, path, body)
        self.assertEqual(response.status, status, response)
        return response

    def use_keys(self):
        lease = self.call("POST", "/v1/leases?ttl=600").json()["lease"]
        self.call("PUT", "/v1/quotas?prefix=app/*/&keys=100&bytes=100000")
        self.call("POST", "/v1/data?ttl=600", {"k": "app/sub/a", "v": "1"})
        self.call("PUT", f"/v1/data/app/%FF?lease={lease}", b"\xff")
        self.call("POST", "/v1/txn", {"then": [{"op": "put", "k": "b", "v": "2"}, {"op": "get", "k": "c"}, {"op": "delete", "prefix": "d"}]})
        self.call("POST", f"/v1/locks/job?lease={lease}", b"holder")
        self.call("POST", f"/v1/leases/{lease}/keepalive")
        for path in "data", "data?keys_only=true&limit=1", "data?separator=/", "data/app/%FF", "history?limit=2", "usage?prefix=app/", "quotas":
            self.call("GET", f"/v1/{path}")
        for path in f"leases/{lease}", "locks/job":
            self.call("GET", f"/v1/{path}")
        for path in f"locks/job?lease={lease}", f"leases/{lease}", "data/b", "data?prefix=app/", "quotas?prefix=app/*/":
            self.call("DELETE", f"/v1/{path}")
        self.call("GET", "/v1/data/b", status=404)

    def use_cluster(self, cluster):
        self.assertEqual(e2e.coracle("backup", cluster.directory / "a.snap", f"--endpoints={self.node.endpoint()}").returncode, 0)
        for path in "cluster", "cluster/members", "load", "findings", "backups", "audit":
            self.call("GET", f"/v1/{path}")
        for path in "health", "livez", "readyz", "version", "metrics", "openapi.yaml":
            self.call("GET", f"/{path}")
        self.call("DELETE", "/v1/backups?last_backup=true")
        self.call("POST", "/v1/snapshot")
        self.call("POST", "/v1/cluster/upgrade")

        first, second = ([f"http://127.0.0.1:{port}"] for port in e2e.free_ports(2))
        member = self.call("POST", "/v1/cluster/members", {"peer_urls": first, "learner": True}).json()["member_id"]
        self.call("PUT", f"/v1/cluster/members/{member}", {"peer_urls": second})
        self.call("POST", f"/v1/cluster/members/{member}/promote", status=409)
        self.call("DELETE", f"/v1/cluster/members/{member}")

    def test_each_operation_responds_as_documented(self):
        checker = openapi.check_responses()
        cluster = self.cluster(3, {"strict-reconfig-check": "false", "election-timeout": 3000})
        for node in cluster.nodes:
            node.flags.append(f"--audit-log={node.directory / 'audit.log'}")
        cluster.start().wait_until_writable()
        self.node = cluster.wait_for_leader()

        self.use_keys()
        self.use_cluster(cluster)

        checker.assert_no_problems()
        # A watch has no JSON body, and a promotion has the same response as the other changes of members.
        left_out = {f"{one.method} {one.path}" for _, one in openapi.routes()} - checker.succeeded
        self.assertEqual(left_out, {"GET /v1/watch", "POST /v1/cluster/members/{member}/promote"})


if __name__ == "__main__":
    e2e.main()
