"""Generates the tables of docs/reference/permissions.md, by sending every method and route of the server to a real node, as each kind of caller. Fails if
the page differs, or if a method or route has no request here. `./dev generate` sets CORACLE_REWRITE, which writes the tables into the page."""

# suite: ci

import base64
import itertools
import json
import os
import re
import socket

from support import backup_reports, calls
from support import cluster as e2e
from support.protobuf import varint
from support.routes import server_methods, server_routes, sources

PAGE = e2e.REPOSITORY / "docs/reference/permissions.md"
KEY, VALUE = "app/classified", "confidential"
PASSWORD = "a password"
APP, ALL = {"key": "app/", "range_end": "app0"}, {"key": "\0", "range_end": "\0"}
READ, WRITE, BOTH = 0, 1, 2
NOWHERE = ["http://127.0.0.9:1"]

# Users, each with one permission at most. Root comes last, because its requests have an effect.
PERMISSIONS = {
    "nobody": None,
    "neighbor": {"permType": BOTH, "key": "other/", "range_end": "other0"},
    "reader": {"permType": READ, **APP},
    "writer": {"permType": WRITE, **APP},
    "editor": {"permType": BOTH, **APP},
    "backup": {"permType": READ, **ALL},
    "owner": {"permType": BOTH, **ALL},
}
CALLERS = ["anonymous", *PERMISSIONS, "root"]

# The page's terms, and the callers that each one allows. Any other set of callers is a failure.
NEEDS = {
    "**nothing**": set(CALLERS),
    "a user": set(CALLERS) - {"anonymous"},
    "read": {"reader", "editor", "backup", "owner", "root"},
    "write": {"writer", "editor", "owner", "root"},
    "read and write": {"editor", "owner", "root"},
    "read all": {"backup", "owner", "root"},
    "root": {"root"},
}

# ---- the server's methods and routes ----


def server_aliases():
    return re.findall(r'\{"(/v3/[^"]+)", "(/v3/[^"]+)"\}', sources("src/api/etcd/etcd.c"))


def route_of(method, target):
    path = target.partition("?")[0]
    for route, methods in server_routes():
        if method in methods and (path == route or (route != "/" and route.endswith("/") and path.startswith(route))):
            return route, methods
    raise AssertionError(f"the server has no route for {method} {target}")


# ---- messages, as JSON and as protobuf ----

PROTO = re.sub(r"//.*|enum \w+ \{[^}]*\}", "", sources("proto/etcd/*.proto"))
REQUEST_TYPES = dict(re.findall(r"rpc (\w+)\((?:stream )?(\w+)\)", PROTO)) | {"Watch": "WatchRequest", "Report": "AuthStatusRequest"}
REQUEST_TYPES["Revoke"] = "AuthEnableRequest"


def field_of(message, name):
    """Returns the field's type and number."""
    kind, number = re.search(rf"message {message} \{{[^}}]*?(\w+) {name} = (\d+)", PROTO).groups()
    return kind, int(number)


def as_json(kind, value):
    if isinstance(value, list):
        return [as_json(kind, item) for item in value]
    if isinstance(value, dict):
        return {name: as_json(field_of(kind, name)[0], item) for name, item in value.items()}
    return base64.b64encode(value.encode()).decode() if kind == "bytes" else value


def as_protobuf(message, fields):
    out = b""
    for name, value in fields.items():
        kind, number = field_of(message, name)
        for item in value if isinstance(value, list) else [value]:
            if isinstance(item, int):
                out += varint(number << 3) + varint(item)
            else:
                data = as_protobuf(kind, item) if isinstance(item, dict) else item.encode()
                out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


class PermissionsTest(e2e.TestCase):
    maxDiff = None

    # ---- sending requests; each function returns "ok", "denied" or another error, and the start of the response ----

    def connect(self):
        return socket.create_connection((self.node.api_host, self.node.api_port), e2e.WAIT_S)

    def send_http(self, caller, method, target, body=None):
        data = b"" if body is None else json.dumps(body).encode()
        token = f"Authorization: Bearer {self.tokens[caller]}\r\n" if caller in self.tokens else ""
        with self.connect() as connection, connection.makefile("rb") as reader:
            headers = f"Host: localhost\r\nAccept: text/html\r\n{token}Content-Length: {len(data)}\r\n"
            connection.sendall(f"{method} {target} HTTP/1.1\r\n{headers}\r\n".encode() + data)
            status = int(reader.readline().split()[1])
            head = b"".join(iter(reader.readline, b"\r\n")).lower()
            if method == "HEAD":
                text = b""
            elif b"chunked" in head:  # a stream: its first piece shows whether it was accepted
                text = reader.read(int(reader.readline(), 16))
            else:
                text = reader.read(int(re.search(rb"content-length: (\d+)", head)[1]))
        if status in (401, 403) or (target.startswith("/v3/") and self.is_denial(text)):
            return "denied", text
        return "ok" if status < 400 and not text.startswith(b'{"error"') else f"HTTP {status}", text

    def send_grpc(self, caller, path, message):
        response, trailers = calls.first_grpc_response(self.node, path, message, {"token": self.tokens[caller]} if caller in self.tokens else {})
        outcome, text = ("gRPC error", trailers) if response is None else ("ok", response)
        return "denied" if self.is_denial(text) else outcome, text

    @staticmethod
    def is_denial(text):
        """As in etcd, an unauthenticated client gets INVALID_ARGUMENT, and a watch is denied inside a message. So only the text identifies a denial."""
        return b"permission denied" in text or b"user name is empty" in text

    def do(self, name, fields, must=True):
        """Calls a method as root."""
        path = next(gateway for path, gateway in self.methods.items() if path.endswith(f"/{name}"))
        outcome, text = self.send_http("root", "POST", path, as_json(REQUEST_TYPES[name], fields))
        self.assertTrue(outcome == "ok" or not must, (name, text))
        return json.loads(text)

    # ---- objects that requests act on; each call creates a fresh one ----

    def new_name(self):
        return f"name-{next(self.numbers)}"

    def key(self, lease=0):
        self.do("Put", {"key": KEY, "value": VALUE, "lease": lease})
        return KEY

    def revision(self):
        return int(self.do("Put", {"key": "other/a"})["header"]["revision"])

    def lease(self):
        return int(self.do("LeaseGrant", {"TTL": 3600})["ID"])

    def lease_with_key(self):
        self.key(lease := self.lease())
        return lease

    def leader(self):
        name = f"app/{self.new_name()}"
        won = self.do("Campaign", {"name": name, "lease": (lease := self.lease()), "value": VALUE})["leader"]
        return {"name": name, "key": base64.b64decode(won["key"]).decode(), "rev": int(won["rev"]), "lease": lease}

    def role(self):
        self.do("RoleAdd", {"name": (name := self.new_name())})
        self.do("RoleGrantPermission", {"name": name, "perm": APP})
        return name

    def user(self):
        self.do("UserAdd", {"name": (name := self.new_name()), "password": PASSWORD})
        self.do("UserGrantRole", {"user": name, "role": "nobody"})
        return name

    def free_learner_slot(self):
        for member in self.do("MemberList", {})["members"]:
            if member.get("isLearner"):
                self.do("MemberRemove", {"ID": int(member["ID"])})
        return NOWHERE

    def learner(self):
        return int(self.do("MemberAdd", {"peerURLs": self.free_learner_slot(), "isLearner": True})["member"]["ID"])

    # ---- the requests: a row's name, and a function that builds the message or body for a caller ----

    def grpc_requests(self):
        put, get = {"request_put": {"key": KEY, "value": VALUE}}, {"request_range": {"key": KEY}}
        empty = lambda _: {}  # noqa: E731
        return {
            "KV/Range": lambda _: {"key": self.key()},
            "KV/RangeStream": lambda _: APP,
            "KV/Put": lambda _: {"key": KEY, "value": VALUE},
            "KV/Put with prev_kv": lambda _: {"key": self.key(), "value": VALUE, "prev_kv": True},
            "KV/DeleteRange": lambda _: {"key": self.key()},
            "KV/DeleteRange with prev_kv": lambda _: {"key": self.key(), "prev_kv": True},
            "KV/Txn that compares": lambda _: {"compare": [{"key": self.key()}]},
            "KV/Txn that reads": lambda _: {"success": [get]},
            "KV/Txn that writes": lambda _: {"success": [put]},
            "KV/Txn that writes, nested in the branch not taken": lambda _: {"failure": [{"request_txn": {"success": [put]}}]},
            "KV/Compact": lambda _: {"revision": self.revision()},
            "Watch/Watch": lambda _: {"create_request": APP},
            "Lease/LeaseGrant": lambda _: {"TTL": 3600},
            "Lease/LeaseRevoke": lambda _: {"ID": self.lease_with_key()},
            "Lease/LeaseRevoke of a lease without keys": lambda _: {"ID": self.lease()},
            "Lease/LeaseKeepAlive": lambda _: {"ID": self.lease_with_key()},
            "Lease/LeaseTimeToLive": lambda _: {"ID": self.lease_with_key()},
            "Lease/LeaseTimeToLive with keys": lambda _: {"ID": self.lease_with_key(), "keys": True},
            "Lease/LeaseLeases about the keys of all leases": empty,  # the requests above have left some
            "Lock/Lock": lambda _: {"name": f"app/{self.new_name()}", "lease": self.lease()},
            "Lock/Unlock": lambda _: {"key": self.leader()["key"]},
            "Election/Campaign": lambda _: {"name": f"app/{self.new_name()}", "lease": self.lease()},
            "Election/Proclaim": lambda _: {"leader": self.leader(), "value": "a"},
            "Election/Resign": lambda _: {"leader": self.leader()},
            "Election/Leader": lambda _: {"name": self.leader()["name"]},
            "Election/Observe": lambda _: {"name": self.leader()["name"]},
            "Cluster/MemberList": empty,
            "Cluster/MemberAdd": lambda _: {"peerURLs": self.free_learner_slot(), "isLearner": True},
            "Cluster/MemberUpdate": lambda _: {"ID": self.learner(), "peerURLs": ["http://127.0.0.9:2"]},
            "Cluster/MemberPromote": lambda _: {"ID": self.learner()},
            "Cluster/MemberRemove": lambda _: {"ID": self.learner()},
            "Maintenance/Status": empty,
            "Maintenance/Alarm that lists": empty,
            "Maintenance/Alarm that raises": lambda _: {"action": 1, "memberID": self.member, "alarm": 1},
            "Maintenance/Alarm that disarms": lambda _: {"action": 2, "memberID": self.member, "alarm": 1},
            "Maintenance/Defragment": empty,
            "Maintenance/Hash": empty,
            "Maintenance/HashKV": empty,
            "Maintenance/Snapshot": empty,
            "Maintenance/MoveLeader": lambda _: {"targetID": self.member},
            "Maintenance/Downgrade": lambda _: {"version": "3.6"},
            "Auth/Authenticate": lambda _: {"name": "nobody", "password": PASSWORD},
            "Auth/AuthStatus": empty,
            "Auth/AuthEnable": empty,
            "Auth/AuthDisable": empty,
            "Auth/UserAdd": lambda _: {"name": self.new_name(), "password": PASSWORD},
            "Auth/UserGet": lambda _: {"name": self.user()},
            "Auth/UserGet of oneself": lambda caller: {"name": caller},
            "Auth/UserList": empty,
            "Auth/UserDelete": lambda _: {"name": self.user()},
            "Auth/UserChangePassword": lambda _: {"name": self.user(), "password": "another"},
            "Auth/UserChangePassword of oneself": lambda caller: {"name": caller, "password": PASSWORD},
            "Auth/UserGrantRole": lambda caller: {"user": caller, "role": "root"},
            "Auth/UserRevokeRole": lambda _: {"name": self.user(), "role": "nobody"},
            "Auth/RoleAdd": lambda _: {"name": self.new_name()},
            "Auth/RoleGet": lambda _: {"role": self.role()},
            "Auth/RoleGet of one's own role": lambda caller: {"role": caller},
            "Auth/RoleList": empty,
            "Auth/RoleDelete": lambda _: {"role": self.role()},
            "Auth/RoleGrantPermission": lambda _: {"name": self.role(), "perm": ALL},
            "Auth/RoleRevokePermission": lambda _: {"role": self.role(), **APP},
            "Tokens/Revoke": empty,
            "Backups/Report": empty,
            "Health/Check": empty,
            "Health/List": empty,
            "Health/Watch": empty,
        }

    def http_requests(self):
        """A name's second word is the target, in which KEY, PREFIX, LEASE and MEMBER are replaced. The value is the body."""
        reads = """/v1/data/KEY /v1/data?prefix=PREFIX /v1/history?key=KEY /v1/watch?prefix=PREFIX /v1/usage?prefix=PREFIX /v1/usage
            /v1/audit /v1/load /v1/cluster /v1/cluster/members /v1/findings /v1/backups /v1/quotas /metrics?prefixes=true /metrics /health /livez
            /livez/serializable_read /readyz /readyz/serializable_read /version /openapi.yaml /console/ /console /"""
        return {f"GET {target}": None for target in reads.split()} | {
            "PUT /v1/data/KEY": VALUE,
            "POST /v1/data": {"k": KEY, "v": VALUE},
            "DELETE /v1/data/KEY": None,
            "DELETE /v1/data?prefix=PREFIX": None,
            "POST /v1/txn that compares": {"if": [{"k": KEY, "v": "a"}]},
            "POST /v1/txn that writes": {"then": [{"op": "put", "k": KEY, "v": VALUE}]},
            "POST /v1/txn that deletes a prefix": {"then": [{"op": "delete", "prefix": APP["key"]}]},
            "POST /v1/leases?ttl=3600": None,
            "GET /v1/leases/LEASE": None,
            "POST /v1/leases/LEASE/keepalive": None,
            "DELETE /v1/leases/LEASE": None,
            "PUT /v1/data/KEY?lease=LEASE": VALUE,
            "POST /v1/locks/KEY?lease=LEASE&wait=0": VALUE,
            "GET /v1/locks/KEY": None,
            "DELETE /v1/locks/KEY?lease=LEASE": None,
            "POST /v1/snapshot": None,
            "DELETE /v1/backups?target=unused": None,
            "PUT /v1/quotas?prefix=limited&keys=1": None,
            "DELETE /v1/quotas?prefix=limited": None,
            "POST /v1/cluster/upgrade": None,
            "POST /v1/cluster/members": {"peer_urls": ["http://127.0.0.9:3"], "learner": True},
            "PUT /v1/cluster/members/MEMBER": {"peer_urls": ["http://127.0.0.9:2"]},
            "POST /v1/cluster/members/MEMBER/promote": None,
            "DELETE /v1/cluster/members/MEMBER": None,
        }

    def http_target(self, name):
        target = name.split()[1].replace("KEY", self.key()).replace("PREFIX", APP["key"])
        if "LEASE" in target:
            target = target.replace("LEASE", str(self.lease_with_key()))
        if target.startswith("/v1/locks/"):
            self.do("DeleteRange", {"key": f"{KEY}/", "range_end": f"{KEY}0"})  # the previous caller's lock
            if not name.startswith("POST"):
                self.do("Lock", {"name": KEY, "lease": int(target.partition("lease=")[2] or self.lease())})
        if "target=unused" in target:
            self.assertTrue(backup_reports.report(self.node, backup_reports.DRILL_PASSED, "unused", token=self.tokens["root"]))
        if target == "/v1/quotas?prefix=limited":
            self.node.request("PUT", f"{target}&keys=1", headers={"Authorization": f"Bearer {self.tokens['root']}"})
        self.free_learner_slot()
        return target.replace("MEMBER", f"{self.learner():016x}") if "MEMBER" in target else target

    # ---- sending each request as each caller ----

    def begin(self):
        nodes = self.cluster(1, {"bcrypt-cost": 4, "auth-token-ttl": 3600, "audit-log": self.directory() / "audit.log"}).start()
        nodes.wait_until_writable()
        self.node, self.methods, self.tokens, self.numbers = nodes.nodes[0], server_methods(), {}, itertools.count()
        self.member = int(self.do("Status", {})["header"]["member_id"])
        for name, permission in {**PERMISSIONS, "root": None}.items():
            self.do("UserAdd", {"name": name, "password": PASSWORD})
            self.do("RoleAdd", {"name": name})
            self.do("UserGrantRole", {"user": name, "role": name})
            if permission is not None:
                self.do("RoleGrantPermission", {"name": name, "perm": permission})
        self.log_in()

    def log_in(self):
        self.tokens = {}
        self.do("AuthEnable", {}, must=False)  # fails if it is already enabled
        self.tokens = {name: self.do("Authenticate", {"name": name, "password": PASSWORD})["token"] for name in CALLERS[1:]}

    def state(self):
        users = self.do("AuthStatus", {})
        members, alarms = self.do("MemberList", {})["members"], self.do("Alarm", {}).get("alarms")
        return users["header"]["revision"], users["authRevision"], members, alarms

    def needs(self, name, make, send):
        """Returns the term in NEEDS for the callers that are allowed. `make(caller)` builds a request, and `send(caller, request)` sends it."""
        outcomes = {}
        for caller in CALLERS:
            request = make(caller)
            before = self.state()
            try:
                outcomes[caller], text = send(caller, request)
            except OSError as error:
                raise AssertionError(f"{name} didn't respond to {caller}") from error
            if outcomes[caller] == "denied":
                self.assertEqual(self.state(), before, f"{name} was denied to {caller}, but had an effect")
            if caller not in NEEDS["read"]:
                for secret in (KEY.encode(), VALUE.encode(), base64.b64encode(VALUE.encode())):
                    self.assertNotIn(secret, text, f"{name} shows a key or a value to {caller}")
        # A request that fails for another reason might never have reached the check. Only these can't succeed here.
        if not re.search("romote|Downgrade", name):
            self.assertEqual(outcomes["root"], "ok", (name, text))
        if re.search("AuthDisable|UserChangePassword|Tokens/Revoke", name):
            self.log_in()
        allowed = {caller for caller in CALLERS if outcomes[caller] != "denied"}
        self.assertEqual({outcomes[caller] for caller in allowed}, {outcomes["root"]}, (name, outcomes))
        self.assertIn(allowed, NEEDS.values(), name)
        return next(word for word, callers in NEEDS.items() if callers == allowed)

    def grpc_rows(self):
        for name, make in self.grpc_requests().items():
            method, _, case = name.partition(" ")
            path = next(path for path in self.methods if path.endswith(f".{method}"))
            kind = "HealthCheckRequest" if method.startswith("Health/") else REQUEST_TYPES[method.partition("/")[2]]
            word = self.needs(name, make, lambda caller, fields: self.send_grpc(caller, path, as_protobuf(kind, fields)))
            aliases = [alias for alias, meant in server_aliases() if meant == self.methods[path]]
            for gateway in filter(None, [self.methods[path], *aliases]):
                send = lambda caller, fields: self.send_http(caller, "POST", gateway, as_json(kind, fields))  # noqa: E731
                self.assertEqual(self.needs(name, make, send), word, f"{gateway} differs from {name}")
            yield word, f"`{method}` {case}".strip()

    def http_rows(self):
        for name, body in self.http_requests().items():
            method, target, *case = name.split()
            words = {
                self.needs(name, lambda _: self.http_target(name), lambda caller, target: self.send_http(caller, sent, target, body))
                for sent in ([method, "HEAD"] if method == "GET" else [method])
            }
            self.assertEqual(len(words), 1, f"HEAD differs from {name}: {words}")
            yield words.pop(), " ".join([f"`{method} {target}`", *case])

    def test_every_method_and_route_has_a_request(self):
        self.begin()
        counters = " ".join(self.node.metrics())  # the node lists each method of its table there
        served = {f"/{service}/{method}" for method, service in re.findall(r'grpc_method="(\w+)",grpc_service="([^"]+)"', counters)}
        self.assertEqual(set(self.methods), served, "a method has a form that this test can't read")
        self.assertEqual({name.split()[0] for name in self.grpc_requests()}, {path.rpartition(".")[2] for path in served})
        requested = [route_of(*name.split()[:2]) for name in self.http_requests()]
        self.assertEqual([route for route in server_routes() if route not in requested], [], "add these routes to http_requests")

    def test_the_page_says_what_the_node_does(self):
        self.begin()
        tables = ""
        for title, rows in (("gRPC method, and its path under `/v3/`", self.grpc_rows()), ("HTTP route", self.http_rows())):
            tables += f"\n| {title} | needs |\n| --- | --- |\n" + "".join(f"| {name} | {word} |\n" for word, name in rows)
        page = PAGE.read_text()
        fresh = page[: page.index("-->\n") + 4] + tables
        if os.environ.get("CORACLE_REWRITE"):
            PAGE.write_text(page := fresh)
        self.assertEqual(page, fresh, "permissions have changed. If that is intended, run ./dev generate")


if __name__ == "__main__":
    e2e.main()
