/*
 * file_tree.h - writes the keys of an export as a tree of files, and removes such a tree again.
 *
 * Each file and directory is added to a manifest before it is created. Only what the manifest lists is ever removed, so
 * a file that somebody else has put into the tree survives. The manifest has one relative path for each entry, followed
 * by a zero byte. The path of a directory ends in a slash, and precedes those of its contents.
 *
 * Unless a function says otherwise, it returns false or -1, and sets `errno`, if it fails.
 */
#ifndef CORACLE_DUMP_FILE_TREE_H
#define CORACLE_DUMP_FILE_TREE_H

#include <sys/types.h>

#include "dump/export_reader.h"

/* The mode of files that only their owner may use. */
#define FILE_TREE_PRIVATE 0600

/* Each field is FILE_OWNER_UNCHANGED if the files keep what they get at their creation. */
struct file_owner {
    uid_t user;
    gid_t group;
};
#define FILE_OWNER_UNCHANGED ((uid_t)-1)

/* A tree that is already there, and the mode and owner that its files must have to count as equal. */
struct file_tree_base {
    int root_fd;
    mode_t file_mode;
    struct file_owner owner; /* with both fields set */
};

/* The caller sets the fields before `manifest`, and frees `manifest`. The name and the descriptors are borrowed. */
struct file_tree {
    int parent_fd;
    const char *name;        /* of the tree's root in `parent_fd` */
    const char *destination; /* the directory that messages name */
    mode_t file_mode;
    int manifest_fd;                /* a file that gets a copy of the manifest, for the cleanup after a crash; or -1 */
    const struct file_owner *owner; /* of the files and directories; may be NULL */
    const struct file_tree_base *base; /* its equal files are shared through hard links, and not written; may be NULL */
    struct buffer manifest;
};

/* Creates the root, which must not exist, and writes the source's keys below it. Other users can enter the root only
   once all files are complete. They are then on disk. After a failure, the caller removes the tree. */
enum export_outcome file_tree_write(struct file_tree *tree, const struct export_source *source,
                                    struct export_result *result);

/* Removes the entries of the manifest, and then the root. Follows no links, and ignores what is missing, as well as
   entries that file_tree_write can't have listed. Fails with ENOTEMPTY if only other people's files are left. */
bool file_tree_remove(int parent_fd, const char *name, struct bytes manifest);

/* Returns the number of files in a manifest. */
uint64_t file_tree_count_files(struct bytes manifest);
/* Returns true if `path` is a regular file with exactly this content, and with the base's mode and owner. */
bool file_tree_has_file(const struct file_tree_base *base, struct bytes path, struct bytes content);
/* Returns true if each entry of the manifest exists. It reads no file. */
bool file_tree_has_entries(int root_fd, struct bytes manifest);

/* Creates a directory for files with `file_mode`, whatever the umask is. Its owner may do everything. Others may enter
   it if they may read the files: 0640 gives 0750. */
bool file_tree_create_directory(int parent_fd, const char *name, mode_t file_mode);
/* Returns the mode of such a directory. */
mode_t file_tree_directory_mode(mode_t file_mode);
/* Removes those permissions of a directory that it wouldn't get for files with `file_mode`. Ignores a link. */
bool file_tree_restrict_directory(int parent_fd, const char *name, mode_t file_mode);
/* Opens a directory in `parent_fd`, unless it is a link. */
int file_tree_open_directory(int parent_fd, const char *name);
/* Calls `visit` with each name in the directory except "." and "..", until it returns false. Returns true if it never
   did. */
bool file_tree_list(int directory_fd, bool (*visit)(void *user, const char *name), void *user);

/* These return false after appending a message about `path` to `problem`. */

/* Locks the directory against other exports, until the descriptor is closed. */
bool file_tree_lock(int directory_fd, const char *path, struct buffer *problem);
/* Checks that the directory is empty. It may have "lost+found", as the root of a new file system does. */
bool file_tree_check_empty(int directory_fd, const char *path, struct buffer *problem);
/* Checks that the files' owner may enter the directory. A user counts as a member only of `owner.group`. A directory
   with an ACL passes if its mask allows that. */
bool file_tree_check_access(int directory_fd, const char *path, struct file_owner owner, struct buffer *problem);

#endif
