/*
 * litter.h - the names of the files that tools leave in a directory of configuration.
 *
 * The list is fixed, and only the name counts. So the same directory gives the same keys on every machine.
 */
#ifndef CORACLE_DUMP_LITTER_H
#define CORACLE_DUMP_LITTER_H

#include <stdbool.h>

enum litter_kind {
    LITTER_NONE,
    LITTER_IGNORED, /* untracked, and ignored by Git; only Git can tell that (git_files.h) */
    LITTER_GIT,     /* such as .gitignore */
    LITTER_EDITOR,  /* Vim's and Emacs' backups, swap files and locks */
    LITTER_DESKTOP, /* from Finder and Explorer */
};

/* `name` is that of a file or a directory, without a slash. */
enum litter_kind litter_kind_of(const char *name);
/* Emacs' lock is a link whose target is only a text. */
bool litter_is_lock(const char *name);

#endif
