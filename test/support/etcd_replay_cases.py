"""Kills an etcd whose newest requests are only in its WAL, and converts its files. The restarted etcd is the judge: Coracle must have the same
data, or the conversion must have failed and changed nothing. CORACLE_TEST_SEED repeats the random histories of an earlier run."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import random
import shutil

from support import cluster as e2e
from support import etcd_interface
from support.archiver import encoded
from support.real_etcd import Etcd, build_programs, fetch_programs

HISTORIES = 1 if e2e.QUICK else 6  # of each kind
SEED = int(os.environ.get("CORACLE_TEST_SEED", random.randrange(10**9)))
EVERYTHING = {"key": encoded("\0"), "range_end": encoded("\0")}
PASSWORDS = ("first", "second")
SHORT_LEASE = 99  # the only lease that expires during a test


def prefix(name):
    return {"key": encoded(f"{name}/"), "range_end": encoded(f"{name}0")}


class Gateway:
    """A client of the JSON gateway, with the newest auth token of each user, and the first one, which soon is outdated."""

    def __init__(self, server):
        self.client = http.client.HTTPConnection(server.api_host, server.api_port, timeout=e2e.WAIT_S)
        self.tokens = {"anonymous": None}

    def attempt(self, path, sender="root", **body):
        """Returns the response, or None if the request is rejected."""
        token = self.tokens.get(sender)
        with contextlib.closing(self.client):  # the server may restart between requests
            self.client.request("POST", f"/v3/{path}", json.dumps(body), {"Authorization": token} if token else {})
            response = self.client.getresponse()
            return json.load(response) if response.status == 200 else None

    def call(self, path, sender="root", **body):
        response = self.attempt(path, sender, **body)
        assert response is not None, f"rejected: {path} {body}"
        return response

    def log_in(self, *names):
        """Returns the password that worked for the last name, or None."""
        for name, password in itertools.product(names, PASSWORDS):
            if response := self.attempt("auth/authenticate", "anonymous", name=name, password=password):
                self.tokens[name] = response["token"]
                self.tokens.setdefault(f"outdated {name}", response["token"])
                if name == names[-1]:
                    return password
        return None

    def grant(self, role, kind, keys):
        return self.attempt("auth/role/grant", name=role, perm={"permType": kind, **keys})

    def add_user(self, name, *permissions):
        """Adds a user with a role of the same name."""
        self.call("auth/role/add", name=name)
        for kind, keys in permissions:
            assert self.grant(name, kind, keys) is not None
        self.call("auth/user/add", name=name, password=PASSWORDS[0], options={})
        self.call("auth/user/grant", user=name, role=name)

    def add_users(self):
        self.add_user("ann", ("READWRITE", prefix("a")))
        self.add_user("bob", ("READ", prefix("a")), ("WRITE", prefix("b")))

    def rights(self, role):
        """Returns what the role's permissions allow. Coracle merges those for one range, and leaves out those that allow nothing."""
        allowed = set()
        for permission in self.call("auth/role/get", role=role).get("perm", []):
            key, end = (base64.b64decode(permission.get(field, "")) for field in ("key", "range_end"))
            if key and (end in (b"", b"\0") or key < end):
                allowed |= {(access, key, end) for access in ("READ", "WRITE") if access in str(permission.get("permType", "READ"))}
        return allowed

    def disarm_alarms(self):
        """Returns the alarms that were raised."""
        alarms = self.call("maintenance/alarm").get("alarms", [])
        for alarm in alarms:
            self.call("maintenance/alarm", action="DEACTIVATE", **alarm)
        return alarms

    def contents(self):
        """Returns all that a move must keep. Disarms the alarms, since they can prevent reads and the expiry of a lease."""
        has_auth = self.log_in("root") is not None
        alarms = self.disarm_alarms()

        def leases():
            return sorted(lease["ID"] for lease in self.call("lease/leases").get("leases", []))

        e2e.wait_until(lambda: str(SHORT_LEASE) not in leases(), "the expiry of the short lease", interval=0.1)
        history = {}
        for revision in range(int(self.call("kv/range", **EVERYTHING)["header"]["revision"]), 0, -1):
            if (response := self.attempt("kv/range", revision=revision, **EVERYTHING)) is None:
                break
            history[revision] = response.get("kvs", [])

        users, roles = self.call("auth/user/list").get("users", []), self.call("auth/role/list").get("roles", [])
        return {
            "has_auth": has_auth,
            "alarms": sorted((alarm.get("memberID", "0"), alarm["alarm"]) for alarm in alarms),
            "history": history,
            "leases": {lease: self.call("lease/timetolive", ID=lease)["grantedTTL"] for lease in leases()},
            "users": {name: (self.call("auth/user/get", name=name).get("roles", []), self.log_in(name)) for name in users},
            "roles": {role: self.rights(role) for role in roles if role != "root"},
        }


class History:
    """Random requests. ann may use the keys below a/. bob may read those, and write the keys below b/."""

    def __init__(self, gateway, seed, odd_lease=-3):
        self.gateway, self.random, self.odd_lease = gateway, random.Random(seed), odd_lease
        self.choice, self.values = self.random.choice, itertools.count()

    def flag(self, probability=0.15):
        return self.random.random() < probability

    def anybody(self):
        return self.choice(["root", "root", "ann", "ann", "bob", "bob", "anonymous", "outdated ann", "outdated root"])

    def key(self, area):
        return encoded(f"{area}/{self.random.randrange(4)}")

    def lease(self, area):
        return {"a": 10, "b": 20}[area] + self.random.randrange(2)

    def put(self, area, **fields):
        if self.flag():
            return {"key": self.key(area), "ignore_value": True, "ignore_lease": self.flag(0.5), **fields}
        return {"key": self.key(area), "value": encoded(str(next(self.values))), "lease": self.lease(area) if self.flag(0.4) else 0, **fields}

    def compare(self, keys):
        return {**keys, "target": "VERSION", "result": self.choice(["GREATER", "LESS"]), "version": self.random.randrange(4)}

    def revision(self):
        response = self.gateway.attempt("kv/range", key=encoded("x"))
        return int(response["header"]["revision"]) if response else 1

    def change_users(self, path, sender="root", **body):
        self.gateway.attempt(f"auth/{path}", sender, **body)
        self.gateway.log_in("root", "ann", "bob")

    # ---- what a busy cluster does. Much of it is rejected, but by every release. ----

    def ordinary(self):
        area, attempt = self.choice("ab"), self.gateway.attempt
        key = {"key": self.key(area)}
        update = {"compare": [self.compare(key)], "success": [{"request_put": self.put(area)}], "failure": [{"request_range": key}]}
        match self.choice(["put"] * 6 + ["txn"] * 4 + ["delete", "delete", "nested", "grant", "grant", "revoke", "compact", "users"]):
            case "put":
                attempt("kv/put", self.anybody(), **self.put(area, prev_kv=self.flag()))
            case "txn":
                attempt("kv/txn", self.anybody(), **update)
            case "delete":
                attempt("kv/deleterange", self.anybody(), prev_kv=self.flag(), **(prefix(area) if self.flag() else key))
            case "nested":
                attempt("kv/txn", "ann" if area == "a" else "root", success=[{"request_txn": update}])
            case "grant":
                attempt("lease/grant", self.anybody(), ID=self.lease(area), TTL=self.random.randrange(1000, 9000))
            case "revoke":
                attempt("lease/revoke", self.choice(["root", "ann", "bob", "anonymous", "outdated ann"]), ID=self.lease(area))
            case "compact":
                attempt("kv/compaction", revision=self.revision() - self.random.randrange(-2, 12))
            case "users":
                self.ordinary_change_of_users(area)

    def ordinary_change_of_users(self, area):
        path, body = self.choice(
            [
                ("role/add", {"name": "extra"}),
                ("role/delete", {"role": "extra"}),
                ("role/grant", {"name": self.choice(["extra", "bob"]), "perm": {"permType": self.choice(["READ", "WRITE", "READWRITE"]), **prefix(area)}}),
                ("role/revoke", {"role": "bob", **prefix(area)}),
                ("user/grant", {"user": "bob", "role": "extra"}),
                ("user/revoke", {"name": self.choice(["bob", "root"]), "role": "extra"}),
                ("user/add", {"name": "cert", "options": {"no_password": True}}),
                ("user/delete", {"name": "cert"}),
            ]
        )
        self.change_users(path, self.choice(["root", "root", "root", "ann"]), **body)

    # ---- what the releases treat differently, or Coracle can't do ----

    def any_keys(self):
        first, second = self.key(self.choice("ab")), self.key(self.choice("ab"))
        return self.choice([{"key": first}, {"key": first}, {"key": first, "range_end": second}, {"key": first, "range_end": encoded("\0")}])

    def any_operation(self, depth):
        match self.choice(["put", "put", "range", "delete"] + ["txn"] * 2 * (depth < 2)):
            case "put":
                return {"request_put": {**self.put(self.choice("ab"), prev_kv=self.flag()), "key": self.key(self.choice("ab")), "ignore_value": False}}
            case "range":
                return {"request_range": {**self.any_keys(), "revision": self.choice([0, 0, 1, 10**6])}}
            case "delete":
                return {"request_delete_range": {**self.any_keys(), "prev_kv": self.flag()}}
        return {"request_txn": self.any_transaction(depth + 1)}

    def any_transaction(self, depth=0):
        success, failure = ([self.any_operation(depth) for _ in range(self.random.randrange(3))] for _ in range(2))
        for operation in success + failure:  # etcd crashes if a put keeps the lease of a key that the transaction has deleted
            operation.get("request_put", {}).pop("ignore_lease", None)
        return {"compare": [self.compare(self.any_keys())] * self.flag(0.4), "success": success, "failure": failure}

    def odd_transactions(self):
        self.gateway.attempt("kv/txn", self.anybody(), **self.any_transaction())

    def odd_permissions(self):
        keys = self.choice([prefix("b"), prefix("b"), {"key": encoded("b/")}, self.any_keys(), {"range_end": encoded("\0")}])
        if self.flag(0.8):
            self.change_users("role/grant", name="bob", perm={"permType": self.choice([0, 1, 1, 2, 7]), **keys})
        else:
            self.change_users("role/revoke", role="bob", **keys)
        self.gateway.attempt("kv/deleterange", "bob", **self.any_keys())

    def odd_passwords(self):
        name = self.choice(["ann", "bob", "carl"])
        path, options = self.choice([("user/add", {"options": {}}), ("user/changepw", {})])
        self.change_users(path, self.choice(["root", "bob"]), name=name, password=self.choice(PASSWORDS), **options)

    def odd_alarms(self):
        action, kind = self.choice(["ACTIVATE", "DEACTIVATE"]), self.choice(["NOSPACE", "NOSPACE", "CORRUPT"])
        self.gateway.attempt("maintenance/alarm", action=action, memberID=7, alarm=kind)
        if self.flag(0.3):
            self.gateway.attempt("kv/txn", success=[{"request_txn": {"success": [{"request_put": self.put("a")}]}}])

    def odd_leases(self):
        lease, seconds = self.choice([(SHORT_LEASE, 0), (SHORT_LEASE, -5), (SHORT_LEASE, 1), (self.odd_lease, 5000), (30, 9 * 10**9), (31, 9 * 10**9 + 1)])
        self.gateway.attempt("lease/grant", ID=lease, TTL=seconds)
        self.gateway.attempt("kv/put", key=self.key("c"), lease=lease)
        if self.flag(0.3):
            self.gateway.attempt("lease/revoke", self.anybody(), ID=self.choice([self.odd_lease, 10, 20]))

    def odd_sizes(self):
        long_key = {"key": encoded("k" * 70000)}
        put = {"request_put": self.put("a")}
        path, body = self.choice(
            [
                ("kv/txn", {"success": [put, {"request_range": long_key}]}),
                ("kv/txn", {"success": [put, {"request_range": {"key": self.key("a"), "sort_order": 9}}]}),
                ("kv/txn", {"success": [{"request_put": {"key": encoded(f"c/{i}")}} for i in range(200)]}),
                ("kv/put", {"key": self.key("c"), "value": encoded("v" * 2_000_000), "lease": 10}),
                ("kv/deleterange", {"key": encoded("b"), "range_end": long_key["key"]}),
            ]
        )
        self.gateway.attempt(path, **body)
        self.gateway.attempt("kv/deleterange", **prefix("c"))
        self.gateway.attempt("kv/compaction", revision=self.revision())

    def send(self, count, odd=None):
        for _ in range(count):
            getattr(self, odd if odd and self.flag(0.08) else "ordinary")()


class Conversion(etcd_interface.TestCase):
    release = None

    @classmethod
    def is_3_4(cls):
        return (cls.release or "").startswith("3.4.")

    @classmethod
    def setUpClass(cls):
        cls.programs = fetch_programs(cls.release) if cls.is_3_4() else build_programs(cls.release)

    def new_etcd(self):
        """Returns an etcd that isn't started. Its auth tokens are JSON Web Tokens, which carry an auth revision."""
        place = self.directory()
        etcd = Etcd(self.programs, place / "etcd")
        etcd.command = [word for word in etcd.command if not str(word).startswith("--backend-batch")]
        etcd.command += [f"--auth-token=jwt,sign-method=HS256,priv-key={e2e.write_secret(place / 'key')},ttl=1h", "--bcrypt-cost=4", "--logger=zap"]
        etcd.command += ["--heartbeat-interval=10", "--election-timeout=100", "--max-txn-ops=1000", "--max-request-bytes=3000000"]
        self.addCleanup(etcd.end)
        return etcd

    def start(self, etcd):
        """Waits until etcd has applied its whole log. /health fails during an alarm, so this asks for something that goes through the log."""
        etcd.launch()
        gateway = Gateway(etcd)

        def has_applied_log():
            self.assertIsNone(etcd.process.poll(), "the etcd exited unexpectedly")
            with contextlib.suppress(OSError):
                return gateway.log_in("root") or gateway.attempt("maintenance/alarm") is not None

        e2e.wait_until(has_applied_log, "the etcd serves")
        return gateway

    def start_with_users(self, etcd):
        gateway = self.start(etcd)
        gateway.add_user("root")
        gateway.call("auth/enable")
        gateway.log_in("root")
        gateway.add_users()
        gateway.log_in("root", "ann", "bob")
        return gateway

    def stop(self, etcd):
        etcd.process.terminate()
        etcd.process.wait()

    @contextlib.contextmanager
    def only_in_wal(self, etcd):
        """Kills etcd after the block, and leaves its database as it was before the block, as if etcd hadn't saved it since."""
        self.stop(etcd)
        database = etcd.directory / "member/snap/db"
        saved = database.read_bytes()
        self.start(etcd)
        yield
        etcd.end()
        database.write_bytes(saved)

    def node(self, data_dir, *flags):
        api, rpc = e2e.free_ports(2)
        node = e2e.Node("node-1", data_dir.parent, ("127.0.0.1", api), ("127.0.0.1", rpc), [f"--api-port={api}", f"--rpc-port={rpc}", *flags])
        node.data_dir = data_dir
        self.addCleanup(node.end)
        node.start()

        def is_ready():
            node.assert_alive()
            with contextlib.suppress(e2e.Unavailable):
                return node.request("GET", "/livez").status == 200 and "ready to serve" in node.log()

        e2e.wait_until(is_ready, "the node serves")
        return node

    def convert(self, etcd):
        """Runs the command of the move's script."""
        files = {path: path.read_bytes() for path in etcd.directory.rglob("*") if path.is_file() and path.suffix != ".tmp"}
        done = e2e.coracle("backup", etcd.directory.with_name("last.db"), f"--data-dir={etcd.directory}")
        self.assertTrue(all(path.read_bytes() == content for path, content in files.items()), "etcd's files have changed")
        return done

    def assert_converted(self, etcd, done):
        self.assertEqual(done.returncode, 0, done.stderr)
        data_dir = etcd.directory.with_name("coracle")
        e2e.run(e2e.BINARY, "restore", etcd.directory.with_name("last.db"), "--keep-revisions", "--id=node-1", f"--data-dir={data_dir}")
        node = self.node(data_dir, "--bcrypt-cost=4")
        expected = self.start(etcd).contents()
        for part, converted in Gateway(node).contents().items():
            self.assertEqual(converted, expected[part], part)
        node.end()
        etcd.end()
        shutil.rmtree(etcd.directory)
        shutil.rmtree(data_dir)
        return expected

    def assert_moves(self, etcd):
        return self.assert_converted(etcd, self.convert(etcd))

    def assert_moves_at_second_try(self, etcd):
        """Returns True if the first try failed. The message's advice must then work."""
        done = self.convert(etcd)
        has_failed = done.returncode != 0
        if has_failed:
            self.assertRegex(done.stderr, r"entry \d+ of its WAL .* Start all members of etcd again, .* with etcd 3.4, also write any key")
            self.assertFalse(etcd.directory.with_name("last.db").exists())
            gateway = self.start(etcd)
            if self.is_3_4():
                gateway.disarm_alarms()
                gateway.call("kv/put", key=encoded("any"))
            self.stop(etcd)
            done = self.convert(etcd)
        self.assert_converted(etcd, done)
        return has_failed


class Replay(Conversion):
    def random_history(self, seed, odd=None):
        etcd = self.new_etcd()
        gateway = self.start_with_users(etcd)
        history = History(gateway, seed, 3 if self.is_3_4() else -3)  # etcd 3.4 forgets a lease with a negative ID when it restarts
        history.send(40, odd)
        with self.only_in_wal(etcd):
            history.send(40 if odd else 300, odd)
        return etcd

    def test_a_busy_cluster_moves_at_the_first_try(self):
        for seed in range(SEED, SEED + HISTORIES):
            with self.subTest(seed=seed):
                etcd = self.random_history(seed)
                done = self.convert(etcd)
                self.assertRegex(done.stderr, r"skips \d+ of the last requests")
                self.assert_converted(etcd, done)

    def test_odd_requests_are_converted_or_fail_the_move(self):
        for odd in (name for name in vars(History) if name.startswith("odd_")):
            failures = 0
            for seed in range(SEED, SEED + HISTORIES):
                with self.subTest(odd=odd, seed=seed):
                    failures += self.assert_moves_at_second_try(self.random_history(seed, odd))
            print(f"{odd}: {failures} of {HISTORIES} needed a second try", flush=True)

    def test_a_put_under_a_lease_with_the_ttl_0(self):
        etcd = self.new_etcd()
        gateway = self.start(etcd)
        with self.only_in_wal(etcd):
            gateway.call("lease/grant", ID=SHORT_LEASE, TTL=0)
            gateway.attempt("kv/put", key=encoded("short"), lease=SHORT_LEASE)  # on a busy machine, the lease may have expired
            gateway.call("kv/put", key=encoded("later"))
        self.assert_moves(etcd)

    def test_a_nested_put_without_permission_fails_the_move(self):
        etcd = self.new_etcd()
        gateway = self.start_with_users(etcd)
        with self.only_in_wal(etcd):
            gateway.attempt("kv/txn", "ann", success=[{"request_txn": {"success": [{"request_put": {"key": encoded("b/1")}}]}}])
        self.assertTrue(self.assert_moves_at_second_try(etcd))

    def test_a_key_that_is_too_long_fails_the_move(self):
        etcd = self.new_etcd()
        gateway = self.start(etcd)
        with self.only_in_wal(etcd):
            gateway.call("kv/put", key=encoded("k" * 70000))
        self.assertIn("exceeds a limit of Coracle", self.convert(etcd).stderr)

    def test_the_members_include_changes_that_are_only_in_the_wal(self):
        etcd = self.new_etcd()
        etcd.command.append("--strict-reconfig-check=false")
        gateway = self.start(etcd)
        (own,) = gateway.call("cluster/member/list")["members"]
        first, second, third = (f"http://127.0.0.1:{port}" for port in e2e.free_ports(3))
        removed = gateway.call("cluster/member/add", peerURLs=[first], isLearner=True)["member"]["ID"]
        with self.only_in_wal(etcd):
            gateway.call("cluster/member/remove", ID=removed)
            updated = gateway.call("cluster/member/add", peerURLs=[second], isLearner=True)["member"]["ID"]
            gateway.call("cluster/member/update", ID=updated, peerURLs=[third])
            self.assertIsNone(gateway.attempt("cluster/member/add", peerURLs=[third]))
        lines = e2e.run(e2e.BINARY, "debug", "log", etcd.directory, "--members").splitlines()
        self.assertCountEqual(lines[1:], [f'member peer_urls="{own["peerURLs"][0]}" name="{own["name"]}"', f'member peer_urls="{third}" name=""'])

    def test_a_leftover_wal_fails_the_move(self):
        etcd = self.new_etcd()
        self.start(etcd)
        self.stop(etcd)
        etcd.command.append(f"--wal-dir={shutil.copytree(etcd.directory / 'member/wal', etcd.directory.with_name('wal'))}")
        self.start(etcd).call("kv/put", key=encoded("new"))
        self.stop(etcd)
        for done in self.convert(etcd), e2e.coracle("debug", "log", etcd.directory):
            self.assertEqual(done.returncode, 1)
            self.assertIn("If etcd ran with --wal-dir", done.stderr)

    def test_a_truncated_copy_of_the_wal_fails_the_move(self):
        etcd = self.new_etcd()
        gateway = self.start(etcd)
        with self.only_in_wal(etcd):
            gateway.call("kv/put", key=encoded("long"), value=encoded("v" * 20000))
        os.truncate(next(etcd.directory.glob("member/wal/*.wal")), 16384)
        self.assertIn("the file is truncated", self.convert(etcd).stderr)

    def test_the_database_may_be_on_another_disk(self):
        etcd = self.new_etcd()
        gateway = self.start(etcd)
        with self.only_in_wal(etcd):
            gateway.call("kv/put", key=encoded("new"))
        snap = etcd.directory / "member/snap"
        snap.symlink_to(snap.rename(etcd.directory.with_name("elsewhere")))
        self.assertEqual(len(self.assert_moves(etcd)["history"][2]), 1)

    def test_a_full_etcd_moves_at_the_first_try(self):
        etcd = self.new_etcd()
        gateway = self.start_with_users(etcd)
        gateway.call("kv/put", "ann", key=encoded("a/1"))
        with self.only_in_wal(etcd):
            gateway.call("maintenance/alarm", action="ACTIVATE", memberID=7, alarm="NOSPACE")
            self.assertIsNone(gateway.attempt("kv/put", "ann", key=encoded("a/2")))
            self.assertIsNone(gateway.attempt("kv/txn", "ann", success=[{"request_put": {"key": encoded("a/2")}}]))
            gateway.call("kv/deleterange", "ann", key=encoded("a/1"))
        self.assertEqual(self.assert_moves(etcd)["alarms"], [("7", "NOSPACE")])

    def test_two_permissions_for_one_range_add_up(self):
        etcd = self.new_etcd()
        gateway = self.start_with_users(etcd)
        gateway.add_user("carl", ("READ", {"key": encoded("c/")}), ("WRITE", prefix("c")), ("READ", prefix("c")))
        gateway.log_in("root", "carl")
        self.assertEqual(len(gateway.call("auth/role/get", role="carl")["perm"]), 3)
        with self.only_in_wal(etcd):
            gateway.call("kv/put", "carl", key=encoded("c/1"))
            gateway.call("kv/deleterange", "carl", prev_kv=True, **prefix("c"))
        self.assertLessEqual({("READ", b"c/", b"c0"), ("WRITE", b"c/", b"c0")}, self.assert_moves(etcd)["roles"]["carl"])


class WithV2(Conversion):
    def test_a_write_of_a_v2_key_fails_the_move(self):
        etcd = self.new_etcd()
        etcd.command.append("--enable-v2")
        self.start(etcd)
        with self.only_in_wal(etcd), e2e.Client(etcd.api_host, etcd.api_port) as client:
            self.assertEqual(client.request("PUT", "/v2/keys/old?value=1").status, 201)
        self.assertIn("etcd's v2 API", self.convert(etcd).stderr)


class MovedBefore(Conversion):
    def etcd_from_coracle(self):
        """Returns an etcd that isn't started, with the data of a node that began with --root-password-file."""
        etcd = self.new_etcd()
        password, backup = etcd.directory.with_name("password"), etcd.directory.with_name("first.db")
        password.touch(0o600)
        password.write_text(PASSWORDS[0])
        node = self.node(etcd.directory.with_name("first"), "--single-node", "--bcrypt-cost=4", f"--root-password-file={password}")
        gateway = Gateway(node)
        e2e.wait_until(lambda: gateway.log_in("root"), "root's login")
        gateway.add_users()
        gateway.call("kv/put", key=encoded("a/old"))
        node.kill()

        e2e.run(e2e.BINARY, "backup", backup, f"--data-dir={node.data_dir}", "--format=etcd")
        cluster = [word for word in etcd.command[1:] if word.startswith("--initial-")]
        e2e.run(self.programs / "etcdutl", "snapshot", "restore", backup, f"--data-dir={etcd.directory}", *cluster)
        return etcd

    def test_a_cluster_that_has_moved_before(self):
        for seed in range(SEED, SEED + HISTORIES):
            with self.subTest(seed=seed):
                etcd = self.etcd_from_coracle()
                gateway = self.start(etcd)
                gateway.log_in("root", "ann", "bob")
                with self.only_in_wal(etcd):
                    gateway.call("kv/put", "ann", key=encoded("a/new"))
                    History(gateway, seed).send(200)
                self.assert_moves(etcd)

    def test_an_etcd_that_has_never_started(self):
        self.assertEqual(len(self.assert_moves(self.etcd_from_coracle())["history"][2]), 1)
