#include "store/watch_cursor.h"
#include "store/watch_registry.h"

#include <stdio.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/work.h"
#include "store/store_snapshot.h"
#include "test/sim/checks/sim_check_store.h"

#define TEXT(text) bytes_of_string(text)
#define TO_LAST bytes_of("\0", 1)

static struct store *store;
static struct watch_registry *registry;
static struct watch_owner owner;
static struct watch_owner other;

static int begin(void **state)
{
    (void)state;
    store = store_new();
    registry = watch_registry_new(store, 1);
    watch_owner_init(&owner);
    watch_owner_init(&other);
    return 0;
}

static int end(void **state)
{
    (void)state;
    watch_registry_free(registry);
    store_free(store);
    return 0;
}

static store_revision put(const char *key, const char *value)
{
    store_begin(store);
    store_put(store, TEXT(key), TEXT(value), 0, NULL);
    return store_end(store);
}

static store_revision delete_key(const char *key)
{
    store_begin(store);
    assert_true(store_delete(store, TEXT(key), NULL));
    return store_end(store);
}

static void compact(store_revision revision)
{
    assert_int_equal(store_compact(store, revision), ERR_OK);
    while (store_compact_step(store, 10)) continue;
}

static struct watcher *watch_of(struct watch_owner *whose, struct bytes key, struct bytes range_end,
                                store_revision start, unsigned classes)
{
    struct watcher *watcher = NULL;
    struct watch_options options = {key, range_end, start, classes, whose, NULL};
    assert_int_equal(watch_add(registry, &options, &watcher), ERR_OK);
    return watcher;
}

static struct watcher *watch_all(store_revision start)
{
    return watch_of(&owner, TEXT(""), TO_LAST, start, WATCH_PREVIOUS);
}

static void append(struct buffer *out, struct bytes bytes)
{
    buffer_append(out, bytes.data, bytes.size);
}

/* Appends an event as "+key=value(previous)@revision". A deletion begins with a minus. */
static void append_event(struct buffer *out, const struct watch_event *event)
{
    const struct store_record *record = event->record;
    buffer_append_string(out, store_record_is_tombstone(record) ? "-" : "+");
    append(out, store_record_key(record));
    if (!store_record_is_tombstone(record)) {
        buffer_append_string(out, "=");
        append(out, store_record_value(record, NULL));
    }
    if (event->previous) {
        buffer_append_string(out, "(");
        append(out, store_record_value(event->previous, NULL));
        buffer_append_string(out, ")");
    }
    buffer_append_format(out, "@%lld", (long long)record->mod_revision);
}

/* Consumes the next delivery, and compares it. */
static void expect(const struct watcher *watcher, const char *events)
{
    struct watch_delivery delivery;
    assert_true(watch_next(registry, &delivery));
    assert_ptr_equal(delivery.watcher, watcher);
    struct buffer text = {.data = NULL};
    if (delivery.compact_revision > 0) {
        buffer_append_format(&text, "compacted %lld", (long long)delivery.compact_revision);
    }
    for (uint32_t i = 0; i < delivery.event_count; i++) {
        if (i > 0) buffer_append_string(&text, " ");
        append_event(&text, watch_event(registry, delivery.events[i]));
    }
    buffer_append_byte(&text, 0);
    assert_string_equal((const char *)text.data, events);
    buffer_free(&text);
    watch_verify(registry);
}

static void expect_nothing(void)
{
    struct watch_delivery delivery;
    assert_false(watch_next(registry, &delivery));
    watch_verify(registry);
}

/* ---- events for each watcher ---- */

TEST_WITH(new_watchers_split_no_batch_under_overload, begin, end)
{
    struct watcher *old = watch_all(0);
    watch_hold_batches(registry, true);
    put("a", "1");
    struct watcher *new = watch_all(0);
    put("b", "2");
    watch_iteration_begin(registry);
    expect_nothing();

    watch_hold_batches(registry, false);
    expect(old, "+a=1@2 +b=2@3");
    expect(new, "+b=2@3");
    expect_nothing();
    watch_remove(registry, old);
    watch_remove(registry, new);
}

/* Each iteration has a new change, and time for only one delivery. */
TEST_WITH(a_watcher_catches_up_under_overload, begin, end)
{
    struct watcher *live[] = {watch_all(0), watch_all(0), watch_all(0)}, *late = NULL;
    for (unsigned i = 0; i < 20; i++) {
        put("a", "1");
        if (i == 10) late = watch_all(2);
        watch_iteration_begin(registry);
        struct watch_delivery delivery;
        assert_true(watch_next(registry, &delivery));
        watch_verify(registry);
    }
    assert_int_equal(watch_behind_count(registry), 0);
    watch_remove(registry, late);
    for (size_t i = 0; i < ARRAY_COUNT(live); i++) watch_remove(registry, live[i]);
}

TEST_WITH(a_watcher_gets_the_changes_of_an_iteration_in_one_delivery, begin, end)
{
    put("a", "0");
    struct watcher *watcher = watch_of(&owner, TEXT("a"), TEXT(""), 0, WATCH_PREVIOUS);
    watch_iteration_begin(registry);
    expect_nothing();
    put("a", "1");
    put("b", "1");
    delete_key("a");
    put("a", "2");
    watch_iteration_begin(registry);
    expect(watcher, "+a=1(0)@3 -a(1)@5 +a=2@6");
    expect_nothing();
    assert_int_equal(watch_live_revision(registry), 6);
    watch_remove(registry, watcher);
}

TEST_WITH(keys_ranges_and_their_ends, begin, end)
{
    struct watcher *byte_zero = watch_of(&owner, TEXT(""), TEXT(""), 0, 0);
    struct watcher *from_b = watch_of(&owner, TEXT("b"), TO_LAST, 0, 0);
    struct watcher *a_to_b = watch_of(&owner, TEXT("a"), TEXT("b"), 0, 0);
    struct watcher *b_to_c = watch_of(&owner, TEXT("b"), TEXT("c"), 0, 0);
    put("a", "1");
    put("az", "1");
    put("b", "1");
    put("c", "1");
    store_begin(store);
    store_put(store, bytes_of("\0", 1), TEXT("1"), 0, NULL);
    store_end(store);
    watch_iteration_begin(registry);
    expect(a_to_b, "+a=1@2 +az=1@3");
    expect(b_to_c, "+b=1@4");
    expect(from_b, "+b=1@4 +c=1@5");
    struct watch_delivery delivery;
    assert_true(watch_next(registry, &delivery));
    assert_ptr_equal(delivery.watcher, byte_zero);
    assert_int_equal(delivery.event_count, 1);
    expect_nothing();
    struct watcher *all[] = {byte_zero, from_b, a_to_b, b_to_c};
    for (size_t i = 0; i < ARRAY_COUNT(all); i++) watch_remove(registry, all[i]);

    static const char *const empty[][2] = {{"b", "b"}, {"b", "a"}, {"b", "abc"}, {"bb", "b"}};
    for (size_t i = 0; i < ARRAY_COUNT(empty); i++) {
        struct watch_options options = {TEXT(empty[i][0]), TEXT(empty[i][1]), 0, 0, &owner, NULL};
        struct watcher *watcher = NULL;
        assert_int_equal(watch_add(registry, &options, &watcher), ERR_BAD_REQUEST);
        assert_null(watcher);
    }
    assert_int_equal(watch_watcher_count(registry), 0);
    assert_int_equal(owner.watcher_count, 0);
}

TEST_WITH(filters_leave_out, begin, end)
{
    struct watcher *puts = watch_of(&owner, TEXT("a"), TEXT("b"), 0, WATCH_NO_DELETE);
    struct watcher *deletes = watch_of(&owner, TEXT("a"), TEXT("b"), 0, WATCH_NO_PUT);
    struct watcher *neither = watch_of(&owner, TEXT("a"), TEXT("b"), 0, WATCH_NO_PUT | WATCH_NO_DELETE);
    put("a", "1");
    delete_key("a");
    watch_iteration_begin(registry);
    expect(puts, "+a=1@2");
    expect(deletes, "-a@3");
    expect_nothing();
    /* A watcher without matching events has caught up, too. */
    assert_true(watcher_is_synced(neither));
    watch_remove(registry, puts);
    watch_remove(registry, deletes);
    watch_remove(registry, neither);
}

TEST_WITH(watchers_of_the_same_share_their_events, begin, end)
{
    struct watcher *first = watch_of(&owner, TEXT("a"), TEXT("b"), 0, 0);
    struct watcher *with_previous = watch_of(&owner, TEXT("a"), TEXT("b"), 0, WATCH_PREVIOUS);
    struct watcher *second = watch_of(&other, TEXT("a"), TEXT("b"), 0, 0);
    put("a", "1");
    put("a", "2");
    watch_iteration_begin(registry);
    struct watch_delivery of_first;
    struct watch_delivery of_second;
    struct watch_delivery of_previous;
    assert_true(watch_next(registry, &of_first) && watch_next(registry, &of_second) &&
                watch_next(registry, &of_previous));
    assert_ptr_equal(of_first.watcher, first);
    assert_ptr_equal(of_second.watcher, second);
    assert_ptr_equal(of_previous.watcher, with_previous);
    assert_int_equal(of_first.batch, of_second.batch);
    assert_int_equal(of_first.group, of_second.group);
    assert_ptr_equal(of_first.events, of_second.events);
    /* The delivery needs another encoding, but has the same batch of events. */
    assert_int_equal(of_first.batch, of_previous.batch);
    assert_int_not_equal(of_first.group, of_previous.group);
    assert_memory_equal(of_first.events, of_previous.events, 2 * sizeof(uint32_t));
    assert_int_equal(registry->batch.event_count, 2);
    expect_nothing();
    watch_remove(registry, first);
    watch_remove(registry, second);
    watch_remove(registry, with_previous);
}

/* ---- starting in the past and in the future ---- */

TEST_WITH(cursors_merge_when_they_meet, begin, end)
{
    for (int i = 0; i < 6; i++) put("a", "x");
    struct watcher *early = watch_of(&owner, TEXT("a"), TEXT(""), 2, 0);
    struct watcher *late = watch_of(&other, TEXT("a"), TEXT(""), 5, 0);
    struct watcher *live = watch_of(&other, TEXT("a"), TEXT(""), 0, 0);
    assert_false(watch_owner_is_synced(&owner));
    assert_int_equal(watch_behind_count(registry), 2);
    put("a", "y");
    watch_iteration_begin(registry);
    expect(live, "+a=y@8");
    /* The first watcher reaches the second one's position, and both continue together. Both share the batch of events,
       but have different lists. */
    struct watch_delivery of_late;
    struct watch_delivery of_early;
    assert_true(watch_next(registry, &of_early) && watch_next(registry, &of_late));
    assert_ptr_equal(of_early.watcher, early);
    assert_ptr_equal(of_late.watcher, late);
    assert_int_equal(of_early.event_count, 7);
    assert_int_equal(of_late.event_count, 4);
    assert_int_equal(of_early.batch, of_late.batch);
    assert_int_not_equal(of_early.group, of_late.group);
    assert_ptr_equal(of_early.events + 3, of_late.events);
    assert_int_equal(watch_event(registry, of_late.events[0])->record->mod_revision, 5);
    assert_false(watch_owner_is_synced(&owner));
    expect_nothing();
    assert_true(watch_owner_is_synced(&owner) && watch_owner_is_synced(&other));
    watch_remove(registry, early);
    watch_remove(registry, late);
    watch_remove(registry, live);
}

TEST_WITH(the_compacted_revision_itself_can_be_watched, begin, end)
{
    put("a", "1");
    put("b", "1");
    store_begin(store); /* this is revision 4 */
    store_put(store, TEXT("a"), TEXT("2"), 0, NULL);
    store_delete(store, TEXT("b"), NULL);
    store_end(store);
    put("a", "3");
    for (int round = 0; round < 2; round++) {
        if (round == 0) {
            assert_int_equal(store_compact(store, 4), ERR_OK);
        } else {
            while (store_compact_step(store, 1)) store_verify(store);
        }
        /* Replaced versions at this revision are compacted, whether they are freed or not. */
        struct watcher *at = watch_all(4);
        struct watcher *below = watch_all(3);
        struct watcher *lowest = watch_all(1);
        watch_iteration_begin(registry);
        expect(lowest, "compacted 4");
        expect(below, "compacted 4");
        expect(at, "+a=2@4 -b@4 +a=3(2)@5");
        expect_nothing();
        assert_true(watch_owner_is_synced(&owner));
        assert_false(watcher_is_synced(below));
        watch_remove(registry, at);
        watch_remove(registry, below);
        watch_remove(registry, lowest);
    }
}

TEST_WITH(it_can_be_watched_after_a_snapshot, begin, end)
{
    put("a", "1");
    delete_key("a");
    put("b", "1");
    compact(3);
    struct buffer payload = {.data = NULL};
    struct store_snapshot_writer writer;
    store_snapshot_begin(store, &writer);
    while (!writer.done) store_snapshot_next(store, &writer, 1, &payload);
    store_snapshot_end(store, &writer);
    struct store *loaded = store_new();
    struct store_loader *loader = store_loader_new(loaded, 4, 3);
    assert_int_equal(store_loader_feed(loader, buffer_bytes(&payload)), ERR_OK);
    assert_int_equal(store_loader_finish(loader), ERR_OK);
    buffer_free(&payload);
    store_free(store);
    store = loaded;
    watch_registry_store_replaced(registry, store);
    assert_false(store_compact_step(store, 1));
    struct watcher *watcher = watch_all(3);
    watch_iteration_begin(registry);
    expect(watcher, "-a@3 +b=1@4");
    expect_nothing();
    watch_remove(registry, watcher);
    /* The next compaction frees it. */
    compact(4);
    assert_int_equal(store_key_count(store), 1);
    store_verify(store);
}

TEST_WITH(one_that_starts_ahead_waits, begin, end)
{
    struct watcher *at5 = watch_all(5);
    struct watcher *at4 = watch_all(4);
    struct watcher *now = watch_all(0);
    assert_true(watch_owner_is_synced(&owner));
    put("a", "1");
    watch_iteration_begin(registry);
    expect(now, "+a=1@2");
    expect_nothing();
    for (int i = 3; i <= 6; i++) put("a", "2");
    watch_iteration_begin(registry);
    expect(now, "+a=2(1)@3");
    expect(now, "+a=2(2)@4");
    expect(at4, "+a=2(2)@4");
    expect(now, "+a=2(2)@5 +a=2(2)@6");
    expect(at4, "+a=2(2)@5 +a=2(2)@6");
    expect(at5, "+a=2(2)@5 +a=2(2)@6");
    expect_nothing();
    watch_remove(registry, at5);
    watch_remove(registry, at4);
    watch_remove(registry, now);
}

TEST_WITH(no_live_event_is_lost_to_a_compaction, begin, end)
{
    put("a", "1");
    struct watcher *watcher = watch_all(0);
    struct watcher *ahead = watch_all(5);
    watch_iteration_begin(registry);
    expect_nothing();
    put("a", "2");
    delete_key("a");
    put("a", "3");
    put("a", "4");
    compact(6);
    watch_iteration_begin(registry);
    expect(watcher, "+a=2(1)@3 -a(2)@4");
    expect(watcher, "+a=3@5 +a=4(3)@6");
    expect(ahead, "+a=3@5 +a=4(3)@6");
    expect_nothing();
    /* Now the versions can be freed. */
    uint64_t before = store_logical_bytes(store);
    while (store_compact_step(store, 10)) continue;
    assert_true(store_logical_bytes(store) < before);
    watch_remove(registry, watcher);
    watch_remove(registry, ahead);
}

/* ---- back-pressure ---- */

TEST_WITH(a_paused_owner_gets_it_later, begin, end)
{
    struct watcher *slow = watch_all(0);
    struct watcher *quick = watch_of(&other, TEXT(""), TO_LAST, 0, WATCH_PREVIOUS);
    put("a", "1");
    watch_owner_pause(&owner);
    watch_iteration_begin(registry);
    expect(quick, "+a=1@2");
    expect_nothing();
    put("a", "2");
    watch_iteration_begin(registry);
    expect(quick, "+a=2(1)@3");
    expect_nothing();
    assert_false(watch_owner_is_synced(&owner));
    assert_true(watch_owner_is_synced(&other));
    assert_false(watch_has_work(registry));
    watch_owner_resume(registry, &owner);
    assert_true(watch_has_work(registry));
    put("a", "3");
    watch_iteration_begin(registry);
    expect(quick, "+a=3(2)@4");
    expect(slow, "+a=1@2 +a=2(1)@3 +a=3(2)@4");
    expect_nothing();
    assert_true(watch_owner_is_synced(&owner));
    /* If nothing happened during its pause, a watcher stays live. */
    watch_owner_pause(&owner);
    watch_iteration_begin(registry);
    expect_nothing();
    assert_true(watch_owner_is_synced(&owner));
    watch_owner_resume(registry, &owner);
    /* The history is compacted before the watcher resumes. */
    watch_owner_pause(&owner);
    put("a", "4");
    put("a", "5");
    watch_iteration_begin(registry);
    expect(quick, "+a=4(3)@5 +a=5(4)@6");
    expect_nothing();
    compact(6);
    watch_owner_resume(registry, &owner);
    watch_iteration_begin(registry);
    expect(slow, "compacted 6");
    expect_nothing();
    watch_remove(registry, slow);
    watch_remove(registry, quick);
}

TEST_WITH(a_pause_counts_at_once, begin, end)
{
    struct watcher *first = watch_all(0);
    struct watcher *second = watch_all(0);
    put("a", "1");
    watch_iteration_begin(registry);
    expect(first, "+a=1@2");
    watch_owner_pause(&owner);
    expect_nothing();
    assert_true(watcher_is_synced(first));
    assert_false(watcher_is_synced(second));
    watch_owner_resume(registry, &owner);
    watch_iteration_begin(registry);
    expect(second, "+a=1@2");
    expect_nothing();
    watch_remove(registry, first);
    watch_remove(registry, second);
}

TEST_WITH(an_interrupted_iteration_resumes, begin, end)
{
    for (int i = 0; i < 300; i++) put("a", "x");
    struct watcher *watcher = watch_of(&owner, TEXT("a"), TEXT(""), 2, 0);
    watch_iteration_begin(registry);
    struct watch_delivery delivery;
    assert_true(watch_next(registry, &delivery));
    assert_int_equal(delivery.event_count, WATCH_CATCH_UP_RECORDS_MIN);
    /* The events stay valid, whatever happens to the store. */
    put("a", "y");
    put("a", "z");
    compact(store_current_revision(store));
    for (uint32_t i = 0; i < delivery.event_count; i++) {
        assert_int_equal(watch_event(registry, delivery.events[i])->record->mod_revision, 2 + i);
    }
    expect(watcher, "compacted 303");
    expect_nothing();
    watch_remove(registry, watcher);

    /* A watcher that had caught up just before new changes doesn't become live either, if these changes are
       compacted. */
    put("a", "1");
    watcher = watch_of(&owner, TEXT("a"), TEXT(""), 304, 0);
    watch_iteration_begin(registry);
    expect(watcher, "+a=1@304");
    put("a", "2");
    put("a", "3");
    put("a", "4");
    compact(307);
    expect(watcher, "compacted 307");
    expect_nothing();
    watch_remove(registry, watcher);
}

TEST_WITH(watchers_are_removed_during_an_iteration, begin, end)
{
    struct watcher *watchers[4];
    for (size_t i = 0; i < 4; i++) watchers[i] = watch_all(0);
    put("a", "1");
    watch_iteration_begin(registry);
    expect(watchers[0], "+a=1@2");
    watch_remove(registry, watchers[0]);
    watch_remove(registry, watchers[1]);
    struct watcher *late = watch_all(0);
    expect(watchers[2], "+a=1@2");
    watch_remove(registry, watchers[3]);
    expect_nothing();
    put("a", "2");
    watch_iteration_begin(registry);
    expect(watchers[2], "+a=2(1)@3");
    expect(late, "+a=2(1)@3");
    watch_remove(registry, watchers[2]);
    watch_remove(registry, late);
    assert_int_equal(watch_watcher_count(registry), 0);
    /* The registry itself cleans up the rest of the iteration. */
}

/* ---- another store ---- */

TEST_WITH(an_older_store_brings_nothing_again, begin, end)
{
    struct watcher *watcher = watch_all(0);
    struct watcher *ahead = watch_all(9);
    for (int i = 2; i <= 5; i++) put("a", "x");
    watch_iteration_begin(registry);
    expect(watcher, "+a=x@2 +a=x(x)@3 +a=x(x)@4 +a=x(x)@5");
    expect_nothing();
    store_free(store);
    store = store_new();
    put("b", "1");
    watch_registry_store_replaced(registry, store);
    watch_verify(registry);
    for (int i = 3; i <= 5; i++) put("b", "2");
    watch_iteration_begin(registry);
    expect_nothing();
    put("b", "3");
    watch_iteration_begin(registry);
    expect(watcher, "+b=3(2)@6");
    expect_nothing();
    for (int i = 7; i <= 9; i++) put("b", "4");
    watch_iteration_begin(registry);
    expect(watcher, "+b=4(3)@7 +b=4(4)@8");
    expect(watcher, "+b=4(4)@9");
    expect(ahead, "+b=4(4)@9");
    expect_nothing();
    watch_remove(registry, watcher);
    watch_remove(registry, ahead);
}

TEST_WITH(a_store_without_the_history_cancels, begin, end)
{
    put("a", "1");
    struct watcher *live = watch_all(0);
    struct watcher *ahead = watch_all(5);
    watch_iteration_begin(registry);
    expect_nothing();
    store_free(store);
    store = store_new();
    for (int i = 2; i <= 6; i++) put("a", "x");
    compact(5);
    watch_registry_store_replaced(registry, store);
    watch_iteration_begin(registry);
    expect(live, "compacted 5");
    expect(ahead, "+a=x@5 +a=x(x)@6");
    expect_nothing();
    watch_remove(registry, live);
    watch_remove(registry, ahead);
}

TEST_WITH(a_jump_cancels_even_those_that_are_ahead, begin, end)
{
    put("a", "1");
    struct watcher *live = watch_all(0);
    struct watcher *ahead = watch_all(5);
    watch_iteration_begin(registry);
    expect_nothing();

    store_jump(store, 0, STORE_RECOVERY_DISTANCE);
    watch_release_history(registry);
    watch_iteration_begin(registry);
    expect(live, "compacted 10000000002");
    expect(ahead, "compacted 10000000002");
    expect_nothing();
    while (store_compact_step(store, 10)) continue;
    assert_int_equal(store_version_count(store), 2); /* no pin is left: only the key and the placeholder remain */
    watch_remove(registry, live);
    watch_remove(registry, ahead);
}

/* ---- limits ---- */

TEST_WITH(a_batch_is_limited_but_never_splits_a_revision, begin, end)
{
    struct watcher *watcher = watch_all(0);
    struct watch_delivery delivery;
    for (uint32_t i = 0; i < WATCH_BATCH_EVENTS_MAX + 1; i++) put("a", "x");
    watch_iteration_begin(registry);
    assert_true(watch_next(registry, &delivery));
    assert_int_equal(delivery.event_count, WATCH_BATCH_EVENTS_MAX);
    assert_true(watch_next(registry, &delivery));
    assert_int_equal(delivery.event_count, 1);
    expect_nothing();

    char key[16] = "k0000000";
    store_begin(store);
    for (uint32_t i = 0; i < 5 * WATCH_BATCH_EVENTS_MAX; i++) {
        for (uint32_t at = 7, rest = i; at > 0; at--, rest /= 10) key[at] = (char)('0' + rest % 10);
        store_put(store, TEXT(key), TEXT("v"), 0, NULL);
    }
    store_end(store);
    put("a", "y");
    watch_iteration_begin(registry);
    assert_true(watch_next(registry, &delivery));
    assert_int_equal(delivery.event_count, 5 * WATCH_BATCH_EVENTS_MAX);
    assert_true(watch_next(registry, &delivery));
    assert_int_equal(delivery.event_count, 1);
    expect_nothing();
    /* The memory for the large delivery is freed. */
    assert_true(watch_memory_bytes(registry) < 100000);

    /* The limit on bytes: each event counts together with its previous value. */
    uint8_t *value = mem_alloc_zero(300000);
    for (int i = 0; i < 5; i++) {
        store_begin(store);
        store_put(store, TEXT("big"), bytes_of(value, 300000), 0, NULL);
        store_end(store);
    }
    mem_free(value);
    watch_iteration_begin(registry);
    static const uint32_t counts[] = {3, 2};
    for (size_t i = 0; i < ARRAY_COUNT(counts); i++) {
        assert_true(watch_next(registry, &delivery));
        assert_int_equal(delivery.event_count, counts[i]);
    }
    expect_nothing();
    watch_remove(registry, watcher);
}

TEST_WITH(lagging_watchers_share_a_budget, begin, end)
{
    enum { RECORDS = 20000 };
    for (uint32_t i = 0; i < RECORDS; i++) put(i % 2 ? "a" : "b", "x");
    struct watcher *a = watch_of(&owner, TEXT("a"), TEXT(""), 2, 0);
    struct watcher *b = watch_of(&other, TEXT("b"), TEXT(""), 3000, 0);
    uint32_t got_a = 0;
    uint32_t got_b = 0;
    uint32_t iterations = 0;
    do {
        uint32_t before = got_a + got_b;
        struct watch_delivery delivery;
        watch_iteration_begin(registry);
        while (watch_next(registry, &delivery)) {
            *(delivery.watcher == a ? &got_a : &got_b) += delivery.event_count;
            assert_true(delivery.event_count <= WATCH_CATCH_UP_RECORDS_MIN);
        }
        /* Both watchers share the iteration's budget, and neither waits for the other. */
        if (iterations == 0) {
            assert_int_equal(got_a, got_b);
            assert_true(watch_has_work(registry));
        }
        assert_true(got_a + got_b - before <= WATCH_ITERATION_RECORDS_MAX);
        iterations++;
    } while (watch_has_work(registry));
    assert_int_equal(got_a, RECORDS / 2);
    assert_int_equal(got_b, (RECORDS - 2998) / 2);
    /* The second watcher's part of the history was read twice, because the two cursors never met. */
    assert_in_range(iterations, (2 * RECORDS - 3000) / WATCH_ITERATION_RECORDS_MAX, 12);
    watch_remove(registry, a);
    watch_remove(registry, b);
}

TEST_WITH(a_watcher_of_one_key_skips_the_changes_of_other_keys, begin, end)
{
    enum { OTHERS = 20000 };
    for (uint32_t i = 0; i < 3 * OTHERS; i++) put(i == OTHERS || i == 2 * OTHERS ? "rare" : "busy", "x");
    struct watcher *watcher = watch_of(&owner, TEXT("rare"), TEXT(""), 2, 0);
    uint64_t begun = work_done();
    watch_iteration_begin(registry);
    expect(watcher, "+rare=x@20002");
    expect(watcher, "+rare=x@40002");
    expect_nothing();
    assert_false(watch_has_work(registry));
    assert_in_range((work_done() - begun) / WORK_KEY_VISIT, 2, OTHERS / 10);

    put("rare", "y");
    watch_iteration_begin(registry);
    expect(watcher, "+rare=y@60002");
    watch_remove(registry, watcher);
}

TEST_WITH(lagging_watchers_share_one_cursor, begin, end)
{
    enum { RECORDS = 3000, WATCHERS = 1000 };
    static struct watcher *watchers[WATCHERS];
    for (uint32_t i = 0; i < RECORDS; i++) put("a", "x");
    for (uint32_t i = 0; i < WATCHERS; i++) watchers[i] = watch_of(&owner, TEXT("a"), TEXT(""), 2 + i, 0);
    uint64_t batch = 0;
    uint64_t batches = 0;
    uint64_t events = 0;
    struct watch_delivery delivery;
    do {
        watch_iteration_begin(registry);
        while (watch_next(registry, &delivery)) {
            batches += delivery.batch != batch;
            batch = delivery.batch;
            events += delivery.event_count;
        }
    } while (watch_has_work(registry));
    assert_int_equal(events, (uint64_t)WATCHERS * RECORDS - (uint64_t)WATCHERS * (WATCHERS - 1) / 2);
    /* The history was read only once. */
    assert_int_equal(batches, (RECORDS + WATCH_CATCH_UP_RECORDS_MIN - 1) / WATCH_CATCH_UP_RECORDS_MIN);
    for (uint32_t i = 0; i < WATCHERS; i++) watch_remove(registry, watchers[i]);
}

TEST_WITH(a_watcher_takes_less_than_300_bytes, begin, end)
{
    enum { WATCHERS = 100000 };
    struct watcher **watchers = mem_alloc(WATCHERS * sizeof(struct watcher *));
    uint64_t empty = watch_memory_bytes(registry);
    char key[65];
    memset(key, 'k', sizeof key);
    key[64] = 0;
    for (uint32_t i = 0; i < WATCHERS; i++) {
        for (uint32_t at = 63, rest = i; rest > 0; at--, rest /= 10) key[at] = (char)('0' + rest % 10);
        watchers[i] = watch_of(&owner, TEXT(key), TEXT(""), 0, 0);
    }
    assert_true((watch_memory_bytes(registry) - empty) / WATCHERS <= 300);
    watch_verify(registry);
    /* The lookup finds only the last watcher. */
    put(key, "v");
    watch_iteration_begin(registry);
    struct watch_delivery delivery;
    assert_true(watch_next(registry, &delivery));
    assert_ptr_equal(delivery.watcher, watchers[WATCHERS - 1]);
    expect_nothing();
    for (uint32_t i = 0; i < WATCHERS; i++) watch_remove(registry, watchers[i]);
    assert_true(watch_memory_bytes(registry) < empty + 10000);
    mem_free(watchers);
}

/* ---- a revision with a large number of changes ---- */

enum { MANY = 100000 };

static void change_many(void)
{
    char key[16];
    store_begin(store);
    for (uint32_t i = 0; i < MANY; i++) {
        snprintf(key, sizeof key, "k%05u", i);
        store_put(store, TEXT(key), TEXT("v"), 0, NULL);
    }
    store_end(store);
}

/* Runs as many loop iterations as needed, and returns the next piece. */
static struct watch_delivery next_piece(void)
{
    struct watch_delivery delivery;
    for (int iterations = 0; iterations < 100; iterations++) {
        watch_verify(registry);
        uint64_t begun = work_done();
        bool has_piece = watch_next(registry, &delivery);
        assert_true(work_done() - begun < 2 * WORK_STEP_MAX);
        if (has_piece) return delivery;
        assert_true(watch_has_work(registry));
        watch_iteration_begin(registry);
    }
    fail();
    return delivery;
}

/* Consumes the rest of the delivery, from event `from` on. */
static void take_all(const struct watcher *watcher, uint32_t from)
{
    bool is_last = false;
    for (uint32_t seen = from; !is_last;) {
        struct watch_delivery piece = next_piece();
        assert_ptr_equal(piece.watcher, watcher);
        assert_int_equal(piece.events_before, seen);
        for (uint32_t i = 0; i < piece.event_count; i++, seen++) {
            char key[16];
            snprintf(key, sizeof key, "k%05u", seen);
            assert_true(bytes_equal(store_record_key(watch_event(registry, piece.events[i])->record), TEXT(key)));
        }
        is_last = piece.is_last;
        assert_int_equal(is_last, seen == MANY);
    }
}

TEST_WITH(many_events_span_iterations_and_come_in_pieces, begin, end)
{
    /* Watchers that are live, that are behind, and that catch up while the others get their events. */
    struct watcher *live = watch_all(0), *other_live = watch_of(&other, TEXT("k"), TO_LAST, 0, 0);
    put("a", "1");
    change_many();
    store_revision revision = put("a", "2");
    watch_iteration_begin(registry);
    struct watch_delivery delivery;
    assert_false(watch_next(registry, &delivery)); /* the events are still being gathered */
    struct watcher *behind = watch_of(&owner, TEXT("k"), TO_LAST, revision - 1, 0);
    struct watcher *next = watch_of(&owner, TEXT("a"), TEXT(""), 0, 0);
    watch_verify(registry);
    delivery = next_piece();
    assert_ptr_equal(delivery.watcher, live);
    assert_int_equal(delivery.event_count, WATCH_PIECE_EVENTS_MAX);
    /* The delivery is interrupted after the second piece, so all events come again. */
    delivery = next_piece();
    assert_int_equal(delivery.events_before, WATCH_PIECE_EVENTS_MAX);
    watch_owner_pause(&owner);
    take_all(other_live, 0);
    watch_owner_resume(registry, &owner);
    put("a", "3");
    watch_iteration_begin(registry);
    while (watch_next(registry, &delivery)) assert_ptr_equal(delivery.watcher, next);
    uint32_t got_live = 0, got_behind = 0;
    while (got_live < 1 + MANY + 2 || got_behind < MANY) {
        delivery = next_piece();
        assert_int_equal(delivery.compact_revision, 0);
        *(delivery.watcher == live ? &got_live : &got_behind) += delivery.event_count;
    }
    expect_nothing();
    watch_remove(registry, live);
    watch_remove(registry, other_live);
    watch_remove(registry, behind);
    watch_remove(registry, next);
}

/* The history is compacted while it is read for a watcher. */
TEST_WITH(what_is_being_gathered_is_held, begin, end)
{
    change_many();
    put("a", "1");
    struct watcher *behind = watch_of(&owner, TEXT("k"), TO_LAST, 2, WATCH_PREVIOUS);
    watch_iteration_begin(registry);
    struct watch_delivery delivery;
    assert_false(watch_next(registry, &delivery));
    put("a", "2");
    compact(store_current_revision(store));
    take_all(behind, 0);
    watch_remove(registry, behind);
}

/* The only watcher of these events is removed while they are gathered, and while they are delivered. */
TEST_WITH(a_watcher_is_removed_amid_many_events, begin, end)
{
    struct watch_delivery delivery;
    for (int pieces = 0; pieces < 3; pieces++) {
        struct watcher *watcher = watch_all(0);
        change_many();
        watch_iteration_begin(registry);
        assert_false(watch_next(registry, &delivery));
        for (int i = 0; i < pieces; i++) next_piece();
        watch_remove(registry, watcher);
        watch_iteration_begin(registry);
        for (int i = 0; watch_has_work(registry) && i < 100; i++) assert_false(watch_next(registry, &delivery));
        expect_nothing();
        assert_true(watch_memory_bytes(registry) < 100000);
    }
}

/* The store keeps the changes that are being gathered, even if the last watcher leaves. */
TEST_WITH(all_go_while_it_is_gathered, begin, end)
{
    struct watcher *live = watch_all(0), *ahead = watch_all(1000);
    change_many();
    put("a", "2");
    watch_iteration_begin(registry);
    struct watch_delivery delivery;
    assert_false(watch_next(registry, &delivery));
    watch_remove(registry, live);
    watch_remove(registry, ahead);
    compact(store_current_revision(store));
    for (int iterations = 0; iterations < 100 && watch_has_work(registry); iterations++) {
        watch_iteration_begin(registry);
        assert_false(watch_next(registry, &delivery));
        watch_verify(registry);
    }
    assert_false(watch_has_work(registry));
    assert_false(watch_holds_compacted(registry));
}

/* The store is replaced while watchers have some events of a large change. All events come again from the new store. */
TEST_WITH(a_store_is_replaced_amid_many_events, begin, end)
{
    for (int pieces = 0; pieces < 3; pieces++) {
        struct watcher *live = watch_all(0);
        change_many();
        store_revision revision = store_current_revision(store);
        struct watcher *behind = watch_of(&other, TEXT("k"), TO_LAST, revision, 0);
        struct buffer payload = {0};
        struct store_snapshot_writer writer;
        store_snapshot_begin(store, &writer);
        while (!writer.done) store_snapshot_next(store, &writer, 1 << 20, &payload);
        store_snapshot_end(store, &writer);
        watch_iteration_begin(registry);
        struct watch_delivery delivery;
        assert_false(watch_next(registry, &delivery));
        for (int i = 0; i < pieces; i++) next_piece();
        store_revision compacted = store_compacted_revision(store);
        store_free(store);
        store = store_new();
        struct store_loader *loader = store_loader_new(store, revision, compacted);
        assert_int_equal(store_loader_feed(loader, buffer_bytes(&payload)), ERR_OK);
        assert_int_equal(store_loader_finish(loader), ERR_OK);
        buffer_free(&payload);
        watch_registry_store_replaced(registry, store);
        watch_verify(registry);
        uint32_t got_live = 0, got_behind = 0;
        while (got_live < MANY || got_behind < MANY) {
            struct watch_delivery piece = next_piece();
            uint32_t *got = piece.watcher == live ? &got_live : &got_behind;
            assert_int_equal(piece.events_before, *got);
            *got += piece.event_count;
        }
        watch_remove(registry, live);
        watch_remove(registry, behind);
        watch_iteration_begin(registry);
        while (watch_next(registry, &delivery)) continue;
        compact(revision);
    }
}

/* Each watcher has its own range, and wants every second change of a huge revision. Half of them are catching up, from
   different revisions. */
TEST_WITH(overlapping_ranges_take_no_memory_per_match, begin, end)
{
    enum { KEYS = 20000, WATCHERS = 200 };
    char key[16];
    store_begin(store);
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "k%05u", i);
        store_put(store, TEXT(key), TEXT("v"), 0, NULL);
    }
    store_end(store);
    store_revision before = delete_key("k00000");
    struct watcher *watchers[WATCHERS];
    uint32_t received[WATCHERS] = {0};
    for (unsigned i = 0; i < WATCHERS; i++) {
        snprintf(key, sizeof key, "z%u", i);
        struct watch_options options = {TEXT("k"),   TEXT(key), before + 1, WATCH_NO_PUT, i % 2 ? &owner : &other,
                                        &received[i]};
        if (i % 4 == 0) options.start_revision = before;
        received[i] = i % 4 != 0;
        assert_int_equal(watch_add(registry, &options, &watchers[i]), ERR_OK);
    }

    store_begin(store);
    for (unsigned i = 1; i < KEYS; i++) {
        snprintf(key, sizeof key, "k%05u", i);
        if (i % 2 == 0) store_delete(store, TEXT(key), NULL);
        if (i % 2 == 1) store_put(store, TEXT(key), TEXT("w"), 0, NULL);
    }
    store_end(store);
    watch_owner_pause(&other);
    for (unsigned round = 0; round < 2; round++) {
        while (watch_has_work(registry)) {
            watch_iteration_begin(registry);
            for (struct watch_delivery delivery; watch_next(registry, &delivery);) {
                assert_true(watch_memory_bytes(registry) < 8u << 20); /* listing all matches takes 12 MiB or more */
                uint32_t *count = watcher_user(delivery.watcher);
                for (uint32_t i = 0; i < delivery.event_count; i++) {
                    snprintf(key, sizeof key, "k%05u", 2 * (*count)++);
                    assert_true(
                        bytes_equal(store_record_key(watch_event(registry, delivery.events[i])->record), TEXT(key)));
                }
            }
        }
        watch_owner_resume(registry, &other);
    }
    for (unsigned i = 0; i < WATCHERS; i++) {
        assert_int_equal(received[i], KEYS / 2);
        watch_remove(registry, watchers[i]);
    }
}
