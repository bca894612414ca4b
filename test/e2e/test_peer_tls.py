"""Tests that connections between members use TLS 1.3 without any set-up, and whatever the settings say."""

# suite: ci

import contextlib
import json
import selectors
import socket
import ssl
import threading

from support import cluster as e2e
from support import peer_tls

# rpc-timeout also limits the handshakes of this process, which may stall.
FAST = {"election-timeout": 500, "heartbeat": 50, "rpc-timeout": 10000}

OPENSSL_SETTINGS = """openssl_conf = start
[start]
ssl_conf = ssl
[ssl]
system_default = rules
[rules]
MaxProtocol = TLSv1.2
Protocol = -TLSv1.3
Ciphersuites = TLS_AES_128_CCM_SHA256
Groups = P-521
SignatureAlgorithms = RSA+SHA256
ClientSignatureAlgorithms = RSA+SHA256
"""


class Proxy(threading.Thread):
    """Forwards connections to a node's peer port, and records the bytes of both directions."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.target = (node.rpc_host, node.rpc_port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.recorded, self.stopping = bytearray(), False

    def run(self):
        with selectors.DefaultSelector() as selector, contextlib.ExitStack() as sockets:
            selector.register(sockets.enter_context(self.listener), selectors.EVENT_READ)
            while not self.stopping:
                for key, _ in selector.select(0.1):
                    if key.fileobj is self.listener:
                        self.accept(selector, sockets)
                    elif not self.forward(key.fileobj, key.data):
                        selector.unregister(key.fileobj)
                        with contextlib.suppress(OSError):
                            key.data.shutdown(socket.SHUT_RDWR)

    def accept(self, selector, sockets):
        near = sockets.enter_context(self.listener.accept()[0])
        try:
            far = sockets.enter_context(socket.create_connection(self.target))
        except OSError:
            near.close()
            return
        selector.register(near, selectors.EVENT_READ, far)
        selector.register(far, selectors.EVENT_READ, near)

    def forward(self, source, sink):
        try:
            data = source.recv(65536)
            self.recorded += data
            sink.sendall(data)
        except OSError:
            return False
        return data != b""

    def stop(self):
        self.stopping = True
        self.join(e2e.WAIT_S)


class Test(e2e.TestCase):
    def assert_rejected(self, node, tls, reason):
        """Rejections are logged at most once a second, so this repeats the attempt until the reason is in the log."""

        def attempt():
            with contextlib.suppress(ssl.SSLError, ConnectionError), peer_tls.connect(node, tls) as stream:
                self.assertEqual(stream.recv(100), b"")
            return reason in node.log()

        e2e.wait_until(attempt, f"the log says: {reason}")

    def send_plaintext(self, node, data):
        with socket.create_connection((node.rpc_host, node.rpc_port), e2e.WAIT_S) as stream:
            stream.sendall(data)
            return stream.makefile("rb").read()

    def test_only_tls_1_3_whatever_the_settings(self):
        settings = self.directory() / "openssl.cnf"
        settings.write_text(OPENSSL_SETTINGS)
        cluster = self.cluster(3, FAST)
        _, with_flags, with_file = cluster.nodes
        suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_AES_128_CCM_SHA256"
        with_flags.flags = [*with_flags.flags, "--tls-max-version=TLS1.2", f"--cipher-suites={suites}", "--peer-auto-tls", "--peer-tls-optional"]
        with_file.environment = {"OPENSSL_CONF": str(settings)}
        cluster.start().wait_until_writable()
        cluster.wait_until_equal()

        old = peer_tls.context()
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        for node in cluster.nodes:
            with self.subTest(node=node.name):
                with peer_tls.connect(node) as stream:
                    self.assertEqual((stream.version(), stream.selected_alpn_protocol()), ("TLSv1.3", peer_tls.PROTOCOL))
                    self.assertNotIn(node.name.encode(), stream.getpeercert(binary_form=True))
                    self.assertNotIn(b"localhost", stream.getpeercert(binary_form=True))
                self.assert_rejected(node, old, "doesn't support TLS 1.3")
                self.assertEqual(self.send_plaintext(node, bytes(64)), b"")

    def test_wrong_clients_get_an_explanation(self):
        cluster = self.cluster(1, FAST).start()
        cluster.wait_until_writable()
        (node,) = cluster.nodes
        self.assertIn(b"clients must use api_port", self.send_plaintext(node, b"GET / HTTP/1.1\r\n\r\n"))
        e2e.wait_until(lambda: "this is the peer port" in node.log(), "the log mentions the HTTP client")
        e2e.wait_until(lambda: self.send_plaintext(node, bytes(64)) == b"" and "must forward TCP" in node.log(), "the log mentions proxies")
        self.assert_rejected(node, peer_tls.context(certificate=False), "presented no certificate")
        self.assert_rejected(node, peer_tls.context(protocols=("h2",)), "didn't negotiate ALPN coracle-peer")
        done = e2e.coracle("get", "k", f"--endpoints=https://{node.rpc_host}:{node.rpc_port}", "--insecure-skip-verify")
        self.assertIn("clients use api_port", done.stderr)

    def test_runbooks_can_check_the_network_by_asking_for_the_version(self):
        cluster = self.cluster(1, FAST).start()
        cluster.wait_until_writable()
        (node,) = cluster.nodes
        expected = json.loads(node.request("GET", "/version").body)
        del expected["coracle"]
        contexts = [None, peer_tls.context(protocols=("h2", "http/1.1")), peer_tls.context(protocols=())]

        def request(tls, method, path):
            with contextlib.closing(e2e.Client(node.rpc_host, node.rpc_port, e2e.WAIT_S, tls)) as client:
                return client.request(method, path)

        for tls in contexts:
            response = request(tls, "GET", "/version")
            self.assertEqual((response.status, json.loads(response.body)), (200, expected))
        self.assertNotIn("rejected connection", node.log())

        for tls in contexts:
            for method, path in ("GET", "/versions"), ("POST", "/version"), ("GET", "/members"), ("GET", "/v1/data/key"):
                response = request(tls, method, path)
                self.assertEqual((response.status, response.body), (400, b"This is the peer port (rpc_port); clients must use api_port\n"))

        with peer_tls.connect(node, contexts[-1]) as silent:
            self.assertEqual(silent.recv(100), b"")

    def test_an_eavesdropper_sees_no_data(self):
        cluster = self.cluster(3, FAST)
        proxies = [Proxy(node) for node in cluster.nodes]
        for proxy in proxies:
            proxy.start()
            self.addCleanup(proxy.stop)
        members = json.loads(cluster.config_file.read_text())
        for i, node in enumerate(cluster.nodes):
            seen = [member if j == i else member | {"rpc_url": f"127.0.0.1:{proxies[j].port}"} for j, member in enumerate(members)]
            file = self.directory() / "cluster.json"
            file.write_text(json.dumps(seen))
            node.flags = [*node.flags, f"--cluster-config-path={file}"]
        cluster.start().wait_until_writable()

        value = "a confidential value " * 5000
        with cluster.nodes[0].client() as client:
            self.assertEqual(client.put("a-confidential-key", value).status, 200)
        cluster.wait_until_equal()

        recorded = b"".join(proxy.recorded for proxy in proxies)
        self.assertGreater(len(recorded), 2 * len(value), "the value passed the proxies")
        for text in b"confidential", b"node-1":
            self.assertFalse(text in recorded, text)


if __name__ == "__main__":
    e2e.main()
