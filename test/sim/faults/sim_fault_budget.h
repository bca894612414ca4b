/*
 * sim_fault_budget.h - tracks where good durable copies of everything are, and allows damage only while enough copies are
 * left.
 *
 * The keeper guarantees this for the cluster that it watches:
 *
 *   1. Copies. A damaged member is *suspect* until it has restarted, is certain (raft.h, 'Recovering'), has written a
 *      batch since it became certain, and holds everything that is committed. At most (n - 1) / 2 members are suspect
 *      at a time, which is as many as the cluster may lose. Committed entries are on a majority. So at least one member
 *      that isn't suspect has a good copy, and the members that aren't suspect form a quorum whose votes are intact.
 *   2. Evidence. Recovery can tell damage from the effects of a crash only if some evidence is left. If a sector of the
 *      log's last batch turns into zeros, or into what an interrupted write leaves, it looks like a batch whose sync
 *      never returned. No format can tell this from a disk that lied about the sync (docs/RECOVERY.md, 'Limits'). So
 *      the keeper makes a sector of the log look unwritten only if a batch that begins after it is durable. Flipped
 *      bits may hit any sector.
 *   3. Votes. The raft state has two slots. The keeper never leaves the older one as the only good slot if the member
 *      has relied on the newer save. Both slots may be damaged (SIM_CORRUPTION_STATE): then the member must know that its
 *      vote is lost.
 *
 * A device error while a node lists or reads its files counts as damage, because the node treats what it can't read as
 * lost.
 *
 * Harmless damage is allowed on every member at any time, also in a cluster of one. Damage is harmless in a log segment
 * whose entries are covered by a valid snapshot, if the log continues in a later segment (docs/RECOVERY.md). Such
 * damage makes no member suspect. If a member starts recovering because of it, that is a violation.
 *
 * A witness has no copy of the entries that it has dropped. Rule 1 still leaves one: all data members had these entries
 * (sim_checker.h), and one of these members isn't suspect. Damage before a witness's base is harmless, too.
 *
 * With SIM_BUDGET_UNLIMITED, rule 1 is off, and all members are damaged at different entries. Then there may be no quorum
 * of certain members and no good copy. The cluster may halt, but it must not forget what it has acknowledged, and must
 * not give wrong answers.
 *
 * If members join and leave (sim_members.h), n is the smaller of the current and the future number of members. If a
 * node that joined gets an empty disk, it comes back as another member. The node is suspect until the new member votes
 * and the old one is removed.
 *
 * Damage happens at rest, even while the node is down, or with a write (lost, or written elsewhere), or with a read
 * (misdirected). There is none until all members have joined: a member that comes late to the founding is recovering as
 * well, and more than a minority may be late.
 *
 * Runs without these guarantees call sim_budget_corrupt_all, which damages every copy. Such a cluster may halt, but must not
 * give wrong answers. If it halts, each member that doesn't take part must name the damaged file or entry
 * (sim_budget_halt_reason). A member that had an empty disk has no such file: it must name the members that it waits for.
 *
 * The keeper also plays the operator: if a member refuses to start because its data can't be repaired, it gets an empty
 * disk as soon as all others are certain.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_FAULT_BUDGET_H
#define CORACLE_SIM_FAULTS_SIM_FAULT_BUDGET_H

#include "test/sim/faults/sim_live_copy.h"

#define SIM_CORRUPTIONS(X)                                                                                             \
    X(FLIP, "bits flipped")                                                                                            \
    X(ZERO, "sectors zeroed")                                                                                          \
    X(MISPLACED, "other sectors written over these")                                                                   \
    X(UNREADABLE, "sectors unreadable")                                                                                \
    X(LOST, "a write lost")                                                                                            \
    X(MISREAD, "a read misdirected")                                                                                   \
    X(READ_ERROR, "a look failed")                                                                                     \
    X(STATE, "term and vote damaged")

#define SIM_CORRUPTION_ENUM(name, text) SIM_CORRUPTION_##name,
enum sim_corruption { SIM_CORRUPTIONS(SIM_CORRUPTION_ENUM) SIM_CORRUPTION_COUNT };
#undef SIM_CORRUPTION_ENUM

#define SIM_BUDGET_PATH_BYTES 128

/* How many members may be suspect at a time. */
enum sim_budget_rule {
    SIM_BUDGET_MINORITY,  /* rule 1 */
    SIM_BUDGET_UNLIMITED, /* all members: the cluster may halt, but must not forget anything */
};

struct sim_budget_node {
    bool suspect;
    bool votes_lost;          /* possibly */
    bool incarnation_lost;    /* possibly, until all others durably know its current one */
    uint64_t starts;          /* number of starts when the last damage happened */
    uint64_t recovered_start; /* the start in which it was seen certain, and its durable index then */
    raft_index recovered_index;
    bool joined;            /* it was seen certain once, and has written a batch since */
    uint64_t joining_start; /* the same while it hasn't joined yet */
    raft_index joining_index;
    bool lose_armed;    /* the next sync of a file that may lose a sector loses one */
    bool misread_armed; /* the next read may return another sector */
    bool was_empty;     /* it was in no cluster when every copy was damaged, as its disk was empty */
};

struct sim_fault_budget {
    struct sim_cluster *cluster;
    struct random random;
    struct sim_event poll;
    struct sim_disk saved_disk; /* an earlier copy of one node's disk */
    unsigned saved_disk_node;   /* the node; SIM_NODES_MAX if there is no copy */
    struct sim_live_copy live_copy;
    time_ns copy_duration;   /* how long the next copy will run */
    raft_index copied_index; /* the last entry that was applied when the copy began, */
    uint32_t copied_chain;   /* and its chain value */
    struct sim_budget_node nodes[SIM_NODES_MAX];
    enum sim_budget_rule rule;
    bool all_corrupt; /* the cluster may halt, but must not give wrong answers */
    bool ended;       /* no more damage comes */
    uint64_t counts[SIM_CORRUPTION_COUNT];
    uint64_t harmless; /* the part of `counts` that must not make a member recovering */
    uint64_t rejected, repaired, wipes;
};

/* Watches the cluster through hooks on its disks. The cluster must be initialized before, and must outlive the
   keeper. */
void sim_budget_init(struct sim_fault_budget *budget, struct sim_cluster *cluster);
void sim_budget_free(struct sim_fault_budget *budget);

/* Damages something on the node's disk: at once, or soon for LOST and MISREAD. Returns false if no damage is allowed
   there at the moment. Must not be called from within an event of the node's process. */
bool sim_budget_corrupt(struct sim_fault_budget *budget, unsigned node, enum sim_corruption kind);
/* Replaces the node's disk by an empty one, by the safe procedure: one at a time, while all others are certain. Returns
   false if this isn't possible at the moment. */
bool sim_budget_wipe(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* The same for a machine that is lost, together with its disk: a new one joins in the node's name, as another member. */
bool sim_budget_replace(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* Stops a node that the cluster has locked out, and empties its disk, so that it can join as another member. Returns
   false if the cluster may need that disk. */
bool sim_budget_reinstall(struct sim_fault_budget *budget, unsigned node);
/* Takes the node's word that it is ready, as orchestrators do: it isn't suspect any more, unless it was damaged
   again after its last start. Returns false if the node doesn't say so yet (api_vote_problem). */
bool sim_budget_trust_readiness(struct sim_fault_budget *budget, unsigned node);
/* Gives an absent node an empty disk. The node then joins as a new member. */
void sim_budget_new_node(struct sim_fault_budget *budget, unsigned node);
/* Returns true if the cluster can do without this member: enough of the other `voters` members aren't suspect. */
bool sim_budget_can_spare(const struct sim_fault_budget *budget, unsigned node, unsigned voters);
/* Tells the keeper that the node is no longer a member. Nothing depends on its disk any more. */
void sim_budget_forget(struct sim_fault_budget *budget, unsigned node);
/* Replaces the node's disk by an earlier copy of it. The first call for a node only takes that copy. Returns false if
   nothing was replaced. As with an empty disk, all others must be certain. Either they know the life that the old disk
   has forgotten, or the node itself can see that its files are a copy. */
bool sim_budget_roll_back_disk(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* Copies the node's files while it runs. Then runs the copy for a while, beside the node or in its place, if this is
   possible at that moment. In a cluster of one, the copy must start, with all that was applied when the copy began.
   Returns false if the files can't be copied at the moment. */
bool sim_budget_clone(struct sim_fault_budget *budget, unsigned node, time_ns duration);
/* Damages every copy of some data, on all nodes, and restarts the nodes. */
void sim_budget_corrupt_all(struct sim_fault_budget *budget);

/* Returns how many members may stay down so that the others can still elect a leader, serve, and recover. */
unsigned sim_budget_remaining(const struct sim_fault_budget *budget);
/* Returns how many segments the node's log has on its disk, without spares. */
unsigned sim_budget_segment_count(const struct sim_fault_budget *budget, unsigned node);
/* Returns the node's last message that names a damaged file or a lost entry. If the node had nothing that could be
   damaged, returns its last message that names the missing members. Returns "" if there is none. */
const char *sim_budget_halt_reason(const struct sim_fault_budget *budget, unsigned node);
const char *sim_corruption_text(enum sim_corruption kind);

/* Stops all damage, also damage that is armed. The keeper continues to watch until all members are well. If more
   members are suspect than allowed, the run counts as one in which every copy was damaged. */
void sim_budget_end(struct sim_fault_budget *budget);

#endif
