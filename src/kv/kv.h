/*
 * kv.h - the key-value store as a replicated state machine (replog/core/replog.h), with leases, users, alarms and history
 * retention.
 *
 * Each member has one struct kv, which the replicated log calls through kv_machine. The *host* is the code that runs
 * the state machine and serves clients. Responses for its clients are queued as results (kv_drain_results). For a
 * linearizable read, the host submits a REPLOG_READ event, and reads kv_store() as soon as the result arrives.
 */
#ifndef CORACLE_KV_KV_H
#define CORACLE_KV_KV_H

#include "kv/alarms.h"
#include "kv/command.h"
#include "kv/content_scrub.h"
#include "kv/permissions.h"
#include "kv/revision_times.h"
#include "replog/core/replog.h"
#include "store/txn_evaluation.h"
#include "store/watch_registry.h"

/* The memory budget for history in a new cluster. It applies until all members have reported their configured budgets
   (retention.h). */
#define KV_HISTORY_BYTES_BUDGET (32ull * 1024 * 1024)

/* The default limit on the work of applying entries between two timer ticks, measured in store keys visited. That much
   work takes about 10 ms. */
#define KV_APPLY_VISITS_MAX TXN_VISITS_MAX

struct memory_measurement {
    uint64_t limit_bytes;    /* of this process; above 0 */
    uint64_t overflow_bytes; /* what it has allocated on the disk instead (base/mem.h), rounded down to MiB */
};

/* The host's side of memory_policy.h. The callbacks also run during startup. */
struct kv_memory_host {
    struct memory_measurement (*measure)(void *user); /* called once a second; NULL if there is no limit */
    void (*release)(void *user);                      /* returns freed memory to the system; may be NULL */
    void *user;
};

struct kv_config {
    uint64_t snapshot_step_bytes;     /* approximate bytes written per snapshot step; 0 for the default */
    uint64_t quota_bytes;             /* see quota.h; 0 for no limit */
    bool compresses;                  /* see store_set_compression */
    time_ns history_age;              /* the leader compacts history older than this (retention.h); 0 if unset */
    store_revision history_revisions; /* the leader keeps only this many revisions; 0 if unset */
    struct kv_memory_host memory;
    /* The limits of the content scrub. They must be the same on all members. Loading a snapshot replaces them with the
       limits stored in that snapshot. */
    struct content_scrub_limits content_scrub;
};

struct kv;

/* Creates the state machine. The config is copied, and the logger is borrowed. The store is created only when the state
   machine is passed to replog_new. The state machine must outlive that replog. */
struct kv *kv_new(const struct kv_config *config, struct logger *logger);
void kv_free(struct kv *kv);

/* Reports that the wall clock read `wall_clock` at the monotonic time `now`. Call this about once a second, because the
   wall clock can jump. If it is never called, revisions get no timestamps. */
void kv_set_clock(struct kv *kv, time_ns wall_clock, time_ns now);

/* The callbacks for replog_new. Their `machine` argument is a struct kv. */
extern const struct replog_machine kv_machine;

/*
 * The payload of a REPLOG_MACHINE_REQUEST event. It fails with ERR_LEASE_NOT_FOUND if the lease doesn't exist.
 *
 * - With `renew` (etcd's LeaseKeepAlive), the lease gets its full TTL again, which is returned in both ttl_s and
 *   granted_ttl_s. For an expired lease, ERR_LEASE_NOT_FOUND is returned once it has been revoked.
 * - Without it (etcd's LeaseTimeToLive), ttl_s is the remaining TTL, rounded down. It is 0 if the lease has expired but
 *   isn't revoked yet.
 */
struct kv_lease_request {
    uint64_t lease;
    bool renew;
};

/* The part of a command's response that doesn't fit into struct kv_result. It holds references to the store records in
   `response`. */
struct kv_outcome {
    struct arena arena;
    struct txn_response response;
    struct bytes
        text; /* allocated in `arena`; the body of a response that the server builds itself, or an error message */
};
void kv_outcome_free(struct kv_outcome *outcome); /* may be NULL */

struct kv_result {
    uint64_t request;
    enum error error;        /* a delete that found no key yields ERR_OK, with count 0 */
    store_revision revision; /* the store's revision after the command, or at the read */
    uint64_t count;          /* delete, revoke: keys deleted; put: 1 if the key existed before */
    raft_index index; /* for a snapshot request: the snapshot's log index; `revision` is then the snapshot's revision */
    int64_t ttl_s;    /* kv_lease_request: the remaining TTL */
    int64_t granted_ttl_s; /* kv_lease_request: the granted TTL */
    /* Set for a transaction, if the client requested a key's previous version, and with ERR_PREFIX_QUOTA; otherwise
       NULL. To take ownership of the outcome, the caller sets this field to NULL. */
    struct kv_outcome *outcome;
};

/* A zeroed struct is an empty list. */
struct kv_results {
    struct kv_result *items;
    uint32_t count, capacity;
};
/* Frees the previous contents of `results`, and moves all queued results into it. */
void kv_drain_results(struct kv *kv, struct kv_results *results);
void kv_results_free(struct kv_results *results);

/* Returns the outcome of the entry that was applied last. It is for tools that apply entries without a client. */
enum error kv_last_error(const struct kv *kv);

/* ---- observing the commands that this member has proposed ---- */

struct kv_applied {
    const struct replog_entry *entry;
    const struct command *command; /* NULL for a membership change */
    enum error error;
    uint64_t change_count; /* number of keys put or deleted; if not 0, these changes are the store's newest revision */
    bool is_current_incarnation; /* proposed since this process started */
    /* The command continues an earlier lease revoke that didn't delete all of the lease's keys. */
    bool lease_was_revoking;
};

/* Both callbacks are called from inside replog_step, so they must not modify the replicated log. */
struct kv_observer {
    /* An entry that this member proposed was applied, whether or not a client is still waiting for it. */
    void (*applied)(void *user, const struct kv_applied *applied);
    /* Called when the replicated log completes a request with an error. */
    void (*failed)(void *user, const struct replog_response *response);
    void *user;
};
/* The observer is copied. */
void kv_observe(struct kv *kv, const struct kv_observer *observer);

/* ---- reading the state ---- */

/* While replog_current.released is set, the store is a placeholder that has only its revisions. The caller must then
   neither serve data from it nor call watch_next. Watchers keep their positions, and may be added and removed. */
const struct store *kv_store(const struct kv *kv);
/* Changes whenever another store takes the place of that one, as when a snapshot is loaded. */
uint64_t kv_store_number(const struct kv *kv);
/* Returns the watch registry. The caller must call watch_next at the end of each loop iteration, and must remove all
   watchers before kv_free. */
struct watch_registry *kv_watch_registry(const struct kv *kv);
/* Returns the seed for hash tables whose keys clients choose. The seed differs between members. */
uint64_t kv_hash_seed(const struct kv *kv);

/* Compressed sizes depend on the content of values. So clients see them only in these units
   (docs/design/security.md). */
#define KV_COMPRESSED_UNIT_BYTES (UINT64_C(1) << 20)
/* Returns an estimate of the size of a snapshot of the present state, which clients may see. */
uint64_t kv_snapshot_estimate_bytes(const struct kv *kv);
/* Returns the size of the state that decides when a snapshot is due (replog_config.snapshot_state_percent): the
   uncompressed size, but at most twice the compressed one. Clients may see it. */
uint64_t kv_state_bytes(const struct kv *kv);

/*
 * A view keeps one revision readable, for a response that is produced in several steps. A view becomes invalid, and
 * stops retaining anything, in two cases: it keeps more than KV_VIEW_BYTES_MAX of compacted history from being freed,
 * or a snapshot from the leader replaces the store.
 */
#define KV_VIEW_BYTES_MAX (64ull * 1024 * 1024)

struct kv_view {
    store_revision revision;
    uint32_t slot; /* the index in the state machine's table of views */
};
/* Opens a view. The revision must be readable. */
void kv_view_open(struct kv *kv, store_revision revision, struct kv_view *out);
/* Returns the store, or NULL if the view has become invalid. The view's revision is readable in that store until the
   next replog_step. */
const struct store *kv_view_store(const struct kv *kv, const struct kv_view *view);
/* Closes a view. Must also be called for an invalid one. */
void kv_view_close(struct kv *kv, const struct kv_view *view);

/* Builds the mapping between wall-clock times and revisions (revision_times.h). Recorded timestamps are checked against
   `wall_clock`, this member's current time. *out is valid until the next replog_step. */
void kv_timeline(const struct kv *kv, time_ns wall_clock, struct timeline *out);
const struct alarms *kv_alarms(const struct kv *kv);
const struct backup_registry *kv_backups(const struct kv *kv);
const struct prefix_quotas *kv_prefix_quotas(const struct kv *kv);
/* Returns true if the state comes from a restore, and its revision hasn't jumped yet (store_jump). Members are restored
   at different times, so only their first leader can choose the revision. The host must serve no data until then. */
bool kv_awaits_jump(const struct kv *kv);
/* Returns the users and roles. The pointer is valid until the next replog_step. It isn't const, because permission
   checks update a cache and record denials. */
struct users *kv_users(const struct kv *kv);
/* Checks whether the caller may propose the entry, and stores the caller's user ID in the entry. To do so, it may
   replace *entry with a new one. Sets *work to the estimated cost of applying the entry, in store keys visited. Errors:
   those of permissions_check_command and quota_check_caller, and ERR_TOO_LARGE. */
enum error kv_prepare_proposal(const struct kv *kv, const struct caller *caller, struct entry **entry, uint64_t *work);
/* Returns the value for the `requester` field of a request to the replicated log (replog/core/replog.h): the caller's user
   ID, or REPLOG_ANONYMOUS if the caller has no user. */
uint64_t kv_requester(const struct caller *caller);
/* The inverse of kv_requester. If the returned caller is denied a permission, the denial isn't logged. */
struct caller kv_caller_of(uint64_t requester);
/* Returns true if the transaction would copy or scan too many stored bytes (txn_stored_bytes). That depends on this
   member's memory, so it is decided before the entry is appended, and never when it is applied. */
bool kv_txn_is_too_expensive(const struct kv *kv, const struct txn *txn);
/* Returns true while the memory of compacted key versions is still being freed. Each loop iteration frees some of
   it. */
bool kv_is_compacting(const struct kv *kv);
/* kv_new_lease_id returns an ID for a new lease, which is at least KV_NEW_LEASE_ID_MIN. The ID is positive, and
   practically unique for each combination of member, process start and `count`. Every ID has 16 digits in hexadecimal
   and 19 in decimal, so the number of digits shows which notation was used. */
#define KV_NEW_LEASE_ID_MIN (1ull << 62)
uint64_t kv_new_lease_id(const struct kv *kv, uint64_t count);

/* What sets a member's limit for history (retention.h). The numbers are sent to peers. */
enum history_bound { HISTORY_BOUND_UNKNOWN, HISTORY_BOUND_SETTINGS, HISTORY_BOUND_MEMORY, HISTORY_BOUND_DISK };

struct kv_status {
    uint64_t history_bytes_budget;
    uint64_t early_compactions;              /* compactions that this member's limit for history has forced */
    enum history_bound early_bound;          /* the cause of the last one */
    uint64_t prefix_quota_rejections;        /* commands that this process has applied and rejected */
    uint64_t leases_expired, leases_renewed; /* counted on the leader */
    /* The member's memory limit, the size of its store (memory_policy.h), and what has overflowed to the disk. The sizes
       are rounded down to MiB, because they depend on how well values compress. All are 0 if there is no limit. */
    uint64_t memory_limit_bytes, memory_used_bytes, memory_overflow_bytes;
    bool memory_is_full;
};
struct kv_status kv_status(const struct kv *kv);
/* Returns the value of store_logical_bytes at which writes would be rejected: `quota_bytes` (0 for none), or less if memory would
   be full earlier, with data that compresses like the present data. Returns 0 if there is no limit. Clients may see it. */
uint64_t kv_capacity_bytes(const struct kv *kv, uint64_t quota_bytes);

/* Aborts unless the state is consistent, including the store. For tests; it takes a bounded time. */
void kv_check_invariants(const struct kv *kv);

#endif
