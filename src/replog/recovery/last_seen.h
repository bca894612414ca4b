/*
 * last_seen.h - the exchange of LastSeen messages, with which a handshake ends. Each side tells the other what it last
 * saw of it, and checks its own disk against what it is told. stale_disk.h says why, and has the rule.
 *
 * A record of a peer is replaced only after that peer has confirmed that it has checked its disk against it. So a crash
 * at any point can't destroy the evidence of a stale disk. Compare restart.txt and rolled_back_disk.txt in
 * test/unit/replog/node_scripts.
 */
#ifndef CORACLE_REPLOG_RECOVERY_LAST_SEEN_H
#define CORACLE_REPLOG_RECOVERY_LAST_SEEN_H

#include "replog/core/replog.h"
#include "replog/files/raft_state_file.h"
#include "replog/peers/peer_identity.h"

/* The caller sets the pointers, which are borrowed, and zeroes the other fields. */
struct last_seen_exchange {
    struct raft_state *state;
    const struct state_file *state_file;

    /* The term and last entry that were on disk when this process opened its log, and its incarnation then. */
    struct incarnation_record files;
    /* This member's disk might lack state from its incarnations up to this number. The member has already entered
       recovery, which restores that state, so these incarnations needn't trigger another recovery. */
    uint64_t accounted_for;
    /* For each peer: the incarnation of this member that the peer last saw. It is recorded once this member has checked
       its disk against the peer's report. */
    struct {
        member_id peer;
        uint64_t incarnation;
    } compared[RAFT_STATE_OTHERS_MAX];
    uint32_t compared_count;
};

/* Records what the disk holds. Call it after the WAL is replayed, and before the first replog_step. */
void last_seen_open_log(struct last_seen_exchange *exchange, const struct replog *replog);

/* Returns the message for `receiver`. It reveals only an incarnation and a term that are on disk (durability rule 1 in
   raft/raft.h). `replog` may be NULL. */
struct peer_last_seen last_seen_build(struct last_seen_exchange *exchange, member_id receiver,
                                      const struct replog *replog);

/* The result of checking a peer's LastSeen message for signs that this member's disk is stale (rolled back). */
struct last_seen_comparison {
    bool is_complete; /* each side has saved the other's incarnation number to disk */
    bool save;        /* the Raft state has changed, and must be saved */
    /* True if the peer remembers something about this member that this member's disk doesn't record: an incarnation, a
       term or log entries. This member must then switch to an incarnation number above `known_incarnation`. If
       `forgotten` isn't NULL, it describes what was lost, and this member must also enter recovery as if its disk had
       been wiped. */
    bool needs_new_incarnation;
    uint64_t known_incarnation;
    const char *forgotten;
};
struct last_seen_comparison last_seen_compare(struct last_seen_exchange *exchange, const struct peer_identity *peer,
                                              const struct replog *replog);
/* Updates the incarnation records in exchange->state. Call this before the state is saved. */
void last_seen_update_records(struct last_seen_exchange *exchange, const struct replog *replog);

#endif
