/* apply_committed.c - applies committed entries to the state machine, in order and identically on every member. */
#include <inttypes.h>

#include "base/probe.h"
#include "base/work.h"
#include "replog/core/replog_internal.h"

/* The maximum number of entries passed to commands.prefetch at once. */
#define PREFETCHED_MAX 16u
/* This much work (base/work.h) counts like one byte of log. So 64 MiB stand for about a quarter of a second. */
#define WORK_PER_LOG_BYTE 4u

void apply_reset_budget(struct replog *replog)
{
    replog->apply_left = replog->config.apply_work_max;
}

/*
 * Charges the entry's cost to the apply budget, which limits the work done per timer tick. Returns false if the entry
 * must wait for the next tick.
 *
 * An entry that costs more than the full budget is applied alone in its tick, and only after the followers were told
 * that it is committed. All members are then busy with the entry at the same time, so none mistakes a busy peer for a
 * failed one.
 */
static bool apply_charge_budget(struct replog *replog, raft_index index, uint64_t work)
{
    if (replog->current.memory.overflows) work *= MEMORY_OVERFLOW_SLOWDOWN;
    if (work <= replog->apply_left) {
        replog->apply_left -= work;
        return true;
    }
    if (replog->apply_left < replog->config.apply_work_max || index > replog->announced) return false;
    replog->apply_left = 0;
    return true;
}

/* Charges what an entry has really cost, as far as that exceeds the estimate and the entry's size. So a run of small
   entries that cause much work yields in time, and leads to a snapshot before its replay would take long. */
static void apply_charge_work(struct replog *replog, const struct entry *entry, uint64_t estimate, uint64_t work)
{
    uint64_t visits = work / WORK_KEY_VISIT, log_bytes = work / WORK_PER_LOG_BYTE;
    if (visits > estimate) replog->apply_left -= min_u64(visits - estimate, replog->apply_left);
    if (log_bytes > entry->record_bytes) replog->log_bytes_since_snapshot += log_bytes - entry->record_bytes;
}

/*
 * Skips an invalid entry, as every member does. Leaders validate entries (proposals.c), so an invalid one comes from
 * another software version or from faulty memory. Treating it as fatal would crash every member at every start. The
 * skip is recorded in the apply hash, which members compare, so a member that does decode the entry is detected as
 * diverged.
 */
static void apply_skip_invalid(struct replog *replog, const struct entry *entry)
{
    replog->entries_skipped++;
    logger_error(replog->logger, "skipping a log entry that cannot be decoded; all members skip it",
                 "index=%" PRIu64 " term=%" PRIu64
                 " advice=\"see 'An entry can't be read' in docs/guides/troubleshooting.md\"",
                 entry_index(entry), entry_term(entry));
}

/* Applies a membership change; for the state machine, the entry is a no-op. Also discards the duplicate-detection state
   (dedup.h) of removed members, which can't propose commands any more. */
static void apply_members(struct replog *replog, const struct entry *entry)
{
    struct entry_identity identity = entry_identity(entry);
    configuration_of_entry(entry, &replog->members);
    dedup_reserve_slot(&replog->dedup, &replog->members);
    dedup_record(&replog->dedup, identity.origin, identity.incarnation, identity.sequence);
    dedup_retain(&replog->dedup, &replog->members);
}

/* Validates and decodes a committed entry. Returns false if it is invalid. *command is NULL unless the entry is a valid
   command. */
static bool decode_committed(struct replog *replog, const struct entry *entry, const void **command)
{
    *command = NULL;
    if (!proposals_entry_is_valid(entry)) return false;
    if (entry_type_of(entry) != ENTRY_COMMAND) return true;

    const struct replog_command_callbacks *commands = &replog->functions->commands;
    if (commands->decode != NULL && !commands->decode(replog->machine, entry, replog->decode_buffer)) return false;
    *command = commands->decode != NULL ? replog->decode_buffer : (const void *)entry;
    return true;
}

static void apply_one_entry(struct replog *replog, const struct entry *entry, bool readable, const void *command)
{
    struct replog_entry applying = {
        .index = entry_index(entry), .chain = entry_chain(entry), .hash = replog->apply_hash};
    struct entry_identity identity = entry_identity(entry);
    bool is_change = entry_type_of(entry) == ENTRY_MEMBERSHIP && readable;
    bool is_awaited_change = is_change && proposals_find_request(replog, &identity, &applying.request);
    applying.identity = identity;
    applying.members = is_change ? &replog->members : NULL;
    applying.is_recovery = is_change && configuration_entry_is_recovery(entry, &applying.recovered_at);
    if (entry_type_of(entry) == ENTRY_EMPTY) {
        proposals_new_term(replog, entry_term(entry));
    } else if (!readable) {
        apply_skip_invalid(replog, entry);
        applying.unreadable = true;
    } else if (is_change) {
        apply_members(replog, entry);
    } else {
        /* Make space in the table that detects duplicate commands (dedup.h). This always succeeds: only
           members can propose commands, the table has space for all members, and the slots of former members are
           freed. */
        dedup_reserve_slot(&replog->dedup, &replog->members);
        bool first = dedup_record(&replog->dedup, identity.origin, identity.incarnation, identity.sequence);
        if (!first) PROBE(DUPLICATE_DROPPED);
        applying.command = first ? command : NULL;
        applying.awaited = applying.command != NULL && proposals_find_request(replog, &identity, &applying.request);
        replog->proposals_applied++;
    }
    replog->apply_hash = replog->functions->apply(replog->machine, &applying);
    if (is_awaited_change) replog_respond(replog, applying.request, ERR_OK);
    if (is_change || applying.command != NULL) proposals_on_applied(replog, &identity, applying.waits_for);
    replog->current.applied = applying.index;
    replog->current.applied_term = entry_term(entry);
    replog->applied_chain = applying.chain;
    replog_record_apply_hash(replog);
}

/* Passes up to PREFETCHED_MAX entries, from `index` to `last`, to commands.prefetch. */
static void apply_prefetch_batch(struct replog *replog, raft_index index, raft_index last)
{
    const struct entry *entries[PREFETCHED_MAX];
    unsigned count = 0;
    for (; count < PREFETCHED_MAX && index <= last; index++)
        entries[count++] = raft_committed_entry(replog->raft, index);
    replog->functions->commands.prefetch(replog->machine, entries, count);
}

void apply_committed(struct replog *replog, struct replog_effects *effects)
{
    struct raft_status status = raft_status(replog->raft);
    replog->apply_waits = false;
    if (replog->installing) return; /* the state may be gone, and the snapshot covers these entries */
    if (replog->current.memory.retained_percent >= RETAINED_PERCENT_HOLDS_ALL) return;
    raft_index last = status.commit;
    if (last <= replog->current.applied) return;
    /* Raft keeps the entries in memory until it receives RAFT_APPLIED below, so the loop can use them without taking
       references. */
    raft_index first = replog->current.applied + 1;
    for (raft_index index = first; index <= last; index++) {
        if ((index - first) % PREFETCHED_MAX == 0 && replog->functions->commands.prefetch)
            apply_prefetch_batch(replog, index, last);
        const struct entry *entry = raft_committed_entry(replog->raft, index);
        const void *command;
        bool readable = decode_committed(replog, entry, &command);
        bool has_cost = command != NULL && replog->functions->commands.cost != NULL;
        uint64_t work_before = work_done();
        uint64_t estimate = has_cost ? replog->functions->commands.cost(replog->machine, command) : 1;
        replog->apply_waits = !apply_charge_budget(replog, index, estimate);
        if (replog->apply_waits) {
            PROBE(APPLY_DEFERRED);
            break;
        }
        apply_one_entry(replog, entry, readable, command);
        apply_charge_work(replog, entry, estimate, work_done() - work_before);
    }
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_APPLIED, .index = replog->current.applied}, effects);
    write_budgets_release_backlog(replog);
    proposals_complete_deferred(replog);
    reads_applied(replog, effects);
}
