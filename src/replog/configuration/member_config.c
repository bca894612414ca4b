#include "replog/configuration/member_config.h"

#include "base/check.h"
#include "base/release.h"

#include <stdio.h>

const struct configured_member *member_config_self(const struct member_config *config)
{
    const struct configured_member *self = configuration_find_name(&config->members, config->node_id);
    CHECK(self != NULL);
    return self;
}

bool member_config_has_address(const struct member_config *config)
{
    return !config->members.assumed || strcmp(member_config_self(config)->peer_urls.items[0].host, "localhost") != 0;
}

bool member_config_listens_alone(const struct member_config *config)
{
    return config->listens_first && config->members.count == 1 && !config->members.joins;
}

uint64_t member_config_cluster_token_hash(const struct member_config *config)
{
    bool any = config->cluster_token != NULL && config->cluster_token[0] != 0;
    return any ? name_hash(config->cluster_token) : 0;
}

void member_config_set_initial_policy(const struct member_config *config, const struct keys *keys,
                                      struct configuration *members)
{
    members->policy = config->secret != NULL ? ADMISSION_CREDENTIALS : ADMISSION_ADDRESSES;
    if (config->secret != NULL) members->secret_key = keys->public_of(config->secret);
}

uint32_t member_config_release(const struct member_config *config)
{
    return release_of(config->version);
}

bool member_config_accepts_peer(const struct member_config *config, const char *node_id, const char *version,
                                char text[static ERROR_TEXT_BYTES])
{
    uint32_t release = release_of(version);
    if (release == 0 || release >= release_of(config->oldest_peer_release)) return true;

    char name[RELEASE_TEXT_BYTES];
    release_format(release, name);
    snprintf(text, ERROR_TEXT_BYTES,
             "%.100s runs release %s, but version %s only works with members of %s or later: first run release %s on "
             "all nodes, or stop all nodes and upgrade them together",
             node_id, name, config->version, config->oldest_peer_release, config->oldest_peer_release);
    return false;
}

bool member_config_is_compatible(const struct member_config *config, const struct configuration *members,
                                 member_id self, char text[static ERROR_TEXT_BYTES])
{
    char release[RELEASE_TEXT_BYTES];
    const struct configured_member *listed = configuration_find(members, self);
    bool is_witness = member_config_self(config)->witness;
    release_format(members->release, release);
    if (members->release > member_config_release(config)) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "the cluster was upgraded to release %s, but this binary is version %s and cannot read all of its "
                 "data: start %s or a later release",
                 release, config->version, release);
    } else if (listed != NULL && listed->witness && !is_witness) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "this node is the cluster's witness and has no data: start it with `coracle serve --witness`. To "
                 "replace it with a data member, run `coracle member replace %.100s`, and start a node with an empty "
                 "directory",
                 config->node_id);
    } else if (listed != NULL && !listed->witness && is_witness) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "this node is a data member of the cluster: start it without --witness. To replace it with a witness, "
                 "run `coracle member replace %.100s --witness`, and start a node with an empty directory",
                 config->node_id);
    } else {
        return true;
    }
    return false;
}

void member_config_defaults(struct member_config *config)
{
    *config = (struct member_config){
        .listen = member_urls_of("127.0.0.1", 6666),
        .election_timeout = 1000 * TIME_NS_PER_MS,
        .heartbeat_interval = 100 * TIME_NS_PER_MS,
        .rpc_timeout = 1000 * TIME_NS_PER_MS,
        .request_timeout = 7000 * TIME_NS_PER_MS,
        .connect_attempts_max = 5,
        /* Kept small, because startup reads up to three segments more than it needs. */
        .segment_bytes = 16ull * 1024 * 1024,
        .snapshot_log_bytes_min = 64ull * 1024 * 1024,
        .snapshot_state_percent = 50,
        .compresses = true,
        .cache_bytes_max = 8ull * 1024 * 1024,
        .log_tail_bytes = 64ull * 1024 * 1024,
        .witness_log_bytes_max = 64ull * 1024 * 1024,
        .log_fill_bytes = 128 * 1024,        /* writing this much takes about half a millisecond */
        .log_buffer_bytes = 4 * 1024 * 1024, /* the largest useful size (log/wal.h) */
        .append_bytes_max = 512ull * 1024,
        .inflight_bytes_max = 4ull * 1024 * 1024,
        .unapplied_bytes_max = 64ull * 1024 * 1024,
        .apply_work_max = UINT64_MAX,
        .avoids_slow_members = true,
        .priority_pause = 60 * TIME_NS_PER_S,
        .scrub_interval = 24 * 3600 * TIME_NS_PER_S,
        .scrub_bytes_per_second = 4ull * 1024 * 1024,
        .learners_max = 1,
        .upgrade_wait = 24 * 3600 * TIME_NS_PER_S,
        .steady_time = 5 * TIME_NS_PER_S,
        .recover_flag = "",
        .version = "0",
        .oldest_peer_release = "0",
    };
}
