#include "backup/restore/drill_compare.h"

#include <stdio.h>
#include <sys/param.h>

#include "backup/key_pages.h"
#include "base/mem.h"
#include "kv/kv_snapshot.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"

#define THROTTLE_PAUSE_MAX TIME_NS_PER_S
#define EXAMPLE_KEY_BYTES_MAX 48u

struct drill_comparison {
    struct session *session;
    store_revision revision;
    struct drill_stats *tally;
    struct key_pages live;
    struct store *leases;         /* the snapshot's leases, without keys */
    struct store *queried_leases; /* used as a set of lease ids */
};

struct drill_comparison *drill_comparison_new(struct session *session, store_revision revision,
                                              struct drill_stats *tally)
{
    struct drill_comparison *comparison = mem_alloc(sizeof *comparison);
    *tally = (struct drill_stats){.key_count = 0};
    *comparison = (struct drill_comparison){
        .session = session,
        .revision = revision,
        .tally = tally,
        .live = key_pages_of(session, bytes_of(NULL, 0), revision),
        .leases = store_new(),
        .queried_leases = store_new(),
    };
    return comparison;
}

void drill_comparison_free(struct drill_comparison *comparison)
{
    key_pages_free(&comparison->live);
    store_free(comparison->leases);
    store_free(comparison->queried_leases);
    mem_free(comparison);
}

static void record_drill_difference(struct drill_comparison *comparison, struct bytes key, const char *what)
{
    uint64_t index = comparison->tally->difference_count++;
    if (index >= DRILL_EXAMPLES_MAX) return;

    struct buffer quoted = {0};
    buffer_append_quoted(&quoted, bytes_of(key.data, MIN(key.size, EXAMPLE_KEY_BYTES_MAX)));
    snprintf(comparison->tally->examples[index], DRILL_EXAMPLE_BYTES, "%.*s%s: %s", (int)quoted.size,
             (const char *)quoted.data, key.size > EXAMPLE_KEY_BYTES_MAX ? "..." : "", what);
    buffer_free(&quoted);
}

/* Returns the cluster's next key without consuming it, or NULL at the end or after a failure. */
static const Mvccpb__KeyValue *peek_live(struct drill_comparison *comparison)
{
    struct key_pages *live = &comparison->live;
    if (!key_pages_needs_page(live)) return key_pages_peek(live);

    struct session *session = comparison->session;
    time_ns requested_at = session_now(session);
    const Mvccpb__KeyValue *next = key_pages_peek(live);
    if (live->failed && session_error(session) == ERR_COMPACTED) {
        live->failed = false;
        live->revision = 0;
        next = key_pages_peek(live);
    }

    time_ns now = session_now(session), pause_until = now + MIN(now - requested_at, THROTTLE_PAUSE_MAX);
    while (!live->failed && session_now(session) < pause_until) session_wait(session, pause_until);
    return next;
}

/* Compares the TTL of the lease of a key that is equal on both sides. Returns false if a request failed. */
static bool compare_lease(struct drill_comparison *comparison, const struct snapshot_item *item)
{
    if (store_lease_count(comparison->queried_leases) >= DRILL_LEASES_MAX) return true;
    if (store_lease_grant(comparison->queried_leases, item->lease, 1) != ERR_OK) return true;

    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = (int64_t)item->lease;
    const Etcdserverpb__LeaseTimeToLiveResponse *live =
        session_call(comparison->session, ETCD_LEASE_TIME_TO_LIVE, &request.base, 0);
    if (live == NULL) return false;
    if (live->ttl < 0) return true;

    comparison->tally->lease_count++;
    const struct lease *restored = store_lease_find(comparison->leases, item->lease);
    if (restored != NULL && restored->ttl_s == live->grantedttl) return true;

    /* Leases have no history, so the id may have been revoked and granted again. An unchanged key rules that out. */
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = proto_binary(item->key);
    range.keys_only = true;
    const Etcdserverpb__RangeResponse *now = session_call(comparison->session, ETCD_RANGE, &range.base, 0);
    if (now != NULL && now->n_kvs > 0 && now->kvs[0]->mod_revision == item->mod_revision) {
        record_drill_difference(comparison, item->key, "its lease has another TTL");
    }
    return now != NULL;
}

/* Returns false if a request failed. */
static bool compare_key_versions(struct drill_comparison *comparison, const struct snapshot_item *item,
                                 const Mvccpb__KeyValue *live)
{
    bool has_changed_since = live->mod_revision > comparison->revision;
    bool is_recreated = live->create_revision > comparison->revision;
    bool continues = live->create_revision == item->create_revision && live->version > item->version;
    bool has_same_revisions = live->create_revision == item->create_revision &&
                              live->mod_revision == item->mod_revision && live->version == item->version;

    if (has_changed_since && (is_recreated || continues)) {
        comparison->tally->skipped_count++;
    } else if (!has_changed_since && !bytes_equal(item->value, proto_bytes(live->value))) {
        record_drill_difference(comparison, item->key, "the values differ");
    } else if (!has_same_revisions) {
        record_drill_difference(comparison, item->key, "the revisions or versions differ");
    } else if (item->lease != (uint64_t)live->lease) {
        record_drill_difference(comparison, item->key, "the leases differ");
    } else if (item->lease != 0) {
        return compare_lease(comparison, item);
    }
    return true;
}

/* Consumes the cluster's keys before `key` (all keys if it is NULL), which the snapshot lacks. Returns the cluster's
   next key, or NULL. */
static const Mvccpb__KeyValue *skip_missing_keys(struct drill_comparison *comparison, const struct bytes *key)
{
    const Mvccpb__KeyValue *live;
    while ((live = peek_live(comparison)) != NULL && (key == NULL || bytes_compare(proto_bytes(live->key), *key) < 0)) {
        if (live->create_revision <= comparison->revision) {
            record_drill_difference(comparison, proto_bytes(live->key), "missing from the archive");
        }
        key_pages_advance(&comparison->live);
    }
    return live;
}

/* Returns false if a request failed. */
static bool compare_restored_key(struct drill_comparison *comparison, const struct snapshot_item *item)
{
    const Mvccpb__KeyValue *live = skip_missing_keys(comparison, &item->key);
    if (comparison->live.failed) return false;

    comparison->tally->key_count++;
    if (live != NULL && bytes_equal(proto_bytes(live->key), item->key)) {
        key_pages_advance(&comparison->live);
        return compare_key_versions(comparison, item, live);
    }
    if (comparison->live.revision == comparison->revision) {
        record_drill_difference(comparison, item->key, "only in the archive");
    } else {
        comparison->tally->skipped_count++;
    }
    return true;
}

bool drill_comparison_feed(struct drill_comparison *comparison, const struct snapshot_chunk *chunk)
{
    if (chunk->type == KV_CHUNK_LEASES) store_leases_decode(comparison->leases, chunk->payload);
    if (chunk->type == SNAPSHOT_CHUNK_END) skip_missing_keys(comparison, NULL);
    if (chunk->type != KV_CHUNK_KEYS) return !comparison->live.failed;

    struct reader reader = reader_of(chunk->payload);
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) {
        if (snapshot_item_exists(&item) && !compare_restored_key(comparison, &item)) return false;
    }
    return true;
}
