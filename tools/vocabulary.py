#!/usr/bin/env python3
"""Rejects retired words in file names, identifiers, comments, messages and docs: vocabulary.py [PATH]...

Coracle uses the standard terms of its field (CONTRIBUTING.md, "Vocabulary"). This script only knows the words that are wrong in nearly every
context. Reviewers must catch the others, such as "place" for an offset.
"""

import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]

# A pattern for each retired word, and what to write instead.
RETIRED = {
    r"(?:un)?answer(?:s|ed|ing)?": "response, respond",
    r"refus(?:e[sd]?|ing|al[s]?)": "reject; deny, for votes and permissions",
    r"under[ -]?way": "in flight, in progress",
    r"rights": "permissions",
    r"greet(?:s|ed|ing|ings)?": "handshake, hello",
    r"found(?:s|ed|ing|er|ers)": "bootstrap, initial member",
    r"anew": "restart, reset",
    r"strangers?": "unauthenticated peer or client",
    r"newcomers?": "joining node",
    r"authorit(?:y|ies)": "CA",
    r"st(?:ands?|ood|anding) still": "is paused, stalls",
    r"room": "free space, capacity, headroom",
    r"chores?": "background job, maintenance",
    r"calm|allowances?": "rate limit, token bucket",
    r"figures": "stats, metrics, results",
    r"moments?": "timestamp, point in time",
    r"(?:un)?damag(?:e|es|ed|ing)": "corruption, corrupt",
    r"old disks?": "stale disk",
    r"full cop(?:y|ies)": "base backup",
    r"landmarks?": "skip index",
    r"guardians?": "supervisor",
    r"contests?": "campaign",
    r"keepers?": "keep-alive loop, fault budget",
    r"findings": "diagnostics",
    r"mend(?:s|ed|ing)?": "fix, repair",
    r"go on": "continue",
}

# Standard phrases, and names that users' scripts rely on. They are matched in the original text.
ALLOWED = [
    r"(?i:connection[ _]?refused)|ECONNREFUSED|REFUSED_STREAM|RefusedStream",
    r"ZooKeeper",
    r'--damages\b|"damages", &bounds',  # a flag of the explorer
    r'world, "keeper"',  # names a random stream of the simulator: another name would change every seed
    r'"made a full copy" in archiver',  # a log line of release 0.4
    r":authority|(?i:certificate[ _-]authority|unknown authority|authority_?key)",
    r"ENHANCE_YOUR_CALM|endpoint_authority",
    # Our flags, routes, file suffixes, metrics, error codes and log fields.
    r"--damaged|\.damaged-|/v1/findings|findings\.json|\.findings\b",
    r"coracle_(?:damage_found|damage_repaired|certificates_refused|logins_refused|audit_refusals_left_out)_total",
    r"bad_change_of_rights|refusals_left_out|full_copies|founding_nonce|room_bytes|damaged_blocks|refused_(?:from|by)|damage(?:=| offset=)",
    # An alert's name, and an operation and a field in docs/openapi.yaml.
    r"CoracleDamage|showFindings|level, findings\]|^ +findings:$|`findings\[\]|#get-v1findings|\.damage\[\]",
    # Our JSON fields and values, if they stand alone in quotes.
    r"""["'`](?:answers|authority|damaged?|findings|refused)\\?["'`]""",
]

# In HTTP, the authority is the host and port of a URI (RFC 3986, section 3.2).
SPEAKS_HTTP = re.compile(r"^(?:src|test/unit)/(?:http|client)/")

# The license and recorded data aren't ours to reword.
SKIPPED = re.compile(r"^(?:LICENSE|tools/vocabulary\.py)$|/corpus/|^test/e2e/data/interface/|\.(?:png|xz|sum|lock)$|-lock\.json$")

RETIRED_PATTERN = re.compile(r"\b(?:" + "|".join(f"({pattern})" for pattern in RETIRED) + r")\b")
ALLOWED_PATTERN = re.compile("|".join(ALLOWED))


def retired_words(line):
    """Returns (word, replacement) for each retired word of the line. Identifiers are split into their words."""
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|_|\\[nt]", " ", ALLOWED_PATTERN.sub(" ", line)).lower()
    return [(match[0], list(RETIRED.values())[match.lastindex - 1]) for match in RETIRED_PATTERN.finditer(words)]


def main(paths):
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *paths]
    count = 0
    for name in subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines():
        if SKIPPED.search(name) or not (ROOT / name).is_file():
            continue
        for number, line in enumerate([name, *(ROOT / name).read_text(errors="replace").split("\n")]):  # line 0 is the path
            for word, replacement in retired_words(line):
                if word == "authority" and SPEAKS_HTTP.match(name):
                    continue
                print(f'{name}:{number}: "{word}" is retired; write {replacement}')
                count += 1
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
