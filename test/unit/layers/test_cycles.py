#!/usr/bin/env python3
"""Finds dependency cycles between modules: calls and includes should only go down.

A module is a pair NAME.c and NAME.h, together with NAME_internal.h. Module A is above module B if A includes B's header or calls
a function of B. Two modules that are above each other can only be understood together.

In src/replog and src/backup, several files implement a header that has a NAME_internal.h, and NAME.c is only one. There the two
headers are a module of their own, below all these files.

The calls are read from the static libraries of the build in CORACLE_BUILD_DIR, which must not use LTO. Calls through pointers don't
count: that is how a lower module calls back into a higher one.
"""

# suite: quick

import os
import pathlib
import re
import tempfile
import unittest

import layers

ROOT = pathlib.Path(__file__).resolve().parents[3]
BUILD_DIR = pathlib.Path(os.environ.get("CORACLE_BUILD_DIR", ROOT / "build" / "debug"))

# The allowed cycles, each with its reason. A cycle that no longer exists must be removed from the list.
KNOWN = [
    (
        "test/sim/ports/sim_disk test/sim/ports/sim_inode",
        "a file's pages count against the capacity of its disk, and the disk's operations change its files",
    ),
]


def module_of(path, root):
    relative = path.relative_to(root)
    name = relative.relative_to("src") if relative.parts[0] == "src" else relative
    module = str(name.with_suffix("")).removesuffix("_internal")
    is_shared = name.parts[0] in ("replog", "backup") and (root / "src" / f"{module}_internal.h").exists()
    return module + path.suffix if is_shared else module


def includes(root):
    """Returns {module: modules that it includes}."""
    graph = {}
    for path in layers.source_files(root):
        used = graph.setdefault(module_of(path, root), set())
        for header in re.findall(r'^#include "(.+)"$', path.read_text(), re.MULTILINE):
            for found in (root / "src" / header, root / header):
                if found.exists():
                    used.add(module_of(found, root))
    return graph


def calls(root, archives):
    """Returns {module: modules whose functions it calls}."""
    modules = {}
    for path in layers.source_files(root):
        if path.suffix == ".c":
            parts = path.relative_to(root / "src" if path.is_relative_to(root / "src") else root).parts
            modules["_".join(parts) + ".o"] = module_of(path, root)

    def module(member):
        return modules.get(member.removeprefix(".._"))  # Meson's name for a source outside src/

    owners = {
        symbol: module(member) for archive in archives.values() for member, symbol in layers.defined_in_members(archive)
    }
    graph = {}
    for archive in archives.values():
        for member, symbol in layers.undefined_symbols(archive):
            if module(member) and owners.get(symbol):
                graph.setdefault(module(member), set()).add(owners[symbol])
    return graph


def cycles(*graphs):
    """Returns the strongly connected components that have more than one module, sorted (Tarjan's algorithm)."""
    above = {}
    for graph in graphs:
        for module, used in graph.items():
            above.setdefault(module, set()).update(used - {module})
    number, lowest, stack, found = {}, {}, [], []

    def visit(module):
        number[module] = lowest[module] = len(number)
        stack.append(module)
        for used in sorted(above.get(module, ())):
            if used not in number:
                visit(used)
                lowest[module] = min(lowest[module], lowest[used])
            elif used in stack:
                lowest[module] = min(lowest[module], number[used])
        if lowest[module] == number[module]:
            at = stack.index(module)
            if len(stack) - at > 1:
                found.append(sorted(stack[at:]))
            del stack[at:]

    for module in sorted(above):
        if module not in number:
            visit(module)
    return sorted(found)


class Repo(unittest.TestCase):
    def test_no_new_cycle(self):
        found = cycles(includes(ROOT), calls(ROOT, layers.archives_of(BUILD_DIR)))
        known = [set(modules.split()) for modules, _ in KNOWN]
        new = [modules for modules in found if not any(set(modules) <= cycle for cycle in known)]
        self.assertEqual(new, [], "these files form new cycles")

    def test_there_is_something_to_check(self):
        graph = calls(ROOT, layers.archives_of(BUILD_DIR))
        self.assertIn("base/bytes", graph["store/store"])
        self.assertIn("base/bytes", includes(ROOT)["store/store"])


class Checker(unittest.TestCase):
    def test_cycles(self):
        self.assertEqual(cycles({"a": {"b", "a"}, "b": {"c"}, "c": set()}), [])
        self.assertEqual(cycles({"a": {"b"}, "b": {"a", "c"}}), [["a", "b"]])
        self.assertEqual(cycles({"a": {"b"}, "b": {"c"}}, {"c": {"a"}, "d": {"e"}, "e": {"d"}}), [["a", "b", "c"], ["d", "e"]])

    def test_modules(self):
        with tempfile.TemporaryDirectory() as root:
            root = pathlib.Path(root)
            for name, text in {
                "src/kv/a.c": '#include "kv/a.h"\n#include "kv/a_internal.h"\n#include "kv/b.h"\n',
                "src/kv/a.h": "",
                "src/kv/a_internal.h": '#include "kv/a.h"\n',
                "src/kv/b.h": "",
                "test/sim/c.c": '#include "kv/a.h"\n#include <string.h>\n',
            }.items():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                (root / name).write_text(text)
            graph = includes(root)
            self.assertEqual(graph, {"kv/a": {"kv/a", "kv/b"}, "kv/b": set(), "test/sim/c": {"kv/a"}})


if __name__ == "__main__":
    unittest.main()
