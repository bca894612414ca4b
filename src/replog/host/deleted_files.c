/*
 * deleted_files.c - notices that files of a running member were deleted, while memory still has their content.
 *
 * A disk job opens each file that a start would need, every DELETED_FILES_INTERVAL, when the WAL misses a file, and when
 * the member stops. A segment also counts as missing if it was truncated, or if a copy has taken its name while appends
 * go to the open file.
 *
 * While a file is missing, the member acknowledges nothing ('Missing files' in raft/raft.h), and leaves its log and its
 * snapshots alone. It doesn't write them again: whoever deletes files may still be at work, and the disk may be full. It
 * keeps serving reads, so that the operator can make a backup. It still saves its Raft state if that file exists, since
 * no peer that has restarted could connect otherwise. Before the check, a missing file stalls the WAL and aborts a
 * snapshot. For any other write, it is a disk failure.
 *
 * One mistake can hit all members at once, so the check must not stop them needlessly:
 *
 * - Only evidence counts. An error such as EIO or EMFILE says nothing about a file, and changes nothing.
 * - The member continues by itself once all files are back, as after a directory was moved away and back.
 * - A cleanup job deletes the oldest files first. If the snapshot covers them, the member drops them from its log.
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

/* The first file is the Raft state. */
static struct needed_files needed_files_list(const struct member *member)
{
    struct needed_files files = {0};
    needed_files_add(&files, mem_copy_string(member->config->raft_state_file));

    needed_files_add_slots(&files, wal_metadata_file(member->wal));
    for (struct wal_segment_view view = {0}; wal_next_segment(member->wal, view.file.number, &view);) {
        struct needed_file *segment = needed_files_add(&files, wal_segment_path(member->wal, view.file));
        segment->identity = view.identity;
        segment->size_bytes = view.size_bytes;
        segment->is_covered = view.next_index != 0 && view.next_index <= member_covered_index(member) + 1;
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

static enum file_presence needed_file_find(struct disk *disk, const struct needed_file *needed)
{
    uint64_t identity = needed->identity != 0 ? disk_identity(disk, needed->path) : 0;
    if (identity != 0 && identity != needed->identity) return FILE_MISSING;

    struct disk_file *file;
    enum error error = disk_open(disk, needed->path, DISK_READ, &file);
    if (error != ERR_OK) return error == ERR_NO_FILE ? FILE_MISSING : FILE_UNKNOWN;
    uint64_t size_bytes;
    error = disk_size(disk, file, &size_bytes);
    disk_close(disk, file);

    if (error == ERR_OK && size_bytes < needed->size_bytes) return FILE_MISSING;
    return error == ERR_OK && identity == needed->identity ? FILE_PRESENT : FILE_UNKNOWN;
}

static void file_check_run(struct disk_job *job, struct disk *disk)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    for (uint32_t i = 0; i < check->files.count; i++)
        check->files.items[i].presence = needed_file_find(disk, &check->files.items[i]);
    check->lacks_lock = disk_check_exists(disk, member->config->lock_file) == ERR_NO_FILE;

    uint64_t identity = disk_identity(disk, member->config->raft_state_file);
    bool is_same_file = identity != 0 && identity == check->state_identity;
    check->log_id = is_same_file ? 0 : read_log_id(disk, member->config->raft_state_file);
}

/* ---- on the core thread ---- */

/* Returns the path of a file with this presence, or NULL. Ignores files that were retired since the check began. */
static const char *find_checked_file(const struct member *member, enum file_presence presence)
{
    const struct needed_files *checked = &member->file_check.files;
    struct needed_files needed = needed_files_list(member);
    const char *path = NULL;
    for (uint32_t i = 0; i < checked->count && path == NULL; i++) {
        const struct needed_file *file = &checked->items[i];
        if (file->presence == presence && needed_files_contain(&needed, file->path)) path = file->path;
    }
    needed_files_free(&needed);
    return path;
}

/* Returns true if some segments are missing that only lagging peers need, and all other files are there. */
static bool lacks_only_covered_segments(const struct member *member)
{
    const struct needed_files *checked = &member->file_check.files;
    for (uint32_t i = 0; i < checked->count; i++) {
        if (checked->items[i].presence != FILE_PRESENT && !checked->items[i].is_covered) return false;
    }
    return !snapshot_store_needs_replacement(member->snapshots) && find_checked_file(member, FILE_MISSING) != NULL;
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

static void set_lacks_files(struct member *member, bool lacks_files)
{
    wal_set_paused(member->wal, lacks_files);
    if (lacks_files == member->stats.lacks_files) return;
    member->stats.lacks_files = lacks_files;
    if (lacks_files) snapshot_store_abort_create(member->snapshots);
    member_step(member, &(struct replog_event){REPLOG_RAFT, .raft = {RAFT_FILES_CHECKED, .lacks_files = lacks_files}});
}

static void judge_checked_files(struct member *member)
{
    if (lacks_only_covered_segments(member)) {
        logger_info(member->ports.logger, "an old WAL segment was deleted; the snapshot has its entries", "file=%s",
                    find_checked_file(member, FILE_MISSING));
        member_remove_log(member, 0);
    }

    const char *missing = find_checked_file(member, FILE_MISSING);
    if (missing != NULL) report_missing_file(member, missing);
    if (member->failed || (missing == NULL && find_checked_file(member, FILE_UNKNOWN) != NULL)) return;

    enum file_presence state_file = member->file_check.files.items[0].presence;
    if (state_file != FILE_UNKNOWN) member->lacks_state_file = state_file == FILE_MISSING;
    set_lacks_files(member, missing != NULL);
}

static void file_check_done(struct disk_job *job)
{
    struct member *member = CONTAINER_OF(job, struct member, file_check.job);
    struct file_check *check = &member->file_check;
    if (check->log_id != 0 && check->log_id != member->state.log_id)
        member_fail(member, "the data directory was replaced while the node ran; start it again to use the new files");

    if (!member->failed) judge_checked_files(member);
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
