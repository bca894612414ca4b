/* Reading a corrupt log: returns everything that isn't corrupt, invents nothing, and reports what is lost. */

#include "../unit.h"
#include "log_fixture.h"
#include "replog/log/wal_salvage.h"

static struct wal_salvage *salvage(const struct fixture *fixture, raft_index base_index)
{
    struct wal_salvage *salvage = wal_salvage_new(FIXTURE_LOG_ID, base_index);
    for (uint32_t i = 0; i < fixture->segment_count; i++) {
        const struct fixture_segment *segment = &fixture->segments[i];
        if (!segment->missing) wal_salvage_segment(salvage, segment->file, bytes_of(segment->data, segment->size));
    }
    return salvage;
}

static bool is_same(const struct entry *a, const struct entry *b)
{
    return a->record_bytes == b->record_bytes && memcmp(a->record, b->record, a->record_bytes) == 0;
}

/* Checks that the complete entries equal the log's, and returns their number. */
static uint32_t count_intact(const struct fixture *fixture, const struct wal_salvage *salvage)
{
    uint32_t count = 0;
    for (raft_index i = wal_salvage_first_index(salvage); i <= wal_salvage_last_index(salvage); i++) {
        const struct wal_salvaged *item = wal_salvage_entry(salvage, i);
        if (!item->whole) continue;
        assert_true(i <= fixture->log.count);
        assert_true(is_same(item->entry, fixture->log.entries[i - 1]));
        count++;
    }
    return count;
}

TEST(test_an_intact_log)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct fixture fixture;
        fixture_init(&fixture, seed);
        fixture_write_many(&fixture, 3, 64 * 1024, 2000);
        raft_index base = seed % 2 == 0 ? fixture.log.count / 2 : 0;
        struct wal_salvage *salvaged = salvage(&fixture, base);
        assert_int_equal(wal_salvage_first_index(salvaged), base + 1);
        assert_int_equal(wal_salvage_last_index(salvaged), fixture.log.count);
        assert_int_equal(count_intact(&fixture, salvaged), fixture.log.count - base);
        wal_salvage_free(salvaged);
        fixture_free(&fixture);
    }
}

static void corruption(struct fixture *fixture, uint8_t *block)
{
    unsigned variant = (unsigned)random_below(&fixture->random, 3);
    if (variant == 0)
        block[random_below(&fixture->random, WAL_BLOCK_BYTES)] ^= (uint8_t)(1 + random_below(&fixture->random, 255));
    if (variant == 1) memset(block, 0, WAL_BLOCK_BYTES);
    for (size_t i = 0; variant == 2 && i < WAL_BLOCK_BYTES; i++) block[i] = (uint8_t)random_u64(&fixture->random);
}

/* Returns how many entries of the batch are completely or partly in the block. */
static uint32_t count_in_block(const struct fixture *fixture, const struct fixture_batch *batch, uint32_t block)
{
    size_t begin = (size_t)block * WAL_BLOCK_CONTENT_BYTES, at = WAL_BATCH_HEADER_BYTES;
    uint32_t count = 0;
    for (raft_index i = batch->first_index; i <= batch->last_index; i++) {
        size_t size = fixture->log.entries[i - 1]->record_bytes;
        count += at < begin + WAL_BLOCK_CONTENT_BYTES && at + size > begin;
        at += size;
    }
    return count;
}

/* Corrupts each block in turn. All entries outside of it are found. */
TEST(test_a_corrupt_block_loses_only_its_own_entries)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct fixture fixture;
        fixture_init(&fixture, seed);
        fixture_add_segment(&fixture, 256 * 1024);
        for (uint32_t i = 0; i < 12; i++) {
            uint32_t count = (uint32_t)random_between(&fixture.random, 1, 12);
            fixture_write_batch(&fixture, fixture.log.count + 1, count, i % 3 == 0 ? 3000 : 100);
        }
        for (uint32_t i = 0; i < fixture.batch_count; i++) {
            const struct fixture_batch *batch = &fixture.batches[i];
            for (uint32_t block = 0; block < batch->blocks; block++) {
                uint8_t *data = fixture_block(&fixture, batch, block), before[WAL_BLOCK_BYTES];
                memcpy(before, data, WAL_BLOCK_BYTES);
                corruption(&fixture, data);
                struct wal_salvage *salvaged = salvage(&fixture, 0);
                uint32_t lost = fixture.log.count - count_intact(&fixture, salvaged);
                assert_true(lost <= count_in_block(&fixture, batch, block));
                wal_salvage_free(salvaged);
                memcpy(data, before, WAL_BLOCK_BYTES);
            }
        }
        fixture_free(&fixture);
    }
}

/* A bit of a value is corrupt. The value is lost, but the put itself and all later entries are found. */
TEST(test_remains)
{
    struct fixture fixture;
    fixture_init(&fixture, 1);
    fixture_add_segment(&fixture, 64 * 1024);
    for (uint32_t i = 0; i < 3; i++) fixture_write_batch(&fixture, i + 1, 1, 100);
    const struct entry *second = fixture.log.entries[1];
    assert_true(second->record_bytes > ENTRY_HEADER_BYTES);
    uint8_t *block = fixture_block(&fixture, &fixture.batches[1], 0);
    block[WAL_BLOCK_CONTENT_OFFSET + WAL_BATCH_HEADER_BYTES + second->record_bytes - 1] ^= 1;
    struct wal_salvage *salvaged = salvage(&fixture, 0);
    assert_int_equal(wal_salvage_last_index(salvaged), 3);
    const struct wal_salvaged *item = wal_salvage_entry(salvaged, 2);
    assert_false(item->whole);
    assert_int_equal(item->entry->record_bytes, second->record_bytes);
    assert_memory_equal(item->entry->record, second->record, second->record_bytes - 1);
    assert_true(wal_salvage_entry(salvaged, 3)->whole);
    wal_salvage_free(salvaged);
    /* If only the block's own fields are corrupt, the chain proves that the entry is good. */
    block[WAL_BLOCK_CONTENT_OFFSET + WAL_BATCH_HEADER_BYTES + second->record_bytes - 1] ^= 1;
    block[4] ^= 1;
    salvaged = salvage(&fixture, 0);
    assert_int_equal(count_intact(&fixture, salvaged), 3);
    wal_salvage_free(salvaged);
    fixture_free(&fixture);
}

/* With any corruption, including missing segments, no entries are invented. */
TEST(test_nothing_is_made_up)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct fixture fixture;
        fixture_init(&fixture, seed);
        fixture_add_segment(&fixture, 128 * 1024);
        for (uint32_t i = 0; i < 10; i++) fixture_write_batch(&fixture, fixture.log.count + 1, 1 + i % 5, 700);
        fixture_add_segment(&fixture, 128 * 1024);
        for (uint32_t i = 0; i < 10; i++) fixture_write_batch(&fixture, fixture.log.count + 1, 1 + i % 5, 700);
        fixture.segments[0].missing = seed % 10 == 0;
        for (uint64_t i = random_below(&fixture.random, 30); i > 0; i--) {
            const struct fixture_segment *segment = &fixture.segments[random_below(&fixture.random, 2)];
            corruption(&fixture, segment->data +
                                     random_below(&fixture.random, segment->size / WAL_BLOCK_BYTES) * WAL_BLOCK_BYTES);
        }
        struct wal_salvage *salvaged = salvage(&fixture, random_below(&fixture.random, 2) * 7);
        count_intact(&fixture, salvaged);
        wal_salvage_free(salvaged);
        fixture_free(&fixture);
    }
}
