#define _GNU_SOURCE 1
#include "backup/archive/archive.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <nettle/sha2.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive/keep.h"
#include "backup/moment.h"
#include "backup/restore/snapshot_file.h"
#include "base/mem.h"

bool archive_is_at(const char *place)
{
    bool found = strncmp(place, "s3://", 5) == 0;
    DIR *directory = opendir(place);
    if (directory == NULL) return found;
    for (const struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
        found = archive_name_number(ARCHIVE_CHANGES, entry->d_name) != 0 ||
                archive_name_number(ARCHIVE_END, entry->d_name) != 0;
    }
    closedir(directory);
    return found;
}

struct archive *archive_open(const char *place, const struct target_options *options,
                             char text[static ERROR_TEXT_BYTES])
{
    struct archive *archive = mem_alloc_zero(sizeof *archive);
    archive->place = place;
    if (target_open(place, options, &archive->target, text) == ERR_OK) return archive;
    mem_free(archive);
    return NULL;
}

struct archive *archive_open_to_read(const char *place, const char *key_file, const struct observer *observer,
                                     char text[static ERROR_TEXT_BYTES])
{
    struct archive *archive = archive_open(place, &(struct target_options){.key_file = key_file}, text);
    if (archive == NULL) return NULL;
    archive->observer = observer;
    if (archive_find_newest(archive) != ERR_OK) {
        snprintf(text, ERROR_TEXT_BYTES, "%s", archive->text);
    } else if (archive->last_number == 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%.200s has no archive; `coracle archive %.200s` makes one", place, place);
    } else {
        return archive;
    }
    archive_close(archive);
    return NULL;
}

void archive_close(struct archive *archive)
{
    if (archive == NULL) return;
    target_close(archive->target);
    buffer_free(&archive->content);
    mem_free(archive);
}

static enum error damaged(struct archive *archive, const char *name, const char *what)
{
    snprintf(archive->text, sizeof archive->text, "%.200s/%s: %.200s", archive->place, name, what);
    return ERR_DAMAGED;
}

static enum error missing(struct archive *archive, const char *name)
{
    snprintf(archive->missing, sizeof archive->missing, "%s", name);
    return damaged(archive, name, "it is missing");
}

enum error archive_read(struct archive *archive, uint64_t number, const uint8_t *previous)
{
    static const uint8_t unknown[ARCHIVE_CHECKSUM_BYTES];
    char name[TARGET_NAME_BYTES];
    archive_name(ARCHIVE_CHANGES, number, name);
    buffer_clear(&archive->content);
    archive->missing[0] = '\0';
    enum error error = target_read(archive->target, name, CHANGE_FILE_BYTES_MAX, &archive->content, archive->text);
    if (error != ERR_OK) return error == ERR_NO_FILE ? missing(archive, name) : error;
    const struct change_head *head = &archive->head;
    const char *problem = change_file_decode(buffer_bytes(&archive->content), &archive->head, &archive->records);
    if (problem == NULL && head->number != number) problem = "it was replaced by another file of an archive";
    if (problem == NULL && previous != NULL && memcmp(head->previous, previous, ARCHIVE_CHECKSUM_BYTES) != 0 &&
        memcmp(head->previous, unknown, sizeof unknown) != 0) {
        problem = "it doesn't follow the file before it, so one of them was replaced";
    }
    if (problem == NULL) return ERR_OK;
    damaged(archive, name, problem);
    return problem == change_file_unknown ? ERR_BAD_VERSION : ERR_DAMAGED;
}

/* Reads the newest whole file among those whose numbers are above `after`. */
static enum error find_newest_after(struct archive *archive, uint64_t after)
{
    struct target_listing listing;
    char name[TARGET_NAME_BYTES];
    enum error error = target_list(archive->target, ARCHIVE_CHANGES, archive_name(ARCHIVE_CHANGES, after, name),
                                   &listing, archive->text);
    for (size_t i = listing.count; i > 0 && error == ERR_OK && archive->newest.number == 0; i--) {
        uint64_t number = archive_name_number(ARCHIVE_CHANGES, listing.files[i - 1].name);
        if (number == 0) continue;
        if (number > archive->last_number) archive->last_number = number;
        error = archive_read(archive, number, NULL);
        if (error == ERR_OK) archive->newest = archive->head;
        if (error == ERR_DAMAGED) error = ERR_OK;
    }
    mem_free(listing.files);
    return error;
}

enum error archive_find_newest(struct archive *archive)
{
    /* An archive may have a million files. The end mark saves listing them. */
    struct target_listing marks;
    archive->last_number = 0;
    memset(&archive->newest, 0, sizeof archive->newest);
    enum error error = target_list(archive->target, ARCHIVE_END, "", &marks, archive->text);
    for (size_t i = 0; i < marks.count; i++) {
        uint64_t number = archive_name_number(ARCHIVE_END, marks.files[i].name);
        if (number > archive->last_number) archive->last_number = number;
    }
    mem_free(marks.files);
    uint64_t after = archive->last_number > 0 ? archive->last_number - 1 : 0;
    if (error == ERR_OK) error = find_newest_after(archive, after);
    if (error == ERR_OK && archive->newest.number == 0 && after > 0) error = find_newest_after(archive, 0);
    if (error != ERR_OK || archive->newest.number != 0 || archive->last_number == 0) return error;
    char name[TARGET_NAME_BYTES];
    return damaged(archive, archive_name(ARCHIVE_CHANGES, archive->last_number, name),
                   "neither this nor any older file of changes is whole. A file copy-… can be restored as a backup; "
                   "give the archiver another target");
}

bool archive_has_expired(const struct archive *archive)
{
    if (archive->missing[0] == '\0') return false;
    struct archive *now = mem_alloc_zero(sizeof *now);
    now->place = archive->place;
    now->target = archive->target;
    bool has_expired = archive_find_newest(now) == ERR_OK && keep_is_obsolete(&now->newest, archive->missing);
    buffer_free(&now->content);
    mem_free(now);
    return has_expired;
}

/* ---- full copies ---- */

enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES])
{
    char name[4096];
    const char *directory = getenv("TMPDIR");
    if (directory == NULL || directory[0] == '\0') directory = "/var/tmp";
    snprintf(name, sizeof name, "%s/coracle-copy-XXXXXX", directory);
    file->fd = mkostemp(name, O_CLOEXEC);
    if (file->fd < 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%.300s: %s; set TMPDIR to a directory with room for a full copy", directory,
                 strerror(errno));
        return ERR_IO;
    }
    unlink(name);
    snprintf(file->path, sizeof file->path, "/proc/self/fd/%d", file->fd);
    if (access(file->path, R_OK | W_OK) == 0) return ERR_OK;
    snprintf(text, ERROR_TEXT_BYTES, "%s: %s; full copies need /proc, so mount it", file->path, strerror(errno));
    close(file->fd);
    return ERR_IO;
}

bool scratch_file_sum_up(const struct scratch_file *file, struct archive_copy *out)
{
    struct sha256_ctx sha;
    uint8_t slice[32 * 1024];
    ssize_t got;
    sha256_init(&sha);
    for (out->size_bytes = 0; (got = pread(file->fd, slice, sizeof slice, (off_t)out->size_bytes)) > 0;) {
        sha256_update(&sha, (size_t)got, slice);
        out->size_bytes += (uint64_t)got;
    }
    sha256_digest(&sha, ARCHIVE_CHECKSUM_BYTES, out->checksum);
    return got == 0;
}

enum error archive_read_copy(struct archive *archive, const struct archive_copy *copy, snapshot_taker *take, void *user)
{
    struct scratch_file file;
    struct archive_copy found;
    struct snapshot_summary summary;
    char name[TARGET_NAME_BYTES], text[ERROR_TEXT_BYTES];
    enum error error = scratch_file_open(&file, archive->text);
    if (error != ERR_OK) return error;
    archive->missing[0] = '\0';
    error = target_read_to_fd(archive->target, archive_copy_name(copy, name), file.fd, archive->text);
    if (error == ERR_NO_FILE) error = missing(archive, name);
    if (error == ERR_OK &&
        (!scratch_file_sum_up(&file, &found) || memcmp(found.checksum, copy->checksum, ARCHIVE_CHECKSUM_BYTES) != 0)) {
        error =
            damaged(archive, name,
                    found.size_bytes < copy->size_bytes ? "it was cut" : "it was changed: its SHA-256 doesn't match");
    }
    if (error == ERR_OK && snapshot_file_read(file.path, take, user, &summary, text) != ERR_OK) {
        error = damaged(archive, name, text[0] != '\0' ? text : "its keys or leases can't be loaded");
    }
    close(file.fd);
    return error;
}

/* ---- for people ---- */

uint64_t archive_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

const char *archive_time(uint64_t time_ms, char out[static CALENDAR_TEXT_BYTES])
{
    return moment_format((int64_t)(time_ms / 1000), out);
}
