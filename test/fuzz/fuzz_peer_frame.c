/*
 * fuzz_peer_frame.c - reads any bytes from a peer. If the first byte is odd, size and checksum are corrected, as if a
 * peer sent wrong data on purpose. A decoded message must encode to the same message again.
 *
 * Messages are read and written by hand. protobuf-c must read the same values from them, and write the same bytes.
 */
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "kv/command.h"
#include "proto/peer.pb-c.h"
#include "replog/peers/handshake_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_handshake(const struct peer_frame *frame)
{
    struct handshake_message message, decoded;
    enum error error = handshake_decode(frame, &message);
    CHECK(error == ERR_OK || error == ERR_BAD_FRAME);
    if (error != ERR_OK || message.kind == HANDSHAKE_UNKNOWN) return;

    struct buffer first = {0}, second = {0};
    handshake_encode(&message, &first);
    struct peer_frame again;
    size_t frame_bytes;
    CHECK(peer_frame_next(buffer_bytes(&first), &again, &frame_bytes) == ERR_OK && frame_bytes == first.size);
    CHECK(handshake_decode(&again, &decoded) == ERR_OK && decoded.kind == message.kind);
    handshake_encode(&decoded, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);
}

/* Encoding a decoded command gives the same bytes again, except for the identity. */
static void check_command(const struct entry *entry, const struct command *command)
{
    struct entry *again = command_encode(command);
    struct bytes first = entry_payload_bytes(entry), second = entry_payload_bytes(again);
    CHECK(first.size == second.size);
    CHECK(memcmp(first.data + ENTRY_IDENTITY_BYTES, second.data + ENTRY_IDENTITY_BYTES,
                 first.size - ENTRY_IDENTITY_BYTES) == 0);
    entry_unref(again);
}

static void check_entry(const struct entry *entry)
{
    CHECK(entry->refs == 1);
    struct arena arena = {.chunks = NULL};
    struct command command;
    if (command_decode(entry, &arena, &command) == ERR_OK) check_command(entry, &command);
    arena_free(&arena);
}

/* We skip a known field with another wire type, and protobuf-c doesn't. */
static bool has_other_wire_type(struct bytes message)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        const ProtobufCFieldDescriptor *known =
            protobuf_c_message_descriptor_get_field(&coracle__peer__message__descriptor, protobuf_field_number(&field));
        if (known == NULL) continue;
        if (protobuf_field_type(&field) !=
            (known->type == PROTOBUF_C_TYPE_FIXED64 ? PROTOBUF_FIXED64 : PROTOBUF_VARINT))
            return true;
    }
    return false;
}

/* Returns the message as protobuf-c reads it and writes it again, without the fields that it doesn't know. */
static struct buffer rewritten_by_protobuf_c(struct bytes message)
{
    Coracle__Peer__Message *theirs = coracle__peer__message__unpack(NULL, message.size, message.data);
    CHECK(theirs != NULL);
    Coracle__Peer__Message known = *theirs;
    known.base.n_unknown_fields = 0;
    struct buffer out = {0};
    buffer_reserve(&out, coracle__peer__message__get_packed_size(&known));
    out.size = coracle__peer__message__pack(&known, out.data);
    coracle__peer__message__free_unpacked(theirs, NULL);
    return out;
}

static bool has_field(struct bytes message, const struct protobuf_field *wanted)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        if (field.tag == wanted->tag && field.value == wanted->value) return true;
    }
    return false;
}

/* `encoded` is the frame that we wrote for what we had read from `received`, and `fields` is its protobuf message. */
static void compare_accepted(const struct peer_frame *received, struct bytes encoded, struct bytes fields)
{
    struct buffer theirs = rewritten_by_protobuf_c(fields);
    CHECK(bytes_equal(fields, buffer_bytes(&theirs)));
    buffer_free(&theirs);
    if (has_other_wire_type(received->message)) return;

    /* Each value that we kept is the one that protobuf-c has read. */
    theirs = rewritten_by_protobuf_c(received->message);
    struct protobuf_reader reader = protobuf_reader_of(fields);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) CHECK(has_field(buffer_bytes(&theirs), &field));

    /* We lost no field of this type, either: protobuf-c's plain form of the input gives the same message. */
    struct peer_frame plain = {.kind = received->kind, .message = buffer_bytes(&theirs), .trailer = received->trailer};
    struct peer_message message;
    struct buffer again = {0};
    CHECK(peer_message_decode(&plain, &message) == ERR_OK);
    peer_message_encode(&message, &again);
    CHECK(bytes_equal(encoded, buffer_bytes(&again)));
    peer_message_release(&message);
    buffer_free(&again);
    buffer_free(&theirs);
}

/* Well-formed protobuf (see fuzz_protobuf.c) may be rejected only for its type, its reason, or what follows it. */
static void compare_rejected(const struct peer_frame *frame)
{
    if (!protobuf_is_valid(frame->message) || has_other_wire_type(frame->message)) return;
    Coracle__Peer__Message *theirs = coracle__peer__message__unpack(NULL, frame->message.size, frame->message.data);
    CHECK(theirs != NULL);
    bool is_unknown =
        theirs->type < PEER_PREVOTE || theirs->type >= PEER_MESSAGE_TYPE_END || theirs->reason >= ERROR_COUNT;
    bool has_trailer = frame->trailer.size > 0 || theirs->entry_count > 0 || theirs->type == PEER_FORWARD;
    bool lacks_padding = theirs->type == PEER_PING && theirs->total > 0;
    CHECK(is_unknown || has_trailer || lacks_padding ||
          (theirs->type == PEER_SNAPSHOT && theirs->offset > theirs->total));
    coracle__peer__message__free_unpacked(theirs, NULL);
}

static void check_message(const struct peer_frame *frame)
{
    struct peer_message message;
    enum error error = peer_message_decode(frame, &message);
    CHECK(error == ERR_OK || error == ERR_BAD_FRAME);
    if (error != ERR_OK) {
        compare_rejected(frame);
        return;
    }
    if (message.type == PEER_FORWARD) check_entry(message.forward.entry);
    for (uint32_t i = 0; message.type == PEER_APPEND && i < message.append.entry_count; i++)
        check_entry(message.append.entries[i]);
    CHECK(message.type != PEER_QUESTION || message.question.data.size <= PEER_QUESTION_BYTES_MAX);
    struct buffer first = {0}, second = {0};
    peer_message_encode(&message, &first);
    struct peer_frame again;
    size_t frame_bytes;
    struct peer_message decoded;
    CHECK(peer_frame_next(buffer_bytes(&first), &again, &frame_bytes) == ERR_OK && frame_bytes == first.size);
    compare_accepted(frame, buffer_bytes(&first), again.message);
    CHECK(peer_message_decode(&again, &decoded) == ERR_OK);
    peer_message_encode(&decoded, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    CHECK(frame->trailer.size == again.trailer.size);
    for (size_t i = 0; i < again.trailer.size; i++) {
        /* A ping's padding is sent as zeros, and a receiver only checks its size. */
        CHECK(again.trailer.data[i] == (message.type == PEER_PING ? 0 : frame->trailer.data[i]));
    }
    peer_message_release(&message);
    peer_message_release(&decoded);
    buffer_free(&first);
    buffer_free(&second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    size_t frame_size = size - 1;
    uint8_t *copy = mem_alloc(frame_size + 1);
    memcpy(copy, data + 1, frame_size);
    if (data[0] % 2 == 1 && frame_size >= PEER_FRAME_HEADER_BYTES) {
        put_u32(copy, (uint32_t)(frame_size - PEER_FRAME_HEADER_BYTES));
        if (get_u32(copy + 12) == PEER_FRAME_HANDSHAKE) put_u32(copy + 8, get_u32(copy));
        put_u32(copy + 4, crc32c(0, copy + 8, frame_size - 8));
    }
    struct peer_frame frame;
    size_t frame_bytes;
    enum error error = peer_frame_next(bytes_of(copy, frame_size), &frame, &frame_bytes);
    CHECK(error == ERR_OK || error == ERR_NOT_READY || error == ERR_BAD_FRAME);
    if (error == ERR_OK) {
        CHECK(frame_bytes <= frame_size);
        if (frame.kind == PEER_FRAME_HANDSHAKE) {
            check_handshake(&frame);
        } else {
            check_message(&frame);
        }
    }
    mem_free(copy);
    return 0;
}
