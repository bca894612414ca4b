#!/usr/bin/env python3
"""Tests the recipes in examples/go."""

# needs: procps go

import scenarios


class Go(scenarios.All):
    languages = ("go",)


if __name__ == "__main__":
    scenarios.main()
