/*
 * campaign.h - locks and elections, for the commands of Coracle and of etcdctl. A contest waits until it has won the
 * lock or the leadership, and then holds it as long as its lease is kept alive.
 */
#ifndef CORACLE_CLI_KEYS_CAMPAIGN_H
#define CORACLE_CLI_KEYS_CAMPAIGN_H

#include "cli/keys/holding.h"

struct campaign {
    const struct remote_options *remote;
    uint64_t ttl_s, wait_s; /* wait_s 0 means no limit */
    /* Prints the key that was won, or the leader. */
    void (*print)(void *user, const Etcdserverpb__RangeResponse *response);
    void *user;

    /* The fields below are set by campaign.c. */
    time_ns until; /* when the waiting ends */
    struct session *session;
    struct keep_alive *keep_alive;
    struct buffer key; /* the key that was won */
    int64_t revision;  /* the revision at which the key was created */
};

/*
 * These functions wait until they have won, and then run `command`. If `command` is NULL, the functions print the key
 * and hold it until a signal comes. At the end they give the key back. Each function returns the program's exit code,
 * after printing what went wrong.
 */
int campaign_lock(struct campaign *campaign, const char *name, char **command);
int campaign_elect(struct campaign *campaign, const char *name, const char *value, char **command);
/* Prints each leader until a signal comes, without taking part in the election. */
int campaign_observe(struct campaign *campaign, const char *name);

#endif
