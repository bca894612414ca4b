#include "base/check.h"
#include "base/work.h"
#include "http/http2_internal.h"
#include "http/http_text.h"

/* The contents of a header block. The views live as long as the block and the decoder's table. */
struct head {
    struct bytes method, scheme, path, authority;
    struct http1_header headers[HTTP2_HEADER_COUNT_MAX + 1];
    uint32_t count;
    size_t list_bytes;
    uint64_t length;
    struct http1_header *host; /* one of `headers`; NULL if there is none */
    bool has_pseudo, too_large, malformed;
};

static void take_pseudo(struct head *head, const struct hpack_field *field, struct bytes *out)
{
    if (out->size > 0 || head->count > 0) head->malformed = true; /* repeated, or after other fields */
    head->has_pseudo = true;
    *out = field->value;
}

static void take_field(struct head *head, const struct hpack_field *field)
{
    head->list_bytes += field->name.size + field->value.size + HPACK_FIELD_OVERHEAD;
    if (head->list_bytes > HTTP2_HEADER_LIST_BYTES_MAX) head->too_large = true;
    switch (field->kind) {
    case HTTP2_KIND_BAD:
        head->malformed = true;
        return;
    case HTTP2_KIND_METHOD:
        take_pseudo(head, field, &head->method);
        return;
    case HTTP2_KIND_SCHEME:
        take_pseudo(head, field, &head->scheme);
        return;
    case HTTP2_KIND_PATH:
        take_pseudo(head, field, &head->path);
        return;
    case HTTP2_KIND_AUTHORITY:
        take_pseudo(head, field, &head->authority);
        return;
    case HTTP2_KIND_HOST:
        if (head->host != NULL) head->malformed = true;
        head->host = &head->headers[head->count];
        break;
    case HTTP2_KIND_CONTENT_LENGTH:
        if (head->length != HTTP2_LENGTH_UNKNOWN) head->malformed = true;
        http_length_of(field->value, &head->length); /* this kind of field is always a number */
        break;
    case HTTP2_KIND_PLAIN:
        break;
    }
    if (head->count == HTTP2_HEADER_COUNT_MAX) head->too_large = true;
    if (head->too_large) return;
    head->headers[head->count].name = field->name;
    head->headers[head->count].value = field->value;
    head->count++;
}

/* Returns false if the connection has ended. */
static bool read_head(struct http2 *http2, struct head *head)
{
    struct hpack_field field;
    uint32_t fields = 0;
    work_add(reader_left(&http2->decoder.in));
    for (; http2_next_field(http2, &field); fields++) {
        take_field(head, &field);
        if (head->list_bytes > HTTP2_HOSTILE_LIST_BYTES) {
            http2_abort(http2, HTTP2_ENHANCE_YOUR_CALM, "too_large_headers");
            break;
        }
    }
    work_add_looks(fields);
    return !http2->aborted;
}

/* Returns true if the head has all the pseudo-fields that RFC 9113 §8.3.1 demands, or §8.5 for CONNECT. */
static bool has_all(const struct head *head)
{
    if (bytes_equal(head->method, bytes_of_string("CONNECT"))) {
        return head->authority.size > 0 && head->scheme.size == 0 && head->path.size == 0;
    }
    return head->method.size > 0 && head->scheme.size > 0 && head->path.size > 0 &&
           (head->authority.size > 0 || head->host != NULL);
}

static void report_rejected(struct http2 *http2, enum error error)
{
    if (http2->handler->rejected != NULL) http2->handler->rejected(http2->user, error);
}

/* Creates the stream, and gives the request to the handler. */
static void begin_request(struct http2 *http2, int32_t number, struct head *head, bool ended)
{
    struct http2_stream *stream = http2_stream_new(http2, number);
    stream->ended = ended;
    stream->body_left = head->length;
    /* Only CONNECT has no path, and CONNECT isn't supported. */
    if (head->too_large || head->path.size == 0) {
        stream->hidden = true;
        http2_respond_headers(stream, head->too_large ? 431 : 501, NULL, 0);
        report_rejected(http2, head->too_large ? ERR_TOO_LARGE : ERR_BAD_REQUEST);
        return;
    }
    if (head->authority.size > 0) { /* this replaces Host (RFC 9113 §8.3.1) */
        if (head->host == NULL) head->host = &head->headers[head->count++];
        head->host->name = bytes_of_string("host");
        head->host->value = head->authority;
    }
    struct http2_request request = {
        .method = head->method,
        .path = head->path,
        .headers = head->headers,
        .header_count = head->count,
        .ended = ended,
    };
    http2->handler->request(http2->user, stream, &request);
}

/* Refuses a request without creating a stream. The client pays as much as for a request that it resets itself. */
static void refuse(struct http2 *http2, int32_t number, enum http2_error error)
{
    report_rejected(http2, error == HTTP2_REFUSED_STREAM ? ERR_OVERLOADED : ERR_BAD_REQUEST);
    http2_control_number(http2, HTTP2_RST_STREAM, number, error);
    http2_pay(http2, HTTP2_CALM_COST_UNANSWERED, "too_many_resets");
}

static void take_request(struct http2 *http2, struct http2_frame frame, struct head *head)
{
    bool ended = (frame.flags & HTTP2_END_STREAM) != 0;
    if (http2->goaway_sent) return; /* the client knows that it must use another connection */
    if (head->malformed || !has_all(head) || (ended && head->length != 0 && head->length != HTTP2_LENGTH_UNKNOWN)) {
        refuse(http2, frame.stream, HTTP2_PROTOCOL_ERROR);
    } else if (http2->stream_count >= http2->limits.streams_max) {
        refuse(http2, frame.stream, HTTP2_REFUSED_STREAM);
    } else {
        begin_request(http2, frame.stream, head, ended);
        struct http2_stream *stream = ended ? http2_stream_of(http2, frame.stream) : NULL;
        if (stream != NULL) http2_end_received(stream);
    }
}

/* Trailers only end the body. Their fields are ignored. */
static void take_trailers(struct http2_stream *stream, uint8_t flags, const struct head *head)
{
    if (stream->ended) {
        http2_stream_fail(stream, HTTP2_STREAM_CLOSED);
    } else if (!(flags & HTTP2_END_STREAM) || head->malformed || head->has_pseudo) {
        http2_stream_fail(stream, HTTP2_PROTOCOL_ERROR);
    } else {
        http2_end_received(stream);
    }
}

static void take_fields(struct http2 *http2)
{
    struct http2_frame frame = http2->block_frame;
    struct head head;
    head.method = head.scheme = head.path = head.authority = (struct bytes){0};
    head.count = 0;
    head.list_bytes = 0;
    head.length = HTTP2_LENGTH_UNKNOWN;
    head.host = NULL;
    head.has_pseudo = head.too_large = head.malformed = false;
    if (!read_head(http2, &head)) return;
    struct http2_stream *stream = http2_stream_of(http2, frame.stream);
    if (http2->block_is_new) {
        take_request(http2, frame, &head);
    } else if (stream != NULL) {
        take_trailers(stream, frame.flags, &head);
    } /* otherwise it was closed, but the client didn't know that yet */
}

struct http2 *http2_new(const struct http2_limits *limits, const struct http2_handler *handler, void *user, time_ns now)
{
    static const struct http2_side server = {.take_fields = take_fields};
    return http2_connection_new(&server, limits, handler, user, now);
}

/* ---- whole answers ---- */

/* The fields of an answer, and the texts of the numbers in them. */
struct answer_fields {
    struct http2_field fields[HTTP2_FIELDS_MAX];
    size_t count;
    struct buffer numbers;
};
#define NUMBERS_BYTES 72u /* room for three numbers, one of them in quotes */

static void add_field(struct answer_fields *out, const char *name, struct bytes value)
{
    out->fields[out->count++] = (struct http2_field){.name = bytes_of_string(name), .value = value};
}

static void add_number(struct answer_fields *out, const char *name, const char *quote, uint64_t number)
{
    size_t at = out->numbers.size;
    buffer_append_string(&out->numbers, quote);
    buffer_append_decimal(&out->numbers, number);
    buffer_append_string(&out->numbers, quote);
    add_field(out, name, bytes_of(out->numbers.data + at, out->numbers.size - at));
}

/* Adds the field unless the value is NULL. */
static void add_text(struct answer_fields *out, const char *name, const char *value)
{
    if (value != NULL) add_field(out, name, bytes_of_string(value));
}

void http2_respond(struct http2_stream *stream, const struct http_answer *answer, struct bytes body)
{
    uint8_t room[NUMBERS_BYTES];
    struct answer_fields fields = {.numbers = {.data = room, .capacity = sizeof room}}; /* it never has to grow */
    add_field(&fields, "content-type", bytes_of_string(answer->content_type));
    add_number(&fields, "content-length", "", answer->body_bytes);
    add_text(&fields, "allow", answer->allow);
    if (answer->etag != 0) add_number(&fields, "etag", "\"", answer->etag);
    if (answer->no_store) add_field(&fields, "cache-control", bytes_of_string("no-store"));
    if (answer->no_sniff) add_field(&fields, "x-content-type-options", bytes_of_string("nosniff"));
    if (answer->retry_after_s != 0) add_number(&fields, "retry-after", "", answer->retry_after_s);
    add_text(&fields, "www-authenticate", answer->asks_for);
    add_text(&fields, "location", answer->location);
    add_text(&fields, "content-encoding", answer->content_encoding);
    add_text(&fields, "content-security-policy", answer->security_policy);
    if (body.size == 0) {
        http2_respond_headers(stream, answer->status, fields.fields, fields.count);
        return;
    }
    http2_begin(stream, answer->status, fields.fields, fields.count);
    http2_send(stream, body);
    http2_finish(stream, NULL, 0);
}
