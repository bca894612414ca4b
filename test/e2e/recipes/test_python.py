#!/usr/bin/env python3
"""Tests the recipes in examples/python."""

# suite: nightly
# needs: procps python3-venv

import scenarios


class Python(scenarios.All):
    languages = ("python",)


if __name__ == "__main__":
    scenarios.main()
