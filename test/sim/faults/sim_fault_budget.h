/*
 * sim_fault_budget.h - limits data loss to what the cluster is designed to survive.
 *
 * The fault budget tracks which members have intact durable replicas, and enforces three rules:
 *
 * 1. Replicas. A corrupted member is *suspect* until it has restarted, no longer reports that it is recovering
 *    (raft.h, 'Recovering'), and holds all committed entries. At most (n - 1) / 2 members are suspect at a time.
 *    Committed entries are on a majority, so at least one healthy member has them, and the healthy members form a
 *    quorum with intact votes.
 * 2. Evidence. Recovery can distinguish corruption from a torn write only if evidence remains. If a sector of the last
 *    WAL batch is zeroed or looks partially written, the batch looks as if its sync never returned. No format can
 *    detect this (docs/design/recovery.md, 'Limits'). So a WAL sector is made to look unwritten only if a later batch is
 *    durable. Bit flips may hit any sector.
 * 3. Votes. The raft state file has two slots. The older slot is never left as the only valid one if the member has
 *    relied on the newer save. Both slots may be corrupted (SIM_CORRUPTION_STATE); the member must then detect that its
 *    vote is lost.
 *
 * Corruption is injected at rest (even while the node is down), during a write (lost or misdirected), or during a read
 * (misdirected). An I/O error on a read-only operation counts as corruption, because the node treats unreadable data as
 * lost. Nothing is corrupted until all members have joined: an initial member that misses the bootstrap is also
 * recovering, and more than a minority may miss it.
 *
 * *Harmless* corruption is always allowed, even in a single-node cluster. It hits a WAL segment that a valid snapshot
 * covers, while the log continues in a later segment (replog/log/wal_scan.h). It makes no member suspect, and it is a
 * violation if a member enters recovery because of it.
 *
 * A witness has no replica of the entries that it has dropped. Rule 1 still leaves one, because all data members had
 * these entries (sim_checker.h) and one of them is healthy. Corruption before a witness's base is also harmless.
 *
 * During membership changes (sim_members.h), n is the smaller of the current and the future number of voters. A node
 * that joined and is then wiped returns as a new member. It is suspect until the new member votes and the old one is
 * removed.
 *
 * Two kinds of members have all their data, but can't be counted on for a quorum, so they use up the budget as well:
 * one whose directory was copied after a crash, until it has left recovery; and one that has moved, until it has
 * saved a configuration with its new address.
 *
 * Three modes exceed the budget on purpose. The cluster may then halt, but must never return a wrong result:
 * - SIM_BUDGET_UNLIMITED disables rule 1, so all members may be corrupted at different entries. The cluster must still
 *   not forget what it has acknowledged.
 * - sim_budget_corrupt_all corrupts every replica. Each member that halts must name the corrupt file or entry
 *   (sim_budget_halt_reason). Two kinds of members have no such file, and must say what they wait for instead: one whose
 *   disk was empty, and one that had repaired its files after an earlier fault, but hadn't caught up yet.
 * - sim_budget_lose_majority destroys the disks of a majority.
 *
 * This module also acts as the operator: if a member can't start because its data is beyond repair, its disk is wiped
 * as soon as all other members are healthy. A member that reports deleted files is restarted.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_FAULT_BUDGET_H
#define CORACLE_SIM_FAULTS_SIM_FAULT_BUDGET_H

#include "test/sim/faults/sim_files.h"
#include "test/sim/sim_cluster.h"

#define SIM_CORRUPTIONS(X)                                                                                             \
    X(FLIP, "bits flipped")                                                                                            \
    X(ZERO, "sectors zeroed")                                                                                          \
    X(MISPLACED, "sectors overwritten by others")                                                                      \
    X(UNREADABLE, "sectors unreadable")                                                                                \
    X(LOST, "a write lost")                                                                                            \
    X(MISREAD, "a read misdirected")                                                                                   \
    X(READ_ERROR, "a read-only operation failed")                                                                      \
    X(STATE, "term and vote corrupted")

#define SIM_CORRUPTION_ENUM(name, text) SIM_CORRUPTION_##name,
enum sim_corruption { SIM_CORRUPTIONS(SIM_CORRUPTION_ENUM) SIM_CORRUPTION_COUNT };
#undef SIM_CORRUPTION_ENUM

/* How many members may be suspect at a time. */
enum sim_budget_rule {
    SIM_BUDGET_MINORITY,  /* rule 1 */
    SIM_BUDGET_UNLIMITED, /* all members: the cluster may halt, but must not forget anything */
};

/* What the simulator knows about a member. Only intact members count for a majority that must serve. */
enum sim_member_condition {
    SIM_MEMBER_INTACT,
    SIM_MEMBER_SUSPECT, /* rule 1 */
    SIM_MEMBER_UNSURE,  /* it has lost nothing, but can't know that: it is new, or its directory was copied */
    SIM_MEMBER_MOVED,
};

struct sim_budget_node {
    bool suspect;
    bool is_harmed;  /* it is suspect, and not just because sim_budget_corrupt_all might have hit it */
    bool votes_lost; /* it may have lost its term and vote */
    bool was_copied; /* after a crash, and it hasn't left recovery since */
    bool has_moved;
    bool has_old_log; /* it joins with the segments of an earlier member, and hasn't caught up yet */
    bool only_wiped;  /* nothing was corrupted since its disk was wiped */
    /* Its files may lack an incarnation; lasts until all others have persisted its current one. */
    bool incarnation_lost;
    uint64_t starts;        /* number of starts when the last corruption happened */
    bool joined;            /* it was once seen not recovering, and has written a batch since */
    uint64_t joining_start; /* the start in which it was seen not recovering, and its durable index then */
    raft_index joining_index;
    bool lose_armed;     /* the next sync of a file that may lose a sector loses one */
    bool misread_armed;  /* the next read may return another sector */
    bool was_empty;      /* when all replicas were corrupted, it was in no cluster, or had already lost its votes */
    bool was_recovering; /* when all replicas were corrupted, it hadn't yet recovered from an earlier fault */
};

struct sim_fault_budget {
    struct sim_cluster *cluster;
    struct random random;
    struct sim_event poll;
    struct sim_disk saved_disk; /* an earlier copy of one node's disk */
    unsigned saved_disk_node;   /* the node; SIM_NODES_MAX if there is no copy */
    struct sim_budget_node nodes[SIM_NODES_MAX];
    enum sim_budget_rule rule;
    bool all_corrupt; /* the cluster may halt, but must not give wrong responses */
    bool ended;       /* no more corruption is injected */
    uint64_t counts[SIM_CORRUPTION_COUNT];
    uint64_t harmless; /* the part of `counts` that must not trigger recovery */
    uint64_t rejected, repaired, wipes;
};

/* Installs hooks on the cluster's disks. The cluster must be initialized, and must outlive the budget. */
void sim_budget_init(struct sim_fault_budget *budget, struct sim_cluster *cluster);
void sim_budget_free(struct sim_fault_budget *budget);

/* Corrupts the node's disk: immediately, or at a later operation for LOST, MISREAD and READ_ERROR. Returns false if the
   budget doesn't allow it now. Must not be called from within an event of the node's process. */
bool sim_budget_corrupt(struct sim_fault_budget *budget, unsigned node, enum sim_corruption kind);
/* Deletes a segment or a snapshot of a running node. Returns false if that isn't allowed now. */
bool sim_budget_delete_file(struct sim_fault_budget *budget, unsigned node);
/* Restarts the node without its last segment, the metadata of its log, or its snapshot. Returns false unless all
   members are healthy, and the cluster can do without this one. */
bool sim_budget_lose_file(struct sim_fault_budget *budget, unsigned node);
/* Wipes the node's disk by the safe procedure: one node at a time, while all others are healthy. Returns false if that
   isn't possible now. */
bool sim_budget_wipe(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* Like sim_budget_wipe, but the host is lost too: a new node joins under the same name, as a new member.
   Sometimes it finds the old segments. */
bool sim_budget_replace(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* Call it after each loop iteration. Once such a node has received the log, its disk is slow to record the recovery. */
void sim_budget_on_iteration(struct sim_fault_budget *budget, unsigned node);
/* Stops a node that the cluster has locked out, and empties its disk, so that it can join as another member. Returns
   false if the cluster may need that disk. */
bool sim_budget_reinstall(struct sim_fault_budget *budget, unsigned node);
/* Trusts the node's readiness check, as an orchestrator does: the node stops being suspect, unless it was corrupted
   after the wipe. Returns false if the node isn't ready yet (api_vote_problem). */
bool sim_budget_trust_readiness(struct sim_fault_budget *budget, unsigned node);
/* Gives an absent node an empty disk. The node then joins as a new member. */
void sim_budget_new_node(struct sim_fault_budget *budget, unsigned node);
/* Returns true if the cluster can do without this member: enough of the other `voters` members aren't suspect. */
bool sim_budget_can_spare(const struct sim_fault_budget *budget, unsigned node, unsigned voters);
/* Records that the node is no longer a member, so nothing depends on its disk. */
void sim_budget_forget(struct sim_fault_budget *budget, unsigned node);
/* Rolls the node's disk back to an earlier copy. The first call for a node only saves that copy. Returns false if
   nothing was rolled back. As for a wipe, all other members must be healthy. The rollback must also be detectable:
   either the others know an incarnation that the stale disk lacks, or the node can see that its files are a copy. */
bool sim_budget_roll_back_disk(struct sim_fault_budget *budget, unsigned node, time_ns down_for);
/* Crashes all nodes, and copies their directories to new storage. Has no effect unless all members are intact. */
void sim_budget_copy_all(struct sim_fault_budget *budget, bool power_loss, time_ns down_for);
/* Records that the node has left its listed address. */
void sim_budget_moved(struct sim_fault_budget *budget, unsigned node);
/* Corrupts the files of all nodes, and restarts the nodes. */
void sim_budget_corrupt_all(struct sim_fault_budget *budget);
/* Wipes the disks of voters until the others are no quorum. Some of the nodes stay down. Has no effect unless all
   members are intact. */
void sim_budget_lose_majority(struct sim_fault_budget *budget);

enum sim_member_condition sim_budget_condition(struct sim_fault_budget *budget, unsigned node);
/* Returns true if the node is a data member that isn't gone, has every committed entry, and needs nothing that a fault
   has hit. */
bool sim_budget_has_all_data(const struct sim_fault_budget *budget, unsigned node);
/* Returns true if a majority is left if `count` more members fail. */
bool sim_budget_can_lose(const struct sim_fault_budget *budget, unsigned count);
/* Returns how many members may stay down so that all others can recover. */
unsigned sim_budget_remaining(const struct sim_fault_budget *budget);
/* Returns how many segments the node's log has on its disk, without spares. */
unsigned sim_budget_segment_count(const struct sim_fault_budget *budget, unsigned node);
/* Returns the node's last log line that names a corrupt file or a lost entry or, if it has no such file (see
   above), what it is waiting for. Returns "" if there is none. */
const char *sim_budget_halt_reason(const struct sim_fault_budget *budget, unsigned node);
const char *sim_corruption_text(enum sim_corruption kind);

/* Begins again after a fork, whose members are all intact. */
void sim_budget_reset(struct sim_fault_budget *budget);
/* Disarms pending corruption. */
void sim_budget_disarm(struct sim_fault_budget *budget);
/* Stops injecting corruption, and disarms pending corruption. Tracking continues until all members are healthy. If more
   members are suspect than rule 1 allows, the run is treated as if all replicas were corrupt. */
void sim_budget_end(struct sim_fault_budget *budget);

#endif
