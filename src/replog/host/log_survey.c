/*
 * log_survey.c - compares this member's log with those of its peers, to find the member that should fork when the quorum
 * is lost (recover_request.c). member_obstacle.c also takes from it which members are connected, and which can vote.
 *
 * The newest log wins, since it has every committed entry that any of the others has (Raft dissertation §3.6.1). Among
 * equal logs, the lowest member ID wins. So members that are connected agree on the winner, unless their logs still grow:
 * recovering members can elect a leader that commits nothing, and a peer's report is up to half an rpc_timeout old. Two
 * members may then each take themselves for the winner. Either of them has all committed entries.
 */
#include <inttypes.h>

#include "replog/host/member_internal.h"

/* A longer name is replaced by the ID, so that the names of all members fit into one line of a message. */
#define SHOWN_NAME_BYTES_MAX 63u

static bool log_is_newer(const struct peer_log *log, const struct peer_log *than)
{
    return incarnation_log_is_newer(log->last_term, log->last_index, than->last_term, than->last_index);
}

static void log_survey_add(struct configuration *members, const struct configured_member *node, member_id id)
{
    if (node == NULL || members->count == MEMBERS_MAX || configuration_find(members, id) != NULL) return;
    struct configured_member *added = &members->items[members->count++];
    *added = *node;
    added->id = id;
    added->role = MEMBER_LEARNER; /* it counts toward no quorum */
}

static void log_survey_choose(struct log_survey *survey)
{
    const struct configuration *members = &survey->members;
    const struct peer_log *newest = &(struct peer_log){0};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_log *log = &survey->logs[i];
        bool can_fork = log->last_index > 0 && !log->is_corrupt && !members->items[i].witness;
        bool wins_tie = !log_is_newer(newest, log) && members->items[i].id < survey->newest;
        if (!can_fork || !(log_is_newer(log, newest) || wins_tie)) continue;
        newest = log;
        survey->newest = members->items[i].id;
    }

    /* A node without entries may only have failed to mount its disk, and corrupt files may hold more than is read. */
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_log *log = &survey->logs[i];
        if (log->last_index == 0 || log->is_corrupt || log_is_newer(log, newest)) survey->may_be_newer |= 1u << i;
    }
}

void log_survey_take(const struct member *member, struct log_survey *out)
{
    struct peer_survey peers = peers_survey(member->peers);
    *out = (struct log_survey){.members = *replog_members(member->replog)};
    log_survey_add(&out->members, member_config_self(member->config), member->state.member);
    for (const struct surveyed_peer *peer = peers.items; peer < peers.items + peers.count; peer++) {
        if (peer->identity != NULL && peer->identity->members != NULL)
            log_survey_add(&out->members, configuration_find(peer->identity->members, peer->id), peer->id);
    }

    member_set bootstrapping = 0, wiped = 0;
    for (uint32_t i = 0; i < out->members.count; i++) {
        bool is_self = out->members.items[i].id == member->state.member;
        const struct peer_identity *peer = peer_survey_find(&peers, out->members.items[i].id);
        if (!is_self && peer == NULL) {
            out->unconnected |= 1u << i;
            continue;
        }
        out->logs[i] = is_self ? member_own_log(member) : peer->log;
        if (out->logs[i].is_recovering) out->recovering |= 1u << i;
        if (is_self) continue;
        if (peer->hello.cluster_state == PEER_IN_CLUSTER) {
            if (!peer->log.is_known) out->silent |= 1u << i;
            continue;
        }

        /* An empty node that still has its pinned key hasn't been wiped: it is completing the bootstrap. */
        if (peer->admitted.credential == ADMITTED_BY_KEY) {
            bootstrapping |= 1u << i;
        } else {
            wiped |= 1u << i;
        }
    }

    /* To complete the bootstrap with its vote, a node needs the original nonce of every member (join/bootstrap.h). So it
       has to wait for a member that isn't connected, and can't succeed at all beside one that was wiped. */
    if (wiped != 0) {
        out->recovering |= wiped | bootstrapping;
    } else if (out->unconnected != 0) {
        out->waiting = bootstrapping;
    }
    log_survey_choose(out);
}

bool member_has_working_leader(const struct member *member)
{
    struct raft_status status = replog_consensus(member->replog);
    if (status.leader == 0 || member_is_out_of_service(member)) return false;
    if (replog_current(member->replog)->applied_term == status.term) return true;

    /* Recovering members can elect a leader, but it commits nothing with them. */
    struct log_survey survey;
    log_survey_take(member, &survey);
    return survey.recovering == 0 ||
           configuration_is_quorum(&survey.members, ~(survey.recovering | survey.unconnected | survey.waiting));
}

/* Returns true if the name identifies the member, and needs no quotes in a shell. */
static bool has_usable_name(const struct configuration *members, const struct configured_member *one)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (&members->items[i] != one && strcmp(members->items[i].node_id, one->node_id) == 0) return false;
    }
    return node_id_is_valid(bytes_of_string(one->node_id)) && strlen(one->node_id) <= SHOWN_NAME_BYTES_MAX;
}

void member_set_names(const struct configuration *members, member_set set, char out[static OBSTACLE_NAMES_BYTES])
{
    struct buffer names = {0};
    for (int uses_ids = 0; uses_ids <= 1 && (uses_ids == 0 || names.size >= OBSTACLE_NAMES_BYTES); uses_ids++) {
        buffer_clear(&names);
        for (uint32_t i = 0; i < members->count; i++) {
            const struct configured_member *one = &members->items[i];
            if (!(set >> i & 1)) continue;
            if (names.size > 0) buffer_append_byte(&names, ',');
            if (!uses_ids && has_usable_name(members, one)) {
                buffer_append_string(&names, one->node_id);
            } else {
                buffer_append_format(&names, "%016" PRIx64, one->id);
            }
        }
    }
    text_format(out, OBSTACLE_NAMES_BYTES, "%s", buffer_string(&names));
    buffer_free(&names);
}
