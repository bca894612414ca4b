/*
 * usage.c - `coracle usage`: prints storage usage by prefix, as computed by a node (GET /v1/usage).
 */
#include "cli/call.h"

#include <inttypes.h>

#include "cli/cli.h"
#include "codec/base64.h"
#include "codec/json.h"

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
        buffer_append_byte(&out, '\n');
    }
    if (all > listed) {
        append_usage_columns(rest, &out);
        buffer_append_format(&out, "(%" PRId64 " more)\n", all - listed);
    }
    append_usage_columns(total, &out);
    int64_t seconds = json_get_integer(response, "changes_seconds");
    buffer_append_format(&out, "(total)\n\nCHANGES covers the last %" PRId64 " %s.\n",
                         seconds < 120 ? seconds : seconds / 60, seconds < 120 ? "s" : "minutes");
    cli_print_and_free(&out);
}

static int run_usage(struct call_run *run)
{
    if (!call_connect(run, false)) return run->exit_code;
    struct buffer path = {0};
    buffer_append_format(&path, "/v1/usage?limit=%" PRIu64 "&separator=", limit);
    buffer_append_for_url(&path, bytes_of_string(separator));
    buffer_append_string(&path, "&prefix=");
    if (run->argument_count > 0) buffer_append_for_url(&path, bytes_of_string(run->arguments[0]));
    const json_t *response = session_call_json(run->session, "GET", buffer_string(&path), "", "largest", &run->arena);
    buffer_free(&path);
    if (response == NULL) return remote_fail(run->session, NULL);
    if (run->remote.json) {
        struct buffer out = {0};
        json_append_value(&out, response, "");
        buffer_append_byte(&out, '\n');
        cli_print_and_free(&out);
    } else {
        print_usage_table(response);
    }
    return CLI_OK;
}

static const struct option_row usage_flags[] = {
    OPT_TEXT("separator", &separator, "TEXT",
             "Group keys by prefixes that end with this text. If empty, individual keys are listed."),
    OPT_NUMBER("limit", &limit, "N", "List the N largest prefixes and keys.", .low = 1, .high = 1000),
};

const struct call usage_calls[] = {
    {.usage = "usage [PREFIX]",
     .summary = "show storage usage by prefix: keys, bytes and changes, largest first",
     .description =
         "Shows the prefixes and keys directly under PREFIX, largest first: their key count, their current\n"
         "size, their size including older versions, and the number of recent changes. Sizes count keys and\n"
         "values, but not the memory overhead of about 100 bytes per version. A deleted prefix is listed as\n"
         "long as its older versions are retained.\n"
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
