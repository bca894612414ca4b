/* startup_recovery.c - loads the raft state, the snapshot and the WAL at startup. */
#include "replog/recovery/startup_recovery.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/configuration/incarnation.h"
#include "replog/files/disk_tools.h"
#include "replog/recovery/stale_disk.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- The raft state ---- */

struct file_search {
    bool (*is_ours)(const char *name);
    char *found; /* the first matching file name */
};

static bool is_segment_name(const char *name)
{
    struct wal_file file;
    return wal_segment_name_parse(name, &file);
}

static bool is_snapshot_name(const char *name)
{
    uint64_t epoch;
    return snapshot_name_parse(name, &epoch);
}

static void match_data_file(void *user, const char *name)
{
    struct file_search *search = user;
    if (search->found == NULL && search->is_ours(name)) search->found = mem_copy_string(name);
}

/* Searches for a segment or a snapshot, which would prove that this isn't the first start. Sets *out to its path (owned
   by the caller), or to NULL. */
static enum error find_data_file(const struct startup *startup, char **out, char text[static ERROR_TEXT_BYTES])
{
    const char *directories[] = {startup->config->log_directory, startup->config->snapshot_directory};
    *out = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(directories) && *out == NULL; i++) {
        struct file_search search = {.is_ours = i == 0 ? is_segment_name : is_snapshot_name};
        enum error error = disk_list(startup->ports->disk, directories[i], match_data_file, &search);
        if (search.found != NULL) *out = path_join(directories[i], search.found);
        mem_free(search.found);
        if (error != ERR_OK && error != ERR_NO_FILE) {
            return error_format(text, error, "%s", startup->ports->disk->error_text);
        }
    }
    return ERR_OK;
}

static uint64_t random_nonzero(const struct startup *startup)
{
    uint64_t number = 0;
    while (number == 0) loop_entropy(startup->ports->loop, &number, sizeof number);
    return number;
}

/* Returns true if this member is the only voter, so that no peer can supply missing entries. */
static bool is_sole_voter(const struct startup *startup, const struct raft_state *state)
{
    if (state->members.count == 0) return startup->config->members.count == 1 && !startup->config->members.joins;
    return configuration_is_sole_voter(&state->members, state->member);
}

static void init_fresh_state(const struct startup *startup, struct raft_state *state)
{
    const struct member_config *config = startup->config;
    member_id id = config->members.joins ? random_nonzero(startup) : name_hash(config->node_id);
    *state = (struct raft_state){
        .member = id, .bootstrap_nonce = random_nonzero(startup), .log_id = random_nonzero(startup)};
    snprintf(state->node_id, sizeof state->node_id, "%s", config->node_id);
    if (member_config_listens_alone(config)) {
        /* Without a cluster ID, this list only tells the next start that no other node bootstraps with it. */
        raft_state_record_initial_members(&config->members, state);
    } else if (config->members.count == 1 && !config->members.joins) {
        struct initial_member initial_member = {.member = state->member, .nonce = state->bootstrap_nonce};
        state->cluster_id = configuration_cluster_id(&initial_member, 1);
        state->cluster_token = member_config_cluster_token_hash(config);
    }
}

/* ---- Rebuilding a lost raft state (docs/design/recovery.md, 'A lost raft state') ---- */

/* Turns the WAL metadata's copy of the raft state into a usable raft state. The member's identity survives, but its
   term and vote are lost. */
static void state_from_identity(const struct startup *startup, struct raft_state *state)
{
    state->vote = 0;
    state->suspected = false;
    /* Drop the peers' incarnations, because the WAL metadata's records of them are out of date. If a peer has entered
       recovery since that metadata was saved, it wouldn't recognize its old incarnation when this member reports it. */
    state->other_count = 0;
    if (state->term == 0) state->term = 1; /* a WAL exists, so this isn't the first start */
    /* A sole voter never voted for another member, so losing its vote is harmless. */
    state->recovering = !is_sole_voter(startup, state);
    if (state->recovering && state->no_vote_before_term == 0) state->no_vote_before_term = 1;
}

static void count_startup_corruption(const struct startup *startup, enum corrupt_file file)
{
    startup->corruption->found[file]++;
    startup->corruption->open++;
}

/* Creates a raft state when both the raft state file and its copy in the WAL metadata are lost. The node will rejoin a
   cluster that the other members must have bootstrapped. An initial member gets its old member ID back, and may already
   have voted under that ID. A member that joined later gets a new ID. */
static void state_without_identity(const struct startup *startup, struct raft_state *state)
{
    init_fresh_state(startup, state);
    state->bootstrap_nonce = 0; /* never take part in a bootstrap */
    state->term = 1;
    state->recovering = !startup->config->members.joins;
    state->no_vote_before_term = state->recovering;
}

/* Appends salvage instructions to a corruption error if this node is the sole voter. Other nodes recover from their
   peers. */
static void append_salvage_advice(const struct startup *startup, const struct raft_state *state, enum error error,
                                  char text[static ERROR_TEXT_BYTES])
{
    static const char advice[] =
        ". Save what can still be read with: coracle backup FILE --allow-corrupt --data-dir=DIR; or restore a backup";
    if (error != ERR_CORRUPT_FILE || !is_sole_voter(startup, state)) return;
    size_t size = strlen(text), limit = ERROR_TEXT_BYTES - sizeof advice;
    memcpy(text + (size < limit ? size : limit), advice, sizeof advice);
}

/* Creates a raft state in memory when none could be loaded. On entry, `why` and `text` describe the load error; on
   failure, `text` describes the new error. Changes no file. */
static enum error rebuild_raft_state(const struct startup *startup, enum error why, struct raft_state *state,
                                     char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = startup->config;
    char identity_text[ERROR_TEXT_BYTES] = "";
    char *data = NULL;
    enum error error = find_data_file(startup, &data, text);
    if (error != ERR_OK) return error;
    enum error identity_error = wal_load_identity(startup->wal, state, identity_text);
    if (identity_error == ERR_NO_FILE && why == ERR_NO_FILE && data == NULL) {
        init_fresh_state(startup, state);
        return ERR_OK;
    }
    if (identity_error == ERR_OK) {
        PROBE(STATE_LOST);
        state_from_identity(startup, state);
        logger_error(startup->ports->logger,
                     "the raft state is missing or corrupt; term and vote are unknown, but the WAL is kept",
                     "cluster_id=%016" PRIx64 " cause=\"%s\"", state->cluster_id, text);
    } else if (identity_error != ERR_NO_FILE && identity_error != ERR_CORRUPT_FILE) {
        snprintf(text, ERROR_TEXT_BYTES, "%s", identity_text);
        error = identity_error;
    } else if (config->members.count == 1 && !config->members.joins) {
        char lost[ERROR_TEXT_BYTES];
        snprintf(lost, sizeof lost, "%s", text);
        snprintf(text, ERROR_TEXT_BYTES,
                 "the raft state is missing or corrupt (%.120s). So is the WAL metadata, from which it could be "
                 "rebuilt (%.120s), and there is no other member to recover from",
                 lost, identity_text);
        error = ERR_CORRUPT_FILE;
        *state = (struct raft_state){0};
        append_salvage_advice(startup, state, error, text);
    } else {
        PROBE(STATE_AND_IDENTITY_LOST);
        state_without_identity(startup, state);
        logger_error(startup->ports->logger,
                     "the raft state and the WAL metadata are both missing or corrupt; rejoining the cluster",
                     "cause=\"%s; %s\"", text, identity_text);
    }
    mem_free(data);
    if (error != ERR_OK) return error;

    /* This wasn't a first start, so the node may have voted. It may vote again at once only if it is the sole voter, or
       if it will join under a new ID. */
    bool gets_new_id = state->cluster_id == 0 && config->members.joins;
    CHECK(state->term > 0);
    CHECK((state->recovering && state->no_vote_before_term > 0) || is_sole_voter(startup, state) || gets_new_id);
    return ERR_OK;
}

static enum error quarantine_raft_state(const struct startup *startup, char text[static ERROR_TEXT_BYTES])
{
    char *quarantined;
    enum error error =
        disk_quarantine_copy(startup->ports->disk, startup->config->raft_state_file, "damaged", &quarantined);
    if (error == ERR_OK) {
        logger_error(startup->ports->logger, "saved a copy of the corrupt raft state", "file=%s", quarantined);
    } else {
        snprintf(text, ERROR_TEXT_BYTES, "%s", startup->ports->disk->error_text);
    }
    mem_free(quarantined);
    return error;
}

static bool is_other_file(const struct startup *startup, const struct raft_state *state)
{
    uint64_t identity = disk_identity(startup->ports->disk, startup->config->raft_state_file);
    return identity != 0 && state->file_identity != 0 && identity != state->file_identity;
}

/* Returns true if this is a copy of a single node's files, on a machine that is meant to be one of several members. Each
   machine that is made from the same image would become a store of its own. A copy by blocks shows only in its name, so
   a new name counts too, unless the node is what remains of a larger cluster. Pods never start like this (node/pod.h). */
static bool is_copied_single_node(const struct startup *startup, const struct raft_state *state)
{
    const struct member_config *config = startup->config;
    bool has_run_alone = state->members.count == 1 && state->file_identity != 0;
    if (!has_run_alone || config->members.count == 1 || config->may_join || startup_wants_fork(config, state))
        return false;
    bool has_new_name = strcmp(state->node_id, config->node_id) != 0 && state->members.removed_count == 0;
    return has_new_name || is_other_file(startup, state);
}

/* Detects whether the data directory was copied while the member was running. Such a copy may lack the member's later
   votes and acknowledged entries. A copy made after a clean shutdown is complete and needs no handling here. If the
   original ran again after that shutdown, the peers detect it (stale_disk.h). */
static void detect_live_copy(const struct startup *startup, struct raft_state *state)
{
    const struct member_config *config = startup->config;
    bool copied = is_other_file(startup, state) && !state->stopped && state->cluster_id != 0;
    state->file_identity = disk_identity(startup->ports->disk, config->raft_state_file);
    if (!copied) return;
    PROBE(COPIED_FILES);
    logger_info(startup->ports->logger,
                "the data directory was copied while the member was running, and may lack the last writes", "file=%s",
                config->raft_state_file);
    if (!state->recovering) state->suspected = true;
    state->recovering = true;
    if (state->no_vote_before_term == 0) state->no_vote_before_term = 1;
}

static bool has_key(const struct raft_state *state)
{
    return memcmp(&state->key, &(struct private_key){{0}}, sizeof state->key) != 0;
}

/* A restore leaves a snapshot, and no segment. Without that snapshot, the files would look like those of a new cluster, and
   the node would serve an empty store. Later starts notice the gap before the first segment. Changes no file. */
static enum error require_restored_snapshot(const struct startup *startup, const struct raft_state *state,
                                            char text[static ERROR_TEXT_BYTES])
{
    /* Each start saves a key, so only a restore leaves none. */
    if (has_key(state) || member_config_self(startup->config)->witness) return ERR_OK;

    char *data;
    enum error error = find_data_file(startup, &data, text);
    if (error == ERR_OK && data == NULL) {
        error = error_format(text, ERR_CONFIG,
                             "%s was written by a restore, but %s has no snapshot. Mount that directory, or check "
                             "snapshot_path. Otherwise move the data directory away, and repeat the restore",
                             startup->config->raft_state_file, startup->config->snapshot_directory);
    }
    mem_free(data);
    return error;
}

/* Called when the configured node name differs from the name in the raft state. Returns true if the node may have been
   renamed. Returns false if the two names belong to different nodes, which suggests a wrong data directory. */
static bool is_renamed(const struct startup *startup, const struct raft_state *state)
{
    const struct member_config *config = startup->config;
    const struct configured_member *namesake = configuration_find_name(&state->members, config->node_id);
    if (state->cluster_id == 0 || (namesake != NULL && namesake->id != state->member)) return false;
    if (configuration_find_name(&config->members, state->node_id) != NULL) return false;
    /* Don't assume a rename if a node that is configured to join a cluster has the data of a sole voter. The directory
       may have been copied from the single-member cluster that this node is meant to join. That isn't so if
       the other members were removed. */
    return !(config->members.joins && is_sole_voter(startup, state) && state->members.removed_count == 0);
}

/*
 * If the raft state file is corrupt, this function copies it to quarantine rather than moving it. The corrupt file
 * stays in place until the new state overwrites it. If the file were moved and the node crashed before the save, the
 * next start could be mistaken for a first start.
 */
enum error startup_recover_state(const struct startup *startup, struct raft_state *state,
                                 char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = startup->config;
    enum error loaded = state_file_load(startup->state_file, state, text), error = loaded;
    if (loaded == ERR_NO_FILE || loaded == ERR_CORRUPT_FILE) error = rebuild_raft_state(startup, loaded, state, text);
    if (error != ERR_OK) return error;
    bool was_recovering = state->recovering;
    if (state->removed && !config->outlives_removal && !startup_wants_fork(config, state)) {
        /* This counts as a start without the flag. Otherwise a flag that was once forgotten could never act again. */
        if (state->had_force_flag && !config->force_new_cluster) {
            state->had_force_flag = false;
            error = state_file_save_now(startup->state_file, state, text);
            if (error != ERR_OK) return error;
        }
        return error_format(
            text, ERR_REMOVED,
            "%s shows that this node was removed from its cluster. To add it again as a new member, move its data "
            "directory away and start it with the settings that `coracle member add` prints",
            config->raft_state_file);
    }
    bool has_other_name = strcmp(state->node_id, config->node_id) != 0;
    if (has_other_name && !is_renamed(startup, state)) {
        return error_format(text, ERR_CONFIG,
                            "%s belongs to node \"%.100s\", not to \"%.100s\": check node_id and the paths",
                            config->raft_state_file, state->node_id, config->node_id);
    }
    if (is_copied_single_node(startup, state)) {
        return error_format(
            text, ERR_CONFIG,
            "%s is from the single-node cluster of \"%.100s\", and was copied or renamed, but the settings list other "
            "members. To keep the data, start the node once with only itself in the list, and let the others join it. "
            "If this machine was made from an image, move the data directory away",
            config->raft_state_file, state->node_id);
    }
    if (has_other_name) {
        logger_info(startup->ports->logger, "this node was renamed", "before=%s", state->node_id);
        snprintf(state->node_id, sizeof state->node_id, "%s", config->node_id);
    }
    bool named_alone = config->members.count == 1 && !config->members.joins;
    if (state->cluster_id == 0 && named_alone && state->member != name_hash(state->node_id)) {
        /* The member ID is random, so this node was joining a cluster. Its files don't record which members it
           contacted, so the operator must name one again. */
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node was stopped before it finished joining its cluster. To continue, start it "
            "again with the settings that named a member to join. To run it as a single node, use an empty "
            "directory",
            config->raft_state_file);
    }
    if (state->cluster_id == 0 && !named_alone) state->members = (struct configuration){0};
    if (state->cluster_id == 0 && named_alone && state->members.count == 0) {
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node hasn't finished bootstrapping a cluster with other nodes: list them in the "
            "configuration, or use an empty directory to run it as a single node",
            config->raft_state_file);
    }
    bool bootstrapped_alone = state->cluster_id != 0 && state->members.count == 1 && state->members.index == 0;
    if (bootstrapped_alone && config->names_initial_members && config->members.count > 1 &&
        !startup_wants_fork(config, state)) {
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node is a single-node cluster, but the configuration lists %u members. To add the "
            "others, start this node without that list, and start them with the settings that `coracle member add` "
            "prints. If the data was restored or imported, repeat the restore or import with this configuration",
            config->raft_state_file, config->members.count);
    }
    /* Check that this release is compatible with the cluster before writing any file. If it isn't, the error message
       tells the operator to run another release, and that release must find the files unchanged. */
    if (!member_config_is_compatible(config, &state->members, state->member, text)) return ERR_BAD_VERSION;
    if (loaded == ERR_OK) error = require_restored_snapshot(startup, state, text);
    if (loaded == ERR_CORRUPT_FILE) error = quarantine_raft_state(startup, text);
    if (error != ERR_OK) return error;
    if (loaded == ERR_CORRUPT_FILE || (loaded == ERR_NO_FILE && state->recovering)) {
        count_startup_corruption(startup, CORRUPT_RAFT_STATE);
    } else if (loaded == ERR_OK && state_file_slots(startup->state_file)->slot_corrupt) {
        startup->corruption->found[CORRUPT_RAFT_STATE]++;
        startup->corruption->repaired++; /* state_file_save_now below rewrites the corrupt slot */
    }
    /* no_vote_before_term forbids voting in earlier terms after this member lost its record of votes. Clear it once
       that term is reached. If it stayed set and the WAL later turned out to be corrupt, recovery would wrongly
       conclude that the votes are lost, too. */
    if (!state->recovering && state->term >= state->no_vote_before_term) state->no_vote_before_term = 0;
    if (!has_key(state)) loop_entropy(startup->ports->loop, &state->key, sizeof state->key);
    if (state->cluster_id != 0 && state->members.count == 0) { /* bootstrapping a single-node cluster */
        raft_state_record_initial_members(&config->members, state);
        state->members.release = member_config_release(config);
        member_config_set_initial_policy(config, startup->ports->keys, &state->members);
        state->members.items[0].key = startup->ports->keys->public_of(&state->key);
    }
    detect_live_copy(startup, state);
    if (state->suspected) wal_expect_gap(startup->wal);
    CHECK(state->recovering || !was_recovering); /* a restart never ends a recovery */
    state->stopped = false;
    stale_disk_begin_incarnation(state, (uint64_t)(loop_wall_clock(startup->ports->loop) / TIME_NS_PER_S),
                                 random_nonzero(startup));
    return state_file_save_now(startup->state_file, state, text);
}

/* ---- Snapshot and WAL ---- */

static void replay_entry(void *user, struct entry *entry)
{
    replog_recover_entry(user, entry);
}

static void replay_commit(void *user, raft_index commit, uint64_t uncompressed_bytes)
{
    replog_recover_commit(user, commit, uncompressed_bytes);
}

static struct replog *create_replog(const struct startup *startup, const struct raft_state *state)
{
    const struct member_config *config = startup->config;
    struct replog_config *settings = mem_alloc_zero(sizeof *settings);
    struct raft_config *raft = &settings->raft;
    raft->self = state->member;
    raft->members = startup->members;
    raft->witness = member_config_self(config)->witness;
    raft->election_timeout = config->election_timeout;
    raft->heartbeat_interval = config->heartbeat_interval;
    raft->quick_start = true;
    raft->listen_time = config->election_timeout;
    raft->seed = random_nonzero(startup);
    raft->append_bytes_max = config->append_bytes_max;
    raft->write_bytes_max = config->log_buffer_bytes;
    raft->inflight_bytes_max = config->inflight_bytes_max;
    raft->cache_bytes_max = config->cache_bytes_max;
    raft->unapplied_bytes_max = config->unapplied_bytes_max;
    settings->cluster_id = state->cluster_id;
    settings->incarnation = state->incarnation;
    settings->snapshot_log_bytes_min = config->snapshot_log_bytes_min;
    settings->snapshot_state_percent = config->snapshot_state_percent;
    settings->apply_work_max = config->apply_work_max;
    settings->memory_budget = config->memory_budget;
    settings->priority = config->priority;
    settings->priority_pause = config->priority_pause;
    settings->avoids_slow_members = config->avoids_slow_members;
    settings->learners_max = config->learners_max;
    settings->release = member_config_release(config);
    settings->upgrade_wait = config->upgrade_wait;
    if (state->upgrade_release == settings->release % RAFT_STATE_UPGRADE_RELEASES) {
        settings->upgrade_waited = state->upgrade_waited_s * TIME_NS_PER_S;
    }
    settings->lenient = config->lenient;
    settings->steady_time = config->steady_time;
    settings->key = (struct key_pair){.private = state->key, .public = startup->ports->keys->public_of(&state->key)};
    settings->vouch = startup->ports->keys->vouch;
    /* Reads outlive their connections, so they need a limit. It follows the memory, as unapplied_bytes_max does. */
    uint64_t reads_max = config->unapplied_bytes_max / REPLOG_READ_BYTES;
    settings->requests_max = (uint32_t)MIN(MAX(reads_max, REPLOG_REQUESTS_LIMIT), REPLOG_READS_LIMIT);
    settings->request_timeout = config->request_timeout;
    settings->forward_timeout = config->forward_timeout;
    struct replog *replog = replog_new(settings, startup->functions, startup->machine, startup->ports->logger);
    mem_free(settings);
    return replog;
}

/* Returns true if a lost snapshot may have covered entries that the WAL doesn't have. A sole voter never received a
   snapshot from a leader, so its WAL reaches at least as far as its snapshot. */
static bool lost_with_snapshot(const struct startup *startup, const struct raft_state *state,
                               const struct wal_scan_result *scan)
{
    const struct snapshot_lost *lost = snapshot_store_lost(startup->snapshots);
    if (!lost->any || is_sole_voter(startup, state)) return false;
    return !lost->extent_known || incarnation_log_is_newer(lost->term, lost->index, scan->last_term, scan->last_index);
}

/* Puts this member into recovery if it may have lost entries, and persists that before any append can overwrite the
   evidence. Fails for a sole voter with a corrupt WAL, which has no peer to recover from. */
static enum error enter_recovery_if_needed(const struct startup *startup, struct raft_state *state,
                                           struct replog *replog, const struct wal_scan_result *scan,
                                           char text[static ERROR_TEXT_BYTES])
{
    struct logger *logger = startup->ports->logger;
    const struct snapshot_lost *lost = snapshot_store_lost(startup->snapshots);
    bool corrupt = scan->outcome == WAL_UNCERTAIN, shorter = lost_with_snapshot(startup, state, scan);
    if (!corrupt && !shorter && !state->recovering) return ERR_OK;
    if (is_sole_voter(startup, state) && corrupt) {
        return error_format(text, ERR_CORRUPT_FILE,
                            "the WAL is corrupt (%s): entry %" PRIu64
                            " can't be read, and there is no other member to recover it from",
                            scan->corruption, scan->last_index + 1);
    }
    /* Record the last entry that this member had before the loss. If the member was already recovering before this
       restart, treat that entry as unknown. */
    struct raft_uncertainty uncertainty = {.extent_known = scan->extent_known && !state->recovering,
                                           .known_last_index = scan->known_last_index,
                                           .known_last_term = scan->known_last_term};
    if (shorter) {
        uncertainty.extent_known &= lost->extent_known;
        if (incarnation_log_is_newer(lost->term, lost->index, scan->known_last_term, scan->known_last_index)) {
            uncertainty.known_last_index = lost->index;
            uncertainty.known_last_term = lost->term;
        }
    }
    uncertainty.suspected = state->suspected && !corrupt && !shorter;
    if (uncertainty.extent_known) CHECK(!state->recovering && (corrupt || shorter));
    replog_set_recovering(replog, &uncertainty);
    if (corrupt) PROBE(LOG_UNCERTAIN);
    if (corrupt) {
        count_startup_corruption(startup, CORRUPT_LOG);
        logger_error(logger, "the WAL is corrupt; recovering the missing entries from the other members",
                     "from_index=%" PRIu64 " known_last_index=%" PRIu64 " corruption=\"%s\"", scan->last_index + 1,
                     scan->known_last_index, scan->corruption);
    } else if (shorter) {
        logger_error(
            logger, "the corrupt snapshot had entries that the WAL lacks; recovering them from the other members",
            "from_index=%" PRIu64 " known_last_index=%" PRIu64, scan->last_index + 1, uncertainty.known_last_index);
    } else if (!is_sole_voter(startup, state)) {
        logger_info(logger, "this member must catch up before it votes again", "last_index=%" PRIu64, scan->last_index);
    }
    if (state->recovering && state->suspected == uncertainty.suspected) return ERR_OK;
    state->recovering = true;
    state->suspected = false;
    return state_file_save_now(startup->state_file, state, text);
}

enum error startup_recover_log(const struct startup *startup, struct raft_state *state, struct replog **out,
                               char text[static ERROR_TEXT_BYTES])
{
    /* The new incarnation is durable before the WAL is changed. */
    CHECK(state_file_saved(startup->state_file)->incarnation == state->incarnation);

    struct logger *logger = startup->ports->logger;
    struct replog *replog = create_replog(startup, state);
    struct snapshot_metadata snapshot;
    enum error error = snapshot_store_recover(startup->snapshots, replog, &snapshot, text);
    if (error == ERR_CORRUPT_FILE && !is_sole_voter(startup, state)) {
        PROBE(SNAPSHOT_CORRUPT);
        /* Continue without a snapshot. If old WAL segments were already removed, the WAL scan reports missing entries,
           and the leader sends its snapshot. */
        logger_error(logger, "the snapshot is corrupt; recovering the state from the other members",
                     "corruption=\"%s\"", text);
        count_startup_corruption(startup, CORRUPT_SNAPSHOT);
        /* Even if the WAL has all entries, each start would find this corruption again until there is a new snapshot. */
        snapshot_store_mark_bad(startup->snapshots, 0, false);
        error = ERR_OK;
        snapshot = (struct snapshot_metadata){0};
    }
    struct wal_scan_result scan = {0};
    if (error == ERR_OK) {
        struct raft_boot boot = {
            .term = state->term, .vote = state->vote, .no_vote_before_term = state->no_vote_before_term};
        if (state->base.index > 0) replog_skip_to(replog, state->base);
        replog_boot(replog, &boot);
        struct replog_status status = replog_status(replog);
        struct wal_replay_sink sink = {.entry = replay_entry, .commit = replay_commit};
        error = wal_recover(startup->wal, state->log_id, state->term == 0, status.raft.last_index,
                            status.raft.last_term, replog_applied_chain(replog), &sink, replog, &scan, text);
    }
    if (error == ERR_OK && scan.outcome == WAL_TORN && scan.gap.segment_number != 0) {
        logger_info(logger,
                    "the data directory was copied while the node was running; truncated the WAL at the first gap",
                    "last_index=%" PRIu64 " what=\"%s\"", scan.last_index, scan.corruption);
    } else if (error == ERR_OK && scan.outcome == WAL_TORN) {
        PROBE(LOG_TORN);
        logger_info(logger, "truncated a torn write at the end of the WAL", "last_index=%" PRIu64 " what=\"%s\"",
                    scan.last_index, scan.corruption);
    }
    if (error == ERR_OK) error = enter_recovery_if_needed(startup, state, replog, &scan, text);
    if (error != ERR_OK) {
        append_salvage_advice(startup, state, error, text);
        replog_free(replog);
        return error;
    }

    /* Whatever may be lost keeps the member out of quorums, also after a crash that follows its next append. */
    bool may_have_lost_entries = scan.outcome == WAL_UNCERTAIN || lost_with_snapshot(startup, state, &scan);
    CHECK(state->recovering || !may_have_lost_entries);
    CHECK(replog_consensus(replog).recovering == state->recovering);
    CHECK(state_file_saved(startup->state_file)->recovering == state->recovering);
    *out = replog;
    return ERR_OK;
}
