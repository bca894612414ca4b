/* Collects all changes from several stores that apply the same changes at different times. */
#include "test/sim/checks/sim_changes.h"

#include <string.h>

#include "../unit.h"

static void put(struct store *store, const char *key, const char *value)
{
    store_begin(store);
    store_put(store, bytes_of_string(key), bytes_of_string(value), 0, NULL);
    store_end(store);
}

static void count_up(void *user, const struct sim_change *change)
{
    (void)change;
    ++*(unsigned *)user;
}

TEST(each_change_is_collected_once_from_the_first_store)
{
    struct store *fast = store_new(), *slow = store_new();
    unsigned told = 0;
    struct sim_changes changes = {.made = count_up, .user = &told};
    put(fast, "a", "1");
    sim_changes_collect(&changes, fast);
    put(slow, "a", "1");
    sim_changes_collect(&changes, slow);
    assert_int_equal(changes.count, 1);
    put(slow, "a", "2");
    store_begin(slow);
    store_put(slow, bytes_of_string("b"), bytes_of_string("3"), 0, NULL);
    store_delete(slow, bytes_of_string("a"), NULL);
    store_end(slow);
    sim_changes_collect(&changes, slow);
    assert_int_equal(told, 4);
    assert_int_equal(changes.revision, 4);
    assert_int_equal(changes.complete_from, 0);

    const struct sim_change *second = &changes.list[1], *last = &changes.list[3];
    assert_int_equal(second->now.version, 2);
    assert_int_equal(second->before.revision, 2);
    assert_int_equal(second->before.value_hash, sim_value_hash(bytes_of_string("1")));
    assert_int_equal(last->now.revision, 4);
    assert_true(sim_change_deletes(last) && bytes_equal(sim_change_key(last), bytes_of_string("a")));
    assert_int_equal(last->before.value_hash, sim_value_hash(bytes_of_string("2")));
    assert_int_equal(sim_changes_from(&changes, 1), 0);
    assert_int_equal(sim_changes_from(&changes, 4), 2);
    assert_int_equal(sim_changes_from(&changes, 5), 4);
    sim_changes_free(&changes);
    store_free(fast);
    store_free(slow);
}

TEST(what_was_compacted_unseen_is_missing)
{
    struct store *store = store_new();
    struct sim_changes changes = {0};
    put(store, "a", "1");
    sim_changes_collect(&changes, store);
    for (unsigned i = 0; i < 5; i++) put(store, "a", "2");
    /* All changes after revision 2 are still there. */
    assert_int_equal(store_compact(store, 2), ERR_OK);
    sim_changes_collect(&changes, store);
    assert_int_equal(changes.count, 6);
    assert_int_equal(changes.complete_from, 0);
    assert_int_equal(changes.compacted, 2);
    for (unsigned i = 0; i < 5; i++) put(store, "a", "3");
    assert_int_equal(store_compact(store, 10), ERR_OK);
    sim_changes_collect(&changes, store);
    assert_int_equal(changes.complete_from, 11);
    for (store_revision revision = 1; revision <= 12; revision++)
        assert_int_equal(sim_changes_is_in_gap(&changes, revision), revision >= 8 && revision <= 10);
    assert_int_equal(changes.list[sim_changes_from(&changes, 8)].now.revision, 11);
    sim_changes_free(&changes);
    store_free(store);
}
