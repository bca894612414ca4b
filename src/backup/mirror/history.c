#include "backup/mirror/history.h"

#include <inttypes.h>

#include "backup/key_pages.h"

/* A revision may have no events, such as the first revision of a restored cluster. The watch then sends nothing. */
#define LAST_CHANGE_WAIT (2 * TIME_NS_PER_S)

static bool is_source_plausible(const struct mirror_status *status, struct buffer *reason)
{
    const struct mirror_position *position = &status->position;
    if (status->source_id != position->source_id) {
        buffer_append_format(reason, "it is cluster %" PRIx64 ", and the destination is a mirror of cluster %" PRIx64,
                             status->source_id, position->source_id);
        return false;
    }
    if (status->source_revision < position->to) {
        buffer_append_format(reason, "it is at revision %" PRId64 ", and was at %" PRId64 " before",
                             status->source_revision, position->to);
        return false;
    }
    return true;
}

/* ---- the last change ---- */

struct session_stream *mirror_history_watch(struct session *source, store_revision start)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = create.range_end = (ProtobufCBinaryData){.data = (uint8_t[]){0}, .len = 1};
    create.start_revision = start;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    return session_stream_open(source, ETCD_WATCH, &request.base);
}

uint64_t mirror_history_last_change(struct session *source, store_revision revision)
{
    if (revision <= 1) return 0; /* the initial revision has no events */

    struct session_stream *stream = mirror_history_watch(source, revision);
    time_ns until = session_now(source) + LAST_CHANGE_WAIT;
    const Etcdserverpb__WatchResponse *message;
    for (;;) {
        message = session_stream_poll(stream);
        if (message != NULL && (message->canceled || message->n_events > 0)) break;
        if (message != NULL) continue;
        if (session_stream_ended(stream) || session_now(source) >= until) break;
        session_wait(source, until);
    }

    const Mvccpb__KeyValue *last = NULL;
    for (size_t i = 0; message != NULL && i < message->n_events; i++) {
        if (message->events[i]->kv->mod_revision == revision) last = message->events[i]->kv;
    }
    uint64_t fingerprint = last != NULL ? mirror_fingerprint(last) : 0;
    session_stream_free(stream);
    return fingerprint;
}

/* ---- all keys ---- */

struct evidence {
    const struct mirror_status *status;
    bool reaches_newest_key;
    uint64_t missing_count; /* keys of the destination that the source lacks, or has recreated */
};

/* If this is one of the position's newest keys, checks its create revision in the source. Returns the contradiction, or
   NULL. */
static const char *check_newest_key(struct evidence *evidence, const Mvccpb__KeyValue *original)
{
    const struct mirror_position *position = &evidence->status->position;
    const struct mirror_newest_keys *newest = &position->newest;
    uint64_t hash = mirror_hash(proto_bytes(original->key));
    for (size_t i = 0; i < newest->count; i++) {
        if (newest->keys[i].hash != hash) continue;
        if (original->create_revision == newest->keys[i].created) {
            evidence->reaches_newest_key |= newest->keys[i].created == newest->keys[0].created;
        } else if (original->create_revision <= position->from) {
            return "was created at another revision than the one that was copied";
        }
    }
    return NULL;
}

/* Compares a key's versions in the source and the destination; one may be NULL. Returns why they can't belong to the
   same history, or NULL. */
static const char *check_key_pair(struct evidence *evidence, const Mvccpb__KeyValue *original,
                                  const Mvccpb__KeyValue *copy)
{
    const struct mirror_position *position = &evidence->status->position;
    if (copy == NULL) {
        bool was_copied = original->create_revision <= position->from && position->phase != MIRROR_FIRST_COPY;
        return was_copied ? "is older than the mirror's position, but isn't in the destination" : NULL;
    }
    if (copy->mod_revision > evidence->status->written_at) return "was written to the destination by another client";
    if (original == NULL || original->create_revision > position->to) {
        evidence->missing_count++;
        return NULL;
    }

    if (original->mod_revision <= position->from &&
        !bytes_equal(proto_bytes(original->value), proto_bytes(copy->value)))
        return "hasn't changed since the mirror's position, but has another value in the destination";
    if (original->mod_revision == position->to && mirror_fingerprint(original) == position->last_change)
        evidence->reaches_newest_key = true;
    return check_newest_key(evidence, original);
}

static struct session *compare_all_keys(struct session *source, store_revision revision, struct session *destination,
                                        const struct mirror_status *status, const struct observer *observer,
                                        struct buffer *reason)
{
    struct key_pages originals = key_pages_of(source, bytes_of(NULL, 0), revision);
    struct key_pages copies = key_pages_of(destination, bytes_of(NULL, 0), status->destination_revision);
    struct evidence evidence = {.status = status};
    const Mvccpb__KeyValue *original, *copy, *either = NULL;
    const char *contradiction = NULL;
    while (contradiction == NULL && key_pages_next_pair(&originals, &copies, &original, &copy)) {
        key_pages_report(&originals, &copies, observer, "checking the source");
        either = original != NULL ? original : copy;
        if (!mirror_owns_key(either)) contradiction = check_key_pair(&evidence, original, copy);
    }
    observer_progress_end(observer);

    struct session *failed = originals.failed ? source : copies.failed ? destination : NULL;
    if (contradiction != NULL) {
        buffer_append_string(reason, "the key ");
        buffer_append_quoted(reason, proto_bytes(either->key));
        buffer_append_format(reason, " %s", contradiction);
    } else if (failed == NULL && evidence.missing_count > 0 && !evidence.reaches_newest_key) {
        buffer_append_format(reason,
                             "it lacks %" PRIu64 " of the destination's keys, and nothing shows that they were deleted "
                             "rather than lost",
                             evidence.missing_count);
    }
    key_pages_free(&originals);
    key_pages_free(&copies);
    return failed;
}

struct session *mirror_history_check(struct session *source, struct session *destination,
                                     const struct mirror_status *status, const struct observer *observer,
                                     struct buffer *reason)
{
    const struct mirror_position *position = &status->position;
    if (!is_source_plausible(status, reason)) return NULL;
    if (position->last_change != 0 && mirror_history_last_change(source, position->to) == position->last_change)
        return NULL;

    /* Compare at the position's revision if it isn't compacted, since that gives the strongest evidence. */
    struct session *failed = compare_all_keys(source, position->to, destination, status, observer, reason);
    if (failed != source || session_error(source) != ERR_COMPACTED) return failed;
    return compare_all_keys(source, status->source_revision, destination, status, observer, reason);
}
