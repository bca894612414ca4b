/*
 * fuzz_kv_requests.c - compares the hand-written readers of Range, Put, DeleteRange and Txn requests with protobuf-c.
 * The first byte selects the type, and the rest is the message.
 *
 * If protobuf-c reads a message, we must read the same values. If it doesn't, we must reject the message as malformed,
 * unless is_read_leniently says why not.
 */
#include "api/etcd/kv_codec.h"
#include "base/check.h"
#include "base/protobuf_wire.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/*
 * Returns true if the message has a part that our readers skip, and protobuf-c doesn't: a known field with another wire
 * type, which etcd skips too; an operation that a later one in the same RequestOp replaces; or a transaction that is
 * nested too deeply, which is rejected for that reason.
 */
static bool is_read_leniently(const ProtobufCMessageDescriptor *type, struct bytes message, unsigned txn_depth)
{
    if (type == &etcdserverpb__txn_request__descriptor && ++txn_depth > TXN_DEPTH_MAX) return true;
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    unsigned known_count = 0;
    while (protobuf_next(&reader, &field)) {
        const ProtobufCFieldDescriptor *known =
            protobuf_c_message_descriptor_get_field(type, protobuf_field_number(&field));
        if (known == NULL) continue;
        bool has_length = known->type == PROTOBUF_C_TYPE_BYTES || known->type == PROTOBUF_C_TYPE_MESSAGE;
        if (protobuf_field_type(&field) != (has_length ? PROTOBUF_BYTES : PROTOBUF_VARINT)) return true;
        if (type == &etcdserverpb__request_op__descriptor && ++known_count > 1) return true;
        if (known->type == PROTOBUF_C_TYPE_MESSAGE && is_read_leniently(known->descriptor, field.bytes, txn_depth))
            return true;
    }
    return false;
}

static bool same(struct bytes ours, ProtobufCBinaryData theirs)
{
    return bytes_equal(ours, proto_bytes(theirs));
}

static void check_range(const struct range_request *ours, const Etcdserverpb__RangeRequest *theirs)
{
    CHECK(same(ours->key, theirs->key) && same(ours->range_end, theirs->range_end));
    CHECK(ours->limit == theirs->limit && ours->revision == theirs->revision);
    CHECK((int)ours->order == (int)theirs->sort_order && (int)ours->target == (int)theirs->sort_target);
    CHECK(ours->serializable == theirs->serializable);
    CHECK(ours->keys_only == theirs->keys_only && ours->count_only == theirs->count_only);
    CHECK(ours->mod_min == theirs->min_mod_revision && ours->mod_max == theirs->max_mod_revision);
    CHECK(ours->create_min == theirs->min_create_revision && ours->create_max == theirs->max_create_revision);
}

static void check_put(const struct put_request *ours, const Etcdserverpb__PutRequest *theirs)
{
    CHECK(same(ours->key, theirs->key) && same(ours->value, theirs->value));
    CHECK(ours->lease == (uint64_t)theirs->lease && ours->want_previous == theirs->prev_kv);
    CHECK(ours->keep_value == theirs->ignore_value && ours->keep_lease == theirs->ignore_lease);
}

static void check_delete(const struct delete_request *ours, const Etcdserverpb__DeleteRangeRequest *theirs)
{
    CHECK(same(ours->key, theirs->key) && same(ours->range_end, theirs->range_end));
    CHECK(ours->want_previous == theirs->prev_kv);
}

static void check_compare(const struct txn_compare *ours, const Etcdserverpb__Compare *theirs)
{
    static const Etcdserverpb__Compare__TargetUnionCase operands[] = {
        [COMPARE_VERSION] = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION,
        [COMPARE_CREATE] = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION,
        [COMPARE_MOD] = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION,
        [COMPARE_VALUE] = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE,
        [COMPARE_LEASE] = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE,
    };
    CHECK(same(ours->key, theirs->key) && same(ours->range_end, theirs->range_end));
    if ((unsigned)theirs->target > COMPARE_LEASE || (unsigned)theirs->result > COMPARE_NOT_EQUAL) {
        CHECK(ours->target == COMPARE_VERSION); /* kv_codec.c replaces it by one with the same outcome */
        return;
    }
    CHECK((int)ours->target == (int)theirs->target && (int)ours->result == (int)theirs->result);

    if (theirs->target_union_case != operands[ours->target]) {
        CHECK(ours->number == 0 && ours->value.size == 0);
    } else if (ours->target == COMPARE_VALUE) {
        CHECK(same(ours->value, theirs->value));
    } else {
        CHECK(ours->number == theirs->version); /* all numbers of the union have the same address */
    }
}

static void check_txn(const struct txn *ours, const Etcdserverpb__TxnRequest *theirs, unsigned depth);

static void check_op(const struct txn_op *ours, const Etcdserverpb__RequestOp *theirs, unsigned depth)
{
    CHECK((int)ours->kind == (int)theirs->request_case);
    if (ours->kind == TXN_RANGE) check_range(&ours->range, theirs->request_range);
    if (ours->kind == TXN_PUT) check_put(&ours->put, theirs->request_put);
    if (ours->kind == TXN_DELETE) check_delete(&ours->delete, theirs->request_delete_range);
    if (ours->kind == TXN_NESTED && depth < TXN_DEPTH_MAX) check_txn(&ours->nested, theirs->request_txn, depth + 1);
}

static void check_txn(const struct txn *ours, const Etcdserverpb__TxnRequest *theirs, unsigned depth)
{
    CHECK(ours->compare_count == theirs->n_compare);
    CHECK(ours->success_count == theirs->n_success && ours->failure_count == theirs->n_failure);
    for (uint32_t i = 0; i < ours->compare_count; i++) check_compare(&ours->compares[i], theirs->compare[i]);
    for (uint32_t i = 0; i < ours->success_count; i++) check_op(&ours->success[i], theirs->success[i], depth);
    for (uint32_t i = 0; i < ours->failure_count; i++) check_op(&ours->failure[i], theirs->failure[i], depth);
}

static enum etcd_error read_by_hand(struct bytes message, struct arena *arena, struct txn_op *out)
{
    if (out->kind == TXN_RANGE) return etcd_read_range(message, &out->range);
    if (out->kind == TXN_PUT) return etcd_read_put(message, &out->put);
    if (out->kind == TXN_DELETE) return etcd_read_delete(message, &out->delete);
    return etcd_read_txn(message, ETCD_TXN_OPS_MAX_HIGH, UINT32_MAX, arena, &out->nested);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* A longer message could have too many operations to be read. */
    if (size == 0 || size > ETCD_TXN_OPS_MAX_HIGH) return -1;
    struct bytes message = bytes_of(data + 1, size - 1);
    struct txn_op ours = {.kind = (enum txn_op_kind)(TXN_RANGE + data[0] % 4)};
    const ProtobufCMessageDescriptor *type =
        protobuf_c_message_descriptor_get_field(&etcdserverpb__request_op__descriptor, ours.kind)->descriptor;

    struct arena arena = {0};
    ProtobufCMessage *theirs;
    enum etcd_error error = read_by_hand(message, &arena, &ours);
    struct range_level level;
    if (ours.kind == TXN_RANGE && error == ETCD_ERROR_NONE && etcd_read_range_level(message, &level))
        CHECK(memmem(message.data, message.size, level.separator.data, level.separator.size) != NULL);
    if (protobuf_unpack(type, message, SIZE_MAX, &arena, &theirs, NULL) == PROTOBUF_OK) {
        CHECK(error != ETCD_ERROR_MALFORMED);
        if (ours.kind == TXN_RANGE) check_range(&ours.range, (const Etcdserverpb__RangeRequest *)theirs);
        if (ours.kind == TXN_PUT) check_put(&ours.put, (const Etcdserverpb__PutRequest *)theirs);
        if (ours.kind == TXN_DELETE) check_delete(&ours.delete, (const Etcdserverpb__DeleteRangeRequest *)theirs);
        if (ours.kind == TXN_NESTED) check_txn(&ours.nested, (const Etcdserverpb__TxnRequest *)theirs, 1);
    } else {
        CHECK(error == ETCD_ERROR_MALFORMED || is_read_leniently(type, message, 0));
    }
    arena_free(&arena);
    return 0;
}
