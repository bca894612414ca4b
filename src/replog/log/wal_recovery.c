/* wal_recovery.c - opens the WAL at startup: finds its files, runs the scan (wal_scan.h), and prepares for appends. */
#include <inttypes.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/files/disk_tools.h"
#include "replog/log/wal_internal.h"
#include "replog/log/wal_survey.h"

/* Bytes per read. Reads can be large because nothing else uses the disk during startup. */
#define RECOVERY_READ_BYTES (1024u * 1024)

/* A segment file found in the directory. */
struct found_file {
    struct wal_file file;
    uint64_t size_bytes;
    struct wal_survey survey; /* see survey_file */
    bool corrupt;
    uint64_t corrupt_offset; /* offset of the first bad block */
};

struct wal_recovery {
    struct wal *wal;
    struct disk *disk;
    struct found_file *files; /* sorted by segment number */
    uint32_t file_count, file_capacity;
    uint32_t used_count;   /* the first files are obsolete or in use, and the others are spares */
    uint32_t first_needed; /* index into `files`; the snapshot covers the earlier files, so they aren't read */
    uint64_t next_segment; /* the number that follows the segments in use, and belongs to the spare */
    uint64_t last_listed;  /* this segment must exist, with its header; 0 if there is none */
    bool fresh;
    bool metadata_lost; /* missing or corrupt */
    char metadata_text[ERROR_TEXT_BYTES];
    struct log_position base; /* the snapshot's last entry */
    struct wal_scan *scan;
    uint8_t *slice; /* RECOVERY_READ_BYTES, aligned */
    const struct wal_replay_sink *sink;
    void *sink_user;
    char *text;
    raft_index last_index; /* the last entry replayed into the sink */
    raft_index committed;
};

static void collect_segment_file(void *user, const char *name)
{
    struct wal_recovery *recovery = user;
    struct wal_file file;
    if (!wal_segment_name_parse(name, &file)) return;
    MEM_GROW(recovery->files, recovery->file_count, recovery->file_capacity);
    recovery->files[recovery->file_count++] = (struct found_file){.file = file};
}

static uint64_t last_file_number(const struct wal_recovery *recovery)
{
    return recovery->file_count > 0 ? recovery->files[recovery->file_count - 1].file.number : 0;
}

static enum error record_disk_error(struct wal_recovery *recovery, enum error error)
{
    if (error != ERR_OK) disk_text_copy(recovery->text, recovery->disk->error_text);
    return error;
}

static enum error read_wal_metadata(struct wal *wal, struct wal_metadata *out, char text[static ERROR_TEXT_BYTES])
{
    uint8_t *data = slot_file_buffer();
    struct bytes content;
    enum error error = slot_file_load(&wal->metadata_file, wal->config.disk, data, &content, text);
    if (error == ERR_OK) {
        char corruption[SLOT_CORRUPTION_BYTES] = "";
        uint64_t generation;
        error = wal_metadata_decode(content, out, &generation, corruption);
        if (error != ERR_OK) disk_text_format(text, "%s: %s", wal->metadata_file.path, corruption);
    }
    mem_free(data);
    return error;
}

enum error wal_load_identity(struct wal *wal, struct raft_state *out, char text[static ERROR_TEXT_BYTES])
{
    struct wal_metadata *metadata = mem_alloc_zero(sizeof *metadata);
    enum error error = read_wal_metadata(wal, metadata, text);
    *out = metadata->identity;
    mem_free(metadata);
    if (error != ERR_OK || out->member != 0) return error;
    return error_format(text, ERR_CORRUPT_FILE, "%s: the member's identity is missing", wal->metadata_file.path);
}

static enum error load_wal_metadata(struct wal_recovery *recovery, uint64_t log_id)
{
    struct wal *wal = recovery->wal;
    char *text = recovery->metadata_text;
    enum error error = read_wal_metadata(wal, &wal->metadata, text);
    if (error == ERR_OK && wal->metadata.log_id != log_id) {
        disk_text_format(text, "%s: belongs to another WAL (log ID mismatch)", wal->metadata_file.path);
        error = ERR_CORRUPT_FILE;
    }
    if (error == ERR_NO_FILE) disk_text_format(text, "%s: the file is missing", wal->metadata_file.path);
    if (error == ERR_NO_FILE || error == ERR_CORRUPT_FILE) {
        recovery->metadata_lost = true;
        PROBE(LOG_METADATA_LOST);
        wal->metadata = (struct wal_metadata){0};
        return ERR_OK;
    }
    if (error != ERR_OK) disk_text_copy(recovery->text, text);
    if (error == ERR_OK) slot_file_report(&wal->metadata_file, wal->config.logger);
    return error;
}

/* ---- Scanning ---- */

static void replay_batches(struct wal_recovery *recovery)
{
    struct wal *wal = recovery->wal;
    struct wal_scan_batch batch;
    while (wal_scan_next_batch(recovery->scan, &batch)) {
        struct wal_segment *segment = &wal->segments[wal->segment_count - 1];
        CHECK(segment->file.number == batch.segment_number);
        wal_index_truncate(wal, batch.first_index);
        wal_index_add(segment, batch.first_index, batch.offset, batch.file_bytes);
        segment->used_bytes = batch.offset + batch.file_bytes;
        recovery->last_index = batch.first_index + batch.entry_count - 1;
        for (uint32_t i = 0; i < batch.entry_count; i++) {
            /* Skip entries that were already replayed as committed. The WAL can contain such an entry twice if the
               leader resent it to repair this member's log, and both copies are identical. */
            if (entry_index(batch.entries[i]) <= recovery->committed) {
                entry_unref(batch.entries[i]);
            } else {
                recovery->sink->entry(recovery->sink_user, batch.entries[i]);
            }
        }
        /* Cap the commit index at the batch's last index. It can be higher if one append was split into several
           batches. */
        raft_index commit = batch.commit < recovery->last_index ? batch.commit : recovery->last_index;
        if (commit > recovery->committed) recovery->committed = commit;
        recovery->sink->commit(recovery->sink_user, recovery->committed, wal_batch_file_bytes(batch.record_bytes));
    }
}

static void scan_buffer(struct wal_recovery *recovery, struct found_file *found, uint64_t offset, const uint8_t *data,
                        size_t size)
{
    (void)found;
    (void)offset;
    wal_scan_feed(recovery->scan, data, size);
    replay_batches(recovery);
}

static void report_unreadable(const struct wal_recovery *recovery, const char *path, const struct disk_unreadable *what)
{
    if (what->bytes == 0) return;
    logger_error(recovery->wal->config.logger, "cannot read part of a WAL segment; treating it as corrupt",
                 "file=%s offset=%" PRIu64 " bytes=%" PRIu64 " cause=\"%s\"", path, what->first_offset, what->bytes,
                 what->text);
}

/* Records the file's size. Unless the callback `slice` is NULL, also reads the file and passes each buffer to it.
   Unreadable sectors appear as corrupt blocks. */
static enum error read_segment_file(struct wal_recovery *recovery, struct found_file *found,
                                    void (*slice)(struct wal_recovery *recovery, struct found_file *found,
                                                  uint64_t offset, const uint8_t *data, size_t size))
{
    struct disk *disk = recovery->disk;
    char *path = wal_segment_path(recovery->wal, found->file);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &file);
    if (error != ERR_OK) {
        mem_free(path);
        return record_disk_error(recovery, error);
    }
    struct disk_unreadable unreadable = {0};
    error = disk_size(disk, file, &found->size_bytes);
    uint64_t offset = 0;
    while (error == ERR_OK && slice != NULL && offset < found->size_bytes) {
        size_t got;
        error = disk_read_tolerant(disk, file, offset, recovery->slice, RECOVERY_READ_BYTES, &got, &unreadable);
        if (error != ERR_OK || got == 0) break;
        slice(recovery, found, offset, recovery->slice, got);
        offset += got;
    }
    disk_close(disk, file);
    if (slice == scan_buffer) report_unreadable(recovery, path, &unreadable);
    mem_free(path);
    return record_disk_error(recovery, error);
}

bool wal_header_allows_scan_start(uint64_t log_id, struct wal_file file, struct log_position base, const uint8_t *block,
                                  struct wal_segment_header *out)
{
    if (wal_segment_header_decode(block, out) != ERR_OK) return false;
    if (out->log_id != log_id || out->file.number != file.number || out->file.created_as != file.created_as)
        return false;
    if (out->uncertain) return false;
    if (out->first_index != base.index + 1) return out->first_index <= base.index;
    return out->previous_term == base.term && out->previous_chain == base.chain;
}

bool wal_first_batch_matches_header(const struct wal_segment_header *header, const uint8_t *data, size_t size)
{
    struct wal_batch_location location = {.log_id = header->log_id,
                                          .file = header->file,
                                          .offset = WAL_SEGMENT_HEADER_BYTES,
                                          .batch_number = header->first_batch_number};
    struct wal_batch batch = {0};
    uint64_t bad_offset;
    if (wal_batch_decode(&location, data, size, &batch.entries, &batch.entry_count, &bad_offset) != ERR_OK)
        return false;
    const struct entry *first = batch.entries[0];
    bool continues = entry_index(first) == header->first_index && entry_term(first) >= header->previous_term &&
                     entry_follows(first, header->previous_chain);
    wal_batch_free(&batch);
    return continues;
}

/* Returns true if the recovery scan may start at this segment and skip all earlier ones. Returns false if the file is
   unreadable: the scan then starts earlier, and reports the error when it reaches this file. */
static bool can_start_scan_at(struct wal_recovery *recovery, const struct found_file *found)
{
    struct disk *disk = recovery->disk;
    char *path = wal_segment_path(recovery->wal, found->file);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &file);
    mem_free(path);
    if (error != ERR_OK) return false;
    struct wal_segment_header header;
    size_t got;
    error = disk_read(disk, file, 0, recovery->slice, WAL_SEGMENT_HEADER_BYTES, &got);
    bool may =
        error == ERR_OK && got == WAL_SEGMENT_HEADER_BYTES &&
        wal_header_allows_scan_start(recovery->wal->log_id, found->file, recovery->base, recovery->slice, &header);
    if (may) {
        error = disk_read(disk, file, WAL_SEGMENT_HEADER_BYTES, recovery->slice, RECOVERY_READ_BYTES, &got);
        may = error == ERR_OK && wal_first_batch_matches_header(&header, recovery->slice, got);
    }
    disk_close(disk, file);
    return may;
}

/* Returns the index of the first file that must be scanned. The snapshot covers the files before it. */
static uint32_t first_needed(struct wal_recovery *recovery)
{
    if (recovery->base.index == 0) return 0;
    for (uint32_t i = recovery->used_count; i-- > 1;) {
        if (can_start_scan_at(recovery, &recovery->files[i])) return i;
    }
    return 0;
}

/* Returns true if the segment that was just scanned has lost its header or all its data. */
static bool segment_was_erased(const struct wal_recovery *recovery, const struct found_file *found)
{
    if (wal_scan_segment_unwritten(recovery->scan) || found->size_bytes < WAL_SEGMENT_BYTES_MIN) return true;
    if (!wal_scan_segment_headless(recovery->scan)) return false;

    /* An earlier segment may be one that release 0.8 left without a header. Its successor's header shows any loss. */
    bool is_last = found == &recovery->files[recovery->used_count - 1];
    return found->file.number == recovery->last_listed || (is_last && !recovery->wal->metadata.may_list_spare);
}

static void scan_buffer_without_replay(struct wal_recovery *recovery, struct found_file *found, uint64_t offset,
                                       const uint8_t *data, size_t size)
{
    (void)found;
    (void)offset;
    struct wal_scan_batch batch;
    wal_scan_feed(recovery->scan, data, size);
    while (wal_scan_next_batch(recovery->scan, &batch)) {
        for (uint32_t i = 0; i < batch.entry_count; i++) entry_unref(batch.entries[i]);
    }
}

/* Prepares the scan of a live copy. Blocks that the disk has zeroed look like a gap, even if the snapshot covers them,
   and the log is intact after them. So an ordinary scan first finds out how far the log is intact. */
static enum error expect_gap_after_intact_log(struct wal_recovery *recovery)
{
    for (uint32_t i = recovery->first_needed; i < recovery->used_count; i++) {
        struct found_file *found = &recovery->files[i];
        enum error error = read_segment_file(recovery, found, NULL);
        if (error != ERR_OK) return error;
        wal_scan_segment(recovery->scan, found->file, found->size_bytes);
        error = read_segment_file(recovery, found, scan_buffer_without_replay);
        if (error != ERR_OK) return error;
    }
    struct wal_gap earliest = wal_scan_earliest_gap(recovery->scan);

    struct log_position base = recovery->base;
    wal_scan_free(recovery->scan);
    recovery->scan = wal_scan_new(recovery->wal->log_id, base.index, base.term, base.chain);
    wal_scan_expect_gap(recovery->scan, last_file_number(recovery), earliest);
    return ERR_OK;
}

static enum error scan_files(struct wal_recovery *recovery)
{
    recovery->first_needed = first_needed(recovery);
    if (recovery->first_needed > 0) PROBE(LOG_COVERED_UNREAD);
    /* If the files were copied from a running member, the copied metadata may be newer than the copied snapshot. Its
       first_segment may then exclude segments that must be replayed after that snapshot, so lower first_segment to
       include them. */
    struct wal_metadata *metadata = &recovery->wal->metadata;
    if (recovery->wal->expects_gap && recovery->used_count > 0) {
        uint64_t needed = recovery->files[recovery->first_needed].file.number;
        if (needed < metadata->first_segment) metadata->first_segment = needed;
    }
    if (recovery->wal->expects_gap) {
        enum error error = expect_gap_after_intact_log(recovery);
        if (error != ERR_OK) return error;
    }
    for (uint32_t i = 0; i < recovery->used_count; i++) {
        struct found_file *found = &recovery->files[i];
        /* obsolete; remove_obsolete_segments deletes it later */
        if (found->file.number < metadata->first_segment) continue;
        enum error error = read_segment_file(recovery, found, NULL);
        if (error != ERR_OK) return error;
        struct wal_segment *segment = wal_add_segment(recovery->wal, found->file);
        segment->size_bytes = found->size_bytes;
        segment->unread = i < recovery->first_needed;
        if (segment->unread) continue;
        wal_scan_segment(recovery->scan, found->file, found->size_bytes);
        error = read_segment_file(recovery, found, scan_buffer);
        if (error != ERR_OK) return error;
        if (segment_was_erased(recovery, found)) wal_scan_segment_erased(recovery->scan);
        segment->headless = wal_scan_segment_headless(recovery->scan);
    }
    if (recovery->metadata_lost && !recovery->fresh) wal_scan_end_unknown(recovery->scan);
    return ERR_OK;
}

static void record_first_corruption(struct found_file *found, uint64_t offset)
{
    if (!found->corrupt) found->corrupt_offset = offset;
    found->corrupt = true;
}

static void find_corrupt_blocks(struct wal_recovery *recovery, struct found_file *found, uint64_t offset,
                                const uint8_t *data, size_t size)
{
    uint64_t log_id = recovery->wal->log_id;
    for (size_t at = 0; at + WAL_BLOCK_BYTES <= size; at += WAL_BLOCK_BYTES) {
        struct wal_block_header block;
        struct wal_segment_header header;
        uint32_t number = (uint32_t)((offset + at) / WAL_BLOCK_BYTES);
        if (number == 0) {
            bool cut = wal_block_is_partial(found->file.number, data);
            if (wal_segment_header_decode(data, &header) == ERR_CORRUPT_FILE && !cut) record_first_corruption(found, 0);
        } else if (wal_block_verify(log_id, found->file, number, data + at, &block) == WAL_BLOCK_CORRUPT) {
            record_first_corruption(found, offset + at);
        }
    }
}

/* Finds the files with corrupt blocks and marks them, so that they are later quarantined instead of deleted. */
static enum error mark_corrupt_segments(struct wal_recovery *recovery)
{
    for (uint32_t i = 0, segment = 0; i < recovery->used_count; i++) {
        struct found_file *found = &recovery->files[i];
        if (found->file.number < recovery->wal->metadata.first_segment) continue;
        struct wal_segment *in_use = &recovery->wal->segments[segment++];
        if (i < recovery->first_needed) continue;
        enum error error = read_segment_file(recovery, found, find_corrupt_blocks);
        if (error != ERR_OK) return error;
        in_use->corrupt = found->corrupt;
        if (found->corrupt) {
            char name[WAL_SEGMENT_NAME_BYTES];
            wal_segment_name(found->file, name);
            logger_error(recovery->wal->config.logger, "WAL segment is corrupt", "file=%s/%s offset=%" PRIu64,
                         recovery->wal->config.directory, name, found->corrupt_offset);
        }
    }
    return ERR_OK;
}

/* Syncs all scanned files and the spare, because what was read from them isn't necessarily durable. It may exist only
   in the device's write cache, or the previous process's fsync may have failed. */
static enum error sync_scanned_segments(struct wal_recovery *recovery)
{
    struct disk *disk = recovery->disk;
    enum error error = ERR_OK;
    for (uint32_t i = recovery->first_needed; i < recovery->file_count && error == ERR_OK; i++) {
        char *path = wal_segment_path(recovery->wal, recovery->files[i].file);
        error = disk_sync_path(disk, path);
        mem_free(path);
    }
    if (error == ERR_OK) error = disk_sync_directory(disk, recovery->wal->config.directory);
    return record_disk_error(recovery, error);
}

/* ---- Segments in use (see wal.h) ---- */

static void survey_buffer(struct wal_recovery *recovery, struct found_file *found, uint64_t offset, const uint8_t *data,
                          size_t size)
{
    CHECK(offset == found->survey.size_bytes);
    wal_survey_feed(&found->survey, recovery->wal->log_id, found->file, data, size);
}

/* Fills in found->survey, unless that has been done. */
static enum error survey_file(struct wal_recovery *recovery, struct found_file *found)
{
    return found->survey.size_bytes > 0 ? ERR_OK : read_segment_file(recovery, found, survey_buffer);
}

static uint64_t listed_file_number(void *user, uint32_t index)
{
    const struct wal_recovery *recovery = user;
    return recovery->files[index].file.number;
}

static enum error survey_listed_file(void *user, uint32_t index, struct wal_survey *out)
{
    struct wal_recovery *recovery = user;
    enum error error = survey_file(recovery, &recovery->files[index]);
    *out = recovery->files[index].survey;
    return error;
}

/* Sets last_listed and used_count. */
static enum error find_segments_in_use(struct wal_recovery *recovery)
{
    struct wal_listing listing = {.metadata = &recovery->wal->metadata,
                                  .is_metadata_lost = recovery->metadata_lost,
                                  .is_live_copy = recovery->wal->expects_gap,
                                  .file_count = recovery->file_count,
                                  .number_of = listed_file_number,
                                  .survey = survey_listed_file,
                                  .user = recovery};
    struct wal_segments_in_use in_use;
    enum error error = wal_find_segments_in_use(&listing, &in_use);
    if (error != ERR_OK) return error;

    recovery->used_count = in_use.file_count;
    recovery->last_listed = in_use.last_listed;
    return ERR_OK;
}

static enum error reject_duplicate_segments(struct wal_recovery *recovery)
{
    for (uint32_t i = 1; i < recovery->used_count; i++) {
        if (recovery->files[i].file.number != recovery->files[i - 1].file.number) continue;
        char name[WAL_SEGMENT_NAME_BYTES];
        wal_segment_name(recovery->files[i].file, name);
        return error_format(recovery->text, ERR_IO,
                            "%s/%s: another file has the same segment number; move the duplicate out of this directory",
                            recovery->wal->config.directory, name);
    }
    return ERR_OK;
}

/* ---- Live copies (see wal.h) ---- */

#define ZERO_FILL_BYTES (1024u * 1024)

/* Zeroes the file from `offset` on. The file can't be shortened, because its header records its size. */
static enum error fill_with_zeros(struct disk *disk, struct disk_file *file, uint64_t offset)
{
    uint64_t end;
    enum error error = disk_size(disk, file, &end);
    uint8_t *zeros = mem_alloc_aligned(DISK_ALIGNMENT, ZERO_FILL_BYTES);
    memset(zeros, 0, ZERO_FILL_BYTES);
    while (error == ERR_OK && offset < end) {
        size_t size = end - offset < ZERO_FILL_BYTES ? (size_t)(end - offset) : ZERO_FILL_BYTES;
        error = disk_write(disk, file, offset, zeros, size);
        offset += size;
    }
    mem_free(zeros);
    return error == ERR_OK ? disk_sync(disk, file) : error;
}

static enum error zero_segment_tail(struct disk *disk, const char *path, uint64_t offset, char **quarantined)
{
    struct disk_file *file;
    enum error error = disk_quarantine_copy(disk, path, "incomplete", quarantined);
    if (error == ERR_OK) error = disk_open(disk, path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = fill_with_zeros(disk, file, offset);
    disk_close(disk, file);
    return error;
}

static enum error quarantine_segment(struct disk *disk, const char *path, char **quarantined)
{
    enum error error = disk_quarantine(disk, path, "incomplete", quarantined);
    return error == ERR_OK ? disk_sync_parent(disk, path) : error;
}

/* Discards the segment from `offset` on, after copying its file to quarantine. If `offset` is 0, the file itself is
   quarantined. Durable on return. */
static enum error wal_truncate_copied_segment(struct disk *disk, const char *path, uint64_t offset,
                                              struct logger *logger)
{
    char *quarantined = NULL;
    enum error error = offset == 0 ? quarantine_segment(disk, path, &quarantined)
                                   : zero_segment_tail(disk, path, offset, &quarantined);
    if (error == ERR_OK)
        logger_info(logger, "quarantined WAL data that follows a gap in the copied files", "file=%s", quarantined);
    mem_free(quarantined);
    return error;
}

/* Removes the unused files from the directory, except for the one that is the WAL's spare. Data is quarantined instead
   of deleted if it might be more than a corrupt spare. For example, somebody may have swapped two files. */
static enum error discard_spares(struct wal_recovery *recovery, bool lacks_entries)
{
    struct wal *wal = recovery->wal;
    enum error error = ERR_OK;
    for (; error == ERR_OK && recovery->file_count > recovery->used_count; recovery->file_count--) {
        const struct found_file *found = &recovery->files[recovery->file_count - 1];
        if (found->file.number == wal->spare.file.number && found->file.created_as == wal->spare.file.created_as)
            continue;

        enum wal_content content = found->survey.content;
        bool is_misplaced = lacks_entries || found->file.number != recovery->next_segment;
        bool is_kept = content == WAL_CONTENT_WRITTEN || (content == WAL_CONTENT_FOREIGN && is_misplaced);
        char *path = wal_segment_path(wal, found->file), *quarantined = NULL;
        error = is_kept ? disk_quarantine(recovery->disk, path, "incomplete", &quarantined)
                        : disk_remove(recovery->disk, path);
        if (error == ERR_OK) error = disk_sync_parent(recovery->disk, path);
        if (error == ERR_OK) {
            logger_line(wal->config.logger, content == WAL_CONTENT_FOREIGN ? LOGGER_LEVEL_WARN : LOGGER_LEVEL_INFO,
                        is_kept ? "quarantined a file that the WAL doesn't use" : "removed an unusable spare WAL file",
                        "file=%s", is_kept ? quarantined : path);
        }
        mem_free(quarantined);
        mem_free(path);
    }
    return error;
}

/* Truncates the WAL at the gap, and quarantines everything after it. Files are handled from newest to oldest, so that a
   crash partway through creates no new gap. */
static enum error truncate_at_gap(struct wal_recovery *recovery, const struct wal_gap *gap)
{
    struct wal *wal = recovery->wal;
    enum error error = discard_spares(recovery, true);
    bool done = false;
    PROBE(COPY_WITH_GAP);
    while (!done && error == ERR_OK) {
        struct wal_file file = recovery->files[recovery->used_count - 1].file;
        bool stays = file.number == gap->segment_number && gap->offset != 0;
        char *path = wal_segment_path(wal, file);
        error = wal_truncate_copied_segment(recovery->disk, path, stays ? gap->offset : 0, wal->config.logger);
        mem_free(path);
        done = file.number == gap->segment_number;
        if (stays) break;
        recovery->used_count--;
        recovery->file_count--;
        wal->segment_count--;
    }
    recovery->last_listed = 0; /* the remaining segments are listed again */
    return record_disk_error(recovery, error);
}

/* ---- Preparing for appends ---- */

/* Preallocates the first segment synchronously. */
static enum error create_first_spare(struct wal_recovery *recovery)
{
    struct wal *wal = recovery->wal;
    struct disk *disk = recovery->disk;
    struct wal_spare *spare = &wal->spare;
    spare->file = (struct wal_file){wal->next_number, wal->next_number};
    wal->next_number++;
    uint64_t size = WAL_FIRST_SEGMENT_BYTES;
    if (size > wal_spare_size(wal)) size = wal_spare_size(wal);
    char *path = wal_segment_path(wal, spare->file);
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
    if (error == ERR_OK) error = disk_sync_directory(disk, wal->config.directory);
    mem_free(zeros);
    mem_free(path);
    spare->tags = wal_tag_bit(spare->file.number);
    spare->filled_bytes = size;
    spare->target_bytes = size;
    spare->ready = true;
    return record_disk_error(recovery, error);
}

static enum error save_wal_metadata(struct wal_recovery *recovery, const struct wal_metadata *metadata)
{
    struct wal *wal = recovery->wal;
    struct slot_save *save = mem_alloc_zero(sizeof *save);
    uint64_t generation = slot_file_begin(&wal->metadata_file, save);
    wal_metadata_encode(metadata, generation, save->slot);
    enum error error = slot_save_run(save, recovery->disk);
    mem_free(save);
    if (error != ERR_OK) return record_disk_error(recovery, error);
    slot_file_saved(&wal->metadata_file);
    wal->metadata = *metadata;
    return ERR_OK;
}

/* Keeps the previous process's spare if it is blank (WAL rule 6). On a full disk, a new one might not get the space. */
static void adopt_spare(struct wal_recovery *recovery)
{
    struct wal *wal = recovery->wal;
    for (uint32_t i = recovery->used_count; i < recovery->file_count; i++) {
        const struct found_file *found = &recovery->files[i];
        uint64_t bytes = found->size_bytes;
        if (found->file.number != recovery->next_segment || found->survey.content != WAL_CONTENT_BLANK) continue;
        if (bytes < WAL_SEGMENT_BYTES_MIN || bytes % WAL_BATCH_ALIGNMENT != 0) continue;

        wal->spare =
            (struct wal_spare){.file = found->file, .filled_bytes = bytes, .target_bytes = bytes, .ready = true};
        wal->next_number++;
        return;
    }
}

static enum error remove_obsolete_segments(struct wal_recovery *recovery, uint64_t first_segment)
{
    enum error error = ERR_OK;
    bool changed = false;
    for (uint32_t i = 0; i < recovery->used_count && error == ERR_OK; i++) {
        if (recovery->files[i].file.number >= first_segment) continue;
        char *path = wal_segment_path(recovery->wal, recovery->files[i].file);
        error = disk_remove(recovery->disk, path);
        mem_free(path);
        changed = true;
    }
    if (changed && error == ERR_OK) {
        error = disk_sync_directory(recovery->disk, recovery->wal->config.directory);
    }
    return record_disk_error(recovery, error);
}

/* Starts an empty segment, whose header durably records that the WAL is uncertain (possibly missing entries). */
static enum error start_segment_with_header(struct wal_recovery *recovery, const struct wal_scan_result *result)
{
    struct wal *wal = recovery->wal;
    enum error error = record_disk_error(recovery, discard_spares(recovery, true));
    if (error == ERR_OK && !wal->spare.ready) error = create_first_spare(recovery);
    if (error != ERR_OK) return error;

    struct wal_segment_header header;
    wal_scan_next_header(result, &header);
    header.log_id = wal->log_id;
    header.file = wal->spare.file;
    header.size_bytes = wal->spare.filled_bytes;

    char *path = wal_segment_path(wal, header.file);
    error = wal_write_segment_header(recovery->disk, path, &header);
    mem_free(path);
    if (error != ERR_OK) return record_disk_error(recovery, error);
    wal_activate_spare(wal);
    wal->roll = false;
    return ERR_OK;
}

/* Returns 0 if there is none. The segment's file may be missing. */
static uint64_t last_segment_in_use(const struct wal_recovery *recovery)
{
    const struct wal *wal = recovery->wal;
    return MAX(recovery->last_listed, wal->segment_count > 0 ? wal->segments[wal->segment_count - 1].file.number : 0);
}

static void adopt_scan_result(struct wal_recovery *recovery, const struct wal_scan_result *result)
{
    struct wal *wal = recovery->wal;
    wal->last_index = result->last_index;
    wal->last_term = result->last_term;
    wal->last_chain = result->last_chain;
    wal->next_batch_number = result->next_batch_number;
    wal->uncertain = result->outcome == WAL_UNCERTAIN;
    wal->extent_known = result->extent_known;
    wal->known_last_index = result->known_last_index;
    wal->known_last_term = result->known_last_term;

    recovery->next_segment = MAX(last_segment_in_use(recovery) + 1, wal->metadata.first_segment);
    wal->next_number = recovery->next_segment;
}

/* Makes the metadata durable, with the segments that are now in use. */
static enum error list_segments_in_use(struct wal_recovery *recovery)
{
    struct wal *wal = recovery->wal;
    const struct wal_metadata *old = &wal->metadata;
    bool is_empty = wal->segment_count == 0;
    struct wal_metadata metadata = {
        .log_id = wal->log_id,
        .first_segment = is_empty ? recovery->next_segment : wal->segments[0].file.number,
        .last_segment = last_segment_in_use(recovery),
        /* If release 0.8 left the last segment without a header, its rules apply until the next switch. */
        .may_list_spare =
            old->may_list_spare && !wal->uncertain && !is_empty && wal->segments[wal->segment_count - 1].headless,
    };
    wal_copy_identity(wal, &metadata);

    bool same = metadata.first_segment == old->first_segment && metadata.last_segment == old->last_segment &&
                metadata.may_list_spare == old->may_list_spare && metadata.log_id == old->log_id &&
                raft_state_same_identity(&metadata.identity, &old->identity);
    if (!same || wal->metadata_file.slots_differ || !wal->metadata_file.exists || wal->expects_gap)
        return save_wal_metadata(recovery, &metadata);
    return record_disk_error(recovery, slot_file_make_durable(&wal->metadata_file, recovery->disk));
}

static enum error prepare_for_appends(struct wal_recovery *recovery, const struct wal_scan_result *result)
{
    struct wal *wal = recovery->wal;
    adopt_scan_result(recovery, result);
    adopt_spare(recovery);

    struct wal_segment *last = wal->segment_count > 0 ? &wal->segments[wal->segment_count - 1] : NULL;
    /* Only a clean WAL continues in its last segment (WAL rule 2). */
    bool continues = result->outcome == WAL_CLEAN && last != NULL && !last->corrupt &&
                     last->file.number == last_segment_in_use(recovery);
    wal->roll = !continues;
    if (continues && last->used_bytes < result->end_offset) last->used_bytes = result->end_offset;

    /* If the metadata or its first segment was lost, rewriting it below may erase the only evidence that entries are
       missing. So first start a new segment, whose header records the uncertainty. */
    bool keeps_first = wal->segment_count > 0 && wal->segments[0].file.number == wal->metadata.first_segment;
    enum error error = !keeps_first && wal->uncertain ? start_segment_with_header(recovery, result) : ERR_OK;

    /* Files are removed only once the metadata no longer lists them. */
    if (error == ERR_OK) error = list_segments_in_use(recovery);
    if (error == ERR_OK) error = record_disk_error(recovery, discard_spares(recovery, wal->uncertain));
    if (error == ERR_OK) error = remove_obsolete_segments(recovery, wal->metadata.first_segment);
    if (error == ERR_OK && wal->segment_count == 0 && !wal->spare.ready) error = create_first_spare(recovery);
    return error;
}

/* Prepends `prefix` and `separator` to the scan's diagnostic. */
static void prefix_diagnostic(struct wal_scan_result *result, const char *prefix, const char *separator)
{
    char text[sizeof result->corruption];
    text_format(text, sizeof text, "%s%s%s", prefix, separator, result->corruption);
    memcpy(result->corruption, text, strlen(text) + 1);
}

/* Replays the WAL, and judges whether it is complete. Changes no file. */
static enum error scan_segments(struct wal_recovery *recovery, struct wal_scan_result *result)
{
    struct wal *wal = recovery->wal;
    enum error error = disk_list(recovery->disk, wal->config.directory, collect_segment_file, recovery);
    if (error != ERR_OK && error != ERR_NO_FILE) return record_disk_error(recovery, error);
    error = load_wal_metadata(recovery, wal->log_id);
    if (error == ERR_OK) error = find_segments_in_use(recovery);
    if (error == ERR_OK) error = reject_duplicate_segments(recovery);
    if (error == ERR_OK) error = scan_files(recovery);
    if (error != ERR_OK) return error;

    if (recovery->metadata_lost && !recovery->fresh) {
        logger_error(wal->config.logger, "WAL metadata is missing or corrupt", "cause=\"%s\"", recovery->metadata_text);
    }
    wal_scan_finish(recovery->scan, recovery->last_listed, result);
    if (result->corruption[0] != 0) prefix_diagnostic(result, wal->config.directory, "/");
    if (result->other_version) {
        disk_text_copy(recovery->text, result->corruption);
        return ERR_BAD_VERSION;
    }
    if (recovery->metadata_lost && result->outcome == WAL_UNCERTAIN) {
        const char *separator = result->corruption[0] != 0 ? "; " : ", so it is unknown which segment is the last";
        prefix_diagnostic(result, recovery->metadata_text, separator);
    }
    return ERR_OK;
}

void wal_expect_gap(struct wal *wal)
{
    wal->expects_gap = true;
}

enum error wal_inspect(struct wal *wal, uint64_t log_id, bool fresh, struct log_position base,
                       const struct wal_replay_sink *sink, void *sink_user, struct wal_scan_result *result,
                       struct wal_recovery **recovery, char text[static ERROR_TEXT_BYTES])
{
    CHECK(wal->segment_count == 0 && wal->log_id == 0);
    wal->log_id = log_id;
    text[0] = 0;
    *recovery = mem_alloc(sizeof **recovery);
    **recovery = (struct wal_recovery){
        .wal = wal,
        .disk = wal->config.disk,
        .fresh = fresh,
        .base = base,
        .scan = wal_scan_new(log_id, base.index, base.term, base.chain),
        .slice = mem_alloc_aligned(DISK_ALIGNMENT, RECOVERY_READ_BYTES),
        .sink = sink,
        .sink_user = sink_user,
        .text = text,
        .last_index = base.index,
        .committed = base.index,
    };
    return scan_segments(*recovery, result);
}

void wal_recovery_free(struct wal_recovery *recovery)
{
    if (recovery == NULL) return;
    wal_scan_free(recovery->scan);
    mem_free(recovery->slice);
    mem_free(recovery->files);
    mem_free(recovery);
}

enum error wal_recover(struct wal_recovery *recovery, const struct wal_scan_result *result,
                       char text[static ERROR_TEXT_BYTES])
{
    struct wal *wal = recovery->wal;
    recovery->text = text;
    enum error error = disk_make_directory(recovery->disk, wal->config.directory);
    if (error == ERR_OK) error = disk_make_directory(recovery->disk, wal->metadata_file.directory);
    if (error != ERR_OK) return record_disk_error(recovery, error);

    if (result->gap.segment_number != 0) error = truncate_at_gap(recovery, &result->gap);
    if (error == ERR_OK && result->corrupt_blocks > 0) error = mark_corrupt_segments(recovery);
    if (error == ERR_OK) error = sync_scanned_segments(recovery);
    if (error == ERR_OK) error = prepare_for_appends(recovery, result);
    if (error != ERR_OK) return error;

    /* Choose the log level. A torn write is normal after a crash, so it is only informational. A corrupt block
       indicates a failing disk, so it deserves a warning even if no entry was lost. */
    enum logger_level level = result->outcome == WAL_UNCERTAIN ? LOGGER_LEVEL_ERROR : LOGGER_LEVEL_INFO;
    if (result->outcome == WAL_CLEAN && result->corrupt_blocks > 0) level = LOGGER_LEVEL_WARN;
    logger_line(wal->config.logger, level, "WAL recovery finished",
                "outcome=%s last_index=%" PRIu64 " last_term=%" PRIu64 " corrupt_blocks=%" PRIu64 " corruption=\"%s\"",
                wal_outcome_name(result->outcome), result->last_index, result->last_term, result->corrupt_blocks,
                result->corruption);
    return ERR_OK;
}
