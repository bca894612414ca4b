/* member_forced_start.c - applies force_start and force_new_cluster to a running member (recovery/forced_start.h). */
#include <inttypes.h>

#include "replog/host/member_internal.h"
#include "replog/recovery/forced_start.h"
#include "replog/recovery/stale_disk.h"

/* Saves the Raft state synchronously. No other save may be in flight, so call this only before the replicated log's
   first step. */
static void forced_start_save_now(struct member *member)
{
    char text[ERROR_TEXT_BYTES] = "";
    if (state_file_save_now(member->startup.state_file, &member->state, text) != ERR_OK) member_fail(member, text);
}

/* Requests that the Raft state be saved at the next member_flush. Also copies this member's identity into the WAL's
   metadata, in case the Raft state file is lost. */
static void forced_start_save(struct member *member)
{
    wal_save_identity(member->wal);
    member_request_save(member);
}

/* Makes this member the cluster's only member, overriding the configuration in the log. The new configuration, and the
   fact that force_new_cluster was used, are saved in the Raft state together with the next term. This member can't lead
   before that term is on disk, so both are durable by the time it leads. */
static void remove_other_members(struct member *member)
{
    struct replog_status status = replog_status(member->replog);
    const struct configured_member *self = configuration_find(replog_members(member->replog), member->state.member);
    struct configured_member own = self != NULL ? *self : *member_config_self(member->config);
    own.id = member->state.member;
    own.role = MEMBER_VOTER;
    own.replaces = 0;

    struct configuration alone = *replog_members(member->replog);
    for (uint32_t i = alone.count; i-- > 0;) {
        if (alone.items[i].id != own.id) configuration_remove(&alone, alone.items[i].id);
    }
    configuration_forget_removal(&alone, own.id);
    alone.items[0] = own;
    alone.count = 1;
    configuration_fork(&alone, member->state.incarnation);
    /* The old configuration's index is higher if it was learned from a peer. With that index, this member would neither
       become ready nor add a member until its log had grown that far. */
    alone.index = status.raft.last_index + 1;

    logger_warn(member->ports.logger,
                "force_new_cluster: removed all other members; continuing as a single-member cluster",
                "last_index=%" PRIu64, status.raft.last_index);
    member->config->force_new_cluster = false;
    member->state.spent_settings |= SPENT_FORCE_NEW_CLUSTER;
    member->state.members = alone;
    member_step(member, &(struct replog_event){REPLOG_RAFT, .raft = {RAFT_MEMBERS_OVERRULED, .members = &alone}});
    forced_start_save(member);
}

/* Returns true if force_new_cluster must first wait to see whether the old cluster still has a leader. Waiting is
   useful only if there are other voters, and if they would reach this member at its current address. */
static bool forced_start_must_wait(const struct member *member)
{
    const struct configuration *members = replog_members(member->replog);
    const struct configured_member *listed = configuration_find(members, member->state.member);
    if (listed == NULL) return true;
    if (configuration_is_sole_voter(members, listed->id)) return false;

    const struct member_urls *own = &member_config_self(member->config)->peer_urls;
    bool host_is_unknown = member->config->members.assumed;
    return member_urls_find_common(own, &listed->peer_urls) != NULL ||
           (host_is_unknown && own->items[0].port == listed->peer_urls.items[0].port);
}

/* Returns true if this member may lack data that the others have, which makes force_new_cluster void. A copy of a
   running member's directory is the best that is left, unless a peer with data responds. */
static bool forced_start_lacks_data(const struct member *member)
{
    struct raft_status status = replog_consensus(member->replog);
    if (!status.suspected) return status.recovering;

    struct presences presences;
    presence_survey(member, member_now(member), &presences);
    member_set self = configuration_set_of(replog_members(member->replog), member->state.member);
    return (presences.sets[PRESENCE_CONNECTED] & ~self) != 0;
}

void member_forced_start_begin(struct member *member)
{
    if (member->config->force_start) {
        member->state.spent_settings |= SPENT_FORCE_START;
        forced_start_save_now(member);
        if (member->failed) return;
        wal_save_identity(member->wal);
    }

    if (!member->config->force_new_cluster) return;
    if (!forced_start_must_wait(member) && !forced_start_lacks_data(member)) {
        remove_other_members(member);
        return;
    }
    time_ns duration = PEERS_RECONNECT_TIME(member->config->rpc_timeout);
    timer_set(&member->timers.forced_wait, member_now(member) + duration);
    member->forced_members_index = replog_members(member->replog)->index;
    logger_warn(member->ports.logger, "force_new_cluster: removing all other members unless a leader appears",
                "wait_ms=%lld", (long long)(duration / TIME_NS_PER_MS));
}

void member_forced_start_check_peer(struct member *member, uint64_t known_incarnation)
{
    unsigned settings = forced_start_settings(member->config);
    if (settings == 0 || !incarnation_is_forced(known_incarnation) ||
        stale_disk_knows_incarnation(&member->state, known_incarnation))
        return;

    forced_start_ignore(
        member->config, &member->state, member->ports.logger, settings,
        "another member reports that an earlier start already used it; this disk has since been wiped or rolled back");
    if (member->replog != NULL) {
        forced_start_save(member);
        return;
    }
    /* This member will now catch up like any member whose disk was wiped. Mark the incarnation that the peer reported
       as handled. If it stayed unknown, the peer's report would also cancel the operator's next forced start. */
    stale_disk_mark_handled(&member->state, known_incarnation);
    forced_start_save_now(member);
}

void member_forced_start_step(struct member *member)
{
    if (!member_is_forcing(member)) return;

    struct replog_status status = replog_status(member->replog);
    bool is_stale = forced_start_lacks_data(member) || status.members->index > member->forced_members_index;
    if (status.raft.leader != 0 || is_stale) {
        forced_start_ignore(member->config, &member->state, member->ports.logger, SPENT_FORCE_NEW_CLUSTER,
                            is_stale ? "this member may lack data" : "the cluster has a leader");
        forced_start_save(member);
    } else if (!timer_is_running(member->timers.forced_wait, member_now(member))) {
        remove_other_members(member);
    }
}

bool member_is_forcing(const struct member *member)
{
    return member->config->force_new_cluster;
}
