/*
 * watch.c - `coracle watch` and `etcdctl watch`: prints changes as they happen, or runs a command for each.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "cli/call.h"
#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/keys/subprocess.h"
#include "cli/keys/txn_text.h"
#include "cli/keys/watch.h"
#include "client/response_text.h"
#include "codec/json.h"

/* ==== the position in a cluster's history ==== */

void watch_position_advance(struct watch_position *position, const Etcdserverpb__ResponseHeader *header)
{
    if (header->cluster_id != 0) position->cluster_id = header->cluster_id;
    position->revision = MAX(position->revision, header->revision);
}

bool watch_position_is_continued(const struct watch_position *position, const Etcdserverpb__ResponseHeader *header,
                                 char reason[static ERROR_TEXT_BYTES])
{
    if (position->cluster_id != 0 && header->cluster_id != 0 && header->cluster_id != position->cluster_id) {
        snprintf(reason, ERROR_TEXT_BYTES, "its ID is %" PRIx64 ", and was %" PRIx64 " before", header->cluster_id,
                 position->cluster_id);
        return false;
    }
    if (header->revision < position->revision) {
        snprintf(reason, ERROR_TEXT_BYTES, "it is at revision %" PRId64 ", and was at %" PRId64 " before",
                 header->revision, position->revision);
        return false;
    }
    return true;
}

/* ==== a resumable watch ==== */

/* Linux limits an environment variable to 128 KiB, including its name. */
#define VARIABLE_BYTES_MAX (127u * 1024)

static const char *event_type_name(const Mvccpb__Event *event)
{
    return event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? "PUT" : "DELETE";
}

/* ---- a command for each event ---- */

/* Returns NAME=VALUE, which the caller frees. If no variable can hold the value, returns only NAME, which unsets it. */
static char *format_variable(const char *name, struct bytes value)
{
    if (value.size == 0) return mem_format("%s=", name);
    if (value.size > VARIABLE_BYTES_MAX || memchr(value.data, 0, value.size) != NULL) return mem_copy_string(name);
    return mem_format("%s=%.*s", name, (int)value.size, (const char *)value.data);
}

/* Like that, with the value in quotes, as etcdctl sets it. */
static char *format_quoted_variable(const char *name, struct bytes value)
{
    struct buffer quoted = {0};
    response_text_quote(value, &quoted);
    char *variable = format_variable(name, buffer_bytes(&quoted));
    buffer_free(&quoted);
    return variable;
}

/* Returns false after printing an error if the variable couldn't be set. */
static bool check_variable(const char *variable, const Mvccpb__Event *event)
{
    return strchr(variable, '=') != NULL ||
           cli_error("the command didn't run for revision %" PRId64
                     ", because %s would have a zero byte or exceed %u KiB. "
                     "`coracle watch --json` shows such changes, and `coracle export --watch` runs a command after "
                     "each change, with the values as files",
                     event->kv->mod_revision, variable, VARIABLE_BYTES_MAX / 1024);
}

/* Runs the child command for one event. Returns its exit code, or CLI_FAILED if it can't be started. */
static int watch_run_child(struct resumable_watch *watch, const Mvccpb__Event *event)
{
    struct session *session = watch->session;
    struct bytes key = proto_bytes(event->kv->key), value = proto_bytes(event->kv->value);
    char revision[24];
    snprintf(revision, sizeof revision, "%" PRId64, event->kv->mod_revision);
    enum { KEY, VALUE, ETCD_KEY, ETCD_VALUE };
    char *variables[] = {
        [KEY] = format_variable("CORACLE_WATCH_KEY", key),
        [VALUE] = format_variable("CORACLE_WATCH_VALUE", value),
        [ETCD_KEY] = format_quoted_variable("ETCD_WATCH_KEY", key),
        [ETCD_VALUE] = format_quoted_variable("ETCD_WATCH_VALUE", value),
        format_variable("CORACLE_WATCH_TYPE", bytes_of_string(event_type_name(event))),
        format_variable("CORACLE_WATCH_REVISION", bytes_of_string(revision)),
        format_variable("ETCD_WATCH_REVISION", bytes_of_string(revision)),
        format_quoted_variable("ETCD_WATCH_EVENT_TYPE", bytes_of_string(event_type_name(event))),
        NULL,
    };
    bool has_event = check_variable(variables[watch->as_etcdctl ? ETCD_KEY : KEY], event) &&
                     check_variable(variables[watch->as_etcdctl ? ETCD_VALUE : VALUE], event);
    struct subprocess child;
    int exit_code = CLI_FAILED;
    if (has_event && subprocess_start(&child, session, watch->command, variables, TIME_NS_NEVER, TIME_NS_NEVER)) {
        while (!child.exited) {
            subprocess_forward_signal(&child);
            session_wait(session, TIME_NS_NEVER);
        }
        watch->stopped = child.signalled;
        exit_code = child.signalled ? CLI_OK : child.exit_code;
        os_process_free(child.process);
        if (exit_code != 0) cli_fail(CLI_FAILED, "%s exited with code %d", watch->command[0], exit_code);
    }
    for (size_t i = 0; i < ARRAY_COUNT(variables); i++) mem_free(variables[i]);
    return exit_code;
}

/* ---- the stream ---- */

/* Opens a stream at the next revision. It replaces any earlier stream. */
static void watch_open_stream(struct resumable_watch *watch)
{
    Etcdserverpb__WatchRequest request = client_watch_request(&watch->create);
    session_stream_free(watch->stream);
    watch->stream = session_stream_open(watch->session, ETCD_WATCH, &request.base);
}

/* Handles the server's cancellation of the watch. Returns CLI_OK if the watch is retried with a new auth token.
   Otherwise prints the error and returns the exit code. */
static int watch_handle_cancel(struct resumable_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct session *session = watch->session;
    if (response->compact_revision != 0) {
        char text[256];
        watch->cancelled = watch->compacted = true;
        snprintf(text, sizeof text,
                 "the history before revision %" PRId64 " was compacted; watch from that revision or a later one",
                 response->compact_revision);
        return remote_fail_with(session, ERR_COMPACTED, text);
    }

    Etcdserverpb__WatchRequest request = client_watch_request(&watch->create);
    watch->cancelled =
        !session_record_cancellation(session, ETCD_WATCH, &request.base, response->cancel_reason) || watch->renewed;
    if (watch->cancelled) return remote_fail(session, NULL);
    watch->renewed = true;
    watch_open_stream(watch);
    return CLI_OK;
}

/* Handles one response: records the revision to resume at, calls `print`, and runs the child command for each event. */
static int watch_handle_response(struct resumable_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    watch->renewed = false;
    watch_position_advance(&watch->seen, response->header);
    watch->create.start_revision = client_watch_next(watch->create.start_revision, response);
    int exit_code = watch->print != NULL ? watch->print(watch->user, response) : CLI_OK;
    for (size_t i = 0; watch->command != NULL && exit_code == CLI_OK && !watch->stopped && i < response->n_events;
         i++) {
        exit_code = watch_run_child(watch, response->events[i]);
    }
    return exit_code;
}

/* Handles the first response of a stream. A cluster that was restored with its old revisions accepts a resumed watch
   without an error, although the revisions now stand for other changes. So the client has to notice that by itself. */
static int watch_handle_creation(struct resumable_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct session *session = watch->session;
    const Etcdserverpb__ResponseHeader *header = response->header;
    if (header->revision < watch->seen.revision) {
        /* This node may merely lag. A linearizable read returns the revision of the cluster. */
        Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
        request.key = watch->create.key;
        request.count_only = true;
        const Etcdserverpb__RangeResponse *current = session_call(session, ETCD_RANGE, &request.base, 0);
        if (current == NULL && session_failed_permanently(session)) return remote_fail(session, NULL);
        if (current == NULL) {
            watch_open_stream(watch);
            return CLI_OK;
        }
        header = current->header;
    }

    char reason[ERROR_TEXT_BYTES], text[2 * ERROR_TEXT_BYTES];
    if (watch_position_is_continued(&watch->seen, header, reason)) return watch_handle_response(watch, response);
    snprintf(text, sizeof text,
             "can't resume the watch at revision %" PRId64 ", because the cluster was restored or replaced: %s; "
             "read the keys again, and start a new watch",
             watch->create.start_revision, reason);
    return remote_fail_with(session, ERR_PRECONDITION, text);
}

/* Handles the responses that have arrived, and reopens the stream if it has broken. Returns CLI_OK if the watch
   continues. Otherwise prints the error and returns the exit code. */
static int watch_poll(struct resumable_watch *watch)
{
    int exit_code = CLI_OK;
    const Etcdserverpb__WatchResponse *response;
    while (exit_code == CLI_OK && !watch->stopped && (response = session_stream_poll(watch->stream)) != NULL) {
        if (response->canceled) {
            exit_code = watch_handle_cancel(watch, response);
        } else if (response->created) {
            exit_code = watch_handle_creation(watch, response);
        } else {
            exit_code = watch_handle_response(watch, response);
        }
    }
    if (exit_code != CLI_OK || !session_stream_ended(watch->stream)) return exit_code;
    if (!session_stream_is_resumable(watch->stream)) return remote_fail(watch->session, NULL);
    watch_open_stream(watch);
    return CLI_OK;
}

int watch_follow(struct resumable_watch *watch)
{
    int exit_code = CLI_OK;
    watch_open_stream(watch);
    while (exit_code == CLI_OK && !watch->stopped && session_signal(watch->session) == 0) {
        session_wait(watch->session, TIME_NS_NEVER);
        exit_code = watch_poll(watch);
    }
    session_stream_free(watch->stream);
    watch->stream = NULL;
    return exit_code;
}

/* Returns the exit code of `etcdctl watch` for a watch that has failed. If the server has canceled the watch, first
   prints what etcdctl does. */
static int watch_fail_as_etcdctl(struct call_run *run, const struct resumable_watch *watch, int exit_code)
{
    if (!watch->cancelled) return exit_code;
    fprintf(stderr, "watch was canceled (%s)\n",
            watch->compacted ? "etcdserver: mvcc: required revision has been compacted" : call_ctl_error(run));
    return cli_fail(CTL_INTERRUPTED, "watch is canceled by the server");
}

/* ==== interactive mode ==== */

/*
 * `etcdctl watch -i` runs several watches, which are created by commands on stdin.
 */

#define WATCHES_MAX 64u
/* The interval for polling stdin. Polling is needed because the client session's event loop doesn't monitor stdin. */
#define INPUT_INTERVAL (50 * TIME_NS_PER_MS)

struct interactive_watches {
    struct call_run *run;
    const struct resumable_watch *like;
    size_t count;
    struct resumable_watch items[WATCHES_MAX];
    struct buffer input; /* the last line, while it is incomplete */
};

/* Adds a watch for a line "watch KEY [END] [flags] [-- PROGRAM [ARGUMENT]...]". */
static void interactive_add_watch(struct interactive_watches *watches, int count, char **words)
{
    const char *keys[2];
    size_t key_count;
    char **child;
    struct buffer help = {0}, *problem = &watches->run->problem;
    struct watch_flag_values options = {0};
    const struct option_row rows[] = {WATCH_ROWS(&options)};
    const struct option_table table = {.usage = "watch KEY [END] [flags]",
                                       .description = "",
                                       OPTION_ROWS(rows),
                                       .positional_max = ARRAY_COUNT(keys),
                                       .command = &child};
    enum options_outcome outcome = options_parse(&table, count, words, keys, &key_count, problem, &help);
    cli_print_and_free(&help);
    if (outcome != OPTIONS_OK) return;
    if (watches->count == WATCHES_MAX) {
        buffer_append_format(problem, "the limit of %u watches is reached", WATCHES_MAX);
        return;
    }
    struct resumable_watch *watch = &watches->items[watches->count];
    *watch = *watches->like;
    watch->command = child;
    options.range.as_etcdctl = watch->as_etcdctl;
    watch_request(&options, keys, key_count, &watches->run->arena, &watch->create, problem);
    if (problem->size == 0) watch_open_stream(&watches->items[watches->count++]);
}

static void interactive_run_line(struct interactive_watches *watches, const char *line)
{
    struct call_run *run = watches->run;
    /* The words are allocated in the arena, since a watch keeps pointers to its child command. */
    char **words = arena_alloc(&run->arena, (TXN_TEXT_WORDS_MAX + 1) * sizeof *words);
    int count = txn_text_words(line, words, &run->arena, &run->problem);
    if (count > 0 && strcmp(words[0], "watch") == 0) {
        interactive_add_watch(watches, count - 1, words + 1);
    } else if (count > 0 && strcmp(words[0], "progress") == 0) {
        Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
        Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
        request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
        request.progress_request = &progress;
        for (size_t i = 0; i < watches->count; i++) session_stream_send(watches->items[i].stream, &request.base);
    } else if (count >= 0) {
        buffer_append_string(&run->problem, "the only commands are \"watch KEY\" and \"progress\"");
    }
    if (run->problem.size == 0) return;
    fprintf(stderr, "Invalid command %s (%.*s)\n", line, (int)run->problem.size, (const char *)run->problem.data);
    buffer_clear(&run->problem);
}

/* Runs the complete lines that are available on stdin. Returns false at EOF. */
static bool interactive_read_input(struct interactive_watches *watches)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    char piece[4096];
    while (poll(&input, 1, 0) > 0) {
        ssize_t size = read(STDIN_FILENO, piece, sizeof piece);
        if (size <= 0) return false;
        buffer_append(&watches->input, piece, (size_t)size);
        uint8_t *end;
        while ((end = memchr(watches->input.data, '\n', watches->input.size)) != NULL) {
            *end = '\0';
            interactive_run_line(watches, (const char *)watches->input.data);
            buffer_consume(&watches->input, (size_t)(end - watches->input.data) + 1);
            if (watches->input.size == 0) break;
        }
    }
    return true;
}

/* Runs until stdin reaches EOF or a watch fails. `like` is the template for each watch. Returns the exit code. */
static int watch_interactive(struct call_run *run, const struct resumable_watch *like)
{
    static struct interactive_watches watches;
    struct session *session = run->session;
    watches.run = run;
    watches.like = like;
    int exit_code = CLI_OK;
    while (exit_code == CLI_OK && interactive_read_input(&watches)) {
        session_wait(session, session_now(session) + INPUT_INTERVAL);
        for (size_t i = 0; i < watches.count && exit_code == CLI_OK; i++) {
            if (watch_poll(&watches.items[i]) != CLI_OK)
                exit_code = watch_fail_as_etcdctl(run, &watches.items[i], CTL_FAILED);
        }
    }
    for (size_t i = 0; i < watches.count; i++) session_stream_free(watches.items[i].stream);
    buffer_free(&watches.input);
    return exit_code != CLI_OK ? exit_code : cli_fail(CTL_BAD_INPUT, "end of input on stdin");
}

/* ==== the command ==== */

static struct watch_flag_values options;
static bool interactive;

static void append_event_json(const Mvccpb__Event *event, struct buffer *out)
{
    json_append_format(out, "{'type':%s,'revision':%" PRId64, event_type_name(event), event->kv->mod_revision);
    json_append_data(out, "k", proto_bytes(event->kv->key));
    if (event->type == MVCCPB__EVENT__EVENT_TYPE__PUT) json_append_data(out, "v", proto_bytes(event->kv->value));
    if (event->prev_kv != NULL) json_append_data(out, "previous", proto_bytes(event->prev_kv->value));
    json_append_format(out, "}\n");
}

static int print_events(void *user, const Etcdserverpb__WatchResponse *response)
{
    struct call_run *run = user;
    struct key_style style = call_key_style(run);
    struct buffer out = {0};
    /* A response without events either confirms the watch's creation or is a progress notification. Confirmations are
       never printed. Progress notifications are printed only when running as etcdctl. */
    if (response->n_events == 0 && (response->created || !run->as_etcdctl)) return CLI_OK;
    if (response->n_events == 0) {
        printf("progress notify: %" PRId64 "\n", response->header->revision);
        fflush(stdout);
    }
    if (call_print_response(run, ETCD_WATCH, &response->base)) return run->exit_code;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        if (style.json) {
            append_event_json(event, &out);
            continue;
        }
        buffer_append_format(&out, "%s\n", event_type_name(event));
        if (event->prev_kv != NULL) key_print(&style, event->prev_kv, &out);
        key_print(&style, event->kv, &out);
    }
    cli_print_and_free(&out);
    return CLI_OK;
}

static int run_watch(struct call_run *run)
{
    struct resumable_watch watch = {.create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT,
                                    .as_etcdctl = run->as_etcdctl,
                                    .print = run->child == NULL || run->as_etcdctl ? print_events : NULL,
                                    .user = run,
                                    .command = run->child};
    options.range.as_etcdctl = run->as_etcdctl;
    if (!interactive)
        watch_request(&options, run->arguments, run->argument_count, &run->arena, &watch.create, &run->problem);
    if (!call_connect(run, !run->as_etcdctl)) return run->exit_code;
    watch.session = run->session;
    if (interactive) return watch_interactive(run, &watch);
    if (!run->as_etcdctl && !session_can_serve(run->session)) return call_fail(run);
    int exit_code = watch_follow(&watch);
    return run->as_etcdctl ? watch_fail_as_etcdctl(run, &watch, exit_code) : exit_code;
}

static const struct option_row watch_flags[] = {WATCH_ROWS(&options)};
static const struct option_row own_watch_flags[] = {RANGE_ROW(&options.range)};
static const struct option_row ctl_watch_flags[] = {
    OPT_SWITCH("progress-notify", &options.progress,
               "Print the current revision periodically while there are no events."),
    OPT_SWITCH(
        "interactive", &interactive,
        "Read commands from stdin: \"watch KEY [flags]\" adds a watch, \"progress\" requests the current revision."),
};

const struct call watch_calls[] = {
    {.usage = "watch KEY [END]",
     .ctl_usage = "watch [KEY] [END]",
     .child = "[-- COMMAND [ARGUMENT]...]",
     .shares_context = true,
     .summary = "print changes as they happen, or run a command for each",
     .description =
         "Prints the changes of a key or a range as they happen, until Ctrl-C: PUT or DELETE, the key, and the\n"
         "value, on separate lines. No change is missed or repeated, even if nodes fail. If the next changes\n"
         "were compacted, or the cluster was restored, the command fails with a message.\n\n"
         "With a COMMAND, runs COMMAND for each change instead of printing the change. Only one COMMAND runs\n"
         "at a time, and the watch stops if COMMAND fails. COMMAND gets the environment variables\n"
         "CORACLE_WATCH_TYPE, CORACLE_WATCH_KEY, CORACLE_WATCH_VALUE and CORACLE_WATCH_REVISION. A variable\n"
         "can't hold a zero byte or more than 127 KiB, so the watch fails at such a key or value.\n",
     .examples = "  coracle watch config/ --prefix\n"
                 "  coracle watch config/app -- systemctl reload app\n"
                 "  coracle watch jobs/ --prefix --rev=1200 --json\n",
     .flags = CALL_FLAGS(watch_flags),
     .own_flags = CALL_FLAGS(own_watch_flags),
     .ctl_flags = CALL_FLAGS(ctl_watch_flags),
     .own_json = true,
     .run = run_watch},
    {0},
};
