#include "base/options.h"

#include <string.h>

#include "../unit.h"
#include "base/types.h"

TEST(distance_counts_typos)
{
    static const struct {
        const char *a, *b;
        unsigned distance;
    } cases[] = {
        {"", "", 0},
        {"a", "", 1},
        {"", "abc", 3},
        {"abc", "abc", 0},
        {"abc", "acb", 1},
        {"ab", "ba", 1},
        {"abcd", "abxd", 1},
        {"kitten", "sitting", 3},
        {"api-prt", "api-port", 1},
        {"ca", "abc", 3},
        {"Prefix", "prefix", 0},
        {"api_port", "api-port", 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const char *a = cases[i].a;
        const char *b = cases[i].b;
        assert_int_equal(nearest_distance(a, strlen(a), b, strlen(b)), cases[i].distance);
        assert_int_equal(nearest_distance(b, strlen(b), a, strlen(a)), cases[i].distance);
    }
    char longest[80];
    memset(longest, 'x', sizeof longest);
    assert_int_equal(nearest_distance(longest, sizeof longest, "x", 1), 255);
}

static const char *nearest_of(const char *name)
{
    static const char *const names[] = {"prefix", "after", "limit", "keys_only", "revision", "ttl"};
    struct nearest nearest = nearest_to(name, strlen(name));
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) nearest_consider(&nearest, names[i], names[i]);
    return nearest.best;
}

TEST(a_typo_finds_its_name)
{
    assert_string_equal(nearest_of("perfix"), "prefix");
    assert_string_equal(nearest_of("tll"), "ttl");
    assert_string_equal(nearest_of("keysOnly"), "keys_only");
    assert_string_equal(nearest_of("keys-only"), "keys_only");
    assert_string_equal(nearest_of("LIMIT"), "limit");
}

TEST(another_word_finds_none)
{
    assert_null(nearest_of("consistency"));
    assert_null(nearest_of("x"));
    assert_null(nearest_of(""));
}
