"""Reads Coracle's public interface from the binary and the sources: commands, settings, errors, metrics and the REST API.

tools/reference.py writes the reference pages from it, and test/e2e/test_interface.py compares it with the recorded lists. Nothing here
depends on the machine. A parser that no longer fits its source fails, rather than return less.
"""

import collections
import json
import os
import pathlib
import re
import subprocess
import sys

from tools import manual

ROOT = pathlib.Path(__file__).resolve().parents[1]


def source(path):
    return (ROOT / path).read_text()


# ---- the promise (docs/guides/upgrade.md) ----

# All settings, metrics and error codes are promised. Of the commands and routes, only these are, with what is below them.
PROMISED_COMMANDS = ("put", "get", "del", "txn", "watch", "lease", "lock", "elect", "serve", "etcd", "backup", "archive", "restore", "connection")
PROMISED_ROUTES = ("/v1/data", "/v1/txn", "/v1/watch", "/v1/leases", "/v1/backups", "/metrics", "/health", "/livez", "/readyz", "/version")


def is_promised_command(command):
    """Takes a command line without `coracle`."""
    return command.partition(" ")[0] in PROMISED_COMMANDS


def is_promised_route(path):
    return any(path == route or path.startswith(f"{route}/") for route in PROMISED_ROUTES)


# ---- commands and settings ----

Flag = collections.namedtuple("Flag", "letter name value alias default help")
Setting = collections.namedtuple("Setting", "flag field variables values")

NOT_SETTINGS = ("config-file", "print-config", "check", "init")  # the other flags of `coracle serve`


def flags_of(one):
    """Returns the flags that a manual.Help lists."""
    flags = []
    for lines in one.sections.get("OPTIONS", []):
        for line in lines:
            if match := re.fullmatch(manual.FLAG, line):
                flags.append(Flag(*match.groups(), ""))
            elif line.startswith(" "):
                flags[-1] = flags[-1]._replace(help=f"{flags[-1].help} {line.strip()}".strip())
    return flags


def etcdctl_commands(one):
    """Returns {command: summary} from the manual.Help of `coracle etcdctl`."""
    rows = re.findall(r"^  (.{22}) (.*)$", one.text.partition("Global flags")[0], re.MULTILINE)
    return {command.strip(): summary for command, summary in rows}


def settings(program):
    """Returns the settings of a node. The node itself names the field, the variable and the allowed values, when it rejects a bad value."""
    flags = [flag for flag in flags_of(manual.Help(program, ["coracle", "serve"])) if flag.name not in NOT_SETTINGS]
    rejected = subprocess.run([program, "serve", "--check", *(f"--{flag.name}=" for flag in flags)], capture_output=True, text=True, env={}).stderr
    older_variables = dict(re.findall(r'\.flag = "([\w-]+)",[^}]*?\.environment = "(\w+)"', source("src/node/config.c")))
    found = []
    for flag in flags:
        field, values = re.search(rf'^coracle: (\w+): .*\("", from --{flag.name}\); give (.*)$', rejected, re.MULTILINE).groups()
        variables = ["CORACLE_" + flag.name.upper().replace("-", "_"), *filter(None, [older_variables.get(flag.name)])]
        found.append(Setting(flag, field, variables, values))
    return found


# ---- errors ----

Error = collections.namedtuple("Error", "code message http may_retry scope exit_code etcd")
EtcdError = collections.namedtuple("EtcdError", "message grpc http")

# By their numbers: https://grpc.io/docs/guides/status-codes/
GRPC_STATUSES = """OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED
    FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED""".split()


def table_rows(path, pattern):
    """Returns the rows of a table of X macros, all of which must match."""
    text = re.sub(r'" +\\\n +"', "", source(path))  # a long text continues in the next line
    text = re.sub(r', +\\\n +"', ', "', text)
    return [re.match(pattern, row).groups() for row in re.findall(r"^ +X\((.*)", text, re.MULTILINE)]


def exit_codes():
    """Returns {name: (number, meaning)}."""
    rows = re.findall(r"^ +(CLI_\w+) = (\d+),(?: +/\* (.*) \*/)?$", source("src/cli/cli.h"), re.MULTILINE)
    return {name: (int(number), meaning) for name, number, meaning in rows}


def etcd_errors():
    """Returns {name: EtcdError}."""
    http = dict(re.findall(r"\[GRPC_(\w+)\] = (\d+),", source("src/api/etcd/etcd_error.c")))
    rows = table_rows("src/api/etcd/etcd_error.h", r'(\w+), (\d+), "(.*)"\)')
    return {name: EtcdError(message, GRPC_STATUSES[int(number)], int(http[GRPC_STATUSES[int(number)]])) for name, number, message in rows}


def errors():
    """Returns Coracle's errors. `etcd` is what a client of the etcd API gets instead, or None."""
    of_etcd, codes = etcd_errors(), exit_codes()
    mapped = dict(re.findall(r"\[ERR_(\w+)\] = ETCD_ERROR_(\w+),", source("src/api/etcd/etcd_error.c")))
    cases = re.findall(r"((?: +case ERR_\w+:\n)+) +return (CLI_\w+);", source("src/cli/cli.c"))
    exits = {name: code for names, code in cases for name in re.findall(r"ERR_(\w+)", names)}
    rows = table_rows("src/base/error.h", r'ERR_(\w+), +"(\w+)", +"(.*)", +(\d+), +\d+, (true|false), +SCOPE_(\w+)\)')
    return [
        Error(code, message, int(http), retry == "true", scope.lower(), codes[exits.get(name, "CLI_FAILED")][0], of_etcd.get(mapped.get(name, name)))
        for name, code, message, http, retry, scope in rows
        if name != "OK"
    ]


# ---- why a node doesn't take part ----

Obstacle = collections.namedtuple("Obstacle", "code sentence meaning remedy")

SECTION_OF_GUIDE = re.compile(r"See '(.+)' in docs/(\S+\.md)")


def obstacles():
    """Returns the reasons of src/replog/host/obstacle.h. A meaning or remedy that obstacle.c lacks is empty."""
    text = re.sub(r'"\n +"', "", source("src/replog/host/obstacle.c"))  # a long text continues in the next line
    advice = dict(re.findall(r"\n +\[(OBSTACLE_\w+)\] = \{\n(.*?)\n +\},", text, re.DOTALL))
    found = []
    for name, code, sentence in table_rows("src/replog/host/obstacle.h", r'(\w+), +"(\w+)", +\w+, +\w+, +"(.*)"\)'):
        fields = dict(re.fullmatch(r' +\.(meaning|remedy) = "(.*)",', line).groups() for line in advice.get(name, "").splitlines())
        found.append(Obstacle(code, sentence, fields.get("meaning", ""), fields.get("remedy", "")))
    return [one for one in found if one.code != "none"]


# ---- metrics ----

Metric = collections.namedtuple("Metric", "name type labels help")

NODE_METRICS_SOURCES = ["src/api/status/metrics.c", "src/api/status/usage_report.c"]
ARCHIVER_METRICS_SOURCE = "src/backup/archive/archiver_service.c"


def parse_metrics(text):
    """Returns {name: Metric} for the metrics that have a sample. A histogram's label `le` is left out."""
    found = {}
    for name, about, kind, samples in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n((?:\w.*\n)+)", text, re.MULTILINE):
        labels = set(re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', samples)) - {"le"}
        found[name] = Metric(name, kind, tuple(sorted(labels)), about)
    return found


def metrics(program):
    """Returns the metrics of a node and of an archiver, as two lists.

    Runs a node that has everything that any metric needs. A metric whose name is in the sources, and which this node lacks, is an error.
    """
    writers = {str(path.relative_to(ROOT)) for path in ROOT.glob("src/**/*.c") if "# TYPE" in path.read_text()}
    assert writers == {*NODE_METRICS_SOURCES, ARCHIVER_METRICS_SOURCE}, f"other files write metrics now: {writers}"
    names = {name for path in NODE_METRICS_SOURCES for name in re.findall(r'"((?:coracle|etcd|grpc_server|process|os)_\w+)"', source(path))}

    os.environ.setdefault("CORACLE_BINARY", program)  # the tests' module for real nodes reads it when it is imported
    from support import cluster as e2e

    with e2e.Cluster(2, {"election-timeout": 300, "heartbeat": 30}, binary=program) as cluster:
        node, directory, found = cluster.nodes[0], cluster.directory, {}
        e2e.run(program, "cert", "init", "node-1", "node-2", f"--cert-dir={directory}")
        for one in cluster.nodes:
            one.flags += [f"--peer-cert-file={directory / one.name}.crt", f"--peer-key-file={directory / one.name}.key"]
            one.flags += [f"--peer-trusted-ca-file={directory}/ca.crt", f"--audit-log={one.directory}/audit.log"]
        cluster.start()
        endpoints, file = f"--endpoints={node.endpoint()}", directory / "archiver.prom"

        def succeeds(*arguments):
            cluster.assert_alive()
            return e2e.coracle(*arguments, endpoints, binary=program, cwd=directory).returncode == 0

        def has_all():
            """Repeats the backup and the drill, because the cluster may lose their reports in an election."""
            node.request("GET", "/readyz")
            (directory / "backup.snap").unlink(missing_ok=True)
            if succeeds("archive", "check", "archive", "--restore") and succeeds("backup", "backup.snap"):
                found.update(parse_metrics(node.request("GET", "/metrics").body.decode()))
            return names <= set(found) and file.exists()

        e2e.wait_until(lambda: succeeds("put", "app/color", "blue") and succeeds("quota", "set", "app/", "--keys=9", "--bytes=1MiB"), "a key and a quota")
        command = [program, "archive", "archive", f"--metrics-file={file}", endpoints]
        with subprocess.Popen(command, env=e2e.clean_environment(), cwd=directory, stderr=subprocess.DEVNULL) as archiver:
            try:
                e2e.wait_until(has_all, "all metrics", interval=0.5)
            except e2e.TimedOut:
                raise AssertionError(f"let the node in tools/interface.py export {sorted(names - set(found))}") from None
            finally:
                archiver.kill()
        return sorted(found.values()), sorted(parse_metrics(file.read_text()).values())


# ---- REST ----

Operation = collections.namedtuple("Operation", "method path parameters definition")
Field = collections.namedtuple("Field", "path schema is_required")

YAML_TO_JSON = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"


def openapi():
    """Returns docs/openapi.yaml with all references resolved. What was referenced has its name as `title`."""
    for python in (sys.executable, "/usr/bin/python3"):  # python3-yaml is for Debian's interpreter, which may not be this one
        done = subprocess.run([python, "-c", YAML_TO_JSON], input=source("docs/openapi.yaml"), capture_output=True, text=True)
        if done.returncode == 0:
            break
    assert done.returncode == 0, done.stderr
    document = json.loads(done.stdout)

    def resolve(node):
        if isinstance(node, list):
            return [resolve(item) for item in node]
        if not isinstance(node, dict):
            return node
        own = {name: resolve(value) for name, value in node.items() if name != "$ref"}
        if "$ref" not in node:
            return own
        kind, name = node["$ref"].split("/")[-2:]
        return {**resolve(document["components"][kind][name]), "title": name, **own}

    return resolve(document)


def operations(document):
    return [
        Operation(method.upper(), path, item.get("parameters", []) + definition.get("parameters", []), definition)
        for path, item in document["paths"].items()
        for method, definition in item.items()
        if method != "parameters"
    ]


def json_type(value):
    return {str: "string", bool: "boolean", int: "number", float: "number", list: "array", dict: "object", type(None): "null"}[type(value)]


def alternatives(schema):
    return schema.get("anyOf", []) + schema.get("oneOf", [])


def types_of(schema):
    """Returns the names of the types that a schema allows."""
    if "type" in schema:
        return [schema["type"]] if isinstance(schema["type"], str) else schema["type"]
    if "const" in schema or "enum" in schema:
        return [json_type(schema.get("enum", [schema.get("const")])[0])]
    return list(dict.fromkeys(name for part in alternatives(schema) + schema.get("allOf", []) for name in types_of(part)))


def fields_of(schema, path="", opaque=()):
    """Yields the fields below a schema, with paths as in jq: `.members[].node_id`. Doesn't descend into the schemas named in `opaque`."""
    if path and schema.get("title") in opaque:
        return
    parts = [*(part for part in schema.get("allOf", []) if part.get("title") not in opaque), schema]
    required = [name for part in parts for name in part.get("required", [])]
    for name, field in (pair for part in parts for pair in part.get("properties", {}).items()):
        yield Field(f"{path}.{name}", field, name in required)
        yield from fields_of(field, f"{path}.{name}", opaque)
    for part in alternatives(schema):
        yield from (field._replace(is_required=False) for field in fields_of(part, path, opaque))
    if "items" in schema:
        yield Field(f"{path}[]", schema["items"], False)
        yield from fields_of(schema["items"], f"{path}[]", opaque)


def json_schema(message):
    """Returns the schema of a request's or response's JSON body, or None."""
    return message.get("content", {}).get("application/json", {}).get("schema")
