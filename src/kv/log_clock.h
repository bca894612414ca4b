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

/* For a leader, before it proposes a command that may change keys: proposes the time if this is a new second. */
void log_clock_precede_change(struct kv *kv, struct replog_effects *effects);
/* For each loop iteration. A leader proposes a step at once, so that it isn't lost if no change follows. */
void log_clock_flush(struct kv *kv, struct replog_effects *effects);
/* Applies COMMAND_CLOCK. */
void log_clock_apply(struct kv *kv, struct clock_reading reading);
/* Forgets the estimate, because a snapshot has replaced entries that may have changed the clock. */
void log_clock_reset(struct kv *kv);

#endif
