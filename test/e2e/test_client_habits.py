"""What etcd's less common clients do: an old prefix of the gateway, and compressed calls. Also values of the largest size."""

# suite: ci

import base64
import gzip
import socket
import struct

from support import cluster as e2e
from support import header_blocks, http2
from support.protobuf import field

VALUE_BYTES_MAX = 1536 * 1024


class HabitsTest(e2e.TestCase):
    def setUp(self):
        cluster = self.cluster(1, {"bcrypt-cost": 4})
        self.node, self.audit_log = cluster.nodes[0], cluster.directory / "audit.log"
        self.node.flags.append(f"--audit-log={self.audit_log}")
        cluster.start().wait_until_writable()

    def coracle(self, *arguments, **options):
        return e2e.coracle(*arguments, f"--endpoints={self.node.endpoint()}", **options)

    def enable_authentication(self):
        for command in "user add root:secret", "user grant-role root root", "auth enable":
            self.assertEqual(self.coracle(*command.split()).returncode, 0)

    def put_compressed(self, compressed):
        """Returns the headers of a rejection, or nothing if there is a response."""
        with http2.Connection(socket.create_connection((self.node.api_host, self.node.api_port), e2e.WAIT_S)) as connection:
            body = struct.pack(">BI", 1, len(compressed)) + compressed
            connection.send(connection.request("/etcdserverpb.KV/Put", body, http2.GRPC | {"grpc-encoding": "gzip"}))
            first = next(frame for frame in connection.frames() if frame.kind == http2.HEADERS)
            return header_blocks.decoded(first.payload).decode() if first.ends_stream() else ""

    def test_v3beta_is_the_gateway_with_all_its_rules(self):
        pair = {"key": base64.b64encode(b"k").decode(), "value": base64.b64encode(b"v").decode()}
        self.assertEqual(self.node.request("POST", "/v3beta/kv/put", pair).status, 200)
        self.assertEqual(self.node.request("GET", "/v1/data/k").json()["v"], "v")
        self.assertEqual(self.node.request("POST", "/v3beta/kv/lease/leases", {}).status, 200)
        self.assertEqual(self.node.request("POST", "/v3beta/kv/put", pair, {"Origin": "https://example.com"}).status, 403)
        self.assertEqual(self.node.request("POST", "/v3beta/maintenance/defragment", {}).status, 200)
        e2e.wait_until(lambda: '"action":"defragment"' in self.audit_log.read_text(), "it is audited")

        self.enable_authentication()
        self.assertIn("user name is empty", self.node.request("POST", "/v3beta/kv/put", pair).json()["message"])

    def test_the_limits_apply_to_a_compressed_call_after_decompression(self):
        def put_of(size):
            return gzip.compress(field(1, b"k") + field(2, b"x" * size))

        self.assertEqual(self.put_compressed(put_of(VALUE_BYTES_MAX)), "")
        self.assertEqual(self.node.request("GET", "/v1/data/k").json()["v"], "x" * VALUE_BYTES_MAX)
        self.assertIn("request is too large", self.put_compressed(put_of(VALUE_BYTES_MAX + 1)))
        self.assertIn("after decompression larger than max", self.put_compressed(put_of(8 * VALUE_BYTES_MAX)))
        understated = put_of(8 * VALUE_BYTES_MAX)[:-4] + struct.pack("<I", 100)
        for corrupt in understated, put_of(1) + put_of(1), b"":
            self.assertIn("failed to decompress", self.put_compressed(corrupt))

        # Without credentials, a large message isn't even decompressed.
        self.enable_authentication()
        self.assertIn("user name is empty", self.put_compressed(b"corrupt" + struct.pack("<I", VALUE_BYTES_MAX)))

    def test_put_takes_a_value_of_the_largest_size(self):
        for flags in [], ["--ttl=60"], ["--if-revision=0"]:
            self.assertEqual(self.coracle("del", "k").returncode, 0)
            self.assertEqual(self.coracle("put", "k", *flags, stdin="x" * VALUE_BYTES_MAX).returncode, 0)
        self.assertEqual(self.coracle("put", "k", stdin="x" * (VALUE_BYTES_MAX + 1)).returncode, 1)


if __name__ == "__main__":
    e2e.main()
