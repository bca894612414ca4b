/*
 * kv_internal.h - the definition of struct kv, and the functions that the files of src/kv share.
 *
 *     kv_invariants.c    what is true between two events
 *     kv_machine.c       creation, and the callbacks for the replicated log
 *     kv_snapshot.c      writes and loads snapshots
 *     kv_proposal.c      checks commands before they enter the log
 *     apply_command.c    applies commands
 *     lease_requests.c   lease renewals and time-to-live requests
 *     lessor.c           expires leases, on the leader
 *     retention.c        automatic compaction, and the history budget
 *     quota.c            the storage quota
 *     memory_policy.c    keeps the store within memory
 *     log_clock.c        records the leader's wall clock in the log
 *     kv.c               results, views and accessors
 *
 * A file calls only files further down in this list.
 */
#ifndef CORACLE_KV_KV_INTERNAL_H
#define CORACLE_KV_KV_INTERNAL_H

#include <sys/queue.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/shares.h"
#include "base/timer.h"
#include "kv/kv.h"
#include "kv/lease_queue.h"
#include "store/store_snapshot.h"

enum lease_request_state {
    LEASE_DONE,          /* a free slot */
    LEASE_CONFIRMING,    /* waits for a quorum to confirm that this member is still the leader */
    LEASE_UNSENT,        /* no leader is known, or the recipient wasn't the leader; retried soon */
    LEASE_FORWARDED,     /* sent to the leader */
    LEASE_UNTIL_APPLIED, /* the leader has replied; waits until this member reaches the leader's applied index */
    LEASE_UNTIL_RESET,   /* on the leader: waits for the log entry that restores the full TTL */
    LEASE_UNTIL_REVOKED, /* on the leader: the lease has expired; waits until it is revoked */
};

/* A renewal or time-to-live request in flight. Both are idempotent, so they are resent until a reply arrives. */
struct lease_request {
    enum lease_request_state state;
    bool renew;           /* false for a time-to-live request */
    bool waits_for_ready; /* as in struct replog_request */
    uint64_t request;     /* for a local client: the request ID to report in struct kv_result */
    uint64_t owner;       /* the user or client host whose request limit is charged; 0 for a forwarded request */
    /* `from` is the member that forwarded the request, or 0 if the client is local. The reply to a forwarding member
       echoes `peer_sequence` and `incarnation`. */
    member_id from;
    uint64_t peer_sequence;
    uint64_t incarnation;
    uint64_t lease;
    /* The requesting user (kv_requester); 0 if the forwarding member has already authorized the request. */
    uint64_t requester;
    time_ns deadline;
    /* In LEASE_UNTIL_APPLIED and LEASE_UNTIL_RESET: the request waits until this log index is applied. In
       LEASE_UNTIL_RESET, it is 0 until the entry that restores the lease's full TTL has been proposed. */
    raft_index index;
    enum error error; /* in LEASE_UNTIL_APPLIED: the result that the leader sent */
    int64_t ttl_s, granted_ttl_s;
};

/* A queue in which items[i] has the sequence number first_sequence + i. All items before `head` are done. */
struct lease_requests {
    struct lease_request *items;
    uint32_t head, count, capacity;
    uint64_t first_sequence;
    uint32_t own_count, peer_count; /* pending requests of local clients and of other members */
    struct shares shares;           /* pending requests of local clients, by owner */
    uint32_t awaiting_apply_count;  /* requests in a LEASE_UNTIL_… state */
    time_ns deadline;               /* a lower bound on the deadlines of the pending requests */
    struct timer retry;             /* for the UNSENT requests */
};

/* See "Limits" in lessor.h. */
#define LESSOR_REVOKES_IN_FLIGHT_MAX 1024u

struct proposed_revoke {
    uint64_t lease;
    raft_index index;
};

struct lessor {
    bool leads;     /* the lessor is running, so leases have deadlines */
    raft_term term; /* the term in which the lessor runs, or last ran */
    time_ns since;
    struct lease_queue queue;
    struct proposed_revoke revokes[LESSOR_REVOKES_IN_FLIGHT_MAX]; /* a ring buffer */
    uint32_t revokes_first, revoke_count;
    struct buffer resets;   /* checkpoints that restore a lease's full TTL; proposed at the end of the loop iteration */
    raft_index batch_index; /* log index of the last proposed lease checkpoints; 0 if none */
    raft_index reset_index; /* log index at which `resets` was last proposed; 0 if never */
    raft_index checkpoint_applied; /* log index of the last lease checkpoint command that took effect */
    bool blocked;                  /* too many proposals are in flight; wait until more entries are applied */
    struct timer backoff;          /* after a rejected proposal */
    uint64_t expired, renewed;     /* for metrics */
};

/* The number of (time, revision) samples used to measure the age of history. Ages are only as precise as the samples,
   so history might be kept longer than configured, by up to 1/(RETENTION_SAMPLES - 2) of the configured age. */
#define RETENTION_SAMPLES 64u

/* `revision` was the current revision at the monotonic time `at`. */
struct retention_sample {
    time_ns at;
    store_revision revision;
};

struct kv_retention {
    /* A ring buffer, oldest sample first. Only the first sample may be older than the time for which history is
       retained. */
    struct retention_sample samples[RETENTION_SAMPLES];
    uint32_t first, count;
    struct timer due;            /* when history_age or history_revisions is next enforced */
    uint64_t left_bytes;         /* the history that the last compaction left; 0 if none was applied since the start */
    raft_index compaction_index; /* log index of the last compaction that this member proposed */
    raft_index budget_index;     /* log index of the last history budget that this member proposed */
    store_revision wanted;       /* the compaction that this member asks the leader for; 0 if none */

    /* A compaction is early if this member's limit forces it before the retention period is over. */
    store_revision early_revision; /* of the one that this member waits for; 0 if none */
    enum history_bound early_bound;
    uint64_t early_count;
    struct timer log_pause; /* early compactions aren't logged again while it runs */
};

/* The state of log_clock.c. A zeroed struct is the initial state. */
struct log_clock {
    time_ns own_offset; /* this member's wall clock minus its monotonic clock; 0 if unknown */

    bool has_log_offset;
    time_ns log_offset; /* the leader's wall clock, as recorded in the log, minus this member's monotonic clock */

    /* The last COMMAND_CLOCK that this member proposed */
    raft_term proposed_term;
    int64_t proposed_second;
    time_ns proposed_offset;
    raft_term jump_term; /* the term in which this member proposed a COMMAND_JUMP */

    /* The fields below tell whether a COMMAND_CLOCK was proposed just now, or is an old entry that this member receives
       while it catches up. Only a fresh entry shows the leader's current time. */
    member_id leader;
    time_ns last_contact; /* when this member's event loop last ran while it followed `leader` */
    /* When the last COMMAND_CLOCK was applied. After contact with a leader begins or resumes, it is instead set to a
       time slightly in the future (BACKLOG_DELAY). */
    time_ns quiet_since;
};

struct memory_policy {
    struct memory_measurement measured;
    struct timer measure_pause, hold_warning_pause;
    uint64_t used_bytes; /* see struct kv_status */

    uint64_t settled_store_bytes; /* when nothing last waited to be freed */
    uint64_t peak_store_bytes;    /* since memory was last returned to the system */
    bool releases_again;          /* once all compacted versions are freed */
};

enum view_state { VIEW_UNUSED, VIEW_PINNED, VIEW_EXPIRED };

struct view_slot {
    enum view_state state;
    store_revision revision;
    uint32_t pin, store_number;
    /* A baseline for store_compacted_bytes. Compacted bytes above this value count against KV_VIEW_BYTES_MAX. */
    uint64_t compacted_bytes;
};

struct kv_views {
    struct view_slot *slots;
    uint32_t count, capacity;
};

/* A snapshot that is being written. Each buffer holds one part of the state, encoded as of the snapshot's log index. A
   buffer shrinks as its contents are written. */
struct kv_snapshot {
    struct store_snapshot_writer keys;
    struct buffer leases, scrub, alarms, users, times, backups, prefix_quotas, secret;
    bool omits_users; /* an empty chunk, which is still to be written, says so */
    store_revision jump_distance;
    struct buffer requested_compaction; /* empty if it equals the compacted revision */
    struct buffer scratch;
};

struct kv {
    struct kv_config config;
    struct logger *logger;
    struct replog *replog;
    const struct replog_current *time;         /* owned by the replog */
    const struct replog_config *replog_config; /* owned by the replog */
    struct kv_results results;
    enum error last_error;       /* of the entry that was applied last */
    struct kv_observer observer; /* all zero if there is none */

    struct store *store;
    struct watch_registry *watch_registry;
    uint32_t store_number; /* incremented when a snapshot replaces the store; invalidates views */
    struct content_scrub scrub;
    struct alarms alarms;
    raft_index alarm_index; /* log index of the last alarm that this member proposed */
    uint64_t disarmed_at;   /* the store's change count when NO_SPACE was last disarmed; UINT64_MAX if it never was */
    struct users *users;
    struct backup_registry backups;
    struct prefix_quotas prefix_quotas;
    uint64_t prefix_quota_rejections; /* for metrics */

    /* Timestamps of revisions */
    struct revision_times times;
    struct log_clock clock;
    store_revision jump_distance; /* for store_jump, while kv_awaits_jump; otherwise 0 */

    struct arena command_arena; /* holds the operations of a decoded transaction, until the next one is decoded */

    /* Leases */
    struct shares lease_shares; /* lease counts by hashed owner; leases from a snapshot have owner 0 */
    struct lessor lessor;
    struct lease_requests lease_requests;
    raft_index leases_applied_index; /* the applied index when the lease code last checked for newly applied entries */

    /* Compaction */
    struct kv_retention retention;
    /* The revision of the last COMMAND_COMPACT that succeeded (retention.h). At most the store's compacted revision. */
    store_revision requested_compaction;
    uint64_t changes_seen;   /* the store's change count at the last loop iteration */
    bool compaction_pending; /* compacted versions remain to be freed */
    bool compaction_held;    /* watchers still need compacted versions, which can't be freed yet */
    struct kv_views views;
    struct memory_policy memory;

    struct kv_snapshot snapshot; /* the one that is being written to the disk */
    bool writes_snapshot;
    LIST_HEAD(, kv_backup) open_backups; /* without those that have expired */

    /* The old store, while it is being freed. `store` is a placeholder from then until kv_load_commit. */
    struct store *released_store;

    /* The snapshot that is being loaded. */
    struct store *load_store;
    struct store_loader *loader;
    struct content_scrub load_scrub;
    bool load_scrub_seen;
    struct alarms load_alarms;
    struct buffer load_users_chunks;
    struct revision_times load_times;
    struct backup_registry load_backups;
    struct prefix_quotas load_prefix_quotas;
    struct buffer load_secret;
    store_revision load_jump_distance;
    store_revision load_requested_compaction;
    struct users *load_users;
};

/* Queues a result until kv_drain_results collects it. Takes ownership of result->outcome. */
void kv_add_result(struct kv *kv, const struct kv_result *result);
/* Leader only. Proposes a command on the cluster's own behalf. While authentication is enabled, the command runs as the
   root user. On success, its log index is in effects->raft.proposed_index. */
enum error kv_propose(struct kv *kv, const struct command *command, struct replog_effects *effects);
/* Unpins the views that have become invalid. Their readers may be stalled, and so might never notice. */
void kv_expire_views(struct kv *kv);

/* ---- kv_proposal.c ---- */

struct replog_cost kv_worst_case(void *machine, const struct entry *entry, uint64_t unapplied_bytes);
enum error kv_check_on_full_disk(void *machine, const struct entry *entry);
enum error kv_before_append(void *machine, const struct entry *entry, struct replog_effects *effects);

/* ---- apply_command.c ---- */
/* Returns true if the command's user has the permissions for it in the applied state. Call it before a check or an
   estimate looks at the command's keys: the member that has authorized the command may have missed a revocation. */
bool apply_is_permitted(const struct kv *kv, const struct command *command);
/* Callbacks; see struct replog_machine. A command's cost is the number of store keys that it visits. */
uint64_t apply_command_cost(const void *machine, const void *decoded);
void apply_prefetch(const void *machine, const struct entry *const *entries, unsigned count);
uint64_t apply_entry(void *machine, struct replog_entry *entry);
/* Returns false while a revoked lease still has keys to delete. */
bool apply_revoke_is_complete(const void *machine, uint64_t lease);

/* ---- retention.c ---- */
/* Called at the end of each loop iteration. Frees a limited number of compacted key versions. On the leader, it also
   proposes compactions, the history budget and the NO_SPACE alarm when they are due. */
void retention_flush(struct kv *kv, struct replog_effects *effects);

/* ---- log_clock.c ---- */
/* Leader only. Called before proposing a command that may change keys. Proposes a COMMAND_CLOCK if a new second has
   begun, if the wall clock has jumped, or if the time since the last COMMAND_CLOCK is unknown (CLOCK_RESTARTED). */
void log_clock_precede_change(struct kv *kv, struct replog_effects *effects);
/* Called at the end of each loop iteration. If the leader's wall clock has been stepped, proposes a COMMAND_CLOCK
   immediately, so that the step is recorded even if no write follows. After a restore, proposes a COMMAND_JUMP. */
void log_clock_flush(struct kv *kv, struct replog_effects *effects);
/* Applies COMMAND_CLOCK. */
void log_clock_apply(struct kv *kv, struct clock_reading reading);
/* Discards this member's estimate of the leader's wall clock. Called after loading a snapshot, because the log entries
   that the snapshot replaces might have recorded a jump of that clock. */
void log_clock_reset(struct kv *kv);

/* ---- lessor.c ---- */
/* Returns true if the lessor must stop, because this member no longer leads, or leads in another term. */
bool lessor_is_deposed(const struct kv *kv, const struct raft_status *status);
/* Starts the lessor if this member is the leader, and has applied an entry of its own term. */
void lessor_try_start(struct kv *kv, const struct raft_status *status);
/* Drops the deadlines of all leases. If this member is still the leader, lessor_try_start assigns new deadlines. */
void lessor_stop(struct kv *kv);
/* Proposes the queued resets, which are checkpoints that restore a lease's full TTL, and sets *error to the result.
   Returns false if no reset is queued. */
bool lessor_propose_resets(struct kv *kv, enum error *error, struct replog_effects *effects);
/* Proposes a bounded number of the lease revokes and checkpoints that are due. Called at the end of each loop
   iteration. */
void lessor_flush(struct kv *kv, struct replog_effects *effects);
/* Called when more entries are applied. */
void lessor_after_apply(struct kv *kv);
/* These hooks are called when a lease grant, revoke or checkpoint is applied. lessor_revoking runs before the store
   revokes the lease, and lessor_revoked afterward. */
void lessor_granted(struct kv *kv, uint64_t id);
void lessor_revoking(struct kv *kv, uint64_t id);
void lessor_revoked(struct kv *kv, uint64_t id);
void lessor_checkpointed(struct kv *kv, uint64_t id);
/* The next four functions require a running lessor. */
bool lessor_has_expired(const struct kv *kv, const struct lease *lease);
/* Extends the lease's deadline to its full TTL from now. The lease must not have expired. */
void lessor_extend(struct kv *kv, struct lease *lease);
/* Returns true if a renewal must wait for a reset: a log entry that replaces the lease's checkpointed TTL with its full
   TTL. Queues that reset if needed. The renewal may be acknowledged once the entry at *index is applied. *index is 0 if
   the reset is still queued; it is then proposed at the end of this loop iteration. */
bool lessor_needs_reset(struct kv *kv, struct lease *lease, raft_index *index);
int64_t lessor_left_s(const struct kv *kv, const struct lease *lease);
time_ns lessor_deadline(const struct kv *kv);
void lessor_free(struct kv *kv);

/* ---- lease_requests.c ---- */
void lease_requests_add(void *machine, const struct replog_request *submitted, struct replog_effects *effects);
void lease_requests_on_message(struct kv *kv, const struct peer_message *message, struct replog_effects *effects);
void lease_requests_on_reply(struct kv *kv, const struct peer_message *message, struct replog_effects *effects);
/* Receives the result of replog_check_leadership for the lease request with this sequence number. If `leads` is true,
   this member was still the leader after the request arrived, and has applied everything that was committed by then.
   Otherwise the request is retried. */
void lease_requests_leadership_checked(void *machine, uint64_t sequence, bool leads, struct replog_effects *effects);
/* Proposes the log entry that restores the full TTL of renewed leases (a reset, see lessor.h). Called at the end of
   each loop iteration. */
void lease_requests_propose_resets(struct kv *kv, struct replog_effects *effects);
/* Called when more entries are applied. */
void lease_requests_after_apply(struct kv *kv, struct replog_effects *effects);
/* Resends pending lease requests to the leader, if one is known, because earlier messages might have been lost. */
void lease_requests_resend(void *machine, struct replog_effects *effects);
/* Starts or stops the lessor to match the Raft status. Must be called before anything that depends on lessor.leads. */
void lease_requests_track_leadership(struct kv *kv, const struct raft_status *status, struct replog_effects *effects);
/* Stops the lessor. Lease requests that were waiting for the lessor are dispatched again, to the current leader. */
void lease_requests_deposed(void *machine, struct replog_effects *effects);
void lease_requests_expire(void *machine, struct replog_effects *effects);
void lease_requests_reject_all(void *machine, enum error error, struct replog_effects *effects);
time_ns lease_requests_deadline(const struct kv *kv);
void lease_requests_free(struct kv *kv);

/* ---- kv_snapshot.c: callbacks; see struct replog_machine ---- */
void kv_snapshot_begin(void *machine, struct snapshot_header *header);
void kv_snapshot_next(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done);
void kv_snapshot_end(void *machine);
/* Lets the backups expire that retain too much history, or all of them if the store is about to be replaced. */
void kv_expire_backups(struct kv *kv, bool all);
void kv_load_begin(void *machine, const struct snapshot_header *header);
enum error kv_load_chunk(void *machine, uint8_t type, struct bytes payload);
enum error kv_load_finish(void *machine);
void kv_load_commit(void *machine);
void kv_load_abort(void *machine);

#endif
