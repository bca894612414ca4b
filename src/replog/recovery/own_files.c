#include "replog/recovery/own_files.h"

#include "base/mem.h"
#include "base/types.h"
#include "port/disk.h"
#include "replog/files/snapshot_format.h"
#include "replog/log/wal_format.h"
#include "replog/recovery/recover_mailbox.h"

#define CORRUPT_SUFFIX ".damaged-"

/* Returns the length of `name` without the suffix of a quarantined file, such as ".damaged-1" (see disk_quarantine). */
static size_t length_before_quarantine(const char *name)
{
    static const char *const suffixes[] = {CORRUPT_SUFFIX, ".incomplete-"};
    const char *suffix = strrchr(name, '.');
    for (size_t i = 0; suffix != NULL && i < ARRAY_COUNT(suffixes); i++) {
        if (strncmp(suffix, suffixes[i], strlen(suffixes[i])) != 0) continue;
        const char *number = suffix + strlen(suffixes[i]);
        if (number[0] != '\0' && number[strspn(number, "0123456789")] == '\0') return (size_t)(suffix - name);
    }
    return strlen(name);
}

char *own_files_original_name(const char *name)
{
    size_t size = length_before_quarantine(name);
    if (strncmp(name + size, CORRUPT_SUFFIX, strlen(CORRUPT_SUFFIX)) != 0) size = strlen(name);
    return mem_format("%.*s", (int)size, name);
}

bool own_files_is_data(const char *name)
{
    uint64_t epoch;
    struct wal_file segment;
    return snapshot_name_parse(name, &epoch) || wal_segment_name_parse(name, &segment);
}

bool own_files_include(const char *name)
{
    static const char *const fixed_names[] = {
        "state", "state.tmp", ("state" RECOVER_MAILBOX_SUFFIX), "metadata", "metadata.tmp", DISK_BALLAST_FILE,
    };
    char *original = mem_format("%.*s", (int)length_before_quarantine(name), name);
    bool is_own = text_find(original, fixed_names, ARRAY_COUNT(fixed_names)) < ARRAY_COUNT(fixed_names) ||
                  own_files_is_data(original);
    mem_free(original);
    return is_own;
}
