/* connection_steps.h - the fixture and the steps that the tests of connections share. */
#ifndef CORACLE_TEST_CONNECTION_STEPS_H
#define CORACLE_TEST_CONNECTION_STEPS_H

#include "../http/http2_frames.h"
#include "../unit.h"
#include "base/protobuf_wire.h"
#include "clients_fixture.h"

#define MIB ((size_t)1024 * 1024)

static struct clients_fixture fixture;

static inline int close_fixture(void **state)
{
    (void)state;
    clients_close(&fixture);
    return 0;
}

static inline void post(struct client_socket *socket, const char *path, const char *body)
{
    struct buffer request = {0};
    buffer_append_format(&request, "POST %s HTTP/1.1\r\nHost: h\r\nContent-Length: %zu\r\n\r\n%s", path, strlen(body),
                         body);
    socket_send(socket, buffer_bytes(&request));
    buffer_free(&request);
}

/* Connects an HTTP/2 client that opens no window, so all responses wait. */
static inline struct client_socket *connect_silent(void)
{
    struct client_socket *socket = clients_connect(&fixture);
    struct buffer preface = {0};
    frame_append_preface(&preface);
    frame_append_setting(&preface, 4, 0);
    socket_send(socket, buffer_bytes(&preface));
    buffer_free(&preface);
    socket->discards = true;
    return socket;
}

/* Opens the windows, so that the client receives everything from now on. */
static inline void open_windows(struct client_socket *socket)
{
    struct buffer frames = {0};
    frame_append_setting(&frames, 4, INT32_MAX);
    frame_append_window_update(&frames, 0, INT32_MAX - 65535);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
}

static inline void call(struct client_socket *socket, uint32_t stream, const char *path, struct buffer *message,
                        bool end)
{
    struct buffer frames = {0};
    frame_append_call(&frames, stream, path, NULL);
    frame_append_message(&frames, stream, buffer_bytes(message), end);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    buffer_free(message);
}

static inline void get_by_grpc(struct client_socket *socket, uint32_t stream, const char *key)
{
    struct buffer message = {0};
    protobuf_append_bytes(&message, 1, bytes_of_string(key));
    call(socket, stream, "/etcdserverpb.KV/Range", &message, true);
}

static inline void watch_by_grpc(struct client_socket *socket, uint32_t stream, const char *key)
{
    struct buffer create = {0}, message = {0};
    protobuf_append_bytes(&create, 1, bytes_of_string(key));
    protobuf_append_bytes(&message, 1, buffer_bytes(&create));
    buffer_free(&create);
    call(socket, stream, "/etcdserverpb.Watch/Watch", &message, false);
}

/* Appends the frames that the client has received, as lines (http2_frames.h) that end with a zero byte. */
static inline void describe(const struct client_socket *socket, struct buffer *lines)
{
    struct frame_reader reader = {.inflater = NULL};
    frame_reader_begin(&reader);
    frame_reader_describe(&reader, buffer_bytes(&socket->received), lines);
    buffer_append_byte(lines, 0);
    frame_reader_end(&reader);
}

static inline void put_large(const char *key)
{
    static uint8_t value[1000000];
    memset(value, 'v', sizeof value);
    fixture_put(&fixture.node, bytes_of_string(key), bytes_of(value, sizeof value));
}

static inline void change_users(enum users_change_kind kind, const char *name, const char *role, const char *secret)
{
    struct users_change change = {
        .kind = kind, .name = bytes_of_string(name), .role = bytes_of_string(role), .secret = bytes_of_string(secret)};
    assert_int_equal(users_change(kv_users(fixture.node.kv), &change), ERR_OK);
}

/* root is the only user. */
static inline void enable_users(void)
{
    change_users(USER_ADD, "root", "", "hash");
    change_users(ROLE_ADD, "root", "", "");
    change_users(USER_GRANT, "root", "root", "");
    change_users(USERS_ENABLE, "", "", "");
}

#endif
