/* apply_committed.c - passes committed entries to the machine, in order, and with the same result on every member. */
#include "base/probe.h"
#include "replog/replog_internal.h"

/* The number of entries that the machine is told of at once, before they are applied. */
#define PREFETCHED_MAX 16u

void apply_turn_begin(struct replog *log)
{
    log->apply_left = log->config.apply_work_max;
}

/*
 * Returns true if the entry may be applied in this turn. An entry that needs more work than a turn allows gets a turn
 * of its own, but only after the other members were told that it is committed. Then all members are busy with the entry
 * at the same time, and no member mistakes a busy one for a lost one.
 */
static bool has_its_turn(struct replog *log, raft_index index, uint64_t work)
{
    if (work <= log->apply_left) {
        log->apply_left -= work;
        return true;
    }
    if (log->apply_left < log->config.apply_work_max || index > log->announced) return false;
    log->apply_left = 0;
    return true;
}

/*
 * Skips an entry that can't be read. Such an entry changes nothing, on all members alike. Leaders don't propose such
 * entries (proposals.c), so it was written by a version that did, or by faulty memory. If the process ended here, every
 * member would end, at every start. The error is part of the apply hash, so a member that can read the entry will be
 * noticed.
 */
static void skip(struct replog *log, const struct entry *entry)
{
    log->entries_skipped++;
    logger_error(log->logger, "an entry of the log can't be read: it changes nothing, on any member",
                 "index=%llu term=%llu advice=\"see 'An entry can't be read' in docs/OPERATIONS.md\"",
                 (unsigned long long)entry_index(entry), (unsigned long long)entry_term(entry));
}

/* Applies a change of the members. The log handles these changes itself, and the machine sees an entry that changes
   nothing. Only members send commands, so the sessions of removed members are forgotten (command_sessions.h). */
static void apply_members(struct replog *log, const struct entry *entry)
{
    struct entry_identity identity = entry_identity(entry);
    configuration_of_entry(entry, &log->members);
    sessions_make_room(&log->sessions, &log->members);
    sessions_admit(&log->sessions, identity.origin, identity.incarnation, identity.sequence);
    sessions_retain(&log->sessions, &log->members);
}

/* Validates and decodes a committed entry. Returns false if it is invalid. *command is NULL unless the entry is a valid
   command. */
static bool decode_committed(struct replog *log, const struct entry *entry, const void **command)
{
    *command = NULL;
    if (!requests_entry_is_valid(entry)) return false;
    if (entry_type_of(entry) != ENTRY_COMMAND) return true;

    const struct replog_command_callbacks *commands = &log->functions->commands;
    if (commands->decode != NULL && !commands->decode(log->machine, entry, log->decode_buffer)) return false;
    *command = commands->decode != NULL ? log->decode_buffer : (const void *)entry;
    return true;
}

static void apply(struct replog *log, const struct entry *entry, bool readable, const void *command)
{
    struct replog_entry applying = {.index = entry_index(entry), .chain = entry_chain(entry), .hash = log->apply_hash};
    struct entry_identity identity = entry_identity(entry);
    bool is_change = entry_type_of(entry) == ENTRY_MEMBERSHIP && readable;
    bool is_awaited_change = is_change && requests_awaited(log, &identity, &applying.request);
    applying.identity = identity;
    applying.members = is_change ? &log->members : NULL;
    if (entry_type_of(entry) == ENTRY_EMPTY) {
        requests_new_term(log, entry_term(entry));
    } else if (!readable) {
        skip(log, entry);
        applying.unreadable = true;
    } else if (is_change) {
        apply_members(log, entry);
    } else {
        /* This version writes no commands from nodes that aren't members. */
        sessions_make_room(&log->sessions, &log->members);
        bool first = sessions_admit(&log->sessions, identity.origin, identity.incarnation, identity.sequence);
        if (!first) PROBE(REPEAT_DROPPED);
        applying.command = first ? command : NULL;
        applying.awaited = applying.command != NULL && requests_awaited(log, &identity, &applying.request);
        log->proposals_applied++;
    }
    log->apply_hash = log->functions->apply(log->machine, &applying);
    if (is_awaited_change) replog_answer(log, applying.request, ERR_OK);
    if (is_change || applying.command != NULL) requests_applied(log, &identity, applying.waits_for);
    log->moment.applied = applying.index;
    log->moment.applied_term = entry_term(entry);
    log->applied_chain = applying.chain;
    replog_note_applied(log);
}

/* Tells the machine of the next entries, from `index` to `last`, at most PREFETCHED_MAX. */
static void prefetch(struct replog *log, raft_index index, raft_index last)
{
    const struct entry *entries[PREFETCHED_MAX];
    unsigned count = 0;
    for (; count < PREFETCHED_MAX && index <= last; index++) entries[count++] = raft_committed_entry(log->raft, index);
    log->functions->commands.prefetch(log->machine, entries, count);
}

void apply_committed(struct replog *log, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    log->apply_waits = false;
    raft_index last = status.commit;
    /* If the other disks are faster, something is always applied that isn't durable here, and no snapshot could ever
       begin. So applying waits for the disk once. */
    bool waits = log->snapshot_waits && !replog_disk_hangs(log);
    if (waits && status.durable_index < last) last = status.durable_index;
    if (last <= log->moment.applied) return;
    /* Entries leave raft's memory only after RAFT_APPLIED. */
    raft_index first = log->moment.applied + 1;
    for (raft_index index = first; index <= last; index++) {
        if ((index - first) % PREFETCHED_MAX == 0 && log->functions->commands.prefetch) prefetch(log, index, last);
        const struct entry *entry = raft_committed_entry(log->raft, index);
        const void *command;
        bool readable = decode_committed(log, entry, &command);
        bool has_cost = command != NULL && log->functions->commands.cost != NULL;
        log->apply_waits =
            !has_its_turn(log, index, has_cost ? log->functions->commands.cost(log->machine, command) : 1);
        if (log->apply_waits) {
            PROBE(APPLIED_IN_TURNS);
            break;
        }
        apply(log, entry, readable, command);
    }
    replog_step_raft(log, &(struct raft_event){.type = RAFT_APPLIED, .index = log->moment.applied}, effects);
    requests_settle(log);
    reads_applied(log, effects);
}
