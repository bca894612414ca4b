#include "client/client.h"

#include <sys/param.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/methods.h"
#include "client/response_error.h"
#include "codec/json.h"
#include "http/http2_client.h"

/* The maximum number of times that a call is retried with a new auth token. One retry might not suffice: servers'
   clocks differ, so a token that is valid on one server might have expired on the next. */
#define NEW_TOKENS_MAX 5u

/* After a server rejects the password, the client waits this long before it reloads the password and logs in again.
   Each attempt costs the server a password hash. */
#define LOGIN_PAUSE TIME_NS_PER_S

/* Limits both the size of one network write and the bytes in the socket's send queue. */
#define OUT_BYTES_MAX (256u * 1024)

/* Whether the server of a connection is the expected one (client_expect_stateful_set). */
enum server_identity { IDENTITY_UNKNOWN, IDENTITY_REQUESTED, IDENTITY_EXPECTED, IDENTITY_WRONG };

/* A connection to one endpoint. It is *dialing* until the server's preface arrives, and then becomes the client's
   `current` connection, which new calls use. Later it may be *draining*: it stays open until its last call finishes. */
struct endpoint_connection {
    struct client *client;
    LIST_ENTRY(endpoint_connection) in_list; /* in client->dialing or client->draining */
    struct http2 *http2;
    struct net_stream *stream;
    uint32_t endpoint;
    bool connected, got_preface;
    size_t early_bytes; /* how much has arrived before `got_preface` */
    enum server_identity identity;
    /* Time of the last data from the server; initially, the start of the connection attempt. */
    time_ns last_received_at;
    time_ns pinged_at; /* 0 if no ping is outstanding */
};

LIST_HEAD(connection_list, endpoint_connection);
TAILQ_HEAD(call_list, client_call);

struct client_call {
    struct client *client;
    const struct client_handler *handler; /* NULL after client_cancel */
    void *user;
    TAILQ_ENTRY(client_call) in_all; /* links the call into client->timed or client->untimed */
    TAILQ_ENTRY(client_call) in_waiting;
    const char *method; /* the HTTP method of a REST request; NULL for a gRPC call */
    const char *accept; /* see struct client_request */
    const char *path;   /* owned for a REST request, static for a gRPC call */
    time_ns deadline;
    /* The call fails when client->endpoints.failures, the count of consecutive endpoint failures, reaches this
       value. */
    uint32_t failures_max;
    struct http2_stream *http2;                  /* NULL while the call is waiting to be sent */
    const struct client_endpoint *last_endpoint; /* NULL until the call is first sent */
    /* length-prefixed copies of the request messages, kept for retries until a response arrives */
    struct buffer messages;
    size_t response_bytes_max;
    bool idempotent, has_leader;
    bool ended;
    bool responded;        /* a response message has arrived */
    bool in_doubt;         /* an earlier attempt might have been executed */
    uint32_t token_number; /* client->token_number at the time when the call was sent */
    unsigned new_tokens;   /* number of retries with a new auth token */

    /* The result of the last attempt, if there was one: */
    enum error error;
    enum grpc_status status;
    struct buffer text;
};

enum token_state {
    TOKEN_VALID, /* the auth token is presumed valid, or none is needed */
    TOKEN_NEEDED,
    TOKEN_REQUESTED,
};

struct client {
    struct net *net;
    struct loop *loop;
    struct client_endpoints endpoints;
    struct endpoint_connection *current;
    struct connection_list dialing;  /* newest first; empty while there is a current connection */
    struct connection_list draining; /* connections that get no new calls */
    struct call_list timed;          /* calls that have a timeout, sorted by deadline */
    struct call_list untimed;
    struct call_list waiting;
    struct buffer out;
    time_ns next_dial_at; /* while connections are dialing: when the next endpoint may be dialed beside them */
    time_ns resume_at;    /* nothing is sent before this time */
    time_ns stays_until;  /* all endpoints have failed, so until then, a slow one is better than another */
    bool due;             /* client_process has work to do */
    bool paused;
    uint32_t connect_timeout_count; /* connection attempts that have timed out since the last one succeeded */

    const struct client_credential_source *source; /* NULL if there is none */
    void *source_user;
    uint64_t connection_number;
    time_ns untrusted_until; /* when to stop retrying after certificates were rejected; 0 if none were */
    time_ns login_until;     /* when to stop retrying after the password was rejected; 0 if it wasn't */
    bool has_logged_in, password_can_change;

    const char *stateful_set; /* NULL if any server will do */
    struct client_login login;
    enum token_state token_state;
    uint32_t token_number;          /* incremented after each login attempt, to identify the current auth token */
    struct client_call *token_call; /* the Authenticate call in flight; other calls wait for it */
};

/* ---- lists ---- */

static struct call_list *deadline_list_of(struct client_call *call)
{
    return call->deadline == TIME_NS_NEVER ? &call->client->untimed : &call->client->timed;
}

/* Inserts the call into its list, which is sorted by deadline. Searches from the end: most calls have the same timeout,
   so a new call usually belongs there. */
static void insert_by_deadline(struct client_call *call)
{
    struct call_list *list = deadline_list_of(call);
    struct client_call *previous = TAILQ_LAST(list, call_list);
    while (previous != NULL && previous->deadline > call->deadline) previous = TAILQ_PREV(previous, call_list, in_all);
    if (previous != NULL) {
        TAILQ_INSERT_AFTER(list, previous, call, in_all);
    } else {
        TAILQ_INSERT_HEAD(list, call, in_all);
    }
}

/* ---- calls ---- */

static void client_free_call(struct client_call *call)
{
    if (call->method != NULL) mem_free((char *)call->path);
    buffer_free(&call->messages);
    buffer_free(&call->text);
    mem_free(call);
}

/* Stops all callbacks for the call. If it has a stream, the call is freed when that stream closes. */
void client_cancel(struct client_call *call)
{
    TAILQ_REMOVE(deadline_list_of(call), call, in_all);
    call->handler = NULL;
    if (call->http2 == NULL) {
        TAILQ_REMOVE(&call->client->waiting, call, in_waiting);
        client_free_call(call);
    } else {
        http2_client_cancel(call->http2);
        call->client->due = true;
    }
}

void client_pause_call(struct client_call *call, bool paused)
{
    CHECK(call->responded);
    http2_client_pause(call->http2, paused);
    call->client->due = true;
}

bool client_outcome_is_oversized(const struct client_outcome *outcome)
{
    static const char grpc_go_text[] = "larger than max";
    struct bytes text = outcome->text;
    if (outcome->error != ERR_TOO_LARGE || text.size == 0) return false;
    return bytes_equal(text, bytes_of_string(HTTP2_CLIENT_OVERSIZED_TEXT)) ||
           memmem(text.data, text.size, grpc_go_text, sizeof grpc_go_text - 1) != NULL;
}

static void wait_for_connection(struct client_call *call)
{
    call->http2 = NULL;
    TAILQ_INSERT_TAIL(&call->client->waiting, call, in_waiting);
    call->client->due = true;
}

static void record_endpoint_failure(const struct endpoint_connection *connection, enum client_failure trouble)
{
    client_endpoints_record_failure(&connection->client->endpoints, connection->endpoint, trouble);
}

/* If an unsent call is waiting for a login that has failed so far, copies the login's error to the call, since that
   error explains the wait. */
static void inherit_login_error(struct client_call *call)
{
    const struct client_call *login = call->client->token_call;
    if (login == NULL || call->method != NULL || call->http2 != NULL || call->error != ERR_NETWORK ||
        login->error == ERR_NETWORK)
        return;
    call->error = login->error;
    call->status = login->status;
    call->last_endpoint = login->last_endpoint;
    buffer_append(&call->text, login->text.data, login->text.size);
}

/* Returns true if the connection's silence is the best explanation for a timeout. An attempt that has only just begun
   says less about its endpoint than the failure of the previous attempt. */
static bool is_silence_significant(const struct endpoint_connection *connection)
{
    const struct client *client = connection->client;
    return client->endpoints.last_failures[connection->endpoint] == CLIENT_UNTRIED ||
           loop_now(client->loop) - connection->last_received_at >= CLIENT_CONNECT_TIMEOUT;
}

/* Records why a dialing connection has no preface so far. */
static void record_silence(const struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    if (connection->connected) {
        record_endpoint_failure(connection, CLIENT_SILENT);
        return;
    }
    struct net_lookup dial = net_lookup(client->net, connection->stream);
    client_endpoints_record_dial(&client->endpoints, connection->endpoint, &dial, client->net);
}

static void time_out_call(struct client_call *call)
{
    struct client *client = call->client;
    inherit_login_error(call);
    const struct endpoint_connection *dialing;
    LIST_FOREACH (dialing, &client->dialing, in_list) {
        if (is_silence_significant(dialing)) record_silence(dialing);
    }
    if (call->http2 == NULL && call->error == ERR_NETWORK) {
        buffer_clear(&call->text);
        client_endpoints_explain(&client->endpoints, &call->text);
        if (client->untrusted_until != 0) call->status = GRPC_UNAUTHENTICATED;
    }
    const struct client_handler *handler = call->handler;
    void *user = call->user;
    struct buffer text = call->text;
    struct client_outcome outcome = {
        .error = call->error,
        .status = call->status,
        .text = buffer_bytes(&text),
        .endpoint =
            call->last_endpoint != NULL ? call->last_endpoint : &client->endpoints.list[client->endpoints.current],
    };
    if (call->http2 != NULL) { /* a server might have received it */
        outcome.error = ERR_TIMEOUT;
        outcome.status = GRPC_DEADLINE_EXCEEDED;
        outcome.text = bytes_of_string("timed out waiting for a response");
    }
    call->text = (struct buffer){0};
    client_cancel(call);
    handler->closed(user, &outcome);
    buffer_free(&text);
}

/* Makes a waiting call time out in the next client_process, with its current error. */
static void expire_call_soon(struct client_call *call)
{
    TAILQ_REMOVE(deadline_list_of(call), call, in_all);
    call->deadline = loop_now(call->client->loop);
    insert_by_deadline(call);
}

static void time_out_calls(struct client *client)
{
    time_ns now = loop_now(client->loop);
    struct client_call *call;
    TAILQ_FOREACH (call, &client->waiting, in_waiting) {
        if (client->endpoints.failures >= call->failures_max) expire_call_soon(call);
    }
    while (!TAILQ_EMPTY(&client->timed) && TAILQ_FIRST(&client->timed)->deadline <= now)
        time_out_call(TAILQ_FIRST(&client->timed));
}

/* ---- authentication ---- */

static void reload_password(struct client *client)
{
    if (client->source == NULL || client->login.user == NULL) return;
    const char *password = client->source->password(client->source_user);
    client->password_can_change = password != NULL;
    if (password != NULL) client_login_set_password(&client->login, password);
}

/* Returns true if the grace period for rejected credentials, which ends at *until, has expired. If *until is 0, starts
   the period first. */
static bool grace_is_over(const struct client *client, time_ns *until)
{
    time_ns now = loop_now(client->loop);
    if (*until == 0) *until = now + CLIENT_CREDENTIALS_GRACE;
    return now >= *until;
}

static void client_token_message(void *user, struct bytes message)
{
    struct client *client = user;
    client_login_read_response(&client->login, message);
}

/* Sets the error of all waiting calls. They fail in the next client_process if `at_once`, otherwise at their
   deadlines. */
static void fail_waiting_calls(struct client *client, const struct client_outcome *outcome, bool at_once)
{
    struct client_call *call;
    TAILQ_FOREACH (call, &client->waiting, in_waiting) {
        if (at_once) expire_call_soon(call);
        /* An earlier attempt might have been executed, so keep reporting an unknown outcome. */
        if (call->in_doubt) continue;
        call->error = outcome->error;
        call->status = outcome->status;
        call->last_endpoint = outcome->endpoint;
        buffer_set(&call->text, outcome->text);
    }
}

static void client_token_closed(void *user, const struct client_outcome *outcome)
{
    struct client *client = user;
    bool is_off = outcome->error == ERR_AUTH_DISABLED || outcome->status == GRPC_UNIMPLEMENTED;
    client->token_call = NULL;
    client->token_number++;
    client->due = true;
    if (is_off) buffer_clear(&client->login.token);
    if (outcome->error == ERR_OK || is_off) {
        client->token_state = TOKEN_VALID;
        client->has_logged_in = true;
        client->login_until = 0;
        return;
    }

    /* Keep retrying if the password might have been rejected because it is being rotated. During a rotation, the
       cluster and the credential source briefly have different passwords. */
    bool may_be_rotating = outcome->error == ERR_BAD_PASSWORD && client->has_logged_in && client->password_can_change &&
                           !grace_is_over(client, &client->login_until);
    if (may_be_rotating) client->resume_at = loop_now(client->loop) + LOGIN_PAUSE;
    client->token_state = TOKEN_NEEDED;
    fail_waiting_calls(client, outcome, !may_be_rotating);
}

static void request_auth_token(struct client *client)
{
    static const struct client_handler handler = {.message = client_token_message, .closed = client_token_closed};
    struct client_request request = {
        .path = client_method_row(ETCD_AUTHENTICATE)->path,
        .handler = &handler,
        .user = client,
        .timeout = TIME_NS_NEVER, /* the waiting calls have their own timeouts */
        .idempotent = true,
        .has_leader = true,
    };
    reload_password(client);
    client->token_state = TOKEN_REQUESTED;
    client->token_call = client_open(client, &request);
    client_send(client->token_call, buffer_bytes(&client->login.request));
    client_end(client->token_call);
}

/* Returns true if a rejected call might succeed with a new auth token, and schedules the renewal. */
static bool needs_new_token(struct client_call *call, struct bytes text)
{
    struct client *client = call->client;
    if (client->login.user == NULL || call->new_tokens == NEW_TOKENS_MAX || !client_needs_auth_token(text))
        return false;
    call->new_tokens++;
    /* Renew the token only if this call used the current one. Otherwise another call has already renewed it. */
    if (call->token_number == client->token_number) client_renew_auth_token(client);
    return true;
}

/* ---- endpoints ---- */

/* Stops using the current connection for new calls. */
static void drain_current_connection(struct client *client)
{
    LIST_INSERT_HEAD(&client->draining, client->current, in_list);
    client->current = NULL;
}

/* Fails over to the next endpoint. If every endpoint has now failed in turn, delays the next attempt. */
static void fail_endpoint(struct client *client)
{
    if (client_endpoints_count_failure(&client->endpoints)) {
        client->resume_at = loop_now(client->loop) + client_endpoints_backoff(&client->endpoints);
        client->stays_until = loop_now(client->loop) + CLIENT_STAY_TIME;
        if (!client_endpoints_are_mostly_untrusted(&client->endpoints)) {
            client->untrusted_until = 0;
        } else if (grace_is_over(client, &client->untrusted_until) ||
                   client_endpoints_never_trusted(&client->endpoints)) {
            const struct client_outcome outcome = {.error = ERR_NETWORK, .status = GRPC_UNAUTHENTICATED};
            fail_waiting_calls(client, &outcome, true);
        }
    }
    if (!LIST_EMPTY(&client->dialing)) {
        client->next_dial_at = loop_now(client->loop); /* dial_next_endpoint moves on */
        return;
    }
    client_endpoints_next(&client->endpoints);
    if (client->current != NULL && client->current->endpoint != client->endpoints.current)
        drain_current_connection(client);
}

/* Closes a connection. Its calls are retried on another connection, or fail. If it was the current connection and
   wasn't idle, the client also fails over to the next endpoint. */
static void client_close_connection(struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    bool was_idle = TAILQ_EMPTY(&client->waiting) && http2_stream_count(connection->http2) == 0;
    bool was_current = client->current == connection;
    if (was_current) {
        client->current = NULL;
    } else {
        LIST_REMOVE(connection, in_list);
    }
    if (was_current && !was_idle) fail_endpoint(client);
    client->due = true;

    /* A reset keeps requests that have failed from being sent later. But proxies log it as an error. */
    if (connection->stream != NULL && connection->got_preface && was_idle) {
        net_close(client->net, connection->stream);
    } else if (connection->stream != NULL) {
        net_abort(client->net, connection->stream);
    }
    connection->stream = NULL;
    http2_client_free(connection->http2);
    mem_free(connection);
}

/* Closes a connection that has failed. If it was dialing, its endpoint has failed, too. */
static void client_fail_connection(struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    bool was_dialing = !connection->got_preface;
    client_close_connection(connection);
    if (was_dialing) fail_endpoint(client);
}

/* Makes the connection, whose preface has arrived, the current one, and closes those that have lost the race. */
static void client_adopt_connection(struct endpoint_connection *winner)
{
    struct client *client = winner->client;
    LIST_REMOVE(winner, in_list);
    while (!LIST_EMPTY(&client->dialing)) {
        struct endpoint_connection *loser = LIST_FIRST(&client->dialing);
        if (loser->last_received_at < winner->last_received_at) record_silence(loser);
        client_close_connection(loser);
    }

    record_endpoint_failure(winner, CLIENT_UNTRIED);
    winner->got_preface = client->endpoints.responded = true;
    client->current = winner;
    client->endpoints.current = winner->endpoint;
    client->connect_timeout_count = 0;
}

/* ---- the server's identity ---- */

/* `version` is the response to GET /version. */
static bool is_pod_of(const char *stateful_set, const json_t *version)
{
    char *pod = mem_format("%s/%s", json_get_text(version, "namespace"), json_get_text(version, "pod"));
    char *ordinal = strrchr(pod, '-');
    if (ordinal != NULL) *ordinal = '\0';
    bool matches = strcmp(pod, stateful_set) == 0;
    mem_free(pod);
    return matches;
}

/* Sends GET /version, once, on a stream that has no call. It carries no credentials. */
static void request_identity(struct endpoint_connection *connection)
{
    if (connection->identity != IDENTITY_UNKNOWN) return;
    const struct bytes none = {0};
    http2_client_request(connection->http2, "GET", bytes_of_string("/version"), NULL, 0, none, NULL);
    connection->identity = IDENTITY_REQUESTED;
}

/* Returns true if the connection may carry calls. Otherwise asks the server who it is. */
static bool check_identity(struct endpoint_connection *connection)
{
    if (connection->client->stateful_set == NULL || connection->identity == IDENTITY_EXPECTED) return true;
    request_identity(connection);
    return false;
}

static void receive_identity(struct endpoint_connection *connection, const struct http2_client_outcome *response)
{
    struct client *client = connection->client;
    if (client->stateful_set == NULL) return; /* the request has only woken the server */
    struct arena arena = {0};
    bool is_expected =
        response->http_status == 200 && is_pod_of(client->stateful_set, json_parse(response->text, &arena, NULL));
    arena_free(&arena);

    connection->identity = is_expected ? IDENTITY_EXPECTED : IDENTITY_WRONG;
    if (!is_expected && response->http_status != 0) record_endpoint_failure(connection, CLIENT_OTHER_CLUSTER);
    client->due = true;
}

/* ---- callbacks of the connection ---- */

static void client_call_message(void *user, struct http2_stream *http2_call, struct bytes message)
{
    (void)user;
    struct client_call *call = http2_stream_user(http2_call);
    if (call == NULL || call->handler == NULL) return;
    call->responded = true;
    call->client->endpoints.failures = 0;
    buffer_free(&call->messages);
    call->handler->message(call->user, message);
}

/* Records the result of this attempt, to be reported if the call times out before it is retried. If an earlier
   attempt's outcome is unknown, keeps that result instead, since the server might have executed the call. */
static void record_attempt(struct client_call *call, enum error error, enum grpc_status status, struct bytes text)
{
    if (call->in_doubt) return;
    /* don't replace another member's error with a witness's, which is less informative */
    if (error == ERR_WITNESS && call->error != ERR_NETWORK) return;
    call->error = error;
    call->status = status;
    buffer_set(&call->text, text);
}

/* Returns the outcome of one attempt of a call. For a REST request, `message` receives the error message. */
static struct client_outcome attempt_outcome(const struct endpoint_connection *connection,
                                             const struct http2_client_outcome *http2, struct buffer *message)
{
    struct client_outcome outcome = {
        .status = http2->status,
        .text = http2->text,
        .endpoint = &connection->client->endpoints.list[connection->endpoint],
    };
    if (http2->unprocessed) {
        outcome.error = ERR_NETWORK;
    } else if (http2->http_status == 0) {
        outcome.error = client_call_error(http2->status, http2->text);
    } else if (http2->http_status == 431) { /* such a response has no body */
        outcome.error = ERR_HEADERS_TOO_LARGE;
        outcome.text = bytes_of_string("the URL and the other headers exceed the limit of 65536 bytes");
    } else {
        if (http2->http_status != 200) outcome.error = client_rest_error(http2->text, message);
        outcome.text = buffer_bytes(message);
    }
    return outcome;
}

static void client_call_closed(void *user, struct http2_stream *http2_call, const struct http2_client_outcome *http2)
{
    struct endpoint_connection *connection = user;
    struct client *client = connection->client;
    struct client_call *call = http2_stream_user(http2_call);
    if (call == NULL) {
        receive_identity(connection, http2);
        return;
    }
    if (http2->http_status == 200) client_call_message(user, http2_call, http2->text);
    if (call->handler == NULL) {
        client_free_call(call);
        return;
    }
    struct buffer message = {0};
    struct client_outcome outcome = attempt_outcome(connection, http2, &message);
    bool again = error_may_retry(outcome.error) || (call->idempotent && outcome.status == GRPC_UNAVAILABLE);
    /* A witness serves no clients, so don't retry if it is the only endpoint. */
    if (outcome.error == ERR_WITNESS && client->endpoints.count == 1) again = false;
    bool new_token = !call->responded && needs_new_token(call, outcome.text);
    if ((again || new_token) && !call->responded) {
        if (new_token) {
            record_attempt(call, ERR_TIMEOUT, GRPC_DEADLINE_EXCEEDED,
                           bytes_of_string("timed out waiting for the login response"));
        } else {
            record_attempt(call, outcome.error, outcome.status, outcome.text);
            call->in_doubt |= !error_may_retry(outcome.error);
        }
        wait_for_connection(call);
        if (client->current == connection && !new_token) fail_endpoint(client);
        buffer_free(&message);
        return;
    }
    if (http2->responded) client->endpoints.failures = 0;
    TAILQ_REMOVE(deadline_list_of(call), call, in_all);
    call->handler->closed(call->user, &outcome);
    client_free_call(call);
    buffer_free(&message);
}

static const struct http2_client_handler http2_handler = {
    .message = client_call_message,
    .closed = client_call_closed,
};

static void client_stream_received(void *user, struct bytes bytes)
{
    struct endpoint_connection *connection = user;
    /* Detect other protocols: an HTTP/2 server begins with a SETTINGS frame, whose type is 4 (RFC 9113 §3.4, §4.1). */
    enum { TYPE_OFFSET = 3, TYPE_SETTINGS = 4 };
    if (!connection->got_preface && connection->early_bytes + bytes.size <= TYPE_OFFSET) {
        connection->early_bytes += bytes.size;
        http2_feed(connection->http2, bytes, UINT64_MAX, 0);
        return;
    }
    if (!connection->got_preface && bytes.data[TYPE_OFFSET - connection->early_bytes] != TYPE_SETTINGS) {
        record_endpoint_failure(connection, client_failure_of_bytes(bytes));
        client_fail_connection(connection);
        return;
    }

    if (!connection->got_preface) client_adopt_connection(connection);
    connection->client->untrusted_until = 0;
    connection->last_received_at = loop_now(connection->client->loop);
    connection->pinged_at = 0;
    http2_feed(connection->http2, bytes, UINT64_MAX, 0);
}

static void client_stream_closed(void *user, enum net_close_reason reason)
{
    struct endpoint_connection *connection = user;
    struct client *client = connection->client;
    if (!connection->connected) {
        struct net_lookup dial = net_lookup(client->net, connection->stream);
        dial.failure = reason;
        client_endpoints_record_dial(&client->endpoints, connection->endpoint, &dial, client->net);
    } else if (!connection->got_preface) {
        client_endpoints_record_close(&client->endpoints, connection->endpoint, reason, client->net);
    }
    connection->stream = NULL;
    client_fail_connection(connection);
}

/* Only notes that the connection is established. client_process sends the waiting calls at the end of the loop
   iteration. */
static void client_stream_connected(void *user)
{
    struct endpoint_connection *connection = user;
    connection->connected = true;
}

static void client_stream_drained(void *user)
{
    (void)user;
}

static const struct net_stream_handler stream_handler = {
    .connected = client_stream_connected,
    .received = client_stream_received,
    .drained = client_stream_drained,
    .closed = client_stream_closed,
};

/* ---- processing ---- */

/* Returns when the next endpoint is dialed, or TIME_NS_NEVER. A round dials each endpoint once. Otherwise one that
   fails quickly would use up the round before a slow one could respond. */
static time_ns next_dial_time(const struct client *client)
{
    if (client->current != NULL || TAILQ_EMPTY(&client->waiting)) return TIME_NS_NEVER;
    if (LIST_EMPTY(&client->dialing)) return client->resume_at;

    uint32_t dialing_count = 0;
    const struct endpoint_connection *connection;
    LIST_FOREACH (connection, &client->dialing, in_list) dialing_count++;
    if (dialing_count >= client_endpoints_left_in_round(&client->endpoints)) return TIME_NS_NEVER;
    return MAX(client->next_dial_at, client->resume_at);
}

static void dial_next_endpoint(struct client *client)
{
    if (!LIST_EMPTY(&client->dialing)) client_endpoints_next(&client->endpoints);
    client->next_dial_at = loop_now(client->loop) + CLIENT_DIAL_DELAY;

    const struct client_endpoint *endpoint = &client->endpoints.list[client->endpoints.current];
    char authority[CLIENT_ENDPOINT_TEXT_BYTES];
    client_endpoint_authority(endpoint, authority);
    struct endpoint_connection *connection = mem_alloc_zero(sizeof *connection);
    connection->client = client;
    connection->endpoint = client->endpoints.current;
    connection->last_received_at = loop_now(client->loop);
    connection->http2 =
        http2_client_new(authority, client->net->secured, CLIENT_MESSAGE_BYTES_MAX, &http2_handler, connection);
    LIST_INSERT_HEAD(&client->dialing, connection, in_list);
    client->connection_number++;
    if (client->source != NULL) client->source->before_connect(client->source_user);
    connection->stream = net_connect(client->net, endpoint->host, endpoint->port, &stream_handler, connection);
}

static void send_call(struct client_call *call, struct endpoint_connection *connection)
{
    struct client *client = call->client;
    struct reader messages = reader_of(buffer_bytes(&call->messages));
    TAILQ_REMOVE(&client->waiting, call, in_waiting);
    call->last_endpoint = &client->endpoints.list[connection->endpoint];
    struct http2_field metadata[3];
    size_t count = 0;
    if (call->method != NULL) {
        struct bytes body = {0};
        reload_password(client);
        struct bytes authorization = buffer_bytes(&client->login.authorization);
        if (authorization.size > 0)
            metadata[count++] = (struct http2_field){bytes_of_string("authorization"), authorization, false};
        if (call->accept != NULL)
            metadata[count++] = (struct http2_field){bytes_of_string("accept"), bytes_of_string(call->accept), true};
        if (reader_left(&messages) > 0) body = reader_bytes(&messages, reader_u32(&messages));
        call->http2 = http2_client_request(connection->http2, call->method, bytes_of_string(call->path), metadata,
                                           count, body, call);
        return;
    }
    if (client->endpoints.count > 1 && loop_now(client->loop) >= client->stays_until) {
        metadata[count++] = (struct http2_field){bytes_of_string(GRPC_FAILOVER_HEADER), bytes_of_string("true"), true};
    }
    if (call->has_leader) {
        metadata[count++] = (struct http2_field){bytes_of_string("hasleader"), bytes_of_string("true"), true};
    }
    if (client->login.token.size > 0) {
        metadata[count++] = (struct http2_field){bytes_of_string("token"), buffer_bytes(&client->login.token), false};
    }
    time_ns timeout = call->deadline;
    if (timeout != TIME_NS_NEVER) timeout -= loop_now(client->loop);
    call->token_number = client->token_number;
    call->http2 = http2_client_open(connection->http2, bytes_of_string(call->path), timeout, metadata, count, call);
    http2_client_limit_messages(call->http2, call->response_bytes_max);
    while (reader_left(&messages) > 0) {
        uint32_t size = reader_u32(&messages);
        grpc_send(call->http2, reader_bytes(&messages, size));
    }
    if (call->ended) http2_finish(call->http2, NULL, 0);
}

/* A node that is still waiting for its peers sends its preface only after a REST request, so that gRPC clients move on.
   It does respond to many a GET, which is how `coracle status` learns why it waits. */
static void wake_dialed_servers(struct client *client)
{
    const struct client_call *call = TAILQ_FIRST(&client->waiting);
    while (call != NULL && (call->method == NULL || strcmp(call->method, "GET") != 0))
        call = TAILQ_NEXT(call, in_waiting);
    if (call == NULL) return;

    struct endpoint_connection *connection;
    LIST_FOREACH (connection, &client->dialing, in_list) {
        if (connection->connected) request_identity(connection);
    }
}

static bool may_send_call(const struct client_call *call)
{
    const struct client *client = call->client;
    return call->method != NULL || client->token_state == TOKEN_VALID || call == client->token_call;
}

static void send_waiting_calls(struct client *client)
{
    if (TAILQ_EMPTY(&client->waiting)) return;
    if (client->current != NULL && http2_client_is_draining(client->current->http2)) {
        drain_current_connection(client);
        fail_endpoint(client);
    }
    if (loop_now(client->loop) < client->resume_at) return;
    if (loop_now(client->loop) >= next_dial_time(client)) dial_next_endpoint(client);
    if (client->current == NULL) {
        wake_dialed_servers(client);
        return;
    }

    for (struct client_call *call = TAILQ_FIRST(&client->waiting), *next; call != NULL; call = next) {
        if (call->method == NULL && client->token_state == TOKEN_NEEDED) request_auth_token(client);
        next = TAILQ_NEXT(call, in_waiting);
        if (may_send_call(call) && check_identity(client->current)) send_call(call, client->current);
    }
}

static void flush_client_connection(struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    for (bool more = true; more && net_queued_bytes(client->net, connection->stream) < OUT_BYTES_MAX;) {
        buffer_clear(&client->out);
        more = http2_out(connection->http2, &client->out, OUT_BYTES_MAX, 0);
        struct bytes bytes = buffer_bytes(&client->out);
        if (bytes.size == 0) return;
        net_write(client->net, connection->stream, &bytes, 1);
    }
}

static time_ns connect_timeout(const struct client *client)
{
    uint32_t round_count = client->connect_timeout_count / client->endpoints.count;
    time_ns timeout = CLIENT_CONNECT_TIMEOUT << MIN(round_count, CLIENT_CONNECT_DOUBLINGS_MAX);
    /* With no other endpoint to try, wait longer. But still time out: the server might have lost power since it accepted
       the connection. */
    return client->endpoints.count > 1 ? timeout : MAX(timeout, CLIENT_KEEPALIVE_TIME + CLIENT_KEEPALIVE_TIMEOUT);
}

/* Returns the time of the connection's next connect timeout, keep-alive ping or ping timeout. */
static time_ns connection_deadline(const struct endpoint_connection *connection)
{
    const struct client *client = connection->client;
    if (client->paused) return TIME_NS_NEVER;
    if (!connection->got_preface) return connection->last_received_at + connect_timeout(client);
    if (http2_stream_count(connection->http2) == 0) return TIME_NS_NEVER;
    if (connection->pinged_at != 0) return connection->pinged_at + CLIENT_KEEPALIVE_TIMEOUT;
    return connection->last_received_at + CLIENT_KEEPALIVE_TIME;
}

/* Flushes pending output, and pings a silent server. Returns false if the connection must be closed. */
static bool service_connection(struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    flush_client_connection(connection);
    bool draining =
        connection->got_preface && connection != client->current && http2_stream_count(connection->http2) == 0;
    if (draining || connection->identity == IDENTITY_WRONG || http2_client_done(connection->http2)) return false;
    time_ns now = loop_now(client->loop);
    if (now < connection_deadline(connection)) return true;
    if (!connection->got_preface) {
        record_silence(connection);
        client->connect_timeout_count++;
    }
    if (!connection->got_preface || connection->pinged_at != 0) return false;
    connection->pinged_at = now;
    http2_client_ping(connection->http2);
    flush_client_connection(connection);
    return true;
}

static void service_connections(struct connection_list *list)
{
    for (struct endpoint_connection *connection = LIST_FIRST(list), *next; connection != NULL; connection = next) {
        next = LIST_NEXT(connection, in_list);
        if (!service_connection(connection)) client_fail_connection(connection);
    }
}

static time_ns earliest_deadline(const struct connection_list *list)
{
    time_ns deadline = TIME_NS_NEVER;
    const struct endpoint_connection *connection;
    LIST_FOREACH (connection, list, in_list) deadline = MIN(deadline, connection_deadline(connection));
    return deadline;
}

time_ns client_process(struct client *client)
{
    do {
        client->due = false;
        time_out_calls(client);
        send_waiting_calls(client);
        if (client->current != NULL && !service_connection(client->current)) client_close_connection(client->current);
        service_connections(&client->dialing);
        service_connections(&client->draining);
    } while (client->due);

    time_ns deadline = !TAILQ_EMPTY(&client->timed) ? TAILQ_FIRST(&client->timed)->deadline : TIME_NS_NEVER;
    if (!TAILQ_EMPTY(&client->waiting) && loop_now(client->loop) < client->resume_at) {
        deadline = MIN(deadline, client->resume_at);
    }
    if (client->current != NULL) deadline = MIN(deadline, connection_deadline(client->current));
    deadline = MIN(deadline, next_dial_time(client));
    deadline = MIN(deadline, earliest_deadline(&client->dialing));
    return MIN(deadline, earliest_deadline(&client->draining));
}

/* ---- the public interface ---- */

struct client *client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                          uint32_t endpoint_count, uint32_t first)
{
    struct client *client = mem_alloc_zero(sizeof *client);
    TAILQ_INIT(&client->timed);
    TAILQ_INIT(&client->untimed);
    TAILQ_INIT(&client->waiting);
    client->net = net;
    client->loop = loop;
    client->endpoints = client_endpoints_of(endpoints, endpoint_count, first);
    return client;
}

void client_free(struct client *client)
{
    if (client == NULL) return;
    while (!TAILQ_EMPTY(&client->timed)) client_cancel(TAILQ_FIRST(&client->timed));
    while (!TAILQ_EMPTY(&client->untimed)) client_cancel(TAILQ_FIRST(&client->untimed));
    if (client->current != NULL) client_close_connection(client->current);
    while (!LIST_EMPTY(&client->dialing)) client_close_connection(LIST_FIRST(&client->dialing));
    while (!LIST_EMPTY(&client->draining)) client_close_connection(LIST_FIRST(&client->draining));
    buffer_free(&client->out);
    client_login_free(&client->login);
    mem_free(client);
}

void client_set_user(struct client *client, const char *name, const char *password)
{
    client_login_set_user(&client->login, name, password);
    client->token_state = TOKEN_NEEDED;
}

void client_expect_stateful_set(struct client *client, const char *name)
{
    client->stateful_set = name;
}

void client_set_credential_source(struct client *client, const struct client_credential_source *source, void *user)
{
    client->source = source;
    client->source_user = user;
}

void client_set_auth_token(struct client *client, const char *token)
{
    client_login_set_token(&client->login, token);
    client->token_state = TOKEN_VALID;
}

struct bytes client_auth_token(const struct client *client)
{
    return buffer_bytes(&client->login.token);
}

void client_renew_auth_token(struct client *client)
{
    if (client->login.user != NULL && client->token_state == TOKEN_VALID) client->token_state = TOKEN_NEEDED;
    client->due = true;
}

uint64_t client_connection_number(const struct client *client)
{
    return client->connection_number;
}

void client_next_endpoint(struct client *client)
{
    if (LIST_EMPTY(&client->dialing)) fail_endpoint(client); /* otherwise it is failing over already */
    client->due = true;
}

static void apply_pause(struct endpoint_connection *connection)
{
    struct client *client = connection->client;
    if (connection->stream != NULL) net_pause(client->net, connection->stream, client->paused);
    connection->last_received_at = loop_now(client->loop);
    connection->pinged_at = 0;
}

void client_pause(struct client *client, bool paused)
{
    client->paused = paused;
    if (client->current != NULL) apply_pause(client->current);
    struct endpoint_connection *connection;
    LIST_FOREACH (connection, &client->dialing, in_list) apply_pause(connection);
    LIST_FOREACH (connection, &client->draining, in_list) apply_pause(connection);
}

struct client_call *client_open(struct client *client, const struct client_request *request)
{
    CHECK(request->timeout > 0);
    time_ns now = loop_now(client->loop);
    struct client_call *call = mem_alloc_zero(sizeof *call);
    *call = (struct client_call){
        .client = client,
        .handler = request->handler,
        .user = request->user,
        .method = request->method,
        .accept = request->accept,
        .path = request->method != NULL ? mem_copy_string(request->path) : request->path,
        .failures_max = request->once ? client->endpoints.failures + client->endpoints.count : UINT32_MAX,
        .deadline = request->timeout < TIME_NS_NEVER - now ? now + request->timeout : TIME_NS_NEVER,
        .response_bytes_max = request->response_bytes_max,
        .idempotent = request->idempotent,
        .has_leader = request->has_leader,
        .error = ERR_NETWORK,
        .status = GRPC_UNAVAILABLE,
    };
    insert_by_deadline(call);
    wait_for_connection(call);
    return call;
}

void client_send(struct client_call *call, struct bytes message)
{
    CHECK(!call->ended && message.size <= UINT32_MAX);
    if (!call->responded) {
        buffer_append_u32(&call->messages, (uint32_t)message.size);
        buffer_append(&call->messages, message.data, message.size);
    }
    if (call->http2 != NULL) grpc_send(call->http2, message);
    call->client->due = true;
}

void client_end(struct client_call *call)
{
    call->ended = true;
    if (call->http2 != NULL) http2_finish(call->http2, NULL, 0);
    call->client->due = true;
}
