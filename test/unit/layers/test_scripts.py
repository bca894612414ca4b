#!/usr/bin/env python3
"""Checks the shell scripts for pipelines that fail by chance, that tests declare the binaries that they run, and how ./dev test selects tests.

A reader that exits early, such as `head` or `grep -q`, kills its writer with SIGPIPE, and under `pipefail` the pipeline then fails.
Whether it does depends on the scheduler. Give such a reader a file or a here-string, or use one that reads to the end.
"""

# suite: quick

import os
import pathlib
import re
import unittest

from tools import test_headers, tests

ROOT = pathlib.Path(__file__).resolve().parents[3]
BUILD_DIR = os.environ.get("CORACLE_BUILD_DIR", ROOT / "build" / "debug")
ARGUMENTS = r"""(?:'[^']*'|"[^"]*"|[^|;&\n'"])*?"""
EARLY_READER = re.compile(
    r"(?<!\|)\|&?(?!\|)\s*(?:\w+=\S* +)*(?:"
    r"(?:head|read|cmp)\b"
    rf"|[ef]?grep\b{ARGUMENTS} (?:-[a-zA-Z]*[qmlL]|--(?:quiet|silent|max-count|files-with))"
    rf"|sed\b{ARGUMENTS}['\" ](?:[^'\"\n]*[0-9/;{{])?[qQ]\b"
    rf"|awk\b{ARGUMENTS}'[^']*\bexit\b"
    r")"
)


def early_readers(script):
    """Returns the beginnings of all commands that read from a pipe and may exit before its end."""
    code = re.sub(r"(?m)^\s*#.*$", "", script).replace("\\\n", " ")
    return [match[0] for match in EARLY_READER.finditer(code)]


def shell_scripts():
    for directory, directories, names in os.walk(ROOT):
        if directory == str(ROOT):
            directories[:] = set(directories) - {".git", "build", "local-cluster"}
        for path in (pathlib.Path(directory, name) for name in names):
            if path.is_file():
                with open(path, "rb") as file:
                    if path.suffix in (".sh", ".bash") or re.match(rb"#!.*\b(ba)?sh\b", file.readline(100)):
                        yield path


class Pipelines(unittest.TestCase):
    def test_no_reader_of_a_pipe_exits_early(self):
        scripts = {str(path.relative_to(ROOT)): path.read_text() for path in shell_scripts()}
        self.assertLessEqual({"dev", "tools/setup.sh", "examples/shell/common.sh"}, set(scripts))
        self.assertEqual([(name, found) for name, text in scripts.items() for found in early_readers(text)], [])

    def test_the_check(self):
        for reader in "head -n 1", "grep -qvE 'a|b'", "grep -E 'a|b' -m1", "LC_ALL=C grep --quiet a", "sed 1q", "sed -n '/a/{p;q}'":
            self.assertTrue(early_readers(f"x | {reader}"), reader)
        for script in "x |\n    head", "x | \\\n    read -r a", "x | awk '{ print; exit }'":
            self.assertTrue(early_readers(script), script)
        for script in "x || grep -q a file", "x | grep a; ls -l", "x | sed -n 1p", "x | while read -r a; do :; done", "# x | head":
            self.assertEqual(early_readers(script), [], script)


class Dependencies(unittest.TestCase):
    def builds(self, *names):
        return tests.targets_of(BUILD_DIR, names)

    def test_a_unit_test_needs_only_its_binary(self):
        self.assertEqual(self.builds("unit/base/mem"), {"checked": ["test/unit/test_base_mem"]})

    def test_the_needs_of_several_tests_are_merged(self):
        self.assertEqual(
            self.builds("e2e/endurance", "compat/s3/target"),
            {"checked": ["test/compat/s3/target_tool"], "binary": ["coracle", "coracle-next"]},
        )

    def test_tests_that_run_the_next_release_declare_it(self):
        for constant, build in ("BINARY_NEXT", "binary"), ("BINARY_CHECKED_NEXT", "checked"):
            paths = [path for path in ROOT.glob("test/**/test_*.py") if f"e2e.{constant}" in path.read_text()]
            self.assertTrue(paths)
            for path in paths:
                self.assertIn("coracle-next", self.builds(f"{path.parent.relative_to(ROOT / 'test')}/{path.stem.removeprefix('test_')}")[build], path)

    def test_only_tests_that_run_the_sanitized_binary_build_it(self):
        for name in tests.names_in(str(BUILD_DIR)):
            path = ROOT / "test" / "/test_".join(f"{name}.py".rsplit("/", 1))
            if name.startswith("e2e/"):
                runs = re.search(r"\b(BINARY_CHECKED|FullScreen|import long_commands)\b", path.read_text())
                self.assertEqual("coracle" in self.builds(name).get("checked", []), bool(runs), name)


class Selection(unittest.TestCase):
    def select(self, *parts, suites=()):
        return set(tests.select(str(BUILD_DIR), parts, suites))

    def test_a_name_selects_whole_words(self):
        self.assertEqual(self.select("e2e/rest"), {"e2e/rest", "e2e/rest_headers", "e2e/rest_leases", "e2e/rest_locks"})
        self.assertEqual(self.select("rest_locks", "s3-servers/"), {"e2e/rest_locks", "compat/s3-servers/moto", "compat/s3-servers/seaweedfs"})
        with self.assertRaisesRegex(SystemExit, "no test has the words e2e/resto in its name; try e2e/restore$"):
            self.select("e2e/rest", "e2e/resto")

    def test_a_test_names_its_suite(self):
        for suite, names in {
            "quick": {"unit/replog/scripts", "fuzz/http1", "sim/sanitizers", "e2e/kill"},
            "ci": {"e2e/restore"},
            "nightly": {"unit/server/repair", "e2e/console"},
            "named": {"machines/docker"},
        }.items():
            self.assertLessEqual(names, self.select(suites=[suite]), suite)

    def test_a_wrong_or_missing_suite_is_an_error(self):
        for text in "", "# suite: nigthly", "# suite: ci, optimised", "# suite: ci\n# suite: quick":
            self.assertRaises(ValueError, test_headers.parse, text, None)


if __name__ == "__main__":
    unittest.main()
