#include "api/api.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "api/etcd/etcd.h"
#include "fixture.h"

static struct fixture fixture;

static int setup(void **state)
{
    (void)state;
    fixture_open(&fixture);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close(&fixture);
    return 0;
}

static const char *metrics(void)
{
    fixture_request(&fixture, "GET /metrics", NULL);
    assert_int_equal(fixture_status(&fixture), 200);
    assert_non_null(
        strstr((const char *)fixture.out.data, "\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"));
    return fixture_body(&fixture);
}

static void assert_line(const char *text, const char *line)
{
    struct buffer whole = {0};
    buffer_append_format(&whole, "\n%s\n", line);
    buffer_append_byte(&whole, 0);
    if (strstr(text, (const char *)whole.data) == NULL) fail_msg("missing line \"%s\"", line);
    buffer_free(&whole);
}

static bool is_name_byte(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
}

/* Each sample follows its own HELP and TYPE lines, no metric appears twice, and each value is a number. */
TEST_WITH(test_format, setup, teardown)
{
    fixture.host.member.peers[0] = (struct peer_stats){.id = 0x22, .reachable = true};
    fixture.host.member.peers[1] = (struct peer_stats){.id = 0x33};
    fixture.host.member.peer_count = 2;
    const char *text = metrics();
    char name[128] = "", type[32] = "";
    char seen[256][128];
    size_t seen_count = 0, sample_count = 0;
    for (const char *line = text; *line != 0;) {
        const char *end = strchr(line, '\n');
        assert_non_null(end);
        if (strncmp(line, "# HELP ", 7) == 0) {
            assert_int_equal(sscanf(line, "# HELP %127s", name), 1);
            assert_true((size_t)(end - line) > strlen("# HELP ") + strlen(name) + 5);
            for (size_t i = 0; i < seen_count; i++) assert_string_not_equal(seen[i], name);
            assert_true(seen_count < 256);
            strcpy(seen[seen_count++], name);
            sample_count = 1; /* the TYPE line must follow */
            type[0] = 0;
        } else if (strncmp(line, "# TYPE ", 7) == 0) {
            char again[128];
            assert_int_equal(sscanf(line, "# TYPE %127s %31s", again, type), 2);
            assert_string_equal(again, name);
            assert_int_equal(sample_count, 1);
            assert_true(strcmp(type, "counter") == 0 || strcmp(type, "gauge") == 0 || strcmp(type, "histogram") == 0);
        } else {
            assert_true(type[0] != 0);
            size_t size = 0;
            while (is_name_byte(line[size])) size++;
            assert_true(size >= strlen(name) && strncmp(line, name, strlen(name)) == 0);
            struct bytes suffix = bytes_of(line + strlen(name), size - strlen(name));
            bool histogram = strcmp(type, "histogram") == 0;
            assert_int_equal(histogram, bytes_equal(suffix, bytes_of_string("_bucket")) ||
                                            bytes_equal(suffix, bytes_of_string("_sum")) ||
                                            bytes_equal(suffix, bytes_of_string("_count")));
            if (!histogram) assert_int_equal(suffix.size, 0);
            const char *value = line + size;
            if (*value == '{') {
                value = memchr(value, '}', (size_t)(end - value));
                assert_non_null(value);
                value++;
            }
            assert_int_equal(*value, ' ');
            char *stop;
            double number = strtod(value + 1, &stop);
            assert_ptr_equal(stop, end);
            assert_true(number >= 0);
        }
        line = end + 1;
    }
    assert_true(seen_count > 45);
}

/* A node that waits for the other members hasn't started its log yet. */
TEST_WITH(test_before_the_log_starts, setup, teardown)
{
    fixture.api.kv = NULL;
    fixture.host.open_connections = 3;
    const char *text = metrics();
    assert_line(text, "etcd_server_has_leader 0");
    assert_line(text, "coracle_client_connections 3");
}

/* The metrics that etcd's own alerts and dashboards use, and others that are common. */
TEST_WITH(test_names_of_etcd, setup, teardown)
{
    static const char *const names[] = {
        "etcd_server_quota_backend_bytes",
        "etcd_server_is_learner",
        "etcd_server_slow_apply_total",
        "etcd_server_heartbeat_send_failures_total",
        "etcd_disk_backend_commit_duration_seconds",
        "etcd_debugging_snap_save_total_duration_seconds",
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "etcd_mvcc_put_total",
        "etcd_mvcc_delete_total",
        "etcd_network_peer_sent_failures_total",
        "grpc_server_started_total",
        "grpc_server_handled_total",
        "grpc_server_handling_seconds",
        "grpc_server_msg_received_total",
        "grpc_server_msg_sent_total",
        "process_virtual_memory_bytes",
        "etcd_server_has_leader",
        "etcd_server_is_leader",
        "etcd_server_leader_changes_seen_total",
        "etcd_server_proposals_committed_total",
        "etcd_server_proposals_applied_total",
        "etcd_server_proposals_pending",
        "etcd_server_proposals_failed_total",
        "etcd_disk_wal_fsync_duration_seconds",
        "etcd_network_peer_round_trip_time_seconds",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_network_peer_sent_bytes_total",
        "etcd_network_peer_received_bytes_total",
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_debugging_mvcc_keys_total",
        "etcd_debugging_mvcc_watcher_total",
        "etcd_debugging_mvcc_watch_stream_total",
        "etcd_debugging_mvcc_slow_watcher_total",
        "etcd_debugging_mvcc_events_total",
        "process_resident_memory_bytes",
        "process_cpu_seconds_total",
        "process_open_fds",
        "process_max_fds",
        "etcd_cluster_version",
        "etcd_debugging_lease_renewed_total",
        "etcd_debugging_server_lease_expired_total",
        "etcd_mvcc_range_total",
        "etcd_mvcc_txn_total",
        "etcd_network_active_peers",
        "etcd_network_known_peers",
        "os_fd_limit",
        "os_fd_used",
        "process_start_time_seconds",
    };
    const char *text = metrics();
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        struct buffer heading = {0};
        buffer_append_format(&heading, "# TYPE %s ", names[i]);
        buffer_append_byte(&heading, 0);
        if (strstr(text, (const char *)heading.data) == NULL) fail_msg("%s is missing", names[i]);
        buffer_free(&heading);
    }
}

TEST_WITH(test_values, setup, teardown)
{
    struct replog_status *status = &fixture.host.log;
    status->self = 0xabc;
    status->raft.commit = 18446744073709551615u;
    status->raft.applied = 11;
    status->raft.term = 12;
    status->leader_changes = 13;
    status->proposals_pending = 14;
    status->proposals_failed = 15;
    status->proposals_applied = 16;
    status->snapshot_index = 17;
    fixture.host.resident_bytes = 18 << 20;
    fixture.host.cpu_seconds = 19.25;
    fixture.host.open_files = 20;
    fixture.host.open_files_max = 21;
    fixture.host.wall_clock_start = 1700000000123000000;
    fixture.host.member.peers[0] = (struct peer_stats){
        .id = 0xdef, .bytes_sent = (22 << 20) - 1, .bytes_received = (23 << 20) - 1, .disconnected_s = 33};
    fixture.host.member.peer_count = 1;
    fixture.host.member.slow_applies = 34;
    fixture.host.member.late_heartbeats = 35;
    fixture.host.virtual_bytes = (36 << 20) - 1;
    fixture.host.member.scrub_bytes = (37 << 20) - 1;
    fixture.host.client_bytes_sent = (24 << 20) - 1;
    fixture.host.client_bytes_received = 25;
    fixture.host.open_connections = 26;
    fixture.host.member.log_bytes = 27;
    fixture.host.member.snapshot_bytes = 28;
    fixture.host.member.snapshots_made = 29;
    fixture.host.member.snapshots_installed = 30;
    fixture.host.requests_total = 31;
    fixture.host.requests_failed = 32;
    fixture_put(&fixture, bytes_of_string("abc"), bytes_of_string("defgh"));
    fixture_put(&fixture, bytes_of_string("x"), bytes_of_string(""));
    static const char *const lines[] = {
        "etcd_server_id{server_id=\"abc\"} 1",
        "etcd_server_has_leader 1",
        "etcd_server_is_leader 1",
        "etcd_server_proposals_committed_total 18446744073709551615",
        "etcd_server_proposals_applied_total 11",
        "coracle_raft_term 12",
        "etcd_server_leader_changes_seen_total 13",
        "etcd_server_proposals_pending 14",
        "etcd_server_proposals_failed_total 15",
        "coracle_commands_applied_total 16",
        "coracle_raft_snapshot_index 17",
        "process_resident_memory_bytes 18874368",
        "process_cpu_seconds_total 19.25",
        "process_open_fds 20",
        "process_max_fds 21",
        "process_start_time_seconds 1700000000.123",
        "etcd_network_known_peers{Local=\"abc\",Remote=\"def\"} 1",
        "etcd_network_active_peers{Local=\"abc\",Remote=\"def\"} 0",
        "etcd_network_peer_sent_bytes_total{To=\"def\"} 23068672",
        "etcd_network_peer_received_bytes_total{From=\"def\"} 24117248",
        "etcd_network_peer_sent_failures_total{To=\"def\"} 33",
        "etcd_server_slow_apply_total 34",
        "etcd_server_heartbeat_send_failures_total 35",
        "process_virtual_memory_bytes 37748736",
        "coracle_scrub_bytes_total 38797312",
        "etcd_network_client_grpc_sent_bytes_total 25165824",
        "etcd_network_client_grpc_received_bytes_total 25",
        "coracle_client_connections 26",
        "coracle_log_bytes 27",
        "coracle_snapshot_bytes 1048576",
        "coracle_snapshots_made_total 29",
        "coracle_snapshots_installed_total 30",
        "coracle_requests_total 31",
        "coracle_requests_failed_total 32",
        "etcd_debugging_mvcc_keys_total 2",
        "etcd_debugging_mvcc_current_revision 3",
        "coracle_store_live_bytes 9",
        "etcd_mvcc_put_total 2",
        "etcd_mvcc_delete_total 0",
        "coracle_build_info{version=\"1.2.3\"} 1",
    };
    const char *text = metrics();
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) assert_line(text, lines[i]);
    assert_true(fixture.refreshed > 0);

    status->raft.leader = 0;
    status->raft.role = RAFT_FOLLOWER;
    text = metrics();
    assert_line(text, "etcd_server_has_leader 0");
    assert_line(text, "etcd_server_is_leader 0");
}

static double value_of(const char *text, const char *series)
{
    struct buffer line = {0};
    buffer_append_format(&line, "\n%s ", series);
    buffer_append_byte(&line, 0);
    const char *found = strstr(text, (const char *)line.data);
    if (found == NULL) fail_msg("missing series \"%s\"", series);
    double value = strtod(found + strlen((const char *)line.data), NULL);
    buffer_free(&line);
    return value;
}

/* Otherwise an alert on unused space would last until the next compaction. */
TEST_WITH(test_history_is_in_use, setup, teardown)
{
    for (int i = 0; i < 100; i++) fixture_put(&fixture, bytes_of_string("k"), bytes_of_string("0123456789"));
    const char *text = metrics();
    double in_use = value_of(text, "etcd_mvcc_db_total_size_in_use_in_bytes");
    assert_true(in_use > 100 * strlen("k0123456789"));
    assert_true(in_use > value_of(text, "etcd_mvcc_db_total_size_in_bytes") / 2);
    store_compact(fixture_store(&fixture), store_current_revision(fixture_store(&fixture)));
    while (store_compact_step(fixture_store(&fixture), 1000)) continue;
    text = metrics();
    assert_true(value_of(text, "etcd_mvcc_db_total_size_in_use_in_bytes") < in_use);
    assert_true(value_of(text, "etcd_mvcc_db_total_size_in_use_in_bytes") >
                value_of(text, "etcd_mvcc_db_total_size_in_bytes") / 2);
}

TEST_WITH(test_quota, setup, teardown)
{
    fixture.host.quota_bytes = 0;
    assert_line(metrics(), "etcd_server_quota_backend_bytes +Inf");
    fixture.host.quota_bytes = 4096;
    assert_line(metrics(), "etcd_server_quota_backend_bytes 4096");
}

TEST_WITH(test_alarms, setup, teardown)
{
    fixture.host.log.self = 0xabc;
    assert_line(metrics(), "coracle_alarms{type=\"NOSPACE\"} 0");
    assert_line(metrics(), "coracle_alarms{type=\"CORRUPT\"} 0");
    fixture_raise_alarm(&fixture, (struct alarm){0x22, ALARM_NO_SPACE});
    fixture.host.log.disk_full = true; /* this member's own disk */
    assert_line(metrics(), "coracle_alarms{type=\"NOSPACE\"} 2");
    assert_line(metrics(), "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=\"22\"} 1");
    assert_line(metrics(), "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=\"abc\"} 1");
    assert_line(metrics(), "etcd_debugging_server_alarms{alarm_type=\"CORRUPT\",server_id=\"abc\"} 0");
    fixture.host.log.diverged = true;
    assert_line(metrics(), "coracle_alarms{type=\"CORRUPT\"} 1");
}

#define PUT "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\""

TEST_WITH(test_calls, setup, teardown)
{
    const char *text = metrics();
    assert_line(text, "grpc_server_started_total{" PUT "} 0");
    assert_line(text, "grpc_server_handled_total{grpc_code=\"Unavailable\"," PUT "} 0");
    assert_null(strstr(text, "grpc_server_handling_seconds_count{"));
    assert_line(text, "grpc_server_started_total{grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type="
                      "\"bidi_stream\"} 0");
    assert_line(text, "grpc_server_started_total{grpc_method=\"Snapshot\",grpc_service=\"etcdserverpb.Maintenance\","
                      "grpc_type=\"server_stream\"} 0");
    assert_line(text,
                "grpc_server_started_total{grpc_method=\"Lock\",grpc_service=\"v3lockpb.Lock\",grpc_type=\"unary\"} 0");

    struct api_method_calls *put =
        &fixture.host.calls[etcd_method_number(etcd_method_of(bytes_of_string("/etcdserverpb.KV/Put")))];
    duration_histogram_add(&put->durations.succeeded, 3 * TIME_NS_PER_MS);
    text = metrics();
    assert_line(text, "grpc_server_handling_seconds_bucket{" PUT ",le=\"0.002\"} 0");
    assert_line(text, "grpc_server_handling_seconds_bucket{" PUT ",le=\"0.004\"} 1");
    assert_line(text, "grpc_server_handling_seconds_count{" PUT "} 1");
}

/* In etcd, the JSON gateway is a client of the gRPC server, so these calls count as gRPC calls. */
TEST_WITH(test_calls_as_json, setup, teardown)
{
    fixture_request(&fixture, "POST /v3/kv/put", "{\"key\":\"YQ==\"}");
    fixture_request(&fixture, "POST /v3/kv/put", "{}");
    fixture.error = ERR_QUOTA;
    fixture_request(&fixture, "POST /v3/kv/put", "{\"key\":\"YQ==\"}");
    fixture.error = ERR_OK;
    const char *text = metrics();
    assert_line(text, "grpc_server_started_total{" PUT "} 3");
    assert_line(text, "grpc_server_handled_total{grpc_code=\"OK\"," PUT "} 1");
    assert_line(text, "grpc_server_handled_total{grpc_code=\"InvalidArgument\"," PUT "} 1");
    assert_line(text, "grpc_server_handled_total{grpc_code=\"ResourceExhausted\"," PUT "} 1");
}

TEST(test_histogram_add)
{
    struct duration_histogram histogram = {0};
    duration_histogram_add(&histogram, 0);
    duration_histogram_add(&histogram, TIME_NS_PER_MS);
    duration_histogram_add(&histogram, TIME_NS_PER_MS + 1);
    duration_histogram_add(&histogram, 8192 * TIME_NS_PER_MS);
    duration_histogram_add(&histogram, 8192 * TIME_NS_PER_MS + 1);
    assert_int_equal(histogram.buckets[0], 2);
    assert_int_equal(histogram.buckets[1], 1);
    assert_int_equal(histogram.buckets[13], 1);
    assert_int_equal(histogram.above, 1);
    assert_int_equal(histogram.count, 5);
    assert_float_equal(histogram.sum_seconds, 16.386, 1e-6);
    uint64_t sum = histogram.above;
    for (size_t i = 0; i < DURATION_BUCKETS; i++) sum += histogram.buckets[i];
    assert_int_equal(sum, histogram.count);
}

TEST_WITH(test_histograms, setup, teardown)
{
    duration_histogram_add(&fixture.host.member.log_sync, TIME_NS_PER_MS / 2);
    duration_histogram_add(&fixture.host.member.log_sync, 3 * TIME_NS_PER_MS);
    duration_histogram_add(&fixture.host.member.log_sync, 4 * TIME_NS_PER_MS);
    duration_histogram_add(&fixture.host.member.log_sync, 20 * TIME_NS_PER_S);
    fixture.host.member.peers[0] = (struct peer_stats){.id = 0x22, .reachable = true};
    duration_histogram_add(&fixture.host.member.peers[0].round_trips, TIME_NS_PER_MS);
    fixture.host.member.peer_count = 1;
    const char *text = metrics();
    static const char *const lines[] = {
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 1",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.002\"} 1",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.004\"} 3",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} 3",
        "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 4",
        "etcd_disk_wal_fsync_duration_seconds_sum 20.0075",
        "etcd_disk_wal_fsync_duration_seconds_count 4",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"22\",le=\"0.001\"} 1",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"22\",le=\"+Inf\"} 1",
        "etcd_network_peer_round_trip_time_seconds_sum{To=\"22\"} 0.001",
        "etcd_network_peer_round_trip_time_seconds_count{To=\"22\"} 1",
        "coracle_peer_reachable{To=\"22\"} 1",
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) assert_line(text, lines[i]);
}

TEST_WITH(test_slow_members, setup, teardown)
{
    fixture.members = (struct configuration){
        .count = 2, .items = {{.id = 0x11, .node_id = "node-1"}, {.id = 0x22, .node_id = "node-2"}}};
    fixture.host.log.self = 0x11;
    fixture.host.slow = (struct slow_members){.count = 1, .handover_count = 3, .write_age = 2500 * TIME_NS_PER_MS};
    fixture.host.slow.items[0] =
        (struct slow_member){.id = 0x22, .verdict = {HEALTH_DISK, 210 * TIME_NS_PER_MS, 2 * TIME_NS_PER_MS}};
    const char *text = metrics();
    assert_line(text, "coracle_member_slow_seconds{cause=\"disk\",member=\"node-2\",member_id=\"22\"} 0.21");
    assert_line(text, "coracle_member_slow_seconds{cause=\"cpu\",member=\"node-2\",member_id=\"22\"} 0");
    assert_line(text, "coracle_member_slow_seconds{cause=\"disk\",member=\"node-1\",member_id=\"11\"} 0");
    assert_line(text, "coracle_member_slow_reference_seconds{cause=\"disk\",member=\"node-2\",member_id=\"22\"} 0.002");
    assert_line(text, "coracle_slow_leader_handovers_total 3");
    assert_line(text, "coracle_log_write_age_seconds 2.5");
    assert_line(text, "coracle_unavailable 0");
}
