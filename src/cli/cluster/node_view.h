/*
 * node_view.h - reads a node's report about itself and the cluster: the answer of GET /v1/cluster.
 */
#ifndef CORACLE_CLI_CLUSTER_NODE_VIEW_H
#define CORACLE_CLI_CLUSTER_NODE_VIEW_H

#include "base/bytes.h"
#include "base/types.h"
#include "cli/remote.h"

struct member_view {
    char node_id[NODE_ID_BYTES_MAX + 1];
    char api_address[ADDRESS_BYTES_MAX + 1];
    bool api_tls; /* clients have to use TLS there */
    bool reachable;
    bool leads, learns, is_witness;
    bool match_known;
    raft_index match_index;
    bool behind_known; /* the leader has reported entries_behind */
    uint64_t entries_behind;
    bool priority_known;
    uint64_t priority;
};

struct node_view {
    char cluster_id[32];
    char version[32]; /* of the program; "" if the answer has none */
    char cluster_release[32];
    char node_id[NODE_ID_BYTES_MAX + 1];
    char leader[NODE_ID_BYTES_MAX + 1]; /* "" if the node knows none */
    char role[32];
    uint64_t term, commit_index, applied_index, revision;
    char apply_hash[32];
    bool is_witness; /* then it has no revision, hash or alarms */
    bool recovering, catching_up, diverged, disk_full;
    bool over_quota, corrupt; /* the cluster's alarms */
    bool is_exposed;          /* other machines can connect to it without TLS */
    struct member_view members[MEMBERS_MAX];
    uint32_t member_count;
};

#define NODE_VIEW_PATH "/v1/cluster"

/* Asks for the answer, as session_call_rest does. A witness's answer is returned only if no other endpoint gives one. */
const char *node_view_query(struct session *session);

/* Returns false if the text isn't such an answer. */
bool node_view_read(const char *text, struct node_view *out);

/* Appends the answer as a JSON object, with the node that answered as "endpoint". Returns false if the text isn't such an
   answer. */
bool node_view_json(const char *text, const char *endpoint, struct buffer *out);

/* Returns "ok", or a word for what is wrong with the node. The text is static. */
const char *node_view_health(const struct node_view *view);

/* Returns true if a command may ask this member, too, with the credentials for its endpoints (see remote_may_query). */
bool node_view_may_query(const struct remote_options *options, const struct member_view *member);

#endif
