/*
 * fuzz_http2.c - reads any bytes as a client's connection with HTTP/2 and gRPC. The first byte decides how the rest is
 * split into pieces, the second how the connection's owner behaves.
 *
 * Split or not, the input must produce the same events and the same output. In a further run, the owner also responds
 * between the pieces, and holds, cancels, refills and sweeps calls. Then each call must be closed once, and memory must
 * stay within its limit.
 */
#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "http/grpc.h"
#include "http/http2_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define MESSAGE_BYTES_MAX 3000u
/* The limit for the memory of 20 streams with their responses and unsent data. */
#define MEMORY_BYTES_MAX (1024u * 1024)

struct fuzz_owner {
    struct http2 *grpc;
    struct buffer events;
    /* The `closed` events. A reset stream is closed when http2_feed returns, so their position among the other events
       depends on the pieces. */
    struct buffer closures;
    uint32_t open;
    bool run_interleaved;
    uint8_t choice;
};

static void describe(struct fuzz_owner *owner, const char *what, int32_t number, struct bytes text)
{
    buffer_append_format(&owner->events, "%s %d ", what, number);
    if (text.size > 0) buffer_append(&owner->events, text.data, text.size);
    buffer_append_byte(&owner->events, '\n');
}

/* Returns a value that changes with every event, but is always the same for the same input. */
static uint8_t next_choice(struct fuzz_owner *owner)
{
    owner->choice = (uint8_t)(owner->choice * 5u + 113u);
    return owner->run_interleaved ? owner->choice >> 4 : 0;
}

static void react(struct fuzz_owner *owner, struct http2_stream *call, struct bytes message)
{
    switch (next_choice(owner)) {
    case 1:
        grpc_pause(call);
        break;
    case 2:
        http2_reset(call, NGHTTP2_CANCEL);
        break;
    case 3:
        http2_stream_stop_lingering(call);
        grpc_finish(call, GRPC_ABORTED, message);
        break;
    case 4:
        grpc_begin(call);
        break;
    case 5:
        grpc_pause(call);
        grpc_resume(call);
        break;
    case 6:
        grpc_send(call, message);
        http2_stream_set_low_water_mark(call, 100);
        break;
    case 7:
        grpc_send(call, message);
        grpc_finish(call, GRPC_OK, (struct bytes){0});
        break;
    case 8:
        http2_stream_linger(call);
        grpc_finish(call, GRPC_UNAVAILABLE, message);
        break;
    default:
        grpc_send(call, message);
        break;
    }
}

static void on_call(void *user, struct http2_stream *call, const struct grpc_request *request)
{
    struct fuzz_owner *owner = user;
    CHECK(request->path.size > 0 && request->path.size <= HTTP2_HEADER_LIST_BYTES_MAX);
    CHECK(request->timeout >= 0);
    CHECK(http2_lookup(owner->grpc, call->id) == call);
    describe(owner, "call", call->id, request->path);
    describe(owner, "token", request->has_leader, request->token);
    owner->open++;
    http2_stream_set_user(call, owner);
    if (next_choice(owner) == 1) grpc_pause(call);
}

static void on_message(void *user, struct http2_stream *call, struct bytes message)
{
    struct fuzz_owner *owner = user;
    CHECK(message.size <= MESSAGE_BYTES_MAX && http2_stream_user(call) == owner);
    describe(owner, "message", call->id, message);
    react(owner, call, message);
}

static void on_half_closed(void *user, struct http2_stream *call)
{
    struct fuzz_owner *owner = user;
    CHECK(http2_stream_user(call) == owner);
    describe(owner, "half_closed", call->id, (struct bytes){0});
    grpc_finish(call, GRPC_OK, (struct bytes){0});
}

static void on_drained(void *user, struct http2_stream *call)
{
    struct fuzz_owner *owner = user;
    CHECK(http2_stream_waiting_bytes(call) <= 100 && http2_stream_user(call) == owner);
    react(owner, call, bytes_of_string("more"));
}

static void on_closed(void *user, struct http2_stream *call, uint32_t error)
{
    struct fuzz_owner *owner = user;
    (void)error;
    CHECK(owner->open > 0 && http2_stream_user(call) != NULL);
    owner->open--;
    buffer_append_format(&owner->closures, "%s %d\n", http2_stream_user(call) == owner ? "closed" : "http_closed",
                         call->id);
    http2_stream_set_user(call, NULL); /* so that any later event fails its check */
}

static void on_large_message(void *user, struct http2_stream *call, size_t size_bytes)
{
    CHECK(size_bytes <= GRPC_PREFIX_BYTES + MESSAGE_BYTES_MAX);
    uint8_t choice = next_choice(user);
    if (choice == 1) grpc_finish(call, GRPC_UNAUTHENTICATED, (struct bytes){0});
    if (choice != 2) http2_stream_grant(call, NULL);
}

static void on_large_http_head(void *user, struct http2_stream *stream, const struct http1_request *head)
{
    struct fuzz_owner *owner = user;
    CHECK(head->pending_body_bytes > 0 && http2_stream_user(stream) == NULL);
    owner->open++;
    http2_stream_set_user(stream, owner->grpc);

    uint8_t choice = next_choice(owner);
    if (choice % 2 == 1) {
        grpc_discard_body(stream);
    } else if (choice != 2) {
        http2_stream_grant(stream, NULL);
    }
}

static void on_http_request(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    struct fuzz_owner *owner = user;
    CHECK(request->body.size <= MESSAGE_BYTES_MAX && request->header_count <= HTTP2_HEADER_COUNT_MAX + 2);
    if (http2_stream_user(stream) == NULL) owner->open++;
    http2_stream_set_user(stream, owner->grpc); /* distinguishes it from a call */
    describe(owner, "http", stream->id, request->path);
    for (size_t i = 0; i < request->header_count; i++) {
        describe(owner, "name", (int32_t)i, request->headers[i].name);
        describe(owner, "value", (int32_t)i, request->headers[i].value);
    }
    describe(owner, "body", request->method, request->body);
    if (next_choice(owner) == 1) return;
    struct http_response response = {.status = 200,
                                     .content_type = "text/plain",
                                     .body_bytes = request->body.size,
                                     .etag = UINT64_MAX,
                                     .no_store = true,
                                     .no_sniff = true,
                                     .retry_after_s = UINT32_MAX};
    http2_respond(stream, &response, request->method == HTTP1_HEAD ? bytes_of(NULL, 0) : request->body);
}

static const struct grpc_handler handler = {
    .call = on_call,
    .message = on_message,
    .half_closed = on_half_closed,
    .drained = on_drained,
    .closed = on_closed,
    .large_message = on_large_message,
    .large_http_head = on_large_http_head,
    .http_request = on_http_request,
};

static void begin(struct fuzz_owner *owner)
{
    struct http2_limits limits = http2_limits_default();
    limits.message_bytes_max = limits.http_body_bytes_max = MESSAGE_BYTES_MAX;
    limits.streams_max = 20;
    limits.stream_window_bytes = 1000;
    owner->grpc = grpc_new(&limits, &handler, owner, 0);
}

static void end(struct fuzz_owner *owner)
{
    http2_free(owner->grpc);
    CHECK(owner->open == 0);
    if (owner->closures.size > 0) buffer_append(&owner->events, owner->closures.data, owner->closures.size);
    buffer_free(&owner->closures);
}

static void feed(struct fuzz_owner *owner, struct bytes bytes, time_ns now)
{
    uint8_t *copy = mem_alloc(bytes.size);
    memcpy(copy, bytes.data, bytes.size);
    uint64_t work_end = owner->choice & 2 ? 0 : UINT64_MAX; /* without a budget, each call takes one frame */
    for (size_t at = 0; at < bytes.size;) {
        at += http2_feed(owner->grpc, bytes_of(copy + at, bytes.size - at), work_end, now);
    }
    mem_free(copy);
    CHECK(http2_stream_count(owner->grpc) <= 60);
}

static void send_preface(struct fuzz_owner *owner)
{
    static const char preface[] = HTTP2_PREFACE "\0\0\0\4\0\0\0\0\0"
                                                "\0\0\0\4\1\0\0\0\0";
    feed(owner, bytes_of(preface, sizeof preface - 1), 0);
}

/* Feeds all input, then collects all output. Returns false if the client sent GOAWAY: data after it is dropped, from
   the next piece on. */
static bool run_passive(struct bytes input, size_t piece, struct fuzz_owner *owner, struct buffer *out)
{
    begin(owner);
    send_preface(owner);
    for (size_t at = 0; at < input.size; at += piece) {
        feed(owner, bytes_of(input.data + at, input.size - at < piece ? input.size - at : piece), 1);
    }
    bool wanted = http2_wants_in(owner->grpc);
    http2_out(owner->grpc, out, SIZE_MAX, 1);
    end(owner);
    return wanted;
}

/* Returns true if a stream was reset because its client sent more than its window allowed. When this is detected
   depends on how much was consumed before. */
static bool exceeded_window(struct bytes out)
{
    while (out.size >= 9) {
        size_t size = (size_t)out.data[0] << 16 | (size_t)out.data[1] << 8 | out.data[2];
        if (out.data[3] == 3 && out.data[12] == NGHTTP2_FLOW_CONTROL_ERROR) return true;
        out = bytes_of(out.data + 9 + size, out.size - 9 - size);
    }
    return false;
}

/* nghttp2 counts received padding before it passes on the data, so the piece boundaries decide when padding is
   credited. */
static bool has_padded_data(struct bytes input)
{
    for (size_t at = 0; at + 9 <= input.size; at += 9 + (__builtin_bswap32(get_u32(input.data + at)) >> 8)) {
        if (input.data[at + 3] == NGHTTP2_DATA && (input.data[at + 4] & NGHTTP2_FLAG_PADDED)) return true;
    }
    return false;
}

/* Replaces the WINDOW_UPDATE frames by one sum for each stream, because the pieces of the input decide how the updates
   are divided. With padding, they are only removed. */
static void sum_windows(struct buffer *out, bool padded)
{
    struct buffer rest = {0};
    uint64_t windows = 0;
    for (struct bytes left = buffer_bytes(out); left.size > 0;) {
        size_t size = 9 + (__builtin_bswap32(get_u32(left.data)) >> 8);
        CHECK(size <= left.size);
        if (left.data[3] == NGHTTP2_WINDOW_UPDATE) {
            windows += __builtin_bswap32(get_u32(left.data + 9)) * random_mix(get_u32(left.data + 5));
        } else {
            buffer_append(&rest, left.data, size);
        }
        left = bytes_of(left.data + size, left.size - size);
    }
    if (!padded) buffer_append_u64(&rest, windows);
    buffer_free(out);
    *out = rest;
}

static void run_interleaved(struct bytes input, size_t piece, uint8_t choice)
{
    struct fuzz_owner owner = {.run_interleaved = true, .choice = choice};
    begin(&owner);
    if (choice & 1) send_preface(&owner);
    time_ns now = 0;
    struct buffer out = {0};
    for (size_t at = 0; at < input.size; at += piece) {
        feed(&owner, bytes_of(input.data + at, input.size - at < piece ? input.size - at : piece), now);
        size_t before = out.size;
        bool more = http2_out(owner.grpc, &out, out.size + 100, now);
        CHECK(more || out.size >= before);
        CHECK(http2_memory_bytes(owner.grpc) <= MEMORY_BYTES_MAX + input.size);
        uint8_t next = next_choice(&owner);
        struct http2_stream *stream = http2_lookup(owner.grpc, next * 2 + 1);
        void *user = stream != NULL && !stream->hidden ? http2_stream_user(stream) : NULL;
        if (user == &owner) grpc_resume(stream);
        if (user == owner.grpc)
            http2_respond(stream, &(struct http_response){.status = 204, .content_type = ""}, (struct bytes){0});
        if (next == 15) http2_shutdown(owner.grpc);
        if (next == 14) now += 11 * TIME_NS_PER_S;
        if (next == 13) http2_sweep(owner.grpc, now);
        buffer_clear(&out);
        buffer_clear(&owner.events);
    }
    for (int rounds = 0; rounds < 100 && http2_out(owner.grpc, &out, out.size + 1000, now); rounds++) continue;
    end(&owner);
    buffer_free(&out);
    buffer_free(&owner.events);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 3) return 0;
    struct bytes input = bytes_of(data + 2, size - 2);
    size_t piece = data[0] % 64u + 1;
    struct fuzz_owner one = {0}, two = {0};
    struct buffer out_one = {0}, out_two = {0};
    bool wanted_one = run_passive(input, input.size, &one, &out_one);
    bool wanted_two = run_passive(input, piece, &two, &out_two);
    bool broke = exceeded_window(buffer_bytes(&out_one)) || exceeded_window(buffer_bytes(&out_two));
    if (wanted_one && wanted_two && !broke) {
        sum_windows(&out_one, has_padded_data(input));
        sum_windows(&out_two, has_padded_data(input));
        CHECK(bytes_equal(buffer_bytes(&one.events), buffer_bytes(&two.events)));
        CHECK(bytes_equal(buffer_bytes(&out_one), buffer_bytes(&out_two)));
    }
    buffer_free(&one.events);
    buffer_free(&two.events);
    buffer_free(&out_one);
    buffer_free(&out_two);
    run_interleaved(input, piece, data[1]);
    return 0;
}
