#include "cli/etcd/etcd_config_file.h"

#include <ctype.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/types.h"
#include "codec/yaml_tree.h"

#define EXPANDED_BYTES_MAX (2u * 1024 * 1024)

/* The number of ignored keys that are logged one by one. Any further ones are only counted. */
#define WARNINGS_MAX 200u

enum section { CLIENT_TLS, PEER_TLS, SOCKET_OPTIONS, DISCOVERY, SECTION_COUNT, TOP_LEVEL = SECTION_COUNT };
static const char *const section_names[SECTION_COUNT] = {"client-transport-security", "peer-transport-security",
                                                         "socket-options", "discovery-config"};

/* The keys that etcd 3.7 reads in each section. It doesn't read these flags at the top level. */
static const struct section_key {
    enum section section;
    const char *key;
    const char *flag; /* NULL if Coracle has no such setting */
} section_keys[] = {
    {CLIENT_TLS, "cert-file", "cert-file"},
    {CLIENT_TLS, "key-file", "key-file"},
    {CLIENT_TLS, "client-cert-file", "client-cert-file"},
    {CLIENT_TLS, "client-key-file", "client-key-file"},
    {CLIENT_TLS, "client-cert-auth", "client-cert-auth"},
    {CLIENT_TLS, "trusted-ca-file", "trusted-ca-file"},
    {CLIENT_TLS, "auto-tls", "auto-tls"},
    {CLIENT_TLS, "allowed-cn", NULL},
    {CLIENT_TLS, "allowed-hostname", "client-cert-allowed-hostname"},
    {PEER_TLS, "cert-file", "peer-cert-file"},
    {PEER_TLS, "key-file", "peer-key-file"},
    {PEER_TLS, "client-cert-file", "peer-client-cert-file"},
    {PEER_TLS, "client-key-file", "peer-client-key-file"},
    {PEER_TLS, "client-cert-auth", "peer-client-cert-auth"},
    {PEER_TLS, "trusted-ca-file", "peer-trusted-ca-file"},
    {PEER_TLS, "auto-tls", "peer-auto-tls"},
    {PEER_TLS, "allowed-cn", "peer-cert-allowed-cn"},
    {PEER_TLS, "allowed-hostname", "peer-cert-allowed-hostname"},
    {PEER_TLS, "skip-client-san-verification", "peer-skip-client-san-verification"},
    {SOCKET_OPTIONS, "reuse-port", "socket-reuse-port"},
    {SOCKET_OPTIONS, "reuse-address", "socket-reuse-address"},
    {DISCOVERY, "token", "discovery-token"},
};

/* The flags that etcd's file has no key for. */
static const char *const only_flags[] = {"config-file", "client-crl-file", "peer-crl-file"};

/* A key of the file, with its value. */
struct file_entry {
    enum section section;
    const struct yaml_tree_node *key, *value; /* NULL if the file has no such entry */
    bool is_merged;                           /* the entry comes from the value of a merge key, "<<" */
};

/* etcd doesn't document these names of its Go structs, but obeys some of their fields, such as CRLFile. */
static const char *const go_tls_names[] = {"ClientTLSInfo", "PeerTLSInfo"};

/* The reader first finds the entry that counts for each setting, since a later one replaces an earlier one. */
struct file_reader {
    const char *path;
    struct file_entry flags[ETCD_FLAG_COUNT], sections[SECTION_COUNT], client_common_names;
    struct file_entry go_tls_fields[ARRAY_COUNT(go_tls_names)];
    struct buffer *problems, *warnings;
    size_t warning_count;
};

/* ---- messages ---- */

static const char *entry_name(const struct file_entry *entry)
{
    return entry->key->text != NULL ? entry->key->text : "?";
}

static void append_entry_location(const struct file_reader *reader, const struct file_entry *entry, struct buffer *out)
{
    bool is_top = entry->section == TOP_LEVEL;
    buffer_append_format(out, "%s:%zu: %s%s%.100s", reader->path, entry->key->line,
                         is_top ? "" : section_names[entry->section], is_top ? "" : ".", entry_name(entry));
}

static void reject_entry(struct file_reader *reader, const struct file_entry *entry, const char *what,
                         const char *remedy)
{
    append_entry_location(reader, entry, reader->problems);
    buffer_append_format(reader->problems, ": %s; %s\n", what, remedy);
}

static void ignore_entry(struct file_reader *reader, const struct file_entry *entry, const char *why)
{
    if (++reader->warning_count > WARNINGS_MAX) return;
    append_entry_location(reader, entry, reader->warnings);
    buffer_append_format(reader->warnings, " has no effect: %s\n", why);
}

/* ---- keys ---- */

/* Returns the flag with this name, in any case, or ETCD_FLAG_COUNT. */
static unsigned find_flag(const char *name)
{
    char lower[64];
    size_t size = strnlen(name, sizeof lower);
    for (size_t i = 0; i < size; i++) lower[i] = (char)tolower((unsigned char)name[i]);
    return etcd_flag_find(bytes_of(lower, size));
}

static const struct section_key *section_key_of_flag(unsigned flag)
{
    for (size_t i = 0; flag < ETCD_FLAG_COUNT && i < ARRAY_COUNT(section_keys); i++) {
        const char *name = section_keys[i].flag;
        if (name != NULL && strcmp(name, etcd_flags[flag].name) == 0) return &section_keys[i];
    }
    return NULL;
}

/* Returns the place for this entry, or NULL if etcd doesn't read its key. */
static struct file_entry *find_slot(struct file_reader *reader, const struct file_entry *entry)
{
    const char *name = entry_name(entry);
    for (const struct section_key *row = section_keys; row < section_keys + ARRAY_COUNT(section_keys); row++) {
        if (row->section != entry->section || strcasecmp(row->key, name) != 0) continue;
        return row->flag != NULL ? &reader->flags[find_flag(row->flag)] : &reader->client_common_names;
    }
    if (entry->section != TOP_LEVEL) return NULL;

    for (size_t i = 0; i < SECTION_COUNT; i++) {
        if (strcasecmp(section_names[i], name) == 0) return &reader->sections[i];
    }
    for (size_t i = 0; i < ARRAY_COUNT(go_tls_names); i++) {
        if (strcasecmp(go_tls_names[i], name) == 0 && entry->value->child_count > 0) return &reader->go_tls_fields[i];
    }
    unsigned flag = find_flag(name);
    if (flag == ETCD_FLAG_COUNT) return NULL;
    if (text_find(etcd_flags[flag].name, only_flags, ARRAY_COUNT(only_flags)) < ARRAY_COUNT(only_flags)) return NULL;
    /* etcd 3.5 reads some keys at the top level that are now in a section. Their names begin with "experimental-". */
    bool is_older = strncasecmp(name, "experimental-", strlen("experimental-")) == 0;
    return is_older || section_key_of_flag(flag) == NULL ? &reader->flags[flag] : NULL;
}

/* People often write a flag's name where etcd wants a key in a section. So name that key, if there is one. */
static void ignore_unknown_entry(struct file_reader *reader, const struct file_entry *entry)
{
    if (reader->warning_count >= WARNINGS_MAX) {
        reader->warning_count++;
        return;
    }
    struct buffer why = {0};
    char *flag = mem_format("%s%s", entry->section == PEER_TLS ? "peer-" : "", entry_name(entry));
    const struct section_key *meant = section_key_of_flag(find_flag(flag));
    if (meant == NULL) meant = section_key_of_flag(find_flag(entry_name(entry)));
    buffer_append_string(&why, "etcd has no such key");
    if (meant != NULL) buffer_append_format(&why, "; did you mean %s.%s?", section_names[meant->section], meant->key);
    ignore_entry(reader, entry, buffer_string(&why));
    buffer_free(&why);
    mem_free(flag);
}

static bool has_older_name(const struct file_entry *entry)
{
    unsigned flag = entry->section == TOP_LEVEL ? find_flag(entry_name(entry)) : ETCD_FLAG_COUNT;
    return flag < ETCD_FLAG_COUNT && strcasecmp(entry_name(entry), etcd_flags[flag].name) != 0;
}

static void collect_entry(struct file_reader *reader, const struct file_entry *entry)
{
    struct file_entry *slot = find_slot(reader, entry);
    if (slot == NULL) {
        ignore_unknown_entry(reader, entry);
        return;
    }
    if (slot->key != NULL && has_older_name(entry) && !has_older_name(slot)) {
        ignore_entry(reader, entry, "the file also has this setting under its current name");
        return;
    }
    if (slot->key != NULL && !slot->is_merged) {
        char why[64];
        text_format(why, sizeof why, "line %zu replaces it", entry->key->line);
        ignore_entry(reader, slot, why);
    }
    *slot = *entry;
}

static void collect_mapping(struct file_reader *reader, enum section section, const struct yaml_tree_node *mapping,
                            bool is_merged);

/* Collects the entries of "<<: *a" or "<<: [*a, *b]". In a list, the first mapping takes precedence. */
static void collect_merge(struct file_reader *reader, const struct file_entry *merge)
{
    bool is_list = merge->value->kind == YAML_TREE_LIST;
    for (size_t i = is_list ? merge->value->child_count : 1; i > 0; i--) {
        const struct yaml_tree_node *mapping = is_list ? merge->value->children[i - 1] : merge->value;
        if (mapping->kind == YAML_TREE_MAPPING) {
            collect_mapping(reader, merge->section, mapping, true);
        } else if (reader->problems->size == 0) {
            reject_entry(reader, merge, "can only merge mappings", "write <<: *ANCHOR");
        }
    }
}

static void collect_mapping(struct file_reader *reader, enum section section, const struct yaml_tree_node *mapping,
                            bool is_merged)
{
    for (size_t i = 0; i < mapping->child_count; i += 2) {
        struct file_entry entry = {section, mapping->children[i], mapping->children[i + 1], is_merged};
        if (entry.key->is_plain && strcmp(entry_name(&entry), "<<") == 0) {
            collect_merge(reader, &entry);
        } else {
            collect_entry(reader, &entry);
        }
    }
}

/* ---- values ---- */

/* Returns true if there is no value, as in "key:", "key: ~" and "key: null". */
static bool is_null(const struct yaml_tree_node *node)
{
    static const char *const words[] = {"", "~", "null", "Null", "NULL"};
    return node->is_plain && node->text != NULL &&
           text_find(node->text, words, ARRAY_COUNT(words)) < ARRAY_COUNT(words);
}

/* Appends a scalar, or a list of scalars joined with commas. Returns false for any other node. */
static bool append_yaml_value(const struct yaml_tree_node *value, struct buffer *out)
{
    if (value->text != NULL) buffer_append_string(out, value->text);
    if (value->kind != YAML_TREE_LIST) return value->text != NULL;

    for (size_t i = 0; i < value->child_count; i++) {
        if (value->children[i]->text == NULL) return false;
        if (i > 0) buffer_append_byte(out, ',');
        buffer_append_string(out, value->children[i]->text);
    }
    return true;
}

bool etcd_config_file_parse_float(const char *text, int64_t *out)
{
    char *end;
    double value = strtod(text, &end);
    if (end == text || *end != '\0' || !(fabs(value) < 0x1p63) || value != floor(value)) return false;
    *out = (int64_t)value;
    return true;
}

/* A duration without a unit is a number of nanoseconds, in any of YAML's spellings. */
static void add_unit_to_duration(struct buffer *text)
{
    int64_t number;
    if (!options_parse_go_integer(buffer_string(text), &number) &&
        !etcd_config_file_parse_float(buffer_string(text), &number))
        return;
    buffer_clear(text);
    buffer_append_format(text, "%" PRId64 "ns", number);
}

static void read_flag_value(struct file_reader *reader, unsigned flag, struct etcd_file_value *out)
{
    const struct file_entry *entry = &reader->flags[flag];
    if (entry->key == NULL || is_null(entry->value)) return;

    struct buffer text = {0}, from = {0};
    bool is_text = append_yaml_value(entry->value, &text);
    bool fits = is_text && (!etcd_flags[flag].is_switch || etcd_switch(buffer_string(&text)) != NULL);
    if (!fits && etcd_flags[flag].effect == IGNORED) {
        ignore_entry(reader, entry, etcd_flags[flag].text);
    } else if (!is_text) {
        reject_entry(reader, entry, "is neither a string nor a list of strings", "write KEY: VALUE");
    } else {
        if (etcd_flag_is_duration(flag)) add_unit_to_duration(&text);
        append_entry_location(reader, entry, &from);
        *out = (struct etcd_file_value){mem_copy_string(buffer_string(&text)), mem_copy_string(buffer_string(&from))};
    }
    buffer_free(&text);
    buffer_free(&from);
}

static void read_root(struct file_reader *reader, const struct yaml_tree_node *root,
                      struct etcd_file_value out[static ETCD_FLAG_COUNT])
{
    collect_mapping(reader, TOP_LEVEL, root, false);
    for (enum section section = 0; section < SECTION_COUNT; section++) {
        const struct file_entry *entry = &reader->sections[section];
        if (entry->key == NULL || is_null(entry->value)) continue;
        if (entry->value->kind == YAML_TREE_MAPPING) {
            collect_mapping(reader, section, entry->value, false);
        } else {
            reject_entry(reader, entry, "isn't a section", "indent its keys below it");
        }
    }

    for (unsigned flag = 0; flag < ETCD_FLAG_COUNT; flag++) read_flag_value(reader, flag, &out[flag]);

    /* Ignoring these keys would admit clients that etcd rejects. */
    const struct file_entry *names = &reader->client_common_names;
    if (names->key != NULL && !is_null(names->value) && names->value->expanded_bytes > 1) {
        reject_entry(reader, names, "is not supported",
                     "restrict clients with allowed-hostname, or with users that are named after their certificates");
    }
    for (size_t i = 0; i < ARRAY_COUNT(go_tls_names); i++) {
        if (reader->go_tls_fields[i].key == NULL) continue;
        reject_entry(reader, &reader->go_tls_fields[i], "is not supported",
                     "use the sections for transport security, and CORACLE_CLIENT_CRL_FILE or CORACLE_PEER_CRL_FILE");
    }
    if (reader->warning_count > WARNINGS_MAX) {
        buffer_append_format(reader->warnings, "%s: %zu more keys have no effect\n", reader->path,
                             reader->warning_count - WARNINGS_MAX);
    }
}

bool etcd_config_file_parse(struct bytes text, const char *path, struct etcd_file_value out[static ETCD_FLAG_COUNT],
                            struct buffer *problems, struct buffer *warnings)
{
    struct buffer found = {0};
    struct file_reader reader = {.path = path, .problems = &found, .warnings = warnings};
    struct arena arena = {0};
    struct yaml_tree tree;
    if (yaml_tree_parse(text, path, EXPANDED_BYTES_MAX, &arena, &tree, &found) && tree.root != NULL) {
        if (tree.root->kind == YAML_TREE_MAPPING) {
            read_root(&reader, tree.root, out);
        } else if (!is_null(tree.root)) {
            buffer_append_format(&found, "%s:%zu: isn't a YAML mapping; write one KEY: VALUE per line\n", path,
                                 tree.root->line);
        }
    }
    if (tree.next_document_line != 0) {
        buffer_append_format(warnings, "%s:%zu: the rest has no effect: etcd reads only the first YAML document\n",
                             path, tree.next_document_line);
    }

    bool good = found.size == 0;
    buffer_append(problems, found.data, found.size);
    buffer_free(&found);
    arena_free(&arena);
    return good;
}

void etcd_config_file_free(struct etcd_file_value values[static ETCD_FLAG_COUNT])
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        mem_free(values[i].text);
        mem_free(values[i].from);
    }
}
