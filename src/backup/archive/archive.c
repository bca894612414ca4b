#include "backup/archive/archive.h"

#include <dirent.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/mem.h"

#define MARKER_BYTES_MAX 1024u
#define READ_AHEAD_COUNT 64u
#define READ_AHEAD_BYTES (32u << 20)
/* A download may exceed the object's listed size by this much. With this slack, an object that was replaced by a
   slightly larger one is still downloaded, and the error reports its wrong content instead of its size. */
#define LISTED_SIZE_SLACK_BYTES (1u << 20)
/* Maximum attempts to scan or read the archive. An attempt can fail because an archiver is modifying the archive at the
   same time. */
#define ATTEMPTS_MAX 4u
/* An end marker (end-N) records that change file N exists. Release 0.4 wrote empty markers, which can't be
   authenticated. Such a marker is trusted only if N exceeds the newest change file's number by at most this much. */
#define END_MARKER_DISTANCE_MAX_0_4 1000u

struct archive_cache {
    /* The object that was read last. */
    struct archive_object object;
    struct buffer content;
    struct change_file files[ARCHIVE_MERGED_FILES_MAX];
    bool is_foreign; /* the object was rejected because it belongs to another archive */

    struct target_read ahead[READ_AHEAD_COUNT];
    size_t ahead_count;

    struct archive_object newest_object;
    struct buffer stray_numbers; /* the numbers (u64 each) of stray changes-N objects, whose N is above last_number */
};

bool archive_is_in_bucket(const char *location)
{
    return strncmp(location, "s3://", 5) == 0;
}

bool archive_exists_at(const char *location)
{
    bool found = archive_is_in_bucket(location);
    DIR *directory = opendir(location);
    if (directory == NULL) return found;
    for (const struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
        found = archive_object_parse(entry->d_name).kind != OBJECT_UNKNOWN;
    }
    closedir(directory);
    return found;
}

struct archive *archive_new(const char *location, struct target *target, const struct observer *observer)
{
    struct archive *archive = mem_alloc(sizeof *archive);
    *archive = (struct archive){.location = location,
                                .observer = observer,
                                .target = target,
                                .read_ahead_bytes = READ_AHEAD_BYTES,
                                .cache = mem_alloc_zero(sizeof *archive->cache)};
    return archive;
}

struct archive *archive_open_to_read(const char *location, const char *key_file, const struct observer *observer,
                                     char text[static ERROR_TEXT_BYTES])
{
    struct target *target;
    const struct target_options options = {.key_file = key_file, .retries = target_command_retries(observer)};
    if (target_open(location, &options, &target, text) != ERR_OK) return NULL;

    struct archive *archive = archive_new(location, target, observer);
    if (archive_scan(archive) != ERR_OK) {
        snprintf(text, ERROR_TEXT_BYTES, "%s", archive->text);
    } else if (archive->last_number == 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%.200s has no archive; check the target, or start an archiver for it",
                 location);
    } else {
        return archive;
    }
    archive_close(archive);
    return NULL;
}

static void archive_drop_read_ahead(struct archive_cache *cache)
{
    while (cache->ahead_count > 0) buffer_free(&cache->ahead[--cache->ahead_count].content);
}

void archive_drop_cache(struct archive *archive)
{
    archive_drop_read_ahead(archive->cache);
    buffer_free(&archive->cache->content);
    archive->cache->object = (struct archive_object){0};
    archive->file = (struct change_file){0};
}

void archive_close(struct archive *archive)
{
    if (archive == NULL) return;
    target_close(archive->target);
    archive_drop_cache(archive);
    buffer_free(&archive->cache->stray_numbers);
    catalog_free(&archive->catalog);
    mem_free(archive->cache);
    mem_free(archive->listing);
    mem_free(archive);
}

enum error archive_fail_object(struct archive *archive, struct archive_object object, const char *problem)
{
    char name[TARGET_NAME_BYTES];
    snprintf(archive->text, sizeof archive->text, "%.200s/%s: %.400s", archive->location,
             archive_object_name(object, name), problem);
    archive->missing = (struct archive_object){0};
    return ERR_CORRUPT_FILE;
}

enum error archive_fail_missing(struct archive *archive, struct archive_object object)
{
    archive_fail_object(archive, object, "it is missing");
    archive->missing = object;
    return ERR_CORRUPT_FILE;
}

/* ---- the listing ---- */

static bool is_name_listed(const struct target_listing *listing, const char *name)
{
    for (size_t i = 0; i < listing->count; i++) {
        if (strcmp(listing->files[i].name, name) == 0) return true;
    }
    return false;
}

enum error archive_interpret_denial(struct archive *archive, const char *name, enum error error)
{
    if (error != ERR_NO_PERMISSION) return error;

    struct target_listing listing;
    char ignored[ERROR_TEXT_BYTES];
    bool is_missing =
        target_list(archive->target, name, "", &listing, ignored) == ERR_OK && !is_name_listed(&listing, name);
    mem_free(listing.files);
    return is_missing ? ERR_NO_FILE : error;
}

/* Like target_list, but leaves out other people's files, such as "changes-000000000001.bak". */
static enum error list_objects(struct archive *archive, const char *prefix, const char *after,
                               struct target_listing *out)
{
    enum error error = target_list(archive->target, prefix, after, out, archive->text);
    size_t kept = 0;
    for (size_t i = 0; i < out->count; i++) {
        if (archive_object_parse(out->files[i].name).kind != OBJECT_UNKNOWN) out->files[kept++] = out->files[i];
    }
    out->count = kept;
    return error;
}

enum error archive_relist(struct archive *archive)
{
    struct target_listing listing;
    enum error error = target_list(archive->target, "", "", &listing, archive->text);
    if (error != ERR_OK) return error;

    archive->lists_id_marker = is_name_listed(&listing, ARCHIVE_ID_NAME);
    archive_drop_read_ahead(archive->cache);
    archive->listing = mem_realloc(archive->listing, (listing.count + 1) * sizeof *archive->listing);
    archive->listing_count = 0;
    for (size_t i = 0; i < listing.count; i++) {
        struct listed_object listed = {archive_object_parse(listing.files[i].name), listing.files[i].size_bytes};
        if (listed.object.kind == OBJECT_UNKNOWN) continue;
        /* Skip an empty merged-N-M object: readers would choose it over the individual change files N to M. */
        if (listed.object.kind == OBJECT_MERGED && listed.size_bytes == 0) continue;
        archive->listing[archive->listing_count++] = listed;
    }
    mem_free(listing.files);
    return ERR_OK;
}

size_t archive_listed_from(const struct archive *archive, enum object_kind kind, uint64_t number)
{
    size_t low = 0, high = archive->listing_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct archive_object object = archive->listing[middle].object;
        if (object.kind < kind || (object.kind == kind && object.first < number)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the next merged object that contains this change file. Pass NULL as `after` to get the first one. There can
   be several, since two archivers may have merged overlapping ranges. */
static const struct listed_object *next_merged_with(const struct archive *archive, uint64_t number,
                                                    const struct listed_object *after)
{
    uint64_t lowest = number < ARCHIVE_MERGED_FILES_MAX ? 0 : number - ARCHIVE_MERGED_FILES_MAX;
    size_t i =
        after != NULL ? (size_t)(after - archive->listing) + 1 : archive_listed_from(archive, OBJECT_MERGED, lowest);
    for (; i < archive->listing_count && archive->listing[i].object.first <= number; i++) {
        if (archive->listing[i].object.last >= number) return &archive->listing[i];
    }
    return NULL;
}

static const struct listed_object *find_unmerged_file(const struct archive *archive, uint64_t number)
{
    size_t i = archive_listed_from(archive, OBJECT_CHANGES, number);
    if (i == archive->listing_count) return NULL;
    const struct listed_object *listed = &archive->listing[i];
    return listed->object.kind == OBJECT_CHANGES && listed->object.first == number ? listed : NULL;
}

/* A merged object takes precedence over an individual changes-N file, because the individual file may be stale: after a
   merge has removed changes-N, a paused archiver may resume and create that name again. */
const struct listed_object *archive_locate(const struct archive *archive, uint64_t number)
{
    const struct listed_object *merged = next_merged_with(archive, number, NULL);
    return merged != NULL ? merged : find_unmerged_file(archive, number);
}

uint64_t archive_listed_bytes(const struct archive *archive, uint64_t first, uint64_t last)
{
    uint64_t size_bytes = 0;
    for (size_t i = 0; i < archive->listing_count; i++) {
        const struct listed_object *listed = &archive->listing[i];
        bool has_changes = listed->object.kind == OBJECT_CHANGES || listed->object.kind == OBJECT_MERGED;
        if (has_changes && listed->object.last >= first && listed->object.first <= last)
            size_bytes += listed->size_bytes;
    }
    return size_bytes;
}

/* ---- reading change files ---- */

/* Returns the download limit for an object, based on its listed size. Without this limit, a faulty server could send
   CHANGE_FILE_BYTES_MAX for every prefetched object. An object that isn't in the listing gets that maximum. */
static size_t object_bytes_max(const struct archive *archive, struct archive_object object)
{
    for (size_t i = archive_listed_from(archive, object.kind, object.first); i < archive->listing_count; i++) {
        const struct listed_object *listed = &archive->listing[i];
        if (listed->object.kind != object.kind || listed->object.first != object.first) break;
        if (listed->object.last != object.last) continue;
        if (listed->size_bytes > CHANGE_FILE_BYTES_MAX) return 0; /* it can't be valid, so none of it is kept */
        return MIN(listed->size_bytes, CHANGE_FILE_BYTES_MAX - LISTED_SIZE_SLACK_BYTES) + LISTED_SIZE_SLACK_BYTES;
    }
    return CHANGE_FILE_BYTES_MAX;
}

/* Prefetches `object` and the objects that follow it, up to change file `last`. */
static void read_ahead_objects(struct archive *archive, struct archive_object object, uint64_t last)
{
    struct archive_cache *cache = archive->cache;
    archive_drop_read_ahead(cache);
    for (uint64_t size_bytes = 0; cache->ahead_count < READ_AHEAD_COUNT && size_bytes < archive->read_ahead_bytes;) {
        struct target_read *read = &cache->ahead[cache->ahead_count++];
        *read = (struct target_read){.bytes_max = object_bytes_max(archive, object)};
        archive_object_name(object, read->name);

        const struct listed_object *next = object.last < last ? archive_locate(archive, object.last + 1) : NULL;
        if (next == NULL) break;
        object = next->object;
        size_bytes += next->size_bytes;
    }
    target_read_all(archive->target, cache->ahead, cache->ahead_count);
}

/* Moves the object's stored bytes to `out`. Each prefetched result is used only once. */
static enum error fetch_object(struct archive *archive, struct archive_object object, uint64_t ahead_to,
                               struct buffer *out)
{
    struct archive_cache *cache = archive->cache;
    char name[TARGET_NAME_BYTES];
    archive_object_name(object, name);
    struct target_read *read = cache->ahead;
    while (read < cache->ahead + cache->ahead_count && strcmp(read->name, name) != 0) read++;
    if (read == cache->ahead + cache->ahead_count) {
        read_ahead_objects(archive, object, ahead_to);
        read = cache->ahead;
    }

    *out = read->content;
    read->content = (struct buffer){0};
    read->name[0] = '\0';
    archive->read_bytes += out->size;
    archive->read_count++;
    archive->missing = (struct archive_object){0};
    if (archive_interpret_denial(archive, name, read->error) == ERR_NO_FILE)
        return archive_fail_missing(archive, object);
    if (read->error != ERR_OK) snprintf(archive->text, sizeof archive->text, "%s", read->text);
    return read->error;
}

static bool header_follows(const struct change_header *head, const uint8_t *previous)
{
    return memcmp(head->previous, previous, ARCHIVE_CHECKSUM_BYTES) == 0;
}

static bool starts_unlinked_chain(const struct change_header *head)
{
    static const uint8_t unknown[ARCHIVE_CHECKSUM_BYTES];
    return head->chain == head->number && header_follows(head, unknown);
}

static bool is_foreign(const struct archive *archive, const struct change_header *head)
{
    const struct archive_marker *identity = &archive->identity;
    if (identity->archive_id == 0) return false;
    return head->archive_id == 0 ? !identity->has_0_4_files : head->archive_id != identity->archive_id;
}

static const char *decode_object(struct archive *archive, struct archive_object object, struct bytes stored)
{
    struct archive_cache *cache = archive->cache;
    const char *problem = change_pack_decode(stored, CHANGE_FILE_BYTES_MAX, &cache->content);
    if (problem != NULL) return problem;

    struct reader content = reader_of(buffer_bytes(&cache->content));
    for (uint64_t number = object.first; number <= object.last; number++) {
        struct change_file *file = &cache->files[number - object.first];
        if ((problem = change_file_decode(&content, file)) != NULL) return problem;
        if (file->head.number != number) return "it contains the wrong change file, so it was replaced";
        cache->is_foreign = is_foreign(archive, &file->head);
        if (cache->is_foreign) return "it belongs to another archive";
        if (number > object.first && !header_follows(&file->head, file[-1].head.checksum) &&
            !starts_unlinked_chain(&file->head)) {
            return "its change files aren't linked by their checksums";
        }
    }
    return reader_left(&content) == 0 ? NULL : "it contains more change files than its name indicates";
}

static enum error load_object(struct archive *archive, struct archive_object object, uint64_t ahead_to)
{
    struct archive_cache *cache = archive->cache;
    struct buffer stored;
    cache->object = (struct archive_object){0};
    cache->is_foreign = false;
    enum error error = fetch_object(archive, object, ahead_to, &stored);
    const char *problem = error == ERR_OK ? decode_object(archive, object, buffer_bytes(&stored)) : NULL;
    buffer_free(&stored);
    if (problem != NULL) error = archive_fail_object(archive, object, problem);
    if (error != ERR_OK) return problem == change_file_unknown_format ? ERR_BAD_VERSION : error;

    cache->object = object;
    archive->file = cache->files[object.last - object.first];
    return ERR_OK;
}

enum error archive_read_object(struct archive *archive, struct archive_object object)
{
    archive_drop_read_ahead(archive->cache);
    return load_object(archive, object, 0);
}

/* Tries each object that may contain the file. Sets *is_stale if the listing appears to be out of date. */
static enum error load_change_file(struct archive *archive, uint64_t number, bool *is_stale)
{
    const struct listed_object *merged = NULL;
    enum error error = ERR_CORRUPT_FILE;
    bool has_tried = false;
    while (error == ERR_CORRUPT_FILE && (merged = next_merged_with(archive, number, merged)) != NULL) {
        error = load_object(archive, merged->object, archive->read_ahead_to);
        *is_stale |= archive->missing.kind != OBJECT_UNKNOWN;
        has_tried = true;
    }
    bool is_listed = find_unmerged_file(archive, number) != NULL;
    if (error != ERR_CORRUPT_FILE || (has_tried && !is_listed)) return error;

    error = load_object(archive, archive_object_of(OBJECT_CHANGES, number), archive->read_ahead_to);
    /* If the file is missing, the listing might be stale, even if it never showed the file. A listing isn't atomic, so
       during a merge it can omit both the individual file and the merged object. */
    *is_stale |= archive->missing.kind != OBJECT_UNKNOWN && (is_listed || !archive->has_changed);
    return error;
}

enum error archive_read(struct archive *archive, uint64_t number, const uint8_t *previous)
{
    struct archive_cache *cache = archive->cache;
    for (uint32_t attempt = 1; number < cache->object.first || number > cache->object.last; attempt++) {
        bool is_stale = false;
        enum error error = load_change_file(archive, number, &is_stale);
        if (error == ERR_OK) break;
        if (error != ERR_CORRUPT_FILE || !is_stale || attempt == ATTEMPTS_MAX) return error;

        archive->has_changed = true;
        if ((error = archive_relist(archive)) != ERR_OK) return error;
    }

    archive->file = cache->files[number - cache->object.first];
    if (previous == NULL || header_follows(&archive->file.head, previous) || starts_unlinked_chain(&archive->file.head))
        return ERR_OK;
    archive->has_changed = true;
    return archive_fail_object(
        archive, cache->object,
        "it doesn't match the checksum of the previous change file, so one of the two was replaced");
}

/* ---- scanning ---- */

/* Returns ERR_NO_FILE if the marker is missing, or ERR_CORRUPT_FILE, without a message, if it is invalid. */
static enum error archive_read_marker(struct archive *archive, const char *name, struct archive_marker *out)
{
    struct buffer content = {0};
    *out = (struct archive_marker){0};
    enum error error = target_read(archive->target, name, MARKER_BYTES_MAX, &content, archive->text);
    if (error == ERR_OK && content.size > 0 && archive_marker_decode(buffer_bytes(&content), out) != NULL) {
        error = ERR_CORRUPT_FILE;
    }
    buffer_free(&content);
    return archive_interpret_denial(archive, name, error);
}

static enum error archive_read_identity(struct archive *archive)
{
    struct archive_marker marker = {0};
    enum error error = archive->lists_id_marker ? archive_read_marker(archive, ARCHIVE_ID_NAME, &marker) : ERR_NO_FILE;
    if (error != ERR_OK && error != ERR_NO_FILE && error != ERR_CORRUPT_FILE && error != ERR_CONFIG) return error;

    bool is_intact = error == ERR_OK && marker.archive_id != 0 && marker.number == 0;
    archive->id_marker = is_intact ? ID_MARKER_INTACT : error == ERR_NO_FILE ? ID_MARKER_MISSING : ID_MARKER_CORRUPT;
    /* ERR_CONFIG can mean that the object is in cold storage. That is likely for the archive-id object: it is the
       oldest one, so a bucket's lifecycle rule moves it there first. */
    if (error == ERR_CONFIG) archive->id_marker = ID_MARKER_UNREADABLE;
    archive->identity = is_intact ? marker : (struct archive_marker){0};
    return ERR_OK;
}

static void report_stray_object(struct archive *archive, struct archive_object object)
{
    char name[TARGET_NAME_BYTES];
    if (archive->stray_count++ > 0) return;
    observer_warn(archive->observer,
                  "%s/%s doesn't belong to this archive, and is ignored; check what else writes to this target",
                  archive->location, archive_object_name(object, name));
}

static void adopt_newest_file(struct archive *archive)
{
    archive->newest = archive->file.head;
    archive->cache->newest_object = archive->cache->object;
    archive->last_number = archive->newest.number;
    change_file_read_catalog(&archive->file, &archive->catalog);
}

/* Searches the objects of one kind, highest number first, for an intact change file that is newer than archive->newest.
   Returns ERR_PRECONDITION if the listing is out of date. */
static enum error find_newest_of(struct archive *archive, enum object_kind kind)
{
    size_t first = archive_listed_from(archive, kind, 0), i = archive_listed_from(archive, kind, UINT64_MAX);
    for (uint32_t tried = 0; i > first && tried < ARCHIVE_CORRUPT_FILES_MAX; i--, tried++) {
        struct archive_object object = archive->listing[i - 1].object;
        if (object.last <= archive->newest.number) break;

        enum error error = archive_read_object(archive, object);
        if (error == ERR_OK) adopt_newest_file(archive);
        if (error != ERR_CORRUPT_FILE) return error;
        if (archive->missing.kind != OBJECT_UNKNOWN) return ERR_PRECONDITION;
        if (archive->cache->is_foreign) {
            return archive_fail_object(archive, object,
                                       "it belongs to another archive than " ARCHIVE_ID_NAME
                                       " does, so the target holds two archives. "
                                       "Move the files of one archive elsewhere; each archive needs its own target");
        }
    }
    return ERR_OK;
}

/* Finds the highest authentic end marker (end-N, which records that change file N exists). `markers` was listed before
   the change files were, so a marker can't refer to a file that is newer than the listing of change files. */
static enum error find_end_marker(struct archive *archive, const struct target_listing *markers)
{
    for (size_t i = markers->count; i > 0 && markers->count - i < ARCHIVE_CORRUPT_FILES_MAX; i--) {
        struct archive_object object = archive_object_parse(markers->files[i - 1].name);
        struct archive_marker marker;
        enum error error = archive_read_marker(archive, markers->files[i - 1].name, &marker);
        if (error == ERR_NO_FILE) continue;
        /* The same encryption key and credentials have just read the newest change file. So a marker that can't be
           decrypted or accessed doesn't belong to this archive, and isn't an error. */
        if (error != ERR_OK && error != ERR_CORRUPT_FILE && error != ERR_CONFIG && error != ERR_NO_PERMISSION)
            return error;

        bool is_authentic = marker.archive_id == 0
                                ? archive->newest.archive_id == 0 &&
                                      object.first <= archive->newest.number + END_MARKER_DISTANCE_MAX_0_4
                                : marker.archive_id == archive->identity.archive_id && marker.number == object.first;
        if (error == ERR_OK && is_authentic) {
            archive->end_marker = object.first;
            break;
        }
        if (object.first > archive->newest.number) report_stray_object(archive, object);
    }
    return ERR_OK;
}

/* Classifies the objects that follow the newest intact change file. A file with the next number counts as a corrupt
   part of the archive. A file after a gap in the numbers is a stray object. */
static void classify_trailing_objects(struct archive *archive)
{
    if (archive->end_marker > archive->last_number) archive->last_number = archive->end_marker;
    for (size_t i = 0; i < archive->listing_count; i++) {
        struct archive_object object = archive->listing[i].object;
        if (object.kind == OBJECT_CHANGES && object.first == archive->last_number + 1) {
            archive->last_number++;
        } else if (object.kind == OBJECT_CHANGES && object.first > archive->last_number) {
            buffer_append_u64(&archive->cache->stray_numbers, object.first);
            report_stray_object(archive, object);
        } else if (object.kind == OBJECT_MERGED && object.first > archive->last_number) {
            report_stray_object(archive, object);
        } else if (object.kind == OBJECT_BASE_BACKUP && !archive->identity.has_0_4_files &&
                   archive->newest.archive_id != 0 &&
                   !archive_owns_backup_id(archive->identity.archive_id, object.backup_id)) {
            report_stray_object(archive, object);
        }
    }
}

/* Fails if the target has objects left from an old archive. Starting a new archive among them could overwrite or expire
   the only copy of some data. */
static enum error check_target_is_empty(struct archive *archive)
{
    for (size_t i = 0; i < archive->listing_count; i++) {
        struct archive_object object = archive->listing[i].object;
        if (object.kind == OBJECT_BASE_BACKUP &&
            !archive_owns_backup_id(archive->identity.archive_id, object.backup_id))
            continue;
        return archive_fail_object(archive, object,
                                   "the target has this object, but no intact change file. Give the archiver another "
                                   "target; an unencrypted base backup (copy-…) can be restored after `zstd -dcf`");
    }
    return ERR_OK;
}

static enum error archive_scan_once(struct archive *archive)
{
    archive->newest = (struct change_header){0};
    archive->catalog.count = archive->last_number = archive->end_marker = archive->stray_count = 0;
    buffer_clear(&archive->cache->stray_numbers);

    struct target_listing markers;
    enum error error = list_objects(archive, ARCHIVE_END_PREFIX, "", &markers);
    if (error == ERR_OK) error = archive_relist(archive);
    if (error == ERR_OK) error = archive_read_identity(archive);
    if (error == ERR_OK) error = find_newest_of(archive, OBJECT_CHANGES);
    if (error == ERR_OK) error = find_newest_of(archive, OBJECT_MERGED);
    if (error == ERR_OK && archive->id_marker == ID_MARKER_UNREADABLE && archive->newest.archive_id == 0) {
        /* Neither the archive-id object nor a change file has provided the archive id. Read the object again: fail if
           it is still unreadable, and otherwise restart the scan. */
        error = archive_read_identity(archive);
        if (error == ERR_OK) error = archive->id_marker == ID_MARKER_UNREADABLE ? ERR_CONFIG : ERR_PRECONDITION;
    }
    if (error == ERR_OK && archive->newest.number == 0) error = check_target_is_empty(archive);
    if (error == ERR_OK && archive->id_marker != ID_MARKER_INTACT && archive->newest.archive_id != 0) {
        observer_warn(archive->observer, "%s/" ARCHIVE_ID_NAME " %s; using the archive id from the newest change file",
                      archive->location, archive_lacks_id_marker(archive) ? "is missing or corrupt" : "can't be read");
        archive->identity = (struct archive_marker){.archive_id = archive->newest.archive_id, .has_0_4_files = true};
    }
    if (error == ERR_OK) error = find_end_marker(archive, &markers);
    if (error == ERR_OK) classify_trailing_objects(archive);
    mem_free(markers.files);
    return error;
}

enum error archive_scan(struct archive *archive)
{
    enum error error = ERR_PRECONDITION;
    for (uint32_t attempt = 0; attempt < ATTEMPTS_MAX && error == ERR_PRECONDITION; attempt++)
        error = archive_scan_once(archive);

    archive->cache->object = (struct archive_object){0};
    archive->has_changed = false;
    archive->read_ahead_to = archive->read_bytes = archive->read_count = 0;
    return error == ERR_PRECONDITION ? ERR_IO : error;
}

bool archive_has_expired(const struct archive *archive)
{
    if (archive->missing.kind == OBJECT_UNKNOWN) return false;
    struct archive *now = archive_new(archive->location, archive->target, NULL);
    bool has_expired = archive_scan(now) == ERR_OK && now->identity.archive_id == archive->identity.archive_id &&
                       catalog_is_obsolete(&now->catalog, archive->missing);
    now->target = NULL;
    archive_close(now);
    return has_expired;
}

/* ---- following ---- */

enum error archive_confirm(struct archive *archive)
{
    enum error error = archive_read_object(archive, archive->cache->newest_object);
    if (error != ERR_OK) return error == ERR_CORRUPT_FILE ? ERR_PRECONDITION : error;
    return memcmp(archive->file.head.checksum, archive->newest.checksum, ARCHIVE_CHECKSUM_BYTES) == 0
               ? ERR_OK
               : ERR_PRECONDITION;
}

static bool is_known_stray(const struct archive *archive, uint64_t number)
{
    for (struct reader numbers = reader_of(buffer_bytes(&archive->cache->stray_numbers)); reader_left(&numbers) > 0;) {
        if (reader_u64(&numbers) == number) return true;
    }
    return false;
}

static enum error follow_listing(struct archive *archive, const struct target_listing *listing)
{
    uint64_t known = archive->newest.number;
    bool is_listed = listing->count > 0 && archive_object_parse(listing->files[0].name).first == known;
    if (!is_listed && archive->cache->newest_object.kind == OBJECT_CHANGES) return ERR_PRECONDITION;

    for (size_t i = 0; i < listing->count; i++) {
        struct archive_object object = archive_object_parse(listing->files[i].name);
        /* A change file that was missing during the scan has appeared. It might not continue the files that the scan
           has read, so request a full scan. */
        if (object.first > known && object.first <= archive->last_number &&
            find_unmerged_file(archive, object.first) == NULL) {
            return ERR_PRECONDITION;
        }
        if (object.first <= archive->last_number) continue;
        if (object.first > archive->last_number + 1) {
            if (is_known_stray(archive, object.first)) continue;
            return ERR_PRECONDITION;
        }

        enum error error = archive_read_object(archive, object);
        if (error != ERR_OK) return error == ERR_CORRUPT_FILE ? ERR_PRECONDITION : error;
        const struct change_header *head = &archive->file.head;
        bool has_unknown_id = archive->identity.archive_id == 0 && head->archive_id != 0;
        if (!header_follows(head, archive->newest.checksum) || has_unknown_id) {
            return ERR_PRECONDITION;
        }
        adopt_newest_file(archive);
    }
    return archive->newest.number == known ? archive_confirm(archive) : ERR_OK;
}

enum error archive_follow(struct archive *archive)
{
    if (archive->newest.number == 0) return ERR_PRECONDITION;

    struct target_listing listing;
    char after[TARGET_NAME_BYTES];
    archive_object_name(archive_object_of(OBJECT_CHANGES, archive->newest.number - 1), after);
    enum error error = list_objects(archive, ARCHIVE_CHANGES_PREFIX, after, &listing);
    if (error == ERR_OK) error = follow_listing(archive, &listing);
    mem_free(listing.files);
    return error;
}
