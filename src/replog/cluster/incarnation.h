/*
 * incarnation.h - a member's life: one run of its process, from a start to its end.
 *
 * Each life has a number, the incarnation. No two lives share it, whatever happens to the member's disk and clock. The
 * upper half grows from life to life, so that a repeated command of an older life is recognised
 * (replog/command_sessions.h). The lower half is random. So two lives differ even if both continue from the same files,
 * for example if a copy of the files runs beside the original.
 */
#ifndef CORACLE_REPLOG_CLUSTER_INCARNATION_H
#define CORACLE_REPLOG_CLUSTER_INCARNATION_H

#include "base/types.h"

/* The knowledge that a member has about a life. */
struct incarnation_record {
    uint64_t incarnation;  /* 0 if nothing is known */
    raft_term term;        /* the highest term in which the member durably was */
    raft_term last_term;   /* the last entry that the member durably had in that term: its term; 0 if none is known */
    raft_index last_index; /* and its index */
};

#define INCARNATION_RANDOM_BITS 32u

/* Returns the incarnation that follows `previous` (0 if there was none). `random` can be any number. The clock is only
   needed for a member whose disk was wiped: its next incarnation must not be below its earlier ones. */
static inline uint64_t incarnation_next(uint64_t previous, uint64_t wall_clock_s, uint64_t random)
{
    uint64_t order = (previous >> INCARNATION_RANDOM_BITS) + 1;
    if (order < wall_clock_s) order = wall_clock_s;
    return order << INCARNATION_RANDOM_BITS | random >> (64 - INCARNATION_RANDOM_BITS);
}

/* All of these bits are set if the process was started with a one-time setting (recovery/recovery.h). Release 0.4
   chose them at random, so one bit would not do. */
#define INCARNATION_FORCED_BITS UINT64_C(0xff)

static inline bool incarnation_is_forced(uint64_t incarnation)
{
    return (incarnation & INCARNATION_FORCED_BITS) == INCARNATION_FORCED_BITS;
}

static inline uint64_t incarnation_set_forced(uint64_t incarnation, bool forced)
{
    return forced ? incarnation | INCARNATION_FORCED_BITS : incarnation - incarnation_is_forced(incarnation);
}

/* Returns true if a log that ends with the first entry is more up to date than a log that ends with the second one. */
static inline bool incarnation_log_is_newer(raft_term last_term, raft_index last_index, raft_term than_term,
                                            raft_index than_index)
{
    return last_term != than_term ? last_term > than_term : last_index > than_index;
}

#endif
