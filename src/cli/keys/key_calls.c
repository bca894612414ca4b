/*
 * key_calls.c - get, put, del and compact.
 */
#define _GNU_SOURCE 1
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/past.h"
#include "cli/terminal.h"
#include "store/store_request.h"

#define PAGE_KEYS 2000
/* The page size for a list of folders. The keys after a folder's first one are probably in the same folder, and aren't
   needed. */
#define PAGE_KEYS_AFTER_PREFIX 32
#define TTL_MAX_S 9000000000u               /* etcd's limit */
#define VALUE_BYTES_MAX (64u * 1024 * 1024) /* for a file or stdin: the highest limit that a server can have */
/* etcdctl waits before it deletes a range, so that the user can still stop it. */
#define DELETE_PAUSE_S 2u

static struct get_options get_options;
static struct put_options put_options;
static struct del_options del_options;
static const char *separator, *file, *at_time;
static struct history_archive archive;
static struct archive_state *archived; /* NULL if the cluster is asked */
static uint64_t ttl_s;
static bool value_only, raw, all, is_range, physical, ignored;

/* Refuses a request that etcdctl would send, and that the server would refuse. */
static void check_ctl_key(struct call_run *run, const struct range_options *range)
{
    if (!run->as_etcdctl || run->arguments[0][0] != '\0' || range->prefix || range->from_key) return;
    call_reject(run, CTL_FAILED, "etcdserver: key is not provided; for all keys, get and del take --prefix");
}

/* ---- put ---- */

/* Reads the value from the arguments, a file or stdin. In the last two cases, `content` has it. Returns false after
   printing why it can't be read. */
static bool read_put_value(struct call_run *run, struct buffer *content, struct bytes *value)
{
    *value = bytes_of(NULL, 0);
    if (run->argument_count > 1) {
        if (file != NULL) call_reject(run, CTL_BAD_ARGUMENTS, "give the value either as an argument or by --file");
        *value = bytes_of_string(run->arguments[1]);
        return true;
    }
    if (file == NULL && put_options.ignore_value) return true;
    if (file == NULL && isatty(STDIN_FILENO)) fputs("Type the value, and then Ctrl-D.\n", stderr);
    if (!cli_read_file(file != NULL ? file : "-", VALUE_BYTES_MAX, content)) {
        run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_FAILED;
        return false;
    }
    *value = content->size > 0 ? buffer_bytes(content) : bytes_of("", 0);
    if (run->as_etcdctl && value->size == 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "the value is missing; give it as an argument, or on stdin");
    return true;
}

/* Puts a key with a lease of its own, of `ttl_s` seconds. Returns the answer as call_request_text does. */
static const Etcdserverpb__PutResponse *put_with_lease(struct call_run *run, Etcdserverpb__PutRequest *request)
{
    if (!call_connect(run, false)) return NULL;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = (int64_t)ttl_s;
    const Etcdserverpb__LeaseGrantResponse *lease = session_call(run->session, ETCD_LEASE_GRANT, &grant.base, 0);
    if (lease == NULL) {
        run->exit_code = remote_fail(run->session, "no lease was granted");
        return NULL;
    }
    request->lease = lease->id;
    const Etcdserverpb__PutResponse *response = call_request_text(run, ETCD_PUT, &request->base);
    /* The lease may go only if the put was surely refused. Otherwise the key may exist, and would be deleted with it. */
    enum error error = session_error(run->session);
    if (error != ERR_OK && (error_may_retry(error) || error_http_status(error) < 500)) {
        Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        revoke.id = request->lease;
        session_call(run->session, ETCD_LEASE_REVOKE, &revoke.base, 0);
    }
    return response;
}

static int run_put(struct call_run *run)
{
    struct buffer content = {0}, out = {0};
    struct bytes value;
    Etcdserverpb__PutRequest *request = NULL;
    struct key_style style = call_key_style(run);
    check_ctl_key(run, &(struct range_options){0});
    if (run->as_etcdctl && put_options.lease != NULL && strcmp(put_options.lease, "0") == 0) put_options.lease = NULL;
    if (!read_put_value(run, &content, &value)) return run->exit_code;
    if (ttl_s > 0 && (put_options.lease != NULL || put_options.ignore_lease))
        call_reject(run, CTL_BAD_ARGUMENTS, "give only one of --ttl, --lease and --ignore-lease");
    if (run->problem.size == 0)
        request = put_request(&put_options, run->arguments[0], value, &run->arena, &run->problem);
    const Etcdserverpb__PutResponse *response =
        ttl_s > 0 ? put_with_lease(run, request) : call_request_text(run, ETCD_PUT, (ProtobufCMessage *)request);
    buffer_free(&content);
    if (response == NULL) return run->exit_code;
    if (style.json) {
        buffer_append_format(&out, "{\"revision\":%" PRId64 "}\n", response->header->revision);
        if (response->prev_kv != NULL) key_print(&style, response->prev_kv, &out);
    } else {
        key_print_put(&style, response, &out);
    }
    cli_print_and_free(&out);
    return run->exit_code;
}

/* ---- get ---- */

static int print_get(const struct call_run *run, const struct key_style *style,
                     const Etcdserverpb__RangeRequest *request, const Etcdserverpb__RangeResponse *response)
{
    if (response->count == 0 && request->range_end.len == 0 && !request->count_only && !run->as_etcdctl) {
        return remote_fail_with(run->session, ERR_NOT_FOUND, NULL);
    }
    struct buffer out = {0};
    if (request->count_only) {
        buffer_append_format(&out, style->json ? "{\"count\":%" PRId64 "}\n" : "%" PRId64 "\n", response->count);
    }
    key_print_all(style, response->kvs, response->n_kvs, &out);
    cli_print_and_free(&out);
    return CLI_OK;
}

/*
 * Gets the keys page by page, all at one revision, so that neither side has to hold many at once. Keys in another
 * order, or an answer that is printed as a whole, come in one piece.
 */
static void get_pages(struct call_run *run, const struct key_style *style, Etcdserverpb__RangeRequest *request)
{
    enum client_method method = request->serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE;
    bool by_key = request->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
                  request->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    bool pages = by_key && request->range_end.len > 0 && !request->count_only && call_prints_text(run);
    int64_t left = request->limit > 0 ? request->limit : INT64_MAX;
    struct buffer next = {0};
    for (bool more = true; more;) {
        if (pages) request->limit = left < PAGE_KEYS ? left : PAGE_KEYS;
        const Etcdserverpb__RangeResponse *response =
            archived != NULL ? archive_state_range(archived, request) : call_request_text(run, method, &request->base);
        if (response == NULL) break;
        run->exit_code = print_get(run, style, request, response);
        left -= (int64_t)response->n_kvs;
        more = pages && response->more && response->n_kvs > 0 && left > 0;
        if (!more) break;
        if (request->revision == 0) request->revision = response->header->revision;
        struct bytes last = proto_bytes(response->kvs[response->n_kvs - 1]->key);
        buffer_clear(&next);
        buffer_append(&next, last.data, last.size);
        buffer_append_byte(&next, 0); /* the next possible key */
        request->key = proto_binary(buffer_bytes(&next));
    }
    buffer_free(&next);
}

/* Returns how many bytes of `key` name its folder, up to the first separator after the prefix. Returns 0 if the key
   isn't in a folder. */
static size_t common_prefix_bytes(struct bytes key, size_t prefix_bytes)
{
    const uint8_t *at = memmem(key.data + prefix_bytes, key.size - prefix_bytes, separator, strlen(separator));
    return at != NULL ? (size_t)(at - key.data) + strlen(separator) : 0;
}

static void print_common_prefix(const struct key_style *style, struct bytes name, struct buffer *out)
{
    if (style->json) {
        buffer_append_byte(out, '{');
        key_print_field("k", name, out);
        buffer_append_string(out, ",\"folder\":true}\n");
    } else {
        terminal_append_name(out, name);
        buffer_append_byte(out, '\n');
    }
}

/*
 * Prints one level of a tree. The etcd interface has no trees, so this function asks for the next keys after each
 * folder. This takes one request for each folder, but the keys in it aren't sent.
 */
static void get_tree_level(struct call_run *run, const struct key_style *style, Etcdserverpb__RangeRequest *request)
{
    enum client_method method = request->serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE;
    int64_t left = request->limit > 0 ? request->limit : INT64_MAX;
    size_t prefix_bytes = request->key.data[0] != 0 ? request->key.len : 0;
    struct buffer next = {0}, out = {0};
    request->limit = PAGE_KEYS_AFTER_PREFIX;
    request->keys_only = true;
    for (bool more = true; more;) {
        const Etcdserverpb__RangeResponse *response =
            archived != NULL ? archive_state_range(archived, request) : call_request(run, method, &request->base);
        if (response == NULL) break;
        if (request->revision == 0) request->revision = response->header->revision;
        size_t common = 0;
        struct bytes last = {0};
        for (size_t i = 0; i < response->n_kvs && common == 0 && left > 0; i++, left--) {
            last = proto_bytes(response->kvs[i]->key);
            common = common_prefix_bytes(last, prefix_bytes);
            if (common > 0) print_common_prefix(style, bytes_of(last.data, common), &out);
            if (common == 0) key_print(style, response->kvs[i], &out);
        }
        cli_print(buffer_bytes(&out));
        buffer_clear(&out);
        more = left > 0 && last.size > 0 && (common > 0 || response->more);
        if (!more) break;
        buffer_clear(&next);
        if (common > 0) {
            range_append_prefix_end(bytes_of(last.data, common), &next);
            more = !range_is_endless(buffer_bytes(&next)); /* otherwise no key can follow */
        } else {
            buffer_append(&next, last.data, last.size);
            buffer_append_byte(&next, 0);
        }
        request->key = proto_binary(buffer_bytes(&next));
        request->limit = common > 0 ? PAGE_KEYS_AFTER_PREFIX : PAGE_KEYS;
    }
    buffer_free(&next);
    buffer_free(&out);
}

/* Refuses flags that can't be used with --separator. */
static void check_separator_flags(struct call_run *run)
{
    bool sorted = get_options.order != NULL || get_options.sort_by != NULL;
    if (sorted || get_options.count_only || get_options.range.end != NULL || get_options.range.from_key ||
        !call_prints_text(run)) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--separator can be used with --prefix, --limit, --rev, --consistency and --json only");
    }
}

static void check_ctl_get(struct call_run *run)
{
    if (get_options.keys_only && get_options.count_only) {
        call_reject(run, CTL_BAD_ARGUMENTS, "give only one of --keys-only and --count-only");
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
    check_ctl_key(run, &get_options.range);
    if (level) get_options.range.prefix = get_options.keys_only = true;
    if (run->problem.size == 0) {
        request = get_request(&get_options, run->arguments, run->argument_count, &run->arena, &run->problem);
        /* The text begins with a flag if the flag has an unknown value. */
        if (request == NULL && run->problem.data[0] == '-') run->problem_code = CTL_BAD_FORMAT;
    }
    if (level) check_separator_flags(run);
    if (run->as_etcdctl) check_ctl_get(run);
    if (at_time != NULL && get_options.revision != 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "give only one of --at and --rev");
    if (archive.place != NULL && !call_prints_text(run))
        call_reject(run, CTL_BAD_ARGUMENTS, "--archive can't be used with --write-out; give --json");
    if (!call_connect(run, false)) return run->exit_code;
    if (archive.place != NULL) {
        archived = history_load_archive(run, &archive, at_time, request->revision);
        if (archived == NULL) return run->exit_code;
    } else if (at_time != NULL) {
        const json_t *page = history_query_at(run, proto_bytes(request->key), at_time);
        if (page == NULL) return run->exit_code;
        request->revision = json_get_integer(page, "revision");
    }
    struct key_style style = call_key_style(run);
    style.raw = raw;
    if (get_options.keys_only && !run->as_etcdctl) {
        style.parts = KEY_ONLY;
    } else if (value_only || raw || (request->range_end.len == 0 && !run->as_etcdctl)) {
        style.parts = style.json ? KEY_AND_VALUE : VALUE_ONLY;
    }
    if (level) {
        get_tree_level(run, &style, request);
    } else {
        get_pages(run, &style, request);
    }
    archive_state_free(archived);
    return run->exit_code;
}

/* ---- del ---- */

/* Refuses what deletes many keys by mistake: two keys, which mean a range in etcdctl, or a variable that isn't set. */
static void check_deletion(struct call_run *run)
{
    const struct range_options *range = &del_options.range;
    if (all && (run->argument_count > 0 || range->prefix || range->from_key || range->end != NULL)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--all deletes all keys; leave out KEY and the other flags");
    } else if (!all && run->argument_count == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS, "KEY is missing");
    } else if (run->as_etcdctl) {
        check_ctl_key(run, range);
    } else if (run->argument_count > 1) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "give one KEY; for two keys run the command twice, and for all keys from \"%s\" up to \"%s\" write "
                    "--range=%s",
                    run->arguments[0], run->arguments[1], run->arguments[1]);
    } else if (!all && run->arguments[0][0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "KEY is empty; is a variable not set? `coracle del --all` deletes all keys");
    } else if (range->end != NULL && range->end[0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--range is empty; is a variable not set? --from-key deletes all keys from KEY on");
    }
}

static void print_del(const struct call_run *run, bool one, const Etcdserverpb__DeleteRangeResponse *response)
{
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    if (style.json) {
        buffer_append_format(&out, "{\"deleted\":%s,\"count\":%" PRId64 ",\"revision\":%" PRId64 "}\n",
                             response->deleted > 0 ? "true" : "false", response->deleted, response->header->revision);
    } else if (run->as_etcdctl) {
        buffer_append_format(&out, "%" PRId64 "\n", response->deleted);
    } else if (one) {
        buffer_append_string(&out, response->deleted > 0 ? "deleted\n" : "there was no such key\n");
    } else {
        buffer_append_format(&out, "deleted %" PRId64 " key%s\n", response->deleted,
                             cli_plural((uint64_t)response->deleted));
    }
    key_print_all(&style, response->prev_kvs, response->n_prev_kvs, &out);
    cli_print_and_free(&out);
}

static int run_del(struct call_run *run)
{
    Etcdserverpb__DeleteRangeRequest *request = NULL;
    check_deletion(run);
    if (all) {
        del_options.range.from_key = true;
        run->arguments[run->argument_count++] = "";
    }
    if (run->problem.size == 0)
        request = del_request(&del_options, run->arguments, run->argument_count, &run->arena, &run->problem);
    if (request != NULL && run->argument_count > 1 && !is_range) {
        fprintf(stderr,
                "Warning: all keys from \"%s\" up to \"%s\" will be deleted in %u seconds, unless you press Ctrl-C. "
                "With --range this doesn't wait.\n",
                run->arguments[0], run->arguments[1], DELETE_PAUSE_S);
        sleep(DELETE_PAUSE_S);
    }
    const Etcdserverpb__DeleteRangeResponse *response =
        call_request_text(run, ETCD_DELETE, (ProtobufCMessage *)request);
    if (response != NULL) print_del(run, request->range_end.len == 0, response);
    return run->exit_code;
}

/* ---- compact ---- */

static void fill_compact(struct call_run *run, void *message)
{
    Etcdserverpb__CompactionRequest *request = message;
    uint64_t revision = 0;
    if (!options_parse_number(run->arguments[0], &revision) || revision == 0 || revision > INT64_MAX) {
        call_reject(run, CTL_FAILED, "\"%s\" isn't a valid revision; `coracle status` shows the current one",
                    run->arguments[0]);
    }
    request->revision = (int64_t)revision;
    request->physical = physical;
    run->format = CALL_SIMPLE; /* etcdctl has no other format for this answer */
}

/* ---- the rows ---- */

static const struct option_row get_flags[] = {
    GET_ROWS(&get_options),
    OPT_SWITCH("print-value-only", &value_only, "Print values without their keys."),
};
static const struct option_row own_get_flags[] = {
    OPT_TEXT("separator", &separator, "TEXT",
             "List one level of a tree: the keys that begin with KEY, up to the next separator, such as \"/\"."),
    OPT_TEXT("at", &at_time, "TIME", "Read the state at the begin of this second: " TIMESTAMP_EXAMPLES "."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_SWITCH("raw", &raw, "Print the value's bytes and no newline after them."),
};
static const struct option_row ctl_get_flags[] = {OPT_SWITCH("stream", &ignored, NULL)};
static const struct option_row put_flags[] = {PUT_ROWS(&put_options)};
static const struct option_row own_put_flags[] = {
    OPT_TEXT("file", &file, "PATH", "Take the value from a file; \"-\" is stdin. It may be any bytes."),
    OPT_NUMBER("ttl", &ttl_s, "SECONDS", "Delete the key after this time, unless it is put again. 0 means never.",
               .high = TTL_MAX_S),
};
static const struct option_row del_flags[] = {
    PREFIX_ROWS(&del_options.range),
    OPT_SWITCH("prev-kv", &del_options.previous, "Print the deleted keys and values."),
};
static const struct option_row own_del_flags[] = {
    RANGE_ROW(&del_options.range),
    OPT_SWITCH("all", &all, "Delete all keys. Give no KEY then."),
};
static const struct option_row ctl_del_flags[] = {
    OPT_SWITCH("range", &is_range, "Delete from KEY to END without a pause."),
};
static const struct option_row compact_flags[] = {
    OPT_SWITCH("physical", &physical, "Wait until the node that is asked has freed the memory."),
};

const struct call key_calls[] = {
    {.usage = "get KEY [END]",
     .ignores_more = true,
     .summary = "print keys and values",
     .description =
         "Prints the value of a key; for several keys, each key and its value on separate lines. The answer\n"
         "includes every write that was acknowledged before.\n\n"
         "With --separator it prints one level of a tree: the keys there, and the names of its folders.\n",
     .examples = "  coracle get greeting\n"
                 "  coracle get greeting --at=14:02\n"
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
    {.usage = "put KEY [VALUE]",
     .ignores_more = true,
     .summary = "set a key",
     .description =
         "Sets a key. Without VALUE, the value is read from stdin. \"ok\" means that the value is on the disks\n"
         "of a majority of the nodes.\n",
     .examples = "  coracle put greeting hello\n"
                 "  coracle put config/app --file=app.json\n"
                 "  date | coracle put now\n"
                 "  coracle put session/4711 alice --ttl=60\n"
                 "  coracle put session/4711 alice --lease=694d7c3a1f2b4e05\n"
                 "  coracle put -- --odd-key value\n",
     .flags = CALL_FLAGS(put_flags),
     .own_flags = CALL_FLAGS(own_put_flags),
     .own_json = true,
     .run = run_put},
    {.usage = "del [KEY]",
     .ctl_usage = "del KEY [END]",
     .most = 2,
     .summary = "delete keys",
     .description = "Deletes a key or, with a flag, many keys. Deleting a key that doesn't exist isn't an error.\n",
     .examples = "  coracle del greeting\n"
                 "  coracle del services/web/ --prefix\n",
     .flags = CALL_FLAGS(del_flags),
     .own_flags = CALL_FLAGS(own_del_flags),
     .ctl_flags = CALL_FLAGS(ctl_del_flags),
     .own_json = true,
     .run = run_del},
    {.usage = "compact REVISION",
     .ctl_usage = "compaction REVISION",
     .summary = "delete the history before a revision",
     .description = "Deletes the history before REVISION. Reads and watches of older revisions then fail.\n"
                    "Nodes do this by themselves once the history takes much memory.\n",
     .examples = "  coracle compact 1200\n",
     .flags = CALL_FLAGS(compact_flags),
     CALL_REQUEST(ETCD_COMPACT, etcdserverpb__compaction_request),
     .fill = fill_compact,
     .done = "compacted at %s",
     .ctl_done = "compacted revision %s"},
    {0},
};
