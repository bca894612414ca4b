/*
 * health.c - /health, /livez, /readyz, as in etcd.
 *
 * Liveness never depends on other members, because restarting a node whose cluster has no quorum makes matters worse.
 */
#include "api/handlers.h"
#include "codec/json.h"

/* Returns true if `name` is one of the values of ?exclude=, which may occur more than once. */
static bool is_excluded(struct bytes query, const char *name)
{
    for (;;) {
        struct bytes value = http1_query_parameter(query, "exclude");
        if (value.data == NULL) return false;
        if (bytes_equal(value, bytes_of_string(name))) return true;
        size_t behind = (size_t)(value.data + value.size - query.data);
        query = bytes_of(query.data + behind, query.size - behind);
        if (query.size > 0) query = bytes_of(query.data + 1, query.size - 1); /* the '&' */
    }
}

/* ---- /health ---- */

static enum api_wait reply_health(const struct api_call *call, const char *reason)
{
    bool healthy = reason[0] == 0;
    call->api->host->health_successes += healthy;
    call->api->host->health_failures += !healthy;
    struct buffer body = {0};
    json_append_format(&body, "{'health':%s,'reason':%s}\n", healthy ? "true" : "false", reason);
    struct http_response response = {
        .status = healthy ? 200 : 503, .content_type = API_JSON, .retry_after_s = healthy ? 0 : 1};
    return api_reply_buffer(call, &response, &body);
}

/* Returns why the node is unhealthy according to its local state, or "" if it is healthy. The texts are etcd's, because
   monitoring tools match them. */
static const char *health_problem(const struct api *api, struct bytes query, bool serializable)
{
    if (api->kv == NULL) return "WAITING FOR MEMBERS";
    if (api->host->shutting_down) return "SHUTTING DOWN";
    if (api->host->is_out_of_service) return api->host->is_disputed ? "SECOND CLUSTER" : "REMOVED";
    struct alarms alarms = api_alarms(api);
    if (alarms_any(&alarms, ALARM_NO_SPACE) && !is_excluded(query, "NOSPACE")) return "ALARM NOSPACE";
    if (alarms_any(&alarms, ALARM_CORRUPT) && !is_excluded(query, "CORRUPT")) return "ALARM CORRUPT";
    /* kubeadm's liveness probe is serializable, and a restart would lose what only the memory has. */
    if (!serializable && api_log(api)->lacks_files) return "FILES DELETED";
    if (!serializable && api_log(api)->raft.leader == 0) return "RAFT NO LEADER";
    if (!serializable && api->host->requires_auth && !kv_users(api->kv)->enabled) return "WAITING FOR AUTHENTICATION";
    if (!serializable && api_rejects_all_remote_clients(api)) return "CLOSED TO REMOTE CLIENTS: AUTHENTICATION IS OFF";
    return "";
}

static enum api_wait finish_health(struct api_call *call, const struct kv_result *result)
{
    struct buffer reason = {0};
    if (result->error != ERR_OK) buffer_append_format(&reason, "RANGE ERROR:%s", error_text(result->error));
    reply_health(call, buffer_string(&reason));
    buffer_free(&reason);
    return API_DONE;
}

enum api_wait api_health(struct api_call *call, const struct http1_request *request)
{
    bool serializable = bytes_equal(http1_query_parameter(request->query, "serializable"), bytes_of_string("true"));
    const char *problem = health_problem(call->api, request->query, serializable);
    if (problem[0] != 0 || serializable) return reply_health(call, problem);
    call->finish = finish_health;
    return API_READ;
}

/* ---- /livez, /readyz ---- */

enum check {
    CHECK_DATA_CORRUPTION,
    CHECK_SERIALIZABLE_READ,
    CHECK_LINEARIZABLE_READ,
    CHECK_NON_LEARNER,
    CHECK_NOT_SHUTTING_DOWN,
    CHECK_COUNT,
};

_Static_assert(CHECK_COUNT == API_HEALTH_CHECK_COUNT, "each check has its results");

static const char *const check_names[CHECK_COUNT] = {
    "data_corruption", "serializable_read", "linearizable_read", "non_learner", "not_shutting_down",
};

#define BIT(check) (1u << (check))
#define LIVE_CHECKS BIT(CHECK_SERIALIZABLE_READ)
#define READY_CHECKS (BIT(CHECK_COUNT) - 1)

/* The bits of api_call.flags in /livez and /readyz. The bits from CHECKS_SHIFT up select the checks to run. */
#define IS_VERBOSE 1u
#define IS_LIVEZ 2u
#define CHECKS_SHIFT 16

const char *api_health_check_name(uint32_t check, bool live)
{
    return (live ? LIVE_CHECKS : READY_CHECKS) & BIT(check) ? check_names[check] : NULL;
}

const char *api_vote_problem(const struct replog_status *log)
{
    const struct configured_member *self = configuration_find(log->members, log->self);
    if (self != NULL && self->role == MEMBER_LEARNER) return "the node is a learner";
    if (self != NULL && self->role == MEMBER_JOINING) return "the node is not a voter yet";
    if (self != NULL && self->replaces != 0) return "the member that this node replaces hasn't left yet";
    return log->recovering ? "the node lost data, and doesn't vote until it has caught up" : NULL;
}

/* Returns why the check fails, or NULL if it passes. `read` is the result of the linearizable read, or ERR_OK if no
   read was tried. */
static const char *check_problem(const struct api *api, enum check check, bool live, enum error read)
{
    if (check == CHECK_NOT_SHUTTING_DOWN) return api->host->shutting_down ? "the node is shutting down" : NULL;
    if (api->kv == NULL) return live ? NULL : error_text(ERR_NOT_READY);
    const struct replog_status *log = api_log(api);
    switch (check) {
    case CHECK_DATA_CORRUPTION:
        if (log->diverged) return error_text(ERR_DIVERGED);
        return log->lacks_files ? obstacle_sentence(OBSTACLE_FILES_DELETED) : NULL;
    case CHECK_LINEARIZABLE_READ:
        if (api->host->is_out_of_service) return api_out_of_service_text(api);
        if (replog_unavailable_error(api->replog) == ERR_NOT_READY) return "the node is too far behind the leader";
        if (read != ERR_OK) return error_text(read);
        return log->raft.leader == 0 ? error_text(ERR_NO_LEADER) : NULL;
    case CHECK_NON_LEARNER:
        /* A learner that is configured to serve clients passes this check, so that load balancers send it traffic. */
        if (api->host->serves_as_learner && configuration_is_learner(log->members, log->self)) return NULL;
        return api_vote_problem(log);
    default:
        if (!live && api->host->is_out_of_service) return api_out_of_service_text(api);
        if (!live && !api_has_store(api)) return "the node is loading a snapshot";
        if (!live && api_awaits_auth(api)) return API_AWAITS_AUTH_TEXT;
        if (!live && api_rejects_all_remote_clients(api))
            return "the node rejects remote clients, because authentication is off; " API_CLOSED_REMEDY;
        return live || api->caught_up ? NULL : "the node hasn't caught up since it started";
    }
}

/* These lines follow etcd's, so that a reader of a failed probe learns what to do. */
static void append_obstacle(const struct api *api, struct buffer *body)
{
    api->refresh_member(api->user);
    const struct obstacle *obstacle = &api->host->member.obstacle;
    if (obstacle->reason == OBSTACLE_NONE) return;
    buffer_append_format(body, "reason: %s: %s\n", obstacle_code(obstacle->reason),
                         obstacle_sentence(obstacle->reason));
    if (obstacle->missing[0] != '\0') buffer_append_format(body, "missing: %s\n", obstacle->missing);
    buffer_append_format(body, "advice: %s\ncommand: %s\n", obstacle->advice, obstacle->command);
}

static enum api_wait reply_checks(const struct api_call *call, enum error read)
{
    uint32_t checks = call->flags >> CHECKS_SHIFT;
    bool live = (call->flags & IS_LIVEZ) != 0;
    bool passed = true;
    struct buffer body = {0};
    for (uint32_t check = 0; check < CHECK_COUNT; check++) {
        if ((checks & BIT(check)) == 0) continue;
        const char *problem = check_problem(call->api, (enum check)check, live, read);
        struct api_health_results *results = live ? &call->api->host->livez[check] : &call->api->host->readyz[check];
        results->has_passed = problem == NULL;
        if (problem == NULL) {
            results->successes++;
            buffer_append_format(&body, "[+]%s ok\n", check_names[check]);
        } else {
            results->errors++;
            buffer_append_format(&body, "[-]%s failed: %s\n", check_names[check], problem);
            passed = false;
        }
    }
    if (passed) {
        if ((call->flags & IS_VERBOSE) == 0) buffer_clear(&body);
        buffer_append_string(&body, "ok\n");
    } else {
        append_obstacle(call->api, &body);
    }
    struct http_response response = {
        .status = passed ? 200 : 503, .content_type = API_TEXT, .no_sniff = true, .retry_after_s = passed ? 0 : 1};
    return api_reply_buffer(call, &response, &body);
}

/* Returns the bit set of the checks to run. `name` is the path after /livez or /readyz. If it names a check, only that
   check is selected; otherwise all are, except those in ?exclude=. If the named check is unknown, returns 0 and sets
   *known to false. */
static uint32_t chosen_checks(const struct http1_request *request, struct bytes name, uint32_t all, bool *known)
{
    uint32_t chosen = 0;
    *known = name.size <= 1; /* an empty name or a single slash selects all checks */
    for (uint32_t check = 0; check < CHECK_COUNT; check++) {
        if ((all & BIT(check)) == 0) continue;
        if (name.size > 1) {
            if (!bytes_equal(bytes_of(name.data + 1, name.size - 1), bytes_of_string(check_names[check]))) continue;
            *known = true;
        } else if (is_excluded(request->query, check_names[check])) {
            continue;
        }
        chosen |= BIT(check);
    }
    return chosen;
}

static enum api_wait finish_checks(struct api_call *call, const struct kv_result *result)
{
    return reply_checks(call, result->error);
}

static enum api_wait begin_checks(struct api_call *call, const struct http1_request *request, bool live)
{
    bool known;
    struct bytes name = api_path_below(request, live ? "/livez" : "/readyz");
    uint32_t checks = chosen_checks(request, name, live ? LIVE_CHECKS : READY_CHECKS, &known);
    if (!known) return api_fail(call, ERR_NO_ROUTE, NULL);
    call->flags = checks << CHECKS_SHIFT | (live ? IS_LIVEZ : 0);
    if (http1_query_parameter(request->query, "verbose").data != NULL) call->flags |= IS_VERBOSE;

    /* Start the linearizable read only if it can succeed: the node has a leader, and isn't shutting down. */
    bool reads = (checks & BIT(CHECK_LINEARIZABLE_READ)) != 0;
    if (reads && !call->api->host->shutting_down &&
        check_problem(call->api, CHECK_LINEARIZABLE_READ, live, ERR_OK) == NULL) {
        call->finish = finish_checks;
        return API_READ;
    }
    return reply_checks(call, ERR_OK);
}

enum api_wait api_livez(struct api_call *call, const struct http1_request *request)
{
    return begin_checks(call, request, true);
}

enum api_wait api_readyz(struct api_call *call, const struct http1_request *request)
{
    return begin_checks(call, request, false);
}
