"""Tests that no accident of a client gets a node with 128 MiB killed, and that honest clients finish beside it."""

import os

from support import cluster as e2e
from support import crowds, memory_limits
from support.archiver import call
from support.crowds import LIMIT


class BackstopTest(crowds.TestCase, memory_limits.TestCase):
    def setUp(self):
        super().setUp()
        (self.node,) = self.started([LIMIT], {"bcrypt-cost": 4}).nodes

    def assert_stayed_in_memory(self):
        self.node.assert_alive()
        self.assert_memory(self.node.peak_bytes(), LIMIT)
        self.assertEqual(self.node.metrics()["coracle_memory_overflow_bytes"], 0)

    def test_honest_clients_finish_beside_a_leak_and_a_client_that_does_not_read(self):
        self.assert_honest_clients_finish_beside_accidents()
        self.assert_stayed_in_memory()

    def test_guests_stay_within_the_budget_and_disturb_no_user(self):
        self.assert_flood_of_guests_disturbs_no_user()
        self.assert_stayed_in_memory()

    def test_idle_guests_leave_before_a_growing_store_overflows(self):
        call(self.node, "auth/user/add", {"name": "root", "password": "secret"})
        call(self.node, "auth/user/grant", {"user": "root", "role": "root"})
        call(self.node, "auth/enable", {})
        token = call(self.node, "auth/authenticate", {"name": "root", "password": "secret"})["token"]
        for _ in range(600):
            self.streams().send("/etcdserverpb.Watch/Watch", kind="application/grpc", count=30)

        with self.node.client() as client:
            for number in range(750):
                response = client.request("PUT", f"/v1/data/{number}", os.urandom(100_000), {"Authorization": f"Bearer {token}"})
                self.assertEqual(response.status, 200)
        self.assert_stayed_in_memory()

    def test_large_uploads_wait_at_the_client(self):
        """Together, the requests are twice as large as the writes that may wait in the log."""
        load = ["--connections=300", "--keys=300", "--count=300", "--value-size=200000"]
        for protocol in ([], ["--grpc"]):
            with self.subTest(protocol):
                done = e2e.coracle("bench", *protocol, *load, f"--endpoints={self.node.endpoint()}")
                self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
                self.assertEqual((self.rejections("memory"), self.rejections("requests")), (0, 0))
        self.node.assert_alive()


if __name__ == "__main__":
    e2e.main()
