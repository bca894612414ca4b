/*
 * sim_checker.h - checks what must be true of a cluster at every step, whatever happens to it.
 *
 * After each turn of a node, its status, the new end of its log, and its disk are compared with everything seen before,
 * on all nodes:
 *
 *   - election safety (dissertation, figure 3.2): there is at most one leader in a term. A quorum has its vote, or a
 *     later term, on the device, in both slots of the raft state (contract rule 1);
 *   - log matching: entries with the same index and term have the same chain value (replog/log/entry.h), so all entries
 *     before them are equal too;
 *   - leader completeness: a new leader has every entry that was committed in an earlier term;
 *   - state machine safety: if one node has committed an entry, no other node has a different one committed at that
 *     index, and no node replaces it. Only committed entries are applied. Equal applied indexes have equal apply
 *     hashes;
 *   - committed entries were made durable by a majority, in their present form (rules 2 to 4). If a node calls an entry
 *     durable, the log's files have no unsynced sector and no unsynced name;
 *   - applied <= commit <= last index. Within the life of a process, the term, the commit index and the applied index
 *     never decrease. A node votes once in a term, also across restarts;
 *   - within a life, durable entries are only replaced by entries of another term, and never just disappear;
 *   - a snapshot that counts is durable, including its name (rule 5);
 *   - after a restart, a node still has everything that it had made durable, in the same form, and its term and vote.
 *     If there were only crashes, it is certain;
 *   - a node that has recovered has everything that was committed before it came back.
 *
 * A node whose disk was damaged is exempt from the last rule but one, as far as sim_checker_corrupt says. If entries
 * that it had made durable are gone, it must know that (`recovering`).
 *
 * A quorum is computed from the members in the leader's log, not from the numbers of the nodes. A leader changes the
 * members only after an entry of its own term and the previous change are committed. Nodes that have committed the same
 * entries name the same members. A removed member never comes back.
 *
 * A witness has no state, so its apply hash isn't compared. These rules apply instead:
 *
 *   - its base is a committed entry, which each data member has had on its disk, unless the member was added later;
 *   - it drops entries only up to its base or its snapshot, as these are on the device;
 *   - a snapshot that it keeps is complete, and has the apply hash that data members had at its index. A data member
 *     that installs such a snapshot is compared with the others, as always;
 *   - it tells a member to campaign only if that member has had the whole log on its disk;
 *   - no leader hands over to a witness.
 *
 * Each entry is checked once on each node. Everything else takes constant time for each turn.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_CHECKER_H
#define CORACLE_SIM_CHECKS_SIM_CHECKER_H

#include "replog/replog.h"
#include "test/sim/ports/sim_disk.h"

struct sim_checked_node {
    bool running;
    bool restarted;      /* started, but not checked since */
    bool known;          /* it has reported a status at least once */
    bool was_recovering; /* it may have crashed before it could save that it is certain */
    /* The member that this node was before its disk was wiped. It becomes that member again if an operator added the member,
       and it had no name yet. */
    member_id wiped_self;
    bool corrupt, state_corrupt;
    raft_index first_corrupt;
    raft_index
        had_before_corruption; /* how far its log was durable before the damage, and may have been acknowledged */
    bool copied;               /* another process acknowledges in its name, or has done so */
    bool stale_undetected;     /* its disk is an old one, and no other member has told it yet */
    bool
        must_catch_up; /* it was recovering: it must have the entries committed up to catch_up_index before it is certain */
    raft_index catch_up_index;
    struct raft_status last; /* from this life or the previous one */

    uint32_t *chains; /* chain values of its log by index, as far as seen; 0 if not seen */
    size_t chain_capacity;
    raft_index seen_last;    /* the end of its log at the last check */
    raft_index durable_last; /* the last entry of its log that was ever durable */
    raft_index snapshot_index;
    raft_index members_index; /* index of the newest members in its log at the last check */
    raft_index ever_durable;  /* the highest durable index of this member, whatever has happened to its disk since */

    /* A witness's base and snapshot, as they were on the device after this number of syncs. */
    bool witness;
    uint64_t syncs;
    raft_index base_index, kept_index;
    uint64_t kept_id;

    /* The contents of both slots when it stopped. */
    bool has_saved;
    raft_term saved_term;
    member_id saved_vote;
    /* Its last durable vote, which binds it whatever happens to its disk. A vote for itself doesn't bind it unless it
       became leader, because the campaign ended with its life. */
    member_id self;
    raft_term voted_term;
    member_id voted_for;
};

/* How the checker looks at a node. */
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
    bool violated;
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
/* Makes a copy with the same knowledge. The caller may change its world, view and user. */
void sim_checker_copy(struct sim_checker *out, const struct sim_checker *checker);

void sim_checker_started(struct sim_checker *checker, unsigned node);
/* Must be called before the disk loses its unsynced data. */
void sim_checker_stopped(struct sim_checker *checker, unsigned node);
/* Checks the node after one of its turns. */
void sim_checker_check(struct sim_checker *checker, unsigned node);

/* Tells the checker that the node's disk was damaged. From its next start on, the node may lack entries from
   `first_lost` on (0: none), and also its term and vote if `state` is set. The exemption ends when the node has started
   without recovering. */
void sim_checker_corrupt(struct sim_checker *checker, unsigned node, raft_index first_lost, bool state);

/* Makes the node another member from now on, with an empty disk. */
void sim_checker_new_node(struct sim_checker *checker, unsigned node);

/* Tells the checker that the node's damaged disk is an earlier copy without visible damage. Only another member can
   tell the node. */
void sim_checker_stale_disk(struct sim_checker *checker, unsigned node);

/* While `copied` is set, entries that a copy of the node acknowledges count as durable on the node. */
void sim_checker_copied(struct sim_checker *checker, unsigned node, bool copied);

/* Records a violation. Only the first one counts, because the others are its consequences. */
void sim_checker_violated(struct sim_checker *checker, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns true if the log's segment in this file has begun, according to the cache. Otherwise the file is a spare. */
bool sim_checker_segment_begun(const struct sim_disk *disk, const char *path);

#endif
