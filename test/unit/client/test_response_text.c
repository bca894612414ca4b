/*
 * Responses as etcdctl 3.7 prints them. The expected texts come from `etcdctl -w json` and `-w fields`.
 * test/compat/etcd/test_etcdctl.py compares many more, with a running server.
 */

#include "../unit.h"
#include "client/response_text.h"

static void expect(struct buffer *out, const char *text)
{
    buffer_append_byte(out, '\0');
    assert_string_equal((const char *)out->data, text);
    buffer_free(out);
}

static Etcdserverpb__ResponseHeader header(void)
{
    Etcdserverpb__ResponseHeader built = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    built.cluster_id = 63;
    built.member_id = UINT64_MAX; /* the largest possible ID */
    built.revision = 9;
    built.raft_term = 2;
    return built;
}

TEST(keys_are_printed)
{
    struct buffer out = {0};
    Etcdserverpb__ResponseHeader head = header();
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT, *kvs[] = {&kv};
    Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    kv.key = proto_binary(bytes_of("a\xff", 2));
    kv.value = proto_binary(bytes_of_string("two \"words\"\n"));
    kv.create_revision = 3;
    kv.mod_revision = 4;
    kv.version = 2;
    kv.lease = 291;
    response.header = &head;
    response.n_kvs = 1;
    response.kvs = kvs;
    response.count = 1;
    response_text_json(&response.base, false, &out);
    expect(&out, "{\"header\":{\"cluster_id\":63,\"member_id\":18446744073709551615,\"revision\":9,\"raft_term\":2},"
                 "\"kvs\":[{\"key\":\"Yf8=\",\"create_revision\":3,\"mod_revision\":4,\"version\":2,"
                 "\"value\":\"dHdvICJ3b3JkcyIK\",\"lease\":291}],\"count\":1}");
    response_text_fields(&response.base, NULL, true, &out);
    expect(&out,
           "\"ClusterID\" : 3f\n\"MemberID\" : ffffffffffffffff\n\"Revision\" : 9\n\"RaftTerm\" : 2\n"
           "\"Key\" : \"a\\xff\"\n\"CreateRevision\" : 3\n\"ModRevision\" : 4\n\"Version\" : 2\n"
           "\"Value\" : \"two \\\"words\\\"\\n\"\n\"Lease\" : 0000000000000123\n\"More\" : false\n\"Count\" : 1\n");
}

TEST(responses_about_leases_have_no_header)
{
    struct buffer out = {0};
    Etcdserverpb__ResponseHeader head = header();
    ProtobufCBinaryData key = proto_binary(bytes_of_string("a"));
    Etcdserverpb__LeaseTimeToLiveResponse lease = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    lease.header = &head;
    lease.id = 7;
    lease.ttl = -1;
    response_text_json(&lease.base, false, &out);
    expect(&out, "{\"cluster_id\":63,\"member_id\":18446744073709551615,\"revision\":9,\"raft_term\":2,"
                 "\"id\":7,\"ttl\":-1,\"granted-ttl\":0,\"keys\":null}");
    lease.n_keys = 1;
    lease.keys = &key;
    response_text_json(&lease.base, false, &out);
    expect(&out, "{\"cluster_id\":63,\"member_id\":18446744073709551615,\"revision\":9,\"raft_term\":2,"
                 "\"id\":7,\"ttl\":-1,\"granted-ttl\":0,\"keys\":[\"YQ==\"]}");
}

TEST(members_have_an_empty_line_after_them)
{
    struct buffer out = {0};
    Etcdserverpb__ResponseHeader head = header();
    Etcdserverpb__Member member = ETCDSERVERPB__MEMBER__INIT, *members[] = {&member};
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    char url[] = "http://a:1", name[] = "one", *urls[] = {url, url};
    head.revision = 0;
    member.id = 255;
    member.name = name;
    member.n_peerurls = 2;
    member.peerurls = urls;
    list.header = &head;
    list.n_members = 1;
    list.members = members;
    response_text_fields(&list.base, NULL, false, &out);
    expect(&out,
           "\"ClusterID\" : 63\n\"MemberID\" : 18446744073709551615\n\"RaftTerm\" : 2\n\"ID\" : 255\n"
           "\"Name\" : \"one\"\n\"PeerURL\" : \"http://a:1\"\n\"PeerURL\" : \"http://a:1\"\n\"IsLearner\" : false\n\n");
    response_text_json(&list.base, true, &out);
    expect(&out, "{\"header\":{\"cluster_id\":\"3f\",\"member_id\":\"ffffffffffffffff\",\"raft_term\":2},"
                 "\"members\":[{\"ID\":\"ff\",\"name\":\"one\",\"peerURLs\":[\"http://a:1\",\"http://a:1\"]}]}");
}

/* A response without any fields can also be printed. */
TEST(every_response_can_be_empty)
{
    for (unsigned method = 0; method < ETCD_METHOD_COUNT; method++) {
        const ProtobufCMessageDescriptor *type = client_method_row((enum client_method)method)->response;
        struct arena arena = {0};
        struct buffer out = {0};
        const ProtobufCMessage *response = client_unpack(type, bytes_of("", 0), &arena);
        assert_non_null(response);
        response_text_json(response, true, &out);
        assert_int_equal(out.data[out.size - 1], '}');
        response_text_fields(response, "a:1", true, &out);
        buffer_free(&out);
        arena_free(&arena);
    }
}

TEST(quotes_are_those_of_go)
{
    struct buffer out = {0};
    response_text_quote(bytes_of("\0\a\t\r\n\x1b\"\\\x7f\xc3 \xc3\xbc", 13), &out);
    expect(&out, "\"\\x00\\a\\t\\r\\n\\x1b\\\"\\\\\\x7f\\xc3 \xc3\xbc\"");
}
