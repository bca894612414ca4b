/*
 * mutant.h - deliberate bugs, which show whether the simulator's checks find them.
 *
 * Each mutant has a row here. In the code, the condition MUTANT(NAME) selects the wrong behaviour. The product's source
 * doesn't contain these lines: they are in patches, test/sim/mutants/, which tools/plant_mutants.py applies to a copy. At
 * most one mutant is on in a process. `./dev mutants` runs seeds with each mutant until a check catches it.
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
    X(ABORT, "the program aborts when the faults end")                                                                 \
    X(RUNS_DIFFER, "a run depends on something else than its seed")                                                    \
    X(NOBODY_CAMPAIGNS, "no member campaigns after the third term")                                                    \
    X(COMMIT_EARLIER_TERM, "a leader commits an entry of an earlier term by counting replicas")                        \
    X(ACKNOWLEDGE_BEFORE_SYNC, "a follower acknowledges an append before its sync")                                    \
    X(VOTE_BEFORE_SAVE, "a vote is answered before term and vote are synced")                                          \
    X(CAMPAIGN_BEFORE_SAVE, "a candidate asks for votes, and counts its own, before its term is synced")               \
    X(INDEX_BEFORE_TERM, "logs are compared by index before term")                                                     \
    X(VOTES_TWICE, "a member votes for a second candidate in the same term")                                           \
    X(ACKNOWLEDGES_UNCOMPARED, "a follower acknowledges all of its log, compared with the leader's or not")            \
    X(COMMIT_BEYOND_VERIFIED,                                                                                          \
      "a follower takes the commit index for entries that it hasn't compared with the leader's")                       \
    X(CUTS_ON_OVERLAP, "the log is cut on any overlapping append, not only on a conflict")                             \
    X(LEADER_CUTS_ITS_LOG, "a new leader removes the entries that it doesn't know to be committed")                    \
    X(LEADER_COUNTS_ITSELF_EARLY, "a leader counts itself before its own write is durable")                            \
    X(WRITE_COMPLETES_ALL, "the end of a write counts for entries that came after it began")                           \
    X(LATE_COMPLETION_COUNTS, "the end of a write counts for entries that replaced those it wrote")                    \
    X(READ_BEFORE_OWN_COMMIT, "a read index is given before an entry of the leader's own term is committed")           \
    X(REUSES_READ_CONFIRMATION, "the confirmation of a read index serves reads that came after it was asked")          \
    X(READ_BEFORE_APPLIED, "a read is answered before its index is applied")                                           \
    X(APPLIES_TWICE, "a command that comes twice is applied twice")                                                    \
    X(OLD_BLOCKS_COUNT, "a log file that is used again: its old blocks count as new ones")                             \
    X(CUT_OVER_OLD_IS_DAMAGE, "a log file that is used again: a block cut over an old one counts as damaged")          \
    X(NEW_NAME_UNSYNCED, "a log file that is used again: it is written to before its new name is durable")             \
    X(REMOVES_WHILE_COPIED, "log files disappear while somebody copies them")                                          \
    X(RECOVERING_COUNTS, "the acknowledgement of a recovering member counts")                                          \
    X(RECOVERING_VOTES_LIKE_ANY, "a recovering member votes as if its log were whole")                                 \
    X(RESOLVED_WITHOUT_BARRIER, "a recovering member takes itself for certain without a confirmed read index")         \
    X(FORGETS_WHAT_IS_OWED, "a crash during the recovery makes a recovering member certain")                           \
    X(WIPED_VOTES, "a wiped member votes before it caught up")                                                         \
    X(COMMITS_BY_OLD_MEMBERS, "a leader counts by the members before the last change until that is committed")         \
    X(ELECTED_BY_OLD_MEMBERS,                                                                                          \
      "a candidate counts votes by the members before the last change until that is committed")                        \
    X(LEARNERS_COUNT, "the acknowledgement of a learner counts")                                                       \
    X(REMOVED_MEMBER_VOTES, "the vote of a member that was removed counts")                                            \
    X(TWO_CHANGES_AT_ONCE, "a leader changes the members while another change isn't committed")                        \
    X(CHANGES_BEFORE_OWN_COMMIT, "a leader changes the members before an entry of its own term is committed")          \
    X(ROLLBACK_KEEPS_MEMBERS, "a change of the members stays when its entry is cut off")                               \
    X(READY_WITHOUT_A_VOTE, "a new member says that it is ready before it votes")                                      \
    X(REUSES_IDS, "a late request to join brings a removed member back")                                               \
    X(LEFT_OUT_STAYS_SILENT, "a member doesn't campaign although its removal isn't committed yet")                     \
    X(REJECT_BEFORE_AUTHENTICATE, "a member believes an unauthenticated peer that says that it was removed")           \
    X(PROOF_FOR_ANY_CONNECTION, "a proof isn't bound to its connection, so it can be relayed")                         \
    X(PROOF_FOR_ANY_ROLE, "a proof isn't bound to its signer's role, so it can be reflected")                          \
    X(POLICY_FROM_SETTINGS, "a member without the secret trusts addresses, whatever the cluster's policy is")          \
    X(STALE_TRUSTS_ADDRESSES, "a restarted member trusts addresses before it has heard from a leader")                 \
    X(LIVES_SHARE_A_NUMBER, "two lives of a member may have the same incarnation")                                     \
    X(OLD_DISK_TAKES_PART, "a member whose disk is older than what it has said votes, and acknowledges")               \
    X(FORCES_AT_EVERY_START, "a one-time setting that was left behind takes effect again")                             \
    X(HISTORY_WITH_OLD_TERM, "a member's handshake names its first term, not its current one")                         \
    X(WIPED_TAKES_PART, "a wiped member takes part as if it had been empty from the beginning")                        \
    X(FOUNDED_BY_A_MAJORITY, "a majority of the members founds the cluster, without the others")                       \
    X(DAMAGE_IS_CUT_OFF, "a damaged log is cut where the damage begins")                                               \
    X(DAMAGED_END_IS_TORN, "a damaged block counts as one that was cut by a crash")                                    \
    X(RECOVERS_WITHOUT_SYNC, "what recovery keeps is not made durable anew")                                           \
    X(LEAVES_OUT_TOO_MUCH, "a start doesn't read segments of the log that no snapshot covers")                         \
    X(SAVES_ONE_SLOT, "term and vote are written to one slot only")                                                    \
    X(LOG_WITHOUT_SYNC, "the log is not synced")                                                                       \
    X(SNAPSHOT_WITHOUT_SYNC, "a snapshot counts without having been synced")                                           \
    X(SNAPSHOT_WITHOUT_DIRECTORY_SYNC, "a snapshot counts before its directory is synced")                             \
    X(LOG_GOES_BEFORE_SNAPSHOT, "log segments are removed before the snapshot that covers them counts")                \
    X(INSTALLS_OVER_OLD_LOG, "a snapshot is installed without resetting the log that doesn't match it")                \
    X(INSTALLS_OVER_LONGER_LOG, "a snapshot is installed over a log that reaches further")                             \
    X(INSTALLS_OLDER_SNAPSHOT, "a leader's snapshot is installed though more than it holds is committed and applied")  \
    X(SNAPSHOT_NAMES_A_LATER_INDEX, "a snapshot says that it holds an entry more than was applied")                    \
    X(SESSIONS_OF_A_LATER_INDEX, "a snapshot holds the window of repeats as it was at a later index")                  \
    X(CONTENT_SCRUB_ANEW, "after a snapshot the scrub of contents begins at the first key")                            \
    X(CONTENT_SCRUB_SEES_DEAD, "the scrub of contents reads tombstones, as far as they aren't freed yet")              \
    X(COMPARES_WITH_THE_PAST, "a transaction's compares look at the state before the last change")                     \
    X(OLD_RANGE_LACKS_DELETED, "a range of an old revision leaves out keys that were deleted since")                   \
    X(WATCHER_JOINS_EARLY, "a watcher that catches up goes on with what happens one revision too early")               \
    X(WATCHER_TOLD_TWICE, "a watcher whose stream was read too slowly is told the last revision again")                \
    X(WATCHER_SKIPS_COMPACTED, "a watcher goes on after what is compacted, without being told")                        \
    X(PROGRESS_TOO_EARLY, "progress is reported to watchers that are still behind")                                    \
    X(LEASES_NOT_EXTENDED, "a new leader gives leases no time of their own")                                           \
    X(CHECKPOINT_STAYS, "a renewal leaves in the log that less than the TTL is left")                                  \
    X(DEPOSED_LEADER_RENEWS, "a leader that was deposed goes on renewing leases")                                      \
    X(JUDGED_ONLY_WHEN_ASKED, "permissions are checked when a request arrives, but not when it is applied")            \
    X(SERVES_WHILE_CATCHING_UP, "a node that has just started serves under rules that may be stale")                   \
    X(OLD_TOKEN_COUNTS, "a token stays valid when its user gets another password")                                     \
    X(BEGINNING_IS_ENOUGH, "a range may be read if its first key may be read")                                         \
    X(WITNESS_DROPS_EARLY, "a witness drops entries that only the leader has")                                         \
    X(WITNESS_VOTES_FOR_SHORTER_LOG, "a witness votes for a candidate whose log is behind its own")                    \
    X(WITNESS_HANDS_OVER_EARLY, "a witness hands leadership over before the other member has all entries")             \
    X(WITNESS_ACKNOWLEDGES_EARLY, "a witness acknowledges an append before its sync")                                  \
    X(WITNESS_KEEPS_HALF_A_SNAPSHOT, "a witness's snapshot counts before all of it is on the disk")                    \
    X(WITNESS_SENDS_EMPTY_STATE, "a witness makes snapshots of its own, empty state, and sends these")                 \
    X(WATCHES_ON, "a watch continues after its permission was removed")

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
