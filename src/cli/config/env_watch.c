#include "cli/config/env_watch.h"

#include <inttypes.h>
#include <signal.h>
#include <sys/param.h>

#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/config/follower.h"
#include "cli/config/service.h"

#define SETTLE_TIME TIME_NS_PER_S

enum program_phase {
    PROGRAM_RUNNING,
    PROGRAM_RESTARTING, /* it was told to stop, and starts with `next` once it has */
    PROGRAM_ENDING,     /* the user has told it to stop, so it isn't started again */
    PROGRAM_ENDED,
};

struct env_watch {
    struct call_run *run;
    struct session *session;
    bool overrides;
    time_ns splay;
    struct follower follower;
    struct env_state state; /* of the last read */
    bool is_unreachable;    /* the user knows that the last request has failed */
    struct buffer reported; /* otherwise, the problems of the state that the user knows of */

    enum program_phase phase;
    struct service program;
    int last_signal;       /* the last one that was passed on to this process, or 0 */
    time_ns trial_ends_at; /* 0 if it has the variables of `proven` */
    time_ns resumes_at;    /* when PROGRAM_ENDING turns into PROGRAM_RUNNING again */
    time_ns restart_at;    /* TIME_NS_NEVER unless `next` is waiting */

    /* Variables, as in struct env_state. `failed` is empty unless the keys still have a state that has failed its trial. */
    struct buffer running, proven, next, failed;
};

/* Under its own name, `coracle register` would read as if the store were meant. */
static struct shell_word program_name(const struct env_watch *watch)
{
    bool is_coracle = strcmp(basename(watch->run->child[0]), "coracle") == 0;
    return is_coracle ? (struct shell_word){"the program"} : shell_word_of(watch->run->child[0]);
}

/* ---- the program ---- */

static void env_watch_on_exit(void *user)
{
    struct env_watch *watch = user;
    follower_interrupt(&watch->follower);
}

static void env_watch_pass_signal(void *user, int signal_number)
{
    struct env_watch *watch = user;
    watch->last_signal = signal_number;
    service_signal(&watch->program, signal_number);
    if (signal_number != SIGTERM && signal_number != SIGINT && signal_number != SIGQUIT) return;

    /* To an interpreter, SIGINT isn't the end, nor is SIGQUIT to Java. */
    bool is_final = signal_number == SIGTERM || (watch->phase == PROGRAM_ENDING && watch->resumes_at == TIME_NS_NEVER);
    watch->resumes_at = is_final ? TIME_NS_NEVER : session_now(watch->session) + SERVICE_STOP_GRACE;
    watch->phase = PROGRAM_ENDING;
    session_wake(watch->session);
}

static void env_watch_start(struct env_watch *watch, const struct buffer *variables, time_ns trial_ends_at)
{
    buffer_set(&watch->running, buffer_bytes(variables));
    watch->phase = PROGRAM_RUNNING;
    watch->trial_ends_at = trial_ends_at;
    watch->last_signal = 0;

    char **environment = env_variables_list(&watch->running);
    service_start(&watch->program, environment);
    mem_free(environment);
}

static bool is_on_trial(const struct env_watch *watch)
{
    return session_now(watch->session) < watch->trial_ends_at;
}

static void env_watch_begin_restart(struct env_watch *watch)
{
    cli_error("the variables have changed; restarting %s with those of revision %" PRId64, program_name(watch).text,
              watch->state.revision);
    if (!is_on_trial(watch)) buffer_set(&watch->proven, buffer_bytes(&watch->running));
    watch->phase = PROGRAM_RESTARTING;
    watch->restart_at = TIME_NS_NEVER;
    os_process_stop_service(watch->program.process);
}

static void env_watch_fall_back(struct env_watch *watch)
{
    cli_error(
        "%s exited with code %d right after its restart; starting it with the previous variables, and waiting for "
        "another change. To try the same variables again, restart this command",
        program_name(watch).text, watch->program.exit_code);
    buffer_set(&watch->failed, buffer_bytes(&watch->running));
    if (bytes_equal(buffer_bytes(&watch->next), buffer_bytes(&watch->proven))) watch->restart_at = TIME_NS_NEVER;
    env_watch_start(watch, &watch->proven, 0);
}

static void env_watch_handle_exit(struct env_watch *watch)
{
    int exit_code = watch->program.exit_code;
    bool has_failed = exit_code != 0 && (watch->last_signal == 0 || exit_code != 128 + watch->last_signal);
    if (watch->phase == PROGRAM_RESTARTING) {
        env_watch_start(watch, &watch->next, session_now(watch->session) + ENV_TRIAL_TIME);
    } else if (watch->phase == PROGRAM_RUNNING && has_failed && is_on_trial(watch)) {
        env_watch_fall_back(watch);
    } else {
        watch->phase = PROGRAM_ENDED;
    }
}

/* ---- the keys ---- */

static void env_watch_report(const struct env_watch *watch, struct bytes lines, const char *plan)
{
    struct buffer text = {0};
    buffer_append_format(&text, "%.*s%s keeps running with its variables; %s\n", (int)lines.size,
                         (const char *)lines.data, program_name(watch).text, plan);
    cli_print_error(buffer_bytes(&text));
    buffer_free(&text);
}

/* The text varies from one attempt to the next, so only the first one is printed. */
static void env_watch_on_failed_request(void *user, const char *text)
{
    struct env_watch *watch = user;
    if (watch->is_unreachable) return;
    watch->is_unreachable = true;
    buffer_clear(&watch->reported);

    char *line = mem_format("%s\n", text);
    env_watch_report(watch, bytes_of_string(line), "retrying");
    mem_free(line);
}

static void env_watch_report_state(struct env_watch *watch)
{
    struct bytes problems = buffer_bytes(&watch->state.problems);
    if (problems.size == 0 && (watch->is_unreachable || watch->reported.size > 0)) {
        cli_error("the keys are usable again, at revision %" PRId64, watch->state.revision);
    } else if (!bytes_equal(problems, buffer_bytes(&watch->reported))) {
        env_watch_report(watch, problems, "waiting for a change");
    }
    watch->is_unreachable = false;
    buffer_set(&watch->reported, problems);
}

static time_ns draw_delay(const struct env_watch *watch)
{
    uint64_t number;
    loop_entropy(os_loop_port(session_loop(watch->session)), &number, sizeof number);
    return (time_ns)(number % ((uint64_t)watch->splay + 1));
}

/* Only the newest state counts. It takes over the time of a restart that is waiting, or cancels that restart. */
static void env_watch_read(struct env_watch *watch)
{
    if (!follower_begin_read(&watch->follower)) return;
    enum env_outcome outcome = env_variables_read(watch->run, watch->overrides, &watch->state);
    if (outcome == ENV_READ_FAILED) {
        follower_fail_read(&watch->follower);
        return;
    }
    follower_end_read(&watch->follower, watch->state.cluster_id, watch->state.revision);
    env_watch_report_state(watch);

    struct bytes variables = buffer_bytes(&watch->state.variables);
    bool has_failed = outcome == ENV_OK && bytes_equal(variables, buffer_bytes(&watch->failed));
    if (!has_failed) buffer_clear(&watch->failed);
    if (outcome != ENV_OK || has_failed || bytes_equal(variables, buffer_bytes(&watch->running))) {
        watch->restart_at = TIME_NS_NEVER;
        return;
    }
    buffer_set(&watch->next, variables);
    if (watch->restart_at == TIME_NS_NEVER) watch->restart_at = session_now(watch->session) + draw_delay(watch);
}

/* ---- the loop ---- */

/* Does the work that is due, or else waits for some. */
static void env_watch_step(struct env_watch *watch)
{
    int signal_number = session_take_signal(watch->session);
    time_ns now = session_now(watch->session);
    if (signal_number != 0) {
        env_watch_pass_signal(watch, signal_number);
    } else if (watch->program.has_exited) {
        env_watch_handle_exit(watch);
    } else if (watch->phase == PROGRAM_ENDING && now >= watch->resumes_at) {
        watch->phase = PROGRAM_RUNNING;
    } else if (watch->phase != PROGRAM_RUNNING) {
        session_wait(watch->session, watch->phase == PROGRAM_ENDING ? watch->resumes_at : TIME_NS_NEVER);
    } else if (now >= watch->restart_at) {
        env_watch_begin_restart(watch);
    } else if (now >= watch->follower.read_at) {
        env_watch_read(watch);
    } else {
        follower_wait(&watch->follower, MIN(watch->restart_at, watch->follower.read_at));
    }
}

int env_watch_run(struct call_run *run, const struct env_state *first, bool overrides, time_ns splay)
{
    struct env_watch watch = {
        .run = run, .session = run->session, .overrides = overrides, .splay = splay, .restart_at = TIME_NS_NEVER};
    follower_init(&watch.follower, &(struct follower_options){.run = run,
                                                              .prefix_count = run->argument_count,
                                                              .includes_leased = true,
                                                              .settle_time = SETTLE_TIME,
                                                              .failed = env_watch_on_failed_request,
                                                              .user = &watch});
    /* The follower's first read finds the same state, unless it has changed in this time. */
    follower_pause(&watch.follower);

    service_init(&watch.program, &(struct service_options){.session = run->session,
                                                           .arguments = run->child,
                                                           .exited = env_watch_on_exit,
                                                           .signalled = env_watch_pass_signal,
                                                           .user = &watch});
    env_watch_start(&watch, &first->variables, 0);
    while (watch.phase != PROGRAM_ENDED) env_watch_step(&watch);

    service_free(&watch.program);
    follower_free(&watch.follower);
    struct buffer *buffers[] = {&watch.state.variables, &watch.state.problems, &watch.reported, &watch.running,
                                &watch.proven,          &watch.next,           &watch.failed};
    for (size_t i = 0; i < ARRAY_COUNT(buffers); i++) buffer_free(buffers[i]);
    return watch.program.exit_code;
}
