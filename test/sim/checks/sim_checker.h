/*
 * sim_checker.h - checks the cluster's safety invariants at every step, under any faults.
 *
 * After each loop iteration of a node, its status, its new log entries and its disk are compared with everything seen
 * so far on all nodes. Rule numbers are those of raft.h.
 * - Election safety (dissertation, figure 3.2): there is at most one leader per term. A quorum has its vote, or a later
 *   term, durable in both slots of the raft state (rule 1).
 * - Log matching: entries with the same index and term have the same chain value (replog/entry/entry.h), so all entries
 *   before them are equal too.
 * - Leader completeness: a new leader has every entry that was committed in an earlier term.
 * - State machine safety: no two nodes commit different entries at one index, and no node replaces a committed entry.
 *   Only committed entries are applied. Equal applied indexes have equal apply hashes.
 * - Committed entries were made durable by a majority (rules 2 to 4). If a node reports an entry as durable, its WAL
 *   files have no unsynced sector or directory entry.
 * - applied <= commit <= last index. While a process runs, its term, commit index and applied index never decrease. A
 *   node votes once per term, also across restarts.
 * - While a process runs, durable entries are only replaced by entries of another term, and never just disappear.
 * - The current snapshot is durable, including its directory entry (rule 5).
 * - Durability: after a restart, a node still has its term, its vote and every entry that it had made durable. Crashes
 *   alone never put it into recovery.
 * - A node that leaves recovery has everything that was committed before its restart.
 * - A node that has noticed that it lacks files counts for no entry that it hadn't made durable by then.
 *
 * A node with a corrupt disk is exempt from the durability rule, to the extent given to sim_checker_corrupt. If it has
 * lost durable entries, it must be recovering.
 *
 * Quorums are computed from the configuration in the leader's log. A leader changes the membership only after an entry
 * of its own term and the previous change are committed; only a jump, which changes no member, needn't wait. It promotes
 * no member whose WAL still records a recovery. Nodes that have committed the same entries have the same configuration.
 * A removed member never returns.
 *
 * A witness has no state, so its apply hash isn't compared. These rules apply instead:
 * - its base is a committed entry that each data member has had on its disk, unless the member was added later;
 * - it drops entries only up to its durable base or snapshot;
 * - a snapshot that it stores is complete, and has the apply hash that data members had at that index. A data member
 *   that installs it is compared with the others as usual;
 * - it transfers leadership only to a member that has had the entire log on its disk;
 * - no leader transfers leadership to a witness.
 *
 * Each entry is checked once on each node. Everything else takes constant time per loop iteration.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_CHECKER_H
#define CORACLE_SIM_CHECKS_SIM_CHECKER_H

#include "replog/core/replog.h"
#include "test/sim/checks/sim_failure_class.h"
#include "test/sim/ports/sim_disk.h"

struct sim_checked_node {
    bool running;
    bool restarted;      /* started, but not checked since */
    bool known;          /* it has reported a status at least once */
    bool was_recovering; /* it may have crashed before persisting the end of its recovery */
    /* The member that this node was before its disk was wiped. It becomes that member again if an operator added the
       member, and it had no name yet. */
    member_id wiped_self;
    bool corrupt, state_corrupt;
    raft_index first_corrupt;
    raft_index
        had_before_corruption; /* how far its log was durable before the corruption, and may have been acknowledged */
    bool stale_undetected;     /* its disk is stale, and no peer has revealed that yet */
    bool must_catch_up;        /* it must have the entries up to catch_up_index before it leaves recovery */
    raft_index catch_up_index;
    struct raft_status last; /* the last status seen, possibly before a restart */

    uint32_t *chains; /* chain values of its log by index, as far as seen; 0 if not seen */
    size_t chain_capacity;
    raft_index seen_last;    /* the end of its log at the last check */
    raft_index durable_last; /* the last entry of its log that was ever durable */
    raft_index snapshot_index;
    raft_index members_index;         /* index of the newest configuration in its log at the last check */
    uint64_t members_sum;             /* of its IDs and roles */
    member_id nonvoters[MEMBERS_MAX]; /* in that configuration; 0 for a voter */
    bool lacks_files;
    struct log_position before_loss; /* until it has recovered: what it had acknowledged before the corruption */
    raft_index kept_last;            /* with lacks_files: durable_last when it noticed that */
    raft_index ever_durable; /* the highest durable index of this member, whatever has happened to its disk since */

    /* A witness's base and snapshot, as they were on the device after this number of syncs. */
    bool witness;
    uint64_t syncs;
    raft_index base_index, kept_index;
    uint64_t kept_id;

    /* The contents of both slots when it stopped. */
    bool has_saved;
    raft_term saved_term;
    member_id saved_vote;
    /* Its last durable vote, which is binding whatever happens to its disk. A vote for itself is binding only if it
       became leader, because a campaign doesn't survive a restart. */
    member_id self;
    raft_term voted_term;
    member_id voted_for;
};

/* Callbacks through which the checker inspects a node. */
struct sim_checker_view {
    /* Returns false if the node has no status. */
    bool (*status)(void *user, unsigned node, struct replog_status *out);
    /* Like replog_entry_at and replog_applied_chain. */
    bool (*entry)(void *user, unsigned node, raft_index index, raft_term *term, uint32_t *chain);
    uint32_t (*applied_chain)(void *user, unsigned node);
    /* Like replog_members. */
    const struct configuration *(*members)(void *user, unsigned node);
    /* May be NULL: then disks aren't checked. */
    const struct sim_disk *(*disk)(void *user, unsigned node);
};

struct sim_known_entry; /* an entry that some node has or had */
struct sim_committed_in;
struct sim_known_members;

struct sim_checker {
    struct sim_world *world;
    unsigned node_count;
    struct sim_checked_node nodes[SIM_NODES_MAX];
    unsigned *leaders; /* by term: node + 1, or 0 */
    size_t leader_capacity;
    uint64_t *hashes;   /* by applied index; 0 if not seen yet */
    uint8_t *hash_from; /* the node that had the hash first */
    size_t hash_capacity;
    struct sim_known_entry *entries;
    size_t entry_count, entry_capacity;
    uint32_t *entry_of; /* by index: the newest of `entries` with that index, counted from 1; 0 if there is none */
    size_t entry_of_capacity;
    raft_index commit;   /* the highest commit index that any node knew */
    uint32_t *committed; /* chain values by index; 0 if not known */
    size_t committed_capacity;
    struct sim_committed_in *committed_in; /* how far each term's leader committed */
    size_t committed_in_count, committed_in_capacity;
    struct sim_known_members *members; /* committed configurations, by index */
    size_t members_count, members_capacity;
    struct configuration newest_members; /* the last of them; empty if none is known */
    uint64_t checks, elections, entries_compared;
    bool only_observes; /* an operator has given up committed entries, so only the membership is still tracked */
    bool violated;
    enum sim_failure_class failure_class;
    char text[512];
    struct sim_checker_view view;
    void *user; /* passed to the functions of the view */
    /* The paths of the node's files. */
    const char *log_prefix;
    const char *state_file;
    const char *snapshot_directory;
};

/* The caller sets the view, and also the paths if they differ from those of sim_cluster.c. */
void sim_checker_init(struct sim_checker *checker, struct sim_world *world, unsigned node_count);
void sim_checker_free(struct sim_checker *checker);
/* Makes a deep copy. The caller may change the copy's world, view and user. */
void sim_checker_copy(struct sim_checker *out, const struct sim_checker *checker);

void sim_checker_started(struct sim_checker *checker, unsigned node);
/* Must be called before the disk loses its unsynced data. */
void sim_checker_stopped(struct sim_checker *checker, unsigned node);
/* Checks the node after a loop iteration. */
void sim_checker_check(struct sim_checker *checker, unsigned node);

/* Records that the node's disk was corrupted. From its next start on, the node may lack entries from
   `first_lost` on (0: none), and also its term and vote if `state` is set. The exemption ends when the node has started
   without recovering. */
void sim_checker_corrupt(struct sim_checker *checker, unsigned node, raft_index first_lost, bool state);

/* Resets the node's state: it has an empty disk, and will be a new member. */
void sim_checker_new_node(struct sim_checker *checker, unsigned node);

/* Forgets all entries, votes and configurations, because a fork has begun another history. Ends `only_observes`. */
void sim_checker_forget_history(struct sim_checker *checker);

/* Records that the node's disk was rolled back in a way that only a peer can detect. */
void sim_checker_stale_disk(struct sim_checker *checker, unsigned node);

/* Returns the last committed entry that the node has had on its disk while it counted toward quorums. */
struct log_position sim_checker_acknowledged(const struct sim_checker *checker, unsigned node);
/* Returns true if some node has had this entry, and if it is committed, had this apply hash after it. A hash of 0
   isn't compared. */
bool sim_checker_knows_state(const struct sim_checker *checker, struct log_position entry, uint64_t apply_hash);

/* Records a violation. Only the first one counts, because the others are its consequences. */
void sim_checker_failed(struct sim_checker *checker, enum sim_failure_class failure_class, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Like sim_checker_failed with SIM_FAILURE_DATA, which is the class of most checks. */
void sim_checker_violated(struct sim_checker *checker, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns true if the file holds a WAL segment that is in use, according to the page cache. Otherwise it is a spare. */
bool sim_checker_segment_begun(const struct sim_disk *disk, const char *path);

#endif
