/*
 * mirror.c - `coracle mirror`: keeps the keys and values of one cluster in another one, and only reads from the first.
 *
 * Each attempt begins with the position that the destination has, and ends at the first failure. Every transaction has
 * the condition that the position is still the same, so a late request or a second mirror can't bring old values back.
 * Keys are copied without their leases: when a lease ends in the source, the deletion of its keys is copied.
 */
#include "cli/online/mirror.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/key_pages.h"
#include "cli/calls/call.h"
#include "cli/cli.h"
#include "store/store_record.h"

/* With the position, a transaction stays within the default limits of both etcd and Coracle. A larger value gets a
   transaction of its own. */
#define BATCH_KEYS_MAX 127u
#define BATCH_BYTES_MAX (1024u * 1024)
#define ATTEMPT_PAUSE TIME_NS_PER_S

static bool copy_again;

struct mirror {
    struct session *source, *destination;
    struct session *failed; /* the session whose failure ended the attempt, or NULL */
    struct mirror_position position;
    bool must_copy;
    /* Changes that aren't written yet, with their keys. All are in the arena. */
    Etcdserverpb__RequestOp *batch[BATCH_KEYS_MAX + 1];
    struct bytes keys[BATCH_KEYS_MAX + 1];
    size_t batch_count, batch_bytes;
    struct arena arena;
};

/* ---- the position ---- */

bool mirror_owns_key(const Mvccpb__KeyValue *kv)
{
    return bytes_equal(client_bytes(kv->key), bytes_of_string(MIRROR_KEY));
}

struct session *mirror_position_read(struct session *source, struct session *destination, struct mirror_position *out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = client_binary(bytes_of_string(MIRROR_KEY));
    const Etcdserverpb__RangeResponse *there = session_ask(destination, ETCD_RANGE, &request.base, 0);
    if (there == NULL) return destination;
    const Etcdserverpb__RangeResponse *here = session_ask(source, ETCD_RANGE, &request.base, 0);
    if (here == NULL) return source;
    *out = (struct mirror_position){.source_id = here->header->cluster_id,
                                    .source_revision = here->header->revision,
                                    .destination_id = there->header->cluster_id,
                                    .destination_revision = there->header->revision};
    if (there->n_kvs == 0 || there->kvs[0]->value.len == 0) return NULL;

    char text[96];
    uint64_t id;
    int64_t copied;
    snprintf(text, sizeof text, "%.*s", (int)there->kvs[0]->value.len, (const char *)there->kvs[0]->value.data);
    if (sscanf(text, "cluster %16" SCNx64 " at revision %18" SCNd64, &id, &copied) == 2 && id == out->source_id) {
        out->written_at = there->kvs[0]->mod_revision;
        out->copied = copied;
        out->is_exact = strchr(text, ',') == NULL;
    }
    return NULL;
}

/* ---- writing ---- */

static ProtobufCBinaryData keep(struct mirror *mirror, ProtobufCBinaryData data)
{
    ProtobufCBinaryData kept = {.len = data.len, .data = arena_alloc(&mirror->arena, data.len)};
    if (data.len > 0) memcpy(kept.data, data.data, data.len);
    mirror->batch_bytes += data.len;
    return kept;
}

/* Returns the place of the key in the batch, or batch_count if it isn't there. */
static size_t place_of(const struct mirror *mirror, ProtobufCBinaryData key)
{
    size_t place = 0;
    while (place < mirror->batch_count && !bytes_equal(mirror->keys[place], client_bytes(key))) place++;
    return place;
}

/* Adds a put to the batch, or a deletion if `value` is NULL. It replaces an earlier change of the key: an etcd can
   change a key twice in one revision, if a transaction deletes a range without an end. */
static void append_change(struct mirror *mirror, ProtobufCBinaryData key, const ProtobufCBinaryData *value)
{
    struct change {
        Etcdserverpb__RequestOp operation;
        Etcdserverpb__PutRequest put;
        Etcdserverpb__DeleteRangeRequest deletion;
    } *change = arena_alloc(&mirror->arena, sizeof *change);
    *change = (struct change){ETCDSERVERPB__REQUEST_OP__INIT, ETCDSERVERPB__PUT_REQUEST__INIT,
                              ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
    change->put.key = change->deletion.key = keep(mirror, key);
    if (value != NULL) {
        change->put.value = keep(mirror, *value);
        change->operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        change->operation.request_put = &change->put;
    } else {
        change->operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        change->operation.request_delete_range = &change->deletion;
    }
    size_t place = place_of(mirror, key);
    mirror->keys[place] = client_bytes(change->put.key);
    mirror->batch[place] = &change->operation;
    mirror->batch_count += place == mirror->batch_count;
}

/* Says which key has made the batch too large, and what helps. */
static void explain_too_large(const struct mirror *mirror)
{
    struct bytes key = {0};
    size_t most = 0;
    for (size_t i = 0; i < mirror->batch_count && key.size <= STORE_KEY_BYTES_MAX; i++) {
        size_t bytes = protobuf_c_message_get_packed_size(&mirror->batch[i]->base);
        if (bytes <= most && mirror->keys[i].size <= STORE_KEY_BYTES_MAX) continue;
        key = mirror->keys[i];
        most = bytes;
    }
    struct buffer name = {0};
    buffer_append_quoted(&name, key);
    cli_fail(CLI_FAILED, "can't copy the key %.*s: %s remove it from the source, and start again with --copy-again",
             (int)name.size, (const char *)name.data,
             key.size > STORE_KEY_BYTES_MAX ? "it is longer than 64 KiB;"
                                            : "its value is too large; raise max-request-bytes of the destination, or");
    buffer_free(&name);
}

/* Writes the batch and the position. This function and the next ones return false if the attempt has to end. */
static bool write_batch(struct mirror *mirror, bool is_exact)
{
    struct mirror_position *position = &mirror->position;
    char text[96];
    snprintf(text, sizeof text, "cluster %" PRIx64 " at revision %" PRId64 "%s", position->source_id, position->copied,
             is_exact ? "" : ", with some later changes");
    ProtobufCBinaryData key = client_binary(bytes_of_string(MIRROR_KEY)), value = client_binary(bytes_of_string(text));
    append_change(mirror, key, &value);

    Etcdserverpb__Compare unchanged = ETCDSERVERPB__COMPARE__INIT, *conditions[] = {&unchanged};
    unchanged.key = key;
    unchanged.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    unchanged.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    unchanged.mod_revision = position->written_at;
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.compare = conditions;
    request.n_compare = 1;
    request.success = mirror->batch;
    request.n_success = mirror->batch_count;
    const Etcdserverpb__TxnResponse *answer = session_ask(mirror->destination, ETCD_TXN, &request.base, 0);
    if (answer == NULL && session_error(mirror->destination) == ERR_TOO_LARGE) explain_too_large(mirror);
    mirror->batch_count = mirror->batch_bytes = 0;
    arena_reset(&mirror->arena);
    if (answer == NULL) {
        mirror->failed = mirror->destination;
        return false;
    }
    if (!answer->succeeded) return cli_fail(false, "somebody else has changed the position; does a second mirror run?");
    position->written_at = answer->header->revision;
    return true;
}

static bool has_room(const struct mirror *mirror, size_t count, size_t bytes)
{
    return mirror->batch_count + count <= BATCH_KEYS_MAX && mirror->batch_bytes + bytes <= BATCH_BYTES_MAX;
}

static bool copy_key(struct mirror *mirror, const Mvccpb__KeyValue *kv, bool is_put)
{
    if (mirror_owns_key(kv)) return true;
    bool is_full = mirror->batch_count > 0 && !has_room(mirror, 1, kv->key.len + kv->value.len);
    if (is_full && !write_batch(mirror, false)) return false;
    append_change(mirror, kv->key, is_put ? &kv->value : NULL);
    return true;
}

/* ---- a full copy ---- */

/* Reads all keys of both clusters, and writes those that differ. */
static bool copy_differences(struct mirror *mirror)
{
    struct mirror_position *position = &mirror->position;
    position->copied = 0;
    if (!write_batch(mirror, false)) return false;
    mirror->must_copy = false; /* the position says it from now on */
    cli_fail(CLI_OK, "copying all keys at revision %" PRId64, position->source_revision);
    struct key_pages here = key_pages_of(mirror->source, bytes_of(NULL, 0), position->source_revision);
    struct key_pages there = key_pages_of(mirror->destination, bytes_of(NULL, 0), position->written_at);
    const Mvccpb__KeyValue *a, *b;
    bool good = true;
    while (good && key_pages_next_pair(&here, &there, &a, &b)) {
        if (a != NULL && b != NULL && b->lease == 0 && bytes_equal(client_bytes(a->value), client_bytes(b->value)))
            continue;
        good = copy_key(mirror, a != NULL ? a : b, a != NULL);
    }
    if (here.failed || there.failed) mirror->failed = here.failed ? mirror->source : mirror->destination;
    key_pages_free(&here);
    key_pages_free(&there);
    position->copied = position->source_revision;
    return good && mirror->failed == NULL && write_batch(mirror, true);
}

/* ---- changes ---- */

/* Copies the changes of one revision. They stay in one transaction, unless they are too many for one. */
static bool copy_revision(struct mirror *mirror, Mvccpb__Event **events, size_t count)
{
    size_t bytes = 0;
    bool repeats_key = false; /* readers of the copy should see both changes */
    for (size_t i = 0; i < count; i++) {
        bytes += events[i]->kv->key.len + events[i]->kv->value.len;
        repeats_key |= place_of(mirror, events[i]->kv->key) < mirror->batch_count;
    }
    if (mirror->batch_count > 0 && (repeats_key || !has_room(mirror, count, bytes)) && !write_batch(mirror, true))
        return false;
    for (size_t i = 0; i < count; i++) {
        if (!copy_key(mirror, events[i]->kv, events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT)) return false;
    }
    mirror->position.copied = events[0]->kv->mod_revision;
    return true;
}

static bool copy_message(struct mirror *mirror, const Etcdserverpb__WatchResponse *message)
{
    if (message->compact_revision != 0) {
        mirror->must_copy = true;
        return cli_fail(false, "the source has compacted changes that aren't copied yet");
    }
    if (message->canceled) {
        if (!session_refused(mirror->source, ETCD_WATCH, NULL, message->cancel_reason)) mirror->failed = mirror->source;
        return false;
    }
    for (size_t first = 0, end = 0; first < message->n_events; first = end) {
        store_revision revision = message->events[first]->kv->mod_revision;
        while (end < message->n_events && message->events[end]->kv->mod_revision == revision) end++;
        if (revision > mirror->position.copied && !copy_revision(mirror, message->events + first, end - first))
            return false;
    }
    return true;
}

static void follow_changes(struct mirror *mirror)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = create.range_end = (ProtobufCBinaryData){.data = (uint8_t[]){0}, .len = 1}; /* all keys */
    /* One revision early, since older etcds leave out the deletions of the revision at which they were compacted. */
    create.start_revision = mirror->position.copied;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    cli_fail(CLI_OK, "following the changes after revision %" PRId64, mirror->position.copied);
    struct session_stream *stream = session_stream_open(mirror->source, ETCD_WATCH, &request.base);
    for (bool good = true; good;) {
        const Etcdserverpb__WatchResponse *message = session_stream_next(stream);
        store_revision before = mirror->position.copied;
        if (message == NULL) mirror->failed = mirror->source;
        good = message != NULL && copy_message(mirror, message);
        /* Changes that came during the last write go into the same transaction. */
        while (good && (message = session_stream_take(stream)) != NULL) good = copy_message(mirror, message);
        if (good && mirror->position.copied != before) good = write_batch(mirror, true);
    }
    session_stream_free(stream);
}

/* ---- the command ---- */

/* Returns false after printing why the destination must not be written. */
static bool run_attempt(struct mirror *mirror)
{
    struct mirror_position *position = &mirror->position;
    mirror->batch_count = mirror->batch_bytes = 0;
    mirror->failed = mirror_position_read(mirror->source, mirror->destination, position);
    if (mirror->failed != NULL) return true;
    if (position->source_id == position->destination_id)
        return cli_fail(false, "the source and the destination have the same cluster id");
    if (position->written_at == 0 && position->destination_revision > 1) {
        return cli_fail(false, "the destination has been used, and isn't a mirror of this source; nothing was written. "
                               "Give a new cluster as ENDPOINTS, and the source as --endpoints");
    }
    bool can_resume = !mirror->must_copy && position->copied > 0 && position->copied <= position->source_revision;
    if (can_resume || copy_differences(mirror)) follow_changes(mirror);
    return true;
}

static int run_mirror(struct call_run *run)
{
    struct remote_options there = run->remote;
    there.endpoints = run->arguments[0];
    if (!call_begin(run, false)) return CLI_USAGE;
    struct mirror mirror = {
        .source = run->session, .destination = remote_connect(&there, false), .must_copy = copy_again};
    if (mirror.destination == NULL) return CLI_USAGE;
    int exit_code = CLI_FAILED;
    while (run_attempt(&mirror)) {
        if (mirror.failed != NULL) {
            int code = remote_fail(mirror.failed, mirror.failed == mirror.source ? "the source" : "the destination");
            bool may_pass = code == CLI_UNAVAILABLE || session_error(mirror.failed) == ERR_COMPACTED;
            /* If nothing has ever answered, an address is probably wrong. */
            if (!may_pass || mirror.position.source_revision == 0) {
                exit_code = code;
                break;
            }
        }
        time_ns until = session_now(mirror.source) + ATTEMPT_PAUSE;
        while (session_now(mirror.source) < until) session_wait(mirror.source, until);
    }
    session_free(mirror.destination);
    arena_free(&mirror.arena);
    return exit_code;
}

static const struct option_row mirror_flags[] = {
    OPT_SWITCH("copy-again", &copy_again,
               "Begin with a full copy, which mends the differences that `coracle compare` has found."),
};

const struct call mirror_calls[] = {
    {.usage = "mirror ENDPOINTS",
     .summary = "keep a copy of all keys in another cluster, such as those of an etcd",
     .description =
         "Copies all keys and values of the cluster at --endpoints, the source, to the cluster at ENDPOINTS,\n"
         "and then each change. The source may be an etcd, and is only read. The destination must be a new\n"
         "cluster, or a mirror of this source. Revisions, leases and users aren't copied.\n"
         "\n"
         "Runs until it is stopped, and goes on where it was after any crash: the destination has the position\n"
         "in the key " MIRROR_KEY ". If the source has compacted the changes since, all keys are read again.\n"
         "`coracle compare` with the same arguments checks the copy while both clusters change.\n"
         "\n"
         "The flags for users and certificates apply to both clusters; write http:// before the address of a\n"
         "cluster that has no TLS.\n",
     .examples = "  coracle mirror 127.0.0.1:7777 --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n",
     .flags = CALL_FLAGS(mirror_flags),
     .run = run_mirror},
    {0},
};
