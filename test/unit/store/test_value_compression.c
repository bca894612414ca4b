#include "store/value_compression.h"

#include <stdio.h>

#include "../quick.h"
#include "../unit.h"
#include "base/random.h"
#include "base/work.h"
#include "store/store_internal.h"
#include "store/store_snapshot.h"
#include "test/sim/checks/sim_check_store.h"

#define TEXT(text) bytes_of_string(text)
#define OBJECT_BYTES 10000u

/* Returns text that doesn't compress by itself. Values of one family differ in a few bytes, which `variant` chooses.
   The view is valid until the next call. */
static struct bytes object(uint64_t family, uint64_t variant, size_t size)
{
    static uint8_t value[2 * VALUE_BASE_BYTES_MAX];
    for (size_t i = 0; i < size; i++) value[i] = (uint8_t)('0' + random_mix(family << 32 | i) % 64);
    for (uint64_t i = 0; i < 4 && size > 0; i++) value[random_mix(variant << 8 | i) % size] = '~';
    return bytes_of(value, size);
}

static void put(struct store *store, const char *key, struct bytes value)
{
    store_begin(store);
    store_put(store, TEXT(key), value, 0, NULL);
    store_end(store);
}

static const struct store_record *get(const struct store *store, const char *key)
{
    const struct store_record *record;
    assert_int_equal(store_get(store, TEXT(key), 0, &record), ERR_OK);
    return record;
}

static void compact_all(struct store *store)
{
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, 100)) continue;
}

static struct store *uncompressed_store(void)
{
    struct store *store = store_new();
    store_set_compression(store, false);
    return store;
}

/* Loads a snapshot of `from` into the empty store `to`, chunk by chunk. Returns the size of the snapshot. */
static size_t transfer_values(struct store *from, struct store *to, size_t chunk_bytes, struct bytes value_prefix)
{
    struct store_snapshot_writer writer;
    store_snapshot_begin(from, &writer);
    struct store_loader *loader = store_loader_new(to, writer.revision, writer.compacted_revision);
    store_loader_restrict_values(loader, value_prefix);
    size_t size = 0;
    while (!writer.done) {
        struct buffer chunk = {0};
        store_snapshot_next(from, &writer, chunk_bytes, &chunk);
        assert_int_equal(store_loader_feed(loader, buffer_bytes(&chunk)), ERR_OK);
        size += chunk.size;
        buffer_free(&chunk);
    }
    store_snapshot_end(from, &writer);
    assert_int_equal(store_loader_finish(loader), ERR_OK);
    store_verify(to);
    return size;
}

static size_t transfer(struct store *from, struct store *to, size_t chunk_bytes)
{
    return transfer_values(from, to, chunk_bytes, bytes_of(NULL, 0));
}

static uint64_t digest_of(const struct store *store)
{
    struct buffer next = {0};
    uint64_t digest = store_digest(store, &next, UINT32_MAX, UINT64_MAX);
    buffer_free(&next);
    return digest;
}

/* Compares every change in the histories, and the sizes that clients see. `plain` must not compress. */
static void assert_same_for_clients(const struct store *store, const struct store *plain)
{
    assert_int_equal(digest_of(store), digest_of(plain));
    assert_int_equal(store_live_bytes(store), store_live_bytes(plain));
    assert_int_equal(store_history_bytes(store), store_history_bytes(plain));
    uint64_t position = 0, plain_position = 0;
    const struct store_record *record, *expected;
    struct buffer scratch = {0};
    while (store_history_next(plain, 0, &plain_position, &expected, 1) == 1) {
        assert_int_equal(store_history_next(store, 0, &position, &record, 1), 1);
        assert_true(bytes_equal(store_record_value(record, &scratch), store_record_value(expected, NULL)));
    }
    buffer_free(&scratch);
}

static void put_pods(struct store *store, unsigned pods, unsigned versions)
{
    for (unsigned version = 0; version < versions; version++) {
        for (unsigned pod = 0; pod < pods; pod++) {
            char key[32];
            snprintf(key, sizeof key, "/pods/%04u", pod);
            put(store, key, object(pod / 20, pod * versions + version, OBJECT_BYTES));
        }
    }
}

/* Pods 20 to 39 share a base, so the item that contains it isn't among those whose values are kept. */
TEST(a_restricted_load_has_all_versions_but_only_some_values)
{
    struct store *store = store_new();
    put_pods(store, 60, 2);
    struct buffer scratch = {0}, expected_scratch = {0};
    for (size_t chunk_bytes = 1; chunk_bytes <= 1 << 18; chunk_bytes *= 4) {
        struct store *loaded = store_new();
        transfer_values(store, loaded, chunk_bytes, TEXT("/pods/003"));

        uint64_t position = 0, loaded_position = 0;
        for (const struct store_record *expected, *record;
             store_history_next(store, 0, &position, &expected, 1) == 1;) {
            assert_int_equal(store_history_next(loaded, 0, &loaded_position, &record, 1), 1);
            assert_true(bytes_equal(store_record_key(record), store_record_key(expected)));
            bool is_kept = bytes_has_prefix(store_record_key(record), TEXT("/pods/003"));
            struct bytes value = is_kept ? store_record_value(expected, &expected_scratch) : TEXT("");
            assert_true(bytes_equal(store_record_value(record, &scratch), value));
        }
        store_free(loaded);
    }
    buffer_free(&scratch);
    buffer_free(&expected_scratch);
    store_free(store);
}

TEST(similar_values_are_kept_once)
{
    struct store *store = store_new(), *plain = uncompressed_store();
    uint64_t begun = work_done();
    put_pods(store, 100, 3);
    uint64_t middle = work_done();
    put_pods(plain, 100, 3);
    assert_int_equal(middle - begun, work_done() - middle);

    assert_same_for_clients(store, plain);
    assert_int_equal(store_logical_bytes(store), store_logical_bytes(plain));
    assert_int_equal(store_memory_bytes(plain), store_logical_bytes(plain));
    assert_in_range(store_memory_bytes(store), 5 * OBJECT_BYTES, store_logical_bytes(store) / 10);
    store_verify(store);
    store_free(store);
    store_free(plain);
}

static void put_pod(struct store *store, unsigned pod, struct bytes value)
{
    char key[32];
    snprintf(key, sizeof key, "/pods/%04u", pod);
    put(store, key, value);
}

TEST(keys_that_change_alike_share_their_next_base)
{
    struct store *store = store_new();
    for (unsigned pod = 0; pod < 20; pod++) put_pod(store, pod, object(1, pod, OBJECT_BYTES));

    /* These keys are too far apart to find each other as neighbors. */
    for (unsigned pod = 0; pod < 20; pod += 5) put_pod(store, pod, object(2, pod, OBJECT_BYTES));
    assert_ptr_not_equal(store_record_base(get(store, "/pods/0000")), store_record_base(get(store, "/pods/0001")));
    assert_ptr_equal(store_record_base(get(store, "/pods/0000")), store_record_base(get(store, "/pods/0015")));

    /* A successor may be freed first, be replaced, and outlive its predecessor. */
    for (unsigned pod = 0; pod < 20; pod += 5) put_pod(store, pod, TEXT("small"));
    compact_all(store);
    assert_null(store_record_base(get(store, "/pods/0001"))->successor);
    for (unsigned pod = 1; pod < 20; pod++) put_pod(store, pod, object(3 + pod, pod, OBJECT_BYTES));
    compact_all(store);
    assert_null(store_record_base(get(store, "/pods/0019"))->predecessor);
    store_verify(store);
    store_free(store);
}

TEST(dissimilar_values_are_rarely_tried_and_similar_ones_soon_again)
{
    struct store *store = store_new();
    for (unsigned pod = 0; pod < 1000; pod++) put_pod(store, pod, object(pod, 0, OBJECT_BYTES));
    /* Each try indexes one base. */
    assert_in_range(store->compressor.dictionary_number, 2 * VALUE_MISSES_TOLERATED, 300);

    unsigned base_count = 0;
    for (unsigned pod = 1000; pod < 1200; pod++) {
        uint64_t before_bytes = store_memory_bytes(store);
        put_pod(store, pod, object(1000, pod, OBJECT_BYTES));
        if (store_memory_bytes(store) - before_bytes >= OBJECT_BYTES) base_count++;
    }
    assert_in_range(base_count, 1, 1 + VALUE_SKIPS_MAX + 1);
    store_verify(store);
    store_free(store);
}

TEST(a_base_that_fits_roughly_is_replaced_once_it_is_amortized)
{
    static uint8_t value[OBJECT_BYTES];
    struct store *store = store_new();
    put_pod(store, 0, object(1, 0, OBJECT_BYTES));
    const size_t changed_bytes = OBJECT_BYTES / 7;
    memcpy(value, object(1, 0, OBJECT_BYTES).data, OBJECT_BYTES);
    memcpy(value, object(2, 0, changed_bytes).data, changed_bytes);
    for (unsigned pod = 1; pod < 200; pod++) put_pod(store, pod, bytes_of(value, sizeof value));

    assert_ptr_equal(store_record_base(get(store, "/pods/0000")), store_record_base(get(store, "/pods/0010")));
    assert_in_range(store_memory_bytes(store), 2 * OBJECT_BYTES, 200 * changed_bytes / 2);
    store_free(store);
}

TEST(small_random_and_huge_values_stay_as_they_are)
{
    static uint8_t noise[OBJECT_BYTES], zeros[VALUE_COMPRESSED_MAX + 1];
    for (size_t i = 0; i < sizeof noise; i++) noise[i] = (uint8_t)random_mix(i);
    struct store *store = store_new();
    put(store, "/small", bytes_of(zeros, VALUE_COMPRESSED_MIN - 1));
    put(store, "/random", bytes_of(noise, sizeof noise));
    put(store, "/long text", object(1, 1, VALUE_BASE_BYTES_MAX + 1));
    put(store, "/huge", bytes_of(zeros, sizeof zeros));
    assert_int_equal(store_memory_bytes(store), store_logical_bytes(store));

    put(store, "/large", bytes_of(zeros, VALUE_COMPRESSED_MAX));
    assert_null(store_record_base(get(store, "/large")));
    assert_true(store_memory_bytes(store) < store_logical_bytes(store) - VALUE_COMPRESSED_MAX / 2);
    assert_int_equal(store_record_compare_value(get(store, "/large"), bytes_of(zeros, VALUE_COMPRESSED_MAX)), 0);
    store_free(store);
}

TEST(a_long_value_is_tried_if_any_part_of_it_shrinks)
{
    static uint8_t value[1000000];
    const size_t part_bytes = sizeof value / 10;
    for (size_t offset = 0; offset < sizeof value; offset += part_bytes)
        memcpy(value + offset, object(offset, 0, part_bytes).data, part_bytes);
    assert_false(value_may_compress(bytes_of(value, sizeof value)));

    for (size_t offset = 0; offset < sizeof value; offset += part_bytes) {
        memset(value + offset, ' ', part_bytes);
        assert_true(value_may_compress(bytes_of(value, sizeof value)));
        memcpy(value + offset, object(offset, 0, part_bytes).data, part_bytes);
    }
}

TEST(a_base_is_not_shared_across_parent_prefixes)
{
    const char *keys[] = {"/a/secret", "/a/secret/below", "/a0", "/b/guess", "alice", "bob"};
    struct store *store = store_new(), *loaded = store_new();
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) put(store, keys[i], object(1, 1, OBJECT_BYTES));
    transfer(store, loaded, 1);
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        assert_int_equal(store_record_base(get(store, keys[i]))->refs, 1);
        assert_int_equal(store_record_base(get(loaded, keys[i]))->refs, 1);
    }

    put(store, "/a/other", object(1, 2, OBJECT_BYTES));
    assert_ptr_equal(store_record_base(get(store, "/a/other")), store_record_base(get(store, "/a/secret")));
    put(store, "bob", object(1, 2, OBJECT_BYTES));
    assert_int_equal(store_record_base(get(store, "bob"))->refs, 2);
    store_free(store);
    store_free(loaded);
}

TEST(a_base_lives_as_long_as_a_record_uses_it)
{
    struct store *store = store_new();
    put(store, "/pods/a", object(1, 1, OBJECT_BYTES));
    put(store, "/pods/a", object(1, 2, OBJECT_BYTES));
    compact_all(store);
    assert_true(store_memory_bytes(store) > store_logical_bytes(store));
    struct store_record *held = store_record_ref((struct store_record *)(uintptr_t)get(store, "/pods/a"));

    put(store, "/pods/a", TEXT("small"));
    compact_all(store);
    assert_int_equal(store_memory_bytes(store), store_logical_bytes(store));
    store_free(store);
    assert_int_equal(store_record_compare_value(held, object(1, 2, OBJECT_BYTES)), 0);
    store_record_unref(held);
}

TEST(a_small_value_does_not_retain_a_large_base)
{
    struct store *store = store_new();
    put(store, "/a", object(1, 1, OBJECT_BYTES));
    put(store, "/a", object(1, 1, OBJECT_BYTES / 3));
    assert_int_equal(store_record_base(get(store, "/a"))->size, OBJECT_BYTES / 3);
    store_free(store);
}

static int sign(int order)
{
    return (order > 0) - (order < 0);
}

TEST(values_compare_as_their_bytes_do)
{
    const size_t sizes[] = {0, 255, 256, 257, 1023, 1024, 1025, 4095, 4096, 4097, 6000};
    struct store *store = store_new(), *plain = uncompressed_store();
    char keys[2 * ARRAY_COUNT(sizes)][16];
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        /* Each value is a prefix of the longer ones, except that every second one differs in its last byte. */
        struct buffer value = {0};
        buffer_append(&value, object(1, 1, OBJECT_BYTES).data, sizes[i / 2]);
        if (i % 2 == 1 && value.size > 0) value.data[value.size - 1] ^= 1;
        snprintf(keys[i], sizeof keys[i], "/k/%02zu", i);
        put(store, keys[i], object(1, 1, 6000));
        put(store, keys[i], buffer_bytes(&value));
        put(plain, keys[i], buffer_bytes(&value));
        buffer_free(&value);
    }

    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(keys); j++) {
            struct bytes right = store_record_value(get(plain, keys[j]), NULL);
            int expected = sign(bytes_compare(store_record_value(get(plain, keys[i]), NULL), right));
            const struct store_record *a = get(store, keys[i]), *b = get(store, keys[j]);
            const struct store_record *plain_a = get(plain, keys[i]), *plain_b = get(plain, keys[j]);
            uint64_t begun = work_done();
            assert_int_equal(sign(store_record_compare_values(a, b)), expected);
            uint64_t middle = work_done();
            assert_int_equal(sign(store_record_compare_values(plain_a, plain_b)), expected);
            assert_int_equal(middle - begun, work_done() - middle);
            assert_int_equal(sign(store_record_compare_value(get(store, keys[i]), right)), expected);
        }
    }
    store_free(store);
    store_free(plain);
}

TEST(members_with_any_setting_load_each_others_snapshots)
{
    struct store *store = store_new(), *plain = uncompressed_store(), *again = store_new();
    put_pods(store, 100, 3);

    assert_true(transfer(store, plain, 256 * 1024) < store_logical_bytes(store) / 10);
    assert_int_equal(store_memory_bytes(plain), store_logical_bytes(plain));
    assert_same_for_clients(store, plain);

    assert_true(transfer(plain, again, 256 * 1024) > 300 * OBJECT_BYTES);
    assert_true(store_memory_bytes(again) < store_logical_bytes(again) / 10);
    assert_same_for_clients(again, plain);
    store_free(store);
    store_free(plain);
    store_free(again);
}

TEST(restarts_do_not_multiply_bases)
{
    struct store *store = store_new();
    put_pods(store, 100, 2);
    uint64_t saved_bytes = store_logical_bytes(store) - store_memory_bytes(store);
    for (size_t chunk_bytes = 1; chunk_bytes < 100000; chunk_bytes *= 23) {
        struct store *loaded = store_new();
        transfer(store, loaded, chunk_bytes);
        store_free(store);
        store = loaded;
        assert_int_equal(store_logical_bytes(store) - store_memory_bytes(store), saved_bytes);
    }
    store_free(store);
}

TEST(a_chunk_may_have_more_bases_than_slots)
{
    struct store *store = store_new(), *loaded = store_new();
    for (unsigned version = 0; version < 3 * SNAPSHOT_BASE_SLOTS; version++) {
        put(store, "/pods/a", object(version, 0, VALUE_COMPRESSED_MIN));
        put(store, "/pods/b", object(version, 1, VALUE_COMPRESSED_MIN));
    }
    transfer(store, loaded, 1024 * 1024);

    struct store *plain = uncompressed_store();
    transfer(store, plain, 1);
    assert_same_for_clients(loaded, plain);
    assert_int_equal(store_logical_bytes(loaded) - store_memory_bytes(loaded),
                     store_logical_bytes(store) - store_memory_bytes(store));
    store_free(store);
    store_free(loaded);
    store_free(plain);
}

static bool items_are_valid(struct bytes payload)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    for (struct snapshot_item item; snapshot_item_next(&reader, &item);) continue;
    return snapshot_item_reader_close(&reader);
}

static bool value_is_valid(struct compressed_value value, unsigned copies)
{
    struct snapshot_item item = {.key = TEXT("k"), .version = 1, .is_compressed = true, .compressed = value};
    struct snapshot_written_bases bases = {0};
    struct buffer chunk = {0};
    for (unsigned i = 0; i < copies; i++) snapshot_item_append_compressed(&chunk, &bases, &item);
    bool is_valid = items_are_valid(buffer_bytes(&chunk));
    buffer_free(&chunk);
    return is_valid;
}

TEST(a_hostile_block_is_an_error)
{
    struct store *store = store_new();
    put(store, "/a", object(1, 1, OBJECT_BYTES));
    put(store, "/a", object(1, 2, OBJECT_BYTES));
    const struct compressed_value good = store_record_compressed_value(get(store, "/a"));
    struct bytes none = bytes_of(NULL, 0), cut = bytes_of(good.block.data, good.block.size - 1);
    assert_true(value_is_valid(good, 1));

    assert_false(value_is_valid((struct compressed_value){good.size + 1, good.base, good.block}, 1));
    assert_false(value_is_valid((struct compressed_value){good.size - 1, good.base, good.block}, 1));
    assert_false(value_is_valid((struct compressed_value){UINT32_MAX, good.base, good.block}, 1));
    assert_false(value_is_valid((struct compressed_value){good.size, good.base, cut}, 1));
    assert_false(value_is_valid((struct compressed_value){good.size, none, good.block}, 1));
    assert_false(value_is_valid((struct compressed_value){good.size, bytes_of(good.base.data, 10), good.block}, 1));
    assert_false(value_is_valid((struct compressed_value){good.size + 1, good.base, none}, 1));
    assert_false(value_is_valid((struct compressed_value){0, none, none}, 1));

    /* One literal, a match of 20 bytes at offset 1 or 0, and 12 literals. */
    assert_true(value_is_valid((struct compressed_value){33, none, bytes_of("\x1fz\1\0\1\xc0twelve bytes", 18)}, 1));
    assert_false(value_is_valid((struct compressed_value){33, none, bytes_of("\x1fz\0\0\1\xc0twelve bytes", 18)}, 1));

    /* A small chunk can't make its reader decompress without limit. */
    assert_true(value_is_valid(good, SNAPSHOT_DECOMPRESSED_BYTES_MAX / OBJECT_BYTES));
    assert_false(value_is_valid(good, SNAPSHOT_DECOMPRESSED_BYTES_MAX / OBJECT_BYTES + 1));
    store_free(store);
}

/* `restore` copies items from chunk to chunk. This input keeps all slots in use, and replaces only the last one. */
TEST(copying_items_does_not_enlarge_a_chunk)
{
    static const uint8_t base[2 * SNAPSHOT_BASE_SLOTS + 1000];
    struct buffer input = {0}, output = {0};
    struct snapshot_written_bases input_bases = {0}, output_bases = {0};
    for (unsigned round = 0; round < SNAPSHOT_BASE_SLOTS; round++) {
        for (uint8_t slot = 1; slot < SNAPSHOT_BASE_SLOTS; slot++) {
            struct bytes content = bytes_of(base + slot + (slot == SNAPSHOT_BASE_SLOTS - 1 ? round : 0), 1000);
            struct snapshot_item item = {.key = TEXT("k"),
                                         .version = 1,
                                         .is_compressed = true,
                                         .compressed = {.size = 1000, .base = content},
                                         .base_slot = slot};
            snapshot_item_append_compressed(&input, &input_bases, &item);
        }
    }
    assert_true(input.size < SNAPSHOT_BASE_SLOTS * SNAPSHOT_BASE_SLOTS * 100);

    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, buffer_bytes(&input));
    for (struct snapshot_item item; snapshot_item_next(&reader, &item);)
        snapshot_item_append_compressed(&output, &output_bases, &item);
    assert_true(snapshot_item_reader_close(&reader));
    assert_true(bytes_equal(buffer_bytes(&output), buffer_bytes(&input)));
    buffer_free(&input);
    buffer_free(&output);
}

TEST(the_writer_stays_within_the_readers_limit)
{
    static uint8_t zeros[VALUE_COMPRESSED_MAX];
    struct store *store = store_new(), *loaded = store_new();
    for (int i = 0; i < 6; i++) put(store, "/a", bytes_of(zeros, sizeof zeros));
    assert_true(transfer(store, loaded, 256 * 1024) < 256 * 1024);
    assert_int_equal(digest_of(loaded), digest_of(store));
    store_free(store);
    store_free(loaded);
}

/* A snapshot is loaded without decompressing it, and reading a block that LZ4 rejects would abort the process. */
TEST(a_well_formed_block_decompresses)
{
    static uint8_t out[2 * OBJECT_BYTES];
    struct value_compressor compressor = {0};
    struct value_base *base = value_base_new(object(1, 0, VALUE_COMPRESSED_MIN));
    base->refs++;
    struct buffer block = {0};
    unsigned accepted_count = 0;
    for (uint64_t seed = 0; seed < 200000; seed += quick_step(7)) {
        assert_true(value_compress(&compressor, object(1, 1 + seed % 500, VALUE_COMPRESSED_MIN), base, &block));
        struct compressed_value value = {VALUE_COMPRESSED_MIN, value_base_bytes(base), buffer_bytes(&block)};
        assert_true(value_is_well_formed(&value));

        uint64_t random = random_mix(seed);
        if (random & 1) block.data[(random >> 8) % block.size] = (uint8_t)(random >> 24);
        if (random & 2) { /* gives the block another end */
            size_t count = (random >> 32) % 8;
            value.block.size -= (random >> 36) % 10;
            block.data[value.block.size - count - 1] = (uint8_t)(count << 4);
        }
        for (value.size -= 16; value.size < VALUE_COMPRESSED_MIN + 16; value.size++) {
            if (!value_is_well_formed(&value)) continue;
            accepted_count++;
            assert_true(value_decompress(&value, out, value.size));
            assert_true(value_decompress(&value, out, 1 + (random >> 40) % value.size));
        }
    }
    assert_true(accepted_count > 1000);
    buffer_free(&block);
    value_base_unref(base);
    value_compressor_free(&compressor);
}

/* ---- backups ---- */

/* Like transfer, for a backup. Checks that each base in it is the value of the item that contains it. */
static size_t transfer_backup(struct store *from, struct store *to, size_t chunk_bytes)
{
    struct store_snapshot_writer writer;
    store_snapshot_begin(from, &writer);
    writer.is_backup = true;
    struct store_loader *loader = store_loader_new(to, writer.revision, writer.compacted_revision);
    size_t size = 0;
    while (!writer.done) {
        struct buffer chunk = {0};
        store_snapshot_next(from, &writer, chunk_bytes, &chunk);
        struct snapshot_item_reader reader;
        snapshot_item_reader_open(&reader, buffer_bytes(&chunk));
        for (struct snapshot_item item; snapshot_item_next(&reader, &item);)
            assert_true(!item.contains_base || bytes_equal(item.compressed.base, item.value));
        assert_true(snapshot_item_reader_close(&reader));

        assert_int_equal(store_loader_feed(loader, buffer_bytes(&chunk)), ERR_OK);
        size += chunk.size;
        buffer_free(&chunk);
    }
    store_snapshot_end(from, &writer);
    assert_int_equal(store_loader_finish(loader), ERR_OK);
    store_verify(to);
    return size;
}

TEST(a_backup_has_no_compacted_base_and_stays_small)
{
    struct store *store = store_new(), *plain = uncompressed_store(), *restored = store_new(), *copy = store_new();
    struct store *const both[] = {store, plain};
    for (size_t i = 0; i < ARRAY_COUNT(both); i++) {
        put_pods(both[i], 100, 3);
        compact_all(both[i]);
    }

    size_t backup_bytes = transfer_backup(store, restored, 1 << 18);
    assert_same_for_clients(restored, plain);
    assert_in_range(backup_bytes, 5 * OBJECT_BYTES, transfer(store, copy, 1 << 18) * 5 / 4);
    store_free(store);
    store_free(plain);
    store_free(restored);
    store_free(copy);
}

/* There are more bases than slots, and values so unlike in size that they can't share a base without their old one. */
TEST(a_backup_of_any_values_loads_the_same)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct store *store = store_new(), *plain = uncompressed_store(), *restored = store_new();
        for (uint64_t i = 0; i < 1200; i++) {
            uint64_t draw = random_mix(seed << 32 | i);
            unsigned pod = (unsigned)(draw % 300);
            struct bytes value = object(pod / 3, i, i < 300 ? 2400 : 1200 + (draw >> 32) % 1700);
            put_pod(store, pod, value);
            put_pod(plain, pod, value);
            if (i != 200 * seed - 1) continue;
            compact_all(store);
            compact_all(plain);
        }

        transfer_backup(store, restored, seed % 2 == 0 ? 5000 : 1 << 20);
        assert_same_for_clients(restored, plain);
        store_free(store);
        store_free(plain);
        store_free(restored);
    }
}
