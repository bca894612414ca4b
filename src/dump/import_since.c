#include "dump/import_since.h"

#include "client/blocking/key_pages.h"
#include "store/store_request.h"

/* etcd drops a request for progress while the watch is still catching up, so it is repeated. */
#define PROGRESS_INTERVAL (20 * TIME_NS_PER_MS)

/* Finds a key that existed at the revision, and is gone. */
static enum import_since find_missing_key(struct import_plan *plan, struct session *session, store_revision since)
{
    struct key_pages pages = key_pages_of(session, plan->changes.prefix, since);
    const Mvccpb__KeyValue *old;
    for (size_t next = 0; (old = key_pages_peek(&pages)) != NULL; key_pages_advance(&pages)) {
        observer_progress(plan->changes.observer, "checking", PROGRESS_KEYS, pages.consumed_count, pages.count);
        if (old->lease != 0) continue;
        /* No key of the plan is newer than the revision, so each of them comes up here. */
        if (next == plan->key_count || !bytes_equal(plan->keys[next++], proto_bytes(old->key))) break;
    }
    observer_progress_end(plan->changes.observer);

    enum import_since result = old != NULL ? IMPORT_SINCE_CHANGED : IMPORT_SINCE_UNCHANGED;
    if (old != NULL) import_plan_set_conflict(plan, proto_bytes(old->key), true);
    if (pages.failed) result = session_error(session) == ERR_COMPACTED ? IMPORT_SINCE_COMPACTED : IMPORT_SINCE_FAILED;
    key_pages_free(&pages);
    return result;
}

/* Returns NULL after a failure. */
static const Etcdserverpb__WatchResponse *await_events_or_progress(struct session *session,
                                                                   struct session_stream *stream, time_ns deadline)
{
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;

    for (time_ns next = 0; session_now(session) < deadline; session_wait(session, next)) {
        const Etcdserverpb__WatchResponse *response = session_stream_poll(stream);
        if (response != NULL || session_stream_ended(stream)) return response;
        if (session_now(session) < next) continue;

        session_stream_send(stream, &request.base);
        next = session_now(session) + PROGRESS_INTERVAL;
    }
    return session_stream_next_with_timeout(stream);
}

static enum import_since read_deletions(struct import_plan *plan, struct session *session,
                                        struct session_stream *stream, const Etcdserverpb__WatchRequest *request)
{
    time_ns deadline = session_now(session) + session_timeout(session);
    const Etcdserverpb__WatchResponse *response = session_stream_next_with_timeout(stream);
    for (; response != NULL; response = await_events_or_progress(session, stream, deadline)) {
        if (response->compact_revision != 0) return IMPORT_SINCE_COMPACTED;
        if (response->canceled) {
            session_record_cancellation(session, ETCD_WATCH, &request->base, response->cancel_reason);
            return IMPORT_SINCE_FAILED;
        }

        for (size_t i = 0; i < response->n_events; i++) {
            const Mvccpb__Event *event = response->events[i];
            if (event->kv->mod_revision > plan->changes.now) return IMPORT_SINCE_UNCHANGED;
            if (event->prev_kv == NULL) return IMPORT_SINCE_COMPACTED;
            if (event->prev_kv->lease != 0) continue;
            import_plan_set_conflict(plan, proto_bytes(event->kv->key), true);
            return IMPORT_SINCE_CHANGED;
        }

        if (response->n_events > 0) {
            deadline = session_now(session) + session_timeout(session);
        } else if (!response->created && response->header->revision >= plan->changes.now) {
            return IMPORT_SINCE_UNCHANGED;
        }
    }
    return IMPORT_SINCE_FAILED;
}

/* Finds a key that was created and deleted again. This would find all deletions, but an older etcd reports progress
   before it has sent the events. */
static enum import_since find_transient_key(struct import_plan *plan, struct session *session, store_revision since)
{
    struct buffer end = {0};
    range_append_prefix_end(plan->changes.prefix, &end);
    Etcdserverpb__WatchCreateRequest__FilterType no_puts = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = proto_binary(import_plan_first_key(plan));
    create.range_end = proto_binary(buffer_bytes(&end));
    create.start_revision = since + 1;
    create.prev_kv = true;
    create.n_filters = 1;
    create.filters = &no_puts;

    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    struct session_stream *stream = session_stream_open(session, ETCD_WATCH, &request.base);
    enum import_since result = read_deletions(plan, session, stream, &request);
    session_stream_free(stream);
    buffer_free(&end);
    return result;
}

enum import_since import_since_check(struct import_plan *plan, struct session *session, store_revision since)
{
    if (since > plan->changes.now) return IMPORT_SINCE_FUTURE;
    if (since == plan->changes.now) return IMPORT_SINCE_UNCHANGED;
    if (plan->newest_revision > since) {
        import_plan_set_conflict(plan, plan->newest_key, false);
        return IMPORT_SINCE_CHANGED;
    }

    enum import_since result = find_missing_key(plan, session, since);
    return result == IMPORT_SINCE_UNCHANGED ? find_transient_key(plan, session, since) : result;
}
