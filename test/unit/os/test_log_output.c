#include "os/log_output.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../unit.h"

/* 2026-11-24T13:00:00.123Z */
#define START ((time_ns)1795525200123 * TIME_NS_PER_MS)

static time_ns now;
static int ends[2];
static struct logger *logger;

static time_ns fixed_clock(void)
{
    return now;
}

static void begin(enum os_log_format format)
{
    now = START;
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(fcntl(ends[0], F_SETFL, O_NONBLOCK), 0);
    struct os_logger_options options = {
        .level = LOGGER_LEVEL_INFO, .format = format, .fd = ends[1], .clock = fixed_clock};
    logger = os_logger_new(&options);
}

static const char *output(void)
{
    static char text[65536];
    ssize_t size = read(ends[0], text, sizeof text - 1);
    text[size > 0 ? size : 0] = 0;
    return text;
}

static void end(void)
{
    os_logger_free(logger);
    close(ends[0]);
    close(ends[1]);
}

TEST(lines_have_time_level_event_and_fields)
{
    begin(OS_LOG_TEXT);
    logger_warn(logger, "sync was slow", "file=%s ms=%d", "/d/log/3", 12);
    assert_string_equal(output(), "2026-11-24T13:00:00.123Z WARN sync was slow file=/d/log/3 ms=12\n");
    logger_info(logger, "ready", "");
    assert_string_equal(output(), "2026-11-24T13:00:00.123Z INFO ready\n");
    logger_debug(logger, "detail", "x=1");
    assert_string_equal(output(), "");
    now += TIME_NS_PER_MS * 877;
    logger_error(logger, "stopping", "error=%s", "it is over");
    assert_string_equal(output(), "2026-11-24T13:00:01.000Z ERROR stopping error=\"it is over\"\n");
    now = 0;
    logger_info(logger, "ready", "");
    assert_string_equal(output(), "1970-01-01T00:00:00.000Z INFO ready\n");
    end();
}

TEST(no_field_can_begin_another_line)
{
    begin(OS_LOG_TEXT);
    logger_info(logger, "name", "key=%s", "a\nFAKE\r\t\x1b[2J\x7f\xc3\xa4 \x9b\xc2\x9b\xe2\x9b\x84");
    assert_string_equal(output(), "2026-11-24T13:00:00.123Z INFO name key=\"a\\x0aFAKE\\x0d\\x09\\x1b[2J\\x7f\xc3\xa4 "
                                  "\\x9b\xc2\\x9b\xe2\x9b\x84\"\n");
    end();
}

TEST(json_lines_have_the_fields_as_members)
{
    begin(OS_LOG_JSON);
    logger_warn(logger, "sync was slow", "file=%s ms=%d", "/d/log/3", 12);
    assert_string_equal(output(), "{\"time\":\"2026-11-24T13:00:00.123Z\",\"level\":\"warn\","
                                  "\"event\":\"sync was slow\",\"file\":\"/d/log/3\",\"ms\":12}\n");
    logger_info(logger, "ready", "");
    assert_string_equal(output(), "{\"time\":\"2026-11-24T13:00:00.123Z\",\"level\":\"info\",\"event\":\"ready\"}\n");
    end();
}

TEST(etcd_lines_have_its_keys)
{
    begin(OS_LOG_ETCD);
    now += 456789;
    logger_warn(logger, "sync was slow", "file=%s ms=%d", "/d/log/3", 12);
    assert_string_equal(output(), "{\"level\":\"warn\",\"ts\":\"2026-11-24T13:00:00.123456Z\",\"caller\":\"coracle\","
                                  "\"msg\":\"sync was slow\",\"file\":\"/d/log/3\",\"ms\":12}\n");
    end();
    begin(OS_LOG_ETCD_CONSOLE);
    logger_warn(logger, "sync was slow", "file=%s ms=%d", "/d/log/3", 12);
    assert_string_equal(
        output(), "2026-11-24T13:00:00.123000Z\twarn\tcoracle\tsync was slow\t{\"file\":\"/d/log/3\",\"ms\":12}\n");
    logger_info(logger, "ready", "");
    assert_string_equal(output(), "2026-11-24T13:00:00.123000Z\tinfo\tcoracle\tready\n");
    end();
}

static void assert_json_fields(const char *fields, const char *expected)
{
    begin(OS_LOG_JSON);
    logger_info(logger, "e", "%s", fields);
    char line[LOGGER_FIELDS_BYTES_MAX * 8];
    snprintf(line, sizeof line, "{\"time\":\"2026-11-24T13:00:00.123Z\",\"level\":\"info\",\"event\":\"e\",%s}\n",
             expected);
    assert_string_equal(output(), line);
    end();
}

TEST(json_values_keep_their_spaces_and_odd_bytes)
{
    assert_json_fields("error=sync /d/x: Input/output error file=a b_2=", "\"error\":\"sync /d/x: Input/output error\","
                                                                          "\"file\":\"a\",\"b_2\":\"\"");
    assert_json_fields("a=x=y b=1=2", "\"a\":\"x=y\",\"b\":\"1=2\"");
    assert_json_fields("no pairs here", "\"text\":\"no pairs here\"");
    assert_json_fields("first a=1", "\"text\":\"first\",\"a\":1");
    assert_json_fields("a=x  b=2", "\"a\":\"x \",\"b\":2");
    assert_json_fields("a=q\"\\\n\x01\x7f", "\"a\":\"q\\\"\\\\\\u000a\\u0001\\u007f\"");
    /* Only numbers that every JSON reader reads exactly are written as numbers. */
    assert_json_fields("a=0 b=-5 c=007 d=- e=1.5 f=999999999999999 g=1000000000000000 h=0x1",
                       "\"a\":0,\"b\":-5,\"c\":\"007\",\"d\":\"-\",\"e\":\"1.5\",\"f\":999999999999999,"
                       "\"g\":\"1000000000000000\",\"h\":\"0x1\"");
    /* Each byte that isn't valid UTF-8 becomes U+FFFD. */
    assert_json_fields("a=\xc3\xa4\xe2\x82\xac\xf0\x9f\x99\x82", "\"a\":\"\xc3\xa4\xe2\x82\xac\xf0\x9f\x99\x82\"");
#define BAD "\xef\xbf\xbd"
    assert_json_fields("a=\xff-\xc0\x80-\xe0\x80\x80-\xed\xa0\x80-\xf4\x90\x80\x80-\xe2\x82",
                       "\"a\":\"" BAD "-" BAD BAD "-" BAD BAD BAD "-" BAD BAD BAD "-" BAD BAD BAD BAD "-" BAD BAD "\"");
}

TEST(quotes_are_around_values_and_not_in_them)
{
    static const struct {
        const char *fields, *text, *json;
    } lines[] = {
        {"a=\"\" b=1", "a= b=1", "\"a\":\"\",\"b\":1"},
        {"a=\"b\"", "a=b", "\"a\":\"b\""},
        {"a=\"b c\" d=e", "a=\"b c\" d=e", "\"a\":\"b c\",\"d\":\"e\""},
        {"a=b c d=e", "a=\"b c\" d=e", "\"a\":\"b c\",\"d\":\"e\""},
        /* Text within quotes isn't a field, even if it looks like one. */
        {"a=\"b d=e\" f=1", "a=\"b d=e\" f=1", "\"a\":\"b d=e\",\"f\":1"},
        {"a=\"say \"b\" to c\" d=e", "a=\"say \\\"b\\\" to c\" d=e", "\"a\":\"say \\\"b\\\" to c\",\"d\":\"e\""},
        {"a=\"b\" is no c d=e", "a=\"\\\"b\\\" is no c\" d=e", "\"a\":\"\\\"b\\\" is no c\",\"d\":\"e\""},
        {"a=\"C:\\b c\"", "a=\"C:\\\\b c\"", "\"a\":\"C:\\\\b c\""},
        {"a=C:\\b", "a=C:\\b", "\"a\":\"C:\\\\b\""},
        {"a=\"cut of", "a=\"cut of\"", "\"a\":\"cut of\""},
        {"a=\"", "a=", "\"a\":\"\""},
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        assert_json_fields(lines[i].fields, lines[i].json);
        begin(OS_LOG_TEXT);
        logger_info(logger, "e", "%s", lines[i].fields);
        char line[256];
        snprintf(line, sizeof line, "2026-11-24T13:00:00.123Z INFO e %s\n", lines[i].text);
        assert_string_equal(output(), line);
        end();
    }
}

TEST(longest_line_fits_in_both_forms)
{
    char long_fields[LOGGER_FIELDS_BYTES_MAX * 2 + 1];
    memset(long_fields, 1, sizeof long_fields - 1);
    long_fields[sizeof long_fields - 1] = 0;
    for (int json = 0; json < 2; json++) {
        begin(json);
        logger_info(logger, "e", "%s", long_fields);
        const char *text = output();
        size_t size = strlen(text);
        assert_true(size > LOGGER_FIELDS_BYTES_MAX * 4);
        assert_int_equal(text[size - 1], '\n');
        assert_ptr_equal(strchr(text, '\n'), text + size - 1);
        end();
    }
}

#define PREFIX "2026-11-24T13:00:0"

TEST(repeated_warnings_are_counted)
{
    begin(OS_LOG_TEXT);
    for (int i = 0; i < 5; i++) logger_warn(logger, "slow", "ms=1");
    assert_string_equal(output(), PREFIX "0.123Z WARN slow ms=1\n");
    /* A line with other fields, another level or another event isn't a repetition. */
    logger_warn(logger, "slow", "ms=2");
    logger_error(logger, "slow", "ms=1");
    logger_warn(logger, "slower", "ms=1");
    assert_string_equal(output(), PREFIX "0.123Z WARN slow ms=2\n" PREFIX "0.123Z ERROR slow ms=1\n" PREFIX
                                         "0.123Z WARN slower ms=1\n");
    now += 9 * TIME_NS_PER_S;
    logger_warn(logger, "slow", "ms=1");
    assert_string_equal(output(), "");
    now += TIME_NS_PER_S;
    logger_warn(logger, "slow", "ms=1");
    assert_string_equal(output(), "2026-11-24T13:00:10.123Z WARN slow ms=1 repeated=5\n");
    logger_warn(logger, "slow", "ms=1");
    assert_string_equal(output(), "");
    end();
}

TEST(counts_are_flushed_when_repetitions_stop)
{
    begin(OS_LOG_JSON);
    logger_warn(logger, "slow", "ms=1");
    logger_warn(logger, "slow", "ms=1");
    logger_warn(logger, "slow", "ms=1");
    output();
    now += 11 * TIME_NS_PER_S;
    logger_info(logger, "other", "");
    assert_string_equal(output(), "{\"time\":\"2026-11-24T13:00:11.123Z\",\"level\":\"warn\",\"event\":\"slow\","
                                  "\"ms\":1,\"repeated\":2}\n"
                                  "{\"time\":\"2026-11-24T13:00:11.123Z\",\"level\":\"info\",\"event\":\"other\"}\n");
    /* After its repetitions were counted, the line is written again. */
    logger_warn(logger, "slow", "ms=1");
    logger_warn(logger, "slow", "ms=1");
    output();
    os_logger_free(logger);
    assert_string_equal(output(), "{\"time\":\"2026-11-24T13:00:11.123Z\",\"level\":\"warn\",\"event\":\"slow\","
                                  "\"ms\":1,\"repeated\":1}\n");
    close(ends[0]);
    close(ends[1]);
}

TEST(info_is_never_suppressed)
{
    begin(OS_LOG_TEXT);
    logger_info(logger, "a", "");
    logger_info(logger, "a", "");
    assert_string_equal(output(), PREFIX "0.123Z INFO a\n" PREFIX "0.123Z INFO a\n");
    end();
}

TEST(a_clock_that_is_set_back_suppresses_nothing)
{
    begin(OS_LOG_TEXT);
    logger_warn(logger, "slow", "");
    output();
    now -= 3600 * TIME_NS_PER_S;
    logger_warn(logger, "slow", "");
    assert_string_equal(output(), "2026-11-24T12:00:00.123Z WARN slow\n");
    end();
}

TEST(more_warnings_than_it_remembers_lose_no_count)
{
    begin(OS_LOG_TEXT);
    unsigned written = 0, counted = 0;
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < 40; i++) {
            for (int times = 0; times < 1 + i % 3; times++) logger_warn(logger, "slow", "peer=%d", i);
            now += TIME_NS_PER_MS;
        }
    }
    os_logger_free(logger);
    char *line = strtok((char *)(uintptr_t)output(), "\n");
    for (; line != NULL; line = strtok(NULL, "\n")) {
        char *repeated = strstr(line, " repeated=");
        unsigned count = 0;
        if (repeated != NULL) {
            assert_int_equal(sscanf(repeated, " repeated=%u", &count), 1);
            counted += count;
        } else {
            written++;
        }
    }
    /* In each of three rounds, there are warnings about 40 peers: for 14 once, for 13 twice and for 13 three times. */
    assert_int_equal(written + counted, 3 * (14 + 13 * 2 + 13 * 3));
    assert_int_equal(counted, 3 * (13 + 13 * 2));
    close(ends[0]);
    close(ends[1]);
}

static void *log_a_lot(void *user)
{
    (void)user;
    for (int i = 0; i < 200; i++) logger_info(logger, "from a thread", "n=%03d", i);
    return NULL;
}

TEST(threads_do_not_mix_their_lines)
{
    begin(OS_LOG_TEXT);
    pthread_t threads[4];
    for (size_t i = 0; i < ARRAY_COUNT(threads); i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, log_a_lot, NULL), 0);
    }
    for (size_t i = 0; i < ARRAY_COUNT(threads); i++) pthread_join(threads[i], NULL);
    unsigned lines = 0;
    for (char *line = strtok((char *)(uintptr_t)output(), "\n"); line != NULL; line = strtok(NULL, "\n")) {
        assert_int_equal(strlen(line), strlen(PREFIX "0.123Z INFO from a thread n=000"));
        lines++;
    }
    assert_int_equal(lines, 800);
    end();
}

static unsigned count_lines(const char *text)
{
    unsigned count = 0;
    for (; *text != 0; text++) count += *text == '\n';
    return count;
}

TEST(a_slow_reader_never_blocks_the_logger)
{
    alarm(100); /* a logger that blocked would never return */
    for (int again = 0; again < 2; again++) {
        begin(OS_LOG_TEXT);
        for (int i = 0; i < 10000; i++) logger_info(logger, "fill", "n=%d", i);
        unsigned written = count_lines(output());
        assert_in_range(written, 500, 9999);
        logger_info(logger, "next", "");
        char expected[256];
        snprintf(expected, sizeof expected,
                 PREFIX "0.123Z WARN dropped log lines because the log reader is too slow lines=%u\n" PREFIX
                        "0.123Z INFO next\n",
                 10000 - written);
        assert_string_equal(output(), expected);
        end();
    }
    alarm(0);
}

TEST(a_line_that_was_torn_ends_before_the_next)
{
    alarm(100);
    begin(OS_LOG_JSON);
    char long_fields[LOGGER_FIELDS_BYTES_MAX + 1]; /* escaped, this takes more than a page of the pipe */
    memset(long_fields, 1, sizeof long_fields - 1);
    long_fields[sizeof long_fields - 1] = 0;
    logger_info(logger, "e", ""); /* uses one of the pipe's 16 pages; each other line uses two */
    for (int i = 1; i < 100; i++) logger_info(logger, "e", "%s", long_fields);
    unsigned written = count_lines(output());
    logger_info(logger, "next", "");
    const char *text = output();
    char expected[64];
    snprintf(expected, sizeof expected, "\"lines\":%u}\n", 100 - written);
    assert_non_null(strstr(text, expected));
    assert_int_equal(text[0], '\n');
    assert_int_equal(count_lines(text), 3);
    end();
    alarm(0);
}

TEST(a_log_without_a_reader_does_no_harm)
{
    begin(OS_LOG_TEXT);
    signal(SIGPIPE, SIG_IGN);
    close(ends[0]);
    for (int i = 0; i < 100; i++) logger_info(logger, "fill", "n=%d", i);
    end();
}
