/*
 * client.c - tests http/http2_client on a real socket, with a server from another project.
 *
 *     grpc_client PORT    calls the server on 127.0.0.1, checks its responses, and prints how many calls were correct;
 *                         exits 0 if all were
 *
 * The server echoes: /t.T/Echo returns each message until the client half-closes. /t.T/Fail fails with code 5 and "no: 100%
 * über".
 */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "http/http2_client.h"

#define CALLS 400u
#define AT_ONCE 150u
#define MESSAGES_MAX 5u

struct call {
    struct buffer sent, received; /* all messages, joined */
    uint32_t messages_left;
    bool fails;
};

struct fixture {
    struct http2 *client;
    struct random random;
    uint32_t opened, closed, in_flight;
};

static size_t size_of_message(struct random *random)
{
    return random_below(random, random_below(random, 20) == 0 ? 1024 * 1024 : 2000);
}

static void send_one(struct fixture *fixture, struct http2_stream *http2_call, struct call *call)
{
    size_t size = size_of_message(&fixture->random);
    uint8_t *message = mem_alloc(size + 1);
    for (size_t i = 0; i < size; i++) message[i] = (uint8_t)(i * 7 + fixture->opened);
    buffer_append(&call->sent, message, size);
    grpc_send(http2_call, bytes_of(message, size));
    mem_free(message);
    if (--call->messages_left == 0) http2_finish(http2_call, NULL, 0);
}

static void open_one(struct fixture *fixture)
{
    struct call *call = mem_alloc_zero(sizeof *call);
    call->fails = fixture->opened % 10 == 0;
    call->messages_left = 1 + (uint32_t)random_below(&fixture->random, MESSAGES_MAX);
    const char *path = call->fails ? "/t.T/Fail" : "/t.T/Echo";
    struct http2_stream *http2_call =
        http2_client_open(fixture->client, bytes_of_string(path), 3600 * TIME_NS_PER_S, NULL, 0, call);
    fixture->opened++;
    fixture->in_flight++;
    send_one(fixture, http2_call, call);
}

static void on_message(void *user, struct http2_stream *http2_call, struct bytes message)
{
    struct fixture *fixture = user;
    struct call *call = http2_stream_user(http2_call);
    if (message.size > 0) buffer_append(&call->received, message.data, message.size);
    if (call->messages_left > 0) send_one(fixture, http2_call, call);
}

static void on_closed(void *user, struct http2_stream *http2_call, const struct http2_client_outcome *outcome)
{
    struct fixture *fixture = user;
    struct call *call = http2_stream_user(http2_call);
    CHECK(outcome->responded);
    CHECK(outcome->status == (call->fails ? GRPC_NOT_FOUND : GRPC_OK));
    if (call->fails) {
        CHECK(bytes_equal(outcome->text, bytes_of_string("no: 100% \xc3\xbc"
                                                         "ber")));
    } else {
        CHECK(bytes_equal(buffer_bytes(&call->sent), buffer_bytes(&call->received)));
    }
    buffer_free(&call->sent);
    buffer_free(&call->received);
    mem_free(call);
    fixture->closed++;
    fixture->in_flight--;
}

static const struct http2_client_handler handler = {.message = on_message, .closed = on_closed};

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(argv[1]))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int connection = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connect(connection, (struct sockaddr *)&address, sizeof address) == 0);

    struct fixture fixture = {.client = http2_client_new("127.0.0.1", false, 2048 * 1024, &handler, &fixture)};
    random_seed(&fixture.random, 1);
    struct buffer out = {0};
    size_t out_at = 0;
    static uint8_t in[65536];
    while (fixture.closed < CALLS) {
        while (fixture.opened < CALLS && fixture.in_flight < AT_ONCE) open_one(&fixture);
        if (out_at == out.size) {
            buffer_clear(&out);
            out_at = 0;
            http2_out(fixture.client, &out, 65536, 0);
        }
        struct pollfd poll_one = {.fd = connection, .events = (short)(POLLIN | (out.size > out_at ? POLLOUT : 0))};
        CHECK(poll(&poll_one, 1, -1) == 1);
        if (poll_one.revents & POLLOUT) {
            ssize_t size = send(connection, out.data + out_at, out.size - out_at, MSG_DONTWAIT);
            CHECK(size > 0);
            out_at += (size_t)size;
        }
        if (poll_one.revents & (POLLIN | POLLHUP)) {
            ssize_t size = read(connection, in, sizeof in);
            CHECK(size > 0);
            http2_feed(fixture.client, bytes_of(in, (size_t)size), UINT64_MAX, 0);
        }
    }
    http2_client_free(fixture.client);
    buffer_free(&out);
    close(connection);
    printf("%u calls\n", fixture.closed);
    return 0;
}
