/* hashkv.c - `coracle hashkv`: compares the endpoints' key-value hashes at one revision. */
#include <inttypes.h>
#include <stdio.h>

#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/key_requests.h"

#define FOLLOW_PAUSE (20 * TIME_NS_PER_MS)

static uint64_t revision;

/* One node's result. */
struct node_hash {
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
    bool is_witness; /* it has no hash */
    uint32_t hash;
    int64_t revision, compacted;
};

/* Queries and prints the hash of the session's node. Returns an exit code. Set `follow` if the requested revision is
   another node's latest one. The session's node might not have reached that revision yet, so the query is then retried
   until the node has reached it, or until the timeout. */
static int query_node_hash(struct call_run *run, struct node_hash *node, bool follow, bool has_others)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct session *session = run->session;
    time_ns end = session_now(session) + session_timeout(session);
    const Etcdserverpb__HashKVResponse *response;
    request.revision = (int64_t)revision;
    while ((response = session_call(session, ETCD_HASH_KV, &request.base, 0)) == NULL && follow &&
           session_error(session) == ERR_FUTURE_REVISION && session_now(session) < end) {
        session_wait(session, session_now(session) + FOLLOW_PAUSE);
    }
    if (response == NULL && session_error(session) == ERR_WITNESS && has_others) {
        fprintf(stderr, "%s is a witness, and has no key-value data\n", node->endpoint);
        node->is_witness = true;
        return CLI_OK;
    }
    if (response == NULL) return remote_fail(session, NULL);
    node->hash = response->hash;
    node->revision = response->hash_revision != 0 ? response->hash_revision : response->header->revision;
    node->compacted = response->compact_revision;
    if (call_print_response(run, ETCD_HASH_KV, &response->base)) return CLI_OK;
    printf("%s  %08" PRIx32 "  at revision %" PRId64 ", ", node->endpoint, node->hash, node->revision);
    printf(node->compacted > 0 ? "compacted at %" PRId64 "\n" : "never compacted\n", node->compacted);
    return CLI_OK;
}

/* Returns an exit code. A hash covers the history, so it can be compared only at the same compaction revision. All
   pairs are tried, because two nodes may have diverged while a third can't be compared with either. */
static int report_different_hashes(const struct node_hash *nodes, uint32_t count)
{
    int exit_code = CLI_OK;
    for (uint32_t i = 1; i < count; i++) {
        for (uint32_t j = 0; j < i; j++) {
            if (nodes[j].compacted != nodes[i].compacted || nodes[j].hash == nodes[i].hash) continue;
            exit_code = cli_fail(CLI_FAILED, "the hashes of %s and %s differ", nodes[j].endpoint, nodes[i].endpoint);
        }
    }
    return exit_code;
}

/* Returns an exit code. Scripts take success for proof that the nodes agree, so finding no difference isn't enough. */
static int report_uncompared_hashes(const struct node_hash *nodes, uint32_t count)
{
    if (count < 2)
        return cli_fail(CLI_FAILED, "the hash was not compared; list at least two data members in --endpoints");

    for (uint32_t i = 1; i < count; i++) {
        if (nodes[i].compacted == nodes[0].compacted) continue;
        return cli_fail(
            CLI_FAILED,
            "the hashes of %s and %s were not compared, because their compaction revisions differ; try again",
            nodes[0].endpoint, nodes[i].endpoint);
    }
    return CLI_OK;
}

static int run_hashkv(struct call_run *run)
{
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count = remote_endpoints(&run->remote, endpoints);
    struct node_hash nodes[CLIENT_ENDPOINTS_MAX] = {0};
    uint32_t count = 0;
    bool follow = revision == 0;
    remote_keep_scheme(&run->remote);
    run->exit_code = endpoint_count == 0 ? CLI_USAGE : CLI_OK;
    for (uint32_t i = 0; i < endpoint_count; i++) {
        struct node_hash node = {0};
        client_endpoint_text(&endpoints[i], node.endpoint);
        run->remote.endpoints = node.endpoint;
        run->session = remote_connect(&run->remote, false);
        int exit_code = run->session != NULL ? query_node_hash(run, &node, follow, endpoint_count > 1) : CLI_USAGE;
        session_free(run->session);
        run->session = NULL;
        if (exit_code != CLI_OK) {
            if (run->exit_code != CLI_FAILED) run->exit_code = exit_code;
            continue;
        }
        if (node.is_witness) continue;
        if (revision == 0) revision = (uint64_t)node.revision;
        nodes[count++] = node;
    }

    if (report_different_hashes(nodes, count) != CLI_OK) run->exit_code = CLI_FAILED;
    if (run->exit_code == CLI_OK) run->exit_code = report_uncompared_hashes(nodes, count);
    return run->exit_code;
}

static const struct option_row hashkv_flags[] = {
    REVISION_ROW("rev", &revision, "Hash the state at this revision. 0 means the first node's current revision."),
};

const struct call hashkv_calls[] = {
    {.usage = "hashkv",
     .summary = "compare the nodes' data by hash",
     .description = "Prints a hash of each endpoint's key-value data. Members at the same revision and the same\n"
                    "compaction revision have the same hash. Exit code 1: the hashes differ, or can't be compared. A\n"
                    "comparison needs at least two hashes, and equal compaction revisions.\n",
     .examples = "  coracle hashkv --endpoints=10.0.0.1:7777,10.0.0.2:7777,10.0.0.3:7777\n",
     .own_flags = CALL_FLAGS(hashkv_flags),
     .run = run_hashkv},
    {0},
};
