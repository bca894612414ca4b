"""Tests what the workflows rely on: how ./dev soak handles failures, and the checks before a release is published."""

# suite: ci
# needs: python3-yaml

import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

import yaml

ROOT = pathlib.Path(__file__).resolve().parents[3]
WORKFLOWS = ROOT / ".github/workflows"


class TestCase(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))


class SoakTest(TestCase):
    def soak(self, script, *arguments):
        """Runs with the script in place of ./dev. Returns the exit code and the final report."""
        (self.directory / "test").symlink_to(ROOT / "test")
        (self.directory / "dev").write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / "dev").chmod(0o755)
        done = subprocess.run([sys.executable, ROOT / "tools/soak.py", *arguments], cwd=self.directory, capture_output=True, text=True)
        self.assertEqual(done.stderr, "")
        return done.returncode, done.stdout.partition("Results:\n")[2]

    def test_each_part_runs_however_short_the_time(self):
        code, report = self.soak("true", "--minutes=1e-9")
        self.assertEqual(code, 0)
        self.assertEqual(report.splitlines(), [f"{part}: runs: 1, failures: 0" for part in ("sim", "fuzz", "chaos", "apps")])

    def test_the_search_continues_after_bugs_but_not_without_a_build(self):
        script = """
            [ $1 = sim ] || exit 0
            mkdir ran || { echo ninja failed; exit 1; }
            printf 'replay: ./dev sim --seed=%s\\n' 7 9
            exit 3
        """
        code, report = self.soak(script, "--minutes=600", "sim", "fuzz")
        self.assertEqual(code, 1)
        second_batch = "--fresh --keep-going --seeds=1000 --seconds=15 --load=20 --faults=crashes,disk,snapshot-race"
        self.assertEqual(re.findall(r"replay: \./dev sim (.*)", report), ["--seed=7", "--seed=9", second_batch])
        self.assertIn("ninja failed", (self.directory / re.findall(r"output: (.*)", report)[-1]).read_text())
        self.assertIn("fuzz: runs: 1, failures: 0", report)

    def test_a_failed_application_does_not_stop_the_others(self):
        _, report = self.soak("false", "apps")
        for name in "patroni", "vault":
            self.assertEqual(report.count(f"replay: ./dev test --long apps/{name}/\n"), 1)


class ReleaseTest(TestCase):
    def step_passes(self, job, step_id, **variables):
        steps = yaml.safe_load((WORKFLOWS / "release.yaml").read_text())["jobs"][job]["steps"]
        (script,) = (step["run"] for step in steps if step.get("id") == step_id)
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.directory, env=os.environ | variables, capture_output=True)
        return done.returncode == 0

    def test_only_the_files_that_were_built_are_published(self):
        dist, output = self.directory / "build/dist", self.directory / "output"
        dist.mkdir(parents=True)
        (dist / "coracle.deb").write_text("built")
        self.assertTrue(self.step_passes("build", "digest", GITHUB_OUTPUT=str(output)))
        digest = output.read_text().strip().removeprefix("sha256=")

        (dist / "coracle.deb").write_text("replaced")
        self.assertFalse(self.step_passes("publish", "verify", BUILT=digest))
        (dist / "coracle.deb").write_text("built")
        self.assertTrue(self.step_passes("publish", "verify", BUILT=digest))
        (dist / "added.deb").touch()
        self.assertFalse(self.step_passes("publish", "verify", BUILT=digest))

    def test_actions_are_pinned_by_commit(self):
        actions = [action for path in WORKFLOWS.iterdir() for action in re.findall(r"uses: (?!\./)(.*)", path.read_text())]
        self.assertTrue(actions)
        for action in actions:
            self.assertRegex(action, r"@[0-9a-f]{40} # v\d")


if __name__ == "__main__":
    unittest.main()
