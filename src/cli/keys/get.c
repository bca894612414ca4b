/* get.c - `coracle get`: prints keys and values, from the cluster, an archive or a snapshot. */
#include <inttypes.h>
#include <sys/param.h>
#include <unistd.h>

#include "api/etcd/kv_codec.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/history_query.h"
#include "cli/keys/key_hint.h"
#include "cli/keys/key_requests.h"
#include "cli/terminal.h"
#include "client/blocking/key_pages.h"
#include "codec/json.h"
#include "store/prefix_usage.h"
#include "store/store_request.h"

#define PAGE_KEYS 2000
/* Pages are small, because in a pod this command shares the member's memory limit. */
#define PAGE_BYTES (512u * 1024)
/* With --separator, pages begin with this size. They grow only while they bring new names: an etcd sends all keys below
   a common prefix, which are discarded. */
#define LEVEL_PAGE_KEYS_MIN 32

static struct get_options get_options;
static const char *separator, *at_time;
static struct history_archive archive;
static struct archive_state *archived; /* NULL when reading from the cluster */
static bool value_only, raw, ignored;

static int print_get(struct call_run *run, const struct key_style *style, const Etcdserverpb__RangeRequest *request,
                     const Etcdserverpb__RangeResponse *response)
{
    if (response->count == 0 && request->range_end.len == 0 && !request->count_only && !run->as_etcdctl) {
        int exit_code = remote_fail_with(run->session, ERR_NOT_FOUND, NULL);
        key_hint_suggest_prefix(run, &(struct key_hint){"get", "prints", request->revision, archived});
        return exit_code;
    }
    struct buffer out = {0};
    if (request->count_only) {
        json_append_format(&out, style->json ? "{'count':%" PRId64 "}\n" : "%" PRId64 "\n", response->count);
    }
    key_print_all(style, response->kvs, response->n_kvs, &out);
    cli_print_and_free(&out);
    return CLI_OK;
}

/* Returns the part of a formatted page that belongs into the output for the entire range: without the beginning of the
   response unless `is_first`, and without its end unless `is_last`. */
static struct bytes trim_formatted_page(const struct call_run *run, struct buffer *page, bool is_first, bool is_last)
{
    if (run->as_etcdctl && run->format == CALL_PROTOBUF) return buffer_bytes(page); /* messages can be concatenated */

    bool is_json = !run->as_etcdctl || run->format == CALL_JSON;
    const char *keys_end = is_json ? "]" : "\n\"More\"";
    uint8_t *end = is_last || page->size == 0 ? NULL : memmem(page->data, page->size, keys_end, strlen(keys_end));
    if (end != NULL) buffer_truncate(page, (size_t)(end - page->data) + !is_json);

    uint8_t *begin = is_json && !is_first && page->size > 0 ? memchr(page->data, '[', page->size) : NULL;
    if (begin == NULL) return buffer_bytes(page);
    *begin = ',';
    return bytes_of(begin, page->size - (size_t)(begin - page->data));
}

/* Prints a page for --write-out, so that all pages together look like one response with `count`. */
static void print_formatted_page(struct call_run *run, Etcdserverpb__RangeResponse page, int64_t count, bool is_first,
                                 bool is_last)
{
    if (!is_first) page.header = NULL;
    page.more = is_last && page.more;
    page.count = is_last ? count : 0;

    struct buffer out = {0};
    call_format_response(run, ETCD_RANGE, &page.base, &out);
    cli_print(trim_formatted_page(run, &out, is_first, is_last));
    buffer_free(&out);
}

/* Reads the range in pages, all at one revision, to bound the memory use of both client and server. */
static void get_pages(struct call_run *run, const struct key_style *style, const Etcdserverpb__RangeRequest *request)
{
    struct key_pages pages = key_pages_of_request(run->session, request, PAGE_KEYS, PAGE_BYTES);
    pages.archived = archive_state_keys(archived);
    int64_t count = 0;
    for (bool is_first = true; run->exit_code == CLI_OK && key_pages_needs_page(&pages); is_first = false) {
        const Etcdserverpb__RangeResponse *page = key_pages_take_page(&pages);
        if (page == NULL) {
            run->exit_code = call_fail(run);
        } else if (call_prints_text(run)) {
            run->exit_code = print_get(run, style, request, page);
        } else {
            if (is_first) count = page->count;
            print_formatted_page(run, *page, count, is_first, !key_pages_needs_page(&pages));
        }
    }
    key_pages_free(&pages);
}

/* Only a range that ascends by key can be continued where a page ends. */
static bool can_page(const Etcdserverpb__RangeRequest *request)
{
    return request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
           request->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND && request->range_end.len > 0 &&
           !request->count_only;
}

static void get_at_once(struct call_run *run, const struct key_style *style, const Etcdserverpb__RangeRequest *request)
{
    enum client_method method = request->serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE;
    const Etcdserverpb__RangeResponse *response =
        archived != NULL ? archive_state_range(archived, request) : call_request_text(run, method, &request->base);
    if (response != NULL) run->exit_code = print_get(run, style, request, response);
}

static void print_common_prefix(const struct key_style *style, struct bytes name, struct buffer *out)
{
    if (style->json) {
        json_append_format(out, "{");
        json_append_data(out, "k", name);
        json_append_format(out, ",'folder':true}\n");
    } else {
        terminal_append_name(out, name);
        buffer_append_byte(out, '\n');
    }
}

/* Prints the page's keys and common prefixes, at most `max` of them, and returns their number. Sets *next to the first
   key after them, or clears it if there can be none. */
static int64_t print_level_page(const struct key_style *style, const Etcdserverpb__RangeResponse *page,
                                size_t prefix_bytes, int64_t max, struct buffer *next)
{
    struct buffer out = {0};
    struct bytes common = {0};
    int64_t count = 0;
    for (size_t i = 0; i < page->n_kvs && count < max; i++) {
        struct bytes previous = common;
        common = usage_child_prefix(proto_bytes(page->kvs[i]->key), prefix_bytes, bytes_of_string(separator));
        if (common.size == 0) {
            key_print(style, page->kvs[i], &out);
        } else if (bytes_equal(common, previous)) {
            continue;
        } else {
            print_common_prefix(style, common, &out);
        }
        count++;
    }
    cli_print_and_free(&out);

    buffer_clear(next);
    if (common.size > 0) {
        range_append_prefix_end(common, next);
        if (range_is_endless(buffer_bytes(next))) buffer_clear(next);
    } else if (page->n_kvs > 0) {
        buffer_set(next, proto_bytes(page->kvs[page->n_kvs - 1]->key));
        buffer_append_byte(next, 0);
    }
    return count;
}

/* Implements --separator: prints the keys and common prefixes directly under the requested prefix, like a directory
   listing. A page starts past the end of the previous page's last common prefix. */
static void get_tree_level(struct call_run *run, const struct key_style *style, Etcdserverpb__RangeRequest *request)
{
    enum client_method method = request->serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE;
    int64_t left = request->limit > 0 ? request->limit : INT64_MAX;
    size_t prefix_bytes = request->key.data[0] != 0 ? request->key.len : 0;
    struct buffer next = {0}, level = {0};
    etcd_append_range_level(&level, &(struct range_level){bytes_of_string(separator), prefix_bytes});
    request->limit = LEVEL_PAGE_KEYS_MIN;
    request->keys_only = true;
    for (;;) {
        const Etcdserverpb__RangeResponse *page =
            archived != NULL ? archive_state_range(archived, request)
                             : session_call_extended(run->session, method, &request->base, buffer_bytes(&level), 0);
        if (page == NULL) {
            run->exit_code = call_fail(run);
            break;
        }
        if (request->revision == 0) request->revision = page->header->revision;

        int64_t count = print_level_page(style, page, prefix_bytes, left, &next);
        left -= count;
        if (left == 0 || next.size == 0 || !page->more) break;
        request->key = proto_binary(buffer_bytes(&next));
        request->limit = MIN(MAX(8 * count, LEVEL_PAGE_KEYS_MIN), PAGE_KEYS);
    }
    buffer_free(&next);
    buffer_free(&level);
}

/* Returns a prefix that all keys in the request's range have. */
static struct bytes prefix_of_range(const Etcdserverpb__RangeRequest *request)
{
    struct bytes key = proto_bytes(request->key), end = proto_bytes(request->range_end);
    if (end.size == 0) return key;
    if (range_is_endless(end)) return bytes_of(NULL, 0);

    size_t size = 0;
    while (size < MIN(key.size, end.size) && key.data[size] == end.data[size]) size++;
    /* The end is exclusive, so all keys from "app/" to "app0" also have the slash. */
    if (size < key.size && size + 1 == end.size && key.data[size] + 1 == end.data[size]) size++;
    return bytes_of(key.data, size);
}

/* Rejects flags that can't be combined with --separator. */
static void check_separator_flags(struct call_run *run)
{
    bool sorted = get_options.order != NULL || get_options.sort_by != NULL;
    if (sorted || get_options.count_only || get_options.range.end != NULL || get_options.range.from_key ||
        !call_prints_text(run)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--separator can only be combined with --prefix, --limit, --rev, --consistency and --json");
    }
}

static void check_ctl_get(struct call_run *run)
{
    if (get_options.keys_only && get_options.count_only) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--keys-only and --count-only are mutually exclusive");
    } else if (get_options.count_only && run->format != CALL_FIELDS) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--count-only is only for --write-out=fields");
    } else if (value_only && run->format != CALL_SIMPLE) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--print-value-only is only for --write-out=simple");
    }
}

static int run_get(struct call_run *run)
{
    bool level = separator != NULL && separator[0] != '\0';
    Etcdserverpb__RangeRequest *request = NULL;
    get_options.range.as_etcdctl = run->as_etcdctl;
    range_check_ctl_key(run, &get_options.range);
    if (level) get_options.range.prefix = get_options.keys_only = true;
    if (run->problem.size == 0) {
        bool has_unknown_value = false; /* etcdctl has a separate exit code for this error */
        request = get_request(&get_options, run->arguments, run->argument_count, &run->arena, &run->problem,
                              &has_unknown_value);
        if (has_unknown_value) run->problem_code = CTL_BAD_FORMAT;
    }
    if (level) check_separator_flags(run);
    if (run->as_etcdctl) check_ctl_get(run);
    if (at_time != NULL && get_options.revision != 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "--at and --rev are mutually exclusive");
    if (archive.location != NULL && !call_prints_text(run))
        call_reject(run, CTL_BAD_ARGUMENTS, "--archive can't be used with --write-out; use --json");
    if (!call_connect(run, false)) return run->exit_code;
    if (archive.location != NULL) {
        archived = history_load_archive(run, &archive, at_time, request->revision, prefix_of_range(request));
        if (archived == NULL) return run->exit_code;
        request->revision = archive_state_point(archived).revision;
    } else if (at_time != NULL) {
        const Coracle__HistoryPage *page = history_query_at(run, proto_bytes(request->key), at_time);
        if (page == NULL) return run->exit_code;
        request->revision = page->revision;
    }
    struct key_style style = call_key_style(run);
    style.raw = raw;
    style.has_revision = true;
    style.omits_large_binary = !run->as_etcdctl && isatty(STDOUT_FILENO);
    if (get_options.keys_only && !run->as_etcdctl) {
        style.parts = KEY_ONLY;
    } else if (value_only || raw || (request->range_end.len == 0 && !run->as_etcdctl)) {
        style.parts = style.json ? KEY_AND_VALUE : VALUE_ONLY;
    }
    if (level) {
        get_tree_level(run, &style, request);
    } else if (can_page(request)) {
        get_pages(run, &style, request);
    } else {
        get_at_once(run, &style, request);
    }
    archive_state_free(archived);
    return run->exit_code;
}

static const struct option_row get_flags[] = {
    GET_ROWS(&get_options),
    OPT_SWITCH("print-value-only", &value_only, "Print values without their keys."),
};

static const struct option_row own_get_flags[] = {
    OPT_TEXT("separator", &separator, "TEXT",
             "List one level of a tree: the keys that begin with KEY, up to the next separator, such as \"/\"."),
    OPT_TEXT("at", &at_time, "TIME", "Read the state as of the start of this second: " TIMESTAMP_EXAMPLES "."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_SWITCH("raw", &raw, "Print the raw value, without a trailing newline."),
};

static const struct option_row ctl_get_flags[] = {OPT_SWITCH("stream", &ignored, NULL)};

const struct call get_calls[] = {
    {.usage = "get KEY [END]",
     .summary = "print keys and values",
     .description =
         "Prints the value of a key or, for a range, each key and its value on separate lines. By default the\n"
         "read is linearizable: it reflects every write that was acknowledged before it. --json also\n"
         "prints the revision at which each key was last changed. On a terminal, a binary value of more than\n"
         "1 KiB is replaced with its size.\n\n"
         "With --separator, lists one level of a tree: the keys and common prefixes directly under KEY.\n",
     .examples = "  coracle get message\n"
                 "  coracle get message --at=14:02\n"
                 "  coracle get message --archive=snapshot.db --rev=1200\n"
                 "  coracle get config/app --raw > app.json\n"
                 "  coracle get services/ --prefix --keys-only\n"
                 "  coracle get services/ --separator=/\n"
                 "  coracle get \"\" --prefix --count-only\n"
                 "  coracle get a c --limit=10 --json\n",
     .flags = CALL_FLAGS(get_flags),
     .own_flags = CALL_FLAGS(own_get_flags),
     .ctl_flags = CALL_FLAGS(ctl_get_flags),
     .own_json = true,
     .run = run_get},
    {0},
};
