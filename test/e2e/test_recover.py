"""Tests the plans of `coracle recover`: the quorum is lost, and the printed commands are pasted into a shell on the host that each step names.
test_obstacles.py tests how a node acts on --run."""

import contextlib
import hashlib
import json
import os
import re
import shutil
import ssl
import subprocess
import sys

import cluster as e2e
from archiver import Archiver

# A fake systemctl for the node on the shell's host. `start` returns once the node has sent READY=1. It runs hundreds of times, so
# -IS saves the time for loading site packages.
SYSTEMCTL = f"#!{sys.executable} -IS" """
import fcntl, os, pathlib, socket, subprocess, sys
machine = pathlib.Path(os.environ["MACHINE"])
pid, action = machine / "pid", sys.argv[1]
if action == "stop" and pid.exists():
    os.kill(int(pid.read_text()), 15)
    fcntl.flock(open(machine / "running"), fcntl.LOCK_EX)
    pid.unlink()
elif action == "start":
    running = open(machine / "running", "w")
    fcntl.flock(running, fcntl.LOCK_EX | fcntl.LOCK_NB)
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notify.bind(f"\\0coracle-recover-{os.getpid()}")
    notify.settimeout(0.1)
    environment = {**os.environ, "NOTIFY_SOCKET": f"@coracle-recover-{os.getpid()}"}
    log = open(machine / "server.log", "a")
    node = subprocess.Popen(["coracle", "serve", f"--config-file={machine}/coracle.json"], env=environment,
                            stdout=log, stderr=log, pass_fds=[running.fileno()])
    pid.write_text(str(node.pid))
    while "--no-block" not in sys.argv:
        if node.poll() is not None:
            pid.unlink()
            sys.exit((machine / "server.log").read_text()[-2000:])
        try:
            if b"READY=1" in notify.recv(4096):
                break
        except TimeoutError:
            pass
"""


def digest(directory):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in directory.rglob("*") if path.is_file()}


def make_key(path):
    """Returns the flag for a new key of an archive."""
    path.touch(mode=0o600)
    path.write_text(os.urandom(32).hex())
    return f"--key-file={path}"


class Site:
    """Machines with a node each, as the package installs them. Each machine is a directory."""

    def __init__(self, test, size, secure=False, witness=False):
        self.test, self.root, ports = test, test.directory(), e2e.free_ports(2 * size)
        self.names = [f"node-{i + 1}" for i in range(size)]
        self.api = dict(zip(self.names, ports))
        self.access, self.tls, self.user = [], None, None
        initial_members = [
            {"node_id": name, "api_url": f"127.0.0.1:{ports[i]}", "rpc_url": f"127.0.0.1:{ports[size + i]}"}
            for i, name in enumerate(self.names)
        ]
        if witness:
            initial_members[-1]["witness"] = True
        (self.root / "cluster.json").write_text(json.dumps(initial_members))
        (self.root / "bin").mkdir()
        (self.root / "bin/coracle").symlink_to(e2e.BINARY)
        (self.root / "bin/systemctl").write_text(SYSTEMCTL)
        (self.root / "bin/systemctl").chmod(0o755)
        certs = test.make_certificates() if secure else None
        for name in self.names:
            settings = {"node_id": name, "cluster_config_path": f"{self.root}/cluster.json"}
            settings["data_dir"] = str(self.data(name))
            for port in ("", "peer_") if secure else ():
                settings[f"{port}cert_file"], settings[f"{port}key_file"] = f"{certs}/{name}.crt", f"{certs}/{name}.key"
            if secure:
                settings["peer_trusted_ca_file"] = f"{certs}/ca.crt"
                self.access, self.tls = [f"--cacert={certs}/ca.crt"], ssl.create_default_context(cafile=certs / "ca.crt")
            self.data(name).mkdir(parents=True)
            (self.root / name / "coracle.json").write_text(json.dumps(settings))
            test.addCleanup(self.kill, name)
        self.start(*self.names)
        self.wait_until_ready()
        self.put("first", "1")
        self.wait_until_equal(*self.names)

    def data(self, name):
        return self.root / name / "data"

    def shell(self, name, script):
        environment = {**e2e.clean_environment(), "PATH": f"{self.root}/bin:{os.environ['PATH']}"}
        environment["MACHINE"] = str(self.root / name)
        done = subprocess.run(
            ["sh", "-ec", script], env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S, input=""
        )
        self.test.assertEqual(done.returncode, 0, f"on {name}: {script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def start(self, *names):
        for name in names:
            self.shell(name, "systemctl start coracle --no-block")
        for name in names:
            e2e.wait_until(lambda: self.request(name, "GET", "/livez"), f"{name} runs")

    def stop(self, *names):
        for name in names:
            self.shell(name, "systemctl stop coracle")

    def kill(self, *names):
        for pid in (self.root / name / "pid" for name in names):
            if pid.exists():
                subprocess.run(["sh", "-c", f"kill -KILL {pid.read_text()}"], capture_output=True)
                e2e.run("flock", pid.with_name("running"), "true")
                pid.unlink()

    def lose(self, *names):
        self.kill(*names)
        for name in names:
            shutil.rmtree(self.data(name) / "member")

    def request(self, name, method, path, body=None):
        """Returns the response, or None unless its status is 200."""
        try:
            with e2e.Client("127.0.0.1", self.api[name], tls=self.tls, user=self.user) as client:
                response = client.request(method, path, body)
        except e2e.Unavailable:
            return None
        return response if response.status == 200 else None

    def view(self, name):
        return e2e.wait_until(lambda: self.request(name, "GET", "/v1/cluster"), f"{name} responds").json()

    def put(self, key, value, name="node-1"):
        e2e.wait_until(lambda: self.request(name, "POST", "/v1/data", {"k": key, "v": value}), "a write")

    def coracle(self, *arguments, name="node-1"):
        return e2e.coracle(*arguments, f"--endpoints=127.0.0.1:{self.api[name]}", *self.access)

    def recover(self, name, *flags, code=0):
        """Runs the command on this machine."""
        done = self.coracle("recover", f"--config-file={self.root}/{name}/coracle.json", *flags, name=name)
        self.test.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout

    def wait_until_ready(self):
        """An initial member that starts late catches up before it votes."""
        for name in self.names:
            e2e.wait_until(lambda: self.request(name, "GET", "/readyz"), f"{name} is ready")

    def wait_until_equal(self, *names):
        e2e.wait_until(lambda: len({self.view(name)["commit_index"] for name in names}) == 1, "all have everything")

    def segment_with(self, value, name):
        return next((path for path in (self.data(name) / "member/log").glob("*.seg") if value in path.read_bytes()), None)

    def wait_until_written(self, value, *names):
        """A slow node may otherwise write the next value into the same block, and one corruption would destroy both."""
        e2e.wait_until(lambda: all(self.segment_with(value, name) for name in names), "the value is in the WAL")

    def wait_for_no_leader(self, *names):
        for name in names:
            e2e.wait_until(lambda: b"\netcd_server_has_leader 0" in self.request(name, "GET", "/metrics").body, "no leader")

    def paste(self, text, here):
        """Runs the steps of a recovery plan. Paths that would be the same on all real hosts are adjusted for each."""
        for file in set(re.findall(r"/var/tmp/\S+snap", text)):
            text = text.replace(file, f"{self.root}/saved.snap")
        steps = re.findall(r"^\d+\. (?:On (\S+)|Here): .*\n((?:    .*\n)+)", text, re.M)
        self.test.assertTrue(steps, text)
        for machine, commands in steps:
            name = machine or here
            own_paths = {str(self.data(here)): str(self.data(name)), f"{here}/coracle.json": f"{name}/coracle.json"}
            for path, own in own_paths.items():
                commands = commands.replace(path, own)
            self.shell(name, commands if "recover --run" not in commands or "--data-dir" in commands else f"CORACLE_DATA_DIR={self.data(name)} {commands}")

    def add_again(self, *names, through="node-1"):
        """Gives new, empty nodes to the lost members."""
        for name in names:
            (row,) = (row for row in json.loads((self.root / "cluster.json").read_text()) if row["node_id"] == name)
            added = self.coracle("member", "add", row["rpc_url"], "--force", *["--witness"] * row.get("witness", False), name=through)
            token = re.search(r"--join-token=(\S+)", added.stdout)
            self.test.assertTrue(token, added)
            self.shell(name, f"systemctl stop coracle; rm -rf {self.data(name)}/member; CORACLE_JOIN_TOKEN={token[1]} systemctl start coracle")

    def assert_intact(self, keys, witnesses=()):
        """All members vote again, have the keys, and come back from a restart with their settings alone."""

        def all_vote():
            members = self.view("node-1")["members"]
            voters = [row for row in members if not row["learner"] and not row.get("joining")]
            return sorted((row["node_id"], row.get("witness", False)) for row in voters) == [
                (name, name in witnesses) for name in self.names
            ]

        for restart in (True, False):
            e2e.wait_until(all_vote, "all members vote")
            self.wait_until_ready()
            self.put("afterwards", "1")
            for name in set(self.names) - set(witnesses):
                for key, value in keys.items():
                    self.test.assertEqual(self.coracle("get", key, name=name).stdout.strip(), value, (name, key))
            if restart:
                self.kill(*self.names)
                self.start(*self.names)


class MachinesTest(e2e.TestCase):
    def test_two_of_three_are_lost_with_users_and_tls(self):
        site = Site(self, 3, secure=True)
        (site.root / "it's secret").write_text("hidden\n")
        for command in (("user", "add", "root", f"--new-user-password-file={site.root}/it's secret"), ("auth", "enable")):
            self.assertEqual(site.coracle(*command).returncode, 0)
        site.access += ["--user=root", f"--password-file={site.root}/it's secret"]
        site.user = "root:hidden"
        site.put("second", "2")
        site.wait_until_equal(*site.names)
        self.assertIn("nothing to recover", site.recover("node-1", "--gone=node-2,node-3"))
        access, site.access = site.access, site.access[:1]
        for flags in (), ("--gone=node-2,node-3",), ("--gone=node-2,node-3", "--user=root:wrong"):
            self.assertIn("only to a valid user: node-2, node-3.", site.recover("node-1", *flags, code=1))
        site.access = access

        site.lose("node-2", "node-3")
        site.wait_for_no_leader("node-1")
        rejection = site.recover("node-1", code=1)
        self.assertIn("A majority could still come back", rejection)
        self.assertIn("--gone=node-2,node-3\n", rejection)
        self.assertNotIn("systemctl", rejection)
        self.assertIn("could still come back", site.recover("node-1", "--gone=node-2", code=1))
        site.recover("node-1", "--gone=node-7", code=2)
        site.recover("node-1", "--gone=node-2,node-3", "--run", "--from=monday.snap", code=2)

        site.stop("node-1")
        site.start("node-1")  # it remembers no login, and hasn't caught up
        access, site.access = site.access, site.access[:1]
        self.assertNotIn("hidden", site.recover("node-1", "--gone=node-2,node-3", "--user=root:hidden", "--timeout=300"))
        site.access = access
        text = site.recover("node-1", "--gone=node-2,node-3")
        self.assertRegex(text, r"node-1 +voter +intact .* responding")
        self.assertIn("May be lost", text)
        self.assertNotIn("systemctl", text)
        site.paste(text, "node-1")
        site.add_again("node-2", "node-3")
        site.assert_intact({"first": "1", "second": "2"})
        site.user = None
        self.assertIsNone(site.request("node-2", "GET", "/v1/data/first"))

    def test_three_of_five_are_lost_and_the_other_survivor_is_newer(self):
        site = Site(self, 5)
        site.stop("node-1")
        site.put("missed", "by node-1", "node-4")
        site.lose("node-2", "node-3", "node-5")
        site.stop("node-4")
        gone = "--gone=node-2,node-3,node-5"
        before = digest(site.root)
        result = json.loads(site.recover("node-1", gone, "--json", code=1))
        self.assertEqual((result["verdict"], result["steps"]), ("not_all_seen", []))
        from_files = json.loads(site.recover("node-1", gone, "--json", f"--data-dir={site.data('node-4')}"))
        self.assertEqual((from_files["verdict"], from_files["source"]), ("plan", "node-4"))
        self.assertEqual(digest(site.root), before)

        site.start("node-4")
        diagnostics = json.loads(site.coracle("doctor", "--json", name="node-4").stdout)["findings"]
        self.assertRegex(diagnostics[0]["command"], "^coracle recover --run --gone=node-1,node-2,node-3,node-5 ")
        queried = json.loads(site.recover("node-1", gone, "--json"))
        self.assertEqual([row["answers"] for row in queried["members"]], [False, False, False, True, False])
        for field in ("last_term", "last_index"):
            self.assertEqual(queried["members"][3][field], from_files["members"][3][field])
        site.start("node-1")
        site.paste(site.recover("node-1", gone), "node-1")
        site.add_again("node-2", "node-3", "node-5", through="node-4")
        site.assert_intact({"first": "1", "missed": "by node-1"})

    def test_a_longer_log_of_an_older_term_is_not_the_newest(self):
        site = Site(self, 5)
        old = e2e.wait_until(lambda: site.view("node-1")["leader"], "a leader")
        others = [name for name in site.names if name != old]
        site.kill(*others)
        for _ in range(20):  # these get into its log until it notices that it is alone
            with e2e.Client("127.0.0.1", site.api[old], timeout_s=0.005) as writer, contextlib.suppress(e2e.Unavailable):
                writer.put("never", "acknowledged")
        site.kill(old)
        site.start(*others)
        site.put("acknowledged", "yes", others[0])
        site.lose(*others[1:])
        site.wait_for_no_leader(others[0])
        result = json.loads(site.recover(old, "--json", "--gone=" + ",".join(others[1:])))
        self.assertEqual(result["source"], others[0])

    def test_the_disk_of_a_dead_machine_is_newer_than_the_survivor(self):
        site = Site(self, 3)
        site.stop("node-1")
        site.put("missed", "by node-1", "node-2")
        site.kill("node-2", "node-3")
        disk = shutil.copytree(site.data("node-2"), site.root / "disk")
        site.lose("node-2", "node-3")
        text = site.recover("node-1", "--gone=node-2,node-3", f"--data-dir={disk}")
        self.assertIn("node-2 has the newest data", text)
        self.assertIn("No acknowledged write is lost", text)
        site.paste(text, "node-1")
        self.assertEqual(len(list(site.data("node-1").glob("member.old-*/state"))), 1)
        site.assert_intact({"first": "1", "missed": "by node-1"})

    def test_the_survivor_is_corrupt(self):
        site = Site(self, 3)
        site.wait_until_written(b"first", "node-1")
        site.put("hit", "by-a-bad-sector")
        site.wait_until_written(b"by-a-bad-sector", "node-1")
        site.put("later", "2")
        site.wait_until_equal(*site.names)
        site.stop("node-1")
        site.lose("node-2", "node-3")
        segment = min((site.data("node-1") / "member/log").glob("log-*.seg"))
        segment.write_bytes(segment.read_bytes().replace(b"by-a-bad-sector", b"by-a-sad-sector"))
        text = site.recover("node-1", "--gone=node-2,node-3")
        self.assertRegex(text, "node-1 +voter +damaged")
        site.paste(text, "node-1")
        site.assert_intact({"first": "1", "hit": "", "later": "2"})

    def test_all_run_with_corrupt_logs(self):
        """Each WAL is corrupt at a different entry. A running node reports only the entries before the corruption."""
        site = Site(self, 3)
        keys = {f"key-{number}": f"<value {number}>" for number in range(5)}
        for key, value in keys.items():
            site.put(key, value)
            site.wait_until_written(value.encode(), *site.names)
        site.wait_until_equal(*site.names)
        site.stop(*site.names)
        for name, value in zip(site.names, (b"<value 3>", b"<value 2>", b"<value 1>")):
            segment = site.segment_with(value, name)
            segment.write_bytes(segment.read_bytes().replace(value, value.replace(b"v", b"w")))
        site.start(*site.names)
        self.assertEqual([site.view(name)["recovering"] for name in site.names], [True] * 3)
        self.assertIn("stop this node, and run the command without --run", site.recover("node-1", "--run", code=1))
        e2e.wait_until(lambda: site.view("node-1")["obstacle"]["command"] == f"coracle recover --data-dir={site.data('node-1')}", "the advice")
        site.stop("node-1")
        site.paste(site.recover("node-1"), "node-1")
        site.assert_intact(keys | {"key-3": ""})

    def test_members_that_restarted_empty_have_no_data(self):
        site = Site(self, 3)
        site.lose("node-2", "node-3")
        site.start("node-2")  # it waits for the others
        site.wait_for_no_leader("node-1")

        def assess(name, *flags):
            result = json.loads(site.recover(name, "--json", *flags))
            return result["source"], [row["state"] for row in result["members"]]

        self.assertEqual(assess("node-1", "--gone=node-3"), ("node-1", ["intact", "wiped", "gone"]))

        # Without the list of members, node-3 bootstraps a cluster of its own.
        settings = site.root / "node-3/coracle.json"
        original = settings.read_text()
        ports = {"api_port": site.api["node-3"], "rpc_port": e2e.free_ports(1)[0]}
        settings.write_text(json.dumps({"node_id": "node-3", "data_dir": str(site.data("node-3"))} | ports))
        site.shell("node-3", "systemctl start coracle")
        survivor = f"--data-dir={site.data('node-1')}"
        self.assertEqual(assess("node-1"), ("node-1", ["intact", "wiped", "wiped"]))
        self.assertEqual(assess("node-3", survivor, "--gone=node-2")[0], "node-1")
        site.put("stray", "1", "node-3")
        self.assertIn("different clusters", site.coracle("recover", "--gone=node-2").stderr)
        settings.write_text(original)
        site.paste(site.recover("node-1", "--gone=node-3"), "node-1")
        site.add_again("node-3")
        site.assert_intact({"first": "1", "stray": ""})

    def test_nothing_is_found(self):
        done = e2e.coracle("recover", f"--data-dir={self.directory()}", f"--endpoints=127.0.0.1:{e2e.free_ports(1)[0]}")
        self.assertEqual(done.returncode, 4, done)
        self.assertIn("contains no member data", done.stderr)


class WitnessTest(e2e.TestCase):
    GONE = "--gone=node-1,node-2"

    def test_both_data_members_are_lost_and_the_witness_has_everything(self):
        site = Site(self, 3, witness=True)
        site.lose("node-2")
        site.put("second", "2")
        site.lose("node-1")
        site.wait_for_no_leader("node-3")
        done = e2e.coracle("backup", site.root / "no.snap", f"--data-dir={site.data('node-3')}")
        self.assertIn("these files belong to a witness", done.stderr)
        self.assertEqual((done.returncode == 0, (site.root / "no.snap").exists()), (False, False))
        text = site.recover("node-3", self.GONE)
        self.assertIn("All data members are gone, and the witness node-3 can't serve alone", text)
        site.paste(text, "node-3")
        site.assert_intact({"first": "1", "second": "2"}, witnesses=["node-3"])

    def fill_until_the_witness_drops_its_log(self, site):
        def has_dropped():
            site.put("filler", e2e.incompressible(500_000))
            # The node would take a directory listing for the start of a copy, and keep its old files.
            return not (site.data(site.names[-1]) / "member/log/log-0000000000000001.seg").exists()

        e2e.wait_until(has_dropped, "the witness drops a segment")

    def test_both_data_members_are_lost_and_a_backup_is_needed(self):
        site = Site(self, 3, witness=True)
        backup = site.root / "monday.snap"
        self.assertEqual(site.coracle("backup", backup).returncode, 0)
        self.fill_until_the_witness_drops_its_log(site)
        site.lose("node-1", "node-2")
        site.wait_for_no_leader("node-3")
        queried = site.coracle("recover", self.GONE, "--json", name="node-3")
        self.assertEqual(json.loads(queried.stdout)["verdict"], "needs_backup")
        site.stop("node-3")
        for flags in ([], ["--damaged"]):
            done = e2e.coracle("backup", site.root / "no.snap", f"--data-dir={site.data('node-3')}", *flags)
            self.assertIn("don't contain the data", done.stderr)
            self.assertEqual((done.returncode, (site.root / "no.snap").exists()), (1, False))
        self.assertIn("--from=FILE", site.recover("node-3", self.GONE, code=1))
        site.paste(site.recover("node-3", self.GONE, f"--from={backup}"), "node-3")
        site.assert_intact({"first": "1", "filler": ""}, witnesses=["node-3"])

    def test_both_data_members_are_lost_and_an_archive_has_the_last_write(self):
        site = Site(self, 3, witness=True)
        key = make_key(site.root / "archive.key")
        archiver = Archiver(self, site.root / "archive", f"127.0.0.1:{site.api['node-1']}", key)
        archiver.wait_for_base_backups(1)
        self.fill_until_the_witness_drops_its_log(site)
        site.put("second", "2")
        archiver.wait_until_safe()
        archiver.stop()
        site.lose("node-1", "node-2")
        site.wait_for_no_leader("node-3")
        source = f"--from={site.root}/archive"
        for flags in ([source], [source, make_key(site.root / "other.key")], [source + "-typo", key]):
            self.assertEqual(site.recover("node-3", self.GONE, *flags, code=1), "")
        text = site.recover("node-3", self.GONE, source, key)
        self.assertRegex(text, r"(?s)coracle restore [^\n]* --revision=\d+ --archive-key-file=.*--new-timeline=N")
        site.paste(text, "node-3")
        site.assert_intact({"first": "1", "second": "2"}, witnesses=["node-3"])

    def test_three_of_four_data_members_are_lost(self):
        site = Site(self, 5, witness=True)
        site.lose("node-2", "node-3", "node-4")
        site.wait_for_no_leader("node-1", "node-5")
        site.paste(site.recover("node-1", "--gone=node-2,node-3,node-4"), "node-1")
        site.add_again("node-2", "node-3", "node-4")
        site.assert_intact({"first": "1"}, witnesses=["node-5"])

    def test_only_the_witness_has_the_last_writes_and_it_has_dropped_the_first(self):
        site, gone = Site(self, 5, witness=True), "--gone=node-2,node-3,node-4"
        self.fill_until_the_witness_drops_its_log(site)
        site.stop("node-1", "node-2")
        site.put("missed", "by node-1", "node-3")
        site.lose("node-2", "node-3", "node-4")
        site.start("node-1")
        e2e.wait_until(lambda: "where node-5 runs" in site.view("node-1")["obstacle"]["advice"], "the advice names the witness")
        self.assertIn("has the newest data: node-5", site.recover("node-1", gone, "--run", code=1))
        site.paste(site.recover("node-1", gone), "node-1")
        site.put("later", "1")
        site.add_again("node-2", "node-3", "node-4")
        site.assert_intact({"first": "1", "missed": "by node-1"}, witnesses=["node-5"])

    def test_initial_members_with_a_witness_are_restored(self):
        site = Site(self, 3, witness=True)
        backup = site.root / "monday.snap"
        self.assertEqual(site.coracle("backup", backup).returncode, 0)
        site.lose(*site.names)
        for name in site.names:
            site.shell(name, f"coracle restore {backup} --config-file={site.root}/{name}/coracle.json")
        site.start("node-1", "node-3")
        site.put("second", "2")  # this needs the witness's vote
        site.start("node-2")
        site.assert_intact({"first": "1", "second": "2"}, witnesses=["node-3"])

        # The witness keeps the restored snapshot, and has the log from there on.
        site.lose("node-1", "node-2")
        site.wait_for_no_leader("node-3")
        site.paste(site.recover("node-3", self.GONE), "node-3")
        site.assert_intact({"first": "1", "second": "2"}, witnesses=["node-3"])


class LocalClusterTest(e2e.TestCase):
    def local(self, *arguments, code=0):
        done = e2e.coracle(*arguments, environment={"CORACLE_CLUSTER_DIR": str(self.work_dir)})
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout

    def lose(self, *names):
        for name in names:
            self.local("cluster", "kill", name)
            shutil.rmtree(self.work_dir / name / "data")

    def paste(self, plan):
        commands = "".join(re.findall(r"^    .*\n", plan, re.M))
        e2e.run("sh", "-ec", f'coracle() {{ "$0" "$@"; }}\n{commands}', e2e.BINARY)

    def test_the_survivor_continues_and_a_backup_is_restored_as_on_other_hosts(self):
        self.work_dir, ports = self.directory() / "a cluster", e2e.free_ports(6)
        self.local("cluster", "init", "--secure", f"--api-port-start={ports[0]}", f"--rpc-port-start={ports[3]}")
        self.addCleanup(self.local, "cluster", "down")
        self.local("cluster", "up", "--detach")
        certs = self.work_dir / "certs"
        access = [f"--cacert={certs}/ca.crt", f"--cert={certs}/root.crt", f"--key={certs}/root.key"]
        access.append(f"--endpoints=127.0.0.1:{ports[1]}")
        backup = self.work_dir / "old.snap"
        for command in ("user add root --no-password", "auth enable", "put color red"):
            self.local(*command.split(), *access)
        self.local("backup", backup, *access)
        self.local("put", "color", "blue", *access)

        self.lose("node-1")
        self.assertIn("A majority still has its data", self.local("recover", "--run", code=1))
        self.lose("node-3")
        self.local("cluster", "down")
        before = digest(self.work_dir)
        self.assertIn("coracle recover --run --cluster-dir=", self.local("recover"))
        self.local("recover", f"--from={certs}/ca.crt", code=1)
        self.assertEqual(digest(self.work_dir), before)
        result = json.loads(self.local("recover", "--run", "--json"))
        self.assertEqual((result["source"], result["has_run"]), ("node-2", True))
        self.assertEqual(self.local("get", "color", *access), "blue\n")
        self.assertEqual(self.local("get", "color", *access[:-1], f"--endpoints=127.0.0.1:{ports[0]}"), "blue\n")

        self.lose("node-1", "node-2", "node-3")
        self.assertIn("--from=FILE", self.local("recover", "--run", code=1))
        self.local("recover", "--run", f"--from={backup}", code=2)
        self.paste(self.local("recover", f"--from={backup}"))
        self.assertEqual(self.local("get", "color", *access), "red\n")

    def begin(self):
        """Starts a cluster with one key. Returns the flag to reach it."""
        self.work_dir, self.ports = self.directory() / "a cluster", e2e.free_ports(6)
        self.local("cluster", "init", f"--api-port-start={self.ports[0]}", f"--rpc-port-start={self.ports[3]}")
        self.addCleanup(self.local, "cluster", "down")
        self.local("cluster", "up", "--detach")
        endpoints = f"--endpoints=127.0.0.1:{self.ports[0]}"
        self.local("put", "color", "red", endpoints)
        return endpoints

    def test_an_encrypted_archive_fills_a_cluster_that_restarted_empty(self):
        endpoints, key, target = self.begin(), make_key(self.directory() / "key"), self.directory() / "archive"
        archiver = Archiver(self, target, endpoints.split("=")[1], key)
        archiver.wait_for_base_backups(1)
        archiver.wait_until_safe()
        archiver.stop()
        self.assertIn("A majority still has its data", self.local("recover", f"--from={target}", key, code=1))
        self.lose("node-1", "node-2", "node-3")
        self.local("cluster", "up", "--detach")

        for flags in ([], [make_key(self.directory() / "key")], [key, "--revision=1000"]):
            self.assertEqual(self.local("recover", f"--from={target}", *flags, code=1), "")
        self.local("recover", "--run", key, code=2)
        self.local("get", "color", endpoints, code=3)  # it wasn't even stopped
        text = self.local("recover", f"--from={target}", key)
        self.assertEqual(text.count(" --revision=2 "), 3)
        self.assertIn("--new-timeline=N", text)
        self.paste(text)
        self.assertEqual(self.local("get", "color", endpoints), "red\n")

    def test_a_serving_majority_outlives_the_recovery_of_a_member_that_was_cut_off(self):
        alone, majority = self.begin(), f"--endpoints=127.0.0.1:{self.ports[1]}"
        self.local("cluster", "cut", "node-1")
        e2e.wait_until(lambda: e2e.coracle("put", "color", "blue", majority).returncode == 0, "the majority serves")
        self.local("recover", "--run", "--gone=node-2,node-3", f"--data-dir={self.work_dir}/node-1/data")
        for _ in range(2):
            self.local("cluster", "start")
            for number, endpoints, side, color in (1, alone, "recovered", "red"), (2, majority, "original", "blue"):
                e2e.wait_until(lambda: f"the {side} side. Back" in " ".join(e2e.coracle("doctor", endpoints).stdout.split()), "doctor reports the split")
                e2e.wait_until(lambda: "reason=split" in (self.work_dir / f"node-{number}/server.log").read_text(), "the log reports it")
                self.assertEqual(self.local("get", "color", endpoints), color + "\n")
                with e2e.Client("127.0.0.1", self.ports[number - 1]) as client:
                    self.assertIn(b"\ncoracle_split 1\n", client.request("GET", "/metrics").body)
                    self.assertEqual(client.request("GET", "/readyz").status, 200)
            e2e.wait_until(lambda: "reason=split" in (self.work_dir / "node-3/server.log").read_text(), "all know")
            self.local("cluster", "down")

        # With the cluster secret, an empty node needs no command.
        shutil.rmtree(self.work_dir / "node-1/data")
        self.local("cluster", "start")
        self.assertEqual(self.local("get", "color", alone), "blue\n")
        e2e.wait_until(lambda: "split" not in e2e.coracle("doctor", majority).stdout, "the split has ended")


if __name__ == "__main__":
    e2e.main()
