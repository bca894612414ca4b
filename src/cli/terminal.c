#define _GNU_SOURCE 1
#include "cli/terminal.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"

/* A stream to a terminal. Between two writes, it may be within a character. */
struct terminal {
    int fd;
    unsigned missing; /* bytes that complete the character (RFC 3629) */
    uint8_t lowest;   /* the next one of them is at least this */
};

static struct terminal outputs[] = {{.fd = STDOUT_FILENO}, {.fd = STDERR_FILENO}};
static bool shows_output; /* stdout is a terminal */

/* Returns true if the byte can be written as it is. The characters U+0080 to U+009F are control characters, too. They
   and overlong forms begin with 0xc2, 0xe0 or 0xf0, and have a low second byte. */
static bool is_text(struct terminal *terminal, uint8_t byte)
{
    if (terminal->missing > 0 && byte >= terminal->lowest && byte < 0xc0) {
        terminal->missing--;
        terminal->lowest = 0x80;
        return true;
    }
    terminal->missing = byte < 0xc2 || byte > 0xf4 ? 0 : byte < 0xe0 ? 1 : byte < 0xf0 ? 2 : 3;
    terminal->lowest = byte == 0xc2 || byte == 0xe0 ? 0xa0 : byte == 0xf0 ? 0x90 : 0x80;
    return terminal->missing > 0 || byte == '\n' || byte == '\t' || (byte >= ' ' && byte < 0x7f);
}

static ssize_t terminal_write(void *user, const char *text, size_t size)
{
    struct terminal *terminal = user;
    struct buffer out = {0};
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)text[i];
        if (is_text(terminal, byte)) {
            buffer_append_byte(&out, byte);
        } else {
            buffer_append_format(&out, "\\x%02x", byte);
        }
    }
    size_t written = 0;
    while (written < out.size) {
        ssize_t count = write(terminal->fd, out.data + written, out.size - written);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0) break;
        written += (size_t)count;
    }
    bool good = written == out.size;
    buffer_free(&out);
    return good ? (ssize_t)size : 0;
}

static FILE *protect(struct terminal *terminal, int buffering)
{
    FILE *stream = fopencookie(terminal, "w", (cookie_io_functions_t){.write = terminal_write});
    CHECK(stream != NULL && setvbuf(stream, NULL, buffering, 0) == 0);
    return stream;
}

void terminal_protect(void)
{
    shows_output = isatty(STDOUT_FILENO);
    if (shows_output) stdout = protect(&outputs[0], _IOLBF);
    if (isatty(STDERR_FILENO)) stderr = protect(&outputs[1], _IONBF);
}

void terminal_append_name(struct buffer *out, struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        if (shows_output && name.data[i] == '\n') {
            buffer_append_string(out, "\\x0a");
        } else {
            buffer_append_byte(out, name.data[i]);
        }
    }
}

void terminal_print_name(const char *name)
{
    struct buffer line = {0};
    terminal_append_name(&line, bytes_of_string(name));
    buffer_append_byte(&line, '\n');
    fwrite(line.data, 1, line.size, stdout);
    buffer_free(&line);
}

bool terminal_is_plain_for_shell(const char *text, const char *others)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-:,@+=";
    while (*text != '\0' && (strchr(plain, *text) != NULL || strchr(others, *text) != NULL)) text++;
    return *text == '\0';
}

void terminal_append_shell_word(struct buffer *out, const char *text)
{
    if (text[0] != '\0' && terminal_is_plain_for_shell(text, "")) {
        buffer_append_string(out, text);
        return;
    }

    /* In fish, a backslash is special within single quotes, so it stands outside of them. */
    buffer_append_byte(out, '\'');
    for (; *text != '\0'; text++) {
        if (*text == '\'' || *text == '\\') {
            buffer_append_format(out, "'\\%c'", *text);
        } else {
            buffer_append_byte(out, (uint8_t)*text < ' ' ? '?' : (uint8_t)*text);
        }
    }
    buffer_append_byte(out, '\'');
}
