/*
 * log_clock.c - the leader puts its wall clock into the log, and reports when that clock changes (revision_times.h).
 *
 * The monotonic clock is the yardstick. A wall clock is known by its offset from it, and a step is a change of the offset.
 * A follower estimates the offset of the log's clock from the entries that reach it without delay. So if it becomes the
 * leader, it knows by how much its own clock differs from its predecessor's. None of this state is replicated.
 */
#include "base/calendar.h"
#include "kv/kv_internal.h"

/* The first release (base/release.h) whose members read changes of the clock. */
#define CLOCK_CHANGES_RELEASE 5u
/* A member that did nothing for longer may have been paused, and finds old entries in its sockets. */
#define CONTACT_GAP_MAX (2 * TIME_NS_PER_S)
/* A backlog is applied in a burst. An entry that follows such a quiet period is fresh. */
#define QUIET_MIN (300 * TIME_NS_PER_MS)
/* Once a member hears from a leader, its backlog may take this much longer to begin. */
#define BACKLOG_DELAY (700 * TIME_NS_PER_MS)
/* The monotonic clocks of two machines drift apart by less than one part in this many. */
#define DRIFT_DIVISOR 1000

static bool log_clock_is_proposer(const struct kv *kv)
{
    struct raft_status status;
    replog_consensus(kv->replog, &status);
    return status.role == RAFT_LEADER && status.term == kv->clock.proposed_term;
}

/* Compares the wall clock that has this offset with the clock of the log. */
static struct clock_reading log_clock_read(const struct kv *kv, time_ns offset, bool has_log_offset, time_ns log_offset)
{
    struct clock_reading reading = {.second = (kv->time->now + offset) / TIME_NS_PER_S};
    if (!has_log_offset) {
        reading.change = CLOCK_RESTARTED;
        return reading;
    }
    time_ns step = offset - log_offset;
    int64_t step_s = (step + (step < 0 ? -TIME_NS_PER_S : TIME_NS_PER_S) / 2) / TIME_NS_PER_S;
    if (step_s > -TIMELINE_TOLERANCE_S && step_s < TIMELINE_TOLERANCE_S) return reading;
    return (struct clock_reading){reading.second, CLOCK_STEPPED, step_s};
}

/* ---- the leader ---- */

static struct clock_reading log_clock_next_reading(const struct kv *kv)
{
    const struct log_clock *clock = &kv->clock;
    struct clock_reading reading;
    if (log_clock_is_proposer(kv)) {
        reading = log_clock_read(kv, clock->own_offset, true, clock->proposed_offset);
    } else {
        reading = log_clock_read(kv, clock->own_offset, clock->has_log_offset, clock->log_offset);
        /* Release 0.4 may have left a mark in the future. */
        bool is_behind = reading.second + TIMELINE_TOLERANCE_S <= revision_times_last_second(&kv->times);
        if (reading.change == CLOCK_CONTINUES && is_behind) reading.change = CLOCK_RESTARTED;
    }
    uint32_t release = replog_members(kv->replog)->release;
    if (release != 0 && release < CLOCK_CHANGES_RELEASE) return (struct clock_reading){.second = reading.second};
    return reading;
}

static void log_clock_propose(struct kv *kv, struct clock_reading reading, struct replog_effects *effects)
{
    /* No member could decode a second out of range. */
    if (reading.second <= 0 || reading.second > CALENDAR_SECONDS_MAX) return;
    if (kv_propose(kv, &(struct command){COMMAND_CLOCK, .clock = reading}, effects) != ERR_OK) return;
    struct raft_status status;
    replog_consensus(kv->replog, &status);
    kv->clock.proposed_term = status.term;
    kv->clock.proposed_second = reading.second;
    kv->clock.proposed_offset = kv->clock.own_offset;
}

void log_clock_precede_change(struct kv *kv, struct replog_effects *effects)
{
    if (kv->clock.own_offset == 0) return;
    struct clock_reading reading = log_clock_next_reading(kv);
    if (reading.change == CLOCK_CONTINUES) {
        if (!revision_times_accept(&kv->times, reading.second, store_compacted_revision(kv->store))) return;
        if (log_clock_is_proposer(kv) && reading.second == kv->clock.proposed_second) return;
    }
    log_clock_propose(kv, reading, effects);
}

/* ---- every member ---- */

static void log_clock_track_contact(struct kv *kv)
{
    struct log_clock *clock = &kv->clock;
    time_ns now = kv->time->now;
    bool is_interrupted = clock->leader != kv->time->leader || now - clock->last_contact > CONTACT_GAP_MAX;
    if (is_interrupted || clock->leader == 0) clock->quiet_since = now + BACKLOG_DELAY;
    clock->leader = kv->time->leader;
    clock->last_contact = now;
}

void log_clock_flush(struct kv *kv, struct replog_effects *effects)
{
    log_clock_track_contact(kv);

    /* A new leader first applies its predecessor's entries, which may hold a step. */
    struct raft_status status;
    replog_consensus(kv->replog, &status);
    if (!status.may_serve || kv->time->applied_term != status.term || kv->clock.own_offset == 0) return;
    struct clock_reading reading = log_clock_next_reading(kv);
    if (reading.change == CLOCK_STEPPED) log_clock_propose(kv, reading, effects);
}

static void log_clock_estimate_offset(struct kv *kv, struct clock_reading reading)
{
    struct log_clock *clock = &kv->clock;
    log_clock_track_contact(kv);
    time_ns quiet = kv->time->now - clock->quiet_since;
    if (quiet > 0) clock->quiet_since = kv->time->now;
    if (reading.second > INT64_MAX / TIME_NS_PER_S / 2) {
        clock->has_log_offset = false; /* such offsets would overflow */
        return;
    }

    /* The reading was taken somewhere in its second. A delay only makes the sample smaller, so the largest is the best. */
    time_ns sample = reading.second * TIME_NS_PER_S + TIME_NS_PER_S / 2 - kv->time->now;
    if (reading.change != CLOCK_CONTINUES) clock->has_log_offset = false;
    struct raft_status status;
    replog_consensus(kv->replog, &status);
    if (quiet >= QUIET_MIN && kv->time->applied_term == status.term) {
        time_ns aged = clock->log_offset - quiet / DRIFT_DIVISOR;
        clock->log_offset = clock->has_log_offset && aged > sample ? aged : sample;
        clock->has_log_offset = true;
    } else if (clock->has_log_offset && sample - clock->log_offset > TIME_NS_PER_S) {
        clock->has_log_offset = false; /* the estimate came from the begin of a backlog */
    }
}

void log_clock_apply(struct kv *kv, struct clock_reading reading)
{
    revision_times_record(&kv->times, reading, store_compacted_revision(kv->store), store_current_revision(kv->store));
    if (log_clock_is_proposer(kv)) {
        kv->clock.has_log_offset = true;
        kv->clock.log_offset = kv->clock.proposed_offset;
    } else {
        log_clock_estimate_offset(kv, reading);
    }
}

void log_clock_reset(struct kv *kv)
{
    kv->clock.has_log_offset = false;
    kv->clock.leader = 0;
}

/* ---- the host ---- */

void kv_set_clock(struct kv *kv, time_ns wall_clock, time_ns now)
{
    kv->clock.own_offset = wall_clock - now;
}

void kv_timeline(const struct kv *kv, time_ns wall_clock, struct timeline *out)
{
    struct clock_reading now =
        log_clock_read(kv, wall_clock - kv->time->now, kv->clock.has_log_offset, kv->clock.log_offset);
    timeline_init(out, &kv->times, now, store_compacted_revision(kv->store), store_current_revision(kv->store));
}
