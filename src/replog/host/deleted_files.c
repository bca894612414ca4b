/*
 * deleted_files.c - reports that files of a running member were deleted, while memory still has their content.
 *
 * A disk job opens each file that a start would need, every DELETED_FILES_INTERVAL and when the member stops. A segment
 * also counts as missing if it was truncated, or if a copy has taken its name while appends go to the open file.
 *
 * The member doesn't write its log again: whoever deletes files may still be at work, and the disk may be full. It
 * keeps serving, so that the operator can make a backup. A later write that needs a missing file is a disk failure.
 *
 * The directory may also have been moved away to restore a backup in its place. If it has the Raft state of another
 * log, the member exits, so that it doesn't overwrite those files.
 */
#include "base/mem.h"
#include "replog/host/member_internal.h"

/* ---- the files that a start needs ---- */

/* Takes ownership of `path`. */
static struct needed_file *needed_files_add(struct needed_files *files, char *path)
{
    MEM_GROW(files->items, files->count, files->capacity);
    files->items[files->count] = (struct needed_file){.path = path};
    return &files->items[files->count++];
}

static void needed_files_add_slots(struct needed_files *files, const struct slot_file *slots)
{
    if (slots->exists) needed_files_add(files, mem_copy_string(slots->path));
}

static struct needed_files needed_files_list(const struct member *member)
{
    struct needed_files files = {0};
    needed_files_add_slots(&files, state_file_slots(member->startup.state_file));

    needed_files_add_slots(&files, wal_metadata_file(member->wal));
    for (struct wal_segment_view view = {0}; wal_next_segment(member->wal, view.file.number, &view);) {
        struct needed_file *segment = needed_files_add(&files, wal_segment_path(member->wal, view.file));
        segment->identity = view.identity;
        segment->size_bytes = view.size_bytes;
    }

    if (snapshot_store_current(member->snapshots)->epoch != 0 && !snapshot_store_needs_replacement(member->snapshots)) {
        needed_files_add(&files, snapshot_store_current_path(member->snapshots));
        needed_files_add_slots(&files, snapshot_store_metadata_file(member->snapshots));
    }
    return files;
}

static bool needed_files_contain(const struct needed_files *files, const char *path)
{
    for (uint32_t i = 0; i < files->count; i++) {
        if (strcmp(files->items[i].path, path) == 0) return true;
    }
    return false;
}

void needed_files_free(struct needed_files *files)
{
    for (uint32_t i = 0; i < files->count; i++) mem_free(files->items[i].path);
    mem_free(files->items);
    *files = (struct needed_files){0};
}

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

static bool needed_file_is_missing(struct disk *disk, const struct needed_file *needed)
{
    uint64_t identity = needed->identity != 0 ? disk_identity(disk, needed->path) : 0;
    if (identity != 0 && identity != needed->identity) return true;

    struct disk_file *file;
    enum error error = disk_open(disk, needed->path, DISK_READ, &file);
    if (error != ERR_OK) return error == ERR_NO_FILE;
    uint64_t size_bytes;
    bool is_truncated = disk_size(disk, file, &size_bytes) == ERR_OK && size_bytes < needed->size_bytes;
    disk_close(disk, file);
    return is_truncated;
}

static void file_check_run(struct disk_job *job, struct disk *disk)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    for (uint32_t i = 0; i < check->files.count; i++)
        check->files.items[i].is_missing = needed_file_is_missing(disk, &check->files.items[i]);
    check->lacks_lock = disk_check_exists(disk, member->config->lock_file) == ERR_NO_FILE;

    uint64_t identity = disk_identity(disk, member->config->raft_state_file);
    bool is_same_file = identity != 0 && identity == check->state_identity;
    check->log_id = is_same_file ? 0 : read_log_id(disk, member->config->raft_state_file);
}

/* ---- on the core thread ---- */

/* Returns the path of a missing file, or NULL. Ignores files that the member has retired since the check began. */
static const char *find_missing_file(const struct member *member, const struct needed_files *checked)
{
    struct needed_files needed = needed_files_list(member);
    const char *path = NULL;
    for (uint32_t i = 0; i < checked->count && path == NULL; i++) {
        const struct needed_file *file = &checked->items[i];
        if (file->is_missing && needed_files_contain(&needed, file->path)) path = file->path;
    }
    needed_files_free(&needed);
    return path;
}

static void report_missing_file(struct member *member, const char *path)
{
    if (member->closing) {
        /* Don't record a clean stop. It would tell the next start that a copy of the files is complete. */
        char text[ERROR_TEXT_BYTES];
        disk_text_format(text, "%s was deleted or replaced; the next start may need the other members, or a backup",
                         path);
        member_fail(member, text);
    } else if (!member->stats.lacks_files) {
        logger_error(member->ports.logger, "files of this node were deleted or replaced",
                     "file=%s remedy=\"keep this node running until you have a backup; see 'Files were deleted' in "
                     "docs/guides/troubleshooting.md\"",
                     path);
    }
}

static void file_check_done(struct disk_job *job)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    if (check->log_id != 0 && check->log_id != member->state.log_id)
        member_fail(member, "the data directory was replaced while the node ran; start it again to use the new files");

    const char *missing = member->failed ? NULL : find_missing_file(member, &check->files);
    if (missing != NULL) report_missing_file(member, missing);
    member->stats.lacks_files = missing != NULL;
    needed_files_free(&check->files);

    /* Without the lock file, a second process could start in this directory. */
    struct disk_lock *lock;
    if (check->lacks_lock && disk_lock(member->ports.disk, member->config->lock_file, &lock) == ERR_OK) {
        disk_unlock(member->ports.disk, member->lock);
        member->lock = lock;
    }
}

void deleted_files_check(struct member *member)
{
    struct file_check *check = &member->file_check;
    timer_set(&member->timers.check_files, member_now(member) + DELETED_FILES_INTERVAL);
    if (check->files.count > 0) return;

    *check = (struct file_check){.job = {.run = file_check_run, .done = file_check_done},
                                 .files = needed_files_list(member),
                                 .state_identity = member->state.file_identity};
    disk_submit(member->ports.disk_queue, &check->job);
}
