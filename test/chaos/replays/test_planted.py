"""Tests that replays can fail. Each of these runs against nodes with a planted bug (test/sim/mutant.h) like the one that the other system
had, and must report the violation that this bug causes."""

# suite: nightly

import os
import subprocess
import sys

from replay import ROOT
from support import cluster as e2e

PROGRAM = os.environ.get("CORACLE_BINARY_MUTANTS", str(ROOT / "build/sim/coracle"))
ATTEMPTS = 8  # some bugs only do harm if the timing is right; each replay finds its bug in at least four of five runs


class Planted(e2e.TestCase):
    def assert_found(self, mutant, program, case, complaint):
        command = [sys.executable, "-B", ROOT / f"test/chaos/replays/test_{program}.py", "-k", case]
        environment = {**os.environ, "CORACLE_BINARY": PROGRAM, "CORACLE_TEST_MUTANT": mutant}
        for _ in range(ATTEMPTS):
            done = subprocess.run(command, env=environment, capture_output=True, text=True)
            if "OK (skipped=1)" in done.stderr:
                self.skipTest(f"{case} can't run here")
            if done.returncode != 0 and complaint in done.stderr.partition("\nAssertionError")[2]:
                return
        self.fail(f"{case} doesn't find {mutant}:\n{done.stderr}")

    def test_response_before_the_sync(self):
        self.assert_found("LEADER_COUNTS_ITSELF_EARLY", "etcd35", "single_node_loses_power", "acknowledged writes are lost")

    def test_stale_read(self):
        self.assert_found("READ_BEFORE_APPLIED", "etcd35", "paused_members_read", "a stale read")

    def test_early_progress(self):
        self.assert_found("PROGRESS_TOO_EARLY", "etcd35", "progress_behind_events", "progress overtook events")

    def test_repeated_event(self):
        self.assert_found("WATCHER_NOTIFIED_TWICE", "etcd35", "starved_watchers", "events are missing or repeated")

    def test_leader_changes_members_alone(self):
        self.assert_found("TWO_CHANGES_AT_ONCE", "redis", "leader_alone_removes_the_others", "it has removed one")

    def test_empty_read(self):
        self.assert_found("READ_BEFORE_OWN_COMMIT", "redis", "reads_after_a_restart", "a stale read")

    def test_corruption_is_truncated(self):
        self.assert_found("TRUNCATES_AT_CORRUPTION", "nats", "corrupt_logs", "serves although it must not")

    def test_no_sync(self):
        self.assert_found("LOG_WITHOUT_SYNC", "nats", "power_fails_everywhere", "acknowledged writes are lost")


if __name__ == "__main__":
    e2e.main()
