#include "replog/log/wal_salvage.h"

#include "base/check.h"
#include "base/mem.h"

#define HEADER_BLOCKS (WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES)
#define ALIGNMENT_BLOCKS (WAL_BATCH_ALIGNMENT / WAL_BLOCK_BYTES)
#define NOT_FOUND SIZE_MAX

struct wal_salvage {
    uint64_t log_id;
    raft_index base_index;
    struct wal_salvaged *items; /* items[0] is the entry at first_index */
    size_t capacity;
    raft_index first_index; /* 0 if there is none yet */
    raft_index last_index;
    raft_index commit;
};

struct salvage_block {
    enum wal_block_state state;
    struct wal_block_header header; /* set if the block is good */
};

struct salvage_segment {
    struct bytes file;
    struct salvage_block *blocks;
    uint32_t block_count;
};

/* A batch's content, concatenated from all its blocks, including corrupt ones. */
struct salvage_content {
    struct buffer bytes;
    bool *is_good; /* indexed by the block's number in the batch */
    raft_index last_index;
    raft_term last_term;
};

struct wal_salvage *wal_salvage_new(uint64_t log_id, raft_index base_index)
{
    struct wal_salvage *salvage = mem_alloc_zero(sizeof *salvage);
    salvage->log_id = log_id;
    salvage->base_index = salvage->last_index = base_index;
    return salvage;
}

void wal_salvage_free(struct wal_salvage *salvage)
{
    if (salvage == NULL) return;
    for (size_t i = 0; i < salvage->capacity; i++) {
        if (salvage->items[i].entry != NULL) entry_unref(salvage->items[i].entry);
    }
    mem_free(salvage->items);
    mem_free(salvage);
}

/* ---- The table of salvaged entries ---- */

static struct wal_salvaged *salvaged_at(const struct wal_salvage *salvage, raft_index index)
{
    return &salvage->items[index - salvage->first_index];
}

static void clear_salvaged(struct wal_salvaged *item)
{
    if (item->entry != NULL) entry_unref(item->entry);
    *item = (struct wal_salvaged){0};
}

/* The maximum number of entries in the table. It bounds the allocation that a corrupt entry index can cause. */
#define INDEXES_MAX ((raft_index)1 << 28)

/* Extends or truncates the table of salvaged entries so that it ends with a batch of the entries `first` to `last`.
   Returns false if the snapshot covers all of them, or if the indexes are implausible. */
static bool reserve_batch_range(struct wal_salvage *salvage, raft_index first, raft_index last, raft_term last_term)
{
    if (first <= salvage->base_index) first = salvage->base_index + 1;
    if (last < first) {
        /* The batch has still replaced all later entries, which a deposed leader may have had. */
        for (raft_index index = wal_salvage_first_index(salvage); index <= salvage->last_index; index++)
            clear_salvaged(salvaged_at(salvage, index));
        salvage->first_index = 0;
        salvage->last_index = salvage->base_index;
        return false;
    }
    if (salvage->first_index == 0) salvage->first_index = first;
    if (first < salvage->first_index || last - salvage->first_index >= INDEXES_MAX) return false;
    size_t count = (size_t)(last - salvage->first_index) + 1;
    if (count > salvage->capacity) {
        size_t capacity = count < 512 ? 1024 : 2 * count;
        salvage->items = mem_realloc(salvage->items, capacity * sizeof salvage->items[0]);
        memset(salvage->items + salvage->capacity, 0, (capacity - salvage->capacity) * sizeof salvage->items[0]);
        salvage->capacity = capacity;
    }
    for (raft_index index = first; index <= salvage->last_index; index++) {
        struct wal_salvaged *item = salvaged_at(salvage, index);
        /* The new batch replaces the entry at this index. But if the old entry is intact, and has the same term as the
           batch's last entry, then the batch only repeats the old entry. In that case keep the old copy, because the
           new copy might be unreadable. */
        bool same = index <= last && item->whole && entry_term(item->entry) == last_term;
        if (!same) clear_salvaged(item);
    }
    salvage->last_index = last;
    return true;
}

static void store_salvaged(struct wal_salvage *salvage, struct entry *entry, bool whole)
{
    raft_index index = entry_index(entry);
    struct wal_salvaged *item = index > salvage->base_index ? salvaged_at(salvage, index) : NULL;
    if (item == NULL || (item->whole && !whole)) {
        entry_unref(entry);
        return;
    }
    clear_salvaged(item);
    *item = (struct wal_salvaged){.entry = entry, .whole = whole};
}

/* ---- Records of a batch ---- */

static bool is_good(const struct salvage_content *content, size_t at, size_t size)
{
    for (size_t i = at / WAL_BLOCK_CONTENT_BYTES; i <= (at + size - 1) / WAL_BLOCK_CONTENT_BYTES; i++) {
        if (!content->is_good[i]) return false;
    }
    return true;
}

/* Returns the size of the record at offset `at`, or 0 if it doesn't look like entry `index`. */
static size_t record_at(const struct salvage_content *content, size_t at, raft_index index)
{
    struct bytes bytes = buffer_bytes(&content->bytes);
    if (at + ENTRY_HEADER_BYTES > bytes.size) return 0;
    const uint8_t *record = bytes.data + at;
    size_t size = ENTRY_HEADER_BYTES + (size_t)get_u32(record);
    bool fits = size <= ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX && size <= bytes.size - at;
    bool is_entry = record[24] >= ENTRY_EMPTY && record[24] <= ENTRY_MEMBERSHIP;
    for (size_t i = 25; i < ENTRY_HEADER_BYTES; i++) is_entry = is_entry && record[i] == 0;
    return fits && is_entry && get_u64(record + 8) == index && get_u64(record + 16) <= content->last_term ? size : 0;
}

static struct entry *copy_record(const struct salvage_content *content, size_t at, size_t size)
{
    struct entry *entry = entry_new((enum entry_type)content->bytes.data[at + 24], size - ENTRY_HEADER_BYTES);
    memcpy(entry->record, content->bytes.data + at, size);
    return entry;
}

/* Returns true if intact blocks confirm that the record of entry `index` starts at offset `at`. The batch's last
   record must end exactly at the end of the batch. Any other record must be followed by a record whose chain
   checksum matches. */
static bool record_is_verified(const struct salvage_content *content, size_t at, raft_index index)
{
    size_t size = record_at(content, at, index), next = at + size;
    if (size == 0 || !is_good(content, at, size)) return false;
    if (index == content->last_index) return next == content->bytes.size;
    size_t next_size = record_at(content, next, index + 1);
    if (next_size == 0 || !is_good(content, next, next_size)) return false;
    struct entry *entry = copy_record(content, next, next_size);
    bool follows = entry_follows(entry, get_u32(content->bytes.data + at + 4));
    entry_unref(entry);
    return follows;
}

/* Resynchronizes after corruption has destroyed a record's size field. Returns the offset of the next verified record
   and sets *index, or returns NOT_FOUND. */
static size_t find_record(const struct salvage_content *content, size_t at, raft_index *index)
{
    for (; at + ENTRY_HEADER_BYTES <= content->bytes.size; at++) {
        raft_index found = get_u64(content->bytes.data + at + 8);
        if (found < *index || found > content->last_index || !record_is_verified(content, at, found)) continue;
        *index = found;
        return at;
    }
    return NOT_FOUND;
}

static void salvage_records(struct wal_salvage *salvage, const struct salvage_content *content, raft_index index)
{
    size_t at = WAL_BATCH_HEADER_BYTES, searched = at;
    bool chain_known = index > salvage->first_index && salvaged_at(salvage, index - 1)->whole;
    uint32_t chain = chain_known ? entry_chain(salvaged_at(salvage, index - 1)->entry) : 0;
    while (index <= content->last_index) {
        size_t size = record_at(content, at, index);
        if (size == 0) {
            at = find_record(content, searched, &index);
            if (at == NOT_FOUND) return;
            chain_known = false;
            continue;
        }
        struct entry *entry = copy_record(content, at, size);
        bool whole = is_good(content, at, size) || (chain_known && entry_follows(entry, chain));
        chain_known = whole || is_good(content, at, ENTRY_HEADER_BYTES);
        chain = entry_chain(entry);
        store_salvaged(salvage, entry, whole);
        searched = whole ? at + size : at + 1; /* the size field of a corrupt record may be wrong */
        at += size;
        index++;
    }
}

/* Returns the index of the batch's first entry, as given in the batch header. Returns 0 if that index can't be trusted:
   it is out of range, or the header's block is corrupt and the first record doesn't confirm it. */
static raft_index first_index_of(const struct salvage_content *content)
{
    if (content->bytes.size < WAL_BATCH_HEADER_BYTES) return 0;
    raft_index first = get_u64(content->bytes.data);
    bool agrees = content->is_good[0] || record_at(content, WAL_BATCH_HEADER_BYTES, first) > 0;
    return agrees && first > 0 && first <= content->last_index ? first : 0;
}

static void salvage_batch(struct wal_salvage *salvage, const struct salvage_content *content)
{
    raft_index first = first_index_of(content);
    if (content->is_good[0] && first > 0) {
        raft_index commit = get_u64(content->bytes.data + 8);
        if (commit > salvage->commit) salvage->commit = commit;
    }
    raft_index begin = first;
    if (first == 0) begin = salvage->last_index < content->last_index ? salvage->last_index + 1 : content->last_index;
    if (!reserve_batch_range(salvage, begin, content->last_index, content->last_term)) return;
    salvage_records(salvage, content, begin);
}

/* ---- Blocks of a segment ---- */

/* Concatenates the content of the batch that starts at block `start`. `header` comes from any of its blocks. */
static void join_batch_content(const struct salvage_segment *segment, uint32_t start,
                               const struct wal_block_header *header, struct salvage_content *out)
{
    *out = (struct salvage_content){.last_index = header->last_index, .last_term = header->last_term};
    out->is_good = mem_alloc_zero(header->count * sizeof out->is_good[0]);
    for (uint32_t i = 0; i < header->count && start + i < segment->block_count; i++) {
        const struct salvage_block *block = &segment->blocks[start + i];
        out->is_good[i] = block->state == WAL_BLOCK_GOOD && block->header.number == i &&
                          block->header.batch_number == header->batch_number;
        const uint8_t *data = segment->file.data + (size_t)(start + i) * WAL_BLOCK_BYTES;
        struct wal_block_header claimed;
        wal_block_header_decode(data, &claimed);
        size_t used = claimed.used_bytes;
        /* All blocks except the last are full, regardless of what a corrupt header says. */
        if (i + 1 < header->count || used > WAL_BLOCK_CONTENT_BYTES) used = WAL_BLOCK_CONTENT_BYTES;
        buffer_append(&out->bytes, data + WAL_BLOCK_CONTENT_OFFSET, used);
    }
    /* If the first block is good, the batch header gives the exact size. */
    size_t size = out->bytes.size >= WAL_BATCH_HEADER_BYTES ? get_u32(out->bytes.data + 20) : 0;
    if (out->is_good[0] && WAL_BATCH_HEADER_BYTES + size <= out->bytes.size) {
        out->bytes.size = WAL_BATCH_HEADER_BYTES + size;
    }
}

static void salvage_content_free(struct salvage_content *content)
{
    mem_free(content->is_good);
    buffer_free(&content->bytes);
}

/* Decompresses the good blocks at the start of a batch. Returns how many bytes of `out` they provide. */
static size_t decompress_good_blocks(const struct salvage_content *content, struct buffer *out)
{
    size_t good_bytes = 0;
    while (good_bytes < content->bytes.size && content->is_good[good_bytes / WAL_BLOCK_CONTENT_BYTES])
        good_bytes += WAL_BLOCK_CONTENT_BYTES;
    return wal_content_decompress_start(bytes_of(content->bytes.data, min_u64(good_bytes, content->bytes.size)), out);
}

/* Replaces the content of a compressed batch by its uncompressed form, in which nothing after the first corrupt block
   counts as good. Changes nothing if the result isn't a batch: then corruption may have set the flag. */
static void decompress_batch_content(struct salvage_content *content)
{
    struct salvage_content result = {.last_index = content->last_index, .last_term = content->last_term};
    size_t correct_bytes = decompress_good_blocks(content, &result.bytes);

    /* Corrupt blocks often decompress, too. That yields fragments, and entries that their chain value proves. */
    struct buffer all = {0};
    if (wal_content_decompress_start(buffer_bytes(&content->bytes), &all) > correct_bytes)
        buffer_set(&result.bytes, buffer_bytes(&all));
    buffer_free(&all);

    size_t count = result.bytes.size / WAL_BLOCK_CONTENT_BYTES + 1;
    result.is_good = mem_alloc(count * sizeof result.is_good[0]);
    for (size_t i = 0; i < count; i++)
        result.is_good[i] = min_u64((i + 1) * WAL_BLOCK_CONTENT_BYTES, result.bytes.size) <= correct_bytes;

    if (first_index_of(&result) == 0) {
        salvage_content_free(&result);
        return;
    }
    salvage_content_free(content);
    *content = result;
}

/* For a batch without any good block, decodes the header of block `start` without verifying it. `limit` is the first
   block of the next batch. Returns false if the header is implausible. */
static bool guess_header(const struct wal_salvage *salvage, const struct salvage_segment *segment, uint32_t start,
                         uint32_t limit, struct wal_block_header *out)
{
    const uint8_t *block = segment->file.data + (size_t)start * WAL_BLOCK_BYTES;
    wal_block_header_decode(block, out);
    /* This header wasn't verified against its checksum, so its batch must not replace entries that were already
       salvaged. Accept the header only if its last index is above all of those entries. */
    return out->number == 0 && out->count >= 1 && start + out->count <= limit &&
           out->last_index > salvage->last_index &&
           out->last_index - salvage->last_index <= WAL_BATCH_RECORD_BYTES_MAX / ENTRY_HEADER_BYTES;
}

/* Salvages the batch that starts at block `start`, and returns the block at which to continue. `next_good` is the first
   good block at or after `start`, or the segment's block count. */
static uint32_t salvage_batch_at(struct wal_salvage *salvage, const struct salvage_segment *segment, uint32_t start,
                                 uint32_t next_good)
{
    struct wal_block_header header;
    uint32_t limit = segment->block_count;
    bool guessed = true;
    if (next_good < segment->block_count) {
        header = segment->blocks[next_good].header;
        limit = next_good - header.number;
        guessed = limit != start;
        /* `start` is in the middle of an earlier batch, so skip ahead */
        if (limit < start) return start + ALIGNMENT_BLOCKS;
    }
    if (guessed) {
        if (segment->blocks[start].state == WAL_BLOCK_UNWRITTEN) return start + ALIGNMENT_BLOCKS;
        if (!guess_header(salvage, segment, start, limit, &header)) return start + ALIGNMENT_BLOCKS;
    }
    struct salvage_content content;
    join_batch_content(segment, start, &header, &content);
    if (wal_content_is_compressed(buffer_bytes(&content.bytes))) decompress_batch_content(&content);
    salvage_batch(salvage, &content);
    salvage_content_free(&content);
    return start + (header.count + ALIGNMENT_BLOCKS - 1) / ALIGNMENT_BLOCKS * ALIGNMENT_BLOCKS;
}

void wal_salvage_segment(struct wal_salvage *salvage, struct wal_file name, struct bytes file)
{
    struct salvage_segment segment = {.file = file, .block_count = (uint32_t)(file.size / WAL_BLOCK_BYTES)};
    segment.blocks = mem_alloc((segment.block_count + 1) * sizeof segment.blocks[0]);
    for (uint32_t i = 0; i < segment.block_count; i++) {
        segment.blocks[i].state = wal_block_verify(salvage->log_id, name, i, file.data + (size_t)i * WAL_BLOCK_BYTES,
                                                   &segment.blocks[i].header);
    }
    uint32_t next_good = 0;
    for (uint32_t at = HEADER_BLOCKS; at < segment.block_count;) {
        if (next_good < at) next_good = at;
        while (next_good < segment.block_count && segment.blocks[next_good].state != WAL_BLOCK_GOOD) next_good++;
        at = salvage_batch_at(salvage, &segment, at, next_good);
    }
    mem_free(segment.blocks);
}

/* ---- Results ---- */

raft_index wal_salvage_first_index(const struct wal_salvage *salvage)
{
    return salvage->first_index == 0 ? salvage->base_index + 1 : salvage->first_index;
}

raft_index wal_salvage_last_index(const struct wal_salvage *salvage)
{
    return salvage->last_index;
}

const struct wal_salvaged *wal_salvage_entry(const struct wal_salvage *salvage, raft_index index)
{
    CHECK(salvage->first_index != 0 && index >= salvage->first_index && index <= salvage->last_index);
    return salvaged_at(salvage, index);
}

raft_index wal_salvage_commit(const struct wal_salvage *salvage)
{
    return salvage->commit;
}
