/*
 * current_link.h - keeps a link to the newest complete version of an export, for `coracle export --watch`.
 *
 *      DIRECTORY/current -> version-8
 *      DIRECTORY/version-8/                    the files
 *      DIRECTORY/version-7/                    the previous version, which a reader may still be using
 *      DIRECTORY/.coracle-export/prefix        whose export this is
 *      DIRECTORY/.coracle-export/7, 8, 9       the manifest of each version (file_tree.h)
 *      DIRECTORY/.coracle-export/version-9/    a version that is being written or removed
 *
 * Versions are numbered consecutively, and not by revision, because a restored cluster may repeat a revision. These
 * rules hold after a crash at any point:
 *
 * 1. A version is complete, and on disk, before it is renamed into DIRECTORY. Its files aren't changed there.
 * 2. A version is renamed out of DIRECTORY before its files are removed. So a reader that is too slow gets an error
 *    for the old path, and doesn't take the remaining files for all of them.
 * 3. A manifest is created before its version, and removed after it. Nothing is removed that isn't in a manifest.
 */
#ifndef CORACLE_DUMP_CURRENT_LINK_H
#define CORACLE_DUMP_CURRENT_LINK_H

#include <sys/types.h>

#include "dump/export_reader.h"

#define CURRENT_LINK_NAME "current"

struct current_link;

/* Creates the directory if it is missing, locks it, and removes what a crash has left. The directory must be empty, or
   be one of this prefix from an earlier run. `path` and `observer`, which gets warnings, are borrowed until the link is
   closed. On failure, returns NULL, and appends the reason to `problem`. */
struct current_link *current_link_open(const char *path, struct bytes prefix, mode_t file_mode,
                                       const struct observer *observer, struct buffer *problem);
/* Unlocks the directory, and leaves its files. */
void current_link_close(struct current_link *link);

/* Returns true if the link points to a version, which may be from an earlier run. */
bool current_link_has_version(const struct current_link *link);
/* Returns true if somebody has deleted the directory or its manifests, so that no update can succeed. */
bool current_link_is_deleted(const struct current_link *link);

/* Compares the source with the current version's files. If they differ, writes a new version, switches the link, sets
   *has_switched, and removes the versions before the previous one. After a failure, the link is unchanged. */
enum export_outcome current_link_update(struct current_link *link, const struct export_source *source,
                                        struct export_result *result, bool *has_switched);

#endif
