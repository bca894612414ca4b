#include "store/prefix_usage.h"

#include <stdio.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/work.h"

static void put_bytes(struct store *store, struct bytes key, size_t value_bytes)
{
    static const uint8_t zeros[1000];
    store_begin(store);
    store_put(store, key, bytes_of(zeros, value_bytes), 0, NULL);
    store_end(store);
}

static void put(struct store *store, const char *key, size_t value_bytes)
{
    put_bytes(store, bytes_of_string(key), value_bytes);
}

static void delete_range(struct store *store, const char *key, const char *end)
{
    store_begin(store);
    store_delete_range(store, bytes_of_string(key), bytes_of_string(end));
    store_end(store);
}

static struct usage_scan scan_of(const char *prefix, const char *separator, uint32_t limit)
{
    struct usage_scan scan = {.limit = limit};
    buffer_append_string(&scan.prefix, prefix);
    buffer_append_string(&scan.separator, separator);
    return scan;
}

/* Returns the number of steps. Checks that each is small, as is the scan's memory. */
static unsigned finish(struct usage_scan *scan, const struct store *store)
{
    uint64_t before_bytes = mem_used_bytes();
    for (unsigned slices = 1;; slices++) {
        uint64_t begun = work_done();
        bool is_done = usage_scan_step(scan, store);
        assert_true(work_done() - begun < 2 * WORK_STEP_MAX);
        assert_true(mem_used_bytes() < before_bytes + 2 * USAGE_NAMES_BYTES_MAX);
        if (is_done) return slices;
    }
}

/* Each item is "name keys bytes history_bytes changes;". Frees the scan. */
static void assert_largest(struct usage_scan *scan, const char *expected)
{
    struct buffer text = {0};
    for (uint32_t i = 0; i < scan->largest_count; i++) {
        const struct usage_item *item = &scan->largest[i];
        buffer_append(&text, item->name.data, item->name.size);
        buffer_append_format(&text, " %d %d %d %d;", (int)item->usage.keys, (int)item->usage.bytes,
                             (int)item->usage.history_bytes, (int)item->usage.changes);
    }
    buffer_append_byte(&text, 0);
    assert_string_equal((const char *)text.data, expected);
    buffer_free(&text);
    usage_scan_free(scan);
}

static void assert_scan(const struct store *store, const char *prefix, const char *separator, const char *expected)
{
    struct usage_scan scan = scan_of(prefix, separator, 10);
    scan.since = 5;
    finish(&scan, store);
    assert_largest(&scan, expected);
}

TEST(prefixes_keys_and_their_history)
{
    struct store *store = store_new();
    assert_scan(store, "", "/", "");
    put(store, "a", 9);
    put(store, "a/1", 7);
    put(store, "a/b/2", 15);
    put(store, "c/1", 97);
    assert_int_equal(store_current_revision(store), 5);
    put(store, "a/1", 17);
    put(store, "ab", 8);
    delete_range(store, "c/", "c0");
    assert_scan(store, "", "/", "c/ 0 0 103 1;a/ 2 40 10 1;a 1 10 0 0;ab 1 10 0 1;");
    assert_scan(store, "a/", "/", "a/1 1 20 10 1;a/b/ 1 20 0 0;");
    assert_scan(store, "a", "/b", "a/1 1 20 10 1;a/b 1 20 0 0;a 1 10 0 0;ab 1 10 0 1;");
    assert_scan(store, "a/b", "", "a/b/2 1 20 0 0;");
    assert_scan(store, "b", "/", "");
    /* Compacted versions don't count, also before they are freed. */
    store_compact(store, store_current_revision(store));
    assert_scan(store, "", "/", "a/ 2 40 0 0;a 1 10 0 0;ab 1 10 0 0;");
    store_free(store);
}

TEST(many_prefixes_take_many_steps_and_little_memory)
{
    struct store *store = store_new();
    char key[32];
    for (unsigned i = 0; i < 60000; i++) {
        snprintf(key, sizeof key, "%05u/k", i);
        put(store, key, i == 7 ? 93 : i == 59999 ? 193 : i / 1000);
    }
    delete_range(store, "3", "4"); /* entire leaves, whose tombstones are created lazily */
    struct usage_scan scan = scan_of("", "/", 3);
    assert_true(finish(&scan, store) > 5);
    assert_int_equal(scan.item_count, 60000);
    assert_int_equal(scan.total.keys, store_key_count(store));
    assert_int_equal(scan.total.bytes, store_live_bytes(store));
    assert_int_equal(scan.total.history_bytes + 20000 * STORE_RECORD_COST_BYTES, store_history_bytes(store));
    assert_int_equal(scan.total.changes, 70000);
    assert_largest(&scan, "59999/ 1 200 0 1;00007/ 1 100 0 1;59000/ 1 66 0 1;");
    store_free(store);
}

TEST(one_key_with_many_versions_takes_many_steps)
{
    struct store *store = store_new();
    for (unsigned i = 0; i < 50000; i++) put(store, "hot", 7);
    put(store, "last", 6);
    struct usage_scan scan = scan_of("", "/", 3);
    assert_false(usage_scan_step(&scan, store));
    put(store, "hot", 100); /* too late for this scan */
    assert_true(finish(&scan, store) > 2);
    assert_largest(&scan, "hot 1 10 499990 50000;last 1 10 0 1;");

    /* The key and its history are removed while the scan is visiting its versions. */
    scan = scan_of("", "/", 3);
    assert_false(usage_scan_step(&scan, store));
    delete_range(store, "hot", "i");
    put(store, "last", 6);
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, 1000)) continue;
    assert_int_equal(finish(&scan, store), 1);
    assert_int_equal(scan.total.keys, 2);
    usage_scan_free(&scan);
    store_free(store);
}

TEST(long_names_shorten_the_list_at_its_end)
{
    static uint8_t key[STORE_KEY_BYTES_MAX];
    struct store *store = store_new();
    for (key[0] = 1; key[0] <= 20; key[0]++) put_bytes(store, bytes_of(key, sizeof key), key[0]);
    put(store, "small", 1);
    struct usage_scan scan = scan_of("", "/", 1000);
    finish(&scan, store);
    assert_int_equal(scan.item_count, 21);
    assert_int_equal(scan.largest_count, USAGE_NAMES_BYTES_MAX / sizeof key);
    for (uint32_t i = 0; i < scan.largest_count; i++) assert_int_equal(scan.largest[i].name.data[0], 20 - i);
    usage_scan_free(&scan);
    store_free(store);
}
