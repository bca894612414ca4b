#!/usr/bin/env python3
"""Tests `coracle archive` with a real S3 server behind a fault-injecting proxy, while the archiver, the leader and the server are killed.

 CORACLE_TEST_MINUTES=N  the length of the long version of the kill test; the default is 60
"""

# suite: nightly
# needs: go

import bisect
import collections
import itertools
import json
import math
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time

from support import cluster as e2e
from support import s3_servers
from support.archiver import Archiver, append_idle_files
from support.foreign_files import ARCHIVE_NAMES, ForeignFiles

TARGET = "s3://backups/prod"
KILL_SECONDS = 15 if e2e.QUICK else 60 * float(os.environ.get("CORACLE_TEST_MINUTES", "60"))
PROMISE_S = 2
KEEP_S = 120
BATCH = 100  # puts with the same prefix

Put = collections.namedtuple("Put", "key value revision sent acknowledged")


class Writer(threading.Thread):
    """Puts new keys, one at a time, and deletes them some batches later. So any state has the last BATCH puts."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.puts, self.stops = cluster, [], threading.Event()

    def send(self, *request):
        try:
            with random.choice(self.cluster.nodes).client(1.0) as client:
                response = client.request(*request)
            return response.json()["revision"] if response.status == 200 else None
        except e2e.Unavailable:
            return None

    def run(self):
        for number in itertools.count():
            if self.stops.wait(0.04):
                return
            batch, index = divmod(len(self.puts), BATCH)
            key, value, sent = f"{batch}/{number}", random.randbytes(random.choice((4, 400))).hex(), time.time()
            if revision := self.send("POST", "/v1/data", {"k": key, "v": value}):
                self.puts.append(Put(key, value, revision, sent, time.time()))
            if index % 25 == 0:
                self.send("DELETE", f"/v1/data?prefix={batch - 2}/")

    def stop(self):
        self.stops.set()
        self.join()

    def first_after(self, revision):
        """Returns the oldest acknowledged put that this revision lacks, or None."""
        index = bisect.bisect(self.puts, revision, key=lambda put: put.revision)
        return self.puts[index] if index < len(self.puts) else None


class ArchiveTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.work_dir = self.directory()
        self.server = s3_servers.Server(self)
        self.front = s3_servers.FailingServer(self, self.server)
        self.key = self.work_dir / "key"
        self.key.write_text(random.randbytes(32).hex() + "\n")
        self.ports = e2e.free_ports(2)  # of restored nodes
        self.archiver, self.log = None, self.work_dir / "archiver.log"

    def start_cluster(self, size):
        self.source = self.cluster(size).start()
        self.source.wait_until_writable()

    def start_archiver(self, *flags):
        command = [e2e.BINARY, "archive", TARGET, f"--key-file={self.key}", f"--endpoints={self.source.endpoints()}", *flags]
        with open(self.log, "ab") as log:
            self.archiver = subprocess.Popen(command, stderr=log, env={**e2e.clean_environment(), **self.front.environment})
        e2e.kill_at_exit(self.archiver)

    def kill_archiver(self):
        self.assertIsNone(self.archiver.poll(), self.log.read_text()[-4000:])
        self.archiver.kill()
        self.archiver.wait()

    def tearDown(self):
        if self.archiver is None:
            return
        self.archiver.kill()
        self.archiver.wait()
        self.assertNotRegex(self.log.read_text(), f"Sanitizer|runtime error|{re.escape(s3_servers.SECRET)}")

    def restore(self, *flags, target=TARGET, through=None):
        """Returns the restored revision, or 0, and the errors."""
        shutil.rmtree(self.work_dir / "restored", ignore_errors=True)
        node = ("--id=restored", f"--data-dir={self.work_dir}/restored/data", "--keep-revisions", f"--key-file={self.key}")
        done = e2e.coracle("restore", target, *node, *flags, environment=(through or self.server).environment)
        self.assertIn(done.returncode, (0, 1), done.stderr)
        return 0 if done.returncode else int(re.search(r"changes up to revision (\d+)", done.stdout)[1]), done.stderr

    def wait_until_safe(self, revision):
        def is_safe():
            self.assertIsNone(self.archiver.poll(), self.log.read_text()[-4000:])
            return self.restore()[0] >= revision

        try:
            e2e.wait_until(is_safe, f"revision {revision} in the archive", interval=0.25)
        except e2e.TimedOut as error:
            self.fail(f"{error}\n{self.restore()[1]}{self.log.read_text()[-4000:]}")

    def keys_of(self, node, revision):
        def listed():
            node.assert_alive()
            try:
                response = node.request("GET", f"/v1/data?limit=10000&revision={revision}")
            except e2e.Unavailable:
                return None
            return response.status < 500 and response

        response = e2e.wait_until(listed, f"the keys of {node.name}")
        self.assertEqual(response.status, 200, response)
        return response.json()["data"]

    def assert_restores(self, revision, through=None):
        """A node restored to this revision must match the cluster at that revision. Returns the values by key."""
        found, errors = self.restore(f"--revision={revision}", through=through)
        self.assertEqual(found, revision, errors)
        api, rpc = self.ports
        flags = [f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("restored", self.work_dir / "restored", ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        node.start()
        try:
            keys = self.keys_of(node, revision)
        finally:
            node.end()
        self.assertEqual(keys, self.keys_of(self.source.running()[0], revision))
        return {record["k"]: record["v"] for record in keys}

    def check(self, *flags):
        return e2e.coracle("archive", "check", TARGET, *flags, environment=self.server.environment)

    def assert_intact(self):
        """The archive must have no corruption and no gap."""
        done = self.check("--json", f"--key-file={self.key}")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        spans = json.loads(done.stdout)["spans"]
        self.assertEqual([span["gap_before"] for span in spans[1:] if "--keep" not in span["gap_before"]], [])

    def put(self, key, value):
        return self.source.nodes[0].request("POST", "/v1/data", {"k": key, "v": value}).json()["revision"]

    def test_foreign_objects_are_ignored_and_kept(self):
        prefix = self.server.bucket / "prod"
        neighbors = [self.server.bucket / name / "changes-000000000001" for name in ("", "prod2")]
        foreign = ForeignFiles(self, "file", [*(prefix / name for name in ARCHIVE_NAMES), *neighbors])
        self.start_cluster(1)
        self.start_archiver("--copy-every=1s", "--keep=1s")
        e2e.wait_until(lambda: self.put("key", "value") and "removed expired files" in self.log.read_text(), "objects expire")
        self.wait_until_safe(self.put("key", "last"))
        foreign.assert_untouched()

    def test_old_objects_that_are_cold_or_locked_stop_nothing(self):
        self.start_cluster(1)
        self.start_archiver("--copy-every=1s", "--keep=1s")
        prefix, locked = self.server.bucket / "prod", "changes-000000000001"

        def reject(method, path):
            if method == "GET" and path.endswith("archive-id") and (prefix / locked).exists():
                return 403, "InvalidObjectState", "it is in cold storage"
            return (403, "AccessDenied", "it has a legal hold") if method == "DELETE" and path.endswith(locked) else None

        self.front.choose = reject
        first_copy = e2e.wait_until(lambda: min(prefix.glob("copy-*"), default=None), "a base backup")
        e2e.wait_until(lambda: not first_copy.exists(), "the first copy expires")
        revision = self.put("key", "value")
        self.wait_until_safe(revision)
        self.kill_archiver()
        self.assertIn("legal hold", self.log.read_text())
        self.assertIn("key", self.assert_restores(revision, through=self.front))

    def test_files_are_merged_although_the_retention_boundary_is_cold(self):
        self.start_cluster(1)
        prefix, endpoints = self.server.bucket / "prod", self.source.endpoints()
        Archiver(self, prefix, endpoints, "--copy-every=1s").wait_for_base_backups(4).stop()
        append_idle_files(prefix, 300)

        def reject_older_backups(method, path):
            is_cold = method == "GET" and "/copy-" in path and not path.endswith(max(prefix.glob("copy-*")).name)
            return (403, "InvalidObjectState", "it is in cold storage") if is_cold else None

        self.front.choose = reject_older_backups
        writer = Archiver(self, TARGET, endpoints, "--copy-every=1s", "--keep=2s", environment=self.front.environment)
        writer.wait_until(lambda: "maintenance failed" in writer.log(), "the boundary can't be verified")
        writer.wait_until(lambda: any(prefix.glob("merged-*")), "files are merged")

    def test_a_new_archive_needs_a_key_or_a_flag_and_an_emptied_bucket_is_noticed(self):
        """The server denies access to missing objects, as older Ceph does with a policy for one prefix."""
        self.start_cluster(1)
        prefix, endpoints = self.server.bucket / "prod", self.source.endpoints()

        def deny_missing(method, path):
            is_missing = method == "GET" and path.startswith("/backups/prod/") and not (prefix / path.split("/")[-1]).exists()
            return (403, "AccessDenied", "denied") if is_missing else None

        def start(*flags):
            return Archiver(self, TARGET, endpoints, *flags, environment=self.front.environment)

        self.front.choose = deny_missing
        self.assertRegex(start().wait_for_failure(), "needs a key.*--key-file.*--no-encryption")
        self.assertEqual(list(prefix.glob("*")), [])
        start("--no-encryption").wait_until_safe().stop()

        writer = start().wait_until_safe()
        writer.wait_until(lambda: "safe" in e2e.coracle("archive", "list", f"--endpoints={endpoints}").stdout, "the cluster has a record")
        prefix.rename(self.work_dir / "emptied")
        writer.wait_until(lambda: self.put("key", "value") and writer.metric("target_empty"), "it waits")
        self.assertEqual(e2e.coracle("archive", "forget", TARGET, f"--endpoints={endpoints}").returncode, 0)
        self.assertIn("needs a key", writer.wait_for_failure())

    def start_restore(self):
        """Returns a restore through the proxy, once it has reported a retry."""
        command = [e2e.BINARY, "backup", self.work_dir / "restored.snap", f"--archive={TARGET}", f"--key-file={self.key}"]
        environment = e2e.clean_environment() | self.front.environment
        restore = self.enterContext(subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
        self.addCleanup(restore.kill)
        self.assertRegex(restore.stderr.readline(), r"503 SlowDown \(planned\); retrying for up to \d\d\d s$")
        return restore

    def test_a_restore_outlasts_throttling_but_not_a_signal_or_a_permanent_error(self):
        self.start_cluster(1)
        self.start_archiver()
        self.wait_until_safe(self.put("key", "value"))
        self.kill_archiver()

        def throttle():
            self.front.choose = lambda _, path: "503" if "/copy-" in path else None

        throttle()
        restore = self.start_restore()
        restore.send_signal(signal.SIGINT)
        self.assertEqual(restore.wait(e2e.WAIT_S), -signal.SIGINT)

        for rejection in (403, "AccessDenied", "planned"), (403, "AccessDenied", "Transaction cap exceeded"):
            throttle()
            restore = self.start_restore()
            self.front.choose = lambda *_: rejection
            self.assertEqual(restore.wait(e2e.WAIT_S), 1)
        self.assertEqual(list(self.work_dir.glob("*restored.snap*")), [])

        throttle()
        restore = self.start_restore()
        self.front.plan()
        self.assertEqual(restore.wait(e2e.WAIT_S), 0)

    def test_an_archiver_reports_a_request_that_hangs_and_still_stops(self):
        self.start_cluster(1)
        metrics = self.work_dir / "metrics"
        self.start_archiver(f"--metrics-file={metrics}")
        self.wait_until_safe(self.put("key", "value"))
        self.front.choose = lambda *_: "silent"
        self.put("key", "changed")

        def reported():
            return e2e.coracle("archive", "list", f"--endpoints={self.source.endpoints()}").stdout

        e2e.wait_until(lambda: "retrying for up to" in reported(), "the cluster knows of the problem", interval=0.5)
        e2e.wait_until(lambda: "errors_total 0" not in metrics.read_text(), "the metrics count the failure")
        self.assertIn("a request to the target failed", self.log.read_text())
        self.archiver.terminate()
        self.assertEqual(self.archiver.wait(e2e.WAIT_S), 1)
        self.assertIn("timed out writing the last changes", self.log.read_text())

    def test_a_full_bucket_loses_nothing(self):
        self.start_cluster(1)
        self.start_archiver()
        self.wait_until_safe(self.put("before", "nobody may read this"))
        self.front.choose = lambda method, path: "full" if method == "PUT" else None
        revision = self.put("meanwhile", "nobody may read this")
        e2e.wait_until(lambda: "free up space in the bucket" in self.log.read_text(), "a warning")
        self.assertLess(self.restore()[0], revision)
        self.front.plan()
        self.wait_until_safe(revision)
        self.assertIn("meanwhile", self.assert_restores(revision))
        self.kill_archiver()
        self.assert_intact()

        for file in (self.server.bucket / "prod").glob("c*"):
            self.assertNotIn(b"nobody may read", file.read_bytes())
        self.assertIn("pass the archive's key with --key-file", self.check().stderr)
        (self.work_dir / "other").write_text("77" * 32)
        self.assertIn("encrypted with another key", self.check(f"--key-file={self.work_dir}/other").stderr)
        (copy,) = (self.server.bucket / "prod").glob("copy-*")
        os.truncate(copy, copy.stat().st_size - 1)
        self.assertRegex(self.check(f"--key-file={self.key}").stdout, f"{copy.name}.*truncated")

    def check_puts(self, puts):
        for first in range(0, len(puts), BATCH):
            part = puts[first : first + BATCH]
            for end in {random.randrange(len(part)), len(part) - 1}:
                restored = self.assert_restores(part[end].revision, through=self.front)
                for put in part[: end + 1]:
                    self.assertEqual(restored.get(put.key), put.value, put)

    def check_second(self, writer, second):
        """Returns True if a restore to this second has every put that was acknowledged at least PROMISE_S earlier."""
        revision, errors = self.restore(time.strftime("--at=%Y-%m-%dT%H:%M:%SZ", time.gmtime(second)))
        if not revision:
            lag = f"the checks are {time.time() - second:.0f} s behind, and the archive retains {KEEP_S} s"
            self.assertIn("no archiver was connected to the cluster", errors, lag)
            return False
        index = bisect.bisect(writer.puts, revision, key=lambda put: put.revision)
        if index > 0:  # the archiver may have been killed before it had the first put
            self.assertLess(writer.puts[index - 1].sent, second, "a change from after the recovery target")
        missing = writer.first_after(revision)
        is_exact = missing is None or missing.acknowledged >= second - PROMISE_S
        self.assertTrue(is_exact or "later changes may be missing" in errors, f"{second} lacks {missing} without a warning")
        return is_exact

    def kill(self, writer, victims):
        """Kills the victims at once, and restarts them. Returns the age of the oldest change that was missing from the archive."""
        leader = self.source.wait_for_leader()
        killed = time.time()
        for victim in victims:
            {"archiver": self.kill_archiver, "leader": leader.kill, "server": self.server.kill}[victim]()
        missing = None
        if victims != ["leader"]:  # the archive isn't changing, so its objects can be read as files
            revision, errors = self.restore(target=self.server.bucket / "prod")
            self.assertTrue(revision, errors)
            missing = writer.first_after(revision)
        for victim in victims:
            time.sleep(random.uniform(0, 1))
            {"archiver": lambda: self.start_archiver(*self.flags), "leader": leader.start, "server": self.server.start}[victim]()
        return max(0, killed - missing.acknowledged) if missing else 0

    def test_kills(self):
        """Restores each acknowledged put by revision, and each second by time. The recovery point objective of two seconds needs a host that keeps up, so
        only the long version enforces it."""
        self.start_cluster(3)
        self.flags = [f"--keep={KEEP_S}s", f"--copy-every={5 if e2e.QUICK else 30}s"]
        self.start_archiver(*self.flags)
        self.wait_until_safe(self.put("first", "1"))
        self.front.choose = lambda *_: random.choice(s3_servers.TRANSIENT_FAULTS) if random.random() < 0.04 else None
        writer = Writer(self.source)
        writer.start()
        self.addCleanup(writer.stop)
        e2e.wait_until(lambda: writer.puts, "a put")

        all_victims = ["archiver", "leader", "server"]
        kills, losses, missed, downtime = collections.Counter(), [], [], set()
        checked_count, first_second = 0, math.ceil(time.time()) + 1
        second, end = first_second, time.monotonic() + KILL_SECONDS
        for victim in itertools.cycle(all_victims):
            if len(kills) == len(all_victims) and time.monotonic() > end:
                break
            time.sleep(random.uniform(0, 3))
            began = time.time()
            victims = [victim, *(other for other in all_victims if other != victim and random.random() < 0.2)]
            losses.append(self.kill(writer, victims))
            if random.random() < 0.3:  # once more, while they recover
                time.sleep(random.uniform(0, 0.5))
                victims.append(random.choice(all_victims))
                self.kill(writer, victims[-1:])
            kills.update(victims)

            restarted = time.time()
            e2e.wait_until(lambda: writer.puts[-1].sent > restarted, "a put after the kills")
            puts = writer.puts[checked_count:]
            self.wait_until_safe(puts[-1].revision)
            if "archiver" in victims:  # it has a second to start
                downtime.update(range(math.ceil(began), math.ceil(restarted) + 1))
            self.check_puts(puts)
            checked_count += len(puts)
            while second <= puts[-1].sent:
                if not self.check_second(writer, second) and second not in downtime:
                    missed.append(f"{second - began:.1f} s after the kill of {victims}")
                second += 1
        self.kill_archiver()
        self.assert_intact()

        late = [round(loss, 2) for loss in losses if loss > PROMISE_S]
        print(f"\nkills: {dict(kills)}; {checked_count} puts restored by revision; a kill lost {max(losses):.2f} s at most")
        print(f"{second - first_second} seconds restored by time; {len(missed)} were inexact though the archiver ran")
        if not e2e.QUICK:
            self.assertEqual((late, missed), ([], []))


if __name__ == "__main__":
    e2e.main()
