/*
 * timer.h - a point in time for which a deterministic part waits: a deadline, the next retry, or the end of a backoff.
 *
 * A timer is stopped, running, or expired. A zeroed one is stopped, and an expired one stays so until it is set or
 * stopped. It calls nothing: its owner tests it on each tick, and reports timer_deadline to the event loop.
 *
 *      if (timer_has_expired(call->timeout, now)) ...      a deadline does nothing unless it is set
 *      if (timer_is_running(peer->backoff, now)) return;   nor does a backoff
 */
#ifndef CORACLE_BASE_TIMER_H
#define CORACLE_BASE_TIMER_H

#include <stdbool.h>

#include "base/types.h"

struct timer {
    bool is_set;
    time_ns at;
};

static inline void timer_set(struct timer *timer, time_ns at)
{
    *timer = (struct timer){.is_set = true, .at = at};
}

/* Sets the timer, unless it is set to an earlier time. */
static inline void timer_set_earliest(struct timer *timer, time_ns at)
{
    if (!timer->is_set || at < timer->at) timer_set(timer, at);
}

static inline void timer_stop(struct timer *timer)
{
    *timer = (struct timer){0};
}

static inline bool timer_is_running(struct timer timer, time_ns now)
{
    return timer.is_set && now < timer.at;
}

static inline bool timer_has_expired(struct timer timer, time_ns now)
{
    return timer.is_set && now >= timer.at;
}

/* Returns when the timer expires, or TIME_NS_NEVER if it is stopped. */
static inline time_ns timer_deadline(struct timer timer)
{
    return timer.is_set ? timer.at : TIME_NS_NEVER;
}

static inline time_ns time_earlier(time_ns a, time_ns b)
{
    return a < b ? a : b;
}

#endif
