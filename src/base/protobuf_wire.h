/*
 * protobuf_wire.h - a hand-written protobuf wire codec for the hot path: key-value requests, responses and events, and
 * log replication. Everything else uses protobuf-c. test/unit/layers lists the files that may include this header.
 *
 * To decode a message, loop over its fields. Nothing is allocated: bytes are views into the message. Unknown fields,
 * and known fields with the wrong wire type, match no case and are skipped, as the format requires:
 *
 *     struct protobuf_reader reader = protobuf_reader_of(message);
 *     struct protobuf_field field;
 *     while (protobuf_next(&reader, &field)) {
 *         switch (field.tag) {
 *         case PROTOBUF_TAG(1, PROTOBUF_BYTES): key = field.bytes; break;
 *         case PROTOBUF_TAG(3, PROTOBUF_VARINT): lease = (int64_t)field.value; break;
 *         }
 *     }
 *     if (reader.failed) ...
 *
 * If a singular field is repeated, the last value wins. Groups, which proto3 doesn't have, are treated as malformed.
 *
 * Encoding takes two passes. First compute the message's length with protobuf_size_*, so that the length prefix can be
 * written first and nothing has to move. Then write the same fields with protobuf_put_*, which write to a pointer
 * without bounds checks and return the new end. protobuf_append_* do both for a buffer. Default values (0, empty) are
 * omitted, as in proto3. Use the _present variants for elements of a repeated field and members of a oneof, which are
 * always written.
 *
 * Cast int64 and enum values from int64_t to uint64_t. A negative value takes ten bytes.
 *
 * Source: protobuf.dev, 'Encoding'.
 */
#ifndef CORACLE_BASE_PROTOBUF_WIRE_H
#define CORACLE_BASE_PROTOBUF_WIRE_H

#include "base/bytes.h"

enum protobuf_wire_type {
    PROTOBUF_VARINT = 0,
    PROTOBUF_FIXED64 = 1,
    PROTOBUF_BYTES = 2, /* length-delimited: bytes, strings, submessages, packed numbers */
    PROTOBUF_FIXED32 = 5,
};

#define PROTOBUF_TAG(number, wire_type) ((uint32_t)(number) << 3 | (uint32_t)(wire_type))
#define PROTOBUF_VARINT_BYTES_MAX 10u
#define PROTOBUF_FIELD_NUMBER_MAX 0x1fffffffu

/* ---- reading ---- */

struct protobuf_reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed; /* the message is malformed, and protobuf_next has returned false */
};

struct protobuf_field {
    uint32_t tag;
    uint64_t value;     /* the value of a varint or a fixed-size number; else 0 */
    struct bytes bytes; /* the contents of PROTOBUF_BYTES; else empty */
};

static inline struct protobuf_reader protobuf_reader_of(struct bytes message)
{
    /* `data` may be NULL for an empty message, and pointer arithmetic on NULL is undefined. */
    const uint8_t *end = message.size == 0 ? message.data : message.data + message.size;
    return (struct protobuf_reader){.at = message.data, .end = end};
}

static inline uint32_t protobuf_field_number(const struct protobuf_field *field)
{
    return field->tag >> 3;
}

static inline enum protobuf_wire_type protobuf_field_type(const struct protobuf_field *field)
{
    return (enum protobuf_wire_type)(field->tag & 7);
}

/* Reads the next field. Returns false at the end of the message and on failure. */
bool protobuf_next(struct protobuf_reader *reader, struct protobuf_field *out);

/* Look up one field of a small message. These functions return the field's last value, or 0 or empty bytes if it is
   absent. They stop silently at malformed input; call protobuf_is_valid first if that matters. */
uint64_t protobuf_number_in(struct bytes message, uint32_t field_number);
struct bytes protobuf_bytes_in(struct bytes message, uint32_t field_number);
bool protobuf_is_valid(struct bytes message);

/* Reads the next varint of a packed field. Returns false at the end of the field and on failure. */
bool protobuf_next_packed(struct protobuf_reader *reader, uint64_t *out);

/* ---- sizes ---- */

static inline size_t protobuf_varint_bytes(uint64_t value)
{
    /* Each byte holds seven bits. For 1 to 64 bits, this formula equals ceil(bits / 7) and avoids a division. */
    unsigned bits = 64 - (unsigned)__builtin_clzll(value | 1);
    return (bits * 9 + 64) / 64;
}

static inline size_t protobuf_size_number_present(uint32_t number, uint64_t value)
{
    return protobuf_varint_bytes((uint64_t)number << 3) + protobuf_varint_bytes(value);
}

static inline size_t protobuf_size_number(uint32_t number, uint64_t value)
{
    return value == 0 ? 0 : protobuf_size_number_present(number, value);
}

/* Returns the encoded size of a length-delimited field with `size` bytes of content, including its tag and length. */
static inline size_t protobuf_size_message(uint32_t number, size_t size)
{
    return protobuf_varint_bytes((uint64_t)number << 3) + protobuf_varint_bytes(size) + size;
}

static inline size_t protobuf_size_bytes(uint32_t number, size_t size)
{
    return size == 0 ? 0 : protobuf_size_message(number, size);
}

/* ---- writing ---- */

static inline uint8_t *protobuf_put_varint(uint8_t *at, uint64_t value)
{
    while (value >= 0x80) {
        *at++ = (uint8_t)(value | 0x80);
        value >>= 7;
    }
    *at++ = (uint8_t)value;
    return at;
}

static inline uint8_t *protobuf_put_number_present(uint8_t *at, uint32_t number, uint64_t value)
{
    at = protobuf_put_varint(at, PROTOBUF_TAG(number, PROTOBUF_VARINT));
    return protobuf_put_varint(at, value);
}

static inline uint8_t *protobuf_put_number(uint8_t *at, uint32_t number, uint64_t value)
{
    return value == 0 ? at : protobuf_put_number_present(at, number, value);
}

/* Writes the tag and length of a submessage. The caller writes its `size` bytes next. */
static inline uint8_t *protobuf_put_message_header(uint8_t *at, uint32_t number, size_t size)
{
    at = protobuf_put_varint(at, PROTOBUF_TAG(number, PROTOBUF_BYTES));
    return protobuf_put_varint(at, size);
}

static inline uint8_t *protobuf_put_bytes_present(uint8_t *at, uint32_t number, struct bytes bytes)
{
    at = protobuf_put_message_header(at, number, bytes.size);
    if (bytes.size > 0) memcpy(at, bytes.data, bytes.size);
    return at + bytes.size;
}

static inline uint8_t *protobuf_put_bytes(uint8_t *at, uint32_t number, struct bytes bytes)
{
    return bytes.size == 0 ? at : protobuf_put_bytes_present(at, number, bytes);
}

void protobuf_append_number(struct buffer *out, uint32_t number, uint64_t value);
void protobuf_append_number_present(struct buffer *out, uint32_t number, uint64_t value);
void protobuf_append_bytes(struct buffer *out, uint32_t number, struct bytes bytes);
void protobuf_append_bytes_present(struct buffer *out, uint32_t number, struct bytes bytes);
void protobuf_append_message_header(struct buffer *out, uint32_t number, size_t size);

#endif
