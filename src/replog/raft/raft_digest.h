/*
 * raft_digest.h - copies and digests of a member's consensus state, for exploring all orders of events (test/explore).
 * The server doesn't use them.
 *
 * Two members with equal digests react equally: the same events lead to the same effects and to equal digests again,
 * apart from the numbers of saves and writes. A digest is coarse, so that few states differ. It therefore needs these
 * promises from the caller:
 *
 *   - Each tick is of one of two kinds. Either so much time has passed that every timer has run out. Or the member
 *     leads, one heartbeat interval has passed, and all such intervals together are less than a third of an election
 *     timeout. So the digest only says whether each timer has run out, and leaves out the random numbers.
 *   - RAFT_PEER_CONNECTED says the same about the peer's incarnation to both: that it is new, or that it isn't.
 *   - The clock begins after more than an election timeout, so that the time 0 ("never") is long ago.
 *   - The host applies all committed entries in each turn, so that no acknowledgement is held back.
 *   - There is no RAFT_MEMBERS_LEARNED, which could make a learner of a voter that has counted timeouts. Nor is there
 *     RAFT_RESUMED or RAFT_STALE_DISK, which read old times and terms of peers.
 *
 * Fields that only raft_status, raft_peers and raft_peer_incarnation_record report aren't in the digest.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_DIGEST_H
#define CORACLE_REPLOG_RAFT_RAFT_DIGEST_H

#include "replog/raft/raft.h"

/* Returns a copy, which the caller frees with raft_free. It shares the logger, and has references to the entries. */
struct raft *raft_copy(const struct raft *raft);

/* Both return the digest that the state or the message would have if each member N were called names[N]. names[0] is 0.
   The order of the members in a configuration isn't in the digest, although it decides ties: whom a leader asks to
   confirm its second read barrier, and to whom it hands over unasked. */
uint64_t raft_digest(const struct raft *raft, const member_id *names);
uint64_t raft_message_digest(const struct peer_message *message, const member_id *names);

/* Returns an entry of the log, borrowed, or NULL if it isn't in memory. */
struct entry *raft_entry_in_memory(const struct raft *raft, raft_index index);
/* Returns the number of messages and reads that wait in this member. Repeated requests make it grow without a limit. */
uint32_t raft_backlog(const struct raft *raft);

/* Returns a digest of the numbers, in their order. */
#define DIGEST(...) raft_digest_numbers((const uint64_t[]){__VA_ARGS__}, sizeof((const uint64_t[]){__VA_ARGS__}))
static inline uint64_t raft_digest_numbers(const uint64_t *numbers, size_t size_bytes)
{
    return bytes_hash(bytes_of(numbers, size_bytes), 0);
}

#endif
