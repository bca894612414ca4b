#include "cli/credentials.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <termios.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "cli/cli.h"
#include "kv/users.h"
#include "os/text_file.h"

/* ==== reading passwords ==== */

/* ---- the terminal ---- */

static volatile sig_atomic_t caught;

static void password_signalled(int number)
{
    caught = number;
}

/* These signals abort a prompt. They are re-raised after the terminal's echo is restored. */
static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};

/* Reads one line, without the newline. Returns false on hangup or on a signal. The caller has blocked the signals that
   abort a prompt; `waiting_mask` unblocks them only while ppoll waits. */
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

/* Prompts on `output`, and reads a line from `terminal`. `when` is for tcsetattr: TCSAFLUSH discards what was typed
   before the prompt, and TCSANOW keeps it. */
static bool read_without_echo(int terminal, int output, int when, const char *prompt, struct buffer *out)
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
    silent.c_cc[VSUSP] = _POSIX_VDISABLE; /* otherwise Ctrl-Z would return to the shell with echo off */
    tcsetattr(terminal, when, &silent);
    dprintf(output, "%s", prompt);
    bool good = read_terminal_line(terminal, &waiting_mask, out);
    dprintf(output, "\n");
    tcsetattr(terminal, when, &before);
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) sigaction(signals[i], &old[i], NULL);
    sigprocmask(SIG_SETMASK, &mask_before, NULL);
    if (caught != 0) raise(caught);
    return good;
}

static bool prompt_for_new_password(int terminal, const char *user, struct buffer *out)
{
    char prompt[512];
    struct buffer again = {0};
    snprintf(prompt, sizeof prompt, "New password for %s: ", user);
    bool good = read_without_echo(terminal, terminal, TCSAFLUSH, prompt, out) && out->size > 0 &&
                read_without_echo(terminal, terminal, TCSAFLUSH, "Repeat the password: ", &again);
    if (!good) {
        cli_fail(CLI_USAGE, "no password was given for %s", user);
    } else if (!bytes_equal(buffer_bytes(out), buffer_bytes(&again))) {
        good = cli_error("the passwords don't match; try again");
    }
    buffer_free(&again);
    return good;
}

bool password_prompt(const char *user, bool is_new, const char *instead, struct buffer *out)
{
    int terminal = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (terminal < 0) return cli_error("can't prompt for the password of %s without a terminal; use %s", user, instead);
    char prompt[512];
    snprintf(prompt, sizeof prompt, "Password for %s: ", user);
    bool good = is_new ? prompt_for_new_password(terminal, user, out)
                       : read_without_echo(terminal, terminal, TCSAFLUSH, prompt, out);
    if (!good && !is_new) cli_fail(CLI_USAGE, "no password was given for %s", user);
    close(terminal);
    buffer_append_byte(out, '\0');
    return good;
}

/* ---- stdin, as etcdctl reads it ---- */

void password_read_as_etcdctl(const char *prompt, struct buffer *out)
{
    /* The end of the input also ends the line, so the results of reading don't matter. */
    struct buffer line = {0};
    fflush(stdout);
    if (prompt != NULL && isatty(STDIN_FILENO)) {
        read_without_echo(STDIN_FILENO, STDOUT_FILENO, TCSANOW, prompt, &line);
    } else {
        if (prompt != NULL) dprintf(STDOUT_FILENO, "%s", prompt);
        read_terminal_line(STDIN_FILENO, NULL, &line);
        if (prompt != NULL) dprintf(STDOUT_FILENO, "\n");
    }

    static const char spaces[] = " \t\r\v\f";
    const char *text = buffer_string(&line);
    text += strspn(text, spaces);
    size_t size = prompt != NULL ? strlen(text) : strcspn(text, spaces);
    while (size > 0 && strchr(spaces, text[size - 1]) != NULL) size--;
    buffer_set(out, bytes_of(text, size));
    buffer_append_byte(out, '\0');
    buffer_free(&line);
}

/* ---- files ---- */

bool password_read(const char *path, struct buffer *out)
{
    if (!cli_read_text(path, PASSWORD_BYTES_MAX, out)) return false;
    size_t size = text_file_first_line(buffer_bytes(out)).size;
    out->size = size;
    buffer_append_byte(out, '\0');
    if (size > 0) return true;
    return cli_error("%s: the first line is empty; it must contain the password",
                     strcmp(path, "-") == 0 ? "stdin" : path);
}

bool password_read_new(const char *path, struct buffer *out)
{
    if (!password_read(path, out)) return false;
    return !users_password_is_ambiguous(buffer_string(out)) ||
           cli_error("%s: " USERS_AMBIGUOUS_PASSWORD_TEXT, strcmp(path, "-") == 0 ? "stdin" : path);
}

void password_warn(const char *flag, const char *instead)
{
    fprintf(
        stderr,
        "coracle: warning: %s is visible to other users in the process list while the command starts; use %s instead\n",
        flag, instead);
}

/* ==== choosing credentials ==== */

static const char *getenv_nonempty(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

struct credentials_options credentials_options_default(void)
{
    struct credentials_options options = {0};
    options.from[CREDENTIALS_CORACLE].user = getenv_nonempty("CORACLE_USER");
    options.from[CREDENTIALS_CORACLE].password = getenv_nonempty("CORACLE_PASSWORD");
    options.from[CREDENTIALS_CORACLE].password_file = getenv_nonempty("CORACLE_PASSWORD_FILE");
    options.from[CREDENTIALS_CORACLE].token = getenv_nonempty("CORACLE_AUTH_JWT_TOKEN");
    options.from[CREDENTIALS_ETCDCTL].user = getenv_nonempty("ETCDCTL_USER");
    options.from[CREDENTIALS_ETCDCTL].password = getenv_nonempty("ETCDCTL_PASSWORD");
    options.from[CREDENTIALS_ETCDCTL].password_file = getenv_nonempty("ETCDCTL_PASSWORD_FILE");
    options.from[CREDENTIALS_ETCDCTL].token = getenv_nonempty("ETCDCTL_AUTH_JWT_TOKEN");
    return options;
}

#define VARIABLE(name) ((char[]){name})
#define VARIABLES_OF(end) VARIABLE("CORACLE_" end), VARIABLE("ETCDCTL_" end)
char *const credentials_variables[] = {
    VARIABLE("CORACLE_CONTEXT"),
    VARIABLES_OF("USER"),
    VARIABLES_OF("PASSWORD"),
    VARIABLES_OF("PASSWORD_FILE"),
    VARIABLES_OF("AUTH_JWT_TOKEN"),
    VARIABLES_OF("CERT"),
    VARIABLES_OF("KEY"),
    /* These are named after flags of etcdctl's `user add` and `make-mirror`. */
    VARIABLES_OF("NEW_USER_PASSWORD"),
    VARIABLES_OF("DEST_USER"),
    VARIABLES_OF("DEST_PASSWORD"),
    VARIABLES_OF("DEST_CERT"),
    VARIABLES_OF("DEST_KEY"),
    NULL,
};

/* The prefix of a setting's name in messages, indexed by enum credentials_source. */
static const char *const prefixes[] = {"--", "CORACLE_", "ETCDCTL_"};

bool credentials_is_variable(struct bytes name)
{
    for (char *const *variable = credentials_variables; *variable != NULL; variable++) {
        if (bytes_equal(name, bytes_of_string(*variable))) return true;
    }
    return false;
}

static const char *credential_source_name(int source, const char *flag, const char *variable_end)
{
    return source == CREDENTIALS_FLAGS ? flag : variable_end;
}

static bool reject_conflicting_credentials(int source, const char *flag, const char *variable_end,
                                           const char *other_flag, const char *other_end, struct buffer *problem)
{
    return buffer_fail(problem, "%s%s and %s%s are mutually exclusive", prefixes[source],
                       credential_source_name(source, flag, variable_end), prefixes[source],
                       credential_source_name(source, other_flag, other_end));
}

bool credentials_choose(const struct credentials_options *options, struct credentials_choice *out,
                        struct buffer *problem)
{
    int who = 0, secret = 0;
    *out = (struct credentials_choice){0};
    while (who < CREDENTIALS_SOURCE_COUNT && options->from[who].user == NULL && options->from[who].token == NULL) who++;
    while (secret < CREDENTIALS_SOURCE_COUNT && options->from[secret].password == NULL &&
           options->from[secret].password_file == NULL) {
        secret++;
    }
    const char *user = who < CREDENTIALS_SOURCE_COUNT ? options->from[who].user : NULL;
    const char *token = who < CREDENTIALS_SOURCE_COUNT ? options->from[who].token : NULL;
    if (user != NULL && token != NULL)
        return reject_conflicting_credentials(who, "user", "USER", "auth-jwt-token", "AUTH_JWT_TOKEN", problem);
    if (secret == CREDENTIALS_FLAGS && user == NULL) {
        return buffer_fail(problem, "--password and --password-file require --user");
    }
    if (token != NULL) {
        out->token = token;
        if (who == CREDENTIALS_FLAGS) out->exposed = "--auth-jwt-token";
        return true;
    }
    if (user == NULL || user[0] == '\0') return true;
    out->user = bytes_of_string(user);
    const char *colon = strchr(user, ':');
    if (colon != NULL && secret > who) {
        out->user.size = (size_t)(colon - user);
        out->password = colon + 1;
        if (who == CREDENTIALS_FLAGS) out->exposed = "--user";
        if (out->user.size > 0) return true;
        return buffer_fail(problem, "%s%s: the user name before the colon is empty", prefixes[who],
                           credential_source_name(who, "user", "USER"));
    }
    if (secret == CREDENTIALS_SOURCE_COUNT) return true;
    out->password = options->from[secret].password;
    out->password_file = options->from[secret].password_file;
    if (secret == CREDENTIALS_FLAGS && out->password != NULL) out->exposed = "--password";
    if (out->password == NULL || out->password_file == NULL) return true;
    return reject_conflicting_credentials(secret, "password", "PASSWORD", "password-file", "PASSWORD_FILE", problem);
}

/* What a command has read for one user. Two clusters may have users of the same name, with different password files. */
struct kept_login {
    char *user, *password_file; /* the latter is "" if there is none */
    struct buffer password;     /* NUL-terminated; empty until it has been read */
};

/* Returns the entry for this choice. A new one replaces the older of two. */
static struct kept_login *find_kept_login(const struct credentials_choice *choice)
{
    static struct kept_login logins[2];
    static size_t next;
    const char *file = choice->password_file != NULL ? choice->password_file : "";
    for (struct kept_login *login = logins; login < logins + ARRAY_COUNT(logins); login++) {
        if (login->user != NULL && bytes_equal(bytes_of_string(login->user), choice->user) &&
            strcmp(login->password_file, file) == 0)
            return login;
    }

    struct kept_login *login = &logins[next++ % ARRAY_COUNT(logins)];
    mem_free(login->user);
    mem_free(login->password_file);
    login->user = mem_format("%.*s", (int)choice->user.size, (const char *)choice->user.data);
    login->password_file = mem_copy_string(file);
    buffer_clear(&login->password);
    return login;
}

bool credentials_find(const struct credentials_options *options, struct client_credentials *out)
{
    static bool has_warned;
    struct credentials_choice choice;
    struct buffer problem = {0};
    *out = (struct client_credentials){0};
    bool good = credentials_choose(options, &choice, &problem);
    if (!good) cli_fail(CLI_USAGE, "%.*s", (int)problem.size, (const char *)problem.data);
    buffer_free(&problem);
    if (!good) return false;
    if (choice.exposed != NULL && !has_warned) {
        password_warn(choice.exposed,
                      choice.token != NULL ? "CORACLE_AUTH_JWT_TOKEN" : "--password-file or CORACLE_PASSWORD");
        has_warned = true;
    }
    out->token = choice.token;
    if (choice.user.data == NULL) return true;

    struct kept_login *kept = find_kept_login(&choice);
    out->user = kept->user;
    bool lacks_password = choice.password == NULL && kept->password.size == 0;
    if (lacks_password && options->etcdctl_prompt != NULL) {
        password_read_as_etcdctl(options->etcdctl_prompt, &kept->password);
    } else if (lacks_password) {
        const char *instead =
            "--password-file or CORACLE_PASSWORD, or for an empty password --user=NAME: with the colon";
        good = choice.password_file != NULL ? password_read(choice.password_file, &kept->password)
                                            : password_prompt(out->user, false, instead, &kept->password);
        if (!good) buffer_clear(&kept->password);
    }
    if (choice.password_file != NULL && strcmp(choice.password_file, "-") != 0)
        out->password_file = choice.password_file;
    out->password = choice.password != NULL ? choice.password : (const char *)kept->password.data;

    /* etcdctl doesn't log in with an empty password. That works while authentication is disabled. */
    if (options->etcdctl_prompt != NULL && out->password[0] == '\0') *out = (struct client_credentials){0};
    return good;
}
