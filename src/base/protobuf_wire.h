/*
 * protobuf_wire.h - reads and writes protobuf's wire format by hand, for the hot path: key-value requests, responses
 * and events, and log replication. Everything else uses protobuf-c. test/unit/layers lists the files that may include this.
 *
 * The caller reads a message in a loop over its fields. Nothing is allocated: bytes are views into the message. A field
 * is skipped if the caller's switch has no case for it. So is a known field with another wire type, as the format
 * demands:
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
 * If a singular field comes twice, its last value counts. Groups, which proto3 doesn't have, are malformed here.
 *
 * The caller writes a message in two steps. First it adds up the message's length with protobuf_size_*, so that the
 * head can be written first and nothing is moved. Then it writes the same fields with protobuf_put_*, which write at a
 * pointer without checks, and return the end of what they wrote. protobuf_append_* do both for a buffer. All but the
 * _present functions leave out a default (0, empty), as proto3 does. Use the _present ones for the members of a
 * repeated field or of a oneof, which are always written.
 *
 * Cast int64 and enum values from int64_t to uint64_t. A negative one takes ten bytes.
 *
 * Source: protobuf.dev, 'Encoding'.
 */
#ifndef CORACLE_BASE_PROTOBUF_WIRE_H
#define CORACLE_BASE_PROTOBUF_WIRE_H

#include "base/bytes.h"

enum protobuf_wire_type {
    PROTOBUF_VARINT = 0,
    PROTOBUF_FIXED64 = 1,
    PROTOBUF_BYTES = 2, /* bytes, strings, submessages and packed numbers, after their length */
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
    /* An empty message may have NULL for `data`, and nothing may be added to NULL. */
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

/* For small messages of which few fields matter. These return the last value of a field, or 0 or no bytes if it isn't
   there. They ignore what follows malformed bytes, so the caller checks the message first if that matters. */
uint64_t protobuf_number_in(struct bytes message, uint32_t field_number);
struct bytes protobuf_bytes_in(struct bytes message, uint32_t field_number);
bool protobuf_is_valid(struct bytes message);

/* Reads the next varint of a packed field. Returns false at the end of the field and on failure. */
bool protobuf_next_packed(struct protobuf_reader *reader, uint64_t *out);

/* ---- sizes ---- */

static inline size_t protobuf_varint_bytes(uint64_t value)
{
    /* A byte holds seven bits. Nine sixty-fourths of a byte for each bit, rounded up, give the same result without a
       division. */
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

/* Returns the size of a submessage of `size` bytes with its head. Bytes and strings that are present have the same
   size. */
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

/* Writes the head of a submessage. The caller writes its `size` bytes next. */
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
