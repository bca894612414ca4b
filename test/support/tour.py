"""Runs tours: tests of clients that were written for etcd, unchanged, from their registries.

A tour is a program in the client's language. Its environment has CORACLE_ETCD_ENDPOINTS (host:port of each member, comma
separated, the leader first) and CORACLE_ETCD_NEMESIS (a URL for POST /kill-leader, and then POST /restart). The tour prints what
it sees, and `ok PART` after each part.

A tour may also get CORACLE_ETCD_USER, and CORACLE_ETCD_ROOT for requests that need an administrator; both are "NAME:PASSWORD".
Then the user may see only the keys from "_" on, there is a key HIDDEN, and the tour has one more part: permissions. All connections
then use mutual TLS, with the files in ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY. The certificate is the user's, even if root
logs in: a password takes precedence.

CORACLE_TOUR_ETCD=1  runs the tours against a real etcd instead, which tests the tours
"""

import base64
import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import sys
import urllib.request

from support import cluster as e2e
from support import etcd_interface as coracle

CLIENTS = e2e.REPOSITORY / "test/compat/clients"
REAL_ETCD = os.environ.get("CORACLE_TOUR_ETCD", "") not in ("", "0")
BUILD = e2e.REPOSITORY / "build/clients"
ROOT, VISITOR = "root:secret of root", "visitor:secret of the visitor"
# Hashing passwords would take most of the time otherwise.
CHEAP_PASSWORDS = {"bcrypt-cost": 4}
PARTS = ("keys", "transactions", "watches", "leases", "locks", "elections", "errors", "leader-dies")


def add_users(endpoint, tls):
    """Adds the users through the JSON gateway, and enables authentication at the end."""

    def ask(path, **body):
        data = json.dumps(body).encode()
        with urllib.request.urlopen(f"http{'s' if tls else ''}://{endpoint}/v3/{path}", data, context=tls) as response:
            assert response.status == 200

    def text(string):
        return base64.b64encode(string.encode()).decode()

    for user, role in ((ROOT, "root"), (VISITOR, "visitors")):
        name, password = user.split(":")
        ask("auth/role/add", name=role)
        ask("auth/user/add", name=name, password=password)
        ask("auth/user/grant", user=name, role=role)
    ask("auth/role/grant", name="visitors", perm={"permType": "READWRITE", "key": text("_"), "range_end": text("\0")})
    ask("kv/put", key=text("HIDDEN"), value=text("1"))
    ask("auth/enable")


class TestCase(coracle.TestCase):
    tls = None  # for clients: an ssl.SSLContext, or None

    def secure(self):
        """Returns flags for mutual TLS, and the environment for clients."""
        name = VISITOR.partition(":")[0]
        certificates = self.make_certificates(client=name)
        self.tls = self.context(certificates / "ca.crt", certificates, name)
        files = {"cert-file": "node-1.crt", "key-file": "node-1.key", "trusted-ca-file": "ca.crt"}
        flags = {prefix + flag: certificates / file for prefix in ("", "peer-") for flag, file in files.items()}
        flags.update({"client-cert-auth": "true", "peer-client-cert-auth": "true", "peer-cert-allowed-hostname": "localhost"})
        told = {"ETCDCTL_CACERT": "ca.crt", "ETCDCTL_CERT": f"{name}.crt", "ETCDCTL_KEY": f"{name}.key"}
        return flags, {variable: str(certificates / file) for variable, file in told.items()}

    @contextlib.contextmanager
    def served(self, flags=(), root=None):
        """With `root`, there are users and mutual TLS. A real etcd runs without them."""
        if not REAL_ETCD:
            more, files = self.secure() if root else ({}, {})
            with super().served({**dict(flags), **more}, root, self.tls) as told:
                yield {**told, **files}
            return
        with subprocess.Popen(
            ["go", "run", "./reference/serve"], cwd=coracle.GO_MODULE, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as etcd:
            yield {name: etcd.stdout.readline().strip() for name in ("CORACLE_ETCD_ENDPOINTS", "CORACLE_ETCD_NEMESIS")}

    def tour(self, *command, parts=PARTS, environment=None, users=False):
        """Runs a tour, which must report that each part is done."""
        with self.served(CHEAP_PASSWORDS, ROOT if users else None) as told:
            if users:
                add_users(told["CORACLE_ETCD_ENDPOINTS"].split(",")[0], self.tls)
                told.update(CORACLE_ETCD_USER=VISITOR, CORACLE_ETCD_ROOT=ROOT)
                parts = [*parts, "permissions"]
            output = self.program(command, CLIENTS, {**told, **(environment or {})})
        self.assertCountEqual([line[3:] for line in output.splitlines() if line.startswith("ok ")], parts)

    def python_client(self):
        install = ["bin/pip", "install", "--quiet", "--requirement", "requirements.txt"]
        return self.prepared("python", [CLIENTS / "python/requirements.txt"], [sys.executable, "-m", "venv", "."], install)

    def node_client(self):
        sources = [CLIENTS / "node" / name for name in ("package.json", "package-lock.json", ".npmrc")]
        return self.prepared("node", sources, ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"])

    def java_client(self):
        fetch = ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=jars"]
        return self.prepared("java", [CLIENTS.parent / "clients-built/java/pom.xml"], fetch)

    def prepared(self, name, sources, *commands):
        """Returns the directory with a client's dependencies. If there is none, or `sources` have changed, copies the sources to a
        new one and runs `commands` in it."""
        directory = BUILD / name
        stamp, wanted = directory / "prepared", b"".join(source.read_bytes() for source in sources)
        BUILD.mkdir(parents=True, exist_ok=True)
        with open(BUILD / f"{name}.preparing", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # tests that run at the same time share clients
            if not stamp.exists() or stamp.read_bytes() != wanted:
                shutil.rmtree(directory, ignore_errors=True)
                directory.mkdir()
                for source in sources:
                    shutil.copy(source, directory)
                for command in commands:
                    self.program(command, directory, {})
                stamp.write_bytes(wanted)
        return directory
