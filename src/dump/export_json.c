#include "dump/export_json.h"

#include <inttypes.h>

#include "codec/json.h"

#define PRINT_BYTES (64u * 1024)

struct json_writer {
    struct bytes prefix;
    void (*print)(struct bytes lines);
    struct buffer out;
};

static void export_json_begin(struct bytes prefix, const struct export_result *result, struct buffer *out)
{
    json_append_format(out, "{");
    json_append_data(out, "prefix", prefix);
    json_append_format(out, ",'revision':%" PRId64, result->revision);
}

static void export_json_end(const struct export_result *result, struct buffer *out)
{
    json_append_format(out, ",'count':%" PRIu64 ",'leased':%" PRIu64 "}\n", result->key_count, result->leased_count);
}

static bool export_json_add_key(void *user, struct bytes key, struct bytes value, struct export_result *result)
{
    struct json_writer *writer = user;
    struct buffer *out = &writer->out;
    if (result->key_count == 0) {
        export_json_begin(writer->prefix, result, out);
        json_append_format(out, ",'keys':[\n");
    } else {
        buffer_append_string(out, ",\n");
    }

    /* Only complete lines are printed, since a progress bar would overwrite an incomplete one. */
    if (out->size >= PRINT_BYTES) {
        writer->print(buffer_bytes(out));
        buffer_clear(out);
    }

    buffer_append_byte(out, '{');
    json_append_data(out, "k", key);
    json_append_data(out, "v", value);
    buffer_append_byte(out, '}');
    return true;
}

enum export_outcome export_json(const struct export_source *source, void (*print)(struct bytes lines),
                                struct export_result *result)
{
    struct json_writer writer = {.prefix = source->prefix, .print = print};
    enum export_outcome outcome = export_read_keys(source, "exporting", export_json_add_key, &writer, result);
    if (outcome == EXPORT_OK) {
        buffer_append_string(&writer.out, "\n]");
        export_json_end(result, &writer.out);
        print(buffer_bytes(&writer.out));
    }
    buffer_free(&writer.out);
    return outcome;
}

void export_json_append_summary(struct bytes prefix, const struct export_result *result, struct buffer *out)
{
    export_json_begin(prefix, result, out);
    export_json_end(result, out);
}
