/*
 * Hash and HashKV: a CRC-32C of all keys at one revision, which is the same on all members. The hash of an empty store
 * isn't 0, because clients treat 0 as a missing hash.
 *
 * A view (kv/kv.h) keeps the revision readable. The keys are hashed in steps, so that other clients aren't delayed.
 */
#include "api/etcd/stream.h"
#include "base/crc32c.h"
#include "base/work.h"
#include "codec/protobuf_message.h"
#include "proto/etcd/rpc.pb-c.h"

/* A step hashes at most HASH_BATCHES_PER_STEP batches of HASH_BATCH_RECORDS keys, and stops once it has reached
   HASH_STEP_BYTES. */
#define HASH_BATCHES_PER_STEP 16u
#define HASH_BATCH_RECORDS 256u
#define HASH_STEP_BYTES (1024u * 1024)
/* The initial value of the hash. */
#define HASH_OF_NOTHING 0x6b6579u

struct hash_call {
    struct etcd_stream stream;
    struct etcd_header header;
    Etcdserverpb__HashKVResponse response; /* without its last two fields, it is a HashResponse */
    struct kv_view view;
    struct store_cursor cursor;
    bool is_open;                                           /* the view and the cursor are open */
    const struct store_record *records[HASH_BATCH_RECORDS]; /* the next records from the cursor */
    size_t at, record_count;
    uint32_t hash;
};

static size_t hash_record(struct hash_call *call, const struct store_record *record)
{
    uint64_t numbers[] = {(uint64_t)store_record_create_revision(record), (uint64_t)record->mod_revision,
                          (uint64_t)store_record_version(record), store_record_lease(record), record->key_bytes};
    size_t bytes = record->key_bytes + record->value_bytes;
    call->hash = crc32c(call->hash, numbers, sizeof numbers);
    call->hash = crc32c(call->hash, store_record_key(record).data, bytes);
    work_add_key_visits(1);
    work_add_bytes(2 * bytes);
    return bytes;
}

/* Runs one step. Returns true once all records are hashed. */
static bool hash_next_batch(struct hash_call *call, const struct store *store)
{
    size_t bytes = 0;
    for (unsigned i = 0; i < HASH_BATCHES_PER_STEP && bytes < HASH_STEP_BYTES; i++) {
        if (call->at == call->record_count) {
            if (call->cursor.done) return true;
            call->record_count = store_cursor_next(store, &call->cursor, call->records, HASH_BATCH_RECORDS);
            call->at = 0;
        }
        while (call->at < call->record_count && bytes < HASH_STEP_BYTES)
            bytes += hash_record(call, call->records[call->at++]);
    }
    return call->cursor.done && call->at == call->record_count;
}

/* Closes the view before responding, so that a slow client doesn't block compaction. */
static void close_view(struct hash_call *call)
{
    if (!call->is_open) return;
    call->is_open = false;
    store_cursor_close(&call->cursor);
    kv_view_close(call->stream.api->kv, &call->view);
}

static void continue_hash(struct hash_call *call)
{
    struct etcd_stream *stream = &call->stream;
    const struct store *store = kv_view_store(stream->api->kv, &call->view);
    if (store == NULL) {
        close_view(call);
        etcd_stream_fail(stream, ETCD_ERROR_COMPACTED);
    } else if (!hash_next_batch(call, store)) {
        etcd_stream_submit(stream, &(struct awaited_request){.wait = API_YIELD});
    } else {
        close_view(call);
        struct buffer *out = etcd_stream_begin(stream);
        etcd_append_header(out, &call->header);
        call->response.hash = call->hash;
        protobuf_pack(&call->response.base, out);
        etcd_stream_sent(stream);
        etcd_stream_finish(stream, GRPC_OK, "");
    }
}

static void begin_hash(struct hash_call *call, store_revision requested)
{
    struct etcd_stream *stream = &call->stream;
    struct kv *kv = stream->api->kv;
    const struct store *store = kv_store(kv);
    store_revision compacted = store_compacted_revision(store), current = store_current_revision(store);
    if (requested > 0 && requested < compacted) {
        etcd_stream_fail(stream, ETCD_ERROR_COMPACTED);
        return;
    }
    if (requested > current) {
        etcd_stream_fail(stream, ETCD_ERROR_FUTURE_REVISION);
        return;
    }
    call->header = etcd_header_now(stream->api);
    call->hash = HASH_OF_NOTHING;
    etcdserverpb__hash_kvresponse__init(&call->response);
    if (stream->kind == &etcd_hash_kv) {
        call->response.compact_revision = compacted > 0 ? compacted : -1;
        /* As in etcd, a revision below 0 is returned unchanged. */
        call->response.hash_revision = requested == 0 ? current : requested;
    }
    store_revision revision = requested > 0 ? requested : current;
    kv_view_open(kv, revision, &call->view);
    store_cursor_open(&call->cursor, bytes_of(NULL, 0), bytes_of(NULL, 0), revision);
    call->is_open = true;
    continue_hash(call);
}

static void hash_on_request(struct etcd_stream *stream, const void *request)
{
    bool names_one = stream->kind == &etcd_hash_kv;
    begin_hash(CONTAINER_OF(stream, struct hash_call, stream),
               names_one ? ((const Etcdserverpb__HashKVRequest *)request)->revision : 0);
}

static void hash_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    (void)result; /* API_YIELD can't fail */
    continue_hash(CONTAINER_OF(stream, struct hash_call, stream));
}

static void hash_on_close(struct etcd_stream *stream)
{
    close_view(CONTAINER_OF(stream, struct hash_call, stream));
}

const struct etcd_stream_kind etcd_hash = {.bytes = sizeof(struct hash_call),
                                           .ends = true,
                                           .request = hash_on_request,
                                           .result = hash_on_result,
                                           .close = hash_on_close};

const struct etcd_stream_kind etcd_hash_kv = {.bytes = sizeof(struct hash_call),
                                              .ends = true,
                                              .request = hash_on_request,
                                              .result = hash_on_result,
                                              .close = hash_on_close};
