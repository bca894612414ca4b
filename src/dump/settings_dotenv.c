/*
 * settings_dotenv.c - reads a .env file. The format has no specification, so this follows python-dotenv:
 *
 *     export PLAIN = text  # a comment needs a space before it
 *     SINGLE='may have several lines, and the escapes \' and \\'
 *     DOUBLE="the same, and \" \$ \a \b \f \n \r \t \v"
 *
 * That library skips a line that it can't parse. Here it is an error, since --delete would remove the line's key. It
 * also keeps the backslash of "\$". Shells and Docker Compose drop it, and people write it for them, so it is dropped.
 */
#include "dump/settings_formats.h"

#define BLANKS " \t\f\v"
#define NO_ASSIGNMENT_TEXT "expected NAME=VALUE; a value of several lines needs quotes"

struct dotenv_reader {
    const char *at;
    size_t line;
    struct buffer value;
    struct settings_output *out;
};

static bool is_blank(char character)
{
    return character != '\0' && strchr(BLANKS, character) != NULL;
}

static void skip_blanks(struct dotenv_reader *reader)
{
    reader->at += strspn(reader->at, BLANKS);
}

/* Skips blanks and a comment. Returns true if that is all that the line has left. */
static bool skip_to_line_end(struct dotenv_reader *reader)
{
    skip_blanks(reader);
    if (*reader->at == '#') reader->at = strchrnul(reader->at, '\n');
    return *reader->at == '\n' || *reader->at == '\0';
}

/* Returns what a backslash and `letter` stand for, or 0 if they stand for themselves. */
static char dotenv_unescape(char quote, char letter)
{
    static const char letters[] = "\\'\"$abfnrtv", meanings[] = "\\'\"$\a\b\f\n\r\t\v";
    const char *found = memchr(letters, letter, quote == '"' ? sizeof letters - 1 : strlen("\\'"));
    return found != NULL ? meanings[found - letters] : '\0';
}

static bool read_quoted_value(struct dotenv_reader *reader)
{
    size_t first_line = reader->line;
    char quote = *reader->at++;
    for (; *reader->at != quote; reader->at++) {
        if (*reader->at == '\0') return settings_fail_at_line(reader->out, first_line, "the closing quote is missing");
        reader->line += *reader->at == '\n';

        char meaning = *reader->at == '\\' ? dotenv_unescape(quote, reader->at[1]) : '\0';
        buffer_append_byte(&reader->value, (uint8_t)(meaning != '\0' ? meaning : *reader->at));
        reader->at += meaning != '\0';
    }
    reader->at++;
    return skip_to_line_end(reader) ||
           settings_fail_at_line(
               reader->out, first_line,
               "text follows the value's closing quote; put a backslash before a quote that is part of the value");
}

static void read_plain_value(struct dotenv_reader *reader)
{
    const char *begin = reader->at, *end = begin;
    while (*end != '\n' && *end != '\0' && !(*end == '#' && is_blank(end[-1]))) end++;
    buffer_set(&reader->value, bytes_trim(bytes_of(begin, (size_t)(end - begin)), BLANKS));
    reader->at = strchrnul(end, '\n');
}

static bool read_assignment(struct dotenv_reader *reader)
{
    size_t line = reader->line, export_bytes = strlen("export");
    if (strncmp(reader->at, "export", export_bytes) == 0 && is_blank(reader->at[export_bytes]))
        reader->at += export_bytes;
    skip_blanks(reader);

    size_t name_bytes = strcspn(reader->at, "=#'\"\n" BLANKS);
    buffer_append(&reader->out->key, reader->at, name_bytes);
    reader->at += name_bytes;
    skip_blanks(reader);
    if (name_bytes == 0 || *reader->at != '=') return settings_fail_at_line(reader->out, line, NO_ASSIGNMENT_TEXT);
    reader->at++;
    skip_blanks(reader);

    buffer_clear(&reader->value);
    bool is_quoted = *reader->at == '"' || *reader->at == '\'';
    if (!is_quoted) read_plain_value(reader);
    /* The last line of wrapped base64 may end in ==. As a name, that part of a secret would be printed. */
    if (bytes_equal(buffer_bytes(&reader->value), bytes_of_string("=")))
        return settings_fail_at_line(reader->out, line, NO_ASSIGNMENT_TEXT ", and so does a lone =, as in NAME=\"=\"");
    return (!is_quoted || read_quoted_value(reader)) &&
           settings_add_at_line(reader->out, buffer_bytes(&reader->value), line);
}

bool settings_read_dotenv(const char *text, struct settings_output *out)
{
    struct dotenv_reader reader = {.at = text, .line = 1, .out = out};
    size_t base_bytes = out->key.size;
    bool good = true;
    for (; good && *reader.at != '\0'; reader.line++) {
        buffer_truncate(&out->key, base_bytes);
        good = skip_to_line_end(&reader) || read_assignment(&reader);
        reader.at += *reader.at == '\n';
    }
    buffer_free(&reader.value);
    return good;
}
