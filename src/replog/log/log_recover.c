#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/log/log_copy.h"
#include "replog/log/log_manager_internal.h"
#include "replog/log/log_start.h"

/* Bytes of one read. Large, since a start holds up nothing else. */
#define RECOVER_SLICE_BYTES (1024u * 1024)

/* A segment's file that exists. */
struct found_file {
    struct log_file file;
    uint64_t size_bytes;
    bool untouched; /* a spare */
    bool corrupt;
    uint64_t corrupt_offset; /* of the first bad block */
};

struct recovery {
    struct log_manager *manager;
    struct disk *disk;
    struct found_file *files; /* ascending */
    uint32_t file_count, file_capacity;
    uint32_t first_needed; /* files before this position aren't read, since a snapshot covers them (log_start.h) */
    struct log_file twice; /* a second file with the same segment number; its number is 0 if there is none */
    bool fresh;
    bool metadata_lost; /* missing or damaged */
    char metadata_text[ERROR_TEXT_BYTES];
    struct log_position base; /* the snapshot's last entry */
    struct log_scan *scan;
    uint8_t *slice; /* RECOVER_SLICE_BYTES, aligned */
    const struct log_manager_sink *sink;
    void *sink_user;
    char *text;
    raft_index last_index; /* of the entries that the sink got */
    raft_index committed;
};

static void visit(void *user, const char *name)
{
    struct recovery *recovery = user;
    struct log_file file;
    if (!log_segment_name_parse(name, &file)) return;
    if (recovery->file_count > 0 && recovery->files[recovery->file_count - 1].file.number == file.number) {
        recovery->twice = file;
        return;
    }
    MEM_GROW(recovery->files, recovery->file_count, recovery->file_capacity);
    recovery->files[recovery->file_count++] = (struct found_file){.file = file};
}

static uint64_t last_file_number(const struct recovery *recovery)
{
    return recovery->file_count > 0 ? recovery->files[recovery->file_count - 1].file.number : 0;
}

static enum error disk_failed(struct recovery *recovery, enum error error)
{
    if (error != ERR_OK) disk_text_copy(recovery->text, recovery->disk->error_text);
    return error;
}

static enum error read_metadata(struct log_manager *manager, struct log_metadata *out,
                                char text[static ERROR_TEXT_BYTES])
{
    uint8_t *data = slot_file_buffer();
    struct bytes content;
    enum error error = slot_file_load(&manager->metadata_file, manager->config.disk, data, &content, text);
    if (error == ERR_OK) {
        char corruption[SLOT_CORRUPTION_BYTES] = "";
        uint64_t generation;
        error = log_metadata_decode(content, out, &generation, corruption);
        if (error != ERR_OK) disk_text_format(text, "%s: %s", manager->metadata_file.path, corruption);
    }
    mem_free(data);
    return error;
}

enum error log_manager_load_identity(struct log_manager *manager, struct raft_state *out,
                                     char text[static ERROR_TEXT_BYTES])
{
    struct log_metadata *metadata = mem_alloc_zero(sizeof *metadata);
    enum error error = read_metadata(manager, metadata, text);
    *out = metadata->identity;
    mem_free(metadata);
    if (error != ERR_OK || out->member != 0) return error;
    disk_text_format(text, "%s: the identity of the member is missing", manager->metadata_file.path);
    return ERR_CORRUPT_FILE;
}

static enum error load_metadata(struct recovery *recovery, uint64_t log_id)
{
    struct log_manager *manager = recovery->manager;
    char *text = recovery->metadata_text;
    enum error error = read_metadata(manager, &manager->metadata, text);
    if (error == ERR_OK && manager->metadata.log_id != log_id) {
        disk_text_format(text, "%s: belongs to another log", manager->metadata_file.path);
        error = ERR_CORRUPT_FILE;
    }
    if (error == ERR_NO_FILE) disk_text_format(text, "%s: the file is missing", manager->metadata_file.path);
    if (error == ERR_NO_FILE || error == ERR_CORRUPT_FILE) {
        recovery->metadata_lost = true;
        PROBE(LOG_METADATA_LOST);
        manager->metadata = (struct log_metadata){0};
        return ERR_OK;
    }
    if (error != ERR_OK) disk_text_copy(recovery->text, text);
    if (error == ERR_OK) {
        slot_file_warn(&manager->metadata_file, manager->config.logger, "log metadata slot is damaged or older");
    }
    /* A copy may lack the last segments, and continues without them. */
    uint64_t last = last_file_number(recovery);
    if (manager->expects_gap && manager->metadata.last_segment > last) manager->metadata.last_segment = last;
    return error;
}

/* ---- reading ---- */

static void take_batches(struct recovery *recovery)
{
    struct log_manager *manager = recovery->manager;
    struct log_scan_batch batch;
    while (log_scan_next_batch(recovery->scan, &batch)) {
        struct log_segment *segment = &manager->segments[manager->segment_count - 1];
        CHECK(segment->file.number == batch.segment_number);
        log_index_cut(manager, batch.first_index);
        log_index_add(manager, segment, batch.first_index, batch.offset, batch.file_bytes);
        segment->used_bytes = batch.offset + batch.file_bytes;
        recovery->last_index = batch.first_index + batch.entry_count - 1;
        for (uint32_t i = 0; i < batch.entry_count; i++) {
            /* A repair may have written committed entries again. The new copies are equal. */
            if (entry_index(batch.entries[i]) <= recovery->committed) {
                entry_unref(batch.entries[i]);
            } else {
                recovery->sink->entry(recovery->sink_user, batch.entries[i]);
            }
        }
        /* If one write was split into several batches, a batch may know a commit index beyond its own end. */
        raft_index commit = batch.commit < recovery->last_index ? batch.commit : recovery->last_index;
        if (commit > recovery->committed) recovery->committed = commit;
        recovery->sink->commit(recovery->sink_user, recovery->committed, batch.file_bytes);
    }
}

static void scan_slice(struct recovery *recovery, struct found_file *found, uint64_t offset, const uint8_t *data,
                       size_t size)
{
    (void)found;
    (void)offset;
    log_scan_feed(recovery->scan, data, size);
    take_batches(recovery);
}

static void report_unreadable(const struct recovery *recovery, const char *path, const struct disk_unreadable *what)
{
    if (what->bytes == 0) return;
    logger_error(recovery->manager->config.logger, "a part of the log can't be read and counts as damaged",
                 "file=%s offset=%llu bytes=%llu cause=\"%s\"", path, (unsigned long long)what->first_offset,
                 (unsigned long long)what->bytes, what->text);
}

/* Calls `slice` for each slice of the file. Sectors that the device can't read are passed on as damaged blocks. */
static enum error read_file(struct recovery *recovery, struct found_file *found,
                            void (*slice)(struct recovery *recovery, struct found_file *found, uint64_t offset,
                                          const uint8_t *data, size_t size))
{
    struct disk *disk = recovery->disk;
    char *path = log_segment_path(recovery->manager, found->file);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &file);
    if (error != ERR_OK) {
        mem_free(path);
        return disk_failed(recovery, error);
    }
    struct disk_unreadable unreadable = {0};
    error = disk_size(disk, file, &found->size_bytes);
    uint64_t offset = 0;
    while (error == ERR_OK && slice != NULL && offset < found->size_bytes) {
        size_t got;
        error = disk_read_around(disk, file, offset, recovery->slice, RECOVER_SLICE_BYTES, &got, &unreadable);
        if (error != ERR_OK || got == 0) break;
        slice(recovery, found, offset, recovery->slice, got);
        offset += got;
    }
    disk_close(disk, file);
    if (slice == scan_slice) report_unreadable(recovery, path, &unreadable);
    mem_free(path);
    return disk_failed(recovery, error);
}

/* Returns true if the scan may begin with this segment. Returns false if the file can't be read, so that the scan
   reports it. */
static bool may_begin(struct recovery *recovery, const struct found_file *found)
{
    struct disk *disk = recovery->disk;
    char *path = log_segment_path(recovery->manager, found->file);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &file);
    mem_free(path);
    if (error != ERR_OK) return false;
    struct log_segment_header header;
    size_t got;
    error = disk_read(disk, file, 0, recovery->slice, LOG_SEGMENT_HEADER_BYTES, &got);
    bool may = error == ERR_OK && got == LOG_SEGMENT_HEADER_BYTES &&
               log_start_header(recovery->manager->log_id, found->file, recovery->base, recovery->slice, &header);
    if (may) {
        error = disk_read(disk, file, LOG_SEGMENT_HEADER_BYTES, recovery->slice, RECOVER_SLICE_BYTES, &got);
        may = error == ERR_OK && log_start_batch(&header, recovery->slice, got);
    }
    disk_close(disk, file);
    return may;
}

/* Returns the position of the first file that the scan needs. The snapshot covers the files before it. */
static uint32_t first_needed(struct recovery *recovery)
{
    if (recovery->base.index == 0) return 0;
    for (uint32_t i = recovery->file_count; i-- > 1;) {
        if (may_begin(recovery, &recovery->files[i])) return i;
    }
    return 0;
}

static enum error scan_files(struct recovery *recovery)
{
    recovery->first_needed = first_needed(recovery);
    if (recovery->first_needed > 0) PROBE(LOG_COVERED_UNREAD);
    /* A copy's metadata may be newer than its snapshot, and have given up segments that this snapshot needs. */
    struct log_metadata *metadata = &recovery->manager->metadata;
    if (recovery->manager->expects_gap && recovery->file_count > 0) {
        uint64_t needed = recovery->files[recovery->first_needed].file.number;
        if (needed < metadata->first_segment) metadata->first_segment = needed;
    }
    for (uint32_t i = 0; i < recovery->file_count; i++) {
        struct found_file *found = &recovery->files[i];
        if (found->file.number < metadata->first_segment) continue; /* see remove_leftovers */
        enum error error = read_file(recovery, found, NULL);
        if (error != ERR_OK) return error;
        struct log_segment *segment = log_add_segment(recovery->manager, found->file);
        segment->size_bytes = found->size_bytes;
        segment->unread = i < recovery->first_needed;
        if (segment->unread) continue;
        log_scan_segment(recovery->scan, found->file, found->size_bytes);
        error = read_file(recovery, found, scan_slice);
        if (error != ERR_OK) return error;
        found->untouched = log_scan_segment_untouched(recovery->scan);
        segment->headless = log_scan_segment_headless(recovery->scan);
    }
    return ERR_OK;
}

static void note_corruption(struct found_file *found, uint64_t offset)
{
    if (!found->corrupt) found->corrupt_offset = offset;
    found->corrupt = true;
}

static void look_for_corruption(struct recovery *recovery, struct found_file *found, uint64_t offset,
                                const uint8_t *data, size_t size)
{
    uint64_t log_id = recovery->manager->log_id;
    for (size_t at = 0; at + LOG_BLOCK_BYTES <= size; at += LOG_BLOCK_BYTES) {
        struct log_block_header block;
        struct log_segment_header header;
        uint32_t number = (uint32_t)((offset + at) / LOG_BLOCK_BYTES);
        if (number == 0) {
            bool cut = log_block_is_cut(found->file.number, data);
            if (log_segment_header_decode(data, &header) == ERR_CORRUPT_FILE && !cut) note_corruption(found, 0);
        } else if (log_block_read(log_id, found->file, number, data + at, &block) == LOG_BLOCK_CORRUPT) {
            note_corruption(found, offset + at);
        }
    }
}

/* Marks the damaged files, which are set aside instead of removed once they are of no use. */
static enum error mark_corrupt(struct recovery *recovery)
{
    for (uint32_t i = 0, segment = 0; i < recovery->file_count; i++) {
        struct found_file *found = &recovery->files[i];
        if (found->file.number < recovery->manager->metadata.first_segment) continue;
        struct log_segment *in_use = &recovery->manager->segments[segment++];
        if (i < recovery->first_needed) continue;
        enum error error = read_file(recovery, found, look_for_corruption);
        if (error != ERR_OK) return error;
        in_use->corrupt = found->corrupt;
        if (found->corrupt) {
            char name[LOG_SEGMENT_NAME_BYTES];
            log_segment_name(found->file, name);
            logger_error(recovery->manager->config.logger, "log segment is damaged", "file=%s/%s offset=%llu",
                         recovery->manager->config.directory, name, (unsigned long long)found->corrupt_offset);
        }
    }
    return ERR_OK;
}

/* Syncs all files that were read. Their bytes may have been in the device's cache only, or may come from a process
   whose sync failed. */
static enum error sync_files(struct recovery *recovery)
{
    struct disk *disk = recovery->disk;
    enum error error = ERR_OK;
    for (uint32_t i = recovery->first_needed; i < recovery->file_count && error == ERR_OK; i++) {
        char *path = log_segment_path(recovery->manager, recovery->files[i].file);
        struct disk_file *file;
        error = disk_open(disk, path, DISK_WRITE, &file);
        if (error == ERR_OK) {
            error = disk_sync(disk, file);
            disk_close(disk, file);
        }
        mem_free(path);
    }
    if (error == ERR_OK) error = disk_sync_directory(disk, recovery->manager->config.directory);
    return disk_failed(recovery, error);
}

/* ---- missing segments ---- */

static bool is_there(const struct recovery *recovery, uint64_t number)
{
    for (uint32_t i = 0; i < recovery->file_count; i++) {
        if (recovery->files[i].file.number == number) return true;
    }
    return false;
}

static const struct found_file *last_touched(const struct recovery *recovery)
{
    const struct found_file *last = NULL;
    for (uint32_t i = 0; i < recovery->file_count; i++) {
        if (!recovery->files[i].untouched) last = &recovery->files[i];
    }
    return last;
}

/*
 * Returns the number of a segment that may have been in use and is missing, or else the number of the last one that
 * existed. A spare is made only once the segment before it is in use. So if the metadata are lost, a spare right after
 * the last segment in use shows that there was no later one, and a spare with number 1 shows that the log never began.
 */
static uint64_t expected_segment(const struct recovery *recovery)
{
    const struct log_metadata *metadata = &recovery->manager->metadata;
    const struct found_file *last = last_touched(recovery);
    uint64_t in_use = last != NULL ? last->file.number : 0;
    if (recovery->metadata_lost) {
        return recovery->fresh || is_there(recovery, in_use + 1) ? in_use : last_file_number(recovery) + 1;
    }
    /* A running member has a segment in use, unless it has yet to begin segment 1. */
    if (recovery->manager->expects_gap && last == NULL && !is_there(recovery, 1)) {
        return metadata->first_segment - is_there(recovery, metadata->first_segment);
    }
    for (uint64_t number = in_use + 1; number < metadata->last_segment; number++) {
        if (number >= metadata->first_segment && !is_there(recovery, number)) return number;
    }
    return metadata->last_segment;
}

/* ---- the log of a copy ---- */

/* Returns false if this can't be the gap that a copy has, so that the log is damaged. */
static bool is_gap_of_copy(const struct recovery *recovery, const struct log_gap *gap)
{
    const struct found_file *last = &recovery->files[recovery->file_count - 1];
    const struct found_file *before_last = recovery->file_count > 1 ? last - 1 : last;
    return gap->segment_number >= (gap->offset == 0 ? last : before_last)->file.number;
}

/* Moves everything after the gap aside. The newest file comes first, so that a crash leaves nothing new. */
static enum error cut_at_gap(struct recovery *recovery, const struct log_gap *gap)
{
    struct log_manager *manager = recovery->manager;
    enum error error = ERR_OK;
    bool done = false;
    PROBE(COPY_WITH_GAP);
    while (!done && error == ERR_OK) {
        struct log_file file = recovery->files[recovery->file_count - 1].file;
        bool stays = file.number == gap->segment_number && gap->offset != 0;
        char *path = log_segment_path(manager, file);
        error = log_copy_cut(recovery->disk, path, stays ? gap->offset : 0, manager->config.logger);
        mem_free(path);
        done = file.number == gap->segment_number;
        if (stays) break;
        recovery->file_count--;
        manager->segment_count--;
    }
    manager->metadata.last_segment = last_file_number(recovery);
    return disk_failed(recovery, error);
}

/* ---- getting ready ---- */

/* Creates the first segment's file before it returns. */
static enum error make_first_spare(struct recovery *recovery)
{
    struct log_manager *manager = recovery->manager;
    struct disk *disk = recovery->disk;
    struct log_spare *spare = &manager->spare;
    if (spare->file.number == 0) {
        spare->file = (struct log_file){manager->next_number, manager->next_number};
        manager->next_number++;
    }
    uint64_t size = LOG_FIRST_SEGMENT_BYTES;
    if (size > log_spare_size(manager)) size = log_spare_size(manager);
    char *path = log_segment_path(manager, spare->file);
    uint8_t *zeros = mem_alloc_aligned(DISK_ALIGNMENT, size);
    memset(zeros, 0, size);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE | DISK_UNCACHED | DISK_CREATE, &file);
    if (error == ERR_OK) {
        error = disk_truncate(disk, file, 0);
        if (error == ERR_OK) error = disk_write(disk, file, 0, zeros, size);
        if (error == ERR_OK) error = disk_sync(disk, file);
        disk_close(disk, file);
    }
    if (error == ERR_OK) error = disk_sync_directory(disk, manager->config.directory);
    mem_free(zeros);
    mem_free(path);
    spare->tags = log_tag_bit(spare->file.number);
    spare->filled_bytes = size;
    spare->target_bytes = size;
    return disk_failed(recovery, error);
}

static enum error save_metadata(struct recovery *recovery, const struct log_metadata *metadata)
{
    struct log_manager *manager = recovery->manager;
    struct slot_save *save = mem_alloc_zero(sizeof *save);
    uint64_t generation = slot_file_begin(&manager->metadata_file, save);
    log_metadata_encode(metadata, generation, save->slot);
    enum error error = slot_save_run(save, recovery->disk);
    mem_free(save);
    if (error != ERR_OK) return disk_failed(recovery, error);
    slot_file_saved(&manager->metadata_file);
    manager->metadata = *metadata;
    return ERR_OK;
}

/* Takes the files after the last segment in use out of the segments. One becomes the spare, the others are removed. */
static enum error sort_out_spares(struct recovery *recovery, const struct log_scan_result *result)
{
    struct log_manager *manager = recovery->manager;
    struct disk *disk = recovery->disk;
    uint64_t named = manager->metadata.last_segment;
    enum error error = ERR_OK;
    while (manager->segment_count > 0 && error == ERR_OK) {
        struct log_segment *last = &manager->segments[manager->segment_count - 1];
        if (last->file.number <= result->last_segment_number) break;
        if (manager->spare.file.number != 0 && manager->spare.ready)
            break; /* files before it that the metadata name stay, as segments without entries */
        if (manager->spare.file.number != 0) {
            char *path = log_segment_path(manager, manager->spare.file);
            error = disk_remove(disk, path);
            mem_free(path);
        }
        manager->spare = (struct log_spare){.file = last->file};
        if (last->file.number <= named) {
            manager->spare.ready = true;
            manager->spare.filled_bytes = last->size_bytes / LOG_BATCH_ALIGNMENT * LOG_BATCH_ALIGNMENT;
            manager->spare.target_bytes = manager->spare.filled_bytes;
        }
        manager->segment_count--;
    }
    return disk_failed(recovery, error);
}

static enum error remove_leftovers(struct recovery *recovery, uint64_t first_segment)
{
    enum error error = ERR_OK;
    bool changed = false;
    for (uint32_t i = 0; i < recovery->file_count && error == ERR_OK; i++) {
        if (recovery->files[i].file.number >= first_segment) continue;
        char *path = log_segment_path(recovery->manager, recovery->files[i].file);
        error = disk_remove(recovery->disk, path);
        mem_free(path);
        changed = true;
    }
    if (changed && error == ERR_OK) {
        error = disk_sync_directory(recovery->disk, recovery->manager->config.directory);
    }
    return disk_failed(recovery, error);
}

/* Writes only the header of the segment that continues the log, so that it is durable if the log is uncertain. */
static enum error begin_segment(struct recovery *recovery, const struct log_scan_result *result)
{
    struct log_manager *manager = recovery->manager;
    struct disk *disk = recovery->disk;
    uint8_t block[LOG_BLOCK_BYTES];
    struct log_segment_header header;
    log_scan_next_header(result, &header);
    header.log_id = manager->log_id;
    header.file = manager->spare.file;
    header.size_bytes = manager->spare.filled_bytes;
    log_segment_header_encode(&header, block);

    char *path = log_segment_path(manager, header.file);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE, &file);
    if (error == ERR_OK) {
        error = disk_write(disk, file, 0, block, LOG_BLOCK_BYTES);
        if (error == ERR_OK) error = disk_sync(disk, file);
        disk_close(disk, file);
    }
    mem_free(path);
    if (error != ERR_OK) return disk_failed(recovery, error);
    struct log_segment *segment = log_add_segment(manager, header.file);
    segment->tags = manager->spare.tags;
    segment->size_bytes = header.size_bytes;
    segment->used_bytes = LOG_SEGMENT_HEADER_BYTES;
    manager->spare = (struct log_spare){0};
    manager->roll = false;
    return ERR_OK;
}

static void take_result(struct recovery *recovery, const struct log_scan_result *result)
{
    struct log_manager *manager = recovery->manager;
    manager->last_index = result->last_index;
    manager->last_term = result->last_term;
    manager->last_chain = result->last_chain;
    manager->next_batch_number = result->next_batch_number;
    manager->uncertain = result->outcome == LOG_UNCERTAIN;
    manager->extent_known = result->extent_known;
    manager->known_last_index = result->known_last_index;
    manager->known_last_term = result->known_last_term;

    manager->next_number = result->next_segment_number;
    uint64_t highest = last_file_number(recovery);
    if (manager->next_number <= highest) manager->next_number = highest + 1;
    if (manager->next_number <= manager->metadata.last_segment)
        manager->next_number = manager->metadata.last_segment + 1;
}

static enum error get_ready(struct recovery *recovery, const struct log_scan_result *result)
{
    struct log_manager *manager = recovery->manager;
    take_result(recovery, result);
    enum error error = sort_out_spares(recovery, result);
    if (error != ERR_OK) return error;

    struct log_segment *last = manager->segment_count > 0 ? &manager->segments[manager->segment_count - 1] : NULL;
    bool continues = result->outcome == LOG_CLEAN && last != NULL && !last->corrupt &&
                     last->file.number == result->last_segment_number;
    manager->roll = !continues;
    if (continues && last->used_bytes < result->end_offset) last->used_bytes = result->end_offset;

    /* If the metadata are lost, only a header that is written now can show later that the log is uncertain. */
    bool begin_now = recovery->metadata_lost && result->outcome == LOG_UNCERTAIN;
    if (manager->spare.filled_bytes < LOG_SEGMENT_BYTES_MIN && (begin_now || manager->segment_count == 0)) {
        error = make_first_spare(recovery);
        if (error != ERR_OK) return error;
    } else if (recovery->metadata_lost && manager->spare.file.number != 0) {
        manager->spare.filled_bytes = 0; /* it isn't known if the file was ever completed */
        manager->spare.ready = false;
    }
    if (begin_now) {
        error = begin_segment(recovery, result);
        if (error != ERR_OK) return error;
    }
    struct log_metadata metadata = {.log_id = manager->log_id, .last_segment = manager->metadata.last_segment};
    metadata.first_segment = manager->segment_count > 0 ? manager->segments[0].file.number : manager->spare.file.number;
    if (manager->segment_count > 0 &&
        metadata.last_segment < manager->segments[manager->segment_count - 1].file.number) {
        metadata.last_segment = manager->segments[manager->segment_count - 1].file.number;
    }
    if (manager->spare.filled_bytes >= LOG_SEGMENT_BYTES_MIN) {
        if (metadata.last_segment < manager->spare.file.number) metadata.last_segment = manager->spare.file.number;
        manager->spare.ready = true;
    }
    log_note_identity(manager, &metadata);
    bool same = metadata.first_segment == manager->metadata.first_segment &&
                metadata.last_segment == manager->metadata.last_segment &&
                metadata.log_id == manager->metadata.log_id &&
                raft_state_same_identity(&metadata.identity, &manager->metadata.identity);
    if (!same || manager->metadata_file.slots_differ || !manager->metadata_file.exists || manager->expects_gap) {
        error = save_metadata(recovery, &metadata);
    } else {
        error = disk_failed(recovery, slot_file_make_durable(&manager->metadata_file, recovery->disk));
    }
    if (error != ERR_OK) return error;
    return remove_leftovers(recovery, metadata.first_segment);
}

static void set_corruption(struct log_scan_result *result, const struct buffer *text)
{
    size_t size = text->size < sizeof result->corruption ? text->size : sizeof result->corruption - 1;
    memcpy(result->corruption, text->data, size);
    result->corruption[size] = 0;
}

/* Puts the directory in front of the file name, which is all that the scan knows. */
static void name_directory(const struct log_manager *manager, struct log_scan_result *result)
{
    if (result->corruption[0] == 0) return;
    struct buffer corruption = {0};
    buffer_append_format(&corruption, "%s/%s", manager->config.directory, result->corruption);
    set_corruption(result, &corruption);
    buffer_free(&corruption);
}

static enum error recover(struct recovery *recovery, struct log_scan_result *result)
{
    struct log_manager *manager = recovery->manager;
    struct disk *disk = recovery->disk;
    enum error error = disk_make_directory(disk, manager->config.directory);
    if (error == ERR_OK) error = disk_make_directory(disk, manager->metadata_file.directory);
    if (error == ERR_OK) error = disk_list(disk, manager->config.directory, visit, recovery);
    if (error != ERR_OK) return disk_failed(recovery, error);
    if (recovery->twice.number != 0) {
        char name[LOG_SEGMENT_NAME_BYTES];
        log_segment_name(recovery->twice, name);
        disk_text_format(recovery->text, "%s/%s: another file has the same segment number; move the copy away",
                         manager->config.directory, name);
        return ERR_IO;
    }
    error = load_metadata(recovery, manager->log_id);
    if (error == ERR_OK) error = scan_files(recovery);
    if (error != ERR_OK) return error;

    if (recovery->metadata_lost && !recovery->fresh) {
        logger_error(manager->config.logger, "log metadata are lost", "cause=\"%s\"", recovery->metadata_text);
    }
    log_scan_finish(recovery->scan, expected_segment(recovery), result);
    name_directory(manager, result);
    if (result->other_version) {
        disk_text_copy(recovery->text, result->corruption);
        return ERR_BAD_VERSION;
    }
    if (recovery->metadata_lost && result->outcome == LOG_UNCERTAIN) {
        struct buffer corruption = {0};
        buffer_append_format(&corruption, "%s; %s", recovery->metadata_text, result->corruption);
        set_corruption(result, &corruption);
        buffer_free(&corruption);
    }
    if (result->gap.segment_number != 0) {
        if (!is_gap_of_copy(recovery, &result->gap)) {
            result->outcome = LOG_UNCERTAIN;
        } else {
            error = cut_at_gap(recovery, &result->gap);
        }
    }
    if (error == ERR_OK && result->corrupt_blocks > 0) error = mark_corrupt(recovery);
    /* The owner ends the process now. If an operator repairs the file, everything else is as it was. */
    const struct raft_state *identity = manager->config.identity;
    bool alone =
        manager->expects_gap || (identity != NULL && configuration_is_sole_voter(&identity->members, identity->member));
    if (error != ERR_OK || (alone && result->outcome == LOG_UNCERTAIN)) return error;
    error = sync_files(recovery);
    return error == ERR_OK ? get_ready(recovery, result) : error;
}

void log_manager_expect_gap(struct log_manager *manager)
{
    manager->expects_gap = true;
}

enum error log_manager_recover(struct log_manager *manager, uint64_t log_id, bool fresh, raft_index base_index,
                               raft_term base_term, uint32_t base_chain, const struct log_manager_sink *sink,
                               void *sink_user, struct log_scan_result *result, char text[static ERROR_TEXT_BYTES])
{
    CHECK(manager->segment_count == 0 && manager->log_id == 0);
    manager->log_id = log_id;
    text[0] = 0;
    struct recovery recovery = {
        .manager = manager,
        .disk = manager->config.disk,
        .fresh = fresh,
        .base = {.index = base_index, .term = base_term, .chain = base_chain},
        .scan = log_scan_new(log_id, base_index, base_term, base_chain),
        .slice = mem_alloc_aligned(DISK_ALIGNMENT, RECOVER_SLICE_BYTES),
        .sink = sink,
        .sink_user = sink_user,
        .text = text,
        .last_index = base_index,
        .committed = base_index,
    };
    if (manager->expects_gap) log_scan_expect_gap(recovery.scan);
    enum error error = recover(&recovery, result);
    log_scan_free(recovery.scan);
    mem_free(recovery.slice);
    mem_free(recovery.files);
    if (error != ERR_OK) return error;
    /* A write that a crash cut isn't an error. Damage is a sign of a bad disk even if nothing was lost. */
    enum logger_level level = result->outcome == LOG_UNCERTAIN ? LOGGER_LEVEL_ERROR : LOGGER_LEVEL_INFO;
    if (result->outcome == LOG_CLEAN && result->corrupt_blocks > 0) level = LOGGER_LEVEL_WARN;
    logger_line(manager->config.logger, level, "log recovered",
                "outcome=%s last_index=%llu last_term=%llu damaged_blocks=%llu damage=\"%s\"",
                log_outcome_name(result->outcome), (unsigned long long)result->last_index,
                (unsigned long long)result->last_term, (unsigned long long)result->corrupt_blocks, result->corruption);
    return ERR_OK;
}
