#!/usr/bin/env python3
"""Tests the recipes in examples/curl."""

# suite: nightly
# needs: procps jq curl

import scenarios


class Curl(scenarios.Scenarios):
    languages = ("curl",)
    test_lock = scenarios.All.test_lock
    test_election = scenarios.All.test_election
    test_discovery = scenarios.All.test_discovery


class WithTheCommand(scenarios.Scenarios):
    languages = ("curl", "shell")
    test_lock = scenarios.All.test_lock


if __name__ == "__main__":
    scenarios.main()
