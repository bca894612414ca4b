"""An imitation of APISIX's watch loop. This isn't APISIX, which needs OpenResty: it sends the same requests as APISIX 3.18 with lua-resty-etcd 1.10,
and records the responses at which their code (core/config_etcd.lua) would throw an exception or reload everything."""

import base64
import contextlib
import http.client
import itertools
import json
import ssl
import threading
import unittest
import urllib.parse

from support import cluster as e2e
from support.store import Store, why_not

USER_AGENT = "lua-resty-http/0.16.1 (Lua)"  # a member treats some clients specially
WATCH_TIMEOUT_S = 50
RETRY_PAUSE_S = 0.2  # shorter than APISIX's
REASON = why_not()


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Worker(threading.Thread):
    """Watches from `revision` on, first at the first host. Each later watch goes to the next one."""

    def __init__(self, settings, revision):
        super().__init__(daemon=True)
        self.etcd, self.revision = settings["deployment"]["etcd"], revision
        self.tls = ssl.create_default_context(cafile=settings["apisix"]["ssl"]["ssl_trusted_certificate"])
        self.tls.load_cert_chain(self.etcd["tls"]["cert"], self.etcd["tls"]["key"])
        self.stopping = threading.Event()
        self.host = None  # of the open watch
        self.keys, self.exceptions, self.reloads, self.timeout_count = set(), [], [], 0

    @contextlib.contextmanager
    def post(self, host, path, body, **headers):
        url = urllib.parse.urlsplit(host)
        with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=WATCH_TIMEOUT_S)) as connection:
            connection.connect()
            connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.etcd["tls"]["sni"])
            connection.request("POST", f"/v3/{path}", json.dumps(body), {"User-Agent": USER_AGENT, **headers})
            with connection.getresponse() as response:
                if response.status != 200:
                    raise http.client.HTTPException(response.read())
                yield response

    def run(self):
        for host in itertools.cycle(self.etcd["host"]):
            try:
                self.watch(host)
            except TimeoutError:
                self.timeout_count += 1
            except (OSError, http.client.HTTPException):
                pass
            self.host = None
            if self.stopping.wait(RETRY_PAUSE_S):
                return

    def watch(self, host):
        with self.post(host, "auth/authenticate", {"name": self.etcd["user"], "password": self.etcd["password"]}) as response:
            token = json.load(response)["token"]  # APISIX keeps it for some minutes

        prefix = self.etcd["prefix"]
        request = {"key": encoded(f"{prefix}/"), "range_end": encoded(f"{prefix}0"), "start_revision": self.revision}
        with self.post(host, "watch", {"create_request": request}, Authorization=token) as lines:
            for line in lines:
                if not self.handle(json.loads(line)):
                    return
                self.host = host

    def handle(self, line):
        """Returns whether the watch goes on."""
        if "error" in line:
            if "http_code" not in line["error"]:  # it is compared with a number
                self.exceptions.append(line)
            return False

        result = line["result"]
        if result.get("canceled"):
            if "compact_revision" in result:
                self.reload(line, int(result["compact_revision"]))
            return False
        if result.get("created"):
            return True

        revision = int(result["header"]["revision"])
        if revision < self.revision:  # APISIX concludes that the store was restored
            self.reload(line, revision)
            return False
        if revision > self.revision:
            self.revision = revision + 1
        if "events" not in result:  # they are iterated over
            self.exceptions.append(line)
        self.keys.update(event["kv"]["key"] for event in result.get("events", []))
        return True

    def reload(self, line, revision):
        self.reloads.append(line)
        self.revision = revision


@unittest.skipIf(REASON, REASON)
class TestCase(e2e.TestCase):
    def begin(self, page, **options):
        """Starts two workers. After the last change, one of them expects its revision, and the other one the next."""
        self.store = self.enterContext(Store(page, **options)).start()
        self.addCleanup(self._show_logs, self.store)
        self.workers, self.route_numbers = [], itertools.count()
        for _ in range(2):
            worker = Worker(self.store.settings("apisix", self.store.certs), self.add_route() + 1)
            self.addCleanup(worker.stopping.set)
            self.workers.append(worker)
            worker.start()
        self.add_route()

    def watched_node(self):
        host = e2e.wait_until(lambda: self.workers[0].host, "a watch")
        return next(node for node in self.store.nodes if node.endpoint() in host)

    def put(self, key, value, nodes=None):
        """Returns the revision."""
        candidates = itertools.cycle(nodes or self.store.running())

        def attempt():
            with contextlib.suppress(e2e.Unavailable), next(candidates).client() as client:
                token = client.request("POST", "/v3/auth/authenticate", {"name": "root", "password": "secret"}).json().get("token")
                return client.request("POST", "/v3/kv/put", {"key": encoded(key), "value": encoded(value)}, {"Authorization": token}).json().get("header")

        return int(e2e.wait_until(attempt, f"a write of {key}", interval=0.2)["revision"])

    def add_route(self, nodes=None):
        """Waits until all workers have a new route. Returns its revision."""
        key = f"/apisix/routes/{next(self.route_numbers)}"
        revision = self.put(key, "{}", nodes)
        e2e.wait_until(lambda: all(encoded(key) in worker.keys for worker in self.workers), f"{key} at all workers")
        return revision

    def assert_undisturbed(self):
        self.assertEqual([worker.exceptions + worker.reloads for worker in self.workers], [[], []])
