"""An operator who pastes the manual's guides for machines, in order, into one cluster with real packages and a real systemd.

Only scp is a stand-in, and timeouts are longer. The commands are those of the pages, except for a time and a weekday. Between blocks,
the operator waits for what the text says to wait for, causes the failures that a guide is about, and checks the outcome.

During each guide that restores or recovers, an application keeps writing. Each such guide is followed at least twice on the same machines.
"""

import concurrent.futures
import contextlib
import json
import re
import shlex
import shutil
import time

from support import booted, s3_servers
from support import cluster as e2e
from support.guide import Page
from support.obstacles import survivor_and_gone

# Each machine's files are in /mnt/ADDRESS. Like scp, cp keeps the owner and mode of a file that it overwrites.
SCP = r"""#!/bin/bash
for argument; do
    [[ ! $argument =~ ^root@([0-9.]+):(/?)(.*) ]] || argument=/mnt/${BASH_REMATCH[1]}${BASH_REMATCH[2]:-/root/}${BASH_REMATCH[3]}
    paths+=($argument)
done
exec cp "${paths[@]}"
"""

# A stall of a busy host must not cause an election or a timeout, since some blocks can't be pasted twice.
STEADY = "CORACLE_ELECTION_TIMEOUT=3000 CORACLE_RPC_TIMEOUT=3000"
PATIENT_CORACLE = r"""#!/bin/sh
case "$1 $2" in
alarm* | "archive check" | "archive forget" | auth* | backup* | del* | doctor* | member* | provision* | put* | role* | upgrade* | usage* | user*)
    set -- "$@" --timeout=60000 ;;
esac
exec /usr/bin/coracle "$@"
"""

# The application puts a new key through each node in turn. It rereads the endpoints, since some guides change them.
WRITER = r"""#!/bin/bash
while endpoints=$(sed -n 's/^endpoints: //p' certs/alice.context); do
    for endpoint in ${endpoints//,/ }; do
        key=app/written/$((++count))
        /usr/bin/coracle put $key 1 --endpoints=$endpoint --timeout=1000 --context=certs/alice.context && echo $key >>acknowledged
        sleep 0.2
    done
done
"""

READY = "curl -fsS http://localhost:8888/readyz"


class Terminal:
    """What an operator does in a root shell. A subclass has a `name`, and `try_paste`, which returns a CompletedProcess."""

    wait_s, interval_s = e2e.WAIT_S, 0.25

    def paste(self, commands):
        """Returns what the terminal shows. The first command that fails ends the paste."""
        done = self.try_paste(commands)
        assert done.returncode == 0, self.describe(commands, done)
        return done.stdout

    def paste_until(self, commands, pattern=""):
        """Repeats commands that only look, or that the guide says to repeat, until they succeed and print the pattern."""
        attempts = []

        def succeeds():
            attempts.append(self.try_paste(commands))
            return attempts[-1].returncode == 0 and re.search(pattern, attempts[-1].stdout)

        try:
            e2e.wait_until(succeeds, pattern, self.wait_s, self.interval_s)
        except e2e.TimedOut as error:
            raise AssertionError(self.describe(commands, attempts[-1])) from error
        return attempts[-1].stdout

    def describe(self, commands, done):
        return f"on {self.name}:\n{commands}\nexit code {done.returncode}:\n{done.stdout}\n{self.try_paste('journalctl -n 30').stdout}"

    def wait_for_log(self, text, unit="coracle"):
        self.paste_until(f"journalctl --unit={unit} --output=cat", re.escape(text))


class Machine(booted.Booted, Terminal):
    """A host with a name and an address, and a root shell whose exported variables last from one paste to the next."""

    def __init__(self, test, system, directory, namespace, name, address):
        super().__init__(test, system, [], directory / address, namespace)
        self.namespace, self.name = namespace, name
        self.address = address
        e2e.run_ip("-n", namespace, "addr", "add", f"{address}/24", "dev", "ethp")
        for program, script in ("scp", SCP), ("coracle", PATIENT_CORACLE):
            (self.root / "usr/local/bin" / program).write_text(script)
            (self.root / "usr/local/bin" / program).chmod(0o755)
        self.run(f"hostname {name}; systemctl set-environment {STEADY}; echo 'export PATH=/usr/local/bin:$PATH' >/run/shell")

    @contextlib.contextmanager
    def short_timeouts(self):
        """Without a leader, a start takes five timeouts. Afterward, the node restarts with the long ones."""
        self.run("systemctl set-environment CORACLE_ELECTION_TIMEOUT=300 CORACLE_RPC_TIMEOUT=300")
        yield
        self.run(f"systemctl set-environment {STEADY}; systemctl stop coracle; systemctl start --no-block coracle")

    def move_to(self, address):
        e2e.run_ip("-n", self.namespace, "addr", "del", f"{self.address}/24", "dev", "ethp")
        e2e.run_ip("-n", self.namespace, "addr", "add", f"{address}/24", "dev", "ethp")
        self.address = address
        link = self.root.parent / address
        if not link.exists():
            link.symlink_to(self.root.name)

    def route_to(self, others, verb):
        """The verb "add" makes the packets to these machines vanish, and "del" ends that."""
        for other in others:
            e2e.run_ip("-n", self.namespace, "route", verb, "blackhole", other.address)

    def try_paste(self, commands):
        return self.attempt(f". /run/shell; trap 'export -p >/run/shell' EXIT; exec 2>&1\n{commands}", shell="bash")


class Writer:
    """An application that writes for as long as the context lasts. At its end, the cluster must have every acknowledged write that wasn't given up."""

    def __init__(self, test, computer):
        self.test, self.computer = test, computer
        self.backed_up = set()  # the keys that a restore must bring back
        self.given_up = set()  # the keys that may be lost, as the guide has said

    def __enter__(self):
        (self.computer.root / "root/writer").write_text(WRITER)
        self.computer.run("chmod +x writer; : >acknowledged; systemd-run --unit=writer --same-dir -p StandardOutput=null ./writer")
        return self

    def acknowledged(self):
        return set((self.computer.root / "root/acknowledged").read_text().split("\n")[:-1])

    def wait_for_progress(self):
        """Returns the writes that have been acknowledged. At least one of them was sent after this call began."""
        goal = len(self.acknowledged()) + 3
        e2e.wait_until(lambda: len(self.acknowledged()) >= goal, "acknowledged writes", interval=0.1)
        return self.acknowledged()

    def stop(self):
        self.computer.attempt("systemctl stop writer")

    def missing(self):
        acknowledged = self.acknowledged()
        return acknowledged - set(self.computer.paste_until("coracle get app/written/ --prefix --keys-only").split())

    def __exit__(self, failure, *_):
        self.stop()
        if failure is None:
            self.test.assertEqual(self.missing() - self.given_up, set())
            self.computer.paste_until("coracle del app/written/ --prefix")


def at_once(machines, commands):
    """Pastes the commands into a terminal on each machine. Returns what each one shows."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(lambda machine: machine.paste(commands), machines))


def follow_all_guides(test, system, package, next_binary):
    network, directory = test.network(5), test.directory()
    hosts = [*((f"node-{i}", f"10.0.0.{i}") for i in (1, 2, 3, 4)), ("computer", "10.0.0.100")]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        machines = pool.map(lambda namespace, host: Machine(test, system, directory, namespace, *host), network.names, hosts)
    *nodes, spare, computer = machines
    shutil.copy(package, computer.root / "root")
    Operator(test, computer, nodes, spare).follow_all_guides(f"198.19.{network.octet}.254", next_binary)


class Operator:
    """The computer has the package in its working directory. Only the guides on members need a spare machine."""

    def __init__(self, test, computer, nodes, spare=None):
        self.test, self.computer, self.nodes, self.spare = test, computer, nodes, spare

    def follow_all_guides(self, s3_host, next_binary):
        backup = Page(self.test, "guides/backup")
        archive = Page(self.test, "guides/archive")
        self.set_up_three_machines()
        self.back_up(backup)
        self.restore_backup(backup)
        self.start_archive(archive)
        self.drill(archive)
        self.observe()
        self.restore_point_in_time(backup, archive, timeline=2, next_color="green")
        self.restore_point_in_time(backup, archive, timeline=3, next_color="yellow")
        self.retire_archive(archive)
        self.archive_to_s3(Page(self.test, "guides/s3"), backup, s3_host)
        self.replace_secrets()
        self.restart_and_upgrade(next_binary)
        self.troubleshoot()
        self.recover_from_disasters(backup)

    def recover_from_disasters(self, backup):
        """Each step meets what the earlier ones have left on the machines."""
        lost_quorum = Page(self.test, "guides/lost-quorum")
        one, two, three = self.nodes
        self.recover_lost_quorum(lost_quorum, survivor=one)
        self.recover_lost_quorum(lost_quorum, survivor=three)
        self.undo_wrong_recovery(lost_quorum, wrong=two)
        self.undo_wrong_recovery(lost_quorum, wrong=two, emptied=three)
        # Not earlier: right after a restore, the members may not know each other's keys yet, and so don't obey a fork (guides/lost-quorum.md).
        self.restore_after_deleted_files(backup)
        self.change_all_addresses(lost_quorum, ["10.0.0.11", "10.0.0.12", "10.0.0.13"])
        self.change_all_addresses(lost_quorum, ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
        self.restore_on_new_machines(backup)
        members = Page(self.test, "guides/members")
        self.add_and_remove_member(members)
        self.spare.move_to("10.0.0.5")
        self.replace_machine(members)
        self.replace_machine(members)

    def wait_until_ready(self):
        for node in self.nodes:
            node.paste_until(READY)

    def put_color(self, color):
        return json.loads(self.computer.paste_until(f"coracle put app/color {color} --json"))["revision"]

    def put_and_await_archive(self, color):
        self.nodes[0].paste_until("coracle archive check /var/lib/coracle-archive", f" to {self.put_color(color)}")

    def assert_color(self, color):
        """The application can read its key from each node, and nothing outside its prefix."""
        alice = "--context=certs/alice.context"
        for node in self.nodes:
            shown = self.computer.paste_until(f"coracle get app/color {alice} --endpoints=https://{node.address}:7777")
            self.test.assertEqual(shown, f"{color}\n")
        self.computer.paste_until(f"! coracle get other {alice}", "permission_denied")

    def set_up_three_machines(self):
        page = Page(self.test, "guides/three-machines")
        self.computer.paste(page.block("cat >cluster.json"))
        self.computer.paste(page.block("cert init"))
        secrets = self.computer.paste("cat cluster.secret certs/*.key")
        self.computer.paste(page.block("cert init"))
        self.test.assertEqual(self.computer.paste("cat cluster.secret certs/*.key"), secrets)
        with self.nodes[0].short_timeouts():
            self.nodes[0].paste(page.block("systemctl start"))  # returns without the others, so one terminal is enough
        self.nodes[0].paste_until(page.block("journalctl"), "waiting for the other initial members to bootstrap the cluster")
        at_once(self.nodes[1:], page.block("systemctl start"))
        self.computer.paste_until(page.block("export CORACLE_CONTEXT"), r"(?s)node-1.*node-2.*node-3")
        self.wait_until_ready()
        self.test.assertNotIn("warning", shown := self.computer.paste(page.block("auth enable")))
        self.test.assertIn("alice@", shown)
        self.assert_color("blue")
        self.computer.paste_until("! CORACLE_CONTEXT= coracle get app/color --endpoints=10.0.0.1:7777 --cacert=certs/ca.crt", "certificate")

    def back_up(self, page):
        self.computer.paste(page.block("backup first.snap"))
        self.put_color("changed-after-the-backup")
        self.test.assertRegex(self.computer.paste(page.block("coracle serve")), r"(?ms)^restored test: 1 key .*^blue$")
        self.assert_color("changed-after-the-backup")
        self.put_color("blue")
        self.computer.paste(page.block("user add backup"))
        for shown in at_once(self.nodes, page.block("coracle-backup.timer")):
            self.test.assertRegex(shown, r"day\.snap")
        self.nodes[0].paste("systemctl is-active coracle-backup.timer")
        self.test.assertRegex(self.computer.paste(page.block("mkdir -p backups")), "keys 1 ")
        self.test.assertRegex(self.nodes[2].paste(page.block("saved.snap")), "keys 1 ")

    def restore(self, page, color, writer=None):
        """Restores the computer's restore.snap, which has this color, after the color has changed.

        A writer stands for a client that the operator has forgotten to stop. It may lose writes only until the old nodes have stopped.
        """
        self.computer.paste(page.block("scp restore.snap"))
        at_once(self.nodes, page.block("systemctl disable"))
        if writer:
            self.computer.paste("sleep 1")  # for a response that is in flight
            writer.given_up = writer.acknowledged() - writer.backed_up
        shown = [node.paste(page.block("chown")) for node in self.nodes]
        self.test.assertEqual(len({re.search(r"the new cluster is \w+", text)[0] for text in shown}), 1)
        at_once(self.nodes, page.block("member/state"))
        self.wait_until_ready()
        self.computer.paste_until(page.block("restored.snap"), f"^{color}\n")
        self.assert_color(color)

    def restore_after_deleted_files(self, page):
        """Follows 'Files were deleted' in docs/guides/troubleshooting.md. Two nodes have the setting `join` by now."""
        with Writer(self.test, self.computer) as writer:
            writer.wait_for_progress()
            for node in self.nodes[:2]:
                node.paste("rm /var/lib/coracle/member/log/metadata")
                node.wait_for_log("files of this node were deleted or replaced")
            self.computer.paste("coracle backup restore.snap")  # the writer still runs, but gets nothing acknowledged
            writer.stop()
            self.restore(page, "orange")

    def restore_on_new_machines(self, page):
        with Writer(self.test, self.computer) as writer:
            writer.backed_up = writer.wait_for_progress()
            self.computer.paste("coracle backup restore.snap")
            writer.wait_for_progress()
            at_once(self.nodes, "systemctl stop coracle; rm -r /var/lib/coracle /etc/coracle/* /root/*")
            self.computer.paste("sleep 1")  # for a response that is in flight
            before_the_loss = writer.acknowledged()

            self.computer.paste(Page(None, "guides/three-machines").block("cert init"))
            at_once(self.nodes, page.block("apt install"))
            self.test.assertNotEqual(self.nodes[0].try_paste(page.block("member/state") + "systemctl is-active coracle").returncode, 0)
            self.restore(page, "orange", writer)
            self.test.assertLessEqual(writer.given_up, before_the_loss)
            writer.wait_for_progress()
            self.test.assertTrue(writer.missing())  # those between the backup and the loss

    def restore_backup(self, page):
        self.put_color("red")
        nightly = min((self.computer.root / "root/backups").iterdir())
        self.computer.paste(page.block("cp backups/").replace("Monday.snap", nightly.name))
        with Writer(self.test, self.computer) as writer:
            writer.wait_for_progress()
            self.restore(page, "blue", writer)
            writer.wait_for_progress()

    def start_archive(self, page):
        node = self.nodes[0]
        node.paste(page.block("ARCHIVE_TARGET=/var"))
        node.paste_until(page.block("archive check /var"))
        self.computer.paste_until(page.block("archive list"), "node-1:/var/lib/coracle-archive")
        self.put_and_await_archive("green")
        self.test.assertIn("app/color", node.paste(page.block("coracle history")))
        node.paste_until(page.block("journalctl -u coracle-archive -n"), "base backup completed")

    def drill(self, page):
        self.nodes[0].paste_until(page.block("systemctl start"), "restore drill passed")
        self.nodes[0].paste(page.block("--now coracle-archive-drill"))
        self.computer.paste_until(page.block("archive list"), "passed")

    def observe(self):
        page = Page(self.test, "guides/monitoring", "Set up Prometheus")
        self.computer.paste_until(page.block("readyz"), r"etcd_server_has_leader 1")
        targets = json.loads(re.search(r"targets: (.*)", page.block("targets", "yaml"))[1])
        self.test.assertEqual(len(targets), 3)
        for target in targets:
            metrics = self.computer.paste_until(f"curl -fsS http://{target}/metrics", r"coracle_archive_drill_passed\S* 1")
            for name in re.findall(r"`(coracle_\w+)`", page.text):
                self.test.assertIn(f"\n{name}", metrics)
        self.test.assertIn("last backup: none", self.computer.paste(page.block("--last-backup")))

        page = Page(self.test, "guides/monitoring", "Ask the doctor")
        doctor = page.block("doctor\n").strip()
        self.computer.paste_until(f"{doctor} || [ $? = 1 ]", "All 3 members serve")  # it warns if the host's disk is slow
        page = Page(self.test, "guides/monitoring", "Open the console")
        self.computer.paste(page.block("pkcs12"))
        console = re.search(r"https://[^`]*", page.text)[0]
        self.computer.paste_until(f"curl -fsS --compressed --cacert certs/ca.crt --cert-type P12 --cert root.p12: {console}", "<html")
        page = Page(self.test, "guides/monitoring", "Collect a bug report")
        self.test.assertIn("findings.json", self.nodes[1].paste(page.block("--bundle")))

        page = Page(self.test, "guides/sizing")
        shown = self.computer.paste_until(page.block("coracle usage"), "app/")
        self.test.assertEqual(len(re.findall(r"^coracle_\w+_bytes \d", shown, re.M)), 4, shown)

    def restore_point_in_time(self, page, archive, timeline, next_color):
        node = self.nodes[0]
        point = int(time.time()) + 1  # the archive already has green
        e2e.wait_until(lambda: time.time() > point, "the next second")
        self.put_and_await_archive("wrong")
        node.paste(page.block("--at=").replace("14:02:17", time.strftime("%FT%T+00:00", time.gmtime(point))))
        self.computer.paste(page.block(":point.snap"))
        self.restore(page, "green")
        node.wait_for_log(f"--new-timeline={timeline}", "coracle-archive")
        node.paste(archive.block("--new-timeline").replace("timeline=2", f"timeline={timeline}"))
        self.test.assertEqual(node.run("cat /etc/coracle/archive.env").count("--new-timeline"), 1)
        self.put_and_await_archive(next_color)
        self.computer.paste_until("coracle archive list", "node-1:")

    def retire_archive(self, page):
        self.nodes[0].paste(page.block("systemctl disable"))
        self.computer.paste(page.block("archive forget"))
        self.test.assertNotIn("node-1:", self.computer.paste_until("coracle archive list"))

    def archive_to_s3(self, page, backup, host):
        server = s3_servers.Server(self.test, host=host)
        names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"
        variables = {"AWS_ENDPOINT_URL": server.environment["AWS_ENDPOINT_URL_S3"], **{name: server.environment[name] for name in names}}
        self.computer.paste(shlex.join(["export", *(f"{name}={value}" for name, value in variables.items())]))
        self.computer.paste(page.block("openssl rand"))
        at_once(self.nodes[:2], page.block("rm archive.env"))
        self.computer.paste_until(page.block("archive check s3"), "restore drill passed")
        self.computer.paste_until("! coracle archive check s3://backups/coracle", "encrypted")
        self.computer.paste_until(backup.block("--archive=s3"))
        at_once(self.nodes[:2], "systemctl stop coracle-archive")
        self.put_color("wrong")
        self.restore(backup, "yellow")

    def replace_secrets(self):
        page = Page(self.test, "guides/certificates")
        self.test.assertIn("node-3", self.computer.paste(page.block("cert show")))
        self.computer.paste(page.block("--renew"))
        for node in self.nodes:
            serial = self.computer.run(f"openssl x509 -noout -serial -in certs/{node.name}.crt")
            self.computer.paste_until(f"openssl s_client -connect {node.address}:7777 2>/dev/null | openssl x509 -noout -serial", serial)
            node.wait_for_log("certificates were reloaded")

        def get(node, ca, directory):
            return f"coracle get app/color --endpoints={node.address}:7777 --cacert={ca} --context={directory}/root.context"

        self.computer.paste(page.block(">both.crt"))
        for node in self.nodes:
            self.computer.paste_until(get(node, "both.crt", "certs-new"))
        self.computer.paste(page.block("mv certs"))
        for node in self.nodes:
            self.computer.paste_until(get(node, "new-ca.crt", "certs-old"))
        self.computer.paste(page.block("scp certs/ca.crt"))
        for node in self.nodes:
            self.computer.paste_until(f"! {get(node, 'certs/ca.crt', 'certs-old')}", "doesn't trust the CA")
        self.computer.paste(page.block("cluster.secret"))  # the node that joins later has only the new one
        self.nodes[0].paste("systemctl start coracle-backup")

    def restart_and_upgrade(self, next_binary):
        page = Page(self.test, "guides/upgrade")
        for node in self.nodes:
            node.run("""sed -i 's/^{/{"quota_bytes": 1048576, /' /etc/coracle/coracle.json""")  # for troubleshoot()
            node.paste(page.block("--check"))

        # The next release is the same package with another binary. It lacks the manual, which takes long to unpack.
        shutil.copy(next_binary, self.computer.root / "tmp/next")
        self.computer.run("""dpkg-deb -R coracle_*.deb tree; mv /tmp/next tree/usr/bin/coracle; rm -r tree/usr/share; mkdir new
            sed -i 's/^Version: .*/&+1/' tree/DEBIAN/control; dpkg-deb -Znone -b tree new""")
        old, new = (e2e.run(binary, "--version").split()[1] for binary in (e2e.BINARY, next_binary))
        self.test.assertNotEqual(old, new)
        self.computer.paste_until(page.block("before-upgrade.snap"))
        upgrade, roll_back = (page.block("./upgrade.deb"), new), (page.block("--allow-downgrades"), old)
        one, two, three = self.nodes
        for node, (commands, version) in (one, upgrade), (two, upgrade), (three, upgrade), (one, roll_back), (one, upgrade):
            node.paste(commands)
            self.test.assertIn(f'"{version}"', node.paste("curl -fsS http://localhost:8888/metrics"))
        self.computer.paste(page.block("mv new/"))
        self.computer.paste_until(page.block("upgrade finish"), f"the cluster is at release {new.rpartition('.')[0]}")
        self.assert_color("yellow")

    def troubleshoot(self):
        page = Page(self.test, "guides/troubleshooting")
        one, two, three = self.nodes

        self.computer.paste_until("! for i in $(seq 12); do coracle put old/$i $(printf %0100000d 0); done", "quota_exceeded")
        self.computer.paste_until("coracle alarm list", "NOSPACE")
        self.test.assertIn("old/", self.computer.paste(page.block("coracle del")))
        self.computer.paste(page.block("alarm disarm"))
        self.put_color("purple")
        one.paste_until(page.block("debug log") + "cat entries.txt", "purple")

        # As if node-3 had diverged: its data is saved, and it is wiped.
        with Writer(self.test, self.computer) as writer:
            for _ in range(2):
                writer.wait_for_progress()
                three.paste(page.block("diverged.snap"))
                three.paste(page.block("member.old-"))
        self.test.assertEqual(three.paste("for saved in diverged-*; do coracle backup $saved/diverged.snap --check; done").count("keys"), 2)
        for line in page.block("was wiped", "text").splitlines():
            three.wait_for_log(line)
        self.test.assertIn("disk was wiped", three.paste(page.block("WARN|ERROR")))

        # A snapshot is corrupt. The node could repair it, so the rescue has nothing to lose.
        for _ in range(2):
            with Writer(self.test, self.computer) as writer:
                written = writer.wait_for_progress()
                self.assert_color("purple")  # node-3 has these writes
                three.paste("systemctl stop coracle")
                snapshot = max((three.root / "var/lib/coracle/member/snapshot").glob("*.snap"))
                snapshot.write_bytes(snapshot.read_bytes()[:-8] + b"corrupt!")
                self.test.assertIn("missing:\nsnapshot: ", three.paste(page.block("--allow-corrupt")))
                self.test.assertLessEqual({"app/color", *written}, self.keys_in_backup(three, "rescued.snap"))
                three.paste("systemctl start coracle")
                self.wait_until_ready()
        self.test.assertIn(".damaged-", three.paste(page.block("df -h")))
        self.assert_color("purple")

        # Two disks are rolled back.
        at_once((two, three), "systemctl stop coracle; cp -a /var/lib/coracle/member copy; systemctl start coracle")
        self.wait_until_ready()
        self.put_color("orange")
        self.assert_color("orange")
        self.computer.paste_until(f"coracle status --endpoints=https://{one.address}:7777", r"(?s)( yes .*){3}")
        at_once((two, three), "systemctl stop coracle")
        one.paste_until("curl -s http://localhost:8888/readyz", "reason: no_quorum")  # a leader would send them its log
        self.computer.paste(page.block("snapshot save"))
        self.test.assertIn("app/color", self.keys_in_backup(self.computer, "last.snap"))
        at_once((two, three), "rm -r /var/lib/coracle/member; mv copy /var/lib/coracle/member; systemctl start --no-block coracle")
        for node in two, three:
            node.wait_for_log("stale disk")
        one.paste_until("curl -s http://localhost:8888/readyz", "reason: data_lost")
        one.paste("coracle recover --run")
        self.join(Page(None, "guides/lost-quorum"), one, (two, three))
        self.assert_color("orange")  # node-1 has kept it

    def keys_in_backup(self, machine, backup):
        """Restores the backup into a single node beside the machine's own."""
        node = "--id=reader --data-dir=reader --api-port=17777 --rpc-port=16666"
        machine.paste(f"rm -rf reader; coracle restore {backup} --without-users {node}; systemd-run --unit=reader --same-dir coracle serve {node}")
        keys = machine.paste_until("CORACLE_CONTEXT= coracle get app/ --prefix --keys-only --endpoints=127.0.0.1:17777")
        machine.paste("systemctl stop reader")
        return set(keys.split())

    def others(self, node):
        return [other for other in self.nodes if other is not node]

    def fork(self, page, survivor):
        """Takes step 3."""
        named, gone = survivor_and_gone(survivor.paste(page.block("coracle recover --data-dir")))
        self.test.assertEqual(named, survivor.name)
        self.test.assertNotIn("Not copied", survivor.paste(page.block("cp -a")))
        self.test.assertEqual(survivor.run("find /var/lib/coracle.before-fork* -mindepth 1 -name coracle"), "")  # not inside an earlier copy
        self.test.assertIn(f"{survivor.name} has forked", survivor.paste(page.block("--gone").replace("NAME,NAME", ",".join(gone))))
        survivor.paste_until(READY)

    def join(self, page, member, nodes):
        """Takes step 5."""
        commands = page.block("member.old-").replace("10.0.0.1:", f"{member.address}:")
        member.paste_until(READY)
        for node in nodes:
            node.paste(commands)
            node.paste_until(READY)
        for node in member, *nodes:  # by mistake
            self.test.assertIn("Not wiped", node.paste(commands))

    def recover_lost_quorum(self, page, survivor):
        with Writer(self.test, self.computer) as writer:
            # The guide gives up the writes that never reached the survivor. Since the others fail one after the other, there are none.
            for node in self.others(survivor):
                writer.wait_for_progress()
                node.paste("systemctl stop coracle; rm -r /var/lib/coracle/member")
            self.computer.paste_until("! coracle status")
            survivor.paste_until(page.block("curl -s http"), r"missing: node-\d,node-\d")
            self.computer.paste_until(f"! {page.block('coracle doctor').strip()}", "sees only 1 of 3")
            self.fork(page, survivor)
            self.computer.paste_until(page.block("recovered.snap"))
            self.join(page, survivor, self.others(survivor))
            writer.wait_for_progress()
        self.assert_color("orange")

    def undo_wrong_recovery(self, page, wrong, emptied=None):
        """The writer reaches both sides. The operator forgets to stop it, and may already have let the node `emptied` join the fork."""
        majority = self.others(wrong)
        with Writer(self.test, self.computer) as writer:
            wrong.route_to(majority, "add")
            wrong.paste_until("curl -s http://localhost:8888/readyz", "reason: no_quorum")
            self.fork(page, wrong)
            writer.wait_for_progress()
            writer.wait_for_progress()
            wrong.route_to(majority, "del")
            for node in majority:
                node.paste_until("curl -s http://localhost:8888/readyz", "reason: forked")
            fork = [wrong, emptied] if emptied else [wrong]
            self.join(page, wrong, fork[1:])
            writer.wait_for_progress()

            for node in fork:
                node.paste(page.block('coracle backup "fork-'))
                writer.given_up |= self.keys_in_backup(node, node.run("ls fork-*.snap | tail -n 1"))
            if emptied:
                emptied.paste("cd /var/lib/coracle; mv member member.fork; mv $(ls -d member.old-* | tail -n 1) member")
            at_once(majority, page.block("systemctl restart coracle\n", is_all=True))
            self.join(page, majority[0], [wrong])
            writer.wait_for_progress()
            self.test.assertTrue(writer.missing())  # these are only in the backup
        self.assert_color("orange")

    def change_all_addresses(self, page, addresses):
        """The page moves 10.0.0.N to 10.0.0.1N. The way back swaps the two."""
        commands = page.block("--renew")
        if self.nodes[0].address != "10.0.0.1":
            commands = re.sub(r"(s/10\\.0\\.0\\.)(\d):/10.0.0.1\d:", r"\g<1>1\2:/10.0.0.\2:", commands).replace("10.0.0.1$i", "10.0.0.$i")
        with Writer(self.test, self.computer) as writer:
            # The first node falls behind, so the choice of the survivor matters.
            for node, address in zip(self.nodes, addresses):
                if node is not self.nodes[2]:
                    writer.wait_for_progress()
                node.paste("systemctl stop coracle")
                node.move_to(address)
            at_once(self.nodes, "systemctl start --no-block coracle")

            self.computer.paste(commands)
            at_once(self.nodes, page.block("install -o coracle"))
            for node in self.nodes:
                node.paste_until("curl -s http://localhost:8888/readyz", "reason: addresses_changed")
            self.computer.paste_until(f"! {page.block('coracle doctor').strip()}", "address")
            rows = [re.search(r" (\d+) +(\d+) .*\(this node\)", shown) for shown in at_once(self.nodes, page.block("coracle recover --data-dir"))]
            logs = [(int(row[1]), int(row[2])) for row in rows]
            survivor = self.nodes[logs.index(max(logs))]
            self.test.assertIsNot(survivor, self.nodes[0])
            at_once(self.others(survivor), "systemctl stop coracle")
            self.fork(page, survivor)
            self.join(page, survivor, self.others(survivor))
            writer.wait_for_progress()
        self.assert_color("orange")

    def wait_for_voters(self, commands, addresses):
        def voters():
            shown = self.computer.paste_until(commands)
            return sorted(re.findall(r" (?:leader|voter) .*? (10\.0\.0\.\d+):6666", shown)) == sorted(addresses)

        e2e.wait_until(voters, f"the voters {addresses}", interval=0.5)

    def add_and_remove_member(self, page):
        first, list_members = [node.address for node in self.nodes], page.block("coracle member list\n", is_all=True)
        self.computer.paste(page.block("node-4.key"))
        self.spare.paste(page.block("apt install"))
        self.wait_for_voters(list_members, [*first, "10.0.0.4"])

        self.computer.paste_until(page.block("member update"))
        self.spare.move_to("10.0.0.14")
        self.spare.paste(page.block("systemctl restart"))
        self.computer.paste_until("coracle get app/color --endpoints=https://10.0.0.14:7777", "orange")
        self.wait_for_voters(list_members, [*first, "10.0.0.14"])

        self.computer.paste_until(page.block("member remove"))
        self.spare.wait_for_log("this member was removed from the cluster")
        self.spare.paste(page.block("systemctl disable"))
        self.wait_for_voters(list_members, first)

    def replace_machine(self, page):
        """The spare machine replaces node-3, and the old machine becomes the spare one, with its files and its running node."""
        old, new = self.nodes[2], self.spare
        addresses = {"3": old.address[-1], "5": new.address[-1]}

        def block(containing):
            return re.sub(r"(10\\?\.0\\?\.0\\?\.)([35])", lambda found: found[1] + addresses[found[2]], page.block(containing))

        with Writer(self.test, self.computer) as writer:
            writer.wait_for_progress()
            self.computer.paste(block("node-3.key"))
            self.computer.paste_until(block("member replace"), "--join-token")
            new.paste(block("apt install"))
            self.wait_for_voters(block("until curl"), ["10.0.0.1", "10.0.0.2", new.address])
            old.paste_until("curl -s http://localhost:8888/readyz", "reason: removed")
            writer.wait_for_progress()
        self.nodes[2], self.spare = new, old
        self.assert_color("orange")
        self.test.assertIn(f"{new.address}:", self.computer.paste("grep ^endpoints $CORACLE_CONTEXT"))
