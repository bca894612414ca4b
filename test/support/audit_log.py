"""A test case whose nodes write an audit log."""

import json

from support import cluster as e2e
from support.command_line import CommandLine


def parse(data):
    """Returns the complete lines. Each must be strict UTF-8 and JSON."""
    return [json.loads(line.decode()) for line in data.split(b"\n")[:-1]]


def having(lines, **fields):
    return [line for line in lines if all(line.get(name) == value for name, value in fields.items())]


class Audited(CommandLine):
    def begin(self, size, target=None, **settings):
        secret = e2e.write_secret(self.directory() / "secret")
        self.nodes = self.cluster(size, {**self.SETTINGS, "bcrypt-cost": 4, "cluster-secret-file": secret, **settings})
        for node in self.nodes.nodes:
            node.audit = node.directory / "audit.log"
            node.flags.append(f"--audit-log={target or node.audit}")
        self.nodes.start().wait_until_writable()
        self.node = self.nodes.nodes[0]
        self.environment = {"CORACLE_ENDPOINTS": self.nodes.endpoints()}

    def lines(self, **fields):
        return having([line for node in self.nodes.nodes for line in parse(node.audit.read_bytes())], **fields)

    def line(self, **fields):
        """Waits for the line with these fields, of which there must be only one."""
        e2e.wait_until(lambda: self.lines(**fields), f"a line with {fields}")
        (line,) = self.lines(**fields)
        return line

    def stop_all(self):
        for node in self.nodes.running():
            node.stop()

    def put(self, key, node=None, headers=None):
        response = (node or self.node).request("PUT", f"/v1/data/{key}", b"hidden value", headers)
        self.assertEqual(response.status, 200, response.body)
        return response.json()["revision"]

    def gateway(self, path, message, headers=None):
        return self.node.request("POST", f"/v3/{path}", json.dumps(message).encode(), headers)

    def run_as(self, user, password=None):
        path = self.directory() / "password"
        path.write_text(password or f"hidden {user}")
        self.environment.update(CORACLE_USER=user, CORACLE_PASSWORD_FILE=str(path))
        return path

    def enable(self):
        """Adds root, and alice, who may use the keys below app/. Further commands run as root."""
        path = self.directory() / "password"
        for user in ("root", "alice"):
            path.write_text(f"hidden {user}")
            self.run_ok("user", "add", user, f"--new-user-password-file={path}")
        self.run_ok("role", "add", "app")
        self.run_ok("role", "grant-permission", "app", "readwrite", "app/", "--prefix")
        self.run_ok("user", "grant-role", "alice", "app")
        self.run_ok("auth", "enable")
        self.run_as("root")
