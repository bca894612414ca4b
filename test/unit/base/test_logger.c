#include "base/logger.h"

#include <stdio.h>
#include <string.h>

#include "../unit.h"

struct recorder {
    struct logger logger;
    unsigned count;
    enum logger_level level;
    char event[64];
    char fields[LOGGER_FIELDS_BYTES_MAX + 64];
};

static void record(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    struct recorder *recorder = (struct recorder *)logger;
    recorder->count++;
    recorder->level = level;
    snprintf(recorder->event, sizeof recorder->event, "%s", event);
    snprintf(recorder->fields, sizeof recorder->fields, "%s", fields);
}

TEST(lines_arrive_with_level_event_and_fields)
{
    struct recorder recorder = {.logger = {.level = LOGGER_LEVEL_DEBUG, .write = record}};
    logger_warn(&recorder.logger, "sync was slow", "file=%s ms=%d", "log-1", 250);
    assert_int_equal(recorder.level, LOGGER_LEVEL_WARN);
    assert_string_equal(recorder.event, "sync was slow");
    assert_string_equal(recorder.fields, "file=log-1 ms=250");
    logger_info(&recorder.logger, "ready", "");
    assert_int_equal(recorder.level, LOGGER_LEVEL_INFO);
    assert_string_equal(recorder.fields, "");
    assert_int_equal(recorder.count, 2);
}

TEST(lines_below_the_level_are_dropped)
{
    for (int level = LOGGER_LEVEL_DEBUG; level <= LOGGER_LEVEL_ERROR; level++) {
        struct recorder recorder = {.logger = {.level = (enum logger_level)level, .write = record}};
        logger_debug(&recorder.logger, "e", "%d", 1);
        logger_info(&recorder.logger, "e", "%d", 1);
        logger_warn(&recorder.logger, "e", "%d", 1);
        logger_error(&recorder.logger, "e", "%d", 1);
        assert_int_equal(recorder.count, LOGGER_LEVEL_ERROR - level + 1);
        assert_int_equal(recorder.level, LOGGER_LEVEL_ERROR);
    }
    logger_error(&logger_none, "nobody hears", "n=%d", 1);
}

TEST(long_fields_are_truncated_at_the_limit)
{
    static char text[LOGGER_FIELDS_BYTES_MAX + 100];
    struct recorder recorder = {.logger = {.level = LOGGER_LEVEL_DEBUG, .write = record}};
    for (size_t length = LOGGER_FIELDS_BYTES_MAX - 2; length < LOGGER_FIELDS_BYTES_MAX + 50; length++) {
        memset(text, 'a', length);
        text[length] = 0;
        logger_info(&recorder.logger, "long", "%s", text);
        size_t expected = length < LOGGER_FIELDS_BYTES_MAX ? length : LOGGER_FIELDS_BYTES_MAX;
        assert_int_equal(strlen(recorder.fields), expected);
    }
}

TEST(levels_have_names)
{
    assert_string_equal(logger_level_name(LOGGER_LEVEL_WARN), "warn");
    assert_string_equal(logger_level_name((enum logger_level)99), "unknown");
}
