#include "cli/keys/lease_keep_alive.h"

#include "base/mem.h"

/* Parts of the TTL: when the lease is renewed; how long an answer may take before another node is asked; when the
   holder has to stop; and when it is killed, a little before another holder may follow. */
#define RENEW_AFTER(ttl) ((ttl) / 3)
#define ANSWER_WITHIN(ttl) ((ttl) / 6)
#define STOP_AFTER(ttl) ((ttl) / 4 * 3)
#define KILL_AFTER(ttl) ((ttl) / 20 * 19)
/* The pause after the server ended the stream. */
#define RETRY_PAUSE (100 * TIME_NS_PER_MS)

struct lease_keeper {
    struct session *session;
    struct session_stream *stream; /* NULL if there is none yet, or if the last one ended */
    int64_t id;
    time_ns ttl;
    time_ns renewed; /* when the last confirmed renewal was requested */
    time_ns asked;   /* when the renewal under way was requested; 0 if there is none */
    time_ns next;    /* the earliest time for the next request */
    enum lease_state state;
};

static void set_state(struct lease_keeper *keeper, enum lease_state state)
{
    if (state <= keeper->state) return;
    keeper->state = state;
    session_abandon(keeper->session, ERR_LEASE_NOT_FOUND);
}

static void close_stream(struct lease_keeper *keeper)
{
    session_stream_free(keeper->stream);
    keeper->stream = NULL;
    keeper->asked = 0;
}

static void take_answers(struct lease_keeper *keeper)
{
    Etcdserverpb__LeaseKeepAliveResponse *response;
    while (keeper->stream != NULL && (response = session_stream_take(keeper->stream)) != NULL) {
        if (response->ttl <= 0) {
            set_state(keeper, LEASE_LOST);
        } else if (keeper->asked != 0) {
            keeper->renewed = keeper->asked;
            keeper->asked = 0;
            keeper->next = keeper->renewed + RENEW_AFTER(keeper->ttl);
            session_wake(keeper->session);
        }
    }
    if (keeper->stream != NULL && session_stream_ended(keeper->stream)) {
        close_stream(keeper);
        keeper->next = session_now(keeper->session) + RETRY_PAUSE;
    }
}

static void ask(struct lease_keeper *keeper, time_ns now)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = keeper->id;
    if (keeper->stream == NULL) {
        keeper->stream = session_stream_open(keeper->session, ETCD_LEASE_KEEP_ALIVE, &request.base);
    } else {
        session_stream_send(keeper->stream, &request.base);
    }
    keeper->asked = now;
}

static time_ns keep(void *user)
{
    struct lease_keeper *keeper = user;
    time_ns now = session_now(keeper->session);
    take_answers(keeper);
    if (now >= keeper->renewed + keeper->ttl) set_state(keeper, LEASE_LOST);
    if (now >= keeper->renewed + STOP_AFTER(keeper->ttl)) set_state(keeper, LEASE_LOSING);
    if (keeper->state != LEASE_KEPT) return TIME_NS_NEVER;
    if (keeper->asked != 0 && now >= keeper->asked + ANSWER_WITHIN(keeper->ttl)) {
        close_stream(keeper);
        session_use_next_node(keeper->session);
    }
    if (keeper->asked == 0 && now >= keeper->next) ask(keeper, now);
    time_ns next = keeper->asked != 0 ? keeper->asked + ANSWER_WITHIN(keeper->ttl) : keeper->next;
    time_ns stop = keeper->renewed + STOP_AFTER(keeper->ttl);
    return next < stop ? next : stop;
}

/* Repeats the request while its outcome is unknown, for instance because the leader changed. This does no harm: a lease
   that nobody knows of ends by itself, and a lease that was already revoked isn't found. */
static void *ask_until_known(struct session *session, enum client_method method, const ProtobufCMessage *request,
                             time_ns until)
{
    time_ns end = session_now(session) + session_timeout(session);
    if (until < end) end = until;
    for (;;) {
        time_ns left = end - session_now(session);
        void *response = session_ask(session, method, request, left > 0 ? left : 1);
        enum error error = session_error(session);
        bool unknown = response == NULL && (error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED);
        if (!unknown || session_signal(session) != 0 || session_now(session) >= end) return response;
    }
}

struct lease_keeper *lease_keeper_new(struct session *session, uint64_t ttl_s, time_ns until)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = (int64_t)ttl_s;
    time_ns asked = session_now(session);
    Etcdserverpb__LeaseGrantResponse *response = ask_until_known(session, ETCD_LEASE_GRANT, &request.base, until);
    if (response == NULL) return NULL;
    struct lease_keeper *keeper = mem_alloc_zero(sizeof *keeper);
    keeper->session = session;
    keeper->id = response->id;
    keeper->ttl = (time_ns)response->ttl * TIME_NS_PER_S;
    keeper->renewed = asked;
    keeper->next = asked + RENEW_AFTER(keeper->ttl);
    session_set_background_work(session, keep, keeper);
    return keeper;
}

int64_t lease_keeper_id(const struct lease_keeper *keeper)
{
    return keeper->id;
}

enum lease_state lease_keeper_state(const struct lease_keeper *keeper)
{
    return keeper->state;
}

time_ns lease_keeper_stop_at(const struct lease_keeper *keeper)
{
    return keeper->renewed + STOP_AFTER(keeper->ttl);
}

time_ns lease_keeper_kill_at(const struct lease_keeper *keeper)
{
    return keeper->renewed + KILL_AFTER(keeper->ttl);
}

static bool revoke(struct session *session, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    return ask_until_known(session, ETCD_LEASE_REVOKE, &request.base, TIME_NS_NEVER) != NULL ||
           session_error(session) == ERR_LEASE_NOT_FOUND;
}

bool lease_keeper_free(struct lease_keeper *keeper)
{
    if (keeper == NULL) return true;
    session_set_background_work(keeper->session, NULL, NULL);
    close_stream(keeper);
    bool gone = keeper->state == LEASE_LOST || revoke(keeper->session, keeper->id);
    mem_free(keeper);
    return gone;
}
