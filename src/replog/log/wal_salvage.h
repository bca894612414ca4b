/*
 * wal_salvage.h - reads what is still readable in a damaged log, for `coracle backup --damaged`.
 *
 * wal_scan.h finds the entries that a member may rely on, and ends at the first damage that matters. The salvage takes
 * every entry that can be read, also after damage, and reports the indexes of the others. The segments are fed in the
 * order of their numbers, so that later batches replace what earlier ones wrote at the same indexes.
 *
 * An entry is whole if all its blocks are good, or if its chain value shows that it followed the previous entry. Other
 * entries that the bytes of damaged blocks seem to hold are kept as remains. Remains can show a person what was there,
 * and have no other use.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_SALVAGE_H
#define CORACLE_REPLOG_LOG_WAL_SALVAGE_H

#include "replog/log/wal_format.h"

struct wal_salvage;

/* Leaves out entries up to `base_index`, since a snapshot has them. */
struct wal_salvage *wal_salvage_new(uint64_t log_id, raft_index base_index);
void wal_salvage_free(struct wal_salvage *salvage);

/* Reads a segment from its whole file (borrowed). `name` has the numbers in the file's name; the segment's header isn't
   needed. */
void wal_salvage_segment(struct wal_salvage *salvage, struct wal_file name, struct bytes file);

struct wal_salvaged {
    struct entry *entry; /* owned by the salvage; NULL if nothing is known of it */
    bool whole;          /* if false, `entry` holds its remains */
};

/* Return the first and the last index that the log is known to have had, without what the base covers. If there are
   none, the last is below the first. */
raft_index wal_salvage_first_index(const struct wal_salvage *salvage);
raft_index wal_salvage_last_index(const struct wal_salvage *salvage);
/* Returns the entry at the index, which must be between these two. */
const struct wal_salvaged *wal_salvage_entry(const struct wal_salvage *salvage, raft_index index);
/* Returns the last index that is known to have been committed. Later entries may not have been acknowledged to
   anybody. */
raft_index wal_salvage_commit(const struct wal_salvage *salvage);
/* Returns the number of unreadable places after the last readable batch where a batch may have begun. If this isn't 0,
   the log may have had entries after the last index. */
uint64_t wal_salvage_lost_tail_blocks(const struct wal_salvage *salvage);

#endif
