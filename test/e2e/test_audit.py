"""Tests the audit log with real nodes: which lines there are, where they go, and what happens if writing fails."""

# suite: nightly

import base64
import json
import os
import resource
import signal
import socket
import stat
import struct
import subprocess

from support import calls, http2
from support import cluster as e2e
from support.audit_log import Audited, parse
from support.command_line import CommandLine


def b64(data):
    return base64.b64encode(data).decode()


def basic(user):
    return {"Authorization": "Basic " + b64(user.encode())}


class ChangesTest(Audited):
    def test_each_revision_has_one_line_in_the_cluster_also_after_a_restart(self):
        self.begin(3)
        revisions = {node.name: self.put(f"app/{node.name}", node) for node in self.nodes.nodes}
        self.run_ok("put", "app/grpc", "hidden value")
        operations = [{"request_put": {"key": b64(b"t"), "value": b64(b"hidden value")}}]
        operations.append({"request_delete_range": {"key": b64(b"app/grpc")}})
        self.gateway("kv/txn", {"success": operations, "failure": [{"request_put": {"key": b64(b"never")}}]})
        self.node.request("DELETE", "/v1/data?prefix=app/")
        self.node.request("DELETE", "/v1/data/nothing")
        self.node.request("GET", "/v1/data/t")
        self.nodes.followers()[0].request("PUT", "/v1/data/brief?ttl=1", b"hidden value")
        expired = self.line(action="lease_expire")
        self.assertEqual(expired["changes"], [{"action": "delete", "key": "brief"}])
        self.assertNotIn("address", expired)
        self.stop_all()
        self.nodes.start().wait_until_writable()
        last = self.put("last")
        self.stop_all()

        logged = sorted(line["revision"] for line in self.lines() if "revision" in line)
        self.assertEqual(logged, list(range(logged[0], last + 1)))
        self.assertLessEqual(logged[0], revisions["node-1"])
        for name, revision in revisions.items():
            line = self.line(key=f"app/{name}")
            self.assertEqual((line["node"], line["revision"], line["method"]), (name, revision, "PUT /v1/data"))
            self.assertRegex(line["address"], r"^127\.0\.0\.1:\d+$")
            self.assertRegex(line["time"], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
        self.line(key="app/grpc", action="put", method="/etcdserverpb.KV/Put", outcome="ok")
        self.assertEqual(
            self.line(method="POST /v3/kv/txn")["changes"],
            [{"action": "put", "key": "t"}, {"action": "delete", "key": "app/grpc"}],
        )
        self.line(action="delete", key="app/", range_end="app0", count=3)
        self.assertEqual(self.lines(action="read") + self.lines(key="nothing"), [])
        for node in self.nodes.nodes:
            self.assertNotIn(b"hidden", node.audit.read_bytes())
            self.assertEqual(stat.S_IMODE(node.audit.stat().st_mode), 0o600)

    def test_a_change_is_logged_if_its_client_has_gone_or_got_a_timeout(self):
        self.begin(3, **{"election-timeout": 3000, "api-timeout": 300})
        leader, followers = self.nodes.wait_for_leader(), self.nodes.followers()
        for follower in followers:
            follower.pause()
        with socket.create_connection((leader.api_host, leader.api_port)) as gone:
            gone.sendall(b"PUT /v1/data/gone HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
            self.assertEqual(leader.request("GET", "/version").status, 200)
        self.assertEqual(leader.request("PUT", "/v1/data/late", b"").status, 504)
        for follower in followers:
            follower.resume()
        for key in ("gone", "late"):
            line = self.line(key=key)
            response = e2e.wait_until(
                lambda key=key: (got := leader.request("GET", f"/v1/data/{key}")).status < 500 and got, "a response"
            )
            # On a very slow machine another member may have become the leader, and dropped the change.
            if response.status == 404:
                self.assertEqual(line["outcome"], "rejected")
            else:
                self.assertEqual((line["outcome"], f'"{line["revision"]}"'), ("ok", response.headers["etag"]))

        leader, followers = self.nodes.wait_for_leader(), self.nodes.followers()
        for follower in followers:
            follower.kill()
        self.assertEqual(leader.request("PUT", "/v1/data/open", b"").status, 504)
        leader.stop()
        self.assertEqual(self.line(key="open")["outcome"], "unknown")
        self.assertEqual(len(self.lines(key="gone") + self.lines(key="late")), 2)

    def test_a_change_that_a_snapshot_hides_is_unknown(self):
        small_log = {"log-segment-bytes": "4MiB", "log-tail-bytes": 0, "log-cache-bytes": "1MiB"}
        self.begin(3, **{"election-timeout": 3000, "api-timeout": 300}, **small_log)
        follower, cut = self.nodes.followers()[0], self.directory() / "cut"
        follower.stop()
        follower.environment = {"CORACLE_CUT_FILE": str(cut)}
        follower.start()
        self.nodes.wait_until_writable()
        leader = self.nodes.wait_for_leader()
        # The leader receives the forwarded change only after the follower is partitioned.
        leader.pause()
        self.assertEqual(follower.request("PUT", "/v1/data/hidden", b"").status, 504)
        follower.process.send_signal(signal.SIGURG)
        e2e.wait_until(cut.exists, "the follower is partitioned")
        leader.resume()
        # These deletes fill the log, but not the snapshot. A large snapshot would make the leader keep more of its log.
        deletes = [{"request_delete_range": {"key": b64(e2e.incompressible(60000).encode())}} for _ in range(20)]
        large = json.dumps({"success": deletes}).encode()
        for _ in range(12):
            e2e.wait_until(lambda: leader.request("POST", "/v3/kv/txn", large).status == 200, "a transaction")
        e2e.wait_until(lambda: leader.request("POST", "/v1/snapshot").status == 200, "a snapshot")
        was_applied = leader.request("GET", "/v1/data/hidden").status == 200
        follower.process.send_signal(signal.SIGWINCH)
        if was_applied:  # otherwise the host was so slow that leadership changed during the pause
            self.line(key="hidden", node=follower.name, outcome="unknown", reason="not_seen")
        self.stop_all()
        self.assertNotEqual(self.line(key="hidden")["outcome"], "ok")

    def test_hostile_keys_and_large_transactions_stay_one_short_line(self):
        self.begin(1)
        text = 'a"\n\\\0\x1b{"user":"root"}\u2028'
        for key in (text.encode(), b"\xff\n\xfe", b"x" + "é".encode() * 30000):
            self.assertEqual(self.gateway("kv/put", {"key": b64(key)}).status, 200)
        self.gateway("kv/txn", {"success": [{"request_put": {"key": b64(b"%0500d" % i)}} for i in range(100)]})
        txn = self.line(action="txn", count=100, more=True)
        self.assertEqual(txn["changes"][0], {"action": "put", "key": "0" * 500})
        self.assertNotIn("user", self.line(key=text))
        self.line(key_base64=b64(b"\xff\n\xfe"))
        self.line(key="x" + "é" * 511, key_bytes=60001)
        self.assertLess(max(map(len, self.node.audit.read_bytes().split(b"\n"))), 8000)

    def test_administration_is_logged_without_secrets(self):
        self.begin(1)
        self.enable()
        revision = self.put("a", headers=basic("root:hidden root"))
        self.run_ok("compact", revision)
        self.run_ok("backup", self.directory() / "backup")
        root = basic("root:hidden root")
        added = self.gateway("cluster/member/add", {"peerURLs": ["http://127.0.0.1:9"], "isLearner": True}, root)
        member = added.json()["member"]["ID"]
        self.gateway("cluster/member/remove", {"ID": member}, root)
        self.gateway("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1}, root)
        self.line(action="alarm_raise", alarm="NOSPACE", user="root")
        self.line(action="user_add", name="alice")
        self.line(action="role_grant_permission", name="app", permission="readwrite", key="app/", range_end="app0")
        self.line(action="user_grant_role", name="alice", role="app")
        self.line(action="auth_enable", outcome="ok")
        self.line(action="compact", to_revision=revision, user="root")
        self.line(action="backup", user="root", outcome="ok")
        self.line(action="member_add", member=f"{int(member):016x}", peer="127.0.0.1:9", outcome="ok")
        self.line(action="member_remove", member=f"{int(member):016x}", outcome="ok")
        self.assertNotRegex(self.node.audit.read_text(), r"hidden|\$2")

    def test_a_certificate_is_named(self):
        certificates = self.make_certificates()
        self.nodes = self.cluster(1, self.SETTINGS)
        node = self.nodes.nodes[0]
        node.audit = node.directory / "audit.log"
        node.flags += [f"--audit-log={node.audit}", "--client-cert-auth", f"--trusted-ca-file={certificates}/ca.crt"]
        node.flags += [f"--cert-file={certificates}/node-1.crt", f"--key-file={certificates}/node-1.key"]
        node.tls = self.context(certificates / "ca.crt", certificates, "bob")
        self.nodes.start().wait_until_writable()
        self.line(revision=self.put("a", node), certificate="bob")


class RejectionsTest(Audited):
    def test_rejections_on_each_interface(self):
        self.begin(1)
        self.enable()
        alice = basic("alice:hidden alice")
        self.node.request("GET", "/v1/data/rest%20read", headers=alice)
        self.node.request("PUT", "/v1/data/rest-write", b"hidden", alice)
        self.node.request("GET", "/v1/data?prefix=rest-list", headers=alice)
        self.node.request("GET", "/v1/watch?key=rest-watch", headers=alice)
        self.node.request("GET", "/v1/data/nobody")
        self.node.request("PUT", "/v1/data/guess", b"", basic("alice:hidden guess"))
        self.node.request("GET", "/v1/data/token", headers={"Authorization": "Bearer hidden"})
        self.gateway("kv/range", {"key": b64(b"json-read")}, alice)
        self.gateway("kv/txn", {"success": [{"request_range": {"key": b64(b"json-txn")}}]}, alice)
        self.gateway("auth/user/add", {"name": "mallory", "password": "hidden"}, alice)
        self.gateway("maintenance/snapshot", {}, alice)
        self.node.request("GET", "/metrics?prefixes", headers=alice)
        self.node.request("GET", "/metrics?prefixes", headers=basic("root:hidden guess"))
        self.run_as("alice")
        for command in ("get grpc-read", "put grpc-write hidden", "watch grpc-watch"):
            self.run_failing(1, "", *command.split())
        self.run_as("alice", "hidden guess")
        self.run_failing(1, "", "get", "a")
        self.node.request("GET", "/v1/data/app/allowed", headers=alice)
        self.stop_all()

        denied = {"user": "alice", "outcome": "rejected", "reason": "permission_denied"}
        for key in ("rest read", "rest-write", "rest-watch", "json-read", "grpc-read", "grpc-write", "grpc-watch"):
            with self.subTest(key):
                self.assertEqual(self.line(key=key), self.line(key=key, **denied))
        self.line(prefix="rest-list", **denied)
        self.line(keys=[{"action": "read", "key": "json-txn"}], **denied)
        self.line(name="mallory", **denied)
        self.line(action="backup", **denied)
        self.line(method="GET /metrics", **denied)
        self.line(method="GET /metrics", claimed_user="root", reason="bad_password")
        self.line(key="nobody", reason="no_user")
        self.assertNotIn("user", self.line(key="guess", reason="bad_password", claimed_user="alice"))
        self.line(key="token", reason="bad_token")
        self.line(method="/etcdserverpb.Auth/Authenticate", name="alice", reason="bad_password")
        self.assertEqual(self.lines(key="app/allowed"), [])
        self.assertNotIn("hidden", self.node.audit.read_text())

    def test_requests_that_cant_be_read(self):
        self.begin(1)
        for head in (b"PUT /v1/data/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 999999999", b"hidden nonsense"):
            with socket.create_connection((self.node.api_host, self.node.api_port)) as client:
                client.sendall(head + b"\r\n\r\n")
                self.assertRegex(client.recv(100), b"^HTTP/1.1 4")

        with calls.connect_http2(self.node) as client:
            client.send(client.request("/etcdserverpb.KV/Put", headers=http2.GRPC))
            client.send(http2.frame(http2.DATA, http2.END_STREAM, 1, b"\0\x7f\0\0\0"))  # announces a message of 2 GB
            self.line(method="/etcdserverpb.KV/Put", outcome="rejected", reason="request_too_large")
        self.assertRegex(self.line(method=None, reason="request_too_large")["address"], r"^127\.0\.0\.1:")
        self.line(method=None, outcome="rejected", reason="bad_request")
        self.assertNotIn("hidden", self.node.audit.read_text())

    def test_reads_are_logged_on_request(self):
        self.begin(1, **{"audit-reads": "true"})
        self.put("a")
        self.node.request("GET", "/v1/data/a")
        self.node.request("GET", "/v1/data/missing")
        self.node.request("GET", "/v1/data?prefix=p")
        self.node.request("GET", "/metrics")
        self.run_ok("get", "a")
        self.launch("watch", "w")
        self.line(action="watch", key="w", outcome="ok")
        self.line(action="read", key="a", method="GET /v1/data", outcome="ok")
        self.line(action="read", key="a", method="/etcdserverpb.KV/Range", outcome="ok")
        self.line(action="read", key="missing", outcome="ok")
        self.line(action="read", prefix="p", outcome="ok")
        self.assertNotRegex(self.node.audit.read_text(), "hidden|metrics")

    def test_locks_over_rest(self):
        self.begin(1, **{"audit-reads": "true"})
        lease = self.node.request("POST", "/v1/leases?ttl=600").json()["lease"]
        key = self.node.request("POST", f"/v1/locks/a%20b?lease={lease}", b"hidden value").json()["k"]
        self.node.request("GET", "/v1/locks/a%20b")
        self.node.request("DELETE", f"/v1/locks/a%20b?lease={lease}")
        self.assertEqual([change["key"] for change in self.line(method="POST /v1/locks", outcome="ok")["changes"]], [key])
        self.line(action="read", name="a b", method="GET /v1/locks", outcome="ok")
        self.line(action="delete", key=key, method="DELETE /v1/locks", outcome="ok")

    def test_leases_over_rest_get_the_lines_of_etcds_methods(self):
        self.begin(1, **{"audit-reads": "true"})
        lease = self.node.request("POST", "/v1/leases?ttl=600").json()["lease"]
        logged, path = f"{int(lease):016x}", f"/v1/leases/{lease}"
        self.node.request("PUT", f"/v1/data/a?lease={lease}", b"hidden value")
        self.node.request("GET", path)
        self.node.request("DELETE", path)
        self.assertEqual(self.node.request("POST", f"{path}/keepalive").status, 404)
        self.line(action="lease_grant", lease=logged, method="POST /v1/leases", outcome="ok")
        self.line(action="put", key="a", lease=logged, outcome="ok")
        self.line(action="read", lease=logged, method=f"GET {path}", outcome="ok")
        self.assertEqual(self.line(action="lease_revoke", lease=logged)["changes"], [{"action": "delete", "key": "a"}])
        self.line(action="read", lease=logged, method=f"POST {path}/keepalive", outcome="ok")

    def test_a_flood_of_rejections_is_counted_and_hides_nothing_else(self):
        self.begin(1)
        self.enable()
        with self.node.client() as anonymous:
            for _ in range(3000):
                self.assertEqual(anonymous.request("GET", "/v1/data/" + "f" * 900).status, 401)
        revision = self.put("app/a", headers=basic("alice:hidden alice"))
        self.node.request("GET", "/v1/data/denied", headers=basic("alice:hidden alice"))
        omitted = self.node.metrics()["coracle_audit_rejections_omitted_total"]
        self.stop_all()
        self.line(revision=revision, user="alice")
        self.line(key="denied", user="alice")
        self.assertGreater(omitted, 2000)
        self.assertEqual(sum(line["count"] for line in self.lines(action="rejections_omitted")), omitted)
        self.assertEqual(len(self.lines(key="f" * 900)) + omitted, 3000)


class CompletenessTest(Audited):
    def named(self, field, action):
        return {item["key"] for line in self.lines() for item in line.get(field, []) if item["action"] == action}

    def test_no_transaction_hides_a_read(self):
        self.begin(1, **{"audit-reads": "true"})

        def read(key):
            return {"request_range": {"key": b64(key.encode())}}

        padding = [read("\1" * 1000 + str(i)) for i in range(20)]
        writes = {"none": [], "put": [{"request_put": {"key": b64(b"other")}}]}
        writes["no change"] = [{"request_delete_range": {"key": b64(b"absent")}}]
        writes["many puts"] = [{"request_put": {"key": b64(b"%0500d" % i)}} for i in range(50)]
        cases = [(f"{name} after {len(before)}", before + write) for name, write in writes.items() for before in ([], padding)]
        for key, operations in cases:
            compare = [{"key": b64(key.encode()), "target": "VERSION", "version": 0}]
            nested = {"request_txn": {"success": [read(key)]}}
            self.assertEqual(self.gateway("kv/txn", {"compare": compare, "success": [*operations, nested]}).status, 200)
        self.stop_all()
        for action in ("read", "compare"):
            self.assertLessEqual({key for key, _ in cases}, self.named("keys", action))

    def test_a_read_names_its_real_subject(self):
        self.begin(1, **{"audit-reads": "true"})
        self.gateway("kv/range?key=decoy", {"key": b64(b"range")})
        self.gateway("kv/txn?prefix=decoy", {"success": [{"request_range": {"key": b64(b"txn")}}]})
        self.gateway("lease/timetolive", {"ID": 255, "keys": True})
        self.node.request("GET", "/v1/data")
        self.line(key="range", outcome="ok")
        self.line(keys=[{"action": "read", "key": "txn"}], outcome="ok")
        self.line(lease="00000000000000ff", outcome="ok")
        self.line(method="GET /v1/data", prefix="", outcome="ok")

    def test_large_changes_name_all_their_keys(self):
        self.begin(1)
        keys = {f"{i:0500}" for i in range(100)}
        self.gateway("lease/grant", {"ID": 1, "TTL": 3600})
        self.gateway("kv/txn", {"success": [{"request_put": {"key": b64(key.encode()), "lease": 1}} for key in keys]})
        self.gateway("lease/revoke", {"ID": 1})
        self.stop_all()
        self.assertEqual(self.named("keys", "put"), keys)
        self.assertEqual(self.named("changes", "delete"), keys)
        self.assertEqual([line["seq"] for line in self.lines()], list(range(1, len(self.lines()) + 1)))

    def test_a_maintenance_call_is_logged_if_its_client_has_gone(self):
        self.begin(3, **{"election-timeout": 3000, "api-timeout": 60000})
        leader = self.nodes.wait_for_leader()
        for follower in self.nodes.followers():
            follower.pause()
        with socket.create_connection((leader.api_host, leader.api_port)) as gone:
            gone.sendall(b"POST /v1/snapshot HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
            self.assertEqual(leader.request("GET", "/version").status, 200)
            gone.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.assertNotEqual(self.line(action="snapshot")["outcome"], "ok")

    def test_http2_requests_that_never_reach_a_route(self):
        self.begin(1)
        grpc = {"content-type": "application/grpc"}
        cases = [({"content-length": "999999999"}, "request_too_large"), ({**grpc, "grpc-timeout": "x"}, "bad_request")]
        cases += [({"Upper": "case"}, "bad_request"), (grpc, "no_route")]
        for fields, reason in cases:
            with calls.connect_http2(self.node) as client:
                client.send(client.request("/v1/data", headers=fields))
                self.line(address=f"127.0.0.1:{client.socket.getsockname()[1]}", outcome="rejected", reason=reason)

    def test_a_member_that_logs_less_is_reported(self):
        self.begin(3, **{"audit-reads": "true"})
        other = self.nodes.nodes[2]
        flags = other.flags

        def doctor():
            return e2e.coracle("doctor", environment=self.environment).stdout

        for round_number, (flag, setting) in enumerate((("--audit-reads", "audit_reads"), ("--audit-log", "audit_log")), 1):
            other.stop()
            other.flags = [each for each in flags if not each.startswith((flag, "--audit-reads"))]
            other.start()
            self.line(node="node-1", action="member_unaudited", name="node-3", lacks=setting)
            e2e.wait_until(lambda: f"node-3 runs without {flag}" in doctor(), "a warning")
            other.stop()
            other.flags = flags
            other.start()
            e2e.wait_until(lambda: len(self.lines(node="node-1", action="member_audited")) == round_number, "its end")
            e2e.wait_until(lambda: "runs without" not in doctor(), "no warning")
        self.line(node="node-3", action="lines_missing", reason="was_off")


class GapsTest(Audited):
    def assert_gap(self, reason, count=1):
        e2e.wait_until(lambda: f"reason={reason}" in self.node.log(), "a warning")
        e2e.wait_until(self.node.audit.exists, "a new file")
        self.line(action="lines_missing", reason=reason)
        self.nodes.wait_until_writable()
        self.line(revision=self.put("after"))
        self.assertEqual(self.node.metrics()["coracle_audit_gaps_total"], count)
        self.assertIn(f"The audit log of node-1 has {count} gap", e2e.coracle("doctor", environment=self.environment).stdout)

    def test_the_file_is_deleted_truncated_or_moved(self):
        self.begin(1)
        self.line(revision=self.put("before"))
        self.node.audit.unlink()
        self.assert_gap("file_deleted")
        os.truncate(self.node.audit, 0)
        self.assert_gap("file_truncated", 2)
        self.node.audit.rename(self.node.directory / "moved")
        self.assert_gap("file_moved", 3)

    def test_gaps_between_two_runs(self):
        self.begin(1)
        self.line(revision=self.put("before"))
        self.node.stop()
        self.nodes.start().wait_until_writable()
        self.line(revision=self.put("clean"))
        self.assertEqual(self.lines(action="lines_missing"), [])

        self.node.kill()
        self.node.start()
        self.assert_gap("unclean_stop")
        self.node.stop()
        self.node.audit.unlink()
        self.node.start()
        self.assert_gap("file_shrank_while_stopped")


class WritingTest(Audited):
    def missing(self):
        return self.node.metrics()["coracle_audit_lines_missing_total"]

    def test_files_rotate_by_size_and_by_signal(self):
        self.begin(1, **{"audit-log-bytes": 2000, "audit-log-keep": 2})
        for i in range(100):
            last = self.put(f"k{i}")
        self.node.stop()
        files = sorted(self.node.directory.glob("audit.log*"), reverse=True)
        self.assertEqual([file.name for file in files], ["audit.log.2", "audit.log.1", "audit.log"])
        self.assertTrue(all(file.stat().st_size <= 2000 and file.stat().st_mode & 0o777 == 0o600 for file in files))
        revisions = [line["revision"] for file in files for line in parse(file.read_bytes())]
        self.assertEqual(revisions, list(range(revisions[0], last + 1)))

        self.node.flags.remove("--audit-log-bytes=2000")
        self.node.start()
        self.nodes.wait_until_writable()
        self.line(revision=self.put("before"))
        moved = self.node.audit.rename(self.node.directory / "moved")
        self.node.process.send_signal(signal.SIGUSR1)
        e2e.wait_until(self.node.audit.exists, "a new file")
        self.line(revision=self.put("after"))
        self.assertEqual(parse(moved.read_bytes())[-1]["key"], "before")

    def test_a_rotation_deletes_no_old_file_while_a_number_is_free(self):
        """A rotation that failed at its last step has left the number 1 free, and is tried again."""
        self.begin(1, **{"audit-log-bytes": 2000, "audit-log-keep": 2})
        first, oldest = (self.node.directory / f"audit.log.{number}" for number in (1, 2))
        oldest.write_text("old")
        self.put("a" * 1000)
        self.put("b" * 1000)
        self.node.stop()
        self.assertEqual(parse(first.read_bytes())[-1]["key"], "a" * 1000)
        self.assertEqual(oldest.read_text(), "old")

    def test_lines_that_cant_be_written_are_counted_and_reported(self):
        self.begin(1, **{"log-segment-bytes": "4MiB"})
        self.line(revision=self.put("before"))
        # Makes the audit log the node's largest file, and sets a size limit that leaves space for only part of a line.
        with self.node.audit.open("ab") as file:
            file.write((b'{"filler":"%s"}\n' % (b"x" * 100000)) * 100)
        limit = self.node.audit.stat().st_size + 50
        resource.prlimit(self.node.process.pid, resource.RLIMIT_FSIZE, (limit, resource.RLIM_INFINITY))
        for i in range(5):
            self.put(f"lost{i}")
        e2e.wait_until(lambda: self.missing() == 5, "five missing lines")
        e2e.wait_until(lambda: "the audit log can't keep up" in self.node.log(), "a warning")
        self.assertIn("The audit log of node-1 is missing 5 lines", e2e.coracle("doctor", environment=self.environment).stdout)
        resource.prlimit(self.node.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        self.line(revision=self.put("after"))
        gap, after = self.lines()[-2:]
        self.assertEqual((gap["action"], gap["count"], after["key"]), ("lines_missing", 5, "after"))

    def test_a_log_that_hangs_delays_neither_clients_nor_the_stop(self):
        pipe = self.directory() / "pipe"
        os.mkfifo(pipe)
        reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        self.begin(1, pipe)
        message = {"success": [{"request_put": {"key": b64(b"\1" * 990 + b"%d" % i)}} for i in range(2)]}
        with self.node.client() as client:

            def overflows():
                for _ in range(200):
                    self.assertEqual(client.request("POST", "/v3/kv/txn", json.dumps(message).encode()).status, 200)
                return self.missing() > 0

            e2e.wait_until(overflows, "a full queue", seconds=10 * e2e.WAIT_S)
        e2e.wait_until(lambda: "writing is too slow" in self.node.log(), "a warning")
        self.node.stop()
        self.assertIn("timed out flushing the audit log; its last lines are missing", self.node.log())

    def test_syslog_gets_one_message_for_each_line(self):
        path = self.directory() / "log"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
            daemon.bind(str(path))
            daemon.settimeout(e2e.WAIT_S)
            self.begin(1, f"syslog:{path}")
            revision, line = self.put("a"), {}
            while line.get("key") != "a":
                head, text = daemon.recv(65536).split(b": ", 1)
                line = json.loads(text)
        self.assertEqual((head.decode(), line["revision"]), (f"<86>coracle-audit[{self.node.process.pid}]", revision))

    def test_stdout_may_be_a_socket_as_under_systemd(self):
        node = self.cluster(1, {"audit-log": "/dev/stdout"}).nodes[0].init()
        journal, stdout = map(self.enterContext, socket.socketpair())
        journal.settimeout(e2e.WAIT_S)
        with node.log_file.open("ab") as log:
            node.process = subprocess.Popen(node.command(), stdout=stdout, stderr=log, env=e2e.clean_environment())
        e2e.wait_until_writable(node)
        self.assertEqual(node.request("PUT", "/v1/data/a", b"1").status, 200)
        with journal.makefile() as lines:
            self.assertTrue(any(json.loads(line).get("key") == "a" for line in lines))

    def test_a_node_doesnt_start_without_its_log(self):
        node = self.cluster(1).nodes[0].init()
        result = e2e.coracle(*node.command()[1:], "--audit-log=/nonexistent/audit.log")
        self.assertNotEqual(result.returncode, 0)
        self.assertIn("can't write the audit log to /nonexistent/audit.log", result.stderr)


class WhoTest(Audited):
    def history(self, *flags):
        done = e2e.coracle("history", "app/", "--prefix", *flags, environment=self.environment)
        self.assertEqual(done.returncode, 0, done)
        return done

    def users(self, *flags):
        changes = map(json.loads, self.history("--json", *flags).stdout.splitlines())
        return {change["k"]: change.get("who", {}).get("user") for change in changes}

    def test_history_queries_all_members_and_reads_files(self):
        self.begin(3)
        self.enable()
        writers = {"app/1": "alice", "app/2": "root", "app/3": "alice"}
        for node, (key, user) in zip(self.nodes.nodes, writers.items()):
            headers = basic(f"{user}:hidden {user}")
            e2e.wait_until(lambda: node.request("GET", "/v1/data/app/1").status == 401, "authentication is on")
            self.put(key, node, headers)
        self.environment["CORACLE_ENDPOINTS"] = self.node.endpoint()
        self.assertEqual(self.users(), writers)
        done = self.history()
        self.assertRegex(done.stdout, r"WHO +KEY\n.* alice@127.0.0.1 +app/3\n.* root@127.0.0.1 +app/2\n")
        self.assertNotIn("audit", done.stderr)

        self.run_as("alice")
        self.assertEqual(self.node.request("GET", "/v1/audit", headers=basic("alice:hidden alice")).status, 403)
        self.assertEqual(self.users(), dict.fromkeys(writers))
        self.assertIn("Only root may see", self.history().stderr)

        self.run_as("root")
        self.nodes.nodes[2].stop()
        e2e.wait_until(lambda: e2e.coracle("put", "b", "", environment=self.environment).returncode == 0, "a leader")
        self.assertEqual(self.users(), {**writers, "app/3": None})
        self.assertIn("Members that didn't respond: node-3", self.history().stderr)
        line = self.line(key="app/3")
        files = self.directory() / "other", self.directory() / "syslog"
        other = json.dumps({**line, "time": "2001-01-01T00:00:00.000Z", "user": "mallory"}, separators=(",", ":"))
        files[0].write_bytes(b'\xff\0{,"revision":%d\n%s\n' % (line["revision"], other.encode()))
        files[1].write_text("Dec 24 host coracle-audit[1]: " + json.dumps(line, separators=(",", ":")) + "\n")
        self.assertEqual(self.users(f"--audit-log={files[0]},{files[1]}"), writers)
        self.assertEqual(self.users(f"--audit-log={self.nodes.nodes[2].audit}"), writers)
        self.run_failing(2, "can't read /nonexistent", "history", "a", "--audit-log=/nonexistent")

    def test_writers_are_found_over_many_pages(self):
        self.begin(1)
        self.put("app/first")
        self.run_ok("bench", "--grpc", "--count=20000", "--quiet")
        with self.node.client() as client:
            for i in range(1100):
                client.put(f"app/{i}", "")
        self.node.request("DELETE", "/v1/data?prefix=app/")
        changes = [json.loads(line) for line in self.history("--json", "--limit=0").stdout.splitlines()]
        methods = [change["who"]["method"] for change in changes]
        self.assertEqual(methods, ["DELETE /v1/data"] * 1101 + ["POST /v1/data"] * 1100 + ["PUT /v1/data"])
        self.assertIn("next_revision", self.node.request("GET", "/v1/audit").json())

    def test_history_says_that_there_is_no_audit_log(self):
        CommandLine.begin(self, 1)
        self.nodes.nodes[0].process.send_signal(signal.SIGUSR1)
        self.run_ok("put", "app/a", "1")
        self.assertIn("they keep no audit log", self.history().stderr)


if __name__ == "__main__":
    e2e.main()
