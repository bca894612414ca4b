/*
 * file_list.h - chooses the files of a directory that an import reads. It reads none of them, so a directory that is too
 * large is rejected before it takes any memory.
 *
 * The directory is often a checkout of a branch that is still under review. A link in it mustn't bring the importing
 * user's files into the store, or into the diff of a CI log. That includes .git, whose configuration may hold an auth
 * token, and the files that Git ignores.
 */
#ifndef CORACLE_DUMP_FILE_LIST_H
#define CORACLE_DUMP_FILE_LIST_H

#include "dump/dump.h"

/* Links to directories can multiply a small tree: 60 of them are enough for a billion files. */
#define FILE_LIST_DIRECTORY_LINKS_MAX 10000u

/* Both paths are relative to the directory. */
struct listed_file {
    const char *name;      /* as the user sees it; a directory that is left out ends in a slash */
    const char *real_name; /* without links; NULL if it is left out */
    enum litter_kind litter;
};

struct listed_volume;

struct file_list {
    const char *root; /* absolute, without links or a slash at its end */
    int root_fd;
    struct listed_file *files; /* including those that are left out */
    size_t count, capacity;
    struct listed_volume *volumes;
    struct arena arena;
};

/* These append the reason for a failure to `problem`. */

/* Initializes `list`, which the caller frees either way. */
bool file_list_build(struct file_list *list, const char *path, const struct dump_directory_options *options,
                     struct buffer *problem);
/* Call this after reading the files. Fails if another version of them has taken their place since they were listed. */
bool file_list_check_current(const struct file_list *list, struct buffer *problem);

void file_list_free(struct file_list *list);

#endif
