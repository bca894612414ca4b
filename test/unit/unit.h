/*
 * unit.h - unit tests that register themselves, with cmocka's assertions.
 *
 *      TEST(an_empty_buffer_has_no_bytes)
 *      {
 *          assert_int_equal(...);
 *      }
 *
 * Tests run in the order of their file. A file needs no `main`, unless it prepares something for all of its tests, or
 * runs them more than once. Then its `main` calls unit_run.
 */
#ifndef CORACLE_TEST_UNIT_H
#define CORACLE_TEST_UNIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define TEST(name) UNIT_DEFINE(name, NULL, NULL, unused_state)

/* A test between two fixture functions, either of which may be NULL. All three share `void **state`. */
#define TEST_WITH(name, setup, teardown) UNIT_DEFINE(name, setup, teardown, state)

/* Runs all tests after one call of `setup`, and before one of `teardown`. Both may be NULL. Returns how many failed. */
int unit_run(CMFixtureFunction setup, CMFixtureFunction teardown);

/* Private to the macros above. */
void unit_register(struct CMUnitTest test, int line);

#define UNIT_DEFINE(name, setup, teardown, parameter)                                                                  \
    static void name(void **);                                                                                         \
    __attribute__((constructor)) static void register_##name(void)                                                     \
    {                                                                                                                  \
        unit_register((struct CMUnitTest)cmocka_unit_test_setup_teardown(name, setup, teardown), __LINE__);            \
    }                                                                                                                  \
    static void name(__attribute__((unused)) void **parameter)

#endif
