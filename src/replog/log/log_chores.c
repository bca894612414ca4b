/* log_chores.c - the log's disk work besides writing batches: it prepares the next segment, removes segments that
   aren't needed, and begins the log anew. */
#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/log/log_manager_internal.h"
#include "replog/log/log_verify.h"

/* Bytes that are filled or checked at a time if a write waits for the segment. */
#define SLICE_BYTES_IN_A_HURRY (4u * 1024 * 1024)
/* Bytes that are read at a time when a file is checked before it is used again. */
#define CHECK_BYTES (512u * 1024)

void log_note_identity(const struct log_manager *manager, struct log_metadata *metadata)
{
    if (manager->config.identity != NULL) metadata->identity = *manager->config.identity;
}

void log_fail(struct log_manager *manager, const char *text)
{
    if (manager->failed) return;
    manager->failed = true;
    manager->handler.failed(manager->user, text);
}

static void free_chore_memory(struct log_chore *chore)
{
    mem_free(chore->path);
    mem_free(chore->new_path);
    mem_free(chore->data);
    chore->path = chore->new_path = NULL;
    chore->data = NULL;
}

void log_chores_free(struct log_manager *manager)
{
    free_chore_memory(&manager->chore);
    mem_free(manager->retired);
}

uint64_t log_spare_size(const struct log_manager *manager)
{
    uint64_t limit = manager->config.segment_bytes / LOG_BATCH_ALIGNMENT * LOG_BATCH_ALIGNMENT;
    if (limit < LOG_SEGMENT_BYTES_MIN) limit = LOG_SEGMENT_BYTES_MIN;
    uint64_t size = LOG_FIRST_SEGMENT_BYTES;
    if (manager->segment_count > 0) {
        uint64_t largest = LOG_SEGMENT_HEADER_BYTES + log_batch_file_bytes(LOG_BATCH_RECORD_BYTES_TARGET);
        size = manager->segments[manager->segment_count - 1].size_bytes * 4;
        if (size < largest) size = largest;
    }
    return size < limit ? size : limit;
}

static void set_full(struct log_manager *manager, bool full)
{
    if (manager->full == full) return;
    manager->full = full;
    manager->handler.full(manager->user, full);
}

/* Returns the bytes that a waiting batch needs of a segment. */
static uint64_t bytes_needed(const struct log_manager *manager)
{
    return manager->write.waiting ? LOG_SEGMENT_HEADER_BYTES + manager->write.batch_bytes : LOG_SEGMENT_BYTES_MIN;
}

bool log_spare_suffices(const struct log_manager *manager)
{
    return manager->spare.ready && manager->spare.filled_bytes >= bytes_needed(manager);
}

static enum error fill(struct log_chore *chore, struct disk *disk)
{
    enum error error = disk_check_room(disk, chore->directory, chore->room_needed, "the log");
    if (error != ERR_OK) return error;
    struct disk_file *file;
    error = disk_open(disk, chore->path, DISK_WRITE | DISK_UNCACHED | (chore->begins ? DISK_CREATE : 0), &file);
    if (error != ERR_OK) return error;
    /* The file may be left from an earlier process, with any content. */
    if (chore->begins) error = disk_truncate(disk, file, 0);
    if (error == ERR_OK) error = disk_write(disk, file, chore->offset, chore->data, chore->bytes);
    if (error == ERR_OK && chore->syncs) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error;
}

/* Frees the room of a spare that couldn't be completed. A failure here does no harm: the metadata don't name the file,
   or it is only larger than necessary. */
static void undo_fill(struct log_chore *chore, struct disk *disk)
{
    if (chore->ready_bytes == 0) {
        disk_remove(disk, chore->path);
        return;
    }
    struct disk_file *file;
    if (disk_open(disk, chore->path, DISK_WRITE, &file) != ERR_OK) return;
    disk_truncate(disk, file, chore->ready_bytes);
    disk_close(disk, file);
}

static enum error remove_retired(struct log_chore *chore, struct disk *disk)
{
    enum error error;
    if (chore->corrupt) {
        char *aside;
        error = disk_set_aside(disk, chore->path, "damaged", &aside);
        mem_free(aside);
    } else {
        error = disk_remove(disk, chore->path);
    }
    if (error == ERR_NO_FILE) error = ERR_OK;
    return error == ERR_OK ? disk_sync_directory(disk, chore->directory) : error;
}

/* Checks a part of a file before the file is used again. A damaged block that nothing needs any more would otherwise
   look like a lost one once the file has a new number. */
static void check(struct log_chore *chore, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, chore->path, DISK_READ | DISK_UNCACHED, &file);
    chore->gone = error != ERR_OK;
    chore->bad = true;
    if (error != ERR_OK) return;
    size_t got;
    error = disk_read(disk, file, chore->offset, chore->data, chore->bytes, &got);
    chore->bad = error != ERR_OK || got < chore->bytes ||
                 !log_verify_reusable(chore->log_id, chore->checked_file, chore->offset, chore->data, got);
    disk_close(disk, file);
}

static enum error write_header(struct log_chore *chore, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, chore->path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = disk_write(disk, file, 0, chore->header, LOG_BLOCK_BYTES);
    if (error == ERR_OK) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error;
}

static void chore_run(struct disk_job *job, struct disk *disk)
{
    struct log_chore *chore = CONTAINER_OF(job, struct log_chore, job);
    enum error error = ERR_OK;
    chore->lacks_room = chore->gone = false;
    switch (chore->kind) {
    case LOG_CHORE_FILL:
        if (disk_outcome_take(&chore->outcome, fill(chore, disk), disk) == ERR_NO_SPACE) {
            chore->lacks_room = true;
            undo_fill(chore, disk);
        }
        if (chore->outcome.error != ERR_OK) return;
        if (chore->ends) error = disk_sync_directory(disk, chore->directory);
        if (error == ERR_OK && chore->saves) error = slot_save_run(&chore->save, disk);
        break;
    case LOG_CHORE_CHECK:
        check(chore, disk);
        break;
    case LOG_CHORE_REUSE:
        error = disk_rename(disk, chore->path, chore->new_path);
        chore->gone = error == ERR_NO_FILE;
        if (chore->gone) error = ERR_OK;
        if (error == ERR_OK && !chore->gone) error = disk_sync_directory(disk, chore->directory);
        if (error == ERR_OK && !chore->gone) error = slot_save_run(&chore->save, disk);
        break;
    case LOG_CHORE_REMOVE:
        if (chore->saves) error = slot_save_run(&chore->save, disk);
        if (error == ERR_OK && chore->removes) error = remove_retired(chore, disk);
        break;
    case LOG_CHORE_RESET:
        error = write_header(chore, disk);
        if (error == ERR_OK) error = slot_save_run(&chore->save, disk);
        break;
    case LOG_CHORE_LEAVE:
        error = write_header(chore, disk); /* the metadata name the spare already */
        break;
    }
    disk_outcome_take(&chore->outcome, error, disk);
}

/* Keeps none of the retired files any more. Returns true if any was kept. */
static bool drop_kept_files(struct log_manager *manager)
{
    bool any = false;
    for (uint32_t i = 0; i < manager->retired_count; i++) {
        any |= manager->retired[i].kept;
        manager->retired[i].kept = false;
    }
    return any;
}

/* Takes the first `count` segments out of the log. With `keep`, their files may become spares. All other files are
   removed, also those that an earlier call kept. */
static void retire_segments(struct log_manager *manager, uint32_t count, bool keep)
{
    drop_kept_files(manager);
    for (uint32_t i = 0; i < count; i++) {
        const struct log_segment *segment = &manager->segments[i];
        if (segment->corrupt) drop_kept_files(manager); /* kept segments have no gap between them: see submit_spare */
        MEM_GROW(manager->retired, manager->retired_count, manager->retired_capacity);
        manager->retired[manager->retired_count++] = (struct log_retired){
            .file = segment->file,
            .tags = segment->tags,
            .size_bytes = segment->size_bytes,
            .corrupt = segment->corrupt,
            .kept = keep && segment->tags != 0 && !segment->corrupt && !manager->full && count - i <= LOG_KEPT_MAX,
        };
        mem_free(segment->batches);
    }
    manager->segment_count -= count;
    memmove(manager->segments, manager->segments + count, manager->segment_count * sizeof *manager->segments);
}

static void reset_done(struct log_manager *manager)
{
    retire_segments(manager, manager->segment_count - 1, false);
    manager->segments[0].used_bytes = LOG_SEGMENT_HEADER_BYTES;
    manager->roll = manager->roll_again;
    manager->roll_again = false;
    manager->resetting = false;
    manager->reset_done(manager->reset_user);
}

static void leave_done(struct log_manager *manager)
{
    struct log_segment *segment = &manager->segments[manager->segment_count - 1];
    segment->used_bytes = LOG_SEGMENT_HEADER_BYTES;
    manager->roll = manager->roll_again;
    manager->roll_again = false;
}

static void spare_done(struct log_manager *manager)
{
    manager->spare.ready = true;
    if (manager->full) logger_info(manager->config.logger, "there is room for the log again", "");
    set_full(manager, false);
}

static void reuse_done(struct log_manager *manager)
{
    struct log_spare *spare = &manager->spare;
    if (manager->chore.gone) {
        *spare = (struct log_spare){.file = {spare->file.number, spare->file.number}}; /* a new one is made */
    } else {
        spare_done(manager);
    }
}

static void check_done(struct log_manager *manager)
{
    const struct log_chore *chore = &manager->chore;
    if (manager->retired_count == 0 || manager->retired[0].file.number != chore->checked_file.number) return;
    struct log_retired *retired = &manager->retired[0];
    retired->checked_bytes += chore->bytes;
    if (!chore->bad) return;
    retired->kept = false;
    retired->corrupt = !chore->gone;
}

static void fill_done(struct log_manager *manager)
{
    struct log_chore *chore = &manager->chore;
    struct log_spare *spare = &manager->spare;
    if (chore->lacks_room) {
        if (!spare->ready) spare->filled_bytes = 0;
        spare->target_bytes = 0;
        if (drop_kept_files(manager)) {
            manager->retry = true; /* once the files that were kept are removed */
            return;
        }
        if (!manager->full)
            logger_warn(manager->config.logger, "no room for the log", "cause=\"%s\"", chore->outcome.text);
        set_full(manager, true);
        return;
    }
    spare->filled_bytes = chore->offset + chore->bytes;
    if (!chore->ends) {
        manager->retry = true; /* there is room, so the next slice needn't wait for a tick */
        return;
    }
    spare_done(manager);
}

static void chore_done(struct disk_job *job)
{
    struct log_manager *manager = CONTAINER_OF(job, struct log_manager, chore.job);
    struct log_chore *chore = &manager->chore;
    chore->active = false;
    if (manager->failed) return;
    if (chore->outcome.error != ERR_OK && !chore->lacks_room) {
        log_fail(manager, chore->outcome.text);
        return;
    }
    free_chore_memory(chore);
    if (chore->saves && (chore->lacks_room || chore->gone)) {
        manager->resave = true; /* the save has a generation but wasn't written, and the scrub would notice */
    } else if (chore->saves) {
        slot_file_saved(&manager->metadata_file);
        manager->metadata = chore->metadata;
    }
    switch (chore->kind) {
    case LOG_CHORE_FILL:
        fill_done(manager);
        break;
    case LOG_CHORE_CHECK:
        check_done(manager);
        break;
    case LOG_CHORE_REUSE:
        reuse_done(manager);
        break;
    case LOG_CHORE_REMOVE:
        break;
    case LOG_CHORE_RESET:
        reset_done(manager);
        break;
    case LOG_CHORE_LEAVE:
        leave_done(manager);
        break;
    }
    /* The callbacks may have begun a write or failed. */
    if (!manager->failed && manager->write.waiting) manager->begin_batch(manager);
    log_chores_step(manager);
}

static void submit_chore(struct log_manager *manager, enum log_chore_kind kind)
{
    struct log_chore *chore = &manager->chore;
    chore->kind = kind;
    chore->active = true;
    chore->directory = manager->config.directory;
    if (chore->saves) {
        log_note_identity(manager, &chore->metadata);
        uint64_t generation = slot_file_begin(&manager->metadata_file, &chore->save);
        log_metadata_encode(&chore->metadata, generation, chore->save.slot);
    }
    /* A spare or a removal isn't urgent, unless a write or a reset waits for it. */
    bool urgent = kind == LOG_CHORE_RESET || manager->write.waiting || manager->resetting;
    chore->job = (struct disk_job){.run = chore_run, .done = chore_done, .urgent = urgent};
    disk_submit(manager->config.queue, &chore->job);
}

/* Returns the position of the first retired file that isn't kept, or retired_count if there is none. */
static uint32_t next_to_go(const struct log_manager *manager)
{
    uint32_t i = 0;
    while (i < manager->retired_count && manager->retired[i].kept) i++;
    return i;
}

static struct log_retired take_retired(struct log_manager *manager, uint32_t at)
{
    struct log_retired retired = manager->retired[at];
    manager->retired_count--;
    memmove(manager->retired + at, manager->retired + at + 1, (manager->retired_count - at) * sizeof retired);
    return retired;
}

/* Returns true if files must stay although nothing needs them, since somebody may be copying them (log_copy.h). A full
   disk comes first. */
static bool must_keep_files(const struct log_manager *manager)
{
    return !manager->full && disk_is_being_copied(manager->config.disk, manager->config.directory);
}

/* Saves the metadata if necessary. With `outdated`, also removes a file that isn't needed; only one at a time, because
   writes have to wait meanwhile. */
static void submit_tidy(struct log_manager *manager, bool outdated)
{
    struct log_chore *chore = &manager->chore;
    uint32_t next = next_to_go(manager);
    chore->removes = outdated && next < manager->retired_count;
    if (chore->removes) {
        struct log_retired retired = take_retired(manager, next);
        chore->path = log_segment_path(manager, retired.file);
        chore->corrupt = retired.corrupt;
        logger_info(manager->config.logger, retired.corrupt ? "log segment is set aside" : "log segment is removed",
                    "file=%s", chore->path);
    }
    CHECK(manager->segment_count > 0);
    chore->metadata = manager->metadata;
    if (outdated) chore->metadata.first_segment = manager->segments[0].file.number;
    chore->saves = manager->resave || chore->metadata.first_segment != manager->metadata.first_segment;
    manager->resave = false;
    submit_chore(manager, LOG_CHORE_REMOVE);
}

/* Small segments, such as a witness's, are for small machines. */
static size_t hurried_slice_bytes(const struct log_manager *manager)
{
    return manager->config.segment_bytes > SLICE_BYTES_IN_A_HURRY ? SLICE_BYTES_IN_A_HURRY : CHECK_BYTES;
}

static void submit_check(struct log_manager *manager)
{
    struct log_chore *chore = &manager->chore;
    const struct log_retired *retired = &manager->retired[0];
    uint64_t left = retired->size_bytes - retired->checked_bytes;
    size_t slice = manager->write.waiting ? hurried_slice_bytes(manager) : CHECK_BYTES;
    chore->path = log_segment_path(manager, retired->file);
    chore->checked_file = retired->file;
    chore->log_id = manager->log_id;
    chore->offset = retired->checked_bytes;
    chore->bytes = left < slice ? (size_t)left : slice;
    chore->data = mem_alloc_aligned(DISK_ALIGNMENT, chore->bytes);
    chore->saves = false;
    submit_chore(manager, LOG_CHORE_CHECK);
}

static void submit_reuse(struct log_manager *manager)
{
    struct log_chore *chore = &manager->chore;
    struct log_retired retired = take_retired(manager, 0);
    uint64_t number = manager->next_number++;
    PROBE(LOG_FILE_USED_AGAIN);
    manager->spare = (struct log_spare){.file = {.number = number, .made_as = retired.file.made_as},
                                        .tags = retired.tags | log_tag_bit(number),
                                        .filled_bytes = retired.size_bytes,
                                        .target_bytes = retired.size_bytes};
    chore->path = log_segment_path(manager, retired.file);
    chore->new_path = log_segment_path(manager, manager->spare.file);
    logger_info(manager->config.logger, "log segment's file is used again", "file=%s", chore->new_path);
    chore->metadata = manager->metadata;
    chore->metadata.last_segment = number;
    chore->saves = true;
    submit_chore(manager, LOG_CHORE_REUSE);
}

static void submit_fill(struct log_manager *manager)
{
    struct log_chore *chore = &manager->chore;
    struct log_spare *spare = &manager->spare;
    uint64_t needed = bytes_needed(manager);
    bool looks_for_room = spare->target_bytes == 0 || spare->filled_bytes == 0 || manager->full;
    if (spare->file.number == 0) {
        spare->file = (struct log_file){manager->next_number, manager->next_number};
        manager->next_number++;
    }
    if (spare->filled_bytes == 0) spare->tags = log_tag_bit(spare->file.number);
    if (spare->target_bytes == 0) spare->target_bytes = log_spare_size(manager);
    if (spare->target_bytes < needed) {
        spare->target_bytes = needed;
        looks_for_room = true;
    }
    uint64_t left = spare->target_bytes - spare->filled_bytes;
    chore->path = log_segment_path(manager, spare->file);
    chore->offset = spare->filled_bytes;
    /* Slices are small so that other writes can run between them. If a write waits for this segment, they are
       larger. */
    size_t slice = manager->write.waiting ? hurried_slice_bytes(manager) : manager->config.fill_bytes;
    chore->bytes = left < slice ? (size_t)left : slice;
    chore->data = mem_alloc_aligned(DISK_ALIGNMENT, chore->bytes);
    memset(chore->data, 0, chore->bytes);
    chore->begins = chore->offset == 0;
    chore->ends = chore->bytes == left;
    uint64_t end = chore->offset + chore->bytes;
    /* A spare that is ready and is extended for a large batch may be taken after any slice. */
    chore->syncs =
        chore->ends || spare->ready || chore->offset / DISK_UNSYNCED_BYTES_MAX != end / DISK_UNSYNCED_BYTES_MAX;
    chore->room_needed = looks_for_room ? left : 0;
    chore->ready_bytes = spare->ready ? spare->filled_bytes : 0;
    chore->metadata = manager->metadata;
    uint64_t number = spare->file.number;
    if (number > chore->metadata.last_segment) chore->metadata.last_segment = number;
    if (manager->segment_count == 0) chore->metadata.first_segment = number;
    chore->saves = chore->ends && !spare->ready;
    manager->retry = false;
    submit_chore(manager, LOG_CHORE_FILL);
}

/* Prepares the next spare from the oldest segment that was kept. If that one can't be used, it is removed first, to
   free its room. So the segments that are left are always the end of the log before the first segment, without a
   gap. */
static void submit_spare(struct log_manager *manager)
{
    struct log_retired *oldest = manager->retired_count > 0 && manager->retired[0].kept ? &manager->retired[0] : NULL;
    if (oldest == NULL || manager->spare.file.number != 0 || must_keep_files(manager)) {
        submit_fill(manager);
        return;
    }
    uint64_t needed = bytes_needed(manager), usual = log_spare_size(manager);
    bool fits = oldest->size_bytes >= (needed > usual ? needed : usual);
    if (!fits || (oldest->tags & log_tag_bit(manager->next_number)) != 0) {
        oldest->kept = false;
        submit_tidy(manager, true);
    } else if (oldest->checked_bytes < oldest->size_bytes) {
        submit_check(manager);
    } else {
        submit_reuse(manager);
    }
}

/* Turns the spare into a segment by its header alone, which says that the log continues after its last entry. Returns
   the segment's number. */
static uint64_t take_spare(struct log_manager *manager)
{
    struct log_chore *chore = &manager->chore;
    struct log_spare spare = manager->spare;
    manager->spare = (struct log_spare){0};
    struct log_segment_header header = log_next_header(manager, spare.file, spare.filled_bytes);
    header.first_index = manager->last_index + 1;
    header.previous_term = manager->last_term;
    header.previous_chain = manager->last_chain;
    log_segment_header_encode(&header, chore->header);
    struct log_segment *segment = log_add_segment(manager, spare.file);
    segment->tags = spare.tags;
    segment->size_bytes = spare.filled_bytes;
    chore->path = log_segment_path(manager, spare.file);
    return spare.file.number;
}

static void submit_reset(struct log_manager *manager)
{
    uint64_t number = take_spare(manager);
    manager->chore.metadata =
        (struct log_metadata){.log_id = manager->log_id, .first_segment = number, .last_segment = number};
    manager->chore.saves = true;
    submit_chore(manager, LOG_CHORE_RESET);
}

static void submit_leave(struct log_manager *manager)
{
    take_spare(manager);
    manager->chore.saves = false;
    submit_chore(manager, LOG_CHORE_LEAVE);
}

/* Returns true if the segment for the next write is damaged, and no write is running that may begin another one. */
static bool must_leave(const struct log_manager *manager)
{
    bool corrupt = manager->segment_count > 0 && manager->segments[manager->segment_count - 1].corrupt;
    return corrupt && !manager->write.active && manager->spare.ready;
}

/* Returns true if a file isn't needed any more, or if the metadata don't say so yet. */
static bool has_outdated_files(const struct log_manager *manager)
{
    if (next_to_go(manager) < manager->retired_count) return true;
    return manager->segment_count > 0 && manager->segments[0].file.number != manager->metadata.first_segment;
}

void log_chores_step(struct log_manager *manager)
{
    if (manager->failed || manager->chore.active) return;
    bool outdated = has_outdated_files(manager) && !must_keep_files(manager);
    if (manager->resetting && log_spare_suffices(manager)) {
        submit_reset(manager);
    } else if (must_leave(manager) && !manager->resetting) {
        submit_leave(manager);
    } else if (outdated || (manager->resave && manager->segment_count > 0)) {
        submit_tidy(manager, outdated);
    } else if (!log_spare_suffices(manager) && !(manager->write.submitted && manager->write.begins_segment) &&
               (!manager->full || manager->retry)) {
        /* No other spare is made while a write begins a segment. Otherwise a crash could leave two unused files, and
           recovery couldn't tell which one comes next. */
        submit_spare(manager);
    }
}

void log_manager_give_room(struct log_manager *manager)
{
    if (drop_kept_files(manager)) log_chores_step(manager);
}

void log_manager_tick(struct log_manager *manager)
{
    manager->retry = true;
    log_chores_step(manager);
}

void log_manager_reset(struct log_manager *manager, raft_index index, raft_term term, uint32_t chain,
                       void (*done)(void *user), void *user)
{
    if (manager->failed) return;
    CHECK(!manager->write.active && !manager->resetting);
    logger_info(manager->config.logger, "log begins anew", "after_index=%llu", (unsigned long long)index);
    log_index_cut(manager, 0);
    manager->last_index = index;
    manager->last_term = term;
    manager->last_chain = chain;
    manager->roll = true;
    manager->resetting = true;
    manager->reset_done = done;
    manager->reset_user = user;
    /* The last segment stays until another one has taken its place, since the metadata must name a segment. */
    if (!manager->spare.ready && manager->segment_count > 1)
        retire_segments(manager, manager->segment_count - 1, false);
    log_chores_step(manager);
}

/* The evidence that the log is uncertain must stay until the next segment's header says so. */
static bool keeps_evidence(const struct log_manager *manager)
{
    return manager->uncertain && manager->roll;
}

raft_index log_manager_oldest_end(const struct log_manager *manager)
{
    if (manager->resetting || manager->segment_count < 2 || keeps_evidence(manager)) return 0;
    raft_index next = log_index_first(manager, 1);
    return next > 1 ? next - 1 : 1;
}

raft_index log_manager_remove_before(struct log_manager *manager, raft_index index, uint64_t tail_bytes)
{
    if (manager->resetting) return 0;
    uint64_t used = 0;
    for (uint32_t i = 0; i < manager->segment_count; i++) used += manager->segments[i].used_bytes;
    uint32_t count = 0;
    for (uint32_t next = 1; next < manager->segment_count && !keeps_evidence(manager); next++) {
        used -= manager->segments[next - 1].used_bytes;
        if (log_index_first(manager, next) > index + 1) break;
        if (used >= tail_bytes || manager->segments[next - 1].corrupt) count = next;
    }
    if (count > 0 && !manager->failed) {
        retire_segments(manager, count, true);
        log_chores_step(manager);
    }
    return log_index_first(manager, 0);
}

void log_manager_resave_metadata(struct log_manager *manager, unsigned bad_slot)
{
    manager->metadata_file.first_slot = bad_slot;
    manager->resave = true;
    log_chores_step(manager);
}

void log_manager_save_identity(struct log_manager *manager)
{
    manager->resave = true;
    log_chores_step(manager);
}

bool log_manager_resaving_metadata(const struct log_manager *manager)
{
    return manager->resave || (manager->chore.active && manager->chore.saves);
}

const struct slot_file *log_manager_metadata_file(const struct log_manager *manager)
{
    return &manager->metadata_file;
}
