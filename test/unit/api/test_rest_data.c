/* More of the REST interface for data: raw bodies, conditions, keys that expire, pages and transactions. */
#include <stdlib.h>

#include <jansson.h>

#include "../commands.h"
#include "../unit.h"
#include "base/work.h"
#include "codec/json.h"
#include "fixture.h"

static struct fixture fixture;

static int setup(void **state)
{
    (void)state;
    fixture_open(&fixture);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close(&fixture);
    return 0;
}

/* `line` may be followed by header lines. */
static void assert_response(const char *line, const char *body, int status, const char *expected_body)
{
    struct buffer request = {0};
    const char *headers = strstr(line, "\r\n");
    int line_bytes = (int)(headers != NULL ? (size_t)(headers - line) : strlen(line));
    buffer_append_format(&request, "%.*s HTTP/1.1\r\nHost: h%s\r\nContent-Length: %zu\r\n\r\n%s", line_bytes, line,
                         headers != NULL ? headers : "", strlen(body), body);
    const char *response = fixture_send(&fixture, buffer_bytes(&request));
    buffer_free(&request);
    const char *got = fixture_body(&fixture);
    bool is_error = status >= 400;
    bool right = is_error ? strstr(got, expected_body) != NULL : strcmp(got, expected_body) == 0;
    if (fixture_status(&fixture) != status || !right) {
        fail_msg("%s %s\ngave %s\nnot %d %s", line, body, response, status, expected_body);
    }
}

/* Puts a key with a TTL, and returns the lease that the put created. */
static uint64_t put_for(const char *line, const char *body, const char *expected_begin)
{
    const char *got = strchr(fixture_request(&fixture, line, body), '{');
    assert_int_equal(fixture_status(&fixture), 200);
    assert_memory_equal(got, expected_begin, strlen(expected_begin));
    return strtoull(got + strlen(expected_begin), NULL, 10);
}

TEST_WITH(test_raw_bodies, setup, teardown)
{
    assert_response("PUT /v1/data/a/b", "{\"any\": text}\n", 200, "{\"revision\":2}");
    assert_response("GET /v1/data/a/b", "", 200, "{\"k\":\"a/b\",\"v\":\"{\\\"any\\\": text}\\n\"}");
    assert_response("GET /v1/data/a/b\r\nAccept: application/octet-stream", "", 200, "{\"any\": text}\n");
    assert_non_null(strstr((const char *)fixture.out.data, "Content-Type: application/octet-stream\r\n"));
    assert_response("PUT /v1/data/a/b", "", 200, "{\"revision\":3}");
    assert_response("GET /v1/data/a/b", "", 200, "{\"k\":\"a/b\",\"v\":\"\"}");
    assert_response("GET /v1/data/a/b?revision=2\r\nAccept: application/octet-stream", "", 200, "{\"any\": text}\n");
    assert_response("GET /v1/data/a/b?revision=9", "", 400, "future_revision");
    assert_response("PUT /v1/data/", "x", 400, "empty_key");
    fixture.host.value_bytes_max = 3;
    assert_response("PUT /v1/data/a", "four", 413, "the value has 4 bytes; the limit is 3");
}

TEST_WITH(test_compare_and_set, setup, teardown)
{
    assert_response("PUT /v1/data/a\r\nIf-Match: *", "0", 412, "precondition_failed");
    assert_response("PUT /v1/data/a\r\nIf-None-Match: *", "1", 200, "{\"revision\":2}");
    assert_response("PUT /v1/data/a\r\nIf-None-Match: *", "2", 412, "precondition_failed");
    assert_non_null(strstr(fixture_request(&fixture, "GET /v1/data/a", NULL), "\r\nETag: \"2\"\r\n"));
    assert_response("PUT /v1/data/a\r\nIf-Match: \"2\"", "3", 200, "{\"revision\":3}");
    assert_response("PUT /v1/data/a\r\nIf-Match: \"2\"", "4", 412, "precondition_failed");
    assert_response("PUT /v1/data/a\r\nIf-None-Match: \"3\"", "4", 412, "precondition_failed");
    assert_response("DELETE /v1/data/a\r\nIf-Match: \"2\"", "", 412, "precondition_failed");
    assert_response("GET /v1/data/a", "", 200, "{\"k\":\"a\",\"v\":\"3\"}");
    assert_response("DELETE /v1/data/a\r\nIf-Match: W/\"3\"", "", 200, "{\"deleted\":true,\"revision\":4}");
    assert_response("DELETE /v1/data/a\r\nIf-None-Match: \"3\"", "", 200, "{\"deleted\":false,\"revision\":4}");
    static const char *const bad[] = {"\"x\"", "", "\"2\", \"3\"", "\"0\"", "\"-1\"", "\"99999999999999999999\"", "\""};
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        struct buffer line = {0};
        buffer_append_format(&line, "PUT /v1/data/a\r\nIf-Match: %s", bad[i]);
        buffer_append_byte(&line, 0);
        assert_response((const char *)line.data, "x", 400, "If-Match must be * or one ETag");
        buffer_free(&line);
    }
    assert_int_equal(store_key_count(fixture_store(&fixture)), 0);
}

/* POST honors the same options as PUT. Otherwise a client that asks for a lock could overwrite another client's. */
TEST_WITH(test_options_with_the_key_in_the_body, setup, teardown)
{
    const char *body = "{\"k\":\"a\",\"v\":\"1\"}";
    assert_response("POST /v1/data\r\nIf-Match: *", body, 412, "precondition_failed");
    assert_response("POST /v1/data\r\nIf-None-Match: *", body, 200, "{\"revision\":2}");
    assert_response("POST /v1/data\r\nIf-None-Match: *", "{\"k\":\"a\",\"v\":\"2\"}", 412, "precondition_failed");
    assert_response("GET /v1/data/a", "", 200, body);
    assert_response("POST /v1/data\r\nIf-Match: \"2\"", "{\"k\":\"a\",\"v_base64\":\"Mw==\"}", 200, "{\"revision\":3}");
    assert_response("GET /v1/data/a", "", 200, "{\"k\":\"a\",\"v\":\"3\"}");
    uint64_t lease = put_for("POST /v1/data?ttl=30", body, "{\"revision\":4,\"ttl\":30,\"lease\":\"");
    assert_int_equal(store_lease_find(fixture_store(&fixture), lease)->key_count, 1);
    assert_response("POST /v1/data", body, 200, "{\"revision\":5}");
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 0);
    assert_response("POST /v1/data\r\nIf-None-Match: x", body, 400, "If-None-Match must be * or one ETag");
    assert_response("POST /v1/data?ttl=0", body, 400, "must be a number from 1 to 9000000000");
}

TEST_WITH(test_conditional_gets, setup, teardown)
{
    fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
    assert_response("GET /v1/data/a\r\nIf-None-Match: \"2\"", "", 304, "");
    assert_non_null(
        strstr((const char *)fixture.out.data, "\r\nContent-Length: 18\r\nETag: \"2\"\r\nCache-Control: no-store\r\n"));
    assert_response("GET /v1/data/a\r\nIf-None-Match: \"1\"", "", 200, "{\"k\":\"a\",\"v\":\"1\"}");
    assert_response("GET /v1/data/a\r\nIf-Match: \"1\"", "", 412, "precondition_failed");
    /* Lists of tags, and tags that a proxy has changed. */
    assert_response("GET /v1/data/a\r\nIf-None-Match: \"1\", W/\"2\",\"x\"", "", 304, "");
    assert_response("GET /v1/data/a\r\nIf-None-Match: \"1\"\r\nIf-None-Match: \"2\"", "", 304, "");
    assert_response("GET /v1/data/a\r\nIf-None-Match: *", "", 304, "");
    static const char *const others[] = {
        "\"1\", \"3\"", "\"2-gzip\"", "\"abc\"", "\"1,2,3\"", "\"", "", "\"99999999999999999999\""};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
        struct buffer line = {0};
        buffer_append_format(&line, "GET /v1/data/a\r\nIf-None-Match: %s", others[i]);
        buffer_append_byte(&line, 0);
        assert_response((const char *)line.data, "", 200, "{\"k\":\"a\",\"v\":\"1\"}");
        buffer_free(&line);
    }
    assert_response("GET /v1/data/a\r\nIf-Match: \"abc\"", "", 412, "precondition_failed");
    assert_response("GET /v1/data/a\r\nIf-Match: \"1\", \"2\"", "", 200, "{\"k\":\"a\",\"v\":\"1\"}");
    /* A request's conditions don't apply to the next request. */
    assert_response("GET /v1/data/a", "", 200, "{\"k\":\"a\",\"v\":\"1\"}");
}

TEST_WITH(test_keys_that_expire, setup, teardown)
{
    fixture.host.lease_ttl_min_s = 2;
    struct store *store = fixture_store(&fixture);
    uint64_t lease = put_for("PUT /v1/data/a?ttl=30", "1", "{\"revision\":2,\"ttl\":30,\"lease\":\"");
    assert_int_equal(store_lease_find(store, lease)->key_count, 1);
    put_for("PUT /v1/data/b?ttl=1", "1", "{\"revision\":3,\"ttl\":2,\"lease\":\"");
    struct entry *revoke = command_lease_revoke(lease);
    assert_int_equal(fixture_apply(&fixture, revoke).error, ERR_OK);
    entry_unref(revoke);
    assert_response("GET /v1/data/a", "", 404, "not_found");
    /* A condition that doesn't hold leaves no lease behind. */
    assert_response("PUT /v1/data/b?ttl=30\r\nIf-None-Match: *", "2", 412, "precondition_failed");
    assert_int_equal(store_lease_count(store), 1);
    assert_response("PUT /v1/data/b", "3", 200, "{\"revision\":5}"); /* the key is now permanent */
    assert_int_equal(store_lease_count(store), 0);
    static const char *const bad[] = {"0", "-1", "x", "", "9000000001", "1.5"};
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        struct buffer line = {0};
        buffer_append_format(&line, "PUT /v1/data/a?ttl=%s", bad[i]);
        buffer_append_byte(&line, 0);
        assert_response((const char *)line.data, "x", 400, "must be a number from 1 to 9000000000");
        buffer_free(&line);
    }
}

/* Each put with a TTL creates a lease. The next change of the key revokes the lease, unless another key uses it. */
TEST_WITH(test_leases_go_with_their_keys, setup, teardown)
{
    const struct store *store = fixture_store(&fixture);
    for (int i = 0; i < 5; i++) fixture_request(&fixture, "PUT /v1/data/a?ttl=30", "1");
    assert_int_equal(store_lease_count(store), 1);
    struct buffer put = {0};
    buffer_append_format(&put, "{\"key\":\"Yg==\",\"lease\":\"%llu\"}",
                         (unsigned long long)store_lease_at(store, 0)->id);
    buffer_append_byte(&put, 0);
    fixture_request(&fixture, "POST /v3/kv/put", (const char *)put.data);
    buffer_free(&put);
    fixture_request(&fixture, "DELETE /v1/data/a", NULL);
    assert_int_equal(store_lease_count(store), 1);
    fixture_request(&fixture, "DELETE /v1/data/b", NULL);
    assert_int_equal(store_lease_count(store), 0);
    /* A lease that a client created belongs to the client. */
    fixture_request(&fixture, "POST /v3/lease/grant", "{\"ID\":\"9\",\"TTL\":\"30\"}");
    fixture_request(&fixture, "POST /v3/kv/put", "{\"key\":\"YQ==\",\"lease\":\"9\"}");
    assert_int_equal(store_lease_find(store, 9)->key_count, 1);
    fixture_request(&fixture, "PUT /v1/data/a?ttl=30", "1");
    fixture_request(&fixture, "DELETE /v1/data/a", NULL);
    assert_int_equal(store_lease_count(store), 1);
}

/* Errors between the steps of a write. */
TEST_WITH(test_every_error_of_a_write, setup, teardown)
{
    for (int error = ERR_OK + 1; error < ERROR_COUNT; error++) {
        fixture.error = (enum error)error;
        assert_response("PUT /v1/data/a?ttl=30", "1", error_http_status(fixture.error), error_code(fixture.error));
        assert_response("DELETE /v1/data/a\r\nIf-Match: *", "", error_http_status(fixture.error),
                        error_code(fixture.error));
    }
}

/* A rejected put leaves no lease behind. After a timeout the lease stays, since the key may exist. */
TEST_WITH(test_leases_of_rejected_puts, setup, teardown)
{
    fixture.failing = COMMAND_TXN;
    fixture.error = ERR_DENIED;
    assert_response("PUT /v1/data/a?ttl=30", "1", 403, "permission_denied");
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 0);
    fixture.error = ERR_TIMEOUT;
    assert_response("PUT /v1/data/a?ttl=30", "1", 504, "timeout");
    assert_int_equal(store_lease_count(fixture_store(&fixture)), 1);
}

/* ---- pages ---- */

TEST_WITH(test_pages_of_one_revision, setup, teardown)
{
    static const char *const keys[] = {"a", "b", "b/1", "b/2 +&", "b/3", "c"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        fixture_put(&fixture, bytes_of_string(keys[i]), bytes_of_string("x"));
    }
    assert_response("GET /v1/data?prefix=b/&limit=2", "", 200,
                    "{\"revision\":7,\"data\":[{\"k\":\"b/1\",\"v\":\"x\",\"revision\":4},"
                    "{\"k\":\"b/2 +&\",\"v\":\"x\",\"revision\":5}],"
                    "\"next\":\"/v1/data?revision=7&limit=2&prefix=b/&after=b/2%20%2B%26\"}");
    /* Later pages don't show later changes. */
    fixture_put(&fixture, bytes_of_string("b/3"), bytes_of_string("later"));
    fixture_put(&fixture, bytes_of_string("b/4"), bytes_of_string("later"));
    assert_response("GET /v1/data?revision=7&limit=2&prefix=b/&after=b/2%20%2B%26", "", 200,
                    "{\"revision\":7,\"data\":[{\"k\":\"b/3\",\"v\":\"x\",\"revision\":6}]}");
    assert_response("GET /v1/data?keys_only=true&limit=1", "", 200,
                    "{\"revision\":9,\"data\":[{\"k\":\"a\",\"v_bytes\":1,\"revision\":2}],"
                    "\"next\":\"/v1/data?revision=9&limit=1&keys_only=true&after=a\"}");
    assert_response("GET /v1/data?prefix=nothing", "", 200, "{\"revision\":9,\"data\":[]}");
    assert_response("GET /v1/data?prefix=b&after=a&limit=1&keys_only=true&revision=3", "", 200,
                    "{\"revision\":3,\"data\":[{\"k\":\"b\",\"v_bytes\":1,\"revision\":3}]}");
    assert_response("GET /v1/data?limit=0", "", 400, "must be a number from 1 to 10000");
    assert_response("GET /v1/data?keys_only=yes", "", 400, "must be true or false");
    assert_response("GET /v1/data?prefix=%zz", "", 400, "invalid percent-encoding");
    assert_response("GET /v1/data?revision=99", "", 400, "future_revision");
    assert_int_equal(store_compact(fixture_store(&fixture), 8), ERR_OK);
    assert_response("GET /v1/data?revision=7", "", 410, "compacted");
}

/* Following `next` returns each key once, whatever the size of the keys. Paging also terminates for the highest
   possible prefix. */
TEST_WITH(test_paging, setup, teardown)
{
    struct buffer value = {0}, line = {0};
    for (size_t i = 0; i < 300000; i++) buffer_append_byte(&value, 'v');
    for (int i = 0; i < 20; i++) {
        uint8_t key[] = {0xff, 0xff, (uint8_t)(i * 13)};
        fixture_put(&fixture, bytes_of(key, sizeof key), buffer_bytes(&value));
    }
    fixture_put(&fixture, bytes_of_string("before"), bytes_of_string("x"));
    buffer_append_string(&line, "GET /v1/data?prefix=%ff%FF");
    size_t count = 0, pages = 0;
    while (line.size > 0) {
        buffer_append_byte(&line, 0);
        fixture_request(&fixture, (const char *)line.data, NULL);
        assert_int_equal(fixture_status(&fixture), 200);
        assert_true(fixture.out.size < 2u << 20);
        json_t *page = json_loads(fixture_body(&fixture), 0, NULL);
        count += json_array_size(json_object_get(page, "data"));
        pages++;
        buffer_clear(&line);
        const char *next = json_string_value(json_object_get(page, "next"));
        if (next != NULL) buffer_append_format(&line, "GET %s", next);
        json_decref(page);
    }
    assert_int_equal(count, 20);
    assert_true(pages >= 5);
    buffer_free(&value);
    buffer_free(&line);
}

/* Common prefixes are listed in key order, without reading the keys below them. A page that ends with a prefix is
   continued after all of that prefix's keys. */
TEST_WITH(test_one_level_of_a_tree, setup, teardown)
{
    static const char *const keys[] = {"a", "r", "r/", "r/a/1", "r/a/2/3", "r/b", "r/c/", "r/c/9", "r/d/x", "r0"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        fixture_put(&fixture, bytes_of_string(keys[i]), bytes_of_string("x"));
    }
    static const char *const items[] = {
        "{\"k\":\"r/\",\"v_bytes\":1,\"revision\":4}",
        "{\"k\":\"r/a/\",\"folder\":true}",
        "{\"k\":\"r/b\",\"v_bytes\":1,\"revision\":7}",
        "{\"k\":\"r/c/\",\"folder\":true}",
        "{\"k\":\"r/d/\",\"folder\":true}",
    };
    struct buffer all = {0};
    for (size_t i = 0; i < ARRAY_COUNT(items); i++) buffer_append_format(&all, "%s%s", i > 0 ? "," : "", items[i]);
    for (int limit = 1; limit <= 6; limit++) {
        struct buffer line = {0}, found = {0};
        buffer_append_format(&line, "GET /v1/data?prefix=r/&separator=/&keys_only=true&limit=%d", limit);
        while (line.size > 0) {
            buffer_append_byte(&line, 0);
            fixture_request(&fixture, (const char *)line.data, NULL);
            const char *body = strstr(fixture_body(&fixture), "[") + 1;
            buffer_append_format(&found, "%s%.*s", found.size > 0 ? "," : "", (int)(strstr(body, "]") - body), body);
            json_t *page = json_loads(fixture_body(&fixture), 0, NULL);
            assert_true(json_array_size(json_object_get(page, "data")) <= (size_t)limit);
            const char *next = json_string_value(json_object_get(page, "next"));
            buffer_clear(&line);
            if (next != NULL) buffer_append_format(&line, "GET %s", next);
            json_decref(page);
        }
        buffer_append_byte(&all, 0), buffer_append_byte(&found, 0);
        assert_string_equal((const char *)found.data, (const char *)all.data);
        all.size--;
        buffer_free(&line);
        buffer_free(&found);
    }
    buffer_free(&all);
    assert_response("GET /v1/data?separator=/&keys_only=true", "", 200,
                    "{\"revision\":11,\"data\":[{\"k\":\"a\",\"v_bytes\":1,\"revision\":2},{\"k\":\"r\",\"v_bytes\":1,"
                    "\"revision\":3},"
                    "{\"k\":\"r/\",\"folder\":true},{\"k\":\"r0\",\"v_bytes\":1,\"revision\":11}]}");
    /* An older revision lists the keys of that time. */
    assert_response(
        "GET /v1/data?prefix=r/&separator=/&revision=5&keys_only=true", "", 200,
        "{\"revision\":5,\"data\":[{\"k\":\"r/\",\"v_bytes\":1,\"revision\":4},{\"k\":\"r/a/\",\"folder\":true}]}");
}

/* No key can follow the keys of a prefix that consists of 0xff bytes. A separator may have several bytes. */
TEST_WITH(test_binary_prefixes, setup, teardown)
{
    fixture_put(&fixture, bytes_of("\xff\xff\x01", 3), bytes_of_string("x"));
    fixture_put(&fixture, bytes_of_string("a::b::c"), bytes_of_string("x"));
    fixture_put(&fixture, bytes_of_string("a:b"), bytes_of_string("x"));
    assert_response("GET /v1/data?separator=%FF%ff&keys_only=true&after=b", "", 200,
                    "{\"revision\":4,\"data\":[{\"k_base64\":\"//8=\",\"folder\":true}]}");
    assert_response("GET /v1/data?separator=%ff%ff&after=%ff%ff", "", 200, "{\"revision\":4,\"data\":[]}");
    assert_response(
        "GET /v1/data?separator=::&keys_only=true&limit=2", "", 200,
        "{\"revision\":4,\"data\":[{\"k\":\"a::\",\"folder\":true},{\"k\":\"a:b\",\"v_bytes\":1,\"revision\":4}],"
        "\"next\":\"/v1/data?revision=4&limit=2&keys_only=true&separator=%3A%3A&after=a%3Ab\"}");
}

/* A range end of one zero byte means all keys, but a prefix may begin with that byte. */
TEST_WITH(test_a_prefix_that_begins_with_a_zero, setup, teardown)
{
    fixture_put(&fixture, bytes_of("\0/a", 3), bytes_of_string("x"));
    fixture_put(&fixture, bytes_of_string("b/1"), bytes_of_string("x"));
    fixture_put(&fixture, bytes_of_string("c"), bytes_of_string("x"));
    assert_response("GET /v1/data?separator=/&keys_only=true", "", 200,
                    "{\"revision\":4,\"data\":[{\"k\":\"\\u0000/\",\"folder\":true},{\"k\":\"b/\",\"folder\":true},"
                    "{\"k\":\"c\",\"v_bytes\":1,\"revision\":4}]}");
}

/* Searching for a long separator can compare most of it at every offset of a key. That must count as work, and end the
   page early, or one list delays all other clients. The following pages still return every key exactly once. */
TEST_WITH(test_a_long_separator_ends_the_page_early, setup, teardown)
{
    enum { KEY_COUNT = 12, SEPARATOR_BYTES = 250 };
    static uint8_t key[60000];
    memset(key, 'a', sizeof key);
    for (int i = 0; i < KEY_COUNT; i++) {
        key[0] = (uint8_t)('A' + i);
        fixture_put(&fixture, bytes_of(key, sizeof key), bytes_of_string("x"));
    }

    struct buffer line = {0};
    buffer_append_format(&line, "GET /v1/data?keys_only=true&separator=%.*sba%c", SEPARATOR_BYTES - 2, key + 1, 0);
    size_t listed = 0;
    while (line.size > 0) {
        uint64_t begun = work_done();
        fixture_request(&fixture, (const char *)line.data, NULL);
        uint64_t work = work_done() - begun;
        assert_int_equal(fixture_status(&fixture), 200);

        json_t *page = json_loads(fixture_body(&fixture), 0, NULL);
        json_t *items = json_object_get(page, "data");
        uint64_t compared_bytes = json_array_size(items) * (sizeof key - SEPARATOR_BYTES) * SEPARATOR_BYTES;
        /* A page may search for 4 steps. The key that exceeds this, and the page's two boundaries, add 2 steps each. */
        assert_in_range(work, compared_bytes / WORK_BYTES_PER_UNIT / 2, 10 * WORK_STEP_MAX);
        for (size_t i = 0; i < json_array_size(items); i++) {
            assert_int_equal(json_string_value(json_object_get(json_array_get(items, i), "k"))[0], 'A' + listed++);
        }

        const char *next = json_string_value(json_object_get(page, "next"));
        buffer_clear(&line);
        if (next != NULL) buffer_append_format(&line, "GET %s%c", next, 0);
        json_decref(page);
    }
    assert_int_equal(listed, KEY_COUNT);
    buffer_free(&line);
}

TEST_WITH(test_deleting_by_prefix, setup, teardown)
{
    static const char *const keys[] = {"a", "b", "b/1", "b/2", "c"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        fixture_put(&fixture, bytes_of_string(keys[i]), bytes_of_string("x"));
    }
    /* A typo must not delete all keys, or cause a condition to be ignored. */
    assert_response("DELETE /v1/data", "", 400, "missing or empty");
    assert_response("DELETE /v1/data?prefix=", "", 400, "missing or empty");
    assert_response("DELETE /v1/data?perfix=b/", "", 400, "did you mean \\\"prefix\\\"?");
    assert_response("DELETE /v1/data?prefix=b/\r\nIf-Match: \"4\"", "", 400, "apply to a single key");
    assert_int_equal(store_key_count(fixture_store(&fixture)), 5);
    assert_response("DELETE /v1/data?prefix=b%2f", "", 200, "{\"deleted\":true,\"count\":2,\"revision\":7}");
    assert_response("DELETE /v1/data?prefix=b/", "", 200, "{\"deleted\":false,\"count\":0,\"revision\":7}");
    assert_int_equal(store_key_count(fixture_store(&fixture)), 3);
}

/* ---- transactions ---- */

TEST_WITH(test_transactions, setup, teardown)
{
    assert_response("POST /v1/txn",
                    "{\"if\":[{\"k\":\"a\",\"revision\":0}],\"then\":[{\"op\":\"put\",\"k\":\"a\",\"v\":\"1\"},"
                    "{\"op\":\"put\",\"k_base64\":\"/w==\",\"v_base64\":\"/w==\"},{\"op\":\"get\",\"k\":\"a\"}]}",
                    200,
                    "{\"succeeded\":true,\"revision\":2,\"results\":[{\"revision\":2},{\"revision\":2},"
                    "{\"k\":\"a\",\"v\":\"1\",\"revision\":2}]}");
    assert_response(
        "POST /v1/txn",
        "{\"if\":[{\"k\":\"a\",\"revision\":2},{\"k\":\"a\",\"v\":\"2\"}],\"then\":[{\"op\":\"delete\",\"k\":\"a\"}],"
        "\"else\":[{\"op\":\"get\",\"k\":\"b\"},{\"op\":\"delete\",\"k\":\"b\"}]}",
        200, "{\"succeeded\":false,\"revision\":2,\"results\":[null,{\"deleted\":false}]}");
    assert_response("POST /v1/txn",
                    "{\"if\":[{\"k\":\"a\",\"v\":\"1\"},{\"k\":\"a\",\"revision\":2.0}],\"then\":[{\"op\":\"delete\","
                    "\"k\":\"a\"}]}",
                    200, "{\"succeeded\":true,\"revision\":3,\"results\":[{\"deleted\":true}]}");
    assert_response("POST /v1/txn", "{}", 200, "{\"succeeded\":true,\"revision\":3,\"results\":[]}");
}

/* The member's store lacks the lease when the put arrives, and has it after the read barrier. */
static void assert_rejected_on_a_lagging_member(const char *request_text, uint64_t lease)
{
    struct http1_request request;
    http1_parser_feed(fixture.parser, bytes_of_string(request_text));
    assert_int_equal(http1_parser_next(fixture.parser, &request), ERR_OK);
    buffer_clear(&fixture.out);
    assert_int_equal(api_begin(&fixture.api, &fixture.call, &request, &fixture.out), API_READ);
    assert_int_equal(http1_parser_next(fixture.parser, &request), ERR_NOT_READY);

    struct entry *grant = command_encode(&(struct command){COMMAND_LEASE_GRANT, .grant = {lease, 60, true}});
    fixture_apply(&fixture, grant);
    entry_unref(grant);
    assert_int_equal(api_finish(&fixture.call, &(struct kv_result){.error = ERR_OK}, &fixture.out), API_DONE);
    assert_non_null(strstr(buffer_string(&fixture.out), "can't be shared"));
    assert_int_equal(fixture_status(&fixture), 400);
}

TEST_WITH(test_a_member_that_lags_rejects_the_lease_of_a_ttl, setup, teardown)
{
    assert_rejected_on_a_lagging_member("PUT /v1/data/b?lease=7 HTTP/1.1\r\nHost: h\r\n\r\n", 7);
    assert_rejected_on_a_lagging_member("POST /v1/txn HTTP/1.1\r\nHost: h\r\nContent-Length: 50\r\n\r\n"
                                        "{\"then\":[{\"op\":\"put\",\"k\":\"b\",\"v\":\"\",\"lease\":\"8\"}]}",
                                        8);
}

TEST_WITH(test_a_transaction_that_only_reads_needs_a_read_barrier_and_no_entry, setup, teardown)
{
    const char *body = "{\"if\":[{\"k\":\"a\",\"v\":\"2\"}],\"else\":[{\"op\":\"get\",\"k\":\"a\"}]}";
    fixture_request(&fixture, "PUT /v1/data/a", "1");
    assert_response("POST /v1/txn", body, 200,
                    "{\"succeeded\":false,\"revision\":2,\"results\":[{\"k\":\"a\",\"v\":\"1\",\"revision\":2}]}");
    assert_int_equal(fixture.wait, API_READ);
    assert_int_equal(fixture.proposed, 0);

    fixture.error = ERR_NO_LEADER;
    assert_response("POST /v1/txn", body, 503, "no_leader");
}

TEST_WITH(test_a_put_with_a_known_lease_needs_no_read_barrier, setup, teardown)
{
    fixture_request(&fixture, "POST /v3/lease/grant", "{\"ID\":7,\"TTL\":60}");
    assert_response("PUT /v1/data/a?lease=7", "1", 200, "{\"revision\":2}");
    assert_int_equal(fixture.wait, API_PROPOSE);
    assert_int_equal(fixture.proposed, COMMAND_PUT);
}

TEST_WITH(test_bad_transactions, setup, teardown)
{
    static const struct {
        const char *body, *part;
    } samples[] = {
        {"", "empty"},
        {"[]", "object"},
        {"{\"when\":[]}", "did you mean"},
        {"{\"if\":{}}", "must be a list of objects"},
        {"{\"if\":[1]}", "must be a list of objects"},
        {"{\"if\":[{\"k\":\"a\"}]}", "a condition needs"},
        {"{\"if\":[{\"k\":\"a\",\"revision\":1,\"v\":\"1\"}]}", "a condition needs"},
        {"{\"if\":[{\"k\":\"a\",\"revision\":-1}]}", "a nonnegative integer"},
        {"{\"if\":[{\"k\":\"a\",\"revision\":\"1\"}]}", "a nonnegative integer"},
        {"{\"if\":[{\"k\":\"a\",\"revision\":1.5}]}", "a nonnegative integer"},
        {"{\"if\":[{\"revision\":1}]}", "the key is missing"},
        {"{\"then\":[{\"k\":\"a\"}]}", "\\\"op\\\" must be"},
        {"{\"then\":[{\"op\":\"post\",\"k\":\"a\"}]}", "\\\"op\\\" must be"},
        {"{\"then\":[{\"op\":\"put\",\"k\":\"a\"}]}", "the value is missing"},
        {"{\"then\":[{\"op\":\"get\",\"k\":\"a\",\"v\":\"1\"}]}", "a put also needs a value"},
        {"{\"then\":[{\"op\":\"put\",\"k\":\"a\",\"v\":\"1\",\"lease\":1}]}", "must be a string"},
        {"{\"if\":[{\"k\":\"a\",\"v\":\"1\",\"lease\":\"1\"}]}", "unknown field \\\"lease\\\""},
        {"{\"then\":[{\"op\":\"put\",\"k\":\"a\",\"v\":\"1\"},{\"op\":\"put\",\"k\":\"a\",\"v\":\"1\"}]}",
         "changes the same key twice"},
        {"{\"then\":[{\"op\":\"put\",\"k\":\"a\",\"v\":\"1\"},{\"op\":\"delete\",\"k\":\"a\"}]}",
         "changes the same key twice"},
        {"{\"then\":[{\"op\":\"put\",\"k\":\"a\",\"v_base64\":\"*\"}]}", "base64"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(samples); i++) {
        assert_response("POST /v1/txn", samples[i].body, 400, samples[i].part);
        assert_int_equal(fixture.proposed, 0);
    }
    struct buffer body = {0};
    buffer_append_string(&body, "{\"then\":[");
    for (int i = 0; i < 128; i++)
        buffer_append_format(&body, "%s{\"op\":\"put\",\"k\":\"%d\",\"v\":\"\"}", i > 0 ? "," : "", i);
    size_t largest = body.size;
    buffer_append_string(&body, "]}");
    buffer_append_byte(&body, 0);
    fixture_request(&fixture, "POST /v1/txn", (const char *)body.data);
    assert_int_equal(fixture_status(&fixture), 200);
    body.size = largest;
    buffer_append_string(&body, ",{\"op\":\"get\",\"k\":\"a\"}]}");
    buffer_append_byte(&body, 0);
    assert_response("POST /v1/txn", (const char *)body.data, 400, "more than 128 items");
    buffer_free(&body);
}

/* The log has only the user's number, so the command is denied like one without a user. */
TEST_WITH(test_a_command_from_before_users_were_known, setup, teardown)
{
    fixture.error = ERR_ANONYMOUS;
    assert_response("PUT /v1/data/a", "1", 401, "no_user");
    fixture.call.awaited_request.caller.unchecked = true;
    assert_response("PUT /v1/data/a", "1", 503, "not_ready");
    assert_response("POST /v3/kv/put", "{\"key\":\"YQ==\"}", 503, "etcdserver: no leader");
}
