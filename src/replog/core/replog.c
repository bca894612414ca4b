/* replog.c - starts the replicated log, dispatches its events, and installs snapshots from the leader. */
#include "replog/core/replog_internal.h"

#include <inttypes.h>

#include "base/probe.h"

/* ---- startup ---- */

struct replog *replog_new(const struct replog_config *config, const struct replog_machine *functions, void *machine,
                          struct logger *logger)
{
    CHECK(config->requests_max >= 1 && config->requests_max <= REPLOG_READS_LIMIT && config->apply_work_max >= 1);
    struct replog *replog = mem_alloc_zero(sizeof *replog);
    replog->config = *config;
    replog->functions = functions;
    replog->machine = machine;
    replog->logger = logger;
    replog->members = *config->raft.members;
    dedup_init(&replog->dedup, 0);
    dedup_init(&replog->forwards_accepted, 0);
    dedup_init(&replog->forwards_rejected, 0);
    replog->writes = mem_alloc_zero(REQUEST_SLOTS * sizeof replog->writes[0]);
    replog->apply_left = UINT64_MAX; /* until the first tick or replayed batch */
    replog->next_sequence = 1;
    replog->oldest_sequence = 1;
    if (functions->commands.decode != NULL) replog->decode_buffer = mem_alloc_zero(functions->commands.decoded_bytes);
    if (functions->hooks.attach != NULL) functions->hooks.attach(machine, replog);
    if (config->raft.witness) witness_init(replog);
    return replog;
}

void replog_free(struct replog *replog)
{
    if (replog == NULL) return;
    replog_snapshot_end(replog);
    replog_load_abort(replog);
    proposals_free(replog);
    reads_free(replog);
    mem_free(replog->snapshot_waiters);
    mem_free(replog->decode_buffer);
    buffer_free(&replog->health.encoded);
    raft_free(replog->raft);
    dedup_free(&replog->dedup);
    dedup_free(&replog->forwards_accepted);
    dedup_free(&replog->forwards_rejected);
    mem_free(replog);
}

void replog_boot(struct replog *replog, const struct raft_boot *boot)
{
    struct raft_boot raft_boot = *boot;
    raft_boot.snapshot_index = replog->current.applied;
    raft_boot.snapshot_term = replog->current.applied_term;
    raft_boot.snapshot_chain = replog->applied_chain;
    /* Start Raft with the snapshot's configuration, unless config.raft.members is newer. If the snapshot only has
       the initial configuration (index 0), also keep config.raft.members, which has the initial members' current
       addresses. */
    if (replog->members.index > 0 && replog->members.index >= replog->config.raft.members->index)
        replog->config.raft.members = &replog->members;
    replog->raft = raft_new(&replog->config.raft, &raft_boot, replog->logger);
    replog->config.raft.members = NULL;
    replog_sync_peer_views(replog);
}

static void replog_check_memory(struct replog *replog)
{
    if (replog->functions->check_memory != NULL)
        replog->current.memory = replog->functions->check_memory(replog->machine);
}

void replog_recover_entry(struct replog *replog, struct entry *entry)
{
    raft_recover_entry(replog->raft, entry);
}

void replog_recover_commit(struct replog *replog, raft_index commit, uint64_t uncompressed_bytes)
{
    if (raft_status(replog->raft).last_index > replog->snapshot_index)
        replog->log_bytes_since_snapshot += uncompressed_bytes;
    raft_recover_commit(replog->raft, commit);
    struct replog_effects effects = {0};
    replog->announced = raft_status(replog->raft).commit;
    /* Free memory between the steps, as a running member does. One batch may rewrite the state many times. */
    do {
        apply_reset_budget(replog);
        apply_committed(replog, &effects);
        replog_check_memory(replog);
        if (replog->functions->hooks.after_replay != NULL) replog->functions->hooks.after_replay(replog->machine);
        replog->current.memory.retained_percent = 0; /* the hook has freed that */
    } while (replog->apply_waits);
    replog_effects_free(&effects);
}

void replog_set_recovering(struct replog *replog, const struct raft_uncertainty *uncertainty)
{
    raft_set_recovering(replog->raft, uncertainty);
}

void replog_set_recovery_unsaved(struct replog *replog, bool is_unsaved)
{
    replog->is_recovery_unsaved = is_unsaved;
}

/* ---- events ---- */

static void replog_on_message(struct replog *replog, const struct peer_message *message, struct replog_effects *effects)
{
    const struct replog_machine *functions = replog->functions;
    if (monitor_receive(replog, message, effects)) return;
    if (message->type == PEER_FORWARD) {
        proposals_on_forward(replog, message, effects);
        return;
    }
    if (message->type == PEER_DIVERGED) {
        divergence_on_diverged(replog, message, effects);
        return;
    }
    if (message->type == PEER_FORWARD_REPLY && message->forward_reply.rejected) {
        proposals_on_forward_reply(replog, message);
        return;
    }
    if (replog->config.raft.witness && (message->type == PEER_MACHINE_REQUEST || message->type == PEER_MACHINE_REPLY)) {
        witness_reject_request(replog, message, effects);
        return;
    }
    if (message->type == PEER_MACHINE_REQUEST ||
        (message->type == PEER_MACHINE_REPLY && message->machine_reply.rejected)) {
        if (functions->requests.receive != NULL) functions->requests.receive(replog->machine, message, effects);
        return;
    }
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_MESSAGE, .message = message}, effects);
    proposals_jump_if_needed(replog, effects);
    witness_receive(replog, message);
    if (message->type == PEER_APPEND_REPLY) {
        leadership_receive(replog, message);
        divergence_compare(replog, message, effects);
        if (replog->config.raft.witness) leadership_check(replog, effects); /* no write succeeds while it leads */
    }
    if (message->type == PEER_MACHINE_REPLY && functions->requests.receive != NULL)
        functions->requests.receive(replog->machine, message, effects);
    if (message->type == PEER_SNAPSHOT) {
        struct raft_status status = raft_status(replog->raft);
        effects->snapshot_chunk = status.leader == message->from && status.term == message->term;
    }
}

/*
 * Returns the latest time at which the next event should occur; replog_deadline requests a tick by then. An event that
 * comes much later shows that this process was paused. The lack of messages during such a pause doesn't mean that the
 * peers are down.
 */
static time_ns replog_next_expected_event(const struct replog *replog)
{
    return replog->last_event_at + 2 * replog->config.raft.heartbeat_interval;
}

static void replog_detect_pause(struct replog *replog, struct replog_effects *effects)
{
    time_ns expected = replog_next_expected_event(replog), now = replog->current.now;
    bool was_paused = replog->last_event_at != 0 && now > expected + replog->config.raft.heartbeat_interval;
    replog->last_event_at = now;
    if (!was_paused) return;
    PROBE(PAUSE_DETECTED);
    if (now - expected >= replog->config.raft.election_timeout) replog->current.paused_total += now - expected;
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_RESUMED}, effects);
}

static void replog_flush(struct replog *replog, struct replog_effects *effects)
{
    availability_check(replog, effects);
    monitor_flush(replog, effects);
    proposals_retry_waiting(replog, effects);
    replog_call_hook(replog, replog->functions->hooks.before_flush, effects);
    proposals_serve_queue(replog, effects); /* after the hook, so that a compaction precedes more growth */
    replog_check_memory(replog);
    snapshot_check_due(replog, effects);
    reads_flush(replog, effects);
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_FLUSH}, effects);
    if (effects->raft.write.entry_count > 0) replog->log_write_began = replog->current.now;
    apply_committed(replog, effects);
    reads_collect_results(replog, effects);
    replog_call_hook(replog, replog->functions->hooks.after_step, effects);
    proposals_flush(replog, effects);
    divergence_annotate_messages(replog, effects);
    leadership_annotate_messages(replog, effects);
    witness_annotate_messages(replog, effects);
    replog->announced = raft_status(replog->raft).commit;
}

static void replog_on_snapshot_saved(struct replog *replog, raft_index index)
{
    replog->snapshot_index = index;
    replog->snapshot_position = replog->pending_snapshot_position;
    replog->size_at_snapshot = replog->size_at_begin;
    replog->last_snapshot_failed = false;
    replog->witness_waits = false;
    snapshot_waiters_notify(replog);
    replog->log_bytes_since_snapshot -= replog->log_bytes_at_begin;
    replog->log_bytes_at_begin = 0;
}

static void replog_tick(struct replog *replog, struct replog_effects *effects)
{
    apply_reset_budget(replog);
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_TICK}, effects);
    proposals_expire(replog);
    reads_expire(replog);
    replog_call_hook(replog, replog->functions->hooks.tick, effects);
    promotion_continue(replog, effects);
    witness_send_snapshots(replog, effects);
    leadership_check(replog, effects);
}

static void replog_begin_incarnation(struct replog *replog, uint64_t incarnation, struct replog_effects *effects)
{
    logger_info(replog->logger, "this member's files do not record its latest start; continuing with a new incarnation",
                "incarnation=%016" PRIx64 " next=%016" PRIx64, replog_incarnation(replog), incarnation);
    replog->wanted_incarnation = incarnation;
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_SAVE_STATE}, effects);
}

/* Switches to a new incarnation number if the log has commands from this member with a higher number than its current
   one. Otherwise its new commands would be dropped as duplicates (dedup.h). */
static void replog_check_incarnation(struct replog *replog, const struct raft_status *status,
                                     struct replog_effects *effects)
{
    if (status->recovering) return; /* wait: the missing entries might carry an even higher incarnation */
    uint64_t known = dedup_incarnation(&replog->dedup, replog->config.raft.self);
    if (known <= replog_incarnation(replog)) return;
    replog_begin_incarnation(replog, incarnation_next(known, 0, random_mix(replog->config.raft.seed ^ known)), effects);
}

static void replog_on_incarnation_saved(struct replog *replog, uint64_t incarnation, struct replog_effects *effects)
{
    if (incarnation <= replog->config.incarnation) return;
    replog->config.incarnation = incarnation;
    if (incarnation >= replog->wanted_incarnation) replog->wanted_incarnation = 0;
    proposals_abandon_all(replog, ERR_TIMEOUT); /* these proposals carry the old incarnation */
    replog_call_hook(replog, replog->functions->hooks.proposals_abandoned, effects);
}

static void replog_on_files_checked(struct replog *replog, bool lacks_files)
{
    replog->current.lacks_files = lacks_files;
    if (!lacks_files) return;

    /* The other members may have lost their files, too. One that doesn't know yet would fail at saving the next term, and
       exit with the data that only its memory has. So a leader stays until they have all checked, and said so. */
    time_ns wait = DELETED_FILES_INTERVAL + replog->config.raft.election_timeout;
    timer_set(&replog->transfer_backoff, replog->current.now + wait);

    proposals_abandon_all(replog, ERR_TIMEOUT);
    proposals_reject_waiting(replog, ERR_FILES_DELETED);
    snapshot_waiters_fail(replog, ERR_FILES_DELETED);
}

/* Updates the log's own state for a REPLOG_RAFT event, and then passes the event to Raft. */
static void replog_on_raft_event(struct replog *replog, const struct replog_event *event,
                                 struct replog_effects *effects)
{
    const struct raft_event *raft = &event->raft;
    if (raft->type == RAFT_STATE_SAVED) {
        replog_on_incarnation_saved(replog, event->saved_incarnation, effects);
    } else if (raft->type == RAFT_LOG_WRITTEN) {
        replog->log_bytes_since_snapshot += event->written_bytes;
        replog->availability.write_time = replog->current.now - replog->log_write_began;
        monitor_measure_disk(replog);
        replog->log_write_began = 0;
    } else if (raft->type == RAFT_FILES_CHECKED) {
        replog_on_files_checked(replog, raft->lacks_files);
    } else if (raft->type == RAFT_PEER_CONNECTED) {
        divergence_forget(replog, raft->connected.peer);
        struct peer_view *peer_view = replog_peer_view(replog, raft->connected.peer);
        if (peer_view != NULL) peer_view->release = event->peer_release;
        proposals_retransmit(replog, raft->connected.peer, effects);
    } else if (raft->type == RAFT_TRANSFER && raft->target == 0) {
        leadership_transfer(replog, leadership_choose_successor(replog, MEMBERS_ALL, PENALTIES_ALL), effects);
        return;
    } else if (raft->type == RAFT_LOG_READ && raft->log_read.entry_count == 0) {
        /* Entries for a follower couldn't be read from the WAL. Normally the follower is then sent the snapshot, but in
           two cases the read is retried instead. If there is no snapshot, the log was never compacted, so the failure
           is transient, such as too many open files. A witness always retries, because it can't create a snapshot. */
        bool retry = replog->snapshot_index == 0 || replog->config.raft.witness;
        struct raft_event failure = {RAFT_LOG_READ, .log_read = {.peer = raft->log_read.peer, .retry = retry}};
        replog_step_raft(replog, &failure, effects);
        return;
    }
    replog_step_raft(replog, raft, effects);
    proposals_jump_if_needed(replog, effects);
}

static void replog_on_stop(struct replog *replog, struct replog_effects *effects)
{
    replog->stopped = true;
    proposals_abandon_all(replog, ERR_TIMEOUT);
    proposals_reject_waiting(replog, ERR_SHUTTING_DOWN);
    replog_fail_machine_requests(replog, ERR_SHUTTING_DOWN, effects);
    reads_stop(replog, ERR_SHUTTING_DOWN, effects);
}

static void replog_submit_to_machine(struct replog *replog, struct replog_request request,
                                     struct replog_effects *effects)
{
    if (replog->stopped || replog->current.diverged) {
        replog_respond(replog, request.id, replog->stopped ? ERR_SHUTTING_DOWN : ERR_DIVERGED);
        return;
    }
    CHECK(!replog->config.raft.witness);
    request.deadline = replog_request_deadline(replog, &request);
    replog->functions->requests.submit(replog->machine, &request, effects);
}

static void replog_dispatch_event(struct replog *replog, const struct replog_event *event,
                                  struct replog_effects *effects)
{
    switch (event->type) {
    case REPLOG_TICK:
        replog->wall_clock = event->wall_clock;
        replog_tick(replog, effects);
        break;
    case REPLOG_FLUSH:
        CHECK(false); /* handled by replog_step */
        break;
    case REPLOG_MESSAGE:
        replog_on_message(replog, event->message, effects);
        break;
    case REPLOG_PROPOSE:
        proposals_submit(replog, &event->request, effects);
        break;
    case REPLOG_RAFT:
        replog_on_raft_event(replog, event, effects);
        break;
    case REPLOG_READ:
        reads_add(replog, &event->request, READER_READ);
        break;
    case REPLOG_MACHINE_REQUEST:
        replog_submit_to_machine(replog, event->request, effects);
        break;
    case REPLOG_WANT_SNAPSHOT:
        reads_add(replog, &event->request, READER_SNAPSHOT);
        break;
    case REPLOG_SNAPSHOT_SAVED:
        replog_on_snapshot_saved(replog, event->snapshot_index);
        break;
    case REPLOG_SNAPSHOT_FAILED:
        replog->last_snapshot_failed = true;
        replog->log_bytes_at_begin = 0;
        /* Back off: reduce the count of log bytes since the last snapshot by a quarter, so that the log has to grow
           before the next attempt. */
        replog->log_bytes_since_snapshot -= replog->log_bytes_since_snapshot / 4;
        snapshot_waiters_fail(replog, event->full ? ERR_NO_SPACE : ERR_NOT_READY);
        break;
    case REPLOG_NEW_INCARNATION:
        if (event->restart.stale_disk) replog_step_raft(replog, &(struct raft_event){.type = RAFT_STALE_DISK}, effects);
        replog_begin_incarnation(replog, event->restart.incarnation, effects);
        break;
    case REPLOG_FORK:
        proposals_fork(replog, event->members, event->wall_clock, effects);
        break;
    case REPLOG_MOVE_LEADER:
        leadership_move(replog, &event->request, effects);
        break;
    case REPLOG_DISK_FULL:
        replog->current.disk_full = event->full;
        replog->current.disk_exhausted = event->exhausted;
        replog->current.disk_state_bytes_max = event->state_bytes_max;
        break;
    case REPLOG_STOP:
        replog_on_stop(replog, effects);
        break;
    }
}

/* Handles a change of leader, or a reconnect to the current leader. `connected` is the peer that just connected to this
   member, or 0. */
static void replog_track_leader(struct replog *replog, member_id leader, member_id connected,
                                struct replog_effects *effects)
{
    bool changed = leader != replog->current.leader;
    if (changed || (connected != 0 && connected == leader))
        replog_call_hook(replog, replog->functions->hooks.leader_changed, effects);
    if (!changed) return;
    proposals_leader_changed(replog);
    if (replog->current.leader == replog->config.raft.self) monitor_lose_leadership(replog);
    if (leader != 0) replog->leader_changes++;
    replog->current.leader = leader;
    divergence_forget_all(replog);
    leadership_reset(replog);
}

/* Returns true for requests that are only queued until REPLOG_FLUSH. They commit nothing, and change neither the leader
   nor the configuration, so replog_step can skip its follow-up work. */
static bool replog_event_only_queues(const struct replog_event *event)
{
    return event->type == REPLOG_READ ||
           (event->type == REPLOG_PROPOSE && entry_type_of(event->request.proposal.entry) == ENTRY_COMMAND);
}

void replog_step(struct replog *replog, const struct replog_event *event, struct replog_effects *effects)
{
    if (event->now > replog->current.now) replog->current.now = event->now;
    replog_detect_pause(replog, effects);
    if (event->type == REPLOG_FLUSH) {
        replog_flush(replog, effects);
        return;
    }
    bool only_queues = replog_event_only_queues(event); /* check first: dispatching the event gives its entry away */
    replog_dispatch_event(replog, event, effects);
    if (only_queues) return;
    apply_committed(replog, effects);
    reads_collect_results(replog, effects);
    replog_call_hook(replog, replog->functions->hooks.after_step, effects);
    struct raft_status status = raft_status(replog->raft);
    replog_check_incarnation(replog, &status, effects);
    if (status.contradicted_index != 0) divergence_stop_serving(replog, status.contradicted_index, effects);
    if (status.members_version != replog->members_version) {
        replog_sync_peer_views(replog);
        promotion_continue(replog, effects);
    }
    finish_upgrade(replog, effects); /* runs after every event, because a follower may get no ticks */
    bool is_connect = event->type == REPLOG_RAFT && event->raft.type == RAFT_PEER_CONNECTED;
    replog_track_leader(replog, status.leader, is_connect ? event->raft.connected.peer : 0, effects);
    leadership_complete_move(replog);
}

time_ns replog_deadline(const struct replog *replog)
{
    /* Request a tick immediately if committed entries are left over, because each tick allows more of them to be
       applied. */
    if (replog->apply_waits) return replog->current.now;
    const struct replog_hooks *hooks = &replog->functions->hooks;
    const time_ns deadlines[] = {replog_next_expected_event(replog),
                                 proposals_deadline(replog),
                                 reads_deadline(replog),
                                 monitor_deadline(replog),
                                 hooks->deadline != NULL ? hooks->deadline(replog->machine) : TIME_NS_NEVER,
                                 replog->move_request != 0 ? replog->move_timer.at : TIME_NS_NEVER};
    time_ns earliest = raft_deadline(replog->raft);
    for (size_t i = 0; i < ARRAY_COUNT(deadlines); i++) {
        if (deadlines[i] < earliest) earliest = deadlines[i];
    }
    return earliest;
}

enum error replog_install_finish(struct replog *replog, time_ns now, struct replog_effects *effects)
{
    CHECK(replog->installing);
    if (now > replog->current.now) replog->current.now = now;
    enum error error = replog_load_finish(replog);
    if (error != ERR_OK) return error;

    replog_step_raft(replog,
                     &(struct raft_event){RAFT_SNAPSHOT_INSTALLED, .installed = {.index = replog->current.applied,
                                                                                 .term = replog->current.applied_term,
                                                                                 .chain = replog->applied_chain,
                                                                                 .members = &replog->members}},
                     effects);
    proposals_after_install(replog);
    proposals_new_term(replog, replog->current.applied_term);
    snapshot_waiters_notify(replog);
    reads_applied(replog, effects);
    replog_call_hook(replog, replog->functions->hooks.after_step, effects);
    return ERR_OK;
}
