/*
 * deleted_files.c - notices that files of a running member were deleted, while memory still has their content.
 *
 * A disk job opens each file that a start would need, every DELETED_FILES_INTERVAL and when the member stops. A missing
 * file is repaired like a corrupt one (recovery/corruption_repair.h). A write that comes before the check creates its
 * file and its directory again by itself. A segment also counts as missing if a copy has taken its name, because appends
 * still go to the file that is open.
 *
 * The directory may also have been moved away to restore a backup in its place. If it has the Raft state of another
 * log, the member exits, so that it doesn't overwrite those files.
 */
#include "base/mem.h"
#include "replog/host/member_internal.h"

/* ---- on the writer thread ---- */

/* Returns 0 if the file can't be read. */
static uint64_t read_log_id(struct disk *disk, const char *path)
{
    uint8_t data[SLOT_COUNT * SLOT_BYTES];
    size_t got;
    if (disk_read_file(disk, path, 0, data, sizeof data, &got) != ERR_OK) return 0;

    struct raft_state state;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    return raft_state_decode(bytes_of(data, got), &state, &generation, corruption) == ERR_OK ? state.log_id : 0;
}

/* A confined process can't create the data directory itself, nor can one that doesn't own its parent. A full disk
   matters only for the files whose save can't wait for space. */
static bool is_creation_denied(struct disk *disk, const struct checked_file *missing)
{
    bool needs_space = missing->kind == CORRUPT_RAFT_STATE || missing->kind == CORRUPT_LOG_METADATA;
    char *directory = path_directory(missing->path), *trial = path_join(directory, "trial.tmp");
    struct disk_file *file;
    enum error error = disk_make_directory(disk, directory);
    if (error == ERR_OK) error = disk_open(disk, trial, DISK_WRITE | DISK_CREATE, &file);
    if (error == ERR_OK) {
        if (needs_space) error = disk_allocate(disk, file, 0, SLOT_COUNT * SLOT_BYTES);
        disk_close(disk, file);
        disk_remove(disk, trial);
    }
    mem_free(trial);
    mem_free(directory);
    return error == ERR_NO_PERMISSION || (needs_space && error == ERR_NO_SPACE);
}

static void file_check_run(struct disk_job *job, struct disk *disk)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    for (struct checked_file *file = check->files; file < check->files + check->count; file++) {
        uint64_t found = file->identity != 0 ? disk_identity(disk, file->path) : 0;
        bool is_replaced = found != 0 && found != file->identity;
        file->is_missing = is_replaced || disk_check_exists(disk, file->path) == ERR_NO_FILE;
        check->is_denied |= file->is_missing && is_creation_denied(disk, file);
    }
    check->lacks_lock = disk_check_exists(disk, member->config->lock_file) == ERR_NO_FILE;

    uint64_t identity = disk_identity(disk, member->config->raft_state_file);
    bool is_same_file = identity != 0 && identity == check->state_identity;
    check->log_id = is_same_file ? 0 : read_log_id(disk, member->config->raft_state_file);
    check->state_identity = identity;
}

/* ---- on the core thread ---- */

static void repair_deleted_file(struct member *member, const struct checked_file *file)
{
    char text[ERROR_TEXT_BYTES];
    disk_text_format(text, "file=%s cause=\"" WAL_MISSING_TEXT "\"", file->path);
    if (file->kind == CORRUPT_LOG) {
        wal_mark_missing(member->wal, file->number);
    } else if (file->kind == CORRUPT_SNAPSHOT) {
        repair_bad_snapshot(&member->repair, member->replog, file->number, text);
    } else {
        repair_bad_slot(&member->repair, member->replog, file->kind, 0, text);
    }
}

/* Saves the identity of a new Raft state file, or a start after a crash would take the directory for a copy, and not
   vote. While a file is missing, it may really be one. */
static void adopt_state_file(struct member *member, const struct file_check *check)
{
    if (member->failed || member->state.file_identity == check->state_identity) return;
    for (uint32_t i = 0; i < check->count; i++) {
        if (check->files[i].is_missing) return;
    }
    member->state.file_identity = check->state_identity;
    member_request_save(member);
}

static void file_check_done(struct disk_job *job)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    if (check->log_id == member->state.log_id) {
        adopt_state_file(member, check);
    } else if (check->log_id != 0) {
        member_fail(member, "the data directory was replaced while the node ran; start it again to use the new files");
    }

    /* A repair that fails would end the process, and with it the last chance of a backup. */
    if (check->is_denied) {
        logger_error(member->ports.logger,
                     "files of this node were deleted, and it lacks the space or the permission to create them",
                     "remedy=\"run `coracle backup FILE` now, before the node stops\"");
    }
    for (uint32_t i = 0; i < check->count && !member->failed && !check->is_denied; i++) {
        if (check->files[i].is_missing) repair_deleted_file(member, &check->files[i]);
    }

    struct disk_lock *lock;
    if (check->lacks_lock && disk_lock(member->ports.disk, member->config->lock_file, &lock) == ERR_OK) {
        disk_unlock(member->ports.disk, member->lock);
        member->lock = lock;
    }
    deleted_files_free(check);
}

/* Takes ownership of `path`. */
static void file_check_add(struct file_check *check, enum corrupt_file kind, uint64_t number, char *path)
{
    MEM_GROW(check->files, check->count, check->capacity);
    check->files[check->count++] = (struct checked_file){.kind = kind, .number = number, .path = path};
}

static void file_check_add_slots(struct file_check *check, enum corrupt_file kind, const struct slot_file *slots)
{
    if (slots->exists) file_check_add(check, kind, 0, mem_copy_string(slots->path));
}

void deleted_files_check(struct member *member)
{
    struct file_check *check = &member->file_check;
    timer_set(&member->timers.check_files, member_now(member) + DELETED_FILES_INTERVAL);
    if (check->count > 0) return;

    file_check_add_slots(check, CORRUPT_RAFT_STATE, state_file_slots(member->startup.state_file));
    struct wal_file spare = wal_ready_spare(member->wal);
    if (spare.number != 0) file_check_add(check, CORRUPT_LOG, spare.number, wal_segment_path(member->wal, spare));
    for (struct wal_segment_view view = {0}; wal_next_segment(member->wal, view.file.number, &view);) {
        file_check_add(check, CORRUPT_LOG, view.file.number, wal_segment_path(member->wal, view.file));
        check->files[check->count - 1].identity = view.identity;
    }
    file_check_add_slots(check, CORRUPT_LOG_METADATA, wal_metadata_file(member->wal));

    uint64_t epoch = snapshot_store_current(member->snapshots)->epoch;
    if (epoch != 0 && !snapshot_store_needs_replacement(member->snapshots)) {
        file_check_add(check, CORRUPT_SNAPSHOT, epoch, snapshot_store_current_path(member->snapshots));
        file_check_add_slots(check, CORRUPT_SNAPSHOT_METADATA, snapshot_store_metadata_file(member->snapshots));
    }

    check->state_identity = member->state.file_identity;
    check->job = (struct disk_job){.run = file_check_run, .done = file_check_done};
    disk_submit(member->ports.disk_queue, &check->job);
}

void deleted_files_free(struct file_check *check)
{
    for (uint32_t i = 0; i < check->count; i++) mem_free(check->files[i].path);
    mem_free(check->files);
    *check = (struct file_check){0};
}
