/*
 * fuzz_http1_llhttp.c - looks for request smuggling: a stream in which our parser and llhttp see different requests.
 *
 * The input is the stream. Whenever we accept a request, however the stream was split into pieces, llhttp must accept
 * it too, with the same method, target, headers and body, and must end it at the same byte. We may reject more.
 *
 * There are four exceptions, where we accept what llhttp rejects. None of them skips a request: llhttp gets a stand-in
 * for the bytes in question, and everything is still compared.
 *
 *   extension method   llhttp has a list of methods. Any token is one (RFC 9110 §9.1), and we respond with an error
 *                      status to those that we don't know. The method has no part in the framing (RFC 9112 §6).
 *   non-ASCII target   People type keys in UTF-8, and curl sends a query as it is. No such byte is a delimiter.
 *   trailing tab       A tab may follow any header value (RFC 9112 §5). After a length or a transfer coding, llhttp only
 *                      allows spaces.
 *   second extension   llhttp 8 wants two semicolons after an unquoted value in a chunk line such as "1;a=b;c". That
 *                      is a bug, which version 9 doesn't have.
 */
#include <llhttp.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/random.h"
#include "base/types.h"
#include "http/http1.h"

#define BODY_BYTES_MAX 5000u
#define TOKEN_BYTES "!#$%&'*+-.^_`|~0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* One request, as either parser sees it. */
struct parsed {
    enum http1_method method;
    struct buffer target;  /* path and query */
    struct buffer headers; /* "name:value\n" for each */
    struct buffer body;
};

static void parsed_free(struct parsed *parsed)
{
    buffer_free(&parsed->target);
    buffer_free(&parsed->headers);
    buffer_free(&parsed->body);
}

/* ---- llhttp's side ---- */

struct peer {
    struct bytes stream; /* from the first byte of the request */
    char *copy;          /* what llhttp reads: the stream with the stand-ins, and a NUL */
    bool head_is_complete;
    bool is_complete;
    struct parsed parsed;
};

/* Appends the original of the bytes that llhttp points at. */
static int append_span(const struct peer *peer, struct buffer *out, const char *at, size_t size)
{
    buffer_append(out, peer->stream.data + (at - peer->copy), size);
    return 0;
}

static int peer_on_url(llhttp_t *llhttp, const char *at, size_t size)
{
    struct peer *peer = llhttp->data;
    return append_span(peer, &peer->parsed.target, at, size);
}

/* Trailers are left out, since we drop them. */
static int peer_on_header_text(llhttp_t *llhttp, const char *at, size_t size)
{
    struct peer *peer = llhttp->data;
    return peer->head_is_complete ? 0 : append_span(peer, &peer->parsed.headers, at, size);
}

static int peer_on_header_name_complete(llhttp_t *llhttp)
{
    struct peer *peer = llhttp->data;
    if (!peer->head_is_complete) buffer_append_byte(&peer->parsed.headers, ':');
    return 0;
}

/* llhttp leaves it to its caller to remove the white space after a value. */
static int peer_on_header_value_complete(llhttp_t *llhttp)
{
    struct peer *peer = llhttp->data;
    struct buffer *headers = &peer->parsed.headers;
    if (peer->head_is_complete) return 0;
    while (headers->data[headers->size - 1] == ' ' || headers->data[headers->size - 1] == '\t') headers->size--;
    buffer_append_byte(headers, '\n');
    return 0;
}

static int peer_on_headers_complete(llhttp_t *llhttp)
{
    ((struct peer *)llhttp->data)->head_is_complete = true;
    return 0;
}

static int peer_on_body(llhttp_t *llhttp, const char *at, size_t size)
{
    struct peer *peer = llhttp->data;
    return append_span(peer, &peer->parsed.body, at, size);
}

static int peer_on_chunk_extension_value_complete(llhttp_t *llhttp)
{
    (void)llhttp;
    return LLHTTP_VERSION_MAJOR == 8 ? HPE_PAUSED : 0; /* for peer_execute */
}

static int peer_on_message_complete(llhttp_t *llhttp)
{
    ((struct peer *)llhttp->data)->is_complete = true;
    return HPE_PAUSED;
}

static const llhttp_settings_t peer_settings = {
    .on_url = peer_on_url,
    .on_header_field = peer_on_header_text,
    .on_header_field_complete = peer_on_header_name_complete,
    .on_header_value = peer_on_header_text,
    .on_header_value_complete = peer_on_header_value_complete,
    .on_headers_complete = peer_on_headers_complete,
    .on_body = peer_on_body,
    .on_chunk_extension_value_complete = peer_on_chunk_extension_value_complete,
    .on_message_complete = peer_on_message_complete,
};

static bool is_extension_method(struct bytes name)
{
#define METHOD_NAME(number, constant, text) #text,
    static const char *const names[] = {HTTP_METHOD_MAP(METHOD_NAME)};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (bytes_equal(name, bytes_of_string(names[i]))) return false;
    }
    return name.size > 0;
}

static void replace_non_ascii_target(char *request_line)
{
    for (char *at = request_line; *at != '\0' && *at != '\r'; at++) {
        if ((uint8_t)*at >= 0x80) *at = 'x';
    }
}

static void replace_trailing_tabs(char *request_line)
{
    for (char *end = strstr(request_line, "\r\n"); end != NULL; end = strstr(end + 2, "\r\n")) {
        for (char *at = end; at > request_line && (at[-1] == ' ' || at[-1] == '\t'); at--) at[-1] = ' ';
        if (strncmp(end, "\r\n\r\n", 4) == 0) return;
    }
}

static enum http1_method method_of(llhttp_method_t method)
{
    static const llhttp_method_t methods[HTTP1_OTHER] = {
        [HTTP1_GET] = HTTP_GET, [HTTP1_HEAD] = HTTP_HEAD,     [HTTP1_POST] = HTTP_POST,
        [HTTP1_PUT] = HTTP_PUT, [HTTP1_DELETE] = HTTP_DELETE, [HTTP1_OPTIONS] = HTTP_OPTIONS,
    };
    enum http1_method ours = 0;
    while (ours < HTTP1_OTHER && methods[ours] != method) ours++;
    return ours;
}

/* Changes "http://host/path?query" to "/path?query", which is all that we keep of it. */
static void strip_origin(struct buffer *target)
{
    if (target->data[0] == '/' || target->data[0] == '*') return;
    buffer_append_byte(target, '\0');
    const char *text = (const char *)target->data;
    const char *host = strstr(text, "://") + 3;
    const char *path = host + strcspn(host, "/?");

    struct buffer stripped = {0};
    buffer_append_format(&stripped, "%s%s", *path == '/' ? "" : "/", path);
    buffer_free(target);
    *target = stripped;
}

/* Runs llhttp to the end of the request, and returns that end. Aborts if llhttp doesn't get there. */
static const char *peer_execute(llhttp_t *llhttp, const char *at)
{
    const struct peer *peer = llhttp->data;
    for (;;) {
        llhttp_errno_t error = llhttp_execute(llhttp, at, peer->stream.size - (size_t)(at - peer->copy));
        if (error != HPE_PAUSED) {
            const char *reason = error == HPE_OK ? "it is incomplete" : llhttp_get_error_reason(llhttp);
            fprintf(stderr, "we accept a request that llhttp doesn't: %s\n", reason);
            abort();
        }
        at = llhttp_get_error_pos(llhttp);
        if (peer->is_complete) return at;

        llhttp_resume(llhttp);
        if (at[-1] == ';') at--; /* the second extension: llhttp reads this semicolon again */
    }
}

/* Parses the first request of the stream with llhttp, which must accept it. Returns its size on the wire. */
static size_t peer_parse(struct bytes stream, struct parsed *out)
{
    struct buffer copy = {0};
    buffer_append(&copy, stream.data, stream.size);
    buffer_append_byte(&copy, '\0');
    struct peer peer = {.stream = stream, .copy = (char *)copy.data};
    llhttp_t llhttp;
    llhttp_init(&llhttp, HTTP_REQUEST, &peer_settings);
    llhttp.data = &peer;

    char *start = peer.copy;
    char *request_line = start + strspn(start, "\r\n");
    size_t method_bytes = strspn(request_line, TOKEN_BYTES);
    replace_non_ascii_target(request_line);
    replace_trailing_tabs(request_line);
    if (is_extension_method(bytes_of(request_line, method_bytes))) {
        CHECK(llhttp_execute(&llhttp, "PATCH", 5) == HPE_OK);
        start = request_line + method_bytes;
    }

    size_t size = (size_t)(peer_execute(&llhttp, start) - peer.copy);
    *out = peer.parsed;
    out->method = method_of(llhttp.method);
    strip_origin(&out->target);
    buffer_free(&copy);
    return size;
}

/* ---- the comparison ---- */

static struct parsed parsed_of(const struct http1_request *request)
{
    struct parsed parsed = {.method = request->method};
    buffer_append(&parsed.target, request->path.data, request->path.size);
    if (request->query.data != NULL) buffer_append_byte(&parsed.target, '?');
    buffer_append(&parsed.target, request->query.data, request->query.size);
    for (size_t i = 0; i < request->header_count; i++) {
        buffer_append(&parsed.headers, request->headers[i].name.data, request->headers[i].name.size);
        buffer_append_byte(&parsed.headers, ':');
        buffer_append(&parsed.headers, request->headers[i].value.data, request->headers[i].value.size);
        buffer_append_byte(&parsed.headers, '\n');
    }
    buffer_append(&parsed.body, request->body.data, request->body.size);
    return parsed;
}

/* Compares our request with the first one that llhttp finds in the stream. Returns the size of that one. */
static size_t compare_request(const struct http1_request *request, struct bytes stream)
{
    struct parsed ours = parsed_of(request), theirs;
    size_t size = peer_parse(stream, &theirs);
    CHECK(ours.method == theirs.method);
    CHECK(bytes_equal(buffer_bytes(&ours.target), buffer_bytes(&theirs.target)));
    CHECK(bytes_equal(buffer_bytes(&ours.headers), buffer_bytes(&theirs.headers)));
    CHECK(bytes_equal(buffer_bytes(&ours.body), buffer_bytes(&theirs.body)));
    parsed_free(&ours);
    parsed_free(&theirs);
    return size;
}

/* Feeds pieces of random sizes up to `piece_bytes_max`. The stream seeds the sizes, so a run can be repeated. */
static void compare_stream(struct bytes stream, size_t piece_bytes_max)
{
    struct random random;
    random_seed(&random, bytes_hash(stream, 0));
    struct http1_parser *parser = http1_parser_new(BODY_BYTES_MAX);
    size_t peer_offset = 0; /* where llhttp's next request starts */
    for (size_t fed = 0; fed < stream.size;) {
        size_t piece_offset = fed;
        fed += 1 + random_below(&random, piece_bytes_max);
        if (fed > stream.size) fed = stream.size;
        http1_parser_feed(parser, bytes_of(stream.data + piece_offset, fed - piece_offset));

        struct http1_request request;
        while (http1_parser_next(parser, &request) == ERR_OK) {
            peer_offset += compare_request(&request, bytes_of(stream.data + peer_offset, fed - peer_offset));
            /* Both requests end in this piece. With pieces of one byte, that is the same byte. */
            CHECK(peer_offset > piece_offset);
            CHECK(http1_parser_idle(parser) == (peer_offset == fed));
        }
    }
    http1_parser_free(parser);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    compare_stream(bytes_of(data, size), 1);
    compare_stream(bytes_of(data, size), 32);
    compare_stream(bytes_of(data, size), HTTP1_FEED_BYTES_MAX);
    return 0;
}
