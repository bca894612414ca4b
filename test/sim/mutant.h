/*
 * mutant.h - deliberate bugs, which show whether the simulator's checks find them.
 *
 * Each mutant has a row here. In the code, the condition MUTANT(NAME) selects the wrong behavior. The product's source
 * doesn't contain these lines: they are in patches, test/sim/mutants/, which tools/plant_mutants.py applies to a copy.
 * At most one mutant is on in a process. `./dev mutants` runs seeds with each mutant until a check catches it.
 *
 * To add a mutant, add a row to MUTANTS, and MUTANT(NAME) to the copy in build/mutants. Then run `./dev mutants
 * --renew`, which writes the patch, and `./dev mutants --record NAME`, which adds a seed that catches it to
 * test/sim/seeds/mutants.seeds.
 *
 * The active mutant is a plain global variable, like the counters of probe.h, and for the same reasons.
 */
#ifndef CORACLE_SIM_MUTANT_H
#define CORACLE_SIM_MUTANT_H

#include <stdbool.h>

/* X(NAME, "what the bug is") */
#define MUTANTS(X)                                                                                                     \
    X(ABORT, "the process aborts when the faults end")                                                                 \
    X(RUNS_DIFFER, "a run depends on something other than its seed")                                                   \
    X(NOBODY_CAMPAIGNS, "no member campaigns after the third term")                                                    \
    X(COMMIT_EARLIER_TERM, "a leader commits an entry of an earlier term by counting replicas")                        \
    X(ACKNOWLEDGE_BEFORE_SYNC, "a follower acknowledges an append before its sync")                                    \
    X(VOTE_BEFORE_SAVE, "a vote is granted before the term and vote are synced")                                       \
    X(CAMPAIGN_BEFORE_SAVE, "a candidate requests votes, and counts its own, before its term is synced")               \
    X(INDEX_BEFORE_TERM, "logs are compared by index before term")                                                     \
    X(VOTES_TWICE, "a member votes for a second candidate in the same term")                                           \
    X(ACKNOWLEDGES_UNCOMPARED, "a follower acknowledges entries that it hasn't matched against the leader's log")      \
    X(COMMIT_BEYOND_VERIFIED, "a follower advances its commit index over entries that it hasn't matched")              \
    X(TRUNCATES_ON_OVERLAP, "the log is truncated on any overlapping append, not only on a conflict")                  \
    X(LEADER_TRUNCATES_ITS_LOG, "a new leader removes the entries that it doesn't know to be committed")               \
    X(LEADER_COUNTS_ITSELF_EARLY, "a leader counts itself before its own write is durable")                            \
    X(WRITE_COMPLETES_ALL, "a write's completion covers entries that were appended after it began")                    \
    X(LATE_COMPLETION_COUNTS, "a write's completion covers entries that replaced the ones it wrote")                   \
    X(READ_BEFORE_OWN_COMMIT, "a leader returns a read index before committing an entry of its own term")              \
    X(REUSES_READ_CONFIRMATION, "a read barrier also confirms reads that arrived after it started")                    \
    X(READ_BEFORE_APPLIED, "a read is served before its read index is applied")                                        \
    X(BACKLOG_ENDS_AT_DEADLINE, "the leader's backlog is released when a write times out")                             \
    X(COPY_IGNORES_PENDING, "a copy is weighed by the applied value, although a larger one is in the log")             \
    X(CROWD_REJECTED, "a write that exceeds its owner's share is rejected instead of waiting")                         \
    X(APPLIES_TWICE, "a duplicate command is applied twice")                                                           \
    X(OLD_BLOCKS_COUNT, "stale blocks of a recycled WAL segment are accepted as new")                                  \
    X(TORN_RECYCLED_BLOCK_IS_CORRUPT, "a torn block in a recycled WAL segment is treated as corruption")               \
    X(NEW_NAME_UNSYNCED, "a recycled WAL segment is written before its new name is durable")                           \
    X(REMOVES_WHILE_COPIED, "WAL segments are removed while they are being copied")                                    \
    X(RECOVERING_COUNTS, "the acknowledgement of a recovering member counts")                                          \
    X(RECOVERING_VOTES_LIKE_ANY, "a recovering member votes as if its log were intact")                                \
    X(RESOLVED_WITHOUT_BARRIER, "a member leaves recovery without a confirmed read index")                             \
    X(CRASH_CLEARS_RECOVERING, "a crash during recovery clears the recovering state")                                  \
    X(SALVAGE_HIDES_LOSS, "a salvage takes the verified part of an uncertain WAL for the whole log")                   \
    X(SALVAGE_FORGETS_RECOVERY, "a salvage ignores that the member hasn't caught up since a loss")                     \
    X(REPAIR_AWAITS_NEXT_WRITE, "a repair of the WAL is announced at once, but saved only with the next write")        \
    X(WIPED_VOTES, "a wiped member votes before it caught up")                                                         \
    X(COMMITS_BY_OLD_MEMBERS, "a leader commits with the previous configuration until the new one is committed")       \
    X(ELECTED_BY_OLD_MEMBERS,                                                                                          \
      "a candidate counts votes with the previous configuration until the new one is committed")                       \
    X(LEARNERS_COUNT, "the acknowledgement of a learner counts")                                                       \
    X(REMOVED_MEMBER_VOTES, "the vote of a member that was removed counts")                                            \
    X(TWO_CHANGES_AT_ONCE, "a leader starts a membership change while another is uncommitted")                         \
    X(CHANGES_BEFORE_OWN_COMMIT, "a leader changes the membership before committing an entry of its own term")         \
    X(ROLLBACK_KEEPS_MEMBERS, "a membership change stays in effect after its entry is truncated")                      \
    X(READY_WITHOUT_A_VOTE, "a new member reports ready before it is a voter")                                         \
    X(REUSES_IDS, "a late request to join brings a removed member back")                                               \
    X(LEFT_OUT_STAYS_SILENT, "a member doesn't campaign although its removal isn't committed yet")                     \
    X(REJECT_BEFORE_AUTHENTICATE, "a member trusts an unauthenticated peer's claim that it was removed")               \
    X(PROOF_FOR_ANY_CONNECTION, "a proof isn't bound to its connection, so it can be relayed")                         \
    X(PROOF_FOR_ANY_ROLE, "a proof isn't bound to its signer's role, so it can be reflected")                          \
    X(POLICY_FROM_SETTINGS, "a member without the secret trusts addresses, whatever the cluster's policy is")          \
    X(STALE_TRUSTS_ADDRESSES, "a restarted member trusts addresses before it has heard from a leader")                 \
    X(CLONE_COUNTS, "a process with a member's key counts as that member, at whichever address")                       \
    X(NAME_IS_IDENTITY, "a member that was renamed is rejected")                                                       \
    X(RECOVERY_IGNORES_WITNESS, "a recovery ignores the newer log of a witness")                                       \
    X(RECOVERY_IGNORES_NEWER_PEER, "a recovery ignores the newer log of a peer that could fork")                       \
    X(RECOVERY_ADVISES_RESTORE, "`coracle recover` advises a restore although a member could fork")                    \
    X(FORKS_EXCHANGE_ENTRIES, "a fork keeps the old members as learners, and nobody compares fork IDs")                \
    X(OBEYS_ONLY_IN_WORDS, "a member reports that a fork has removed it, but keeps replicating")                       \
    X(REMOVED_LEADER_AWAITED, "a removed leader leaves no successor until the election timeout")                       \
    X(REQUEST_OUTLIVES_COMMAND, "a node recovers although the command was killed")                                     \
    X(LEARNER_ANNOUNCES_REMOVAL, "a member believes a learner's notice that it was removed")                           \
    X(LEARNER_IS_BELIEVED, "a member believes a learner's configuration and notices")                                  \
    X(IGNORES_VOUCHERS, "a member that missed an addition ignores the new member's voucher")                           \
    X(OUTDATED_VOUCHER_COUNTS, "a removed member's voucher still admits it")                                           \
    X(SUSPECTED_VOTE_COUNTS, "a suspected member's vote counts in an election that some voters miss")                  \
    X(SUSPECTED_NEVER_ELECT, "suspected members elect no leader, even if all voters are present")                      \
    X(GIVES_UP_EARLY, "a candidate waits for votes only briefly, however slow the disks are")                          \
    X(REUSES_INCARNATION, "two processes of a member may have the same incarnation")                                   \
    X(STALE_DISK_PARTICIPATES, "a member with a stale disk votes and acknowledges appends")                            \
    X(FORGOTTEN_FLAG_FORKS, "a forgotten --force-new-cluster forks again")                                             \
    X(FORK_JUMPS_TOO_LITTLE, "a fork's revision jumps by 2, however many writes it has lost")                          \
    X(WATCH_CROSSES_FORK, "a watch from before a fork silently continues after it")                                    \
    X(FORK_KEEPS_LEASES, "after a fork, the leases that a new leader finds don't expire")                              \
    X(FORK_DROPS_LEASES, "after a fork, a new leader doesn't extend leases")                                           \
    X(CREATE_REVISION_HAS_32_BITS, "responses truncate a create revision to 32 bits, which only shows after a fork")   \
    X(LAST_SEEN_WITH_OLD_TERM, "a member's handshake names its first term, not its current one")                       \
    X(WIPED_PARTICIPATES, "a wiped member participates as if it had always been empty")                                \
    X(MAJORITY_BOOTSTRAPS, "a majority of the initial members bootstraps the cluster without the others")              \
    X(TRUNCATES_AT_CORRUPTION, "a corrupt log is truncated at the first corrupt block")                                \
    X(CORRUPT_TAIL_IS_TORN, "a corrupt block is treated as a torn write")                                              \
    X(RECOVERS_WITHOUT_SYNC, "recovery doesn't sync the data that it keeps")                                           \
    X(SKIPS_UNCOVERED_SEGMENTS, "recovery skips WAL segments that no snapshot covers")                                 \
    X(SAVES_ONE_SLOT, "term and vote are written to one slot only")                                                    \
    X(LOG_WITHOUT_SYNC, "the log is not synced")                                                                       \
    X(SNAPSHOT_WITHOUT_SYNC, "a snapshot becomes current before it is synced")                                         \
    X(SNAPSHOT_WITHOUT_DIRECTORY_SYNC, "a snapshot becomes current before its directory is synced")                    \
    X(LOG_GOES_BEFORE_SNAPSHOT, "WAL segments are removed before the snapshot that covers them is durable")            \
    X(INSTALLS_OVER_OLD_LOG, "a snapshot is installed without resetting the log that doesn't match it")                \
    X(INSTALLS_OVER_LONGER_LOG, "a snapshot is installed over a log that reaches further")                             \
    X(INSTALLS_OLDER_SNAPSHOT, "a leader's snapshot is installed although later entries are already applied")          \
    X(APPENDS_WHILE_LOADING, "a member that has released its state still accepts entries")                             \
    X(SNAPSHOT_NAMES_A_LATER_INDEX, "a snapshot's index is one above the applied index")                               \
    X(DEDUP_OF_A_LATER_INDEX, "a snapshot contains the deduplication window of a later index")                         \
    X(CONTENT_SCRUB_RESTARTS, "the content scrub restarts at the first key after a snapshot")                          \
    X(CONTENT_SCRUB_SEES_DEAD, "the content scrub reads tombstones that aren't freed yet")                             \
    X(STOP_IGNORES_DELETED_FILES, "a member that stops doesn't look for deleted files")                                \
    X(PREFIX_QUOTAS_NOT_LOADED, "a member that loads a snapshot loses the prefix quotas")                              \
    X(COMPARES_WITH_THE_PAST, "a transaction's comparisons see the state before the last change")                      \
    X(APPLY_CHECKS_MEMORY, "a member whose memory is full rejects puts when it applies them")                          \
    X(OLD_RANGE_LACKS_DELETED, "a range of an old revision leaves out keys that were deleted since")                   \
    X(WATCHER_JOINS_EARLY, "a watcher that is catching up switches to live events one revision too early")             \
    X(WATCHER_NOTIFIED_TWICE, "a slow watcher receives the last revision twice")                                       \
    X(WATCHER_SKIPS_COMPACTED, "a watcher silently skips compacted revisions")                                         \
    X(PROGRESS_TOO_EARLY, "progress is reported to watchers that are still behind")                                    \
    X(LEASES_NOT_EXTENDED, "a new leader doesn't extend leases")                                                       \
    X(CHECKPOINT_STAYS, "a renewal doesn't clear the lease's checkpointed remaining TTL")                              \
    X(DEPOSED_LEADER_RENEWS, "a deposed leader keeps renewing leases")                                                 \
    X(AUTHORIZES_ONLY_ON_ARRIVAL, "permissions are checked when a request arrives, but not when it is applied")        \
    X(SERVES_WHILE_CATCHING_UP, "a node that has just started serves under rules that may be stale")                   \
    X(OLD_TOKEN_COUNTS, "an auth token stays valid after its user's password changes")                                 \
    X(AUTHORIZES_FIRST_KEY_ONLY, "a range may be read if its first key may be read")                                   \
    X(WITNESS_DROPS_EARLY, "a witness drops entries that only the leader has")                                         \
    X(WITNESS_VOTES_FOR_SHORTER_LOG, "a witness votes for a candidate whose log is behind its own")                    \
    X(WITNESS_TRANSFERS_EARLY, "a witness transfers leadership before the target has all entries")                     \
    X(WITNESS_ACKNOWLEDGES_EARLY, "a witness acknowledges an append before its sync")                                  \
    X(WITNESS_KEEPS_HALF_A_SNAPSHOT, "a witness's snapshot becomes current before all of it is on disk")               \
    X(WITNESS_SENDS_EMPTY_STATE, "a witness creates and sends snapshots of its own empty state")                       \
    X(RECEIVED_COUNTS, "an entry that a follower has received, but not synced, counts for a commit")                   \
    X(UNSAVED_TERM_RECORDED, "a member records a term that its peer hasn't saved")                                     \
    X(FORWARDED_WRITE_RETRIED, "a member that can't serve fails forwarded writes with an error that clients retry")    \
    X(MAJORITY_SHEDS, "all slow followers shed clients, even if they are a majority")                                  \
    X(PRIORITY_IGNORES_SLOWNESS, "leadership returns to a slow member that has a higher priority")                     \
    X(SNAPSHOT_HIDES_DISK, "a disk that writes a snapshot counts as instant when others are compared with it")         \
    X(FUTILE_MOVES_REMEMBERED, "the pause after futile changes of leader holds for later faults of any kind")          \
    X(STALL_POSTPONES_ELECTION, "a candidate waits for votes as long as its own save has stalled")                     \
    X(SLOW_SUCCESSOR, "a leader that must hand over ignores the penalties of its successor")                           \
    X(BARRIERS_PILE_UP, "read barriers begin at the same rate, however many are in flight")                            \
    X(BURSTS_IGNORED, "a member that is slow for one second at a time is never judged slow")                           \
    X(PROMOTED_BEFORE_RECOVERY_SAVED, "a node is promoted before its recovery is saved")                               \
    X(ACKNOWLEDGES_WITHOUT_FILES, "a member that has noticed that its files were deleted still counts for a commit")   \
    X(COPIES_REUSE_REVISIONS, "a cluster that starts from copied files continues with its old revision")               \
    X(WOKEN_WAITER_TAKES_LOCK, "a waiter takes the lock when its predecessor leaves the queue")                        \
    X(LONE_LEADER_IGNORES_VOUCHERS, "a member that leads alone on old files doesn't recognize its later peers")        \
    X(LONE_CLAIM_IGNORES_PROOF, "a sole voter doesn't stop when a member has a newer configuration")                   \
    X(LONE_CLAIM_IGNORES_CALLERS, "a wiped first member doesn't stop when its old peers dial it by its name")          \
    X(LONE_CLAIM_HEEDS_ANY_CALLER, "a sole voter that has had other members stops when one dials it by its name")      \
    X(LONE_COPY_DOESNT_LISTEN, "a sole voter on copied files campaigns without listening first")                       \
    X(DISPUTE_ENDS_AT_RESTART, "a member that has met its real cluster serves again after a restart")                  \
    X(WATCH_OUTLIVES_PERMISSION, "a watch continues after its permission was removed")

#define MUTANT_ENUM(name, text) MUTANT_##name,
enum mutant { MUTANT_NONE, MUTANTS(MUTANT_ENUM) MUTANT_COUNT }; /* MUTANT_COUNT includes MUTANT_NONE */
#undef MUTANT_ENUM

#ifdef CORACLE_SIMULATION
extern enum mutant mutant_switched_on;
#define MUTANT(name) (__builtin_expect(mutant_switched_on == MUTANT_##name, false))
#else
static inline bool mutant_is_off(enum mutant mutant)
{
    (void)mutant;
    return false;
}
#define MUTANT(name) mutant_is_off(MUTANT_##name)
#endif

/* Returns false if mutants were compiled out. Then none can be found or switched on. */
bool mutant_is_built(void);
/* Returns MUTANT_NONE if there is no mutant of that name. */
enum mutant mutant_find(const char *name);
const char *mutant_name(enum mutant mutant);
const char *mutant_text(enum mutant mutant);
void mutant_switch_on(enum mutant mutant);

#endif
