#include "api/routes.h"

#include <stdio.h>

#include <jansson.h>

#include "../unit.h"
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

TEST_WITH(test_unknown_paths, setup, teardown)
{
    static const char *const lines[] = {
        "GET /",
        "GET /v1",
        "GET /v1/",
        "GET /v1/dat",
        "GET /v1/database",
        "POST /v1/data2",
        "GET /v2/data/a",
        "GET /V1/data/a",
        "GET /v1//data/a",
        "GET /health/",
        "GET /healthz",
        "GET /livezz",
        "GET /readyz2",
        "GET /livez/bogus",
        "GET /readyz/x",
        "GET /metrics/",
        "GET /version/1",
        "GET /v1/cluster/",
        "DELETE /a",
        "OPTIONS *",
        "GET /%76ersion",
        "GET /livez/linearizable_read",
        "GET /favicon.ico",
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        const char *response = fixture_request(&fixture, lines[i], "");
        if (fixture_status(&fixture) != 404 || strstr(response, "\"no_route\"") == NULL)
            fail_msg("%s: %s", lines[i], response);
    }
    fixture_request(&fixture, "POST /nowhere", "{}");
    assert_int_equal(fixture_status(&fixture), 404);
}

/* Each path rejects unknown parameters, and accepts its own. */
TEST_WITH(test_parameters, setup, teardown)
{
    static const struct {
        const char *line;
        const char *meant; /* the suggested parameter; NULL if there is no suggestion */
    } slips[] = {
        {"PUT /v1/data/a?tll=60", "ttl"},
        {"PUT /v1/data/a?TTL=60", "ttl"},
        {"POST /v1/data?tll=60", "ttl"},
        {"GET /v1/data?perfix=a", "prefix"},
        {"GET /v1/data?prefix=a&keysonly=true", "keys_only"},
        {"GET /v1/data?keys-only=true", "keys_only"},
        {"HEAD /v1/data?limt=1", NULL}, /* its response has no body */
        {"DELETE /v1/data?prefx=a", "prefix"},
        {"GET /v1/data/a?revison=1", "revision"},
        {"GET /v1/data/a?prefix=true", NULL},
        {"DELETE /v1/data/a?recurse=true", NULL},
        {"GET /v1/watch?form_revision=1", "from_revision"},
        {"GET /v1/watch?prefix=a&revision=7", NULL},
        {"POST /v1/txn?ttl=60", NULL},
        {"POST /v1/snapshot?x", NULL},
        {"GET /v1/cluster?x=1", NULL},
        {"GET /health?serialisable=true", "serializable"},
        {"GET /livez?verbos", "verbose"},
        {"GET /livez/serializable_read?verbos", "verbose"},
        {"GET /readyz?exlude=x", "exclude"},
        {"GET /version?x", NULL},
        {"GET /metrics?x", NULL},
        {"GET /v1/data?%70refix=a", NULL},
        {"GET /v1/data?=a", NULL},
        {"GET /v1/data?prefix=a&prefix=b", NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(slips); i++) {
        const char *response = fixture_request(&fixture, slips[i].line, "{\"k\":\"a\",\"v\":\"1\"}");
        char hint[64];
        snprintf(hint, sizeof hint, "did you mean \\\"%s\\\"?", slips[i].meant != NULL ? slips[i].meant : "");
        if (fixture_status(&fixture) != 400 || (slips[i].meant != NULL && strstr(response, hint) == NULL)) {
            fail_msg("%s: %s", slips[i].line, response);
        }
        assert_int_equal(fixture.proposed, 0);
    }
    static const char *const good[] = {
        "PUT /v1/data/a?ttl=60",      "PUT /v1/data/a?",           "GET /v1/data?&limit=1&",
        "GET /health?serializable=x", "GET /readyz?verbose",       "GET /health?exclude=CORRUPT&exclude=NOSPACE",
        "GET /v1/data/a?revision=1",  "GET /v1/data?prefix=tll=5", "POST /v3/kv/range?what=ever",
    };
    for (size_t i = 0; i < ARRAY_COUNT(good); i++) {
        const char *response = fixture_request(&fixture, good[i], "{\"key\":\"YQ==\"}");
        if (fixture_status(&fixture) == 400) fail_msg("%s: %s", good[i], response);
    }
}

TEST_WITH(test_bad_methods, setup, teardown)
{
    static const struct {
        const char *path;
        const char *allow;
    } paths[] = {
        {"/v1/data", "GET, HEAD, POST, DELETE"},
        {"/v1/data/a", "GET, HEAD, PUT, DELETE"},
        {"/v1/txn", "POST"},
        {"/v1/leases", "POST"},
        {"/v1/locks/a", "GET, HEAD, POST, DELETE"},
        {"/v1/leases/7", "GET, HEAD, DELETE"},
        {"/v1/leases/7/keepalive", "POST"},
        {"/v1/snapshot", "POST"},
        {"/v1/cluster", "GET, HEAD"},
        {"/health", "GET, HEAD"},
        {"/livez", "GET, HEAD"},
        {"/readyz", "GET, HEAD"},
        {"/version", "GET, HEAD"},
        {"/metrics", "GET, HEAD"},
        {"/livez/serializable_read", "GET, HEAD"},
    };
    static const char *const methods[] = {"GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH", "get"};
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        for (size_t j = 0; j < sizeof methods / sizeof methods[0]; j++) {
            struct buffer line = {0}, header = {0};
            buffer_append_format(&line, "%s %s", methods[j], paths[i].path);
            buffer_append_byte(&line, 0);
            buffer_append_format(&header, "\r\nAllow: %s\r\n", paths[i].allow);
            buffer_append_byte(&header, 0);
            const char *response = fixture_request(&fixture, (const char *)line.data, "");
            bool allowed = strstr(paths[i].allow, methods[j]) != NULL;
            assert_int_equal(fixture_status(&fixture) != 405, allowed);
            assert_int_equal(strstr(response, (const char *)header.data) == NULL, allowed);
            if (!allowed && j != 1) {
                assert_non_null(strstr(response, "\"method_not_allowed\""));
                assert_non_null(strstr(fixture_body(&fixture), paths[i].allow));
            }
            buffer_free(&line);
            buffer_free(&header);
        }
    }
}

struct cross_origin_sample {
    const char *headers;
    bool rejected;
};

static const struct cross_origin_sample cross_origin_samples[] = {
    /* curl, and clients for etcd */
    {"", false},
    {"Sec-Fetch-Mode: cors\r\n", false},
    /* browsers */
    {"Sec-Fetch-Site: same-origin\r\nOrigin: http://db:7777\r\n", false},
    {"Sec-Fetch-Site: none\r\n", false},
    {"Sec-Fetch-Site: cross-site\r\nOrigin: http://evil.example\r\n", true},
    {"Origin: http://localhost:3000\r\nsec-fetch-site: same-site\r\n", true},
    {"Sec-Fetch-Site: cross-site\r\n", true},
    {"Sec-Fetch-Site: what-comes-next\r\n", true},
    /* a proxy changes Host, but the browser still knows the origin */
    {"Sec-Fetch-Site: same-origin\r\nOrigin: https://db.example\r\n", false},
    /* browsers that send only Origin: old ones, and all browsers for plain HTTP addresses other than localhost */
    {"Origin: http://db:7777\r\n", false},
    {"origin: https://db:7777\r\n", false},
    {"Origin: http://evil.example\r\n", true},
    {"Origin: http://db\r\n", true},
    {"Origin: http://db:77777\r\n", true},
    {"Origin: http://evil-db:7777\r\n", true},
    {"Origin: http://evil.db:7777\r\n", true},
    {"Origin: db:7777\r\n", true},
    {"Origin: x\r\n", true},
    {"Origin: null\r\n", true},
};

/* Requests that a browser sends for a page of another origin can't change anything. All other requests are served
   normally. */
TEST_WITH(test_pages_of_other_origins, setup, teardown)
{
    static const struct {
        const char *line, *body;
        bool is_protected;
    } requests[] = {
        {"POST /v1/data", "{\"k\":\"a\",\"v\":\"1\"}", true},
        {"PUT /v1/data/a", "1", true},
        {"DELETE /v1/data/a", "", true},
        {"POST /v1/txn", "{\"then\":[{\"op\":\"delete\",\"k\":\"a\"}]}", true},
        {"POST /v1/snapshot", "", true},
        {"POST /v3/kv/put", "{\"key\":\"YQ==\",\"value\":\"MQ==\"}", true},
        {"POST /v3/kv/deleterange", "{\"key\":\"YQ==\"}", true},
        {"GET /v1/data/a", "", true},
        {"HEAD /v1/data/a", "", true},
        {"GET /version", "", false},
        {"OPTIONS /v1/data", "", false},
    };
    for (size_t i = 0; i < ARRAY_COUNT(requests); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(cross_origin_samples); j++) {
            const struct cross_origin_sample *sample = &cross_origin_samples[j];
            struct buffer request = {0};
            buffer_append_format(&request, "%s HTTP/1.1\r\nHost: db:7777\r\nContent-Type: text/plain\r\n%s",
                                 requests[i].line, sample->headers);
            buffer_append_format(&request, "Content-Length: %zu\r\n\r\n%s", strlen(requests[i].body), requests[i].body);
            const char *response = fixture_send(&fixture, buffer_bytes(&request));
            bool rejected = fixture_status(&fixture) == 403;
            if (rejected != (requests[i].is_protected && sample->rejected))
                fail_msg("%s, %s: %s", requests[i].line, sample->headers, response);
            if (rejected) {
                assert_int_equal(fixture.wait, API_DONE);
                assert_int_equal(fixture.proposed, 0);
                if (strncmp(requests[i].line, "HEAD", 4) != 0)
                    assert_non_null(strstr(response, "cross-origin requests are not allowed"));
            }
            buffer_free(&request);
        }
    }
}

/* An HTTP/1.0 request may have no Host, and then every Origin is a foreign one. */
TEST_WITH(test_an_origin_without_a_host, setup, teardown)
{
    static const char *const origins[] = {"http://evil.example", "null"};
    for (size_t i = 0; i < ARRAY_COUNT(origins); i++) {
        struct buffer request = {0};
        buffer_append_format(&request, "DELETE /v1/data/a HTTP/1.0\r\nOrigin: %s\r\n\r\n", origins[i]);
        fixture_send(&fixture, buffer_bytes(&request));
        assert_int_equal(fixture_status(&fixture), 403);
        buffer_free(&request);
    }
}

/* The response to HEAD is the response to GET without its body. */
TEST_WITH(test_head, setup, teardown)
{
    static const char *const paths[] = {"/v1/data/a", "/v1/data/none", "/v1/cluster", "/health", "/livez?verbose",
                                        "/readyz",    "/version",      "/metrics",    "/nothing"};
    fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        struct buffer line = {0}, get = {0};
        buffer_append_format(&line, "GET %s", paths[i]);
        buffer_append_byte(&line, 0);
        buffer_append_string(&get, fixture_request(&fixture, (const char *)line.data, NULL));
        size_t body_bytes = strlen(fixture_body(&fixture));
        assert_true(body_bytes > 0);
        get.size -= body_bytes;
        buffer_clear(&line);
        buffer_append_format(&line, "HEAD %s", paths[i]);
        buffer_append_byte(&line, 0);
        const char *head = fixture_request(&fixture, (const char *)line.data, NULL);
        assert_true(bytes_equal(buffer_bytes(&get), bytes_of_string(head)));
        buffer_free(&line);
        buffer_free(&get);
    }
}

TEST_WITH(test_before_the_cluster_has_formed, setup, teardown)
{
    fixture.api.kv = NULL;
    static const struct {
        const char *line;
        int status;
    } samples[] = {
        {"GET /version", 200}, {"GET /livez", 200},     {"GET /livez?verbose", 200},
        {"GET /readyz", 503},  {"GET /health", 503},    {"GET /v1/cluster", 503},
        {"GET /metrics", 200}, {"GET /v1/data/a", 503}, {"GET /health?serializable=true", 503},
        {"GET /nothing", 404}, {"PUT /metrics", 405},
    };
    for (size_t i = 0; i < sizeof samples / sizeof samples[0]; i++) {
        fixture_request(&fixture, samples[i].line, "");
        if (fixture_status(&fixture) != samples[i].status) {
            fail_msg("%s: %s", samples[i].line, (const char *)fixture.out.data);
        }
        assert_int_equal(fixture.wait, API_DONE);
    }
}

TEST_WITH(test_version, setup, teardown)
{
    fixture_request(&fixture, "GET /version", NULL);
    assert_string_equal(
        fixture_body(&fixture),
        "{\"etcdserver\":\"3.7.3\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\",\"coracle\":\"1.2.3\"}");
}

TEST(test_reject)
{
    static const enum error errors[] = {ERR_BAD_REQUEST,      ERR_HEADERS_TOO_LARGE, ERR_TOO_LARGE,  ERR_URI_TOO_LONG,
                                        ERR_BAD_HTTP_VERSION, ERR_UNSUPPORTED,       ERR_SLOW_CLIENT};
    for (size_t i = 0; i < sizeof errors / sizeof errors[0]; i++) {
        struct buffer out = {0};
        struct api_call call = {.keep_alive = true};
        api_reject(&call, errors[i], &out);
        buffer_append_byte(&out, '\0');
        const char *text = (const char *)out.data, *body = strstr(text, "\r\n\r\n");
        assert_int_equal(atoi(text + strlen("HTTP/1.1 ")), error_http_status(errors[i]));
        assert_non_null(strstr(text, "\r\nConnection: close\r\n"));
        json_t *object = json_loads(body + 4, 0, NULL);
        json_t *error = json_object_get(object, "error");
        assert_string_equal(json_string_value(json_object_get(error, "code")), error_code(errors[i]));
        assert_true(json_string_length(json_object_get(error, "message")) > 20);
        json_decref(object);
        buffer_free(&out);
    }
}

/* A long key doesn't keep its memory after the call. The memory of a short key is reused by the connection's next
   call. */
TEST_WITH(test_key_memory, setup, teardown)
{
    struct buffer line = {0};
    buffer_append_string(&line, "GET /v1/data/");
    for (int i = 0; i < 10000; i++) buffer_append_byte(&line, 'x');
    buffer_append_byte(&line, 0);
    fixture_request(&fixture, (const char *)line.data, NULL);
    assert_true(fixture.call.key.capacity < 4097);
    buffer_free(&line);
    fixture_request(&fixture, "GET /v1/data/0123456789abcdef", NULL);
    const uint8_t *kept = fixture.call.key.data;
    assert_non_null(kept);
    for (int i = 0; i < 10; i++) fixture_request(&fixture, "GET /v1/data/fedcba9876543210", NULL);
    assert_ptr_equal(fixture.call.key.data, kept);
}

TEST(test_body_limit_has_headroom)
{
    assert_true(api_body_bytes_max(0) > 65536 / 3 * 4);
    assert_true(api_body_bytes_max(3000) - api_body_bytes_max(0) == 4000);
}

int main(void)
{
    json_object_seed(1);
    return unit_run(NULL, NULL);
}
