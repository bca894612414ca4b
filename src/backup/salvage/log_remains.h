/*
 * log_remains.h - puts a state together from the readable parts of a member's files, including quarantined ones. It is
 * for files that the inspection has found incomplete, and never decides that any are complete.
 *
 * A snapshot is loaded, or the intact parts of a corrupt one (found_snapshot.h). Then every readable entry is applied,
 * also those after a corrupt region (replog/log/wal_salvage.h).
 *
 * Later commands may depend on a lost one: a transaction that compares against a lost change takes the other branch.
 * Each lost entry that may have changed a key is counted as one revision. This keeps later revision numbers correct
 * where possible, so that other comparisons give their original result. The history is compacted at the end, since it
 * may have changes that never happened.
 */
#ifndef CORACLE_BACKUP_SALVAGE_LOG_REMAINS_H
#define CORACLE_BACKUP_SALVAGE_LOG_REMAINS_H

#include "backup/offline_log.h"
#include "backup/salvage/salvage_report.h"
#include "client/blocking/observer.h"
#include "replog/recovery/inspection.h"

/* Opens `log`, which the caller closes, and fills it. `identity` is all zero if it is unknown. Sets the report's indexes,
   and adds a line for each gap. What may be missing after the last entry is left to the caller. */
void log_remains_load(const struct member_files *files, const struct raft_state *identity,
                      const struct observer *observer, struct offline_log *log, struct salvage_report *report);

#endif
