/* A client uses a member that was partitioned, and so has missed changes to the users. The request must be authorized
   against the state at the time when it takes effect. */
#include <stdio.h>
#include <string.h>

#include "../unit.h"
#include "test/sim/sweeps/sim_script.h"

#define NODES 3u

static struct sim_script script;

static void begin(void)
{
    struct server_config config;
    sim_script_config(&config);
    /* A partitioned node must have the time to reconnect before it is unavailable. */
    config.member.election_timeout = 5 * TIME_NS_PER_S;
    /* Each partition must end the connections, also those of a link that has stalled before (peers.h). A permitted
       change of the members is then rejected, because a member has only just reconnected, and the cluster stays. */
    config.member.rpc_timeout = 2 * TIME_NS_PER_S;
    config.api_timeout = config.member.forward_timeout = 20 * TIME_NS_PER_S;
    sim_script_begin(&script, 1, &config, NODES);
    sim_script_start_all(&script);
    assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
}

/* Connects the node to the others, or partitions it from them. Clients still reach it. */
static void connect_node(unsigned node, bool connected)
{
    for (unsigned i = 0; i < NODES; i++) {
        if (i == node) continue;
        sim_net_block(&script.network, i, node, !connected);
        sim_net_block(&script.network, node, i, !connected);
    }
}

/* Sends a request as `user`, through a node that isn't partitioned. */
static void manage(unsigned node, const char *user, const char *path, const char *body)
{
    sim_script_use_node(&script, node, true);
    if (user != NULL) sim_kv_client_set_user(script.kv_client, user, "secret");
    sim_script_post(&script, path, body);
    if (sim_script_await(&script) != 200) {
        fail_msg("%s: %d %s", path, script.status, (const char *)script.response.data);
    }
}

/* Partitions the node, changes the users meanwhile, and sends the request to the node before it receives the change.
   Returns the response's status. */
static int request_from_stale_node(unsigned late, const char *user, const char *change, const char *change_body,
                                   const char *path, const char *body)
{
    unsigned other = (late + 1) % NODES;
    connect_node(late, false);
    sim_script_run(&script, 11 * TIME_NS_PER_S); /* if this is the leader, the others elect another one */
    manage(other, "root", change, change_body);
    sim_script_use_node(&script, late, true);
    if (user != NULL) sim_kv_client_set_user(script.kv_client, user, "secret");
    sim_script_post(&script, path, body);
    sim_script_run(&script, 100 * TIME_NS_PER_MS);
    connect_node(late, true);
    return sim_script_await(&script);
}

static bool response_contains(const char *text)
{
    return script.response.size > 0 && strstr((const char *)script.response.data, text) != NULL;
}

struct request {
    const char *path, *body; /* in the body, ID stands for the id of another member */
};

static const struct request requests[] = {
    {"/v1/cluster/members", "{\"peer_urls\":[\"http://10.0.0.9:1\"],\"learner\":true,\"force\":true}"},
    {"/v1/cluster/upgrade", ""},
    {"/v1/snapshot", ""},
    {"/v1/data", "{\"k\":\"a\",\"v\":\"1\"}"},
    {"/v3/cluster/member/add", "{\"peerURLs\":[\"http://10.0.0.9:1\"],\"isLearner\":true}"},
    {"/v3/cluster/member/remove", "{\"ID\":\"ID\"}"},
    {"/v3/cluster/member/update", "{\"ID\":\"ID\",\"peerURLs\":[\"http://10.0.0.9:1\"]}"},
    {"/v3/cluster/member/promote", "{\"ID\":\"ID\"}"},
    {"/v3/cluster/member/list", "{\"linearizable\":true}"},
    {"/v3/maintenance/snapshot", "{}"},
    {"/v3/maintenance/transfer-leadership", "{\"targetID\":\"ID\"}"},
    {"/v3/maintenance/alarm", "{\"action\":\"GET\"}"},
    {"/v3/maintenance/alarm", "{\"action\":\"ACTIVATE\",\"alarm\":\"NOSPACE\"}"},
    {"/v3/kv/put", "{\"key\":\"YQ==\"}"},
    {"/v3/kv/range", "{\"key\":\"YQ==\"}"},
    {"/v3/kv/compaction", "{\"revision\":\"1\"}"},
    {"/v3/lease/grant", "{\"TTL\":\"60\"}"},
    {"/v3/lease/leases", "{}"},
    {"/v3/lease/keepalive", "{\"ID\":\"7\"}"},
    {"/v3/lease/revoke", "{\"ID\":\"7\"}"},
    {"/v3/lock/lock", "{\"name\":\"YQ==\"}"},
    {"/v3/auth/user/add", "{\"name\":\"eve\",\"password\":\"secret\"}"},
    {"/v3/auth/user/list", "{}"},
};

/* Writes the request's body, with the id of a member other than `late`. */
static void write_body(const struct request *request, unsigned late, char out[static 200])
{
    const struct configuration *members = sim_cluster_members(&script.cluster);
    char name[16];
    snprintf(name, sizeof name, "node-%u", (late + 1) % NODES + 1);
    const struct configured_member *other = configuration_find_name(members, name);
    assert_non_null(other);
    const char *id = strstr(request->body, "\"ID\"}");
    if (id == NULL) id = strstr(request->body, "\"ID\",");
    int before = id == NULL ? (int)strlen(request->body) : (int)(id - request->body);
    snprintf(out, 200, "%.*s", before, request->body);
    if (id != NULL) snprintf(out + before, 200 - (size_t)before, "\"%llu\"%s", (unsigned long long)other->id, id + 4);
}

TEST(an_unauthenticated_client_is_denied_once_authentication_is_enabled)
{
    begin();
    manage(0, NULL, "/v3/auth/user/add", "{\"name\":\"root\",\"password\":\"secret\"}");
    manage(0, NULL, "/v3/auth/user/grant", "{\"user\":\"root\",\"role\":\"root\"}");
    manage(0, NULL, "/v3/lease/grant", "{\"ID\":\"7\",\"TTL\":\"3600\"}");
    for (size_t i = 0; i < 2 * ARRAY_COUNT(requests); i++) {
        const struct request *request = &requests[i / 2];
        unsigned leader = sim_cluster_leader(&script.cluster), late = i % 2 == 0 ? leader : (leader + 1) % NODES;
        char body[200];
        write_body(request, late, body);
        int status = request_from_stale_node(late, NULL, "/v3/auth/enable", "{}", request->path, body);
        /* A partitioned leader has stepped down by now. */
        bool is_rejected = response_contains("user name is empty") || response_contains("\"no_user\"") ||
                           response_contains("etcdserver: not leader");
        if (status == 200 || !is_rejected) {
            fail_msg("%s at a late %s: %d %s", request->path, late == leader ? "leader" : "follower", status,
                     (const char *)script.response.data);
        }
        manage((late + 1) % NODES, "root", "/v3/auth/disable", "{}");
        assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
    }
    sim_script_end(&script);
}

/* The requests that only root may make. */
static bool is_for_root(const struct request *request)
{
    return strstr(request->path, "/v1/cluster") != NULL || strstr(request->path, "member/") != NULL ||
           strstr(request->path, "snapshot") != NULL || strstr(request->path, "/auth/") != NULL ||
           strstr(request->path, "compaction") != NULL || strstr(request->body, "ACTIVATE") != NULL;
}

/* An administrator has used the member before, so the member has cached the password, but has missed the latest change
   of the role. */
TEST(an_administrator_has_only_the_current_permissions)
{
    static const char grant[] = "{\"user\":\"ann\",\"role\":\"root\"}";
    static const char revoke[] = "{\"name\":\"ann\",\"role\":\"root\"}";
    begin();
    manage(0, NULL, "/v3/auth/user/add", "{\"name\":\"root\",\"password\":\"secret\"}");
    manage(0, NULL, "/v3/auth/user/add", "{\"name\":\"ann\",\"password\":\"secret\"}");
    manage(0, NULL, "/v3/auth/user/grant", "{\"user\":\"root\",\"role\":\"root\"}");
    manage(0, NULL, "/v3/auth/enable", "{}");
    for (size_t i = 0; i < ARRAY_COUNT(requests); i++) {
        const struct request *request = &requests[i];
        if (!is_for_root(request) || strstr(request->path, "member/list") != NULL) continue;
        unsigned late = (sim_cluster_leader(&script.cluster) + 1) % NODES;
        char body[200];
        write_body(request, late, body);
        manage(0, "root", "/v3/auth/user/grant", grant);
        assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
        manage(late, "ann", "/v3/auth/user/list", "{}");
        int status = request_from_stale_node(late, "ann", "/v3/auth/user/revoke", revoke, request->path, body);
        if (status == 200 || !response_contains("permission")) {
            fail_msg("%s after a revoke: %d %s", request->path, status, (const char *)script.response.data);
        }
        assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
        request_from_stale_node(late, "ann", "/v3/auth/user/grant", grant, request->path, body);
        if (response_contains("permission")) {
            fail_msg("%s after a grant: %s", request->path, (const char *)script.response.data);
        }
        manage((late + 1) % NODES, "root", "/v3/auth/user/revoke", revoke);
    }
    sim_script_end(&script);
}
