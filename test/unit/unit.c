#include "unit.h"

#include <errno.h>

#include "base/check.h"

enum { TESTS_MAX = 256 }; /* in one file */

static struct CMUnitTest tests[TESTS_MAX];
static int lines[TESTS_MAX];
static size_t test_count;

void unit_register(struct CMUnitTest test, int line)
{
    CHECK(test_count < TESTS_MAX);

    /* Constructors run in no particular order. */
    size_t index = test_count++;
    for (; index > 0 && lines[index - 1] > line; index--) {
        tests[index] = tests[index - 1];
        lines[index] = lines[index - 1];
    }
    tests[index] = test;
    lines[index] = line;
}

int unit_run(CMFixtureFunction setup, CMFixtureFunction teardown)
{
    CHECK(test_count > 0);
    return _cmocka_run_group_tests(program_invocation_short_name, tests, test_count, setup, teardown);
}

__attribute__((weak)) int main(void)
{
    return unit_run(NULL, NULL) != 0;
}
