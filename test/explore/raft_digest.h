/*
 * raft_digest.h - copies and digests of a member's Raft state, for the explorer's search of all event orders.
 *
 * Two members with equal digests behave identically: the same events lead to the same effects and to equal digests
 * again, apart from the numbers of saves and writes. The digest is deliberately coarse, to keep the state space small,
 * so the caller must guarantee the following:
 *
 * - Each tick is of one of two kinds. Either every timer has expired. Or the member is the leader, one heartbeat
 *   interval has passed, and all such intervals add up to less than a third of an election timeout. So the digest
 *   records only whether each timer has expired, and omits the random state.
 * - RAFT_PEER_CONNECTED reports a new incarnation of the peer either to both members or to neither.
 * - The clock starts at more than an election timeout, so that time 0 ("never") is far in the past.
 * - The host applies all committed entries in each iteration, so that no acknowledgment is deferred.
 * - There is no RAFT_MEMBERS_LEARNED, which could demote a voter that has counted timeouts to a learner. Nor is there
 *   RAFT_RESUMED or RAFT_STALE_DISK, which read old times and terms of peers.
 *
 * The digest omits fields that only raft_status, raft_peers and raft_peer_incarnation_record report.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_DIGEST_H
#define CORACLE_REPLOG_RAFT_RAFT_DIGEST_H

#include "replog/raft/raft.h"

/* Returns a copy, which the caller frees with raft_free. It shares the logger, and has references to the entries. */
struct raft *raft_copy(const struct raft *raft);

/* Return the digest that the state or message would have if each member N were renamed to names[N]. names[0] is 0. The
   digest omits the order of members in a configuration, although it breaks ties: which peers confirm a leader's second
   read barrier, and to which one a witness or a removed leader hands over. */
uint64_t raft_digest(const struct raft *raft, const member_id *names);
uint64_t raft_message_digest(const struct peer_message *message, const member_id *names);

/* Undoes what backoff and slow disks have added to timeouts, so that each expires within two election timeouts. Their length matters only in real time, and isn't part of a digest. */
void raft_limit_timeouts(struct raft *raft);

/* Returns an entry of the log, borrowed, or NULL if it isn't in memory. */
struct entry *raft_entry_in_memory(const struct raft *raft, raft_index index);
/* Returns the number of messages and reads queued in this member. Repeated requests make it grow without limit. */
uint32_t raft_backlog(const struct raft *raft);

/* Returns a digest of the numbers, in their order. */
#define DIGEST(...) raft_digest_numbers((const uint64_t[]){__VA_ARGS__}, sizeof((const uint64_t[]){__VA_ARGS__}))
static inline uint64_t raft_digest_numbers(const uint64_t *numbers, size_t size_bytes)
{
    return bytes_hash(bytes_of(numbers, size_bytes), 0);
}

#endif
