#include "backup/archive/archived_users.h"

#include <inttypes.h>
#include <sys/param.h>

#include "backup/archive/base_backup.h"
#include "backup/archive/users_restrict.h"
#include "backup/timestamp.h"
#include "kv/kv_snapshot.h"

/* A file without users spans has only the version in its header. Its archiver asked for that every 2 s, and noted it with
   its next poll. */
#define HEADER_VERSION_AGE_MS 3000u
/* How far beyond the target the files are searched for a version. An archiver asks at least once a minute, if it can. */
#define LOOKAHEAD_MS 120000u

#define OLD_USERS_REMEDY "pass --allow-old-users, and repeat the changes after the restore"

void archived_users_load_chunk(struct archived_users *users, const struct snapshot_chunk *chunk)
{
    if (chunk->type == KV_CHUNK_USERS) {
        users->lacks_users |= chunk->payload.size == 0;
        buffer_append(&users->users, chunk->payload.data, chunk->payload.size);
    } else if (chunk->type == KV_CHUNK_PREFIX_QUOTAS) {
        buffer_append(&users->quotas, chunk->payload.data, chunk->payload.size);
    }
}

void archived_users_free(struct archived_users *users)
{
    buffer_free(&users->users);
    buffer_free(&users->quotas);
}

/* Returns the exact version. The one in the catalog was read before the snapshot was taken, and may be lower. */
static uint64_t version_of(const struct archived_users *users)
{
    struct reader reader = reader_of(buffer_bytes(&users->users)), quotas = reader_of(buffer_bytes(&users->quotas));
    bool is_enabled = reader_u8(&reader) != 0;
    uint64_t revision = reader_u64(&reader);
    return archive_users_version(is_enabled, MAX(revision, 1), reader_u64(&quotas));
}

/* ---- the versions around the target ---- */

/* Each version is 0 if it is unknown. */
struct target_versions {
    uint64_t before;   /* the last one that was seen before the target */
    uint64_t after;    /* the first one that was seen after it; or, if there is none, the last one in the archive */
    uint64_t after_ms; /* when `after` was seen */
};

static void add_users_span(struct target_versions *versions, const struct users_target *target, struct users_span span)
{
    if (span.version == 0 || versions->after_ms > target->to_ms) return;
    if (span.from_ms < target->from_ms) versions->before = span.version;
    versions->after = span.version;
    versions->after_ms = span.until_ms;
}

static void add_file_versions(struct target_versions *versions, const struct users_target *target,
                              const struct change_file *file)
{
    struct reader records = reader_of(file->records);
    bool has_spans = false;
    for (struct users_span span; change_next_users(&records, &span); has_spans = true)
        add_users_span(versions, target, span);

    const struct archive_position *position = &file->head.position;
    uint64_t asked_ms = has_spans ? 0 : position->cutoff_ms - MIN(position->cutoff_ms, HEADER_VERSION_AGE_MS);
    if (!has_spans || versions->after == 0)
        add_users_span(versions, target, (struct users_span){position->users, position->cutoff_ms, asked_ms});
}

static enum error find_target_versions(struct archive *archive, const struct users_target *target,
                                       struct target_versions *out)
{
    const struct change_header *head = &archive->file.head;
    *out = (struct target_versions){0};
    for (uint64_t number = target->file; number <= archive->last_number && out->after_ms <= target->to_ms; number++) {
        if (catalog_next_kept(&archive->catalog, number) != number) break;
        enum error error = archive_read(archive, number, NULL);
        if (error != ERR_OK) return error == ERR_CORRUPT_FILE ? ERR_OK : error;
        if (number > target->file && head->chain == number) break; /* its times come from another clock */

        add_file_versions(out, target, &archive->file);
        if (head->position.cutoff_ms > target->to_ms + LOOKAHEAD_MS) break;
    }
    return ERR_OK;
}

/* ---- later base backups ---- */

struct users_choice {
    const struct users_target *target;
    struct target_versions versions;
    struct archived_users *users;
    const struct base_backup *newest; /* the last base backup that has entered `users` */
    uint64_t newest_version;
    bool is_restricted; /* `users` combines several versions */
};

static bool load_users_chunk(void *users, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    archived_users_load_chunk(users, chunk);
    return true;
}

static bool has_last_seen_version(const struct users_choice *choice)
{
    uint64_t version = choice->versions.after;
    return version != 0 && (version == choice->newest_version || version == choice->newest->users);
}

/* Returns true if no change from before the target can be missing. */
static bool is_settled(const struct users_choice *choice)
{
    const struct users_target *target = choice->target;
    const struct base_backup *newest = choice->newest;
    if (choice->users->lacks_users) return true;
    if (choice->versions.after_ms > target->to_ms && has_last_seen_version(choice)) return true;
    if (target->is_revision) return newest->revision >= target->revision;
    return newest->revision > target->revision || newest->chain != target->backup->chain ||
           newest->started_at_ms > target->to_ms;
}

static enum error add_later_backup(struct archive *archive, const struct base_backup *backup,
                                   struct users_choice *choice)
{
    struct archived_users later = {0}, *users = choice->users;
    enum error error = base_backup_load(archive, backup, load_users_chunk, &later);
    observer_progress_end(archive->observer);

    uint64_t version = version_of(&later);
    if (error == ERR_OK && (later.lacks_users || version == choice->versions.before)) {
        struct archived_users earlier = *users;
        *users = later;
        later = earlier;
        choice->is_restricted = false;
    } else if (error == ERR_OK && version != choice->newest_version) {
        if (!users_restrict(&users->users, buffer_bytes(&later.users)))
            error = archive_fail_object(archive, base_backup_object(backup), "its users can't be loaded");
        choice->is_restricted |= error == ERR_OK;
    }
    archived_users_free(&later);
    if (error != ERR_OK) return error;

    choice->newest = backup;
    choice->newest_version = version;
    return ERR_OK;
}

static enum error add_later_backups(struct archive *archive, struct users_choice *choice)
{
    const struct base_backup *first = choice->target->backup, *end = archive->catalog.backups + archive->catalog.count;
    for (const struct base_backup *backup = first + 1;
         backup < end && backup->timeline == first->timeline && !is_settled(choice); backup++) {
        enum error error = add_later_backup(archive, backup, choice);
        if (error != ERR_OK && error != ERR_CORRUPT_FILE) return error;
    }
    return ERR_OK;
}

/* ---- the verdict ---- */

static void warn_of_inexact_users(const struct archive *archive, const struct users_choice *choice)
{
    char time[CALENDAR_TEXT_BYTES];
    if (choice->is_restricted) {
        observer_warn(archive->observer,
                      "users, roles or quotas changed between two base backups, and the archive doesn't show what had "
                      "changed by the recovery target. Only the users and permissions that both backups have are "
                      "restored, with the passwords of %s. To get those of the earlier backup, pass --allow-old-users",
                      timestamp_format((int64_t)(choice->newest->finished_ms / 1000), time));
    }

    uint64_t known_ms = MAX(choice->versions.after_ms, choice->newest->started_at_ms);
    if (!is_settled(choice) && choice->users->users.size > 0 &&
        known_ms + HEADER_VERSION_AGE_MS < choice->target->from_ms) {
        observer_warn(archive->observer,
                      "the archive knows the users and roles only up to %s; repeat any later changes to them",
                      timestamp_format((int64_t)(known_ms / 1000), time));
    }
}

bool archived_users_choose(struct archive *archive, const struct users_target *target, struct archived_users *users,
                           struct buffer *problem)
{
    struct users_choice choice = {
        .target = target, .users = users, .newest = target->backup, .newest_version = version_of(users)};
    if (is_settled(&choice)) return true;

    enum error error = find_target_versions(archive, target, &choice.versions);
    if (error == ERR_OK) error = add_later_backups(archive, &choice);
    if (error != ERR_OK) {
        return buffer_fail(problem,
                           "%s\nthe restore needs that file to see whether users were removed; to do without "
                           "it, " OLD_USERS_REMEDY "\n",
                           archive->text);
    }

    if (!is_settled(&choice) && choice.versions.after != 0 && !has_last_seen_version(&choice)) {
        char time[CALENDAR_TEXT_BYTES];
        return buffer_fail(
            problem,
            "users, roles or quotas changed after the base backup of %s, and no intact base backup has those changes, "
            "so a removed user or an old password could come back. If the archiver is running, retry after its next "
            "base backup. Otherwise " OLD_USERS_REMEDY ". A restore with --revision=%" PRIu64
            " has the old users, too, and the keys of that time\n",
            timestamp_format((int64_t)(choice.newest->finished_ms / 1000), time), choice.newest->revision);
    }
    warn_of_inexact_users(archive, &choice);
    return true;
}

void archived_users_keep_old(struct archive *archive, const struct users_target *target, struct archived_users *users)
{
    struct users_choice choice = {
        .target = target, .users = users, .newest = target->backup, .newest_version = version_of(users)};
    if (archive_users_are_enabled(choice.newest_version) || is_settled(&choice)) return;

    find_target_versions(archive, target, &choice.versions); /* the user does without a file that can't be read */
    if (is_settled(&choice)) return;

    const struct base_backup *next = target->backup + 1;
    bool has_next =
        next < archive->catalog.backups + archive->catalog.count && next->timeline == target->backup->timeline;
    users->lacks_users = archive_users_are_enabled(choice.versions.before) ||
                         archive_users_are_enabled(choice.versions.after) ||
                         (has_next && archive_users_are_enabled(next->users));
}
