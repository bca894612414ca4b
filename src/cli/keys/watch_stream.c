#include "cli/keys/watch_stream.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/program.h"
#include "client/response_text.h"

/* A variable of the environment may take 128 KiB, name included. */
#define VARIABLE_BYTES_MAX (60u * 1024)
#define QUOTED_BYTES_MAX (2 * VARIABLE_BYTES_MAX)

static const char *event_type_name(const Mvccpb__Event *event)
{
    return event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? "PUT" : "DELETE";
}

/* ---- a command for each event ---- */

static char *format_variable(const char *name, struct bytes value)
{
    struct buffer text = {0};
    buffer_append_format(&text, "%s=", name);
    buffer_append(&text, value.data, value.size);
    buffer_append_byte(&text, '\0');
    return (char *)text.data;
}

/* Returns a variable whose value is in quotes, as etcdctl has it. */
static char *format_quoted_variable(const char *name, struct bytes value)
{
    struct buffer quoted = {0};
    response_text_quote(value, &quoted);
    char *variable =
        format_variable(name, quoted.size <= QUOTED_BYTES_MAX ? buffer_bytes(&quoted) : bytes_of("\"\"", 2));
    buffer_free(&quoted);
    return variable;
}

/* Returns the command's exit code, or CLI_FAILED. */
static int watch_run_child(struct resumable_watch *watch, const Mvccpb__Event *event)
{
    struct session *session = watch->session;
    struct bytes key = proto_bytes(event->kv->key), value = proto_bytes(event->kv->value);
    char revision[24];
    snprintf(revision, sizeof revision, "%" PRId64, event->kv->mod_revision);
    char *variables[9] = {
        format_variable("CORACLE_WATCH_TYPE", bytes_of_string(event_type_name(event))),
        format_variable("CORACLE_WATCH_REVISION", bytes_of_string(revision)),
        format_variable("ETCD_WATCH_REVISION", bytes_of_string(revision)),
        format_quoted_variable("ETCD_WATCH_EVENT_TYPE", bytes_of_string(event_type_name(event))),
        format_variable("CORACLE_WATCH_KEY", key),
        format_quoted_variable("ETCD_WATCH_KEY", key),
    };
    size_t count = 6;
    if (value.size <= VARIABLE_BYTES_MAX) {
        variables[count++] = format_variable("CORACLE_WATCH_VALUE", value);
        variables[count++] = format_quoted_variable("ETCD_WATCH_VALUE", value);
    }
    struct program program;
    int exit_code = CLI_FAILED;
    if (subprocess_start(&program, session, watch->command, variables)) {
        while (!program.exited) {
            subprocess_forward_signal(&program);
            session_wait(session, TIME_NS_NEVER);
        }
        watch->stopped = program.signalled;
        exit_code = program.signalled ? CLI_OK : program.exit_code;
        program_free(&program);
        if (exit_code != 0) cli_fail(CLI_FAILED, "%s ended with exit code %d", watch->command[0], exit_code);
    }
    for (size_t i = 0; i < count; i++) mem_free(variables[i]);
    return exit_code;
}

/* ---- the stream ---- */

/* Called when the server ended the watch. Returns CLI_OK if the watch continues with another token. Otherwise it has
   failed. */
static int watch_handle_cancel(struct resumable_watch *watch, const Etcdserverpb__WatchRequest *request,
                               const Etcdserverpb__WatchResponse *response)
{
    struct session *session = watch->session;
    watch->cancelled = true;
    if (response->compact_revision != 0) {
        char text[256];
        watch->compacted = true;
        snprintf(text, sizeof text, "the history before revision %" PRId64 " is gone: watch from that revision on",
                 response->compact_revision);
        return remote_fail_with(session, ERR_COMPACTED, text);
    }
    watch->again =
        session_record_cancellation(session, ETCD_WATCH, &request->base, response->cancel_reason) && !watch->renewed;
    watch->renewed = true;
    watch->cancelled = !watch->again;
    return watch->again ? CLI_OK : remote_fail(session, NULL);
}

int watch_handle_response(struct resumable_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    watch->renewed = false;
    watch->create.start_revision = client_watch_next(watch->create.start_revision, response);
    int exit_code = watch->print != NULL ? watch->print(watch->user, response) : CLI_OK;
    for (size_t i = 0; watch->command != NULL && exit_code == CLI_OK && !watch->stopped && i < response->n_events;
         i++) {
        exit_code = watch_run_child(watch, response->events[i]);
    }
    return exit_code;
}

int watch_follow(struct resumable_watch *watch)
{
    struct session *session = watch->session;
    int exit_code = CLI_OK;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &watch->create;
    while (exit_code == CLI_OK && !watch->stopped && session_signal(session) == 0) {
        watch->again = false;
        struct session_stream *stream = session_stream_open(session, ETCD_WATCH, &request.base);
        const Etcdserverpb__WatchResponse *response;
        while (exit_code == CLI_OK && !watch->stopped && !watch->again &&
               (response = session_stream_next(stream)) != NULL) {
            exit_code = response->canceled ? watch_handle_cancel(watch, &request, response)
                                           : watch_handle_response(watch, response);
        }
        bool failed = session_stream_ended(stream) && !session_stream_is_resumable(stream) && !watch->again;
        if (failed && exit_code == CLI_OK) exit_code = remote_fail(session, NULL);
        session_stream_free(stream);
    }
    return exit_code;
}
