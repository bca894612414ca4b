/* Making and keeping connections between members. test_handshake.c has what is said on them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "peer_fixture.h"
#include "test/sim/ports/sim_keys.h"

static struct peer_rig rig;
static struct fake_script member; /* the other one */

static void begin(bool dials)
{
    peer_rig_init(&rig, &sim_keys, dials);
    member = fake_script_of(rig.other, &peer_rig_other_key);
}

static struct fake_peer *connect_and_settle(const struct fake_script *script)
{
    struct fake_peer *fake = fake_connect(&rig, HOST_OTHER, script);
    peer_rig_settle(&rig);
    return fake;
}

static struct fake_script holder_of_secret(const char *node_id)
{
    struct fake_script script = fake_script_of(node_id, &peer_rig_unknown_key);
    script.keys[PROOF_OF_CLUSTER_SECRET] = &peer_rig_secret;
    return script;
}

static unsigned open_count(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < rig.fake_count; i++) count += rig.fakes[i]->stream != NULL;
    return count;
}

/* ---- timeouts and limits ---- */

static void connecting_may_take_longer_than_the_handshake(void **state)
{
    (void)state;
    begin(true);
    fake_listen(&rig, &member);
    rig.network.links[HOST_SELF][HOST_OTHER].latency = rig.config.rpc_timeout / 2;
    rig.network.links[HOST_OTHER][HOST_SELF].latency = rig.config.rpc_timeout;
    peer_rig_start(&rig);
    peer_rig_run(&rig, 2 * rig.config.rpc_timeout);
    assert_int_equal(rig.connected_count, 1);
    assert_int_equal(rig.accepted_count, 1);
    peer_rig_free(&rig);
}

static void an_unfinished_handshake_times_out(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    member.hello.member = 0;
    fake_connect(&rig, HOST_OTHER, NULL);
    fake_connect(&rig, HOST_OTHER, &member);
    struct fake_peer *slow = connect_and_settle(NULL);
    struct handshake_message authenticate = fake_authenticate(slow, &member);
    struct buffer frame = {0};
    handshake_encode(&authenticate, &frame);
    for (size_t i = 0; i < 15; i++) {
        if (i <= 5) assert_int_equal(open_count(), 3);
        fake_send_bytes(slow, bytes_of(frame.data + i, 1));
        peer_rig_run(&rig, rig.config.rpc_timeout / 10);
    }
    assert_int_equal(open_count(), 0);
    buffer_free(&frame);
    peer_rig_free(&rig);
}

static void status_messages_keep_an_idle_connection_alive(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    struct fake_peer *fake = connect_and_settle(&member);
    for (unsigned i = 0; i < 10; i++) {
        fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_STATUS});
        peer_rig_run(&rig, rig.config.rpc_timeout / 2);
    }
    assert_non_null(fake->stream);
    assert_in_range(fake_received(fake, HANDSHAKE_STATUS, NULL), 10, 12);

    peer_rig_run(&rig, rig.config.rpc_timeout);
    assert_null(fake->stream);
    assert_int_equal(rig.lost_count, 1);
    peer_rig_free(&rig);
}

static void a_crowd_keeps_no_member_out(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    for (unsigned round = 0; round < 100; round++) {
        for (unsigned i = 0; i < PEERS_UNAUTHENTICATED_MAX / 8; i++) fake_connect(&rig, HOST_OTHER, NULL);
        if (round == 50) fake_connect(&rig, HOST_OTHER, &member);
        peer_rig_run(&rig, PEER_RIG_STEP);
    }
    peer_rig_settle(&rig);
    assert_int_equal(rig.connected_count, 1);
    assert_int_equal(rig.lost_count, 0);
    assert_int_equal(open_count(), PEERS_UNAUTHENTICATED_MAX + 1);
    peer_rig_free(&rig);
}

static void a_crowd_evicts_its_own_connections_first(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    const struct fake_peer *slow = connect_and_settle(NULL);
    for (unsigned i = 0; i < 3 * PEERS_UNAUTHENTICATED_MAX; i++) fake_connect(&rig, HOST_THIRD, NULL);
    peer_rig_settle(&rig);
    assert_int_equal(open_count(), PEERS_UNAUTHENTICATED_MAX);
    assert_non_null(slow->stream);
    peer_rig_free(&rig);
}

/* Otherwise an impostor could silence the members that contradict it (cluster/startup_verification.h). */
static void a_dialed_node_without_a_guest_slot_counts_as_a_rejection(void **state)
{
    (void)state;
    begin(true);
    peer_rig_start(&rig);
    struct fake_script guest = holder_of_secret("guest");
    for (guest.hello.member = 1; guest.hello.member <= PEERS_GUESTS_MAX; guest.hello.member++)
        fake_connect(&rig, HOST_THIRD, &guest);
    peer_rig_settle(&rig);

    fake_listen(&rig, &guest);
    struct peer_survey survey;
    peers_survey(rig.peers, &survey);
    for (unsigned i = 0; i < 100 && survey.items[0].last_dial <= DIAL_FOUND_NOTHING; i++) {
        peer_rig_run(&rig, PEER_RIG_STEP);
        peers_survey(rig.peers, &survey);
    }
    assert_int_equal(survey.items[0].last_dial, DIAL_WAS_REJECTED);
    peer_rig_free(&rig);
}

static void guests_leave_capacity_for_members(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    struct fake_script guest = holder_of_secret("guest");
    for (guest.hello.member = 1; guest.hello.member <= MEMBERS_MAX + PEERS_GUESTS_MAX; guest.hello.member++)
        fake_connect(&rig, HOST_THIRD, &guest);
    peer_rig_settle(&rig);
    unsigned rejected_count = 0;
    for (unsigned i = 0; i < rig.fake_count; i++) rejected_count += fake_rejection(rig.fakes[i]) == ERR_OVERLOADED;
    assert_int_equal(rig.fake_count - rejected_count, PEERS_GUESTS_MAX);
    assert_int_equal(fake_rejection(connect_and_settle(&guest)), ERR_OVERLOADED);

    struct configured_member *added = &rig.members.items[rig.members.count++];
    configured_member_set_name(added, "node-3");
    added->peer_urls = member_urls_of("third", PEER_RIG_PORT);
    peer_rig_refresh(&rig);
    struct fake_script newcomer = holder_of_secret("node-3");
    assert_non_null(connect_and_settle(&newcomer)->stream);
    peer_rig_free(&rig);
}

static void rejections_do_not_flood_the_log(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    struct fake_script unknown = fake_script_of("node-3", &peer_rig_unknown_key), foreign = holder_of_secret("node-4");
    foreign.hello.cluster.id++;
    for (time_ns until = rig.world.now + 5 * PEERS_REJECTION_INTERVAL / 2; rig.world.now < until;) {
        fake_connect(&rig, HOST_THIRD, &unknown);
        fake_connect(&rig, HOST_THIRD, &foreign);
        fake_send_bytes(connect_and_settle(NULL), bytes_of_string("GET / HTTP/1.1\r\n\r\n"));
        peer_rig_settle(&rig);
    }
    assert_int_equal(rig.logged_count, 3);
    peer_rig_free(&rig);
}

/* ---- two connections of one member ---- */

/* A second process runs with a copy of the member's files. */
static void a_second_process_stays_out(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    struct fake_script copy = member;
    copy.hello.incarnation = 2;
    struct fake_peer *first = connect_and_settle(&member), *second = connect_and_settle(&copy);
    assert_non_null(first->stream);
    assert_null(second->stream);
    assert_int_equal(fake_rejection(second), ERR_MEMBER_EXISTS);
    assert_int_equal(rig.connected_count, 1);

    /* The first process has exited, so the copy counts as the restarted member. */
    fake_abort(first);
    peer_rig_settle(&rig);
    assert_non_null(connect_and_settle(&copy)->stream);
    assert_int_equal(rig.connected_count, 2);
    peer_rig_free(&rig);
}

/* The impostor has the secret and the member's incarnation. It doesn't matter who came first, or who dialed. */
static void the_pinned_key_wins(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        bool impostor_is_first = i & 1, first_is_dialed = i & 2;
        begin(first_is_dialed);
        struct fake_script impostor = holder_of_secret(rig.other);
        const struct fake_script *first = impostor_is_first ? &impostor : &member;
        fake_listen(&rig, first);
        peer_rig_start(&rig);
        if (!first_is_dialed) fake_connect(&rig, HOST_OTHER, first);
        peer_rig_settle(&rig);
        connect_and_settle(impostor_is_first ? &member : &impostor);
        if (rig.connected.admitted.credential != ADMITTED_BY_KEY || open_count() != 1) fail_msg("case %u", i);
        peer_rig_free(&rig);
    }
}

static void simultaneous_dials_keep_the_connection_of_the_smaller_id(void **state)
{
    (void)state;
    for (unsigned is_smaller = 0; is_smaller < 2; is_smaller++) {
        begin(is_smaller);
        fake_listen(&rig, &member);
        peer_rig_start(&rig);
        while (rig.connected_count == 0) peer_rig_run(&rig, PEER_RIG_STEP);
        const struct fake_peer *dialed = rig.fakes[0], *dialing = connect_and_settle(&member);
        assert_int_equal(dialed->stream != NULL, is_smaller);
        assert_int_equal(dialing->stream != NULL, !is_smaller);
        assert_int_equal(fake_rejection(dialed) | fake_rejection(dialing), ERR_OK);
        assert_int_equal(rig.connected_count - rig.lost_count, 1);
        peer_rig_free(&rig);
    }
}

/* The member has noticed first that the connection is dead. */
static void a_new_connection_of_the_same_process_replaces_the_old_one(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    const struct fake_peer *first = connect_and_settle(&member), *second = connect_and_settle(&member);
    assert_null(first->stream);
    assert_non_null(second->stream);
    assert_int_equal(rig.lost_count, 1);
    peer_rig_free(&rig);
}

/* ---- dialing ---- */

/* Only this member knows the other's new address. */
static void the_member_with_the_larger_id_dials_in_the_end(void **state)
{
    (void)state;
    begin(false);
    fake_listen(&rig, &member);
    peer_rig_start(&rig);
    peer_rig_settle(&rig);
    assert_int_equal(rig.accepted_count, 0);
    peer_rig_run(&rig, 4 * rig.config.rpc_timeout);
    assert_int_equal(rig.accepted_count, 1);
    assert_int_equal(rig.connected_count, 1);
    peer_rig_free(&rig);
}

/* The others wait for a member whose name they don't know yet, so it connects at once. */
static void a_member_without_a_name_dials(void **state)
{
    (void)state;
    begin(false);
    fake_listen(&rig, &member);
    rig.members.items[HOST_SELF].node_id[0] = '\0';
    peer_rig_start(&rig);
    peer_rig_run(&rig, PEER_RIG_STEP);
    assert_int_equal(rig.accepted_count, 1);
    peer_rig_free(&rig);
}

/* The first of the member's addresses doesn't work. */
static void all_addresses_of_a_member_are_tried(void **state)
{
    (void)state;
    begin(true);
    struct member_urls *urls = &rig.members.items[HOST_OTHER].peer_urls;
    urls->items[urls->count++] = urls->items[0];
    urls->items[0].port = PEER_RIG_PORT + 1;
    fake_listen(&rig, &member);
    peer_rig_start(&rig);
    peer_rig_run(&rig, rig.config.rpc_timeout);
    assert_int_equal(rig.connected_count, 1);
    struct peer_stats stats[MEMBERS_MAX];
    assert_int_equal(peers_get_stats(rig.peers, stats), 1);
    assert_string_equal(stats[0].version, "1.2.3");
    peer_rig_free(&rig);
}

static void dialing_backs_off_and_never_stops(void **state)
{
    (void)state;
    begin(true);
    member.hello.cluster.id++;
    fake_listen(&rig, &member);
    peer_rig_start(&rig);
    peer_rig_run(&rig, 5 * PEERS_BACKOFF_MAX);
    unsigned before = rig.accepted_count;
    peer_rig_run(&rig, 10 * PEERS_BACKOFF_MAX);
    assert_in_range(rig.accepted_count - before, 9, 20);
    peer_rig_free(&rig);
}

static void call_backs_are_rate_limited(void **state)
{
    (void)state;
    begin(false);
    struct fake_script unknown = fake_script_of(rig.other, &peer_rig_unknown_key);
    fake_listen(&rig, &unknown);
    peer_rig_start(&rig);
    for (time_ns until = rig.world.now + 10 * PEERS_DIAL_BACK_INTERVAL; rig.world.now < until;) {
        fake_connect(&rig, HOST_THIRD, &unknown);
        peer_rig_run(&rig, PEER_RIG_STEP);
    }
    assert_in_range(rig.accepted_count, 5, 11);
    assert_int_equal(rig.connected_count, 0);
    peer_rig_free(&rig);
}

static void a_connected_member_is_not_called_back(void **state)
{
    (void)state;
    begin(false);
    fake_listen(&rig, &member);
    peer_rig_start(&rig);
    connect_and_settle(&member);
    struct fake_script unknown = fake_script_of(rig.other, &peer_rig_unknown_key);
    connect_and_settle(&unknown);
    peer_rig_run(&rig, 3 * PEERS_DIAL_BACK_INTERVAL);
    assert_int_equal(rig.accepted_count, 0);
    assert_int_equal(rig.lost_count, 0);
    peer_rig_free(&rig);
}

/* The other node is a pod that isn't a member yet. */
static void expected_nodes_are_probed_at_a_limited_rate(void **state)
{
    (void)state;
    begin(false);
    struct configuration pods = rig.config.members;
    rig.config.expected_nodes = rig.rules.expected_nodes = &pods;
    rig.config.secret = NULL;
    rig.members.policy = ADMISSION_ADDRESSES;
    rig.members.secret_key = (struct public_key){{0}};
    rig.members.count = 1;
    struct fake_script unknown = fake_script_of(rig.other, &peer_rig_unknown_key), confused = member;
    confused.hello.member = name_hash(rig.self); /* so that it is rejected, and probed again */
    fake_listen(&rig, &confused);
    peer_rig_start(&rig);
    for (time_ns until = rig.world.now + 3 * rig.config.rpc_timeout; rig.world.now < until;)
        assert_int_equal(fake_rejection(connect_and_settle(&unknown)), ERR_PEER_UNAUTHENTICATED);
    assert_in_range(rig.accepted_count, 2, 4);

    connect_and_settle(&member);
    assert_int_equal(rig.connected_count, 1);
    assert_int_equal(rig.connected.admitted.credential, ADMITTED_BY_ADDRESS);
    peer_rig_free(&rig);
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
    rig.net_operations.covers = covers;
    peer_rig_start(&rig);
    certified_host = rig.other;
}

static const char *common_name(const struct net_stream *stream)
{
    (void)stream;
    return rig.other;
}

static void a_joiner_with_a_member_s_name_needs_a_certificate_for_that_member_s_address(void **state)
{
    (void)state;
    begin_certified();
    rig.net_operations.common_name = common_name;
    struct fake_script joiner = holder_of_secret(rig.other);
    joiner.keys[PROOF_OF_CLUSTER_SECRET] = NULL;
    joiner.hello.member = 666;
    joiner.hello.cluster_state = PEER_JOINING;
    joiner.hello.join_role = PEER_JOINS_AS_VOTER;
    certified_host = strcpy(joiner.hello.peer_url.host, "elsewhere");
    assert_int_equal(fake_rejection(connect_and_settle(&joiner)), ERR_UNTRUSTED);

    certified_host = rig.other;
    assert_int_equal(fake_rejection(connect_and_settle(&joiner)), ERR_OK);
    peer_rig_free(&rig);
}

/* The address in the member's Hello doesn't count, because anybody can claim it. */
static void a_member_needs_a_certificate_for_its_address(void **state)
{
    (void)state;
    begin_certified();
    certified_host = strcpy(member.hello.peer_url.host, "elsewhere");
    const struct fake_peer *fake = connect_and_settle(&member);
    assert_int_equal(fake_rejection(fake), ERR_UNTRUSTED);
    assert_int_equal(rig.connected_count, 0);
    assert_int_equal(rig.logged_count, 1);
    char expected[ERROR_TEXT_BYTES];
    snprintf(expected, sizeof expected, "the certificate is for elsewhere, and not for %s, where this cluster expects",
             rig.other);
    assert_non_null(strstr(rig.logged, expected));
    struct handshake_message message;
    assert_int_equal(fake_received(fake, HANDSHAKE_REJECT, &message), 1);
    assert_non_null(strstr(message.reject.detail, expected));
    assert_int_equal(fake_received(fake, HANDSHAKE_MEMBERS, NULL), 0);

    certified_host = rig.other; /* a new certificate */
    assert_non_null(connect_and_settle(&member)->stream);
    assert_int_equal(rig.connected_count, 1);
    peer_rig_free(&rig);
}

/* Other members may learn of the new address before the member moves, or after it has a new certificate. */
static void an_address_changes_while_its_member_is_connected(void **state)
{
    (void)state;
    begin_certified();
    struct fake_peer *fake = connect_and_settle(&member);
    rig.members.items[HOST_OTHER].peer_urls = member_urls_of("elsewhere", PEER_RIG_PORT);
    rig.config.members.count = 1; /* otherwise the address in the settings would still be accepted */
    peer_rig_refresh(&rig);
    fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_HELLO, .hello = member.hello});
    peer_rig_settle(&rig);
    assert_non_null(fake->stream);

    fake_abort(fake);
    assert_int_equal(fake_rejection(connect_and_settle(&member)), ERR_UNTRUSTED);
    certified_host = "elsewhere";
    assert_non_null(connect_and_settle(&member)->stream);
    peer_rig_free(&rig);
}

/* The settings have the member's new address, while the log still has the old one. */
static void an_address_of_the_settings_counts_as_well(void **state)
{
    (void)state;
    begin_certified();
    rig.members.items[HOST_OTHER].peer_urls = member_urls_of("formerly", PEER_RIG_PORT);
    peer_rig_refresh(&rig);
    connect_and_settle(&member);
    assert_int_equal(rig.connected_count, 1);
    peer_rig_free(&rig);
}

static void a_newcomer_needs_a_certificate_for_the_address_that_it_names(void **state)
{
    (void)state;
    begin_certified();
    struct fake_script newcomer = holder_of_secret("node-4");
    assert_int_equal(fake_rejection(connect_and_settle(&newcomer)), ERR_UNTRUSTED);
    assert_int_equal(rig.judged_count, 0);
    certified_host = "node-4";
    assert_non_null(connect_and_settle(&newcomer)->stream);
    assert_int_equal(rig.connected_count, 1);
    peer_rig_free(&rig);
}

static void a_rejected_node_logs_why(void **state)
{
    (void)state;
    begin(false);
    peer_rig_start(&rig);
    struct fake_peer *fake = connect_and_settle(&member);
    struct peer_reject rejection = {.reason = ERR_UNTRUSTED, .detail = "the certificate is for nobody"};
    fake_send(fake, &(struct handshake_message){.kind = HANDSHAKE_REJECT, .reject = rejection});
    peer_rig_settle(&rig);
    assert_null(fake->stream);
    assert_non_null(strstr(rig.logged, "rejected by a peer: node="));
    assert_non_null(strstr(rig.logged, "code=untrusted what=\"the certificate is for nobody\""));
    peer_rig_free(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connecting_may_take_longer_than_the_handshake),
        cmocka_unit_test(an_unfinished_handshake_times_out),
        cmocka_unit_test(status_messages_keep_an_idle_connection_alive),
        cmocka_unit_test(a_crowd_keeps_no_member_out),
        cmocka_unit_test(a_crowd_evicts_its_own_connections_first),
        cmocka_unit_test(a_dialed_node_without_a_guest_slot_counts_as_a_rejection),
        cmocka_unit_test(guests_leave_capacity_for_members),
        cmocka_unit_test(rejections_do_not_flood_the_log),
        cmocka_unit_test(a_second_process_stays_out),
        cmocka_unit_test(the_pinned_key_wins),
        cmocka_unit_test(simultaneous_dials_keep_the_connection_of_the_smaller_id),
        cmocka_unit_test(a_new_connection_of_the_same_process_replaces_the_old_one),
        cmocka_unit_test(the_member_with_the_larger_id_dials_in_the_end),
        cmocka_unit_test(a_member_without_a_name_dials),
        cmocka_unit_test(all_addresses_of_a_member_are_tried),
        cmocka_unit_test(dialing_backs_off_and_never_stops),
        cmocka_unit_test(call_backs_are_rate_limited),
        cmocka_unit_test(a_connected_member_is_not_called_back),
        cmocka_unit_test(expected_nodes_are_probed_at_a_limited_rate),
        cmocka_unit_test(a_joiner_with_a_member_s_name_needs_a_certificate_for_that_member_s_address),
        cmocka_unit_test(a_member_needs_a_certificate_for_its_address),
        cmocka_unit_test(an_address_changes_while_its_member_is_connected),
        cmocka_unit_test(an_address_of_the_settings_counts_as_well),
        cmocka_unit_test(a_newcomer_needs_a_certificate_for_the_address_that_it_names),
        cmocka_unit_test(a_rejected_node_logs_why),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
