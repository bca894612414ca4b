"""Tests a learner that serves clients far from the voters (docs/guides/witness.md), and leader priorities."""

# suite: nightly

import base64
import concurrent.futures
import http.client
import json
import subprocess
import threading

from support import cluster as e2e
from support.calls import command, open_stream
from support.members import Machines, is_ready, members

ROUND_TRIP_S = 0.1
LEARNER_ERROR = "etcdserver: rpc not supported for learner"
PATIENT = {"api-timeout": 20000}  # a busy machine must not turn a write into a timeout


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def local_value(node, key):
    response = node.request("GET", f"/v1/data/{key}?serializable=true")
    return response.json()["v"] if response.status == 200 else None


def first_line(node, path, body):
    with open_stream(node, "POST", path, json.dumps(body)) as response:
        return response.readline().decode()


class Watchers:
    """Watches the keys below w/ from revision 1 on, over REST, the gateway and gRPC."""

    def __init__(self, test, node):
        self.seen = {"REST": [], "gateway": [], "gRPC": []}
        create = {"create_request": {"key": encoded("w/"), "range_end": encoded("w0"), "start_revision": 1}}
        process = subprocess.Popen(
            [e2e.BINARY, "watch", "w/", "--prefix", "--rev=1", f"--endpoints={node.endpoint()}"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=e2e.clean_environment())
        e2e.kill_at_exit(process)
        test.addCleanup(process.wait)
        test.addCleanup(process.kill)
        self.follow("gRPC", process.stdout, lambda line: [word for word in line.split() if word.startswith("w/")])
        self.follow("REST", open_stream(node, "GET", "/v1/watch?prefix=w/&from_revision=1"),
                    lambda line: [json.loads(line[5:])["k"]] if line.startswith("data:") else [])
        self.follow("gateway", open_stream(node, "POST", "/v3/watch", json.dumps(create)),
                    lambda line: [base64.b64decode(event["kv"]["key"]).decode()
                                  for event in json.loads(line).get("result", {}).get("events", [])])

    def follow(self, name, lines, keys_in):
        def run():
            with lines:
                try:
                    for line in lines:
                        self.seen[name] += keys_in(line.decode())
                except (OSError, http.client.HTTPException):
                    pass  # the node has exited

        threading.Thread(target=run, daemon=True).start()

    def wait_for(self, keys):
        for name, seen in self.seen.items():
            e2e.wait_until(lambda: len(seen) >= len(keys), f"the watcher over {name} has {len(keys)} changes")
            assert seen == keys, (name, seen)


class LearnerTest(e2e.TestCase):
    def begin(self, *flags):
        """Returns a voter and a learner. Their round-trip time is 100 ms if this host supports link delays."""
        self.links = self.network(2) if e2e.link_delay_works() else None
        if self.links is not None:
            self.links.add_link_delay(1, ROUND_TRIP_S)
        machines = Machines(self, 2, PATIENT, self.links, secret=True)
        (voter,) = machines.bootstrap(1)
        learner = machines.join(machines.nodes[1], "far", [voter], "--learner", *flags)
        e2e.wait_until_writable(learner)
        return voter, learner

    def succeed(self, node, *arguments, **named):
        done = command(node, *arguments, **named)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_without_the_flag_etcds_clients_are_rejected(self):
        _, learner = self.begin()
        key = {"key": encoded("are-you-there")}
        for path, body in (("kv/put", key), ("kv/range", key), ("lease/grant", {"TTL": 60}), ("watch", {"create_request": key})):
            self.assertIn(LEARNER_ERROR, first_line(learner, f"/v3/{path}", body), path)
        self.assertEqual(learner.request("POST", "/v3/kv/range", {**key, "serializable": True}).json()["count"], "1")
        self.assertFalse(is_ready(learner))

    def test_other_requests_are_forwarded(self):
        voter, learner = self.begin("--serve-clients")
        self.assertTrue(learner.request("POST", "/v3/maintenance/status", {}).json()["isLearner"])
        e2e.wait_until(lambda: is_ready(learner), "a load balancer would send clients there")
        e2e.wait_until(lambda: [row.get("serves_clients") for row in members(voter)] == [None, True], "the voter knows")
        diagnostics = voter.request("GET", "/v1/findings")
        self.assertEqual(diagnostics.status, 200)
        self.assertNotIn("member promote", diagnostics.body.decode())

        # A linearizable read sees the write that the voter has just acknowledged, although the entry is still in flight to the learner.
        for value in "123":
            self.assertEqual(voter.request("PUT", "/v1/data/a", value.encode()).status, 200)
            found = learner.request("POST", "/v3/kv/range", {"key": encoded("a")}).json()
            self.assertEqual(found["kvs"][0]["value"], encoded(value))
        # So does a serializable read at that revision.
        revision = voter.request("PUT", "/v1/data/a", b"4").json()["revision"]
        self.assertEqual(learner.request("GET", f"/v1/data/a?serializable=true&revision={revision}").json()["v"], "4")

        lease = learner.request("POST", "/v3/lease/grant", {"TTL": 600}).json()["ID"]
        self.succeed(learner, "put", "leased", "x", f"--lease={int(lease):x}")
        self.assertEqual(json.loads(first_line(learner, "/v3/lease/keepalive", {"ID": lease}))["result"]["TTL"], "600")
        left = learner.request("POST", "/v3/lease/timetolive", {"ID": lease, "keys": True}).json()
        self.assertEqual(left["keys"], [encoded("leased")])
        self.assertEqual(learner.request("POST", "/v3/lease/revoke", {"ID": lease}).status, 200)
        self.assertEqual(voter.request("GET", "/v1/data/leased").status, 404)
        held = self.succeed(learner, "lock", "door", "--", e2e.BINARY, "get", "door/", "--prefix", f"--endpoints={voter.endpoint()}")
        self.assertIn("door/", held)

        root = "--user=root:secret"
        for arguments in (("user", "add", "root:secret"), ("user", "grant-role", "root", "root"), ("user", "add", "bob:word"),
                          ("auth", "enable")):
            done = e2e.coracle(*arguments, f"--endpoints={learner.endpoint()}")
            self.assertEqual(done.returncode, 0, done.stderr)
        self.succeed(learner, "put", "a", "5", root)
        self.assertIn("5", self.succeed(learner, "get", "a", "--consistency=s", root))
        self.assertNotEqual(command(learner, "get", "a", "--user=root:wrong").returncode, 0)
        for path in ("/v1/data/a?serializable=true", "/v1/data?serializable=true"):
            for learner.user, status in ((None, 401), ("bob:word", 403), ("root:secret", 200)):
                self.assertEqual(learner.request("GET", path).status, status, (path, learner.user))

    def test_reads_and_watches_continue_without_the_link(self):
        voter, learner = self.begin("--serve-clients", "--api-timeout=3000")
        keys = [f"w/{i:02}" for i in range(30)]

        def write(some):
            for key in some:
                self.assertEqual(voter.request("PUT", f"/v1/data/{key}", b"far").status, 200)

        early = Watchers(self, learner)
        write(keys[:10])
        early.wait_for(keys[:10])

        if self.links is not None:
            self.links.unplug(1)
            write(keys[10:20])  # the first site doesn't need the second one
        else:
            voter.pause()
        e2e.wait_until(lambda: learner.cluster()["leader"] is None, "the learner has lost its leader")
        self.assertEqual(local_value(learner, "w/09"), "far")
        self.assertIsNone(local_value(learner, "w/10"))
        listed, path = [], "/v1/data?prefix=w/&limit=3&serializable=true"
        while path is not None:
            page = learner.request("GET", path).json()
            listed, path = listed + [item["k"] for item in page["data"]], page.get("next")
        self.assertEqual(listed, keys[:10])
        self.assertEqual(learner.request("POST", "/v3/kv/range", {"key": encoded("w/09"), "serializable": True}).json()["count"], "1")
        self.assertIn("far", self.succeed(learner, "get", "w/09", "--consistency=s"))
        self.assertIn("serializable", self.assert_json_error(learner.request("GET", "/v1/data/a?serializable=yes"), 400))
        late = Watchers(self, learner)
        late.seen.pop("gRPC")  # `coracle watch` requires a member that has a leader
        late.wait_for(keys[:10])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            rejected = pool.map(lambda arguments: learner.request(*arguments), [("GET", "/v1/data/w/09"), ("PUT", "/v1/data/a", b"x")])
            for response in rejected:
                self.assertIn(response.status, (503, 504))
        self.assertEqual(learner.request("GET", "/readyz?exclude=linearizable_read").status, 200)

        if self.links is not None:
            self.links.heal()
        else:
            voter.resume()
            write(keys[10:20])
        write(keys[20:])
        early.wait_for(keys)
        late.wait_for(keys)


class PriorityTest(e2e.TestCase):
    def test_leadership_moves_under_load_and_no_write_is_rejected(self):
        # After an election by accident, the next transfer by priority would take a minute.
        cluster = self.cluster(settings=PATIENT | {"election-timeout": 5000}).start()
        cluster.wait_until_writable()
        self.assertNotIn("PRIORITY", command(cluster.nodes[0], "status").stdout)
        first = cluster.wait_for_leader()
        preferred, other = (node for node in cluster.nodes if node is not first)
        preferred.stop()
        preferred.flags = [*preferred.flags, "--priority=80"]
        preferred.start()
        e2e.wait_until_writable(preferred)
        written, ending = [0] * 6, threading.Event()

        def write(number):
            with cluster.nodes[number % 3].client() as client:
                while not ending.is_set():
                    response = client.put(f"load/{number}", str(written[number] + 1))
                    self.assertEqual(response.status, 200, response)
                    written[number] += 1

        with concurrent.futures.ThreadPoolExecutor(len(written)) as pool:
            writers = [pool.submit(write, number) for number in range(len(written))]
            try:
                # Only a cluster's first leader transfers leadership within its first minute.
                e2e.wait_until(lambda: cluster.leader() is preferred, "the preferred node leads", e2e.WAIT_S + 60, 0.2)
                before = list(written)
                e2e.wait_until(lambda: any(writer.done() for writer in writers) or
                               all(now > then + 20 for now, then in zip(written, before)), "all clients continue")
            finally:
                ending.set()
        for number, writer in enumerate(writers):
            writer.result()
            found = first.request("POST", "/v3/kv/range", {"key": encoded(f"load/{number}")}).json()
            self.assertEqual(int(found["kvs"][0]["version"]), written[number])  # no write took effect twice

        expected = {first.name: 0, preferred.name: 80, other.name: 0}
        e2e.wait_until(lambda: {row["node_id"]: row.get("priority") for row in members(other)} == expected, "all know")
        self.assertRegex(command(other, "status").stdout, rf"PRIORITY +BEHIND\n(.*\n)*{preferred.name} .* leader +yes +80 +\d")


if __name__ == "__main__":
    e2e.main()
