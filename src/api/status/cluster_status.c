#include <inttypes.h>
#include <sys/param.h>

#include "api/status/cluster_status.h"

#include "api/audit/audit.h"
#include "api/handlers.h"
#include "api/rest/rest.h"
#include "api/status/diagnostics.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/release.h"
#include "base/work.h"
#include "codec/json.h"

const struct replog_status *api_log(const struct api *api)
{
    api->refresh_log(api->user);
    return &api->host->log;
}

const struct peer_stats *api_find_peer(const struct api_host *host, member_id id)
{
    for (uint32_t i = 0; i < host->member.peer_count; i++) {
        if (host->member.peers[i].id == id) return &host->member.peers[i];
    }
    return NULL;
}

/* Returns the days until the earliest expiration of the node's certificates, plus 1. Returns 0 if there is no
   certificate. */
static uint64_t certificate_days(const struct api_host *host)
{
    uint64_t first = 0;
    for (unsigned port = 0; port < API_PORT_COUNT; port++) {
        const struct api_encryption *encryption = &host->encryption[port];
        if (!encryption->has_certificate) continue;
        double left = encryption->certificate_days_left;
        uint64_t days = left > 0 ? (uint64_t)left + 1 : 1;
        if (first == 0 || days < first) first = days;
    }
    return first;
}

/* Returns the size of the data that this member's snapshots must hold. A witness has no data of its own, but stores the
   snapshots of data members. So for a witness, returns the largest size that they report. */
static uint64_t state_bytes_of(const struct api *api)
{
    const struct api_host *host = api->host;
    if (!host->is_witness) return api->kv != NULL ? kv_snapshot_estimate_bytes(api->kv) : 0;
    uint64_t largest = roundup(host->member.snapshot_bytes, KV_COMPRESSED_UNIT_BYTES);
    for (uint32_t i = 0; i < host->member.peer_count; i++) {
        struct member_report report;
        if (member_report_decode(host->member.peers[i].report, &report))
            largest = MAX(largest, report.snapshot_estimate_bytes);
    }
    return largest;
}

struct disk_headroom api_disk_headroom(const struct api *api)
{
    const struct api_host *host = api->host;
    const struct disk_space *space = &host->disk_space;
    if (!space->is_known) return (struct disk_headroom){0};
    const struct member_config *config = host->member_config;
    uint64_t state_bytes = state_bytes_of(api);
    /* The WAL grows until a snapshot is due, retains a tail for peers, and always needs space for the next segment.
       Future entries may not compress, so they count in full. */
    uint64_t due_bytes = state_bytes;
    if (!host->is_witness && api->kv != NULL)
        due_bytes = kv_state_bytes(api->kv) / 100 * config->snapshot_state_percent;
    if (due_bytes < config->snapshot_log_bytes_min) due_bytes = config->snapshot_log_bytes_min;
    uint64_t growth_bytes = saturating_excess(due_bytes + config->log_tail_bytes, host->member.log_bytes);
    struct disk_headroom log = {space->log_free_bytes, growth_bytes + config->segment_bytes};
    /* Reserve space for two snapshots, because the old one stays on disk until the new one is complete. */
    uint64_t kept_bytes = host->member.snapshot_bytes / KV_COMPRESSED_UNIT_BYTES * KV_COMPRESSED_UNIT_BYTES;
    /* The log is longer while large values are added, and the next snapshot frees that part, too. */
    if (space->is_shared) kept_bytes += saturating_excess(host->member.log_bytes, due_bytes + config->log_tail_bytes);
    struct disk_headroom snapshots = {space->snapshot_free_bytes,
                                      state_bytes + saturating_excess(state_bytes, kept_bytes)};
    if (space->is_shared) return (struct disk_headroom){log.free_bytes, log.needed_bytes + snapshots.needed_bytes};
    return log.free_bytes + snapshots.needed_bytes <= snapshots.free_bytes + log.needed_bytes ? log : snapshots;
}

static struct slow_member find_slow_member(const struct slow_members *slow, member_id id)
{
    for (uint32_t i = 0; i < slow->count; i++) {
        if (slow->items[i].id == id) return slow->items[i];
    }
    return (struct slow_member){0};
}

/* On the leader, reports how many entries each member is behind. If the report had the member's index instead, a
   receiver would compare that old index with its own, newer commit index, and overestimate the lag. */
static void cluster_report_progress(const struct api_host *host, struct member_progress out[static MEMBERS_MAX])
{
    const struct raft_status *raft = &host->log.raft;
    out[0] = (struct member_progress){.id = host->log.self,
                                      .entries_behind = saturating_excess(raft->commit, raft->durable_index)};
    for (uint32_t i = 0; i < host->log_peer_count && i + 1 < MEMBERS_MAX; i++) {
        const struct raft_peer_status *status = &host->log_peers[i];
        const struct peer_stats *peer = api_find_peer(host, status->id);
        out[i + 1] = (struct member_progress){.id = status->id,
                                              .entries_behind = saturating_excess(raft->commit, status->match),
                                              .round_trip_us = peer != NULL ? (uint64_t)peer->round_trip / 1000 : 0};
    }
}

static bool has_other_secret(const struct api_host *host)
{
    const struct public_key *own = &host->member.secret_key, *replicated = &host->log.members->secret_key;
    return !public_key_is_none(own) && !public_key_is_none(replicated) && !public_key_equal(own, replicated);
}

static struct backup_clock clock_of(const struct api *api)
{
    return (struct backup_clock){.wall = api->host->wall_clock, .monotonic = replog_current(api->replog)->now};
}

static struct reported_client reported_client_of(const struct load_client *client, uint32_t cause, uint64_t amount)
{
    struct reported_client reported = {.amount = amount, .cause = cause, .user_id = client->user_id};
    memcpy(reported.host, client->host, sizeof reported.host);
    memcpy(reported.program, client->program, sizeof reported.program);
    return reported;
}

static void cluster_report_clients(const struct api *api, struct reported_client out[static REPORTED_ROLE_COUNT])
{
    const struct load_dominant *heavy = load_find_dominant(api->load);
    if (heavy != NULL) out[REPORTED_HEAVY] = reported_client_of(&heavy->client, heavy->shape, heavy->share_percent);

    enum limit limit = 0;
    const struct rejection_tally *series = rejections_find_series(&api->host->rejections, &limit);
    if (series != NULL) out[REPORTED_REJECTED] = reported_client_of(&series->client, limit, series->count);
}

/* Members that run reconnect within this many times rpc_timeout. */
#define MISSING_LINK_TIMEOUTS 5

static struct member_report build_own_report(const struct api *api)
{
    const struct api_host *host = api->host;
    const struct store *store = kv_store(api->kv);
    struct kv_status status = kv_status(api->kv);
    struct disk_headroom headroom = api_disk_headroom(api);
    struct audit_status audit =
        api->audit != NULL ? audit_status(api->audit) : (struct audit_status){.level = AUDIT_OFF};
    struct slow_member slow = find_slow_member(&host->slow, host->log.self);
    struct member_report report = {
        .clock_ms = (uint64_t)(api->host->wall_clock / TIME_NS_PER_MS),
        .machine = host->machine,
        .log_sync_us = (uint64_t)host->member.log_sync_recent_mean / 1000,
        .data_bytes = host->is_witness ? 0 : store_logical_bytes(store),
        .snapshot_estimate_bytes = host->is_witness ? 0 : kv_snapshot_estimate_bytes(api->kv),
        .quota_bytes = host->quota_bytes,
        .quota_used_bytes = store_used_bytes(store) - store_history_bytes(store),
        .disk_free_bytes = headroom.free_bytes,
        .disk_needed_bytes = headroom.needed_bytes,
        .open_files = host->open_files,
        .open_files_max = host->open_files_max,
        .thread_headroom = host->thread_headroom,
        .certificate_days = certificate_days(host),
        .exposed_ports = host->encryption[API_CLIENT_PORT].is_exposed ? 1u : 0u,
        .unguarded_ports = (host->encryption[API_CLIENT_PORT].is_unguarded ? 1u : 0u) |
                           (host->encryption[API_MEMBER_PORT].is_unguarded ? 2u : 0u),
        .early_compactions = status.early_compactions,
        .early_bound = status.early_bound,
        .memory_limit_bytes = status.memory_limit_bytes,
        .memory_used_bytes = status.memory_used_bytes,
        .memory_overflow_bytes = status.memory_overflow_bytes,
        .is_memory_full = status.memory_is_full,
        .audit_lines_missing = audit.sink.lines_missing,
        .audit_gap_count = audit.sink.gap_count,
        .audit_level = audit.level,
        .is_recovering = host->log.recovering,
        .is_disk_full = host->log.disk_full,
        .lacks_inodes = host->disk_space.lacks_inodes,
        .is_in_memory = host->is_in_memory,
        .lacks_files = host->member.lacks_files,
        .is_unavailable = api->caught_up && api_is_unavailable(api),
        .write_age_ns = (uint64_t)host->slow.write_age,
        .slow_cause = slow.verdict.cause,
        .slow_time_ns = (uint64_t)slow.verdict.time,
        .slow_reference_ns = (uint64_t)slow.verdict.reference,
        .hanging_ns = (uint64_t)slow.hanging,
        .lost_leadership = slow.lost_leadership,
        .sheds = slow.sheds,
        .slow_hold = slow.hold,
        .staying_returned = host->staying.returned_count,
        .staying_unchecked = host->staying.unchecked_count,
        .staying_other = host->staying.other_count,
        .has_other_secret = has_other_secret(host),
        .priority = replog_settings(api->replog)->priority,
        .serves_as_learner = host->serves_as_learner,
        .requires_auth = host->requires_auth,
        .login_need = host->login_need,
        .durable_index = host->log.raft.durable_index,
    };
    for (const struct peer_stats *peer = host->member.peers; peer < host->member.peers + host->member.peer_count;
         peer++) {
        if (peer->unreachable_for > MISSING_LINK_TIMEOUTS * host->member_config->rpc_timeout)
            report.missing_links |= configuration_set_of(host->log.members, peer->id);
    }
    cluster_report_clients(api, report.clients);
    safe_points_report(&host->safe_points, clock_of(api), &report);
    if (host->log.raft.role == RAFT_LEADER) cluster_report_progress(host, report.progress);
    return report;
}

void api_report_member(struct api *api, struct buffer *out)
{
    api->refresh_host(api->user);
    api->refresh_log(api->user);
    struct member_report report = build_own_report(api);
    member_report_encode(&report, out);
}

/* Gets the latest report of any member, including this one. Returns false if there is none, or the member is
   unreachable. Call api.refresh_host and api.refresh_log first. */
static bool api_find_report(const struct api *api, member_id id, struct member_report *out)
{
    if (id == api->host->log.self) {
        *out = build_own_report(api);
        return true;
    }
    const struct peer_stats *peer = api_find_peer(api->host, id);
    return peer != NULL && peer->reachable && peer->report.size > 0 && member_report_decode(peer->report, out);
}

/* Finds a member's replication progress as the leader sees it. A follower takes it from the leader's last report.
   Returns false if there is no leader, or if the leader hasn't reported since it was elected. */
static bool api_find_progress(const struct api *api, member_id id, struct member_progress *out)
{
    struct member_report report;
    if (!api_find_report(api, api->host->log.raft.leader, &report)) return false;
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        *out = report.progress[i];
        if (out->id == id) return true;
    }
    return false;
}

struct slow_member api_slow_member(const struct api *api, member_id id)
{
    const struct api_host *host = api->host;
    struct member_report report;
    bool has_report = api->kv != NULL && api_find_report(api, id, &report);
    if (configuration_is_voter(host->log.members, host->log.self)) {
        /* A leader may notice its slowness, and hand over, before this member has a verdict. */
        struct slow_member slow = find_slow_member(&host->slow, id);
        slow.lost_leadership |= has_report && report.lost_leadership != 0;
        return slow;
    }

    if (!has_report || report.slow_cause >= HEALTH_CAUSE_COUNT) return (struct slow_member){0};
    struct health_verdict verdict = {(enum health_cause)report.slow_cause, (time_ns)report.slow_time_ns,
                                     (time_ns)report.slow_reference_ns};
    return (struct slow_member){id,
                                verdict,
                                (time_ns)report.hanging_ns,
                                report.lost_leadership != 0,
                                report.sheds != 0,
                                report.slow_hold < HOLD_COUNT ? report.slow_hold : HOLD_PENDING};
}

bool api_any_member_requires_auth(struct api *api)
{
    api->refresh_member(api->user);
    const struct replog_status *log = api_log(api);
    for (uint32_t i = 0; i < log->members->count; i++) {
        member_id id = log->members->items[i].id;
        struct member_report report;
        if (id != log->self && api_find_report(api, id, &report) && report.requires_auth) return true;
    }
    return api->host->requires_auth;
}

enum api_member_share api_members_that_need_login(struct api *api)
{
    api->refresh_member(api->user);
    const struct replog_status *log = api_log(api);
    bool any = api->host->login_need != API_LOGIN_NEEDED_BY_NONE, all = any;
    for (uint32_t i = 0; i < log->members->count; i++) {
        const struct configured_member *member = &log->members->items[i];
        struct member_report report;
        if (member->id == log->self || member->witness || !api_find_report(api, member->id, &report)) continue;
        any |= report.login_need != API_LOGIN_NEEDED_BY_NONE;
        all &= report.login_need != API_LOGIN_NEEDED_BY_NONE;
    }
    return all ? API_ALL_MEMBERS : any ? API_SOME_MEMBERS : API_NO_MEMBER;
}

bool api_trusts_addresses(const struct api *api)
{
    return api_log(api)->members->policy == ADMISSION_ADDRESSES && !api->host->member_config->distrusts_addresses;
}

void api_compare_audit_levels(struct api *api)
{
    api->refresh_host(api->user);
    const struct replog_status *log = api_log(api);
    for (uint32_t i = 0; i < log->members->count; i++) {
        const struct configured_member *member = &log->members->items[i];
        struct member_report report;
        if (member->witness || member->id == log->self || !api_find_report(api, member->id, &report)) continue;
        audit_note_member(api->audit, log->members, i, report.audit_level);
    }
}

/* Adds NOSPACE for each voter whose memory is full, unless the others form a quorum and so accept all writes. */
static void add_memory_alarms(const struct api *api, struct alarms *alarms)
{
    api->refresh_host(api->user);
    const struct configuration *members = api_log(api)->members;
    struct alarms with_full = *alarms;
    member_set with_memory = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        struct member_report report;
        if (!configuration_may_lead(members, id) || !api_find_report(api, id, &report)) continue;
        if (report.is_memory_full != 0) {
            alarms_set(&with_full, (struct alarm){id, ALARM_NO_SPACE}, true);
        } else {
            with_memory |= configuration_set_of(members, id);
        }
    }
    if (!configuration_is_quorum(members, with_memory)) *alarms = with_full;
}

struct alarms api_alarms(const struct api *api)
{
    struct alarms alarms = *kv_alarms(api->kv);
    add_memory_alarms(api, &alarms);
    const struct replog_status *log = api_log(api);
    if (log->disk_full || kv_status(api->kv).memory_is_full)
        alarms_set(&alarms, (struct alarm){log->self, ALARM_NO_SPACE}, true);
    if (log->diverged) alarms_set(&alarms, (struct alarm){log->self, ALARM_CORRUPT}, true);
    return alarms;
}

/* ---- archives and backups ---- */

struct backup_clock api_backup_clock(const struct api *api)
{
    api->refresh_member(api->user);
    return clock_of(api);
}

uint64_t api_backup_time_s(const struct api *api)
{
    time_ns wall = api_backup_clock(api).wall;
    return wall >= TIME_NS_PER_S ? (uint64_t)(wall / TIME_NS_PER_S) : 1;
}

void api_backup_status(const struct api *api, struct backup_status *out)
{
    const struct configuration *members = api_log(api)->members;
    struct member_report reports[MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++) count += api_find_report(api, members->items[i].id, &reports[count]);
    backup_status_compute(kv_backups(api->kv), reports, count, api->host->wall_clock, out);
}

/* ---- the diagnostics route ---- */

/* A copy that still runs connects again within seconds. */
#define COPY_WARNING_TIME (60 * TIME_NS_PER_S)

static void collect_cluster_state(struct api *api, struct cluster_state *state, struct member_report *reports)
{
    const struct replog_status *log = api_log(api);
    const struct alarms *alarms = kv_alarms(api->kv);
    *state = (struct cluster_state){
        .member_count = log->members->count,
        .node_id = api->host->node_id,
        .platform = api->host->platform,
        .has_leader = log->raft.leader != 0,
        .is_over_quota = alarms_any(alarms, ALARM_NO_SPACE),
        .is_corrupt = alarms_any(alarms, ALARM_CORRUPT) || log->diverged,
        .has_authentication = kv_users(api->kv)->enabled,
        .trusts_addresses = api_trusts_addresses(api),
        .report_interval_ms = (uint64_t)(api->host->member_config->rpc_timeout / 2 / TIME_NS_PER_MS),
        .now_ms = api->host->wall_clock / TIME_NS_PER_MS,
    };
    api_backup_status(api, &state->backups);
    for (uint32_t i = 0; i < state->member_count; i++) {
        const struct configured_member *member = &log->members->items[i];
        const struct peer_stats *peer = api_find_peer(api->host, member->id);
        bool is_self = member->id == log->self;
        struct member_state *out = &state->members[i];
        *out = (struct member_state){.member = member,
                                     .is_reachable = is_self || (peer != NULL && peer->reachable),
                                     .is_unresolved = peer != NULL && peer->is_unresolved,
                                     .entries_behind = UINT64_MAX,
                                     .slow = api_slow_member(api, member->id)};
        /* A reachable peer that sends no report might have no log yet. But a node that has a log also sends no report
           just after it starts. So count the peer as empty only if the cluster has no leader. */
        out->is_empty = !state->has_leader && peer != NULL && peer->reachable && peer->report.size == 0;
        out->version = is_self ? api->host->version : peer != NULL ? peer->version : "";
        const struct copy_sighting *copy = is_self ? &api->host->member.copy : peer != NULL ? &peer->copy : NULL;
        if (copy != NULL && copy->seen_at != 0 && clock_of(api).monotonic < copy->seen_at + COPY_WARNING_TIME)
            out->copy_host = copy->host;
        if (api_find_report(api, member->id, &reports[i])) out->report = &reports[i];
        struct member_progress progress;
        if (api_find_progress(api, member->id, &progress)) out->entries_behind = progress.entries_behind;
    }
}

/* Prefixes reveal parts of keys. So they are named only to a caller who may read all keys, which the node can't know
   until it has caught up. Likewise, clients are named only to root. */
static void collect_private_state(const struct api_call *call, bool hides_prefixes, struct cluster_state *state)
{
    const struct api *api = call->api;
    if (api_check_state(api, API_NEEDS_CATCH_UP) != ERR_OK) return;
    const struct store *store = kv_store(api->kv);
    struct caller caller = call->awaited_request.caller;
    caller.quiet = true;
    state->fullest = prefix_survey_of(kv_prefix_quotas(api->kv), store);
    bool reads_all = permissions_check_read_all(kv_users(api->kv), &caller) == ERR_OK;
    if (reads_all) state->dominant = prefix_find_dominant(kv_prefix_quotas(api->kv), store);
    state->live = (struct key_totals){store_key_count(store), store_live_bytes(store)};
    state->quota_bytes = api->host->quota_bytes;
    if (permissions_check_admin(kv_users(api->kv), &caller) == ERR_OK) state->users = kv_users(api->kv);
    state->names_prefixes = !hides_prefixes && reads_all;
}

static void write_obstacle_json(const struct obstacle *obstacle, struct buffer *out)
{
    if (obstacle->reason == OBSTACLE_NONE) return;
    json_append_format(out, ",'obstacle':{'reason':%s,'what':%s,'advice':%s,'command':%s}",
                       obstacle_code(obstacle->reason), obstacle_sentence(obstacle->reason), obstacle->advice,
                       obstacle->command);
}

static void write_diagnostics_json(const struct diagnostics *diagnostics, const struct obstacle *obstacle,
                                   struct buffer *out)
{
    json_append_format(out, "{'sentence':%s,'level':%s", diagnostics->sentence,
                       diagnostic_level_name(diagnostics->level));
    write_obstacle_json(obstacle, out);
    json_append_format(out, ",'findings':[");
    for (uint32_t i = 0; i < diagnostics->count; i++) {
        const struct diagnostic *diagnostic = &diagnostics->items[i];
        json_append_format(out, ",{'level':%s,'what':%s,'why':%s", diagnostic_level_name(diagnostic->level),
                           diagnostic->what, diagnostic->why);
        if (diagnostic->command[0] != '\0') json_append_format(out, ",'command':%s", diagnostic->command);
        json_append_format(out, ",'members':[");
        for (uint32_t j = 0; j < diagnostic->member_count; j++)
            json_append_format(out, ",%s", diagnostic->members[j].state->member->node_id);
        json_append_format(out, "]}");
    }
    json_append_format(out, "]}");
}

enum api_wait api_diagnostics(struct api_call *call, const struct http1_request *request)
{
    struct api *api = call->api;
    struct buffer why = {0};
    bool hides_prefixes = false;
    if (!rest_read_flag(request->query, "hide_prefixes", &hides_prefixes, &why))
        return api_fail(call, ERR_BAD_REQUEST, &why);
    /* A node without a log has no users. It reports only its obstacle, which /readyz shows to anyone. */
    bool has_log = api->kv != NULL;
    if (has_log && api->host->is_witness && api_log(api)->raft.leader != 0) return api_fail(call, ERR_WITNESS, NULL);

    api->refresh_host(api->user);
    const struct obstacle *obstacle = &api->host->member.obstacle;
    struct cluster_state state = {.node_id = api->host->node_id, .platform = api->host->platform};
    struct member_report reports[MEMBERS_MAX];
    struct diagnostics *diagnostics = mem_alloc(sizeof *diagnostics);
    struct buffer body = {0};
    if (has_log && !api->host->is_out_of_service) {
        collect_cluster_state(api, &state, reports);
        collect_private_state(call, hides_prefixes, &state);
    }
    state.obstacle = obstacle->reason != OBSTACLE_NONE ? obstacle : NULL;
    diagnostics_evaluate(&state, diagnostics);
    /* A witness may be the only running member, so it must be able to say which members the cluster is waiting for. It
       therefore sends the summary sentence and its obstacle. It omits the other diagnostics, because only authenticated
       users may see them, and a witness can't authenticate users. */
    if (api->host->is_witness) diagnostics->count = state.obstacle != NULL;
    write_diagnostics_json(diagnostics, obstacle, &body);
    mem_free(diagnostics);
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

/*
 * ---- GET /v1/cluster and /version; IDs are 16 hex digits, because JSON numbers can't hold 64 bits ----
 */

const struct member_urls *api_client_urls(const struct api_host *host, const struct configured_member *member)
{
    const struct peer_stats *peer = api_find_peer(host, member->id);
    const struct member_urls *own = member->id == host->log.self ? host->client_urls : NULL;
    if (peer != NULL) own = &peer->client_urls;
    return own != NULL && own->count > 0 ? own : &member->client_urls;
}

/* Writes the first address, or "" if none is known. */
static void write_address(struct buffer *out, const char *name, const struct member_urls *urls)
{
    char address[ADDRESS_TEXT_BYTES] = "";
    if (urls->count > 0) address_format(address, sizeof address, urls->items[0].host, urls->items[0].port);
    json_append_format(out, ",%s:%s", name, address);
}

/* Writes the leader's view of another member. */
static void write_progress(struct buffer *out, const struct api_host *host, member_id id)
{
    for (uint32_t i = 0; i < host->log_peer_count; i++) {
        const struct raft_peer_status *peer = &host->log_peers[i];
        if (peer->id != id) continue;
        json_append_format(out, ",'match_index':%" PRIu64 ",'needs_snapshot':%hhd", peer->match, peer->needs_snapshot);
    }
}

/* Returns true if this node must hide a member's addresses and stats. Only authenticated users may see them, and a
   witness can't authenticate users. */
static bool is_withheld(const struct api *api, bool self)
{
    return api->host->is_witness && !self && !replog_join_is_open(api->replog);
}

/* Writes the ID of the member's public key, if it is known. This node's own public key comes from its stats, because
   the replicated configuration may not have that key yet. */
static void write_key_id(struct buffer *out, const struct api *api, const struct configured_member *member, bool self)
{
    const struct public_key *key = self ? &api->host->member.key : &member->key;
    bool is_token = !self && (member->join_token_expiry_s != 0 || member->node_id[0] == 0);
    if (is_token || public_key_is_none(key)) return;

    struct key_id id = key_id_of(key);
    char hex[HEX_TEXT_BYTES(KEY_ID_BYTES)];
    hex_encode(bytes_of(id.bytes, KEY_ID_BYTES), hex);
    json_append_format(out, ",'key_id':%s", hex);
}

static void write_slowness(struct buffer *out, const struct api *api, const struct configured_member *member)
{
    struct slow_member slow = api_slow_member(api, member->id);
    if (slow.verdict.cause == HEALTH_OK) return;

    struct buffer what = {0}, action = {0};
    health_describe(member->node_id, &slow.verdict, slow.hanging, &what);
    diagnostics_slow_action(member, &slow, &action);
    json_append_format(out, ",'slow':{'cause':%s,'what':%s,'action':%s,'lost_leadership':%hhd,'sheds_clients':%hhd}",
                       health_cause_code(slow.verdict.cause), buffer_string(&what), buffer_string(&action),
                       slow.lost_leadership, slow.sheds);
    buffer_free(&what);
    buffer_free(&action);
}

static void write_member_json(struct buffer *out, const struct api *api, const struct replog_status *status,
                              const struct configured_member *member)
{
    static const struct member_urls nowhere;
    bool self = member->id == status->self, withheld = is_withheld(api, self);
    const struct peer_stats *peer = api_find_peer(api->host, member->id);
    json_append_format(out, ",{'node_id':%s,'member_id':'%016" PRIx64 "'", member->node_id, member->id);
    write_address(out, "rpc_address", withheld ? &nowhere : &member->peer_urls);
    const struct member_urls *client_urls = withheld ? &nowhere : api_client_urls(api->host, member);
    write_address(out, "api_address", client_urls);
    if (client_urls->count > 0 && client_urls->items[0].https) json_append_format(out, ",'api_tls':true");
    if (!withheld) write_key_id(out, api, member, self);
    const char *version = self ? api->host->version : peer != NULL ? peer->version : "";
    if (version[0] != 0) json_append_format(out, ",'version':%s", version);
    bool is_reachable = self || (peer != NULL && peer->reachable);
    bool leads = member->id == status->raft.leader, learns = member->role == MEMBER_LEARNER;
    if (member->witness) json_append_format(out, ",'witness':true");
    json_append_format(out, ",'reachable':%hhd,'is_leader':%hhd,'learner':%hhd", is_reachable, leads, learns);
    if (member->role == MEMBER_JOINING) json_append_format(out, ",'joining':true");
    if (member->replaces != 0) json_append_format(out, ",'replaces':'%016" PRIx64 "'", member->replaces);
    struct member_progress progress;
    if (api->kv != NULL && api_find_progress(api, member->id, &progress)) {
        if (progress.round_trip_us > 0) json_append_format(out, ",'round_trip_us':%" PRIu64, progress.round_trip_us);
        json_append_format(out, ",'entries_behind':%" PRIu64, progress.entries_behind);
    }
    if (!withheld) write_slowness(out, api, member);
    struct member_report report;
    bool has_report = !withheld && api->kv != NULL && api_find_report(api, member->id, &report);
    if (status->raft.role == RAFT_LEADER && !self) {
        write_progress(out, api->host, member->id);
    } else if (has_report) {
        json_append_format(out, ",'match_index':%" PRIu64, report.durable_index);
    }
    if (has_report) json_append_format(out, ",'log_sync_us':%" PRIu64, report.log_sync_us);
    if (has_report) json_append_format(out, ",'requires_auth':%hhd", (bool)(report.requires_auth != 0));
    if (has_report && !member->witness) {
        json_append_format(out, ",'data_bytes':%" PRIu64 ",'priority':%" PRIu64, report.data_bytes, report.priority);
        if (learns && report.serves_as_learner != 0) json_append_format(out, ",'serves_clients':true");
    }
    if (has_report && report.memory_limit_bytes > 0) {
        json_append_format(out, ",'memory_used_bytes':%" PRIu64 ",'memory_limit_bytes':%" PRIu64,
                           report.memory_used_bytes, report.memory_limit_bytes);
        json_append_format(out, ",'memory_overflow_bytes':%" PRIu64, report.memory_overflow_bytes);
    }
    if (has_report && report.disk_needed_bytes > 0) {
        json_append_format(out, ",'disk_free_bytes':%" PRIu64 ",'disk_needed_bytes':%" PRIu64, report.disk_free_bytes,
                           report.disk_needed_bytes);
    }
    json_append_format(out, "}");
}

void api_write_members(const struct api *api, struct buffer *out)
{
    const struct replog_status *status = api_log(api);
    if (api->host->platform.runs_as_etcd) json_append_format(out, ",'runs_as_etcd':true");
    json_append_format(out, ",'admission':{'policy':%s,'secret':%hhd},'members':[",
                       api_trusts_addresses(api) ? "addresses" : "credentials",
                       (bool)!public_key_is_none(&status->members->secret_key));
    for (uint32_t i = 0; i < status->members->count; i++)
        write_member_json(out, api, status, &status->members->items[i]);
    json_append_format(out, "]");
}

/* Writes the leader's name, as `coracle status` shows it, and its id. A leader that isn't in the list of members has
   only an id. */
static void write_leader(struct buffer *out, const struct replog_status *status)
{
    member_id leader = status->raft.leader;
    const struct configured_member *member = configuration_find(status->members, leader);
    json_append_format(out, ",'leader':%s,'leader_id':", member != NULL ? member->node_id : NULL);
    buffer_append_format(out, leader != 0 ? "\"%016" PRIx64 "\"" : "null", leader);
}

/* Writes the replicated alarms. This member's own problems are in the separate JSON fields "disk_full" and
   "diverged". */
static void write_alarms_json(struct buffer *out, const struct alarms *alarms)
{
    json_append_format(out, ",'alarms':[");
    if (alarms_any(alarms, ALARM_NO_SPACE)) json_append_format(out, ",'NOSPACE'");
    if (alarms_any(alarms, ALARM_CORRUPT)) json_append_format(out, ",'CORRUPT'");
    json_append_format(out, "]");
}

static void write_cluster(struct buffer *out, const struct api *api, const struct replog_status *status)
{
    const struct raft_status *raft = &status->raft;
    char release[RELEASE_TEXT_BYTES];
    release_format(api_log(api)->members->release, release);
    json_append_format(out,
                       "{'cluster_id':'%016" PRIx64 "','node_id':%s,'member_id':'%016" PRIx64
                       "','version':%s,'cluster_release':%s",
                       status->cluster_id, api->host->node_id, status->self, api->host->version, release);
    json_append_format(out, ",'fork_id':%u", (unsigned)status->members->fork_id);
    write_leader(out, status);
    json_append_format(out,
                       ",'role':%s,'term':%" PRIu64 ",'commit_index':%" PRIu64 ",'applied_index':%" PRIu64
                       ",'last_index':%" PRIu64 ",'first_index':%" PRIu64 ",'snapshot_index':%" PRIu64,
                       raft_role_name(raft->role), raft->term, raft->commit, raft->applied, raft->last_index,
                       raft->first_index, status->snapshot_index);
    if (api->host->is_witness) {
        json_append_format(out, ",'witness':true");
    } else {
        json_append_format(out, ",'revision':%" PRId64 ",'apply_hash':'%016" PRIx64 "'",
                           store_current_revision(kv_store(api->kv)), status->apply_hash);
    }
    json_append_format(out, ",'last_term':%" PRIu64, raft->last_term);
    json_append_format(out, ",'recovering':%hhd,'diverged':%hhd,'disk_full':%hhd", status->recovering, status->diverged,
                       status->disk_full);
    if (api->host->disk_space.lacks_inodes) json_append_format(out, ",'lacks_inodes':true");
    write_obstacle_json(&api->host->member.obstacle, out);
    if (!api->caught_up || !api_has_store(api)) json_append_format(out, ",'catching_up':true");
    if (api_is_unavailable(api)) json_append_format(out, ",'unavailable':true");
    if (kv_status(api->kv).memory_is_full) json_append_format(out, ",'memory_full':true");
    if (!api->host->is_witness) write_alarms_json(out, kv_alarms(api->kv));
    if (api->caught_up && api_has_store(api) && !api->host->is_witness && !api_awaits_auth(api))
        json_append_format(out, ",'auth_enabled':%hhd", kv_users(api->kv)->enabled);
    /* The ports that other hosts can reach without TLS. */
    json_append_format(out, ",'unencrypted_ports':[");
    if (api->host->encryption[API_CLIENT_PORT].is_exposed) json_append_format(out, ",'api_port'");
    json_append_format(out, "]");
    api_write_members(api, out);
    json_append_format(out, "}");
}

enum api_wait api_cluster(struct api_call *call, const struct http1_request *request)
{
    const struct api *api = call->api;
    (void)request;
    api->refresh_host(api->user);
    struct buffer body = {0};
    write_cluster(&body, api, api_log(api));
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

enum api_wait api_version(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    const struct api_host *host = call->api->host;
    struct buffer body = {0};
    json_append_format(&body,
                       "{'etcdserver':'" ETCD_VERSION "','etcdcluster':'" ETCD_STORAGE_VERSION
                       "','storage':'" ETCD_STORAGE_VERSION "','coracle':%s",
                       host->version);
    if (host->platform.k8s_namespace[0] != '\0')
        json_append_format(&body, ",'namespace':%s,'pod':%s", host->platform.k8s_namespace, host->node_id);
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}
