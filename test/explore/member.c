#include "member.h"

#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>

#include "../unit/harness/log_disk.h"
#include "base/check.h"
#include "base/mem.h"
#include "raft_digest.h"

/* No history has enough heartbeats to add up to an election timeout, as raft_digest.h demands. */
#define HEARTBEAT_INTERVAL (100 * TIME_NS_PER_MS)
#define ELECTION_TIMEOUT (100000 * TIME_NS_PER_S)

struct member {
    const struct bounds *bounds;
    member_id id;
    struct raft *raft;
    time_ns now;
    struct log_disk disk;
    struct raft_uncertainty lost; /* what the corruption destroyed, while the member recovers */
    struct raft_save save;        /* in progress; number 0: none */
    struct raft_write write;      /* in progress; entry_count 0: none */
    struct raft_read_log log_reads[EXPLORE_NODES_MAX];
    uint32_t log_read_count;
};

/* ---- assertion failures in Raft ---- */

static _Thread_local jmp_buf *failure_jump;
static _Thread_local bool has_logged_error;

/* Replaces the function in base/check.c. */
_Noreturn void check_failed(const char *condition, const char *file, int line)
{
    if (failure_jump != NULL) longjmp(*failure_jump, 1);
    fprintf(stderr, "coracle-explore: check failed at %s:%d: %s\n", file, line, condition);
    abort();
}

bool survives(void (*function)(void *argument), void *argument)
{
    jmp_buf here;
    failure_jump = &here;
    if (setjmp(here) == 0) {
        function(argument);
        failure_jump = NULL;
        return true;
    }
    failure_jump = NULL;
    return false;
}

static void member_on_error(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger, (void)level, (void)event, (void)fields;
    has_logged_error = true;
}

static struct logger errors_only = {.level = LOGGER_LEVEL_ERROR, .write = member_on_error};

/* ---- starts ---- */

static struct configured_member node_of(member_id id)
{
    struct configured_member node = {.id = id, .peer_urls = member_urls_of("host", (uint16_t)id)};
    snprintf(node.node_id, sizeof node.node_id, "node-%u", (unsigned)id);
    return node;
}

static void step_raft(struct member *member, struct raft_event event, struct raft_effects *effects)
{
    raft_step(member->raft, member->now, &event, effects);
    if (!member->bounds->skips_invariants) raft_check_invariants(member->raft);
    raft_limit_timeouts(member->raft);
}

/* The last initial members are the learners. A witness is the last voter. */
static void start(struct member *member, struct raft_effects *effects)
{
    const struct bounds *bounds = member->bounds;
    struct configuration initial_members = {.count = (uint32_t)(bounds->nodes - bounds->spare)};
    member_id last_voter = initial_members.count - bounds->learners;
    for (member_id id = 1; id <= initial_members.count; id++) {
        initial_members.items[id - 1] = node_of(id);
        initial_members.items[id - 1].role = id <= last_voter ? MEMBER_VOTER : MEMBER_LEARNER;
        initial_members.items[id - 1].witness = bounds->witness && id == last_voter;
    }
    struct raft_config config = {.self = member->id,
                                 .members = &initial_members,
                                 .witness = bounds->witness && member->id == last_voter,
                                 .election_timeout = ELECTION_TIMEOUT,
                                 .heartbeat_interval = HEARTBEAT_INTERVAL,
                                 .append_bytes_max = bounds->single_entries ? 1 : 1 << 20,
                                 .inflight_bytes_max = 4 << 20,
                                 .write_bytes_max = 4 << 20,
                                 .cache_bytes_max = 1 << 20,
                                 .unapplied_bytes_max = 4 << 20};
    const struct log_disk *disk = &member->disk;
    struct raft_boot boot = {.term = disk->term, .vote = disk->vote, .no_vote_before_term = disk->no_vote_before_term};
    member->raft = raft_new(&config, &boot, &errors_only);
    for (raft_index index = 1; index <= disk->last_index; index++) {
        raft_recover_entry(member->raft, entry_ref(log_disk_entry(disk, index)));
    }
    raft_recover_commit(member->raft, disk->commit);
    if (disk->recovering) raft_set_recovering(member->raft, &member->lost);
    step_raft(member, (struct raft_event){.type = RAFT_TICK}, effects);
}

static void stop(struct member *member)
{
    raft_free(member->raft);
    member->raft = NULL;
    log_disk_drop_write(&member->write);
    member->save = (struct raft_save){0};
    member->log_read_count = 0;
}

/* A member knows the extent of its log only at the first start after the corruption. */
static void corruption_disk(struct member *member, enum corruption corruption)
{
    struct log_disk *disk = &member->disk;
    member->lost = (struct raft_uncertainty){0};
    if (corruption == CORRUPTION_NONE) return;
    if (corruption == CORRUPTION_LAST_ENTRY && !disk->recovering) {
        member->lost = (struct raft_uncertainty){.extent_known = true,
                                                 .known_last_index = disk->last_index,
                                                 .known_last_term = log_disk_term_at(disk, disk->last_index)};
    }
    log_disk_truncate(disk, corruption == CORRUPTION_WIPED ? 1 : disk->last_index);
    if (disk->commit > disk->last_index) disk->commit = disk->last_index;
    if (corruption == CORRUPTION_WIPED) log_disk_save(disk, &(struct raft_save){.no_vote_before_term = 1});
    disk->recovering = true;
}

static void take_disk_work(struct member *member, struct raft_effects *effects)
{
    if (effects->save.number != 0) {
        CHECK(member->save.number == 0);
        member->save = effects->save;
    }
    if (effects->write.entry_count > 0) {
        CHECK(member->write.entry_count == 0);
        member->write = effects->write;
        effects->write = (struct raft_write){0};
    }
    for (uint32_t i = 0; i < effects->log_read_count; i++) {
        CHECK(member->log_read_count < EXPLORE_NODES_MAX);
        member->log_reads[member->log_read_count++] = effects->log_reads[i];
    }
}

struct member *member_new(const struct bounds *bounds, member_id id)
{
    struct member *member = mem_alloc(sizeof *member);
    *member = (struct member){.bounds = bounds, .id = id, .now = 2 * ELECTION_TIMEOUT};
    struct raft_effects effects = {0};
    start(member, &effects);
    take_disk_work(member, &effects); /* a sole initial member campaigns at once */
    raft_effects_free(&effects);
    return member;
}

static struct entry **copy_entries(struct entry *const *entries, size_t count)
{
    struct entry **copy = count == 0 ? NULL : mem_alloc(count * sizeof copy[0]);
    for (size_t i = 0; i < count; i++) copy[i] = entry_ref(entries[i]);
    return copy;
}

struct member *member_copy(const struct member *member)
{
    struct member *copy = mem_alloc(sizeof *copy);
    *copy = *member;
    copy->raft = raft_copy(member->raft);
    copy->disk.capacity = member->disk.last_index;
    copy->disk.entries = copy_entries(member->disk.entries, member->disk.last_index);
    copy->write.entries = copy_entries(member->write.entries, member->write.entry_count);
    return copy;
}

void member_free(struct member *member)
{
    if (member == NULL) return;
    stop(member);
    log_disk_free(&member->disk);
    mem_free(member);
}

/* ---- inspection ---- */

static void inspect_logs(const struct member *member, struct member_view *out)
{
    for (raft_index index = 1; index <= member->disk.last_index; index++) {
        out->disk.last_index++;
        out->disk.terms[index] = (uint8_t)log_disk_term_at(&member->disk, index);
        out->disk.chains[index] = log_disk_chain_at(&member->disk, index);
    }
    raft_term term;
    for (raft_index index = 1; (term = raft_term_at(member->raft, index)) != 0; index++) {
        out->log.last_index++;
        out->log.terms[index] = (uint8_t)term;
        if (!raft_entry_at(member->raft, index, &term, &out->log.chains[index])) {
            out->log.chains[index] = out->disk.chains[index];
        }
    }
}

/* Counts the entries of this type in the log. Applied entries may have been evicted from memory. */
static uint64_t count_entries(const struct member *member, const struct log_view *log, enum entry_type type)
{
    uint64_t count = 0;
    for (raft_index index = 1; index <= log->last_index; index++) {
        struct entry *entry = raft_entry_in_memory(member->raft, index);
        count += entry_type_of(entry != NULL ? entry : log_disk_entry(&member->disk, index)) == type;
    }
    return count;
}

void member_inspect(const struct member *member, struct member_view *out)
{
    const struct bounds *bounds = member->bounds;
    const struct configuration *members = raft_members(member->raft);
    struct raft_status status = raft_status(member->raft);
    *out = (struct member_view){.role = (uint8_t)status.role,
                                .term = (uint8_t)status.term,
                                .commit = (uint8_t)status.commit,
                                .disk_term = (uint8_t)member->disk.term,
                                .recovering = status.recovering,
                                .saves = member->save.number != 0,
                                .writes = member->write.entry_count > 0,
                                .reads_log = member->log_read_count > 0};
    inspect_logs(member, out);
    bool serves = status.role == RAFT_LEADER && !configuration_is_witness(members, member->id);
    out->may_propose = serves && count_entries(member, &out->log, ENTRY_COMMAND) < bounds->proposals;
    bool changes = serves && count_entries(member, &out->log, ENTRY_MEMBERSHIP) < bounds->changes;
    for (member_id id = 1; id <= bounds->nodes; id++) {
        bool votes = configuration_is_voter(members, id);
        bool is_last = votes && configuration_count_voters(members, MEMBERS_ALL) == 1;
        out->voters |= (node_set)(votes << id);
        out->learners |= (node_set)(configuration_is_learner(members, id) << id);
        out->may_change |= (node_set)((changes && !is_last && !configuration_has_removed(members, id)) << id);
    }
}

uint64_t member_digest(const struct member *member, const member_id *names)
{
    const struct log_disk *disk = &member->disk;
    const struct raft_save *save = &member->save;
    const struct raft_write *write = &member->write;
    bool restarts = member->bounds->crashes > 0; /* only a start reads the commit index */
    uint64_t digest = DIGEST(raft_digest(member->raft, names), disk->term, names[disk->vote], disk->no_vote_before_term,
                             disk->recovering, log_disk_chain_at(disk, disk->last_index), restarts ? disk->commit : 0,
                             save->term, names[save->vote], save->no_vote_before_term, save->recovering);
    if (write->entry_count > 0) {
        uint32_t chain = entry_chain(write->entries[write->entry_count - 1]);
        digest = DIGEST(digest, write->first_index, chain, restarts ? write->commit : 0);
    }
    for (uint32_t i = 0; i < member->log_read_count; i++) {
        const struct raft_read_log *read = &member->log_reads[i];
        digest += DIGEST(names[read->peer], read->first_index, read->last_index);
    }
    return digest;
}

/* ---- one loop iteration ---- */

struct iteration {
    struct member *member;
    struct input input;
    const struct peer_message *message;
    struct step_result *result;
};

static struct entry *change_of(const struct member *member, member_id id)
{
    struct configuration next = *raft_members(member->raft);
    uint32_t position = configuration_slot(&next, id);
    if (position == MEMBERS_MAX) {
        next.items[next.count++] = node_of(id);
    } else if (next.items[position].role == MEMBER_VOTER) {
        configuration_remove(&next, id);
    } else {
        next.items[position].role = MEMBER_VOTER;
    }
    return configuration_entry(&next);
}

static struct raft_event hello_of(const struct member *member, uint32_t argument)
{
    member_id peer = HELLO_PEER(argument);
    uint64_t incarnation = raft_peer_incarnation_record(member->raft, peer).incarnation + (argument >> 3 & 1);
    return (struct raft_event){RAFT_PEER_CONNECTED,
                               .connected = {.peer = peer, .incarnation = incarnation, .term = argument >> 4}};
}

static void take_input(const struct iteration *iteration, struct raft_effects *effects)
{
    struct member *member = iteration->member;
    uint32_t argument = iteration->input.argument;
    struct raft_event event = {.type = RAFT_TICK};
    switch ((enum input_kind)iteration->input.kind) {
    case INPUT_TIMEOUT:
        member->now += 2 * ELECTION_TIMEOUT;
        break;
    case INPUT_HEARTBEAT:
        member->now += HEARTBEAT_INTERVAL;
        break;
    case INPUT_MESSAGE:
        event = (struct raft_event){RAFT_MESSAGE, .message = iteration->message};
        break;
    case INPUT_SAVED:
        event = (struct raft_event){RAFT_STATE_SAVED, .number = member->save.number};
        log_disk_save(&member->disk, &member->save);
        member->save = (struct raft_save){0};
        break;
    case INPUT_WRITTEN:
        event = (struct raft_event){RAFT_LOG_WRITTEN, .number = member->write.number};
        CHECK(log_disk_fits(&member->disk, &member->write));
        log_disk_write(&member->disk, &member->write);
        break;
    case INPUT_LOG_READ:
        event = (struct raft_event){RAFT_LOG_READ, .log_read = {.peer = member->log_reads[0].peer}};
        event.log_read.entry_count = log_disk_read(&member->disk, &member->log_reads[0], &event.log_read.entries);
        memmove(member->log_reads, member->log_reads + 1, --member->log_read_count * sizeof member->log_reads[0]);
        break;
    case INPUT_PROPOSE:
        event = (struct raft_event){RAFT_PROPOSE, .entry = entry_new(ENTRY_COMMAND, 0)};
        break;
    case INPUT_READ:
        event = (struct raft_event){RAFT_READ, .context = argument};
        break;
    case INPUT_TRANSFER:
        event = (struct raft_event){RAFT_TRANSFER, .target = argument};
        break;
    case INPUT_CHANGE:
        event = (struct raft_event){RAFT_PROPOSE, .entry = change_of(member, argument)};
        break;
    case INPUT_RESTART:
        stop(member);
        corruption_disk(member, (enum corruption)argument);
        start(member, effects);
        return;
    case INPUT_HELLO:
        event = hello_of(member, argument);
        step_raft(member, (struct raft_event){RAFT_PEER_LOST, .lost = {.peer = event.connected.peer}}, effects);
        break;
    }
    step_raft(member, event, effects);
}

static rule_set check_message(const struct member *member, const struct peer_message *message)
{
    const struct log_disk *disk = &member->disk;
    if (message->type == PEER_PREVOTE || (message->type == PEER_PREVOTE_REPLY && !message->vote_reply.denied)) return 0;
    if (message->unsaved)
        return message->type == PEER_APPEND_REPLY || message->type == PEER_READ ? 0 : RULE(DURABLE_VOTE);
    if (message->term != disk->term) return message->term > disk->term ? RULE(DURABLE_VOTE) : 0;
    if (message->type == PEER_VOTE) return disk->vote == member->id ? 0 : RULE(DURABLE_VOTE);
    if (message->type == PEER_VOTE_REPLY)
        return message->vote_reply.denied || disk->vote == message->to ? 0 : RULE(DURABLE_VOTE);
    if (message->type != PEER_APPEND_REPLY || message->append_reply.rejected) return 0;

    raft_index acknowledged = message->append_reply.match_index;
    /* In a later term, the log in memory may already be another leader's. */
    bool is_current = message->term == raft_current_term(member->raft);
    bool differs = log_disk_term_at(disk, acknowledged) != raft_term_at(member->raft, acknowledged);
    return acknowledged > disk->last_index || (is_current && differs) ? RULE(DURABLE_ACK) : 0;
}

/* Returns true if the iteration confirmed a read barrier, for this member or for another one. */
static bool confirms_read(const struct raft_effects *effects)
{
    bool confirms = false;
    for (uint32_t i = 0; i < effects->read_count; i++) confirms |= effects->reads[i].error == ERR_OK;
    for (uint32_t i = 0; i < effects->message_count; i++) {
        confirms |= effects->messages[i].type == PEER_READ_REPLY && !effects->messages[i].read_reply.rejected;
    }
    return confirms;
}

/* Returns true if the member, or its leader, did what raft.h forbids under 'Recovering'. */
static bool counts_too_early(const struct iteration *iteration, const struct raft_status *before,
                             const struct raft_status *after)
{
    const struct peer_message *got = iteration->message;
    const struct raft_uncertainty *lost = &iteration->member->lost;
    if (after->recovering && after->role != RAFT_FOLLOWER) return true;
    if (got == NULL) return false;
    if (got->type == PEER_APPEND_REPLY && got->append_reply.recovering)
        return confirms_read(&iteration->result->effects);
    bool has_voted = after->vote != 0 && (after->vote != before->vote || after->term != before->term);
    if (!has_voted) return false;
    if (after->term < before->no_vote_before_term) return true;
    bool had_more = incarnation_log_is_newer(lost->known_last_term, lost->known_last_index, got->vote.last_term,
                                             got->vote.last_index);
    return after->recovering && (!lost->extent_known || had_more);
}

/* Stands in for core/leadership_transfer.c, on the same events. The bound `transfers` tries all other targets. */
static void hand_over_if_ineligible(const struct iteration *iteration, struct raft_effects *effects)
{
    struct member *member = iteration->member;
    enum input_kind kind = iteration->input.kind;
    bool is_acknowledged = kind == INPUT_MESSAGE && iteration->message->type == PEER_APPEND_REPLY;
    const struct configuration *members = raft_members(member->raft);
    bool is_due = kind == INPUT_TIMEOUT || kind == INPUT_HEARTBEAT ||
                  (is_acknowledged && configuration_is_witness(members, member->id));
    if (!is_due || !raft_must_transfer(member->raft)) return;

    struct raft_peer_status best = {0};
    for (uint32_t i = 0; i < members->count; i++) {
        struct raft_peer_status peer = raft_peer_status(member->raft, members->items[i].id);
        if (!raft_is_connected(member->raft, peer.id) || peer.recovering || !configuration_may_lead(members, peer.id))
            continue;
        if (best.id == 0 || peer.match > best.match) best = peer;
    }
    step_raft(member, (struct raft_event){RAFT_TRANSFER, .target = best.id}, effects);
}

static void run_iteration(void *argument)
{
    const struct iteration *iteration = argument;
    struct member *member = iteration->member;
    const struct bounds *bounds = member->bounds;
    struct step_result *result = iteration->result;
    struct raft_effects *effects = &result->effects;
    struct raft_status before = raft_status(member->raft);
    take_input(iteration, effects);
    hand_over_if_ineligible(iteration, effects);
    step_raft(member, (struct raft_event){.type = RAFT_FLUSH}, effects);
    struct raft_status after = raft_status(member->raft);
    if (after.commit > after.applied)
        step_raft(member, (struct raft_event){RAFT_APPLIED, .index = after.commit}, effects);
    take_disk_work(member, effects);

    result->broken = counts_too_early(iteration, &before, &after) ? RULE(RECOVERING) : 0;
    result->beyond_bounds =
        after.term > bounds->terms || after.last_index > EXPLORE_LOG_MAX || raft_backlog(member->raft) > bounds->nodes;
    for (uint32_t i = 0; i < effects->message_count; i++) {
        const struct peer_message *message = &effects->messages[i];
        result->broken |= check_message(member, message);
        /* A duplicated request would start an endless series of read barriers. */
        result->beyond_bounds |=
            message->type == PEER_APPEND && message->append.read_round > bounds->reads + bounds->corruptions;
    }
}

void member_step(struct member *member, struct input input, const struct peer_message *message,
                 struct step_result *result)
{
    raft_effects_clear(&result->effects);
    has_logged_error = false;
    if (!survives(run_iteration, &(struct iteration){member, input, message, result})) {
        member->raft = NULL; /* it may be in any state */
        result->broken = RULE(NO_ERROR);
        result->beyond_bounds = true;
    }
    if (has_logged_error) result->broken |= RULE(NO_ERROR);
}
