/*
 * lossy_tree.h - the names of lossyfs: directories whose changes become durable when the directory is synced.
 *
 * Each directory has its visible names, its durable names, and the list of changes between them. A change is a
 * creation, a removal or a rename. A file needs a durable name: if only the file was synced, and not its name, a power
 * loss removes the file.
 *
 * The backing directory contains
 *   durable/   a mirror of the durable names and durable contents at any time: what the next power loss leaves
 *   inodes/    the same files by number, and files that have no durable name (yet, or any more)
 *
 * Functions that return an errno return 0 on success. Nodes belong to the tree. A node lives as long as something
 * refers to it: a name (visible, durable, or in a change), the kernel's look-ups, or an open file.
 */
#ifndef CORACLE_CHAOS_LOSSY_TREE_H
#define CORACLE_CHAOS_LOSSY_TREE_H

#include "test/chaos/lossy_file.h"

#define LOSSY_ROOT 1u
#define LOSSY_PATH_BYTES 512u

struct lossy_node;

struct lossy_name {
    char *text;
    struct lossy_node *node;
    uint64_t cookie; /* its position in the directory: increases from name to name, and never changes */
};

struct lossy_names {
    struct lossy_name *items;
    size_t count, capacity;
};

struct lossy_change; /* a set of names that change together */

struct lossy_node {
    uint64_t number; /* never reused */
    bool directory;
    bool dead;    /* lost in a power loss; only the kernel still references it */
    bool reached; /* used by lossy_tree_collect */
    unsigned mode;
    uint64_t lookups, opens;
    char path[LOSSY_PATH_BYTES]; /* its last path from the root */

    struct lossy_file file; /* unused for a directory */
    uint64_t backing_inode;

    struct lossy_names seen, durable; /* only used for a directory, like the next fields */
    struct lossy_change *changes;
    size_t change_count;

    struct lossy_node *next;
};

struct lossy_tree {
    int backing, inodes; /* descriptors of directories; owned */
    struct lossy_node *root, *nodes;
    uint64_t next_number, next_cookie;
};

/* Reads the durable state from the backing directory, which may be empty. Any error is fatal. */
void lossy_tree_init(struct lossy_tree *tree, const char *backing);
void lossy_tree_destroy(struct lossy_tree *tree);

struct lossy_node *lossy_tree_node(const struct lossy_tree *tree, uint64_t number);
/* Finds a node by its path from the root. Returns NULL if there is none. */
struct lossy_node *lossy_tree_find(const struct lossy_tree *tree, const char *path);
struct lossy_node *lossy_names_find(const struct lossy_names *names, const char *text);

/* Fails with EEXIST or ENAMETOOLONG. */
int lossy_tree_create(struct lossy_tree *tree, struct lossy_node *parent, const char *text, bool directory,
                      unsigned mode, struct lossy_node **out);
/* Fails with ENOENT, ENOTDIR, EISDIR or ENOTEMPTY. */
int lossy_tree_remove(struct lossy_tree *tree, struct lossy_node *parent, const char *text, bool directory);
/* Renames a file within one directory. Fails with ENOENT, or with EXDEV for anything else. */
int lossy_tree_rename(struct lossy_tree *tree, struct lossy_node *from_parent, const char *from,
                      struct lossy_node *to_parent, const char *to);

void lossy_tree_sync_directory(struct lossy_tree *tree, struct lossy_node *directory);
/* Syncs all directories and files. */
void lossy_tree_sync_all(struct lossy_tree *tree);
/* Simulates a power loss; see lossy_file_lose. The first changes of a directory survive, or any subset of them. */
void lossy_tree_lose(struct lossy_tree *tree, struct random *luck, struct lossy_losses *losses);
/* Frees the nodes that nothing refers to. */
void lossy_tree_collect(struct lossy_tree *tree);
/* Returns the number of bytes of all files that have a name. */
uint64_t lossy_tree_bytes(const struct lossy_tree *tree);

#endif
