#include "cli/config/export_watch.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/subprocess.h"
#include "cli/keys/watch.h"
#include "dump/export_json.h"

/* The pause after each read of the keys, and after each run of the command, which may only have sent a signal. It limits
   the load from a busy prefix. It is also the time that a reader has for a version after the link has left it. */
#define READ_PAUSE TIME_NS_PER_S
/* A silent watch doesn't show that nothing has changed, since its node may be cut off. A linearizable read does. */
#define PROBE_INTERVAL (5 * TIME_NS_PER_S)
#define RETRY_DELAY_MIN TIME_NS_PER_S
#define RETRY_DELAY_MAX (30 * TIME_NS_PER_S)
#define COMMAND_SLOW_TIME (30 * TIME_NS_PER_S)
/* A failover makes a watch or two fail. More than that is worth a message. */
#define WATCH_FAILURES_REPORTED 3u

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

    /* Reading. */
    time_ns read_at;       /* TIME_NS_NEVER if the keys needn't be read before they change */
    time_ns pause_ends_at; /* see READ_PAUSE */
    time_ns write_retry_delay;
    time_ns rejected_until; /* the end of the grace period for permanent errors; 0 before the first read has worked */
    struct export_result result;
    enum export_outcome reported; /* the last outcome that the user knows of */
    struct buffer reported_text;

    /* Watching. */
    Etcdserverpb__WatchCreateRequest create;
    struct session_stream *stream; /* NULL once a change is known */
    struct watch_position position;
    uint64_t connection_number; /* over which the keys were read */
    uint64_t watch_failure_count;
    time_ns probe_at;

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

void export_print_summary(const struct call_run *run, const char *destination, const struct export_result *result)
{
    struct buffer out = {0};
    if (run->remote.json) {
        export_json_append_summary(bytes_of_string(run->arguments[0]), result, &out);
    } else {
        buffer_append_format(&out, "exported %" PRIu64 " key%s at revision %" PRId64 " to %s", result->key_count,
                             cli_plural(result->key_count), result->revision, destination);
        if (result->leased_count > 0) {
            buffer_append_format(&out, "; left out %" PRIu64 " key%s with a lease", result->leased_count,
                                 cli_plural(result->leased_count));
        }
        buffer_append_byte(&out, '\n');
    }
    cli_print_and_free(&out);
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
                         outcome == EXPORT_EMPTY || outcome == EXPORT_BAD_KEYS ? "waiting for a change" : "retrying");
    cli_print_error(buffer_bytes(&lines));
    buffer_free(&lines);
}

/* ---- watching ---- */

/* Schedules a read of the keys. That sees all changes, so the watch is closed until then. */
static void export_watch_invalidate(struct export_watch *watch)
{
    session_stream_free(watch->stream);
    watch->stream = NULL;
    watch->read_at = watch->pause_ends_at;
}

static void export_watch_handle_failed_request(struct export_watch *watch)
{
    struct session *session = watch->session;
    if (session_signal(session) != 0) return;

    time_ns now = session_now(session);
    if (!session_failed_permanently(session)) {
        if (watch->rejected_until != 0) watch->rejected_until = TIME_NS_NEVER;
    } else if (now >= watch->rejected_until) {
        export_watch_stop(watch, call_fail(watch->run));
        return;
    } else {
        watch->rejected_until = MIN(watch->rejected_until, now + SESSION_PERMANENT_ERROR_GRACE);
    }

    char text[SESSION_EXPLANATION_BYTES];
    export_watch_report_failure(watch, EXPORT_READ_FAILED, session_explain_error(session, "can't read the keys", text));
    watch->pause_ends_at = now + READ_PAUSE;
    export_watch_invalidate(watch);
}

/* Returns true if the cluster serves a linearizable read. Also notices if it was restored. */
static bool export_watch_probe(struct export_watch *watch)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = watch->create.key;
    request.count_only = true;
    const Etcdserverpb__RangeResponse *response = session_call(watch->session, ETCD_RANGE, &request.base, 0);
    watch->probe_at = session_now(watch->session) + PROBE_INTERVAL;
    if (response == NULL) {
        export_watch_handle_failed_request(watch);
        return false;
    }

    char reason[ERROR_TEXT_BYTES];
    if (!watch_position_is_continued(&watch->position, response->header, reason)) {
        cli_error("the cluster was restored or replaced: %s; reading its keys again", reason);
        watch->position = (struct watch_position){0};
        export_watch_invalidate(watch);
    }
    watch_position_advance(&watch->position, response->header);
    return true;
}

/* Watches for changes after the revision that was just read. */
static void export_watch_open_stream(struct export_watch *watch)
{
    watch->position.revision = MAX(watch->position.revision, watch->result.revision);
    watch->create.start_revision = watch->result.revision + 1;
    Etcdserverpb__WatchRequest request = client_watch_request(&watch->create);
    watch->stream = session_stream_open(watch->session, ETCD_WATCH, &request.base);
    watch->probe_at = session_now(watch->session) + PROBE_INTERVAL;
}

/* Returns false for an event that certainly leaves the files equal, such as a service's heartbeat under a lease. */
static bool event_may_change_files(const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *before = event->prev_kv, *after = event->kv;
    bool is_put = event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    bool was_file = before != NULL ? before->lease == 0 : !is_put || after->version != 1;
    bool is_file = is_put && after->lease == 0;
    if (was_file && is_file && before != NULL)
        return !bytes_equal(proto_bytes(before->value), proto_bytes(after->value));
    return was_file || is_file;
}

/* A cluster that was restored since the read accepts the watch, although its revisions stand for other changes. Its
   nodes have restarted, so the connection is a new one. Behind a proxy it may not be, but the header may tell. */
static bool is_watching_what_was_read(const struct export_watch *watch, const Etcdserverpb__WatchResponse *created)
{
    char reason[ERROR_TEXT_BYTES];
    struct watch_position read = {.cluster_id = watch->result.cluster_id, .revision = watch->result.revision};
    return session_connection_number(watch->session) == watch->connection_number &&
           watch_position_is_continued(&read, created->header, reason);
}

static void export_watch_handle_broken_stream(struct export_watch *watch)
{
    char text[SESSION_EXPLANATION_BYTES];
    if (++watch->watch_failure_count == WATCH_FAILURES_REPORTED) {
        cli_error("%s; reading the keys every second instead",
                  session_explain_error(watch->session, "can't watch the keys", text));
    }
    export_watch_invalidate(watch);
}

static void export_watch_handle_response(struct export_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    if (response->canceled && response->compact_revision == 0) {
        Etcdserverpb__WatchRequest request = client_watch_request(&watch->create);
        session_record_cancellation(watch->session, ETCD_WATCH, &request.base, response->cancel_reason);
        export_watch_handle_broken_stream(watch);
        return;
    }

    watch->watch_failure_count = 0;
    bool is_stale = response->canceled || (response->created && !is_watching_what_was_read(watch, response));
    for (size_t i = 0; i < response->n_events && !is_stale; i++) is_stale = event_may_change_files(response->events[i]);
    if (is_stale) export_watch_invalidate(watch);
}

static void export_watch_poll_stream(struct export_watch *watch)
{
    const Etcdserverpb__WatchResponse *response;
    while (watch->stream != NULL && (response = session_stream_poll(watch->stream)) != NULL)
        export_watch_handle_response(watch, response);
    if (watch->stream != NULL && session_stream_ended(watch->stream)) export_watch_handle_broken_stream(watch);
}

/* ---- reading ---- */

static void export_watch_handle_success(struct export_watch *watch, bool has_switched)
{
    if (has_switched) export_print_summary(watch->run, watch->link_path, &watch->result);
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

static void export_watch_read(struct export_watch *watch)
{
    export_watch_invalidate(watch);
    if (!export_watch_probe(watch)) return;
    watch->connection_number = session_connection_number(watch->session);

    bool has_switched;
    enum export_outcome outcome = current_link_update(watch->link, watch->source, &watch->result, &has_switched);
    if (outcome == EXPORT_READ_FAILED) {
        export_watch_handle_failed_request(watch);
        return;
    }
    if (current_link_is_deleted(watch->link)) {
        export_watch_stop(
            watch, cli_fail(CLI_FAILED, "the directory of %s was deleted; start the export again", watch->link_path));
        return;
    }

    time_ns now = session_now(watch->session);
    watch->rejected_until = watch->read_at = TIME_NS_NEVER;
    watch->pause_ends_at = now + READ_PAUSE;
    if (outcome == EXPORT_OK) {
        export_watch_handle_success(watch, has_switched);
    } else {
        export_watch_report_failure(watch, outcome, buffer_string(&watch->result.problem));
    }
    if (outcome == EXPORT_WRITE_FAILED || outcome == EXPORT_REPLACED)
        watch->read_at = now + back_off(&watch->write_retry_delay);
    export_watch_open_stream(watch);
}

/* ---- the command ---- */

static void export_watch_retry_command(struct export_watch *watch)
{
    watch->command_state = COMMAND_DUE;
    watch->command_at = session_now(watch->session) + back_off(&watch->command_retry_delay);
}

static void export_watch_start_command(struct export_watch *watch)
{
    if (subprocess_start(&watch->child, watch->session, watch->run->child, credentials_variables, TIME_NS_NEVER,
                         TIME_NS_NEVER)) {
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
        if (session_signal(watch->session) != 0) export_watch_stop(watch, CLI_OK);
        subprocess_forward_signal(&watch->child);
        if (session_now(watch->session) < watch->command_at) return;
        cli_error("%s is still running, and %s isn't updated until it exits", name, watch->link_path);
        watch->command_at = TIME_NS_NEVER;
        return;
    }

    os_process_free(watch->child.process);
    watch->command_state = COMMAND_DONE;
    watch->pause_ends_at = session_now(watch->session) + READ_PAUSE;
    watch->read_at = MAX(watch->read_at, watch->pause_ends_at);
    if (watch->child.exit_code == 0 || watch->is_stopping || session_signal(watch->session) != 0) return;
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
    time_ns read_at = is_running ? TIME_NS_NEVER : watch->read_at;
    time_ns probe_at = watch->stream != NULL && !watch->is_stopping ? watch->probe_at : TIME_NS_NEVER;
    time_ns command_at = is_running || export_watch_may_start_command(watch) ? watch->command_at : TIME_NS_NEVER;

    if (now >= read_at) {
        export_watch_read(watch);
    } else if (now >= probe_at) {
        export_watch_probe(watch);
    } else {
        session_wait(session, MIN(MIN(read_at, probe_at), command_at));
    }

    export_watch_poll_stream(watch);
    if (is_running) {
        export_watch_poll_command(watch);
    } else if (export_watch_continues(watch) && export_watch_may_start_command(watch) &&
               session_now(session) >= watch->command_at) {
        export_watch_start_command(watch);
    }
}

int export_watch_run(struct call_run *run, const struct export_source *source, const char *directory, mode_t file_mode)
{
    struct export_watch watch = {.run = run,
                                 .session = run->session,
                                 .source = source,
                                 .create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT,
                                 .command_state = run->child != NULL ? COMMAND_DUE : COMMAND_DONE};
    watch.create.prev_kv = true;
    range_read(&(struct range_options){.prefix = true}, run->arguments, 1, &run->arena, &watch.create.key,
               &watch.create.range_end, &run->problem);
    if (run->child != NULL) remote_withhold_credentials(&run->remote);

    watch.link = current_link_open(directory, source->prefix, file_mode, source->observer, &watch.result.problem);
    if (watch.link != NULL) {
        watch.link_path =
            mem_format("%s%s" CURRENT_LINK_NAME, directory, directory[strlen(directory) - 1] == '/' ? "" : "/");
        while (export_watch_continues(&watch) || watch.command_state == COMMAND_RUNNING) export_watch_step(&watch);
        session_stream_free(watch.stream);
        current_link_close(watch.link);
    } else {
        watch.exit_code = cli_print_failure(run->remote.json, ERR_IO, NULL, buffer_string(&watch.result.problem));
    }

    mem_free(watch.link_path);
    buffer_free(&watch.reported_text);
    buffer_free(&watch.result.problem);
    return watch.exit_code;
}
