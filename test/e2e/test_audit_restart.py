"""Tests that a restarted node reads the authors of its revisions back from its audit log, and never names a wrong one."""

# suite: ci

import contextlib
import json
import os

from support import cluster as e2e
from support.audit_log import Audited


class ReadBackTest(Audited):
    def authors(self):
        return {change.pop("revision"): change for change in self.node.request("GET", "/v1/audit").json()["changes"]}

    def start(self):
        """Waits for the node without a write, which would add an author."""
        def serves():
            with contextlib.suppress(e2e.Unavailable):
                return self.node.request("GET", "/v1/audit").status == 200

        self.node.start()
        e2e.wait_until(serves, "the node serves")

    def await_authors(self, expected):
        e2e.wait_until(lambda: self.authors().keys() >= expected.keys(), "the authors are read back")
        self.assertEqual(self.authors(), expected)

    def test_authors_return_from_rotated_files_also_after_a_crash(self):
        self.begin(1, **{"audit-log-bytes": 2000, "audit-log-keep": 100})
        for number in range(20):
            self.put(f"key-{number}")
        self.run_ok("put", "by-grpc", "value")
        self.put("nul%00and%ff")
        self.node.request("PUT", "/v1/data/brief?ttl=1", b"")
        self.line(action="lease_expire")
        before = self.authors()
        self.assertTrue(self.node.audit.with_suffix(".log.2").exists())
        self.node.kill()
        self.start()
        newest = self.put("after")
        self.await_authors(before | {newest: self.authors()[newest]})

        before = self.authors()
        self.node.stop()
        self.start()
        self.await_authors(before)

    def test_junk_in_the_file_hides_only_itself(self):
        self.begin(1)
        revisions = [self.put(f"key-{number}") for number in range(4)]
        before = self.authors()
        self.node.stop()
        *older, corrupt, kept, torn = self.node.audit.read_bytes().splitlines(keepends=True)
        forged = [json.loads(kept) | {"user": "mallory"} | change for change in ({"node": "other"}, {"outcome": "rejected"}, {"cluster_id": 1})]
        junk = [b"\0" * 600_000 + b"\n", b"\n" * 1000, b'[,"revision":1\n', *(json.dumps(line, separators=(",", ":")).encode() + b"\n" for line in forged)]
        self.node.audit.write_bytes(b"".join([*older, corrupt[:-9] + b"\xff\n", *junk, kept.replace(b"\n", b"\r\n"), *junk, torn[:-9]]))
        self.start()
        self.await_authors({revision: author for revision, author in before.items() if revision not in revisions[1::2]})

    def test_a_large_file_gives_the_newest_authors(self):
        self.begin(1)
        self.run_ok("bench", "--grpc", "--count=70000", "--quiet")
        newest = self.put("last")
        self.node.stop()
        self.start()
        oldest = e2e.wait_until(lambda: self.node.request("GET", "/v1/audit").json()["changes"], "the authors are read back")[0]["revision"]
        self.assertEqual(oldest, newest - 65535)

    def test_the_lines_of_an_earlier_cluster_name_nobody(self):
        self.begin(1)
        for number in range(5):
            self.put(f"key-{number}")
        self.node.stop()
        earlier = self.node.audit.read_bytes()

        # The new cluster even has the same ID, and its own lines for the earlier revisions are lost.
        self.begin(1)
        for number in range(10):
            newest = self.put(f"key-{number}")
        before = self.authors()
        self.node.stop()
        last = self.node.audit.read_bytes().splitlines(keepends=True)[-1]
        old_id, new_id = (json.loads(line)["cluster_id"].encode() for line in (earlier.splitlines()[-1], last))
        self.node.audit.write_bytes(earlier.replace(old_id, new_id) + last)
        self.start()
        self.await_authors({newest: before[newest]})

        # Nor does a line count if it is recent, but of another cluster.
        revision = self.put("next")
        author = self.authors()[revision]
        self.node.stop()
        self.node.audit.write_bytes(last.replace(new_id, b"00000000000000ab") + self.node.audit.read_bytes().splitlines(keepends=True)[-1])
        self.start()
        self.await_authors({revision: author})

    def test_a_pipe_is_left_to_its_reader(self):
        pipe = self.directory() / "pipe"
        os.mkfifo(pipe)
        reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        self.begin(1, pipe)
        self.put("first")
        self.node.stop()
        self.start()
        revision = self.put("second")
        self.assertEqual(list(self.authors()), [revision])
        self.node.stop()
        self.assertRegex(os.read(reader, 65536), rb'(?s)"key":"first".*"key":"second"')


if __name__ == "__main__":
    e2e.main()
