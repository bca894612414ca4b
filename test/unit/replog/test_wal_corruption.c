/*
 * Recovery of a corrupt log: corruption is noticed at any position. If it can't be distinguished from a torn end, it isn't
 * treated as one. log_fixture.h describes the logs.
 */
#include <stdio.h>
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "log_fixture.h"

static const struct fixture_base no_base;

static bool at_least(raft_term term_a, raft_index index_a, raft_term term_b, raft_index index_b)
{
    return term_a != term_b ? term_a > term_b : index_a >= index_b;
}

/*
 * Checks the scan after a single corruption. Either nothing is lost, or the log is uncertain. In that case the verified
 * part is the log as it was after some batch, or a prefix of that, and the extent, if known, includes the true end.
 */
static void expect_detected(struct fixture *fixture, const char *where, size_t at)
{
    struct fixture_found found = fixture_scan(fixture, no_base, 0);
    const struct wal_scan_result *result = &found.result;
    bool whole = fixture_found_is(&found, &fixture->log);
    bool good = whole;
    for (uint32_t i = 0; !good && i < fixture->batch_count; i++) {
        good = fixture_found_is(&found, &fixture->batches[i].after);
    }
    good = good || found.log.count == 0;
    raft_index last = fixture->log.count;
    raft_term last_term = fixture_term(&fixture->log, last);
    if (result->outcome != WAL_UNCERTAIN) good = good && whole;
    if (result->outcome == WAL_UNCERTAIN && result->extent_known) {
        good = good && at_least(result->known_last_term, result->known_last_index, last_term, last);
    }
    good = good && at_least(result->known_last_term, result->known_last_index, result->last_term, result->last_index);
    good = good && result->corruption[0] != '\0' && (result->corrupt_blocks > 0 || result->outcome == WAL_UNCERTAIN);
    if (!good) {
        fail_msg("%s %zu: %s, %u of %u entries, known %llu, extent %d (%s)", where, at,
                 wal_outcome_name(result->outcome), found.log.count, fixture->log.count,
                 (unsigned long long)result->known_last_index, result->extent_known, result->corruption);
    }
    fixture_found_free(&found);
}

TEST(a_flipped_bit_in_any_byte_is_detected)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        struct fixture fixture;
        fixture_init(&fixture, seed);
        fixture_write_many(&fixture, 2, 20 * 1024, 600);
        fixture_add_segment(&fixture, 16 * 1024);
        fixture_write_batch(&fixture, fixture.log.count + 1, 2, 700);
        for (uint32_t s = 0; s < fixture.segment_count; s++) {
            for (size_t at = 0; at < fixture.segments[s].size; at += quick_step(23)) {
                uint8_t bit = (uint8_t)(1u << random_below(&fixture.random, 8));
                fixture.segments[s].data[at] ^= bit;
                expect_detected(&fixture, "flip at", s * 1000000 + at);
                fixture.segments[s].data[at] ^= bit;
            }
        }
        fixture_expect(&fixture, WAL_CLEAN, &fixture.log);
        fixture_free(&fixture);
    }
}

TEST(a_zeroed_or_stale_sector_before_the_end_is_detected)
{
    struct fixture fixture;
    fixture_init(&fixture, 5);
    fixture_write_many(&fixture, 3, 64 * 1024, 900);
    uint32_t tried = 0;
    for (uint32_t i = 0; i + 1 < fixture.batch_count; i++) {
        struct fixture_batch *batch = &fixture.batches[i];
        for (uint32_t b = 0; b < batch->blocks; b++) {
            uint8_t saved[WAL_BLOCK_BYTES];
            uint8_t *block = fixture_block(&fixture, batch, b);
            memcpy(saved, block, sizeof saved);
            for (int kind = 0; kind < 3; kind++) {
                if (kind == 0) {
                    memset(block, 0, sizeof saved);
                } else if (kind == 1) {
                    /* A misdirected write: the bytes of another block. */
                    struct fixture_batch *other = &fixture.batches[(i + 1) % fixture.batch_count];
                    memcpy(block, fixture_block(&fixture, other, 0), sizeof saved);
                } else {
                    /* The block at the same offset of another segment. */
                    uint32_t segment = (batch->segment + 1) % fixture.segment_count;
                    memcpy(block, fixture.segments[segment].data + batch->offset + (size_t)b * WAL_BLOCK_BYTES,
                           sizeof saved);
                }
                struct fixture_found found = fixture_scan(&fixture, no_base, 0);
                /* A batch that a later one has replaced may be lost. Otherwise the log is uncertain from the first lost
                   entry on. */
                bool superseded = fixture_found_is(&found, &fixture.log);
                raft_index first_lost = batch->first_index;
                if (found.result.outcome != WAL_UNCERTAIN) {
                    assert_true(superseded);
                } else {
                    assert_true(found.result.last_index + 1 <= fixture.log.count);
                    assert_true(found.result.extent_known);
                    assert_true(found.result.known_last_index >= fixture.log.count);
                    bool before = false;
                    for (uint32_t k = 0; k < fixture.batch_count; k++) {
                        before = before || fixture_found_is(&found, &fixture.batches[k].after);
                    }
                    assert_true(before || (i == 0 && found.log.count == 0));
                    assert_true(found.result.last_index + 1 >= first_lost || before);
                    tried++;
                }
                fixture_found_free(&found);
                memcpy(block, saved, sizeof saved);
            }
        }
    }
    assert_true(tried > 50);
    fixture_free(&fixture);
}

TEST(corruption_in_the_last_batch_is_uncertain_not_torn)
{
    struct fixture fixture;
    fixture_init(&fixture, 9);
    fixture_add_segment(&fixture, 64 * 1024);
    fixture_write_batch(&fixture, 1, 3, 100);
    struct fixture_batch *last = fixture_write_batch(&fixture, 4, 4, 1500);
    assert_true(last->blocks > 2);
    for (uint32_t b = 0; b < last->blocks; b++) {
        uint8_t *block = fixture_block(&fixture, last, b);
        block[100] ^= 0x10;
        struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, fixture_before_last(&fixture));
        assert_true(result.known_last_index == last->last_index && result.known_last_term == last->last_term);
        assert_true(result.extent_known);
        assert_true(result.corrupt_blocks == 1);
        block[100] ^= 0x10;
    }
    /* One corrupt and several missing blocks. A crash doesn't leave this either. */
    memset(fixture_block(&fixture, last, 0), 0, WAL_BLOCK_BYTES);
    fixture_block(&fixture, last, 1)[77] ^= 1;
    struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, fixture_before_last(&fixture));
    assert_true(result.extent_known && result.known_last_index == last->last_index);
    /* If all blocks of the batch are corrupt, its contents are unknown. */
    for (uint32_t b = 0; b < last->blocks; b++) fixture_block(&fixture, last, b)[511] ^= 1;
    result = fixture_expect(&fixture, WAL_UNCERTAIN, fixture_before_last(&fixture));
    assert_false(result.extent_known);
    assert_true(result.known_last_index == 3);
    fixture_free(&fixture);

    /* A batch with a single block. */
    fixture_init(&fixture, 9);
    fixture_add_segment(&fixture, 64 * 1024);
    fixture_write_batch(&fixture, 1, 3, 100);
    last = fixture_write_batch(&fixture, 4, 1, 50);
    fixture_block(&fixture, last, 0)[40] ^= 2;
    result = fixture_expect(&fixture, WAL_UNCERTAIN, fixture_before_last(&fixture));
    assert_false(result.extent_known);
    assert_true(result.known_last_index == 3);
    assert_non_null(strstr(result.corruption, "log-0000000000000001.seg at offset 8192"));
    fixture_free(&fixture);
}

TEST(corruption_that_a_conflict_replaced_is_harmless)
{
    struct fixture fixture;
    fixture_init(&fixture, 9);
    fixture_add_segment(&fixture, 64 * 1024);
    fixture_write_batch(&fixture, 1, 3, 100);
    struct fixture_batch *lost = fixture_write_batch(&fixture, 4, 4, 300);
    fixture_write_batch(&fixture, 4, 1, 100);
    fixture_write_batch(&fixture, 5, 2, 100);
    fixture_block(&fixture, lost, 0)[40] ^= 2;
    struct wal_scan_result result = fixture_expect(&fixture, WAL_CLEAN, &fixture.log);
    assert_true(result.corrupt_blocks == 1 && result.corruption[0] != '\0');
    /* The same, but the conflict's batch is lost, too. */
    memset(fixture_block(&fixture, &fixture.batches[2], 0), 0, WAL_BLOCK_BYTES);
    result = fixture_expect(&fixture, WAL_UNCERTAIN, &fixture.batches[0].after);
    assert_true(result.extent_known && result.known_last_index == 6);
    fixture_free(&fixture);
}

TEST(missing_files_are_noticed)
{
    struct fixture fixture;
    fixture_init(&fixture, 11);
    fixture_write_many(&fixture, 4, 64 * 1024, 900);
    uint32_t last_before[4];
    for (uint32_t i = 0; i < fixture.batch_count; i++) last_before[fixture.batches[i].segment] = i;
    for (uint32_t s = 0; s < 4; s++) {
        fixture.segments[s].missing = true;
        struct fixture_found found = fixture_scan(&fixture, no_base, 4);
        assert_int_equal(found.result.outcome, WAL_UNCERTAIN);
        static const struct fixture_log empty;
        assert_true(fixture_found_is(&found, s == 0 ? &empty : &fixture.batches[last_before[s - 1]].after));
        /* The later segments show how far the log reached. If the last one is missing, this is unknown. */
        assert_int_equal(found.result.extent_known, s < 3);
        if (s < 3) assert_true(found.result.known_last_index == fixture.log.count);
        assert_true(found.result.next_segment_number == 5);
        assert_true(found.result.next_batch_number >= fixture.next_number);
        fixture_found_free(&found);
        fixture.segments[s].missing = false;
    }
    /* All segments are missing. */
    for (uint32_t s = 0; s < 4; s++) fixture.segments[s].missing = true;
    struct fixture_found found = fixture_scan(&fixture, no_base, 4);
    assert_int_equal(found.result.outcome, WAL_UNCERTAIN);
    assert_false(found.result.extent_known);
    fixture_found_free(&found);
    fixture_free(&fixture);
}

TEST(a_spare_after_a_missing_last_segment_does_not_hide_it)
{
    struct fixture fixture;
    fixture_init(&fixture, 11);
    fixture_write_many(&fixture, 2, 64 * 1024, 900);
    fixture_add_segment(&fixture, 64 * 1024);
    fixture.segments[1].missing = true;
    struct fixture_found found = fixture_scan(&fixture, no_base, 2);
    assert_int_equal(found.result.outcome, WAL_UNCERTAIN);
    assert_false(found.result.extent_known);
    fixture_found_free(&found);
    /* A segment that the metadata don't list yet, and one that they still list. The log continues without it. */
    fixture.segments[1].missing = false;
    found = fixture_scan(&fixture, no_base, 1);
    assert_int_equal(found.result.outcome, WAL_CLEAN);
    fixture_found_free(&found);
    fixture_free(&fixture);
}

TEST(a_truncated_file_is_detected)
{
    struct fixture fixture;
    fixture_init(&fixture, 11);
    fixture_write_many(&fixture, 2, 64 * 1024, 900);
    uint64_t whole = fixture.segments[1].size;
    /* Also at lengths that aren't multiples of a block. */
    for (uint64_t size = 0; size < whole; size += 1 + random_below(&fixture.random, 700)) {
        fixture.segments[1].size = size;
        struct fixture_found found = fixture_scan(&fixture, no_base, 2);
        if (size >= WAL_BLOCK_BYTES) {
            assert_int_equal(found.result.outcome, WAL_UNCERTAIN);
            assert_false(found.result.extent_known);
        }
        fixture_found_free(&found);
    }
    fixture.segments[1].size = whole;
    fixture_free(&fixture);
}

TEST(what_cannot_be_read_is_corruption)
{
    struct fixture fixture;
    fixture_init(&fixture, 11);
    fixture_write_many(&fixture, 1, 64 * 1024, 900);
    struct wal_scan *scan = wal_scan_new(FIXTURE_LOG_ID, 0, 0, 0);
    wal_scan_segment(scan, fixture.segments[0].file, fixture.segments[0].size);
    wal_scan_feed(scan, fixture.segments[0].data, 4096);
    struct wal_scan_batch batch;
    assert_false(wal_scan_next_batch(scan, &batch));
    struct wal_scan_result result;
    wal_scan_finish(scan, 1, &result);
    assert_int_equal(result.outcome, WAL_UNCERTAIN);
    assert_false(result.extent_known);
    assert_non_null(strstr(result.corruption, "at offset 4096: cannot read the rest of the segment"));
    wal_scan_free(scan);
    fixture_free(&fixture);
}

TEST(a_misplaced_or_foreign_segment_is_corruption)
{
    struct fixture fixture;
    fixture_init(&fixture, 13);
    fixture_write_many(&fixture, 3, 64 * 1024, 900);
    uint32_t first_of_second = 0;
    while (fixture.batches[first_of_second].segment == 0) first_of_second++;
    const struct fixture_log *before = &fixture.batches[first_of_second - 1].after;

    /* The names of two files were swapped. */
    struct fixture_segment saved = fixture.segments[1];
    fixture.segments[1].data = fixture.segments[2].data;
    fixture.segments[2].data = saved.data;
    struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, before);
    assert_false(result.extent_known);
    assert_non_null(strstr(result.corruption, "belongs to another segment"));
    fixture.segments[2].data = fixture.segments[1].data;
    fixture.segments[1].data = saved.data;
    fixture_expect(&fixture, WAL_CLEAN, &fixture.log);

    /* A segment of another log. Its header and all its blocks are valid there. */
    put_u64(fixture_header(&fixture, 1) + 16, FIXTURE_LOG_ID + 1);
    fixture_reseal(&fixture.segments[1], 0, 0);
    for (uint32_t i = 0; i < fixture.batch_count; i++) {
        if (fixture.batches[i].segment != 1) continue;
        for (uint32_t b = 0; b < fixture.batches[i].blocks; b++) {
            fixture_reseal(&fixture.segments[1], FIXTURE_LOG_ID + 1,
                           (uint32_t)(fixture.batches[i].offset / WAL_BLOCK_BYTES) + b);
        }
    }
    result = fixture_expect(&fixture, WAL_UNCERTAIN, before);
    assert_non_null(strstr(result.corruption, "belongs to another WAL"));
    fixture_free(&fixture);
}

TEST(another_version_is_told_apart)
{
    struct fixture fixture;
    fixture_init(&fixture, 13);
    fixture_write_many(&fixture, 1, 64 * 1024, 900);
    assert_false(fixture_expect(&fixture, WAL_CLEAN, &fixture.log).other_version);
    put_u32(fixture_header(&fixture, 0) + 12, WAL_VERSION + 1);
    fixture_reseal(&fixture.segments[0], 0, 0);
    struct fixture_found found = fixture_scan(&fixture, no_base, 1);
    assert_true(found.result.other_version);
    fixture_found_free(&found);
    fixture_free(&fixture);
}

/* ---- Valid blocks that don't form a log ---- */

static void write_one_more(struct fixture *fixture, uint64_t number, uint32_t previous_chain)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, 5);
    memcpy(entry_payload(entry), "wrong", 5);
    entry_seal(entry, fixture->log.count + 1, fixture->term, previous_chain);
    uint64_t saved = fixture->next_number;
    fixture->next_number = number;
    fixture_write_entries(fixture, &entry, 1);
    fixture->next_number = saved;
}

TEST(a_batch_number_that_comes_again_or_is_skipped_is_corruption)
{
    static const int64_t off_by[] = {-2, -1, 1, 2, 1000};
    for (size_t i = 0; i < ARRAY_COUNT(off_by); i++) {
        struct fixture fixture;
        fixture_init(&fixture, 13);
        fixture_add_segment(&fixture, 64 * 1024);
        for (int b = 0; b < 4; b++) fixture_write_batch(&fixture, fixture.log.count + 1, 2, 900);
        struct fixture_log before = fixture_log_copy(&fixture.log, fixture.log.count);
        write_one_more(&fixture, (uint64_t)((int64_t)fixture.next_number + off_by[i]),
                       fixture_chain(&before, before.count));
        struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, &before);
        assert_true(result.known_last_index == before.count + 1);
        fixture_log_free(&before);
        fixture_free(&fixture);
    }
}

TEST(a_batch_that_breaks_the_chain_is_corruption)
{
    struct fixture fixture;
    fixture_init(&fixture, 13);
    fixture_add_segment(&fixture, 64 * 1024);
    for (int b = 0; b < 4; b++) fixture_write_batch(&fixture, fixture.log.count + 1, 2, 900);
    struct fixture_log before = fixture_log_copy(&fixture.log, fixture.log.count);
    write_one_more(&fixture, fixture.next_number, fixture_chain(&before, before.count) ^ 1);
    struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, &before);
    assert_true(result.known_last_index == before.count + 1 && result.extent_known);
    assert_non_null(strstr(result.corruption, "chain checksum doesn't match"));
    fixture_log_free(&before);
    fixture_free(&fixture);
}

TEST(a_batch_that_changes_committed_entries_is_corruption)
{
    struct fixture fixture;
    fixture_init(&fixture, 13);
    fixture_add_segment(&fixture, 64 * 1024);
    fixture_write_batch(&fixture, 1, 4, 100);
    fixture.commit = 3;
    fixture_write_batch(&fixture, 5, 2, 100);
    struct fixture_log before = fixture_log_copy(&fixture.log, fixture.log.count);
    fixture_write_batch(&fixture, 3, 6, 100);
    struct wal_scan_result result = fixture_expect(&fixture, WAL_UNCERTAIN, &before);
    assert_non_null(strstr(result.corruption, "conflicts with committed entries"));
    fixture_log_free(&before);
    fixture_free(&fixture);
}

/* Blocks with valid checksums, but with fields that no writer produces. */
TEST(invalid_fields_are_corruption)
{
    static const struct {
        size_t offset;
        size_t bytes;
        uint64_t value;
    } changes[] = {
        {12, 2, 1}, /* this block's number */
        {14, 2, 0}, /* count of blocks */
        {14, 2, 2},
        {14, 2, UINT16_MAX},
        {2, 2, 0}, /* used bytes */
        {2, 2, WAL_BLOCK_CONTENT_BYTES + 1},
        {2, 2, UINT16_MAX},
        {16, 8, 0}, /* last index */
        {16, 8, 6},
        {24, 8, 77}, /* last term */
        {32, 8, 0},  /* first index */
        {32, 8, UINT64_MAX},
        {48, 4, 0}, /* entry count */
        {48, 4, 2},
        {48, 4, UINT32_MAX},
        {52, 4, 0}, /* bytes of records */
        {52, 4, UINT32_MAX},
        {56, 4, 1}, /* the first record: payload bytes */
        {56, 4, UINT32_MAX},
        {60, 4, 1}, /* chain */
        {64, 8, 4}, /* index */
        {72, 8, 0}, /* term */
        {80, 1, 0}, /* type */
        {80, 1, 99},
    };
    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
        struct fixture fixture;
        fixture_init(&fixture, 13);
        fixture_add_segment(&fixture, 64 * 1024);
        fixture_write_batch(&fixture, 1, 4, 100);
        struct fixture_batch *last = fixture_write_batch(&fixture, 5, 1, 40);
        uint8_t *block = fixture_block(&fixture, last, 0);
        memcpy(block + changes[i].offset, &changes[i].value, changes[i].bytes);
        fixture_reseal(&fixture.segments[0], FIXTURE_LOG_ID, (uint32_t)(last->offset / WAL_BLOCK_BYTES));
        struct fixture_found found = fixture_scan(&fixture, no_base, 0);
        bool good = fixture_found_is(&found, fixture_before_last(&fixture));
        /* If one of two blocks of a batch is missing, a crash may be the cause. */
        bool torn = changes[i].offset == 10 && changes[i].value == 2;
        if (!good || (found.result.outcome != WAL_UNCERTAIN && !torn)) {
            fail_msg("change %zu: %s (%s)", i, wal_outcome_name(found.result.outcome), found.result.corruption);
        }
        fixture_found_free(&found);
        fixture_free(&fixture);
    }
}

int main(void)
{
    int failed = unit_run(NULL, NULL);
    fixture_reuses = true;
    return failed + unit_run(NULL, NULL);
}
