/*
 * http1.h - parses HTTP/1.1 requests and formats responses (RFC 9112, RFC 9110).
 *
 * Each connection has its own parser, which is fed bytes as they arrive and returns one request at a time. The next
 * request is parsed only when the caller asks for it (http1_parser_next), so pipelined requests wait in a bounded
 * buffer and get their responses in order. The parser has no socket and no clock: the caller closes slow connections.
 *
 * To prevent request smuggling, the parser rejects the following, and the connection is then closed: both
 * Content-Length and Transfer-Encoding, either of them repeated, malformed or in a trailer, any transfer coding except
 * chunked, a bare CR, bare LF or NUL in a header, whitespace before a colon, obsolete folding, an absent or repeated
 * Host in HTTP/1.1, a malformed chunk extension, anything above its limit, CONNECT, a version other than 1.0 and 1.1.
 * Without either length header the body is empty (§6.3), for all methods. A few empty lines before a request are
 * skipped (§2.2). An HTTP/1.0 connection is closed after its first response. test/fuzz/fuzz_http1_llhttp.c compares the
 * parser with llhttp.
 */
#ifndef CORACLE_HTTP_HTTP1_H
#define CORACLE_HTTP_HTTP1_H

#include "base/bytes.h"
#include "base/error.h"

/* The longest request line: enough for a fully percent-encoded 64 KiB store key, plus the rest of the line. */
#define HTTP1_REQUEST_LINE_BYTES_MAX (208u * 1024)
/* The limit for headers plus trailers. Auth tokens that list all of a user's groups can reach tens of KiB. */
#define HTTP1_HEADERS_BYTES_MAX (64u * 1024)
#define HTTP1_HEADER_COUNT_MAX 100u
#define HTTP1_AHEAD_BYTES_MAX (16u * 1024) /* pipelined input buffered while a request is in progress */
#define HTTP1_EMPTY_LINES_MAX 8u           /* empty lines before a request line */

enum http1_method { HTTP1_GET, HTTP1_HEAD, HTTP1_POST, HTTP1_PUT, HTTP1_DELETE, HTTP1_OPTIONS, HTTP1_OTHER };

struct http1_header {
    struct bytes name;
    struct bytes value; /* without the white space around it */
};

struct http1_request {
    enum http1_method method;
    struct bytes path;  /* as sent, percent-encoded, from '/' up to '?' */
    struct bytes query; /* as sent, after '?'; empty if there is none */
    struct bytes body;  /* without chunk headers */
    /* Not 0 if this is only the head of a request whose large body is still to come. `body` is then empty, and this is
       how large it may become. */
    size_t pending_body_bytes;
    const struct http1_header *headers;
    size_t header_count;
    bool keep_alive;
    bool accepts_chunked; /* the client uses HTTP/1.1, so the response may be chunked */
};

/* Returns the size of the body, whether it has arrived or not. */
static inline size_t http1_request_body_bytes(const struct http1_request *request)
{
    return request->body.size + request->pending_body_bytes;
}

/* The maximum input per call of http1_parser_feed. The bound on a parser's memory relies on it. */
#define HTTP1_FEED_BYTES_MAX (64u * 1024)

struct http1_parser;

/* `body_bytes_max` is the size of the largest allowed body. A larger one gives ERR_TOO_LARGE. */
struct http1_parser *http1_parser_new(size_t body_bytes_max);
void http1_parser_free(struct http1_parser *parser);

/*
 * Adds at most HTTP1_FEED_BYTES_MAX bytes of input. The caller must stop feeding while http1_parser_full returns true,
 * which happens only between the return of a request and the next call of http1_parser_next. This limits the buffered
 * pipelined input to HTTP1_AHEAD_BYTES_MAX + HTTP1_FEED_BYTES_MAX.
 */
void http1_parser_feed(struct http1_parser *parser, struct bytes bytes);
bool http1_parser_full(const struct http1_parser *parser);

/*
 * Returns ERR_OK and the next request in *out. The views in *out stay valid until the next call of this function, even
 * if more input is fed. Returns ERR_NOT_READY if more input is needed. Otherwise returns the error to respond with
 * (ERR_BAD_REQUEST, ERR_URI_TOO_LONG, ERR_HEADERS_TOO_LARGE, ERR_TOO_LARGE, ERR_BAD_HTTP_VERSION, ERR_UNSUPPORTED). The
 * error is sticky: send the response, then close the connection.
 */
enum error http1_parser_next(struct http1_parser *parser, struct http1_request *out);

/* Returns true if the headers are complete and contain `Expect: 100-continue`, and the body hasn't arrived yet. Returns
   true only once for each request. */
bool http1_parser_wants_continue(struct http1_parser *parser);

/* Returns true if the headers of a request are complete, and its body isn't. */
bool http1_parser_awaits_body(const struct http1_parser *parser);

/* Returns true, once per request, if a body of more than `small_bytes` is arriving. *out is then the request's head. Its
   pending_body_bytes is the Content-Length or, if the body is chunked, the largest allowed size. Its views stay valid until
   http1_parser_next fails, or has returned this request and is called again. */
bool http1_parser_large_head(struct http1_parser *parser, size_t small_bytes, struct http1_request *out);

/* Frees the body that is arriving, and skips its rest. http1_parser_next will return the request with an empty body. */
void http1_parser_discard_body(struct http1_parser *parser);

/* Returns true if the connection is idle between requests: no byte of a next request is buffered. */
bool http1_parser_idle(const struct http1_parser *parser);

/* Returns the bytes of memory that this connection uses. */
size_t http1_parser_memory_bytes(const struct http1_parser *parser);

/* Returns the value of a header, whose name is given in lower case. Returns an empty view with NULL data if there is no
   such header. */
struct bytes http1_request_header(const struct http1_request *request, const char *lower_case_name);
/* Compares `text` with the lowercase string `lower`, ignoring ASCII case. Inline, so that the compiler knows a literal's
   length. Most texts differ in length, and HTTP/2's header names are in lower case already. */
static inline bool http1_equals(struct bytes text, const char *lower)
{
    size_t size = strlen(lower);
    if (text.size != size) return false;
    if (size == 0 || memcmp(text.data, lower, size) == 0) return true;

    struct bytes rest = text;
    return bytes_skip_ignoring_case(&rest, lower);
}

/* Returns a deep copy in a single allocation. Free it with mem_free. */
struct http1_request *http1_request_copy(const struct http1_request *request);
/* Returns the size of the allocation that http1_request_copy would return. */
size_t http1_request_bytes(const struct http1_request *request);

/* Percent-decodes `encoded` (RFC 3986 §2.1) and appends the result to `out`. '+' stays '+'. Returns false for an
   invalid escape. */
bool http1_percent_decode(struct bytes encoded, struct buffer *out);

/* Returns a parameter's value, still encoded, as a view into `query`. NULL data if there is no such parameter. */
struct bytes http1_query_parameter(struct bytes query, const char *name);

/* WWW-Authenticate challenges. "Basic" makes browsers show their built-in login dialog, even for requests from scripts.
   A page that has its own login form avoids that dialog with "Bearer" (RFC 6750). */
#define HTTP_CHALLENGE_BASIC "Basic realm=\"coracle\""
#define HTTP_CHALLENGE_BEARER "Bearer realm=\"coracle\""

/* The head of a complete response, for HTTP/1.1 (http1_response_head) and HTTP/2 (http2_respond). (RFC 9110) */
struct http_response {
    int status;
    const char *content_type;     /* never NULL */
    size_t body_bytes;            /* size of the body, even if it isn't sent (HEAD) */
    const char *date;             /* the header Date; NULL if it isn't sent. HTTP/2 uses http2_set_date instead */
    bool closes;                  /* close the connection afterward; ignored for HTTP/2 */
    const char *allow;            /* the allowed methods; NULL if they aren't sent */
    uint64_t etag;                /* 0 if it isn't sent */
    bool no_store;                /* caches must not store the response */
    bool no_sniff;                /* browsers must not guess another content type */
    uint32_t retry_after_s;       /* 0 if it isn't sent */
    const char *challenge;        /* WWW-Authenticate: HTTP_CHALLENGE_…, or NULL */
    const char *location;         /* redirect target; NULL if it isn't sent */
    const char *content_encoding; /* of the body, such as "gzip"; NULL if there is none */
    const char *accept_encoding;  /* the codings that a request may have; NULL if it isn't sent */
    const char *vary;             /* the request headers that have selected the body; NULL if it isn't sent */
    const char *security_policy;  /* Content-Security-Policy; NULL if it isn't sent */
};

/* Appends the status line and headers of a response. The caller appends the body. */
void http1_response_head(struct buffer *out, const struct http_response *response);

/*
 * Appends the headers of a streaming response, which proxies such as nginx must forward without buffering. With
 * `chunks`, the body must end with http1_last_chunk. Otherwise it ends when the connection is closed. Uses only the
 * fields `status`, `content_type`, `date` and `closes`.
 */
void http1_response_head_open(struct buffer *out, const struct http_response *response, bool chunks);
/* Appends one chunk. Does nothing if `data` is empty, since an empty chunk would end the body. */
void http1_chunk(struct buffer *out, struct bytes data);
void http1_last_chunk(struct buffer *out);

/* Returns the reason phrase, such as "Not Found" for 404. Never returns NULL. */
const char *http1_reason(int status);

/* ---- syntax shared by all HTTP versions (RFC 9110 §8.6, §9) ---- */

/* Returns `text` without its first `count` bytes. `count` must not exceed its size. */
struct bytes http_skip(struct bytes text, size_t count);

/* Works like strsep(3) on a view. Returns the part before the first separator, and leaves the part after it in *text.
   If there is no separator, returns the entire text and sets text->data to NULL. */
struct bytes http_split(struct bytes *text, uint8_t separator);

enum http1_method http_method_of(struct bytes name);

/* Reads a content-length, which has only digits: no sign, no list, no white space. *out is UINT64_MAX if the number is
   too large. Returns false if the text isn't a content-length. */
bool http_length_of(struct bytes digits, uint64_t *out);

/* Returns the value of a hexadecimal digit, or -1 if it isn't one. */
int http_hex_value(uint8_t digit);

#endif
