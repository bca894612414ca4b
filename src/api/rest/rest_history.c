/*
 * rest_history.c - GET /v1/history: the versions of a key, or the changes below a prefix, newest first, in pages.
 *
 *      {"revision":12,"oldest_revision":5,"oldest_time":"2026-12-25T13:50:00Z","changes":[
 *       {"k":"a/1","revision":12,"time":"2026-12-25T14:02:17Z","op":"delete"},
 *       {"k":"a/1","revision":7,"time":"2026-12-25T14:01:03Z","op":"create","size":4,"lease":"7587"}],"next":"…"}
 *
 * A page ends at the client's limit, at REST_PAGE_BYTES_MAX, or when the search exceeds REST_SEARCH_WORK_MAX. In the
 * last case the page may be short or empty. One revision may have many changes, so the URL of the next page has two
 * parameters: `revision`, where to start, and `skip`, how many of that revision's changes to omit.
 *
 * history_page.h describes the second form of a page, which is protobuf.
 *
 * This file also resolves the `at` parameter of all reads to a revision, and serves GET /v1/audit.
 */
#include "api/audit/audit.h"

#include <inttypes.h>

#include "api/etcd/etcd.h"
#include "api/handlers.h"
#include "api/rest/history_page.h"
#include "api/rest/rest.h"
#include "base/calendar.h"
#include "base/work.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "kv/retention.h"

#define LIMIT_DEFAULT 100

/* A bit of api_call.flags: respond with the protobuf form. */
#define IS_PROTOBUF 1u

/* ---- resolving a time to a revision ---- */

static int64_t now_s_of(const struct api *api)
{
    api->refresh_member(api->user);
    return api->host->wall_clock / TIME_NS_PER_S;
}

bool rest_parse_read_point(const struct api_call *call, struct bytes query, struct api_read_point *out,
                           struct buffer *why)
{
    *out = (struct api_read_point){.revision = 0};
    if (!rest_read_number(query, "revision", INT64_MAX, &out->revision, why)) return false;
    out->has_time = http1_query_parameter(query, "at").data != NULL;
    if (!out->has_time) return true;
    struct buffer text = {0};
    if (out->revision != 0) {
        buffer_append_string(why, "the parameters \"at\" and \"revision\" are mutually exclusive");
    } else if (rest_read_text(query, "at", &text, why) &&
               !calendar_parse(buffer_bytes(&text), now_s_of(call->api), &out->second)) {
        buffer_append_string(why, "the parameter \"at\" must be a time like 2026-12-25T14:02:00Z, or like -10m");
    }
    buffer_free(&text);
    return why->size == 0;
}

static void read_timeline(const struct api *api, struct timeline *out)
{
    api->refresh_member(api->user);
    kv_timeline(api->kv, api->host->wall_clock, out);
}

#define BY_REVISION "Specify a revision instead (--rev=N, or ?revision=N); `coracle history` lists them"

static enum error find_second(const struct api *api, int64_t second, store_revision *out, struct buffer *why)
{
    char text[CALENDAR_TEXT_BYTES];
    struct timeline timeline;
    read_timeline(api, &timeline);
    int64_t reach = timeline_oldest_second(&timeline), now = api->host->wall_clock / TIME_NS_PER_S;
    /* Reject a requested time that is in the future, with some slack for clock skew. Allow only one second of slack if
       the recorded timestamps show that a clock was set back. That clock might still be behind, so a time that seems to
       be in the near future might really be in the past. */
    if (second > now + (timeline.went_back ? 1 : REVISION_TIMES_SLACK_S)) {
        return rest_reject(
            why, ERR_FUTURE_REVISION,
            "the requested time is in the future; the node's clock says %s, which may be wrong. " BY_REVISION,
            calendar_format(now, text));
    }

    struct revision_range range = timeline_revisions_at(&timeline, second);
    if (range.first != range.last && range.last >= timeline.compacted) {
        return rest_reject(why, ERR_FUTURE_REVISION,
                           "a leader's clock differed from this node's, so the requested time is ambiguous, and "
                           "may mean any revision from %" PRId64 " to %" PRId64 ". " BY_REVISION,
                           range.first > timeline.compacted ? range.first : timeline.compacted, range.last);
    }
    if (reach == REVISION_TIMES_UNKNOWN) {
        return rest_reject(why, ERR_COMPACTED,
                           "the cluster has not recorded any timestamps yet: recording starts with the first "
                           "change after a restore, an upgrade, or a clock correction. " BY_REVISION);
    }
    if (second < reach) {
        return rest_reject(why, ERR_COMPACTED, "the history reaches back only to %s. %s", calendar_format(reach, text),
                           store_begins_at_jump(kv_store(api->kv)) ? RETENTION_JUMP_ADVICE : RETENTION_ADVICE);
    }

    /* Fail if the revision after the one that was found has a timestamp in the future. Its real time is then unknown,
       and might be before the requested time. The history may still have such timestamps from release 0.4: once a
       leader's clock had jumped forward, all later changes got that future time. */
    *out = range.first;
    int64_t next = *out < timeline.current ? timeline_second_of(&timeline, *out + 1) : now;
    if (next <= now + REVISION_TIMES_SLACK_S || next == REVISION_TIMES_UNKNOWN) return ERR_OK;
    return rest_reject(why, ERR_FUTURE_REVISION,
                       "the times after revision %" PRId64
                       " are unknown, because a leader's clock said %s. " BY_REVISION,
                       *out, calendar_format(next, text));
}

enum error rest_resolve_read_point(const struct api *api, const struct api_read_point *past, store_revision *out,
                                   struct buffer *why)
{
    const struct store *store = kv_store(api->kv);
    if (past->has_time) return find_second(api, past->second, out, why);
    *out = past->revision != 0 ? past->revision : store_current_revision(store);
    if (*out > store_current_revision(store)) return ERR_FUTURE_REVISION;
    return *out < store_compacted_revision(store) ? ERR_COMPACTED : ERR_OK;
}

/* ---- changes ---- */

struct history_query {
    struct bytes link; /* borrowed from api_call.link */
    struct buffer key; /* the key, or the prefix if is_prefix is set */
    bool is_prefix;
    int64_t limit, skip;
    struct api_read_point past;

    const struct kv *kv;
    const struct timeline *timeline;
    bool is_protobuf;
    struct buffer body;
    int64_t count;
};

static bool read_listing(const struct api_call *call, struct bytes query, struct history_query *out, struct buffer *why)
{
    *out = (struct history_query){.limit = LIMIT_DEFAULT, .kv = call->api->kv, .link = buffer_bytes(&call->link)};
    out->is_prefix = http1_query_parameter(query, "key").data == NULL;
    if (!rest_read_text(query, out->is_prefix ? "prefix" : "key", &out->key, why)) return false;
    if (!out->is_prefix && (out->key.size == 0 || http1_query_parameter(query, "prefix").data != NULL)) {
        return buffer_fail(why, "the parameter \"key\" must not be empty or combined with \"prefix\"");
    }
    return rest_read_number(query, "limit", REST_LIMIT_MAX, &out->limit, why) &&
           rest_read_number(query, "skip", INT64_MAX, &out->skip, why) &&
           rest_parse_read_point(call, query, &out->past, why);
}

static int64_t known_time_s(int64_t second)
{
    return second != REVISION_TIMES_UNKNOWN ? second : 0;
}

/* A protobuf page is written in parts, since concatenated messages are read as one. */
static void history_append_head(struct history_query *listing, store_revision revision)
{
    Coracle__HistoryPage page = CORACLE__HISTORY_PAGE__INIT;
    page.revision = revision;
    page.oldest_revision = listing->timeline->compacted > 1 ? listing->timeline->compacted : 1;
    page.oldest_time_s = known_time_s(timeline_oldest_second(listing->timeline));
    if (listing->is_protobuf) {
        page.begins_at_jump = store_begins_at_jump(kv_store(listing->kv));
        protobuf_pack(&page.base, &listing->body);
        return;
    }

    json_append_format(&listing->body, "{'revision':%ld,'oldest_revision':%ld", page.revision, page.oldest_revision);
    if (page.oldest_time_s != 0) history_append_json_time(&listing->body, "oldest_time", page.oldest_time_s);
    json_append_format(&listing->body, ",'changes':[");
}

static void history_append_change(struct history_query *listing, const struct store_record *record)
{
    int64_t version = store_record_version(record);
    Coracle__HistoryChange change = CORACLE__HISTORY_CHANGE__INIT;
    change.key = proto_binary(store_record_key(record));
    change.revision = record->mod_revision;
    change.time_s = known_time_s(timeline_second_of(listing->timeline, record->mod_revision));
    if (version == 0) change.op = CORACLE__HISTORY_CHANGE__OP__DELETE;
    if (version == 1) change.op = CORACLE__HISTORY_CHANGE__OP__CREATE;
    if (version > 0) change.size = record->value_bytes;
    change.lease = (int64_t)store_record_lease(record);

    if (listing->is_protobuf) {
        Coracle__HistoryPage page = CORACLE__HISTORY_PAGE__INIT;
        page.changes = (Coracle__HistoryChange *[]){&change};
        page.n_changes = 1;
        protobuf_pack(&page.base, &listing->body);
    } else {
        api_begin_key_object(&listing->body, store_record_key(record));
        history_change_append_json(&change, &listing->body);
        buffer_append_byte(&listing->body, '}');
    }
    listing->count++;
    work_add(WORK_REQUEST / 4 + record->key_bytes * WORK_JSON_BYTE);
}

static bool is_full(const struct history_query *listing)
{
    return listing->count >= listing->limit || listing->body.size > REST_PAGE_BYTES_MAX;
}

/* Ends the page with the next one's URL. `revision` is 0 if there is no next page. */
static void history_append_next(struct history_query *listing, store_revision revision, uint64_t skip)
{
    struct buffer url = {0};
    if (revision != 0) {
        buffer_set(&url, listing->link);
        buffer_append_format(&url, "/v1/history?revision=%" PRId64 "&limit=%" PRId64, revision, listing->limit);
        if (skip > 0) buffer_append_format(&url, "&skip=%" PRIu64, skip);
        buffer_append_string(&url, listing->is_prefix ? "&prefix=" : "&key=");
        buffer_append_for_url(&url, buffer_bytes(&listing->key));
    }

    if (listing->is_protobuf) {
        Coracle__HistoryPage page = CORACLE__HISTORY_PAGE__INIT;
        page.next = (char *)buffer_string(&url);
        protobuf_pack(&page.base, &listing->body);
    } else if (revision != 0) {
        json_append_format(&listing->body, "],'next':%s}", buffer_string(&url));
    } else {
        json_append_format(&listing->body, "]}");
    }
    buffer_free(&url);
}

/* Appends the versions of one key, newest first. The last one is the version that was current at the compacted
   revision, even if it was written much earlier. Still older versions are omitted even if they are in memory, because
   members free them at different times. */
static void history_append_versions(struct history_query *listing, store_revision revision)
{
    const struct store *store = kv_store(listing->kv);
    store_revision compacted = store_compacted_revision(store), next = 0;
    const struct store_record *record = store_last_change(store, buffer_bytes(&listing->key), revision);
    while (record != NULL && next == 0) {
        bool is_last = record->mod_revision <= compacted;
        if (!is_last || !store_record_is_tombstone(record)) history_append_change(listing, record);
        const struct store_record *older = is_last ? NULL : store_record_previous(record);
        if (older != NULL && older->mod_revision < record->mod_revision && is_full(listing))
            next = record->mod_revision - 1;
        record = older;
    }
    history_append_next(listing, next, 0);
}

static void append_changes(struct history_query *listing, store_revision revision)
{
    const struct store *store = kv_store(listing->kv);
    struct bytes prefix = buffer_bytes(&listing->key);
    uint64_t begun = work_done(), end = store_history_end(store, revision);
    uint64_t index = (uint64_t)listing->skip < end ? end - (uint64_t)listing->skip : 0;
    const struct store_record *record;
    while ((record = store_history_before(store, index)) != NULL) {
        if (is_full(listing) || work_done() - begun > REST_SEARCH_WORK_MAX) break;
        struct bytes key = store_record_key(record);
        work_add(2 * WORK_KEY_VISIT + prefix.size / WORK_BYTES_PER_UNIT);
        if (key.size >= prefix.size && bytes_equal(bytes_of(key.data, prefix.size), prefix))
            history_append_change(listing, record);
        index--;
    }
    store_revision next = record != NULL ? record->mod_revision : 0;
    history_append_next(listing, next, next != 0 ? store_history_end(store, next) - index : 0);
}

static enum api_wait finish_history(struct api_call *call, const struct kv_result *result)
{
    struct history_query listing;
    struct buffer why = {0};
    store_revision revision = 0;
    read_listing(call, buffer_bytes(&call->key), &listing, &why); /* can't fail: the query was already validated */
    struct bytes key = buffer_bytes(&listing.key);
    enum error error = result->error;
    if (error == ERR_OK) {
        error = listing.is_prefix ? rest_check_read_prefix(call, key)
                                  : permissions_check_read(kv_users(listing.kv), &call->awaited_request.caller, key,
                                                           bytes_of(NULL, 0));
    }
    if (error == ERR_OK) error = rest_resolve_read_point(call->api, &listing.past, &revision, &why);
    if (error == ERR_OK) {
        struct timeline timeline;
        read_timeline(call->api, &timeline);
        listing.timeline = &timeline;
        listing.is_protobuf = (call->flags & IS_PROTOBUF) != 0;
        history_append_head(&listing, revision);
        (listing.is_prefix ? append_changes : history_append_versions)(&listing, revision);
    }
    buffer_free(&listing.key);
    if (error != ERR_OK) return api_fail(call, error, &why);
    buffer_free(&why);
    if (!listing.is_protobuf) return api_reply_json(call, &listing.body);
    const struct http_response response = {
        .status = 200, .content_type = HISTORY_PAGE_PROTOBUF, .no_store = true, .no_sniff = true};
    return api_reply_buffer(call, &response, &listing.body);
}

enum api_wait api_history(struct api_call *call, const struct http1_request *request)
{
    struct history_query listing;
    struct buffer why = {0};
    bool good = read_listing(call, request->query, &listing, &why);
    load_describe(call->awaited_request.caller.load, LOAD_OTHER, buffer_bytes(&listing.key), bytes_of(NULL, 0));
    buffer_free(&listing.key);
    if (!good) return api_fail(call, ERR_BAD_REQUEST, &why);
    buffer_set(&call->key, request->query);
    struct bytes accepted = http1_request_header(request, "accept");
    call->flags = bytes_equal(accepted, bytes_of_string(HISTORY_PAGE_PROTOBUF)) ? IS_PROTOBUF : 0;
    api_begin_link(call, request);
    call->finish = finish_history;
    return API_READ;
}

/* ---- GET /v1/audit: who wrote the latest revisions through this member; root only ---- */

static enum api_wait finish_audit(struct api_call *call, const struct kv_result *result)
{
    const struct api *api = call->api;
    enum error error = result->error;
    if (error == ERR_OK) error = permissions_check_admin(kv_users(api->kv), &call->awaited_request.caller);
    if (error != ERR_OK) return api_fail(call, error, NULL);
    struct buffer body = {0};
    json_append_format(&body, "{'node':%s,'enabled':%hhd", api->host->node_id, (bool)(api->audit != NULL));
    json_append_format(&body, ",'cluster_id':'%016" PRIx64 "'", etcd_header_now(api).cluster_id);
    if (api->audit != NULL) {
        const uint8_t *range = call->key.data;
        audit_poll_authors(api->audit);
        audit_append_writers(api->audit, (store_revision)get_u64(range), (store_revision)get_u64(range + 8), &body);
        work_add(body.size);
    } else {
        json_append_format(&body, ",'changes':[]");
    }
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}

enum api_wait api_audit(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    int64_t from = 1, to = INT64_MAX;
    if (!rest_read_number(request->query, "from_revision", INT64_MAX, &from, &why) ||
        !rest_read_number(request->query, "to_revision", INT64_MAX, &to, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    buffer_clear(&call->key);
    buffer_append_u64(&call->key, (uint64_t)from); /* keep both revisions in call->key until finish_audit runs */
    buffer_append_u64(&call->key, (uint64_t)to);
    call->finish = finish_audit;
    return API_READ;
}
