/*
 * sim_cluster.h - a cluster in one process: N nodes that run the production server on simulated ports.
 *
 * Starts, stops and crashes nodes, and writes their log lines to the trace. It is a violation if a node fails to start
 * or exits and no fault explains it, or if it fails to start because of corruption without naming the file.
 * So is a node that stops as a second cluster, unless a fault has made it one.
 */
#ifndef CORACLE_SIM_CLUSTER_H
#define CORACLE_SIM_CLUSTER_H

#include "client/endpoints.h"
#include "server/server.h"
#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/checks/sim_exemptions.h"
#include "test/sim/ports/sim_disk.h"
#include "test/sim/ports/sim_loop.h"
#include "test/sim/ports/sim_net.h"
#include "test/sim/ports/sim_passwords.h"
#include "test/sim/sim_settings.h"

enum sim_node_state { SIM_NODE_DOWN, SIM_NODE_UP, SIM_NODE_EXITING };

struct sim_cluster;

/* What sim_forks.h saw of a node at its last check. All zero after the node has got another disk. */
struct sim_seen_fork {
    member_id self;
    uint16_t fork_id;
    bool is_alone, has_obeyed;
    raft_index members_index, last_index, durable_index, commit;
    /* What a fork must retain. A restart would lower these, so they are frozen once a fork is requested. */
    raft_index applied;
    uint32_t applied_chain;
};

struct sim_node {
    struct logger logger;
    struct sim_cluster *cluster;
    unsigned number; /* of its process */
    unsigned member; /* the node whose identity it uses: itself, unless it is a clone */
    enum sim_node_state state;
    /* The file that was deleted under the current process, or "". */
    char deleted_path[SIM_PATH_BYTES];
    bool was_corrupted;       /* corruption was injected into its files or reads */
    bool may_fail;            /* an injected fault may make it exit or fail to start */
    bool power_lost;          /* the pending exit is a power loss, not just a process kill */
    bool stopping;            /* server_stop was called */
    bool stay_down;           /* not restarted automatically, and exempt from liveness checks */
    bool absent;              /* neither a member nor about to join */
    bool joins;               /* not an initial member: it joins a running cluster */
    bool witness;             /* it starts as a witness; may change only together with an empty disk */
    bool corrupt;             /* its disk is corrupt: it may fail to start if it names the file */
    bool beyond_repair;       /* it failed to start because of corruption */
    char corruption_log[512]; /* its last log line about corruption */
    bool only_catches_up;     /* its last start found no loss, but it may not vote until it has caught up */
    bool crash_is_kill;       /* reaching disk.crash_at kills the process instead of cutting power */
    bool end_cuts_power;      /* if the process exits on its own, the host also loses power */
    struct sim_loop loop;
    struct sim_disk disk;
    struct sim_disk_queue queue;
    struct sim_passwords passwords;
    struct net *net;
    struct sim_settings settings;
    struct server *server;
    struct sim_event end, start;
    time_ns down_for; /* how long it stays down after the pending exit */
    uint64_t starts;
    uint32_t priority;
    struct memory_measurement
        memory; /* all 0 if there is no limit; has an effect only with sim_cluster.limits_memory */

    /* The credentials that it was last started with. */
    bool has_secret, has_token;
    struct join_token token;
    bool awaits_token; /* stays down until the operator has created its join token (sim_join_tokens.h) */

    bool has_force_flag;  /* passes --force-new-cluster to subsequent starts */
    bool fork_requested;  /* the next start is the restart of `coracle recover --run` */
    bool may_fork;        /* the operator has asked for a fork, which hasn't happened yet */
    bool is_left_behind;  /* the checker follows a fork that its files predate, or it may be a second cluster */
    bool may_be_disputed; /* its disk was wiped or rolled back, so that it may run alone beside its cluster */
    struct sim_seen_fork seen;

    /* State of the current process. */
    struct configuration listed;    /* the member list in its settings */
    bool has_obeyed;                /* it has reported that a fork has removed it */
    bool is_too_corrupt_to_fork;    /* it has logged that as its reason not to fork */
    bool started_under_credentials; /* with intact files, after the cluster had committed that policy */
    bool has_had_leader;
};

/* How often each log event occurred, over all nodes. This shows which states were reached. */
#define SIM_LOG_COUNTS_MAX 256u
struct sim_log_count {
    char event[128];
    uint64_t count;
};

struct sim_log_counts {
    struct sim_log_count entries[SIM_LOG_COUNTS_MAX];
    unsigned count;
};

/* Callbacks for other modules. Each may be NULL. */
struct sim_cluster_hooks {
    /* A node logged a line of level INFO or above. */
    void (*logged)(void *user, unsigned node, enum logger_level level, const char *event, const char *fields);
    /* A node finished a loop iteration, and its invariants were checked. */
    void (*iteration_ended)(void *user, unsigned node);
    /* A process exited on its own, or failed to start. */
    void (*ended)(void *user, unsigned node, int exit_code, const char *text);
};

/* The state of checks/sim_jumps.c. */
struct sim_jumps {
    raft_index applied; /* the highest of any node */
    store_revision revision;
    bool is_allowed, is_due;
    bool has_ended; /* a fork has begun another history */
};

struct sim_cluster {
    struct sim_world *world;
    struct sim_net *network;
    struct sim_checker checker;
    struct sim_jumps jumps;
    struct server_config config;         /* shared by all nodes; each node's own fields are set when it starts */
    uint32_t without_secret;             /* the nodes that are started without config.member.secret, one bit each */
    struct configuration expected_nodes; /* see sim_cluster_expect_all */
    bool limits_memory;
    bool has_etcd_flags;       /* the nodes run as `coracle etcd`, not as `coracle serve` */
    const char *root_password; /* for clients that act as root; NULL if there are no users */
    bool removes_member;       /* an operator has asked for a removal, and hasn't seen it yet */
    bool updates_address;      /* an operator's `member update` is in flight */
    bool is_renumbered;        /* a majority has moved, and is about to move back */
    bool operators_wait;       /* no simulated operator may act */
    unsigned node_count;
    unsigned voters; /* the smaller of the current and the future number of voters; maintained by the caller */
    struct sim_node nodes[SIM_NODES_MAX];
    struct sim_node clones[SIM_NODES_MAX]; /* clones[N] runs on a copy of the files of nodes[N] (sim_clones.h) */
    uint32_t cloned;                       /* the clones that were started, one bit each */
    bool clones_have_forked;               /* then their settings name no original */
    struct sim_node *forked;               /* the node that has forked last, or NULL */
    uint64_t exemptions[SIM_EXEMPTION_COUNT];
    struct random random;
    struct sim_log_counts *log_counts; /* owned by the caller; NULL if events aren't counted */
    struct sim_changes *changes;       /* owned by the caller; collects the applied changes; may be NULL */
    uint64_t crashes, power_losses, stops, failed_starts;
    const struct sim_cluster_hooks *hooks; /* NULL if there are none */
    void *hooks_user;
    /* Called after each start and loop iteration of a node or clone. May be NULL. */
    void (*check_node)(struct sim_node *node);
};

/* `config` holds the limits and times; this function fills in the members. All nodes are down at first. */
void sim_cluster_init(struct sim_cluster *cluster, struct sim_world *world, struct sim_net *network,
                      const struct server_config *config, unsigned node_count, struct sim_log_counts *log_counts);
/* Makes only the first `count` nodes initial members. The others are absent. */
void sim_cluster_set_initial_members(struct sim_cluster *cluster, unsigned count);
/* Makes this initial member the witness. Must be called before any node starts. */
void sim_cluster_set_witness(struct sim_cluster *cluster, unsigned node);
/* Makes all nodes expected nodes, like the pods of a StatefulSet. Under the ADDRESSES policy, each may join without a
   credential. */
void sim_cluster_expect_all(struct sim_cluster *cluster);
/* Gives the node, which must be down, a join token with this key and the keys of the committed members. */
void sim_cluster_give_token(struct sim_cluster *cluster, unsigned node, const struct private_key *key);
/* Returns true if the cluster was bootstrapped with a witness. */
bool sim_cluster_had_witness(const struct sim_cluster *cluster);
/* Kills all nodes and frees the cluster. */
void sim_cluster_free(struct sim_cluster *cluster);

/* Starts the node now. Has no effect if it runs. */
void sim_cluster_start(struct sim_cluster *cluster, unsigned node);
/* Kills the process, or cuts the machine's power. The node starts again after `down_for`. Has no effect if the node is
   down. Must not be called from within an event of the node's process. */
void sim_cluster_crash(struct sim_cluster *cluster, unsigned node, bool power_loss, time_ns down_for);
/* Shuts the node down gracefully. It restarts after `down_for`. */
void sim_cluster_stop(struct sim_cluster *cluster, unsigned node, time_ns down_for);

/* Gives the node, which must be down, another peer address and member list, without notifying the other members. */
void sim_cluster_move(struct sim_cluster *cluster, unsigned node, const char *host, enum sim_list list);

/* Starts clones of these nodes (one bit each) on separate hosts. Their disks must hold copies of the nodes' files. A
   clone may fail to start, and isn't restarted. */
void sim_cluster_start_clones(struct sim_cluster *cluster, uint32_t nodes, enum sim_list list);
void sim_cluster_kill_clones(struct sim_cluster *cluster);
/* Restarts this clone as a fork. The other clones are emptied, and join it. */
void sim_cluster_fork_clone(struct sim_cluster *cluster, unsigned node);

/* Makes the checker begin again, with the history of `forked`. Nodes that have a log of another fork are left behind. */
void sim_cluster_follow_fork(struct sim_cluster *cluster);

/* Counts one use of an exemption. */
void sim_cluster_exempt(struct sim_cluster *cluster, enum sim_exemption exemption);

static inline bool sim_node_is_clone(const struct sim_node *node)
{
    return node->number >= SIM_FIRST_CLONE;
}
/* Both return NULL unless the node runs and has a log. */
const struct replog *sim_node_replog(const struct sim_node *node);
const struct store *sim_node_store(const struct sim_node *node);
/* Returns what the node says about why it doesn't take part. A node that is down says nothing. */
struct obstacle sim_node_obstacle(const struct sim_node *node);
/* Returns the running data member with the newest log among `count` nodes, or NULL. */
struct sim_node *sim_nodes_newest(struct sim_node *nodes, unsigned count);
struct client_endpoint sim_node_endpoint(const struct sim_node *node);

bool sim_cluster_status(const struct sim_cluster *cluster, unsigned node, struct replog_status *out);
/* Like replog_peers. Returns 0 if the node has no log. */
uint32_t sim_cluster_peers(const struct sim_cluster *cluster, unsigned node, struct raft_peer_status *out);
/* Returns the newest configuration that any running node knows to be committed, or NULL if no node has a log. */
const struct configuration *sim_cluster_members(const struct sim_cluster *cluster);
/* Returns the node's entry in that configuration, or NULL. */
const struct configured_member *sim_cluster_entry(const struct sim_cluster *cluster, unsigned node);
/* Returns true if that entry has the node's current peer address. */
bool sim_cluster_lists_address(const struct sim_cluster *cluster, unsigned node);
/* Returns true if the node runs, and none of the other voters that it knows is still a member with the same key. */
bool sim_cluster_missed_replacement(const struct sim_cluster *cluster, unsigned node);
/* Returns the node that runs this member, or the number of nodes if there is none. */
unsigned sim_cluster_node_of(const struct sim_cluster *cluster, member_id id);

/* Returns the node that may serve as leader, or UINT_MAX if there is none. */
unsigned sim_cluster_leader(const struct sim_cluster *cluster);
/* Returns true if there is a leader, and it isn't a witness. */
bool sim_cluster_has_data_leader(const struct sim_cluster *cluster);

void sim_log_counts_add(struct sim_log_counts *log_counts, const char *event, uint64_t count);

#endif
