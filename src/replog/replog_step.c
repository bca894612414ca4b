/* replog_step.c - starts the log, and hands each event to the files that handle it. */
#include "replog/replog_internal.h"

#include "base/probe.h"

/* ---- life ---- */

struct replog *replog_new(const struct replog_config *config, const struct replog_machine *functions, void *machine,
                          struct logger *logger)
{
    CHECK(config->requests_max >= 1 && config->requests_max <= REPLOG_REQUESTS_LIMIT && config->apply_work_max >= 1);
    struct replog *log = mem_alloc_zero(sizeof *log);
    log->config = *config;
    log->functions = functions;
    log->machine = machine;
    log->logger = logger;
    log->members = *config->raft.members;
    sessions_init(&log->sessions, 0);
    sessions_init(&log->forwards_taken, 0);
    sessions_init(&log->forwards_rejected, 0);
    log->writes = mem_alloc_zero(REQUEST_SLOTS * sizeof log->writes[0]);
    log->apply_left = UINT64_MAX; /* no time limit during recovery */
    log->next_sequence = 1;
    log->oldest_sequence = 1;
    log->waiting_writes.retry_at = TIME_NS_NEVER;
    log->writes_deadline = TIME_NS_NEVER;
    log->readers_deadline = TIME_NS_NEVER;
    if (functions->commands.decode != NULL) log->decode_buffer = mem_alloc_zero(functions->commands.decoded_bytes);
    if (functions->hooks.attach != NULL) functions->hooks.attach(machine, log);
    if (config->raft.witness) witness_begin(log);
    return log;
}

void replog_free(struct replog *log)
{
    if (log == NULL) return;
    replog_snapshot_end(log);
    replog_load_abandon(log);
    requests_free(log);
    reads_free(log);
    mem_free(log->wants);
    mem_free(log->decode_buffer);
    raft_free(log->raft);
    sessions_free(&log->sessions);
    sessions_free(&log->forwards_taken);
    sessions_free(&log->forwards_rejected);
    mem_free(log);
}

void replog_boot(struct replog *log, const struct raft_boot *boot)
{
    struct raft_boot raft_boot = *boot;
    raft_boot.snapshot_index = log->moment.applied;
    raft_boot.snapshot_term = log->moment.applied_term;
    raft_boot.snapshot_chain = log->applied_chain;
    /* The members in a snapshot may be newer or older than the ones that are known otherwise. As long as the founders
       are the members, the config knows them best. */
    if (log->members.index > 0 && log->members.index >= log->config.raft.members->index)
        log->config.raft.members = &log->members;
    log->raft = raft_new(&log->config.raft, &raft_boot, log->logger);
    log->config.raft.members = NULL;
    replog_follow_members(log);
}

void replog_recover_entry(struct replog *log, struct entry *entry)
{
    raft_recover_entry(log->raft, entry);
}

void replog_recover_commit(struct replog *log, raft_index commit, uint64_t file_bytes)
{
    struct raft_status status = raft_status(log->raft);
    if (status.last_index > log->snapshot_index) log->log_bytes_since_snapshot += file_bytes;
    raft_recover_commit(log->raft, commit);
    struct replog_effects effects = {0};
    apply_committed(log, &effects);
    if (log->functions->hooks.after_replay != NULL) log->functions->hooks.after_replay(log->machine);
    replog_effects_free(&effects);
}

void replog_set_recovering(struct replog *log, const struct raft_uncertainty *uncertainty)
{
    raft_set_recovering(log->raft, uncertainty);
}

/* ---- events ---- */

static void on_message(struct replog *log, const struct peer_message *message, struct replog_effects *effects)
{
    const struct replog_machine *functions = log->functions;
    if (message->type == PEER_FORWARD) {
        requests_on_forward(log, message, effects);
        return;
    }
    if (message->type == PEER_DIVERGED) {
        divergence_on_diverged(log, message, effects);
        return;
    }
    if (message->type == PEER_FORWARD_REPLY && message->rejected) {
        requests_on_forward_reply(log, message);
        return;
    }
    if (log->config.raft.witness && (message->type == PEER_MACHINE_REQUEST || message->type == PEER_MACHINE_REPLY)) {
        witness_reject_request(log, message, effects);
        return;
    }
    if (message->type == PEER_MACHINE_REQUEST || (message->type == PEER_MACHINE_REPLY && message->rejected)) {
        if (functions->requests.receive != NULL) functions->requests.receive(log->machine, message, effects);
        return;
    }
    replog_step_raft(log, &(struct raft_event){.type = RAFT_MESSAGE, .message = message}, effects);
    witness_hear(log, message);
    if (message->type == PEER_APPEND_REPLY) {
        leadership_hear(log, message);
        divergence_compare(log, message, effects);
    }
    if (message->type == PEER_MACHINE_REPLY && functions->requests.receive != NULL)
        functions->requests.receive(log->machine, message, effects);
    if (message->type == PEER_SNAPSHOT) {
        struct raft_status status = raft_status(log->raft);
        effects->snapshot_chunk = status.leader == message->from && status.term == message->term;
    }
}

/*
 * This member is stepped at least this often while it hears nothing from the leader, or from its followers. If the next
 * event comes much later, the others weren't silent: this member wasn't running.
 */
static time_ns next_sign_of_life(const struct replog *log)
{
    return log->awake_at + 2 * log->config.raft.heartbeat_interval;
}

static void notice_standstill(struct replog *log, struct replog_effects *effects)
{
    time_ns expected = next_sign_of_life(log), now = log->moment.now;
    bool stood_still = log->awake_at != 0 && now > expected + log->config.raft.heartbeat_interval;
    log->awake_at = now;
    if (!stood_still) return;
    PROBE(STOOD_STILL);
    replog_step_raft(log, &(struct raft_event){.type = RAFT_STOOD_STILL}, effects);
}

static void flush(struct replog *log, struct replog_effects *effects)
{
    requests_propose_waiting(log, effects);
    replog_call_hook(log, log->functions->hooks.before_flush, effects);
    snapshot_note_due(log, effects);
    reads_flush(log, effects);
    replog_step_raft(log, &(struct raft_event){.type = RAFT_FLUSH}, effects);
    if (effects->raft.write.entry_count > 0) log->log_write_began = log->moment.now;
    apply_committed(log, effects);
    reads_take_answers(log, effects);
    replog_call_hook(log, log->functions->hooks.after_step, effects);
    requests_flush(log, effects);
    divergence_stamp(log, effects);
    leadership_tell(log, effects);
    witness_tell(log, effects);
    struct raft_status status = raft_status(log->raft);
    log->announced = status.commit;
}

static void on_snapshot_saved(struct replog *log, raft_index index)
{
    log->snapshot_index = index;
    log->snapshot_position = log->making_position;
    log->witness_waits = false;
    snapshot_wants_saved(log);
    log->log_bytes_since_snapshot -= log->log_bytes_at_begin;
    log->log_bytes_at_begin = 0;
}

static void tick(struct replog *log, struct replog_effects *effects)
{
    apply_turn_begin(log);
    replog_step_raft(log, &(struct raft_event){.type = RAFT_TICK}, effects);
    requests_expire(log);
    reads_expire(log);
    replog_call_hook(log, log->functions->hooks.tick, effects);
    promotion_continue(log, effects);
    leadership_leave_disk(log, effects);
    witness_supply(log, effects);
    leadership_follow_priority(log, effects);
}

static void begin_later_life(struct replog *log, uint64_t incarnation, struct replog_effects *effects)
{
    incarnation = incarnation_set_forced(incarnation, incarnation_is_forced(replog_incarnation(log)));
    logger_info(log->logger, "this member's files lack its latest start; it continues with a new incarnation",
                "incarnation=%016llx next=%016llx", (unsigned long long)replog_incarnation(log),
                (unsigned long long)incarnation);
    log->wanted_incarnation = incarnation;
    replog_step_raft(log, &(struct raft_event){.type = RAFT_SAVE_STATE}, effects);
}

/* Begins a later life if the log knows a newer incarnation of this member than its own. Commands of the older
   incarnation would count as repeats (command_sessions.h). */
static void raise_incarnation(struct replog *log, const struct raft_status *status, struct replog_effects *effects)
{
    if (status->recovering) return; /* this member may not have seen the newest incarnation yet */
    uint64_t known = sessions_incarnation(&log->sessions, log->config.raft.self);
    if (known <= replog_incarnation(log)) return;
    begin_later_life(log, incarnation_next(known, 0, random_mix(log->config.raft.seed ^ known)), effects);
}

static void on_incarnation_saved(struct replog *log, uint64_t incarnation, struct replog_effects *effects)
{
    if (incarnation <= log->config.incarnation) return;
    log->config.incarnation = incarnation;
    if (incarnation >= log->wanted_incarnation) log->wanted_incarnation = 0;
    requests_disown(log, ERR_TIMEOUT); /* these proposals carry the old incarnation */
    replog_call_hook(log, log->functions->hooks.proposals_abandoned, effects);
}

/* Updates the log's own state for a REPLOG_RAFT event, and then passes the event to Raft. */
static void on_raft_event(struct replog *log, const struct replog_event *event, struct replog_effects *effects)
{
    const struct raft_event *raft = &event->raft;
    if (raft->type == RAFT_STATE_SAVED) {
        on_incarnation_saved(log, event->saved_incarnation, effects);
    } else if (raft->type == RAFT_LOG_WRITTEN) {
        log->log_bytes_since_snapshot += event->written_bytes;
        log->log_write_began = 0;
    } else if (raft->type == RAFT_PEER_CONNECTED) {
        divergence_forget(log, raft->connected.peer);
        struct peer_view *peer_view = replog_peer_view(log, raft->connected.peer);
        if (peer_view != NULL) peer_view->release = event->peer_release;
    } else if (raft->type == RAFT_LOG_READ && raft->log_read.entry_count == 0) {
        /* If the log was never compacted, the failure is transient, such as too many open files. A witness can't create
           a snapshot to send instead, so it always retries. */
        bool retry = log->snapshot_index == 0 || log->config.raft.witness;
        struct raft_event failure = {RAFT_LOG_READ, .log_read = {.peer = raft->log_read.peer, .retry = retry}};
        replog_step_raft(log, &failure, effects);
        return;
    }
    replog_step_raft(log, raft, effects);
}

static void on_stop(struct replog *log, struct replog_effects *effects)
{
    log->stopped = true;
    requests_disown(log, ERR_TIMEOUT);
    requests_reject_waiting(log, ERR_SHUTTING_DOWN);
    replog_fail_machine_requests(log, ERR_SHUTTING_DOWN, effects);
    reads_stop(log, ERR_SHUTTING_DOWN, effects);
}

static void pass_to_machine(struct replog *log, struct replog_request request, struct replog_effects *effects)
{
    if (log->stopped || log->moment.diverged) {
        replog_answer(log, request.id, log->stopped ? ERR_SHUTTING_DOWN : ERR_DIVERGED);
        return;
    }
    CHECK(!log->config.raft.witness);
    request.deadline = replog_request_deadline(log, &request);
    log->functions->requests.submit(log->machine, &request, effects);
}

static void take(struct replog *log, const struct replog_event *event, struct replog_effects *effects)
{
    switch (event->type) {
    case REPLOG_TICK:
        tick(log, effects);
        break;
    case REPLOG_FLUSH:
        CHECK(false); /* handled by replog_step */
        break;
    case REPLOG_MESSAGE:
        on_message(log, event->message, effects);
        break;
    case REPLOG_PROPOSE:
        requests_propose(log, &event->request, effects);
        break;
    case REPLOG_RAFT:
        on_raft_event(log, event, effects);
        break;
    case REPLOG_READ:
        reads_add(log, &event->request, READER_READ);
        break;
    case REPLOG_MACHINE_REQUEST:
        pass_to_machine(log, event->request, effects);
        break;
    case REPLOG_WANT_SNAPSHOT:
        reads_add(log, &event->request, READER_SNAPSHOT);
        break;
    case REPLOG_SNAPSHOT_SAVED:
        on_snapshot_saved(log, event->snapshot_index);
        break;
    case REPLOG_SNAPSHOT_FAILED:
        /* Don't try again at once: the log has to grow by a quarter of its size since the last snapshot first. */
        log->log_bytes_since_snapshot -= log->log_bytes_since_snapshot / 4;
        log->log_bytes_at_begin = 0;
        snapshot_wants_fail(log, ERR_NOT_READY);
        break;
    case REPLOG_LATER_LIFE:
        if (event->restart.stale_disk) replog_step_raft(log, &(struct raft_event){.type = RAFT_FORGOT}, effects);
        begin_later_life(log, event->restart.incarnation, effects);
        break;
    case REPLOG_MOVE_LEADER:
        leadership_move(log, &event->request, effects);
        break;
    case REPLOG_DISK_FULL:
        log->moment.disk_full = event->full;
        break;
    case REPLOG_STOP:
        on_stop(log, effects);
        break;
    }
}

/* `connected` is the peer that just connected to this member, or 0. */
static void follow_leader(struct replog *log, member_id leader, member_id connected, struct replog_effects *effects)
{
    bool changed = leader != log->moment.leader;
    if (changed || (connected != 0 && connected == leader))
        replog_call_hook(log, log->functions->hooks.leader_changed, effects);
    if (!changed) return;
    requests_leader_changed(log);
    if (leader != 0) log->leader_changes++;
    log->moment.leader = leader;
    divergence_forget_all(log);
    leadership_forget(log);
}

/* Returns true for requests that are only gathered until the flush. These commit nothing, and change neither the leader
   nor the members. */
static bool only_gathers(const struct replog_event *event)
{
    return event->type == REPLOG_READ ||
           (event->type == REPLOG_PROPOSE && entry_type_of(event->request.proposal.entry) == ENTRY_COMMAND);
}

void replog_step(struct replog *log, const struct replog_event *event, struct replog_effects *effects)
{
    if (event->now > log->moment.now) log->moment.now = event->now;
    notice_standstill(log, effects);
    if (event->type == REPLOG_FLUSH) {
        flush(log, effects);
        return;
    }
    bool gathers = only_gathers(event); /* before the entry is moved by `take` */
    take(log, event, effects);
    if (gathers) return;
    apply_committed(log, effects);
    reads_take_answers(log, effects);
    replog_call_hook(log, log->functions->hooks.after_step, effects);
    struct raft_status status = raft_status(log->raft);
    raise_incarnation(log, &status, effects);
    if (status.contradicted_index != 0) divergence_contradicted(log, status.contradicted_index, effects);
    if (status.members_version != log->members_version) {
        replog_follow_members(log);
        promotion_continue(log, effects);
    }
    finish_upgrade(log, effects); /* not only in ticks, which a follower doesn't need */
    bool is_connect = event->type == REPLOG_RAFT && event->raft.type == RAFT_PEER_CONNECTED;
    follow_leader(log, status.leader, is_connect ? event->raft.connected.peer : 0, effects);
    leadership_settle(log);
}

time_ns replog_deadline(const struct replog *log)
{
    /* Entries still have to be applied, and no event will come for them, so the next turn is due now. */
    if (log->apply_waits) return log->moment.now;
    const struct replog_hooks *hooks = &log->functions->hooks;
    const time_ns deadlines[] = {next_sign_of_life(log), requests_deadline(log), reads_deadline(log),
                                 hooks->deadline != NULL ? hooks->deadline(log->machine) : TIME_NS_NEVER,
                                 log->move_request != 0 ? log->move_deadline : TIME_NS_NEVER};
    time_ns earliest = raft_deadline(log->raft);
    for (size_t i = 0; i < ARRAY_COUNT(deadlines); i++) {
        if (deadlines[i] < earliest) earliest = deadlines[i];
    }
    return earliest;
}
