/*
 * env.c - `coracle env`: replaces the process with a program that has the keys below a prefix as its variables.
 *
 * The program starts with all of the keys or not at all. Otherwise it should find the process as the caller has
 * left it, but without Coracle's credentials. Errors name keys and variables, never values.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "backup/key_pages.h"
#include "base/mem.h"
#include "base/shell_word.h"
#include "base/utf8.h"
#include "cli/call.h"
#include "os/limits.h"

/* Linux's limits for one NAME=VALUE with its NUL, and for all arguments and variables together (execve(2)). */
#define VARIABLE_BYTES_MAX (128u * 1024)
#define ENVIRONMENT_BYTES_MAX (6u * 1024 * 1024)
#define PROBLEMS_SHOWN_MAX 10u

/* As in shells and env(1). */
enum { EXIT_CANNOT_RUN = 126, EXIT_NO_PROGRAM = 127 };

static bool overrides;

/* All memory belongs to the run's arena. */
struct variable {
    struct bytes key;
    struct bytes name; /* the beginning of `entry` */
    char *entry;       /* NAME=VALUE */
};

struct variables {
    struct variable *items;
    size_t count, capacity;
    size_t problem_count;
};

/* Prints why this key can't be a variable. `format` continues a sentence whose subject is the key. */
__attribute__((format(printf, 3, 4))) static void reject_key(struct variables *variables, struct bytes key,
                                                             const char *format, ...)
{
    if (++variables->problem_count > PROBLEMS_SHOWN_MAX) return;
    struct buffer text = {0};
    buffer_append_quoted(&text, key);
    buffer_append_byte(&text, ' ');

    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(&text, format, arguments);
    va_end(arguments);
    cli_error("the key %s", buffer_string(&text));
    buffer_free(&text);
}

/* ---- from keys to variables ---- */

static void append_variable_name(struct bytes text, struct buffer *out)
{
    for (size_t at = 0; at < text.size; at += MAX(utf8_character_bytes(bytes_of(text.data + at, text.size - at)), 1)) {
        uint8_t letter = text.data[at];
        if (letter >= 'a' && letter <= 'z') letter -= 'a' - 'A';
        bool is_kept = (letter >= 'A' && letter <= 'Z') || (letter >= '0' && letter <= '9');
        buffer_append_byte(out, is_kept ? letter : '_');
    }
}

/* Adds the key's variable, or rejects the key. Returns how much of the environment's capacity it needs. */
static size_t add_variable(struct variables *variables, const Mvccpb__KeyValue *kv, size_t prefix_bytes,
                           struct arena *arena)
{
    struct bytes key = proto_bytes(kv->key), value = proto_bytes(kv->value);
    struct buffer entry = {0};
    append_variable_name(bytes_of(key.data + prefix_bytes, key.size - prefix_bytes), &entry);
    size_t name_bytes = entry.size, entry_bytes = name_bytes + value.size + sizeof "=";

    if (name_bytes == 0) {
        reject_key(variables, key, "is PREFIX itself, which leaves no name for its variable; delete or rename it");
    } else if (value.size > 0 && memchr(value.data, '\0', value.size) != NULL) {
        reject_key(variables, key, "has a zero byte in its value, which a variable can't hold; move it out of PREFIX");
    } else if (entry_bytes > VARIABLE_BYTES_MAX) {
        reject_key(variables, key, "needs %zu bytes, but a variable holds at most %u; move it out of PREFIX",
                   entry_bytes, VARIABLE_BYTES_MAX);
    } else {
        buffer_append_byte(&entry, '=');
        buffer_append(&entry, value.data, value.size);
        struct variable variable = {.key = bytes_of(arena_copy(arena, key.data, key.size), key.size),
                                    .entry = arena_copy(arena, entry.data, entry.size)};
        variable.name = bytes_of(variable.entry, name_bytes);
        MEM_APPEND(variables->items, variables->count, variables->capacity, variable);
    }
    buffer_free(&entry);
    return entry_bytes + sizeof(char *);
}

static int fail_too_large(void)
{
    return cli_fail(CLI_FAILED,
                    "the keys below PREFIX don't fit into the environment, which shares %ld bytes with the arguments; "
                    "use a longer PREFIX",
                    MIN(sysconf(_SC_ARG_MAX), (long)ENVIRONMENT_BYTES_MAX));
}

/* Reads all keys at one revision, but stops once no process could take them. Returns the exit code. */
static int read_variables(struct call_run *run, struct variables *variables)
{
    struct bytes prefix = bytes_of_string(run->arguments[0]);
    struct key_pages pages = key_pages_of(run->session, prefix, 0);
    pages.retries_timeouts = false;
    size_t total_bytes = 0;
    for (const Mvccpb__KeyValue *kv; total_bytes <= ENVIRONMENT_BYTES_MAX && (kv = key_pages_peek(&pages)) != NULL;
         key_pages_advance(&pages)) {
        total_bytes += add_variable(variables, kv, prefix.size, &run->arena);
    }
    bool has_failed = pages.failed;
    key_pages_free(&pages);

    if (has_failed) return call_fail(run);
    if (total_bytes > ENVIRONMENT_BYTES_MAX) return fail_too_large();
    if (total_bytes > 0) return CLI_OK;
    return cli_fail(CLI_NOT_FOUND, "there are no keys below %s, so PROGRAM wasn't started",
                    shell_word_of(run->arguments[0]).text);
}

static int compare_variable_names(const void *a, const void *b)
{
    return bytes_compare(((const struct variable *)a)->name, ((const struct variable *)b)->name);
}

static void sort_and_reject_duplicates(struct variables *variables)
{
    if (variables->count > 0)
        qsort(variables->items, variables->count, sizeof *variables->items, compare_variable_names);
    for (size_t i = 1; i < variables->count; i++) {
        const struct variable *first = &variables->items[i - 1], *second = &variables->items[i];
        if (!bytes_equal(first->name, second->name)) continue;

        struct buffer other = {0};
        buffer_append_quoted(&other, second->key);
        reject_key(variables, first->key, "and the key %s both give the name %.*s; rename one of them",
                   buffer_string(&other), (int)first->name.size, first->entry);
        buffer_free(&other);
    }
}

/* Returns the program's environment, in `arena`. The variables must be sorted. */
static char **merge_with_inherited(struct variables *variables, struct arena *arena)
{
    size_t count = 0;
    while (environ[count] != NULL) count++;
    char **merged = arena_alloc(arena, (count + variables->count + 1) * sizeof *merged), **next = merged;

    for (char **inherited = environ; *inherited != NULL; inherited++) {
        const struct variable wanted = {.name = bytes_of(*inherited, strcspn(*inherited, "="))}, *found = NULL;
        if (credentials_is_variable(wanted.name)) continue;
        if (variables->count > 0)
            found = bsearch(&wanted, variables->items, variables->count, sizeof wanted, compare_variable_names);
        if (found == NULL) {
            *next++ = *inherited;
        } else if (!overrides && strcmp(found->entry, *inherited) != 0) {
            reject_key(variables, found->key, "would change the inherited variable %.*s; unset it, or add --override",
                       (int)found->name.size, found->entry);
        }
    }
    for (size_t i = 0; i < variables->count; i++) *next++ = variables->items[i].entry;
    *next = NULL;
    return merged;
}

/* ---- starting the program ---- */

/* Returns only if the program can't be started, with the exit code. */
static int replace_process(struct call_run *run, char **environment)
{
    remote_withhold_credentials(&run->remote);
    os_restore_core_dumps();

    /* This searches the caller's PATH, not the one in `environment`, so a key can't choose the program. */
    execvpe(run->child[0], run->child, environment);
    int reason = errno;
    if (reason == E2BIG) return fail_too_large();
    return cli_fail(reason == ENOENT ? EXIT_NO_PROGRAM : EXIT_CANNOT_RUN, "can't run %s: %s",
                    shell_word_of(run->child[0]).text, reason == ENOENT ? "command not found" : strerror(reason));
}

static int run_env(struct call_run *run)
{
    const char *prefix = run->arguments[0];
    if (prefix[strlen(prefix) - 1] != '/')
        call_reject(run, CTL_BAD_ARGUMENTS, "PREFIX must end with \"/\", since \"app\" would also cover \"app2/\"");
    if (run->child == NULL)
        call_reject(run, CTL_BAD_ARGUMENTS, "PROGRAM is missing; usage: coracle env PREFIX -- PROGRAM");

    /* The session's event loop ignores these signals, and exec would pass that on. */
    struct sigaction pipe_action, file_size_action;
    sigaction(SIGPIPE, NULL, &pipe_action);
    sigaction(SIGXFSZ, NULL, &file_size_action);
    if (!call_connect(run, false)) return run->exit_code;

    struct variables variables = {0};
    int exit_code = read_variables(run, &variables);
    call_disconnect(run);
    sigaction(SIGPIPE, &pipe_action, NULL);
    sigaction(SIGXFSZ, &file_size_action, NULL);

    if (exit_code == CLI_OK) {
        sort_and_reject_duplicates(&variables);
        char **environment = merge_with_inherited(&variables, &run->arena);
        exit_code = variables.problem_count == 0 ? replace_process(run, environment) : CLI_FAILED;
    }
    if (variables.problem_count > PROBLEMS_SHOWN_MAX)
        cli_error("only %u of %zu problems are shown", PROBLEMS_SHOWN_MAX, variables.problem_count);
    mem_free(variables.items);
    return exit_code;
}

static const struct option_row env_flags[] = {
    OPT_SWITCH("override", &overrides, "Let keys change inherited variables, even ones such as PATH."),
};

const struct call env_calls[] = {
    {.usage = "env PREFIX",
     .child = "-- PROGRAM [ARGUMENT]...",
     .summary = "run a program with the keys below a prefix as its environment variables",
     .description =
         "Reads the keys below PREFIX at one revision, and replaces itself with PROGRAM, which gets them in\n"
         "its environment. PREFIX must end with a slash. A variable's name is the rest of the key in\n"
         "upper case, with _ for each character other than an ASCII letter or digit: app/db/host becomes\n"
         "DB_HOST. Keys with a lease are included. PROGRAM doesn't see later changes.\n\n"
         "Whoever may write below PREFIX controls PROGRAM: a variable such as LD_PRELOAD makes it run other\n"
         "code. PROGRAM doesn't inherit the CORACLE_ and ETCDCTL_ variables that name a user, password, token,\n"
         "client certificate or key.\n\n"
         "PROGRAM isn't started if there are no keys, if two keys map to the same variable, or if a key would\n"
         "change an inherited variable. It also isn't started if a variable's name would be empty, or if a\n"
         "value has a zero byte or doesn't fit into 128 KiB. The exit code is 127 if PROGRAM isn't found in\n"
         "the caller's PATH, and 126 if it can't be run.\n",
     .examples = "  coracle env app/ -- printenv DB_HOST\n"
                 "  coracle env app/ --override -- ./server --port=8080\n",
     .own_flags = CALL_FLAGS(env_flags),
     .prints_only_text = true,
     .run = run_env},
    {0},
};
