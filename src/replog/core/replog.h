/*
 * replog.h - one member of a replicated log, as a deterministic object: events in, effects out.
 *
 * The log delivers commands, which are opaque bytes, to a state machine on every member, in the same order. The caller
 * provides the state machine as a table of callbacks (struct replog_machine). On top of Raft, this module tracks
 * pending requests, forwards proposals to the leader, serves linearizable reads, schedules snapshots, and detects
 * divergence between members.
 *
 * replog_step consumes one event and appends to a list of effects, which the host executes. It makes no system call and
 * reads no clock. The durability contract and the batching of raft.h apply here too: the host steps REPLOG_FLUSH at the
 * end of each loop iteration.
 *
 *      command:  REPLOG_PROPOSE -> Raft (or PEER_FORWARD to the leader) -> WAL write, appends -> committed -> apply
 *      read:     REPLOG_READ -> queued until the flush -> read index -> applied up to that index -> respond
 *
 * The host identifies each request by an ID of its choice. Each request gets exactly one response, no later than its
 * deadline. Without a leader, a request waits for the next one, so an election delays requests but doesn't fail them. If
 * that lasts, the member becomes unavailable, and the waiting requests fail, unless they wait for ready
 * (availability.c).
 *
 * A command that times out (ERR_TIMEOUT) may still be applied: its outcome is unknown, and it is never retried. A
 * command that is known not to be in any log is retried with a new identity until its deadline, and then fails with
 * ERR_NO_LEADER. Each command is applied at most once, even if its messages are duplicated (dedup.h).
 */
#ifndef CORACLE_REPLOG_CORE_REPLOG_H
#define CORACLE_REPLOG_CORE_REPLOG_H

#include "replog/core/health.h"
#include "replog/files/snapshot_format.h"
#include "replog/raft/raft.h"

/* The maximum number of commands in flight. It is half of DEDUP_WINDOW, the number of recent commands per member for
   which duplicates are detected (dedup.h). */
#define REPLOG_REQUESTS_LIMIT 8192u
/* Expensive commands wait once applying the pending ones could take more than this many loop iterations. This bounds
   how long one client waits behind the expensive commands of others. */
#define REPLOG_QUEUE_ITERATIONS 5u

/* Commands that wait for a leader or for their turn may take at least this much memory (write_budgets.c). */
#define REPLOG_WAITING_BYTES_MIN (16ull * 1024 * 1024)
/* The upper bound of replog_config.requests_max, and the approximate memory of a read in flight. */
#define REPLOG_READS_LIMIT 262144u
#define REPLOG_READ_BYTES 64u

struct replog;
struct replog_effects;

/* ---- the state machine ---- */

/* How short of memory a member is. The state machine defines the thresholds. The numbers are sent to peers. */
enum memory_level {
    MEMORY_OK = 0,
    MEMORY_TIGHT = 1, /* the member shouldn't be given leadership */
    MEMORY_FULL = 2,  /* a leader transfers leadership if a quorum is at MEMORY_OK */
    /* Like MEMORY_FULL for the log. A leader reads a level that it doesn't know as the highest that it knows. */
    MEMORY_EXCEEDED = 3,
};

/* While memory overflows, each key visit may have to wait for the disk. So steps of work are this many times smaller. */
#define MEMORY_OVERFLOW_SLOWDOWN 16u

/* A member reports `level` and `compact_to` to the leader in its acknowledgments. */
struct replog_memory {
    enum memory_level level;
    uint64_t compact_to; /* the state machine's position up to which it asks to discard history; 0 if none */
    bool overflows;      /* a part of the state is on the disk (base/mem.h) */
    /* How much the state has grown only because discarded history isn't freed yet, in percent of the memory limit. It
       must fall even if no entry is applied. */
    uint64_t retained_percent;
};

/* Entries can replace data faster than it is freed, above all while a snapshot is written. So from the first of these
   values of retained_percent, a leader lets commands wait that copy data. From the second, a member applies nothing. */
#define RETAINED_PERCENT_HOLDS_COPIES 25u
#define RETAINED_PERCENT_HOLDS_ALL 100u

/* The log's current time and position. The state machine may read them in any callback. */
struct replog_current {
    time_ns now;        /* the latest timestamp of any event */
    raft_index applied; /* index of the last entry that was applied */
    raft_term applied_term;
    member_id leader;    /* 0 if unknown */
    bool diverged;       /* this member's state differs from the other members', so it serves no requests */
    bool disk_full;      /* as the leader, this member rejects commands that free no space */
    bool disk_exhausted; /* it rejects all commands: the log has only space for elections */
    bool lacks_files;    /* it rejects its clients' commands, and creates no snapshot ('Missing files' in raft.h) */
    /* The largest snapshot.estimate with which the disk wouldn't be tight (host/disk_reserve.h); 0 if unknown. */
    uint64_t disk_state_bytes_max;
    bool unavailable;     /* the host rejects requests that fail fast with replog_unavailable_error */
    bool sheds;           /* this member is slow, so the host should send away the clients that have other endpoints */
    time_ns pause;        /* for how long this process has recently been paused at a time (health.h) */
    time_ns paused_total; /* the sum of its pauses that lasted at least an election timeout */
    /* The state was released (restore.release), and the snapshot that replaces it isn't installed yet. The host must
       serve no data, not even for a read that has succeeded. */
    bool released;
    struct replog_memory memory; /* the last result of replog_machine.check_memory */
};

/* One entry that is being applied. */
struct replog_entry {
    raft_index index;
    uint32_t chain; /* the entry's chained checksum (replog/entry/entry.h) */
    uint64_t hash;  /* the value that `apply` returned for the previous entry */
    /* The command to apply: the output of commands.decode, or the struct entry itself if there is no such callback.
       Borrowed for the call. NULL if the entry doesn't change the state machine: it is a leader's no-op, a membership
       change, a duplicate, or undecodable. */
    const void *command;
    bool unreadable; /* the entry is invalid, so every member skips it */
    bool awaited;    /* a local request is waiting for the result */
    /* The ID of the local request that waits for this command or membership change; 0 if there is none. */
    uint64_t request;
    struct entry_identity identity;      /* who proposed the entry */
    const struct configuration *members; /* the new configuration if this is a membership change, otherwise NULL */
    /* The entry begins a fork (recovery/fork.h), or is a jump ('Suspected' in raft/raft.h). Clients may have seen entries
       that this log lacks. */
    bool is_recovery;
    time_ns recovered_at; /* with is_recovery: the wall clock of the member that appended it */
    /* An output of `apply`. To defer the response, `apply` sets this to a nonzero value of its choice. The response is
       then delivered through `respond`, once commands.is_complete returns true for that value. */
    uint64_t waits_for;
};

struct replog_response {
    uint64_t request;
    enum error error;
    raft_index index; /* REPLOG_WANT_SNAPSHOT: the snapshot's index */
    int64_t position; /* REPLOG_WANT_SNAPSHOT: snapshot_header.position */
    /* Set only if the command's outcome is unknown, as after a timeout. `given_up` is the command's identity, and
       `term` is the only term in which it can have been appended. Otherwise both are zero. */
    struct entry_identity given_up;
    raft_term term;
};

/* The value of replog_request.requester for an unauthenticated client. */
#define REPLOG_ANONYMOUS 1u

/* A client's request. It gets exactly one response, no later than its deadline. */
struct replog_request {
    uint64_t id;      /* chosen by the host, and returned with the response; 0 if no response is wanted */
    time_ns deadline; /* 0: request_timeout from now */
    uint64_t owner;   /* the client that this request counts against in requests_max (base/shares.h); 0 if none */
    /* Identifies the user for authorization. Only the state machine interprets this value. It is forwarded to the
       leader with the request, and is 0 if the leader has nothing to authorize. */
    uint64_t requester;
    bool waits_for_ready; /* it keeps waiting for a leader when the member becomes unavailable */
    union {
        struct {
            struct entry *entry; /* moved; its identity isn't set yet */
            uint64_t work;       /* the command's cost, as commands.cost would return it; 0 if it is small */
        } proposal;              /* REPLOG_PROPOSE */
        const void *payload;     /* REPLOG_MACHINE_REQUEST: defined by the state machine; borrowed */
        member_id target;        /* REPLOG_MOVE_LEADER */
    };
};

/* Returns true if a waiting request is spared when all of them fail with `error`. */
static inline bool replog_request_outlasts(bool waits_for_ready, enum error error)
{
    return waits_for_ready && (error == ERR_NO_LEADER || error == ERR_NOT_READY); /* see replog_unavailable_error */
}

/* An estimate of the size that a snapshot would have. */
struct replog_snapshot_size {
    uint64_t bytes;
    uint64_t bulk_bytes; /* the part in large values, which are replayed from the log as fast as they are loaded */
};

/* Required callbacks that write a snapshot, a few chunks at a time, while entries continue to be applied. */
struct replog_snapshot_callbacks {
    /* Returns the size of the state in bytes, which determines when the next snapshot is due. */
    uint64_t (*state_bytes)(const void *machine);
    /* May be NULL. A snapshot is then due however much the state has grown, and no disk space is kept for it. */
    struct replog_snapshot_size (*estimate)(const void *machine);
    /* Pins the current state, and fills in the state machine's fields of the header. */
    void (*begin)(void *machine, struct snapshot_header *header);
    /* Appends the next chunks to `out`. Sets *done with the last one. */
    void (*next)(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done);
    /* Releases the state that `begin` pinned, whether or not the snapshot is complete. */
    void (*end)(void *machine);
};

/* Callbacks that load a snapshot. They are called in this order: release (only on a running member), begin, chunk (once
   for each chunk), finish, commit. All but `release` are required. */
struct replog_restore_callbacks {
    /* Frees a bounded part of the old state, and is called until it returns true. No entry is applied from the first
       call until `commit`. If this callback is NULL, the old state keeps serving while the snapshot is loaded. */
    bool (*release)(void *machine);
    void (*begin)(void *machine, const struct snapshot_header *header);
    enum error (*chunk)(void *machine, uint8_t type, struct bytes payload);
    /* Validates the restored state. Returns ERR_OK or ERR_CORRUPT_FILE. */
    enum error (*finish)(void *machine);
    /* Replaces the old state with the restored one. */
    void (*commit)(void *machine);
    /* Discards the restored state. May be called at any point between begin and commit. */
    void (*abort)(void *machine);
};

struct replog_cost {
    uint64_t work;         /* in the units of replog_config.apply_work_max */
    uint64_t growth_bytes; /* what the state gains, beyond the size of the entry */
};

/* Optional callbacks, for a state machine whose commands have an encoding to validate, or differ in cost. */
struct replog_command_callbacks {
    /* Called on the leader before a command is appended. An error rejects the command, and is its response;
       ERR_BAD_REQUEST means that no member could decode it. If the callback proposes commands of its own, they are
       appended before `entry`. */
    enum error (*before_append)(void *machine, const struct entry *entry, struct replog_effects *effects);
    /* Called on the leader while disks are full. Returns ERR_OK if the command may use the space that the log keeps as a
       way out (host/disk_reserve.h). An error rejects the command. If this callback is NULL, all get ERR_NO_SPACE. */
    enum error (*check_on_full_disk)(void *machine, const struct entry *entry);
    /* Announces the entries that will be applied next, in order, so that the memory they need can be prefetched. */
    void (*prefetch)(const void *machine, const struct entry *const *entries, unsigned count);
    /* Decodes a committed entry into `command`. That buffer has decoded_bytes bytes, belongs to the replicated log, and
       is later passed to `cost` and `apply`. Returns false if the entry is invalid; every member then skips it. */
    bool (*decode)(void *machine, const struct entry *entry, void *command);
    size_t decoded_bytes;
    /* Returns the cost of applying the command, at least 1, in the units of replog_config.apply_work_max. If this
       callback is NULL, every command costs 1. */
    uint64_t (*cost)(const void *machine, const void *command);
    /* Called on the leader. Returns the most that the command can cost, whatever `unapplied_bytes` of earlier entries do
       to the state. The work is 0 if, and only if, the command's cost follows from its size, in any state. */
    struct replog_cost (*worst_case)(void *machine, const struct entry *entry, uint64_t unapplied_bytes);
    /* Returns true once a deferred response can be sent. Required if `apply` sets replog_entry.waits_for. */
    bool (*is_complete)(const void *machine, uint64_t waits_for);
};

/* Optional: for requests that the leader serves without a log entry, such as lease renewals. */
struct replog_request_callbacks {
    /* Receives a REPLOG_MACHINE_REQUEST. request->deadline is never 0. Required if such requests are ever submitted. */
    void (*submit)(void *machine, const struct replog_request *request, struct replog_effects *effects);
    /* Receives a PEER_MACHINE_REQUEST or PEER_MACHINE_REPLY. */
    void (*receive)(void *machine, const struct peer_message *message, struct replog_effects *effects);
    /* Reports the result of replog_check_leadership, and is required if that function is used. `leads` is true if this
       member was the leader at some time after the check was requested, and has applied everything that was committed
       by then. */
    void (*leadership_checked)(void *machine, uint64_t request, bool leads, struct replog_effects *effects);
    /* Fails all pending requests, because this member is stopping, has diverged or is unavailable. It may spare those for
       which replog_request_outlasts is true. */
    void (*fail_all)(void *machine, enum error error, struct replog_effects *effects);
};

typedef void replog_hook(void *machine, struct replog_effects *effects);

/* Optional: notifications, for a state machine that has timers or proposes commands of its own. */
struct replog_hooks {
    /* Called once, by replog_new. */
    void (*attach)(void *machine, struct replog *replog);
    /* Called at startup after each batch of the log is replayed, so that unused memory can be released. */
    void (*after_replay)(void *machine);
    replog_hook *tick; /* on REPLOG_TICK */
    /* At the end of a loop iteration; commands proposed here still go out in that iteration. */
    replog_hook *before_flush;
    replog_hook *after_step;     /* the applied index or the leader might have changed */
    replog_hook *leader_changed; /* also after a reconnect to the leader, which might have lost messages */
    /* Called when this member stops tracking the commands that it has proposed and not yet applied. The state machine
       must not assume that they will be applied. */
    replog_hook *proposals_abandoned;
    /* Returns the latest time at which the next tick is needed. */
    time_ns (*deadline)(const void *machine);
};

/*
 * The state machine's callbacks. Each one gets the `machine` that was passed to replog_new, and runs on the thread that
 * calls replog_step. A callback that gets `effects` may propose commands, call replog_check_leadership and send
 * messages. No callback may call replog_step. On a witness, only hooks.attach and `respond` are called.
 */
struct replog_machine {
    /* Applies an entry deterministically. Returns the hash of everything applied so far, including this entry and its
       result. If entry->awaited is set, this callback either responds to the request or sets entry->waits_for. */
    uint64_t (*apply)(void *machine, struct replog_entry *entry);
    /* Delivers every response that `apply` doesn't: a read that can now be served, a deferred response, or an error. */
    void (*respond)(void *machine, const struct replog_response *response);
    struct replog_snapshot_callbacks snapshot;
    struct replog_restore_callbacks restore;

    /* The rest is optional: each callback may be NULL. */
    struct replog_command_callbacks commands;
    struct replog_request_callbacks requests;
    struct replog_hooks hooks;
    /* Returns ERR_OK if the requester may change the membership. The leader calls it once it has applied everything
       that is committed. NULL allows all changes. Such a requester also has a reserve for its commands. */
    enum error (*authorize_change)(const void *machine, uint64_t requester);
    /* Called in each loop iteration, and after each replayed batch. The result must not influence what `apply` does. */
    struct replog_memory (*check_memory)(void *machine);
};

/* Discards all entries and snapshots. It can neither respond to a request nor create a snapshot. */
extern const struct replog_machine replog_empty_machine;

/* ---- settings, events, effects ---- */

struct replog_config {
    struct raft_config raft;
    uint64_t cluster_id;
    uint64_t incarnation;            /* identifies this member's commands; see replog_incarnation */
    uint64_t snapshot_log_bytes_min; /* a snapshot is due once the log since the last one exceeds this size */
    /* A second condition for a snapshot to be due: the log written since the last snapshot must also exceed this
       percentage of the state's size. Log that has only added bulk to the state doesn't count. */
    uint32_t snapshot_state_percent;
    /* The approximate budget for applying entries between two ticks, in the units of commands.cost; at least 1. */
    uint64_t apply_work_max;
    uint64_t memory_budget; /* see replog_min_memory_budget */
    /* This member's priority for leadership. Leadership moves to the voter with the highest priority, once that voter
       has been healthy and caught up for steady_time. It moves for this reason at most once per priority_pause. */
    uint32_t priority;
    time_ns priority_pause;
    bool avoids_slow_members; /* if false, this member only reports what health.h finds, and never acts on it */
    /* The limit on reads in flight. It is divided among the clients (replog_request.owner; see base/shares.h), and a read
       that exceeds its client's share gets ERR_OVERLOADED. As many commands may be in flight, but at most
       REPLOG_REQUESTS_LIMIT; further ones wait (write_budgets.c). */
    uint32_t requests_max;
    time_ns request_timeout; /* for a request without a deadline */
    time_ns forward_timeout; /* for a command that was forwarded to the leader; 0: until the command's deadline */
    /* The remaining fields govern membership changes (membership_change.h), and apply while this member is the
       leader. */
    uint32_t learners_max;
    uint32_t release; /* of this member's binary (base/release.h) */
    /* How long all members must have run this release before the leader switches the cluster to the release's data
       formats. If 0, only an operator makes that switch. */
    time_ns upgrade_wait;
    time_ns upgrade_waited; /* how much of upgrade_wait has elapsed; see replog_upgrade_waited */
    bool lenient;           /* treat all membership changes as forced, which skips the check for a healthy quorum */
    /* A membership change is accepted only if the members that have been connected for at least this long form a quorum
       of the new configuration. */
    time_ns steady_time;
    /* This member's key, and the function with which it vouches for new voters (port/crypto.h); NULL if it doesn't. */
    struct key_pair key;
    struct voucher (*vouch)(const struct key_pair *issuer, const struct voucher_claim *claim);
};

/* How often the host of each member checks that its files still exist (RAFT_FILES_CHECKED). */
#define DELETED_FILES_INTERVAL (5 * TIME_NS_PER_S)

/* An event's payload, if it has one, is a field of the union in struct replog_event. */
enum replog_event_type {
    REPLOG_TICK, /* Time has passed. `wall_clock` is only used for the jump of a new leader (RAFT_JUMP). */
    REPLOG_FLUSH,
    REPLOG_MESSAGE, /* A peer sent `message`, which may have any type except PEER_GOODBYE. */
    /* Passes `raft` to Raft. The caller may send RAFT_STATE_SAVED, RAFT_LOG_WRITTEN, RAFT_LOG_READ, RAFT_LOG_REMOVED,
       RAFT_MEMBERS_LEARNED, RAFT_SNAPSHOT_SENT, RAFT_PEER_CONNECTED, RAFT_PEER_LOST,
       RAFT_TRANSFER, RAFT_FILES_CHECKED and RAFT_SAVE_STATE. A transfer to 0 goes to the best successor.
       The replicated log generates all others itself. */
    REPLOG_RAFT,
    REPLOG_PROPOSE,         /* Proposes `request`, which is a command or a membership change. */
    REPLOG_READ,            /* Starts `request`, which is a linearizable read. */
    REPLOG_MACHINE_REQUEST, /* Passes `request` to the state machine's requests.submit. */
    /* Asks for a local snapshot that includes every write acknowledged so far. `request` succeeds once that snapshot is
       durable. It fails with ERR_NOT_READY if the snapshot is aborted or this member is recovering. */
    REPLOG_WANT_SNAPSHOT,
    /* Transfers leadership. `request` succeeds once the target leads. Errors: ERR_NO_LEADER if this member isn't the
       leader; ERR_NOT_READY if the target is disconnected, can't lead, or is too far behind; ERR_OVERLOADED if another
       transfer is in progress; ERR_TIMEOUT. */
    REPLOG_MOVE_LEADER,
    /* The snapshot that this member created at `snapshot_index` is durable and verified (durability rule 5 in
       raft/raft.h). */
    REPLOG_SNAPSHOT_SAVED,
    REPLOG_SNAPSHOT_FAILED, /* The snapshot in progress was aborted; `full` says that it didn't fit. */
    /* Switches to `restart.incarnation`, because peers have seen an incarnation that this member's files lack. */
    REPLOG_NEW_INCARNATION,
    /* Appends `members` without a leader, as RAFT_FORK does. `apply` sees replog_entry.is_recovery, and
       `wall_clock` as replog_entry.recovered_at. */
    REPLOG_FORK,
    REPLOG_DISK_FULL, /* Reports `full`, `exhausted` and `state_bytes_max`; see replog_current.disk_full. */
    /* The host is stopping. Pending and future requests fail immediately with ERR_SHUTTING_DOWN, or with ERR_TIMEOUT if
       a command's outcome is unknown. */
    REPLOG_STOP,
};

struct replog_event {
    enum replog_event_type type;
    time_ns now;
    union {
        const struct peer_message *message; /* borrowed */
        struct replog_request request;
        struct {
            struct raft_event raft;
            union {
                uint64_t saved_incarnation; /* RAFT_STATE_SAVED: the incarnation that was saved with term and vote */
                uint64_t written_bytes;     /* RAFT_LOG_WRITTEN: the write's uncompressed size on disk */
                uint32_t peer_release;      /* RAFT_PEER_CONNECTED: the release of the peer's binary */
            };
        };
        struct {
            const struct configuration *members; /* borrowed */
            time_ns wall_clock;
        };
        raft_index snapshot_index;
        struct {
            uint64_t incarnation; /* the new incarnation to continue with */
            bool stale_disk;      /* the files lack state that peers have seen, so the member is treated as wiped */
        } restart;
        struct {
            bool full, exhausted;
            uint64_t state_bytes_max;
        };
    };
};

struct replog_effects {
    struct raft_effects raft; /* messages, write, save, log_reads, snapshot_peers: see raft.h */
    bool snapshot_due;        /* advisory: the host should create a snapshot now (replog_snapshot_*) */
    /* The PEER_SNAPSHOT just passed to replog_step is from the current leader, so the caller must store its chunk. */
    bool snapshot_chunk;
};

void replog_effects_clear(struct replog_effects *effects);
void replog_effects_free(struct replog_effects *effects);

/* ---- startup, in this order: replog_new, load the snapshot if any, replog_boot, replay the log, step events ---- */

/* `functions`, `machine` and `logger` are borrowed for the lifetime of the log, and config->raft.members until
   replog_boot. The rest of the config is copied. */
struct replog *replog_new(const struct replog_config *config, const struct replog_machine *functions, void *machine,
                          struct logger *logger);
void replog_free(struct replog *replog);

/*
 * Loads a snapshot, either at startup or when a running member has received one from the leader. The caller passes the
 * chunks in order, except END. `header` is borrowed.
 * Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_WRONG_CLUSTER; after an error, call replog_load_abort.
 */
enum error replog_load_begin(struct replog *replog, const struct snapshot_header *header);
enum error replog_load_chunk(struct replog *replog, uint8_t type, struct bytes payload);
/* Validates the loaded state as a whole, after the last chunk. Call it before the snapshot becomes current. */
enum error replog_load_validate(struct replog *replog);
void replog_load_abort(struct replog *replog);
/* Validates the loaded snapshot and replaces the state with it; on error, aborts the load. Call this only at startup,
   before replog_boot. A running member uses replog_install_finish instead. */
enum error replog_load_finish(struct replog *replog);
/* Returns the chained checksum (entry/entry.h) of the last entry covered by the snapshot that is being loaded. */
uint32_t replog_loaded_chain(const struct replog *replog);
/* Begins to install the leader's snapshot that ends with the entry (index, term). Call it before releasing the state or
   resetting the WAL. Returns false, and changes nothing, if the log has caught up and the snapshot is no longer needed.
   After a result of true, this member accepts and applies no entries, issues no WAL write, and doesn't campaign until
   replog_install_finish. Repeating the call then returns true again. */
bool replog_install_prepare(struct replog *replog, raft_index index, raft_term term);
/* Returns true if the state machine has restore.release. */
bool replog_can_release(const struct replog *replog);
/* Frees a part of the state. Call it after replog_install_prepare, until it returns true, and then load the snapshot.
   The snapshot must be durable and verified. There is no way back: if loading fails, the member must restart. */
bool replog_install_release(struct replog *replog);
/* Completes the installation of a snapshot: the loaded state replaces the old one, and the log restarts after the
   snapshot's index. Pending commands that the snapshot covers fail with ERR_TIMEOUT, because their results are unknown.
   The caller must treat an error as fatal. */
enum error replog_install_finish(struct replog *replog, time_ns now, struct replog_effects *effects);

/* Starts Raft, after any snapshot is loaded. The snapshot fields of `boot` are ignored and derived from the loaded
   state. */
void replog_boot(struct replog *replog, const struct raft_boot *boot);
/* These replay the log at startup. replog_recover_entry takes ownership of the entry. replog_recover_commit applies the
   committed entries immediately, which bounds memory use. `uncompressed_bytes` is the size on disk of the entries
   replayed since the previous replog_recover_commit, without compression. */
void replog_recover_entry(struct replog *replog, struct entry *entry);
void replog_recover_commit(struct replog *replog, raft_index commit, uint64_t uncompressed_bytes);
void replog_set_recovering(struct replog *replog, const struct raft_uncertainty *uncertainty);
/* Keeps replog_status.recovering set after Raft has finished recovering, as long as a restart would begin again. Until
   then, the leader doesn't promote this member, and doesn't count it as healthy in a membership change. */
void replog_set_recovery_unsaved(struct replog *replog, bool is_unsaved);

void replog_step(struct replog *replog, const struct replog_event *event, struct replog_effects *effects);
time_ns replog_deadline(const struct replog *replog);

/* ---- creating a snapshot in steps, while serving ---- */

/* Begins a snapshot: pins the state at the applied index, and fills in the header. The caller must not make it current
   before that index is durable locally. Returns ERR_NOT_READY if:
   - the disk is full, and the applied index isn't durable;
   - the last snapshot already covers that index;
   - a snapshot is being created or loaded;
   - this member is recovering, lacks files, or has diverged. */
enum error replog_snapshot_begin(struct replog *replog, uint64_t snapshot_id, struct snapshot_header *header);
/* Fills in the log's part of a header, and appends the payload of SNAPSHOT_CHUNK_DEDUP, as of the applied index. */
void replog_snapshot_describe(const struct replog *replog, uint64_t snapshot_id, struct snapshot_header *header,
                              struct buffer *dedup);
/* Returns true if replog_snapshot_begin would succeed now. */
bool replog_can_begin_snapshot(const struct replog *replog);
/* Return snapshot.estimate of the current state, and of the state in the last snapshot; 0 if there is none. */
struct replog_snapshot_size replog_snapshot_estimate(const struct replog *replog);
struct replog_snapshot_size replog_last_snapshot_estimate(const struct replog *replog);
/* Reports that the current snapshot is missing or corrupt. This allows replog_snapshot_begin to create another one at
   the same index. */
void replog_snapshot_lost(struct replog *replog);
/* Appends the snapshot's next chunks to `out`. Sets *done once only the END chunk is left to write. */
void replog_snapshot_next(struct replog *replog, struct snapshot_writer *writer, struct buffer *out, bool *done);
/* Releases the state that replog_snapshot_begin pinned. If the snapshot is incomplete, this aborts it. */
void replog_snapshot_end(struct replog *replog);

/* ---- for the host of a witness (witness.c) ---- */

/* Makes a witness's log start after the committed entry `base`, unless the loaded snapshot is newer. Call it before
   replog_boot. */
void replog_skip_to(struct replog *replog, struct log_position base);
/* On a witness, these return the two values that the leader last reported. The first is the index up to which the
   committed log is durable on all data members. The second is whether nodes may join without being added by an
   operator. */
raft_index replog_held_by_data_members(const struct replog *replog);
bool replog_join_is_open(const struct replog *replog);

struct snapshot_demand {
    raft_index index; /* the minimum index of the snapshot; 0 if none is needed */
    bool urgent;      /* the leader must create a snapshot if it has no suitable one */
};
/* Sets the snapshot that this witness requests from the leader. The request is repeated in every acknowledgment until
   this function replaces it. */
void replog_fetch_snapshot(struct replog *replog, struct snapshot_demand demand);

/* ---- for the state machine ---- */

/* Both pointers are valid for the lifetime of the log. */
const struct replog_current *replog_current(const struct replog *replog);
const struct replog_config *replog_settings(const struct replog *replog);
/* Proposes a command on behalf of the state machine, and takes ownership of the entry. There is no response. Errors
   include ERR_NO_LEADER and ERR_OVERLOADED. On success, effects->raft.proposed_index is the command's log index. The
   command will be applied at that index unless this member loses leadership first. */
enum error replog_propose_own(struct replog *replog, struct entry *entry, struct replog_effects *effects);
/* Checks with a quorum that this member is the leader, and reports the result to requests.leadership_checked. No result
   is reported after the deadline. */
void replog_check_leadership(struct replog *replog, uint64_t request, time_ns deadline);
/* Each member reports its memory budget (replog_config.memory_budget) to the leader in its acknowledgments. Returns the
   smallest budget of any data member, or 0 if one of them hasn't reported to this leader yet. */
uint64_t replog_min_memory_budget(const struct replog *replog);
/*
 * Leader only. Returns the highest `level` of this member, and of the voters without which it has no quorum. Only data
 * members that respond count toward that quorum, so a witness never replaces a copy of the data.
 *
 * `compact_to` is the highest of all voters that respond. If a minority didn't count, history would fill its disk, and
 * the next failure of another member would stop all writes. But a voter whose disk or memory is already full counts only
 * if the quorum needs it. Otherwise another program that fills one disk would keep the whole cluster without history.
 */
struct replog_memory replog_cluster_memory(const struct replog *replog);
/* See raft_status. */
struct raft_status replog_consensus(const struct replog *replog);
/* These get and set one replicated number whose meaning is up to the state machine. src/kv uses it for the memory
   budget for old revisions. The replicated log saves the number in snapshots. It is 0 in a new cluster. After
   hooks.attach, only `apply` is allowed to change it. */
uint64_t replog_machine_number(const struct replog *replog);
void replog_set_machine_number(struct replog *replog, uint64_t number);
/* Returns a digest of the state that detects duplicate commands (dedup.h), and of replog_machine_number.
   Members compare it to detect divergence. */
uint64_t replog_dedup_digest(const struct replog *replog);

/* ---- status ---- */

void replog_identity(const struct replog *replog, uint64_t *cluster_id, member_id *self, raft_term *term);
/*
 * Returns the incarnation number (configuration/incarnation.h) that identifies this member's commands. A new number is
 * returned at once, but commands carry it only after it is saved. The caller must include it in every save of the Raft
 * state, and report it with RAFT_STATE_SAVED.
 *
 * The number increases if an applied entry or a peer shows that this member once had a higher one, which means that its
 * disk was wiped or rolled back. Without the increase, the member's commands would be dropped as duplicates.
 */
uint64_t replog_incarnation(const struct replog *replog);
/* Returns how much of replog_config.upgrade_wait has elapsed. The caller saves this value periodically, and passes it
   in replog_config.upgrade_waited at the next start. */
time_ns replog_upgrade_waited(const struct replog *replog);
/* These work like raft_own_incarnation_record and raft_peer_incarnation_record. */
struct incarnation_record replog_own_incarnation_record(const struct replog *replog);
struct incarnation_record replog_peer_incarnation_record(const struct replog *replog, member_id peer);
/* Returns the chained checksum (entry/entry.h) of the last applied entry. */
uint32_t replog_applied_chain(const struct replog *replog);
/* For the simulator's checkers; see raft_entry_at. */
bool replog_entry_at(const struct replog *replog, raft_index index, raft_term *term, uint32_t *chain);
/* Returns true if the command was applied, possibly as part of a snapshot, or is so old that it would be dropped as a
   duplicate (dedup.h). In either case it won't be applied in the future. */
bool replog_may_have_applied(const struct replog *replog, const struct entry_identity *identity);

struct replog_status {
    struct raft_status raft;
    uint64_t cluster_id;
    member_id self;
    const struct configuration *members; /* the latest committed configuration; valid until the next event */
    uint64_t apply_hash;                 /* the apply hash after the entry at raft.applied */
    raft_index snapshot_index;
    /* Like raft.recovering, but lasts until the end of the recovery is on disk. This is what operators are told. */
    bool recovering;
    bool diverged; /* this member's state differs from the majority's, so it serves no requests */
    bool disk_full;
    bool lacks_files; /* see replog_current */
    /* proposals_pending counts the commands that are in flight or waiting for a leader. */
    uint64_t proposals_applied, proposals_failed, proposals_pending;
    uint64_t entries_skipped; /* invalid entries since startup (apply_committed.c) */
    uint64_t leader_changes;
    uint64_t reads, read_rounds;
    uint64_t failed_read_rounds; /* read barriers that ended with an error */
    uint64_t slow_read_rounds;   /* read barriers that were still in flight when one of their reads timed out */
};
struct replog_status replog_status(const struct replog *replog);
/* Returns how many requests to promote a learner this member has rejected with `result` as the leader, or for ERR_OK, how
   many it has accepted. The automatic promotion of a joining member isn't counted. */
uint64_t replog_promotion_count(const struct replog *replog, enum error result);
/* Returns the latest configuration, which may be uncommitted. If the log's is obsolete (raft_members_are_obsolete), that
   is the committed one. The pointer is valid until the next replog_step. */
const struct configuration *replog_members(const struct replog *replog);
/* Returns configuration.revocation_count of the newest configuration that this member knows to be committed. */
uint32_t replog_revocation_count(const struct replog *replog);
/* Returns ERR_NO_LEADER or ERR_NOT_READY while replog_current.unavailable is set, and otherwise ERR_OK. */
enum error replog_unavailable_error(const struct replog *replog);

/* The members that this one finds slow (health.h), or did within the last ten seconds. Those that are down aren't listed.
   A learner knows of none. */
struct slow_members {
    struct slow_member {
        member_id id;
        struct health_verdict verdict;
        time_ns hanging;      /* for health_describe */
        bool lost_leadership; /* it led when it became slow, and no longer does */
        bool sheds;
        enum health_hold hold; /* unless it sheds */
    } items[MEMBERS_MAX];
    uint32_t count;
    uint64_t handover_count; /* changes of leader for health that this member has begun or joined, since startup */
    time_ns write_age;       /* of this member's WAL write in flight; 0 if there is none */
};
void replog_slow_members(const struct replog *replog, struct slow_members *out);
/* Reports the work for clients in one loop iteration (base/work.h), so that a busy member isn't taken for a slow one. */
void replog_report_load(struct replog *replog, uint64_t work);

/* Like raft_check_invariants, which it includes. */
void replog_check_invariants(const struct replog *replog);

/* Works like raft_peers. */
uint32_t replog_peers(const struct replog *replog, struct raft_peer_status *out);

#endif
