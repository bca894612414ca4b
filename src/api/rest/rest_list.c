/*
 * rest_list.c - /v1/data: lists the keys with a prefix in pages, or deletes them atomically.
 *
 *      {"revision":12,"data":[{"k":"a/1","v":"x","revision":7},…],"next":"/v1/data?revision=12&prefix=a/&after=a/1"}
 *
 * `next` is the URL of the next page, and is missing on the last page. All pages are read at the first page's revision,
 * so together they are a consistent view. A page ends at the client's limit, at REST_PAGE_BYTES_MAX, or when the search
 * exceeds REST_SEARCH_WORK_MAX. In the last case it may be short or empty.
 *
 * With a separator, the list shows one level of the hierarchy, like S3's common prefixes. Keys that contain the
 * separator after the prefix are grouped into one item, {"k":"a/b/","folder":true}. Only the first key of such a folder
 * is read.
 */
#include "api/handlers.h"

#include <inttypes.h>

#include "api/rest/rest.h"
#include "base/work.h"
#include "codec/json.h"
#include "store/prefix_usage.h"
#include "store/store_request.h"

#define LIMIT_DEFAULT 1000
#define BATCH_RECORDS 64u

struct list_query {
    struct buffer prefix, after, separator;
    int64_t limit;
    bool keys_only, serializable;
    struct bytes link; /* borrowed from api_call.link */
};

static void list_free(struct list_query *list)
{
    buffer_free(&list->prefix);
    buffer_free(&list->after);
    buffer_free(&list->separator);
}

static bool list_read_list(struct bytes query, struct list_query *list, struct buffer *why)
{
    *list = (struct list_query){.limit = LIMIT_DEFAULT};
    return rest_read_flag(query, "keys_only", &list->keys_only, why) &&
           rest_read_flag(query, "serializable", &list->serializable, why) &&
           rest_read_text(query, "prefix", &list->prefix, why) && rest_read_text(query, "after", &list->after, why) &&
           rest_read_text(query, "separator", &list->separator, why) &&
           rest_read_number(query, "limit", REST_LIMIT_MAX, &list->limit, why);
}

/* ---- the response ---- */

static void list_append_encoded(struct buffer *out, const char *name, struct bytes text)
{
    buffer_append_string(out, name);
    buffer_append_for_url(out, text);
}

static void list_append_next(struct buffer *body, const struct list_query *list, store_revision revision,
                             struct bytes last)
{
    struct buffer next = {0};
    buffer_set(&next, list->link);
    buffer_append_format(&next, "/v1/data?revision=%" PRId64, revision);
    if (list->limit != LIMIT_DEFAULT) buffer_append_format(&next, "&limit=%" PRId64, list->limit);
    if (list->keys_only) buffer_append_string(&next, "&keys_only=true");
    if (list->serializable) buffer_append_string(&next, "&serializable=true");
    if (list->prefix.size > 0) list_append_encoded(&next, "&prefix=", buffer_bytes(&list->prefix));
    if (list->separator.size > 0) list_append_encoded(&next, "&separator=", buffer_bytes(&list->separator));
    list_append_encoded(&next, "&after=", last);
    json_append_format(body, ",'next':%.*s", JSON_BYTES(buffer_bytes(&next)));
    buffer_free(&next);
}

/* A page that is being written. */
struct list_page {
    struct buffer *body;
    size_t begin; /* the page's offset in `body` */
    int64_t count;
    bool is_full;
    struct bytes last; /* the last key or common prefix ("folder") that was written; points into the store */
    uint64_t search_work;
    struct buffer stop; /* the `after` parameter of the next page, if the search reached REST_SEARCH_WORK_MAX */
};

static struct bytes folder_of(const struct list_query *list, struct bytes key)
{
    return usage_child_prefix(key, list->prefix.size, buffer_bytes(&list->separator));
}

/* Sets `first` to the smallest possible key after `last`. If `last` belongs to a folder (a common prefix up to the
   separator), all keys of that folder are skipped. Returns false if there is no such key. */
static bool first_key_after(const struct list_query *list, struct bytes last, struct buffer *first)
{
    struct bytes folder = folder_of(list, last);
    buffer_clear(first);
    if (folder.size == 0) {
        buffer_append(first, last.data, last.size);
        buffer_append_byte(first, 0);
        return true;
    }
    range_append_prefix_end(folder, first);
    return !range_is_endless(buffer_bytes(first));
}

static void append_folder(struct bytes folder, struct buffer *body)
{
    json_append_format(body, "{");
    json_append_data(body, "k", folder);
    json_append_format(body, ",'folder':true}");
}

/* Makes the next page start at `key`, or at the folder (common prefix) that contains `key`. A page starts with the
   first item after page->stop, so this function sets page->stop to a string that sorts before that key or folder. No
   key is skipped, because all earlier keys were already read. */
static void stop_before(struct list_page *page, const struct list_query *list, struct bytes key)
{
    struct bytes folder = folder_of(list, key), next = folder.size > 0 ? folder : key;
    struct buffer *stop = &page->stop;
    buffer_append(stop, next.data, next.size);
    /* Decrement the last byte to get an earlier string. If that byte was 0, dropping it gives the key's direct
       predecessor. */
    if (--stop->data[stop->size - 1] == UINT8_MAX) buffer_truncate(stop, stop->size - 1);
    if (bytes_compare(page->last, buffer_bytes(stop)) <= 0) return;
    buffer_set(stop, page->last);
}

/* Appends the items in the range [first, end), until the page ends. */
static void append_items(const struct store *store, const struct list_query *list, store_revision revision,
                         struct bytes first, struct bytes end, struct list_page *page)
{
    struct range_span span = range_span_of(first, end);
    struct store_cursor cursor;
    store_cursor_open(&cursor, span.first, span.end, revision);
    /* With a separator, read one key at a time. The keys that follow a folder's first key are probably in the same
       folder, and would be skipped. */
    size_t batch = list->separator.size > 0 ? 1 : BATCH_RECORDS;
    while (!cursor.done && !page->is_full && page->search_work < REST_SEARCH_WORK_MAX) {
        const struct store_record *records[BATCH_RECORDS];
        uint64_t begun = work_done();
        size_t found = store_cursor_next(store, &cursor, records, batch);
        page->search_work += work_done() - begun;
        for (size_t i = 0; i < found; i++) {
            page->is_full = page->count == list->limit || page->body->size - page->begin > REST_PAGE_BYTES_MAX;
            if (page->is_full) break;
            if (page->count++ > 0) json_append_format(page->body, ",");
            begun = work_done();
            struct bytes folder = folder_of(list, store_record_key(records[i]));
            page->search_work += work_done() - begun;
            page->last = folder.size > 0 ? folder : store_record_key(records[i]);
            if (folder.size > 0) {
                store_cursor_skip_prefix(&cursor, folder);
                append_folder(folder, page->body);
            } else {
                rest_write_record(records[i], list->keys_only, page->body);
            }
        }
    }
    if (!cursor.done && !page->is_full) stop_before(page, list, buffer_bytes(&cursor.next));
    store_cursor_close(&cursor);
}

/* Returns the number of items. */
static uint64_t list_append_page(const struct store *store, const struct list_query *list, store_revision revision,
                                 struct buffer *body)
{
    struct buffer first = {0}, end = {0};
    struct bytes prefix = buffer_bytes(&list->prefix), after = buffer_bytes(&list->after);
    bool more = true;
    range_append_prefix_end(prefix, &end);
    if (after.size > 0 && bytes_compare(after, prefix) >= 0) {
        more = first_key_after(list, after, &first);
    } else if (prefix.size > 0) {
        buffer_append(&first, prefix.data, prefix.size);
    }
    struct list_page page = {.body = body, .begin = body->size};
    if (more) append_items(store, list, revision, buffer_bytes(&first), buffer_bytes(&end), &page);
    json_append_format(body, "]");
    if (page.is_full || page.stop.size > 0) {
        list_append_next(body, list, revision, page.is_full ? page.last : buffer_bytes(&page.stop));
    }
    buffer_free(&page.stop);
    buffer_free(&first);
    buffer_free(&end);
    return (uint64_t)page.count;
}

static enum api_wait finish_list(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail(call, result->error, NULL);
    struct list_query list;
    struct buffer why = {0}, body = {0};
    const struct store *store = kv_store(call->api->kv);
    store_revision revision = 0;
    list_read_list(buffer_bytes(&call->key), &list, &why); /* can't fail: the query was already validated */
    list.link = buffer_bytes(&call->link);
    enum error error = rest_check_read_prefix(call, buffer_bytes(&list.prefix));
    if (error == ERR_OK) error = rest_resolve_read_point(call->api, &call->past, &revision, &why);
    if (error == ERR_OK) {
        json_append_format(&body, "{'revision':%" PRId64 ",'data':[", revision);
        load_count(call->awaited_request.caller.load, LOAD_KEYS_RETURNED,
                   list_append_page(store, &list, revision, &body));
        json_append_format(&body, "}");
    }
    list_free(&list);
    return error == ERR_OK ? api_reply_json(call, &body) : api_fail(call, error, &why);
}

enum api_wait api_list(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct list_query list;
    bool good =
        list_read_list(request->query, &list, &why) && rest_parse_read_point(call, request->query, &call->past, &why);
    struct buffer end = {0};
    range_append_prefix_end(buffer_bytes(&list.prefix), &end);
    load_describe(call->awaited_request.caller.load, LOAD_LIST_PAGE, buffer_bytes(&list.prefix), buffer_bytes(&end));
    buffer_free(&end);
    list_free(&list);
    if (!good) return api_fail(call, ERR_BAD_REQUEST, &why);
    buffer_set(&call->key, request->query);
    api_begin_link(call, request);
    call->finish = finish_list;
    return rest_begin_read(call, request->query);
}

/* ---- deleting ---- */

static enum api_wait list_finish_delete(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail(call, result->error, NULL);
    struct buffer body = {0};
    json_append_format(&body, "{'deleted':%hhd,'count':%" PRIu64 ",'revision':%" PRId64 "}", (bool)result->count,
                       result->count, result->revision);
    return api_reply_json(call, &body);
}

enum api_wait api_delete_prefix(struct api_call *call, const struct http1_request *request)
{
    enum error error = ERR_OK;
    struct buffer why = {0}, prefix = {0}, end = {0};
    if (!rest_read_condition(request, &call->condition, &why) ||
        !rest_read_text(request->query, "prefix", &prefix, &why)) {
        error = ERR_BAD_REQUEST;
    } else if (rest_has_condition(&call->condition)) {
        error = rest_reject(&why, ERR_BAD_REQUEST, "If-Match and If-None-Match apply to a single key, not to a prefix");
    } else {
        error = rest_check_deleted_prefix(prefix.size, &why);
    }
    if (error == ERR_OK) {
        range_append_prefix_end(buffer_bytes(&prefix), &end);
        struct delete_request delete = {.key = buffer_bytes(&prefix), .range_end = buffer_bytes(&end)};
        load_describe(call->awaited_request.caller.load, LOAD_DELETE_RANGE, delete.key, delete.range_end);
        api_propose(&call->awaited_request, &(struct command){COMMAND_DELETE, .delete = delete});
        call->finish = list_finish_delete;
    }
    buffer_free(&prefix);
    buffer_free(&end);
    if (error != ERR_OK) return api_fail(call, error, &why);
    return API_PROPOSE;
}
