/*
 * The log as Raft sees it: which entries exist, which are cached in memory, and which are durable.
 *
 *         first_index        cache_first            durable      last_index
 *      …  |  on disk only    |  on disk and in memory  |  in memory  |
 *
 * Invariants: first_index <= cache_first <= last_index + 1; durable_index <= last_index; every entry after min(applied,
 * durable) is in memory. Terms are run-length encoded, and known from first_index - 1 on.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_LOG_H
#define CORACLE_REPLOG_RAFT_RAFT_LOG_H

#include "base/types.h"
#include "replog/log/entry.h"

/* Entries from first_index to the next run's first index - 1 have this term. */
struct raft_term_run {
    raft_index first_index;
    raft_term term;
};

struct raft_log {
    struct entry **entries; /* the entries in memory, [cache_first, last_index], begin at entries[head] */
    size_t head, count, capacity;
    raft_index first_index;
    raft_index cache_first;
    raft_index last_index;
    uint32_t cache_base_chain; /* chain value of the entry before cache_first */
    uint64_t cached_bytes;

    struct raft_term_run *runs; /* the first one begins at first_index - 1 */
    size_t run_count, run_capacity;

    /* Durability: one write at a time, each with its own number (contract rule 6). */
    raft_index durable_index;
    uint64_t undurable_bytes;   /* of the entries after durable_index */
    raft_index unwritten_first; /* entries from this index on aren't in any write yet */
    uint64_t write_number;      /* of the last write issued */
    bool write_pending;
    raft_index write_last; /* the last entry that the pending write makes durable; a truncation lowers it */
};

/* Initializes an empty log that follows the entry (index, term, chain). All three are 0 for a new cluster. */
void raft_log_init(struct raft_log *log, raft_index index, raft_term term, uint32_t chain);
void raft_log_free(struct raft_log *log);
/* Removes all entries, and restarts the log after (index, term, chain). The completion of a pending write is
   ignored. */
void raft_log_reset(struct raft_log *log, raft_index index, raft_term term, uint32_t chain);

/* Marks all entries as durable, because they were read from disk. */
void raft_log_recovered(struct raft_log *log);

/* Returns the term of the entry at `index`, which may be first_index - 1, or 0 outside of the log. */
raft_term raft_log_term(const struct raft_log *log, raft_index index);
static inline raft_term raft_log_last_term(const struct raft_log *log)
{
    return raft_log_term(log, log->last_index);
}
/* Returns the chain value of the entry at `index`, from cache_first - 1 to last_index. */
uint32_t raft_log_chain(const struct raft_log *log, raft_index index);
/* Returns the largest index that is at most `index` and whose term is at most `term`, but at least first_index - 1. */
raft_index raft_log_last_at_most(const struct raft_log *log, raft_index index, raft_term term);

/* Returns an entry in memory; borrowed. */
struct entry *raft_log_entry(const struct raft_log *log, raft_index index);

/* Returns how many entries from `first` on fit into `bytes_max`, at least one if there is one. *bytes is their size. */
uint32_t raft_log_count_that_fits(const struct raft_log *log, raft_index first, uint64_t bytes_max, uint64_t *bytes);

/* Adds the next entry (moved); its index must be last_index + 1. */
void raft_log_append(struct raft_log *log, struct entry *entry);
/* Removes all entries from `index` on, which must be in memory. */
void raft_log_truncate(struct raft_log *log, raft_index index);
/* Evicts entries from memory, oldest first, until they use at most `bytes_max`. Never evicts an entry after `limit`. */
void raft_log_evict(struct raft_log *log, raft_index limit, uint64_t bytes_max);
/* Removes all entries before `index`. */
void raft_log_remove_before(struct raft_log *log, raft_index index);

/* Completes the pending write if `number` is its number. Returns true if the durable index moved. */
bool raft_log_written(struct raft_log *log, uint64_t number);

#endif
