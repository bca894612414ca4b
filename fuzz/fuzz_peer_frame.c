/*
 * fuzz_peer_frame.c - reads any bytes from a peer. If the first byte is odd, size and checksum are corrected, as if a
 * peer sent wrong data on purpose. A decoded message must encode to the same message again.
 */
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/command.h"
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

static void check_message(const struct peer_frame *frame)
{
    struct peer_message message;
    enum error error = peer_message_decode(frame, &message);
    CHECK(error == ERR_OK || error == ERR_BAD_FRAME);
    if (error != ERR_OK) return;
    check_entries(&message);
    struct buffer first = {0}, second = {0};
    peer_message_encode(&message, &first);
    struct peer_frame again;
    size_t frame_bytes;
    struct peer_message decoded;
    CHECK(peer_frame_next(buffer_bytes(&first), &again, &frame_bytes) == ERR_OK && frame_bytes == first.size);
    CHECK(peer_message_decode(&again, &decoded) == ERR_OK);
    peer_message_encode(&decoded, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    CHECK(bytes_equal(frame->trailer, again.trailer));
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
