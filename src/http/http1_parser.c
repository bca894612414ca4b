/*
 * http1_parser.c - a state machine that moves the bytes of one request from the input to buffers of its own.
 *
 * The views of a request never point into the input, so feeding can't invalidate them. Each line is validated as soon
 * as it is complete. Only CRLF ends a line: if a lone LF also did, two parsers might see different requests.
 */
#include "http/http1.h"

#include <nghttp2/nghttp2.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"

#define CHUNK_DIGITS_MAX 16u
#define CHUNK_LINE_BYTES_MAX 512u /* with extensions and CRLF */

enum parse_stage { REQUEST_LINE, HEADERS, LENGTH_BODY, CHUNK_LINE, CHUNK_DATA, CHUNK_END, TRAILERS, COMPLETE };

/* The parse state of the current request. Zeroed before its first byte. */
struct incoming {
    enum parse_stage parse_stage;
    struct buffer head;           /* the target and the header lines, each followed by LF */
    struct buffer body;           /* without chunk framing */
    struct http1_header *headers; /* views into `head`, created once it is complete */
    struct http1_request request; /* without the body */
    size_t received_bytes;        /* of the body, including what was discarded */
    uint64_t missing_bytes;       /* bytes still to come in the body or the current chunk */
    size_t header_bytes;          /* counted toward HTTP1_HEADERS_BYTES_MAX */
    uint32_t empty_line_count;    /* before the request line */
    bool version_1_0;
    bool expects_continue; /* the client waits for 100 Continue */
    bool head_was_read;    /* http1_parser_large_head has returned the headers */
    bool discards_body;
};

struct http1_parser {
    size_t body_bytes_max;
    enum error error; /* sticky parse error, or ERR_OK */
    struct buffer input;
    size_t parsed_bytes;   /* bytes at the front of `input` that are already parsed */
    size_t searched_bytes; /* unparsed bytes known to contain no LF; avoids quadratic rescans */
    struct incoming incoming;
};

/* ---- characters (RFC 9110 §5.5, §5.6) ---- */

/* Checks for an RFC 9110 token. nghttp2's check for methods does that; its check for header names rejects uppercase. */
static bool is_http_token(struct bytes text)
{
    return nghttp2_check_method(text.data, text.size);
}

/* Rejects NUL, CR and all other control characters except the tab. */
static bool is_field_value(struct bytes text)
{
    return nghttp2_check_header_value(text.data, text.size);
}

/* ---- the input ---- */

static struct bytes unparsed(const struct http1_parser *parser)
{
    return http_skip(buffer_bytes(&parser->input), parser->parsed_bytes);
}

/* Frees the memory of the input that has been parsed. */
static void drop_parsed(struct http1_parser *parser)
{
    if (parser->parsed_bytes == 0) return;
    struct bytes rest = unparsed(parser);
    struct buffer input = {0};
    buffer_append(&input, rest.data, rest.size);
    buffer_free(&parser->input);
    parser->input = input;
    parser->parsed_bytes = 0;
}

/* Consumes the next line, of at most `bytes_max` bytes including CRLF. *line excludes the CRLF. */
static enum error read_crlf_line(struct http1_parser *parser, size_t bytes_max, struct bytes *line)
{
    struct bytes rest = unparsed(parser);
    struct bytes fresh = http_skip(rest, parser->searched_bytes);
    const uint8_t *end = fresh.size > 0 ? memchr(fresh.data, '\n', fresh.size) : NULL;
    size_t size = end != NULL ? (size_t)(end - rest.data) + 1 : rest.size;
    if (size > bytes_max) return ERR_HEADERS_TOO_LARGE;
    parser->searched_bytes = end != NULL ? 0 : size;
    if (end == NULL) return ERR_NOT_READY;
    if (size < 2 || end[-1] != '\r') return ERR_BAD_REQUEST;

    *line = bytes_of(rest.data, size - 2);
    parser->parsed_bytes += size;
    return ERR_OK;
}

/* ---- the request line ---- */

static enum error check_http_version(struct bytes version)
{
    if (version.size != 8 || memcmp(version.data, "HTTP/", 5) != 0 || version.data[6] != '.') return ERR_BAD_REQUEST;
    uint8_t major = (uint8_t)(version.data[5] - '0');
    uint8_t minor = (uint8_t)(version.data[7] - '0');
    if (major > 9 || minor > 9) return ERR_BAD_REQUEST;
    return major == 1 && minor <= 1 ? ERR_OK : ERR_BAD_HTTP_VERSION;
}

static enum error read_request_line(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    /* Reject at once a first byte that can't begin a method: TLS and other protocols may never send a line end. */
    struct bytes rest = unparsed(parser);
    if (rest.size > 0 && rest.data[0] != '\r' && !is_http_token(bytes_of(rest.data, 1))) return ERR_BAD_REQUEST;

    struct bytes line;
    enum error error = read_crlf_line(parser, HTTP1_REQUEST_LINE_BYTES_MAX, &line);
    if (error != ERR_OK) return error == ERR_HEADERS_TOO_LARGE ? ERR_URI_TOO_LONG : error;
    /* Skip a few empty lines, which old clients send after the previous request's body (RFC 9112 §2.2). */
    if (line.size == 0) return ++incoming->empty_line_count > HTTP1_EMPTY_LINES_MAX ? ERR_BAD_REQUEST : ERR_OK;

    struct bytes method = http_split(&line, ' ');
    struct bytes target = http_split(&line, ' ');
    /* Reject CONNECT: other parsers treat the bytes after its headers as a tunnel, regardless of Content-Length. */
    if (!is_http_token(method) || bytes_equal(method, bytes_of_string("CONNECT"))) return ERR_BAD_REQUEST;
    /* Accept unencoded characters that users type into URLs. Reject a '#', since clients never send a fragment. */
    if (target.size == 0 || !nghttp2_check_path(target.data, target.size)) return ERR_BAD_REQUEST;
    if (memchr(target.data, '#', target.size) != NULL) return ERR_BAD_REQUEST;
    error = check_http_version(line);
    if (error != ERR_OK) return error;

    incoming->request.method = http_method_of(method);
    incoming->version_1_0 = bytes_equal(line, bytes_of_string("HTTP/1.0"));
    buffer_append(&incoming->head, target.data, target.size);
    buffer_append_byte(&incoming->head, '\n');
    incoming->parse_stage = HEADERS;
    return ERR_OK;
}

/* Validates a host and port (RFC 3986 §3.2.2). Rejects '@' and ',', with which parsers might see different hosts. */
static bool is_valid_host(struct bytes host)
{
    return nghttp2_check_authority(host.data, host.size) && memchr(host.data, '@', host.size) == NULL &&
           memchr(host.data, ',', host.size) == NULL;
}

/* Sets the path and the query from a target in origin, asterisk or absolute form (RFC 9112 §3.2). */
static bool read_target(struct bytes target, struct http1_request *request)
{
    bool is_asterisk = request->method == HTTP1_OPTIONS && bytes_equal(target, bytes_of_string("*"));
    bool is_absolute = target.data[0] != '/' && !is_asterisk;
    request->path = http_split(&target, '?');
    request->query = target;
    if (!is_absolute) return true;

    struct bytes rest = request->path;
    struct bytes scheme = http_split(&rest, '/');
    if (!http1_equals(scheme, "http:") && !http1_equals(scheme, "https:")) return false;
    if (http_split(&rest, '/').size > 0) return false;
    struct bytes host = http_split(&rest, '/');
    request->path = rest.data != NULL ? bytes_of(rest.data - 1, rest.size + 1) : bytes_of_string("/");
    return host.size > 0 && is_valid_host(host);
}

/* ---- header and trailer fields ---- */

/* Consumes a valid field line, or the empty line after the last one. */
static enum error read_field_line(struct http1_parser *parser, struct bytes *line)
{
    enum error error = read_crlf_line(parser, HTTP1_HEADERS_BYTES_MAX - parser->incoming.header_bytes, line);
    if (error != ERR_OK) return error;
    parser->incoming.header_bytes += line->size + 2;
    if (line->size == 0) return ERR_OK;

    /* The name must be a token, so folded lines and white space before the colon are rejected too. */
    struct bytes value = *line;
    struct bytes name = http_split(&value, ':');
    return is_http_token(name) && value.data != NULL && is_field_value(value) ? ERR_OK : ERR_BAD_REQUEST;
}

/* Returns the number of headers with this name, and sets *value to the value of the last one. */
static size_t count_headers(const struct http1_request *request, const char *name, struct bytes *value)
{
    size_t count = 0;
    for (size_t i = 0; i < request->header_count; i++) {
        if (!http1_equals(request->headers[i].name, name)) continue;
        *value = request->headers[i].value;
        count++;
    }
    return count;
}

/* Returns true if any Connection header has the option "close" (RFC 9112 §9.3). */
static bool has_connection_close(const struct http1_request *request)
{
    for (size_t i = 0; i < request->header_count; i++) {
        if (!http1_equals(request->headers[i].name, "connection")) continue;
        for (struct bytes options = request->headers[i].value; options.size > 0;) {
            if (http1_equals(bytes_trim(http_split(&options, ','), " \t"), "close")) return true;
        }
    }
    return false;
}

/* Determines the body's length (RFC 9112 §6.3). Only one Content-Length or Transfer-Encoding header is allowed. Given
   two, a proxy and this parser might obey different ones (request smuggling). */
static enum error begin_body(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    struct bytes length = bytes_of_string("0"), coding = {0};
    size_t coding_count = count_headers(&incoming->request, "transfer-encoding", &coding);
    if (coding_count + count_headers(&incoming->request, "content-length", &length) > 1) return ERR_BAD_REQUEST;

    if (coding_count > 0) {
        if (incoming->version_1_0) return ERR_BAD_REQUEST;
        incoming->parse_stage = CHUNK_LINE;
        return http1_equals(coding, "chunked") ? ERR_OK : ERR_UNSUPPORTED;
    }
    if (!http_length_of(length, &incoming->missing_bytes)) return ERR_BAD_REQUEST;
    incoming->parse_stage = LENGTH_BODY;
    return incoming->missing_bytes <= parser->body_bytes_max ? ERR_OK : ERR_TOO_LARGE;
}

/* Builds the request once the header section is complete. */
static enum error end_head(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    struct http1_request *request = &incoming->request;
    work_add(incoming->header_bytes);

    struct bytes lines = buffer_bytes(&incoming->head);
    if (!read_target(http_split(&lines, '\n'), request)) return ERR_BAD_REQUEST;
    request->headers = incoming->headers = mem_alloc(request->header_count * sizeof *incoming->headers);
    for (size_t i = 0; i < request->header_count; i++) {
        incoming->headers[i].name = http_split(&lines, ':');
        incoming->headers[i].value = bytes_trim(http_split(&lines, '\n'), " \t");
    }

    /* Only HTTP/1.0 may omit the host (RFC 9112 §3.2). */
    struct bytes host = bytes_of_string("");
    size_t host_count = count_headers(request, "host", &host);
    if (host_count > 1 || (host_count == 0 && !incoming->version_1_0) || !is_valid_host(host)) return ERR_BAD_REQUEST;

    if (!incoming->version_1_0) {
        request->accepts_chunked = true;
        request->keep_alive = !has_connection_close(request);
        incoming->expects_continue = http1_equals(http1_request_header(request, "expect"), "100-continue");
    }
    return begin_body(parser);
}

static enum error parse_header_line(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    struct bytes line;
    enum error error = read_field_line(parser, &line);
    if (error != ERR_OK) return error;
    if (line.size == 0) return end_head(parser);

    if (++incoming->request.header_count > HTTP1_HEADER_COUNT_MAX) return ERR_HEADERS_TOO_LARGE;
    buffer_append(&incoming->head, line.data, line.size);
    buffer_append_byte(&incoming->head, '\n');
    return ERR_OK;
}

/* Reads and discards a trailer. Content-Length and Transfer-Encoding are rejected as trailers (RFC 9110 §6.5.1), since
   other parsers might obey them. */
static enum error read_trailer(struct http1_parser *parser)
{
    struct bytes line;
    enum error error = read_field_line(parser, &line);
    if (error != ERR_OK) return error;
    if (line.size == 0) parser->incoming.parse_stage = COMPLETE;

    struct bytes name = http_split(&line, ':');
    return http1_equals(name, "content-length") || http1_equals(name, "transfer-encoding") ? ERR_BAD_REQUEST : ERR_OK;
}

/* ---- the body ---- */

static void append_to_body(struct incoming *incoming, struct bytes data)
{
    /* The body buffer doubles as data arrives, but never grows beyond the Content-Length. */
    struct buffer *body = &incoming->body;
    size_t length = body->size + (size_t)incoming->missing_bytes;
    if (incoming->parse_stage == LENGTH_BODY && data.size > body->capacity - body->size &&
        2 * body->capacity > length) {
        body->data = mem_realloc(body->data, length);
        body->capacity = length;
        POISON(body->data + body->size, length - body->size);
    }
    buffer_append(body, data.data, data.size);
}

/* Moves the available input to the body, up to missing_bytes. Switches to stage `next` when none are missing. */
static enum error read_body_data(struct http1_parser *parser, enum parse_stage next)
{
    struct incoming *incoming = &parser->incoming;
    struct bytes data = unparsed(parser);
    if (data.size > incoming->missing_bytes) data.size = (size_t)incoming->missing_bytes;

    if (!incoming->discards_body) append_to_body(incoming, data);
    parser->parsed_bytes += data.size;
    incoming->received_bytes += data.size;
    incoming->missing_bytes -= data.size;
    if (incoming->missing_bytes > 0) return ERR_NOT_READY;

    incoming->parse_stage = next;
    return ERR_OK;
}

/* Validates a chunk extension: NAME, NAME=TOKEN or NAME="TEXT" (RFC 9112 §7.1.1). Backslash escapes are rejected: they
   could make another parser miss the closing quote and read into the chunk data. */
static bool is_chunk_extension(struct bytes text)
{
    if (!is_http_token(http_split(&text, '='))) return false;
    if (text.data == NULL || is_http_token(text)) return true;
    if (text.size < 2 || text.data[0] != '"' || !is_field_value(text)) return false;
    return memchr(text.data + 1, '"', text.size - 1) == &text.data[text.size - 1] &&
           memchr(text.data, '\\', text.size) == NULL;
}

/* Reads the size of a chunk. Extensions are ignored, but count toward the limit of the headers. */
static enum error read_chunk_line(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    struct bytes line;
    enum error error = read_crlf_line(parser, CHUNK_LINE_BYTES_MAX, &line);
    if (error != ERR_OK) return error;

    struct bytes digits = http_split(&line, ';');
    if (digits.size == 0 || digits.size > CHUNK_DIGITS_MAX) return ERR_BAD_REQUEST;
    uint64_t size = 0;
    for (size_t i = 0; i < digits.size; i++) {
        int digit = http_hex_value(digits.data[i]);
        if (digit < 0) return ERR_BAD_REQUEST;
        size = size << 4 | (uint64_t)digit;
    }

    incoming->header_bytes += line.size;
    if (incoming->header_bytes > HTTP1_HEADERS_BYTES_MAX) return ERR_HEADERS_TOO_LARGE;
    while (line.data != NULL) {
        if (!is_chunk_extension(http_split(&line, ';'))) return ERR_BAD_REQUEST;
    }

    if (size > parser->body_bytes_max - incoming->received_bytes) return ERR_TOO_LARGE;
    incoming->missing_bytes = size;
    incoming->parse_stage = size > 0 ? CHUNK_DATA : TRAILERS;
    return ERR_OK;
}

static enum error read_chunk_end(struct http1_parser *parser)
{
    struct bytes rest = unparsed(parser);
    if ((rest.size >= 1 && rest.data[0] != '\r') || (rest.size >= 2 && rest.data[1] != '\n')) return ERR_BAD_REQUEST;
    if (rest.size < 2) return ERR_NOT_READY;
    parser->parsed_bytes += 2;
    parser->incoming.parse_stage = CHUNK_LINE;
    return ERR_OK;
}

/* ---- the parser ---- */

/* Reads one line, or one run of data. Returns ERR_OK if it made progress. */
static enum error parse_next_part(struct http1_parser *parser)
{
    switch (parser->incoming.parse_stage) {
    case REQUEST_LINE:
        return read_request_line(parser);
    case HEADERS:
        return parse_header_line(parser);
    case LENGTH_BODY:
        return read_body_data(parser, COMPLETE);
    case CHUNK_LINE:
        return read_chunk_line(parser);
    case CHUNK_DATA:
        return read_body_data(parser, CHUNK_END);
    case CHUNK_END:
        return read_chunk_end(parser);
    default:
        CHECK(parser->incoming.parse_stage == TRAILERS);
        return read_trailer(parser);
    }
}

static void reset_message(struct incoming *incoming)
{
    buffer_free(&incoming->head);
    buffer_free(&incoming->body);
    mem_free(incoming->headers);
    *incoming = (struct incoming){0};
}

struct http1_parser *http1_parser_new(size_t body_bytes_max)
{
    struct http1_parser *parser = mem_alloc_zero(sizeof *parser);
    parser->body_bytes_max = body_bytes_max;
    return parser;
}

void http1_parser_free(struct http1_parser *parser)
{
    if (parser == NULL) return;
    reset_message(&parser->incoming);
    buffer_free(&parser->input);
    mem_free(parser);
}

void http1_parser_feed(struct http1_parser *parser, struct bytes bytes)
{
    if (parser->error != ERR_OK) return;
    drop_parsed(parser);
    buffer_append(&parser->input, bytes.data, bytes.size);
}

enum error http1_parser_next(struct http1_parser *parser, struct http1_request *out)
{
    struct incoming *incoming = &parser->incoming;
    if (parser->error != ERR_OK) return parser->error;
    if (incoming->parse_stage == COMPLETE) reset_message(incoming);

    enum error error = ERR_OK;
    while (error == ERR_OK && incoming->parse_stage != COMPLETE) error = parse_next_part(parser);
    if (error != ERR_OK && error != ERR_NOT_READY) {
        parser->error = error;
        parser->parsed_bytes = parser->input.size;
        reset_message(incoming);
    }
    /* Keep parsed input while pipelined requests remain: moving the rest after each one would take quadratic time. */
    if (error != ERR_OK || unparsed(parser).size == 0) drop_parsed(parser);
    if (error != ERR_OK) return error;

    *out = incoming->request;
    out->body = incoming->body.size > 0 ? buffer_bytes(&incoming->body) : bytes_of_string("");
    return ERR_OK;
}

bool http1_parser_awaits_body(const struct http1_parser *parser)
{
    return parser->incoming.parse_stage > HEADERS && parser->incoming.parse_stage != COMPLETE;
}

bool http1_parser_large_head(struct http1_parser *parser, size_t small_bytes, struct http1_request *out)
{
    struct incoming *incoming = &parser->incoming;
    size_t announced_bytes = incoming->received_bytes + (size_t)incoming->missing_bytes;
    if (!http1_parser_awaits_body(parser) || announced_bytes <= small_bytes || incoming->head_was_read) return false;

    incoming->head_was_read = true;
    *out = incoming->request;
    out->body = bytes_of_string("");
    out->pending_body_bytes = incoming->parse_stage == LENGTH_BODY ? announced_bytes : parser->body_bytes_max;
    /* After a response that comes instead of 100 Continue, it is unclear whether the next bytes are the body. */
    if (incoming->expects_continue) out->keep_alive = false;
    return true;
}

void http1_parser_discard_body(struct http1_parser *parser)
{
    CHECK(http1_parser_awaits_body(parser));
    parser->incoming.discards_body = true;
    buffer_free(&parser->incoming.body);
}

bool http1_parser_wants_continue(struct http1_parser *parser)
{
    struct incoming *incoming = &parser->incoming;
    if (!incoming->expects_continue || (incoming->parse_stage != LENGTH_BODY && incoming->parse_stage != CHUNK_LINE))
        return false;
    incoming->expects_continue = false;
    return incoming->received_bytes == 0 && unparsed(parser).size == 0;
}

bool http1_parser_full(const struct http1_parser *parser)
{
    return parser->incoming.parse_stage == COMPLETE && unparsed(parser).size >= HTTP1_AHEAD_BYTES_MAX;
}

bool http1_parser_idle(const struct http1_parser *parser)
{
    return (parser->incoming.parse_stage == REQUEST_LINE || parser->incoming.parse_stage == COMPLETE) &&
           unparsed(parser).size == 0;
}

size_t http1_parser_memory_bytes(const struct http1_parser *parser)
{
    const struct incoming *incoming = &parser->incoming;
    return sizeof *parser + parser->input.capacity + incoming->head.capacity + incoming->body.capacity +
           incoming->request.header_count * sizeof *incoming->headers;
}

/* ---- copies ---- */

static struct bytes copy_view(uint8_t **at, struct bytes bytes)
{
    if (bytes.size == 0) return bytes;
    struct bytes copy = bytes_of(memcpy(*at, bytes.data, bytes.size), bytes.size);
    *at += bytes.size;
    return copy;
}

size_t http1_request_bytes(const struct http1_request *request)
{
    size_t size = sizeof *request + request->path.size + request->query.size + request->body.size;
    for (size_t i = 0; i < request->header_count; i++) {
        const struct http1_header *header = &request->headers[i];
        size += sizeof *header + header->name.size + header->value.size;
    }
    return size;
}

struct http1_request *http1_request_copy(const struct http1_request *request)
{
    struct http1_request *copy = mem_alloc(http1_request_bytes(request));
    struct http1_header *headers = (struct http1_header *)(copy + 1);
    uint8_t *at = (uint8_t *)(headers + request->header_count);
    *copy = *request;
    copy->headers = headers;
    copy->path = copy_view(&at, request->path);
    copy->query = copy_view(&at, request->query);
    copy->body = copy_view(&at, request->body);
    for (size_t i = 0; i < request->header_count; i++) {
        headers[i].name = copy_view(&at, request->headers[i].name);
        headers[i].value = copy_view(&at, request->headers[i].value);
    }
    return copy;
}
