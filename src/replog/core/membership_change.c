#include "replog/core/membership_change.h"

#include <inttypes.h>

#include "base/probe.h"
#include "base/types.h"
#include "replog/core/replog_internal.h"

/* The leader can't process the membership change yet. The member that proposed the change queues and retries it,
   exactly as if there were no leader. */
#define CHANGE_RETRY_LATER ERR_NO_LEADER

static bool concerns_one_member(enum member_change_kind kind)
{
    return kind < MEMBERS_RAISE_RELEASE;
}

struct entry *member_change_entry(const struct member_change *change)
{
    struct configuration one = {.release = change->release,
                                .policy = change->policy,
                                .secret_key = change->secret_key,
                                .items = {change->member}};
    one.count = concerns_one_member(change->kind);
    const uint8_t head[] = {(uint8_t)change->kind, change->forced};
    return membership_entry(bytes_of(head, sizeof head), &one);
}

static bool member_change_decode(const struct entry *entry, struct member_change *out)
{
    struct configuration one;
    uint8_t head[2];
    if (!membership_entry_read(entry, head, sizeof head, &one)) return false;
    if (head[0] < MEMBER_ADD || head[0] > MEMBERS_SET_POLICY || head[1] > 1) return false;
    if (one.count != concerns_one_member((enum member_change_kind)head[0])) return false;
    if ((head[0] == MEMBERS_SET_POLICY) != (one.policy != ADMISSION_UNDECIDED)) return false;
    *out = (struct member_change){.kind = (enum member_change_kind)head[0],
                                  .forced = head[1] == 1,
                                  .member = one.items[0],
                                  .release = one.release,
                                  .policy = one.policy,
                                  .secret_key = one.secret_key};
    return true;
}

/* A request is encoded as a configuration, which has more fields than it needs. Those must be empty. */
bool member_change_read(const struct entry *entry, struct member_change *out)
{
    if (!member_change_decode(entry, out)) return false;
    struct entry *again = member_change_entry(out);
    bool has_nothing_else = entry_payload_bytes(again).size == entry_payload_bytes(entry).size;
    entry_unref(again);
    return has_nothing_else;
}

/* ---- applying a change ---- */

/* Returns true if another member has one of the peer URLs of the member `by`. A member and the one that replaces it may
   share an address. */
static bool url_is_taken(const struct configuration *members, const struct configured_member *by)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *other = &members->items[i];
        if (other->id == by->id || other->id == by->replaces || other->replaces == by->id) continue;
        if (member_urls_find_common(&other->peer_urls, &by->peer_urls) != NULL) return true;
    }
    return false;
}

/* Returns an error if there are too many learners or voters. A member that is replacing another one isn't counted as a
   voter, because the old member will be removed. */
static enum error check_member_limits(const struct configuration *members, enum member_role role, uint32_t learners_max)
{
    uint32_t voters = 0, learners = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        learners += member->role == MEMBER_LEARNER;
        voters += member->role != MEMBER_LEARNER && member->replaces == 0;
    }
    if (role == MEMBER_LEARNER) return learners > learners_max ? ERR_TOO_MANY_LEARNERS : ERR_OK;
    return voters > VOTERS_MAX ? ERR_TOO_MANY_MEMBERS : ERR_OK;
}

/* Returns an error if there is more than one witness, not counting one that is being replaced. */
static enum error check_witnesses(const struct configuration *members)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        count += members->items[i].witness && configuration_successor(members, members->items[i].id) == NULL;
    }
    return count > 1 ? ERR_TOO_MANY_WITNESSES : ERR_OK;
}

/* Returns true if the candidate is already a member, either under its own ID or under another ID with the same public
   key. The latter happens if a node requests to join, and then finds that an operator has already added it. Applying
   that join request anyway would replace the node's member entry with one whose ID no node uses. */
static bool is_already_member(const struct configuration *members, const struct configured_member *candidate)
{
    for (uint32_t i = 0; i < members->count && !public_key_is_none(&candidate->key); i++) {
        if (public_key_equal(&members->items[i].key, &candidate->key)) return true;
    }
    return configuration_find(members, candidate->id) != NULL;
}

static enum error apply_member_add(const struct configured_member *candidate, uint32_t learners_max,
                                   struct configuration *members)
{
    if (candidate->peer_urls.count == 0 || candidate->role == MEMBER_VOTER) return ERR_BAD_REQUEST;
    if (candidate->witness && candidate->role == MEMBER_LEARNER) return ERR_BAD_REQUEST;
    if (is_already_member(members, candidate)) return ERR_MEMBER_EXISTS;
    if (configuration_has_removed(members, candidate->id)) return ERR_REMOVED;
    struct configured_member member = *candidate;
    const struct configured_member *old = configuration_find(members, member.replaces);
    if (member.replaces != 0 && old == NULL) return ERR_NO_MEMBER;
    if (member.replaces != 0 && configuration_successor(members, member.replaces) != NULL) return ERR_SUCCESSOR_EXISTS;
    if (old != NULL && old->role != MEMBER_VOTER) {
        /* The member being replaced has no vote, so remove it right away. If it was itself replacing a third member,
           the new member replaces that third member instead. */
        member.replaces = old->replaces;
        configuration_remove(members, old->id);
    }
    if (url_is_taken(members, &member)) return ERR_URL_IN_USE;
    if (members->count == MEMBERS_MAX) return ERR_TOO_MANY_MEMBERS;
    members->items[members->count++] = member;
    enum error error = check_witnesses(members);
    return error != ERR_OK ? error : check_member_limits(members, member.role, learners_max);
}

static enum error apply_member_update(const struct configured_member *from, struct configuration *members,
                                      uint32_t number)
{
    struct configured_member member = members->items[number];
    bool has_pinned_key = configured_member_has_started(&member) && !public_key_is_none(&member.key);
    if (from->node_id[0] != 0) memcpy(member.node_id, from->node_id, sizeof member.node_id);
    if (from->peer_urls.count > 0) member.peer_urls = from->peer_urls;
    if (from->client_urls.count > 0) member.client_urls = from->client_urls;
    if (!public_key_is_none(&from->key)) {
        if (has_pinned_key && !public_key_equal(&member.key, &from->key)) members->revocation_count++;
        member.key = from->key;
        member.join_token_expiry_s = from->join_token_expiry_s;
    }
    if (from->peer_urls.count > 0 && url_is_taken(members, &member)) return ERR_URL_IN_USE;
    members->items[number] = member;
    return ERR_OK;
}

static enum error apply_policy_change(const struct member_change *change, struct configuration *members)
{
    bool needs_credentials = members->policy == ADMISSION_CREDENTIALS || !public_key_is_none(&change->secret_key);
    if (needs_credentials && change->policy != ADMISSION_CREDENTIALS) return ERR_BAD_REQUEST;

    members->policy = change->policy;
    members->secret_key = change->secret_key;
    return ERR_OK;
}

enum error member_change_apply(const struct member_change *change, uint32_t learners_max, struct configuration *members)
{
    if (change->kind == MEMBERS_SET_POLICY) return apply_policy_change(change, members);
    if (change->kind == MEMBER_ADD) return apply_member_add(&change->member, learners_max, members);
    if (change->kind == MEMBERS_RAISE_RELEASE) {
        if (change->release > members->release) members->release = change->release; /* it never decreases */
        return ERR_OK;
    }
    uint32_t number = configuration_slot(members, change->member.id);
    if (number == MEMBERS_MAX) return ERR_NO_MEMBER;
    if (change->kind == MEMBER_UPDATE) return apply_member_update(&change->member, members, number);
    if (change->kind == MEMBER_REMOVE) {
        configuration_remove(members, change->member.id);
        return ERR_OK;
    }
    if (members->items[number].role == MEMBER_VOTER) return ERR_NOT_A_LEARNER;
    if (!configured_member_has_started(&members->items[number]))
        return ERR_LEARNER_BEHIND; /* never started; recovering_needs_term assumes that such a member isn't a voter */
    members->items[number].role = MEMBER_VOTER;
    return check_member_limits(members, MEMBER_VOTER, learners_max);
}

/* ---- the leader's checks ---- */

/*
 * Returns the members that would be recovering after a restart, although they aren't now.
 *
 * They follow the leader like any other, but a new quorum must not depend on them. Suppose that a cluster of one
 * promotes a node that has caught up, but whose WAL is still marked as uncertain. If that node crashes, it needs a leader
 * to recover from, and the leader needs its vote. Both run, and nobody ever serves again.
 */
static member_set fragile_members(const struct replog *log, const struct configuration *members)
{
    bool is_fragile = log->is_recovery_unsaved || log->current.lacks_files;
    member_set set = is_fragile ? configuration_set_of(members, log->config.raft.self) : 0;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        const struct peer_view *view = &log->peer_views[i];
        if (view->is_recovery_unsaved || view->lacks_files) set |= configuration_set_of(members, view->id);
    }
    return set;
}

/* Returns the members that can contribute to a quorum, also after a restart: this node, and each peer that is active,
   isn't recovering, and has been connected without interruption since the time `since`. A new leader takes all peers for
   active at first, and only a response tells whether a peer is recovering. So a peer must also have acknowledged an entry
   to this leader. */
static member_set healthy_members(const struct replog *log, const struct configuration *members, time_ns since)
{
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t count = raft_peers(log->raft, peers);
    member_set set = configuration_set_of(members, log->config.raft.self);
    for (uint32_t i = 0; i < count; i++) {
        bool healthy =
            peers[i].recently_active && peers[i].match > 0 && !peers[i].recovering && peers[i].connected_since <= since;
        if (healthy) set |= configuration_set_of(members, peers[i].id);
    }
    return set & ~fragile_members(log, members);
}

/* Returns true if the healthy members that have free disk space are a quorum. */
static bool has_quorum_with_space(const struct replog *log, const struct configuration *members)
{
    member_set full = log->current.disk_full ? configuration_set_of(members, log->config.raft.self) : 0;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        if (log->peer_views[i].is_full) full |= configuration_set_of(members, log->peer_views[i].id);
    }
    return configuration_is_quorum(members, healthy_members(log, members, log->current.now) & ~full);
}

/* Returns true if at least one voter that isn't a witness remains after all pending member replacements are
   complete. */
static bool keeps_data_voter(const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *successor = configuration_successor(members, members->items[i].id);
        if (configuration_may_lead(members, members->items[i].id) && (successor == NULL || !successor->witness))
            return true;
    }
    return false;
}

/* Returns true if the member `id` has enough of the log to be promoted, and would keep it over a restart. In a cluster
   with a witness, it must also have all entries up to the latest configuration, because the witness may have discarded
   them (witness.c). */
static bool may_be_promoted(const struct replog *log, member_id id)
{
    const struct configuration *members = raft_members(log->raft);
    struct raft_peer_status peer = raft_peer_status(log->raft, id);
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].witness && peer.match < members->index) return false;
    }
    bool is_fragile = (fragile_members(log, members) & configuration_set_of(members, id)) != 0;
    return peer.caught_up && !is_fragile;
}

/*
 * Returns ERR_OK if the next configuration has a healthy quorum (etcd's strict reconfiguration check).
 *
 * Adding a node that has itself requested to join always passes, because the node is running and has no vote yet. Such
 * a request is recognized by its member name. A member that an operator adds has no name yet, and is counted as a voter
 * that is down, as in etcd. So all three voters must be healthy before an operator adds a fourth. A cluster with a
 * single voter is exempt, since it couldn't grow otherwise.
 */
static enum error check_quorum_after_change(const struct replog *log, const struct member_change *change,
                                            const struct configuration *next)
{
    const struct configuration *now = raft_members(log->raft);
    bool adds = change->kind == MEMBER_ADD;
    if (!keeps_data_voter(next) && keeps_data_voter(now)) return ERR_LAST_VOTER;
    if (change->kind == MEMBER_UPDATE || !concerns_one_member(change->kind)) return ERR_OK;
    if (adds && change->member.node_id[0] != 0) return ERR_OK;
    if (change->kind == MEMBER_REMOVE && !configuration_is_voter(now, change->member.id)) return ERR_OK;
    if (configuration_count_voters(next, UINT32_MAX) == 0) return ERR_LAST_VOTER;
    if (change->forced || log->config.lenient) return ERR_OK;
    /* Normally, a peer counts as healthy only after it has been connected for steady_time. Waive this for a
       promotion, and for the removal of the member that the promoted one replaces: the new voter may have connected
       only recently. */
    const struct configured_member *successor = configuration_successor(now, change->member.id);
    bool is_settled = change->kind == MEMBER_PROMOTE || (successor != NULL && successor->role == MEMBER_VOTER);
    time_ns steady_time = is_settled ? 0 : log->config.steady_time;
    member_set healthy = healthy_members(log, next, log->current.now - steady_time);
    uint32_t votes = configuration_count_voters(next, healthy), voters = configuration_count_voters(next, UINT32_MAX);
    bool grows = adds && change->member.replaces == 0 && voters > 1;
    bool can_grow = !grows || votes > (voters + 1) / 2;

    /* A member with a full disk may be unable to store even the removal, which could then not be taken back. A cluster
       that already depends on full disks may still change its members, since that can be its way out. */
    bool loses_space =
        change->kind == MEMBER_REMOVE && has_quorum_with_space(log, now) && !has_quorum_with_space(log, next);
    if (can_grow && configuration_is_quorum(next, healthy) && !loses_space) return ERR_OK;
    PROBE(CHANGE_REJECTED);
    return ERR_UNHEALTHY;
}

/* Returns true if a new node with this member's name may replace it. A voter keeps its place until the new node has
   caught up, so it only has to be disconnected. Any other member is removed at once, and exits, so it must also have
   been silent for an election timeout. It may have been added too recently to be connected, and the request may come
   from an earlier process on its host, whose connection is still half-open. */
static bool may_be_replaced(const struct replog *log, const struct configured_member *member)
{
    if (member->role == MEMBER_VOTER) return !replog_member_is_active(log, member->id);
    return !raft_peer_status(log->raft, member->id).recently_active;
}

/* Handles a candidate that has the same name as an existing member. If that member is running, returns ERR_NAME_IN_USE.
   If that member is down, sets candidate->replaces to its ID. If that member already has a successor, and the successor
   is down too, the candidate replaces the successor instead. */
static enum error resolve_name_conflict(const struct replog *log, struct configured_member *candidate)
{
    const struct configuration *members = raft_members(log->raft);
    const struct configured_member *namesake =
        candidate->node_id[0] == 0 ? NULL : configuration_find_name(members, candidate->node_id);
    if (namesake == NULL || candidate->replaces != 0) return ERR_OK;
    if (!may_be_replaced(log, namesake)) return ERR_NAME_IN_USE;
    const struct configured_member *successor = configuration_successor(members, namesake->id);
    candidate->replaces = successor != NULL && may_be_replaced(log, successor) ? successor->id : namesake->id;
    return ERR_OK;
}

bool release_is_read_by_all(struct replog *log, uint32_t release)
{
    const struct configuration *members = raft_members(log->raft);
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        const struct peer_view *peer_view = replog_peer_view(log, id);
        uint32_t own = id == log->config.raft.self ? log->config.release : peer_view != NULL ? peer_view->release : 0;
        if (own < release) return false;
    }
    return true;
}

bool release_may_rise(struct replog *log, uint32_t release)
{
    const struct configuration *members = raft_members(log->raft);
    for (uint32_t i = 0; i < members->count; i++) {
        if (!replog_member_is_active(log, members->items[i].id)) return false;
    }
    return release_is_read_by_all(log, release);
}

/* Checks that the requester may change the membership, using the state machine's latest committed state. Returns
   CHANGE_RETRY_LATER if some committed entries aren't applied yet. */
static enum error authorize_member_change(const struct replog *log, uint64_t requester)
{
    struct raft_status status = raft_status(log->raft);
    if (requester == 0 || log->functions->authorize_change == NULL) return ERR_OK;
    return log->current.applied < status.commit ? CHANGE_RETRY_LATER
                                                : log->functions->authorize_change(log->machine, requester);
}

static bool member_urls_are_valid(const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (!member_url_is_valid(&urls->items[i])) return false;
    }
    return true;
}

/* Validates the name and URLs in a change. If the change adds a node that was admitted only by its address (the
   requester is REPLOG_ANONYMOUS), also checks that the admission policy still allows admission by address. The leader
   repeats this check because the member that admitted the node might have missed a policy change. */
static enum error validate_member_change(const struct configuration *members, const struct member_change *change,
                                         uint64_t requester)
{
    const char *name = change->member.node_id;
    if (!member_urls_are_valid(&change->member.peer_urls) || !member_urls_are_valid(&change->member.client_urls))
        return ERR_BAD_REQUEST;
    if (name[0] == 0) return ERR_OK; /* an operator's request doesn't include a member name */
    const struct configured_member *entry = configuration_find(members, change->member.id);
    bool keeps_name = entry != NULL && strcmp(entry->node_id, name) == 0;
    if (!keeps_name && !node_id_is_valid(bytes_of_string(name))) return ERR_BAD_REQUEST;

    bool by_address = change->kind == MEMBER_ADD && requester == REPLOG_ANONYMOUS;
    return by_address && members->policy != ADMISSION_ADDRESSES ? ERR_PEER_UNAUTHENTICATED : ERR_OK;
}

enum promotion_rejection {
    PROMOTION_CHANGE_PENDING,   /* the leader can't accept any change yet (raft_may_change_members) */
    PROMOTION_NEVER_STARTED,    /* the learner has no name yet */
    PROMOTION_NOT_CAUGHT_UP,    /* see may_be_promoted */
    PROMOTION_QUORUM_UNHEALTHY, /* too few voters of the new configuration are healthy */
    PROMOTION_INVALID_REQUEST,  /* the error has the details */
};

/* If the rejected change is a promotion, writes the reason to the debug log. Returns `error`. */
static enum error reject_member_change(const struct replog *log, const struct member_change *change, enum error error)
{
    static const char *const reasons[] = {
        [PROMOTION_CHANGE_PENDING] = "change_pending",   [PROMOTION_NEVER_STARTED] = "never_started",
        [PROMOTION_NOT_CAUGHT_UP] = "not_caught_up",     [PROMOTION_QUORUM_UNHEALTHY] = "quorum_unhealthy",
        [PROMOTION_INVALID_REQUEST] = "invalid_request",
    };
    if (change->kind != MEMBER_PROMOTE) return error;

    member_id id = change->member.id;
    enum promotion_rejection reason = PROMOTION_INVALID_REQUEST;
    if (error == ERR_NO_LEADER) reason = PROMOTION_CHANGE_PENDING;
    if (error == ERR_UNHEALTHY) reason = PROMOTION_QUORUM_UNHEALTHY;
    if (error == ERR_LEARNER_BEHIND) {
        bool has_started = configuration_find(raft_members(log->raft), id)->node_id[0] != 0;
        reason = has_started ? PROMOTION_NOT_CAUGHT_UP : PROMOTION_NEVER_STARTED;
    }
    logger_debug(log->logger, "rejected a promotion",
                 "reason=%s error=%s member=%016" PRIx64 " match=%" PRIu64 " last_index=%" PRIu64, reasons[reason],
                 error_code(error), id, raft_peer_status(log->raft, id).match, raft_status(log->raft).last_index);
    return error;
}

static void count_promotion(struct replog *log, member_id id, enum error result)
{
    const struct configured_member *member = configuration_find(raft_members(log->raft), id);
    bool is_automatic = member != NULL && member->role == MEMBER_JOINING;
    if (!is_automatic && result != CHANGE_RETRY_LATER) log->promotions[result]++;
}

/* A single member that moves may be a clone. So it becomes a fork, whose members and auth tokens its original rejects. */
static void fork_if_moved_alone(const struct replog *log, struct configuration *next)
{
    const struct configuration *now = raft_members(log->raft);
    if (now->count > 1 || member_urls_find_common(&now->items[0].peer_urls, &next->items[0].peer_urls) != NULL) return;
    configuration_fork(next, replog_incarnation(log));
    next->revocation_count++;
}

/* The first change after a restore records a key or the policy. A single member forks too, since those that have joined
   an earlier restore would otherwise refute it (join/lone_claim.h). Members of an older release would reject the fork. */
static void fork_if_restored(const struct replog *log, struct configuration *next)
{
    const struct configuration *now = raft_members(log->raft);
    if (now->fork_id == 0 && configuration_is_freshly_restored(now) && now->release >= log->config.release)
        configuration_fork(next, replog_incarnation(log));
}

/* Adds a voucher to `next` for each key that it makes a voter's. */
static void vouch_for_new_voters(const struct replog *log, struct configuration *next)
{
    const struct configuration *now = raft_members(log->raft);
    struct vouchers *vouchers = &next->vouchers;
    for (uint32_t i = 0; i < next->count && log->config.vouch != NULL; i++) {
        const struct configured_member *member = &next->items[i], *before = configuration_find(now, member->id);
        bool was_voter = before != NULL && before->role == MEMBER_VOTER && public_key_equal(&before->key, &member->key);
        if (member->role != MEMBER_VOTER || was_voter || public_key_is_none(&member->key)) continue;

        if (vouchers->count == VOUCHERS_MAX)
            memmove(vouchers->items, vouchers->items + 1, --vouchers->count * sizeof vouchers->items[0]);
        struct voucher_claim claim = {.member = member->id,
                                      .index = raft_status(log->raft).last_index + 1,
                                      .fork_id = next->fork_id,
                                      .key = member->key};
        vouchers->items[vouchers->count++] = log->config.vouch(&log->config.key, &claim);
    }
}

enum error member_change_prepare(struct replog *log, const struct entry *request, uint64_t requester,
                                 struct entry **out)
{
    struct member_change change;
    if (!member_change_read(request, &change)) return ERR_BAD_REQUEST;
    if (!raft_may_change_members(log->raft)) {
        PROBE(CHANGE_WAITED);
        return reject_member_change(log, &change, CHANGE_RETRY_LATER);
    }
    struct configuration next = *raft_members(log->raft);
    enum error error = authorize_member_change(log, requester);
    if (error == ERR_OK) error = validate_member_change(&next, &change, requester);
    if (error == ERR_OK && change.kind == MEMBER_ADD) error = resolve_name_conflict(log, &change.member);
    if (error == ERR_OK) error = member_change_apply(&change, log->config.learners_max, &next);
    bool is_behind = change.kind == MEMBER_PROMOTE && !may_be_promoted(log, change.member.id);
    if (error == ERR_OK && is_behind) error = ERR_LEARNER_BEHIND;
    if (change.kind == MEMBERS_RAISE_RELEASE) {
        if (error == ERR_OK && !release_may_rise(log, change.release)) error = ERR_OLD_MEMBERS;
    } else if (error == ERR_OK) {
        error = check_quorum_after_change(log, &change, &next);
    }
    if (change.kind == MEMBER_PROMOTE) count_promotion(log, change.member.id, error);
    if (error != ERR_OK) return reject_member_change(log, &change, error);
    if (change.kind == MEMBER_UPDATE && change.member.peer_urls.count > 0) PROBE(MEMBER_MOVED);
    fork_if_moved_alone(log, &next);
    fork_if_restored(log, &next);
    vouch_for_new_voters(log, &next);
    struct entry_identity identity = entry_identity(request);
    *out = configuration_entry(&next);
    entry_set_identity(*out, &identity);
    return ERR_OK;
}
