"""Tests --trusted-proxies: the audit log and the budgets see the client of each request on a proxy's connection, and nobody else can name one."""

# suite: ci

import json

from support import cluster as e2e
from support.audit_log import Audited
from support.calls import Streams

GRANT = json.dumps({"TTL": 600}).encode()
LEASES = 28  # what one host gets of the 32 leases that fit into this quota
SETTINGS = {"quota-bytes": "32KiB"}
OPEN = {"trusted-network": "true"}  # forwarded clients need no login


def grpc(message):
    return b"\0" + len(message).to_bytes(4, "big") + message


def via(client):
    """What a proxy sends for a client that tries to forge its address in both headers."""
    return {"x-forwarded-for": f"203.0.113.66, {client}", "forwarded": "for=203.0.113.77"}


class TrustedProxiesTest(Audited):
    def connect(self):
        """Returns an HTTP/1.1 connection and an HTTP/2 connection."""
        http1, http2 = self.node.client(), Streams(self.node)
        self.addCleanup(http1.close)
        self.addCleanup(http2.socket.close)
        return http1, http2

    def fill_share_of_leases(self, http1, client):
        """Grants leases until one is rejected, and returns their number."""
        for count in range(4 * LEASES):
            response = http1.request("POST", "/v3/lease/grant", GRANT, via(client))
            if response.status != 200:
                self.assertIn(b"leases", response.body)
                return count
        raise AssertionError("no lease was rejected")

    def test_the_audit_log_names_the_client_of_each_request(self):
        self.begin(1, **{"trusted-proxies": "127.0.0.0/8"}, **OPEN)
        http1, http2 = self.connect()
        for client in ("192.0.2.1", "2001:db8::2"):
            http1.request("PUT", f"/v1/data/http1-{client}", b"x", via(client))
            http2.send("/v1/data", json.dumps({"k": f"http2-{client}", "v": "x"}).encode(), headers=via(client))
            key = f"grpc-{client}".encode()
            http2.send("/etcdserverpb.KV/Put", grpc(bytes((10, len(key))) + key), "application/grpc", headers=via(client))
            http2.send("/no.Such/Method", grpc(b""), "application/grpc", headers=via(client))
        http1.request("PUT", "/v1/data/own", b"x")

        first, second = (f"127.0.0.1:{connection.socket.getsockname()[1]}" for connection in (http1, http2))
        for client in ("192.0.2.1", "2001:db8::2"):
            for protocol, proxy in (("http1", first), ("http2", second), ("grpc", second)):
                self.line(key=f"{protocol}-{client}", address=client, proxy=proxy)
            self.line(outcome="rejected", address=client, proxy=second)
        self.assertNotIn("proxy", self.line(key="own", address=first))

    def test_a_greedy_client_leaves_the_others_of_its_proxy_their_share(self):
        self.begin(1, **SETTINGS, **{"trusted-proxies": "127.0.0.1"}, **OPEN)
        http1, http2 = self.connect()
        self.assertEqual(self.fill_share_of_leases(http1, "192.0.2.1"), LEASES)
        for client in ("192.0.2.1", "192.0.2.2"):
            http2.send("/v3/lease/grant", GRANT, headers=via(client))
            http2.send("/etcdserverpb.Lease/LeaseGrant", grpc(b"\x08\x7f"), "application/grpc", headers=via(client))
        e2e.wait_until(lambda: len(self.lines(address="192.0.2.1", outcome="rejected")) == 3, "the greedy client's rejections")
        e2e.wait_until(lambda: len(self.lines(address="192.0.2.2", outcome="ok")) == 2, "the other client's leases")
        self.assertGreater(self.fill_share_of_leases(http1, "192.0.2.3"), 0)

    def test_others_can_name_no_client(self):
        for settings in ({}, {"trusted-proxies": "127.0.0.2,192.0.2.0/24"}):
            self.begin(1, **SETTINGS, **settings, **OPEN)
            http1, _ = self.connect()
            self.assertEqual(self.fill_share_of_leases(http1, "192.0.2.1"), LEASES)
            self.assertEqual(self.fill_share_of_leases(http1, "192.0.2.2"), 0)
            self.node.stop()
            self.assertEqual({line["address"].split(":")[0] for line in self.lines(action="lease_grant")}, {"127.0.0.1"})

    def test_the_header_forwarded(self):
        self.begin(1, **{"trusted-proxies": "127.0.0.1", "trusted-proxy-header": "forwarded"}, **OPEN)
        self.put("a", headers={"X-Forwarded-For": "203.0.113.66", "Forwarded": 'for="[2001:db8::1]:4711";proto=https'})
        self.line(key="a", address="2001:db8::1")

    def test_an_invalid_list(self):
        result = e2e.coracle("serve", "--id=a", "--check", "--trusted-proxies=0.0.0.0/0")
        self.assertEqual(result.returncode, 2)
        self.assertIn("trusted_proxies: trusts all addresses", result.stderr)


if __name__ == "__main__":
    e2e.main()
