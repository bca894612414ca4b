#include "api/api.h"

#include <jansson.h>

#include "../unit.h"
#include "api/status/cluster_status.h"
#include "api/status/member_report.h"
#include "codec/json.h"
#include "fixture.h"

static struct fixture fixture;

static void add_member(uint32_t index, member_id id, const char *node_id)
{
    struct configured_member *member = &fixture.members.items[index];
    member->id = id;
    strcpy(member->node_id, node_id);
    member->peer_urls = member_urls_of(index == 2 ? "::1" : "host", 1);
    member->client_urls = member_urls_of("host", 2);
    fixture.members.count = index + 1;
}

static int setup(void **state)
{
    (void)state;
    fixture_open(&fixture);
    struct replog_status *status = &fixture.host.log;
    *status = (struct replog_status){
        .cluster_id = 0xfedcba9876543210,
        .self = 0x11,
        .members = &fixture.members,
        .apply_hash = 0xffffffffffffffff,
        .snapshot_index = 90,
        .raft =
            {
                .role = RAFT_LEADER,
                .term = 7,
                .leader = 0x11,
                .commit = 100,
                .applied = 99,
                .last_index = 102,
                .durable_index = 101,
                .first_index = 91,
            },
    };
    fixture.host.log_peers[0] = (struct raft_peer_status){.id = 0x22, .match = 98};
    fixture.host.log_peers[1] = (struct raft_peer_status){.id = 0x33, .needs_snapshot = true};
    fixture.host.log_peer_count = 2;
    add_member(0, 0x11, "node-1");
    add_member(1, 0x22, "node-2");
    add_member(2, 0x33, "node-3");
    fixture.host.member.peers[0] = (struct peer_stats){.id = 0x22, .reachable = true, .round_trip = 250999};
    fixture.host.member.peers[1] = (struct peer_stats){.id = 0x33};
    fixture.host.member.peer_count = 2;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close(&fixture);
    return 0;
}

/* `expected` ends before the number of bytes in memory of node-1, and `rest` begins after it. */
static void assert_cluster(const char *expected, const char *rest)
{
    fixture_request(&fixture, "GET /v1/cluster", NULL);
    assert_int_equal(fixture_status(&fixture), 200);
    char begin[2048] = "";
    size_t size = strlen(expected);
    assert_in_range(size, 1, sizeof begin - 1);
    strncpy(begin, fixture_body(&fixture), size);
    assert_string_equal(begin, expected);
    const char *end = fixture_body(&fixture) + size;
    assert_string_equal(end + strspn(end, "0123456789"), rest);
    json_t *object = json_loads(fixture_body(&fixture), JSON_REJECT_DUPLICATES, NULL);
    assert_non_null(object);
    json_decref(object);
}

TEST_WITH(test_leader, setup, teardown)
{
    assert_cluster(
        "{\"cluster_id\":\"fedcba9876543210\",\"node_id\":\"node-1\",\"member_id\":\"0000000000000011\","
        "\"version\":\"1.2.3\",\"cluster_release\":\"0.0\",\"fork_id\":0,\"leader\":\"node-1\",\"leader_id\":"
        "\"0000000000000011\","
        "\"role\":\"leader\","
        "\"term\":7,\"commit_index\":100,"
        "\"applied_index\":99,\"last_index\":102,\"first_index\":91,\"snapshot_index\":90,\"revision\":1,"
        "\"apply_hash\":\"ffffffffffffffff\",\"last_term\":0,\"recovering\":false,\"diverged\":false,\"disk_full\":"
        "false,"
        "\"alarms\":[],\"auth_enabled\":false,\"unencrypted_ports\":[],"
        "\"admission\":{\"policy\":\"credentials\",\"secret\":false},\"members\":["
        "{\"node_id\":\"node-1\",\"member_id\":\"0000000000000011\",\"rpc_address\":\"host:1\","
        "\"api_address\":\"host:2\",\"version\":\"1.2.3\",\"reachable\":true,\"is_leader\":true,\"learner\":false,"
        "\"entries_behind\":0,\"match_index\":101,\"log_sync_us\":0,\"requires_auth\":false,\"data_bytes\":",
        ",\"priority\":0},"
        "{\"node_id\":\"node-2\",\"member_id\":\"0000000000000022\",\"rpc_address\":\"host:1\","
        "\"api_address\":\"host:2\",\"reachable\":true,\"is_leader\":false,\"learner\":false,"
        "\"round_trip_us\":250,\"entries_behind\":2,\"match_index\":98,\"needs_snapshot\":false},"
        "{\"node_id\":\"node-3\",\"member_id\":\"0000000000000033\",\"rpc_address\":\"[::1]:1\","
        "\"api_address\":\"host:2\",\"reachable\":false,\"is_leader\":false,\"learner\":false,"
        "\"entries_behind\":100,\"match_index\":0,\"needs_snapshot\":true}]}");
    assert_int_equal(fixture.refreshed, 1);
}

TEST_WITH(test_follower_without_leader, setup, teardown)
{
    fixture.host.log.raft.role = RAFT_FOLLOWER;
    fixture.host.log.raft.leader = 0;
    fixture.host.log.recovering = true;
    fixture.host.log.diverged = true;
    fixture.host.log.disk_full = true;
    fixture_raise_alarm(&fixture, (struct alarm){0x22, ALARM_NO_SPACE});
    fixture_raise_alarm(&fixture, (struct alarm){0x33, ALARM_NO_SPACE});
    fixture_raise_alarm(&fixture, (struct alarm){0x11, ALARM_CORRUPT});
    fixture.members.count = 1;
    fixture.members.items[0].role = MEMBER_LEARNER;
    /* The log doesn't contain the member's client URLs yet. */
    struct member_urls client_urls = fixture.members.items[0].client_urls;
    fixture.members.items[0].client_urls.count = 0;
    fixture.host.client_urls = &client_urls;
    assert_cluster(
        "{\"cluster_id\":\"fedcba9876543210\",\"node_id\":\"node-1\",\"member_id\":\"0000000000000011\","
        "\"version\":\"1.2.3\",\"cluster_release\":\"0.0\",\"fork_id\":0,\"leader\":null,\"leader_id\":null,\"role\":"
        "\"follower\","
        "\"term\":7,\"commit_"
        "index\":100,"
        "\"applied_index\":99,\"last_index\":102,\"first_index\":91,\"snapshot_index\":90,\"revision\":1,"
        "\"apply_hash\":\"ffffffffffffffff\",\"last_term\":0,\"recovering\":true,\"diverged\":true,\"disk_full\":true,"
        "\"alarms\":[\"NOSPACE\",\"CORRUPT\"],\"auth_enabled\":false,\"unencrypted_ports\":[],"
        "\"admission\":{\"policy\":\"credentials\",\"secret\":false},\"members\":["
        "{\"node_id\":\"node-1\",\"member_id\":\"0000000000000011\",\"rpc_address\":\"host:1\","
        "\"api_address\":\"host:2\",\"version\":\"1.2.3\",\"reachable\":true,\"is_leader\":false,\"learner\":true,"
        "\"match_index\":101,\"log_sync_us\":0,\"requires_auth\":false,\"data_bytes\":",
        ",\"priority\":0}]}");
}

/* Requests the cluster's status, and returns a numeric field of the member at `index`, or -1 if it is missing. */
static json_int_t member_field(size_t index, const char *name)
{
    fixture_request(&fixture, "GET /v1/cluster", NULL);
    json_t *object = json_loads(fixture_body(&fixture), 0, NULL);
    json_t *value = json_object_get(json_array_get(json_object_get(object, "members"), index), name);
    json_int_t number = value != NULL ? json_integer_value(value) : -1;
    json_decref(object);
    return number;
}

/* The reports are so old that the members seem 50,000 entries behind this follower. */
TEST_WITH(test_follower_shows_the_view_of_the_leader, setup, teardown)
{
    fixture.host.log.raft.role = RAFT_FOLLOWER;
    fixture.host.log.raft.leader = 0x22;
    fixture.host.log.raft.commit = fixture.host.log.raft.durable_index = 50100;
    assert_int_equal(member_field(0, "entries_behind"), -1);
    assert_int_equal(member_field(1, "round_trip_us"), -1); /* was measured when this member led */

    struct member_report report = {.durable_index = 100, .progress = {{0x22, 0, 0}, {0x11, 3, 400}, {0x33, 70, 900}}};
    struct buffer encoded = {0};
    member_report_encode(&report, &encoded);
    fixture.host.member.peers[0].report = buffer_bytes(&encoded);
    static const json_int_t behind[] = {3, 0, 70}, round_trips[] = {400, -1, 900};
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(member_field(i, "entries_behind"), behind[i]);
        assert_int_equal(member_field(i, "round_trip_us"), round_trips[i]);
    }
    fixture_request(&fixture, "GET /v1/findings", NULL);
    assert_int_equal(fixture_status(&fixture), 200);
    assert_null(strstr(fixture_body(&fixture), "entries behind"));
    buffer_free(&encoded);
}

TEST_WITH(test_a_node_that_stands_by_defers_no_request, setup, teardown)
{
    struct api without_log = {.host = &fixture.host};
    assert_true(api_is_worth_waiting(&without_log, API_NEEDS_CATCH_UP));

    fixture.host.is_out_of_service = true;
    assert_false(api_is_worth_waiting(&without_log, API_NEEDS_CATCH_UP));
    assert_int_equal(api_check_state(&without_log, API_NEEDS_CATCH_UP), ERR_NOT_READY);
}

TEST_WITH(test_disk_headroom, setup, teardown)
{
    assert_int_equal(member_field(0, "disk_free_bytes"), -1);
    struct member_config config = {.segment_bytes = 100, .snapshot_log_bytes_min = 5000, .log_tail_bytes = 2000};
    fixture.host.member_config = &config;
    fixture.host.member.log_bytes = 1000;
    fixture.host.disk_space = (struct disk_space){.is_known = true, .is_shared = true, .log_free_bytes = 70};
    json_int_t data = member_field(0, "data_bytes");
    assert_true(data > 0);
    assert_int_equal(member_field(0, "disk_free_bytes"), 70);
    assert_int_equal(member_field(0, "disk_needed_bytes"), 6100 + 2 * data);
    /* Existing files need no further space. A snapshot counts in whole MiB, so that its exact size stays secret. */
    fixture.host.member.log_bytes = 7000;
    fixture.host.member.snapshot_bytes = (1 << 20) - 1;
    assert_int_equal(member_field(0, "disk_needed_bytes"), 100 + 2 * data);
    fixture.host.member.log_bytes = 7010; /* the first snapshot frees the excess for the second */
    assert_int_equal(member_field(0, "disk_needed_bytes"), 90 + 2 * data);
    fixture.host.member.snapshot_bytes = 1 << 20;
    assert_int_equal(member_field(0, "disk_needed_bytes"), 100 + data);
    /* With two disks, the one with less headroom counts. */
    fixture.host.disk_space.is_shared = false;
    fixture.host.disk_space.snapshot_free_bytes = (uint64_t)data;
    assert_int_equal(member_field(0, "disk_free_bytes"), 70);
    assert_int_equal(member_field(0, "disk_needed_bytes"), 100);
    fixture.host.disk_space.log_free_bytes = 101;
    assert_int_equal(member_field(0, "disk_free_bytes"), data);
    assert_int_equal(member_field(0, "disk_needed_bytes"), data);
}

/* Puts 16 MiB of values that are either equal or random. */
static void put_large_values(bool similar)
{
    uint8_t value[16384];
    struct random random;
    for (unsigned i = 0; i < 1024; i++) {
        random_seed(&random, similar ? 0 : i);
        for (size_t at = 0; at < sizeof value; at++) value[at] = (uint8_t)random_below(&random, similar ? 32 : 256);
        char key[32];
        snprintf(key, sizeof key, "%s/%04u", similar ? "similar" : "random", i);
        fixture_put(&fixture, bytes_of(key, strlen(key)), bytes_of(value, sizeof value));
    }
}

TEST_WITH(test_compression_brings_snapshots_forward_and_needs_less_disk, setup, teardown)
{
    const uint64_t mib = 1 << 20;
    struct member_config config = {.snapshot_state_percent = 100};
    fixture.host.member_config = &config;
    fixture.host.disk_space = (struct disk_space){.is_known = true, .is_shared = true, .log_free_bytes = 70};
    struct store *store = fixture_store(&fixture);
    store_set_compression(store, true);

    /* The values take less than 1 MiB. The disk must hold twice that in the log, and two snapshots. */
    put_large_values(true);
    assert_int_equal(kv_state_bytes(fixture.api.kv), 2 * mib);
    assert_int_equal(member_field(0, "disk_needed_bytes"), 2 * mib / 100 * 100 + 2 * mib);

    /* If the data shrinks to no less than half, snapshots are due as they are without compression. */
    put_large_values(false);
    assert_int_equal(kv_state_bytes(fixture.api.kv), store_live_bytes(store) + store_history_bytes(store));
    assert_int_equal(kv_snapshot_estimate_bytes(fixture.api.kv), 17 * mib);
}

TEST_WITH(test_a_witness_needs_disk_for_compressed_snapshots, setup, teardown)
{
    const uint64_t mib = 1 << 20;
    struct member_config config = {0};
    fixture.host.member_config = &config;
    fixture.host.disk_space = (struct disk_space){.is_known = true, .is_shared = true};
    store_set_compression(fixture_store(&fixture), true);
    put_large_values(true);
    struct buffer report = {0};
    api_report_member(&fixture.api, &report);

    /* The data member's 16 MiB take less than 1 MiB. The witness keeps two snapshots, and a log as large as one. */
    fixture.host.is_witness = true;
    fixture.host.member.peers[0].report = buffer_bytes(&report);
    assert_int_equal(api_disk_headroom(&fixture.api).needed_bytes, 3 * mib);
    /* Its own snapshot may be larger. It counts in whole MiB, so that its exact size stays secret. */
    fixture.host.member.snapshot_bytes = 2 * mib + 1;
    assert_int_equal(api_disk_headroom(&fixture.api).needed_bytes, 3 * 3 * mib - 2 * mib);
    buffer_free(&report);
}

TEST_WITH(test_names_are_escaped, setup, teardown)
{
    fixture.members.count = 1;
    strcpy(fixture.members.items[0].node_id, "a\"b\\\n\xff");
    fixture.host.node_id = "\"";
    fixture_request(&fixture, "GET /v1/cluster", NULL);
    json_t *object = json_loads(fixture_body(&fixture), 0, NULL);
    assert_non_null(object);
    assert_string_equal(json_string_value(json_object_get(object, "node_id")), "\"");
    json_t *member = json_array_get(json_object_get(object, "members"), 0);
    assert_string_equal(json_string_value(json_object_get(member, "node_id")), "a\"b\\\n\xef\xbf\xbd");
    json_decref(object);
}

int main(void)
{
    json_object_seed(1);
    return unit_run(NULL, NULL);
}
