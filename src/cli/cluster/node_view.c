#include "cli/cluster/node_view.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/utf8.h"
#include "client/blocking/rejection.h"
#include "client/blocking/response_check.h"
#include "codec/json.h"
#include "kv/users.h"

/* ==== querying several nodes ==== */

struct node_clients {
    struct session *session;
    struct client *clients[CLIENT_ENDPOINTS_MAX];
    uint32_t count;
};

struct node_call {
    const char *path;
    struct node_response *response;
    struct session *session;
    uint32_t *missing; /* the number of outstanding responses */
};

static char *copy_as_string(struct bytes text)
{
    return mem_format("%.*s", (int)text.size, text.size > 0 ? (const char *)text.data : "");
}

static void query_nodes_on_response(void *user, struct bytes body)
{
    ((struct node_call *)user)->response->text = copy_as_string(body);
}

static void query_nodes_on_close(void *user, const struct client_outcome *outcome)
{
    struct node_call *call = user;
    struct node_response *response = call->response;
    response->error = outcome->error;
    response->is_untrusted =
        outcome->error == ERR_NETWORK && session_error_is_permanent(outcome->error, outcome->status);
    if (response->text == NULL) {
        struct buffer advice = {0};
        struct suggestion ignored;
        const struct client_credentials *who = &session_options_of(call->session)->credentials;
        response->text = copy_as_string(outcome->text);
        if (strstr(response->text, USERS_MISSING_TEXT) == NULL &&
            rejection_explain_rest(outcome->error, who, "GET", call->path, &advice, &ignored)) {
            mem_free(response->text);
            response->text = copy_as_string(buffer_bytes(&advice));
        }
        buffer_free(&advice);
    }
    if (response->error != ERR_OK) utf8_sanitize(response->text);
    client_endpoint_text(outcome->endpoint, response->endpoint);
    (*call->missing)--;
    session_wake(call->session);
}

static time_ns query_nodes_poll(void *user)
{
    struct node_clients *all = user;
    time_ns deadline = TIME_NS_NEVER;
    for (uint32_t i = 0; i < all->count; i++) {
        time_ns own = client_process(all->clients[i]);
        if (own < deadline) deadline = own;
    }
    return deadline;
}

uint32_t query_nodes_at_once(const struct remote_options *options, struct node_query *queries, uint32_t query_count,
                             uint64_t *elapsed_ms)
{
    static const struct client_handler handler = {.message = query_nodes_on_response, .closed = query_nodes_on_close};
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct node_clients all = {.session = remote_connect(options, false)};
    if (all.session == NULL) return 0;
    all.count = remote_endpoints(options, endpoints);
    time_ns started_at = session_now(all.session);

    uint32_t missing = 0;
    struct node_call *calls = mem_alloc(all.count * query_count * sizeof *calls);
    for (uint32_t i = 0; i < all.count; i++) {
        all.clients[i] = session_connect(all.session, &endpoints[i], 1);
        for (struct node_query *query = queries; query < queries + query_count; query++) {
            struct node_call *call = &calls[missing++];
            query->responses[i] = (struct node_response){0};
            *call = (struct node_call){query->path, &query->responses[i], all.session, &missing};
            struct client_request request = {.method = "GET",
                                             .path = query->path,
                                             .handler = &handler,
                                             .user = call,
                                             .timeout = session_timeout(all.session),
                                             .once = true,
                                             .idempotent = true};
            client_end(client_open(all.clients[i], &request));
        }
    }
    session_set_background_work(all.session, query_nodes_poll, &all);
    while (missing > 0) session_wait(all.session, TIME_NS_NEVER);
    if (elapsed_ms != NULL) *elapsed_ms = (uint64_t)((session_now(all.session) - started_at) / TIME_NS_PER_MS);

    for (uint32_t i = 0; i < all.count; i++) client_free(all.clients[i]);
    session_free(all.session);
    mem_free(calls);
    return all.count;
}

uint32_t query_nodes(const struct remote_options *options, const char *path,
                     struct node_response out[CLIENT_ENDPOINTS_MAX])
{
    struct node_query query = {.path = path};
    uint32_t count = query_nodes_at_once(options, &query, 1, NULL);
    memcpy(out, query.responses, count * sizeof out[0]);
    return count;
}

void node_responses_free(struct node_response *responses, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) mem_free(responses[i].text);
}

/* ==== parsing a node's status ==== */

/* Returns NULL if the text isn't a response of GET /v1/cluster. */
static const json_t *node_view_parse(const char *text, struct arena *arena)
{
    const json_t *root = response_parse_json(text, arena);
    return json_is_array(json_object_get(root, "members")) ? root : NULL;
}

static void view_copy_text(const json_t *object, const char *name, char *out, size_t capacity)
{
    snprintf(out, capacity, "%s", json_get_text(object, name));
}

static bool has_alarm(const json_t *root, const char *name)
{
    const json_t *alarms = json_object_get(root, "alarms");
    for (size_t i = 0; i < json_array_size(alarms); i++) {
        if (bytes_equal(json_bytes(json_array_get(alarms, i)), bytes_of_string(name))) return true;
    }
    return false;
}

static void view_parse_member(const json_t *row, struct member_view *out)
{
    view_copy_text(row, "node_id", out->node_id, sizeof out->node_id);
    view_copy_text(row, "member_id", out->member_id, sizeof out->member_id);
    view_copy_text(row, "api_address", out->api_address, sizeof out->api_address);
    out->api_tls = json_get_flag(row, "api_tls");
    out->reachable = json_get_flag(row, "reachable");
    out->leads = json_get_flag(row, "is_leader");
    out->learns = json_get_flag(row, "learner") || json_get_flag(row, "joining");
    out->is_witness = json_get_flag(row, "witness");
    out->match_known = json_object_get(row, "match_index") != NULL;
    out->match_index = (uint64_t)json_get_integer(row, "match_index");
    out->behind_known = json_object_get(row, "entries_behind") != NULL;
    out->entries_behind = (uint64_t)json_get_integer(row, "entries_behind");
    out->priority_known = json_object_get(row, "priority") != NULL;
    out->priority = (uint64_t)json_get_integer(row, "priority");
    view_copy_text(json_object_get(row, "slow"), "what", out->slow_what, sizeof out->slow_what);
    view_copy_text(json_object_get(row, "slow"), "action", out->slow_action, sizeof out->slow_action);
}

bool node_view_read(const char *text, struct node_view *out)
{
    struct arena arena = {0};
    const json_t *root = node_view_parse(text, &arena);
    *out = (struct node_view){0};
    view_copy_text(root, "cluster_id", out->cluster_id, sizeof out->cluster_id);
    out->fork_id = (uint32_t)json_get_integer(root, "fork_id");
    view_copy_text(root, "version", out->version, sizeof out->version);
    view_copy_text(root, "cluster_release", out->cluster_release, sizeof out->cluster_release);
    view_copy_text(root, "node_id", out->node_id, sizeof out->node_id);
    view_copy_text(root, "member_id", out->member_id, sizeof out->member_id);
    view_copy_text(root, "role", out->role, sizeof out->role);
    view_copy_text(root, "apply_hash", out->apply_hash, sizeof out->apply_hash);
    out->term = (uint64_t)json_get_integer(root, "term");
    out->commit_index = (uint64_t)json_get_integer(root, "commit_index");
    out->applied_index = (uint64_t)json_get_integer(root, "applied_index");
    out->revision = (uint64_t)json_get_integer(root, "revision");
    out->is_witness = json_get_flag(root, "witness");
    out->recovering = json_get_flag(root, "recovering");
    out->catching_up = json_get_flag(root, "catching_up");
    out->unavailable = json_get_flag(root, "unavailable");
    out->diverged = json_get_flag(root, "diverged");
    out->lacks_inodes = json_get_flag(root, "lacks_inodes");
    out->disk_full = json_get_flag(root, "disk_full");
    out->memory_full = json_get_flag(root, "memory_full");
    out->over_quota = has_alarm(root, "NOSPACE");
    out->corrupt = has_alarm(root, "CORRUPT");
    out->has_auth_off = json_is_false(json_object_get(root, "auth_enabled"));
    out->is_exposed = json_array_size(json_object_get(root, "unencrypted_ports")) > 0;
    const json_t *rows = json_object_get(root, "members"), *row;
    while (out->member_count < MEMBERS_MAX && (row = json_array_get(rows, out->member_count)) != NULL) {
        struct member_view *member = &out->members[out->member_count++];
        view_parse_member(row, member);
        if (member->leads) memcpy(out->leader, member->node_id, sizeof out->leader);
    }
    arena_free(&arena);
    return root != NULL;
}

const char *node_view_query(struct session *session)
{
    struct node_view view;
    const char *text = session_call_rest(session, "GET", NODE_VIEW_PATH, "");
    if (text == NULL || !node_view_read(text, &view) || !view.is_witness) return text;
    session_use_next_node(session);
    return session_call_rest(session, "GET", NODE_VIEW_PATH, "");
}

bool node_views_are_divided(const struct node_view *a, const struct node_view *b)
{
    return strcmp(a->cluster_id, b->cluster_id) != 0 || a->fork_id != b->fork_id;
}

bool node_view_json(const char *text, const char *endpoint, struct buffer *out)
{
    struct arena arena = {0};
    const json_t *root = node_view_parse(text, &arena);
    if (root != NULL) {
        json_append_value(out, root, " ");
        out->size--; /* reopens the object by dropping its closing brace */
        json_append_format(out, ", 'endpoint': %s}", endpoint);
    }
    arena_free(&arena);
    return root != NULL;
}

const char *node_view_health(const struct node_view *view)
{
    if (view->diverged) return "diverged";
    if (view->recovering) return "recovering";
    if (view->lacks_inodes) return "out of inodes";
    if (view->disk_full) return "disk full";
    if (view->memory_full) return "memory full";
    if (view->corrupt) return "alarm CORRUPT";
    if (view->over_quota) return "over quota";
    if (view->leader[0] == '\0') return "no leader";
    if (view->catching_up) return "catching up";
    if (view->unavailable) return "unavailable";
    return "ok";
}

bool node_view_may_query(const struct remote_options *options, const struct member_view *member)
{
    /* Reject an address that contains a comma: callers join addresses with commas, and expect one response per
       member. */
    if (member->api_address[0] == '\0' || strchr(member->api_address, ',') != NULL) return false;
    if (member->api_tls && !remote_is_secured(options)) return false;
    return remote_may_query(options, member->api_address);
}
