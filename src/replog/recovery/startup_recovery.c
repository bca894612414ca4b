/* startup_recovery.c - acts on the verdicts of the inspection (inspection.h) when a node starts. */
#include "replog/recovery/startup_recovery.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/files/disk_tools.h"
#include "replog/peers/peers.h"
#include "replog/recovery/inspection.h"
#include "replog/recovery/stale_disk.h"
#include "replog/recovery/start_decision.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- The raft state ---- */

static struct inspection inspection_of(const struct startup *startup)
{
    const struct member_config *config = startup->config;
    return (struct inspection){.files = {.disk = startup->ports->disk,
                                         .raft_state_file = config->raft_state_file,
                                         .log_directory = config->log_directory,
                                         .log_metadata_file = config->log_metadata_file,
                                         .snapshot_directory = config->snapshot_directory},
                               .state_file = startup->state_file,
                               .wal = startup->wal,
                               .snapshots = startup->snapshots,
                               .is_configured_alone = config->members.count == 1 && !config->members.joins};
}

static uint64_t random_nonzero(const struct startup *startup)
{
    uint64_t number = 0;
    while (number == 0) loop_entropy(startup->ports->loop, &number, sizeof number);
    return number;
}

static bool is_sole_voter(const struct startup *startup, const struct raft_state *state)
{
    struct inspection inspection = inspection_of(startup);
    return inspection_is_sole_voter(&inspection, state);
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
        state->began_empty = config->heeds_callers;
    }
}

/* ---- Rebuilding a lost raft state ---- */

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

/* Ends the start of a sole voter with corrupt files, which has no peer to recover from. Appends instructions to `text`. */
static enum error fail_as_corrupt(char text[static ERROR_TEXT_BYTES])
{
    static const char advice[] =
        ". Save what can still be read with: coracle backup FILE --allow-corrupt --data-dir=DIR; or restore a backup";
    size_t size = strlen(text), limit = ERROR_TEXT_BYTES - sizeof advice;
    memcpy(text + (size < limit ? size : limit), advice, sizeof advice);
    return ERR_CORRUPT_FILE;
}

/* Completes the raft state in memory if its file couldn't be read. Changes no file. */
static void rebuild_raft_state(const struct startup *startup, const struct identity_verdict *verdict,
                               struct raft_state *state)
{
    const struct member_config *config = startup->config;
    switch (verdict->source) {
    case IDENTITY_RAFT_STATE:
        return;
    case IDENTITY_NEVER_SAVED:
        init_fresh_state(startup, state);
        return;
    case IDENTITY_LOG_METADATA:
        PROBE(STATE_LOST);
        logger_error(startup->ports->logger,
                     "the raft state is missing or corrupt; term and vote are unknown, but the WAL is kept",
                     "cluster_id=%016" PRIx64 " cause=\"%s\"", state->cluster_id, verdict->state_problem);
        break;
    case IDENTITY_LOST:
        PROBE(STATE_AND_IDENTITY_LOST);
        state_without_identity(startup, state);
        logger_error(startup->ports->logger,
                     "the raft state and the WAL metadata are both missing or corrupt; rejoining the cluster",
                     "cause=\"%s; %s\"", verdict->state_problem, verdict->metadata_problem);
        break;
    }

    /* This wasn't a first start, so the node may have voted. It may vote again at once only if it is the sole voter, or
       if it will join under a new ID. */
    bool gets_new_id = state->cluster_id == 0 && config->members.joins;
    CHECK(state->term > 0);
    CHECK((state->recovering && state->no_vote_before_term > 0) || is_sole_voter(startup, state) || gets_new_id);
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

static enum start_decision decide_start(const struct member_config *config, const struct identity_verdict *verdict,
                                        const struct raft_state *state)
{
    return start_decide(&(struct start_facts){
        .files = start_files_of(verdict, state),
        .origin = start_origin_of(verdict, state),
        .company = start_company_of(state),
        .settings = start_settings_of(&config->members, config->names_initial_members),
        .name = start_name_of(state, config->node_id, &config->members),
        .request = startup_wants_fork(config, state) ? REQUEST_FORK : REQUEST_START_OR_CREATE,
        .is_pod = config->may_join,
    });
}

/* Returns ERR_OK if the decision is no rejection. */
static enum error explain_rejection(enum start_decision decision, const struct member_config *config,
                                    const struct identity_verdict *verdict, const struct raft_state *state,
                                    char text[static ERROR_TEXT_BYTES])
{
    const char *file = config->raft_state_file;
    switch (decision) {
    case REJECT_IDENTITY_LOST:
        disk_text_format(text,
                         "the raft state is missing or corrupt (%.120s). So is the WAL metadata, from which it could "
                         "be rebuilt (%.120s), and there is no other member to recover from",
                         verdict->state_problem, verdict->metadata_problem);
        return fail_as_corrupt(text);
    case REJECT_OTHER_NODE:
        return error_format(text, ERR_CONFIG,
                            "%s belongs to node \"%.100s\", not to \"%.100s\": check node_id and the paths", file,
                            state->node_id, config->node_id);
    case REJECT_COPIED_SINGLE_NODE:
        return error_format(
            text, ERR_CONFIG,
            "%s is from the single-node cluster of \"%.100s\", and was copied or renamed, but the settings list other "
            "members. To keep the data, list only this node. Then add each other node with `coracle member add`, and "
            "start it with the settings that this prints. "
            "If this machine was made from an image, or the others have newer data, move the data directory away",
            file, state->node_id);
    case REJECT_WAS_JOINING:
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node was stopped before it finished joining its cluster. To continue, start it "
            "again with the settings that named a member to join. To run it as a single node, use an empty "
            "directory",
            file);
    case REJECT_WAS_BOOTSTRAPPING:
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node hasn't finished bootstrapping a cluster with other nodes: list them in the "
            "configuration, or use an empty directory to run it as a single node",
            file);
    case REJECT_SINGLE_NODE_IN_LIST:
        return error_format(
            text, ERR_CONFIG,
            "%s shows that this node is a single-node cluster, but the configuration lists %u members. To add the "
            "others, start this node without that list, and start them with the settings that `coracle member add` "
            "prints. If the data was restored or imported, repeat the restore or import with this configuration",
            file, config->members.count);
    case REJECT_NO_SNAPSHOT:
        return error_format(text, ERR_CONFIG,
                            "%s was written by a restore, but %s has no snapshot. Mount that directory, or check "
                            "snapshot_path. Otherwise move the data directory away, and repeat the restore",
                            file, config->snapshot_directory);
    default:
        CHECK(decision <= START_STAY_OUT); /* the others follow from requests and files that never get here */
        return ERR_OK;
    }
}

static enum error fail_as_removed(const struct startup *startup, struct raft_state *state,
                                  char text[static ERROR_TEXT_BYTES])
{
    /* This counts as a start without the flag. Otherwise a flag that was once forgotten could never act again. */
    if (state->had_force_flag && !startup->config->force_new_cluster) {
        state->had_force_flag = false;
        enum error error = state_file_save_now(startup->state_file, state, text);
        if (error != ERR_OK) return error;
    }
    return error_format(
        text, ERR_REMOVED,
        "%s shows that this node was removed from its cluster. To add it again as a new member, move its data "
        "directory away and start it with the settings that `coracle member add` prints",
        startup->config->raft_state_file);
}

/* Call it once the suspicion is saved. If a crash comes in between, the marker merely acts again. */
static enum error remove_rollback_marker(const struct startup *startup, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = startup->ports->disk;
    char *directory = path_directory(startup->config->raft_state_file),
         *marker = path_join(directory, ROLLBACK_MARKER_FILE);
    enum error error = disk_remove(disk, marker);
    if (error == ERR_OK) error = disk_sync_directory(disk, directory);
    mem_free(marker);
    mem_free(directory);
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", disk->error_text);
}

/*
 * If the raft state file is corrupt, this function copies it to quarantine rather than moving it. The corrupt file
 * stays in place until the new state overwrites it. If the file were moved and the node crashed before the save, the
 * next start could be mistaken for a first start.
 */
enum error startup_recover_state(struct startup *startup, struct raft_state *state, char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = startup->config;
    struct inspection inspection = inspection_of(startup);
    struct identity_verdict verdict;
    enum error error = inspect_identity(&inspection, state, &verdict, text);
    if (error != ERR_OK) return error;
    enum start_decision decision = decide_start(config, &verdict, state);
    error = explain_rejection(decision, config, &verdict, state, text);
    if (error != ERR_OK) return error;

    rebuild_raft_state(startup, &verdict, state);
    if (decision == START_STAY_OUT && state->removed && !config->outlives_removal)
        return fail_as_removed(startup, state, text);
    if (strcmp(state->node_id, config->node_id) != 0) {
        logger_info(startup->ports->logger, "this node was renamed", "before=%s", state->node_id);
        snprintf(state->node_id, sizeof state->node_id, "%s", config->node_id);
    }
    if (state->cluster_id == 0 && decision != START_CREATE) state->members = (struct configuration){0};
    /* Check that this release is compatible with the cluster before writing any file. If it isn't, the error message
       tells the operator to run another release, and that release must find the files unchanged. */
    if (!member_config_is_compatible(config, &state->members, state->member, text)) return ERR_BAD_VERSION;

    if (verdict.is_state_corrupt) error = quarantine_raft_state(startup, text);
    if (error != ERR_OK) return error;
    bool was_loaded = verdict.source == IDENTITY_RAFT_STATE;
    if (verdict.is_state_corrupt || (!was_loaded && state->recovering)) {
        count_startup_corruption(startup, CORRUPT_RAFT_STATE);
    } else if (was_loaded && state_file_slots(startup->state_file)->slot_corrupt) {
        startup->corruption->found[CORRUPT_RAFT_STATE]++;
        startup->corruption->repaired++; /* state_file_save_now below rewrites the corrupt slot */
    }
    if (!raft_state_has_key(state)) loop_entropy(startup->ports->loop, &state->key, sizeof state->key);
    if (state->cluster_id != 0 && state->members.count == 0) { /* bootstrapping a single-node cluster */
        raft_state_record_initial_members(&config->members, state);
        state->members.release = member_config_release(config);
        member_config_set_initial_policy(config, startup->ports->keys, &state->members);
        state->members.items[0].key = startup->ports->keys->public_of(&state->key);
    }
    if (verdict.is_live_copy) {
        PROBE(COPIED_FILES);
        logger_info(startup->ports->logger,
                    verdict.has_marker
                        ? "the data directory is marked as rolled back, so it may lack the last writes"
                        : "the data directory was copied while the member was running, and may lack the last writes",
                    "file=%s", config->raft_state_file);
    }
    startup->listens_alone = config->listens_first && decision == START_LISTEN_AND_RESUME;
    startup->was_stopped = state->stopped;
    startup->file_identity_before = state->file_identity;
    state->file_identity = disk_identity(startup->ports->disk, config->raft_state_file);
    state->stopped = false;
    stale_disk_begin_incarnation(state, (uint64_t)(loop_wall_clock(startup->ports->loop) / TIME_NS_PER_S),
                                 random_nonzero(startup));
    error = state_file_save_now(startup->state_file, state, text);
    return error == ERR_OK && verdict.has_marker ? remove_rollback_marker(startup, text) : error;
}

void startup_abandon(const struct startup *startup)
{
    if (!startup->was_stopped || state_file_has_failed(startup->state_file)) return;
    struct raft_state *state = mem_alloc(sizeof *state);
    *state = *state_file_saved(startup->state_file);
    state->stopped = true;
    state->file_identity = startup->file_identity_before;

    /* The start has already failed, and says why. Without this save, the files merely look like those of a crash. */
    char text[ERROR_TEXT_BYTES];
    if (state_file_save_now(startup->state_file, state, text) != ERR_OK)
        logger_warn(startup->ports->logger, "can't keep the record of the last clean stop", "error=\"%s\"", text);
    mem_free(state);
}

/* ---- Snapshot and WAL ---- */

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
    raft->listen_time = startup->listens_alone ? PEERS_CALL_TIME : config->election_timeout;
    raft->listens_alone = startup->listens_alone;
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

/* Fails if the files of a sole voter are corrupt. They stay as they are then, so that an operator can repair them. */
static enum error require_intact_files(const struct log_verdict *verdict, char text[static ERROR_TEXT_BYTES])
{
    if (snapshot_verdict_has_none_left(&verdict->snapshot) || (verdict->losses & LOSS_WITH_SNAPSHOT) != 0) {
        disk_text_copy(text, verdict->snapshot.corruption);
        return fail_as_corrupt(text);
    }
    if ((verdict->losses & LOSS_IN_WAL) == 0) return ERR_OK;

    disk_text_format(text,
                     "the WAL is corrupt (%s): entry %" PRIu64
                     " can't be read, and there is no other member to recover it from",
                     verdict->scan.corruption, verdict->scan.last_index + 1);
    return fail_as_corrupt(text);
}

static void report_verdict(const struct startup *startup, const struct raft_state *state,
                           const struct log_verdict *verdict)
{
    struct logger *logger = startup->ports->logger;
    const struct wal_scan_result *scan = &verdict->scan;
    if (snapshot_verdict_has_none_left(&verdict->snapshot)) {
        PROBE(SNAPSHOT_CORRUPT);
        count_startup_corruption(startup, CORRUPT_SNAPSHOT);
        logger_error(logger, "the snapshot is corrupt; recovering the state from the other members",
                     "corruption=\"%s\"", verdict->snapshot.corruption);
    }

    if (scan->outcome == WAL_TORN && scan->gap.segment_number != 0) {
        logger_info(logger,
                    "the data directory was copied while the node was running; truncated the WAL at the first gap",
                    "last_index=%" PRIu64 " what=\"%s\"", scan->last_index, scan->corruption);
    } else if (scan->outcome == WAL_TORN) {
        PROBE(LOG_TORN);
        logger_info(logger, "truncated a torn write at the end of the WAL", "last_index=%" PRIu64 " what=\"%s\"",
                    scan->last_index, scan->corruption);
    }

    if ((verdict->losses & LOSS_IN_WAL) != 0) {
        PROBE(LOG_UNCERTAIN);
        count_startup_corruption(startup, CORRUPT_LOG);
        logger_error(logger, "the WAL is corrupt; recovering the missing entries from the other members",
                     "from_index=%" PRIu64 " known_last_index=%" PRIu64 " corruption=\"%s\"", scan->last_index + 1,
                     scan->known_last_index, scan->corruption);
    } else if ((verdict->losses & LOSS_WITH_SNAPSHOT) != 0) {
        logger_error(
            logger, "the corrupt snapshot had entries that the WAL lacks; recovering them from the other members",
            "from_index=%" PRIu64 " known_last_index=%" PRIu64, scan->last_index + 1, verdict->extent.known_last_index);
    } else if (state->recovering && !is_sole_voter(startup, state)) {
        logger_info(logger, "this member must catch up before it votes again", "last_index=%" PRIu64, scan->last_index);
    }
}

/* Puts this member into recovery if it may have lost entries, and persists that. */
static enum error enter_recovery_if_needed(const struct startup *startup, struct raft_state *state,
                                           struct replog *replog, const struct log_verdict *verdict,
                                           char text[static ERROR_TEXT_BYTES])
{
    if (verdict->losses == 0 && !verdict->is_suspected) return ERR_OK;
    if (verdict->extent.extent_known) CHECK(!state->recovering);
    replog_set_recovering(replog, &verdict->extent);

    if (state->recovering && state->suspected == verdict->is_suspected) return ERR_OK;
    state->recovering = true;
    state->suspected = false;
    return state_file_save_now(startup->state_file, state, text);
}

/* The recovery is saved first, because tidying the files can erase the evidence of a loss: if an older snapshot was
   loaded, the metadata stops naming the lost one. */
static enum error act_on_verdict(const struct startup *startup, struct raft_state *state, struct replog *replog,
                                 const struct log_verdict *verdict, char text[static ERROR_TEXT_BYTES])
{
    enum error error = is_sole_voter(startup, state) ? require_intact_files(verdict, text) : ERR_OK;
    if (error == ERR_OK) error = enter_recovery_if_needed(startup, state, replog, verdict, text);
    if (error == ERR_OK) error = snapshot_store_recover(verdict->snapshot_recovery, &verdict->snapshot, text);
    if (error == ERR_OK) error = wal_recover(verdict->wal_recovery, &verdict->scan, text);
    if (error == ERR_OK) report_verdict(startup, state, verdict);
    return error;
}

enum error startup_recover_log(struct startup *startup, struct raft_state *state, struct replog **out,
                               char text[static ERROR_TEXT_BYTES])
{
    /* The new incarnation is durable before the WAL is changed. */
    CHECK(state_file_saved(startup->state_file)->incarnation == state->incarnation);

    struct replog *replog = create_replog(startup, state);
    struct inspection inspection = inspection_of(startup);
    struct log_verdict verdict;
    enum error error = inspect_log(&inspection, state, replog, &verdict, text);
    if (error == ERR_OK) error = act_on_verdict(startup, state, replog, &verdict, text);
    log_verdict_free(&verdict);
    if (error != ERR_OK) {
        replog_free(replog);
        return error;
    }

    /* Whatever may be lost keeps the member out of quorums, also after a crash that follows its next append. */
    CHECK(state->recovering || verdict.losses == 0);
    CHECK(replog_consensus(replog).recovering == state->recovering);
    CHECK(state_file_saved(startup->state_file)->recovering == state->recovering);
    startup->is_fork_interrupted = verdict.is_fork_interrupted;
    *out = replog;
    return ERR_OK;
}
