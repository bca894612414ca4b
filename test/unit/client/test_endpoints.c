/*
 * Lists of endpoints, and the error messages about failed ones.
 */
#include <stdlib.h>

#include "../unit.h"
#include "client/endpoints.h"

TEST(each_endpoints_error_is_reported)
{
    struct client_endpoint list[] = {{"a", 1}, {"b", 2}, {"c", 3}};
    struct client_endpoints endpoints = client_endpoints_of(list, 3, 0);
    struct buffer text = {0};
    client_endpoints_explain(&endpoints, &text);
    assert_int_equal(text.size, 0);
    endpoints.last_failures[0] = client_failure_of_close(NET_NO_ADDRESS);
    endpoints.last_failures[2] = client_failure_of_bytes(bytes_of_string("This is the peer port (rpc_port)"));
    client_endpoints_explain(&endpoints, &text);
    buffer_append_byte(&text, 0);
    assert_non_null(strstr((const char *)text.data, "a:1: cannot resolve the host name"));
    assert_non_null(strstr((const char *)text.data, " | c:3: this is the peer port"));
    assert_null(strstr((const char *)text.data, "b:2"));
    assert_int_equal(client_failure_of_bytes(bytes_of_string("HTTP/1.1 400 Bad Request\r\n")), CLIENT_UNKNOWN_PROTOCOL);
    assert_int_equal(client_failure_of_bytes(bytes_of("\x15\x03\x01\0\2\2\x46", 7)), CLIENT_TLS_REQUIRED);
    assert_int_equal(client_failure_of_close(NET_CONNECTION_REFUSED), CLIENT_CONNECTION_REFUSED);
    assert_int_equal(client_failure_of_close(NET_CONNECT_FAILED), CLIENT_UNREACHABLE);
    assert_int_equal(client_failure_of_close(NET_RESET), CLIENT_CLOSED_BY_PEER);
    const struct net net = {.error_text = "the certificate is for d"};
    buffer_clear(&text);
    client_endpoints_record_close(&endpoints, 1, NET_UNTRUSTED, &net);
    client_endpoints_explain(&endpoints, &text);
    buffer_append_byte(&text, 0);
    assert_non_null(strstr((const char *)text.data, "b:2: the certificate is for d"));
    buffer_free(&text);
}

TEST(endpoints_are_a_list)
{
    static const struct {
        const char *text;
        uint32_t count; /* 0 if the list is rejected */
        const char *last_host;
        uint16_t last_port;
    } cases[] = {
        {"localhost:7777", 1, "localhost", 7777},
        {"localhost", 1, "localhost", 7777},
        {"a:1,b:2,c:3", 3, "c", 3},
        {"a:1,http://b:2/", 2, "b", 2},
        {"[::1]:5", 1, "::1", 5},
        {"[::1]", 1, "::1", 7777},
        {" a:1 , http://b:2\n", 2, "b", 2},
        {"a:1,", 1, "a", 1},
        {"HTTP://a:1", 1, "a", 1},
        {"https://root:secret@a:1", 1, "a", 1},
        {"", 0, NULL, 0},
        {" , ", 0, NULL, 0},
        {"root@a:1", 1, "root@a", 1},
        {"a:", 0, NULL, 0},
        {"a:0", 0, NULL, 0},
        {"a:65536", 0, NULL, 0},
        {"a:x", 0, NULL, 0},
        {":80", 0, NULL, 0},
        {"[::1", 0, NULL, 0},
        {"[::1]x", 0, NULL, 0},
        {"https://a:1", 1, "a", 1},
        {"https://a:1,b:2", 2, "b", 2},
        {"https://a:1,http://b:2", 0, NULL, 0},
        {"https://a:1, HTTP://b:2", 0, NULL, 0},
        {"a/b:1", 0, NULL, 0},
        {"unix:///run/a.sock", 1, "/run/a.sock", 0},
        {"a:1,unix://a.sock:1", 2, "./a.sock:1", 0},
        {"unix://", 0, NULL, 0},
        {"a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a", 16, "a", 7777},
        {"a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a", 0, NULL, 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
        struct buffer problem = {0};
        uint32_t count = client_endpoints_parse(cases[i].text, CLIENT_PORT_DEFAULT, endpoints, &problem);
        assert_int_equal(count, cases[i].count);
        assert_int_equal(problem.size > 0, cases[i].count == 0);
        if (count > 0) {
            assert_string_equal(endpoints[count - 1].host, cases[i].last_host);
            assert_int_equal(endpoints[count - 1].port, cases[i].last_port);
            char text[CLIENT_ENDPOINT_TEXT_BYTES];
            struct client_endpoint again[CLIENT_ENDPOINTS_MAX];
            client_endpoint_text(&endpoints[count - 1], text);
            assert_int_equal(client_endpoints_parse(text, 0, again, &problem), 1);
            assert_string_equal(again[0].host, cases[i].last_host);
            assert_int_equal(again[0].port, cases[i].last_port);
        }
        buffer_free(&problem);
    }
}
