#include "store/store.h"
#include "store/store_snapshot.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/work.h"
#include "store/store_leases.h"
#include "test/sim/checks/sim_check_store.h"

#define TEXT(text) bytes_of_string(text)

static store_revision put(struct store *store, const char *key, const char *value)
{
    store_begin(store);
    store_put(store, TEXT(key), TEXT(value), 0, NULL);
    return store_end(store);
}

static store_revision delete_key(struct store *store, const char *key)
{
    store_begin(store);
    store_delete(store, TEXT(key), NULL);
    return store_end(store);
}

static void assert_value(const struct store *store, const char *key, store_revision revision, const char *value)
{
    const struct store_record *record = NULL;
    enum error error = store_get(store, TEXT(key), revision, &record);
    if (!value) {
        assert_int_equal(error, ERR_NOT_FOUND);
        return;
    }
    assert_int_equal(error, ERR_OK);
    assert_true(bytes_equal(store_record_key(record), TEXT(key)));
    assert_int_equal(store_record_compare_value(record, TEXT(value)), 0);
}

static void compact_all(struct store *store, store_revision revision)
{
    assert_int_equal(store_compact(store, revision), ERR_OK);
    while (store_compact_step(store, 3)) store_verify(store);
    store_verify(store);
}

static void compact_all_in_large_steps(struct store *store)
{
    store_revision revision = store_current_revision(store);
    if (store_compacted_revision(store) < revision) assert_int_equal(store_compact(store, revision), ERR_OK);
    while (store_compact_step(store, 1000)) continue;
    store_verify(store);
}

static uint64_t record_bytes(const char *key, const char *value)
{
    return STORE_RECORD_COST_BYTES + strlen(key) + strlen(value);
}

/* ---- changes and reads ---- */

TEST(a_fresh_store_is_empty_at_revision_one)
{
    struct store *store = store_new();
    const struct store_record *record;
    assert_int_equal(store_current_revision(store), 1);
    assert_int_equal(store_compacted_revision(store), 0);
    assert_int_equal(store_key_count(store), 0);
    assert_int_equal(store_live_bytes(store), 0);
    assert_int_equal(store_history_bytes(store), 0);
    assert_int_equal(store_count(store, TEXT(""), TEXT("")), 0);
    assert_int_equal(store_get(store, TEXT("a"), 0, &record), ERR_NOT_FOUND);
    assert_int_equal(store_get(store, TEXT(""), 0, &record), ERR_NOT_FOUND);
    assert_int_equal(store_get(store, TEXT("a"), 1, &record), ERR_NOT_FOUND);
    assert_int_equal(store_get(store, TEXT("a"), 2, &record), ERR_FUTURE_REVISION);
    uint64_t position = 0;
    assert_int_equal(store_history_next(store, 0, &position, &record, 1), 0);
    assert_false(store_compact_step(store, 10));
    store_verify(store);
    store_free(store);
    store_free(NULL);
}

TEST(only_a_change_makes_a_revision)
{
    struct store *store = store_new();
    store_begin(store);
    assert_int_equal(store_end(store), 1);
    store_begin(store);
    const struct store_record *previous = (const struct store_record *)store;
    assert_false(store_delete(store, TEXT("a"), &previous));
    assert_null(previous);
    assert_int_equal(store_delete_range(store, TEXT(""), TEXT("")), 0);
    assert_int_equal(store_end(store), 1);
    assert_int_equal(put(store, "a", "1"), 2);
    assert_int_equal(delete_key(store, "b"), 2);
    assert_int_equal(delete_key(store, "a"), 3);
    assert_int_equal(delete_key(store, "a"), 3);
    store_free(store);
}

TEST(a_record_has_its_create_revision_and_version)
{
    struct store *store = store_new();
    put(store, "other", "");
    const struct store_record *record;
    const struct store_record *previous;
    store_begin(store);
    store_put(store, TEXT("k"), TEXT("one"), 7, &previous);
    assert_null(previous);
    store_end(store);
    assert_int_equal(store_get(store, TEXT("k"), 0, &record), ERR_OK);
    assert_int_equal(store_record_create_revision(record), 3);
    assert_int_equal(record->mod_revision, 3);
    assert_int_equal(store_record_version(record), 1);
    assert_int_equal(store_record_lease(record), 7);
    assert_int_equal(store_record_sub_revision(record), 0);

    store_begin(store);
    store_put(store, TEXT("k"), TEXT("two"), 0, &previous);
    assert_int_equal(store_record_compare_value(previous, TEXT("one")), 0);
    store_put(store, TEXT("k"), TEXT("three"), 8, &previous);
    assert_int_equal(store_record_compare_value(previous, TEXT("two")), 0);
    store_end(store);
    assert_int_equal(store_get(store, TEXT("k"), 4, &record), ERR_OK);
    assert_int_equal(store_record_compare_value(record, TEXT("three")), 0);
    assert_int_equal(store_record_create_revision(record), 3);
    assert_int_equal(record->mod_revision, 4);
    assert_int_equal(store_record_version(record), 3);
    assert_int_equal(store_record_lease(record), 8);
    assert_int_equal(store_record_sub_revision(record), 1);

    /* A deleted key starts again at version 1, also within one transaction. */
    store_begin(store);
    assert_true(store_delete(store, TEXT("k"), &previous));
    assert_int_equal(store_record_compare_value(previous, TEXT("three")), 0);
    assert_false(store_delete(store, TEXT("k"), &previous));
    assert_null(previous);
    store_put(store, TEXT("k"), TEXT("four"), 0, &previous);
    assert_null(previous);
    store_end(store);
    assert_int_equal(store_get(store, TEXT("k"), 0, &record), ERR_OK);
    assert_int_equal(store_record_create_revision(record), 5);
    assert_int_equal(store_record_version(record), 1);
    assert_int_equal(store_record_sub_revision(record), 1);
    assert_value(store, "k", 2, NULL);
    assert_value(store, "k", 3, "one");
    assert_value(store, "k", 4, "three");
    assert_value(store, "k", 5, "four");
    assert_value(store, "k", -1, "four");
    store_verify(store);
    store_free(store);
}

TEST(keys_and_values_may_have_any_length_in_the_limits)
{
    struct store *store = store_new();
    uint8_t *longest = mem_alloc_zero(STORE_KEY_BYTES_MAX);
    uint8_t *value = mem_alloc_zero(3u << 20);
    store_begin(store);
    store_put(store, bytes_of(longest, STORE_KEY_BYTES_MAX), bytes_of(value, 3u << 20), 0, NULL);
    store_put(store, bytes_of(longest, STORE_KEY_BYTES_MAX - 1), bytes_of(NULL, 0), 0, NULL);
    store_put(store, bytes_of("\0", 1), bytes_of(NULL, 0), 0, NULL);
    store_put(store, bytes_of("\0\0", 2), bytes_of("\0", 1), 0, NULL);
    store_end(store);
    assert_int_equal(store_key_count(store), 4);
    assert_int_equal(store_live_bytes(store), 2 * STORE_KEY_BYTES_MAX - 1 + (3u << 20) + 1 + 2 + 1);
    const struct store_record *record;
    assert_int_equal(store_get(store, bytes_of(longest, STORE_KEY_BYTES_MAX), 0, &record), ERR_OK);
    assert_int_equal(record->value_bytes, 3u << 20);
    assert_int_equal(store_get(store, bytes_of("\0", 1), 0, &record), ERR_OK);
    assert_int_equal(record->value_bytes, 0);
    assert_int_equal(store_get(store, bytes_of("\0\0\0", 3), 0, &record), ERR_NOT_FOUND);
    store_verify(store);
    store_free(store);
    mem_free(longest);
    mem_free(value);
}

/* A transaction may copy a key's value to the same key, or use the key bytes of a record. */
TEST(a_put_may_take_its_bytes_from_the_store)
{
    struct store *store = store_new();
    put(store, "k", "value");
    const struct store_record *record;
    assert_int_equal(store_get(store, TEXT("k"), 0, &record), ERR_OK);
    store_begin(store);
    store_put(store, store_record_key(record), store_record_value(record, NULL), 0, NULL);
    store_end(store);
    assert_value(store, "k", 0, "value");
    assert_value(store, "k", 2, "value");
    store_free(store);
}

TEST(ranges_follow_unsigned_key_order)
{
    struct store *store = store_new();
    static const char *const keys[] = {"a", "a\x01", "aa", "b", "b\x7f", "b\x80", "b\xff", "c"};
    store_begin(store);
    for (size_t i = ARRAY_COUNT(keys); i-- > 0;) store_put(store, TEXT(keys[i]), TEXT("v"), 0, NULL);
    store_end(store);
    static const struct {
        const char *key, *end;
        uint64_t count;
    } cases[] = {
        {"", "", 8},  {"a", "b", 3}, {"a", "a", 0},         {"b", "a", 0}, {"b", "c", 4},   {"b\x80", "", 3},
        {"c", "", 1}, {"d", "", 0},  {"b\x7f", "b\xff", 2}, {"", "a", 0},  {"a0", "b0", 2},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct bytes key = TEXT(cases[i].key);
        struct bytes end = TEXT(cases[i].end);
        assert_int_equal(store_count(store, key, end), cases[i].count);
        struct store_cursor cursor;
        store_cursor_open(&cursor, key, end, 0);
        const struct store_record *records[10];
        assert_int_equal(store_cursor_next(store, &cursor, records, 10), cases[i].count);
        assert_true(cursor.done);
        store_cursor_close(&cursor);
    }
    /* Keys are deleted in order. */
    store_begin(store);
    assert_int_equal(store_delete_range(store, TEXT("b"), TEXT("c")), 4);
    assert_int_equal(store_delete_range(store, TEXT("c"), TEXT("b")), 0);
    assert_int_equal(store_delete_range(store, TEXT("aa"), TEXT("")), 2);
    store_end(store);
    const struct store_record *records[10];
    uint64_t position = 0;
    assert_int_equal(store_history_next(store, 2, &position, records, 10), 6);
    static const char *const deleted[] = {"b", "b\x7f", "b\x80", "b\xff", "aa", "c"};
    for (uint32_t i = 0; i < 6; i++) {
        assert_true(store_record_is_tombstone(records[i]));
        assert_true(bytes_equal(store_record_key(records[i]), TEXT(deleted[i])));
        assert_int_equal(records[i]->mod_revision, 3);
        assert_int_equal(store_record_sub_revision(records[i]), i);
        assert_int_equal(store_record_create_revision(records[i]), 0);
        assert_int_equal(records[i]->value_bytes, 0);
    }
    assert_int_equal(store_key_count(store), 2);
    store_verify(store);
    store_free(store);
}

static struct store *store_with_numbers(int count)
{
    struct store *store = store_new();
    struct buffer key = {.data = NULL};
    store_begin(store);
    for (int i = 0; i < count; i++) {
        buffer_clear(&key);
        buffer_append_format(&key, "%06d", i);
        store_put(store, buffer_bytes(&key), TEXT("v"), 0, NULL);
    }
    store_end(store);
    buffer_free(&key);
    return store;
}

TEST(counts_are_right_across_many_leaves)
{
    struct store *store = store_with_numbers(20000);
    assert_int_equal(store_count(store, TEXT("005000"), TEXT("015000")), 10000);
    store_begin(store);
    assert_int_equal(store_delete_range(store, TEXT("004000"), TEXT("016001")), 12001);
    store_end(store);
    store_verify(store);
    assert_int_equal(store_count(store, TEXT("005000"), TEXT("015000")), 0);
    assert_int_equal(store_count(store, TEXT("003990"), TEXT("016011")), 20);
    assert_int_equal(store_count(store, TEXT("003990"), TEXT("")), 10 + 3999);
    assert_int_equal(store_key_count(store), 7999);
    assert_int_equal(store_compact(store, 3), ERR_OK);
    while (store_compact_step(store, 999)) store_verify(store);
    store_verify(store);
    assert_int_equal(store_count(store, TEXT("003990"), TEXT("016011")), 20);
    assert_int_equal(store_key_count(store), 7999);
    store_free(store);
}

TEST(deleted_long_keys_are_copied_only_when_they_are_read)
{
    enum { KEYS = 2000, KEY_BYTES = 4000 };
    char key[KEY_BYTES + 1];
    struct store *store = store_new();
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "%06u%0*d", (unsigned)i % 1000000, KEY_BYTES - 6, 0);
        put(store, key, "");
    }
    store_begin(store);
    assert_int_equal(store_delete_range(store, TEXT("0"), TEXT("1")), KEYS);
    store_end(store);
    uint64_t begun = work_done(), end = store_history_end(store, KEYS + 2);
    assert_int_equal(end - store_history_end(store, KEYS + 1), KEYS);
    assert_true(work_done() - begun < KEY_BYTES);
    assert_true(store_record_is_tombstone(store_history_before(store, end - KEYS / 2)));
    assert_true(work_done() - begun > 16 * KEY_BYTES); /* so a caller that counts its work stops in time */
    store_verify(store);
    store_free(store);
}

/* ---- cursors ---- */

TEST(a_cursor_visits_a_bounded_number_of_keys)
{
    struct store *store = store_with_numbers(100);
    store_begin(store);
    store_delete_range(store, TEXT("000010"), TEXT("000050"));
    store_end(store);
    put(store, "last", "v");
    const struct store_record *records[4];
    struct store_cursor cursor;
    store_cursor_open(&cursor, TEXT("000010"), TEXT("000052"), 3);
    /* The cursor passes 40 tombstones, at 16 per step, and then finds two live keys. */
    assert_int_equal(store_cursor_next(store, &cursor, records, 2), 0);
    assert_int_equal(store_cursor_next(store, &cursor, records, 2), 0);
    assert_false(cursor.done);
    assert_int_equal(store_cursor_next(store, &cursor, records, 2), 2);
    assert_true(cursor.done);
    assert_int_equal(store_cursor_next(store, &cursor, records, 2), 0);
    store_cursor_close(&cursor);
    store_free(store);
}

/* A cursor at the current revision doesn't visit each deleted key. Its limit counts only live keys. */
TEST(a_current_cursor_skips_deleted_keys)
{
    struct store *store = store_with_numbers(10000);
    store_begin(store);
    store_delete_range(store, TEXT("000010"), TEXT("009990"));
    for (int revision = 0; revision <= 3; revision += 3) { /* in the open transaction, and then at its revision */
        const struct store_record *records[2];
        struct store_cursor cursor;
        store_cursor_open(&cursor, TEXT("000010"), TEXT("009992"), revision);
        assert_int_equal(store_cursor_next(store, &cursor, records, 2), 2);
        assert_true(bytes_equal(store_record_key(records[0]), TEXT("009990")));
        assert_true(cursor.done);
        store_cursor_close(&cursor);
        /* Keys that the open transaction deletes still exist at the previous revision. */
        store_cursor_open(&cursor, TEXT("000010"), TEXT(""), 2);
        assert_int_equal(store_cursor_next(store, &cursor, records, 2), 2);
        assert_true(bytes_equal(store_record_key(records[0]), TEXT("000010")));
        store_cursor_close(&cursor);
        if (revision == 0) store_end(store);
    }
    store_begin(store);
    assert_int_equal(store_delete_range(store, TEXT(""), TEXT("")), 20);
    assert_int_equal(store_delete_range(store, TEXT(""), TEXT("")), 0);
    store_end(store);
    store_verify(store);
    store_free(store);
}

TEST(a_cursor_resumes_by_key)
{
    struct store *store = store_new();
    put(store, "a", "1");
    put(store, "c", "1");
    put(store, "e", "1");
    const struct store_record *records[4];
    struct store_cursor now;
    struct store_cursor then;
    store_cursor_open(&now, TEXT(""), TEXT(""), 0);
    store_cursor_open(&then, TEXT(""), TEXT(""), 4);
    uint32_t pin = store_pin(store, 4);
    assert_int_equal(store_cursor_next(store, &now, records, 1), 1);
    assert_int_equal(store_cursor_next(store, &then, records, 1), 1);
    /* The next key of both cursors is deleted, and keys before and after it are added. */
    delete_key(store, "c");
    put(store, "b", "2");
    put(store, "d", "2");
    put(store, "e", "2");
    assert_int_equal(store_compact(store, 8), ERR_OK);
    assert_false(store_compact_step(store, 100));
    assert_int_equal(store_cursor_next(store, &now, records, 4), 2);
    assert_true(bytes_equal(store_record_key(records[0]), TEXT("d")));
    assert_int_equal(store_record_compare_value(records[1], TEXT("2")), 0);
    assert_true(now.done);
    assert_int_equal(store_cursor_next(store, &then, records, 4), 2);
    assert_true(bytes_equal(store_record_key(records[0]), TEXT("c")));
    assert_int_equal(store_record_compare_value(records[1], TEXT("1")), 0);
    assert_true(then.done);
    store_cursor_close(&now);
    store_cursor_close(&then);
    store_unpin(store, pin);
    while (store_compact_step(store, 1)) continue;
    store_verify(store);
    assert_value(store, "c", 0, NULL);
    store_free(store);
}

/* ---- history and compaction ---- */

TEST(a_history_scan_resumes_after_changes_and_compaction)
{
    struct store *store = store_new();
    for (int i = 0; i < 600; i++) put(store, "k", i % 2 ? "odd" : "even"); /* these are revisions 2 to 601 */
    const struct store_record *records[100];
    uint64_t position = 0;
    uint64_t slow = 0;
    for (store_revision next = 302; next <= 601; next += 100) {
        assert_int_equal(store_history_next(store, 301, &position, records, 100), 100);
        for (int i = 0; i < 100; i++) assert_int_equal(records[i]->mod_revision, next + i);
    }
    assert_int_equal(store_history_next(store, 301, &position, records, 100), 0);
    assert_int_equal(store_history_next(store, 1, &slow, records, 10), 10);
    put(store, "l", "new");
    assert_int_equal(store_history_next(store, 301, &position, records, 100), 1);
    assert_int_equal(records[0]->mod_revision, 602);
    assert_int_equal(store_history_next(store, 301, &position, records, 0), 0);

    /* The scan starts after the compacted revision, both directly after the compaction and after its memory was
       freed. */
    assert_int_equal(store_compact(store, 500), ERR_OK);
    for (int i = 0; i < 2; i++) {
        uint64_t copy = slow;
        assert_int_equal(store_history_next(store, 1, &copy, records, 1), 1);
        assert_int_equal(records[0]->mod_revision, 501);
        copy = 0;
        assert_int_equal(store_history_next(store, 550, &copy, records, 100), 52);
        assert_int_equal(records[0]->mod_revision, 551);
        copy = 0;
        assert_int_equal(store_history_next(store, 602, &copy, records, 100), 0);
        while (store_compact_step(store, 7)) continue;
    }
    store_free(store);
}

TEST(compaction_is_seen_at_once)
{
    struct store *store = store_new();
    put(store, "a", "1");   /* 2 */
    put(store, "a", "2");   /* 3 */
    put(store, "b", "1");   /* 4 */
    delete_key(store, "a"); /* 5 */
    put(store, "b", "2");   /* 6 */
    assert_int_equal(store_compact(store, 0), ERR_COMPACTED);
    assert_int_equal(store_compact(store, 7), ERR_FUTURE_REVISION);
    assert_int_equal(store_compact(store, 3), ERR_OK);
    assert_int_equal(store_compact(store, 3), ERR_COMPACTED);
    assert_int_equal(store_compact(store, 2), ERR_COMPACTED);
    const struct store_record *record;
    for (int i = 0; i < 2; i++) {
        assert_int_equal(store_get(store, TEXT("a"), 2, &record), ERR_COMPACTED);
        assert_int_equal(store_get(store, TEXT("none"), 2, &record), ERR_COMPACTED);
        assert_value(store, "a", 3, "2");
        assert_value(store, "a", 4, "2");
        assert_value(store, "a", 5, NULL);
        assert_value(store, "b", 4, "1");
        assert_value(store, "b", 6, "2");
        while (store_compact_step(store, 1)) store_verify(store);
    }
    compact_all(store, 6);
    assert_value(store, "a", 6, NULL);
    assert_value(store, "b", 6, "2");
    assert_int_equal(store_history_bytes(store), 0);
    store_free(store);
}

TEST(history_bytes_follow_their_definition)
{
    struct store *store = store_new();
    put(store, "a", "12345"); /* 2 */
    assert_int_equal(store_history_bytes(store), 0);
    put(store, "a", "123"); /* 3 */
    uint64_t first = record_bytes("a", "12345");
    assert_int_equal(store_history_bytes(store), first);
    assert_int_equal(store_live_bytes(store), 4);
    delete_key(store, "a"); /* 4 */
    uint64_t second = record_bytes("a", "123") + record_bytes("a", "");
    assert_int_equal(store_history_bytes(store), first + second);
    assert_int_equal(store_live_bytes(store), 0);
    put(store, "a", "1"); /* 5: replaces a tombstone, which already counted as history */
    assert_int_equal(store_history_bytes(store), first + second);
    assert_int_equal(store_compact(store, 3), ERR_OK);
    assert_int_equal(store_history_bytes(store), second);
    assert_int_equal(store_compact(store, 4), ERR_OK);
    assert_int_equal(store_history_bytes(store), 0);
    while (store_compact_step(store, 1)) assert_int_equal(store_history_bytes(store), 0);
    store_free(store);
}

/* Compacts to each revision in turn, over several blocks of history. Memory is freed from time to time. */
TEST(history_bytes_are_right_at_each_compaction)
{
    enum { CHANGES = 1500 };
    for (int stride = 1; stride <= 700; stride = stride * 3 + 1) {
        struct store *store = store_new();
        static uint64_t costs[CHANGES];
        uint64_t total = 0;
        for (int i = 0; i < CHANGES; i++) {
            uint64_t before = store_history_bytes(store);
            if (i % 7 == 6) {
                delete_key(store, i % 2 ? "a" : "bb");
            } else {
                put(store, i % 2 ? "a" : "bb", &"0123456789"[i % 11]);
            }
            assert_int_equal(store_current_revision(store), i + 2);
            costs[i] = store_history_bytes(store) - before;
            total += costs[i];
        }
        int done = 0;
        for (int to = stride; to <= CHANGES; to += stride) {
            assert_int_equal(store_compact(store, to + 1), ERR_OK);
            for (; done < to; done++) total -= costs[done];
            assert_int_equal(store_history_bytes(store), total);
            /* Each revision is found as the compaction point for the matching history size. */
            uint64_t rest = total;
            for (int i = to; i < CHANGES; i += 100) {
                assert_int_equal(store_compacted_bytes_at(store, i + 1) - store_compacted_bytes(store), total - rest);
                store_revision cut = store_revision_within_budget(store, rest);
                assert_int_equal(store_compacted_bytes_at(store, cut) - store_compacted_bytes(store), total - rest);
                for (int j = i; j < i + 100 && j < CHANGES; j++) rest -= costs[j];
            }
            if (to % 3 == 0) store_compact_step(store, (size_t)to % 50);
            if (to % 64 == 0) store_verify(store);
        }
        while (store_compact_step(store, 100)) continue;
        store_verify(store);
        store_free(store);
    }
}

/* The history moves through many blocks, while only the last few are kept. */
TEST(a_rolling_history_stays_small)
{
    struct store *store = store_new();
    for (int i = 0; i < 20000; i++) {
        store_revision revision = put(store, "k", "v");
        if (i % 500 != 499) continue;
        assert_int_equal(store_compact(store, revision - 100), ERR_OK);
        while (store_compact_step(store, 50)) continue;
        store_verify(store);
        assert_int_equal(store_history_bytes(store), 100 * record_bytes("k", "v"));
        assert_true(store_logical_bytes(store) < 20000);
    }
    uint64_t position = 0;
    const struct store_record *records[200];
    assert_int_equal(store_history_next(store, 0, &position, records, 200), 100);
    assert_int_equal(records[0]->mod_revision, 19902);
    store_free(store);
}

/* Some versions are next to a skip index entry, some are between two, and finally there are no such entries. The same
   holds after loading. */
TEST(old_versions_of_a_busy_key_are_found)
{
    enum { CHANGES = 20000 };
    struct store *store = store_new_seeded(9);
    for (int i = 0; i < CHANGES; i++) {
        if (i % 1000 == 999) {
            delete_key(store, "busy");
        } else {
            put(store, i % 5000 == 17 ? "quiet" : "busy", "v");
        }
    }
    struct store *loaded = store_new_seeded(10);
    struct store_loader *loader = store_loader_new(loaded, CHANGES + 1, 0);
    struct store_snapshot_writer writer;
    struct buffer slice = {.data = NULL};
    store_snapshot_begin(store, &writer);
    while (!writer.done) {
        buffer_clear(&slice);
        store_snapshot_next(store, &writer, 1000, &slice);
        assert_int_equal(store_loader_feed(loader, buffer_bytes(&slice)), ERR_OK);
    }
    store_snapshot_end(store, &writer);
    assert_int_equal(store_loader_finish(loader), ERR_OK);
    buffer_free(&slice);
    struct store *stores[] = {store, loaded};
    for (size_t s = 0; s < ARRAY_COUNT(stores); s++) {
        for (int round = 0; round < 3; round++) {
            store_revision compacted = store_compacted_revision(stores[s]);
            for (int i = 0; i < CHANGES; i++) {
                store_revision revision = i + 2, found = i % 5000 == 17 ? revision - 1 : revision;
                if (revision <= compacted + 1) continue;
                const struct store_record *record;
                enum error error = store_get(stores[s], bytes_of_string("busy"), revision, &record);
                assert_int_equal(error, i % 1000 == 999 ? ERR_NOT_FOUND : ERR_OK);
                if (error == ERR_OK) assert_int_equal(record->mod_revision, found);
            }
            store_verify(stores[s]);
            assert_int_equal(store_compact(stores[s], compacted + CHANGES / 3), ERR_OK);
            while (store_compact_step(stores[s], 100)) continue;
        }
        store_free(stores[s]);
    }
}

TEST(compaction_gives_memory_back)
{
    struct store *store = store_with_numbers(5000);
    uint64_t before = store_logical_bytes(store);
    for (int round = 0; round < 3; round++) {
        store_begin(store);
        struct buffer key = {.data = NULL};
        for (int i = 0; i < 5000; i++) {
            buffer_clear(&key);
            buffer_append_format(&key, "%06d", i);
            store_put(store, buffer_bytes(&key), TEXT("w"), 0, NULL);
        }
        buffer_free(&key);
        store_end(store);
    }
    assert_true(store_logical_bytes(store) > 3 * before);
    assert_int_equal(store_compact(store, store_current_revision(store)), ERR_OK);
    size_t steps = 1;
    while (store_compact_step(store, 100)) steps++;
    assert_int_equal(steps, 200); /* 20000 changes, 100 at a time */
    /* The array of history blocks has grown, and the skip index may randomly be larger. The slots of the last revision
       stay. */
    assert_in_range(store_logical_bytes(store), before / 2, before + 8192);
    store_begin(store);
    store_delete_range(store, TEXT(""), TEXT(""));
    store_end(store);
    assert_int_equal(store_compact(store, store_current_revision(store)), ERR_OK);
    while (store_compact_step(store, 999)) store_verify(store);
    /* The tombstones stay for watchers of this revision, but the deleted versions are freed. */
    uint64_t tombstones = store_logical_bytes(store);
    assert_true(tombstones < before);
    store_begin(store);
    store_put(store, TEXT("k"), TEXT("v"), 0, NULL);
    store_end(store);
    assert_int_equal(store_compact(store, store_current_revision(store)), ERR_OK);
    while (store_compact_step(store, 999)) store_verify(store);
    assert_true(store_logical_bytes(store) < 10000);
    store_free(store);
}

TEST(pins_hold_compaction_up)
{
    struct store *store = store_new();
    for (char digit = '2'; digit <= '9'; digit++) put(store, "k", (char[]){digit, 0}); /* revisions 2 to 9 */
    uint32_t at5 = store_pin(store, 5);
    uint32_t at3 = store_pin(store, 3);
    uint32_t more[20];
    for (int i = 0; i < 20; i++) {
        more[i] = store_pin(store, 7);
        for (int j = 0; j < i; j++) assert_int_not_equal(more[i], more[j]);
    }
    assert_int_equal(store_compact(store, 9), ERR_OK);
    uint64_t full = store_logical_bytes(store);
    uint64_t version = STORE_RECORD_COST_BYTES + 2;
    assert_false(store_compact_step(store, 100)); /* frees slots 2 and 3, with the version of revision 2 */
    assert_int_equal(store_logical_bytes(store), full - version);
    store_unpin(store, at3);
    assert_false(store_compact_step(store, 100));
    assert_int_equal(store_logical_bytes(store), full - 3 * version);
    store_verify(store);
    /* The free handle is reused. */
    assert_int_equal(store_pin(store, 9), at3);
    store_unpin(store, at3);
    for (int i = 0; i < 20; i++) store_unpin(store, more[i]);
    assert_false(store_compact_step(store, 100));
    assert_int_equal(store_logical_bytes(store), full - 3 * version);

    const struct store_record *records[2];
    struct store_cursor cursor;
    store_cursor_open(&cursor, TEXT(""), TEXT(""), 5);
    assert_int_equal(store_cursor_next(store, &cursor, records, 2), 1);
    assert_int_equal(store_record_compare_value(records[0], TEXT("5")), 0);
    store_cursor_close(&cursor);
    store_unpin(store, at5);
    assert_true(store_compact_step(store, 1));
    assert_false(store_compact_step(store, 100));
    assert_int_equal(store_logical_bytes(store), full - 7 * version);
    store_free(store);
}

/* A tombstone's key leaves the index, unless there is a newer version. Then the tombstone stays until that version is
   compacted. */
TEST(tombstones_are_freed_in_order)
{
    struct store *store = store_new();
    uint64_t empty = store_logical_bytes(store);
    put(store, "a", "1");   /* 2 */
    put(store, "b", "1");   /* 3 */
    delete_key(store, "a"); /* 4 */
    delete_key(store, "b"); /* 5 */
    put(store, "b", "2");   /* 6 */
    compact_all(store, 5);
    assert_value(store, "a", 0, NULL);
    assert_value(store, "b", 5, NULL);
    assert_value(store, "b", 6, "2");
    assert_int_equal(store_key_count(store), 1);
    delete_key(store, "b"); /* 7 */
    compact_all(store, 7);
    assert_in_range(store_logical_bytes(store), empty, empty + 2500); /* one block of history remains */
    assert_int_equal(put(store, "a", "3"), 8);
    assert_value(store, "a", 8, "3");
    assert_value(store, "a", 7, NULL);
    store_verify(store);
    store_free(store);
}

TEST(a_held_record_outlives_compaction_and_store)
{
    struct store *store = store_new();
    put(store, "k", "1");
    put(store, "k", "2");
    put(store, "k", "3");
    const struct store_record *found;
    assert_int_equal(store_get(store, TEXT("k"), 3, &found), ERR_OK);
    struct store_record *second = store_record_ref((struct store_record *)(uintptr_t)found);
    assert_int_equal(store_get(store, TEXT("k"), 4, &found), ERR_OK);
    struct store_record *third = store_record_ref((struct store_record *)(uintptr_t)found);
    assert_ptr_equal(store_record_previous(third), second);
    compact_all(store, 4);
    assert_null(store_record_previous(third));
    assert_null(store_record_previous(second));
    assert_int_equal(store_record_compare_value(second, TEXT("2")), 0);
    store_record_unref(second);
    put(store, "k", "4");
    store_free(store);
    assert_null(store_record_previous(third));
    assert_int_equal(store_record_compare_value(third, TEXT("3")), 0);
    store_record_ref(third);
    store_record_unref(third);
    store_record_unref(third);
}

/* ---- calls that must fail an assertion ---- */

static void empty_key(struct store *store)
{
    store_begin(store);
    store_put(store, TEXT(""), TEXT("v"), 0, NULL);
}
static void too_long_key(struct store *store)
{
    store_begin(store);
    store_put(store, bytes_of(mem_alloc_zero(STORE_KEY_BYTES_MAX + 1), STORE_KEY_BYTES_MAX + 1), TEXT("v"), 0, NULL);
}
static void second_begin(struct store *store)
{
    store_begin(store);
    store_begin(store);
}
static void end_without_begin(struct store *store)
{
    store_end(store);
}
static void put_outside(struct store *store)
{
    store_put(store, TEXT("k"), TEXT("v"), 0, NULL);
}
static void delete_outside(struct store *store)
{
    store_delete(store, TEXT("none"), NULL);
}
static void delete_range_outside(struct store *store)
{
    store_delete_range(store, TEXT(""), TEXT(""));
}
static void compact_inside(struct store *store)
{
    store_begin(store);
    store_compact(store, 1);
}
static void compact_step_inside(struct store *store)
{
    store_begin(store);
    store_compact_step(store, 1);
}
static void pin_of_the_future(struct store *store)
{
    store_pin(store, 3);
}
static void pin_of_the_past(struct store *store)
{
    store_compact(store, 2);
    store_pin(store, 1);
}
static void second_unpin(struct store *store)
{
    uint32_t pin = store_pin(store, 2);
    store_unpin(store, pin);
    store_unpin(store, pin);
}

TEST(misuse_aborts_the_process)
{
    static void (*const misuses[])(struct store *) = {
        empty_key,    too_long_key,         second_begin,   end_without_begin,   put_outside,       delete_outside,
        second_unpin, delete_range_outside, compact_inside, compact_step_inside, pin_of_the_future, pin_of_the_past,
    };
    for (size_t i = 0; i < ARRAY_COUNT(misuses); i++) {
        fflush(stdout);
        pid_t child = fork();
        assert_true(child >= 0);
        if (child == 0) {
            if (!freopen("/dev/null", "w", stderr)) _exit(1);
            signal(SIGABRT, SIG_DFL);
            struct store *store = store_new();
            put(store, "k", "v");
            misuses[i](store);
            _exit(0);
        }
        int status;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    }
}

/* ---- deleting many keys at once ---- */

enum { MANY = 20000 };

static const char *name_of(uint32_t number)
{
    static char name[16];
    snprintf(name, sizeof name, "k%05u", number);
    return name;
}

/* Returns a store with the keys 0 to MANY - 1, each with its own revision from 2 on. Every `leased`-th key has lease
   7. */
static struct store *store_of_many(uint32_t leased)
{
    struct store *store = store_new();
    assert_int_equal(store_lease_grant(store, 7, 60), ERR_OK);
    for (uint32_t i = 0; i < MANY; i++) {
        store_begin(store);
        store_put(store, TEXT(name_of(i)), TEXT("value"), leased > 0 && i % leased == 0 ? 7 : 0, NULL);
        store_end(store);
    }
    return store;
}

static store_revision delete_between(struct store *store, uint32_t from, uint32_t to, uint64_t deleted)
{
    char first[16], end[16];
    snprintf(first, sizeof first, "%s", name_of(from));
    snprintf(end, sizeof end, "%s", name_of(to));
    store_begin(store);
    assert_int_equal(store_delete_range(store, TEXT(first), to < MANY ? TEXT(end) : bytes_of(NULL, 0)), deleted);
    return store_end(store);
}

TEST(many_keys_are_deleted_without_visiting_each)
{
    struct store *store = store_of_many(0);
    uint64_t begun = work_done();
    store_revision deleted_at = delete_between(store, 100, MANY - 100, MANY - 200);
    assert_true(work_done() - begun < MANY * WORK_KEY_VISIT / 4);
    /* All totals are correct at once, without visiting each key. */
    assert_int_equal(store_key_count(store), 200);
    assert_int_equal(store_count(store, TEXT("k"), bytes_of(NULL, 0)), 200);
    assert_int_equal(store_live_bytes(store), 200 * strlen("k00000value"));
    uint64_t history_bytes = store_history_bytes(store);
    assert_int_equal(history_bytes, (MANY - 200) * (record_bytes("k00000", "value") + record_bytes("k00000", "")));
    uint64_t memory_bytes = store_logical_bytes(store);
    /* The same holds in the middle of the history, where only the sizes of blocks are known. */
    assert_int_equal(store_revision_within_budget(store, history_bytes / 2), deleted_at);
    assert_int_equal(store_revision_within_budget(store, 0), deleted_at);
    /* Single keys, before and after the deletion. */
    assert_value(store, name_of(5000), 0, NULL);
    assert_value(store, name_of(5001), deleted_at, NULL);
    assert_value(store, name_of(5002), deleted_at - 1, "value");
    assert_value(store, name_of(50), 0, "value");
    /* One of the deleted keys is put again. */
    put(store, name_of(7000), "again");
    assert_value(store, name_of(7000), 0, "again");
    assert_value(store, name_of(7000), deleted_at, NULL);
    /* The deletions are in key order. */
    uint64_t position = 0;
    const struct store_record *records[300];
    size_t count, seen = 0;
    while ((count = store_history_next(store, deleted_at - 1, &position, records, ARRAY_COUNT(records))) > 0) {
        for (size_t i = 0; i < count && seen < MANY - 200; i++, seen++) {
            assert_true(store_record_is_tombstone(records[i]));
            assert_int_equal(store_record_sub_revision(records[i]), seen);
            assert_true(bytes_equal(store_record_key(records[i]), TEXT(name_of((uint32_t)seen + 100))));
        }
    }
    assert_int_equal(seen, MANY - 200);
    store_verify(store);
    assert_in_range(store_logical_bytes(store), memory_bytes,
                    memory_bytes + 100000); /* only the skip index has grown */
    compact_all_in_large_steps(store);
    assert_int_equal(store_key_count(store), 201);
    assert_int_equal(store_history_bytes(store), 0);
    store_free(store);
}

/* After a large deletion, nothing has read the deleted keys when the next operation comes: another deletion, a
   compaction, or freeing the store. */
TEST(operations_directly_after_a_bulk_deletion)
{
    for (int next = 0; next < 4; next++) {
        struct store *store = store_of_many(next == 3 ? 3 : 0);
        store_revision first = delete_between(store, 1000, 9000, 8000);
        if (next == 1) {
            delete_between(store, 500, MANY, MANY - 8500);
            assert_int_equal(store_key_count(store), 500);
        }
        if (next == 2) {
            assert_int_equal(store_compact(store, first - 1), ERR_OK);
            assert_int_equal(store_compact(store, first), ERR_OK);
            for (int i = 0; i < 50; i++) store_compact_step(store, 50);
            store_verify(store);
            compact_all_in_large_steps(store);
            assert_int_equal(store_logical_bytes(store) < 13000 * 250, true);
        }
        if (next == 3) {
            /* The keys are detached from their lease at once. */
            uint32_t left = 0;
            for (uint32_t i = 0; i < MANY; i++) left += i % 3 == 0 && (i < 1000 || i >= 9000);
            assert_int_equal(store_lease_find(store, 7)->key_count, left);
            store_verify(store);
        }
        store_free(store);
    }
}

/* A step is bounded even within one key's versions, and store_free can take over after any step. */
TEST(a_store_is_freed_in_steps)
{
    unsigned steps_max = 0;
    for (bool freed = false; !freed; steps_max++) {
        struct store *store = store_new();
        for (unsigned i = 0; i < 300; i++) {
            char key[16];
            snprintf(key, sizeof key, "key-%u", i);
            put(store, key, "value");
        }
        for (unsigned i = 0; i < 1000; i++) put(store, "busy", "value");
        for (unsigned i = 0; i < steps_max && !freed; i++) freed = store_free_step(store, 100);
        if (!freed) store_free(store);
    }
    assert_true(steps_max > (300 + 300 + 1000) / 100);
}
