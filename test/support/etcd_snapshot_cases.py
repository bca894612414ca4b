"""`get`, `history` and `undo` read a file from `etcdctl snapshot save` as their --archive."""

import hashlib
import json

from support import archiver
from support.archiver import Archiver, call, contents, encoded, put
from support.etcd_interface import e2e  # that module also puts temporary directories into memory
from support.real_etcd import Etcd, build_programs

DIGEST_BYTES, PAGE_BYTES = 32, 4096


class SnapshotTest(archiver.TestCase):
    release = None

    def start_store(self):
        etcd = Etcd(build_programs(self.release), self.directory() / "etcd")
        self.addCleanup(etcd.end)
        return etcd.start()

    def stop_store(self):
        self.store.end()

    def setUp(self):
        """Leaves a store at revision 9, whose last change is an accident. It is compacted at revision 5, a deletion."""
        self.store = self.start_store()
        self.endpoints = f"--endpoints={self.store.api_host}:{self.store.api_port}"
        put(self.store, "app/color", "red")
        put(self.store, "app/color", "green")
        put(self.store, "app/gone")
        self.delete("app/gone", "app/h")
        put(self.store, "app/color", "blue")
        put(self.store, "app/db/host", "example")
        put(self.store, "other", "kept")
        self.assertEqual(self.delete("app/", "app0"), 9)
        call(self.store, "kv/compaction", {"revision": 5, "physical": True})

    def delete(self, key, end):
        return int(call(self.store, "kv/deleterange", {"key": encoded(key), "range_end": encoded(end)})["header"]["revision"])

    def save(self):
        path = self.directory() / "snapshot.db"
        e2e.run(build_programs(self.release) / "etcdctl", self.endpoints, "snapshot", "save", path)
        return path

    def changes(self, *arguments):
        lines = self.succeeds("history", *arguments, "--json").splitlines()
        return [(change["revision"], change["op"], change["k"]) for change in map(json.loads, lines)]

    def assert_fails(self, message, *arguments):
        done = e2e.coracle(*arguments, self.endpoints)
        self.assertEqual((done.returncode, done.stdout), (1, ""), done)
        self.assertRegex(done.stderr, message)

    def test_get_reads_each_revision_without_a_cluster(self):
        archive = f"--archive={self.save()}"
        queries = [
            ["", "--prefix", "--json"],
            ["", "--prefix", "--count-only"],
            ["", "--prefix", "--order=descend"],
            ["app/", "--separator=/"],
        ]
        queries = [[*query, f"--rev={revision}"] for query in queries for revision in (0, 5, 6, 7, 8, 9)]
        expected = [self.succeeds("get", *query, self.endpoints) for query in queries]
        self.stop_store()

        self.assertEqual([self.succeeds("get", *query, archive) for query in queries], expected)
        self.assertEqual(self.succeeds("get", "app/color", "--rev=5", archive), "green\n")
        self.assertEqual(self.succeeds("get", "", "--prefix", archive), "other\nkept\n")

    def test_history_lists_the_versions_without_a_cluster(self):
        archive = f"--archive={self.save()}"
        self.stop_store()

        newest = [(9, "delete", "app/db/host"), (9, "delete", "app/color")]
        older = [(7, "create", "app/db/host"), (6, "change", "app/color")]
        self.assertEqual(self.changes("app/", "--prefix", archive), newest + older)
        self.assertEqual(self.changes("", "--prefix", archive), [*newest, (8, "create", "other"), *older])
        self.assertEqual(self.changes("app/", "--prefix", "--limit=2", archive), newest)
        self.assertEqual([revision for revision, _, _ in self.changes("app/color", archive)], [9, 6, 3])

        done = e2e.coracle("history", "app/color", "--limit=2", archive)
        self.assertEqual(done.stdout.splitlines()[2].split(), ["6", "unknown", "change", "4", "app/color"])
        self.assertEqual(done.stderr, "There are older changes; --limit=0 prints all. The snapshot has revisions 5 to 9, and no times.\n")
        done = e2e.coracle("history", "app/", archive)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("No versions of this key", done.stderr)

    def test_history_and_get_continue_over_several_pages(self):
        keys = [f"many/{number:04}" for number in range(2500)]
        for start in range(0, len(keys), 100):
            call(self.store, "kv/txn", {"success": [{"request_put": {"key": encoded(key)}} for key in keys[start : start + 100]]})
        deleted_at = self.delete("many/", "many0")
        archive = f"--archive={self.save()}"

        listed = [(op, key) for _, op, key in self.changes("many/", "--prefix", "--limit=0", archive)]
        self.assertEqual(listed, [(op, key) for op in ("delete", "create") for key in reversed(keys)])
        self.assertEqual(self.succeeds("get", "many/", "--prefix", "--keys-only", f"--rev={deleted_at - 1}", archive).split(), keys)

    def test_undo_brings_back_what_the_cluster_has_compacted(self):
        before = [(pair["key"], pair["value"]) for pair in contents(self.store, 8)]
        archive = f"--archive={self.save()}"
        call(self.store, "kv/compaction", {"revision": 9})
        self.assert_fails("compacted", "undo", "app/", "--rev=8", "--yes")

        self.succeeds("undo", "app/", "--rev=8", "--yes", archive, self.endpoints)
        self.assertEqual([(pair["key"], pair["value"]) for pair in contents(self.store)], before)

    def test_a_time_or_a_revision_that_it_lacks_is_rejected(self):
        archive = f"--archive={self.save()}"
        for command in ["get", "other", "--at=-1s"], ["history", "other", "--at=-1s"], ["undo", "app/", "--yes", "--to=-1s"]:
            self.assert_fails("has revisions but no times.* --rev=N", *command, archive)
        for command in ["get", "other"], ["undo", "app/", "--yes"]:
            self.assert_fails("has only revisions 5 to 9. Revision 4 was compacted", *command, "--rev=4", archive)
            self.assert_fails("has only revisions 5 to 9. Revision 10 is newer", *command, "--rev=10", archive)
        self.assert_fails("has only timeline 1", "history", "other", "--timeline=2", archive)

    def test_a_corrupt_or_truncated_file_is_rejected(self):
        path, before = self.save(), contents(self.store)
        intact = path.read_bytes()
        database = intact[:-DIGEST_BYTES]
        meta_pages = database[: 2 * PAGE_BYTES]
        for message, data in [
            ("expected sha256", intact.replace(b"example", b"exbmple")),
            ("expected sha256", database + bytes(DIGEST_BYTES)),
            ("expected sha256", intact[:-PAGE_BYTES]),
            ("truncated", intact[:-1]),
            ("doesn't end with a SHA-256", database),
            ("doesn't end with a SHA-256", database[:-PAGE_BYTES]),
            ("truncated", meta_pages + hashlib.sha256(meta_pages).digest()),
            ("neither a snapshot nor an etcd backup", bytes(PAGE_BYTES) + intact[PAGE_BYTES:]),
            ("truncated", b""),
        ]:
            path.write_bytes(data)
            for command in ["get", "other"], ["history", "other"], ["undo", "app/", "--rev=8", "--yes"]:
                self.assert_fails(f"snapshot.db: .*{message}", *command, f"--archive={path}")
        self.assertEqual(contents(self.store), before)

    def test_the_history_of_an_archive_advises_no_audit_log(self):
        target = self.disk_directory() / "archive"
        writer = Archiver(self, target, f"{self.store.api_host}:{self.store.api_port}").wait_for_base_backups(1)
        put(self.store, "app/color", "black")
        writer.wait_until_safe().stop()

        done = e2e.coracle("history", "app/color", f"--archive={target}")
        self.assertIn("app/color", done.stdout)
        self.assertNotIn("audit", done.stderr)
