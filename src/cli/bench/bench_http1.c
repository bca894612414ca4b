#include "cli/bench/bench_load.h"

#include <string.h>
#include <strings.h>

#define HEAD_BYTES_MAX 4096u

/* ---- requests ---- */

static void bench_http1_on_open(struct bench_load *load, struct bench_connection *connection)
{
    const struct client_endpoint *endpoint = &load_options(load)->endpoints[connection->endpoint];
    uint32_t value_bytes = load_options(load)->content->value_bytes;
    char key[BENCH_KEY_BYTES + 1] = "", host[ADDRESS_TEXT_BYTES];
    struct buffer authorization = {0};
    const char *token = load_options(load)->token;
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
}

static void bench_http1_on_close(struct bench_connection *connection)
{
    buffer_clear(&connection->received);
}

static void bench_http1_on_request(struct bench_load *load, struct lane *lane)
{
    struct bench_content *content = load_options(load)->content;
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

struct bench_http1_response {
    int status;
    size_t head_bytes, body_bytes;
    bool close;
};

static uint64_t parse_decimal(const uint8_t *at, const uint8_t *end)
{
    uint64_t value = 0;
    while (at < end && *at == ' ') at++;
    for (; at < end && *at >= '0' && *at <= '9'; at++) value = value * 10 + (uint64_t)(*at - '0');
    return value;
}

/* Returns 1 if the response is complete, 0 if more bytes are needed, and -1 if it is malformed. */
static int bench_parse_response(struct bytes bytes, struct bench_http1_response *out)
{
    const uint8_t *end = bytes.size > 0 ? memmem(bytes.data, bytes.size, "\r\n\r\n", 4) : NULL;
    if (end == NULL) return bytes.size > HEAD_BYTES_MAX ? -1 : 0;
    if (bytes.size < 12 || memcmp(bytes.data, "HTTP/1.1 ", 9) != 0) return -1;
    *out = (struct bench_http1_response){.status = (int)parse_decimal(bytes.data + 9, bytes.data + 12)};
    out->head_bytes = (size_t)(end - bytes.data) + 4;
    for (const uint8_t *line = bytes.data; line < end;) {
        const uint8_t *line_end = memchr(line, '\n', (size_t)(end + 2 - line));
        size_t size = (size_t)(line_end - line);
        if (size > 15 && strncasecmp((const char *)line, "content-length:", 15) == 0) {
            out->body_bytes = parse_decimal(line + 15, line_end);
        } else if (size > 17 && strncasecmp((const char *)line, "connection: close", 17) == 0) {
            out->close = true;
        }
        line = line_end + 1;
    }
    return bytes.size >= out->head_bytes + out->body_bytes ? 1 : 0;
}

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

static bool bench_http1_on_receive(struct bench_load *load, struct bench_connection *connection, struct bytes bytes)
{
    struct buffer *received = &connection->received;
    buffer_append(received, bytes.data, bytes.size);
    struct bench_http1_response response;
    int complete = bench_parse_response(buffer_bytes(received), &response);
    if (complete <= 0) return complete == 0;
    struct lane *lane = connection->lanes;
    struct bytes body = bytes_of(received->data + response.head_bytes, response.body_bytes);
    if (response.status == 200) {
        bench_on_response(load, lane, lane->is_put ? body : extract_json_value(body));
    } else if (response.status == 404 && !lane->is_put) {
        bench_on_response(load, lane, bytes_of(NULL, 0));
    } else {
        bench_on_rejection(load, lane, response.status);
    }
    buffer_clear(received);
    return !response.close;
}

const struct bench_protocol bench_http1 = {.open = bench_http1_on_open,
                                           .close = bench_http1_on_close,
                                           .request = bench_http1_on_request,
                                           .receive = bench_http1_on_receive};
