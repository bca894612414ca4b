/*
 * metrics.c - /metrics in the Prometheus text format 0.0.4. Metrics that also exist in etcd use its names, types and
 * labels, so that its dashboards and alerts work. All other names start with coracle_. deploy/prometheus/alerts.yaml
 * has alerts for both.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "api/audit/audit.h"
#include "api/etcd/etcd.h"
#include "api/etcd/watch_service.h"
#include "api/handlers.h"
#include "api/status/cluster_status.h"
#include "api/status/usage_report.h"

#define METRICS_TEXT "text/plain; version=0.0.4; charset=utf-8"

static void metric_header(struct buffer *out, const char *name, const char *type, const char *help)
{
    buffer_append_format(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void metric_counter(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    metric_header(out, name, "counter", help);
    buffer_append_format(out, "%s %" PRIu64 "\n", name, value);
}

static void metric_gauge(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    metric_header(out, name, "gauge", help);
    buffer_append_format(out, "%s %" PRIu64 "\n", name, value);
}

/* For a size that depends on how well values compress: rounds it up, so that it says little about them
   (docs/design/security.md). */
static uint64_t coarse_bytes(uint64_t bytes)
{
    return roundup(bytes, KV_COMPRESSED_UNIT_BYTES);
}

/* `label` is "" or `Name="value",`, and is written before the `le` label. */
static void histogram_rows(struct buffer *out, const char *name, const char *label,
                           const struct duration_histogram *values)
{
    uint64_t below = 0;
    for (uint32_t i = 0; i < DURATION_BUCKETS; i++) {
        below += values->buckets[i];
        buffer_append_format(out, "%s_bucket{%sle=\"%.9g\"} %" PRIu64 "\n", name, label, 0.001 * (double)(1u << i),
                             below);
    }
    buffer_append_format(out, "%s_bucket{%sle=\"+Inf\"} %" PRIu64 "\n", name, label, values->count);
    size_t label_bytes = strlen(label);
    if (label_bytes == 0) {
        buffer_append_format(out, "%s_sum %.9g\n%s_count %" PRIu64 "\n", name, values->sum_seconds, name,
                             values->count);
    } else {
        int bytes = (int)label_bytes - 1; /* without the comma */
        buffer_append_format(out, "%s_sum{%.*s} %.9g\n%s_count{%.*s} %" PRIu64 "\n", name, bytes, label,
                             values->sum_seconds, name, bytes, label, values->count);
    }
}

static void metric_histogram(struct buffer *out, const char *name, const char *help,
                             const struct duration_histogram *values)
{
    metric_header(out, name, "histogram", help);
    histogram_rows(out, name, "", values);
}

static void write_has_leader(struct buffer *out, bool has_leader)
{
    metric_gauge(out, "etcd_server_has_leader", "1 if this member knows a leader, otherwise 0.", has_leader);
}

/* The row of the usual reason always exists, so that a series exists before the first failure. */
static void write_promotions(struct buffer *out, const struct replog *replog)
{
    static const char failures[] = "etcd_server_learner_promote_failures";
    metric_counter(out, "etcd_server_learner_promote_successes",
                   "Requests to promote a learner that this member has accepted as the leader.",
                   replog_promotion_count(replog, ERR_OK));

    uint64_t counts[ETCD_ERROR_COUNT] = {0};
    for (enum error error = ERR_OK + 1; error < ERROR_COUNT; error++)
        counts[etcd_error_of(error)] += replog_promotion_count(replog, error);
    metric_header(out, failures, "counter",
                  "Requests to promote a learner that this member has rejected as the leader.");
    for (enum etcd_error reason = 0; reason < ETCD_ERROR_COUNT; reason++) {
        if (counts[reason] == 0 && reason != ETCD_ERROR_LEARNER_BEHIND) continue;
        buffer_append_format(out, "%s{Reason=\"%s\"} %" PRIu64 "\n", failures, etcd_error_text(reason), counts[reason]);
    }
}

static void write_consensus(struct buffer *out, const struct api *api)
{
    const struct replog_status *status = api_log(api);
    const struct raft_status *raft = &status->raft;
    metric_header(out, "etcd_server_id", "gauge", "1, with this member's ID in hexadecimal as a label.");
    buffer_append_format(out, "etcd_server_id{server_id=\"%" PRIx64 "\"} 1\n", status->self);
    metric_header(out, "etcd_server_version", "gauge",
                  "1, with the version of etcd whose API this member implements as a label.");
    buffer_append_string(out, "etcd_server_version{server_version=\"" ETCD_VERSION "\"} 1\n");
    metric_header(out, "etcd_cluster_version", "gauge", "1, with the version of the cluster's etcd API as a label.");
    buffer_append_string(out, "etcd_cluster_version{cluster_version=\"" ETCD_CLUSTER_VERSION "\"} 1\n");
    write_has_leader(out, raft->leader != 0);
    metric_gauge(out, "etcd_server_is_leader", "1 if this member is the leader, otherwise 0.",
                 raft->role == RAFT_LEADER);
    metric_gauge(out, "etcd_server_is_learner", "1 if this member is a learner, otherwise 0.",
                 configuration_is_learner(status->members, status->self));
    metric_counter(out, "etcd_server_leader_changes_seen_total", "The number of leader changes seen.",
                   status->leader_changes);
    metric_gauge(out, "etcd_server_proposals_committed_total",
                 "Index of the last log entry that this member knows to be committed.", raft->commit);
    metric_gauge(out, "etcd_server_proposals_applied_total",
                 "Index of the last log entry that this member has applied.", raft->applied);
    metric_gauge(out, "etcd_server_proposals_pending", "The current number of pending proposals.",
                 status->proposals_pending);
    metric_counter(out, "etcd_server_proposals_failed_total", "The total number of failed proposals seen.",
                   status->proposals_failed);
    metric_gauge(out, "coracle_raft_term", "The current Raft term.", raft->term);
    metric_gauge(out, "coracle_raft_last_index", "Index of the last entry of the log.", raft->last_index);
    metric_gauge(out, "coracle_raft_last_term", "Term of the last entry of the log.", raft->last_term);
    metric_gauge(out, "coracle_raft_durable_index", "Index up to which this member's log is durable.",
                 raft->durable_index);
    metric_gauge(out, "coracle_raft_first_index", "Index of the oldest entry still in the log.", raft->first_index);
    metric_gauge(out, "coracle_raft_snapshot_index", "Index of this member's last snapshot.", status->snapshot_index);
    metric_gauge(out, "coracle_raft_unapplied_bytes", "Bytes of log entries that are not applied yet.",
                 raft->unapplied_bytes);
    metric_gauge(out, "coracle_raft_cached_bytes", "Bytes of log entries kept in memory for peers.",
                 raft->cached_bytes);
    metric_gauge(out, "coracle_raft_recovering",
                 "1 while this member doesn't count toward a quorum, because its log was corrupt or lost.",
                 status->recovering);
    metric_gauge(out, "coracle_diverged", "1 when this member's state differs from the majority's.", status->diverged);
    metric_gauge(
        out, "coracle_split",
        "1 if another member has forked the cluster and removed this member, if this member ran alone and has met "
        "its real cluster, or while a node of another fork runs at a member's address.",
        api->host->member.obstacle.reason == OBSTACLE_SPLIT || api->host->member.obstacle.reason == OBSTACLE_FORKED ||
            api->host->member.obstacle.reason == OBSTACLE_SECOND_CLUSTER);
    metric_gauge(out, "coracle_disk_full",
                 "1 while this member rejects writes as the leader, because its disk is out of space or inodes.",
                 status->disk_full);
    metric_counter(out, "coracle_commands_applied_total", "Commands applied by this member since it started.",
                   status->proposals_applied);
    metric_counter(out, "coracle_log_entries_skipped_total",
                   "Unreadable log entries that this member has skipped since it started.", status->entries_skipped);
    metric_counter(out, "coracle_reads_total", "Linearizable reads served.", status->reads);
    metric_counter(out, "coracle_read_rounds_total", "Message rounds that confirmed leadership for linearizable reads.",
                   status->read_rounds);
    metric_counter(
        out, "etcd_server_read_indexes_failed_total",
        "Message rounds for linearizable reads that failed, as after a change of leader. Their reads are retried.",
        status->failed_read_rounds);
    metric_counter(out, "etcd_server_slow_read_indexes_total",
                   "Message rounds for linearizable reads that took so long that a read timed out.",
                   status->slow_read_rounds);
    write_promotions(out, api->replog);
}

static const char *const alarm_names[] = {[ALARM_NO_SPACE] = "NOSPACE", [ALARM_CORRUPT] = "CORRUPT"};

static void alarm_row(struct buffer *out, const char *name, struct alarm alarm, bool is_raised)
{
    buffer_append_format(out, "%s{alarm_type=\"%s\",server_id=\"%" PRIx64 "\"} %d\n", name, alarm_names[alarm.type],
                         alarm.member, is_raised);
}

/* This member always has its rows, so that a series exists before the fault. */
static void write_alarms_by_member(struct buffer *out, const struct alarms *alarms, member_id self)
{
    static const char name[] = "etcd_debugging_server_alarms";
    metric_header(out, name, "gauge", "1 while the alarm is raised for the member with this ID.");
    for (uint64_t type = ALARM_NO_SPACE; type < ARRAY_COUNT(alarm_names); type++) {
        struct alarm own = {.member = self, .type = type};
        if (!alarms_has(alarms, own)) alarm_row(out, name, own, false);
        for (uint32_t i = 0; i < alarms->count; i++) {
            if (alarms->items[i].type == type) alarm_row(out, name, alarms->items[i], true);
        }
    }
}

/* Writes the alarms that the cluster has raised, and the problems of this member's own disk and data. */
static void metrics_write_alarms(struct buffer *out, const struct api *api)
{
    static const char name[] = "coracle_alarms";
    struct alarms alarms = api_alarms(api);
    metric_header(out, name, "gauge",
                  "Number of members with the alarm raised. NOSPACE blocks puts; CORRUPT blocks all writes.");
    for (uint64_t type = ALARM_NO_SPACE; type < ARRAY_COUNT(alarm_names); type++) {
        unsigned count = 0;
        for (uint32_t i = 0; i < alarms.count; i++) count += alarms.items[i].type == type;
        buffer_append_format(out, "%s{type=\"%s\"} %u\n", name, alarm_names[type], count);
    }
    write_alarms_by_member(out, &alarms, api_log(api)->self);
}

/* Without a quota the value is +Inf, so that usage alerts never fire. */
static void write_quota(struct buffer *out, uint64_t quota_bytes)
{
    static const char name[] = "etcd_server_quota_backend_bytes";
    if (quota_bytes > 0) {
        metric_gauge(out, name, "Current backend storage quota size in bytes.", quota_bytes);
    } else {
        metric_header(out, name, "gauge", "Current backend storage quota size in bytes.");
        buffer_append_format(out, "%s +Inf\n", name);
    }
}

static void write_store(struct buffer *out, const struct store *store)
{
    metric_gauge(out, "etcd_mvcc_db_total_size_in_bytes", "Total size of the key space in bytes, in memory.",
                 store_logical_bytes(store));
    metric_gauge(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
                 "Total size of live keys and history in bytes, without compacted versions that are still in memory.",
                 store_used_bytes(store));
    metric_gauge(out, "coracle_store_live_bytes", "Bytes of live keys and values.", store_live_bytes(store));
    metric_counter(out, "etcd_mvcc_put_total", "Total number of puts seen by this member.", store_put_count(store));
    metric_counter(out, "etcd_mvcc_delete_total", "Total number of deletes seen by this member.",
                   store_delete_count(store));
    metric_gauge(out, "etcd_debugging_mvcc_keys_total", "Total number of keys.", store_key_count(store));
    metric_gauge(out, "etcd_debugging_mvcc_current_revision", "The current revision of store.",
                 (uint64_t)store_current_revision(store));
    metric_gauge(out, "etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.",
                 (uint64_t)store_compacted_revision(store));
    metric_gauge(out, "coracle_store_history_bytes", "Bytes of superseded versions that a compaction would free.",
                 store_history_bytes(store));
}

static void write_limits(struct buffer *out, const struct kv_status *status)
{
    metric_gauge(
        out, "coracle_history_limit_bytes",
        "The smallest history_bytes setting of all members. History counts toward the quota. A lack of memory or "
        "disk space may limit it further.",
        status->history_bytes_budget);
    metric_counter(out, "coracle_history_early_compactions_total",
                   "Compactions that came early because this member's memory, disk or settings allow no more history.",
                   status->early_compactions);
    metric_counter(out, "etcd_debugging_lease_renewed_total", "Leases that this member renewed as the leader.",
                   status->leases_renewed);
    metric_counter(out, "etcd_debugging_server_lease_expired_total",
                   "Leases that expired while this member was the leader.", status->leases_expired);
    metric_gauge(out, "coracle_memory_limit_bytes", "The memory that this member may use, in bytes.",
                 status->memory_limit_bytes);
    metric_gauge(out, "coracle_memory_used_bytes",
                 "The size of the store after compression, in whole MiB. History is compacted early to keep this "
                 "size below 65 % of the memory limit. The member is full at 75 %.",
                 status->memory_used_bytes);
    metric_gauge(out, "coracle_memory_overflow_bytes",
                 "Size of the data that didn't fit into memory, and is in a scratch file on the disk, in whole MiB.",
                 status->memory_overflow_bytes);
    metric_gauge(out, "coracle_memory_full", "1 if this member has no memory for new data.", status->memory_is_full);
}

static void write_watches(struct buffer *out, const struct api *api)
{
    const struct watch_registry *registry = kv_watch_registry(api->kv);
    metric_gauge(out, "etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", api->host->watch_streams);
    metric_gauge(out, "etcd_debugging_mvcc_watcher_total", "Active watchers.", watch_watcher_count(registry));
    metric_gauge(out, "etcd_debugging_mvcc_slow_watcher_total", "Watchers that haven't received all events yet.",
                 watch_behind_count(registry));
    metric_counter(out, "etcd_debugging_mvcc_events_total",
                   "Events sent to watchers. An event counts once for each watcher.", api->host->watch_events);
    /* They are rounded, because exact sizes would show how well values compress (docs/design/security.md). The
       budget shown is the one in effect, which includes the clients' minimum and a configured limit. */
    uint64_t budget_bytes = api->memory.measured_bytes - (uint64_t)client_memory_excess_bytes(&api->memory);
    metric_gauge(
        out, "coracle_client_memory_bytes",
        "Memory in use outside the key-value store, including clients' socket buffers, in whole MiB. Most of it is "
        "for clients.",
        api->memory.measured_bytes / KV_COMPRESSED_UNIT_BYTES * KV_COMPRESSED_UNIT_BYTES);
    metric_gauge(out, "coracle_client_memory_budget_bytes",
                 "The value of coracle_client_memory_bytes above which new watches wait, and connections are closed.",
                 budget_bytes / KV_COMPRESSED_UNIT_BYTES * KV_COMPRESSED_UNIT_BYTES);
    metric_gauge(out, "coracle_watch_bytes", "Estimated memory used by watchers, in bytes.",
                 etcd_watch_memory_bytes(api));
}

static void write_disk(struct buffer *out, const struct api *api)
{
    const struct api_host *host = api->host;
    /* etcd has separate metrics for its WAL and its database file. Coracle has no database file, so it reports the WAL
       sync time for both. */
    metric_histogram(out, "etcd_disk_wal_fsync_duration_seconds", "Time to write and fsync a batch of the WAL.",
                     &host->member.log_sync);
    metric_histogram(out, "etcd_disk_backend_commit_duration_seconds",
                     "How long it took to commit a batch to disk. The same as etcd_disk_wal_fsync_duration_seconds.",
                     &host->member.log_sync);
    metric_gauge(out, "etcd_disk_wal_write_bytes_total",
                 "Bytes appended to the WAL since this member started, after compression, rounded up to whole MiB.",
                 coarse_bytes(host->member.log_written_bytes));
    metric_histogram(out, "coracle_state_sync_duration_seconds", "Time to persist the term and vote.",
                     &host->member.state_sync);
    metric_gauge(out, "coracle_log_bytes", "Size of the WAL files in bytes.", host->member.log_bytes);
    metric_gauge(out, "coracle_snapshot_bytes", "Size of the last snapshot in bytes, rounded up to whole MiB.",
                 coarse_bytes(host->member.snapshot_bytes));
    struct disk_headroom headroom = api_disk_headroom(api);
    if (headroom.needed_bytes > 0) {
        metric_gauge(out, "coracle_disk_free_bytes",
                     "Free bytes on the WAL disk or the snapshot disk, whichever has less headroom.",
                     headroom.free_bytes);
        metric_gauge(out, "coracle_disk_needed_bytes",
                     "Free bytes needed for the WAL and two snapshots. Compare with coracle_disk_free_bytes.",
                     headroom.needed_bytes);
    }
    metric_counter(out, "coracle_snapshots_made_total", "Snapshots that this member created.",
                   host->member.snapshots_made);
    metric_histogram(
        out, "etcd_debugging_snap_save_total_duration_seconds",
        "Time to write, fsync and verify a snapshot. Unlike etcd's, it contains all keys, so it takes longer.",
        &host->member.snapshot_save);
    metric_counter(out, "coracle_snapshots_installed_total",
                   "Snapshots that this member received from a leader and installed.",
                   host->member.snapshots_installed);
}

static const struct api_method_calls *calls_of(const struct api_host *host, const char *path)
{
    return &host->calls[etcd_method_number(etcd_method_of(bytes_of_string(path)))];
}

static void write_snapshots(struct buffer *out, const struct api_host *host)
{
    const struct snapshot_stats *stats = &host->member.snapshots;
    metric_histogram(out, "etcd_snap_fsync_duration_seconds",
                     "Time for the last write and the fsync of a snapshot that this member created.",
                     &stats->created_syncs);
    metric_histogram(out, "etcd_snap_db_fsync_duration_seconds",
                     "Time for the last write and the fsync of a snapshot from the leader.", &stats->received_syncs);
    metric_histogram(out, "etcd_snap_db_save_total_duration_seconds",
                     "Time to receive, write and fsync a snapshot from the leader.", &stats->all_received);
    metric_gauge(out, "etcd_server_snapshot_apply_in_progress_total",
                 "1 while this member verifies, loads or installs a snapshot from the leader.", stats->is_installing);

    struct duration_histogram sent = stats->all_sent;
    duration_histogram_merge(&sent, &calls_of(host, "/etcdserverpb.Maintenance/Snapshot")->durations.succeeded);
    metric_histogram(out, "etcd_disk_backend_snapshot_duration_seconds",
                     "Time to send a complete snapshot to a gRPC client or to a peer.", &sent);
}

static void write_corruption(struct buffer *out, const struct api_host *host)
{
    static const char found[] = "coracle_corruptions_found_total";
    static const char *const files[CORRUPT_FILE_COUNT] = {"state", "log_metadata", "snapshot_metadata", "log",
                                                          "snapshot"};
    metric_header(out, found, "counter", "Corrupt metadata slots, WAL segments and snapshots that were detected.");
    for (uint32_t i = 0; i < CORRUPT_FILE_COUNT; i++) {
        buffer_append_format(out, "%s{file=\"%s\"} %" PRIu64 "\n", found, files[i], host->member.corruption.found[i]);
    }
    metric_counter(out, "coracle_corruptions_repaired_total",
                   "Corrupt metadata slots, WAL segments and snapshots that were repaired.",
                   host->member.corruption.repaired);
    metric_gauge(out, "coracle_files_missing",
                 "1 if a file that this member needs for its next start was deleted or replaced.",
                 host->member.lacks_files);
    metric_counter(out, "coracle_scrub_passes_total", "Completed scrub passes over all files.",
                   host->member.scrub_passes);
    metric_counter(out, "coracle_scrub_bytes_total",
                   "Bytes read by the scrub, which verifies this member's files in the background.",
                   coarse_bytes(host->member.scrub_bytes));
    metric_header(out, "coracle_scrub_last_pass_timestamp_seconds", "gauge",
                  "Unix time in seconds when the last scrub pass finished. 0 if none has finished since startup.");
    buffer_append_format(out, "coracle_scrub_last_pass_timestamp_seconds %.3f\n",
                         (double)host->member.last_scrub / (double)TIME_NS_PER_S);
}

/* ---- slow members ---- */

/* Every voter has a row for every cause, so that a series exists before the fault. */
static void write_verdicts(struct buffer *out, const struct api *api, const char *name, const char *help,
                           bool is_reference)
{
    const struct configuration *members = api_log(api)->members;
    metric_header(out, name, "gauge", help);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        if (member->role != MEMBER_VOTER) continue;
        struct slow_member slow = api_slow_member(api, member->id);
        time_ns time = is_reference ? slow.verdict.reference : MAX(slow.verdict.time, slow.hanging);
        const char *label = node_id_is_valid(bytes_of_string(member->node_id)) ? member->node_id : "";
        for (enum health_cause cause = HEALTH_OK + 1; cause < HEALTH_CAUSE_COUNT; cause++) {
            buffer_append_format(out, "%s{cause=\"%s\",member=\"%s\",member_id=\"%" PRIx64 "\"} %.9g\n", name,
                                 health_cause_code(cause), label, member->id,
                                 cause == slow.verdict.cause ? (double)time / (double)TIME_NS_PER_S : 0);
        }
    }
}

static void write_slow_members(struct buffer *out, const struct api *api)
{
    static const char age[] = "coracle_log_write_age_seconds";
    write_verdicts(out, api, "coracle_member_slow_seconds",
                   "The measured delay of a slow member, by cause: network, cpu, lag or disk. 0 if the member isn't "
                   "slow, and 3600 if its peer connections keep breaking.",
                   false);
    write_verdicts(out, api, "coracle_member_slow_reference_seconds",
                   "For comparison with coracle_member_slow_seconds: the time that the other members take. 0 if the "
                   "member isn't slow.",
                   true);
    metric_counter(
        out, "coracle_slow_leader_handovers_total",
        "Changes of leader that this member began or joined, because the leader was slow or had a broken link.",
        api->host->slow.handover_count);
    metric_gauge(out, "coracle_sheds_clients",
                 "1 while this member is slow, and therefore sends away the clients that have other endpoints.",
                 replog_current(api->replog)->sheds);
    metric_gauge(out, "coracle_unavailable",
                 "1 while this member rejects requests, because it has no leader or is too far behind.",
                 api_is_unavailable(api));
    metric_header(out, age, "gauge", "Age of the WAL write in flight. 0 if there is none.");
    buffer_append_format(out, "%s %.9g\n", age, (double)api->host->slow.write_age / (double)TIME_NS_PER_S);
}

/* ---- peers ---- */

static void peer_row(struct buffer *out, const char *name, const char *label, member_id peer, uint64_t value)
{
    buffer_append_format(out, "%s{%s=\"%" PRIx64 "\"} %" PRIu64 "\n", name, label, peer, value);
}

static void peer_histogram_rows(struct buffer *out, const char *name, const char *label, member_id peer,
                                const struct duration_histogram *values)
{
    struct buffer labels = {0};
    buffer_append_format(&labels, "%s=\"%" PRIx64 "\",", label, peer);
    histogram_rows(out, name, buffer_string(&labels), values);
    buffer_free(&labels);
}

/* Writes the known peers, which of them are connected, and how often they were lost. */
static void write_connections(struct buffer *out, member_id self, const struct member_stats *member)
{
    static const struct {
        const char *name, *type, *help;
    } metrics[] = {
        {"etcd_network_known_peers", "gauge", "1 for each peer known to this member."},
        {"etcd_network_active_peers", "gauge", "1 while there is a connection to the peer."},
        {"etcd_network_disconnected_peers_total", "counter", "How often the connection to the peer was lost."},
    };
    for (size_t metric = 0; metric < ARRAY_COUNT(metrics); metric++) {
        metric_header(out, metrics[metric].name, metrics[metric].type, metrics[metric].help);
        for (uint32_t i = 0; i < member->peer_count; i++) {
            const struct peer_stats *peer = &member->peers[i];
            uint64_t values[ARRAY_COUNT(metrics)] = {1, peer->reachable, peer->disconnections};
            buffer_append_format(out, "%s{Local=\"%" PRIx64 "\",Remote=\"%" PRIx64 "\"} %" PRIu64 "\n",
                                 metrics[metric].name, self, peer->id, values[metric]);
        }
    }
}

static void write_peers(struct buffer *out, const struct peer_stats *peers, uint32_t count)
{
    static const char round_trips[] = "etcd_network_peer_round_trip_time_seconds";
    static const char reachable[] = "coracle_peer_reachable";
    static const char sent[] = "etcd_network_peer_sent_bytes_total";
    static const char received[] = "etcd_network_peer_received_bytes_total";
    static const char failures[] = "etcd_network_peer_sent_failures_total";
    static const char malformed[] = "etcd_network_peer_received_failures_total";
    metric_header(out, round_trips, "histogram", "Round-trip time between two voters.");
    for (uint32_t i = 0; i < count; i++)
        peer_histogram_rows(out, round_trips, "To", peers[i].id, &peers[i].round_trips);
    metric_header(out, reachable, "gauge", "1 while there is a connection to the peer.");
    for (uint32_t i = 0; i < count; i++) peer_row(out, reachable, "To", peers[i].id, peers[i].reachable);
    metric_header(out, sent, "counter", "The total number of bytes sent to peers.");
    for (uint32_t i = 0; i < count; i++) peer_row(out, sent, "To", peers[i].id, coarse_bytes(peers[i].bytes_sent));
    metric_header(out, received, "counter", "The total number of bytes received from peers.");
    for (uint32_t i = 0; i < count; i++)
        peer_row(out, received, "From", peers[i].id, coarse_bytes(peers[i].bytes_received));
    metric_header(out, failures, "counter",
                  "Seconds in which nothing could be sent to the peer, as there was no connection.");
    for (uint32_t i = 0; i < count; i++) peer_row(out, failures, "To", peers[i].id, peers[i].disconnected_s);
    metric_header(out, malformed, "counter", "Malformed messages from the peer. Each closes the connection.");
    for (uint32_t i = 0; i < count; i++) peer_row(out, malformed, "From", peers[i].id, peers[i].malformed_messages);
}

/* The metrics for one direction of snapshot transfers. */
struct transfer_metrics {
    const char *label;
    struct {
        const char *name, *help;
    } successes, failures, in_flight, durations;
};

static const struct transfer_metrics sent_metrics = {
    .label = "To",
    .successes = {"etcd_network_snapshot_send_success",
                  "Snapshots that were sent to the peer, and that it has installed."},
    .failures = {"etcd_network_snapshot_send_failures",
                 "Snapshot transfers to the peer that were rejected or interrupted."},
    .in_flight = {"etcd_network_snapshot_send_inflights_total", "1 while a snapshot is being sent to the peer."},
    .durations = {"etcd_network_snapshot_send_total_duration_seconds",
                  "Time to send a snapshot, until the peer has installed it."},
};

static const struct transfer_metrics received_metrics = {
    .label = "From",
    .successes = {"etcd_network_snapshot_receive_success", "Snapshots that were received from the peer."},
    .failures = {"etcd_network_snapshot_receive_failures",
                 "Snapshot transfers from the peer that were rejected or interrupted."},
    .in_flight = {"etcd_network_snapshot_receive_inflights_total",
                  "1 while a snapshot is being received from the peer."},
    .durations = {"etcd_network_snapshot_receive_total_duration_seconds",
                  "Time to receive a snapshot, until it is durable."},
};

/* Every peer has its rows, so that a series exists before the first transfer. */
static void write_transfers(struct buffer *out, const struct transfer_metrics *metrics,
                            const struct member_stats *member,
                            const struct snapshot_transfers slots[static MEMBERS_MAX])
{
    struct snapshot_transfers rows[MEMBERS_MAX];
    uint32_t count = member->peer_count;
    for (uint32_t i = 0; i < count; i++) {
        rows[i] = (struct snapshot_transfers){.peer = member->peers[i].id};
        for (uint32_t slot = 0; slot < MEMBERS_MAX; slot++) {
            if (slots[slot].peer == rows[i].peer) rows[i] = slots[slot];
        }
    }

    const char *label = metrics->label;
    metric_header(out, metrics->successes.name, "counter", metrics->successes.help);
    for (uint32_t i = 0; i < count; i++)
        peer_row(out, metrics->successes.name, label, rows[i].peer, rows[i].successes.count);
    metric_header(out, metrics->failures.name, "counter", metrics->failures.help);
    for (uint32_t i = 0; i < count; i++)
        peer_row(out, metrics->failures.name, label, rows[i].peer, rows[i].failure_count);
    metric_header(out, metrics->in_flight.name, "gauge", metrics->in_flight.help);
    for (uint32_t i = 0; i < count; i++)
        peer_row(out, metrics->in_flight.name, label, rows[i].peer, rows[i].is_in_flight);
    metric_header(out, metrics->durations.name, "histogram", metrics->durations.help);
    for (uint32_t i = 0; i < count; i++)
        peer_histogram_rows(out, metrics->durations.name, label, rows[i].peer, &rows[i].successes);
}

/* ---- clients ---- */

/* Appends grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary", in etcd's order of labels. */
static void append_method_labels(struct buffer *out, const struct etcd_method *method)
{
    const char *type = etcd_is_unary(method) ? "unary" : method->one_request ? "server_stream" : "bidi_stream";
    const char *service = method->path + 1, *slash = strchr(service, '/');
    buffer_append_format(out, "grpc_method=\"%s\",grpc_service=\"%.*s\",grpc_type=\"%s\",", slash + 1,
                         (int)(slash - service), service, type);
    buffer_append_byte(out, 0);
}

/* Returns the durations of all calls of the method with this number. */
static struct duration_histogram all_durations(const struct api_host *host, size_t method)
{
    const struct api_method_calls *calls = &host->calls[method];
    struct duration_histogram all = calls->durations.succeeded;
    duration_histogram_merge(&all, &calls->durations.failed);
    if (calls == calls_of(host, "/etcdserverpb.KV/Txn")) {
        duration_histogram_merge(&all, &host->read_only_txns.succeeded);
        duration_histogram_merge(&all, &host->read_only_txns.failed);
    }
    return all;
}

/* Writes the gRPC metrics. The counters of all methods and status codes are exported even while they are 0. If a
   counter first appeared with the value 1, Prometheus's rate() would miss that increase. */
static void write_calls(struct buffer *out, const struct api_host *host)
{
    const struct api_method_calls *calls = host->calls;
    static const struct {
        const char *name, *type, *help;
    } metrics[] = {
        {"grpc_server_started_total", "counter", "Total number of RPCs started on the server."},
        {"grpc_server_msg_received_total", "counter", "Total number of RPC messages received on the server."},
        {"grpc_server_msg_sent_total", "counter", "Total number of RPC messages sent by the server."},
        {"grpc_server_handled_total", "counter", "Total number of RPCs completed on the server, by status code."},
        {"grpc_server_handling_seconds", "histogram",
         "RPC handling time in seconds. Only methods that have been called are listed."},
    };
    for (size_t metric = 0; metric < ARRAY_COUNT(metrics); metric++) {
        const char *name = metrics[metric].name;
        metric_header(out, name, metrics[metric].type, metrics[metric].help);
        const struct etcd_method *method;
        for (size_t i = 0; (method = etcd_method_at(i)) != NULL; i++) {
            struct buffer labels = {0};
            append_method_labels(&labels, method);
            const char *text = (const char *)labels.data;
            uint64_t values[] = {calls[i].started, calls[i].messages_received, calls[i].messages_sent};
            if (metric < ARRAY_COUNT(values)) {
                buffer_append_format(out, "%s{%.*s} %" PRIu64 "\n", name, (int)strlen(text) - 1, text, values[metric]);
            } else if (metric == ARRAY_COUNT(values)) {
                for (size_t code = 0; code < API_GRPC_STATUS_COUNT; code++) {
                    buffer_append_format(out, "grpc_server_handled_total{grpc_code=\"%s\",%.*s} %" PRIu64 "\n",
                                         grpc_status_name((enum grpc_status)code), (int)strlen(text) - 1, text,
                                         calls[i].handled[code]);
                }
            } else {
                struct duration_histogram durations = all_durations(host, i);
                if (durations.count > 0) histogram_rows(out, name, text, &durations);
            }
            buffer_free(&labels);
        }
    }
}

static void request_duration_rows(struct buffer *out, const char *name, const char *type,
                                  const struct api_call_durations *durations)
{
    for (int success = 0; success <= 1; success++) {
        const struct duration_histogram *values = success ? &durations->succeeded : &durations->failed;
        if (values->count == 0) continue;
        struct buffer labels = {0};
        buffer_append_format(&labels, "success=\"%s\",type=\"%s\",", success ? "true" : "false", type);
        histogram_rows(out, name, buffer_string(&labels), values);
        buffer_free(&labels);
    }
}

/* Writes the durations of gRPC calls once more, under the names that etcd's server has for these requests. */
static void write_request_durations(struct buffer *out, const struct api_host *host)
{
    static const char name[] = "etcd_server_request_duration_seconds";
    static const struct {
        const char *type, *path;
    } requests[] = {
        {"Range", "/etcdserverpb.KV/Range"},
        {"Put", "/etcdserverpb.KV/Put"},
        {"DeleteRange", "/etcdserverpb.KV/DeleteRange"},
        {"Txn", "/etcdserverpb.KV/Txn"},
        {"Compaction", "/etcdserverpb.KV/Compact"},
        {"LeaseGrant", "/etcdserverpb.Lease/LeaseGrant"},
        {"LeaseRevoke", "/etcdserverpb.Lease/LeaseRevoke"},
        {"Alarm", "/etcdserverpb.Maintenance/Alarm"},
        {"Authenticate", "/etcdserverpb.Auth/Authenticate"},
        {"AuthEnable", "/etcdserverpb.Auth/AuthEnable"},
        {"AuthDisable", "/etcdserverpb.Auth/AuthDisable"},
        {"AuthStatus", "/etcdserverpb.Auth/AuthStatus"},
        {"AuthUserAdd", "/etcdserverpb.Auth/UserAdd"},
        {"AuthUserDelete", "/etcdserverpb.Auth/UserDelete"},
        {"AuthUserChangePassword", "/etcdserverpb.Auth/UserChangePassword"},
        {"AuthUserGrantRole", "/etcdserverpb.Auth/UserGrantRole"},
        {"AuthUserGet", "/etcdserverpb.Auth/UserGet"},
        {"AuthUserRevokeRole", "/etcdserverpb.Auth/UserRevokeRole"},
        {"AuthUserList", "/etcdserverpb.Auth/UserList"},
        {"AuthRoleAdd", "/etcdserverpb.Auth/RoleAdd"},
        {"AuthRoleGrantPermission", "/etcdserverpb.Auth/RoleGrantPermission"},
        {"AuthRoleGet", "/etcdserverpb.Auth/RoleGet"},
        {"AuthRoleRevokePermission", "/etcdserverpb.Auth/RoleRevokePermission"},
        {"AuthRoleDelete", "/etcdserverpb.Auth/RoleDelete"},
        {"AuthRoleList", "/etcdserverpb.Auth/RoleList"},
    };
    metric_header(out, name, "histogram", "Time to handle a gRPC request. Only types that have occurred are listed.");
    for (size_t i = 0; i < ARRAY_COUNT(requests); i++)
        request_duration_rows(out, name, requests[i].type, &calls_of(host, requests[i].path)->durations);
    request_duration_rows(out, name, "ReadonlyTxn", &host->read_only_txns);

    metric_histogram(out, "etcd_mvcc_hash_duration_seconds", "Time to handle a successful gRPC call of Hash.",
                     &calls_of(host, "/etcdserverpb.Maintenance/Hash")->durations.succeeded);
    metric_histogram(out, "etcd_mvcc_hash_rev_duration_seconds", "Time to handle a successful gRPC call of HashKV.",
                     &calls_of(host, "/etcdserverpb.Maintenance/HashKV")->durations.succeeded);
}

void api_count_client_version(struct api_host *host, const struct etcd_method *method,
                              const struct http1_header *headers, size_t count)
{
    struct bytes version = {0};
    for (size_t i = 0; i < count; i++) {
        if (http1_equals(headers[i].name, "client-api-version")) version = headers[i].value;
    }
    if (version.size != strlen("3.0") || !bytes_has_prefix(version, bytes_of_string("3."))) return;

    unsigned minor = (unsigned)(version.data[2] - '0');
    if (minor < API_CLIENT_VERSION_COUNT) host->calls_by_version[etcd_is_unary(method)][minor]++;
}

static void write_client_versions(struct buffer *out, const struct api_host *host)
{
    static const char name[] = "etcd_server_client_requests_total";
    metric_header(out, name, "counter",
                  "Calls, by the client's API version. Versions other than 3.0 to 3.9 count as unknown.");
    for (int is_unary = 0; is_unary <= 1; is_unary++) {
        const char *type = is_unary ? "unary" : "stream";
        uint64_t unknown = 0;
        const struct etcd_method *method;
        for (size_t i = 0; (method = etcd_method_at(i)) != NULL; i++) {
            if (etcd_is_unary(method) == is_unary) unknown += host->calls[i].started;
        }
        for (unsigned minor = 0; minor < API_CLIENT_VERSION_COUNT; minor++) {
            uint64_t count = host->calls_by_version[is_unary][minor];
            if (count == 0) continue;
            buffer_append_format(out, "%s{client_api_version=\"3.%u\",type=\"%s\"} %" PRIu64 "\n", name, minor, type,
                                 count);
            unknown -= count;
        }
        buffer_append_format(out, "%s{client_api_version=\"unknown\",type=\"%s\"} %" PRIu64 "\n", name, type, unknown);
    }
}

static void write_health_checks(struct buffer *out, const struct api_host *host)
{
    static const char last[] = "etcd_server_healthcheck", total[] = "etcd_server_healthchecks_total";
    struct buffer totals = {0};
    metric_header(out, last, "gauge",
                  "1 if this check of /livez or /readyz passed the last time that it ran, otherwise 0.");
    metric_header(&totals, total, "counter", "The results of each check of /livez and /readyz.");
    for (int live = 0; live <= 1; live++) {
        for (uint32_t check = 0; check < API_HEALTH_CHECK_COUNT; check++) {
            const char *name = api_health_check_name(check, live), *type = live ? "livez" : "readyz";
            if (name == NULL) continue;
            const struct api_health_results *results = live ? &host->livez[check] : &host->readyz[check];
            if (results->successes + results->errors > 0)
                buffer_append_format(out, "%s{name=\"%s\",type=\"%s\"} %d\n", last, name, type, results->has_passed);
            buffer_append_format(&totals, "%s{name=\"%s\",status=\"success\",type=\"%s\"} %" PRIu64 "\n", total, name,
                                 type, results->successes);
            buffer_append_format(&totals, "%s{name=\"%s\",status=\"error\",type=\"%s\"} %" PRIu64 "\n", total, name,
                                 type, results->errors);
        }
    }
    buffer_append(out, totals.data, totals.size);
    buffer_free(&totals);
}

static void write_budgets(struct buffer *out, const struct api_host *host)
{
    static const char name[] = "coracle_over_budget_total";
    metric_header(out, name, "counter",
                  "Requests rejected, watches delayed and connections closed because the "
                  "limit in the label was reached.");
    for (unsigned i = 0; i < LIMIT_COUNT; i++) {
        buffer_append_format(out, "%s{budget=\"%s\"} %" PRIu64 "\n", name, limit_name(i), host->rejections.totals[i]);
    }
}

static void write_clients(struct buffer *out, const struct api_host *host)
{
    metric_counter(out, "etcd_mvcc_range_total", "Total number of range requests received by this member.",
                   calls_of(host, "/etcdserverpb.KV/Range")->started);
    metric_counter(out, "etcd_mvcc_txn_total", "Total number of transaction requests received by this member.",
                   calls_of(host, "/etcdserverpb.KV/Txn")->started);
    metric_counter(out, "etcd_server_health_success", "Requests for /health that found the member healthy.",
                   host->health_successes);
    metric_counter(out, "etcd_server_health_failures", "Requests for /health that found the member unhealthy.",
                   host->health_failures);
    /* This includes backups, which are compressed. */
    metric_counter(out, "etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to clients.",
                   coarse_bytes(host->client_bytes_sent));
    metric_counter(out, "etcd_network_client_grpc_received_bytes_total",
                   "The total number of bytes received from clients.", host->client_bytes_received);
    metric_gauge(out, "coracle_client_connections", "Open client connections.", host->open_connections);
    metric_counter(out, "coracle_requests_total", "Client requests received.", host->requests_total);
    metric_counter(out, "coracle_requests_failed_total", "Client requests that failed.", host->requests_failed);
}

static void write_encryption(struct buffer *out, const struct api_host *host)
{
    static const char *const ports[] = {[API_CLIENT_PORT] = "api_port", [API_MEMBER_PORT] = "rpc_port"};
    static const char exposed[] = "coracle_unencrypted_port", days[] = "coracle_certificate_days_left",
                      failed[] = "coracle_certificate_reloads_failed_total",
                      closed[] = "coracle_tls_handshakes_closed_total";
    metric_header(out, exposed, "gauge", "1 if other hosts can connect to this port without TLS.");
    for (unsigned i = 0; i < API_PORT_COUNT; i++) {
        buffer_append_format(out, "%s{port=\"%s\"} %d\n", exposed, ports[i], host->encryption[i].is_exposed);
    }
    metric_header(out, days, "gauge", "Days until the certificate of this port expires. Negative if it has expired.");
    for (unsigned i = 0; i < API_PORT_COUNT; i++) {
        if (!host->encryption[i].has_certificate) continue;
        buffer_append_format(out, "%s{port=\"%s\"} %.9g\n", days, ports[i], host->encryption[i].certificate_days_left);
    }
    metric_header(out, failed, "counter", "Certificate reloads that failed because the new files were invalid.");
    for (unsigned i = 0; i < API_PORT_COUNT; i++) {
        buffer_append_format(out, "%s{port=\"%s\"} %" PRIu64 "\n", failed, ports[i],
                             host->encryption[i].reloads_failed);
    }
    metric_header(out, closed, "counter",
                  "Inbound TLS handshakes that timed out, or were closed to make way for "
                  "new ones.");
    for (unsigned i = 0; i < API_PORT_COUNT; i++) {
        buffer_append_format(out, "%s{port=\"%s\"} %" PRIu64 "\n", closed, ports[i],
                             host->encryption[i].handshakes_closed);
    }
}

static void write_process(struct buffer *out, const struct api_host *host)
{
    metric_gauge(out, "process_resident_memory_bytes", "Resident memory size in bytes.",
                 coarse_bytes(host->resident_bytes));
    metric_header(out, "process_cpu_seconds_total", "counter", "Total user and system CPU time spent in seconds.");
    buffer_append_format(out, "%s %.9g\n", "process_cpu_seconds_total", host->cpu_seconds);
    metric_gauge(out, "process_virtual_memory_bytes", "Virtual memory size in bytes.",
                 coarse_bytes(host->virtual_bytes));
    metric_gauge(out, "process_open_fds", "Number of open file descriptors.", host->open_files);
    metric_gauge(out, "process_max_fds", "Maximum number of open file descriptors.", host->open_files_max);
    metric_gauge(out, "os_fd_used", "The number of used file descriptors.", host->open_files);
    metric_gauge(out, "os_fd_limit", "The file descriptor limit.", host->open_files_max);
    metric_header(out, "process_start_time_seconds", "gauge", "Start time of the process since unix epoch in seconds.");
    buffer_append_format(out, "process_start_time_seconds %.3f\n",
                         (double)host->wall_clock_start / (double)TIME_NS_PER_S);
    metric_header(out, "coracle_build_info", "gauge", "1, with the version as a label.");
    buffer_append_format(out, "coracle_build_info{version=\"%s\"} 1\n", host->version);
}

static void write_audit(struct buffer *body, const struct audit *audit)
{
    struct audit_status status = audit_status(audit);
    metric_counter(body, "coracle_audit_lines_total", "Lines that were written to the audit log.",
                   status.sink.lines_written);
    metric_counter(body, "coracle_audit_lines_missing_total",
                   "Lines that the audit log lost, because its disk was slow or failed.", status.sink.lines_missing);
    metric_counter(
        body, "coracle_audit_gaps_total",
        "Gaps of unknown size in the audit log: its file was deleted, moved or truncated, or the node crashed.",
        status.sink.gap_count);
    metric_counter(body, "coracle_audit_rejections_omitted_total",
                   "Rejected requests omitted from the audit log because their sender exceeded its rate limit.",
                   status.rejections_omitted);
}

/* An unknown age is written as +Inf, so that it triggers every alert threshold. */
static void metrics_append_value(struct buffer *out, uint64_t value)
{
    if (value == BACKUP_AGE_UNKNOWN) {
        buffer_append_string(out, " +Inf\n");
    } else {
        buffer_append_format(out, " %" PRIu64 "\n", value);
    }
}

static void write_archives(struct buffer *out, const struct backup_status *status, uint64_t now_s)
{
    static const struct {
        const char *name, *help;
    } metrics[] = {
        {"coracle_archive_target_restorable", "1 if the archiver's latest check found the archive restorable."},
        {"coracle_archive_target_behind",
         "1 if the archive lags by more than its interval plus a minute, or its first base backup is overdue."},
        {"coracle_archive_target_problem", "1 if an archiver reports a problem, or reports that a restore would fail."},
        {"coracle_archive_target_safe_age_seconds", "Age of the newest point in time that can be restored."},
        {"coracle_archive_target_safe_timestamp_seconds", "The newest point in time that can be restored."},
        {"coracle_archive_drill_passed", "1 if the last restore drill has passed, 0 if it has failed."},
        {"coracle_archive_drill_age_seconds", "Time since the last restore drill."},
        {"coracle_archive_drill_timestamp_seconds", "When the last restore drill ran."},
    };
    for (size_t metric = 0; metric < ARRAY_COUNT(metrics); metric++) {
        metric_header(out, metrics[metric].name, "gauge", metrics[metric].help);
        for (uint32_t i = 0; i < status->registry->count; i++) {
            const struct archive_status *archive = &status->archives[i];
            const struct archive_record *record = archive->record;
            bool has_archiver = record->state != ARCHIVE_ONLY_DRILLED, is_safe = record->state == ARCHIVE_SAFE;
            bool has_drill = record->drill_s != 0;
            const struct {
                bool exists;
                uint64_t value;
            } samples[ARRAY_COUNT(metrics)] = {
                {has_archiver, is_safe},
                {has_archiver, archive->is_behind},
                {has_archiver, archive->problem[0] != '\0' || record->state == ARCHIVE_UNRESTORABLE},
                {is_safe, archive->safe_age_s},
                {is_safe && archive->safe_age_s <= now_s, now_s - archive->safe_age_s},
                {has_drill, !record->drill_failed},
                {has_drill, archive->drill_age_s},
                {has_drill, record->drill_s},
            };
            if (!samples[metric].exists) continue;

            buffer_append_format(out, "%s{target=\"", metrics[metric].name);
            for (const char *at = record->target; *at != '\0'; at++) {
                if (*at == '"' || *at == '\\') buffer_append_byte(out, '\\');
                buffer_append_byte(out, (uint8_t)*at);
            }
            buffer_append_string(out, "\"}");
            metrics_append_value(out, samples[metric].value);
        }
    }
}

static void write_backups(struct buffer *out, const struct api *api)
{
    struct backup_status status;
    api_backup_status(api, &status);
    write_archives(out, &status, (uint64_t)(api->host->wall_clock / TIME_NS_PER_S));
    metric_gauge(out, "coracle_archive_targets_overflowed",
                 "1 if the cluster has more archives than it can track, so that some aren't monitored.",
                 status.registry->has_overflowed);
    if (status.registry->backup_s == 0) return;

    metric_gauge(out, "coracle_backup_timestamp_seconds", "When a client last fetched a complete snapshot.",
                 status.registry->backup_s);
    metric_header(out, "coracle_backup_age_seconds", "gauge", "Time since a client last fetched a complete snapshot.");
    buffer_append_string(out, "coracle_backup_age_seconds");
    metrics_append_value(out, status.backup_age_s);
}

/* These metrics name no prefix, so they need no permission. */
static void write_prefix_quotas(struct buffer *out, const struct kv_status *kv, const struct prefix_survey *fullest)
{
    const char *name = "coracle_prefix_quota_fullest_ratio";
    metric_header(out, name, "gauge", "The used fraction of the fullest prefix quota; 0 if there is none.");
    buffer_append_format(out, "%s %.9g\n", name, fullest->count > 0 ? prefix_use_ratio(&fullest->uses[0]) : 0);
    metric_counter(out, "coracle_prefix_quota_rejections_total",
                   "Writes that a prefix quota has rejected. Every member counts all of them.",
                   kv->prefix_quota_rejections);
}

enum api_wait api_metrics(struct api_call *call, const struct http1_request *request)
{
    const struct api *api = call->api;
    api->refresh_host(api->user);
    struct buffer body = {0};
    if (api->kv != NULL && api->host->is_witness) {
        write_consensus(&body, api);
    } else if (api->kv != NULL) {
        struct prefix_survey fullest = prefix_survey_of(kv_prefix_quotas(api->kv), kv_store(api->kv));
        enum error error = api_write_prefix_metrics(call, request, &fullest, &body);
        if (error != ERR_OK) return api_fail(call, error, NULL);
        write_consensus(&body, api);
        metrics_write_alarms(&body, api);
        write_store(&body, kv_store(api->kv));
        metric_gauge(&body, "etcd_debugging_auth_revision",
                     "The auth revision, which increases with each change of users, roles or permissions.",
                     kv_users(api->kv)->revision);
        metric_counter(&body, "coracle_logins_failed_total", "Logins with a wrong password or an unknown user.",
                       api->host->logins_failed);
        struct kv_status kv = kv_status(api->kv);
        write_limits(&body, &kv);
        write_prefix_quotas(&body, &kv, &fullest);
        write_watches(&body, api);
        write_backups(&body, api);
    } else {
        write_has_leader(&body, false);
    }
    metric_gauge(&body, "coracle_is_witness", "1 if this member is a witness. A witness exports no metrics about keys.",
                 api->host->is_witness);
    if (api->audit != NULL) write_audit(&body, api->audit);
    write_disk(&body, api);
    write_snapshots(&body, api->host);
    write_corruption(&body, api->host);
    if (!api->host->is_witness)
        write_quota(&body,
                    api->kv != NULL ? kv_capacity_bytes(api->kv, api->host->quota_bytes) : api->host->quota_bytes);
    metric_counter(&body, "etcd_server_slow_apply_total",
                   "Loop iterations in which applying entries took 100 ms or more.", api->host->member.slow_applies);
    metric_counter(&body, "etcd_server_heartbeat_send_failures_total",
                   "Heartbeats that this member, as the leader, sent late because it was busy.",
                   api->host->member.late_heartbeats);
    if (api->kv != NULL) write_slow_members(&body, api);
    if (api->kv != NULL) write_connections(&body, api_log(api)->self, &api->host->member);
    write_peers(&body, api->host->member.peers, api->host->member.peer_count);
    write_transfers(&body, &sent_metrics, &api->host->member, api->host->member.snapshots.sent);
    write_transfers(&body, &received_metrics, &api->host->member, api->host->member.snapshots.received);
    write_clients(&body, api->host);
    write_client_versions(&body, api->host);
    write_health_checks(&body, api->host);
    write_budgets(&body, api->host);
    write_encryption(&body, api->host);
    write_calls(&body, api->host);
    write_request_durations(&body, api->host);
    write_process(&body, api->host);
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_buffer(call, &(struct http_response){.status = 200, .content_type = METRICS_TEXT}, &body);
}
