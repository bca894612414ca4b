#include "api/etcd/stream.h"

#include "api/audit/audit.h"
#include "base/check.h"
#include "base/mem.h"

void etcd_stream_open(struct api *api, const struct etcd_method *method, const struct caller *caller,
                      const struct api_transport *transport, void *transport_user, struct etcd_stream **out)
{
    const struct etcd_stream_kind *kind = method->stream != NULL ? method->stream : method->large;
    CHECK(kind != NULL && kind->bytes >= sizeof(struct etcd_stream));
    struct etcd_stream *stream = *out = mem_alloc_zero(kind->bytes);
    stream->api = api;
    stream->method = method;
    stream->kind = kind;
    stream->caller = *caller;
    stream->transport = transport;
    stream->transport_user = transport_user;
    if (kind->open != NULL) kind->open(stream);
    if (api->host->is_witness && !method->for_witnesses) {
        etcd_stream_fail(stream, ETCD_ERROR_LEARNER);
        return;
    }
    if (method->stream != NULL && !method->for_learners && api->kv != NULL && etcd_rejects_as_learner(api))
        etcd_stream_fail(stream, ETCD_ERROR_LEARNER);
}

void etcd_stream_free(struct etcd_stream *stream)
{
    if (stream == NULL) return;
    stream->finished = true;
    if (stream->kind->close != NULL) stream->kind->close(stream);
    buffer_free(&stream->message);
    mem_free(stream);
}

bool etcd_stream_ends(const struct etcd_stream *stream)
{
    return stream->finished || stream->kind->ends;
}

/* ---- events ---- */

/* Returns true if the stream may continue. Returns false if the stream has already finished. If the caller is no longer
   authorized, fails the call and returns false. */
static bool reauthorize_stream(struct etcd_stream *stream)
{
    if (stream->finished) return false;
    enum error rejected = etcd_check_caller(stream->api, stream->method, &stream->caller);
    if (rejected != ERR_OK) etcd_stream_fail(stream, etcd_error_of(rejected));
    return rejected == ERR_OK;
}

/* Passes a message on to the method. */
static void deliver_stream_message(struct etcd_stream *stream, struct bytes message)
{
    if (!reauthorize_stream(stream)) return;
    /* The store may have been released since the call began. Watch and keep-alive streams outlast that. */
    enum etcd_error rejection;
    if (stream->method->one_request &&
        etcd_rejects_for_state(stream->api, stream->method, stream->caller.waits_for_ready, &rejection)) {
        etcd_stream_fail(stream, rejection);
        return;
    }
    if (stream->kind->message != NULL) {
        stream->kind->message(stream, message);
        return;
    }
    /* A temporary for unpacking, so that idle streams keep no buffers. */
    struct etcd_call call = {.method = stream->method, .api = stream->api, .awaited_request.caller = stream->caller};
    void *request;
    if (etcd_unpack(&call, message, &request)) {
        stream->received = message;
        stream->kind->request(stream, request);
    } else {
        etcd_stream_finish(stream, call.status, call.text);
    }
    etcd_call_free(&call);
}

void etcd_stream_message(struct etcd_stream *stream, struct bytes message)
{
    bool one_request = stream->method->one_request;
    if (stream->finished || (stream->has_request && one_request)) return;
    stream->has_request = true;
    audit_note_message(stream->caller.audit, stream->method->request, message);
    stream->awaits_recheck = one_request && etcd_needs_auth_recheck(stream->api, stream->method, &stream->caller);
    if (stream->awaits_recheck) {
        if (message.size > 0) buffer_append(&stream->message, message.data, message.size);
        etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ});
    } else {
        struct load_step step = load_step_begin(stream->api->load);
        deliver_stream_message(stream, message);
        load_step_end(stream->caller.load, step);
    }
}

static void deliver_after_barrier(struct etcd_stream *stream)
{
    stream->awaits_recheck = false;
    deliver_stream_message(stream, buffer_bytes(&stream->message));
    buffer_free(&stream->message);
}

void etcd_stream_half_closed(struct etcd_stream *stream)
{
    if (stream->finished) return;
    if (!stream->has_request && stream->method->one_request) {
        etcd_stream_finish(stream, GRPC_INTERNAL, "EOF"); /* the same error as for a unary call without a request */
    } else if (stream->kind->half_closed != NULL) {
        stream->kind->half_closed(stream);
    }
}

void etcd_stream_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    struct load_step step = load_step_begin(stream->api->load);
    if (stream->awaits_recheck) {
        deliver_after_barrier(stream);
    } else if (stream->kind->result != NULL && reauthorize_stream(stream)) {
        stream->kind->result(stream, tag, result);
    }
    load_step_end(stream->caller.load, step);
}

void etcd_stream_drained(struct etcd_stream *stream)
{
    struct load_step step = load_step_begin(stream->api->load);
    if (stream->kind->drained != NULL && reauthorize_stream(stream)) stream->kind->drained(stream);
    load_step_end(stream->caller.load, step);
}

void etcd_stream_full(struct etcd_stream *stream)
{
    if (!stream->finished && stream->kind->full != NULL) stream->kind->full(stream);
}

void etcd_stream_send_away(struct etcd_stream *stream, enum etcd_error error)
{
    if (stream->finished || !stream->method->resumes) return;
    if (stream->kind->leave != NULL) stream->kind->leave(stream);
    etcd_stream_fail(stream, error);
}

void etcd_stream_stop(struct etcd_stream *stream)
{
    if (!stream->finished && stream->kind->leave != NULL) stream->kind->leave(stream);
    if (!etcd_stream_ends(stream)) etcd_stream_fail(stream, ETCD_ERROR_STOPPED);
}

void etcd_stream_tick(struct etcd_stream *stream, time_ns now)
{
    if (!stream->caller.waits_for_ready && etcd_ends_when_unavailable(stream->api, stream->method))
        etcd_stream_send_away(stream, ETCD_ERROR_ELSEWHERE);
    if (!stream->finished && stream->kind->tick != NULL) stream->kind->tick(stream, now);
    load_call_flush(stream->caller.load);
}

/* ---- functions for the method ---- */

struct buffer *etcd_stream_begin(struct etcd_stream *stream)
{
    CHECK(!stream->finished);
    return stream->transport->begin(stream->transport_user);
}

void etcd_stream_sent(struct etcd_stream *stream)
{
    audit_responded(stream->caller.audit);
    stream->transport->sent(stream->transport_user);
}

void etcd_stream_announce(struct etcd_stream *stream, uint64_t size_bytes)
{
    stream->transport->announce(stream->transport_user, size_bytes);
}

void etcd_stream_count_memory(struct etcd_stream *stream, int64_t change_bytes)
{
    stream->transport->count_memory(stream->transport_user, change_bytes);
}

void etcd_stream_finish(struct etcd_stream *stream, enum grpc_status status, const char *text)
{
    if (stream->finished) return;
    stream->finished = true;
    audit_rejected_grpc(stream->caller.audit, status, bytes_of_string(text));
    stream->transport->finish(stream->transport_user, (int)status, bytes_of_string(text));
}

void etcd_stream_fail(struct etcd_stream *stream, enum etcd_error error)
{
    etcd_stream_finish(stream, etcd_error_status(error), etcd_error_text(error));
}

void etcd_stream_submit(struct etcd_stream *stream, const struct awaited_request *awaited_request)
{
    CHECK(!stream->finished && awaited_request->wait != API_DONE);
    CHECK(awaited_request->wait != API_PROPOSE || awaited_request->propose.command != NULL);
    struct awaited_request sent = *awaited_request;
    sent.caller = stream->caller;
    stream->transport->submit(stream->transport_user, &sent);
}

void etcd_stream_propose_on_close(struct etcd_stream *stream, struct entry *command, enum cleanup_time when,
                                  struct bytes user_name)
{
    CHECK(stream->finished);
    struct awaited_request awaited_request = {.wait = API_PROPOSE,
                                              .propose = {.command = command,
                                                          .follows_previous = when == CLEANUP_AFTER_PREVIOUS,
                                                          .is_delayed = when == CLEANUP_AFTER_DELAY},
                                              .caller = stream->caller};
    if (user_name.size > 0) permissions_follow_user(kv_users(stream->api->kv), user_name, &awaited_request.caller);
    stream->transport->submit(stream->transport_user, &awaited_request);
}

size_t etcd_stream_waiting_bytes(const struct etcd_stream *stream)
{
    return stream->transport->waiting_bytes(stream->transport_user);
}

bool etcd_stream_is_full(const struct etcd_stream *stream)
{
    return etcd_stream_waiting_bytes(stream) > client_memory_window_bytes(&stream->api->memory);
}

size_t etcd_stream_part_bytes(const struct etcd_stream *stream)
{
    return client_memory_window_bytes(&stream->api->memory) / 2;
}

void etcd_stream_await_drain(struct etcd_stream *stream)
{
    stream->transport->await_drain(stream->transport_user, etcd_stream_part_bytes(stream));
}

void etcd_stream_hold(struct etcd_stream *stream, bool held)
{
    stream->transport->hold(stream->transport_user, held);
}
