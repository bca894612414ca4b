#!/usr/bin/env python3
"""Tests the rolling upgrade from the baseline commit to the static binary, whose OpenSSL is newer, with a rollback, under checked writes and with kills."""

# needs: git

import dist
from support import baseline, upgrades
from support import cluster as e2e


class BaselineTest(upgrades.TestCase):
    def test_upgrade_downgrade_and_final_upgrade(self):
        self.upgrade_downgrade_and_upgrade(baseline.binary(), str(dist.unpack(self)))


if __name__ == "__main__":
    e2e.main()
