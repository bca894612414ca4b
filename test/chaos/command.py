"""Runs ./dev chaos, for the tests beside this file."""

import json
import os
import subprocess
import sys

from support import cluster as e2e
from support import lossy

RUN = e2e.REPOSITORY / "test/chaos/run.py"
REASON = lossy.why_not() or (None if e2e.namespaces_work() else "no network namespaces here")


def report(*arguments, environment=None):
    """Returns the exit code and the report."""
    done = subprocess.run(
        [sys.executable, "-B", str(RUN), *map(str, arguments), "--json"],
        env={**os.environ, **(environment or {})},
        stdout=subprocess.PIPE,
        stderr=None,  # progress goes to the test's log
        text=True,
    )
    return done.returncode, json.loads(done.stdout)
