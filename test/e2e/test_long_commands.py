"""Each command that runs for long meets each event of support/long_commands.py. test_long_command_pairs.py has the pairs of events."""

# suite: ci

import shutil
import subprocess
import time

from support import cluster as e2e
from support import long_commands
from support.command_line import CommandLine
from support.mirrors import wait_until_serving


class EventTest(e2e.TestCase):
    pass


long_commands.add_scenarios(EventTest, [[event] for event in long_commands.EVENTS])


class SpecialCaseTest(CommandLine):
    """What the table's events don't do."""

    def launch(self, *arguments):
        return super().launch(*arguments, stderr=subprocess.STDOUT)

    def assert_fails_with(self, process, text):
        self.assertNotEqual(process.wait(e2e.WAIT_S), 0, process.output())
        self.assertIn(text, process.output())

    def set_back(self, node, change):
        """Puts older files under a node, as a restored virtual machine does. The cluster keeps its ID."""
        old = self.directory() / "old"
        node.stop()
        shutil.copytree(node.data, old)
        node.start()
        change()
        node.stop()
        node.wipe()
        old.rename(node.data)
        node.start()

    def test_a_watch_notices_that_the_same_cluster_was_set_back(self):
        self.begin(1)
        watch = self.launch("watch", "key", "--rev=1")

        def change():
            self.run_ok("put", "key", "lost", "--timeout=60000")
            e2e.wait_until(lambda: "lost" in watch.output(), "the watch has the change")

        self.set_back(self.nodes.nodes[0], change)
        self.assert_fails_with(watch, "was restored or replaced: it is at revision")

    def test_make_mirror_notices_that_its_destination_was_set_back(self):
        self.begin(1)
        (destination,) = self.cluster(1).start().nodes
        e2e.wait_until_writable(destination)
        mirror = self.launch("etcdctl", "make-mirror", destination.endpoint(), f"--endpoints={self.nodes.endpoints()}", "--prefix=key")

        def change():
            e2e.wait_until_writable(destination)
            for key in "key1", "key2", "key3":
                self.run_ok("put", key, "lost")
                e2e.wait_until(lambda: destination.request("GET", f"/v1/data/{key}").status == 200, "the key is copied")

        self.set_back(destination, change)
        e2e.wait_until_writable(destination)
        self.run_ok("put", "key4", "next")
        self.assert_fails_with(mirror, "the destination was restored or replaced")

    def test_a_mirror_survives_a_restart_during_its_own_request(self):
        """A node that shuts down ends the watch, and then still responds to a request that is in flight."""
        self.begin(1)
        (source,), (destination,) = self.nodes.nodes, self.cluster(1).start().nodes
        mirror = self.launch("mirror", wait_until_serving(destination).endpoint(), "--timeout=60000")
        e2e.wait_until(lambda: "mirroring changes" in mirror.output(), "the mirror follows")
        source.pause()
        time.sleep(4)  # an idle mirror checks its source every 3 s
        source.process.terminate()
        source.stop()
        source.start()
        self.run_ok("put", "key", "next", "--timeout=60000")
        e2e.wait_until(lambda: mirror.poll() is not None or destination.request("GET", "/v1/data/key").status == 200, "the key is copied")
        self.assertIsNone(mirror.poll(), mirror.output())

    def test_a_waiter_whose_key_is_deleted_never_gets_the_lock(self):
        self.begin(1)
        holder = self.launch("lock", "l")
        e2e.wait_until(holder.output, "it holds the lock")
        waiter = self.launch("lock", "l", "echo", "running")
        (key,) = e2e.wait_until(lambda: set(self.run_ok("get", "l/", "--prefix", "--keys-only").split()) - set(holder.output().split()), "it waits")
        self.run_ok("del", key)
        self.assert_fails_with(waiter, "can't acquire the lock")
        self.assertNotIn("running", waiter.output())
        self.assertEqual(self.end(holder), 0)

    def test_a_holder_doesnt_download_the_other_keys_below_its_name(self):
        self.begin(1)
        (node,) = self.nodes.nodes
        for number in range(1000):  # 4 MB of names
            self.assertEqual(node.request("POST", "/v1/data", {"k": f"l/data/{number:04000}", "v": ""}).status // 100, 2)

        for command in ["lock", "l"], ["elect", "l", "value"]:
            before = node.metrics()["etcd_network_client_grpc_sent_bytes_total"]
            holder = self.launch(*command)
            e2e.wait_until(lambda holder=holder: holder.output() and node.metrics()["etcd_debugging_mvcc_watcher_total"], "it watches its key")
            self.run_ok("put", "l/data/newer", "")
            self.assertIsNone(holder.poll(), holder.output())
            self.run_ok("del", holder.output().split()[0])
            self.assert_fails_with(holder, "was lost: its key was deleted")
            self.assertLessEqual(node.metrics()["etcd_network_client_grpc_sent_bytes_total"] - before, 2**20)  # the metric counts whole MiB

    def test_a_holder_that_may_no_longer_watch_its_key_gives_up(self):
        self.begin(1, **{"bcrypt-cost": 4})
        for command in ("user add root:secret", "user grant-role root root", "user add app:secret", "role add app", "user grant-role app app"):
            self.run_ok("etcdctl", *command.split(), f"--endpoints={self.nodes.endpoints()}")
        self.run_ok("role", "grant-permission", "app", "readwrite", "l/", "--prefix")
        self.run_ok("auth", "enable")
        self.environment["CORACLE_PASSWORD"] = "secret"
        holder = self.launch("lock", "l", "--ttl=3600", "--user=app")
        e2e.wait_until(holder.output, "it holds the lock")
        self.run_ok("role", "revoke-permission", "app", "l/", "--prefix", "--user=root")
        self.assert_fails_with(holder, "the lock was lost: its key can't be watched")


if __name__ == "__main__":
    e2e.main()
