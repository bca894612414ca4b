/*
 * settings_yaml.c - makes a key of each entry of nested YAML mappings.
 *
 * The only type that is resolved is null (YAML 1.2.2 §10.3.2). In a list, a scalar without quotes is written as it is if
 * JSON has the same spelling, and otherwise as a string: [1.10, 007, true, no] gives [1.10,"007",true,"no"].
 */
#include <stdlib.h>

#include "base/mem.h"
#include "base/types.h"
#include "codec/json.h"
#include "codec/yaml_tree.h"
#include "dump/settings_formats.h"

static bool is_plain_scalar(const struct yaml_tree_node *node)
{
    return node->text != NULL && node->is_plain && node->tag != YAML_TREE_STRING_TAG;
}

static bool is_null_scalar(const struct yaml_tree_node *node)
{
    static const char *const spellings[] = {"", "~", "null", "Null", "NULL"};
    return is_plain_scalar(node) && text_find(node->text, spellings, ARRAY_COUNT(spellings)) < ARRAY_COUNT(spellings);
}

static bool check_yaml_node(struct settings_output *out, const struct yaml_tree_node *node)
{
    if (node->tag == YAML_TREE_OTHER_TAG)
        return settings_fail_at_line(out, node->line, "the tag would be lost; remove it, or put it inside quotes");
    return node->kind != YAML_TREE_SCALAR || node->text != NULL ||
           settings_fail_at_line(out, node->line, "the string has an escape for a zero byte");
}

/* ---- the entries of a mapping, with its merge keys resolved (yaml.org/type/merge.html) ---- */

struct yaml_entry {
    const struct yaml_tree_node *name, *value;
    size_t rank;       /* of two entries with one name, the lower one wins */
    size_t first_rank; /* of the mapping that the entry is written in */
};

struct yaml_entries {
    struct yaml_entry *items;
    size_t count, capacity;
};

static bool is_merge_key(const struct yaml_tree_node *name)
{
    return is_plain_scalar(name) && strcmp(name->text, "<<") == 0;
}

static bool collect_entries(struct settings_output *out, const struct yaml_tree_node *mapping,
                            struct yaml_entries *entries);

static bool collect_merged(struct settings_output *out, const struct yaml_tree_node *name,
                           const struct yaml_tree_node *value, struct yaml_entries *entries)
{
    bool is_list = value->kind == YAML_TREE_LIST;
    for (size_t i = 0; i < (is_list ? value->child_count : 1); i++) {
        const struct yaml_tree_node *merged = is_list ? value->children[i] : value;
        if (merged->kind != YAML_TREE_MAPPING)
            return settings_fail_at_line(out, name->line, "<< needs a mapping, or a list of mappings");
        if (!check_yaml_node(out, merged) || !collect_entries(out, merged, entries)) return false;
    }
    return true;
}

static bool collect_entries(struct settings_output *out, const struct yaml_tree_node *mapping,
                            struct yaml_entries *entries)
{
    size_t first_rank = entries->count;
    const struct yaml_tree_node **merge = NULL;
    for (size_t i = 0; i < mapping->child_count; i += 2) {
        const struct yaml_tree_node *name = mapping->children[i];
        if (name->kind != YAML_TREE_SCALAR)
            return settings_fail_at_line(out, name->line,
                                         "the name is a list or a mapping; a value such as {{x}} needs quotes");
        if (!check_yaml_node(out, name)) return false;

        if (!is_merge_key(name)) {
            struct yaml_entry entry = {name, mapping->children[i + 1], entries->count, first_rank};
            MEM_APPEND(entries->items, entries->count, entries->capacity, entry);
        } else if (merge == NULL) {
            merge = &mapping->children[i];
        } else { /* libraries disagree on which one wins */
            return settings_fail_at_line(out, name->line,
                                         "<< occurs twice; write `<<: [*a, *b]`, in which the first wins");
        }
    }
    return merge == NULL || collect_merged(out, merge[0], merge[1], entries);
}

static int compare_entries_by_rank(const void *a, const void *b)
{
    size_t left = ((const struct yaml_entry *)a)->rank, right = ((const struct yaml_entry *)b)->rank;
    return (left > right) - (left < right);
}

static int compare_entries_by_name(const void *a, const void *b)
{
    int order = strcmp(((const struct yaml_entry *)a)->name->text, ((const struct yaml_entry *)b)->name->text);
    return order != 0 ? order : compare_entries_by_rank(a, b);
}

/* Leaves each name once, in the order of the text. The caller frees the items either way. */
static bool resolve_mapping(struct settings_output *out, const struct yaml_tree_node *mapping,
                            struct yaml_entries *entries)
{
    if (!collect_entries(out, mapping, entries)) return false;
    if (entries->count == 0) return true;
    qsort(entries->items, entries->count, sizeof *entries->items, compare_entries_by_name);

    size_t kept_count = 1;
    struct yaml_entry previous = entries->items[0];
    for (size_t i = 1; i < entries->count; i++) {
        struct yaml_entry entry = entries->items[i];
        if (strcmp(entry.name->text, previous.name->text) != 0) {
            entries->items[kept_count++] = entry;
        } else if (entry.first_rank == previous.first_rank) {
            buffer_append_string(out->problem, "the name ");
            buffer_append_quoted(out->problem, bytes_of_string(entry.name->text));
            return buffer_fail(out->problem, " occurs twice: at line %zu, and at line %zu", previous.name->line,
                               entry.name->line);
        }
        previous = entry;
    }
    entries->count = kept_count;
    qsort(entries->items, entries->count, sizeof *entries->items, compare_entries_by_rank);
    return true;
}

/* ---- lists as JSON ---- */

static bool has_json_spelling(const char *text)
{
    if (strcmp(text, "true") == 0 || strcmp(text, "false") == 0) return true;
    if (text[strspn(text, "0123456789+-.eE")] != '\0') return false;

    struct arena arena = {0};
    bool is_number = json_parse_verbatim(bytes_of_string(text), &arena, NULL) != NULL;
    arena_free(&arena);
    return is_number;
}

static bool append_yaml_as_json(struct settings_output *out, const struct yaml_tree_node *node, struct buffer *json);

static bool append_mapping_as_json(struct settings_output *out, const struct yaml_tree_node *node, struct buffer *json)
{
    struct yaml_entries entries = {0};
    bool good = resolve_mapping(out, node, &entries);
    buffer_append_byte(json, '{');
    for (size_t i = 0; good && i < entries.count; i++) {
        if (i > 0) buffer_append_byte(json, ',');
        json_append_terminal_safe(json, bytes_of_string(entries.items[i].name->text));
        buffer_append_byte(json, ':');
        good = append_yaml_as_json(out, entries.items[i].value, json);
    }
    buffer_append_byte(json, '}');
    mem_free(entries.items);
    return good;
}

static bool append_yaml_as_json(struct settings_output *out, const struct yaml_tree_node *node, struct buffer *json)
{
    if (!check_yaml_node(out, node)) return false;
    if (node->kind == YAML_TREE_MAPPING) return append_mapping_as_json(out, node, json);

    if (node->kind == YAML_TREE_LIST) {
        buffer_append_byte(json, '[');
        for (size_t i = 0; i < node->child_count; i++) {
            if (i > 0) buffer_append_byte(json, ',');
            if (!append_yaml_as_json(out, node->children[i], json)) return false;
        }
        buffer_append_byte(json, ']');
    } else if (is_null_scalar(node)) {
        buffer_append_string(json, "null");
    } else if (is_plain_scalar(node) && has_json_spelling(node->text)) {
        buffer_append_string(json, node->text);
    } else {
        json_append_terminal_safe(json, bytes_of_string(node->text));
    }
    return true;
}

/* ---- settings ---- */

static bool expand_yaml_node(struct settings_output *out, const struct yaml_tree_node *name,
                             const struct yaml_tree_node *node);

static bool expand_yaml_mapping(struct settings_output *out, const struct yaml_tree_node *mapping)
{
    struct yaml_entries entries = {0};
    size_t key_bytes = out->key.size;
    bool good = resolve_mapping(out, mapping, &entries);
    for (size_t i = 0; good && i < entries.count; i++) {
        const struct yaml_tree_node *name = entries.items[i].name;
        buffer_append_string(&out->key, name->text);
        good = (name->text[0] != '\0' || settings_fail_at_line(out, name->line, "the name is empty")) &&
               expand_yaml_node(out, name, entries.items[i].value);
        buffer_truncate(&out->key, key_bytes);
    }
    mem_free(entries.items);
    return good;
}

/* `name` is NULL for the whole document. */
static bool expand_yaml_node(struct settings_output *out, const struct yaml_tree_node *name,
                             const struct yaml_tree_node *node)
{
    if (!check_yaml_node(out, node)) return false;
    if (node->kind == YAML_TREE_MAPPING) {
        if (name != NULL) buffer_append_byte(&out->key, '/');
        return expand_yaml_mapping(out, node);
    }

    struct buffer value = {0};
    bool good = node->kind != YAML_TREE_LIST || append_yaml_as_json(out, node, &value);
    if (node->kind == YAML_TREE_SCALAR && !is_null_scalar(node)) buffer_append_string(&value, node->text);
    good = good && (name != NULL ? settings_add_at_line(out, buffer_bytes(&value), name->line)
                                 : settings_add_document(out, buffer_bytes(&value)));
    buffer_free(&value);
    return good;
}

bool settings_read_yaml(const char *text, struct settings_output *out)
{
    struct arena arena = {0};
    struct buffer why = {0};
    struct yaml_tree tree;
    bool good = yaml_tree_parse(bytes_of_string(text), "", SETTINGS_FILE_BYTES_MAX, &arena, &tree, &why);
    if (!good) {
        struct bytes message = bytes_trim(buffer_bytes(&why), ":\n"); /* without a path, it begins with the line */
        buffer_append_format(out->problem, "line %.*s", (int)message.size, (const char *)message.data);
    } else if (tree.next_document_line != 0) {
        good = settings_fail_at_line(out, tree.next_document_line, "a second document begins; give each its own file");
    } else if (tree.root != NULL && !is_null_scalar(tree.root)) {
        good = expand_yaml_node(out, NULL, tree.root);
    }
    buffer_free(&why);
    arena_free(&arena);
    return good;
}
