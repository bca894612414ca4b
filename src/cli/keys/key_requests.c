#include "cli/keys/key_requests.h"

#include <stdlib.h>
#include <strings.h>

#include "base/types.h"
#include "store/store_request.h"

/* The maximum number of digits in a lease ID, which has 63 bits. */
#define HEXADECIMAL_DIGITS_MAX 16u
#define DECIMAL_DIGITS_MAX 19u

bool lease_id_read(const char *text, int64_t *out)
{
    size_t digits = strlen(text);
    bool decimal = digits > HEXADECIMAL_DIGITS_MAX;
    if (digits == 0 || digits > DECIMAL_DIGITS_MAX) return false;
    if (strspn(text, decimal ? "0123456789" : "0123456789abcdefABCDEF") != digits) return false;
    *out = (int64_t)strtoull(text, NULL, decimal ? 10 : 16);
    return *out > 0;
}

void range_check_ctl_key(struct call_run *run, const struct range_options *range)
{
    if (!run->as_etcdctl || run->arguments[0][0] != '\0' || range->prefix || range->from_key) return;
    call_reject(run, CTL_FAILED, "etcdserver: key is not provided; to get or delete all keys, add --prefix");
}

bool range_read(const struct range_options *options, const char *const *keys, size_t key_count, struct arena *arena,
                ProtobufCBinaryData *key, ProtobufCBinaryData *end, struct buffer *problem)
{
    const char *second = key_count > 1 ? keys[1] : NULL;
    *key = proto_binary(bytes_of_string(key_count > 0 ? keys[0] : ""));
    if (options->prefix + options->from_key + (options->end != NULL) + (second != NULL) > 1) {
        return buffer_fail(problem, "--prefix, --from-key and the end of a range are mutually exclusive");
    }
    const char *last = second != NULL ? second : options->end;
    if (last != NULL && last[0] == '\0' && !options->as_etcdctl) {
        return buffer_fail(
            problem,
            "the end of the range is empty; is a shell variable unset? For all keys from KEY on, use --from-key");
    }
    if (key->len == 0 && !options->prefix && !options->from_key) {
        return buffer_fail(problem, "the key is empty; for all keys, add --prefix");
    }
    struct buffer text = {0};
    if (options->prefix) {
        range_append_prefix_end(proto_bytes(*key), &text);
    } else if (options->from_key) {
        buffer_append_byte(&text, 0);
    } else if (last != NULL) {
        buffer_append_string(&text, last);
    }
    *end = proto_binary(bytes_of(arena_copy(arena, text.data, text.size), text.size));
    buffer_free(&text);
    if (key->len == 0) *key = proto_binary(bytes_of("", 1)); /* the first possible key */
    return true;
}

/* Returns the index of `word` in `names`, ignoring case. If it isn't there, appends an error that lists the names to
   `problem`, and returns -1. */
static int parse_flag_choice(const char *flag, const char *word, const char *const *names, int count,
                             struct buffer *problem)
{
    for (int i = 0; i < count; i++) {
        if (strcasecmp(word, names[i]) == 0) return i;
    }
    buffer_append_format(problem, "--%s: unknown value \"%s\"; use", flag, word);
    for (int i = 0; i < count; i++)
        buffer_append_format(problem, "%s %s", i == 0 ? "" : i + 1 < count ? "," : " or", names[i]);
    return -1;
}

/* etcdctl treats a negative limit, revision or filter as not given. */
static int64_t positive_or_zero(uint64_t value)
{
    return (int64_t)value > 0 ? (int64_t)value : 0;
}

Etcdserverpb__RangeRequest *get_request(const struct get_options *options, const char *const *keys, size_t key_count,
                                        struct arena *arena, struct buffer *problem, bool *has_unknown_value)
{
    /* Indexed by the values of etcd's protobuf enum. */
    static const char *const orders[] = {"NONE", "ASCEND", "DESCEND"};
    static const char *const fields[] = {"KEY", "VERSION", "CREATE", "MODIFY", "VALUE"};
    static const char *const consistencies[] = {"l", "s"};
    int order = 0, field = 0, consistency = 0;
    if (options->order != NULL && options->order[0] != '\0')
        order = parse_flag_choice("order", options->order, orders, ARRAY_COUNT(orders), problem);
    if (options->sort_by != NULL && options->sort_by[0] != '\0')
        field = parse_flag_choice("sort-by", options->sort_by, fields, ARRAY_COUNT(fields), problem);
    if (options->consistency != NULL) {
        consistency =
            parse_flag_choice("consistency", options->consistency, consistencies, ARRAY_COUNT(consistencies), problem);
    }
    if (order < 0 || field < 0 || consistency < 0) {
        if (has_unknown_value != NULL) *has_unknown_value = true;
        return NULL;
    }

    Etcdserverpb__RangeRequest *request = arena_alloc(arena, sizeof *request);
    etcdserverpb__range_request__init(request);
    if (!range_read(&options->range, keys, key_count, arena, &request->key, &request->range_end, problem)) return NULL;
    request->limit = positive_or_zero(options->limit);
    request->revision = positive_or_zero(options->revision);
    request->min_create_revision = positive_or_zero(options->created_from);
    request->max_create_revision = positive_or_zero(options->created_to);
    request->min_mod_revision = positive_or_zero(options->changed_from);
    request->max_mod_revision = positive_or_zero(options->changed_to);
    request->sort_order = (Etcdserverpb__RangeRequest__SortOrder)order;
    request->sort_target = (Etcdserverpb__RangeRequest__SortTarget)field;
    request->serializable = consistency == 1;
    request->keys_only = options->keys_only;
    request->count_only = options->count_only;
    return request;
}

void put_drop_zero_lease(struct put_options *options)
{
    const char *lease = options->lease;
    if (lease != NULL && lease[0] == '0' && lease[strspn(lease, "0")] == '\0') options->lease = NULL;
}

Etcdserverpb__PutRequest *put_request(const struct put_options *options, const char *key, struct bytes value,
                                      struct arena *arena, struct buffer *problem)
{
    Etcdserverpb__PutRequest *request = arena_alloc(arena, sizeof *request);
    etcdserverpb__put_request__init(request);
    request->key = proto_binary(bytes_of_string(key));
    request->value = proto_binary(value);
    request->prev_kv = options->previous;
    request->ignore_value = options->ignore_value;
    request->ignore_lease = options->ignore_lease;
    if (request->key.len == 0) {
        buffer_append_string(problem, "the key is empty");
    } else if (options->ignore_value == (value.data != NULL)) {
        buffer_append_string(problem, options->ignore_value ? "a value can't be combined with --ignore-value"
                                                            : "specify the value either as an argument or with --file");
    } else if (options->lease != NULL && options->ignore_lease) {
        buffer_append_string(problem, "--lease and --ignore-lease are mutually exclusive");
    } else if (options->lease != NULL && !lease_id_read(options->lease, &request->lease)) {
        buffer_append_format(problem, "--lease: invalid lease ID \"%s\"; use up to 16 hexadecimal digits",
                             options->lease);
    } else {
        return request;
    }
    return NULL;
}

Etcdserverpb__DeleteRangeRequest *del_request(const struct del_options *options, const char *const *keys,
                                              size_t key_count, struct arena *arena, struct buffer *problem)
{
    Etcdserverpb__DeleteRangeRequest *request = arena_alloc(arena, sizeof *request);
    etcdserverpb__delete_range_request__init(request);
    request->prev_kv = options->previous;
    bool good = range_read(&options->range, keys, key_count, arena, &request->key, &request->range_end, problem);
    return good ? request : NULL;
}

void watch_request(const struct watch_flag_values *options, const char *const *keys, size_t key_count,
                   struct arena *arena, Etcdserverpb__WatchCreateRequest *request, struct buffer *problem)
{
    request->start_revision = (int64_t)options->revision;
    request->prev_kv = options->previous;
    request->progress_notify = options->progress;
    const char *variables[] = {getenv("ETCDCTL_WATCH_KEY"), getenv("ETCDCTL_WATCH_RANGE_END")};
    if (key_count == 0 && variables[0] != NULL && variables[0][0] != '\0') {
        keys = variables;
        key_count = variables[1] != NULL && variables[1][0] != '\0' ? 2 : 1;
    }
    if (key_count == 0) {
        buffer_append_string(problem, "no key to watch; specify KEY, or set ETCDCTL_WATCH_KEY");
    } else {
        range_read(&options->range, keys, key_count, arena, &request->key, &request->range_end, problem);
    }
}
