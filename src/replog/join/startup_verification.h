/*
 * startup_verification.h - keeps a node that has just started from trusting the first peer that it connects to. Pure.
 *
 * Raft isn't Byzantine fault tolerant: an attacker who deceives one member can take over the cluster. A restarted node
 * is vulnerable, because admission.h can only use the configuration on its disk, which may still contain a revoked key,
 * an old cluster secret, or the ADDRESSES policy. An empty node without credentials can rely only on addresses. So such
 * a node first queries all peers, and cross-checks their responses:
 *
 *      IDLE ──first peer──▶ COLLECTING ──all have reported, or timeout──▶ CHECKING ──no dispute──▶ DONE
 *
 * - COLLECTING: the node acts on no configuration, removal notice, join request or Raft message. It waits for the
 *   configuration of each reachable member. That takes a few round trips, and at most the timeout.
 * - CHECKING: a peer is trusted only if admission_decide would also admit it under every newer configuration that
 *   another peer has reported. This catches any key, cluster secret, join token or address that was revoked in the
 *   meantime. If peers dispute each other, the node can't know which one is lying, and trusts none of them.
 *
 * A node with a log keeps each voter's last report, so a dispute doesn't end because one side has fallen silent. It ends
 * with a restart, and never by a vote, which revoked keys could win. Only voters' reports count.
 *
 * An impostor must not be able to impersonate the members that would contradict it. So until DONE, a node with a log
 * admits only pinned keys, each of which maps to one identity. Other peers are rejected, and reconnect later. A node
 * without a log has no pinned keys, so it can only compare the reports of the peers that are connected. A peer that
 * rejects it has no say, because that may be a removed member which keeps running.
 *
 * Independently of these phases, a restarted member is `stale` (admission_rules) until it knows a leader, or until
 * every voter has reported its configuration. This state has no timeout, since an attacker could simply wait for it.
 */
#ifndef CORACLE_REPLOG_JOIN_STARTUP_VERIFICATION_H
#define CORACLE_REPLOG_JOIN_STARTUP_VERIFICATION_H

#include "replog/join/admission.h"
#include "replog/peers/peer_identity.h"

enum verification_phase { VERIFICATION_IDLE, VERIFICATION_COLLECTING, VERIFICATION_CHECKING, VERIFICATION_DONE };

/* Zero-initialize at startup, and release with startup_verification_free. */
struct startup_verification {
    struct voter_report *reports[MEMBERS_MAX]; /* the last one of each voter; unused ones are NULL */
    bool disputed;                             /* voters contradict each other, so that CHECKING can't end */
    enum verification_phase phase;
    struct timer timeout;  /* of the COLLECTING phase */
    bool has_blocked_long; /* not used by this module; the caller notes that a peer stayed blocked after the timeout */
};

/* Returns true if this peer must be cross-checked against the other peers before it is trusted. If this node has no
   log, two kinds of peer are exempt: those that aren't in a cluster either, and those that have shown that they know
   this node's cluster secret. */
bool startup_verification_applies(const struct startup_verification *verification, const struct peer_identity *peer,
                                  bool has_log);
/* Enters COLLECTING if the phase is IDLE. */
void startup_verification_begin(struct startup_verification *verification, time_ns deadline);
void startup_verification_free(struct startup_verification *verification);
/* Keeps a copy of the peer's configuration, if the peer is a voter. */
void startup_verification_record(struct startup_verification *verification, const struct peer_identity *peer,
                                 const struct admission_rules *rules);
/* While CHECKING, removes a report whose sender nobody disputes, and copies it to `out`. The caller must adopt it.
   Returns false if there is none. */
bool startup_verification_take_news(struct startup_verification *verification, const struct admission_rules *rules,
                                    struct configuration *out);
/* Returns true if this node must still ignore the peer's messages. Call it only if startup_verification_applies returns
   true for the peer. `rules` are this node's own admission rules. */
bool startup_verification_blocks(const struct startup_verification *verification, const struct peer_survey *survey,
                                 const struct peer_identity *peer, const struct admission_rules *rules);
/* Advances to the next phase if possible. Call it once startup_verification_take_news has nothing left. Returns true if the phase changed, in which case the caller must reevaluate
   all peers. A node without a log never gets past CHECKING. */
bool startup_verification_advance(struct startup_verification *verification, const struct peer_survey *survey,
                                  const struct admission_rules *rules, time_ns now);
/* Returns true if every voter other than `self` has reported its configuration. A restored voter whose key isn't pinned
   yet can't report before it is admitted, so it is enough that a node responds at its address. */
bool startup_verification_has_queried_all(const struct startup_verification *verification,
                                          const struct peer_survey *survey, const struct configuration *members,
                                          member_id self);

#endif
