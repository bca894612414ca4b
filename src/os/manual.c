#include "os/manual.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/release.h"
#include "base/types.h"

/* The directories that may contain docs/. A relative one starts at the executable's directory. */
static const char *const directories[] = {
    "../share/doc/coracle",         /* a package, or `meson install` with any prefix */
    ".",                            /* the unpacked tar file */
    "..",                           /* a checkout: build/ */
    "../..",                        /* build/release/ */
    "../../../..",                  /* build/static/amd64/out/ */
    "/usr/local/share/doc/coracle", /* for a binary that was copied elsewhere */
    "/usr/share/doc/coracle",       /* the image */
};

/* A page that the manual of another project is unlikely to have. */
#define DISTINCTIVE_PAGE "docs/reference/replog.md"

static char hint[PATH_MAX + 128];

void os_manual_locate(const char *executable)
{
    const char *slash = strrchr(executable, '/');
    char found[PATH_MAX];
    bool is_found = false;
    for (size_t i = 0; i < ARRAY_COUNT(directories) && !is_found; i++) {
        int prefix = slash != NULL && directories[i][0] != '/' ? (int)(slash + 1 - executable) : 0;
        char *directory = mem_format("%.*s%s", prefix, executable, directories[i]);
        char *page = mem_format("%s/" DISTINCTIVE_PAGE, directory);
        is_found = access(page, R_OK) == 0 && realpath(directory, found) != NULL;
        mem_free(page);
        mem_free(directory);
    }

    /* The source is always named, since the reader of a container's log may have no access to its files. */
    if (is_found) {
        text_format(hint, sizeof hint, "docs/ is in %s, and in the source of Coracle %s", found, version_string());
    } else {
        text_format(hint, sizeof hint, "docs/ isn't installed here; it is in the tar file and the source of Coracle %s",
                    version_string());
    }
}

const char *os_manual_hint(struct bytes message)
{
    static const char *const parts[] = {"docs/guides/", "docs/reference/"};
    for (size_t i = 0; hint[0] != '\0' && message.size > 0 && i < ARRAY_COUNT(parts); i++) {
        if (memmem(message.data, message.size, parts[i], strlen(parts[i])) != NULL) return hint;
    }
    return NULL;
}
