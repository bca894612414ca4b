#!/usr/bin/env python3
"""Checks that no Python file imports a test, or touches the search path for modules. What tests share belongs in test/support."""

# suite: quick

import pathlib
import re
import unittest

THIS_FILE = pathlib.Path(__file__).resolve()
ROOT = THIS_FILE.parents[3]
TESTS = {path.stem for path in ROOT.glob("test/**/test_*.py")}
IMPORT = re.compile(r"^ *(?:from \S+ )?import (?:\([^)]*|[^#\n]*)", re.MULTILINE)
SEARCH_PATH = re.compile(r"\bsys\.path\b|from sys import .*\bpath\b")


def violations(text):
    imports_of_tests = [statement for statement in IMPORT.findall(text) if TESTS.intersection(re.findall(r"\w+", statement))]
    return imports_of_tests + SEARCH_PATH.findall(text)


class Imports(unittest.TestCase):
    def test_no_file_imports_a_test_or_touches_the_search_path(self):
        paths = [path for directory in ("bench", "test", "tools") for path in ROOT.glob(f"{directory}/**/*.py")]
        paths.remove(THIS_FILE)  # it has the examples below
        self.assertEqual([(str(path), found) for path in paths for found in violations(path.read_text())], [])

    def test_the_check(self):
        for text in "import test_cli as cli", "    from test_cli import A", "from e2e import (\n    test_cli,\n)", "sys.path[:0] = []", "from sys import path":
            self.assertTrue(violations(text), text)
        for text in "from tools import test_report", "import os  # as in test_cli.py":
            self.assertEqual(violations(text), [], text)


if __name__ == "__main__":
    unittest.main()
