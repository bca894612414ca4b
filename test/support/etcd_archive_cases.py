"""A real etcd and Coracle get the same random requests while each is archived. Both archives must restore to the same
contents, which are those that the etcd had. An archive also takes the etcd itself back to a point in time."""

import random
import re
import select
import shutil
import socket
import subprocess

from support import archiver
from support.archiver import Archiver, call, contents, encoded, next_second, put
from support.etcd_interface import e2e  # that module also puts temporary directories into memory
from support.real_etcd import Etcd, build_programs

REQUESTS = 200 if e2e.QUICK else 3000


class ArchiveTest(archiver.TestCase):
    release = None

    @classmethod
    def setUpClass(cls):
        cls.programs = build_programs(cls.release)

    def setUp(self):
        self.etcd = Etcd(self.programs, self.directory() / "etcd")
        self.addCleanup(self.etcd.end)
        self.etcd.start()
        self.node = self.cluster(1).start().nodes[0]
        self.random = random.Random(1)
        self.leases = []

    def both(self, path, body):
        """Returns the revision after the request."""
        responses = [call(store, path, body)["header"]["revision"] for store in (self.etcd, self.node)]
        self.assertEqual(*responses)
        return int(responses[0])

    def random_put(self, key):
        lease = self.random.choice([0, 0, *self.leases[-2:]])
        return {"key": encoded(f"key/{key:02}"), "value": encoded("x" * self.random.randrange(300)), "lease": lease}

    def change(self):
        kind, key = self.random.randrange(20), self.random.randrange(100)
        if kind == 0:
            self.leases.append(self.random.randrange(1, 1 << 62))
            self.both("lease/grant", {"ID": self.leases[-1], "TTL": 1000 + key})
        elif kind == 1 and len(self.leases) > 2:
            # A lease that expires before the archiver can query it has no known TTL.
            for writer in self.writers:
                writer.wait_until_safe()
            return self.both("lease/revoke", {"ID": self.leases.pop(0)})
        elif kind == 2:
            return self.both("kv/deleterange", {"key": encoded(f"key/{key:02}"), "range_end": encoded(f"key/{key + 5:02}")})
        elif kind < 6:
            return self.both("kv/txn", {"success": [{"request_put": self.random_put(k)} for k in self.random.sample(range(100), 7)]})
        return self.both("kv/put", self.random_put(key))

    def test_both_archives_restore_to_the_same_contents(self):
        e2e.wait_until(lambda: self.node.cluster(), "the node serves")
        self.writers = []
        self.both("auth/role/add", {"name": "before"})
        for _ in range(REQUESTS // 4):
            self.change()
        targets = [self.disk_directory() / "archive" for _ in range(2)]
        self.writers = [Archiver(self, *pair).wait_for_base_backups(1) for pair in zip(targets, (self.etcd.endpoint, self.node.endpoint()))]
        revisions = [self.change() for _ in range(REQUESTS // 2)]
        self.etcd.end()
        self.etcd.start()
        self.both("auth/role/add", {"name": "later"})
        self.writers[1].wait_for_base_backups(2)  # the etcd is asked only once a minute
        revisions += [self.change() for _ in range(REQUESTS // 4)]
        for writer in self.writers:
            writer.wait_until_safe().stop()

        for revision in (revisions[0], revisions[len(revisions) // 2], revisions[-1]):
            nodes = [self.restored(target, f"--revision={revision}") for target in targets]
            expected = contents(self.etcd, revision)
            for node in nodes:
                self.assertEqual(contents(node), expected)
            for lease in {kv["lease"] for kv in expected if "lease" in kv}:
                ttls = {call(node, "lease/timetolive", {"ID": lease})["grantedTTL"] for node in nodes}
                self.assertEqual([int(ttl) >= 1000 for ttl in ttls], [True])
        roles = [call(node, "auth/role/list", {})["roles"] for node in nodes]
        self.assertEqual((roles[0][0], roles[1]), ("before", ["before", "later"]))
        for target in targets:
            self.assertEqual(len(self.check(target)["spans"]), 1)
        for target, endpoint in zip(targets, (self.etcd.endpoint, self.node.endpoint())):
            self.assertIn("restore drill passed", self.succeeds("archive", "check", target, "--restore", f"--endpoints={endpoint}"))

    def test_only_the_archivers_query_about_users_enters_etcds_log(self):
        """Each entry costs every member an fsync, and one of a kind that an older member doesn't know would crash that member."""
        target, endpoints = self.disk_directory() / "archive", f"--endpoints={self.etcd.endpoint}"
        put(self.etcd, "leased", lease=call(self.etcd, "lease/grant", {"ID": 7, "TTL": 1000})["ID"])

        def log_index():
            return call(self.etcd, "maintenance/status", {})["raftIndex"]

        e2e.wait_until(lambda: b"not_decided" not in e2e.Client(self.etcd.api_host, self.etcd.api_port).request("GET", "/version").body, "etcd has started")
        before = log_index()
        Archiver(self, target, self.etcd.endpoint).wait_until_safe().stop()
        self.assertIn("restore drill passed", self.succeeds("archive", "check", target, "--restore", endpoints))
        self.succeeds("backup", self.directory() / "backup", endpoints)
        self.assertEqual(int(log_index()), int(before) + 1)

    def test_a_deleted_user_stays_deleted(self):
        target, etcd = self.disk_directory() / "archive", self.etcd
        for name in "deleted", "kept":
            call(etcd, "auth/user/add", {"name": name, "options": {"no_password": True}})
        writer = Archiver(self, target, etcd.endpoint).wait_for_base_backups(1)
        call(etcd, "auth/user/delete", {"name": "deleted"})
        revision, at = put(etcd, "secret"), next_second()
        put(etcd, "later")
        e2e.wait_until(lambda: writer.log().count("base backup completed") > 1, "the archiver notices", 60 + e2e.WAIT_S, 1)
        writer.stop()

        for flags in [], [f"--revision={revision}"], [f"--at={at}"]:
            self.take_etcd_back(target, *flags)
            self.assertEqual(call(etcd, "auth/user/list", {})["users"], ["kept"], flags)

    def test_a_running_archiver_waits_at_an_empty_target_although_etcd_keeps_no_record(self):
        target = self.disk_directory() / "archive"
        writer = Archiver(self, target, self.etcd.endpoint).wait_until_safe()
        target.rename(target.with_name("share"))
        target.mkdir()
        writer.wait_until(lambda: put(self.etcd, "busy") and "restart the archiver" in writer.log(), "it waits").stop()
        self.assertEqual(list(target.iterdir()), [])
        Archiver(self, target, self.etcd.endpoint).wait_until_safe().stop()

    def test_an_undo_notices_that_the_etcd_was_wiped_although_it_has_the_same_id(self):
        target, etcd = self.disk_directory() / "archive", self.etcd
        writer = Archiver(self, target, etcd.endpoint).wait_for_base_backups(1)
        then = max(put(etcd, f"/registry/{path}") for path in ("clusterroles/admin", "namespaces/shop", "secrets/shop/key"))
        writer.wait_until_safe().stop()
        etcd.end()
        shutil.rmtree(etcd.directory)
        etcd.start()

        # First the revision is too low. Then a key is older than that revision, but isn't in the archive.
        for paths in [], ["apiservices/new", *["leases/a/b"] * 5]:
            for path in paths:
                put(etcd, f"/registry/{path}")
            before = contents(etcd)
            for what in "--namespace=shop", "/registry/":
                done = e2e.coracle("undo", what, f"--rev={then}", "--yes", f"--archive={target}", f"--endpoints={etcd.endpoint}")
                self.assertRegex(done.stderr, "nothing was changed: .* another history")
            self.assertEqual(contents(etcd), before)
        self.succeeds("undo", "--namespace=shop", f"--rev={then}", "--yes", "--timeline=1", f"--archive={target}", f"--endpoints={etcd.endpoint}")

    def test_a_restore_with_a_small_bump_is_distinguished_from_a_compaction(self):
        target, etcd = self.disk_directory() / "archive", self.etcd
        put(etcd, "before")
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        call(etcd, "kv/compaction", {"revision": max(put(etcd, "missed") for _ in range(20)), "physical": True})
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()

        etcd.process.terminate()
        etcd.process.wait()
        database = shutil.copy(etcd.directory / "member/snap/db", self.directory())
        shutil.rmtree(etcd.directory)
        same_id = [flag for flag in etcd.command[1:] if flag.startswith(("--data-dir", "--initial-"))]
        bump = ("--skip-hash-check", "--bump-revision=100", "--mark-compacted")
        subprocess.run([etcd.programs / "etcdutl", "snapshot", "restore", database, *same_id, *bump], capture_output=True, check=True)
        etcd.start()
        self.assertIn("restored or wiped since", Archiver(self, target, etcd.endpoint).wait_for_failure())

        writer = Archiver(self, target, etcd.endpoint, "--new-timeline=2").wait_for_base_backups(1)
        put(etcd, "after")
        writer.wait_until_safe().stop()
        self.assertEqual(contents(self.restored(target)), contents(etcd))

    def watch_count(self):
        """Returns how many watch streams the etcd has served."""
        metrics = e2e.run("curl", "--silent", "--noproxy", "*", f"http://{self.etcd.endpoint}/metrics")
        return int(re.search(r'^grpc_server_started_total{grpc_method="Watch".* (\d+)$', metrics, re.M)[1])

    def test_a_failed_download_is_canceled_at_once(self):
        """etcd holds a read transaction for an open snapshot. A defragmentation would wait for that, and block all writes meanwhile."""
        put(self.etcd, "large", e2e.incompressible(1_000_000))
        for _ in range(40):
            put(self.etcd, "large", "", ignore_value=True)
        small_files = "sh", "-c", 'trap "" XFSZ; exec prlimit --fsize=1000000 "$@"', "sh"
        writer = Archiver(self, self.disk_directory() / "archive", self.etcd.endpoint, prefix=small_files)
        writer.wait_until(lambda: "base backup failed" in writer.log(), "the download fails")

        def open_snapshots():
            metrics = e2e.run("curl", "--silent", "--noproxy", "*", f"http://{self.etcd.endpoint}/metrics")
            counts = re.findall(r'^grpc_server_(started|handled)_total{.*grpc_method="Snapshot".* (\d+)$', metrics, re.M)
            return sum(int(count) * (1 if kind == "started" else -1) for kind, count in counts)

        writer.wait_until(lambda: not any(open_snapshots() for _ in range(10)), "no snapshot is open between two attempts")

    def test_a_backlog_is_read_in_fragments_although_it_exceeds_the_archivers_memory(self):
        target, etcd, prefix = self.disk_directory() / "archive", self.etcd, self.cgroup_prefix(64 << 20)
        put(etcd, "large", e2e.incompressible(1_000_000))
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        for _ in range(100):
            last = put(etcd, "large", "", ignore_value=True)

        watch_count = self.watch_count()
        Archiver(self, target, etcd.endpoint, prefix=prefix).wait_until_safe().stop()
        self.assertLessEqual(self.watch_count(), watch_count + 2, "one with fragments, and one afterward")
        self.assertEqual([span["last_revision"] for span in self.check(target)["spans"]], [last])

    def test_a_backlog_is_not_requested_again_if_a_member_dies_while_it_sends_it(self):
        """The backlog may be what has killed it. The first endpoint plays that member, and the second one the next."""
        target, etcd = self.disk_directory() / "archive", self.etcd
        first = put(etcd, "large", e2e.incompressible(100_000))
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        for _ in range(100):
            last = put(etcd, "large", "", ignore_value=True)

        def die_at_the_first_events(client, server, data):
            server.sendall(data)
            sent_bytes = 0
            while sent_bytes < 10_000:
                for end in select.select([client, server], [], [])[0]:
                    data = end.recv(4096)
                    (client if end is server else server).sendall(data)
                    sent_bytes += len(data)
            raise ConnectionError

        dying = e2e.Interceptor(etcd, "Watch/Watch", die_at_the_first_events)
        writer = Archiver(self, target, f"{dying.endpoint},{etcd.endpoint}").wait_until_safe()
        writer.stop()
        self.assertIn("etcd failed while it sent the backlog", writer.log())
        self.assertEqual([span["last_revision"] for span in self.check(target)["spans"]], [first, last])

    def test_a_backlog_is_not_requested_a_third_time_if_two_members_stall(self):
        """All endpoints but the last respond to pings and reads, and never send the backlog. The archiver waits a minute for each that it asks."""
        target, etcd = self.disk_directory() / "archive", self.etcd
        first = put(etcd, "large", e2e.incompressible(10_000))
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        for _ in range(100):
            last = put(etcd, "large", "", ignore_value=True)

        def withhold_the_events(client, server, data):
            server.sendall(data)
            server.setblocking(True)  # or MSG_WAITALL has no effect
            stalled_streams = set()
            while True:
                for end in select.select([client, server], [], [])[0]:
                    data = end.recv(65536) if end is client else end.recv(9, socket.MSG_WAITALL)  # the header of an HTTP/2 frame
                    if not data:
                        raise ConnectionError
                    if end is client:
                        server.sendall(data)
                        continue
                    size, stream = int.from_bytes(data[:3], "big"), data[5:]
                    data += server.recv(size, socket.MSG_WAITALL) if size else b""
                    if size > 5000:
                        stalled_streams.add(stream)
                    if stream not in stalled_streams:
                        client.sendall(data)

        stalling = [e2e.Interceptor(etcd, "Watch/Watch", withhold_the_events).endpoint for _ in range(4)]
        writer = Archiver(self, target, ",".join([*stalling, etcd.endpoint]))
        e2e.wait_until(lambda: writer.metric("safe_revision") == last, "it has caught up", 130 + e2e.WAIT_S, 1)
        writer.stop()
        self.assertEqual(writer.log().count("the node isn't responding"), 2, writer.log())
        self.assertEqual([span["last_revision"] for span in self.check(target)["spans"]], [first, last])

    def test_a_revision_in_several_fragments_is_archived(self):
        target, etcd, prefix = self.disk_directory() / "archive", self.etcd, self.cgroup_prefix(64 << 20)
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        for number in range(70):
            put(etcd, f"large/{number}" + "k" * 50_000)
        call(etcd, "kv/deleterange", {"key": encoded("large/"), "range_end": encoded("large0")})

        Archiver(self, target, etcd.endpoint, prefix=prefix).wait_until_safe().stop()
        self.assertEqual(len(self.check(target)["spans"]), 1)
        self.assertEqual(contents(self.restored(target)), [])

    def put_small_keys(self):
        """Returns a request that deletes them. etcd needs minutes to split its events into fragments."""
        for first in range(0, 60_000, 125):
            call(self.etcd, "kv/txn", {"success": [{"request_put": {"key": encoded(f"small/{key:044}")}} for key in range(first, first + 125)]})
        return {"key": encoded("small/"), "range_end": encoded("small0")}

    def test_a_delete_of_many_small_keys_is_archived_at_once(self):
        target, keys = self.disk_directory() / "archive", self.put_small_keys()
        writer = Archiver(self, target, self.etcd.endpoint).wait_until_safe()
        watch_count = self.watch_count()
        call(self.etcd, "kv/deleterange", keys)
        writer.wait_until_safe().stop()
        self.assertLessEqual(self.watch_count(), watch_count + 1, "the first watch may have begun after the count")
        self.assertEqual(len(self.check(target)["spans"]), 1)

    def test_a_delete_of_many_small_keys_in_a_backlog_leaves_no_gap(self):
        target, keys = self.disk_directory() / "archive", self.put_small_keys()
        Archiver(self, target, self.etcd.endpoint).wait_until_safe().stop()
        call(self.etcd, "kv/deleterange", keys)
        last = max(put(self.etcd, "later") for _ in range(100))

        writer = Archiver(self, target, self.etcd.endpoint)
        e2e.wait_until(lambda: writer.metric("safe_revision") == last, "it has caught up", 120 + e2e.WAIT_S, 1)
        writer.stop()
        self.assertEqual([span["last_revision"] for span in self.check(target)["spans"]], [last])

    def test_the_mirror_copies_all_keys_again_if_its_backlog_is_too_large(self):
        etcd = self.etcd
        etcd.end()
        etcd.command.append("--max-request-bytes=10000000")
        etcd.start()
        e2e.wait_until(lambda: self.node.cluster(), "the node serves")

        def mirror_until_equal():
            command = [e2e.BINARY, "mirror", self.node.endpoint(), f"--endpoints={etcd.endpoint}"]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as mirror:
                self.addCleanup(mirror.kill)
                compare = "compare", self.node.endpoint(), f"--endpoints={etcd.endpoint}", "--values-only"
                e2e.wait_until(lambda: mirror.poll() is not None or e2e.coracle(*compare).returncode == 0, "the keys are mirrored", 3 * e2e.WAIT_S, 1)
                self.assertIsNone(mirror.poll())
                mirror.terminate()
                return mirror.stderr.read()

        put(etcd, "before")
        mirror_until_equal()
        put(etcd, "large", "v" * 9_000_000)
        for _ in range(120):
            put(etcd, "large", "", ignore_value=True)
        put(etcd, "large", "small")
        self.assertIn("don't fit into one response", mirror_until_equal())

    def test_a_base_backup_has_the_revision_of_a_deletion_that_was_compacted(self):
        target, etcd = self.disk_directory() / "archive", self.etcd
        put(etcd, "kept")
        put(etcd, "deleted")
        revision = int(call(etcd, "kv/deleterange", {"key": encoded("deleted")})["header"]["revision"])
        call(etcd, "kv/compaction", {"revision": revision, "physical": True})
        Archiver(self, target, etcd.endpoint).wait_until_safe().stop()
        self.assertEqual([span["first_revision"] for span in self.check(target)["spans"]], [revision])

    def take_etcd_back(self, target, *flags, etcdutl_flags=()):
        """Returns the revision at which the etcd starts."""
        etcd, file = self.etcd, self.directory() / "restore.db"
        self.succeeds("backup", file, f"--archive={target}", "--format=etcd", *flags)
        self.assertEqual({path: path.stat().st_mode & 0o777 for path in file.parent.iterdir()}, {file: 0o600})
        etcd.end()
        shutil.rmtree(etcd.directory)
        identity = [flag for flag in etcd.command[1:] if flag.startswith(("--data-dir", "--initial-"))]
        e2e.run(etcd.programs / "etcdutl", "snapshot", "restore", file, *identity, *etcdutl_flags)
        return int(call(etcd.start(), "kv/range", {"key": encoded("any")})["header"]["revision"])

    def assert_watch_is_canceled(self, last_seen):
        watch = [self.programs / "etcdctl", f"--endpoints={self.etcd.endpoint}", "watch", "color", f"--rev={last_seen + 1}"]
        self.assertIn("required revision has been compacted", subprocess.run(watch, capture_output=True, text=True, timeout=e2e.WAIT_S).stderr)

    def test_an_etcd_goes_back_to_a_second_and_its_watchers_notice(self):
        target, etcd = self.disk_directory() / "archive", self.etcd
        call(etcd, "auth/user/add", {"name": "ann", "options": {"no_password": True}})
        put(etcd, "color", "red")
        writer = Archiver(self, target, etcd.endpoint).wait_for_base_backups(1)
        put(etcd, "color", "green" * 1000)
        good = put(etcd, "session", lease=call(etcd, "lease/grant", {"ID": 7, "TTL": 1000})["ID"])
        writer.wait_until_safe()
        expected, at = contents(etcd), f"--at={next_second()}"
        put(etcd, "color", "wrong")
        writer.wait_until_safe().stop()

        # The archive knows neither the last change, nor that there was a first restore.
        for _ in range(2):
            last_seen = put(etcd, "color", "never archived")
            self.assertGreater(self.take_etcd_back(target, at), last_seen)
            self.assertEqual(contents(etcd), expected)
            self.assert_watch_is_canceled(last_seen)
        self.assertEqual(call(etcd, "auth/user/list", {})["users"], ["ann"])
        self.assertEqual(call(etcd, "lease/timetolive", {"ID": 7})["grantedTTL"], "1000")

        revoked = call(etcd, "lease/revoke", {"ID": 7})["header"]["revision"]
        call(etcd, "kv/compaction", {"revision": revoked, "physical": True})
        etcd.end()
        self.assertEqual(contents(etcd.start()), expected[:1])

        self.succeeds("backup", target.with_name("point.snap"), f"--archive={target}", at)
        self.assertEqual(contents(self.restored(target.with_name("point.snap"))), expected)

        # An operator's own bump may take a timeline far ahead of the clock.
        bump = 10**15
        self.assertEqual(self.take_etcd_back(target, at, "--keep-revisions", etcdutl_flags=[f"--bump-revision={bump}", "--mark-compacted"]), good + bump)
        Archiver(self, target, etcd.endpoint, "--new-timeline=2").wait_for_base_backups(1).stop()
        last_seen = put(etcd, "color", "never archived")
        self.take_etcd_back(target, f"--revision={good}")
        self.assertEqual(contents(etcd), expected)
        self.assert_watch_is_canceled(last_seen)
