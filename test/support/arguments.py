"""Valid command lines, what an unset shell variable makes of them, and what each does to a store with known content."""

import base64
import collections
import os
import random
import re

from support import cluster as e2e

SEED = int(os.environ.get("CORACLE_TEST_SEED", "1"))
KEYS = ("/outside", "a/1", "a/2", "a/3", "b/1", "z")
LEASE = 0x77

# What `coracle` and `etcdctl` both accept.
SHARED_LINES = """
put a/1 new
put a/1 new --lease=77
get a/1
get a/1 a/3 --limit=1
get a/ --prefix
get b/ --from-key
del a/1
del a/ --prefix
del b/ --from-key
lease grant 600
lease revoke 77
role add writer
role delete reader
role grant-permission reader write a/1
role grant-permission reader write a/1 a/3
role grant-permission reader write a/ --prefix
role grant-permission reader write b/ --from-key
role revoke-permission reader b/1 b/2
role revoke-permission reader a/ --prefix
user add bob --new-user-password=secret
user delete alice
user grant-role alice spare
user revoke-role alice reader
""".strip().splitlines()

ETCDCTL_LINES = [
    *SHARED_LINES,
    "del a/1 a/3 --range",
    "lease timetolive 77 --keys",
    "member add second --peer-urls=http://{peer} --learner",
]

Effect = collections.namedtuple("Effect", "succeeded changed revealed")


def is_argument(words, at):
    """Returns True for a positional argument: a word that is neither part of the command's name, nor a flag, nor its child's."""
    name_words = 2 if words[0] in ("lease", "member", "quota", "role", "user") else 1
    return at >= name_words and not words[at].startswith("--") and "--" not in words[:at]


def without_one_value(words):
    """Yields the words with one argument or flag value empty, as from "$UNSET", or missing, as from $UNSET."""
    for at, word in enumerate(words):
        before, after = words[:at], words[at + 1 :]
        if is_argument(words, at):
            yield [*before, "", *after]
            yield [*before, *after]
        elif word.startswith("--") and "=" in word:
            flag = word.partition("=")[0]
            yield [*before, f"{flag}=", *after]
            yield [*before, flag, "", *after]
            yield [*before, *after, flag]


def shuffled(items):
    """Returns the items in the order that the seed chooses."""
    items = list(items)
    random.Random(SEED).shuffle(items)
    return items


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def decoded(text):
    return base64.b64decode(text).decode()


class Store:
    """The content of a single-node cluster, which is Coracle's or etcd's. Each command starts from the same content."""

    def __init__(self, case, host, port, has_quotas=False):
        self.case, self.has_quotas, self.directory = case, has_quotas, case.directory()
        self.endpoint = f"{host}:{port}"
        self.client = e2e.Client(host, port)
        case.addCleanup(self.client.close)
        self.member = self.call("cluster/member/list")["members"][0]["ID"]
        self.call("auth/role/add", name="spare")
        self.clear()
        self.fill()
        self.initial = self.facts()

    def call(self, method, **fields):
        response = self.client.request("POST", f"/v3/{method}", fields)
        self.case.assertEqual(response.status, 200, (method, response.body))
        return response.json()

    def quotas(self):
        return self.client.request("GET", "/v1/quotas").json()["quotas"] if self.has_quotas else []

    def fill(self):
        self.call("lease/grant", ID=LEASE, TTL=3600)
        puts = [{"key": encoded(key), "value": encoded("old"), "lease": LEASE if key == "a/3" else 0} for key in KEYS]
        self.call("kv/txn", success=[{"request_put": put} for put in puts])
        self.call("auth/role/add", name="reader")
        for key, end in ("a/", "a0"), ("b/1", "b/2"):
            self.call("auth/role/grant", name="reader", perm={"key": encoded(key), "range_end": encoded(end)})
        self.call("auth/user/add", name="alice", options={"no_password": True})
        self.call("auth/user/grant", user="alice", role="reader")
        if self.has_quotas:
            self.case.assertEqual(self.client.request("PUT", "/v1/quotas?prefix=b/&keys=9", b"").status, 200)

    def clear(self):
        self.call("kv/deleterange", key=encoded("\0"), range_end=encoded("\0"))
        for lease in self.call("lease/leases").get("leases", []):
            self.call("lease/revoke", ID=lease["ID"])
        for user in self.call("auth/user/list").get("users", []):
            self.call("auth/user/delete", name=user)
        for role in set(self.call("auth/role/list")["roles"]) - {"spare"}:
            self.call("auth/role/delete", role=role)
        for quota in self.quotas():
            self.client.request("DELETE", f"/v1/quotas?prefix={quota['k']}")
        for member in self.call("cluster/member/list")["members"]:
            if member["ID"] != self.member:
                self.call("cluster/member/remove", ID=member["ID"])

    def permissions(self, role):
        """Yields a fact for each known key that a permission covers, so that a narrower range has fewer facts."""
        for permission in self.call("auth/role/get", role=role).get("perm", []):
            first, end = decoded(permission.get("key", "")), decoded(permission.get("range_end", ""))
            for key in *KEYS, "a/", "b/":
                if key == first or (first < key and (end == "\0" or key < end)):
                    yield ("permission", role, permission.get("permType", "READ"), key), True

    def facts(self):
        """Returns {subject: state} for keys, leases, users, roles, permissions, quotas, members and alarms."""
        pairs = self.call("kv/range", key=encoded("\0"), range_end=encoded("\0")).get("kvs", [])
        facts = {("key", decoded(pair["key"])): (pair.get("value"), pair.get("lease")) for pair in pairs}
        for lease in self.call("lease/leases").get("leases", []):
            facts["lease", "known" if int(lease["ID"]) == LEASE else "new"] = True
        for user in self.call("auth/user/list").get("users", []):
            facts["user", user] = self.call("auth/user/get", name=user).get("roles", [])
        for role in self.call("auth/role/list")["roles"]:
            facts["role", role] = True
            facts.update(self.permissions(role))
        facts.update({("quota", quota["k"]): quota["quota"] for quota in self.quotas()})
        facts["members",] = sorted(member["peerURLs"] for member in self.call("cluster/member/list")["members"])
        facts["alarms",] = self.call("maintenance/alarm", action="GET").get("alarms", [])
        return facts

    def run(self, program, words, stdin=None):
        """Runs a command in a scratch directory, against this store. It must not crash."""
        variables = {"ETCDCTL_ENDPOINTS": self.endpoint}
        done = e2e.coracle(*program[1:], *words, binary=program[0], environment=variables, cwd=self.directory, stdin=stdin)
        self.case.assertGreaterEqual(done.returncode, 0, done)
        return done

    def effect(self, program, words, stdin=None):
        """Runs a command, returns its Effect, and restores the content."""
        done = self.run(program, words, stdin)
        facts = self.facts()
        changed = {subject: facts.get(subject) for subject in {*facts, *self.initial} if facts.get(subject) != self.initial.get(subject)}
        if changed:
            self.clear()
            self.fill()
        return Effect(done.returncode == 0, changed, set(re.findall(r"[\w/]+", done.stdout)) & set(KEYS))
