#include "backup/archive/layout.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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
