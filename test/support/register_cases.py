"""Helpers for tests of `coracle register`, and the cases that run with both Coracle and etcd."""

import base64
import signal

from support import cluster as e2e
from support.export_cases import WatchTest, encoded

KEY = "app/a"


class RegisterTest(WatchTest):
    def register(self, *words, value="1", prefix=()):
        log = self.directory() / "log"
        with log.open("w") as file:
            process = self.launch("register", KEY, value, "--check-interval=100ms", *words, stderr=file, prefix=[*prefix, "env", "--default-signal"])
        process.log = log.read_text
        return process

    def key(self):
        """Returns the key with its value as text, or None."""
        for found in self.call("kv/range", key=encoded(KEY)).get("kvs", []):
            return found | {"value": base64.b64decode(found.get("value", "")).decode()}
        return None

    def wait_for_key(self, process, value="1", other_than=None):
        self.wait_for(process, lambda: (key := self.key()) not in (None, other_than) and key["value"] == value, f"the key is {value}")
        return self.key()

    def wait_until_gone(self):
        e2e.wait_until(lambda: self.key() is None, "the key is gone")


class KeyCases(RegisterTest):
    def test_the_key_returns_whatever_happens_to_it(self):
        process = self.register()
        key = self.wait_for_key(process)
        self.call("kv/deleterange", key=encoded(KEY))
        key = self.wait_for_key(process, other_than=key)
        self.call("lease/revoke", ID=key["lease"])
        key = self.wait_for_key(process, other_than=key)
        self.put({KEY: "changed"}, ignore_lease=True)
        self.wait_for_key(process, other_than=key)
        self.assertIn("app/a was changed; registering it again", process.log())

    def test_only_its_own_key_is_replaced_or_deleted(self):
        self.put({KEY: "1"})
        before, process = self.key(), self.register()
        self.wait_for_log(process, "app/a exists without a lease, so it isn't replaced; waiting")
        self.assertEqual(self.key(), before)
        self.put_leased({KEY: "other"})
        self.wait_for_log(process, f"app/a is held by another lease, {int(self.key()['lease']):016x}; waiting")
        self.call("kv/deleterange", key=encoded(KEY))
        self.wait_for_key(process)

        self.put_leased({KEY: "1"})  # it has had the key, so it no longer takes over an equal value
        before = self.key()
        self.wait_for_log(process, "held by another lease", count=2)
        self.assertEqual((self.end(process, signal.SIGTERM), self.key()), (0, before))

    def test_a_successor_takes_over_an_equal_value_once(self):
        first = self.register("--ttl=1h")
        key = self.wait_for_key(first)
        second = self.register("--ttl=1h")
        taken = self.wait_for_key(second, other_than=key)
        self.wait_for_log(first, "held by another lease")
        self.assertEqual((self.key(), taken["create_revision"], taken["version"]), (taken, key["create_revision"], "2"))

        second.terminate()
        self.assertEqual(self.wait_for_key(first, other_than=taken)["lease"], key["lease"])
