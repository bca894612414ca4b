#!/usr/bin/env python3
"""Tests the recipes in examples/go."""

# suite: nightly
# needs: procps go

import scenarios


class Go(scenarios.All):
    languages = ("go",)


if __name__ == "__main__":
    scenarios.main()
