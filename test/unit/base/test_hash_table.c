#include "base/hash_table.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"

#define SEED UINT64_C(0x5eed)

struct item {
    uint64_t key;
    struct hash_link link;
    uint64_t inserted_at; /* the step of the test; 0 if the item isn't in the table */
    unsigned visit_count;
};

/* Hashes keep only these bits, so that a test can make them collide. */
static uint64_t hash_mask;
static size_t hash_call_count;

static uint64_t hash_key(uint64_t key)
{
    return random_mix(key ^ SEED) & hash_mask;
}

static uint64_t hash_item(const struct hash_link *link, uint64_t seed)
{
    hash_call_count++;
    return random_mix(CONTAINER_OF(link, struct item, link)->key ^ seed) & hash_mask;
}

static int use_all_bits(void **state)
{
    (void)state;
    hash_mask = UINT64_MAX;
    return 0;
}

static void insert(struct hash_table *table, struct item *item)
{
    hash_table_insert(table, &item->link, hash_item, SEED);
}

static void take_out(struct hash_table *table, struct item *item)
{
    hash_table_remove(table, &item->link, hash_key(item->key));
}

static struct item *find(const struct hash_table *table, uint64_t key)
{
    for (struct hash_link *link = hash_table_chain(table, hash_key(key)); link != NULL; link = link->next) {
        struct item *item = CONTAINER_OF(link, struct item, link);
        if (item->key == key) return item;
    }
    return NULL;
}

TEST_WITH(a_table_of_zeros_is_empty, use_all_bits, NULL)
{
    struct hash_table table = {0};
    assert_null(find(&table, 1));
    assert_null(hash_table_next(&table, &(struct hash_cursor){0}));
    hash_table_shrink(&table);
    assert_int_equal(hash_table_memory_bytes(&table), 0);

    struct item item = {.key = 1};
    insert(&table, &item);
    assert_ptr_equal(find(&table, 1), &item);

    hash_table_free(&table);
    assert_null(find(&table, 1));
    assert_int_equal(table.count, 0);
}

enum { MODEL_ITEMS = 300, MODEL_KEYS = 200 };

/* The model is the array of items: those with `inserted_at` are in the table. Some of them share a key. */
static void compare_with_model(const struct hash_table *table, struct item *items)
{
    struct hash_cursor cursor = {0};
    for (struct hash_link *link; (link = hash_table_next(table, &cursor)) != NULL;) {
        CONTAINER_OF(link, struct item, link)->visit_count++;
    }

    struct item *newest[MODEL_KEYS] = {NULL};
    size_t count = 0;
    for (struct item *item = items; item < items + MODEL_ITEMS; item++) {
        assert_int_equal(item->visit_count, item->inserted_at != 0);
        item->visit_count = 0;
        if (item->inserted_at == 0) continue;
        count++;
        if (newest[item->key] == NULL || newest[item->key]->inserted_at < item->inserted_at) newest[item->key] = item;
    }
    assert_int_equal(table->count, count);
    for (uint64_t key = 0; key < MODEL_KEYS; key++) assert_ptr_equal(find(table, key), newest[key]);
}

TEST(random_changes_agree_with_a_model)
{
    /* Good hashes, all equal, only low bits, and only bits that late bucket splits use. */
    static const uint64_t masks[] = {UINT64_MAX, 0, 0x3, 0x1c0};
    for (size_t i = 0; i < ARRAY_COUNT(masks); i++) {
        hash_mask = masks[i];
        struct hash_table table = {0};
        struct item items[MODEL_ITEMS];
        for (size_t k = 0; k < MODEL_ITEMS; k++) items[k] = (struct item){.key = k % MODEL_KEYS};

        for (uint64_t step = 1; step <= 8000; step++) {
            /* The table fills and drains in waves, so it passes each power of two in both directions. */
            uint64_t drawn = random_mix(step << 8 | i);
            bool is_wanted = (step / 2000 % 2 == 0) != ((drawn >> 32) % 100 == 0);
            struct item *item = &items[drawn % MODEL_ITEMS];
            if (is_wanted == (item->inserted_at != 0)) continue;

            if (is_wanted) {
                insert(&table, item);
            } else {
                take_out(&table, item);
            }
            item->inserted_at = is_wanted ? step : 0;
            if ((drawn >> 48) % 4 == 0) hash_table_shrink(&table);
            compare_with_model(&table, items);
        }
        hash_table_free(&table);
    }
}

TEST_WITH(an_iteration_may_free_the_entry_that_it_is_at, use_all_bits, NULL)
{
    enum { COUNT = 1000 };
    struct hash_table table = {0};
    for (uint64_t key = 0; key < COUNT; key++) {
        struct item *item = mem_alloc_zero(sizeof *item);
        item->key = key;
        insert(&table, item);
    }

    /* The first pass frees the even keys, and the second one the others. */
    for (unsigned pass = 0; pass < 2; pass++) {
        size_t visit_count = 0;
        struct hash_cursor cursor = {0};
        for (struct hash_link *link; (link = hash_table_next(&table, &cursor)) != NULL; visit_count++) {
            struct item *item = CONTAINER_OF(link, struct item, link);
            assert_int_equal(item->visit_count++, pass);
            if (item->key % 2 != pass) continue;
            take_out(&table, item);
            mem_free(item);
        }
        assert_int_equal(visit_count, pass == 0 ? COUNT : COUNT / 2);
    }
    assert_int_equal(table.count, 0);
    hash_table_free(&table);
}

TEST_WITH(work_and_memory_stay_small_for_each_entry, use_all_bits, NULL)
{
    enum { COUNT = 200000, CHAIN_MAX = 16, SMALL_BYTES = 128 };
    struct hash_table table = {0};
    struct item *items = mem_alloc_zero(COUNT * sizeof *items);
    for (size_t i = 0; i < COUNT; i++) {
        items[i].key = i;
        hash_call_count = 0;
        insert(&table, &items[i]);
        assert_in_range(hash_call_count, 1, 1 + CHAIN_MAX);
        assert_in_range(hash_table_memory_bytes(&table), 8 * table.count, 16 * table.count + SMALL_BYTES);
    }

    size_t link_count = 0;
    for (size_t i = 0; i < COUNT; i++) {
        const struct hash_link *link = hash_table_chain(&table, hash_key(i));
        for (link_count++; link != &items[i].link; link = link->next) link_count++;
    }
    assert_true(link_count < 2 * COUNT);

    for (size_t i = 0; i < COUNT; i++) {
        take_out(&table, &items[i]);
        hash_table_shrink(&table);
        assert_in_range(hash_table_memory_bytes(&table), 8 * table.count, 32 * table.count + SMALL_BYTES);
    }
    assert_int_equal(hash_table_memory_bytes(&table), 0);
    mem_free(items);
}

TEST_WITH(the_order_does_not_depend_on_addresses, use_all_bits, NULL)
{
    enum { COUNT = 100 };
    struct hash_table one = {0}, other = {0};
    struct item ascending[COUNT], descending[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        ascending[i] = descending[COUNT - 1 - i] = (struct item){.key = i};
        insert(&one, &ascending[i]);
        insert(&other, &descending[COUNT - 1 - i]);
    }

    struct hash_cursor in_one = {0}, in_other = {0};
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(CONTAINER_OF(hash_table_next(&one, &in_one), struct item, link)->key,
                         CONTAINER_OF(hash_table_next(&other, &in_other), struct item, link)->key);
    }
    hash_table_free(&one);
    hash_table_free(&other);
}
