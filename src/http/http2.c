/*
 * http2.c - the code shared by HTTP/2 clients and servers: memory, streams, and sending.
 *
 * A stream submits a DATA item to nghttp2 only while it has bytes to send. Trailers are submitted directly, so that
 * flow control doesn't block them. nghttp2 never copies a body: it passes the frame header to http2_on_send_data, which
 * appends header and payload to the caller's output.
 */
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "http/http2_internal.h"

/* Before more is appended, sent bytes are removed from a send buffer if there are this many, and they fill at least half of it. */
#define COMPACT_BYTES_MIN (64u * 1024)
/* The most that is reserved in the caller's output, ahead of a large body. */
#define OUT_RESERVED_BYTES_MAX (256u * 1024)
/* nghttp2 silently drops outgoing header blocks above this size, so it must exceed the longest grpc-message header. */
#define SENT_HEADER_BYTES_MAX (1024u * 1024)

/* ---- memory ---- */

/* Each RPC allocates a dozen small blocks, so many concurrent RPCs overflow malloc's thread cache. A connection thus
   pools its free blocks until http2_sweep. Under AddressSanitizer, each block has its exact size instead. */
#define POOL_CLASS_BYTES 64u
#define SEND_BUFFER_BYTES_MIN (HTTP2_POOL_CLASSES * POOL_CLASS_BYTES) /* the largest pooled size */
#define POOLED_BYTES_MAX (POISON_IS_ON ? 0u : SEND_BUFFER_BYTES_MIN)

struct http2_block {
    _Alignas(max_align_t) void *link; /* for struct free_list */
    size_t size_bytes;                /* with this header */
};

static NOT_INLINED void *alloc_new_block(struct http2 *http2, size_t size_bytes, size_t size_class)
{
    size_bytes += sizeof(struct http2_block);
    if (size_bytes <= POOLED_BYTES_MAX) size_bytes = (size_class + 1) * POOL_CLASS_BYTES;
    struct http2_block *block = mem_alloc(size_bytes);
    block->size_bytes = size_bytes;
    http2->memory_bytes += size_bytes;
    return block + 1;
}

void *http2_alloc(struct http2 *http2, size_t size_bytes)
{
    size_t size_class = (sizeof(struct http2_block) + size_bytes - 1) / POOL_CLASS_BYTES;
    struct http2_block *block = size_class < HTTP2_POOL_CLASSES ? free_list_pop(&http2->pool[size_class]) : NULL;
    return block != NULL ? block + 1 : alloc_new_block(http2, size_bytes, size_class);
}

static void http2_free_block(struct http2 *http2, struct http2_block *block)
{
    http2->memory_bytes -= block->size_bytes;
    mem_free(block);
}

void http2_release(struct http2 *http2, void *memory)
{
    if (memory == NULL) return;
    struct http2_block *block = (struct http2_block *)memory - 1;
    size_t size_class = block->size_bytes / POOL_CLASS_BYTES - 1;
    if (block->size_bytes > POOLED_BYTES_MAX || !free_list_push(&http2->pool[size_class], block))
        http2_free_block(http2, block);
}

void http2_trim_pool(struct http2 *http2)
{
    for (size_t i = 0; i < HTTP2_POOL_CLASSES; i++) {
        while (http2->pool[i].first != NULL) http2_free_block(http2, free_list_pop(&http2->pool[i]));
    }
}

void http2_trim_fields(struct http2 *http2, uint32_t count)
{
    for (; http2->cached_count > count; http2->cached_count--) {
        nghttp2_rcbuf_decref(http2->fields[http2->cached_count - 1].name);
        nghttp2_rcbuf_decref(http2->fields[http2->cached_count - 1].value);
    }
}

static void *pool_malloc(size_t size_bytes, void *http2)
{
    return http2_alloc(http2, size_bytes);
}

static void pool_free(void *memory, void *http2)
{
    http2_release(http2, memory);
}

static void *pool_calloc(size_t count, size_t size_bytes, void *http2)
{
    CHECK(!__builtin_mul_overflow(count, size_bytes, &size_bytes));
    return memset(http2_alloc(http2, size_bytes), 0, size_bytes);
}

static void *pool_realloc(void *memory, size_t size_bytes, void *http2)
{
    if (memory == NULL) return http2_alloc(http2, size_bytes);
    size_t old_bytes = ((struct http2_block *)memory - 1)->size_bytes - sizeof(struct http2_block);
    if (size_bytes <= old_bytes) return memory;
    void *moved = memcpy(http2_alloc(http2, size_bytes), memory, old_bytes);
    http2_release(http2, memory);
    return moved;
}

size_t http2_memory_bytes(const struct http2 *http2)
{
    return sizeof *http2 + http2->memory_bytes + http2->response_bytes + http2->buffered_bytes +
           http2->field_capacity * sizeof *http2->fields;
}

/* ---- send buffers ---- */

void http2_update_full(struct http2 *http2)
{
    bool was_full = http2->full;
    size_t bytes_max = http2->limits.response_bytes_max;
    http2->full = http2->response_bytes > http2->unread_bytes + (was_full ? bytes_max / 2 : bytes_max);
    if (http2->full && !was_full) http2->full_count++;
}

static void count_send_buffer(struct http2_stream *stream)
{
    stream->http2->response_bytes += stream->out.capacity - stream->out_counted;
    stream->out_counted = stream->out.capacity;
    http2_update_full(stream->http2);
}

static void free_send_buffer(struct http2_stream *stream)
{
    if (stream->out.capacity == SEND_BUFFER_BYTES_MIN) { /* return it to the pool */
        struct http2_block *block = (struct http2_block *)stream->out.data;
        UNPOISON(block, sizeof *block);
        stream->http2->memory_bytes += block->size_bytes = SEND_BUFFER_BYTES_MIN;
        http2_release(stream->http2, block + 1);
        stream->out = (struct buffer){0};
    }
    buffer_free(&stream->out);
    stream->out_sent = stream->out_committed = 0;
    count_send_buffer(stream);
}

size_t http2_stream_waiting_bytes(const struct http2_stream *stream)
{
    return stream->out_committed - stream->out_sent;
}

bool http2_is_full(const struct http2 *http2)
{
    return http2->full;
}

uint64_t http2_full_count(const struct http2 *http2)
{
    return http2->full_count;
}

bool http2_has_unread_stream(const struct http2 *http2)
{
    return http2->unread_bytes > 0;
}

size_t http2_response_bytes(const struct http2 *http2)
{
    return http2->response_bytes;
}

static void check_low_water_mark(struct http2_stream *stream)
{
    if (stream->mark_state != MARK_SET || http2_stream_waiting_bytes(stream) > stream->low_water_mark) return;
    stream->mark_state = MARK_REACHED;
    TAILQ_INSERT_TAIL(&stream->http2->drained, stream, in_drained);
}

void http2_stream_set_low_water_mark(struct http2_stream *stream, size_t bytes)
{
    if (stream->closed) return;
    stream->low_water_mark = bytes;
    if (stream->mark_state == MARK_NONE) stream->mark_state = MARK_SET;
    check_low_water_mark(stream);
}

/* Calls the `drained` callback at most once per stream. A stream that sets a new low-water mark must wait until this
   function runs again. Returns true if any callback ran. */
static bool deliver_drained(struct http2 *http2)
{
    if (http2->full) return false;
    uint32_t count = 0;
    struct http2_stream *stream;
    TAILQ_FOREACH (stream, &http2->drained, in_drained) count++;

    bool called = false;
    for (; count > 0 && !http2->full && (stream = TAILQ_FIRST(&http2->drained)) != NULL; count--) {
        TAILQ_REMOVE(&http2->drained, stream, in_drained);
        bool refilled = http2_stream_waiting_bytes(stream) > stream->low_water_mark;
        stream->mark_state = refilled ? MARK_SET : MARK_NONE;
        if (refilled) continue;
        http2->handler.drained(http2->user, stream);
        called = true;
    }
    return called;
}

/* ---- streams ---- */

struct http2_stream *http2_stream_new(struct http2 *http2, int32_t id)
{
    struct http2_stream *stream = http2_alloc(http2, sizeof *stream);
    *stream = (struct http2_stream){.http2 = http2, .id = id, .opened_at = http2->now};
    TAILQ_INSERT_TAIL(&http2->streams, stream, in_connection);
    if (++http2->stream_count > http2->peak_stream_count) http2->peak_stream_count = http2->stream_count;
    http2->last = stream;
    return stream;
}

struct http2_stream *http2_lookup(struct http2 *http2, int32_t id)
{
    if (http2->last == NULL || http2->last->id != id) {
        http2->last = nghttp2_session_get_stream_user_data(http2->session, id);
    }
    return http2->last;
}

uint32_t http2_stream_count(const struct http2 *http2)
{
    return http2->stream_count;
}

void *http2_stream_user(const struct http2_stream *stream)
{
    return stream->user;
}

void http2_stream_set_user(struct http2_stream *stream, void *user)
{
    stream->user = user;
}

bool http2_stream_begun(const struct http2_stream *stream)
{
    return stream->begun;
}

bool http2_stream_finished(const struct http2_stream *stream)
{
    return stream->finished;
}

/* Closes the stream. nghttp2 must already have dropped its pointer to it. The `closed` callback is deferred, because
   this function may be called from within the stream's handler. */
static void http2_close_stream(struct http2_stream *stream, uint32_t error)
{
    struct http2 *http2 = stream->http2;
    stream->closed = stream->finished = true;
    stream->error = error;
    if (http2->last == stream) http2->last = NULL;
    if (stream->mark_state == MARK_REACHED) TAILQ_REMOVE(&http2->drained, stream, in_drained);
    stream->mark_state = MARK_NONE;
    free_send_buffer(stream);
    TAILQ_REMOVE(&http2->streams, stream, in_connection);
    TAILQ_INSERT_TAIL(&http2->closed, stream, in_connection);
}

int http2_on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *user)
{
    (void)session;
    struct http2_stream *stream = http2_lookup(user, id);
    if (stream != NULL) http2_close_stream(stream, error);
    http2_deliver_closed(user);
    return 0;
}

void http2_reset(struct http2_stream *stream, uint32_t error)
{
    if (stream->closed) return;
    nghttp2_session_set_stream_user_data(stream->http2->session, stream->id, NULL);
    nghttp2_submit_rst_stream(stream->http2->session, NGHTTP2_FLAG_NONE, stream->id, error);
    http2_close_stream(stream, error);
}

void http2_deliver_closed(struct http2 *http2)
{
    for (struct http2_stream *stream; (stream = TAILQ_FIRST(&http2->closed)) != NULL; http2_release(http2, stream)) {
        TAILQ_REMOVE(&http2->closed, stream, in_connection);
        if (!stream->hidden) http2->handler.closed(http2->user, stream, stream->error);
        http2->stream_count--;
    }
}

/* ---- sending ---- */

void http2_to_nv(const struct http2_field *fields, size_t count, nghttp2_nv *out)
{
    CHECK(count <= HTTP2_FIELDS_MAX);
    for (size_t i = 0; i < count; i++) {
        /* Add only constant fields to HPACK's table: varying fields would evict them, and might hold secrets. */
        uint8_t flags = fields[i].constant ? NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE
                                           : NGHTTP2_NV_FLAG_NO_INDEX;
        out[i] = (nghttp2_nv){(uint8_t *)fields[i].name.data, (uint8_t *)fields[i].value.data, fields[i].name.size,
                              fields[i].value.size, flags};
    }
}

/* nghttp2 asks for the size of the next DATA frame. */
static ssize_t http2_on_read_data(nghttp2_session *session, int32_t id, uint8_t *buffer, size_t bytes_max,
                                  uint32_t *flags, nghttp2_data_source *source, void *user)
{
    (void)session, (void)buffer, (void)source;
    const struct http2_stream *stream = http2_lookup(user, id);
    if (stream == NULL) return NGHTTP2_ERR_DEFERRED; /* the stream's RST_STREAM is queued */

    size_t waiting_bytes = http2_stream_waiting_bytes(stream);
    *flags = NGHTTP2_DATA_FLAG_NO_COPY;
    if (waiting_bytes > bytes_max) return (ssize_t)bytes_max;
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (!stream->finished || stream->trailer_count > 0) *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return (ssize_t)waiting_bytes;
}

static int http2_on_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *header, size_t size,
                              nghttp2_data_source *source, void *user)
{
    (void)session, (void)source;
    struct http2 *http2 = user;
    struct http2_stream *stream = http2_lookup(http2, frame->hd.stream_id);
    /* A body of several frames would otherwise be copied each time that the output doubles. */
    size_t reserved_bytes = MIN(http2->out_bytes_max, OUT_RESERVED_BYTES_MAX);
    if (size < http2_stream_waiting_bytes(stream) && http2->out->size < reserved_bytes)
        buffer_reserve(http2->out, reserved_bytes - http2->out->size + FRAME_HEADER_BYTES + size);
    buffer_append(http2->out, header, FRAME_HEADER_BYTES);
    if (size > 0) buffer_append(http2->out, stream->out.data + stream->out_sent, size);

    stream->out_sent += size;
    if (http2_stream_waiting_bytes(stream) == 0) free_send_buffer(stream); /* thousands of watch streams may be idle */
    check_low_water_mark(stream);
    return http2->out->size < http2->out_bytes_max ? 0 : NGHTTP2_ERR_PAUSE;
}

/* Submits the stream's buffered data to nghttp2. If there is none and the stream is finished, submits its end. */
static void submit_body(struct http2_stream *stream)
{
    static const nghttp2_data_provider provider = {.read_callback = http2_on_read_data};
    nghttp2_session *session = stream->http2->session;
    if (stream->sending || stream->queued) return;

    int result = 0;
    if (http2_stream_waiting_bytes(stream) > 0 || (stream->finished && stream->trailer_count == 0)) {
        stream->sending = true;
        stream->progressed_at = stream->http2->now;
        result = nghttp2_submit_data(session, NGHTTP2_FLAG_END_STREAM, stream->id, &provider);
    } else if (stream->finished) {
        nghttp2_nv trailers[HTTP2_TRAILERS_MAX];
        http2_to_nv(stream->trailers, stream->trailer_count, trailers);
        result = nghttp2_submit_trailer(session, stream->id, trailers, stream->trailer_count);
    }
    if (result != 0) http2_reset(stream, NGHTTP2_INTERNAL_ERROR);
}

int http2_on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)session;
    struct http2 *http2 = user;
    uint8_t type = frame->hd.type;
    if (type == NGHTTP2_GOAWAY && http2->state == HTTP2_ABORTING) http2_abandon(http2);

    struct http2_stream *stream = type <= NGHTTP2_HEADERS ? http2_lookup(http2, frame->hd.stream_id) : NULL;
    if (stream == NULL) return 0;
    if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) {
        stream->sent = true;
        stream->sending = false;
    } else if (type == NGHTTP2_DATA ? http2_stream_waiting_bytes(stream) == 0 : stream->queued) {
        stream->sending = stream->queued = false;
        submit_body(stream);
    }
    return 0;
}

struct buffer *http2_send_buffer(struct http2_stream *stream)
{
    CHECK(stream->begun || stream->finished);
    if (stream->out_sent >= COMPACT_BYTES_MIN && stream->out_sent >= stream->out.size / 2) {
        buffer_consume(&stream->out, stream->out_sent);
        stream->out_committed -= stream->out_sent;
        stream->out_sent = 0;
    }
    if (stream->out.data == NULL) { /* take a block from the pool, and use its header as buffer space too */
        struct http2_block *block = http2_alloc(stream->http2, SEND_BUFFER_BYTES_MIN - sizeof *block);
        stream->out = (struct buffer){.data = (uint8_t *)(block - 1), .capacity = SEND_BUFFER_BYTES_MIN};
        POISON(stream->out.data, stream->out.capacity);
        stream->http2->memory_bytes -= SEND_BUFFER_BYTES_MIN;
    }
    return &stream->out;
}

void http2_send_commit(struct http2_stream *stream)
{
    if (stream->finished) buffer_truncate(&stream->out, stream->out_committed);
    stream->out_committed = stream->out.size;
    if (stream->out.size == 0) buffer_free(&stream->out);
    count_send_buffer(stream);
    if (!stream->finished) submit_body(stream);
}

void http2_send(struct http2_stream *stream, struct bytes data)
{
    if (stream->finished) return;
    buffer_append(http2_send_buffer(stream), data.data, data.size);
    http2_send_commit(stream);
}

void http2_finish(struct http2_stream *stream, const struct http2_field *trailers, size_t count)
{
    if (stream->finished) return;
    CHECK(stream->begun && count <= HTTP2_TRAILERS_MAX);
    stream->trailers = trailers;
    stream->trailer_count = (uint8_t)count;
    stream->finished = true;
    submit_body(stream);
}

static void send_frames(struct http2 *http2)
{
    while (http2->state != HTTP2_CLOSED && http2->out->size < http2->out_bytes_max) {
        const uint8_t *data;
        ssize_t size = nghttp2_session_mem_send(http2->session, &data);
        if (size < 0) http2_abandon(http2);
        if (size <= 0) return;
        buffer_append(http2->out, data, (size_t)size);
    }
}

bool http2_wants_out(const struct http2 *http2)
{
    if (http2->state == HTTP2_CLOSED) return false;
    return (!TAILQ_EMPTY(&http2->drained) && !http2->full) || nghttp2_session_want_write(http2->session);
}

bool http2_out(struct http2 *http2, struct buffer *out, size_t bytes_max, time_ns now)
{
    http2->now = now;
    http2->out = out;
    http2->out_bytes_max = bytes_max;
    /* Callbacks may queue more output, so loop until a pass sends nothing even after `drained` callbacks have run. */
    for (bool drained = false, again = true; again && http2->state != HTTP2_CLOSED;) {
        size_t before = out->size;
        send_frames(http2);
        http2_deliver_closed(http2);
        bool drained_before = drained;
        drained = http2->state != HTTP2_CLOSED && deliver_drained(http2);
        again = out->size < bytes_max && (out->size > before || (drained && !drained_before));
    }
    http2->out = NULL;
    return http2_wants_out(http2);
}

/* ---- the connection ---- */

/* Feeds input up to the end of one frame, and returns the bytes consumed. This lets http2_feed yield between frames.
   nghttp2 itself can pause only in headers and bodies, so it would process a flood of other frames without a break. */
static size_t feed_frame(struct http2 *http2, const uint8_t *data, size_t size)
{
    for (size_t i = 0; i < size && http2->frame_offset + i < sizeof http2->frame_head; i++) {
        http2->frame_head = http2->frame_head << 8 | data[i];
    }
    size_t missing_bytes = FRAME_HEADER_BYTES + (http2->frame_head >> 8) - http2->frame_offset;
    if (size > missing_bytes) size = missing_bytes;
    http2->frame_offset = size < missing_bytes ? http2->frame_offset + size : 0;

    uint8_t type = (uint8_t)http2->frame_head;
    work_add(WORK_HTTP2_FRAME + http2->stream_count * WORK_HTTP2_STREAM);
    if (type != NGHTTP2_DATA) work_add(size * WORK_HPACK_BYTE);
    /* Abort on PUSH_PROMISE. nghttp2 would queue a reset for each one until the server acknowledges our SETTINGS. */
    if (type == NGHTTP2_PUSH_PROMISE && size == missing_bytes) http2_abort(http2, NGHTTP2_PROTOCOL_ERROR, "push");
    if (nghttp2_session_mem_recv(http2->session, data, size) < 0) http2_abandon(http2);
    return size;
}

size_t http2_feed(struct http2 *http2, struct bytes bytes, uint64_t work_end, time_ns now)
{
    http2->now = now;
    size_t taken = 0;
    size_t response_bytes_end = http2->response_bytes + http2->limits.response_bytes_max;
    while (http2->state == HTTP2_OPEN && taken < bytes.size) {
        taken += feed_frame(http2, bytes.data + taken, bytes.size - taken);
        if (work_end != UINT64_MAX && (work_done() >= work_end || http2->response_bytes > response_bytes_end)) break;
    }
    http2_deliver_closed(http2);
    return http2->state == HTTP2_OPEN ? taken : bytes.size;
}

bool http2_wants_in(const struct http2 *http2)
{
    return http2->state == HTTP2_OPEN && nghttp2_session_want_read(http2->session);
}

bool http2_done(const struct http2 *http2)
{
    return !http2_wants_in(http2) && !http2_wants_out(http2);
}

void http2_abort(struct http2 *http2, uint32_t error, const char *reason)
{
    if (http2->state != HTTP2_OPEN) return;
    http2->state = HTTP2_ABORTING;
    /* nghttp2_session_terminate_session makes nghttp2 ignore further input, but its GOAWAY can't carry `reason`. So
       submit our own GOAWAY first. Nothing is sent after the first GOAWAY. */
    int32_t last_id = nghttp2_session_get_last_proc_stream_id(http2->session);
    nghttp2_submit_goaway(http2->session, NGHTTP2_FLAG_NONE, last_id, error, (const uint8_t *)reason, strlen(reason));
    nghttp2_session_terminate_session(http2->session, error);
}

void http2_abandon(struct http2 *http2)
{
    http2->state = HTTP2_CLOSED;
    struct http2_stream *stream;
    TAILQ_FOREACH (stream, &http2->streams, in_connection) {
        stream->finished = true;
        free_send_buffer(stream);
    }
}

struct http2 *http2_new(bool is_server, void (*configure)(nghttp2_session_callbacks *, nghttp2_option *),
                        const struct http2_limits *limits, const struct http2_handler *handler, void *user)
{
    struct http2 *http2 = mem_alloc(sizeof *http2);
    *http2 = (struct http2){.limits = *limits, .handler = *handler, .user = user};
    TAILQ_INIT(&http2->streams);
    TAILQ_INIT(&http2->closed);
    TAILQ_INIT(&http2->drained);

    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, http2_on_send_data);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, http2_on_frame_send);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, http2_on_stream_close);
    nghttp2_option_set_max_send_header_block_length(option, SENT_HEADER_BYTES_MAX);
    /* nghttp2's rate limiters read the real clock, and disconnect gRPC clients that cancel many calls. Disable them
       with a token bucket that never empties. The server has its own rate limit, driven by the caller's clock. */
    nghttp2_option_set_stream_reset_rate_limit(option, UINT64_MAX, 0);
#ifdef HAVE_NGHTTP2_GLITCH_RATE_LIMIT
    nghttp2_option_set_glitch_rate_limit(option, UINT64_MAX, 0);
#endif
    configure(callbacks, option);

    nghttp2_mem pool = {http2, pool_malloc, pool_free, pool_calloc, pool_realloc};
    CHECK((is_server ? nghttp2_session_server_new3 : nghttp2_session_client_new3)(&http2->session, callbacks, http2,
                                                                                  option, &pool) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_option_del(option);

    const nghttp2_settings_entry settings[] = {
        is_server ? (nghttp2_settings_entry){NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, limits->streams_max}
                  : (nghttp2_settings_entry){NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, limits->stream_window_bytes},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HTTP2_HEADER_LIST_BYTES_MAX},
        {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
    };
    CHECK(nghttp2_submit_settings(http2->session, NGHTTP2_FLAG_NONE, settings, ARRAY_COUNT(settings)) == 0);
    CHECK(nghttp2_session_set_local_window_size(http2->session, NGHTTP2_FLAG_NONE, 0,
                                                (int32_t)limits->connection_window_bytes) == 0);
    return http2;
}

void http2_free(struct http2 *http2)
{
    if (http2 == NULL) return;
    http2_abandon(http2);
    while (!TAILQ_EMPTY(&http2->streams)) http2_close_stream(TAILQ_FIRST(&http2->streams), NGHTTP2_CANCEL);
    http2_deliver_closed(http2);

    http2_trim_fields(http2, 0);
    nghttp2_session_del(http2->session);
    http2_trim_pool(http2);
    CHECK(http2->memory_bytes == 0 && http2->buffered_bytes == 0);
    mem_free(http2->fields);
    mem_free(http2);
}
