#include "dump/settings.h"

#include <strings.h>

#include "base/check.h"
#include "base/types.h"
#include "base/utf8.h"
#include "dump/settings_formats.h"
#include "os/text_file.h"

static const struct settings_format {
    const char *ending;
    bool (*read)(const char *text, struct settings_output *out);
    bool is_nested;
} settings_formats[] = {
    {".env", settings_read_dotenv, false},
    {".json", settings_read_json, true},
    {".yaml", settings_read_yaml, true},
    {".yml", settings_read_yaml, true},
    {".properties", settings_read_properties, false},
};

static const struct settings_format *find_settings_format(const char *name)
{
    const char *ending = strrchr(name, '.');
    for (size_t i = 0; ending != NULL && i < ARRAY_COUNT(settings_formats); i++) {
        if (strcasecmp(ending, settings_formats[i].ending) == 0) return &settings_formats[i];
    }
    return NULL;
}

size_t settings_ending_bytes(const char *name)
{
    const struct settings_format *format = find_settings_format(name);
    return format != NULL ? strlen(format->ending) : 0;
}

struct bytes settings_stem(struct bytes key, const char *name)
{
    return bytes_of(key.data, key.size - settings_ending_bytes(name));
}

/* The marker in the middle, =======, may also underline a heading. */
static bool is_conflict_marker(struct bytes line)
{
    return bytes_has_prefix(line, bytes_of_string("<<<<<<< ")) || bytes_has_prefix(line, bytes_of_string(">>>>>>> "));
}

/* All four formats also accept a CR alone as the end of a line. */
static bool normalize_settings_text(struct bytes text, struct buffer *clean, struct settings_output *out)
{
    if (text.size >= SETTINGS_FILE_BYTES_MAX)
        return buffer_fail(out->problem, "it is too large; it must have less than %zu MiB",
                           SETTINGS_FILE_BYTES_MAX >> 20);
    if (text.size > 0 && memchr(text.data, 0, text.size) != NULL)
        return buffer_fail(out->problem, "it " TEXT_FILE_HAS_ZERO_BYTE);

    buffer_set(clean, text);
    text_file_normalize(clean);
    size_t kept_bytes = 0;
    for (size_t at = 0, line = 1, size; at < clean->size; at += size) {
        struct bytes rest = bytes_of(clean->data + at, clean->size - at);
        size = utf8_character_bytes(rest);
        if (size == 0) return settings_fail_at_line(out, line, "the text isn't UTF-8; save the file in that encoding");

        /* `cat a b` leaves the second file's mark in the text. */
        bool begins_line = kept_bytes == 0 || clean->data[kept_bytes - 1] == '\n';
        if (size == 3 && bytes_has_prefix(rest, bytes_of_string("\xef\xbb\xbf"))) {
            if (begins_line) continue;
            return settings_fail_at_line(
                out, line,
                "a byte order mark is inside the line; if two files were joined there, put a line end between them");
        }

        if (begins_line && is_conflict_marker(rest))
            return settings_fail_at_line(out, line, "this is a conflict marker of Git; resolve the conflict first");

        if (clean->data[at] == '\r') clean->data[at] = '\n';
        line += clean->data[at] == '\n';
        for (size_t i = 0; i < size; i++) clean->data[kept_bytes++] = rest.data[i];
    }
    buffer_truncate(clean, kept_bytes);
    return true;
}

bool settings_read(const char *name, struct bytes text, struct bytes stem, struct dump *dump, struct buffer *problem)
{
    const struct settings_format *format = find_settings_format(name);
    CHECK(format != NULL);
    struct settings_output out = {
        .problem = problem, .dump = dump, .is_nested = format->is_nested, .stem_bytes = stem.size};
    buffer_set(&out.key, stem);
    if (stem.size > 0 && stem.data[stem.size - 1] != '/') buffer_append_byte(&out.key, '/');

    struct buffer clean = {0};
    bool good = normalize_settings_text(text, &clean, &out) && format->read(buffer_string(&clean), &out);
    buffer_free(&clean);
    buffer_free(&out.key);
    return good;
}
