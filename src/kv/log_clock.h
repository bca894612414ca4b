/*
 * log_clock.h - the leader puts its wall clock into the log, and reports when that clock changes (revision_times.h).
 *
 * The monotonic clock is the yardstick. A wall clock is known by its offset from it, and a step is a change of the offset.
 * A follower estimates the offset of the log's clock from the entries that reach it without delay. So if it becomes the
 * leader, it knows by how much its own clock differs from its predecessor's. None of this state is replicated.
 */
#ifndef CORACLE_KV_LOG_CLOCK_H
#define CORACLE_KV_LOG_CLOCK_H

#include "kv/revision_times.h"
#include "replog/replog.h"

struct kv;

/* All zero means that nothing is known. */
struct log_clock {
    time_ns own_offset; /* of this member's wall clock; 0 if the host has none */

    bool has_log_offset;
    time_ns log_offset; /* of the clock behind the last COMMAND_CLOCK that was applied */

    /* The last COMMAND_CLOCK that this member proposed */
    raft_term proposed_term;
    int64_t proposed_second;
    time_ns proposed_offset;

    /* What tells a fresh entry from one of a backlog */
    member_id leader;
    time_ns last_contact; /* when this member last worked while it knew `leader` */
    time_ns quiet_since;  /* the last COMMAND_CLOCK, or soon after the begin of uninterrupted contact */
};

/* For a leader, before it proposes a command that may change keys: proposes the time if this is a new second. */
void log_clock_precede_change(struct kv *kv, struct replog_effects *effects);
/* For each loop iteration. A leader proposes a step at once, so that it isn't lost if no change follows. */
void log_clock_turn(struct kv *kv, struct replog_effects *effects);
/* Applies COMMAND_CLOCK. */
void log_clock_apply(struct kv *kv, struct clock_reading reading);
/* Forgets the estimate, because a snapshot has replaced entries that may have changed the clock. */
void log_clock_forget(struct kv *kv);

#endif
