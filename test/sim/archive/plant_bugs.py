#!/usr/bin/env python3
"""Usage: plant_bugs.py OUTPUT_DIRECTORY SOURCE...

Writes copies of the archiver's sources with deliberate bugs, which test/sim/test_archive.py expects the simulator to find. The
environment variable PLANTED_BUG switches one of them on.
"""

import collections
import pathlib
import sys

# `wrong` replaces `right`, which must occur once in the file. In `wrong`, BUG is true if this bug is on.
Bug = collections.namedtuple("Bug", "name invariants file right wrong")

BUGS = [
    # "Safe" means that a restore would find it.
    Bug("copy-not-read-back", ["safe"], "base_backup.c",
        "error = base_backup_verify(archive, backup);", "error = BUG ? ERR_OK : base_backup_verify(archive, backup);"),
    Bug("audit-ignored", ["safe", "recovers"], "archiver_monitor.c",
        "case AUDIT_BROKEN:", "case AUDIT_BROKEN: if (BUG) return;"),
    # An archive belongs to one cluster.
    Bug("other-cluster-accepted", ["one cluster"], "archiver.c",
        "bool is_allowed = !is_other ||", "bool is_allowed = BUG || !is_other ||"),
    Bug("history-not-compared", ["safe", "one cluster", "exact"], "change_feed.c",
        "if (partial->is_repeat && position->digest != 0", "if (!BUG && partial->is_repeat && position->digest != 0"),
    Bug("old-timeline-expires", ["kept"], "retention.c",
        "return backup->timeline != catalog_newest", "return !BUG && backup->timeline != catalog_newest"),
    # Retention never deletes because of one clock reading.
    Bug("retention-by-wall-clock", ["kept"], "archiver.c",
        ".uptime_ms = archiver_archive_uptime_ms(archiver),",
        ".uptime_ms = BUG ? archiver->now.wall_ms : archiver_archive_uptime_ms(archiver),"),
    # No automatic step destroys the last copy.
    Bug("boundary-not-verified", ["kept", "last copy"], "jobs.c",
        "error = base_backup_verify(job->archive, backup);", "error = BUG ? ERR_OK : base_backup_verify(job->archive, backup);"),
    Bug("merge-not-verified", ["kept", "last copy", "safe"], "jobs.c",
        "error = archive_read_object(archive, merged);", "error = BUG ? ERR_OK : archive_read_object(archive, merged);"),
    # An empty target may be a share that isn't mounted.
    Bug("empty-target-accepted", ["waits"], "archiver.c",
        "if (archiver->target_past != PAST_UNKNOWN) {", "if (!BUG && archiver->target_past != PAST_UNKNOWN) {"),
    # A restore brings back no deleted user.
    Bug("users-of-base-backup", ["users"], "archived_users.c",
        "if (is_settled(&choice)) return true;", "if (BUG || is_settled(&choice)) return true;"),
    # The archiver doesn't burden the cluster, and recovers soon.
    Bug("fragment-ends-revision", ["exact", "safe", "recovers"], "change_feed.c",
        "if (!more && !is_fragment &&", "if (!more && (BUG || !is_fragment) &&"),
    Bug("fragments-never-requested", ["recovers"], "change_feed.c",
        "has_fragments = failed->without_fragments ||", "has_fragments = (!BUG && failed->without_fragments) ||"),
    Bug("large-change-requested-again", ["harmless"], "change_feed.c",
        "revision != feed->oversized_revision;", "(BUG || revision != feed->oversized_revision);"),
    Bug("download-discarded", ["harmless"], "jobs.c",
        "if (error == ERR_OK || !may_resume_backup", "if (BUG || error == ERR_OK || !may_resume_backup"),
    Bug("missing-backup-not-urgent", ["recovers"], "archiver_monitor.c",
        "is_urgent = lacks_base_backup(archiver);", "is_urgent = !BUG && lacks_base_backup(archiver);"),
]  # fmt: skip

PRELUDE = """#define _GNU_SOURCE 1
#include <stdlib.h>
#include <string.h>
#define IS_PLANTED(name) (getenv("PLANTED_BUG") != NULL && strcmp(getenv("PLANTED_BUG"), name) == 0)
"""


def plant(source):
    text = source.read_text()
    for bug in BUGS:
        if bug.file != source.name:
            continue
        if text.count(bug.right) != 1:
            sys.exit(f"{__file__}: the bug {bug.name} doesn't fit {source} any more; update it")
        text = text.replace(bug.right, bug.wrong.replace("BUG", f'IS_PLANTED("{bug.name}")'))
    return PRELUDE + text


if __name__ == "__main__":
    for path in map(pathlib.Path, sys.argv[2:]):
        (pathlib.Path(sys.argv[1]) / f"planted_{path.name}").write_text(plant(path))
