#include "replog/peers/peer_codec.h"

#include "../unit.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"
#include "proto/peer.pb-c.h"

/* Returns a command with any payload. The codec doesn't inspect it. */
static struct entry *new_command(struct bytes payload)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, payload.size);
    if (payload.size > 0) memcpy(entry_payload(entry), payload.data, payload.size);
    return entry;
}

/* Decodes an exactly sized copy of the bytes, so that the sanitizer detects a read past the end. */
static enum error receive(struct bytes bytes, struct peer_message *message, struct buffer *copy)
{
    buffer_clear(copy);
    buffer_append(copy, bytes.data, bytes.size);
    struct peer_frame frame;
    size_t frame_bytes;
    enum error error = peer_frame_next(buffer_bytes(copy), &frame, &frame_bytes);
    if (error != ERR_OK) return error;
    assert_true(frame_bytes <= bytes.size);
    return peer_message_decode(&frame, message);
}

/* Makes a frame with any contents and a valid checksum, as a malicious peer could. */
static struct bytes make_frame(struct buffer *out, uint32_t kind, struct bytes protobuf, struct bytes trailer)
{
    buffer_clear(out);
    buffer_append_u32(out, (uint32_t)(protobuf.size + trailer.size));
    buffer_append_u32(out, 0);
    buffer_append_u32(out, (uint32_t)protobuf.size);
    buffer_append_u32(out, kind);
    buffer_append(out, protobuf.data, protobuf.size);
    buffer_append(out, trailer.data, trailer.size);
    put_u32(out->data + 4, crc32c(0, out->data + 8, out->size - 8));
    return buffer_bytes(out);
}

/* ---- messages ---- */

/*
 * A message of each type, beside the fields that it has on the wire. Older members rely on these, so a line may gain a
 * field, but never lose or change one. A sample's numbers all differ, and it sets at most one flag, so that swapped fields show.
 */
#define DATA                                                                                                           \
    {                                                                                                                  \
        (const uint8_t *)"data", 4                                                                                     \
    }
static const struct sample {
    struct peer_message message;
    Coracle__Peer__Message wire;
} samples_by_type[] = {
    {{PEER_PREVOTE, .vote = {.last_index = 5, .last_term = 6}}, {.index = 5, .log_term = 6}},
    {{PEER_PREVOTE_REPLY, .vote_reply = {.denied = true}}, {.rejected = true}},
    {{PEER_VOTE, .vote = {.last_index = 5, .last_term = 6, .is_transfer = true}},
     {.index = 5, .log_term = 6, .transfer = true}},
    {{PEER_VOTE_REPLY, .vote_reply = {.suspected = true, .last_index = 5}}, {.index = 5, .recovering = true}},
    {{PEER_APPEND, .append = {.previous_index = 5,
                              .previous_term = 6,
                              .commit = 7,
                              .read_round = 8,
                              .clearing_index = 9,
                              .applied = {10, UINT64_MAX},
                              .held_index = 11,
                              .join_is_open = true}},
     {.index = 5,
      .log_term = 6,
      .commit = 7,
      .context = 8,
      .hint_index = 9,
      .hash_index = 10,
      .apply_hash = UINT64_MAX,
      .held_index = 11,
      .open = true}},
    {{PEER_APPEND_REPLY,
      .append_reply = {.match_index = 5, .received_index = 6, .read_round = 7, .recovering = true, .applied = {8, 9}}},
     {.index = 5, .received_index = 6, .context = 7, .recovering = true, .hash_index = 8, .apply_hash = 9}},
    {{PEER_APPEND_REPLY, .append_reply = {.rejected = true, .rejected_index = 5, .hint_index = 6, .hint_term = 7}},
     {.rejected = true, .index = 5, .hint_index = 6, .hint_term = 7}},
    {{PEER_APPEND_REPLY,
      .append_reply = {.priority = 5, .disk_full = true, .memory_budget = 6, .memory_level = 7, .compact_to = 8}},
     {.priority = 5, .disk_full = true, .budget = 6, .memory_level = 7, .compact_to = 8}},
    {{PEER_APPEND_REPLY, .append_reply = {.wanted_index = 5, .snapshot_is_urgent = true}},
     {.wanted_index = 5, .urgent = true}},
    {{PEER_APPEND_REPLY, .unsaved = true}, {.unsaved = true}},
    {{PEER_APPEND_REPLY, .append_reply = {.is_recovery_unsaved = true}}, {.recovery_unsaved = true}},
    {{PEER_APPEND_REPLY, .append_reply = {.lacks_files = true}}, {.lacks_files = true}},
    {{PEER_SNAPSHOT, .snapshot = {.last_index = 5, .last_term = 6, .size_bytes = 70, .offset = 8, .data = DATA}},
     {.index = 5, .log_term = 6, .total = 70, .offset = 8}},
    {{PEER_SNAPSHOT_REPLY,
      .snapshot_reply =
          {.last_index = 50, .last_term = 60, .received_bytes = 70, .rejected = true, .reason = ERR_NO_SPACE}},
     {.index = 50, .log_term = 60, .offset = 70, .rejected = true, .reason = ERR_NO_SPACE}},
    {{.type = PEER_TIMEOUT_NOW}, {.index = 0}},
    {{PEER_READ, .read = {.id = 5, .recovering = true}}, {.context = 5, .recovering = true}},
    {{PEER_READ, .unsaved = true}, {.unsaved = true}},
    {{PEER_READ_REPLY, .read_reply = {.id = 5, .rejected = true, .read_index = 6, .commit = 7}},
     {.context = 5, .rejected = true, .index = 6, .commit = 7}},
    {{PEER_FORWARD, .forward = {.incarnation = 5, .sequence = 6, .requester = 7, .owner = 8}},
     {.incarnation = 5, .context = 6, .requester = 7, .owner = 8, .entry_count = 1}},
    {{PEER_FORWARD_REPLY,
      .forward_reply = {.incarnation = 500, .sequence = 600, .rejected = true, .reason = ERR_NO_SPACE, .commit = 700}},
     {.incarnation = 500, .context = 600, .rejected = true, .reason = ERR_NO_SPACE, .commit = 700}},
    {{.type = PEER_GOODBYE}, {.index = 0}},
    {{PEER_DIVERGED, .diverged = {.index = 5}}, {.index = 5}},
    {{PEER_MACHINE_REQUEST, .machine_request = {.incarnation = 5, .sequence = 6, .requester = 7, .values = {8, 9, 10}}},
     {.incarnation = 5, .context = 6, .requester = 7, .machine_0 = 8, .machine_1 = 9, .machine_2 = 10}},
    {{PEER_MACHINE_REPLY, .machine_reply = {.incarnation = 500,
                                            .sequence = 600,
                                            .rejected = true,
                                            .error = ERR_NO_SPACE,
                                            .values = {700, 800, 900},
                                            .applied = 1000,
                                            .commit = 1100}},
     {.incarnation = 500,
      .context = 600,
      .rejected = true,
      .reason = ERR_NO_SPACE,
      .machine_0 = 700,
      .machine_1 = 800,
      .machine_2 = 900,
      .index = 1000,
      .commit = 1100}},
    {{PEER_PING, .ping = {.sent_at = 5, .padding_bytes = 6}}, {.context = 5, .total = 6}},
    {{PEER_HEALTH, .health = {.ping_sent_at = 5, .ping_held_for = 6, .report = DATA}}, {.context = 5, .offset = 6}},
    {{PEER_QUESTION, .question = {.id = 5, .data = DATA}}, {.context = 5}},
    {{PEER_QUESTION_REPLY, .question = {.id = 5, .data = DATA}}, {.context = 5}},
};

/* Returns the sample's message, with a sender, a receiver, a term and the entry of a forwarded command. */
static struct peer_message message_of(const struct sample *sample)
{
    struct peer_message message = sample->message;
    message.from = 1;
    message.to = UINT64_MAX;
    message.term = 3;
    if (message.type == PEER_FORWARD) message.forward.entry = new_command(bytes_of_string("data"));
    return message;
}

/* Each message has the bytes that protobuf-c writes for its fields, and decodes to a message with the same bytes. */
TEST(test_messages)
{
    uint32_t types = 0;
    for (size_t i = 0; i < ARRAY_COUNT(samples_by_type); i++) {
        struct peer_message message = message_of(&samples_by_type[i]);
        types |= 1u << message.type;
        Coracle__Peer__Message wire = samples_by_type[i].wire;
        wire.base = (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(&coracle__peer__message__descriptor);
        wire.type = message.type;
        wire.from = message.from;
        wire.to = message.to;
        wire.term = message.term;
        uint8_t expected[PEER_PROTOBUF_BYTES_MAX];
        size_t expected_bytes = coracle__peer__message__pack(&wire, expected);

        struct buffer out = {0}, copy = {0}, again = {0};
        struct peer_frame frame;
        size_t frame_bytes;
        peer_message_encode(&message, &out);
        assert_int_equal(peer_frame_next(buffer_bytes(&out), &frame, &frame_bytes), ERR_OK);
        if (!bytes_equal(frame.message, bytes_of(expected, expected_bytes)))
            fail_msg("sample %zu, of type %s, has other fields on the wire", i, peer_message_type_name(message.type));
        assert_int_equal(frame.trailer.size, peer_message_payload_bytes(&message));
        if (frame.trailer.size > 0 && message.type != PEER_PING)
            assert_memory_equal(frame.trailer.data + frame.trailer.size - 4, "data", 4);

        struct peer_message decoded;
        memset(&decoded, 0xee, sizeof decoded);
        assert_int_equal(receive(buffer_bytes(&out), &decoded, &copy), ERR_OK);
        peer_message_encode(&decoded, &again);
        assert_true(bytes_equal(buffer_bytes(&out), buffer_bytes(&again)));

        peer_message_release(&decoded);
        peer_message_release(&message);
        buffer_free(&out);
        buffer_free(&copy);
        buffer_free(&again);
    }
    assert_int_equal(types, (1u << PEER_MESSAGE_TYPE_END) - 2); /* every type was tested */
}

/* Returns an append with up to five entries, whose payloads are prefixes of `data`. */
static struct peer_message random_append(struct random *random, struct bytes data)
{
    struct peer_message message = {.type = PEER_APPEND, .term = random_u64(random)};
    struct peer_append *append = &message.append;
    uint32_t count = (uint32_t)random_below(random, 6);
    if (count > 0) append->entries = mem_alloc(count * sizeof(struct entry *));
    while (append->entry_count < count) {
        struct entry *entry = random_chance(random, 200)
                                  ? entry_new(ENTRY_EMPTY, 0)
                                  : new_command(bytes_of(data.data, random_below(random, data.size + 1)));
        entry_seal(entry, random_u64(random), message.term, (uint32_t)random_u64(random));
        append->entries[append->entry_count++] = entry;
    }
    return message;
}

TEST(test_entries)
{
    struct random random;
    random_seed(&random, 10);
    uint8_t data[300];
    for (size_t i = 0; i < sizeof data; i++) data[i] = (uint8_t)random_u64(&random);
    for (int round = 0; round < 300; round++) {
        struct peer_message message = random_append(&random, bytes_of(data, sizeof data)), decoded;
        struct buffer out = {0}, copy = {0};
        peer_message_encode(&message, &out);
        assert_int_equal(receive(buffer_bytes(&out), &decoded, &copy), ERR_OK);

        assert_int_equal(decoded.term, message.term);
        assert_int_equal(decoded.append.entry_count, message.append.entry_count);
        for (uint32_t i = 0; i < decoded.append.entry_count; i++) {
            const struct entry *sent = message.append.entries[i], *received = decoded.append.entries[i];
            assert_int_equal(received->refs, 1);
            assert_true(bytes_equal(bytes_of(sent->record, sent->record_bytes),
                                    bytes_of(received->record, received->record_bytes)));
        }
        peer_message_release(&decoded);
        peer_message_release(&message);
        buffer_free(&out);
        buffer_free(&copy);
    }
}

/* The type needn't be the first field. A field of another type is ignored, since a later release may use it here. */
TEST(test_fields_in_any_order)
{
    struct buffer frame = {0}, copy = {0};
    const char fields[] = {0x70, 9 /* context */, 0x28, 7 /* index */, 0x08, PEER_READ};
    struct peer_message message;
    make_frame(&frame, PEER_FRAME_MESSAGE, bytes_of(fields, sizeof fields), bytes_of(NULL, 0));
    assert_int_equal(receive(buffer_bytes(&frame), &message, &copy), ERR_OK);
    assert_int_equal(message.type, PEER_READ);
    assert_int_equal(message.read.id, 9);
    buffer_free(&frame);
    buffer_free(&copy);
}

/* Older members rely on the numbers and types of the fields. Checks a heartbeat byte by byte. */
TEST(test_bytes)
{
    static const uint8_t expected[] = {
        27,   0,    0,    0, 0, 0, 0, 0, 27, 0, 0, 0, 2, 0, 0, 0, /* size, crc (below), protobuf bytes, kind */
        0x08, 5,                                                  /* type */
        0x11, 1,    0,    0, 0, 0, 0, 0, 0,                       /* from, fixed */
        0x19, 2,    0,    0, 0, 0, 0, 0, 0,                       /* to */
        0x20, 0xac, 0x02,                                         /* term 300 */
        0x28, 1,                                                  /* index */
        0x70, 9,                                                  /* context: 14 */
    };
    struct peer_message message = {
        .type = PEER_APPEND, .from = 1, .to = 2, .term = 300, .append = {.previous_index = 1, .read_round = 9}};
    struct buffer out = {0};
    peer_message_encode(&message, &out);
    assert_int_equal(out.size, sizeof expected);
    assert_int_equal(get_u32(out.data + 4), crc32c(0, expected + 8, sizeof expected - 8));
    put_u32(out.data + 4, 0);
    assert_memory_equal(out.data, expected, sizeof expected);
    buffer_free(&out);
}

TEST(test_frames_in_a_row)
{
    struct buffer out = {0};
    peer_handshake_frame_append(bytes_of_string("any content"), &out);
    for (uint64_t i = 0; i < 10; i++) {
        struct peer_message message = {.type = PEER_VOTE, .term = i, .from = 1};
        peer_message_encode(&message, &out);
    }
    struct bytes rest = buffer_bytes(&out);
    uint64_t count = 0;
    while (rest.size > 0) {
        struct peer_frame frame;
        size_t frame_bytes;
        assert_int_equal(peer_frame_next(rest, &frame, &frame_bytes), ERR_OK);
        assert_int_equal(frame.kind, count == 0 ? PEER_FRAME_HANDSHAKE : PEER_FRAME_MESSAGE);
        if (count > 0) {
            struct peer_message message;
            assert_int_equal(peer_message_decode(&frame, &message), ERR_OK);
            assert_int_equal(message.term, count - 1);
        }
        rest = bytes_of(rest.data + frame_bytes, rest.size - frame_bytes);
        count++;
    }
    assert_int_equal(count, 11);
    buffer_free(&out);
}

/* ---- invalid frames ---- */

static struct buffer sample_frame(void)
{
    struct entry *entry = new_command(bytes_of_string("value"));
    struct peer_message message = {
        .type = PEER_APPEND, .from = 1, .to = 2, .term = 3, .append = {.entries = &entry, .entry_count = 1}};
    struct buffer out = {0};
    peer_message_encode(&message, &out);
    entry_unref(entry);
    return out;
}

TEST(test_truncated)
{
    struct buffer frame = sample_frame();
    for (size_t size = 0; size <= frame.size; size++) {
        struct buffer copy = {0};
        buffer_append(&copy, frame.data, size);
        struct peer_frame out;
        size_t frame_bytes = 99;
        assert_int_equal(peer_frame_next(buffer_bytes(&copy), &out, &frame_bytes),
                         size < frame.size ? ERR_NOT_READY : ERR_OK);
        assert_int_equal(frame_bytes, size < 8 ? 0 : frame.size);
        buffer_free(&copy);
    }
    buffer_free(&frame);
}

/* Every flipped bit is noticed. */
TEST(test_garbled)
{
    struct buffer frame = sample_frame(), copy = {0};
    for (size_t bit = 0; bit < frame.size * 8; bit++) {
        frame.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        struct peer_message message;
        enum error error = receive(buffer_bytes(&frame), &message, &copy);
        /* If the size became larger, the receiver may only wait. The later bytes won't match the checksum. */
        bool waits = error == ERR_NOT_READY && bit < 32;
        if (error != ERR_BAD_FRAME && !waits) fail_msg("bit %zu: %s", bit, error_code(error));
        frame.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    buffer_free(&frame);
    buffer_free(&copy);
}

TEST(test_other_protocols)
{
    static const char *const texts[] = {"GET / HTTP/1.1\r\n\r\n", "PRI * HTTP/2.0\r\n\r\n", "\x16\x03\x01\x06",
                                        "SSH-2.0-x\r\n", "\xff\xff\xff\xff"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        struct peer_frame frame;
        size_t frame_bytes;
        /* Each text is rejected at its fourth byte. */
        assert_int_equal(peer_frame_next(bytes_of(texts[i], 3), &frame, &frame_bytes), ERR_NOT_READY);
        assert_int_equal(peer_frame_next(bytes_of(texts[i], 4), &frame, &frame_bytes), ERR_BAD_FRAME);
        assert_int_equal(peer_frame_next(bytes_of_string(texts[i]), &frame, &frame_bytes), ERR_BAD_FRAME);
    }
}

TEST(test_headers_rejected)
{
    static const struct {
        uint32_t content_bytes, protobuf_bytes, kind;
        enum error error;
    } samples[] = {
        {PEER_FRAME_BYTES_MAX, 0, 2, ERR_NOT_READY},
        {PEER_FRAME_BYTES_MAX, PEER_PROTOBUF_BYTES_MAX, 2, ERR_NOT_READY},
        {PEER_FRAME_BYTES_MAX + 1, 0, 2, ERR_BAD_FRAME},
        {UINT32_MAX, 0, 2, ERR_BAD_FRAME},
        {100, 101, 2, ERR_BAD_FRAME},
        {10000, PEER_PROTOBUF_BYTES_MAX + 1, 2, ERR_BAD_FRAME},
        {100, 100, 0, ERR_BAD_FRAME},
        {100, 100, 3, ERR_BAD_FRAME},
        {100, 100, UINT32_MAX, ERR_BAD_FRAME},
        {100, 100, 1, ERR_NOT_READY},
        {100, 99, 1, ERR_BAD_FRAME},
        {PEER_PROTOBUF_BYTES_MAX + 1, PEER_PROTOBUF_BYTES_MAX + 1, 1, ERR_BAD_FRAME},
    };
    for (size_t i = 0; i < sizeof samples / sizeof samples[0]; i++) {
        uint8_t header[PEER_FRAME_HEADER_BYTES] = {0};
        put_u32(header, samples[i].content_bytes);
        put_u32(header + 8, samples[i].protobuf_bytes);
        put_u32(header + 12, samples[i].kind);
        struct peer_frame frame;
        size_t frame_bytes;
        enum error error = peer_frame_next(bytes_of(header, sizeof header), &frame, &frame_bytes);
        if (error != samples[i].error) fail_msg("sample %zu: %s", i, error_code(error));
    }
}

static struct bytes message_frame(struct buffer *frame, uint64_t type, uint64_t entry_count, const char *more,
                                  size_t more_size, struct bytes trailer)
{
    struct buffer protobuf = {0};
    buffer_append_byte(&protobuf, 0x08);
    for (; type >= 128; type >>= 7) buffer_append_byte(&protobuf, (uint8_t)(type | 128));
    buffer_append_byte(&protobuf, (uint8_t)type);
    if (entry_count > 0) {
        buffer_append_byte(&protobuf, 0xa0); /* 20, a varint */
        buffer_append_byte(&protobuf, 0x01);
        for (; entry_count >= 128; entry_count >>= 7) buffer_append_byte(&protobuf, (uint8_t)(entry_count | 128));
        buffer_append_byte(&protobuf, (uint8_t)entry_count);
    }
    buffer_append(&protobuf, more, more_size);
    struct bytes bytes = make_frame(frame, PEER_FRAME_MESSAGE, buffer_bytes(&protobuf), trailer);
    buffer_free(&protobuf);
    return bytes;
}

/* Complete frames with invalid contents. */
TEST(test_invalid_messages)
{
    struct buffer records = {0};
    struct entry *put = new_command(bytes_of_string("kv"));
    struct entry *empty = entry_new(ENTRY_EMPTY, 0);
    buffer_append(&records, put->record, put->record_bytes);
    buffer_append(&records, put->record, put->record_bytes);
    struct bytes none = bytes_of(NULL, 0), one = bytes_of(records.data, put->record_bytes),
                 two = buffer_bytes(&records);
    struct bytes cut = bytes_of(records.data, put->record_bytes + 31),
                 no_command = bytes_of(empty->record, empty->record_bytes);
    struct buffer bad_type = {0}, too_long = {0};
    buffer_append(&bad_type, put->record, put->record_bytes);
    bad_type.data[24] = 99;
    buffer_append(&too_long, put->record, put->record_bytes);
    put_u32(too_long.data, ENTRY_PAYLOAD_BYTES_MAX + 1);
    const struct {
        uint64_t type, entry_count;
        struct bytes trailer;
        enum error error;
    } samples[] = {
        {PEER_APPEND, 0, none, ERR_OK},
        {PEER_APPEND, 1, one, ERR_OK},
        {PEER_APPEND, 2, two, ERR_OK},
        {PEER_APPEND, 1, no_command, ERR_OK},
        {PEER_APPEND, 0, one, ERR_BAD_FRAME},
        {PEER_APPEND, 1, none, ERR_BAD_FRAME},
        {PEER_APPEND, 1, two, ERR_BAD_FRAME},
        {PEER_APPEND, 2, one, ERR_BAD_FRAME},
        {PEER_APPEND, 2, cut, ERR_BAD_FRAME},
        {PEER_APPEND, 1, cut, ERR_BAD_FRAME},
        {PEER_APPEND, UINT32_MAX, two, ERR_BAD_FRAME},
        {PEER_APPEND, 1, buffer_bytes(&bad_type), ERR_BAD_FRAME},
        {PEER_APPEND, 1, buffer_bytes(&too_long), ERR_BAD_FRAME},
        {PEER_FORWARD, 1, one, ERR_OK},
        {PEER_FORWARD, 0, none, ERR_BAD_FRAME},
        {PEER_FORWARD, 2, two, ERR_BAD_FRAME},
        {PEER_FORWARD, 1, no_command, ERR_BAD_FRAME},
        {PEER_VOTE, 0, none, ERR_OK},
        {PEER_VOTE, 1, one, ERR_BAD_FRAME},
        {PEER_VOTE, 0, one, ERR_BAD_FRAME},
        {PEER_APPEND_REPLY, 1, none, ERR_BAD_FRAME},
        {PEER_SNAPSHOT, 0, none, ERR_OK},
        {PEER_SNAPSHOT, 1, one, ERR_BAD_FRAME},
        {PEER_SNAPSHOT, 0, one, ERR_BAD_FRAME}, /* longer than its total, 0 */
        {0, 0, none, ERR_BAD_FRAME},
        {PEER_MESSAGE_TYPE_END - 1, 0, none, ERR_OK},
        {PEER_MESSAGE_TYPE_END, 0, none, ERR_BAD_FRAME},
        {0x7fffffff, 0, none, ERR_BAD_FRAME},
    };
    struct buffer frame = {0}, copy = {0};
    for (size_t i = 0; i < sizeof samples / sizeof samples[0]; i++) {
        struct bytes bytes = message_frame(&frame, samples[i].type, samples[i].entry_count, "", 0, samples[i].trailer);
        struct peer_message message;
        enum error error = receive(bytes, &message, &copy);
        if (error != samples[i].error) fail_msg("sample %zu: %s", i, error_code(error));
        if (error == ERR_OK) peer_message_release(&message);
    }

    /* Offsets and totals of a snapshot's chunk; 18 and 19 are varints. */
    static const struct {
        const char *fields;
        size_t size;
        enum error error;
    } chunks[] = {
        {"\x90\x01\x05\x98\x01\x0a", 6, ERR_OK},                                             /* 5 and 10: just fits */
        {"\x90\x01\x06\x98\x01\x0a", 6, ERR_BAD_FRAME},                                      /* 6 and 10 */
        {"\x90\x01\x0b\x98\x01\x0a", 6, ERR_BAD_FRAME},                                      /* begins after the end */
        {"\x90\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x98\x01\x0a", 15, ERR_BAD_FRAME}, /* 2^64 - 1 */
    };
    for (size_t i = 0; i < sizeof chunks / sizeof chunks[0]; i++) {
        struct bytes bytes =
            message_frame(&frame, PEER_SNAPSHOT, 0, chunks[i].fields, chunks[i].size, bytes_of_string("12345"));
        struct peer_message message;
        assert_int_equal(receive(bytes, &message, &copy), chunks[i].error);
    }
    /* A reason that isn't an error code. Field 11 is a varint. */
    struct peer_message message;
    const char reason[2] = {0x58, ERROR_COUNT};
    assert_int_equal(receive(message_frame(&frame, PEER_FORWARD_REPLY, 0, reason, 2, none), &message, &copy),
                     ERR_BAD_FRAME);
    const char last_reason[2] = {0x58, ERROR_COUNT - 1};
    assert_int_equal(receive(message_frame(&frame, PEER_FORWARD_REPLY, 0, last_reason, 2, none), &message, &copy),
                     ERR_OK);
    /* Invalid protobuf, and fields that a later version may add. */
    assert_int_equal(receive(message_frame(&frame, PEER_VOTE, 0, "\x20", 1, none), &message, &copy), ERR_BAD_FRAME);
    assert_int_equal(receive(message_frame(&frame, PEER_VOTE, 0, "\xfa\x07\x02hi", 5, none), &message, &copy), ERR_OK);

    entry_unref(put);
    entry_unref(empty);
    buffer_free(&bad_type);
    buffer_free(&too_long);
    buffer_free(&records);
    buffer_free(&frame);
    buffer_free(&copy);
}

/* Corrupt contents with valid checksums. No read goes past the end, and nothing leaks. */
TEST(test_random_contents)
{
    struct random random;
    random_seed(&random, 11);
    uint8_t data[40] = {0};
    int taken = 0;
    for (int round = 0; round < 20000; round++) {
        const struct sample *sample = &samples_by_type[random_below(&random, ARRAY_COUNT(samples_by_type))];
        struct peer_message message =
            round % 4 == 0 ? random_append(&random, bytes_of(data, sizeof data)) : message_of(sample);
        struct buffer out = {0}, copy = {0};
        peer_message_encode(&message, &out);
        for (uint64_t i = random_below(&random, 4); i > 0; i--) {
            size_t at = random_between(&random, 16, out.size - 1);
            out.data[at] = (uint8_t)random_u64(&random);
        }
        put_u32(out.data + 4, crc32c(0, out.data + 8, out.size - 8));
        struct peer_message decoded;
        enum error error = receive(buffer_bytes(&out), &decoded, &copy);
        assert_true(error == ERR_OK || error == ERR_BAD_FRAME);
        if (error == ERR_OK) {
            taken++;
            peer_message_release(&decoded);
        }
        peer_message_release(&message);
        buffer_free(&out);
        buffer_free(&copy);
    }
    assert_in_range(taken, 5000, 19000);
}

TEST(test_questions_and_their_replies_have_size_limits)
{
    static uint8_t data[PEER_QUESTION_REPLY_BYTES_MAX + 1];
    for (enum peer_message_type type = PEER_QUESTION; type <= PEER_QUESTION_REPLY; type++) {
        size_t limit = type == PEER_QUESTION ? PEER_QUESTION_BYTES_MAX : PEER_QUESTION_REPLY_BYTES_MAX;
        for (size_t size = limit; size <= limit + 1; size++) {
            struct peer_message message = {.type = type, .question = {.data = bytes_of(data, size)}};
            struct buffer encoded = {0};
            struct peer_frame frame;
            size_t frame_bytes;
            peer_message_encode(&message, &encoded);
            assert_int_equal(peer_frame_next(buffer_bytes(&encoded), &frame, &frame_bytes), ERR_OK);
            assert_int_equal(peer_message_decode(&frame, &message), size == limit ? ERR_OK : ERR_BAD_FRAME);
            if (size == limit) assert_int_equal(message.question.data.size, size);
            buffer_free(&encoded);
        }
    }
}
