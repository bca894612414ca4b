#include "node/audit_reader.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hex.h"
#include "base/mem.h"
#include "base/types.h"
#include "codec/json.h"

/* Longer than any line that a node writes. */
#define BLOCK_BYTES (256u * 1024)
#define REVISION_FIELD ",\"revision\":"

struct audit_reader {
    const char *path, *node_id, *since;
    unsigned next_file;    /* 0 for FILE, 1 for FILE.1, … */
    int fd;                /* -1 between two files */
    uint64_t unread_bytes; /* at the beginning of the open file */
    uint64_t read_bytes;
    uint8_t *block;
    struct arena line; /* the parsed line */

    struct audit_authors authors;
    uint32_t capacity;
    struct buffer fields; /* of the latest author that was found */
    struct arena texts;   /* the authors' fields */
    size_t text_bytes;
};

struct audit_reader *audit_reader_new(const char *path, const char *node_id, const char *since)
{
    struct audit_reader *reader = mem_alloc(sizeof *reader);
    *reader = (struct audit_reader){
        .path = path, .node_id = node_id, .since = since, .fd = -1, .block = mem_alloc(BLOCK_BYTES)};
    return reader;
}

void audit_reader_free(struct audit_reader *reader)
{
    if (reader == NULL) return;
    if (reader->fd >= 0) close(reader->fd);
    mem_free(reader->block);
    mem_free(reader->authors.items);
    arena_free(&reader->line);
    arena_free(&reader->texts);
    buffer_free(&reader->fields);
    mem_free(reader);
}

const struct audit_authors *audit_reader_authors(const struct audit_reader *reader)
{
    return &reader->authors;
}

/* ---- lines; a function that returns false ends the reading ---- */

static void append_text_field(struct buffer *out, const char *name, struct bytes text)
{
    buffer_append_byte(out, ',');
    json_append_format(out, "%s:%.*s", name, JSON_BYTES(text));
}

/* The fields are encoded again, so they are valid JSON whatever the file holds. */
static void append_author_fields(const json_t *line, struct buffer *out)
{
    static const char *const names[] = {"user",    "user_base64", "certificate", "certificate_base64",
                                        "address", "proxy",       "method",      "method_base64"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct bytes text = json_bytes(json_object_get(line, names[i]));
        if (text.data != NULL) append_text_field(out, names[i], text);
    }
    if (out->size == 0)
        append_text_field(out, "action", bytes_of_string(json_get_text(line, "action"))); /* no client */
}

static bool audit_reader_add_author(struct audit_reader *reader, int64_t revision, const json_t *line)
{
    struct audit_authors *authors = &reader->authors;
    buffer_clear(&reader->fields);
    append_author_fields(line, &reader->fields);

    struct audit_author author = {.revision = revision};
    if (authors->count > 0) author.fields = authors->items[authors->count - 1].fields;
    if (!bytes_equal(author.fields, buffer_bytes(&reader->fields))) {
        author.fields =
            bytes_of(arena_copy(&reader->texts, reader->fields.data, reader->fields.size), reader->fields.size);
        reader->text_bytes += reader->fields.size;
    }
    MEM_APPEND(authors->items, authors->count, reader->capacity, author);
    return authors->count < AUDIT_AUTHORS_COUNT_MAX && reader->text_bytes < AUDIT_AUTHORS_BYTES_MAX;
}

static bool audit_reader_take_line(struct audit_reader *reader, struct bytes text)
{
    if (memmem(text.data, text.size, REVISION_FIELD, strlen(REVISION_FIELD)) == NULL) return true; /* saves parsing */
    arena_reset(&reader->line);
    const json_t *line = json_parse_request(text, NULL, &reader->line, NULL);
    int64_t revision = json_get_integer(line, "revision");
    uint64_t cluster_id;
    if (revision <= 0 || strcmp(json_get_text(line, "node"), reader->node_id) != 0 ||
        strcmp(json_get_text(line, "outcome"), "ok") != 0 ||
        !hex_decode_number(bytes_of_string(json_get_text(line, "cluster_id")), &cluster_id)) {
        return true;
    }

    struct audit_authors *authors = &reader->authors;
    if (strcmp(json_get_text(line, "time"), reader->since) < 0) return false;
    if (authors->count == 0) {
        authors->cluster_id = cluster_id;
    } else if (cluster_id != authors->cluster_id || revision >= authors->items[authors->count - 1].revision) {
        return false;
    }
    return audit_reader_add_author(reader, revision, line);
}

/* ---- files ---- */

static bool audit_reader_open_next(struct audit_reader *reader)
{
    unsigned number = reader->next_file++;
    char *path = number == 0 ? mem_copy_string(reader->path) : mem_format("%s.%u", reader->path, number);
    struct stat status;
    if (stat(path, &status) == 0 && S_ISREG(status.st_mode)) {
        reader->fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
        reader->unread_bytes = (uint64_t)status.st_size;
    }
    mem_free(path);
    return reader->fd >= 0;
}

bool audit_reader_step(struct audit_reader *reader)
{
    if (reader->fd < 0 && !audit_reader_open_next(reader)) return false;
    size_t size = (size_t)min_u64(reader->unread_bytes, BLOCK_BYTES);
    uint64_t offset = reader->unread_bytes - size;
    if (pread(reader->fd, reader->block, size, (off_t)offset) != (ssize_t)size) return false;
    reader->read_bytes += size;

    size_t end = size;
    for (const uint8_t *newline; (newline = memrchr(reader->block, '\n', end)) != NULL;) {
        size_t at = (size_t)(newline - reader->block);
        if (!audit_reader_take_line(reader, bytes_of(newline + 1, end - at - 1))) return false;
        end = at;
    }

    /* The block's first line may begin in the next block, which therefore overlaps. A block without a newline is junk. */
    reader->unread_bytes = end < size ? offset + end : offset;
    if (offset == 0) {
        close(reader->fd);
        reader->fd = -1;
        if (!audit_reader_take_line(reader, bytes_of(reader->block, end))) return false;
    }
    return reader->read_bytes < AUDIT_READER_BYTES_MAX;
}
