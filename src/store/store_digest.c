#include "store/store_digest.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/random.h"
#include "store/store_internal.h"

#define DIGEST_FIELDS_BYTES (4u * 8u + 3u * 4u)
/* The number of records whose cache misses overlap, and the bytes that are prefetched of each. The rest of a long
   record is read in order anyway. */
#define DIGEST_BATCH_RECORDS 16u
#define DIGEST_PREFETCH_BYTES_MAX 512u
#define CACHE_LINE_BYTES 64u

static uint64_t digest_add_lease(uint64_t digest, const struct lease *lease)
{
    if (lease == NULL) return random_mix(digest);
    digest = random_mix(digest ^ (uint64_t)lease->ttl_s);
    digest = random_mix(digest ^ (uint64_t)lease->remaining_s);
    return random_mix(digest ^ lease->key_count);
}

/* Adds a record to the digest. CRC-32C finds every single flipped bit, and is as fast as memory. */
static uint64_t digest_add_record(uint64_t digest, const struct store *store, const struct store_record *record)
{
    uint8_t fields[DIGEST_FIELDS_BYTES];
    put_u64(fields, (uint64_t)store_record_create_revision(record));
    put_u64(fields + 8, (uint64_t)record->mod_revision);
    put_u64(fields + 16, (uint64_t)store_record_version(record));
    put_u64(fields + 24, store_record_lease(record));
    put_u32(fields + 32, record->key_bytes);
    put_u32(fields + 36, record->value_bytes);
    put_u32(fields + 40, store_record_sub_revision(record));
    uint32_t crc = crc32c(0, fields, sizeof fields);
    digest = random_mix(digest ^ crc32c(crc, store_record_key(record).data, store_payload_bytes(record)));
    return store_record_lease(record) == 0
               ? digest
               : digest_add_lease(digest, lease_table_find(&store->leases, store_record_lease(record)));
}

/* Gathers up to `max` records from the path on, and moves the path past them. Prefetches all of them at the same
   time. */
static uint32_t digest_read_batch(const struct store *store, struct index_path *path,
                                  const struct store_record **records, uint32_t max)
{
    uint32_t count = 0;
    while (count < max) {
        const struct store_record *record = index_path_seek_live(&store->index, path);
        if (record == NULL) break;
        __builtin_prefetch(record);
        records[count++] = record;
        index_path_next(path);
    }
    for (uint32_t i = 0; i < count; i++) {
        uint64_t bytes = STORE_RECORD_COST_BYTES + store_payload_bytes(records[i]);
        if (bytes > DIGEST_PREFETCH_BYTES_MAX) bytes = DIGEST_PREFETCH_BYTES_MAX;
        for (uint64_t at = CACHE_LINE_BYTES; at < bytes; at += CACHE_LINE_BYTES) {
            __builtin_prefetch((const uint8_t *)records[i] + at);
        }
    }
    return count;
}

uint64_t store_digest(const struct store *store, struct buffer *next_key, uint32_t keys_max, uint64_t bytes_max)
{
    CHECK(!store->in_transaction && keys_max > 0 && bytes_max > 0);
    uint64_t digest = 0;
    uint64_t bytes = 0;
    uint32_t keys = 0;
    const struct store_record *records[DIGEST_BATCH_RECORDS];
    struct index_path path;
    index_seek(&store->index, buffer_bytes(next_key), &path);
    buffer_clear(next_key);
    for (uint32_t count = DIGEST_BATCH_RECORDS; count == DIGEST_BATCH_RECORDS;) {
        count = digest_read_batch(store, &path, records, DIGEST_BATCH_RECORDS);
        for (uint32_t i = 0; i < count; i++, keys++) {
            if (keys == keys_max || bytes >= bytes_max) {
                struct bytes key = store_record_key(records[i]);
                buffer_append(next_key, key.data, key.size);
                return digest;
            }
            digest = digest_add_record(digest, store, records[i]);
            bytes += store_payload_bytes(records[i]);
        }
    }
    return digest;
}
