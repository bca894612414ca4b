/*
 * memory_guard.h - keeps a member within its real memory, so that the kernel never kills it.
 *
 * The quota (quota.h) limits uncompressed bytes. How much memory these take differs between members, and so do their
 * limits. Therefore nothing here affects the result of a command. Each member computes its own *pressure*, as a share
 * of its limit, and reports the resulting level to the leader, which acts before it appends a command.
 *
 * The pressure is the highest of three values:
 *
 *     the data            store_memory_bytes, without compacted versions that are about to be freed
 *     the data, deleted   the same plus a tombstone for each key, minus 10 %. A delete needs memory until it is
 *                         compacted, and must always fit. This matters only if values are small.
 *     the process         its resident memory, minus 11 %. This covers fragmentation, clients' buffers, and the
 *                         versions that a snapshot, a view or a watcher retains. Below 78 %, memory that the store has
 *                         freed doesn't count, because new data can reuse it, unless its values are too large. Each
 *                         large delete moves that bound to 1 % above the process, but not beyond 80 %.
 *
 *     pressure  level            effect
 *     70 %      MEMORY_TIGHT     The member asks for a compaction that brings it down to 67.5 %.
 *     75 %      MEMORY_FULL      New keys, new leases and updates that add more than MEMORY_UPDATE_BYTES_MAX are
 *                                rejected, until the pressure is below 72 %. Views of compacted revisions expire.
 *     79 %      MEMORY_CRITICAL  All puts are rejected.
 *     80 %                       The member applies no entries while it waits for compacted versions to be freed.
 *                                If a snapshot retains them for too long, it is aborted (snapshot_check_memory).
 *     85 %                       The member stops. At this point, the process uses 96 % of the limit.
 *
 * The last two rows look only at the process. Commands without a put or a lease grant always pass, and so do lease
 * renewals. Small updates pass at MEMORY_FULL because Kubernetes updates an object in order to delete it. So do the
 * commands of root, while authentication is enabled.
 *
 * A put that keeps its value has a small entry, but copies the value. At every level, and also for root, the leader
 * appends it only if that copy and all unapplied ones leave its own pressure below 75 %. A smaller member
 * counts a transaction's copies before it applies it, so that it stops instead of being killed.
 *
 * Entries take memory before they are applied, in amounts that a larger leader or an earlier run has chosen. So the
 * member also stops if an append, a snapshot chunk or a batch of its WAL doesn't fit (memory_guard_can_allocate).
 *
 * The leader acts on its own level, and on that of the voters that it needs for a quorum (replog_cluster_memory). A
 * learner or a minority therefore can't block writes. It stops once the data doesn't fit.
 *
 * Other processes may use the same machine. So the level also follows the process's share of the memory that they
 * leave, but only up to MEMORY_FULL. They never make the member wait or stop.
 */
#ifndef CORACLE_KV_MEMORY_GUARD_H
#define CORACLE_KV_MEMORY_GUARD_H

#include "kv/kv.h"

#define MEMORY_UPDATE_BYTES_MAX 1024u

/* Returns this member's state, for replog_machine.check_memory. Measures the process when that is due, and returns
   freed memory to the system. */
struct replog_memory memory_guard_check(void *machine, const void *next_command);

/* For replog_machine.can_allocate. Returns false if `bytes` more would leave less than 2 % of the limit free, or
   up to 4 % of a low limit. */
bool memory_guard_can_allocate(void *machine, uint64_t bytes);

/* Leader only. Checks a command before it is appended. Errors: ERR_NO_MEMORY. For a command that keeps a value, also
   ERR_OVERLOADED if it may fit once earlier entries are applied, and ERR_NO_LEADER until the leader has applied an
   entry of its own term. */
enum error memory_guard_admit(struct kv *kv, const struct command *command);

#endif
