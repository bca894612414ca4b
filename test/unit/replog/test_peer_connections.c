/* Establishing and maintaining connections between members. test_handshake.c tests the handshake on them. */
#include <stdio.h>

#include "../unit.h"
#include "peer_fixture.h"
#include "test/sim/ports/sim_keys.h"

static struct peer_fixture fixture;
static struct fake_script member; /* the other one */

static void begin(bool dials)
{
    peer_fixture_init(&fixture, &sim_keys, dials);
    member = fake_script_of(fixture.other, &peer_fixture_other_key);
}

static struct fake_peer *connect_and_settle(const struct fake_script *script)
{
    struct fake_peer *fake = fake_connect(&fixture, HOST_OTHER, script);
    peer_fixture_settle(&fixture);
    return fake;
}

static struct fake_script holder_of_secret(const char *node_id)
{
    struct fake_script script = fake_script_of(node_id, &peer_fixture_unknown_key);
    script.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    return script;
}

static unsigned open_count(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < fixture.fake_count; i++) count += fixture.fakes[i]->stream != NULL;
    return count;
}

/* ---- timeouts and limits ---- */

TEST(connecting_may_take_longer_than_the_handshake)
{
    begin(true);
    fake_listen(&fixture, &member);
    fixture.network.links[HOST_SELF][HOST_OTHER].latency = fixture.config.rpc_timeout / 2;
    fixture.network.links[HOST_OTHER][HOST_SELF].latency = fixture.config.rpc_timeout;
    peer_fixture_start(&fixture);
    peer_fixture_run(&fixture, 2 * fixture.config.rpc_timeout);
    assert_int_equal(fixture.connected_count, 1);
    assert_int_equal(fixture.accepted_count, 1);
    peer_fixture_free(&fixture);
}

TEST(an_unfinished_handshake_times_out)
{
    begin(false);
    peer_fixture_start(&fixture);
    member.hello.member = 0;
    fake_connect(&fixture, HOST_OTHER, NULL);
    fake_connect(&fixture, HOST_OTHER, &member);
    struct fake_peer *slow = connect_and_settle(NULL);
    struct handshake_message authenticate = fake_authenticate(slow, &member);
    struct buffer frame = {0};
    handshake_encode(&authenticate, &frame);
    for (size_t i = 0; i < 15; i++) {
        if (i <= 5) assert_int_equal(open_count(), 3);
        fake_send_bytes(slow, bytes_of(frame.data + i, 1));
        peer_fixture_run(&fixture, fixture.config.rpc_timeout / 10);
    }
    assert_int_equal(open_count(), 0);
    buffer_free(&frame);
    peer_fixture_free(&fixture);
}

TEST(status_messages_keep_an_idle_connection_alive)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_peer *fake = connect_and_settle(&member);
    for (unsigned i = 0; i < 10; i++) {
        fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_STATUS});
        peer_fixture_run(&fixture, fixture.config.rpc_timeout / 2);
    }
    assert_non_null(fake->stream);
    assert_in_range(fake_received(fake, HANDSHAKE_STATUS, NULL), 10, 12);

    peer_fixture_run(&fixture, fixture.config.rpc_timeout);
    assert_null(fake->stream);
    assert_int_equal(fixture.lost_count, 1);
    peer_fixture_free(&fixture);
}

TEST(lost_connections_and_malformed_messages_are_counted)
{
    struct peer_stats stats[MEMBERS_MAX];
    begin(false);
    peer_fixture_start(&fixture);
    fake_abort(connect_and_settle(&member));
    peer_fixture_settle(&fixture);
    assert_int_equal(peers_get_stats(fixture.peers, stats), 1);
    assert_int_equal(stats[0].disconnections, 1);
    assert_int_equal(stats[0].malformed_messages, 0);

    /* The same bytes count only if they come from the member. */
    struct bytes garbage = bytes_of_string("this is no frame of the peer protocol");
    fake_send_bytes(connect_and_settle(NULL), garbage);
    fake_send_bytes(connect_and_settle(&member), garbage);
    peer_fixture_settle(&fixture);
    peers_get_stats(fixture.peers, stats);
    assert_int_equal(stats[0].disconnections, 2);
    assert_int_equal(stats[0].malformed_messages, 1);
    peer_fixture_free(&fixture);
}

/* Sends a Status after each pause, for that long in all. */
static void send_with_pauses(struct fake_peer *fake, time_ns pause, time_ns duration)
{
    for (time_ns passed = 0; passed < duration; passed += pause) {
        peer_fixture_run(&fixture, pause);
        assert_non_null(fake->stream);
        fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_STATUS});
    }
}

TEST(a_link_that_stalls_gets_a_longer_timeout_until_it_recovers)
{
    begin(false);
    peer_fixture_start(&fixture);
    time_ns timeout = fixture.config.rpc_timeout;
    connect_and_settle(&member);
    peer_fixture_run(&fixture, 3 * timeout / 2);
    assert_int_equal(fixture.lost_count, 1);

    struct fake_peer *fake = connect_and_settle(&member);
    send_with_pauses(fake, (PEERS_STALL_TIMEOUTS - 1) * timeout, 2 * PEERS_STALL_MEMORY);
    send_with_pauses(fake, timeout / 2, PEERS_STALL_MEMORY + timeout);
    assert_int_equal(fixture.lost_count, 1);

    peer_fixture_run(&fixture, 3 * timeout / 2);
    assert_int_equal(fixture.lost_count, 2);
    peer_fixture_free(&fixture);
}

TEST(a_crowd_keeps_no_member_out)
{
    begin(false);
    peer_fixture_start(&fixture);
    for (unsigned round = 0; round < 100; round++) {
        for (unsigned i = 0; i < PEERS_UNAUTHENTICATED_MAX / 8; i++) fake_connect(&fixture, HOST_OTHER, NULL);
        if (round == 50) fake_connect(&fixture, HOST_OTHER, &member);
        peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
    }
    peer_fixture_settle(&fixture);
    assert_int_equal(fixture.connected_count, 1);
    assert_int_equal(fixture.lost_count, 0);
    assert_int_equal(open_count(), PEERS_UNAUTHENTICATED_MAX + 1);
    peer_fixture_free(&fixture);
}

TEST(a_crowd_evicts_its_own_connections_first)
{
    begin(false);
    peer_fixture_start(&fixture);
    const struct fake_peer *slow = connect_and_settle(NULL);
    for (unsigned i = 0; i < 3 * PEERS_UNAUTHENTICATED_MAX; i++) fake_connect(&fixture, HOST_THIRD, NULL);
    peer_fixture_settle(&fixture);
    assert_int_equal(open_count(), PEERS_UNAUTHENTICATED_MAX);
    assert_non_null(slow->stream);
    peer_fixture_free(&fixture);
}

/* Otherwise an impostor could silence the members that contradict it (join/startup_verification.h). */
TEST(a_dialed_node_without_a_non_member_slot_is_still_awaited)
{
    begin(true);
    peer_fixture_start(&fixture);
    struct fake_script non_member = holder_of_secret("extra");
    for (non_member.hello.member = 1; non_member.hello.member <= PEERS_NON_MEMBERS_MAX; non_member.hello.member++)
        fake_connect(&fixture, HOST_THIRD, &non_member);
    peer_fixture_settle(&fixture);

    non_member.keys[PROOF_OF_MEMBER_KEY] = &peer_fixture_secret; /* any key that the impostors don't use */
    fake_listen(&fixture, &non_member);
    struct peer_survey survey = peers_survey(fixture.peers);
    for (unsigned i = 0; i < 100 && survey.items[0].last_dial <= DIAL_FOUND_NOTHING; i++) {
        peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
        survey = peers_survey(fixture.peers);
    }
    assert_int_equal(survey.items[0].last_dial, DIAL_FOUND_PEER);
    peer_fixture_free(&fixture);
}

TEST(non_members_leave_capacity_for_members)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_script non_member = holder_of_secret("extra");
    for (non_member.hello.member = 1; non_member.hello.member <= MEMBERS_MAX + PEERS_NON_MEMBERS_MAX;
         non_member.hello.member++)
        fake_connect(&fixture, HOST_THIRD, &non_member);
    peer_fixture_settle(&fixture);
    unsigned rejected_count = 0;
    for (unsigned i = 0; i < fixture.fake_count; i++)
        rejected_count += fake_rejection(fixture.fakes[i]) == ERR_OVERLOADED;
    assert_int_equal(fixture.fake_count - rejected_count, PEERS_NON_MEMBERS_MAX);
    assert_int_equal(fake_rejection(connect_and_settle(&non_member)), ERR_OVERLOADED);

    struct configured_member *added = &fixture.members.items[fixture.members.count++];
    configured_member_set_name(added, "node-3");
    added->peer_urls = member_urls_of("third", PEER_FIXTURE_PORT);
    peer_fixture_refresh(&fixture);
    struct fake_script joiner = holder_of_secret("node-3");
    assert_non_null(connect_and_settle(&joiner)->stream);
    peer_fixture_free(&fixture);
}

TEST(rejections_do_not_flood_the_log)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_script unknown = fake_script_of("node-3", &peer_fixture_unknown_key),
                       foreign = holder_of_secret("node-4");
    foreign.hello.cluster.id++;
    for (time_ns until = fixture.world.now + 5 * PEERS_REJECTION_INTERVAL / 2; fixture.world.now < until;) {
        fake_connect(&fixture, HOST_THIRD, &unknown);
        fake_connect(&fixture, HOST_THIRD, &foreign);
        fake_send_bytes(connect_and_settle(NULL), bytes_of_string("GET / HTTP/1.1\r\n\r\n"));
        peer_fixture_settle(&fixture);
    }
    assert_int_equal(fixture.logged_count, 3);
    peer_fixture_free(&fixture);
}

/* ---- two connections of one member ---- */

/* A second process runs with a copy of the member's files. */
TEST(a_second_process_stays_out)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_script copy = member;
    copy.hello.incarnation = 2;
    struct fake_peer *first = connect_and_settle(&member), *second = connect_and_settle(&copy);
    assert_non_null(first->stream);
    assert_null(second->stream);
    assert_int_equal(fake_rejection(second), ERR_MEMBER_EXISTS);
    assert_int_equal(fixture.connected_count, 1);

    /* The first process has exited, so the copy counts as the restarted member. */
    fake_abort(first);
    peer_fixture_settle(&fixture);
    assert_non_null(connect_and_settle(&copy)->stream);
    assert_int_equal(fixture.connected_count, 2);
    peer_fixture_free(&fixture);
}

TEST(a_process_with_the_own_key_is_reported_as_a_copy)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_script copy = fake_script_of(fixture.self, &peer_fixture_own_key);
    assert_null(connect_and_settle(&copy)->stream);
    assert_int_not_equal(peers_own_copy(fixture.peers).seen_at, 0);
    peer_fixture_free(&fixture);
}

/* A joining node dials itself if its settings list its own address. It gives that dial up when it learns the real
   members, which can happen at any point of the handshake. */
TEST(a_node_that_has_dialed_itself_reports_no_copy)
{
    for (unsigned steps = 0; steps < 8; steps++) {
        begin(true);
        fixture.members.items[HOST_OTHER].peer_urls = fixture.members.items[HOST_SELF].peer_urls;
        fixture.net_operations.abort = fixture.net_operations.close; /* Linux delivers what came before a reset */
        peer_fixture_start(&fixture);
        peer_fixture_run(&fixture, steps * PEER_FIXTURE_STEP);

        fixture.members.count = 1;
        peer_fixture_refresh(&fixture);
        peer_fixture_settle(&fixture);
        if (peers_own_copy(fixture.peers).seen_at != 0) fail_msg("gave up after %u steps", steps);
        peer_fixture_free(&fixture);
    }
}

/* The impostor has the secret and the member's incarnation. It doesn't matter who came first, or who dialed. */
TEST(the_pinned_key_wins)
{
    for (unsigned i = 0; i < 4; i++) {
        bool impostor_is_first = i & 1, first_is_dialed = i & 2;
        begin(first_is_dialed);
        struct fake_script impostor = holder_of_secret(fixture.other);
        const struct fake_script *first = impostor_is_first ? &impostor : &member;
        fake_listen(&fixture, first);
        peer_fixture_start(&fixture);
        if (!first_is_dialed) fake_connect(&fixture, HOST_OTHER, first);
        peer_fixture_settle(&fixture);
        connect_and_settle(impostor_is_first ? &member : &impostor);
        if (fixture.connected.admitted.credential != ADMITTED_BY_KEY || open_count() != 1) fail_msg("case %u", i);
        peer_fixture_free(&fixture);
    }
}

TEST(simultaneous_dials_keep_the_connection_of_the_smaller_id)
{
    for (unsigned is_smaller = 0; is_smaller < 2; is_smaller++) {
        begin(is_smaller);
        fake_listen(&fixture, &member);
        peer_fixture_start(&fixture);
        while (fixture.connected_count == 0) peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
        const struct fake_peer *dialed = fixture.fakes[0], *dialing = connect_and_settle(&member);
        assert_int_equal(dialed->stream != NULL, is_smaller);
        assert_int_equal(dialing->stream != NULL, !is_smaller);
        assert_int_equal(fake_rejection(dialed) | fake_rejection(dialing), ERR_OK);
        assert_int_equal(fixture.connected_count - fixture.lost_count, 1);
        peer_fixture_free(&fixture);
    }
}

/* The other member is the first to notice that the connection is dead. */
TEST(a_new_connection_of_the_same_process_replaces_the_old_one)
{
    begin(false);
    peer_fixture_start(&fixture);
    const struct fake_peer *first = connect_and_settle(&member), *second = connect_and_settle(&member);
    assert_null(first->stream);
    assert_non_null(second->stream);
    assert_int_equal(fixture.lost_count, 1);
    peer_fixture_free(&fixture);
}

/* ---- the address rule ---- */

static void begin_locating(void)
{
    begin(false);
    fixture.checks_addresses = true;
    peer_fixture_start(&fixture);
    peer_fixture_settle(&fixture);
}

static void send_located(struct fake_peer *fake)
{
    fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_LOCATED});
    peer_fixture_settle(&fixture);
}

/* A joining node doesn't know the IDs of the members that it dials. If it stopped waiting for one between its Hello and
   its Located, an impostor at another address would go unchallenged (join/startup_verification.h). */
TEST(a_dialed_node_with_another_id_is_awaited_until_it_is_connected)
{
    begin(true);
    fixture.checks_addresses = true;
    fixture.rules.has_log = false;
    struct fake_script unexpected = holder_of_secret("extra");
    unexpected.hello.peer_url = member.hello.peer_url;
    fake_listen(&fixture, &unexpected);
    peer_fixture_start(&fixture);
    peer_fixture_settle(&fixture);
    assert_int_equal(peers_survey(fixture.peers).count, 1);
    assert_int_equal(peers_survey(fixture.peers).items[0].last_dial, DIAL_FOUND_PEER);

    send_located(fixture.fakes[0]);
    assert_int_equal(peers_survey(fixture.peers).count, 2);
    assert_int_equal(peers_survey(fixture.peers).items[0].last_dial, DIAL_FOUND_OTHER);

    fake_abort(fixture.fakes[0]);
    peer_fixture_settle(&fixture);
    assert_int_equal(peers_survey(fixture.peers).count, 1);
    assert_int_equal(peers_survey(fixture.peers).items[0].last_dial, DIAL_FOUND_PEER);
    peer_fixture_free(&fixture);
}

TEST(a_peer_is_accepted_once_each_has_found_the_other)
{
    begin_locating();
    fake_listen(&fixture, &member);
    struct fake_peer *fake = connect_and_settle(&member);
    peer_fixture_settle(&fixture);
    assert_int_equal(fixture.accepted_count, 1);
    assert_int_equal(fixture.verdict_count + fake_received(fake, HANDSHAKE_MEMBERS, NULL), 0);

    send_located(fake);
    assert_int_equal(fake_received(fake, HANDSHAKE_LOCATED, NULL), 1);
    assert_int_equal(fixture.connected_count, 1);
    peer_fixture_free(&fixture);
}

/* It makes no difference whether the original responds at its address. */
TEST(a_clone_learns_nothing_but_why_it_is_rejected)
{
    for (unsigned is_original_up = 0; is_original_up < 2; is_original_up++) {
        begin_locating();
        if (is_original_up) fake_listen(&fixture, &member);
        struct fake_script copy = member;
        copy.hello.incarnation = 2;
        struct fake_peer *clone = fake_connect(&fixture, HOST_THIRD, &copy);
        peer_fixture_settle(&fixture);
        send_located(clone);
        peer_fixture_run(&fixture, fixture.config.rpc_timeout);

        assert_int_equal(fake_rejection(clone), ERR_WRONG_ADDRESS);
        assert_int_equal(fake_frame_count(clone), 3); /* with Authenticate and Hello */
        assert_int_equal(fixture.verdict_count, 0);
        assert_int_equal(fixture.accepted_count, is_original_up);
        struct peer_stats stats[MEMBERS_MAX];
        peers_get_stats(fixture.peers, stats);
        assert_string_equal(stats[0].copy.host, "third");
        peer_fixture_free(&fixture);
    }
}

/* The first connection times out during the dial-back. */
TEST(a_slow_dial_back_still_succeeds)
{
    begin_locating();
    fake_listen(&fixture, &member);
    fixture.network.links[HOST_SELF][HOST_OTHER].latency = 3 * fixture.config.rpc_timeout;
    const struct fake_peer *first = fake_connect(&fixture, HOST_THIRD, &member);
    peer_fixture_run(&fixture, 2 * fixture.config.rpc_timeout);
    assert_int_equal(fake_rejection(first), ERR_WRONG_ADDRESS);

    fixture.network.links[HOST_SELF][HOST_OTHER].latency = 0;
    peer_fixture_run(&fixture, 5 * fixture.config.rpc_timeout / 4);
    struct fake_peer *second = fake_connect(&fixture, HOST_THIRD, &member);
    peer_fixture_settle(&fixture);
    send_located(second);
    assert_int_equal(fixture.connected_count, 1);
    struct peer_stats stats[MEMBERS_MAX];
    peers_get_stats(fixture.peers, stats);
    assert_int_equal(stats[0].copy.seen_at, 0);
    peer_fixture_free(&fixture);
}

/* ---- dialing ---- */

TEST(a_node_that_has_joined_is_not_its_own_peer)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct peer_stats stats[MEMBERS_MAX];
    peers_set_members(fixture.peers, name_hash("a provisional ID"), &fixture.members, true);
    assert_int_equal(peers_get_stats(fixture.peers, stats), 2);
    peer_fixture_refresh(&fixture);
    assert_int_equal(peers_get_stats(fixture.peers, stats), 1);
    peer_fixture_free(&fixture);
}

/* Only this member knows the other's new address. */
TEST(the_member_with_the_larger_id_dials_in_the_end)
{
    begin(false);
    fake_listen(&fixture, &member);
    peer_fixture_start(&fixture);
    peer_fixture_settle(&fixture);
    assert_int_equal(fixture.accepted_count, 0);
    peer_fixture_run(&fixture, 4 * fixture.config.rpc_timeout);
    assert_int_equal(fixture.accepted_count, 1);
    assert_int_equal(fixture.connected_count, 1);
    peer_fixture_free(&fixture);
}

/* The others wait for a member whose name they don't know yet, so it connects at once. */
TEST(a_member_without_a_name_dials)
{
    begin(false);
    fake_listen(&fixture, &member);
    fixture.members.items[HOST_SELF].node_id[0] = '\0';
    peer_fixture_start(&fixture);
    peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
    assert_int_equal(fixture.accepted_count, 1);
    peer_fixture_free(&fixture);
}

/* The first of the member's addresses doesn't work. */
TEST(all_addresses_of_a_member_are_tried)
{
    begin(true);
    struct member_urls *urls = &fixture.members.items[HOST_OTHER].peer_urls;
    urls->items[urls->count++] = urls->items[0];
    urls->items[0].port = PEER_FIXTURE_PORT + 1;
    fake_listen(&fixture, &member);
    peer_fixture_start(&fixture);
    peer_fixture_run(&fixture, fixture.config.rpc_timeout);
    assert_int_equal(fixture.connected_count, 1);
    struct peer_stats stats[MEMBERS_MAX];
    assert_int_equal(peers_get_stats(fixture.peers, stats), 1);
    assert_string_equal(stats[0].version, "1.2.3");
    peer_fixture_free(&fixture);
}

/* A wiped first member relies on this. Its peers have tried for a while, and it returns at any point of their cycle. */
TEST(addresses_that_drop_packets_do_not_delay_a_dial)
{
    for (time_ns down = 20 * TIME_NS_PER_S; down < 30 * TIME_NS_PER_S; down += TIME_NS_PER_S / 3) {
        for (int dials = 0; dials < 2; dials++) {
            begin(dials);
            struct member_urls *urls = &fixture.members.items[HOST_OTHER].peer_urls;
            urls->items[urls->count++] = urls->items[0];
            urls->items[0] = fixture.members.items[HOST_THIRD].peer_urls.items[0];
            sim_net_block(&fixture.network, HOST_SELF, HOST_THIRD, true);
            peer_fixture_start(&fixture);
            peer_fixture_run(&fixture, down);

            fake_listen(&fixture, &member);
            peer_fixture_run(&fixture, PEERS_REDIAL_MAX + PEERS_BACKOFF_MAX);
            assert_true(fixture.connected_count > 0);
            peer_fixture_free(&fixture);
        }
    }
}

TEST(dialing_backs_off_and_never_stops)
{
    begin(true);
    member.hello.cluster.id++;
    fake_listen(&fixture, &member);
    peer_fixture_start(&fixture);
    peer_fixture_run(&fixture, 5 * PEERS_BACKOFF_MAX);
    unsigned before = fixture.accepted_count;
    peer_fixture_run(&fixture, 10 * PEERS_BACKOFF_MAX);
    assert_in_range(fixture.accepted_count - before, 9, 20);
    peer_fixture_free(&fixture);
}

TEST(call_backs_are_rate_limited)
{
    begin(false);
    struct fake_script unknown = fake_script_of(fixture.other, &peer_fixture_unknown_key);
    fake_listen(&fixture, &unknown);
    peer_fixture_start(&fixture);
    for (time_ns until = fixture.world.now + 10 * PEERS_DIAL_BACK_INTERVAL; fixture.world.now < until;) {
        fake_connect(&fixture, HOST_THIRD, &unknown);
        peer_fixture_run(&fixture, PEER_FIXTURE_STEP);
    }
    assert_in_range(fixture.accepted_count, 5, 11);
    assert_int_equal(fixture.connected_count, 0);
    peer_fixture_free(&fixture);
}

TEST(a_connected_member_is_not_called_back)
{
    begin(false);
    fake_listen(&fixture, &member);
    peer_fixture_start(&fixture);
    connect_and_settle(&member);
    struct fake_script unknown = fake_script_of(fixture.other, &peer_fixture_unknown_key);
    connect_and_settle(&unknown);
    peer_fixture_run(&fixture, 3 * PEERS_DIAL_BACK_INTERVAL);
    assert_int_equal(fixture.accepted_count, 0);
    assert_int_equal(fixture.lost_count, 0);
    peer_fixture_free(&fixture);
}

/* The other node is a pod that isn't a member yet. */
TEST(expected_nodes_are_probed_at_a_limited_rate)
{
    begin(false);
    struct configuration pods = fixture.config.members;
    fixture.config.expected_nodes = fixture.rules.expected_nodes = &pods;
    fixture.config.secret = NULL;
    fixture.members.policy = ADMISSION_ADDRESSES;
    fixture.members.secret_key = (struct public_key){{0}};
    fixture.members.count = 1;
    struct fake_script unknown = fake_script_of(fixture.other, &peer_fixture_unknown_key), confused = member;
    confused.hello.member = name_hash(fixture.self); /* so that it is rejected, and probed again */
    fake_listen(&fixture, &confused);
    peer_fixture_start(&fixture);
    for (time_ns until = fixture.world.now + 3 * fixture.config.rpc_timeout; fixture.world.now < until;)
        assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_PEER_UNAUTHENTICATED);
    assert_in_range(fixture.accepted_count, 2, 4);

    connect_and_settle(&member);
    assert_int_equal(fixture.connected_count, 1);
    assert_int_equal(fixture.connected.admitted.credential, ADMITTED_BY_ADDRESS);
    peer_fixture_free(&fixture);
}

/* ---- certificates ---- */

static const char *certified_host; /* the host in the certificate of connecting members */

static bool covers(struct net *net, const struct net_stream *stream, const char *host)
{
    (void)stream;
    snprintf(net->error_text, sizeof net->error_text, "the certificate is for %s, and not for %s", certified_host,
             host);
    return strcmp(host, certified_host) == 0;
}

static void begin_certified(void)
{
    begin(false);
    fixture.net_operations.covers = covers;
    peer_fixture_start(&fixture);
    certified_host = fixture.other;
}

static const char *common_name(const struct net_stream *stream)
{
    (void)stream;
    return fixture.other;
}

TEST(a_joiner_with_a_member_s_name_needs_a_certificate_for_that_member_s_address)
{
    begin_certified();
    fixture.net_operations.common_name = common_name;
    struct fake_script joiner = holder_of_secret(fixture.other);
    joiner.keys[PROOF_OF_CLUSTER_SECRET] = NULL;
    joiner.hello.member = 666;
    joiner.hello.cluster_state = PEER_JOINING;
    joiner.hello.join_role = PEER_JOINS_AS_VOTER;
    certified_host = strcpy(joiner.hello.peer_url.host, "elsewhere");
    assert_int_equal(fake_rejection(connect_and_settle(&joiner)), ERR_UNTRUSTED);

    certified_host = fixture.other;
    assert_int_equal(fake_rejection(connect_and_settle(&joiner)), ERR_OK);
    peer_fixture_free(&fixture);
}

/* The address in the member's Hello doesn't count, because any peer can claim it. */
TEST(a_member_needs_a_certificate_for_its_address)
{
    begin_certified();
    certified_host = strcpy(member.hello.peer_url.host, "elsewhere");
    const struct fake_peer *fake = connect_and_settle(&member);
    assert_int_equal(fake_rejection(fake), ERR_UNTRUSTED);
    assert_int_equal(fixture.connected_count, 0);
    assert_int_equal(fixture.logged_count, 1);
    char expected[ERROR_TEXT_BYTES];
    snprintf(expected, sizeof expected, "the certificate is for elsewhere, and not for %s, where this cluster expects",
             fixture.other);
    assert_non_null(strstr(fixture.logged, expected));
    struct handshake_message message;
    assert_int_equal(fake_received(fake, HANDSHAKE_REJECT, &message), 1);
    assert_non_null(strstr(message.reject.detail, expected));
    assert_int_equal(fake_received(fake, HANDSHAKE_MEMBERS, NULL), 0);

    certified_host = fixture.other; /* a new certificate */
    assert_non_null(connect_and_settle(&member)->stream);
    assert_int_equal(fixture.connected_count, 1);
    peer_fixture_free(&fixture);
}

/* Other members may learn of the new address before the member moves, or after it has a new certificate. */
TEST(an_address_changes_while_its_member_is_connected)
{
    begin_certified();
    struct fake_peer *fake = connect_and_settle(&member);
    fixture.members.items[HOST_OTHER].peer_urls = member_urls_of("elsewhere", PEER_FIXTURE_PORT);
    peer_fixture_refresh(&fixture);
    fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_HELLO, .hello = member.hello});
    peer_fixture_settle(&fixture);
    assert_non_null(fake->stream);

    fake_abort(fake);
    assert_int_equal(fake_rejection(connect_and_settle(&member)), ERR_UNTRUSTED);
    certified_host = "elsewhere";
    assert_non_null(connect_and_settle(&member)->stream);
    peer_fixture_free(&fixture);
}

TEST(a_joining_node_needs_a_certificate_for_its_advertised_address)
{
    begin_certified();
    struct fake_script joiner = holder_of_secret("node-4");
    assert_int_equal(fake_rejection(connect_and_settle(&joiner)), ERR_UNTRUSTED);
    assert_int_equal(fixture.verdict_count, 0);
    certified_host = "node-4";
    assert_non_null(connect_and_settle(&joiner)->stream);
    assert_int_equal(fixture.connected_count, 1);
    peer_fixture_free(&fixture);
}

TEST(a_rejected_node_logs_why)
{
    begin(false);
    peer_fixture_start(&fixture);
    struct fake_peer *fake = connect_and_settle(&member);
    struct peer_reject rejection = {.reason = ERR_UNTRUSTED, .detail = "the certificate is for nobody"};
    fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_REJECT, .reject = rejection});
    peer_fixture_settle(&fixture);
    assert_null(fake->stream);
    assert_non_null(strstr(fixture.logged, "rejected by a peer: node="));
    assert_non_null(strstr(fixture.logged, "code=untrusted what=\"the certificate is for nobody\""));
    peer_fixture_free(&fixture);
}
