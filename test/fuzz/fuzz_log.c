/*
 * Recovers the WAL from any bytes. The input is a script: it writes two segments of valid batches, then corrupts bytes.
 * The corruption is either like a disk's, or the block's checksum is corrected afterwards (like a faulty writer's), to
 * reach the code behind the checksums. The scan must return consecutive, chained entries, and must report missing ones.
 * Nothing may crash, and memory must stay small.
 *
 * Input: 1 byte number of batches, 1 byte flags. Then for each batch 1 byte number of entries and 1 byte size. Then
 * corruptions of 4 bytes each: u16 position, value, kind. With flag 1, the rest of the input is fed as a complete
 * segment instead. With flag 2, the batches are compressed where that pays.
 *
 * The input after the flags also serves as the LZ4 block of a batch, and as changes to a batch that is salvaged.
 */
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "cli/backup/debug.h"
#include "replog/log/wal_salvage.h"
#include "replog/log/wal_scan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define LOG_ID 0x1122334455667788u
#define SEGMENT_BYTES (64u * 1024)
#define SEGMENTS 2u

struct fuzz_log {
    uint8_t *segments[SEGMENTS];
    raft_index last_index;
    uint32_t chain;
    uint64_t batch_number;
    uint64_t offset;
    bool compresses;
};

static void begin_segment(struct fuzz_log *log, unsigned which)
{
    struct wal_segment_header header = {.log_id = LOG_ID,
                                        .file = {which + 1, which + 1},
                                        .size_bytes = SEGMENT_BYTES,
                                        .first_index = log->last_index + 1,
                                        .previous_term = log->last_index == 0 ? 0 : 1,
                                        .previous_chain = log->chain,
                                        .first_batch_number = log->batch_number};
    wal_segment_header_encode(&header, log->segments[which]);
    log->offset = WAL_SEGMENT_HEADER_BYTES;
}

static void write_batch(struct fuzz_log *log, unsigned which, unsigned count, unsigned payload_bytes)
{
    struct entry *entries[16];
    size_t record_bytes = 0;
    uint32_t chain_before = log->chain;
    for (unsigned i = 0; i < count; i++) {
        entries[i] = entry_new(ENTRY_COMMAND, payload_bytes);
        memset(entry_payload(entries[i]), (int)(log->last_index & 0xff), payload_bytes);
        entry_seal(entries[i], ++log->last_index, 1, log->chain);
        log->chain = entry_chain(entries[i]);
        record_bytes += entries[i]->record_bytes;
    }
    size_t file_bytes = wal_batch_file_bytes(record_bytes);
    if (log->offset + file_bytes <= SEGMENT_BYTES) {
        struct wal_batch_location location = {.log_id = LOG_ID,
                                              .file = {which + 1, which + 1},
                                              .offset = log->offset,
                                              .batch_number = log->batch_number++};
        uint8_t *out = log->segments[which] + log->offset;
        if (log->compresses) {
            uint8_t *scratch = mem_alloc(2 * file_bytes), *encoded = scratch + file_bytes;
            file_bytes = wal_batch_encode_compressed(&location, log->last_index, entries, count, scratch, encoded);
            memcpy(out, encoded, file_bytes);
            mem_free(scratch);
        } else {
            wal_batch_encode(&location, log->last_index, entries, count, out);
        }
        log->offset += file_bytes;
    } else {
        log->last_index -= count;
        log->chain = chain_before;
    }
    for (unsigned i = 0; i < count; i++) entry_unref(entries[i]);
}

static void fix_checksum(uint8_t *segment, unsigned which, uint32_t block_number)
{
    uint8_t *block = segment + (size_t)block_number * WAL_BLOCK_BYTES;
    uint8_t position[20];
    put_u64(position, LOG_ID);
    put_u64(position + 8, which + 1);
    put_u32(position + 16, block_number);
    uint32_t crc = block_number == 0 ? 0 : crc32c(0, position, sizeof position);
    put_u32(block + 4, crc32c(crc32c(crc, block, 4), block + 8, WAL_BLOCK_BYTES - 8));
}

static void corrupt_bytes(struct fuzz_log *log, const uint8_t *at)
{
    unsigned which = at[3] & 1;
    uint32_t position = get_u16(at) % SEGMENT_BYTES;
    log->segments[which][position] ^= at[2];
    if (at[3] & 2) fix_checksum(log->segments[which], which, position / WAL_BLOCK_BYTES);
    if (at[3] & 4) memset(log->segments[which] + position / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES, 0, WAL_BLOCK_BYTES);
}

static void print(const uint8_t *data, size_t size, enum debug_print_kind kind)
{
    struct debug_print_options options = {.kind = kind, .json = size % 2 == 0, .entries = true};
    struct buffer out = {.data = NULL};
    debug_print(&options, bytes_of(data, size), &out);
    buffer_free(&out);
}

static void scan(uint8_t *const *segments, unsigned count)
{
    struct wal_scan *log = wal_scan_new(LOG_ID, 0, 0, 0);
    raft_index last = 0;
    for (unsigned i = 0; i < count; i++) {
        wal_scan_segment(log, (struct wal_file){i + 1, i + 1}, SEGMENT_BYTES);
        for (size_t at = 0; at < SEGMENT_BYTES; at += WAL_BATCH_ALIGNMENT) {
            wal_scan_feed(log, segments[i] + at, WAL_BATCH_ALIGNMENT);
            struct wal_scan_batch batch;
            while (wal_scan_next_batch(log, &batch)) {
                CHECK(batch.entry_count >= 1 && batch.first_index <= last + 1);
                for (uint32_t j = 0; j < batch.entry_count; j++) {
                    CHECK(entry_index(batch.entries[j]) == batch.first_index + j);
                    if (j > 0) CHECK(entry_follows(batch.entries[j], entry_chain(batch.entries[j - 1])));
                }
                last = batch.first_index + batch.entry_count - 1;
                for (uint32_t j = 0; j < batch.entry_count; j++) entry_unref(batch.entries[j]);
            }
        }
    }
    struct wal_scan_result result;
    wal_scan_finish(log, 0, &result);
    CHECK(result.outcome == WAL_UNCERTAIN || result.last_index == last);
    CHECK(result.last_index <= last);
    wal_scan_free(log);
}

/* Treats `input` as the LZ4 block of a batch, or as all that is left of it. */
static void decompress(struct bytes input, uint32_t record_bytes)
{
    struct buffer content = {0}, start = {0};
    buffer_append_u64(&content, 1);
    buffer_append_u64(&content, 0);
    buffer_append_u32(&content, 0x80000001u);
    buffer_append_u32(&content, 4 + (uint32_t)input.size);
    buffer_append_u32(&content, record_bytes);
    buffer_append(&content, input.data, input.size);

    struct wal_batch batch = {0};
    struct wal_block_header header = {.last_index = 1, .last_term = 1};
    const char *reason;
    if (wal_batch_parse(&batch, buffer_bytes(&content), &header, &reason) == ERR_OK)
        CHECK(batch.entries[0]->record_bytes == record_bytes);
    size_t correct_bytes = wal_content_decompress_start(buffer_bytes(&content), &start);
    CHECK(correct_bytes <= start.size && start.size <= WAL_BATCH_HEADER_BYTES + WAL_BATCH_RECORD_BYTES_TARGET);
    wal_batch_free(&batch);
    buffer_free(&start);
    buffer_free(&content);
}

/* Changes any byte after the indexes of a compressed batch, and makes its checksum match. Then salvages the batch. */
static void salvage(struct bytes input)
{
    struct fuzz_log log = {.batch_number = 1, .compresses = true, .segments = {mem_alloc_zero(SEGMENT_BYTES)}};
    begin_segment(&log, 0);
    write_batch(&log, 0, 15, 1000);
    for (size_t at = 0; at + 2 <= input.size && at < 8; at += 2)
        log.segments[0][WAL_SEGMENT_HEADER_BYTES + WAL_BLOCK_CONTENT_OFFSET + 16 + input.data[at]] ^=
            input.data[at + 1];
    fix_checksum(log.segments[0], 0, WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES);

    struct wal_salvage *salvaged = wal_salvage_new(LOG_ID, 0);
    wal_salvage_segment(salvaged, (struct wal_file){1, 1}, bytes_of(log.segments[0], log.offset));
    CHECK(wal_salvage_last_index(salvaged) == log.last_index);
    wal_salvage_free(salvaged);
    mem_free(log.segments[0]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    decompress(bytes_of(data + 2, size - 2), data[0] * 8u);
    salvage(bytes_of(data + 2, size - 2));

    struct fuzz_log log = {.batch_number = 1, .compresses = (data[1] & 2) != 0};
    for (unsigned i = 0; i < SEGMENTS; i++) log.segments[i] = mem_alloc_zero(SEGMENT_BYTES);
    if (data[1] & 1) {
        memcpy(log.segments[0], data + 2, size - 2 < SEGMENT_BYTES ? size - 2 : SEGMENT_BYTES);
    } else {
        unsigned batches = data[0] % 16;
        size_t at = 2;
        for (unsigned i = 0; i < batches && at + 2 <= size; i++, at += 2) {
            unsigned which = i >= batches / 2;
            if (i == 0 || i == batches / 2) begin_segment(&log, which);
            write_batch(&log, which, data[at] % 15 + 1, data[at + 1] * 4u);
        }
        for (; at + 4 <= size; at += 4) corrupt_bytes(&log, data + at);
    }
    scan(log.segments, SEGMENTS);
    print(log.segments[0], SEGMENT_BYTES, DEBUG_PRINT_LOG);
    for (unsigned i = 0; i < SEGMENTS; i++) mem_free(log.segments[i]);
    return 0;
}
