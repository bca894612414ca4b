"""Tests that a member which is cut off says so, and what still works there."""

# suite: ci

import concurrent.futures
import http.client
import json
import socket

from support import cluster as e2e
from support.calls import APISIX, GO_CLIENT, JETCD, NODE, UNKNOWN, connect_http2, json_call
from support.http2 import DATA, HEADERS, PING

KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
KEY, SERIALIZABLE = b"\x0a\x01k", b"\x38\x01"
WATCH, CREATE = "/etcdserverpb.Watch/Watch", b"\x0a\x03" + KEY


def grpc_frames(node, path, message, metadata=None, pongs=0):
    """Sends a call with a deadline of an hour. Yields the types of its DATA frames and of pings, until it or the connection ends."""
    with connect_http2(node) as connection:
        connection.send_call(path, message, {"grpc-timeout": "1H", **(metadata or {})})
        for frame in connection.frames():
            if frame.kind == HEADERS and frame.ends_stream():
                return
            if frame.kind == PING and (pongs := pongs - 1) >= 0:
                connection.acknowledge(frame)
            if frame.kind in (DATA, PING):
                yield frame.kind


def grpc_call(*arguments):
    """Returns whether the call got a message, rather than only a status."""
    return DATA in grpc_frames(*arguments)


def json_watch(node, user_agent, headers=None, **options):
    return json_call(node, "watch", {"create_request": {"key": "aw==", **options}}, user_agent, headers).getresponse()


class UnavailableTest(e2e.TestCase):
    def test_a_member_that_is_cut_off_rejects_what_needs_the_others_and_serves_the_rest(self):
        cluster = self.cluster().start()
        cluster.wait_until_writable()
        alone = cluster.followers()[0]
        self.assertEqual(alone.request("PUT", "/v1/data/k", b"v").status // 100, 2)
        others = [node for node in cluster.nodes if node is not alone]

        with socket.create_connection((alone.api_host, alone.api_port), e2e.WAIT_S) as watch:
            watch.sendall(b"GET /v1/watch?key=k HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\nConnection: close\r\n\r\n")
            self.assertIn(b" 200 ", watch.recv(4096))
            for node in others:
                node.pause()
            self.assertFalse(grpc_call(alone, RANGE, KEY, JETCD))  # this one was already waiting
            while watch.recv(4096):  # the watch ends
                pass

        for metadata in (GO_CLIENT, JETCD, NODE):
            self.assertFalse(grpc_call(alone, PUT, KEY, metadata))
            self.assertFalse(grpc_call(alone, RANGE, KEY, metadata))
            self.assertTrue(grpc_call(alone, RANGE, KEY + SERIALIZABLE, metadata))
            for path in ("Maintenance/Status", "Cluster/MemberList", "Maintenance/Snapshot"):
                self.assertTrue(grpc_call(alone, f"/etcdserverpb.{path}", b"", metadata), path)
        self.assert_json_error(alone.request("PUT", "/v1/data/k", b"rejected"), 503, "no_leader")
        self.assertEqual(alone.request("GET", "/readyz").status, 503)
        self.assertEqual(alone.request("GET", "/livez").status, 200)

        for node in others:
            node.resume()
        e2e.wait_until(lambda: grpc_call(alone, RANGE, KEY), "a linearizable read")
        self.assertEqual(alone.request("GET", "/v1/data/k").json()["v"], "v")

    def test_a_rest_watch_ends_on_a_member_that_is_cut_off_whatever_it_accepts(self):
        cluster = self.cluster().start()
        cluster.wait_until_writable()
        alone = cluster.followers()[0]
        streams = []
        for headers in {}, {"Accept": "*/*"}, {"Accept": "application/json", "User-Agent": "python-requests/2"}:
            watch = http.client.HTTPConnection(alone.api_host, alone.api_port, e2e.WAIT_S)
            self.addCleanup(watch.close)
            watch.request("GET", "/v1/watch?key=k", headers=headers)
            streams.append(watch.getresponse())
        for node in cluster.nodes:
            if node is not alone:
                node.pause()

        for stream in streams:
            self.assertRegex(stream.read(), rb"^: watching\n\n(id: \d+\n\n)+: .+\n\n$")
        self.assert_json_error(alone.request("GET", "/v1/watch?key=k"), 503, "no_leader")
        self.assertEqual(alone.request("GET", "/v1/watch?key=k", headers={"Accept": "text/event-stream"}).status, 200)

    def test_each_client_is_treated_as_its_retry_code_needs(self):
        cluster = self.cluster(3, {"api-timeout": 1000 * e2e.WAIT_S}).start()
        cluster.wait_until_writable()
        alone = cluster.followers()[0]
        others = [node for node in cluster.nodes if node is not alone]
        apisix, asking = json_watch(alone, APISIX), json_watch(alone, "curl/8", {"Grpc-Metadata-hasleader": "true"}, progress_notify=True)
        for node in others:
            node.pause()

        created, last = map(json.loads, apisix)
        self.assertTrue(created["result"]["created"])
        self.assertEqual((last["error"]["http_code"], last["error"]["http_status"]), (503, "Service Unavailable"))
        self.assertEqual(len(list(asking)), 3)

        patroni = json_call(alone, "kv/put", {"key": "aw=="}, "Patroni/4.1.6 Python/3.11.2 Linux")
        self.assertEqual(json_watch(alone, APISIX).status, 503)
        for metadata in (GO_CLIENT, JETCD, NODE, {"hasleader": "true"}):
            self.assertFalse(grpc_call(alone, WATCH, CREATE, metadata), metadata)

        for node in others:
            node.resume()
        self.assertEqual(patroni.getresponse().status, 200)

    def test_an_unknown_client_waits_for_the_member_as_with_etcd(self):
        cluster = self.cluster(3, {"api-timeout": 1000 * e2e.WAIT_S, "api-fwd-timeout": 1000 * e2e.WAIT_S}).start()
        cluster.wait_until_writable()
        alone = cluster.followers()[0]
        others = [node for node in cluster.nodes if node is not alone]
        self.assertEqual(alone.request("POST", "/v3/lease/grant", {"ID": 7, "TTL": 3600}).status, 200)
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(8))
        watches, grpc_watches, requests, calls = [], [], [], []

        def open_watches():
            watches.append(json_watch(alone, "curl/8"))
            grpc_watches.append(grpc_frames(alone, WATCH, CREATE, UNKNOWN))
            self.assertEqual((b"created" in watches[-1].readline(), next(grpc_watches[-1])), (True, DATA))

        def send_requests():
            for path, body in (("kv/range", {"key": "aw==", "serializable": False}), ("lease/keepalive", {"ID": 7}), ("kv/put", {"key": "aw=="})):
                requests.append(json_call(alone, path, body, "curl/8"))
            for path, message in ((RANGE, KEY), (KEEP_ALIVE, b"\x08\x07")):
                calls.append(pool.submit(grpc_call, alone, path, message, UNKNOWN))

        open_watches()
        for node in others:
            node.pause()
        send_requests()  # these are waiting when the member gives up
        self.assertEqual(len(list(json_watch(alone, APISIX))), 2)  # it has now ended the streams of known clients
        open_watches()
        send_requests()
        self.assertEqual(alone.request("POST", "/v3/kv/range", {"key": "aw==", "serializable": True}).status, 200)

        for node in others:
            node.resume()
        self.assertEqual([request.getresponse().status for request in requests], 6 * [200])
        self.assertEqual([call.result() for call in calls], 4 * [True])
        for watch in watches:
            self.assertIn(b"events", watch.readline())
        self.assertEqual([next(watch) for watch in grpc_watches], 2 * [DATA])

    def test_a_stop_tells_only_those_watches_their_revision_that_use_it(self):
        (node,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(node)
        go, unknown = grpc_frames(node, WATCH, CREATE, GO_CLIENT), grpc_frames(node, WATCH, CREATE, UNKNOWN)
        self.assertEqual((next(go), next(unknown)), (DATA, DATA))
        apisix = json_watch(node, APISIX)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(node.stop)
            self.assertEqual((list(go).count(DATA), list(unknown).count(DATA)), (1, 0))
            self.assertEqual([list(json.loads(line)) for line in apisix], [["result"], ["error"]])

    def test_a_silent_client_is_pinged_until_it_stops_responding(self):
        (node,) = self.cluster(1, {"grpc-keepalive-interval": 100, "grpc-keepalive-timeout": 3000}).start().nodes
        e2e.wait_until_writable(node)
        frames = grpc_frames(node, WATCH, CREATE, pongs=4)
        self.assertEqual([next(frames) for _ in range(6)], [DATA] + 5 * [PING])
        self.assertRaises(ConnectionResetError, next, frames)


if __name__ == "__main__":
    e2e.main()
