#include "backup/target_name.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static bool is_in_container(void)
{
    return getenv("KUBERNETES_SERVICE_HOST") != NULL || access("/.dockerenv", F_OK) == 0 ||
           access("/run/.containerenv", F_OK) == 0;
}

const char *backup_target_name(const char *place, char out[static BACKUP_TARGET_BYTES])
{
    char host[HOST_NAME_MAX + 1] = "", directory[PATH_MAX] = "";
    struct buffer name = {0};
    if (strstr(place, "://") == NULL) {
        if (!is_in_container() && gethostname(host, sizeof host - 1) == 0) buffer_append_format(&name, "%s:", host);
        if (place[0] != '/' && getcwd(directory, sizeof directory) != NULL)
            buffer_append_format(&name, "%s/", directory);
    }
    buffer_append_string(&name, place);
    while (name.size > 1 && name.data[name.size - 1] == '/') name.size--;

    snprintf(out, BACKUP_TARGET_BYTES, "%.*s", (int)name.size, (const char *)name.data);
    buffer_free(&name);
    return out;
}
