/*
 * health_check.h - runs the check of `coracle register` at an interval, without blocking the session's loop.
 *
 * A service is healthy from its first success until HEALTH_CHECK_FAILURES failures in a row. A check that takes longer
 * than its timeout has failed. Two checks never run at once, so one that can't be stopped fails again at each timeout.
 */
#ifndef CORACLE_CLI_DISCOVERY_HEALTH_CHECK_H
#define CORACLE_CLI_DISCOVERY_HEALTH_CHECK_H

#include "client/blocking/session.h"

#define HEALTH_CHECK_FAILURES 2u
/* The timeout is the interval, but at least this. */
#define HEALTH_CHECK_TIMEOUT_MIN (2 * TIME_NS_PER_S)

/* Exactly one of `url` and `command` is set. All pointers are borrowed until health_check_free. */
struct health_check_options {
    struct session *session;
    const char *url;     /* url_probe_validate has accepted it */
    const char *command; /* for the shell */
    time_ns interval;
};

struct health_check;

/* The first check is due at once. */
struct health_check *health_check_new(const struct health_check_options *options);
/* Kills a command that is running, and waits for it. */
void health_check_free(struct health_check *check);

/* Starts a check if one is due, and prints why checks fail. Call it after each session_wait. Returns the time by which it
   must be called again. */
time_ns health_check_step(struct health_check *check);
bool health_check_is_healthy(const struct health_check *check);

#endif
