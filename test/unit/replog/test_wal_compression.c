/* Compressed WAL batches: when they are written, that all readers understand them, and that no content can harm a
   reader. test_wal_faults.c crashes a WAL that compresses. */
#include "wal_fixture.h"

#include "../unit.h"
#include "base/mem.h"
#include "replog/log/wal_salvage.h"

#define KIB 1024u
#define MIB (1024u * 1024)
#define ENTRIES_MAX 64u

enum payload_kind { SIMILAR_TEXT, RANDOM_BYTES, RANDOM_TEXT, REPEATED_TEXT, EDITED_TEXT, WORDS };

/* The first batch of a segment. */
struct batch {
    struct entry *entries[ENTRIES_MAX];
    uint32_t count;
    size_t record_bytes;
    uint8_t *segment;
    size_t file_bytes; /* of the batch */
};

static const struct wal_batch_location location = {LOG_ID, {1, 1}, WAL_SEGMENT_HEADER_BYTES, 1};

/* SIMILAR_TEXT differs from the same text in other entries in every 50th byte, on average, and EDITED_TEXT in every
   500th. REPEATED_TEXT repeats itself every 5,000 bytes. WORDS are drawn from 64 words of 8 letters, and shrink to about
   half. */
static void add_entries(struct batch *batch, uint32_t count, size_t payload_bytes, enum payload_kind kind)
{
    for (uint32_t i = 0; i < count; i++) {
        struct random common, own;
        random_seed(&common, 0);
        random_seed(&own, 1 + batch->count);
        struct entry *entry = entry_new(ENTRY_COMMAND, payload_bytes);
        for (size_t at = 0; at < payload_bytes; at++) {
            if (kind == REPEATED_TEXT && at % 5000 == 0) random_seed(&own, 1);
            if (kind == WORDS && at % 8 == 0) random_seed(&common, random_below(&own, 64));
            uint64_t shared = random_u64(&common);
            bool is_shared = kind == WORDS || (kind == SIMILAR_TEXT && random_below(&own, 50) > 0) ||
                             (kind == EDITED_TEXT && random_below(&own, 500) > 0);
            uint64_t value = is_shared ? shared : random_u64(&own);
            entry_payload(entry)[at] = (uint8_t)(kind == RANDOM_BYTES ? value : ' ' + value % 64);
        }
        entry_seal(entry, batch->count + 1, 1, batch->count == 0 ? 0 : entry_chain(batch->entries[batch->count - 1]));
        batch->entries[batch->count++] = entry;
        batch->record_bytes += entry->record_bytes;
    }
}

/* Both buffers have exactly the documented size, so that AddressSanitizer notices if the encoder needs more. */
static void encode(struct batch *batch)
{
    size_t reserved = wal_batch_file_bytes(batch->record_bytes);
    uint8_t *scratch = mem_alloc(reserved);
    batch->segment = mem_alloc_zero(location.offset + reserved);
    batch->file_bytes = wal_batch_encode_compressed(&location, 0, batch->entries, batch->count, scratch,
                                                    batch->segment + location.offset);
    mem_free(scratch);
}

static void batch_free(struct batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) entry_unref(batch->entries[i]);
    mem_free(batch->segment);
    *batch = (struct batch){0};
}

static void assert_same_entry(const struct entry *found, const struct entry *written)
{
    assert_int_equal(found->record_bytes, written->record_bytes);
    assert_memory_equal(found->record, written->record, written->record_bytes);
}

static void assert_decodes(const struct batch *batch)
{
    struct wal_batch found = {0};
    uint64_t bad_offset;
    assert_int_equal(wal_batch_decode(&location, batch->segment + location.offset, batch->file_bytes, &found.entries,
                                      &found.entry_count, &bad_offset),
                     ERR_OK);
    assert_int_equal(found.entry_count, batch->count);
    for (uint32_t i = 0; i < batch->count; i++) assert_same_entry(found.entries[i], batch->entries[i]);
    wal_batch_free(&found);
}

/* Returns the batch's content, and the header of its last block. */
static struct buffer content_of(const struct batch *batch, struct wal_block_header *header)
{
    struct buffer content = {0};
    const uint8_t *block = batch->segment + location.offset;
    do {
        wal_block_header_decode(block, header);
        buffer_append(&content, block + WAL_BLOCK_CONTENT_OFFSET, header->used_bytes);
        block += WAL_BLOCK_BYTES;
    } while (header->number + 1 < header->count);
    return content;
}

static bool looks_compressible(uint32_t count, size_t payload_bytes, enum payload_kind kind, uint32_t random_count)
{
    struct batch batch = {0};
    add_entries(&batch, count, payload_bytes, kind);
    add_entries(&batch, random_count, payload_bytes, RANDOM_BYTES);
    bool result = wal_batch_looks_compressible(batch.entries, batch.count);
    batch_free(&batch);
    return result;
}

TEST(test_only_large_text_is_tried)
{
    assert_true(looks_compressible(1, 10000, SIMILAR_TEXT, 0));
    assert_true(looks_compressible(4, 1000, SIMILAR_TEXT, 0));
    assert_true(looks_compressible(3, 10000, SIMILAR_TEXT, 2));

    assert_false(looks_compressible(60, 900, SIMILAR_TEXT, 0));
    assert_false(looks_compressible(1, 3000, SIMILAR_TEXT, 0)); /* no batch is smaller on disk than this one */
    assert_false(looks_compressible(5, 10000, RANDOM_BYTES, 0));
    assert_false(looks_compressible(2, 10000, SIMILAR_TEXT, 3));
    assert_false(looks_compressible(1, WAL_BATCH_RECORD_BYTES_TARGET, REPEATED_TEXT, 0));
}

static bool is_compressed(uint32_t count, size_t payload_bytes, enum payload_kind kind)
{
    struct batch batch = {0};
    add_entries(&batch, count, payload_bytes, kind);
    encode(&batch);
    assert_decodes(&batch);
    bool result = batch.file_bytes < wal_batch_file_bytes(batch.record_bytes);
    batch_free(&batch);
    return result;
}

TEST(test_long_records_are_compressed_only_if_they_are_repetitive)
{
    assert_true(is_compressed(3, 15 * KIB, WORDS));
    assert_false(is_compressed(1, 16 * KIB, WORDS));
    assert_false(is_compressed(3, 100 * KIB, WORDS));

    assert_true(is_compressed(1, 16 * KIB, REPEATED_TEXT));
    assert_true(is_compressed(1, MIB, REPEATED_TEXT));
    assert_true(is_compressed(2, 20 * KIB, EDITED_TEXT));
    assert_false(is_compressed(3, 64 * KIB, EDITED_TEXT)); /* LZ4 can't refer back to the previous record */
}

TEST(test_similar_entries_shrink_and_come_back)
{
    struct batch batch = {0};
    add_entries(&batch, 40, 5000, SIMILAR_TEXT);
    encode(&batch);
    assert_true(batch.file_bytes < batch.record_bytes / 3);
    assert_decodes(&batch);

    struct wal_block_header header;
    struct buffer content = content_of(&batch, &header);
    assert_int_equal(get_u32(content.data + 16), 0x80000000u | 40);
    assert_int_equal(get_u32(content.data + 20), content.size - 24);
    assert_int_equal(get_u32(content.data + 24), batch.record_bytes);
    buffer_free(&content);
    batch_free(&batch);
}

/* The sizes cross the points at which the batch needs another page, with and without compression. */
TEST(test_a_batch_is_compressed_only_if_it_shrinks)
{
    unsigned compressed_count = 0, unchanged_count = 0;
    for (size_t payload_bytes = 1800; payload_bytes < 4000; payload_bytes++) {
        struct batch batch = {0};
        add_entries(&batch, 2, payload_bytes, payload_bytes % 5 == 0 ? RANDOM_TEXT : SIMILAR_TEXT);
        encode(&batch);
        assert_decodes(&batch);

        size_t plain_bytes = wal_batch_file_bytes(batch.record_bytes);
        uint8_t *plain = mem_alloc(plain_bytes);
        wal_batch_encode(&location, 0, batch.entries, batch.count, plain);
        if (batch.file_bytes < plain_bytes) {
            compressed_count++;
        } else {
            assert_int_equal(batch.file_bytes, plain_bytes);
            assert_memory_equal(batch.segment + location.offset, plain, plain_bytes);
            unchanged_count++;
        }
        mem_free(plain);
        batch_free(&batch);
    }
    assert_true(compressed_count > 1000 && unchanged_count > 500);
}

static const char *parse_error(struct bytes content, const struct wal_block_header *header)
{
    struct wal_batch parsed = {0};
    const char *reason;
    enum error error = wal_batch_parse(&parsed, content, header, &reason);
    assert_int_equal(error, reason == NULL ? ERR_OK : ERR_CORRUPT_FILE);
    wal_batch_free(&parsed);
    return reason;
}

/* The checksums of the blocks are assumed to match, as they would after a faulty or hostile writer. */
TEST(test_wrong_sizes_are_errors)
{
    struct batch batch = {0};
    add_entries(&batch, 4, 1500, SIMILAR_TEXT);
    encode(&batch);
    struct wal_block_header header;
    struct buffer content = content_of(&batch, &header);
    assert_null(parse_error(buffer_bytes(&content), &header));

    const uint32_t invalid[] = {0, WAL_BATCH_RECORD_BYTES_TARGET + 1, INT32_MAX, UINT32_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(invalid); i++) {
        put_u32(content.data + 24, invalid[i]);
        assert_string_equal(parse_error(buffer_bytes(&content), &header), "the uncompressed size is invalid");
    }
    const uint32_t wrong[] = {1, (uint32_t)batch.record_bytes - 1, (uint32_t)batch.record_bytes + 1, 4 * MIB};
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++) {
        put_u32(content.data + 24, wrong[i]);
        assert_string_equal(parse_error(buffer_bytes(&content), &header), "the compressed records are malformed");
    }

    put_u32(content.data + 24, (uint32_t)batch.record_bytes);
    assert_string_equal(parse_error(bytes_of(content.data, content.size - 1), &header),
                        "the compressed size in the batch header is wrong");
    for (size_t size = 24; size < content.size; size++) {
        put_u32(content.data + 20, (uint32_t)size - 24);
        assert_non_null(parse_error(bytes_of(content.data, size), &header));
    }
    buffer_free(&content);
    batch_free(&batch);
}

/* Wherever the content is cut off, what is reported as correct is correct, and the rest is zero. */
TEST(test_the_start_of_a_batch_decompresses)
{
    struct batch batch = {0};
    add_entries(&batch, 6, 1000, SIMILAR_TEXT);
    encode(&batch);
    struct wal_block_header header;
    struct buffer content = content_of(&batch, &header), expected = {0};
    assert_int_equal(wal_content_decompress_start(buffer_bytes(&content), &expected), 24 + batch.record_bytes);
    assert_false(wal_content_is_compressed(buffer_bytes(&expected)));
    assert_null(parse_error(buffer_bytes(&expected), &header));

    for (size_t size = 0; size < content.size; size++) {
        struct buffer out = {0};
        size_t correct_bytes = wal_content_decompress_start(bytes_of(content.data, size), &out);
        assert_int_equal(correct_bytes == 0, size < 28);
        if (correct_bytes > 0) {
            assert_true(correct_bytes + 32 >= size && correct_bytes < expected.size);
            assert_memory_equal(out.data, expected.data, correct_bytes);
            assert_true(out.data[correct_bytes] == 0 && out.data[out.size - 1] == 0);
        }
        buffer_free(&out);
    }
    buffer_free(&expected);
    buffer_free(&content);
    batch_free(&batch);
}

/* Salvages the batch, and checks that all its indexes are reported, and that no intact entry is invented. */
static struct wal_salvage *salvage(const struct batch *batch)
{
    struct wal_salvage *salvaged = wal_salvage_new(LOG_ID, 0);
    wal_salvage_segment(salvaged, location.file, bytes_of(batch->segment, location.offset + batch->file_bytes));
    assert_int_equal(wal_salvage_first_index(salvaged), 1);
    assert_int_equal(wal_salvage_last_index(salvaged), batch->count);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct wal_salvaged *item = wal_salvage_entry(salvaged, i + 1);
        if (item->whole) assert_same_entry(item->entry, batch->entries[i]);
    }
    return salvaged;
}

/* Returns how many entries at the start of the batch are salvaged intact. */
static uint32_t salvage_count(const struct batch *batch)
{
    struct wal_salvage *salvaged = salvage(batch);
    uint32_t count = 0;
    while (count < batch->count && wal_salvage_entry(salvaged, count + 1)->whole) count++;
    wal_salvage_free(salvaged);
    return count;
}

TEST(test_salvage_finds_the_entries_before_a_corrupt_block)
{
    struct batch batch = {0};
    add_entries(&batch, 30, 2000, SIMILAR_TEXT);
    encode(&batch);
    assert_int_equal(salvage_count(&batch), 30);

    struct wal_block_header header;
    wal_block_header_decode(batch.segment + location.offset, &header);
    uint32_t before = 0;
    for (size_t i = 0; i < header.count; i++) {
        uint8_t *block = batch.segment + location.offset + i * WAL_BLOCK_BYTES, original[WAL_BLOCK_BYTES];
        memcpy(original, block, WAL_BLOCK_BYTES);
        for (size_t at = 0; at < WAL_BLOCK_BYTES; at += 23) {
            block[at] ^= 0x40;
            assert_true(salvage_count(&batch) >= before);
            block[at] ^= 0x40;
        }
        memset(block, 0, WAL_BLOCK_BYTES);
        uint32_t count = salvage_count(&batch);
        assert_in_range(count, before, 29);
        before = count;
        memcpy(block, original, WAL_BLOCK_BYTES);
    }
    assert_true(before >= 27);
    batch_free(&batch);
}

/* The fragment tells an operator which key is lost. */
TEST(test_a_corrupt_first_block_leaves_a_fragment)
{
    struct batch batch = {0};
    add_entries(&batch, 4, 2000, SIMILAR_TEXT);
    encode(&batch);
    const struct entry *first = batch.entries[0];
    uint8_t *at = batch.segment + location.offset;
    while (memcmp(at, first->record + 200, 8) != 0) at++;
    *at ^= 1;

    struct wal_salvage *salvaged = salvage(&batch);
    const struct wal_salvaged *item = wal_salvage_entry(salvaged, 1);
    assert_false(item->whole);
    assert_memory_equal(item->entry->record, first->record, 200);
    wal_salvage_free(salvaged);
    batch_free(&batch);
}

/* ---- A running WAL ---- */

static struct wal_fixture fixture;

static void restart(bool compresses)
{
    fixture.compresses = compresses;
    wal_fixture_restart(&fixture, true);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
}

/* Appends one batch, and returns how much of the first segment it takes. */
static uint64_t append(unsigned count, size_t payload_bytes)
{
    struct wal_segment_view before = {.used_bytes = WAL_SEGMENT_HEADER_BYTES}, after;
    wal_next_segment(fixture.manager, 0, &before);
    wal_fixture_append(&fixture, count, payload_bytes);
    assert_true(wal_next_segment(fixture.manager, 0, &after));
    return after.used_bytes - before.used_bytes;
}

TEST(test_the_setting_may_change_at_each_start)
{
    wal_fixture_init(&fixture, 1, 64 * MIB);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    wal_fixture_append(&fixture, 1, 10);
    uint64_t total_bytes = WAL_BATCH_ALIGNMENT;

    /* The core thread encodes the smaller batches, and the writer thread the larger ones. */
    for (unsigned round = 0; round < 6; round++) {
        restart(round % 2 == 0);
        assert_int_equal(fixture.replayed_bytes, total_bytes);
        for (unsigned count = 2; count <= 10; count += 4) {
            uint64_t uncompressed = wal_batch_file_bytes(count * (ENTRY_HEADER_BYTES + 8 * KIB));
            uint64_t stored = append(count, 8 * KIB);
            assert_in_range(stored, fixture.compresses ? 1 : uncompressed, uncompressed / (fixture.compresses ? 2 : 1));
            /* The next snapshot depends on the uncompressed size, before and after a restart. */
            assert_int_equal(fixture.written_bytes, uncompressed);
            total_bytes += uncompressed;
        }
        assert_int_equal(wal_fixture_read(&fixture, 1, fixture.log.last_index, UINT64_MAX), fixture.log.last_index);
    }
    wal_fixture_free(&fixture);
}

/* All ten batches together are smaller on disk than the limit of the read. But it needs only three. */
TEST(test_a_read_decompresses_no_more_than_it_needs)
{
    wal_fixture_init(&fixture, 1, 64 * MIB);
    restart(true);
    uint64_t stored = 0;
    for (unsigned i = 0; i < 10; i++) stored += append(2, 32 * KIB);
    disk_fixture_run(&fixture.disk_fixture);
    assert_true(stored < 190 * KIB);

    uint64_t before = fixture.disk_fixture.disk.counters.reads;
    assert_int_equal(wal_fixture_read(&fixture, 1, 2, UINT64_MAX), 2);
    uint64_t per_batch = fixture.disk_fixture.disk.counters.reads - before;
    assert_true(per_batch > 0);
    assert_int_equal(wal_fixture_read(&fixture, 1, 20, 190 * KIB), 5);
    assert_int_equal(fixture.disk_fixture.disk.counters.reads - before, 4 * per_batch);
    wal_fixture_free(&fixture);
}
