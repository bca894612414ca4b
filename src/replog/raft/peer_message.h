/*
 * peer_message.h - the messages that members exchange after the handshake.
 *
 * A message is a tagged union: its type selects one of the bodies below. The types cover Raft's RPCs (dissertation
 * figure 3.1; §6.4 for reads, §3.10 for leadership transfer, §9.6 for PreVote), snapshot transfer, forwarded commands,
 * and requests between state machines.
 *
 * peers/peer_codec.c maps each field to the wire format. docs/contributing/changes.md says how to add one.
 */
#ifndef CORACLE_REPLOG_RAFT_PEER_MESSAGE_H
#define CORACLE_REPLOG_RAFT_PEER_MESSAGE_H

#include "base/error.h"
#include "base/types.h"
#include "replog/entry/entry.h"

/* The values are sent to other members, so never change them. */
enum peer_message_type {
    PEER_PREVOTE = 1,
    PEER_PREVOTE_REPLY,
    PEER_VOTE,
    PEER_VOTE_REPLY,
    PEER_APPEND,
    PEER_APPEND_REPLY,
    PEER_SNAPSHOT,
    PEER_SNAPSHOT_REPLY,
    PEER_TIMEOUT_NOW, /* leadership transfer: the receiver must campaign immediately. Has no body. */
    PEER_READ,
    PEER_READ_REPLY,
    PEER_FORWARD,
    PEER_FORWARD_REPLY,
    PEER_GOODBYE, /* the sender is closing the connection gracefully, and hasn't crashed. Has no body. */
    PEER_DIVERGED,
    PEER_MACHINE_REQUEST,
    PEER_MACHINE_REPLY,
    PEER_PING,
    PEER_HEALTH,
    PEER_QUESTION,
    PEER_QUESTION_REPLY,
    PEER_MESSAGE_TYPE_END,
};

/* ---- elections ---- */

/* Requests a vote or a pre-vote. */
struct peer_vote {
    raft_index last_index; /* of the candidate's log */
    raft_term last_term;
    bool is_transfer; /* the leader has asked for this election, so vote even if it is still active */
};

struct peer_vote_reply {
    bool denied;
    bool suspected;        /* the vote is granted by a member whose disk may be stale ('Suspected' in raft.h) */
    raft_index last_index; /* echoed from a request whose term is stale, for the debug log */
};

/* ---- replication ---- */

/* A member's running hash of the entries that it has applied, and of their results (core/divergence.c). */
struct peer_apply_hash {
    raft_index index; /* the last entry that the hash covers, or 0 if the message has no hash */
    uint64_t hash;
};

/* Without entries, an append is a heartbeat, or tests whether the logs match at previous_index. */
struct peer_append {
    raft_index previous_index; /* of the entry before `entries` */
    raft_term previous_term;
    struct entry **entries; /* the message's owner owns this array, and holds one reference to each entry */
    uint32_t entry_count;
    raft_index commit;         /* the leader's commit index */
    uint64_t read_round;       /* the round of heartbeats that confirms leadership for reads (read_index.c), or 0 */
    raft_index clearing_index; /* a suspected receiver is cleared once it has this entry ('Suspected' in raft.h) */
    bool is_bulk;              /* see peer_message_is_bulk. This field isn't sent. */

    struct peer_apply_hash applied; /* only without entries. Followers don't compare it; only the leader compares. */

    /* Only for a witness (core/witness.c). */
    raft_index held_index; /* all data members have persisted the committed log up to this index */
    bool join_is_open;     /* nodes may join without being added by an operator */
};

struct peer_append_reply {
    bool rejected;
    union {
        raft_index match_index;    /* unless rejected: the last durable entry that matches the leader's log */
        raft_index rejected_index; /* if rejected: the append's previous_index */
    };
    raft_index hint_index; /* if rejected: the last entry that may still match */
    raft_term hint_term;
    /* The last entry that the sender has in memory, or 0 if it wants no more. It only opens the leader's window, and
       never counts toward a quorum. */
    raft_index received_index;
    uint64_t read_round; /* the latest one that the sender has seen */
    bool recovering;     /* the sender may have lost entries, so it counts toward no quorum ('Recovering' in raft.h) */

    struct peer_apply_hash applied;

    /* What the leader needs to know to choose a successor (core/leadership_transfer.c). */
    uint32_t priority;      /* replog_config.priority, or 0 if the sender shouldn't lead now */
    bool disk_full;         /* the sender would reject writes if it were the leader */
    uint64_t memory_budget; /* for old revisions, in bytes; 0 if the sender has none */
    uint32_t memory_level;  /* this and compact_to are the sender's struct replog_memory */
    uint64_t compact_to;

    /* Why a restart would cost the sender its vote. The leader bases no membership change on such a member. */
    bool is_recovery_unsaved; /* see replog_set_recovery_unsaved */
    bool lacks_files;         /* see 'Missing files' in raft.h */

    /* Only from a witness (core/witness.c). */
    raft_index wanted_index; /* the witness requests a snapshot that covers this index */
    bool snapshot_is_urgent;
};

/* One chunk of a snapshot. */
struct peer_snapshot {
    raft_index last_index; /* of the last entry that the snapshot covers */
    raft_term last_term;
    uint64_t size_bytes; /* of the entire snapshot */
    uint64_t offset;     /* of `data` in the snapshot */
    struct bytes data;   /* borrowed from whoever owns the message */
};

/* If `rejected` is set without a `reason`, the leader must resend from received_bytes. With a `reason`, the follower
   declines the snapshot. */
struct peer_snapshot_reply {
    raft_index last_index; /* this and last_term are echoed from the chunk */
    raft_term last_term;
    uint64_t received_bytes;
    bool rejected;
    enum error reason;
};

/* Tells the receiver that its state differs from the majority's. */
struct peer_diverged {
    raft_index index; /* of the entry after which the states differ */
};

/* ---- requests to the leader ---- */

/* Requests a read index. */
struct peer_read {
    uint64_t id;
    bool recovering; /* as in struct peer_append_reply */
};

struct peer_read_reply {
    uint64_t id;   /* echoed from the request */
    bool rejected; /* the sender isn't the leader */
    raft_index read_index;
    raft_index commit; /* the sender's commit index */
};

/* Asks the leader to propose a command. The sender, its incarnation and the sequence number identify the command. */
struct peer_forward {
    struct entry *entry; /* the message's owner holds one reference */
    uint64_t incarnation;
    uint64_t sequence;
    uint64_t requester; /* the user on whose behalf the command is proposed (replog.h) */
    uint64_t owner;     /* the client whose budgets the command counts toward */
};

/* If `rejected` is set, this copy of the command wasn't proposed, and `reason` says why. Otherwise it was applied. */
struct peer_forward_reply {
    uint64_t incarnation; /* if rejected: echoed from the request */
    uint64_t sequence;    /* echoed from the request */
    bool rejected;
    enum error reason;
    raft_index commit; /* unless rejected: the leader's commit index */
};

/* A request from a member's state machine to the leader's, which needs no log entry. A lease renewal is one. */
struct peer_machine_request {
    uint64_t incarnation;
    uint64_t sequence;
    uint64_t requester; /* the user on whose behalf the request is made (replog.h) */
    uint64_t values[3]; /* the state machine defines them */
};

/* If `rejected` is set, the request wasn't processed, `error` says why, and the fields after it are zero. */
struct peer_machine_reply {
    uint64_t incarnation; /* this and `sequence` are echoed from the request */
    uint64_t sequence;
    bool rejected;
    enum error error;
    uint64_t values[3]; /* the state machine defines them */
    raft_index applied; /* the leader's applied index */
    raft_index commit;  /* the leader's commit index */
};

/* ---- measuring members and links (core/health_monitor.c) ---- */

struct peer_ping {
    time_ns sent_at;        /* by the sender's clock */
    uint64_t padding_bytes; /* the number of zeros that follow on the wire */
};

struct peer_health {
    time_ns ping_sent_at;  /* echoed from a ping of the receiver, or 0 */
    time_ns ping_held_for; /* the time from that ping's arrival until this message was sent */
    struct bytes report;   /* an encoded struct health_statement; borrowed from whoever owns the message */
};

/* ---- questions, which bypass Raft (member_ask_peers) ---- */

#define PEER_QUESTION_BYTES_MAX 256u
#define PEER_QUESTION_REPLY_BYTES_MAX (512u * 1024)

/* A question, or the reply to one. */
struct peer_question {
    uint64_t id;       /* the reply echoes it */
    struct bytes data; /* opaque; borrowed from whoever owns the message */
};

/* ---- the message ---- */

struct peer_message {
    enum peer_message_type type;
    /* The sender hasn't saved `term` yet, so the message proves nothing ('A slow disk' in raft.h). Only a
       PEER_APPEND_REPLY or a PEER_READ may be sent before the save. */
    bool unsaved;
    member_id from;
    member_id to;
    /* The sender's term. A pre-vote, and a reply that grants one, have the term in which the candidate would campaign.
       A snapshot's reply echoes the leader's term. It is 0 in messages for which no term matters, such as a ping. */
    raft_term term;
    union {
        struct peer_vote vote;             /* PEER_PREVOTE and PEER_VOTE */
        struct peer_vote_reply vote_reply; /* PEER_PREVOTE_REPLY and PEER_VOTE_REPLY */
        struct peer_append append;
        struct peer_append_reply append_reply;
        struct peer_snapshot snapshot;
        struct peer_snapshot_reply snapshot_reply;
        struct peer_diverged diverged;
        struct peer_read read;
        struct peer_read_reply read_reply;
        struct peer_forward forward;
        struct peer_forward_reply forward_reply;
        struct peer_machine_request machine_request;
        struct peer_machine_reply machine_reply;
        struct peer_ping ping;
        struct peer_health health;
        struct peer_question question; /* PEER_QUESTION and PEER_QUESTION_REPLY */
    };
};

const char *peer_message_type_name(enum peer_message_type type);
/* Appends a one-line description for the debug log: the type, the term, and the most important fields that are set. */
void peer_message_describe(const struct peer_message *message, struct buffer *out);

/* Returns the size of the message's entries, data or padding. */
size_t peer_message_payload_bytes(const struct peer_message *message);
/* Returns true if the message must not overtake earlier bulk messages. All other messages may overtake it (peers.h). */
bool peer_message_is_bulk(const struct peer_message *message);

/* Returns true if the message echoes a ping of the current connection, and then sets `out` to the round-trip time. An
   earlier ping may be of another process, with another clock. */
bool peer_message_round_trip(const struct peer_message *message, time_ns connected_since, time_ns now, time_ns *out);

/* Drops the references to the entries, and leaves the message without entries. */
void peer_message_release(struct peer_message *message);

#endif
