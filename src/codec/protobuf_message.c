#include "codec/protobuf_message.h"

#include "base/check.h"
#include "base/protobuf_wire.h"
#include "base/utf8.h"
#include "base/work.h"

/*
 * protobuf-c's memory overhead beyond the structs. While parsing, it keeps a record for each field: the first 16 on the
 * stack, the rest in slabs that double in size. It also keeps a record for each unknown field.
 */
#define SLAB_RECORD_BYTES 32u
#define SLAB_RECORDS_ON_STACK 16u

struct validator {
    size_t memory_bytes;
    size_t memory_bytes_max;
    bool allows_zero_bytes; /* strings may contain NUL bytes */
    struct buffer *problem;
};

static size_t arena_rounded_size(size_t size)
{
    return (size + ARENA_ALIGNMENT - 1) / ARENA_ALIGNMENT * ARENA_ALIGNMENT;
}

__attribute__((format(printf, 3, 4))) static enum protobuf_verdict
reject_protobuf(struct buffer *problem, enum protobuf_verdict verdict, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    if (problem != NULL) buffer_append_vformat(problem, format, arguments);
    va_end(arguments);
    return verdict;
}

/* Validates a field and accounts for its memory, excluding submessages. Returns an error message, or NULL. */
static const char *check_protobuf_field(struct validator *validator, const ProtobufCFieldDescriptor *field,
                                        const struct protobuf_field *read, bool again)
{
    bool repeated = protobuf_is_repeated(field);
    if (repeated && !again) validator->memory_bytes += ARENA_ALIGNMENT; /* worst-case alignment padding of the array */
    if (protobuf_field_type(read) == PROTOBUF_BYTES && repeated && protobuf_is_number(field)) {
        struct protobuf_reader packed = protobuf_reader_of(read->bytes);
        for (uint64_t n; protobuf_next_packed(&packed, &n);) validator->memory_bytes += protobuf_value_bytes(field);
        return packed.failed ? "has malformed packed numbers" : NULL;
    }
    if (protobuf_field_type(read) != (protobuf_is_number(field) ? PROTOBUF_VARINT : PROTOBUF_BYTES)) {
        return "has the wrong wire type";
    }
    if (repeated) validator->memory_bytes += protobuf_value_bytes(field);
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) return again && !repeated ? "occurs twice" : NULL;

    bool is_string = field->type == PROTOBUF_C_TYPE_STRING;
    validator->memory_bytes += arena_rounded_size(read->bytes.size + is_string);
    if (!is_string || read->bytes.size == 0) return NULL;
    if (!utf8_valid(read->bytes)) return "is not valid UTF-8";
    bool is_truncated = !validator->allows_zero_bytes && memchr(read->bytes.data, 0, read->bytes.size) != NULL;
    return is_truncated ? "contains a NUL byte" : NULL;
}

static enum protobuf_verdict check_protobuf_message(struct validator *validator, const ProtobufCMessageDescriptor *type,
                                                    struct bytes message, unsigned depth)
{
    struct buffer *problem = validator->problem;
    if (depth > PROTOBUF_DEPTH_MAX) {
        return reject_protobuf(problem, PROTOBUF_TOO_DEEP, "the message is nested deeper than %u levels",
                               PROTOBUF_DEPTH_MAX);
    }
    CHECK(type->n_fields <= 64);
    validator->memory_bytes += arena_rounded_size(type->sizeof_message);

    uint64_t seen = 0; /* one bit for each field of the type */
    size_t slab_records = SLAB_RECORDS_ON_STACK, free_records = slab_records;
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field read;
    while (validator->memory_bytes <= validator->memory_bytes_max && protobuf_next(&reader, &read)) {
        if (free_records == 0) {
            free_records = slab_records *= 2;
            validator->memory_bytes += slab_records * SLAB_RECORD_BYTES;
        }
        free_records--;
        const ProtobufCFieldDescriptor *field =
            protobuf_c_message_descriptor_get_field(type, protobuf_field_number(&read));
        if (field == NULL) {
            /* protobuf-c copies an unknown field: up to ten bytes of varint, plus any length-delimited content. */
            validator->memory_bytes += sizeof(ProtobufCMessageUnknownField) + arena_rounded_size(read.bytes.size + 16);
            continue;
        }

        uint64_t bit = (uint64_t)1 << (field - type->fields);
        const char *why = check_protobuf_field(validator, field, &read, (seen & bit) != 0);
        if (why != NULL)
            return reject_protobuf(problem, PROTOBUF_MALFORMED, "the field %s of a %s %s", field->name, type->name,
                                   why);
        seen |= bit;
        if (field->type != PROTOBUF_C_TYPE_MESSAGE) continue;
        enum protobuf_verdict verdict = check_protobuf_message(validator, field->descriptor, read.bytes, depth + 1);
        if (verdict != PROTOBUF_OK) return verdict;
    }
    if (reader.failed) return reject_protobuf(problem, PROTOBUF_MALFORMED, "malformed protobuf in a %s", type->name);
    if (validator->memory_bytes <= validator->memory_bytes_max) return PROTOBUF_OK;
    return reject_protobuf(problem, PROTOBUF_TOO_LARGE,
                           "the message has too many fields: it would take more than %zu bytes of memory",
                           validator->memory_bytes_max);
}

enum protobuf_verdict protobuf_check(const ProtobufCMessageDescriptor *type, struct bytes message,
                                     size_t memory_bytes_max, size_t *memory_bytes, struct buffer *problem)
{
    struct validator validator = {.memory_bytes_max = memory_bytes_max, .problem = problem};
    enum protobuf_verdict verdict = check_protobuf_message(&validator, type, message, 1);
    if (memory_bytes != NULL) *memory_bytes = validator.memory_bytes;
    return verdict;
}

bool protobuf_is_well_formed(const ProtobufCMessageDescriptor *type, struct bytes message, struct buffer *problem)
{
    struct validator validator = {.memory_bytes_max = SIZE_MAX, .allows_zero_bytes = true, .problem = problem};
    return check_protobuf_message(&validator, type, message, 1) == PROTOBUF_OK;
}

/* ---- unpacking and packing ---- */

static void *unpack_alloc(void *arena, size_t size)
{
    return arena_alloc(arena, size);
}

static void unpack_free(void *arena, void *memory)
{
    (void)arena;
    (void)memory;
}

enum protobuf_verdict protobuf_unpack(const ProtobufCMessageDescriptor *type, struct bytes message,
                                      size_t memory_bytes_max, struct arena *arena, ProtobufCMessage **out,
                                      struct buffer *problem)
{
    *out = NULL;
    work_add(message.size * WORK_PROTOBUF_BYTE);
    enum protobuf_verdict verdict = protobuf_check(type, message, memory_bytes_max, NULL, problem);
    if (verdict != PROTOBUF_OK) return verdict;
    ProtobufCAllocator allocator = {.alloc = unpack_alloc, .free = unpack_free, .allocator_data = arena};
    *out = protobuf_c_message_unpack(type, &allocator, message.size, message.data);
    /* Unpacking shouldn't fail: protobuf_check is stricter than protobuf-c, as fuzz_protobuf verifies. The input is
       untrusted, though, so return an error rather than assert. */
    return *out != NULL ? PROTOBUF_OK
                        : reject_protobuf(problem, PROTOBUF_MALFORMED, "malformed protobuf in a %s", type->name);
}

void protobuf_pack(const ProtobufCMessage *message, struct buffer *out)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    if (size == 0) return;
    buffer_reserve(out, size);
    size_t packed = protobuf_c_message_pack(message, out->data + out->size);
    CHECK(packed == size);
    out->size += size;
}
