#include "log_fixture.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "replog/log/wal.h"
#include "replog/log/wal_format.h"

bool fixture_reuses;

void fixture_init(struct fixture *fixture, uint64_t seed)
{
    *fixture = (struct fixture){.term = 1, .next_number = 1};
    random_seed(&fixture->random, seed);
}

void fixture_free(struct fixture *fixture)
{
    for (uint32_t i = 0; i < fixture->segment_count; i++) {
        mem_free(fixture->segments[i].data);
        mem_free(fixture->segments[i].before);
    }
    for (uint32_t i = 0; i < fixture->batch_count; i++) fixture_log_free(&fixture->batches[i].after);
    fixture_log_free(&fixture->log);
}

struct fixture_log fixture_log_copy(const struct fixture_log *log, uint32_t count)
{
    struct fixture_log copy = {.entries = mem_alloc((count + 1) * sizeof(struct entry *)), .count = count};
    for (uint32_t i = 0; i < count; i++) copy.entries[i] = entry_ref(log->entries[i]);
    return copy;
}

void fixture_log_free(struct fixture_log *log)
{
    for (uint32_t i = 0; i < log->count; i++) entry_unref(log->entries[i]);
    mem_free(log->entries);
    *log = (struct fixture_log){0};
}

raft_term fixture_term(const struct fixture_log *log, raft_index index)
{
    return index == 0 ? 0 : entry_term(log->entries[index - 1]);
}

uint32_t fixture_chain(const struct fixture_log *log, raft_index index)
{
    return index == 0 ? 0 : entry_chain(log->entries[index - 1]);
}

/* Fills the segment with batches of an earlier use of the file, with some gaps. */
static void fill_with_old_use(struct fixture_segment *segment)
{
    struct random random;
    random_seed(&random, segment->file.number);
    struct wal_file old = {.number = segment->file.number - 1, .created_as = segment->file.created_as};
    struct wal_segment_header header = {
        .log_id = FIXTURE_LOG_ID, .file = old, .size_bytes = segment->size, .first_index = 1, .first_batch_number = 1};
    wal_segment_header_encode(&header, segment->data);
    struct wal_batch_location location = {FIXTURE_LOG_ID, old, WAL_SEGMENT_HEADER_BYTES, 1};
    for (;;) {
        struct entry *entry = entry_new(ENTRY_COMMAND, (size_t)random_below(&random, 9000));
        memset(entry_payload(entry), (int)random_below(&random, 256), entry->record_bytes - ENTRY_HEADER_BYTES);
        entry_seal(entry, random_between(&random, 1, 50), random_between(&random, 1, 9), 0);
        size_t bytes = wal_batch_file_bytes(entry->record_bytes);
        bool fits = location.offset + bytes <= segment->size;
        if (fits && !random_chance(&random, 100)) {
            wal_batch_encode(&location, 0, &entry, 1, segment->data + location.offset);
        }
        entry_unref(entry);
        if (!fits) return;
        location.offset += bytes;
        location.batch_number++;
    }
}

struct fixture_segment *fixture_add_segment(struct fixture *fixture, uint64_t size)
{
    assert_true(fixture->segment_count < FIXTURE_SEGMENTS_MAX);
    uint64_t number = fixture->segment_count == 0 ? 1 : fixture->segments[fixture->segment_count - 1].file.number + 1;
    struct fixture_segment *segment = &fixture->segments[fixture->segment_count++];
    *segment = (struct fixture_segment){
        .file = {number, number}, .size = size, .data = mem_alloc_zero(size), .before = mem_alloc(size)};
    if (fixture_reuses && number > 1) fill_with_old_use(segment);
    memcpy(segment->before, segment->data, size);
    fixture->end_offset = WAL_SEGMENT_HEADER_BYTES;
    return segment;
}

static void write_header(struct fixture *fixture, raft_index first_index)
{
    struct fixture_segment *segment = &fixture->segments[fixture->segment_count - 1];
    struct wal_segment_header header = {
        .log_id = FIXTURE_LOG_ID,
        .file = segment->file,
        .size_bytes = segment->size,
        .first_index = first_index,
        .previous_term = fixture_term(&fixture->log, first_index - 1),
        .previous_chain = fixture_chain(&fixture->log, first_index - 1),
        .first_batch_number = fixture->next_number,
        .uncertain = fixture->uncertainty.uncertain,
        .extent_known = fixture->uncertainty.extent_known,
        .known_last_index = fixture->uncertainty.known_last_index,
        .known_last_term = fixture->uncertainty.known_last_term,
    };
    /* Only if there is no header yet, because a test may have written its own. */
    if (memcmp(segment->data, segment->before, WAL_BLOCK_BYTES) == 0) wal_segment_header_encode(&header, segment->data);
}

void fixture_write_header(struct fixture *fixture)
{
    write_header(fixture, fixture->log.count + 1);
}

struct fixture_batch *fixture_write_entries(struct fixture *fixture, struct entry **entries, uint32_t count)
{
    assert_true(fixture->batch_count < FIXTURE_BATCHES_MAX);
    struct fixture_segment *segment = &fixture->segments[fixture->segment_count - 1];
    size_t record_bytes = 0;
    for (uint32_t i = 0; i < count; i++) record_bytes += entries[i]->record_bytes;
    raft_index first = entry_index(entries[0]);

    struct fixture_batch *batch = &fixture->batches[fixture->batch_count++];
    *batch = (struct fixture_batch){
        .segment = fixture->segment_count - 1,
        .offset = fixture->end_offset,
        .file_bytes = wal_batch_file_bytes(record_bytes),
        .blocks =
            (uint32_t)((record_bytes + WAL_BATCH_HEADER_BYTES + WAL_BLOCK_CONTENT_BYTES - 1) / WAL_BLOCK_CONTENT_BYTES),
        .number = fixture->next_number,
        .first_index = first,
        .last_index = first + count - 1,
        .last_term = entry_term(entries[count - 1]),
        .begins_segment = fixture->end_offset == WAL_SEGMENT_HEADER_BYTES,
    };
    assert_true(batch->offset + batch->file_bytes <= segment->size);
    if (batch->begins_segment) write_header(fixture, first);
    struct wal_batch_location location = {FIXTURE_LOG_ID, segment->file, batch->offset, batch->number};
    wal_batch_encode(&location, fixture->commit, entries, count, segment->data + batch->offset);
    fixture->next_number++;
    fixture->end_offset += batch->file_bytes;

    struct fixture_log *log = &fixture->log;
    while (log->count >= first) entry_unref(log->entries[--log->count]);
    log->entries = mem_realloc(log->entries, (log->count + count) * sizeof(struct entry *));
    for (uint32_t i = 0; i < count; i++) log->entries[log->count++] = entries[i];
    batch->after = fixture_log_copy(log, log->count);
    return batch;
}

struct fixture_batch *fixture_write_batch(struct fixture *fixture, raft_index first_index, uint32_t count,
                                          size_t payload_max)
{
    struct entry *entries[1024];
    assert_true(count <= ARRAY_COUNT(entries));
    /* A conflict comes from a newer leader. */
    if (first_index <= fixture->log.count) fixture->term++;
    uint32_t chain = fixture_chain(&fixture->log, first_index - 1);
    for (uint32_t i = 0; i < count; i++) {
        entries[i] = entry_new(ENTRY_COMMAND, (size_t)random_below(&fixture->random, payload_max + 1));
        uint8_t *payload = entry_payload(entries[i]);
        /* Sometimes zeros, because the contents may look like untouched blocks. */
        bool zeros = random_chance(&fixture->random, 200);
        for (size_t b = 0; b < entries[i]->record_bytes - ENTRY_HEADER_BYTES; b++) {
            payload[b] = zeros ? 0 : (uint8_t)random_u64(&fixture->random);
        }
        entry_seal(entries[i], first_index + i, fixture->term, chain);
        chain = entry_chain(entries[i]);
    }
    return fixture_write_entries(fixture, entries, count);
}

void fixture_write_many(struct fixture *fixture, uint32_t segments, uint64_t segment_bytes, size_t payload_max)
{
    for (uint32_t s = 0; s < segments; s++) {
        fixture_add_segment(fixture, segment_bytes);
        for (;;) {
            uint32_t count = (uint32_t)random_between(&fixture->random, 1, 6);
            uint64_t most = wal_batch_file_bytes(count * (ENTRY_HEADER_BYTES + payload_max));
            if (fixture->end_offset + most > segment_bytes) break;
            raft_index first = fixture->log.count + 1;
            if (fixture->log.count > fixture->commit + 2 && random_chance(&fixture->random, 200)) {
                first = random_between(&fixture->random, fixture->commit + 1, fixture->log.count);
            }
            fixture_write_batch(fixture, first, count, payload_max);
            if (random_chance(&fixture->random, 300)) {
                fixture->commit = random_between(&fixture->random, fixture->commit, fixture->log.count);
            }
            if (random_chance(&fixture->random, 100)) fixture->term++;
        }
    }
}

uint8_t *fixture_block(struct fixture *fixture, const struct fixture_batch *batch, uint32_t block)
{
    return fixture->segments[batch->segment].data + batch->offset + (size_t)block * WAL_BLOCK_BYTES;
}

uint8_t *fixture_header(struct fixture *fixture, uint32_t segment)
{
    return fixture->segments[segment].data;
}

void fixture_reseal(const struct fixture_segment *segment, uint64_t log_id, uint32_t block)
{
    uint8_t *data = segment->data + (size_t)block * WAL_BLOCK_BYTES;
    uint8_t front[20];
    put_u64(front, log_id);
    put_u64(front + 8, segment->file.created_as);
    put_u32(front + 16, block);
    uint32_t seed = block == 0 ? 0 : crc32c(0, front, sizeof front);
    put_u32(data + 4, crc32c(crc32c(seed, data, 4), data + 8, WAL_BLOCK_BYTES - 8));
}

void fixture_unwrite(const struct fixture_segment *segment, const uint8_t *first, uint32_t blocks)
{
    size_t at = (size_t)(first - segment->data);
    memcpy(segment->data + at, segment->before + at, (size_t)blocks * WAL_BLOCK_BYTES);
}

static void take_batch(struct fixture_found *found, const struct wal_scan_batch *batch)
{
    struct fixture_log *log = &found->log;
    assert_true(batch->entry_count > 0);
    assert_true(batch->first_index > found->base);
    assert_true(batch->first_index <= found->base + log->count + 1);
    while (found->base + log->count >= batch->first_index) entry_unref(log->entries[--log->count]);
    log->entries = mem_realloc(log->entries, (log->count + batch->entry_count) * sizeof(struct entry *));
    found->segment_numbers = mem_realloc(found->segment_numbers, (log->count + batch->entry_count) * sizeof(uint64_t));
    for (uint32_t i = 0; i < batch->entry_count; i++) {
        assert_true(entry_index(batch->entries[i]) == batch->first_index + i);
        found->segment_numbers[log->count] = batch->segment_number;
        log->entries[log->count++] = batch->entries[i];
    }
    if (batch->commit > found->commit) found->commit = batch->commit;
    found->batches++;
}

/* Scans the log from segment `first` on. */
static struct fixture_found scan_from(struct fixture *fixture, uint32_t first, struct fixture_base base,
                                      uint64_t expected_last_segment)
{
    struct fixture_found found = {.base = base.index};
    struct wal_scan *scan = wal_scan_new(FIXTURE_LOG_ID, base.index, base.term, base.chain);
    for (uint32_t i = first; i < fixture->segment_count; i++) {
        const struct fixture_segment *segment = &fixture->segments[i];
        if (segment->missing) continue;
        wal_scan_segment(scan, segment->file, segment->size);
        bool untouched = true;
        for (uint64_t at = 0; at < segment->size;) {
            uint64_t size = random_between(&fixture->random, 1, 16) * WAL_BLOCK_BYTES;
            if (size > segment->size - at) size = segment->size - at;
            /* Uses a copy, so that the sanitizer detects a read past the buffer, or after it is freed. */
            uint8_t *slice = mem_alloc(size);
            memcpy(slice, segment->data + at, size);
            for (uint64_t b = 0; b < size; b += WAL_BLOCK_BYTES) {
                size_t part = size - b < WAL_BLOCK_BYTES ? size - b : WAL_BLOCK_BYTES;
                static const uint8_t zeros[WAL_BLOCK_BYTES];
                bool zero = memcmp(slice + b, zeros, part) == 0;
                untouched = untouched && (zero || memcmp(slice + b, segment->before + at + b, part) == 0);
            }
            wal_scan_feed(scan, slice, size);
            struct wal_scan_batch batch;
            while (wal_scan_next_batch(scan, &batch)) {
                assert_true(batch.segment_number == segment->file.number);
                take_batch(&found, &batch);
                /* The batch can be read again at the location that the scan reported. */
                struct wal_batch_location location = {FIXTURE_LOG_ID, segment->file, batch.offset,
                                                      get_u32(segment->data + batch.offset + 8)};
                struct entry **again;
                uint32_t again_count;
                uint64_t bad_offset;
                assert_int_equal(wal_batch_decode(&location, segment->data + batch.offset, batch.file_bytes, &again,
                                                  &again_count, &bad_offset),
                                 ERR_OK);
                assert_true(again_count >= batch.entry_count);
                struct entry *last = batch.entries[batch.entry_count - 1];
                assert_true(entry_chain(again[again_count - 1]) == entry_chain(last));
                for (uint32_t e = 0; e < again_count; e++) entry_unref(again[e]);
                mem_free(again);
            }
            mem_free(slice);
            at += size;
        }
        assert_true(wal_scan_segment_unwritten(scan) == untouched);
    }
    wal_scan_finish(scan, expected_last_segment, &found.result);
    wal_scan_free(scan);

    const struct wal_scan_result *result = &found.result;
    assert_true(result->last_index == base.index + found.log.count);
    if (found.log.count > 0) {
        const struct entry *last = found.log.entries[found.log.count - 1];
        assert_true(result->last_term == entry_term(last) && result->last_chain == entry_chain(last));
    } else {
        assert_true(result->last_term == base.term && result->last_chain == base.chain);
    }
    if (result->outcome != WAL_UNCERTAIN) {
        assert_true(result->known_last_index == result->last_index && result->known_last_term == result->last_term);
        assert_true(result->extent_known);
    } else {
        assert_true(result->corruption[0] != '\0');
    }
    assert_true(result->next_segment_number > result->last_segment_number);
    return found;
}

/* Returns the last segment that a scan may begin with. */
static uint32_t start_of_scan(const struct fixture *fixture, struct fixture_base base)
{
    struct log_position position = {base.index, base.term, base.chain};
    for (uint32_t i = base.index == 0 ? 0 : fixture->segment_count; i-- > 1;) {
        const struct fixture_segment *segment = &fixture->segments[i];
        struct wal_segment_header header;
        if (!segment->missing && segment->size > WAL_SEGMENT_HEADER_BYTES &&
            wal_header_allows_scan_start(FIXTURE_LOG_ID, segment->file, position, segment->data, &header) &&
            wal_first_batch_matches_header(&header, segment->data + WAL_SEGMENT_HEADER_BYTES,
                                           segment->size - WAL_SEGMENT_HEADER_BYTES)) {
            return i;
        }
    }
    return 0;
}

struct fixture_found fixture_scan(struct fixture *fixture, struct fixture_base base, uint64_t expected_last_segment)
{
    struct fixture_found found = scan_from(fixture, 0, base, expected_last_segment);
    found.start = start_of_scan(fixture, base);
    if (found.start == 0) return found;
    struct fixture_found shorter = scan_from(fixture, found.start, base, expected_last_segment);
    const struct wal_scan_result *a = &found.result, *b = &shorter.result;
    if (a->outcome != b->outcome || a->last_index != b->last_index || a->last_chain != b->last_chain ||
        a->known_last_index != b->known_last_index || a->known_last_term != b->known_last_term ||
        a->extent_known != b->extent_known || a->next_batch_number != b->next_batch_number ||
        a->last_segment_number != b->last_segment_number || a->end_offset != b->end_offset) {
        fail_msg(
            "base %llu: a whole scan says %s to %llu (known %llu, %d; batch %llu; %s), one from segment %u on %s to "
            "%llu (known %llu, %d; batch %llu; %s)",
            (unsigned long long)base.index, wal_outcome_name(a->outcome), (unsigned long long)a->last_index,
            (unsigned long long)a->known_last_index, a->extent_known, (unsigned long long)a->next_batch_number,
            a->corruption, found.start, wal_outcome_name(b->outcome), (unsigned long long)b->last_index,
            (unsigned long long)b->known_last_index, b->extent_known, (unsigned long long)b->next_batch_number,
            b->corruption);
    }
    fixture_found_free(&shorter);
    return found;
}

struct fixture_base fixture_base_at(const struct fixture_log *log, raft_index index)
{
    return (struct fixture_base){index, fixture_term(log, index), fixture_chain(log, index)};
}

bool fixture_found_is(const struct fixture_found *found, const struct fixture_log *log)
{
    if (found->base + found->log.count != log->count) return false;
    for (uint32_t i = 0; i < found->log.count; i++) {
        const struct entry *a = found->log.entries[i];
        const struct entry *b = log->entries[found->base + i];
        if (a->record_bytes != b->record_bytes || memcmp(a->record, b->record, a->record_bytes) != 0) return false;
    }
    return true;
}

void fixture_found_free(struct fixture_found *found)
{
    fixture_log_free(&found->log);
    mem_free(found->segment_numbers);
}

struct wal_scan_result fixture_expect(struct fixture *fixture, enum wal_outcome outcome, const struct fixture_log *log)
{
    struct fixture_found found = fixture_scan(fixture, (struct fixture_base){0}, 0);
    if (found.result.outcome != outcome || !fixture_found_is(&found, log)) {
        fail_msg("%s, %u entries where %s, %u entries were expected (%s)", wal_outcome_name(found.result.outcome),
                 found.log.count, wal_outcome_name(outcome), log->count, found.result.corruption);
    }
    fixture_found_free(&found);
    return found.result;
}

const struct fixture_log *fixture_before_last(const struct fixture *fixture)
{
    return &fixture->batches[fixture->batch_count - 2].after;
}
