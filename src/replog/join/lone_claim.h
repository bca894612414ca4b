/*
 * lone_claim.h - decides whether a peer refutes a sole voter's claim to be the whole cluster. Pure.
 *
 * A member that is alone needs nobody's vote, so nothing tells it that its disk was wiped, or rolled back to a time
 * before the others joined. It would stay a second cluster, and both would acknowledge writes. Its old peers keep
 * dialing it, though, and two kinds of call refute the claim:
 *
 * 1. A member of the same cluster and fork has a newer committed configuration. That is proof, since nothing commits
 *    without the sole voter.
 * 2. A caller with a log dials this node by its name. A wiped disk leaves no proof, so that is only the caller's word.
 *    It counts only against a cluster that this node has created on an empty disk, and that never had another member.
 *    A restore or a fork is a person's choice, and old members that boot later must not undo it.
 *
 * A refuted member that still listens, at its first start on copied files, can learn the newer configuration, and catch
 * up like any member with a stale disk. Any other may have acknowledged writes that the others lack, even if it hasn't
 * campaigned since its last restart, and only a person can choose between the two histories. So it stops serving, saves
 * that (raft_state.is_disputed), and changes nothing else. A fork (recovery/fork.h) ends the dispute in favor of its
 * data, and an empty directory in favor of the others'.
 *
 * No timer decides any of this. Listening at the start (membership.h) only makes the stop rare.
 *
 * The transcripts are in second_cluster*.txt.
 */
#ifndef CORACLE_REPLOG_JOIN_LONE_CLAIM_H
#define CORACLE_REPLOG_JOIN_LONE_CLAIM_H

#include "replog/files/raft_state.h"
#include "replog/join/admission.h"
#include "replog/peers/peer_identity.h"

/* Returns true if this member has a log, and is the only voter in it. */
bool lone_claim_is_made(const struct admission_rules *rules, const struct raft_state *state);

/* Returns true if the Hello says what rule 1 needs, whether or not its sender can prove that. The two must exchange no
   Raft message: this member's entries would conflict with committed ones, and the peer would stop as diverged. */
bool lone_claim_is_contradicted(const struct admission_rules *rules, const struct raft_state *state,
                                const struct peer_hello *hello);

/* Rule 1. The peer is admitted, and has sent its Hello. */
bool lone_claim_is_refuted_by_peer(const struct admission_rules *rules, const struct raft_state *state,
                                   const struct peer_identity *peer);

/* Rule 2. The caller needn't be admitted, since this node has forgotten all keys. */
bool lone_claim_is_refuted_by_caller(const struct admission_rules *rules, const struct raft_state *state,
                                     const struct admission_evidence *evidence);

#endif
