#include "test/sim/clients/sim_session.h"

#define TTL_S 10
#define TTL (TTL_S * TIME_NS_PER_S)
#define STEP_INTERVAL (500 * TIME_NS_PER_MS)

static void session_violated(struct sim_session *session, enum sim_failure_class failure_class, const char *what)
{
    sim_checker_failed(session->checker, failure_class, "client-%u (%s client) %s",
                       session->caller.process - SIM_NODES_MAX + 1,
                       session->caller.call.go != NULL ? "the Go" : "Coracle's", what);
}

static const void *session_unpack(struct sim_session *session, enum client_method method, struct bytes message)
{
    arena_reset(&session->arena);
    return client_unpack(client_method_row(method)->response, message, &session->arena);
}

/* Opens the stream if necessary. */
static void session_send(struct sim_session *session, struct sim_session_stream *stream, enum client_method method,
                         const struct client_handler *handler, const ProtobufCMessage *message)
{
    struct sim_go_client *go = session->caller.call.go;
    const struct client_request request = {.path = client_method_row(method)->path,
                                           .handler = handler,
                                           .user = session,
                                           .timeout = TIME_NS_NEVER,
                                           .idempotent = true,
                                           .has_leader = go == NULL};
    struct buffer packed = {0};
    protobuf_pack(message, &packed);
    if (go == NULL) {
        if (stream->own == NULL) stream->own = client_open(session->caller.client, &request);
        client_send(stream->own, buffer_bytes(&packed));
    } else if (stream->go == NULL) {
        stream->go = sim_go_call_open(go, &request, buffer_bytes(&packed));
    } else {
        sim_go_call_send(stream->go, buffer_bytes(&packed));
    }
    buffer_free(&packed);
}

static void session_stream_closed(struct sim_session *session, struct sim_session_stream *stream,
                                  const struct client_outcome *outcome)
{
    *stream = (struct sim_session_stream){0};
    sim_world_note(session->caller.world, session->caller.process, "its %s has ended: %s (%s)",
                   stream == &session->watch ? "watch" : "keep-alive", error_code(outcome->error),
                   outcome->endpoint->host);
    /* The Go client gives up after any other status, and after "no leader". */
    if (outcome->status != GRPC_UNAVAILABLE || (session->caller.call.go != NULL && outcome->error == ERR_NO_LEADER))
        session_violated(session, SIM_FAILURE_OUTAGE, "got an error after which it can't resume a stream");
}

/* ---- the lease ---- */

static void session_on_grant(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    (void)outcome;
    struct sim_session *session = user;
    if (response == NULL) {
        session_violated(session, SIM_FAILURE_OUTAGE, "got no lease");
        return;
    }
    session->lease = ((const Etcdserverpb__LeaseGrantResponse *)response)->id;
}

static void session_on_renewal(void *user, struct bytes message)
{
    struct sim_session *session = user;
    const Etcdserverpb__LeaseKeepAliveResponse *response = session_unpack(session, ETCD_LEASE_KEEP_ALIVE, message);
    if (response == NULL || response->ttl != TTL_S) session_violated(session, SIM_FAILURE_OUTAGE, "lost its lease");
    session->renewed_at = session->caller.world->now;
    session->renew_at = session->renewed_at + TTL / 3;
}

static void session_on_renewals_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_session *session = user;
    session_stream_closed(session, &session->renewals, outcome);
}

static void session_renew(struct sim_session *session)
{
    static const struct client_handler handler = {.message = session_on_renewal, .closed = session_on_renewals_closed};
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = session->lease;
    session_send(session, &session->renewals, ETCD_LEASE_KEEP_ALIVE, &handler, &request.base);
}

/* ---- the watch ---- */

static void session_on_events(void *user, struct bytes message)
{
    struct sim_session *session = user;
    const Etcdserverpb__WatchResponse *response = session_unpack(session, ETCD_WATCH, message);
    if (response == NULL || response->canceled) {
        session_violated(session, SIM_FAILURE_OUTAGE, "lost its watch");
        return;
    }

    /* Each revision of these runs has exactly one event. */
    for (size_t i = 0; i < response->n_events; i++) {
        if (response->events[i]->kv->mod_revision != ++session->revision)
            session_violated(session, SIM_FAILURE_DATA, "got the events of its watch out of order");
    }
    if (response->n_events == 0 && !response->created && response->header->revision > session->revision)
        session_violated(session, SIM_FAILURE_DATA, "was notified of progress beyond its last event");
}

static void session_on_watch_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_session *session = user;
    session_stream_closed(session, &session->watch, outcome);
}

static void session_watch(struct sim_session *session)
{
    static const struct client_handler handler = {.message = session_on_events, .closed = session_on_watch_closed};
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = create.range_end = proto_binary(bytes_of("", 1));
    create.start_revision = session->revision + 1;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    session_send(session, &session->watch, ETCD_WATCH, &handler, &request.base);
}

/* ---- lifecycle ---- */

static void session_step(struct sim_caller *caller)
{
    struct sim_session *session = CONTAINER_OF(caller, struct sim_session, caller);
    time_ns now = caller->world->now;
    if (session->lease == 0 && session->renewed_at == 0) {
        Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        request.ttl = TTL_S;
        session->renewed_at = now;
        sim_call_send(&caller->call, caller->client, ETCD_LEASE_GRANT, &request.base, TTL, session_on_grant, session);
    }

    if (now > session->renewed_at + TTL)
        session_violated(session, SIM_FAILURE_OUTAGE, "couldn't renew its lease within the TTL");
    if (session->lease != 0 && now >= session->renew_at) session_renew(session);
    if (session->watch.own == NULL && session->watch.go == NULL) session_watch(session);
    sim_caller_schedule(caller, STEP_INTERVAL);
}

void sim_session_init(struct sim_session *session, struct sim_net *network, struct sim_checker *checker,
                      unsigned process, const struct client_endpoint *endpoints, uint32_t endpoint_count, bool is_go)
{
    struct sim_caller *caller = &session->caller;
    *session = (struct sim_session){.checker = checker, .revision = 1};
    sim_caller_init(caller, network->world, network, process, endpoints, endpoint_count, session_step);
    if (is_go) caller->call.go = sim_go_client_new(caller->net, &caller->loop.loop, endpoints, endpoint_count, process);
    sim_caller_schedule(caller, (time_ns)random_below(&caller->random, TTL / 3));
}

void sim_session_free(struct sim_session *session)
{
    sim_go_client_free(session->caller.call.go);
    sim_caller_free(&session->caller);
    arena_free(&session->arena);
}
