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
    X(FOLLOWER_TRUNCATED_CONFLICT, "a follower truncated entries that conflicted with its leader's log")               \
    X(LEADER_LOST_QUORUM, "a leader lost contact with its quorum and stepped down")                                    \
    X(VOTE_DENIED_OLDER_LOG, "a vote was denied because the candidate's log was behind")                               \
    X(PREVOTE_DENIED_LEADER_ALIVE, "a PreVote was denied because the leader was alive")                                \
    X(VOTE_SPLIT, "a majority denied a candidate their votes")                                                         \
    X(ELECTED_BY_ALL_VOTERS, "a leader was elected with the votes of suspected members")                               \
    X(LATE_VOTE_COUNTED, "a candidate got a vote after its election timer had run out")                                \
    X(PAUSE_DETECTED, "a member detected its own pause, and didn't time out its peers")                                \
    X(APPLY_DEFERRED, "applying entries was deferred to the next loop iteration")                                      \
    X(LEADERSHIP_TRANSFERRED, "a member became leader through a leadership transfer")                                  \
    X(LEADER_WITH_OLD_UNCOMMITTED,                                                                                     \
      "a new leader's log held entries of earlier terms that weren't known to be committed")                           \
    X(HIGHER_TERM_DEPOSED_LEADER, "a higher term made a leader step down")                                             \
    X(TRUNCATED_DURING_WRITE, "a conflict truncated entries whose write was in flight")                                \
    X(TRUNCATED_DURABLE, "a conflict truncated durable entries")                                                       \
    X(APPEND_REJECTED, "a follower rejected an append, and the leader backtracked")                                    \
    X(FOLLOWER_NEEDS_SNAPSHOT, "a follower needed entries that the leader had already compacted")                      \
    X(LOG_READ_BACK, "entries were read back from the disk for a follower")                                            \
    X(LOG_READ_GONE, "entries that a follower needed were missing or corrupt on disk")                                 \
    X(WINDOW_FULL, "a follower's window of unacknowledged appends was full")                                           \
    X(ACK_OF_RECOVERING, "a recovering member's acknowledgment was excluded from the quorum")                          \
    X(READS_WAIT_FOR_OWN_COMMIT, "reads waited until a leader had committed an entry of its own term")                 \
    X(READ_REJECTED, "a former leader rejected a read index request")                                                  \
    X(READ_ROUND_WIDENED, "a read index round timed out, and was sent to more members")                                \
    X(READ_SHARED, "one read barrier served several reads")                                                            \
    X(MEMBER_RECOVERED, "a recovering member caught up and left recovery")                                             \
    X(WIPED_MEMBER_RECOVERED, "a wiped member caught up and left recovery")                                            \
    X(RECOVERING_DENIED_VOTE,                                                                                          \
      "a recovering member denied a vote because it may have lost entries that the candidate lacks")                   \
    X(CONFIGURATION_ROLLED_BACK, "a configuration entry was truncated, and the previous configuration was restored")   \
    X(LEADER_REMOVED_ITSELF, "a leader kept leading until its own removal was committed")                              \
    X(MEMBERS_LEARNED, "a member learned of new members before receiving their configuration entry")                   \
    X(FORK_OBEYED, "a member stopped serving, because a fork had removed it")                                          \
    X(FORK_GREW, "all other nodes joined a fork")                                                                      \
    X(CLONE_FORKED, "a clone was forked beside its original")                                                          \
    X(MEMBER_REMOVED, "a member learned that it had been removed")                                                     \
    X(MEMBER_JOINED, "a joining node became a member")                                                                 \
    X(MEMBER_PROMOTED, "a member caught up and was promoted to voter")                                                 \
    X(PROMOTED_WHILE_RECOVERING, "a member was promoted while another was recovering")                                 \
    X(MEMBER_MOVED, "a member announced its new address")                                                              \
    X(MEMBER_REPLACED, "a member was removed because its replacement became a voter")                                  \
    X(CHANGE_WAITED, "a membership change waited for the previous one")                                                \
    X(CHANGE_REJECTED, "a membership change was rejected because the remaining members would lack a quorum")           \
    X(STALE_DISK_DETECTED, "a member learned from a peer that its disk is stale")                                      \
    X(COPIED_FILES, "a member detected that its files were copied from a running member")                              \
    X(COPY_WITH_GAP, "a sole voter started from a copied log that has a gap")                                          \
    X(SECOND_PROCESS, "a duplicate process of a member was rejected")                                                  \
    X(PEER_ADMITTED_BY_TOKEN, "a node was admitted by a join token")                                                   \
    X(PEER_ADMITTED_BY_SECRET, "a node was admitted by the cluster secret")                                            \
    X(CACHED_ADDRESS_DIALED, "a member was dialed at its last address, because DNS failed")                            \
    X(PEER_ADMITTED_BY_VOUCHER, "a voter was admitted by a member that had missed its promotion")                      \
    X(PEER_NOT_FOUND, "a peer was rejected because it wasn't found at its address")                                    \
    X(PEER_ADMITTED_BY_ADDRESS, "a node was admitted by its address")                                                  \
    X(POLICY_TIGHTENED, "the admission policy changed from addresses to credentials")                                  \
    X(EXPECTED_NODE_JOINS, "a node that is listed but isn't a member started without a credential")                    \
    X(OPERATOR_FOLLOWED_ADVICE, "the operator created the join token that a rejected node needed")                     \
    X(ATTACKER_RELAYED, "the attacker relayed a member's handshake proofs to another connection")                      \
    X(ATTACKER_WAS_DIALED, "a member dialed an address that the attacker had taken over")                              \
    X(ATTACKER_MET_STALE_MEMBER, "the attacker held an address while a member with an outdated policy ran")            \
    X(DUPLICATE_DROPPED, "a duplicate command was applied only once")                                                  \
    X(HISTORY_COMPACTED, "history was compacted early because it was over its budget")                                 \
    X(MEMORY_COMPACTED, "history was compacted early because memory was short")                                        \
    X(MEMORY_REJECTED, "a write was rejected because memory was full")                                                 \
    X(MEMORY_TRANSFER, "a leader with full memory transferred leadership")                                             \
    X(CONTENTS_SCRUBBED, "a scrub of the store's contents completed in several steps")                                 \
    X(FORWARD_REJECTED, "a forwarded command was rejected")                                                            \
    X(FORWARDED_AGAIN, "a rejected command was forwarded to the next leader")                                          \
    X(WRITE_WAITS_FOR_TURN, "a write waited for a budget")                                                             \
    X(WRITE_WAITS_FOR_LEADER, "a write waited for a leader")                                                           \
    X(WRITE_LOST_WITH_LEADER, "a new leader's first entry showed that a write from an earlier term was lost")          \
    X(SNAPSHOT_NOT_NEEDED, "a received snapshot was discarded because the log had caught up")                          \
    X(SNAPSHOT_IN_STEPS, "writing a snapshot took several steps")                                                      \
    X(SNAPSHOT_OVER_CONFLICT, "a snapshot was installed over a log that conflicts with it")                            \
    X(STATE_RELEASED, "a member released its state in order to load a leader's snapshot")                              \
    X(CRASH_WITHOUT_STATE, "a member crashed between releasing its state and installing a leader's snapshot")          \
    X(SNAPSHOT_INSTALLED, "a leader's snapshot was installed")                                                         \
    X(SNAPSHOT_ABORTED, "writing a snapshot was aborted")                                                              \
    X(FULL_DISK_TRANSFER, "a leader with a full disk transferred leadership")                                          \
    X(SLOW_LEADER_DEPOSED, "the followers deposed a slow leader")                                                      \
    X(LEADER_YIELDED, "a leader transferred leadership to a member with a better disk, or one that reaches more")      \
    X(CLIENTS_SHED, "a slow member began to shed clients")                                                             \
    X(CONNECTION_PARKED, "the new connection of a client that was shed got no preface")                                \
    X(MEMBER_UNAVAILABLE, "a member that couldn't serve began to reject requests")                                     \
    X(BULK_QUEUED, "a bulk message was queued, so that urgent ones could overtake it")                                 \
    X(SLOW_DISK_TRANSFER, "a leader with a slow disk transferred leadership")                                          \
    X(PRIORITY_FOLLOWED, "a leader transferred leadership to a member with a higher priority")                         \
    X(LEARNER_WATCHED, "a learner that serves clients started a watch")                                                \
    X(DISK_FULL, "a full disk stopped writes")                                                                         \
    X(SNAPSHOT_FOR_SPACE, "a snapshot was created early, to free disk space")                                          \
    X(BALLAST_RELEASED, "the ballast file was emptied")                                                                \
    X(DISK_SPACE_RECOVERED, "disk space became available, and writes resumed")                                         \
    X(LONE_CLAIM_DISPUTED, "a member that ran alone met its real cluster, and stopped serving")                        \
    X(WIPED_MEMBER_JOINED, "a member detected that its disk had been wiped")                                           \
    X(SNAPSHOT_TRANSFER_RESUMED, "an interrupted snapshot transfer resumed")                                           \
    X(SLOT_SCRUBBED_BAD, "the scrub found a corrupt slot and rewrote it")                                              \
    X(SEGMENT_FOUND_BAD, "a corrupt WAL segment was detected while serving")                                           \
    X(SNAPSHOT_SCRUBBED_BAD, "a corrupt snapshot was detected while serving")                                          \
    X(STATE_LOST, "a member lost its Raft state and rebuilt it from the WAL's metadata")                               \
    X(STATE_AND_IDENTITY_LOST, "a member lost its Raft state and its identity")                                        \
    X(LOG_TORN, "a torn WAL tail was truncated at startup")                                                            \
    X(SALVAGE_IS_COMPLETE, "the salvage of a stopped member reported no loss, and was checked")                        \
    X(SALVAGE_REPORTS_LOSS, "the salvage of a stopped member reported a loss")                                         \
    X(LOG_UNCERTAIN, "a member started with a WAL that may have lost acknowledged entries")                            \
    X(SNAPSHOT_CORRUPT, "a corrupt snapshot was detected at startup and set aside")                                    \
    X(STATE_SLOT_CORRUPT, "one of the two Raft state slots was corrupt or stale")                                      \
    X(LOG_COVERED_UNREAD, "startup skipped WAL segments that a snapshot covers")                                       \
    X(LOG_BATCH_COMPRESSED, "a WAL batch was compressed")                                                              \
    X(LOG_FILE_RECYCLED, "a WAL segment file was recycled")                                                            \
    X(LOG_METADATA_LOST, "the WAL's metadata was lost")                                                                \
    X(WITNESS_LED, "a witness became leader because it had entries that a data member lacked")                         \
    X(WITNESS_DROPPED_LOG, "a witness dropped entries that all data members have")                                     \
    X(WITNESS_FETCHED_SNAPSHOT, "a witness received a snapshot that it had requested")                                 \
    X(WITNESS_SENT_SNAPSHOT, "a witness sent its stored snapshot")                                                     \
    X(SNAPSHOT_FOR_WITNESS, "a leader created a snapshot for a witness")                                               \
    X(PREFIX_QUOTA_REJECTED, "a write was rejected because of a prefix quota")                                         \
    X(PREFIX_QUOTAS_LOADED, "a member loaded prefix quotas from a snapshot")                                           \
    X(EAGER_PROGRESS, "a watcher was notified of a new revision, because its stream had requested progress")           \
    X(WATCHER_CAUGHT_UP, "a watcher caught up from history and switched to live events")                               \
    X(WATCHER_COMPACTED, "a watcher was canceled because its next revision was compacted")                             \
    X(WATCHER_MISSED_SOME, "a watcher fell behind because of a slow client, and caught up")                            \
    X(WATCHERS_OVER_SNAPSHOT, "watchers continued across a snapshot installation")                                     \
    X(LEASES_TAKEN_OVER, "a new leader took over leases")                                                              \
    X(LEASE_RENEWED_TOO_LATE, "a renewal of an expired lease waited until the lease was revoked")                      \
    X(LEASE_CHECKPOINT_CLEARED, "a renewal cleared a lease's checkpointed remaining time")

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
