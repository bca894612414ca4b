/*
 * proposals.c - writes under way: proposed by this member, or forwarded to the leader as the same encoded bytes.
 *
 * Each write has a sequence, which identifies its entry when the entry is applied on this member. Only then is the
 * write answered (contract rule 4). A command that timed out is forgotten here, and may still be applied.
 *
 * A command that certainly is in no log, and won't get there, waits for a leader and is then proposed as a new command.
 * There are three such cases:
 *   - There was no leader when the command came.
 *   - The leader said that it didn't propose the command.
 *   - The command was proposed in an earlier term than that of a leader's first entry, which is applied by now, and the
 *     command isn't in the log before that entry. Terms in a log never decrease, so the command can't come later. A
 *     forwarded command names the only term in which it may be proposed.
 */
#include "base/probe.h"
#include "replog/replog_internal.h"

static struct pending_write *slot_of(struct replog *log, uint64_t sequence)
{
    return &log->writes[sequence % REQUEST_SLOTS];
}

static struct pending_write *find(struct replog *log, uint64_t sequence)
{
    struct pending_write *write = slot_of(log, sequence);
    return sequence != 0 && write->sequence == sequence ? write : NULL;
}

/* Returns what the command counts for: as many requests as have the same part of a limit. */
static uint64_t share_of(const struct replog_config *config, const struct replog_request *request)
{
    uint64_t work_each = config->apply_work_max / config->requests_max * REPLOG_QUEUE_TURNS + 1;
    uint64_t bytes_each = config->raft.unapplied_bytes_max / config->requests_max + 1;
    return 1 + request->proposal.work / work_each + request->proposal.entry->record_bytes / bytes_each;
}

static void forget(struct replog *log, struct pending_write *write)
{
    shares_give_back(&log->write_shares, write->what.owner, write->what.share);
    log->write_bytes -= write->what.entry->record_bytes;
    entry_unref(write->what.entry);
    if (write->waits_for != 0) log->held_count--;
    *write = (struct pending_write){0};
    log->write_count--;
    while (log->oldest_sequence < log->next_sequence &&
           slot_of(log, log->oldest_sequence)->sequence != log->oldest_sequence) {
        log->oldest_sequence++;
    }
}

static void fail(struct replog *log, struct pending_write *write, enum error error)
{
    log->proposals_failed++;
    replog_answer(log, write->what.request, error);
    forget(log, write);
}

/* Fails a write that may be in a log. */
static void give_up(struct replog *log, struct pending_write *write, enum error error)
{
    struct replog_answer response = {.request = write->what.request,
                                     .error = error,
                                     .given_up = entry_identity(write->what.entry),
                                     .term = write->term};
    log->proposals_failed++;
    if (response.request != 0) log->functions->respond(log->machine, &response);
    forget(log, write);
}

static uint64_t take_sequence(struct replog *log)
{
    /* A slot that is still in use belongs to a write that has been under way longer than REQUEST_SLOTS others. */
    while (slot_of(log, log->next_sequence)->sequence != 0) log->next_sequence++;
    return log->next_sequence++;
}

bool requests_entry_is_valid(const struct entry *entry)
{
    struct entry_identity identity = entry_identity(entry);
    /* A command without an identity belongs to nobody. A snapshot can't be loaded if its window of repeats has a
       session without a member. */
    if (identity.origin == 0 || identity.sequence == 0) return false;
    if (entry_type_of(entry) == ENTRY_COMMAND) return true;
    struct configuration members;
    return configuration_of_entry(entry, &members);
}

/*
 * Proposes an entry on this member. Clients' commands, forwarded commands and the leader's own ones all enter the log
 * here. Each entry is read first, since an entry that can't be applied would be committed all the same. Returns
 * ERR_BAD_REQUEST if the entry can't be read. Other errors are those of RAFT_PROPOSE, and those of
 * member_change_prepare for a change of the members. `entry` is moved.
 */
static enum error propose_here(struct replog *log, struct entry *entry, uint64_t requester,
                               struct replog_effects *effects)
{
    if (log->config.raft.witness) { /* it can't judge the entry, and is about to hand over */
        entry_unref(entry);
        return ERR_NO_LEADER;
    }
    if (entry_type_of(entry) == ENTRY_MEMBERSHIP) {
        struct entry *request = entry;
        enum error error = member_change_prepare(log, request, requester, &entry);
        entry_unref(request);
        if (error != ERR_OK) return error;
    }
    bool is_valid = requests_entry_is_valid(entry);
    if (is_valid && entry_type_of(entry) == ENTRY_COMMAND && log->functions->commands.before_append != NULL) {
        is_valid = log->functions->commands.before_append(log->machine, entry, effects);
    }
    if (!is_valid) {
        logger_error(log->logger, "refused a command that can't be read", "bytes=%zu", entry_payload_bytes(entry).size);
        entry_unref(entry);
        return ERR_BAD_REQUEST;
    }
    replog_step_raft(log, &(struct raft_event){.type = RAFT_PROPOSE, .entry = entry}, effects);
    return effects->raft.propose_error;
}

static void expire_by(struct replog *log, time_ns deadline)
{
    if (deadline < log->writes_deadline) log->writes_deadline = deadline;
}

/* ---- waiting for a leader ---- */

/* `what` is moved. */
static void wait_for_leader(struct replog *log, const struct write *what, time_ns retry_at)
{
    struct waiting_writes *waiting = &log->waiting_writes;
    MEM_GROW(waiting->items, waiting->count, waiting->capacity);
    waiting->items[waiting->count++] = *what;
    waiting->bytes += what->entry->record_bytes;
    if (retry_at < waiting->retry_at) waiting->retry_at = retry_at;
    expire_by(log, what->deadline);
}

/* Makes the command wait for a leader. Use this only if the command is in no log, since it will be proposed as a new
   command. */
static void postpone(struct replog *log, struct pending_write *write, time_ns retry_at)
{
    entry_ref(write->what.entry);
    shares_take(&log->write_shares, write->what.owner, write->what.share);
    wait_for_leader(log, &write->what, retry_at);
    forget(log, write);
}

/* Returns the time of the next try after a leader has refused. The old leader is about to hand over, or knows of a
   later term. A new leader is noticed at once, so this time matters only if the old leader stays. */
static time_ns next_try(const struct replog *log)
{
    return log->moment.now + log->config.raft.election_timeout / 4;
}

static void fail_waiting(struct replog *log, const struct write *what, enum error error)
{
    log->proposals_failed++;
    replog_answer(log, what->request, error);
    log->waiting_writes.bytes -= what->entry->record_bytes;
    shares_give_back(&log->write_shares, what->owner, what->share);
    entry_unref(what->entry);
}

/* ---- under way ---- */

bool requests_blocked_by_disk(const struct replog *log)
{
    return log->moment.disk_full && replog_disk_hangs(log);
}

static bool leads_with_full_disk(const struct replog *log)
{
    if (!log->moment.disk_full) return false;
    struct raft_status status = raft_status(log->raft);
    return status.role == RAFT_LEADER;
}

static void forward(struct replog *log, struct pending_write *write, member_id leader, struct replog_effects *effects)
{
    write->forwarded = true;
    if (log->config.forward_timeout != 0 && write->expires > log->moment.now + log->config.forward_timeout) {
        write->expires = log->moment.now + log->config.forward_timeout;
    }
    struct peer_message message = {.type = PEER_FORWARD,
                                   .from = log->config.raft.self,
                                   .to = leader,
                                   .term = write->term,
                                   .context = write->sequence,
                                   .incarnation = log->config.incarnation,
                                   .requester = write->what.requester};
    message.entries = mem_alloc(sizeof message.entries[0]);
    message.entries[0] = entry_ref(write->what.entry);
    message.entry_count = 1;
    raft_effects_add_message(&effects->raft, &message);
}

/* Returns an entry with a single reference, so that it can be given an identity. `entry` is moved. */
static struct entry *own_entry(struct entry *entry)
{
    if (entry->refs == 1) return entry;
    struct bytes payload = entry_payload_bytes(entry);
    struct entry *copy = entry_new(entry_type_of(entry), payload.size);
    memcpy(entry_payload(copy), payload.data, payload.size);
    entry_unref(entry);
    return copy;
}

static void set_identity(const struct replog *log, struct entry *entry, uint64_t sequence)
{
    struct entry_identity identity = {
        .origin = log->config.raft.self, .incarnation = log->config.incarnation, .sequence = sequence};
    entry_set_identity(entry, &identity);
}

/* Sends the write to the leader as a new command. If there is no leader, the write waits for one. `what` is moved. */
static void dispatch(struct replog *log, const struct write *what, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    if (status.leader == 0) {
        PROBE(WRITE_WAITS_FOR_LEADER);
        wait_for_leader(log, what, next_try(log));
        return;
    }
    uint64_t sequence = take_sequence(log);
    struct pending_write *write = slot_of(log, sequence);
    *write =
        (struct pending_write){.what = *what, .sequence = sequence, .expires = what->deadline, .term = status.term};
    if (log->write_count++ == 0) log->oldest_sequence = sequence;
    struct entry *entry = write->what.entry = own_entry(what->entry);
    log->write_bytes += entry->record_bytes;
    set_identity(log, entry, sequence);
    if (status.role == RAFT_LEADER) {
        enum error error = propose_here(log, entry_ref(entry), what->requester, effects);
        if (error == ERR_NO_LEADER) {
            postpone(log, write, next_try(log));
            return;
        }
        if (error != ERR_OK) {
            fail(log, write, error);
            return;
        }
    } else {
        forward(log, write, status.leader, effects);
    }
    expire_by(log, write->expires);
}

void requests_propose(struct replog *log, const struct replog_request *request, struct replog_effects *effects)
{
    struct waiting_writes *waiting = &log->waiting_writes;
    enum error rejected = ERR_OK;
    struct write what = {.request = request->id,
                         .entry = request->proposal.entry,
                         .requester = request->requester,
                         .deadline = replog_request_deadline(log, request),
                         .owner = request->owner,
                         .share = share_of(&log->config, request)};
    if (log->moment.diverged) rejected = ERR_DIVERGED;
    if (leads_with_full_disk(log) || requests_blocked_by_disk(log)) rejected = ERR_NO_SPACE;
    if (log->write_count + waiting->count >= log->config.requests_max) rejected = ERR_OVERLOADED;
    if (log->write_bytes > log->config.raft.unapplied_bytes_max) rejected = ERR_OVERLOADED;
    if (waiting->count > 0 && waiting->bytes + request->proposal.entry->record_bytes > REPLOG_WAITING_BYTES_MAX) {
        rejected = ERR_OVERLOADED;
    }
    if (what.owner != 0 && !shares_allow(&log->write_shares, what.owner, what.share, log->config.requests_max)) {
        rejected = ERR_OVERLOADED;
    }
    if (log->stopped) rejected = ERR_SHUTTING_DOWN;
    if (rejected != ERR_OK) {
        entry_unref(request->proposal.entry);
        log->proposals_failed++;
        replog_answer(log, request->id, rejected);
        return;
    }
    shares_take(&log->write_shares, what.owner, what.share);
    dispatch(log, &what, effects);
}

void requests_propose_waiting(struct replog *log, struct replog_effects *effects)
{
    struct waiting_writes waiting = log->waiting_writes;
    if (waiting.count == 0 || waiting.retry_at > log->moment.now) return;
    log->waiting_writes = (struct waiting_writes){.retry_at = TIME_NS_NEVER};
    for (uint32_t i = 0; i < waiting.count; i++) dispatch(log, &waiting.items[i], effects);
    mem_free(waiting.items);
}

void requests_leader_changed(struct replog *log)
{
    log->waiting_writes.retry_at = log->moment.now;
}

enum error replog_propose_own(struct replog *log, struct entry *entry, struct replog_effects *effects)
{
    set_identity(log, entry, take_sequence(log));
    return propose_here(log, entry, 0, effects);
}

/* ---- forwarded ---- */

/* Tells a member that its forwarded command wasn't proposed here. This must be true for each copy of the message. So if
   this member has proposed the first copy, it doesn't answer the second one. If this member has refused the first copy,
   it doesn't propose the second one. */
static void reject_forward(struct replog *log, const struct peer_message *message, enum error reason,
                           struct replog_effects *effects)
{
    if (sessions_contains(&log->forwards_taken, message->from, message->incarnation, message->context)) return;
    PROBE(FORWARD_REJECTED);
    if (reason != ERR_BAD_REQUEST) {
        sessions_make_room(&log->forwards_rejected, raft_members(log->raft));
        sessions_admit(&log->forwards_rejected, message->from, message->incarnation, message->context);
    }
    struct peer_message reply = {.type = PEER_FORWARD_REPLY,
                                 .from = log->config.raft.self,
                                 .to = message->from,
                                 .context = message->context,
                                 .incarnation = message->incarnation,
                                 .rejected = true,
                                 .reason = reason};
    raft_effects_add_message(&effects->raft, &reply);
}

void requests_on_forward(struct replog *log, const struct peer_message *message, struct replog_effects *effects)
{
    struct entry_identity identity = {.origin = 0};
    if (message->entry_count == 1) identity = entry_identity(message->entries[0]);
    /* Sessions of removed members are forgotten (apply_committed.c), so no more of their commands may get into the
       log. */
    if (configuration_find(raft_members(log->raft), message->from) == NULL) {
        reject_forward(log, message, ERR_NO_LEADER, effects);
        return;
    }
    if (identity.origin == 0 || identity.origin != message->from || identity.sequence != message->context ||
        identity.incarnation != message->incarnation) {
        logger_error(log->logger, "refused an invalid forwarded command", "from=%016llx",
                     (unsigned long long)message->from);
        reject_forward(log, message, ERR_BAD_REQUEST, effects);
        return;
    }
    bool full = leads_with_full_disk(log);
    if (full || log->moment.diverged) {
        reject_forward(log, message, full ? ERR_NO_SPACE : ERR_DIVERGED, effects);
        return;
    }
    /* The message came twice, or the command was applied long ago. */
    if (sessions_contains(&log->sessions, identity.origin, identity.incarnation, identity.sequence)) return;
    enum error error = ERR_NO_LEADER;
    bool rejected =
        sessions_contains(&log->forwards_rejected, identity.origin, identity.incarnation, identity.sequence);
    if (!rejected && message->term == raft_current_term(log->raft)) {
        error = propose_here(log, entry_ref(message->entries[0]), message->requester, effects);
    }
    if (error != ERR_OK) {
        reject_forward(log, message, error, effects);
    } else {
        sessions_make_room(&log->forwards_taken, raft_members(log->raft));
        sessions_admit(&log->forwards_taken, identity.origin, identity.incarnation, identity.sequence);
    }
}

void requests_on_forward_reply(struct replog *log, const struct peer_message *message)
{
    if (!message->rejected || message->incarnation != log->config.incarnation) return;
    struct pending_write *write = find(log, message->context);
    if (write == NULL || !write->forwarded) return;
    enum error reason =
        message->reason > ERR_OK && message->reason < ERROR_COUNT ? (enum error)message->reason : ERR_INTERNAL;
    if (reason != ERR_NO_LEADER) {
        fail(log, write, reason);
        return;
    }
    /* The command wasn't proposed, so it goes to the next leader, which may be known by now. */
    PROBE(FORWARDED_AGAIN);
    struct raft_status status = raft_status(log->raft);
    postpone(log, write, status.leader == message->from ? next_try(log) : log->moment.now);
}

bool requests_awaited(const struct replog *log, const struct entry_identity *identity, uint64_t *request)
{
    if (identity->origin != log->config.raft.self || identity->incarnation != log->config.incarnation) return false;
    const struct pending_write *write = &log->writes[identity->sequence % REQUEST_SLOTS];
    if (write->sequence != identity->sequence) return false;
    *request = write->what.request;
    return true;
}

bool replog_may_have_applied(const struct replog *log, const struct entry_identity *identity)
{
    return sessions_contains(&log->sessions, identity->origin, identity->incarnation, identity->sequence);
}

void requests_applied(struct replog *log, const struct entry_identity *identity, uint64_t waits_for)
{
    if (identity->origin != log->config.raft.self) {
        struct peer_view *peer_view = replog_peer_view(log, identity->origin);
        if (peer_view != NULL) peer_view->replied = identity->sequence;
        return;
    }
    uint64_t request;
    if (!requests_awaited(log, identity, &request)) return;
    struct pending_write *write = slot_of(log, identity->sequence);
    if (waits_for == 0) {
        forget(log, write);
        return;
    }
    write->waits_for = waits_for;
    log->held_count++;
}

void requests_settle(struct replog *log)
{
    if (log->held_count == 0) return;
    for (uint64_t sequence = log->oldest_sequence; sequence < log->next_sequence; sequence++) {
        struct pending_write *write = find(log, sequence);
        if (write == NULL || write->waits_for == 0) continue;
        if (!log->functions->commands.is_complete(log->machine, write->waits_for)) continue;
        replog_answer(log, write->what.request, ERR_OK);
        forget(log, write);
    }
}

/* Tells the members whose commands were committed the new commit index, so that they needn't wait for a heartbeat. */
void requests_flush(struct replog *log, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        struct peer_view *peer_view = &log->peer_views[i];
        if (peer_view->replied != 0 && status.role == RAFT_LEADER) {
            struct peer_message reply = {.type = PEER_FORWARD_REPLY,
                                         .from = log->config.raft.self,
                                         .to = peer_view->id,
                                         .term = status.term,
                                         .context = peer_view->replied,
                                         .commit = status.commit};
            raft_effects_add_message(&effects->raft, &reply);
        }
        peer_view->replied = 0;
    }
}

/* Refuses the expired commands that were never proposed. Their clients may ask again. */
static void expire_waiting(struct replog *log)
{
    struct waiting_writes *waiting = &log->waiting_writes;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < waiting->count; i++) {
        if (waiting->items[i].deadline > log->moment.now) {
            expire_by(log, waiting->items[i].deadline);
            waiting->items[kept++] = waiting->items[i];
        } else {
            fail_waiting(log, &waiting->items[i], ERR_NO_LEADER);
        }
    }
    waiting->count = kept;
}

void requests_expire(struct replog *log)
{
    if (log->writes_deadline > log->moment.now) return;
    log->writes_deadline = TIME_NS_NEVER;
    for (uint64_t sequence = log->oldest_sequence; sequence < log->next_sequence; sequence++) {
        struct pending_write *write = find(log, sequence);
        if (write == NULL) continue;
        if (write->expires <= log->moment.now) {
            give_up(log, write, ERR_TIMEOUT);
        } else {
            expire_by(log, write->expires);
        }
    }
    expire_waiting(log);
}

void requests_new_term(struct replog *log, raft_term term)
{
    if (log->write_count == 0) return;
    for (uint64_t sequence = log->oldest_sequence; sequence < log->next_sequence; sequence++) {
        struct pending_write *write = find(log, sequence);
        if (write == NULL || write->term >= term || write->waits_for != 0) continue;
        PROBE(WRITE_LOST_WITH_LEADER);
        postpone(log, write, log->moment.now);
    }
}

void requests_after_install(struct replog *log)
{
    for (uint64_t sequence = log->oldest_sequence; sequence < log->next_sequence; sequence++) {
        struct pending_write *write = find(log, sequence);
        if (write != NULL &&
            sessions_contains(&log->sessions, log->config.raft.self, log->config.incarnation, sequence)) {
            give_up(log, write, ERR_TIMEOUT);
        }
    }
}

void requests_disown(struct replog *log, enum error error)
{
    for (uint64_t sequence = log->oldest_sequence; sequence < log->next_sequence; sequence++) {
        struct pending_write *write = find(log, sequence);
        if (write != NULL) give_up(log, write, error);
    }
}

void requests_reject_waiting(struct replog *log, enum error error)
{
    struct waiting_writes *waiting = &log->waiting_writes;
    for (uint32_t i = 0; i < waiting->count; i++) fail_waiting(log, &waiting->items[i], error);
    waiting->count = 0;
}

time_ns requests_deadline(const struct replog *log)
{
    const struct waiting_writes *waiting = &log->waiting_writes;
    if (log->write_count + waiting->count == 0) return TIME_NS_NEVER;
    bool retries = waiting->count > 0 && waiting->retry_at < log->writes_deadline;
    return retries ? waiting->retry_at : log->writes_deadline;
}

void requests_free(struct replog *log)
{
    for (uint32_t i = 0; i < REQUEST_SLOTS; i++) {
        if (log->writes[i].what.entry != NULL) entry_unref(log->writes[i].what.entry);
    }
    mem_free(log->writes);
    struct waiting_writes *waiting = &log->waiting_writes;
    for (uint32_t i = 0; i < waiting->count; i++) entry_unref(waiting->items[i].entry);
    mem_free(waiting->items);
    shares_free(&log->write_shares);
}
