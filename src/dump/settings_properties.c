/*
 * settings_properties.c - reads a .properties file, as specified for java.util.Properties.load(Reader). Each dot of a
 * name becomes a slash.
 *
 * Java accepts a name alone, and NAME==. Here both are errors, because that is how the lines of a pasted PEM key look,
 * and names are printed.
 */
#include <stdlib.h>

#include "base/utf8.h"
#include "dump/settings_formats.h"

#define BLANKS " \t\f"

struct properties_reader {
    const char *at;
    size_t next_line;
    size_t line;          /* where the logical line begins */
    struct buffer joined; /* the logical line */
    struct buffer value;
    struct settings_output *out;
};

/* Skips comments and blank lines. A line that ends in an odd number of backslashes continues on the next one. Returns
   false at the end of the text. */
static bool read_logical_line(struct properties_reader *reader)
{
    buffer_clear(&reader->joined);
    while (*reader->at != '\0') {
        const char *begin = reader->at + strspn(reader->at, BLANKS), *end = strchrnul(begin, '\n');
        reader->at = end + (*end == '\n');
        if (reader->joined.size == 0) reader->line = reader->next_line;
        reader->next_line++;
        if (reader->joined.size == 0 && (begin == end || *begin == '#' || *begin == '!')) continue;

        bool continues = false;
        for (const char *last = end; last > begin && last[-1] == '\\'; last--) continues = !continues;
        buffer_append(&reader->joined, begin, (size_t)(end - begin) - continues);
        if (!continues) break;
    }
    return reader->joined.size > 0;
}

/* Reads \uXXXX, and advances *at. */
static bool read_code_unit(const char **at, uint32_t *out)
{
    char digits[5];
    if (strncmp(*at, "\\u", 2) != 0) return false;
    text_format(digits, sizeof digits, "%.4s", *at + 2);
    if (strspn(digits, "0123456789abcdefABCDEF") < 4) return false;

    *out = (uint32_t)strtoul(digits, NULL, 16);
    *at += 6;
    return true;
}

/* Java's strings are UTF-16, so a character above U+FFFF is written as two surrogates (RFC 2781 §2.2). */
static bool read_unicode_escape(struct properties_reader *reader, const char **at, struct buffer *out)
{
    uint32_t point, low;
    if (!read_code_unit(at, &point)) {
        return settings_fail_at_line(reader->out, reader->line,
                                     "\\u needs four hexadecimal digits; write a backslash itself as \\\\");
    }
    if (point >= 0xd800 && point <= 0xdfff) {
        if (point > 0xdbff || !read_code_unit(at, &low) || low < 0xdc00 || low > 0xdfff)
            return settings_fail_at_line(reader->out, reader->line, "a \\u escape is only half of a surrogate pair");
        point = 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00);
    }
    utf8_append(point, out);
    return true;
}

/* Appends the text up to the first of `ends` that has no backslash before it, and advances *at. */
static bool read_escaped(struct properties_reader *reader, const char **at, const char *ends, struct buffer *out)
{
    static const char letters[] = "tnrf", meanings[] = "\t\n\r\f";
    while (**at != '\0' && strchr(ends, **at) == NULL) {
        if (strncmp(*at, "\\u", 2) == 0) {
            if (!read_unicode_escape(reader, at, out)) return false;
            continue;
        }

        bool is_escaped = **at == '\\'; /* never the last character of a logical line */
        char character = (*at)[is_escaped];
        const char *letter = is_escaped ? strchr(letters, character) : NULL;
        buffer_append_byte(out, (uint8_t)(letter != NULL ? meanings[letter - letters] : character));
        *at += 1 + is_escaped;
    }
    return true;
}

static bool read_property(struct properties_reader *reader)
{
    struct buffer *key = &reader->out->key;
    const char *at = buffer_string(&reader->joined);
    size_t base_bytes = key->size;
    if (!read_escaped(reader, &at, "=:" BLANKS, key)) return false;
    if (key->size == base_bytes) return settings_fail_at_line(reader->out, reader->line, "the name is empty");
    for (size_t i = base_bytes; i < key->size; i++) {
        if (key->data[i] == '.') key->data[i] = '/';
    }

    at += strspn(at, BLANKS);
    if (*at == '\0' || strcmp(at, "==") == 0) {
        return settings_fail_at_line(
            reader->out, reader->line,
            "expected NAME=VALUE; write `NAME=` for an empty value and `NAME=\\=` for a lone =, "
            "and end a line with a backslash to continue its value");
    }
    if (*at == '=' || *at == ':') at += 1 + strspn(at + 1, BLANKS);
    buffer_clear(&reader->value);
    bool good = read_escaped(reader, &at, "", &reader->value) &&
                settings_add_at_line(reader->out, buffer_bytes(&reader->value), reader->line);
    buffer_truncate(key, base_bytes);
    return good;
}

bool settings_read_properties(const char *text, struct settings_output *out)
{
    struct properties_reader reader = {.at = text, .next_line = 1, .out = out};
    bool good = true;
    while (good && read_logical_line(&reader)) good = read_property(&reader);
    buffer_free(&reader.joined);
    buffer_free(&reader.value);
    return good;
}
