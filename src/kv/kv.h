/*
 * kv.h - the key-value store as the state machine of a replicated log (replog/replog.h): commands, leases, alarms,
 * retention of history.
 *
 * Each member has one struct kv. The log calls it through kv_machine. The answers for clients come out as results
 * (kv_drain_results). A linearizable read is a REPLOG_READ event. When its result arrives, the host reads kv_store() at
 * once.
 */
#ifndef CORACLE_KV_KV_H
#define CORACLE_KV_KV_H

#include "kv/alarms.h"
#include "kv/command.h"
#include "kv/content_scrub.h"
#include "kv/revision_times.h"
#include "replog/replog.h"
#include "store/store.h"
#include "store/store_leases.h"
#include "store/txn_evaluation.h"
#include "store/watch_registry.h"

/* The budget of a new cluster, until its members have said how much they offer (retention.h). Limits that change what
   apply does are replicated state, and travel in snapshots. */
#define KV_HISTORY_BYTES_BUDGET (32ull * 1024 * 1024)

/* The default for the work that is applied between two ticks, in looks at keys. Takes about 10 ms. */
#define KV_APPLY_VISITS_MAX TXN_VISITS_MAX

struct kv_config {
    uint64_t snapshot_step_bytes;     /* the approximate size of a snapshot's slice; 0 means the format's default */
    uint64_t quota_bytes;             /* above it, the leader raises ALARM_NO_SPACE (retention.h); 0 means no limit */
    time_ns history_age;              /* the leader compacts older history (retention.h); 0 means that no age is set */
    store_revision history_revisions; /* the leader keeps only the last N revisions; 0 means that no number is set */
    /* Used at the first start, and the same for all members. Later the snapshot's values are used. */
    struct content_scrub_limits content_scrub;
};

struct kv;

/* The store exists once the struct kv was passed to replog_new. The struct kv must outlive that log. */
struct kv *kv_new(const struct kv_config *config, struct logger *logger);
void kv_free(struct kv *kv);

/* Tells the machine that the wall clock showed `wall_clock` at the time `now` of the log's events. The host repeats this
   about each second, since the wall clock may be set. Without it, changes get no times. */
void kv_set_clock(struct kv *kv, time_ns wall_clock, time_ns now);

/* Its machine is a struct kv. */
extern const struct replog_machine kv_machine;

/*
 * The request of a REPLOG_MACHINE_REQUEST event. The error is ERR_LEASE_NOT_FOUND if there is no such lease.
 *   renew: gives the lease its whole TTL again, which is the result's ttl_s and granted_ttl_s. If the lease has
 *          expired, the answer is ERR_LEASE_NOT_FOUND, once the lease is revoked.
 *   else:  the result has granted_ttl_s, and in ttl_s the time that is left, rounded down. ttl_s is 0 if the lease has
 *          expired and isn't revoked yet.
 */
struct kv_lease_request {
    uint64_t lease;
    bool renew;
};

/* The answer to a command, if it is more than numbers. The outcome owns references to the records. */
struct kv_outcome {
    struct arena arena;
    struct txn_response response;
    struct bytes text; /* in the arena; used for answers that the host gives itself */
};
void kv_outcome_free(struct kv_outcome *outcome); /* may be NULL */

struct kv_result {
    uint64_t request;
    enum error error;        /* ERR_OK with count 0 for a delete that found nothing */
    store_revision revision; /* the store's revision after the command, or at the read */
    uint64_t count;          /* delete, revoke: keys deleted; put: 1 if the key existed before */
    raft_index index;        /* the index of a requested snapshot; `revision` is then the snapshot's */
    int64_t ttl_s;           /* the answer to a kv_lease_request */
    int64_t granted_ttl_s;   /* likewise */
    /* Set for a transaction, or if the previous version was requested, else NULL. A caller that takes it sets it to
       NULL. */
    struct kv_outcome *outcome;
};

/* All zero means that there are none. */
struct kv_results {
    struct kv_result *items;
    uint32_t count, capacity;
};
/* Moves the results since the last call into `results`, and releases the old ones there. */
void kv_drain_results(struct kv *kv, struct kv_results *results);
void kv_results_free(struct kv_results *results);

/* ---- observing what this member has proposed ---- */

struct kv_applied {
    const struct replog_entry *entry;
    const struct command *command; /* NULL for a change of the members */
    enum error error;
    uint64_t change_count; /* keys that were put or deleted; if there are any, they are the store's newest revision */
    bool is_current_incarnation; /* the entry was proposed since the node has started */
    bool lease_was_revoking;     /* a revoke goes on with a lease that has too many keys for one command */
};

/* Both functions are called within a step of the log, and may only read. */
struct kv_observer {
    /* An entry that this member has proposed was applied, whether somebody waits for it or not. */
    void (*applied)(void *user, const struct kv_applied *applied);
    /* The log answers a request with an error. */
    void (*failed)(void *user, const struct replog_response *response);
    void *user;
};
/* The observer is copied. */
void kv_observe(struct kv *kv, const struct kv_observer *observer);

/* ---- reading the state ---- */

const struct store *kv_store(const struct kv *kv);
/* Returns the registry of the store's watchers. The host calls watch_next at the end of each of its turns, and removes
   all watchers before kv_free. */
struct watch_registry *kv_watch_registry(const struct kv *kv);
/* Returns the seed for hash tables whose keys clients choose. The seed differs between members. */
uint64_t kv_hash_seed(const struct kv *kv);

/*
 * A view keeps one revision readable over several steps, for answers that take more than one step. A reader that is too
 * slow loses its view: when the view holds back more than KV_VIEW_BYTES_MAX of compacted history, or when a leader's
 * snapshot replaces the state.
 */
#define KV_VIEW_BYTES_MAX (64ull * 1024 * 1024)

struct kv_view {
    store_revision revision;
    uint32_t pin, store_number;
    uint64_t compacted_bytes; /* the view holds back no memory until store_compacted_bytes exceeds this */
};
/* The revision must be readable now. */
void kv_view_open(struct kv *kv, store_revision revision, struct kv_view *out);
/* Returns the store, in which the view's revision is readable during this step. Returns NULL if the view is lost. */
const struct store *kv_view_store(const struct kv *kv, const struct kv_view *view);
/* Needed for a lost view, too. */
void kv_view_close(struct kv *kv, const struct kv_view *view);

/* Judges the times of revisions by this member's present `wall_clock`. The result is valid until the next step of the log. */
void kv_timeline(const struct kv *kv, time_ns wall_clock, struct timeline *out);
const struct alarms *kv_alarms(const struct kv *kv);
const struct backup_registry *kv_backups(const struct kv *kv);
/* Read-only for callers, except that permissions.c notes denials there. Borrowed until the next step of the log. */
struct users *kv_users(const struct kv *kv);
/* Checks whether the caller may propose this entry, and notes the caller's user in it, which may replace *entry. Sets
   *work for replog_event. Returns errors like users_check, and ERR_TOO_MANY_LEASES or ERR_QUOTA if the caller has used
   up its share. These shares aren't checked again when the entry is applied. */
enum error kv_admit(const struct kv *kv, const struct caller *caller, struct entry **entry, uint64_t *work);
/* The requester of an event (replog/replog.h) is the caller's user, or REPLOG_ANONYMOUS, which is no user's number. */
uint64_t kv_requester(const struct caller *caller);
/* Returns a caller whose denials aren't logged. */
struct caller kv_caller_of(uint64_t requester);
/* Returns true while memory of compacted versions is still being freed, a few slices in each turn. */
bool kv_is_compacting(const struct kv *kv);
/* Returns an id for a new lease: positive, and practically unique for each `count` while this member runs. All ids have
   16 hexadecimal or 19 decimal digits, so that people and programs can tell the two notations apart. */
#define KV_NEW_LEASE_ID_MIN (1ull << 62)
uint64_t kv_new_lease_id(const struct kv *kv, uint64_t count);

struct kv_status {
    uint64_t history_bytes_budget;
    uint64_t early_compactions;              /* compactions that the budget forced early while this member led */
    uint64_t leases_expired, leases_renewed; /* while this member led */
};
void kv_status(const struct kv *kv, struct kv_status *out);

#endif
