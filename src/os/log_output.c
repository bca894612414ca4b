#include "os/log_output.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "os/loop.h"
#include "os/manual.h"

#define RECENT_LINES_MAX 16
#define REPEAT_SPAN (10 * TIME_NS_PER_S)

/* A recently logged warning or error, and the number of repeats suppressed since then. */
struct recent_line {
    enum logger_level level;
    time_ns written_at;
    uint64_t suppressed;
    char *event; /* NULL if the slot is free */
    char *fields;
};

struct os_logger {
    struct logger base;
    struct os_logger_options options;
    pthread_mutex_t mutex; /* protects all that follows */
    struct buffer line;    /* reused, to save allocations */
    uint64_t dropped;      /* lines that were dropped since the last one that was written */
    bool torn;             /* the last line was only partially written */
    struct recent_line recent[RECENT_LINES_MAX];
};

static void append_log_time(struct buffer *line, time_ns at, bool with_micros)
{
    time_t seconds = (time_t)(at / TIME_NS_PER_S);
    struct tm parts;
    gmtime_r(&seconds, &parts);
    int nanos = (int)(at % TIME_NS_PER_S);
    buffer_append_format(line, "%04d-%02d-%02dT%02d:%02d:%02d.%0*dZ", parts.tm_year + 1900, parts.tm_mon + 1,
                         parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec, with_micros ? 6 : 3,
                         nanos / (with_micros ? 1000 : 1000000));
}

/* Appends a byte, escaping control characters, which could manipulate a terminal or forge a log line. That includes the
   C1 control characters (0x80 to 0x9f), whether they are single bytes or encoded in UTF-8, after 0xc2. */
static void append_escaped_byte(struct buffer *line, unsigned char byte)
{
    uint8_t before = line->size > 0 ? line->data[line->size - 1] : 0;
    bool is_high = byte >= 0x80 && byte < 0xa0 && (before < 0x80 || before == 0xc2);
    if (byte < 0x20 || byte == 0x7f || is_high) {
        buffer_append_format(line, "\\x%02x", byte);
    } else {
        buffer_append_byte(line, byte);
    }
}

static void append_escaped_text(struct buffer *line, const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) append_escaped_byte(line, (unsigned char)text[i]);
}

static void append_json_string(struct buffer *line, const char *text, size_t size)
{
    const unsigned char *at = (const unsigned char *)text;
    buffer_append_byte(line, '"');
    while (size > 0) {
        size_t consumed = utf8_character_bytes(bytes_of(at, size));
        if (consumed == 0) {
            buffer_append_string(line, "\xef\xbf\xbd"); /* U+FFFD */
            consumed = 1;
        } else if (*at < 0x20 || *at == 0x7f) {
            buffer_append_format(line, "\\u%04x", *at);
        } else if (*at == 0xc2 && at[1] < 0xa0) { /* U+0080 to U+009F */
            buffer_append_format(line, "\\u%04x", at[1]);
        } else {
            if (*at == '"' || *at == '\\') buffer_append_byte(line, '\\');
            buffer_append(line, at, consumed);
        }
        at += consumed;
        size -= consumed;
    }
    buffer_append_byte(line, '"');
}

/* ---- fields ---- */

struct log_field {
    const char *key; /* NULL if the text has no key */
    size_t key_size;
    const char *value; /* without its quotes */
    size_t value_size;
};

/* Returns the length of the key if `text` begins with "key=", or else 0. Keys may contain dashes, since some are flag
   names. */
static size_t key_size(const char *text)
{
    size_t size = 0;
    while (islower((unsigned char)text[size]) || isdigit((unsigned char)text[size]) || text[size] == '_' ||
           (text[size] == '-' && size > 0)) {
        size++;
    }
    return text[size] == '=' ? size : 0;
}

static bool field_ends_at(const char *at)
{
    return *at == 0 || (*at == ' ' && key_size(at + 1) > 0);
}

/* Returns the closing quote of a quoted value, or NULL. Quotes inside the value aren't escaped, so the closing quote is
   the first one that is followed by " key=" or by the end of the text. */
static const char *closing_quote(const char *value)
{
    for (const char *at = value + 1; *at != 0; at++) {
        if (*at == '"' && field_ends_at(at + 1)) return at;
    }
    return NULL;
}

static bool next_log_field(const char **fields, struct log_field *out)
{
    const char *at = *fields;
    if (*at == 0) return false;
    size_t size = key_size(at);
    const char *value = size > 0 ? at + size + 1 : at;
    const char *close = *value == '"' ? closing_quote(value) : NULL;
    const char *end = close != NULL ? close + 1 : value;
    while (!field_ends_at(end)) end++;
    size_t value_size = (size_t)(end - value);
    *out = (struct log_field){size > 0 ? at : NULL, size, value, value_size};
    if (close != NULL) {
        out->value++;
        out->value_size -= 2;
    } else if (*value == '"' && memchr(value + 1, '"', value_size - 1) == NULL) {
        /* The line was truncated, so the closing quote is missing. */
        out->value++;
        out->value_size--;
    }
    *fields = *end == ' ' ? end + 1 : end;
    return true;
}

/* Returns true if the value would be ambiguous without quotes. */
static bool needs_quotes(const struct log_field *field)
{
    for (size_t i = 0; i < field->value_size; i++) {
        unsigned char byte = (unsigned char)field->value[i];
        if (byte <= ' ' || byte == '"' || byte == 0x7f) return true;
    }
    return false;
}

static void append_quoted_field(struct buffer *line, const struct log_field *field)
{
    buffer_append_byte(line, '"');
    for (size_t i = 0; i < field->value_size; i++) {
        if (field->value[i] == '"' || field->value[i] == '\\') buffer_append_byte(line, '\\');
        append_escaped_byte(line, (unsigned char)field->value[i]);
    }
    buffer_append_byte(line, '"');
}

static void append_text_fields(struct buffer *line, const char *fields)
{
    struct log_field field;
    while (next_log_field(&fields, &field)) {
        buffer_append_byte(line, ' ');
        if (field.key != NULL) buffer_append(line, field.key, field.key_size + 1);
        if (field.key != NULL && needs_quotes(&field)) {
            append_quoted_field(line, &field);
        } else {
            append_escaped_text(line, field.value, field.value_size);
        }
    }
}

/* Returns true if the text is an integer that JSON can represent without losing digits. */
static bool is_integer(const char *text, size_t size)
{
    if (size > 0 && text[0] == '-') {
        text++;
        size--;
    }
    if (size == 0 || size > 15 || (size > 1 && text[0] == '0')) return false;
    for (size_t i = 0; i < size; i++) {
        if (!isdigit((unsigned char)text[i])) return false;
    }
    return true;
}

/* ---- lines ---- */

/* Returns true if a write of PIPE_BUF bytes wouldn't block. */
static bool is_writable_now(int fd)
{
    struct pollfd ready = {.fd = fd, .events = POLLOUT};
    int count = (int)TEMP_FAILURE_RETRY(poll(&ready, 1, 0));
    return count != 0;
}

/* Appends the log fields and the repeat count to a JSON object, and closes it. */
static void append_json_rest(struct buffer *line, const char *fields, uint64_t repeated)
{
    struct log_field field;
    while (next_log_field(&fields, &field)) {
        buffer_append_byte(line, ',');
        append_json_string(line, field.key != NULL ? field.key : "text",
                           field.key != NULL ? field.key_size : strlen("text"));
        buffer_append_byte(line, ':');
        if (is_integer(field.value, field.value_size)) {
            buffer_append(line, field.value, field.value_size);
        } else {
            append_json_string(line, field.value, field.value_size);
        }
    }
    if (repeated > 0) buffer_append_format(line, ",\"repeated\":%llu", (unsigned long long)repeated);
    buffer_append_string(line, "}");
}

static void format_text_line(struct buffer *line, time_ns at, enum logger_level level, const char *event,
                             const char *fields, uint64_t repeated)
{
    append_log_time(line, at, false);
    buffer_append_byte(line, ' ');
    for (const char *name = logger_level_name(level); *name != 0; name++) {
        buffer_append_byte(line, (uint8_t)toupper((unsigned char)*name));
    }
    buffer_append_byte(line, ' ');
    append_escaped_text(line, event, strlen(event));
    append_text_fields(line, fields);
    if (repeated > 0) buffer_append_format(line, " repeated=%llu", (unsigned long long)repeated);
}

static void format_etcd_console(struct buffer *line, time_ns at, enum logger_level level, const char *event,
                                const char *fields, uint64_t repeated)
{
    append_log_time(line, at, true);
    buffer_append_format(line, "\t%s\tcoracle\t", logger_level_name(level));
    append_escaped_text(line, event, strlen(event));
    if (fields[0] == '\0' && repeated == 0) return;
    buffer_append_byte(line, '\t');
    size_t comma = line->size;
    append_json_rest(line, fields, repeated);
    line->data[comma] = '{';
}

static void format_log_line(struct os_logger *logger, time_ns at, enum logger_level level, const char *event,
                            const char *fields, uint64_t repeated)
{
    struct buffer *line = &logger->line;
    buffer_clear(line);
    if (logger->torn) buffer_append_byte(line, '\n');
    switch (logger->options.format) {
    case OS_LOG_TEXT:
        format_text_line(line, at, level, event, fields, repeated);
        break;
    case OS_LOG_JSON:
        buffer_append_string(line, "{\"time\":\"");
        append_log_time(line, at, false);
        buffer_append_format(line, "\",\"level\":\"%s\",\"event\":", logger_level_name(level));
        append_json_string(line, event, strlen(event));
        append_json_rest(line, fields, repeated);
        break;
    case OS_LOG_ETCD:
        buffer_append_format(line, "{\"level\":\"%s\",\"ts\":\"", logger_level_name(level));
        append_log_time(line, at, true);
        buffer_append_string(line, "\",\"caller\":\"coracle\",\"msg\":");
        append_json_string(line, event, strlen(event));
        append_json_rest(line, fields, repeated);
        break;
    case OS_LOG_ETCD_CONSOLE:
        format_etcd_console(line, at, level, event, fields, repeated);
        break;
    }
    buffer_append_byte(line, '\n');
}

/* Writes as much of the formatted line as possible without blocking. Returns false if any of it remains. */
static bool flush_log_line(struct os_logger *logger)
{
    struct bytes rest = buffer_bytes(&logger->line);
    while (rest.size > 0 && is_writable_now(logger->options.fd)) {
        ssize_t written = write(logger->options.fd, rest.data, rest.size < PIPE_BUF ? rest.size : PIPE_BUF);
        if (written < 0 && errno == EINTR) continue;
        if (written <= 0) return false;
        rest = bytes_of(rest.data + written, rest.size - (size_t)written);
        logger->torn = rest.size > 0;
    }
    return rest.size == 0;
}

/* Writes the number of dropped lines, if there are any. Returns false if that line can't be written either. */
static bool report_dropped_lines(struct os_logger *logger, time_ns at)
{
    if (logger->dropped == 0) return true;
    char fields[32];
    snprintf(fields, sizeof fields, "lines=%llu", (unsigned long long)logger->dropped);
    format_log_line(logger, at, LOGGER_LEVEL_WARN, "dropped log lines because the log reader is too slow", fields, 0);
    if (!flush_log_line(logger)) return false;
    logger->dropped = 0;
    return true;
}

static void write_log_line(struct os_logger *logger, time_ns at, enum logger_level level, const char *event,
                           const char *fields, uint64_t repeated)
{
    bool consumed = report_dropped_lines(logger, at);
    if (consumed) {
        const char *hint = os_manual_hint(bytes_of_string(fields));
        char *with_hint = hint != NULL ? mem_format("%s manual=\"%s\"", fields, hint) : NULL;
        format_log_line(logger, at, level, event, with_hint != NULL ? with_hint : fields, repeated);
        consumed = flush_log_line(logger);
        mem_free(with_hint);
    }
    if (!consumed) logger->dropped++;
}

static bool is_in_repeat_window(const struct recent_line *recent, time_ns at)
{
    /* If the clock stepped backward, don't extend the suppression. */
    return at >= recent->written_at && at - recent->written_at < REPEAT_SPAN;
}

static void clear_recent_line(struct recent_line *recent)
{
    mem_free(recent->event);
    mem_free(recent->fields);
    *recent = (struct recent_line){0};
}

/* Logs the repeat counts of lines whose REPEAT_SPAN has expired, or of all lines if `all` is set. */
static void write_old_counts(struct os_logger *logger, time_ns at, bool all)
{
    for (size_t i = 0; i < RECENT_LINES_MAX; i++) {
        struct recent_line *recent = &logger->recent[i];
        if (recent->event == NULL || (!all && is_in_repeat_window(recent, at))) continue;
        if (recent->suppressed > 0) {
            write_log_line(logger, at, recent->level, recent->event, recent->fields, recent->suppressed);
        }
        clear_recent_line(recent);
    }
}

/* Returns true if the line repeats a recent one and must be suppressed. Otherwise sets *repeated to the number of times
   that the same line was suppressed since it was last logged. */
static bool suppress_repeat(struct os_logger *logger, time_ns at, enum logger_level level, const char *event,
                            const char *fields, uint64_t *repeated)
{
    struct recent_line *slot = NULL;
    for (size_t i = 0; i < RECENT_LINES_MAX; i++) {
        struct recent_line *recent = &logger->recent[i];
        if (recent->event == NULL) {
            if (slot == NULL || slot->event != NULL) slot = recent;
            continue;
        }
        if (recent->level == level && strcmp(recent->event, event) == 0 && strcmp(recent->fields, fields) == 0) {
            if (is_in_repeat_window(recent, at)) {
                recent->suppressed++;
                return true;
            }
            *repeated = recent->suppressed;
            recent->suppressed = 0;
            recent->written_at = at;
            return false;
        }
        if (slot == NULL || (slot->event != NULL && recent->written_at < slot->written_at)) slot = recent;
    }
    if (slot->suppressed > 0) write_log_line(logger, at, slot->level, slot->event, slot->fields, slot->suppressed);
    clear_recent_line(slot);
    *slot = (struct recent_line){
        .level = level, .written_at = at, .event = mem_copy_string(event), .fields = mem_copy_string(fields)};
    return false;
}

static void os_logger_write(struct logger *base, enum logger_level level, const char *event, const char *fields)
{
    struct os_logger *logger = CONTAINER_OF(base, struct os_logger, base);
    time_ns at = logger->options.clock();
    pthread_mutex_lock(&logger->mutex);
    uint64_t repeated = 0;
    bool suppressed = level >= LOGGER_LEVEL_WARN && suppress_repeat(logger, at, level, event, fields, &repeated);
    write_old_counts(logger, at, false);
    if (!suppressed) write_log_line(logger, at, level, event, fields, repeated);
    pthread_mutex_unlock(&logger->mutex);
}

struct logger *os_logger_new(const struct os_logger_options *options)
{
    struct os_logger *logger = mem_alloc_zero(sizeof *logger);
    logger->base.level = options->level;
    logger->base.write = os_logger_write;
    logger->options = *options;
    if (logger->options.clock == NULL) logger->options.clock = clock_wall;
    CHECK(pthread_mutex_init(&logger->mutex, NULL) == 0);
    return &logger->base;
}

void os_logger_free(struct logger *base)
{
    struct os_logger *logger = CONTAINER_OF(base, struct os_logger, base);
    time_ns at = logger->options.clock();
    write_old_counts(logger, at, true);
    report_dropped_lines(logger, at);
    pthread_mutex_destroy(&logger->mutex);
    buffer_free(&logger->line);
    mem_free(logger);
}
