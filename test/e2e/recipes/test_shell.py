#!/usr/bin/env python3
"""Tests the recipes in examples/shell."""

# suite: nightly
# needs: procps jq

import scenarios


class Shell(scenarios.All):
    languages = ("shell",)
    test_discovery = None  # the shell has no such recipe, but `coracle register`


if __name__ == "__main__":
    scenarios.main()
