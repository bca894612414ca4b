/*
 * json_gateway.h - the JSON gateway: etcd's methods as POST requests with JSON bodies under /v3/. codec/transcode.h
 * converts the messages.
 *
 * If the body isn't valid JSON for the request's type, or if the method fails, the response is {"code","message"}, with
 * the HTTP status that corresponds to the gRPC code.
 */
#ifndef CORACLE_API_ETCD_JSON_GATEWAY_H
#define CORACLE_API_ETCD_JSON_GATEWAY_H

#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"

/* Starts a gateway request. Its path must satisfy etcd_is_json_path. */
enum api_wait etcd_json_begin(struct api_call *call, const struct http1_request *request);

/* Responds with the error's text from base/error.h, in the gateway's format. */
void etcd_json_reject(struct api_call *call, enum error error);

/*
 * Text streams run streaming methods over plain HTTP. A text stream is the transport that the method writes to (struct
 * api_transport): it formats each response message as text, and appends the text to the HTTP response body.
 *
 * The request body has arrived completely, and contains all messages as concatenated JSON objects, or exactly one
 * object if the method takes one request. The end of the body half-closes the stream. An error before the first
 * response sets the HTTP status; a later error is appended as text.
 */

/* The output format of a text stream. */
struct etcd_text_format {
    const char *content_type;
    /* Appends the text for one response message; the text may be empty. On failure, returns false and describes the
       error in `problem`. Sets *is_last to close the HTTP response before the method finishes. */
    bool (*write)(const struct etcd_method *method, struct bytes message, struct buffer *out, bool *is_last,
                  struct buffer *problem);
    /* Appends the error that terminates the response. */
    void (*write_error)(enum grpc_status status, struct bytes text, struct buffer *out);
    /* `idle` is called when the stream has had no output for idle_interval. It may trigger a response by sending the
       method a request (etcd_text_stream_request). If there is still no output, idle_text is written. If idle_text is
       NULL, `idle` is never called. */
    void (*idle)(struct api_call *call);
    const char *idle_text;
    time_ns idle_interval;
    const char *before_parts, *after_parts; /* surround the JSON object of a message that is sent in parts */
    bool fragments_only_revisions;          /* see struct etcd_stream */
};

/* The format for streaming methods: one JSON object per line, either {"result":…} or {"error":…}. */
extern const struct etcd_text_format etcd_json_lines;
/* The format for methods with one response: that response as JSON, or the error as {"code","message"}. */
extern const struct etcd_text_format etcd_json_object;

/* Starts a streaming method with the JSON requests in `body`, which is borrowed until the function returns. Responses
   are sent through call->transport. */
enum api_wait etcd_text_stream_begin(struct api_call *call, const struct etcd_method *method,
                                     const struct etcd_text_format *format, struct bytes body);
/* Starts the method without a JSON body. The caller sends the requests as protobuf, with etcd_text_stream_request.
   Returns the method's stream, which the call owns. */
struct etcd_stream *etcd_text_stream_open(struct api_call *call, const struct etcd_method *method,
                                          const struct etcd_text_format *format);
void etcd_text_stream_request(struct api_call *call, struct bytes message);
/* For a method that runs only on a text stream: sends this as the entire response, and finishes the stream. */
void etcd_text_stream_reply(struct etcd_stream *stream, int status, struct bytes body);
/* Returns the call of such a stream. */
struct api_call *etcd_text_stream_call(const struct etcd_stream *stream);

#endif
