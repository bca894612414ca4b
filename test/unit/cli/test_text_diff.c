#include "cli/config/text_diff.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "../unit.h"
#include "base/types.h"
#include "os/file.h"

/* Appends the hunks that the system's `diff` prints for two files. */
static void append_expected_hunks(const char *old, const char *new, struct buffer *out)
{
    char paths[2][32] = {"/tmp/coracle-diff-XXXXXX", "/tmp/coracle-diff-XXXXXX"}, command[128];
    for (int i = 0; i < 2; i++) {
        int fd = mkstemp(paths[i]);
        assert_true(os_write_all(fd, bytes_of_string(i == 0 ? old : new)));
        close(fd);
    }
    snprintf(command, sizeof command, "LC_ALL=C diff -u %s %s | tail -n +3", paths[0], paths[1]);
    FILE *pipe = popen(command, "r");
    assert_true(os_read_all(fileno(pipe), 4096, out));
    pclose(pipe);
    unlink(paths[0]);
    unlink(paths[1]);
}

TEST(the_hunks_are_those_of_diff_whether_or_not_it_is_run)
{
    static const char *const texts[] = {"", "\n", "a", "a\n", "b", "süß\r\n", "a\nb", "a\nb\n", "--- a\n+++ b\nb\n"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(texts); j++) {
            struct buffer hunks = {0}, expected = {0};
            append_expected_hunks(texts[i], texts[j], &expected);
            assert_true(text_diff_append(bytes_of_string(texts[i]), bytes_of_string(texts[j]), &hunks));
            assert_string_equal(buffer_string(&hunks), buffer_string(&expected));
            assert_int_equal(hunks.size == 0, i == j);
            buffer_free(&hunks);
            buffer_free(&expected);
        }
    }
}

TEST(text_is_utf8_without_a_zero_byte)
{
    assert_true(text_diff_is_text(bytes_of(NULL, 0)));
    assert_true(text_diff_is_text(bytes_of_string("süß\n")));
    assert_false(text_diff_is_text(bytes_of("a\0b", 3)));
    assert_false(text_diff_is_text(bytes_of_string("\xff")));
}
