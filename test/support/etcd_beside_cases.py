"""Runs the commands of docs/guides/beside-etcd.md against a real etcd that is in use. Only the addresses are changed."""

import collections
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import threading
import urllib.request

from support.archiver import encoded
from support.etcd_interface import e2e  # that module also puts temporary directories into memory
from support.guide import Page
from support.real_etcd import Etcd, build_programs

EQUAL = r"^equal: \d+ keys with their values, at revision \d+ of the source\n$"
# The cases below share the page's blocks, since the mirror and the archive are tried under different faults.
Blocks = collections.namedtuple("Blocks", "user cluster mirror failure compare archive restore leave nightly")


def put(key, value, lease=0):
    return {"request_put": {"key": encoded(key), "value": encoded(value), "lease": lease}}


class Beside(e2e.TestCase):
    release = None

    @classmethod
    def setUpClass(cls):
        cls.programs = build_programs(cls.release)

    def setUp(self):
        """Starts an etcd with users, and follows the page up to the start of the mirror."""
        page = Page(self, "guides/beside-etcd")
        self.blocks = Blocks(*page.remaining(), nightly=page.block("compare", "crontab").removeprefix("0 3 * * * "))
        self.home = self.disk_directory()  # the page begins an archive there
        self.trial = self.home / "coracle-trial"
        (self.home / "bin").mkdir()
        (self.home / "bin/coracle").symlink_to(e2e.BINARY)
        self.api, self.rpc = e2e.free_ports(6)[::3]
        self.etcd = self.new_etcd(self.home / "etcd")
        self.token = None
        self.call("auth/user/add", name="root", password="secret")
        self.call("auth/user/grant", user="root", role="root")
        self.call("auth/enable")
        self.log_in()
        self.succeed(self.blocks.user)
        self.addCleanup(self.shell, "coracle cluster down")
        self.succeed(self.blocks.cluster)

    def new_etcd(self, directory):
        etcd = Etcd(self.programs, directory)
        etcd.command.append("--bcrypt-cost=4")
        self.addCleanup(etcd.end)
        return etcd.start()

    def log_in(self):
        self.token = None  # etcd 3.4 would reject an old one
        self.token = self.call("auth/authenticate", name="root", password="secret")["token"]

    def call(self, path, **body):
        headers = {"Authorization": self.token} if self.token else {}
        request = urllib.request.Request(f"http://{self.etcd.endpoint}/v3/{path}", json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=e2e.WAIT_S) as response:
            return json.load(response)

    def write(self, *operations):
        return int(self.call("kv/txn", success=list(operations))["header"]["revision"])

    def fill(self, prefix, count, value="x"):
        for first in range(0, count, 100):
            self.write(*(put(f"{prefix}{i}", value) for i in range(first, min(first + 100, count))))

    def delete(self, folder):
        return int(self.call("kv/deleterange", key=encoded(folder + "/"), range_end=encoded(folder + "0"))["header"]["revision"])

    def command(self, text):
        """Returns the arguments for subprocess that run a part of the page."""
        text = text.replace("10.0.0.1:2379", self.etcd.endpoint)
        text = re.sub(r":777([789])\b", lambda port: f":{self.api + int(port[1]) - 7}", text)
        text = text.replace("cluster init", f"cluster init --api-port-start={self.api} --rpc-port-start={self.rpc}")
        administrator = f'etcdctl() {{ command etcdctl --endpoints={self.etcd.endpoint} --user=root:secret "$@"; }}\n'
        environment = {"HOME": str(self.home), "PATH": f"{self.home}/bin:{self.programs}:/usr/bin:/bin"}
        folder = self.trial if self.trial.exists() else self.home
        return {"args": ["bash", "-ec", administrator + text], "cwd": folder, "env": environment, "stdin": subprocess.DEVNULL}

    def shell(self, text):
        return subprocess.run(**self.command(text), capture_output=True, text=True, timeout=10 * e2e.WAIT_S)

    def succeed(self, text):
        done = self.shell(text)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def start(self, text, until):
        """Starts a command that runs until it is stopped, and waits until it has printed `until`."""
        log = self.directory() / "log"
        with open(log, "w") as file:
            process = subprocess.Popen(**self.command("exec " + text), stdout=file, stderr=file)
        e2e.kill_at_exit(process)
        process.said = log.read_text
        process.end = lambda: (process.kill(), process.wait())
        self.addCleanup(process.end)
        e2e.wait_until(lambda: until in process.said() or process.poll() is not None, until)
        self.assertIsNone(process.poll(), process.said())
        return process

    def mirror(self, flags=""):
        return self.start(f"{self.blocks.mirror.strip()} {flags}", "mirroring changes")

    def assert_equal(self):
        """On a busy machine, the mirror may stall for longer than the default timeout."""
        self.assertRegex(self.succeed(f"{self.blocks.compare.splitlines()[0]} --timeout={1000 * e2e.WAIT_S}"), EQUAL)

    def assert_same_contents(self):
        """Doesn't rely on `coracle compare`. Nothing may write meanwhile."""
        self.assert_equal()
        everything = {"key": encoded("\0"), "range_end": encoded("\0")}
        responses = self.call("kv/range", **everything), json.loads(self.succeed('coracle get "" --prefix -w json --endpoints=127.0.0.1:7777'))
        source, copy = ({kv["key"]: kv.get("value") for kv in response["kvs"]} for response in responses)
        source.pop(encoded("coracle-mirror"), None)
        del copy[encoded("coracle-mirror")]
        self.assertEqual(source, copy)

    def calls(self):
        """Returns how often each of the etcd's methods was called."""
        with urllib.request.urlopen(f"http://{self.etcd.endpoint}/metrics") as response:
            metrics = response.read().decode()
        return dict(re.findall(r'^grpc_server_started_total\{grpc_method="(\w+)",grpc_service="etcdserverpb.* (\S+)$', metrics, re.M))

    def called_since(self, before):
        return {method for method, count in self.calls().items() if count != before[method]}

    def keep_busy(self, stop, failures):
        """Overwrites a few keys repeatedly, with leases that expire, and with deletions that are too large for one transaction."""
        chance = random.Random(1)
        try:
            for turn in itertools.count():
                self.write(*(put(f"hot/{key}", str(turn) * chance.randrange(3)) for key in chance.sample(range(20), 3)))
                if turn % 20 == 0:
                    lease = self.call("lease/grant", TTL=1000)["ID"]
                    self.write(put(f"leased/{turn}", "here", lease))
                    self.fill("many/", 300, str(turn))
                if turn % 20 == 10:
                    self.call("lease/revoke", ID=lease)
                    self.delete("many")
                if stop.wait(0.005):
                    return
        except Exception as error:
            failures.append(error)

    def test_comparisons_raise_no_false_alarm_while_everything_changes(self):
        self.fill("old/", 1200)
        self.write(put("large", "x" * 1_400_000), put("\0binary\xff", "\0"), put("coracle-mirror", "not ours"))
        stop, failures = threading.Event(), []
        writer = threading.Thread(target=self.keep_busy, args=(stop, failures))
        writer.start()
        self.addCleanup(lambda: (stop.set(), writer.join()))
        mirror = self.mirror()
        for _ in range(3 if e2e.QUICK else 30):
            self.assert_equal()
            self.assertIn("old/", self.succeed(self.blocks.failure))
            self.assert_equal()
            mirror.end()
            mirror = self.mirror()
            self.assertNotIn("copying all keys", mirror.said())
        self.mirror()  # a second one is started by mistake
        for _ in range(5):
            self.assert_equal()
        stop.set()
        writer.join()
        self.assertEqual(failures, [])
        self.assert_same_contents()

    def test_the_mirror_outlives_a_compaction_and_a_crash_of_the_etcd(self):
        self.fill("gone/", 300)
        self.write(put("stays", "1"), put("changes", "1"))
        self.mirror().end()
        self.delete("gone")
        self.call("kv/compaction", revision=self.write(put("changes", "2")), physical=True)
        mirror = self.mirror()
        self.assert_same_contents()
        self.assertIn("has compacted changes", mirror.said())

        self.etcd.end()
        e2e.wait_until(lambda: "the source: " in mirror.said(), "the mirror misses the etcd")
        self.etcd.start()
        self.log_in()
        self.write(put("leased", "1", self.call("lease/grant", TTL=5)["ID"]))
        e2e.wait_until(lambda: "kvs" not in self.call("kv/range", key=encoded("leased")), "the lease expires")
        self.assert_same_contents()

    def test_the_copy_outlives_the_loss_of_the_etcds_disk(self):
        self.write(put("precious", "1"))
        mirror = self.mirror()
        self.etcd.end()
        shutil.rmtree(self.home / "etcd")
        self.etcd.start()
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1)
        self.assertEqual(self.succeed("coracle get precious --print-value-only --endpoints=127.0.0.1:7777").strip(), "1")

        self.token = None
        self.write(put("new", "1"), put("other", "1"))
        self.mirror(re.search(r"--accept-source=\w+", mirror.said())[0])
        self.assert_same_contents()

    def test_the_nightly_check_is_silent_unless_something_is_wrong(self):
        self.write(put("a", "1"), put("b", "1"))
        before = self.calls()
        mirror = self.mirror()
        self.assertEqual(self.succeed(self.blocks.nightly), "")
        self.assertEqual(self.called_since(before), {"Authenticate", "Range", "Watch"})

        self.succeed("export CORACLE_ENDPOINTS=127.0.0.1:7777; coracle put a 2; coracle del b; coracle put c 3")
        wrong = 'key "a": the values differ\nkey "b": only in the first\nkey "c": only in the second\n3 differences\n'
        self.assertIn(wrong, self.succeed(self.blocks.nightly))
        self.assertEqual(self.shell(self.blocks.compare).returncode, 1)
        mirror.end()
        self.mirror("--copy-again").end()
        self.assert_same_contents()

        self.write(put("a", "3"))
        stands = self.shell(self.blocks.compare)
        self.assertEqual(stands.returncode, 4, stands)
        self.assertIn("the mirror is stalled", stands.stderr)

    def test_an_etcd_can_change_a_key_twice_in_one_revision(self):
        self.write(put("a", "stays"), put("x", "old"), put("y", "old"))
        self.mirror()
        all_from = lambda key: {"request_delete_range": {"key": encoded(key), "range_end": encoded("\0")}}
        self.write(all_from("x"), put("x", "new"))
        self.write(put("z", "gone at once"), all_from("z"))
        self.assert_same_contents()

    def test_the_mirror_names_a_key_that_is_too_large(self):
        self.write(put("early", "1"))
        mirror = self.mirror()
        self.write(put("largest", "x" * 1_572_790))
        self.assert_equal()
        self.write(put("other", "x" * 200_000), put("large/" + "k" * 70_000, ""))
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1)
        self.assertIn('kkk…": it is longer than 64 KiB', mirror.said())
        self.delete("large")
        self.mirror("--copy-again")
        self.assert_same_contents()

    def test_an_etcd_accepts_less_than_it_can_store(self):
        """Its request limit is too small for the largest value plus a condition."""
        etcd = self.new_etcd(self.home / "second")
        largest = "head -c 1572825 /dev/zero | coracle put large"
        self.succeed(f"export CORACLE_ENDPOINTS=127.0.0.1:7777; coracle put a 1; {largest}")
        mirror = self.shell(f"coracle mirror {etcd.endpoint} --endpoints=127.0.0.1:7777")
        self.assertEqual(mirror.returncode, 1)
        self.assertIn('"large": its value is too large', mirror.stderr)

        there = f"export CORACLE_ENDPOINTS={etcd.endpoint};"
        written = json.loads(self.succeed(f"{there} {largest} >/dev/null; coracle put later 1 -w json"))["header"]["revision"]
        undo = self.shell(f"{there} coracle del l --prefix; coracle undo l --rev={written} --yes")
        self.assertEqual(undo.returncode, 1)
        self.assertRegex(undo.stdout, r"leave +large  \(too large")
        self.assertIn("Done: 1 recreated", undo.stdout)

    def test_an_undo_does_not_fill_an_etcd(self):
        etcd = Etcd(self.programs, self.home / "small")
        etcd.command += ["--quota-backend-bytes=19000000", "--backend-batch-interval=10ms"]
        self.addCleanup(etcd.end)
        self.etcd, self.token = etcd.start(), None
        for number in range(200):
            then = self.write(put(f"app/{number}", "x" * 50_000))
        self.delete("app")
        e2e.wait_until(lambda: int(self.call("maintenance/status")["dbSizeInUse"]) > 10_000_000, "etcd has written its database")

        undo = e2e.coracle("undo", "app/", f"--rev={then}", "--dry-run", f"--endpoints={etcd.endpoint}")
        reports_quota = not self.call("maintenance/status")["version"].startswith("3.5.")
        self.assertEqual("but its quota is 19000000" in undo.stderr, reports_quota, undo)
        self.assertEqual("Don't compact it" in undo.stderr, reports_quota, undo)

    def test_an_undo_counts_the_old_versions_and_the_partly_filled_pages_of_etcd(self):
        """The undo replaces each value with one of the same size. Two such values don't fit into one of etcd's pages."""
        etcd = Etcd(self.programs, self.home / "small")
        etcd.command += ["--quota-backend-bytes=11500000", "--backend-batch-interval=10ms"]
        self.addCleanup(etcd.end)
        self.etcd, self.token = etcd.start(), None
        revisions = [self.write(*(put(f"app/{i}/{j}", letter * 2100) for j in range(100))) for letter in "ab" for i in range(10)]
        e2e.wait_until(lambda: int(self.call("maintenance/status")["dbSizeInUse"]) > 8_000_000, "etcd has written its database")

        undo = e2e.coracle("undo", "app/", f"--rev={revisions[9]}", "--dry-run", "--json", f"--endpoints={etcd.endpoint}")
        reports_quota = not self.call("maintenance/status")["version"].startswith("3.5.")
        self.assertEqual("error" in json.loads(undo.stdout), reports_quota, undo)

    def test_large_values_are_read_in_small_pages(self):
        """etcd builds an entire page in memory, and keeps doing so after the mirror's request has timed out."""
        for i in range(33):
            self.write(put(f"large/{i}", "x" * 600_000))
        before = float(self.calls()["Range"])
        self.mirror()
        self.assertGreater(float(self.calls()["Range"]) - before, 33 / 8)
        self.assert_equal()

    def test_wrong_addresses_harm_nothing(self):
        revision = self.write(put("precious", "1"))
        for destination, source, reason in (
            ("10.0.0.1:2379", "127.0.0.1:7777", "nothing was written"),
            ("10.0.0.1:2379", "10.0.0.1:2379", "the same cluster id"),
            ("127.0.0.1:7777", "127.0.0.1:1 --timeout=5000", "the source: no node could be reached"),
        ):
            rejected = self.shell(f"coracle mirror {destination} --endpoints={source} --user=root:secret")
            self.assertNotEqual(rejected.returncode, 0)
            self.assertIn(reason, rejected.stderr)
        self.assertEqual(self.write(), revision)

    def test_the_archive_restores_to_an_etcd_and_cleanup_is_complete(self):
        self.write(put("early", "1"))
        rejected = self.start(self.blocks.archive.replace("=root-", "=").replace("=root", "=coracle-trial"), "base backup failed")
        self.assertIn("etcd requires the root role", rejected.said())
        rejected.end()

        (self.trial / "root-password").write_text("secret\n")
        before = self.calls()
        archiver = self.start(self.blocks.archive, "base backup completed")
        revision = self.write(put("late", "2", self.call("lease/grant", TTL=1000)["ID"]))
        e2e.wait_until(lambda: f" to {revision}\n" in self.shell(self.blocks.restore.splitlines()[0]).stdout, "the change is in the archive")
        reads = {"Authenticate", "LeaseTimeToLive", "Range", "Snapshot", "Status", "Watch"}
        reads |= {"AuthStatus", "Downgrade"}  # the users' revision; before that, etcd 3.5 tells its cluster's version by validating a downgrade
        self.assertEqual(self.called_since(before) - reads, {"LeaseGrant", "Txn"})  # those of this test
        self.succeed(self.blocks.restore)
        restored = self.new_etcd(self.trial / "restored.etcd")
        self.assertIn("equal: 2 keys", self.succeed(f"coracle compare {restored.endpoint} --values-only --endpoints=10.0.0.1:2379 --user=root:secret"))
        restored.end()

        archiver.end()
        self.succeed(self.blocks.leave)
        self.assertFalse(self.trial.exists())
        self.assertTrue(e2e.is_free("127.0.0.1", self.api))
        self.assertEqual(self.call("auth/user/list")["users"], ["root"])
        self.assertNotIn("coracle-trial", self.call("auth/role/list").get("roles", []))
        self.assertEqual(self.write(), revision)

    def test_the_load_is_one_request_for_512_keys(self):
        """Also prints the measurements that the page quotes."""

        def cpu_s():
            fields = pathlib.Path(f"/proc/{self.etcd.process.pid}/stat").read_text().split()
            return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

        count = 3000 if e2e.QUICK else 100_000
        self.fill("key/", count, "x" * 1000)
        for name, step in (("the first copy", self.mirror), ("a comparison", self.assert_equal)):
            ranges, began_s = float(self.calls()["Range"]), cpu_s()
            step()
            ranges = float(self.calls()["Range"]) - ranges
            print(f"{name} of {count} keys of 1 kB: {ranges:.0f} requests, {cpu_s() - began_s:.1f} s of the etcd's CPU")
            self.assertLess(ranges, 2 * (count / 512 + 2))  # a request may be repeated on a busy machine
