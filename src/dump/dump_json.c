/*
 * dump_json.c - reads the three kinds of JSON dumps:
 *
 *     coracle export        {"prefix":"a/","revision":7,"keys":[{"k":"a/b","v":"text"}],"count":1,"leased":0}
 *     etcdctl get -w json   {"header":{…},"kvs":[{"key":"YS9i","value":"dGV4dA==",…}],"count":1}
 *     consul kv export      [{"key":"a/b","flags":0,"value":"dGV4dA=="}]
 *
 * People edit these files, so an unknown member is an error: a misspelled "value" would empty a key.
 */
#include "dump/dump.h"

#include <inttypes.h>

#include "codec/base64.h"
#include "codec/json.h"

#define DUMP_KINDS_TEXT "`coracle export`, `etcdctl get -w json` or `consul kv export`"

#define FOREIGN_JSON_TEXT                                                                                              \
    "this JSON isn't from " DUMP_KINDS_TEXT ". To store a file as one value, use `coracle put KEY --file=PATH`"

/* LockFlagValue and SemaphoreFlagValue of Consul's Go client. A dump shows in no other way that a key is a lock. */
#define CONSUL_LOCK_FLAGS 0x2ddccbc058a50c18u
#define CONSUL_SEMAPHORE_FLAGS 0xe0f69a2baa414de0u

struct dump_reader {
    struct dump *dump;
    struct buffer *problem;
    struct buffer key, value; /* of the current entry */
    bool has_values;          /* an entry of etcd has had a value */
};

/* `known` ends with NULL. */
static bool check_members(const json_t *object, const char *const *known, struct buffer *problem)
{
    if (!json_is_object(object)) return buffer_fail(problem, "it isn't an object");

    for (void *at = json_object_iter((json_t *)object); at != NULL; at = json_object_iter_next((json_t *)object, at)) {
        const char *name = json_object_iter_key(at);
        size_t i = 0;
        while (known[i] != NULL && strcmp(known[i], name) != 0) i++;
        if (known[i] != NULL) continue;

        buffer_append_string(problem, "unknown member ");
        buffer_append_quoted(problem, bytes_of_string(name));
        return false;
    }
    return true;
}

/* Many plain words, such as "yes" and "db-primary", would pass for the other forms of base64. */
static bool append_decoded(struct bytes text, struct buffer *out)
{
    size_t size = base64_decoded_bytes(text);
    if (size == SIZE_MAX) return false;

    buffer_reserve(out, size + 1);
    bool good = base64_decode(text, out->data + out->size);
    buffer_truncate(out, out->size + (good ? size : 0));
    return good;
}

/* Replaces `out` with the member's text, or with what that encodes. */
static bool read_string(const json_t *object, const char *name, bool is_base64, struct buffer *out,
                        struct buffer *problem)
{
    const json_t *member = json_object_get(object, name);
    struct bytes text = json_bytes(member);
    if (text.data == NULL)
        return buffer_fail(problem, "\"%s\" %s", name, member == NULL ? "is missing" : "isn't a string");

    buffer_clear(out);
    if (!is_base64) buffer_append(out, text.data, text.size);
    return !is_base64 || append_decoded(text, out) || buffer_fail(problem, "\"%s\" isn't base64 with padding", name);
}

/* Reads what json_append_data has written. */
static bool read_data(const json_t *object, const char *name, const char *encoded_name, struct buffer *out,
                      struct buffer *problem)
{
    bool is_base64 = json_object_get(object, encoded_name) != NULL;
    if (is_base64 && json_object_get(object, name) != NULL)
        return buffer_fail(problem, "it has both \"%s\" and \"%s\"", name, encoded_name);
    return read_string(object, is_base64 ? encoded_name : name, is_base64, out, problem);
}

/* etcd omits a number that is zero, and its gateway writes numbers as strings. */
static bool is_set_number(const json_t *number)
{
    if (json_is_integer(number)) return json_integer_value(number) != 0;
    return number != NULL && !json_is_null(number) && !bytes_equal(json_bytes(number), bytes_of_string("0"));
}

static bool add_entry(struct dump_reader *reader)
{
    if (reader->key.size == 0) return buffer_fail(reader->problem, "its key is empty");
    dump_add(reader->dump, buffer_bytes(&reader->key), buffer_bytes(&reader->value));
    return true;
}

static bool read_export_entry(struct dump_reader *reader, const json_t *entry)
{
    static const char *const known[] = {"k", "v", "k_base64", "v_base64", NULL};
    return check_members(entry, known, reader->problem) &&
           read_data(entry, "k", "k_base64", &reader->key, reader->problem) &&
           read_data(entry, "v", "v_base64", &reader->value, reader->problem) && add_entry(reader);
}

static bool read_etcd_entry(struct dump_reader *reader, const json_t *entry)
{
    static const char *const known[] = {"key", "create_revision", "mod_revision", "version", "value", "lease", NULL};
    if (!check_members(entry, known, reader->problem) ||
        !read_string(entry, "key", true, &reader->key, reader->problem))
        return false;

    buffer_clear(&reader->value);
    bool has_value = json_object_get(entry, "value") != NULL;
    if (has_value && !read_string(entry, "value", true, &reader->value, reader->problem)) return false;
    reader->has_values |= has_value;

    if (!is_set_number(json_object_get(entry, "lease"))) return add_entry(reader);
    reader->dump->leased_count++;
    return true;
}

static bool is_consul_lock(const json_t *flags)
{
    bool is_negative = false;
    uint64_t number = (uint64_t)json_integer_value(flags);
    const char *large = json_number_text(flags);
    if (large != NULL && !json_integer_of_text(bytes_of_string(large), &is_negative, &number)) return false;
    return !is_negative && (number == CONSUL_LOCK_FLAGS || number == CONSUL_SEMAPHORE_FLAGS);
}

static bool read_consul_entry(struct dump_reader *reader, const json_t *entry)
{
    static const char *const known[] = {"key", "flags", "value", "namespace", "partition", NULL};
    if (!check_members(entry, known, reader->problem) ||
        !read_string(entry, "key", false, &reader->key, reader->problem))
        return false;

    buffer_clear(&reader->value);
    bool is_empty = json_is_null(json_object_get(entry, "value"));
    if (!is_empty && !read_string(entry, "value", true, &reader->value, reader->problem)) return false;

    /* Without its session, the key would hold `etcdctl lock` of the same name forever. */
    if (is_consul_lock(json_object_get(entry, "flags"))) {
        reader->dump->lock_count++;
        return true;
    }
    /* Consul's UI makes such a key for each folder. It could become neither a file nor a variable. */
    if (reader->value.size == 0 && reader->key.size > 0 && reader->key.data[reader->key.size - 1] == '/') {
        reader->dump->folder_count++;
        return true;
    }
    reader->dump->flagged_count += is_set_number(json_object_get(entry, "flags"));
    return add_entry(reader);
}

static bool read_entries(struct dump_reader *reader, const json_t *entries,
                         bool (*read_entry)(struct dump_reader *reader, const json_t *entry))
{
    if (entries != NULL && !json_is_array(entries)) return buffer_fail(reader->problem, "its keys aren't an array");

    reader->dump->is_json_dump = true;
    for (size_t i = 0; i < json_array_size(entries); i++) {
        if (!read_entry(reader, json_array_get(entries, i))) return buffer_fail(reader->problem, " (entry %zu)", i + 1);
    }
    return true;
}

static bool check_count(const json_t *document, const json_t *entries, struct buffer *problem)
{
    const json_t *member = json_object_get(document, "count");
    int64_t count = json_integer_value(member);
    if (member != NULL && !json_is_integer(member) && !bytes_parse_decimal(json_bytes(member), INT64_MAX, &count))
        return buffer_fail(problem, "\"count\" isn't a number");

    return (uint64_t)count == json_array_size(entries) ||
           buffer_fail(problem,
                       "it lists %zu keys, but its \"count\" is %" PRId64 ", so it may be incomplete. If you have "
                       "added or removed keys, correct the count",
                       json_array_size(entries), count);
}

static bool read_export(struct dump_reader *reader, const json_t *document)
{
    static const char *const known[] = {"prefix", "prefix_base64", "revision", "keys", "count", "leased", NULL};
    const json_t *entries = json_object_get(document, "keys");
    if (!check_members(document, known, reader->problem) || !check_count(document, entries, reader->problem) ||
        !read_data(document, "prefix", "prefix_base64", &reader->key, reader->problem))
        return false;

    struct dump *dump = reader->dump;
    dump->prefix = bytes_of(arena_copy(&dump->arena, reader->key.data, reader->key.size), reader->key.size);
    return read_entries(reader, entries, read_export_entry);
}

static bool read_etcd_dump(struct dump_reader *reader, const json_t *document)
{
    static const char *const known[] = {"header", "kvs", "more", "count", NULL};
    const json_t *entries = json_object_get(document, "kvs"), *more = json_object_get(document, "more");
    if (more != NULL && !json_is_false(more))
        return buffer_fail(reader->problem, "it has \"more\", so keys are missing; make the dump without --limit");
    if (!check_members(document, known, reader->problem) || !check_count(document, entries, reader->problem) ||
        !read_entries(reader, entries, read_etcd_entry))
        return false;

    /* etcd omits an empty value, so these two cases look the same. */
    return reader->has_values || reader->dump->count == 0 ||
           buffer_fail(reader->problem, "none of its keys has a value, as with --keys-only. If all values really are "
                                        "empty, make the dump with `coracle export`, which works with an etcd, too");
}

static bool read_document(struct dump_reader *reader, const json_t *document, struct bytes rest)
{
    if (json_object_get(document, "k") != NULL || json_object_get(document, "k_base64") != NULL) {
        return buffer_fail(reader->problem, "these are the lines of `get --json`, which don't show whether they are "
                                            "complete; make the dump with `coracle export`");
    }
    if (bytes_trim(rest, " \t\r\n").size > 0)
        return buffer_fail(reader->problem, "more text follows the JSON document; import one dump at a time");

    if (json_is_array(document)) return read_entries(reader, document, read_consul_entry);
    if (json_object_get(document, "keys") != NULL) return read_export(reader, document);
    if (json_object_get(document, "header") != NULL || json_object_get(document, "kvs") != NULL)
        return read_etcd_dump(reader, document);
    return buffer_fail(reader->problem, FOREIGN_JSON_TEXT);
}

/* The parser takes up to 350 bytes for a value, so it needs 200 times the size of [{},{},…]. The densest dump has three
   values in the 17 bytes of {"k":"a","v":""} and a comma. A small text is parsed anyway, for a better message. */
static bool check_value_count(struct bytes text, struct buffer *problem)
{
    size_t count = json_count_values(text);
    if (count > text.size / 5 + JSON_REQUEST_VALUES_MAX) return buffer_fail(problem, FOREIGN_JSON_TEXT);
    return count <= DUMP_JSON_VALUES_MAX ||
           buffer_fail(problem, "it has more than %u JSON values; dump one prefix at a time", DUMP_JSON_VALUES_MAX);
}

bool dump_read_json(struct bytes text, struct dump *dump, struct buffer *problem)
{
    if (bytes_trim(text, " \t\r\n").size == 0)
        return buffer_fail(problem, "it is empty; the command that should have written it may have failed");
    if (!check_value_count(text, problem)) return false;

    struct arena arena = {0};
    size_t used_bytes;
    const json_t *document = json_parse_data(text, &used_bytes, &arena, problem);
    if (document == NULL) {
        arena_free(&arena);
        return buffer_fail(problem, "; it must be the complete output of " DUMP_KINDS_TEXT);
    }

    struct dump_reader reader = {.dump = dump, .problem = problem};
    bool good = read_document(&reader, document, bytes_of(text.data + used_bytes, text.size - used_bytes));
    buffer_free(&reader.key);
    buffer_free(&reader.value);
    arena_free(&arena);
    return good && dump_sort(dump, problem);
}
