#include "backup/storage/storage.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "os/loop.h"

static enum error memory_read(struct storage_source *source, uint64_t offset, uint8_t *data, size_t size, char *text)
{
    (void)text;
    if (size > 0) memcpy(data, CONTAINER_OF(source, struct storage_memory, source)->data + offset, size);
    return ERR_OK;
}

struct storage_memory storage_memory_of(struct bytes content)
{
    return (struct storage_memory){.source = {content.size, memory_read}, .data = content.data};
}

bool storage_name_matches(const char *name, const char *prefix, const char *after)
{
    size_t size = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
    return name[size] == '\0' && size < TARGET_NAME_BYTES && name[0] != '.' &&
           strncmp(name, prefix, strlen(prefix)) == 0 && strcmp(name, after) > 0;
}

void storage_add_file(struct target_listing *listing, const char *name, uint64_t size_bytes)
{
    MEM_GROW(listing->files, listing->count, listing->capacity);
    struct target_file *file = &listing->files[listing->count++];
    snprintf(file->name, sizeof file->name, "%s", name);
    file->size_bytes = size_bytes;
}

enum error storage_fail_system(char *text, const char *what)
{
    int number = errno;
    const char *cause = strerror(number);
    if (number == ENOSPC || number == EDQUOT) {
        return error_format(text, ERR_NO_SPACE, "%s: %s; free up space or inodes on this disk", what, cause);
    }
    if (number == EROFS) {
        return error_format(text, ERR_NO_PERMISSION, "%s: %s; check the mount, and a service's ReadWritePaths=", what,
                            cause);
    }
    if (number == EACCES || number == EPERM) {
        return error_format(text, ERR_NO_PERMISSION, "%s: %s; give the user with id %u access", what, cause, geteuid());
    }
    return error_format(text, ERR_IO, "%s: %s; check the path and its disk", what, cause);
}

int64_t storage_monotonic_ms(void)
{
    return clock_now() / TIME_NS_PER_MS;
}

void storage_add_parameter(struct buffer *query, const char *name, const char *value)
{
    if (query->size > 0) query->data[query->size - 1] = '&';
    buffer_append_format(query, "%s=", name);
    for (const unsigned char *at = (const unsigned char *)value; *at != '\0'; at++) {
        buffer_append_format(query, isalnum(*at) || strchr("-_.~", *at) != NULL ? "%c" : "%%%02X", *at);
    }
    buffer_append_byte(query, '\0');
}
