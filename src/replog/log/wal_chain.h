/*
 * wal_chain.h - the log that a scan of the WAL has verified so far (wal_scan.h). It does no I/O.
 *
 * The chain tracks entries rather than blocks. The verified log starts after the base, the snapshot's last entry. A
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
#ifndef CORACLE_REPLOG_LOG_WAL_CHAIN_H
#define CORACLE_REPLOG_LOG_WAL_CHAIN_H

#include "replog/log/wal_format.h"

struct wal_chain_link {
    raft_term term;
    uint32_t chain;
};

/* Where the most recently scanned batch or segment header ended: on the verified log, or on one of two kinds of side
   branch (see above). */
enum wal_chain_branch { BRANCH_VERIFIED, BRANCH_BELOW_ANCHOR, BRANCH_SUPERSEDED };

/* Callers may read `base`, `last`, `branch` and `side`. Only wal_chain.c changes any field. */
struct wal_chain {
    struct log_position base;
    struct log_position anchor;
    struct log_position last;
    enum wal_chain_branch branch;
    struct log_position side;     /* the last entry of the side branch; unused if `branch` is BRANCH_VERIFIED */
    struct wal_chain_link *links; /* one for each entry in (anchor, last], starting at links[links_begin] */
    size_t links_begin;
    size_t links_end;
    size_t links_capacity;
};

enum wal_chain_verdict {
    CHAIN_APPENDS,   /* follows the last verified entry */
    CHAIN_TRUNCATES, /* follows an earlier verified entry, and replaces the later ones */
    /* The batch or header precedes the anchor, or was superseded by a snapshot. It is ignored, and doesn't indicate
       lost entries. */
    CHAIN_SIDE_BRANCH,
    CHAIN_REJECTED,
};

/* Begins an empty log after `base`. Release its memory with wal_chain_free. */
void wal_chain_init(struct wal_chain *log_chain, struct log_position base);
void wal_chain_free(struct wal_chain *log_chain);

/* Checks how a segment header connects to the verified log. A header alone never truncates the log. On rejection, sets
   *reason to a static string. */
enum wal_chain_verdict wal_chain_check_header(struct wal_chain *log_chain, const struct wal_segment_header *header,
                                              const char **reason);
/* Applies a batch of at least one entry to the verified log. After CHAIN_APPENDS or CHAIN_TRUNCATES, the log ends with
   this batch. On rejection, sets *reason to a static string. */
enum wal_chain_verdict wal_chain_apply_batch(struct wal_chain *log_chain, const struct wal_batch *batch,
                                             const char **reason);

#endif
