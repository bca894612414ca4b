"""Replays what Jepsen found in etcd 3.4.3. README.md has the story of each test."""

# suite: ci
# needs: libfaketime

import concurrent.futures
import glob
import json
import unittest
import urllib.error
import urllib.request

from replay import PATIENT, Replay, Watch, call, decoded, encoded, get, put, snapshot, succeed
from support import cluster as e2e


def lock(node, lease):
    """Waits for the lock. Returns the response, which may be an error."""
    body = json.dumps({"name": encoded("door"), "lease": lease}).encode()
    try:
        with urllib.request.urlopen(f"http://{node.endpoint()}/v3/lock/lock", body, e2e.WAIT_S) as response:
            return json.load(response)
    except urllib.error.HTTPError as rejection:
        with rejection:
            return json.load(rejection)


def queue(node):
    return [item["k"] for item in succeed(node, "GET", "/v1/data?prefix=door/")["data"]]


class Etcd34(Replay):
    def test_paused_lock_holder(self):
        one, other, _ = self.begin(3, PATIENT)
        put(one, "set", "")

        def hold(node, lease):
            """Acquires the lock. Returns a condition that holds as long as this client owns the lock, and the fencing token."""
            call(node, "lease/grant", ID=lease, TTL=1000)
            key = lock(node, lease)["key"]
            token = int(call(node, "kv/range", key=key)["kvs"][0]["create_revision"])
            return {"key": key, "target": "CREATE", "create_revision": token}, token

        def guarded_put(node, guard, value):
            write = {"request_put": {"key": encoded("set"), "value": encoded(value)}}
            return call(node, "kv/txn", compare=[guard], success=[write]).get("succeeded", False)

        first, first_token = hold(one, 1)
        seen_by_first = get(one, "set")

        # The first client pauses, and so stops renewing. Its key gets a short lease only now, so that it can't expire earlier.
        def shortened():
            lease = call(one, "lease/grant", TTL=1)["ID"]
            return one.request("POST", "/v3/kv/put", {"key": first["key"], "lease": lease}).status == 200

        e2e.wait_until(shortened, "the lock has a short lease")
        second, second_token = hold(other, 2)
        self.assertGreater(sum(node.metrics()["etcd_debugging_server_lease_expired_total"] for node in self.nodes), 0)
        self.assertGreater(second_token, first_token)
        self.assertTrue(guarded_put(other, second, get(other, "set") + "b"))

        # The first client resumes, and assumes that it still holds the lock.
        self.assertFalse(guarded_put(one, first, seen_by_first + "a"))
        self.assertEqual(get(other, "set"), "b")
        put(one, "set", seen_by_first + "a")
        self.assertEqual(get(other, "set"), "a")  # without the guard, the second client's update is lost

    def test_lease_ends_while_waiting(self):
        one, other, _ = self.begin(3, PATIENT)
        call(one, "lease/grant", ID=1, TTL=1000)
        held = lock(one, 1)["key"]
        watch = Watch(self, one, Watch.of("door"))

        def wait_for_the_lock():
            response = lock(other, call(other, "lease/grant", TTL=2)["ID"])
            return "lease not found" not in json.dumps(response) and response  # on a busy machine, it may expire before the call

        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiter = pool.submit(e2e.wait_until, wait_for_the_lock, "a response")
            changes = []
            while len(changes) < 2:
                changes += Watch.events(watch.next())
            self.assertEqual([kind for _, kind, _ in changes], ["PUT", "DELETE"])  # its lease expired while it waited
            self.assertEqual(queue(one), [decoded(held)])
            call(one, "lock/unlock", key=held)
            response = waiter.result()
        self.assertNotIn("key", response)
        self.assertIn("session is expired", json.dumps(response))
        self.assertEqual(queue(one), [])

    def test_watch_from_revision_0(self):
        (node,) = self.begin(1, PATIENT)
        before = put(node, "w/before", "x")
        from_0, from_1 = (Watch(self, node, Watch.of("w", start_revision=revision)) for revision in (0, 1))
        after = put(node, "w/after", "x")
        self.assertEqual(from_0.until(after), [(after, "PUT", "w/after")])
        self.assertEqual(from_1.until(after), [(before, "PUT", "w/before"), (after, "PUT", "w/after")])

    @unittest.skipIf(e2e.SANITIZED, "libfaketime doesn't work with sanitizers")
    def test_clocks_jump(self):
        nodes = self.begin(3, {**PATIENT, "election-timeout": 2000, "rpc-timeout": 5000}, start=False)
        (library,) = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")

        def set_clock(node, year):
            (node.directory / "next clock").write_text(f"@{year}-06-01 12:00:00\n")
            (node.directory / "next clock").rename(node.directory / "clock")

        def shows_year(node, year):
            put(node, "year", str(year))
            snapshot(node)  # its log lines show the node's clock
            return f"\n{year}-0" in node.log()

        for node in nodes:
            set_clock(node, 2030)
            node.environment |= {
                "LD_PRELOAD": library,
                "FAKETIME_TIMESTAMP_FILE": str(node.directory / "clock"),
                "FAKETIME_CACHE_DURATION": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        self.start(nodes)
        succeed(nodes[0], "PUT", "/v1/data/long?ttl=1000", b"stays")
        for years in ((2040, 2041, 2042), (2020, 2035, 2010)):
            succeed(nodes[0], "PUT", "/v1/data/brief?ttl=3", b"ends")
            for node, year in zip(nodes, years):
                set_clock(node, year)
            for node, year in zip(nodes, years):
                e2e.wait_until(lambda: shows_year(node, year), f"the clock of {node.name} jumps", interval=0.3)
                self.assertEqual([get(one, "year") for one in nodes], [str(year)] * 3)
            e2e.wait_until(lambda: get(nodes[0], "brief") is None, "the short lease expires")
            self.assert_hold(nodes, {"long": "stays"})


if __name__ == "__main__":
    e2e.main()
