/*
 * users_query.h - asks the cluster for the version of its users, roles and quotas (archive_users_version). A watch
 * doesn't report their changes, so this is how the archiver learns that it needs a new base backup.
 *
 * Coracle is asked on each request, since that is only a read. etcd has no such read: it writes each AuthStatus call into
 * its Raft log. So etcd is asked only every USERS_QUERY_ETCD_INTERVAL, and only if all its members run 3.5 or later. A
 * member of 3.4 panics when it applies that entry, also after a restart, so one call in the middle of a rolling
 * upgrade would stop all members that remain.
 *
 * All functions belong to the thread of the client.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_USERS_QUERY_H
#define CORACLE_BACKUP_ARCHIVE_USERS_QUERY_H

#include "client/client.h"
#include "client/methods.h"

/* Leaves time for the base backup, so that a change is normally in the archive within a minute. */
#define USERS_QUERY_ETCD_INTERVAL (50 * TIME_NS_PER_S)

/* A response. The times are those of `read_clock_ms`. */
struct users_reading {
    uint64_t cluster_id;
    uint64_t version; /* 0 if there is no response */
    uint64_t asked_ms, received_ms;
};

/* The owner sets the first two fields, zeroes the others, and reads `reading`. */
struct users_query {
    struct client *client; /* borrowed */
    uint64_t (*read_clock_ms)(void);
    struct users_reading reading; /* the last one */

    struct client_call *call;  /* NULL unless a request is in flight */
    enum client_method method; /* of that call */
    enum {
        ETCD_MAY_BE_3_4,
        ETCD_MEMBER_IS_3_5,
        ETCD_CLUSTER_IS_3_5_OR_LATER
    } etcd; /* as far as this query has found */
    uint64_t asked_ms, etcd_at_ms;
};

/* Starts a query. For an etcd, does nothing unless one is due. */
void users_query_start(struct users_query *query, bool is_etcd);
void users_query_cancel(struct users_query *query);
/* Drops a reading that is known to be outdated, and makes the next query due at once, unless one is running. */
void users_query_forget(struct users_query *query);

static inline bool users_query_is_running(const struct users_query *query)
{
    return query->call != NULL;
}

#endif
