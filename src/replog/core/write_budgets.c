/*
 * write_budgets.c - decides whether a command goes on, waits, or is rejected. Each budget is held as long as its resource:
 *
 *     budget    resource                                      held until                       without it
 *     window    a member's slots for commands in flight       the client has its response      the command waits
 *     backlog   the leader's unapplied entries, with the      the entries are applied, or      the command waits
 *               work and growth that they may cause           a later term has replaced them
 *     waiting   the memory of waiting commands                they continue, or expire         ERR_OVERLOADED
 *
 * The backlog knows nothing of requests, so no deadline, closed connection or forwarding member can release it. A command
 * is appended while the backlog is below its limits, which it thus exceeds by at most one command.
 *
 * A command without an owner comes from this process, and is rejected instead of waiting for the window or the backlog.
 */
#include <sys/param.h>

#include "replog/core/replog_internal.h"

/* Waiting commands may take this many times raft_config.unapplied_bytes_max. */
#define WAITING_PER_UNAPPLIED_BYTE 8u
/* A command that fills half of a loop iteration counts as 1/EXPENSIVE_WAITING_MAX of that. Thousands of them would keep
   the cluster busy long after their client has gone. */
#define EXPENSIVE_WAITING_MAX 64u
/* An administrator may always use 1/ADMIN_SHARE of it, whatever the others hold. */
#define ADMIN_SHARE 8u
/* Clients' commands wait once the unapplied entries take this part of raft_config.unapplied_bytes_max. The rest is for
   the last command, and for the leader's own ones: a compaction must not be rejected because clients write too much. */
#define UNAPPLIED_PERCENT_MAX 50u
/* The followers may commit ahead of the leader's disk, and entries stay in memory until they are durable. This part of
   the same limit bounds them. Usually, leadership has moved to a faster disk before it is reached. */
#define UNDURABLE_PERCENT_MAX 75u

static uint32_t window_slots(const struct replog_config *config)
{
    return MIN(config->requests_max, REPLOG_REQUESTS_LIMIT);
}

static uint64_t waiting_bytes_max(const struct replog_config *config)
{
    return MAX(REPLOG_WAITING_BYTES_MIN, WAITING_PER_UNAPPLIED_BYTE * config->raft.unapplied_bytes_max);
}

void write_budgets_weigh(const struct replog_config *config, struct proposal *proposal, uint64_t work)
{
    /* A command takes as many slots of its owner's share as its work and size are worth. Otherwise one client's few
       expensive commands would delay everybody's cheap ones. The weight ends at half of all slots, so that others
       still fit beside it. */
    uint64_t work_each = config->apply_work_max / window_slots(config) * REPLOG_QUEUE_ITERATIONS + 1;
    uint64_t bytes_each = config->raft.unapplied_bytes_max / window_slots(config) + 1;
    uint64_t bytes = proposal->entry->record_bytes;
    proposal->weight = 1 + MIN(work / work_each + bytes / bytes_each, window_slots(config) / 2);
    proposal->waiting_bytes = sizeof(struct queued_proposal) + bytes;
    if (work > config->apply_work_max / 2) proposal->waiting_bytes += waiting_bytes_max(config) / EXPENSIVE_WAITING_MAX;
}

bool write_budgets_is_admin(const struct replog *replog, uint64_t requester)
{
    if (requester <= REPLOG_ANONYMOUS || replog->functions->authorize_change == NULL) return false;
    return replog->functions->authorize_change(replog->machine, requester) == ERR_OK;
}

bool write_budgets_may_wait(const struct replog *replog, const struct proposal *proposal)
{
    const struct replog_config *config = &replog->config;
    if (proposal->owner == 0) {
        if (replog->write_count + replog->waiting_proposals.count >= window_slots(config)) return false;
        if (replog->write_bytes > config->raft.unapplied_bytes_max) return false;
    }
    const struct shares *shares = &replog->waiting_shares;
    if (shares->taken == 0) return true;

    uint64_t max = waiting_bytes_max(config);
    if (shares->taken < max && shares_allow(shares, proposal->owner, proposal->waiting_bytes, max)) return true;
    return shares_of(shares, proposal->owner) < max / ADMIN_SHARE &&
           write_budgets_is_admin(replog, proposal->requester);
}

bool write_budgets_fit_window(const struct replog *replog, const struct proposal *proposal)
{
    uint32_t slots = window_slots(&replog->config);
    if (replog->write_count >= slots) return false;
    if (proposal->owner == 0) return true;
    return replog->write_bytes <= replog->config.raft.unapplied_bytes_max &&
           shares_allow(&replog->write_shares, proposal->owner, proposal->weight, slots);
}

static bool backlog_accepts(const struct replog *replog, raft_term term, struct replog_cost cost)
{
    if (cost.work == 0) return true;
    if (replog->current.applied_term != term) return false; /* the cost of earlier leaders' entries isn't known */

    /* A command that copies data could replace it faster than it is freed, and so exhaust the memory. */
    if (cost.growth_bytes > 0 && replog->current.memory.retained_percent >= RETAINED_PERCENT_HOLDS_COPIES) return false;
    return replog->backlog.work / REPLOG_QUEUE_ITERATIONS < replog->config.apply_work_max &&
           replog->backlog.growth_bytes < replog->config.raft.unapplied_bytes_max;
}

bool write_budgets_fit_backlog(struct replog *replog, const struct raft_status *status, struct proposal *proposal)
{
    const struct replog_config *config = &replog->config;
    if (status->role != RAFT_LEADER || proposal->owner == 0) return true;
    if (status->unapplied_bytes > config->raft.unapplied_bytes_max * UNAPPLIED_PERCENT_MAX / 100) return false;
    if (status->undurable_bytes > config->raft.unapplied_bytes_max * UNDURABLE_PERCENT_MAX / 100) return false;

    const struct replog_command_callbacks *commands = &replog->functions->commands;
    if (commands->worst_case == NULL || entry_type_of(proposal->entry) != ENTRY_COMMAND) return true;

    /* Don't evaluate a waiting command again in each loop iteration. */
    if (!backlog_accepts(replog, status->term, proposal->worst_case)) return false;
    proposal->worst_case = commands->worst_case(replog->machine, proposal->entry, status->unapplied_bytes);
    return backlog_accepts(replog, status->term, proposal->worst_case);
}

void write_budgets_charge_backlog(struct replog *replog, const struct proposal *proposal, raft_index index)
{
    if (proposal->worst_case.work == 0) return;
    replog->backlog.work += proposal->worst_case.work;
    replog->backlog.growth_bytes += proposal->worst_case.growth_bytes;
    replog->backlog_end = (struct log_position){.index = index, .term = raft_current_term(replog->raft)};
}

/* The backlog is released as a whole. That needs no record of each entry, and costs a round trip when it is full. */
void write_budgets_release_backlog(struct replog *replog)
{
    if (replog->current.applied >= replog->backlog_end.index || replog->current.applied_term > replog->backlog_end.term)
        replog->backlog = (struct replog_cost){.work = 0};
}
