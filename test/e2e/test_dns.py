"""Members with host names, while the C library's resolver fails. test/unit/replog/node_scripts/dns_*.txt have more cases."""

# suite: ci

import unittest

from support import cluster as e2e
from support.members import wait_for_obstacle
from support.pods import Pods

DENIES, FAILS, HANGS = range(3)  # what the resolver of each pod does with a name that isn't published


@unittest.skipUnless(e2e.namespaces_work(), "there are no network namespaces")
class OutageTest(e2e.TestCase):
    def begin(self):
        pods = Pods(self)
        silent = pods.network.peer_address(50)
        e2e.run_ip("-n", pods.network.names[HANGS], "neighbor", "add", silent, "lladdr", "02:00:00:00:00:01", "dev", "ethp")
        for i, hosts in enumerate(pods.hosts):
            hosts.with_name("nsswitch.conf").write_text("hosts: files\n" if i == DENIES else "hosts: files dns\n")
            hosts.with_name("resolv.conf").write_text(f"nameserver {silent if i == HANGS else '127.0.0.1'}\noptions timeout:30 attempts:5\n")
        pods.publish(0, 1, 2)
        # A pod also looks for pods that don't exist. Those lookups hang, and must not block its later ones.
        pods.nodes[HANGS].start()
        e2e.wait_until(lambda: "waiting_for_bootstrap" in pods.nodes[HANGS].log(), "the first pod has looked for the others")
        for node in pods.nodes[:HANGS]:
            node.start()
        pods.wait_until_writable()

        def has_saved(i):
            saved = b"".join(path.read_bytes() for path in pods.nodes[i].directory.rglob("state.addresses"))
            return all(address.encode() in saved for address in pods.addresses if address != pods.addresses[i])

        e2e.wait_until(lambda: all(map(has_saved, range(3))), "all members have met")
        return pods

    def test_members_restart_without_dns(self):
        pods = self.begin()
        pods.publish()
        for node in pods.nodes:
            node.kill()
        pods.start()
        pods.wait_until_writable()
        self.assertEqual(pods.nodes[HANGS].stop(), 0)  # without waiting for its lookups
        pods.wait_until_writable()

        # A new address does need DNS.
        pods.nodes[FAILS].kill()
        pods.readdress(FAILS)
        pods.nodes[FAILS].start()
        e2e.wait_until(lambda: "must dial it back" in pods.nodes[FAILS].log(), "the rejection names DNS")
        for node in pods.nodes[:HANGS]:
            self.assertEqual(wait_for_obstacle(node, "unresolved_names"), "coracle status")
            self.assertNotIn("a copy", node.log())
        pods.publish(0, 1)
        pods.wait_until_writable()

        # A pod that is lost takes its name with it.
        pods.publish(DENIES)
        pods.nodes[FAILS].kill()
        self.assertIn("coracle recover", wait_for_obstacle(pods.nodes[DENIES], "no_quorum"))

    def test_doctor_sees_a_missing_link_between_other_members(self):
        pods = self.begin()
        e2e.run_ip("-n", pods.network.names[1], "route", "add", "blackhole", pods.addresses[2])

        def warns():
            return "have no connection to each other" in e2e.coracle("doctor", f"--endpoints={pods.nodes[0].endpoint()}").stdout

        e2e.wait_until(warns, "doctor warns", interval=0.5)
        e2e.run_ip("-n", pods.network.names[1], "route", "del", "blackhole", pods.addresses[2])
        e2e.wait_until(lambda: not warns(), "the warning ends", interval=0.5)


if __name__ == "__main__":
    e2e.main()
