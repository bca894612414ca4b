#include "cli/bench/bench_generator.h"

#include <string.h>

#include "client/generator_http1.h"

/* ---- requests ---- */

static void bench_http1_on_open(struct bench_generator *generator, struct bench_connection *connection)
{
    const struct client_endpoint *endpoint = &generator_options(generator)->endpoints[connection->endpoint];
    uint32_t value_bytes = generator_options(generator)->content->value_bytes;
    char key[BENCH_KEY_BYTES + 1] = "", host[ADDRESS_TEXT_BYTES];
    struct buffer authorization = {0};
    const char *token = generator_options(generator)->token;
    if (token != NULL) buffer_append_format(&authorization, "Authorization: Bearer %s\r\n", token);
    memset(key, '0', BENCH_KEY_BYTES);
    address_format(host, sizeof host, endpoint->host, endpoint->port);
    buffer_clear(&connection->put);
    buffer_append_format(&connection->put,
                         "POST /v1/data HTTP/1.1\r\nHost: %s\r\n%sContent-Type: application/json\r\n"
                         "Content-Length: %u\r\n\r\n{\"k\":\"%s\",\"v\":\"",
                         host, buffer_string(&authorization),
                         (unsigned)(strlen("{\"k\":\"\",\"v\":\"\"}") + BENCH_KEY_BYTES + value_bytes), key);
    for (uint32_t i = 0; i < value_bytes; i++) buffer_append_byte(&connection->put, '.');
    buffer_append_string(&connection->put, "\"}");
    buffer_clear(&connection->get);
    buffer_append_format(&connection->get, "GET /v1/data/%s HTTP/1.1\r\nHost: %s\r\n%s\r\n", key, host,
                         buffer_string(&authorization));
    buffer_free(&authorization);

    if (token != NULL && generator_options(generator)->security == NULL) {
        buffer_append_format(&connection->out, "GET /version HTTP/1.1\r\nHost: %s\r\n\r\n", host);
    } else {
        bench_on_ready(generator, connection);
    }
}

static void bench_http1_on_close(struct bench_connection *connection)
{
    buffer_clear(&connection->received);
}

static void bench_http1_on_request(struct bench_generator *generator, struct lane *lane)
{
    struct bench_content *content = generator_options(generator)->content;
    struct bench_connection *connection = lane->connection;
    struct buffer *request = &connection->get;
    if (lane->is_put) {
        request = &connection->put;
        size_t value_at = request->size - 2 - content->value_bytes;
        bench_key(lane->key, (char *)request->data + value_at - strlen("\",\"v\":\"") - BENCH_KEY_BYTES);
        bench_content_next_value(content, lane->key, (char *)request->data + value_at);
    } else {
        bench_key(lane->key, (char *)request->data + strlen("GET /v1/data/"));
    }
    buffer_append(&connection->out, request->data, request->size);
}

/* ---- responses ---- */

/* Returns the text between "v":" and the next quote. JSON escapes aren't decoded, since the values that the benchmark
   writes never need any. */
static struct bytes extract_json_value(struct bytes body)
{
    static const char before[] = "\"v\":\"";
    const uint8_t *at = body.size > 0 ? memmem(body.data, body.size, before, sizeof before - 1) : NULL;
    if (at == NULL) return bytes_of("", 0);
    at += sizeof before - 1;
    const uint8_t *end = memchr(at, '"', (size_t)(body.data + body.size - at));
    return end != NULL ? bytes_of(at, (size_t)(end - at)) : bytes_of("", 0);
}

static bool bench_http1_on_receive(struct bench_generator *generator, struct bench_connection *connection,
                                   struct bytes bytes)
{
    struct buffer *received = &connection->received;
    buffer_append(received, bytes.data, bytes.size);
    struct generator_http1_response response;
    enum error error = generator_http1_parse(buffer_bytes(received), &response);
    if (error != ERR_OK) return error == ERR_NOT_READY;

    struct lane *lane = connection->lanes;
    if (!connection->ready) {
        if (response.status != 200) return false; /* the TLS ports of Go and nginx respond with a plain 400 */
        bench_on_ready(generator, connection);
    } else if (response.status == 200) {
        bench_on_response(generator, lane, lane->is_put ? response.body : extract_json_value(response.body));
    } else if (response.status == 404 && !lane->is_put) {
        bench_on_response(generator, lane, bytes_of(NULL, 0));
    } else {
        bench_on_rejection(generator, lane, response.status);
    }
    buffer_clear(received);
    return !response.closes;
}

const struct bench_protocol bench_http1 = {.open = bench_http1_on_open,
                                           .close = bench_http1_on_close,
                                           .request = bench_http1_on_request,
                                           .receive = bench_http1_on_receive};
