/*
 * usage.c - `coracle usage` prints storage usage by prefix, as computed by a node (GET /v1/usage). `coracle quota`
 * limits it (/v1/quotas).
 */
#include "cli/call.h"

#include <inttypes.h>
#include <math.h>

#include "cli/cli.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "kv/prefix_quota.h"

/* A busy node scans the keys only in between other requests, which can take a while. */
#define USAGE_TIMEOUT_MS 60000u

static const char *separator = "/";
static uint64_t limit = 20;

enum { KEYS, BYTES, BYTES_WITH_HISTORY, CHANGES, COLUMN_COUNT };
static const char *const fields[COLUMN_COUNT] = {"keys", "bytes", "bytes_with_history", "changes"};

static void append_usage_columns(const int64_t stats[static COLUMN_COUNT], struct buffer *out)
{
    char bytes[CLI_SIZE_TEXT_BYTES], with_history[CLI_SIZE_TEXT_BYTES];
    buffer_append_format(out, "%10" PRId64 "  %8s  %12s  %9" PRId64 "  ", stats[KEYS], cli_size(stats[BYTES], bytes),
                         cli_size(stats[BYTES_WITH_HISTORY], with_history), stats[CHANGES]);
}

/* Quotes names with spaces or special characters, so that a name can't imitate another row. */
static void append_usage_name(const json_t *item, struct buffer *out)
{
    const json_t *key = json_object_get(item, "k");
    struct buffer name = {0};
    if (json_text(key) == NULL) {
        base64_decode_any(bytes_of_string(json_get_text(item, "k_base64")), &name);
        buffer_append_quoted(out, buffer_bytes(&name));
    } else {
        json_append_value(&name, key, "");
        bool is_plain = memchr(name.data, '\\', name.size) == NULL && strchr(json_text(key), ' ') == NULL;
        struct bytes shown = is_plain ? json_bytes(key) : buffer_bytes(&name);
        buffer_append(out, shown.data, shown.size);
    }
    buffer_free(&name);
}

/* Returns the used percentage of the tighter limit. `used` and `quota` have the fields "keys" and "bytes". */
static double quota_percent(const json_t *used, const json_t *quota)
{
    double percent = 0;
    for (size_t i = KEYS; i <= BYTES; i++) {
        double maximum = (double)json_get_integer(quota, fields[i]);
        if (maximum > 0) percent = fmax(percent, floor(100 * (double)json_get_integer(used, fields[i]) / maximum));
    }
    return percent;
}

static const char *const binary_units[] = {"B", "KiB", "MiB", "GiB"};

/* Formats a limit exactly, as it was probably typed: in the largest unit of --bytes that divides it. Returns `out`. */
static const char *format_limit(int64_t bytes, char out[static CLI_SIZE_TEXT_BYTES])
{
    size_t unit = 0;
    bool is_decimal = bytes % 1000000 == 0 && bytes % (1 << 20) != 0; /* 2000000000, rather than 1953125 KiB */
    for (; !is_decimal && bytes % 1024 == 0 && unit + 1 < ARRAY_COUNT(binary_units); unit++) bytes /= 1024;
    text_format(out, CLI_SIZE_TEXT_BYTES, "%" PRId64 " %s", bytes, binary_units[unit]);
    return out;
}

/* Formats a size in binary units, so that it can be compared with the limit beside it. Returns `out`. */
static const char *format_used(int64_t bytes, char out[static CLI_SIZE_TEXT_BYTES])
{
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 1024 && unit + 1 < ARRAY_COUNT(binary_units); unit++) value /= 1024;
    text_format(out, CLI_SIZE_TEXT_BYTES, "%.*f %s", unit > 0 ? 1 : 0, value, binary_units[unit]);
    return out;
}

/* Appends, for example, "  (80 % of its quota: 10 keys, 2 KiB)", if the item has a quota. */
static void append_usage_quota(const json_t *item, struct buffer *out)
{
    const json_t *quota = json_object_get(item, "quota");
    if (quota == NULL) return;
    int64_t keys = json_get_integer(quota, "keys"), bytes = json_get_integer(quota, "bytes");
    char size[CLI_SIZE_TEXT_BYTES];
    buffer_append_format(out, "  (%.0f %% of its quota: ", quota_percent(item, quota));
    if (keys > 0)
        buffer_append_format(out, "%" PRId64 " key%s%s", keys, cli_plural((uint64_t)keys), bytes > 0 ? ", " : "");
    buffer_append_format(out, "%s)", bytes > 0 ? format_limit(bytes, size) : "");
}

static void print_usage_table(const json_t *response)
{
    struct buffer out = {0};
    int64_t total[COLUMN_COUNT], rest[COLUMN_COUNT], stats[COLUMN_COUNT];
    for (size_t i = 0; i < COLUMN_COUNT; i++) rest[i] = total[i] = json_get_integer(response, fields[i]);
    int64_t all = json_get_integer(response, "items"),
            listed = (int64_t)json_array_size(json_object_get(response, "largest"));
    buffer_append_format(&out, "%10s  %8s  %12s  %9s  %s\n", "KEYS", "SIZE", "WITH HISTORY", "CHANGES", "NAME");
    size_t index;
    const json_t *item;
    json_array_foreach (json_object_get(response, "largest"), index, item) {
        for (size_t i = 0; i < COLUMN_COUNT; i++) {
            stats[i] = json_get_integer(item, fields[i]);
            rest[i] = (int64_t)((uint64_t)rest[i] - (uint64_t)stats[i]);
        }
        append_usage_columns(stats, &out);
        append_usage_name(item, &out);
        append_usage_quota(item, &out);
        buffer_append_byte(&out, '\n');
    }
    if (all > listed) {
        append_usage_columns(rest, &out);
        buffer_append_format(&out, "(%" PRId64 " more)\n", all - listed);
    }
    append_usage_columns(total, &out);
    buffer_append_string(&out, "(total)");
    append_usage_quota(response, &out);
    int64_t seconds = json_get_integer(response, "changes_seconds");
    buffer_append_format(&out, "\n\nCHANGES covers the last %" PRId64 " %s.\n", seconds < 120 ? seconds : seconds / 60,
                         seconds < 120 ? "s" : "minutes");
    cli_print_and_free(&out);
}

/* Returns the response only if the caller still has to print it as text. Sets run->exit_code. */
static const json_t *usage_request(struct call_run *run, const char *method, const char *path, const char *field)
{
    if (!call_connect(run, false)) return NULL;
    const json_t *response = session_call_json(run->session, method, path, "", field, &run->arena);
    run->exit_code = response != NULL ? CLI_OK : remote_fail(run->session, NULL);
    if (response == NULL || !run->remote.json) return response;

    struct buffer out = {0};
    json_append_value(&out, response, "");
    buffer_append_byte(&out, '\n');
    cli_print_and_free(&out);
    return NULL;
}

static int run_usage(struct call_run *run)
{
    struct buffer path = {0};
    buffer_append_format(&path, "/v1/usage?limit=%" PRIu64 "&separator=", limit);
    buffer_append_for_url(&path, bytes_of_string(separator));
    buffer_append_string(&path, "&prefix=");
    if (run->argument_count > 0) buffer_append_for_url(&path, bytes_of_string(run->arguments[0]));
    const json_t *response = usage_request(run, "GET", buffer_string(&path), "largest");
    buffer_free(&path);
    if (response != NULL) print_usage_table(response);
    return run->exit_code;
}

static const struct option_row usage_flags[] = {
    OPT_TEXT("separator", &separator, "TEXT",
             "Group keys by prefixes that end with this text. If empty, individual keys are listed.",
             .may_be_empty = true),
    OPT_NUMBER("limit", &limit, "N", "List the N largest prefixes and keys.", .low = 1, .high = 1000),
};

const struct call usage_calls[] = {
    {.usage = "usage [PREFIX]",
     .summary = "show storage usage by prefix: keys, bytes and changes, largest first",
     .description =
         "Shows the prefixes and keys directly under PREFIX, largest first: their key count, their current\n"
         "size, their size including older versions, and the number of recent changes. Sizes count keys and\n"
         "values, but not the memory overhead of about 100 bytes per version. A deleted prefix is listed as\n"
         "long as its older versions are retained. A prefix with a quota shows how much of it is used.\n"
         "The scan doesn't block other clients. It needs read permission for PREFIX. --json prints the\n"
         "response of GET /v1/usage.\n",
     .examples = "  coracle usage\n"
                 "  coracle usage /registry/ --limit=5\n"
                 "  coracle usage sessions: --separator=:\n",
     .flags = CALL_FLAGS(usage_flags),
     .rest_timeout_ms = USAGE_TIMEOUT_MS,
     .run = run_usage},
    {0},
};

/* ---- coracle quota ---- */

static struct key_totals quota_limit;

/* `used` is NULL in the row of a wildcard itself. */
static void append_quota_row(const json_t *used, const json_t *quota, struct buffer *out)
{
    char keys[CLI_SIZE_TEXT_BYTES] = "-", bytes[CLI_SIZE_TEXT_BYTES] = "-", size[CLI_SIZE_TEXT_BYTES];
    int64_t keys_max = json_get_integer(quota, "keys"), bytes_max = json_get_integer(quota, "bytes");
    if (keys_max > 0) text_format(keys, sizeof keys, "%" PRId64, keys_max);
    if (bytes_max > 0) format_limit(bytes_max, bytes);
    if (used == NULL) {
        buffer_append_format(out, "%6s  %10s  %10s  %10s  %12s  ", "", "", keys, "", bytes);
    } else {
        buffer_append_format(out, "%4.0f %%  %10" PRId64 "  %10s  %10s  %12s  ", quota_percent(used, quota),
                             json_get_integer(used, "keys"), keys, format_used(json_get_integer(used, "bytes"), size),
                             bytes);
    }
}

static bool quota_is_wildcard(const json_t *item)
{
    struct buffer pattern = {0};
    buffer_append_string(&pattern, json_get_text(item, "k"));
    base64_decode_any(bytes_of_string(json_get_text(item, "k_base64")), &pattern);
    bool is_wildcard = pattern.size > 0 && memchr(pattern.data, '*', pattern.size) != NULL;
    buffer_free(&pattern);
    return is_wildcard;
}

static void print_quota_table(const json_t *quotas)
{
    struct buffer out = {0};
    buffer_append_format(&out, "%6s  %10s  %10s  %10s  %12s  %s\n", "USED", "KEYS", "MAX KEYS", "SIZE", "MAX SIZE",
                         "PREFIX");
    size_t index, rank;
    const json_t *item, *used;
    json_array_foreach (quotas, index, item) {
        const json_t *quota = json_object_get(item, "quota");
        bool is_wildcard = quota_is_wildcard(item);
        if (is_wildcard) {
            append_quota_row(NULL, quota, &out);
            append_usage_name(item, &out);
            buffer_append_string(&out, json_is_true(json_object_get(item, "sampled")) ? "  (sampled)\n" : "\n");
        }
        json_array_foreach (json_object_get(item, "fullest"), rank, used) {
            append_quota_row(used, quota, &out);
            if (is_wildcard) buffer_append_string(&out, "  ");
            append_usage_name(used, &out);
            buffer_append_byte(&out, '\n');
        }
    }
    cli_print_and_free(&out);
}

static int run_quota_list(struct call_run *run)
{
    const json_t *quotas = json_object_get(usage_request(run, "GET", "/v1/quotas", "quotas"), "quotas");
    if (json_array_size(quotas) > 0) print_quota_table(quotas);
    return run->exit_code;
}

static int request_quota_change(struct call_run *run, const char *method)
{
    if (strlen(run->arguments[0]) > PREFIX_QUOTA_PATTERN_BYTES_MAX) {
        return cli_fail_with(run->remote.json, ERR_BAD_REQUEST, "the prefix must have 1 to %u bytes",
                             PREFIX_QUOTA_PATTERN_BYTES_MAX);
    }

    struct buffer path = {0};
    buffer_append_string(&path, "/v1/quotas?prefix=");
    buffer_append_for_url(&path, bytes_of_string(run->arguments[0]));
    if (quota_limit.keys != 0) buffer_append_format(&path, "&keys=%" PRIu64, quota_limit.keys);
    if (quota_limit.bytes != 0) buffer_append_format(&path, "&bytes=%" PRIu64, quota_limit.bytes);
    usage_request(run, method, buffer_string(&path), "revision");
    buffer_free(&path);
    return run->exit_code;
}

static int run_quota_set(struct call_run *run)
{
    if (quota_limit.keys == 0 && quota_limit.bytes == 0)
        return cli_fail(CLI_USAGE, "a quota needs --bytes, --keys or both");
    return request_quota_change(run, "PUT");
}

static int run_quota_remove(struct call_run *run)
{
    return request_quota_change(run, "DELETE");
}

static const struct option_row quota_set_flags[] = {
    OPT_SIZE("bytes", &quota_limit.bytes, "SIZE", "Limit the total size of the keys and their values.",
             .high = PREFIX_QUOTA_LIMIT_MAX),
    OPT_NUMBER("keys", &quota_limit.keys, "N", "Limit the number of keys.", .high = PREFIX_QUOTA_LIMIT_MAX),
};

const struct call quota_calls[] = {
    {.usage = "quota set PREFIX",
     .summary = "limit the size and the number of the keys below a prefix",
     .description =
         "Sets the quota of PREFIX. Each call replaces both limits, --bytes and --keys; 0 means no limit. A\n"
         "quota counts the current keys and values, uncompressed. At either limit, new keys below PREFIX are\n"
         "rejected. Deletes always succeed, and so do updates that grow a value by at most 1 KiB. A larger\n"
         "update is rejected if the prefix would exceed --bytes by more than a tenth.\n\n"
         "If the last component of PREFIX is *, the limits apply separately to each prefix that matches. For\n"
         "example, '/registry/*/' limits /registry/pods/ and /registry/secrets/ independently. A matching\n"
         "prefix that has a quota of its own keeps that quota. Quote the * for the shell.\n\n"
         "With authentication, this command needs the role root.\n",
     .examples = "  coracle quota set /registry/events/ --bytes=2GiB --keys=1000000\n"
                 "  coracle quota set '/registry/*/' --bytes=1GiB\n",
     .flags = CALL_FLAGS(quota_set_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_quota_set},
    {.usage = "quota list",
     .summary = "list the quotas, and how much of each is used",
     .description =
         "Lists the quotas. For a quota with *, also lists the 20 fullest prefixes that match. If hundreds of\n"
         "prefixes match, the command may miss small prefixes, and the quota's row says \"sampled\". For\n"
         "complete numbers, use `coracle usage`.\n\n"
         "This command needs permission to read all keys. --json prints the response of GET /v1/quotas.\n",
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_quota_list},
    {.usage = "quota remove PREFIX",
     .summary = "remove the quota of a prefix",
     .description = "Removes the quota that was set with exactly this PREFIX. No key is deleted.\n",
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_quota_remove},
    {0},
};
