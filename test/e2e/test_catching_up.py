"""Tests 'Nodes that are behind' in docs/design/security.md: after a start, a node serves no data until it has caught up once."""

# suite: ci

import concurrent.futures
import json

from support import cluster as e2e
from support.archiver import encoded
from support.calls import APISIX, UNKNOWN, command, first_grpc_response, json_call, open_stream
from support.members import FAST, Machines
from support.routes import server_methods, server_routes
from support.unready_nodes import KEY, LOCAL_READ, OPEN_METHODS, OPEN_ROUTES, VALUE, call, is_live, send

ROOT = "root:secret"
SETTINGS = {**FAST, "bcrypt-cost": 4}
IMPATIENT = {**SETTINGS, "api-timeout": 1500}
PATIENT = {**SETTINGS, "api-timeout": e2e.WAIT_S * 1000}


class CatchingUpTest(e2e.TestCase):
    def change(self, node, user, method, path, body):
        """Retries a change across elections. The change must be idempotent, or fail with an error that contains 'already'."""

        def done():
            response = send(node, user, method, path, body)
            return response.status == 200 or any(text in response.body for text in (b"already", b"user name is empty"))

        e2e.wait_until(done, f"{method} {path}")

    def begin(self, settings):
        cluster = self.cluster(3, settings).start()
        cluster.wait_until_writable()
        self.prepare(cluster.nodes)
        return cluster.nodes

    def prepare(self, nodes):
        self.change(nodes[0], None, "PUT", f"/v1/data/{KEY}", VALUE.encode())
        self.change(nodes[0], None, "POST", "/v3/auth/user/add", {"name": "root", "password": "secret"})
        self.change(nodes[0], None, "POST", "/v3/auth/user/grant", {"user": "root", "role": "root"})
        e2e.wait_until_equal(nodes)

    def enable(self, node):
        self.change(node, None, "POST", "/v3/auth/enable", {})

    def start_alone(self, node, others):
        for other in others:
            other.kill()
        node.start()
        e2e.wait_until(lambda: is_live(node), f"{node.name} is live")

    def test_a_member_that_missed_auth_enable_serves_only_its_status(self):
        stale, *others = self.begin(IMPATIENT)
        stale.stop()
        self.enable(others[0])
        ready_lines = stale.log().count("ready to serve")
        self.start_alone(stale, others)

        e2e.wait_until(lambda: stale.cluster().get("unavailable"), "the member has stopped waiting for the others")
        unknown_watch = json_call(stale, "watch", {"create_request": {"key": encoded(KEY)}}, "curl/8")
        self.addCleanup(unknown_watch.close)
        methods = {path: gateway for path, gateway in server_methods().items() if path.rpartition(".")[2] not in OPEN_METHODS}
        requests = [(method, path + KEY * path.endswith("/")) for path, verbs in server_routes() if path not in OPEN_ROUTES
                    for method in verbs]
        requests += [("GET", LOCAL_READ)]
        requests += [("POST", gateway) for gateway in methods.values() if gateway]
        with concurrent.futures.ThreadPoolExecutor(len(requests) + len(methods)) as pool:
            responses = pool.map(lambda request: send(stale, None, *request, headers={"User-Agent": APISIX}), requests)
            calls = pool.map(lambda path: call(stale, path), methods)
            for request, response in zip(requests, responses):
                self.assertEqual(response.status, 503, (request, response))
            for path, (message, trailers) in zip(methods, calls):
                self.assertIsNone(message, path)
                # etcd's Go client doesn't resume a watch that ends with "no leader".
                self.assertIn(b"timed out" if path.endswith(("/Watch", "KeepAlive")) else b"no leader", trailers, path)
        message = self.assert_json_error(send(stale, None, "GET", LOCAL_READ), 503, "no_leader")
        self.assertIn("no leader is known. This node serves no data until it has caught up", message)

        for path in ("/livez", "/health?serializable=true", "/v1/cluster", "/v1/findings", "/metrics", "/metrics?prefixes=true", "/version"):
            response = send(stale, None, "GET", path)
            self.assertEqual(response.status, 200, path)
            self.assertNotRegex(response.body, b"classified|prefix=", path)
        for path in server_methods().keys() - methods.keys():
            self.assertIsNotNone(call(stale, path)[0], path)
        self.assertEqual(send(stale, None, "GET", "/readyz/serializable_read").status, 503)
        self.assertTrue(stale.cluster()["catching_up"])
        self.assertRegex(command(stale, "status").stdout, rf"(?s)no leader.*\n{stale.name} [^\n]* -\n")  # it can't know how far behind it is
        self.assertIn("$ coracle recover", command(stale, "doctor").stdout)
        self.assertEqual(stale.log().count("ready to serve"), ready_lines)

        others[0].start()
        others[1].start()
        e2e.wait_until(lambda: stale.log().count("ready to serve") > ready_lines, "the member has caught up")
        self.assertEqual(send(stale, None, "GET", LOCAL_READ).status, 401)
        self.assertIn(b"user name is empty", unknown_watch.getresponse().readline())  # it has waited all that time

    def test_a_watch_of_an_unknown_client_outlasts_the_timeout(self):
        late, *others = self.begin(IMPATIENT)
        late.stop()
        late.flags.append(f"--election-timeout={e2e.WAIT_S * 1000}")  # so it is behind, but never counts as cut off
        self.start_alone(late, others)

        create = {"create_request": {"key": encoded(KEY)}}
        json_watch, known_watch = json_call(late, "watch", create, "curl/8"), json_call(late, "watch", create, APISIX)
        self.addCleanup(json_watch.close)
        self.addCleanup(known_watch.close)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            grpc_watch = pool.submit(first_grpc_response, late, "/etcdserverpb.Watch/Watch", b"\x0a\x03\x0a\x01k", UNKNOWN)
            self.assertEqual(known_watch.getresponse().status, 503)
            self.assertEqual(send(late, None, "GET", LOCAL_READ).status, 503)
            self.assertFalse(late.cluster().get("unavailable"))
            others[0].start()
            others[1].start()
            self.assertIn(b'"created":true', json_watch.getresponse().readline())
            message, trailers = grpc_watch.result()
            self.assertIsNotNone(message, trailers)

    def test_requests_wait_and_are_authorized_with_current_permissions(self):
        stale, *others = self.begin(PATIENT)
        stale.stop()
        self.enable(others[0])
        self.start_alone(stale, others)

        requests = [(None, "GET", LOCAL_READ), (None, "PUT", "/v1/data/a", b"1"), (ROOT, "GET", LOCAL_READ),
                    (ROOT, "PUT", "/v1/data/b", b"2")]
        with concurrent.futures.ThreadPoolExecutor(len(requests) + 1) as pool:
            responses = pool.map(lambda request: send(stale, *request), requests)
            members = pool.submit(call, stale, "/etcdserverpb.Cluster/MemberList")
            e2e.wait_until(lambda: stale.metrics()["coracle_client_connections"] > len(requests) + 1, "the requests have arrived")
            others[0].start()
            others[1].start()
            self.assertEqual([response.status for response in responses], [401, 401, 200, 200])
            self.assertIn(b"user name is empty", members.result()[1])

    def test_a_password_that_was_changed_meanwhile_opens_only_the_status(self):
        stale, *others = self.begin(IMPATIENT)
        self.enable(stale)
        login = {"name": "root", "password": "secret"}
        token = e2e.wait_until(lambda: send(stale, None, "POST", "/v3/auth/authenticate", login).json().get("token"), "a token")
        bearer = {"Authorization": f"Bearer {token}"}
        self.assertEqual(send(stale, None, "GET", LOCAL_READ, headers=bearer).status, 200)
        stale.stop()
        change_request = ("POST", "/v3/auth/user/changepw", {"name": "root", "password": "another"})
        e2e.wait_until(lambda: send(others[0], ROOT, *change_request).status in (200, 401), "the password is changed")
        self.start_alone(stale, others)

        self.assertIn("no leader", command(stale, "status", f"--user={ROOT}").stdout)
        self.assertIn("$ coracle recover", command(stale, "doctor", f"--user={ROOT}").stdout)
        self.assertEqual(send(stale, None, "GET", "/v1/cluster").status, 401)
        self.assertEqual(send(stale, "root:guessed", "GET", "/v1/cluster").status, 503)
        self.assertEqual(send(stale, ROOT, "GET", LOCAL_READ).status, 503)
        self.assertEqual(send(stale, None, "GET", LOCAL_READ, headers=bearer).status, 503)
        self.assertEqual(send(stale, None, "POST", "/v3/auth/authenticate", login).status, 503)

        others[0].start()
        others[1].start()
        e2e.wait_until(lambda: send(stale, "root:another", "GET", LOCAL_READ).status == 200, "the new password counts")
        self.assertEqual(send(stale, None, "GET", LOCAL_READ, headers=bearer).status, 401)
        e2e.wait_until(lambda: send(stale, ROOT, "GET", "/v1/cluster").status == 401, "the old password is wrong")

    def test_a_running_member_that_is_partitioned_keeps_its_last_permissions(self):
        survivor, *others = self.begin(IMPATIENT)
        self.enable(survivor)
        e2e.wait_until(lambda: send(survivor, ROOT, "GET", LOCAL_READ).status == 200, "root has logged in")
        for other in others:
            other.kill()
        e2e.wait_until(lambda: survivor.metrics()["etcd_server_has_leader"] == 0, "the member has lost its leader")
        self.assertEqual(send(survivor, ROOT, "GET", LOCAL_READ).json()["v"], VALUE)
        self.assertEqual(send(survivor, None, "GET", LOCAL_READ).status, 401)

    def test_a_node_that_replays_the_log_never_assumes_that_authentication_is_off(self):
        secret = self.directory() / "secret"
        secret.write_text("0123456789abcdef" * 4)
        machines = Machines(self, 5, {**PATIENT, "cluster-secret-file": secret})
        first, _, wiped = nodes = machines.bootstrap(3)
        self.prepare(nodes)
        for i in range(20):  # puts many appends between the value and `auth enable`
            self.change(first, None, "PUT", f"/v1/data/filler/{i}", bytes(200_000))
        self.enable(first)
        wiped.stop()
        wiped.wipe()

        learner, voter = machines.nodes[3:]
        for node, start in ((wiped, wiped.start),
                            (learner, lambda: machines.join(learner, "four", nodes, "--learner", "--serve-clients")),
                            (voter, lambda: machines.join(voter, "five", nodes))):
            start()
            e2e.wait_until(lambda: is_live(node), f"{node.name} is live", interval=0.001)
            self.assertEqual(send(node, None, "GET", LOCAL_READ).status, 401, node.name)
            e2e.wait_until(lambda: send(node, None, "GET", "/readyz").status == 200, f"{node.name} is ready")

    def test_a_watch_is_reauthorized_when_a_snapshot_changes_permissions(self):
        late, *others = self.begin({**PATIENT, "snapshot-log-bytes": "64KiB", "log-tail-bytes": "64KiB", "log-cache-bytes": "64KiB"})
        watch = open_stream(late, "POST", "/v3/watch", json.dumps({"create_request": {"key": encoded(KEY)}}))
        self.addCleanup(watch.close)
        self.assertTrue(json.loads(watch.readline())["result"]["created"])
        last_index = late.cluster()["last_index"]
        late.pause()

        for other in others:
            other.user = ROOT
            other.stop()  # what was sent to the paused member is lost with the connection
        for other in others:
            other.start()
            e2e.wait_until(lambda: is_live(other), f"{other.name} is live")
        self.enable(others[0])
        self.change(others[0], ROOT, "PUT", f"/v1/data/{KEY}", b"newer")

        def log_is_truncated():
            send(others[0], ROOT, "PUT", "/v1/data/filler", e2e.incompressible(500_000).encode())
            return all(status and status["first_index"] > last_index + 10 for status in (other.cluster() for other in others))

        e2e.wait_until(log_is_truncated, "the entries that the member lacks are gone")
        late.resume()
        result = json.loads(watch.readline())["result"]
        self.assertTrue(result["canceled"], result)
        self.assertNotIn("events", result)
        self.assertEqual(send(late, None, "GET", LOCAL_READ).status, 401)
        late.user = ROOT
        self.assertGreater(e2e.wait_until(late.cluster, "root can log in")["first_index"], last_index + 10)


if __name__ == "__main__":
    e2e.main()
