/*
 * LeaseKeepAlive: each request renews a lease. The response has the new TTL, or 0 if the lease doesn't exist.
 *
 * Several renewals of a stream may be in flight, and share read barriers. Responses are sent in request order. The
 * stream pauses if too many renewals are in flight, or if the client reads too slowly.
 */
#include "api/etcd/stream.h"
#include "codec/protobuf_message.h"
#include "proto/etcd/rpc.pb-c.h"

/* The maximum number of renewals in flight per stream. */
#define RENEWALS_MAX 64u

struct renewal {
    uint64_t lease;
    /* The store's revision when the request arrived. The response header uses it, so that it precedes any later
       revoke. */
    store_revision revision;
    int64_t ttl_s;
    bool done;
};

struct keep_alive {
    struct etcd_stream stream;
    struct renewal renewals[RENEWALS_MAX]; /* a ring buffer; a renewal's tag is its number */
    uint64_t first, next;
    bool half_closed;
    bool full; /* the output limit is reached */
    bool held;
};

static struct renewal *renewal_of(struct keep_alive *keep_alive, uint64_t number)
{
    return &keep_alive->renewals[number % RENEWALS_MAX];
}

static void keep_alive_hold_or_release(struct keep_alive *keep_alive)
{
    bool held = keep_alive->full || keep_alive->next - keep_alive->first == RENEWALS_MAX;
    if (held == keep_alive->held) return;
    keep_alive->held = held;
    etcd_stream_hold(&keep_alive->stream, held); /* may deliver further messages, which may pause the stream again */
}

static void finish_if_done(struct keep_alive *keep_alive)
{
    if (keep_alive->half_closed && keep_alive->first == keep_alive->next) {
        etcd_stream_finish(&keep_alive->stream, GRPC_OK, "");
    }
}

static void keep_alive_on_request(struct etcd_stream *stream, const void *request)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    uint64_t lease = (uint64_t)((const Etcdserverpb__LeaseKeepAliveRequest *)request)->id;
    uint64_t number = keep_alive->next++;
    *renewal_of(keep_alive, number) =
        (struct renewal){.lease = lease, .revision = store_current_revision(kv_store(stream->api->kv))};
    keep_alive_hold_or_release(keep_alive);
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_LEASE_RENEW, .lease = lease, .tag = number});
}

static void send_renewal(struct etcd_stream *stream, const struct renewal *renewal)
{
    Etcdserverpb__LeaseKeepAliveResponse response = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    response.id = (int64_t)renewal->lease;
    response.ttl = renewal->ttl_s;

    struct buffer *out = etcd_stream_begin(stream);
    struct etcd_header header = etcd_header_at(stream->api, renewal->revision);
    etcd_append_header(out, &header);
    protobuf_pack(&response.base, out);
    etcd_stream_sent(stream);
    if (etcd_stream_waiting_bytes(stream) > ETCD_STREAM_WAITING_BYTES_MAX) etcd_stream_full(stream);
}

static void keep_alive_on_full(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    if (keep_alive->full) return;
    keep_alive->full = true;
    etcd_stream_await_drain(stream, ETCD_STREAM_WAITING_BYTES_MAX / 2);
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_drained(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    keep_alive->full = false;
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_result(struct etcd_stream *stream, uint64_t number, const struct kv_result *result)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    if (result->error != ERR_OK && result->error != ERR_LEASE_NOT_FOUND) {
        etcd_stream_fail(stream, etcd_error_of(users_error_for(&stream->caller, result->error)));
        return;
    }
    struct renewal *renewal = renewal_of(keep_alive, number);
    renewal->ttl_s = result->error == ERR_OK ? result->ttl_s : 0;
    renewal->done = true;
    while (keep_alive->first < keep_alive->next && renewal_of(keep_alive, keep_alive->first)->done) {
        send_renewal(stream, renewal_of(keep_alive, keep_alive->first++));
    }
    finish_if_done(keep_alive);
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_half_closed(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    keep_alive->half_closed = true;
    finish_if_done(keep_alive);
}

const struct etcd_stream_kind etcd_keep_alive = {.bytes = sizeof(struct keep_alive),
                                                 .request = keep_alive_on_request,
                                                 .half_closed = keep_alive_on_half_closed,
                                                 .result = keep_alive_on_result,
                                                 .drained = keep_alive_on_drained,
                                                 .full = keep_alive_on_full};
