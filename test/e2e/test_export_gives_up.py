#!/usr/bin/env python3
"""`coracle export --watch` exits if writing fails for a minute, but not because of an empty prefix, a bad key or a failing check."""

# suite: nightly

from support import cluster as e2e
from support.export_cases import WatchTest, files_in


class GivingUp(WatchTest):
    def test_only_a_failure_to_write_ends_the_export_and_the_files_stay(self):
        self.put({"app/a": "1", "other/a": "1", "bad/db": "1", "bad/db/host": "1"})
        log = self.home / "log"
        with log.open("w") as file:
            blocked = self.launch("export", "bad/", self.home / "blocked", "--watch", stderr=file)
        e2e.wait_until(lambda: "waiting for a change" in log.read_text(), "the export has met the keys")
        waiting = [
            blocked,
            self.launch("export", "none/", self.home / "empty", "--watch"),
            self.launch("export", "other/", self.home / "rejected", "--watch", "--check-command=false"),
        ]
        process = self.watch()
        self.wait_for_runs(process, "1")
        (self.home / "file").touch()
        (self.home / "file").replace(self.current)
        self.assertEqual(process.wait(60 + e2e.WAIT_S), 1)
        self.assertRegex(process.log(), "no version could be written for 60 s.*isn't the export's link; move it away")
        self.assertEqual(files_in(self.out / "version-1"), {b"a": b"1"})
        self.assertEqual([other.poll() for other in waiting], [None, None, None])


if __name__ == "__main__":
    e2e.main()
