/*
 * range_stream.c - responses of unbounded size: RangeStream, and the Range and LeaseTimeToLive responses that are too
 * large to build in one step.
 *
 * Each response is read at one revision, which a view (kv/kv.h) protects from compaction. The work is done in steps of
 * bounded time and memory:
 *
 *      prepare: count, sort ──▶ measure the size for gRPC's length prefix ──▶ write, as fast as the client reads
 *
 * In the first two phases, the call yields between steps (API_YIELD). RangeStream skips measuring, because it sends
 * each batch as a separate message.
 */
#include "api/etcd/kv_codec.h"

#include <inttypes.h>

#include "api/etcd/stream.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"

#define BATCH_RECORDS 256u
/* The maximum number of record batches per step: while measuring the response, and while writing it. */
#define MEASURED_BATCHES_PER_STEP 64u
#define BATCHES_PER_STEP 16u
/* The maximum size of a gRPC message, in most clients and in etcd. */
#define MESSAGE_BYTES_MAX INT32_MAX

enum phase { PREPARING, MEASURING, WRITING };
enum tag { TAG_READ, TAG_LEASE, TAG_YIELD };

struct range_call {
    struct etcd_stream stream;
    struct buffer keys; /* the key and the range end of `range` */
    struct range_request range;
    struct etcd_header header;
    uint64_t lease; /* for LeaseTimeToLive: the lease whose keys are listed */
    int64_t ttl_s, granted_ttl_s;
    struct kv_view view;
    struct range_scan scan;
    int64_t scan_bytes; /* what the scan has allocated, mainly for sorting */
    bool is_open;       /* the view and the scan are open */
    enum phase phase;
    uint64_t message_bytes;                            /* for a unary method: the response's size, as measured so far */
    const struct store_record *records[BATCH_RECORDS]; /* the next records from the scan */
    uint32_t at, record_count;
};

static void range_call_prepare(struct range_call *call);

static bool range_call_is_stream(const struct range_call *call)
{
    return call->stream.kind == &etcd_range_stream;
}

static bool is_of_lease(const struct range_call *call)
{
    return call->stream.kind == &etcd_large_lease;
}

/* ---- reading ---- */

/* Starts scanning the lease's current keys. `result` has the lease's TTLs, from the leader. */
static void open_lease(struct range_call *call, const struct lease *lease, const struct kv_result *result)
{
    struct api *api = call->stream.api;
    const struct store *store = kv_store(api->kv);
    enum error rejected = permissions_check_lease_read(kv_users(api->kv), &call->stream.caller, lease);
    if (rejected != ERR_OK) {
        etcd_stream_fail(&call->stream, etcd_error_of(rejected));
        return;
    }
    call->ttl_s = result->ttl_s;
    call->granted_ttl_s = result->granted_ttl_s;
    range_scan_begin_lease(&call->scan, store, lease);
    kv_view_open(api->kv, call->scan.request.revision, &call->view);
    call->is_open = true;
    call->header = etcd_header_now(api);
    range_call_prepare(call);
}

static void open_range(struct range_call *call)
{
    struct api *api = call->stream.api;
    const struct store *store = kv_store(api->kv);
    enum error error =
        permissions_check_read(kv_users(api->kv), &call->stream.caller, call->range.key, call->range.range_end);
    if (error == ERR_OK) error = range_check_revision(store, call->range.revision);
    if (error != ERR_OK) {
        etcd_stream_fail(&call->stream, etcd_error_of(error));
        return;
    }
    range_scan_begin(&call->scan, store, &call->range);
    kv_view_open(api->kv, call->scan.request.revision, &call->view);
    call->is_open = true;
    call->header = etcd_header_now(api);
    range_call_prepare(call);
}

/* Ends the scan, and closes the view that protects the revision from compaction. Called as soon as reading is done, so
   that a slow client doesn't block compaction. */
static void close_range(struct range_call *call)
{
    if (!call->is_open) return;
    call->is_open = false;
    range_scan_end(&call->scan);
    etcd_stream_count_memory(&call->stream, -call->scan_bytes);
    kv_view_close(call->stream.api->kv, &call->view);
}

static void range_call_finish(struct range_call *call, enum grpc_status status, const char *text)
{
    close_range(call);
    etcd_stream_finish(&call->stream, status, text);
}

/* Checks that the caller still has permission to read the call's keys. Doesn't check whether the auth token's auth
   revision is outdated, because that is checked only at the start of a call. */
static enum error reauthorize_range(const struct range_call *call)
{
    const struct kv *kv = call->stream.api->kv;
    struct caller caller = call->stream.caller;
    caller.token_revision = 0;
    if (!is_of_lease(call))
        return permissions_check_read(kv_users(kv), &caller, call->range.key, call->range.range_end);
    return permissions_check_lease_read(kv_users(kv), &caller, store_lease_find(kv_store(kv), call->lease));
}

/* Returns the store to read from. Fails the call and returns NULL if the call's revision was compacted, or if the
   caller has lost permission. */
static const struct store *range_call_store_of(struct range_call *call)
{
    const struct store *store = kv_view_store(call->stream.api->kv, &call->view);
    enum etcd_error error = store == NULL ? ETCD_ERROR_COMPACTED : etcd_error_of(reauthorize_range(call));
    if (error == ETCD_ERROR_NONE) return store;
    range_call_finish(call, etcd_error_status(error), etcd_error_text(error));
    return NULL;
}

/* Returns the encoded size of one key in a LeaseTimeToLiveResponse. Also writes that key to `at`, unless `at` is
   NULL. */
static size_t pack_lease_key(const struct store_record *record, uint8_t *at)
{
    ProtobufCBinaryData key = proto_binary(store_record_key(record));
    Etcdserverpb__LeaseTimeToLiveResponse part = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    part.n_keys = 1;
    part.keys = &key;
    return at == NULL ? protobuf_c_message_get_packed_size(&part.base) : protobuf_c_message_pack(&part.base, at);
}

static size_t record_size(const struct range_call *call, const struct store_record *record)
{
    if (is_of_lease(call)) return pack_lease_key(record, NULL);
    return etcd_kv_size(2, record, call->range.keys_only);
}

static uint8_t *put_record(const struct range_call *call, uint8_t *at, const struct store_record *record)
{
    if (is_of_lease(call)) return at + pack_lease_key(record, at);
    return etcd_put_kv(at, 2, record, call->range.keys_only);
}

/* Selects the next batch of records to send: call->records from index *first up to, but not including, call->at. Reads
   more records from the scan if none are buffered. Returns the encoded size of the batch. */
static size_t select_next_records(struct range_call *call, const struct store *store, uint32_t *first)
{
    if (call->at == call->record_count) {
        call->record_count = (uint32_t)range_scan_next(&call->scan, store, call->records, BATCH_RECORDS);
        call->at = 0;
    }
    *first = call->at;
    size_t bytes = 0, part_bytes = etcd_stream_part_bytes(&call->stream);
    while (call->at < call->record_count && bytes < part_bytes) {
        bytes += record_size(call, call->records[call->at++]);
    }
    load_count(call->stream.caller.load, LOAD_KEYS_RETURNED, call->at - *first);
    work_add_key_visits(call->at - *first);
    work_add_bytes(bytes);
    return bytes;
}

/* ---- writing ---- */

/* Returns the response fields that come between the header and the records. Only LeaseTimeToLive has such fields; for a
   Range they are all 0, and encode as nothing. */
static Etcdserverpb__LeaseTimeToLiveResponse head_of(const struct range_call *call)
{
    Etcdserverpb__LeaseTimeToLiveResponse head = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    head.id = (int64_t)call->lease;
    head.ttl = call->ttl_s;
    head.grantedttl = call->granted_ttl_s;
    return head;
}

/* Returns the size of the fields before the records in a unary response. */
static size_t head_size(const struct range_call *call)
{
    Etcdserverpb__LeaseTimeToLiveResponse head = head_of(call);
    return etcd_header_size(&call->header) + protobuf_c_message_get_packed_size(&head.base);
}

static void range_call_append_head(const struct range_call *call, struct buffer *out)
{
    Etcdserverpb__LeaseTimeToLiveResponse head = head_of(call);
    etcd_append_header(out, &call->header);
    protobuf_pack(&head.base, out);
}

/* Returns the response fields that follow the records. Only a Range response has such fields. */
static Etcdserverpb__RangeResponse tail_of(const struct range_call *call)
{
    Etcdserverpb__RangeResponse tail = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    if (is_of_lease(call)) return tail;
    tail.more = call->scan.more;
    tail.count = (int64_t)call->scan.count;
    return tail;
}

static size_t tail_size(const struct range_call *call)
{
    Etcdserverpb__RangeResponse tail = tail_of(call);
    return protobuf_c_message_get_packed_size(&tail.base);
}

static void append_tail(const struct range_call *call, struct buffer *out)
{
    Etcdserverpb__RangeResponse tail = tail_of(call);
    protobuf_pack(&tail.base, out);
}

static void append_records(const struct range_call *call, uint32_t first, size_t bytes, struct buffer *out)
{
    buffer_reserve(out, bytes);
    uint8_t *at = out->data + out->size;
    for (uint32_t i = first; i < call->at; i++) at = put_record(call, at, call->records[i]);
    CHECK((size_t)(at - (out->data + out->size)) == bytes);
    out->size += bytes;
}

/* Sends a message of RangeStream. Only the last message has a header, `more` and `count`. */
static void send_chunk(struct range_call *call, uint32_t first, size_t bytes, bool last)
{
    size_t size = bytes + (last ? etcd_header_size(&call->header) + tail_size(call) : 0);
    struct buffer *out = etcd_stream_begin(&call->stream);
    etcd_append_range_part_head(out, size);
    if (last) etcd_append_header(out, &call->header);
    append_records(call, first, bytes, out);
    if (last) append_tail(call, out);
    etcd_stream_sent(&call->stream);
}

/* Sends the next part of a unary response. */
static void send_part(struct range_call *call, uint32_t first, size_t bytes, bool last)
{
    struct buffer *out = etcd_stream_begin(&call->stream);
    append_records(call, first, bytes, out);
    if (last) append_tail(call, out);
    etcd_stream_sent(&call->stream);
}

/* Runs one step, which writes about one part. Then waits for the output to drain, or yields if it found nothing
   to write. */
static void range_call_write(struct range_call *call, const struct store *store)
{
    size_t written = 0;
    for (uint32_t i = 0; i < BATCHES_PER_STEP && written < etcd_stream_part_bytes(&call->stream); i++) {
        uint32_t first;
        size_t bytes = select_next_records(call, store, &first);
        written += bytes;
        bool last = range_scan_done(&call->scan) && call->at == call->record_count;
        if (bytes == 0 && !last) continue;
        if (range_call_is_stream(call)) {
            send_chunk(call, first, bytes, last);
            /* Skip an empty last part. The gRPC message is already complete, so another part would start a new
               message. */
        } else if (bytes > 0 || tail_size(call) > 0) {
            send_part(call, first, bytes, last);
        }
        if (last) {
            range_call_finish(call, GRPC_OK, "");
            return;
        }
    }
    if (written > 0) {
        etcd_stream_await_drain(&call->stream);
    } else {
        etcd_stream_submit(&call->stream, &(struct awaited_request){.wait = API_YIELD, .tag = TAG_YIELD});
    }
}

/* ---- counting, sorting and measuring ---- */

/* Starts the writing phase. The call waits for a `drained` event even before it writes its first records. Otherwise
   many calls on one connection could all queue their output at once. */
static void range_call_begin_writing(struct range_call *call)
{
    call->phase = WRITING;
    if (!range_call_is_stream(call)) {
        etcd_stream_announce(&call->stream, call->message_bytes);
        range_call_append_head(call, etcd_stream_begin(&call->stream));
        etcd_stream_sent(&call->stream);
        range_scan_rewind(&call->scan);
    }
    etcd_stream_await_drain(&call->stream);
}

static void reject_size(struct range_call *call)
{
    struct buffer text = {0};
    buffer_append_format(&text, "grpc: trying to send message larger than max (%" PRIu64 " vs. %d)",
                         call->message_bytes, MESSAGE_BYTES_MAX);
    api_count_rejection(call->stream.api, call->stream.caller.load, LIMIT_COST);
    range_call_finish(call, GRPC_RESOURCE_EXHAUSTED, buffer_string(&text));
    buffer_free(&text);
}

/* Runs one step of measuring. Returns true once all records are measured. */
static bool range_call_measure(struct range_call *call, const struct store *store)
{
    uint32_t read_key_count = work_read_key_count;
    for (uint32_t i = 0; i < MEASURED_BATCHES_PER_STEP && !range_scan_done(&call->scan); i++) {
        size_t count = range_scan_next(&call->scan, store, call->records, BATCH_RECORDS);
        for (size_t j = 0; j < count; j++) call->message_bytes += record_size(call, call->records[j]);
        work_add_key_visits(count);
    }
    work_read_key_count = read_key_count; /* they count when they are written */
    if (!range_scan_done(&call->scan)) return false;
    call->message_bytes += head_size(call) + tail_size(call);
    return true;
}

static void range_call_prepare(struct range_call *call)
{
    const struct store *store = range_call_store_of(call);
    if (store == NULL) return;
    if (call->phase == PREPARING) {
        int64_t before_bytes = mem_thread_bytes();
        if (range_scan_prepare(&call->scan, store)) call->phase = MEASURING;
        int64_t grown_bytes = mem_thread_bytes() - before_bytes;
        call->scan_bytes += grown_bytes;
        etcd_stream_count_memory(&call->stream, grown_bytes);
    }

    bool ready = call->phase == MEASURING && (range_call_is_stream(call) || range_call_measure(call, store));
    if (!ready) {
        etcd_stream_submit(&call->stream, &(struct awaited_request){.wait = API_YIELD, .tag = TAG_YIELD});
    } else if (!range_call_is_stream(call) && call->message_bytes > MESSAGE_BYTES_MAX) {
        reject_size(call);
    } else {
        range_call_begin_writing(call);
    }
}

/* ---- events ---- */

/* Responds with a TTL of -1 for an unknown lease, like the unary method. */
static void respond_lease_not_found(struct range_call *call)
{
    call->header = etcd_header_now(call->stream.api);
    call->ttl_s = -1;
    range_call_append_head(call, etcd_stream_begin(&call->stream));
    etcd_stream_sent(&call->stream);
    range_call_finish(call, GRPC_OK, "");
}

static void range_stream_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    const struct lease *lease = NULL;
    if (tag == TAG_LEASE) lease = store_lease_find(kv_store(stream->api->kv), call->lease);
    if (tag == TAG_LEASE && (result->error == ERR_LEASE_NOT_FOUND || (result->error == ERR_OK && lease == NULL))) {
        respond_lease_not_found(call);
    } else if (result->error != ERR_OK) {
        enum etcd_error error = etcd_error_of(result->error);
        range_call_finish(call, etcd_error_status(error), etcd_error_text(error));
    } else if (tag == TAG_LEASE) {
        open_lease(call, lease, result);
    } else if (tag == TAG_READ) {
        open_range(call);
    } else if (call->phase != WRITING) {
        range_call_prepare(call);
    } else {
        const struct store *store = range_call_store_of(call);
        if (store != NULL) range_call_write(call, store);
    }
}

static void range_stream_on_drained(struct etcd_stream *stream)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    const struct store *store = range_call_store_of(call);
    if (store != NULL) range_call_write(call, store);
}

static void range_stream_on_tick(struct etcd_stream *stream, time_ns now)
{
    (void)now;
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    if (call->is_open) range_call_store_of(call);
}

static void range_stream_on_close(struct etcd_stream *stream)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    close_range(call);
    buffer_free(&call->keys);
}

/* Keeps only the keys of the request. The message may be padded to any size, and a call that isn't read stays open. */
static bool range_call_read_request(struct range_call *call, struct bytes message)
{
    struct range_request *range = &call->range;
    enum etcd_error error = etcd_read_range(message, range);
    if (error != ETCD_ERROR_NONE) {
        etcd_stream_fail(&call->stream, error);
        return false;
    }

    buffer_append(&call->keys, range->key.data, range->key.size);
    buffer_append(&call->keys, range->range_end.data, range->range_end.size);
    range->key.data = call->keys.data;
    range->range_end.data = call->keys.data + range->key.size;
    return true;
}

/* Starts streaming a large Range response. The unary Range method has already waited for the read barrier, if one was
   needed. */
static void range_stream_on_large_message(struct etcd_stream *stream, struct bytes message)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    if (range_call_read_request(call, message)) open_range(call);
}

static void range_stream_on_lease_request(struct etcd_stream *stream, const void *request)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    call->lease = (uint64_t)((const Etcdserverpb__LeaseTimeToLiveRequest *)request)->id;
    etcd_stream_submit(
        stream, &(struct awaited_request){.wait = API_LEASE_TIME, .tag = TAG_LEASE, .lease_time.id = call->lease});
}

static void range_stream_on_stream_message(struct etcd_stream *stream, struct bytes message)
{
    struct range_call *call = CONTAINER_OF(stream, struct range_call, stream);
    struct range_request *range = &call->range;
    if (!range_call_read_request(call, message)) return;
    load_describe_range(stream->caller.load, range);
    if (range->order == RANGE_DESCENDING || (range->order == RANGE_ASCENDING && range->target != RANGE_BY_KEY)) {
        etcd_stream_finish(stream, GRPC_UNIMPLEMENTED, "RangeStream does not support custom sort orders");
    } else if (range_has_bounds(range)) {
        etcd_stream_finish(stream, GRPC_UNIMPLEMENTED, "RangeStream does not support revision filters");
    } else if (range->serializable && etcd_may_read_locally(stream->api, range->revision)) {
        open_range(call);
    } else {
        etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ, .tag = TAG_READ});
    }
}

const struct etcd_stream_kind etcd_range_stream = {.bytes = sizeof(struct range_call),
                                                   .ends = true,
                                                   .message = range_stream_on_stream_message,
                                                   .result = range_stream_on_result,
                                                   .drained = range_stream_on_drained,
                                                   .tick = range_stream_on_tick,
                                                   .close = range_stream_on_close};

const struct etcd_stream_kind etcd_large_range = {.bytes = sizeof(struct range_call),
                                                  .ends = true,
                                                  .message = range_stream_on_large_message,
                                                  .result = range_stream_on_result,
                                                  .drained = range_stream_on_drained,
                                                  .tick = range_stream_on_tick,
                                                  .close = range_stream_on_close};

const struct etcd_stream_kind etcd_large_lease = {.bytes = sizeof(struct range_call),
                                                  .ends = true,
                                                  .request = range_stream_on_lease_request,
                                                  .result = range_stream_on_result,
                                                  .drained = range_stream_on_drained,
                                                  .tick = range_stream_on_tick,
                                                  .close = range_stream_on_close};
