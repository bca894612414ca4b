/*
 * ---- The verified log ----
 *
 * This part tracks entries rather than blocks. The verified log starts after the base, the snapshot's last entry. A
 * batch that continues the chain of a verified entry extends the log, after truncating it if necessary. The batch's
 * first index says what it replaces, and its chain value says what precedes it. So a valid batch vouches for the entire
 * log as of its writing, even if earlier blocks are corrupt.
 *
 *          base        anchor                      last
 *      ──────┤ … committed ├─── may be replaced ─────┤
 *
 * The anchor is the last entry that can't change: initially the base, later the last committed entry. Chain values
 * below it are discarded, so a batch that starts at or below the anchor can't be checked where it starts. Such batches
 * are followed as a side branch, which must match the anchor when it gets there. A side branch with another term at the
 * base's index was superseded by an installed snapshot, as was everything that continues it.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_PROOF_H
#define CORACLE_REPLOG_LOG_LOG_PROOF_H

#include "replog/log/log_batch.h"

struct wal_chain_link {
    raft_term term;
    uint32_t chain;
};

/* The branch on which the most recent batch or header ended. */
enum wal_chain_branch { BRANCH_VERIFIED, BRANCH_BELOW_ANCHOR, BRANCH_SUPERSEDED };

struct wal_chain {
    struct log_position base;
    struct log_position anchor;
    struct log_position last;
    enum wal_chain_branch branch;
    struct log_position side;     /* the end of the side branch, if `branch` is one */
    struct wal_chain_link *links; /* one for each entry in (anchor, last], starting at links[links_begin] */
    size_t links_begin;
    size_t links_end;
    size_t links_capacity;
};

enum wal_chain_verdict {
    CHAIN_APPENDS,     /* follows the last verified entry */
    CHAIN_TRUNCATES,   /* follows an earlier verified entry, and replaces the later ones */
    CHAIN_SIDE_BRANCH, /* below the anchor or superseded: verifies nothing, but implies no loss */
    CHAIN_REJECTED,
};

void wal_chain_init(struct wal_chain *log_chain, struct log_position base);
void wal_chain_free(struct wal_chain *log_chain);

/* Checks how a segment header connects to the verified log. A header alone never truncates the log. On rejection, sets
   *reason to a static string. */
enum wal_chain_verdict wal_chain_check_header(struct wal_chain *log_chain, const struct wal_segment_header *header,
                                              const char **reason);

/* Applies a batch to the verified log. After CHAIN_APPENDS or CHAIN_TRUNCATES, the log ends with this batch. */
enum wal_chain_verdict wal_chain_apply_batch(struct wal_chain *log_chain, const struct wal_batch *batch,
                                             const char **reason);

#endif
