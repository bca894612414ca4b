#!/usr/bin/env python3
"""Checks that docs/design/dependencies.md has exactly the libraries of the build files, and names code that exists."""

# suite: quick

import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
LIBRARY = re.compile(r"""\b(?:dependency|find_library)\(\s*'([^']+)'|'-l(\w+)'""")


def libraries_in(text):
    return {by_name or by_flag for by_name, by_flag in LIBRARY.findall(text)}


def documented(column):
    """Returns the names in the second column of the table in which that column has this heading."""
    page = (ROOT / "docs/design/dependencies.md").read_text()
    table = re.search(rf"^\| part \| {column} \|.*\n(?:\|.*\n)+", page, re.MULTILINE)[0]
    return {name for row in table.splitlines() for name in re.findall(r"`([^`]+)`", row.split("|")[2])}


class Dependencies(unittest.TestCase):
    def test_the_table_has_the_libraries_of_the_build(self):
        directories = [directory for directory in ROOT.iterdir() if (directory / "meson.build").exists()]
        files = [ROOT / "meson.build", *(path for directory in directories for path in directory.rglob("meson.build"))]
        self.assertEqual(libraries_in("".join(path.read_text() for path in files)), documented("library"))

    def test_the_own_code_exists(self):
        paths = [name for name in documented("code") if "/" in name]
        self.assertIn("src/server/jwt.h", paths)
        self.assertEqual([path for path in paths if not (ROOT / path).exists()], [])

    def test_each_way_to_name_a_library_is_found(self):
        text = "dependency('a', version: '>=1') compiler.find_library('b') declare_dependency(link_args: '-lc')"
        self.assertEqual(libraries_in(text), {"a", "b", "c"})


if __name__ == "__main__":
    unittest.main()
