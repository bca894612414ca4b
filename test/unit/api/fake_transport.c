#include "fake_transport.h"

#include <stdio.h>

#include "base/check.h"
#include "codec/protobuf_message.h"

static struct arena unpacked;

static struct buffer *on_begin(void *user)
{
    struct fake_transport *transport = user;
    CHECK(!transport->finished && transport->message_count < FAKE_TRANSPORT_MESSAGES_MAX);
    struct buffer *message = &transport->messages[transport->message_count];
    if (transport->announced_bytes == 0) buffer_clear(message);
    transport->part_at = message->size;
    return message;
}

static void on_sent(void *user)
{
    struct fake_transport *transport = user;
    size_t size = transport->messages[transport->message_count].size;
    transport->sent_bytes += size - transport->part_at;
    if (size < transport->announced_bytes) return;
    CHECK(transport->announced_bytes == 0 || size == transport->announced_bytes);
    transport->announced_bytes = 0;
    transport->message_count++;
}

static void on_announce(void *user, uint64_t size_bytes)
{
    struct fake_transport *transport = user;
    CHECK(transport->announced_bytes == 0 && size_bytes > 0);
    buffer_clear(&transport->messages[transport->message_count]);
    transport->announced_bytes = size_bytes;
}

static void on_count_memory(void *user, int64_t change_bytes)
{
    ((struct fake_transport *)user)->stream_bytes += change_bytes;
}

static void on_finish(void *user, int status, struct bytes text)
{
    struct fake_transport *transport = user;
    CHECK(!transport->finished);
    transport->finished = true;
    transport->status = (enum grpc_status)status;
    snprintf(transport->text, sizeof transport->text, "%.*s", (int)text.size, (const char *)text.data);
}

static void on_submit(void *user, const struct awaited_request *awaited_request)
{
    struct fake_transport *transport = user;
    CHECK(transport->request_count < FAKE_TRANSPORT_REQUESTS_MAX);
    transport->requests[transport->request_count++] = *awaited_request;
}

static size_t on_waiting_bytes(const void *user)
{
    const struct fake_transport *transport = user;
    return transport->sent_bytes - transport->read_bytes;
}

static void on_await_drain(void *user, size_t bytes)
{
    struct fake_transport *transport = user;
    transport->marked = true;
    transport->mark_bytes = bytes;
}

static void on_hold(void *user, bool held)
{
    ((struct fake_transport *)user)->held = held;
}

static const struct api_transport operations = {.begin = on_begin,
                                                .sent = on_sent,
                                                .announce = on_announce,
                                                .count_memory = on_count_memory,
                                                .finish = on_finish,
                                                .submit = on_submit,
                                                .waiting_bytes = on_waiting_bytes,
                                                .await_drain = on_await_drain,
                                                .hold = on_hold};

void fake_transport_open(struct fake_transport *transport, struct api *api, const char *path)
{
    memset(transport, 0, sizeof *transport);
    const struct etcd_method *method = etcd_method_of(bytes_of_string(path));
    CHECK(method != NULL);
    etcd_stream_open(api, method, &(struct caller){0}, &operations, transport, &transport->stream);
}

void fake_transport_take_body(struct fake_transport *transport, struct api_call *call)
{
    memset(transport, 0, sizeof *transport);
    call->transport = &operations;
    call->transport_user = transport;
}

void fake_transport_close(struct fake_transport *transport)
{
    etcd_stream_free(transport->stream);
    for (uint32_t i = 0; i < FAKE_TRANSPORT_MESSAGES_MAX; i++) buffer_free(&transport->messages[i]);
    for (uint32_t i = transport->first_request; i < transport->request_count; i++) {
        api_drop_awaited_request(&transport->requests[i]);
    }
    arena_free(&unpacked);
}

void fake_transport_send(struct fake_transport *transport, struct buffer *message)
{
    CHECK(!transport->held);
    etcd_stream_message(transport->stream, buffer_bytes(message));
    buffer_free(message);
}

static void read_up_to(struct fake_transport *transport, size_t bytes)
{
    if (bytes > transport->read_bytes) transport->read_bytes = bytes;
    if (!transport->marked || on_waiting_bytes(transport) > transport->mark_bytes) return;
    transport->marked = false;
    etcd_stream_drained(transport->stream);
}

void fake_transport_read(struct fake_transport *transport)
{
    read_up_to(transport, transport->sent_bytes);
}

const ProtobufCMessage *fake_transport_take(struct fake_transport *transport)
{
    if (transport->first_message == transport->message_count) return NULL;
    struct bytes bytes = buffer_bytes(&transport->messages[transport->first_message++]);
    ProtobufCMessage *message;
    arena_reset(&unpacked);
    CHECK(protobuf_unpack(transport->stream->method->response, bytes, PROTOBUF_MEMORY_BYTES_MAX, &unpacked, &message,
                          NULL) == PROTOBUF_OK);
    transport->taken_bytes += bytes.size;
    read_up_to(transport, transport->taken_bytes);
    return message;
}

void fake_transport_complete(struct fake_transport *transport, const struct kv_result *result)
{
    CHECK(transport->first_request < transport->request_count);
    struct awaited_request *awaited_request = &transport->requests[transport->first_request++];
    api_drop_awaited_request(awaited_request);
    etcd_stream_result(transport->stream, awaited_request->tag, result);
}
