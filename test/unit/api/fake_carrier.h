/*
 * fake_carrier.h - carries a call of a streaming method without a network. Tests can inspect the messages that the
 * method sends to the client, and the requests that it submits to the log.
 */
#ifndef CORACLE_TEST_FAKE_CARRIER_H
#define CORACLE_TEST_FAKE_CARRIER_H

#include "api/etcd/stream.h"

#define FAKE_CARRIER_MESSAGES_MAX 4096u
#define FAKE_CARRIER_REQUESTS_MAX 4096u

struct fake_carrier {
    struct etcd_stream *stream;
    /* Messages that the client hasn't consumed yet. fake_carrier_take consumes the oldest. */
    struct buffer messages[FAKE_CARRIER_MESSAGES_MAX];
    uint32_t first_message, message_count;
    uint64_t announced_bytes;                   /* size of the message being sent in parts; 0: none */
    size_t part_at;                             /* offset where the current part begins */
    size_t sent_bytes, taken_bytes, read_bytes; /* totals */
    int64_t stream_bytes;
    /* Requests to the log, in order. fake_carrier_complete completes the oldest. The carrier owns their commands. */
    struct awaited_request requests[FAKE_CARRIER_REQUESTS_MAX];
    uint32_t first_request, request_count;
    bool marked;
    size_t mark_bytes;
    bool held;
    bool finished;
    enum grpc_status status;
    char text[256];
};

/* Opens a call of the method with this gRPC path. */
void fake_carrier_open(struct fake_carrier *carrier, struct api *api, const char *path);
/* Carries the body of an HTTP response instead. Each piece of the body is a message. */
void fake_carrier_take_body(struct fake_carrier *carrier, struct api_call *call);
/* Ends the call. */
void fake_carrier_close(struct fake_carrier *carrier);

/* Sends a message of the client, and frees the buffer. */
void fake_carrier_send(struct fake_carrier *carrier, struct buffer *message);
/* Returns the next message to the client, unpacked, or NULL if there is none. The message is borrowed until the next
   call. Notifies the stream if it is waiting for its output to drain. */
const ProtobufCMessage *fake_carrier_take(struct fake_carrier *carrier);
/* Treats everything that was sent as received by the client, including the parts of an incomplete message. The messages
   remain available to fake_carrier_take. */
void fake_carrier_read(struct fake_carrier *carrier);
/* Completes the oldest request. */
void fake_carrier_complete(struct fake_carrier *carrier, const struct kv_result *result);

#endif
