/*
 * session.h - the blocking client that commands and services share. Calls wait for their response, while streams and
 * the caller's other work go on. The session is client/client.h with the real event loop and network. Its calls work with a real etcd
 * too, except for session_call_rest. A response that breaks the rules of response_check.h fails its call or ends its
 * stream, with ERR_INTERNAL.
 *
 * Credentials can be rotated while a session runs. Certificate, key and CA files that have changed are reloaded before
 * each connection, and the password file is read again for each login. Files that are incomplete or don't match leave the
 * old credentials in use. Sessions share no state, so each one may live on its own thread.
 */
#ifndef CORACLE_SESSION_SESSION_H
#define CORACLE_SESSION_SESSION_H

#include "client/client.h"
#include "client/methods.h"
#include "codec/json_parse.h"
#include "os/loop.h"
#include "session/session_options.h"

/* The most bytes of a stream that wait to be taken. Beyond that, the server has to wait. */
#define SESSION_STREAM_BYTES_MAX (8u * 1024 * 1024)

/* The rate at which a cluster on slow disks takes a large request. A request gets more time than --timeout, according
   to its size. */
#define SESSION_BYTES_PER_S (4 * 1024 * 1024)

#define SESSION_EXPLANATION_BYTES 2048u
#define SESSION_UNREACHABLE_TEXT "no node could be reached"

/* A service exits non-zero after it has had permanent errors (session_error_is_permanent), and no success, for this long.
   The wait covers a rotation of credentials, which the cluster and the files can't make at the same instant. */
#define SESSION_PERMANENT_ERROR_GRACE CLIENT_CREDENTIALS_GRACE

struct session;

/*
 * Uses no network yet. Copies `options`; the file names in them stay borrowed. Returns NULL, with the reason in `text`,
 * if a certificate or key can't be loaded. With `signals`, SIGINT, SIGTERM and SIGHUP don't terminate the process: they
 * only interrupt the functions that wait here, so that the caller can shut down in order.
 */
struct session *session_new(const struct session_options *options, bool signals, char text[static ERROR_TEXT_BYTES]);
const struct session_options *session_options_of(const struct session *session);
void session_free(struct session *session);
struct os_loop *session_loop(struct session *session);
/* Returns a further client with the session's network and user. The caller frees it before the session, and calls
   client_turn as background work. */
struct client *session_connect(struct session *session, const struct client_endpoint *endpoints,
                               uint32_t endpoint_count);

/* Work that goes on while a function waits here. The session calls it at the end of each turn, and at the latest at the
   time that it returned last. NULL means no work. */
typedef time_ns session_background_work(void *user);
void session_set_background_work(struct session *session, session_background_work *background_work, void *user);

/*
 * Sends the request and waits. The answer, a struct of the method's answer type, is valid until the next session_call.
 * Returns NULL if the request failed, or if a signal came. `timeout` 0 means that of the options, and more for a large
 * request. TIME_NS_NEVER means no limit.
 */
void *session_call(struct session *session, enum client_method method, const ProtobufCMessage *request,
                   time_ns timeout);
/* Does the same with encoded fields after those of the request, which etcd's interface doesn't have. */
void *session_call_extended(struct session *session, enum client_method method, const ProtobufCMessage *request,
                            struct bytes fields, time_ns timeout);
/*
 * Sends a plain request, asking each endpoint once at most. `path` is percent-encoded, and `body` is JSON or "". Returns
 * the body of the answer, which is valid until the next request. Returns NULL if the request failed.
 */
const char *session_call_rest(struct session *session, const char *method, const char *path, const char *body);
/* Does the same, and returns the body as response_parse_json does, in `arena`. Returns NULL if the request failed, or if
   the body isn't a JSON object with a member named `required`. */
const json_t *session_call_json(struct session *session, const char *method, const char *path, const char *body,
                                const char *required, struct arena *arena);
/* Returns the timeout of the options. */
time_ns session_timeout(const struct session *session);

/* Returns true if the cluster can serve; otherwise session_error says why. Callers check this before they open a
   stream, which would wait for ever without a message. */
bool session_can_serve(struct session *session);

/* Ends the call that waits now, as a failed one. */
void session_abort_call(struct session *session, enum error error);
/* Sends the next requests to another node, since an answer of this one is missing. */
void session_use_next_node(struct session *session);

/* As client_connection_number. */
uint64_t session_connection_number(const struct session *session);
/* Returns the node that answered last, or was tried last. */
const char *session_endpoint(const struct session *session);
/* Returns why the last call failed, or why the last stream ended. Returns ERR_OK if it didn't. */
enum error session_error(const struct session *session);
/* Returns the server's text for that error, unchanged. If no server answered, returns what is wrong with each
   endpoint. */
const char *session_error_text(const struct session *session);
/* Returns true if that call failed because the endpoints don't accept the session's certificate, or show none that the
   session accepts. */
bool session_is_untrusted(const struct session *session);
/* Returns true for an error that retrying can't fix: a wrong password or token, a missing permission, a certificate that
   isn't accepted or isn't trusted. The arguments are those of a struct client_outcome. */
bool session_error_is_permanent(enum error error, enum grpc_status status);
/* Returns that for the last call or stream. */
bool session_failed_permanently(const struct session *session);
/* Writes a sentence about that error, for people. If `what` isn't NULL, it comes first, and names what couldn't be
   done. Returns `out`. */
const char *session_explain_error(const struct session *session, const char *what,
                                  char out[static SESSION_EXPLANATION_BYTES]);

/* Returns the session's token after the last answer, or an empty text if there is none. The text is valid until the
   next call. */
struct bytes session_token(const struct session *session);
/* Notes why the server ended a stream or a part of it, for session_explain_error. `text` is the reason in the stream's message.
   Returns true if the server wants another token: the next call will have one, and the stream may be opened once
   more. */
bool session_record_cancellation(struct session *session, enum client_method method, const ProtobufCMessage *request,
                                 const char *text);

/* A stream whose messages are taken one by one. */
struct session_stream;
struct session_stream *session_stream_open(struct session *session, enum client_method method,
                                           const ProtobufCMessage *request);
void session_stream_send(struct session_stream *stream, const ProtobufCMessage *request);
/* Waits for the next message, which is valid until the next call. Returns NULL if the stream ended (session_error says
   why) or a signal came. */
void *session_stream_next(struct session_stream *stream);
/* Does the same, but ends the stream with ERR_TIMEOUT if no message comes within the timeout of the options. */
void *session_stream_next_with_timeout(struct session_stream *stream);
/* Does the same without waiting. Returns NULL if there is no message, or if the stream ended. */
void *session_stream_poll(struct session_stream *stream);
bool session_stream_ended(const struct session_stream *stream);
/* Returns true if the stream ended because of a node or the network. Then another stream may continue where this one
   was. */
bool session_stream_is_resumable(const struct session_stream *stream);
void session_stream_free(struct session_stream *stream);

/* Waits until something calls session_wake, a message of a stream or a signal comes, or `until` is reached. The
   function may return without a reason, so the caller has to check its condition before and after. */
void session_wait(struct session *session, time_ns until);
void session_wake(struct session *session);
/* Returns the first signal that came, or 0. After a signal, no function waits until session_clear_signal is called. */
int session_signal(const struct session *session);
void session_clear_signal(struct session *session);
time_ns session_now(struct session *session);

#endif
