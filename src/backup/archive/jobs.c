#include "backup/archive/jobs.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "backup/storage/storage.h"
#include "base/mem.h"

/* The newest merge_file_count / UNMERGED_TAIL_DIVISOR change files stay unmerged, so that a standby archiver can still
   find the last file that it has read. */
#define UNMERGED_TAIL_DIVISOR 8u
/* A merge holds several copies of an object in memory. */
#define MERGED_BYTES_TARGET (8u << 20)
/* Limits for one run of the maintenance job, so that a backlog of merges or removals doesn't delay audits. */
#define MERGES_PER_RUN_MAX 32u
#define REMOVALS_PER_RUN_MAX 4096u
#define FAILED_REMOVALS_PER_RUN_MAX 16u

/* ---- taking a base backup ---- */

static uint64_t chain_time_ms(const struct archive_job *job)
{
    int64_t time_ms = (int64_t)job->port->read_clocks(job->port).monotonic_ms + job->clock_offset_ms;
    return time_ms > 0 ? (uint64_t)time_ms : 0;
}

static enum error fetch_snapshot(struct archive_job *job, struct scratch_file *snapshot)
{
    const struct change_header *head = &job->head;
    char *text = job->archive->text;
    job->backup = (struct base_backup){
        .chain = head->chain,
        .timeline = head->timeline,
        .cluster_id = head->position.cluster_id,
        .first_file = head->number + 1,
        .users = head->position.users,
        .started_at_ms = chain_time_ms(job),
    };
    enum error error = job->port->download_snapshot(job->port, head->position.cluster_id, snapshot, text);
    job->backup.finished_ms = chain_time_ms(job);
    if (error != ERR_OK) return error;

    bool lacks_users;
    if ((error = base_backup_inspect(snapshot, &job->backup, &lacks_users, text)) != ERR_OK) return error;
    if (lacks_users) {
        logger_warn(job->logger, "the base backup has no users and roles",
                    "remedy=\"grant the root role to the archiver's user\"");
    }
    return job->backup.revision < head->position.revision
               ? error_format(text, ERR_NOT_READY, "the node's snapshot is older than the archive's newest change file")
               : ERR_OK;
}

/* Pins and scans the target. Returns ERR_PRECONDITION unless the archive there includes job->head, the newest change
   file that the archiver knew when the job started. */
static enum error scan_own_archive(struct archive_job *job)
{
    struct archive *archive = job->archive;
    enum error error = target_pin(archive->target, archive->text);
    if (error == ERR_OK) error = archive_scan(archive);
    if (error != ERR_OK && error != ERR_CORRUPT_FILE) return error;

    bool is_own = error == ERR_OK && archive->identity.archive_id == job->identity.archive_id &&
                  archive->newest.number >= job->head.number;
    if (is_own && !catalog_is_obsolete(&archive->catalog, archive_object_of(OBJECT_CHANGES, job->head.number))) {
        error = archive_read(archive, job->head.number, NULL);
        if (error != ERR_OK && error != ERR_CORRUPT_FILE) return error;
        /* If the file is corrupt, assume that the archive is the expected one. The scrub will report the corruption. */
        is_own =
            error != ERR_OK || memcmp(archive->file.head.checksum, job->head.checksum, ARCHIVE_CHECKSUM_BYTES) == 0;
    }
    return is_own
               ? ERR_OK
               : error_format(archive->text, ERR_PRECONDITION, "the archive in the target was replaced or rolled back");
}

void archive_job_discard_backup(struct archive_job *job)
{
    if (job->stage == BACKUP_STAGE_DOWNLOADED) scratch_file_close(&job->snapshot);
    job->stage = BACKUP_STAGE_NONE;
}

static enum error stage_snapshot(struct archive_job *job)
{
    char *text = job->archive->text;
    enum error error = scratch_file_open(&job->snapshot, text);
    if (error != ERR_OK) return error;

    job->snapshot.writer.bypasses_cache = true;
    error = fetch_snapshot(job, &job->snapshot);
    if (error == ERR_OK) error = base_backup_compress(&job->snapshot, job->identity.archive_id, &job->backup, text);
    if (error == ERR_OK) {
        job->stage = BACKUP_STAGE_DOWNLOADED;
    } else {
        scratch_file_close(&job->snapshot);
    }
    return error;
}

static enum error store_snapshot(struct archive_job *job)
{
    enum error error = scan_own_archive(job);
    archive_drop_cache(job->archive);
    if (error != ERR_OK) return error;

    if (job->stage == BACKUP_STAGE_DOWNLOADED) {
        if ((error = base_backup_upload(job->archive, &job->snapshot, &job->backup)) != ERR_OK) return error;
        scratch_file_close(&job->snapshot);
        job->stage = BACKUP_STAGE_UPLOADED;
    }
    return base_backup_confirm_upload(job->archive, &job->backup);
}

/* Returns true if a later run may continue this base backup after the target has returned `error`. */
static bool may_resume_backup(const struct archive_job *job, enum error error)
{
    if (error == ERR_PRECONDITION || error == ERR_CORRUPT_FILE) return false;

    /* If others have eaten into the reserve of the scratch disk, give the space back. */
    char ignored[ERROR_TEXT_BYTES];
    return job->stage == BACKUP_STAGE_UPLOADED || space_writer_check(&job->snapshot.writer, ignored) == ERR_OK;
}

static enum error create_base_backup(struct archive_job *job)
{
    enum error error = job->stage == BACKUP_STAGE_NONE ? stage_snapshot(job) : ERR_OK;
    if (error != ERR_OK) return error;

    error = store_snapshot(job);
    if (error == ERR_OK || !may_resume_backup(job, error)) archive_job_discard_backup(job);
    return error;
}

/* ---- audit and scrub ---- */

static bool is_backup_listed(const struct archive *archive, const struct base_backup *backup)
{
    for (size_t i = archive_listed_from(archive, OBJECT_BASE_BACKUP, backup->first_file); i < archive->listing_count;
         i++) {
        const struct listed_object *listed = &archive->listing[i];
        if (listed->object.kind != OBJECT_BASE_BACKUP || listed->object.first != backup->first_file) break;
        if (listed->object.backup_id == backup->id) return listed->size_bytes == backup->size_bytes;
    }
    return false;
}

/* Counts the missing change files from `first` to `last`, up to a limit. */
static uint64_t count_unlisted(const struct archive *archive, uint64_t first, uint64_t last)
{
    uint64_t count = 0;
    for (uint64_t number = first; number <= last && count < ARCHIVE_CORRUPT_FILES_MAX; number++) {
        const struct listed_object *listed = archive_locate(archive, number);
        count += listed == NULL || listed->size_bytes == 0;
        if (listed != NULL) number = listed->object.last;
    }
    return count;
}

static enum error scrub_newest(struct archive_job *job, const struct base_backup *backup, uint64_t last)
{
    struct archive *archive = job->archive;
    uint8_t previous[ARCHIVE_CHECKSUM_BYTES];
    enum error error = base_backup_verify(archive, backup);
    archive->read_ahead_to = last;
    for (uint64_t number = backup->first_file; number <= last && error == ERR_OK; number++) {
        error = archive_read(archive, number, number > backup->first_file ? previous : NULL);
        if (error != ERR_OK) break;
        memcpy(previous, archive->file.head.checksum, sizeof previous);
        if (archive->file.head.chain != backup->chain) break;
    }
    job->maintenance.scrub_bytes = archive->read_bytes;
    job->maintenance.scrub_object_count = archive->read_count;
    return error;
}

static enum error audit_archive(struct archive_job *job)
{
    struct archive *archive = job->archive;
    enum error error = scan_own_archive(job);
    /* If the last file is corrupt or the archive-id object is lost, the job normally stops, so that the archiver
       repairs the archive first. But repairs need free space, so a job that is freeing space continues. */
    bool is_unexpected = error == ERR_OK && job->maintenance.is_writer && !job->maintenance.frees_space &&
                         (archive->last_number != archive->newest.number || archive_lacks_id_marker(archive));
    if (error == ERR_PRECONDITION || is_unexpected) {
        job->maintenance.audit = AUDIT_OTHER_STATE;
        return ERR_OK;
    }
    if (error != ERR_OK) return error;

    job->maintenance.object_count = archive->listing_count;
    job->maintenance.size_bytes = 0;
    for (size_t i = 0; i < archive->listing_count; i++) job->maintenance.size_bytes += archive->listing[i].size_bytes;

    const struct base_backup *backup = catalog_newest(&job->catalog);
    uint64_t last = job->head.number;
    if (backup == NULL || (!job->maintenance.scrubs && is_backup_listed(archive, backup) &&
                           count_unlisted(archive, backup->first_file, last) == 0)) {
        job->maintenance.audit = AUDIT_LISTED;
        return ERR_OK;
    }
    error = scrub_newest(job, backup, last);
    if (error != ERR_CORRUPT_FILE) {
        job->maintenance.audit = error == ERR_OK ? AUDIT_INTACT : AUDIT_UNREADABLE;
        return error;
    }
    if (!archive_has_expired(archive)) job->maintenance.audit = AUDIT_BROKEN;
    return ERR_OK;
}

/* Counts the missing objects that precede the newest base backup. An object counts only if both `expected` and the
   freshly scanned catalog retain it, since expired objects are removed on purpose. */
static uint64_t count_missing(const struct archive *archive, const struct catalog *expected)
{
    uint64_t count = 0;
    for (size_t i = 0; i + 1 < archive->catalog.count; i++) {
        const struct base_backup *backup = &archive->catalog.backups[i];
        const struct base_backup *own = catalog_find(expected, backup->first_file);
        if (own == NULL) continue;
        count += !is_backup_listed(archive, backup);
        if (backup->kept_from != 0 && own->kept_from != 0)
            count += count_unlisted(archive, backup->first_file, backup->kept_to);
    }
    return count;
}

/* ---- expire and sweep ---- */

static bool is_known_corrupt(const struct archive_job *job, const struct base_backup *backup)
{
    for (uint32_t i = 0; i < MIN(job->maintenance.corrupt_backup_count, JOB_CORRUPT_BACKUPS_MAX); i++) {
        if (job->maintenance.corrupt_backups[i] == backup->first_file) return true;
    }
    return false;
}

static enum error find_verified_boundary(struct archive_job *job)
{
    /* Change files that precede the base backup job->maintenance.boundary are allowed to expire. An earlier run of this
       job verified that backup. That might be long ago, if no change file could be written since then. So check that
       the backup still exists. */
    const struct base_backup *backup = catalog_find(&job->catalog, job->maintenance.boundary);
    if (backup != NULL && !is_backup_listed(job->archive, backup)) job->maintenance.boundary = 0;

    for (uint64_t below = UINT64_MAX;; below = backup->first_file) {
        backup = retention_boundary(&job->options->retention, &job->catalog, job->maintenance.uptime_ms, below);
        if (backup == NULL || backup->first_file <= job->maintenance.boundary) return ERR_OK;
        if (is_known_corrupt(job, backup)) continue;

        enum error error = base_backup_verify(job->archive, backup);
        if (error == ERR_OK) job->maintenance.boundary = backup->first_file;
        if (error != ERR_CORRUPT_FILE) return error;
        logger_warn(job->logger, "a base backup is corrupt, so an older one is kept", "reason=\"%s\"",
                    job->archive->text);
        job->maintenance.corrupt_backups[job->maintenance.corrupt_backup_count++ % JOB_CORRUPT_BACKUPS_MAX] =
            backup->first_file;
    }
}

static bool can_attempt_removal(const struct archive_job *job)
{
    return job->maintenance.removal.failed_count < FAILED_REMOVALS_PER_RUN_MAX;
}

/* Removes an object. A failure is reported only at the end of the job, so that one locked object doesn't block the
   expiry or merging of others. */
static bool remove_object(struct archive_job *job, struct archive_object object)
{
    char name[TARGET_NAME_BYTES], text[ERROR_TEXT_BYTES];
    enum error error = target_remove(job->archive->target, archive_object_name(object, name), text);
    if (error == ERR_OK) return true;

    if (job->maintenance.removal.failed_count++ == 0) {
        job->maintenance.removal.error = error;
        snprintf(job->maintenance.removal.text, ERROR_TEXT_BYTES, "%s", text);
    }
    /* After a network error, attempt no more removals in this run of the job, since each one could wait for a
       timeout. */
    if (error == ERR_NETWORK) job->maintenance.removal.failed_count = FAILED_REMOVALS_PER_RUN_MAX;
    return false;
}

static bool is_object_obsolete(const struct archive_job *job, struct archive_object object)
{
    const struct archive_marker *identity = &job->identity;
    if (object.kind == OBJECT_END) return object.first < job->archive->end_marker;
    if (object.kind != OBJECT_BASE_BACKUP) return catalog_is_obsolete(&job->catalog, object);

    bool may_be_own = identity->archive_id == 0 || identity->has_0_4_files ||
                      archive_owns_backup_id(identity->archive_id, object.backup_id);
    const struct base_backup *listed = catalog_find(&job->catalog, object.first);
    bool is_abandoned =
        object.first < job->maintenance.first_pending_backup && (listed == NULL || listed->id != object.backup_id);
    return may_be_own && (is_abandoned || catalog_is_obsolete(&job->catalog, object));
}

static void sweep_obsolete(struct archive_job *job)
{
    struct archive *archive = job->archive;
    struct archive_object *last_failed = &job->maintenance.last_failed_removal;
    size_t start = archive_listed_from(archive, last_failed->kind, last_failed->first + 1);
    uint64_t removed_count = 0;
    for (size_t i = 0; i < archive->listing_count && can_attempt_removal(job); i++) {
        const struct listed_object *listed = &archive->listing[(start + i) % archive->listing_count];
        if (!is_object_obsolete(job, listed->object)) continue;
        if (removed_count == REMOVALS_PER_RUN_MAX) {
            job->maintenance.has_more_work = true;
            break;
        }
        if (!remove_object(job, listed->object)) {
            *last_failed = listed->object;
            continue;
        }
        job->maintenance.size_bytes -= MIN(listed->size_bytes, job->maintenance.size_bytes);
        removed_count += listed->object.kind != OBJECT_END;
    }
    if (removed_count > 0) logger_info(job->logger, "removed expired files", "count=%" PRIu64, removed_count);
}

/* ---- merge ---- */

/* Verifies a merged object, and then removes the individual files that it replaces. */
static enum error remove_merged_singles(struct archive_job *job, struct archive_object merged)
{
    struct archive *archive = job->archive;
    enum error error = archive_read_object(archive, merged);
    if (error == ERR_CORRUPT_FILE) {
        logger_warn(job->logger, "a merged file is corrupt, so the original change files are kept", "reason=\"%s\"",
                    archive->text);
        return ERR_OK;
    }
    for (size_t i = archive_listed_from(archive, OBJECT_CHANGES, merged.first);
         error == ERR_OK && i < archive->listing_count && can_attempt_removal(job); i++) {
        struct archive_object single = archive->listing[i].object;
        if (single.kind != OBJECT_CHANGES || single.first > merged.last) break;
        remove_object(job, single);
    }
    return error;
}

/* Appends consecutive intact change files, starting at merged->first, to `content`. Sets merged->last, which is less
   than merged->first if there is no such file. */
static enum error collect_singles(struct archive_job *job, uint64_t last, struct archive_object *merged,
                                  struct buffer *content)
{
    struct archive *archive = job->archive;
    uint8_t previous[ARCHIVE_CHECKSUM_BYTES];
    archive->read_ahead_to = last;
    for (merged->last = merged->first - 1; merged->last < last; merged->last++) {
        const struct listed_object *listed = archive_locate(archive, merged->last + 1);
        if (listed == NULL || listed->object.kind != OBJECT_CHANGES) break;

        enum error error = archive_read(archive, merged->last + 1, content->size > 0 ? previous : NULL);
        if (error != ERR_OK) return error == ERR_CORRUPT_FILE ? ERR_OK : error;
        if (content->size > 0 && content->size + archive->file.all.size > MERGED_BYTES_TARGET) break;
        change_file_append(&archive->file, content);
        memcpy(previous, archive->file.head.checksum, sizeof previous);
    }
    return ERR_OK;
}

/* Returns ERR_EXISTS if another archiver has merged any of the files in `merged` in the meantime. The caller must then
   abandon its merge: a paused archiver may have recreated one of the original files with stale content (see
   archive_locate). */
static enum error check_not_merged(struct archive *archive, struct archive_object merged)
{
    struct target_listing listing;
    char after[TARGET_NAME_BYTES];
    uint64_t lowest = merged.first - MIN(merged.first, ARCHIVE_MERGED_FILES_MAX);
    archive_object_name(archive_object_of(OBJECT_MERGED, lowest), after);
    enum error error = target_list(archive->target, ARCHIVE_MERGED_PREFIX, after, &listing, archive->text);
    for (size_t i = 0; i < listing.count; i++) {
        struct archive_object other = archive_object_parse(listing.files[i].name);
        if (other.first <= merged.last && other.last >= merged.first) error = ERR_EXISTS;
    }
    mem_free(listing.files);
    return error;
}

/* Merges change files from `first` up to at most `last`. Sets *next to the file at which merging continues. */
static enum error merge_file_range(struct archive_job *job, uint64_t first, uint64_t last, uint64_t *next)
{
    struct archive *archive = job->archive;
    struct archive_object merged = {.kind = OBJECT_MERGED, .first = first};
    struct buffer content = {0}, pack = {0};
    char name[TARGET_NAME_BYTES];
    enum error error = collect_singles(job, last, &merged, &content);
    *next = MAX(merged.last, first) + 1;
    if (error == ERR_OK && content.size > 0) {
        change_pack_encode(buffer_bytes(&content), &pack);
        buffer_free(&content);
        error = check_not_merged(archive, merged);
        archive_object_name(merged, name);
        if (error == ERR_OK) error = target_create(archive->target, name, buffer_bytes(&pack), archive->text);
        buffer_free(&pack);
        if (error == ERR_OK) error = remove_merged_singles(job, merged);
    }
    buffer_free(&content);
    return error == ERR_EXISTS ? ERR_OK : error;
}

static enum error merge_changes(struct archive_job *job)
{
    struct archive *archive = job->archive;
    uint64_t file_count = job->options->merge_file_count, tail = 1 + file_count / UNMERGED_TAIL_DIVISOR;
    enum error error = ERR_OK;
    uint32_t merge_count = 0;
    for (uint64_t next = 1; error == ERR_OK;) {
        size_t i = archive_listed_from(archive, OBJECT_CHANGES, catalog_next_kept(&job->catalog, next));
        if (i == archive->listing_count || archive->listing[i].object.kind != OBJECT_CHANGES) break;
        uint64_t first = archive->listing[i].object.first;
        next = first + 1;
        if (catalog_next_kept(&job->catalog, first) != first) continue;

        /* If a merged object already contains this file, an earlier run was interrupted before it removed the
           originals. */
        struct archive_object located = archive_locate(archive, first)->object;
        if (located.kind == OBJECT_MERGED && located.last < job->head.number) {
            next = located.last + 1;
            if (can_attempt_removal(job)) error = remove_merged_singles(job, located);
        } else if (first + file_count + tail > job->head.number + 1) {
            break;
        } else if (merge_count++ == MERGES_PER_RUN_MAX) {
            job->maintenance.has_more_work = true;
            break;
        } else {
            error = merge_file_range(job, first, first + file_count - 1, &next);
        }
    }
    return error;
}

static enum error maintain_archive(struct archive_job *job)
{
    job->maintenance.audit = AUDIT_INCONCLUSIVE;
    job->maintenance.has_more_work = false;
    enum error error = audit_archive(job);
    bool is_good = job->maintenance.audit == AUDIT_LISTED || job->maintenance.audit == AUDIT_INTACT;
    if (!is_good || !job->maintenance.is_writer) return error;

    /* If the boundary can't be read, as in cold storage, nothing more expires. The other phases don't depend on it. */
    char boundary_text[ERROR_TEXT_BYTES];
    enum error boundary_error = find_verified_boundary(job);
    if (boundary_error == ERR_NETWORK) return boundary_error;
    snprintf(boundary_text, sizeof boundary_text, "%s", job->archive->text);

    if (job->maintenance.frees_space) {
        retention_apply(&job->options->retention, job->maintenance.uptime_ms, job->maintenance.boundary, &job->catalog);
    }
    job->maintenance.missing_count = count_missing(job->archive, &job->catalog);
    job->maintenance.removal.failed_count = 0;
    sweep_obsolete(job);
    if (!job->maintenance.frees_space && (error = merge_changes(job)) != ERR_OK) return error;

    if (boundary_error != ERR_OK) return error_format(job->archive->text, boundary_error, "%s", boundary_text);
    if (job->maintenance.removal.failed_count == 0) return ERR_OK;
    return error_format(job->archive->text, job->maintenance.removal.error, "%s", job->maintenance.removal.text);
}

void archive_job_run(struct archive_job *job)
{
    job->error = job->kind == JOB_BASE_BACKUP ? create_base_backup(job) : maintain_archive(job);
    target_unpin(job->archive->target);
    archive_drop_cache(job->archive);
    job->is_done = true;
}
