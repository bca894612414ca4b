#define _GNU_SOURCE 1
#include "cli/password.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <termios.h>
#include <unistd.h>

#include "base/types.h"
#include "cli/cli.h"

/* ---- the terminal ---- */

static volatile sig_atomic_t caught;

static void password_signalled(int number)
{
    caught = number;
}

/* These signals end a prompt, and then the program. Before that, the terminal gets its echo back. */
static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};

/* Reads one line, without its end. Returns false if the terminal was closed, or if a signal came. Signals arrive only
   while this function waits. */
static bool read_terminal_line(int terminal, const sigset_t *waiting_mask, struct buffer *out)
{
    buffer_clear(out);
    for (char c;;) {
        struct pollfd input = {.fd = terminal, .events = POLLIN};
        if (ppoll(&input, 1, NULL, waiting_mask) < 0 || read(terminal, &c, 1) != 1) return false;
        if (c == '\n') return true;
        if (out->size < PASSWORD_BYTES_MAX) buffer_append_byte(out, (uint8_t)c);
    }
}

static bool read_without_echo(int terminal, const char *prompt, struct buffer *out)
{
    struct termios before, silent;
    struct sigaction old[ARRAY_COUNT(signals)], action = {.sa_handler = password_signalled};
    sigset_t blocked, mask_before, waiting_mask;
    if (tcgetattr(terminal, &before) != 0) return false;
    sigemptyset(&blocked);
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) sigaddset(&blocked, signals[i]);
    sigprocmask(SIG_BLOCK, &blocked, &mask_before);
    waiting_mask = mask_before;
    caught = 0;
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) {
        sigdelset(&waiting_mask, signals[i]);
        sigaction(signals[i], &action, &old[i]);
    }
    silent = before;
    silent.c_lflag &= ~(tcflag_t)ECHO;
    silent.c_lflag |= ICANON | ISIG;
    silent.c_cc[VSUSP] = _POSIX_VDISABLE; /* otherwise Ctrl-Z would leave the shell a terminal without echo */
    tcsetattr(terminal, TCSAFLUSH, &silent);
    dprintf(terminal, "%s", prompt);
    bool good = read_terminal_line(terminal, &waiting_mask, out);
    dprintf(terminal, "\n");
    tcsetattr(terminal, TCSAFLUSH, &before);
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) sigaction(signals[i], &old[i], NULL);
    sigprocmask(SIG_SETMASK, &mask_before, NULL);
    if (caught != 0) raise(caught);
    return good;
}

static bool prompt_for_new_password(int terminal, const char *user, struct buffer *out)
{
    char prompt[512];
    struct buffer again = {0};
    snprintf(prompt, sizeof prompt, "New password of %s: ", user);
    bool good = read_without_echo(terminal, prompt, out) && out->size > 0 &&
                read_without_echo(terminal, "Repeat the password: ", &again);
    if (!good) {
        cli_fail(CLI_USAGE, "no password was given for %s", user);
    } else if (!bytes_equal(buffer_bytes(out), buffer_bytes(&again))) {
        good = false;
        cli_fail(CLI_USAGE, "the two passwords differ; try again");
    }
    buffer_free(&again);
    return good;
}

bool password_prompt(const char *user, bool is_new, const char *instead, struct buffer *out)
{
    int terminal = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (terminal < 0) {
        cli_fail(CLI_USAGE, "there is no terminal to ask for the password of %s; give it by %s", user, instead);
        return false;
    }
    char prompt[512];
    snprintf(prompt, sizeof prompt, "Password of %s: ", user);
    bool good = is_new ? prompt_for_new_password(terminal, user, out) : read_without_echo(terminal, prompt, out);
    if (!good && !is_new) cli_fail(CLI_USAGE, "no password was given for %s", user);
    close(terminal);
    buffer_append_byte(out, '\0');
    return good;
}

/* ---- files ---- */

bool password_read(const char *path, struct buffer *out)
{
    buffer_clear(out);
    if (!cli_read_file(path, PASSWORD_BYTES_MAX, out)) return false;
    buffer_append_byte(out, '\0');
    size_t size = strcspn((const char *)out->data, "\r\n");
    out->size = size;
    buffer_append_byte(out, '\0');
    if (size > 0) return true;
    cli_fail(CLI_USAGE, "%s: the first line is empty; it must have the password",
             strcmp(path, "-") == 0 ? "stdin" : path);
    return false;
}

void password_warn(const char *flag, const char *instead)
{
    fprintf(stderr,
            "coracle: warning: %s: other users of this machine can see it in the list of processes; use %s instead\n",
            flag, instead);
}
