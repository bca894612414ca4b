/* A record returns exactly the fields that it was created with, whatever its internal format. */
#include "store/store_record.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"

static struct store_record *record_of(const struct store_record_numbers *numbers)
{
    return store_record_alloc(bytes_of_string("key"), bytes_of_string("value"), numbers);
}

static void assert_fields(const struct store_record_numbers *numbers, uint32_t number_words)
{
    struct store_record *record = record_of(numbers);
    assert_int_equal(record->number_words, number_words);
    assert_true(record->mod_revision == numbers->mod_revision);
    assert_true(store_record_create_revision(record) == numbers->create_revision);
    assert_true(store_record_version(record) == numbers->version);
    assert_true(store_record_lease(record) == numbers->lease);
    assert_int_equal(store_record_sub_revision(record), numbers->sub_revision);
    assert_int_equal(store_record_is_tombstone(record), numbers->version == 0);
    assert_true(bytes_equal(store_record_key(record), bytes_of_string("key")));
    assert_int_equal(store_record_compare_value(record, bytes_of_string("value")), 0);
    assert_null(store_record_previous(record));
    store_record_unref(record);
}

TEST(returns_the_fields_it_was_created_with)
{
    static const struct {
        store_revision create_revision, mod_revision;
        int64_t version;
        uint32_t words;
    } origins[] = {
        {5, 5, 1, 0},
        {0, 7, 0, 0}, /* a tombstone */
        {5, 6, 2, 2},
        {2, 2 + (int64_t)UINT32_MAX, UINT32_MAX, 2},
        {2, 3 + (int64_t)UINT32_MAX, 2, 4},
        {2, 9, 1 + (int64_t)UINT32_MAX, 4},
        {1, INT64_MAX, INT64_MAX, 4},
        {INT64_MAX, INT64_MAX, 1, 0},
    };
    static const uint64_t leases[] = {0, 1, UINT64_MAX};
    static const uint32_t subs[] = {0, 1, UINT32_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(origins); i++) {
        for (size_t lease = 0; lease < ARRAY_COUNT(leases); lease++) {
            for (size_t sub = 0; sub < ARRAY_COUNT(subs); sub++) {
                struct store_record_numbers numbers = {.create_revision = origins[i].create_revision,
                                                       .mod_revision = origins[i].mod_revision,
                                                       .version = origins[i].version,
                                                       .lease = leases[lease],
                                                       .sub_revision = subs[sub]};
                assert_fields(&numbers, origins[i].words + (lease > 0 ? 2 : 0) + (sub > 0 ? 1 : 0));
            }
        }
    }
}

TEST(holds_the_longest_key)
{
    uint8_t *name = mem_alloc_zero(STORE_KEY_BYTES_MAX);
    struct store_record *record =
        store_record_alloc(bytes_of(name, STORE_KEY_BYTES_MAX), bytes_of(NULL, 0),
                           &(struct store_record_numbers){.create_revision = 2, .mod_revision = 2, .version = 1});
    assert_int_equal(store_record_key(record).size, STORE_KEY_BYTES_MAX);
    store_record_unref(record);
    mem_free(name);
}

TEST(leads_to_the_version_before)
{
    struct store_record *first = record_of(&(struct store_record_numbers){2, 2, 1, 0, 0});
    struct store_record *second = record_of(&(struct store_record_numbers){2, 3, 2, 0, 0});
    store_record_set_previous(second, first);
    assert_ptr_equal(store_record_previous(second), first);
    assert_int_equal(second->key_bytes, 3);
    store_record_set_previous(second, NULL);
    assert_null(store_record_previous(second));
    store_record_unref(first);
    store_record_unref(second);
}

/* If a record's reference count saturates, the record is never freed. Otherwise it could be freed while still in
   use. */
TEST(the_reference_count_saturates)
{
    const uint32_t most = (1u << 23) - 1;
    struct store_record *record = record_of(&(struct store_record_numbers){2, 2, 1, 0, 0});
    for (uint32_t i = 1; i < most + 10; i++) store_record_ref(record);
    for (uint32_t i = 0; i < most + 10; i++) store_record_unref(record);
    assert_int_equal(record->refs, most);
    mem_free(record);
}
