#!/usr/bin/env python3
"""Tests the rolling upgrade from the baseline commit to this binary, with a rollback, under checked writes and with kills."""

# needs: git

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "e2e"))

import baseline
import cluster as e2e
import test_upgrade


class BaselineTest(test_upgrade.TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.upgrade_downgrade_and_upgrade(baseline.binary(), e2e.BINARY)


if __name__ == "__main__":
    e2e.main()
