/*
 * fuzz_protobuf.c - reads any bytes as a message of the etcd v3 interface. The first byte selects the type.
 *
 * If the check accepts a message, it must unpack, without using more memory than the check predicted. Packed again, it
 * must have the same meaning. base/protobuf_wire.h must split any bytes into the same fields as protobuf-c does.
 */
#include "base/check.h"
#include "base/protobuf_wire.h"
#include "codec/protobuf_message.h"
#include "test/unit/etcd_messages.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_fields(struct bytes message)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    const uint8_t *before = reader.at;
    while (protobuf_next(&reader, &field)) {
        CHECK(reader.at > before);
        CHECK(protobuf_field_number(&field) >= 1 && protobuf_field_number(&field) <= PROTOBUF_FIELD_NUMBER_MAX);
        CHECK(field.bytes.size == 0 || field.bytes.data + field.bytes.size == reader.at);
        before = reader.at;
    }
    CHECK(reader.at == reader.end);
}

/* Returns true if the varint at `at` has five bytes or more. */
static bool is_long(const uint8_t *at)
{
    return at[0] >= 0x80 && at[1] >= 0x80 && at[2] >= 0x80 && at[3] >= 0x80;
}

static void check_field(const struct protobuf_field *ours, const ProtobufCMessageUnknownField *theirs)
{
    CHECK(protobuf_field_number(ours) == theirs->tag && (int)protobuf_field_type(ours) == (int)theirs->wire_type);
    if (protobuf_field_type(ours) == PROTOBUF_BYTES) {
        size_t length_bytes = 1;
        while (theirs->data[length_bytes - 1] >= 0x80) length_bytes++;
        CHECK(bytes_equal(ours->bytes, bytes_of(theirs->data + length_bytes, theirs->len - length_bytes)));
    }
}

/* A type without fields makes protobuf-c keep each field as an unknown one. It also accepts the field number 0, and
   drops bits that don't fit into a tag, a length or a number. We reject all of that. */
static void compare_fields(struct bytes message)
{
    ProtobufCMessage *theirs =
        protobuf_c_message_unpack(&etcdserverpb__status_request__descriptor, NULL, message.size, message.data);
    if (theirs == NULL) {
        CHECK(!protobuf_is_valid(message));
        return;
    }
    struct protobuf_reader reader = protobuf_reader_of(message);
    for (unsigned i = 0; i < theirs->n_unknown_fields; i++) {
        const ProtobufCMessageUnknownField *field = &theirs->unknown_fields[i];
        const uint8_t *tag = reader.at;
        struct protobuf_field ours;
        if (!protobuf_next(&reader, &ours)) {
            bool may_overflow = field->wire_type == PROTOBUF_C_WIRE_TYPE_VARINT
                                    ? field->len == PROTOBUF_VARINT_BYTES_MAX
                                    : field->wire_type == PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED && is_long(field->data);
            CHECK(reader.failed && (field->tag == 0 || is_long(tag) || may_overflow));
            break;
        }
        check_field(&ours, field);
    }
    CHECK(reader.at == reader.end);
    protobuf_c_message_free_unpacked(theirs, NULL);
}

static enum protobuf_verdict unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena,
                                    ProtobufCMessage **out)
{
    struct buffer problem = {0};
    size_t memory_bytes;
    enum protobuf_verdict verdict = protobuf_check(type, message, PROTOBUF_MEMORY_BYTES_MAX, &memory_bytes, &problem);
    CHECK((problem.size == 0) == (verdict == PROTOBUF_OK));
    CHECK(protobuf_unpack(type, message, PROTOBUF_MEMORY_BYTES_MAX, arena, out, NULL) == verdict);
    CHECK(arena->used_bytes <= (verdict == PROTOBUF_OK ? memory_bytes : 0));
    buffer_free(&problem);
    return verdict;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    const ProtobufCMessageDescriptor *type = etcd_message(data[0]);
    if (type == NULL) return -1;
    struct bytes message = bytes_of(data + 1, size - 1);
    read_fields(message);
    compare_fields(message);

    struct arena arena = {0}, again_arena = {0};
    struct buffer packed = {0}, packed_again = {0};
    ProtobufCMessage *unpacked, *again;
    if (unpack(type, message, &arena, &unpacked) == PROTOBUF_OK) {
        protobuf_pack(unpacked, &packed);
        CHECK(unpack(type, buffer_bytes(&packed), &again_arena, &again) == PROTOBUF_OK);
        protobuf_pack(again, &packed_again);
        CHECK(bytes_equal(buffer_bytes(&packed), buffer_bytes(&packed_again)));
    }
    buffer_free(&packed);
    buffer_free(&packed_again);
    arena_free(&arena);
    arena_free(&again_arena);
    return 0;
}
