/*
 * http1.h - parses HTTP/1.1 requests from bytes, and writes responses as bytes. (RFC 9112, RFC 9110)
 *
 * Each connection has its own parser. The parser is fed bytes as they arrive, and returns one request at a time. The
 * next request is parsed only after the caller is done with the last one (http1_parser_next). So pipelined requests
 * wait in the parser's bounded buffer, and are answered in order. The parser has no socket and no clock: the caller
 * ends a connection that is too slow.
 *
 * The parser rejects the following with a status, and the connection then ends: both Content-Length and
 * Transfer-Encoding, either of them repeated, malformed or in a trailer, any transfer coding except chunked, a bare CR,
 * bare LF or NUL in a header, white space before a colon, obsolete folding, an absent or repeated Host in HTTP/1.1, a
 * malformed chunk extension, anything above its limit, CONNECT, a version other than 1.0 and 1.1. Without either length
 * header the body is empty (§6.3), for all methods. A few empty lines before a request are skipped (§2.2). An HTTP/1.0
 * connection is closed after its first response. test/fuzz/fuzz_http1_llhttp.c compares the parser with llhttp.
 */
#ifndef CORACLE_HTTP_HTTP1_H
#define CORACLE_HTTP_HTTP1_H

#include "base/bytes.h"
#include "base/error.h"

/* Room for a key of 64 KiB in the path, each byte percent-encoded, and for the rest of the line. */
#define HTTP1_REQUEST_LINE_BYTES_MAX (208u * 1024)
/* For headers and trailers together. A company's tokens name all groups of a person, and may have tens of kilobytes. */
#define HTTP1_HEADERS_BYTES_MAX (64u * 1024)
#define HTTP1_HEADER_COUNT_MAX 100u
#define HTTP1_AHEAD_BYTES_MAX (16u * 1024) /* of further requests, while one is being answered */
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
    const struct http1_header *headers;
    size_t header_count;
    bool keep_alive;
    bool accepts_chunked; /* the client uses HTTP/1.1, so an answer may be chunked */
};

/* A request may take one more second for each HTTP_BYTES_PER_SECOND_MIN bytes, so that a large one can be sent over a
   slow connection. */
#define HTTP_BYTES_PER_SECOND_MIN (64u * 1024)

/* The most bytes that http1_parser_feed takes at a time. The limit on a parser's memory relies on it. */
#define HTTP1_FEED_BYTES_MAX (64u * 1024)

struct http1_parser;

/* `body_bytes_max` is the size of the largest allowed body. A larger one gives ERR_TOO_LARGE. */
struct http1_parser *http1_parser_new(size_t body_bytes_max);
void http1_parser_free(struct http1_parser *parser);

/*
 * Adds bytes, at most HTTP1_FEED_BYTES_MAX at once. While a request is being answered (http1_parser_next has returned
 * it and wasn't called again), at most HTTP1_AHEAD_BYTES_MAX + HTTP1_FEED_BYTES_MAX further bytes are kept. The
 * caller must stop reading when http1_parser_full returns true. The parser is never full while a request is still
 * arriving.
 */
void http1_parser_feed(struct http1_parser *parser, struct bytes bytes);
bool http1_parser_full(const struct http1_parser *parser);

/*
 * Returns ERR_OK and the next request in *out. The views in *out live until the next call of this function. Feeding in
 * between is allowed and keeps them valid. Returns ERR_NOT_READY if more bytes are needed. Otherwise returns the error
 * to answer with (ERR_BAD_REQUEST, ERR_URI_TOO_LONG, ERR_HEADERS_TOO_LARGE, ERR_TOO_LARGE, ERR_BAD_HTTP_VERSION,
 * ERR_UNSUPPORTED). All later calls return the same error: send the answer, then close the connection.
 */
enum error http1_parser_next(struct http1_parser *parser, struct http1_request *out);

/* Returns true if the headers are complete and contain `Expect: 100-continue`, and the body hasn't arrived yet. Returns
   true only once for each request. */
bool http1_parser_wants_continue(struct http1_parser *parser);

/* Returns true if the headers of a request are complete, and its body is still arriving. *out then has everything but
   the body. The views live until the next call of any function here. Returns true only once for each request. */
bool http1_parser_head(struct http1_parser *parser, struct http1_request *out);

/* Returns true if the connection is idle between requests: no byte of a next request is buffered. */
bool http1_parser_idle(const struct http1_parser *parser);

/* Returns the bytes of memory that this connection uses. */
size_t http1_parser_memory_bytes(const struct http1_parser *parser);

/* Returns the value of a header, whose name is given in lower case. Returns an empty view with NULL data if there is no
   such header. */
struct bytes http1_request_header(const struct http1_request *request, const char *lower_case_name);
/* Compares a header's name, for callers that look at all headers. `lower` must be in lower case. ASCII letters of
   `text` can be in either case. */
bool http1_equals(struct bytes text, const char *lower);

/* Returns a copy that owns the data of all its views. Free it with mem_free. */
struct http1_request *http1_request_copy(const struct http1_request *request);
/* Returns the memory that such a copy takes. */
size_t http1_request_bytes(const struct http1_request *request);

/* Percent-decodes `encoded` (RFC 3986 §2.1) and appends the result to `out`. '+' stays '+'. Returns false for an
   invalid escape. */
bool http1_percent_decode(struct bytes encoded, struct buffer *out);

/* Returns a parameter's value, still encoded, as a view into `query`. NULL data if there is no such parameter. */
struct bytes http1_query_parameter(struct bytes query, const char *name);

/* A browser shows its own dialog for "Basic", also if a script of a page has sent the request. A page that asks for the
   password itself needs the other one (RFC 6750). */
#define HTTP_CHALLENGE_BASIC "Basic realm=\"coracle\""
#define HTTP_CHALLENGE_BEARER "Bearer realm=\"coracle\""

/* The head of a complete response, for HTTP/1.1 (http1_response_head) and HTTP/2 (http2_respond). (RFC 9110) */
struct http_response {
    int status;
    const char *content_type;     /* never NULL */
    size_t body_bytes;            /* size of the body, even if it isn't sent (HEAD) */
    bool closes;                  /* the connection ends after the response; HTTP/2 ignores this */
    const char *allow;            /* the allowed methods; NULL if they aren't sent */
    uint64_t etag;                /* version of the contents; 0 if there is none */
    bool no_store;                /* caches must not store the response */
    bool no_sniff;                /* browsers must not guess another content type */
    uint32_t retry_after_s;       /* 0 if it isn't sent */
    const char *challenge;        /* HTTP_ASKS_FOR_…, if the client may try again with credentials; or NULL */
    const char *location;         /* where to go instead; NULL if it isn't sent */
    const char *content_encoding; /* of the body, such as "gzip"; NULL if there is none */
    const char *security_policy;  /* Content-Security-Policy; NULL if it isn't sent */
};

/* Appends the head of an answer. The caller appends the body. */
void http1_response_head(struct buffer *out, const struct http_response *response);

/*
 * Appends the head of a response of unknown length, which proxies such as nginx must forward without buffering. With
 * `chunks`, the body must end with http1_last_chunk. Otherwise the end of the connection ends it, and the head says so.
 */
void http1_response_head_open(struct buffer *out, int status, const char *content_type, bool chunks, bool keep_alive);
/* Appends one chunk. Does nothing if `data` is empty, since an empty chunk would end the body. */
void http1_chunk(struct buffer *out, struct bytes data);
void http1_last_chunk(struct buffer *out);

/* Returns the reason phrase, such as "Not Found" for 404. Never returns NULL. */
const char *http1_reason(int status);

#endif
