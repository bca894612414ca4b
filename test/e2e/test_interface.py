#!/usr/bin/env python3
"""The promised part of the interface only grows (docs/guides/upgrade.md). tools/interface.py says which commands and routes it has.

data/interface/ has a sorted list for each part of it, with one fact per line. A case fails if a recorded fact is no longer true, and also if a
new one isn't recorded. `./dev generate` adds the new ones, and never removes a line. Don't remove or change a line that was released.
"""

# suite: ci
# needs: python3-yaml

import contextlib
import json
import os
import pathlib
import re
import subprocess

from support import cluster as e2e
from tools import interface, manual

LISTS = pathlib.Path(__file__).with_name("data") / "interface"

# An election or a timeout could change what a command prints. So clusters have one voter until `member promote`, and long timeouts.
PATIENT = {"election-timeout": 30000, "strict-reconfig-check": "false", "bcrypt-cost": 4}
TIMEOUT = f"--timeout={e2e.WAIT_S * 1000}"


class Recorded(e2e.TestCase):
    is_recording = bool(os.environ.get("CORACLE_REWRITE"))

    def compare(self, path, facts):
        path, facts = LISTS / path, set(facts)
        recorded = set(path.read_text().splitlines())
        if self.is_recording:
            recorded |= facts
            path.write_text("".join(f"{line}\n" for line in sorted(recorded)))
        problems = [f"gone, though scripts may depend on it: {line}" for line in sorted(recorded - facts)]
        problems += [f"new; if it is to stay forever, run `./dev generate`: {line}" for line in sorted(facts - recorded)]
        if problems:
            self.fail("\n".join([f"the interface differs from {path.name}:", *problems]))


class Comparison(Recorded):
    def test_it_notices_each_change_and_never_forgets(self):
        path = self.directory() / "list.txt"
        path.write_text("a\nb\n")
        self.is_recording = False
        self.compare(path, ["b", "a"])
        self.assertRaisesRegex(AssertionError, "new; .*generate`: c", self.compare, path, ["a", "b", "c"])
        self.assertRaisesRegex(AssertionError, "gone, .*: b", self.compare, path, ["a"])
        self.is_recording = True
        self.assertRaisesRegex(AssertionError, "gone, .*: b", self.compare, path, ["a", "c"])
        self.assertEqual(path.read_text(), "a\nb\nc\n")


def flag_facts(command, flags):
    for flag in flags:
        names = [f"--{name}" for name in (flag.name, flag.alias) if name] + ([f"-{flag.letter}"] if flag.letter else [])
        yield from (f"{command} {name}{'=VALUE' if flag.value else ''}" for name in names)
        if "|" in (flag.value or "") and not {"TIME", "FILE"} & set(flag.value.split("|")):  # choices, and not placeholders
            yield from (f"{command} --{flag.name}={choice}" for choice in flag.value.split("|"))


def schema_facts(prefix, schema, required="always"):
    """`required` is the word for a field that a response must have, or None for a request."""
    for path, field, is_required in interface.fields_of(schema):
        yield from (f"{prefix} {path} {kind}" for kind in interface.types_of(field))
        yield from (f"{prefix} {path} = {json.dumps(value)}" for value in field.get("enum", []))
        if is_required and required:
            yield f"{prefix} {path} {required}"
        if not is_required and not required and not path.endswith("[]"):
            yield f"{prefix} {path} optional"


class Declared(Recorded):
    """What the binary and the sources say about themselves."""

    def test_commands_flags_and_variables(self):
        facts = []
        for one, _ in manual.read_helps(e2e.BINARY):
            if not interface.is_promised_command(" ".join(one.words[1:])):
                continue
            name = " ".join(one.words)
            facts += [name, *flag_facts(name, interface.flags_of(one))]
            facts += [f"variable {variable}" for variable in re.findall(r"\b(?:CORACLE|ETCDCTL|AWS)_[A-Z0-9_]+", one.text)]
            if name == "coracle connection":  # it abbreviates most variables
                others = re.findall(r"\b[A-Z][A-Z_]+\b", re.search(r"likewise ([^.]+)\.", one.text)[1])
                facts += [f"variable {prefix}_{other}" for prefix in ("CORACLE", "ETCDCTL") for other in others]
        explained = e2e.coracle("etcd", "--explain-flags").stdout
        facts += [f"coracle etcd accepts {flag}" for flag in re.findall(r"^(--\S+) +(?:obeyed|no effect)", explained, re.MULTILINE)]
        self.compare("commands.txt", facts)

    def test_settings(self):
        def configuration(**variables):
            done = e2e.coracle("serve", "--print-config", environment={"NODE_ID": "one", **variables}, cwd=directory)
            return done.stdout + done.stderr

        facts, directory = [], self.directory()
        usual = configuration()
        for flag, field, variables, _ in interface.settings(e2e.BINARY):
            facts.append(f"--{flag.name} field {field}")
            for variable in variables:
                self.assertNotEqual(configuration(**{variable: "x"}), usual, f"{variable} has no effect")
                facts.append(f"--{flag.name} variable {variable}")
        self.compare("settings.txt", facts)

    def test_errors(self):
        facts = [f"{one.code} {fact}" for one in interface.errors() for fact in (f"HTTP {one.http}", f"exit code {one.exit_code}")]
        facts += [f"etcd API: {one.grpc} {one.message}" for one in interface.etcd_errors().values() if not one.message.startswith("coracle:")]
        self.compare("errors.txt", facts)

    def test_rest(self):
        # test_reference.py and test/compat/openapi compare the description with the code.
        facts = []
        for one in interface.operations(interface.openapi()):
            if not interface.is_promised_route(one.path):
                continue
            route = f"{one.method} {one.path}"
            for each in one.parameters:
                parameter = f"{route} {each['in']} {each['name']}"
                facts += [f"{parameter} {kind}" for kind in interface.types_of(each["schema"])]
                facts += [] if each.get("required") else [f"{parameter} optional"]
            facts += schema_facts(f"{route} request", interface.json_schema(one.definition.get("requestBody", {})) or {}, required=None)
            for status, response in one.definition["responses"].items():
                schema = interface.json_schema(response) or {}
                facts += [f"{route} {status}", *(f"{route} {status} header {name}" for name in response.get("headers", {}))]
                # A response that several routes share is listed once.
                shared = "Error" if schema.get("title") == "Error" else response.get("title")
                facts += [f"{route} {status} is {shared}"] if shared and shared != "Error" else []
                facts += schema_facts(f"response {shared}" if shared else f"{route} {status}", schema)
        self.compare("rest.txt", facts)


class Observed(Recorded):
    """What commands and nodes do."""

    def test_metrics(self):
        of_node, of_archiver = interface.metrics(e2e.BINARY)
        facts = []
        for whose, metrics in (("node", of_node), ("archiver", of_archiver)):
            facts += [f"{whose} {one.name} {fact}" for one in metrics for fact in (one.type, *(f"label {label}" for label in one.labels))]
        self.compare("metrics.txt", facts)

    def test_exit_codes(self):
        cluster = self.cluster(1, PATIENT).start()
        cluster.wait_until_writable()
        (cluster.directory / "garbage").write_text("no file of Coracle looks like this\n" * 200)
        nobody = f"--endpoints=127.0.0.1:{e2e.free_ports(1)[0]}"
        facts = []
        for command in EXIT_CASES:
            words = command.replace("UNREACHABLE", f"{nobody} --timeout=100").split()
            connects = not command.startswith(("serve", "restore")) and "UNREACHABLE" not in command
            words[2:2] = [TIMEOUT] if connects and command != "unknown-command" else []
            environment = {"CORACLE_ENDPOINTS": cluster.endpoints()}
            done = e2e.coracle(*words, environment=environment, cwd=cluster.directory, stdin='version("key") = "9"\n\n\n')
            facts.append(f"{done.returncode} coracle {command}")
        self.compare("exit-codes.txt", facts)

    def test_json_output(self):
        tour = JsonTour(self)
        for part in (tour.offline, tour.keys, tour.backups, tour.users, tour.members, tour.alarms):
            part()
        facts = {fact for fact in tour.facts if interface.is_promised_command(fact.partition(":")[0])}

        with_json = {" ".join(one.words[1:]) for one, _ in manual.read_helps(e2e.BINARY) if "json" in (flag.name for flag in interface.flags_of(one))}
        self.assertEqual(with_json - tour.commands, set(), "add these commands to JsonTour")

        code = {str(path.relative_to(e2e.REPOSITORY / "src/cli")): path.read_text() for path in (e2e.REPOSITORY / "src/cli").rglob("*.c")}
        for (command, path), file in SOMETIMES.items():
            if re.search(rf"""['"]{path.split()[0].rpartition(".")[2].removesuffix("[]")}\\?['"]""", code[file]):
                facts.add(f"{command}: {path}")
        known = {name for fact in facts | tour.facts for name in re.findall(r"\.(\w+)", fact)} | tour.rest_names
        written = {
            (file, name)
            for file, text in code.items()
            for name in re.findall(r"""(?:'|\\")(\w+)(?:'|\\"): ?""", text)
            if re.fullmatch(PROMISED_SOURCES, file) and name not in known
        }
        self.assertEqual(written, set(), "let JsonTour provoke these fields, or add them to SOMETIMES")
        self.compare("json.txt", facts)


# They run in this order, against a node without users. The file `garbage` is corrupt.
EXIT_CASES = [
    "put key value",
    "get key",
    "get missing",
    "get missing --prefix",
    "get key --rev=1000",
    "get key UNREACHABLE",
    "get key --unknown-flag",
    "get",
    "del missing",
    "put key value --if-revision=0",
    "del key --if-revision=1",
    "txn",
    "lock name -- false",
    "lease revoke 1",
    "lease ttl 1",
    "put key value UNREACHABLE",
    "backup garbage --check",
    "archive check missing",
    "restore garbage --id=one --data-dir=restored",
    "serve --id=one --check",
    "serve --id=one --check --api-port=none",
    "serve --id=one --api-port=none",
    "unknown-command",
]

# Fields that depend on timing or on corrupt files, and the file of src/cli that must still name them.
SOMETIMES = {
    ("archive check --restore", ".time string"): "backup/archive.c",
    ("archive check", ".spans[].gap_before string"): "backup/archive.c",
    ("archive check", ".gap_after string"): "backup/archive.c",
    ("archive check", ".corruption[] string"): "backup/archive.c",
    ("archive check", ".untimed[] object"): "backup/archive.c",
    ("archive check --restore", ".examples[] string"): "backup/archive.c",
    ("backup", ".lacks_users boolean"): "backup/backup.c",
    ("backup", ".missing[] string"): "backup/backup.c",
}
# The files of src/cli that write the JSON of promised commands. The JSON in txn.c is an example of input.
PROMISED_SOURCES = r"\w+\.c|keys/(?!history|undo|txn\.c).*|backup/(?!debug|recover|mirror|compare).*"


def json_facts(value, path=""):
    """Yields `PATH TYPE` for everything in a JSON value. A null says nothing about a field's type."""
    if path and value is not None:
        yield f"{path} {interface.json_type(value)}"
    if isinstance(value, dict):
        for name, item in value.items():
            yield from json_facts(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from json_facts(item, f"{path or '.'}[]")


def command_of(name):
    """The name of an output is a command. If that has several kinds of output, a flag or a word in parentheses follows."""
    return re.split(r" --| \(", name)[0]


class JsonTour:
    """Runs each command that has --json, in states that make it print all its fields. Each must print valid JSON, also if it isn't promised."""

    def __init__(self, case):
        self.case, self.facts, self.commands = case, set(), set()
        self.cluster = case.cluster(1, PATIENT)
        self.node, self.directory = self.cluster.nodes[0], self.cluster.directory
        self.node.flags.append(f"--audit-log={self.directory / 'audit.log'}")
        self.cluster.start().wait_until_writable()
        self.environment = {"CORACLE_ENDPOINTS": self.node.endpoint()}
        self.responses = {}  # {"GET /v1/cluster": [Field]}
        for one in interface.operations(interface.openapi()):
            self.responses[f"{one.method} {one.path}"] = list(interface.fields_of(interface.json_schema(one.definition["responses"]["200"]) or {}))
        self.rest_names = set(re.findall(r"(\w+): \{", interface.source("docs/openapi.yaml")))

    def note(self, name, output, route=None, at=""):
        """Adds the fields of a command's output. If it passes on the response of a `route`, at the path `at`, then openapi.yaml has these
        fields, many of which appear only at times. It must have all that the response always has."""
        values, decoder, output = [], json.JSONDecoder(), output.strip()
        while output:
            value, end = decoder.raw_decode(output)
            values.append(value)
            output = output[end:].lstrip()
        self.case.assertTrue(values, f"{name} printed nothing")
        facts = {fact for value in values for fact in json_facts(value)}
        if route:
            fields = self.responses[route]
            always = {at + path for path, field, is_required in fields if is_required and path.count(".") == 1 and "null" not in interface.types_of(field)}
            self.case.assertLessEqual(always, {fact.split()[0] for fact in facts}, name)
            facts -= {f"{at}{path} {kind.replace('integer', 'number')}" for path, field, _ in fields for kind in interface.types_of(field)}
            facts.add(f"{at or '.'} is the response of {route}")
        facts = {fact for fact in facts if not re.search(r"\.node_(cpu_us|bytes)\.", fact)}  # these fields are the names of nodes
        self.facts |= {f"{name}: {fact}" for fact in facts if not any(name == other and fact.startswith(path.split()[0]) for other, path in SOMETIMES)}
        self.commands.add(command_of(name))
        return values[0]

    def command(self, name, arguments, connects=True):
        return [*command_of(name).split(), *arguments, "--json", *([TIMEOUT] if connects else [])]

    def run(self, name, *arguments, exits=(0,), connects=True, stdin=None, **described):
        """Runs a command, and returns the first JSON value that it prints."""
        done = e2e.coracle(*self.command(name, arguments, connects), environment=self.environment, cwd=self.directory, stdin=stdin)
        self.case.assertIn(done.returncode, exits, done)
        return self.note(name, done.stdout, **described)

    def repeat(self, name, *arguments, **described):
        """Like run, for a command that fails until something has happened in the background."""

        def succeeds():
            done = e2e.coracle(*self.command(name, arguments), environment=self.environment, cwd=self.directory)
            return done.stdout if done.returncode == 0 else None

        return self.note(name, e2e.wait_until(succeeds, f"{name} succeeds", interval=0.1), **described)

    @contextlib.contextmanager
    def background(self, *arguments):
        environment = {**e2e.clean_environment(), **self.environment}
        with subprocess.Popen([e2e.BINARY, *arguments], env=environment, cwd=self.directory, stdout=subprocess.PIPE, text=True) as process:
            e2e.kill_at_exit(process)
            try:
                yield process
            finally:
                process.kill()

    def stream(self, name, *arguments, lines=1):
        """Like run, for a command that runs until it is stopped."""
        with self.background(*self.command(name, arguments)) as process:
            self.note(name, "".join(process.stdout.readline() for _ in range(lines)))

    def offline(self):
        self.run("version", connects=False)
        self.run("cert init", "node-1=10.0.0.1", connects=False)
        self.run("cert node", "node-2", connects=False)
        self.run("cert client", "alice", connects=False)
        self.run("cert show", "certs/node-1.crt", "--warn-days=1000", exits=[1], connects=False)

    def keys(self):
        binary = "\udcff"  # the byte 0xff, which isn't UTF-8
        lease = format(int(self.run("lease grant", "100000")["ID"]), "x")
        first = self.run("put", "app/a", "1")["revision"]
        for key, value in (("app/a", binary), ("app/a", "2"), (f"app/{binary}", binary), ("app/sub/b", "3"), (f"app/{binary}/c", "4")):
            self.run("put", key, value, "--prev-kv", f"--lease={lease}")
        self.run("put", f"app/{binary}/c", "5", "--prev-kv")
        self.run("get", "app/", "--prefix")
        self.run("get --count-only", "app/", "--prefix", "--count-only")
        self.run("get --separator", "app/", "--separator=/")
        self.run("get (failure)", "missing", exits=[3])
        self.run("get (failure)", "app/a", "--rev=1000000", exits=[1])
        self.stream("watch", "app/", "--prefix", f"--rev={first}", "--prev-kv", lines=6)
        self.run("history", "app/", "--prefix")
        self.run("lease ttl", lease, "--keys")
        self.run("lease list")
        self.run("lease keepalive", lease, "--once")
        self.run("export", "app/", self.directory / "exported")
        (self.directory / "exported" / "backup~").touch()
        self.run("import", self.directory / "exported", "app/sub/", "--delete", "--dry-run")
        self.run("import", self.directory / "exported", "imported/", "--diff", "--yes")
        self.run("txn", stdin=f'version("new") = "0"\n\nput app/a 5 --prev-kv --lease={lease}\nget app/ --prefix --limit=1\ndel app/sub/b --prev-kv\n\n')
        self.run("undo", "app/", f"--rev={first + 4}", "--include-leased", "--yes")
        self.run("quota set", "app/", "--keys=100", "--bytes=1MiB", route="PUT /v1/quotas")
        self.run("quota list", route="GET /v1/quotas")
        self.run("top", route="GET /v1/load")
        self.run("usage", route="GET /v1/usage")
        self.run("quota remove", "app/", route="DELETE /v1/quotas")
        self.run("del", "app/", "--prefix", "--prev-kv")
        self.run("lease revoke", lease)
        self.stream("lock", "lock", "--ttl=86400")
        with self.background(*self.command("elect", ["election", "me", "--ttl=86400"])) as candidate:
            self.note("elect", candidate.stdout.readline())
            self.stream("elect --listen", "election", "--listen")
        self.run("compact", str(first))
        self.run("hashkv", exits=[1])
        small = ["--keys=2", "--connections=1", "--quiet"]
        self.run("bench", "--op=put", "--count=2", "--fill", "--verify", *small)
        self.run("bench", "--op=watch", "--grpc", "--count=2", "--watchers=1", *small)

    def backups(self):
        self.run("backup", "backup.snap")
        self.run("backup --check", "backup.snap", "--check")
        self.run("backup --format=etcd", "backup.db", "--format=etcd")
        with self.background("archive", "archive", TIMEOUT):
            self.repeat("archive check --restore", "archive", "--restore")
            lease = format(int(self.run("lease grant", "100000")["ID"]), "x")
            self.run("put", "archived/\udcff", "1")
            revision = self.run("put", "archived/a", "1", f"--lease={lease}")["revision"]

            def is_archived():
                checked = self.run("archive check", "archive")
                return any(span["last_revision"] >= revision for span in checked["spans"] + checked["untimed"])

            e2e.wait_until(is_archived, "the change is archived", interval=0.2)
        self.run("history --archive", "archived/", "--prefix", "--archive=archive")
        self.run("archive check --restore", "missing", "--restore", exits=[1])
        self.run("archive list", route="GET /v1/backups")
        self.run("archive forget", "--last-backup", route="DELETE /v1/backups")
        other = self.case.cluster(1, PATIENT).start()
        other.wait_until_writable()
        self.run("compare", other.endpoints(), "--values-only", exits=[1])
        self.commands.add("mirror")  # it has no result, and only logs to stderr

    def users(self):
        self.run("user add", "root:secret")
        self.run("user passwd", "root", "--new-user-password=secret")
        self.run("role add", "reader")
        self.run("role grant-permission", "reader", "readwrite", "app/", "--prefix")
        self.run("user grant-role", "root", "reader")
        self.run("user get", "root")
        self.run("user get --detail", "root", "--detail")
        self.run("user list")
        self.run("role get", "reader")
        self.run("role list")
        self.run("auth enable")
        self.run("auth status", "--user=root:secret")
        self.run("auth disable", "--user=root:secret")
        self.run("role revoke-permission", "reader", "app/", "--prefix")
        self.run("user revoke-role", "root", "reader")
        self.run("role delete", "reader")
        self.run("user delete", "root")
        (self.directory / "access.json").write_text('{"quotas": [{"prefix": "/app/", "keys": 10}]}')
        self.run("provision", "access.json")

    def members(self):
        members = {"route": "GET /v1/cluster/members"}
        self.run("status", route="GET /v1/cluster")
        self.run("doctor", exits=[0, 1], route="GET /v1/findings")
        self.run("move-leader", self.node.name)
        self.run("upgrade finish", **members)
        self.run("member list", **members)

        api, rpc, other = e2e.free_ports(3)
        successor = self.run("member replace", self.node.name, f"--with=127.0.0.1:{other}", "--detach", **members)
        self.run("member remove", successor["member_id"], **members)
        added = self.run("member add", f"127.0.0.1:{other}", "--learner", **members)
        self.run("member update", added["member_id"], f"127.0.0.1:{rpc}", **members)
        flags = [f"--{name}={value}" for name, value in PATIENT.items()]
        flags += [f"--api-port={api}", f"--rpc-port={rpc}", f"--join=127.0.0.1:{self.node.rpc_port}", f"--join-token={added['join_token']}"]
        second = e2e.Node("node-2", self.directory / "node-2", ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        self.cluster.nodes.append(second)
        second.start()
        e2e.wait_until(lambda: (second.cluster() or {"catching_up": True}).get("catching_up") is None, "the learner has caught up")
        self.repeat("member promote", added["member_id"], **members)

        data = f"--data-dir={self.node.data_dir}"
        self.run("recover", data, connects=False)
        second.kill()
        self.node.kill()
        self.run("backup", "salvaged.snap", data, "--allow-corrupt")
        self.run("debug", "state", self.node.data / "state", connects=False)

    def alarms(self):
        """Uses a local cluster, which `cluster status` needs."""
        api, rpc = e2e.free_ports(2)
        e2e.coracle("cluster", "init", "--cluster-size=1", f"--api-port-start={api}", f"--rpc-port-start={rpc}", cwd=self.directory)
        self.case.addCleanup(e2e.coracle, "cluster", "down", cwd=self.directory)
        done = e2e.coracle("cluster", "up", "--detach", cwd=self.directory, environment={"CORACLE_QUOTA_BYTES": "1KiB"})
        self.case.assertEqual(done.returncode, 0, done)
        self.environment = {"CORACLE_ENDPOINTS": f"127.0.0.1:{api}"}
        self.run("cluster status", route="GET /v1/cluster", at=".[].status")

        def has_alarm():
            e2e.coracle("put", "large", "x" * 2048, environment=self.environment)
            return "NOSPACE" in e2e.coracle("alarm", "list", environment=self.environment).stdout

        e2e.wait_until(has_alarm, "the alarm")
        self.run("alarm list")
        self.run("alarm disarm")


if __name__ == "__main__":
    e2e.main()
