#include "fake_carrier.h"

#include <stdio.h>

#include "base/check.h"
#include "codec/protobuf_message.h"

static struct arena unpacked;

static struct buffer *on_begin(void *user)
{
    struct fake_carrier *carrier = user;
    CHECK(!carrier->finished && carrier->message_count < FAKE_CARRIER_MESSAGES_MAX);
    struct buffer *message = &carrier->messages[carrier->message_count];
    if (carrier->announced_bytes == 0) buffer_clear(message);
    carrier->part_at = message->size;
    return message;
}

static void on_sent(void *user)
{
    struct fake_carrier *carrier = user;
    size_t size = carrier->messages[carrier->message_count].size;
    carrier->sent_bytes += size - carrier->part_at;
    if (size < carrier->announced_bytes) return;
    CHECK(carrier->announced_bytes == 0 || size == carrier->announced_bytes);
    carrier->announced_bytes = 0;
    carrier->message_count++;
}

static void on_announce(void *user, uint64_t size_bytes)
{
    struct fake_carrier *carrier = user;
    CHECK(carrier->announced_bytes == 0 && size_bytes > 0);
    buffer_clear(&carrier->messages[carrier->message_count]);
    carrier->announced_bytes = size_bytes;
}

static void on_count_memory(void *user, int64_t change_bytes)
{
    ((struct fake_carrier *)user)->stream_bytes += change_bytes;
}

static void on_finish(void *user, int status, struct bytes text)
{
    struct fake_carrier *carrier = user;
    CHECK(!carrier->finished);
    carrier->finished = true;
    carrier->status = (enum grpc_status)status;
    snprintf(carrier->text, sizeof carrier->text, "%.*s", (int)text.size, (const char *)text.data);
}

static void on_submit(void *user, const struct awaited_request *awaited_request)
{
    struct fake_carrier *carrier = user;
    CHECK(carrier->request_count < FAKE_CARRIER_REQUESTS_MAX);
    carrier->requests[carrier->request_count++] = *awaited_request;
}

static size_t on_waiting_bytes(const void *user)
{
    const struct fake_carrier *carrier = user;
    return carrier->sent_bytes - carrier->read_bytes;
}

static void on_await_drain(void *user, size_t bytes)
{
    struct fake_carrier *carrier = user;
    carrier->marked = true;
    carrier->mark_bytes = bytes;
}

static void on_hold(void *user, bool held)
{
    ((struct fake_carrier *)user)->held = held;
}

static const struct api_carrier operations = {.begin = on_begin,
                                              .sent = on_sent,
                                              .announce = on_announce,
                                              .count_memory = on_count_memory,
                                              .finish = on_finish,
                                              .submit = on_submit,
                                              .waiting_bytes = on_waiting_bytes,
                                              .await_drain = on_await_drain,
                                              .hold = on_hold};

void fake_carrier_open(struct fake_carrier *carrier, struct api *api, const char *path)
{
    memset(carrier, 0, sizeof *carrier);
    const struct etcd_method *method = etcd_method_of(bytes_of_string(path));
    CHECK(method != NULL);
    etcd_stream_open(api, method, &(struct caller){0}, &operations, carrier, &carrier->stream);
}

void fake_carrier_take_body(struct fake_carrier *carrier, struct api_call *call)
{
    memset(carrier, 0, sizeof *carrier);
    call->carrier = &operations;
    call->carrier_user = carrier;
}

void fake_carrier_close(struct fake_carrier *carrier)
{
    etcd_stream_free(carrier->stream);
    for (uint32_t i = 0; i < FAKE_CARRIER_MESSAGES_MAX; i++) buffer_free(&carrier->messages[i]);
    for (uint32_t i = carrier->first_request; i < carrier->request_count; i++) {
        api_drop_awaited_request(&carrier->requests[i]);
    }
    arena_free(&unpacked);
}

void fake_carrier_send(struct fake_carrier *carrier, struct buffer *message)
{
    CHECK(!carrier->held);
    etcd_stream_message(carrier->stream, buffer_bytes(message));
    buffer_free(message);
}

static void read_up_to(struct fake_carrier *carrier, size_t bytes)
{
    if (bytes > carrier->read_bytes) carrier->read_bytes = bytes;
    if (!carrier->marked || on_waiting_bytes(carrier) > carrier->mark_bytes) return;
    carrier->marked = false;
    etcd_stream_drained(carrier->stream);
}

void fake_carrier_read(struct fake_carrier *carrier)
{
    read_up_to(carrier, carrier->sent_bytes);
}

const ProtobufCMessage *fake_carrier_take(struct fake_carrier *carrier)
{
    if (carrier->first_message == carrier->message_count) return NULL;
    struct bytes bytes = buffer_bytes(&carrier->messages[carrier->first_message++]);
    ProtobufCMessage *message;
    arena_reset(&unpacked);
    CHECK(protobuf_unpack(carrier->stream->method->response, bytes, PROTOBUF_MEMORY_BYTES_MAX, &unpacked, &message,
                          NULL) == PROTOBUF_OK);
    carrier->taken_bytes += bytes.size;
    read_up_to(carrier, carrier->taken_bytes);
    return message;
}

void fake_carrier_complete(struct fake_carrier *carrier, const struct kv_result *result)
{
    CHECK(carrier->first_request < carrier->request_count);
    struct awaited_request *awaited_request = &carrier->requests[carrier->first_request++];
    api_drop_awaited_request(awaited_request);
    etcd_stream_result(carrier->stream, awaited_request->tag, result);
}
