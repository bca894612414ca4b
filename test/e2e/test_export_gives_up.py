#!/usr/bin/env python3
"""`coracle export --watch` exits if it can't write a version for a minute, but not because of an empty prefix or a failing check."""

# suite: nightly

from support import cluster as e2e
from support.export_cases import WatchTest, files_in


class GivingUp(WatchTest):
    def test_a_key_that_cant_be_a_file_ends_the_export_and_keeps_the_files(self):
        self.put({"app/a": "1", "other/a": "1"})
        waiting = [
            self.launch("export", "none/", self.home / "empty", "--watch"),
            self.launch("export", "other/", self.home / "rejected", "--watch", "--check-command=false"),
        ]
        process = self.watch()
        self.wait_for_runs(process, "1")
        self.put({"app/a": "2", "app/bad/": ""})
        self.assertEqual(process.wait(60 + e2e.WAIT_S), 1)
        self.assertIn("no version could be written for 60 s", process.log())
        self.assertEqual(files_in(self.current), {b"a": b"1"})
        self.assertEqual([other.poll() for other in waiting], [None, None])


if __name__ == "__main__":
    e2e.main()
