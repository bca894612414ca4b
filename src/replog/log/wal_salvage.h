/*
 * wal_salvage.h - best-effort extraction of entries from a corrupt WAL, for `coracle backup --allow-corrupt`.
 *
 * Recovery (wal_scan.h) returns only entries that a member can rely on. Salvage returns every readable entry, including
 * those after corruption, and reports which indexes are lost. Feed the segments in ascending order, so that later
 * batches replace earlier ones at the same indexes.
 *
 * An entry is intact if all its blocks are good, or if its chain value verifies against the previous entry. Anything
 * else that looks like an entry is kept as a fragment. Fragments are only for showing to an operator, and must never be
 * applied. In a compressed batch, a corrupt block may also destroy the rest of that batch.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_SALVAGE_H
#define CORACLE_REPLOG_LOG_WAL_SALVAGE_H

#include "replog/log/wal_format.h"

struct wal_salvage;

/* Starts salvaging a WAL. Entries up to `base_index` are ignored, because a snapshot covers them. */
struct wal_salvage *wal_salvage_new(uint64_t log_id, raft_index base_index);
void wal_salvage_free(struct wal_salvage *salvage);

/* Salvages one segment. `file` is the file's entire content (borrowed), and `name` is its parsed file name. The segment
   header isn't needed. */
void wal_salvage_segment(struct wal_salvage *salvage, struct wal_file name, struct bytes file);

struct wal_salvaged {
    struct entry *entry; /* owned by struct wal_salvage; NULL if nothing was found */
    bool whole;          /* true if `entry` is intact, false if it is a fragment */
};

/* These return the first and the last index after `base_index` that the WAL is known to have contained. If there are no
   such entries, the last index is below the first. */
raft_index wal_salvage_first_index(const struct wal_salvage *salvage);
raft_index wal_salvage_last_index(const struct wal_salvage *salvage);
/* Returns what was salvaged at `index`, which must be between wal_salvage_first_index and wal_salvage_last_index. */
const struct wal_salvaged *wal_salvage_entry(const struct wal_salvage *salvage, raft_index index);
/* Returns the highest index known to be committed. Later entries may never have been acknowledged to a client. */
raft_index wal_salvage_commit(const struct wal_salvage *salvage);

#endif
