#include "cli/etcd/etcd_config_file.h"

#include <string.h>
#include <yaml.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/types.h"

struct yaml_reader {
    yaml_document_t document;
    const char *path;
    struct etcd_file_value *values;
    struct buffer *problems, *warnings;
};

/* The sections of the YAML file. A key in a section maps to the flag whose name is `prefix` followed by that key. */
static const struct yaml_section {
    const char *key, *prefix;
    const char *prefix_of_allowed; /* replaces `prefix` for the YAML keys allowed-cn and allowed-hostname */
} sections[] = {
    {"client-transport-security", "", "client-cert-"},
    {"peer-transport-security", "peer-", "peer-cert-"},
    {"socket-options", "socket-", "socket-"},
};

/* A location in the file, used as the prefix of errors and warnings. */
struct yaml_location {
    size_t line;
    const char *section; /* NULL if there is none */
    const char *key;
};

static void append_yaml_location(const struct yaml_reader *reader, const struct yaml_location *location,
                                 struct buffer *out)
{
    buffer_append_format(out, "%s:%zu: %s%s%.100s", reader->path, location->line,
                         location->section != NULL ? location->section : "", location->section != NULL ? "." : "",
                         location->key);
}

static void add_yaml_problem(struct yaml_reader *reader, const struct yaml_location *location, const char *what,
                             const char *remedy)
{
    append_yaml_location(reader, location, reader->problems);
    buffer_append_format(reader->problems, ": %s; %s\n", what, remedy);
}

/* Returns the text of a scalar. Returns NULL if the node isn't a scalar, or if its text contains a zero byte. */
static const char *scalar_text(const yaml_node_t *node)
{
    const char *text = node->type == YAML_SCALAR_NODE ? (const char *)node->data.scalar.value : NULL;
    return text != NULL && strlen(text) == node->data.scalar.length ? text : NULL;
}

/* Returns true if there is no value: "key:", "key: ~" or "key: null". */
static bool is_null(const yaml_node_t *node)
{
    const char *text = scalar_text(node);
    return text != NULL && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           (text[0] == '\0' || strcmp(text, "~") == 0 || strcmp(text, "null") == 0);
}

/* Appends a scalar, or a list of scalars joined with commas. Returns false for any other node. */
static bool append_yaml_value(struct yaml_reader *reader, const yaml_node_t *value, struct buffer *out)
{
    const char *text = scalar_text(value);
    if (text != NULL) buffer_append_string(out, text);
    if (value->type != YAML_SEQUENCE_NODE) return text != NULL;
    const yaml_node_item_t *start = value->data.sequence.items.start;
    for (const yaml_node_item_t *item = start; item < value->data.sequence.items.top; item++) {
        text = scalar_text(yaml_document_get_node(&reader->document, *item));
        if (text == NULL) return false;
        if (item != start) buffer_append_byte(out, ',');
        buffer_append_string(out, text);
    }
    return true;
}

static unsigned find_flag(const char *prefix, const char *key)
{
    struct buffer name = {0};
    buffer_append_format(&name, "%s%s", prefix, key);
    unsigned flag = etcd_flag_find(buffer_bytes(&name));
    buffer_free(&name);
    return flag;
}

static void store_yaml_value(struct yaml_reader *reader, const struct yaml_location *location, unsigned flag,
                             const yaml_node_t *value)
{
    struct buffer text = {0}, from = {0};
    if (is_null(value)) return;
    if (reader->values[flag].text != NULL) {
        add_yaml_problem(reader, location, "is given twice", "remove one");
    } else if (!append_yaml_value(reader, value, &text)) {
        add_yaml_problem(reader, location, "is neither a string nor a list of strings", "write KEY: VALUE");
    } else {
        if (etcd_flag_is_duration(flag) && text.size > 0 && text.data[text.size - 1] <= '9')
            buffer_append_string(&text, "ns");
        buffer_append_byte(&text, '\0');
        append_yaml_location(reader, location, &from);
        buffer_append_byte(&from, '\0');
        reader->values[flag] = (struct etcd_file_value){(char *)text.data, (char *)from.data};
        return;
    }
    buffer_free(&text);
}

static void read_section(struct yaml_reader *reader, const struct yaml_section *section, const yaml_node_t *node)
{
    if (node->type != YAML_MAPPING_NODE) {
        struct yaml_location location = {node->start_mark.line + 1, NULL, section->key};
        if (!is_null(node)) add_yaml_problem(reader, &location, "isn't a section", "indent its keys below it");
        return;
    }
    for (const yaml_node_pair_t *pair = node->data.mapping.pairs.start; pair < node->data.mapping.pairs.top; pair++) {
        const yaml_node_t *key = yaml_document_get_node(&reader->document, pair->key);
        const char *name = scalar_text(key);
        struct yaml_location location = {key->start_mark.line + 1, section->key, name != NULL ? name : "?"};
        bool allowed = strncmp(location.key, "allowed-", strlen("allowed-")) == 0;
        unsigned flag = find_flag(allowed ? section->prefix_of_allowed : section->prefix, location.key);
        if (flag < ETCD_FLAG_COUNT) {
            store_yaml_value(reader, &location, flag, yaml_document_get_node(&reader->document, pair->value));
        } else {
            add_yaml_problem(reader, &location, "is not supported", "remove it");
        }
    }
}

static void read_yaml_key(struct yaml_reader *reader, const yaml_node_t *key, const yaml_node_t *value)
{
    const char *name = scalar_text(key);
    struct yaml_location location = {key->start_mark.line + 1, NULL, name != NULL ? name : "?"};
    const struct yaml_section *section = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(sections); i++) {
        if (strcmp(sections[i].key, location.key) == 0) section = &sections[i];
    }
    unsigned flag = find_flag("", location.key);
    if (section != NULL) {
        read_section(reader, section, value);
    } else if (strcmp(location.key, "discovery-config") == 0) {
        add_yaml_problem(reader, &location, "is not supported", "list the members in initial-cluster or discovery-srv");
    } else if (flag < ETCD_FLAG_COUNT && flag != FLAG_CONFIG_FILE) {
        store_yaml_value(reader, &location, flag, value);
    } else {
        append_yaml_location(reader, &location, reader->warnings);
        buffer_append_string(reader->warnings, " has no effect: etcd has no such key\n");
    }
}

bool etcd_config_file_parse(struct bytes text, const char *path, struct etcd_file_value out[static ETCD_FLAG_COUNT],
                            struct buffer *problems, struct buffer *warnings)
{
    struct yaml_reader reader = {.path = path, .values = out, .problems = problems, .warnings = warnings};
    size_t problems_before = problems->size;
    yaml_parser_t parser;
    CHECK(yaml_parser_initialize(&parser) == 1);
    yaml_parser_set_input_string(&parser, text.data, text.size);
    if (yaml_parser_load(&parser, &reader.document) == 0) {
        CHECK(parser.error != YAML_MEMORY_ERROR);
        buffer_append_format(problems, "%s:%zu: is not valid YAML (%s); correct the file\n", path,
                             parser.problem_mark.line + 1, parser.problem);
    } else {
        const yaml_node_t *root = yaml_document_get_root_node(&reader.document);
        if (root != NULL && root->type == YAML_MAPPING_NODE) {
            const yaml_node_pair_t *pair = root->data.mapping.pairs.start;
            for (; pair < root->data.mapping.pairs.top; pair++) {
                read_yaml_key(&reader, yaml_document_get_node(&reader.document, pair->key),
                              yaml_document_get_node(&reader.document, pair->value));
            }
        } else if (root != NULL) {
            buffer_append_format(problems, "%s:%zu: isn't a YAML mapping; write one KEY: VALUE per line\n", path,
                                 root->start_mark.line + 1);
        }
        yaml_document_delete(&reader.document);
    }
    yaml_parser_delete(&parser);
    return problems->size == problems_before;
}

void etcd_config_file_free(struct etcd_file_value values[static ETCD_FLAG_COUNT])
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        mem_free(values[i].text);
        mem_free(values[i].from);
    }
}
