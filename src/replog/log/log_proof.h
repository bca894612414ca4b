/*
 * log_proof.h - determines which entries are proven to be in the log, while a scan reads it batch by batch. log_scan.h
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

struct log_position {
    raft_index index;
    raft_term term;
    uint32_t chain;
};

struct log_proof_link {
    raft_term term;
    uint32_t chain;
};

/* Where the last batch or header ended: on the proven log, before the anchor, or on a branch that is refuted. */
enum log_proof_branch { LOG_BRANCH_PROVEN, LOG_BRANCH_BEFORE, LOG_BRANCH_REFUTED };

struct log_proof {
    struct log_position base;
    struct log_position anchor;
    struct log_position last;
    enum log_proof_branch branch;
    struct log_position beside;   /* the end of the branch, unless it is the proven log */
    struct log_proof_link *links; /* of the entries in (anchor, last], from links[links_begin] on */
    size_t links_begin;
    size_t links_end;
    size_t links_capacity;
};

enum log_proof_verdict {
    LOG_PROOF_CONTINUES, /* continues after the last entry */
    LOG_PROOF_CUTS,      /* continues after an earlier entry */
    LOG_PROOF_BESIDE,    /* before the anchor, or on a refuted branch: proves nothing, and nothing is lost */
    LOG_PROOF_REJECTED,
};

void log_proof_init(struct log_proof *proof, struct log_position base);
void log_proof_free(struct log_proof *proof);

/* Takes in what a segment's header says about the log before the segment. Only a batch cuts the log. If the header is
   refused, *reason (static) says why. */
enum log_proof_verdict log_proof_header(struct log_proof *proof, const struct log_segment_header *header,
                                        const char **reason);

/* Takes a batch into the log. If the verdict is CONTINUES or CUTS, the log now ends with the batch. */
enum log_proof_verdict log_proof_batch(struct log_proof *proof, const struct log_batch *batch, const char **reason);

#endif
