#include "cli/config/text_diff.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/utf8.h"
#include "os/child.h"
#include "os/file.h"

#define DIFF_HEADER_LINES 2

bool text_diff_is_text(struct bytes value)
{
    return value.size == 0 || (memchr(value.data, '\0', value.size) == NULL && utf8_valid(value));
}

/* Returns the path of `diff`, or NULL. Searches only once. Relative directories in PATH are skipped, because the
   working directory may be the very checkout that is being reviewed. */
static char *find_diff(void)
{
    static char path[PATH_MAX];
    static bool has_searched, is_found;
    if (has_searched) return is_found ? path : NULL;
    has_searched = true;

    const char *at = getenv("PATH");
    if (at == NULL) at = "/usr/bin:/bin";
    while (*at != '\0' && !is_found) {
        int size = (int)strcspn(at, ":");
        struct stat status;
        is_found = at[0] == '/' && snprintf(path, sizeof path, "%.*s/diff", size, at) < (int)sizeof path &&
                   stat(path, &status) == 0 && S_ISREG(status.st_mode) && access(path, X_OK) == 0;
        at += size + (at[size] == ':');
    }
    return is_found ? path : NULL;
}

/* Removes the first line from `text`, and returns it with its newline, if it has one. */
static struct bytes take_line(struct bytes *text)
{
    const uint8_t *newline = memchr(text->data, '\n', text->size);
    struct bytes line = bytes_of(text->data, newline != NULL ? (size_t)(newline - text->data) + 1 : text->size);
    *text = bytes_of(text->data + line.size, text->size - line.size);
    return line;
}

/* ---- values with no line in common ---- */

static size_t count_lines(struct bytes text)
{
    size_t count = 0;
    for (; text.size > 0; count++) take_line(&text);
    return count;
}

static void append_hunk_range(char sign, size_t line_count, struct buffer *out)
{
    buffer_append_format(out, " %c%d", sign, line_count > 0);
    if (line_count != 1) buffer_append_format(out, ",%zu", line_count);
}

static void append_hunk_lines(char sign, struct bytes text, struct buffer *out)
{
    while (text.size > 0) {
        struct bytes line = take_line(&text);
        buffer_append_byte(out, (uint8_t)sign);
        buffer_append(out, line.data, line.size);
        if (line.data[line.size - 1] != '\n') buffer_append_string(out, "\n\\ No newline at end of file\n");
    }
}

/* Appends what `diff` prints if all of `old` is replaced. */
static void append_replacement(struct bytes old, struct bytes new, struct buffer *out)
{
    buffer_append_string(out, "@@");
    append_hunk_range('-', count_lines(old), out);
    append_hunk_range('+', count_lines(new), out);
    buffer_append_string(out, " @@\n");
    append_hunk_lines('-', old, out);
    append_hunk_lines('+', new, out);
}

/* ---- running `diff` ---- */

/* Returns a file in memory with this content, positioned at its start, or -1. */
static int open_memory_file(struct bytes content)
{
    int fd = memfd_create("coracle-diff", MFD_CLOEXEC);
    if (fd < 0 || (os_write_all(fd, content) && lseek(fd, 0, SEEK_SET) == 0)) return fd;
    close(fd);
    return -1;
}

/* Returns true if `diff` has found differences, and has written them to `output_fd`. */
static bool run_diff(char *program, int old_fd, int new_fd, int output_fd)
{
    struct os_child child = {.arguments =
                                 (char *[]){program, (char[]){"-u"}, (char[]){"-"}, (char[]){"/proc/self/fd/3"}, NULL},
                             .environment = (char *[]){(char[]){"LC_ALL=C"}, NULL},
                             .fds = {old_fd, output_fd, OS_CHILD_NULL, new_fd},
                             .fd_count = 4};
    pid_t pid;
    return os_child_start(&child, &pid) == 0 && os_child_wait(pid) == 1;
}

static bool append_output_of_diff(char *program, struct bytes old, struct bytes new, struct buffer *out)
{
    int fds[] = {open_memory_file(old), open_memory_file(new), open_memory_file(bytes_of("", 0))};
    struct buffer output = {0};
    bool good = fds[0] >= 0 && fds[1] >= 0 && fds[2] >= 0 && run_diff(program, fds[0], fds[1], fds[2]) &&
                lseek(fds[2], 0, SEEK_SET) == 0 && os_read_all(fds[2], SIZE_MAX / 2, &output);
    for (size_t i = 0; i < sizeof fds / sizeof *fds; i++) {
        if (fds[i] >= 0) close(fds[i]);
    }

    struct bytes hunks = buffer_bytes(&output);
    for (int i = 0; i < DIFF_HEADER_LINES && hunks.size > 0; i++) take_line(&hunks);
    good = good && bytes_has_prefix(hunks, bytes_of_string("@@ "));
    if (good) buffer_append(out, hunks.data, hunks.size);
    buffer_free(&output);
    return good;
}

bool text_diff_append(struct bytes old, struct bytes new, struct buffer *out)
{
    char *program = find_diff();
    if (program == NULL) return false;
    if (bytes_equal(old, new)) return true;

    /* Most values are one line. A process for each of them would take far longer than the rest of an import. */
    bool has_nothing_to_align = old.size == 0 || new.size == 0 || (count_lines(old) == 1 && count_lines(new) == 1);
    if (!has_nothing_to_align) return append_output_of_diff(program, old, new, out);
    append_replacement(old, new, out);
    return true;
}
