#include "server/call_failover.h"

#include "api/status/cluster_status.h"

/* The streams of a Go client with unknown endpoints are ended this often, each time once they have this age. Its load
   balancer may bring them back by chance. */
#define STREAM_ROUNDS_MAX 3u
#define STREAM_AGE_MIN (1500 * TIME_NS_PER_MS)
/* A call is useless for a failover check unless its client has this long to repeat it, after any pause of the server. */
#define REPEAT_TIME_MIN (100 * TIME_NS_PER_MS)

static enum failover_kind failover_kind_of(const struct client_connection *client, client_traits traits)
{
    if (client->is_trusted_proxy) return FAILS_OVER_UNKNOWN; /* the proxy chooses the member, not the client */
    if (traits & CLIENT_HAS_ALTERNATIVE) return FAILS_OVER_SURELY;
    return traits & CLIENT_IS_GO ? FAILS_OVER_IF_POSSIBLE : FAILS_OVER_UNKNOWN;
}

void call_failover_init(struct call_failover *call, struct client_connection *client, const struct etcd_method *method,
                        const struct grpc_request *request, client_traits traits, time_ns deadline)
{
    call->kind = failover_kind_of(client, traits);
    call->needs_leader = request->has_leader;
    call->has_renewed = method->lingers && !api_is_unavailable(client->clients->api);
    call->client = client;
    call->method = method;
    call->deadline = deadline;
    call->fingerprint.timeout = request->timeout;
    client->http2->is_go_client |= call->kind == FAILS_OVER_IF_POSSIBLE;
}

/* ---- the leader ---- */

/* A member that is unavailable only because it is behind still has a leader. Kubernetes would list everything again if
   its watches were told otherwise. */
static bool has_given_up_on_leader(const struct api *api)
{
    return api_is_unavailable(api) && replog_unavailable_error(api->replog) == ERR_NO_LEADER;
}

/* Returns true if calls that require a leader must be rejected. Such calls are still accepted for one election timeout
   after the leader is lost, because the failed leader's clients reach other members before a new leader is elected. If
   this member can't reach a quorum, it can't expect the election to succeed, so it rejects the calls immediately. */
static bool lacks_a_leader(const struct connections *clients)
{
    const struct api *api = clients->api;
    if (api->replog == NULL || has_given_up_on_leader(api)) return true;
    if (replog_current(api->replog)->leader != 0) return false;
    return clients->leader_is_away || (api->reaches_quorum != NULL && !api->reaches_quorum(api->user));
}

bool call_failover_lacks_leader(const struct call_failover *call)
{
    return call->needs_leader && lacks_a_leader(call->client->clients);
}

/* ---- checking a Go client's endpoints ---- */

/* Notes that a call of the Go client has arrived, if this member may reject it. `request` is empty for a stream. Returns
   true if the client has repeated a rejected call. */
static bool note_arrival(struct call_failover *call, struct bytes request)
{
    const struct connections *clients = call->client->clients;
    if (call->kind != FAILS_OVER_IF_POSSIBLE || clients->api->replog == NULL) return false;
    if (!clients->is_impaired && !lacks_a_leader(clients)) return false;

    call->fingerprint.hash = bytes_hash(request, etcd_method_number(call->method)) | 1; /* never 0 */
    return failover_check_match(&call->client->http2->failover, call->fingerprint);
}

/* Begins a round of the check with this call, if the check can use it. The call must then fail with
   ETCD_ERROR_ELSEWHERE. */
static bool begin_failover_check(const struct call_failover *call)
{
    struct client_http2 *http2 = call->client->http2;
    if (call->fingerprint.hash == 0 || !failover_check_wants_call(&http2->failover)) return false;

    /* A call that times out instead of returning would look as if it had gone elsewhere. This member may pause once
       before the rejection, and once before the repetition. */
    time_ns pause = replog_current(call->client->clients->api->replog)->pause;
    if (call->deadline - connection_now(call->client) < REPEAT_TIME_MIN + 2 * pause) return false;

    http2->failover.is_local = call->client->is_on_loopback;
    failover_check_begin(&http2->failover, call->fingerprint, call->method->stream != NULL);
    http2_ping(http2->grpc);
    return true;
}

void call_failover_reset_if_healthy(struct client_connection *client)
{
    if (client->clients->is_impaired || lacks_a_leader(client->clients)) return;
    client->http2->failover = (struct failover_check){0};
    client->http2->stream_round_count = 0;
}

/* ---- new calls ---- */

/* Returns true if this member is slow, and the client will repeat the call at another one. */
static bool call_has_alternative(const struct call_failover *call)
{
    if (call->kind == FAILS_OVER_UNKNOWN || !connections_shed(call->client->clients)) return false;
    return etcd_is_sheddable(call->method) && (call->kind == FAILS_OVER_SURELY || call->client->http2->is_sent_away);
}

enum etcd_error call_failover_check_headers(struct call_failover *call, enum etcd_error rejection)
{
    /* The check recognizes a repeated unary call by its request, so such a call is rejected only once that is here. */
    bool awaits_request = call->kind == FAILS_OVER_IF_POSSIBLE && call->method->stream == NULL;
    if (call_failover_lacks_leader(call) && (!awaits_request || rejection != ETCD_ERROR_NONE))
        rejection = ETCD_ERROR_NO_LEADER;
    if (rejection == ETCD_ERROR_NONE && call_has_alternative(call)) rejection = ETCD_ERROR_ELSEWHERE;

    if (rejection != ETCD_ERROR_NONE) note_arrival(call, (struct bytes){0});
    return rejection;
}

enum etcd_error call_failover_check_request(struct call_failover *call, struct bytes request)
{
    if (call->kind != FAILS_OVER_IF_POSSIBLE) return ETCD_ERROR_NONE;

    bool has_returned = note_arrival(call, request);
    if (call_failover_lacks_leader(call)) return ETCD_ERROR_NO_LEADER;
    if (has_returned || !connections_shed(call->client->clients) || !etcd_is_sheddable(call->method))
        return ETCD_ERROR_NONE;

    bool rejects = begin_failover_check(call) || failover_check_is_closing(&call->client->http2->failover);
    return rejects ? ETCD_ERROR_ELSEWHERE : ETCD_ERROR_NONE;
}

/* ---- errors ---- */

static bool is_text_of(struct bytes text, enum etcd_error error)
{
    return bytes_equal(text, bytes_of_string(etcd_error_text(error)));
}

/* The Go client gives up a write or a watch after "no leader", even if its other members have one. So it gets that error
   only where it has asked for it, or for a read, and only once it has shown that it has no other member. */
static bool should_repeat_without_leader(const struct call_failover *call)
{
    const struct etcd_method *method = call->method;
    if (call->has_effect || (method->stream != NULL && !method->resumes)) return false;

    const struct api *api = call->client->clients->api;
    bool is_only_behind = api_is_unavailable(api) && !has_given_up_on_leader(api);
    if (is_only_behind || call->client->http2->failover.verdict != FAILOVER_NONE) return true;

    /* An etcd serves nothing until it has had a leader. So its watches outlast a restart of all members, also if these
       start one after the other. A client with a password logs in for each of its streams. */
    bool opens_stream = method->resumes || etcd_is_login(method);
    if (opens_stream && !api->caught_up && !api->host->is_out_of_service) return true;

    bool is_read = method->large == &etcd_large_range && !call->proposed;
    return !call->needs_leader && !is_read;
}

/* In a rolling upgrade, the first upgraded member may be the only closed one. A client repeats a read elsewhere by itself,
   so that keeps the reason. So does any call if all members are closed, and a forwarded one, which even a member
   that serves its direct clients rejects. */
static bool should_repeat_at_open_member(const struct call_failover *call)
{
    bool is_read = call->method->large == &etcd_large_range;
    if (call->kind == FAILS_OVER_UNKNOWN || call->is_forwarded || call->has_effect || is_read) return false;
    return api_members_that_need_login(call->client->clients->api) != API_ALL_MEMBERS;
}

void call_failover_adapt_error(struct call_failover *call, enum grpc_status *status, struct bytes *text)
{
    if (call->has_renewed && call->kind == FAILS_OVER_IF_POSSIBLE && api_is_unavailable(call->client->clients->api))
        connection_divert_renewals(call->client);

    if (is_text_of(*text, ETCD_ERROR_CLOSED)) {
        if (!should_repeat_at_open_member(call)) return;
    } else if (call->kind != FAILS_OVER_IF_POSSIBLE) {
        return;
    } else if (*status == GRPC_UNAVAILABLE && is_text_of(*text, ETCD_ERROR_NO_LEADER)) {
        if (!should_repeat_without_leader(call)) return;
        begin_failover_check(call);
    } else {
        /* The Go client logs in for each stream. If that fails, it ends the stream's watches, unless it can repeat the
           login. */
        bool is_transient = *status == GRPC_UNAVAILABLE || is_text_of(*text, ETCD_ERROR_TOO_MANY_REQUESTS);
        if (!is_transient || !etcd_is_login(call->method)) return;
    }
    *status = GRPC_UNAVAILABLE;
    *text = bytes_of_string(etcd_error_text(ETCD_ERROR_ELSEWHERE));
}

/* ---- open streams ---- */

bool call_failover_end_leaderless_stream(const struct call_failover *call, struct etcd_stream *stream)
{
    const struct connections *clients = call->client->clients;
    if (!call->needs_leader || !(clients->leader_is_lost || has_given_up_on_leader(clients->api))) return false;

    if (call->kind == FAILS_OVER_IF_POSSIBLE) etcd_stream_send_away(stream, ETCD_ERROR_NO_LEADER);
    etcd_stream_fail(stream, ETCD_ERROR_NO_LEADER);
    return true;
}

/* A Go client that has only streams can't be checked, so it is given a few chances to leave. One on this host, such as
   kubeadm's API server, is left alone. */
enum stream_shedding call_failover_judge_stream(const struct call_failover *call, time_ns age)
{
    if (!call->method->resumes) return SHED_NOT;

    const struct client_http2 *http2 = call->client->http2;
    bool may_have_others = call->kind == FAILS_OVER_IF_POSSIBLE && http2->failover.verdict != FAILOVER_NONE &&
                           !call->client->is_on_loopback;
    if (may_have_others && http2->stream_round_count < STREAM_ROUNDS_MAX && age >= STREAM_AGE_MIN)
        return SHED_AS_ATTEMPT;
    return call_has_alternative(call) ? SHED_SURELY : SHED_NOT;
}
