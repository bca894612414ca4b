/*
 * yaml_tree.h - parses a YAML document into a tree of limited size and depth, in linear time.
 *
 * An alias shares the node of its anchor. The limits hold for the tree with all aliases expanded, so a caller can
 * traverse it recursively without limits of its own. libyaml's own loader isn't used: it has no limits, needs quadratic
 * time for anchors, and rejects an anchor that is defined twice, which YAML allows (YAML 1.2.2 §3.2.2.2).
 */
#ifndef CORACLE_CODEC_YAML_TREE_H
#define CORACLE_CODEC_YAML_TREE_H

#include "base/arena.h"
#include "base/bytes.h"

#define YAML_TREE_DEPTH_MAX 64u                    /* nested lists and mappings */
#define YAML_TREE_DIRECTIVES_BYTES_MAX (4u * 1024) /* all %TAG lines */

enum yaml_tree_kind { YAML_TREE_SCALAR, YAML_TREE_LIST, YAML_TREE_MAPPING };

enum yaml_tree_tag {
    YAML_TREE_UNTAGGED,
    YAML_TREE_STRING_TAG,   /* !!str or ! */
    YAML_TREE_STANDARD_TAG, /* another one that doesn't change what the text says, such as !!int */
    YAML_TREE_OTHER_TAG,    /* !!binary, or an application's own */
};

struct yaml_tree_node {
    enum yaml_tree_kind kind;
    enum yaml_tree_tag tag;
    uint32_t depth;        /* 0 for a scalar */
    size_t expanded_bytes; /* all scalars, plus one byte for each node */
    size_t line;           /* from 1 */
    const char *text;      /* NULL unless the node is a scalar without a zero byte */
    bool is_plain;         /* the scalar has no quotes */
    /* The items of a list. In a mapping, keys and values alternate. */
    const struct yaml_tree_node **children;
    size_t child_count;
};

struct yaml_tree {
    const struct yaml_tree_node *root; /* NULL if the text has no document */
    size_t next_document_line;         /* where a second document begins, which isn't parsed; or 0 */
};

/* Parses the first document of `text`. The nodes are allocated in `arena`. If the text is invalid or exceeds a limit,
   appends a line that begins with `path` to `problems`, and returns false. `expanded_bytes_max` is a number of whole MiB. */
bool yaml_tree_parse(struct bytes text, const char *path, size_t expanded_bytes_max, struct arena *arena,
                     struct yaml_tree *out, struct buffer *problems);

#endif
