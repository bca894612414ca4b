/*
 * membership_change.h - how the cluster's configuration changes (Raft dissertation, chapter 4).
 *
 * TERMS
 *
 *      configuration    the list of members (configuration.h); each one is a complete copy, stored in a log entry
 *      voter            a member that votes and counts toward quorums
 *      learner          a member that receives the log but doesn't vote (§4.2.1)
 *      joining member   a learner that the leader promotes automatically
 *      successor        a member that is replacing another one
 *      change request   add, remove, update or promote one member, raise the release, or set the admission policy
 *
 * THE STATES OF A MEMBER
 *
 *                       ┌──▶ JOINING ── started and caught up ──────────────┐
 *      (absent) ── add ─┤                                                   ├──▶ VOTER
 *                       └──▶ LEARNER ── started, caught up and promoted ────┘
 *
 *      any state ── remove ──▶ removed (its id is never reused)
 *
 * Only the initial members start as voters. Every later member starts without a vote, so that a quorum never depends on
 * a member that has no data yet.
 *
 * A removal revokes the member's key (join/admission.h), and the secret that signs auth tokens (kv/users.h). Its
 * machine keeps its certificate, the cluster secret, a JWT key and the password hashes (docs/design/security.md).
 *
 * PROCESSING A CHANGE
 *
 * 1. A change request travels like a command: it is proposed on the leader or forwarded to it, and gets one response
 *    (proposals.c). The request itself never enters the log.
 * 2. The leader defers the request while another change is uncommitted, and until it has committed an entry in its own
 *    term (raft_may_change_members).
 * 3. The leader authorizes and validates the request, and applies it to its latest configuration
 *    (member_change_prepare). It rejects a change that would remove the last voter with data. Unless the change is
 *    forced, it also rejects one that would leave no healthy quorum.
 * 4. The leader appends the resulting configuration. Each member uses it as soon as it is in its log, committed or not
 *    (§4.1), and reverts to the previous one if the entry is truncated (raft/effective_configuration.c).
 *
 * JOINING
 *
 * 1. An operator adds a joining member, which has a peer URL but no name yet, and usually a join token (join_token.h).
 * 2. The new node connects, is admitted (admission.h), and receives the configuration in the handshake. It finds its
 *    entry by join token or peer URL, and adopts that id (membership.h). A node that is admitted without an entry, such
 *    as by the cluster secret, is added by the member that it connected to.
 * 3. The leader replicates the log to the node, or first a snapshot. The node's name and key are registered with an
 *    update, after which the member counts as started.
 * 4. Once the member has caught up, the leader promotes it (learner_promotion.c).
 *
 * REPLACING A MEMBER: JOINT CONSENSUS
 *
 * A successor takes over its predecessor's vote in a single step. Suppose that D replaces C:
 *
 *      entry                          voters     a quorum is
 *      add D, with `replaces` = C     A B C      a majority of {A, B, C}
 *      promote D                      A B C D    a majority of {A, B, C}, and a majority of {A, B, D}
 *      remove C                       A B D      a majority of {A, B, D}
 *
 * The second configuration is a joint one (§4.3). C and D never count toward the same majority, so the quorum doesn't
 * grow: if C is dead, A and B are a quorum throughout. The leader removes C as soon as the promotion is committed. It
 * derives this from the configuration alone, so a new leader completes an interrupted replacement.
 *
 * WHY THIS IS SAFE
 *
 * Two leaders in one term, or two conflicting commits, would require two disjoint quorums. At most one change is
 * uncommitted at a time, so it is enough that every quorum of a configuration intersects every quorum of the next one:
 *
 * - An ordinary change adds or removes at most one voter, and majorities of two such sets always intersect (§4.1).
 * - A joint quorum contains a majority of the configuration before the promotion, and a majority of the one after the
 *   removal. So it intersects the quorums of both, in a cluster of any size.
 * - Any other change during joint consensus adds or removes one voter in both halves, so the first argument applies to
 *   each half.
 *
 * A new leader may not know of an uncommitted change from an earlier term. Committing an entry in its own term first
 * ensures that such a change can never be committed later.
 *
 * ENCODING
 *
 * A change request is an ENTRY_MEMBERSHIP entry (configuration.h). Its header has two bytes: the enum
 * member_change_kind, and `forced`. Its configuration holds only what is to change: one member, the release, or the
 * policy.
 */
#ifndef CORACLE_REPLOG_CORE_MEMBERSHIP_CHANGE_H
#define CORACLE_REPLOG_CORE_MEMBERSHIP_CHANGE_H

#include "replog/configuration/configuration.h"

enum member_change_kind {
    MEMBER_ADD = 1, /* as MEMBER_LEARNER or MEMBER_JOINING, never as a voter */
    MEMBER_REMOVE,  /* uses member.id */
    MEMBER_UPDATE,  /* sets the name, key, peer URLs or client URLs of member.id; empty fields are left unchanged */
    MEMBER_PROMOTE, /* uses member.id */
    MEMBERS_RAISE_RELEASE,
    MEMBERS_SET_POLICY, /* sets the admission policy, which can only get stricter, and the cluster secret */
};

struct member_change {
    enum member_change_kind kind;
    bool forced; /* apply the change even if it leaves no healthy quorum */
    struct configured_member member;
    uint32_t release;             /* for MEMBERS_RAISE_RELEASE */
    enum admission_policy policy; /* only for MEMBERS_SET_POLICY, as is secret_key */
    struct public_key secret_key;
};

/* Encodes the request as a new log entry, which the caller owns. The entry's identity field is left zero. */
struct entry *member_change_entry(const struct member_change *change);
/* Returns false if the entry isn't a valid change request. */
bool member_change_read(const struct entry *entry, struct member_change *out);

/*
 * Applies the change to `members`. A change adds or removes at most one voter (dissertation §4.1).
 *
 * Errors: ERR_MEMBER_EXISTS, ERR_SUCCESSOR_EXISTS, ERR_URL_IN_USE, ERR_TOO_MANY_MEMBERS, ERR_TOO_MANY_LEARNERS,
 * ERR_TOO_MANY_WITNESSES, ERR_NO_MEMBER, ERR_NOT_A_LEARNER, ERR_LEARNER_BEHIND (the member has never started),
 * ERR_REMOVED (the id belonged to a removed member), ERR_BAD_REQUEST (no peer URL, an invalid role, or a weaker
 * policy). After an error, `members` may be partly modified.
 */
enum error member_change_apply(const struct member_change *change, uint32_t learners_max,
                               struct configuration *members);

#endif
