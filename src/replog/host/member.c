/*
 * member.c - starts and stops a member, and executes the replicated log's effects at the end of each loop iteration.
 *
 * The path of a command: member_step -> replog_step -> member_flush (peers_send, wal_append) ->
 * member_on_log_written, member_on_peer_message -> replog_step -> the state machine applies it and responds.
 */
#include "replog/host/member.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/host/member_internal.h"
#include "replog/recovery/stale_disk.h"

/* ---- the end of a loop iteration ---- */

static void member_repair(struct member *member)
{
    enum repair_action action = repair_next(&member->repair, member->replog, member_now(member));
    if (action == REPAIR_MAKE_SNAPSHOT) snapshot_store_create(member->snapshots, member->replog);
    if (action == REPAIR_REMOVE_LOG) member_compact_log(member);
}

void member_prepare(struct member *member)
{
    if (member->replog == NULL || member->failed || member->stats.lacks_files) return;
    if (!member->is_witness && disk_reserve_step(&member->reserve, member->replog, member_now(member))) {
        member_compact_log(member);
        wal_release_space(member->wal);
        disk_reserve_reclaim(&member->reserve, member->replog, member_now(member));
    }
    member_report_space(member);
    repair_track_recovery(&member->repair, member->replog);
    (member->is_witness ? member_compact_witness : member_repair)(member);
}

static void member_save_state(struct member *member, const struct raft_save *save)
{
    struct raft_state *state = &member->state;
    state->term = save->term;
    state->vote = save->vote;
    state->no_vote_before_term = save->no_vote_before_term;
    state->recovering = save->recovering;
    state->suspected = save->suspected;
    uint64_t incarnation = replog_incarnation(member->replog);
    if (incarnation > state->incarnation) stale_disk_switch_incarnation(state, incarnation);
    if (!save->recovering) wal_clear_uncertainty(member->wal);
    last_seen_update_records(&member->last_seen, member->replog);
    member->save_began = member_now(member);
    state_file_save(member->startup.state_file, state, save->number);
}

/* Returns true if a client request may be waiting for this message. All messages are urgent, except a PEER_APPEND that
   has no entries and doesn't confirm leadership for a read. */
static bool message_is_urgent(const struct peer_message *message)
{
    return message->type != PEER_APPEND || message->append.entry_count > 0 || message->append.read_round != 0;
}

static void member_execute_effects(struct member *member)
{
    struct raft_effects *effects = &member->executing.raft;
    if (effects->role_changed) {
        if (replog_consensus(member->replog).role != RAFT_LEADER) snapshot_store_stop_sending(member->snapshots);
    }
    if (effects->save.number != 0) member->held_save = effects->save;
    if (member->held_save.number != 0 && !member->lacks_state_file && !member->closing) {
        member_save_state(member, &member->held_save);
        member->held_save.number = 0;
    }
    bool awaited = false;
    for (uint32_t i = 0; i < effects->message_count; i++) {
        peers_send(member->peers, &effects->messages[i]);
        awaited |= message_is_urgent(&effects->messages[i]);
    }
    /* Send urgent messages before the local WAL write, so that all members write in parallel. member_end_iteration
       sends the rest. */
    if (awaited) peers_flush(member->peers);
    if (effects->write.entry_count != 0) {
        CHECK(member->write_number == 0); /* one write at a time */
        member->write_number = effects->write.number;
        member->write_began = member_now(member);
        wal_append(member->wal, &effects->write);
    }
    for (uint32_t i = 0; i < effects->log_read_count; i++) {
        const struct raft_read_log *read = &effects->log_reads[i];
        wal_read(member->wal, read->first_index, read->last_index, read->bytes_max, member_on_log_read, member,
                 read->peer);
    }
    for (uint32_t i = 0; i < effects->snapshot_peer_count; i++) {
        /* A witness doesn't send its snapshot unless it also has the entries that follow the snapshot. The next leader
           will send a snapshot instead. */
        if (member->is_witness && !witness_files_are_complete(member, member->replog)) break;
        if (member->is_witness) PROBE(WITNESS_SENT_SNAPSHOT);
        snapshot_store_send(member->snapshots, effects->snapshot_peers[i], replog_consensus(member->replog).term);
    }
    if (member->executing.snapshot_due && !member->failed) snapshot_store_create(member->snapshots, member->replog);
}

bool member_flush(struct member *member)
{
    if (!member->stepped || member->failed || member->replog == NULL) return false;
    member->stepped = false;
    member_step_replog(member, &(struct replog_event){.type = REPLOG_FLUSH});
    struct replog_effects swap = member->executing;
    member->executing = member->effects;
    member->effects = swap;
    member_execute_effects(member);
    replog_effects_clear(&member->executing);
    return true;
}

bool member_was_stepped(const struct member *member)
{
    return member->stepped;
}

void member_end_iteration(struct member *member)
{
    if (!member->failed && !member->closing) member_sync_membership(member);
    peers_flush(member->peers);
}

/* ---- time ---- */

/* After an upgrade, the cluster waits for upgrade_wait before it switches to the new data formats. The time waited so
   far is saved at this interval, or every 1/32 of upgrade_wait if that is shorter. A crash thus extends the wait by at
   most one interval. */
#define UPGRADE_SAVE_INTERVAL_S 60

static uint32_t upgrade_waited_s(const struct member *member)
{
    time_ns seconds = replog_upgrade_waited(member->replog) / TIME_NS_PER_S;
    return seconds < RAFT_STATE_UPGRADE_SECONDS ? (uint32_t)seconds : RAFT_STATE_UPGRADE_SECONDS - 1;
}

static void member_record_upgrade_wait(struct member *member)
{
    uint32_t waited_s = member->state.upgrade_waited_s = upgrade_waited_s(member);
    member->state.upgrade_release =
        waited_s > 0 ? replog_settings(member->replog)->release % RAFT_STATE_UPGRADE_RELEASES : 0;
}

static void save_upgrade_wait_if_due(struct member *member)
{
    time_ns unsaved_s = (time_ns)upgrade_waited_s(member) - member->state.upgrade_waited_s;
    bool is_due = unsaved_s < 0 || unsaved_s >= UPGRADE_SAVE_INTERVAL_S ||
                  unsaved_s * TIME_NS_PER_S > member->config->upgrade_wait / 32;
    if (!is_due) return;
    member_record_upgrade_wait(member);
    member_request_save(member);
}

void member_tick(struct member *member)
{
    time_ns now = member_now(member);
    peers_tick(member->peers, now);
    if (member->failed || member->config->stands_by) return;
    member_log_obstacle(member);
    if (member->replog == NULL) {
        member_try_bootstrap(member);
        return;
    }
    recover_request_tick(member);
    if (member->removal_state == REMOVAL_BEFORE_START) return;
    wal_tick(member->wal);
    snapshot_create_await_log(member->snapshots);
    snapshot_store_tick(member->snapshots);
    if (!member->stats.lacks_files) scrub_tick(member->scrub, now);
    if (!member->closing && !timer_is_running(member->timers.check_files, now)) deleted_files_check(member);
    member_correct_own_entry(member);
    member_update_admission(member);
    member_step(member, &(struct replog_event){.type = REPLOG_TICK});
    save_upgrade_wait_if_due(member);
}

time_ns member_deadline(const struct member *member)
{
    time_ns now = member_now(member), next = peers_deadline(member->peers);
    if (member->failed) return next;
    if (member->verification.phase == VERIFICATION_COLLECTING && !member->closing)
        next = time_earlier(next, timer_deadline(member->verification.timeout));
    next = time_earlier(next, recover_request_deadline(member));
    next = time_earlier(next, membership_deadline(&member->membership));
    if (member->replog == NULL || member->removal_state == REMOVAL_BEFORE_START)
        return time_earlier(next, timer_deadline(member->obstacle_log.check));

    next = time_earlier(next, replog_deadline(member->replog));
    if (!member->stats.lacks_files) next = time_earlier(next, scrub_deadline(member->scrub));
    next = time_earlier(next, repair_deadline(&member->repair, now));
    if (member->reserve.is_tight || wal_is_full(member->wal)) next = time_earlier(next, now + WAL_SPACE_RETRY);
    if (replog_current(member->replog)->leader != 0)
        next = time_earlier(next, timer_deadline(member->timers.own_entry));
    return next;
}

/* ---- lifecycle ---- */

struct member *member_new(const struct member_config *config, const struct member_ports *ports,
                          const struct replog_machine *functions, void *machine, const struct member_handler *handler,
                          void *user)
{
    struct member *member = mem_alloc_zero(sizeof *member);
    member->config = config;
    member->ports = *ports;
    member->handler = handler;
    member->user = user;
    struct state_file *state_file = state_file_new(config->raft_state_file, ports->disk, ports->disk_queue,
                                                   ports->logger, &member_state_handler, member);
    member->membership = (struct membership){
        .config = config, .ports = &member->ports, .state = &member->state, .state_file = state_file};
    member->last_seen = (struct last_seen_exchange){.state = &member->state, .state_file = state_file};
    struct wal_config wal = {.directory = config->log_directory,
                             .fill_bytes = config->log_fill_bytes,
                             .buffer_bytes = config->log_buffer_bytes,
                             .metadata_file = config->log_metadata_file,
                             .identity = &member->state,
                             .segment_bytes = config->segment_bytes,
                             .compresses = config->compresses,
                             .disk = ports->disk,
                             .queue = ports->disk_queue,
                             .logger = ports->logger};
    member->wal = wal_new(&wal, &member_log_handler, member);
    struct snapshot_store_config snapshots = {.directory = config->snapshot_directory,
                                              .disk = ports->disk,
                                              .queue = ports->disk_queue,
                                              .logger = ports->logger,
                                              .self = &member->state.member};
    member->snapshots = snapshot_store_new(&snapshots, &member_snapshot_store_callbacks, member);
    struct scrub_config scrub = {.interval = config->scrub_interval,
                                 .bytes_per_second = config->scrub_bytes_per_second,
                                 .queue = ports->disk_queue,
                                 .logger = ports->logger,
                                 .state_file = state_file,
                                 .wal = member->wal,
                                 .snapshots = member->snapshots};
    member->scrub = scrub_new(&scrub, &member_scrub_handler, member);
    member->repair = (struct repair){.logger = ports->logger,
                                     .wal = member->wal,
                                     .snapshots = member->snapshots,
                                     .state_file = state_file,
                                     .counts = &member->stats.corruption};
    member->reserve = (struct disk_reserve){
        .config = config, .queue = ports->disk_queue, .wal = member->wal, .snapshots = member->snapshots};
    member->is_witness = member_config_self(config)->witness;
    member->startup = (struct startup){.config = config,
                                       .members = &member->membership.members,
                                       .ports = &member->ports,
                                       .state_file = state_file,
                                       .wal = member->wal,
                                       .snapshots = member->snapshots,
                                       .corruption = &member->stats.corruption,
                                       .functions = functions,
                                       .machine = machine};
    return member;
}

void member_free(struct member *member)
{
    if (member == NULL) return;
    peers_free(member->peers);
    startup_verification_free(&member->verification);
    buffer_free(&member->report);
    scrub_free(member->scrub);
    needed_files_free(&member->file_check.files);
    snapshot_store_free(member->snapshots);
    replog_effects_free(&member->effects);
    replog_effects_free(&member->executing);
    replog_free(member->replog);
    wal_free(member->wal);
    state_file_free(member->startup.state_file);
    if (member->lock != NULL) disk_unlock(member->ports.disk, member->lock);
    mem_free(member);
}

static enum error member_lock_directory(struct member *member, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = member->ports.disk;
    enum error error = disk_make_directories(disk, member->config->log_directory);
    if (error == ERR_OK) error = disk_make_directories(disk, member->config->snapshot_directory);
    if (error == ERR_OK) error = disk_lock(disk, member->config->lock_file, &member->lock);
    if (error != ERR_OK) return error_format(text, error, "%s", disk->error_text);
    return ERR_OK;
}

enum error member_start(struct member *member, char text[static ERROR_TEXT_BYTES])
{
    text[0] = 0;
    if (member->config->stands_by) {
        member->peers = peers_new(member->config, &member->ports, &member_peers_handler, member, NULL);
        return ERR_OK;
    }

    enum error error = member_lock_directory(member, text);
    if (error == ERR_OK) error = startup_recover_state(&member->startup, &member->state, text);
    if (error != ERR_OK) return error;
    membership_init(&member->membership);
    member->peers = peers_new(member->config, &member->ports, &member_peers_handler, member, &member->state.key);
    if (member->state.cluster_id != 0) member_start_replog(member);
    if (member->failed) return error_format(text, ERR_CORRUPT_FILE, "%s", member->failed_text);
    error = fork_at_startup(&member->startup, &member->state, member->replog, &member->effects, text);
    if (error != ERR_OK) return error;

    peers_set_members(member->peers, member->state.member, membership_rules(&member->membership).latest,
                      member->replog == NULL);
    if (member->state.removed || member->state.is_disputed) {
        member->removal_state = REMOVAL_BEFORE_START;
        peers_set_former_member(member->peers);
    } else if (member->replog != NULL) {
        member_step(member, &(struct replog_event){.type = REPLOG_TICK});
    }
    member->recover.polled_at = member_now(member);
    timer_set(&member->obstacle_log.check, member_now(member));
    timer_set(&member->timers.check_files, member_now(member) + DELETED_FILES_INTERVAL);
    member->started = true;
    return ERR_OK;
}

enum error member_listen(struct member *member)
{
    if (member->config->stands_by) return ERR_OK;
    enum error error = member->removal_state == REMOVAL_NONE ? peers_listen(member->peers) : ERR_OK;
    if (error == ERR_OK) peers_start(member->peers);
    return error;
}

void member_abandon_start(struct member *member)
{
    startup_abandon(&member->startup);
}

struct replog *member_replog(const struct member *member)
{
    return member->replog;
}

void member_transfer_leadership(struct member *member)
{
    member_step(member, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_TRANSFER}});
}

static bool member_needs_repair(const struct member *member)
{
    raft_index until;
    return wal_corrupt_segments(member->wal, &until) > 0 || snapshot_store_needs_replacement(member->snapshots);
}

void member_close(struct member *member)
{
    member->closing = true;
    scrub_stop(member->scrub);
    if (!member_needs_repair(member)) snapshot_store_abort_create(member->snapshots);
    peers_stop(member->peers);
}

static bool member_disk_is_idle(const struct member *member)
{
    return wal_idle(member->wal) && state_file_idle(member->startup.state_file) &&
           snapshot_store_idle(member->snapshots) && scrub_idle(member->scrub) && member->file_check.files.count == 0 &&
           disk_reserve_idle(&member->reserve) && !member->recover.has_job;
}

/* Memory may have the last copy of what a corrupt file held. Each step is tried only once, so that the stop ends. */
static void member_take_close_step(struct member *member)
{
    if (member->close_step == CLOSE_CHECK_FILES) {
        deleted_files_check(member);
    } else if (member_needs_repair(member) && member->close_step == CLOSE_REMOVE_LOG) {
        member_compact_log(member);
    } else if (member_needs_repair(member) && !member->is_witness) {
        snapshot_store_create(member->snapshots, member->replog);
    }
    member->close_step++;
}

bool member_is_closed(struct member *member)
{
    snapshot_create_await_log(member->snapshots);
    if (member->replog == NULL || member_was_removed(member) || member->state.removed || member->state.is_disputed)
        member->close_step = CLOSE_RECORD_STOP;
    while (member->close_step != CLOSE_RECORD_STOP && member_disk_is_idle(member)) member_take_close_step(member);
    if (member->failed || !member_disk_is_idle(member)) return false;
    if (member->state.stopped || member->replog == NULL) return true;
    if (member->stats.lacks_files) return true; /* the last check was skipped, or had an error */

    if (member_needs_repair(member)) {
        logger_error(member->ports.logger, "stopping with missing or corrupt files that could not be rewritten",
                     "remedy=\"the next start needs the other members, or a backup\"");
    }
    member->state.stopped = true;
    member->state.removed |= member_was_removed(member);
    member_record_upgrade_wait(member);
    member->save_began = member_now(member);
    state_file_save(member->startup.state_file, &member->state, SAVE_OF_STOP);
    return false;
}

void member_get_stats(const struct member *member, struct member_stats *out)
{
    *out = member->stats;
    out->log_sync_recent_mean = recent_durations_mean(&out->recent_log_syncs, member_now(member));
    out->peer_count = peers_get_stats(member->peers, out->peers);
    out->copy = peers_own_copy(member->peers);
    member_get_obstacle(member, &out->obstacle);
    out->key = member->membership.key;
    out->secret_key = member->membership.secret_key;
    out->log_bytes = wal_bytes(member->wal);
    out->log_written_bytes = wal_written_bytes(member->wal);
    snapshot_store_get_stats(member->snapshots, &out->snapshots);
    out->snapshot_bytes = snapshot_store_current(member->snapshots)->size_bytes;
    struct scrub_status scrub = scrub_status(member->scrub);
    out->scrub_passes = scrub.passes;
    out->scrub_bytes = scrub.bytes;
    if (scrub.last_pass != 0) {
        out->last_scrub = loop_wall_clock(member->ports.loop) - (member_now(member) - scrub.last_pass);
    }
}

/* ---- invariants ---- */

static void member_check_without_log(const struct member *member)
{
    /* The node only looks for its cluster. It opens the log in the same event in which it enters one. */
    CHECK(member->membership.phase <= MEMBERSHIP_JOINING && member->state.cluster_id == 0);
    CHECK(!member->stepped && member->write_number == 0);
    CHECK(member->removal_state == REMOVAL_NONE && !member->removal_notice.lifetime.is_set);
    CHECK(member->verification.phase != VERIFICATION_DONE && !member->recover.has_job);
}

static void member_check_with_log(const struct member *member)
{
    const struct raft_state *state = &member->state, *saved = state_file_saved(member->startup.state_file);
    struct replog_status status = replog_status(member->replog);
    replog_check_invariants(member->replog);
    CHECK(member->membership.phase == MEMBERSHIP_HAS_LOG && state->cluster_id != 0);
    CHECK(saved->cluster_id == state->cluster_id && saved->member == state->member && status.self == state->member);

    /* State flows from the log to `state`, and from there to the disk. */
    CHECK(saved->term <= state->term && state->term <= status.raft.term);
    CHECK(saved->incarnation <= state->incarnation && state->incarnation <= replog_incarnation(member->replog));
    CHECK(state->members.index <= status.members->index);
    CHECK(saved->members.index <= state->members.index);
    /* Replaying older entries or snapshots never brings back their release, which this binary might reject. */
    CHECK(state->members.release <= status.members->release);

    /* A member follows no leader before it has asked its peers what it has missed. */
    bool follows = status.raft.leader != 0 && status.raft.leader != state->member;
    CHECK(!follows || member->verification.phase >= VERIFICATION_CHECKING);
    CHECK(member->removal_state != REMOVAL_BEFORE_START || status.raft.role != RAFT_LEADER);
}

void member_check_invariants(const struct member *member)
{
    if (!member->started || member->failed) return; /* a failure leaves any step half done */
    peers_check_invariants(member->peers);
    CHECK(member->membership.replog == member->replog);
    (member->replog != NULL ? member_check_with_log : member_check_without_log)(member);

    const struct startup_verification *verification = &member->verification;
    CHECK(verification->phase != VERIFICATION_COLLECTING || verification->timeout.is_set);
    CHECK(verification->phase == VERIFICATION_CHECKING || !verification->disputed);
    CHECK(!member->state.suspected || member->state.recovering);
    CHECK(!member->install_waits || member->write_number != 0); /* only the end of that write continues it */
    CHECK(!member->state.stopped || member->closing);
}
