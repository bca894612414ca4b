"""Tests /v1/locks, also together with `coracle lock` and etcd's methods."""

# suite: quick
# needs: python3-jsonschema python3-yaml

import base64
import concurrent.futures
import contextlib
import json
import socket
import subprocess

from support import cluster as e2e
from support import openapi


def setUpModule():
    openapi.check_responses()


class LockCase(e2e.TestCase):
    def begin(self, size, settings=None):
        self.nodes = self.cluster(size, settings or {"election-timeout": 3000, "heartbeat": 200}).start()
        self.nodes.wait_until_writable()
        self.node = self.nodes.wait_for_leader()
        self.pool = concurrent.futures.ThreadPoolExecutor(16)
        self.addCleanup(self.pool.shutdown, wait=False)

    def ok(self, method, path, body=None, node=None):
        response = (node or self.node).request(method, path, body)
        self.assertEqual(response.status, 200, response)
        return response.json()

    def grant(self):
        return self.ok("POST", "/v1/leases?ttl=3600")["lease"]

    def lock(self, lease, more="", node=None, value=None):
        return (node or self.node).request("POST", f"/v1/locks/jobs/daily?lease={lease}{more}", value)

    def unlock(self, lease):
        return self.ok("DELETE", f"/v1/locks/jobs/daily?lease={lease}")["deleted"]

    def queue(self, node=None):
        """Returns the revision of each waiter's key, by its lease."""
        return {item["lease"]: item["revision"] for item in self.ok("GET", "/v1/data?prefix=jobs/daily/", node=node)["data"]}

    def wait_in_background(self, lease, more="", node=None):
        before = self.queue().get(lease)
        waiting = self.pool.submit(self.lock, lease, more, node)
        e2e.wait_until(lambda: self.queue().get(lease) != before, "the request is in the queue")
        return waiting


class LockTest(LockCase):
    def test_waiters_get_the_lock_in_order_with_growing_tokens(self):
        self.begin(3)
        self.assert_json_error(self.node.request("GET", "/v1/locks/jobs/daily"), 404, "not_found")
        leases = [self.grant() for _ in range(4)]
        held = self.lock(leases[0], value=b"host-a").json()
        self.assertEqual(held["k"], f"jobs/daily/{int(leases[0]):x}")
        waiting = [self.wait_in_background(lease, node=node) for lease, node in zip(leases[1:], self.nodes.nodes)]
        for node in self.nodes.nodes:
            self.assertEqual(self.ok("GET", "/v1/locks/jobs/daily", node=node), held | {"v": "host-a"})

        for releasing, lease, request in zip(leases, leases[1:], waiting):
            self.assertFalse(request.done())
            self.assertTrue(self.unlock(releasing))
            previous, held = held, request.result().json()
            self.assertEqual(held["lease"], lease)
            self.assertGreater(held["create_revision"], previous["create_revision"])
            self.assertFalse(self.unlock(releasing))
            self.assertEqual(self.ok("GET", "/v1/locks/jobs/daily")["lease"], lease)

    def test_a_repeated_request_gets_the_same_lock_and_its_token_still_fences(self):
        self.begin(3)
        lease = self.grant()
        held = self.lock(lease).json()
        for node in self.nodes.nodes:
            self.assertEqual(self.lock(lease, "&wait=0", node).json(), held)

        write = {"if": [{"k": held["k"], "create_revision": held["create_revision"]}], "then": [{"op": "put", "k": "report", "v": "1"}]}
        self.assertTrue(self.ok("POST", "/v1/txn", write)["succeeded"])
        self.unlock(lease)
        self.assertEqual(self.lock(lease).status, 200)
        self.assertFalse(self.ok("POST", "/v1/txn", write)["succeeded"])

        for token, outcome in ((held, "FAILURE"), (self.lock(lease).json(), "SUCCESS")):
            write["if"][0]["create_revision"] = token["create_revision"]
            self.assertIn(outcome, e2e.coracle("txn", f"--endpoints={self.node.endpoint()}", stdin=json.dumps(write)).stdout)

    def test_a_request_that_gives_up_leaves_no_waiter(self):
        self.begin(3)
        holder, other = self.grant(), self.grant()
        self.lock(holder)
        for node, wait in zip(self.nodes.nodes, ("0", "1", "50ms")):
            self.assert_json_error(self.lock(other, f"&wait={wait}", node), 409, "lock_held")
            self.assertEqual(list(self.queue()), [holder])

        with socket.create_connection((self.node.api_host, self.node.api_port)) as connection:
            connection.sendall(f"POST /v1/locks/jobs/daily?lease={other} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            e2e.wait_until(lambda: other in self.queue(), "the request waits")
        e2e.wait_until(lambda: list(self.queue()) == [holder], "the waiter is gone")

    def disconnect_while_waiting(self, lease, node):
        """Returns the create revision of the waiter's key, once the node has closed the connection, too."""
        with socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S) as connection:
            connection.sendall(f"POST /v1/locks/jobs/daily?lease={lease} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            position = e2e.wait_until(lambda: self.queue(node).get(lease), "the request waits")
            connection.shutdown(socket.SHUT_WR)
            with contextlib.suppress(ConnectionResetError):
                self.assertEqual(connection.recv(1), b"")
        return position

    def test_a_waiter_that_asks_again_after_a_disconnect_keeps_its_position(self):
        self.begin(3)
        holder, lease, gone, later = (self.grant() for _ in range(4))
        self.lock(holder)
        position = self.disconnect_while_waiting(lease, self.node)
        behind = self.wait_in_background(later)
        self.assertEqual(self.queue().get(lease), position)
        again = self.wait_in_background(lease, node=self.nodes.followers()[0])

        # The node removes abandoned keys in order, so it has then also tried to remove the first one.
        self.disconnect_while_waiting(gone, self.node)
        e2e.wait_until(lambda: gone not in self.queue(), "the waiter that hasn't returned is gone")
        self.unlock(holder)
        self.assertFalse(behind.done())
        self.assertEqual(again.result(e2e.WAIT_S).json()["create_revision"], position)

    def test_a_node_that_stops_removes_the_waiters_that_have_disconnected(self):
        self.begin(3)
        holder, lease = self.grant(), self.grant()
        self.lock(holder)
        node = self.nodes.followers()[0]
        self.disconnect_while_waiting(lease, node)
        self.assertEqual(node.stop(), 0)
        e2e.wait_until(lambda: list(self.queue()) == [holder], "the waiter is gone")

    def test_a_short_wait_ends_before_a_longer_one_that_began_earlier(self):
        self.begin(1)
        holder, patient, hasty = self.grant(), self.grant(), self.grant()
        self.lock(holder)
        waiting = self.wait_in_background(patient, "&wait=1h")
        self.assertEqual(self.lock(hasty, "&wait=20ms").status, 409)
        self.unlock(holder)
        self.assertEqual(waiting.result().json()["lease"], patient)

    def test_an_older_request_leaves_the_key_to_a_newer_one(self):
        self.begin(3)
        holder, lease, later = self.grant(), self.grant(), self.grant()
        self.lock(holder)
        with socket.create_connection((self.node.api_host, self.node.api_port)) as connection:
            connection.sendall(f"POST /v1/locks/jobs/daily?lease={lease} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            place = e2e.wait_until(lambda: self.queue().get(lease), "the request waits")
            behind = self.wait_in_background(later)
            newer = self.wait_in_background(lease, node=self.nodes.followers()[0])
            before = self.node.cluster()["applied_index"]
        e2e.wait_until(lambda: self.node.cluster()["applied_index"] > before, "the older request has tried to leave")

        self.unlock(holder)
        self.assertEqual(newer.result().json()["create_revision"], place)
        self.assertFalse(behind.done())

    def test_a_waiter_learns_why_its_key_is_gone(self):
        self.begin(1)
        holder, revoked, removed = self.grant(), self.grant(), self.grant()
        self.lock(holder)
        first, second = self.wait_in_background(revoked), self.wait_in_background(removed)
        self.ok("DELETE", f"/v1/leases/{revoked}")
        self.assert_json_error(first.result(), 404, "lease_not_found")
        self.assertTrue(self.unlock(removed))
        self.assert_json_error(second.result(), 409, "lock_held")

    def test_it_is_the_lock_of_the_command_and_of_etcds_methods(self):
        self.begin(1)
        lease, endpoint = self.grant(), f"--endpoints={self.node.endpoint()}"
        with subprocess.Popen([e2e.BINARY, "elect", endpoint, "jobs/daily", "command", "--", "cat"], stdin=subprocess.PIPE) as command:
            e2e.wait_until(self.queue, "the command leads")
            self.assertEqual(self.ok("GET", "/v1/locks/jobs/daily")["v"], "command")
            self.assertEqual(self.lock(lease, "&wait=0").status, 409)
            waiting = self.pool.submit(self.lock, lease, value=b"\xffrest")
            command.stdin.close()
        self.assertEqual(waiting.result().status, 200)

        self.assertEqual(e2e.coracle("lock", endpoint, "jobs/daily", "--wait=1", "--", "true").returncode, 1)
        leader = self.ok("POST", "/v3/election/leader", {"name": base64.b64encode(b"jobs/daily").decode()})["kv"]
        self.assertEqual(leader["value"], self.ok("GET", "/v1/locks/jobs/daily")["v_base64"])

    def test_bad_requests(self):
        self.begin(3)
        lease, private = self.grant(), self.ok("PUT", "/v1/data/session?ttl=600", b"x")["lease"]
        for method, path, status, text in (
            ("POST", "jobs", 400, '"lease" is missing'),
            ("DELETE", "jobs", 400, '"lease" is missing'),
            ("POST", "jobs?lease=0", 400, "other than 0"),
            ("POST", "jobs?lease=7", 404, "expired"),
            ("POST", f"jobs?lease={private}", 400, "can't be shared"),
            ("POST", f"?lease={lease}", 400, "name is missing"),
            ("POST", f"%zz?lease={lease}", 400, "percent-encoding"),
            ("POST", f"{'n' * 65519}?lease={lease}", 400, "longer than 65518"),
            *(("POST", f"jobs?lease={lease}&wait={wait}", 400, '"wait" must be') for wait in ("", "-1", "1.5", "1s%00", "9" * 30, "99999999w")),
            ("PUT", f"jobs?lease={lease}", 405, "GET, HEAD, POST, DELETE"),
        ):
            response = self.nodes.followers()[0].request(method, f"/v1/locks/{path}")
            self.assert_json_error(response, status)
            self.assertIn(text, response.json()["error"]["message"])
        self.assertEqual(self.ok("GET", "/v1/data?prefix=jobs")["data"], [])

    def test_a_client_that_gives_up_learns_what_is_in_its_way(self):
        self.begin(1)
        holder, other = self.grant(), self.grant()

        def messages():
            """Returns those of REST, `coracle lock` and `coracle elect`."""
            def gives_up(*arguments):
                done = e2e.coracle(*arguments, "--wait=1", f"--endpoints={self.node.endpoint()}")
                return "can't grant a lease" not in done.stderr and done

            commands = [self.pool.submit(e2e.wait_until, lambda words=words: gives_up(*words), "the lock is requested")
                        for words in (("lock", "jobs/daily"), ("elect", "jobs/daily", "me"))]
            self.assertEqual([command.result().returncode for command in commands], [1, 1])
            return [self.lock(other, "&wait=0").json()["error"]["message"], *(command.result().stderr for command in commands)]

        key = self.lock(holder, value=b"host-a\x1b").json()["k"]
        for message, lease in zip(messages(), (holder, f"{int(holder):x}", f"{int(holder):x}")):
            self.assertIn(f'another client holds it (key "{key}", lease {lease}, value "host-a\\x1b")', message)

        self.ok("PUT", "/v1/data/jobs/daily/1", b"an ordinary key")
        self.unlock(holder)
        for message in messages():
            self.assertIn('the key "jobs/daily/1" blocks it, and has no lease', message)

    def test_a_command_without_a_time_limit_names_a_key_that_never_expires(self):
        self.begin(1)
        self.ok("PUT", "/v1/data/jobs/daily/notes", b"this key is no waiter's")
        self.ok("PUT", "/v1/data/jobs/daily/1", b"an ordinary key")
        log = self.directory() / "log"
        with log.open("w") as file:
            waiter = subprocess.Popen([e2e.BINARY, "lock", "jobs/daily", f"--endpoints={self.node.endpoint()}", "--", "true"], stderr=file)
        self.addCleanup(waiter.kill)
        e2e.wait_until(lambda: 'the key "jobs/daily/1" blocks it' in log.read_text(), "the command says why it waits")
        self.ok("DELETE", "/v1/data/jobs/daily/1")
        self.assertEqual((waiter.wait(e2e.WAIT_S), log.read_text().count("\n")), (0, 1))


class UsersTest(LockCase):
    def admin(self, command):
        done = e2e.coracle(*command.split(), "--user=root:root", f"--endpoints={self.node.endpoint()}")
        self.assertEqual(done.returncode, 0, done)

    def request_as_alice(self, lease, password):
        """Returns the connection, once the request is in the queue."""
        connection = socket.create_connection((self.node.api_host, self.node.api_port), e2e.WAIT_S)
        self.addCleanup(connection.close)
        login = base64.b64encode(f"alice:{password}".encode()).decode()
        connection.sendall(f"POST /v1/locks/jobs/daily?lease={lease} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {login}\r\n\r\n".encode())
        e2e.wait_until(lambda: lease in self.queue(), "the request waits")
        return connection

    def test_a_waiter_leaves_with_the_permissions_that_its_user_has_then(self):
        self.begin(1, {"bcrypt-cost": 4})
        for command in ("user add root:root", "user add alice:first", "role add jobs", "role grant-permission jobs readwrite jobs/ --prefix",
                        "user grant-role alice jobs", "auth enable"):
            self.admin(command)
        self.node.user = "root:root"
        holder, rejected, gone_before, gone_after, denied = (self.grant() for _ in range(5))
        self.lock(holder)

        connections = {lease: self.request_as_alice(lease, "first") for lease in (rejected, gone_before, gone_after)}
        connections[gone_before].close()
        self.admin("user passwd alice --new-user-password=second")
        connections[gone_after].close()
        e2e.wait_until(lambda: self.queue().keys() == {holder, rejected}, "two waiters have left")
        self.unlock(holder)
        self.assertIn(b" 401 ", connections[rejected].recv(4096))
        e2e.wait_until(lambda: not self.queue(), "the rejected waiter doesn't get the lock")

        self.lock(holder)
        connection = self.request_as_alice(denied, "second")
        self.admin("user revoke-role alice jobs")
        self.admin("user passwd alice --new-user-password=third")
        self.unlock(holder)
        self.assertIn(b" 401 ", connection.recv(4096))
        connection.close()
        self.grant()  # a write that follows the cleanup
        self.assertEqual(list(self.queue()), [denied])


class FailureTest(LockCase):
    def test_a_waiter_is_sent_away_by_a_member_that_is_cut_off_and_by_one_that_stops(self):
        self.begin(3, {"election-timeout": 1000})
        holder, lease = self.grant(), self.grant()
        self.lock(holder)
        node = self.nodes.followers()[0]
        waiting = self.wait_in_background(lease, node=node)
        others = [other for other in self.nodes.nodes if other is not node]
        e2e.wait_until(lambda: lease in self.queue(node), "the node has applied the request")
        for other in others:
            other.pause()
        response = waiting.result()
        for other in others:
            other.resume()
        self.assert_json_error(response, 503)
        self.assertIn("repeat the request at another node", response.json()["error"]["message"])

        self.nodes.wait_until_writable(node)
        self.node = self.nodes.wait_for_leader()
        waiting = self.wait_in_background(self.grant(), node=node)
        self.assertEqual(node.stop(), 0)
        self.assert_json_error(waiting.result(), 503, "shutting_down")


if __name__ == "__main__":
    e2e.main()
