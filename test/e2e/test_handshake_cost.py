"""Tests that a TLS handshake with a costly certificate or key share fails before OpenSSL works on it."""

# suite: ci, optimized
# needs: openssl

import socket
import ssl
import subprocess

from support import cluster as e2e
from support import peer_tls


def der(tag, *parts):
    body = b"".join(parts)
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else b"\x82" + len(body).to_bytes(2, "big")) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value):
    return der(2, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def oid(digits):
    return der(6, bytes.fromhex(digits))


def rsa_key(exponent=65537, bits=3072, algorithm="2a864886f70d010101"):
    return sequence(sequence(oid(algorithm), der(5)), der(3, b"\0", sequence(integer(2**bits - 1), integer(exponent))))


def certificate(key, *extensions, name=b"", serial=1, signature=b""):
    algorithm, time = sequence(oid("2a864886f70d01010b"), der(5)), der(0x17, b"700101000000Z")
    fields = der(0xA0, integer(2)), integer(serial), algorithm, sequence(name), sequence(time, time), sequence(name), key
    return sequence(sequence(*fields, der(0xA3, sequence(*extensions))), algorithm, der(3, b"\0", signature))


def distribution_points(name, count=1):
    return sequence(oid("551d1f"), der(4, sequence(sequence(der(0xA0, name)) * count)))


OWN_CURVE = sequence(integer(1), sequence(oid("2a8648ce3d0101"), integer(97)), sequence(der(4, b"\1") * 2), der(4, b"\2\0"), integer(97))
ORDINARY = certificate(rsa_key(), distribution_points(der(0xA0, der(0x86, b"http://example.org/crl"))))
COSTLY_CHAINS = [
    ("unsupported key", [certificate(sequence(sequence(oid("2a8648ce3d0201"), OWN_CURVE), der(3, b"\0\2\0")))]),
    ("unsupported key", [ORDINARY, certificate(rsa_key(2**3000 - 1))]),
    ("unsupported key", [certificate(rsa_key(2**3000 - 1, algorithm="55080101"))]),
    ("unsupported key", [certificate(b"\x30\x80" + rsa_key(2**3000 - 1)[4:] + b"\0\0")]),
    ("without a full name", [certificate(rsa_key(), distribution_points(der(0xA1)))]),
    ("too many certificates", [ORDINARY] * 16),
]


class HandshakeCostTest(e2e.TestCase):
    def setUp(self):
        self.certs = self.make_certificates()
        files = {"cert-file": "node-1.crt", "key-file": "node-1.key", "trusted-ca-file": "ca.crt"}
        (self.node,) = self.cluster(1, {flag: self.certs / name for flag, name in files.items()}).nodes
        self.node.environment = {"OPENSSL_CONF": "/dev/null"}  # the system's may rule out some groups
        self.node.tls = self.sending([ORDINARY] * 15)
        self.start()

    def start(self):
        self.node.start()
        e2e.wait_until_writable(self.node)

    def sending(self, chain, protocols=()):
        """Returns a context that sends root's valid certificate, and then `chain`."""
        tls, file = peer_tls.context(protocols=protocols, certificate=False), self.certs / "chain.crt"
        tls.set_ciphers("DEFAULT:@SECLEVEL=0")
        file.write_text((self.certs / "root.crt").read_text() + "".join(map(ssl.DER_cert_to_PEM_cert, chain)))
        tls.load_cert_chain(file, self.certs / "root.key")
        return tls

    def assert_rejects(self, port, tls, alert):
        with self.assertRaisesRegex(ssl.SSLError, alert), tls.wrap_socket(socket.create_connection(("127.0.0.1", port), e2e.WAIT_S)) as link:
            link.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            link.recv(1)

    def test_costly_certificates(self):
        for reason, chain in COSTLY_CHAINS:
            self.assert_rejects(self.node.rpc_port, self.sending(chain, [peer_tls.PROTOCOL]), "DECODE_ERROR")
            tls = self.sending(chain)
            for version in ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2:
                tls.maximum_version = version
                self.assert_rejects(self.node.api_port, tls, "DECODE_ERROR")
            e2e.wait_until(lambda: reason in self.node.log(), reason)
            self.node.kill()  # the log has a rate limit
            self.node.log_file.unlink()
            self.start()

    def test_costly_key_shares(self):
        def connects(group):
            command = "openssl", "s_client", "-tls1_3", "-groups", group, "-connect", self.node.endpoint()
            return b"BEGIN CERTIFICATE" in subprocess.run(command, input=b"", capture_output=True, timeout=e2e.WAIT_S).stdout

        self.assertEqual([group for group in ("X25519", "P-256", "P-521", "ffdhe2048", "ffdhe8192") if connects(group)], ["X25519", "P-256", "P-521"])


if __name__ == "__main__":
    e2e.main()
