#include "backup/mirror/mirror.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/mirror/batch.h"
#include "backup/mirror/position.h"
#include "client/blocking/key_pages.h"

/* ---- verifying the source's history ---- */

/*
 * These checks verify that the source still has the history that was mirrored. They write nothing.
 *
 * A source that was wiped, restored from an older backup or replaced may have the same address, the same cluster id,
 * and soon a higher revision. Mirroring it would destroy what may be the last copy of the lost keys. So the source is
 * verified against the position stored in the destination (position.h), in these steps:
 *
 * 1. The source's cluster id must match the position's, and its revision must not be lower.
 * 2. If the source's change at the position's revision has the recorded fingerprint, the source is verified. This costs
 *    one short watch.
 * 3. Otherwise, usually after a compaction, all keys of both clusters are compared. A key that is unchanged in the
 *    source since the position must have the same value in the destination.
 * 4. A key that only the destination has was either deleted or lost, and after a compaction the two cases are
 *    indistinguishable. It wasn't lost if the source's history includes the creation of the destination's newest key.
 *    As evidence, the source must still have either that newest key with the same create revision, or the last change
 *    that was copied.
 *
 * Step 4 fails closed: it also rejects a source that really deleted the newest key, and compacted the deletion.
 */

/* How long to wait for a watch to send the events of a revision. The timeout is needed because the watch sends nothing
   if the revision has no events, like the first revision of a restored cluster. */
#define LAST_CHANGE_WAIT (2 * TIME_NS_PER_S)

static bool is_source_plausible(const struct mirror_status *status, struct buffer *reason)
{
    const struct mirror_position *position = &status->position;
    if (status->source_id != position->source_id) {
        return buffer_fail(reason, "it is cluster %" PRIx64 ", and the destination is a mirror of cluster %" PRIx64,
                           status->source_id, position->source_id);
    }
    if (status->source_revision < position->to) {
        return buffer_fail(reason, "it is at revision %" PRId64 ", and was at %" PRId64 " before",
                           status->source_revision, position->to);
    }
    return true;
}

/* ---- the last change ---- */

/* Opens a watch of all keys. The caller frees it. */
static struct session_stream *watch_all_keys(struct session *source, store_revision start)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = create.range_end = (ProtobufCBinaryData){.data = (uint8_t[]){0}, .len = 1};
    create.start_revision = start;
    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    return session_stream_open(source, ETCD_WATCH, &request.base);
}

/* Returns the fingerprint (a hash, see mirror_fingerprint) of the source's last change at this revision, or 0 if the
   source doesn't send the change in time. */
static uint64_t read_last_change(struct session *source, store_revision revision)
{
    if (revision <= 1) return 0; /* the initial revision has no events */

    struct session_stream *stream = watch_all_keys(source, revision);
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

/* If the mirror's position lists this key among the most recently created ones, checks that the key still has the
   recorded create revision in the source. Returns a description of the mismatch, or NULL. */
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
            return "has a different create revision than the key that was copied";
        }
    }
    return NULL;
}

/* Compares a key in the source (`original`) with the same key in the destination (`copy`); one of them may be NULL.
   Returns the reason why they can't belong to the same history, or NULL. */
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
        return "hasn't changed since the mirror's position, but has a different value in the destination";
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
                             "it lacks %" PRIu64 " of the destination's keys, and there is no evidence that they were "
                             "deleted rather than lost",
                             evidence.missing_count);
    }
    key_pages_free(&originals);
    key_pages_free(&copies);
    return failed;
}

/* Verifies the source against the mirror's stored position in `status`; there must be one. Returns the session whose
   request failed, or NULL. If the source fails verification, appends the cause to `reason`; otherwise leaves `reason`
   unchanged. */
static struct session *verify_source(struct session *source, struct session *destination,
                                     const struct mirror_status *status, const struct observer *observer,
                                     struct buffer *reason)
{
    const struct mirror_position *position = &status->position;
    if (!is_source_plausible(status, reason)) return NULL;
    if (position->last_change != 0 && read_last_change(source, position->to) == position->last_change) return NULL;

    /* First read the source at the revision that was last mirrored, since that gives the strongest evidence. If that
       revision is compacted, read it at its current revision. */
    struct session *failed = compare_all_keys(source, position->to, destination, status, observer, reason);
    if (failed != source || session_error(source) != ERR_COMPACTED) return failed;
    return compare_all_keys(source, status->source_revision, destination, status, observer, reason);
}

/* ---- the state of a run ---- */

/* Each transaction also writes the mirror's position, for a total of 128 operations. That is the default limit of etcd
   and Coracle. */
#define BATCH_KEYS_MAX 127u
#define ATTEMPT_PAUSE TIME_NS_PER_S
/* How often an idle mirror checks both clusters. Without this check, a wiped destination would stay empty until the
   next change. */
#define IDLE_CHECK_INTERVAL (3 * TIME_NS_PER_S)

/* What to do after an attempt has ended. */
enum next_step { RETRY_AFTER_PAUSE, RETRY_AT_ONCE, STOP };

/* The functions below that take this struct and return bool return false if the current attempt to mirror must end. */
struct mirror_run_state {
    const struct mirror_options *options;
    struct session *source, *destination;
    struct mirror_outcome *outcome; /* `failed` is the session whose failure ended the attempt, or NULL */
    enum next_step next;
    enum mirror_end end; /* valid if `next` is STOP */

    struct mirror_status status; /* status.position already includes the changes in `batch` */
    bool must_copy;              /* a full sync is needed, and the stored position doesn't say so yet */
    /* The operator has requested a full sync or accepted another source, and the mirror hasn't written since. */
    bool discards_other_writes;
    /* The value of --accept-source, with which the operator allows mirroring from a source whose history differs from
       what was mirrored. NULL if none was given, or after the mirror's first write. */
    const char *accept_token;
    /* The session_connection_number of the source connection on which the source's history was verified; 0 for none. */
    uint64_t proven_connection;
    /* When the mirror stops retrying permanent errors; 0 if none has occurred since the last success. */
    time_ns grace_ends_at;

    struct mirror_batch batch;
    size_t batch_keys_max, batch_bytes_max; /* reduced whenever the destination rejects a batch as too large */
};

static bool stop_mirror(struct mirror_run_state *mirror, enum mirror_end end, const char *text)
{
    buffer_append_string(&mirror->outcome->text, text);
    mirror->next = STOP;
    mirror->end = end;
    return false;
}

static bool fail_attempt(struct mirror_run_state *mirror, struct session *session)
{
    mirror->outcome->failed = session;
    return false;
}

/* ---- writing ---- */

/* Returns true if the source's history was verified on the current connection (invariant 3 in mirror.h). */
static bool source_is_proven(const struct mirror_run_state *mirror)
{
    return mirror->proven_connection == session_connection_number(mirror->source);
}

/* Handles a failed transaction of `count` changes and `bytes` bytes. If it exceeded the destination's limits, which may
   be lower than the defaults, later batches are smaller. */
static bool shrink_batches(struct mirror_run_state *mirror, size_t count, size_t bytes)
{
    enum error error = session_error(mirror->destination);
    if (error == ERR_KEY_TOO_LARGE) error = ERR_TOO_LARGE; /* smaller batches find the key, too */
    if (error == ERR_TOO_LARGE && count == 1) {
        mirror_batch_explain_too_large(&mirror->batch, 0, &mirror->outcome->text);
        return stop_mirror(mirror, MIRROR_KEY_TOO_LARGE, "");
    }
    if (count <= 1 || (error != ERR_TOO_LARGE && error != ERR_BAD_REQUEST))
        return fail_attempt(mirror, mirror->destination);

    if (error == ERR_TOO_LARGE) mirror->batch_bytes_max = bytes / 2;
    if (error == ERR_BAD_REQUEST) mirror->batch_keys_max = count / 2; /* "too many operations" */
    mirror->next = RETRY_AT_ONCE;
    return false;
}

/* Returns the key that a transaction has read at this index, or NULL if the key doesn't exist. */
static const Mvccpb__KeyValue *looked_up_key(const Etcdserverpb__TxnResponse *response, size_t index)
{
    if (index >= response->n_responses) return NULL;
    const Etcdserverpb__ResponseOp *result = response->responses[index];
    bool is_range = result->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    return is_range && result->response_range->n_kvs > 0 ? result->response_range->kvs[0] : NULL;
}

/* Stops the mirror if the batch would undo what another client has done to a key. Otherwise makes each change depend
   on the state that was checked (invariant 4 in mirror.h). */
static bool check_other_writes(struct mirror_run_state *mirror)
{
    struct mirror_batch *batch = &mirror->batch;
    struct mirror_position *position = &mirror->status.position;
    store_revision written_at = mirror->status.written_at;
    if (mirror->discards_other_writes || written_at == 0) { /* the batch is empty, since a full sync begins */
        position->others.first = position->others.last = position->checked_at = 0;
        return true;
    }

    Etcdserverpb__TxnRequest request = mirror_batch_lookup(batch);
    const Etcdserverpb__TxnResponse *response = session_call(mirror->destination, ETCD_TXN, &request.base, 0);
    if (response == NULL) return shrink_batches(mirror, batch->count, batch->bytes);
    position->checked_at = response->header->revision;
    mirror_position_add_others(position, written_at + 1, position->checked_at);

    /* If the stored position has changed, a delayed request of this mirror might have written it and the batch's keys,
       which would look like another client's write. The batch will fail anyway, and the next attempt checks again. */
    const Mvccpb__KeyValue *stored = looked_up_key(response, 0);
    if (stored == NULL || stored->mod_revision != written_at) return true;

    for (size_t i = 0; i < batch->count; i++) {
        struct mirror_change *change = mirror_batch_at(batch, i);
        const Mvccpb__KeyValue *kv = looked_up_key(response, i + 1);
        store_revision modified = change->condition.mod_revision = kv != NULL ? kv->mod_revision : 0;
        bool is_theirs = kv != NULL ? modified >= position->others.first && modified <= position->others.last
                                    : change->is_update && position->others.last != 0;
        if (!is_theirs) continue;

        buffer_append_string(&mirror->outcome->text, "other clients have written to the destination, and the key ");
        buffer_append_quoted(&mirror->outcome->text, mirror_batch_key(batch, i));
        return stop_mirror(mirror, MIRROR_OTHER_WRITER,
                           kv != NULL ? " may hold one of their writes" : " was deleted by one of them");
    }
    return true;
}

/* Writes the batch and the mirror's position to the destination, in one transaction. */
static bool mirror_write_batch(struct mirror_run_state *mirror)
{
    if (!source_is_proven(mirror) || !check_other_writes(mirror)) return false;

    struct mirror_batch *batch = &mirror->batch;
    size_t count = batch->count, bytes = batch->bytes;
    char text[MIRROR_POSITION_BYTES];
    ProtobufCBinaryData value = proto_binary(bytes_of_string(mirror_position_format(&mirror->status.position, text)));
    Etcdserverpb__Compare *unchanged = &mirror_batch_set(batch, count, bytes_of_string(MIRROR_KEY), &value)->condition;
    unchanged->mod_revision = mirror->status.written_at;
    if (mirror->status.written_at == 0) { /* the first write requires an empty destination (invariant 2 in mirror.h) */
        unchanged->key = unchanged->range_end = (ProtobufCBinaryData){.data = (uint8_t *)"", .len = 1};
    }

    Etcdserverpb__TxnRequest request = mirror_batch_write(batch);
    const Etcdserverpb__TxnResponse *response = session_call(mirror->destination, ETCD_TXN, &request.base, 0);
    if (response == NULL) return shrink_batches(mirror, count, bytes);
    if (!response->succeeded) {
        logger_warn(mirror->options->logger, "another writer has changed the mirror's position or one of its keys",
                    "remedy=\"%s\"",
                    "unless the destination was wiped or restored, check for a client or a second mirror");
        return false;
    }

    mirror_batch_clear(batch);
    mirror_status_set_written(&mirror->status, response->header->revision);
    mirror->discards_other_writes = false;
    mirror->accept_token = NULL;
    if (count > 0) mirror->grace_ends_at = 0;
    return true;
}

static bool has_capacity(const struct mirror_run_state *mirror, size_t count, size_t bytes)
{
    const struct mirror_batch *batch = &mirror->batch;
    return batch->count == 0 ||
           (batch->count + count <= mirror->batch_keys_max && batch->bytes + bytes <= mirror->batch_bytes_max);
}

static bool copy_key(struct mirror_run_state *mirror, const Mvccpb__KeyValue *kv, bool is_put)
{
    if (mirror_owns_key(kv)) return true;
    if (!has_capacity(mirror, 1, kv->key.len + (is_put ? kv->value.len : 0)) && !mirror_write_batch(mirror))
        return false;

    /* Replace an earlier operation on the same key. etcd can report two changes of one key in one revision, if a
       transaction deletes an open-ended range. */
    struct bytes key = proto_bytes(kv->key);
    struct mirror_position *position = &mirror->status.position;
    struct mirror_change *change =
        mirror_batch_set(&mirror->batch, mirror_batch_find(&mirror->batch, key), key, is_put ? &kv->value : NULL);
    change->is_update = is_put && kv->create_revision <= position->from && position->phase != MIRROR_FIRST_COPY;
    mirror_newest_keys_update(&position->newest, kv, is_put);
    return true;
}

/* ---- full sync ---- */

/* Reads all keys of both clusters, and writes those that differ. */
static bool copy_differences(struct mirror_run_state *mirror)
{
    struct mirror_position *position = &mirror->status.position;
    if (position->phase == MIRROR_FOLLOWING) mirror_position_set_phase(position, MIRROR_LATER_COPY);
    position->to = mirror->status.source_revision;
    position->last_change = read_last_change(mirror->source, position->to);
    if (!mirror_write_batch(mirror)) return false;
    mirror->must_copy = false; /* from here on, the stored position records that a sync is in progress */
    logger_info(mirror->options->logger, "copying all keys; after an interruption, run the command again",
                "revision=%" PRId64, position->to);

    struct key_pages originals = key_pages_of(mirror->source, bytes_of(NULL, 0), position->to);
    struct key_pages copies = key_pages_of(mirror->destination, bytes_of(NULL, 0), mirror->status.written_at);
    struct mirror_newest_keys newest = {0};
    const Mvccpb__KeyValue *original, *copy;
    bool ok = true;
    while (ok && key_pages_next_pair(&originals, &copies, &original, &copy)) {
        key_pages_report(&originals, &copies, mirror->options->observer, "copying");
        if (original != NULL && !mirror_owns_key(original)) mirror_newest_keys_update(&newest, original, true);
        bool is_same = original != NULL && copy != NULL && copy->lease == 0 &&
                       bytes_equal(proto_bytes(original->value), proto_bytes(copy->value));
        if (!is_same) ok = copy_key(mirror, original != NULL ? original : copy, original != NULL);
    }
    observer_progress_end(mirror->options->observer);
    if (originals.failed || copies.failed)
        ok = fail_attempt(mirror, originals.failed ? mirror->source : mirror->destination);
    key_pages_free(&originals);
    key_pages_free(&copies);
    if (!ok) return false;

    mirror_position_set_phase(position, MIRROR_FOLLOWING);
    position->from = position->to;
    position->newest = newest;
    return mirror_write_batch(mirror);
}

/* ---- changes ---- */

/* Copies the changes of one revision, in a single transaction if they fit. */
static bool copy_revision(struct mirror_run_state *mirror, Mvccpb__Event **events, size_t count)
{
    struct mirror_batch *batch = &mirror->batch;
    size_t bytes = 0;
    /* If the batch already changes one of these keys, write the batch first, so that the destination's readers see both
       changes. */
    bool repeats_key = false;
    for (size_t i = 0; i < count; i++) {
        bytes += events[i]->kv->key.len + events[i]->kv->value.len;
        repeats_key |= mirror_batch_find(batch, proto_bytes(events[i]->kv->key)) < batch->count;
    }
    if ((repeats_key || !has_capacity(mirror, count, bytes)) && !mirror_write_batch(mirror)) return false;

    struct mirror_position *position = &mirror->status.position;
    position->to = events[0]->kv->mod_revision;
    position->last_change = mirror_fingerprint(events[count - 1]->kv);
    for (size_t i = 0; i < count; i++) {
        if (!copy_key(mirror, events[i]->kv, events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT)) return false;
    }
    position->from = position->to;
    return true;
}

static bool mirror_copy_events(struct mirror_run_state *mirror, const Etcdserverpb__WatchResponse *message)
{
    for (size_t first = 0, end = 0; first < message->n_events; first = end) {
        store_revision revision = message->events[first]->kv->mod_revision;
        while (end < message->n_events && message->events[end]->kv->mod_revision == revision) end++;
        if (revision > mirror->status.position.from && !copy_revision(mirror, message->events + first, end - first))
            return false;
    }
    return true;
}

/* Ends the attempt if either cluster was changed unexpectedly. The next attempt verifies both again. */
static bool check_while_idle(struct mirror_run_state *mirror)
{
    struct mirror_status status;
    struct session *failed = mirror_status_read(mirror->source, mirror->destination, &status);
    if (failed != NULL) return fail_attempt(mirror, failed);

    mirror->grace_ends_at = 0;
    bool is_unchanged = source_is_proven(mirror) && status.written_at == mirror->status.written_at &&
                        status.source_id == mirror->status.source_id &&
                        status.source_revision >= mirror->status.position.to;
    if (!is_unchanged) mirror->proven_connection = 0;
    return is_unchanged;
}

/* Copies changes from the watch. Returns the source's message if it cancels the watch, or NULL if the attempt must
   end. */
static const Etcdserverpb__WatchResponse *copy_stream(struct mirror_run_state *mirror, struct session_stream *stream)
{
    store_revision written = mirror->status.position.from;
    time_ns check_at = session_now(mirror->source) + IDLE_CHECK_INTERVAL;
    for (bool ok = true; ok;) {
        /* Poll without waiting, so that all changes that arrived during the last write go into one transaction. */
        const Etcdserverpb__WatchResponse *message = session_stream_poll(stream);
        if (message != NULL) {
            if (message->canceled) return message;
            ok = mirror_copy_events(mirror, message);
        } else if (session_stream_ended(stream) && session_error(mirror->source) == ERR_TOO_LARGE) {
            logger_warn(mirror->options->logger, "the changes that weren't copied yet don't fit into one response", "");
            mirror->must_copy = true;
            ok = false;
        } else if (session_stream_ended(stream)) {
            ok = fail_attempt(mirror, mirror->source);
        } else if (mirror->status.position.from != written) {
            ok = mirror_write_batch(mirror);
            written = mirror->status.position.from;
            check_at = session_now(mirror->source) + IDLE_CHECK_INTERVAL;
        } else if (session_now(mirror->source) >= check_at) {
            ok = check_while_idle(mirror);
            check_at = session_now(mirror->source) + IDLE_CHECK_INTERVAL;
        } else {
            session_wait(mirror->source, check_at);
        }
    }
    return NULL;
}

static void follow_changes(struct mirror_run_state *mirror)
{
    store_revision copied = mirror->status.position.from;
    logger_info(mirror->options->logger, "mirroring changes", "after_revision=%" PRId64, copied);

    /* Start the watch at the revision that was already copied, not at the next one. If the source was compacted at
       exactly a watch's start revision, older etcd versions silently omit that revision's deletions. That is harmless
       only for a revision that was already copied. */
    struct session_stream *stream = watch_all_keys(mirror->source, copied);
    const Etcdserverpb__WatchResponse *end = copy_stream(mirror, stream);
    /* If a revision is too large to send, Coracle cancels the watch as if that revision were compacted, and sets
       cancel_reason. If the oversized revision is `copied`, the mirror already has it, so restart the watch at the next
       revision. */
    if (end != NULL && end->compact_revision == copied + 1 && end->cancel_reason[0] != '\0') {
        session_stream_free(stream);
        stream = watch_all_keys(mirror->source, copied + 1);
        end = copy_stream(mirror, stream);
    }

    if (end != NULL && end->compact_revision != 0) {
        logger_warn(mirror->options->logger, "the source has compacted changes that weren't copied yet",
                    "compact_revision=%" PRId64, end->compact_revision);
        mirror->must_copy = true;
    } else if (end != NULL && !session_record_cancellation(mirror->source, ETCD_WATCH, NULL, end->cancel_reason)) {
        fail_attempt(mirror, mirror->source);
    }
    session_stream_free(stream);
}

/* ---- attempts ---- */

/* Stops the mirror unless the destination is new or already a mirror (invariant 2 in mirror.h). */
static bool check_destination(struct mirror_run_state *mirror)
{
    const struct mirror_status *status = &mirror->status;
    if (status->source_id == status->destination_id)
        return stop_mirror(mirror, MIRROR_WRONG_DESTINATION, "the source and the destination have the same cluster id");

    bool has_other_writer = status->destination_revision > (status->written_at != 0 ? status->written_at : 1);
    if (has_other_writer && status->source_mirrors_destination)
        return stop_mirror(mirror, MIRROR_WRONG_DESTINATION,
                           "the source is a mirror of the destination, which is in use");
    if (has_other_writer && status->written_at == 0)
        return stop_mirror(mirror, MIRROR_WRONG_DESTINATION,
                           "the destination has already been written to, and isn't a mirror");
    return true;
}

static void derive_accept_token(const struct mirror_status *status, char out[static MIRROR_ACCEPT_TOKEN_BYTES])
{
    char position[MIRROR_POSITION_BYTES];
    struct buffer text = {0};
    buffer_append_format(&text, "%" PRIx64 " %" PRIx64 " %" PRId64 " %s", status->source_id, status->destination_id,
                         status->written_at, mirror_position_format(&status->position, position));
    snprintf(out, MIRROR_ACCEPT_TOKEN_BYTES, "%016" PRIx64, mirror_hash(buffer_bytes(&text)));
    buffer_free(&text);
}

static void begin_first_copy(struct mirror_status *status)
{
    mirror_position_set_phase(&status->position, MIRROR_FIRST_COPY);
    status->position.source_id = status->source_id;
    status->position.from = status->source_revision;
}

/* Stops the mirror if the source's history differs from what was mirrored, unless the operator has accepted that
   (invariant 3 in mirror.h). */
static bool check_source(struct mirror_run_state *mirror)
{
    struct mirror_outcome *outcome = mirror->outcome;
    struct session *failed =
        verify_source(mirror->source, mirror->destination, &mirror->status, mirror->options->observer, &outcome->text);
    if (failed != NULL) return fail_attempt(mirror, failed);
    if (outcome->text.size == 0) return true;

    derive_accept_token(&mirror->status, outcome->token);
    if (mirror->accept_token == NULL || strcmp(mirror->accept_token, outcome->token) != 0)
        return stop_mirror(mirror, MIRROR_OTHER_HISTORY, "");

    logger_warn(mirror->options->logger,
                "the source's history has changed; overwriting the destination because of --accept-source",
                "source=%" PRIx64, mirror->status.source_id);
    buffer_clear(&outcome->text);
    begin_first_copy(&mirror->status);
    mirror->discards_other_writes = true;
    return true;
}

static bool prepare_attempt(struct mirror_run_state *mirror)
{
    struct mirror_status *status = &mirror->status;
    store_revision last_written_at = status->written_at;
    struct session *failed = mirror_status_read(mirror->source, mirror->destination, status);
    if (failed != NULL) return fail_attempt(mirror, failed);
    if (!check_destination(mirror)) return false;

    /* Skip verifying the source's history if it was already verified on this connection, and the stored position is
       unchanged. This matters after a compaction, when verifying again might be impossible. */
    uint64_t connection = session_connection_number(mirror->source);
    bool is_proven = source_is_proven(mirror) && status->written_at == last_written_at &&
                     mirror->accept_token == NULL && status->source_id == status->position.source_id &&
                     status->source_revision >= status->position.to;
    mirror->proven_connection = 0;
    if (status->written_at == 0) {
        begin_first_copy(status);
    } else if (!is_proven && !check_source(mirror)) {
        return false;
    }
    mirror->proven_connection = connection;
    return true;
}

static void run_attempt(struct mirror_run_state *mirror)
{
    if (!prepare_attempt(mirror)) return;

    if (mirror->must_copy || mirror->status.position.phase != MIRROR_FOLLOWING) {
        if (!copy_differences(mirror)) return;
    } else if (mirror->accept_token != NULL) {
        if (!mirror_write_batch(mirror)) return; /* this write invalidates the unused accept token */
    }
    follow_changes(mirror);
}

/* Returns true if another attempt may succeed after this failure. */
static bool mirror_may_retry(struct mirror_run_state *mirror, struct session *failed)
{
    /* If no request has ever succeeded, an address or a credential is probably wrong, so don't retry. */
    if (mirror->status.source_revision == 0) return false;
    if (session_failed_permanently(failed)) {
        if (mirror->grace_ends_at == 0) mirror->grace_ends_at = session_now(failed) + SESSION_PERMANENT_ERROR_GRACE;
        return session_now(failed) < mirror->grace_ends_at;
    }
    enum error error = session_error(failed);
    return error_may_retry(error) || error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED || error == ERR_COMPACTED ||
           error == ERR_FUTURE_REVISION;
}

enum mirror_end mirror_run(const struct mirror_options *options, struct mirror_outcome *out)
{
    struct mirror_run_state mirror = {
        .options = options,
        .source = options->source,
        .destination = options->destination,
        .outcome = out,
        .must_copy = options->copies_again,
        .discards_other_writes = options->copies_again,
        .accept_token = options->accept_token,
        .batch_keys_max = BATCH_KEYS_MAX,
        .batch_bytes_max = MIRROR_BATCH_BYTES_MAX,
    };
    for (;;) {
        *out = (struct mirror_outcome){0};
        mirror.next = RETRY_AFTER_PAUSE;
        mirror.end = MIRROR_REQUEST_FAILED;
        mirror_batch_clear(&mirror.batch);
        run_attempt(&mirror);
        if (mirror.next == STOP || (out->failed != NULL && !mirror_may_retry(&mirror, out->failed))) break;

        buffer_free(&out->text);
        if (out->failed != NULL) {
            char text[SESSION_EXPLANATION_BYTES];
            bool is_source = out->failed == mirror.source;
            logger_warn(options->logger, "a request failed; retrying", "reason=\"%s\"",
                        session_explain_error(out->failed, is_source ? "the source" : "the destination", text));
            /* Make the next attempt verify the source's history again. An unbroken connection proves nothing here,
               since the cluster behind a proxy may have been replaced. */
            if (is_source && session_error(mirror.source) != ERR_COMPACTED) mirror.proven_connection = 0;
        }

        time_ns until = session_now(mirror.source) + (mirror.next == RETRY_AT_ONCE ? 0 : ATTEMPT_PAUSE);
        while (session_now(mirror.source) < until) session_wait(mirror.source, until);
    }
    out->has_begun = mirror.status.written_at != 0;
    mirror_batch_free(&mirror.batch);
    return mirror.end;
}
