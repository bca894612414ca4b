"""The layering rules of docs/design/architecture.md as tables, and the two checkers that use them."""

import pathlib
import re
import subprocess

# The directories whose headers a directory may include directly, besides its own. The table is the same as in src/meson.build, with the
# addition of `port`, which only has headers.
MAY_INCLUDE = {
    "base": set(),
    "store": {"base"},
    "codec": {"base"},
    "http": {"codec", "base"},
    "port": {"base"},
    "replog": {"port", "base"},
    "kv": {"replog", "store", "base"},
    "etcd_files": {"kv", "replog", "store", "codec", "port", "base"},
    "console": set(),
    "api": {"kv", "store", "replog", "http", "codec", "console", "base"},
    "server": {"api", "etcd_files", "http", "codec", "kv", "replog", "port", "base"},
    "os": {"port", "base"},
    "client": {"http", "codec", "port", "base"},
    "embed": {"include", "replog", "os", "port", "base"},
    "node": {"server", "replog", "os", "codec", "port", "base"},
    "blocking": {"client", "os", "codec", "kv", "store", "port", "base"},
    "backup": {"blocking", "node", "client", "os", "api", "etcd_files", "codec", "kv", "replog", "store", "port", "base"},
    "plan": {"blocking", "codec", "store", "base"},
    "dump": {"plan", "blocking", "os", "codec", "store", "base"},
    "cli": {"dump", "plan", "backup", "blocking", "node", "client", "os", "api", "etcd_files", "codec", "kv", "replog", "store", "port", "base"},
    "simulator": {"sim", "cli", "os", "codec", "base"},
    "sim": {"backup", "server", "client", "http", "port", "base"},
}

# The directories of src/replog, from the top down. Each may include only those after it.
REPLOG_ORDER = ["host", "join", "recovery", "peers", "snapshot", "core", "raft", "log", "files", "configuration", "entry"]

# These are the log library's public headers for the directories above it. Its other headers are only for itself, for the commands
# that read its files, and for the simulator's checkers.
FACE = {
    "kv": {"replog/core/replog.h", "replog/entry/entry.h"},
    "etcd_files": {"replog/core/dedup.h", "replog/files/snapshot_format.h"},
    "api": {"replog/host/member.h"},
    "server": {
        "replog/host/member.h",
        "replog/configuration/member_config.h",
    },
    "node": {
        "replog/core/replog.h",
        "replog/configuration/member_config.h",
        "replog/entry/entry.h",
        "replog/configuration/configuration.h",
        "replog/join/join_token.h",
        "replog/files/disk_tools.h",
        "replog/files/raft_state.h",
        "replog/peers/peer_query.h",
        "replog/host/member.h",
        "replog/recovery/own_files.h",
        "replog/recovery/recover_mailbox.h",
        "replog/recovery/start_decision.h",
    },
}

# The files in these directories are deterministic: they make no system calls and read no clock. In replog, this applies to all files
# that don't use a port.
PURE = ["store", "replog", "kv", "codec", "http", "api"]

# The simulator's checkers compare what the cluster did with what it should have done. For that, they may include every pure
# header. The checkers are the files sim/sim_check*.[ch], sim_changes.[ch], sim_contents.[ch] and sim_sweep*.[ch], the fault budget,
# which tracks durable copies, the middle box, which changes frames of the peer protocol, the attacker and the insider, which speak
# it, the readers of a node's files and of backups, and the operators that create join tokens and requests for a recovery.
SIM_CHECKER = re.compile(r"^sim_(backup|check|changes|contents|sweep|fault_budget|middle_box|attacker|insider|files|join_tokens|recover)")

# Headers from outside the repository. Pure directories may use the freestanding ones, string.h for mem* and str*, inttypes.h for its
# format macros, sys/param.h for MIN and MAX, and sys/queue.h, which only has macros for lists.
PURE_SYSTEM_HEADERS = {
    "inttypes.h",
    "limits.h",
    "stdalign.h",
    "stdarg.h",
    "stdbool.h",
    "stddef.h",
    "stdint.h",
    "string.h",
    "sys/param.h",
    "sys/queue.h",
}
# Headers of third-party libraries, with the only directories that may include them.
LIBRARY_HEADERS = {
    re.compile(r"^jansson\.h$"): {"codec"},
    re.compile(r"^yaml\.h$"): {"codec"},
    re.compile(r"^nghttp2/"): {"http"},
    re.compile(r"^protobuf-c/"): {"codec", "api"},
    re.compile(r"^isa-l/crc\.h$"): {"base"},
    re.compile(r"^uv\.h$"): {"os", "embed"},
    re.compile(r"^seccomp\.h$"): {"os"},
    re.compile(r"^curl/"): {"backup"},
    re.compile(r"^expat\.h$"): {"backup"},
    re.compile(r"^lz4\.h$"): {"replog", "store"},
    re.compile(r"^zlib\.h$"): {"console", "http", "plan"},
    re.compile(r"^zstd(_errors)?\.h$"): {"backup"},
    re.compile(r"^openssl/(core_names|crypto)\.h$"): {"base", "os"},
    re.compile(r"^openssl/evp\.h$"): {"base", "codec", "os"},
    re.compile(r"^openssl/asn1\.h$"): {"base", "os"},
    re.compile(r"^openssl/"): {"os"},
}
# Headers generated from proto/*.proto. "peer" is the protocol between members, and "etcd_files" describes the files in an etcd's
# data directory. binary.h helps to use the generated structs. The other headers are for the API.
GENERATED_HEADERS = {
    re.compile(r"^proto/peer\.pb-c\.h$"): {"replog", "sim"},  # the simulator's attacker forges messages
    re.compile(r"^proto/etcd_files\.pb-c\.h$"): {"etcd_files", "backup"},
    re.compile(r"^proto/kubernetes\.pb-c\.h$"): {"plan"},
    re.compile(r"^proto/binary\.h$"): {"codec", "api", "etcd_files", "client", "backup", "plan"},
    re.compile(r"^proto/(?!peer).*\.pb-c\.h$"): {"codec", "api", "client"},
}
# The libraries of the generated code, with the pure directories that may link them.
GENERATED_LIBRARIES = {"peer_proto": {"replog"}, "proto": {"codec", "api"}}

# The only files that may read or write protobuf's wire format by hand. All others use protobuf-c. A fuzz target compares each
# of the hot paths with protobuf-c.
WIRE_FORMAT_HEADER = "base/protobuf_wire.h"
WIRE_FORMAT_USERS = {
    "src/base/protobuf_wire.c",
    "src/api/etcd/kv_codec.c",  # fuzz_kv_requests, fuzz_kv_responses
    "src/backup/archive/change_feed.c",  # fuzz_kv_responses
    "src/backup/archive/change_file.c",  # fuzz_kv_responses
    "src/client/generator_calls.c",  # fuzz_kv_responses
    "src/replog/peers/peer_codec.c",  # fuzz_peer_frame
    "src/etcd_files/key_value.c",  # fuzz_etcd_db
    "src/etcd_files/etcd_wal.c",  # only for a torn record, and one whose type is in doubt, which protobuf-c can't unpack
    # These aren't specific to a message. They follow protobuf-c's descriptors, to bound what it unpacks and to translate JSON.
    "src/codec/protobuf_message.c",
    "src/codec/transcode.c",
}

INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]')


def folder_of(path, root):
    parts = path.relative_to(root).parts
    if parts[:3] == ("test", "sim", "program"):
        return "simulator"
    if parts[:3] == ("src", "client", "blocking"):
        return "blocking"
    return parts[1]


def uses_a_port(root, path, seen=None):
    """Returns True if the file includes a port's header, directly or through other files of its directory."""
    seen = set() if seen is None else seen
    if path in seen or not path.exists():
        return False
    seen.add(path)
    headers = re.findall(r'^#include "(.+)"$', path.read_text(), re.MULTILINE)
    return any(
        header.startswith("port/") or (header.startswith("replog/") and uses_a_port(root, root / "src" / header, seen))
        for header in headers
    )


def is_pure(root, path):
    directory = folder_of(path, root)
    return directory in PURE and not (directory == "replog" and uses_a_port(root, path))


def source_files(root):
    for top in [root / "src", root / "test/sim"]:
        yield from sorted(path for path in top.rglob("*.[ch]") if path.is_file() and path.parent != root / "test/sim/archive")


def include_violations(root):
    """Returns every #include that breaks the rules, as "path:line: why"."""
    root = pathlib.Path(root)
    violations = []
    for path in source_files(root):
        directory = folder_of(path, root)
        for number, line in enumerate(path.read_text().splitlines(), start=1):
            match = INCLUDE.match(line)
            if not match:
                continue
            why = include_violation(directory, path.name, match[1] == '"', match[2], is_pure(root, path))
            if match[2] == WIRE_FORMAT_HEADER and path.relative_to(root).as_posix() not in WIRE_FORMAT_USERS:
                why = f"only the hot path may include {WIRE_FORMAT_HEADER}; use protobuf-c"
            why = why or upward_include(path.relative_to(root).parts, match[2])
            if why:
                violations.append(f"{path.relative_to(root)}:{number}: {why}")
    return violations


def upward_include(parts, header):
    """Returns why the file, whose path has these parts, may not include a header of another directory of src/replog."""
    if parts[:2] != ("src", "replog") or not header.startswith("replog/"):
        return None
    own, used = parts[2], header.split("/")[1]
    if own not in REPLOG_ORDER or used not in REPLOG_ORDER:
        return f"replog/{own} or replog/{used} has no place in REPLOG_ORDER"
    return f"replog/{own} may not include replog/{used}, which is above it" if REPLOG_ORDER.index(used) < REPLOG_ORDER.index(own) else None


FUNCTION = r"^(?!static|typedef)[a-z][\w *]*?\b(\w+)\([^;{]*\)"


def misplaced_functions(root):
    """Returns the functions of src/replog that aren't where their header's name says. Those of NAME.h belong in NAME.c. If there is
    also a NAME_internal.h, the other files of that directory may have some."""
    files = {path: re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.DOTALL) for path in pathlib.Path(root, "src/replog").rglob("*.[ch]")}
    defined_in = {name: path for path, text in files.items() for name in re.findall(FUNCTION + r"\n\{", text, re.MULTILINE)}
    violations = []
    for header in sorted(path for path in files if path.suffix == ".h"):
        stem = header.stem.removesuffix("_internal")
        source, is_shared = header.with_name(f"{stem}.c"), header.with_name(f"{stem}_internal.h") in files
        for name in re.findall(FUNCTION + ";", files[header], re.MULTILINE):
            found = defined_in.get(name, source)
            if source not in files or not (found == source or (is_shared and found.parent == header.parent)):
                violations.append(f"{header.relative_to(root)}: {name} isn't in {source.name}")
    return violations


def include_violation(directory, file_name, quoted, header, pure):
    if directory not in MAY_INCLUDE:
        return f"the directory {directory} has no row in the table of layers"
    for table in (LIBRARY_HEADERS, GENERATED_HEADERS):
        for pattern, directories in table.items():
            if pattern.match(header):
                return None if directory in directories else f"{directory} may not use {header}; test/unit/layers/layers.py has the rules"
    if not quoted:
        if pure and header not in PURE_SYSTEM_HEADERS:
            return f"a deterministic file may not include <{header}>"
        return None
    used, slash, _ = header.removeprefix("test/").replace("client/blocking/", "blocking/").partition("/")
    if not slash:
        return f'"{header}" names no directory; the include roots are src/ and the repo\'s root'
    if used == "replog" and directory in FACE and header not in FACE[directory]:
        return f"{directory} may not include {header}, which is no part of replog's face"
    if used == directory or used in MAY_INCLUDE[directory]:
        return None
    if directory == "sim" and SIM_CHECKER.match(file_name) and (used in PURE or used == "etcd_files"):
        return None
    return f"{directory} may not include {used}"


# Symbols that pure objects may leave undefined.
ALLOWED_SYMBOLS = re.compile(
    r"""^(?:
        mem(?:cpy|move|set|cmp|chr|rchr|mem)
      | str(?:len|nlen|cmp|ncmp|chr|rchr|chrnul|str|spn|cspn|pbrk)
      | __(?:asan|ubsan|tsan|sanitizer|lsan)_\w+             # the sanitizers' runtime
      | __(?:start|stop)_asan_globals
      | __sanitizer_cov_\w+ | __gcov_\w+
      | __stack_chk_fail | _GLOBAL_OFFSET_TABLE_ | _Unwind_Resume
      | __u?(?:div|mod|divmod|mul|mulo)[sdt]i[345]?          # libgcc's arithmetic
      | __(?:popcount|clz|ctz|bswap|ashl|ashr|lshr)[sdt]i[2345]
    )$""",
    re.VERBOSE,
)

# The functions of third-party libraries that pure objects may call. Functions that read a clock, a file or a global seed aren't
# among them.
LIBRARY_SYMBOLS = [
    (re.compile(r"^nghttp2_\w+$"), {"http"}),  # its clock only feeds rate limiters, which http2.c disables
    (re.compile(r"^inflate(Init2_|End)?$"), {"http"}),
    (re.compile(r"^LZ4_\w+$"), {"replog", "store"}),
    (re.compile(r"^protobuf_c_\w+$"), {"codec", "api", "proto", "replog", "peer_proto"}),
    (re.compile(r"^yaml_(?:parser_(?:initialize|set_input_string|scan|parse|delete)|(?:token|event)_delete)$"), {"codec"}),
    (re.compile(r"^EVP_(?:En|De)codeBlock$"), {"codec"}),
    (re.compile(r"^UTF8_(?:get|put)c$"), {"base"}),
    # jansson has a global seed, but it only chooses buckets: objects keep the order of their text.
    (re.compile(r"^json_(?:loadb|delete|set_alloc_funcs|integer|string\w+|array_\w+|object_\w+)$"), {"codec"}),
    (re.compile(r"^json_(?:integer_value|array_(?:get|size)|object_(?:get|iter\w*|key_to_iter))$"), {"codec", "api"}),
]

# Variables in pure objects must be constants, because state must belong to an object that has an owner.
WRITABLE_SECTION = re.compile(r"^(?:\.data(?!\.rel\.ro)|\.bss|\.tbss|\.tdata|COMMON|\*COM\*)")
# The sanitizers keep their own data in writable sections.
SANITIZER_OBJECT = re.compile(r"^(?:\.L|__asan|__odr_asan|__ubsan|__tsan|__sancov)|^\*?\.L|_kind\.|\.LASAN|^_ZTV")


def nm(archive, *options):
    # Without a target, nm loads the plugins of all compilers, which takes eight times as long as the listing.
    command = ["nm", "--format=posix", "--target=elf64-little", *options, str(archive)]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def symbols(archive, *options):
    """Yields (member, symbol) for the symbols that nm(1) lists with these options."""
    member = "?"
    for line in nm(archive, *options).splitlines():
        heading = re.match(r"^.*\[(.+)\]:$", line)
        if heading:
            member = pathlib.Path(heading[1]).name
            continue
        fields = line.split()
        if len(fields) >= 2:
            yield member, fields[0]


def undefined_symbols(archive):
    """Yields (member, symbol) for all undefined symbols of the archive's members."""
    yield from symbols(archive, "--undefined-only")


def defined_in_members(archive):
    """Yields (member, symbol) for all symbols that the archive's members export."""
    yield from symbols(archive, "--defined-only", "--extern-only")


def defined_symbols(archive):
    return {symbol for _, symbol in defined_in_members(archive)}


def writable_objects(archive):
    """Yields (member, symbol) for all writable variables of the archive's members."""
    listing = subprocess.run(["objdump", "-t", str(archive)], check=True, capture_output=True, text=True).stdout
    member = "?"
    for line in listing.splitlines():
        heading = re.match(r"^(\S+):\s+file format", line)
        if heading:
            member = pathlib.Path(heading[1]).name
            continue
        match = re.match(r"^[0-9a-f]+ .{7} (\S+)\s+([0-9a-f]+) (?:\.hidden )?(\S+)$", line)
        if match and WRITABLE_SECTION.match(match[1]) and int(match[2], 16) > 0:
            if match[3] != match[1] and not SANITIZER_OBJECT.search(match[3]):
                yield member, match[3]


def archives_of(build_dir):
    """Returns the archive of each directory that has one."""
    found = {}
    for path in sorted(pathlib.Path(build_dir).rglob("libcoracle_*.a")):
        found[path.stem.removeprefix("libcoracle_")] = path
    return found


def may_link(directory):
    """Returns the directories whose symbols a directory may use: those that it may include, and the code generated for it."""
    generated = {library for library, users in GENERATED_LIBRARIES.items() if directory in users}
    return {directory} | MAY_INCLUDE.get(directory, set()) | generated


def impure_objects(root):
    """Returns the objects of pure directories whose sources use ports."""
    sources = (path for path in source_files(root) if path.suffix == ".c" and folder_of(path, root) in PURE)
    return {"_".join(path.relative_to(root / "src").parts) + ".o" for path in sources if not is_pure(root, path)}


def symbol_violations(archives, impure=frozenset()):
    """Returns every symbol that makes a pure object impure, as "member: why"."""
    violations = []
    defined = {directory: defined_symbols(archive) for directory, archive in archives.items()}
    for directory, archive in archives.items():
        if directory not in PURE and directory not in GENERATED_LIBRARIES:
            continue
        usable = set().union(*(defined.get(used, set()) for used in may_link(directory)))
        for member, symbol in undefined_symbols(archive):
            if member in impure:
                continue
            if symbol in usable or ALLOWED_SYMBOLS.match(symbol):
                continue
            if any(pattern.match(symbol) and directory in directories for pattern, directories in LIBRARY_SYMBOLS):
                continue
            violations.append(f"{directory}: {member} uses {symbol}")
        for member, symbol in writable_objects(archive):
            violations.append(f"{directory}: {member} has the variable {symbol}")
    return violations
