/*
 * fuzz_kv_responses.c - compares the hand-written code for key-value responses and watch events with protobuf-c.
 *
 * The input is a source of choices. From them, each response is made twice: of the store's records, and of protobuf-c's
 * structs. Both encoders must write the same bytes. The hand-written readers of the load generator and of the archiver
 * must find the same values in them, and protobuf-c must find the same events in the archiver's records.
 */
#include "api/etcd/kv_codec.h"
#include "backup/archive/change_feed.h"
#include "base/check.h"
#include "client/generator_calls.h"
#include "codec/protobuf_message.h"
#include "http/grpc.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"

/* The most items in a list, and the most levels of transactions. */
#define LIST_MAX 4u
#define DEPTH_MAX 4u
#define RECORDS_MAX 2048u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct source {
    struct reader input; /* gives zeros after its end */
    struct arena arena;
    struct store_record *records[RECORDS_MAX];
    size_t record_count;
};

/* ---- choices ---- */

static uint8_t draw(struct source *source, unsigned count)
{
    return (uint8_t)(reader_u8(&source->input) % count);
}

/* Varints of all lengths are about equally likely. */
static uint64_t draw_number(struct source *source)
{
    unsigned bits = draw(source, 65);
    return bits == 0 ? 0 : reader_u64(&source->input) >> (64 - bits);
}

static struct bytes draw_bytes(struct source *source)
{
    size_t size = draw_number(source) % (STORE_KEY_BYTES_MAX / 2);
    uint8_t *data = arena_alloc(&source->arena, size);
    uint8_t first = draw(source, 256);
    for (size_t i = 0; i < size; i++) data[i] = (uint8_t)(first + i);
    return bytes_of(data, size);
}

static void *new_message(struct source *source, const ProtobufCMessageDescriptor *type)
{
    void *message = arena_alloc(&source->arena, type->sizeof_message);
    protobuf_c_message_init(type, message);
    return message;
}

static void *new_list(struct source *source, size_t item_bytes)
{
    return arena_alloc(&source->arena, LIST_MAX * item_bytes);
}

static Etcdserverpb__ResponseHeader *header_of(struct source *source, struct etcd_header ours)
{
    Etcdserverpb__ResponseHeader *header = new_message(source, &etcdserverpb__response_header__descriptor);
    header->cluster_id = ours.cluster_id;
    header->member_id = ours.member;
    header->revision = ours.revision;
    header->raft_term = ours.term;
    return header;
}

static struct etcd_header draw_header(struct source *source)
{
    struct etcd_header header = {.cluster_id = draw_number(source)};
    header.member = draw_number(source);
    header.revision = (store_revision)draw_number(source);
    header.term = draw_number(source);
    return header;
}

/* `revision` is above 0. */
static Mvccpb__KeyValue *draw_kv(struct source *source, store_revision revision, bool is_tombstone,
                                 const struct store_record **ours)
{
    Mvccpb__KeyValue *kv = new_message(source, &mvccpb__key_value__descriptor);
    kv->key = proto_binary(draw_bytes(source));
    kv->mod_revision = revision;
    if (!is_tombstone) {
        kv->create_revision = revision - (int64_t)(draw_number(source) % (uint64_t)revision);
        kv->version = (int64_t)(draw_number(source) % INT64_MAX) + 1;
        kv->value = proto_binary(draw_bytes(source));
        kv->lease = (int64_t)draw_number(source);
    }

    struct store_record_numbers numbers = {kv->create_revision, revision, kv->version, (uint64_t)kv->lease, 0};
    CHECK(source->record_count < RECORDS_MAX);
    *ours = source->records[source->record_count++] =
        store_record_alloc(proto_bytes(kv->key), proto_bytes(kv->value), &numbers);
    return kv;
}

static store_revision draw_revision(struct source *source)
{
    return (store_revision)(draw_number(source) % ARCHIVE_REVISION_MAX) + 1;
}

static void check_bytes(struct bytes ours, const ProtobufCMessage *theirs)
{
    struct buffer packed = {0};
    protobuf_pack(theirs, &packed);
    CHECK(bytes_equal(ours, buffer_bytes(&packed)));
    buffer_free(&packed);
}

/* ---- responses to Range, Put, DeleteRange and Txn ---- */

static Mvccpb__KeyValue **draw_kvs(struct source *source, uint32_t count_max, struct txn_response *ours)
{
    Mvccpb__KeyValue **kvs = new_list(source, sizeof kvs[0]);
    ours->records = new_list(source, sizeof ours->records[0]);
    ours->record_count = draw(source, count_max + 1);
    for (uint32_t i = 0; i < ours->record_count; i++) {
        kvs[i] = draw_kv(source, draw_revision(source), false, &ours->records[i]);
        if (ours->keys_only) kvs[i]->value.len = 0;
    }
    return kvs;
}

static ProtobufCMessage *draw_response(struct source *source, struct etcd_header header, unsigned depth,
                                       struct txn_response *ours);

static enum txn_op_kind draw_kind(struct source *source, unsigned depth)
{
    return (enum txn_op_kind)(TXN_RANGE + draw(source, depth < DEPTH_MAX ? 4 : 3));
}

static Etcdserverpb__ResponseOp *draw_op(struct source *source, unsigned depth, struct txn_response *ours)
{
    *ours = (struct txn_response){.kind = draw_kind(source, depth)};
    ours->revision = draw_revision(source);
    struct etcd_header header = {.revision = ours->kind == TXN_NESTED ? 0 : ours->revision};
    Etcdserverpb__ResponseOp *op = new_message(source, &etcdserverpb__response_op__descriptor);
    op->response_case = (Etcdserverpb__ResponseOp__ResponseCase)ours->kind;
    op->response_range = (void *)draw_response(source, header, depth, ours); /* a union of pointers */
    return op;
}

/* `ours` has only its kind and revision so far. */
static ProtobufCMessage *draw_response(struct source *source, struct etcd_header header, unsigned depth,
                                       struct txn_response *ours)
{
    if (ours->kind == TXN_RANGE) {
        Etcdserverpb__RangeResponse *range = new_message(source, &etcdserverpb__range_response__descriptor);
        range->header = header_of(source, header);
        range->more = ours->more = draw(source, 2);
        range->count = (int64_t)(ours->count = draw_number(source));
        ours->keys_only = draw(source, 2);
        range->kvs = draw_kvs(source, LIST_MAX, ours);
        range->n_kvs = ours->record_count;
        return &range->base;
    }
    if (ours->kind == TXN_PUT) {
        Etcdserverpb__PutResponse *put = new_message(source, &etcdserverpb__put_response__descriptor);
        put->header = header_of(source, header);
        Mvccpb__KeyValue **previous = draw_kvs(source, 1, ours);
        if (ours->record_count > 0) put->prev_kv = previous[0];
        return &put->base;
    }
    if (ours->kind == TXN_DELETE) {
        Etcdserverpb__DeleteRangeResponse *delete =
            new_message(source, &etcdserverpb__delete_range_response__descriptor);
        delete->header = header_of(source, header);
        delete->deleted = (int64_t)(ours->count = draw_number(source));
        delete->prev_kvs = draw_kvs(source, LIST_MAX, ours);
        delete->n_prev_kvs = ours->record_count;
        return &delete->base;
    }
    Etcdserverpb__TxnResponse *txn = new_message(source, &etcdserverpb__txn_response__descriptor);
    txn->header = header_of(source, header);
    txn->succeeded = ours->succeeded = draw(source, 2);
    txn->n_responses = ours->response_count = draw(source, LIST_MAX + 1);
    txn->responses = new_list(source, sizeof txn->responses[0]);
    ours->responses = new_list(source, sizeof ours->responses[0]);
    for (size_t i = 0; i < txn->n_responses; i++) txn->responses[i] = draw_op(source, depth + 1, &ours->responses[i]);
    return &txn->base;
}

/* What the load generator has read. */
struct generator_results {
    struct generator_response items[LIST_MAX + 2];
    size_t count;
};

static void collect(void *user, struct generator_caller *caller, const struct generator_response *result)
{
    (void)caller;
    struct generator_results *results = user;
    CHECK(results->count < ARRAY_COUNT(results->items));
    results->items[results->count++] = *result;
}

static struct generator_results read_as_generator(enum client_method method, struct bytes response)
{
    struct generator_results results = {.count = 0};
    generator_caller_handle_response(&(struct generator_caller){.method = method}, response, collect, &results);
    return results;
}

/* The load generator requests one key. If the response has several, it reads the last one. */
static const Mvccpb__KeyValue *last_kv(const Etcdserverpb__RangeResponse *range)
{
    return range->n_kvs > 0 ? range->kvs[range->n_kvs - 1] : NULL;
}

static void check_generator(enum txn_op_kind kind, struct bytes response, const void *theirs)
{
    if (kind == TXN_PUT) {
        const Etcdserverpb__PutResponse *put = theirs;
        CHECK(read_as_generator(ETCD_PUT, response).items[0].revision == (uint64_t)put->header->revision);
    } else if (kind == TXN_RANGE) {
        const Mvccpb__KeyValue *kv = last_kv(theirs);
        struct bytes value = read_as_generator(ETCD_RANGE, response).items[0].value;
        CHECK(kv == NULL ? value.data == NULL : value.data != NULL && bytes_equal(value, proto_bytes(kv->value)));
    } else if (kind == TXN_NESTED) {
        const Etcdserverpb__TxnResponse *txn = theirs;
        const Etcdserverpb__ResponseOp *op = txn->n_responses > 0 ? txn->responses[txn->n_responses - 1] : NULL;
        bool has_range = op != NULL && op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
        const Mvccpb__KeyValue *kv = has_range ? last_kv(op->response_range) : NULL;
        int64_t revision = txn->succeeded ? txn->header->revision : kv != NULL ? kv->mod_revision : 0;
        struct generator_response result = read_as_generator(ETCD_TXN, response).items[0];
        CHECK(result.updated == txn->succeeded && result.revision == (uint64_t)revision);
    }
}

static void check_response(struct source *source)
{
    struct txn_response ours = {.kind = draw_kind(source, 1)};
    struct etcd_header header = draw_header(source);
    ProtobufCMessage *theirs = draw_response(source, header, 1, &ours);

    struct buffer out = {0}, part = {0};
    etcd_append_response(&out, &header, &ours);
    check_bytes(buffer_bytes(&out), theirs);
    check_generator(ours.kind, buffer_bytes(&out), theirs);

    if (ours.kind == TXN_RANGE) {
        Etcdserverpb__RangeStreamResponse stream = ETCDSERVERPB__RANGE_STREAM_RESPONSE__INIT;
        stream.range_response = (Etcdserverpb__RangeResponse *)theirs;
        etcd_append_range_part_head(&part, out.size);
        buffer_append(&part, out.data, out.size);
        check_bytes(buffer_bytes(&part), &stream.base);
    }
    buffer_free(&out);
    buffer_free(&part);
}

/* ---- events ---- */

static void check_change(const struct archive_change *ours, const Mvccpb__Event *theirs)
{
    const Mvccpb__KeyValue *kv = theirs->kv;
    CHECK(ours->is_deletion == (theirs->type == MVCCPB__EVENT__EVENT_TYPE__DELETE));
    CHECK(bytes_equal(ours->key, proto_bytes(kv->key)) && bytes_equal(ours->value, proto_bytes(kv->value)));
    CHECK(ours->revision == (uint64_t)kv->mod_revision && ours->create_revision == (uint64_t)kv->create_revision);
    CHECK(ours->version == (uint64_t)kv->version && ours->lease == (uint64_t)kv->lease);
}

/* Both readers must find the events of `response` in the records, and the lease and the nonce that are added here. */
static void check_records(struct source *source, struct buffer *records, const Etcdserverpb__WatchResponse *response)
{
    uint64_t lease = draw_number(source) | 1, ttl_s = draw(source, 256) + 1u, nonce = draw_number(source);
    change_append_lease(records, lease, ttl_s);
    change_append_nonce(records, nonce);
    ProtobufCMessage *unpacked;
    CHECK(protobuf_unpack(&coracle__change_records__descriptor, buffer_bytes(records), SIZE_MAX, &source->arena,
                          &unpacked, NULL) == PROTOBUF_OK);
    const Coracle__ChangeRecords *theirs = (const Coracle__ChangeRecords *)unpacked;
    CHECK(theirs->n_events == response->n_events && theirs->n_times == (response->n_events > 0));
    CHECK(theirs->n_leases == 1 && theirs->leases[0]->id == lease && theirs->leases[0]->ttl_s == ttl_s);
    CHECK(theirs->nonce == nonce);

    struct reader reader = reader_of(buffer_bytes(records));
    struct archive_change change = {0};
    for (size_t i = 0; i < theirs->n_events; i++) {
        CHECK(change_next(&reader, &change));
        check_change(&change, theirs->events[i]);
        check_change(&change, response->events[i]);
        CHECK(change.after_ms == theirs->times[0]->after_ms && change.seen_ms == theirs->times[0]->seen_ms);
    }
    uint64_t read_lease, read_ttl_s;
    CHECK(change_next_lease(&reader, &read_lease, &read_ttl_s) && read_lease == lease && read_ttl_s == ttl_s);
    CHECK(!change_next(&reader, &change) && !reader.failed);
}

static void check_archiver(struct source *source, store_revision revision_before,
                           const Etcdserverpb__WatchResponse *response)
{
    bool has_empty_key = false;
    for (size_t i = 0; i < response->n_events; i++) has_empty_key |= response->events[i]->kv->key.len == 0;
    struct archive_position position = {.cluster_id = response->header->cluster_id,
                                        .revision = (uint64_t)revision_before};
    position.complete_until_ms = draw_number(source) / 2;
    struct change_feed feed = {.limits.revision_bytes = SIZE_MAX};
    change_feed_reset(&feed, FEED_RESUME, &position);

    struct buffer packed = {0};
    protobuf_pack(&response->base, &packed);
    enum feed_outcome outcome = change_feed_handle_response(&feed, buffer_bytes(&packed), draw_number(source) / 2);
    if (has_empty_key) {
        CHECK(outcome == FEED_WATCH_MALFORMED);
    } else if (response->compact_revision != 0) {
        CHECK(outcome == FEED_WATCH_ENDS && feed.status.state == FEED_COMPACTED);
    } else if (response->canceled) {
        CHECK(outcome == FEED_WATCH_REJECTED);
    } else {
        CHECK(outcome == FEED_WATCH_CONTINUES);
        /* The last revision of a fragment may continue in the next one, so it has no records yet. */
        Etcdserverpb__WatchResponse complete = *response;
        while (response->fragment && complete.n_events > 0 &&
               complete.events[complete.n_events - 1]->kv->mod_revision ==
                   response->events[response->n_events - 1]->kv->mod_revision) {
            complete.n_events--;
        }
        check_records(source, &feed.records, &complete);
    }
    buffer_free(&packed);
    change_feed_free(&feed);
}

static void check_generator_watcher(const Etcdserverpb__WatchResponse *response)
{
    struct buffer packed = {0};
    protobuf_pack(&response->base, &packed);
    struct generator_results results = read_as_generator(ETCD_WATCH, buffer_bytes(&packed));
    const struct generator_response *next = results.items;
    CHECK(results.count == (size_t)(response->created + response->canceled) + response->n_events);
    if (response->created) CHECK(next++->created);
    if (response->canceled) CHECK(next++->status == GRPC_CANCELLED);
    for (size_t i = 0; i < response->n_events; i++)
        CHECK(bytes_equal(next[i].value, proto_bytes(response->events[i]->kv->value)));
    buffer_free(&packed);
}

static void check_watch_response(struct source *source)
{
    struct etcd_header header = draw_header(source);
    Etcdserverpb__WatchResponse theirs = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    theirs.header = header_of(source, header);
    theirs.watch_id = (int64_t)draw_number(source);
    theirs.fragment = draw(source, 2);
    theirs.n_events = draw(source, LIST_MAX + 1);
    theirs.events = new_list(source, sizeof theirs.events[0]);

    struct buffer head = {0}, events = {0}, out = {0};
    store_revision revision_before = draw_revision(source), revision = revision_before;
    for (size_t i = 0; i < theirs.n_events; i++) {
        const struct store_record *record, *previous = NULL;
        Mvccpb__Event *event = theirs.events[i] = new_message(source, &mvccpb__event__descriptor);
        bool is_deletion = draw(source, 2);
        revision += i == 0 ? 1 : draw(source, 2);
        event->type = is_deletion ? MVCCPB__EVENT__EVENT_TYPE__DELETE : MVCCPB__EVENT__EVENT_TYPE__PUT;
        event->kv = draw_kv(source, revision, is_deletion, &record);
        if (draw(source, 2)) event->prev_kv = draw_kv(source, draw_revision(source), false, &previous);
        size_t size_before = events.size;
        etcd_append_event(&events, record, previous);
        CHECK(events.size - size_before == etcd_event_size(record, previous));
    }
    etcd_append_header(&head, &header);
    etcd_append_watch_response(&out, buffer_bytes(&head), theirs.watch_id, theirs.fragment, buffer_bytes(&events));
    check_bytes(buffer_bytes(&out), &theirs.base);
    buffer_free(&head);
    buffer_free(&events);
    buffer_free(&out);

    /* The readers get these fields, too. The server leaves them to protobuf-c. */
    theirs.created = draw(source, 2);
    theirs.canceled = draw(source, 4) == 1;
    if (theirs.canceled) theirs.compact_revision = (int64_t)draw_number(source);
    check_generator_watcher(&theirs);
    check_archiver(source, revision_before, &theirs);
}

/* An event in a change file may be any bytes. If both readers accept it, they must agree. */
static void check_any_event(struct bytes event, struct arena *arena)
{
    struct archive_change ours = {0};
    ProtobufCMessage *theirs;
    if (!change_read_event(event, &ours)) return;
    if (protobuf_unpack(&mvccpb__event__descriptor, event, SIZE_MAX, arena, &theirs, NULL) != PROTOBUF_OK) return;
    check_change(&ours, (const Mvccpb__Event *)theirs);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct source source = {.input = reader_of(bytes_of(data, size))};
    switch (draw(&source, 3)) {
    case 0:
        check_response(&source);
        break;
    case 1:
        check_watch_response(&source);
        break;
    default:
        check_any_event(reader_bytes(&source.input, reader_left(&source.input)), &source.arena);
        break;
    }
    for (size_t i = 0; i < source.record_count; i++) store_record_unref(source.records[i]);
    arena_free(&source.arena);
    return 0;
}
