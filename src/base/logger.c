#include "base/logger.h"

#include <stdio.h>

#include "base/types.h"

static const char *const level_names[] = {
    [LOGGER_LEVEL_DEBUG] = "debug",
    [LOGGER_LEVEL_INFO] = "info",
    [LOGGER_LEVEL_WARN] = "warn",
    [LOGGER_LEVEL_ERROR] = "error",
};

void logger_line(struct logger *logger, enum logger_level level, const char *event, const char *format, ...)
{
    if (level < logger->level) return;
    char fields[LOGGER_FIELDS_BYTES_MAX + 1];
    va_list arguments;
    va_start(arguments, format);
    int length = vsnprintf(fields, sizeof fields, format, arguments);
    va_end(arguments);
    /* The event is logged even if its fields can't be formatted. */
    if (length < 0) fields[0] = 0;
    logger->write(logger, level, event, fields);
}

/* No line reaches this level, so it needs no `write`. */
struct logger logger_none = {.level = (enum logger_level)(LOGGER_LEVEL_ERROR + 1)};

const char *logger_level_name(enum logger_level level)
{
    return (size_t)level < ARRAY_COUNT(level_names) ? level_names[level] : "unknown";
}
