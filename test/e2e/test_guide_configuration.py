#!/usr/bin/env python3
"""Follows docs/guides/configuration.md with a real nginx and a program, and kills the leader while changes arrive."""

# suite: ci
# needs: nginx

import concurrent.futures
import contextlib
import re
import shutil
import threading
import urllib.request

from support import cluster as e2e
from support import nginx
from support.guide import Page
from support.loopback_hosts import Hosts

CHANGE_COUNT = 40
PART_COUNT = 30


class ConfigurationGuide(e2e.TestCase):
    def setUp(self):
        self.nodes = self.cluster(3).start()
        self.nodes.wait_until_writable()
        self.hosts = Hosts(self)
        self.host = self.hosts.add("localhost")
        self.host.environment["CORACLE_ENDPOINTS"] = ",".join(node.endpoint() for node in self.nodes.nodes)
        for role in ("AUTHOR", "COMMITTER"):
            self.host.environment |= {f"GIT_{role}_NAME": "test", f"GIT_{role}_EMAIL": "test@example.org"}
        self.current = self.host.root / "etc/nginx/shop/current"

    def wait_for_greeting(self, greeting):
        def responds():
            with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{self.hosts.port('localhost:8080')}") as response:
                return response.read().decode() == f"{greeting}\n"
            return False

        e2e.wait_until(responds, f"nginx says {greeting}")

    def read_until(self, stop):
        """Returns, for each time that it has resolved the link, the contents of the parts."""
        seen = []
        while not stop.is_set():
            version = self.current.resolve()
            with contextlib.suppress(FileNotFoundError):  # the first versions have no parts
                seen.append({(version / f"part{i}").read_text() for i in range(PART_COUNT)})
        return seen

    def write_change(self, number):
        (self.host.home / "shop/defaults/nginx/greeting.conf").write_text(f'map "" $greeting {{ default change{number}; }}\n')
        for i in range(PART_COUNT):
            (self.host.home / f"shop/defaults/nginx/part{i}").write_text(str(number))

    def test_the_guide_and_a_killed_leader(self):
        page = Page(self, "guides/configuration")
        self.host.paste(page.block("git init"))
        nginx.configure(self.host, "upstream taken { server 127.0.0.1:1; }")
        shutil.copy(self.host.home / "nginx.conf", self.host.root / "etc/nginx")
        self.host.paste(page.block("touch /etc/nginx"))
        nginx.start(self.host, "include /etc/nginx/shop.conf; upstream taken { server 127.0.0.1:1; }")
        self.host.paste(page.block("printenv"))
        (self.host.home / "server").write_text('#!/bin/sh\necho "serving with $DB_HOST"\nexec sleep 1000\n')
        (self.host.home / "server").chmod(0o755)
        server_log, _ = self.host.start(page.block("./server"))
        export_log, _ = self.host.start(page.block("--check-command"))
        self.wait_for_greeting("hello")
        self.host.paste(page.block("curl"))
        e2e.wait_until(lambda: "serving with db.example.org" in server_log(), "the program runs")

        revision = re.search(r"Compared with revision (\d+)", self.host.paste(page.block("--dry-run")))[1]
        self.wait_for_greeting("hello")
        apply = page.block("--if-unchanged-since")
        self.host.paste(apply.replace("since=4", f"since={revision}"))
        self.wait_for_greeting("welcome")
        e2e.wait_until(lambda: "serving with db2.example.org" in server_log(), "the program has restarted")

        command, stop = apply.splitlines()[0].replace("--if-unchanged-since=4", ""), threading.Event()
        with (self.host.home / "shop/defaults/nginx/greeting.conf").open("a") as file:
            file.write("upstream taken { server 127.0.0.1:2; }")  # wrong only beside the rest of the configuration
        self.host.paste(command)
        e2e.wait_until(lambda: "failed the check" in export_log(), "nginx has rejected the version")
        self.host.paste("nginx -t")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            try:
                reader = pool.submit(self.read_until, stop)
                for number in range(CHANGE_COUNT):
                    self.write_change(number)
                    victim = self.nodes.wait_for_leader() if number % 10 == 5 else None
                    importing = pool.submit(self.host.paste, command)
                    if victim is not None:
                        victim.kill()
                    importing.result()
                    if victim is not None:
                        self.wait_for_greeting(f"change{number}")
                        victim.start()
                        self.nodes.wait_until_writable(victim)
                self.wait_for_greeting(f"change{CHANGE_COUNT - 1}")
            finally:
                stop.set()

        seen = reader.result()
        self.assertEqual([parts for parts in seen if len(parts) != 1], [], export_log())
        numbers = [int(parts.pop()) for parts in seen]
        self.assertEqual(numbers, sorted(numbers))
        self.assertGreater(len(set(numbers)), 1)


if __name__ == "__main__":
    e2e.main()
