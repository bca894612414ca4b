/*
 * kv_internal.h - the state of the key-value machine. Only the files of this folder use it.
 *
 *     kv_machine.c       creation, and the table of functions for the log
 *     apply_command.c    decides who may propose a command
 *     apply_command.c    applies commands to the store
 *     lease_requests.c   renewals of leases, and requests for their remaining time
 *     lessor.c           expires leases, on the leader
 *     retention.c        how long history is kept: compaction, its budget, and the quota
 *     kv_snapshot.c      makes and loads snapshots
 *     kv.c    keeps revisions readable
 *     kv.c               results, and functions that read the state
 *
 * Files call only files further down in this list.
 */
#ifndef CORACLE_KV_KV_INTERNAL_H
#define CORACLE_KV_KV_INTERNAL_H

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/shares.h"
#include "kv/kv.h"
#include "kv/lease_queue.h"
#include "store/store_snapshot.h"

enum lease_request_state {
    LEASE_DONE,          /* a free slot */
    LEASE_CONFIRMING,    /* waits for the barrier that confirms that this member leads */
    LEASE_UNSENT,        /* no leader is known, or it refused; tried again soon */
    LEASE_FORWARDED,     /* sent to the leader */
    LEASE_UNTIL_APPLIED, /* the leader has answered; waits until this member has applied what the leader had */
    LEASE_UNTIL_RESET,   /* on the leader: waits until the log has reset the lease's remaining time */
    LEASE_UNTIL_REVOKED, /* on the leader: the lease has expired; waits until it is revoked */
};

/* A renewal may be repeated without harm. So the request is sent again until it is answered. */
struct lease_request {
    enum lease_request_state state;
    bool renew;       /* false: asks for the lease's remaining time */
    uint64_t request; /* the host's number for a request of its own client */
    uint64_t owner;   /* see replog_request; 0 for a request of another member */
    /* 0 for a request of this member's client. Else the member that sent it, with its context and incarnation: */
    member_id from;
    uint64_t context;
    uint64_t incarnation;
    uint64_t lease;
    uint64_t requester; /* see kv_requester; 0: the member that sent the request has judged it */
    time_ns deadline;
    raft_index index; /* UNTIL_APPLIED, UNTIL_RESET: waits until this index is applied; 0 if nothing is proposed yet */
    enum error error; /* UNTIL_APPLIED: the leader's answer */
    int64_t ttl_s, granted_ttl_s;
};

/* Sorted by sequence number: items[i] has first_sequence + i. The items before `head` are done. */
struct lease_requests {
    struct lease_request *items;
    uint32_t head, count, capacity;
    uint64_t first_sequence;
    uint32_t own_count, peer_count; /* requests that aren't done, of own clients and of other members */
    struct shares shares;           /* the own clients' requests that aren't done, by owner */
    uint32_t awaiting_apply_count;  /* how many of them are in a state UNTIL_… */
    time_ns deadline;               /* not after the earliest deadline of any request; TIME_NS_NEVER if there is none */
    time_ns retry_at;               /* when the UNSENT requests are tried again; TIME_NS_NEVER if there are none */
};

/* See lessor.h, Limits. */
#define LESSOR_REVOKES_IN_FLIGHT_MAX 1024u

struct proposed_revoke {
    uint64_t lease;
    raft_index index;
};

struct lessor {
    bool leads;     /* this member leads, and the leases have deadlines */
    raft_term term; /* the term in which it leads, or led last */
    time_ns since;
    struct lease_queue queue;
    struct proposed_revoke revokes[LESSOR_REVOKES_IN_FLIGHT_MAX]; /* a ring buffer */
    uint32_t revokes_first, revoke_count;
    struct buffer resets;          /* checkpoints with 0, which are proposed at the end of the turn */
    raft_index batch_index;        /* of the last batch of checkpoints; 0 if there is none */
    raft_index reset_index;        /* of the last resets; 0 if there are none */
    raft_index checkpoint_applied; /* the last checkpoint or reset that took effect */
    bool blocked;                  /* too much is under way: nothing is proposed until more is applied */
    time_ns retry_at;              /* when to propose again after a refusal */
    uint64_t expired, renewed;     /* for metrics */
};

/* History may be kept longer than necessary, by up to 1/(RETENTION_SAMPLES - 2) of its age. */
#define RETENTION_SAMPLES 64u

/* `revision` was the newest one at the time `at`. */
struct retention_sample {
    time_ns at;
    store_revision revision;
};

struct kv_retention {
    /* A ring buffer. Only the first mark may be older than the age that is kept. */
    struct retention_sample samples[RETENTION_SAMPLES];
    uint32_t first, count;
    time_ns revisions_due;       /* when the number of revisions is checked next */
    raft_index compaction_index; /* of the last compaction that this member proposed */
    raft_index budget_index;     /* of the last budget that this member proposed */
    uint64_t early_count;        /* compactions before the promised time, which the budget forced */
    time_ns quiet_until;         /* until then, early compactions aren't logged again */
};

/* The state of log_clock.c. All zero means that nothing is known. */
struct log_clock {
    time_ns own_offset; /* of this member's wall clock; 0 if the host has none */

    bool has_log_offset;
    time_ns log_offset; /* of the clock behind the last COMMAND_CLOCK that was applied */

    /* The last COMMAND_CLOCK that this member proposed */
    raft_term proposed_term;
    int64_t proposed_second;
    time_ns proposed_offset;

    /* What tells a fresh entry from one of a backlog */
    member_id leader;
    time_ns last_contact; /* when this member last worked while it knew `leader` */
    time_ns quiet_since;  /* the last COMMAND_CLOCK, or soon after the begin of uninterrupted contact */
};

struct kv {
    struct kv_config config;
    struct logger *logger;
    struct replog *replog;
    const struct replog_current *time;         /* owned by the log */
    const struct replog_config *replog_config; /* owned by the log */
    struct kv_results results;
    struct kv_observer observer; /* all zero if there is none */

    struct store *store;
    struct watch_registry *watch_registry; /* watches the store */
    uint32_t store_number;                 /* grows when a loaded store replaces this one */
    struct content_scrub scrub;
    struct alarms alarms;
    raft_index alarm_index; /* of the last alarm that this member proposed */
    uint64_t disarmed_at;   /* the store's change count when NO_SPACE was last disarmed; UINT64_MAX if it never was */
    struct users *users;
    struct backup_registry backups;

    /* Times */
    struct revision_times times;
    struct log_clock clock;

    struct arena command_arena; /* holds the operations of a decoded transaction, until the next one is decoded */

    /* Leases */
    struct shares lease_shares; /* the number of leases by owner: a hash of caller_owner; 0 if a snapshot had them */
    struct lessor lessor;
    struct lease_requests lease_requests;
    raft_index leases_applied_index; /* the applied index at the last settle */

    /* Compaction */
    struct kv_retention retention;
    uint64_t changes_seen;   /* the store's change count at the last turn */
    bool compaction_pending; /* there is memory left to free */
    bool compaction_held;    /* some memory can't be freed until watchers have received its changes */

    /* Snapshots */
    struct store_snapshot_writer snapshot_writer;
    struct buffer snapshot_leases;  /* the leases at the snapshot's index, as far as they aren't written yet */
    struct buffer snapshot_scrub;   /* the scrub's state at the snapshot's index */
    struct buffer snapshot_alarms;  /* the alarms at that index */
    struct buffer snapshot_users;   /* the users at that index, as far as they aren't written yet */
    struct buffer snapshot_times;   /* likewise */
    struct buffer snapshot_backups; /* the backup registry at that index */
    struct buffer snapshot_secret;  /* the token secret at that index */
    struct buffer snapshot_scratch;

    /* A snapshot that is being loaded, while the old state still serves */
    struct store *load_store;
    struct store_loader *loader;
    struct content_scrub load_scrub;
    bool load_scrub_seen;
    struct alarms load_alarms;
    struct buffer load_users_chunks;
    struct revision_times load_times;
    struct backup_registry load_backups;
    struct buffer load_secret;
    struct users *load_users;
};

/* The result's outcome is moved. */
void kv_add_result(struct kv *kv, const struct kv_result *result);
/* Proposes a command of this member's own, as the leader. The entry's index is in effects->raft.proposed_index. */
enum error kv_propose(struct kv *kv, const struct command *command, struct replog_effects *effects);

/* ---- apply_command.c ---- */
/* These functions are described at struct replog_machine. */
uint64_t apply_command_cost(const void *machine, const void *decoded);
void apply_prefetch(const void *machine, const struct entry *const *entries, unsigned count);
uint64_t apply_entry(void *machine, struct replog_entry *entry);
/* Returns true if the lease was revoked and all of its keys are deleted. */
bool apply_revoke_is_complete(const void *machine, uint64_t lease);

/* ---- retention.c ---- */
/* Work at the end of a turn. Each member frees a slice of the memory of compacted versions. A leader that may serve also
   proposes compactions, the budget, and the alarm NO_SPACE. */
void retention_flush(struct kv *kv, struct replog_effects *effects);

/* ---- log_clock.c ---- */
/* For a leader, before it proposes a command that may change keys: proposes the time if this is a new second. */
void log_clock_precede_change(struct kv *kv, struct replog_effects *effects);
/* For each loop iteration. A leader proposes a step at once, so that it isn't lost if no change follows. */
void log_clock_flush(struct kv *kv, struct replog_effects *effects);
/* Applies COMMAND_CLOCK. */
void log_clock_apply(struct kv *kv, struct clock_reading reading);
/* Forgets the estimate, because a snapshot has replaced entries that may have changed the clock. */
void log_clock_reset(struct kv *kv);

/* ---- lessor.c ---- */
/* Returns true if the lessor must stop, because this member no longer leads, or leads in another term. */
bool lessor_is_deposed(const struct kv *kv, const struct raft_status *status);
/* Starts the lessor if this member leads, and has applied what earlier leaders proposed. */
void lessor_try_start(struct kv *kv, const struct raft_status *status);
/* Drops all deadlines. If this member still leads, the leases get new ones. */
void lessor_stop(struct kv *kv);
/* Proposes the resets that renewals need. Returns false if there are none. *error says whether they were refused. */
bool lessor_propose_resets(struct kv *kv, enum error *error, struct replog_effects *effects);
/* Proposes a slice of what is due. Called at the end of a turn. */
void lessor_flush(struct kv *kv, struct replog_effects *effects);
/* Called when more entries are applied. */
void lessor_after_apply(struct kv *kv);
/* Called when these commands are applied; lessor_revoking before the lease is revoked, and lessor_revoked after it. */
void lessor_granted(struct kv *kv, uint64_t id);
void lessor_revoking(struct kv *kv, uint64_t id);
void lessor_revoked(struct kv *kv, uint64_t id);
void lessor_checkpointed(struct kv *kv, uint64_t id);
/* Only while this member leads: */
bool lessor_has_expired(const struct kv *kv, const struct lease *lease);
/* Gives the lease its whole TTL again. The lease must not have expired. */
void lessor_extend(struct kv *kv, struct lease *lease);
/* Returns true if the log must forget a checkpoint before the renewal may be acknowledged. The renewal then waits until
   *index is applied; 0 means that the index is known only at the end of the turn. */
bool lessor_needs_reset(struct kv *kv, struct lease *lease, raft_index *index);
int64_t lessor_left_s(const struct kv *kv, const struct lease *lease);
time_ns lessor_deadline(const struct kv *kv);
void lessor_free(struct kv *kv);

/* ---- lease_requests.c ---- */
void lease_requests_add(void *machine, const struct replog_request *submitted, struct replog_effects *effects);
void lease_requests_on_message(struct kv *kv, const struct peer_message *message, struct replog_effects *effects);
void lease_requests_on_reply(struct kv *kv, const struct peer_message *message, struct replog_effects *effects);
/* Receives the result of a read barrier. If `leads` is true, this member was the leader after the request arrived, and
   has applied everything that was committed by then. Otherwise the barrier failed, and the request is retried. */
void lease_requests_leadership_checked(void *machine, uint64_t sequence, bool leads, struct replog_effects *effects);
/* Proposes the resets for which renewals wait. Called at the end of a turn. */
void lease_requests_propose_resets(struct kv *kv, struct replog_effects *effects);
/* Called when more entries are applied. */
void lease_requests_after_apply(struct kv *kv, struct replog_effects *effects);
/* Sends the requests to the leader again, if there is one, because earlier messages may be lost. */
void lease_requests_resend(void *machine, struct replog_effects *effects);
/* Starts or stops the lessor when leadership begins or ends. Called with the current raft status before anything that
   depends on it. */
void lease_requests_track_leadership(struct kv *kv, const struct raft_status *status, struct replog_effects *effects);
/* Stops the lessor, and asks the next leader what waited for it. */
void lease_requests_deposed(void *machine, struct replog_effects *effects);
void lease_requests_expire(void *machine, struct replog_effects *effects);
void lease_requests_reject_all(void *machine, enum error error, struct replog_effects *effects);
time_ns lease_requests_deadline(const struct kv *kv);
void lease_requests_free(struct kv *kv);

/* ---- kv_snapshot.c: described at struct replog_machine ---- */
void kv_snapshot_begin(void *machine, struct snapshot_header *header);
void kv_snapshot_next(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done);
void kv_snapshot_end(void *machine);
void kv_load_begin(void *machine, const struct snapshot_header *header);
enum error kv_load_chunk(void *machine, uint8_t type, struct bytes payload);
enum error kv_load_finish(void *machine);
void kv_load_commit(void *machine);
void kv_load_abort(void *machine);

#endif
