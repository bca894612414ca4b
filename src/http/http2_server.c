/*
 * http2_server.c - the server's side of a connection: requests, their flow control, and the limits on floods.
 */
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "http/http1.h"
#include "http/http2_internal.h"

#define FIELD_OVERHEAD_BYTES 32u                      /* RFC 9113 §6.5.2 */
#define FIELD_COUNT_MAX (HTTP2_HEADER_COUNT_MAX + 4u) /* with the pseudo-headers */
#define CACHED_LIST_BYTES_MAX 4096u
/* Limits the queued acknowledgments, resets and window updates, which pile up if a client doesn't read them. */
#define QUEUED_FRAMES_MAX(http2) (4u * (http2)->peak_stream_count + 5000u)
/* A stream whose window has been closed for this long counts as unread. */
#define UNREAD_TIME TIME_NS_PER_S

static const uint8_t shutdown_ping[8] = {'s', 'h', 'u', 't', 'd', 'o', 'w', 'n'};

struct http2_limits http2_limits_default(void)
{
    return (struct http2_limits){
        .message_bytes_max = GRPC_MESSAGE_BYTES_MAX_DEFAULT,
        .http_body_bytes_max = GRPC_MESSAGE_BYTES_MAX_DEFAULT,
        .streams_max = HTTP2_STREAMS_MAX_DEFAULT,
        .stream_window_bytes = HTTP2_STREAM_WINDOW_BYTES_DEFAULT,
        .connection_window_bytes = 2048 * 1024,
        .response_bytes_max = 2048 * 1024,
        .ping_interval_min = 5 * TIME_NS_PER_S,
        .header_time_max = 10 * TIME_NS_PER_S,
        .stall_time_max = 60 * TIME_NS_PER_S,
    };
}

/*
 * ---- the rate limit ----
 *
 * Floods (rapid reset, SETTINGS, PING, empty or tiny frames) consist of legal frames that do no useful work. Each such
 * frame is charged to a token bucket, which is refilled by time and by useful work. A busy client may thus cancel any
 * number of calls, as long as it also receives responses. When the bucket is empty, the client is disconnected with
 * ENHANCE_YOUR_CALM.
 */

#define TOKENS_MAX 10000
#define TOKEN_INTERVAL TIME_NS_PER_MS
#define COST_FRAME 1
#define COST_RESET 10    /* per stream reset; allows a burst of 1,000 resets, then 100 per second */
#define COST_SETTINGS 20 /* plus up to 100 for the open streams, since SETTINGS may resize every window */
#define REFUND_RESPONSE 20
#define REFUND_DATA 4        /* pays for the window updates that a DATA frame causes */
#define TINY_DATA_BYTES 256u /* a smaller non-final DATA frame earns no refund, and doesn't count as progress */
/* Resetting an older stream is free: thousands of waiting calls may be canceled or time out together. */
#define RAPID_RESET_TIME (50 * TIME_NS_PER_MS)
#define PING_STRIKES_MAX 2u /* as grpc-go's maxPingStrikes */

static void rate_limit_refund(struct http2 *http2, int64_t bucket_tokens)
{
    http2->bucket_tokens =
        bucket_tokens < TOKENS_MAX - http2->bucket_tokens ? http2->bucket_tokens + bucket_tokens : TOKENS_MAX;
}

static void rate_limit_charge(struct http2 *http2, int64_t bucket_tokens, const char *reason)
{
    if (http2->bucket_tokens < bucket_tokens && http2->now > http2->refilled_at) {
        int64_t intervals = (http2->now - http2->refilled_at) / TOKEN_INTERVAL;
        http2->refilled_at += intervals * TOKEN_INTERVAL;
        rate_limit_refund(http2, intervals);
    }
    http2->bucket_tokens -= bucket_tokens;
    if (http2->bucket_tokens < 0) http2_abort(http2, NGHTTP2_ENHANCE_YOUR_CALM, reason);
}

/* Limits the ping rate as grpc-go's server does. gRPC clients recognize "too_many_pings", and ping less often. */
static void limit_pings(struct http2 *http2)
{
    if (http2->now < http2->ping_allowed_at && ++http2->ping_strikes > PING_STRIKES_MAX) {
        http2_abort(http2, NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
    }
    http2->ping_allowed_at = http2->now + http2->limits.ping_interval_min;
}

static int server_on_begin_frame(nghttp2_session *session, const nghttp2_frame_hd *frame, void *user)
{
    struct http2 *http2 = user;
    switch (frame->type) {
    case NGHTTP2_HEADERS:
        http2->continuations = 0;
        break;
    case NGHTTP2_CONTINUATION:
        if (++http2->continuations > HTTP2_CONTINUATIONS_MAX) {
            http2_abort(http2, NGHTTP2_ENHANCE_YOUR_CALM, "too_large_headers");
        }
        break;
    case NGHTTP2_SETTINGS:
        work_add_key_visits(http2->stream_count);
        rate_limit_charge(http2, COST_SETTINGS + (int64_t)min_u64(http2->stream_count / 10, 100), "too_many_frames");
        break;
    case NGHTTP2_DATA:
        if (frame->length > 0 || (frame->flags & NGHTTP2_FLAG_END_STREAM)) break;
        __attribute__((fallthrough));
    default:
        rate_limit_charge(http2, COST_FRAME, "too_many_frames");
    }
    /* PRIORITY on stream 0 is an error (RFC 9113 §6.3). nghttp2 doesn't check it, since we turn priorities off. */
    if (frame->type == NGHTTP2_PRIORITY && frame->stream_id == 0)
        http2_abort(http2, NGHTTP2_PROTOCOL_ERROR, "priority");
    if (nghttp2_session_get_outbound_queue_size(session) > QUEUED_FRAMES_MAX(http2)) {
        http2_abort(http2, NGHTTP2_ENHANCE_YOUR_CALM, "too_many_frames_queued");
    }
    return 0;
}

void http2_report_rejected(const struct http2 *http2, enum error error)
{
    if (http2->handler.rejected != NULL) http2->handler.rejected(http2->user, error);
}

/* Resets a stream because of the client's error. */
static void reset_malformed_stream(struct http2_stream *stream)
{
    http2_reset(stream, NGHTTP2_PROTOCOL_ERROR);
    rate_limit_charge(stream->http2, COST_RESET, "too_many_resets");
}

/* ---- flow control ---- */

/* Sends a WINDOW_UPDATE if needed. The client may send stream_window_bytes beyond the data that the handler has
   consumed, or the rest of the stream's grant (http2_stream_grant) if that is more. */
static void update_window(struct http2_stream *stream)
{
    nghttp2_session *session = stream->http2->session;
    if (stream->ended || stream->closed) return;
    /* The window is negative if the client used the default window size before it received our SETTINGS. */
    int64_t window = (int64_t)nghttp2_session_get_stream_effective_local_window_size(session, stream->id) -
                     nghttp2_session_get_stream_effective_recv_data_length(session, stream->id);
    int64_t size = stream->http2->limits.stream_window_bytes;
    int64_t granted = stream->grant_state == GRANT_GIVEN ? (int64_t)stream->expected_bytes : 0;
    int64_t target = size - (int64_t)stream->unconsumed_bytes;
    int64_t increment = (granted > target ? granted : target) - window;

    bool blocks_client = window <= 0 || window < granted;
    if (increment <= 0 || (increment < size / 2 && !blocks_client)) return;
    stream->consumed_bytes = 0;
    nghttp2_submit_window_update(session, NGHTTP2_FLAG_NONE, stream->id, (int32_t)increment);
}

void http2_stream_consume(struct http2_stream *stream, size_t bytes)
{
    CHECK(bytes <= stream->unconsumed_bytes);
    stream->unconsumed_bytes -= bytes;
    stream->consumed_bytes += bytes;
    if (stream->consumed_bytes >= stream->http2->limits.stream_window_bytes / 2) update_window(stream);
}

bool http2_stream_expect(struct http2_stream *stream, size_t missing_bytes)
{
    stream->grant_state = GRANT_NONE;
    if (missing_bytes == 0 || stream->ended || stream->closed) return false;
    if (stream->unconsumed_bytes + missing_bytes <= stream->http2->limits.stream_window_bytes) {
        update_window(stream);
        return false;
    }

    CHECK(missing_bytes <= INT32_MAX / 2);
    stream->grant_state = GRANT_AWAITED;
    stream->expected_bytes = missing_bytes;
    return true;
}

void http2_stream_grant(struct http2_stream *stream, size_t *received_bytes)
{
    if (stream->grant_state != GRANT_AWAITED) return;
    stream->grant_state = GRANT_GIVEN;
    stream->grant_counter = received_bytes;
    update_window(stream);
}

size_t http2_buffered_bytes(const struct http2 *http2)
{
    return http2->buffered_bytes;
}

void http2_stream_set_buffered(struct http2_stream *stream, size_t bytes)
{
    struct http2 *http2 = stream->http2;
    if (stream->buffered_bytes == 0) stream->received_at = http2->now;
    http2->buffered_bytes += bytes - stream->buffered_bytes;
    stream->buffered_bytes = bytes;
}

/*
 * ---- requests ----
 *
 * nghttp2 checks the syntax of each field, but the rules for a request as a whole (RFC 9113 §8.2, §8.3) are checked
 * here. Its own check can't be used, because it rejects etcd's Go client 3.5.0, whose :authority is like
 * "#initially=[https://db:2379]" (etcd issue 13192). Nothing is routed by :authority.
 */

static enum http2_field_kind classify_field(struct bytes name, struct bytes value)
{
    bool is_visible = value.size > 0 && nghttp2_check_path(value.data, value.size);
    uint64_t length;
    if (BYTES_ARE(name, ":method")) return nghttp2_check_method(value.data, value.size) ? FIELD_METHOD : FIELD_INVALID;
    if (BYTES_ARE(name, ":authority")) return is_visible ? FIELD_AUTHORITY : FIELD_INVALID;
    if (BYTES_ARE(name, ":scheme") && (BYTES_ARE(value, "http") || BYTES_ARE(value, "https"))) return FIELD_SCHEME;
    if (BYTES_ARE(name, ":path") && is_visible && (value.data[0] == '/' || BYTES_ARE(value, "*"))) return FIELD_PATH;
    if (BYTES_ARE(name, "host")) {
        return is_visible && nghttp2_check_authority(value.data, value.size) ? FIELD_HOST : FIELD_INVALID;
    }
    if (BYTES_ARE(name, "content-length")) {
        return http_length_of(value, &length) && length != HTTP2_LENGTH_UNKNOWN ? FIELD_LENGTH : FIELD_INVALID;
    }

    bool is_hop_by_hop = BYTES_ARE(name, "connection") || BYTES_ARE(name, "keep-alive") || BYTES_ARE(name, "upgrade") ||
                         BYTES_ARE(name, "proxy-connection") || BYTES_ARE(name, "transfer-encoding") ||
                         (BYTES_ARE(name, "te") && !BYTES_ARE(value, "trailers"));
    bool is_valid = nghttp2_check_header_name(name.data, name.size) && name.data[0] != ':' &&
                    nghttp2_check_header_value_rfc9113(value.data, value.size);
    return is_valid && !is_hop_by_hop ? FIELD_OTHER : FIELD_INVALID;
}

static int server_on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)session;
    struct http2 *http2 = user;
    http2->field_count = 0;
    http2->header_list_bytes = 0;
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) http2->deadline = http2->now + http2->limits.header_time_max;
    return 0;
}

/* Adds a field to the size of the header list. Returns false if the list is too large to keep the field. */
static inline bool count_field(struct http2 *http2, struct http1_header header)
{
    size_t field_bytes = header.name.size + header.value.size + FIELD_OVERHEAD_BYTES;
    work_add(field_bytes); /* one byte of HPACK can expand to thousands */
    http2->header_list_bytes += field_bytes;
    if (http2->header_list_bytes > 2 * HTTP2_HEADER_LIST_BYTES_MAX) {
        http2_abort(http2, NGHTTP2_ENHANCE_YOUR_CALM, "too_large_headers");
        return false;
    }
    return http2->header_list_bytes <= HTTP2_HEADER_LIST_BYTES_MAX && http2->field_count <= FIELD_COUNT_MAX;
}

/* Validates a field, and stores it in the next slot. */
static NOT_INLINED void receive_new_field(struct http2 *http2, nghttp2_rcbuf *name, nghttp2_rcbuf *value)
{
    nghttp2_vec name_text = nghttp2_rcbuf_get_buf(name), value_text = nghttp2_rcbuf_get_buf(value);
    struct http1_header header = {bytes_of(name_text.base, name_text.len), bytes_of(value_text.base, value_text.len)};
    if (!count_field(http2, header)) return;

    if (http2->field_count == http2->cached_count) {
        MEM_GROW(http2->fields, http2->cached_count, http2->field_capacity);
        http2->fields[http2->cached_count++] = (struct http2_received_field){0};
    }
    struct http2_received_field *field = &http2->fields[http2->field_count++];
    nghttp2_rcbuf_incref(name);
    nghttp2_rcbuf_incref(value);
    nghttp2_rcbuf_decref(field->name);
    nghttp2_rcbuf_decref(field->value);
    *field = (struct http2_received_field){name, value, header, classify_field(header.name, header.value)};
}

/* A field that a client repeats from the HPACK table arrives in the same immutable buffers as in its previous request.
   If the next slot still holds those buffers, the field is already stored and validated. */
static int server_on_header(nghttp2_session *session, const nghttp2_frame *frame, nghttp2_rcbuf *name,
                            nghttp2_rcbuf *value, uint8_t flags, void *user)
{
    (void)session, (void)frame, (void)flags;
    struct http2 *http2 = user;
    uint32_t slot = http2->field_count;
    bool is_repeated =
        slot < http2->cached_count && http2->fields[slot].name == name && http2->fields[slot].value == value;
    if (!is_repeated) {
        receive_new_field(http2, name, value);
    } else if (count_field(http2, http2->fields[slot].header)) {
        http2->field_count++;
    }
    return 0;
}

/* The fields of a header block. The views point into http2->fields. */
struct header_block {
    struct bytes values[FIELD_OTHER]; /* by kind; empty if absent */
    struct http1_header *headers;     /* all but the pseudo-headers and host; has FIELD_COUNT_MAX + 1 slots */
    uint32_t header_count;
    bool has_pseudo, malformed;
};

static void collect_header_block(const struct http2 *http2, struct header_block *block)
{
    bool has_regular = false;
    for (uint32_t i = 0; i < http2->field_count; i++) {
        enum http2_field_kind kind = http2->fields[i].kind;
        const struct http1_header *header = &http2->fields[i].header;
        bool is_pseudo = kind <= FIELD_AUTHORITY, is_unique = kind < FIELD_OTHER;
        if (is_unique) {
            if (block->values[kind].size > 0) block->malformed = true;
            block->values[kind] = header->value;
        }
        if (is_pseudo) {
            if (has_regular) block->malformed = true;
            block->has_pseudo = true;
        } else {
            if (kind == FIELD_INVALID) block->malformed = true;
            if (kind != FIELD_HOST) block->headers[block->header_count++] = *header;
            has_regular = true;
        }
    }
}

static void begin_http2_request(struct http2_stream *stream, struct header_block *block, bool ended)
{
    struct http2 *http2 = stream->http2;
    const struct bytes *values = block->values;
    struct bytes host = values[FIELD_AUTHORITY].size > 0 ? values[FIELD_AUTHORITY] : values[FIELD_HOST];
    stream->body_left = HTTP2_LENGTH_UNKNOWN;
    if (values[FIELD_LENGTH].size > 0) http_length_of(values[FIELD_LENGTH], &stream->body_left);

    bool too_large = http2->header_list_bytes > HTTP2_HEADER_LIST_BYTES_MAX || http2->field_count > FIELD_COUNT_MAX;
    bool is_connect = BYTES_ARE(values[FIELD_METHOD], "CONNECT");
    bool is_complete = values[FIELD_METHOD].size > 0 && values[FIELD_SCHEME].size > 0 && values[FIELD_PATH].size > 0 &&
                       host.size > 0 && (!ended || stream->body_left == 0 || stream->body_left == HTTP2_LENGTH_UNKNOWN);
    if (too_large || is_connect || block->malformed || !is_complete) {
        stream->hidden = true;
        if (too_large || is_connect) {
            const char *date = stream->http2->date;
            struct http2_field field = {bytes_of_string("date"), bytes_of_string(date != NULL ? date : ""), false};
            http2_respond_headers(stream, too_large ? 431 : 501, &field, date != NULL);
        } else {
            reset_malformed_stream(stream);
        }
        http2_report_rejected(http2, too_large ? ERR_TOO_LARGE : ERR_BAD_REQUEST);
        return;
    }

    block->headers[block->header_count++] = (struct http1_header){bytes_of_string("host"), host};
    struct http2_request request = {.method = values[FIELD_METHOD],
                                    .path = values[FIELD_PATH],
                                    .headers = block->headers,
                                    .header_count = block->header_count,
                                    .content_length = stream->body_left,
                                    .ended = ended};
    http2->handler.request(http2->user, stream, &request);
}

/* Handles a request's headers, or its trailers, which only end the body. */
static void receive_headers(struct http2 *http2, const nghttp2_frame *frame)
{
    bool ended = frame->hd.flags & NGHTTP2_FLAG_END_STREAM;
    struct http1_header headers[FIELD_COUNT_MAX + 1];
    struct header_block block = {.headers = headers};
    collect_header_block(http2, &block);

    struct http2_stream *stream;
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        http2->deadline = TIME_NS_NEVER;
        stream = http2_stream_new(http2, frame->hd.stream_id);
        nghttp2_session_set_stream_user_data(http2->session, stream->id, stream);
        begin_http2_request(stream, &block, ended);
    } else if ((stream = http2_lookup(http2, frame->hd.stream_id)) != NULL) {
        if (block.malformed || block.has_pseudo || !ended) reset_malformed_stream(stream);
    }
    http2_trim_fields(http2, http2->header_list_bytes <= CACHED_LIST_BYTES_MAX ? http2->field_count : 0);
}

static int server_on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t size,
                          void *user)
{
    (void)flags;
    struct http2 *http2 = user;
    /* Return the connection's flow-control credit at once, so that streams that wait hold up no others. */
    nghttp2_session_consume_connection(session, size);
    struct http2_stream *stream = http2_lookup(http2, id);
    if (stream == NULL || size == 0 || http2->state != HTTP2_OPEN) return 0;
    if (size > stream->body_left) {
        reset_malformed_stream(stream);
        return 0;
    }

    if (stream->body_left != HTTP2_LENGTH_UNKNOWN) stream->body_left -= size;
    stream->received_at = http2->now;
    stream->unconsumed_bytes += size;
    stream->expected_bytes -= min_u64(size, stream->expected_bytes);
    if (stream->grant_state == GRANT_GIVEN) {
        http2->upload_received_at = http2->now;
        if (stream->grant_counter != NULL) *stream->grant_counter += size;
    }
    if (!stream->hidden) http2->handler.data(http2->user, stream, bytes_of(data, size));
    return 0;
}

static void end_http2_request(struct http2_stream *stream)
{
    if (stream->body_left != 0 && stream->body_left != HTTP2_LENGTH_UNKNOWN) {
        reset_malformed_stream(stream);
        return;
    }
    stream->ended = true;
    if (!stream->hidden) stream->http2->handler.end(stream->http2->user, stream);
}

static int server_on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct http2 *http2 = user;
    struct http2_stream *stream;
    if (http2->state != HTTP2_OPEN) return 0;
    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
        receive_headers(http2, frame);
        __attribute__((fallthrough));
    case NGHTTP2_DATA:
        if ((stream = http2_lookup(http2, frame->hd.stream_id)) == NULL) break;
        if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) {
            end_http2_request(stream);
        } else if (frame->hd.type == NGHTTP2_DATA) {
            update_window(stream);
        }
        break;
    case NGHTTP2_SETTINGS:
        http2->deadline = TIME_NS_NEVER;
        /* Once the client acknowledges our SETTINGS, open streams' windows shrink to stream_window_bytes. */
        if (frame->hd.flags & NGHTTP2_FLAG_ACK) {
            TAILQ_FOREACH (stream, &http2->streams, in_connection) update_window(stream);
        }
        break;
    case NGHTTP2_PING:
        if (!(frame->hd.flags & NGHTTP2_FLAG_ACK)) {
            limit_pings(http2);
        } else if (http2->shutdown == SHUTDOWN_NOTICE && !memcmp(frame->ping.opaque_data, shutdown_ping, 8)) {
            http2->shutdown = SHUTDOWN_FINAL;
            int32_t last_id = nghttp2_session_get_last_proc_stream_id(session);
            nghttp2_submit_goaway(session, NGHTTP2_FLAG_NONE, last_id, NGHTTP2_NO_ERROR, NULL, 0);
        } else if (http2->awaited_ping_count > 0) {
            http2->awaited_ping_count--;
        }
        break;
    }
    return 0;
}

/* Called when nghttp2 rejects a frame. Charges the rate limit for a stream that was rejected for exceeding the
   concurrency limit. Other failed streams are charged in server_on_stream_close. */
static int server_on_invalid_frame(nghttp2_session *session, const nghttp2_frame *frame, int error, void *user)
{
    (void)session, (void)frame;
    if (error != NGHTTP2_ERR_REFUSED_STREAM) return 0;
    http2_report_rejected(user, ERR_OVERLOADED);
    rate_limit_charge(user, COST_RESET, "too_many_resets");
    return 0;
}

static int server_on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *user)
{
    const struct http2_stream *stream = http2_lookup(user, id);
    if (stream != NULL && !stream->sent) {
        if (stream->http2->now < stream->opened_at + RAPID_RESET_TIME) {
            rate_limit_charge(user, COST_RESET, "too_many_resets");
        } else {
            rate_limit_refund(user, COST_FRAME);
        }
    }
    return http2_on_stream_close(session, id, error, user);
}

/* ---- responses ---- */

static int server_on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct http2 *http2 = user;
    http2_on_frame_send(session, frame, user);
    if (frame->hd.type == NGHTTP2_GOAWAY && http2->shutdown == SHUTDOWN_NOTICE) {
        /* Submit the shutdown PING only after the GOAWAY is sent, or the PING would overtake it. */
        nghttp2_submit_ping(session, NGHTTP2_FLAG_NONE, shutdown_ping);
    }
    struct http2_stream *stream = frame->hd.type <= NGHTTP2_HEADERS ? http2_lookup(http2, frame->hd.stream_id) : NULL;
    if (stream == NULL) return 0;

    /* Reset the ping limit, because gRPC clients ping after each response to estimate the bandwidth. */
    http2->ping_allowed_at = INT64_MIN;
    http2->ping_strikes = 0;
    if (frame->hd.type == NGHTTP2_DATA && (frame->hd.length >= TINY_DATA_BYTES || !stream->sending)) {
        stream->progressed_at = http2->now;
        rate_limit_refund(http2, REFUND_DATA);
    }
    if (stream->sent) rate_limit_refund(http2, REFUND_RESPONSE);
    if (stream->sent && !stream->ended && !stream->lingers) http2_reset(stream, NGHTTP2_NO_ERROR);
    return 0;
}

void http2_stream_linger(struct http2_stream *stream)
{
    stream->lingers = true;
    stream->progressed_at = stream->http2->now;
}

void http2_stream_stop_lingering(struct http2_stream *stream)
{
    if (stream->lingers && stream->sent) http2_reset(stream, NGHTTP2_NO_ERROR);
    stream->lingers = false;
}

bool http2_stream_receives(const struct http2_stream *stream)
{
    return !stream->finished || (stream->lingers && !stream->closed);
}

static void submit_headers(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count,
                           uint8_t flags)
{
    if (stream->finished) return;
    CHECK(!stream->begun && count < HTTP2_FIELDS_MAX && status >= 200 && status <= 999);
    stream->begun = true;
    stream->finished = flags & NGHTTP2_FLAG_END_STREAM;

    uint8_t digits[] = {(uint8_t)('0' + status / 100), (uint8_t)('0' + status / 10 % 10), (uint8_t)('0' + status % 10)};
    nghttp2_nv headers[HTTP2_FIELDS_MAX];
    headers[0] = (nghttp2_nv){(uint8_t *)":status", digits, 7, sizeof digits, NGHTTP2_NV_FLAG_NO_COPY_NAME};
    http2_to_nv(fields, count, headers + 1);
    nghttp2_submit_headers(stream->http2->session, flags, stream->id, NULL, headers, count + 1, NULL);
}

void http2_begin(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count)
{
    /* Interleave the responses. By default nghttp2 sends them one by one, so a large one would delay all others. */
    static const nghttp2_extpri round_robin = {.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY, .inc = 1};
    nghttp2_session_change_extpri_stream_priority(stream->http2->session, stream->id, &round_robin, 1);
    submit_headers(stream, status, fields, count, NGHTTP2_FLAG_NONE);
}

void http2_set_date(struct http2 *http2, const char *date)
{
    http2->date = date;
}

void http2_respond_headers(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count)
{
    submit_headers(stream, status, fields, count, NGHTTP2_FLAG_END_STREAM);
}

void http2_respond(struct http2_stream *stream, const struct http_response *response, struct bytes body)
{
    struct buffer numbers = {0};
    buffer_append_format(&numbers, "%zu%c\"%llu\"%c%u%c", response->body_bytes, 0, (unsigned long long)response->etag,
                         0, response->retry_after_s, 0);
    const char *length = (const char *)numbers.data, *etag = length + strlen(length) + 1;
    const char *const headers[][2] = {
        {"date", stream->http2->date},
        {"content-type", response->content_type},
        {"content-length", length},
        {"allow", response->allow},
        {"etag", response->etag != 0 ? etag : NULL},
        {"cache-control", response->no_store ? "no-store" : NULL},
        {"x-content-type-options", response->no_sniff ? "nosniff" : NULL},
        {"retry-after", response->retry_after_s != 0 ? etag + strlen(etag) + 1 : NULL},
        {"www-authenticate", response->challenge},
        {"location", response->location},
        {"content-encoding", response->content_encoding},
        {"accept-encoding", response->accept_encoding},
        {"vary", response->vary},
        {"content-security-policy", response->security_policy},
    };
    struct http2_field fields[ARRAY_COUNT(headers)];
    size_t count = 0;
    for (size_t i = 0; i < ARRAY_COUNT(headers); i++) {
        if (headers[i][1] == NULL) continue;
        fields[count++] = (struct http2_field){bytes_of_string(headers[i][0]), bytes_of_string(headers[i][1]), false};
    }

    (body.size > 0 ? http2_begin : http2_respond_headers)(stream, response->status, fields, count);
    http2_send(stream, body);
    http2_finish(stream, NULL, 0);
    buffer_free(&numbers);
}

/* ---- the connection ---- */

static void configure_server(nghttp2_session_callbacks *callbacks, nghttp2_option *option)
{
    nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks, server_on_begin_frame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, server_on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, server_on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, server_on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, server_on_frame_recv);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, server_on_invalid_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, server_on_frame_send);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, server_on_stream_close);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_http_messaging(option, 1);
    /* Set nghttp2's CONTINUATION limit above ours, so that ours applies first: nghttp2's doesn't send a GOAWAY. */
    nghttp2_option_set_max_continuations(option, HTTP2_CONTINUATIONS_MAX + 1);
}

struct http2 *http2_server_new(const struct http2_limits *limits, const struct http2_handler *handler, void *user,
                               time_ns now)
{
    CHECK(limits->streams_max > 0 && limits->stream_window_bytes > 0 && limits->response_bytes_max > 0);
    struct http2 *http2 = http2_new(true, configure_server, limits, handler, user);
    http2->frame_head = HTTP2_PREFACE_BYTES << 8; /* the preface is fed like the payload of a frame */
    http2->frame_offset = FRAME_HEADER_BYTES;
    http2->now = http2->refilled_at = now;
    http2->deadline = now + limits->header_time_max;
    http2->bucket_tokens = TOKENS_MAX;
    http2->ping_allowed_at = INT64_MIN;
    return http2;
}

void http2_shutdown(struct http2 *http2)
{
    if (http2->shutdown != SHUTDOWN_NONE || http2->state != HTTP2_OPEN) return;
    http2->shutdown = SHUTDOWN_NOTICE;
    nghttp2_submit_shutdown_notice(http2->session);
}

void http2_ping(struct http2 *http2)
{
    if (http2->state != HTTP2_OPEN) return;
    http2->awaited_ping_count++;
    nghttp2_submit_ping(http2->session, NGHTTP2_FLAG_NONE, NULL);
}

bool http2_awaits_ping(const struct http2 *http2)
{
    return http2->awaited_ping_count > 0;
}

static bool has_stalled_body(const struct http2_stream *stream)
{
    const struct http2 *http2 = stream->http2;
    if (stream->buffered_bytes == 0 || stream->paused) return false;

    /* On a slow link, a client may send its large requests one after the other. */
    time_ns progressed_at = stream->received_at;
    if (stream->grant_state == GRANT_GIVEN) progressed_at = MAX(progressed_at, http2->upload_received_at);
    return http2->now - progressed_at > http2->limits.stall_time_max;
}

bool http2_sweep(struct http2 *http2, time_ns now)
{
    const struct http2_limits *limits = &http2->limits;
    http2->now = now;
    if (now > http2->deadline) http2_abort(http2, NGHTTP2_NO_ERROR, "too_slow");

    work_add_key_visits(4 * (uint64_t)http2->stream_count);
    http2->unread_bytes = 0;
    for (struct http2_stream *stream = TAILQ_FIRST(&http2->streams), *next; stream != NULL; stream = next) {
        next = TAILQ_NEXT(stream, in_connection);
        if (stream->grant_state == GRANT_AWAITED) stream->received_at = now; /* the client waits for us */
        bool stalled = stream->sending && now - stream->progressed_at > limits->stall_time_max;
        if (stalled || has_stalled_body(stream)) {
            /* After CANCEL, etcd's Go client would give up its watches. */
            http2_reset(stream, stalled ? NGHTTP2_INTERNAL_ERROR : NGHTTP2_CANCEL);
        } else if (stream->sent && now - stream->progressed_at > limits->stall_time_max) {
            http2_reset(stream, NGHTTP2_NO_ERROR); /* it has lingered long enough */
        } else if (stream->sending && now - stream->progressed_at >= UNREAD_TIME &&
                   nghttp2_session_get_stream_remote_window_size(http2->session, stream->id) <= 0) {
            http2->unread_bytes += stream->out_counted;
        }
    }
    http2_update_full(http2);
    http2_deliver_closed(http2);
    http2_trim_pool(http2);
    return http2_wants_out(http2) || !http2_wants_in(http2);
}
