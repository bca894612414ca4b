"""Compares a node's responses with docs/openapi.yaml.

The published schemas allow unknown fields, since a later release may add some. Here they don't, so that each field is documented.
"""

import functools
import re
import unittest
from unittest import mock

from support import cluster as e2e
from tools import interface


def closed(node):
    """Returns a copy in which each object allows only the fields that it lists, together with those of its `allOf`."""
    if isinstance(node, list):
        return [closed(item) for item in node]
    if not isinstance(node, dict):
        return node
    node = dict(node)
    for part in node.pop("allOf", []):
        node = part | node | {"required": part.get("required", []) + node.get("required", []), "properties": part["properties"] | node["properties"]}
    if "properties" in node:
        node.setdefault("additionalProperties", False)
    return {name: closed(value) for name, value in node.items()}


@functools.cache
def strict_document():
    return closed(interface.openapi())


@functools.cache
def routes():
    """Returns each operation with the pattern of its paths. A parameter may contain slashes, so longer paths come first."""
    operations = sorted(interface.operations(strict_document()), key=lambda one: -len(one.path))
    return [(re.compile(re.sub(r"\{\w+\}", ".+", one.path)), one) for one in operations]


def shape_of(value):
    """Returns the names and types in a JSON value. Validation is slow, and tests repeat their requests."""
    if isinstance(value, dict):
        return frozenset((name, shape_of(item)) for name, item in value.items())
    return (frozenset(map(shape_of, value)),) if isinstance(value, list) else type(value)


class Checker:
    def __init__(self):
        self.seen, self.succeeded, self.problems = set(), set(), []

    def check(self, method, target, response):
        """Ignores requests that the description doesn't have, such as those below /v3/."""
        import jsonschema  # Schemathesis' test needs only strict_document

        path = target.partition("?")[0]
        operation = next((one for pattern, one in routes() if one.method == method and pattern.fullmatch(path)), None)
        if operation is None:
            return
        name, responses = f"{method} {operation.path}", operation.definition["responses"]
        if response.status == 200:
            self.succeeded.add(name)
        if not response.headers.get("content-type", "").startswith("application/json"):
            return

        # Any request can be rejected before it reaches its route, such as for the size of its headers.
        documented = responses.get(str(response.status), strict_document()["components"]["responses"]["Error"])
        value = response.json()
        if (seen := (name, response.status, shape_of(value))) not in self.seen:
            self.seen.add(seen)
            errors = jsonschema.Draft202012Validator(interface.json_schema(documented) or False).iter_errors(value)
            if error := jsonschema.exceptions.best_match(errors):
                self.problems.append(f"{name}, status {response.status}, at {error.json_path}: {error.message[:300]}")

    def assert_no_problems(self):
        assert not self.problems, "\n".join(["these responses differ from docs/openapi.yaml:", *self.problems])


def check_responses():
    """For setUpModule: the module fails if a response to one of its e2e.Clients isn't as documented. Returns the Checker."""
    checker, request = Checker(), e2e.Client.request
    routes()

    def checked_request(client, method, path, *arguments, **named):
        response = request(client, method, path, *arguments, **named)
        checker.check(method, path, response)
        return response

    unittest.enterModuleContext(mock.patch.object(e2e.Client, "request", checked_request))
    unittest.addModuleCleanup(checker.assert_no_problems)
    return checker
