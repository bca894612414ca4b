#include "client/blocking/session.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "client/blocking/rejection.h"
#include "client/blocking/response_check.h"
#include "client/response_error.h"
#include "kv/users.h"
#include "os/file.h"
#include "os/net/net.h"
#include "os/net/tls.h"
#include "os/text_file.h"

#define PENDING_SIGNALS_MAX 8u
#define USER_CHECK_TIMEOUT TIME_NS_PER_S

/* How a request or a stream has ended. Several can end in one loop iteration, so each keeps its own result, and makes it
   the session's last one when its caller learns of the end. */
struct session_result {
    enum error error;
    enum grpc_status status;
    char server_text[1024]; /* the server's error message */
    char text[1024];        /* the user-facing error message */
    bool explained;         /* `text` is more specific than error_text(error) */
    struct suggestion suggestion;
    char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
};

struct session {
    struct session_options options; /* owns copies of the credentials */
    struct os_loop *loop;
    struct os_net *net;
    struct os_tls *tls;   /* NULL without TLS */
    struct net *net_port; /* the interface to `net`, wrapped in TLS if that is enabled */
    struct client *client;
    /* The password that was last read from the password file; initially "". */
    char password[SESSION_PASSWORD_FILE_BYTES_MAX + 1];
    session_background_work *background_work;
    void *background_context;

    time_ns until; /* the deadline of session_wait */
    bool woken;
    int signals[PENDING_SIGNALS_MAX]; /* oldest first; several may arrive in one loop iteration */
    uint32_t signal_count;

    struct buffer response; /* the encoded response to the last request */
    struct arena arena;

    enum error abort_error; /* set by session_abort_call; otherwise ERR_OK */
    struct session_result last;
};

/* ---- the event loop ---- */

static bool is_wait_over(struct session *session)
{
    return session->woken || session->signal_count != 0 || session_now(session) >= session->until;
}

static void session_timer(void *user)
{
    (void)user; /* the timer only wakes the loop; session_iteration_end does the work */
}

static void session_iteration_end(void *user)
{
    struct session *session = user;
    struct loop *loop = os_loop_port(session->loop);
    time_ns deadline = session->until;
    if (session->background_work != NULL) {
        time_ns own = session->background_work(session->background_context);
        if (own < deadline) deadline = own;
    }
    time_ns own = client_process(session->client);
    if (own < deadline) deadline = own;
    loop_set_timer(loop, deadline);
    if (is_wait_over(session)) loop_stop(loop);
}

static const struct loop_handler loop_handler = {.timer = session_timer, .iteration_end = session_iteration_end};

static void session_on_signal(void *user, int signal_number)
{
    struct session *session = user;
    if (session->signal_count < PENDING_SIGNALS_MAX) session->signals[session->signal_count++] = signal_number;
}

/* ---- credentials ---- */

static void reload_certificates(void *user)
{
    struct session *session = user;
    if (session->tls != NULL) os_tls_reload(session->tls);
}

/* Rereads the password file. A missing or empty file probably means that the password is being rotated, so the previous
   password stays in use. */
static const char *reload_password_file(void *user)
{
    struct session *session = user;
    const struct client_credentials *credentials = &session->options.credentials;
    if (credentials->password_file == NULL) return NULL;

    struct stat status;
    bool exists = stat(credentials->password_file, &status) == 0;
    if (exists && !S_ISREG(status.st_mode)) return NULL; /* a pipe can be read only once */

    struct buffer text = {0};
    text_file_read(credentials->password_file, O_NONBLOCK, sizeof session->password - 2, &text);
    struct bytes line = text_file_first_line(buffer_bytes(&text));
    if (line.size > 0)
        snprintf(session->password, sizeof session->password, "%.*s", (int)line.size, (const char *)line.data);
    buffer_free(&text);
    return session->password[0] != '\0' ? session->password : credentials->password;
}

/* ---- creating and freeing a session ---- */

struct client *session_connect(struct session *session, const struct client_endpoint *endpoints,
                               uint32_t endpoint_count)
{
    static const struct client_credential_source source = {.before_connect = reload_certificates,
                                                           .password = reload_password_file};
    const struct client_credentials *credentials = &session->options.credentials;
    struct client *client = client_new(session->net_port, os_loop_port(session->loop), endpoints, endpoint_count, 0);
    client_set_credential_source(client, &source, session);
    client_expect_stateful_set(client, credentials->stateful_set);
    if (credentials->token != NULL) client_set_auth_token(client, credentials->token);
    if (credentials->user != NULL) client_set_user(client, credentials->user, credentials->password);
    return client;
}

struct session *session_new(const struct session_options *options, bool signals, char text[static ERROR_TEXT_BYTES])
{
    struct os_tls *tls = options->uses_tls ? os_tls_new(&options->tls, &logger_none, text) : NULL;
    if (options->uses_tls && tls == NULL) return NULL;

    struct session *session = mem_alloc_zero(sizeof *session);
    session->options = *options;
    if (options->credentials.user != NULL) {
        session->options.credentials.user = mem_copy_string(options->credentials.user);
        session->options.credentials.password = mem_copy_string(options->credentials.password);
    }
    bool has_only_certificate = tls != NULL && options->credentials.user == NULL && options->credentials.token == NULL;
    session->options.credentials.certified_user = has_only_certificate ? os_tls_client_name(tls) : NULL;
    session->tls = tls;
    session->loop = os_loop_new(signals ? session_on_signal : NULL, session);
    session->net = os_net_new(session->loop, &logger_none);
    session->net_port =
        tls != NULL ? os_net_secured_port(session->net, os_tls_security(tls)) : os_net_port(session->net);
    session->client = session_connect(session, options->endpoints, options->endpoint_count);
    loop_attach(os_loop_port(session->loop), &loop_handler, session);
    return session;
}

const struct session_options *session_options_of(const struct session *session)
{
    return &session->options;
}

void session_free(struct session *session)
{
    if (session == NULL) return;
    client_free(session->client);
    os_net_free(session->net);
    os_tls_free(session->tls);
    os_loop_free(session->loop);
    buffer_free(&session->response);
    arena_free(&session->arena);
    mem_free((char *)session->options.credentials.user);
    mem_free((char *)session->options.credentials.password);
    mem_free((char *)session->options.credentials.certified_user);
    mem_free(session);
}

struct os_loop *session_loop(struct session *session)
{
    return session->loop;
}

void session_set_background_work(struct session *session, session_background_work *background_work, void *user)
{
    session->background_work = background_work;
    session->background_context = user;
}

time_ns session_now(struct session *session)
{
    return loop_now(os_loop_port(session->loop));
}

void session_wake(struct session *session)
{
    session->woken = true;
}

void session_wait(struct session *session, time_ns until)
{
    session->until = until;
    if (!is_wait_over(session)) os_loop_run(session->loop);
    session->woken = false;
}

int session_signal(const struct session *session)
{
    return session->signal_count > 0 ? session->signals[0] : 0;
}

int session_take_signal(struct session *session)
{
    if (session->signal_count == 0) return 0;
    int signal_number = session->signals[0];
    session->signal_count--;
    memmove(session->signals, session->signals + 1, session->signal_count * sizeof session->signals[0]);
    return signal_number;
}

void session_clear_signal(struct session *session)
{
    session->signal_count = 0;
}

/* ---- failures ---- */

static void copy_sanitized_text(struct bytes text, char out[1024])
{
    snprintf(out, 1024, "%.*s", (int)(text.size < 1000 ? text.size : 1000), (const char *)text.data);
    utf8_sanitize(out);
}

static void record_error_text(struct session *session, struct bytes text)
{
    session->last.explained = false;
    session->last.suggestion.command = NULL;
    static const char prefix[] = "etcdserver: ";
    if (text.size >= sizeof prefix - 1 && memcmp(text.data, prefix, sizeof prefix - 1) == 0) {
        text = bytes_of(text.data + sizeof prefix - 1, text.size - (sizeof prefix - 1));
    }
    copy_sanitized_text(text, session->last.text);
}

static void record_outcome(struct session *session, const struct client_outcome *outcome)
{
    session->last.error = outcome->error;
    session->last.status = outcome->status;
    copy_sanitized_text(outcome->text, session->last.server_text);
    record_error_text(session, outcome->text);
    client_endpoint_text(outcome->endpoint, session->last.endpoint);
}

static void record_invalid_response(struct session *session, const char *problem)
{
    session->last.error = ERR_INTERNAL;
    snprintf(session->last.server_text, sizeof session->last.server_text,
             "invalid response from the server: %s; check the endpoint, and any proxy in between", problem);
    record_error_text(session, bytes_of_string(session->last.server_text));
}

/* Returns NULL, and records the error, if the response is invalid. */
static void *unpack_checked_response(struct session *session, enum client_method method,
                                     const ProtobufCMessage *request, struct bytes message, struct arena *arena)
{
    arena_reset(arena);
    ProtobufCMessage *response = client_unpack(client_method_row(method)->response, message, arena);
    const char *problem = response != NULL ? response_check(request, response) : "it can't be decoded";
    if (problem == NULL) return response;

    record_invalid_response(session, problem);
    return NULL;
}

static void explain_missing_user(struct session *session)
{
    struct buffer sentence = {0};
    rejection_append_missing_user(&session->options.credentials, &sentence);
    record_error_text(session, buffer_bytes(&sentence));
    session->last.explained = true;
    buffer_free(&sentence);
}

/* Replaces the server's message with a more helpful one, if rejection_explain has one. */
static void explain_session_rejection(struct session *session, enum client_method method,
                                      const ProtobufCMessage *request)
{
    if (session->options.credentials.certified_user != NULL &&
        strcmp(session->last.server_text, ERROR_USER_DELETED_TEXT) == 0) {
        explain_missing_user(session);
        return;
    }

    struct buffer sentence = {0};
    struct suggestion suggestion;
    if (rejection_explain(session->last.error, &session->options.credentials, method, request, &sentence,
                          &suggestion)) {
        record_error_text(session, buffer_bytes(&sentence));
        session->last.explained = true;
    }
    session->last.suggestion = suggestion;
    buffer_free(&sentence);
}

struct bytes session_token(const struct session *session)
{
    return client_auth_token(session->client);
}

bool session_record_cancellation(struct session *session, enum client_method method, const ProtobufCMessage *request,
                                 const char *cancel_reason)
{
    struct bytes text = client_cancel_reason(cancel_reason);
    session->last.error = client_call_error(GRPC_INVALID_ARGUMENT, text);
    copy_sanitized_text(text, session->last.server_text);
    record_error_text(session, text);
    explain_session_rejection(session, method, request);
    if (session->options.credentials.user == NULL || !client_needs_auth_token(text)) return false;
    client_renew_auth_token(session->client);
    return true;
}

uint64_t session_connection_number(const struct session *session)
{
    return client_connection_number(session->client);
}

const char *session_endpoint(const struct session *session)
{
    return session->last.endpoint;
}

enum error session_error(const struct session *session)
{
    return session->last.error;
}

const char *session_error_text(const struct session *session)
{
    return session->last.server_text;
}

static bool result_is_untrusted(const struct session_result *result)
{
    return result->error == ERR_NETWORK && result->status == GRPC_UNAUTHENTICATED;
}

bool session_is_untrusted(const struct session *session)
{
    return result_is_untrusted(&session->last);
}

bool session_error_is_permanent(enum error error, enum grpc_status status)
{
    switch (error) {
    case ERR_NETWORK:
        return status == GRPC_UNAUTHENTICATED;
    case ERR_ANONYMOUS:
    case ERR_BAD_PASSWORD:
    case ERR_BAD_AUTH_TOKEN:
    case ERR_STALE_AUTH_TOKEN:
    case ERR_DENIED:
    case ERR_NO_PERMISSION:
    case ERR_HOST_NOT_ALLOWED:
        return true;
    default:
        return false;
    }
}

bool session_failed_permanently(const struct session *session)
{
    return session_error_is_permanent(session->last.error, session->last.status);
}

/* Over gRPC, Coracle's own messages begin with its name. */
static const char *without_server_name(const char *text)
{
    static const char name[] = "coracle: ";
    return strncmp(text, name, strlen(name)) == 0 ? text + strlen(name) : text;
}

/* Returns the message to show for the last error: session->last.text if it adds information, and otherwise the standard text
   of the error code. */
static const char *choose_error_text(const struct session *session)
{
    if (session->last.explained) return session->last.text;
    switch (session->last.error) {
    case ERR_BAD_REQUEST:
    case ERR_INTERNAL:
    case ERR_UNSUPPORTED:
    case ERR_NOT_FOUND:
    case ERR_NO_PERMISSION:
        return session->last.text[0] != '\0' ? without_server_name(session->last.text)
                                             : error_text(session->last.error);
    case ERR_TOO_LARGE:
    case ERR_QUOTA: {
        /* Coracle says which limit was exceeded. The standard text names only the most common one. */
        const char *limit = without_server_name(session->last.server_text);
        return limit != session->last.server_text ? limit : error_text(session->last.error);
    }
    case ERR_NO_LEADER: /* etcd's API has one text for an election, and for a node that waits for its operator */
        return "no leader is known; retry later. If this lasts, `coracle doctor` says why";
    case ERR_PREFIX_QUOTA: {
        /* The details follow the standard text. Over gRPC, the server's name precedes it. */
        const char *text = strstr(session->last.text, error_text(ERR_PREFIX_QUOTA));
        return text != NULL ? text : error_text(ERR_PREFIX_QUOTA);
    }
    default:
        return error_text(session->last.error);
    }
}

const char *session_explain_error(const struct session *session, const char *what,
                                  char out[static SESSION_EXPLANATION_BYTES])
{
    bool is_unreachable = session->last.error == ERR_NETWORK;
    snprintf(out, SESSION_EXPLANATION_BYTES, "%s%s%s%s%s", what != NULL ? what : "", what != NULL ? ": " : "",
             is_unreachable ? SESSION_UNREACHABLE_TEXT : "",
             is_unreachable && session->last.text[0] != '\0' ? ": " : "",
             is_unreachable ? session->last.text : choose_error_text(session));
    return out;
}

const struct suggestion *session_suggestion(const struct session *session)
{
    return &session->last.suggestion;
}

/* ---- calls ---- */

struct blocking_call {
    struct session *session;
    bool has_message, closed;
    struct session_result result;
};

static void session_call_message(void *user, struct bytes message)
{
    struct blocking_call *call = user;
    call->has_message = true;
    buffer_set(&call->session->response, message);
}

static void session_call_closed(void *user, const struct client_outcome *outcome)
{
    struct blocking_call *call = user;
    call->closed = true;
    record_outcome(call->session, outcome);
    call->result = call->session->last;
    session_wake(call->session);
}

static struct client_request request_of(enum client_method method, time_ns timeout)
{
    const struct client_method_row *row = client_method_row(method);
    return (struct client_request){
        .path = row->path,
        .timeout = timeout,
        .idempotent = (row->traits & CALL_IDEMPOTENT) != 0,
        .has_leader = (row->traits & CALL_NEEDS_LEADER) != 0,
    };
}

time_ns session_timeout(const struct session *session)
{
    return (time_ns)session->options.timeout_ms * TIME_NS_PER_MS;
}

/* Sends a request, and waits until session->response is complete. Returns false if the request failed or a signal
   arrived. */
static bool wait_for_response(struct session *session, struct client_request *request, struct bytes message)
{
    static const struct client_handler handler = {.message = session_call_message, .closed = session_call_closed};
    struct blocking_call call = {.session = session};
    request->handler = &handler;
    request->user = &call;
    buffer_clear(&session->response);
    struct client_call *grpc = client_open(session->client, request);
    client_send(grpc, message);
    client_end(grpc);
    session->abort_error = ERR_OK;
    while (!call.closed && session->signal_count == 0 && session->abort_error == ERR_OK) {
        session_wait(session, TIME_NS_NEVER);
    }
    if (call.closed) session->last = call.result;
    if (call.closed && session->last.error == ERR_OK && !call.has_message)
        record_invalid_response(session, "it has no message");
    if (call.closed) return session->last.error == ERR_OK;
    client_cancel(grpc);
    session->last.error = session->abort_error;
    record_error_text(session, bytes_of("", 0));
    return false;
}

/* etcd's API denies a certificate without a user in the same words as a user without a permission. But every user may
   ask for itself, so that request tells the two apart. */
static void check_denied_user_exists(struct session *session)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = (char *)session->options.credentials.certified_user;
    if (session->last.error != ERR_DENIED || request.name == NULL) return;

    const struct session_result denial = session->last;
    struct buffer packed = {0};
    protobuf_pack(&request.base, &packed);
    struct client_request call = request_of(ETCD_USER_GET, MIN(session_timeout(session), USER_CHECK_TIMEOUT));
    wait_for_response(session, &call, buffer_bytes(&packed));
    buffer_free(&packed);

    bool is_missing = session->last.error == ERR_DENIED || session->last.error == ERR_USER_NOT_FOUND;
    session->last = denial;
    if (is_missing) explain_missing_user(session);
}

static void *session_call_unary(struct session *session, enum client_method method, const ProtobufCMessage *request,
                                struct bytes fields, time_ns timeout, size_t response_bytes_max)
{
    struct buffer packed = {0};
    protobuf_pack(request, &packed);
    if (fields.size > 0) buffer_append(&packed, fields.data, fields.size);
    if (timeout == 0) timeout = session_timeout(session) + (time_ns)packed.size * TIME_NS_PER_S / SESSION_BYTES_PER_S;
    struct client_request call = request_of(method, timeout);
    call.response_bytes_max = response_bytes_max;
    bool ok = wait_for_response(session, &call, buffer_bytes(&packed));
    buffer_free(&packed);
    if (!ok) {
        explain_session_rejection(session, method, request);
        check_denied_user_exists(session);
        return NULL;
    }
    return unpack_checked_response(session, method, request, buffer_bytes(&session->response), &session->arena);
}

void *session_call(struct session *session, enum client_method method, const ProtobufCMessage *request, time_ns timeout)
{
    return session_call_unary(session, method, request, bytes_of(NULL, 0), timeout, 0);
}

void *session_call_extended(struct session *session, enum client_method method, const ProtobufCMessage *request,
                            struct bytes fields, time_ns timeout)
{
    return session_call_unary(session, method, request, fields, timeout, 0);
}

void *session_call_limited(struct session *session, enum client_method method, const ProtobufCMessage *request,
                           size_t response_bytes_max)
{
    return session_call_unary(session, method, request, bytes_of(NULL, 0), 0, response_bytes_max);
}

static const char *session_send_rest(struct session *session, const char *method, const char *path, const char *accept,
                                     const char *body)
{
    /* A node closes the connection on so long a header, which would leave the outcome unknown. */
    if (strlen(path) > CLIENT_PATH_BYTES_MAX) {
        session->last.error = ERR_URI_TOO_LONG;
        session->last.status = GRPC_INVALID_ARGUMENT;
        snprintf(session->last.server_text, sizeof session->last.server_text,
                 "the key, prefix or name is too long: percent-encoded, it exceeds the limit of %u bytes for a URL",
                 CLIENT_PATH_BYTES_MAX);
        record_error_text(session, bytes_of_string(session->last.server_text));
        session->last.explained = true;
        return NULL;
    }

    struct client_request request = {
        .method = method,
        .accept = accept,
        .path = path,
        .timeout = session_timeout(session),
        .once = true,
        .idempotent = strcmp(method, "POST") != 0,
    };
    if (wait_for_response(session, &request, bytes_of_string(body))) {
        return buffer_string(&session->response);
    }
    struct buffer sentence = {0};
    struct suggestion suggestion;
    if (rejection_explain_rest(session->last.error, &session->options.credentials, method, path, &sentence,
                               &suggestion)) {
        record_error_text(session, buffer_bytes(&sentence));
    }
    session->last.suggestion = suggestion;
    buffer_free(&sentence);
    /* Except after a timeout, report this message or the node's own instead of the generic error_text(). */
    session->last.explained = session->last.error != ERR_TIMEOUT;
    check_denied_user_exists(session);
    return NULL;
}

const char *session_call_rest(struct session *session, const char *method, const char *path, const char *body)
{
    return session_send_rest(session, method, path, NULL, body);
}

struct bytes session_get_accepting(struct session *session, const char *path, const char *media_type)
{
    const char *body = session_send_rest(session, "GET", path, media_type, "");
    return bytes_of(body, body != NULL ? session->response.size : 0);
}

void session_record_undecodable(struct session *session)
{
    record_invalid_response(session, "it can't be decoded");
}

const json_t *session_call_json(struct session *session, const char *method, const char *path, const char *body,
                                const char *required, struct arena *arena)
{
    const char *text = session_call_rest(session, method, path, body);
    if (text == NULL) return NULL;

    const json_t *root = response_parse_json(text, arena);
    if (json_object_get(root, required) != NULL) return root;
    session_record_undecodable(session);
    return NULL;
}

static bool serves_read(struct session *session, bool serializable)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.serializable = serializable;
    request.key = proto_binary(bytes_of_string("any"));
    request.count_only = true;
    /* A permission error also counts as success, since it shows that the cluster is serving requests. */
    return session_call(session, serializable ? ETCD_RANGE_SERIALIZABLE : ETCD_RANGE, &request.base, 0) != NULL ||
           session->last.error == ERR_DENIED;
}

bool session_can_serve(struct session *session)
{
    return serves_read(session, false);
}

bool session_can_serve_stale(struct session *session)
{
    return serves_read(session, true);
}

void session_abort_call(struct session *session, enum error error)
{
    session->abort_error = error;
    session_wake(session);
}

void session_use_next_node(struct session *session)
{
    client_next_endpoint(session->client);
}

/* ---- streams ---- */

struct session_stream {
    struct session *session;
    enum client_method method;
    const ProtobufCMessage *request; /* a copy of the first request, in `request_arena` */
    struct arena request_arena;
    struct client_call *grpc; /* NULL once the stream has closed; see `result` */
    struct session_result result;
    struct buffer waiting; /* unread messages, each prefixed by its size as a u32 */
    size_t waiting_at;
    bool held;
    bool has_response;
    struct arena arena;
};

static void session_stream_message(void *user, struct bytes message)
{
    struct session_stream *stream = user;
    CHECK(message.size <= UINT32_MAX);
    stream->has_response = true;
    buffer_append_u32(&stream->waiting, (uint32_t)message.size);
    buffer_append(&stream->waiting, message.data, message.size);
    if (stream->waiting.size - stream->waiting_at > SESSION_STREAM_BYTES_MAX && !stream->held) {
        stream->held = true;
        client_pause(stream->session->client, true);
    }
    session_wake(stream->session);
}

static void session_stream_closed(void *user, const struct client_outcome *outcome)
{
    struct session_stream *stream = user;
    stream->grpc = NULL;
    record_outcome(stream->session, outcome);
    if (outcome->error != ERR_OK) explain_session_rejection(stream->session, stream->method, stream->request);
    stream->result = stream->session->last;
    session_wake(stream->session);
}

struct session_stream *session_call_begin(struct session *session, enum client_method method,
                                          const ProtobufCMessage *request, time_ns timeout)
{
    static const struct client_handler handler = {.message = session_stream_message, .closed = session_stream_closed};
    struct session_stream *stream = mem_alloc_zero(sizeof *stream);
    stream->session = session;
    stream->method = method;

    struct buffer packed = {0};
    protobuf_pack(request, &packed);
    stream->request = client_unpack(request->descriptor, buffer_bytes(&packed), &stream->request_arena);
    CHECK(stream->request != NULL);
    buffer_free(&packed);

    struct client_request call = request_of(method, timeout);
    call.handler = &handler;
    call.user = stream;
    stream->grpc = client_open(session->client, &call);
    session_stream_send(stream, request);
    if ((client_method_row(method)->traits & CALL_STREAM) == 0) client_end(stream->grpc);
    return stream;
}

struct session_stream *session_stream_open(struct session *session, enum client_method method,
                                           const ProtobufCMessage *request)
{
    return session_call_begin(session, method, request, TIME_NS_NEVER);
}

void session_stream_send(struct session_stream *stream, const ProtobufCMessage *request)
{
    if (stream->grpc == NULL) return;
    struct buffer packed = {0};
    protobuf_pack(request, &packed);
    client_send(stream->grpc, buffer_bytes(&packed));
    buffer_free(&packed);
}

static void release_stream_queue(struct session_stream *stream)
{
    buffer_free(&stream->waiting);
    stream->waiting_at = 0;
    if (stream->held) client_pause(stream->session->client, false);
    stream->held = false;
}

/* Closes the stream with the session's error, and drops its unread messages. */
static void abort_stream(struct session_stream *stream)
{
    if (stream->grpc != NULL) client_cancel(stream->grpc);
    stream->grpc = NULL;
    stream->result = stream->session->last;
    release_stream_queue(stream);
}

void *session_stream_poll(struct session_stream *stream)
{
    if (session_stream_ended(stream)) stream->session->last = stream->result;

    struct reader reader = reader_of(buffer_bytes(&stream->waiting));
    reader_bytes(&reader, stream->waiting_at);
    if (reader_left(&reader) == 0) return NULL;
    uint32_t size = reader_u32(&reader);
    struct bytes message = reader_bytes(&reader, size);
    CHECK(!reader.failed);
    void *response = unpack_checked_response(stream->session, stream->method, stream->request, message, &stream->arena);
    stream->waiting_at += 4 + size;
    if (reader_left(&reader) == 0) release_stream_queue(stream);

    /* An invalid message aborts the stream, because skipping it would silently lose changes. */
    if (response == NULL) abort_stream(stream);
    return response;
}

static void *wait_for_stream_message(struct session_stream *stream, time_ns until)
{
    struct session *session = stream->session;
    for (;;) {
        void *message = session_stream_poll(stream);
        if (message != NULL || stream->grpc == NULL || session->signal_count != 0) return message;
        if (session_now(session) >= until) {
            session->last.error = ERR_TIMEOUT;
            session->last.suggestion.command = NULL;
            abort_stream(stream);
            return NULL;
        }
        session_wait(session, until);
    }
}

void *session_stream_next(struct session_stream *stream)
{
    return wait_for_stream_message(stream, TIME_NS_NEVER);
}

void *session_stream_next_with_timeout(struct session_stream *stream)
{
    return wait_for_stream_message(stream, session_now(stream->session) + session_timeout(stream->session));
}

bool session_stream_ended(const struct session_stream *stream)
{
    return stream->grpc == NULL && stream->waiting_at == stream->waiting.size;
}

bool session_stream_is_resumable(const struct session_stream *stream)
{
    if (stream->result.error == ERR_WITNESS && stream->session->options.endpoint_count == 1) return false;
    bool broke = error_may_retry(stream->result.error) || stream->result.error == ERR_TIMEOUT ||
                 stream->result.error == ERR_LEADER_CHANGED;
    /* A new stream logs in again. If this one had no response, the client has tried that already. */
    bool token_ended = stream->result.error == ERR_BAD_AUTH_TOKEN || stream->result.error == ERR_STALE_AUTH_TOKEN;
    if (token_ended && stream->has_response) broke = stream->session->options.credentials.user != NULL;
    return session_stream_ended(stream) && broke && !result_is_untrusted(&stream->result);
}

void session_stream_free(struct session_stream *stream)
{
    if (stream == NULL) return;
    if (stream->grpc != NULL) client_cancel(stream->grpc);
    release_stream_queue(stream);
    arena_free(&stream->arena);
    arena_free(&stream->request_arena);
    mem_free(stream);
}
