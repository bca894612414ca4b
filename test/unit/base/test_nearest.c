#include "base/options.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/types.h"

static void distance_counts_typos(void **state)
{
    (void)state;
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

static void a_typo_finds_its_name(void **state)
{
    (void)state;
    assert_string_equal(nearest_of("perfix"), "prefix");
    assert_string_equal(nearest_of("tll"), "ttl");
    assert_string_equal(nearest_of("keysOnly"), "keys_only");
    assert_string_equal(nearest_of("keys-only"), "keys_only");
    assert_string_equal(nearest_of("LIMIT"), "limit");
}

static void another_word_finds_none(void **state)
{
    (void)state;
    assert_null(nearest_of("consistency"));
    assert_null(nearest_of("x"));
    assert_null(nearest_of(""));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(distance_counts_typos),
        cmocka_unit_test(a_typo_finds_its_name),
        cmocka_unit_test(another_word_finds_none),
    };
    return cmocka_run_group_tests_name("nearest", tests, NULL, NULL);
}
