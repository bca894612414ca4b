/*
 * memory_policy.h - tries to keep the store within a member's memory, by rejecting growth.
 *
 * Nothing depends on its success: what doesn't fit overflows to the disk (base/mem.h), and the member only gets slower.
 * It looks at two numbers, the size of the store after compression, and the member's limit. How much the process or its
 * host really use doesn't matter here.
 *
 *     of the limit   measure          effect
 *     65 %           with history     MEMORY_TIGHT: the member avoids leading. History stays below this (retention.h).
 *     75 %           without history  MEMORY_FULL: growth is rejected, until the store is below 72 %.
 *     100 %          without history  MEMORY_EXCEEDED: all puts are rejected, until the store is below 97 %.
 *
 * Growth means new keys, new leases, and updates that add more than MEMORY_UPDATE_BYTES_MAX to a value. Smaller ones pass,
 * because Kubernetes updates an object in order to delete it. But they add up, and a value that is replaced with one of
 * the same size may compress less. Without MEMORY_EXCEEDED, such updates would overflow until the disk is full.
 *
 * Deletes and compactions pass at each level. So do root's commands, while authentication is enabled.
 *
 * Sizes and limits differ between members, so nothing here affects the result of a command. Each member reports its level.
 * The leader acts on its own, and on those of the voters that it needs for a quorum (replog_cluster_memory). A learner
 * or a minority therefore can't block writes, and overflows instead.
 */
#ifndef CORACLE_KV_MEMORY_POLICY_H
#define CORACLE_KV_MEMORY_POLICY_H

#include "kv/kv.h"

#define MEMORY_TIGHT_PERCENT 65u
#define MEMORY_FULL_PERCENT 75u
#define MEMORY_EXCEEDED_PERCENT 100u
/* A level ends this far below its threshold, so that it doesn't come and go with each write. */
#define MEMORY_HYSTERESIS_PERCENT 3u
#define MEMORY_RESUME_PERCENT (MEMORY_FULL_PERCENT - MEMORY_HYSTERESIS_PERCENT)
#define MEMORY_UPDATE_BYTES_MAX 1024u

/* Returns this member's state, for replog_machine.check_memory. Also returns freed memory to the system. */
struct replog_memory memory_policy_check(void *machine);

/* Returns the least that the store takes after compression, once compacted versions are freed. */
uint64_t memory_policy_store_bytes(const struct kv *kv);
/* The tombstones of the compacted revision itself stay until the next compaction (store_compact). Returns their size, or
   0 while other compacted versions are still to be freed. */
uint64_t memory_policy_kept_tombstone_bytes(const struct kv *kv);

/* Leader only. Returns ERR_NO_MEMORY if the command must not be appended. */
enum error memory_policy_check_command(const struct kv *kv, const struct command *command);

#endif
