/*
 * register.c - `coracle register`: keeps a key for as long as a service is healthy.
 *
 * Nothing here waits for the cluster. So the program starts, gets its signals and is checked whatever the store does.
 */
#include <signal.h>
#include <sys/param.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/call.h"
#include "cli/config/service.h"
#include "cli/discovery/health_check.h"
#include "cli/discovery/registration.h"
#include "cli/discovery/url_probe.h"
#include "os/child.h"

/* From the key's removal until the program is stopped. An export needs up to a second, and then its reload. */
#define DRAIN_TIME (3 * TIME_NS_PER_S)
/* After this long, the key is left to expire. With DRAIN_TIME, it must leave the program a part of SERVICE_STOP_GRACE,
   since `env --watch` may be running this command. */
#define REMOVAL_TIME_MAX (3 * TIME_NS_PER_S)

static const char *check_url, *check_command;
static uint64_t check_interval_ms = 2000, ttl_s = 10;

enum instance_phase {
    INSTANCE_SERVING,
    INSTANCE_LEAVING,  /* the key is being removed, and then the followers get their time */
    INSTANCE_STOPPING, /* the program has got the signal */
    INSTANCE_DONE,
};

struct instance {
    struct call_run *run;
    struct session *session;
    struct registration *registration;
    struct health_check *check; /* NULL if there is none */
    struct service program;     /* zeroed if there is none */

    enum instance_phase phase;
    int stop_signal;
    time_ns gives_up_at; /* on the key's removal */
    time_ns slow_at;     /* when the user is told that the program hasn't stopped yet */
};

static void instance_wake(void *user)
{
    struct instance *instance = user;
    session_wake(instance->session);
}

static void instance_leave(struct instance *instance)
{
    if (instance->phase != INSTANCE_SERVING) return;
    instance->phase = INSTANCE_LEAVING;
    instance->gives_up_at = session_now(instance->session) + REMOVAL_TIME_MAX;
}

/* Some supervisors send a signal twice, so a second one doesn't shorten the followers' time. */
static void instance_on_signal(void *user, int signal_number)
{
    struct instance *instance = user;
    bool stops = signal_number == SIGTERM || signal_number == SIGINT || instance->run->child == NULL;
    if (!stops || instance->phase == INSTANCE_STOPPING) {
        service_signal(&instance->program, signal_number);
    } else if (instance->phase == INSTANCE_SERVING) {
        instance->stop_signal = signal_number;
        instance_leave(instance);
    }
}

/* Returns when the phase is over. Followers needn't be waited for once the program is gone. */
static time_ns instance_leaves_until(const struct instance *instance)
{
    time_ns removed_at = registration_removed_at(instance->registration);
    if (removed_at == 0) return 0;
    return MIN(removed_at, instance->gives_up_at) + (instance->program.has_exited ? 0 : DRAIN_TIME);
}

/* Only whoever has sent the signal knows how long the program may take, so it isn't killed. */
static time_ns instance_await_exit(struct instance *instance)
{
    if (instance->program.process == NULL) {
        instance->phase = INSTANCE_DONE;
    } else if (session_now(instance->session) >= instance->slow_at) {
        cli_error("%s has got the signal, but is still running; waiting for it",
                  shell_word_of(instance->run->child[0]).text);
        instance->slow_at = TIME_NS_NEVER;
    }
    return instance->slow_at;
}

/* Returns the time by which it must be called again. */
static time_ns instance_step(struct instance *instance)
{
    for (int number; (number = session_take_signal(instance->session)) != 0;) instance_on_signal(instance, number);
    if (instance->program.has_exited) instance_leave(instance);

    bool is_serving = instance->phase == INSTANCE_SERVING;
    time_ns checks_at = is_serving && instance->check != NULL ? health_check_step(instance->check) : TIME_NS_NEVER;
    registration_want(instance->registration,
                      is_serving && (instance->check == NULL || health_check_is_healthy(instance->check)));
    time_ns registers_at = registration_step(instance->registration), next = MIN(checks_at, registers_at);

    if (instance->run->child == NULL && registration_is_rejected(instance->registration)) {
        instance->run->exit_code = CLI_FAILED;
        instance->phase = INSTANCE_DONE;
    } else if (instance->phase == INSTANCE_LEAVING) {
        time_ns until = instance_leaves_until(instance);
        if (session_now(instance->session) < until) return MIN(next, until);
        instance->phase = INSTANCE_STOPPING;
        instance->slow_at = session_now(instance->session) + SERVICE_STOP_GRACE;
        service_signal(&instance->program, instance->stop_signal);
    }
    time_ns warns_at = instance->phase == INSTANCE_STOPPING ? instance_await_exit(instance) : TIME_NS_NEVER;
    return MIN(next, warns_at);
}

static void instance_start_program(struct instance *instance)
{
    service_init(&instance->program, &(struct service_options){.session = instance->session,
                                                               .arguments = instance->run->child,
                                                               .outlives_command = true,
                                                               .exited = instance_wake,
                                                               .signalled = instance_on_signal,
                                                               .user = instance});
    char **environment = os_child_environment(credentials_variables);
    service_start(&instance->program, environment);
    mem_free(environment);
}

static void check_register_arguments(struct call_run *run)
{
    const char *key = run->arguments[0];
    if (key[0] == '\0' || key[strlen(key) - 1] == '/') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "KEY must end with the instance's name, but is %s; is a shell variable unset?",
                    shell_word_of(key).text);
    }
    if (check_url != NULL && check_command != NULL)
        call_reject(run, CTL_BAD_ARGUMENTS, "--check-url and --check-command are mutually exclusive");

    struct buffer problem = {0};
    if (check_url != NULL && !url_probe_validate(check_url, &problem))
        call_reject(run, CTL_BAD_ARGUMENTS, "--check-url: %s", buffer_string(&problem));
    buffer_free(&problem);
}

static int run_register(struct call_run *run)
{
    check_register_arguments(run);
    if (!call_connect(run, true)) return run->exit_code;
    if (run->child != NULL || check_command != NULL) remote_withhold_credentials(&run->remote);

    struct instance instance = {
        .run = run,
        .session = run->session,
        .registration = registration_new(run->session, run->arguments[0], run->arguments[1], (int64_t)ttl_s)};
    if (run->child != NULL) instance_start_program(&instance);
    if (check_url != NULL || check_command != NULL) {
        instance.check =
            health_check_new(&(struct health_check_options){.session = run->session,
                                                            .url = check_url,
                                                            .command = check_command,
                                                            .interval = (time_ns)check_interval_ms * TIME_NS_PER_MS});
    }

    for (time_ns next = instance_step(&instance); instance.phase != INSTANCE_DONE; next = instance_step(&instance))
        session_wait(run->session, next);

    if (run->exit_code == CLI_OK && registration_removed_at(instance.registration) == TIME_NS_NEVER) {
        run->exit_code = cli_fail(CLI_UNAVAILABLE, "%s wasn't removed; it stays until its lease expires",
                                  shell_word_of(run->arguments[0]).text);
    }
    registration_free(instance.registration);
    if (instance.check != NULL) health_check_free(instance.check);
    service_free(&instance.program);
    return run->child != NULL ? instance.program.exit_code : run->exit_code;
}

static const struct option_row register_flags[] = {
    OPT_TEXT("check-url", &check_url, "URL",
             "The service is healthy if this http:// or https:// URL responds with a 2XX status, or if tcp://HOST:PORT "
             "accepts a connection."),
    OPT_TEXT("check-command", &check_command, "COMMAND",
             "The service is healthy if this shell command exits with 0. Its stdout is discarded."),
    OPT_DURATION("check-interval", &check_interval_ms, "MS",
                 "The milliseconds between two checks. This is also their timeout, which is at least 2 s.",
                 .unit = DURATION_MS, .low = 100, .high = 3600000),
    OPT_DURATION("ttl", &ttl_s, "SECONDS",
                 "How long the key stays if this command is killed, or can't reach the cluster.", .unit = DURATION_S,
                 .low = 1, .high = 86400),
};

const struct call register_calls[] = {
    {.usage = "register KEY VALUE",
     .child = "[-- PROGRAM [ARGUMENT]...]",
     .summary = "keep a key for as long as a service is healthy",
     .description =
         "Runs PROGRAM, and keeps KEY in the cluster with a lease, so that others can find the service. The\n"
         "key appears after the first check that succeeds, goes after two failures in a row, and returns with\n"
         "the next success. Without a check, it stays for as long as PROGRAM runs, or else this command.\n\n"
         "On SIGTERM or SIGINT, the command removes the key, gives its followers three seconds, and then\n"
         "passes the signal on. It passes on SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH at once. When\n"
         "PROGRAM exits, the key goes, and the command exits with the same code. PROGRAM must stay in the\n"
         "foreground. It keeps running if the command is killed, and starts and runs while the cluster is\n"
         "down. Neither PROGRAM nor the check inherits Coracle's credentials.\n\n"
         "The key returns if it is deleted, or if its lease expires. If it exists without a lease, or with\n"
         "another one, the command waits until it is gone. Only at first does it take over a key that has a\n"
         "lease and the same VALUE, as after a crash. `coracle export --watch --leased` follows such keys.\n",
     .examples = "  coracle register services/web/a 10.0.0.11:80 --check-url=http://localhost/health -- ./server\n"
                 "  coracle register services/db/a 10.0.0.21:5432 --check-command=pg_isready\n",
     .own_flags = CALL_FLAGS(register_flags),
     .prints_only_text = true,
     .run = run_register},
    {0},
};
