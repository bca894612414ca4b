/* Checks the used part of a segment: every changed byte there is found, and changes elsewhere are ignored. */
#include "replog/log/wal_format.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"

#define LOG_ID 0x11223344u
#define NUMBER 7u
#define SEGMENT_BYTES (64u * 1024)

static uint8_t segment[SEGMENT_BYTES];
static size_t used;

static void add_batch(uint64_t number, size_t payload_bytes)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, payload_bytes);
    memset(entry_payload(entry), 'x', payload_bytes);
    entry_seal(entry, number, 3, 5);
    struct wal_batch_location location = {
        .log_id = LOG_ID, .file = {NUMBER, NUMBER}, .offset = used, .batch_number = number};
    size_t bytes = wal_batch_file_bytes(entry->record_bytes);
    assert_true(used + bytes <= sizeof segment);
    wal_batch_encode(&location, 0, &entry, 1, segment + used);
    used += bytes;
    entry_unref(entry);
}

static void make_segment(void)
{
    memset(segment, 0, sizeof segment);
    struct wal_segment_header header = {.log_id = LOG_ID,
                                        .file = {NUMBER, NUMBER},
                                        .size_bytes = SEGMENT_BYTES,
                                        .first_index = 1,
                                        .first_batch_number = 1};
    wal_segment_header_encode(&header, segment);
    used = WAL_SEGMENT_HEADER_BYTES;
    add_batch(1, 10);
    add_batch(2, 9000);
    add_batch(3, 400);
    add_batch(4, 4000);
}

/* Verifies the segment in reads of `slice` bytes. */
static enum error verify(size_t slice, bool headless, uint64_t *bad_offset)
{
    struct wal_scrub verify;
    wal_scrub_begin(&verify, LOG_ID, (struct wal_file){NUMBER, NUMBER}, headless);
    for (size_t at = 0; at < used; at += slice) {
        size_t size = used - at < slice ? used - at : slice;
        enum error error = wal_scrub_feed(&verify, segment + at, size, bad_offset);
        if (error != ERR_OK) return error;
    }
    return wal_scrub_end(&verify, bad_offset);
}

TEST(an_intact_segment_passes_with_any_read_size)
{
    make_segment();
    uint64_t bad;
    for (size_t slice = WAL_BATCH_ALIGNMENT; slice <= SEGMENT_BYTES; slice += WAL_BATCH_ALIGNMENT) {
        assert_int_equal(verify(slice, false, &bad), ERR_OK);
    }
    /* Only a header. */
    used = WAL_SEGMENT_HEADER_BYTES;
    assert_int_equal(verify(SEGMENT_BYTES, false, &bad), ERR_OK);
    used = 0;
    assert_int_equal(verify(SEGMENT_BYTES, false, &bad), ERR_OK);
}

TEST(every_flipped_bit_is_found)
{
    make_segment();
    for (size_t at = 0; at < used; at++) {
        uint64_t bad = 0;
        segment[at] ^= (uint8_t)(1u << (at % 8));
        assert_int_equal(verify(WAL_BATCH_ALIGNMENT, false, &bad), ERR_CORRUPT_FILE);
        assert_int_equal(bad, at / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES);
        segment[at] ^= (uint8_t)(1u << (at % 8));
    }
}

/* Sectors that were zeroed, never written, or belong elsewhere. Each block is valid by itself. */
TEST(misplaced_blocks_are_found)
{
    make_segment();
    uint64_t bad;
    uint8_t kept[WAL_BLOCK_BYTES];
    for (size_t at = 0; at < used; at += WAL_BLOCK_BYTES) {
        memcpy(kept, segment + at, sizeof kept);
        bool zero = wal_block_is_zero(kept);
        memset(segment + at, 0, WAL_BLOCK_BYTES);
        assert_int_equal(verify(SEGMENT_BYTES, false, &bad), zero ? ERR_OK : ERR_CORRUPT_FILE);
        if (!zero) assert_int_equal(bad, at);
        /* A copy of the next block. */
        size_t other = at + WAL_BLOCK_BYTES < used ? at + WAL_BLOCK_BYTES : 0;
        memcpy(segment + at, segment + other, WAL_BLOCK_BYTES);
        bool same = memcmp(segment + at, kept, sizeof kept) == 0;
        assert_int_equal(verify(SEGMENT_BYTES, false, &bad), same ? ERR_OK : ERR_CORRUPT_FILE);
        memcpy(segment + at, kept, sizeof kept);
    }
    /* A batch was overwritten by another valid one that begins in the middle of it. */
    make_segment();
    size_t end = used;
    used = WAL_SEGMENT_HEADER_BYTES + 2 * WAL_BATCH_ALIGNMENT;
    add_batch(9, 100);
    used = end;
    assert_int_equal(verify(SEGMENT_BYTES, false, &bad), ERR_CORRUPT_FILE);
    assert_int_equal(bad, WAL_SEGMENT_HEADER_BYTES + 2 * WAL_BATCH_ALIGNMENT);
    /* A batch that ends after the used part. */
    make_segment();
    used = WAL_SEGMENT_HEADER_BYTES + 2 * WAL_BATCH_ALIGNMENT;
    assert_int_equal(verify(SEGMENT_BYTES, false, &bad), ERR_CORRUPT_FILE);
    assert_int_equal(bad, used);
}

/* A crash during the first write may have written the batch, but not the header. */
TEST(a_segment_without_its_header)
{
    uint64_t bad;
    for (int cut = 0; cut <= 1; cut++) {
        make_segment();
        memset(segment + (cut ? 100 : 0), 0, WAL_BLOCK_BYTES - (cut ? 100u : 0u));
        assert_int_equal(verify(SEGMENT_BYTES, false, &bad), ERR_CORRUPT_FILE);
        assert_int_equal(bad, 0);
        assert_int_equal(verify(SEGMENT_BYTES, true, &bad), ERR_OK);
        segment[WAL_SEGMENT_HEADER_BYTES + 50] ^= 1;
        assert_int_equal(verify(SEGMENT_BYTES, true, &bad), ERR_CORRUPT_FILE);
    }
    make_segment();
    segment[20] ^= 1;
    assert_int_equal(verify(SEGMENT_BYTES, true, &bad), ERR_CORRUPT_FILE);
}

TEST(another_log_or_segment_is_found)
{
    make_segment();
    struct wal_scrub verify;
    uint64_t bad;
    wal_scrub_begin(&verify, LOG_ID + 1, (struct wal_file){NUMBER, NUMBER}, false);
    assert_int_equal(wal_scrub_feed(&verify, segment, used, &bad), ERR_CORRUPT_FILE);
    wal_scrub_begin(&verify, LOG_ID, (struct wal_file){NUMBER + 1, NUMBER + 1}, false);
    assert_int_equal(wal_scrub_feed(&verify, segment, used, &bad), ERR_CORRUPT_FILE);
}
