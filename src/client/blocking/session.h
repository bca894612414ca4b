/*
 * session.h - the blocking client that CLI commands and services such as the archiver share. It runs client/client.h on
 * the real event loop and network.
 *
 * While a request waits for its response, streams and background work keep running. All requests except the REST ones
 * also work with etcd. A response that violates the rules of response_check.h fails its request or stream with
 * ERR_INTERNAL.
 *
 * Credentials can be rotated while a session is open. Changed certificate, key and CA files are reloaded before each
 * connection, and the password file is reread for each login. If the files are incomplete or don't match, the old
 * credentials stay in use. Sessions share no state, so each one may run on its own thread.
 */
#ifndef CORACLE_CLIENT_BLOCKING_SESSION_H
#define CORACLE_CLIENT_BLOCKING_SESSION_H

#include "client/blocking/rejection.h"
#include "client/client.h"
#include "client/endpoints.h"
#include "client/methods.h"
#include "codec/json.h"
#include "os/loop.h"
#include "os/net/tls_settings.h"

/*
 * Connection settings and credentials. All pointers are borrowed.
 */

#define SESSION_PASSWORD_FILE_BYTES_MAX 4096u

struct session_options {
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count; /* at least 1 */
    struct client_credentials credentials;
    bool uses_tls;
    struct os_tls_settings tls;
    uint64_t timeout_ms;
    const void *context; /* opaque to the session; see session_options_of */
};

/* The maximum bytes of unread messages that a stream buffers before it applies backpressure to the server. */
#define SESSION_STREAM_BYTES_MAX (8u * 1024 * 1024)

/* The assumed write throughput of a cluster with slow disks. A request's timeout is --timeout plus its size divided by
   this rate. */
#define SESSION_BYTES_PER_S (4 * 1024 * 1024)

#define SESSION_EXPLANATION_BYTES 2048u
#define SESSION_UNREACHABLE_TEXT "no node could be reached"

/* A long-running command, such as the archiver, exits once it has had only permanent errors
   (session_error_is_permanent) for this long. It doesn't exit at once, because such errors also occur briefly while
   credentials are being rotated. */
#define SESSION_PERMANENT_ERROR_GRACE CLIENT_CREDENTIALS_GRACE

struct session;

/*
 * Creates a session without connecting. Copies `options`, but borrows the file names in them. Returns NULL, with the
 * reason in `text`, if a certificate or key can't be loaded. With `signals`, SIGINT, SIGTERM and SIGHUP don't terminate
 * the process. They only interrupt the session's blocking functions, so that the caller can shut down cleanly.
 */
struct session *session_new(const struct session_options *options, bool signals, char text[static ERROR_TEXT_BYTES]);
const struct session_options *session_options_of(const struct session *session);
void session_free(struct session *session);
struct os_loop *session_loop(struct session *session);
/* Creates an additional client with the session's network and credentials. The caller must call client_process on it
   from a session_background_work callback, and free it before the session. */
struct client *session_connect(struct session *session, const struct client_endpoint *endpoints,
                               uint32_t endpoint_count);

/* A callback that runs while the session blocks. It is called at the end of each loop iteration, and returns the latest
   time at which it must be called again. Pass NULL to session_set_background_work to remove it. */
typedef time_ns session_background_work(void *user);
void session_set_background_work(struct session *session, session_background_work *background_work, void *user);

/*
 * Sends the request, and waits for the response. Returns a struct of the method's response type, which is valid until
 * the session's next request. Returns NULL if the request failed or a signal arrived. A `timeout` of 0 selects the
 * session's timeout, extended for large requests. TIME_NS_NEVER means no limit.
 */
void *session_call(struct session *session, enum client_method method, const ProtobufCMessage *request,
                   time_ns timeout);
/* Like session_call, but appends encoded protobuf `fields` to the request, for extensions to etcd's API. */
void *session_call_extended(struct session *session, enum client_method method, const ProtobufCMessage *request,
                            struct bytes fields, time_ns timeout);
/* Like session_call, but fails with ERR_TOO_LARGE instead of reading a response above `response_bytes_max`, unless that
   is 0. */
void *session_call_limited(struct session *session, enum client_method method, const ProtobufCMessage *request,
                           size_t response_bytes_max);
/*
 * Sends a REST request, trying each endpoint at most once. `path` is percent-encoded, and `body` is JSON or "". Returns
 * the response body, which is valid until the next request, or NULL if the request failed.
 */
const char *session_call_rest(struct session *session, const char *method, const char *path, const char *body);
/* Like session_call_rest, for a GET that asks for `media_type` (a static string). The server may ignore that. The body
   is followed by a NUL, and its data is NULL if the request failed. The caller must validate it. */
struct bytes session_get_accepting(struct session *session, const char *path, const char *media_type);
/* Records as the session's last error that the caller can't decode the body of a response. */
void session_record_undecodable(struct session *session);
/* Like session_call_rest, but parses the body with response_parse_json, in `arena`. Returns NULL if the request failed,
   or if the body isn't a JSON object with a member named `required`. */
const json_t *session_call_json(struct session *session, const char *method, const char *path, const char *body,
                                const char *required, struct arena *arena);
/* Returns the session's default timeout. */
time_ns session_timeout(const struct session *session);

/* Returns true if the cluster serves a linearizable read; otherwise session_error has the reason. Check this before
   opening a stream, because a stream has no timeout and would wait silently for an unavailable cluster. */
bool session_can_serve(struct session *session);
/* Like session_can_serve, but a serializable read is enough, which needs no quorum. */
bool session_can_serve_stale(struct session *session);

/* Makes the request in progress fail with `error`. */
void session_abort_call(struct session *session, enum error error);
/* Sends later requests to the next endpoint. */
void session_use_next_node(struct session *session);

/* Returns a number that identifies the current connection; see client_connection_number. */
uint64_t session_connection_number(const struct session *session);
/* Returns the endpoint that responded last, or was tried last. */
const char *session_endpoint(const struct session *session);
/* Returns the error of the last request, or of the last stream that closed; ERR_OK if it succeeded. */
enum error session_error(const struct session *session);
/* Returns the server's own message for the last error. If no server responded, returns the failure of each endpoint. */
const char *session_error_text(const struct session *session);
/* Returns true if the last request failed because a TLS certificate was rejected: either the client's by the servers,
   or the servers' by the client. */
bool session_is_untrusted(const struct session *session);
/* Returns true for an error that a retry can't fix: a wrong password or auth token, a missing permission, or a rejected
   or untrusted certificate. The arguments come from a struct client_outcome. */
bool session_error_is_permanent(enum error error, enum grpc_status status);
/* Applies session_error_is_permanent to the error of the last request or stream. */
bool session_failed_permanently(const struct session *session);
/* Formats a user-facing message for the last error. If `what` isn't NULL, it is a prefix that names the failed
   operation. Returns `out`. */
const char *session_explain_error(const struct session *session, const char *what,
                                  char out[static SESSION_EXPLANATION_BYTES]);
/* Returns the command that helps after the last error. It is valid until the session's next request. */
const struct suggestion *session_suggestion(const struct session *session);

/* Returns the session's current auth token, which is empty if there is none. It is valid until the session's next
   request. */
struct bytes session_token(const struct session *session);
/* Call this when a stream's message reports that the server has canceled the stream. Records the cancel reason `text`
   as the session's last error. Returns true if the reason is that a new auth token is needed. The session's next
   request then fetches a token, and the caller may reopen the stream once. */
bool session_record_cancellation(struct session *session, enum client_method method, const ProtobufCMessage *request,
                                 const char *text);

/* A streaming RPC, whose messages are read one at a time. */
struct session_stream;
struct session_stream *session_stream_open(struct session *session, enum client_method method,
                                           const ProtobufCMessage *request);
/* Like session_call, but doesn't wait. The response is the stream's only message. */
struct session_stream *session_call_begin(struct session *session, enum client_method method,
                                          const ProtobufCMessage *request, time_ns timeout);
void session_stream_send(struct session_stream *stream, const ProtobufCMessage *request);
/* Waits for the stream's next message, which is valid until another message is read. Returns NULL if a signal arrived
   or the stream has ended; session_error then has the reason. */
void *session_stream_next(struct session_stream *stream);
/* Like session_stream_next, but fails the stream with ERR_TIMEOUT if no message arrives within the session's
   timeout. */
void *session_stream_next_with_timeout(struct session_stream *stream);
/* Returns the next message without waiting, or NULL if none is buffered or the stream has ended. If it has ended,
   session_error then has the reason, even if other requests have completed since. */
void *session_stream_poll(struct session_stream *stream);
bool session_stream_ended(const struct session_stream *stream);
/* Returns true if the stream has ended, and a new one can resume it: a node or the network has failed, or the auth
   token has become invalid and the session has a password. */
bool session_stream_is_resumable(const struct session_stream *stream);
void session_stream_free(struct session_stream *stream);

/* Runs the event loop until session_wake is called, a stream message or a signal arrives, or `until` is reached.
   Spurious wakeups are possible, so the caller must check its condition in a loop. */
void session_wait(struct session *session, time_ns until);
void session_wake(struct session *session);
/* Returns the number of the first signal that arrived, or 0. After a signal, the session's blocking functions return
   immediately until session_clear_signal is called. */
int session_signal(const struct session *session);
/* Like session_signal, but also clears that one signal. Later ones stay pending. */
int session_take_signal(struct session *session);
/* Clears all pending signals. */
void session_clear_signal(struct session *session);
time_ns session_now(struct session *session);

#endif
