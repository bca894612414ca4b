/*
 * raft.h - the Raft consensus algorithm as a pure state machine.
 *
 * raft_step consumes one event and appends to a list of effects, which its caller, the *host*, executes. raft_step
 * makes no system call and reads no clock: the host passes the time. Random numbers come only from raft_config.seed.
 *
 * Source: Ongaro's dissertation, figure 3.1 (the rules), §3.8 (timing), §3.10 (transfer), §4.2.3 (stickiness), §6.4
 * (linearizable reads), §9.6 (PreVote), §10.2 (pipelining, the leader's parallel write).
 *
 * ---- Persist before you send ----
 *
 * Code and tests cite these rules by number, as "durability rule N":
 *
 * 1. A vote or a new term is durable before any message that reveals it is sent, unless that is marked `unsaved`.
 * 2. A follower acknowledges index i only after all entries up to i are durable.
 * 3. The leader counts itself toward the quorum for index i only after its own write of i is durable.
 * 4. A client gets a success response only after its entry is committed, and applied on the member to which it is
 *    connected.
 * 5. A snapshot is valid only after its file and directory are synced and it was read back. Only then may the log that
 *    it covers be removed.
 * 6. A completion identifies its write by that write's number.
 * 7. After a failed write or sync, this process sends no more votes, acknowledgments or success responses, and treats
 *    no later write or snapshot as durable.
 *
 * Raft itself enforces 1, 2, 3 and 6: it withholds a message that depends on a save (of term and vote) or a write (of
 * entries) until the host reports completion by number (RAFT_STATE_SAVED, RAFT_LOG_WRITTEN). At most one save and one
 * write are in flight at a time. Changes that arrive meanwhile go into the next one.
 *
 * ---- Batching ----
 *
 * Proposals, reads and appends are only queued. At the end of each loop iteration, the host steps RAFT_FLUSH, which
 * handles all of them with one append per follower, one log write and one read barrier round.
 *
 * ---- Elections on slow disks ----
 *
 * An election needs two saves in sequence, the candidate's and a voter's, and no timeout bounds them. A member's timer
 * doesn't run while it saves its vote, and it ignores pre-votes meanwhile. So nobody can start the next term while the
 * voters that are needed for it are still saving. A candidate counts late votes until it hears of a newer term. If
 * terms still pass without a leader, the waits grow.
 *
 * ---- A slow disk ----
 *
 * A follower keeps up with the leader, and applies committed entries, however far its own disk is behind. It reports
 * what it has *received* besides what is durable, and the leader's window moves with that. Once unapplied_bytes_max
 * aren't durable, it stops doing so. While a new term isn't saved, its replies and read requests are marked `unsaved`.
 * The leader neither records such a term, nor counts such a reply for a commit, a read or CheckQuorum.
 *
 * ---- Missing files ----
 *
 * A member whose files were deleted still has a correct log in memory, but would lose it in a restart. It acts as if its
 * disk hung (see above): it writes nothing, and follows the leader for as long as its memory allows. Its copy counts
 * toward no commit, and it neither votes nor campaigns, because no leader could commit with its help. But it confirms
 * the leader for reads and for CheckQuorum, and a leader stays one. So reads continue even if all members are affected.
 *
 * Nothing is lost or promised meanwhile. If the same files come back, the member simply continues.
 *
 * ---- Recovering ----
 *
 * A member whose log is corrupt, or whose disk was wiped, is recovering: it may have lost entries that it acknowledged.
 * A recovering member
 * - never campaigns. It votes only for a candidate whose log is at least as up-to-date as the last entry that it is
 *   known to have had. If that entry is unknown, as after a wipe, it doesn't vote at all.
 * - flags its acknowledgments as `recovering`. They count toward no quorum: not for commit, not for the read index, and
 *   not for CheckQuorum.
 *
 * Recovery ends when the member's log is durable up to a read index that a leader confirmed after the member restarted,
 * with a quorum that excludes the member. By leader completeness, every committed entry that the member can have
 * acknowledged is at or before that index.
 *
 * A wiped member has also lost its term and its votes. So it requests the read index only after it has received the
 * term of every other member since its start, and has adopted the highest one. Any member that it voted for or followed
 * has been in that term or a later one ever since. After its recovery, a wiped member votes only in later terms.
 *
 * A member with a stale disk, which was rolled back and lacks state that peers have seen, is treated as wiped
 * (RAFT_STALE_DISK). Only a peer can detect that. So after a start, a member votes and campaigns only once every other
 * member has contacted it, or raft_config.listen_time has passed.
 *
 * ---- Suspected ----
 *
 * A member that runs on a copy of its files may have lost nothing, but can't know. It is *suspected*, and recovers like
 * a wiped one. If a majority is suspected, no ordinary election is possible. So a candidate, which may be suspected
 * itself, also wins if *every* voter grants its vote.
 *
 * That is safe if only a minority has really lost data. Each committed entry and each earlier leader's term is then on
 * an intact voter, which has to agree. The winner is no longer suspected. Each suspected member that voted for it is
 * cleared once it has the first entry of the new term.
 *
 * If the suspected voters are a quorum, committed entries may be missing on all members, and clients may have seen them.
 * The winner then appends a *jump* (RAFT_JUMP), an entry that tells the state machine so, and serves nothing before that
 * is committed. No member is cleared on its disk before it has the jump there, not even the winner. So after any crash,
 * either the same quorum is still suspected, or every quorum has a voter that only elects a log with a jump.
 *
 * ---- Members ----
 *
 * A configuration is a log entry of type ENTRY_MEMBERSHIP, and takes effect as soon as it is appended
 * (effective_configuration.c). The leader accepts a new one only after the previous one and an entry of its own term
 * are committed (dissertation §4.1, with the correction of 2015). The host ensures that consecutive configurations
 * differ by at most one voter. A leader that is removed continues to lead until its removal is committed, and then
 * transfers leadership (§4.2.2). A learner campaigns only after a long time without a leader (learner_must_campaign in
 * election.c), and transfers leadership immediately.
 *
 * ---- A witness ----
 *
 * A witness (configuration.h) votes and acknowledges like any member. It leads only if it may hold the only copy of the
 * newest entries: it campaigns after it has denied its vote to a data member whose log is behind its own. It transfers
 * leadership as soon as a data member has its entire log. Leadership is never transferred to a witness.
 *
 * ---- Contradicted ----
 *
 * If the leader's log conflicts with an entry that is committed here, then either this member is wrong, or it holds the
 * only correct copy. It can't determine which, so it accepts no more entries, and sets raft_status.contradicted_index.
 *
 * ---- Memory ----
 *
 * Entries stay in memory until they are durable, committed and applied. After that they are cached for lagging peers,
 * up to a budget. If a follower needs older entries, Raft requests them from the host (raft_effects.log_reads). If it
 * needs entries that were compacted away, it is sent a snapshot.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_H
#define CORACLE_REPLOG_RAFT_RAFT_H

#include "base/error.h"
#include "base/logger.h"
#include "base/random.h"
#include "base/types.h"
#include "replog/configuration/configuration.h"
#include "replog/configuration/incarnation.h"
#include "replog/entry/entry.h"
#include "replog/raft/peer_message.h"

enum raft_role { RAFT_FOLLOWER, RAFT_PRE_CANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_config {
    member_id self;
    const struct configuration *members; /* the latest committed configuration, which includes `self`; copied */
    bool witness;                        /* this member stores no data; see 'A witness' above */
    time_ns election_timeout; /* a follower campaigns after 1 to 1.6 times this without contact from a leader */
    time_ns heartbeat_interval;
    /* Start the first pre-vote shortly after startup, instead of after an election timeout. PreVote prevents this from
       disrupting an existing leader. */
    bool quick_start;
    /* After startup, this member neither votes nor campaigns until all peers have contacted it, or until this much time
       has passed. */
    time_ns listen_time;
    bool listens_alone;          /* even a sole voter waits for that long, since its files may predate its peers */
    uint64_t seed;               /* for the randomized timeouts */
    uint64_t append_bytes_max;   /* record bytes per append; a single record may exceed it */
    uint64_t write_bytes_max;    /* likewise, per write of the log */
    uint64_t inflight_bytes_max; /* unacknowledged record bytes per follower; a quarter of this for a witness */
    uint64_t cache_bytes_max;    /* record bytes that a leader caches for lagging peers */
    /* Proposals are rejected with ERR_OVERLOADED while more than this many bytes are unapplied, or not yet durable
       locally. */
    uint64_t unapplied_bytes_max;
};

/* The persistent state that was loaded at startup. All zero for a new member. */
struct raft_boot {
    raft_term term;
    member_id vote;
    raft_index snapshot_index; /* the snapshot's last entry; the log starts after it */
    raft_term snapshot_term;
    uint32_t snapshot_chain;
    /* This member must not vote in terms below this one. The value is 0 if the member's disk wasn't wiped. It is 1 at
       the first start after a wipe. At later starts, it is the value that was last saved. */
    raft_term no_vote_before_term;
};

/* Describes a log that may lack entries that this member has acknowledged (see 'Recovering' above). */
struct raft_uncertainty {
    bool extent_known; /* nothing after (known_last_index, known_last_term) was ever acknowledged */
    raft_index known_last_index;
    raft_term known_last_term;
    bool suspected; /* no loss is proven; see 'Suspected' above */
};

/* If an event uses a field of the union in struct raft_event, the event's comment begins with that field's name. */
enum raft_event_type {
    RAFT_TICK,  /* time has passed; required no later than raft_deadline */
    RAFT_FLUSH, /* end of a loop iteration: send and write the current batch */
    /* message: a peer message of any type. From snapshot and forwarding messages, Raft uses only the term, the leader's
       identity and the commit index. */
    RAFT_MESSAGE,
    RAFT_PROPOSE,     /* entry: the leader appends it to its log */
    RAFT_READ,        /* context: requests a read index for one batch of reads; valid on any member */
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
    RAFT_SNAPSHOT_SENT,      /* snapshot_sent: a snapshot transfer to a peer has finished or failed */
    RAFT_PEER_CONNECTED,     /* connected: messages in flight on an earlier connection are lost */
    RAFT_PEER_LOST,          /* lost: the connection to a peer has closed */
    /* target: this follower acts as if its leader had crashed. It grants votes, and campaigns soon, but lets the target
       go first. The leader's next append undoes that, so the caller must withhold those for a while. */
    RAFT_DEPOSE,
    RAFT_TRANSFER, /* target: the member to transfer leadership to; Raft never chooses one */
    /* The state machine has diverged, so this member must not lead again until it restarts. Its votes and
       acknowledgments still count, because its log is intact. */
    RAFT_STEP_DOWN,
    RAFT_STALE_DISK,    /* the disk lacks state that peers have seen, so the member is treated as wiped */
    RAFT_FILES_CHECKED, /* lacks_files: the result of the check; see 'Missing files' above */
    /* entry: a configuration with only this member, which the caller has already saved (recovery/fork.h). It is appended
       in a new term, without a leader or a quorum. This must be the first event after the log's replay. */
    RAFT_FORK,
    /* entry: a copy of the latest configuration, which the new leader appends as its jump (see 'Suspected' above). This
       event must directly follow the one that has set raft_effects.needs_jump. */
    RAFT_JUMP,
    /* This process was paused or busy, so the lack of messages doesn't mean that its peers are down. Raft restarts the
       election and CheckQuorum timers. A second RAFT_RESUMED has no effect unless the peers have been in contact since
       the first. The caller must send this event before any events that queued up during the pause. */
    RAFT_RESUMED,
    /* Forces a raft_save, because the caller has other state to save along with term and vote. No message waits for
       it, so a slow disk doesn't silence the member. */
    RAFT_SAVE_STATE,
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
        bool lacks_files;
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

struct raft_save {
    uint64_t number;
    raft_term term;
    member_id vote;
    raft_term no_vote_before_term;
    bool recovering, suspected;
};

/* The result of a RAFT_READ. */
struct raft_read_result {
    uint64_t context;
    raft_index index; /* the read index: the read may be served once it is applied */
    enum error error; /* ERR_OK, ERR_NO_LEADER, ERR_LEADER_CHANGED */
};

struct raft_read_log {
    member_id peer;
    raft_index first_index;
    raft_index last_index;
    uint64_t bytes_max;
};

/* The actions that the caller of raft_step (the host) must execute. Raft grows the arrays and reuses them.
   raft_effects_clear releases the messages and entries that the host hasn't taken ownership of. */
struct raft_effects {
    struct peer_message *messages; /* to send now: everything on which they depend is durable */
    uint32_t message_count, message_capacity;
    struct raft_read_result *reads;
    uint32_t read_count, read_capacity;
    struct raft_read_log *log_reads;
    uint32_t log_read_count, log_read_capacity;
    member_id *snapshot_peers; /* peers that need the snapshot */
    uint32_t snapshot_peer_count, snapshot_peer_capacity;
    struct raft_write write;  /* the log write to issue; write.entry_count is 0 if there is none */
    struct raft_save save;    /* the term and vote to save; save.number is 0 if there is none */
    bool role_changed;        /* role, leader or term changed: see raft_status */
    bool needs_jump;          /* the next event must be RAFT_JUMP, which resets this */
    enum error propose_error; /* of a RAFT_PROPOSE: ERR_OK, ERR_NO_LEADER (not the leader), ERR_OVERLOADED */
    raft_index proposed_index;
};

/* Adds a message to send immediately, and takes ownership of its entries. Unlike Raft's own messages, it doesn't wait
   for term and vote to be saved, so it must not reveal a term or vote that isn't durable yet. */
void raft_effects_add_message(struct raft_effects *effects, const struct peer_message *message);
void raft_effects_add_snapshot_peer(struct raft_effects *effects, member_id peer);
void raft_effects_clear(struct raft_effects *effects);
void raft_effects_free(struct raft_effects *effects);

struct raft;

/* `logger` is borrowed as long as the object lives. */
struct raft *raft_new(const struct raft_config *config, const struct raft_boot *boot, struct logger *logger);
void raft_free(struct raft *raft);

/* These replay the log at startup, before the first event. raft_recover_entry takes ownership of the entry, and treats
   it as durable. If the entry's index is already in use, the log is truncated there first. */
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
    raft_index leader_commit; /* on a follower, the leader's commit index, which may be beyond this log */
    raft_index applied;
    raft_index last_index;
    raft_term last_term;
    raft_index durable_index;
    raft_index first_index; /* index of the first entry that the log still has */
    bool recovering;
    bool suspected; /* implies `recovering` */
    /* This member must not vote in terms below this one, because it has lost the record of its votes in them. 0 if it
       lost none. */
    raft_term no_vote_before_term;
    /* The index at which the leader's log conflicts with an entry that this member must keep; 0 if there is none. */
    raft_index contradicted_index;
    bool may_serve; /* true on a leader that has committed an entry of its own term */
    bool is_transferring;
    member_id handed_to; /* the member that this leader sent PEER_TIMEOUT_NOW to; 0 if there is none */
    uint64_t unapplied_bytes;
    uint64_t cached_bytes;
    uint64_t undurable_bytes; /* of the entries after durable_index */
    uint64_t members_version; /* counts the changes of raft_members and raft_committed_members */
};
raft_term raft_current_term(const struct raft *raft);
struct raft_status raft_status(const struct raft *raft);

/* These return the latest configuration in the log, committed or not, and the latest committed one. Both are valid
   until the next raft_step. */
const struct configuration *raft_members(const struct raft *raft);
const struct configuration *raft_committed_members(const struct raft *raft);
/* Returns true if raft_members is a deposed leader's entry that predates raft_committed_members, whatever their indexes
   suggest. That can happen after RAFT_MEMBERS_LEARNED, and lasts until a leader truncates this log. It is harmless to
   Raft, because a log that lacks a committed entry wins no election. But the entry may hold revoked credentials. */
bool raft_members_are_obsolete(const struct raft *raft);
/* Returns true if this member leads and would accept a new configuration now. */
bool raft_may_change_members(const struct raft *raft);
/* Returns true if this leader is a witness, a learner or removed, and waits for the host's RAFT_TRANSFER. */
bool raft_must_transfer(const struct raft *raft);

/* The leader's view of a peer. On other members, only `awaited` and `connected_since` are meaningful. */
struct raft_peer_status {
    member_id id;
    raft_index match;
    raft_index next;
    bool recently_active;    /* responded within the last election timeout */
    bool caught_up;          /* has all entries that were in the log one to two election timeouts ago */
    time_ns connected_since; /* TIME_NS_NEVER if it isn't connected */
    bool needs_snapshot;
    bool recovering;
    bool awaited; /* this member was wiped, and can't finish recovering until it receives this peer's term */
};
/* Fills `out`, an array of MEMBERS_MAX elements. Returns the number of peers. */
uint32_t raft_peers(const struct raft *raft, struct raft_peer_status *out);
/* Returns the status of one peer; its id is 0 if it isn't a member. */
struct raft_peer_status raft_peer_status(const struct raft *raft, member_id id);

/* Returns true if there is a connection to this peer. */
bool raft_is_connected(const struct raft *raft, member_id id);

/* Returns this member's term and last entry; the `incarnation` field isn't set. If this member has lost data, the
   values are upper bounds that include whatever it may have lost. If it is only suspected, the entry is such a bound,
   but the term is exact. */
struct incarnation_record raft_own_incarnation_record(const struct raft *raft);
/* Returns what this member knows about the current run (incarnation) of a peer's process: the peer's highest durable
   term, and the last entry that the peer acknowledged to this member in that term. */
struct incarnation_record raft_peer_incarnation_record(const struct raft *raft, member_id id);

/* Returns the term of the entry at `index`, or 0 if the index is outside the log. */
raft_term raft_term_at(const struct raft *raft, raft_index index);

/* For the simulator's checkers: gets the term and chained checksum (replog/entry/entry.h) of an entry that is in memory,
   or of the entry just before the first such entry. Returns false for any other index. */
bool raft_entry_at(const struct raft *raft, raft_index index, raft_term *term, uint32_t *chain);

/* For tests: CHECKs how all fields relate. Call it between two events. */
void raft_check_invariants(const struct raft *raft);

const char *raft_role_name(enum raft_role role);

#endif
