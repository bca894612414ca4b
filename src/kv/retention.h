/*
 * retention.h - automatic compaction: how long history is kept.
 *
 * A client may compact any revision. In addition, the cluster compacts by itself, so that history never stops writes.
 *
 * THE RETENTION PERIOD is what should be kept: `history_age`, or the last `history_revisions` revisions, or else
 * RETENTION_AGE_DEFAULT. If it is configured, the leader compacts what is older at the same intervals as etcd.
 *
 * THE LIMIT is the most history that a member can hold. It is the smallest of:
 *
 *     memory     two thirds of what the live data leaves of MEMORY_TIGHT_PERCENT of the member's memory
 *                (memory_policy.h). The other third is for clients.
 *     disk       half of what the live data leaves of replog_current.disk_state_bytes_max. The other half is for the
 *                WAL, or else the member would write one snapshot after another.
 *     settings   the history budget, and what the live data leaves of the quota (quota.h)
 *
 * Each member derives its own limit, and asks the leader for the compaction that it needs. The leader follows the
 * voters (replog_cluster_memory). There are two rules:
 *
 * 1. Above the limit, the oldest history is dropped, however young it is. If that cuts into the retention period, the
 *    member logs a warning and counts an early compaction. History that a registered archive still lacks is spared
 *    until it takes all of the memory, or the other half of the disk too.
 * 2. Without a configured period, up to half of the history is dropped once it is large, but nothing within the period.
 *    That is rare on purpose: each compaction makes some clients with quiet watches, such as APISIX, reload everything.
 *
 * For example, a member with little live data has 8 GiB of memory and a disk of 1 GiB. Its limit is about 200 MiB. A slow
 * writer's history is halved at 50 MiB. One that writes 1 MiB/s finds the last three minutes.
 *
 * etcd makes no compactions under these two rules, so they must not fail a client's request. For example, a script that
 * clears the NOSPACE alarm first compacts at the current revision, and would stop if the cluster had just done so. The
 * leader therefore proposes them as COMMAND_OWN_COMPACT. A COMMAND_COMPACT fails with ERR_COMPACTED only if an earlier
 * COMMAND_COMPACT has reached its revision. Otherwise it succeeds, even if nothing is left to drop.
 *
 * The history budget is replicated state: the minimum of the members' configured budgets. Members report theirs in
 * their acknowledgments. Once all have done so, the leader proposes a COMMAND_HISTORY_BUDGET whenever the minimum
 * changes.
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
/* History is large at this share of the limit. The rest is headroom for a burst of writes. */
#define RETENTION_LARGE_SHARE 4u
/* It is also large at this size, however much would fit, because each snapshot and each restart has to copy it. */
#define RETENTION_LARGE_BYTES (512ull * 1024 * 1024)
#define RETENTION_AGE_INTERVAL_MAX (3600 * TIME_NS_PER_S)
/* How often revision-based compaction runs. etcd uses the same interval. */
#define RETENTION_REVISIONS_INTERVAL (300 * TIME_NS_PER_S)

/* Appended to error messages about compacted revisions. */
#define RETENTION_ADVICE                                                                                               \
    "To keep more history, raise --auto-compaction-retention, or add what `coracle doctor` says is short"
/* Takes its place if the history begins at a jump (store_begins_at_jump), which no retention would have prevented. */
#define RETENTION_JUMP_ADVICE                                                                                          \
    "A restore has discarded the older versions, or a recovery from a lost quorum or from copied files has. "          \
    "If nothing was written after a backup, `coracle restore --keep-revisions` keeps its versions, and so does "       \
    "`coracle etcdutl snapshot restore --bump-revision=0`"

#endif
