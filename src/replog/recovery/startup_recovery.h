/*
 * startup_recovery.h - startup recovery: what a node does about its files before it sends its first message.
 *
 * Raft assumes that a member never loses its term, its vote, or an entry that it has acknowledged. Real disks break
 * that assumption. Recovery decides whether the member can have lost any of them, and if so, keeps it out of quorums
 * until its peers have repaired it. Repairing from peers, rather than truncating or crashing, follows Alagappan et al.,
 * "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018). docs/design/recovery.md has the operator's view.
 *
 * TERMS
 *
 *    torn        A crash interrupted the last WAL write. It was never acknowledged, so nothing is lost (wal_scan.h).
 *    uncertain   The WAL is corrupt or incomplete, so acknowledged entries may be lost.
 *    extent      The term and index of the last entry that the member ever had. It may be unknown.
 *    recovering  The member's state while it may have lost something (raft.h, 'Recovering').
 *    suspected   Recovering without proof of a loss. It may vote if all voters do (raft.h, 'Suspected').
 *    sole voter  A member of a cluster with no other voter.
 *
 * SEQUENCE
 *
 *      lock ──▶ raft state ──▶ new incarnation ──▶ snapshot ──▶ WAL ──▶ recovering? ──▶ connect to peers
 *               └─── startup_recover_state ───┘    └───── startup_recover_log ─────┘
 *
 * Each of the two steps first has the files judged (inspection.h), and only then changes them. Whether the node may
 * start at all is decided in start_decision.h.
 *
 * Everything runs synchronously on the core thread. Reads bypass the page cache, which after a failed fsync can show
 * data that isn't on disk. Whatever is kept is synced again, since the previous process may have died before its fsync.
 *
 * DECISIONS
 *
 *    found on disk                            with other voters                  as the sole voter
 *    no files                                 bootstrap or join                  bootstrap
 *    clean or torn WAL                        continue                           continue
 *    one bad slot in a two-slot file          continue; rewrite the slot         continue; rewrite the slot
 *    raft state lost                          recovering; votes unknown          continue
 *    raft state and WAL metadata lost         rejoin as if wiped                 fail to start
 *    uncertain WAL                            recovering                         fail to start
 *    snapshot lost                            recovering if the WAL lacks its    fail to start if no valid
 *                                             entries                            snapshot is left
 *    restored, but the snapshot is missing    fail to start                      fail to start
 *    files copied while the member ran        suspected; truncate at a gap       the same, and so it jumps (raft.h)
 *
 * Files that an operator has marked as rolled back count as such a copy (inspection.h). Without that marker, a wiped or
 * rolled-back disk looks healthy, so it is detected later, in the handshake with the peers (stale_disk.h).
 *
 * WHY THIS IS SAFE
 *
 * A recovering member doesn't campaign, and its acknowledgments count toward no quorum. It votes only for a candidate
 * whose log reaches its own former extent, and not at all if that is unknown. So it can't help elect a leader that
 * lacks a committed entry. It recovers once it durably has the log up to a read index confirmed by a quorum without it.
 * By Leader Completeness, that index covers every committed entry that it can have acknowledged. If its votes are lost
 * too, it first learns every peer's term, and votes only in later terms.
 *
 * The recovering flag is saved in the raft state before the snapshots or the WAL are changed, so a crash during the
 * repair can't make the member look healthy. If no quorum is left to catch up from, an operator forks one member (fork.h).
 */
#ifndef CORACLE_REPLOG_RECOVERY_STARTUP_RECOVERY_H
#define CORACLE_REPLOG_RECOVERY_STARTUP_RECOVERY_H

#include "base/logger.h"
#include "replog/configuration/member_config.h"
#include "replog/files/raft_state.h"
#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption_repair.h"
#include "replog/snapshot/snapshot_store.h"

struct startup {
    const struct member_config *config;
    const struct configuration *members; /* the configuration at the start of the log, if there is no snapshot */
    const struct member_ports *ports;
    struct state_file *state_file;
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct corruption_counts *corruption; /* updated with the corruption found */
    const struct replog_machine *functions;
    void *machine; /* the state machine for the new replog */
    /* Set by startup_recover_state: */
    uint64_t file_identity_before;
    bool was_stopped;         /* the previous run has ended with a clean stop */
    bool listens_alone;       /* see raft_config */
    bool is_fork_interrupted; /* set by startup_recover_log */
};

/* Returns true if the operator has asked for a fork at this start (fork.h). */
static inline bool startup_wants_fork(const struct member_config *config, const struct raft_state *state)
{
    return config->fork_requested || (config->force_new_cluster && !state->had_force_flag);
}

/*
 * Loads or creates the raft state, and durably starts a new incarnation. If the state is corrupt, or missing although
 * other files exist, it is rebuilt from the identity in the WAL metadata. If that is lost too, the node waits to join a
 * cluster that the others have bootstrapped.
 *
 * Errors, described in `text`: ERR_CORRUPT_FILE if both are lost and there are no other members (no file is changed);
 * ERR_CONFIG if the files contradict the configuration, for example by belonging to another node; ERR_REMOVED if this
 * member was removed from its cluster; ERR_BAD_VERSION if member_config_is_compatible rejects the cluster (no file is changed);
 * and I/O errors.
 */
enum error startup_recover_state(struct startup *startup, struct raft_state *state, char text[static ERROR_TEXT_BYTES]);

/* Call it if the start fails before the member has sent a message or written an entry. It restores the record of a clean
   stop, without which a later move would be taken for a live copy. */
void startup_abandon(const struct startup *startup);

/*
 * Loads the snapshot and replays the WAL into a new replog, which the caller owns (*out). If entries may be lost,
 * durably sets state->recovering before returning. Errors, described in `text`: ERR_CORRUPT_FILE if entries may be lost
 * and there is no other voter (the snapshots and the WAL aren't changed); ERR_BAD_VERSION; and I/O errors.
 */
enum error startup_recover_log(struct startup *startup, struct raft_state *state, struct replog **out,
                               char text[static ERROR_TEXT_BYTES]);

#endif
