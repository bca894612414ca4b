#include "codec/yaml_tree.h"

#include <string.h>
#include <yaml.h>

#include "base/check.h"
#include "base/error.h"
#include "base/hash_table.h"
#include "base/types.h"

_Static_assert(YAML_TREE_DEPTH_MAX == 64 && YAML_TREE_DIRECTIVES_BYTES_MAX == 4 << 10,
               "the messages below state these limits");
#define TOO_DEEP "is nested deeper than the limit of 64 levels"

struct yaml_anchor {
    struct hash_link link;
    const char *name;
    const struct yaml_tree_node *node;
};

struct tree_builder {
    yaml_parser_t parser;
    yaml_event_t event; /* the current one */
    struct hash_table anchors;
    struct arena *arena;
    const char *path;
    size_t expanded_bytes_max;
    struct buffer *problems;
};

static bool tree_fail(struct tree_builder *builder, yaml_mark_t at, const char *what)
{
    return buffer_fail(builder->problems, "%s:%zu: %s; correct the file\n", builder->path, at.line + 1, what);
}

static void open_parser(yaml_parser_t *parser, struct bytes text)
{
    CHECK(yaml_parser_initialize(parser) == 1);
    yaml_parser_set_input_string(parser, text.size > 0 ? text.data : (const uint8_t *)"", text.size);
}

/* libyaml compares each %TAG directive with all earlier ones, and copies its prefix for each use. So limit them before
   the parser sees any. Other faults of the text, such as its depth, are left for the parser to report. */
static bool check_directives(struct tree_builder *builder, struct bytes text)
{
    yaml_parser_t scanner;
    yaml_token_t token;
    size_t bytes = 0;
    bool good = true, has_more = true;
    open_parser(&scanner, text);
    while (good && has_more && yaml_parser_scan(&scanner, &token) == 1) {
        if (token.type == YAML_TAG_DIRECTIVE_TOKEN) bytes += token.end_mark.index - token.start_mark.index;
        if (bytes > YAML_TREE_DIRECTIVES_BYTES_MAX)
            good = tree_fail(builder, token.start_mark, "the %TAG directives exceed the limit of 4 KiB");
        has_more = token.type != YAML_STREAM_END_TOKEN && scanner.flow_level <= (int)YAML_TREE_DEPTH_MAX;
        yaml_token_delete(&token);
    }
    yaml_parser_delete(&scanner);
    return good;
}

static bool next_yaml_event(struct tree_builder *builder)
{
    const yaml_parser_t *parser = &builder->parser;
    yaml_event_delete(&builder->event);
    if (yaml_parser_parse(&builder->parser, &builder->event) == 1) return true;

    CHECK(parser->error != YAML_MEMORY_ERROR);
    return buffer_fail(builder->problems, "%s:%zu: is not valid YAML (%s); correct the file\n", builder->path,
                       parser->problem_mark.line + 1, parser->problem);
}

/* ---- anchors ---- */

static uint64_t hash_of_anchor(const struct hash_link *link, uint64_t seed)
{
    return bytes_hash(bytes_of_string(CONTAINER_OF(link, struct yaml_anchor, link)->name), seed);
}

static struct yaml_anchor *find_anchor(const struct tree_builder *builder, const char *name)
{
    struct hash_link *link = hash_table_chain(&builder->anchors, bytes_hash(bytes_of_string(name), 0));
    for (; link != NULL; link = link->next) {
        struct yaml_anchor *anchor = CONTAINER_OF(link, struct yaml_anchor, link);
        if (strcmp(anchor->name, name) == 0) return anchor;
    }
    return NULL;
}

/* Returns the anchor with this name, after adding it if it is new. It has no node yet, so that a node can't contain
   itself. Returns NULL if `name` is. */
static struct yaml_anchor *begin_anchor(struct tree_builder *builder, const yaml_char_t *name)
{
    if (name == NULL) return NULL;
    const char *text = (const char *)name;
    struct yaml_anchor *anchor = find_anchor(builder, text);
    if (anchor == NULL) {
        anchor = arena_alloc(builder->arena, sizeof *anchor);
        anchor->name = arena_copy(builder->arena, text, strlen(text));
        hash_table_insert(&builder->anchors, &anchor->link, hash_of_anchor, 0);
    }
    anchor->node = NULL;
    return anchor;
}

static const struct yaml_tree_node *resolve_alias(struct tree_builder *builder)
{
    const struct yaml_anchor *anchor = find_anchor(builder, (const char *)builder->event.data.alias.anchor);
    if (anchor != NULL && anchor->node != NULL) return anchor->node;
    tree_fail(builder, builder->event.start_mark,
              anchor == NULL ? "the alias has no anchor before it" : "the alias is inside its own anchor");
    return NULL;
}

/* ---- nodes ---- */

static const struct yaml_tree_node *build_node(struct tree_builder *builder, uint32_t level);

static enum yaml_tree_tag classify_tag(const yaml_char_t *tag)
{
    static const char *const standard[] = {YAML_NULL_TAG,      YAML_BOOL_TAG, YAML_INT_TAG, YAML_FLOAT_TAG,
                                           YAML_TIMESTAMP_TAG, YAML_SEQ_TAG,  YAML_MAP_TAG, "tag:yaml.org,2002:merge"};
    const char *name = (const char *)tag;
    if (name == NULL) return YAML_TREE_UNTAGGED;
    if (strcmp(name, YAML_STR_TAG) == 0 || strcmp(name, "!") == 0) return YAML_TREE_STRING_TAG;
    return text_find(name, standard, ARRAY_COUNT(standard)) < ARRAY_COUNT(standard) ? YAML_TREE_STANDARD_TAG
                                                                                    : YAML_TREE_OTHER_TAG;
}

static bool account_for_child(struct tree_builder *builder, struct yaml_tree_node *node,
                              const struct yaml_tree_node *child)
{
    if (child->depth >= node->depth) node->depth = child->depth + 1;
    node->expanded_bytes += child->expanded_bytes;
    if (node->depth > YAML_TREE_DEPTH_MAX) return tree_fail(builder, builder->event.start_mark, TOO_DEEP);
    if (node->expanded_bytes <= builder->expanded_bytes_max) return true;

    char what[ERROR_TEXT_BYTES];
    text_format(what, sizeof what, "exceeds the limit of %zu MiB once its aliases are expanded",
                builder->expanded_bytes_max >> 20);
    return tree_fail(builder, builder->event.start_mark, what);
}

/* Reads the events up to the end of the list or mapping, which has `level` others around it. */
static bool build_children(struct tree_builder *builder, struct yaml_tree_node *node, uint32_t level)
{
    if (level == YAML_TREE_DEPTH_MAX) return tree_fail(builder, builder->event.start_mark, TOO_DEEP);

    struct buffer children = {0};
    yaml_event_type_t end = node->kind == YAML_TREE_LIST ? YAML_SEQUENCE_END_EVENT : YAML_MAPPING_END_EVENT;
    bool good = next_yaml_event(builder);
    node->depth = 1;
    while (good && builder->event.type != end) {
        const struct yaml_tree_node *child = build_node(builder, level + 1);
        good = child != NULL && account_for_child(builder, node, child) && next_yaml_event(builder);
        buffer_append(&children, &child, sizeof child);
        node->child_count++;
    }

    if (children.size > 0)
        node->children = memcpy(arena_alloc(builder->arena, children.size), children.data, children.size);
    buffer_free(&children);
    return good;
}

/* Builds the node that the current event begins. Returns NULL after a problem. */
static const struct yaml_tree_node *build_node(struct tree_builder *builder, uint32_t level)
{
    const yaml_event_t *event = &builder->event;
    if (event->type == YAML_ALIAS_EVENT) return resolve_alias(builder);

    struct yaml_anchor *anchor;
    struct yaml_tree_node *node = arena_alloc(builder->arena, sizeof *node);
    *node = (struct yaml_tree_node){YAML_TREE_SCALAR, .expanded_bytes = 1, .line = event->start_mark.line + 1};
    if (event->type == YAML_SCALAR_EVENT) {
        const char *text = (const char *)event->data.scalar.value;
        size_t size = event->data.scalar.length;
        anchor = begin_anchor(builder, event->data.scalar.anchor);
        node->text = strlen(text) == size ? arena_copy(builder->arena, text, size) : NULL;
        node->is_plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
        node->tag = classify_tag(event->data.scalar.tag);
        node->expanded_bytes += size;
    } else {
        bool is_list = event->type == YAML_SEQUENCE_START_EVENT;
        anchor = begin_anchor(builder, is_list ? event->data.sequence_start.anchor : event->data.mapping_start.anchor);
        node->kind = is_list ? YAML_TREE_LIST : YAML_TREE_MAPPING;
        node->tag = classify_tag(is_list ? event->data.sequence_start.tag : event->data.mapping_start.tag);
        if (!build_children(builder, node, level)) return NULL;
    }
    if (anchor != NULL && anchor->node == NULL) anchor->node = node; /* a child may have redefined the anchor */
    return node;
}

static bool build_document(struct tree_builder *builder, struct yaml_tree *out)
{
    bool good = next_yaml_event(builder); /* the start of the stream */
    good = good && next_yaml_event(builder);
    if (!good || builder->event.type == YAML_STREAM_END_EVENT) return good;

    out->root = next_yaml_event(builder) ? build_node(builder, 0) : NULL;
    if (out->root == NULL || !next_yaml_event(builder)) return false;

    size_t end_line = builder->event.end_mark.line + 1;
    yaml_event_delete(&builder->event);
    if (yaml_parser_parse(&builder->parser, &builder->event) == 0 || builder->event.type != YAML_STREAM_END_EVENT)
        out->next_document_line = end_line;
    return true;
}

bool yaml_tree_parse(struct bytes text, const char *path, size_t expanded_bytes_max, struct arena *arena,
                     struct yaml_tree *out, struct buffer *problems)
{
    struct tree_builder builder = {
        .arena = arena, .path = path, .expanded_bytes_max = expanded_bytes_max, .problems = problems};
    *out = (struct yaml_tree){0};
    if (!check_directives(&builder, text)) return false;

    open_parser(&builder.parser, text);
    bool good = build_document(&builder, out);
    yaml_event_delete(&builder.event);
    yaml_parser_delete(&builder.parser);
    hash_table_free(&builder.anchors);
    return good;
}
