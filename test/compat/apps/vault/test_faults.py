"""Two Vault servers keep their secrets in Coracle, and elect the active one there."""

# suite: named

import json
import time

from support import application
from support import cluster as e2e
from support.application import http, retry

VERSION = "2.0.1"
FIRST, SECOND = 8200, 8300  # ports
LOCK_TTL_S = 15  # Vault's default


class Vault(application.TestCase):
    token = ""

    def setUp(self):
        self.vault = self.from_conda("vault", VERSION) / "vault"
        self.enter_private_network()
        self.members = self.start_members()

    def call(self, port, method, path, **body):
        data = json.dumps(body).encode() if body else None
        return json.loads(http(method, f"http://127.0.0.1:{port}/v1/{path}", data, {"X-Vault-Token": self.token}) or "{}")

    def start_server(self, port):
        urls = ",".join(f"http://{node.endpoint()}" for node in self.members.nodes)
        settings = {
            "storage": {"etcd": {"address": urls, "ha_enabled": "true"}},
            "listener": {"tcp": {"address": f"127.0.0.1:{port}", "tls_disable": True}},
            "api_addr": f"http://127.0.0.1:{port}",
            "disable_mlock": True,
            "log_level": "warn",
        }
        file = self.directory() / "vault.json"
        file.write_text(json.dumps(settings))
        server = self.start_process(self.vault, "server", f"-config={file}")
        retry(lambda: self.call(port, "GET", "sys/seal-status"), "Vault")
        return server

    def wait_until_active(self, port):
        """Returns since when the server has been the active one."""
        retry(lambda: self.call(port, "GET", "sys/health"), f"the server at {port} to be active")  # a standby responds with 429
        return self.call(port, "GET", "sys/leader")["active_time"]

    def write_secret(self, number):
        self.call(FIRST, "PUT", f"secret/{number}", password=f"password {number}")

    def test_only_the_death_of_the_active_server_causes_a_failover_and_no_secret_is_lost(self):
        first = self.start_server(FIRST)
        created = self.call(FIRST, "PUT", "sys/init", secret_shares=1, secret_threshold=1)
        self.token, (key,) = created["root_token"], created["keys"]
        self.call(FIRST, "PUT", "sys/unseal", key=key)
        active_since = self.wait_until_active(FIRST)
        self.call(FIRST, "POST", "sys/mounts/secret", type="kv")
        self.start_server(SECOND)
        self.call(SECOND, "PUT", "sys/unseal", key=key)

        written = self.work_through_faults(self.members, self.write_secret)
        time.sleep(2 * LOCK_TTL_S)  # the lock expires meanwhile, unless its renewals have survived
        self.assertEqual(self.wait_until_active(FIRST), active_since)
        self.assertFalse(self.call(SECOND, "GET", "sys/leader")["is_self"])

        first.kill()
        self.wait_until_active(SECOND)
        for number in written:
            self.assertEqual(self.call(SECOND, "GET", f"secret/{number}")["data"], {"password": f"password {number}"})


if __name__ == "__main__":
    e2e.main()
