#!/usr/bin/env python3
"""Tests that the recipes in different languages share their locks and queues."""

# suite: nightly
# needs: procps python3-venv go jq

import scenarios
from support import cluster as e2e
from support.guide import Page
from support.loopback_hosts import Hosts


class Mixed(scenarios.Together):
    languages = ("python", "go", "shell")


class Guide(e2e.TestCase):
    def test_the_lock_recipe_runs_as_printed(self):
        page = Page(self, "clients/index", "Recipes")
        host = Hosts(self).add("localhost")
        (host.home / "examples").symlink_to(scenarios.EXAMPLES)
        pins = scenarios.tour.CLIENTS / "python/requirements.txt"
        host.environment |= {"PIP_CONSTRAINT": str(pins), "PIP_COMPILE": "false", "PYTHONDONTWRITEBYTECODE": "1"}
        host.serve("coracle serve --single-node")
        host.paste(page.block("export"))
        for block in page.remaining():
            result = block.split()[0]
            self.assertRegex(host.paste(block, stdin=f"{result}\n"), r"(?m)^token \d+$")
            self.assertEqual(host.node.request("GET", "/v1/data/report").json()["v"], result)


if __name__ == "__main__":
    scenarios.main()
