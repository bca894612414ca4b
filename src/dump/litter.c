#include "dump/litter.h"

#include <fnmatch.h>
#include <stddef.h>

#include "base/types.h"

#define EMACS_LOCK ".#?*"

static const struct {
    enum litter_kind kind;
    int flags;
    const char *patterns[12];
} litter_table[] = {
    {LITTER_GIT, 0, {".gitignore", ".gitattributes", ".gitmodules", ".gitkeep", ".mailmap", ".git-blame-ignore-revs"}},
    /* If .NAME.swp exists, Vim goes on with .swo, .swn and so on. */
    {LITTER_EDITOR, 0, {"?*~", ".*.sw[a-p]", ".sw[a-p]", "#?*#", EMACS_LOCK}},
    {LITTER_DESKTOP,
     0,
     {".DS_Store", "._*", "Icon\r", "__MACOSX", ".localized", ".AppleDouble", ".Spotlight-V100", ".Trashes",
      ".fseventsd", ".TemporaryItems"}},
    /* Windows ignores the case of names. A file that Explorer copies into WSL gets its stream as a second file. */
    {LITTER_DESKTOP,
     FNM_CASEFOLD,
     {"Thumbs.db", "ehthumbs.db", "desktop.ini", "$RECYCLE.BIN", "System Volume Information", "*:Zone.Identifier"}},
};

enum litter_kind litter_kind_of(const char *name)
{
    for (size_t i = 0; i < ARRAY_COUNT(litter_table); i++) {
        for (const char *const *pattern = litter_table[i].patterns; *pattern != NULL; pattern++) {
            if (fnmatch(*pattern, name, litter_table[i].flags) == 0) return litter_table[i].kind;
        }
    }
    return LITTER_NONE;
}

bool litter_is_lock(const char *name)
{
    return fnmatch(EMACS_LOCK, name, 0) == 0;
}
