#include "api/etcd/lock_waiter.h"

#include "api/etcd/queue_index.h"
#include "api/etcd/wait_queue.h"

/* The TTL of the lease that is granted if the client supplies none, as in etcd. It is never renewed. */
#define LEASE_TTL_S 60

/* awaited_request.tag. Beside the timer, a call has at most one request in flight. */
enum { TAG_STEP, TAG_TIMER };

static void waiter_fail(struct lock_waiter *waiter, enum error error)
{
    waiter->handler->failed(waiter, &(struct kv_result){.error = error});
}

static const struct store *waiter_store_of(const struct lock_waiter *waiter)
{
    return kv_store(waiter->stream.api->kv);
}

/* Takes ownership of the command. */
static void waiter_propose(struct lock_waiter *waiter, enum lock_waiter_step step, struct entry *command)
{
    waiter->step = step;
    etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_PROPOSE, .propose.command = command});
}

/* Returns a command that deletes this call's key if the conditions hold. */
static struct entry *command_to_delete(const struct lock_waiter *waiter, struct txn_compare *conditions, uint32_t count)
{
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = buffer_bytes(&waiter->key)}};
    struct txn txn = {.compares = conditions, .compare_count = count, .success = &delete, .success_count = 1};
    return command_encode(&(struct command){COMMAND_TXN, .txn = txn});
}

/*
 * While the put is in flight, the command waits for its result (follows_previous), and deletes only a key that was
 * created at the put's revision and not written since. Any new key wouldn't do: by then, the client may have released
 * the lock through another node, and acquired it again.
 *
 * If the put has timed out, it may have been lost, and the client may get the lock through another node. The key is then
 * deleted only while an older waiter exists. A key at the front stays, as it would if only the response had been lost.
 */
static struct entry *command_to_leave_unconfirmed(const struct lock_waiter *waiter)
{
    struct bytes key = buffer_bytes(&waiter->key);
    struct txn_compare conditions[3] = {
        {.result = COMPARE_GREATER, .target = COMPARE_CREATE, .key = key, .number = waiter->requested},
        {.result = COMPARE_EQUAL, .target = COMPARE_VERSION, .key = key, .number = 1},
    };
    if (waiter->step == WAITER_ENTER) {
        conditions[0].result = COMPARE_EQUAL; /* the server fills in the put's revision */
        return command_to_delete(waiter, conditions, 2);
    }
    if (!api_has_store(waiter->stream.api)) return NULL;

    const struct store_record *older =
        queue_index_before(waiter->stream.api, buffer_bytes(&waiter->prefix), waiter->requested + 1);
    if (older == NULL) return NULL;
    conditions[2] = (struct txn_compare){.result = COMPARE_EQUAL,
                                         .target = COMPARE_CREATE,
                                         .key = store_record_key(older),
                                         .number = store_record_create_revision(older)};
    return command_to_delete(waiter, conditions, 3);
}

/* Returns the command that removes this call's key from the queue, or NULL if there is none. */
static struct entry *command_to_leave(const struct lock_waiter *waiter)
{
    if (waiter->step == WAITER_DONE) return NULL;
    if (waiter->owns_lease) return command_encode(&(struct command){COMMAND_LEASE_REVOKE, .revoke = waiter->lease});
    if (waiter->is_unsure) return command_to_leave_unconfirmed(waiter);
    if (waiter->created == 0) return NULL;

    struct txn_compare is_own = {
        .result = COMPARE_EQUAL, .target = COMPARE_MOD, .key = buffer_bytes(&waiter->key), .number = waiter->entered};
    return command_to_delete(waiter, &is_own, 1);
}

/* ---- waiting ---- */

/* Returns the call's key, if it still exists, and the caller is still authorized. Otherwise fails the call, and returns
   NULL. */
static const struct store_record *waiter_validate(struct lock_waiter *waiter)
{
    const struct api *api = waiter->stream.api;
    const struct caller *caller = &waiter->stream.caller;
    struct bytes key = buffer_bytes(&waiter->key);
    enum error rejected = wait_queue_check(api, caller, buffer_bytes(&waiter->prefix));
    if (rejected == ERR_OK) rejected = permissions_check_write(kv_users(api->kv), caller, key, bytes_of(NULL, 0));
    if (rejected != ERR_OK) {
        /* A key that this call has only taken over may be at the front, and its client may know that. */
        if (waiter->step == WAITER_ENTER && waiter->created != waiter->entered) waiter->step = WAITER_DONE;
        waiter_fail(waiter, rejected);
        return NULL;
    }

    const struct store_record *record;
    if (store_get(waiter_store_of(waiter), key, 0, &record) != ERR_OK ||
        store_record_create_revision(record) != waiter->created) {
        waiter->created = 0;
        waiter_fail(waiter, ERR_NOT_FOUND);
        return NULL;
    }
    return record;
}

/* Called when the call's key, `own`, is known to be the first at `revision`. */
static void waiter_acquire(struct lock_waiter *waiter, const struct store_record *own, store_revision revision)
{
    if (own->mod_revision == waiter->entered || waiter->step == WAITER_RECLAIM) {
        waiter->step = WAITER_DONE;
        waiter->handler->acquired(waiter, revision);
        return;
    }

    struct bytes key = buffer_bytes(&waiter->key);
    struct txn_op touch = {.kind = TXN_PUT, .put = {.key = key, .keep_value = true, .keep_lease = true}};
    waiter_propose(waiter, WAITER_RECLAIM, wait_queue_change(key, waiter->created, &touch));
}

static void stop_watching(struct lock_waiter *waiter)
{
    if (waiter->before != NULL) watch_remove(kv_watch_registry(waiter->stream.api->kv), waiter->before);
    if (waiter->own != NULL) watch_remove(kv_watch_registry(waiter->stream.api->kv), waiter->own);
    waiter->before = waiter->own = NULL;
}

/* Watches for the key's deletion after the current revision. */
static bool watch_for_delete(struct lock_waiter *waiter, struct bytes key, struct watcher **watcher)
{
    struct watch_options options = {.key = key, .classes = WATCH_NO_PUT, .owner = &waiter->owner.registry};
    enum error error = watch_add(kv_watch_registry(waiter->stream.api->kv), &options, watcher);
    if (error != ERR_OK) waiter_fail(waiter, error);
    return error == ERR_OK;
}

/* Finds this call's position in the queue. If there is a predecessor, waits for it, or gives up. If there is none,
   responds, but first confirms with a read barrier if the call had been waiting. */
static void waiter_advance(struct lock_waiter *waiter)
{
    const struct store_record *own = waiter_validate(waiter);
    if (own == NULL) return;

    struct bytes prefix = buffer_bytes(&waiter->prefix);
    const struct store_record *before = queue_index_before(waiter->stream.api, prefix, waiter->created);
    if (before != NULL && waiter->is_out_of_time) {
        waiter_propose(waiter, WAITER_LEAVE, command_to_leave(waiter));
    } else if (before != NULL) {
        waiter->step = WAITER_WAIT;
        if (!watch_for_delete(waiter, store_record_key(before), &waiter->before)) return;
        watch_for_delete(waiter, buffer_bytes(&waiter->key), &waiter->own);
    } else if (waiter->step == WAITER_WAIT) {
        waiter->step = WAITER_CONFIRM;
        etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_READ});
    } else {
        waiter_acquire(waiter, own, store_current_revision(waiter_store_of(waiter)));
    }
}

/* Called when the call's key or its predecessor's key was deleted, or when a watcher missed events because of a
   compaction. */
static size_t waiter_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                              const struct watch_delivery *delivery)
{
    (void)registry;
    (void)delivery;
    struct lock_waiter *waiter = CONTAINER_OF(owner, struct lock_waiter, owner);
    stop_watching(waiter);
    if (!waiter->stream.finished) etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_YIELD});
    return 0;
}

/* Unless the call is watching, it has a request in flight, and continues with that result. */
static void waiter_on_timer(struct lock_waiter *waiter)
{
    waiter->is_out_of_time = true;
    if (waiter->own == NULL) return;
    stop_watching(waiter);
    etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_YIELD});
}

/* ---- enqueueing ---- */

static void waiter_enqueue(struct lock_waiter *waiter)
{
    wait_queue_key(buffer_bytes(&waiter->prefix), waiter->lease, &waiter->key);
    struct bytes key = buffer_bytes(&waiter->key);
    struct txn_compare is_new = {.result = COMPARE_EQUAL, .target = COMPARE_CREATE, .key = key};
    struct txn_op put = {.kind = TXN_PUT,
                         .put = {.key = key, .value = buffer_bytes(&waiter->value), .lease = waiter->lease}};
    struct txn_op put_again = put;
    put_again.put.want_previous = true;
    struct command command = {COMMAND_TXN, .txn = {.compares = &is_new,
                                                   .compare_count = 1,
                                                   .success = &put,
                                                   .success_count = 1,
                                                   .failure = &put_again,
                                                   .failure_count = 1}};
    if (key.size > STORE_KEY_BYTES_MAX || command_bytes(&command) > api_command_bytes_max(waiter->stream.api->host)) {
        api_count_rejection(waiter->stream.api, waiter->stream.caller.load, LIMIT_REQUEST_SIZE);
        waiter_fail(waiter, key.size > STORE_KEY_BYTES_MAX ? ERR_KEY_TOO_LARGE : ERR_TOO_LARGE);
        return;
    }
    waiter->requested = store_current_revision(waiter_store_of(waiter));
    waiter->is_unsure = true;
    waiter_propose(waiter, WAITER_ENTER, command_encode(&command));
}

static void waiter_on_enqueued(struct lock_waiter *waiter, const struct kv_result *result)
{
    const struct txn_response *txn = &result->outcome->response;
    etcd_stream_accept_auth_token(&waiter->stream);
    waiter->is_unsure = false;
    waiter->entered = waiter->created = result->revision;
    /* If a key for this lease already existed, it keeps its position in the queue. */
    if (!txn->succeeded) waiter->created = store_record_create_revision(txn->responses[0].records[0]);
    buffer_free(&waiter->value); /* the value is no longer needed, and the call may now wait for days */
    waiter_advance(waiter);
}

void lock_waiter_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    struct lock_waiter *waiter = CONTAINER_OF(stream, struct lock_waiter, stream);
    if (tag == TAG_TIMER) {
        waiter_on_timer(waiter);
        return;
    }
    if (result->error != ERR_OK) {
        bool may_have_happened = result->error == ERR_TIMEOUT || result->error == ERR_LEADER_CHANGED;
        if (!may_have_happened && waiter->step == WAITER_GRANT) waiter->owns_lease = false;
        if (!may_have_happened) waiter->is_unsure = false;
        waiter->step = WAITER_FAILED;
        waiter->handler->failed(waiter, result);
        return;
    }

    const struct store_record *own;
    switch (waiter->step) {
    case WAITER_GRANT:
        waiter_enqueue(waiter);
        break;
    case WAITER_ENTER:
        waiter_on_enqueued(waiter, result);
        break;
    case WAITER_WAIT:
        waiter_advance(waiter);
        break;
    case WAITER_CONFIRM:
    case WAITER_RECLAIM:
        if ((own = waiter_validate(waiter)) != NULL) waiter_acquire(waiter, own, result->revision);
        break;
    case WAITER_LEAVE:
        waiter->step = WAITER_DONE;
        waiter_fail(waiter, ERR_LOCK_HELD);
        break;
    case WAITER_FAILED:
    case WAITER_DONE:
        break;
    }
}

/* ---- opening and closing ---- */

void lock_waiter_begin(struct etcd_stream *stream, const struct lock_waiter_handler *handler,
                       const struct lock_request *request)
{
    struct lock_waiter *waiter = CONTAINER_OF(stream, struct lock_waiter, stream);
    watch_owner_init(&waiter->owner.registry);
    waiter->owner.deliver = waiter_on_event;
    waiter->handler = handler;
    waiter->lease = request->lease;
    buffer_set(&waiter->value, request->value);
    permissions_note_user(kv_users(stream->api->kv), &stream->caller, &waiter->user_name);
    wait_queue_prefix(request->name, &waiter->prefix);
    load_describe(stream->caller.load, LOAD_OTHER, buffer_bytes(&waiter->prefix), bytes_of(NULL, 0));

    waiter->is_out_of_time = request->wait == 0;
    if (request->wait != 0 && request->wait != TIME_NS_NEVER) {
        etcd_stream_submit(stream,
                           &(struct awaited_request){.wait = API_SLEEP, .tag = TAG_TIMER, .sleep.time = request->wait});
    }
    if (request->lease != 0) {
        waiter_enqueue(waiter);
        return;
    }

    waiter->owns_lease = true;
    waiter->lease = kv_new_lease_id(stream->api->kv, ++stream->api->host->lease_ids);
    struct command grant = {COMMAND_LEASE_GRANT, .grant = {waiter->lease, LEASE_TTL_S, .key_bound = false}};
    waiter_propose(waiter, WAITER_GRANT, command_encode(&grant));
}

static enum cleanup_time time_to_leave(const struct lock_waiter *waiter)
{
    if (waiter->is_unsure) return waiter->step == WAITER_ENTER ? CLEANUP_AFTER_PREVIOUS : CLEANUP_NOW;
    return waiter->expects_retry ? CLEANUP_AFTER_DELAY : CLEANUP_NOW;
}

void lock_waiter_on_close(struct etcd_stream *stream)
{
    struct lock_waiter *waiter = CONTAINER_OF(stream, struct lock_waiter, stream);
    stop_watching(waiter);
    struct entry *command = command_to_leave(waiter);
    /* It isn't repeated if it fails. By then, the client may hold the lock with the same key. */
    if (command != NULL)
        etcd_stream_propose_on_close(stream, command, time_to_leave(waiter), buffer_bytes(&waiter->user_name));
    buffer_free(&waiter->user_name);
    buffer_free(&waiter->prefix);
    buffer_free(&waiter->key);
    buffer_free(&waiter->value);
}
