/*
 * peer_message.h - the messages between members.
 *
 * One flat struct serves all types. A field that a type doesn't use is zero, and takes no bytes on the wire
 * (replog/peers/peer_codec.h). The types are Raft's RPCs (dissertation figure 3.1, §6.4 for reads, §3.10 for
 * leadership transfer, §9.6 for PreVote), snapshot transfer, forwarded commands, and requests of state machines.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_MESSAGE_H
#define CORACLE_REPLOG_PEERS_PEER_MESSAGE_H

#include "base/types.h"
#include "replog/log/entry.h"

enum peer_message_type {
    PEER_PREVOTE = 1,   /* index, log_term: the last entry; term: the term in which the sender would campaign */
    PEER_PREVOTE_REPLY, /* rejected */
    PEER_VOTE,          /* index, log_term: the last entry; transfer: vote even if there is a leader */
    PEER_VOTE_REPLY,    /* rejected */
    /* index, log_term: the entry before `entries`; commit; context: round of the read barrier. Without entries this is
       a heartbeat or a probe. */
    PEER_APPEND,
    /* index: the last durable entry that matches, or the refused index if rejected; hint_index, hint_term: where to
       look for a match; context: as in the PEER_APPEND */
    PEER_APPEND_REPLY,
    PEER_SNAPSHOT, /* index, log_term: the snapshot's last entry; offset, total, data: one chunk */
    /* index; offset: bytes that the receiver holds; rejected: start again from offset or, if there is a reason, the
       receiver refuses the snapshot */
    PEER_SNAPSHOT_REPLY,
    PEER_TIMEOUT_NOW, /* the receiver must campaign at once: leadership is handed to it */
    PEER_READ,        /* context: asks the leader for a read index (forwarded barrier) */
    PEER_READ_REPLY,  /* context; index: the read index; commit; rejected: the sender isn't the leader */
    PEER_FORWARD,     /* context: the command's sequence; incarnation; entries: one command to propose; requester */
    /* context: the command's sequence. If rejected, the command wasn't proposed (reason). Otherwise it was applied, and
       `commit` is the leader's commit index. */
    PEER_FORWARD_REPLY,
    PEER_GOODBYE,         /* the sender closes the connection on purpose, and hasn't crashed */
    PEER_DIVERGED,        /* index: the receiver's state differs from the majority's since this index */
    PEER_MACHINE_REQUEST, /* from a member's state machine to the leader's; context, incarnation, machine, requester */
    /* context, incarnation: as in the request. If rejected, the request wasn't answered (reason). Otherwise reason is
       the result; machine; index: the leader's applied index; commit. */
    PEER_MACHINE_REPLY,
    PEER_MESSAGE_TYPE_END,
};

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
    /* The sender's acknowledgement doesn't count for any quorum (raft.h, 'Recovering'). */
    bool recovering;
    uint32_t reason; /* enum error, in a rejection or an answer */
    raft_index hint_index;
    raft_term hint_term;
    uint64_t context;
    uint64_t incarnation;
    /* The sender's apply hash after hash_index, for the comparison of states. hash_index is 0 if there is none. */
    raft_index hash_index;
    uint64_t apply_hash;
    uint64_t machine[3]; /* numbers whose meaning only the state machines know */
    uint64_t requester;  /* see replog_event */
    bool disk_full;      /* APPEND_REPLY: the sender would refuse writes if it were the leader */
    uint64_t budget;     /* APPEND_REPLY: the sender's offer (replog_min_memory_budget); 0 if there is none */
    uint32_t priority;   /* APPEND_REPLY: the sender's priority (replog_config); 0 if it shouldn't lead now */
    /* APPEND to a witness: all data members have the committed log up to this index on their disks; nodes may join that no
       operator has added. */
    raft_index held_index;
    bool open;
    /* APPEND_REPLY of a witness: see struct snapshot_demand. */
    raft_index wanted_index;
    bool urgent;
    /* A snapshot chunk. `data` is a view into memory that the carrier of the message owns. */
    uint64_t offset;
    uint64_t total;
    struct bytes data;
    /* An array that the carrier of the message owns, with one reference for each entry. */
    struct entry **entries;
    uint32_t entry_count;
};

const char *peer_message_type_name(enum peer_message_type type);
/* Appends a readable line for traces: the type, and the fields that are used. */
void peer_message_describe(const struct peer_message *message, struct buffer *out);

/* Drops the references to the entries, frees the array, and leaves the message without entries. */
void peer_message_release(struct peer_message *message);

#endif
