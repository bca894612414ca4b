#include "cli/keys/key_print.h"

#include <inttypes.h>

#include "cli/cli.h"
#include "cli/config/text_diff.h"
#include "cli/terminal.h"
#include "codec/json.h"

/* With its escapes, a binary value of this size fills about two screens. */
#define BINARY_SHOWN_BYTES_MAX 1024u

static void append_key_or_value(const struct key_style *style, struct bytes text, bool is_name, struct buffer *out)
{
    if (style->hex) {
        for (size_t i = 0; i < text.size; i++) buffer_append_format(out, "\\x%02x", text.data[i]);
    } else if (is_name) {
        terminal_append_name(out, text);
    } else if (style->omits_large_binary && text.size > BINARY_SHOWN_BYTES_MAX && !text_diff_is_text(text)) {
        char size[CLI_SIZE_TEXT_BYTES];
        buffer_append_format(out, "(%s of binary data; to get it, use --raw and redirect the output)\n",
                             cli_size((int64_t)text.size, size));
        return;
    } else {
        buffer_append(out, text.data, text.size);
    }
    if (!style->raw) buffer_append_byte(out, '\n');
}

void key_print(const struct key_style *style, const Mvccpb__KeyValue *kv, struct buffer *out)
{
    bool key = style->parts != VALUE_ONLY, value = style->parts != KEY_ONLY;
    if (!style->json) {
        if (key) append_key_or_value(style, proto_bytes(kv->key), true, out);
        if (value) append_key_or_value(style, proto_bytes(kv->value), false, out);
        return;
    }
    json_append_format(out, "{");
    json_append_data(out, "k", proto_bytes(kv->key));
    if (value) json_append_data(out, "v", proto_bytes(kv->value));
    if (style->has_revision) json_append_format(out, ",'revision':%" PRId64, kv->mod_revision);
    json_append_format(out, "}\n");
}

void key_print_put(const struct key_style *style, const Etcdserverpb__PutResponse *response, struct buffer *out)
{
    buffer_append_string(out, style->ctl ? "OK\n" : "ok\n");
    if (response->prev_kv != NULL) key_print(style, response->prev_kv, out);
}

void key_print_all(const struct key_style *style, Mvccpb__KeyValue *const *kvs, size_t count, struct buffer *out)
{
    for (size_t i = 0; i < count; i++) key_print(style, kvs[i], out);
}
