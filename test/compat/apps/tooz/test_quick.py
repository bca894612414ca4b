"""OpenStack's services get their locks and groups from the library tooz, which uses etcd's JSON gateway."""

# suite: nightly
# needs: python3-venv

import contextlib
import importlib
import pathlib
import site
import sys

from support import application
from support import cluster as e2e

REQUIREMENTS = pathlib.Path(__file__).resolve().with_name("requirements.txt")
GROUP = b"workers"


class Tooz(application.TestCase):
    def setUp(self):
        install = ["bin/pip", "install", "--quiet", "--no-compile", "--target=packages", "--requirement=requirements.txt"]
        site.addsitedir(self.prepared("tooz", [REQUIREMENTS], [sys.executable, "-m", "venv", "."], install) / "packages")
        self.coordination = importlib.import_module("tooz.coordination")
        self.members = self.start_members()

    def connect(self, node):
        """tooz takes only one address, so a service gets errors while its member is down."""
        service = self.coordination.get_coordinator(f"etcd3+http://{node.endpoint()}?timeout={e2e.WAIT_S}", node.name.encode())
        service.start()
        self.addCleanup(service.stop)
        return service

    def test_locks_and_groups_outlast_restarts(self):
        services = [self.connect(node) for node in self.members.nodes]
        services[0].create_group(GROUP).get()
        for service in services:
            service.join_group(GROUP).get()
        held = services[0].get_lock(b"held")
        self.assertTrue(held.acquire(blocking=False))

        def coordinate(number):
            service = services[number % len(services)]
            service.heartbeat()
            self.assertEqual(service.get_members(GROUP).get(), {b"node-1", b"node-2", b"node-3"})
            self.assertFalse(service.get_lock(b"held").acquire(blocking=False))
            free = service.get_lock(b"volume-%d" % number)
            self.assertTrue(free.acquire(blocking=False))
            self.assertTrue(free.release())

        gateway_error = importlib.import_module("etcd3gw.exceptions").Etcd3Exception  # heartbeat() doesn't translate it
        self.work_through_faults(self.members, coordinate, errors=(self.coordination.ToozError, gateway_error))
        self.assertTrue(held.release())

    def test_a_lock_without_heartbeats_expires(self):
        silent, waiting = map(self.connect, self.members.nodes[:2])
        lost = silent.get_lock(b"volume")

        def acquire():
            with contextlib.suppress(self.coordination.ToozError):  # the lease may expire before its key is written
                return lost.acquire(blocking=False, timeout=2)

        e2e.wait_until(acquire, "the lock")
        self.assertTrue(waiting.get_lock(b"volume").acquire(blocking=e2e.WAIT_S))
        self.assertFalse(lost.release())


if __name__ == "__main__":
    e2e.main()
