#include "api/etcd/wait_queue.h"

#include <inttypes.h>

#include "base/hex.h"

void wait_queue_prefix(struct bytes name, struct buffer *out)
{
    if (name.size > 0) buffer_append(out, name.data, name.size);
    buffer_append_byte(out, '/');
}

void wait_queue_key(struct bytes prefix, uint64_t lease, struct buffer *out)
{
    buffer_append(out, prefix.data, prefix.size);
    bool is_negative = (int64_t)lease < 0;
    buffer_append_format(out, "%s%" PRIx64, is_negative ? "-" : "", is_negative ? 0 - lease : lease);
}

void wait_queue_end(struct bytes prefix, struct buffer *out)
{
    buffer_append(out, prefix.data, prefix.size);
    out->data[out->size - 1]++; /* '/' becomes '0' */
}

enum error wait_queue_check(const struct api *api, const struct caller *caller, struct bytes prefix)
{
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    enum error error = permissions_check_read(kv_users(api->kv), caller, prefix, buffer_bytes(&end));
    buffer_free(&end);
    return error;
}

bool wait_queue_is_waiter(struct bytes prefix, struct bytes key)
{
    struct bytes text = bytes_of(key.data + prefix.size, key.size - prefix.size);
    if (text.size > 0 && text.data[0] == '-') text = bytes_of(text.data + 1, text.size - 1);
    uint64_t lease;
    return hex_decode_number(text, &lease);
}

void wait_queue_describe_holder(struct bytes key, const char *lease, struct bytes value, struct buffer *out)
{
    if (lease == NULL) {
        buffer_append_string(out, "the key ");
        buffer_append_quoted(out, key);
        buffer_append_string(out,
                             " blocks it, and has no lease, so it never expires; use another name, or delete that key");
        return;
    }

    buffer_append_string(out, "another client holds it (key ");
    buffer_append_quoted(out, key);
    buffer_append_format(out, ", lease %s", lease);
    if (value.size > 0) {
        buffer_append_string(out, ", value ");
        buffer_append_quoted(out, value);
    }
    buffer_append_byte(out, ')');
}

struct entry *wait_queue_change(struct bytes key, store_revision created, struct txn_op *op)
{
    struct txn_compare same = {.result = COMPARE_EQUAL, .target = COMPARE_CREATE, .key = key, .number = created};
    struct txn txn = {.compares = &same, .compare_count = 1, .success = op, .success_count = 1};
    return command_encode(&(struct command){COMMAND_TXN, .txn = txn});
}
