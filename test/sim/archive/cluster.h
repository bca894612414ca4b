/*
 * cluster.h - model clusters, which record each revision and its time, and a model of feed_client.c.
 *
 * A *site* is a set of endpoints. A restore or a wipe replaces the cluster behind them.
 */
#ifndef CORACLE_TEST_SIM_ARCHIVE_CLUSTER_H
#define CORACLE_TEST_SIM_ARCHIVE_CLUSTER_H

#include "backup/archive/change_feed.h"
#include "backup/archive/point_in_time.h"

#define CLUSTER_KEY_COUNT 6u
#define CLUSTERS_MAX 8u
/* The archivers' limit for one revision. Those of cluster_write are smaller, and those of cluster_write_large larger. */
#define CLUSTER_REVISION_BYTES_MAX 100u

enum site_name { SITE_PRODUCTION, SITE_STAGING, SITE_COUNT };

/* All zero if the key doesn't exist. */
struct key_state {
    uint64_t value, create_revision, mod_revision, version;
};

struct revision {
    struct key_state keys[CLUSTER_KEY_COUNT];
    uint64_t finished_ms;
    uint64_t users; /* their version at the commit */
};

struct cluster {
    uint64_t id;
    enum site_name site;
    uint64_t started_at_ms, ended_ms; /* the period in which it served the site */
    uint64_t revision, compacted;
    uint64_t users;             /* their version. Each change replaces the only user, whose name is that number */
    bool has_archive;           /* according to its record of the target */
    struct revision *revisions; /* indexed by revision */
    size_t capacity;
    struct store *store; /* used only to generate snapshots */
};

struct site {
    struct cluster *cluster; /* NULL until there is one */
    uint64_t unreachable_until_ms;
    bool ignores_fragments; /* a proxy in front of the cluster doesn't pass on the request for fragments */
    bool rejects_snapshots;
    uint64_t snapshot_count; /* complete downloads */
};

extern struct site sites[SITE_COUNT];
/* All clusters of this run, oldest first. */
extern struct cluster clusters[CLUSTERS_MAX];
extern size_t cluster_count;

/* Starts a cluster at the site, with the history of `source` up to `revision`. If `source` is NULL, the cluster is
   empty. */
void cluster_start(enum site_name site, uint64_t id, const struct cluster *source, uint64_t revision);
void cluster_free_all(void);

/* Commits one revision. */
void cluster_write(struct cluster *cluster, bool must_put);
/* Commits a revision that changes all keys, and is too large for an archiver. */
void cluster_write_large(struct cluster *cluster);
void cluster_encode_snapshot(struct cluster *cluster, struct buffer *out);

/* Returns true if both clusters have this revision, with the same keys. */
bool cluster_shares_revision(const struct cluster *a, const struct cluster *b, uint64_t revision);
/* Returns true if the cluster had exactly this id, and these keys, values, revisions and versions. */
bool cluster_had_state(const struct cluster *cluster, struct archive_state *state);
/* Returns the version of the users in which the state's user existed, or UINT64_MAX if it has no user. */
uint64_t cluster_users_of_state(struct archive_state *state);
/* Returns the newest revision that was committed before this time. */
uint64_t cluster_revision_before(const struct cluster *cluster, uint64_t time_ms);
/* Returns when the next revision was committed, or WORLD_NEVER. */
uint64_t cluster_superseded_ms(const struct cluster *cluster, uint64_t revision);

struct model_feed_client {
    struct change_feed feed;
    enum site_name site;
    const struct cluster *connected; /* NULL if there is no connection */
    uint64_t poll_at_ms;
    bool has_response; /* the response to the poll is in flight */
    struct feed_poll poll;
    uint64_t polled_revision, polled_users;
    uint64_t watch_revision;        /* the next one to send; 0 if there is no watch */
    struct buffer unsent;           /* the events of the remaining fragments of a response */
    uint64_t failed_start_revision; /* the first revision of the last response that was too large; 0 for none */
};

/* Cancels the watch and the poll. */
void model_feed_client_disconnect(struct model_feed_client *feed_client);
/* Delivers the messages that are due. If `lags` is set, some are delayed. */
void model_feed_client_tick(struct model_feed_client *feed_client, uint64_t monotonic_ms, bool lags);

#endif
