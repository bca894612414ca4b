"""Checks histories with two checkers: test/support/history.py and the simulator's (test/sim/checks/sim_history.h). The two must
agree."""

import json
import math
import os
import subprocess

from support import cluster as e2e
from support import history
from support.history import ABSENT, DELETE, GET

JUDGE = os.environ.get("CORACLE_CHAOS_JUDGE", str(e2e.REPOSITORY / "build/chaos/test/chaos/chaos_judge"))
RIGHT, UNDECIDED, VIOLATED = 0, 1, 3
SHOWN = 4000  # characters


def as_numbers(operations):
    """Returns the history in the format of chaos_judge: keys and values become numbers, and timestamps become ranks."""
    operations = sorted(operations, key=lambda o: o.begin)
    keys, values = {}, {ABSENT: 0}
    # If a response and a request have the same timestamp, the request sorts first. The two operations then overlap, which allows
    # more orders.
    events = [(o.begin, 0, i) for i, o in enumerate(operations)]
    events += [(o.end, 1, i) for i, o in enumerate(operations) if not math.isinf(o.end)]
    ranks = {(i, side): rank for rank, (_, side, i) in enumerate(sorted(events), start=1)}
    start = operations[0].begin if operations else 0
    rows = []
    for i, o in enumerate(operations):
        known = not math.isinf(o.end)
        # A delete that found nothing and returned no revision counts as a get that found nothing.
        is_read = o.kind == DELETE and o.existed is False and not o.revision
        rows.append(
            {
                "kind": GET if is_read else o.kind,
                "outcome": "done" if known else "unknown",
                "client": i,
                "key": keys.setdefault(o.key, len(keys)),
                "value": 0 if o.kind == DELETE else values.setdefault(o.value, len(values)),
                "existed": bool(o.existed),
                "revision": o.revision,
                "sent": ranks[i, 0],
                "completed": ranks[i, 1] if known else 0,
                "at": o.begin - start,
                "until": o.end - start if known else 0,
            }
        )
    return {"operations": rows}, keys


def simulators_verdict(operations):
    """Returns (RIGHT, UNDECIDED or VIOLATED, the checker's text)."""
    rows, keys = as_numbers(operations)
    done = subprocess.run([JUDGE], input=json.dumps(rows), capture_output=True, text=True)
    if done.returncode not in (RIGHT, UNDECIDED, VIOLATED):
        raise RuntimeError(f"{JUDGE} exited with code {done.returncode}: {done.stderr}")
    names = {number: key for key, number in keys.items()}
    text = done.stdout.strip()
    return done.returncode, text + (f"\n({names})" if done.returncode == VIOLATED and len(names) < 50 else "")


def problem(operations, with_simulator=True):
    """Returns a description of what is wrong with the history, or None. The simulator's checker needs the build of ./dev chaos."""
    found = history.problems(operations)
    if not with_simulator:
        return "\n".join([f"{len(found)} problems; the first ones:", *found[:5]]) if found else None

    verdict, text = simulators_verdict(operations)
    if found:
        also = f"\nthe simulator's checker: {text}" if verdict == VIOLATED else "\nthe simulator's checker finds nothing wrong with it"
        return f"{len(found)} problems; the first:\n{found[0][:SHOWN]}{also}"
    if verdict == VIOLATED:
        return f"the simulator's checker, and not the other: {text[:SHOWN]}"
    return None
