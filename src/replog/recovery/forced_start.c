#include "replog/recovery/forced_start.h"

unsigned forced_start_settings(const struct member_config *config)
{
    return (config->force_start ? SPENT_FORCE_START : 0) | (config->force_new_cluster ? SPENT_FORCE_NEW_CLUSTER : 0);
}

void forced_start_ignore(struct member_config *config, struct raft_state *state, struct logger *logger,
                         unsigned settings, const char *reason)
{
    settings &= forced_start_settings(config);
    if (settings == 0) return;

    state->spent_settings |= (uint8_t)settings;
    if (settings & SPENT_FORCE_START) config->force_start = false;
    if (settings & SPENT_FORCE_NEW_CLUSTER) config->force_new_cluster = false;
    logger_warn(logger, "ignoring a one-time setting",
                "setting=%s reason=\"%s\" advice=\"remove it from the flags, environment, and settings file\"",
                settings == SPENT_FORCE_START         ? "force_start"
                : settings == SPENT_FORCE_NEW_CLUSTER ? "force_new_cluster"
                                                      : "force_start,force_new_cluster",
                reason);
}

bool forced_start_review(struct member_config *config, struct raft_state *state, struct logger *logger)
{
    unsigned given = forced_start_settings(config);
    state->spent_settings &= (uint8_t)given;
    forced_start_ignore(config, state, logger, state->spent_settings, "it was already used by an earlier start");
    if (state->cluster_id == 0) {
        forced_start_ignore(config, state, logger, SPENT_FORCE_NEW_CLUSTER, "this node has no existing data");
    }
    if (config->force_new_cluster) {
        forced_start_ignore(config, state, logger, SPENT_FORCE_START, "it can't be combined with force_new_cluster");
    }
    return given != 0;
}
