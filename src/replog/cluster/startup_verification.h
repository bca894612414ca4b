/*
 * startup_verification.h - keeps a node that has just started from believing the first peer that it meets. Pure.
 *
 * Raft doesn't tolerate a member that lies: whoever fools one member can take over the cluster. A node that was down
 * can be fooled, since admission.h can only go by the configuration in its files. That may still have a revoked key,
 * an old secret, or the Addresses policy. An empty node without credentials has nothing but addresses. So such a node first
 * asks everybody, and compares:
 *
 *     IDLE ──a peer says something────▶ COLLECTING ──all have reported, or a timeout──▶ CHECKING ──no dispute──▶ DONE
 *
 *   - COLLECTING: no configuration, removal notice, request to join or Raft message is used yet. The node waits for the
 *     configuration of each member that it can reach. That takes a few round trips, and at most the timeout.
 *   - CHECKING: a peer is used only if admission_decide would also admit it under each newer configuration that another
 *     peer has reported. That covers whatever was revoked meanwhile: a key, a secret, a token or an address. If peers
 *     disown each other in this way, the node can't tell which of them lie, and uses none while they are connected.
 *
 * An impostor must not be able to speak for the members that would contradict it. So until DONE, a node with a log admits
 * only pinned keys, each of which has one identity; other peers are rejected, and connect again. A node without a log has
 * no pinned keys, and counts the addresses that it has dialed: more of them must accept it than reject it.
 *
 * Independently, a restarted member is `stale` (admission_rules) until it knows a leader, or until every voter has either
 * reported or turned out to have an unknown key. In the second case nobody is left who could know a newer policy. There is
 * no timeout for this, since an attacker could wait for it.
 */
#ifndef CORACLE_REPLOG_CLUSTER_STARTUP_VERIFICATION_H
#define CORACLE_REPLOG_CLUSTER_STARTUP_VERIFICATION_H

#include "replog/peers/peer_identity.h"

enum verification_phase { VERIFICATION_IDLE, VERIFICATION_COLLECTING, VERIFICATION_CHECKING, VERIFICATION_DONE };

/* All 0 at a start. */
struct startup_verification {
    enum verification_phase phase;
    time_ns deadline;        /* of COLLECTING */
    bool has_logged_dispute; /* for the owner */
};

/* Returns true if this peer is subject to vetting. A node without a log needn't vet peers that have none either, nor
   those that have its secret. */
bool startup_verification_applies(const struct startup_verification *verification, const struct peer_identity *peer,
                                  bool has_log);
/* Enters COLLECTING if the phase is IDLE. */
void startup_verification_begin(struct startup_verification *verification, time_ns deadline);
/* Returns true if nothing may be used yet that this peer says, to which vetting applies. `rules` are this node's. */
bool startup_verification_blocks(const struct startup_verification *verification, const struct peer_survey *survey,
                                 const struct peer_identity *peer, const struct admission_rules *rules);
/* Returns true if it has entered the next phase. Then the peers have to be judged again. A node without a log never
   gets beyond CHECKING. */
bool startup_verification_advance(struct startup_verification *verification, const struct peer_survey *survey,
                                  const struct admission_rules *rules, time_ns now);
/* Returns true if no voter but `self` is left that could tell this member of a newer configuration. */
bool startup_verification_has_queried_all(const struct startup_verification *verification,
                                          const struct peer_survey *survey, const struct configuration *members,
                                          member_id self);

#endif
