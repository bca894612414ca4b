/*
 * env.c - `coracle env`: runs a program that has the keys below some prefixes as its variables.
 *
 * Without --watch, the program replaces this process, and should find it as the caller has left it.
 */
#include <errno.h>
#include <signal.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/config/env_watch.h"
#include "os/limits.h"

#define PREFIXES_MAX 64u
#define SPLAY_MS_MAX (24ull * 3600 * 1000)

static bool overrides, watches;
static uint64_t splay_ms;

static void check_env_arguments(struct call_run *run)
{
    if (run->child == NULL)
        call_reject(run, CTL_BAD_ARGUMENTS, "PROGRAM is missing; it follows \"--\": coracle env PREFIX... -- PROGRAM");
    if (run->argument_count > PREFIXES_MAX)
        call_reject(run, CTL_BAD_ARGUMENTS, "there are more than %u prefixes", PREFIXES_MAX);
    for (size_t i = 0; i < run->argument_count; i++) {
        const char *prefix = run->arguments[i];
        if (prefix[0] == '\0') {
            call_reject(run, CTL_BAD_ARGUMENTS, "PREFIX is empty; is a shell variable unset?");
        } else if (prefix[strlen(prefix) - 1] != '/') {
            call_reject(run, CTL_BAD_ARGUMENTS,
                        "PREFIX must end with \"/\", or it would also cover longer names; add a slash to %s",
                        shell_word_of(prefix).text);
        }
    }
    if (splay_ms != 0 && !watches) call_reject(run, CTL_BAD_ARGUMENTS, "--splay needs --watch");
}

/* Returns the exit code. */
static int read_first_state(struct call_run *run, struct env_state *state)
{
    enum env_outcome outcome = env_variables_read(run, overrides, state);
    if (outcome == ENV_OK) return CLI_OK;
    if (outcome == ENV_READ_FAILED) return call_fail(run);

    if (outcome == ENV_EMPTY) {
        buffer_truncate(&state->problems, state->problems.size - 1);
        buffer_append_string(&state->problems, ", so PROGRAM wasn't started\n");
    }
    cli_print_error(buffer_bytes(&state->problems));
    return outcome == ENV_EMPTY ? CLI_NOT_FOUND : CLI_FAILED;
}

/* Returns only if the program can't be started, with the exit code. */
static int replace_process(const struct call_run *run, const struct env_state *state)
{
    char **environment = env_variables_list(&state->variables);
    os_restore_core_dumps();

    /* This searches the caller's PATH, not the one in `environment`, so a key can't choose the program. */
    execvpe(run->child[0], run->child, environment);
    int reason = errno;
    mem_free(environment);
    enum error error = reason == E2BIG ? ERR_TOO_LARGE : reason == ENOENT ? ERR_NO_FILE : ERR_IO;
    return env_fail_to_run(run->child[0], error, strerror(reason));
}

static int run_env(struct call_run *run)
{
    check_env_arguments(run);

    /* The session's event loop ignores these signals, and exec would pass that on. */
    struct sigaction pipe_action, file_size_action;
    sigaction(SIGPIPE, NULL, &pipe_action);
    sigaction(SIGXFSZ, NULL, &file_size_action);
    if (!call_connect(run, watches)) return run->exit_code;

    struct env_state state = {0};
    int exit_code = read_first_state(run, &state);
    if (exit_code == CLI_OK && watches) {
        remote_withhold_credentials(&run->remote);
        exit_code = env_watch_run(run, &state, overrides, (time_ns)splay_ms * TIME_NS_PER_MS);
    } else if (exit_code == CLI_OK) {
        call_disconnect(run);
        sigaction(SIGPIPE, &pipe_action, NULL);
        sigaction(SIGXFSZ, &file_size_action, NULL);
        remote_withhold_credentials(&run->remote);
        exit_code = replace_process(run, &state);
    }
    buffer_free(&state.variables);
    buffer_free(&state.problems);
    return exit_code;
}

static const struct option_row env_flags[] = {
    OPT_SWITCH("override", &overrides, "Let keys change inherited variables, even ones such as PATH."),
    OPT_SWITCH("watch", &watches, "Restart PROGRAM when its variables change."),
    OPT_DURATION(
        "splay", &splay_ms, "DURATION",
        "Delay each restart at random, by up to this long, such as 30s. So many instances don't stop together.",
        .unit = DURATION_MS, .high = SPLAY_MS_MAX),
};

const struct call env_calls[] = {
    {.usage = "env PREFIX...",
     .most = SIZE_MAX,
     .child = "-- PROGRAM [ARGUMENT]...",
     .summary = "run a program with the keys below some prefixes as its environment variables",
     .description =
         "Reads the keys below each PREFIX, all at one revision, and replaces itself with PROGRAM, which gets\n"
         "them in its environment. A PREFIX must end with a slash, and a later one wins over an earlier one.\n"
         "A variable's name is the rest of the key in upper case, with _ for each character other than an\n"
         "ASCII letter or digit: app/db/host becomes DB_HOST. A value of one line loses its line end and its\n"
         "byte order mark. Keys with a lease are included.\n\n"
         "Whoever may write below a PREFIX controls PROGRAM: a variable such as LD_PRELOAD makes it run other\n"
         "code. PROGRAM doesn't inherit the CORACLE_ and ETCDCTL_ variables that name a user, password, token,\n"
         "client certificate or key.\n\n"
         "PROGRAM isn't started if a PREFIX has no keys, if two of its keys map to the same variable, or if a\n"
         "key would change an inherited variable. It also isn't started if a variable's name would be empty,\n"
         "if a key is named .env, or if a value has a zero byte or doesn't fit into 128 KiB. The exit code is\n"
         "127 if PROGRAM isn't found in the caller's PATH, and 126 if it can't be run.\n\n"
         "With --watch, the command stays, and exits with PROGRAM's code. It passes on SIGTERM, SIGINT,\n"
         "SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH. It restarts PROGRAM a second after a change. PROGRAM\n"
         "gets SIGTERM, and ten seconds later, whatever is left of it and its descendants gets SIGKILL. So a\n"
         "server must stay in the foreground, and a script must start it with exec. If the restarted PROGRAM\n"
         "fails within ten seconds, it is started with the last variables that have lasted longer than that.\n"
         "It keeps running while the cluster is down, or the keys are invalid. If this command is killed,\n"
         "PROGRAM is stopped, too.\n",
     .examples = "  coracle env app/ -- printenv DB_HOST\n"
                 "  coracle env common/ app/ secrets/app/ --watch --splay=30s -- ./server --port=8080\n",
     .own_flags = CALL_FLAGS(env_flags),
     .prints_only_text = true,
     .run = run_env},
    {0},
};
