/*
 * check.h - assertions that stay enabled in every build.
 *
 * CHECK states an invariant that holds for every input. Disk corruption and invalid input are errors (error.h), never
 * assertion failures. A failed CHECK prints the condition and its source location, and aborts.
 */
#ifndef CORACLE_BASE_CHECK_H
#define CORACLE_BASE_CHECK_H

#define CHECK(condition)                                                                                               \
    do {                                                                                                               \
        if (__builtin_expect(!(condition), 0)) check_failed(#condition, __FILE__, __LINE__);                           \
    } while (0)

_Noreturn void check_failed(const char *condition, const char *file, int line);

#endif
