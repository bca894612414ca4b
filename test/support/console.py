"""What the browser tests of the console share. They need `chromium chromium-driver`."""

import base64
import contextlib
import json
import select
import socket
import socketserver
import threading
import unittest

from support import cluster as e2e
from support.browser import Browser

TOP_DIALOG = "dialog:last-of-type"


def encode(data):
    return base64.b64encode(data).decode()


class Proxy(socketserver.ThreadingTCPServer):
    """Serves a node below `prefix`, on a port of its own. `outside` has the requests for other paths.

    A test may replace `intercept`, which gets a request's line, header and body, and a function that sends it to the node. If it returns True, the
    browser gets the response, and otherwise a 502.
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
        with contextlib.suppress(OSError), socket.create_connection((self.node.api_host, self.node.api_port)) as node:
            request = self._read_request(browser)
            method, _, rest = request.partition(b" ")
            if not rest.startswith(self.prefix):
                self.outside += rest.split()[:1]
                return

            def forward():
                node.sendall(method + b" /" + rest.removeprefix(self.prefix).replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
                return select.select([browser, node], [], [])[0]

            if not self.intercept(request, forward):
                browser.sendall(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                return
            while data := (source := select.select([browser, node], [], [])[0][0]).recv(65536):
                (node if source is browser else browser).sendall(data)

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

    def setUp(self):
        if Console.browser is None:
            Console.browser = Browser()
            unittest.addModuleCleanup(Console.browser.close)
        self.browser.errors()  # discards what the previous test's page logged while it was closed
        self.addCleanup(self.browser.open, "about:blank")

    def begin(self, size=3, **settings):
        cluster = e2e.Cluster(size, settings)
        self.addCleanup(cluster.close)
        cluster.start().wait_until_writable()
        return cluster

    def open(self, node, page="cluster", scheme="http"):
        self.browser.open(f"{scheme}://localhost:{node.api_port}/console/#/{page}")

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
