/*
 * git_files.h - asks Git which files it ignores, and checks that submodules are checked out.
 *
 * Only `git` itself knows all its rules: the index, each .gitignore, and the user's own. The work tree may be somebody
 * else's, so Git's check of its owner (safe.directory) stays on, and core.fsmonitor is turned off, with which the
 * repository's configuration could start a program.
 *
 * All paths are absolute, and have no links and no slash at their end. So the root directory is "".
 */
#ifndef CORACLE_DUMP_GIT_FILES_H
#define CORACLE_DUMP_GIT_FILES_H

#include "base/arena.h"
#include "base/bytes.h"
#include "base/hash_table.h"

struct git_files {
    /* Set by the caller, who zeroes the other fields. */
    char *const *secret_variables; /* borrowed; the names that Git doesn't inherit, followed by NULL */
    bool ignores_nothing;          /* only submodules are checked, and Git may be missing */

    bool has_unknown_submodules; /* with `ignores_nothing`: a work tree has some, but Git couldn't name them */
    struct hash_table asked, ignored;
    struct arena arena;
};

/* These two append the reason for a failure to `problem`. */

/* Learns about the files below `directory`, if it is in a work tree. If it is ignored itself, none of them is. */
bool git_files_begin(struct git_files *files, const char *directory, struct buffer *problem);
/* Call this for each directory below that one. If it is the top of another work tree, learns about its files, once. */
bool git_files_enter(struct git_files *files, const char *directory, struct buffer *problem);

/* Returns true for an ignored file or directory, but not necessarily for what is in such a directory. */
bool git_files_is_ignored(const struct git_files *files, struct bytes path);
void git_files_free(struct git_files *files);

#endif
