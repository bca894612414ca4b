#include "replog/log/wal_format.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"

static const struct wal_segment_header example_header = {
    .log_id = 0x1122334455667788u,
    .file = {.number = 9, .created_as = 4},
    .size_bytes = 65536,
    .first_index = 77,
    .previous_term = 5,
    .previous_chain = 0xdeadbeef,
    .first_batch_number = 1234,
    .uncertain = true,
    .extent_known = true,
    .known_last_index = 99,
    .known_last_term = 6,
};

/* Computes the checksum of a block, which covers all bytes except the checksum itself. */
static uint32_t sum(uint32_t seed, const uint8_t *block)
{
    return crc32c(crc32c(seed, block, 4), block + 8, 504);
}

TEST(segment_header_is_laid_out_as_documented)
{
    uint8_t block[WAL_BLOCK_BYTES];
    memset(block, 0xff, sizeof block);
    wal_segment_header_encode(&example_header, block);
    assert_int_equal(get_u32(block), 11); /* the tag: 1 + 9 + 9 / 7 */
    assert_int_equal(get_u32(block + 4), sum(0, block));
    assert_memory_equal(block + 8, "CLSG", 4);
    assert_int_equal(get_u32(block + 12), WAL_VERSION);
    assert_true(get_u64(block + 16) == 0x1122334455667788u);
    assert_true(get_u64(block + 24) == 9);
    assert_true(get_u64(block + 32) == 65536);
    assert_true(get_u64(block + 40) == 77);
    assert_true(get_u64(block + 48) == 5);
    assert_int_equal(get_u32(block + 56), 0xdeadbeef);
    assert_int_equal(get_u32(block + 60), 0);
    assert_true(get_u64(block + 64) == 1234);
    assert_true(get_u64(block + 72) == 99);
    assert_true(get_u64(block + 80) == 6);
    assert_int_equal(block[88], 1);
    assert_true(get_u64(block + 96) == 4);
    for (size_t i = 89; i < 510; i++) assert_true(block[i] == 0 || i == 96);
    assert_int_equal(get_u16(block + 510), 0xaaaa ^ 0xcccc ^ 0xff00);

    struct wal_segment_header out;
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_OK);
    assert_true(out.log_id == example_header.log_id && out.file.number == 9 && out.file.created_as == 4 &&
                out.size_bytes == 65536);
    assert_true(out.first_index == 77 && out.previous_term == 5 && out.previous_chain == 0xdeadbeef);
    assert_true(out.first_batch_number == 1234 && out.uncertain && out.extent_known);
    assert_true(out.known_last_index == 99 && out.known_last_term == 6);

    struct wal_segment_header endless = example_header;
    endless.extent_known = false;
    wal_segment_header_encode(&endless, block);
    assert_int_equal(block[88], 3);
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_OK);
    assert_true(out.uncertain && !out.extent_known);

    struct wal_segment_header certain = example_header;
    certain.uncertain = false;
    wal_segment_header_encode(&certain, block);
    assert_true(get_u64(block + 72) == 0 && get_u64(block + 80) == 0 && block[88] == 0);
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_OK);
    assert_false(out.uncertain || out.extent_known);
}

TEST(a_flip_anywhere_corruptions_a_segment_header)
{
    uint8_t block[WAL_BLOCK_BYTES];
    wal_segment_header_encode(&example_header, block);
    struct wal_segment_header out;
    for (size_t bit = 0; bit < WAL_BLOCK_BYTES * 8; bit++) {
        block[bit / 8] ^= (uint8_t)(1u << bit % 8);
        assert_int_equal(wal_segment_header_decode(block, &out), ERR_CORRUPT_FILE);
        assert_false(wal_block_is_partial(9, block));
        block[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    put_u32(block + 12, WAL_VERSION + 1);
    put_u32(block + 4, sum(0, block));
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_BAD_VERSION);
    put_u32(block + 12, 0);
    put_u32(block + 4, sum(0, block));
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_CORRUPT_FILE);
    memset(block, 0, sizeof block);
    assert_int_equal(wal_segment_header_decode(block, &out), ERR_NO_FILE);
}

struct batch {
    struct wal_batch_location location;
    struct entry *entries[8];
    uint32_t count;
    uint8_t *data;
    size_t size;
    uint32_t blocks;
};

static void make_batch(struct batch *batch, uint32_t count, const size_t *payloads)
{
    *batch = (struct batch){.location = {0xabcdef, {3, 2}, 8192, 0x100000007u}, .count = count};
    size_t record_bytes = 0;
    uint32_t chain = 0x1234;
    for (uint32_t i = 0; i < count; i++) {
        struct entry *entry = entry_new(ENTRY_COMMAND, payloads[i]);
        for (size_t b = 0; b < payloads[i]; b++) entry_payload(entry)[b] = (uint8_t)(b * 7 + i + 1);
        entry_seal(entry, 41 + i, 6 + i / 2, chain);
        chain = entry_chain(entry);
        record_bytes += entry->record_bytes;
        batch->entries[i] = entry;
    }
    batch->size = wal_batch_file_bytes(record_bytes);
    batch->blocks = (uint32_t)((record_bytes + 24 + 477) / 478);
    batch->data = mem_alloc(batch->size);
    memset(batch->data, 0xee, batch->size);
    wal_batch_encode(&batch->location, 40, batch->entries, count, batch->data);
}

static void free_batch(struct batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) entry_unref(batch->entries[i]);
    mem_free(batch->data);
}

TEST(batch_is_laid_out_as_documented)
{
    static const size_t payloads[] = {5, 600, 0, 900};
    struct batch batch;
    make_batch(&batch, 4, payloads);
    assert_int_equal(batch.size % WAL_BATCH_ALIGNMENT, 0);

    uint8_t content[8192];
    size_t content_bytes = 0;
    for (uint32_t b = 0; b < batch.blocks; b++) {
        const uint8_t *block = batch.data + b * 512;
        uint8_t front[20];
        put_u64(front, 0xabcdef);
        put_u64(front + 8, 2);
        put_u32(front + 16, 16 + b);
        assert_int_equal(block[0], 4);
        assert_int_equal(block[1], 0);
        assert_int_equal(get_u32(block + 4), sum(crc32c(0, front, 20), block));
        assert_int_equal(get_u32(block + 8), 7);
        assert_int_equal(get_u16(block + 12), b);
        assert_int_equal(get_u16(block + 14), batch.blocks);
        size_t used = get_u16(block + 2);
        assert_true(get_u64(block + 16) == 44 && get_u64(block + 24) == 7);
        memcpy(content + content_bytes, block + 32, used);
        content_bytes += used;
        if (b + 1 < batch.blocks) assert_int_equal(used, 478);
        for (size_t i = 32 + used; i < 510; i++) assert_int_equal(block[i], 0);
        assert_int_equal(get_u16(block + 510), 0xf0f0);
    }
    for (size_t i = batch.blocks * 512; i < batch.size; i++) assert_int_equal(batch.data[i], 0);
    assert_true(get_u64(content) == 41 && get_u64(content + 8) == 40);
    assert_int_equal(get_u32(content + 16), 4);
    assert_int_equal(get_u32(content + 20), content_bytes - 24);
    size_t at = 24;
    for (uint32_t i = 0; i < 4; i++) {
        assert_memory_equal(content + at, batch.entries[i]->record, batch.entries[i]->record_bytes);
        at += batch.entries[i]->record_bytes;
    }
    assert_int_equal(at, content_bytes);
    free_batch(&batch);
}

static enum error decode(const struct batch *batch, uint64_t *bad_offset)
{
    struct entry **entries;
    uint32_t count;
    enum error error = wal_batch_decode(&batch->location, batch->data, batch->size, &entries, &count, bad_offset);
    if (error != ERR_OK) return error;
    assert_int_equal(count, batch->count);
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(entries[i]->record_bytes, batch->entries[i]->record_bytes);
        assert_memory_equal(entries[i]->record, batch->entries[i]->record, entries[i]->record_bytes);
        entry_unref(entries[i]);
    }
    mem_free(entries);
    return ERR_OK;
}

TEST(batches_of_all_sizes_come_back)
{
    struct random random;
    random_seed(&random, 3);
    for (size_t payload = 0; payload < 1100; payload++) {
        struct batch batch;
        make_batch(&batch, 1, &payload);
        uint64_t bad_offset;
        assert_int_equal(decode(&batch, &bad_offset), ERR_OK);
        free_batch(&batch);
    }
    for (int round = 0; round < 200; round++) {
        size_t payloads[8];
        uint32_t count = (uint32_t)random_between(&random, 1, 8);
        for (uint32_t i = 0; i < count; i++) payloads[i] = random_below(&random, round % 2 ? 40 : 20000);
        struct batch batch;
        make_batch(&batch, count, payloads);
        uint64_t bad_offset;
        assert_int_equal(decode(&batch, &bad_offset), ERR_OK);
        free_batch(&batch);
    }
}

TEST(a_flip_anywhere_in_a_batch_is_found)
{
    static const size_t payloads[] = {5, 600, 0, 900};
    struct batch batch;
    make_batch(&batch, 4, payloads);
    uint64_t bad_offset;
    for (size_t bit = 0; bit < batch.blocks * 512 * 8; bit++) {
        batch.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        assert_int_equal(decode(&batch, &bad_offset), ERR_CORRUPT_FILE);
        assert_true(bad_offset == 8192 + bit / 8 / 512 * 512);
        struct wal_block_header header;
        uint32_t block = (uint32_t)(bit / 8 / 512);
        assert_int_equal(wal_block_verify(0xabcdef, batch.location.file, 16 + block, batch.data + block * 512, &header),
                         WAL_BLOCK_CORRUPT);
        batch.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    /* The same bytes at another location are rejected: in another log or segment, at another offset, with another
       number, or incomplete. */
    struct batch moved = batch;
    moved.location.log_id++;
    assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    moved = batch;
    moved.location.file.number++;
    assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    moved = batch;
    moved.location.file.created_as++;
    assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    moved = batch;
    moved.location.offset += WAL_BATCH_ALIGNMENT;
    assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    moved = batch;
    moved.location.batch_number++;
    assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    for (size_t size = 0; size < (size_t)batch.blocks * 512; size += 100) {
        moved = batch;
        moved.size = size;
        assert_int_equal(decode(&moved, &bad_offset), ERR_CORRUPT_FILE);
    }
    assert_int_equal(decode(&batch, &bad_offset), ERR_OK);
    free_batch(&batch);
}

TEST(a_block_torn_at_any_byte_is_partial)
{
    static const size_t payloads[] = {5, 600, 0, 900};
    struct batch batch;
    make_batch(&batch, 4, payloads);
    for (uint32_t b = 0; b < batch.blocks; b++) {
        struct wal_block_header header;
        uint8_t *block = batch.data + b * 512;
        assert_int_equal(wal_block_verify(0xabcdef, batch.location.file, 16 + b, block, &header), WAL_BLOCK_GOOD);
        for (size_t cut = 512; cut-- > 0;) {
            block[cut] = 0;
            bool zero = true;
            for (size_t i = 0; i < 512; i++) zero = zero && block[i] == 0;
            assert_int_equal(wal_block_is_zero(block), zero);
            assert_int_equal(wal_block_verify(0xabcdef, batch.location.file, 16 + b, block, &header),
                             zero ? WAL_BLOCK_UNWRITTEN : WAL_BLOCK_PARTIAL);
        }
    }
    free_batch(&batch);
    assert_string_equal(wal_block_state_name(WAL_BLOCK_GOOD), "good");
    assert_string_equal(wal_block_state_name(WAL_BLOCK_UNWRITTEN), "untouched");
    assert_string_equal(wal_block_state_name(WAL_BLOCK_PARTIAL), "cut");
    assert_string_equal(wal_block_state_name(WAL_BLOCK_CORRUPT), "corrupt");
}

/* This must hold for any earlier use of the file, and for a batch's blocks as well as its padding. */
TEST(a_block_torn_over_an_old_one_is_partial)
{
    static const size_t payloads[] = {900};
    struct batch old, new;
    struct wal_block_header header;
    uint8_t block[WAL_BLOCK_BYTES];
    for (uint64_t before = 101; before <= 123; before++) {
        make_batch(&old, 1, payloads);
        old.location.file = (struct wal_file){before, 100};
        wal_batch_encode(&old.location, 40, old.entries, 1, old.data);
        for (uint64_t number = before + 1; number < before + WAL_TAGS; number++) {
            make_batch(&new, 1, payloads);
            new.location.file = (struct wal_file){number, 100};
            wal_batch_encode(&new.location, 40, new.entries, 1, new.data);
            for (uint32_t padding = 0; padding <= 1; padding++) {
                const uint8_t *written = new.data + (padding ? 7 : 0) * 512;
                for (size_t cut = 0; cut <= 512; cut++) {
                    memcpy(block, written, cut);
                    memcpy(block + cut, old.data + cut, 512 - cut);
                    bool whole = memcmp(block, written, 512) == 0, untouched = memcmp(block, old.data, 512) == 0;
                    enum wal_block_state expected = untouched ? WAL_BLOCK_UNWRITTEN
                                                    : !whole  ? WAL_BLOCK_PARTIAL
                                                    : padding ? WAL_BLOCK_UNWRITTEN
                                                              : WAL_BLOCK_GOOD;
                    assert_int_equal(wal_block_verify(0xabcdef, new.location.file, 16, block, &header), expected);
                }
            }
            free_batch(&new);
        }
        free_batch(&old);
    }
}

TEST(names_are_parsed_exactly)
{
    char name[WAL_SEGMENT_NAME_BYTES];
    static const uint64_t numbers[] = {1, 10, 255, 0x123456789abcdef0u, UINT64_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) {
        for (size_t j = 0; j <= i; j++) {
            struct wal_file file = {0};
            wal_segment_name((struct wal_file){numbers[i], numbers[j]}, name);
            assert_true(wal_segment_name_parse(name, &file));
            assert_true(file.number == numbers[i] && file.created_as == numbers[j]);
        }
    }
    wal_segment_name((struct wal_file){0xa1, 0xa1}, name);
    assert_string_equal(name, "log-00000000000000a1.seg");
    wal_segment_name((struct wal_file){0xa1, 0x9f}, name);
    assert_string_equal(name, "log-00000000000000a1-000000000000009f.seg");
    static const char *const others[] = {
        "",
        "log-",
        "log-00000000000000a1",
        "log-00000000000000a1.se",
        "log-00000000000000a1.segx",
        "log-00000000000000A1.seg",
        "log-0000000000000a1.seg",
        "log-000000000000000a1.seg",
        "Log-00000000000000a1.seg",
        "log-00000000000000 1.seg",
        "log-00000000000000a1.seg.damaged-1",
        "log-0000000000000000.seg",
        "log-00000000000000a1-0000000000000000.seg",
        "log-00000000000000a1-00000000000000a1.seg",
        "log-00000000000000a1-00000000000000a2.seg",
        "log-00000000000000a1-000000000000009f.segx",
        "log-00000000000000a1-000000000000009f",
        "log-00000000000000a1_000000000000009f.seg",
        "metadata",
    };
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
        struct wal_file file = {4711, 4711};
        assert_false(wal_segment_name_parse(others[i], &file));
        assert_true(file.number == 4711 && file.created_as == 4711);
    }
}
