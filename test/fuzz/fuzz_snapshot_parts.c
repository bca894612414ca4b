/*
 * fuzz_snapshot_parts.c - reads any bytes as the parts of a snapshot that aren't keys. The first byte selects the part.
 *
 * An accepted part must be written as the same bytes again.
 */
#include "base/check.h"
#include "kv/alarms.h"
#include "kv/content_scrub.h"
#include "kv/prefix_quota.h"
#include "kv/users.h"
#include "replog/core/dedup.h"
#include "replog/files/snapshot_format.h"
#include "store/store_leases.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum error read_sessions(struct bytes payload, struct buffer *again)
{
    struct dedup_table dedup;
    dedup_init(&dedup, 1);
    enum error error = dedup_decode(&dedup, payload);
    if (error == ERR_OK) dedup_encode(&dedup, again);
    dedup_free(&dedup);
    return error;
}

static enum error read_alarms(struct bytes payload, struct buffer *again)
{
    struct alarms alarms = {0};
    enum error error = alarms_decode(&alarms, payload);
    if (error == ERR_OK) alarms_encode(&alarms, again);
    return error;
}

static enum error read_content_scrub(struct bytes payload, struct buffer *again)
{
    struct content_scrub scrub;
    content_scrub_init(&scrub, &CONTENT_SCRUB_LIMITS_DEFAULT);
    enum error error = content_scrub_decode(&scrub, payload);
    if (error == ERR_OK) content_scrub_encode(&scrub, again);
    content_scrub_free(&scrub);
    return error;
}

static enum error read_users(struct bytes payload, struct buffer *again)
{
    struct users *users;
    enum error error = users_decode(payload, &users);
    if (error != ERR_OK) return error;
    users_encode(users, again);
    users_free(users);
    return ERR_OK;
}

static enum error read_prefix_quotas(struct bytes payload, struct buffer *again)
{
    struct prefix_quotas quotas = {0};
    enum error error = prefix_quotas_decode(&quotas, payload);
    if (error == ERR_OK) prefix_quotas_encode(&quotas, again);
    prefix_quotas_free(&quotas);
    return error;
}

/* The order in which leases are written isn't defined, so only their number can be compared. */
static void read_leases(struct bytes payload)
{
    struct store *store = store_new();
    if (store_leases_decode(store, payload) == ERR_OK) {
        CHECK(store_lease_count(store) * STORE_LEASE_ITEM_BYTES == payload.size);
        struct buffer again = {0};
        store_leases_encode(store, &again);
        CHECK(again.size == payload.size);
        buffer_free(&again);
    }
    store_check_invariants(store);
    store_free(store);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { LEASES = 3 };
    static enum error (*const readers[])(struct bytes payload, struct buffer * again) = {
        read_sessions, read_alarms, read_content_scrub, [LEASES + 1] = read_users, read_prefix_quotas};
    if (size < 1) return 0;
    struct bytes payload = bytes_of(data + 1, size - 1);
    size_t part = data[0] % ARRAY_COUNT(readers);
    if (part == LEASES) {
        read_leases(payload);
        return 0;
    }
    struct buffer again = {0};
    if (readers[part](payload, &again) == ERR_OK) CHECK(bytes_equal(buffer_bytes(&again), payload));
    buffer_free(&again);
    return 0;
}
