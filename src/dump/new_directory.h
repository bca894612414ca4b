/*
 * new_directory.h - exports into a directory that is missing or empty. After a failure, it is still missing or empty.
 *
 * The files are first written into a temporary directory. If the destination is missing, that is its sibling, and is
 * renamed to it. An existing destination may be a mount point, or somebody's working directory, so it isn't replaced,
 * and keeps its mode. The temporary directory is then inside it, and its entries are moved up at the end.
 *
 * SIGKILL or a power cut may leave the temporary directory behind. Its name begins with NEW_DIRECTORY_INCOMPLETE
 * (key_paths.h). A destination with such an entry is incomplete.
 */
#ifndef CORACLE_DUMP_NEW_DIRECTORY_H
#define CORACLE_DUMP_NEW_DIRECTORY_H

#include <sys/types.h>

#include "dump/export_reader.h"

/* Writes each key of the source as a file with this mode. The parent of `path` must exist. */
enum export_outcome new_directory_export(const char *path, mode_t file_mode, const struct export_source *source,
                                         struct export_result *result);

#endif
