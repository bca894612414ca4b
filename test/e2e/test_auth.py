"""Tests users, roles and authentication with `coracle`: their setup, and the commands that need them."""

# suite: ci

import base64
import contextlib
import hmac
import http.client
import json
import os
import pathlib
import pty
import re
import select
import shutil
import signal
import socket
import struct
import subprocess
import time

from support import cluster as e2e
from support import header_blocks
from support.command_line import CommandLine


class UsersTest(CommandLine):
    def setUp(self):
        super().setUp()
        self.begin(1)
        self.passwords = {}

    def password_file(self, user, password=None):
        path = self.directory() / f"{user}.password"
        path.write_text(f"{password or user + ' secret'}\n")
        return path

    def add_user(self, name, *roles):
        self.run_ok("user", "add", name, f"--new-user-password-file={self.password_file(name)}")
        for role in roles:
            self.run_ok("user", "grant-role", name, role)

    def run_as(self, user):
        """Makes all further commands run as this user."""
        self.environment["CORACLE_USER"] = user
        self.environment["CORACLE_PASSWORD_FILE"] = str(self.password_file(user))

    def enable(self):
        """Adds root, who may do everything, and alice, who may read config/ and write the key "message"."""
        self.add_user("root")
        self.run_ok("role", "add", "reader")
        self.run_ok("role", "grant-permission", "reader", "read", "config/", "--prefix")
        self.run_ok("role", "grant-permission", "reader", "write", "message")
        self.add_user("alice", "reader")
        self.run_ok("auth", "enable")

    def restart(self):
        self.nodes.nodes[0].stop()
        self.nodes.nodes[0].start()

    def test_authentication_is_enabled_and_disabled(self):
        self.assertEqual(self.run_ok("auth", "status").splitlines()[0], "authentication is off")
        self.run_failing(3, "`coracle user add root`", "auth", "enable")
        self.enable()
        self.run_failing(1, "add --user=NAME", "get", "message")
        self.run_as("root")
        self.assertEqual(self.run_ok("auth", "status").splitlines()[0], "authentication is on")
        self.assertEqual(self.run_ok("user", "get", "root"), "root\n")
        self.run_failing(1, "`coracle auth disable`", "user", "delete", "root")
        self.assertEqual(self.run_ok("auth", "disable"), "authentication is off\n")
        # Commands with a user also work while authentication is off.
        self.run_ok("put", "message", "hello")
        self.environment = {"CORACLE_ENDPOINTS": self.environment["CORACLE_ENDPOINTS"]}
        self.assertEqual(self.run_ok("get", "message"), "hello\n")

    def test_a_lost_password_of_root(self):
        self.run_ok("put", "message", "hello")
        self.enable()
        node = self.nodes.nodes[0]
        flags = [f"--id={node.name}", f"--data-dir={node.data_dir}", *node.flags]
        saved = self.directory() / "saved.snap"
        self.assertEqual(node.stop(), 0)
        self.run_ok("backup", saved, f"--data-dir={node.data_dir}")
        node.wipe()
        with_users = self.run_ok("restore", saved, *flags)
        node.wipe()
        self.assertNotEqual(self.run_ok("restore", saved, "--without-users", *flags), with_users)  # another cluster id
        node.start()
        self.nodes.wait_until_writable()
        self.assertEqual(self.run_ok("get", "message"), "hello\n")
        self.assertEqual(self.run_ok("user", "list") + self.run_ok("role", "list"), "")

    def test_users_and_roles_are_added_and_deleted(self):
        self.add_user("alice")
        self.run_ok("user", "add", "machine", "--no-password")
        self.run_failing(1, 'user "alice" already exists', "user", "add", "alice", "--no-password")
        self.assertEqual(self.run_ok("user", "list"), "alice\nmachine\n")
        self.run_ok("role", "add", "app")
        for permission in ("read config/ --prefix", "readwrite motto", "WRITE jobs/a jobs/c", "write x --from-key"):
            self.run_ok("role", "grant-permission", "app", *permission.split())
        permissions = """\
read       keys with prefix "config/"
write      keys from "jobs/a" up to "jobs/c" (exclusive)
readwrite  "motto"
write      keys from "x" onward
"""
        self.assertEqual(self.run_ok("role", "get", "app"), permissions)
        self.run_ok("user", "grant-role", "alice", "app")
        self.assertEqual(self.run_ok("user", "get", "alice"), "app\n")
        details = "".join(f"  {line}\n" for line in permissions.splitlines())
        self.assertEqual(self.run_ok("user", "get", "alice", "--detail"), f"app\n{details}")
        self.run_failing(3, "no permission for exactly these keys", "role", "revoke-permission", "app", "config/")
        self.run_ok("role", "revoke-permission", "app", "config/", "--prefix")
        self.run_failing(2, "use read, write or readwrite", "role", "grant-permission", "app", "append", "motto")
        self.run_ok("user", "revoke-role", "alice", "app")
        self.run_failing(3, 'user "alice" doesn\'t have the role "app"', "user", "revoke-role", "alice", "app")
        self.run_ok("role", "delete", "app")
        self.run_failing(3, 'role "app" not found', "role", "get", "app")
        self.run_ok("user", "delete", "alice")
        self.run_failing(3, 'user "alice" not found', "user", "get", "alice")
        self.assertIn('"users":["machine"]', self.run_ok("user", "list", "--json"))

    def test_a_user_may_do_what_its_roles_permit(self):
        self.run_ok("put", "config/color", "blue")
        self.enable()
        self.run_as("alice")
        self.assertEqual(self.run_ok("get", "config/", "--prefix"), "config/color\nblue\n")
        self.run_ok("put", "message", "hello")
        for denied, command in (
            ('may not read "message"', "get message"),
            ('may not write "config/color"', "put config/color red"),
            ('may not read and write "message"', "put message hi --prev-kv"),
            ('may not delete keys with prefix "config/"', "del config/ --prefix"),
            ('may not watch "message"', "watch message"),
            ('may not read and write keys with prefix "nightly/"', "lock nightly true"),
            ("it requires the root role", "user list"),
            ("may not read all keys", "backup -"),
        ):
            with self.subTest(command):
                self.run_failing(1, f'user "alice" {denied}' if denied.startswith("may") else denied, *command.split())
        watcher = self.launch("watch", "config/", "--prefix", "--rev=1")
        e2e.wait_until(lambda: "blue" in watcher.output(), "it sees what it may read")
        self.assertEqual(self.end(watcher), 0)

    def test_a_user_for_backups(self):
        self.run_ok("put", "message", "hello")
        self.enable()
        self.run_as("root")
        self.run_ok("role", "add", "read-all")
        self.run_ok("role", "grant-permission", "read-all", "read", "", "--prefix")
        self.add_user("backup", "read-all")
        saved = {name: self.directory() / f"{name}.snap" for name in ("root", "backup")}
        self.assertNotIn("without users", self.run_ok("backup", saved["root"]))
        self.run_as("backup")
        self.assertTrue(json.loads(self.run_ok("backup", saved["backup"], "--json"))["lacks_users"])
        self.assertIn("without users", self.run_ok("backup", saved["backup"], "--check"))
        node = self.nodes.nodes[0]
        etcdctl = ["etcdctl", f"--endpoints={node.endpoint()}", "--user=backup:backup secret"]
        for command in ("endpoint status", "endpoint health", "endpoint hashkv", "alarm list"):
            with self.subTest(command):
                self.assertEqual(e2e.coracle(*etcdctl, *command.split()).returncode, 0)
        for command in ("put message hi", "user list", "defrag", "compact 1", "member add new --peer-urls=http://10.0.0.9:1"):
            with self.subTest(command):
                done = e2e.coracle(*etcdctl, *command.split())
                self.assertEqual(done.returncode, 1)
                self.assertIn("permission denied", done.stderr)

        # Permission to read all keys must not expose password hashes.
        has_hashes = {name: bool(re.search(rb"\$(2[a-z]?|y)\$", path.read_bytes())) for name, path in saved.items()}
        self.assertEqual(has_hashes, {"root": True, "backup": False})

    def test_an_invalidated_auth_token_is_replaced(self):
        self.enable()
        self.run_as("root")
        # A new password makes all tokens invalid, also that of the command that holds the lock.
        change = ["user", "passwd", "root", f"--new-user-password-file={self.password_file('root')}"]
        self.assertEqual(self.run_ok("lock", "l", e2e.BINARY, *change), "changed\n")
        self.assertEqual(self.run_ok("get", "l", "--prefix"), "")
        # A node may not know the tokens from before its restart.
        watcher = self.launch("watch", "message", "--rev=1")
        self.run_ok("put", "message", "hello")
        e2e.wait_until(lambda: "hello" in watcher.output(), "it watches")
        self.restart()
        self.run_ok("put", "message", "again", "--timeout=60000")
        e2e.wait_until(lambda: "again" in watcher.output(), "it continues")

    def test_commands_that_speak_rest(self):
        self.enable()
        for command in ("status", "member list"):
            self.run_failing(1, "add --user=NAME", *command.split())
            self.run_failing(1, 'the password of "eve" is wrong', *command.split(), f"--password-file={self.password_file('eve')}", "--user=eve")
        self.run_as("alice")
        self.run_failing(1, "it requires the root role", "upgrade", "finish")
        self.run_as("root")
        self.assertIn("leader", self.run_ok("status"))
        self.assertIn("leader", self.run_ok("member", "list"))
        for flags in ([], ["--grpc"], ["--grpc", "--op=watch", "--watchers=4"]):
            self.run_ok("bench", "--count=20", "--connections=2", "--keys=4", "--quiet", *flags)

    def test_a_local_cluster_starts_again(self):
        """`cluster up` waits for a leader, even if only authenticated users may see the leader's name."""
        api, _, rpc, _ = e2e.free_ports(4)
        directory = f"--cluster-dir={self.directory() / 'local'}"
        self.run_ok("cluster", "init", directory, "--cluster-size=1", f"--api-port-start={api}", f"--rpc-port-start={rpc}")
        self.addCleanup(e2e.coracle, "cluster", "down", directory)
        self.assertIn("node-", self.run_ok("cluster", "up", "--detach", directory).splitlines()[0])
        self.environment["CORACLE_ENDPOINTS"] = f"127.0.0.1:{api}"
        self.enable()
        self.run_ok("cluster", "down", directory)
        # A node may be queried before it has applied the entry that enables authentication. It then still names the leader.
        self.assertRegex(self.run_ok("cluster", "up", "--detach", directory), r"^(one of the nodes|node-1) is the leader\n")
        with e2e.Client("127.0.0.1", api) as client:
            e2e.wait_until(lambda: client.get("message").status == 401, "the node has caught up")
        self.run_failing(1, "use --user", "cluster", "status", directory)
        self.run_as("root")
        # The password is hashed first, which takes long on a busy machine.
        self.assertIn("leader", self.run_ok("cluster", "status", directory, "--timeout=10000"))

    def test_the_benchmark_sends_its_token_only_to_a_server_that_speaks_plain_http(self):
        self.enable()
        self.run_as("root")
        node = self.nodes.nodes[0]
        token = node.request("POST", "/v3/auth/authenticate", {"name": "root", "password": "root secret"}).json()["token"]
        del self.environment["CORACLE_USER"], self.environment["CORACLE_PASSWORD_FILE"]
        self.environment["CORACLE_AUTH_JWT_TOKEN"] = token
        tls_alert, plain_rejection = b"\x15\3\3\0\2\2\x46", b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"

        for flags in ["--op=put"], ["--grpc", "--op=put"], ["--grpc", "--op=watch", "--watchers=2"]:
            flags += ["--connections=2", "--keys=10", "--count=10", "--quiet", "--target=all"]
            self.run_ok("bench", *flags)
            for response in tls_alert, plain_rejection:
                port = self.enterContext(socket.create_server(("127.0.0.1", 0)))
                bench = self.launch("bench", *flags, f"--endpoints={node.endpoint()},127.0.0.1:{port.getsockname()[1]}", stderr=subprocess.DEVNULL)
                count = 0
                while bench.poll() is None:  # it moves the connection to the node, unless that had watchers
                    if select.select([port], [], [], 0.05)[0]:
                        self.assert_no_call(self.reject_connection(port, response))
                        count += 1
                self.assertEqual((bench.returncode, count > 0), (int("--op=watch" in flags), True))

    def reject_connection(self, port, response):
        """Returns all that the client sends, before and after the response."""
        received = b""
        with port.accept()[0] as connection, contextlib.suppress(OSError):  # the client may reset it
            connection.settimeout(e2e.WAIT_S)
            received = connection.recv(65536)
            connection.sendall(response)
            connection.shutdown(socket.SHUT_WR)
            while piece := connection.recv(65536):
                received += piece
        return received

    def assert_no_call(self, received):
        """HTTP/2 may compress the token, so this looks for a method of etcd in the decoded headers."""
        if not received.startswith(b"PRI "):
            self.assertNotIn(b"Bearer", received)
            return
        frames = received[24:]
        while frames:
            end = 9 + int.from_bytes(frames[:3], "big")
            if frames[3:4] == b"\1":  # HEADERS
                self.assertNotIn(b"/etcdserverpb.", header_blocks.decoded(frames[9:end]))
            frames = frames[end:]

    def test_all_password_sources(self):
        self.enable()
        good, bad = self.password_file("alice"), self.password_file("wrong")
        get = ["get", "config/", "--prefix"]
        self.run_ok(*get, "--user=alice", f"--password-file={good}")
        self.run_ok(*get, "--user=alice", "--password-file=-", stdin="alice secret\n")
        self.run_failing(1, 'the password of "alice" is wrong', *get, "--user=alice", f"--password-file={bad}")
        self.run_failing(2, "require --user", *get, f"--password-file={good}")
        for flags in (["--user=alice:alice secret"], ["--user=alice", "--password=alice secret"]):
            result = e2e.coracle(*get, *flags, environment=self.environment)
            self.assertEqual(result.returncode, 0)
            self.assertIn("is visible to other users in the process list", result.stderr)
        no_terminal = ("setsid", "--wait")
        self.run_failing(2, "without a terminal", *get, "--user=alice", prefix=no_terminal)
        for family in ("ETCDCTL", "CORACLE"):
            self.environment[f"{family}_USER"] = "alice"
            self.environment[f"{family}_PASSWORD"] = "alice secret"
            self.run_ok(*get)
            del self.environment[f"{family}_USER"], self.environment[f"{family}_PASSWORD"]

    def test_an_empty_password_is_rejected(self):
        """An empty password usually comes from an unset variable, and anyone could log in with it."""
        self.add_user("alice")
        output = "--new-user-password: the value is empty"
        self.run_failing(2, output, "user", "add", "carol", "--new-user-password=")
        self.run_failing(2, "the new password is empty", "user", "add", "carol:")
        self.run_failing(2, output, "user", "passwd", "alice", "--new-user-password", "")
        self.assertEqual(self.run_ok("user", "list"), "alice\n")
        self.run_ok("user", "add", "carol", "--no-password")

    def test_password_guessing_does_not_delay_other_users(self):
        """Hundreds of connections guess a user's password. Another user must be able to log in, over both APIs, before most of the guesses get a response."""
        self.add_user("bob")
        self.enable()
        host, port = self.nodes.nodes[0].api_host, self.nodes.nodes[0].api_port
        credentials = base64.b64encode(b"bob:a guess").decode()
        guesses = []
        self.addCleanup(lambda: [one.close() for one in guesses])
        for _ in range(400):
            one = socket.create_connection((host, port), e2e.WAIT_S)
            guesses.append(one)
            one.sendall(f"GET /v1/data/message HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {credentials}\r\n\r\n".encode())
        self.run_as("alice")
        self.assertEqual(self.run_ok("put", "message", "hello"), "ok\n")
        responded = select.select(guesses, [], [], 0)[0]
        self.assertLess(len(responded), len(guesses) / 2)
        with e2e.Client(host, port, user="alice:alice secret") as client:
            self.assertEqual(client.put("message", "again").status, 200)
        responded = select.select(guesses, [], [], 0)[0]
        self.assertLess(len(responded), len(guesses) / 2)

    def test_logins_of_clients_that_have_left_are_not_hashed(self):
        self.enable()
        node = self.nodes.nodes[0]
        credentials = base64.b64encode(b"nobody:a guess").decode()
        logins = [self.enterContext(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)) for _ in range(400)]
        for one in logins:
            one.sendall(f"GET /v1/data/message HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {credentials}\r\n\r\n".encode())
        e2e.wait_until(lambda: node.metrics()["coracle_logins_failed_total"] > 2, "the logins are queued")
        time.sleep(0.6)  # an earlier half-close means that the client still waits
        for one in logins:
            one.shutdown(socket.SHUT_WR)
        for one in logins:
            select.select([one], [], [], e2e.WAIT_S)
        self.assertLess(node.metrics()["coracle_logins_failed_total"], len(logins))

    def test_wrong_passwords_do_not_lock_an_account(self):
        self.enable()
        node = self.nodes.nodes[0]

        def status(password):
            with e2e.Client(node.api_host, node.api_port, user=f"alice:{password}") as client:
                return client.put("message", "hello").status

        self.assertLessEqual({status(f"guess {number}") for number in range(12)}, {401, 429, 503})
        e2e.wait_until(lambda: status("alice secret") == 200, "the right password is accepted")

    def at_terminal(self, arguments, inputs):
        """Runs a command on a pseudo-terminal, and types an input at each prompt. Returns the exit code and the terminal's output."""
        process, terminal = pty.fork()
        if process == 0:
            os.execve(e2e.BINARY, [e2e.BINARY, *arguments], {**e2e.clean_environment(), **self.environment})
        shown = b""

        def more():
            self.assertTrue(select.select([terminal], [], [], e2e.WAIT_S)[0], shown)
            return os.read(terminal, 4096)

        try:
            for prompt, response in inputs:
                while not shown.endswith(prompt):
                    shown += more()
                os.write(terminal, response)
            while True:
                shown += more()
        except OSError:  # the other end is closed
            return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]), shown.decode()
        finally:
            os.close(terminal)

    def test_password_prompts(self):
        new, again = b"New password for bob: ", b"Repeat the password: "
        code, shown = self.at_terminal(["user", "add", "bob"], [(new, b"open sesame\n"), (again, b"open sesam\n")])
        self.assertEqual(code, 2)
        self.assertIn("the passwords don't match", shown)
        code, shown = self.at_terminal(["user", "add", "bob"], [(new, b"\x03")])
        self.assertEqual(code, -signal.SIGINT)
        code, shown = self.at_terminal(["user", "add", "bob"], [(new, b"open sesame\n"), (again, b"open sesame\n")])
        self.assertEqual((code, shown.splitlines()[-1]), (0, "added"))
        self.assertNotIn("sesame", shown)
        self.enable()
        code, shown = self.at_terminal(["user", "get", "bob", "--user=bob"], [(b"Password for bob: ", b"open sesame\n")])
        self.assertEqual(code, 0, shown)
        self.assertNotIn("sesame", shown)


class ProcessListTest(CommandLine):
    """Any user of the machine can read the command line of a process."""

    def assert_erased(self, *arguments):
        """The secret in the arguments is "hunter2", or a join token. Nothing else may change."""
        process = self.launch(*arguments, stderr=subprocess.DEVNULL)
        expected = [re.sub(r"hunter2|cjt1\w+", lambda secret: "*" * len(secret[0]), str(word)) for word in arguments]

        def is_erased():
            self.assertIsNone(process.poll(), arguments)
            return pathlib.Path(f"/proc/{process.pid}/cmdline").read_text().split("\0")[1:-1] == expected

        e2e.wait_until(is_erased, f"the secret of {arguments} is erased")
        return process

    def test_clients_erase_their_secrets(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        endpoint = f"127.0.0.1:{silent.getsockname()[1]}"
        self.environment = {"CORACLE_ENDPOINTS": endpoint, "ETCDCTL_ENDPOINTS": endpoint}
        ours, theirs = ["--timeout=600000"], ["etcdctl", "--dial-timeout=10m", "--command-timeout=10m"]
        logins = ["--user=a:hunter2"], ["--user", "a", "--password", "hunter2", "--password=hunter2"], ["--auth-jwt-token=hunter2"]
        for login in logins:
            for command in ["watch", "a:b"], ["bench"], ["lock", "a:b"]:
                self.assert_erased(*command, *login, *ours)
            self.assert_erased(*theirs, *login, "get", "a:b")
        for user in ["bob:hunter2"], ["bob", "--new-user-password=hunter2"]:
            self.assert_erased("user", "add", *user, *ours)
            self.assert_erased(*theirs, "user", "add", *user)
        self.assert_erased("user", "passwd", "bob", "--new-user-password", "hunter2", *ours)
        for login in ["--dest-user=a:hunter2"], ["--dest-user=a", "--dest-password=hunter2"]:
            self.assert_erased(*theirs, "make-mirror", endpoint, *login)

    def test_nodes_erase_their_secrets(self):
        self.begin(1)
        node = self.nodes.nodes[0]
        added = json.loads(e2e.coracle("member", "add", "127.0.0.9:1", "--learner", "--json", environment=self.environment).stdout)
        node.stop()  # the others take its ports
        ports = f"--api-port={node.api_port}", f"--rpc-port={node.rpc_port}", f"--listen-host={node.api_host}"
        joining = self.assert_erased("serve", "--id=new", f"--data-dir={self.directory()}", *ports, "--join=127.0.0.9:2", f"--join-token={added['join_token']}")
        self.end(joining, signal.SIGKILL)

        client, peer = f"http://{node.endpoint()}", f"http://{node.rpc_host}:{node.rpc_port}"
        urls = f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}"
        self.assert_erased("etcd", f"--data-dir={self.directory()}", *urls, "--discovery-user", "hunter2", "-discovery-password=hunter2")


class WebTokenSettingsTest(e2e.TestCase):
    def test_an_empty_option_is_unset(self):
        secret = e2e.write_secret(self.directory() / "secret")
        self.cluster(1, {"auth-token": f"jwt,sign-method=HS256,priv-key={secret},pub-key=,ttl="}).start().wait_until_writable()

        keyless = self.cluster(1, {"auth-token": "jwt,sign-method=RS256,priv-key=,pub-key="}).nodes[0]
        self.assertIn("RS256 requires a key: specify priv-key=FILE", e2e.coracle(*keyless.command()[1:]).stderr)


class WebTokensTest(CommandLine):
    """What becomes of a JSON Web Token, and of its calls, when users or roles change."""

    def setUp(self):
        super().setUp()
        secret = e2e.write_secret(self.directory() / "secret")
        self.audit_log = self.directory() / "audit"
        self.begin(1, **{"auth-token": f"jwt,priv-key={secret},sign-method=HS256", "bcrypt-cost": 4, "audit-log": self.audit_log})
        (self.node,) = self.nodes.nodes
        self.environment |= {"CORACLE_USER": "root", "CORACLE_PASSWORD": "secret"}
        self.add_admin("root")
        self.add_admin("bob")
        self.change("enable", {})

    def log_in(self, name):
        response = self.node.request("POST", "/v3/auth/authenticate", {"name": name, "password": "secret"})
        return {"Authorization": response.json()["token"]} if response.status == 200 else {}

    def change(self, path, body):
        self.assertEqual(self.node.request("POST", f"/v3/auth/{path}", body, self.log_in("root")).status, 200)

    def add_admin(self, name):
        self.change("user/add", {"name": name, "password": "secret"})
        self.change("user/grant", {"user": name, "role": "root"})

    def test_a_token_ends_with_its_password_or_user(self):
        def status(token):
            return self.node.request("POST", "/v3/auth/user/list", {}, token).status

        first = self.log_in("bob")
        self.change("role/add", {"name": "unrelated"})
        self.assertEqual(status(first), 200)
        self.change("user/changepw", {"name": "bob", "password": "secret"})
        second = self.log_in("bob")
        self.assertEqual([status(first), status(first), status(second)], [401, 401, 200])
        self.change("user/delete", {"name": "bob"})
        self.add_admin("bob")
        self.assertEqual(status(second), 401)

    def test_a_keep_alive_logs_in_again(self):
        self.run_ok("role", "add", "writer")
        self.run_ok("role", "grant-permission", "writer", "write", "key")
        self.run_ok("user", "grant-role", "bob", "writer")
        self.run_ok("user", "revoke-role", "bob", "root")
        lease = f"{int(self.node.request('POST', '/v3/lease/grant', {'TTL': 15}, self.log_in('bob')).json()['ID']):016x}"
        self.environment["CORACLE_USER"] = "bob"
        process = self.launch("lease", "keepalive", lease)
        self.run_ok("put", "key", "value", f"--lease={lease}")
        e2e.wait_until(process.output, "a renewal")
        self.change("role/add", {"name": "unrelated"})
        count = process.output().count("renewed")
        e2e.wait_until(lambda: process.poll() is not None or process.output().count("renewed") > count + 1, "more renewals")
        self.assertIsNone(process.poll())

    def test_a_waiter_leaves_although_its_token_is_stale(self):
        def wait_for_keys(count):
            e2e.wait_until(lambda: int(self.run_ok("get", "door/", "--prefix", "--count-only")) == count, f"{count} keys in the queue")

        self.run_ok("put", "door/1", "holder")
        token = self.log_in("bob")
        self.node.request("POST", "/v3/lease/grant", {"ID": 2, "TTL": 3600}, token)
        waiter = http.client.HTTPConnection(self.node.api_host, self.node.api_port)
        waiter.request("POST", "/v3/lock/lock", json.dumps({"name": base64.b64encode(b"door").decode(), "lease": 2}), token)
        wait_for_keys(2)
        self.change("role/add", {"name": "unrelated"})
        waiter.close()
        wait_for_keys(1)
        self.node.stop()
        lines = [json.loads(line) for line in self.audit_log.read_text().splitlines() if "door/2" in line]
        self.assertEqual([line["user"] for line in lines], ["bob", "bob"])


class LongTokensTest(e2e.TestCase):
    """A corporate identity provider puts all of a user's groups into the auth token."""

    SECRET = b"only the login service knows this"

    def token(self, revision, groups_bytes, **more):
        def encoded(data):
            return base64.urlsafe_b64encode(data).rstrip(b"=")

        claims = {"username": "root", "revision": revision, "exp": int(time.time()) + 300, "groups": "g" * groups_bytes, **more}
        text = encoded(b'{"alg":"HS256","typ":"JWT"}') + b"." + encoded(json.dumps(claims).encode())
        return (text + b"." + encoded(hmac.digest(self.SECRET, text, "sha256"))).decode()

    def test_claims_and_long_tokens(self):
        secret = self.directory() / "secret"
        secret.write_bytes(self.SECRET)
        cluster = self.cluster(1, {"auth-token": f"jwt,priv-key={secret},sign-method=HS256"}).start()
        cluster.wait_until_writable()
        (node,) = cluster.nodes
        for path, body in (
            ("user/add", {"name": "root", "password": "secret"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            self.assertEqual(node.request("POST", f"/v3/auth/{path}", body).status, 200)
        revision = int(node.request("POST", "/v3/auth/status", {}).json()["authRevision"])
        put = {"key": "aw==", "value": "dg=="}
        for groups_bytes in (100, 12_000, 45_000):
            token = self.token(revision, groups_bytes)
            response = node.request("POST", "/v3/kv/put", put, {"Authorization": token})
            self.assertEqual(response.status, 200, response)
            result = e2e.coracle("put", "k", "v", f"--endpoints={node.endpoint()}", f"--auth-jwt-token={token}")
            self.assertEqual(result.returncode, 0, result.stderr)
        now = int(time.time())
        for claims, status in (({"nbf": now - 60}, 200), ({"nbf": now + 3600}, 401), ({"exp": now - 1}, 401), ({"exp": str(now + 3600)}, 401)):
            headers = {"Authorization": self.token(revision, 1, **claims)}
            for _ in ("verified", "from the cache"):
                self.assertEqual(node.request("POST", "/v3/kv/put", put, headers).status, status, claims)
        response = node.request("POST", "/v3/kv/put", put, {"Authorization": self.token(revision, 60_000)})
        self.assertEqual(response.status, 431)
        self.assertIn("65536 bytes", response.json()["error"]["message"])


class SecretTest(e2e.TestCase):
    """Auth tokens are signed with a secret that all members have, but that backups don't contain."""

    SETTINGS = {"snapshot-log-bytes": "1MiB", "log-tail-bytes": 0}

    def log_in(self, node):
        response = node.request("POST", "/v3/auth/authenticate", {"name": "root", "password": "secret"})
        self.assertEqual(response.status, 200, response)
        return response.json()["token"]

    def may_read(self, node, token):
        with e2e.Client(node.api_host, node.api_port) as client:
            response = client.request("POST", "/v3/kv/range", {"key": "aw=="}, {"Authorization": token})
        self.assertIn(response.status, (200, 401), response)
        return response.status == 200

    def secrets_in(self, path):
        """Returns the payloads of chunks of type 11 (src/replog/files/snapshot_format.h)."""
        data, found, at, kind = path.read_bytes(), [], 0, 0
        while kind != 255:
            _, size, _, kind = struct.unpack_from("<IIIB", data, at)
            if kind == 11:
                found.append(data[at + 16 : at + 16 + size])
            at += 16 + size
        return found

    def newest_snapshot(self, node):
        self.assertEqual(node.request("POST", "/v1/snapshot").status, 200)
        return sorted((node.data / "snapshot").glob("*.snap"))[-1]

    def test_a_backup_has_no_secret(self):
        common = e2e.write_secret(self.directory() / "common")
        cluster = self.cluster(3, {**self.SETTINGS, "cluster-secret-file": common}).start()
        cluster.wait_until_writable()
        first, second, third = cluster.nodes
        for path, body in (
            ("user/add", {"name": "root", "password": "secret"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            self.assertEqual(first.request("POST", f"/v3/auth/{path}", body).status, 200)
        for node in cluster.nodes:
            node.user = "root:secret"
        token = self.log_in(second)
        for node in cluster.nodes:
            self.assertTrue(self.may_read(node, token))

        # Members must have the secret in their snapshots. A renewed one also has its generation, in four more bytes.
        for _ in range(8):
            self.assertEqual(first.request("POST", "/v1/data", {"k": "large", "v": e2e.incompressible(1_000_000)}).status, 200)
        own = self.newest_snapshot(first)
        self.assertEqual([len(secret) for secret in self.secrets_in(own)], [32])
        self.assertNotEqual(self.secrets_in(own), [bytes(32)])
        self.newest_snapshot(second)
        e2e.wait_until(lambda: min(node.cluster()["first_index"] for node in (first, second)) > 5, "the log is truncated")
        third.kill()
        third.wipe()
        third.start()
        cluster.wait_until_writable()
        e2e.wait_until(lambda: not self.may_read(first, token), "the wiped member's new key has revoked the secret")
        token = self.log_in(second)
        for node in cluster.nodes:
            self.assertTrue(self.may_read(node, token), node.name)
            self.newest_snapshot(node)
        self.assertGreaterEqual(third.metrics()["coracle_snapshots_installed_total"], 1)
        for node in cluster.nodes:
            node.kill()
            node.start()
        cluster.wait_until_writable()
        for node in cluster.nodes:
            self.assertTrue(self.may_read(node, token), node.name)

        saved, copied = self.directory() / "saved.snap", self.directory() / "copied.snap"
        shutil.copy(self.newest_snapshot(first), copied)
        flags = [f"--endpoints={first.endpoint()}", "--user=root:secret"]
        for source in (flags, [f"--data-dir={first.data_dir}"]):
            done = e2e.coracle("backup", saved, *source)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(self.secrets_in(saved), [bytes(36)])
            first.kill()

        # A new cluster must have another secret, even if it is created from a member's own file.
        for backup in saved, copied:
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes:
                node.wipe()
                done = e2e.coracle("restore", backup, f"--id={node.name}", f"--data-dir={node.data_dir}", f"--cluster-config-path={cluster.config_file}")
                self.assertEqual(done.returncode, 0, done.stderr)
                self.assertIn(self.secrets_in(next((node.data / "snapshot").glob("*.snap"))), ([], [bytes(36)]))
                node.start()
            cluster.wait_until_writable()
            old, token = token, self.log_in(third)
            for node in cluster.nodes:
                self.assertFalse(self.may_read(node, old))
                self.assertTrue(self.may_read(node, token))


if __name__ == "__main__":
    e2e.main()
