#!/usr/bin/env python3
"""test_report.py LOG... - sums up logs of `meson test`, at the end of ./dev test. Run by itself, it prints a digest of the failures."""

import json
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
DIGEST_LINES, DIGEST_COLUMNS = 50, 240
SLOWEST_COUNT = 8  # by each of the two times
TIMES = "build/test-times.txt"


def counts_of(output, good):
    """Returns (passed, failed, skipped) from the summaries of cmocka or unittest, or from a line `N passed, M failed`. Without a
    summary, the program counts as one test."""
    passed = failed = skipped = 0
    seen = False
    for match in re.finditer(r"^\[  (PASSED|FAILED|SKIPPED) +\] (\d+) test\(s\)", output, re.MULTILINE):
        seen = True
        passed += int(match[2]) * (match[1] == "PASSED")
        failed += int(match[2]) * (match[1] == "FAILED")
        skipped += int(match[2]) * (match[1] == "SKIPPED")
    for match in re.finditer(r"^Ran (\d+) tests? in .*\n\n(?:OK|FAILED)(?: \((.*)\))?$", output, re.MULTILINE):
        seen = True
        details = {name: int(count) for name, count in re.findall(r"([a-z ]+)=(\d+)", match[2] or "")}
        bad, left_out = details.get("failures", 0) + details.get("errors", 0), details.get("skipped", 0)
        passed, failed, skipped = passed + max(0, int(match[1]) - bad - left_out), failed + bad, skipped + left_out
    for match in re.finditer(r"^(\d+) passed, (\d+) failed$", output, re.MULTILINE):
        seen = True
        passed, failed = passed + int(match[1]), failed + int(match[2])
    if not seen:
        return (1, 0, 0) if good else (0, 1, 0)
    return passed, failed or int(not good), skipped  # the program may have crashed after the tests that it counted


def results(logs):
    """Yields each test's name and Meson's record of it, to which "cpu" is added: the seconds according to run_test.py, or 0 after a timeout."""
    for path in logs:
        with open(path, encoding="utf-8") as log:
            for test in map(json.loads, log):
                if times := re.search(r"CPU time: (\S+) s user, (\S+) s system\n\Z", test.get("stderr", "")):
                    test["stderr"] = test["stderr"][: times.start()]
                test["cpu"] = sum(map(float, times.groups())) if times else 0
                yield test["name"].split(" / ")[-1], test


def slowest(*logs):
    """Prints the wall time and CPU time of the slowest tests, and writes those of all tests to TIMES."""
    times = sorted(((test["cpu"], test["duration"], name) for name, test in results(logs)), reverse=True)
    pathlib.Path(TIMES).write_text("".join(f"{wall:8.1f} s {cpu:8.1f} s  {name}\n" for cpu, wall, name in times))
    cpu_sum, wall_sum = sum(row[0] for row in times), sum(row[1] for row in times)
    print(f"Wall time and CPU time of the slowest tests, of {wall_sum:.0f} s and {cpu_sum:.0f} s for all in {TIMES}:")
    shown = times[:SLOWEST_COUNT] + sorted(times, key=lambda row: -row[1])[:SLOWEST_COUNT]
    for cpu, wall, name in sorted(set(shown), reverse=True):
        print(f"{wall:6.0f} s {cpu:6.0f} s  {name}")


def failed_cases(test):
    """Returns the title and the lines of each failed case of unittest. For other tests, returns the end of the output."""
    stdout, stderr = test.get("stdout", ""), test.get("stderr", "")
    pattern = r"^={70}\n((?:FAIL|ERROR): .*?)\n-{70}\n(.*?)(?=^={70}$|^-{70}\nRan \d+ test|\Z)"
    cases = [(title.splitlines()[0], text) for title, text in re.findall(pattern, f"{stdout}\n{stderr}", re.M | re.S)]
    if not cases:
        # cmocka prints a failed assertion among the cases that passed, which are left out here.
        output = re.sub(r"^\[( RUN      |       OK )\] .*\n(?=\[( RUN      |       OK |=+)\])", "", f"{stdout}\n{stderr}", flags=re.M)
        cases = [(f"{test['result']}, exit code {test['returncode']}", output)]
    return [(title, [line for line in text.splitlines() if line.strip(" ^~")]) for title, text in cases]


def excerpt(lines, count):
    """Returns at most `count` lines. An exception's message can be long, so its beginning and the calls before it come first."""
    calls = [i for i, line in enumerate(lines) if line.startswith('  File "')]
    reports = [i for i, line in enumerate(lines) if re.search(r"ERROR: \w+Sanitizer|runtime error:", line)]
    assertions = [i for i, line in enumerate(lines) if line.startswith("[  ERROR   ]")]
    if assertions and not calls and not any("ERROR: AddressSanitizer" in line for line in lines):
        return lines[assertions[0] :][:count]  # a failed assertion of cmocka skips the cleanup, so a leak report may follow it
    if reports and not calls:  # a sanitizer's report begins with what matters
        return lines[reports[0] :][:count]
    if not calls or len(lines) <= count:
        return lines[max(0, len(lines) - count) :]
    # The message may quote another traceback, so the first exception counts, and the line of the test that led to it.
    raised = next((i for i in range(calls[0], len(lines)) if not lines[i].startswith(" ")), len(lines) - 1)
    in_test = [i for i in calls if i < raised and ", in test_" in lines[i]][-1:]
    wanted = [raised, *in_test, len(lines) - 1]
    for distance in range(1, count):
        wanted += [raised - distance, raised + distance, len(lines) - 1 - distance]
    return [lines[i] for i in sorted(list(dict.fromkeys(i for i in wanted if 0 <= i < len(lines)))[:count])]


def failures(*logs):
    """Prints a digest of the failed tests, in about DIGEST_LINES lines."""
    # The first case of each test comes first, in case there are too many.
    failed = [(name, failed_cases(test)) for name, test in results(logs) if test["result"] not in ("OK", "SKIP", "EXPECTEDFAIL")]
    cases = sorted((i, name, *case) for name, own in failed for i, case in enumerate(own))
    shown = sorted(cases[: DIGEST_LINES // 4], key=lambda case: case[1])
    for _, name, title, lines in shown:
        for line in (f"--- {name}: {title}", *excerpt(lines, DIGEST_LINES // len(shown) - 1)):
            print(line.replace(f"{ROOT}/", "")[:DIGEST_COLUMNS])
    if len(cases) > len(shown):
        print(f"--- and {len(cases) - len(shown)} more failed cases")


def count(*logs):
    """Prints which programs skipped tests, and then `N passed, M failed`. Returns true if tests ran, and none failed."""
    passed = failed = 0
    for name, test in results(logs):
        output = test.get("stdout", "") + "\n" + test.get("stderr", "")
        counts = counts_of(output, test["result"] == "OK")
        passed, failed = passed + counts[0], failed + counts[1]
        if counts[2] > 0:
            print(f"{name} left out {counts[2]}")
    print(f"{passed} passed, {failed} failed")
    return failed == 0 and passed > 0


if __name__ == "__main__":
    failures(*sys.argv[1:])
