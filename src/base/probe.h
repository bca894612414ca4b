/*
 * probe.h - coverage probes, which count how often the simulator reaches rare states.
 *
 * Examples are a follower that truncates conflicting entries, and a snapshot installed over a longer log. `./dev sim
 * --long` fails if no seed hits a probe, because the simulation then covers less than it appears to.
 *
 * To add a probe, add a row to PROBES, and put PROBE(NAME) where the state occurs, in the product or in the simulator.
 *
 * Probes count only in builds with -Dsimulation=true. In other builds PROBE does nothing, and the descriptions aren't
 * in the binary. The counters are plain globals, since a simulation is single-threaded. They are an exception to the
 * rule that deterministic modules have no globals, which is safe because those modules never read them.
 */
#ifndef CORACLE_BASE_PROBE_H
#define CORACLE_BASE_PROBE_H

#include <stdbool.h>
#include <stdint.h>

/* X(NAME, "what was reached") */
#define PROBES(X)                                                                                                      \
    X(FOLLOWER_TRUNCATED_CONFLICT, "a follower cut entries that conflicted with its leader's")                         \
    X(LEADER_LOST_QUORUM, "a leader lost touch with its quorum and stepped down")                                      \
    X(VOTE_DENIED_OLDER_LOG, "a vote was refused because the candidate's log is behind")                               \
    X(PREVOTE_DENIED_LEADER_ALIVE, "a PreVote was refused because the leader is alive")                                \
    X(VOTE_SPLIT, "a candidate was refused by a majority")                                                             \
    X(PAUSE_DETECTED, "a member stood still, and didn't hold that against the others")                                 \
    X(APPLY_DEFERRED, "entries waited for another turn to be applied")                                                 \
    X(LEADERSHIP_TRANSFERRED, "a member became leader because the old leader handed over")                             \
    X(LEADER_WITH_OLD_UNCOMMITTED,                                                                                     \
      "a new leader's log held entries of earlier terms that weren't known to be committed")                           \
    X(HIGHER_TERM_DEPOSED_LEADER, "a higher term made a leader step down")                                             \
    X(TRUNCATED_DURING_WRITE, "a conflict cut entries whose write was under way")                                      \
    X(TRUNCATED_DURABLE, "a conflict cut entries that were durable")                                                   \
    X(APPEND_REJECTED, "a follower's log didn't match, and the leader went back")                                      \
    X(FOLLOWER_NEEDS_SNAPSHOT, "a follower was behind the beginning of the leader's log")                              \
    X(LOG_READ_BACK, "entries were read back from the disk for a follower")                                            \
    X(LOG_READ_GONE, "entries that a follower needed were gone or damaged when they were read")                        \
    X(WINDOW_FULL, "a follower's window of unacknowledged appends was full")                                           \
    X(ACK_OF_RECOVERING, "a recovering member acknowledged, and it didn't count")                                      \
    X(READS_WAIT_FOR_OWN_COMMIT, "reads waited until a leader had committed an entry of its own term")                 \
    X(READ_REJECTED, "a member that leads no more refused a read index")                                               \
    X(READ_ROUND_WIDENED, "reads waited too long for the few members that were asked")                                 \
    X(READ_SHARED, "one barrier served several reads")                                                                 \
    X(MEMBER_RECOVERED, "a recovering member got all that it may have acknowledged, and was certain again")            \
    X(WIPED_MEMBER_RECOVERED, "a wiped member caught up, and took part again")                                         \
    X(RECOVERING_DENIED_VOTE, "a recovering member refused a vote because it may have had more than the candidate")    \
    X(CONFIGURATION_ROLLED_BACK, "a configuration was cut from a log, and the one before it counted again")            \
    X(LEADER_REMOVED_ITSELF, "a leader that was removed led until that was committed")                                 \
    X(MEMBERS_LEARNED, "a member that was away heard of newer members before it had their entry")                      \
    X(MEMBER_REMOVED, "a member heard that it was removed")                                                            \
    X(MEMBER_JOINED, "a newcomer became a member")                                                                     \
    X(MEMBER_PROMOTED, "a member had caught up, and was given its vote")                                               \
    X(PROMOTED_WHILE_RECOVERING, "a member was given its vote while another one was recovering")                       \
    X(MEMBER_MOVED, "a member told the cluster its new address")                                                       \
    X(MEMBER_REPLACED, "a member left because its successor votes")                                                    \
    X(CHANGE_WAITED, "a change of the members waited for the one before it")                                           \
    X(CHANGE_REJECTED, "a change was refused, since the members that are left couldn't go on")                         \
    X(STALE_DISK_DETECTED, "a member heard that its disk is older than what it has said")                              \
    X(COPIED_FILES, "a member found out that its files are a copy of those of a running one")                          \
    X(COPY_WITH_GAP, "a member that votes alone continued where its copied log has a gap")                             \
    X(SECOND_PROCESS, "a second process of a member was refused")                                                      \
    X(PEER_ADMITTED_BY_TOKEN, "a node was admitted by a join token")                                                   \
    X(PEER_ADMITTED_BY_SECRET, "a node was admitted by the cluster secret")                                            \
    X(PEER_ADMITTED_BY_ADDRESS, "a node was admitted by its address")                                                  \
    X(POLICY_TIGHTENED, "the admission policy changed from addresses to credentials")                                  \
    X(EXPECTED_NODE_JOINS, "a node that is listed but isn't a member started without a credential")                    \
    X(OPERATOR_FOLLOWED_ADVICE, "the operator made the join token that a rejected node asked for")                     \
    X(ATTACKER_RELAYED, "the attacker passed a member's proofs on to another connection")                              \
    X(ATTACKER_WAS_DIALED, "a member dialed an address that the attacker had taken over")                              \
    X(ATTACKER_MET_STALE_MEMBER, "the attacker held an address while a member with an outdated policy ran")            \
    X(DUPLICATE_DROPPED, "a command came twice, and was applied once")                                                 \
    X(HISTORY_COMPACTED, "the leader proposed compaction because the history was over its budget")                     \
    X(CONTENTS_SCRUBBED, "the scrub of contents came round, in several slices")                                        \
    X(FORWARD_REJECTED, "a forwarded command was refused")                                                             \
    X(FORWARDED_AGAIN, "a refused command was forwarded to the next leader")                                           \
    X(WRITE_WAITS_FOR_LEADER, "a write waited for a leader")                                                           \
    X(WRITE_LOST_WITH_LEADER, "a new leader's first entry showed that a write of an earlier term got lost")            \
    X(SNAPSHOT_NOT_NEEDED, "a snapshot had arrived whole, and the log had caught up meanwhile")                        \
    X(SNAPSHOT_IN_STEPS, "a snapshot took several slices")                                                             \
    X(SNAPSHOT_OVER_CONFLICT, "a snapshot was installed over a log that conflicts with it")                            \
    X(SNAPSHOT_INSTALLED, "a leader's snapshot was installed")                                                         \
    X(SNAPSHOT_ABORTED, "making a snapshot was given up")                                                              \
    X(FULL_DISK_TRANSFER, "a leader whose disk was full handed over")                                                  \
    X(SLOW_DISK_TRANSFER, "a leader whose disk was slow handed over")                                                  \
    X(PRIORITY_FOLLOWED, "a leader handed over to a member with a higher priority")                                    \
    X(LEARNER_WATCHED, "a learner that serves clients began a watch")                                                  \
    X(DISK_FULL, "a full disk stopped writes")                                                                         \
    X(DISK_SPACE_RECOVERED, "there was room again, and writes went on")                                                \
    X(WIPED_MEMBER_JOINED, "a member found out that its disk was wiped")                                               \
    X(SNAPSHOT_TRANSFER_RESUMED, "a snapshot's transfer went on where it had been cut")                                \
    X(SLOT_SCRUBBED_BAD, "the scrub found a bad slot, and it was saved again")                                         \
    X(SEGMENT_FOUND_BAD, "a segment of the log was found damaged while serving")                                       \
    X(SNAPSHOT_SCRUBBED_BAD, "the current snapshot was found damaged while serving")                                   \
    X(STATE_LOST, "a member lost its raft state and made it again from the log's metadata")                            \
    X(STATE_AND_IDENTITY_LOST, "a member lost its raft state and who it was")                                          \
    X(LOG_TORN, "a torn end of the log was cut at a start")                                                            \
    X(LOG_UNCERTAIN, "a member started with an uncertain log")                                                         \
    X(SNAPSHOT_CORRUPT, "a damaged snapshot was found at a start, and set aside")                                      \
    X(STATE_SLOT_CORRUPT, "one of the two slots of the raft state was damaged or older")                               \
    X(LOG_COVERED_UNREAD, "a start left out the segments of the log that a snapshot covers")                           \
    X(LOG_FILE_RECYCLED, "a log segment got the file of an older one")                                                 \
    X(LOG_METADATA_LOST, "the log's metadata were lost")                                                               \
    X(WITNESS_LED, "a witness led, since it had entries that a data member lacked")                                    \
    X(WITNESS_DROPPED_LOG, "a witness dropped entries that all data members have")                                     \
    X(WITNESS_FETCHED_SNAPSHOT, "a witness got a snapshot that it had asked for")                                      \
    X(WITNESS_SENT_SNAPSHOT, "a witness sent the snapshot that it keeps")                                              \
    X(SNAPSHOT_FOR_WITNESS, "a leader made a snapshot because a witness needed it")                                    \
    X(WATCHER_CAUGHT_UP, "a watcher had been told what history holds, and went on with what happens")                  \
    X(WATCHER_COMPACTED, "a watcher was cancelled because what it needed was compacted")                               \
    X(WATCHER_MISSED_SOME, "a watcher missed changes while its stream was read too slowly, and took them up")          \
    X(WATCHERS_OVER_SNAPSHOT, "watchers went on over a snapshot that was installed")                                   \
    X(LEASES_TAKEN_OVER, "a new leader took over leases")                                                              \
    X(LEASE_RENEWED_TOO_LATE, "a renewal waited until its lease, which had expired, was revoked")                      \
    X(LEASE_CHECKPOINT_CLEARED, "what the log said was left of a lease was taken back, because it was renewed")

#define PROBE_ENUM(name, text) PROBE_##name,
enum probe { PROBES(PROBE_ENUM) PROBE_COUNT };
#undef PROBE_ENUM

#ifdef CORACLE_SIMULATION
extern uint64_t probe_counts[PROBE_COUNT];
#define PROBE(name) ((void)probe_counts[PROBE_##name]++)
#else
#define PROBE(name) ((void)PROBE_##name)
#endif

/* Returns false if probes are compiled out. The functions below then return "" or 0. */
bool probe_is_built(void);
const char *probe_name(enum probe probe);
const char *probe_text(enum probe probe);
uint64_t probe_count(enum probe probe);
void probe_reset(void);

#endif
