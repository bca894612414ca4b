#!/usr/bin/env python3
"""Tests that the program under the name `etcdctl` behaves like etcdctl 3.7: the same commands must print the same and end with
the same exit code.

CHANGES run in two new clusters, in one with etcdctl and in the other with our program, so even revisions must be the same. Values
that differ between the clusters get the same names before the comparison. Then both programs run READS in one cluster, and the
output is compared unchanged. All of this is done with Coracle's nodes and with those of a real etcd."""

# suite: nightly
# needs: go

import contextlib
import json
import os
import pathlib
import re
import select
import shlex
import signal
import socket
import struct
import subprocess
import tempfile
import termios
import threading
import time
import unittest
import urllib.request

from support import cluster as e2e
from support import etcd_interface as coracle

FORMATS = ("simple", "fields", "json", "table", "protobuf")

# {member}: the member that gets the commands, which is the leader; {other}: another member; {all}: the endpoints of all members;
# {lease}: the latest lease; {added}: the latest new member; {file}: a path that doesn't exist. The text after <<< is stdin.
# (alarm) isn't a command: it raises an alarm, as if the first member were full.
CHANGES = """
put a 1
put a 2 --prev-kv
put b <<< from stdin
put b
put b --ignore-value --prev-kv
put "" x
put c -- -1
put quoted "two words, a \\"quote\\", and ünicode"
put extra 1
put tab "a\tb" -w fields
get --prefix "" -w fields
put a 3 -w fields
put a 4 -w json --prev-kv
put a 5 -w table
get nothing
get
get a --nosuch
get a -w nosuch
get a --keys-only=x
get a --limit=x
get "" --prefix --limit=2 -w json
get "" b
get a --rev=1000000
get a --order=up
get a --sort-by=up
get a --consistency=x
get a b --prefix
get a --prefix --from-key
get a --keys-only --count-only
put empty ""
del a
del a --prev-kv
del b --prev-kv -w fields
del
del a b c
put d/1 x
put d/2 y
put d/3 z
del d/1 d/3 --range --prev-kv
del d/ --prefix -w json --prev-kv
lease grant 100
put held 1 --lease={lease}
put held 2 --lease={lease} -w fields --prev-kv
put held 3 --ignore-lease
put held 3 --lease=nonsense
get held -w fields
get held -w fields --hex
get held -w json
lease timetolive {lease}
lease timetolive {lease} --keys
lease timetolive {lease} --keys -w json
lease timetolive {lease} --keys -w fields
lease timetolive {lease} -w json
lease timetolive 123
lease timetolive 123 -w fields --hex
lease keep-alive --once {lease}
lease keep-alive --once {lease} -w json
lease keep-alive --once {lease} -w fields
lease keep-alive --once 123
lease list
lease list -w json
lease list -w fields
lease list -w table
lease revoke {lease}
lease revoke {lease}
lease revoke xyz
lease grant
lease grant x
lease grant 60 -w json
lease revoke {lease} -w json
lease grant 60 -w fields
lease revoke {lease} -w fields
txn <<< mod("a") = "0"\\n\\nput a 1\\nget a\\n\\nput a 2\\n\\n
txn <<< mod("a") = "0"\\n\\nput a 1\\nget a\\n\\nput a 2\\nget a\\n\\n
txn -w json <<< value("a") = "2"\\nversion("a") > "1"\\n\\nput a 3\\nget a --prefix\\ndel b\\n\\n\\n
txn -w fields <<< val("a") != "2"\\n\\nput a "x y"\\nget a\\ndel a --prev-kv\\n\\nget a\\n\\n
txn -i <<< create("a") > "0"\\n\\nput a 1\\n\\nput a 2\\n\\n
txn <<< \\n\\n\\n
txn <<< mod("a") = "0"\\n
txn <<< nonsense\\n\\n\\n\\n
txn <<< \\nput x1 1\\nput x2 1\\n\\n\\n
txn <<< \\ndel x1 x3 --range\\n\\n\\n
txn argument
txn
txn -i
txn -i <<< nonsense\\n\\n\\n\\n
txn -i <<< \\nget a\\nnonsense\\n\\n\\n
txn <<< \\nget a\\n\\n\\nmore input\\n
watch -i
watch -i <<< nonsense\\n\\n
compaction 5
compaction 5
compaction 1000000
compaction x
compaction 8 --physical
get a --rev=3
member list
member list --consistency=x
member add another --peer-urls=http://127.0.0.1:1 --learner
member list
member list -w json
member update {added} --peer-urls=http://127.0.0.1:2,http://127.0.0.1:3
member update {added} --peer-urls=http://127.0.0.1:4 -w json
member promote {added}
member promote 1
member remove {added}
member remove {added}
member remove xyz
member remove
member add
member add x
member add x y --peer-urls=http://127.0.0.1:1
member add x --peer-urls=http://127.0.0.1:5 --learner -w json
member remove {added} -w json
alarm list
alarm disarm
alarm disarm -w json
alarm list x
(alarm)
alarm list
alarm list -w json
alarm list -w fields --hex
endpoint health
endpoint health -w json
put a rejected
alarm disarm
(alarm)
alarm disarm -w json
(alarm)
alarm disarm -w fields
alarm list
defrag
defrag --cluster
endpoint health
endpoint health --cluster
endpoint --cluster health
endpoint health -w json
endpoint health -w table
endpoint health -w protobuf
endpoint health -w fields
endpoint health --endpoints=127.0.0.1:1 --command-timeout=300ms
endpoint health --endpoints=127.0.0.1:1 --command-timeout=300ms -w json
endpoint health --endpoints=127.0.0.1:1 --command-timeout=300ms -w fields
endpoint status --endpoints=127.0.0.1:1 --command-timeout=300ms
endpoint status --endpoints=127.0.0.1:1 --command-timeout=300ms -w json
endpoint status --endpoints=127.0.0.1:1 --command-timeout=300ms -w fields
endpoint hashkv --endpoints=127.0.0.1:1 --command-timeout=300ms -w json
get a --endpoints=127.0.0.1:1 --command-timeout=300ms
get a --command-timeout=5
move-leader {other}
move-leader {member}
move-leader {member} --endpoints={all}
move-leader 1
move-leader xyz
move-leader
snapshot save {file}
snapshot save
lock deploy echo held
lock deploy -- sh -c "exit 7"
lock deploy --ttl=5 -- sh -c "echo $ETCD_LOCK_REV"
lock
elect
elect x
elect -l x y
role add reader
role add reader
role add reader2 -w json
role add reader3 -w fields
role list
role list -w json
role list -w fields
role grant-permission reader read key
role grant-permission reader READWRITE from to
role grant-permission reader write dir/ --prefix
role grant-permission reader read z --from-key
role grant-permission reader3 read "" --prefix
role grant-permission reader2 read k -w json
role grant-permission reader read
role grant-permission reader nonsense key
role grant-permission nobody read key
role get reader
role get reader -w json
role get reader -w fields
role get reader3
role get nobody
role revoke-permission reader key
role revoke-permission reader key
role revoke-permission reader from to
role revoke-permission reader dir/ --prefix
role revoke-permission reader z --from-key
role get reader
user add alice:secret
user add alice:secret
user add bob --interactive=false <<< secret
user add carol --new-user-password=secret -w json
user add dave --no-password
user add erin
user add erin <<< once\\n
user add erin <<< one\\nanother\\n
user add erin --new-user-password= <<< \\n
user add erin <<<  two words \\ntwo words
user add frank --interactive=false <<<   first second\\n
user passwd frank
user add :secret
user add
user list
user list -w json
user list -w fields
user grant-role alice reader
user grant-role alice reader2 -w json
user grant-role alice nothing
user get alice
user get alice --detail
user get alice -w json
user get nobody
user revoke-role alice reader
user revoke-role alice reader
user passwd alice --interactive=false <<< another
user delete dave
user delete dave
auth status
auth status -w json
--user=alice get a
auth enable
user add root:secret
auth enable
auth status
get a
--user=root:secret get a
--user=root --password=secret get a
--user=root:wrong get a
--user=root get a <<< secret\\n
--user=root get a <<< secret
--user=root get a <<< wrong\\n
--user=root get a
--user=root txn <<< secret\\n\\nget a\\n\\n\\n
--user=root user passwd alice <<< another\\nanother\\nsecret\\n
--user=erin user get erin <<< two words\\n
--user=frank:first user get frank
--user=alice:another get a
--user=root:secret auth status
--user=root:secret role get root
--user=root:secret auth disable
auth status
role delete reader
role delete reader
downgrade cancel
downgrade cancel -w fields
downgrade enable 1.0
downgrade validate
downgrade enable
version
version x
mem l
--consistency s -w json get a
-w=fields member --hex list
e hashkv --rev=x
nosuch
put ending 1
"""

READS = """
get ending
get "" --prefix
get "" --prefix --keys-only
get "" --prefix --limit=3
get "" --prefix --hex
get a
get a b
get a z --order=DESCEND
get a z --order=ascend --sort-by=value
get "" --prefix --sort-by=MODIFY --order=DESCEND
get "" --prefix --print-value-only
get a --print-value-only -w json
get "" --prefix --count-only
get "" --prefix --count-only -w fields
get "" --from-key
get a --from-key --keys-only
get --consistency=s a
get --prefix --stream ""
get "" --prefix --min-mod-rev=20
get "" --prefix --max-create-rev=20 --keys-only
get nothing
get quoted
member list
member list --hex
member list --consistency=s
endpoint status
endpoint status --cluster
endpoint hashkv
endpoint hashkv --cluster
endpoint hashkv --rev=30
alarm list
lease list
role list
role get reader2
user list
user get alice
auth status
"""


# Commands that run until they are stopped: by SIGINT after the second text was printed, or by the third element, which is a
# command. The fourth element is stdin. {revision} is the revision of the first change here.
EVENTS = ("put w/1 a", "put w/1 b", "del w/1", 'put w/2 "the end"')
END = r"the end\n|dGhlIGVuZA"
STREAMS = (
    ("watch w/ --prefix --rev={revision}", END),
    ("watch w/ --prefix --rev={revision} --prev-kv", END),
    ("watch w/1 w/3 --rev={revision} -w json --prev-kv", END),
    ("watch w/ --prefix --rev={revision} -w fields --prev-kv", r'the end"\n.*\n'),
    ("watch w/1 w/3 --rev={revision} --hex", r"\\x65\\x6e\\x64\n"),
    ("watch w/ --prefix --rev={revision} -w table", END),
    ("watch w/2 --rev={revision} -- sh -c 'env | grep ^ETCD_WATCH | sort; echo .'", r"[.]\n"),
    ("watch w/ --prefix --rev={revision} -- false", "never"),
    ("watch w --rev=1", "never"),
    ("watch w x --prefix", "never"),
    ("watch", "never"),
    ("watch -i", END, None, "watch w/ --prefix --rev={revision}\n"),
    ("lock deploy", r"deploy.*\n\n"),
    ("lock deploy -w json", r"\n"),
    ("elect reign me", r"me\n"),
    ("elect reign me -w fields", r"Count.*\n"),
    ("lease keep-alive {lease}", r"keepalived.*\n", "lease revoke {lease}"),
)

# Commands on a terminal, with what the user waits for, and then types. \x04 is Ctrl-D.
DIALOGS = (
    ("put typed", ("", "a value\n\x04")),
    ("put typed", ("", "\x04")),
    ("get typed",),
    ("txn", ("", "\nget typed\n\n\n")),
    ("txn -i", ("compares:\r\n", "\n"), ("del):\r\n", "get typed\n\n"), ("del):\r\n", "\n")),
    ("txn -i", ("compares:\r\n", "\x04")),
    ("user add gina", ("gina: ", "secret\n"), ("confirmation: ", "secret\n")),
    ("user passwd gina", ("gina: ", "one\n"), ("confirmation: ", "another\n")),
    ("user passwd gina", ("gina: ", "\x04")),
    ("user passwd gina --interactive=false", ("", "visible\n")),
    ("--user=gina get typed", ("Password: ", "visible\n")),
    ("watch -i", ("", "\x04")),
)


def commands(text):
    """Yields the words of each line, and its stdin."""
    for line in text.strip().splitlines():
        words, _, stdin = line.partition(" <<< ")
        yield line, shlex.split(words), stdin.replace("\\n", "\n")


class Cluster:
    """A cluster for one tool, with the values that are specific to it. The first member is the leader and gets the commands."""

    def __init__(self, tool, endpoints, directory):
        self.tool, self.endpoints, self.file = tool, endpoints, pathlib.Path(directory, "file")
        listed = json.loads(self.run(["member", "list", "-w", "json"])[0])
        members = sorted(listed["members"], key=lambda member: member["name"])
        ids = [f"{member['ID']:x}" for member in members]
        self.run(["move-leader", ids[0]])
        self.all = ",".join(member["clientURLs"][0].removeprefix("http://") for member in members)
        self.endpoints = self.all.split(",")[:1]
        self.names = {listed["header"]["cluster_id"]: "CLUSTER"}
        self.names.update({member["ID"]: f"MEMBER-{i}" for i, member in enumerate(members)})
        self.places = {"member": ids[0], "other": ids[1], "lease": "0", "added": "0", "file": str(self.file), "all": self.all}

    def filled(self, words):
        return [re.sub(r"{(\w+)}", lambda place: self.places[place[1]], word) for word in words]

    def environment(self, words):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("ETCDCTL_", "CORACLE_"))}
        if not any(word.startswith("--endpoints") for word in words):
            environment["ETCDCTL_ENDPOINTS"] = ",".join(self.endpoints)
        return environment

    def stream(self, line, until, then=None, stdin=""):
        """Returns the output and the exit code of a command that doesn't exit by itself."""
        if "{lease}" in line:
            self.learn(["lease", "grant"], self.run(["lease", "grant", "8"])[0].decode())
        words, printed = self.filled(shlex.split(line)), b""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([self.tool, *words], env=self.environment(words), **pipes) as process:
            process.stdin.write(self.filled([stdin])[0].encode())
            process.stdin.flush()
            while piece := os.read(process.stdout.fileno(), 65536):
                printed += piece
                if not re.search(until, printed.decode(errors="replace")):
                    continue
                if then:
                    self.run(self.filled(shlex.split(then)))
                else:
                    process.send_signal(signal.SIGINT)
                until = "never"
        lines = dict.fromkeys(printed.decode().splitlines()) if then else printed.decode().splitlines()  # renewals
        return self.neutral("\n".join(lines)), process.returncode

    def dialog(self, line, *steps):
        """Runs a command with a terminal as its stdin and stdout. Returns what that shows, and the exit code."""
        words, shown = shlex.split(line), b""
        keyboard, terminal = os.openpty()
        streams = {"stdin": terminal, "stdout": terminal, "stderr": subprocess.DEVNULL}
        with subprocess.Popen([self.tool, *words], env=self.environment(words), start_new_session=True, **streams) as process:
            os.close(terminal)
            with contextlib.suppress(OSError):  # reading fails once the command has exited
                for prompt, typed in steps:
                    start = len(shown)
                    while prompt.encode() not in shown[start:] and select.select([keyboard], [], [], 30)[0]:
                        shown += os.read(keyboard, 65536)
                    # etcdctl turns the echo off only after it has prompted for a password.
                    if prompt.endswith(": "):
                        e2e.wait_until(lambda: not termios.tcgetattr(keyboard)[3] & termios.ECHO, "the echo is off")
                    os.write(keyboard, typed.encode())
                while select.select([keyboard], [], [], 30)[0]:
                    shown += os.read(keyboard, 65536)
                process.kill()
        os.close(keyboard)
        return shown.decode(), process.returncode

    def raise_alarm(self):
        body = json.dumps({"action": "ACTIVATE", "memberID": str(int(self.places["member"], 16)), "alarm": "NOSPACE"})
        urllib.request.urlopen(f"http://{self.endpoints[0]}/v3/maintenance/alarm", body.encode()).close()

    def run(self, words, stdin=""):
        environment = self.environment(words)
        while True:
            done = subprocess.run([self.tool, *words], input=stdin.encode(), capture_output=True, env=environment, timeout=60)
            said = done.stderr.decode(errors="replace")
            if "unhealthy cluster" not in said or words[0] != "member":  # as in a cluster's first seconds
                return done.stdout, done.returncode, said
            time.sleep(0.5)

    def learn(self, words, printed):
        """Records ids that the servers chose."""
        found = re.search(r'lease (\w{16}) granted|"ID"\W+(\d+)', printed) if words[:2] == ["lease", "grant"] else None
        if found:
            lease = int(found[1], 16) if found[1] else int(found[2])
            self.places["lease"] = f"{lease:016x}"
            self.names[lease] = "LEASE"
        found = re.search(r'Member +(\w+) added|"member":{"ID":(\d+)', printed)
        if found:
            member = int(found[1], 16) if found[1] else int(found[2])
            self.places["added"] = f"{member:x}"
            self.names[member] = "ADDED"

    def neutral(self, printed):
        """Replaces values that differ between clusters."""
        for i, endpoint in enumerate(self.all.split(",")):
            printed = printed.replace(endpoint, f"ENDPOINT-{i}")
        for number, name in self.names.items():
            printed = re.sub(rf"(?<=Member |luster ) +(?={number:x})", "", printed)
            printed = re.sub(rf"\b(0*{number:x}|{number})\b", name, printed)
        printed = printed.replace(str(self.file), "FILE")
        printed = re.sub(r'(remaining\(|"ttl":|"TTL" : )\d+(?=s\)|,"granted|\n"Granted)', r"\1LEFT", printed)
        printed = printed.replace("  alarm:", " alarm:")  # Go's library varies this on purpose
        # The key of a lock's holder or of a leader contains the lease's id.
        printed = re.sub(r'(deploy/|reign/|"key":"ZGVwbG95L|"lease":|"Lease" : )\w{12,}=*', r"\1PLACE", printed)
        printed = re.sub(r"127\.0\.0\.1:\d{4,}", "PEER", printed)
        printed = re.sub(r"\b\d+(\.\d+)?(ns|µs|ms|s)\b(?!\))", "TIME", printed)
        printed = re.sub(r'(raft_term"?|"RaftTerm" |"authRevision"):? ?:?\d+', r"\1 N", printed)
        if "│" in printed:
            printed = re.sub(r" +| ?─+", " ", printed)
        # Members are listed in the order of their ids.
        printed = re.sub(r'(members":\[{|CLUSTER=")(.*?)(?=}\]}$|"$)', self.sorted_items, printed, flags=re.MULTILINE)
        member = r'"ID" : \S+\n"Name".*?\n\n'
        in_order = lambda found: "".join(sorted(re.findall(member, found[0], re.DOTALL)))  # noqa: E731
        printed = re.sub(f"(?:{member})+", in_order, printed, flags=re.DOTALL)
        return "\n".join(sorted(printed.split("\n"))) if re.search("is healthy|, started,|defragment", printed) else printed

    @staticmethod
    def sorted_items(found):
        separator = "},{" if found[1].endswith("{") else ","
        return found[1] + separator.join(sorted(found[2].split(separator)))


def dns_response(query, port):
    """Returns a DNS response for a domain that has only this host, with an etcd without TLS."""
    question = query[12 : query.index(b"\0", 12) + 5]
    kind, records = int.from_bytes(question[-4:-2], "big"), {1: bytes([127, 0, 0, 1])}
    if question.startswith(b"\x0c_etcd-client\x04_tcp"):
        records = {33: struct.pack(">HHH", 0, 0, port) + b"\x04node\x07example\x03com\0"}
    data = records.get(kind, b"")
    record = b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 60, len(data)) + data if data else b""
    return query[:2] + struct.pack(">HHHHH", 0x8180, 1, len(data) > 0, 0, 0) + question + record


class Etcdctl(coracle.TestCase):
    settings = coracle.STEADY_SETTINGS

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.programs = tempfile.TemporaryDirectory()
        cls.addClassCleanup(cls.programs.cleanup)
        cls.theirs, cls.ours = e2e.REPOSITORY / "build/etcd-programs/etcdctl", pathlib.Path(cls.programs.name, "etcdctl")
        cls.ours.symlink_to(pathlib.Path(e2e.BINARY).resolve())
        subprocess.run(["go", "build", "-o", cls.theirs, "go.etcd.io/etcd/etcdctl/v3"], cwd=coracle.GO_MODULE, check=True)

    def compare(self, start):
        differences = []

        def check(line, theirs, ours, said):
            if theirs != ours:
                differences.append(f"$ etcdctl {line}\n--- etcdctl: {theirs[1]}\n{theirs[0]}\n--- ours: {ours[1]}\n{ours[0]}\n{said}")

        with start() as first, start() as second:
            theirs = Cluster(self.theirs, first, self.directory())
            ours = Cluster(self.ours, second, self.directory())
            for line, words, stdin in commands(CHANGES):
                results = []
                for cluster in (theirs, ours):
                    if line == "(alarm)":
                        cluster.raise_alarm()
                        continue
                    printed, code, said = cluster.run(cluster.filled(words), stdin)
                    printed = printed.decode(errors="backslashreplace")
                    cluster.learn(words, printed)
                    results.append((cluster.neutral(printed), code))
                if results:
                    check(line, *results, said)
            for cluster in (theirs, ours):
                first = cluster.run(["put", "w/0", "0", "-w", "json"])[0]
                cluster.places["revision"] = str(json.loads(first)["header"]["revision"] + 1)
                for event in EVENTS:
                    cluster.run(shlex.split(event))
            for stream in STREAMS:
                check(stream[0], theirs.stream(*stream), ours.stream(*stream), "")
            for dialog in DIALOGS:
                check(dialog[0], theirs.dialog(*dialog), ours.dialog(*dialog), "")
            theirs.endpoints = ours.endpoints = theirs.all.split(",")[:1]
            for line, words, _ in commands(READS):
                for form in FORMATS[: -1 if line == "lease list" else None]:  # etcdctl prints only the header
                    for _ in range(5):  # the log may grow by itself between the two commands
                        printed = [cluster.run([*words, "-w", form]) for cluster in (theirs, ours)]
                        if printed[0][:2] == printed[1][:2]:
                            break
                    check(f"{line} -w {form}", printed[0][:2], printed[1][:2], printed[1][2])
        self.assertEqual(len(differences), 0, "\n".join(differences))

    @unittest.skipUnless(e2e.mounts_work(), "nothing can be mounted")
    def test_discovery(self):
        """Finds nodes by a domain's records."""
        node = self.cluster(1)
        node.start().wait_until_writable()
        port = int(node.nodes[0].endpoint().split(":")[1])
        configuration = self.directory() / "resolv.conf"
        configuration.write_text("nameserver 127.0.0.77\n")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
            server.bind(("127.0.0.77", 53))

            def serve():
                while True:
                    query, whose = server.recvfrom(1024)
                    server.sendto(dns_response(query, port), whose)

            threading.Thread(target=serve, daemon=True).start()
            for tool in (self.theirs, self.ours):
                command = f"mount --bind {configuration} /etc/resolv.conf && exec {tool} --discovery-srv="
                found = subprocess.run(["unshare", "--mount", "sh", "-c", command + "example.com put a 1"], capture_output=True)
                self.assertEqual((found.stdout, found.returncode), (b"OK\n", 0), found.stderr)
        missing = subprocess.run([self.ours, "get", "a", "--discovery-srv=example.invalid"], capture_output=True, text=True)
        self.assertEqual(missing.returncode, 1)
        self.assertIn("no usable SRV records", missing.stderr)

    def test_coracle(self):
        @contextlib.contextmanager
        def start():
            with self.served({"bcrypt-cost": 4}) as told:
                yield told["CORACLE_ETCD_ENDPOINTS"].split(",")

        self.compare(start)

    def test_etcd(self):
        @contextlib.contextmanager
        def start():
            serve = ["go", "run", "./reference/serve"]
            with subprocess.Popen(serve, cwd=coracle.GO_MODULE, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as etcd:
                yield etcd.stdout.readline().strip().split(",")

        self.compare(start)


if __name__ == "__main__":
    unittest.main(verbosity=2)
