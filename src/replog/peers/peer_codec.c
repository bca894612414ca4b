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

/* The numbers of the fields of Message in proto/peer.proto. All types of message share them. */
enum wire_field {
    WIRE_TYPE = 1,
    WIRE_FROM = 2,
    WIRE_TO = 3,
    WIRE_TERM = 4,
    WIRE_INDEX = 5,
    WIRE_LOG_TERM = 6,
    WIRE_COMMIT = 7,
    WIRE_REJECTED = 8,
    WIRE_TRANSFER = 9,
    WIRE_RECOVERING = 10,
    WIRE_REASON = 11, /* an enum error in every type: the decoder rejects other values */
    WIRE_HINT_INDEX = 12,
    WIRE_HINT_TERM = 13,
    WIRE_CONTEXT = 14,
    WIRE_INCARNATION = 15,
    WIRE_HASH_INDEX = 16,
    WIRE_APPLY_HASH = 17,
    WIRE_OFFSET = 18,
    WIRE_TOTAL = 19,
    WIRE_ENTRY_COUNT = 20,
    WIRE_MACHINE_0 = 21,
    WIRE_MACHINE_1 = 22,
    WIRE_MACHINE_2 = 23,
    WIRE_DISK_FULL = 24,
    WIRE_BUDGET = 25,
    WIRE_REQUESTER = 26,
    WIRE_HELD_INDEX = 27,
    WIRE_WANTED_INDEX = 28,
    WIRE_URGENT = 29,
    WIRE_PRIORITY = 30,
    WIRE_OPEN = 31,
    WIRE_MEMORY_LEVEL = 32,
    WIRE_COMPACT_TO = 33,
    WIRE_RECEIVED_INDEX = 34,
    WIRE_UNSAVED = 35,
    WIRE_OWNER = 36,
    WIRE_RECOVERY_UNSAVED = 37,
    WIRE_LACKS_FILES = 38,
    WIRE_FIELD_END,
};

/* The maximum encoded size of a message's fields: two bytes per tag, and ten per varint. */
#define FIELDS_BYTES_MAX (WIRE_FIELD_END * 12u)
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

static inline uint32_t wire_tag(enum wire_field field)
{
    bool is_fixed = field == WIRE_FROM || field == WIRE_TO || field == WIRE_APPLY_HASH;
    return PROTOBUF_TAG(field, is_fixed ? PROTOBUF_FIXED64 : PROTOBUF_VARINT);
}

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
 * For each type of message, the fields on the wire and what they hold. Encoder and decoder are both generated from this
 * list, so they can't diverge. Both have the variables `message` and `entry_count`. A type's fields are in the order of
 * their numbers, as protobuf-c writes them.
 */
#define MESSAGE_FIELDS(FIELD)                                                                                          \
    FIELD(WIRE_TYPE, message->type)                                                                                    \
    FIELD(WIRE_FROM, message->from)                                                                                    \
    FIELD(WIRE_TO, message->to)                                                                                        \
    FIELD(WIRE_TERM, message->term)                                                                                    \
    switch (message->type) {                                                                                           \
    case PEER_PREVOTE:                                                                                                 \
    case PEER_VOTE:                                                                                                    \
        FIELD(WIRE_INDEX, message->vote.last_index)                                                                    \
        FIELD(WIRE_LOG_TERM, message->vote.last_term)                                                                  \
        FIELD(WIRE_TRANSFER, message->vote.is_transfer)                                                                \
        break;                                                                                                         \
    case PEER_PREVOTE_REPLY:                                                                                           \
    case PEER_VOTE_REPLY:                                                                                              \
        FIELD(WIRE_INDEX, message->vote_reply.last_index)                                                              \
        FIELD(WIRE_REJECTED, message->vote_reply.denied)                                                               \
        FIELD(WIRE_RECOVERING, message->vote_reply.suspected)                                                          \
        break;                                                                                                         \
    case PEER_APPEND:                                                                                                  \
        FIELD(WIRE_INDEX, message->append.previous_index)                                                              \
        FIELD(WIRE_LOG_TERM, message->append.previous_term)                                                            \
        FIELD(WIRE_COMMIT, message->append.commit)                                                                     \
        FIELD(WIRE_HINT_INDEX, message->append.clearing_index)                                                         \
        FIELD(WIRE_CONTEXT, message->append.read_round)                                                                \
        FIELD(WIRE_HASH_INDEX, message->append.applied.index)                                                          \
        FIELD(WIRE_APPLY_HASH, message->append.applied.hash)                                                           \
        FIELD(WIRE_ENTRY_COUNT, entry_count)                                                                           \
        FIELD(WIRE_HELD_INDEX, message->append.held_index)                                                             \
        FIELD(WIRE_OPEN, message->append.join_is_open)                                                                 \
        break;                                                                                                         \
    case PEER_APPEND_REPLY:                                                                                            \
        FIELD(WIRE_INDEX, message->append_reply.match_index) /* or rejected_index */                                   \
        FIELD(WIRE_REJECTED, message->append_reply.rejected)                                                           \
        FIELD(WIRE_RECOVERING, message->append_reply.recovering)                                                       \
        FIELD(WIRE_HINT_INDEX, message->append_reply.hint_index)                                                       \
        FIELD(WIRE_HINT_TERM, message->append_reply.hint_term)                                                         \
        FIELD(WIRE_CONTEXT, message->append_reply.read_round)                                                          \
        FIELD(WIRE_HASH_INDEX, message->append_reply.applied.index)                                                    \
        FIELD(WIRE_APPLY_HASH, message->append_reply.applied.hash)                                                     \
        FIELD(WIRE_DISK_FULL, message->append_reply.disk_full)                                                         \
        FIELD(WIRE_BUDGET, message->append_reply.memory_budget)                                                        \
        FIELD(WIRE_WANTED_INDEX, message->append_reply.wanted_index)                                                   \
        FIELD(WIRE_URGENT, message->append_reply.snapshot_is_urgent)                                                   \
        FIELD(WIRE_PRIORITY, message->append_reply.priority)                                                           \
        FIELD(WIRE_MEMORY_LEVEL, message->append_reply.memory_level)                                                   \
        FIELD(WIRE_COMPACT_TO, message->append_reply.compact_to)                                                       \
        FIELD(WIRE_RECEIVED_INDEX, message->append_reply.received_index)                                               \
        FIELD(WIRE_UNSAVED, message->unsaved)                                                                          \
        FIELD(WIRE_RECOVERY_UNSAVED, message->append_reply.is_recovery_unsaved)                                        \
        FIELD(WIRE_LACKS_FILES, message->append_reply.lacks_files)                                                     \
        break;                                                                                                         \
    case PEER_SNAPSHOT:                                                                                                \
        FIELD(WIRE_INDEX, message->snapshot.last_index)                                                                \
        FIELD(WIRE_LOG_TERM, message->snapshot.last_term)                                                              \
        FIELD(WIRE_OFFSET, message->snapshot.offset)                                                                   \
        FIELD(WIRE_TOTAL, message->snapshot.size_bytes)                                                                \
        break;                                                                                                         \
    case PEER_SNAPSHOT_REPLY:                                                                                          \
        FIELD(WIRE_INDEX, message->snapshot_reply.last_index)                                                          \
        FIELD(WIRE_LOG_TERM, message->snapshot_reply.last_term)                                                        \
        FIELD(WIRE_REJECTED, message->snapshot_reply.rejected)                                                         \
        FIELD(WIRE_REASON, message->snapshot_reply.reason)                                                             \
        FIELD(WIRE_OFFSET, message->snapshot_reply.received_bytes)                                                     \
        break;                                                                                                         \
    case PEER_DIVERGED:                                                                                                \
        FIELD(WIRE_INDEX, message->diverged.index)                                                                     \
        break;                                                                                                         \
    case PEER_READ:                                                                                                    \
        FIELD(WIRE_RECOVERING, message->read.recovering)                                                               \
        FIELD(WIRE_CONTEXT, message->read.id)                                                                          \
        FIELD(WIRE_UNSAVED, message->unsaved)                                                                          \
        break;                                                                                                         \
    case PEER_READ_REPLY:                                                                                              \
        FIELD(WIRE_INDEX, message->read_reply.read_index)                                                              \
        FIELD(WIRE_COMMIT, message->read_reply.commit)                                                                 \
        FIELD(WIRE_REJECTED, message->read_reply.rejected)                                                             \
        FIELD(WIRE_CONTEXT, message->read_reply.id)                                                                    \
        break;                                                                                                         \
    case PEER_FORWARD:                                                                                                 \
        FIELD(WIRE_CONTEXT, message->forward.sequence)                                                                 \
        FIELD(WIRE_INCARNATION, message->forward.incarnation)                                                          \
        FIELD(WIRE_ENTRY_COUNT, entry_count)                                                                           \
        FIELD(WIRE_REQUESTER, message->forward.requester)                                                              \
        FIELD(WIRE_OWNER, message->forward.owner)                                                                      \
        break;                                                                                                         \
    case PEER_FORWARD_REPLY:                                                                                           \
        FIELD(WIRE_COMMIT, message->forward_reply.commit)                                                              \
        FIELD(WIRE_REJECTED, message->forward_reply.rejected)                                                          \
        FIELD(WIRE_REASON, message->forward_reply.reason)                                                              \
        FIELD(WIRE_CONTEXT, message->forward_reply.sequence)                                                           \
        FIELD(WIRE_INCARNATION, message->forward_reply.incarnation)                                                    \
        break;                                                                                                         \
    case PEER_MACHINE_REQUEST:                                                                                         \
        FIELD(WIRE_CONTEXT, message->machine_request.sequence)                                                         \
        FIELD(WIRE_INCARNATION, message->machine_request.incarnation)                                                  \
        FIELD(WIRE_MACHINE_0, message->machine_request.values[0])                                                      \
        FIELD(WIRE_MACHINE_1, message->machine_request.values[1])                                                      \
        FIELD(WIRE_MACHINE_2, message->machine_request.values[2])                                                      \
        FIELD(WIRE_REQUESTER, message->machine_request.requester)                                                      \
        break;                                                                                                         \
    case PEER_MACHINE_REPLY:                                                                                           \
        FIELD(WIRE_INDEX, message->machine_reply.applied)                                                              \
        FIELD(WIRE_COMMIT, message->machine_reply.commit)                                                              \
        FIELD(WIRE_REJECTED, message->machine_reply.rejected)                                                          \
        FIELD(WIRE_REASON, message->machine_reply.error)                                                               \
        FIELD(WIRE_CONTEXT, message->machine_reply.sequence)                                                           \
        FIELD(WIRE_INCARNATION, message->machine_reply.incarnation)                                                    \
        FIELD(WIRE_MACHINE_0, message->machine_reply.values[0])                                                        \
        FIELD(WIRE_MACHINE_1, message->machine_reply.values[1])                                                        \
        FIELD(WIRE_MACHINE_2, message->machine_reply.values[2])                                                        \
        break;                                                                                                         \
    case PEER_PING:                                                                                                    \
        FIELD(WIRE_CONTEXT, message->ping.sent_at)                                                                     \
        FIELD(WIRE_TOTAL, message->ping.padding_bytes)                                                                 \
        break;                                                                                                         \
    case PEER_HEALTH:                                                                                                  \
        FIELD(WIRE_CONTEXT, message->health.ping_sent_at)                                                              \
        FIELD(WIRE_OFFSET, message->health.ping_held_for)                                                              \
        break;                                                                                                         \
    case PEER_QUESTION:                                                                                                \
    case PEER_QUESTION_REPLY:                                                                                          \
        FIELD(WIRE_CONTEXT, message->question.id)                                                                      \
        break;                                                                                                         \
    case PEER_TIMEOUT_NOW:                                                                                             \
    case PEER_GOODBYE:                                                                                                 \
    case PEER_MESSAGE_TYPE_END:                                                                                        \
        break;                                                                                                         \
    }

#define WRITE_FIELD(field, value) at = put_message_field(at, wire_tag(field), (uint64_t)(value));
#define READ_FIELD(field, value) value = (__typeof__(value))wire[field];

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

static uint8_t *put_bytes(uint8_t *at, struct bytes bytes)
{
    if (bytes.size > 0) memcpy(at, bytes.data, bytes.size);
    return at + bytes.size;
}

static uint8_t *put_entry(uint8_t *at, const struct entry *entry)
{
    return put_bytes(at, bytes_of(entry->record, entry->record_bytes));
}

/* Writes peer_message_payload_bytes bytes. */
static void put_payload(uint8_t *at, const struct peer_message *message)
{
    switch (message->type) {
    case PEER_APPEND:
        for (uint32_t i = 0; i < message->append.entry_count; i++) at = put_entry(at, message->append.entries[i]);
        break;
    case PEER_FORWARD:
        put_entry(at, message->forward.entry);
        break;
    case PEER_SNAPSHOT:
        put_bytes(at, message->snapshot.data);
        break;
    case PEER_PING:
        memset(at, 0, message->ping.padding_bytes);
        break;
    case PEER_HEALTH:
        put_bytes(at, message->health.report);
        break;
    case PEER_QUESTION:
    case PEER_QUESTION_REPLY:
        put_bytes(at, message->question.data);
        break;
    default:
        break;
    }
}

void peer_message_encode(const struct peer_message *message, struct buffer *out)
{
    CHECK(message->type >= PEER_PREVOTE && message->type < PEER_MESSAGE_TYPE_END);
    uint32_t entry_count = message->type == PEER_FORWARD ? 1 : 0;
    if (message->type == PEER_APPEND) entry_count = message->append.entry_count;

    size_t payload_bytes = peer_message_payload_bytes(message);
    uint8_t *at = begin_peer_frame(out, payload_bytes);
    MESSAGE_FIELDS(WRITE_FIELD)
    put_payload(at, message);
    finish_peer_frame(out, PEER_FRAME_MESSAGE, at, at + payload_bytes);
}

/* Reads exactly `count` records from the trailer. After a failure, the caller releases the entries that were read. */
static enum error decode_entries(struct bytes trailer, uint32_t count, struct peer_append *append)
{
    if (count > trailer.size / ENTRY_HEADER_BYTES) return ERR_BAD_FRAME;
    if (count > 0) append->entries = mem_alloc(count * sizeof(struct entry *));
    struct reader reader = reader_of(trailer);
    while (append->entry_count < count) {
        enum error error = entry_read(&reader, &append->entries[append->entry_count]);
        if (error != ERR_OK) return error;
        append->entry_count++;
    }
    return reader_left(&reader) == 0 ? ERR_OK : ERR_BAD_FRAME;
}

/* Reads the one record of the trailer. After a failure, the caller releases the entry if it was read. */
static enum error decode_forwarded_entry(struct bytes trailer, struct peer_forward *forward)
{
    struct reader reader = reader_of(trailer);
    enum error error = entry_read(&reader, &forward->entry);
    if (error != ERR_OK) return error;
    return reader_left(&reader) == 0 && entry_type_of(forward->entry) != ENTRY_EMPTY ? ERR_OK : ERR_BAD_FRAME;
}

static bool chunk_fits_snapshot(const struct peer_snapshot *chunk)
{
    return chunk->offset <= chunk->size_bytes && chunk->data.size <= chunk->size_bytes - chunk->offset;
}

static enum error decode_payload(struct bytes trailer, uint32_t entry_count, struct peer_message *message)
{
    bool is_valid;
    switch (message->type) {
    case PEER_APPEND:
        return decode_entries(trailer, entry_count, &message->append);
    case PEER_FORWARD:
        return entry_count == 1 ? decode_forwarded_entry(trailer, &message->forward) : ERR_BAD_FRAME;
    case PEER_SNAPSHOT:
        message->snapshot.data = trailer;
        is_valid = chunk_fits_snapshot(&message->snapshot);
        break;
    case PEER_PING:
        is_valid = trailer.size == message->ping.padding_bytes;
        break;
    case PEER_HEALTH:
        message->health.report = trailer;
        is_valid = true;
        break;
    case PEER_QUESTION:
        message->question.data = trailer;
        is_valid = trailer.size <= PEER_QUESTION_BYTES_MAX;
        break;
    case PEER_QUESTION_REPLY:
        message->question.data = trailer;
        is_valid = trailer.size <= PEER_QUESTION_REPLY_BYTES_MAX;
        break;
    default:
        is_valid = trailer.size == 0;
        break;
    }
    return is_valid && entry_count == 0 ? ERR_OK : ERR_BAD_FRAME;
}

enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *message)
{
    if (frame->kind != PEER_FRAME_MESSAGE) return ERR_BAD_FRAME;

    /* The type says what the other fields mean, but protobuf allows any order. So collect them first. */
    uint64_t wire[WIRE_FIELD_END] = {0};
    struct protobuf_reader reader = protobuf_reader_of(frame->message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        bool is_known = number < WIRE_FIELD_END && field.tag == wire_tag(number); /* or else from a later release */
        if (is_known) wire[number] = field.value;
    }
    uint32_t type = (uint32_t)wire[WIRE_TYPE], reason = (uint32_t)wire[WIRE_REASON];
    if (reader.failed || type < PEER_PREVOTE || type >= PEER_MESSAGE_TYPE_END || reason >= ERROR_COUNT)
        return ERR_BAD_FRAME;

    memset(message, 0, sizeof *message);
    uint32_t entry_count = (uint32_t)wire[WIRE_ENTRY_COUNT]; /* a type that has no entries must not announce any */
    MESSAGE_FIELDS(READ_FIELD)
    enum error error = decode_payload(frame->trailer, entry_count, message);
    if (error != ERR_OK) peer_message_release(message);
    return error;
}
