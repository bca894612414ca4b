/*
 * member_config.h - the settings of a member, and the ports that it runs on. All parts of the folder read them.
 */
#ifndef CORACLE_REPLOG_MEMBER_CONFIG_H
#define CORACLE_REPLOG_MEMBER_CONFIG_H

#include "base/error.h"
#include "base/logger.h"
#include "base/types.h"
#include "port/crypto.h"
#include "port/disk.h"
#include "port/loop.h"
#include "port/net.h"
#include "replog/cluster/join_token.h"

struct member_config {
    char node_id[NODE_ID_BYTES_MAX + 1];
    /* The founders, including this node. Once the cluster is founded, the log says who the members are, and these are
       only more addresses to try. */
    struct configuration members;
    bool may_join; /* if the others have founded the cluster without this node, the node asks to be added */
    /* Nodes that count as listed although they aren't members yet, each with its name and peer URL: the pods of a
       StatefulSet. Lives as long as the member; may be NULL. */
    const struct configuration *expected_nodes;
    bool learns;               /* in that case the node has no vote until an operator gives it one */
    struct member_urls listen; /* where the node accepts connections of the others */
    const char *log_directory; /* these strings live as long as the member */
    const char *log_metadata_file;
    const char *raft_state_file;
    const char *snapshot_directory;
    const char *lock_file;
    time_ns election_timeout, heartbeat_interval;
    time_ns rpc_timeout;
    time_ns request_timeout; /* for a request without a deadline */
    time_ns forward_timeout; /* for a leader's answer; 0: until the request's deadline */
    uint32_t connect_attempts_max;
    uint64_t segment_bytes; /* of a full-size segment; the first ones are smaller */
    uint64_t snapshot_log_bytes_min;
    uint32_t snapshot_state_percent;
    uint64_t cache_bytes_max;
    uint64_t log_tail_bytes;                       /* log that is kept for peers that are behind the snapshot */
    uint64_t witness_log_bytes_max;                /* a witness with more log asks for a snapshot (witness_files.h) */
    size_t log_fill_bytes;                         /* see wal.h */
    uint64_t append_bytes_max, inflight_bytes_max; /* limits for log records sent to a peer, see raft.h */
    uint64_t unapplied_bytes_max;                  /* see raft.h */
    uint64_t apply_work_max;                       /* see replog.h, also for the next field */
    uint64_t offer;
    uint32_t priority; /* see replog.h, also for the next field */
    time_ns priority_pause;
    time_ns scrub_interval; /* between two passes over all files; 0 disables them (file_scrub.h) */
    uint64_t scrub_bytes_per_second;
    /* Distinguishes clusters with the same members when they are founded. NULL or "" if there is none. */
    const char *cluster_token;
    /* This node's credentials (cluster/admission.h). They live as long as the member; NULL if there is none. */
    const struct private_key *secret; /* derived from the cluster secret */
    const struct join_token *token;
    bool only_nodes_connect; /* every peer has shown a certificate that only nodes have */
    bool force_start;        /* an operator starts a wiped or unfounded member without its peers */
    /* An operator lets this member go on alone, with its data. The others are gone for good. */
    bool force_new_cluster;
    uint32_t learners_max; /* see replog.h, also for the next two fields and steady_time */
    time_ns upgrade_wait;
    bool lenient;
    bool names_initial_members; /* `members` comes from a file that an operator wrote for all nodes */
    time_ns steady_time;
    const char *version;        /* of this program, such as "0.4.1" */
    const char *oldest_release; /* of a cluster that this program can take part in, such as "0.4" */
};

/* Returns this node's entry in config->members. */
const struct configured_member *member_config_self(const struct member_config *config);

/* These return the highest and the lowest release of a cluster that this member can take part in (configuration.h). */
uint32_t member_config_release(const struct member_config *config);
uint32_t member_config_oldest_release(const struct member_config *config);
/* Returns false, with a sentence in `text`, if this program is too old or too new for a cluster of these members, or
   if they and the settings disagree on whether `self` is a witness. */
bool member_config_is_compatible(const struct member_config *config, const struct configuration *members,
                                 member_id self, char text[static ERROR_TEXT_BYTES]);

/* Fills in all defaults that depend neither on the node nor on the machine. */
void member_config_defaults(struct member_config *config);

struct member_ports {
    struct disk *disk; /* for recovery, on the core thread */
    struct disk_queue *disk_queue;
    struct net *net;
    struct loop *loop;
    const struct keys *keys;
    struct logger *logger;
};

#endif
