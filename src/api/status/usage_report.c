#include "api/status/usage_report.h"

#include <inttypes.h>

#include "api/handlers.h"
#include "api/rest/rest.h"
#include "base/mem.h"
#include "base/work.h"
#include "codec/json.h"

#define LIMIT_DEFAULT 20
#define LIMIT_MAX 1000
#define RECENT_S 300

#define METRICS_PREFIXES 10
#define METRICS_DEPTH_MAX 4
/* Longer prefixes get no metrics. */
#define METRICS_NAME_BYTES_MAX 256
/* The pause between metrics scans is METRICS_PAUSE plus METRICS_PAUSE_FACTOR times the duration of the last scan. */
#define METRICS_PAUSE (60 * TIME_NS_PER_S)
#define METRICS_PAUSE_FACTOR 100

/* Sets *since to the revision that was current RECENT_S seconds ago, or to the oldest revision with a known time if
   that is later. Returns the number of seconds from then until now. */
static int64_t find_recent(const struct api *api, store_revision *since)
{
    struct timeline timeline;
    api->refresh_member(api->user);
    kv_timeline(api->kv, api->host->wall_clock, &timeline);
    int64_t now = api->host->wall_clock / TIME_NS_PER_S, first = now - RECENT_S,
            reach = timeline_oldest_second(&timeline);
    if (first < reach) first = reach;
    *since = reach != REVISION_TIMES_UNKNOWN ? timeline_revisions_at(&timeline, first).last : timeline.current;
    return first < now ? now - first : 0;
}

/* ---- GET /v1/usage ---- */

static void write_stats(const struct usage_counts *usage, struct buffer *out)
{
    json_append_format(out,
                       "'keys':%" PRIu64 ",'bytes':%" PRIu64 ",'bytes_with_history':%" PRIu64 ",'changes':%" PRIu64,
                       usage->keys, usage->bytes, usage->bytes + usage->history_bytes, usage->changes);
}

static void write_quota_of(const struct api *api, struct bytes prefix, struct buffer *out)
{
    const struct prefix_quota *quota = prefix_quotas_find(kv_prefix_quotas(api->kv), prefix);
    if (quota != NULL) rest_write_limit(quota->limit, out);
}

static enum api_wait reply_usage(struct api_call *call)
{
    const struct usage_scan *scan = call->usage;
    struct buffer body = {0};
    store_revision since;
    json_append_format(&body, "{");
    write_stats(&scan->total, &body);
    write_quota_of(call->api, buffer_bytes(&scan->prefix), &body);
    json_append_format(&body, ",'changes_seconds':%" PRId64 ",'items':%" PRIu64 ",'largest':[",
                       find_recent(call->api, &since), scan->item_count);
    for (uint32_t i = 0; i < scan->largest_count; i++) {
        const struct usage_item *item = &scan->largest[i];
        api_begin_key_object(&body, buffer_bytes(&item->name));
        json_append_format(&body, item->is_prefix ? ",'folder':true," : ",");
        write_stats(&item->usage, &body);
        if (item->is_prefix) write_quota_of(call->api, buffer_bytes(&item->name), &body);
        json_append_format(&body, "}");
    }
    json_append_format(&body, "]}");
    work_add(body.size * WORK_JSON_BYTE);
    return api_reply_json(call, &body);
}

/* Runs one step of the usage scan. The first step follows the read barrier. Each step is authorized again, since
   permissions may be revoked between steps. */
static enum api_wait continue_usage(struct api_call *call, const struct kv_result *result)
{
    struct usage_scan *scan = call->usage;
    enum error error = result->error;
    if (error == ERR_OK) error = rest_check_read_prefix(call, buffer_bytes(&scan->prefix));
    if (error != ERR_OK) return api_fail(call, error, NULL);
    if (scan->next.size == 0) find_recent(call->api, &scan->since);
    return usage_scan_step(scan, kv_store(call->api->kv)) ? reply_usage(call) : API_YIELD;
}

enum api_wait api_usage(struct api_call *call, const struct http1_request *request)
{
    struct usage_scan *scan = call->usage = mem_alloc_zero(sizeof *scan);
    struct buffer why = {0};
    int64_t limit = LIMIT_DEFAULT;
    if (!rest_read_text(request->query, "prefix", &scan->prefix, &why) ||
        !rest_read_text(request->query, "separator", &scan->separator, &why) ||
        !rest_read_number(request->query, "limit", LIMIT_MAX, &limit, &why)) {
        api_usage_end(call);
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    if (http1_query_parameter(request->query, "separator").data == NULL) buffer_append_byte(&scan->separator, '/');
    scan->limit = (uint32_t)limit;
    call->finish = continue_usage;
    return API_READ;
}

void api_usage_end(struct api_call *call)
{
    if (call->usage == NULL) return;
    usage_scan_free(call->usage);
    mem_free(call->usage);
    call->usage = NULL;
}

/* ---- metrics ---- */

static void begin_level(struct api *api, struct bytes prefix)
{
    struct largest_prefixes *prefixes = api->largest_prefixes;
    prefixes->depth++;
    prefixes->running = (struct usage_scan){.limit = METRICS_PREFIXES, .only_prefixes = true};
    find_recent(api, &prefixes->running.since);
    if (prefix.size > 0) buffer_append(&prefixes->running.prefix, prefix.data, prefix.size);
    buffer_append_byte(&prefixes->running.separator, '/');
}

static void move_scan(struct usage_scan *from, struct usage_scan *to)
{
    usage_scan_free(to);
    *to = *from;
    *from = (struct usage_scan){0};
}

/* Finishes the scan of one level of prefixes. If the largest prefix has more than 90% of the data, starts scanning the
   level below it. Otherwise publishes this level's result, or the parent level's if this level has no prefixes. */
static void end_level(struct api *api)
{
    struct largest_prefixes *prefixes = api->largest_prefixes;
    const struct usage_scan *level = &prefixes->above;
    if (prefixes->running.largest_count > 0) {
        move_scan(&prefixes->running, &prefixes->above);
        const struct usage_counts *largest = &level->largest[0].usage;
        bool holds_most =
            largest->bytes + largest->history_bytes > (level->total.bytes + level->total.history_bytes) * 9 / 10;
        if (holds_most && prefixes->depth < METRICS_DEPTH_MAX) {
            begin_level(api, buffer_bytes(&level->largest[0].name));
            return;
        }
    }
    usage_scan_free(&prefixes->running);
    move_scan(&prefixes->above, &prefixes->shown);
    prefixes->depth = 0;
    prefixes->ended = api->host->wall_clock;
}

bool api_scan_prefixes(struct api *api)
{
    struct largest_prefixes *prefixes = api->largest_prefixes;
    if (!api_has_store(api)) return false;
    uint64_t begun = work_done();
    while (prefixes->depth > 0 && work_done() - begun < WORK_STEP_MAX) {
        if (usage_scan_step(&prefixes->running, kv_store(api->kv))) end_level(api);
    }
    prefixes->work += work_done() - begun;
    return prefixes->depth > 0;
}

bool api_wants_prefix_metrics(const struct http1_request *request)
{
    return bytes_equal(request->path, bytes_of_string("/metrics")) &&
           http1_query_parameter(request->query, "prefixes").data != NULL;
}

static enum error check_metrics(const struct api_call *call, bool has_caller)
{
    struct users *users = kv_users(call->api->kv);
    /* Never serve key prefixes on the metrics port: it may lack the certificates or firewall rules that protect the
       client port. */
    if (call->only_checks || (users->enabled && !has_caller)) return ERR_DENIED;
    return permissions_check_read_all(users, &call->awaited_request.caller);
}

static void write_metric(const struct usage_scan *scan, const char *name, size_t offset, const char *help,
                         struct buffer *out)
{
    buffer_append_format(out, "# HELP %s %s\n# TYPE %s gauge\n", name, help, name);
    for (uint32_t i = 0; i < scan->largest_count; i++) {
        const struct usage_item *item = &scan->largest[i];
        if (item->name.size > METRICS_NAME_BYTES_MAX) continue;
        uint64_t value;
        memcpy(&value, (const char *)&item->usage + offset, sizeof value);
        buffer_append_format(out, "%s{" USAGE_METRICS_LABEL "=\"", name);
        buffer_append_for_url(out, buffer_bytes(&item->name));
        buffer_append_format(out, "\"} %" PRIu64 "\n", value);
    }
}

/* `offset` selects a limit or a total of struct prefix_use. A limit of 0 means none, and is left out. */
static void write_quota_metric(const struct prefix_survey *survey, const char *name, size_t offset, const char *help,
                               struct buffer *out)
{
    if (survey->count > 0) buffer_append_format(out, "# HELP %s %s\n# TYPE %s gauge\n", name, help, name);
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct prefix_use *use = &survey->uses[i];
        uint64_t value;
        memcpy(&value, (const char *)use + offset, sizeof value);
        bool is_limit = offset < offsetof(struct prefix_use, used);
        if (use->prefix.size > METRICS_NAME_BYTES_MAX || (is_limit && value == 0)) continue;
        buffer_append_format(out, "%s{" USAGE_METRICS_LABEL "=\"", name);
        buffer_append_for_url(out, use->prefix);
        buffer_append_format(out, "\"} %" PRIu64 "\n", value);
    }
}

enum error api_write_prefix_metrics(const struct api_call *call, const struct http1_request *request,
                                    const struct prefix_survey *fullest, struct buffer *out)
{
    struct api *api = call->api;
    struct largest_prefixes *prefixes = api->largest_prefixes;
    /* Key prefixes are user data, and the node can't check permissions until it has caught up. Until then, omit only
       the prefix metrics rather than fail the request: the other metrics matter most when there is no quorum. */
    if (prefixes == NULL || api_check_state(api, API_NEEDS_CATCH_UP) != ERR_OK) return ERR_OK;
    enum error error = check_metrics(call, api_wants_prefix_metrics(request));
    if (error != ERR_OK) return api_wants_prefix_metrics(request) ? error : ERR_OK;
    time_ns age = api->host->wall_clock - prefixes->ended;
    bool is_old = age < 0 || age >= METRICS_PAUSE + (time_ns)prefixes->work * METRICS_PAUSE_FACTOR;
    if (prefixes->depth == 0 && is_old) {
        prefixes->work = 0;
        begin_level(api, bytes_of(NULL, 0));
        api_scan_prefixes(api);
    }
    const struct usage_scan *scan = &prefixes->shown;
    write_metric(scan, "coracle_prefix_keys", offsetof(struct usage_counts, keys),
                 "Keys under each of the largest prefixes.", out);
    write_metric(scan, "coracle_prefix_bytes", offsetof(struct usage_counts, bytes),
                 "Bytes of keys and values under each of the largest prefixes.", out);
    write_metric(scan, "coracle_prefix_history_bytes", offsetof(struct usage_counts, history_bytes),
                 "Bytes of old versions under each of the largest prefixes.", out);
    write_metric(scan, "coracle_prefix_recent_changes", offsetof(struct usage_counts, changes),
                 "Changes in the last five minutes under each of the largest prefixes.", out);

    write_quota_metric(fullest, "coracle_prefix_quota_keys", offsetof(struct prefix_use, limit.keys),
                       "The quota in keys, for each of the prefixes that are nearest to their quotas.", out);
    write_quota_metric(fullest, "coracle_prefix_quota_bytes", offsetof(struct prefix_use, limit.bytes),
                       "The quota in bytes, for each of the prefixes that are nearest to their quotas.", out);
    write_quota_metric(fullest, "coracle_prefix_quota_used_keys", offsetof(struct prefix_use, used.keys),
                       "Keys under each of the prefixes that are nearest to their quotas.", out);
    write_quota_metric(fullest, "coracle_prefix_quota_used_bytes", offsetof(struct prefix_use, used.bytes),
                       "Bytes of keys and values under each of the prefixes that are nearest to their quotas.", out);
    return ERR_OK;
}

void largest_prefixes_free(struct largest_prefixes *prefixes)
{
    usage_scan_free(&prefixes->shown);
    usage_scan_free(&prefixes->above);
    usage_scan_free(&prefixes->running);
}
