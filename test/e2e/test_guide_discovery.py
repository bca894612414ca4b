#!/usr/bin/env python3
"""Follows docs/guides/discovery.md with a real nginx, and sends requests through it while instances and the store's leader come and go."""

# suite: ci
# needs: nginx

import concurrent.futures
import contextlib
import json
import os
import pathlib
import signal
import threading
import time

from support import cluster as e2e
from support import nginx
from support.discovery_guide import DiscoveryGuide, fetch
from support.guide import Page


class Proxy(DiscoveryGuide):
    def send_until(self, stop):
        while not stop.wait(0.01):
            try:
                self.responses.append(fetch(self.hosts.port("10.0.0.10:80")))
            except OSError as error:
                self.failures.append(error)

    @contextlib.contextmanager
    def no_request_fails(self):
        self.responses, self.failures, stop = [], [], threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            sender = pool.submit(self.send_until, stop)
            try:
                yield
            finally:
                stop.set()
        sender.result()
        self.assertEqual(self.failures, [], self.export_log())

    def wait_until_served_by(self, instance, greeting="None"):
        seen = len(self.responses)
        e2e.wait_until(lambda: [str(instance.port), greeting] in (words[::2] for words in self.responses[seen:]), f"nginx uses {instance.number}")

    def wait_until_listed(self, instances):
        servers, expected = self.proxy.root / "etc/nginx/web.servers", sorted(f"server 127.0.0.1:{instance.port};" for instance in instances)
        e2e.wait_until(lambda: servers.exists() and sorted(servers.read_text().splitlines()) == expected, f"nginx has {expected}")

    def terminate(self, instance):
        program = instance.signal_command(signal.SIGTERM)
        e2e.wait_until(lambda: not pathlib.Path(f"/proc/{program}").exists(), "the program has exited")

    def test_requests_reach_only_healthy_instances(self):
        register = Page(self, "guides/discovery", "2. Register the instances").block("register")
        configured = Page(self, "guides/discovery", "4. Give the instances their configuration")
        first, second, third = self.instances
        for instance in self.instances:
            instance.start(register)

        # By default, nginx would hide a dead instance behind a retry.
        (self.proxy.root / "etc/nginx/conf.d").mkdir()
        (self.proxy.home / "etc").symlink_to("../etc")
        nginx.start(self.proxy, "proxy_next_upstream off; include /etc/nginx/conf.d/*.conf;")
        self.export_log, _ = self.proxy.start(Page(self, "guides/discovery", "3. Let nginx follow them").block("export"))
        self.computer.paste("coracle put services/web/zone/mistyped http://localhost")
        self.wait_until_listed(self.instances)
        e2e.wait_until(lambda: not e2e.is_free("127.0.0.1", self.hosts.port("10.0.0.10:80")), "nginx listens")

        self.computer.paste(configured.block("coracle put"))
        with self.no_request_fails():
            for instance in self.instances:
                self.terminate(instance)
                instance.start(configured.block("coracle env").replace("5m", "100ms") if instance is third else register)
                self.wait_until_served_by(instance, "hello" if instance is third else "None")

            self.machines[0].node.pause()  # all commands use it
            self.terminate(first)
            self.machines[0].node.resume()
            first.start(register)
            self.wait_until_served_by(first)

            keys = self.computer.paste("coracle get services/ --prefix --json")
            leader = json.loads(self.computer.paste("coracle status --json"))["leader"]
            next(machine.node for machine in self.machines if machine.node.name == leader).kill()
            self.assertEqual(self.computer.paste("coracle get services/ --prefix --json"), keys)

            self.computer.paste("coracle put config/web/greeting welcome")
            self.wait_until_served_by(third, "welcome")

        for instance, number, others in (first, signal.SIGKILL, [second, third]), (second, signal.SIGSTOP, [third]):
            program, began = instance.program(), time.monotonic()
            os.kill(program, number)
            self.wait_until_listed(others)
            print(f"after {number.name}, the instance was out in {time.monotonic() - began:.1f} s")
        os.kill(program, signal.SIGCONT)
        self.wait_until_listed([second, third])


if __name__ == "__main__":
    e2e.main()
