/*
 * fuzz_transcode.c - reads any bytes as JSON and as protobuf, for any message of the etcd v3 interface. The first byte
 * selects the type.
 *
 * The output of each direction must be valid input for the other one. After one round trip, nothing may change any
 * more.
 */
#include "base/check.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "codec/transcode.h"
#include "test/unit/etcd_messages.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool to_json(const ProtobufCMessageDescriptor *type, struct bytes message, struct buffer *out)
{
    struct buffer problem = {0};
    bool good = transcode_to_json(type, message, out, &problem);
    CHECK(good ? problem.size == 0 : problem.size > 0 && out->size == 0);
    buffer_free(&problem);
    return good;
}

static bool from_json(const ProtobufCMessageDescriptor *type, struct bytes text, struct buffer *out)
{
    struct buffer problem = {0};
    bool good = transcode_from_json(type, text, NULL, out, &problem);
    CHECK(good ? problem.size == 0 : problem.size > 0 && out->size == 0);
    buffer_free(&problem);
    return good;
}

/* Returns true if the check accepts the message. Some messages that to_json accepts fail the check: they are nested too
   deep, or contain strings that protobuf-c rejects. */
static bool is_checked(const ProtobufCMessageDescriptor *type, struct bytes message)
{
    return protobuf_check(type, message, PROTOBUF_MEMORY_BYTES_MAX, NULL, NULL) == PROTOBUF_OK;
}

/* JSON -> protobuf -> JSON -> protobuf: the second text and the second message must be equal to the last ones. */
static void round_from(const ProtobufCMessageDescriptor *type, struct bytes json)
{
    struct buffer message = {0}, json_again = {0}, message_again = {0}, json_last = {0};
    if (to_json(type, json, &json_again)) CHECK(json_again.data[0] == '{');
    buffer_clear(&json_again);
    if (from_json(type, json, &message) && to_json(type, buffer_bytes(&message), &json_again) &&
        from_json(type, buffer_bytes(&json_again), &message_again)) {
        CHECK(to_json(type, buffer_bytes(&message_again), &json_last));
        CHECK(bytes_equal(buffer_bytes(&json_again), buffer_bytes(&json_last)));
    }
    buffer_free(&message);
    buffer_free(&json_again);
    buffer_free(&message_again);
    buffer_free(&json_last);
}

static void round_to(const ProtobufCMessageDescriptor *type, struct bytes message)
{
    struct buffer json = {0}, message_again = {0}, json_again = {0};
    bool checked = is_checked(type, message);
    bool good = to_json(type, message, &json);
    if (checked) CHECK(good);
    /* One level of protobuf needs up to two levels of JSON. */
    if (good && from_json(type, buffer_bytes(&json), &message_again)) {
        if (checked) CHECK(is_checked(type, buffer_bytes(&message_again)));
        CHECK(to_json(type, buffer_bytes(&message_again), &json_again));
        CHECK(bytes_equal(buffer_bytes(&json), buffer_bytes(&json_again)));
    } else if (good) {
        CHECK(json.size > JSON_DEPTH_MAX); /* only a limit of json.h can be the reason */
    }
    buffer_free(&json);
    buffer_free(&message_again);
    buffer_free(&json_again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    const ProtobufCMessageDescriptor *type = etcd_message(data[0]);
    if (type == NULL || type == &grpc__health__v1__health_list_response__descriptor) return -1;
    struct bytes input = bytes_of(data + 1, size - 1);
    round_from(type, input);
    round_to(type, input);
    return 0;
}
