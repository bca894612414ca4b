"""Turns a page such as docs/start/first-cluster.md into a script, and compares its output with the page."""

import collections
import re

from support.guide import Page, fenced_blocks

# Runs a command until it has printed a number of lines that aren't empty, and then stops it, as the reader does. BusyBox runs this, too.
UNTIL_CTRL_C = """: >watched
{command} >watched &
while [ "$(grep -c . watched)" -lt {count} ] && kill -0 $!; do sleep 0.1; done
kill $!; wait $!; cat watched
"""

Step = collections.namedtuple("Step", "commands output")


def steps_of(text):
    blocks = fenced_blocks(text)
    outputs = [body if language == "text" else "" for language, body in blocks[1:]] + [""]
    return [Step(body, output) for (language, body), output in zip(blocks, outputs) if language == "sh"]


TOUR = steps_of(Page(None, "start/first-cluster", "Take the tour").text)
FAILOVER = steps_of(Page(None, "start/first-cluster", "Kill the leader").text)


def lines(output):
    """Returns the lines that aren't empty. The ids of leases, the choice of a leader and durations are random."""
    for pattern, name in ((r"\d{12,}", "ID"), (r"\bnode-\d", "NODE"), (r"\d+ ms", "TIME")):
        output = re.sub(pattern, name, output)
    return [line.strip() for line in output.splitlines() if line.strip()]


def without_revisions(lines):
    return [re.sub(r'("revision":|^id: )\d+', r"\1N", line) for line in lines]


def as_pasted(step):
    if re.search(r"/v1/watch|coracle watch", step.commands):
        return UNTIL_CTRL_C.format(command=step.commands.strip(), count=len(lines(step.output)))
    return step.commands


def tour(run, steps=TOUR):
    """Returns all steps as one script, because they use variables that were set before."""
    return "".join(f"\n{as_pasted(step)}\necho '== {run}.{number}'" for number, step in enumerate(steps))


def check_tour(test, run, output, errors, steps=TOUR):
    """Compares the output of tour(run) with the page. A step that shows no output must print some. Returns the rest of the output."""
    test.assertTrue(steps)
    for number, (block, shown) in enumerate(steps):
        printed, _, output = output.partition(f"== {run}.{number}\n")
        found, wanted = lines(printed), lines(shown)
        if run > 0:
            found, wanted = without_revisions(found), without_revisions(wanted)
        test.assertTrue(found, f"{block}\nprinted nothing\n{errors}")
        test.assertEqual(found, wanted or found, f"{block}\nprinted\n{printed}\n{errors}")
    return output
