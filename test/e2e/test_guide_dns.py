#!/usr/bin/env python3
"""Follows the section on DNS of docs/guides/discovery.md with a real CoreDNS."""

# suite: nightly
# needs: coredns dig:bind9-dnsutils

import os
import signal

from support import cluster as e2e
from support.discovery_guide import DiscoveryGuide
from support.guide import Page


class Dns(DiscoveryGuide):
    def test_the_name_has_the_healthy_instances(self):
        page, port = Page(self, "guides/discovery", "Publish the instances in DNS"), str(e2e.free_ports(1)[0])
        for instance in self.instances:
            instance.start("./server 10.0.0.11:8080")
            instance.start(page.block("register"))
        self.computer.paste(page.block("scp"))
        (self.proxy.root / "usr/local/bin/coredns").symlink_to(e2e.REPOSITORY / "build/coredns/bin/coredns")
        log, _ = self.proxy.start(page.block("Corefile").replace("5353 {", f"{port} {{\n    bind 127.0.0.1"))
        e2e.wait_until(lambda: "CoreDNS" in log(), "CoreDNS runs")

        def wait_for(*addresses):
            e2e.wait_until(lambda: sorted(self.proxy.paste(page.block("dig").replace("5353", port)).split()) == list(addresses), f"DNS has {addresses}")

        wait_for("10.0.0.11", "10.0.0.12", "10.0.0.13")
        self.assertEqual(self.proxy.paste(f"dig +short -p {port} @127.0.0.1 web.example.org SRV").count(" 8080 "), 3)
        os.kill(self.instances[1].program(), signal.SIGKILL)
        wait_for("10.0.0.11", "10.0.0.13")


if __name__ == "__main__":
    e2e.main()
