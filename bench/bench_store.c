/*
 * bench_store.c - measures the store alone: time for each operation, and memory for each key.
 *
 *     bench_store [keys]        1,000,000 by default, of 16 random bytes, with values of 256 bytes
 *
 * Times are the process's user time, with the kernel's time in parentheses, which is mostly spent on allocating pages.
 * Memory is the growth of the process's resident memory, so run nothing else.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/random.h"
#include "kv/content_scrub.h"
#include "store/store.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"

#define KEY_BYTES 16u
#define VALUE_BYTES 256u
#define STEP_BYTES ((size_t)1 << 20)
#define OLD_READS 100u

static uint8_t value[VALUE_BYTES];

/* Returns key number `i`. The key looks random, but can be computed again from the number. */
static struct bytes key_of(uint64_t i, uint8_t key[KEY_BYTES])
{
    put_u64(key, random_mix(i));
    put_u64(key + 8, random_mix(~i));
    return bytes_of(key, KEY_BYTES);
}

struct times {
    double user_s;
    double kernel_s;
};

static struct times now(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (struct times){
        .user_s = (double)usage.ru_utime.tv_sec + (double)usage.ru_utime.tv_usec / 1e6,
        .kernel_s = (double)usage.ru_stime.tv_sec + (double)usage.ru_stime.tv_usec / 1e6,
    };
}

static uint64_t resident_bytes(void)
{
    unsigned long long total = 0;
    unsigned long long resident = 0;
    FILE *file = fopen("/proc/self/statm", "r");
    if (file) {
        if (fscanf(file, "%llu %llu", &total, &resident) != 2) resident = 0;
        fclose(file);
    }
    return resident * (uint64_t)sysconf(_SC_PAGESIZE);
}

static void report(const char *what, uint64_t count, struct times start)
{
    struct times end = now();
    double user_s = end.user_s - start.user_s;
    printf("%-32s %7.0f ns each, %.3f s in all (kernel: %.3f s)\n", what, user_s / (double)count * 1e9, user_s,
           end.kernel_s - start.kernel_s);
}

static void report_memory(const char *what, uint64_t keys, uint64_t before)
{
    uint64_t grown = resident_bytes() - before;
    printf("%-32s %7.1f bytes a key above the payload\n", what,
           ((double)grown - (double)keys * (KEY_BYTES + VALUE_BYTES)) / (double)keys);
}

static void put(struct store *store, struct bytes key)
{
    store_begin(store);
    store_put(store, key, bytes_of(value, sizeof value), 0, NULL);
    store_end(store);
}

static void compact(struct store *store, uint64_t keys)
{
    struct times start = now();
    if (store_compact(store, store_current_revision(store)) != ERR_OK) abort();
    while (store_compact_step(store, 1000)) continue;
    report("compact, for each change", keys, start);
}

/* Reads keys the way that applying log entries does: in batches whose keys are known in advance. */
static void read_fetched(const struct store *store, uint64_t keys)
{
    struct times start = now();
    for (uint64_t done = 0; done < keys; done += STORE_PREFETCH_MAX) {
        uint8_t text[STORE_PREFETCH_MAX][KEY_BYTES];
        struct bytes fetched[STORE_PREFETCH_MAX];
        const struct store_record *record;
        for (unsigned i = 0; i < STORE_PREFETCH_MAX; i++) fetched[i] = key_of(random_mix(done + i) % keys, text[i]);
        store_prefetch(store, fetched, STORE_PREFETCH_MAX);
        for (unsigned i = 0; i < STORE_PREFETCH_MAX; i++) {
            if (store_get(store, fetched[i], 0, &record) != ERR_OK) abort();
        }
    }
    report("the same, fetched 16 at a time", keys, start);
}

static void read_all(const struct store *store, uint64_t keys)
{
    static const struct store_record *records[1000];
    uint8_t key[KEY_BYTES];
    uint64_t found = 0;
    struct times start = now();
    for (uint64_t i = 0; i < keys; i++) {
        found += store_get(store, key_of(random_mix(i) % keys, key), 0, &records[0]) == ERR_OK;
    }
    report("get, random", keys, start);
    if (found != keys) abort();
    read_fetched(store, keys);

    uint64_t seeks = keys / 10;
    start = now();
    for (uint64_t i = 0; i < seeks; i++) {
        struct store_cursor cursor;
        store_cursor_open(&cursor, key_of(~i, key), bytes_of(NULL, 0), 0);
        found += store_cursor_next(store, &cursor, records, 10);
        store_cursor_close(&cursor);
    }
    report("range of 10 keys", seeks, start);

    start = now();
    for (uint64_t i = 0; i < seeks; i++) found += store_count(store, key_of(~i, key), bytes_of(NULL, 0));
    report("count", seeks, start);

    start = now();
    struct store_cursor cursor;
    store_cursor_open(&cursor, bytes_of(NULL, 0), bytes_of(NULL, 0), 0);
    for (found = 0; !cursor.done;) found += store_cursor_next(store, &cursor, records, ARRAY_COUNT(records));
    store_cursor_close(&cursor);
    report("range over all, for each key", keys, start);
    if (found != keys) abort();
}

/* Measures the time that the scrub of contents (kv/content_scrub.h) adds to a put, with the limits of a new cluster. */
static void scrub(const struct store *store, uint64_t keys)
{
    const struct content_scrub_limits limits = CONTENT_SCRUB_LIMITS_DEFAULT;
    struct buffer next_key = {.data = NULL};
    uint64_t steps = 0;
    uint64_t digest = 0;
    struct times start = now();
    do {
        digest ^= store_digest(store, &next_key, limits.keys_max, limits.bytes_max);
        steps++;
    } while (next_key.size > 0);
    report("scrub of contents, for each key", keys, start);
    report("the same, for each put", steps * limits.interval, start);
    if (digest == 0) abort();
    buffer_free(&next_key);
}

static void snapshot_and_load(struct store *store, uint64_t keys)
{
    struct buffer snapshot = {.data = NULL};
    buffer_reserve(&snapshot, keys * 340 + 2 * STEP_BYTES);
    memset(snapshot.data, 0, snapshot.capacity); /* allocates its pages before the measurement */
    struct store_snapshot_writer writer;
    struct times start = now();
    store_snapshot_begin(store, &writer);
    while (!writer.done) store_snapshot_next(store, &writer, STEP_BYTES, &snapshot);
    report("snapshot, for each key", keys, start);
    store_revision revision = writer.revision;
    store_revision compacted_revision = writer.compacted_revision;
    store_snapshot_end(store, &writer);

    uint64_t before = resident_bytes();
    start = now();
    struct store *loaded = store_new();
    struct store_loader *loader = store_loader_new(loaded, revision, compacted_revision);
    if (store_loader_feed(loader, buffer_bytes(&snapshot)) != ERR_OK) abort();
    if (store_loader_finish(loader) != ERR_OK) abort();
    report("load, for each key", keys, start);
    report_memory("memory, loaded", keys, before);
    buffer_free(&snapshot);
    store_free(loaded);
}

/* Deletes all keys in one transaction. The first `leased` of them are attached to a lease. Then reads the changes,
   which creates the tombstones. */
static void delete_all(struct store *store, uint64_t keys, uint64_t leased)
{
    uint8_t key[KEY_BYTES];
    if (store_lease_grant(store, 1, 60) != ERR_OK) abort();
    store_begin(store);
    for (uint64_t i = 0; i < keys; i++) store_put(store, key_of(i, key), bytes_of(value, 1), i < leased, NULL);
    store_revision revision = store_end(store);
    struct times start = now();
    store_begin(store);
    if (store_delete_range(store, bytes_of(NULL, 0), bytes_of(NULL, 0)) != keys) abort();
    store_end(store);
    report(leased > 0 ? "delete all, of a lease" : "delete all", keys, start);
    start = now();
    const struct store_record *records[1000];
    for (uint64_t position = 0; store_history_next(store, revision, &position, records, ARRAY_COUNT(records)) > 0;) {}
    report("read these changes", keys, start);
    compact(store, 2 * keys);
    if (store_lease_revoke(store, 1, NULL) != ERR_OK) abort();
}

/* Reads versions of a key that changes all the time, from the oldest half of its history. */
static void read_old_revisions(struct store *store, uint64_t changes)
{
    uint8_t key[KEY_BYTES];
    const struct store_record *record;
    store_revision first = store_current_revision(store);
    for (uint64_t i = 0; i < changes; i++) put(store, key_of(0, key));
    struct times start = now();
    for (uint64_t i = 0; i < OLD_READS; i++) {
        store_revision revision = first + 1 + (store_revision)(random_mix(i) % (changes / 2));
        if (store_get(store, key_of(0, key), revision, &record) != ERR_OK) abort();
    }
    report("get of a hot key's old revision", OLD_READS, start);
}

int main(int argc, char **argv)
{
    uint64_t keys = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000000;
    if (keys < 10) {
        fprintf(stderr, "usage: bench_store [keys], at least 10\n");
        return 2;
    }
    memset(value, 'v', sizeof value);
    printf("%" PRIu64 " keys of %u bytes, values of %u bytes\n", keys, KEY_BYTES, VALUE_BYTES);
    uint8_t key[KEY_BYTES];
    struct store *store = store_new();
    uint64_t before = resident_bytes();
    struct times start = now();
    for (uint64_t i = 0; i < keys; i++) put(store, key_of(i, key));
    report("put, new keys in random order", keys, start);
    report_memory("memory", keys, before);
    printf("%-32s %7.1f bytes a key above the payload\n", "memory by store_logical_bytes",
           (double)store_logical_bytes(store) / (double)keys - KEY_BYTES - VALUE_BYTES);

    read_all(store, keys);
    scrub(store, keys);
    snapshot_and_load(store, keys);

    compact(store, keys);
    start = now();
    for (uint64_t i = 0; i < keys; i++) put(store, key_of(random_mix(i) % keys, key));
    report("put, overwriting at random", keys, start);
    start = now();
    store_begin(store);
    uint64_t deleted = 0;
    for (uint64_t i = 0; i < keys / 2; i++) deleted += store_delete(store, key_of(i, key), NULL);
    store_end(store);
    report("delete, random", deleted, start);
    compact(store, keys + deleted);
    delete_all(store, keys, 0);
    delete_all(store, keys, keys);
    read_old_revisions(store, keys);
    store_free(store);
    return 0;
}
