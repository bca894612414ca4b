"""Tests that `./dev evidence` runs the commands of its page, and writes what happened."""

# suite: ci

import os
import shutil
import signal
import subprocess
import sys

from support import cluster as e2e
from tools import evidence


class ToolTest(e2e.TestCase):
    """Runs the tool in a small repository, whose ./dev prints canned output."""

    PAGE = """\
Some text.
| good | `./dev test good` | old | 2020-01-01 12345678 |
| bad | `./dev test bad` | old | |
| silent | `./dev chaos` | old | 2020-01-01 12345678 |
| stuck | `./dev sim` | old | 2020-01-01 12345678 |
| seeds | `./dev sim --first=$FIRST_SEED --state=$STATE` | no run is on record | |
| fuzz | `./dev fuzz a` | no run is on record | |
| endless | `./dev test endless` | old | 2020-01-01 12345678 |
"""
    DEV = """\
#!/bin/bash
case "$*" in
'test good') printf '1 passed, 0 failed\\ne2e/a left out 2\\n7 passed, 0 failed\\n' ;;
'test bad') printf ' 2/2 coracle:e2e / e2e/b    FAIL    1.2s   exit status 1\\n6 passed, 1 failed\\n'; exit 1 ;;
'test endless') [ -e build/begun ] || { echo $$ >build/begun; exec sleep 1000; }; echo '1 passed, 0 failed' ;;
'fuzz a') echo 'Ok:   2  ' ;;
'sim --first='[0-9]*) echo >>"${3#--state=}"; echo '9 seeds, 90 simulated s in 1.0 s (90 times as fast' ;;
sim) printf 'seed 7 stuck: no leader\\n9 seeds, 90 simulated s in 1.0 s (90 times as fast\\n'; exit 4 ;;
esac
"""

    def setUp(self):
        self.root = self.directory()
        for name, text in {evidence.PAGE: self.PAGE, "dev": self.DEV, ".gitignore": "build\n", "tools/a": ""}.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        (self.root / "dev").chmod(0o755)
        self.tool = [sys.executable, "-B", shutil.copy(evidence.__file__, self.root / "tools")]
        e2e.run("git", "init", self.root)
        self.change("tools/a")

    def change(self, name):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text("new")
        git = ["git", "-C", self.root, "-c", "user.name=a", "-c", "user.email=a@example.org"]
        for arguments in (["add", "."], ["commit", "-m", "a"]):
            e2e.run(*git, *arguments)
        self.commit = e2e.run(*git, "rev-parse", "--short=8", "HEAD").strip()

    def evidence(self, *names):
        return subprocess.run([*self.tool, *names], capture_output=True).returncode

    def left(self):
        return e2e.run(*self.tool, "--all", "--dry-run").split()

    def results(self):
        rows = evidence.rows_of((self.root / evidence.PAGE).read_text())
        return {row.name: (row.result, row.when.partition(" ")[2]) for row in rows}

    def test_results_and_failures_are_written_and_other_rows_stay(self):
        self.assertEqual(self.evidence("good", "bad", "silent"), 1)
        expected = {
            "good": ("7 passed, 0 failed; e2e/a left out 2", self.commit),
            "bad": ("**FAILED**, exit code 1; 6 passed, 1 failed; e2e/b", self.commit),
            "silent": ("**FAILED**, the output has no result", self.commit),
            "stuck": ("old", "12345678"),
            "seeds": ("no run is on record", ""),
            "fuzz": ("no run is on record", ""),
            "endless": ("old", "12345678"),
        }
        self.assertEqual(self.results(), expected)
        self.assertEqual(self.evidence("stuck"), 1)  # the page's own changes don't make the tree dirty
        self.assertEqual(self.results(), expected | {"stuck": ("**FAILED**, exit code 4; seed 7 stuck: no leader", self.commit)})

    def test_an_occasional_row_runs_only_if_it_is_named(self):
        (self.root / evidence.PAGE).write_text(self.PAGE.replace("| fuzz |", evidence.OCCASIONAL_HEADING + "| fuzz |"))
        self.assertEqual(self.left(), ["good", "bad", "silent", "stuck", "seeds"])
        self.assertEqual(self.evidence("fuzz"), 0)

    def test_changed_sources_are_marked(self):
        (self.root / "tools/a").write_text("changed")
        self.assertEqual(self.evidence("good"), 0)
        self.assertEqual(self.results()["good"][1], f"{self.commit}-dirty")

    def test_all_continues_after_a_crash_and_repeats_only_failures_until_the_code_changes(self):
        everything, begun = self.left(), self.root / "build/begun"
        self.assertEqual(everything, list(self.results()))
        with subprocess.Popen([*self.tool, "--all"], stdout=subprocess.DEVNULL) as process:
            row = e2e.wait_until(lambda: begun.exists() and begun.read_text(), "the last row")
            process.kill()
            os.kill(int(row), signal.SIGKILL)
        self.assertEqual(self.left(), ["bad", "silent", "stuck", "endless"])

        first = self.commit
        self.change("README.md")
        self.assertEqual(self.evidence("--all"), 1)
        self.assertEqual(self.results()["fuzz"], ("nothing found in 2 targets", first))
        self.assertEqual(self.results()["endless"], ("1 passed, 0 failed", self.commit))
        self.assertEqual(self.left(), ["bad", "silent", "stuck"])
        self.change("tools/b")
        self.assertEqual(self.left(), everything)

    def test_a_result_is_not_kept_for_another_command(self):
        page, shared = self.root / evidence.PAGE, f"--results={self.directory()}"
        self.assertEqual((self.evidence("good"), self.evidence(shared, "fuzz")), (0, 0))
        self.assertNotIn("good", self.left())
        page.write_text(page.read_text().replace("test good", "test better").replace("fuzz a", "fuzz b"))
        self.assertEqual(e2e.run(*self.tool, shared, "--all", "--dry-run", "good", "fuzz").split(), ["good", "fuzz"])
        self.assertEqual(self.evidence(shared, "--write"), 0)
        self.assertEqual(self.results()["fuzz"], ("no run is on record", ""))

    def test_seeds_are_fresh_when_the_simulated_code_has_changed(self):
        seeds = []
        for name in "src/a.c", "tools/b", "src/b.c":
            self.change(name)
            self.assertEqual(self.evidence("seeds"), 0)
            seeds.append(int(self.results()["seeds"][0].rpartition("from seed ")[2]))
        self.assertEqual(seeds[0], seeds[1])
        self.assertNotEqual(seeds[1], seeds[2])
        runs = {path.name: len(path.read_text()) for path in self.root.glob("build/evidence/*.state")}
        self.assertEqual(runs, {f"seeds-{seeds[0]}.state": 2, f"seeds-{seeds[2]}.state": 1})

    def test_two_clones_run_at_once_and_share_their_results(self):
        other, shared = self.directory() / "other", f"--results={self.directory()}/with space"
        e2e.run("git", "clone", self.root, other)
        with subprocess.Popen([*self.tool, shared, "seeds", "endless"], stdout=subprocess.DEVNULL) as process:
            try:
                e2e.wait_until((self.root / "build/begun").exists, "the second row")
                self.assertEqual(self.evidence(shared, "good"), 2)
                e2e.run(sys.executable, "-B", other / "tools/evidence.py", shared, "good")
            finally:
                process.terminate()
        for clone in self.root, other:
            self.assertEqual(e2e.run("git", "-C", clone, "status", "--porcelain"), "")

        self.assertEqual(self.evidence(shared, "--write"), 0)
        self.assertEqual([name for name, (_, commit) in self.results().items() if commit == self.commit], ["good", "seeds"])
        left = e2e.run(sys.executable, "-B", other / "tools/evidence.py", shared, "--all", "--dry-run").split()
        self.assertEqual(left, ["bad", "silent", "stuck", "fuzz", "endless"])

    def test_a_wrong_name_runs_nothing(self):
        self.assertEqual(self.evidence("good", "god"), 2)
        self.assertEqual((self.root / evidence.PAGE).read_text(), self.PAGE)

    def test_an_interruption_keeps_the_finished_rows(self):
        with subprocess.Popen([*self.tool, "good", "endless"], stdout=subprocess.DEVNULL) as process:
            e2e.wait_until((self.root / "build/begun").exists, "the second row")
            process.terminate()
        self.assertEqual(process.returncode, 130)
        self.assertEqual((self.results()["good"][1], self.results()["endless"]), (self.commit, ("old", "12345678")))


if __name__ == "__main__":
    e2e.main()
