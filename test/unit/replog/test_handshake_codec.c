/* The handshake's messages: valid ones round-trip, and invalid ones are rejected. */
#include "replog/peers/handshake_codec.h"

#include <stdio.h>

#include "../unit.h"
#include "replog/peers/handshake.h"

static struct handshake_message sent, received;

/* Begins a message of which every byte is 0, so that messages can be compared as bytes. */
static void begin(enum handshake_kind kind)
{
    memset(&sent, 0, sizeof sent);
    sent.kind = kind;
}

static enum error decode(struct bytes protobuf)
{
    memset(&received, 0, sizeof received);
    return handshake_decode(&(struct peer_frame){.kind = PEER_FRAME_HANDSHAKE, .message = protobuf}, &received);
}

/* Returns the result of decoding `sent`. */
static enum error transmit(void)
{
    struct buffer out = {0};
    struct peer_frame frame;
    size_t frame_bytes;
    handshake_encode(&sent, &out);
    assert_int_equal(peer_frame_next(buffer_bytes(&out), &frame, &frame_bytes), ERR_OK);
    assert_int_equal(frame_bytes, out.size);
    if (sent.kind == HANDSHAKE_AUTHENTICATE) assert_true(frame_bytes <= HANDSHAKE_UNAUTHENTICATED_FRAME_BYTES_MAX);
    for (size_t size = 1; size < frame.message.size && size < 500; size++)
        assert_int_equal(decode(bytes_of(frame.message.data, size)), ERR_BAD_FRAME);
    enum error error = decode(frame.message);
    buffer_free(&out);
    return error;
}

static void assert_round_trip(void)
{
    assert_int_equal(transmit(), ERR_OK);
    assert_memory_equal(&received, &sent, sizeof sent);
}

static void set_longest_url(struct member_url *url, uint32_t number)
{
    memset(url->host, 'h', ADDRESS_BYTES_MAX);
    url->port = (uint16_t)(UINT16_MAX - number);
    url->https = number % 2 == 1;
}

static void set_longest_urls(struct member_urls *urls)
{
    for (urls->count = 0; urls->count < MEMBER_URLS_MAX; urls->count++)
        set_longest_url(&urls->items[urls->count], urls->count);
}

static void begin_hello(void)
{
    begin(HANDSHAKE_HELLO);
    sent.hello.member = sent.hello.incarnation = sent.hello.peer_url.port = 1;
    sent.hello.node_id[0] = 'n';
    sent.hello.peer_url.host[0] = 'h';
}

/* ---- round trips ---- */

TEST(test_authenticate)
{
    begin(HANDSHAKE_AUTHENTICATE);
    sent.authenticate.version_min = 3;
    sent.authenticate.version_max = UINT32_MAX;
    for (int purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++) {
        memset(&sent.authenticate.proofs[purpose].key, 1 + purpose, KEY_BYTES);
        memset(sent.authenticate.proofs[purpose].signature, 10 + purpose, KEY_SIGNATURE_BYTES);
        assert_round_trip();
    }
}

TEST(test_hello)
{
    struct peer_hello *hello = &sent.hello;
    begin_hello();
    assert_round_trip();
    hello->bootstrap.nonce = 2;
    hello->bootstrap.cluster_token = 3;
    hello->bootstrap.settings_hash = 4;
    assert_round_trip();
    assert_true(peer_hello_nonce(hello) == 2 && peer_hello_cluster_id(hello) == 0);

    begin_hello();
    hello->cluster_state = PEER_JOINING;
    hello->join_role = PEER_JOINS_AS_WITNESS;
    assert_round_trip();
    assert_true(peer_hello_nonce(hello) == 0 && peer_hello_cluster_id(hello) == 0);

    hello->cluster_state = PEER_IN_CLUSTER;
    hello->member = UINT64_MAX;
    hello->incarnation = UINT64_MAX - 1;
    hello->cluster.nonce = 5;
    hello->cluster.cluster_token = 6;
    hello->cluster.id = 7;
    hello->cluster.members_index = 8;
    memset(hello->node_id, 'n', NODE_ID_BYTES_MAX);
    memset(hello->version, 'v', sizeof hello->version - 1);
    set_longest_url(&hello->peer_url, 7);
    set_longest_urls(&hello->client_urls);
    assert_round_trip();
    assert_true(peer_hello_nonce(hello) == 5 && peer_hello_cluster_id(hello) == 7);

    hello->cluster.fork_id = 9;
    assert_round_trip();
}

TEST(test_the_largest_configuration)
{
    begin(HANDSHAKE_MEMBERS);
    struct configuration *members = &sent.members;
    members->policy = ADMISSION_CREDENTIALS;
    members->removed_count = MEMBERS_REMOVED_MAX;
    members->release = 6;
    for (; members->vouchers.count < VOUCHERS_MAX; members->vouchers.count++)
        members->vouchers.items[members->vouchers.count] = (struct voucher){VOUCHER_BYTES_MAX, {1}};
    for (; members->count < MEMBERS_MAX; members->count++) {
        struct configured_member *member = &members->items[members->count];
        member->id = member->key.bytes[0] = (uint8_t)(members->count + 1);
        memset(member->node_id, 'n', NODE_ID_BYTES_MAX);
        set_longest_urls(&member->peer_urls);
        set_longest_urls(&member->client_urls);
    }
    assert_round_trip();

    struct buffer encoded = {0};
    configuration_append(members, &encoded);
    assert_true(encoded.size <= CONFIGURATION_BYTES_MAX);
    buffer_free(&encoded);
}

TEST(test_the_other_messages)
{
    begin(HANDSHAKE_LAST_SEEN);
    assert_round_trip();
    sent.last_seen = (struct peer_last_seen){
        .term = 1, .known = {.incarnation = 2, .term = 3, .last_term = 4, .last_index = 5}, .compared = UINT64_MAX};
    assert_round_trip();

    begin(HANDSHAKE_LOCATED);
    assert_round_trip();

    begin(HANDSHAKE_STATUS);
    assert_round_trip();
    memset(sent.status.report, 0xff, sent.status.report_bytes = PEER_REPORT_BYTES_MAX);
    assert_round_trip();

    begin(HANDSHAKE_REJECT);
    sent.reject.reason = ERR_REMOVED;
    sent.reject.removed_member = 2;
    sent.reject.members_index = 3;
    assert_round_trip();
    sent.reject.fork_id = 4;
    set_longest_url(&sent.reject.sender_url, 0);
    memset(sent.reject.detail, 'd', sizeof sent.reject.detail - 1);
    assert_round_trip();
}

/* ---- validation ---- */

TEST(test_invalid_hellos)
{
    enum { NO_MEMBER, NO_INCARNATION, NO_CLUSTER, UNKNOWN_ROLE, ESCAPE_IN_VERSION, FAULT_COUNT };
    for (unsigned fault = 0; fault < FAULT_COUNT; fault++) {
        begin_hello();
        if (fault == NO_MEMBER) sent.hello.member = 0;
        if (fault == NO_INCARNATION) sent.hello.incarnation = 0;
        if (fault == NO_CLUSTER) sent.hello.cluster_state = PEER_IN_CLUSTER;
        if (fault == UNKNOWN_ROLE) sent.hello.cluster_state = PEER_JOINING;
        if (fault == UNKNOWN_ROLE) sent.hello.join_role = PEER_JOINS_AS_WITNESS + 1;
        if (fault == ESCAPE_IN_VERSION) strcpy(sent.hello.version, "\x1b[2J");
        if (transmit() != ERR_BAD_FRAME) fail_msg("fault %u", fault);
    }
    static const char *const names[] = {"", "a b", "a\n", "-a", "a;b", "../a", "\xc3\xa4"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        begin_hello();
        strcpy(sent.hello.node_id, names[i]);
        if (transmit() != ERR_BAD_FRAME) fail_msg("name %zu", i);
    }
}

/* Clients get these addresses, and members connect to them. */
TEST(test_addresses_that_lead_nowhere)
{
    static const struct {
        const char *host;
        uint16_t port;
        bool is_valid;
    } cases[] = {{"h", 1, true},    {"::1", 1, true},   {"./s", 0, true},  {"", 1, false},
                 {"h", 0, false},   {"h h", 1, false},  {"h\n", 1, false}, {"\xff", 1, false},
                 {"h:1", 1, false}, {"h/\n", 0, false}, {"h/s", 1, false}, {"u@h", 1, false}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct member_urls urls = member_urls_of(cases[i].host, cases[i].port);
        enum error expected = cases[i].is_valid ? ERR_OK : ERR_BAD_FRAME;
        begin_hello();
        sent.hello.peer_url = urls.items[0];
        assert_int_equal(transmit(), expected);
        begin_hello();
        sent.hello.client_urls = urls;
        assert_int_equal(transmit(), expected);
        begin(HANDSHAKE_REJECT);
        sent.reject.reason = ERR_REMOVED;
        sent.reject.sender_url = urls.items[0];
        if (sent.reject.sender_url.host[0] != 0) assert_int_equal(transmit(), expected);
    }
}

TEST(test_members_can_be_dialed)
{
    begin(HANDSHAKE_MEMBERS);
    assert_int_equal(transmit(), ERR_BAD_FRAME);
    sent.members.items[sent.members.count++].id = 1;
    assert_int_equal(transmit(), ERR_BAD_FRAME);
    sent.members.items[0].peer_urls = member_urls_of("h", 1);
    assert_int_equal(transmit(), ERR_OK);
}

TEST(test_a_reject_has_a_reason_and_can_be_logged)
{
    begin(HANDSHAKE_REJECT);
    assert_int_equal(transmit(), ERR_BAD_FRAME);
    sent.reject.reason = ERROR_COUNT;
    assert_int_equal(transmit(), ERR_BAD_FRAME);
    sent.reject = (struct peer_reject){.reason = ERR_UNTRUSTED, .detail = "a\" b\n\x1b\xff"};
    assert_int_equal(transmit(), ERR_OK);
    assert_string_equal(received.reject.detail, "a? b???");
}

/* ---- what handshake_encode can't write ---- */

static void append_field(struct buffer *out, uint8_t number, struct bytes content)
{
    buffer_append_byte(out, (uint8_t)(number << 3 | 2));
    buffer_append_byte(out, (uint8_t)(content.size | 0x80));
    buffer_append_byte(out, (uint8_t)(content.size >> 7));
    buffer_append(out, content.data, content.size);
}

/* Decodes a message of this kind that has `fields`, followed by `count` times one more field. */
static enum error decode_with(enum handshake_kind kind, struct bytes fields, uint8_t number, struct bytes content,
                              size_t count)
{
    struct buffer message = {0}, handshake = {0};
    buffer_append(&message, fields.data, fields.size);
    for (size_t i = 0; i < count; i++) append_field(&message, number, content);
    append_field(&handshake, kind == HANDSHAKE_LOCATED ? 8 : (uint8_t)(kind + 1), buffer_bytes(&message));
    enum error error = decode(buffer_bytes(&handshake));
    buffer_free(&message);
    buffer_free(&handshake);
    return error;
}

#define BYTES(literal) bytes_of(literal, sizeof literal - 1)
#define URL "\x0a\x01h\x10\x01"
#define IDENTITY "\x09\x01\0\0\0\0\0\0\0\x12\x01n\x18\x01"
#define BOOTSTRAPPING "\x3a\0"
#define HELLO IDENTITY "\x2a\x05" URL BOOTSTRAPPING

TEST(test_every_limit)
{
    static uint8_t filler[4096];
    memset(filler, 'x', sizeof filler);
    for (size_t over = 0; over < 2; over++) {
        enum error expected = over ? ERR_BAD_FRAME : ERR_OK;
        struct bytes name = bytes_of(filler, NODE_ID_BYTES_MAX + over);
        struct bytes version = bytes_of(filler, PEER_VERSION_BYTES - 1 + over);
        struct bytes report = bytes_of(filler, PEER_REPORT_BYTES_MAX + over);
        struct bytes detail = bytes_of(filler, ERROR_TEXT_BYTES - 1 + over);
        assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 2, name, 1), expected);
        assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 4, version, 1), expected);
        assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 6, BYTES(URL), MEMBER_URLS_MAX + over), expected);
        assert_int_equal(decode_with(HANDSHAKE_STATUS, BYTES(""), 1, report, 1), expected);
        assert_int_equal(decode_with(HANDSHAKE_REJECT, BYTES("\x08\x01"), 3, detail, 1), expected);

        struct buffer url = {0};
        buffer_append(&url, "\x10\x01", 2);
        append_field(&url, 1, bytes_of(filler, ADDRESS_BYTES_MAX + over));
        assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 6, buffer_bytes(&url), 1), expected);
        buffer_free(&url);
        struct bytes port = over ? BYTES("\x0a\x01h\x10\x81\x80\x04") : BYTES("\x0a\x01h\x10\xff\xff\x03");
        assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 6, port, 1), expected);
    }
}

TEST(test_required_parts)
{
    struct bytes none = BYTES("");
    assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(IDENTITY BOOTSTRAPPING), 0, none, 0), ERR_BAD_FRAME);
    assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(IDENTITY), 5, BYTES(URL), 1), ERR_BAD_FRAME);
    assert_int_equal(decode_with(HANDSHAKE_REJECT, BYTES("\x08\x01"), 14, none, 1), ERR_BAD_FRAME);
    assert_int_equal(decode_with(HANDSHAKE_MEMBERS, none, 0, none, 0), ERR_BAD_FRAME);
    assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 2, BYTES("n\0n"), 1), ERR_BAD_FRAME);
}

TEST(test_a_proof_has_exact_sizes_and_a_key)
{
    static const uint8_t some[KEY_SIGNATURE_BYTES + 1] = {1}, zeros[KEY_BYTES];
    for (size_t i = 0; i < 10; i++) {
        size_t key_bytes = KEY_BYTES - 1 + i % 3, signature_bytes = KEY_SIGNATURE_BYTES - 1 + i / 3;
        struct buffer proof = {0};
        append_field(&proof, 1, i < 9 ? bytes_of(some, key_bytes) : bytes_of(zeros, KEY_BYTES));
        append_field(&proof, 2, bytes_of(some, i < 9 ? signature_bytes : KEY_SIGNATURE_BYTES));
        bool is_valid = key_bytes == KEY_BYTES && signature_bytes == KEY_SIGNATURE_BYTES;
        for (uint8_t field = 3; field <= 5; field++) {
            assert_int_equal(decode_with(HANDSHAKE_AUTHENTICATE, BYTES(""), field, buffer_bytes(&proof), 1),
                             is_valid ? ERR_OK : ERR_BAD_FRAME);
        }
        buffer_free(&proof);
    }
}

TEST(test_the_address_in_a_located_of_release_0_7_is_ignored)
{
    assert_int_equal(decode_with(HANDSHAKE_LOCATED, BYTES(""), 1, BYTES(URL), 1), ERR_OK);
    assert_int_equal(received.kind, HANDSHAKE_LOCATED);
}

TEST(test_a_later_release_may_add_fields_and_kinds)
{
    assert_int_equal(decode_with(HANDSHAKE_HELLO, BYTES(HELLO), 15, BYTES("new"), 1), ERR_OK);
    assert_int_equal(decode(BYTES("\x7a\x02hi")), ERR_OK);
    assert_int_equal(received.kind, HANDSHAKE_UNKNOWN);
    assert_int_equal(decode(BYTES("\xff\xff\xff")), ERR_BAD_FRAME);
}

TEST(test_each_decoder_reads_only_its_kind_of_frame)
{
    struct peer_frame frame = {.kind = PEER_FRAME_MESSAGE, .message = BYTES("\x22\0")};
    assert_int_equal(handshake_decode(&frame, &received), ERR_BAD_FRAME);
    struct peer_message message;
    frame = (struct peer_frame){.kind = PEER_FRAME_HANDSHAKE, .message = BYTES("\x08\x01")};
    assert_int_equal(peer_message_decode(&frame, &message), ERR_BAD_FRAME);
}
