#!/usr/bin/env python3
"""`coracle mirror` with sources that lose their history, with the largest keys and values, and with rotated credentials.
test/compat/etcd/test_beside.py runs it against an etcd."""

# suite: nightly

import contextlib
import re
import select
import shutil
import signal
import socket
import threading

from support import cluster as e2e
from support import mirrors
from support.archiver import encoded
from support.mirrors import MirrorTest, call, contents, delete, everything, put, put_all, wait_until_serving

OTHER_HISTORY = "differs from the one that this mirror followed"
LONGEST_KEY = "k" * 65536


def revision(node):
    return int(call(node, "kv/range", key=encoded("any"))["header"]["revision"])


def compact(node):
    call(node, "kv/compaction", revision=revision(node), physical=True)


class Valve(threading.Thread):
    """Forwards connections to a node. While `budget` isn't None, only that many more bytes of responses pass."""

    def __init__(self, node, budget):
        super().__init__(daemon=True)
        self.node, self.budget = node, budget
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.start()

    def endpoint(self):
        return "127.0.0.1:%d" % self.listener.getsockname()[1]

    def forward(self, client, server):
        while True:
            for end in select.select([client, server], [], [])[0]:
                if not (data := end.recv(65536)):
                    return
                if end is server and self.budget is not None:
                    data, self.budget = data[: self.budget], max(0, self.budget - len(data))
                (client if end is server else server).sendall(data)

    def run(self):
        while self.listener.fileno() >= 0:
            with contextlib.suppress(OSError), self.listener.accept()[0] as client:
                with socket.create_connection((self.node.api_host, self.node.api_port)) as server:
                    self.forward(client, server)


class HistoryTest(MirrorTest):
    def setUp(self):
        self.begin()

    def save(self, node):
        """Returns a function that rolls the node back to its current state. The node keeps its cluster ID, as etcd does."""
        saved = self.directory() / "data"
        node.stop()
        shutil.copytree(node.data_dir, saved)
        node.start()
        wait_until_serving(node)

        def restore():
            node.kill()
            shutil.rmtree(node.data_dir)
            shutil.copytree(saved, node.data_dir)
            node.start()
            wait_until_serving(node)

        return restore

    def fill(self, prefix, count, value="1"):
        for number in range(count):
            put(self.source, f"{prefix}{number}", value)

    def assert_stops(self, reason, start):
        """`start` returns a mirror. Returns the flag that the mirror suggests."""
        before = everything(self.destination)
        mirror = start()
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
        self.assertIn(OTHER_HISTORY, mirror.output())
        self.assertIn(reason, mirror.output())
        self.assertEqual(everything(self.destination), before)
        return re.search(r"--accept-source=\w+", mirror.output())[0]

    def test_a_source_that_is_wiped_while_the_mirror_runs(self):
        wipe = self.save(self.source)
        self.fill("old", 5)
        mirror = self.caught_up(self.mirror())
        self.assert_stops("it is at revision 1, and was at 6", lambda: (wipe(), mirror)[1])
        self.assert_stops("it is at revision 1", lambda: self.mirror("--copy-again"))

        self.fill("old", 8, "2")
        self.assert_stops('"old0" hasn\'t changed', self.mirror)
        self.fill("old", 8, "3")
        delete(self.source, "old4")
        compact(self.source)
        self.assert_stops("it lacks 1 of the destination's keys", self.mirror)

    def test_a_restored_source_that_has_passed_the_position(self):
        self.fill("old", 5)
        restore = self.save(self.source)
        self.fill("lost", 3)
        self.caught_up(self.mirror()).end()

        restore()
        self.fill("new", 5)
        self.assert_stops('"new0" is older than', self.mirror)

        # No key contradicts the mirror: the old ones are only written again.
        restore()
        self.fill("old", 5)
        self.assert_stops("it lacks 3", self.mirror)
        compact(self.source)
        self.assert_stops("it lacks 3", lambda: self.mirror("--copy-again"))

    def test_a_token_works_once(self):
        wipe = self.save(self.source)
        self.fill("old", 5)
        self.caught_up(self.mirror()).end()
        intact = self.save(self.source)

        wipe()
        unused = self.assert_stops("revision", self.mirror)
        intact()
        self.caught_up(self.mirror(unused)).end()
        wipe()
        flag = self.assert_stops("revision", lambda: self.mirror(unused))

        self.fill("new", 2)
        self.caught_up(self.mirror(flag)).end()
        wipe()
        self.assert_stops("revision", lambda: self.mirror(flag))

    def test_another_cluster(self):
        put(self.source, "a")
        self.caught_up(self.mirror()).end()
        self.source = self.node()
        self.fill("b", 3)
        self.caught_up(self.mirror(self.assert_stops("is a mirror of cluster", self.mirror)))

    def test_a_source_that_is_wiped_during_a_full_sync(self):
        wipe = self.save(self.source)
        keys = [f"key{number:04}" for number in range(1500)]
        put_all(self.source, keys, "x" * 200)
        valve = Valve(self.source, 250_000)
        self.addCleanup(valve.listener.close)
        mirror = self.mirror("--timeout=60000", source=valve)
        e2e.wait_until(lambda: len(contents(self.destination)) >= 500 and valve.budget == 0, "a part is copied")
        copied = contents(self.destination)

        # The mirror's request for the next page is still open, and the new source could serve it.
        mirror.send_signal(signal.SIGSTOP)
        wipe()
        put_all(self.source, keys, "other")
        valve.budget = None
        mirror.send_signal(signal.SIGCONT)
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
        self.assertIn(OTHER_HISTORY, mirror.output())
        self.assertEqual(set(contents(self.destination).values()), set(copied.values()))

    def test_a_compaction_of_the_same_history_is_no_reason_to_stop(self):
        self.fill("key", 12)
        mirror = self.caught_up(self.mirror())
        put(self.source, "temporary")
        delete(self.source, "temporary")
        put(self.source, "lock", lease=call(self.source, "lease/grant", TTL=1000)["ID"])
        self.caught_up(mirror).end()

        for key in ("lock", "key0", "key10"):
            delete(self.source, key)
        self.fill("key1", 3, "2")
        compact(self.source)
        self.assertIn("has compacted changes", self.caught_up(self.mirror()).output())

    def test_keys_written_after_a_failover_survive_a_compaction(self):
        put(self.source, "a")
        self.caught_up(self.mirror()).end()
        put(self.destination, "only here")
        self.fill("b", 2)
        compact(self.source)
        self.assert_stops("by another client", self.mirror)

    def test_keys_of_other_clients_are_changed_only_on_request(self):
        def assert_spares(key, mirror):
            self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
            self.assertIn(f'the key "{key}" may hold one of their writes', mirror.output())
            self.assertEqual(contents(self.destination)[key], encoded("theirs"))

        put(self.source, "a")
        mirror = self.caught_up(self.mirror())
        put(self.destination, "a", "theirs")
        put(self.source, "a", "2")
        assert_spares("a", mirror)
        assert_spares("a", self.mirror())
        mirror = self.caught_up(self.mirror("--copy-again"))

        # The mirror's position moves past the other client's write, and a compaction then forces it to copy all keys again.
        put(self.destination, "only here", "theirs")
        put(self.source, "b")
        e2e.wait_until(lambda: "b" in contents(self.destination), "the mirror continues")
        mirror.end()
        self.fill("c", 3)
        compact(self.source)
        assert_spares("only here", self.mirror())
        self.caught_up(self.mirror("--copy-again"))

    def test_a_key_that_another_client_has_deleted_stays_deleted(self):
        self.fill("key", 2)
        mirror = self.caught_up(self.mirror())
        delete(self.destination, "key0")
        put(self.source, "key0", "2")
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
        self.assertIn('the key "key0" was deleted by one of them', mirror.output())
        self.assertEqual(self.mirror().wait(e2e.WAIT_S), 1)
        self.assertNotIn("key0", contents(self.destination))
        self.caught_up(self.mirror("--copy-again"))

    def test_a_destination_that_is_restored_or_wiped_is_filled_again(self):
        wipe = self.save(self.destination)
        self.fill("old", 3)
        mirror = self.caught_up(self.mirror())
        restore = self.save(self.destination)
        delete(self.source, "old0")
        self.caught_up(mirror)
        for roll_back in (restore, wipe):
            roll_back()
            self.caught_up(mirror)

    def test_swapped_arguments_and_a_destination_in_use(self):
        put(self.source, "a")
        self.caught_up(self.mirror()).end()
        put(self.source, "b")
        before = everything(self.source)
        other = self.node()
        for source, reason in ((self.destination, "is a mirror of the destination"), (other, "has already been written to")):
            done = e2e.coracle("mirror", self.source.endpoint(), f"--endpoints={source.endpoint()}", "--copy-again")
            self.assertEqual(done.returncode, 1)
            self.assertIn(reason, done.stderr)
        self.assertEqual(everything(self.source), before)

    def test_a_position_of_release_0_4(self):
        at = put(self.source, "a")
        cluster_id = int(everything(self.source)["header"]["cluster_id"])
        put(self.destination, "a")
        put(self.destination, "coracle-mirror", f"cluster {cluster_id:x} at revision {at}")
        put(self.source, "b")
        self.assertNotIn("copying all keys", self.caught_up(self.mirror()).output())


class RaceTest(mirrors.RaceTest):
    """With Coracle as the destination."""


class SizeTest(MirrorTest):
    def store(self, key, value):
        """Only the REST API accepts the longest key together with the largest value."""
        response = self.source.request("POST", "/v1/data", {"k": key, "v": value})
        self.assertEqual(response.status, 200, response)

    def copy_and_put_back(self, value_bytes, **settings):
        self.begin(**settings)
        third = self.node(**settings)
        self.store(LONGEST_KEY, "x" * value_bytes)
        for number in range(40):
            put(self.source, f"small/{number}", "s" * 500)
        mirror = self.caught_up(self.mirror())
        self.launch("etcdctl", "make-mirror", third.endpoint(), f"--endpoints={self.source.endpoint()}")
        self.store("large", "y" * value_bytes)
        self.caught_up(mirror)
        stored = contents(self.source)

        before = delete(self.source, "\0", "\0") - 1
        self.caught_up(mirror)
        for command in (("undo", "--all", f"--rev={before}", "--yes"), ("compare", self.destination.endpoint(), "--timeout=40000")):
            done = e2e.coracle(*command, f"--endpoints={self.source.endpoint()}")
            self.assertEqual(done.returncode, 0, done.stderr)
        e2e.wait_until(lambda: contents(third) == stored, "make-mirror has caught up")
        self.assertTrue(contents(self.source) == contents(self.destination) == stored)

    def test_the_default_limits(self):
        self.copy_and_put_back(1536 * 1024)

    def test_low_limits(self):
        self.copy_and_put_back(4096, **{"max-request-bytes": 4096})

    def test_a_destination_with_lower_limits(self):
        self.source, self.destination = self.node(), self.node(**{"max-request-bytes": "64KiB", "max-txn-ops": 10})
        put_all(self.source, [f"key{number}" for number in range(100)])
        mirror = self.caught_up(self.mirror())
        put_all(self.source, ["other", "too large", "another"], "x" * 30_000)
        self.caught_up(mirror)

        put(self.source, "too large", "x" * 70_000)
        other = self.launch("etcdctl", "make-mirror", self.destination.endpoint(), "--prefix=too", f"--endpoints={self.source.endpoint()}")
        for process in (mirror, other):
            self.assertEqual(process.wait(e2e.WAIT_S), 1)
            self.assertIn('"too large": its value is too large', process.output())

    def test_a_quota_stops_the_copy_until_it_is_raised(self):
        self.begin()
        put_all(self.source, [f"app/{number}" for number in range(300)])
        self.destination.request("PUT", "/v1/quotas?prefix=app/&keys=200")
        mirror = self.mirror()
        self.assertEqual(mirror.wait(e2e.WAIT_S), 1, mirror.output())
        self.assertRegex(mirror.output(), "(?s)limited to 200 keys.*the same command continues")
        self.destination.request("PUT", "/v1/quotas?prefix=app/&keys=300")
        self.caught_up(self.mirror())

    def test_a_large_revocation_needs_no_new_copy(self):
        self.source, self.destination = self.node(**{"connection-memory-bytes": "8MiB"}), self.node()
        lease = call(self.source, "lease/grant", TTL=1000)["ID"]
        put_all(self.source, [f"{number:04}" + "k" * 4000 for number in range(600)], lease=lease)
        mirror = self.caught_up(self.mirror())
        call(self.source, "lease/revoke", ID=lease)
        self.caught_up(mirror)
        put(self.source, "later")
        self.caught_up(mirror)
        self.assertEqual(mirror.output().count("copying all keys"), 1, mirror.output())


class CredentialsTest(MirrorTest):
    def test_a_password_is_rotated_and_then_stays_wrong(self):
        self.begin(**{"bcrypt-cost": 4})
        password = self.directory() / "password"
        password.write_text("first\n")
        source = f"--endpoints={self.source.endpoint()}"
        for command in ("user add root:first", "user grant-role root root", "auth enable"):
            self.assertEqual(e2e.coracle("etcdctl", *command.split(), source).returncode, 0)
        self.source.user = "root:first"
        flags = ("--user=root", f"--password-file={password}")
        mirror, watch = self.caught_up(self.mirror(*flags)), self.launch("watch", "a", "--rev=1", source, *flags)
        put(self.source, "a", "early")
        e2e.wait_until(lambda: "early" in watch.output(), "the watch runs")

        def change_password(new):
            call(self.source, "auth/user/changepw", name="root", password=new)
            self.source.stop()
            self.source.user = f"root:{new}"
            self.source.start()
            wait_until_serving(self.source)

        change_password("second")
        password.write_text("second\n")
        put(self.source, "a", "late")
        self.caught_up(mirror)
        e2e.wait_until(lambda: "late" in watch.output(), "the watch continues")

        change_password("third")
        for process in (mirror, watch):
            self.assertNotEqual(process.wait(e2e.WAIT_S), 0)
            self.assertIn('the password of "root" is wrong', process.output())

    def test_certificates_and_their_ca_are_replaced(self):
        old, new = self.make_certificates(), self.make_certificates()
        self.source, self.destination = self.cluster(1).nodes[0], self.node()
        flags = self.source.flags

        def serve_with(directory):
            self.source.flags = [*flags, "--client-cert-auth", f"--trusted-ca-file={directory}/ca.crt"]
            self.source.flags += [f"--cert-file={directory}/node-1.crt", f"--key-file={directory}/node-1.key"]
            self.source.tls = self.context(directory / "ca.crt", directory, "bob")
            self.source.start()
            wait_until_serving(self.source)

        serve_with(old)
        tls = (f"--cacert={old}/ca.crt", f"--cert={old}/bob.crt", f"--key={old}/bob.key")
        mirror = self.launch("mirror", "http://" + self.destination.endpoint(), f"--endpoints=https://{self.source.endpoint()}", *tls)
        self.caught_up(mirror)

        # The new certificate doesn't match the old key, so the old pair stays in use.
        shutil.copy(new / "bob.crt", old)
        self.source.stop()
        self.source.start()
        put(wait_until_serving(self.source), "a")
        self.caught_up(mirror)

        self.source.stop()
        for name in ("bob.key", "ca.crt"):
            shutil.copy(new / name, old)
        serve_with(new)
        put(self.source, "b")
        self.caught_up(mirror)


if __name__ == "__main__":
    e2e.main()
