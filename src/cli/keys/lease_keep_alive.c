#include "cli/keys/lease_keep_alive.h"

#include "base/mem.h"

/* Parts of the TTL: when the lease is renewed; how long an answer may take before another node is asked; when the
   holder has to stop; and when it is killed, a little before another holder may follow. */
#define RENEW_AFTER(ttl) ((ttl) / 3)
#define RESPONSE_TIMEOUT(ttl) ((ttl) / 6)
#define STOP_AFTER(ttl) ((ttl) / 4 * 3)
#define KILL_AFTER(ttl) ((ttl) / 20 * 19)
/* The pause after the server ended the stream. */
#define RETRY_PAUSE (100 * TIME_NS_PER_MS)

struct keep_alive {
    struct session *session;
    struct session_stream *stream; /* NULL if there is none yet, or if the last one ended */
    int64_t id;
    time_ns ttl;
    time_ns renewed_at;   /* when the last confirmed renewal was requested */
    time_ns requested_at; /* when the renewal under way was requested; 0 if there is none */
    time_ns next;         /* the earliest time for the next request */
    enum keep_alive_state state;
};

static void keep_alive_set_state(struct keep_alive *keep_alive, enum keep_alive_state state)
{
    if (state <= keep_alive->state) return;
    keep_alive->state = state;
    session_abort_call(keep_alive->session, ERR_LEASE_NOT_FOUND);
}

static void keep_alive_close_stream(struct keep_alive *keep_alive)
{
    session_stream_free(keep_alive->stream);
    keep_alive->stream = NULL;
    keep_alive->requested_at = 0;
}

static void keep_alive_read_responses(struct keep_alive *keep_alive)
{
    Etcdserverpb__LeaseKeepAliveResponse *response;
    while (keep_alive->stream != NULL && (response = session_stream_poll(keep_alive->stream)) != NULL) {
        if (response->ttl <= 0) {
            keep_alive_set_state(keep_alive, LEASE_LOST);
        } else if (keep_alive->requested_at != 0) {
            keep_alive->renewed_at = keep_alive->requested_at;
            keep_alive->requested_at = 0;
            keep_alive->next = keep_alive->renewed_at + RENEW_AFTER(keep_alive->ttl);
            session_wake(keep_alive->session);
        }
    }
    if (keep_alive->stream != NULL && session_stream_ended(keep_alive->stream)) {
        keep_alive_close_stream(keep_alive);
        keep_alive->next = session_now(keep_alive->session) + RETRY_PAUSE;
    }
}

static void keep_alive_send_renewal(struct keep_alive *keep_alive, time_ns now)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = keep_alive->id;
    if (keep_alive->stream == NULL) {
        keep_alive->stream = session_stream_open(keep_alive->session, ETCD_LEASE_KEEP_ALIVE, &request.base);
    } else {
        session_stream_send(keep_alive->stream, &request.base);
    }
    keep_alive->requested_at = now;
}

static time_ns keep_alive_tick(void *user)
{
    struct keep_alive *keep_alive = user;
    time_ns now = session_now(keep_alive->session);
    keep_alive_read_responses(keep_alive);
    if (now >= keep_alive->renewed_at + keep_alive->ttl) keep_alive_set_state(keep_alive, LEASE_LOST);
    if (now >= keep_alive->renewed_at + STOP_AFTER(keep_alive->ttl)) keep_alive_set_state(keep_alive, LEASE_LOSING);
    if (keep_alive->state != LEASE_KEPT) return TIME_NS_NEVER;
    if (keep_alive->requested_at != 0 && now >= keep_alive->requested_at + RESPONSE_TIMEOUT(keep_alive->ttl)) {
        keep_alive_close_stream(keep_alive);
        session_use_next_node(keep_alive->session);
    }
    if (keep_alive->requested_at == 0 && now >= keep_alive->next) keep_alive_send_renewal(keep_alive, now);
    time_ns next =
        keep_alive->requested_at != 0 ? keep_alive->requested_at + RESPONSE_TIMEOUT(keep_alive->ttl) : keep_alive->next;
    time_ns stop = keep_alive->renewed_at + STOP_AFTER(keep_alive->ttl);
    return next < stop ? next : stop;
}

/* Repeats the request while its outcome is unknown, for instance because the leader changed. This does no harm: a lease
   that nobody knows of ends by itself, and a lease that was already revoked isn't found. */
static void *retry_while_outcome_unknown(struct session *session, enum client_method method,
                                         const ProtobufCMessage *request, time_ns until)
{
    time_ns end = session_now(session) + session_timeout(session);
    if (until < end) end = until;
    for (;;) {
        time_ns left = end - session_now(session);
        void *response = session_call(session, method, request, left > 0 ? left : 1);
        enum error error = session_error(session);
        bool unknown = response == NULL && (error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED);
        if (!unknown || session_signal(session) != 0 || session_now(session) >= end) return response;
    }
}

struct keep_alive *keep_alive_new(struct session *session, uint64_t ttl_s, time_ns until)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = (int64_t)ttl_s;
    time_ns requested_at = session_now(session);
    Etcdserverpb__LeaseGrantResponse *response =
        retry_while_outcome_unknown(session, ETCD_LEASE_GRANT, &request.base, until);
    if (response == NULL) return NULL;
    struct keep_alive *keep_alive = mem_alloc_zero(sizeof *keep_alive);
    keep_alive->session = session;
    keep_alive->id = response->id;
    keep_alive->ttl = (time_ns)response->ttl * TIME_NS_PER_S;
    keep_alive->renewed_at = requested_at;
    keep_alive->next = requested_at + RENEW_AFTER(keep_alive->ttl);
    session_set_background_work(session, keep_alive_tick, keep_alive);
    return keep_alive;
}

int64_t keep_alive_lease_id(const struct keep_alive *keep_alive)
{
    return keep_alive->id;
}

enum keep_alive_state keep_alive_state(const struct keep_alive *keep_alive)
{
    return keep_alive->state;
}

time_ns keep_alive_stop_at(const struct keep_alive *keep_alive)
{
    return keep_alive->renewed_at + STOP_AFTER(keep_alive->ttl);
}

time_ns keep_alive_kill_at(const struct keep_alive *keep_alive)
{
    return keep_alive->renewed_at + KILL_AFTER(keep_alive->ttl);
}

static bool keep_alive_revoke_lease(struct session *session, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    return retry_while_outcome_unknown(session, ETCD_LEASE_REVOKE, &request.base, TIME_NS_NEVER) != NULL ||
           session_error(session) == ERR_LEASE_NOT_FOUND;
}

bool keep_alive_free(struct keep_alive *keep_alive)
{
    if (keep_alive == NULL) return true;
    session_set_background_work(keep_alive->session, NULL, NULL);
    keep_alive_close_stream(keep_alive);
    bool gone = keep_alive->state == LEASE_LOST || keep_alive_revoke_lease(keep_alive->session, keep_alive->id);
    mem_free(keep_alive);
    return gone;
}
