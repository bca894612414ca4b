#!/usr/bin/env python3
"""Follows the guide for Patroni, and then changes the primary twice. test_faults.py has the cases that a busy machine could disturb."""

# suite: nightly
# needs: patroni postgresql python3-yaml

import unittest

from database import Database
from support import cluster as e2e
from support.guide import Page
from support.store import Store, why_not

REASON = why_not()


@unittest.skipIf(REASON, REASON)
class Patroni(e2e.TestCase):
    def test_there_is_one_primary_and_no_commit_is_lost(self):
        with Store(Page(self, "clients/applications", "Patroni")) as store, Database(store.start(), loop_wait=2, retry_timeout=14) as database:
            database.start()
            with database.paused():
                for node in store.nodes:
                    self.assertEqual(node.stop(), 0)
                    store.heal()
            database.switch_over()

            store.wait_for_leader().kill()
            database.fail_over()


if __name__ == "__main__":
    e2e.main()
