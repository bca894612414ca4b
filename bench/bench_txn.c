/*
 * bench_txn.c - measures transactions and leases alone: time for each, and the longest step of work that is done in
 * steps.
 *
 *     bench_txn [keys]        1,000,000 by default, of 16 random bytes, with values of 256 bytes
 *
 * The transaction is the one with which Kubernetes updates an object: a put if the key's mod revision is still the
 * expected one, otherwise a get. Times are the process's processor time, including the kernel's.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/mem.h"
#include "base/random.h"
#include "kv/command.h"
#include "store/store_leases.h"
#include "store/store_snapshot.h"
#include "store/txn_evaluation.h"

#define KEY_BYTES 16u
#define VALUE_BYTES 256u
#define TXNS 1000000u
#define LEASES 1000000u
#define LEASE_KEYS 100000u

static uint8_t value[VALUE_BYTES];

/* Returns key number `i`. The key looks random, but can be computed again from the number. */
static struct bytes key_of(uint64_t i, uint8_t key[KEY_BYTES])
{
    put_u64(key, random_mix(i));
    put_u64(key + 8, random_mix(~i));
    return bytes_of(key, KEY_BYTES);
}

static double processor(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void report(const char *what, uint64_t count, double start)
{
    printf("%-52s %8.0f ns each\n", what, (processor() - start) / (double)count * 1e9);
}

static void report_step(const char *what, double longest_s)
{
    printf("%-52s %8.2f ms\n", what, longest_s * 1e3);
}

struct update {
    struct txn_compare compare;
    struct txn_op put, get;
    struct txn txn;
};

static void update_of(struct update *update, struct bytes key, store_revision mod_revision)
{
    *update = (struct update){
        .compare = {.target = COMPARE_MOD, .key = key, .number = mod_revision},
        .put = {.kind = TXN_PUT, .put = {.key = key, .value = bytes_of(value, VALUE_BYTES)}},
        .get = {.kind = TXN_RANGE, .range = {.key = key}},
    };
    update->txn = (struct txn){.compares = &update->compare,
                               .success = &update->put,
                               .failure = &update->get,
                               .compare_count = 1,
                               .success_count = 1,
                               .failure_count = 1};
}

static void transactions(struct store *store, uint64_t keys)
{
    uint8_t key[KEY_BYTES];
    struct arena arena = {.chunks = NULL};
    struct txn_response response;
    struct update update;
    uint64_t succeeded = 0;
    for (int awaited = 0; awaited <= 1; awaited++) {
        double start = processor();
        for (uint64_t i = 0; i < TXNS; i++) {
            const struct store_record *record;
            struct bytes name = key_of(random_mix(i) % keys, key);
            if (store_get(store, name, 0, &record) != ERR_OK) abort();
            arena_reset(&arena);
            update_of(&update, name, record->mod_revision);
            if (txn_apply(store, &update.txn, awaited ? &arena : NULL, &response) != ERR_OK) abort();
            succeeded += awaited && response.succeeded;
        }
        report(awaited ? "update, response collected (with the get before)" : "update (with the get before)", TXNS,
               start);
        if (store_compact(store, store_current_revision(store)) != ERR_OK) abort();
        while (store_compact_step(store, 1000)) continue;
    }
    if (succeeded != TXNS) abort();
    double start = processor();
    for (uint64_t i = 0; i < TXNS; i++) {
        arena_reset(&arena);
        update_of(&update, key_of(random_mix(i) % keys, key), 1);
        if (txn_apply(store, &update.txn, &arena, &response) != ERR_OK) abort();
        succeeded -= response.responses[0].record_count;
    }
    report("update that fails and gets, response collected", TXNS, start);
    if (succeeded != 0) abort();

    uint8_t encoded[512];
    size_t size = txn_format_bytes(&update.txn);
    if (size > sizeof encoded) abort();
    start = processor();
    for (uint64_t i = 0; i < TXNS; i++) {
        struct txn decoded;
        arena_reset(&arena);
        update.compare.number = (int64_t)i;
        txn_format_encode(&update.txn, encoded);
        if (txn_format_decode(bytes_of(encoded, size), &arena, &decoded) != ERR_OK) abort();
        succeeded += decoded.compares[0].number == (int64_t)i;
    }
    report("encoded and decoded", TXNS, start);
    if (succeeded != TXNS) abort();
    arena_free(&arena);
}

static void grant(struct store *store)
{
    double longest = 0, start = processor();
    for (uint64_t i = 1; i <= LEASES; i++) {
        /* Reading the clock costs as much as a grant. So it is only read when the table may grow, which is at powers of
           two. */
        uint64_t count = store_lease_count(store);
        bool grows = (count & (count - 1)) == 0;
        double step = grows ? processor() : 0;
        if (store_lease_grant(store, random_mix(i), 60) != ERR_OK) abort();
        if (grows && processor() - step > longest) longest = processor() - step;
    }
    report("grant, 1,000,000 leases", LEASES, start);
    report_step("  longest", longest);
}

static void snapshot(struct store *store)
{
    struct buffer out = {.data = NULL};
    double start = processor();
    store_leases_encode(store, &out);
    report("snapshot of 1,000,000 leases, each", LEASES, start);
    struct store *loaded = store_new();
    start = processor();
    if (store_leases_decode(loaded, buffer_bytes(&out)) != ERR_OK) abort();
    report("  loaded, each", LEASES, start);
    store_free(loaded);
    buffer_free(&out);
}

static void revoke(struct store *store)
{
    uint8_t key[KEY_BYTES];
    uint64_t id = random_mix(1), deleted;
    double start = processor();
    for (uint64_t i = 0; i < LEASE_KEYS; i++) {
        store_begin(store);
        store_put(store, key_of(i, key), bytes_of(value, VALUE_BYTES), id, NULL);
        store_end(store);
    }
    report("put under one lease, 100,000 keys", LEASE_KEYS, start);
    double longest = 0;
    start = processor();
    while (store_lease_find(store, id) != NULL) {
        double part = processor();
        if (store_lease_revoke(store, id, &deleted) != ERR_OK || deleted == 0) abort();
        part = processor() - part;
        if (part > longest) longest = part;
    }
    report("revoke of 100,000 keys, each", LEASE_KEYS, start);
    report_step("  longest part", longest);
}

int main(int argc, char **argv)
{
    uint64_t keys = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000000;
    if (keys < LEASE_KEYS) {
        fprintf(stderr, "usage: bench_txn [keys], at least %u\n", LEASE_KEYS);
        return 2;
    }
    memset(value, 'v', sizeof value);
    printf("%" PRIu64 " keys of %u bytes, values of %u bytes\n", keys, KEY_BYTES, VALUE_BYTES);
    uint8_t key[KEY_BYTES];
    struct store *store = store_new();
    for (uint64_t i = 0; i < keys; i++) {
        store_begin(store);
        store_put(store, key_of(i, key), bytes_of(value, VALUE_BYTES), 0, NULL);
        store_end(store);
    }
    transactions(store, keys);
    grant(store);
    snapshot(store);
    revoke(store);
    store_free(store);
    return 0;
}
