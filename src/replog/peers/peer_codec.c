#include "replog/peers/peer_codec.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "replog/raft/peer_message.h"

/* A frame must be able to hold a snapshot chunk, and the largest append message that Raft sends. A single large entry
   is sent even if it exceeds the size limit for append messages, so check against the largest entry. */
_Static_assert(PEER_FRAME_BYTES_MAX >= PEER_PROTOBUF_BYTES_MAX + ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX,
               "the largest entry fits into a frame");

#define SIZE_OFFSET 0
#define CRC_OFFSET 4
#define PROTOBUF_BYTES_OFFSET 8
#define KIND_OFFSET 12
#define CHECKED_OFFSET 8

/* The maximum encoded size of a message's fields: two bytes per tag, and ten per varint. */
#define FIELDS_BYTES_MAX (36u * 12)
_Static_assert(FIELDS_BYTES_MAX <= PEER_PROTOBUF_BYTES_MAX, "a message's fields fit into a frame");

/* ---- frames ---- */

static uint32_t frame_crc(const uint8_t *frame, size_t frame_bytes)
{
    return crc32c(0, frame + CHECKED_OFFSET, frame_bytes - CHECKED_OFFSET);
}

/* Reserves space for a complete frame. Returns where to write the frame's protobuf message. The trailer (entries or a
   snapshot chunk) follows that message. */
static uint8_t *begin_peer_frame(struct buffer *out, size_t trailer_bytes)
{
    CHECK(trailer_bytes <= PEER_FRAME_BYTES_MAX - PEER_PROTOBUF_BYTES_MAX);
    buffer_reserve(out, PEER_FRAME_HEADER_BYTES + FIELDS_BYTES_MAX + trailer_bytes);
    return out->data + out->size + PEER_FRAME_HEADER_BYTES;
}

/* Fills in the frame's header, once its content has been written. */
static void finish_peer_frame(struct buffer *out, enum peer_frame_kind kind, const uint8_t *protobuf_end,
                              const uint8_t *end)
{
    uint8_t *frame = out->data + out->size;
    const uint8_t *content = frame + PEER_FRAME_HEADER_BYTES;
    put_u32(frame + SIZE_OFFSET, (uint32_t)(end - content));
    put_u32(frame + PROTOBUF_BYTES_OFFSET, (uint32_t)(protobuf_end - content));
    put_u32(frame + KIND_OFFSET, kind);
    size_t frame_bytes = (size_t)(end - frame);
    put_u32(frame + CRC_OFFSET, frame_crc(frame, frame_bytes));
    out->size += frame_bytes;
}

enum error peer_frame_next(struct bytes bytes, struct peer_frame *out, size_t *frame_bytes)
{
    *frame_bytes = 0;
    /* Validate each header field as soon as it arrives, so that a foreign protocol is rejected after its first
       bytes. */
    if (bytes.size < CRC_OFFSET) return ERR_NOT_READY;
    uint32_t content_bytes = get_u32(bytes.data + SIZE_OFFSET);
    if (content_bytes > PEER_FRAME_BYTES_MAX) return ERR_BAD_FRAME;
    if (bytes.size < PROTOBUF_BYTES_OFFSET) return ERR_NOT_READY;
    size_t total_bytes = PEER_FRAME_HEADER_BYTES + (size_t)content_bytes;
    if (bytes.size < PEER_FRAME_HEADER_BYTES) {
        *frame_bytes = total_bytes;
        return ERR_NOT_READY;
    }
    uint32_t protobuf_bytes = get_u32(bytes.data + PROTOBUF_BYTES_OFFSET);
    uint32_t kind = get_u32(bytes.data + KIND_OFFSET);
    if (protobuf_bytes > content_bytes || protobuf_bytes > PEER_PROTOBUF_BYTES_MAX) return ERR_BAD_FRAME;
    if (kind < PEER_FRAME_HANDSHAKE || kind > PEER_FRAME_FRAGMENT) return ERR_BAD_FRAME;
    if (kind == PEER_FRAME_FRAGMENT && protobuf_bytes != 0) return ERR_BAD_FRAME;
    if (kind == PEER_FRAME_HANDSHAKE && protobuf_bytes != content_bytes) return ERR_BAD_FRAME;
    *frame_bytes = total_bytes;
    if (bytes.size < total_bytes) return ERR_NOT_READY;
    if (frame_crc(bytes.data, total_bytes) != get_u32(bytes.data + CRC_OFFSET)) return ERR_BAD_FRAME;
    const uint8_t *content = bytes.data + PEER_FRAME_HEADER_BYTES;
    *out = (struct peer_frame){
        .kind = (enum peer_frame_kind)kind,
        .message = bytes_of(content, protobuf_bytes),
        .trailer = bytes_of(content + protobuf_bytes, content_bytes - protobuf_bytes),
    };
    return ERR_OK;
}

/* ---- fields ---- */

/* Writes a numeric field unless it is zero. The tag's wire type selects the encoding. */
static inline uint8_t *put_message_field(uint8_t *at, uint32_t tag, uint64_t value)
{
    if (value == 0) return at;
    at = protobuf_put_varint(at, tag);
    if ((tag & 7) == PROTOBUF_VARINT) return protobuf_put_varint(at, value);
    put_u64(at, value);
    return at + 8;
}

/*
 * The fields of Message in proto/peer.proto: field number, wire type, struct member. Encoder and decoder are both
 * generated from this list, so they can't diverge.
 */
#define MESSAGE_NUMBERS(FIELD)                                                                                         \
    FIELD(1, VARINT, type)                                                                                             \
    FIELD(2, FIXED64, from)                                                                                            \
    FIELD(3, FIXED64, to)                                                                                              \
    FIELD(4, VARINT, term)                                                                                             \
    FIELD(5, VARINT, index)                                                                                            \
    FIELD(6, VARINT, log_term)                                                                                         \
    FIELD(7, VARINT, commit)                                                                                           \
    FIELD(8, VARINT, rejected)                                                                                         \
    FIELD(9, VARINT, transfer)                                                                                         \
    FIELD(10, VARINT, recovering)                                                                                      \
    FIELD(11, VARINT, reason)                                                                                          \
    FIELD(12, VARINT, hint_index)                                                                                      \
    FIELD(13, VARINT, hint_term)                                                                                       \
    FIELD(14, VARINT, context)                                                                                         \
    FIELD(15, VARINT, incarnation)                                                                                     \
    FIELD(16, VARINT, hash_index)                                                                                      \
    FIELD(17, FIXED64, apply_hash)                                                                                     \
    FIELD(18, VARINT, offset)                                                                                          \
    FIELD(19, VARINT, total)                                                                                           \
    FIELD(20, VARINT, entry_count)                                                                                     \
    FIELD(21, VARINT, machine[0])                                                                                      \
    FIELD(22, VARINT, machine[1])                                                                                      \
    FIELD(23, VARINT, machine[2])                                                                                      \
    FIELD(24, VARINT, disk_full)                                                                                       \
    FIELD(25, VARINT, budget)                                                                                          \
    FIELD(26, VARINT, requester)                                                                                       \
    FIELD(27, VARINT, held_index)                                                                                      \
    FIELD(28, VARINT, wanted_index)                                                                                    \
    FIELD(29, VARINT, urgent)                                                                                          \
    FIELD(30, VARINT, priority)                                                                                        \
    FIELD(31, VARINT, open)                                                                                            \
    FIELD(32, VARINT, memory_level)                                                                                    \
    FIELD(33, VARINT, compact_to)                                                                                      \
    FIELD(34, VARINT, received_index)                                                                                  \
    FIELD(35, VARINT, unsaved)                                                                                         \
    FIELD(36, VARINT, owner)

#define WRITE(number, form, name)                                                                                      \
    at = put_message_field(at, PROTOBUF_TAG(number, PROTOBUF_##form), (uint64_t)from->name);
#define READ(number, form, name)                                                                                       \
    case PROTOBUF_TAG(number, PROTOBUF_##form):                                                                        \
        out->name = (__typeof__(out->name))field.value;                                                                \
        break;

void peer_handshake_frame_append(struct bytes message, struct buffer *out)
{
    CHECK(message.size <= PEER_PROTOBUF_BYTES_MAX);
    uint8_t *at = begin_peer_frame(out, message.size);
    if (message.size > 0) memcpy(at, message.data, message.size);
    finish_peer_frame(out, PEER_FRAME_HANDSHAKE, at + message.size, at + message.size);
}

void peer_fragment_frame_append(struct bytes fragment, struct buffer *out)
{
    uint8_t *at = begin_peer_frame(out, fragment.size);
    memcpy(at, fragment.data, fragment.size);
    finish_peer_frame(out, PEER_FRAME_FRAGMENT, at, at + fragment.size);
}

/* ---- messages ---- */

static bool carries_data(enum peer_message_type type)
{
    return type == PEER_SNAPSHOT || type == PEER_HEALTH || type == PEER_QUESTION || type == PEER_QUESTION_REPLY;
}

static bool carries_entries(enum peer_message_type type)
{
    return type == PEER_APPEND || type == PEER_FORWARD;
}

size_t peer_message_trailer_bytes(const struct peer_message *message)
{
    size_t bytes = message->type == PEER_PING ? message->total : message->data.size;
    for (uint32_t i = 0; i < message->entry_count; i++) bytes += message->entries[i]->record_bytes;
    return bytes;
}

void peer_message_encode(const struct peer_message *from, struct buffer *out)
{
    CHECK(from->type >= PEER_PREVOTE && from->type < PEER_MESSAGE_TYPE_END);
    CHECK(from->entry_count == 0 || carries_entries(from->type));
    CHECK(from->data.size == 0 || carries_data(from->type));
    size_t trailer_bytes = peer_message_trailer_bytes(from);
    uint8_t *at = begin_peer_frame(out, trailer_bytes);
    MESSAGE_NUMBERS(WRITE)
    const uint8_t *protobuf_end = at;
    for (uint32_t i = 0; i < from->entry_count; i++) {
        memcpy(at, from->entries[i]->record, from->entries[i]->record_bytes);
        at += from->entries[i]->record_bytes;
    }
    if (from->data.size > 0) memcpy(at, from->data.data, from->data.size);
    if (from->type == PEER_PING) memset(at, 0, from->total);
    finish_peer_frame(out, PEER_FRAME_MESSAGE, protobuf_end, protobuf_end + trailer_bytes);
}

/* Reads exactly `count` records from the trailer. */
static enum error decode_entries(struct bytes trailer, uint32_t count, struct peer_message *out)
{
    if (count > trailer.size / ENTRY_HEADER_BYTES) return ERR_BAD_FRAME;
    if (count > 0) out->entries = mem_alloc(count * sizeof(struct entry *));
    struct reader reader = reader_of(trailer);
    while (out->entry_count < count) {
        enum error error = entry_read(&reader, &out->entries[out->entry_count]);
        if (error != ERR_OK) {
            peer_message_release(out);
            return error;
        }
        out->entry_count++;
    }
    if (reader_left(&reader) > 0) {
        peer_message_release(out);
        return ERR_BAD_FRAME;
    }
    return ERR_OK;
}

static enum error decode_trailer(struct bytes trailer, uint32_t entry_count, struct peer_message *out)
{
    if (out->type == PEER_SNAPSHOT && (out->offset > out->total || trailer.size > out->total - out->offset))
        return ERR_BAD_FRAME;
    if (out->type == PEER_QUESTION && trailer.size > PEER_QUESTION_BYTES_MAX) return ERR_BAD_FRAME;
    if (out->type == PEER_QUESTION_REPLY && trailer.size > PEER_QUESTION_REPLY_BYTES_MAX) return ERR_BAD_FRAME;
    if (carries_data(out->type)) {
        out->data = trailer;
        return entry_count == 0 ? ERR_OK : ERR_BAD_FRAME;
    }
    size_t padding_bytes = out->type == PEER_PING ? out->total : 0;
    if (!carries_entries(out->type)) return entry_count == 0 && trailer.size == padding_bytes ? ERR_OK : ERR_BAD_FRAME;
    if (out->type == PEER_FORWARD && entry_count != 1) return ERR_BAD_FRAME;
    enum error error = decode_entries(trailer, entry_count, out);
    if (error != ERR_OK) return error;
    if (out->type == PEER_FORWARD && entry_type_of(out->entries[0]) == ENTRY_EMPTY) {
        peer_message_release(out);
        return ERR_BAD_FRAME;
    }
    return ERR_OK;
}

enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *out)
{
    if (frame->kind != PEER_FRAME_MESSAGE) return ERR_BAD_FRAME;
    *out = (struct peer_message){0};
    struct protobuf_reader reader = protobuf_reader_of(frame->message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
            MESSAGE_NUMBERS(READ)
        default: /* a field from a later release */
            break;
        }
    }
    if (reader.failed || out->type < PEER_PREVOTE || out->type >= PEER_MESSAGE_TYPE_END) return ERR_BAD_FRAME;
    if (out->reason >= ERROR_COUNT) return ERR_BAD_FRAME;
    uint32_t entry_count = out->entry_count;
    out->entry_count = 0;
    return decode_trailer(frame->trailer, entry_count, out);
}
