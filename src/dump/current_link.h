/*
 * current_link.h - keeps a link to the newest complete version of an export, for `coracle export --watch`.
 *
 *      DIRECTORY/current -> version-8
 *      DIRECTORY/version-8/                    the files
 *      DIRECTORY/version-7/                    the previous version, which a reader may still be using
 *      DIRECTORY/.coracle-export/prefix        whose export this is
 *      DIRECTORY/.coracle-export/created       exists if the export has created DIRECTORY, and so sets its mode
 *      DIRECTORY/.coracle-export/reloaded      the number of the last version that a server has loaded
 *      DIRECTORY/.coracle-export/7, 8, 9       the manifest of each version (file_tree.h); modified when the link leaves it
 *      DIRECTORY/.coracle-export/8.leased      exists if the version has keys with a lease
 *      DIRECTORY/.coracle-export/version-9/    a version that is being written or removed
 *
 * Versions are numbered consecutively, and not by revision, because a restored cluster may repeat a revision. These
 * rules hold after a crash at any point:
 *
 * 1. A version is complete, and on disk, before it is renamed into DIRECTORY. Its files aren't changed there.
 * 2. A version is renamed out of DIRECTORY before its files are removed. So a reader that is too slow gets an error
 *    for the old path, and doesn't take the remaining files for all of them.
 * 3. A manifest is created before its version, and removed after it. Nothing is removed that isn't in a manifest.
 * 4. The link points only to a version that has passed its check.
 * 5. If the source includes keys with a lease, a version without any never replaces one that has some. They stand for
 *    instances, and a partition can expire the leases of all of them while they keep serving.
 *
 * Three versions always stay: the current one, the previous one, and the last one that was reloaded. Any other stays for
 * CURRENT_LINK_KEEP_S after the link has left it. Versions share their equal files through hard links.
 */
#ifndef CORACLE_DUMP_CURRENT_LINK_H
#define CORACLE_DUMP_CURRENT_LINK_H

#include <sys/types.h>

#include "dump/file_tree.h"

#define CURRENT_LINK_NAME "current"

#define CURRENT_LINK_KEEP_S 60

struct current_link;

/* All pointers are borrowed until the link is closed. */
struct current_link_options {
    const char *path; /* of DIRECTORY */
    struct bytes prefix;
    mode_t file_mode;
    struct file_owner owner;         /* of the versions */
    const struct observer *observer; /* gets warnings */
    /* Tests a new version, at its final and absolute path. To reject it, append the reason to `problem`, and return false.
       May be NULL. */
    bool (*check)(void *user, const char *directory, struct buffer *problem);
    void *user;
};

/* Creates the directory if it is missing, locks it, and removes what a crash has left. The directory must be empty, or
   be one of this prefix from an earlier run. On failure, returns NULL, and appends the reason to `problem`. */
struct current_link *current_link_open(const struct current_link_options *options, struct buffer *problem);
/* Unlocks the directory, and leaves its files. */
void current_link_close(struct current_link *link);

/* Returns true if the link points to a version, which may be from an earlier run. */
bool current_link_has_version(const struct current_link *link);
/* Returns the absolute path of that version. The caller frees it. */
char *current_link_version_path(const struct current_link *link);
/* Records that a server has loaded that version. A failure is only a warning. */
void current_link_mark_reloaded(struct current_link *link);

/* Returns true if the path no longer leads to the directory that was opened, or if its manifests were deleted. No update
   would then reach the readers. */
bool current_link_is_lost(const struct current_link *link);
/* Restores a link that somebody has removed, and removes the versions whose time is up. Returns false if files of the
   current version are missing, which takes an update. It costs a system call for each file. */
bool current_link_maintain(struct current_link *link);

/* Compares the source with the current version's files. If they differ, writes a new version, checks it, switches the
   link, sets *has_switched, and removes the versions whose time is up. After a failure, the link is unchanged. */
enum export_outcome current_link_update(struct current_link *link, const struct export_source *source,
                                        struct export_result *result, bool *has_switched);

#endif
