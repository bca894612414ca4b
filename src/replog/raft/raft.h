/*
 * raft.h - the consensus algorithm as a pure state machine. (Voter, LeaderElectionAlgorithm,
 * LeaderElectionManager, LeaderHeartbeatController, EntryReplicationController, RaftStateManager)
 *
 * raft_step takes one event and adds to a list of effects. The function makes no system call and reads no clock: time
 * is in the event. Random numbers come only from the seed in the configuration.
 *
 * Sources: Ongaro's dissertation, figure 3.1 (the rules), §3.8 (timing), §3.10 (transfer), §4.2.3
 * (stickiness), §6.4 (linearizable reads), §9.6 (PreVote), §10.2 (pipelining, the leader's parallel write).
 *
 * ---- Persist before you speak ----
 *
 * The contract's numbers, cited by code and tests:
 *
 *   1. A vote, or a step into a new term, is durable before any message that reveals it is sent.
 *   2. A follower acknowledges index i after entry i and all entries before it are durable.
 *   3. The leader counts itself for index i after its own write of i is durable, not before.
 *   4. A client is told of success after its entry is committed, and applied on the member to which it is connected.
 *   5. A snapshot counts after its file and directory are synced and it was read back. Only then may the log that it
 *      covers be removed.
 *   6. A completion names the write that it completes by the write's own number.
 *   7. After a failed write or sync, this process sends no vote, acknowledgement or success any more, and no further
 *      write or snapshot counts.
 *
 * Raft itself ensures 1, 2, 3 and 6: a message that depends on a save or a write isn't handed out until the host
 * reports that save or write by its number (RAFT_STATE_SAVED, RAFT_LOG_WRITTEN). At most one save and one write are
 * running at a time. Changes that come meanwhile go into the next one.
 *
 * ---- Turns ----
 *
 * Proposals, reads and messages only change state. At the end of a turn of its loop, the host steps RAFT_FLUSH. Then
 * raft sends and writes once for all of them: one append to each follower, one log write, one read barrier round.
 *
 * ---- Recovering ----
 *
 * A member whose log is damaged, or whose disk was wiped, is recovering: entries that it acknowledged may be missing.
 * A recovering member
 *   - never campaigns. The member votes only for a candidate whose log is at least as up-to-date as the last entry that
 *     the member is known to have had. If it isn't known how far its log reached (extent unknown, or wiped), the member
 *     doesn't vote at all.
 *   - marks its acknowledgements `recovering`. Such acknowledgements count for no quorum: neither for commit, nor for
 *     the read index, nor for CheckQuorum.
 *
 * The member stops recovering when it durably holds everything up to a read index that a leader confirmed after the
 * member came back, with a quorum that doesn't count the member. By leader completeness, every committed entry that the
 * member can have acknowledged is at or before that index.
 *
 * A wiped member has also lost its term and its votes. So it asks for the read index only once it has heard the term of
 * every other member since its start, and first steps into the highest of these terms. Every member that it voted for
 * or followed has been in the term of that vote, or in a later one, ever since. When a wiped member stops recovering,
 * it votes only in later terms.
 *
 * A member whose disk is older than what the member has said is in the same position (RAFT_STALE_DISK). Only another member
 * can tell it so. Therefore, after a start, a member votes and campaigns only once it has heard from every other member
 * or has listened for a while (raft_config.listen_time).
 *
 * ---- Members ----
 *
 * A configuration is an entry of the log, and is in effect as soon as it is in the log (effective_configuration.c). A
 * new configuration is proposed as an entry of type ENTRY_MEMBERSHIP. Raft accepts it only once the previous
 * configuration and an entry of the leader's own term are committed (dissertation §4.1, with the correction of 2015).
 * The host ensures that the new configuration differs from the previous one by at most one voter. A leader that the new
 * configuration removes leads until that configuration is committed, and then hands over (§4.2.2). A learner campaigns
 * only after a long time without a leader (election.c, learner_must_campaign), and hands over at once.
 *
 * ---- A witness ----
 *
 * A witness (configuration.h) votes and acknowledges like every member. It leads only if it may be the only one that has
 * the newest entries: it campaigns after it has refused a data member whose log is behind its own. It hands over as soon as
 * a data member has its whole log. Nobody hands leadership to a witness.
 *
 * ---- Contradicted ----
 *
 * If the leader has another entry where this member has a committed one, then either this member is wrong or it is the
 * only one that still has the right entry. The member can't tell which, so it accepts no more entries, and reports this
 * (raft_status.contradicted_index).
 *
 * ---- Memory ----
 *
 * Entries stay in memory until they are durable, committed and applied. After that they stay for peers that lack them,
 * up to a budget. If a follower needs older entries, raft asks the host for them (raft_effects.log_reads). If it needs
 * entries from before the first index, it is sent a snapshot.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_H
#define CORACLE_REPLOG_RAFT_RAFT_H

#include "base/error.h"
#include "base/logger.h"
#include "base/random.h"
#include "base/types.h"
#include "replog/cluster/configuration.h"
#include "replog/cluster/incarnation.h"
#include "replog/log/entry.h"
#include "replog/peers/peer_message.h"

enum raft_role { RAFT_FOLLOWER, RAFT_PRE_CANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_config {
    member_id self;
    const struct configuration *members; /* the newest ones that are known to be committed, including `self`; copied */
    bool witness;                        /* see 'A witness' */
    time_ns election_timeout;            /* a follower waits for 1 to 1.6 times this */
    time_ns heartbeat_interval;
    /* A member that starts asks for votes soon, not only after an election timeout. PreVote keeps it from disturbing a
       leader that it hasn't heard from yet. */
    bool quick_start;
    /* After a start: how long this member waits at most to hear from every other member before it votes. */
    time_ns listen_time;
    uint64_t seed;               /* for the randomised timeouts */
    uint64_t append_bytes_max;   /* of records in one append message, unless a single one is longer */
    uint64_t inflight_bytes_max; /* of records sent to a follower and not acknowledged; a quarter for a witness */
    uint64_t cache_bytes_max;    /* of records that a leader keeps in memory for peers */
    /* Proposals are refused (ERR_OVERLOADED) while more bytes than this aren't applied, or aren't durable here. */
    uint64_t unapplied_bytes_max;
};

/* The result of recovery. All zero for a new member. */
struct raft_boot {
    raft_term term;
    member_id vote;
    raft_index snapshot_index; /* the entry before the first one of the log */
    raft_term snapshot_term;
    uint32_t snapshot_chain;
    raft_term no_vote_before_term; /* for a wiped member, 1 at its first start and later the saved value; else 0 */
};

/* The log may lack entries that this member acknowledged (see 'Recovering'). */
struct raft_uncertainty {
    bool extent_known; /* nothing after (known_last_index, known_last_term) was ever acknowledged */
    raft_index known_last_index;
    raft_term known_last_term;
};

/* Each comment begins with the member of struct raft_event's union that the event uses, if any. */
enum raft_event_type {
    RAFT_TICK,    /* time has passed; required no later than raft_deadline */
    RAFT_FLUSH,   /* end of a loop iteration: send and write the current batch */
    RAFT_MESSAGE, /* message: any type; of snapshot and forwarding messages, only term, leader and commit are used */
    RAFT_PROPOSE, /* entry */
    RAFT_READ,    /* context: requests a read index for one batch of reads; valid on any member */
    RAFT_STATE_SAVED, /* number: this raft_save is durable */
    RAFT_LOG_WRITTEN, /* number: this raft_write is durable */
    RAFT_LOG_READ,    /* log_read: completes one of raft_effects.log_reads */
    RAFT_APPLIED,     /* index: the host has applied all entries up to this one */
    RAFT_LOG_REMOVED, /* index: the log was compacted and now begins at this index */
    /* A leader's snapshot is about to replace the log. Raft accepts no append and issues no write until
       RAFT_SNAPSHOT_INSTALLED. */
    RAFT_INSTALL_BEGIN,
    RAFT_SNAPSHOT_INSTALLED, /* installed: the snapshot has durably replaced the state and the log */
    RAFT_MEMBERS_LEARNED,    /* members: a peer reports this configuration as committed; it may be ahead of this log */
    RAFT_SNAPSHOT_SENT,      /* snapshot_sent */
    RAFT_PEER_CONNECTED,     /* connected: messages in flight on an earlier connection are lost */
    RAFT_PEER_LOST,          /* lost */
    RAFT_TRANSFER,           /* target: transfers leadership to this member; 0 selects the most up-to-date follower */
    /* The state machine has diverged, so this member must not lead again until it restarts. Its votes and
       acknowledgments still count, because its log is intact. */
    RAFT_STEP_DOWN,
    RAFT_STALE_DISK, /* the disk is stale: it lacks state that peers have seen, so the member is treated as wiped */
    /* This process was paused or busy, so the silence of its peers proves nothing. The election and CheckQuorum timers
       are extended, but only once until the next message from them. Must precede all events that have queued up. */
    RAFT_RESUMED,
    RAFT_SAVE_STATE, /* forces a save, because the host has other state to persist along with term and vote */
};

struct raft_event {
    enum raft_event_type type;
    union {
        const struct peer_message *message;  /* borrowed; Raft takes a reference to each entry that it keeps */
        struct entry *entry;                 /* moved */
        const struct configuration *members; /* borrowed */
        uint64_t context;
        uint64_t number;
        raft_index index;
        member_id target;
        struct {
            member_id peer;
            struct entry *const *entries; /* borrowed */
            uint32_t entry_count;         /* 0: the entries are unavailable, so the peer needs a snapshot */
            bool retry;                   /* with entry_count 0: there is no snapshot either, so read again later */
        } log_read;
        struct {
            raft_index index;
            raft_term term;
            uint32_t chain;
            const struct configuration *members; /* borrowed */
        } installed;
        struct {
            member_id peer;
            raft_index index;
            bool rejected; /* the transfer failed */
        } snapshot_sent;
        struct {
            member_id peer;
            uint64_t incarnation;
            raft_term term; /* the peer's durable term, from the handshake */
        } connected;
        struct {
            member_id peer;
            bool crashed; /* the connection was reset, or closed without PEER_GOODBYE */
        } lost;
    };
};

/* Bytes of records in one write, unless a single one is longer. */
#define RAFT_WRITE_BYTES_MAX (4ull * 1024 * 1024)

/* One write of the log: `entry_count` entries from first_index on, which may replace entries at and after
   first_index. */
struct raft_write {
    uint64_t number;
    raft_index first_index;
    raft_index commit;
    raft_term previous_term; /* of the entry before the first */
    uint32_t previous_chain;
    struct entry **entries; /* owned by the effects, with a reference each; to move them out, set this to NULL */
    uint32_t entry_count;
};

struct raft_save {
    uint64_t number;
    raft_term term;
    member_id vote;
    raft_term no_vote_before_term;
    bool recovering;
};

/* Answers a RAFT_READ. */
struct raft_read_result {
    uint64_t context;
    raft_index index; /* the read may be answered once this index is applied */
    enum error error; /* ERR_OK, ERR_NO_LEADER, ERR_LEADER_CHANGED */
};

struct raft_read_log {
    member_id peer;
    raft_index first_index;
    raft_index last_index;
    uint64_t bytes_max;
};

/* Raft grows the arrays and reuses them. raft_effects_clear releases what wasn't moved out. */
struct raft_effects {
    struct peer_message *messages; /* to send now: everything on which they depend is durable */
    uint32_t message_count, message_capacity;
    struct raft_read_result *reads;
    uint32_t read_count, read_capacity;
    struct raft_read_log *log_reads;
    uint32_t log_read_count, log_read_capacity;
    member_id *snapshot_peers; /* peers that need the snapshot */
    uint32_t snapshot_peer_count, snapshot_peer_capacity;
    struct raft_write write;  /* its entry_count is 0 if there is none */
    struct raft_save save;    /* its number is 0 if there is none */
    bool role_changed;        /* role, leader or term changed: see raft_status */
    enum error propose_error; /* of a RAFT_PROPOSE: ERR_OK, ERR_NO_LEADER (not the leader), ERR_OVERLOADED */
    raft_index proposed_index;
};

/* Adds a message (moved) that needn't wait for a save, because it reveals no term or vote. For replog's own
   messages. */
void raft_effects_add_message(struct raft_effects *effects, struct peer_message *message);
void raft_effects_add_snapshot_peer(struct raft_effects *effects, member_id peer);
void raft_effects_clear(struct raft_effects *effects);
void raft_effects_free(struct raft_effects *effects);

struct raft;

/* `logger` is borrowed as long as the object lives. */
struct raft *raft_new(const struct raft_config *config, const struct raft_boot *boot, struct logger *logger);
void raft_free(struct raft *raft);

/* During recovery, before the first event: add recovered entries (moved), which may cut the log and count as durable,
   and set what is known to be committed. */
void raft_recover_entry(struct raft *raft, struct entry *entry);
void raft_recover_commit(struct raft *raft, raft_index commit);
void raft_set_recovering(struct raft *raft, const struct raft_uncertainty *uncertainty);

/* Processes one event and appends to `effects`. `now` is monotonic time; Raft ignores a value that goes backward. */
void raft_step(struct raft *raft, time_ns now, const struct raft_event *event, struct raft_effects *effects);

/* Returns when the next RAFT_TICK is needed at the latest. */
time_ns raft_deadline(const struct raft *raft);

/* Returns the committed entry at `index`, for applying; borrowed. CHECKs that applied < index <= commit. */
struct entry *raft_committed_entry(const struct raft *raft, raft_index index);

struct raft_status {
    enum raft_role role;
    raft_term term;
    member_id vote;
    member_id leader; /* 0 if unknown */
    raft_index commit;
    raft_index applied;
    raft_index last_index;
    raft_term last_term;
    raft_index durable_index;
    raft_index first_index; /* index of the first entry that the log still has */
    bool recovering;
    raft_term no_vote_before_term; /* this member lost the votes that it gave in earlier terms; 0 if it lost none */
    /* A leader has another entry at this index, but this member can't replace its own; 0 if there is none. */
    raft_index contradicted_index;
    bool may_serve;      /* true for a leader with a committed entry of its own term */
    member_id handed_to; /* the member that this leader has told to campaign; 0 if there is none */
    uint64_t unapplied_bytes;
    uint64_t cached_bytes;
    uint64_t undurable_bytes; /* of the entries after durable_index */
    uint64_t members_version; /* counts the changes of raft_members and raft_committed_members */
};
raft_term raft_current_term(const struct raft *raft);
struct raft_status raft_status(const struct raft *raft);

/* Return the configuration that is in effect, and the newest one that is known to be committed. Both are valid until
   the next event. */
const struct configuration *raft_members(const struct raft *raft);
const struct configuration *raft_committed_members(const struct raft *raft);
/* Returns true if this member leads and would accept a new configuration now. */
bool raft_may_change_members(const struct raft *raft);

/* A leader's view of another member. Members that don't lead know only `awaited` and `connected_since`. */
struct raft_peer_status {
    member_id id;
    raft_index match;
    raft_index next;
    bool recently_active;    /* heard from within an election timeout */
    bool caught_up;          /* has all entries that were in the log one to two election timeouts ago */
    time_ns connected_since; /* TIME_NS_NEVER if it isn't connected */
    bool needs_snapshot;
    bool recovering;
    bool awaited; /* this member was wiped, and stays recovering until it has heard the term of that peer */
};
/* Fills `out`, which has room for MEMBERS_MAX. Returns the number of peers. */
uint32_t raft_peers(const struct raft *raft, struct raft_peer_status *out);
/* Returns the status of one peer; its id is 0 if it isn't a member. */
struct raft_peer_status raft_peer_status(const struct raft *raft, member_id id);

/* Returns this member's term and last entry. The incarnation isn't set. Includes what a recovering member may have had
   and lost. */
struct incarnation_record raft_own_incarnation_record(const struct raft *raft);
/* Returns what this member knows about another member's present life: the highest durable term that it heard, and the
   last entry that was acknowledged to it in that term. */
struct incarnation_record raft_peer_incarnation_record(const struct raft *raft, member_id id);

/* Returns the term of the entry at `index`, or 0 if the log doesn't reach there. */
raft_term raft_term_at(const struct raft *raft, raft_index index);

/* For checkers: gets term and chain value (replog/log/entry.h) of an entry that is in memory, or of the one before the
   first of these. Returns false for any other index. */
bool raft_entry_at(const struct raft *raft, raft_index index, raft_term *term, uint32_t *chain);

const char *raft_role_name(enum raft_role role);

#endif
