/*
 * ---- GET /v1/cluster and /version; IDs are 16 hex digits, because JSON numbers can't hold 64 bits ----
 */
#include <inttypes.h>

#include "api/cluster_health.h"
#include "api/handlers.h"
#include "api/reply.h"
#include "base/hex.h"
#include "base/release.h"
#include "base/work.h"
#include "codec/json.h"

const struct member_urls *api_client_urls(const struct api_host *host, const struct configured_member *member)
{
    const struct peer_stats *peer = api_find_peer(host, member->id);
    const struct member_urls *own = member->id == host->log.self ? host->client_urls : NULL;
    if (peer != NULL) own = &peer->client_urls;
    return own != NULL && own->count > 0 ? own : &member->client_urls;
}

static const char *role_name(enum raft_role role)
{
    switch (role) {
    case RAFT_LEADER:
        return "leader";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_PRE_CANDIDATE:
        return "pre-candidate";
    default:
        return "follower";
    }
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

/* Only authenticated users may see the addresses and stats of members, and a witness can't authenticate users. */
static bool is_withheld(const struct api *api, bool self)
{
    return api->host->is_witness && !self && !replog_join_is_open(api->replog);
}

/* Writes the ID of the member's public key, if it is known. This node's own key may not be pinned yet. */
static void write_key_id(struct buffer *out, const struct api *api, const struct configured_member *member, bool self)
{
    const struct public_key *key = self ? &api->host->member.key : &member->key;
    bool is_token = !self && (member->join_token_expiry_s != 0 || member->node_id[0] == 0);
    if (is_token || public_key_is_none(key)) return;

    struct key_id id = key_id_of(key);
    char hex[HEX_TEXT_BYTES(KEY_ID_BYTES)];
    hex_encode(bytes_of(id.bytes, KEY_ID_BYTES), hex);
    buffer_append_format(out, ",\"key_id\":\"%s\"", hex);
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
    struct member_get_stats report;
    bool has_report = !withheld && api->kv != NULL && api_find_report(api, member->id, &report);
    if (status->raft.role == RAFT_LEADER && !self) {
        write_progress(out, api->host, member->id);
    } else if (has_report) {
        json_append_format(out, ",'match_index':%" PRIu64, report.durable_index);
    }
    if (has_report) json_append_format(out, ",'log_sync_us':%" PRIu64, report.log_sync_us);
    if (has_report && !member->witness) {
        json_append_format(out, ",'data_bytes':%" PRIu64 ",'priority':%" PRIu64, report.data_bytes, report.priority);
        if (learns && report.serves_as_learner != 0) json_append_format(out, ",'serves_clients':true");
    }
    if (has_report && report.disk_needed_bytes > 0) {
        json_append_format(out, ",'disk_free_bytes':%" PRIu64 ",'disk_needed_bytes':%" PRIu64, report.disk_free_bytes,
                           report.disk_needed_bytes);
    }
    buffer_append_byte(out, '}');
}

void api_write_members(const struct api *api, struct buffer *out)
{
    const struct replog_status *status = api_log(api);
    json_append_format(out, ",'admission':{'policy':%s,'secret':%hhd},'members':[",
                       status->members->policy == ADMISSION_ADDRESSES ? "addresses" : "credentials",
                       (bool)!public_key_is_none(&status->members->secret_key));
    for (uint32_t i = 0; i < status->members->count; i++)
        write_member_json(out, api, status, &status->members->items[i]);
    buffer_append_byte(out, ']');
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

/* Writes the cluster's alarms. Problems of this member's own disk and data are separate flags. */
static void write_alarms_json(struct buffer *out, const struct alarms *alarms)
{
    buffer_append_string(out, ",\"alarms\":[");
    if (alarms_any(alarms, ALARM_NO_SPACE)) json_append_format(out, ",'NOSPACE'");
    if (alarms_any(alarms, ALARM_CORRUPT)) json_append_format(out, ",'CORRUPT'");
    buffer_append_byte(out, ']');
}

/* Writes the ports that other hosts can reach without TLS. */
static void write_exposed_ports(struct buffer *out, const struct api_host *host)
{
    buffer_append_string(out, ",\"unencrypted_ports\":[");
    if (host->encryption[API_CLIENT_PORT].is_exposed) json_append_format(out, ",'api_port'");
    buffer_append_byte(out, ']');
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
    write_leader(out, status);
    json_append_format(out,
                       ",'role':%s,'term':%" PRIu64 ",'commit_index':%" PRIu64 ",'applied_index':%" PRIu64
                       ",'last_index':%" PRIu64 ",'first_index':%" PRIu64 ",'snapshot_index':%" PRIu64,
                       role_name(raft->role), raft->term, raft->commit, raft->applied, raft->last_index,
                       raft->first_index, status->snapshot_index);
    if (api->host->is_witness) {
        json_append_format(out, ",'witness':true");
    } else {
        json_append_format(out, ",'revision':%" PRId64 ",'apply_hash':'%016" PRIx64 "'",
                           store_current_revision(kv_store(api->kv)), status->apply_hash);
    }
    json_append_format(out, ",'last_term':%" PRIu64, raft->last_term);
    json_append_format(out, ",'recovering':%hhd,'diverged':%hhd,'disk_full':%hhd", raft->recovering, status->diverged,
                       status->disk_full);
    if (!api->caught_up) json_append_format(out, ",'catching_up':true");
    if (!api->host->is_witness) write_alarms_json(out, kv_alarms(api->kv));
    write_exposed_ports(out, api->host);
    api_write_members(api, out);
    buffer_append_byte(out, '}');
}

enum api_wait api_cluster(struct api_call *call, const struct http1_request *request)
{
    const struct api *api = call->api;
    (void)request;
    enum error error = users_identify(kv_users(api->kv), &call->awaited_request.caller);
    if (error != ERR_OK) return api_fail(call, error, NULL);
    api->refresh_host(api->user);
    struct buffer body = {0};
    write_cluster(&body, api, api_log(api));
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

enum api_wait api_version(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    struct buffer body = {0};
    json_append_format(&body,
                       "{'etcdserver':'" ETCD_VERSION "','etcdcluster':'" API_ETCD_STORAGE_VERSION
                       "','storage':'" API_ETCD_STORAGE_VERSION "','coracle':%s}",
                       call->api->host->version);
    return api_reply_json(call, &body);
}
