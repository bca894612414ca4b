/*
 * Components start in order and stop in reverse, whichever of them fails. The error holds and logs all failures.
 */

#include <stdio.h>

#include "../unit.h"
#include "base/bytes.h"
#include "base/types.h"
#include "node/lifecycle.h"

/* Three components that record their calls, and fail on demand. */
struct fixture {
    char trace[128];
    const char *failing; /* actions that fail, such as "+b -a" */
};

static void note(struct fixture *fixture, const char *action)
{
    size_t used = strlen(fixture->trace);
    snprintf(fixture->trace + used, sizeof fixture->trace - used, "%s ", action);
}

static enum error act(void *user, char *text, const char *action)
{
    struct fixture *fixture = user;
    note(fixture, action);
    if (strstr(fixture->failing, action) == NULL) return ERR_OK;
    if (action[1] != 'c') snprintf(text, ERROR_TEXT_BYTES, "%s went wrong", action);
    return action[0] == '+' ? ERR_IO : ERR_NETWORK;
}

#define PART(name)                                                                                                     \
    static enum error start_##name(void *user, char *text)                                                             \
    {                                                                                                                  \
        return act(user, text, "+" #name);                                                                             \
    }                                                                                                                  \
    static enum error stop_##name(void *user, char *text)                                                              \
    {                                                                                                                  \
        return act(user, text, "-" #name);                                                                             \
    }
PART(a)
PART(b)
PART(c)

static const struct lifecycle_component components[] = {
    {"part a", start_a, stop_a},
    {"part b", start_b, stop_b},
    {"part c", start_c, stop_c},
};

struct log_lines {
    struct logger logger;
    struct buffer text;
};

static void keep_line(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    struct log_lines *lines = (struct log_lines *)logger;
    assert_int_equal(level, LOGGER_LEVEL_ERROR);
    buffer_append_format(&lines->text, "%s %s\n", event, fields);
}

static const struct {
    const char *failing;
    bool starts, stops;
    const char *trace; /* the trace of the start, then of the stop */
    const char *errors;
    enum error code;
} stories[] = {
    {"", true, true, "+a +b +c | -c -b -a ", "", ERR_OK},
    {"+a", false, true, "+a | ", "could not start part a cause=\"+a went wrong\"\n", ERR_IO},
    {"+b", false, true, "+a +b -a | ", "could not start part b cause=\"+b went wrong\"\n", ERR_IO},
    {"+c", false, true, "+a +b +c -b -a | ", "could not start part c cause=\"file I/O error\"\n", ERR_IO},
    {"+c -b", false, true, "+a +b +c -b -a | ",
     "could not start part c cause=\"file I/O error\"\n"
     "could not stop part b cause=\"-b went wrong\"\n",
     ERR_IO},
    {"+c -b -a", false, true, "+a +b +c -b -a | ",
     "could not start part c cause=\"file I/O error\"\n"
     "could not stop part b cause=\"-b went wrong\"\n"
     "could not stop part a cause=\"-a went wrong\"\n",
     ERR_IO},
    {"-b", true, false, "+a +b +c | -c -b -a ", "could not stop part b cause=\"-b went wrong\"\n", ERR_NETWORK},
    {"-c -a", true, false, "+a +b +c | -c -b -a ",
     "could not stop part c cause=\"a network operation failed\"\ncould not stop part a cause=\"-a went wrong\"\n",
     ERR_NETWORK},
};

TEST(components_start_in_order_and_stop_in_reverse)
{
    for (size_t i = 0; i < ARRAY_COUNT(stories); i++) {
        struct fixture fixture = {.failing = stories[i].failing};
        struct lifecycle lifecycle = {
            .components = components, .component_count = ARRAY_COUNT(components), .user = &fixture};
        struct lifecycle_error error = {0};
        struct log_lines lines = {.logger.write = keep_line};
        assert_int_equal(lifecycle_start(&lifecycle, &error), stories[i].starts);
        note(&fixture, "|");
        assert_int_equal(lifecycle_stop(&lifecycle, &error), stories[i].stops);
        /* The second time, nothing is left to stop. */
        assert_true(lifecycle_stop(&lifecycle, &error));
        assert_string_equal(fixture.trace, stories[i].trace);
        lifecycle_error_log(&error, 0, &lines.logger);
        buffer_append_byte(&lines.text, '\0');
        assert_string_equal((char *)lines.text.data, stories[i].errors);
        assert_int_equal(lifecycle_error_code(&error), stories[i].code);
        buffer_free(&lines.text);
    }
}

TEST(a_component_without_a_stop_is_skipped)
{
    static const struct lifecycle_component two[] = {{"part a", start_a, NULL}, {"part b", start_b, stop_b}};
    struct fixture fixture = {.failing = ""};
    struct lifecycle lifecycle = {.components = two, .component_count = 2, .user = &fixture};
    struct lifecycle_error error = {0};
    assert_true(lifecycle_start(&lifecycle, &error));
    assert_true(lifecycle_stop(&lifecycle, &error));
    assert_string_equal(fixture.trace, "+a +b -b ");
}

TEST(it_starts_again_after_it_stopped)
{
    struct fixture fixture = {.failing = "+b"};
    struct lifecycle lifecycle = {
        .components = components, .component_count = ARRAY_COUNT(components), .user = &fixture};
    struct lifecycle_error error = {0};
    assert_false(lifecycle_start(&lifecycle, &error));
    fixture = (struct fixture){.failing = ""};
    assert_true(lifecycle_start(&lifecycle, &error));
    assert_true(lifecycle_stop(&lifecycle, &error));
    assert_string_equal(fixture.trace, "+a +b +c -c -b -a ");
}

TEST(a_long_text_is_truncated_and_excess_failures_are_dropped)
{
    struct lifecycle_error error = {0};
    struct log_lines lines = {.logger.write = keep_line};
    char longer[2 * ERROR_TEXT_BYTES];
    memset(longer, 'x', sizeof longer);
    longer[sizeof longer - 1] = '\0';
    for (unsigned i = 0; i < 3 * LIFECYCLE_COMPONENTS_MAX; i++)
        lifecycle_error_add(&error, "p", "start", ERR_LOCKED, longer);
    assert_int_equal(error.failure_count, 2 * LIFECYCLE_COMPONENTS_MAX);
    /* Failures that were logged before aren't logged again. */
    lifecycle_error_log(&error, LIFECYCLE_COMPONENTS_MAX, &lines.logger);
    size_t line = strlen("could not start p cause=\"\"\n") + ERROR_TEXT_BYTES - 1;
    assert_int_equal(lines.text.size, LIFECYCLE_COMPONENTS_MAX * line);
    buffer_free(&lines.text);
}
