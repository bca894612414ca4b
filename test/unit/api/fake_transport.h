/*
 * fake_transport.h - carries a call of a streaming method without a network. Tests can inspect the messages that the
 * method sends to the client, and the requests that it submits to the log.
 */
#ifndef CORACLE_TEST_FAKE_TRANSPORT_H
#define CORACLE_TEST_FAKE_TRANSPORT_H

#include "api/etcd/stream.h"

#define FAKE_TRANSPORT_MESSAGES_MAX 4096u
#define FAKE_TRANSPORT_REQUESTS_MAX 4096u

struct fake_transport {
    struct etcd_stream *stream;
    /* Messages that the client hasn't consumed yet. fake_transport_take consumes the oldest. */
    struct buffer messages[FAKE_TRANSPORT_MESSAGES_MAX];
    uint32_t first_message, message_count;
    uint64_t announced_bytes;                   /* size of the message being sent in parts; 0: none */
    size_t part_at;                             /* offset where the current part begins */
    size_t sent_bytes, taken_bytes, read_bytes; /* totals */
    int64_t stream_bytes;
    /* Requests to the log, in order. fake_transport_complete completes the oldest. The transport owns their commands. */
    struct awaited_request requests[FAKE_TRANSPORT_REQUESTS_MAX];
    uint32_t first_request, request_count;
    bool marked;
    size_t mark_bytes;
    bool held;
    bool finished;
    enum grpc_status status;
    char text[256];
};

/* Opens a call of the method with this gRPC path. */
void fake_transport_open(struct fake_transport *transport, struct api *api, const char *path);
/* Carries the body of an HTTP response instead. Each piece of the body is a message. */
void fake_transport_take_body(struct fake_transport *transport, struct api_call *call);
/* Ends the call. */
void fake_transport_close(struct fake_transport *transport);

/* Sends a message of the client, and frees the buffer. */
void fake_transport_send(struct fake_transport *transport, struct buffer *message);
/* Returns the next message to the client, unpacked, or NULL if there is none. The message is borrowed until the next
   call. Notifies the stream if it is waiting for its output to drain. */
const ProtobufCMessage *fake_transport_take(struct fake_transport *transport);
/* Treats everything that was sent as received by the client, including the parts of an incomplete message. The messages
   remain available to fake_transport_take. */
void fake_transport_read(struct fake_transport *transport);
/* Completes the oldest request. */
void fake_transport_complete(struct fake_transport *transport, const struct kv_result *result);

#endif
