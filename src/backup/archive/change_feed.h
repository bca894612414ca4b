/*
 * change_feed.h - converts a watch of all keys into change file records, and detects whether the cluster's history
 * matches the archive's. Deterministic: the caller (feed_client.c or the simulator) does the networking.
 *
 * The caller sends a *poll*, a linearizable read, a few times per second. Once the watch has reached a poll's
 * revision, every change from before the poll has arrived. This gives the time up to which the archive is complete,
 * even if the cluster is idle.
 *
 * A cluster id doesn't identify a history, because a wiped or restored etcd keeps its id. So each watch starts at the
 * last revision that was already seen. If that revision now has different events, or the cluster is behind it, the
 * history has diverged. After a compaction, only the id and the revision can be compared.
 *
 * etcd sends up to 1,000 revisions in one response, which can exceed any limit. So a watch that has to catch up asks for
 * fragments. Other watches don't, because etcd's time to build a fragment grows with the square of the number of its
 * events: a large delete takes it minutes with fragments, and a second without them. If one kind of watch fails for the
 * size of its changes, the other kind is tried once.
 *
 * A change file holds only complete revisions, so the events of a revision wait until its last one has arrived. If they
 * don't fit, or if both kinds of watch have failed, the feed ends with FEED_TOO_LARGE.
 *
 * Timestamps are `monotonic_ms` plus an offset, so they jump only when the caller changes the offset.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CHANGE_FEED_H
#define CORACLE_BACKUP_ARCHIVE_CHANGE_FEED_H

#include "backup/archive/change_file.h"

enum feed_mode {
    FEED_IDLE,   /* no watch; the caller only sends polls (linearizable reads) */
    FEED_RESUME, /* continues after the given position */
    FEED_SKIP,   /* starts at the cluster's current revision, which must not be below the given position */
};

enum feed_state {
    FEED_STOPPED,
    FEED_VERIFYING, /* the cluster's history hasn't been confirmed yet */
    FEED_FOLLOWING,
    FEED_COMPACTED,     /* ended: the next revision was compacted */
    FEED_OTHER_HISTORY, /* ended: this is another cluster, or a restored one */
    FEED_TOO_LARGE,     /* ended: the next revision, its response or the whole backlog is too large */
};

static inline bool feed_state_has_ended(enum feed_state state)
{
    return state == FEED_COMPACTED || state == FEED_OTHER_HISTORY || state == FEED_TOO_LARGE;
}

/* A change file has at most about the sum of these sizes. */
struct feed_limits {
    size_t buffer_bytes;   /* with this many bytes of records, the feed is full */
    size_t revision_bytes; /* the maximum size of the events of one revision */
};

/* Returns the limits for a process that may use this much memory. */
struct feed_limits feed_limits_for_memory(uint64_t memory_bytes);

/* What the cluster has recorded about the archiver's target (kv/backup_registry.h). */
enum target_record {
    TARGET_RECORD_UNKNOWN,    /* the cluster hasn't responded yet */
    TARGET_RECORD_NO_ARCHIVE, /* also from an etcd, which keeps no records */
    TARGET_RECORD_HAS_ARCHIVE,
};

struct feed_status {
    enum feed_state state;
    struct archive_position position; /* the position after the last record */
    uint64_t revision_before;         /* the revision just before the first buffered record */
    bool is_full;                     /* the records should be taken now, and the watch be paused until then */
    /* The last response to a poll; all zero before the first one. */
    struct {
        uint64_t id, revision, users;
        uint64_t monotonic_ms; /* when the poll was sent */
    } cluster;
    /* The last two versions of the users that were seen, in monotonic time. */
    struct users_span previous_users, users;
    /* A lower bound for the revision at which the cluster's Raft log began; 0 if unknown. After FEED_COMPACTED, the
       caller computes it as the cluster's revision minus its log index. That is a lower bound because each log entry
       creates at most one revision. */
    uint64_t log_start_revision;
    bool awaits_log_start;
    enum target_record target_record; /* set by the caller, from the last response to a report */
};

/* The revision whose events are arriving. */
struct partial_revision {
    uint64_t revision; /* 0 if there is none */
    bool is_repeat;    /* it was received before, so only its digest is needed */
    uint32_t digest_of_puts, digest_of_all;
    struct buffer records;
};

/* A struct that is zeroed except for `limits` is an idle feed. The caller reads `status`, `may_watch`, `has_fragments` and
   `goal_revision`, appends lease records to `records`, and drains `lease_ids`. */
struct change_feed {
    struct feed_limits limits;
    struct feed_status status;
    struct buffer records;
    struct buffer lease_ids; /* the lease id (u64) of each put in `records` that has a lease */
    bool may_watch; /* a watch may be opened: a poll has confirmed the cluster's identity since the last watch ended */
    uint64_t goal_revision; /* the revision that a poll returned and the watch hasn't reached yet; or 0 */

    int64_t clock_offset_ms;
    uint64_t goal_ms;
    bool skips;                  /* the mode is FEED_SKIP, and no poll has completed yet */
    bool expects_repeat;         /* the watch will first resend position.revision, which was already received */
    uint64_t compacted_repeat;   /* a revision that the watch can't resend, because it was compacted */
    uint64_t oversized_revision; /* a watch failed here for its size, so no watch asks to resend this revision */
    bool was_far_behind;         /* the current watch began with a backlog, which ends at fragments_until */
    bool has_fragments;          /* the current watch must ask for fragments */
    uint64_t fragments_until;    /* with has_fragments: the watch ends once it has reached this revision */
    /* The kinds of watch that have failed to get beyond a revision. */
    struct failed_watches {
        uint64_t revision;
        bool without_fragments, with_fragments;
    } failed;
    struct partial_revision partial;
    uint64_t watch_created_ms; /* monotonic; 0 until the server has confirmed the watch */
};

struct feed_poll {
    uint64_t monotonic_ms, time_ms, revision_min;
};

/* What the caller must do with the watch after a message. */
enum feed_outcome { FEED_WATCH_CONTINUES, FEED_WATCH_ENDS, FEED_WATCH_REJECTED, FEED_WATCH_MALFORMED };

void change_feed_free(struct change_feed *feed);

/* Restarts the feed in `mode`, and drops all buffered records. The caller must then cancel the watch and the poll that
   are in flight. `position` is ignored with FEED_IDLE. */
void change_feed_reset(struct change_feed *feed, enum feed_mode mode, const struct archive_position *position);

struct feed_poll change_feed_begin_poll(struct change_feed *feed, uint64_t monotonic_ms);
/* Processes the response to a poll. `users` is a version of the users and roles, or 0 if unknown. */
void change_feed_end_poll(struct change_feed *feed, struct feed_poll poll, uint64_t cluster_id, uint64_t revision,
                          uint64_t users);

/* Records that the cluster had this version of the users at some time between the two monotonic ones. */
void change_feed_note_users(struct change_feed *feed, uint64_t version, uint64_t asked_ms, uint64_t received_ms);

/* Returns the start revision for a new watch, and sets `has_fragments`. Requires `may_watch`. */
uint64_t change_feed_begin_watch(struct change_feed *feed);
/* Processes an encoded etcdserverpb.WatchResponse, which may be a fragment. */
enum feed_outcome change_feed_handle_response(struct change_feed *feed, struct bytes response, uint64_t monotonic_ms);
/* These record that a response was too large to be received, or that the next fragment takes too long. The caller must
   then end the watch. */
void change_feed_handle_oversized_response(struct change_feed *feed);
void change_feed_handle_slow_fragment(struct change_feed *feed);
/* Records that the member of an etcd that serves the watch has disconnected or stalled. If the watch was reading a
   backlog, the feed ends with FEED_TOO_LARGE. etcd loads the whole backlog into memory, which may be why the member has
   failed. Asking the next member could then cost the cluster its quorum, and a gap in the archive is the lesser harm. */
void change_feed_handle_lost_etcd_member(struct change_feed *feed);
/* Records that the watch has ended. The caller must also cancel any poll in flight. */
void change_feed_end_watch(struct change_feed *feed);

bool change_feed_is_full(const struct change_feed *feed);

/* Returns the feed's status. If `records` isn't NULL, it must be empty, and the buffered records are moved to it. */
struct feed_status change_feed_take(struct change_feed *feed, struct buffer *records, uint64_t monotonic_ms);

#endif
