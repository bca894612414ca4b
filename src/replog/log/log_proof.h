/*
 * log_proof.h - determines which entries are proven to be in the log, while a scan reads it batch by batch. wal_scan.h
 * is about blocks, this header is about entries.
 *
 * The proven log begins after the base (the snapshot's last entry). A batch that continues the chain of an entry in the
 * proven log extends it, and may cut it first. A batch's first index says what it replaces, and its chain says what it
 * follows. So a batch proves the whole log as it was when the batch was written, even if something before it is
 * damaged.
 *
 *         base        anchor                      last
 *     ──────┤ … committed ├─── may be replaced ─────┤
 *
 * The anchor is the last entry that nothing may change: first the base, later the last committed entry. Batches that
 * begin at or below the anchor can't be checked where they begin, since the entries before them are forgotten. The scan
 * follows them *beside* the log, and they must agree with the anchor when they reach it. If a batch has another term at
 * the base's index, an installed snapshot has refuted the batch and everything that continues it.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_PROOF_H
#define CORACLE_REPLOG_LOG_LOG_PROOF_H

#include "replog/log/log_batch.h"

struct wal_chain_link {
    raft_term term;
    uint32_t chain;
};

/* Where the last batch or header ended: on the proven log, before the anchor, or on a branch that is refuted. */
enum wal_chain_branch { BRANCH_VERIFIED, BRANCH_BELOW_ANCHOR, BRANCH_SUPERSEDED };

struct wal_chain {
    struct log_position base;
    struct log_position anchor;
    struct log_position last;
    enum wal_chain_branch branch;
    struct log_position side;     /* the end of the branch, unless it is the proven log */
    struct wal_chain_link *links; /* of the entries in (anchor, last], from links[links_begin] on */
    size_t links_begin;
    size_t links_end;
    size_t links_capacity;
};

enum wal_chain_verdict {
    CHAIN_APPENDS,     /* continues after the last entry */
    CHAIN_TRUNCATES,   /* continues after an earlier entry */
    CHAIN_SIDE_BRANCH, /* before the anchor, or on a refuted branch: proves nothing, and nothing is lost */
    CHAIN_REJECTED,
};

void wal_chain_init(struct wal_chain *log_chain, struct log_position base);
void wal_chain_free(struct wal_chain *log_chain);

/* Takes in what a segment's header says about the log before the segment. Only a batch cuts the log. If the header is
   refused, *reason (static) says why. */
enum wal_chain_verdict wal_chain_check_header(struct wal_chain *log_chain, const struct wal_segment_header *header,
                                              const char **reason);

/* Takes a batch into the log. If the verdict is CONTINUES or CUTS, the log now ends with the batch. */
enum wal_chain_verdict wal_chain_apply_batch(struct wal_chain *log_chain, const struct wal_batch *batch,
                                             const char **reason);

#endif
