#include "base/duration.h"

#include "../unit.h"
#include "base/types.h"

TEST(a_duration_is_converted_to_the_wanted_unit)
{
    static const struct {
        const char *text;
        enum duration_unit unit;
        uint64_t count;
    } cases[] = {{"5m", DURATION_S, 300},   {"5ms", DURATION_MS, 5},   {"5m", DURATION_MS, 300000},
                 {"0s", DURATION_S, 0},     {"2000ms", DURATION_S, 2}, {"1h30m5s", DURATION_S, 5405},
                 {"2w", DURATION_DAYS, 14}, {"48h", DURATION_DAYS, 2}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        uint64_t count = 99;
        assert_true(duration_parse(cases[i].text, cases[i].unit, &count));
        assert_int_equal(count, cases[i].count);
    }
}

TEST(a_plain_number_is_accepted_only_on_request)
{
    uint64_t count = 0;
    assert_false(duration_parse("90", DURATION_S, &count));
    assert_true(duration_parse_or_number("90", DURATION_S, &count));
    assert_int_equal(count, 90);
}

TEST(what_is_malformed_or_too_long_or_needs_rounding_is_rejected)
{
    static const char *const texts[] = {"",
                                        "m",
                                        "-5m",
                                        "5 m",
                                        "5M",
                                        "5min",
                                        "1.5h",
                                        "1h30",
                                        "5ss",
                                        "1500ms",
                                        "40000000000w",
                                        "99999999999999999999s",
                                        "30000000000w30000000000w"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        assert_false(duration_parse_or_number(texts[i], DURATION_S, &(uint64_t){0}));
}
