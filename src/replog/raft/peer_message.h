/*
 * peer_message.h - the messages that members exchange after the handshake.
 *
 * One flat struct serves all types. A field that a type doesn't use is zero, and takes no space on the wire
 * (peer_codec.h). The types cover Raft's RPCs (dissertation figure 3.1; §6.4 for reads, §3.10 for leadership transfer,
 * §9.6 for PreVote), snapshot transfer, forwarded commands, and requests between state machines. The comment on each
 * type lists the fields that it uses.
 */
#ifndef CORACLE_REPLOG_RAFT_PEER_MESSAGE_H
#define CORACLE_REPLOG_RAFT_PEER_MESSAGE_H

#include "base/types.h"
#include "replog/entry/entry.h"

enum peer_message_type {
    PEER_PREVOTE = 1,   /* index, log_term: the last entry; term: the term in which the sender would campaign */
    PEER_PREVOTE_REPLY, /* rejected: the vote was denied; recovering: see enum ballot */
    PEER_VOTE,          /* index, log_term: the last entry; transfer: vote even if there is a leader */
    PEER_VOTE_REPLY,    /* rejected: the vote was denied; recovering: see enum ballot */
    /* index, log_term: the entry before `entries`; commit: the leader's commit index; context: the number of the
       heartbeat round that confirms leadership for reads. Without entries, this is a heartbeat, or tests whether the
       logs match at `index`. hint_index: a suspected receiver is cleared once it has this entry (raft.h). */
    PEER_APPEND,
    /* index: the last durable entry that matches the leader's log or, if `rejected` is set, the `index` of the rejected
       PEER_APPEND; hint_index, hint_term: after a rejection, the last entry that may still match; context: echoed from
       the PEER_APPEND; received_index */
    PEER_APPEND_REPLY,
    PEER_SNAPSHOT, /* index, log_term: the snapshot's last entry; offset, total, data: one chunk */
    /* index: the snapshot's last entry; offset: the number of bytes received. If `rejected` is set without a
       `reason`, the leader must resend from `offset`. If `rejected` is set with a `reason`, the follower declines
       the snapshot. */
    PEER_SNAPSHOT_REPLY,
    PEER_TIMEOUT_NOW, /* leadership transfer: the receiver must campaign immediately */
    PEER_READ,        /* requests a read index from the leader; context: identifies the request */
    /* context: echoed from the PEER_READ; index: the read index; commit: the leader's commit index; rejected: the
       sender isn't the leader */
    PEER_READ_REPLY,
    /* Forwards a command to the leader. entries: the one command to propose; context: its sequence number; incarnation:
       the sender's incarnation number; requester: the user on whose behalf the command is proposed. */
    PEER_FORWARD,
    /* context: the command's sequence number. If `rejected` is set, this copy wasn't proposed, and `reason` says why.
       Otherwise the command was applied, and `commit` is the leader's commit index. */
    PEER_FORWARD_REPLY,
    PEER_GOODBYE,  /* the sender is closing the connection gracefully, and hasn't crashed */
    PEER_DIVERGED, /* index: the receiver's state has diverged from the majority's at this index */
    /* A request from a member's state machine to the leader's state machine. Uses the fields context, incarnation,
       machine and requester. */
    PEER_MACHINE_REQUEST,
    /* context, incarnation: echoed from the request. If `rejected` is set, the request wasn't processed, and `reason`
       says why. Otherwise `reason` and `machine` hold the result, `index` is the leader's applied index, and `commit`
       is its commit index. */
    PEER_MACHINE_REPLY,
    /* These two are described in core/health_monitor.c. */
    PEER_PING,   /* context: the time of sending; total: the number of zeros that follow on the wire */
    PEER_HEALTH, /* context: echoed from a PEER_PING, or 0; offset: how long that has waited, in ns; data: a report */
    /* These two bypass Raft (member_ask_peers). */
    PEER_QUESTION,       /* context: identifies the question; data: opaque */
    PEER_QUESTION_REPLY, /* context: echoed from the PEER_QUESTION; data: opaque */
    PEER_MESSAGE_TYPE_END,
};

#define PEER_QUESTION_BYTES_MAX 256u
#define PEER_QUESTION_REPLY_BYTES_MAX (512u * 1024)

struct peer_message {
    enum peer_message_type type;
    member_id from;
    member_id to;
    raft_term term; /* the sender's term, except in a PREVOTE */
    raft_index index;
    raft_term log_term;
    raft_index commit;
    bool rejected;
    bool transfer;
    /* The sender may have lost log entries, so its acknowledgment doesn't count toward any quorum (see 'Recovering' in
       raft.h). */
    bool recovering;
    /* APPEND_REPLY: the last entry that the sender has in memory, or 0 if it wants no more. It only opens the leader's
       window, and never counts toward a quorum. */
    raft_index received_index;
    /* APPEND_REPLY, READ: the sender hasn't saved `term` yet, so the message proves nothing (raft.h, 'A slow disk'). */
    bool unsaved;
    /* The message must not overtake earlier ones that have this flag, but all others may overtake it. It is implied by
       entries and by snapshot chunks, and isn't sent. */
    bool is_bulk;
    uint32_t reason; /* an enum error, in a rejection or a reply */
    raft_index hint_index;
    raft_term hint_term;
    uint64_t context;
    uint64_t incarnation;
    /* The sender's running hash of all entries applied up to hash_index, and of their results. It is compared to detect
       divergence. hash_index is 0 if the message carries no hash. */
    raft_index hash_index;
    uint64_t apply_hash;
    uint64_t machine[3]; /* opaque values for the state machine */
    uint64_t requester;  /* the user on whose behalf a request is made (replog.h) */
    uint64_t owner;      /* FORWARD: the client whose budgets the command counts toward */
    bool disk_full;      /* APPEND_REPLY: the sender would reject writes if it were the leader */
    uint64_t budget;     /* APPEND_REPLY: the sender's memory budget for old revisions; 0 if it has none */
    uint32_t priority;   /* APPEND_REPLY: the sender's priority (replog_config); 0 if it shouldn't lead now */
    /* APPEND_REPLY: the sender's struct replog_memory. */
    uint32_t memory_level;
    uint64_t compact_to;
    /* Both fields are set in a PEER_APPEND to a witness. held_index: all data members have persisted the committed log
       up to this index. open: nodes may join without being added by an operator. */
    raft_index held_index;
    bool open;
    /* In a PEER_APPEND_REPLY from a witness: the witness requests a snapshot that covers this index (witness.c). */
    raft_index wanted_index;
    bool urgent;
    /* A snapshot chunk, or as the type says. `data` is borrowed from whoever owns the message. */
    uint64_t offset;
    uint64_t total;
    struct bytes data;
    /* The message's owner owns this array, and holds one reference to each entry. */
    struct entry **entries;
    uint32_t entry_count;
};

const char *peer_message_type_name(enum peer_message_type type);
/* Appends a one-line description for traces: the type, and the fields that are set. */
void peer_message_describe(const struct peer_message *message, struct buffer *out);

/* Returns true if the message echoes a ping of the current connection, and then sets `out` to the round-trip time. An
   earlier ping may be of another process, with another clock. */
bool peer_message_round_trip(const struct peer_message *message, time_ns connected_since, time_ns now, time_ns *out);

/* Drops the references to the entries, frees the array, and leaves the message without entries. */
void peer_message_release(struct peer_message *message);

#endif
