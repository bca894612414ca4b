"""What the browser tests of the console share. They need `chromium chromium-driver`.

A test class runs without authentication. To run it as root in the two other modes, derive from it, with the mode first:

    class KeysWithPassword(WithPassword, Keys): ...
    class KeysWithCertificate(WithCertificate, Keys): ...  # also needs `libnss3-tools openssl`

Its tests must then get their nodes from begin(), and load pages with open() or visit().
"""

import base64
import contextlib
import functools
import json
import pathlib
import select
import socket
import socketserver
import ssl
import tempfile
import threading
import unittest
from unittest import mock

from support import cluster as e2e
from support.browser import Browser

TOP_DIALOG = "dialog:last-of-type"
PASSWORD = "sesame"


def encode(data):
    return base64.b64encode(data).decode()


class Proxy(socketserver.ThreadingTCPServer):
    """Serves a node below `prefix`, on a port of its own. `outside` has the requests for other paths.

    A test may replace `intercept`, which gets a request's line, header and body, and a function that sends it to the node. If it returns True, the
    browser gets the response, and otherwise a 502. If the node has TLS, the proxy presents the certificate of `node.tls`.
    """

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, node, prefix):
        self.node, self.prefix, self.outside = node, prefix.encode(), []
        self.port = e2e.free_ports(1)[0]
        self.url = f"http://localhost:{self.port}{prefix}"
        super().__init__(("127.0.0.1", self.port), None)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def intercept(self, request, forward):
        return forward()

    def finish_request(self, browser, _):
        with contextlib.suppress(OSError), self._connect() as node:
            request = self._read_request(browser)
            method, _, rest = request.partition(b" ")
            if not rest.startswith(self.prefix):
                self.outside += rest.split()[:1]
                return

            received = []

            def forward():
                node.sendall(method + b" /" + rest.removeprefix(self.prefix).replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
                received.append(self._receive(browser, node))
                return True

            if not self.intercept(request, forward):
                browser.sendall(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                return
            source, data = received.pop()
            while data:
                (node if source is browser else browser).sendall(data)
                source, data = self._receive(browser, node)

    def _connect(self):
        node = socket.create_connection((self.node.api_host, self.node.api_port))
        return self.node.tls.wrap_socket(node, server_hostname=self.node.api_host) if self.node.tls else node

    @staticmethod
    def _receive(*sockets):
        """Returns the first socket that has data or is closed, and the data. A TLS record, such as a session ticket, may have none."""
        while True:
            source = select.select(sockets, [], [])[0][0]
            source.setblocking(False)
            try:
                return source, source.recv(65536)
            except ssl.SSLWantReadError:
                continue
            finally:
                source.setblocking(True)

    @staticmethod
    def _read_request(browser):
        with browser.makefile("rb") as reader:
            request, size = b"", 0
            while line := reader.readline():
                request += line
                if line.lower().startswith(b"content-length:"):
                    size = int(line.split(b":")[1])
                if line == b"\r\n":
                    break
            return request + reader.read(size)


class Console(e2e.TestCase):
    browser = None  # shared, because it takes seconds to start; each test has its own ports, and so its own origin
    scheme = "http"

    def start_browser(self):
        if Console.browser is None:
            Console.browser = Browser()
            unittest.addModuleCleanup(Console.browser.close)

    def setUp(self):
        self.start_browser()
        self.browser.errors()  # discards what the previous test's page logged while it was closed
        self.addCleanup(self.browser.open, "about:blank")

    def begin(self, size=3, **settings):
        cluster = e2e.Cluster(size, settings)
        self.addCleanup(cluster.close)
        self.start_cluster(cluster)
        return cluster

    def start_cluster(self, cluster):
        cluster.start().wait_until_writable()

    def open(self, node, page="cluster", scheme=None):
        self.visit(f"{scheme or self.scheme}://localhost:{node.api_port}/console/#/{page}")

    def visit(self, url):
        """Loads a page, and signs in if the mode has a password."""
        self.browser.open(url)

    def expire_token(self):
        """Makes the browser's auth token invalid, if the mode has one."""

    def sign_in_again(self):
        """Waits until the page asks for the password, and signs in, if the mode has a password."""

    def connection_flags(self, node):
        """Returns the flags with which `coracle` reaches the node as the browser's user."""
        return [f"--endpoints={node.endpoint()}"]

    def put(self, node, key, value):
        return node.request("PUT", f"/v1/data/{key}", value.encode()).status

    def value(self, node, key):
        return node.request("GET", f"/v1/data/{key}").json()["v"]

    def call(self, node, method, request):
        response = node.request("POST", f"/v3/{method}", json.dumps(request).encode())
        self.assertEqual(response.status, 200, response.body)
        return response.json()

    def put_many(self, node, count, prefix=b"app/"):
        for first in range(0, count, 125):
            puts = [{"request_put": {"key": encode(prefix + b"%05d" % i), "value": encode(b"old")}} for i in range(first, min(first + 125, count))]
            self.call(node, "kv/txn", {"success": puts})

    def count(self, node, prefix):
        return node.request("GET", f"/v1/usage?prefix={prefix}").json()["keys"]

    def proxy(self, node, prefix="/"):
        proxy = Proxy(node, prefix)
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return proxy

    def sign_in(self, name, password):
        self.browser.type("dialog input[name=username]", name)
        self.browser.type("dialog input[name=password]", password)
        self.browser.click("Sign in")

    def wait_for_dialogs(self, count):
        self.browser.wait_until(f"document.querySelectorAll('dialog').length === {count}")

    def tearDown(self):
        self.assertEqual(self.browser.errors(), [])


class WithAuthentication(Console):
    """The test's own requests are root's, too."""

    def begin(self, size=3, **settings):
        cluster = super().begin(size, **{"bcrypt-cost": 4, **settings})
        self.call(cluster.nodes[0], "auth/user/add", {"name": "root", "password": PASSWORD})
        self.call(cluster.nodes[0], "auth/user/grant", {"user": "root", "role": "root"})
        self.call(cluster.nodes[0], "auth/enable", {})
        for node in cluster.nodes:
            node.user = f"root:{PASSWORD}"
        return cluster


class WithPassword(WithAuthentication):
    """The user signs in as root. The token expires in the middle of each job: before the first click in a dialog of each page that is loaded.

    A job without a dialog calls expire_token() and sign_in_again() itself.
    """

    def start_browser(self):
        super().start_browser()
        self.origins, self.is_expiry_due = set(), False
        click = self.browser.click

        def click_after_expiry(name):
            if self.is_expiry_due and self.browser.run("return document.querySelector('dialog[open]') !== null"):
                self.is_expiry_due = False
                self.expire_token()
                self.sign_in_again()
            click(name)

        self.enterContext(mock.patch.object(self.browser, "click", click_after_expiry))

    def start_cluster(self, cluster):
        super().start_cluster(cluster)
        self.token_cluster = cluster

    def visit(self, url):
        super().visit(url)
        origin = self.browser.run("return location.origin")
        if origin not in self.origins:
            self.origins.add(origin)
            self.sign_in_again()
        self.is_expiry_due = True

    def expire_token(self):
        """A page that polls keeps its token alive, so this revokes it. The node responds to both kinds of token alike."""
        e2e.run(e2e.BINARY, "auth", "revoke-tokens", *self.connection_flags(self.token_cluster.wait_for_leader()))
        self.browser.run("document.dispatchEvent(new Event('visibilitychange'))")  # the page polls at once

    def sign_in_again(self):
        with mock.patch.object(self, "is_expiry_due", False):
            self.sign_in("root", PASSWORD)
        self.browser.wait_until("!document.querySelector('input[name=password]')")

    def connection_flags(self, node):
        return [*super().connection_flags(node), f"--user=root:{PASSWORD}"]


@functools.cache
def _certificates_and_browser():
    temporary = tempfile.TemporaryDirectory(prefix="coracle-certs-")
    unittest.addModuleCleanup(temporary.cleanup)
    directory = pathlib.Path(temporary.name, "certs")
    e2e.run(e2e.BINARY, "cert", "init", *(f"node-{i}=127.0.0.1" for i in range(1, 6)), f"--cert-dir={directory}")
    browser = Browser(certificate=directory / "root")
    unittest.addModuleCleanup(browser.close)
    return directory, browser


class WithCertificate(WithAuthentication):
    """The browser has root's certificate, and the user never types a password."""

    scheme = "https"

    def start_browser(self):
        self.certs, self.browser = _certificates_and_browser()

    def start_cluster(self, cluster):
        for node in cluster.nodes:
            own = self.certs / node.name
            node.flags += [f"--cert-file={own}.crt", f"--key-file={own}.key", "--client-cert-auth=true", f"--trusted-ca-file={self.certs}/ca.crt"]
            node.tls = self.context(self.certs / "ca.crt", self.certs)
        super().start_cluster(cluster)

    def connection_flags(self, node):
        return [f"--endpoints=https://{node.endpoint()}", f"--cacert={self.certs}/ca.crt", f"--cert={self.certs}/root.crt", f"--key={self.certs}/root.key"]
