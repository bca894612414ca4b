/* sanitizer.h - plants a bad memory access in a child process, and expects AddressSanitizer to report it. */
#ifndef CORACLE_TEST_SANITIZER_H
#define CORACLE_TEST_SANITIZER_H

#include <stdbool.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/poison.h"
#include "unit.h"

enum { SANITIZER_REPORTED = 77 }; /* an exit code */

/* The sanitizer calls this before it prints a report, which takes long. */
void __asan_on_error(void);
static bool is_planted;
void __asan_on_error(void)
{
    if (is_planted) _exit(SANITIZER_REPORTED);
}

static inline bool sanitizer_reports_write(const volatile void *address)
{
    pid_t child = fork();
    if (child == 0) {
        is_planted = true;
        *(volatile uint8_t *)(uintptr_t)address = 1;
        _exit(0);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFEXITED(status) && WEXITSTATUS(status) == SANITIZER_REPORTED;
}

/* Without AddressSanitizer, this asserts nothing. */
#define assert_inaccessible(address) assert_true(!POISON_IS_ON || sanitizer_reports_write(address))
#define assert_ends_after(memory, size_bytes)                                                                          \
    do {                                                                                                               \
        assert_false(sanitizer_reports_write((const uint8_t *)(memory) + (size_bytes)-1));                             \
        assert_inaccessible((const uint8_t *)(memory) + (size_bytes));                                                 \
    } while (0)

#endif
