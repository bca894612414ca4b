#include "cli/discovery/health_check.h"

#include <sys/param.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "cli/discovery/url_probe.h"
#include "cli/keys/subprocess.h"

/* A process that waits for a dead file server survives SIGKILL. */
#define KILL_WAIT TIME_NS_PER_S

enum check_phase {
    CHECK_WAITING,
    CHECK_RUNNING,
    CHECK_OVERDUE, /* it has counted as a failure, so its result is ignored */
};

struct health_check {
    struct health_check_options options;
    time_ns timeout;

    enum check_phase phase;
    time_ns started_at;
    time_ns due_at; /* of the next check or, unless it is waiting, of the next timeout */
    struct url_probe *probe;
    struct os_process *process;

    bool is_healthy;
    uint64_t failure_count;          /* in a row */
    char reported[ERROR_TEXT_BYTES]; /* the reason that the user knows of, or "" */
};

struct health_check *health_check_new(const struct health_check_options *options)
{
    struct health_check *check = mem_alloc(sizeof *check);
    *check = (struct health_check){.options = *options, .timeout = MAX(options->interval, HEALTH_CHECK_TIMEOUT_MIN)};
    return check;
}

bool health_check_is_healthy(const struct health_check *check)
{
    return check->is_healthy;
}

/* `failure` is NULL for a success. */
static void health_check_record(struct health_check *check, const char *failure)
{
    if (failure == NULL) {
        check->is_healthy = true;
        check->failure_count = 0;
        check->reported[0] = '\0';
        return;
    }
    if (++check->failure_count < HEALTH_CHECK_FAILURES || strcmp(failure, check->reported) == 0) return;
    cli_error("the check fails: %s; %s", failure,
              check->is_healthy ? "removing the key until it succeeds" : "the key appears when it succeeds");
    text_format(check->reported, sizeof check->reported, "%s", failure);
    check->is_healthy = false;
}

static void health_check_record_timeout(struct health_check *check)
{
    char failure[64];
    text_format(failure, sizeof failure, "it has timed out after %g s", (double)check->timeout / TIME_NS_PER_S);
    health_check_record(check, failure);
}

static void health_check_end(struct health_check *check, const char *failure)
{
    if (check->phase == CHECK_RUNNING) health_check_record(check, failure);
    check->phase = CHECK_WAITING;
    check->due_at = check->started_at + check->options.interval;
    session_wake(check->options.session);
}

/* The probe and the supervisor enforce the timeout, too, and one of them may be first. */
static void health_check_end_run(struct health_check *check, const char *failure)
{
    if (check->phase == CHECK_RUNNING && failure != NULL && session_now(check->options.session) >= check->due_at) {
        health_check_record_timeout(check);
        check->phase = CHECK_OVERDUE;
    }
    health_check_end(check, failure);
}

static void health_check_on_probe(void *user, const char *failure)
{
    struct health_check *check = user;
    check->probe = NULL;
    health_check_end_run(check, failure);
}

static void health_check_on_exit(void *user, int exit_code)
{
    struct health_check *check = user;
    os_process_free(check->process);
    check->process = NULL;

    char failure[64];
    text_format(failure, sizeof failure, "the command exited with code %d", exit_code);
    health_check_end_run(check, exit_code != 0 ? failure : NULL);
}

/* Stdin and stdout belong to the service. */
static void health_check_start_command(struct health_check *check)
{
    char *script = mem_format("exec </dev/null >/dev/null; %s", check->options.command);
    char *arguments[] = {(char[]){"/bin/sh"}, (char[]){"-c"}, script, NULL};
    enum error error = os_process_start(session_loop(check->options.session), arguments, credentials_variables,
                                        check->due_at, check->due_at, health_check_on_exit, check, &check->process);
    mem_free(script);
    if (error == ERR_OK) return;

    char failure[ERROR_TEXT_BYTES];
    text_format(failure, sizeof failure, "can't run /bin/sh: %s", subprocess_error_text(error));
    health_check_end(check, failure);
}

time_ns health_check_step(struct health_check *check)
{
    struct session *session = check->options.session;
    time_ns now = session_now(session);
    if (now < check->due_at) return check->due_at;

    check->due_at = now + check->timeout;
    if (check->phase != CHECK_WAITING) {
        health_check_record_timeout(check);
        check->phase = CHECK_OVERDUE;
        return check->due_at;
    }

    check->phase = CHECK_RUNNING;
    check->started_at = now;
    if (check->options.command != NULL) {
        health_check_start_command(check);
    } else {
        check->probe =
            url_probe_start(session_loop(session), check->options.url, check->timeout, health_check_on_probe, check);
        if (check->probe == NULL) health_check_end(check, "no thread can be created for it");
    }
    return check->due_at;
}

void health_check_free(struct health_check *check)
{
    struct session *session = check->options.session;
    check->phase = CHECK_OVERDUE;
    if (check->probe != NULL) url_probe_abandon(check->probe);
    if (check->process != NULL) os_process_set_deadlines(check->process, 0, 0);
    for (time_ns until = session_now(session) + KILL_WAIT; check->process != NULL && session_now(session) < until;) {
        session_clear_signal(session);
        session_wait(session, until);
    }
    /* Otherwise its callback may still run, until this process exits. */
    if (check->process == NULL) mem_free(check);
}
