"""Tests --root-password-file and `coracle provision`, which set up a cluster's access without an operator."""

# suite: ci

import concurrent.futures
import json
import re
import threading

from support import cluster as e2e
from support.archiver import encoded
from support.calls import APISIX, json_call
from support.routes import server_methods, server_routes
from support.unready_nodes import KEY, LOCAL_READ, OPEN_METHODS, OPEN_ROUTES, VALUE, call, is_live, send

ROOT = "root:root secret"
SETTINGS = {"election-timeout": 500, "heartbeat": 100, "bcrypt-cost": 4}
# A bcrypt hash of this cost takes days, so the node stays in the state before authentication is on.
ENDLESS_HASH = "--bcrypt-cost=31"


def status_of(node, user, method, path, body=None):
    """Returns the status of the first response that doesn't ask for a retry."""
    responses = []

    def responds():
        try:
            responses.append(send(node, user, method, path, body))
        except e2e.Unavailable:
            return False
        return responses[-1].status not in (503, 504)

    e2e.wait_until(responds, f"{method} {path} on {node.name}")
    return responses[-1].status


class AccessTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.files = self.directory()
        self.root_file = self.write("root", "root secret\n")
        self.flag = f"--root-password-file={self.root_file}"

    def write(self, name, text):
        (self.files / name).write_text(text)
        return str(self.files / name)

    def begin(self, size, *flags):
        self.nodes = self.cluster(size, SETTINGS)
        for node in self.nodes.nodes:
            node.flags += flags
        self.nodes.start()
        self.environment = {"CORACLE_ENDPOINTS": self.nodes.endpoints(), "CORACLE_USER": "root", "CORACLE_PASSWORD_FILE": self.root_file}
        return self.nodes.nodes

    def restart(self, node, add=(), remove=()):
        node.kill()
        node.flags = [flag for flag in node.flags if flag not in remove] + list(add)
        node.start()

    def coracle(self, *arguments, code=0):
        result = e2e.coracle(*arguments, "--timeout=30000", environment=self.environment)
        self.assertEqual(result.returncode, code, result)
        return result.stderr if code else result.stdout

    def provision(self, declared, *flags, code=0):
        return self.coracle("provision", self.write("access.json", json.dumps(declared)), *flags, code=code)

    def user(self, name, password="secret", **prefixes):
        granted = [{"prefix": prefix, "access": access} for access, prefix in prefixes.items()]
        return {"name": name, "password_file": self.write(name, password), "permissions": granted}


class RootPasswordTest(AccessTest):
    def test_no_interface_serves_data_before_authentication_is_on(self):
        [node] = self.begin(1)
        self.assertEqual(status_of(node, None, "PUT", f"/v1/data/{KEY}", VALUE.encode()), 200)
        ready_lines = node.log().count("ready to serve")
        self.restart(node, add=[self.flag, ENDLESS_HASH, "--api-timeout=500"])
        e2e.wait_until(lambda: is_live(node) and b"until authentication is on" in send(node, None, "GET", "/readyz").body, "the gate")
        self.assertEqual(send(node, None, "GET", "/readyz").status, 503)
        self.assertEqual(send(node, None, "GET", "/health").json()["reason"], "WAITING FOR AUTHENTICATION")

        unknown_watch = json_call(node, "watch", {"create_request": {"key": encoded(KEY)}}, "curl/8")  # it has no timeout
        self.addCleanup(unknown_watch.close)
        methods = {path: gateway for path, gateway in server_methods().items() if path.rpartition(".")[2] not in OPEN_METHODS}
        requests = [(method, path + KEY * path.endswith("/")) for path, verbs in server_routes() if path not in OPEN_ROUTES
                    for method in verbs]
        requests += [("GET", LOCAL_READ)] + [("POST", gateway) for gateway in methods.values() if gateway]
        with concurrent.futures.ThreadPoolExecutor(len(requests) + len(methods)) as pool:
            responses = pool.map(lambda request: send(node, None, *request, headers={"User-Agent": APISIX}), requests)
            calls = pool.map(lambda path: call(node, path), methods)
            for request, response in zip(requests, responses):
                self.assertEqual(response.status, 503, (request, response))
                if request[0] != "HEAD":
                    self.assertIn(b"until authentication is on", response.body, request)
            for path, (message, trailers) in zip(methods, calls):
                self.assertIsNone(message, path)
                self.assertIn(b"until authentication is on", trailers, path)
        for path in ("/v1/cluster", "/v1/findings", "/metrics?prefixes=true"):
            self.assertNotRegex(send(node, None, "GET", path).body, b"classified|prefix=", path)
        self.assertEqual(node.log().count("ready to serve"), ready_lines)

        self.restart(node, remove=[ENDLESS_HASH, "--api-timeout=500"])
        self.assertEqual(unknown_watch.sock.recv(1), b"")
        self.assertEqual(status_of(node, None, "GET", LOCAL_READ), 401)
        self.assertEqual(status_of(node, "root:wrong", "GET", LOCAL_READ), 401)
        self.assertEqual(self.coracle("get", KEY), f"{VALUE}\n")

        # Data that has authentication on keeps its password, as after a restore.
        self.assertNotIn("is not the one in root_password_file", node.log())
        self.write("root", "another")
        self.restart(node)
        e2e.wait_until(lambda: "is not the one in root_password_file" in node.log(), "the warning")
        self.assertIn("Restored data keeps its passwords", self.provision({"auth": "on"}, code=1))
        self.assertEqual(status_of(node, ROOT, "GET", LOCAL_READ), 200)

    def test_a_new_cluster_is_never_open_and_is_switched_off_and_on(self):
        nodes = self.begin(3, self.flag)
        seen, done = set(), threading.Event()

        def intrude(node):
            while not done.wait(0.005):
                try:
                    seen.add(send(node, None, "PUT", "/v1/data/intruder", b"here").status)
                except e2e.Unavailable:
                    pass

        with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
            intruders = [pool.submit(intrude, node) for node in nodes]
            try:
                self.environment["CORACLE_ENDPOINTS"] = f"no..such.host:2379,{self.nodes.endpoints()}"
                self.provision({"auth": "on", "users": [self.user("app", readwrite="/app/")]})
                e2e.wait_until(lambda: 401 in seen, "the intruder is rejected")
            finally:
                done.set()
            for intruder in intruders:
                intruder.result()
        self.environment["CORACLE_ENDPOINTS"] = self.nodes.endpoints()
        self.assertNotIn(200, seen)
        self.assertIn("while a member has a root_password_file", self.coracle("auth", "disable", code=1))

        # A rolling restart removes the setting. One member that still has it keeps authentication on, also while down.
        off = {"auth": "off", "users": [self.user("app", readwrite="/app/")]}
        for node in nodes[1:]:
            self.restart(node, remove=[self.flag])
        nodes[0].kill()
        self.assertEqual(status_of(nodes[1], ROOT, "GET", "/v1/data/intruder"), 404)
        self.provision(off, "--wait=1s", "--prune", code=4)
        self.assertEqual(status_of(nodes[1], None, "GET", "/v1/data/intruder"), 401)
        nodes[0].flags.remove(self.flag)
        nodes[0].start()
        self.provision(off)
        for node in nodes:
            e2e.wait_until(lambda node=node: status_of(node, None, "GET", "/v1/data/intruder") == 404, "authentication is off")
        self.provision({"auth": "on"}, "--wait=1s", "--prune", code=4)

        # The first member that gets the setting enables authentication for all, with the password in the file.
        self.write("root", "new secret")
        self.restart(nodes[2], add=[self.flag])
        self.provision({**off, "auth": "on"})
        self.assertEqual(status_of(nodes[2], None, "GET", "/v1/data/intruder"), 401)
        self.assertEqual(status_of(nodes[2], ROOT, "GET", "/v1/data/intruder"), 401)
        self.assertEqual(status_of(nodes[2], "app:secret", "PUT", "/v1/data//app/key", b"value"), 200)

    def test_a_password_that_ends_with_a_space_is_not_stored_but_stops_no_existing_cluster(self):
        self.write("root", "\ufeffroot secret \r\n")
        [node] = self.begin(1, self.flag)
        e2e.wait_until(lambda: "ends with a space" in node.log(), "the node says why it isn't ready")
        self.assertEqual(send(node, None, "GET", "/readyz").status, 503)

        self.write("root", "\ufeffroot secret\r\n")
        self.restart(node)
        self.assertEqual(status_of(node, ROOT, "GET", "/v1/data/key"), 404)
        self.coracle("user", "passwd", "root", "--new-user-password=root secret ")
        self.write("root", "root secret \n")
        self.restart(node)
        self.assertEqual(status_of(node, ROOT + " ", "GET", "/v1/data/key"), 404)
        self.coracle("user", "list")

    def test_an_unusable_file_stops_the_node(self):
        for path in (self.write("empty", "\nsecret"), self.write("long", "x" * 73), self.write("nul", "a\0b"), self.files / "absent"):
            result = e2e.coracle("serve", "--id=a", f"--data-dir={self.files / 'data'}", f"--root-password-file={path}")
            self.assertEqual(result.returncode, 2, result)
            self.assertIn("root_password_file: ", result.stderr)


class ProvisionTest(AccessTest):
    def quotas(self):
        return {item["k"]: item["quota"] for item in json.loads(self.coracle("quota", "list", "--json"))["quotas"]}

    def test_the_cluster_follows_the_file(self):
        [node] = self.begin(1, self.flag, "--api-timeout=30000")
        declared = {"auth": "on", "users": [self.user("app", readwrite="/app/", read="/shared/"), self.user("auditor", read="")],
                    "quotas": [{"prefix": "/app/", "bytes": "2Mi", "keys": 10}, {"prefix": "/tenants/*/", "bytes": 4096}]}
        self.assertIn('created user "app"\n', self.provision(declared))
        self.assertEqual(self.quotas(), {"/app/": {"keys": 10, "bytes": 2 << 20}, "/tenants/*/": {"bytes": 4096}})
        self.assertEqual(status_of(node, "app:secret", "PUT", "/v1/data//app/key", b"value"), 200)
        self.assertEqual(status_of(node, "app:secret", "PUT", "/v1/data//shared/key", b"value"), 403)
        self.assertEqual(status_of(node, "app:secret", "GET", "/v1/data//shared/key"), 404)
        self.assertEqual(status_of(node, "auditor:secret", "GET", "/v1/data//app/key"), 200)

        # The same file again changes nothing, so auth tokens stay valid.
        token = send(node, None, "POST", "/v3/auth/authenticate", {"name": "app", "password": "secret"}).json()["token"]

        def read_with_token():
            return send(node, None, "POST", "/v3/kv/range", {"key": encoded("/app/key")}, {"Authorization": token}).status

        before = self.coracle("auth", "status")
        self.assertEqual(self.provision(declared), "nothing to change\n")
        self.assertEqual((self.coracle("auth", "status"), read_with_token()), (before, 200))

        # A bad file changes nothing, although its first user is valid and has a new password.
        changed = self.user("app", "new", read="/app/")
        self.assertIn("users[1]: unknown field", self.provision({"users": [changed, {"login": "x"}]}, code=2))
        for text, bad in [('unknown field "user"', {"user": []}), ('"auth" must', {"auth": False}), ('"users" must', {"users": {}}),
                          ("declared twice", {"users": [changed, changed]}), ("root can't", {"users": [{"name": "root"}]}),
                          ('"access" must', {"users": [self.user("x", all="/")]}), ("needs", {"quotas": [{"prefix": "/"}]}),
                          ('"prefix" must', {"users": [{**changed, "permissions": [{"access": "read"}]}]}),
                          ('"bytes" must', {"quotas": [{"prefix": "/", "bytes": "2GB"}]}),
                          ('"keys" must', {"quotas": [{"prefix": "/", "keys": -1}]})]:
            self.assertIn(text, self.provision(bad, code=2))
        self.assertIn("absent", self.provision({"users": [changed, {"name": "x", "password_file": str(self.files / "absent")}]}, code=2))
        self.assertIn("longer than 72", self.provision({"users": [changed, self.user("x", "x" * 73)]}, code=2))
        self.assertEqual(self.coracle("auth", "status"), before)

        # An operator has made two users and two quotas. One of each is now also declared.
        for name in ("manual", "adopted"):
            self.coracle("user", "add", name, f"--new-user-password-file={self.write('old', 'old')}")
            self.coracle("quota", "set", f"/{name}/", "--keys=1")
        declared = {"users": [changed, self.user("adopted", read="/app/")], "quotas": [{"prefix": p, "keys": 5} for p in ("/app/", "/adopted/")]}
        self.assertIn('deleted user "auditor"', json.loads(self.provision(declared, "--json", "--prune"))["changes"])
        self.assertEqual(self.quotas(), {"/app/": {"keys": 5}, "/adopted/": {"keys": 5}, "/manual/": {"keys": 1}})
        self.assertEqual(read_with_token(), 401)
        self.assertEqual(status_of(node, "app:new", "GET", "/v1/data//app/key"), 200)
        self.assertEqual(status_of(node, "app:new", "PUT", "/v1/data//app/key", b"value"), 403)
        self.assertEqual(status_of(node, "app:new", "GET", "/v1/data//shared/key"), 403)
        self.assertEqual(status_of(node, "adopted:secret", "GET", "/v1/data//app/key"), 200)

        # A role that the operator has granted stays, with a warning.
        self.coracle("user", "grant-role", "adopted", "root")
        result = e2e.coracle("provision", self.files / "access.json", "--timeout=30000", environment=self.environment)
        self.assertEqual((result.returncode, re.findall('user "(.*)" also has the role "(.*)"', result.stderr)), (0, [("adopted", "root")]))
        self.coracle("user", "revoke-role", "adopted", "root")

        self.provision({}, "--prune")
        self.assertEqual(self.coracle("user", "list").split(), ["adopted", "manual", "root"])
        self.assertEqual(self.coracle("role", "list").split(), ["coracle-provision", "root"])
        self.assertEqual(self.quotas().keys(), {"/adopted/", "/manual/"})
        self.assertEqual(status_of(node, "adopted:secret", "GET", "/v1/data//app/key"), 403)

    def test_a_user_has_only_a_certificate_if_the_file_says_so(self):
        [node] = self.begin(1, self.flag, "--api-timeout=30000")
        with_password = self.user("ci", read="/app/")
        without = {"name": "ci", "no_password": True, "permissions": with_password["permissions"]}
        for text, bad in [('write "no_password": true', {"name": "ci"}), ('write "no_password": true', {**without, "no_password": False}),
                          ("true or false", {**without, "no_password": "true"}), ("mutually exclusive", {**with_password, **without})]:
            self.assertIn(text, self.provision({"users": [bad]}, code=2))

        self.assertIn('created user "ci"', self.provision({"auth": "on", "users": [without]}))
        self.assertEqual(self.provision({"users": [without]}), "nothing to change\n")
        logins = [send(node, None, "POST", "/v3/auth/authenticate", {"name": name, "password": "guess"}) for name in ("ci", "root", "nobody")]
        self.assertEqual(len({(login.status, login.body) for login in logins}), 1, logins)

        for user, problem, status in [(with_password, "its first password", 404), (without, "lose its password", 401)]:
            before = self.coracle("auth", "status")
            self.assertRegex(self.provision({"users": [self.user("other"), user]}, code=1), f"{problem}.*Add --prune")
            planned = self.provision({"users": [user]}, "--prune", "--dry-run")
            self.assertEqual(self.coracle("auth", "status"), before)
            self.assertEqual(self.provision({"users": [user]}, "--prune"), planned.partition("\n")[2].replace("would have ", ""))
            self.assertEqual(status_of(node, "ci:secret", "GET", "/v1/data//app/key"), status)
            self.assertEqual(self.provision({"users": [user]}), "nothing to change\n")

        # What was granted or created by hand would be lost.
        self.coracle("user", "grant-role", "ci", "root")
        self.coracle("user", "add", "manual", "--no-password")
        for users in [with_password], [without, self.user("manual")]:
            self.assertIn("coracle user delete", self.provision({"users": users}, "--prune", code=1))

    def test_permissions_that_arent_enforced_get_a_warning(self):
        [node] = self.begin(1)
        path = self.write("access.json", json.dumps({"users": [self.user("ci", read="/a/")]}))

        def warnings():
            runs = [e2e.coracle(*command, "--timeout=30000", environment=self.environment) for command in (["provision", path], ["status"])]
            return [(done.returncode, "no permission is enforced" in done.stdout + done.stderr) for done in runs]

        self.assertEqual(warnings(), [(0, True)] * 2)
        self.restart(node, add=[self.flag])
        self.assertEqual(warnings(), [(0, False)] * 2)

    def test_a_user_without_a_password_converges_while_authentication_is_off(self):
        self.begin(1)
        without = {"users": [{"name": "ci", "no_password": True}]}

        def converges_after(change):
            self.assertIn(change, self.provision(without))
            self.assertEqual([self.provision(without, *flags).splitlines()[-1] for flags in ([], ["--dry-run"])], ["nothing to change"] * 2)

        converges_after("created user")
        self.coracle("user", "delete", "ci")
        self.coracle("user", "add", "ci:secret")
        converges_after("discarded any password")
        self.provision({"users": [self.user("ci")]})
        converges_after("discarded any password")
        self.provision({}, "--prune")
        self.assertNotIn("/ci", self.coracle("role", "get", "coracle-provision"))

    def test_a_password_that_is_no_longer_declared_stays_useless_once_authentication_is_on(self):
        [node] = self.begin(1)
        self.provision({"users": [self.user("ci", read="")]})
        self.provision({"users": [{"name": "ci", "no_password": True}]})
        self.restart(node, add=[self.flag])
        self.assertEqual(status_of(node, "ci:secret", "GET", "/v1/data/key"), 401)

    def test_a_second_file_deletes_nothing_unless_it_is_meant_to(self):
        self.begin(1, self.flag, "--api-timeout=30000")
        self.provision({"auth": "on", "users": [self.user("first", read="/a/")], "quotas": [{"prefix": "/a/", "keys": 1}]})
        second = {"users": [self.user("second", read="/b/")], "quotas": [{"prefix": "/b/", "keys": 1}]}
        before = self.coracle("auth", "status"), self.quotas()
        for flags in [], ["--dry-run"]:
            self.assertRegex(self.provision(second, *flags, code=1), '--prune.*--keep-others.*the quota of "/a/".*the user "first"')
        self.provision(second, "--prune", "--keep-others", code=2)
        planned = self.provision(second, "--prune", "--dry-run")
        self.assertEqual((self.coracle("auth", "status"), self.quotas()), before)

        self.assertEqual(self.provision(second, "--prune"), planned.partition("\n")[2].replace("would have ", ""))
        self.provision({"users": [self.user("third")]}, "--keep-others")
        self.assertEqual((self.coracle("user", "list").split(), self.quotas().keys()), (["root", "second", "third"], {"/b/"}))

    def test_a_password_that_ends_with_a_space_is_kept_but_never_stored(self):
        self.begin(1, self.flag, "--api-timeout=30000")
        declared = {"auth": "on", "users": [self.user("plain"), self.user("app", "secret \n")]}
        self.assertIn("ends with a space", self.provision(declared, code=1))
        self.assertEqual(self.coracle("user", "list").split(), ["root"])
        self.coracle("user", "add", "app:secret ")
        self.assertNotIn("set the password", self.provision(declared))

    def test_a_file_that_would_stop_halfway_changes_nothing(self):
        [node] = self.begin(1, self.flag, "--api-timeout=30000")
        quotas = [{"prefix": f"/{number}/", "keys": 1} for number in range(3)]
        self.provision({"auth": "on", "users": [self.user("admin"), self.user("old")], "quotas": quotas[:1]})
        self.coracle("user", "grant-role", "admin", "root")
        node.user = ROOT
        with node.client() as client:
            for number in range(254):
                self.assertEqual(client.request("PUT", f"/v1/quotas?prefix=/manual/{number}/&keys=1").status, 200)
        before = self.coracle("auth", "status"), self.quotas()

        self.assertIn("at most 256 quotas", self.provision({"quotas": quotas}, "--prune", code=1))
        as_admin = "--user=admin", f"--password-file={self.write('current', 'secret')}"
        for users in ([], [self.user("admin", "another")]):
            self.assertIn("use --user=root", self.provision({"users": users}, *as_admin, "--prune", code=1))
        self.assertEqual((self.coracle("auth", "status"), self.quotas()), before)

        self.provision({"users": [self.user("admin")], "quotas": quotas[1:]}, *as_admin, "--prune")
        self.assertEqual(len(self.quotas()), 256)

        # Authentication can't be disabled while the node has a root password.
        self.assertIn("to finish, run the same command again", self.provision({"auth": "off"}, "--wait=1s", "--prune", code=4))

    def test_a_restored_cluster_keeps_what_came_with_the_data(self):
        self.begin(1, self.flag, "--api-timeout=30000")
        users = [self.user(name, read="/app/") for name in ("kept", "listed")]
        quotas = [{"prefix": prefix, "keys": 5} for prefix in ("/kept/", "/listed/")]
        self.provision({"auth": "on", "users": users, "quotas": quotas})
        self.coracle("backup", self.files / "backup.snap")

        self.nodes = self.cluster(1, SETTINGS)
        [node] = self.nodes.nodes
        e2e.run(e2e.BINARY, "restore", self.files / "backup.snap", f"--id={node.name}", f"--data-dir={node.data_dir}", *node.flags)
        self.nodes.start()
        self.environment["CORACLE_ENDPOINTS"] = self.nodes.endpoints()
        self.assertEqual(self.provision({}), "nothing to change\n")

        # What this cluster's file has declared is deleted with its declaration.
        self.assertEqual(self.provision({"users": users[1:], "quotas": quotas[1:]}), "nothing to change\n")
        self.provision({}, "--prune")
        self.assertEqual(self.coracle("user", "list").split(), ["kept", "root"])
        self.assertEqual(self.coracle("role", "list").split(), ["coracle-provision", "coracle-provision/kept", "root"])
        self.assertEqual(self.quotas().keys(), {"/kept/"})
        self.assertEqual(status_of(node, "kept:secret", "GET", "/v1/data//app/key"), 404)

        # The file may have dropped this user for a reason, so each run names it while it exists.
        def warnings():
            done = e2e.coracle("provision", self.write("access.json", "{}"), "--timeout=30000", environment=self.environment)
            self.assertEqual(done.returncode, 0, done)
            return set(re.findall(r'warning: user "(\w+)" isn.t declared', done.stderr))

        self.assertEqual(warnings(), {"kept"})
        self.coracle("user", "delete", "kept")
        self.assertEqual(warnings(), set())


if __name__ == "__main__":
    e2e.main()
