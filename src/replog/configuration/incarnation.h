/*
 * incarnation.h - an incarnation is one run of a member's process, identified by a 64-bit number.
 *
 * No two runs share a number, whatever happens to the member's disk and clock. The upper half increases with each
 * incarnation, so that a duplicate command from an older one is recognized (replog/core/dedup.h). The lower half
 * is random, so that two runs differ even if they start from the same files, such as an original and a copy.
 */
#ifndef CORACLE_REPLOG_CONFIGURATION_INCARNATION_H
#define CORACLE_REPLOG_CONFIGURATION_INCARNATION_H

#include "base/types.h"

/* What is known about one incarnation of a member, that is, one run of its process. */
struct incarnation_record {
    uint64_t incarnation;  /* 0 if nothing is known */
    raft_term term;        /* the highest term that the member has persisted */
    raft_term last_term;   /* the term of the entry at last_index; 0 if unknown */
    raft_index last_index; /* the last entry that the member had persisted while in `term` */
};

#define INCARNATION_RANDOM_BITS 32u

/* Returns the incarnation number for the next run of the process. `previous` is the last number, or 0 if there was
   none. `random` can be any number. The wall clock matters only after a disk was wiped: it keeps the new number above
   the forgotten earlier ones. */
static inline uint64_t incarnation_next(uint64_t previous, uint64_t wall_clock_s, uint64_t random)
{
    uint64_t order = (previous >> INCARNATION_RANDOM_BITS) + 1;
    if (order < wall_clock_s) order = wall_clock_s;
    return order << INCARNATION_RANDOM_BITS | random >> (64 - INCARNATION_RANDOM_BITS);
}

/* Returns true if a log that ends at (last_term, last_index) is more up to date than one that ends at (than_term,
   than_index). */
static inline bool incarnation_log_is_newer(raft_term last_term, raft_index last_index, raft_term than_term,
                                            raft_index than_index)
{
    return last_term != than_term ? last_term > than_term : last_index > than_index;
}

#endif
