/*
 * Transactions as text: the request for each, as etcd's JSON, and the errors for invalid ones.
 */

#include "../unit.h"
#include "base/types.h"
#include "cli/keys/txn_text.h"
#include "codec/transcode.h"

static void check(const char *text, const char *json, const char *expected_problem)
{
    struct arena arena = {0};
    struct buffer problem = {0}, packed = {0}, out = {0};
    Etcdserverpb__TxnRequest *request = txn_text_read(bytes_of_string(text), false, &arena, &problem);
    buffer_append_byte(&problem, '\0');
    assert_string_equal((char *)problem.data, expected_problem);
    assert_int_equal(request != NULL, json != NULL);
    if (request != NULL) {
        protobuf_pack(&request->base, &packed);
        assert_true(transcode_to_json(&etcdserverpb__txn_request__descriptor, buffer_bytes(&packed), &out, NULL));
        buffer_append_byte(&out, '\0');
        assert_string_equal((char *)out.data, json);
    }
    buffer_free(&out);
    buffer_free(&packed);
    buffer_free(&problem);
    arena_free(&arena);
}

TEST(three_lists_have_an_empty_line_after_each)
{
    /* k is "aw==", v "dg==", w "dw==". */
    check("mod(\"k\") = \"17\"\n\nput k v\n\nget k\n\n",
          "{\"compare\":[{\"target\":\"MOD\",\"key\":\"aw==\",\"mod_revision\":\"17\"}],"
          "\"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"dg==\"}}],"
          "\"failure\":[{\"request_range\":{\"key\":\"aw==\"}}]}",
          "");
    check("\n# a remark\n  put  k 'v' \r\nput w v", /* no compares, and no newline at the end */
          "{\"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"dg==\"}},"
          "{\"request_put\":{\"key\":\"dw==\",\"value\":\"dg==\"}}]}",
          "");
    check("\n\ndel k --prefix --prev-kv\n",
          "{\"failure\":[{\"request_delete_range\":{\"key\":\"aw==\",\"range_end\":\"bA==\",\"prev_kv\":true}}]}", "");
    check("", "{}", "");
}

TEST(every_target_and_comparison_has_its_number)
{
    check("ver(k)>1\ncreate(k) < 2\nm(k) != 3\nvalue(k) = v\nlease(k) = ff\nlease(k) = 0\n"
          "lease(k) = 7000000000000000\nlease(k) = 8070450532247928832\n",
          "{\"compare\":[{\"result\":\"GREATER\",\"key\":\"aw==\",\"version\":\"1\"},"
          "{\"result\":\"LESS\",\"target\":\"CREATE\",\"key\":\"aw==\",\"create_revision\":\"2\"},"
          "{\"result\":\"NOT_EQUAL\",\"target\":\"MOD\",\"key\":\"aw==\",\"mod_revision\":\"3\"},"
          "{\"target\":\"VALUE\",\"key\":\"aw==\",\"value\":\"dg==\"},"
          "{\"target\":\"LEASE\",\"key\":\"aw==\",\"lease\":\"255\"},"
          "{\"target\":\"LEASE\",\"key\":\"aw==\",\"lease\":\"0\"},"
          "{\"target\":\"LEASE\",\"key\":\"aw==\",\"lease\":\"8070450532247928832\"},"
          "{\"target\":\"LEASE\",\"key\":\"aw==\",\"lease\":\"8070450532247928832\"}]}",
          "");
}

TEST(quotes_and_escapes)
{
    check("value(\"k\") = \"\\x76\"\n\nput \"k\" \"v\"\nput 'k' \"\"\nput \"\\\"\\n\\\\\" '\\n'\n",
          "{\"compare\":[{\"target\":\"VALUE\",\"key\":\"aw==\",\"value\":\"dg==\"}],"
          "\"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"dg==\"}},{\"request_put\":{\"key\":\"aw==\"}},"
          "{\"request_put\":{\"key\":\"Igpc\",\"value\":\"XG4=\"}}]}",
          "");
    /* "A\xff\xc3\xa4\xf0\x9f\x98\x80\x07", written with all of Go's kinds of escapes */
    check("\nput k \"\\101\\xff\\u00e4\\U0001F600\\a\"\n",
          "{\"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"Qf/DpPCfmIAH\"}}]}", "");
}

TEST(an_escape_may_stand_for_any_byte)
{
    check("val(\"\\x00\") = \"\\001\\x00\"\n\nput \"\\x00\\x01\" \"\\u0000\\x02\"\ndel \"a\\x00\" --prefix\nget "
          "\"a\\x01\" --prefix\nget \"\\x01\" --from-key",
          "{\"compare\":[{\"target\":\"VALUE\",\"key\":\"AA==\",\"value\":\"AQA=\"}],"
          "\"success\":[{\"request_put\":{\"key\":\"AAE=\",\"value\":\"AAI=\"}},"
          "{\"request_delete_range\":{\"key\":\"YQA=\",\"range_end\":\"YQE=\"}},"
          "{\"request_range\":{\"key\":\"YQE=\",\"range_end\":\"YQI=\"}},"
          "{\"request_range\":{\"key\":\"AQ==\",\"range_end\":\"AA==\"}}]}",
          "");
}

TEST(mistakes_are_named_with_their_line)
{
    static const char *const cases[][2] = {
        {"mod(k = 3", "line 1: invalid comparison; write it as mod(\"key\") = \"17\" (mod(k = 3)"},
        {"mod(k) = 3\nmod(k) ~ 3", "line 2: invalid comparison; write it as mod(\"key\") = \"17\" (mod(k) ~ 3)"},
        {"size(k) = 3",
         "line 1: unknown comparison target size(); use version, create, mod, value or lease (size(k) = 3)"},
        {"mod(k) = x", "line 1: \"x\" isn't a valid number (mod(k) = x)"},
        {"lease(k) = x", "line 1: \"x\" isn't a valid lease (lease(k) = x)"},
        {"mod(\"k) = 3", "line 1: unterminated quote (\") (mod(\"k) = 3)"},
        {"mod(k) = 99999999999999999999",
         "line 1: \"99999999999999999999\" isn't a valid number (mod(k) = 99999999999999999999)"},
        {"\nput k \"\\ud800\"", "line 2: invalid escape sequence; write \\\\ for a backslash (put k \"\\ud800\")"},
        {"\nlook k", "line 2: unknown operation \"look\"; use put, get or del (look k)"},
        {"\nput k v --leese=1", "line 2: --leese: unknown flag; did you mean --lease? (put k v --leese=1)"},
        {"\nget k --help", "line 2: --help can't be used in a transaction (get k --help)"},
        {"\n\n\n\nput k v", "line 5: more than three sections; each empty line ends a section (put k v)"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) check(cases[i][0], NULL, cases[i][1]);
}
