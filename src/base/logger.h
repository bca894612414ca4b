/*
 * logger.h - the interface for structured, leveled logging.
 *
 * A module that logs borrows a `struct logger` for its lifetime. The logger's owner decides where lines go: the server
 * prints them to stderr, and the simulator adds them to its trace. A line is a lowercase event name followed by
 * key=value pairs.
 *
 *     logger_warn(logger, "slow fsync", "file=%s ms=%d cause=\"%s\"", path, ms, text);
 *
 * A value ends before the next " key=". Put free text in quotes. Embedded quotes need no escaping: the value ends at
 * the quote that precedes " key=" or the end of the line.
 */
#ifndef CORACLE_BASE_LOGGER_H
#define CORACLE_BASE_LOGGER_H

#include <stdarg.h>
#include <stdbool.h>

enum logger_level { LOGGER_LEVEL_DEBUG, LOGGER_LEVEL_INFO, LOGGER_LEVEL_WARN, LOGGER_LEVEL_ERROR };

/* The maximum length of `fields`, in bytes. Longer text is truncated. */
#define LOGGER_FIELDS_BYTES_MAX 1024

struct logger {
    enum logger_level level; /* lines below this level are skipped before formatting */
    void (*write)(struct logger *logger, enum logger_level level, const char *event, const char *fields);
};

void logger_line(struct logger *logger, enum logger_level level, const char *event, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

#define logger_debug(logger, ...) logger_line((logger), LOGGER_LEVEL_DEBUG, __VA_ARGS__)
#define logger_info(logger, ...) logger_line((logger), LOGGER_LEVEL_INFO, __VA_ARGS__)
#define logger_warn(logger, ...) logger_line((logger), LOGGER_LEVEL_WARN, __VA_ARGS__)
#define logger_error(logger, ...) logger_line((logger), LOGGER_LEVEL_ERROR, __VA_ARGS__)

/* A logger that drops everything. */
extern struct logger logger_none;

const char *logger_level_name(enum logger_level level);

#endif
