#include "cli/config/export_watch.h"

#include <inttypes.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "cli/config/follower.h"
#include "cli/keys/subprocess.h"
#include "dump/export_json.h"
#include "os/file.h"

#define RETRY_DELAY_MIN TIME_NS_PER_S
#define RETRY_DELAY_MAX (30 * TIME_NS_PER_S)
#define COMMAND_SLOW_TIME (30 * TIME_NS_PER_S)
/* After writing has failed for this long, the export exits, so that its supervisor notices. The files may hold a secret
   that was revoked since. Keys that can't be files don't count: one put would end every export of the prefix, and a
   restart would meet the same keys. */
#define UNWRITABLE_TIME_MAX (60 * TIME_NS_PER_S)
/* The directory is inspected at this interval, unless that would take more than this part of the time. */
#define MAINTENANCE_INTERVAL (2 * TIME_NS_PER_S)
#define MAINTENANCE_PERCENT_MAX 2

enum command_state {
    COMMAND_DONE, /* it has succeeded for the current version, or there is no command */
    COMMAND_DUE,  /* it runs at `command_at`, if there is a version */
    /* The link isn't switched meanwhile, so that a command that checks the files and then loads them sees the same ones.
       At `command_at`, it is reported as slow. */
    COMMAND_RUNNING,
};

struct export_watch {
    struct call_run *run;
    struct session *session;
    const struct export_source *source;
    struct current_link *link;
    char *link_path;
    bool is_stopping; /* the export exits with `exit_code`, as soon as no command runs */
    int exit_code;

    struct follower follower;
    time_ns write_retry_delay;
    time_ns gives_up_at; /* TIME_NS_NEVER unless the last version couldn't be written */
    time_ns maintain_at;
    bool stays_incomplete; /* the user knows that files are missing */
    struct export_result result;
    enum export_outcome reported; /* the last outcome that the user knows of */
    struct buffer reported_text;

    const char *check_command;
    enum command_state command_state;
    struct subprocess child;
    time_ns command_at, command_retry_delay;
    bool has_started_command;
};

/* Doubles the delay, which is 0 before the first failure, and returns it. */
static time_ns back_off(time_ns *delay)
{
    return *delay = MIN(MAX(2 * *delay, RETRY_DELAY_MIN), RETRY_DELAY_MAX);
}

static void export_watch_stop(struct export_watch *watch, int exit_code)
{
    if (!watch->is_stopping) watch->exit_code = exit_code;
    watch->is_stopping = true;
}

/* ---- messages ---- */

static struct buffer export_summary(const struct call_run *run, const char *destination,
                                    const struct export_result *result)
{
    struct buffer out = {0};
    if (run->remote.json) {
        export_json_append_summary(bytes_of_string(run->arguments[0]), result, &out);
        return out;
    }
    buffer_append_format(&out, "exported %" PRIu64 " key%s at revision %" PRId64 " to %s", result->key_count,
                         cli_plural(result->key_count), result->revision, destination);
    if (result->leased_count > 0) {
        buffer_append_format(&out, "; left out %" PRIu64 " key%s with a lease", result->leased_count,
                             cli_plural(result->leased_count));
    }
    buffer_append_byte(&out, '\n');
    return out;
}

void export_print_summary(const struct call_run *run, const char *destination, const struct export_result *result)
{
    struct buffer summary = export_summary(run, destination, result);
    cli_print_and_free(&summary);
}

/* Ignores errors, since a full disk or a closed pipe must not come between a switch and its reload. */
static void export_watch_log_switch(const struct export_watch *watch)
{
    struct buffer summary = export_summary(watch->run, watch->link_path, &watch->result);
    os_write_all(STDOUT_FILENO, buffer_bytes(&summary));
    buffer_free(&summary);
}

/* Returns true if reading the same keys again wouldn't help. A check that litters would fill the directory. */
static bool needs_other_keys(enum export_outcome outcome)
{
    return outcome == EXPORT_EMPTY || outcome == EXPORT_BAD_KEYS || outcome == EXPORT_CHECK_LITTERED;
}

/* Says why the link isn't up to date, unless that was the last message. The text of a failed request varies from one
   attempt to the next, so only the first one is printed. */
static void export_watch_report_failure(struct export_watch *watch, enum export_outcome outcome, const char *text)
{
    bool is_same_text = bytes_equal(buffer_bytes(&watch->reported_text), bytes_of_string(text));
    if (outcome == watch->reported && (outcome == EXPORT_READ_FAILED || is_same_text)) return;
    watch->reported = outcome;
    buffer_set(&watch->reported_text, bytes_of_string(text));

    struct buffer lines = {0};
    buffer_append_format(&lines, "%s\n%s %s; %s\n", text, watch->link_path,
                         current_link_has_version(watch->link) ? "keeps its last state" : "doesn't exist yet",
                         needs_other_keys(outcome) ? "waiting for a change" : "retrying");
    cli_print_error(buffer_bytes(&lines));
    buffer_free(&lines);
}

static void export_watch_on_failed_request(void *user, const char *text)
{
    struct export_watch *watch = user;
    if (watch->follower.is_rejected) {
        export_watch_stop(watch, call_fail(watch->run));
    } else {
        export_watch_report_failure(watch, EXPORT_READ_FAILED, text);
    }
}

/* ---- both commands ---- */

/* On failure, prints the error and returns false. */
static bool export_watch_start_child(struct export_watch *watch, char **arguments, const char *version)
{
    size_t count = 0;
    while (credentials_variables[count] != NULL) count++;
    char **variables = mem_alloc((count + 2) * sizeof *variables);
    variables[0] = mem_format(EXPORT_VERSION_VARIABLE "=%s", version);
    memcpy(variables + 1, credentials_variables, (count + 1) * sizeof *variables);

    bool has_started =
        subprocess_start(&watch->child, watch->session, arguments, variables, TIME_NS_NEVER, TIME_NS_NEVER);
    mem_free(variables[0]);
    mem_free(variables);
    return has_started;
}

/* Passes a signal on, and reports a child that still runs at *slow_at. */
static void export_watch_tend_child(struct export_watch *watch, const char *name, time_ns *slow_at)
{
    if (session_signal(watch->session) != 0) export_watch_stop(watch, CLI_OK);
    subprocess_forward_signal(&watch->child);
    if (session_now(watch->session) < *slow_at) return;
    cli_error("%s is still running, and %s isn't updated until it exits", name, watch->link_path);
    *slow_at = TIME_NS_NEVER;
}

static bool export_watch_check(void *user, const char *version, struct buffer *problem)
{
    struct export_watch *watch = user;
    char *arguments[] = {(char[]){"/bin/sh"}, (char[]){"-c"}, (char *)watch->check_command, NULL};
    if (!export_watch_start_child(watch, arguments, version)) return buffer_fail(problem, "the check wasn't started");

    for (time_ns slow_at = session_now(watch->session) + COMMAND_SLOW_TIME; !watch->child.exited;) {
        export_watch_tend_child(watch, "the check", &slow_at);
        session_wait(watch->session, slow_at);
    }
    os_process_free(watch->child.process);
    /* A check that exits cleanly on a signal hasn't finished. */
    return (watch->child.exit_code == 0 && !watch->is_stopping && session_signal(watch->session) == 0) ||
           buffer_fail(problem, "the keys of revision %" PRId64 " failed the check, which exited with code %d",
                       watch->result.revision, watch->child.exit_code);
}

/* ---- reading ---- */

static void export_watch_handle_success(struct export_watch *watch, bool has_switched)
{
    if (has_switched) export_watch_log_switch(watch);
    if (watch->reported != EXPORT_OK)
        cli_error("%s is up to date, at revision %" PRId64, watch->link_path, watch->result.revision);
    watch->reported = EXPORT_OK;
    watch->write_retry_delay = 0;

    /* A new state may fix what made the command fail, so it doesn't wait for the backoff. */
    if (has_switched && watch->run->child != NULL) {
        watch->command_state = COMMAND_DUE;
        watch->command_at = watch->command_retry_delay = 0;
    }
}

/* Returns true, and stops the export, if its directory is no longer the one at its path. */
static bool export_watch_stop_if_lost(struct export_watch *watch)
{
    if (!current_link_is_lost(watch->link)) return false;
    export_watch_stop(watch, cli_fail(CLI_FAILED, "the directory of %s was deleted or replaced; start the export again",
                                      watch->link_path));
    return true;
}

/* A check is retried, too, because it may depend on more than the files. */
static void export_watch_handle_failure(struct export_watch *watch, enum export_outcome outcome)
{
    time_ns now = session_now(watch->session);
    export_watch_report_failure(watch, outcome, buffer_string(&watch->result.problem));
    if (!needs_other_keys(outcome)) follower_read_again(&watch->follower, now + back_off(&watch->write_retry_delay));
    if (watch->gives_up_at == TIME_NS_NEVER) return;

    follower_read_again(&watch->follower, watch->gives_up_at);
    if (now < watch->gives_up_at) return;
    export_watch_stop(watch,
                      cli_fail(CLI_FAILED, "no version could be written for %d s, so %s is out of date; giving up: %s",
                               (int)(UNWRITABLE_TIME_MAX / TIME_NS_PER_S), watch->link_path,
                               buffer_string(&watch->result.problem)));
}

static void export_watch_read(struct export_watch *watch)
{
    if (!follower_begin_read(&watch->follower) || export_watch_stop_if_lost(watch)) return;
    bool has_switched;
    enum export_outcome outcome = current_link_update(watch->link, watch->source, &watch->result, &has_switched);
    if (outcome == EXPORT_READ_FAILED) {
        follower_fail_read(&watch->follower);
        return;
    }
    if (watch->is_stopping || export_watch_stop_if_lost(watch)) return;
    follower_end_read(&watch->follower, watch->result.cluster_id, watch->result.revision);

    bool is_unwritable = outcome == EXPORT_WRITE_FAILED;
    watch->gives_up_at =
        is_unwritable ? MIN(watch->gives_up_at, session_now(watch->session) + UNWRITABLE_TIME_MAX) : TIME_NS_NEVER;
    if (outcome == EXPORT_OK) {
        export_watch_handle_success(watch, has_switched);
    } else {
        export_watch_handle_failure(watch, outcome);
    }
}

/* Nothing announces what others do to the directory, so this looks. */
static void export_watch_maintain(struct export_watch *watch)
{
    time_ns began_at = session_now(watch->session);
    if (export_watch_stop_if_lost(watch)) return;
    bool is_complete = current_link_maintain(watch->link);
    /* After a failure, the next read is scheduled already, or needs other keys. */
    if (!is_complete && watch->reported == EXPORT_OK) follower_read_again(&watch->follower, 0);
    bool stays_incomplete = !is_complete && watch->reported != EXPORT_OK;
    if (stays_incomplete && !watch->stays_incomplete)
        cli_error("files of %s are missing, until a new version can be written", watch->link_path);
    watch->stays_incomplete = stays_incomplete;

    time_ns now = session_now(watch->session);
    watch->maintain_at = now + MAX(MAINTENANCE_INTERVAL, (now - began_at) * 100 / MAINTENANCE_PERCENT_MAX);
}

/* ---- the command ---- */

static void export_watch_retry_command(struct export_watch *watch)
{
    watch->command_state = COMMAND_DUE;
    watch->command_at = session_now(watch->session) + back_off(&watch->command_retry_delay);
}

static void export_watch_start_command(struct export_watch *watch)
{
    char *version = current_link_version_path(watch->link);
    bool has_started = export_watch_start_child(watch, watch->run->child, version);
    mem_free(version);
    if (has_started) {
        watch->has_started_command = true;
        watch->command_state = COMMAND_RUNNING;
        watch->command_at = session_now(watch->session) + COMMAND_SLOW_TIME;
    } else if (watch->has_started_command) {
        export_watch_retry_command(watch);
    } else {
        export_watch_stop(watch, CLI_FAILED); /* its name is probably wrong */
    }
}

static void export_watch_poll_command(struct export_watch *watch)
{
    const char *name = watch->run->child[0];
    if (!watch->child.exited) {
        export_watch_tend_child(watch, name, &watch->command_at);
        return;
    }

    os_process_free(watch->child.process);
    watch->command_state = COMMAND_DONE;
    follower_pause(&watch->follower); /* the command may only have sent a signal */
    if (watch->is_stopping || session_signal(watch->session) != 0) return;
    if (watch->child.exit_code == 0) {
        current_link_mark_reloaded(watch->link);
        return;
    }
    export_watch_retry_command(watch);
    cli_error("%s exited with code %d; retrying in %d s", name, watch->child.exit_code,
              (int)(watch->command_retry_delay / TIME_NS_PER_S));
}

/* ---- the loop ---- */

static bool export_watch_may_start_command(const struct export_watch *watch)
{
    return watch->command_state == COMMAND_DUE && current_link_has_version(watch->link);
}

static bool export_watch_continues(const struct export_watch *watch)
{
    return !watch->is_stopping && session_signal(watch->session) == 0;
}

/* Does the work that is due, or else waits for some. */
static void export_watch_step(struct export_watch *watch)
{
    struct session *session = watch->session;
    bool is_running = watch->command_state == COMMAND_RUNNING;
    time_ns now = session_now(session);
    time_ns read_at = is_running ? TIME_NS_NEVER : watch->follower.read_at;
    time_ns maintain_at = is_running ? TIME_NS_NEVER : watch->maintain_at;
    time_ns command_at = is_running || export_watch_may_start_command(watch) ? watch->command_at : TIME_NS_NEVER;

    if (watch->is_stopping) {
        session_wait(session, command_at);
    } else if (now >= maintain_at) {
        export_watch_maintain(watch);
    } else if (now >= read_at) {
        export_watch_read(watch);
    } else {
        follower_wait(&watch->follower, MIN(MIN(read_at, maintain_at), command_at));
    }

    if (is_running) {
        export_watch_poll_command(watch);
    } else if (export_watch_continues(watch) && export_watch_may_start_command(watch) &&
               session_now(session) >= watch->command_at) {
        export_watch_start_command(watch);
    }
}

int export_watch_run(struct call_run *run, const struct export_source *source,
                     const struct export_watch_options *options)
{
    struct export_watch watch = {.run = run,
                                 .session = run->session,
                                 .source = source,
                                 .gives_up_at = TIME_NS_NEVER,
                                 .check_command = options->check_command,
                                 .command_state = run->child != NULL ? COMMAND_DUE : COMMAND_DONE};
    if (run->child != NULL || options->check_command != NULL) remote_withhold_credentials(&run->remote);

    const char *directory = options->directory;
    watch.link = current_link_open(
        &(struct current_link_options){.path = directory,
                                       .prefix = source->prefix,
                                       .file_mode = options->file_mode,
                                       .owner = options->owner,
                                       .observer = source->observer,
                                       .check = options->check_command != NULL ? export_watch_check : NULL,
                                       .user = &watch},
        &watch.result.problem);
    if (watch.link != NULL) {
        watch.link_path =
            mem_format("%s%s" CURRENT_LINK_NAME, directory, directory[strlen(directory) - 1] == '/' ? "" : "/");
        watch.maintain_at = session_now(run->session) + MAINTENANCE_INTERVAL;
        follower_init(&watch.follower, &(struct follower_options){.run = run,
                                                                  .prefix_count = 1,
                                                                  .includes_leased = source->includes_leased,
                                                                  .is_urgent = source->includes_leased,
                                                                  .failed = export_watch_on_failed_request,
                                                                  .user = &watch});
        while (export_watch_continues(&watch) || watch.command_state == COMMAND_RUNNING) export_watch_step(&watch);
        follower_free(&watch.follower);
        current_link_close(watch.link);
    } else {
        watch.exit_code = cli_print_failure(run->remote.json, ERR_IO, NULL, buffer_string(&watch.result.problem));
    }

    mem_free(watch.link_path);
    buffer_free(&watch.reported_text);
    buffer_free(&watch.result.problem);
    return watch.exit_code;
}
