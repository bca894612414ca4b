"""Commands that may take long show a progress bar on a terminal, leave nothing of it behind, and are quiet elsewhere."""

# suite: nightly, optimized

import signal

from support import archiver
from support import cluster as e2e
from support.archiver import call, encoded
from support.terminal import SlowRun, run_until_bar

FULL_BAR = r"^[a-z ]+ \[=*>? *\] +\d+%  [\d.]+.*/[\d.]+.*  [\d.]+.*/s  \d+:\d\d left$"


class ProgressTest(archiver.TestCase):
    def setUp(self):
        self.node = self.cluster(1).start().nodes[0]
        e2e.wait_until_writable(self.node)
        self.endpoints = f"--endpoints={self.node.endpoint()}"
        for batch in range(60):
            puts = [{"request_put": {"key": encoded(f"app/{batch}/{i}"), "value": encoded(e2e.incompressible(4000))}} for i in range(100)]
            self.revision = call(self.node, "kv/txn", {"success": puts})["header"]["revision"]
        self.file = self.directory() / "saved.snap"

    def with_bar(self, phase, arguments, **named):
        def is_wanted(bar):
            return bar.startswith(phase) and bar.endswith(" left")

        return run_until_bar(arguments, is_wanted, f"a bar for {phase or 'any phase'}", until=" left", **named)

    def assert_bar(self, phase, arguments, output):
        run = self.with_bar(phase, arguments)
        self.assertRegex(next(bar for bar in run.bars() if bar.endswith(" left")), FULL_BAR)
        self.assertEqual(run.exit_code, 0, run.shown)
        self.assertRegex(run.screen(), rf"\A{output}")
        self.assertNotRegex(run.screen(), "%|\x1b")

    def test_backup_and_restore(self):
        good = f"{self.file}: good"
        self.assert_bar("downloading", lambda: ["backup", self.file, self.endpoints], good)
        self.assert_bar("checking", lambda: ["backup", self.file, "--check"], good)
        self.assert_bar("restoring", lambda: ["restore", self.file, "--id=one", f"--data-dir={self.directory()}"], "restored one")
        self.node.stop()
        self.assert_bar("", lambda: ["backup", self.file, f"--data-dir={self.node.data.parent}"], good)

    def test_compare_and_undo(self):
        self.succeeds("backup", self.file, self.endpoints)
        copy = self.cluster(1).nodes[0]
        self.succeeds("restore", self.file, *copy.command()[2:])
        copy.start()
        e2e.wait_until_writable(copy)
        self.assert_bar("comparing", lambda: ["compare", copy.endpoint(), "--values-only", self.endpoints], "equal")

        def undo_a_deletion():
            self.succeeds("del", "app/", "--prefix", self.endpoints)
            return ["undo", "app/", f"--rev={self.revision}", "--yes", self.endpoints]

        self.assert_bar("", undo_a_deletion, r"recreate  app/[\s\S]*\nDone: 6000 recreated")

    def test_the_bar_fits_and_is_erased_for_errors_and_ctrl_c(self):
        self.succeeds("backup", self.file, self.endpoints)
        run = self.with_bar("checking", lambda: ["backup", self.file, "--check"], columns=40)
        self.assertLess(max(map(len, run.bars())), 40)

        def interrupted(*arguments):
            run = self.with_bar("", lambda: arguments, typed=b"\x03")
            return run if run.exit_code != 0 and ": good" not in run.shown else None  # it may come between the result and the exit

        run = e2e.wait_until(lambda: interrupted("backup", self.file, "--check"), "Ctrl-C comes in time")
        self.assertEqual((run.exit_code, run.screen()), (-signal.SIGINT, ""))
        run = e2e.wait_until(lambda: interrupted("backup", self.file, self.endpoints), "Ctrl-C comes in time")
        self.assertNotIn("%", run.screen())
        self.assertEqual(list(self.file.parent.iterdir()), [self.file])

        self.file.write_bytes(self.file.read_bytes()[:-100000])
        run = self.with_bar("checking", lambda: ["backup", self.file, "--check"])
        self.assertRegex(run.screen(), r"\Acoracle: .*the file is truncated\n\Z")

    def test_a_pipe_and_a_dumb_terminal_get_no_bar(self):
        for named in {"pipe": True}, {"term": "dumb"}:
            run = SlowRun("backup", self.file, self.endpoints, until="good", seconds=2, **named)
            self.assertRegex(run.shown, rf"\A{self.file}: good.*\n  keys 6001 .*\n  its last write was at .*\n\Z")


if __name__ == "__main__":
    e2e.main()
