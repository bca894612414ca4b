#include "replog/core/dedup.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

#define BUDGET 12345u
#define WINDOW_BYTES (24u + DEDUP_WINDOW / 8)
#define HEADER_BYTES 16u

static struct dedup_table fresh(void)
{
    struct dedup_table table;
    dedup_init(&table, BUDGET);
    return table;
}

/* Records a sequence, and checks that dedup_contains agrees before and after. */
static bool record(struct dedup_table *table, member_id member, uint64_t incarnation, uint64_t sequence)
{
    bool known = dedup_contains(table, member, incarnation, sequence);
    bool recorded = dedup_record(table, member, incarnation, sequence);
    assert_int_equal(known, !recorded);
    assert_true(dedup_contains(table, member, incarnation, sequence));
    assert_false(dedup_record(table, member, incarnation, sequence));
    return recorded;
}

TEST(test_repeats)
{
    struct dedup_table table = fresh();
    for (uint64_t sequence = 1; sequence <= 10; sequence++) assert_true(record(&table, 7, 1, sequence));
    for (uint64_t sequence = 1; sequence <= 10; sequence++) assert_false(record(&table, 7, 1, sequence));
    assert_false(dedup_contains(&table, 7, 1, 11));
    /* Each member has its own sequences. */
    assert_false(dedup_contains(&table, 8, 1, 5));
    assert_true(record(&table, 8, 1, 5));
    assert_false(dedup_contains(&table, 8, 1, 4));
    assert_int_equal(table.count, 2);
    dedup_free(&table);
}

TEST(test_out_of_order)
{
    struct dedup_table table = fresh();
    static const uint64_t order[] = {5, 3, 9, 1, 4, 8, 2, 7, 6};
    for (size_t i = 0; i < ARRAY_COUNT(order); i++) assert_true(record(&table, 1, 1, order[i]));
    for (size_t i = 0; i < ARRAY_COUNT(order); i++) assert_false(record(&table, 1, 1, order[i]));
    assert_true(record(&table, 1, 1, 10));
    dedup_free(&table);
}

TEST(test_incarnations)
{
    struct dedup_table table = fresh();
    assert_true(record(&table, 1, 5, 1));
    assert_true(record(&table, 1, 5, 2));
    /* Commands of an older incarnation are always too late. */
    assert_false(record(&table, 1, 4, 1));
    assert_false(record(&table, 1, 4, 999));
    assert_false(record(&table, 1, 0, 3));
    /* Querying a newer incarnation changes nothing. */
    assert_false(dedup_contains(&table, 1, 6, 1));
    assert_true(dedup_contains(&table, 1, 5, 2));
    assert_false(dedup_contains(&table, 1, 5, 3));
    /* A newer incarnation starts again, also with low sequences. The previous one has ended. */
    assert_true(record(&table, 1, 6, 2));
    assert_true(record(&table, 1, 6, 1));
    assert_false(record(&table, 1, 5, 3));
    assert_true(record(&table, 1, UINT64_MAX, 1));
    assert_false(record(&table, 1, UINT64_MAX - 1, 2));
    assert_int_equal(table.count, 1);
    dedup_free(&table);
}

/* Checks one sequence at each edge of the window, at several positions in the ring. */
TEST(test_window_edges)
{
    static const uint64_t highest[] = {DEDUP_WINDOW,         DEDUP_WINDOW + 1, 2 * DEDUP_WINDOW - 1, 2 * DEDUP_WINDOW,
                                       5 * DEDUP_WINDOW + 7, 1ull << 40,       UINT64_MAX - 1,       UINT64_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(highest); i++) {
        struct dedup_table table = fresh();
        assert_true(record(&table, 1, 1, highest[i]));
        assert_false(record(&table, 1, 1, highest[i] - DEDUP_WINDOW)); /* older than the window */
        assert_true(record(&table, 1, 1, highest[i] - DEDUP_WINDOW + 1));
        assert_true(record(&table, 1, 1, highest[i] - 1));
        assert_true(record(&table, 1, 1, highest[i] - DEDUP_WINDOW / 2));
        assert_false(record(&table, 1, 1, highest[i]));
        if (highest[i] < UINT64_MAX) {
            /* The window moves by one. Its oldest sequence drops out, and the new one takes its slot. */
            assert_true(record(&table, 1, 1, highest[i] + 1));
            assert_false(record(&table, 1, 1, highest[i] + 1 - DEDUP_WINDOW));
            assert_true(record(&table, 1, 1, highest[i] + 2 - DEDUP_WINDOW));
        }
        dedup_free(&table);
    }
}

/* A jump forgets exactly the sequences that it passes. */
TEST(test_leaps)
{
    static const uint64_t leaps[] = {2,
                                     63,
                                     64,
                                     65,
                                     DEDUP_WINDOW - 1,
                                     DEDUP_WINDOW,
                                     DEDUP_WINDOW + 1,
                                     2 * DEDUP_WINDOW - 1,
                                     2 * DEDUP_WINDOW,
                                     2 * DEDUP_WINDOW + 1,
                                     10 * DEDUP_WINDOW + 3};
    for (size_t i = 0; i < ARRAY_COUNT(leaps); i++) {
        struct dedup_table table = fresh();
        for (uint64_t sequence = 1; sequence <= DEDUP_WINDOW; sequence++) {
            assert_true(dedup_record(&table, 1, 1, sequence));
        }
        uint64_t target = DEDUP_WINDOW + leaps[i];
        assert_true(dedup_record(&table, 1, 1, target));
        for (uint64_t sequence = 1; sequence < target; sequence++) {
            bool too_old = sequence + DEDUP_WINDOW <= target;
            bool seen = sequence <= DEDUP_WINDOW;
            assert_int_equal(dedup_contains(&table, 1, 1, sequence), too_old || seen);
        }
        dedup_free(&table);
    }
}

/* Compares the table with a plain list of recorded sequences. */
TEST(test_random)
{
    enum { SPACE = 6 * DEDUP_WINDOW };
    struct random random;
    random_seed(&random, 20250101);
    bool *seen = mem_alloc_zero(SPACE + 1);
    struct dedup_table table = fresh();
    uint64_t highest = 0, incarnation = 1, recorded = 0, rejected = 0;
    for (int i = 0; i < 200000; i++) {
        if (highest > SPACE - 100 && random_chance(&random, 5)) {
            incarnation++;
            highest = 0;
            memset(seen, 0, SPACE + 1);
        }
        /* Mostly close to the newest sequence, sometimes far before or after it. */
        uint64_t sequence = 1 + random_below(&random, SPACE);
        if (!random_chance(&random, 2) && (random_chance(&random, 950) || sequence > highest)) {
            uint64_t low = highest > 40 ? highest - 40 : 1;
            sequence = random_between(&random, low, highest + 5 < SPACE ? highest + 5 : SPACE);
        }
        bool expected = sequence > highest || (sequence + DEDUP_WINDOW > highest && !seen[sequence]);
        assert_int_equal(dedup_contains(&table, 9, incarnation, sequence), !expected);
        assert_int_equal(dedup_record(&table, 9, incarnation, sequence), expected);
        recorded += expected;
        rejected += !expected;
        seen[sequence] = true;
        if (sequence > highest) highest = sequence;
    }
    assert_true(recorded > 1000 && rejected > 1000);
    mem_free(seen);
    dedup_free(&table);
}

TEST(test_members_max)
{
    struct dedup_table table = fresh();
    for (member_id member = 1; member <= DEDUP_MEMBERS_MAX; member++) assert_true(record(&table, member, 1, member));
    for (member_id member = 1; member <= DEDUP_MEMBERS_MAX; member++) {
        assert_true(dedup_contains(&table, member, 1, member));
        assert_false(dedup_contains(&table, member, 1, member + 1));
        assert_true(record(&table, member, 1, member + 1));
    }
    assert_int_equal(table.count, DEDUP_MEMBERS_MAX);
    dedup_free(&table);
}

TEST(test_removed_members_are_forgotten)
{
    static const struct configuration members = {.count = 3, .items = {{.id = 3}, {.id = 100}, {.id = 5}}};
    struct dedup_table table = fresh();
    for (member_id member = 1; member <= DEDUP_MEMBERS_MAX; member++) assert_true(record(&table, member, 1, member));
    dedup_reserve_slot(&table, &members);
    assert_int_equal(table.count, 2);
    assert_true(dedup_contains(&table, 3, 1, 3));
    assert_true(dedup_contains(&table, 5, 1, 5));
    assert_true(record(&table, 100, 1, 1));
    assert_true(record(&table, 7, 1, 1));
    dedup_reserve_slot(&table, &members); /* no window has to be dropped */
    assert_int_equal(table.count, 4);
    dedup_retain(&table, &members);
    assert_int_equal(table.count, 3);
    dedup_free(&table);
}

/* ---- as bytes ---- */

static void assert_equal_tables(const struct dedup_table *a, const struct dedup_table *b)
{
    struct buffer first = {0}, second = {0};
    dedup_encode(a, &first);
    dedup_encode(b, &second);
    assert_true(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);
}

TEST(test_encode_empty)
{
    struct dedup_table table = fresh();
    struct buffer out = {0};
    dedup_encode(&table, &out);
    assert_int_equal(out.size, HEADER_BYTES);
    assert_int_equal(get_u32(out.data), 1);
    assert_int_equal(get_u32(out.data + 4), 0);
    assert_int_equal(get_u64(out.data + 8), BUDGET);
    struct dedup_table loaded;
    dedup_init(&loaded, 1);
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_OK);
    assert_int_equal(loaded.count, 0);
    assert_int_equal(loaded.machine_number, BUDGET); /* the replicated limit applies */
    dedup_free(&loaded);
    buffer_free(&out);
    dedup_free(&table);
}

TEST(test_encode_decode)
{
    struct random random;
    random_seed(&random, 4711);
    struct dedup_table table = fresh();
    for (int i = 0; i < 5000; i++) {
        dedup_record(&table, 1 + random_below(&random, 5), 3, 1 + random_below(&random, 3 * DEDUP_WINDOW));
    }
    struct buffer out = {0};
    buffer_append_string(&out, "before"); /* the function appends to the buffer */
    dedup_encode(&table, &out);
    assert_int_equal(out.size, 6 + HEADER_BYTES + 5 * WINDOW_BYTES);
    struct dedup_table loaded = fresh();
    assert_true(dedup_record(&loaded, 77, 1, 1)); /* this window will be replaced */
    assert_int_equal(dedup_decode(&loaded, bytes_of(out.data + 6, out.size - 6)), ERR_OK);
    assert_equal_tables(&table, &loaded);
    assert_false(dedup_contains(&loaded, 77, 1, 1));
    /* Both continue in the same way. */
    for (int i = 0; i < 20000; i++) {
        member_id member = 1 + random_below(&random, 6);
        uint64_t incarnation = 3 + random_chance(&random, 1);
        uint64_t sequence = 1 + random_below(&random, 4 * DEDUP_WINDOW);
        assert_int_equal(dedup_record(&table, member, incarnation, sequence),
                         dedup_record(&loaded, member, incarnation, sequence));
    }
    assert_equal_tables(&table, &loaded);
    dedup_free(&loaded);
    dedup_free(&table);
    buffer_free(&out);
}

TEST(test_corruption)
{
    struct dedup_table table = fresh();
    dedup_record(&table, 1, 1, 5);
    dedup_record(&table, 2, 1, 6);
    struct buffer out = {0};
    dedup_encode(&table, &out);
    struct dedup_table loaded = fresh();
    /* Truncated at any offset. */
    for (size_t size = 0; size < out.size; size += size < 64 || size > out.size - 64 ? 1 : 37) {
        uint8_t *exact = mem_alloc(size + 1);
        memcpy(exact, out.data, size);
        assert_int_equal(dedup_decode(&loaded, bytes_of(exact, size)), ERR_CORRUPT_FILE);
        mem_free(exact);
    }
    buffer_append_byte(&out, 0);
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
    out.size--;
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_OK);

    put_u32(out.data, 2);
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_BAD_VERSION);
    put_u32(out.data, 0);
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_BAD_VERSION);
    put_u32(out.data, 1);

    static const uint32_t counts[] = {0, 1, 3, DEDUP_MEMBERS_MAX, DEDUP_MEMBERS_MAX + 1, 0x7fffffff, UINT32_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(counts); i++) {
        put_u32(out.data + 4, counts[i]);
        assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
    }
    put_u32(out.data + 4, 2);

    put_u64(out.data + HEADER_BYTES, 0); /* no member */
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
    put_u64(out.data + HEADER_BYTES, 2); /* a member appears twice, so its second window would never be found */
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
    put_u64(out.data + HEADER_BYTES, 1);
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_OK);
    assert_equal_tables(&table, &loaded);
    dedup_free(&loaded);
    dedup_free(&table);
    buffer_free(&out);
}

TEST(test_full_table_round_trip)
{
    struct dedup_table table = fresh();
    for (member_id member = 1; member <= DEDUP_MEMBERS_MAX; member++) {
        assert_true(dedup_record(&table, member << 32, member, member * 1000));
    }
    struct buffer out = {0};
    dedup_encode(&table, &out);
    assert_int_equal(out.size, HEADER_BYTES + DEDUP_MEMBERS_MAX * WINDOW_BYTES);
    struct dedup_table loaded = fresh();
    assert_int_equal(dedup_decode(&loaded, buffer_bytes(&out)), ERR_OK);
    assert_equal_tables(&table, &loaded);
    dedup_free(&loaded);
    dedup_free(&table);
    buffer_free(&out);
}

/* The digest reveals any difference between the tables of two members. */
TEST(test_any_difference_is_in_the_digest)
{
    struct dedup_table table;
    dedup_init(&table, 5);
    for (member_id member = 1; member <= 3; member++) dedup_record(&table, member, 7, 1);
    uint64_t digest = dedup_digest(&table);
    table.machine_number ^= 1;
    assert_true(dedup_digest(&table) != digest);
    table.machine_number ^= 1;
    for (uint32_t slot = 0; slot < 3; slot++) {
        table.slots[slot].incarnation ^= 1ull << 50;
        assert_true(dedup_digest(&table) != digest);
        table.slots[slot].incarnation ^= 1ull << 50;
        /* The bit of a much later sequence, which isn't used until the window moves there. */
        uint64_t *last = &table.slots[slot].bits[DEDUP_WINDOW / 64 - 1];
        *last ^= 1ull << 63;
        assert_true(dedup_digest(&table) != digest);
        *last ^= 1ull << 63;
    }
    assert_true(dedup_digest(&table) == digest);
    dedup_free(&table);
}
