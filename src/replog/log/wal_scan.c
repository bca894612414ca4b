/*
 * wal_scan.c - tells a torn write from corruption. Read the overview in wal_scan.h first.
 *
 * The scan reads each segment block by block. `group.location` is where the next batch is expected: directly after the
 * last accepted one. The blocks from there on form the current group. If the group looks like a single batch with some
 * blocks missing, the tail is torn. Anything else makes the WAL uncertain, and the scan records how far the log
 * reached. A later batch that verifies, in a segment whose header isn't marked uncertain, clears the uncertainty.
 */
#include "replog/log/wal_scan.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "replog/log/wal_chain.h"

#define HEADER_BLOCKS (WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES)
#define ALIGNMENT_BLOCKS (WAL_BATCH_ALIGNMENT / WAL_BLOCK_BYTES)
/* An upper bound on the number of batches in a segment. If a segment is missing, this many batch numbers are skipped,
   so that none is reused. */
#define MISSING_SEGMENT_BATCHES ((uint64_t)1 << 20)

/* ---- The scan ---- */

enum header_state { HEADER_UNREAD, HEADER_UNWRITTEN, HEADER_PARTIAL, HEADER_BAD, HEADER_GOOD };

/* How far a log reaches: the term and index of its last entry, ordered as in Raft elections. */
struct extent {
    raft_term term;
    raft_index index;
};

/* Whether acknowledged entries may be missing beyond the verified log. */
struct uncertainty {
    bool any;
    /* True if a segment header stated the uncertainty. Such an uncertainty is resolved once the verified log reaches
       `known_last`, unless extent_unknown is set. */
    bool stated;
    bool extent_unknown; /* the missing entries may extend beyond `known_last` */
    struct extent known_last;
};

/* The blocks after the last accepted batch. */
struct block_group {
    uint32_t location; /* the block at which the next batch is expected */
    /* True once the group contains a good block. `batch` is then that block's header, and `start` is the number of the
       first block of its batch. */
    bool good;
    bool number_fits;
    bool complete; /* all blocks of `batch` were good, but the batch was rejected */
    bool corrupt;
    bool open_ended_before; /* the value of wal_scan.open_ended before the group's first good block was seen */
    struct wal_block_header batch;
    uint32_t start;
    bool partial;
    uint32_t partial_first;
    uint32_t partial_last;
};

struct wal_scan {
    uint64_t log_id;
    struct wal_chain log_chain;
    bool expects_gap; /* see wal_scan_expect_gap */
    uint64_t newest_file_number;
    struct wal_gap gap;
    struct wal_gap earliest_gap; /* see wal_scan_earliest_gap */

    struct uncertainty uncertainty;
    struct extent claim; /* the highest (term, index) in any block or header after the last verified batch */
    bool open_ended; /* a bad block follows the last good block, so the index of the log's true last entry is unknown */
    bool torn;

    bool number_known;
    uint64_t next_number;
    uint64_t number_slack; /* unreadable blocks might have used this many batch numbers, from next_number on */

    uint64_t corrupt_blocks;
    bool corruption_harmless; /* the problem described in `corruption` turned out to lose no entry */
    char corruption[256];
    struct buffer text;
    bool other_version;

    /* The current segment. */
    struct wal_file file; /* its number is 0 before the first segment */
    uint64_t segment_bytes;
    uint64_t fed_bytes;
    bool segment_unwritten;
    enum header_state header_state;
    struct wal_segment_header header;
    enum wal_chain_verdict header_verdict;
    struct uncertainty segment_uncertainty; /* the uncertainty recorded in the segment's header */
    bool touched;                           /* the header or a later block has been written */
    uint32_t accepted_batches;              /* in this segment */
    uint32_t padding_end;                   /* blocks before this one are padding of the previous batch */
    /* True if the block where the next batch would start still holds intact data from an earlier use of the recycled
       file. No later block of this segment can then hold acknowledged entries; see scan_block. */
    bool location_unwritten;
    struct block_group group;
    uint32_t end_block; /* one past the last written block */

    /* The batch that is being assembled from its blocks. */
    bool collecting;
    struct buffer content;
    struct wal_batch batch;
    uint32_t batch_start; /* first block of `batch` */
    uint32_t batch_blocks;

    /* Input that hasn't been consumed yet. */
    const uint8_t *data;
    size_t size;
    uint8_t short_block[WAL_BLOCK_BYTES]; /* zero-padded copy of an incomplete final block */

    struct wal_file last_file; /* the last segment in use */
    uint64_t last_end_block;
    struct wal_file good_file; /* the last segment with an accepted header or batch */
    uint64_t *fed_segments;
    size_t fed_count;
    size_t fed_capacity;
};

static bool extent_above(struct extent a, struct extent b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

static void raise_extent(struct extent *extent, struct extent to)
{
    if (extent_above(to, *extent)) *extent = to;
}

static struct extent extent_of(struct log_position position)
{
    return (struct extent){.term = position.term, .index = position.index};
}

struct wal_scan *wal_scan_new(uint64_t log_id, raft_index base_index, raft_term base_term, uint32_t base_chain)
{
    struct wal_scan *scan = mem_alloc_zero(sizeof *scan);
    scan->log_id = log_id;
    scan->next_number = 1;
    wal_chain_init(&scan->log_chain, (struct log_position){base_index, base_term, base_chain});
    return scan;
}

void wal_scan_free(struct wal_scan *scan)
{
    if (scan == NULL) return;
    wal_chain_free(&scan->log_chain);
    wal_batch_free(&scan->batch);
    buffer_free(&scan->content);
    buffer_free(&scan->text);
    mem_free(scan->fed_segments);
    mem_free(scan);
}

void wal_scan_expect_gap(struct wal_scan *scan, uint64_t newest_file_number, struct wal_gap earliest)
{
    scan->newest_file_number = newest_file_number;
    scan->earliest_gap = earliest;
    scan->expects_gap = true;
}

struct wal_gap wal_scan_earliest_gap(const struct wal_scan *scan)
{
    return scan->earliest_gap;
}

/* ---- Diagnostics ---- */

/* Starts a message that describes a problem at `offset` in `file`, and returns the buffer in which to complete it.
   Returns NULL if an earlier problem has been recorded and wasn't harmless, since only the first such problem is
   reported. */
static struct buffer *begin_diagnostic(struct wal_scan *scan, struct wal_file file, uint64_t offset)
{
    if (scan->corruption[0] != '\0' && !scan->corruption_harmless) return NULL;
    char name[WAL_SEGMENT_NAME_BYTES];
    wal_segment_name(file, name);
    buffer_clear(&scan->text);
    buffer_append_format(&scan->text, "%s at offset %" PRIu64 ": ", name, offset);
    return &scan->text;
}

static void end_diagnostic(struct wal_scan *scan)
{
    size_t size = scan->text.size < sizeof scan->corruption - 1 ? scan->text.size : sizeof scan->corruption - 1;
    memcpy(scan->corruption, scan->text.data, size);
    scan->corruption[size] = '\0';
    scan->corruption_harmless = false;
}

#define DIAGNOSE(scan, block, ...)                                                                                     \
    do {                                                                                                               \
        if (begin_diagnostic((scan), (scan)->file, (uint64_t)(block)*WAL_BLOCK_BYTES) != NULL) {                       \
            buffer_append_format(&(scan)->text, __VA_ARGS__);                                                          \
            end_diagnostic(scan);                                                                                      \
        }                                                                                                              \
    } while (0)

/* ---- Uncertainty ---- */

static void make_uncertain(struct wal_scan *scan)
{
    scan->uncertainty.any = true;
    scan->uncertainty.stated = false;
}

/* Records that acknowledged entries may be missing, and that the index of the last missing entry is unknown. */
static void lose_extent(struct wal_scan *scan)
{
    make_uncertain(scan);
    scan->uncertainty.extent_unknown = true;
}

/* Returns true if acknowledged entries might be missing. The result isn't cached, because it can change in both
   directions: it becomes false when the verified log reaches `known_last`, and true again if a later batch truncates
   the log below that entry. */
static bool is_uncertain(const struct wal_scan *scan)
{
    const struct uncertainty *uncertainty = &scan->uncertainty;
    bool repaired = uncertainty->stated && !uncertainty->extent_unknown &&
                    !extent_above(uncertainty->known_last, extent_of(scan->log_chain.last));
    return uncertainty->any && !repaired;
}

/* Returns where the WAL would be truncated if the next batch were missing. */
static struct wal_gap gap_at_next_batch(const struct wal_scan *scan)
{
    uint64_t offset = scan->accepted_batches > 0 ? (uint64_t)scan->group.location * WAL_BLOCK_BYTES : 0;
    return (struct wal_gap){.segment_number = scan->file.number, .offset = offset};
}

static bool gap_precedes(struct wal_gap a, struct wal_gap b)
{
    return a.segment_number != b.segment_number ? a.segment_number < b.segment_number : a.offset < b.offset;
}

/* Handles a missing batch. If the files were copied from a running member, a gap is expected: ends the WAL before the
   missing batch, and returns true. Returns false if no gap is expected or the WAL is already uncertain. After false,
   the caller must mark the WAL uncertain. */
static bool end_at_gap(struct wal_scan *scan)
{
    if (!scan->expects_gap || is_uncertain(scan)) return false;
    /* Copying explains only a gap in the newest file, or in the tail of the one before it. */
    if (scan->file.number + (scan->accepted_batches > 0) < scan->newest_file_number) return false;

    if (gap_precedes(gap_at_next_batch(scan), scan->earliest_gap)) return false;
    scan->gap = gap_at_next_batch(scan);
    scan->touched = scan->accepted_batches > 0;
    scan->torn = true;
    return true;
}

/* Discards what older segments indicated about missing entries, and adopts what this segment's header records instead.
   That is safe because the process that wrote the header had already taken the older segments into account. */
static void adopt_header_uncertainty(struct wal_scan *scan)
{
    scan->uncertainty = scan->segment_uncertainty;
    scan->claim = (struct extent){0};
    scan->open_ended = false;
    scan->corruption_harmless = scan->corruption[0] != '\0' && !is_uncertain(scan);
}

/* ---- Segments ---- */

static bool was_fed(const struct wal_scan *scan, uint64_t number)
{
    for (size_t i = 0; i < scan->fed_count; i++) {
        if (scan->fed_segments[i] == number) return true;
    }
    return false;
}

static void scan_segment_header(struct wal_scan *scan, const uint8_t *block)
{
    switch (wal_segment_header_decode(block, &scan->header)) {
    case ERR_NO_FILE:
        scan->header_state = HEADER_UNWRITTEN;
        return;
    case ERR_OK:
        if (!wal_segment_header_is_stale(&scan->header, scan->log_id, scan->file)) break;
        scan->header_state = HEADER_UNWRITTEN;
        scan->location_unwritten = true;
        return;
    case ERR_BAD_VERSION:
        scan->other_version = true;
        scan->header_state = HEADER_BAD;
        DIAGNOSE(scan, 0, "the segment has an unsupported format version");
        break;
    default:
        scan->header_state = wal_block_is_partial(scan->file.number, block) ? HEADER_PARTIAL : HEADER_BAD;
        DIAGNOSE(scan, 0, "the segment header is %s",
                 scan->header_state == HEADER_PARTIAL ? "partially written" : "corrupt");
        break;
    }
    scan->touched = true;
    scan->end_block = 1;
    if (scan->header_state == HEADER_UNREAD) {
        const char *wrong =
            scan->header.log_id != scan->log_id ? "belongs to another WAL"
            : scan->header.file.number != scan->file.number || scan->header.file.created_as != scan->file.created_as
                ? "belongs to another segment"
            : scan->header.first_batch_number < scan->next_number && scan->number_known
                ? "has a batch number that was already used"
                : NULL;
        scan->header_state = wrong == NULL ? HEADER_GOOD : HEADER_BAD;
        if (wrong != NULL) DIAGNOSE(scan, 0, "the segment header %s", wrong);
    }
    if (scan->header_state != HEADER_GOOD) {
        scan->corrupt_blocks++;
        scan->number_slack++;
        /* If the header is corrupt, assume the worst: it may have recorded that any number of entries are missing. A
           partially written header was never synced, so nothing depends on its content. */
        if (scan->header_state == HEADER_BAD) lose_extent(scan);
        return;
    }

    const struct wal_segment_header *header = &scan->header;
    scan->number_known = true;
    scan->next_number = header->first_batch_number;
    scan->number_slack = 0;
    const char *reason = "";
    scan->header_verdict = wal_chain_check_header(&scan->log_chain, header, &reason);
    scan->segment_uncertainty = (struct uncertainty){
        .any = header->uncertain,
        .stated = true,
        .extent_unknown = header->uncertain && !header->extent_known,
        .known_last = {.term = header->known_last_term, .index = header->known_last_index},
    };
    if (scan->header_verdict == CHAIN_REJECTED) {
        DIAGNOSE(scan, 0,
                 "the segment starts at entry %" PRIu64 ", and the log before it ends at entry %" PRIu64 ": %s",
                 header->first_index, scan->log_chain.last.index, reason);
        /* `misses` means that entries are missing before this segment. That is expected in files copied from a running
           member, provided that the previous segment's file exists and only lacks its tail. If the previous segment's
           file is missing altogether, acknowledged entries are lost. */
        bool misses = header->first_index > scan->log_chain.last.index + 1;
        if (misses && was_fed(scan, scan->file.number - 1) && end_at_gap(scan)) return;
        make_uncertain(scan);
        scan->open_ended = false;
        scan->uncertainty.extent_unknown |= scan->segment_uncertainty.extent_unknown;
        raise_extent(&scan->claim, scan->segment_uncertainty.known_last);
        raise_extent(&scan->claim, (struct extent){header->previous_term, header->first_index - 1});
        return;
    }
    scan->good_file = scan->file;
    /*
     * A segment header can state that no entries are missing. Normally the scan trusts that only once it has accepted
     * the segment's first batch, because the header's fsync might never have completed. Three kinds of header are
     * trusted at once:
     *
     * - is_complete: the header has no mark, and continues the verified log. Its writer lacked nothing, and had exactly
     *   this log. That is how a member records the end of its recovery (WAL rule 3).
     * - is_reset: wal_reset wrote the header without a batch, after a snapshot was installed.
     * - old: the segment starts at or below the last committed entry, so its header can't be part of the last write
     *   before a crash.
     */
    bool is_complete = scan->header_verdict == CHAIN_APPENDS && !header->uncertain;
    bool is_reset = scan->header_verdict == CHAIN_APPENDS && header->first_index == scan->log_chain.base.index + 1;
    bool old = scan->header_verdict == CHAIN_SIDE_BRANCH && scan->log_chain.branch == BRANCH_BELOW_ANCHOR;
    if (is_complete || is_reset || old) {
        adopt_header_uncertainty(scan);
    } else if (!is_uncertain(scan)) {
        scan->uncertainty = scan->segment_uncertainty;
    } else {
        scan->uncertainty.extent_unknown |= scan->segment_uncertainty.extent_unknown;
        raise_extent(&scan->uncertainty.known_last, scan->segment_uncertainty.known_last);
    }
}

static void close_segment(struct wal_scan *scan)
{
    if (scan->file.number == 0) return;
    CHECK(scan->size == 0); /* wal_scan_next_batch must have returned false */
    scan->collecting = false;
    if (scan->fed_bytes < scan->segment_bytes) {
        DIAGNOSE(scan, scan->fed_bytes / WAL_BLOCK_BYTES, "cannot read the rest of the segment");
        make_uncertain(scan);
        scan->open_ended = true;
        scan->touched = true;
    }
    if (scan->header_state == HEADER_GOOD && scan->segment_bytes < scan->header.size_bytes) {
        DIAGNOSE(scan, scan->segment_bytes / WAL_BLOCK_BYTES, "the file is shorter than its header specifies");
        make_uncertain(scan);
        scan->open_ended = true;
    }
    if (!scan->touched) return;

    struct block_group *group = &scan->group;
    if (scan->header_state == HEADER_UNWRITTEN || scan->header_state == HEADER_PARTIAL) scan->torn = true;
    /* Corrupt blocks that precede a torn batch might have held entries, and the torn batch doesn't prove that those
       entries were replaced. So it remains unknown where the log really ended. */
    if (group->good && !group->complete && !group->corrupt && group->open_ended_before) scan->open_ended = true;
    if (group->good || group->partial) {
        scan->torn = true;
        DIAGNOSE(scan, group->location, "the batch is incomplete");
    } else if (scan->header_state == HEADER_GOOD && scan->accepted_batches == 0 &&
               scan->header_verdict == CHAIN_TRUNCATES) {
        /* The header says that the segment's first batch truncates the log, but that batch is missing. So the
           truncation never took effect. */
        scan->torn = true;
        DIAGNOSE(scan, group->location, "the segment's first batch is missing");
    }
    scan->last_file = scan->file;
    scan->last_end_block = scan->end_block > group->location ? scan->end_block : group->location;
}

void wal_scan_segment(struct wal_scan *scan, struct wal_file file, uint64_t size_bytes)
{
    CHECK(file.number > scan->file.number);
    close_segment(scan);
    MEM_GROW(scan->fed_segments, scan->fed_count, scan->fed_capacity);
    scan->fed_segments[scan->fed_count++] = file.number;
    scan->file = file;
    scan->segment_bytes = size_bytes;
    scan->fed_bytes = 0;
    scan->segment_unwritten = true;
    scan->header_state = HEADER_UNREAD;
    scan->segment_uncertainty = (struct uncertainty){0};
    scan->touched = false;
    scan->accepted_batches = 0;
    scan->padding_end = HEADER_BLOCKS;
    scan->location_unwritten = false;
    scan->group = (struct block_group){.location = HEADER_BLOCKS};
    scan->end_block = 0;
}

void wal_scan_feed(struct wal_scan *scan, const uint8_t *data, size_t size)
{
    CHECK(scan->file.number != 0 && scan->size == 0);
    CHECK(size <= scan->segment_bytes - scan->fed_bytes);
    CHECK(size % WAL_BLOCK_BYTES == 0 || scan->fed_bytes + size == scan->segment_bytes);
    scan->data = data;
    scan->size = size;
}

bool wal_scan_segment_unwritten(const struct wal_scan *scan)
{
    return scan->segment_unwritten;
}

void wal_scan_end_unknown(struct wal_scan *scan)
{
    scan->number_slack += MISSING_SEGMENT_BATCHES;
    lose_extent(scan);
}

void wal_scan_segment_erased(struct wal_scan *scan)
{
    if (scan->gap.segment_number != 0) return; /* nothing after a gap is examined */
    DIAGNOSE(scan, 0, "the segment was emptied or erased");
    scan->touched = true;
    wal_scan_end_unknown(scan);
}

bool wal_scan_segment_headless(const struct wal_scan *scan)
{
    return scan->header_state == HEADER_UNWRITTEN || scan->header_state == HEADER_PARTIAL;
}

/* ---- Batches ---- */

/* Starts a new group after an accepted batch. `end` is one past the batch's last block. */
static void advance_past_batch(struct wal_scan *scan, uint32_t end)
{
    scan->padding_end = (end + ALIGNMENT_BLOCKS - 1) / ALIGNMENT_BLOCKS * ALIGNMENT_BLOCKS;
    scan->group = (struct block_group){.location = scan->padding_end};
    scan->accepted_batches++;
    scan->torn = false;
    scan->location_unwritten = false;
}

/* Validates a batch whose blocks are all good. Returns true if it has entries to emit. */
static bool complete_batch(struct wal_scan *scan)
{
    const struct block_group *group = &scan->group;
    uint32_t end = group->start + group->batch.count;
    struct wal_batch *batch = &scan->batch;
    scan->collecting = false;

    const char *reason;
    enum wal_chain_verdict verdict = CHAIN_REJECTED;
    if (!group->number_fits) {
        reason = "its batch number is out of sequence";
    } else if (wal_batch_parse(batch, buffer_bytes(&scan->content), &group->batch, &reason) == ERR_OK) {
        verdict = wal_chain_apply_batch(&scan->log_chain, batch, &reason);
    }
    if (verdict == CHAIN_REJECTED) {
        DIAGNOSE(scan, group->start, "batch %u (up to entry %" PRIu64 ") is invalid: %s", group->batch.batch_number,
                 group->batch.last_index, reason);
        bool misses =
            group->number_fits && batch->entry_count > 0 && batch->first_index > scan->log_chain.last.index + 1;
        wal_batch_clear(batch);
        if (misses && end_at_gap(scan)) return false;
        make_uncertain(scan);
        scan->group.complete = true;
        return false;
    }

    scan->good_file = scan->file;
    scan->batch_start = group->start;
    scan->batch_blocks = group->batch.count;
    advance_past_batch(scan, end);
    if (verdict == CHAIN_SIDE_BRANCH) {
        if (!is_uncertain(scan)) scan->claim = (struct extent){0};
        wal_batch_clear(batch);
        return false;
    }
    if (scan->header_state == HEADER_GOOD) {
        adopt_header_uncertainty(scan);
    } else if (!is_uncertain(scan)) {
        scan->claim = (struct extent){0};
        scan->open_ended = false;
    }
    if (!scan->expects_gap) scan->earliest_gap = gap_at_next_batch(scan);
    return true;
}

/* Returns the number of the first block after the group's batch, including the batch's padding. The padding counts
   because it is written together with the batch. */
static uint32_t group_end_block(const struct block_group *group)
{
    return (group->start + group->batch.count + ALIGNMENT_BLOCKS - 1) / ALIGNMENT_BLOCKS * ALIGNMENT_BLOCKS;
}

static bool in_group(const struct block_group *group, uint32_t block, const struct wal_block_header *header)
{
    const struct wal_block_header *batch = &group->batch;
    return group->good && group->start == block - header->number && batch->batch_number == header->batch_number &&
           batch->count == header->count && batch->last_index == header->last_index &&
           batch->last_term == header->last_term;
}

/* Processes a block with a valid checksum. Updates the current block group, the next expected batch number, and the
   highest entry known to have existed. */
static void scan_good_block(struct wal_scan *scan, uint32_t block, const struct wal_block_header *header)
{
    struct block_group *group = &scan->group;
    uint32_t start = block - header->number;
    raise_extent(&scan->claim, (struct extent){header->last_term, header->last_index});
    if (!group->good) group->open_ended_before = scan->open_ended;
    /* A good block reveals the log's last entry only if the segment header is good, too. If the header is lost, it may
       have recorded that an unknown number of entries were already missing when this segment was started. */
    if (scan->header_state == HEADER_GOOD) scan->open_ended = false;

    if (in_group(group, block, header)) return;

    bool alone = !group->good && start == group->location;
    if (!alone) {
        DIAGNOSE(scan, block, "found a block of batch %u, expected batch %" PRIu64, header->batch_number,
                 scan->next_number);
        if (end_at_gap(scan)) return;
        make_uncertain(scan);
    }
    if (group->partial && (group->partial_first < start || group->partial_last >= start + header->count)) {
        DIAGNOSE(scan, group->partial_first, "partially written block outside the last batch");
        make_uncertain(scan);
    }
    if ((uint64_t)(start + header->count) * WAL_BLOCK_BYTES > scan->segment_bytes) {
        DIAGNOSE(scan, block, "the batch extends past the end of the segment");
        make_uncertain(scan);
    }

    if (!scan->number_known) {
        scan->number_known = true;
        scan->next_number = header->batch_number;
    }
    int32_t ahead = (int32_t)(header->batch_number - (uint32_t)scan->next_number);
    /* Batch numbers may skip ahead after missing blocks, and in the first batch of a segment without a header. */
    bool may_skip = !alone || (scan->accepted_batches == 0 && scan->header_state != HEADER_GOOD);
    group->number_fits = ahead == 0 || (ahead > 0 && may_skip);
    if (!group->number_fits) {
        DIAGNOSE(scan, block, "found batch number %u, expected %u", header->batch_number, (uint32_t)scan->next_number);
        make_uncertain(scan);
    }
    if (ahead >= 0) scan->next_number += (uint64_t)ahead + 1;
    scan->number_slack = 0;

    group->good = true;
    group->batch = *header;
    group->start = start;
}

/* Adds a good block to the batch being assembled, or starts a new batch. Returns true if the batch is now complete. */
static bool collect_batch_block(struct wal_scan *scan, uint32_t block, const uint8_t *data,
                                const struct wal_block_header *header)
{
    if (header->number == 0) scan->collecting = block % ALIGNMENT_BLOCKS == 0;
    if (!scan->collecting) return false;
    if (header->number == 0) {
        buffer_clear(&scan->content);
        buffer_reserve(&scan->content, (size_t)header->count * WAL_BLOCK_CONTENT_BYTES);
    }
    buffer_append(&scan->content, data + WAL_BLOCK_CONTENT_OFFSET, header->used_bytes);
    return header->number + 1 == header->count;
}

static void scan_bad_block(struct wal_scan *scan, uint32_t block, enum wal_block_state state)
{
    struct block_group *group = &scan->group;
    scan->corrupt_blocks++;
    scan->number_slack++;
    bool inside = group->good && block >= group->start && block < group_end_block(group);
    if (!inside) scan->open_ended = true;
    if (state == WAL_BLOCK_CORRUPT) {
        group->corrupt = true;
        DIAGNOSE(scan, block, "the block is corrupt");
        make_uncertain(scan);
        return;
    }
    if (!group->partial) group->partial_first = block;
    group->partial = true;
    group->partial_last = block;
    if (group->good ? !inside : block >= group->location + WAL_BATCH_BLOCKS_MAX) {
        DIAGNOSE(scan, block, "partially written block outside the last batch");
        if (end_at_gap(scan)) return;
        make_uncertain(scan);
    }
}

/* Examines a block that is intact but belongs to another use of this recycled file. Normally that use is an earlier
   one. If it is a later one, the file was recycled while the data directory was being copied, and part of the log was
   overwritten. The WAL is then marked uncertain. */
static void detect_recycling_during_copy(struct wal_scan *scan, uint32_t block, const uint8_t *data)
{
    if (wal_block_is_zero(data)) return;
    struct wal_block_header header;
    wal_block_header_decode(data, &header);
    if ((int32_t)(header.batch_number - (uint32_t)scan->next_number) < 0) return;
    DIAGNOSE(scan, block, "the file was recycled while it was being copied");
    make_uncertain(scan);
}

/* Processes one block. Returns true if it completes a batch that has entries to emit. */
static bool scan_block(struct wal_scan *scan, uint32_t block, const uint8_t *data)
{
    if (scan->gap.segment_number != 0) return false;
    if (block == 0) {
        scan_segment_header(scan, data);
        if (scan->header_state != HEADER_UNWRITTEN) scan->segment_unwritten = false;
        return false;
    }

    struct wal_block_header header;
    enum wal_block_state state = wal_block_verify(scan->log_id, scan->file, block, data, &header);
    if (state != WAL_BLOCK_GOOD || !in_group(&scan->group, block, &header)) scan->collecting = false;
    if (state == WAL_BLOCK_UNWRITTEN) {
        /* Check whether the block where the next batch should start holds intact data from an earlier use of the file.
           If so, no write to this block ever completed, so nothing later in the segment was acknowledged. An all-zero
           block doesn't prove that, because corruption can produce zeros. */
        if (block == scan->group.location && !wal_block_is_zero(data)) scan->location_unwritten = true;
        if (scan->expects_gap) detect_recycling_during_copy(scan, block, data);
        return false;
    }
    scan->segment_unwritten = false;
    if (state != WAL_BLOCK_GOOD && (block < scan->padding_end || scan->location_unwritten)) {
        /* This bad block is padding or unused space, so it holds no acknowledged data. The batch before it is
           complete. */
        scan->corrupt_blocks++;
        DIAGNOSE(scan, block, "an unused block is corrupt");
        if (!is_uncertain(scan) && !scan->torn) scan->corruption_harmless = true;
        if (block < scan->padding_end) return false;
        scan->touched = scan->torn = true; /* force a new segment instead of appending over this block */
        scan->end_block = block + 1;
        return false;
    }
    if ((scan->header_state == HEADER_UNWRITTEN || scan->header_state == HEADER_PARTIAL) &&
        scan->accepted_batches > 0) {
        /* Even release 0.8 synced the header before a second batch. So the header was lost, not torn by a crash. */
        DIAGNOSE(scan, 0, "the segment header is missing");
        scan->header_state = HEADER_BAD;
        lose_extent(scan);
    }
    scan->touched = true;
    scan->end_block = block + 1;
    if (state != WAL_BLOCK_GOOD) {
        scan_bad_block(scan, block, state);
        return false;
    }
    scan_good_block(scan, block, &header);
    if (scan->gap.segment_number != 0) return false;
    if (!collect_batch_block(scan, block, data, &header)) return false;
    return complete_batch(scan);
}

/* Moves the batch's entries to `out`, dropping those that the snapshot covers. Returns false if none remain. */
static bool emit_batch(struct wal_scan *scan, struct wal_scan_batch *out)
{
    struct wal_batch *batch = &scan->batch;
    raft_index base = scan->log_chain.base.index;
    uint32_t covered = 0;
    if (batch->first_index <= base) {
        raft_index many = base - batch->first_index + 1;
        covered = many < batch->entry_count ? (uint32_t)many : batch->entry_count;
    }
    for (uint32_t i = 0; i < covered; i++) entry_unref(batch->entries[i]);
    *out = (struct wal_scan_batch){
        .first_index = batch->first_index + covered,
        .commit = batch->commit,
        .segment_number = scan->file.number,
        .offset = (uint64_t)scan->batch_start * WAL_BLOCK_BYTES,
        .file_bytes = (uint64_t)(scan->batch_blocks + ALIGNMENT_BLOCKS - 1) / ALIGNMENT_BLOCKS * WAL_BATCH_ALIGNMENT,
        .record_bytes = batch->record_bytes,
        .entries = batch->entries + covered,
        .entry_count = batch->entry_count - covered,
    };
    batch->entry_count = 0;
    return out->entry_count > 0;
}

bool wal_scan_next_batch(struct wal_scan *scan, struct wal_scan_batch *out)
{
    while (scan->size > 0) {
        const uint8_t *data = scan->data;
        size_t size = WAL_BLOCK_BYTES;
        if (scan->size < WAL_BLOCK_BYTES) {
            size = scan->size;
            memset(scan->short_block, 0, sizeof scan->short_block);
            memcpy(scan->short_block, data, size);
            data = scan->short_block;
        }
        uint32_t block = (uint32_t)(scan->fed_bytes / WAL_BLOCK_BYTES);
        scan->data += size;
        scan->size -= size;
        scan->fed_bytes += size;
        if (scan_block(scan, block, data) && emit_batch(scan, out)) return true;
    }
    return false;
}

/* ---- The result ---- */

void wal_scan_finish(struct wal_scan *scan, uint64_t expected_last_segment, struct wal_scan_result *out)
{
    close_segment(scan);
    /* The last segment that the metadata lists must exist, unless the log continues in a later segment. In that case
       the metadata is merely out of date. */
    bool is_missing = expected_last_segment > scan->good_file.number && !was_fed(scan, expected_last_segment);
    if (is_missing) {
        struct wal_file missing = {.number = expected_last_segment, .created_as = expected_last_segment};
        if (begin_diagnostic(scan, missing, 0) != NULL) {
            buffer_append_string(&scan->text, "the segment is missing");
            end_diagnostic(scan);
        }
        wal_scan_end_unknown(scan);
    }

    const struct log_position *last = &scan->log_chain.last;
    struct extent known = extent_of(*last);
    bool extent_known = true;
    bool uncertain = is_uncertain(scan);
    if (uncertain) {
        raise_extent(&known, scan->claim);
        raise_extent(&known, scan->uncertainty.known_last);
        extent_known = !scan->open_ended && !scan->uncertainty.extent_unknown;
        /* If the snapshot covers every entry that may be missing, nothing is lost. */
        bool covered =
            last->index == scan->log_chain.base.index && !extent_above(known, extent_of(scan->log_chain.base));
        if (extent_known && covered) {
            uncertain = false;
            scan->torn = true;
        }
    }
    if (uncertain && scan->uncertainty.stated && begin_diagnostic(scan, scan->good_file, 0) != NULL) {
        buffer_append_format(&scan->text, "entries up to %" PRIu64 "%s may be missing because of earlier corruption",
                             known.index, extent_known ? "" : " or later");
        end_diagnostic(scan);
    }
    bool side = scan->log_chain.branch != BRANCH_VERIFIED;
    if (side && begin_diagnostic(scan, scan->last_file, scan->last_end_block * WAL_BLOCK_BYTES) != NULL) {
        buffer_append_format(&scan->text, "the log ends with entry %" PRIu64 " and %s the snapshot's entry %" PRIu64,
                             scan->log_chain.side.index,
                             scan->log_chain.branch == BRANCH_BELOW_ANCHOR ? "doesn't reach" : "doesn't match",
                             scan->log_chain.base.index);
        end_diagnostic(scan);
    }

    uint64_t next_segment = scan->file.number + 1;
    if (expected_last_segment >= next_segment) next_segment = expected_last_segment + 1;
    *out = (struct wal_scan_result){
        .outcome = uncertain            ? WAL_UNCERTAIN
                   : scan->torn || side ? WAL_TORN
                                        : WAL_CLEAN,
        .last_index = last->index,
        .last_term = last->term,
        .last_chain = last->chain,
        .known_last_index = uncertain ? known.index : last->index,
        .known_last_term = uncertain ? known.term : last->term,
        .extent_known = extent_known,
        .other_version = scan->other_version,
        .next_batch_number = scan->next_number + scan->number_slack,
        .last_segment_number = scan->last_file.number,
        .next_segment_number = next_segment,
        .end_offset = (scan->last_end_block + ALIGNMENT_BLOCKS - 1) / ALIGNMENT_BLOCKS * WAL_BATCH_ALIGNMENT,
        .corrupt_blocks = scan->corrupt_blocks,
        .gap = scan->gap,
    };
    memcpy(out->corruption, scan->corruption, sizeof scan->corruption);
}

void wal_scan_next_header(const struct wal_scan_result *result, struct wal_segment_header *out)
{
    bool uncertain = result->outcome == WAL_UNCERTAIN;
    *out = (struct wal_segment_header){
        .file = {.number = result->next_segment_number, .created_as = result->next_segment_number},
        .first_index = result->last_index + 1,
        .previous_term = result->last_term,
        .previous_chain = result->last_chain,
        .first_batch_number = result->next_batch_number,
        .uncertain = uncertain,
        .extent_known = uncertain && result->extent_known,
        .known_last_index = uncertain ? result->known_last_index : 0,
        .known_last_term = uncertain ? result->known_last_term : 0,
    };
}

const char *wal_outcome_name(enum wal_outcome outcome)
{
    switch (outcome) {
    case WAL_CLEAN:
        return "clean";
    case WAL_TORN:
        return "torn";
    case WAL_UNCERTAIN:
        return "uncertain";
    }
    return "unknown";
}
