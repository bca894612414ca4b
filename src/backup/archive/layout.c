#include "backup/archive/layout.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

static const char *const prefixes[] = {
    [OBJECT_UNKNOWN] = "",          [OBJECT_CHANGES] = ARCHIVE_CHANGES_PREFIX, [OBJECT_MERGED] = ARCHIVE_MERGED_PREFIX,
    [OBJECT_BASE_BACKUP] = "copy-", [OBJECT_END] = ARCHIVE_END_PREFIX,
};

const char *archive_object_name(struct archive_object object, char out[static TARGET_NAME_BYTES])
{
    size_t size = (size_t)snprintf(out, TARGET_NAME_BYTES, "%s%012" PRIu64, prefixes[object.kind], object.first);
    if (object.kind == OBJECT_MERGED) snprintf(out + size, TARGET_NAME_BYTES - size, "-%012" PRIu64, object.last);
    if (object.kind == OBJECT_BASE_BACKUP)
        snprintf(out + size, TARGET_NAME_BYTES - size, "-%016" PRIx64, object.backup_id);
    return out;
}

struct archive_object archive_object_parse(const char *name)
{
    for (enum object_kind kind = OBJECT_CHANGES; kind <= OBJECT_MERGED; kind++) {
        size_t prefix_size = strlen(prefixes[kind]);
        if (strncmp(name, prefixes[kind], prefix_size) != 0) continue;

        char *rest, canonical[TARGET_NAME_BYTES];
        struct archive_object object = archive_object_of(kind, strtoull(name + prefix_size, &rest, 10));
        if (kind == OBJECT_MERGED && rest[0] == '-') object.last = strtoull(rest + 1, NULL, 10);
        if (kind == OBJECT_BASE_BACKUP && rest[0] == '-') object.backup_id = strtoull(rest + 1, NULL, 16);

        bool is_in_range = object.first > 0 && object.first <= object.last && object.last <= ARCHIVE_NUMBER_MAX &&
                           object.last - object.first < ARCHIVE_MERGED_FILES_MAX;
        if (is_in_range && strcmp(archive_object_name(object, canonical), name) == 0) return object;
    }
    return (struct archive_object){0};
}

/* ---- the catalog ---- */

void catalog_free(struct catalog *catalog)
{
    mem_free(catalog->backups);
    *catalog = (struct catalog){0};
}

void catalog_assign(struct catalog *to, const struct catalog *from)
{
    for (to->count = 0; to->count < from->count; to->count++) {
        MEM_GROW(to->backups, to->count, to->capacity);
        to->backups[to->count] = from->backups[to->count];
    }
}

const struct base_backup *catalog_newest(const struct catalog *catalog)
{
    return catalog->count > 0 ? &catalog->backups[catalog->count - 1] : NULL;
}

const struct base_backup *catalog_find(const struct catalog *catalog, uint64_t first_file)
{
    for (size_t i = catalog->count; i > 0; i--) {
        if (catalog->backups[i - 1].first_file == first_file) return &catalog->backups[i - 1];
    }
    return NULL;
}

void catalog_add(struct catalog *catalog, const struct base_backup *backup)
{
    CHECK(catalog->count < CATALOG_BACKUPS_MAX);
    MEM_GROW(catalog->backups, catalog->count, catalog->capacity);
    struct base_backup *added = &catalog->backups[catalog->count++];
    *added = *backup;
    added->kept_from = catalog->count == 1 ? backup->chain : backup->first_file;
    added->kept_to = ARCHIVE_NUMBER_MAX;
    if (catalog->count == 1) return;

    CHECK(added[-1].first_file < backup->first_file);
    added[-1].kept_to = backup->first_file - 1;
}

void catalog_end_chain(struct catalog *catalog, uint64_t chain, uint64_t until_ms, uint64_t until_revision,
                       bool by_clock_step)
{
    for (size_t i = catalog->count; i > 0 && catalog->backups[i - 1].chain == chain; i--) {
        catalog->backups[i - 1].until_ms = until_ms;
        catalog->backups[i - 1].until_revision = until_revision;
        catalog->backups[i - 1].ends_with_clock_step = by_clock_step;
    }
}

uint64_t catalog_next_kept(const struct catalog *catalog, uint64_t number)
{
    for (size_t i = 0; i < catalog->count; i++) {
        const struct base_backup *backup = &catalog->backups[i];
        if (backup->kept_from != 0 && number <= backup->kept_to)
            return number > backup->kept_from ? number : backup->kept_from;
    }
    return number;
}

uint64_t catalog_previous_kept(const struct catalog *catalog, uint64_t number)
{
    for (size_t i = catalog->count; i > 0; i--) {
        const struct base_backup *backup = &catalog->backups[i - 1];
        if (backup->kept_from != 0 && number >= backup->kept_from)
            return number < backup->kept_to ? number : backup->kept_to;
    }
    return catalog->count == 0 ? number : 0;
}

bool catalog_is_obsolete(const struct catalog *catalog, struct archive_object object)
{
    if (object.kind == OBJECT_CHANGES || object.kind == OBJECT_MERGED) {
        return catalog_next_kept(catalog, object.first) > object.last;
    }
    if (object.kind != OBJECT_BASE_BACKUP || catalog->count == 0) return false;

    const struct base_backup *listed = catalog_find(catalog, object.first);
    return object.first < catalog_newest(catalog)->first_file && (listed == NULL || listed->id != object.backup_id);
}
