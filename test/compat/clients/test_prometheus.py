#!/usr/bin/env python3
"""Tests the alerts of deploy/prometheus and the dashboard of deploy/grafana. Prometheus' own promtool evaluates them with the
metrics of real nodes.

An alert may need ten minutes. The test doesn't wait for them: each scrape counts as a minute. So the cause of an
alert is created again and again, with a scrape after each time.
"""

# suite: nightly
# needs: promtool

import json
import pathlib
import re
import shutil
import subprocess
import tempfile
import threading
import time
import unittest
import unittest.mock

from support import archiver
from support import backup_reports as reports
from support import cluster as e2e
from support.slow_disks import SlowDisks

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
DEPLOY = REPOSITORY / "deploy/prometheus"
ALERTS = (DEPLOY / "alerts.yaml").read_text()
PROMTOOL = shutil.which("promtool") or str(REPOSITORY / "build/promtool/usr/bin/promtool")
DASHBOARD = (REPOSITORY / "deploy/grafana/coracle.json").read_text()
METRICS = set(re.findall(r"\b(?:etcd|grpc_server|coracle|process)_\w+", ALERTS + DASHBOARD))
JOB = "coracle-etcd"
STEADY = {"election-timeout": 5000}  # a stall of a busy machine causes no election, which could fail a request


def metrics_of(node):
    """Returns None if the node doesn't respond."""
    try:
        return node.metrics() if node.running() else None
    except e2e.Unavailable:
        return None


class Recording:
    """The data that Prometheus would have stored about some nodes: for each series a value, or none, for each minute."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.minutes = 0
        self.series = {}

    def note(self, series, node, value):
        name, _, labels = series.partition("{")
        labels = labels.rstrip("}")
        key = f'{name}{{job="{JOB}",instance="{node.name}"{"," if labels else ""}{labels}}}'
        values = self.series.setdefault(key, [])
        values += ["_"] * (self.minutes - len(values)) + [repr(value)]

    def scrape(self, node):
        return metrics_of(node)

    def minute(self, days_later=0):
        """`days_later` is added to the ages that the nodes report."""
        for node in self.nodes:
            found = self.scrape(node)
            self.note("up", node, 0 if found is None else 1)
            for series, value in (found or {}).items():
                if series.partition("{")[0] in METRICS:
                    self.note(series, node, value + days_later * 86400 * ("_age_seconds" in series))
        self.minutes += 1
        for values in self.series.values():  # Prometheus ends a series as soon as a scrape lacks it
            if len(values) == self.minutes - 1 and values[-1] != "stale":
                values.append("stale")

    def judge(self, selector, alerts):
        """Returns "" if exactly these alerts fired among those that the selector matches. Otherwise returns promtool's
        output."""
        expression = f'group by (alertname) (last_over_time(ALERTS{{alertstate="firing"{selector}}}[1d]))'
        return self.evaluate({expression: [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts]})

    def evaluate(self, expected):
        """Returns "" if each expression has the expected samples. Otherwise returns promtool's output."""
        series = [{"series": name, "values": " ".join(values)} for name, values in self.series.items()]
        now = f"{self.minutes}m"
        expected = [{"expr": expression, "eval_time": now, "exp_samples": samples} for expression, samples in expected.items()]
        test = {
            "rule_files": [str(DEPLOY / "alerts.yaml")],
            "evaluation_interval": "1m",
            "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": expected}],
        }
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            json.dump(test, file)  # JSON is also YAML
            file.flush()
            result = subprocess.run([PROMTOOL, "test", "rules", file.name], capture_output=True, text=True)
        return "" if result.returncode == 0 else result.stdout + result.stderr


class RecordingWithoutStalls(Recording):
    """A minute of the test has few requests and lasts a fraction of a second. So two stalls of a busy machine would be enough for an
    alert about latency. If the test itself was held up, the latencies of that minute count as short. Those that the clock can't explain
    are kept."""

    SHORT_S = 0.05

    def __init__(self, nodes):
        super().__init__(nodes)
        self.scraped_at = [time.monotonic()] * 2
        self.previous, self.forgiven = {}, {}

    def scrape(self, node):
        found = metrics_of(node)
        if found is None:  # its counters restart
            self.previous[node], self.forgiven[node] = {}, {}
            return None
        previous, forgiven = self.previous.get(node, {}), self.forgiven.setdefault(node, {})
        self.previous[node] = found
        for series, value in found.items():
            bound = re.search(r'_seconds_bucket.*\b(le="([^"]+)")', series)
            if bound and float(bound[2]) >= self.SHORT_S and time.monotonic() - self.scraped_at[-3] > 2 * self.SHORT_S:
                total = series.replace(bound[1], 'le="+Inf"')
                longer = found[total] - value - (previous.get(total, 0) - previous.get(series, 0))
                forgiven[series] = forgiven.get(series, 0) + longer
        return {series: value + forgiven.get(series, 0) for series, value in found.items()}

    def minute(self):
        self.scraped_at.append(time.monotonic())
        super().minute()


class AlertsTest(e2e.TestCase):
    def assert_fire(self, recording, *alerts):
        self.assertEqual(recording.judge(f',alertname=~"{"|".join(alerts)}"', alerts), "")

    def assert_quiet(self, recording):
        self.assertEqual(recording.judge("", []), "")

    def started(self, size, settings=None):
        cluster = self.cluster(size, settings).start()
        cluster.wait_until_writable()
        return cluster

    def put(self, node, key, value="1"):
        """Puts a key over gRPC."""
        return e2e.coracle("put", key, value, f"--endpoints={node.endpoint()}").returncode

    def back_up(self, node):
        """Creates a backup, and reports a healthy archive that has passed its drill."""
        self.assertEqual(e2e.coracle("backup", self.directory() / "today.snap", f"--endpoints={node.endpoint()}").returncode, 0)
        self.assertTrue(reports.report(node, reports.SAFE, "s3://good"))
        self.assertTrue(reports.report(node, reports.DRILL_PASSED, "s3://good"))

    def test_files(self):
        for command in (["check", "rules", "alerts.yaml"], ["check", "config", "prometheus.yaml"]):
            subprocess.run([PROMTOOL, *command], cwd=DEPLOY, check=True, capture_output=True)
        self.assertIn(f"job_name: {JOB}", (DEPLOY / "prometheus.yaml").read_text())

    def test_each_alert_is_tested(self):
        fired = set(re.findall(r'"(Coracle\w+)"', pathlib.Path(__file__).read_text()))
        self.assertEqual(fired, set(re.findall(r"- alert: (\w+)", ALERTS)))

    def test_no_alert_suggests_a_recovery_or_a_restore(self):
        notes = (REPOSITORY / "deploy/helm/coracle/templates/NOTES.txt").read_text()
        for text in [*re.findall(r"(?:summary|description): (.*)", ALERTS), notes]:
            self.assertNotRegex(text, r"recover|force-new-cluster|(coracle|snapshot|k8s) restore")

    def test_ordinary_load(self):
        """Includes a restart. The data is in memory, because other tests can make the disk so slow that an alert is right to fire."""
        with unittest.mock.patch("tempfile.tempdir", "/dev/shm"):
            cluster = self.started(3, STEADY)
        recording = RecordingWithoutStalls(cluster.nodes)
        stopped = cluster.followers()[0]
        for minute in range(40):
            if minute % 10 == 0:
                self.back_up(cluster.wait_for_leader())
            if minute == 20:
                stopped.stop()
            if minute == 22:
                stopped.start()
                cluster.wait_until_writable()
            for node in cluster.running():
                self.assertEqual(self.put(node, f"by-{node.name}", str(minute)), 0)
                with node.client() as client:
                    self.assertEqual(client.put(f"{minute}", "x" * 100).status, 200)
                    self.assertEqual(client.get(f"by-{node.name}").status, 200)
            recording.minute()
        self.assert_quiet(recording)

    def test_members_that_are_down(self):
        cluster = self.started(3)
        recording = Recording(cluster.nodes)
        first, second = cluster.followers()
        first.kill()
        for _ in range(8):
            recording.minute()
        second.kill()
        (left,) = cluster.running()
        e2e.wait_until(lambda: left.metrics()["etcd_server_has_leader"] == 0, "the last member steps down")
        for _ in range(8):
            recording.minute()
        self.assert_fire(
            recording, "CoracleMemberDown", "CoraclePeerUnreachable", "CoracleMajorityLost", "CoracleNoLeader"
        )

    def test_members_that_vanish(self):
        """In Kubernetes, Prometheus has no target for a pod that doesn't run."""
        recording = Recording(self.started(1).nodes)
        recording.minute()
        recording.nodes = []
        for _ in range(8):
            recording.minute()
        self.assert_fire(recording, "CoracleNoMembers")

    def test_a_member_that_restarts_in_a_loop(self):
        """It is never down for long enough to count as down."""
        cluster = self.started(3, STEADY)
        recording = Recording(cluster.nodes)
        looping = cluster.followers()[0]
        for _ in range(5):
            recording.minute()
            looping.kill()
            for _ in range(3):
                recording.minute()
            looping.start()
            e2e.wait_until(lambda: metrics_of(looping), "it responds")
        self.assertEqual(recording.judge(',alertname=~"CoracleMemberDown|CoracleMemberRestarts"', ["CoracleMemberRestarts"]), "")

    @unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
    def test_a_member_that_is_cut_off_stays_behind_through_restarts_and_new_leaders(self):
        network = self.network(3)
        cluster = self.cluster(3, network=network).start()
        cluster.wait_until_writable()
        isolated, *others = cluster.nodes
        network.unplug(0)
        recording = Recording(cluster.nodes)
        for minute in range(10):
            if minute in (3, 6):
                for node in isolated, cluster.wait_for_leader(among=others):
                    node.kill()
                    node.start()
                e2e.wait_until(lambda: isolated.cluster(), "it responds")
            for node in others:
                cluster.wait_until_writable(node)
            recording.minute()
        self.assertEqual(recording.judge(',alertname="CoracleMemberBehind",instance="node-1"', ["CoracleMemberBehind"]), "")
        self.assertEqual(recording.judge(',alertname="CoracleMemberBehind",instance!="node-1"', []), "")

    def test_a_witness_is_not_behind(self):
        cluster = self.cluster(3, STEADY)
        members = json.loads(cluster.config_file.read_text())
        members[-1]["witness"] = True
        cluster.config_file.write_text(json.dumps(members))
        cluster.start()
        recording = Recording(cluster.nodes)
        for _ in range(10):
            cluster.wait_until_writable(cluster.nodes[0])
            committed = cluster.nodes[0].cluster()["commit_index"]
            e2e.wait_until(lambda: all((node.cluster() or {}).get("applied_index", 0) >= committed for node in cluster.nodes), "all apply")
            recording.minute()
        self.assertEqual(recording.judge(',alertname="CoracleMemberBehind"', []), "")

    def test_a_split(self):
        cluster = self.started(3)
        recovered, *others = cluster.nodes
        e2e.wait_until(lambda: all(node.request("GET", "/readyz").status == 200 for node in cluster.nodes), "all vote")
        for node in others:
            node.kill()
        e2e.wait_until(lambda: recovered.cluster()["leader"] is None, "the quorum is lost")
        done = e2e.coracle("recover", "--run", f"--gone={others[0].name},{others[1].name}", f"--data-dir={recovered.data_dir}")
        self.assertEqual(done.returncode, 0, done)
        recovered.kill()
        for node in others:
            node.start()
        e2e.wait_until(lambda: self.put(others[0], "only-here") == 0, "the others serve")
        recovered.start()
        e2e.wait_until(lambda: all((metrics_of(node) or {}).get("coracle_split") for node in others), "the old members know")
        recording = Recording(cluster.nodes)
        recording.minute()
        recovered.kill()
        self.assert_fire(recording, "CoracleSplit")

    def test_dashboard(self):
        """Each query of the dashboard must return something, and may only use existing metrics."""
        queries = [target["expr"] for panel in json.loads(DASHBOARD)["panels"] for target in panel["targets"]]
        self.assertGreater(len(queries), 10)
        cluster = self.started(3, STEADY)
        recording = Recording(cluster.nodes)
        away = cluster.followers()[0]
        self.back_up(away)
        for minute in range(15):
            if minute == 3:
                away.stop()
            for number in range(5):
                self.assertEqual(self.put(cluster.running()[0], f"{number}"), 0)
            recording.minute()
        shown = {series.partition("{")[0] for series in recording.series} | {"up"}
        self.assertEqual(METRICS - shown, {"coracle_certificate_days_left"})  # only nodes with TLS have this one
        present = [{"labels": "{}", "value": 1}]
        expressions = [query.replace("$job", JOB).replace("$__rate_interval", "5m") for query in queries]
        self.assertEqual(recording.evaluate({f"count({expression}) > bool 0": present for expression in expressions}), "")

    def test_archives_in_trouble(self):
        """Healthy archives must not mask an alert."""
        (node,) = self.started(1).nodes
        self.back_up(node)
        self.assertTrue(reports.report(node, reports.SAFE, 'host:/a "dead" \\ one', age_s=600))
        self.assertTrue(reports.report(node, reports.UNRESTORABLE, "s3://taken"))
        self.assertTrue(reports.report(node, reports.DRILL_FAILED, "s3://drilled"))
        for number in range(16):
            self.assertTrue(reports.report(node, reports.SAFE, f"s3://{number}"))
        recording = Recording([node])
        for _ in range(8):
            recording.minute()
        self.assert_fire(
            recording, "CoracleArchiveBehind", "CoracleArchiveProblem", "CoracleRestoreDrillFailed", "CoracleArchiveNotMonitored"
        )

    def test_an_archiver_that_catches_up_between_its_crashes(self):
        (node,) = self.started(1).nodes
        recording = Recording([node])
        for minute in range(20):
            is_down = minute % 4 != 0
            self.assertTrue(reports.report(node, reports.SAFE, "s3://late", age_s=600 * is_down))
            self.assertTrue(reports.report(node, reports.UNRESTORABLE if is_down else reports.SAFE, "s3://broken"))
            recording.minute()
        self.assert_fire(recording, "CoracleArchiveBehind", "CoracleArchiveProblem")

    def test_no_restart_makes_an_archive_look_more_recent(self):
        """The archiver restarts while it can't reach the cluster, and then the node restarts."""
        cluster = self.started(1)
        (node,) = cluster.nodes
        target = self.directory() / "archive"

        def safe_time():
            return next((value for name, value in node.metrics().items() if name.startswith("coracle_archive_target_safe_timestamp")), None)

        writer = archiver.Archiver(self, target, node.endpoint()).wait_until_safe()
        e2e.wait_until(safe_time, "the cluster knows of the archive")
        writer.end()
        ended_at = time.time()
        e2e.wait_until(lambda: time.time() > ended_at + 3, "a reset would show, although ages are whole seconds")

        restarted = archiver.Archiver(self, target, f"127.0.0.1:{e2e.free_ports(1)[0]}")
        restarted.wait_until(restarted.metrics_file.exists, "it has written its metrics")
        self.assertEqual((restarted.metric("safe_age_seconds"), restarted.metric("safe_timestamp_seconds")), (float("inf"), 0))
        with restarted.metrics_file.open() as metrics:
            checked = subprocess.run([PROMTOOL, "check", "metrics"], stdin=metrics, capture_output=True, text=True)
        self.assertEqual(checked.returncode, 0, checked)

        node.kill()
        node.start()
        cluster.wait_until_writable()
        self.assertLess(safe_time(), ended_at + 2)

    def test_timers_that_have_stopped(self):
        (node,) = self.started(1).nodes
        self.back_up(node)
        recording = Recording([node])
        for _ in range(8):
            recording.minute(days_later=15)
        self.assert_fire(recording, "CoracleBackupOverdue", "CoracleRestoreDrillOverdue")

    def test_leaders_that_change(self):
        cluster = self.started(3, STEADY)
        recording = Recording(cluster.nodes)
        recording.minute()
        for _ in range(5):
            leader = cluster.wait_for_leader()
            target = next(node for node in cluster.nodes if node is not leader)
            (series,) = [name for name in target.metrics() if name.startswith("etcd_server_id{")]
            number = int(series.split('"')[1], 16)
            body = {"targetID": str(number)}
            response = leader.request("POST", "/v3/maintenance/transfer-leadership", body)
            self.assertEqual(response.status, 200, response.body)
            e2e.wait_until(lambda: cluster.leader() is target, "the other one leads")
            recording.minute()
        self.assert_fire(recording, "CoracleManyLeaderChanges")

    def test_a_store_that_grows(self):
        """The store grows up to its quota, and then clients continue to write."""
        cluster = self.started(1, {"quota-bytes": 2 << 20})
        (node,) = cluster.nodes
        recording = Recording(cluster.nodes)
        rejected = 0
        while rejected < 10:
            self.assertLess(recording.minutes, 100, "the quota isn't enforced")
            number = recording.minutes
            response = node.request("POST", "/v3/kv/put", {"key": f"{number:04}", "value": "x" * 80000})
            rejected += response.status != 200
            recording.minute()
        self.assert_fire(
            recording, "CoracleQuotaReachedSoon", "CoracleQuotaNearlyReached", "CoracleAlarm", "CoracleRequestsFail"
        )

    def test_a_client_that_is_rejected(self):
        (node,) = self.started(1).nodes
        recording = Recording([node])
        for _ in range(15):
            for _ in range(5):
                self.assertEqual(node.request("POST", "/v1/txn", {"then": [{}] * 129}).status, 400)
            recording.minute()
        self.assert_fire(recording, "CoracleClientsRejected")

    def test_a_prefix_that_grows(self):
        cluster = self.started(1)
        (node,) = cluster.nodes
        recording = Recording(cluster.nodes)
        self.assertEqual(node.request("PUT", "/v1/quotas?prefix=app/*/&keys=2").status, 200)
        for minute in range(12):
            self.assertEqual(node.request("PUT", f"/v1/data/app/a/{minute}", b"").status, 200 if minute < 2 else 507)
            recording.minute()
        self.assert_fire(recording, "CoraclePrefixQuotaNearlyReached", "CoraclePrefixQuotaRejects")

    @unittest.skipIf(e2e.SANITIZED, "sanitizers multiply the resident memory")
    def test_memory_that_fills_up(self):
        (node,) = self.started(1, {"memory-limit-bytes": "64MiB", "compression": "off"}).nodes
        recording = Recording([node])
        for number in range(120):
            node.request("PUT", f"/v1/data/{number}", b"x" * 500_000)
        node.kill()
        node.flags = [flag.replace("=64MiB", "=32MiB") for flag in node.flags]
        node.start()
        e2e.wait_until(lambda: node.cluster() and node.metrics().get("coracle_memory_overflow_bytes"), "an overflow")
        for _ in range(20):
            recording.minute()
        self.assert_fire(recording, "CoracleMemoryLow", "CoracleMemoryFull", "CoracleMemoryOverflow", "CoracleAlarm")

    def test_slow_disks(self):
        cluster = self.cluster(3, STEADY)
        disks = SlowDisks(cluster.directory, cluster.nodes)
        cluster.start()
        cluster.wait_until_writable()
        recording = Recording(cluster.nodes)
        recording.minute()
        disks.set_sync_ms(600)
        for _ in range(12):
            self.assertEqual(self.put(cluster.nodes[0], "k"), 0)
            recording.minute()
        self.assert_fire(recording, "CoracleDiskSlow", "CoracleRequestsSlow")

    def test_a_disk_that_hangs(self):
        cluster = self.cluster(3)
        disks = {node: SlowDisks(self.directory(), [node]) for node in cluster.nodes}
        cluster.start().wait_until_writable()
        stuck = cluster.followers()[0]
        disks[stuck].hang_until_unavailable(stuck, cluster.wait_for_leader())
        e2e.wait_until(lambda: stuck.metrics()["coracle_log_write_age_seconds"] > 5, "the write is old")
        recording = Recording(cluster.nodes)
        for _ in range(8):
            recording.minute()
        stuck.kill()
        self.assert_fire(recording, "CoracleDiskHangs", "CoracleMemberSlow", "CoracleMemberUnavailable")

    def test_members_that_respond_slowly(self):
        cluster = self.started(3, STEADY)
        recording = Recording(cluster.nodes)
        recording.minute()
        leader, followers = cluster.wait_for_leader(), cluster.followers()
        for _ in range(12):
            for node in followers:
                node.pause()
            reader = threading.Thread(target=leader.request, args=("GET", "/v1/data/are-you-there"))
            reader.start()
            reader.join(0.4)
            for node in followers:
                node.resume()
            reader.join()
            recording.minute()
        self.assert_fire(recording, "CoraclePeersSlow")

    def test_a_certificate_that_expires(self):
        directory = self.directory()
        for command in (["init"], ["node", "n1", "--days=13"]):
            self.assertEqual(e2e.coracle("cert", *command, f"--cert-dir={directory}").returncode, 0)
        cluster = self.cluster(1)
        flags = (f"--peer-cert-file={directory}/n1.crt", f"--peer-key-file={directory}/n1.key")
        cluster.nodes[0].flags = [*cluster.nodes[0].flags, *flags]
        cluster.start().wait_until_writable()
        recording = Recording(cluster.nodes)
        for _ in range(62):
            recording.minute()
        self.assert_fire(recording, "CoracleCertificateExpires")

    def test_a_file_that_was_deleted(self):
        node = self.started(1).nodes[0]
        (node.data / "log/log-0000000000000001.seg").unlink()
        e2e.wait_until(lambda: metrics_of(node)["coracle_files_missing"] == 1, "it has noticed", interval=0.5)
        recording = Recording([node])
        for _ in range(2):
            recording.minute()
        self.assert_fire(recording, "CoracleFilesMissing")

    def test_a_log_that_is_corrupt(self):
        """The member needs its peers to report what it lost, but one of them is down."""
        cluster = self.started(3)
        for number in range(30):
            self.assertEqual(cluster.nodes[0].request("PUT", f"/v1/data/{number}", e2e.incompressible(1000).encode()).status, 200)
        cluster.wait_until_equal()
        corrupt, away = cluster.followers()
        away.kill()
        corrupt.kill()
        with open(corrupt.data / "log/log-0000000000000001.seg", "r+b") as file:
            file.seek(12000)
            file.write(b"\xff" * 12000)
        corrupt.start()
        e2e.wait_until(lambda: (metrics_of(corrupt) or {}).get("coracle_raft_recovering") == 1, "it has detected the corruption")
        recording = Recording(cluster.nodes)
        for _ in range(20):
            recording.minute()
        self.assert_fire(recording, "CoracleMemberRecovering", "CoracleFilesCorrupt")


if __name__ == "__main__":
    e2e.main()
