/*
 * change_feed.h - turns a watch of all keys into the records of change files, and decides whether the cluster's history
 * is the one that the archive has. Deterministic; follower.h does the networking, and the simulator has its own.
 *
 * The owner sends a *probe*, a linearizable read, a few times a second. Once the watch has reached a probe's revision, no
 * change from before the probe is missing. This says until when the archive is complete, also if nothing changes.
 *
 * A cluster id doesn't identify a history: an etcd that is wiped or restored keeps its id. So a watch begins with the
 * revision that was seen last. If that revision has other events now, or the cluster is behind it, the history is
 * another one. After a compaction, only the id and the revision can be compared.
 *
 * `monotonic_ms` is a monotonic clock. Timestamps are that clock plus an offset, so they never jump by themselves.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CHANGE_FEED_H
#define CORACLE_BACKUP_ARCHIVE_CHANGE_FEED_H

#include "backup/archive/change_file.h"

enum feed_mode {
    FEED_IDLE,   /* only probes */
    FEED_RESUME, /* continues after the position */
    FEED_SKIP,   /* starts at the cluster's present revision. The position is a lower bound, unless it is all zero */
};

enum feed_state {
    FEED_STOPPED,
    FEED_VERIFYING, /* it isn't known yet whether the cluster has this history */
    FEED_FOLLOWING,
    FEED_COMPACTED,     /* no more records will come, because the next revision is gone */
    FEED_OTHER_HISTORY, /* no more records will come, because this is another cluster, or a restored one */
};

struct feed_status {
    enum feed_state state;
    struct archive_position position; /* how far the records go */
    uint64_t revision_before;         /* the records follow this revision */
    size_t record_bytes;
    /* The last response to a probe; all zero before the first one. */
    struct {
        uint64_t id, revision, users;
        uint64_t monotonic_ms; /* when the probe was sent */
    } cluster;
    /* Set by the owner after FEED_COMPACTED. A Raft log entry makes at most one revision, so the cluster's log began at
       this revision or a later one. 0 if that is unknown. */
    uint64_t log_start_revision;
    bool awaits_log_start;
};

/* All zero is an idle feed. The owner reads `status`, `may_watch` and `goal_revision`, appends lease records to
   `records`, and empties `lease_ids`. */
struct change_feed {
    struct feed_status status;
    struct buffer records;
    struct buffer lease_ids; /* u64 each, of the puts in the records */
    bool may_watch;          /* a probe has confirmed the cluster since the last watch ended */
    uint64_t goal_revision;  /* of the oldest probe that the watch hasn't reached; 0 if there is none */

    int64_t clock_offset_ms;
    uint64_t goal_ms;
    bool skips;                /* FEED_SKIP, before the first probe */
    bool expects_repeat;       /* the watch begins with position.revision */
    uint64_t compacted_repeat; /* a revision that can't be repeated */
    uint64_t watch_created_ms; /* steady; 0 until the server has confirmed the watch */
};

struct feed_probe {
    uint64_t monotonic_ms, time_ms, revision_min;
};

/* What the owner does with the watch after a message. */
enum feed_outcome { FEED_WATCH_CONTINUES, FEED_WATCH_ENDS, FEED_WATCH_REJECTED, FEED_WATCH_MALFORMED };

void change_feed_free(struct change_feed *feed);

/* Drops all records. The owner must then cancel its watch and its probe. `position` is ignored with FEED_IDLE. */
void change_feed_reset(struct change_feed *feed, enum feed_mode mode, const struct archive_position *position);
void change_feed_set_clock_offset(struct change_feed *feed, int64_t offset_ms);

struct feed_probe change_feed_begin_probe(struct change_feed *feed, uint64_t monotonic_ms);
/* `users` changes with each change of users or roles, and is 0 if it is unknown. */
void change_feed_end_probe(struct change_feed *feed, struct feed_probe probe, uint64_t cluster_id, uint64_t revision,
                           uint64_t users);

/* Requires `may_watch`. Returns the start revision of the watch that the owner opens now. */
uint64_t change_feed_begin_watch(struct change_feed *feed);
/* Takes an encoded etcdserverpb.WatchResponse, which has complete revisions. */
enum feed_outcome change_feed_handle_response(struct change_feed *feed, struct bytes response, uint64_t monotonic_ms);
/* The owner must also cancel its probe. */
void change_feed_end_watch(struct change_feed *feed);

/* If `records` isn't NULL, it must be empty, and gets the records that were collected since the last such call. */
struct feed_status change_feed_take(struct change_feed *feed, struct buffer *records, uint64_t monotonic_ms);

#endif
