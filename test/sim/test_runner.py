#!/usr/bin/env python3
"""Tests `./dev sim` itself: exit codes, reports of failures, replays, traces, files of seeds, saved states, and
parallel jobs."""

# suite: nightly, optimized

import pathlib
import re
import shlex
import signal
import subprocess
import tempfile
import time
import unittest

import simulator
from simulator import CLEAN, CRASHED, MISSED, STUCK, USAGE, VIOLATED, sim

STATS = ["seeds", "hash", "simulated_seconds", "events", "writes", "reads", "elections", "faults", "probes", "failures"]


def stats(outcome):
    report = outcome.json()
    return {name: report[name] for name in STATS}


class Exemptions(unittest.TestCase):
    def test_each_is_counted_and_has_a_section_in_the_manual(self):
        report = sim("--seeds=1", "--seconds=1").out.split("exemptions from checks:\n")[1]
        counted = re.findall(r"^ +\d+  [a-z-]+ +(.+)$", report, re.MULTILINE)
        manual = (simulator.ROOT / "docs/reference/limits.md").read_text()
        limits = manual.split("## Limits of fault tolerance")[1].split("\n## ")[0]
        self.assertTrue(counted)
        self.assertEqual(set(counted) - set(re.findall(r"^### (.+)$", limits, re.MULTILINE)), set())


class ExitCodes(unittest.TestCase):
    def test_clean(self):
        outcome = sim("--seeds=4", "--seconds=5")
        self.assertEqual(outcome.code, CLEAN, outcome)
        self.assertRegex(outcome.out, r"^4 seeds, \d+ simulated s in ")

    def test_quiet_prints_nothing_on_success(self):
        outcome = sim("--seeds=2", "--seconds=5", "--quiet")
        self.assertEqual((outcome.code, outcome.out, outcome.err), (CLEAN, "", ""))

    def test_usage(self):
        for options, message in [
            (["--frobnicate"], "--frobnicate: unknown flag"),
            (["--sede=3"], "did you mean --seed"),
            (["--seed=x"], "--seed: invalid number"),
            (["--seed=-1"], "--seed: invalid number"),
            (["--seeds=0"], "--seeds: 0 is out of range"),
            (["--nodes=8"], '--nodes: is neither a number from 1 to 7 nor "drawn"'),
            (["--nodes=0"], "--nodes: is neither"),
            (["--draw=thin"], "--draw: is neither narrow, wide nor either"),
            (["--load=fast"], "--load: is neither a number"),
            (["--faults=crashes,gremlins"], '--faults: "gremlins" is neither a fault'),
            (["--mutant=KIND"], "--mutant: unknown mutant"),
            (["--jobs=100000"], "--jobs: 100000 is out of range"),
            (["--trace"], "--trace: needs a single seed"),
            (["--seed=1", "--seeds=2"], "--seed: can't be used with --seeds"),
            (["--seed=1", "--trace", "--json"], "--trace: can't be used with --json"),
            (["--once", "--twice"], "--once: can't be used with --twice"),
            (["--seed-file=nowhere.seeds"], "nowhere.seeds: No such file"),
            (["--seed-file=x", "--seeds=3"], "--seed-file: can't be used with --seeds"),
            (["extra"], "unexpected argument"),
        ]:
            with self.subTest(options=options):
                outcome = sim(*options)
                self.assertEqual(outcome.code, USAGE, outcome)
                self.assertIn(message, outcome.err)
                self.assertEqual(outcome.out, "")

    def test_every_mistake_at_once(self):
        outcome = sim("--nodes=9", "--load=x", "--faults=foo")
        self.assertEqual(len(outcome.err.splitlines()), 3, outcome)

    def test_help_teaches(self):
        outcome = sim("--help")
        self.assertEqual(outcome.code, CLEAN)
        for word in ["--seed=", "--faults=", "Exit codes", "Examples:", "crashes   kill", "./dev sim --seed=17"]:
            self.assertIn(word, outcome.out)

    def assert_failure(self, outcome, code, word):
        """The report must contain a sentence, the seed and the commit, one command that repeats the failure, and what
        led to it."""
        self.assertEqual(outcome.code, code, outcome)
        self.assertRegex(outcome.out, rf"(?m)^seed \d+ {word}: .+")
        self.assertRegex(outcome.out, r"(?m)^commit: \S+$")
        replay = re.search(r"(?m)^replay: \./dev sim (.*)$", outcome.out)
        self.assertIsNotNone(replay, outcome)
        again = sim(*shlex.split(replay[1]), "--quiet")
        self.assertEqual(again.code, code, again)
        sentence = re.search(rf"(?m)^seed \d+ {word}: .*$", outcome.out)[0]
        if "trace hash" not in sentence:
            self.assertIn(sentence, again.out)

    def test_violated(self):
        outcome = sim("--seeds=20", "--mutant=ACKNOWLEDGE_BEFORE_SYNC")
        self.assert_failure(outcome, VIOLATED, "violated")
        lines = re.findall(r"(?m)^ +\d+\.\d{6} (\S+) +(.*)$", outcome.out)
        self.assertGreater(len(lines), 10, outcome)
        self.assertLessEqual(len(lines), 200)
        self.assertTrue(lines[-1][1].startswith("VIOLATION: "), lines[-1])
        self.assertTrue(any("fdatasync" in text for _, text in lines), "disks are in it")
        self.assertTrue(any("<- " in text for _, text in lines), "messages are in it")

    def test_runs_that_differ(self):
        self.assert_failure(sim("--seeds=20", "--mutant=RUNS_DIFFER", "--seconds=5"), VIOLATED, "violated")
        self.assertEqual(sim("--seeds=2", "--mutant=RUNS_DIFFER", "--seconds=5", "--once").code, CLEAN)

    def test_stuck(self):
        self.assert_failure(sim("--seeds=60", "--draw=wide", "--mutant=NOBODY_CAMPAIGNS"), STUCK, "stuck")

    def test_crashed(self):
        outcome = sim("--seeds=20", "--mutant=ABORT", "--seconds=5")
        self.assert_failure(outcome, CRASHED, "crashed")
        self.assertIn("signal 6", outcome.out)
        self.assertIn("check failed at", outcome.out)
        self.assertRegex(outcome.out, r"(?m)^ +\d+\.\d{6} node-1 ", "the trace outlives the process")

    def test_each_failure_has_a_class(self):
        recorded = "--seed-file=test/sim/seeds/mutants.seeds"
        for mutant, expected in [
            ("LOG_WITHOUT_SYNC", "data"),
            ("OLD_TOKEN_COUNTS", "security"),
            ("CROWD_REJECTED", "outage"),
            ("REMOVED_LEADER_AWAITED", "lesser"),
        ]:
            with self.subTest(mutant):
                outcome = sim(recorded, f"--mutant={mutant}", "--quiet", "--json")
                self.assertEqual([failure["class"] for failure in outcome.json()["failures"]], [expected], outcome)

    def test_a_batch_counts_its_failures_by_class(self):
        """This mutant fails an assertion of the simulator itself."""
        outcome = sim("--seeds=3", "--seconds=1", "--mutant=ABORT", "--keep-going", "--quiet")
        self.assertEqual(outcome.out.count("\nclass: lesser\n"), 3, outcome)
        self.assertTrue(outcome.out.endswith("failures by class: 0 data, 0 security, 0 outage, 3 lesser\n"), outcome)

    def test_a_seed_that_has_no_end_is_stuck(self):
        outcome = sim("--seed=1", "--draw=wide", "--seconds=100000000", "--load=1000", "--seed-timeout=1", "--quiet", "--json")
        self.assertEqual(outcome.code, STUCK, outcome)
        self.assertIn("didn't finish within 1 s", outcome.out)

    def test_an_unreached_probe_fails(self):
        outcome = sim("--seed=1", "--seconds=1", "--faults=none", "--load=0", "--require-probes")
        self.assertEqual(outcome.code, MISSED, outcome)
        self.assertRegex(outcome.out, r"no seed reached .*LEADER_LOST_QUORUM")

    def test_interrupted(self):
        process = subprocess.Popen(
            [simulator.SIMULATOR, "--seeds=100000"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        workers = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children")
        while not workers.read_text() and process.poll() is None:  # the signal handler is installed before the workers start
            time.sleep(0.005)
        process.send_signal(signal.SIGINT)
        out, _ = process.communicate()
        self.assertEqual(process.returncode, MISSED)
        self.assertTrue(out.endswith("interrupted\n"), out)

    def test_the_release_has_neither_probes_nor_mutants(self):
        for options, message in [
            (["--mutant=ABORT"], "--mutant: this binary has none; ./dev sim builds one"),
            (["--mutant=list"], "--mutant: this binary has none"),
            (["--probes"], "--probes: this binary has no probes"),
            (["--require-probes"], "--require-probes: this binary has no probes"),
        ]:
            with self.subTest(options=options):
                outcome = sim(*options, binary=simulator.RELEASE)
                self.assertEqual(outcome.code, USAGE, outcome)
                self.assertIn(message, outcome.err)
        outcome = sim("--seeds=2", "--seconds=5", binary=simulator.RELEASE)
        self.assertEqual(outcome.code, CLEAN, outcome)
        self.assertIn("neither probes nor mutants", outcome.out)
        texts = pathlib.Path(simulator.RELEASE).read_bytes()
        with_them = pathlib.Path(simulator.SIMULATOR).read_bytes()
        for text in [b"a leader commits an entry of an earlier term", b"COMMIT_EARLIER_TERM", b"a leader lost contact with"]:
            self.assertNotIn(text, texts)
            self.assertIn(text, with_them)


class SameSeedSameRun(unittest.TestCase):
    def test_the_job_count_changes_nothing(self):
        options = ["--seeds=12", f"--seconds={2 if simulator.QUICK else 10}", "--once", "--json"]
        one = stats(sim(*options, "--jobs=1"))
        self.assertEqual(one["seeds"], 12)
        for jobs in [2, 5, 30]:
            self.assertEqual(stats(sim(*options, f"--jobs={jobs}")), one)

    def test_the_first_that_fails_is_reported_for_any_job_count(self):
        options = ["--first=1", "--seeds=40", "--mutant=INDEX_BEFORE_TERM", "--json", "--quiet"]
        reported = []
        for jobs in [1, 7] if simulator.QUICK else [1, 2, 7]:
            outcome = sim(*options, f"--jobs={jobs}")
            self.assertIn(outcome.code, (VIOLATED, STUCK), outcome)
            failures = outcome.json()["failures"]
            self.assertEqual(len(failures), 1)
            reported.append((failures[0]["seed"], failures[0]["text"]))
        self.assertEqual(len(set(reported)), 1, reported)

    def test_sanitizers_and_build_change_nothing(self):
        options = ["--seeds=3", "--seconds=3", "--once", "--json"]
        one, other = sim(*options), sim(*options, binary=simulator.RELEASE)
        self.assertEqual(one.json()["hash"], other.json()["hash"])
        self.assertEqual(one.json()["hash"], sim(*options, binary=simulator.CHECKED).json()["hash"])

    def test_a_trace_changes_nothing(self):
        without = sim("--seed=7", "--seconds=5", "--json").json()["hash"]
        trace = sim("--seed=7", "--seconds=5", "--trace")
        self.assertEqual(trace.code, CLEAN)
        self.assertIn(f"seed 7: clean, hash {without}", trace.out.splitlines()[-1])

    def test_flags_that_say_what_is_drawn_change_nothing(self):
        drawn = sim("--seed=7", "--seconds=5", "--trace").out.splitlines()[-1]
        nodes, witness, load = re.search(r"configuration: (\d) nodes?( with a witness)?, [^:]*?(\d+) operations/s", drawn).groups()
        given = sim("--seed=7", "--seconds=5", "--trace", f"--nodes={nodes}", f"--witness={'yes' if witness else 'no'}", f"--load={load}").out.splitlines()[-1]
        self.assertEqual(given, drawn)

    def test_swarm(self):
        """Each seed draws its own sizes, loads and faults."""
        drawn = [sim(f"--seed={seed}", "--seconds=1", "--trace").out.splitlines()[-1] for seed in range(1, 31)]
        self.assertEqual(len({re.search(r"hash (\w+)", line)[1] for line in drawn}), 30)
        self.assertEqual({re.search(r"configuration: (\d) ", line)[1] for line in drawn}, {"1", "3", "5"})
        self.assertGreater(len({re.search(r"(\d+) operations/s", line)[1] for line in drawn}), 15)
        self.assertGreater(len({re.search(r"election timeout (\d+)", line)[1] for line in drawn}), 3)

    def test_a_narrow_seed_has_few_kinds_of_faults(self):
        def kinds(draw, seed):
            mix = "--faults=crashes,network,disk,-majority,-disks-slow,-attacker,-corrupt-all,-lost-disks"
            report = sim(f"--seed={seed}", f"--draw={draw}", "--seconds=20", "--nodes=3", "--load=0", mix, "--once", "--json").json()
            return sum(count > 0 for count in report["faults"].values())

        self.assertLessEqual(max(kinds("narrow", seed) for seed in range(1, 9)), 16)
        self.assertGreater(max(kinds("wide", seed) for seed in range(1, 9)), 16)

    def test_a_rare_ending_is_common_if_the_mix_names_it(self):
        report = sim("--seeds=20", "--seconds=1", "--nodes=1", "--load=0", "--faults=corrupt-all", "--once", "--json").json()
        self.assertGreaterEqual(report["faults"]["corrupt-all"], 4)


class Traces(unittest.TestCase):
    def test_a_trace_is_ordered_and_complete(self):
        outcome = sim("--seed=1", "--nodes=3", "--seconds=2", "--trace")
        lines = outcome.out.splitlines()[:-1]
        times = [float(re.match(r" +(\d+\.\d{6}) (?:-|node-\d|clone-\d+|client-\d+) ", line)[1]) for line in lines]
        self.assertEqual(times, sorted(times))
        for what in ["-> node-", "<- node-", "disk: fdatasync", "became leader", " put key ", "faults end"]:
            self.assertTrue(any(what in line for line in lines), what)

    def test_longer_than_its_limit(self):
        outcome = sim("--seed=1", "--seconds=5", "--trace", "--trace-limit=64KiB")
        self.assertEqual(outcome.code, USAGE)
        self.assertIn("the trace exceeds its limit of 65536 bytes; raise --trace-limit", outcome.err)
        self.assertLess(len(outcome.out), 66000)
        self.assertGreater(len(outcome.out), 60000)


class SeedFiles(unittest.TestCase):
    def run_file(self, text, *options):
        with tempfile.TemporaryDirectory() as scratch:
            path = pathlib.Path(scratch) / "some.seeds"
            path.write_text(text)
            return sim(f"--seed-file={path}", *options)

    def test_each_seed_has_its_settings(self):
        text = (
            "coracle-seeds 1\n# a comment\n\n"
            "seed=3 nodes=1 seconds=2 load=10 faults=none commit=0123abc  # why\n"
            "seed=4 draw=narrow nodes=3 seconds=3 load=0 faults=none\n"
        )
        outcome = self.run_file(text, "--json", "--once")
        self.assertEqual(outcome.code, CLEAN, outcome)
        single = [
            sim("--seed=3", "--draw=wide", "--nodes=1", "--seconds=2", "--load=10", "--faults=none", "--json", "--once").json(),
            sim("--seed=4", "--draw=narrow", "--nodes=3", "--seconds=3", "--load=0", "--faults=none", "--json", "--once").json(),
        ]
        self.assertEqual(outcome.json()["seeds"], 2)
        self.assertEqual(outcome.json()["events"], sum(report["events"] for report in single))

    def test_rows_of_mutants_run_with_theirs_only(self):
        text = "coracle-seeds 1\nseed=1 seconds=2\nseed=2 seconds=5 mutant=ABORT\nseed=3 seconds=2 mutant=RUNS_DIFFER\n"
        self.assertEqual(self.run_file(text, "--json").json()["seeds"], 1)
        outcome = self.run_file(text, "--json", "--mutant=ABORT")
        self.assertEqual(outcome.code, CRASHED)
        self.assertEqual(outcome.json()["failures"][0]["seed"], 2)

    def test_bad_files(self):
        for text, message in [
            ("coracle-seeds 2\nseed=1\n", "some.seeds:1: the format has version 2; this binary reads version 1"),
            ("seed=1\n", "some.seeds:1: not a seed file"),
            ("", "some.seeds:1: not a seed file"),
            ("coracle-seeds 1\nseed=1\nnodes=3\n", "some.seeds:3: the seed field is missing"),
            ("coracle-seeds 1\nseed=1 colour=red\n", 'some.seeds:2: unknown field "colour"'),
            ("coracle-seeds 1\nseed=1 nodes=12\n", "some.seeds:2: nodes isn't a number from 1 to 7"),
            ("coracle-seeds 1\n17\n", "some.seeds:2: \"17\" isn't a field"),
            ("coracle-seeds 1\nseed=1 faults=bugs\n", 'some.seeds:2: "bugs" is neither a fault'),
        ]:
            with self.subTest(text=text):
                outcome = self.run_file(text)
                self.assertEqual(outcome.code, USAGE, outcome)
                self.assertIn(message, outcome.err)


class States(unittest.TestCase):
    def test_an_interrupted_run_resumes(self):
        options = [f"--seeds={700 if simulator.QUICK else 1200}", "--seconds=1", "--load=0", "--nodes=1", "--once", "--json"]
        with tempfile.TemporaryDirectory() as scratch:
            state = pathlib.Path(scratch) / "state"
            process = subprocess.Popen(
                [simulator.SIMULATOR, *options, f"--state={state}"],
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            while not state.exists() and process.poll() is None:
                time.sleep(0.005)
            process.send_signal(signal.SIGINT)
            process.wait()
            finished = int(re.search(r"(?m)^finished (\d+)$", state.read_text())[1])
            self.assertGreater(finished, 0)
            uninterrupted = stats(sim(*options))
            self.assertEqual(stats(sim(*options, f"--state={state}")), uninterrupted)
            # The saved state is complete, so there is nothing left to do.
            self.assertEqual(stats(sim(*options, f"--state={state}")), uninterrupted)
            other = sim("--seeds=1300", f"--state={state}")
            self.assertEqual(other.code, USAGE)
            self.assertIn("with other options", other.err)

    def test_invalid_state_files(self):
        with tempfile.TemporaryDirectory() as scratch:
            state = pathlib.Path(scratch) / "state"
            for text in ["coracle-sim-state 7\n", "something else\n", ""]:
                state.write_text(text)
                outcome = sim("--seeds=2", f"--state={state}")
                self.assertEqual(outcome.code, USAGE, outcome)
                self.assertIn("--state: ", outcome.err)


if __name__ == "__main__":
    unittest.main()
