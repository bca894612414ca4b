/*
 * member_config.h - the settings of a member, and the interfaces (disk, network, event loop) that it runs on.
 */
#ifndef CORACLE_REPLOG_CONFIGURATION_MEMBER_CONFIG_H
#define CORACLE_REPLOG_CONFIGURATION_MEMBER_CONFIG_H

#include "base/error.h"
#include "base/logger.h"
#include "base/types.h"
#include "port/crypto.h"
#include "port/disk.h"
#include "port/loop.h"
#include "port/net.h"
#include "replog/configuration/configuration.h"

struct member_config {
    char node_id[NODE_ID_BYTES_MAX + 1];
    /* The initial members, including this node. Once the cluster is bootstrapped, the log defines the members and
       their addresses. */
    struct configuration members;
    bool may_join; /* request to join if the cluster was bootstrapped without this node */
    /* Listen for a cluster that lists this node before creating one, or leading one alone on copied files
       (join/membership.h). */
    bool listens_first;
    /* Its owner can fork it, so a cluster that it creates alone may be disputed on a caller's word (join/lone_claim.h). */
    bool heeds_callers;
    /* Take no part in any cluster: open no file and no peer port, and never have a log. Such a node doesn't log its
       obstacle, so the caller says why it stands by. */
    bool stands_by;
    /* Start even if the files show that this member was removed. It then only reports that (host/obstacle.h). */
    bool outlives_removal;
    /* The flag that tells `coracle recover` where this node's files are, or "". It must outlive the member. */
    const char *recover_flag;
    /* Nodes that are admitted by name and peer URL although they aren't members yet, such as the pods of a StatefulSet.
       Must outlive the member; may be NULL. */
    const struct configuration *expected_nodes;
    bool learns;               /* if this node joins, it stays a learner until an operator promotes it */
    struct member_urls listen; /* the listen addresses for peer connections */
    const char *log_directory; /* all five paths must outlive the member */
    const char *log_metadata_file;
    const char *raft_state_file;
    const char *snapshot_directory;
    const char *lock_file;
    time_ns election_timeout, heartbeat_interval;
    time_ns rpc_timeout;
    time_ns request_timeout; /* for a request without a deadline */
    time_ns forward_timeout; /* for a command forwarded to the leader; 0: until the request's deadline */
    uint32_t connect_attempts_max;
    uint64_t segment_bytes; /* the size of a full WAL segment; the first segments are smaller */
    uint64_t snapshot_log_bytes_min;
    uint32_t snapshot_state_percent;
    bool compresses; /* compress what this member stores; compressed data is read in either case */
    uint64_t cache_bytes_max;
    uint64_t log_tail_bytes;        /* how much WAL from before the latest snapshot is kept for lagging peers */
    uint64_t witness_log_bytes_max; /* a witness with a larger WAL requests a snapshot */
    size_t log_fill_bytes;          /* see wal.h */
    size_t log_buffer_bytes;        /* buffer_bytes in wal.h, and write_bytes_max in raft.h */
    uint64_t append_bytes_max, inflight_bytes_max; /* limits for log records sent to a peer, see raft.h */
    uint64_t unapplied_bytes_max;                  /* see raft.h */
    uint64_t apply_work_max;                       /* apply_work_max and memory_budget: see replog_config in replog.h */
    uint64_t memory_budget;
    uint32_t priority; /* priority and priority_pause: see replog_config in replog.h */
    time_ns priority_pause;
    bool avoids_slow_members; /* see replog_config */
    time_ns scrub_interval;   /* time between two passes that check all files for corruption; 0 disables them */
    uint64_t scrub_bytes_per_second;
    /* Distinguishes clusters that are bootstrapped with the same members. NULL or "" if there is none. */
    const char *cluster_token;
    /* This node's credentials (join/admission.h), each NULL if absent. They must outlive the member. */
    const struct private_key *secret; /* derived from the cluster secret */
    const struct join_token *token;
    bool only_nodes_connect; /* TLS admits only the cluster's nodes, by the name or host in their certificates */
    /* Admit no node by its address, whatever the cluster's policy. Any machine on the network might have taken it. */
    bool distrusts_addresses;
    /* Both make the member start as a fork (recovery/fork.h). The first is the operator's setting, which acts only once.
       The second is set for one start, after member_wants_fork. */
    bool force_new_cluster, fork_requested;
    uint32_t learners_max; /* learners_max, upgrade_wait, lenient and steady_time: see replog_config in replog.h */
    time_ns upgrade_wait;
    bool lenient;
    bool names_initial_members; /* `members` comes from a file that an operator wrote for all nodes */
    time_ns steady_time;
    const char *version;             /* of this binary, such as "1.2.3" */
    const char *oldest_peer_release; /* the oldest release that a peer's binary may have */
};

/* Returns this node's entry in config->members. */
const struct configured_member *member_config_self(const struct member_config *config);

/* Returns false if this node's peer address is only the default, `localhost`, which says nothing about where it runs. */
bool member_config_has_address(const struct member_config *config);

/* Returns true if the settings list only this node, and it must listen for its cluster before it creates one. */
bool member_config_listens_alone(const struct member_config *config);

/* Returns the hash of the configured cluster token, or 0 if there is none. */
uint64_t member_config_cluster_token_hash(const struct member_config *config);

/* Sets a new cluster's admission policy from the settings. */
void member_config_set_initial_policy(const struct member_config *config, const struct keys *keys,
                                      struct configuration *members);

/* Returns the newest cluster release that this binary supports (configuration.h). */
uint32_t member_config_release(const struct member_config *config);
/* Returns true if this binary can work with the peer `node_id`, whose binary has this version. Otherwise writes the
   reason and the remedy to `text`. */
bool member_config_accepts_peer(const struct member_config *config, const char *node_id, const char *version,
                                char text[static ERROR_TEXT_BYTES]);
/* Checks that this node can run with the configuration `members`. Returns false, with an explanation in `text`, if:
   - this binary is too old for the cluster's release;
   - the configuration and the settings disagree on whether `self` is a witness. */
bool member_config_is_compatible(const struct member_config *config, const struct configuration *members,
                                 member_id self, char text[static ERROR_TEXT_BYTES]);

/* Initializes `config` with the defaults that don't depend on the node or its host. */
void member_config_defaults(struct member_config *config);

struct member_ports {
    struct disk *disk; /* synchronous I/O on the core thread, for recovery at startup */
    struct disk_queue *disk_queue;
    struct net *net;
    struct loop *loop;
    const struct keys *keys;
    struct logger *logger;
};

#endif
