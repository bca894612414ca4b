#include "cli/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "client/response_text.h"
#include "codec/transcode.h"

const char *const call_format_names[] = {"simple", "fields", "json", "table", "protobuf"};

/* ---- requests ---- */

void call_reject(struct call_run *run, enum ctl_exit code, const char *format, ...)
{
    va_list arguments;
    if (run->problem.size > 0) return; /* only the first problem is reported */
    va_start(arguments, format);
    buffer_append_vformat(&run->problem, format, arguments);
    va_end(arguments);
    run->problem_code = code;
}

void call_check_prefix(struct call_run *run, const char *prefix, bool has_prefix_flag)
{
    if (prefix[0] == '\0' && !has_prefix_flag)
        call_reject(run, CTL_BAD_ARGUMENTS, "PREFIX is empty; is a shell variable unset? For all keys, add --prefix");
}

void call_check_path(struct call_run *run, const char *name, const char *path)
{
    if (path[0] == '\0') call_reject(run, CTL_BAD_ARGUMENTS, "%s is empty; is a shell variable unset?", name);
}

bool call_connect(struct call_run *run, bool signals)
{
    bool good = run->problem.size == 0;
    if (good && run->session == NULL) run->session = remote_connect(&run->remote, signals);
    if (good && run->session != NULL) return true;
    int ctl_code = run->problem_code != 0 ? run->problem_code : CTL_BAD_ARGUMENTS;
    run->exit_code = run->as_etcdctl ? ctl_code : CLI_USAGE;
    if (!good) cli_fail(run->exit_code, "%.*s", (int)run->problem.size, (const char *)run->problem.data);
    return false;
}

void call_disconnect(struct call_run *run)
{
    session_free(run->session);
    run->session = NULL;
}

const char *call_ctl_error(const struct call_run *run)
{
    static const char from_server[] = "etcdserver: ";
    enum error error = session_error(run->session);
    const char *text = session_error_text(run->session);
    if (session_signal(run->session) != 0) return "interrupted";
    if (session_is_untrusted(run->session)) return text;
    bool responded =
        error != ERR_NETWORK && (error != ERR_TIMEOUT || strncmp(text, from_server, strlen(from_server)) == 0);
    return responded ? text : "context deadline exceeded";
}

bool call_was_rejected(const struct call_run *run)
{
    enum error error = session_error(run->session);
    return error != ERR_OK && (error_may_retry(error) || error_http_status(error) < 500);
}

int call_fail(struct call_run *run)
{
    const struct session *session = run->session;
    if (!run->as_etcdctl) return run->exit_code = remote_fail(session, NULL);
    cli_fail(CTL_FAILED, "%s", call_ctl_error(run));
    if (session_error(session) == ERR_NETWORK && !session_is_untrusted(session))
        fprintf(stderr, "%s\n", session_error_text(session));
    /* etcdctl has a separate exit code for a failed login, CTL_UNREACHABLE, because it logs in while it connects. */
    int code = run->call->ctl_failure != 0 ? run->call->ctl_failure : CTL_FAILED;
    return run->exit_code = session_error(session) == ERR_BAD_PASSWORD ? CTL_UNREACHABLE : code;
}

void *call_try_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request)
{
    void *response = session_call(run->session, method, request, 0);
    /* etcd omits the header of some responses. For the text formats, substitute an empty header; the other formats show
       the response as it is. The cast works because every response type has the header as its first field. */
    static Etcdserverpb__ResponseHeader none = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__PutResponse *any = response;
    bool is_text = call_prints_text(run) || run->format == CALL_TABLE;
    if (any != NULL && any->header == NULL && is_text) any->header = &none;
    return response;
}

void *call_request(struct call_run *run, enum client_method method, const ProtobufCMessage *request)
{
    if (!call_connect(run, false)) return NULL;
    void *response = call_try_request(run, method, request);
    run->exit_code = response != NULL ? CLI_OK : call_fail(run);
    return response;
}

/* ---- responses ---- */

/* Returns true if etcdctl doesn't support this output format for the method. */
static bool ctl_lacks_format(enum client_method method, enum call_format format)
{
    switch (method) {
    case ETCD_MEMBER_ADD:
    case ETCD_MEMBER_REMOVE:
    case ETCD_MEMBER_UPDATE:
    case ETCD_MEMBER_PROMOTE:
    case ETCD_MOVE_LEADER:
    case ETCD_DOWNGRADE:
    case ETCD_USER_GET:
    case ETCD_USER_LIST:
    case ETCD_AUTH_STATUS:
        return format == CALL_FIELDS || format == CALL_TABLE;
    default:
        return format == CALL_TABLE;
    }
}

bool call_prints_text(const struct call_run *run)
{
    return run->as_etcdctl ? run->format == CALL_SIMPLE : remote_format(&run->remote) != REMOTE_ETCD_JSON;
}

void call_format_response(struct call_run *run, enum client_method method, const ProtobufCMessage *response,
                          struct buffer *out)
{
    if (!run->as_etcdctl) {
        struct buffer packed = {0};
        protobuf_pack(response, &packed);
        if (transcode_to_json(client_method_row(method)->response, buffer_bytes(&packed), out, NULL)) {
            buffer_append_byte(out, '\n');
        } else {
            run->exit_code = cli_fail(CLI_FAILED, "can't convert the server's response to JSON");
        }
        buffer_free(&packed);
    } else if (ctl_lacks_format(method, run->format)) {
        run->exit_code = cli_fail(CTL_BAD_FORMAT, "%s not supported as output format", call_format_names[run->format]);
    } else if (run->format == CALL_PROTOBUF) {
        protobuf_pack(response, out);
    } else if (run->format == CALL_JSON) {
        bool about_members = strstr(client_method_row(method)->path, "Cluster/") != NULL;
        response_text_json(response, run->hex && about_members, out);
        buffer_append_byte(out, '\n');
    } else {
        response_text_fields(response, NULL, run->hex, out);
    }
}

bool call_print_response(struct call_run *run, enum client_method method, const ProtobufCMessage *response)
{
    if (call_prints_text(run)) return false;
    struct buffer out = {0};
    call_format_response(run, method, response, &out);
    cli_print_and_free(&out);
    return true;
}

struct key_style call_key_style(const struct call_run *run)
{
    return (struct key_style){.json = run->remote.json, .hex = run->hex, .ctl = run->as_etcdctl};
}

void *call_request_text(struct call_run *run, enum client_method method, const ProtobufCMessage *request)
{
    void *response = call_request(run, method, request);
    return response == NULL || call_print_response(run, method, response) ? NULL : response;
}

/* ---- execution ---- */

int call_execute(struct call_run *run)
{
    const struct call *call = run->call;
    if (call->run != NULL) return call->run(run);

    ProtobufCMessage *request = arena_alloc(&run->arena, call->request->sizeof_message);
    call->request->message_init(request);
    for (size_t i = 0; i < ARRAY_COUNT(call->fields) && call->fields[i] != 0; i++) {
        memcpy((uint8_t *)request + call->fields[i], &run->arguments[i], sizeof(char *));
    }
    if (call->fill != NULL) call->fill(run, request);
    run->request = request;

    const void *response = call_request_text(run, call->method, run->request);
    if (response == NULL) return run->exit_code;
    struct buffer out = {0};
    if (call->print != NULL) {
        call->print(run, response, &out);
    } else {
        const char *first = run->argument_count > 0 ? run->arguments[0] : "";
        const char *second = run->argument_count > 1 ? run->arguments[1] : "";
        buffer_append_format(&out, run->as_etcdctl ? call->ctl_done : call->done, first, second);
        buffer_append_byte(&out, '\n');
    }
    cli_print_and_free(&out);
    return run->exit_code;
}

int call_finish(struct call_run *run)
{
    session_free(run->session);
    arena_free(&run->arena);
    buffer_free(&run->problem);
    return run->exit_code;
}

/* ==== parsing the command line ==== */

const char *call_usage(const struct call *call, bool as_etcdctl)
{
    return as_etcdctl && call->ctl_usage != NULL ? call->ctl_usage : call->usage;
}

size_t call_name_bytes(const char *usage)
{
    size_t size = strcspn(usage, "ABCDEFGHIJKLMNOPQRSTUVWXYZ[|");
    while (usage[size] != '\0' && usage[size] != ' ') size--; /* back up to the space before the first argument */
    return size;
}

/* Derives the minimum and maximum number of positional arguments from the usage text. */
static void count_arguments(const struct call *call, const char *usage, size_t *least, size_t *most)
{
    *least = *most = 0;
    for (const char *at = usage + call_name_bytes(usage); *at != '\0'; at += strcspn(at, " ")) {
        at++;
        if (*at == '-') continue; /* a flag */
        ++*most;
        *least += *at != '[';
    }
    if (call->most > *most) *most = call->most;
}

static size_t add_flags(struct option_row *rows, size_t count, struct call_flags flags)
{
    if (flags.count > 0) memcpy(rows + count, flags.rows, flags.count * sizeof *rows);
    return count + flags.count;
}

/* Checks the number of positional arguments when running as etcdctl. The option parser can't do this, because etcdctl's
   exit code for a wrong number of arguments differs from the one for a bad flag. */
static bool check_argument_count(struct call_run *run, const char *usage, size_t least, size_t most)
{
    if (run->call->ignores_more && run->argument_count > most) run->argument_count = most;
    if (run->argument_count >= least && run->argument_count <= most) return true;
    const char *which = run->argument_count < least ? "few" : "many";
    run->exit_code = cli_fail(CTL_BAD_ARGUMENTS, "too %s arguments; usage: %s", which, usage);
    return false;
}

bool call_read_arguments(struct call_run *run, const struct call *call, struct call_flags common, int count,
                         char **words)
{
    const char *usage = call_usage(call, run->as_etcdctl), *child = call->child != NULL ? call->child : "";
    char *full_usage = mem_format("%s %s [flags]%s%s", run->as_etcdctl ? "etcdctl" : "coracle", usage,
                                  child[0] != '\0' ? " " : "", child);
    char *summary = mem_format("%c%s.\n", call->summary[0] - 'a' + 'A', call->summary + 1);

    size_t least, most;
    count_arguments(call, usage, &least, &most);
    struct call_flags own = run->as_etcdctl ? call->ctl_flags : call->own_flags;
    struct option_row *rows = arena_alloc(&run->arena, (call->flags.count + own.count + common.count) * sizeof *rows);
    struct option_table table = {
        .usage = full_usage,
        .description = summary,
        .rows = rows,
        .row_count = add_flags(rows, add_flags(rows, add_flags(rows, 0, call->flags), own), common),
        .command = call->child != NULL ? &run->child : NULL,
    };
    if (run->as_etcdctl) {
        table.environment = "Global flags: etcdctl --help\n";
        /* Accept extra arguments for now; check_argument_count rejects them with etcdctl's exit code. */
        table.positional_max = call->child == NULL ? (size_t)count : most;
    } else {
        if (call->description != NULL) table.description = call->description;
        table.examples = call->examples;
        table.environment = REMOTE_ENVIRONMENT_TEXT;
        table.leaves_empty_arguments = call->takes_empty_prefix;
        table.positional_min = least;
        table.positional_max = most;
    }
    run->call = call;
    run->remote.own_json = call->own_json;
    run->arguments = arena_alloc(&run->arena, ((size_t)count + 1) * sizeof *run->arguments);
    enum options_outcome outcome = cli_read_options(&table, count, words, run->arguments, &run->argument_count);
    run->exit_code = run->as_etcdctl && outcome == OPTIONS_BAD ? CTL_FAILED : cli_exit_of_options(outcome);
    bool good = outcome == OPTIONS_OK && (!run->as_etcdctl || check_argument_count(run, table.usage, least, most));
    mem_free(full_usage);
    mem_free(summary);
    return good;
}
