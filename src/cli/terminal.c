#include "cli/terminal.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/types.h"
#include "os/file.h"
#include "os/manual.h"

/* An output stream to a terminal. A UTF-8 sequence may be split across writes. */
struct terminal {
    int fd;
    unsigned missing; /* continuation bytes still expected (RFC 3629) */
    uint8_t lowest;   /* the lowest valid value of the next continuation byte */
};

static struct terminal outputs[] = {{.fd = STDOUT_FILENO}, {.fd = STDERR_FILENO}};
static bool shows_output; /* stdout is a terminal */

/* ---- the status line ---- */

#define ERASE_LINE "\r\033[K"
#define COLUMNS_DEFAULT 80u
/* The number of columns that the status line leaves unused. A line that wraps can't be erased, so there must be space
   for an echoed "^C". Some terminals also wrap as soon as the last column is written. */
#define COLUMNS_SPARE 3u

static const int status_signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};

static struct {
    pthread_mutex_t lock; /* any thread may log to stderr */
    bool is_shown;
    struct sigaction replaced[ARRAY_COUNT(status_signals)];
} status = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Erases the line, and passes the signal on to whatever handled it before. */
static void status_interrupted(int signal_number)
{
    int saved_errno = errno;
    os_write_all(STDERR_FILENO, bytes_of_string(ERASE_LINE));
    for (size_t i = 0; i < ARRAY_COUNT(status_signals); i++) {
        if (status_signals[i] == signal_number) sigaction(signal_number, &status.replaced[i], NULL);
    }
    raise(signal_number); /* the signal is delivered when this handler returns */
    errno = saved_errno;
}

static void status_catch_signals(void)
{
    const struct sigaction action = {.sa_handler = status_interrupted, .sa_flags = SA_RESTART};
    for (size_t i = 0; i < ARRAY_COUNT(status_signals); i++) {
        sigaction(status_signals[i], NULL, &status.replaced[i]);
        if (status.replaced[i].sa_handler != SIG_IGN) sigaction(status_signals[i], &action, NULL);
    }
}

/* Erases the status line, and restores the previous signal handlers. If another handler was installed for a signal
   meanwhile, that handler stays. The caller holds status.lock. */
static void status_erase(void)
{
    if (!status.is_shown) return;
    status.is_shown = false;
    os_write_all(STDERR_FILENO, bytes_of_string(ERASE_LINE));
    for (size_t i = 0; i < ARRAY_COUNT(status_signals); i++) {
        struct sigaction current;
        sigaction(status_signals[i], NULL, &current);
        if (current.sa_handler == status_interrupted) sigaction(status_signals[i], &status.replaced[i], NULL);
    }
}

size_t terminal_status_columns(void)
{
    struct winsize size;
    const char *kind = getenv("TERM");
    if (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) != 0 || (kind != NULL && strcmp(kind, "dumb") == 0)) return 0;
    pid_t foreground = tcgetpgrp(STDERR_FILENO);
    if (foreground > 0 && foreground != getpgrp()) return 0;

    size_t columns = size.ws_col > 0 ? size.ws_col : COLUMNS_DEFAULT;
    return columns > COLUMNS_SPARE ? columns - COLUMNS_SPARE : 0;
}

void terminal_show_status(struct bytes text)
{
    struct buffer line = {0};
    buffer_append_format(&line, "\r%.*s\033[K", (int)text.size, (const char *)text.data);

    pthread_mutex_lock(&status.lock);
    if (!status.is_shown) status_catch_signals();
    status.is_shown = true;
    os_write_all(STDERR_FILENO, buffer_bytes(&line));
    pthread_mutex_unlock(&status.lock);
    buffer_free(&line);
}

void terminal_clear_status(void)
{
    pthread_mutex_lock(&status.lock);
    status_erase();
    pthread_mutex_unlock(&status.lock);
}

/* ---- text ---- */

/* Returns true if the byte can be written unescaped. The C1 controls (U+0080 to U+009F) and overlong UTF-8 encodings
   must be escaped. They are recognized by a first byte of 0xc2, 0xe0 or 0xf0, followed by a second byte below
   terminal->lowest. */
static bool terminal_is_printable(struct terminal *terminal, uint8_t byte)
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

static _Atomic(const char *) manual_hint;

void terminal_note_pages(struct bytes message)
{
    const char *hint = os_manual_hint(message);
    if (hint != NULL) manual_hint = hint;
}

void terminal_locate_pages(void)
{
    const char *hint = manual_hint;
    if (hint != NULL) fprintf(stderr, "(%s.)\n", hint);
}

/* Writes to a stderr that isn't a terminal. */
static ssize_t redirected_stderr_write(void *user, const char *text, size_t size)
{
    (void)user;
    terminal_note_pages(bytes_of(text, size));
    return os_write_all(STDERR_FILENO, bytes_of(text, size)) ? (ssize_t)size : 0;
}

static ssize_t terminal_write(void *user, const char *text, size_t size)
{
    struct terminal *terminal = user;
    struct buffer out = {0};
    if (terminal->fd == STDERR_FILENO) terminal_note_pages(bytes_of(text, size));
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)text[i];
        if (terminal_is_printable(terminal, byte)) {
            buffer_append_byte(&out, byte);
        } else {
            buffer_append_format(&out, "\\x%02x", byte);
        }
    }

    pthread_mutex_lock(&status.lock);
    status_erase();
    bool good = os_write_all(terminal->fd, buffer_bytes(&out));
    pthread_mutex_unlock(&status.lock);
    buffer_free(&out);
    return good ? (ssize_t)size : 0;
}

static FILE *open_output_stream(cookie_write_function_t *write, struct terminal *terminal, int buffering)
{
    FILE *stream = fopencookie(terminal, "w", (cookie_io_functions_t){.write = write});
    CHECK(stream != NULL && setvbuf(stream, NULL, buffering, 0) == 0);
    return stream;
}

void terminal_protect(void)
{
    shows_output = isatty(STDOUT_FILENO);
    if (shows_output) stdout = open_output_stream(terminal_write, &outputs[0], _IOLBF);
    stderr = open_output_stream(isatty(STDERR_FILENO) ? terminal_write : redirected_stderr_write, &outputs[1], _IONBF);
}

void terminal_append_name(struct buffer *out, struct bytes name)
{
    if (!shows_output) {
        buffer_append(out, name.data, name.size);
        return;
    }

    for (size_t i = 0; i < name.size; i++) {
        if (name.data[i] == '\n') {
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
