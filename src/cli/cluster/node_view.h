/*
 * node_view.h - parses a node's view of itself and the cluster (GET /v1/cluster), and sends REST requests to several
 * nodes in parallel.
 */
#ifndef CORACLE_CLI_CLUSTER_NODE_VIEW_H
#define CORACLE_CLI_CLUSTER_NODE_VIEW_H

#include "base/bytes.h"
#include "base/types.h"
#include "cli/remote.h"

struct member_view {
    char node_id[NODE_ID_BYTES_MAX + 1];
    char member_id[32]; /* unique in a cluster, which names needn't be */
    char api_address[ADDRESS_BYTES_MAX + 1];
    bool api_tls; /* api_address requires TLS */
    bool reachable;
    bool leads, learns, is_witness;
    bool match_known;
    raft_index match_index;
    bool behind_known; /* the leader has reported entries_behind */
    uint64_t entries_behind;
    bool priority_known;
    uint64_t priority;
    char slow_what[NODE_ID_BYTES_MAX + 128], slow_action[128]; /* "" unless the member is slow */
};

struct node_view {
    char cluster_id[32];
    uint32_t fork_id; /* a fork keeps the cluster ID, and draws a new fork ID */
    char version[32]; /* the version of the node's binary; "" if not reported */
    char cluster_release[32];
    char node_id[NODE_ID_BYTES_MAX + 1];
    char member_id[32];
    char leader[NODE_ID_BYTES_MAX + 1]; /* "" if the node knows no leader */
    char role[32];
    uint64_t term, commit_index, applied_index, revision;
    char apply_hash[32];
    bool is_witness; /* a witness has no revision, hash or alarms */
    bool recovering, catching_up, unavailable, diverged, disk_full, lacks_inodes, memory_full;
    bool over_quota, corrupt; /* the cluster's NOSPACE and CORRUPT alarms */
    bool has_auth_off;        /* false if the node doesn't say */
    bool is_exposed;          /* the node accepts remote connections without TLS */
    struct member_view members[MEMBERS_MAX];
    uint32_t member_count;
};

#define NODE_VIEW_PATH "/v1/cluster"

/* Requests GET /v1/cluster with session_call_rest. If a witness responds, tries once more at the next endpoint. */
const char *node_view_query(struct session *session);

/* Parses a response of GET /v1/cluster. Returns false if it is malformed. */
bool node_view_read(const char *text, struct node_view *out);

/* Returns true if the two nodes are known to belong to different clusters, or to different forks of one. */
bool node_views_are_divided(const struct node_view *a, const struct node_view *b);

/* Appends the response as a JSON object, with an added field "endpoint". Returns false if it is malformed. */
bool node_view_json(const char *text, const char *endpoint, struct buffer *out);

/* Returns "ok", or a short static description of the node's most serious problem. */
const char *node_view_health(const struct node_view *view);

/* Returns true if the member has an address to which the command may send its credentials (see remote_may_query). */
bool node_view_may_query(const struct remote_options *options, const struct member_view *member);

struct node_response {
    enum error error;
    bool is_untrusted; /* ERR_NETWORK, because one side has rejected the other's certificate */
    char *text;        /* owned; the response body, or the error message */
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
};

/* Sends GET `path` to all endpoints in parallel, and waits for every outcome. Stores them in endpoint order, and
   returns their count. If the connection flags are invalid, prints the error and returns 0; the command then exits with
   CLI_USAGE. */
uint32_t query_nodes(const struct remote_options *options, const char *path,
                     struct node_response out[CLIENT_ENDPOINTS_MAX]);

struct node_query {
    const char *path;
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
};
/* Like query_nodes, for several paths, which share one timeout. An endpoint gets them over one connection, so that a
   load balancer passes them to the same node. `elapsed_ms` may be NULL. It excludes a prompt for the password. */
uint32_t query_nodes_at_once(const struct remote_options *options, struct node_query *queries, uint32_t query_count,
                             uint64_t *elapsed_ms);

/* Frees the texts. Zeroed entries are allowed. */
void node_responses_free(struct node_response *responses, uint32_t count);

#endif
