/*
 * Which addresses are trusted, and which client the headers of a trusted proxy name, and that its requests count toward it.
 */
#include "../http/http2_frames.h"
#include "base/mem.h"
#include "base/types.h"
#include "clients_fixture.h"
#include "server/trusted_proxies.h"

#include "../unit.h"

static struct trusted_proxies proxies_of(const char *list)
{
    struct trusted_proxies proxies = {0};
    assert_null(trusted_proxies_parse(list, &proxies));
    return proxies;
}

/* `lines` has the values of the header's lines, separated by '\n'. Both kinds of header also get a forged line of the
   other kind. */
static struct forwarded_client client_of(enum proxy_header kind, const char *lines)
{
    static const char *const names[] = {"X-Forwarded-For", "forwarded"}, *const forged[] = {"6.6.6.6", "for=6.6.6.6"};
    struct trusted_proxies proxies = proxies_of("10.0.0.0/8,fd00::/8");
    proxies.header = kind;
    struct http1_header headers[4];
    size_t count = 0;
    for (;; lines++) {
        headers[count++] = (struct http1_header){bytes_of_string(names[kind]), bytes_of(lines, strcspn(lines, "\n"))};
        lines += strcspn(lines, "\n");
        if (*lines == '\0') break;
    }
    headers[count++] = (struct http1_header){bytes_of_string(names[!kind]), bytes_of_string(forged[!kind])};
    return trusted_proxies_find_client(&proxies, headers, count);
}

static void assert_clients(enum proxy_header kind, const char *const cases[][2], size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct forwarded_client client = client_of(kind, cases[i][0]);
        assert_string_equal(client.address, cases[i][1]);
    }
}

static enum forwarding forwarding_with(const char *name, const char *value)
{
    struct http1_header headers[] = {{bytes_of_string("X-Forwarded-For"), bytes_of_string("127.0.0.1")},
                                     {bytes_of_string(name), bytes_of_string(value)},
                                     {bytes_of_string("Forwarded"), bytes_of_string("for=127.0.0.1")}};
    enum forwarding alone = forwarding_of("10.0.0.7:4711", &headers[1], 1);

    /* A client can't make up for the proxy's header with headers of its own. */
    assert_int_equal(forwarding_of("10.0.0.7:4711", headers, ARRAY_COUNT(headers)),
                     alone == FORWARDING_NONE ? FORWARDING_OWN_HOST : alone);
    return alone;
}

TEST(test_a_request_is_from_the_host_of_its_proxy_only_if_every_entry_says_so)
{
    static const char *const own[] = {"127.0.0.1",        "127.9.9.9:80", "::1",      "[::1]:80",
                                      "::ffff:127.0.0.1", "0:0::0:1",     "10.0.0.7", "[::ffff:a00:7]:1"};
    static const char *const others[] = {"192.0.2.1",
                                         "192.0.2.1:80",
                                         "::ffff:192.0.2.1",
                                         "[2001:db8::1]:80",
                                         "10.0.0.8",
                                         "7f00::1",
                                         "::127.0.0.1",
                                         "0.0.0.0",
                                         "127.example.org",
                                         "localhost",
                                         "unknown",
                                         "_hidden",
                                         "unix:",
                                         "127.0.0.1 192.0.2.1",
                                         ""};
    static const char *const forms[][3] = {{"X-Forwarded-For", "", ""},
                                           {"x-forwarded-for", "::1, ", ",127.0.0.1"},
                                           {"X-Real-IP", "", ""},
                                           {"x-real-ip", "127.0.0.1, ", ""},
                                           {"Forwarded", "for=\"", "\";by=_me"},
                                           {"FORWARDED", "for=127.0.0.1, proto=http;For=\"", "\", for=127.0.0.1"}};

    for (size_t i = 0; i < ARRAY_COUNT(forms); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(own) + ARRAY_COUNT(others); j++) {
            bool is_own = j < ARRAY_COUNT(own);
            char *value =
                mem_format("%s%s%s", forms[i][1], is_own ? own[j] : others[j - ARRAY_COUNT(own)], forms[i][2]);
            assert_int_equal(forwarding_with(forms[i][0], value), is_own ? FORWARDING_OWN_HOST : FORWARDING_ELSEWHERE);
            mem_free(value);
        }
    }
    assert_int_equal(forwarding_with("Forwarded", "proto=https"), FORWARDING_ELSEWHERE);
    assert_int_equal(forwarding_with("Forwarded", "for=192.0.2.1;for=127.0.0.1"), FORWARDING_ELSEWHERE);
    assert_int_equal(forwarding_with("X-Forwarded-Proto", "https"), FORWARDING_NONE);
}

TEST(test_ranges)
{
    struct trusted_proxies proxies = proxies_of("192.0.2.7, 172.16.0.0/12,2001:db8:8000::/33");
    static const char *const inside[] = {"192.0.2.7:1", "172.16.0.0:1", "172.31.255.255:1", "[2001:db8:ffff::1]:1",
                                         "[::ffff:192.0.2.7]:1"};
    static const char *const outside[] = {
        "192.0.2.6:1", "172.15.255.255:1", "172.32.0.0:1", "[2001:db8:7fff::1]:1", "[c000:207::]:1", "unix", ""};
    for (size_t i = 0; i < ARRAY_COUNT(inside); i++) assert_true(trusted_proxies_contain(&proxies, inside[i]));
    for (size_t i = 0; i < ARRAY_COUNT(outside); i++) assert_false(trusted_proxies_contain(&proxies, outside[i]));
    assert_false(trusted_proxies_contain(&(struct trusted_proxies){0}, "127.0.0.1:1"));
}

TEST(test_an_invalid_list_trusts_nobody)
{
    static const char *const lists[] = {"",           "proxy.example", "10.0.0.1,",   "10.0.0.1:80", "10.0.0.0/33",
                                        "10.0.0.0/",  "10.0.0.0/-8",   "10.0.0.1/8",  "0.0.0.0/0",   "::/0",
                                        "fd00::/129", "10.0.0.1,x",    "10.0.0.0/264"};
    struct trusted_proxies proxies;
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        assert_non_null(trusted_proxies_parse(lists[i], &proxies));
        assert_int_equal(proxies.count, 0);
    }

    struct buffer list = {0};
    for (unsigned i = 0; i <= TRUSTED_PROXIES_MAX; i++) {
        buffer_append_format(&list, "%s10.0.0.%u", i > 0 ? "," : "", i);
        assert_int_equal(trusted_proxies_parse(buffer_string(&list), &proxies) == NULL, i < TRUSTED_PROXIES_MAX);
    }
    buffer_free(&list);
}

TEST(test_x_forwarded_for)
{
    static const char *const cases[][2] = {
        {"192.0.2.1", "192.0.2.1"},
        {"6.6.6.6, 192.0.2.1", "192.0.2.1"},
        {"10.0.0.9, 192.0.2.1,10.0.0.2 ,\tfd00::2", "192.0.2.1"},
        {"6.6.6.6\n192.0.2.1\n10.0.0.2", "192.0.2.1"},
        {"\"junk, 192.0.2.1:4711", "192.0.2.1"},
        {"2001:DB8:0::1", "2001:db8::1"},
        {"[2001:db8::1]:4711", "2001:db8::1"},
        {"192.0.2.1, ::ffff:10.0.0.2", "192.0.2.1"},
        {"10.0.0.3, 10.0.0.2", "10.0.0.3"},
        /* Nothing to the left of an unreadable entry counts. */
        {"6.6.6.6, unknown, 10.0.0.2", "10.0.0.2"},
        {"6.6.6.6, unknown", ""},
        {"6.6.6.6,", ""},
        {"6.6.6.6\n", ""},
        {"[2001:db8::1", ""},
    };
    assert_clients(PROXY_HEADER_X_FORWARDED_FOR, cases, ARRAY_COUNT(cases));
}

TEST(test_forwarded)
{
    static const char *const cases[][2] = {
        {"for=192.0.2.60;proto=http;by=203.0.113.43", "192.0.2.60"},
        {"For=\"[2001:db8:cafe::17]:4711\"", "2001:db8:cafe::17"},
        {"for=6.6.6.6, for=\"192.0.2.1:_hidden\", by=x;for=10.0.0.2", "192.0.2.1"},
        {"for=\"6.6.6.6, for=192.0.2.1", "192.0.2.1"},
        {"for=192.0.2.1;host=\"a,for=6.6.6.6;x=\\\",for=6.6.6.6;y=\\\\\"", "192.0.2.1"},
        {"for=6.6.6.6, for=_hidden", ""},
        {"for=6.6.6.6, proto=https", ""},
        {"for=192.0.2.1;for=6.6.6.6", ""},
    };
    assert_clients(PROXY_HEADER_FORWARDED, cases, ARRAY_COUNT(cases));
}

TEST(test_the_number_of_hops_is_limited)
{
    struct buffer line = {0};
    buffer_append_string(&line, "192.0.2.1");
    for (unsigned proxies = 1; proxies <= FORWARDED_HOPS_MAX; proxies++) {
        buffer_append_format(&line, ",10.0.0.%u", proxies);
        struct forwarded_client client = client_of(PROXY_HEADER_X_FORWARDED_FOR, buffer_string(&line));
        assert_string_equal(client.address, proxies < FORWARDED_HOPS_MAX ? "192.0.2.1" : "10.0.0.1");
    }
    buffer_free(&line);
}

TEST(test_a_client_has_one_budget_with_and_without_the_proxy)
{
    assert_int_equal(client_of(PROXY_HEADER_X_FORWARDED_FOR, "192.0.2.1").origin, address_origin("192.0.2.1:80"));
    assert_int_equal(client_of(PROXY_HEADER_X_FORWARDED_FOR, "2001:db8::1").origin, address_origin("[2001:db8::2]:80"));
}

/* ---- requests on a proxy's connection ---- */

#define FORWARDED "x-forwarded-for: 6.6.6.6, 192.0.2.1"
#define AS_ROOT "authorization: Basic cm9vdDp4"
#define AS_ANN "authorization: Basic YW5uOng="

static struct clients_fixture fixture;
static uint64_t expected_origin;
static unsigned seen_waits; /* a bit for each enum api_wait */

static void check_origin(const struct awaited_request *request)
{
    assert_int_equal(request->caller.origin, expected_origin);
    seen_waits |= 1u << request->wait;
    fixture.node.error = request->wait == API_CHECK_PASSWORD ? ERR_BAD_PASSWORD : ERR_OK;
}

/* The requests of connections from `peer_address` must count toward the host of `client_address`. */
static void open_server(const char *peer_address, const char *client_address)
{
    clients_open(&fixture, 64u * 1024 * 1024);
    fixture.config.trusted_proxies = proxies_of("10.0.0.0/8");
    fixture.peer_address = peer_address;
    fixture.observe = check_origin;
    expected_origin = address_origin(client_address) | CALLER_ORIGIN_BIT;
}

/* Sends the bytes on a new connection, and checks that they lead to this kind of request. */
static void send_and_expect(struct buffer *bytes, enum api_wait wait)
{
    seen_waits = 0;
    socket_send(clients_connect(&fixture), buffer_bytes(bytes));
    clients_settle(&fixture);
    assert_true(seen_waits & 1u << wait);
    buffer_free(bytes);
}

static void post_by_http1(const char *path, const char *headers, const char *body, enum api_wait wait)
{
    struct buffer request = {0};
    buffer_append_format(&request, "POST %s HTTP/1.1\r\nHost: h\r\n%s\r\nContent-Length: %zu\r\n\r\n%s", path, headers,
                         strlen(body), body);
    send_and_expect(&request, wait);
}

static void call_by_grpc(const char *path, const char *headers, const char *message, enum api_wait wait)
{
    struct buffer frames = {0};
    frame_append_preface(&frames);
    frame_append_call(&frames, 1, path, headers);
    frame_append_message(&frames, 1, bytes_of_string(message), true);
    send_and_expect(&frames, wait);
}

/* The budgets of leases, of requests in flight and of logins all go by the origin of the awaited request. */
TEST(test_requests_streams_and_logins_count_toward_the_client)
{
    static const char *const cases[][2] = {{"10.0.0.2:4711", "192.0.2.1:0"}, {"192.0.2.9:4711", "192.0.2.9:0"}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        open_server(cases[i][0], cases[i][1]);
        post_by_http1("/v1/data", FORWARDED, "{\"k\":\"a\",\"v\":\"1\"}", API_PROPOSE);
        post_by_http1("/v3/kv/range", FORWARDED, "{\"key\":\"YQ==\"}", API_READ);
        post_by_http1("/v3/lock/lock", FORWARDED, "{\"name\":\"YQ==\"}", API_PROPOSE);
        call_by_grpc("/etcdserverpb.KV/Put", FORWARDED, "\n\1a", API_PROPOSE);
        call_by_grpc("/v3lockpb.Lock/Lock", FORWARDED, "\n\1b", API_PROPOSE);

        fixture_enable_auth(&fixture.node);
        call_by_grpc("/etcdserverpb.KV/Put", FORWARDED "\n" AS_ROOT, "\n\1a", API_CHECK_PASSWORD);
        post_by_http1("/v1/data", FORWARDED "\r\n" AS_ANN, "{}", API_CHECK_PASSWORD);
        post_by_http1("/v3/auth/authenticate", FORWARDED, "{\"name\":\"ann\",\"password\":\"y\"}", API_CHECK_PASSWORD);
        call_by_grpc("/etcdserverpb.Auth/Authenticate", FORWARDED, "\n\3ann\22\1y", API_CHECK_PASSWORD);
        clients_close(&fixture);
    }
}
