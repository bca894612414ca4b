/*
 * entry.h - one entry of the replicated log, as one allocation, encoded once.
 *
 * `record` holds the bytes that go unchanged to the leader's disk, over the wire and to the
 * followers' disks. Fields are little-endian:
 *
 *     offset  size  field
 *          0     4  payload_bytes
 *          4     4  chain: CRC-32C over the previous entry's chain value and over this record from
 *                   offset 8 to its end, with payload_bytes in front
 *          8     8  index
 *         16     8  term
 *         24     1  type (enum entry_type)
 *         25     7  zero
 *         32     …  payload
 *
 * A record is valid if and only if its size fits, its index is the previous one's plus 1, its type
 * is known, and its chain value matches. The chain makes two logs that agree on (index, chain)
 * agree on everything before (log matching, dissertation §3.5), and is the same on all members.
 *
 * Ownership: `refs` counts the references, and only the core thread changes it. Other threads read
 * entries to which the core thread holds a reference.
 */
#ifndef CORACLE_REPLOG_LOG_ENTRY_H
#define CORACLE_REPLOG_LOG_ENTRY_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define ENTRY_HEADER_BYTES 32
/* The largest request that a node can be configured to accept (64 MiB), plus room for its key and for the command
   around them. Members accept entries of this size from each other. The limit for clients is each node's own
   setting, and is checked before a command is proposed. */
#define ENTRY_PAYLOAD_BYTES_MAX (65u * 1024 * 1024)

enum entry_type {
    ENTRY_EMPTY = 1,      /* a new leader's first entry */
    ENTRY_COMMAND = 2,    /* a command for the state machine: its identity, then the machine's own bytes */
    ENTRY_MEMBERSHIP = 3, /* the cluster's members: the request's identity, then membership_change.h */
};

struct entry {
    uint32_t refs;
    uint32_t record_bytes; /* header and payload */
    uint8_t record[];
};

/* Returns a new entry with one reference. Its header is zero except for the payload's size and the type. */
struct entry *entry_new(enum entry_type type, size_t payload_bytes);
struct entry *entry_ref(struct entry *entry);
void entry_unref(struct entry *entry);

static inline raft_index entry_index(const struct entry *entry)
{
    return get_u64(entry->record + 8);
}
static inline raft_term entry_term(const struct entry *entry)
{
    return get_u64(entry->record + 16);
}
static inline enum entry_type entry_type_of(const struct entry *entry)
{
    return (enum entry_type)entry->record[24];
}
static inline uint32_t entry_chain(const struct entry *entry)
{
    return get_u32(entry->record + 4);
}
static inline uint8_t *entry_payload(struct entry *entry)
{
    return entry->record + ENTRY_HEADER_BYTES;
}
static inline struct bytes entry_payload_bytes(const struct entry *entry)
{
    return bytes_of(entry->record + ENTRY_HEADER_BYTES, entry->record_bytes - ENTRY_HEADER_BYTES);
}

/* The payload of every entry except an ENTRY_EMPTY begins with these bytes: three u64. */
#define ENTRY_IDENTITY_BYTES 24u

/* Identifies a command by its proposer and its number. No two commands have all three values in common, so each is
   applied at most once. */
struct entry_identity {
    member_id origin;
    uint64_t incarnation; /* of that member (replog/cluster/incarnation.h) */
    uint64_t sequence;    /* counts the commands of that incarnation from 1 */
};
/* Returns the entry's identity, or all zeros if it has none. */
struct entry_identity entry_identity(const struct entry *entry);
/* Writes the identity into the payload, which must have room for it. */
void entry_set_identity(struct entry *entry, const struct entry_identity *identity);

/* An entry after which a log begins. */
struct log_position {
    raft_index index; /* 0 if there is none */
    raft_term term;
    uint32_t chain;
};

/* Gives the entry its place in the log: fills in index, term and chain. */
void entry_seal(struct entry *entry, raft_index index, raft_term term, uint32_t previous_chain);

/* Returns true if the entry's chain value continues `previous_chain`. */
bool entry_follows(const struct entry *entry, uint32_t previous_chain);

/*
 * Reads the next record from `reader` into a new entry (out, owned by the caller). Checks size and
 * type; the caller checks index and chain, which need the previous entry. Returns ERR_BAD_FRAME,
 * and allocates nothing, if the record is malformed.
 */
enum error entry_read(struct reader *reader, struct entry **out);

#endif
