/* The handshake's state machine, against fake peers that break its rules. Signatures are real where they matter. */
#include "replog/peers/handshake.h"

#include <stdio.h>

#include "../unit.h"
#include "os/crypto/crypto.h"
#include "peer_fixture.h"
#include "test/sim/ports/sim_keys.h"

static const struct private_key token = {"a join token"};

static struct peer_fixture fixture;
static struct fake_script member, unknown; /* both claim to be the other member */

static void begin_with(const struct keys *keys, bool dials)
{
    peer_fixture_init(&fixture, keys, dials);
    member = fake_script_of(fixture.other, &peer_fixture_other_key);
    unknown = fake_script_of(fixture.other, &peer_fixture_unknown_key);
}

static void begin(const struct keys *keys)
{
    begin_with(keys, false);
    peer_fixture_start(&fixture);
}

/* Begins with a cluster that has no secret, and trusts addresses. */
static void begin_open(void)
{
    begin_with(&sim_keys, false);
    fixture.config.secret = NULL;
    fixture.members.policy = ADMISSION_ADDRESSES;
    fixture.members.secret_key = (struct public_key){{0}};
    peer_fixture_start(&fixture);
}

static struct fake_peer *connect_and_settle(const struct fake_script *script)
{
    struct fake_peer *fake = fake_connect(&fixture, HOST_OTHER, script);
    peer_fixture_settle(&fixture);
    return fake;
}

static void send_handshake(struct fake_peer *fake, struct handshake_message message)
{
    fake_send(fake, &message);
    peer_fixture_settle(&fixture);
}

static void send_hello(struct fake_peer *fake, const struct peer_hello *hello)
{
    send_handshake(fake, (struct handshake_message){.kind = HANDSHAKE_HELLO, .hello = *hello});
}

static void send_raft(struct fake_peer *fake, member_id from, member_id to)
{
    struct buffer frame = {0};
    peer_message_encode(&(struct peer_message){.type = PEER_VOTE, .from = from, .to = to, .term = 9}, &frame);
    fake_send_bytes(fake, buffer_bytes(&frame));
    buffer_free(&frame);
    peer_fixture_settle(&fixture);
}

static void assert_nothing_reached_the_member(void)
{
    assert_int_equal(fixture.verdict_count + fixture.connected_count + fixture.rejected_count, 0);
    assert_int_equal(fixture.message_count, 0);
}

static void assert_dropped_silently(const struct fake_peer *fake)
{
    assert_null(fake->stream);
    assert_int_equal(fake->received.size, 0);
    assert_nothing_reached_the_member();
}

/* ---- the normal case ---- */

TEST(test_both_ends_prove_their_keys)
{
    for (unsigned dials = 0; dials < 2; dials++) {
        begin_with(&os_keys, dials);
        fake_listen(&fixture, &member);
        peer_fixture_start(&fixture);
        if (!dials) fake_connect(&fixture, HOST_OTHER, &member);
        peer_fixture_settle(&fixture);
        assert_int_equal(fixture.connected_count, 1);
        assert_int_equal(fixture.connected.admitted.credential, ADMITTED_BY_KEY);

        const struct fake_peer *fake = fixture.fakes[0];
        for (enum handshake_kind kind = 0; kind < HANDSHAKE_UNKNOWN; kind++)
            assert_int_equal(fake_received(fake, kind, NULL) > 0, kind != HANDSHAKE_REJECT);
        struct handshake_message message;
        fake_received(fake, HANDSHAKE_AUTHENTICATE, &message);
        struct proof_binding binding = {.signer_is_client = dials};
        memcpy(binding.exporter, fake->exporter, sizeof binding.exporter);
        for (enum proof_purpose purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++) {
            assert_int_equal(proof_verify(&os_keys, &message.authenticate.proofs[purpose], purpose, &binding),
                             purpose != PROOF_OF_JOIN_TOKEN);
        }
        peer_fixture_free(&fixture);
    }
}

TEST(test_news_is_sent_once)
{
    begin(&sim_keys);
    const struct fake_peer *fake = connect_and_settle(&member);
    unsigned frame_count = fake_frame_count(fake);
    peer_fixture_refresh(&fixture);
    assert_int_equal(fake_frame_count(fake), frame_count);

    fixture.members.index++;
    peer_fixture_refresh(&fixture);
    assert_int_equal(fake_received(fake, HANDSHAKE_MEMBERS, NULL), 2);
    fixture.hello.incarnation++;
    peer_fixture_refresh(&fixture);
    assert_int_equal(fake_received(fake, HANDSHAKE_HELLO, NULL), 2);
    assert_int_equal(fake_received(fake, HANDSHAKE_LAST_SEEN, NULL), 2);
    assert_int_equal(fake_frame_count(fake), frame_count + 3);
    peer_fixture_free(&fixture);
}

/* ---- every message in every state ---- */

enum { RAFT_MESSAGE = HANDSHAKE_UNKNOWN + 1, KIND_COUNT };

static void send_kind(struct fake_peer *fake, unsigned kind)
{
    struct handshake_message message = {.kind = (enum handshake_kind)kind, .members = {.count = 0}};
    if (kind == HANDSHAKE_AUTHENTICATE) message = fake_authenticate(fake, &member);
    if (kind == HANDSHAKE_HELLO) message.hello = member.hello;
    if (kind == HANDSHAKE_MEMBERS) message.members = fixture.members;
    if (kind == HANDSHAKE_REJECT) message.reject = (struct peer_reject){.reason = ERR_REMOVED};
    if (kind == RAFT_MESSAGE) {
        send_raft(fake, member.hello.member, fixture.hello.member);
    } else if (kind == HANDSHAKE_UNKNOWN) {
        struct buffer frame = {0};
        peer_handshake_frame_append(bytes_of_string("\x7a\x02hi"), &frame); /* field 15 */
        fake_send_bytes(fake, buffer_bytes(&frame));
        buffer_free(&frame);
        peer_fixture_settle(&fixture);
    } else {
        send_handshake(fake, message);
    }
}

TEST(test_every_message_in_every_state)
{
    /* The columns are Authenticate, Hello, Members, LastSeen, Located, Status, Reject, an unknown kind, and Raft.
       The connection stays open (o), and the message reaches the member (O). Or it is closed (x), after the message has
       reached the member (X). */
    static const struct {
        enum handshake_state state;
        enum peer_cluster_state cluster_state;
        const char *expected;
    } rows[] = {
        {HANDSHAKE_AUTHENTICATING, PEER_IN_CLUSTER, "oxxxxxxxx"},
        {HANDSHAKE_AWAITING_HELLO, PEER_IN_CLUSTER, "xOxxxxXxx"},
        {HANDSHAKE_WAITING, PEER_JOINING, "xOxxooXoo"},
        {HANDSHAKE_WAITING, PEER_IN_CLUSTER, "xOOOooXoo"},
        {HANDSHAKE_BOOTSTRAPPING, PEER_BOOTSTRAPPING, "xOxxooXoo"},
        {HANDSHAKE_BOOTSTRAPPING, PEER_IN_CLUSTER, "xOOOooXoo"},
        {HANDSHAKE_COMPARING, PEER_IN_CLUSTER, "xOOOooXoo"},
        {HANDSHAKE_ESTABLISHED, PEER_IN_CLUSTER, "xOOOooXoO"},
    };
    for (size_t i = 0; i < 2 * ARRAY_COUNT(rows); i++) {
        enum handshake_state state = rows[i / 2].state;
        char outcomes[KIND_COUNT + 1] = "";
        for (unsigned kind = 0; kind < KIND_COUNT; kind++) {
            bool dials = i % 2 == 1;
            begin_with(&sim_keys, dials);
            if (state >= HANDSHAKE_WAITING) fixture.verdict = state;
            member.hello.cluster_state = rows[i / 2].cluster_state;
            fake_listen(&fixture, NULL);
            peer_fixture_start(&fixture);
            if (!dials) fake_connect(&fixture, HOST_OTHER, NULL);
            peer_fixture_settle(&fixture);
            struct fake_peer *fake = fixture.fakes[0];
            if (state >= HANDSHAKE_AWAITING_HELLO) send_kind(fake, HANDSHAKE_AUTHENTICATE);
            if (state >= HANDSHAKE_WAITING) send_kind(fake, HANDSHAKE_HELLO);
            assert_non_null(fake->stream);

            fixture.verdict_count = 0;
            send_kind(fake, kind);
            bool has_reached = fixture.verdict_count + fixture.rejected_count + fixture.message_count > 0;
            outcomes[kind] = (fake->stream != NULL ? "oO" : "xX")[has_reached];
            peer_fixture_free(&fixture);
        }
        if (strcmp(outcomes, rows[i / 2].expected) != 0) fail_msg("row %zu, dialed %zu: %s", i / 2, i % 2, outcomes);
    }
}

TEST(test_raft_messages_are_sent_only_when_established)
{
    for (enum handshake_state state = HANDSHAKE_WAITING; state <= HANDSHAKE_ESTABLISHED; state++) {
        begin(&sim_keys);
        fixture.verdict = state;
        const struct fake_peer *fake = connect_and_settle(&member);
        unsigned frame_count = fake_frame_count(fake);
        peers_send(fixture.peers, &(struct peer_message){.type = PEER_VOTE, .to = member.hello.member});
        peer_fixture_settle(&fixture);
        assert_int_equal(fake_frame_count(fake) - frame_count, state == HANDSHAKE_ESTABLISHED);
        peer_fixture_free(&fixture);
    }
}

TEST(test_questions_are_only_for_data_members_that_keep_up)
{
    enum { FIT, NOT_ESTABLISHED, WITNESS, REMOVED, BACKLOGGED };
    static uint8_t backlog[PEERS_QUESTION_BACKLOG_BYTES];
    for (int kind = FIT; kind <= BACKLOGGED; kind++) {
        begin(&sim_keys);
        fixture.verdict = kind == NOT_ESTABLISHED ? HANDSHAKE_COMPARING : HANDSHAKE_ESTABLISHED;
        struct fake_script script = member;
        assert_non_null(connect_and_settle(&script)->stream);

        struct configuration members = fixture.members;
        members.items[HOST_OTHER].witness = kind == WITNESS;
        if (kind == REMOVED) members.count--;
        peers_set_members(fixture.peers, members.items[HOST_SELF].id, &members, false);
        struct peer_message chunk = {
            .type = PEER_SNAPSHOT, .to = script.hello.member, .snapshot = {.data = bytes_of(backlog, sizeof backlog)}};
        if (kind == BACKLOGGED) peers_send(fixture.peers, &chunk);

        assert_int_equal(peers_may_exchange_questions(fixture.peers, script.hello.member), kind == FIT);
        peer_fixture_free(&fixture);
    }
}

/* Returns the type of the next message that the fake peer has received outside of fragments, or 0 if there is none. The
   fragments before it are appended to `fragments`. */
static enum peer_message_type take_message(struct bytes *received, struct buffer *fragments)
{
    struct peer_frame frame;
    size_t size;
    while (peer_frame_next(*received, &frame, &size) == ERR_OK) {
        *received = bytes_of(received->data + size, received->size - size);
        struct peer_message message;
        if (frame.kind == PEER_FRAME_FRAGMENT) buffer_append(fragments, frame.trailer.data, frame.trailer.size);
        if (peer_message_decode(&frame, &message) == ERR_OK) return message.type;
    }
    return 0;
}

TEST(test_a_vote_overtakes_bulk_data)
{
    begin(&sim_keys);
    struct fake_peer *fake = connect_and_settle(&member);
    struct peer_message bulk = {
        .type = PEER_PING, .from = fixture.hello.member, .to = member.hello.member, .ping = {.padding_bytes = 200000}};
    peers_send(fixture.peers, &bulk);
    bulk.ping.padding_bytes = 0; /* however small, it stays behind the first */
    peers_send(fixture.peers, &bulk);
    peers_send(fixture.peers, &(struct peer_message){.type = PEER_VOTE, .to = member.hello.member});
    peer_fixture_settle(&fixture);

    struct bytes received = buffer_bytes(&fake->received);
    struct buffer fragments = {0}, none = {0};
    assert_int_equal(take_message(&received, &fragments), PEER_VOTE);
    assert_int_equal(fragments.size, 0);
    while (take_message(&received, &fragments) != 0) continue;
    struct bytes reassembled = buffer_bytes(&fragments);
    for (int i = 0; i < 2; i++) assert_int_equal(take_message(&reassembled, &none), PEER_PING);
    assert_int_equal(reassembled.size, 0);
    buffer_free(&fragments);
    peer_fixture_free(&fixture);
}

TEST(test_fragments_are_reassembled_and_checked)
{
    begin(&sim_keys);
    struct fake_peer *fake = connect_and_settle(&member);
    struct buffer message = {0}, frames = {0};
    peer_message_encode(
        &(struct peer_message){.type = PEER_VOTE, .from = member.hello.member, .to = fixture.hello.member}, &message);
    for (size_t i = 0; i < message.size; i++) {
        peer_fragment_frame_append(bytes_of(message.data + i, 1), &frames);
        if (i == 5) buffer_append(&frames, message.data, message.size);
    }
    fake_send_bytes(fake, buffer_bytes(&frames));
    peer_fixture_settle(&fixture);
    assert_int_equal(fixture.message_count, 2);

    /* Fragments can't be nested. */
    buffer_clear(&message);
    peer_fragment_frame_append(buffer_bytes(&frames), &message);
    fake_send_bytes(fake, buffer_bytes(&message));
    peer_fixture_settle(&fixture);
    assert_null(fake->stream);
    assert_int_equal(fixture.message_count, 2);
    buffer_free(&message);
    buffer_free(&frames);
    peer_fixture_free(&fixture);
}

TEST(test_a_peer_speaks_only_for_itself)
{
    begin(&sim_keys);
    struct fake_peer *fake = connect_and_settle(&member);
    send_raft(fake, member.hello.member + 1, fixture.hello.member);
    assert_null(fake->stream);
    fake = connect_and_settle(&member);
    send_raft(fake, member.hello.member, fixture.hello.member + 1);
    assert_null(fake->stream);
    assert_int_equal(fixture.message_count, 0);

    /* The secret would support any of these claims. */
    unknown.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    struct peer_hello renamed = unknown.hello, renumbered = unknown.hello;
    strcpy(renamed.node_id, "renamed");
    renumbered.member++;
    send_hello(fake = connect_and_settle(&unknown), &renamed);
    assert_null(fake->stream);
    send_hello(fake = connect_and_settle(&unknown), &renumbered);
    assert_null(fake->stream);
    unknown.hello = renamed;
    assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_UNKNOWN_MEMBER);
    unknown.hello = fixture.hello;
    assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_UNKNOWN_MEMBER);
    peer_fixture_free(&fixture);
}

/* ---- unauthenticated peers ---- */

TEST(test_an_unauthenticated_client_learns_only_a_public_key)
{
    static const struct join_token credential = {.key = {"this node's join token"}};
    begin_with(&os_keys, false);
    fixture.config.token = &credential;
    peer_fixture_start(&fixture);
    assert_int_equal(connect_and_settle(NULL)->received.size, 0);

    unknown.keys[PROOF_OF_CLUSTER_SECRET] = &(const struct private_key){"a guess"};
    unknown.keys[PROOF_OF_JOIN_TOKEN] = &token;
    const struct fake_peer *fake = connect_and_settle(&unknown);
    peer_fixture_run(&fixture, fixture.config.rpc_timeout); /* a rejected peer has this long to disconnect */
    assert_null(fake->stream);
    assert_nothing_reached_the_member();

    struct fake_peer server = *fake;
    server.is_client = false;
    struct handshake_message authenticate =
        fake_authenticate(&server, &(struct fake_script){.keys = {&peer_fixture_own_key}});
    struct buffer expected = {0};
    handshake_encode(&authenticate, &expected);
    handshake_encode(
        &(struct handshake_message){.kind = HANDSHAKE_REJECT, .reject = {.reason = ERR_PEER_UNAUTHENTICATED}},
        &expected);
    assert_true(bytes_equal(buffer_bytes(&fake->received), buffer_bytes(&expected)));
    buffer_free(&expected);
    peer_fixture_free(&fixture);
}

TEST(test_an_unauthenticated_server_gets_no_hello)
{
    begin_with(&sim_keys, true);
    fake_listen(&fixture, &unknown);
    peer_fixture_start(&fixture);
    peer_fixture_settle(&fixture);
    assert_int_equal(fake_frame_count(fixture.fakes[0]), 2);
    assert_int_equal(fake_received(fixture.fakes[0], HANDSHAKE_AUTHENTICATE, NULL), 1);
    assert_int_equal(fake_rejection(fixture.fakes[0]), ERR_PEER_UNAUTHENTICATED);
    assert_nothing_reached_the_member();
    peer_fixture_free(&fixture);
}

TEST(test_a_credential_for_another_member_gets_no_configuration)
{
    begin_with(&sim_keys, false);
    fixture.members.items[fixture.members.count++] = (struct configured_member){
        .id = 3, .key = sim_keys.public_of(&token), .join_token_expiry_s = 1, .peer_urls = member_urls_of("third", 1)};
    peer_fixture_start(&fixture);
    unknown.keys[PROOF_OF_JOIN_TOKEN] = &token;
    const struct fake_peer *fake = connect_and_settle(&unknown);
    assert_int_equal(fake_rejection(fake), ERR_PEER_UNAUTHENTICATED);
    assert_int_equal(fake_received(fake, HANDSHAKE_MEMBERS, NULL), 0);
    assert_nothing_reached_the_member();
    peer_fixture_free(&fixture);
}

TEST(test_a_proof_cannot_be_replayed)
{
    begin(&os_keys);
    struct fake_peer *overheard = connect_and_settle(NULL), *fake = connect_and_settle(NULL);
    send_handshake(fake, fake_authenticate(overheard, &member));
    assert_dropped_silently(fake);

    /* A replayed proof of a credential can't be combined with a fresh proof of the attacker's key either. */
    unknown.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    fake = connect_and_settle(NULL);
    struct handshake_message message = fake_authenticate(fake, &unknown);
    message.authenticate.proofs[PROOF_OF_CLUSTER_SECRET] =
        fake_authenticate(overheard, &unknown).authenticate.proofs[PROOF_OF_CLUSTER_SECRET];
    send_handshake(fake, message);
    assert_dropped_silently(fake);

    send_handshake(overheard, fake_authenticate(overheard, &member));
    assert_non_null(overheard->stream);
    peer_fixture_free(&fixture);
}

/* The attacker is at a member's address, so the node sends it a proof of the secret. */
TEST(test_a_proof_cannot_be_reflected_or_relayed)
{
    for (unsigned relays = 0; relays < 2; relays++) {
        begin_with(&os_keys, true);
        fake_listen(&fixture, NULL);
        peer_fixture_start(&fixture);
        peer_fixture_settle(&fixture);
        struct handshake_message stolen;
        assert_int_equal(fake_received(fixture.fakes[0], HANDSHAKE_AUTHENTICATE, &stolen), 1);

        struct fake_peer *fake = relays ? connect_and_settle(NULL) : fixture.fakes[0];
        struct handshake_message message = fake_authenticate(fake, &unknown);
        message.authenticate.proofs[PROOF_OF_CLUSTER_SECRET] = stolen.authenticate.proofs[PROOF_OF_CLUSTER_SECRET];
        send_handshake(fake, message);
        assert_null(fake->stream);
        assert_int_equal(fake_frame_count(fake), !relays);
        assert_non_null(strstr(fixture.logged, "invalid signature"));
        assert_nothing_reached_the_member();
        peer_fixture_free(&fixture);
    }
}

TEST(test_an_authenticate_must_be_complete_and_correct)
{
    enum { NO_MEMBER_KEY, OTHER_PURPOSE, STOLEN_KEY, SMALL_ORDER, OWN_KEY, TOO_OLD, TOO_NEW, FAULT_COUNT };
    begin(&os_keys);
    unknown.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    for (unsigned fault = 0; fault < FAULT_COUNT; fault++) {
        struct fake_peer *fake = connect_and_settle(NULL);
        unknown.keys[PROOF_OF_MEMBER_KEY] = fault == OWN_KEY ? &peer_fixture_own_key : &peer_fixture_unknown_key;
        struct handshake_message message = fake_authenticate(fake, &unknown);
        struct peer_authenticate *authenticate = &message.authenticate;
        struct proof *proof = &authenticate->proofs[PROOF_OF_MEMBER_KEY];
        if (fault == NO_MEMBER_KEY) *proof = (struct proof){0};
        if (fault == OTHER_PURPOSE) *proof = authenticate->proofs[PROOF_OF_CLUSTER_SECRET];
        if (fault == STOLEN_KEY) proof->key = fixture.members.items[HOST_OTHER].key;
        if (fault == SMALL_ORDER) *proof = (struct proof){.key = {{1}}, .signature = {1}};
        if (fault == TOO_OLD) authenticate->version_min = authenticate->version_max = PEER_PROTOCOL_VERSION - 1;
        if (fault == TOO_NEW) authenticate->version_min = authenticate->version_max = PEER_PROTOCOL_VERSION + 1;
        send_handshake(fake, message);
        assert_dropped_silently(fake);
    }
    peer_fixture_free(&fixture);
}

TEST(test_no_connection_without_an_exporter)
{
    begin_with(&sim_keys, true);
    fixture.net_operations.exporter = NULL;
    fake_listen(&fixture, &member);
    peer_fixture_start(&fixture);
    peer_fixture_settle(&fixture);
    assert_dropped_silently(fixture.fakes[0]);
    assert_dropped_silently(connect_and_settle(&member));
    assert_non_null(strstr(fixture.logged, "the connection isn't TLS 1.3"));
    peer_fixture_free(&fixture);
}

/* The header is enough for the decision, so nothing more is buffered. */
TEST(test_the_size_limit_of_a_frame_grows_with_trust)
{
    static const struct {
        enum handshake_state state;
        uint32_t content_bytes_max;
    } limits[] = {{HANDSHAKE_AUTHENTICATING, HANDSHAKE_UNAUTHENTICATED_FRAME_BYTES_MAX - PEER_FRAME_HEADER_BYTES},
                  {HANDSHAKE_AWAITING_HELLO, PEER_PROTOBUF_BYTES_MAX},
                  {HANDSHAKE_WAITING, PEER_PROTOBUF_BYTES_MAX},
                  {HANDSHAKE_ESTABLISHED, PEER_FRAME_BYTES_MAX}};
    for (size_t i = 0; i < 2 * ARRAY_COUNT(limits); i++) {
        enum handshake_state state = limits[i / 2].state;
        begin(&sim_keys);
        fixture.verdict = state;
        if (state == HANDSHAKE_AWAITING_HELLO) member.hello.member = 0;
        struct fake_peer *fake = connect_and_settle(state == HANDSHAKE_AUTHENTICATING ? NULL : &member);
        uint8_t header[PEER_FRAME_HEADER_BYTES] = {[12] = PEER_FRAME_MESSAGE};
        put_u32(header, limits[i / 2].content_bytes_max + (uint32_t)(i % 2));
        fake_send_bytes(fake, bytes_of(header, sizeof header));
        peer_fixture_settle(&fixture);
        assert_int_equal(fake->stream == NULL, i % 2);
        peer_fixture_free(&fixture);
    }
}

/* ---- admission by address ---- */

TEST(test_a_new_key_is_admitted_once_it_is_found_at_the_address)
{
    begin_open();
    fake_listen(&fixture, &unknown);
    assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_PEER_UNAUTHENTICATED);
    peer_fixture_run(&fixture, PEERS_DIAL_BACK_INTERVAL);
    assert_int_equal(fixture.connected_count, 1);
    assert_int_equal(fixture.connected.admitted.credential, ADMITTED_BY_ADDRESS);
    peer_fixture_run(&fixture, 3 * fixture.config.rpc_timeout);
    assert_int_equal(fixture.logged_count, 0);
    peer_fixture_free(&fixture);
}

/* Neither the connection's source address nor the address in its Hello counts. */
TEST(test_another_key_at_the_address_admits_nobody_else)
{
    begin_open();
    member.hello.member = 0; /* the member doesn't finish its handshake, so it doesn't interfere */
    fake_listen(&fixture, &member);
    for (unsigned i = 0; i < 10; i++)
        assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_PEER_UNAUTHENTICATED);
    assert_true(fixture.accepted_count > 0);
    assert_nothing_reached_the_member();
    peer_fixture_free(&fixture);
}

TEST(test_a_found_key_is_forgotten)
{
    begin_open();
    fake_listen(&fixture, &unknown);
    while (fixture.connected_count == 0) peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
    fixture.listener_script = (struct fake_script){0};
    fake_abort(fixture.fakes[0]);
    assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_OK);
    peer_fixture_run(&fixture, 11 * fixture.config.rpc_timeout);
    assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_PEER_UNAUTHENTICATED);
    peer_fixture_free(&fixture);
}

/* ---- changes of the rules ---- */

TEST(test_a_stricter_policy_closes_connections)
{
    begin_open();
    fake_listen(&fixture, &unknown);
    while (fixture.connected_count == 0) peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
    fixture.rules.has_users = true;
    peer_fixture_refresh(&fixture);
    assert_int_equal(fake_rejection(fixture.fakes[0]), ERR_PEER_UNAUTHENTICATED);
    assert_int_equal(fixture.lost_count, 1);
    peer_fixture_free(&fixture);
}

/* A peer can't avoid that by delaying its Hello. */
TEST(test_a_new_secret_closes_connections)
{
    begin(&sim_keys);
    struct fake_script non_member = fake_script_of("extra", &peer_fixture_unknown_key);
    non_member.keys[PROOF_OF_CLUSTER_SECRET] = member.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    const struct fake_peer *pinned = connect_and_settle(&member), *identified = connect_and_settle(&non_member);
    non_member.hello.member = 0;
    const struct fake_peer *waiting = connect_and_settle(&non_member);
    assert_true(identified->stream != NULL && waiting->stream != NULL);

    fixture.members.secret_key.bytes[0]++;
    fixture.members.index++;
    peer_fixture_refresh(&fixture);
    assert_int_equal(fake_rejection(identified), ERR_PEER_UNAUTHENTICATED);
    assert_int_equal(fake_received(identified, HANDSHAKE_MEMBERS, NULL), 1);
    assert_int_equal(fake_rejection(waiting), ERR_PEER_UNAUTHENTICATED);
    assert_non_null(pinned->stream);
    peer_fixture_free(&fixture);
}

TEST(test_a_token_expires_on_an_open_connection)
{
    begin_with(&sim_keys, false);
    struct configured_member *entry = &fixture.members.items[HOST_OTHER];
    entry->node_id[0] = '\0';
    entry->key = sim_keys.public_of(&token);
    entry->join_token_expiry_s = 100;
    peer_fixture_start(&fixture);
    unknown.keys[PROOF_OF_JOIN_TOKEN] = &token;
    const struct fake_peer *fake = connect_and_settle(&unknown);
    assert_int_equal(fixture.connected.admitted.credential, ADMITTED_BY_JOIN_TOKEN);
    fixture.rules.now_s = entry->join_token_expiry_s;
    peer_fixture_run(&fixture, fixture.config.rpc_timeout / 2);
    assert_int_equal(fake_rejection(fake), ERR_JOIN_TOKEN_EXPIRED);
    peer_fixture_free(&fixture);
}

TEST(test_a_removed_member_is_notified)
{
    begin(&sim_keys);
    const struct fake_peer *connected = connect_and_settle(&member);
    configuration_remove(&fixture.members, member.hello.member);
    fixture.members.index = 12;
    peer_fixture_refresh(&fixture);
    const struct fake_peer *both[] = {connected, connect_and_settle(&member)};
    peer_fixture_run(&fixture, fixture.config.rpc_timeout); /* a rejected peer has this long to disconnect */
    for (size_t i = 0; i < ARRAY_COUNT(both); i++) {
        struct handshake_message message;
        assert_null(both[i]->stream);
        assert_int_equal(fake_received(both[i], HANDSHAKE_REJECT, &message), 1);
        assert_int_equal(message.reject.reason, ERR_REMOVED);
        assert_int_equal(message.reject.removed_member, member.hello.member);
        assert_int_equal(message.reject.members_index, 12);
    }
    assert_int_equal(fake_frame_count(both[1]), 2);
    peer_fixture_free(&fixture);
}

TEST(test_a_later_hello_is_validated_again)
{
    begin(&sim_keys);
    struct fake_peer *fake = connect_and_settle(&member);
    send_handshake(fake, (struct handshake_message){.kind = HANDSHAKE_LAST_SEEN});
    assert_true(fixture.connected.has_last_seen);
    member.hello.incarnation++;
    send_hello(fake, &member.hello);
    assert_int_equal(fixture.connected.hello.incarnation, member.hello.incarnation);
    assert_false(fixture.connected.has_last_seen);

    /* A peer can't leave its cluster. Otherwise its earlier messages as a member would count without startup
       verification. */
    struct peer_hello others[] = {member.hello, member.hello};
    others[0].cluster.id++;
    others[1].cluster_state = PEER_BOOTSTRAPPING;
    for (unsigned i = 0; i < ARRAY_COUNT(others); i++) {
        send_hello(fake, &others[i]);
        assert_null(fake->stream);
        assert_int_equal(fixture.lost_count, i + 1);
        fake = connect_and_settle(&member);
    }
    peer_fixture_free(&fixture);
}
