"""Kubernetes' API servers and controller managers as processes, and clients for them."""

import collections
import http.client
import itertools
import json
import subprocess
import threading
import time

from support import cluster as e2e
from support import kubernetes_module, tour

PROGRAMS = ("kube-apiserver", "kube-controller-manager")
TOKEN = "a-token-for-the-test"
CORE, APPS, OURS = "/api/v1", "/apis/apps/v1", "/apis/example.org/v1"

# A request may fail while a program restarts, so it is repeated. If the first attempt took effect, the API server then returns
# 409.
TRY_AGAIN = (429, 500, 502, 503, 504)


class Program:
    """A process that is restarted whenever it exits, as under the kubelet, until it is closed."""

    def __init__(self, name, directory, command):
        self.name, self.command = name, command
        self.log_file = directory / f"{name}.log"
        self.starts, self.ready, self.closed = 0, False, False
        self.process = None
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        with open(self.log_file, "ab") as log:
            while not self.closed:
                self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
                self.starts += 1
                self.process.wait()
                time.sleep(0.5)

    def kill(self):
        self.ready = False
        self.process.kill()

    def close(self):
        self.closed = True
        while self.thread.is_alive():
            if self.process is not None:
                self.process.kill()
            self.thread.join(0.1)


class Api:
    """A client of the API servers. Requests go to a server that is ready, and to the next one if there is no response."""

    made = []  # all of them

    def __init__(self, servers, tls):
        self.servers, self.tls = servers, tls
        self.replies = collections.Counter()  # number of responses by status; 0: no response
        self.made.append(self)
        self.turn, self.connections = 0, {}

    def connection(self, server):
        if server not in self.connections:
            self.connections[server] = http.client.HTTPSConnection("127.0.0.1", server.port, timeout=60, context=self.tls)
        return self.connections[server]

    def send(self, server, method, path, body=None, kind="application/json"):
        """Sends one request to one server. Returns its status and the response, or 0 and None if there is none."""
        connection = self.connection(server)
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            status, reply = response.status, response.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            status, reply = 0, None
        self.replies[status] += 1
        return status, reply and reply.startswith(b"{") and json.loads(reply)

    def ask(self, method, path, body=None, expected=(200, 201, 202), **options):
        """Retries a request until the response is conclusive for the object. Returns the status and the object."""

        def attempt():
            ready = [server for server in self.servers if server.ready]
            if not ready:
                return None
            self.turn += 1
            status, reply = self.send(ready[self.turn % len(ready)], method, path, body, **options)
            return None if status == 0 or status in TRY_AGAIN else (status, reply)

        status, reply = e2e.wait_until(attempt, f"a response to {method} {path}", interval=0.1)
        if status not in expected:
            raise AssertionError(f"{method} {path}: {status} {reply}")
        return status, reply

    def get(self, path):
        return self.ask("GET", path)[1]

    def create(self, path, thing):
        self.ask("POST", path, thing, expected=(201, 409))

    def patch(self, path, change):
        self.ask("PATCH", path, change, kind="application/merge-patch+json")

    def delete(self, path):
        self.ask("DELETE", path, expected=(200, 202, 404, 409))

    def exists(self, path):
        return self.ask("GET", path, expected=(200, 404))[0] == 200

    def listed(self, path):
        """Returns all objects by namespace and name. Reads them in pages at one revision."""
        found, more = {}, ""
        while True:
            status, reply = self.ask("GET", f"{path}?limit=1000&continue={more}", expected=(200, 410))
            if status == 410:  # the revision was compacted meanwhile
                found, more = {}, ""
                continue
            for item in reply["items"]:
                about = item["metadata"]
                found[about.get("namespace"), about["name"]] = item
            more = reply["metadata"].get("continue")
            if not more:
                return found


class Follower(threading.Thread):
    """Keeps a copy of a namespace's ConfigMaps like a controller: it lists them once and then watches, also across restarts."""

    def __init__(self, api, path):
        super().__init__(daemon=True)
        self.api, self.path = api, path
        self.copy, self.revision = {}, None
        self.events = self.lists = 0
        self.stopped, self.failure = False, None

    def run(self):
        try:
            for turn in itertools.count():
                if self.stopped:
                    return
                ready = [server for server in self.api.servers if server.ready]
                if not ready:
                    time.sleep(0.1)
                elif self.revision is None:
                    self.list(ready[turn % len(ready)])
                else:
                    self.watch(ready[turn % len(ready)])
        except Exception as error:  # the test reports it
            self.failure = error

    def list(self, server):
        status, reply = self.api.send(server, "GET", self.path)
        if status == 200:
            self.copy = {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in reply["items"]}
            self.revision = int(reply["metadata"]["resourceVersion"])
            self.lists += 1

    def watch(self, server):
        connection = http.client.HTTPSConnection("127.0.0.1", server.port, timeout=5, context=self.api.tls)
        path = f"{self.path}?watch=1&allowWatchBookmarks=true&resourceVersion={self.revision}"
        try:
            connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            if response.status == 410:  # the server has restarted, and doesn't know earlier revisions
                self.revision = None
            while response.status == 200 and self.revision is not None and not self.stopped:
                line = response.readline()
                if not line:
                    return
                self.take(json.loads(line))
        except (OSError, ValueError, http.client.HTTPException):  # the server was killed, or sent nothing for a while
            pass
        finally:
            connection.close()

    def take(self, event):
        if event["type"] == "ERROR":
            self.revision = None
            return
        about = event["object"]["metadata"]
        revision = int(about["resourceVersion"])
        if event["type"] != "BOOKMARK":
            if revision <= self.revision:
                raise AssertionError(f"an event of revision {revision} after one of {self.revision}: {event['type']} {about['name']}")
            self.events += 1
            if event["type"] == "DELETED":
                del self.copy[about["name"]]
            else:
                self.copy[about["name"]] = about["resourceVersion"]
        self.revision = revision


def named(name, **more):
    return {"metadata": {"name": name, **more.pop("metadata", {})}, **more}


class Programs(tour.TestCase):
    """Builds and starts the programs of Kubernetes."""

    def build(self):
        return kubernetes_module.build_programs(*PROGRAMS)

    def start(self, directory, programs, etcd, machines=2, has_managers=True):
        """Starts the control plane of each machine."""
        certificates = self.make_certificates()
        self.tls_of_servers = self.context(certificates / "ca.crt")
        key, public = certificates / "node-1.key", certificates / "node-1.crt"
        (directory / "tokens").write_text(f'{TOKEN},admin,1,"system:masters"\n')
        self.servers, self.managers = [], []
        for number, port in enumerate(e2e.free_ports(machines), 1):
            url = f"https://127.0.0.1:{port}"
            server = Program(
                f"kube-apiserver-{number}",
                directory,
                [
                    programs / "kube-apiserver",
                    *etcd,
                    "--etcd-compaction-interval=30s",
                    "--bind-address=127.0.0.1",
                    f"--advertise-address=192.0.2.{number}",
                    f"--secure-port={port}",
                    f"--tls-cert-file={public}",
                    f"--tls-private-key-file={key}",
                    f"--token-auth-file={directory}/tokens",
                    "--authorization-mode=RBAC",
                    "--service-account-issuer=https://kubernetes.default.svc",
                    f"--service-account-signing-key-file={key}",
                    f"--service-account-key-file={public}",
                    "--service-cluster-ip-range=10.96.0.0/16",
                ],
            )
            server.port = port
            self.addCleanup(server.close)
            self.servers.append(server)
            access = {
                "apiVersion": "v1",
                "kind": "Config",
                "clusters": [{"name": "it", "cluster": {"server": url, "certificate-authority": f"{certificates}/ca.crt"}}],
                "users": [{"name": "it", "user": {"token": TOKEN}}],
                "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
                "current-context": "it",
            }
            (directory / f"access-{number}").write_text(json.dumps(access))
        for server in self.servers:
            self.wait_until_ready(server)
        for number in range(1, machines + 1) if has_managers else ():
            manager = Program(
                f"kube-controller-manager-{number}",
                directory,
                [
                    programs / "kube-controller-manager",
                    f"--kubeconfig={directory}/access-{number}",
                    "--use-service-account-credentials",
                    f"--service-account-private-key-file={key}",
                    f"--root-ca-file={certificates}/ca.crt",
                    "--secure-port=0",
                    "--kube-api-qps=500",
                    "--kube-api-burst=1000",
                ],
            )
            self.addCleanup(manager.close)
            self.managers.append(manager)

    def api(self, *servers):
        """Returns a client of these API servers, or of all."""
        return Api(servers or self.servers, self.tls_of_servers)

    def wait_until_ready(self, server):
        api = self.api()
        e2e.wait_until(lambda: api.send(server, "GET", "/readyz")[0] == 200, f"{server.name} to be ready", seconds=600, interval=0.2)
        server.ready = True
