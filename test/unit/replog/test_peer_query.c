/* Queries of fake peers. A wrong PEER_QUERY_EMPTY could start a second cluster. */
#include "replog/peers/peer_query.h"

#include "../unit.h"
#include "os/crypto/crypto.h"
#include "peer_fixture.h"

static struct peer_fixture fixture;

/* Queries the other member's address, where `script` responds unless it is NULL. */
static enum peer_query_result query_script(const struct fake_script *script)
{
    peer_fixture_init(&fixture, &os_keys, false);
    if (script != NULL) fake_listen(&fixture, script);
    peer_fixture_start(&fixture);
    struct peer_query *query =
        peer_query_start(&fixture.ports, &peer_fixture_secret, &fixture.members.items[HOST_OTHER]);
    peer_fixture_settle(&fixture);
    if (peer_query_poll(query) == PEER_QUERY_PENDING) peer_fixture_run(&fixture, PEER_QUERY_TIMEOUT);
    enum peer_query_result result = peer_query_poll(query);

    if (script != NULL) assert_int_equal(fake_received(fixture.fakes[0], HANDSHAKE_HELLO, NULL), 0);
    peer_query_free(query);
    peer_fixture_free(&fixture);
    return result;
}

static struct fake_script script_of_other(enum peer_cluster_state cluster_state)
{
    peer_fixture_init(&fixture, &os_keys, false);
    struct fake_script script = fake_script_of(fixture.other, &peer_fixture_unknown_key);
    peer_fixture_free(&fixture);
    script.keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_secret;
    script.hello.cluster_state = cluster_state;
    return script;
}

TEST(test_a_node_says_whether_it_is_in_a_cluster)
{
    struct fake_script member = script_of_other(PEER_IN_CLUSTER), empty = script_of_other(PEER_JOINING);
    assert_int_equal(query_script(&member), PEER_QUERY_IN_CLUSTER);
    assert_int_equal(query_script(&empty), PEER_QUERY_EMPTY);
    assert_int_equal(query_script(NULL), PEER_QUERY_FAILED); /* the host is unreachable */
}

TEST(test_only_the_right_node_with_the_secret_is_believed)
{
    const struct fake_script empty = script_of_other(PEER_JOINING);
    struct fake_script scripts[] = {empty, empty, empty, empty, empty};
    scripts[0].keys[PROOF_OF_CLUSTER_SECRET] = NULL;
    scripts[1].keys[PROOF_OF_CLUSTER_SECRET] = &peer_fixture_unknown_key;
    scripts[2].hello.node_id[0] = 'x';
    scripts[3].hello.member = 0;                 /* sends no Hello */
    scripts[4].keys[PROOF_OF_MEMBER_KEY] = NULL; /* sends nothing */
    for (size_t i = 0; i < ARRAY_COUNT(scripts); i++) assert_int_equal(query_script(&scripts[i]), PEER_QUERY_FAILED);
}
