"""The rows of ./dev bench fleet, with a fiftieth of the clients. Only outcomes that don't depend on the machine's speed are asserted."""

# suite: nightly, optimized
# needs: go openssl

import os
import unittest

from bench import fleet
from support import cluster as e2e


class FleetTest(unittest.TestCase):
    def test_no_client_is_rejected_and_nothing_is_lost(self):
        options = fleet.prepare(["--scale=0.02", "--seconds=1", "--no-limits", "--shared-address"], e2e.free_ports)
        for name, row in fleet.ROWS.items():
            with self.subTest(name):
                result = fleet.measure(row, [os.path.abspath(e2e.BINARY), "etcd"], options)
                for key in {"lost", "errors", "closed", "leases_lost"}.intersection(row.goals.split()):
                    self.assertEqual(result.get(key), 0, result)


if __name__ == "__main__":
    e2e.main()
