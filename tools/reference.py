"""Writes the generated pages of docs/reference/: commands, settings, metrics, errors and the REST API.

  reference.py PROGRAM

The facts come from tools/interface.py. To change a page, change the help text, table or schema that it comes from, or its introduction here.
"""

import functools
import itertools
import json
import pathlib
import re
import sys
import textwrap

from tools import interface, manual

DIRECTORY = interface.ROOT / "docs/reference"
COLUMNS = 160

# ---- Markdown ----

# What a plain text shows as code: flags, variables, paths, URLs, JSON and names with underscores.
CODE = re.compile(
    r"""(`[^`]+`
    | \{"[^{}]*\}
    | (?<![\w-])--?[a-z][\w-]*(?:=[\w./-]*\w)?
    | \w+://(?:[\w/:]*\w)?
    | (?<![\w/])~?/[a-z.][\w/.-]*[\w/]
    | <\w+>[\w.]*\w
    | \$[A-Z_]+
    | (?<![\w/.-])\w*_[\w…]*(?:[\w.=-]*\w)?
    )""",
    re.VERBOSE,
)


def prose(text):
    """Converts plain text to Markdown."""
    parts = CODE.split(text)
    parts[0::2] = [re.sub(r"([*_])", r"\\\1", part).replace("<", "&lt;") for part in parts[0::2]]
    parts[1::2] = [f"`{part.strip('`')}`" for part in parts[1::2]]
    return re.sub(r"See docs/(\S+\.md)", link_to_page, interface.SECTION_OF_GUIDE.sub(link_to_section, "".join(parts)))


def link_to_section(match):
    anchor = re.sub(r"[^\w -]", "", match[1].lower()).replace(" ", "-")
    return f"See [{match[1]}](../{match[2]}#{anchor})"


def link_to_page(match):
    title = interface.source(f"docs/{match[1]}").partition("\n")[0].removeprefix("# ")
    return f"See [{title}](../{match[1]})"


def sentence(text):
    text = " ".join(text.split())
    return text[:1].upper() + text[1:] + ("." if text and text[-1] not in ".:" else "")


def paragraph(text, first="", indent=""):
    """Wraps Markdown, but not inside code or links, and never before something that would begin a list."""
    text = re.sub(r"`[^`]+`|\[[^\]]+\]\(| (?=\d+\. |[-+#>] )", lambda match: match[0].replace(" ", "\0"), " ".join(text.split()))
    lines = textwrap.wrap(text, COLUMNS, initial_indent=first, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return "\n".join(lines).replace("\0", " ")


def bullets(items):
    return "\n".join(paragraph(item, "- ", "    ") for item in items)


def table(heads, rows):
    rows = [[str(cell) for cell in row] for row in [heads, ["---"] * len(heads), *rows]]
    assert not any("|" in cell for row in rows for cell in row), "Markdown renderers disagree on a | in a table"
    return "\n".join("|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in rows)


def fenced(language, lines):
    return "\n".join([f"```{language}", *lines, "```"])


def code_list(words):
    return ", ".join(f"`{word}`" for word in words)


def stability(is_promised):
    return "stable" if is_promised else "may change"


def page(title, origin, *blocks):
    note = f"*This page is generated from {origin} by `./dev generate`.*"
    return "\n\n".join([f"# {title}", *filter(None, blocks), paragraph(note)]) + "\n"


# ---- commands ----

GROUP_TITLES = {
    "Run": "Commands that run nodes",
    "Keys": "Commands for keys",
    "Configuration": "Commands for configuration",
    "History": "Commands for the history",
    "Cluster": "Commands for the cluster",
    "Users": "Commands for users",
    "Backups": "Commands for backups",
    "Tools": "Commands for benchmarks",
    "Rarely needed": "Rarely needed commands",
}


# The flags that most commands have are described once, by name and help text.
OUTPUT_FLAGS = {
    "json": "Print the output as JSON.",
    "write-out": '"json": the full response in etcd\'s JSON format, with base64 keys and values; "simple": text.',
}


def is_output_flag(flag):
    return OUTPUT_FLAGS.get(flag.name) == sentence(flag.help)


def flag_forms(flag):
    forms = [f"-{flag.letter}"] if flag.letter else []
    return code_list(forms + [f"--{name}" + (f"={flag.value}" if flag.value else "") for name in (flag.name, flag.alias) if name])


def flag_list(flags):
    return bullets(f"{flag_forms(flag)}: {prose(sentence(flag.help))}" + (f" Default: `{flag.default}`." if flag.default else "") for flag in flags)


def help_blocks(lines):
    """Converts a paragraph of a help text: sentences, with lists of terms and examples between them."""
    for is_indented, group in itertools.groupby(lines, key=lambda line: line.startswith(" ")):
        group = list(group)
        if not is_indented:
            yield paragraph(prose(" ".join(group)))
        elif all(re.fullmatch(manual.TERM, line) or line.startswith(" " * 8) for line in group):
            entries = re.split(r"\n(?=  \S)", "\n".join(group))
            yield bullets("`{}`: {}".format(term, prose(about)) for term, about in (re.match(manual.TERM + "$", entry, re.S).groups() for entry in entries))
        else:
            yield fenced("text", [line.removeprefix("  ") for line in group])


def etcdctl_blocks(one):
    """Its commands and flags are etcd's, so they are only listed."""
    commands = interface.etcdctl_commands(one)
    yield paragraph(prose(" ".join(one.sections["DESCRIPTION"][0])) + " [etcd's flags and tools](../as-etcd.md#etcdctls-commands) lists the differences.")
    yield paragraph(f"Commands: {code_list(commands)}.")
    yield "`etcdctl COMMAND --help` lists a command's flags. `coracle etcdctl --help` lists the global flags, and their variables."
    yield from help_blocks(one.sections["EXIT STATUS"][0])


def command_blocks(one, general_exit_codes):
    """Yields the section of a command, without what all commands have in common."""
    sections, name = one.sections, " ".join(one.words)
    yield f"{'#' * min(len(one.words), 3)} {name}"
    yield fenced("text", [sections["SYNOPSIS"][0][0].replace("     (or: ", "\n(or: ")])
    if len(one.words) == 2 and not interface.is_promised_command(one.words[1]):
        yield "*This command [may change](../../guides/upgrade.md#open-to-change) in a later release.*"
    if name == "coracle etcdctl":
        yield from etcdctl_blocks(one)
        return

    takes = None
    for lines in sections.get("DESCRIPTION", []) + sections.get("ENVIRONMENT", []):
        if lines[0].startswith("See `coracle connection`"):
            takes = "the" if "--endpoints" in lines[0] else "those for authentication and TLS among the"
        else:
            yield from help_blocks(lines)
    if one.commands:
        yield "Subcommands:"
        yield bullets(f"[`{command}`](#{one.name()}-{command}): {prose(about)}" for command, about in one.commands.items())

    flags = interface.flags_of(one)
    if name == "coracle serve":
        flags = [flag for flag in flags if flag.name in interface.NOT_SETTINGS]
    own = [flag for flag in flags if not is_output_flag(flag)]
    if own:
        yield from ("Flags:", flag_list(own))
    if name == "coracle serve" or "\nFlags, in addition to" in one.text:
        yield "It also takes each of the node's [settings](../settings.md) as a flag."
    shared = [f"[`--{flag.name}`](../commands.md#output-flags)" for flag in flags if is_output_flag(flag)]
    shared += [f"{takes} [connection flags](../commands.md#connection-flags)"] if takes else []
    if shared:
        yield paragraph(f"Common flags: {', '.join(shared)}.")
    for lines in sections.get("EXIT STATUS", []):
        if lines != general_exit_codes:
            yield from help_blocks(lines)
    for lines in sections.get("EXAMPLES", []):
        yield "Examples:"
        yield fenced("sh", [line.removeprefix("  ") for line in lines])


def command_pages(program):
    helps = {tuple(one.words[1:]): one for one, _ in manual.read_helps(program)}
    top, connection = helps[()], helps.pop(("connection",))
    origin = "the output of `--help`"
    pages, index = {}, []
    for group, commands in top.groups.items():
        path = f"commands/{group.lower().replace(' ', '-')}.md"
        commands = [command for command in commands if command != "connection"]
        members = [one for words, one in helps.items() if words and words[0] in commands]
        blocks = [block for one in members for block in command_blocks(one, top.sections["EXIT STATUS"][0])]
        blocks = [re.sub(r"\]\(\.\./(?=\w+/)", "](../../", block) for block in blocks]  # `prose` links as from the directory above
        introduction = "[Commands](../commands.md) lists all commands. Unless a command says otherwise, it has the [usual exit codes](../errors.md#exit-codes)."
        pages[path] = page(GROUP_TITLES[group], origin, introduction, *blocks)
        rows = [[f"[`{name}`]({path}#coracle-{name})", prose(top.commands[name]), stability(interface.is_promised_command(name))] for name in commands]
        index += [f"## {group}", table(["command", "what it does", "[compatibility](../guides/upgrade.md#interfaces)"], rows)]

    introduction = """One binary, `coracle`, is the server and all its tools. `coracle COMMAND --help` and the manual pages have the same text as these
        pages. Results go to stdout, and everything else to stderr. With `--json`, the result is printed as JSON. Scripts can rely on the
        flags, the JSON and the [exit codes](errors.md#exit-codes) of the commands that are marked as stable."""
    empty = """An empty argument or flag value is a usage error, because it usually comes from an unset shell variable. The exceptions are an empty
        VALUE, `coracle usage --separator=`, and an empty KEY with a flag such as `--prefix`. Such a KEY means all keys, but `coracle del` rejects it:
        to delete all keys, pass `--all`. An empty environment variable counts as unset. `etcd`, `etcdctl` and `etcdutl` read empty arguments as
        etcd's programs do."""
    texts = [[block for lines in connection.sections.get(name, []) for block in help_blocks(lines)] for name in ("DESCRIPTION", "ENVIRONMENT")]
    output = {flag.name: flag for one in helps.values() for flag in interface.flags_of(one) if is_output_flag(flag)}
    shared = ["## Output flags", flag_list(output.values())]
    shared += ["## Connection flags", texts[0][0], flag_list(interface.flags_of(connection)), *texts[0][1:], *texts[1]]
    return {"commands.md": page("Commands", origin, paragraph(introduction), paragraph(empty), *index, *shared), **pages}


# ---- settings ----

# Each heading stands before this flag.
SETTING_HEADINGS = {
    "id": "Name and addresses",
    "join-mode": "Joining a cluster",
    "data-dir": "Files",
    "election-timeout": "Timeouts",
    "max-request-bytes": "Limits of requests",
    "log-segment-bytes": "Write-ahead log and snapshots",
    "max-connections": "Memory, history and clients",
    "cert-file": "TLS",
    "initial-cluster-token": "Recovery and membership",
    "root-password-file": "Authentication",
    "audit-log": "Logs",
}


def readable_default(flag):
    """Shows a number of bytes in the largest unit that divides it."""
    if flag.value == "BYTES" and flag.default.isdigit() and int(flag.default) > 0:
        for unit, shift in (("GiB", 30), ("MiB", 20), ("KiB", 10)):
            if int(flag.default) % (1 << shift) == 0:
                return f"{int(flag.default) >> shift}{unit}"
    return flag.default


def allowed_values(remedy):
    """Converts what a node advises after a bad value."""
    if remedy in ("a nonempty string", "a path", "true or false"):
        return ""
    if remedy.startswith("one of "):
        return f"One of {code_list(remedy.removeprefix('one of ').split(', '))}."
    return sentence(re.split(", without|, or a duration", remedy)[0].replace("bytes, KiB, MiB or GiB,", "a size"))


SETTINGS_INTRODUCTION = """These are the settings of a node, which `coracle serve` runs. Each has a flag, an environment variable, and a field in the JSON
file that `--config-file` names. A flag overrides the variable, which overrides the file. The variable's name is `CORACLE_` and the flag in capitals.
So `--id`,
`CORACLE_ID` and `node_id` are one setting. To turn a boolean setting on, pass its flag alone, as in `--witness`. To turn it off, add `=false`, as in
`--console=false`."""

SETTINGS_UNITS = """Times are milliseconds, unless a setting says otherwise. In a flag or a variable, a time may have a unit, as in `5s` or
`1h30m`. A size is a number of bytes, or ends with `KiB`, `MiB` or `GiB`. If the table
shows no default, either the setting is off by default, or its description explains the default. To check the settings, see
[Configuration](configuration.md)."""


def settings_page(program):
    settings = interface.settings(program)
    assert set(SETTING_HEADINGS) <= {setting.flag.name for setting in settings}
    rows, descriptions = [], []
    for flag, field, variables, values in settings:
        rows.append([f"[`--{flag.name}`](#{flag.name})", f"`{readable_default(flag)}`" if flag.default else "", f"`{field}`"])
        if flag.name in SETTING_HEADINGS:
            descriptions.append(f"## {SETTING_HEADINGS[flag.name]}")
        other_names = ([f"--{flag.alias}"] if flag.alias else []) + variables[1:]
        also = f"Also accepted as {code_list(other_names)}." if other_names else ""
        descriptions += [f"### {flag.name}", paragraph(f"{prose(flag.help)} {allowed_values(values)} {also}")]
    overview = [paragraph(SETTINGS_INTRODUCTION), paragraph(SETTINGS_UNITS), table(["flag", "default", "field"], rows)]
    return page("Settings", "the binary's table of settings", *overview, *descriptions)


# ---- metrics ----

METRICS_INTRODUCTION = """A node serves its metrics at `/metrics` on its client port, and on `--listen-metrics-urls`, in Prometheus's text format.
To set up Prometheus, with alerts and a dashboard, see [Monitoring](../guides/monitoring.md)."""

CONDITIONAL_METRICS = [
    "A witness has no metrics about keys, leases, watches, quotas or backups. A node that hasn't joined a cluster yet also lacks those about Raft.",
    "`coracle_audit_…` needs `--audit-log`, and `coracle_certificate_days_left` needs a certificate.",
    "`coracle_archive_target_…`, `coracle_archive_drill_…` and `coracle_backup_…` appear after the first archive, restore drill or backup.",
    """Metrics with the label `prefix` reveal parts of keys, so they aren't served on `--listen-metrics-urls`. With authentication, request
    `/metrics?prefixes` as a user who may read all keys. The metrics `coracle_prefix_quota_…` also need a [quota](../guides/storage.md#quotas).""",
]

ETCD_METRICS = """These have etcd's names, types and labels, so alerts and dashboards made for etcd work unchanged.
Name the job in Prometheus `coracle-etcd`, as `deploy/prometheus/prometheus.yaml` does: Coracle's alerts look for `coracle` in that name, and those made
for etcd look for `etcd`. Some metrics differ a little from etcd's:"""

ETCD_DIFFERENCES = [
    """Database sizes are in-memory sizes. A member compacts its history when live keys need the space. So to see how near the quota is, subtract
    `coracle_store_history_bytes` from `etcd_mvcc_db_total_size_in_bytes`. There is nothing to defragment.""",
    """`etcd_disk_wal_fsync_duration_seconds` and `etcd_disk_backend_commit_duration_seconds` measure two kinds of disk writes in etcd. In Coracle, both
    measure the time to write and sync the log.""",
    "`grpc_server_handled_total` also counts calls of the JSON gateway, but neither REST requests nor the gateway's streams and locks.",
    """`grpc_server_handling_seconds` has only gRPC calls, so no alert notices slow requests to the JSON gateway. The metric is always on, where etcd needs
    `--metrics=extensive`. If your clients wait in `Lock` or `Campaign`, exclude these methods from the alert `etcdGRPCRequestsSlow`.""",
    """Without a quorum, a member rejects the Go client's calls at once, and the client retries. So an outage appears as a large number of calls with the
    status `Unavailable`, and doesn't raise `etcd_server_proposals_failed_total`.""",
    "The histograms of the durations of requests, hashes and snapshot downloads count only gRPC calls.",
    "All histograms have buckets from 1 ms to 8 s. For snapshots that take longer, compute the average from the histogram's sum and count.",
    "Round-trip times are measured only between voters. Coracle reports single samples, while etcd smooths them.",
    "`etcd_network_known_peers` has no series for the member itself.",
    "Most counts of bytes on the network are rounded up to whole MiB, so the traffic of a quiet cluster appears in steps.",
    "`etcd_mvcc_delete_total` counts deleted keys. `etcd_mvcc_range_total` and `etcd_mvcc_txn_total` count the calls that this member has received.",
    """`etcd_server_slow_apply_total` and `etcd_server_heartbeat_send_failures_total` don't reveal a slow disk, because in Coracle a slow disk delays
    neither applying entries nor sending heartbeats. To detect a slow disk, watch `etcd_disk_wal_fsync_duration_seconds`.""",
]

ARCHIVER_METRICS = """`coracle archive --metrics-file=PATH` writes these to a file, for the textfile collector of Prometheus's node exporter. `coracle mirror`
exports no metrics."""


def metric_table(metrics):
    return table(["name", "type", "labels", "meaning"], [[f"`{one.name}`", one.type, code_list(one.labels), prose(one.help)] for one in metrics])


def metrics_page(program):
    of_node, of_archiver = interface.metrics(program)
    return page(
        "Metrics",
        "the metrics of a running node and archiver",
        paragraph(METRICS_INTRODUCTION + " Some metrics exist only under a condition:"),
        bullets(CONDITIONAL_METRICS),
        "## Coracle's own metrics",
        metric_table(one for one in of_node if one.name.startswith("coracle_")),
        "## Metrics that etcd has too",
        paragraph(ETCD_METRICS),
        bullets(ETCD_DIFFERENCES),
        metric_table(one for one in of_node if not one.name.startswith("coracle_")),
        "## The archiver's metrics",
        paragraph(ARCHIVER_METRICS),
        metric_table(of_archiver),
    )


# ---- errors ----

ERRORS_INTRODUCTION = """An error has a code for programs, and a message for people. The codes are stable. The messages may change, and often say more than
these tables. The REST API reports an error like this, and so does a command with `--json` if a request fails:"""

RETRY_COLUMN = [
    "**safe**: the request had no effect, and may succeed later or on another node. Coracle's commands retry it for you.",
    "**no**: the request was rejected and had no effect. It will fail again until you change it, or remove the cause.",
    """**outcome unknown**: a write may have taken effect, or may still do so. Read the key to find out, or repeat the write with a condition
    ([Recipes](../clients/index.md#recipes)). A read is always safe to repeat.""",
]

SCOPES = {
    "request": ("Errors of a request", "After one of these errors, only the request has failed, and the client's connection stays open."),
    "connection": ("Errors that close a connection", "Errors about a peer or a join token appear in the node's log."),
    "node": ("Errors of a node", "These concern a node or its files rather than one request. Most appear in its log, or come from commands that read files."),
}

ETCD_ERRORS = """Clients of the [etcd API](etcd.md) get etcd's statuses and messages. A message that begins with `coracle:` has no counterpart in etcd. The
column *HTTP* is the status that the JSON gateway sends. After `UNAVAILABLE`, the outcome of a write is unknown, unless Coracle's code in the last column
is marked as safe to retry in the tables above.
A [transaction whose response turns out too large](etcd.md#large-transactions) may have been applied; its message then says so."""

OBSTACLES = """A node that can't take part in its cluster keeps running, and reports one of these reasons in its log (after `reason=`), in `/readyz`, in
`coracle doctor` and in the console. The field `missing=` names the members that it waits for. Programs find the reason in the field `obstacle` of
`/v1/findings`, or of `/v1/cluster` once the node has joined."""


def retry_of(error):
    if error.may_retry:
        return "safe"
    return "outcome unknown" if error.http in (500, 503, 504) else "no"


def errors_page():
    errors = interface.errors()
    codes = [[number, prose(sentence(meaning or "success"))] for number, meaning in interface.exit_codes().values()]
    blocks = [
        paragraph(ERRORS_INTRODUCTION),
        fenced("json", ['{"error": {"code": "not_found", "message": "key not found"}}']),
        "## Exit codes",
        table(["code", "meaning"], codes),
        paragraph("""After exit code 4, stderr says whether the request may have taken effect. Exit code 5 comes from `--if-revision`, `coracle edit`
            and `coracle import`, with the error `precondition_failed`. A command that runs another program, such as `coracle lock`, exits
            with that program's code. `coracle etcdctl` has etcdctl's codes. If a command checks something, such as `coracle doctor`,
            its [description](commands.md) says what exit code 1 means."""),
        "## When to retry",
        "In the tables below, the column *retry* has three values:",
        bullets(RETRY_COLUMN),
        "The column *gRPC* is empty if the etcd API has no such error. The column *exit* is the exit code of a command that gets the error.",
    ]
    for scope, (heading, text) in SCOPES.items():
        rows = [
            [f"`{one.code}`", one.http, f"`{one.etcd.grpc}`" if one.etcd else "", one.exit_code, retry_of(one), prose(one.message)]
            for one in sorted(errors)
            if one.scope == scope
        ]
        blocks += [f"## {heading}", text, table(["code", "HTTP", "gRPC", "exit", "retry", "message"], rows)]
    rows = [
        [f"`{one.message}`", f"`{one.grpc}`", one.http, code_list(error.code for error in errors if error.etcd == one)]
        for one in sorted(interface.etcd_errors().values())
    ]
    blocks += ["## Errors of the etcd API", paragraph(ETCD_ERRORS), table(["message", "gRPC", "HTTP", "Coracle's code"], rows)]
    rows = [[f"`{one.code}`", prose(one.sentence), prose(f"{one.meaning} {one.remedy}".strip())] for one in sorted(interface.obstacles())]
    blocks += ["## Why a node doesn't take part", paragraph(OBSTACLES), table(["reason", "message", "advice"], rows)]
    return page("Errors and exit codes", "the tables of errors in the sources", *blocks)


# ---- REST ----

OBJECTS = ["Pair", "Entry", "Record", "Folder", "Condition", "Operations", "Members", "Admission", "Quota", "Load"]  # have a table of their own
REPEATED_CHARACTERS_MAX = 200  # a shorter text is easier to read again than to look up
LIMIT_SHOWN_MAX = 1 << 40  # a larger maximum is only the range of the type


def type_text(schema):
    if schema.get("title") in OBJECTS:
        return f"[{schema['title']}](#{schema['title'].lower()})"
    if bases := [part for part in schema.get("allOf", []) if part.get("title") in OBJECTS]:
        return f"{type_text(bases[0])}, with more fields"
    if "const" in schema or "enum" in schema:
        return code_list(json.dumps(value) for value in schema.get("enum", [schema.get("const")]))
    if "items" in schema:
        return f"array of {type_text(schema['items'])}"
    if "type" not in schema and interface.alternatives(schema):
        return " or ".join(dict.fromkeys(map(type_text, interface.alternatives(schema))))
    text = " or ".join(interface.types_of(schema))
    return text + (f", {schema['minimum']} to {schema['maximum']}" if schema.get("maximum", LIMIT_SHOWN_MAX) < LIMIT_SHOWN_MAX else "")


def meaning(definition, schema):
    default = f" Default: `{str(schema['default']).lower()}`." if "default" in schema else ""
    return (prose(sentence(definition.get("description", ""))) + default).strip()


def field_table(schema):
    """Returns the fields of a schema. Alternatives that have the same field share a row."""
    if "items" in schema:
        schema = schema["items"]
    rows = {}
    for path, field, is_required in interface.fields_of(schema, opaque=OBJECTS):
        if not path.endswith("[]"):
            row = rows.setdefault(path, [f"`{path[1:]}`", type_text(field), "yes" if is_required else "", meaning(field, field)])
            row[1] += f", {type_text(field)}" if type_text(field) not in row[1] else ""
    return table(["field", "type", "required", "meaning"], rows.values())


def link_to_operation(operation):
    return f"[`{operation.method} {operation.path}`](#{operation.method.lower()}-{re.sub('[/{}.]', '', operation.path)})"


def once(text, operation, first_uses):
    """Returns a long text the first time, and afterward a link to the request that has it."""
    first = first_uses.setdefault(text, operation)
    return text if first is operation or len(text) < REPEATED_CHARACTERS_MAX else f"The same as for {link_to_operation(first)}."


def message_blocks(lead, message, describe):
    """Yields the description of a request's body or of a response."""
    schema, text = interface.json_schema(message), sentence(message.get("description", ""))
    others = [kind for kind in message.get("content", {}) if kind != "application/json"]
    forms = [f"`{kind}`" for kind in others]
    if schema and schema.get("title") in OBJECTS:
        forms.insert(0, type_text(schema))
    elif schema and others:
        forms.insert(0, "the JSON object below")
    headers = f" Headers: {code_list(message['headers'])}." if "headers" in message else ""
    yield paragraph(f"**{lead}.** {text}" + (f" Content: {', or '.join(forms)}." if forms else "") + headers)
    if schema and schema.get("title") not in OBJECTS:
        yield describe(field_table(schema))


def operation_blocks(operation, first_uses):
    describe = functools.partial(once, operation=operation, first_uses=first_uses)
    definition = operation.definition
    yield f"### {operation.method} {operation.path}"
    yield paragraph(sentence(definition["summary"]))
    if not interface.is_promised_route(operation.path):
        yield "*This request [may change](../guides/upgrade.md#open-to-change) in a later release.*"
    yield from map(paragraph, definition.get("description", "").split("\n\n"))
    if operation.parameters:
        rows = [
            [f"`{one['name']}`", one["in"] + (", required" if one.get("required") else ""), type_text(one["schema"]), describe(meaning(one, one["schema"]))]
            for one in operation.parameters
        ]
        yield table(["parameter", "in", "type", "meaning"], rows)
    if "requestBody" in definition:
        yield from message_blocks("Request body", definition["requestBody"], describe)
    failures = []
    for status, response in definition["responses"].items():
        if (interface.json_schema(response) or {}).get("title") == "Error":
            failures.append(status)
        else:
            yield from message_blocks(f"Response {status}", response, describe)
    special = [one["description"] for one in definition["responses"].values() if one.get("title") == "MemberConflict"]
    yield paragraph(f"**[Errors](errors.md):** {', '.join(failures)}." + "".join(f" 409: {describe(text)}" for text in special))


def rest_page():
    document = interface.openapi()
    operations = interface.operations(document)
    index = [[link_to_operation(one), one.definition["summary"].partition(". ")[0], stability(interface.is_promised_route(one.path))] for one in operations]
    blocks = [*map(paragraph, document["info"]["description"].split("\n\n"))]
    blocks += ["## Requests", table(["request", "what it does", "[compatibility](../guides/upgrade.md#interfaces)"], index)]
    first_uses = {}
    blocks += [block for one in operations for block in operation_blocks(one, first_uses)]
    blocks.append("## Objects")
    for name in OBJECTS:
        schema = document["components"]["schemas"][name]
        about = sentence(schema.get("description", "")) + (" An array of objects with these fields:" if "items" in schema else "")
        blocks += [f"### {name}", paragraph(about), field_table(schema)]
    return page("The REST API", "the [OpenAPI description](../openapi.yaml)", *blocks)


def pages(program):
    """Returns {path below docs/reference: text}."""
    return {
        **command_pages(program),
        "settings.md": settings_page(program),
        "metrics.md": metrics_page(program),
        "errors.md": errors_page(),
        "rest.md": rest_page(),
    }


def main(program):
    written = pages(str(pathlib.Path(program).resolve()))
    (DIRECTORY / "commands").mkdir(exist_ok=True)
    for old in DIRECTORY.glob("commands/*.md"):
        if "*This page is generated from" in old.read_text():
            old.unlink()
    for path, text in written.items():
        (DIRECTORY / path).write_text(text)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
