#include "cli/keys/keep_alive.h"

#include <sys/param.h>

#define RENEWALS_PER_TTL 3
/* This many nodes can fail to respond within one TTL. */
#define TIMEOUTS_PER_TTL 6
/* The delay before reopening a stream that the server closed. */
#define RETRY_PAUSE (100 * TIME_NS_PER_MS)

void keep_alive_begin(struct keep_alive *keep_alive, struct session *session, int64_t id, int64_t ttl_s,
                      time_ns granted_at)
{
    time_ns ttl = (time_ns)ttl_s * TIME_NS_PER_S;
    *keep_alive = (struct keep_alive){.id = id,
                                      .ttl = ttl,
                                      .renewed_at = granted_at,
                                      .session = session,
                                      .next = granted_at + ttl / RENEWALS_PER_TTL};
}

void keep_alive_end(struct keep_alive *keep_alive)
{
    session_stream_free(keep_alive->stream);
    keep_alive->stream = NULL;
    keep_alive->times_out_at = 0;
}

/* Once the TTL has passed, the timeout grows, so that a slow cluster can still respond. */
static time_ns keep_alive_timeout(const struct keep_alive *keep_alive, time_ns now)
{
    return MIN(MAX(now - keep_alive->renewed_at, keep_alive->ttl) / TIMEOUTS_PER_TTL, keep_alive->ttl);
}

void keep_alive_receive(struct keep_alive *keep_alive)
{
    if (keep_alive->stream == NULL) return;
    const Etcdserverpb__LeaseKeepAliveResponse *response;
    while ((response = session_stream_poll(keep_alive->stream)) != NULL) {
        if (response->ttl <= 0) {
            keep_alive->is_gone = true;
        } else if (keep_alive->times_out_at != 0) {
            keep_alive->renewed_at = keep_alive->requested_at;
            keep_alive->times_out_at = 0;
            keep_alive->next = keep_alive->renewed_at + keep_alive->ttl / RENEWALS_PER_TTL;
            session_wake(keep_alive->session);
        }
    }
    if (!session_stream_ended(keep_alive->stream)) return;

    /* Each attempt with a wrong password costs a node a hash. */
    time_ns now = session_now(keep_alive->session);
    bool is_rejected =
        session_failed_permanently(keep_alive->session) && now > keep_alive->renewed_at + keep_alive->ttl;
    keep_alive_end(keep_alive);
    keep_alive->next = now + (is_rejected ? keep_alive_timeout(keep_alive, now) : RETRY_PAUSE);
}

time_ns keep_alive_send(struct keep_alive *keep_alive)
{
    time_ns now = session_now(keep_alive->session);
    if (keep_alive->times_out_at != 0 && now >= keep_alive->times_out_at) {
        keep_alive_end(keep_alive);
        session_use_next_node(keep_alive->session);
    }
    if (keep_alive->times_out_at != 0) return keep_alive->times_out_at;
    if (now < keep_alive->next) return keep_alive->next;

    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = keep_alive->id;
    if (keep_alive->stream == NULL) {
        keep_alive->stream = session_stream_open(keep_alive->session, ETCD_LEASE_KEEP_ALIVE, &request.base);
    } else {
        session_stream_send(keep_alive->stream, &request.base);
    }
    keep_alive->requested_at = now;
    return keep_alive->times_out_at = now + keep_alive_timeout(keep_alive, now);
}
