#!/usr/bin/env python3
"""Tests that the recipes in different languages share their locks and queues."""

# needs: procps python3-venv go jq

import scenarios


class Mixed(scenarios.Together):
    languages = ("python", "go", "shell")


if __name__ == "__main__":
    scenarios.main()
