/* bbolt's pages: everything that is written can be read back, and reading is safe under any corruption.
   test/compat/etcd checks that bbolt itself agrees. */
#include "etcd_files/bolt.h"

#include <stdio.h>
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"

/* A bucket whose keys and values depend only on its seed. */
struct sample {
    const char *name;
    uint64_t seed;
    uint32_t count;
    uint32_t value_bytes_max;
};

static struct bytes key_of(uint32_t number, char storage[static 300])
{
    int size = snprintf(storage, 300, "%08u", number);
    if (number % 7 == 0) size += snprintf(storage + size, 300 - (size_t)size, "%0*u", (int)(number % 280), 0);
    return bytes_of(storage, (size_t)size);
}

static size_t value_bytes_of(const struct sample *sample, uint32_t number)
{
    uint64_t mixed = random_mix(sample->seed + number);
    return mixed % 50 == 0 ? mixed % (sample->value_bytes_max * 20ull) : mixed % (sample->value_bytes_max + 1ull);
}

static void put_all(struct bolt_writer *writer, const struct sample *samples, size_t sample_count)
{
    for (size_t i = 0; i < sample_count; i++) {
        for (uint32_t number = 0; number < samples[i].count; number++) {
            char storage[300];
            size_t value_bytes = value_bytes_of(&samples[i], number);
            uint8_t *value = bolt_writer_put(writer, key_of(number, storage), value_bytes);
            assert_int_equal(value == NULL, writer->out == NULL);
            if (value != NULL) memset(value, (int)(number & 0xff), value_bytes);
        }
        bolt_writer_end_bucket(writer, samples[i].name);
    }
    bolt_writer_end(writer);
}

static struct buffer file_of(const struct sample *samples, size_t sample_count)
{
    struct bolt_writer writer = {.out = NULL};
    struct buffer file = {.data = NULL};
    put_all(&writer, samples, sample_count);
    uint64_t measured = bolt_writer_file_bytes(&writer);
    bolt_writer_begin_writing(&writer, &file);
    put_all(&writer, samples, sample_count);
    assert_int_equal(file.size, measured);
    bolt_writer_free(&writer);
    return file;
}

static void check_bucket(struct bolt *bolt, const struct sample *sample, const struct bolt_bucket *bucket)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    bolt_cursor_open(&cursor, bolt, bucket);
    for (uint32_t number = 0; number < sample->count; number++) {
        char storage[300];
        assert_int_equal(bolt_cursor_next(&cursor, &item), ERR_OK);
        assert_true(bytes_equal(item.key, key_of(number, storage)));
        assert_int_equal(item.value.size, value_bytes_of(sample, number));
        for (size_t i = 0; i < item.value.size; i++) assert_int_equal(item.value.data[i], number & 0xff);
        struct bytes key, value;
        bolt_element_get(item.element, &key, &value);
        assert_true(key.data == item.key.data && value.data == item.value.data && value.size == item.value.size);
        assert_false(item.is_bucket);
    }
    assert_int_equal(bolt_cursor_next(&cursor, &item), ERR_NOT_FOUND);
}

/* Buckets from an empty one to one with three levels of pages. */
static const struct sample samples[] = {
    {"empty", 1, 0, 0}, {"few", 2, 3, 10}, {"large", 3, 300, 3000}, {"many", 4, 40000, 20}, {"one", 5, 1, 100000},
};

TEST(test_what_is_written_is_read)
{
    struct buffer file = file_of(samples, ARRAY_COUNT(samples));
    struct bolt bolt;
    assert_true(bolt_has_magic(bytes_of(file.data, 24)));
    assert_int_equal(bolt_open(&bolt, buffer_bytes(&file)), ERR_OK);
    struct bolt_bucket root = bolt_root(&bolt);
    struct bolt_cursor cursor;
    struct bolt_item item;
    bolt_cursor_open(&cursor, &bolt, &root);
    for (size_t i = 0; i < ARRAY_COUNT(samples); i++) {
        assert_int_equal(bolt_cursor_next(&cursor, &item), ERR_OK);
        assert_true(item.is_bucket);
        assert_true(bytes_equal(item.key, bytes_of_string(samples[i].name)));
        check_bucket(&bolt, &samples[i], &item.bucket);
    }
    assert_int_equal(bolt_cursor_next(&cursor, &item), ERR_NOT_FOUND);
    buffer_free(&file);
}

/* The first page may be incomplete after a crash. Then the second one is used. */
TEST(test_one_of_the_first_pages_suffices)
{
    struct buffer file = file_of(samples, 3);
    struct bolt good, bolt;
    assert_int_equal(bolt_open(&good, buffer_bytes(&file)), ERR_OK);
    for (size_t page = 0; page < 2; page++) {
        file.data[page * BOLT_PAGE_BYTES + 40] ^= 1;
        assert_int_equal(bolt_open(&bolt, buffer_bytes(&file)), ERR_OK);
        assert_int_equal(bolt.root, good.root);
        file.data[page * BOLT_PAGE_BYTES + 40] ^= 1;
    }
    file.data[40] ^= 1;
    file.data[BOLT_PAGE_BYTES + 40] ^= 1;
    assert_int_equal(bolt_open(&bolt, buffer_bytes(&file)), ERR_CORRUPT_FILE);
    assert_non_null(strstr(bolt.corruption, "both meta pages"));
    buffer_free(&file);
}

/* The checksum is correct, so the page was written like this. */
TEST(test_no_root)
{
    struct buffer file = file_of(samples, 3);
    struct bolt bolt;
    for (size_t page = 0; page < 2; page++) {
        uint8_t *meta = file.data + page * BOLT_PAGE_BYTES;
        put_u64(meta + 32, 0);
        put_u64(meta + 72, bolt_checksum(meta));
    }
    assert_int_equal(bolt_open(&bolt, buffer_bytes(&file)), ERR_CORRUPT_FILE);
    assert_non_null(strstr(bolt.corruption, "the root page is missing"));
    buffer_free(&file);
}

TEST(test_cut_files)
{
    struct buffer file = file_of(samples, 2);
    struct bolt bolt;
    for (size_t size = 0; size < file.size; size += 100) {
        assert_int_equal(bolt_open(&bolt, bytes_of(file.data, size)), ERR_CORRUPT_FILE);
        assert_non_null(bolt.corruption);
    }
    buffer_free(&file);
}

/* Reads everything, including nested buckets. Returns the number of items before the first error. */
static uint64_t walk(struct bolt *bolt, const struct bolt_bucket *bucket, uint32_t depth)
{
    struct bolt_cursor *cursor = mem_alloc(sizeof *cursor);
    struct bolt_item item;
    uint64_t count = 0;
    bolt_cursor_open(cursor, bolt, bucket);
    while (bolt_cursor_next(cursor, &item) == ERR_OK) {
        count++;
        /* Checks that the value is readable. */
        for (size_t i = 0; i < item.value.size; i += 512) count += item.value.data[i] == 0xff;
        if (item.is_bucket && depth < 3) count += walk(bolt, &item.bucket, depth + 1);
    }
    mem_free(cursor);
    return count;
}

TEST(test_corruption)
{
    struct random random;
    random_seed(&random, 7);
    struct buffer file = file_of(samples, 3);
    for (unsigned round = 0; round < 3000; round += quick_step(5)) {
        uint8_t *copy = mem_alloc(file.size); /* exactly this size, so that the sanitizer notices a read past the end */
        memcpy(copy, file.data, file.size);
        for (unsigned flips = 1 + round % 4; flips > 0; flips--) {
            uint64_t page = random_below(&random, file.size / BOLT_PAGE_BYTES - 2) + 2;
            copy[page * BOLT_PAGE_BYTES + random_below(&random, 200)] = (uint8_t)random_u64(&random);
        }
        struct bolt bolt;
        assert_int_equal(bolt_open(&bolt, bytes_of(copy, file.size)), ERR_OK);
        struct bolt_bucket root = bolt_root(&bolt);
        assert_in_range(walk(&bolt, &root, 0), 0, 100000);
        mem_free(copy);
    }
    buffer_free(&file);
}

/* A crafted file has correct checksums. A page size of 0 would cause a division by zero. */
TEST(test_invalid_page_sizes)
{
    static const uint32_t sizes[] = {0, BOLT_META_BYTES - 1, 65537, UINT32_MAX};
    struct buffer file = file_of(samples, 3);
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        put_u32(file.data + 24, sizes[i]);
        put_u64(file.data + 72, bolt_checksum(file.data));
        struct bolt bolt;
        assert_int_equal(bolt_open(&bolt, buffer_bytes(&file)), ERR_CORRUPT_FILE);
        assert_non_null(strstr(bolt.corruption, "invalid page size"));
    }
    buffer_free(&file);
}
