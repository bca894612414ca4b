/*
 * retention.h - automatic compaction: how long history is kept.
 *
 * A client may compact any revision. In addition, the leader proposes to compact:
 *
 * - revisions older than `history_age`, if that is set, once in that time and at least every hour, as etcd does;
 * - all but the last `history_revisions` revisions, every RETENTION_REVISIONS_INTERVAL, if that is set;
 * - if neither is set, up to half of the history, but nothing younger than RETENTION_AGE_DEFAULT. That happens once the
 *   history is large, and has doubled since the last compaction. It is rare on purpose: each compaction makes some
 *   clients with quiet watches, such as APISIX, reload everything;
 * - the oldest revisions, regardless of age, if the history exceeds its budget, or if memory is short (memory_policy.h).
 *   If the rules above would have kept them, the leader logs a warning and counts an early compaction.
 *
 * The history budget is replicated state: the minimum of the members' configured budgets. Members report theirs in
 * their acknowledgments. Once all have done so, the leader proposes a COMMAND_HISTORY_BUDGET whenever the minimum
 * changes. The quota may limit the history further (quota.h).
 *
 * Each member measures ages itself, by sampling the current revision on its monotonic clock, so the samples survive a
 * leader change. A member that was lagging or has just started underestimates ages, and thus keeps history longer. The
 * timestamps in the log (revision_times.h) aren't used, because a step of the wall clock must not delete history.
 */
#ifndef CORACLE_KV_RETENTION_H
#define CORACLE_KV_RETENTION_H

#include "base/types.h"

/* How long history is kept by default. Clients are guaranteed ten minutes, but the default is 12: a watcher might wait
   up to 11 minutes for a progress notification, and must be able to resume from the revision of the previous one. */
#define RETENTION_AGE_DEFAULT (720 * TIME_NS_PER_S)
/* The history is large at this share of the leader's memory, within these bounds. */
#define RETENTION_MEMORY_SHARE 8u
#define RETENTION_LARGE_BYTES_MIN (64ull * 1024 * 1024)
#define RETENTION_LARGE_BYTES_MAX (512ull * 1024 * 1024)
#define RETENTION_AGE_INTERVAL_MAX (3600 * TIME_NS_PER_S)
/* How often revision-based compaction runs. etcd uses the same interval. */
#define RETENTION_REVISIONS_INTERVAL (300 * TIME_NS_PER_S)

/* Appended to error messages about compacted revisions. */
#define RETENTION_ADVICE "To keep more history, raise --auto-compaction-retention and --history-bytes"

#endif
