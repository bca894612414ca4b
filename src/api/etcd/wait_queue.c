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

/* Returns the oldest waiter if `before` is 0. Otherwise returns the newest waiter that was created before revision
   `before`. Scans the entire queue. */
static const struct store_record *find_waiter_key(const struct store *store, struct bytes prefix, store_revision before)
{
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    struct store_cursor cursor;
    store_cursor_open(&cursor, prefix, buffer_bytes(&end), 0);
    const struct store_record *best = NULL;
    while (!cursor.done) {
        const struct store_record *batch[64];
        size_t count = store_cursor_next(store, &cursor, batch, ARRAY_COUNT(batch));
        for (size_t i = 0; i < count; i++) {
            if (!wait_queue_is_waiter(prefix, store_record_key(batch[i]))) continue;
            store_revision created = store_record_create_revision(batch[i]);
            store_revision chosen = best != NULL ? store_record_create_revision(best) : 0;
            bool is_better = before == 0 ? created < chosen : created < before && created > chosen;
            if (is_better || (before == 0 && best == NULL)) best = batch[i];
        }
    }
    store_cursor_close(&cursor);
    buffer_free(&end);
    return best;
}

const struct store_record *wait_queue_first(const struct store *store, struct bytes prefix)
{
    return find_waiter_key(store, prefix, 0);
}

const struct store_record *wait_queue_before(const struct store *store, struct bytes prefix, store_revision created)
{
    return find_waiter_key(store, prefix, created);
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
