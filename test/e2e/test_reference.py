#!/usr/bin/env python3
"""The generated pages of docs/reference/ are current, and docs/openapi.yaml describes the routes of the code."""

# suite: ci
# needs: python3-yaml

import difflib
import re

from support import cluster as e2e
from tools import interface, manual, reference

HELP_COLUMNS = 100


class Pages(e2e.TestCase):
    def test_the_committed_pages_are_current(self):
        pages = reference.pages(e2e.BINARY)
        committed = {str(path.relative_to(reference.DIRECTORY)): path.read_text() for path in reference.DIRECTORY.rglob("*.md")}
        generated = {name for name, text in committed.items() if "*This page is generated from" in text}
        differences = [
            line
            for name in sorted({*pages, *generated})
            for line in difflib.unified_diff(committed.get(name, "").splitlines(), pages.get(name, "").splitlines(), name, "generated", n=0, lineterm="")
        ]
        self.assertFalse(bool(differences), "\n".join(["run ./dev generate, and commit the result:", *differences[:40]]))

    def test_each_help_fits_a_terminal(self):
        lines = [line for one, _ in manual.read_helps(e2e.BINARY) for line in one.text.splitlines()]
        self.assertEqual([line for line in lines if len(line) > HELP_COLUMNS], [])


class OpenApi(e2e.TestCase):
    """test/compat/openapi checks that a node does what the description says. These cases check that it says everything, and no more."""

    @classmethod
    def setUpClass(cls):
        cls.operations = interface.operations(interface.openapi())

    def test_it_has_each_route_with_its_parameters(self):
        table = interface.source("src/api/routes.c").partition("} routes[] = {")[2].partition("\n};")[0]
        rows = re.findall(r'\{"(/[^"]*)",\s+(READS|ANY_METHOD|METHOD\(HTTP1_\w+\)),[^{]+\{([^}]*)\}\}', table)
        self.assertEqual(len(rows), table.count('{"/'))
        routes = set()
        for path, methods, parameters in rows:
            if path in ("/", "/console", "/console/"):  # for browsers
                continue
            path = path.removesuffix("/") if path in ("/livez/", "/readyz/") else path  # one check, with the same parameters
            # These handlers check the method themselves. POST is for /promote and /keepalive.
            checked = {"/v1/cluster/members/": ["PUT", "POST"], "/v1/leases/": ["GET", "DELETE", "POST"]}
            for method in {"READS": ["GET"], "ANY_METHOD": checked.get(path)}.get(methods) or re.findall(r"HTTP1_(\w+)", methods):
                routes.add((method, path, *sorted(re.findall(r'"(\w+)"', parameters))))
        described = {
            (one.method, one.path.partition("{")[0], *sorted(each["name"] for each in one.parameters if each["in"] == "query"))
            for one in self.operations
        }
        self.assertEqual(routes, described)

    def test_the_code_still_names_each_field(self):
        # A node that no longer sends an optional field would still conform.
        code = "".join(path.read_text() for path in (e2e.REPOSITORY / "src/api").rglob("*.c"))
        named = set(re.findall(r"""['"](\w+)(?=\\?['"])""", code))
        schemas = [interface.json_schema(response) for one in self.operations for response in one.definition["responses"].values()]
        fields = {field.path.rpartition(".")[2].removesuffix("[]") for schema in filter(None, schemas) for field in interface.fields_of(schema)}
        self.assertEqual(fields - named, set())


if __name__ == "__main__":
    e2e.main()
