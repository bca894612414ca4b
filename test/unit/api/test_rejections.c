/* How rejections at a limit are counted, attributed and logged (api/status/rejections.h). */
#include "api/status/rejections.h"

#include "../unit.h"

static const struct load_client ann = {.user_id = 1, .user = "ann", .host = "10.0.0.1", .program = "curl"},
                                bob = {.user_id = 2, .user = "bob", .host = "10.0.0.1"};

static unsigned line_count;
static char line[LOGGER_FIELDS_BYTES_MAX];

static void record_line(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger, (void)level, (void)event;
    line_count++;
    text_format(line, sizeof line, "%s", fields);
}

TEST(a_log_line_names_the_majority_since_the_previous_one)
{
    struct logger logger = {.write = record_line};
    struct rejections rejections = {0};
    for (int i = 0; i < 100; i++) {
        rejections_add(&rejections, LIMIT_QUOTA, i % 3 == 0 ? &bob : &ann, 1);
        rejections_tick(&rejections, i, &logger, false);
    }
    assert_int_equal(line_count, 1);
    assert_non_null(strstr(line, "count=1 user=\"bob\""));
    assert_non_null(strstr(line, "--quota-bytes"));

    rejections_tick(&rejections, REJECTIONS_LOG_PAUSE, &logger, true);
    assert_string_equal(line, "budget=quota count=99 user=\"ann\" host=\"10.0.0.1\" program=\"curl\" "
                              "remedy=\"delete keys and compact, or raise --quota-backend-bytes\"");
    rejections_tick(&rejections, 2 * REJECTIONS_LOG_PAUSE, &logger, true);
    assert_int_equal(line_count, 2);
    assert_int_equal(rejections.totals[LIMIT_QUOTA], 100);
}

TEST(a_series_follows_the_current_client_and_ends)
{
    struct rejections rejections = {0};
    enum limit limit;
    for (int i = 0; i < 5000; i++) rejections_add(&rejections, LIMIT_TXN_OPS, &ann, 1);
    rejections_add(&rejections, LIMIT_TXN_OPS, &bob, 1);
    rejections_add(&rejections, LIMIT_HANDSHAKES, NULL, 9000);
    assert_string_equal(rejections_find_series(&rejections, &limit)->client.user, "ann");
    assert_int_equal(limit, LIMIT_TXN_OPS);
    for (int i = 0; i < 200; i++) rejections_add(&rejections, LIMIT_TXN_OPS, &bob, 1);
    assert_string_equal(rejections_find_series(&rejections, &limit)->client.user, "bob");

    rejections_tick(&rejections, REJECTIONS_SERIES_GAP, &logger_none, false);
    assert_null(rejections_find_series(&rejections, &limit));
    rejections_add(&rejections, LIMIT_TXN_OPS, &ann, 1);
    assert_null(rejections_find_series(&rejections, &limit));
}
