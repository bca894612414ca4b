#include "script_net.h"

#include <stdio.h>

#include "../unit.h"
#include "base/check.h"

static struct net_stream *script_connect(struct net *net, const char *host, const char *address, uint16_t port,
                                         const struct net_stream_handler *handler, void *user)
{
    (void)address;
    struct script_net *script = CONTAINER_OF(net, struct script_net, net);
    CHECK(script->stream_count < SCRIPT_STREAMS_MAX);
    struct net_stream *stream = &script->streams[script->stream_count];
    *stream = (struct net_stream){
        .script = script, .number = script->stream_count++, .handler = handler, .user = user, .open = true};
    stream->lookup.failure = NET_CONNECT_FAILED;
    snprintf(stream->host, sizeof stream->host, "%s", host);
    buffer_append_format(&script->trace, "connect %u %s:%u\n", stream->number, host, port);
    return stream;
}

static struct net_lookup script_lookup(const struct net_stream *stream)
{
    return stream->lookup;
}

static void script_write(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    assert_true(stream->open);
    stream->script->written(stream, parts, part_count);
}

static size_t script_queued_bytes(const struct net_stream *stream)
{
    (void)stream;
    return 0;
}

static void script_pause(struct net_stream *stream, bool paused)
{
    stream->paused = paused;
}

static void script_abort(struct net_stream *stream)
{
    assert_true(stream->open);
    stream->open = false;
    buffer_append_format(&stream->script->trace, "abort %u\n", stream->number);
}

static time_ns script_now(struct loop *loop)
{
    return CONTAINER_OF(loop, struct script_net, loop)->now;
}

void script_net_init(struct script_net *script,
                     void (*written)(struct net_stream *stream, const struct bytes *parts, size_t part_count))
{
    static const struct net_operations net_operations = {
        .connect = script_connect,
        .lookup = script_lookup,
        .write = script_write,
        .queued_bytes = script_queued_bytes,
        .pause = script_pause,
        .close = script_abort,
        .abort = script_abort,
    };
    static const struct loop_operations loop_operations = {.now = script_now};
    *script = (struct script_net){.now = 1000 * TIME_NS_PER_S, .written = written};
    script->net.operations = &net_operations;
    script->loop.operations = &loop_operations;
}

void script_net_free(struct script_net *script)
{
    for (unsigned i = 0; i < script->stream_count; i++) assert_false(script->streams[i].open);
    buffer_free(&script->trace);
}

struct net_stream *script_net_last(struct script_net *script, const char *host)
{
    for (unsigned i = script->stream_count; i > 0; i--) {
        struct net_stream *stream = &script->streams[i - 1];
        if (host == NULL || strcmp(stream->host, host) == 0) return stream;
    }
    fail();
    return NULL;
}

void script_net_end(struct net_stream *stream, enum net_close_reason reason)
{
    assert_true(stream->open);
    stream->open = false;
    stream->handler->closed(stream->user, reason);
}

void script_net_expect(struct script_net *script, const char *expected)
{
    buffer_append_byte(&script->trace, '\0');
    assert_string_equal((char *)script->trace.data, expected);
    buffer_clear(&script->trace);
}
