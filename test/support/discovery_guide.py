"""The machines of docs/guides/discovery.md, with a small web service on three of them."""

import os
import pathlib
import re
import sys
import urllib.request

from support import cluster as e2e
from support.guide import Page
from support.loopback_hosts import Hosts

# Responds with its port, its process ID and its greeting. Like many servers, it drops the requests in flight when it gets SIGTERM.
SERVER = f"""#!{sys.executable} -IS
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{{port}} {{os.getpid()}} {{os.environ.get('GREETING')}}".encode())
    def log_message(self, *_):
        pass
host, port = sys.argv[1].split(":")
http.server.HTTPServer((host, int(port)), Handler).serve_forever()
"""


def fetch(port):
    """Returns the words of the response."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=e2e.WAIT_S) as response:
        return response.read().decode().split()


def parent_of(pid):
    return int(re.search(r"PPid:\s(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])


class Instance:
    def __init__(self, hosts, number):
        self.number, self.host = number, hosts.add(f"10.0.0.{number}")
        self.port = hosts.port(f"10.0.0.{number}:8080")
        (self.host.home / "server").write_text(SERVER)
        (self.host.home / "server").chmod(0o755)

    def start(self, block):
        """The block is written for the first instance."""
        self.log, self.stop = self.host.start(re.sub(r"(?<=[./])11\b", str(self.number), block))

    def program(self):
        return int(fetch(self.port)[1])

    def signal_command(self, number):
        """Returns the program's process ID. A supervisor is between it and the command."""
        program = self.program()
        os.kill(parent_of(parent_of(program)), number)
        return program


class DiscoveryGuide(e2e.TestCase):
    def setUp(self):
        self.hosts = Hosts(self)
        self.computer, self.machines = self.hosts.three_machines()
        self.proxy = self.hosts.add("10.0.0.10")
        self.instances = [Instance(self.hosts, number) for number in (11, 12, 13)]

        page = Page(self, "guides/discovery", "1. Give them access")
        access = self.computer.home / "access.json"
        access.write_text(access.read_text().replace("[", "[" + page.block("no_password", "json"), 1))
        self.computer.paste(page.block("provision"))
