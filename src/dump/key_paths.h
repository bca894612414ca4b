/*
 * key_paths.h - decides whether keys can be the paths of files below one directory.
 *
 * Keys are untrusted. A key is accepted only if its file is below the directory, no other key has the same file, and an
 * import of the directory gives the same key again. This module makes no system calls.
 */
#ifndef CORACLE_DUMP_KEY_PATHS_H
#define CORACLE_DUMP_KEY_PATHS_H

#include "base/bytes.h"

/* Linux's NAME_MAX. */
#define KEY_PATH_NAME_BYTES_MAX 255
/* Half of Linux's PATH_MAX. The other half is for the directory's own path, so that any program can open the file. */
#define KEY_PATH_BYTES_MAX 2048

/* The names that exports keep for themselves (current_link.h and new_directory.h). No key's path may have them. */
#define CURRENT_LINK_STATE_NAME ".coracle-export"
#define NEW_DIRECTORY_INCOMPLETE ".coracle-incomplete-"

/* Returns NULL if `path`, a key without the prefix, is a valid relative path. Otherwise returns the reason, as a static
   text that continues a sentence about the key: "ends in a slash". */
const char *key_path_problem(struct bytes path);

/* Finds a file that another path needs as a directory: "a" beside "a/b". Other paths may sort between the two, such as
   "a.txt". A zeroed struct is ready for use. */
struct key_paths {
    uint8_t last[KEY_PATH_BYTES_MAX];
    size_t last_bytes;
    /* The sizes of the added paths with which `last` begins, in ascending order. Since paths ascend, no other added
       path can be the beginning of a later one. */
    uint16_t file_bytes[KEY_PATH_BYTES_MAX];
    size_t file_count;
};

/* Adds a valid path that sorts after all earlier ones. Returns 0, or the size of an earlier path that is one of this
   path's directories. */
size_t key_paths_add(struct key_paths *paths, struct bytes path);

/* Returns the number of bytes with which both begin. */
size_t key_path_shared_bytes(struct bytes a, struct bytes b);

#endif
