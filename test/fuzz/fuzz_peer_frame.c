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

static void check_entries(const struct peer_message *message)
{
    for (uint32_t i = 0; i < message->entry_count; i++) {
        const struct entry *entry = message->entries[i];
        CHECK(entry->refs == 1);
        struct arena arena = {.chunks = NULL};
        struct command command;
        if (command_decode(entry, &arena, &command) == ERR_OK) check_command(entry, &command);
        arena_free(&arena);
    }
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

static void check_values(const struct peer_message *ours, const Coracle__Peer__Message *theirs)
{
    CHECK(ours->type == theirs->type && ours->from == theirs->from);
    CHECK(ours->to == theirs->to && ours->term == theirs->term);
    CHECK(ours->index == theirs->index && ours->log_term == theirs->log_term);
    CHECK(ours->commit == theirs->commit && ours->rejected == theirs->rejected);
    CHECK(ours->transfer == theirs->transfer && ours->recovering == theirs->recovering);
    CHECK(ours->reason == theirs->reason && ours->hint_index == theirs->hint_index);
    CHECK(ours->hint_term == theirs->hint_term && ours->context == theirs->context);
    CHECK(ours->incarnation == theirs->incarnation && ours->hash_index == theirs->hash_index);
    CHECK(ours->apply_hash == theirs->apply_hash && ours->offset == theirs->offset);
    CHECK(ours->total == theirs->total && ours->entry_count == theirs->entry_count);
    CHECK(ours->disk_full == theirs->disk_full && ours->budget == theirs->budget);
    CHECK(ours->requester == theirs->requester && ours->held_index == theirs->held_index);
    CHECK(ours->owner == theirs->owner);
    CHECK(ours->wanted_index == theirs->wanted_index && ours->urgent == theirs->urgent);
    CHECK(ours->priority == theirs->priority && ours->open == theirs->open);
    CHECK(ours->memory_level == theirs->memory_level && ours->compact_to == theirs->compact_to);
    CHECK(ours->machine[0] == theirs->machine_0 && ours->machine[1] == theirs->machine_1);
    CHECK(ours->machine[2] == theirs->machine_2);
}

/* `encoded` is our encoding of `ours`, which was decoded from `received`. */
static void compare_accepted(struct bytes received, const struct peer_message *ours, struct bytes encoded)
{
    if (has_other_wire_type(received)) received = encoded;
    Coracle__Peer__Message *theirs = coracle__peer__message__unpack(NULL, received.size, received.data);
    CHECK(theirs != NULL);
    check_values(ours, theirs);

    Coracle__Peer__Message known = *theirs;
    known.base.n_unknown_fields = 0;
    uint8_t *packed = mem_alloc(coracle__peer__message__get_packed_size(&known));
    CHECK(bytes_equal(encoded, bytes_of(packed, coracle__peer__message__pack(&known, packed))));
    mem_free(packed);
    coracle__peer__message__free_unpacked(theirs, NULL);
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
    check_entries(&message);
    CHECK(message.type != PEER_QUESTION || message.data.size <= PEER_QUESTION_BYTES_MAX);
    struct buffer first = {0}, second = {0};
    peer_message_encode(&message, &first);
    struct peer_frame again;
    size_t frame_bytes;
    struct peer_message decoded;
    CHECK(peer_frame_next(buffer_bytes(&first), &again, &frame_bytes) == ERR_OK && frame_bytes == first.size);
    compare_accepted(frame->message, &message, again.message);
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
