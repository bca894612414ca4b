#include "replog/recovery/fork.h"

#include <inttypes.h>

#include "base/check.h"

bool fork_data_is_corrupt(const struct startup *startup, const struct replog *replog)
{
    bool has_lost_files = wal_is_uncertain(startup->wal) || snapshot_store_lost(startup->snapshots)->any;
    return (has_lost_files && replog_consensus(replog).recovering) || replog_current(replog)->diverged;
}

/* Returns why the node doesn't fork although one of the flags is set, or NULL if it does. */
static const char *fork_objection(const struct startup *startup, const struct raft_state *state,
                                  const struct replog *replog)
{
    if (!startup_wants_fork(startup->config, state))
        return "the previous start also had --force-new-cluster, or the node was just restored";
    if (member_config_self(startup->config)->witness) return "it is a witness, which has no data";
    if (replog != NULL && fork_data_is_corrupt(startup, replog)) return "its files are corrupt";
    return replog == NULL || replog_consensus(replog).last_index == 0 ? "it has no data" : NULL;
}

/* Returns what the operator can do about an objection. */
static const char *fork_advice(const struct member_config *config, const struct raft_state *state)
{
    if (!config->force_new_cluster) return "if the quorum is lost, run `coracle recover` to see your options";
    if (startup_wants_fork(config, state))
        return "remove --force-new-cluster from the settings; if the quorum is lost, run `coracle recover` to see your "
               "options";
    return "remove --force-new-cluster from the settings; if the quorum is lost and this node must become a cluster of "
           "one, start it once without the flag, stop it, and start it again with the flag";
}

const struct member_urls *fork_peer_urls(const struct member_config *config, const struct configured_member *listed)
{
    /* After `member update`, etcd's flags for the first start may still have the old address. */
    bool stays = listed != NULL && (!member_config_has_address(config) ||
                                    member_urls_find_common(&config->listen, &listed->peer_urls) != NULL);
    return stays ? &listed->peer_urls : &member_config_self(config)->peer_urls;
}

/* Changes `members` so that this member is the only one, even if it was a learner, or was removed. */
static void fork_keep_only_self(const struct startup *startup, const struct raft_state *state,
                                struct configuration *members)
{
    struct configured_member self = *member_config_self(startup->config);
    self.id = state->member;
    self.role = MEMBER_VOTER;
    self.key = startup->ports->keys->public_of(&state->key);
    self.peer_urls = *fork_peer_urls(startup->config, configuration_find(members, self.id));

    configuration_forget_removal(members, self.id);
    for (uint32_t i = members->count; i-- > 0;) {
        if (members->items[i].id != self.id) configuration_remove(members, members->items[i].id);
    }
    members->items[0] = self;
    members->count = 1;
    members->vouchers.count = 0;
    members->revocation_count++; /* a forked copy must not sign auth tokens that its original accepts */
}

/* Takes both steps. state->members must be the new configuration, apart from its index. */
static enum error fork_save_and_append(const struct startup *startup, struct raft_state *state, struct replog *replog,
                                       struct replog_effects *effects, char text[static ERROR_TEXT_BYTES])
{
    CHECK(state->members.count == 1 && state->members.items[0].id == state->member);
    struct raft_status status = replog_consensus(replog);
    state->members.index = status.last_index + 1;
    state->recovering = state->suspected = state->removed = false;
    state->began_empty = state->is_disputed = false;
    state->no_vote_before_term = 0;
    enum error error = state_file_save_now(startup->state_file, state, text);
    if (error != ERR_OK) return error;
    wal_save_identity(startup->wal);

    /* Step 1 is durable before step 2 begins, so the next start can tell an interrupted fork. */
    CHECK(state_file_saved(startup->state_file)->members.index == status.last_index + 1);
    logger_warn(startup->ports->logger, "forked: removed all other members, and continuing as a cluster of one",
                "last_term=%" PRIu64 " last_index=%" PRIu64 " fork_id=%u host=%s", status.last_term, status.last_index,
                state->members.fork_id, state->members.items[0].peer_urls.items[0].host);
    struct loop *loop = startup->ports->loop;
    struct replog_event event = {REPLOG_FORK, .now = loop_now(loop), .members = &state->members,
                                 .wall_clock = loop_wall_clock(loop)};
    replog_step(replog, &event, effects);
    CHECK(replog_members(replog)->count == 1 && replog_members(replog)->fork_id == state->members.fork_id);
    CHECK(replog_consensus(replog).last_index > status.last_index && !replog_consensus(replog).recovering);
    return ERR_OK;
}

enum error fork_at_startup(const struct startup *startup, struct raft_state *state, struct replog *replog,
                           struct replog_effects *effects, char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = startup->config;
    const char *objection = fork_objection(startup, state, replog);
    const char *advice = fork_advice(config, state);
    bool has_flag_changed = state->had_force_flag != config->force_new_cluster;
    state->had_force_flag = config->force_new_cluster;

    if (startup->is_fork_interrupted) return fork_save_and_append(startup, state, replog, effects, text);
    if (objection == NULL) {
        CHECK(config->fork_requested || config->force_new_cluster); /* a node never decides this by itself */
        CHECK(!fork_data_is_corrupt(startup, replog));
        state->members = *replog_members(replog);
        fork_keep_only_self(startup, state, &state->members);
        configuration_fork(&state->members, state->incarnation);
        CHECK(state->members.fork_id != 0 && state->members.fork_id != replog_members(replog)->fork_id);
        return fork_save_and_append(startup, state, replog, effects, text);
    }

    if (config->force_new_cluster || config->fork_requested) {
        logger_warn(startup->ports->logger, "this node doesn't fork, and starts as usual",
                    "reason=\"%s\" advice=\"%s\"", objection, advice);
    }
    if (!has_flag_changed) return ERR_OK;
    if (replog != NULL) wal_save_identity(startup->wal);
    return state_file_save_now(startup->state_file, state, text);
}
