/*
 * membership_change.h - a request to change the members: add, remove, change or promote one, raise the
 * release, or set the admission policy.
 *
 * A request travels like a command: it is proposed by this member or forwarded to the leader, once, and gets one answer
 * (proposals.c). The leader makes the next configuration from the request, and puts that into the log, or it refuses.
 * So a configuration in the log never depends on earlier ones. A request waits while another change is under way.
 *
 * An operator adds a member without a name. The new node finds itself in the configuration (membership.h), starts, and
 * asks for its name to be entered (member_peers.c). Then it can get the vote
 * (learner_promotion.c).
 *
 * As an entry (configuration.h), a request has a head of two bytes, the enum member_change_kind and `forced`, and a
 * configuration that has only what is to change: the one member, the release, or the policy.
*/
#ifndef CORACLE_REPLOG_CLUSTER_MEMBERSHIP_CHANGE_H
#define CORACLE_REPLOG_CLUSTER_MEMBERSHIP_CHANGE_H

#include "replog/cluster/configuration.h"

enum member_change_kind {
    MEMBER_ADD = 1, /* as a learner or a joining member; future voters begin as joining members */
    MEMBER_REMOVE,  /* id */
    MEMBER_UPDATE,  /* id, and a name, a key, peer URLs or client URLs; empty fields stay unchanged */
    MEMBER_PROMOTE, /* id */
    MEMBERS_RAISE_RELEASE,
    MEMBERS_SET_POLICY, /* never loosens the policy; replaces or removes the secret */
};

struct member_change {
    enum member_change_kind kind;
    bool forced; /* even if the remaining members can't go on by themselves */
    struct configured_member member;
    uint32_t release;             /* for MEMBERS_RAISE_RELEASE */
    enum admission_policy policy; /* for MEMBERS_SET_POLICY, as is the next */
    struct public_key secret_key;
};

/* Returns the request as a new entry, without identity. */
struct entry *member_change_entry(const struct member_change *change);
/* Returns false if the entry isn't such a request. */
bool member_change_read(const struct entry *entry, struct member_change *out);

/*
 * Applies the change to `members`. Errors: ERR_MEMBER_EXISTS, ERR_SUCCESSOR_EXISTS, ERR_URL_IN_USE,
 * ERR_TOO_MANY_MEMBERS, ERR_TOO_MANY_LEARNERS, ERR_TOO_MANY_WITNESSES, ERR_NO_MEMBER, ERR_NOT_A_LEARNER, ERR_REMOVED (the id belonged to a
 * removed member), ERR_BAD_REQUEST (no peer URL). After an error, `members` may be partly changed.
 * A change adds or removes at most one voter (dissertation §4.1).
 */
enum error member_change_apply(const struct member_change *change, uint32_t learners_max,
                               struct configuration *members);

#endif
