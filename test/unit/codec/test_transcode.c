/* test/compat/etcd/wire compares the single rules with Go's protojson. These tests cover the rest. */
#include "codec/transcode.h"

#include "../unit.h"
#include "base/protobuf_wire.h"
#include "base/types.h"
#include "codec/protobuf_message.h"
#include "test/unit/etcd_messages.h"

#define PUT (&etcdserverpb__put_request__descriptor)
#define TXN (&etcdserverpb__txn_request__descriptor)

static void assert_round_trip(const ProtobufCMessageDescriptor *type, const char *json, const char *expected)
{
    struct buffer message = {0}, out = {0}, problem = {0};
    buffer_append_string(&message, "before");
    buffer_append_string(&out, "before");
    if (!transcode_from_json(type, bytes_of_string(json), NULL, &message, &problem)) {
        fail_msg("%s: %.*s", json, (int)problem.size, (const char *)problem.data);
    }
    struct bytes encoded = bytes_of(message.data + 6, message.size - 6);
    assert_int_equal(protobuf_check(type, encoded, PROTOBUF_MEMORY_BYTES_MAX, NULL, NULL), PROTOBUF_OK);
    assert_true(transcode_to_json(type, encoded, &out, &problem));
    assert_memory_equal(out.data, "before", 6);
    assert_memory_equal(message.data, "before", 6);
    if (!bytes_equal(bytes_of(out.data + 6, out.size - 6), bytes_of_string(expected))) {
        fail_msg("%.*s is not %s", (int)out.size - 6, (const char *)out.data + 6, expected);
    }
    buffer_free(&message);
    buffer_free(&out);
    buffer_free(&problem);
}

TEST(test_round_trips)
{
    assert_round_trip(PUT, "{}", "{}");
    assert_round_trip(PUT, "{\"value\":\"dg\",\"key\":\"aw==\",\"lease\":7,\"x\":[{}]}",
                      "{\"key\":\"aw==\",\"value\":\"dg==\",\"lease\":\"7\"}");
    assert_round_trip(TXN,
                      "{\"failure\":[{},{\"requestRange\":{\"limit\":\"-1\",\"sortOrder\":\"ASCEND\"}}],"
                      "\"compare\":[{\"version\":0},{\"rangeEnd\":\"AA\",\"result\":9}]}",
                      "{\"compare\":[{\"version\":\"0\"},{\"result\":9,\"range_end\":\"AA==\"}],"
                      "\"failure\":[{},{\"request_range\":{\"limit\":\"-1\",\"sort_order\":\"ASCEND\"}}]}");
    assert_round_trip(PUT, "{\"lease\":9007199254740993.0}", "{\"lease\":\"9007199254740993\"}");
    assert_round_trip(&etcdserverpb__member_remove_request__descriptor, "{\"ID\":18446744073709551615}",
                      "{\"ID\":\"18446744073709551615\"}");
    /* Nested messages whose lengths take one, two and three bytes. */
    struct buffer json = {0};
    buffer_append_string(&json, "{\"success\":[{\"request_put\":{\"value\":\"");
    for (int i = 0; i < 10000; i++) buffer_append_string(&json, "AAAA");
    buffer_append_string(&json, "\"}},{\"request_txn\":{\"failure\":[{\"request_put\":{\"value\":\"");
    for (int i = 0; i < 60; i++) buffer_append_string(&json, "AAAA");
    buffer_append_string(&json, "\"}},{\"request_delete_range\":{\"key\":\"AA==\"}}]}}]}");
    buffer_append_byte(&json, 0);
    assert_round_trip(TXN, (const char *)json.data, (const char *)json.data);
    buffer_free(&json);
}

/* Protobuf allows fields in any order. JSON has them in the order of the .proto file. */
TEST(test_any_order)
{
    static const char message[] = "\x12\x00"         /* success {} */
                                  "\x0a\x02\x20\x05" /* compare { version: 5 } */
                                  "\x1a\x00"         /* failure {} */
                                  "\x12\x02\x0a\x00" /* success { request_range {} } */
                                  "\x0a\x00";        /* compare {} */
    struct buffer out = {0};
    assert_true(transcode_to_json(TXN, bytes_of(message, sizeof message - 1), &out, NULL));
    assert_true(
        bytes_equal(buffer_bytes(&out), bytes_of_string("{\"compare\":[{\"version\":\"5\"},{}],"
                                                        "\"success\":[{},{\"request_range\":{}}],\"failure\":[{}]}")));
    buffer_free(&out);
}

static void assert_rejected(const ProtobufCMessageDescriptor *type, const char *json, const char *expected)
{
    struct buffer out = {0}, problem = {0};
    buffer_append_string(&out, "before");
    assert_false(transcode_from_json(type, bytes_of_string(json), NULL, &out, &problem));
    assert_false(transcode_from_json(type, bytes_of_string(json), NULL, &out, NULL));
    assert_true(bytes_equal(buffer_bytes(&out), bytes_of_string("before")));
    if (!bytes_equal(buffer_bytes(&problem), bytes_of_string(expected))) {
        fail_msg("%s: %.*s", json, (int)problem.size, (const char *)problem.data);
    }
    buffer_free(&out);
    buffer_free(&problem);
}

TEST(test_error_messages)
{
    assert_rejected(PUT, "[]", "expected a JSON object");
    assert_rejected(PUT, "{} x", "line 1, column 4: end of file expected");
    assert_rejected(PUT, "{\"key\":\"aw==\",\n\"key\":1}", "line 2, column 5: duplicate object key near '\"key\"'");
    assert_rejected(PUT, "{\"prev_kv\":true,\"prevKv\":true}", "the field prev_kv occurs twice");
    assert_rejected(PUT, "{\"key\":12345678901234567890}", "the field key is not a base64 string");
    assert_rejected(PUT, "{\"lease\":1.0000000000000000001}",
                    "the field lease is not an integer in the range of its type");
    assert_rejected(PUT, "{\"lease\":1e-400}", "the field lease is not an integer in the range of its type");
    assert_rejected(PUT, "{\"key\":5}", "the field key is not a base64 string");
    assert_rejected(PUT, "{\"key\":\"?\"}", "the field key is not valid base64");
    assert_rejected(PUT, "{\"lease\":\"x\"}", "the field lease is not an integer in the range of its type");
    assert_rejected(PUT, "{\"prevKv\":0}", "the field prev_kv is not a boolean");
    assert_rejected(PUT, "{\"x\":[1}", "line 1, column 8: ']' expected");
    assert_rejected(TXN, "{\"success\":{}}", "the field success is not an array");
    assert_rejected(TXN, "{\"success\":[null]}", "the field success is not an object");
    assert_rejected(TXN, "{\"compare\":[{\"version\":1,\"lease\":2}]}",
                    "the field lease conflicts with another field of the same oneof");
    assert_rejected(&etcdserverpb__range_request__descriptor, "{\"sort_order\":[]}",
                    "the field sort_order is not a valid enum name or number");

    struct buffer out = {0}, problem = {0};
    assert_false(transcode_to_json(TXN, bytes_of("\x12\x05\x0a", 3), &out, &problem));
    assert_true(
        bytes_equal(buffer_bytes(&problem), bytes_of_string("malformed protobuf in a etcdserverpb.TxnRequest")));
    assert_int_equal(out.size, 0);
    buffer_free(&problem);
}

/* If a message is split between any two fields, the parts give the same text as the complete message. */
TEST(test_parts)
{
    static const char *const texts[] = {
        "{}",
        "{\"kvs\":[{\"key\":\"YQ==\"}]}",
        "{\"header\":{\"revision\":\"7\"},\"kvs\":[{\"key\":\"YQ==\",\"version\":\"1\"},{},{\"key\":\"Yg==\"}],"
        "\"more\":true,"
        "\"count\":\"9\"}",
        "{\"header\":{},\"count\":\"9\"}",
    };
    const ProtobufCMessageDescriptor *type = &etcdserverpb__range_response__descriptor;
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        struct buffer message = {0};
        assert_true(transcode_from_json(type, bytes_of_string(texts[i]), NULL, &message, NULL));
        for (unsigned cuts = 0; cuts < 64; cuts++) {
            struct buffer out = {0};
            struct transcode_parts parts = {0};
            struct protobuf_reader reader = protobuf_reader_of(buffer_bytes(&message));
            struct protobuf_field field;
            const uint8_t *begin = reader.at;
            for (unsigned at = 0; protobuf_next(&reader, &field); at++) {
                if ((cuts >> at & 1) == 0) continue;
                struct bytes part = bytes_of(begin, (size_t)(reader.at - begin));
                assert_true(transcode_part_to_json(type, &parts, part, &out, NULL));
                begin = reader.at;
            }
            struct bytes rest = bytes_of(begin, (size_t)(reader.end - begin));
            assert_true(transcode_part_to_json(type, &parts, rest, &out, NULL));
            transcode_parts_end(&parts, &out);
            assert_int_equal(out.size, strlen(texts[i]));
            assert_memory_equal(out.data, texts[i], out.size);
            buffer_free(&out);
        }
        buffer_free(&message);
    }
}

TEST(test_used_bytes)
{
    static const char text[] = " {\"key\":\"aw==\"} {\"key\":\"eA==\"}garbage";
    struct buffer out = {0};
    size_t used;
    assert_true(transcode_from_json(PUT, bytes_of_string(text), &used, &out, NULL));
    assert_int_equal(used, 15);
    assert_true(transcode_from_json(PUT, bytes_of_string(text + used), &used, &out, NULL));
    assert_int_equal(used, 15);
    assert_true(bytes_equal(buffer_bytes(&out), bytes_of("\x0a\x01k\x0a\x01x", 6)));
    assert_true(transcode_from_json(PUT, bytes_of_string(" {} \n"), NULL, &out, NULL));
    buffer_free(&out);
}

static void append_nested(struct buffer *json, size_t transactions, bool closed)
{
    for (size_t i = 0; i < transactions; i++) buffer_append_string(json, "{\"success\":[{\"request_txn\":");
    buffer_append_string(json, "{}");
    for (size_t i = 0; closed && i < transactions; i++) buffer_append_string(json, "}]}");
}

/* The depth that etcd allows works in both directions. The deepest message that fits into 1.5 MiB is rejected. */
TEST(test_depth)
{
    struct buffer json = {0};
    append_nested(&json, 128, true);
    buffer_append_byte(&json, 0);
    assert_round_trip(TXN, (const char *)json.data, (const char *)json.data);

    buffer_clear(&json);
    append_nested(&json, 60000, false);
    assert_true(json.size > 3u << 19);
    struct buffer out = {0}, problem = {0};
    assert_false(transcode_from_json(TXN, buffer_bytes(&json), NULL, &out, &problem));
    buffer_append_byte(&problem, 0);
    assert_non_null(strstr((const char *)problem.data, "the JSON is nested too deeply"));

    /* The same for protobuf. Each pass adds an outer message. */
    buffer_clear(&json);
    buffer_clear(&problem);
    for (size_t depth = 1; depth <= PROTOBUF_DEPTH_MAX; depth++) {
        struct buffer inner = json;
        json = (struct buffer){0};
        protobuf_append_bytes_present(&json, depth % 2 == 0 ? 4 : 2, buffer_bytes(&inner));
        buffer_free(&inner);
    }
    assert_false(transcode_to_json(&etcdserverpb__request_op__descriptor, buffer_bytes(&json), &out, &problem));
    assert_true(bytes_equal(buffer_bytes(&problem), bytes_of_string("the message is nested deeper than 320 levels")));
    buffer_free(&json);
    buffer_free(&out);
    buffer_free(&problem);
}

static void check_kinds(const ProtobufCMessageDescriptor *type, size_t depth, size_t *fields)
{
    static const bool supported[] = {
        [PROTOBUF_C_TYPE_INT32] = true,  [PROTOBUF_C_TYPE_INT64] = true, [PROTOBUF_C_TYPE_UINT32] = true,
        [PROTOBUF_C_TYPE_UINT64] = true, [PROTOBUF_C_TYPE_BOOL] = true,  [PROTOBUF_C_TYPE_ENUM] = true,
        [PROTOBUF_C_TYPE_STRING] = true, [PROTOBUF_C_TYPE_BYTES] = true, [PROTOBUF_C_TYPE_MESSAGE] = true,
    };
    assert_true(type->n_fields <= 32);
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        ++*fields;
        if (field->type >= sizeof supported || !supported[field->type]) fail_msg("%s.%s", type->name, field->name);
        if (field->type == PROTOBUF_C_TYPE_MESSAGE && depth < 5) check_kinds(field->descriptor, depth + 1, fields);
    }
}

/* Assumptions of the transcoder and of checked unpacking about the fields. */
TEST(test_kinds_of_fields)
{
    size_t fields = 0;
    const ProtobufCMessageDescriptor *type;
    for (size_t i = 0; (type = etcd_message(i)) != NULL; i++) check_kinds(type, 0, &fields);
    assert_true(fields > 400);
}
