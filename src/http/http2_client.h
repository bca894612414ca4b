/*
 * http2_client.h - the client's side of one HTTP/2 connection, for gRPC calls and plain requests.
 *
 * The caller drives the connection with http2_feed and http2_out; it has no timeouts, so their time may be 0. Messages
 * are sent with grpc_send or grpc_message_begin, and http2_finish ends the request. Each message of a response is
 * delivered when it is complete; a slow owner stops feeding. Calls above the server's limit on streams are queued.
 * Not supported: compression. The owner enforces deadlines, by canceling the call.
 */
#ifndef CORACLE_HTTP_HTTP2_CLIENT_H
#define CORACLE_HTTP_HTTP2_CLIENT_H

#include "http/grpc.h"

/* The result of a call. */
struct http2_client_outcome {
    enum grpc_status status; /* for a plain request, mapped from http_status */
    int http_status;         /* for a plain request that got a response */
    struct bytes text;       /* status message, or body of a plain response; valid during `closed` */
    bool responded;          /* the status comes from the server, not from this client or the connection */
    bool unprocessed;        /* the server didn't process the call, so a retry is safe */
};

/* The callback rules of struct http2_handler apply. A stream is valid until its `closed` callback returns. */
struct http2_client_handler {
    void (*message)(void *user, struct http2_stream *stream, struct bytes message);
    void (*closed)(void *user, struct http2_stream *stream, const struct http2_client_outcome *outcome);
};

/* `handler` and `user` are borrowed until http2_client_free. `authority` ("host:port") is copied. `secured` selects
   the scheme https (RFC 9113 §8.3.1). */
struct http2 *http2_client_new(const char *authority, bool secured, size_t message_bytes_max,
                               const struct http2_client_handler *handler, void *user);
/* Closes all calls as UNAVAILABLE; those that were still queued are `unprocessed`. Accepts NULL. */
void http2_client_free(struct http2 *http2);

/* Returns true if no new stream can be opened (GOAWAY, error, or stream ids used up). Open streams may continue. */
bool http2_client_is_draining(const struct http2 *http2);
/* Returns true if the caller must close the socket. */
bool http2_client_done(const struct http2 *http2);
/* Sends a PING. etcd's servers allow one every 5 s. */
void http2_client_ping(struct http2 *http2);

/* Opens a call. The connection must not be draining. `path` must outlive the connection. `timeout` is sent to the
   server; TIME_NS_NEVER means none. `user` becomes the stream's user pointer. */
struct http2_stream *http2_client_open(struct http2 *http2, struct bytes path, time_ns timeout,
                                       const struct http2_field *metadata, size_t metadata_count, void *user);
/* Sends a complete non-gRPC request. The `closed` callback receives the response. `method` must be a static string; the
   other strings are copied. `fields` are additional header fields. */
struct http2_stream *http2_client_request(struct http2 *http2, const char *method, struct bytes path,
                                          const struct http2_field *fields, size_t field_count, struct bytes body,
                                          void *user);
/* Cancels the call. `closed` is called later, in http2_out. */
void http2_client_cancel(struct http2_stream *stream);
/* Replaces the connection's limit on the size of response messages for this gRPC call, unless `bytes_max` is 0. */
void http2_client_limit_messages(struct http2_stream *stream, size_t bytes_max);
/* Closes or reopens the flow-control window of a call whose response has begun. While it is closed, the server may send
   at most 1 MiB more on this stream. Other calls continue. */
void http2_client_pause(struct http2_stream *stream, bool paused);

/* The text of a call that fails because a response message exceeds the limit. */
#define HTTP2_CLIENT_OVERSIZED_TEXT "the response exceeds this client's size limit"

#endif
